//! Tampering with proofs: bit flips in every byte of a proof file, and deliberate forgeries. Each
//! is verified from the genesis alone, as `kanjo proof check` does.

use super::TamperContext;
use super::outcome::Counts;
use crate::bench::bar;
use kanjo_cli_devnet::load::on_all_cores;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_proof::{Fact, Proof, ProofError, ProofFile, Statement};
use kanjo_types::{Amount, Genesis, Operation, Record};
use std::collections::BTreeMap;

/// The result of verifying a modified proof.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The file is not valid UTF-8, not JSON, or not a proof.
    Unreadable,
    /// The proof is for another ledger or version.
    OtherLedger,
    /// The block's certificate is invalid.
    InvalidCertificate,
    /// The Merkle paths do not lead to the certified root.
    HashMismatch,
    /// The proof's parts contradict each other.
    Inconsistent,
    /// The statement is unchanged and only its encoding differs, such as an upper-case digit in a
    /// hash.
    SameStatement,
    /// The proof is valid for a different query. Range, absence and wallet proofs name the keys
    /// that they cover.
    DifferentQuery,
    /// The proof was accepted with a different statement.
    Missed,
}

impl Verdict {
    /// All verdicts, in order.
    pub const ALL: [Self; 8] = [
        Self::Unreadable,
        Self::OtherLedger,
        Self::InvalidCertificate,
        Self::HashMismatch,
        Self::Inconsistent,
        Self::SameStatement,
        Self::DifferentQuery,
        Self::Missed,
    ];

    /// Returns the key used in JSON output.
    pub fn key(self) -> &'static str {
        match self {
            Self::Unreadable => "unreadable",
            Self::OtherLedger => "other_ledger",
            Self::InvalidCertificate => "votes",
            Self::HashMismatch => "hashes",
            Self::Inconsistent => "contradiction",
            Self::SameStatement => "same_statement",
            Self::DifferentQuery => "different_query",
            Self::Missed => "missed",
        }
    }

    /// Returns the human-readable title.
    pub fn title(self) -> &'static str {
        match self {
            Self::Unreadable => "parse error",
            Self::OtherLedger => "other ledger or version",
            Self::InvalidCertificate => "invalid certificate",
            Self::HashMismatch => "hash mismatch",
            Self::Inconsistent => "inconsistent parts",
            Self::SameStatement => "same statement",
            Self::DifferentQuery => "different query",
            Self::Missed => "missed",
        }
    }
}

/// Count of each verdict, indexed by [`Verdict`].
pub type Verdicts = Counts<{ Verdict::ALL.len() }>;

/// Results of the bit flips in one proof.
pub struct ProofResult {
    /// The kind of proof.
    pub name: &'static str,
    /// File size in bytes.
    pub bytes: u64,
    /// Count of each verdict.
    pub verdicts: Verdicts,
    /// A description of every undetected flip.
    pub missed: Vec<String>,
}

/// The result of one deliberate forgery.
pub struct ForgedProof {
    /// Description of the forgery.
    pub what: &'static str,
    /// The reason for rejection, or `None` if the proof was accepted.
    pub refused: Option<String>,
}

/// Results of all proof tests.
pub struct ProofResults {
    /// Single-bit flips.
    pub bytes: Vec<ProofResult>,
    /// Deliberate forgeries.
    pub forged: Vec<ForgedProof>,
}

/// Flips `count` bits (at most eight) in every byte of each proof, and tries the deliberate
/// forgeries.
pub fn run(ctx: &Context, drill: &TamperContext, count: u64) -> CliResult<ProofResults> {
    let genesis = &drill.ledger.genesis;
    let mut files = BTreeMap::new();
    let mut results = Vec::new();
    for proof in &drill.ledger.proofs {
        let bytes =
            std::fs::read(&proof.path).map_err(|error| CliError::file(&proof.path, error))?;
        let original =
            check(&bytes, genesis).map_err(|(_, why)| CliError::new("invalid_proof", why))?;
        results.push(flip_all_bytes(ctx, proof.name, &bytes, &original, genesis, count)?);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let file =
            ProofFile::from_json(&text).map_err(|error| CliError::new("bad_proof", error))?;
        files.insert(proof.name, file);
    }
    Ok(ProofResults { bytes: results, forged: forge(&files, genesis)? })
}

/// Parses and verifies a proof file.
fn check(bytes: &[u8], genesis: &Genesis) -> Result<Statement, (Verdict, String)> {
    let unreadable = |error: String| (Verdict::Unreadable, error);
    let text = std::str::from_utf8(bytes).map_err(|error| unreadable(error.to_string()))?;
    let file = ProofFile::from_json(text).map_err(|error| unreadable(error.to_string()))?;
    file.check(genesis).map_err(|error| (reason(&error), error.to_string()))
}

fn reason(error: &ProofError) -> Verdict {
    match error {
        ProofError::WrongChain { .. } | ProofError::HeaderVersion(_) | ProofError::Genesis(_) => {
            Verdict::OtherLedger
        }
        ProofError::Certificate(_) | ProofError::Epoch { .. } | ProofError::WrongEpoch { .. } => {
            Verdict::InvalidCertificate
        }
        ProofError::StatePath { .. }
        | ProofError::StateRootMismatch { .. }
        | ProofError::Tree { .. } => Verdict::HashMismatch,
        _ => Verdict::Inconsistent,
    }
}

/// Classifies a statement that was accepted although a bit of its proof was flipped.
fn accepted(original: &Statement, found: &Statement) -> Verdict {
    if original == found {
        return Verdict::SameStatement;
    }
    let is_same_time = (original.chain, &original.at) == (found.chain, &found.at);
    let is_same_answer = match (&original.fact, &found.fact) {
        (Fact::Absence { table: a, .. }, Fact::Absence { table: b, .. }) => a == b,
        // The same balances, for another range of tokens.
        (Fact::Wallet { wallet: a, states: x, .. }, Fact::Wallet { wallet: b, states: y, .. }) => {
            (a, x) == (b, y)
        }
        (Fact::Ranges { ranges: a }, Fact::Ranges { ranges: b }) => {
            let same = |(a, b): (&kanjo_proof::VerifiedRange, &kanjo_proof::VerifiedRange)| {
                (a.table, &a.records) == (b.table, &b.records)
            };
            a.len() == b.len() && a.iter().zip(b).all(same)
        }
        _ => false,
    };
    if is_same_time && is_same_answer { Verdict::DifferentQuery } else { Verdict::Missed }
}

fn flip_all_bytes(
    ctx: &Context,
    name: &'static str,
    bytes: &[u8],
    original: &Statement,
    genesis: &Genesis,
    count: u64,
) -> CliResult<ProofResult> {
    let progress = bar(ctx, "Proof", bytes.len() as u64);
    let judged = on_all_cores(bytes.len(), |at| {
        let (mut verdicts, mut missed) = (Verdicts::default(), Vec::new());
        let mut changed = bytes.to_vec();
        for number in 0..count.min(8) as usize {
            let mask = 1u8 << ((at + number) % 8);
            flip(&mut changed, at, mask);
            let verdict = match check(&changed, genesis) {
                Ok(found) => accepted(original, &found),
                Err((verdict, _)) => verdict,
            };
            flip(&mut changed, at, mask);
            verdicts.add(verdict as usize);
            if verdict == Verdict::Missed {
                missed.push(format!(
                    "byte {at}, bits {mask:#04x}: accepted with a different statement"
                ));
            }
        }
        progress.inc(1);
        Ok((verdicts, missed))
    });
    progress.finish_and_clear();
    let length = bytes.len() as u64;
    let verdicts = Verdicts::default();
    let mut result = ProofResult { name, bytes: length, verdicts, missed: Vec::new() };
    for (verdicts, missed) in judged? {
        result.verdicts.merge(&verdicts);
        result.missed.extend(missed);
    }
    Ok(result)
}

fn flip(bytes: &mut [u8], at: usize, mask: u8) {
    if let Some(byte) = bytes.get_mut(at) {
        *byte ^= mask;
    }
}

/// Modifies a proof, possibly with parts of a second one. Returns `None` if a proof is of the wrong
/// kind.
type Forge = fn(&mut Proof, &Proof) -> Option<()>;

/// The forgeries: description, proof to modify, proof to borrow parts from, and function.
const FORGERIES: [(&str, &str, &str, Forge); 9] = [
    ("payment: different amount", "payment", "balance", amount),
    ("payment: different receiver", "payment", "balance", receiver),
    (
        "payment: different amount, with ids and hashes recomputed",
        "payment",
        "balance",
        amount_with_hashes,
    ),
    ("balance: increased", "balance", "balance", raise_balance),
    ("balance: Merkle path taken from another proof", "balance", "another balance", path),
    ("balance: votes removed", "balance", "balance", votes),
    ("balance: votes taken from another block", "balance", "payment", other_votes),
    ("balance: header taken from another block", "balance", "payment", header),
    ("wallet: one held token omitted", "wallet", "balance", omit_token),
];

fn transfer(proof: &mut Proof) -> Option<&mut Operation> {
    let Proof::Transaction(proof) = proof else { return None };
    proof.transaction.signed.body.operations.first_mut()
}

fn amount(proof: &mut Proof, _: &Proof) -> Option<()> {
    let Operation::Transfer { amount, .. } = transfer(proof)? else { return None };
    *amount = amount.checked_add(Amount(1_000_000))?;
    Some(())
}

fn receiver(proof: &mut Proof, _: &Proof) -> Option<()> {
    let Operation::Transfer { from, to, .. } = transfer(proof)? else { return None };
    std::mem::swap(from, to);
    Some(())
}

fn amount_with_hashes(proof: &mut Proof, other: &Proof) -> Option<()> {
    amount(proof, other)?;
    let Proof::Transaction(proof) = proof else { return None };
    let (transaction, receipt) = (&mut proof.transaction, &mut proof.receipt.receipt);
    transaction.record.id = transaction.signed.body.id();
    receipt.id = transaction.record.id;
    receipt.transaction = transaction.record.hash();
    Some(())
}

fn raise_balance(proof: &mut Proof, _: &Proof) -> Option<()> {
    let Proof::State(proof) = proof else { return None };
    let Record::WalletState(state) = &mut proof.row.record else { return None };
    state.balance = state.balance.checked_add(Amount(1_000_000))?;
    Some(())
}

fn path(proof: &mut Proof, other: &Proof) -> Option<()> {
    let (Proof::State(proof), Proof::State(other)) = (proof, other) else { return None };
    proof.row.path = other.row.path.clone();
    Some(())
}

fn votes(proof: &mut Proof, _: &Proof) -> Option<()> {
    let Proof::State(proof) = proof else { return None };
    proof.at.certificate.votes.pop().map(|_| ())
}

fn other_votes(proof: &mut Proof, other: &Proof) -> Option<()> {
    let (Proof::State(proof), Proof::Transaction(other)) = (proof, other) else { return None };
    proof.at.certificate = other.at.certificate.clone();
    Some(())
}

fn header(proof: &mut Proof, other: &Proof) -> Option<()> {
    let (Proof::State(proof), Proof::Transaction(other)) = (proof, other) else { return None };
    proof.at = other.at.clone();
    Some(())
}

fn omit_token(proof: &mut Proof, _: &Proof) -> Option<()> {
    let Proof::Wallet(proof) = proof else { return None };
    proof.states.pop().map(|_| ())
}

fn forge(
    files: &BTreeMap<&'static str, ProofFile>,
    genesis: &Genesis,
) -> CliResult<Vec<ForgedProof>> {
    let file = |name: &str| {
        files.get(name).ok_or_else(|| CliError::new("drill", format!("no proof named '{name}'")))
    };
    let mut forged = Vec::new();
    for (what, name, other, forge) in FORGERIES {
        let (mut changed, other) = (file(name)?.clone(), file(other)?);
        let wrong_kind = || CliError::new("drill", format!("wrong kind of proof for: {what}"));
        forge(&mut changed.proof, &other.proof).ok_or_else(wrong_kind)?;
        let text = changed.to_json().map_err(|error| CliError::new("bad_proof", error))?;
        let refused = check(text.as_bytes(), genesis).err().map(|(_, why)| why);
        forged.push(ForgedProof { what, refused });
    }
    // A ledger that differs only in its name, with the same users, keys and voters.
    let mut another = genesis.clone();
    another.name.push('2');
    let mut moved = file("balance")?.clone();
    let refused = moved.check(&another).err().map(|error| error.to_string());
    forged.push(ForgedProof { what: "balance: presented for another ledger", refused });
    moved.chain = another.chain_id();
    let refused = moved.check(&another).err().map(|error| error.to_string());
    let what = "balance: presented for another ledger, with the chain id in the file replaced";
    forged.push(ForgedProof { what, refused });
    Ok(forged)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_proof::light_client::VerifiedHeader;
    use kanjo_types::membership::CertificateSigners;
    use kanjo_types::record::RowKey;
    use kanjo_types::{ChainId, Hash, Table};

    fn absence(key: u8, height: u64) -> Statement {
        let signers = CertificateSigners { signed_by: Vec::new(), executors: 1, voters: 1 };
        let at = VerifiedHeader { height, time_ms: 1, header: Hash([3; 32]), epoch: 0, signers };
        let fact = Fact::Absence { table: Table::Freezes, key: RowKey(Hash([key; 32])) };
        let link = kanjo_proof::trust::Link::from(&at);
        let trust = kanjo_proof::TrustReport {
            finality: kanjo_types::quorum::FinalityMode::Majority,
            required: link.signed,
            weakest_link: link,
            fewest_executors: link,
            lowered_floor: None,
            recovery: None,
            trusted_height: None,
        };
        Statement { chain: ChainId::default(), at, trust, fact }
    }

    #[test]
    fn accepted_changes_are_classified() {
        let original = absence(1, 7);
        assert_eq!(accepted(&original, &absence(1, 7)), Verdict::SameStatement);
        assert_eq!(accepted(&original, &absence(2, 7)), Verdict::DifferentQuery);
        assert_eq!(accepted(&original, &absence(1, 8)), Verdict::Missed);
        let block = Fact::Extends { earlier: original.at.clone() };
        assert_eq!(
            accepted(&original, &Statement { fact: block, ..original.clone() }),
            Verdict::Missed
        );
    }

    #[test]
    fn errors_map_to_verdicts() {
        assert_eq!(reason(&ProofError::HeaderVersion(2)), Verdict::OtherLedger);
        assert_eq!(reason(&ProofError::Epoch { found: 2, known: 0 }), Verdict::InvalidCertificate);
        let what = "the height";
        assert_eq!(
            reason(&ProofError::ValueMismatch { what, expected: 1, found: 2 }),
            Verdict::Inconsistent
        );
    }
}
