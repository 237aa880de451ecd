//! Key rotation: moves the manager's user and all its customers to a new key while servers run.
//!
//! ```text
//!  add the key ─▶ rotate the manager's user ─▶ for each page of users: ─▶ retire the old key
//!  to the settings                             read, rotate, read again   in the settings
//! ```
//! The ledger has no operation that replaces the keys of many users, and a transaction has at most
//! [`PARTIES_MAX`] parties. So each transaction rotates that many, with two signatures.
//!
//! # Invariants
//! - The ledger holds all progress. A rotation that was killed resumes by reading it again, and
//!   several can run at once. A checkpoint only saves reading.
//! - The manager's user comes first. The old key can then register no further customer, so one pass
//!   finds them all.
//! - A customer counts as rotated only once it has been read back with the new key.
//! - The old key is retired only after a whole pass in which every customer was rotated or
//!   abandoned, and after the shared settings have been sealed with the new one.
//! - On a further ledger, the manager's user follows its key at home before any customer is read.
//! - Memory holds one page, and the bounded lists of a [`Report`].

use crate::directory::{Checkpoint, Directory, KeyEntry, Settings, lock_audit};
use crate::keyring::{Keyring, Snapshot};
use crate::ledgers::LedgerEntry;
use crate::parties::had_own_key;
use crate::server::StartError;
use crate::service::valid_for;
use crate::shared::{self, SharingError};
use kanjo_api::SubmitOutcome;
use kanjo_api::accounts::{ACCOUNTS_PAGE_MAX, AccountQuery, UserSummary};
use kanjo_auth::AuthError;
use kanjo_auth::audit::writer::Durability;
use kanjo_client::{BuildError, Client, ClientError, ProveError, Prover, TransactionBuilder};
use kanjo_custody::{Assessment, Custodian, CustodyError, Limits, Role, SigningRequest};
use kanjo_proof::TrustPolicy;
use kanjo_types::money::PARTIES_MAX;
use kanjo_types::record::{RowKey, Table, UserRecord};
use kanjo_types::{Access, ChainId, Operation, PublicKey, Record, Refusal, UserId};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum number of customers that are listed as not rotated, and that can be abandoned.
pub const FAILURES_MAX: usize = 100_000;
/// Maximum number of other users that are listed. Anyone may register any number of them.
const OTHERS_MAX: usize = 20;
/// Attempts at a page whose users change meanwhile, and the pause before each but the first.
const ATTEMPTS_MAX: u32 = 5;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(200);
/// The longest wait for a further ledger to learn the manager's new key.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between checkpoints.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
/// The name under which the signatures are logged.
const ROLE: &str = "rotate-key";

/// The options of a rotation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Options {
    /// Whether to also revoke all that the old key has authorised.
    pub is_compromised: bool,
    /// The number of customers that may be given up because they cannot be rotated.
    pub abandon_max: usize,
    /// Maximum number of customers per second.
    pub rate: Option<NonZeroU32>,
}

/// A rotation has stopped. Running it again resumes it.
#[derive(Debug, thiserror::Error)]
pub enum RotationError {
    /// A file of the directory is missing or unusable.
    #[error(transparent)]
    Files(#[from] AuthError),
    /// Another rotation is using the directory.
    #[error("another rotation is running in {0}")]
    Locked(PathBuf),
    /// A request to the ledger failed.
    #[error(transparent)]
    Ledger(#[from] ClientError),
    /// A proof is missing or invalid.
    #[error(transparent)]
    Proof(#[from] ProveError),
    /// A transaction could not be built.
    #[error(transparent)]
    Build(#[from] BuildError),
    /// The token or the audit log failed.
    #[error(transparent)]
    Custody(#[from] CustodyError),
    /// The shared settings could not be sealed with the new key.
    #[error("cannot seal the shared settings with the new key: {0}")]
    Sharing(#[from] SharingError),
    /// A key of the settings could not be opened.
    #[error("the key {0} cannot be opened")]
    KeyUnavailable(PublicKey),
    /// The manager's user was given keys by a thief, or by a rotation in another directory.
    #[error("the manager's user {0} has keys that are not in this directory")]
    ManagerKeysChanged(UserId),
    /// A further ledger cannot be reached with what the settings say.
    #[error(transparent)]
    Connection(#[from] StartError),
    /// A further ledger has not learnt the manager's new key.
    #[error("the ledger {0} has not received the new key; check that 'kanjo ledgers relay' runs")]
    NotFollowed(String),
    /// The ledger does not execute the manager's transactions.
    #[error("the ledger did not execute the manager's transaction: {0}")]
    Refused(&'static str),
}

type Result<T> = std::result::Result<T, RotationError>;

/// A customer that could not be rotated.
#[derive(Debug, Clone, Serialize)]
pub struct Failure {
    /// The customer.
    pub customer: UserId,
    /// Its external id, if it has one.
    pub external_id: Option<String>,
    /// `keys_changed`, or the ledger's code, such as `signer_suspended`.
    pub reason: &'static str,
}

/// The state of a rotation, as far as the ledger's users have been read.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// The manager's user.
    pub user: UserId,
    /// The newest key.
    pub key: PublicKey,
    /// All keys that the manager had before it.
    pub old_keys: Vec<PublicKey>,
    /// Whether standing authority is revoked too.
    pub compromised: bool,
    /// The share of the ledger's users that has been read, in percent.
    pub percent: u8,
    /// Whether the manager's user has the newest key.
    pub manager_rotated: bool,
    /// The number of customers that have the newest key.
    pub customers: u64,
    /// How many of them this run has rotated.
    pub rotated: u64,
    /// The number of customers that a rotation has yet to try.
    pub remaining: u64,
    /// The number of customers that cannot be rotated.
    pub failed: u64,
    /// The first [`FAILURES_MAX`] of them.
    pub failures: Vec<Failure>,
    /// The number of users that have an old key but are not customers, or were abandoned earlier.
    pub other_users: u64,
    /// The first of them.
    pub other_user_ids: Vec<UserId>,
    /// Whether the manager needs no key but the newest. Customers that failed are then abandoned.
    pub finished: bool,
    /// The keys that this run has retired.
    pub retired: Vec<KeyEntry>,
    /// The last user that has been read.
    #[serde(skip)]
    position: UserId,
}

/// What a rotation makes of one of the ledger's users.
enum Standing {
    Rotated,
    /// It has this key, and is yet to be rotated.
    Pending(PublicKey),
    /// It was a customer, but has keys that the manager does not hold.
    KeysChanged,
    /// It has an old key, but is not a customer.
    Other,
    Unrelated,
}

/// What has become of a submitted rotation of one user.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Attempt {
    Done,
    /// It was refused with this code, but another attempt may succeed.
    Transient(&'static str),
    Failed(&'static str),
}

/// The users whose last change of keys also revoked their authority, each with that version.
type Revoked = BTreeSet<(UserId, u64)>;

/// Reads the standing of users.
struct Scanner {
    client: Client,
    chain: ChainId,
    settings: Settings,
    valid_for: Duration,
    user: UserId,
    key: PublicKey,
    is_compromised: bool,
    checkpoint: Option<Checkpoint>,
}

impl Scanner {
    fn new(
        directory: &Directory,
        settings: Settings,
        client: Client,
        policy: TrustPolicy,
        is_compromised: bool,
    ) -> Result<Self> {
        let genesis = directory.genesis()?;
        let chain = genesis.chain_id();
        let valid_for = valid_for(&genesis);
        let user = settings.user(chain);
        let key = settings.newest_key();
        // This proof also shows that the node serves this ledger, and that the credential has the
        // scope `read-all`. With less, a listing would leave users out and report no error.
        let prover = Prover::new(client.clone(), genesis, policy);
        let revocation = prover.record(Table::Revocations, RowKey::user(user))?;
        let checkpoint = directory.checkpoint()?.filter(|it| it.key == key);
        let mut scanner =
            Self { client, chain, settings, valid_for, user, key, is_compromised, checkpoint };
        // A rotation that began as that of a stolen key stays one, whoever resumes it.
        let manager = scanner.manager()?;
        scanner.is_compromised |= scanner.settings.is_rotating()
            && manager.access == Access::Single(key)
            && matches!(revocation, Some(Record::Revocation(it))
                if it.links.transaction == manager.transaction);
        Ok(scanner)
    }

    /// Returns the scanner of a further ledger. Each is read whole, without a checkpoint.
    fn on(&self, directory: &Directory, entry: &LedgerEntry, policy: &TrustPolicy) -> Result<Self> {
        let client = entry.client(directory)?;
        // As at home, this shows that the credential reads all.
        let prover = Prover::new(client.clone(), entry.genesis.clone(), policy.clone());
        prover.record(Table::Revocations, RowKey::user(self.user))?;
        let (chain, valid_for) = (entry.genesis.chain_id(), valid_for(&entry.genesis));
        Ok(Self {
            client,
            chain,
            valid_for,
            settings: self.settings.clone(),
            checkpoint: None,
            ..*self
        })
    }

    /// Waits until the relayers have brought the newest key to the copy of the manager's user.
    fn await_manager(&self, ledger: &str) -> Result<()> {
        let deadline = Instant::now() + FOLLOW_TIMEOUT;
        while !self.manager().is_ok_and(|it| it.access == Access::Single(self.key)) {
            if Instant::now() > deadline {
                return Err(RotationError::NotFollowed(ledger.to_owned()));
            }
            std::thread::sleep(ATTEMPT_PAUSE);
        }
        Ok(())
    }

    /// Returns the record of the manager's user. Later reads are at least as recent.
    fn manager(&self) -> Result<UserRecord> {
        let current = self.client.user(self.user)?.current;
        self.client.require_height(current.height);
        match current.record {
            Record::User(record) if self.settings.held_key(&record.access).is_some() => Ok(record),
            _ => Err(RotationError::ManagerKeysChanged(self.user)),
        }
    }

    /// Returns the key of the manager's user, unless that user has been rotated.
    fn pending_manager(&self) -> Result<Option<PublicKey>> {
        let UserRecord { id, access, version, .. } = self.manager()?;
        self.pending_key(id, &access, version, &mut Revoked::new())
    }

    /// Returns the key that must sign the rotation of a user whose key is held, if it needs one.
    ///
    /// A thief can name guardians for a customer and then give it the new key, which is public. So
    /// after a theft that key counts only if it came with a revocation, and with nothing else.
    fn pending_key(
        &self,
        id: UserId,
        access: &Access,
        version: u64,
        revoked: &mut Revoked,
    ) -> Result<Option<PublicKey>> {
        let key = self.settings.held_key(access);
        if key != Some(self.key) {
            return Ok(key);
        }
        let covers =
            |it: &Checkpoint| id != self.user && id <= it.up_to && !it.except.contains(&id);
        if !self.is_compromised || version == 1 || self.checkpoint.as_ref().is_some_and(covers) {
            return Ok(None);
        }
        if !revoked.contains(&(id, version)) {
            revoked.extend(self.revoked_with(id)?);
        }
        Ok(key.filter(|_| !revoked.contains(&(id, version))))
    }

    /// Returns the users that were rotated and revoked by the last change of the keys of `id`.
    fn revoked_with(&self, id: UserId) -> Result<Revoked> {
        use Operation::{Parties, RevokeAuthority, RotateKeys};
        let view = match self.client.transaction(self.client.user(id)?.current.transaction_id) {
            // Its block is pruned. Revoking twice does no harm.
            Err(ClientError::Refused { status: 404 | 410, .. }) => return Ok(Revoked::new()),
            view => view?,
        };
        let operations = &view.transaction.body.operations;
        let is_rotation = view.withheld_operations.is_empty()
            && operations.iter().all(|it| {
                matches!(it, Parties { .. } | RotateKeys { .. } | RevokeAuthority { .. })
            });
        let revoked = |row: &Record| match row {
            Record::User(it) if operations.contains(&RevokeAuthority { user: it.id }) => {
                Some((it.id, it.version))
            }
            _ => None,
        };
        Ok(view.rows.iter().filter(|_| is_rotation).filter_map(revoked).collect())
    }

    fn standing(&self, user: &UserSummary, revoked: &mut Revoked) -> Result<Standing> {
        let settings = &self.settings;
        let UserSummary { id, access, version, .. } = user;
        if *id == self.user {
            return Ok(Standing::Unrelated);
        }
        if user.sponsor == self.user && !settings.abandoned.contains(id) {
            if settings.held_key(access).is_some() {
                let key = self.pending_key(*id, access, *version, revoked)?;
                return Ok(key.map_or(Standing::Rotated, Standing::Pending));
            }
            if *version > 1 && had_own_key(&self.client, (self.chain, self.user), settings, *id)? {
                return Ok(Standing::KeysChanged);
            }
        }
        let has_old_key =
            settings.all_keys().any(|it| it != self.key && access.keys().contains(&it));
        Ok(if has_old_key { Standing::Other } else { Standing::Unrelated })
    }

    fn report(&self, manager_rotated: bool) -> Report {
        Report {
            user: self.user,
            key: self.key,
            old_keys: self.settings.all_keys().filter(|key| *key != self.key).collect(),
            compromised: self.is_compromised,
            percent: 0,
            manager_rotated,
            customers: 0,
            rotated: 0,
            remaining: 0,
            failed: 0,
            failures: Vec::new(),
            other_users: 0,
            other_user_ids: Vec::new(),
            finished: false,
            retired: Vec::new(),
            position: UserId::default(),
        }
    }

    /// Saves the progress in `report`, if that spares a later run any reading.
    fn save_checkpoint(&self, directory: &Directory, report: &Report) -> Result<()> {
        let key = self.key;
        let up_to = report.position;
        let lists_all = report.remaining == 0 && report.failed == report.failures.len() as u64;
        let is_ahead = self.checkpoint.as_ref().is_none_or(|it| it.up_to <= up_to);
        if self.is_compromised && lists_all && is_ahead {
            let except = report.failures.iter().map(|failure| failure.customer).collect();
            directory.save_checkpoint(&Checkpoint { key, up_to, except })?;
        }
        Ok(())
    }

    /// Reads all users into `report`, after `rotator` has tried those that are pending.
    fn scan(
        &self,
        rotator: Option<&Rotator<'_>>,
        report: &mut Report,
        mut after_page: impl FnMut(&Report) -> Result<()>,
    ) -> Result<()> {
        // Without a filter, the node reads the table itself instead of an index.
        let mut query = AccountQuery { limit: Some(ACCOUNTS_PAGE_MAX), ..AccountQuery::default() };
        loop {
            query.cursor = self.scan_page(rotator, &query, report)?;
            if query.cursor.is_none() {
                report.percent = 100;
                return Ok(());
            }
            after_page(report)?;
        }
    }

    /// Handles one page, and returns the cursor of the next.
    fn scan_page(
        &self,
        rotator: Option<&Rotator<'_>>,
        query: &AccountQuery,
        report: &mut Report,
    ) -> Result<Option<String>> {
        let mut revoked = Revoked::new();
        let mut attempts = BTreeMap::new();
        let mut round = 0;
        loop {
            let page = self.client.users(query)?;
            let standings = page.users.iter().map(|user| self.standing(user, &mut revoked));
            let standings = standings.collect::<Result<Vec<_>>>()?;
            let mut pending = Vec::new();
            for (user, standing) in page.users.iter().zip(&standings) {
                if let Standing::Pending(key) = standing
                    && !matches!(attempts.get(&user.id), Some(Attempt::Failed(_)))
                {
                    pending.push((user, *key));
                }
            }
            let Some(rotator) = rotator.filter(|_| !pending.is_empty() && round < ATTEMPTS_MAX)
            else {
                for (user, standing) in page.users.into_iter().zip(standings) {
                    let attempt = attempts.get(&user.id).copied();
                    report.count(user, &standing, attempt);
                }
                return Ok(page.next_cursor);
            };
            if round > 0 {
                std::thread::sleep(ATTEMPT_PAUSE * round);
                // The customers must not be blamed for a change of the author's keys.
                self.manager()?;
            }
            round += 1;
            // In the end, a user whose keys keep changing must not hold up the others.
            let size = if round == ATTEMPTS_MAX { 1 } else { PARTIES_MAX };
            let users: Vec<_> = pending.iter().map(|(user, key)| (user.id, *key)).collect();
            for ((user, _), attempt) in pending.iter().zip(rotator.rotate_all(&users, size)?) {
                attempts.insert(user.id, attempt);
                if attempt == Attempt::Done {
                    report.rotated += 1;
                    // A thief who changes the keys first makes this version too low to match.
                    revoked.insert((user.id, user.version + 1));
                }
            }
        }
    }
}

impl Report {
    fn count(&mut self, user: UserSummary, standing: &Standing, attempt: Option<Attempt>) {
        // Ids are hashes, and the listing is in their order.
        let [first, ..] = user.id.0;
        self.position = user.id;
        self.percent = u8::try_from(u16::from(first) * 100 / 256).unwrap_or(100);
        match (standing, attempt) {
            (Standing::Pending(_), Some(Attempt::Transient(code) | Attempt::Failed(code))) => {
                self.fail(user, code);
            }
            (Standing::KeysChanged, _) => self.fail(user, "keys_changed"),
            (Standing::Pending(_), None | Some(Attempt::Done)) => self.remaining += 1,
            (Standing::Rotated, _) => self.customers += 1,
            (Standing::Other, _) => {
                self.other_users += 1;
                let is_listed = self.other_user_ids.len() < OTHERS_MAX;
                self.other_user_ids.extend(is_listed.then_some(user.id));
            }
            (Standing::Unrelated, _) => {}
        }
    }

    fn fail(&mut self, user: UserSummary, reason: &'static str) {
        self.failed += 1;
        if self.failures.len() < FAILURES_MAX {
            let external_id = user.label.and_then(|label| label.external_id);
            self.failures.push(Failure { customer: user.id, external_id, reason });
        }
    }
}

/// Signs and submits rotations.
struct Rotator<'a> {
    scanner: &'a Scanner,
    snapshot: Arc<Snapshot>,
    custodian: &'a Custodian,
}

impl Rotator<'_> {
    /// Submits one transaction that gives `users` the newest key. They are in ascending order, each
    /// with its present key, and are either customers or the manager's user alone.
    fn submit(&self, users: &[(UserId, PublicKey)]) -> Result<SubmitOutcome> {
        let Scanner { chain, user: author, key: newest, .. } = *self.scanner;
        let key = |public| {
            self.snapshot.key(public).map(|key| &**key).ok_or(RotationError::KeyUnavailable(public))
        };
        let (own, parties): (Vec<_>, Vec<_>) = users.iter().copied().partition(|it| it.0 == author);
        let party_keys = parties.iter().map(|it| key(it.1)).collect::<Result<Vec<_>>>()?;
        let mut operations = Vec::new();
        if !parties.is_empty() {
            operations.push(Operation::Parties { users: parties.iter().map(|it| it.0).collect() });
        }
        for &(user, _) in users {
            operations.push(Operation::RotateKeys { user, access: Access::Single(newest) });
            operations
                .extend(self.scanner.is_compromised.then_some(Operation::RevokeAuthority { user }));
        }
        let builder = TransactionBuilder::new(chain, author).valid_for(self.scanner.valid_for);
        let body = builder.operations(operations).body()?;
        let limits = Limits::default();
        let key = key(own.first().map_or(newest, |it| it.1))?;
        let role = Role { name: ROLE, limits: &limits, key };
        let (assessment, party_keys) = (&Assessment::of(&body.operations), &party_keys);
        let request =
            SigningRequest { role, party_keys, body: &body, assessment, token_of: &|_| None };
        let (signed, _) = self.custodian.sign_assessed(request)?;
        Ok(self.scanner.client.submit_for_outcome(&signed)?)
    }

    /// Tries to rotate `users` together. An error is one that all other users would get too.
    fn attempt(&self, users: &[(UserId, PublicKey)]) -> Result<Attempt> {
        use Refusal::{BadSignature, Overloaded, SignatureCount, SignerSuspended, UnknownKey};
        match self.submit(users)? {
            SubmitOutcome::Recorded { result, .. } if result.is_ok() => Ok(Attempt::Done),
            SubmitOutcome::Recorded { result, .. } => Ok(Attempt::Failed(result.code())),
            SubmitOutcome::Refused { refusal: SignerSuspended, field }
                if field != "body.author" =>
            {
                Ok(Attempt::Failed(SignerSuspended.code()))
            }
            SubmitOutcome::Refused { refusal, .. }
                if [BadSignature, SignatureCount, UnknownKey, Overloaded].contains(&refusal) =>
            {
                Ok(Attempt::Transient(refusal.code()))
            }
            SubmitOutcome::Refused { refusal, .. } => Err(RotationError::Refused(refusal.code())),
        }
    }

    /// Rotates a batch, or else each of its users that can be rotated.
    fn rotate_batch(&self, users: &[(UserId, PublicKey)]) -> Result<Vec<Attempt>> {
        match self.attempt(users)? {
            Attempt::Failed(_) if users.len() > 1 => {
                users.chunks(1).map(|user| self.attempt(user)).collect()
            }
            attempt => Ok(vec![attempt; users.len()]),
        }
    }

    /// Rotates the users of a page in concurrent batches, which share syncs and requests.
    fn rotate_all(&self, users: &[(UserId, PublicKey)], size: usize) -> Result<Vec<Attempt>> {
        std::thread::scope(|scope| {
            let spawn = |batch| scope.spawn(move || self.rotate_batch(batch));
            let mut attempts = Vec::new();
            for thread in users.chunks(size).map(spawn).collect::<Vec<_>>() {
                attempts.extend(thread.join().unwrap_or_else(|it| std::panic::resume_unwind(it))?);
            }
            Ok(attempts)
        })
    }

    fn rotate_manager(&self) -> Result<()> {
        let mut code = Refusal::BadSignature.code();
        for round in 0..ATTEMPTS_MAX {
            std::thread::sleep(ATTEMPT_PAUSE * round);
            let Some(key) = self.scanner.pending_manager()? else { return Ok(()) };
            match self.attempt(&[(self.scanner.user, key)])? {
                Attempt::Done => return Ok(()),
                Attempt::Transient(refusal) => code = refusal,
                Attempt::Failed(failure) => return Err(RotationError::Refused(failure)),
            }
        }
        Err(RotationError::Refused(code))
    }
}

/// Reads who has which key, without signing. Calls `progress` after each page.
///
/// # Errors
/// Returns [`RotationError`] if the directory or the ledger cannot be read.
pub fn check(
    directory: &Directory,
    client: Client,
    policy: TrustPolicy,
    mut progress: impl FnMut(&Report),
) -> Result<Report> {
    let scanner = Scanner::new(directory, directory.settings()?, client, policy.clone(), false)?;
    let mut report = scanner.report(scanner.pending_manager()?.is_none());
    let mut after_page = |report: &Report| {
        progress(report);
        Ok(())
    };
    scanner.scan(None, &mut report, &mut after_page)?;
    for entry in &scanner.settings.ledgers {
        scanner.on(directory, entry, &policy)?.scan(None, &mut report, &mut after_page)?;
    }
    report.finished = !scanner.settings.is_rotating() && report.failed == 0;
    Ok(report)
}

/// Gives the manager's user and all customers the key that was [added](Keyring::add) last, and
/// retires the others unless a customer is left. Calls `progress` after each page.
///
/// # Errors
/// Returns [`RotationError`] if the pass cannot be completed.
pub fn rotate(
    keyring: &Keyring,
    client: Client,
    policy: TrustPolicy,
    options: Options,
    mut progress: impl FnMut(&Report),
) -> Result<Report> {
    let directory = &keyring.directory;
    let snapshot = keyring.snapshot()?;
    let audit = directory.rotation_audit();
    let settings = snapshot.settings.clone();
    let locked = || RotationError::Locked(directory.path().to_owned());
    let _lock = lock_audit(&audit)?.ok_or_else(locked)?;
    let custodian = Custodian::open(&audit, Durability::Disk, 0).map_err(AuthError::from)?;
    let scanner =
        Scanner::new(directory, settings, client, policy.clone(), options.is_compromised)?;
    let rotator = Rotator { scanner: &scanner, snapshot, custodian: &custodian };
    rotator.rotate_manager()?;
    let mut report = scanner.report(true);
    let start = Instant::now();
    let mut pace = |report: &Report| {
        progress(report);
        let due = options.rate.map(|rate| Duration::from_secs(report.rotated) / rate.get());
        std::thread::sleep(due.unwrap_or_default().saturating_sub(start.elapsed()));
        Ok(())
    };
    let mut saved = start;
    scanner.scan(Some(&rotator), &mut report, |report| {
        if saved.elapsed() >= CHECKPOINT_INTERVAL {
            scanner.save_checkpoint(directory, report)?;
            saved = Instant::now();
        }
        pace(report)
    })?;
    scanner.save_checkpoint(directory, &report)?;
    // The file may name a ledger that was added meanwhile, whose customers have the old key.
    for entry in &directory.settings()?.ledgers {
        let further = scanner.on(directory, entry, &policy)?;
        further.await_manager(&entry.name)?;
        let rotator = Rotator { scanner: &further, snapshot: rotator.snapshot.clone(), ..rotator };
        further.scan(Some(&rotator), &mut report, &mut pace)?;
    }
    let failures = report.failures.iter().map(|failure| failure.customer);
    let abandon_max = FAILURES_MAX.saturating_sub(scanner.settings.abandoned.len());
    report.finished = report.remaining == 0
        && report.failed <= options.abandon_max.min(abandon_max) as u64
        && scanner.pending_manager()?.is_none();
    if report.finished {
        let finish = |settings: &mut Settings| {
            settings.abandoned.extend(failures.clone());
            settings.retire_before(scanner.key);
        };
        let mut finished = scanner.settings.clone();
        finish(&mut finished);
        shared::hand_over(&scanner.client, scanner.chain, &rotator.snapshot, &finished)?;
        directory.update(finish)?;
        report.retired = scanner.settings.keys();
        report.retired.retain(|it| it.public_key != scanner.key);
    }
    Ok(report)
}
