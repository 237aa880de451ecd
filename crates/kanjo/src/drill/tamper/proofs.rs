//! Every byte of proof files changed, and proofs forged on purpose; each is checked as `kanjo proof
//! check` does, from the genesis alone.

use super::Drill;
use super::outcome::Counts;
use crate::bench::bar;
use crate::context::Context;
use crate::fail::{Done, Fail};
use crate::load::on_all_cores;
use kanjo_proof::{Fact, Proof, ProofError, ProofFile, Statement};
use kanjo_types::{Amount, Genesis, Operation, Record};
use std::collections::BTreeMap;

/// What a changed proof came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// The file can't be read: it is no text, no JSON, or no proof.
    Unreadable,
    /// It is of another ledger or another version.
    Ledger,
    /// The votes under the block don't count.
    Votes,
    /// What it shows does not lead to what was voted for.
    Hashes,
    /// Its parts contradict each other.
    Parts,
    /// It says the same: only the writing is another, as with a capital letter in a hash.
    Same,
    /// It answers another question, and rightly: a list or an absence names the keys it is of.
    Other,
    /// It was accepted and says something else.
    Missed,
}

impl Verdict {
    /// All, in order.
    pub const ALL: [Self; 8] = [
        Self::Unreadable,
        Self::Ledger,
        Self::Votes,
        Self::Hashes,
        Self::Parts,
        Self::Same,
        Self::Other,
        Self::Missed,
    ];

    /// For machines.
    pub fn key(self) -> &'static str {
        match self {
            Self::Unreadable => "unreadable",
            Self::Ledger => "other_ledger",
            Self::Votes => "votes",
            Self::Hashes => "hashes",
            Self::Parts => "contradiction",
            Self::Same => "says_the_same",
            Self::Other => "answers_another_question",
            Self::Missed => "missed",
        }
    }

    /// For people.
    pub fn title(self) -> &'static str {
        match self {
            Self::Unreadable => "can't be read",
            Self::Ledger => "other ledger or version",
            Self::Votes => "votes don't count",
            Self::Hashes => "hashes lead elsewhere",
            Self::Parts => "parts contradict",
            Self::Same => "says the same",
            Self::Other => "answers another question",
            Self::Missed => "missed",
        }
    }
}

/// How often each verdict came: places are those of [`Verdict`].
pub type Verdicts = Counts<{ Verdict::ALL.len() }>;

/// What came of the changed bytes of a proof.
pub struct ProofResult {
    /// What the proof is of.
    pub name: &'static str,
    /// Length of its file.
    pub bytes: u64,
    /// How often each verdict came.
    pub verdicts: Verdicts,
    /// What was missed, in full.
    pub missed: Vec<String>,
}

/// A proof that was forged on purpose.
pub struct ForgedProof {
    /// How.
    pub what: &'static str,
    /// Why it was refused; nothing when it was accepted.
    pub refused: Option<String>,
}

/// Everything about proofs.
pub struct ProofResults {
    /// Single bits.
    pub bytes: Vec<ProofResult>,
    /// On purpose.
    pub forged: Vec<ForgedProof>,
}

/// Changes `count` bits (at most all eight) of every byte of each proof, and forges some.
pub fn run(ctx: &Context, drill: &Drill, count: u64) -> Done<ProofResults> {
    let genesis = &drill.world.genesis;
    let mut files = BTreeMap::new();
    let mut results = Vec::new();
    for proof in &drill.world.proofs {
        let bytes = std::fs::read(&proof.path).map_err(|error| Fail::file(&proof.path, error))?;
        let right = check(&bytes, genesis).map_err(|(_, why)| Fail::new("proof_fails", why))?;
        results.push(change(ctx, proof.name, &bytes, &right, genesis, count)?);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let file = ProofFile::from_json(&text).map_err(|error| Fail::new("bad_proof", error))?;
        files.insert(proof.name, file);
    }
    Ok(ProofResults { bytes: results, forged: forge(&files, genesis)? })
}

/// Reads and checks a proof file.
fn check(bytes: &[u8], genesis: &Genesis) -> Result<Statement, (Verdict, String)> {
    let unreadable = |error: String| (Verdict::Unreadable, error);
    let text = std::str::from_utf8(bytes).map_err(|error| unreadable(error.to_string()))?;
    let file = ProofFile::from_json(text).map_err(|error| unreadable(error.to_string()))?;
    file.check(genesis).map_err(|error| (reason(&error), error.to_string()))
}

fn reason(error: &ProofError) -> Verdict {
    match error {
        ProofError::WrongChain { .. } | ProofError::HeaderVersion(_) | ProofError::Genesis(_) => {
            Verdict::Ledger
        }
        ProofError::Certificate(_) | ProofError::Epoch { .. } | ProofError::OtherEpoch { .. } => {
            Verdict::Votes
        }
        ProofError::StatePath { .. }
        | ProofError::OtherStateRoot { .. }
        | ProofError::Tree { .. } => Verdict::Hashes,
        _ => Verdict::Parts,
    }
}

/// Judges a statement that was accepted although a bit of its proof was changed.
fn accepted(right: &Statement, found: &Statement) -> Verdict {
    if right == found {
        return Verdict::Same;
    }
    let is_same_time = (right.chain, &right.at) == (found.chain, &found.at);
    let is_same_answer = match (&right.fact, &found.fact) {
        (Fact::Absence { table: a, .. }, Fact::Absence { table: b, .. }) => a == b,
        (Fact::Ranges { lists: a }, Fact::Ranges { lists: b }) => {
            let same = |(a, b): (&kanjo_proof::Listed, &kanjo_proof::Listed)| {
                (a.table, &a.records) == (b.table, &b.records)
            };
            a.len() == b.len() && a.iter().zip(b).all(same)
        }
        _ => false,
    };
    if is_same_time && is_same_answer { Verdict::Other } else { Verdict::Missed }
}

fn change(
    ctx: &Context,
    name: &'static str,
    bytes: &[u8],
    right: &Statement,
    genesis: &Genesis,
    count: u64,
) -> Done<ProofResult> {
    let progress = bar(ctx, "Proof", bytes.len() as u64);
    let judged = on_all_cores(bytes.len(), |at| {
        let (mut verdicts, mut missed) = (Verdicts::default(), Vec::new());
        let mut changed = bytes.to_vec();
        for number in 0..count.min(8) as usize {
            let mask = 1u8 << ((at + number) % 8);
            flip(&mut changed, at, mask);
            let verdict = match check(&changed, genesis) {
                Ok(found) => accepted(right, &found),
                Err((verdict, _)) => verdict,
            };
            flip(&mut changed, at, mask);
            verdicts.add(verdict as usize);
            if verdict == Verdict::Missed {
                missed.push(format!("byte {at}, bits {mask:#04x}: accepted, and says otherwise"));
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
        result.verdicts.join(&verdicts);
        result.missed.extend(missed);
    }
    Ok(result)
}

fn flip(bytes: &mut [u8], at: usize, mask: u8) {
    if let Some(byte) = bytes.get_mut(at) {
        *byte ^= mask;
    }
}

/// Changes a proof; another one lies at hand. `None` when it is not of the kind that is meant.
type Forge = fn(&mut Proof, &Proof) -> Option<()>;

/// What is forged: how, which proof, and which other one is used for it.
const FORGERIES: [(&str, &str, &str, Forge); 9] = [
    ("payment: another amount", "payment", "balance", amount),
    ("payment: another receiver", "payment", "balance", receiver),
    ("payment: another amount, and ids and hashes made to fit", "payment", "balance", fitted),
    ("balance: more money", "balance", "balance", money),
    ("balance: the way to the root taken from another proof", "balance", "another balance", path),
    ("balance: the votes left out", "balance", "balance", votes),
    ("balance: the votes of another block", "balance", "payment", other_votes),
    ("balance: shown under the header of another block", "balance", "payment", header),
    ("wallet: a token that it holds left out", "wallet", "balance", left_out),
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

fn fitted(proof: &mut Proof, other: &Proof) -> Option<()> {
    amount(proof, other)?;
    let Proof::Transaction(proof) = proof else { return None };
    let (transaction, receipt) = (&mut proof.transaction, &mut proof.receipt.receipt);
    transaction.record.id = transaction.signed.body.id();
    receipt.id = transaction.record.id;
    receipt.transaction = transaction.record.hash();
    Some(())
}

fn money(proof: &mut Proof, _: &Proof) -> Option<()> {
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

fn left_out(proof: &mut Proof, _: &Proof) -> Option<()> {
    let Proof::Wallet(proof) = proof else { return None };
    proof.states.pop().map(|_| ())
}

fn forge(files: &BTreeMap<&'static str, ProofFile>, genesis: &Genesis) -> Done<Vec<ForgedProof>> {
    let file = |name: &str| {
        files.get(name).ok_or_else(|| Fail::new("drill", format!("there is no proof '{name}'")))
    };
    let mut forged = Vec::new();
    for (what, name, other, forge) in FORGERIES {
        let (mut changed, other) = (file(name)?.clone(), file(other)?);
        let unfit = || Fail::new("drill", format!("the proof does not fit: {what}"));
        forge(&mut changed.proof, &other.proof).ok_or_else(unfit)?;
        let text = changed.to_json().map_err(|error| Fail::new("bad_proof", error))?;
        let refused = check(text.as_bytes(), genesis).err().map(|(_, why)| why);
        forged.push(ForgedProof { what, refused });
    }
    // A ledger that differs in its name alone: same users, same keys, same voters.
    let mut another = genesis.clone();
    another.name.push('2');
    let mut moved = file("balance")?.clone();
    let refused = moved.check(&another).err().map(|error| error.to_string());
    forged.push(ForgedProof { what: "balance: shown for another ledger", refused });
    moved.chain = another.chain_id();
    let refused = moved.check(&another).err().map(|error| error.to_string());
    let what = "balance: shown for another ledger, whose id is written over the file's";
    forged.push(ForgedProof { what, refused });
    Ok(forged)
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_proof::trust::Final;
    use kanjo_types::membership::Vouched;
    use kanjo_types::record::RowKey;
    use kanjo_types::{ChainId, Hash, Table};

    fn absence(key: u8, height: u64) -> Statement {
        let vouched = Vouched { signed_by: Vec::new(), executors: 1, voters: 1 };
        let at = Final { height, time_ms: 1, header: Hash([3; 32]), epoch: 0, vouched };
        let fact = Fact::Absence { table: Table::Freezes, key: RowKey(Hash([key; 32])) };
        Statement { chain: ChainId::default(), at, fact }
    }

    #[test]
    fn an_accepted_change_is_the_same_another_question_or_a_miss() {
        let right = absence(1, 7);
        assert_eq!(accepted(&right, &absence(1, 7)), Verdict::Same);
        assert_eq!(accepted(&right, &absence(2, 7)), Verdict::Other);
        assert_eq!(accepted(&right, &absence(1, 8)), Verdict::Missed);
        let block = Fact::Extends { earlier: right.at.clone() };
        assert_eq!(accepted(&right, &Statement { fact: block, ..right.clone() }), Verdict::Missed);
    }

    #[test]
    fn reasons_are_told_apart() {
        assert_eq!(reason(&ProofError::HeaderVersion(2)), Verdict::Ledger);
        assert_eq!(reason(&ProofError::Epoch { found: 2, known: 0 }), Verdict::Votes);
        let what = "the height";
        assert_eq!(reason(&ProofError::Disagree { what, expected: 1, found: 2 }), Verdict::Parts);
    }
}
