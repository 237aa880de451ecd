//! Two-phase creation of a member: first its keys, then the genesis that names them.
//!
//! Nobody else ever holds the keys of such a member. Only its certificate leaves the directory.
//!
//! # Invariants
//! - Keys and a genesis are never replaced. `member.json` marks a completed [`prepare`], and
//!   `genesis.json` a completed [`install_genesis`].

use crate::member::MemberError;
use crate::member::directory::{self, Endpoints, io_error};
use kanjo_auth::files::write_private;
use kanjo_integrity::directory::Settings;
use kanjo_node_data::persist::data::{self, DataError};
use kanjo_store::disk::{Disk as _, RealDisk};
use kanjo_types::membership::{MemberKind, NodeCertificate};
use kanjo_types::{Genesis, Membership};
use std::path::Path;

/// Generates the keys of an executor in `dir` and `sentinel_dir`, unless it has some, and returns
/// its certificate. A relative `sentinel_dir` starts at `dir`. It also gets `node.pub`, the public
/// key of the node that the sentinel serves.
///
/// # Errors
/// Returns [`MemberError`] if a file cannot be written, or only the sentinel has keys.
pub fn prepare(
    dir: &Path,
    name: &str,
    endpoints: &Endpoints,
    sentinel_dir: &Path,
    settings: &Settings,
) -> Result<NodeCertificate, MemberError> {
    if directory::is_member(dir) {
        return Ok(directory::read(dir)?.certificate);
    } else if data::genesis_path(dir).exists() {
        return Err(DataError::AlreadyExists(dir.to_owned()).into());
    }
    let sentinel = sentinel_dir.to_owned();
    let new = directory::new_with_sentinel(
        dir,
        name,
        MemberKind::Executor,
        endpoints,
        sentinel,
        settings,
    )?;
    let public = hex::encode(new.link.public());
    write_private(&dir.join(sentinel_dir).join("node.pub"), public.as_bytes())?;
    new.link.write_new(&data::transport_key_path(dir))?;
    directory::write(&directory::path(dir), &new.file)?;
    RealDisk.sync_dir(dir).map_err(io_error(dir))?;
    Ok(new.file.certificate)
}

/// Gives the prepared member in `dir` its genesis, and returns whether that names the member. If
/// not, the member starts once the genesis members prove that governors have admitted it.
///
/// # Errors
/// Returns [`MemberError`] if the genesis is invalid, the directory has a ledger already, or a file
/// cannot be written.
pub fn install_genesis(dir: &Path, genesis: &Genesis) -> Result<bool, MemberError> {
    let mut file = directory::read(dir)?;
    let path = data::genesis_path(dir);
    genesis.check().map_err(|source| DataError::Genesis { path: path.clone(), source })?;
    if path.exists() || data::log_path(dir).exists() {
        return Err(DataError::AlreadyExists(dir.to_owned()).into());
    }
    let founders = Membership::from_genesis(genesis).members;
    let is_founder = founders.iter().any(|it| it.certificate == file.certificate);
    if !is_founder {
        let apis = founders.iter().map(|it| it.certificate.api.as_str());
        let others: Vec<&str> = apis.filter(|api| *api != file.certificate.api).collect();
        file.contact = Some(others.join(","));
        directory::write(&directory::path(dir), &file)?;
        directory::write(&dir.join("certificate.json"), &file.certificate)?;
        RealDisk.sync_dir(dir).map_err(io_error(dir))?;
    }
    directory::write(&path, genesis)?;
    RealDisk.sync_dir(dir).map_err(io_error(dir))?;
    Ok(is_founder)
}
