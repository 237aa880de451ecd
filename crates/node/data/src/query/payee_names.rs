//! The [payee names](kanjo_api::payee_name) that this node has, one file for each user.
//!
//! They are plain files and not in the index, because deleting a file leaves no copy behind in a
//! log or an older table.
//!
//! # Invariants
//! - A name is stored and returned only while it opens the commitment that the ledger holds. Nobody
//!   who gives a node a name has to be trusted, and an erasure takes effect with its block.
//! - The file of an erased or replaced name is deleted by the next [sweep](PayeeNames::sweep). That
//!   of a sponsor who is no longer trusted stays, because a suspension can end.

use kanjo_api::payee_name::{PAYEE_NAME, PayeeNameOpening, is_valid_payee_name};
use kanjo_ledger::Ledger;
use kanjo_runtime::files::Readers;
use kanjo_types::UserId;
use kanjo_types::record::{Record, RowKey, Table};
use parking_lot::{Mutex, RwLock};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::{fs, io};

/// The store of payee names.
pub struct PayeeNames {
    dir: PathBuf,
    /// Weak, so that a peer's connection that outlives the node does not keep its state in memory.
    ledger: Weak<RwLock<Ledger>>,
    /// Held from the check of a name until its file is written or deleted.
    writing: Mutex<()>,
}

impl PayeeNames {
    /// Describes the names in a data directory. This does not keep the ledger alive.
    pub fn new(data: &Path, ledger: &Arc<RwLock<Ledger>>) -> Self {
        let dir = data.join("payee-names");
        let ledger = Arc::downgrade(ledger);
        Self { dir, ledger, writing: Mutex::default() }
    }

    fn group(&self, number: u8) -> PathBuf {
        self.dir.join(format!("{number:02x}"))
    }

    fn path(&self, user: UserId) -> PathBuf {
        self.group(user.0[0]).join(user.to_string())
    }

    /// Returns whether the ledger attests a name. Once the node has stopped, it attests none.
    fn is_attested(&self, opening: &PayeeNameOpening) -> bool {
        let Some(ledger) = self.ledger.upgrade() else { return false };
        let attested =
            ledger.read().attested_attribute(opening.user, PAYEE_NAME).map(|it| it.commitment);
        attested == Some(opening.commitment()) && is_valid_payee_name(&opening.name)
    }

    /// Returns whether a name was erased or replaced. Once the node has stopped, that is not known.
    fn is_withdrawn(&self, opening: &PayeeNameOpening) -> bool {
        let Some(ledger) = self.ledger.upgrade() else { return false };
        let commitment = opening.commitment();
        let ledger = ledger.read();
        let key = RowKey::attribute(opening.user, PAYEE_NAME);
        match ledger.auxiliary(Table::Attributes).get(&key).map(|row| &row.record) {
            Some(Record::Attribute(it)) => it.erased_ms.is_some() || it.commitment != commitment,
            _ => true,
        }
    }

    /// Reads a file. A damaged one counts as absent, so that a peer's copy replaces it.
    fn read(path: &Path) -> io::Result<Option<PayeeNameOpening>> {
        match fs::read(path) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns a user's attested name, if this node has it.
    pub fn get(&self, user: UserId) -> io::Result<Option<PayeeNameOpening>> {
        let found = Self::read(&self.path(user))?;
        Ok(found.filter(|it| it.user == user && self.is_attested(it)))
    }

    /// Stores a name durably if the ledger attests it, and returns whether it does.
    pub fn put(&self, opening: &PayeeNameOpening) -> io::Result<bool> {
        let _writing = self.writing.lock();
        let path = self.path(opening.user);
        if !self.is_attested(opening) {
            return Ok(false);
        }
        if Self::read(&path)?.as_ref() != Some(opening) {
            let group = self.group(opening.user.0[0]);
            if !group.is_dir() {
                fs::create_dir_all(&group)?;
                [&group, &self.dir]
                    .into_iter()
                    .try_for_each(|it| kanjo_runtime::files::sync_parent(it))?;
            }
            kanjo_runtime::files::replace(&path, &serde_json::to_vec(opening)?, Readers::Owner)?;
        }
        Ok(true)
    }

    /// Deletes the files that no longer open a commitment, among the users whose id starts with the
    /// byte `group`. Returns the number of the other files.
    pub fn sweep(&self, group: u8) -> io::Result<u32> {
        let files = match fs::read_dir(self.group(group)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            files => files?,
        };
        let mut kept = 0;
        for file in files {
            let path = file?.path();
            let _writing = self.writing.lock();
            if Self::read(&path)?.is_some_and(|it| !self.is_withdrawn(&it)) {
                kept += 1;
            } else if path.exists() {
                fs::remove_file(&path)?;
            }
        }
        Ok(kept)
    }
}
