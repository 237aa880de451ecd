//! The [payee names](kanjo_api::payee_name) that this node has.
//!
//! Users form 256 groups by the first byte of their ids. Each group has a file with one JSON line
//! for each name. They are plain files and not in the index, because rewriting a file leaves no
//! copy behind in a log or an older table.
//!
//! # Invariants
//! - A name is stored and returned only while it opens the commitment that the ledger holds. Nobody
//!   who gives a node a name has to be trusted, and an erasure takes effect with its block.
//! - An erased or replaced name is deleted by the next [sweep](PayeeNames::sweep). That of a
//!   sponsor who is no longer trusted stays, because a suspension can end.
//! - A damaged line counts as absent, so that a peer's copy replaces it.

use kanjo_api::payee_name::{PAYEE_NAME, PayeeNameOpening, is_valid_payee_name};
use kanjo_ledger::Ledger;
use kanjo_runtime::files::{Readers, create_dirs, replace, sync_parent};
use kanjo_types::hash::{Tag, digest_of};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Hash, UserId};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::{fs, io};

/// The directory of the names, in the data directory.
pub const DIRECTORY: &str = "payee-names";
const TAG_GROUP: Tag = Tag(b"kanjo/names/1\0\0\0");

/// The store of payee names.
pub struct PayeeNames {
    dir: PathBuf,
    /// Weak, so that a peer's connection that outlives the node does not keep its state in memory.
    ledger: Weak<RwLock<Ledger>>,
    /// Held from the check of a name until its file is written.
    writing: Mutex<()>,
    /// Whether this member has copied the names of another since it started.
    pub is_synchronized: AtomicBool,
    /// Whether it is doing that now, and has found that it lacks some.
    pub is_incomplete: AtomicBool,
}

fn lines(text: &str) -> BTreeSet<&str> {
    text.lines().filter(|line| !line.is_empty()).collect()
}

fn parse(line: &str) -> Option<PayeeNameOpening> {
    serde_json::from_str(line).ok()
}

fn path_in(dir: &Path, group: u8) -> PathBuf {
    dir.join(format!("{group:02x}.jsonl"))
}

fn read_file(path: &Path) -> io::Result<String> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8(bytes)
            .unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        Err(error) => Err(error),
    }
}

/// Rewrites the file of a group with the lines that `is_kept` accepts.
fn retain(path: &Path, is_kept: impl Fn(&str) -> bool) -> io::Result<()> {
    let text = read_file(path)?;
    let rest = lines(&text).into_iter().filter(|line| is_kept(line));
    let rest: String = rest.flat_map(|line| ["\n", line]).collect();
    replace(path, rest.as_bytes(), Readers::Owner)
}

/// Deletes the names of `users` from the data directory of a node that is not running.
pub fn remove(data: &Path, users: &BTreeSet<UserId>) -> io::Result<()> {
    let groups: BTreeSet<u8> = users.iter().map(|user| user.0[0]).collect();
    let paths = groups.into_iter().map(|group| path_in(&data.join(DIRECTORY), group));
    paths.filter(|path| path.exists()).try_for_each(|path| {
        retain(&path, |line| parse(line).is_some_and(|it| !users.contains(&it.user)))
    })
}

impl PayeeNames {
    /// Describes the names in a data directory. This does not keep the ledger alive.
    pub fn new(data: &Path, ledger: &Arc<RwLock<Ledger>>) -> Self {
        let dir = data.join(DIRECTORY);
        let ledger = Arc::downgrade(ledger);
        Self {
            dir,
            ledger,
            writing: Mutex::default(),
            is_synchronized: false.into(),
            is_incomplete: false.into(),
        }
    }

    fn path(&self, group: u8) -> PathBuf {
        path_in(&self.dir, group)
    }

    /// Returns whether the ledger attests a name. Once the node has stopped, it attests none.
    fn is_attested(&self, opening: &PayeeNameOpening) -> bool {
        let Some(ledger) = self.ledger.upgrade() else { return false };
        let attested =
            ledger.read().attested_attribute(opening.user, PAYEE_NAME).map(|it| it.commitment);
        attested == Some(opening.commitment()) && is_valid_payee_name(&opening.name)
    }

    /// Returns whether a name is its user's current one, whatever its sponsor's standing. Once the
    /// node has stopped, that is not known.
    fn is_current(&self, opening: &PayeeNameOpening) -> Option<bool> {
        let (ledger, commitment) = (self.ledger.upgrade()?, opening.commitment());
        let ledger = ledger.read();
        let key = RowKey::attribute(opening.user, PAYEE_NAME);
        let row = ledger.auxiliary(Table::Attributes).get(&key);
        Some(matches!(row.map(|row| &row.record), Some(Record::Attribute(it))
            if it.erased_ms.is_none() && it.commitment == commitment))
    }

    /// Returns the file of a group.
    pub fn read(&self, group: u8) -> io::Result<String> {
        read_file(&self.path(group))
    }

    /// Returns a digest of each group, which does not depend on the order of its names.
    pub fn digests(&self) -> io::Result<Vec<Hash>> {
        let digest = |group| Ok(digest_of(TAG_GROUP, &Vec::from_iter(lines(&self.read(group)?))));
        (0..=u8::MAX).map(digest).collect()
    }

    /// Returns a user's attested name, if this node has it.
    pub fn get(&self, user: UserId) -> io::Result<Option<PayeeNameOpening>> {
        let (text, id) = (self.read(user.0[0])?, user.to_string());
        let mut found = text.lines().filter(|line| line.contains(&id)).filter_map(parse);
        Ok(found.find(|it| it.user == user && self.is_attested(it)))
    }

    /// Stores a name durably if the ledger attests it, and returns whether it does.
    pub fn put(&self, opening: &PayeeNameOpening) -> io::Result<bool> {
        let is_attested = self.is_attested(opening);
        if is_attested {
            self.merge(opening.user.0[0], &serde_json::to_string(opening)?)?;
        }
        Ok(is_attested)
    }

    /// Stores durably the current names in `text`, which has the form of the file of `group`.
    pub fn merge(&self, group: u8, text: &str) -> io::Result<()> {
        let _writing = self.writing.lock();
        let own = self.read(group)?;
        let known = lines(&own);
        let mut new = BTreeSet::new();
        for it in text.lines().filter(|line| !known.contains(line)).filter_map(parse) {
            let is_valid = it.user.0[0] == group && is_valid_payee_name(&it.name);
            if is_valid && self.is_current(&it) == Some(true) {
                new.insert(serde_json::to_string(&it)?);
            }
        }
        // Each line begins with a line break, which ends a line that a crash has cut short.
        let new = new.iter().filter(|line| !known.contains(line.as_str()));
        let new: String = new.flat_map(|line| ["\n", line]).collect();
        if new.is_empty() {
            return Ok(());
        }
        let path = self.path(group);
        create_dirs(&self.dir, Readers::Anyone)?;
        let mut file = fs::OpenOptions::new().append(true).create(true).mode(0o600).open(&path)?;
        file.write_all(new.as_bytes())?;
        file.sync_data()?;
        if own.is_empty() {
            [&path, &self.dir].into_iter().try_for_each(|it| sync_parent(it))?;
        }
        Ok(())
    }

    /// Deletes the names of a group that no longer open a commitment. Returns the number of the
    /// others.
    pub fn sweep(&self, group: u8) -> io::Result<usize> {
        let is_kept =
            |line: &str| parse(line).is_some_and(|it| self.is_current(&it) != Some(false));
        let text = self.read(group)?;
        let (kept, stale): (BTreeSet<_>, BTreeSet<_>) =
            lines(&text).into_iter().partition(|line| is_kept(line));
        if !stale.is_empty() {
            // Looking up every name takes too long to hold up publications meanwhile.
            let _writing = self.writing.lock();
            retain(&self.path(group), |line| !stale.contains(line) || is_kept(line))?;
        }
        Ok(kept.len())
    }
}
