//! `kanjo access`: manages SQL login roles and TLS certificates, and verifies the audit log.

use clap::{Args, Subcommand};
use kanjo_access::audit::reader::{AuditError, AuditReader};
use kanjo_access::handshake::roles_path;
use kanjo_access::roles::{RoleEntry, RoleFile, RolesError, Verifier};
use kanjo_access::{removal, tls};
use kanjo_auth::{AuthDir, Credentials, now_ms};
use kanjo_cli_kit::context::{Context, prompt_secret};
use kanjo_cli_kit::credentials::Files;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{SETTINGS_BYTES_MAX, read_text};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim, green, grouped, note};
use kanjo_cli_kit::say;
use kanjo_cli_kit::sql::{KeyArg, access_path};
use kanjo_custody::pkcs11::{self, Pkcs11Uri};
use kanjo_custody::{Kind, Limits, parse_limit};
use kanjo_runtime::files::{Readers, create_dirs};
use serde_json::json;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Manage SQL access to a node: roles and passwords, TLS certificate, audit log.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// Add or update a login role. Only a verifier of the password is stored. Once a role exists,
    /// every login requires a password.
    Add(AddArgs),
    /// List the login roles.
    #[command(after_help = "Example:\n  kanjo access list --data ./bank")]
    List {
        /// Data directory of the node.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
    },
    /// Remove a login role, in a cluster on every member. Its custodial key can no longer sign.
    #[command(after_help = "Example:\n  kanjo access remove shop --data ./bank")]
    Remove {
        /// Name of the role.
        name: String,
        /// Data directory of the node.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
    },
    /// Generate a self-signed certificate for development: OUT/sql.crt and OUT/sql.key.
    #[command(after_help = "Example:\n  kanjo access certificate localhost 127.0.0.1 --out ./tls")]
    Certificate {
        /// Host names and addresses at which clients reach the SQL server.
        #[arg(required = true, value_name = "HOST")]
        hosts: Vec<String>,
        /// Output directory for both files.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
    },
    /// Verify that no line of the audit log was removed or modified.
    #[command(after_help = "Example:\n  kanjo access check --data ./bank\n\n\
        Truncation of the log cannot be detected from the file alone. Store the last hash that\n\
        this command prints somewhere else, and pass it to --contains later.")]
    Check {
        /// Data directory of the node.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// A hash printed by an earlier check. Fails if it is no longer in the audit log.
        #[arg(long, value_name = "HASH")]
        contains: Option<kanjo_types::Hash>,
    },
}

/// Options of `kanjo access add`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo access add auditor --data ./bank --read-all\n  \
    kanjo access add shop --data ./bank --key shop --kinds pay,write \\\n    \
        --payment-max JPY=50000 --daily-max JPY=1000000")]
pub struct AddArgs {
    /// Name of the role.
    name: String,
    /// Data directory of the node.
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// Custodial key that the server holds for the role, by name, path or PKCS#11 URI. Append @USER
    /// if the user's keys have changed since registration. Without a key the role is read-only.
    #[arg(long, value_name = "KEY[@USER]")]
    key: Option<String>,
    /// Ledger user whose privileges a role without a key has, by its id.
    #[arg(long, value_name = "USER", conflicts_with = "key")]
    user: Option<kanjo_types::UserId>,
    /// Let the role read all built-in tables, such as everyone's balances and payments. Otherwise
    /// it reads those that an operator has granted to its user with GRANT SELECT.
    #[arg(long)]
    read_all: bool,
    /// Kinds of statement that the key may sign: pay, write, define, grant. Default: all.
    #[arg(long, value_delimiter = ',', value_name = "KIND")]
    kinds: Vec<Kind>,
    /// Maximum amount per payment; repeat for several tokens. Tokens that are not listed cannot be
    /// paid.
    #[arg(long, value_name = "TOKEN=AMOUNT", value_parser = parse_limit)]
    payment_max: Vec<(String, String)>,
    /// Maximum amount per day (UTC); used like --payment-max.
    #[arg(long, value_name = "TOKEN=AMOUNT", value_parser = parse_limit)]
    daily_max: Vec<(String, String)>,
    /// File containing the password. By default you are prompted for it.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

/// Returns a new password for a SQL role, read from `file` or typed twice.
fn new_password(role: &str, file: Option<&Path>) -> CliResult<Zeroizing<String>> {
    let password = match file {
        Some(path) => {
            let text = Zeroizing::new(read_text(path, SETTINGS_BYTES_MAX)?);
            Zeroizing::new(text.trim_end_matches(['\r', '\n']).to_owned())
        }
        None => {
            let typed =
                |text: &str| prompt_secret(text, "pass --password-file FILE").map(Zeroizing::new);
            let first = typed(&format!("New password for role '{role}': "))?;
            if *first != *typed("Repeat the password: ")? {
                return Err(CliError::new("passwords_differ", "the two passwords differ")
                    .hint("run the command again"));
            }
            first
        }
    };
    match password.is_empty() {
        true => Err(CliError::new("empty_password", "a password can't be empty")),
        false => Ok(password),
    }
}

fn roles_error(error: &RolesError) -> CliError {
    CliError::new("access", error)
}

/// Runs `kanjo access`.
pub fn access(ctx: &Context, command: &AccessCommand) -> CliResult {
    match command {
        AccessCommand::Add(args) => add(ctx, args),
        AccessCommand::List { data } => list(ctx, data),
        AccessCommand::Remove { name, data } => remove(ctx, name, data),
        AccessCommand::Certificate { hosts, out } => certificate(ctx, hosts, out),
        AccessCommand::Check { data, contains } => check(ctx, data, *contains),
    }
}

fn access_directory(data: &Path) -> CliResult<PathBuf> {
    if !data.join("genesis.json").exists() {
        let message = format!("{} does not contain a ledger (no genesis.json)", data.display());
        let hint = "pass the node's data directory, or copy its genesis.json into that of \
            'kanjo sql serve'";
        return Err(CliError::new("no_ledger", message).hint(hint));
    }
    Ok(access_path(data))
}

/// Returns the URI or the absolute path of a key: the server may use a different home directory.
fn locate_key(ctx: &Context, key: String) -> CliResult<PathBuf> {
    if key.starts_with(pkcs11::SCHEME) {
        key.parse::<Pkcs11Uri>().map_err(CliError::usage)?;
        return Ok(key.into());
    }
    let name = ctx.key(&key)?.name().to_owned();
    let is_path = key.contains('/') || Path::new(&key).is_file();
    let file = if is_path { PathBuf::from(key) } else { ctx.home.keys().path(&name)? };
    file.canonicalize().map_err(|error| CliError::file(&file, error))
}

fn add(ctx: &Context, args: &AddArgs) -> CliResult {
    let path = roles_path(&access_directory(&args.data)?);
    let (key, user) = match &args.key {
        Some(text) => {
            let KeyArg { key, user } = text.parse().map_err(CliError::usage)?;
            (Some(locate_key(ctx, key)?), user)
        }
        None => (None, args.user),
    };
    let password = new_password(&args.name, args.password_file.as_deref())?;
    let limits = Limits {
        kinds: args.kinds.iter().copied().collect(),
        payment_max: args.payment_max.iter().cloned().collect(),
        daily_max: args.daily_max.iter().cloned().collect(),
    };
    let password = Verifier::from_password(&password).map_err(|error| roles_error(&error))?;
    let has_user = key.is_some() || user.is_some();
    let role = RoleEntry { password, key, user, limits, read_all: args.read_all };
    let existing = RoleFile::load(&path).map_err(|error| roles_error(&error))?;
    let mut file = match existing {
        Some(file) => file,
        None => RoleFile::new().map_err(|error| roles_error(&error))?,
    };
    let is_new = !file.remove(&args.name);
    file.add(&args.name, role, &Credentials::of_server(&AuthDir::of(&args.data))?, now_ms());
    let is_first = is_new && file.roles.len() == 1;
    file.save(&path).map_err(|error| roles_error(&error))?;
    ctx.output(&json!({ "role": args.name, "new": is_new, "file": path }), || {
        let done = if is_new { "can now log in" } else { "was updated" };
        say!("Role {} {done}.", bold(&args.name));
        if !args.read_all {
            say!("It reads only the built-in tables that are granted to it; see --read-all.");
        }
        if has_user || is_first {
            say!("{}", dim("Restart a running node to apply this change."));
        }
    })
}

fn list(ctx: &Context, data: &Path) -> CliResult {
    let path = roles_path(&access_directory(data)?);
    let mut file = RoleFile::load(&path).map_err(|error| roles_error(&error))?;
    if let Some(file) = &mut file {
        file.apply_tombstones(&Credentials::of_server(&AuthDir::of(data))?);
    }
    let roles = file.map(|file| file.roles).unwrap_or_default();
    let shown: BTreeMap<&String, _> = roles
        .iter()
        .map(|(name, role)| {
            (name, json!({ "key": role.key, "user": role.user, "limits": role.limits, "read_all": role.read_all }))
        })
        .collect();
    ctx.output(&shown, || {
        if roles.is_empty() {
            say!(
                "No login roles are defined. Only a development ledger admits anyone without one."
            );
            return;
        }
        let columns = ["role", "reads", "signs", "key"].map(|name| (name, Align::Left));
        let mut table = Table::new(&columns);
        for (name, role) in &roles {
            let key = role.key.as_ref().map(|key| key.display().to_string());
            let reads = if role.read_all { "the whole ledger" } else { "what is granted" };
            table.row([name.clone(), reads.to_owned(), signs(role), key.unwrap_or_default()]);
        }
        table.print();
    })
}

/// Describes what a role's key may sign, including its limits.
fn signs(role: &RoleEntry) -> String {
    let Limits { kinds: signs, payment_max, daily_max } = &role.limits;
    if role.key.is_none() {
        return "nothing".to_owned();
    }
    let mut words: Vec<String> = signs.iter().map(ToString::to_string).collect();
    if words.is_empty() {
        words.push("everything".to_owned());
    }
    let describe_limits = |of: &BTreeMap<String, String>, when: &str| -> Vec<String> {
        of.iter().map(|(token, amount)| format!("≤ {amount} {token} {when}")).collect()
    };
    words.extend(describe_limits(payment_max, "per payment"));
    words.extend(describe_limits(daily_max, "per day"));
    words.join(", ")
}

/// Gives the member in `data` a tombstone, which it replicates like a revoked API key.
fn pass_on_removal(role: &str, data: &Path) -> CliResult {
    let (mut files, tombstone) =
        (Files::open(&[data.to_owned()], &[])?, removal::tombstone(role, now_ms())?);
    files.files.iter_mut().for_each(|(_, file)| file.merge([tombstone.clone()]));
    files.write()
}

fn remove(ctx: &Context, name: &str, data: &Path) -> CliResult {
    let path = roles_path(&access_directory(data)?);
    let file = RoleFile::load(&path).map_err(|error| roles_error(&error))?;
    let unknown = || {
        CliError::new("unknown_role", format!("there is no login role '{name}'"))
            .hint(format!("list the roles: kanjo access list --data {}", data.display()))
    };
    let mut file = file.ok_or_else(unknown)?;
    file.remove(name).then_some(()).ok_or_else(unknown)?;
    file.save(&path).map_err(|error| roles_error(&error))?;
    let is_member = data.join("member.json").exists();
    let is_passed_on = is_member
        && pass_on_removal(name, data)
            .inspect_err(|error| {
                note(&format!("warning: remove it on the other members too: {}", error.message));
            })
            .is_ok();
    let left = file.roles.len();
    ctx.output(&json!({ "role": name, "remaining": left }), || {
        say!("Removed role {}. It can no longer log in or sign.", bold(name));
        if is_passed_on {
            say!("While this member runs, the others follow within seconds.");
            say!("{}", dim("A server of 'kanjo sql serve' does not: remove it there too."));
        }
        if left == 0 {
            say!("{}", dim("Nobody can log in now."));
        }
    })
}

fn certificate(ctx: &Context, hosts: &[String], out: &Path) -> CliResult {
    let (certificate, key) =
        tls::self_signed(hosts).map_err(|error| CliError::new("certificate", error))?;
    create_dirs(out, Readers::Anyone).map_err(|error| CliError::file(out, error))?;
    let write = |name: &str, text: &str, mode| {
        let path = out.join(name);
        let mut options = std::fs::OpenOptions::new();
        let opened = options.write(true).create_new(true).mode(mode).open(&path);
        let written = opened.and_then(|mut file| file.write_all(text.as_bytes()));
        written.map_err(|error| CliError::file(&path, error)).map(|()| path)
    };
    let key = write("sql.key", &key, 0o600)?;
    let certificate = write("sql.crt", &certificate, 0o644)?;
    ctx.output(&json!({ "certificate": certificate, "key": key }), || {
        let (certificate, key) = (certificate.display(), key.display());
        say!("Generated a certificate for {}.", bold(&hosts.join(", ")));
        say!("  node     --sql-tls-cert {certificate} --sql-tls-key {key}");
        say!("  clients  kanjo sql --ca {certificate}");
        say!("{}", dim("The certificate is self-signed. In production, use one from your own CA."));
    })
}

fn check(ctx: &Context, data: &Path, contains: Option<kanjo_types::Hash>) -> CliResult {
    let directory = access_directory(data)?;
    let to_cli_error = |error: AuditError| match &error {
        AuditError::Broken { .. } => CliError::new("audit_log_corrupt", error)
            .hint("leave the files unchanged and compare them with your backups"),
        AuditError::Io { .. } => CliError::new("file", error),
    };
    let mut lines = AuditReader::open(&directory).map_err(to_cli_error)?;
    let (mut count, mut found) = (0u64, false);
    while let Some(line) = lines.next() {
        line.map_err(to_cli_error)?;
        count += 1;
        found |= contains.is_some() && lines.hash() == contains;
    }
    if let Some(hash) = contains.filter(|_| !found) {
        let message = format!("no line has the hash {hash}: the audit log was truncated");
        return Err(CliError::new("audit_log_corrupt", message));
    }
    let last = lines.hash();
    ctx.output(&json!({ "ok": true, "lines": count, "last": last }), || {
        say!("{} {}", green("✓"), bold("No line is missing or changed."));
        say!("  lines  {}", grouped(count));
        if let Some(last) = last {
            say!("  last   {last}");
        }
    })
}
