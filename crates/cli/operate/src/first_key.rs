//! A ledger's first API key, which closes it to anonymous clients.
//!
//! # Invariant
//! `kanjo node` never serves a directory that has had no client's credential, unless it is marked
//! as that of a development ledger. Losing files therefore cannot open a ledger.

use kanjo_auth::files::write_private;
use kanjo_auth::{ApiKey, AuthDir, Credential, Credentials, Scope, Scopes, now_ms};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_genesis;
use kanjo_cli_kit::home::OPERATOR;
use kanjo_cli_kit::output::text::note;
use kanjo_types::{ChainId, Genesis};
use std::path::Path;

/// Marks `dir` as a directory of a development ledger, which admits anonymous clients on loopback
/// until someone creates a credential.
pub fn mark_development(dir: &Path) -> CliResult {
    let marker = AuthDir::create(dir)?.development();
    if !marker.exists() {
        write_private(&marker, b"")?;
    }
    Ok(())
}

/// Writes a new API key for the ledger's operators into `dir`, and returns its credential.
pub(crate) fn create(dir: &Path, genesis: &Genesis) -> CliResult<Credential> {
    let key = ApiKey::generate()?;
    let scopes = Scopes::of(&[Scope::Submit, Scope::ReadAll, Scope::Monitor, Scope::Administer]);
    let users = genesis.rules.operators.iter().filter_map(|it| genesis.user_id(it)).collect();
    key.write(&AuthDir::create(dir)?.operator_key())?;
    Ok(Credential { users, ..Credential::new(OPERATOR, key.fingerprint(), scopes) })
}

/// Copies the operators' key from `dir` to the home directory, where commands find it.
pub(crate) fn copy_to_home(ctx: &Context, dir: &Path, chain: ChainId) -> CliResult {
    ctx.home.secrets().save_api_key(chain, &ApiKey::read(&AuthDir::of(dir).operator_key())?)
}

/// Closes the node in `data` before it starts, if it is still open. `file` is its `--credentials`.
/// Also gives the home directory the operators' key if it has none, as after a restore.
pub(crate) fn close(ctx: &Context, data: &Path, file: Option<&Path>) -> CliResult {
    let (dir, genesis) = (AuthDir::of(data), data.join("genesis.json"));
    // The start itself reports a genesis that is missing or unusable.
    let genesis = (!dir.development().exists()).then(|| read_genesis(&genesis).ok());
    let Some(genesis) = genesis.flatten() else { return Ok(()) };
    let mut known = Credentials::read(&dir.known_credentials())?;
    known.merge(Credentials::read(file.unwrap_or(&dir.credentials()))?.all().to_vec());
    let was_open = !known.has_clients();
    if was_open {
        let no_randomness = |error| CliError::new("randomness", error);
        let mut credential = create(data, &genesis)?;
        // Of two keys with one name only one is kept, and another member or a backup may have one.
        credential.name = format!("{OPERATOR}@{:08x}", getrandom::u32().map_err(no_randomness)?);
        known.add(credential)?;
        // The other file may be shared or read-only.
        known.write(&dir.known_credentials())?;
        let key = dir.operator_key();
        note(&format!(
            "note: every request now needs a credential; the first is {}",
            key.display()
        ));
    }
    let key = ApiKey::read(&dir.operator_key()).ok().map(|key| key.fingerprint());
    let is_active =
        |it: &Credential| Some(it.fingerprint) == key && it.status(now_ms()) == "active";
    let chain = genesis.chain_id();
    // The key of another member still works, and this one does not until the member has joined.
    let is_outdated = was_open && !kanjo_node::member::is_member(data);
    let is_missing = is_outdated || !ctx.home.secrets().api_key_file(chain).exists();
    if is_missing && known.all().iter().any(is_active) {
        // The account of a service often has no home directory that it may write.
        let _ = copy_to_home(ctx, data, chain);
    }
    Ok(())
}
