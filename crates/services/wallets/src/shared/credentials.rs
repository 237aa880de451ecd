//! The clients' credentials. Each copy of one is an entry of its own, named after its hash. So no
//! entry ever replaces another, and their [merge](kanjo_auth::Credentials::merge) keeps every
//! revocation.
//!
//! A key that the nodes admit too belongs to one person, so their revocation of it holds here.

use super::Result;
use super::replica::{Lifetime, Replica};
use kanjo_auth::shared_settings::Revocation;
use kanjo_auth::{Credential, Cursor, Gate, now_ms};
use kanjo_types::Hash;
use kanjo_types::hash::{self, Tag};
use std::collections::BTreeMap;

const PREFIX: &str = "settings/credential/";
const TAG_COPY: Tag = Tag(b"kanjo/wm-cred/1\0");

#[derive(Default)]
pub(super) struct CredentialSharing {
    /// The gate's changes up to here have been shared.
    cursor: Cursor,
    /// The keys that the nodes have revoked, and whether that spares what they have created.
    revoked: BTreeMap<Hash, bool>,
}

impl CredentialSharing {
    pub(super) fn share(&mut self, replica: &mut Replica, gate: &Gate) -> Result<()> {
        let (mut copies, mut result) = (Vec::new(), Ok(()));
        for entry in replica.incoming(PREFIX) {
            // One that a later build has written must not hold up the revocations.
            let parsed = serde_json::from_slice(&entry.value).map(|it| copies.push(it));
            result = result.and(parsed.map_err(Into::into));
        }
        if !copies.is_empty() {
            let merged = gate.merge_credentials("the shared settings", copies);
            result = result.and(merged.map_err(Into::into));
        }
        if result.is_ok() {
            replica.accept_all(PREFIX);
        }
        for Revocation { key, keeps_created } in replica.take_revocations() {
            self.revoked.insert(key, keeps_created);
            self.cursor = Cursor::default();
        }
        self.publish(replica, gate).and(result)
    }

    fn publish(&mut self, replica: &mut Replica, gate: &Gate) -> Result<()> {
        let mut has_more = true;
        while has_more {
            let (changes, mut ended) = (gate.credential_changes(self.cursor), Vec::new());
            for credential in changes.credentials {
                let json = serde_json::to_vec(&credential)?;
                let name = format!("{PREFIX}{:.32}", hash::digest(TAG_COPY, &[&json]).to_string());
                replica.update(&name, json, Lifetime::Permanent);
                if let Some(&keeps_created) =
                    self.revoked.get(&Revocation::digest(credential.fingerprint))
                    && credential.revoked_ms.is_none()
                {
                    let revoked_ms = Some(now_ms());
                    ended.push(Credential { revoked_ms, keeps_created, ..credential });
                }
            }
            (self.cursor, has_more) = (changes.cursor, changes.has_more || !ended.is_empty());
            if !ended.is_empty() {
                // They hold even if they cannot be saved, which the gate reports and tries again.
                let _ = gate.merge_credentials("the nodes", ended);
            }
        }
        Ok(())
    }
}
