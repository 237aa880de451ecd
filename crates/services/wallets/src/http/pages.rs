//! Lists that span ledgers. Their cursor has each ledger's own.

use super::cursors::Places;
use crate::ledgers::Ledger;
use crate::manager::Manager;
use crate::problem::{self, Result};
use std::cmp::Reverse;

/// The place on a ledger of which the list has no more.
const END: &str = "end";

/// Some items of a list, and the cursor of the next.
pub(super) type Page<T> = (Vec<T>, Option<String>);

/// How far a list has come on each ledger. One that has no place is at its start.
struct Progress<'a> {
    manager: &'a Manager,
    places: Places<String>,
}

impl<'a> Progress<'a> {
    fn new(manager: &'a Manager, cursor: Option<&str>) -> Result<Self> {
        let Ok(places) = cursor.map_or(Ok(Places::default()), str::parse);
        manager.check_places(&places)?;
        Ok(Self { manager, places })
    }

    /// Returns the ledgers that have more, each with its cursor.
    fn open(&self) -> Vec<(&'a Ledger, Option<String>)> {
        let all = self.manager.ledgers.iter().map(|it| (&**it, self.places.on(it).cloned()));
        all.filter(|(_, cursor)| cursor.as_deref() != Some(END)).collect()
    }

    fn advance(&mut self, ledger: &Ledger, next: Option<String>) {
        self.places.set(ledger, next.unwrap_or_else(|| END.to_owned()));
    }

    fn cursor(&self) -> Option<String> {
        (!self.open().is_empty()).then(|| self.places.to_string())
    }
}

impl Manager {
    /// Checks that this process knows all ledgers of a cursor, which another may have given.
    pub(super) fn check_places<T>(&self, places: &Places<T>) -> Result<()> {
        match places.is_beyond(self.ledgers.iter().map(|it| &**it)) {
            true => Err(problem::bad_cursor()),
            false => Ok(()),
        }
    }

    /// Lists one ledger after the other. A page goes on to the next ledger until it `is_enough`.
    pub(super) fn chained<T>(
        &self,
        cursor: Option<&str>,
        is_enough: fn(&[T]) -> bool,
        fetch: impl Fn(&Self, Option<String>) -> Result<Page<T>>,
    ) -> Result<Page<T>> {
        if !self.has_several_ledgers() {
            return fetch(self, cursor.map(str::to_owned));
        }
        let (mut progress, mut items) = (Progress::new(self, cursor)?, Vec::new());
        for (ledger, cursor) in progress.open() {
            let (found, next) = fetch(&self.on(ledger.index), cursor)?;
            items.extend(found);
            let has_more = next.is_some();
            progress.advance(ledger, next);
            if has_more || is_enough(&items) {
                break;
            }
        }
        Ok((items, progress.cursor()))
    }

    /// Merges the ledgers' lists, newest first. `fetch` returns a node's page of at most a number
    /// of items, and `convert` those that the manager shows, with their times.
    pub(super) fn merged<V, T>(
        &self,
        (cursor, limit): (Option<&str>, usize),
        time_of: fn(&V) -> u64,
        fetch: impl Fn(&Self, Option<String>, usize) -> Result<Page<V>>,
        convert: impl Fn(&Self, Vec<V>) -> Result<Vec<(u64, T)>>,
    ) -> Result<Page<T>> {
        let mut progress = Progress::new(self, cursor)?;
        let mut pages = Vec::new();
        for (ledger, cursor) in progress.open() {
            let page = fetch(&self.on(ledger.index), cursor.clone(), limit)?;
            pages.push((ledger, cursor, page));
        }
        // What a ledger has not shown yet can be as new as the last item that it has.
        let unseen =
            |(views, next): &Page<V>| next.as_ref().map(|_| views.last().map_or(u64::MAX, time_of));
        let horizon = pages.iter().filter_map(|(.., page)| unseen(page)).max().unwrap_or(0);
        let mut due = Vec::new();
        for (ledger, _, (views, _)) in &pages {
            due.extend(
                views.iter().map(|it| (time_of(it), ledger.index)).filter(|it| it.0 >= horizon),
            );
        }
        due.sort_by_key(|(time_ms, _)| Reverse(*time_ms));
        due.truncate(limit);

        let mut items = Vec::new();
        for (ledger, cursor, page) in pages {
            let manager = self.on(ledger.index);
            // Only the node can give the cursor after a part of its page.
            let (views, next) = match due.iter().filter(|it| it.1 == ledger.index).count() {
                count if count == page.0.len() => page,
                0 => continue,
                count => fetch(&manager, cursor, count)?,
            };
            progress.advance(ledger, next);
            items.extend(convert(&manager, views)?);
        }
        items.sort_by_key(|(time_ms, _)| Reverse(*time_ms));
        Ok((items.into_iter().map(|(_, item)| item).collect(), progress.cursor()))
    }
}
