//! The author of an encoded transaction is verified without decoding its operations.

use crate::language::ScenarioState;
use kanjo_ledger::admission::ClaimedAuthor;
use kanjo_types::outcome::Refusal;
use kanjo_types::{SignedTransaction, codec};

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
