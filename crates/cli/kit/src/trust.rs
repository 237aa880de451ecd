//! The trust policy of commands that verify proofs: its options, the history links that a trusted
//! header needs, and advice for each refusal.

use crate::error::{CliError, CliResult};
use crate::output::text::parse_duration;
use crate::parse::{ArgError, millis};
use clap::Args;
use kanjo_client::{Client, now_ms};
use kanjo_proof::{MaxAge, Proof, ProofError, ProofFile, TrustPolicy, TrustedHeader};
use std::time::Duration;

/// Options that state what a proof must meet.
#[derive(Debug, Clone, Default, Args)]
pub struct TrustArgs {
    /// Minimum number of signers of every certificate that the proof rests on. Default: the quorum
    /// floor of the genesis, even if governors have lowered it since.
    #[arg(long, value_name = "N", requires = "genesis")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    min_signers: Option<u16>,
    /// Minimum number of executors among them. Default: as in the genesis, but at most
    /// --min-signers.
    #[arg(long, value_name = "N", requires = "genesis")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..))]
    min_executors: Option<u16>,
    /// A recent header that you know to be genuine. The proof must be from its history, or from its
    /// voters and their successors; earlier voters no longer need to be trusted.
    #[arg(long, value_name = "HEIGHT:HASH", value_parser = parse_trusted_header)]
    trusted_header: Option<TrustedHeader>,
    /// Refuse a proof whose block is older than this, such as 10m.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "genesis")]
    max_age: Option<Duration>,
}

/// Parses `HEIGHT:HASH`, or a hash alone.
pub fn parse_trusted_header(text: &str) -> Result<TrustedHeader, ArgError> {
    let (height, hash) = match text.split_once(':') {
        Some((height, hash)) => (Some(height.parse().map_err(|_| ArgError::TrustedHeader)?), hash),
        None => (None, text),
    };
    Ok(TrustedHeader { hash: hash.parse().map_err(|_| ArgError::TrustedHeader)?, height })
}

impl TrustArgs {
    /// Returns the policy at the current time, without a subject.
    pub fn policy(&self) -> TrustPolicy {
        TrustPolicy {
            min_signers: self.min_signers,
            min_executors: self.min_executors,
            trusted_header: self.trusted_header,
            max_age: self.max_age.map(|age| MaxAge { now_ms: now_ms(), age_ms: millis(age) }),
            subject: None,
        }
    }

    /// Returns the trusted header, if one was given.
    pub fn trusted_header(&self) -> Option<TrustedHeader> {
        self.trusted_header
    }
}

/// Fetches the links between a proof and a trusted header, and puts them into the file. The node
/// need not be trusted, because the check verifies them.
pub fn link_to(client: &Client, file: &mut ProofFile, trusted: TrustedHeader) -> CliResult {
    let height = trusted.height.ok_or_else(|| {
        CliError::usage("linking a proof needs the header's height: --trusted-header HEIGHT:HASH")
    })?;
    file.history_links.clear();
    for (from, to) in file.links_needed(height) {
        let fetched = ProofFile::from_json(&client.proof_of_extension(from, to)?);
        let fetched = fetched.map_err(|error| CliError::new("bad_proof", error))?;
        if fetched.chain != file.chain {
            let message = format!("the proof is of another ledger than that at {}", client.url());
            return Err(CliError::new("wrong_chain", message).hint("check --node"));
        }
        match fetched.proof {
            Proof::Extends(proof) => file.history_links.push(proof.into()),
            _ => return Err(CliError::new("bad_proof", "the node did not send an extends proof")),
        }
    }
    Ok(())
}

/// Converts a failed check to an error with advice. A proof that is well-formed but does not meet
/// the policy gets the code of that check; all others get `invalid_proof`.
pub fn proof_error(error: &ProofError) -> CliError {
    let invalid = |hint: &str| {
        CliError::new("invalid_proof", format!("The proof is invalid: {error}.")).hint(hint)
    };
    let hint = match error {
        ProofError::WeakLink { least, .. } => format!(
            "these signers alone could have invented it, including any record that governors \
                lowered the floor. Check it against a later header that you trust \
                (--trusted-header), or accept the risk: --min-signers {} --min-executors {}",
            least.signers, least.executors
        ),
        ProofError::NotLinked => {
            "add the link: kanjo proof link FILE --trusted-header HEIGHT:HASH".to_owned()
        }
        ProofError::OtherHistory { .. } | ProofError::OtherVoters { .. } => {
            "the proof is forged, or the ledger has forked; keep the file as evidence".to_owned()
        }
        ProofError::TooOld { .. } => {
            "fetch a new proof; an idle ledger makes no blocks, so its time stands still".to_owned()
        }
        ProofError::InTheFuture { .. } => "check this machine's clock".to_owned(),
        ProofError::HeaderVersion(_) => {
            return CliError::unsupported_format(format!("The proof cannot be checked: {error}."));
        }
        ProofError::WrongSubject { .. } => "ask for a proof of the expected subject".to_owned(),
        ProofError::WrongChain { .. } => {
            return invalid("do not rely on it, unless you also trust that ledger's genesis");
        }
        _ => {
            return invalid("do not rely on it; fetch it again, or find out where it was modified");
        }
    };
    CliError::new(error.code(), format!("The proof is refused: {error}.")).hint(&hint)
}
