//! Key rotation: a member's directory takes a new identity and keeps its ledger.
//!
//! A certificate never changes, so new keys make a new member. They wait in `DIR/next` while the
//! old member runs, and replace the old keys at the first start after governors have admitted them.
//!
//! # Invariants
//! - The old keys are deleted only once a verified membership includes the new ones.
//! - `member.json` is replaced last, so an interrupted switch is repeated at the next start.

use crate::member::MemberError;
use crate::member::directory::{self, Endpoints, MemberFile, io_error};
use crate::member::discovery::{fetch_from_peer, verify_proofs};
use kanjo_auth::{AuthDir, ClientAuth};
use kanjo_integrity::directory::Settings;
use kanjo_node_data::persist::data;
use kanjo_node_data::persist::read_only::is_running;
use kanjo_proof::LightClient;
use kanjo_types::membership::{Attestor, NodeCertificate};
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

fn staging(dir: &Path) -> PathBuf {
    dir.join("next")
}

/// Generates the next keys of the member in `dir`, which may be running, and returns their
/// certificate. Keys that are already waiting under this `name` are kept.
///
/// # Errors
/// Returns [`MemberError::Rotation`] if the member's keys cannot be replaced in place, and other
/// errors if a file cannot be written.
pub fn stage_keys(
    dir: &Path,
    name: &str,
    settings: &Settings,
) -> Result<NodeCertificate, MemberError> {
    let (old, next) = (directory::read(dir)?, staging(dir));
    if directory::is_member(&next) {
        let waiting = directory::read(&next)?.certificate;
        return match waiting.name == name {
            true => Ok(waiting),
            false => Err(MemberError::Rotation(format!(
                "keys for {} are already waiting in {}; delete it only if governors will never \
                admit them",
                waiting.name,
                next.display()
            ))),
        };
    }
    let is_tpm = matches!(old.certificate.attestor, Some(Attestor::Tpm2 { .. }));
    if is_tpm || !dir.join("sentinel/vote.key").exists() {
        let why = "the member's sentinel uses a TPM or has a directory elsewhere";
        return Err(MemberError::Rotation(why.to_owned()));
    }
    // Left over from an interrupted attempt.
    remove_dir(&next)?;
    let NodeCertificate { kind, address, api, .. } = old.certificate;
    // Only the configuration, which stays as it is, uses the listen addresses.
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let endpoints = Endpoints { address, api, listen, peer_listen: None };
    let mut new = directory::new(&next, name, kind, &endpoints, settings)?;
    new.file.contact = Some(endpoints.api);
    new.link.write_new(&data::transport_key_path(&next))?;
    directory::write(&next.join("member.json"), &new.file)?;
    Ok(new.file.certificate)
}

/// Switches the stopped member in `dir` to its next keys, if it has any and governors have admitted
/// them. Returns its identity if it has switched.
///
/// # Errors
/// Returns [`MemberError`] if a file cannot be read or replaced.
pub fn switch_keys(dir: &Path) -> Result<Option<MemberFile>, MemberError> {
    let next = staging(dir);
    if !directory::is_member(&next) || is_running(dir) {
        return Ok(None);
    }
    let file = directory::read(&next)?;
    if !is_admitted(dir, &file.certificate)? {
        tracing::warn!(
            name = file.certificate.name,
            "no member shows that the next keys are admitted"
        );
        return Ok(None);
    }
    // The new member has promised nothing, so it recovers like one whose disk was lost.
    remove_dir(&dir.join("watermark"))?;
    if next.join("sentinel").exists() {
        remove_dir(&dir.join("sentinel"))?;
    }
    directory::write(&dir.join("certificate.json"), &file.certificate)?;
    for name in ["sentinel", "transport.key", "member.json"] {
        if next.join(name).exists() {
            kanjo_runtime::files::rename(&next.join(name), &dir.join(name))
                .map_err(io_error(dir))?;
        }
    }
    remove_dir(&next)?;
    Ok(Some(file))
}

/// Returns whether the stored membership proofs include `certificate`, after extending them from
/// the first member that has more.
fn is_admitted(dir: &Path, certificate: &NodeCertificate) -> Result<bool, MemberError> {
    let genesis = data::load_genesis(dir)?;
    let mut light_client = LightClient::new(&genesis).map_err(MemberError::Genesis)?;
    let proofs = directory::stored_proofs(dir)?;
    verify_proofs(&mut light_client, &proofs)?;
    let members = |light_client: &LightClient| -> Vec<NodeCertificate> {
        let newest = light_client.membership(light_client.epoch());
        newest.iter().flat_map(|it| &it.members).map(|it| it.certificate.clone()).collect()
    };
    let known = members(&light_client);
    if known.contains(certificate) {
        return Ok(true);
    }
    let auth = ClientAuth::service(&AuthDir::of(dir))?;
    for other in known.iter().rev().filter(|other| other.api != certificate.api) {
        let mut advanced = light_client.clone();
        match fetch_from_peer(&other.api, &auth, &mut advanced) {
            Ok(more) if members(&advanced).contains(certificate) => {
                return directory::store_proofs(dir, &[proofs, more].concat()).map(|()| true);
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(peer = other.name, %error, "cannot fetch memberships"),
        }
    }
    Ok(false)
}

fn remove_dir(path: &Path) -> Result<(), MemberError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error(path)(error)),
        _ => Ok(()),
    }
}
