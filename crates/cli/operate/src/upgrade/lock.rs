//! The claim of one run of `kanjo upgrade` to the ledger's upgrade lock.
//!
//! The ledger names the holder by a random id, which a file in the operator's home directory keeps.
//! A lock on that file admits one run at a time. So a run that was interrupted can continue without
//! new signatures, and no second run can restart members beside it, here or elsewhere.
//!
//! # Invariant
//! An id is forgotten once the transaction that releases its lock exists, even as a draft. That
//! transaction also disallows a binary, so the members must not change to it in the meantime.

use kanjo_api::cluster::ClusterStatus;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_types::membership::{Membership, MembershipChange, UpgradeLock};
use kanjo_types::{ChainId, Hash};
use std::cell::Cell;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::path::PathBuf;

/// The code of the error of a run whose lock was released by someone else.
pub(super) const LOCK_LOST: &str = "lock_lost";

pub(super) struct Claim {
    lock: UpgradeLock,
    /// An epoch from which on the ledger holds the lock for this run, once it does.
    held_from: Cell<Option<u64>>,
    /// The file with the holder's id, which is empty between upgrades.
    file: File,
    path: PathBuf,
}

fn in_progress(what: String) -> CliError {
    CliError::new("upgrade_in_progress", what)
}

impl Claim {
    /// Claims the upgrade of `chain` to a binary. Fails if another run or another upgrade has it.
    pub(super) fn new(
        ctx: &Context,
        chain: ChainId,
        binary_hash: Hash,
        membership: &Membership,
    ) -> CliResult<Self> {
        let dir = ctx.home.directory().join("ledgers");
        kanjo_auth::files::private_dir(&dir)?;
        let path = dir.join(format!("{chain}.upgrade"));
        let failed = |error: io::Error| CliError::file(&path, error);
        let file = File::options().read(true).append(true).create(true).open(&path);
        let file = file.map_err(failed)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::Error(error) => failed(error),
            TryLockError::WouldBlock => {
                in_progress("'kanjo upgrade' is already running from this home".to_owned())
                    .hint("wait for it to end")
            }
        })?;
        let lock = UpgradeLock { binary_hash, holder: holder(&file).map_err(failed)? };
        if let Some(other) = membership.upgrade.as_ref().filter(|it| **it != lock) {
            let UpgradeLock { binary_hash, holder } = other;
            let what = format!("{holder:?} holds the lock, for an upgrade to {binary_hash}");
            return Err(in_progress(what).hint(
                "submit its last transaction if that was drafted, or else finish it or roll it back \
                 where it was started; if it was abandoned: kanjo cluster unlock",
            ));
        }
        let held_from = Cell::new(membership.upgrade.as_ref().map(|_| membership.epoch));
        Ok(Self { lock, held_from, file, path })
    }

    /// Returns the change that takes the lock, unless it is held.
    pub(super) fn begin(&self) -> CliResult<Option<MembershipChange>> {
        if self.held_from.get().is_some() {
            return Ok(None);
        }
        self.store(&self.lock.holder)?;
        Ok(Some(MembershipChange::BeginUpgrade { lock: self.lock.clone() }))
    }

    /// Forgets the id, after the change of [`Self::end`] was sent or drafted.
    pub(super) fn ended(&self) -> CliResult {
        self.store("")
    }

    fn store(&self, holder: &str) -> CliResult {
        let mut file = &self.file;
        let stored = file.set_len(0).and_then(|()| file.write_all(holder.as_bytes()));
        stored.and_then(|()| file.sync_all()).map_err(|error| CliError::file(&self.path, error))
    }

    /// Notes that the change of [`Self::begin`] was recorded, after `before`.
    pub(super) fn began(&self, before: &Membership) {
        self.held_from.set(self.held_from.get().or(Some(before.epoch + 1)));
    }

    /// Returns the change that releases the lock, if it is held.
    pub(super) fn end(&self) -> Option<MembershipChange> {
        self.held_from.get().map(|_| MembershipChange::EndUpgrade { lock: self.lock.clone() })
    }

    /// Checks that this run may restart a member. A node that is behind may not know of the lock.
    pub(super) fn check(&self, status: &ClusterStatus) -> CliResult {
        let is_behind = self.held_from.get().is_some_and(|epoch| status.epoch < epoch);
        if is_behind || status.upgrade.as_ref() == Some(&self.lock) {
            return Ok(());
        }
        Err(CliError::new(LOCK_LOST, "this upgrade does not hold the ledger's lock any more")
            .hint("no further member was restarted; see who took over: kanjo cluster status"))
    }
}

/// Returns the id in `file`, or a new one. It begins with the machine's name, for people.
fn holder(file: &File) -> io::Result<String> {
    let stored = io::read_to_string(file)?;
    if !stored.is_empty() {
        return Ok(stored);
    }
    let machine = fs::read_to_string("/proc/sys/kernel/hostname")?;
    Ok(format!("{}/{:08x}", machine.trim(), getrandom::u32().map_err(io::Error::other)?))
}
