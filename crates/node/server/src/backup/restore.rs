//! Restoring and auditing a backup. A restore is built in a staging directory beside its
//! destination, audited there, and then renamed.

use crate::backup::download::{PARTIAL, RestoredLedger, write_ledger};
use crate::backup::source::complete_height;
use crate::backup::{Error, erasure, escrow};
use kanjo_auth::{AuthDir, Credential, Credentials};
use kanjo_backup::{Backup, BackupError, Key, NodeBackup, RestoreKey, Tip};
use kanjo_integrity::directory::PORTABLE_FILES;
use kanjo_node_data::audit::{self, Progress, Report, Workspace};
use kanjo_node_data::clock::{Clock as _, SystemClock};
use kanjo_node_data::persist::read_only::{FinalLogs, is_cluster, is_running};
use kanjo_node_data::persist::{data, repair, timelines, watermark};
use kanjo_node_data::query::payee_names;
use kanjo_replica::history::mark_expired;
use kanjo_runtime::files::{Readers, create_dirs};
use kanjo_store::disk::{Disk as _, RealDisk};
use kanjo_types::membership::Measurement;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::Write as _;
use std::ops::RangeInclusive;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// The last block to restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestorePoint {
    /// The newest one.
    Latest,
    /// The one at this height.
    Height(u64),
    /// The newest one that is not after this time, in milliseconds since 1970-01-01 UTC.
    Time(u64),
}

/// What to restore, and where.
#[derive(Debug, Clone, Copy)]
pub enum Destination<'a> {
    /// The node with this name or id, or the only one, into this directory.
    Node(Option<&'a str>, &'a Path),
    /// Every member as of the restore point, each into a subdirectory of this one.
    Site(&'a Path),
    /// The one member of such a site that has this peer address, into this directory.
    SiteMember(&'a str, &'a Path),
}

/// The options of [`restore`].
#[derive(Debug, Clone, Copy)]
pub struct RestoreOptions<'a> {
    /// What to restore, and where.
    pub destination: Destination<'a>,
    /// The last block. Keys, credentials and audit logs are always the newest.
    pub point: RestorePoint,
    /// Whether to re-execute all blocks first.
    pub audits: bool,
}

/// A restored node.
#[derive(Debug, Clone)]
pub struct RestoredNode {
    /// Its name.
    pub name: String,
    /// Its data directory.
    pub dir: PathBuf,
    /// Whether its vote key was in the backup.
    pub has_vote_key: bool,
    /// When its keys, credentials and audit logs were stored, in milliseconds since 1970-01-01 UTC.
    pub files_time_ms: u64,
    /// Whether those were stored before the last restored block was.
    pub has_older_files: bool,
    /// Whether it is a member as of the last restored block.
    pub is_member: bool,
}

/// The result of [`restore`].
#[derive(Debug, Clone)]
pub struct RestoreReport {
    /// The height of the first restored block. A snapshot replaces any earlier ones.
    pub first_height: u64,
    /// The last restored block.
    pub tip: Tip,
    /// Whether the nodes are cluster members.
    pub is_cluster: bool,
    /// The nodes.
    pub nodes: Vec<RestoredNode>,
    /// The members of a site that are not in the backup.
    pub missing: Vec<String>,
    /// The binaries that may vote as of the last restored block. If there are none, every one may.
    pub measurements: Vec<Measurement>,
}

/// The result of [`verify`].
#[derive(Debug, Clone)]
pub struct VerifyReport {
    /// The audit of the blocks.
    pub audit: Report,
    /// The current members whose keys and credentials are not in the backup.
    pub missing: Vec<String>,
}

/// Restores one node or a whole site.
///
/// # Errors
/// Returns [`Error`]; the destination is unchanged then.
pub fn restore(
    backup: &Backup,
    key: &RestoreKey,
    options: &RestoreOptions<'_>,
    progress: &mut dyn FnMut(Progress),
) -> Result<RestoreReport, Error> {
    let (Destination::Node(_, root) | Destination::Site(root) | Destination::SiteMember(_, root)) =
        options.destination;
    let (nodes, damage) = list_nodes(backup)?;
    let staging = Staging::create(root)?;
    let (ledger, placed, missing) = match options.destination {
        Destination::Node(wanted, _) => {
            let (node, dir) = (select(&nodes, damage, wanted)?, &staging.path);
            write_files(backup, key, node, dir)?;
            let ledger = write_ledger(backup, dir, dir, options.point, progress)?;
            ledger.check_identity(node, dir)?;
            (ledger, vec![(node, dir.clone())], Vec::new())
        }
        Destination::SiteMember(address, _) => {
            let ledger =
                write_ledger(backup, &staging.path, &staging.path, options.point, progress)?;
            let node = write_member_at(backup, key, &nodes, damage, &ledger, address, &staging)?;
            (ledger, vec![(node, staging.path.clone())], Vec::new())
        }
        Destination::Site(_) => {
            write_site(backup, key, &nodes, damage, options.point, &staging, progress)?
        }
    };
    let (tip, is_cluster) = (ledger.tip, is_cluster(&ledger.genesis));
    let (mut restored, revocations) = (Vec::new(), revocations(backup, key, &nodes));
    let erased = erasure::erased_names(backup, tip)?;
    for (node, dir) in &placed {
        apply_revocations(dir, &revocations)?;
        payee_names::remove(dir, &erased).map_err(BackupError::io(dir))?;
        mark_history(backup, node, dir, &ledger, options.destination)
            .map_err(BackupError::io(dir))?;
        let has_sentinel = dir.join("sentinel/vote.key").exists();
        if has_sentinel {
            kanjo_integrity::directory::restore_guard(&dir.join("sentinel"))?;
        }
        restored.push(RestoredNode {
            name: node.name().to_owned(),
            dir: if *dir == staging.path {
                root.to_owned()
            } else {
                root.join(directory_name(node))
            },
            has_vote_key: has_sentinel || data::vote_key_path(dir).exists(),
            files_time_ms: node.time_ms(),
            has_older_files: node.next_height() <= tip.height,
            is_member: ledger.members.current().any(|it| it.certificate.name == node.name()),
        });
    }
    if let Some(((_, dir), others)) = placed.split_first().filter(|_| options.audits) {
        require_valid(audit::verify_and_keep(dir, progress)?)?;
        for state in others.iter().map(|(_, other)| data::state_path(other)) {
            create_dir(&state)?;
            copy_content(&data::state_path(dir), &state).map_err(BackupError::io(&state))?;
        }
    }
    staging.publish(root)?;
    Ok(RestoreReport {
        first_height: ledger.first_height(),
        tip,
        is_cluster,
        nodes: restored,
        missing,
        measurements: ledger.members.measurements().to_vec(),
    })
}

/// Records in the directory of a restored node which blocks it is known to lack.
fn mark_history(
    backup: &Backup,
    node: &NodeBackup,
    dir: &Path,
    ledger: &RestoredLedger,
    destination: Destination<'_>,
) -> std::io::Result<()> {
    let tip = ledger.tip;
    if !is_cluster(&ledger.genesis) {
        // Record the highest known block, so that `restore confirm` refuses a lower height.
        let newest = backup.tip().ok().flatten().map_or(0, |tip| tip.height);
        let known = newest.max(tip.height).max(node.next_height().saturating_sub(1));
        watermark::mark_restored(dir, known)
    } else if matches!(destination, Destination::Node(..)) {
        timelines::forget_later_than(dir, tip.height, tip.time_ms)
    } else {
        timelines::end_later_than(dir, tip.height, tip.time_ms)?;
        mark_expired(&RealDisk, dir, ledger.first_height())
    }
}

/// Hands the backup's blocks up to `height`, or all, to the member in `dir`, which may be running.
/// It takes those that the cluster lacks, and then deletes the rest. Returns their heights.
///
/// # Errors
/// Fails if the blocks are invalid or of another history, or `dir` is not a member's.
pub fn restore_blocks(
    backup: &Backup,
    dir: &Path,
    height: Option<u64>,
    progress: &mut dyn FnMut(Progress),
) -> Result<RangeInclusive<u64>, Error> {
    let genesis = data::load_genesis(dir)?;
    let (found, expected) = (backup.ledger().chain, genesis.chain_id());
    if found != expected {
        return Err(BackupError::WrongLedger { found, expected }.into());
    }
    let own = FinalLogs::open(dir, &genesis, false)?;
    let certificates = own.certificates.ok_or_else(|| Error::NotMember(dir.to_owned()))?;
    let newest = backup.tip()?.ok_or(BackupError::MissingBlocks(0))?;
    let restores = timelines::read(dir).map_err(BackupError::io(dir))?.0.into_iter();
    let kept = restores.filter(|it| it.abandons(newest.height, newest.time_ms)).map(|it| it.height);
    let last = height
        .unwrap_or_else(|| kept.fold(newest.height, u64::min))
        .min(own.next_height.saturating_sub(1));
    let destination = repair::restored_blocks_path(dir);
    let staging = Staging::create(&destination)?;
    let ledger =
        write_ledger(backup, &staging.path, &staging.path, RestorePoint::Height(last), progress)?;
    // A member that has this hash only in its snapshot compares it when it opens the blocks.
    let own_hash = certificates.header_hashes(last..last + 1).unwrap_or_default().pop();
    if own_hash.is_some_and(|hash| hash != ledger.tip.header_hash.0) {
        return Err(BackupError::Diverged(last).into());
    }
    let workspace = Workspace { scratch: staging.path.clone(), ..Workspace::default() };
    require_valid(audit::verify_in(&staging.path, &workspace, progress)?)?;
    staging.publish(&destination)?;
    Ok(ledger.first_height()..=last)
}

fn require_valid(report: Report) -> Result<(), Error> {
    if report.ok { Ok(()) } else { Err(Error::Invalid(Box::new(report))) }
}

/// Writes the keys, credentials and audit logs of `node` into `dir`.
fn write_files(
    backup: &Backup,
    key: &RestoreKey,
    node: &NodeBackup,
    dir: &Path,
) -> Result<(), Error> {
    create_dir(dir)?;
    // Mark the directory before writing its keys, so that it cannot sign even if the restore is
    // interrupted.
    watermark::mark_restored(dir, 0).map_err(BackupError::io(dir))?;
    for (path, chunks) in backup.files(node, key)?.iter() {
        write_file(&dir.join(path), chunks)?;
    }
    let sentinel = dir.join("sentinel");
    if !sentinel.exists() {
        for (name, content) in PORTABLE_FILES.iter().zip(escrow::open(dir, key)?.iter()) {
            write_file(&sentinel.join(name), [Ok(content)])?;
        }
    }
    Ok(())
}

/// Returns the revoked credentials in the files of all `nodes`, also in superseded ones. The node
/// that is restored may have missed them. Nothing else is taken from another node, because any
/// holder of the backup key can add one.
fn revocations(backup: &Backup, key: &RestoreKey, nodes: &[NodeBackup]) -> Vec<Credential> {
    let (mut revoked, own) = (Credentials::default(), AuthDir::of(Path::new("")));
    let lists_credentials =
        |path: &Path| path.ends_with(own.credentials()) || path.ends_with(own.known_credentials());
    // Damage to another node's files does not prevent a restore.
    for files in nodes.iter().filter_map(|node| backup.files(node, key).ok()) {
        for (_, chunks) in files.iter().filter(|(path, _)| lists_credentials(path)) {
            let json: Vec<u8> = chunks.map_while(Result::ok).flat_map(|it| it.to_vec()).collect();
            let file = Credentials::parse(&json).unwrap_or_default();
            revoked.merge(file.all().iter().filter(|it| it.revoked_ms.is_some()).cloned());
        }
    }
    revoked.all().to_vec()
}

fn apply_revocations(dir: &Path, revocations: &[Credential]) -> Result<(), BackupError> {
    if revocations.is_empty() {
        return Ok(());
    }
    let apply = || {
        let path = AuthDir::create(dir)?.known_credentials();
        let mut known = Credentials::read(&path)?;
        known.merge(revocations.iter().cloned());
        known.write(&path)
    };
    apply().map_err(|error| BackupError::io(dir)(std::io::Error::other(error)))
}

/// The restored nodes, with their directories.
type Placement<'a> = Vec<(&'a NodeBackup, PathBuf)>;

/// Writes a directory for each current member into the staging directory. Also returns the names of
/// those that the backup lacks.
fn write_site<'a>(
    backup: &Backup,
    key: &RestoreKey,
    nodes: &'a [NodeBackup],
    damage: Option<BackupError>,
    point: RestorePoint,
    staging: &Staging,
    progress: &mut dyn FnMut(Progress),
) -> Result<(RestoredLedger, Placement<'a>, Vec<String>), Error> {
    let shared = staging.path.join(".ledger");
    create_dir(&shared)?;
    let ledger = write_ledger(backup, &shared, &staging.path, point, progress)?;
    let placed = write_members(backup, key, nodes, &ledger, None, &staging.path)?;
    let missing = ledger.members_without(placed.iter().map(|it| it.0));
    match damage.filter(|_| !missing.is_empty()) {
        Some(error) => return Err(error.into()),
        None if placed.is_empty() => return Err(Error::NoMembers(missing)),
        None => distribute(&shared, &placed).map_err(BackupError::io(&shared))?,
    }
    Ok((ledger, placed, missing))
}

/// Writes the files of the current member with this peer address into the staging directory.
fn write_member_at<'a>(
    backup: &Backup,
    key: &RestoreKey,
    nodes: &'a [NodeBackup],
    damage: Option<BackupError>,
    ledger: &RestoredLedger,
    address: &str,
    staging: &Staging,
) -> Result<&'a NodeBackup, Error> {
    let certificates = || ledger.members.current().map(|member| &member.certificate);
    let Some(name) = certificates().find(|it| it.address == address).map(|it| &it.name) else {
        let found = certificates().map(|it| it.address.clone()).collect();
        return Err(Error::UnknownAddress { wanted: address.to_owned(), found });
    };
    let site = staging.path.join(".site");
    let Some((node, dir)) = write_members(backup, key, nodes, ledger, Some(name), &site)?.pop()
    else {
        return Err(damage.map_or_else(|| Error::NoFiles(name.clone()), Error::from));
    };
    let moved = distribute(&dir, &[(node, staging.path.clone())]);
    moved.and_then(|()| fs::remove_dir(&site)).map_err(BackupError::io(&dir))?;
    Ok(node)
}

/// Writes the files of each current member that is among `nodes`, or of the one named `only`, into
/// a subdirectory of `site`.
fn write_members<'a>(
    backup: &Backup,
    key: &RestoreKey,
    nodes: &'a [NodeBackup],
    ledger: &RestoredLedger,
    only: Option<&String>,
    site: &Path,
) -> Result<Placement<'a>, Error> {
    let mut placed = Vec::new();
    let is_wanted = |name: &String| only.is_none_or(|only| only == name);
    for member in ledger.members.current().filter(|it| is_wanted(&it.certificate.name)) {
        let named: Vec<_> =
            nodes.iter().filter(|it| it.name() == member.certificate.name).collect();
        if named.len() > 1 && !is_cluster(&ledger.genesis) {
            return Err(choose_from(nodes));
        }
        let mut outcome = Ok(());
        for node in named {
            let dir = site.join(directory_name(node));
            outcome = write_files(backup, key, node, &dir)
                .and_then(|()| ledger.check_identity(node, &dir));
            if outcome.is_ok() {
                placed.push((node, dir));
                break;
            }
            fs::remove_dir_all(&dir).map_err(BackupError::io(&dir))?;
        }
        outcome?;
    }
    Ok(placed)
}

/// Moves the content of `shared` into the first member's directory, and copies it to the others.
fn distribute(shared: &Path, members: &[(&NodeBackup, PathBuf)]) -> std::io::Result<()> {
    let Some(((_, first), others)) = members.split_first() else { return Ok(()) };
    others.iter().try_for_each(|(_, dir)| copy_content(shared, dir))?;
    for entry in fs::read_dir(shared)?.collect::<Result<Vec<_>, _>>()? {
        kanjo_runtime::files::rename(&entry.path(), &first.join(entry.file_name()))?;
    }
    fs::remove_dir(shared)
}

fn copy_content(from: &Path, to: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            DirBuilder::new().mode(0o700).create(&copy)?;
            copy_content(&entry.path(), &copy)?;
        } else {
            fs::copy(entry.path(), &copy)?;
            File::open(&copy)?.sync_all()?;
        }
    }
    Ok(())
}

/// Audits a backup by restoring its blocks into the workspace's directory, which must be empty. A
/// restore key also checks every node's files.
///
/// # Errors
/// Returns [`Error`] for a damaged backup. Invalid blocks are reported in the [`Report`].
pub fn verify(
    backup: &Backup,
    key: &Key,
    workspace: &Workspace,
    progress: &mut dyn FnMut(Progress),
) -> Result<VerifyReport, Error> {
    let scratch = &workspace.scratch;
    let (nodes, damage) = list_nodes(backup)?;
    damage.map_or(Ok(()), Err)?;
    if let Key::Restore(key) = key {
        for node in &nodes {
            let files = backup.files(node, key)?;
            files.iter().flat_map(|(_, chunks)| chunks).try_for_each(|chunk| chunk.map(drop))?;
        }
    }
    let ledger = write_ledger(backup, scratch, scratch, RestorePoint::Latest, progress)?;
    let missing = ledger.members_without(nodes.iter());
    Ok(VerifyReport { audit: audit::verify_in(scratch, workspace, progress)?, missing })
}

/// Lets the restored or copied standalone node in `dir` sign again, and returns its height.
/// `original_height` is the newest block that the original acknowledged; `None` accepts any loss.
///
/// # Errors
/// Fails if the directory does not end with that block, is known to lack a later one, is in use, or
/// is a cluster member's.
pub fn confirm(dir: &Path, original_height: Option<u64>) -> Result<u64, Error> {
    let genesis = data::load_genesis(dir)?;
    if is_cluster(&genesis) {
        return Err(Error::NotStandalone(dir.to_owned()));
    } else if is_running(dir) {
        return Err(Error::Busy(dir.to_owned()));
    }
    let found = match original_height {
        Some(given) => complete_height(dir, &genesis, given)?,
        None => FinalLogs::open(dir, &genesis, false)?.next_height.saturating_sub(1),
    };
    if let Some(given) = original_height.filter(|given| *given < found) {
        return Err(Error::StaleHeight { found, given });
    }
    // Start a timeline even if the operator's height shows no loss, because that height may be as
    // out of date as the backup.
    timelines::begin(dir, found, SystemClock.read().wall_ms).map_err(BackupError::io(dir))?;
    data::mark_original(dir)?;
    Ok(found)
}

/// Returns the node's name, or its id if the name is unsafe as a directory's.
fn directory_name(node: &NodeBackup) -> &str {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if !node.name().is_empty() && node.name().chars().all(is_safe) { node.name() } else { &node.id }
}

/// Returns the nodes whose manifests are readable, and the reason if there is one that is not.
fn list_nodes(backup: &Backup) -> Result<(Vec<NodeBackup>, Option<BackupError>), Error> {
    let (mut nodes, mut damage) = (Vec::new(), None);
    for node in backup.nodes()? {
        match node {
            Ok(node) => nodes.push(node),
            Err(error) => damage = Some(error),
        }
    }
    nodes.sort_by(|a, b| a.name().cmp(b.name()));
    if nodes.is_empty() {
        return Err(damage.map_or(Error::NoNodes, Error::from));
    }
    Ok((nodes, damage))
}

fn choose_from(nodes: &[NodeBackup]) -> Error {
    Error::ChooseNode(nodes.iter().map(|it| format!("{} ({})", it.name(), it.id)).collect())
}

/// Returns the node with the name or id `wanted`, or the only one.
fn select<'a>(
    nodes: &'a [NodeBackup],
    damage: Option<BackupError>,
    wanted: Option<&str>,
) -> Result<&'a NodeBackup, Error> {
    let is_wanted = |node: &&NodeBackup| wanted.is_none_or(|it| node.name() == it || node.id == it);
    let found: Vec<_> = nodes.iter().filter(is_wanted).collect();
    // Damage to another node's files does not prevent this restore.
    match (found.as_slice(), damage.filter(|_| wanted.is_none() || found.is_empty())) {
        (_, Some(error)) => Err(error.into()),
        ([node], None) => Ok(*node),
        _ => Err(choose_from(nodes)),
    }
}

fn create_dir(dir: &Path) -> Result<(), BackupError> {
    create_dirs(dir, Readers::Owner).map_err(BackupError::io(dir))
}

pub(super) fn write_file<T: AsRef<[u8]>>(
    path: &Path,
    chunks: impl IntoIterator<Item = Result<T, BackupError>>,
) -> Result<(), BackupError> {
    path.parent().map_or(Ok(()), create_dir)?;
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let mut file = file.map_err(BackupError::io(path))?;
    for chunk in chunks {
        file.write_all(chunk?.as_ref()).map_err(BackupError::io(path))?;
    }
    file.sync_all().map_err(BackupError::io(path))
}

/// The locked directory in which a restore is built. Unless it is published, it is removed, but for
/// the blocks of a download that can go on.
pub(super) struct Staging {
    pub path: PathBuf,
    is_published: bool,
    _lock: File,
}

impl Staging {
    pub(super) fn create(destination: &Path) -> Result<Self, Error> {
        let in_use = || Error::DestinationInUse(destination.to_owned());
        let absolute = std::path::absolute(destination).map_err(BackupError::io(destination))?;
        let (parent, name) = absolute.parent().zip(absolute.file_name()).ok_or_else(in_use)?;
        create_dir(parent)?;
        if let Ok(about) = fs::symlink_metadata(destination) {
            let is_empty = fs::read_dir(destination).is_ok_and(|mut it| it.next().is_none());
            let is_mounted = fs::metadata(parent).is_ok_and(|parent| parent.dev() != about.dev());
            if !about.is_dir() || !is_empty || is_mounted {
                return Err(in_use());
            }
        }
        let path = parent.join(format!(".{}.kanjo-restore", name.display()));
        if let Err(error) = DirBuilder::new().mode(0o700).create(&path) {
            // Its content is about to be removed and replaced by keys, so another user must not
            // have prepared it.
            let about = fs::symlink_metadata(&path).map_err(|_| BackupError::io(&path)(error))?;
            if !about.is_dir() || about.uid() != rustix::process::geteuid().as_raw() {
                return Err(Error::ForeignStaging(path));
            }
        }
        let lock = File::open(&path).map_err(BackupError::io(&path))?;
        lock.try_lock().map_err(|_| Error::Busy(destination.to_owned()))?;
        clear(&path).map_err(BackupError::io(&path))?;
        Ok(Self { path, is_published: false, _lock: lock })
    }

    fn publish(mut self, destination: &Path) -> Result<(), BackupError> {
        sync_directories(&self.path).map_err(BackupError::io(&self.path))?;
        kanjo_runtime::files::rename(&self.path, destination)
            .map_err(BackupError::io(destination))?;
        self.is_published = true;
        Ok(())
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        if !self.is_published {
            // The next restore to this destination tries again.
            let _ = clear(&self.path).and_then(|()| fs::remove_dir(&self.path));
        }
    }
}

/// Removes what an interrupted restore has left in a staging directory, except for its blocks.
fn clear(staging: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(staging)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true if entry.file_name() == PARTIAL => {}
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}

fn sync_directories(dir: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            sync_directories(&entry.path())?;
        }
    }
    RealDisk.sync_dir(dir)
}
