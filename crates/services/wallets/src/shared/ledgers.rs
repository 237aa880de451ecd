//! The further ledgers that the manager serves, with its credentials for them.

use super::Result;
use super::reconcile::{Incoming, Local, Precedence, reconcile};
use super::replica::{Lifetime, Replica};
use crate::directory::Directory;
use crate::keyring::Snapshot;
use crate::ledgers::LedgerEntry;

const PREFIX: &str = "settings/ledger/";

fn adopt(directory: &Directory, value: &[u8]) -> Result<()> {
    let entry: LedgerEntry = serde_json::from_slice(value)?;
    directory.update(|settings| settings.set_ledger(entry))?;
    Ok(())
}

pub(super) fn share(
    replica: &mut Replica,
    directory: &Directory,
    snapshot: &Snapshot,
) -> Result<()> {
    let (precedence, mut local) = (Precedence::of(&[&directory.settings_path()]), Local::new());
    for entry in &snapshot.settings.ledgers {
        local.insert(format!("{PREFIX}{}", entry.name), (serde_json::to_vec(entry)?, precedence));
    }
    // Customers live there, so a directory that has lost an entry gets it back.
    if let Some(lost) = replica.list(PREFIX).iter().find(|it| !local.contains_key(&it.name)) {
        return adopt(directory, &lost.value);
    }
    reconcile(replica, PREFIX, local, Lifetime::Permanent, |Incoming { value, .. }| {
        value.map_or(Ok(false), |value| adopt(directory, value).map(|()| true))
    })
}
