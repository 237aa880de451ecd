//! What a finished rotation leaves behind: the former keys and the abandoned customers. Only the
//! rotation writes them, so a directory that was rebuilt with too little abandons nobody elsewhere.

use super::Result;
use super::link::Link;
use super::replica::{Lifetime, Replica};
use crate::directory::{Directory, Settings};
use crate::keyring::Snapshot;
use kanjo_auth::shared_settings::Store;
use kanjo_client::Client;
use kanjo_types::{ChainId, PublicKey, UserId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// It sorts first, so a process learns who is abandoned before it gives up their key.
const ABANDONED_PREFIX: &str = "settings/key/abandoned/";
const ROTATION: &str = "settings/key/rotation";
const ABANDONED_PER_ENTRY: usize = 4_096;

/// The latest rotation that has finished.
#[derive(Serialize, Deserialize)]
struct Rotation {
    key: PublicKey,
    former_keys: Vec<PublicKey>,
    /// A restore may undo it, and it may then be repeated with the same key.
    timeline: Option<u64>,
}

/// Finishes a rotation here that another directory has carried out.
pub(super) fn follow(
    replica: &mut Replica,
    directory: &Directory,
    snapshot: &Snapshot,
    timeline: Option<u64>,
) -> Result<()> {
    let mut abandoned = BTreeSet::new();
    for entry in replica.incoming(ABANDONED_PREFIX) {
        abandoned.extend(serde_json::from_slice::<Vec<UserId>>(&entry.value)?);
    }
    if !abandoned.is_subset(&snapshot.settings.abandoned) {
        directory.update(|settings| settings.abandoned.extend(abandoned))?;
    }
    replica.accept_all(ABANDONED_PREFIX);
    replica.accept(ROTATION);
    let Some(entry) = replica.get(ROTATION) else { return Ok(()) };
    let rotation: Rotation = serde_json::from_slice(&entry.value)?;
    let is_pending = snapshot.settings.new_keys.iter().any(|it| it.public_key == rotation.key);
    if is_pending && rotation.timeline == timeline && replica.key() == Some(rotation.key) {
        directory.update(|settings| {
            settings.retire_before(rotation.key);
            // This directory may have missed earlier rotations.
            for key in rotation.former_keys {
                let is_new = !settings.all_keys().any(|it| it == key);
                settings.former_keys.extend(is_new.then_some(key));
            }
        })?;
    }
    Ok(())
}

/// Seals all shared settings with the key to which the manager has rotated, so that the old one can
/// be destroyed, and tells the other processes. `finished` are the settings without the old key.
pub(crate) fn hand_over(
    client: &Client,
    chain: ChainId,
    snapshot: &Snapshot,
    finished: &Settings,
) -> Result<()> {
    let link = Link::new(client, chain, finished.user(chain), "");
    let mut replica = Replica::new(link, Store::default());
    // The first learns the key, and the second adds what only other nodes have.
    replica.pull(snapshot).and_then(|()| replica.push(snapshot))?;
    replica.accept_all("");
    if snapshot.settings.is_rotating() {
        replica.list("").iter().for_each(|entry| replica.reseal(entry, entry.version));
    }
    let mut abandoned = finished.abandoned.clone();
    for entry in replica.list(ABANDONED_PREFIX) {
        for id in serde_json::from_slice::<Vec<UserId>>(&entry.value)? {
            abandoned.remove(&id);
        }
    }
    for ids in Vec::from_iter(abandoned).chunks(ABANDONED_PER_ENTRY) {
        let name = format!("{ABANDONED_PREFIX}{}", ids.first().copied().unwrap_or_default());
        replica.write(&name, serde_json::to_vec(ids)?, Lifetime::Permanent);
    }
    let (key, former_keys) = (finished.newest_key(), finished.former_keys.clone());
    let rotation = Rotation { key, former_keys, timeline: client.latest_timeline() };
    replica.update(ROTATION, serde_json::to_vec(&rotation)?, Lifetime::Permanent);
    replica.push(snapshot)
}
