//! `kanjo backup` and `kanjo restore`, and the backup options of `kanjo node`.

use crate::audit::{bar, unsupported_protocol, verification_error};
use crate::measurement::own_measurement;
use crate::operator_home::{self, HomeFiles};
use clap::{ArgGroup, Args, Subcommand};
use indicatif::ProgressBar;
use kanjo_auth::files::{private_dir, read_private_text, write_private};
use kanjo_backup::{Backup, BackupError, BackupKey, Damage, Key, RestoreKey, Target, Tip};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::check_genesis_version;
use kanjo_cli_kit::output::format;
use kanjo_cli_kit::output::text::{dim, green, grouped, note, parse_duration, parse_time, utc};
use kanjo_cli_kit::quorum::allows;
use kanjo_cli_kit::say;
use kanjo_node::Config;
use kanjo_node::audit::{AuditError, Progress};
use kanjo_node::backup::{
    self, ContinuousBackup, Destination, Error, RestoreOptions, RestorePoint, RestoreReport,
};
use kanjo_runtime::settings::ConfigArg;
use kanjo_types::ChainId;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL_DEFAULT: Duration = Duration::from_secs(60);
const NO_VOTE_KEY: &str = "the vote key is not in the backup, because its sentinel is separate \
    from the node or uses a TPM or an attestor elsewhere";

/// Options of `kanjo backup`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "Example:\n  kanjo backup keygen ./keys\n  \
    kanjo backup --data ./bank --to s3://backups/bank --key ./keys/backup.key\n\n\
    Stores the new blocks and the node's keys, credentials and audit logs. The node may be\n\
    running. In a cluster, back up every member to the same target. To back up continuously:\n\
    kanjo node --backup-to TARGET --backup-key FILE. S3 is configured by AWS_ACCESS_KEY_ID,\n\
    AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT.")]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Data directory of the node.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// A directory or s3://BUCKET/PREFIX.
    #[arg(long, value_name = "TARGET")]
    to: Option<Target>,
    /// The backup key.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Then delete what no restore to a time within this period needs, such as 90d.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    keep: Option<Duration>,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Generate the backup key, for the nodes, and the restore key, to keep offline.
    #[command(after_help = "Example:\n  kanjo backup keygen ./keys")]
    Keygen {
        /// Directory for backup.key and restore.key.
        #[arg(id = "out", value_name = "DIR")]
        dir: PathBuf,
    },
    /// Record that you keep a copy of signing keys, so that 'kanjo status' stops asking for one.
    #[command(after_help = "Example:\n  kanjo backup confirm operator")]
    Confirm {
        /// Names of keys in the home directory.
        #[arg(id = "keys", value_name = "KEY", required = true)]
        names: Vec<String>,
    },
    /// Show a backup's ledger, newest block and nodes.
    #[command(after_help = "Example:\n  kanjo backup show --from ./backup --key backup.key")]
    Show {
        /// A directory or s3://BUCKET/PREFIX.
        #[arg(long, value_name = "TARGET")]
        from: Target,
        /// The backup key or the restore key.
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
    },
}

/// Options of `kanjo restore`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "Example:\n  \
    kanjo restore --from ./backup --key restore.key --data ./bank --height 1200\n  \
    kanjo restore --from s3://backups/bank --key restore.key --site ./site\n\n\
    The directory appears only once it is complete and audited. A restored node signs nothing by\n\
    itself: a standalone node needs 'kanjo restore confirm', and a member recovers from intact\n\
    members or by 'kanjo cluster recover'.")]
pub struct RestoreArgs {
    #[command(subcommand)]
    command: Option<RestoreCommand>,
    /// A directory or s3://BUCKET/PREFIX.
    #[arg(long, value_name = "TARGET")]
    from: Option<Target>,
    /// The restore key.
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// New data directory for one node.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Name or id of the member to restore, if the backup has several.
    #[arg(long, value_name = "NAME", requires = "data")]
    member: Option<String>,
    /// Restore every member as of the last restored block instead, into DIR/NAME.
    #[arg(long, value_name = "DIR", conflicts_with = "data")]
    site: Option<PathBuf>,
    /// Stop at this block.
    #[arg(long, value_name = "N")]
    height: Option<u64>,
    /// Stop at the last block that is not after this time, such as 2026-03-31T15:00:00Z.
    #[arg(long, value_name = "TIME", value_parser = parse_time, conflicts_with = "height")]
    time: Option<u64>,
    /// Refuse a backup of any other ledger.
    #[arg(long, value_name = "CHAIN_ID")]
    expect_chain: Option<ChainId>,
    /// Do not re-execute the blocks. Every object is still authenticated.
    #[arg(long)]
    skip_audit: bool,
}

#[derive(Debug, Subcommand)]
enum RestoreCommand {
    /// Give a member, which may be running, the blocks that its cluster has lost.
    #[command(
        after_help = "Example:\n  kanjo restore blocks --from ./backup --key backup.key --data ./a"
    )]
    Blocks {
        /// A directory or s3://BUCKET/PREFIX.
        #[arg(long, value_name = "TARGET")]
        from: Target,
        /// The backup key or the restore key.
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
        /// Data directory of the member.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// Stop at this block, such as the last lost one, to save time and disk space.
        #[arg(long, value_name = "N")]
        height: Option<u64>,
    },
    /// Let a restored or copied standalone node sign again. Stop the original for good first.
    #[command(
        after_help = "Example:\n  kanjo restore confirm --data ./bank --original-height 1200"
    )]
    #[command(group(ArgGroup::new("evidence").required(true)))]
    Confirm {
        /// Data directory of the node.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// The newest block that the original acknowledged, from a source other than the backup.
        #[arg(long, value_name = "N", group = "evidence")]
        original_height: Option<u64>,
        /// Accept that acknowledged payments may be lost and that the history may fork.
        #[arg(long, group = "evidence")]
        accept_data_loss: bool,
    },
}

/// Continuous backup options of a running node.
#[derive(Debug, Args)]
pub struct ContinuousArgs {
    /// Back up continuously to a directory or s3://BUCKET/PREFIX. Give all members the same.
    #[arg(long, value_name = "TARGET", requires = "backup_key")]
    pub(crate) backup_to: Option<Target>,
    /// The backup key from 'kanjo backup keygen'.
    #[arg(long, value_name = "FILE", requires = "backup_to")]
    backup_key: Option<PathBuf>,
    /// Time between two backups (default: 1m).
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "backup_to")]
    backup_interval: Option<Duration>,
    /// Delete what no restore to a time within this period needs (default: keep everything).
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "backup_to")]
    backup_keep: Option<Duration>,
}

impl ContinuousArgs {
    /// Generates the keys of a new ledger's backup, if it has one and its key does not exist yet.
    /// Returns the path of the restore key then.
    pub(crate) fn generate_missing_keys(&self) -> CliResult<Option<PathBuf>> {
        self.backup_key.as_deref().filter(|key| !key.exists()).map(generate_keys).transpose()
    }

    /// Starts the continuous backup, if one is configured, and adds its metrics to `config`.
    pub fn start(
        &self,
        ctx: &Context,
        settings: &ConfigArg,
        config: &mut Config,
    ) -> CliResult<Option<ContinuousBackup>> {
        let Some((to, key)) = self.backup_to.clone().zip(self.backup_key.as_ref()) else {
            return Ok(None);
        };
        let Key::Backup(key) = read_key(key)? else {
            return Err(CliError::usage("--backup-key is the restore key, which no node may hold")
                .hint("pass backup.key, and keep restore.key offline"));
        };
        let interval = self.backup_interval.unwrap_or(INTERVAL_DEFAULT);
        if interval < Duration::from_secs(1) {
            return Err(CliError::usage("--backup-interval must be at least 1s"));
        }
        match backup::check_continues(&config.data, &to, &key) {
            Ok(()) | Err(Error::Repository(BackupError::NoBackup(_))) => {}
            Err(error @ (Error::Behind(_) | Error::Repository(BackupError::Diverged(_)))) => {
                return Err(backup_error(error));
            }
            // An old disk that started now would sign a second history.
            Err(error @ (Error::Timeout(_) | Error::Repository(BackupError::Storage(_)))) => {
                let message = format!("cannot compare the node with its backup: {error}");
                return Err(CliError::new("backup", message).hint(
                    "start again when the target answers; or, if this disk is sure to be the \
                     current one, start without backup-to meanwhile",
                ));
            }
            Err(error) => {
                note(&format!("warning: cannot compare the node with its backup: {error}"))
            }
        }
        if let Some(file) = &config.access.credentials {
            note(&format!(
                "warning: back up {} yourself, and set 'credentials' again after a restore",
                file.display()
            ));
        }
        let home = HomeFiles { home: ctx.home.clone(), settings: settings.config.clone() };
        let (keep, home) = (self.backup_keep, Arc::new(home));
        let backup = ContinuousBackup::start(&config.data, to, key, interval, keep, home)
            .map_err(backup_error)?;
        config.backup = Some(backup.status());
        Ok(Some(backup))
    }
}

/// Opens a backup for reading, unless its ledger is that of another build.
pub(crate) fn open_backup(
    target: &Target,
    key: &BackupKey,
    chain: Option<ChainId>,
) -> CliResult<Backup> {
    let backup = Backup::open(target, key, chain).map_err(repository_error)?;
    check_genesis_version(&backup.ledger().genesis, "the backup")?;
    Ok(backup)
}

/// Converts an error of a backup repository to the error of a command.
pub(crate) fn repository_error(error: BackupError) -> CliError {
    let code = match error {
        BackupError::Damaged { damage: Damage::Version(_), .. } => {
            return CliError::unsupported_format(error);
        }
        BackupError::Storage(_) => {
            let hint = "remove the cause, and repeat the command: what is done is kept";
            return CliError::new("backup", error).hint(hint);
        }
        BackupError::WrongKey | BackupError::InvalidKey => "wrong_key",
        BackupError::WrongLedger { .. } => "wrong_chain",
        BackupError::Damaged { .. } | BackupError::MissingBlocks(_) => "backup_damaged",
        BackupError::Diverged(_) => "diverged",
        _ => "backup",
    };
    CliError::new(code, error)
}

/// Converts the error of a backup or a restore to the error of a command.
pub(crate) fn backup_error(error: Error) -> CliError {
    match &error {
        Error::Invalid(report) => verification_error(report, false)
            .hint("restore to a --height below that block, or use another backup"),
        Error::Audit(AuditError::Protocol(error))
        | Error::Data(kanjo_node::persist::data::DataError::Protocol(error)) => {
            unsupported_protocol(*error)
        }
        Error::AfterEnd(tip) => CliError::new("after_end", &error)
            .hint(format!("it is from {}; omit --height and --time", utc(tip.time_ms))),
        Error::Expired(after_ms) => CliError::new("backup_expired", &error)
            .hint(format!("choose a block that is later than {}", utc(*after_ms))),
        Error::ChooseNode(_) => CliError::usage(error).hint("pass --data DIR --member NAME"),
        Error::Impostor { .. } => CliError::new("backup_damaged", error)
            .hint("list the nodes with 'kanjo backup show', and pass --data DIR --member ID"),
        Error::Behind(_) => CliError::new("diverged", error),
        Error::UnconfirmedCopy(_) => CliError::new("unconfirmed_copy", error),
        Error::LacksBlocks { .. } => CliError::new("lacks_blocks", error).hint(
            "restore a newer backup; if there is none: kanjo restore confirm --data DIR \
            --accept-data-loss",
        ),
        Error::StaleHeight { .. } => CliError::new("stale_height", error)
            .hint("take it from a current source; if there is none, pass --accept-data-loss"),
        _ => match error {
            Error::Repository(error) => repository_error(error),
            error => CliError::new("backup", error),
        },
    }
}

/// Returns the value of an option that only a subcommand makes unnecessary.
pub(crate) fn required<'a, T>(value: Option<&'a T>, option: &str) -> CliResult<&'a T> {
    value.ok_or_else(|| CliError::usage(format!("{option} is required; see --help")))
}

/// Reads a backup key or a restore key.
pub(crate) fn read_key(path: &Path) -> CliResult<Key> {
    read_private_text(path)?.parse::<Key>().map_err(|error| CliError::file(path, error))
}

/// Reads a restore key.
pub(crate) fn read_restore_key(path: &Path) -> CliResult<RestoreKey> {
    let Key::Restore(key) = read_key(path)? else {
        return Err(CliError::new("wrong_key", "the backup key cannot decrypt the nodes' files")
            .hint("pass the restore key"));
    };
    Ok(key)
}

fn tip_json(tip: Option<Tip>) -> Value {
    let Some(Tip { height, header_hash, time_ms }) = tip else { return Value::Null };
    json!({ "height": height, "header_hash": header_hash, "time_ms": time_ms })
}

fn show_blocks(chain: ChainId, first_height: u64, tip: Option<Tip>) {
    say!("  chain   {chain}");
    if first_height > 0 {
        say!("  from    block {}; a snapshot replaces the earlier ones", grouped(first_height));
    }
    if let Some(tip) = tip {
        say!("  height  {}", grouped(tip.height));
        say!("  header  {}", tip.header_hash);
        say!("  time    {}", utc(tip.time_ms));
    }
}

/// Runs `kanjo backup`.
pub fn backup(ctx: &Context, args: &BackupArgs) -> CliResult {
    match &args.command {
        Some(BackupCommand::Keygen { dir }) => return keygen(ctx, dir),
        Some(BackupCommand::Confirm { names }) => return confirm_copies(ctx, names),
        Some(BackupCommand::Show { from, key }) => return show(ctx, from, key),
        None => {}
    }
    let data = required(args.data.as_ref(), "--data")?;
    let to = required(args.to.as_ref(), "--to")?;
    let key = read_key(required(args.key.as_ref(), "--key")?)?.backup_key();
    let bar = if ctx.json { ProgressBar::hidden() } else { bar() };
    let home = Arc::new(HomeFiles { home: ctx.home.clone(), settings: None });
    let report =
        backup::create(data, to, &key, args.keep.is_some(), Some(home), &mut |done, total| {
            bar.set_length(total);
            bar.set_position(done);
        });
    bar.finish_and_clear();
    let report = report.map_err(backup_error)?;
    if !report.has_vote_key {
        note(&format!("warning: {NO_VOTE_KEY}"));
    }
    if let Err(error) = backup::purge_names(data, to, &key) {
        note(&format!("warning: erased payee names stay in the backup: {error}"));
    }
    let first_height = match args.keep {
        Some(keep) => {
            note("The new blocks are stored. Deleting the expired ones…");
            backup::expire(data, to, &key, keep, Duration::ZERO).map_err(backup_error)?
        }
        None => open_backup(to, &key, None)?.first_height().map_err(repository_error)?,
    };
    let json = json!({
        "first_height": first_height,
        "chain": report.chain, "node": report.node, "tip": tip_json(report.tip),
        "bytes_written": report.bytes_written, "vote_key": report.has_vote_key,
    });
    ctx.output(&json, || {
        let bytes = format::bytes(report.bytes_written);
        say!("{} Backed up {} to {to}: {bytes} written and read back.", green("✓"), report.node);
        show_blocks(report.chain, first_height, report.tip);
    })
}

/// Writes a new backup key to `backup`, and its restore key beside it. Returns the latter's path.
fn generate_keys(backup: &Path) -> CliResult<PathBuf> {
    let restore = backup.with_file_name("restore.key");
    if let Some(existing) = [backup, &restore].into_iter().find(|path| path.exists()) {
        let message = format!("{} exists, and a key is never overwritten", existing.display());
        return Err(CliError::new("already_exists", message).hint("choose another directory"));
    }
    if let Some(dir) = backup.parent().filter(|dir| !dir.as_os_str().is_empty() && !dir.exists()) {
        private_dir(dir)?;
    }
    let key = RestoreKey::generate().map_err(repository_error)?;
    write_private(&restore, key.encode().as_bytes())?;
    write_private(backup, key.backup_key().encode().as_bytes())?;
    Ok(restore)
}

fn keygen(ctx: &Context, dir: &Path) -> CliResult {
    let backup = dir.join("backup.key");
    let restore = generate_keys(&backup)?;
    ctx.output(&json!({ "backup_key": backup, "restore_key": restore }), || {
        say!("Generated two keys.");
        say!("  {}  for every node", backup.display());
        say!("  {}  keep it offline: nothing can be restored without it", restore.display());
    })
}

fn confirm_copies(ctx: &Context, names: &[String]) -> CliResult {
    let keys = names.iter().map(|name| Ok(ctx.home.keys().load(name)?.public()));
    ctx.home.mark_saved(&keys.collect::<CliResult<_>>()?)?;
    ctx.output(&json!({ "confirmed": names }), || {
        say!("Recorded that you keep a copy of {}.", names.join(", "));
    })
}

fn show(ctx: &Context, from: &Target, key: &Path) -> CliResult {
    let backup = open_backup(from, &read_key(key)?.backup_key(), None)?;
    let chain = backup.ledger().chain;
    let first_height = backup.first_height().map_err(repository_error)?;
    let tip = backup.tip().map_err(repository_error)?;
    let nodes = backup
        .nodes()
        .map_err(repository_error)?
        .into_iter()
        .collect::<Result<Vec<_>, _>>()
        .map_err(repository_error)?;
    let list =
        nodes.iter().map(|it| json!({ "name": it.name(), "id": it.id, "time_ms": it.time_ms() }));
    let json = json!({
        "chain": chain, "first_height": first_height, "tip": tip_json(tip),
        "nodes": list.collect::<Vec<_>>(),
    });
    ctx.output(&json, || {
        say!("Backup in {from}.");
        show_blocks(chain, first_height, tip);
        for node in &nodes {
            say!("  node    {} ({}), as of {}", node.name(), node.id, utc(node.time_ms()));
        }
    })
}

/// Runs `kanjo restore`.
pub fn restore(ctx: &Context, args: &RestoreArgs) -> CliResult {
    match &args.command {
        Some(RestoreCommand::Confirm { data, original_height, accept_data_loss }) => {
            let height = backup::confirm(data, original_height.filter(|_| !accept_data_loss))
                .map_err(backup_error)?;
            return ctx.output(&json!({ "height": height }), || {
                say!("Confirmed. The node continues after block {}.", grouped(height));
            });
        }
        Some(RestoreCommand::Blocks { from, key, data, height }) => {
            let backup = open_backup(from, &read_key(key)?.backup_key(), None)?;
            let restored =
                with_progress(ctx, |it| backup::restore_blocks(&backup, data, *height, it))
                    .map_err(backup_error)?;
            let (first, last) = restored.into_inner();
            return ctx.output(&json!({ "first_height": first, "height": last }), || {
                say!("Verified blocks {} to {}.", grouped(first), grouped(last));
                say!("The member takes those that are lost. Watch 'kanjo cluster status'.");
            });
        }
        None => {}
    }
    let destination = match &args.site {
        Some(site) => Destination::Site(site),
        None => {
            let data = required(args.data.as_ref(), "--data or --site")?;
            Destination::Node(args.member.as_deref(), data)
        }
    };
    let from = required(args.from.as_ref(), "--from")?;
    let key_file = required(args.key.as_ref(), "--key")?;
    let key = read_restore_key(key_file)?;
    let point = args.height.map(RestorePoint::Height).or(args.time.map(RestorePoint::Time));
    let point = point.unwrap_or(RestorePoint::Latest);
    let backup = open_backup(from, &key.backup_key(), args.expect_chain)?;
    let options = RestoreOptions { destination, point, audits: !args.skip_audit };
    let report = with_progress(ctx, |progress| backup::restore(&backup, &key, &options, progress))
        .map_err(backup_error)?;
    if let Some(data) = &args.data
        && let Err(error) = restore_settings(data, &key, key_file)
    {
        note(&format!("warning: the node's settings are incomplete: {}", error.message));
    }
    show_restored(ctx, backup.ledger().chain, &report)
}

/// Brings back a lost machine's `--config`, and the backup key that it names. That key follows from
/// the restore key, and goes beside it, as at the first start.
fn restore_settings(data: &Path, key: &RestoreKey, key_file: &Path) -> CliResult {
    let Some(file) = operator_home::restore_settings(data)? else { return Ok(()) };
    let backup_key = key_file.with_file_name("backup.key");
    if !backup_key.exists() {
        write_private(&backup_key, key.backup_key().encode().as_bytes())?;
    }
    let (file, backup_key) = (file.display(), backup_key.display());
    note(&format!("The node's settings are in {file}, and its backup key in {backup_key}."));
    Ok(())
}

fn with_progress<T>(ctx: &Context, work: impl FnOnce(&mut dyn FnMut(Progress)) -> T) -> T {
    let bar = if ctx.json { ProgressBar::hidden() } else { bar() };
    let outcome = work(&mut |progress| {
        bar.set_length(progress.blocks_total);
        bar.set_position(progress.blocks_done);
        bar.set_message(progress.phase);
    });
    bar.finish_and_clear();
    outcome
}

/// Warns about the members that have never backed up to this target.
pub(crate) fn warn_of_missing(members: &[String]) {
    if !members.is_empty() {
        let names = members.join(", ");
        note(&format!("warning: the backup lacks the keys and credentials of {names}"));
    }
}

/// Warns if the restored block does not allow this binary, as after an upgrade since the backup.
/// Returns whether it does.
pub(crate) fn check_binary(report: &RestoreReport) -> CliResult<bool> {
    if !report.is_cluster || allows(&report.measurements, own_measurement()?.binary_hash) {
        return Ok(true);
    }
    let allowed =
        report.measurements.iter().map(|it| format!("\n  {} {:?}", it.binary_hash, it.note));
    note(&format!(
        "warning: this binary is not allowed as of the restored block. Unless other members have \
        later blocks, nothing becomes final until a quorum runs one of the binaries below. Start \
        the members with that release and then upgrade them, or have governors allow this one: \
        kanjo cluster disaster --help{}",
        String::from_iter(allowed)
    ));
    Ok(false)
}

/// Moves the operator's keys and names into the home directory, and returns the new keys' names.
/// The ledger is restored by now, so a failure is only a warning.
fn restore_home(ctx: &Context, chain: ChainId, report: &RestoreReport) -> Vec<String> {
    let restore = |dir: &Path| {
        operator_home::restore(&ctx.home, dir, chain).unwrap_or_else(|error| {
            let dir = dir.join(kanjo_backup::OPERATOR_HOME);
            note(&format!(
                "warning: the signing keys stay in {}: {}",
                dir.display(),
                error.message
            ));
            Vec::new()
        })
    };
    report.nodes.iter().flat_map(|node| restore(&node.dir)).collect()
}

/// Warns of what the restored nodes lack, and returns them as JSON.
fn review_nodes(report: &RestoreReport) -> Vec<Value> {
    let mut nodes = Vec::new();
    for node in &report.nodes {
        if !node.has_vote_key {
            note(&format!("warning: {}: {NO_VOTE_KEY}", node.name));
        }
        if !node.is_member {
            note(&format!("warning: {} is not a member as of the last restored block", node.name));
        }
        if node.has_older_files {
            note(&format!(
                "warning: the credentials and audit logs of {} are older than the last restored \
                block; repeat every revocation since {}",
                node.name,
                utc(node.files_time_ms)
            ));
        }
        let superseded = Some(node.dir.join(kanjo_backup::SUPERSEDED)).filter(|dir| dir.exists());
        if let Some(dir) = &superseded {
            note(&format!(
                "warning: {} once lost part of its audit log, so its SQL roles may have gone back \
                too; compare them with the earlier files in {}",
                node.name,
                dir.display()
            ));
        }
        nodes.push(json!({
            "name": node.name, "data": node.dir, "vote_key": node.has_vote_key,
            "member": node.is_member, "files_time_ms": node.files_time_ms,
            "files_older_than_tip": node.has_older_files, "superseded": superseded,
        }));
    }
    nodes
}

fn show_restored(ctx: &Context, chain: ChainId, report: &RestoreReport) -> CliResult {
    let (nodes, keys) = (review_nodes(report), restore_home(ctx, chain, report));
    warn_of_missing(&report.missing);
    let is_allowed = check_binary(report)?;
    let tip = tip_json(Some(report.tip));
    ctx.output(
        &json!({
            "chain": chain, "first_height": report.first_height, "tip": tip, "nodes": nodes,
            "missing_members": report.missing, "measurements": report.measurements,
            "binary_allowed": is_allowed, "signing_keys": keys,
        }),
        || {
            for node in &report.nodes {
                say!("{} Restored {} in {}.", green("✓"), node.name, node.dir.display());
            }
            show_blocks(chain, report.first_height, Some(report.tip));
            for node in &report.nodes {
                say!("  files   of {} as of {}", node.name, utc(node.files_time_ms));
            }
            if !keys.is_empty() {
                say!("  keys    {}, now in {}", keys.join(", "), ctx.home.directory().display());
            }
            let Some(first) = report.nodes.first() else { return };
            let program = ctx.program();
            let dir = first.dir.display();
            if report.is_cluster {
                say!(
                    "{}",
                    dim("Stop the originals for good, and start the members. If none is intact:")
                );
                say!("  {program} cluster recover --data {dir} --accept-data-loss");
            } else {
                say!(
                    "{}",
                    dim("Stop the original for good, and give the last height that it reached:")
                );
                say!("  {program} restore confirm --data {dir} --original-height HEIGHT");
            }
        },
    )
}
