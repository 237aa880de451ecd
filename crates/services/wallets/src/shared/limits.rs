//! The clients' signing limits. Each kind of limit is an entry of its own, so changes of two kinds
//! at two processes both stay.

use super::Result;
use super::reconcile::{Incoming, Local, Precedence, decide};
use super::replica::{Lifetime, Replica};
use crate::directory::Directory;
use kanjo_custody::Limits;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// An entry is named `settings/limit/CLIENT/KIND`.
const PREFIX: &str = "settings/limit/";
/// The only kind of a client that has no limits, not even those for any client.
const UNLIMITED: &str = "unlimited";

fn split(limits: &BTreeMap<String, Limits>) -> Result<BTreeMap<String, Vec<u8>>> {
    let mut entries = BTreeMap::new();
    for (client, limits) in limits {
        let mut kinds: Map<String, Value> = serde_json::from_value(serde_json::to_value(limits)?)?;
        kinds.extend(kinds.is_empty().then(|| (UNLIMITED.to_owned(), true.into())));
        for (kind, value) in kinds {
            entries.insert(format!("{client}/{kind}"), serde_json::to_vec(&value)?);
        }
    }
    Ok(entries)
}

fn join(entries: &BTreeMap<String, Vec<u8>>) -> Result<BTreeMap<String, Limits>> {
    let mut clients = BTreeMap::<_, Map<_, _>>::new();
    for (name, value) in entries {
        let Some((client, kind)) = name.rsplit_once('/') else { continue };
        let kinds = clients.entry(client.to_owned()).or_default();
        if kind != UNLIMITED {
            kinds.insert(kind.to_owned(), serde_json::from_slice(value)?);
        }
    }
    let parse = |(client, kinds)| Ok((client, serde_json::from_value(Value::Object(kinds))?));
    clients.into_iter().map(parse).collect()
}

type Changes = Vec<(String, Option<Vec<u8>>)>;

fn apply(limits: &mut BTreeMap<String, Limits>, changes: Changes) -> Result<()> {
    let mut entries = split(limits)?;
    for (name, value) in changes {
        match value {
            Some(value) => entries.insert(name, value),
            None => entries.remove(&name),
        };
    }
    *limits = join(&entries)?;
    Ok(())
}

pub(super) fn share(replica: &mut Replica, directory: &Directory) -> Result<()> {
    let precedence = Precedence::of(&[&directory.settings_path()]);
    let own = split(&directory.settings()?.limits)?.into_iter();
    let local =
        Local::from_iter(own.map(|(name, it)| (format!("{PREFIX}{name}"), (it, precedence))));
    let mut changes = Changes::new();
    let decisions = decide(replica, PREFIX, local, |Incoming { name, value, is_conflict }| {
        if is_conflict {
            tracing::warn!(limit = name, "the shared limit replaces this directory's");
        }
        changes.push((name.to_owned(), value.map(<[u8]>::to_vec)));
        Ok(true)
    })?;
    // One write, so that no payment meets half of a change.
    if !changes.is_empty() {
        let mut applied = Ok(());
        directory.update(|settings| applied = apply(&mut settings.limits, changes))?;
        applied?;
    }
    decisions.record(replica, Lifetime::Permanent);
    Ok(())
}
