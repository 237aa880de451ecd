//! An attack with a stolen API key that the operator has revoked at one member.

use super::fixture::Fixture;
use super::http::{AttackRequest, RawConnection, get_with, hammer};
use super::logins::kanjo;
use super::tally::eventually;
use super::traffic::AttackFn;
use kanjo_cli_kit::credentials::Files;
use kanjo_cli_kit::error::{CliError, CliResult};
use std::path::Path;

const ADMITTED: &str = "HTTP 200";

fn api_key(node: &Path, args: &[&str]) -> CliResult {
    let is_done = kanjo(node, &[&["api-key"], args, &["--data", "."]].concat())?;
    is_done.then_some(()).ok_or_else(|| CliError::new("credential", "cannot change the API keys"))
}

/// Creates a key at the first member, revokes it at the last, and then gives every member the
/// credentials file from before the revocation. The attack presents the key to every server.
pub fn prepare(scene: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    let dirs: Vec<_> = scene.nodes.iter().map(|node| node.dir.clone()).collect();
    let (first, last) =
        dirs.first().zip(dirs.last()).ok_or_else(|| CliError::new("member", "there is no node"))?;
    // Any key but a proxy's would end the anonymous access on which the honest payers rely.
    api_key(first, &["create", "stolen", "--scope", "proxy,replicate", "--out", "stolen.key"])?;
    let path = first.join("stolen.key");
    let key = std::fs::read_to_string(&path).map_err(|error| CliError::file(&path, error))?;
    let request = get_with("/v1/identity", &format!("authorization: Bearer {}", key.trim()));
    let all_answer = |is_admitted: bool| {
        let admits = |it| RawConnection::new(it).send(&request).labels() == [ADMITTED];
        eventually(|| Ok(scene.servers().into_iter().all(|it| admits(it) == is_admitted)))
    };
    if !all_answer(true)? {
        return Err(CliError::new("credential", "a new API key has not reached every server"));
    }
    let old = Files::open(std::slice::from_ref(first), &[])?.files.pop().unwrap_or_default().1;
    api_key(last, &["revoke", "stolen"])?;
    let has_spread = all_answer(false)?;
    let mut files = Files::open(&dirs, &[])?;
    files.files.iter_mut().for_each(|(_, file)| file.clone_from(&old));
    files.write()?;
    Ok(Box::new(move |until| {
        let requests = [AttackRequest::new("a request with the revoked key", request.clone())];
        let mut tally = hammer(&scene.servers(), until, &requests)?;
        let is_revived = tally.responses.keys().any(|(_, response)| response == ADMITTED);
        tally.require(has_spread, "the revocation has not reached every server");
        tally.require(!is_revived, "the revoked key was admitted");
        Ok(tally)
    }))
}
