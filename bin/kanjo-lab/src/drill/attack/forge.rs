//! Forgery attacks: attempts to move a victim's money without a valid signature.

use super::fixture::{Fixture, LOOT_WALLET, VALID_FOR, frame, transfer};
use super::http::{AttackRequest, hammer, submit};
use super::tally::{StopSignal, Tally};
use kanjo_cli_kit::error::CliResult;
use kanjo_client::TransactionBuilder;
use kanjo_types::access::KeySignature;
use kanjo_types::{Access, Amount, Operation, PublicKey, SignedTransaction, UserId};

/// Amount that each forged payment tries to steal.
const AMOUNT: u128 = 1_000;
/// Number of distinct payments of each kind, sent round-robin.
const VARIANTS: usize = 64;
/// The order of Ed25519's group, L, little-endian.
const ORDER: [u8; 32] = [
    0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14,
    0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
];
/// Encoding of the identity point. As a public key it would let anyone sign.
const IDENTITY: [u8; 32] = [
    1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
];

/// Sends every kind of forged payment to all nodes.
pub fn run(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let requests: Vec<AttackRequest> = (0..VARIANTS).flat_map(|_| forged(scene)).collect();
    Ok(hammer(&scene.servers(), until, &requests)?.expect_no_success())
}

fn forged(scene: &Fixture) -> [AttackRequest; 6] {
    let shot = |sent, signed: &SignedTransaction| AttackRequest::new(sent, submit(&frame(signed)));
    let mut other_amount = scene.victim_payment(1);
    if let Some(Operation::Transfer { amount, .. }) = other_amount.body.operations.first_mut() {
        *amount = Amount(AMOUNT);
    }
    let mut malleated = scene.victim_payment(AMOUNT);
    for signed in &mut malleated.signatures {
        signed.signature = plus_order(signed.signature);
    }
    let mut small_order = scene.victim_payment(AMOUNT);
    small_order.signatures = vec![KeySignature::new(0, identity_signature())];
    let access = Access::Single(PublicKey::Ed25519(IDENTITY));
    let weak_key = Operation::CreateUser { access, number: scene.salt() };
    [
        shot("the victim's payment, signed by the attacker", &theft(scene, scene.victim.user)),
        shot(
            "a transfer from the victim's wallet, authored by the attacker",
            &theft(scene, scene.attacker.user),
        ),
        shot("an amount changed after the victim signed", &other_amount),
        shot("a malleated signature of the victim, s + L", &malleated),
        shot("a signature made of small-order points", &small_order),
        shot("a weak key that anyone can sign for", &signed(scene, scene.attacker.user, weak_key)),
    ]
}

/// Returns a payment from the victim's wallet, signed by the attacker in the name of `author`.
fn theft(scene: &Fixture, author: UserId) -> SignedTransaction {
    let (from, to) = (scene.victim.wallet(0), scene.attacker.wallet(LOOT_WALLET));
    signed(scene, author, transfer(from, to, AMOUNT))
}

fn signed(scene: &Fixture, author: UserId, operation: Operation) -> SignedTransaction {
    let draft =
        TransactionBuilder::new(scene.chain, author).operation(operation).valid_for(VALID_FOR);
    draft.body_with_salt(scene.salt()).sign(&scene.attacker.key)
}

/// Malleates `R ‖ s` into `R ‖ s + L`, which a verifier without a range check on `s` would accept.
fn plus_order(mut signature: [u8; 64]) -> [u8; 64] {
    let mut carry = 0u16;
    for (byte, order) in signature.iter_mut().skip(32).zip(ORDER) {
        let sum = u16::from(*byte) + u16::from(order) + carry;
        *byte = (sum & 0xff) as u8;
        carry = sum >> 8;
    }
    signature
}

/// Returns the signature with `R` the identity and `s` zero, which is valid for every message under
/// a small-order key.
fn identity_signature() -> [u8; 64] {
    let mut signature = [0; 64];
    signature.iter_mut().zip(IDENTITY).for_each(|(to, from)| *to = from);
    signature
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Hash;
    use kanjo_types::signature::{KeyKind, SecretKey, is_key, verify};

    #[test]
    fn a_malleated_signature_is_rejected() {
        let key = SecretKey::from_seed(KeyKind::Ed25519, [5; 32]).expect("a key");
        let digest = Hash([9; 32]);
        let signature = key.sign(&digest);
        let second = plus_order(signature);
        assert!(verify(&key.public(), &digest, &signature));
        assert_ne!(signature, second);
        assert!(!verify(&key.public(), &digest, &second));
        assert_eq!(plus_order([0; 64])[32..], ORDER);
    }

    #[test]
    fn the_identity_is_not_a_valid_key_and_its_signature_fits_no_real_key() {
        assert!(!is_key(&PublicKey::Ed25519(IDENTITY)));
        // The reason for rejecting it: anyone could sign for a user with this key.
        let open = PublicKey::Ed25519(IDENTITY);
        assert!(verify(&open, &Hash([3; 32]), &identity_signature()));
        let key = SecretKey::from_seed(KeyKind::Ed25519, [5; 32]).expect("a key");
        assert!(!verify(&key.public(), &Hash([3; 32]), &identity_signature()));
    }
}
