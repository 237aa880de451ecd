//! `kanjo key`: generates, lists, shows and exports keys.

use super::biometric::{BiometricArgs, from_biometric};
use clap::{Subcommand, ValueEnum};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, note};
use kanjo_cli_kit::say;
use kanjo_client::keys::{KdfCost, KeyFile, Protection};
use kanjo_custody::SigningKeyError;
use kanjo_types::signature::KeyKind;
use serde::Serialize;
use serde_json::json;
use std::path::PathBuf;

/// Keys: generate, list, show.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Generate a key and store it, encrypted, in the home directory.
    #[command(after_help = "Example:\n  kanjo key new alice\n  \
        kanjo key new till-7 --kind p256 --passphrase-file secret.txt\n  \
        kanjo key new 'pkcs11:token=bank;object=shop?module-path=/usr/lib/softhsm/libsofthsm2.so'")]
    New {
        /// Name of the key and of its file. Or a PKCS#11 URI, to generate a key for a server inside
        /// a token, whose PIN is read like a passphrase.
        name: String,
        /// Signature algorithm.
        #[arg(long, value_enum, default_value_t = KeyKindArg::Ed25519)]
        kind: KeyKindArg,
        /// Store the key unencrypted, so that anyone who can read the file can use it. For
        /// development only.
        #[arg(long)]
        no_passphrase: bool,
    },
    /// Derive a key from biometric features and a passphrase, or reproduce it.
    FromBiometric(BiometricArgs),
    /// List the keys in the home directory.
    #[command(after_help = "Example:\n  kanjo key list")]
    List,
    /// Show a key's public key and whether it is encrypted.
    #[command(after_help = "Example:\n  kanjo key show alice")]
    Show {
        /// Name or path of the key.
        name: String,
    },
    /// Print the public key, to share with others.
    #[command(after_help = "Example:\n  kanjo key export-public alice --out alice.pub")]
    ExportPublic {
        /// Name or path of the key.
        name: String,
        /// Write it to FILE instead.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
}

/// Supported signature algorithms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum KeyKindArg {
    /// Ed25519: fast, and the default.
    Ed25519,
    /// NIST P-256: passkeys and hardware security modules.
    P256,
    /// secp256k1: Ethereum wallets.
    Secp256k1,
}

impl From<KeyKindArg> for KeyKind {
    fn from(kind: KeyKindArg) -> Self {
        match kind {
            KeyKindArg::Ed25519 => Self::Ed25519,
            KeyKindArg::P256 => Self::P256,
            KeyKindArg::Secp256k1 => Self::Secp256k1,
        }
    }
}

#[derive(Serialize)]
struct KeyView {
    name: String,
    kind: KeyKind,
    public: String,
    encrypted: bool,
    file: Option<PathBuf>,
}

impl KeyView {
    fn of(ctx: &Context, key: &KeyFile) -> Self {
        Self {
            name: key.name().to_owned(),
            kind: key.kind(),
            public: key.public().to_string(),
            encrypted: key.is_encrypted(),
            file: ctx.home.keys().path(key.name()).ok(),
        }
    }
}

/// Runs `kanjo key`.
pub fn key(ctx: &Context, command: KeyCommand) -> CliResult {
    match command {
        KeyCommand::New { name, kind, no_passphrase } => {
            if let Some((uri, pin)) = ctx.pkcs11(&name)? {
                let public = uri.generate(&pin, kind.into()).map_err(SigningKeyError::from)?;
                return ctx.output(&json!({ "name": uri.object, "public": public }), || {
                    say!("Generated key {} in token {}.", bold(&uri.object), uri.token);
                    say!("  public  {public}");
                });
            }
            let (key, path) = new_key(ctx, &name, kind.into(), no_passphrase)?;
            ctx.output(&KeyView::of(ctx, &key), || {
                say!("Generated key {}.", bold(&name));
                say!("  public  {}", key.public());
                say!("  file    {}", path.display());
                ctx.suggest(&format!("user create {name} --key {name} --with-wallet"));
            })
        }
        KeyCommand::FromBiometric(args) => from_biometric(ctx, &args),
        KeyCommand::List => list(ctx),
        KeyCommand::Show { name } => {
            let key = ctx.key(&name)?;
            ctx.output(&KeyView::of(ctx, &key), || {
                say!("{}", bold(key.name()));
                say!("  public     {}", key.public());
                say!("  encrypted  {}", if key.is_encrypted() { "yes" } else { "no" });
            })
        }
        KeyCommand::ExportPublic { name, out } => {
            let public = ctx.key(&name)?.public().to_string();
            if let Some(path) = &out {
                std::fs::write(path, format!("{public}\n"))
                    .map_err(|error| CliError::file(path, error))?;
            }
            ctx.output(&json!({ "public": public, "file": out }), || match &out {
                Some(path) => say!("Public key written to {}.", path.display()),
                None => say!("{public}"),
            })
        }
    }
}

/// Generates a key, saves it in the home directory and returns it with its path.
pub fn new_key(
    ctx: &Context,
    name: &str,
    kind: KeyKind,
    no_passphrase: bool,
) -> CliResult<(KeyFile, PathBuf)> {
    save_key(ctx, name, no_passphrase, |protection| KeyFile::generate(name, kind, protection))
}

/// Stores the key that `make` returns under a new name, and returns it with its path.
pub fn save_key(
    ctx: &Context,
    name: &str,
    no_passphrase: bool,
    make: impl FnOnce(Protection<'_>) -> Result<KeyFile, kanjo_client::keys::KeyError>,
) -> CliResult<(KeyFile, PathBuf)> {
    let store = ctx.home.keys();
    if store.path(name)?.exists() {
        return Err(kanjo_client::keys::KeyError::Exists(name.to_owned()).into());
    }
    let key = if no_passphrase {
        note(&format!(
            "warning: the key '{name}' is stored unencrypted; anyone who can read its file \
                can use it"
        ));
        make(Protection::Plain)?
    } else {
        let passphrase = ctx.new_passphrase(name)?;
        make(Protection::Passphrase(&passphrase, KdfCost::default()))?
    };
    let path = store.save(&key)?;
    Ok((key, path))
}

fn list(ctx: &Context) -> CliResult {
    let keys = ctx.home.keys().list()?;
    let views: Vec<KeyView> = keys.iter().map(|key| KeyView::of(ctx, key)).collect();
    ctx.output(&views, || {
        if keys.is_empty() {
            say!("No keys in {}.", ctx.home.keys().directory().display());
            ctx.suggest("key new NAME");
            return;
        }
        let columns = [("name", Align::Left), ("encrypted", Align::Left), ("public", Align::Left)];
        let mut table = Table::new(&columns);
        for view in &views {
            let encrypted = if view.encrypted { "yes" } else { "no" };
            table.row([view.name.clone(), encrypted.to_owned(), view.public.clone()]);
        }
        table.print();
    })
}
