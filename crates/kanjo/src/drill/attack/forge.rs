//! Forged payments: other people's money, without their signature over it.

use super::scene::{LOOT, Scene, VALID_FOR, frame, transfer};
use super::tally::{Tally, Until};
use super::wire::{Shot, hammer, submit};
use crate::fail::Done;
use kanjo_client::Draft;
use kanjo_types::access::KeySignature;
use kanjo_types::{Access, Amount, Operation, PublicKey, SignedTransaction, UserId};

/// What is to be stolen each time.
const AMOUNT: u128 = 1_000;
/// Payments of each kind, all different; they are sent in turn.
const VARIANTS: usize = 64;
/// The order of Ed25519's group, L, little-endian.
const ORDER: [u8; 32] = [
    0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14,
    0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
];
/// The encoding of the neutral point. As a key it would let anybody sign.
const NEUTRAL: [u8; 32] = [
    1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
];

/// Sends them all to all nodes.
pub fn run(scene: &Scene, until: &Until) -> Done<Tally> {
    let shots: Vec<Shot> = (0..VARIANTS).flat_map(|_| forged(scene)).collect();
    Ok(hammer(&scene.apis(), until, &shots)?.nothing_done())
}

fn forged(scene: &Scene) -> [Shot; 6] {
    let shot = |sent, signed: &SignedTransaction| Shot::new(sent, submit(&frame(signed)));
    let mut other_amount = scene.of_victim(1);
    if let Some(Operation::Transfer { amount, .. }) = other_amount.body.operations.first_mut() {
        *amount = Amount(AMOUNT);
    }
    let mut second_form = scene.of_victim(AMOUNT);
    for signed in &mut second_form.signatures {
        signed.signature = plus_order(signed.signature);
    }
    let mut for_nobody = scene.of_victim(AMOUNT);
    for_nobody.signatures = vec![KeySignature { key: 0, signature: neutral_signature() }].into();
    let access = Access::Single(PublicKey::Ed25519(NEUTRAL));
    let open_key = Operation::CreateUser { access, number: scene.salt() };
    [
        shot("the victim's payment, signed by the attacker", &theft(scene, scene.victim.user)),
        shot("the victim's money, ordered by the attacker", &theft(scene, scene.attacker.user)),
        shot("an amount changed after the victim signed", &other_amount),
        shot("a signature of the victim in its second form, s + L", &second_form),
        shot("a signature made of points of small order", &for_nobody),
        shot("a key for which anybody can sign", &signed(scene, scene.attacker.user, open_key)),
    ]
}

/// A payment out of the victim's wallet, signed by the attacker in the name of `author`.
fn theft(scene: &Scene, author: UserId) -> SignedTransaction {
    let (from, to) = (scene.victim.wallet(0), scene.attacker.wallet(LOOT));
    signed(scene, author, transfer(from, to, AMOUNT))
}

fn signed(scene: &Scene, author: UserId, operation: Operation) -> SignedTransaction {
    let draft = Draft::new(scene.chain, author).operation(operation).valid_for(VALID_FOR);
    draft.body_with_salt(scene.salt()).sign(&scene.attacker.key)
}

/// The same signature as a careless check sees it: `R ‖ s + L` instead of `R ‖ s`.
fn plus_order(mut signature: [u8; 64]) -> [u8; 64] {
    let mut carry = 0u16;
    for (byte, order) in signature.iter_mut().skip(32).zip(ORDER) {
        let sum = u16::from(*byte) + u16::from(order) + carry;
        *byte = (sum & 0xff) as u8;
        carry = sum >> 8;
    }
    signature
}

/// `R` is the neutral point and `s` is zero: right for every message if the key is of small order.
fn neutral_signature() -> [u8; 64] {
    let mut signature = [0; 64];
    signature.iter_mut().zip(NEUTRAL).for_each(|(to, from)| *to = from);
    signature
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_types::Hash;
    use kanjo_types::signature::{KeyKind, SecretKey, is_key, verify};

    #[test]
    fn the_second_form_is_another_signature_that_is_refused() {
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
    fn the_neutral_point_is_no_key_and_signs_for_no_other() {
        assert!(!is_key(&PublicKey::Ed25519(NEUTRAL)));
        // This is why: whoever had it as a key would be open to all.
        let open = PublicKey::Ed25519(NEUTRAL);
        assert!(verify(&open, &Hash([3; 32]), &neutral_signature()));
        let key = SecretKey::from_seed(KeyKind::Ed25519, [5; 32]).expect("a key");
        assert!(!verify(&key.public(), &Hash([3; 32]), &neutral_signature()));
    }
}
