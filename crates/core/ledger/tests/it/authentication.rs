//! Batch signatures, and the verification of an author without decoding the operations.

use crate::common::KeySet;
use crate::language::ScenarioState;
use kanjo_ledger::admission::ClaimedAuthor;
use kanjo_types::outcome::Refusal;
use kanjo_types::{SignedTransaction, batch_signature, codec};

/// Returns a ledger, and a transaction that `who` has signed and that is valid for 30 seconds.
fn signed_by(who: &str, does: &str) -> (ScenarioState, SignedTransaction) {
    let mut state = ScenarioState::new();
    state.line("keys: firm = 2 of ed25519 p256 secp256k1");
    state.line("start: bank operates, alice has no wallet, firm has no wallet");
    let signed = state.sign(who, does);
    (state, signed)
}

fn refusal(state: &mut ScenarioState, raw: &[u8]) -> Option<Refusal> {
    let (time_ms, chain) = (state.time_ms, state.chain());
    let claim = ClaimedAuthor::of(raw, chain.chain());
    let verified = claim.and_then(|it| it.verify(it.key_in(&chain.ledger)?, time_ms));
    verified.err().map(|error| error.refusal)
}

#[test]
fn the_refusal_is_that_of_full_admission() {
    for (who, envelope, expected) in [
        ("alice", "", None),
        ("firm with 1 2", "", None),
        ("alice + firm", "", None),
        ("firm + alice", "", None),
        ("alice with other", "", Some(Refusal::BadSignature)),
        ("alice", ", altered afterwards", Some(Refusal::BadSignature)),
        ("alice", ", for another ledger", Some(Refusal::WrongChain)),
        ("ghost", "", Some(Refusal::UnknownAuthor)),
    ] {
        let (mut state, signed) = signed_by(who, &format!("requires time from 0{envelope}"));
        assert_eq!(refusal(&mut state, &codec::to_bytes(&signed)), expected, "{who}{envelope}");
        assert_eq!(state.chain().admit(&signed).err().map(|it| it.refusal), expected, "{who}");
    }
}

#[test]
fn no_changed_or_missing_byte_passes() {
    let (mut state, signed) = signed_by("alice", "requires time from 0");
    let raw = codec::to_bytes(&signed);
    for at in 0..raw.len() {
        let mut changed = raw.clone();
        changed[at] ^= 1;
        assert!(refusal(&mut state, &changed).is_some(), "byte {at}");
        assert!(refusal(&mut state, &raw[..at]).is_some(), "{at} bytes");
    }
}

#[test]
fn a_repeat_is_recognised_after_the_keys_have_changed() {
    let (mut state, signed) = signed_by("alice", "changes keys to new");
    let raw = codec::to_bytes(&signed);
    assert_eq!(state.send_raw(raw.clone()), "ok");
    assert_eq!(refusal(&mut state, &raw), Some(Refusal::AlreadyUsed));
    state.line("| 600 | - | time passes | nothing due |");
    assert_eq!(refusal(&mut state, &raw), Some(Refusal::Expired));
}

/// Signs all transactions as one batch. Each is by alice, with bob as a party if `who` says so.
fn batch(state: &mut ScenarioState, who: &[&str], version: u8) -> Vec<SignedTransaction> {
    let does = format!("requires time from 0, in version {version}");
    let mut all = Vec::from_iter(who.iter().map(|who| state.sign(who, &does)));
    let leaves = Vec::from_iter(all.iter().map(|it| (it.body.id(), [9; 32])));
    let (root, paths) = batch_signature::tree(&leaves).unwrap();
    for (signed, path) in all.iter_mut().zip(paths) {
        for (signature, name) in signed.signatures.iter_mut().zip(["alice", "bob"]) {
            signature.signature = KeySet::single(name).last_key().sign(&root);
        }
        signed.signatures[0].assertion = Some(Box::new(path));
    }
    all
}

fn alice_and_bob() -> ScenarioState {
    let mut state = ScenarioState::new();
    state.start_at_protocol(2);
    state.line("start: bank operates, alice has no wallet, bob has no wallet");
    state
}

#[test]
fn one_signature_admits_each_transaction_of_its_batch_once() {
    let mut state = alice_and_bob();
    for signed in batch(&mut state, &["alice", "alice + bob", "alice"], 2) {
        let raw = codec::to_bytes(&signed);
        assert_eq!(refusal(&mut state, &raw), None);
        assert_eq!(state.send_raw(raw.clone()), "ok");
        assert_ne!(state.send_raw(raw), "ok");
    }
}

#[test]
fn a_batch_signature_admits_nothing_else() {
    let mut state = alice_and_bob();
    let old = batch(&mut state, &["alice", "alice"], 1).remove(0);
    let [plain, with_party] = batch(&mut state, &["alice", "alice + bob"], 2).try_into().unwrap();
    let changed = |signed: &SignedTransaction, change: &dyn Fn(&mut SignedTransaction)| {
        let mut signed = signed.clone();
        change(&mut signed);
        signed
    };
    let (id, bob) = (with_party.body.id().0, KeySet::single("bob").last_key());
    let path = &with_party.signatures[0].assertion;
    for (what, signed) in [
        ("version 1", old),
        ("another body", changed(&plain, &|it| it.body.salt += 1_000)),
        ("no path", changed(&plain, &|it| it.signatures[0].assertion = None)),
        ("another path", changed(&plain, &|it| it.signatures[0].assertion = path.clone())),
        ("a second path", changed(&with_party, &|it| it.signatures[1].assertion = path.clone())),
        ("a party's own", changed(&with_party, &|it| it.signatures[1].signature = bob.sign(&id))),
    ] {
        let refusal = state.chain().admit(&signed).err().map(|it| it.refusal);
        assert_eq!(refusal, Some(Refusal::BadSignature), "{what}");
    }
}
