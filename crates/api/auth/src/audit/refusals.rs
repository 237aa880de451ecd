//! Rate limiting of the refusals in an audit log. A refusal costs its client nothing, so only some
//! per minute are written, and the rest are counted.
//!
//! # Invariants
//! - Each client has its own allowance, within that of its [class](PerClass). No number of
//!   strangers hides a refusal of a user or a credential, and no number of users one of a
//!   credential.
//! - Half of a class's allowance is kept for the first refusal of each client.

use crate::audit::writer::AuditEvent;
use crate::counts::Counts;
use kanjo_limits::{ClientId, PerClass};
use std::collections::HashMap;
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_mins(1);
/// Refusals that are written per window: of one client, and of its whole class. Together they fill
/// less than half of a log's queue.
const ALLOWANCES: PerClass<(u32, u32)> =
    PerClass { credentials: (60, 1_200), users: (20, 600), strangers: (20, 60) };
/// Number of clients of each class whose count gets an entry of its own.
const SUMMARY_CLIENTS: usize = 10;

/// The refusals of the current window.
#[derive(Debug, Default)]
pub(super) struct RefusalWindow {
    started: Option<Instant>,
    classes: PerClass<Class>,
}

#[derive(Debug, Default)]
struct Class {
    written: u32,
    by_client: HashMap<ClientId, u32>,
    unwritten: Counts,
}

impl RefusalWindow {
    /// Returns whether a refusal of `client` is to be written. If not, it has been counted.
    pub(super) fn admit(&mut self, client: &ClientId) -> bool {
        self.started.get_or_insert_with(Instant::now);
        let (class, (own_max, class_max)) = (self.classes.of(client), *{ ALLOWANCES }.of(client));
        let own = class.by_client.get(client).copied().unwrap_or(0);
        let class_max = if own == 0 { class_max } else { class_max / 2 };
        let is_admitted = own < own_max && class.written < class_max;
        if is_admitted {
            class.written += 1;
            class.by_client.insert(client.clone(), own + 1);
        } else {
            class.unwritten.add(client);
        }
        is_admitted
    }

    /// Ends the window if its time is up or the log is closing, and returns its counts.
    pub(super) fn end(&mut self, is_closing: bool) -> Vec<AuditEvent> {
        let mut events = Vec::new();
        if self.started.take_if(|started| is_closing || started.elapsed() >= WINDOW).is_none() {
            return events;
        }
        for Class { unwritten, .. } in self.classes.each().map(std::mem::take) {
            let mut rest = unwritten.total;
            for (client, count) in unwritten.largest(SUMMARY_CLIENTS) {
                rest -= count;
                events.push(AuditEvent::Unwritten { client: Some(client), count });
            }
            events
                .extend((rest > 0).then_some(AuditEvent::Unwritten { client: None, count: rest }));
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floods_hide_no_other_client_and_every_refusal_is_written_or_counted() {
        let mut window = RefusalWindow::default();
        let mut written =
            |client: ClientId, tries| (0..tries).filter(|_| window.admit(&client)).count();
        let address = |number: u32| ClientId::of_address(number.to_be_bytes().into());
        assert_eq!([0, 1, 2].map(|number| written(address(number), 100)), [20, 10, 1]);
        assert_eq!((3..10_000).map(|number| written(address(number), 1)).sum::<usize>(), 29);
        assert_eq!(["eve", "alice"].map(|it| written(ClientId::User(it.into()), 100)), [20, 20]);
        assert_eq!(["eve", "shop"].map(|it| written(ClientId::Named(it.into()), 100)), [60, 60]);
        let events = window.end(true);
        let eve = Some(ClientId::Named("eve".into()));
        assert_eq!(events.first(), Some(&AuditEvent::Unwritten { client: eve, count: 40 }));
        let count = |event: &AuditEvent| match event {
            AuditEvent::Unwritten { count, .. } => *count,
            _ => 0,
        };
        assert_eq!(events.iter().map(count).sum::<u64>(), 10_697 - 220);
        assert!(events.len() == 15 && window.admit(&address(0)));
    }
}
