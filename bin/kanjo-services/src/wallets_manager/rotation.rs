//! `kanjo wallets-manager rotate-key` and `key-status`.

use super::{DataArg, keyring_error, passphrase, relative_to, require_encrypted};
use clap::Args;
use kanjo_auth::files::{read_private, write_private};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, grouped, note};
use kanjo_cli_kit::proven::{policy, untrusted};
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::access_of;
use kanjo_client::ProveError;
use kanjo_custody::pkcs11;
use kanjo_types::Access;
use kanjo_wallets::Keyring;
use kanjo_wallets::directory::{Directory, KeyEntry};
use kanjo_wallets::rotation::{self, Options, Report, RotationError};
use serde_json::json;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Interval between lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of customers in the text output.
const FAILURES_SHOWN: usize = 50;

/// Options of `kanjo wallets-manager rotate-key`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo key new manager-2\n  \
    kanjo wallets-manager rotate-key --data ./manager --new-key manager-2\n  \
    kanjo wallets-manager rotate-key --data ./copy --new-key manager-2 --prepare\n\n\
    Back the new key up. With several processes, first run --prepare in every copy of the\n\
    directory, and then the command itself in one of them. If it is interrupted, run it again.\n\
    The exit code is 0 only if the manager no longer needs the old key. The credential for the\n\
    nodes needs the scopes submit and read-all.")]
pub struct RotateKeyArgs {
    #[command(flatten)]
    data: DataArg,
    /// The name or path of an encrypted key file, which is copied, or a PKCS#11 URI.
    #[arg(long, value_name = "KEY")]
    new_key: String,
    /// File with the passphrase or PIN of the new key, if it differs from the old one's. Only its
    /// owner may be able to read it. From now on, the server reads it there.
    #[arg(long, value_name = "FILE")]
    new_passphrase_file: Option<PathBuf>,
    /// Only add the key to the directory, so that its server can sign with both.
    #[arg(long, conflicts_with_all = ["compromised", "abandon", "rate"])]
    prepare: bool,
    /// The old key was stolen: also revoke all that it has authorised, such as schedules,
    /// allowances and guardians.
    #[arg(long)]
    compromised: bool,
    /// Finish although up to N customers cannot be rotated. The manager gives them up for good,
    /// with their money.
    #[arg(long, value_name = "N", default_value_t = 0)]
    abandon: usize,
    /// Rotate at most N customers per second [default: no limit].
    #[arg(long, value_name = "N")]
    rate: Option<NonZeroU32>,
}

/// Returns the path of a new key's passphrase as the settings keep it. If the directory holds the
/// `old` one, it gets a copy of the new one too, because its backup must suffice to sign.
fn keep_passphrase(directory: &Directory, file: &Path, old: Option<&Path>) -> CliResult<PathBuf> {
    let path = relative_to(directory, file)?;
    if path.is_relative() || !old.is_some_and(Path::is_relative) {
        return Ok(path);
    }
    let passphrase = read_private(file)?;
    let is_usable = |name: &PathBuf| {
        let copy = directory.path().join(name);
        !copy.exists() || read_private(&copy).is_ok_and(|it| it == passphrase)
    };
    let mut names = (2..u16::MAX).map(|number| PathBuf::from(format!("passphrase-{number}")));
    let name = names.find(is_usable).ok_or_else(|| CliError::usage("too many passphrases"))?;
    write_private(&directory.path().join(&name), &passphrase)?;
    Ok(name)
}

/// Opens the directory's keys, and adds the new one to them.
fn add_key(ctx: &Context, directory: &Directory, args: &RotateKeyArgs) -> CliResult<Keyring> {
    let settings = directory.settings()?;
    let inherited = settings.keys().pop().and_then(|key| key.passphrase_file);
    // Unless it has its own, the new key has the passphrase of its predecessor.
    let passphrase_file = match &args.new_passphrase_file {
        Some(file) => Some(keep_passphrase(directory, file, inherited.as_deref())?),
        None => inherited,
    };
    let passphrase = passphrase(ctx, &settings.keys())?;
    let keyring = Keyring::open(directory.clone(), passphrase).map_err(keyring_error)?;
    let pkcs11 = Some(args.new_key.clone()).filter(|key| key.starts_with(pkcs11::SCHEME));
    let public_key = if let Some(uri) = &pkcs11 {
        keyring.key_in_token(uri, passphrase_file.as_deref()).map_err(keyring_error)?
    } else {
        let key = ctx.key(&args.new_key)?;
        require_encrypted(&key)?;
        keyring.import(key).map_err(keyring_error)?
    };
    let is_restored = settings.former_keys.contains(&public_key) && {
        let user = settings.user(directory.genesis()?.chain_id());
        access_of(&ctx.client()?, user)? == Access::Single(public_key)
    };
    let entry = KeyEntry { public_key, pkcs11, passphrase_file };
    let added = if is_restored { keyring.return_to(entry) } else { keyring.add(entry) };
    added.map_err(keyring_error).map_err(|error| match &*error.code {
        "wrong_passphrase" if args.new_passphrase_file.is_none() => error.hint(
            "the old key has another passphrase; name the new one's with --new-passphrase-file",
        ),
        _ => error,
    })?;
    Ok(keyring)
}

/// Runs `kanjo wallets-manager rotate-key`.
pub(super) fn rotate_key(ctx: &Context, args: &RotateKeyArgs) -> CliResult {
    let directory = args.data.open()?;
    let client = ctx.client()?;
    let policy = policy()?;
    let keyring = add_key(ctx, &directory, args)?;
    if args.prepare {
        let key = directory.settings()?.newest_key();
        return ctx.output(&json!({ "key": key }), || {
            say!("Added the key {key}. Nothing has changed on the ledger yet.");
        });
    }
    let options =
        Options { is_compromised: args.compromised, abandon_max: args.abandon, rate: args.rate };
    let report =
        rotation::rotate(&keyring, client, policy, options, progress()).map_err(|error| {
            let is_over_budget = matches!(error, RotationError::Refused("log_budget_exceeded"));
            let mut error = rotation_error(error);
            if is_over_budget {
                error = error.hint(
                "a thief can use up that budget, so have an operator run 'kanjo user quota USER \
                --set log_bytes=unlimited' for the manager's user",
            );
            }
            let hint = error.hint.as_ref().map_or_else(String::new, |hint| format!("{hint}; "));
            error.hint(format!("{hint}keep both keys, and run this command again to resume"))
        })?;
    show(ctx, &directory, &report)
}

/// Runs `kanjo wallets-manager key-status`.
pub(super) fn key_status(ctx: &Context, directory: &Directory) -> CliResult {
    let report = rotation::check(directory, ctx.client()?, policy()?, progress());
    show(ctx, directory, &report.map_err(rotation_error)?)
}

fn rotation_error(error: RotationError) -> CliError {
    match error {
        RotationError::Files(error) => error.into(),
        RotationError::Ledger(error) | RotationError::Proof(ProveError::Client(error)) => {
            error.into()
        }
        RotationError::Proof(error) => untrusted(error),
        RotationError::Sharing(_) => CliError::new("settings_not_shared", error),
        RotationError::Locked(_) => CliError::new("locked", error),
        RotationError::Connection(error) => super::start_error(error),
        RotationError::NotFollowed(_) => CliError::new("not_followed", error),
        RotationError::Build(_) | RotationError::Custody(_) | RotationError::KeyUnavailable(_) => {
            CliError::new("signing_unavailable", error)
        }
        RotationError::ManagerKeysChanged(_) => CliError::new("keys_changed", error).hint(
            "pass as --new-key the key of another copy that was rotated, or after a restore of \
            the ledger the key of that time",
        ),
        RotationError::Refused(code) => CliError::new(code, error),
    }
}

/// Returns a function that reports progress on standard error: at once, and then at intervals.
fn progress() -> impl FnMut(&Report) {
    let mut next = Instant::now();
    move |report| {
        if Instant::now() >= next {
            next = Instant::now() + PROGRESS_INTERVAL;
            let percent = report.percent;
            let customers = grouped(report.customers);
            let left = grouped(report.failed + report.remaining);
            note(&format!("{percent:>3} %  {customers} customers have the new key, {left} do not"));
        }
    }
}

/// Prints a report, and fails unless the rotation is finished.
fn show(ctx: &Context, directory: &Directory, report: &Report) -> CliResult {
    let settings = directory.settings()?;
    ctx.output(report, || {
        say!("  key        {}", report.key);
        report.old_keys.iter().for_each(|key| say!("  old key    {key}"));
        let state = if report.manager_rotated { "has the key" } else { "is not rotated yet" };
        say!("  manager    {} {state}", report.user);
        let customers = grouped(report.customers);
        let rotated = grouped(report.rotated);
        say!("  customers  {customers} have the key, {rotated} of them since this command began");
        if report.remaining > 0 {
            say!("  remaining  {}", grouped(report.remaining));
        }
        if report.compromised {
            say!("  revoked    the standing authority of all who were rotated");
        }
        show_exceptions(report);
        conclude(report);
        for key in &report.retired {
            let file = directory.path().join(settings.key_name(key.public_key) + ".json");
            say!("  retired    {}", key.pkcs11.clone().unwrap_or(file.display().to_string()));
        }
    })?;
    report.finished.then_some(()).ok_or_else(|| CliError::new(ALREADY_REPORTED, "not finished"))
}

fn show_exceptions(report: &Report) {
    if report.failed > 0 {
        say!("\n{} customers cannot be rotated:", grouped(report.failed));
        let columns = ["customer", "external id", "reason"].map(|title| (title, Align::Left));
        let mut table = Table::new(&columns).indented(2);
        for failure in report.failures.iter().take(FAILURES_SHOWN) {
            let external_id = failure.external_id.clone().unwrap_or_default();
            table.row([failure.customer.to_string(), external_id, failure.reason.to_owned()]);
        }
        table.print();
        if report.failures.len() > FAILURES_SHOWN {
            say!("  and more, which --json lists");
        }
    }
    if report.other_users > 0 {
        say!("\n{} users who are not customers have an old key:", grouped(report.other_users));
        report.other_user_ids.iter().for_each(|user| say!("  {user}"));
    }
    say!();
}

fn conclude(report: &Report) {
    if !report.finished {
        say!("✗ Not finished. Keep all keys.");
        if report.remaining > 0 || report.failed == 0 {
            say!("  Run 'wallets-manager rotate-key' with the newest key to continue.");
        } else {
            say!("  Have suspended customers resumed, and run 'wallets-manager rotate-key' again.");
            say!(
                "  To give up the customers above and their money, add --abandon {}.",
                report.failed
            );
        }
    } else if report.old_keys.is_empty() {
        say!("✓ The manager and all its customers have the key. It has never been rotated.");
    } else if report.failed > 0 || report.other_users > 0 {
        say!("✓ The manager needs no old key, and has no control over the users above.");
        say!("  Destroy an old key only if you do not need it for them either.");
    } else {
        say!("✓ No user of the ledger has an old key, so the old keys can be destroyed.");
        say!("  Keep them while you keep a backup from before the rotation: it needs them.");
    }
}
