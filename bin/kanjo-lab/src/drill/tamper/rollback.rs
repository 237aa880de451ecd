//! Rollback attacks: truncated logs, restored older copies and a re-signed history. Tests what the
//! files alone can detect, and whether a proof retained elsewhere detects the rest.

use super::TamperContext;
use super::history::{BlockHistory, EncodedBlock, Forger, genesis_and_key, vote_key, write_log};
use super::image::{Image, remove};
use super::operator;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_proof::ProofFile;
use kanjo_proof::light_client::VerifiedHeader;
use std::path::Path;

/// Number of blocks removed from the end of the log.
const BLOCKS_REMOVED: usize = 2;

/// The result of one rollback attack.
pub struct RollbackResult {
    /// Description of the change to the files.
    pub what: &'static str,
    /// The finding of `kanjo verify`, if any.
    pub verify: Option<String>,
    /// The reason the node did not start, if it did not.
    pub start: Option<String>,
    /// How a previously issued proof contradicts the log, if it does.
    pub retained: Option<String>,
}

impl RollbackResult {
    /// Returns whether no check detected the change.
    pub fn is_missed(&self) -> bool {
        self.verify.is_none() && self.start.is_none() && self.retained.is_none()
    }
}

/// Runs all rollback attacks.
pub fn run(drill: &TamperContext) -> CliResult<Vec<RollbackResult>> {
    let world = &drill.ledger;
    let (image, earlier) = (&world.image, &world.earlier);
    let retained = retained(drill)?;
    let read = |image: &Image| BlockHistory::read(image, &drill.scratch.join("past"), world.chain);
    let history = read(image)?;
    let mut truncated = history.encoded();
    truncated.truncate(truncated.len().saturating_sub(BLOCKS_REMOVED));
    let truncated = truncated.as_slice();
    let rest = image.filtered(|path| !path.starts_with("log"));
    let bare = genesis_and_key(image);

    let mut resigned = history.clone();
    if let Some(block) = resigned.block() {
        block.entries.pop();
    }
    resigned.seal(Forger::Key, &vote_key(image)?);
    let resigned = resigned.encoded();
    let resigned = resigned.as_slice();

    let mut results = Vec::new();
    let mut note =
        |what, files: &Image, log: Option<&[EncodedBlock]>, now: &[EncodedBlock]| -> CliResult {
            let dir = drill.scratch.join("older");
            let [verify, start] = verify_and_start(drill, &dir, files, log)?;
            results.push(RollbackResult {
                what,
                verify,
                start,
                retained: contradiction(now, &retained),
            });
            Ok(())
        };
    note(
        "the latest blocks removed, other files left in place",
        &rest,
        Some(truncated),
        truncated,
    )?;
    note("the latest blocks removed, with all derived files", &bare, Some(truncated), truncated)?;
    note("all files replaced by an older copy", earlier, None, &read(earlier)?.encoded())?;
    note(
        "a failed payment removed and all later blocks re-signed",
        &bare,
        Some(resigned),
        resigned,
    )?;
    Ok(results)
}

/// Returns the errors from `kanjo verify` and from starting a node on `files`, with `log` as the
/// block log if given.
fn verify_and_start(
    drill: &TamperContext,
    dir: &Path,
    files: &Image,
    log: Option<&[EncodedBlock]>,
) -> CliResult<[Option<String>; 2]> {
    let write = || -> CliResult {
        files.write(dir, None)?;
        log.map_or(Ok(()), |log| write_log(dir, drill.ledger.chain, log))
    };
    write()?;
    let found = operator::verify(dir).map(|finding| operator::format_finding(&finding, dir));
    remove(dir)?;
    write()?;
    let visit = operator::run_node(dir, &[])?;
    remove(dir)?;
    Ok([found, visit.start_error])
}

/// Returns the final header certified by a previously issued proof.
fn retained(drill: &TamperContext) -> CliResult<VerifiedHeader> {
    let proof = drill.ledger.proofs.iter().find(|proof| proof.name == "balance");
    let proof = proof.ok_or_else(|| CliError::new("drill", "no balance proof was exported"))?;
    let text = std::fs::read_to_string(&proof.path);
    let text = text.map_err(|error| CliError::file(&proof.path, error))?;
    let proof = ProofFile::from_json(&text).map_err(|error| CliError::new("bad_proof", error))?;
    let statement = proof.check(&drill.ledger.genesis);
    Ok(statement.map_err(|error| CliError::new("invalid_proof", error))?.at)
}

/// Describes how `log` contradicts a header that was final, if it does.
fn contradiction(log: &[EncodedBlock], retained: &VerifiedHeader) -> Option<String> {
    let found = usize::try_from(retained.height).ok().and_then(|height| log.get(height));
    match found {
        None => Some(format!("the proof names block {}, which is missing", retained.height)),
        Some((header, _)) if *header != retained.header.0 => {
            Some(format!("the proof names a different header for block {}", retained.height))
        }
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Hash;
    use kanjo_types::membership::CertificateSigners;

    #[test]
    fn a_retained_header_reveals_missing_and_replaced_blocks() {
        let signers = CertificateSigners { signed_by: Vec::new(), executors: 1, voters: 1 };
        let header = Hash([1; 32]);
        let retained = VerifiedHeader { height: 1, time_ms: 5, header, epoch: 0, signers };
        let block = |number: u8| ([number; 32], Vec::new());
        assert_eq!(contradiction(&[block(0), block(1), block(2)], &retained), None);
        assert!(
            contradiction(&[block(0)], &retained).is_some_and(|text| text.contains("is missing"))
        );
        let other = contradiction(&[block(0), block(7)], &retained);
        assert!(other.is_some_and(|text| text.contains("different header")));
    }
}
