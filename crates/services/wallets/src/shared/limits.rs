//! The clients' signing limits: one entry for each client.

use super::Result;
use super::reconcile::{Incoming, Local, Precedence, reconcile};
use super::replica::{Lifetime, Replica};
use crate::directory::Directory;
use kanjo_custody::Limits;

const PREFIX: &str = "settings/limit/";

pub(super) fn share(replica: &mut Replica, directory: &Directory) -> Result<()> {
    let (mut local, precedence) = (Local::new(), Precedence::of(&[&directory.settings_path()]));
    for (client, limits) in directory.settings()?.limits {
        local.insert(format!("{PREFIX}{client}"), (serde_json::to_vec(&limits)?, precedence));
    }
    let apply = |Incoming { name: client, value, is_conflict }: Incoming<'_>| {
        let limits: Option<Limits> = value.map(serde_json::from_slice).transpose()?;
        directory.update(|settings| {
            let replaced = match limits {
                Some(limits) => settings.limits.insert(client.to_owned(), limits),
                None => settings.limits.remove(client),
            };
            if is_conflict {
                tracing::warn!(client, ?replaced, "the shared limits replace this directory's");
            }
        })?;
        Ok(true)
    };
    reconcile(replica, PREFIX, local, Lifetime::Permanent, apply)
}
