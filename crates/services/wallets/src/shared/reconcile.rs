//! The three-way merge of a directory's settings, the base, and the entries that have come in.
//!
//! | Here | Elsewhere | Result |
//! |---|---|---|
//! | Changed | Unchanged | It is shared. |
//! | Unchanged | Changed | It is applied. |
//! | Changed | Changed | The later change wins. |
//! | Never shared | Exists | It is applied, so an old copy of the directory undoes nothing. |
//!
//! # Invariant
//! An entry becomes the base only after it has been applied. Otherwise a failure to apply it would
//! look like a change back.

use super::Result;
use super::replica::{Lifetime, Replica, version_at};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// When the directory's value of a setting wins over one that has come in.
#[derive(Debug, Clone, Copy)]
pub(super) enum Precedence {
    /// If it was shared before, and was changed later: this is the time, as a version.
    ChangedAt(u64),
    /// If it was changed at all. Its file is a link, which a deployment keeps up to date.
    Linked,
    /// Always, because a relay of this process writes it.
    InUse,
}

impl Precedence {
    /// Returns that of a setting that is in these files.
    pub(super) fn of(files: &[&Path]) -> Self {
        let changed = files.iter().filter_map(|it| it.metadata().ok()?.modified().ok()).max();
        match files.iter().any(|it| it.is_symlink()) {
            true => Self::Linked,
            false => Self::ChangedAt(changed.map_or(0, version_at)),
        }
    }
}

/// The settings that a directory has, by the names of their entries. No value is empty.
pub(super) type Local = BTreeMap<String, (Vec<u8>, Precedence)>;

/// An incoming value, for the directory to apply.
pub(super) struct Incoming<'a> {
    /// Its name without the prefix.
    pub name: &'a str,
    /// `None` deletes it.
    pub value: Option<&'a [u8]>,
    /// Whether it replaces a value that no other process has.
    pub is_conflict: bool,
}

/// What a merge has left to do to the base.
#[derive(Default)]
pub(super) struct Decisions {
    applied: Vec<String>,
    /// The directory's values that win, with the times of their changes if those are known.
    won: Vec<(String, Vec<u8>, Option<u64>)>,
}

impl Decisions {
    /// Updates the base. A deletion is kept for `tombstones`.
    pub(super) fn record(self, replica: &mut Replica, tombstones: Lifetime) {
        self.applied.iter().for_each(|name| replica.accept(name));
        for (name, value, changed_at) in self.won {
            let lifetime = if value.is_empty() { tombstones } else { Lifetime::Permanent };
            replica.write_as_of(changed_at, &name, value, lifetime);
        }
    }
}

/// Merges all settings whose names start with `prefix`. `apply` returns `false` if the directory
/// has no place for the value, or not yet.
pub(super) fn decide(
    replica: &Replica,
    prefix: &str,
    mut local: Local,
    mut apply: impl FnMut(Incoming<'_>) -> Result<bool>,
) -> Result<Decisions> {
    let incoming = BTreeMap::from_iter(replica.incoming(prefix).map(|it| (&it.name, it)));
    let mut names = BTreeSet::from_iter(local.keys().chain(incoming.keys().copied()).cloned());
    names.extend(replica.list(prefix).iter().map(|it| it.name.clone()));
    let mut decisions = Decisions::default();
    for name in names {
        let (own, precedence) = local.remove(&name).unwrap_or((vec![], Precedence::ChangedAt(0)));
        let base = replica.get(&name);
        let is_changed = base.as_ref().map_or(!own.is_empty(), |it| it.value != own);
        let changed_at = match precedence {
            Precedence::ChangedAt(time @ 1..) => Some(time),
            _ => None,
        };
        let mut wins = is_changed;
        if let Some(other) = incoming.get(&name) {
            let is_later = match precedence {
                Precedence::ChangedAt(time) => is_changed && base.is_some() && time > other.version,
                Precedence::Linked => is_changed,
                Precedence::InUse => true,
            };
            let value = Some(&other.value[..]).filter(|it| !it.is_empty());
            let short = name.strip_prefix(prefix).unwrap_or_default();
            let is_applied = other.value == own
                || !is_later && apply(Incoming { name: short, value, is_conflict: is_changed })?;
            decisions.applied.extend(is_applied.then(|| name.clone()));
            wins = !is_applied && (is_later || is_changed);
        }
        decisions.won.extend(wins.then_some((name, own, changed_at)));
    }
    Ok(decisions)
}

/// [Decides](decide) and [records](Decisions::record), for an `apply` that writes the directory.
pub(super) fn reconcile(
    replica: &mut Replica,
    prefix: &str,
    local: Local,
    tombstones: Lifetime,
    apply: impl FnMut(Incoming<'_>) -> Result<bool>,
) -> Result<()> {
    decide(replica, prefix, local, apply).map(|it| it.record(replica, tombstones))
}
