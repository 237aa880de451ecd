//! Webhooks with their secrets, parked events and cursors.
//!
//! ```text
//! settings/parked/NAME/ID/EVENT   settings/position/NAME/ID   settings/webhook/NAME/
//! ```
//! The progress on a further ledger has `NAME@LEDGER` in place of `NAME`. `ID` tells a webhook from
//! an earlier one of the same name. Entries are sent in the order of their names, which is the
//! order above.
//!
//! # Invariants
//! - No process gets a cursor before the parked events that it has passed, nor a webhook before
//!   its cursor.
//! - A webhook whose files are unusable holds up no other, and does not count as removed.

use super::reconcile::{Incoming, Local, Precedence, reconcile};
use super::replica::{Lifetime, Replica};
use super::{Result, SharingError};
use crate::directory::Directory;
use crate::webhooks::{Definition, Webhook};
use kanjo_api::events::EventId;
use kanjo_events::{Cursor, ParkedEvent, ParkedFile};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const PREFIX: &str = "settings/webhook/";
/// For how long a deletion of progress is remembered. A directory that has been away for longer
/// may park an event again.
const TOMBSTONES: Lifetime = Lifetime::Limited(Duration::from_secs(7 * 86_400));
/// Maximum size of all parked events that are shared, in bytes.
const PARKED_BYTES_MAX: usize = 32 << 20;

/// The parked events of a webhook as they were when they last agreed with the base.
#[derive(Default)]
struct Parked {
    id: String,
    files: BTreeMap<EventId, ParkedFile>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct WebhookSharing {
    parked: BTreeMap<String, Parked>,
}

fn share_definition(replica: &mut Replica, webhook: &Webhook) -> Result<()> {
    let (name, mut local) = (format!("{PREFIX}{}/", webhook.name()), Local::new());
    let own = webhook.exists().then(|| webhook.definition()).transpose()?;
    if let Some(own) = &own {
        let precedence = Precedence::of(&[&webhook.settings_file(), &webhook.secret_file()]);
        local.insert(name.clone(), (serde_json::to_vec(own)?, precedence));
    }
    reconcile(
        replica,
        &name,
        local,
        Lifetime::Permanent,
        |Incoming { value, is_conflict, .. }| {
            let new: Option<Definition> = value.map(serde_json::from_slice).transpose()?;
            let url =
                |it: &Option<Definition>| it.as_ref().map(|it| it.settings.endpoint.url.clone());
            if is_conflict && own.is_some() && url(&own) != url(&new) {
                let kept = webhook.set_aside()?;
                tracing::warn!(kept = %kept.display(), "the shared webhook replaces this directory's");
            }
            new.map_or_else(|| webhook.remove(), |new| webhook.adopt(&new))?;
            Ok(true)
        },
    )
}

impl WebhookSharing {
    /// Reconciles all webhooks. If this process `delivers` them, its cursors are the right ones.
    pub(super) fn share(
        &mut self,
        replica: &mut Replica,
        directory: &Directory,
        delivers: bool,
    ) -> Result<()> {
        let mut names = BTreeSet::new();
        let shared = replica.list(PREFIX);
        for entry in shared.iter().map(|it| &**it).chain(replica.incoming(PREFIX)) {
            let name = entry.name.strip_prefix(PREFIX).and_then(|it| it.strip_suffix('/'));
            names.extend(name.map(str::to_owned));
        }
        names.extend(Webhook::all(directory)?.iter().map(|it| it.name().to_owned()));
        let (mut result, ledgers) = (Ok(()), directory.settings()?.ledgers);
        for name in names {
            let webhook = Webhook::named(directory, &name)?;
            let shared = share_definition(replica, &webhook);
            let mut lanes = webhook.lanes(&ledgers);
            let progress =
                |()| lanes.try_for_each(|it| self.share_progress(replica, &it, delivers));
            result = result.and(shared.and_then(progress));
        }
        result
    }

    fn share_progress(
        &mut self,
        replica: &mut Replica,
        webhook: &Webhook,
        delivers: bool,
    ) -> Result<()> {
        let id = webhook.exists().then(|| webhook.id()).transpose()?;
        let (prefix, path) =
            (format!("settings/position/{}/", webhook.lane()), webhook.cursor_file());
        let mut local = Local::new();
        if let Some(id) = &id
            && let Some(cursor) = Cursor::read(&path)?
        {
            let precedence = if delivers { Precedence::InUse } else { Precedence::of(&[&path]) };
            local.insert(format!("{prefix}{id}"), (serde_json::to_vec(&cursor)?, precedence));
        }
        self.share_parked(replica, webhook, id.as_deref())?;
        reconcile(replica, &prefix, local, TOMBSTONES, |Incoming { name, value, .. }| {
            let is_current = Some(name) == id.as_deref();
            match value.filter(|_| is_current) {
                Some(value) => serde_json::from_slice::<Cursor>(value)?.write(&path)?,
                None if is_current => webhook.remove_cursor()?,
                None => {}
            }
            Ok(is_current)
        })
    }

    fn share_parked(
        &mut self,
        replica: &mut Replica,
        webhook: &Webhook,
        id: Option<&str>,
    ) -> Result<()> {
        let (prefix, store) = (format!("settings/parked/{}/", webhook.lane()), webhook.parked());
        let files = id.map(|_| store.files()).transpose()?.unwrap_or_default();
        let id = id.unwrap_or_default().to_owned();
        let before = self.parked.remove(&webhook.lane()).filter(|it| it.id == id);
        let (mut local, mut bytes) = (Local::new(), 0);
        let is_quiet = replica.incoming(&prefix).next().is_none();
        if let Some(before) = before.as_ref().filter(|it| is_quiet && it.files == files) {
            bytes = before.bytes;
        } else {
            let others: usize = self.parked.values().map(|it| it.bytes).sum();
            for (event, file) in &files {
                let name = format!("{prefix}{id}/{event}");
                let is_same = before.as_ref().is_some_and(|it| it.files.get(event) == Some(file));
                let value = match replica.get(&name).filter(|_| is_same) {
                    Some(known) => known.value.clone(),
                    None => match store.get(*event)? {
                        Some(parked) => serde_json::to_vec(&(file.is_requested, parked))?,
                        None => continue,
                    },
                };
                bytes += value.len();
                if others + bytes > PARKED_BYTES_MAX {
                    return Err(SharingError::TooManyParked);
                }
                local.insert(name, (value, Precedence::ChangedAt(0)));
            }
            reconcile(replica, &prefix, local, TOMBSTONES, |Incoming { name, value, .. }| {
                let event = name.split_once('/').filter(|(of, _)| *of == id);
                let Some(event) = event.and_then(|it| it.1.parse().ok()) else { return Ok(false) };
                match value.map(serde_json::from_slice::<(bool, ParkedEvent)>).transpose()? {
                    Some((is_requested, parked)) => store.park(&parked, is_requested)?,
                    None => drop(store.remove(event)?),
                }
                Ok(true)
            })?;
        }
        self.parked.insert(webhook.lane(), Parked { id, files, bytes });
        Ok(())
    }
}
