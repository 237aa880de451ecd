//! Tests that every batch backend agrees with single verification.

use super::*;
use curve25519_dalek::constants::EIGHT_TORSION;
use curve25519_dalek::{EdwardsPoint, Scalar};
use ed25519_zebra::SigningKey;
use proptest::prelude::*;
use sha2::{Digest as _, Sha512};

pub(crate) fn signed(number: u64) -> Signed {
    let mut seed = [7; 32];
    seed[..8].copy_from_slice(&number.to_le_bytes());
    let key = SigningKey::from(seed);
    let message = *blake3::hash(&seed).as_bytes();
    Signed {
        key: VerificationKeyBytes::from(&key).into(),
        message,
        signature: key.sign(&message).to_bytes(),
    }
}

/// Verifies `items` one by one and with every batch backend this CPU supports, asserts that all
/// agree, and returns the results.
fn results(items: &[Signed]) -> Vec<bool> {
    let singly: Vec<bool> = items.iter().map(verify).collect();
    assert_eq!(portable(items), singly);
    assert_eq!(verify_batch(items), singly);
    #[cfg(target_arch = "x86_64")]
    for backend in &simd::BACKENDS {
        // The second call hits the key cache.
        for results in
            [backend.verify(items, &[]), backend.verify(items, &[])].into_iter().flatten()
        {
            assert_eq!(results, singly, "SIMD backends must also be correct for small batches");
        }
    }
    singly
}

#[test]
fn good_signatures_pass_in_batches_of_all_sizes() {
    let items: Vec<Signed> = (0..130).map(signed).collect();
    for size in [0, 1, 7, 8, 9, 15, 16, 17, 63, 64, 65, 130] {
        assert!(results(&items[..size]).iter().all(|good| *good), "{size}");
    }
}

#[test]
fn a_bad_signature_is_found_wherever_it_is() {
    let good: Vec<Signed> = (0..40).map(signed).collect();
    for at in 0..good.len() {
        let mut items = good.clone();
        items[at].message[at % 32] ^= 1 << (at % 8);
        let results = results(&items);
        assert!(results.iter().enumerate().all(|(number, good)| *good == (number != at)), "{at}");
    }
}

#[test]
fn a_bad_signature_is_found_among_thousands() {
    // With four lanes, this size uses the wide window, and the bisected ranges use the narrow one.
    let mut items: Vec<Signed> = (0..4_200).map(signed).collect();
    assert!(results(&items).iter().all(|good| *good));
    items[4_099].signature[40] ^= 1;
    let wrong = results(&items).iter().position(|good| !*good);
    assert_eq!(wrong, Some(4_099));
}

#[test]
fn coefficients_depend_on_every_signature() {
    let coefficient = |changed: usize| {
        let (mut items, mut bytes) = (vec![signed(0); 2 * CHUNK + 2], [0; 16]);
        items[changed].signature[63] ^= 1;
        coefficients(&items).fill(&mut bytes);
        bytes
    };
    let all: std::collections::BTreeSet<_> = (0..2 * CHUNK + 2).map(coefficient).collect();
    assert_eq!(all.len(), 2 * CHUNK + 2);
}

#[test]
fn two_errors_that_cancel_out_are_detected() {
    assert_do_not_cancel(3, 9);
    assert_do_not_cancel(3, CHUNK + 3);
}

fn assert_do_not_cancel(first: usize, second: usize) {
    // Raise one s by as much as the other is lowered. A sum without random coefficients would not
    // notice.
    let mut items: Vec<Signed> = (0..).take(second + 7).map(signed).collect();
    let s = |signed: &Signed| {
        let bytes = signed.signature[32..].try_into().unwrap_or_default();
        Scalar::from_bytes_mod_order(bytes)
    };
    let (a, b) = (s(&items[first]), s(&items[second]));
    let one = Scalar::ONE;
    items[first].signature[32..].copy_from_slice((a + one).as_bytes());
    items[second].signature[32..].copy_from_slice((b - one).as_bytes());
    let results = results(&items);
    assert_eq!(results.iter().filter(|good| !**good).count(), 2);
}

/// Returns all small-order encodings that ZIP 215 accepts, some that it does not, and values around
/// p.
fn edge_case_encodings() -> Vec<[u8; 32]> {
    let mut all: Vec<[u8; 32]> =
        EIGHT_TORSION.iter().map(|point| point.compress().to_bytes()).collect();
    for low in 0..=255 {
        // Values just below 2²⁵⁵. Those of p and above are non-canonical encodings of small
        // numbers.
        let mut encoding = [0xff; 32];
        (encoding[0], encoding[31]) = (low, 0x7f);
        all.push(encoding);
        let mut encoding = [0; 32];
        encoding[0] = low;
        all.push(encoding);
    }
    let signs = all.clone().into_iter().map(|mut encoding| {
        encoding[31] ^= 0x80;
        encoding
    });
    all.extend(signs);
    all
}

#[test]
fn small_order_and_non_canonical_points_match_single_verification() {
    let mut torsion: Vec<[u8; 32]> = edge_case_encodings()
        .into_iter()
        .filter(|encoding| {
            let point = curve25519_dalek::edwards::CompressedEdwardsY(*encoding).decompress();
            point.is_some_and(|point| point.is_small_order())
        })
        .collect();
    torsion.sort_unstable();
    torsion.dedup();
    assert_eq!(torsion.len(), 14, "RFC 8032 has 8, ZIP 215 has 6 more");
    let items: Vec<Signed> = torsion
        .iter()
        .flat_map(|key| torsion.iter().map(move |r| (*key, *r)))
        .map(|(key, r)| {
            // With s = 0, every such pair is valid for any message.
            let mut signature = [0; 64];
            signature[..32].copy_from_slice(&r);
            Signed { key, message: *b"a message that nobody ever signd", signature }
        })
        .collect();
    assert!(results(&items).iter().all(|good| *good));
}

#[test]
fn invalid_encodings_fail_only_their_own_signature() {
    let encodings = edge_case_encodings();
    for (number, pair) in encodings.chunks(64).enumerate() {
        let mut items: Vec<Signed> = (0..64).map(signed).collect();
        for (item, encoding) in items.iter_mut().zip(pair) {
            if number % 2 == 0 {
                item.key = *encoding;
            } else {
                item.signature[..32].copy_from_slice(encoding);
            }
        }
        results(&items);
    }
}

#[test]
fn non_canonical_s_is_rejected() {
    let mut items: Vec<Signed> = (0..16).map(signed).collect();
    // Adding the group order to s gives the same point but a different signature.
    let order = [
        0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde,
        0x14, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
    ];
    let mut over = 0;
    for (byte, added) in items[5].signature[32..].iter_mut().zip(order) {
        let sum = u16::from(*byte) + added + over;
        (*byte, over) = (sum as u8, sum >> 8);
    }
    let results = results(&items);
    assert!(!results[5]);
    assert_eq!(results.iter().filter(|good| **good).count(), 15);
}

#[test]
fn caching_does_not_change_key_validity() {
    let keys: Vec<[u8; 32]> = edge_case_encodings()
        .into_iter()
        .chain((0..40).map(|number| signed(1_000 + number).key))
        .collect();
    let are_keys = || keys.iter().map(is_key).collect::<Vec<bool>>();
    let before = are_keys();
    cache_keys(&keys);
    assert_eq!(are_keys(), before);
    assert!(before.contains(&false) && before.ends_with(&[true; 40]));
    // A single key is cached as well.
    let alone = signed(2_000).key;
    cache_keys(&[alone]);
    assert_eq!(cached_key_x(&alone).is_some(), cached_key_x(&keys[keys.len() - 1]).is_some());
}

/// Returns p − x, the x-coordinate of the negated point.
fn negated(x: &[u8]) -> [u8; 32] {
    let mut out = [0xff_u8; 32];
    (out[0], out[31]) = (0xed, 0x7f);
    let mut borrowed = false;
    for (byte, x) in out.iter_mut().zip(x) {
        let (some, first) = byte.overflowing_sub(*x);
        let (rest, second) = some.overflowing_sub(u8::from(borrowed));
        (*byte, borrowed) = (rest, first || second);
    }
    out
}

#[test]
fn key_hints_never_change_a_result() {
    let mut items: Vec<Signed> = (6_000..6_067).map(signed).collect();
    items[7].message[0] ^= 1;
    let expected = results(&items);
    let right: Vec<Option<X>> = items.iter().map(|signed| cached_key_x(&signed.key)).collect();
    // All `None` on CPUs without a SIMD backend.
    assert!([0, items.len()].contains(&right.iter().flatten().count()));
    let opposite = right.iter().map(|x| x.map(|x| negated(&x))).collect();
    let few = right.iter().enumerate().map(|(at, x)| x.filter(|_| at % 3 == 0)).collect();
    let others = [[5; 32], [0; 32], [0xff; 32]].map(|x| vec![Some(x); items.len()]);
    let short = right[..9].to_vec();
    for xs in others.into_iter().chain([opposite, few, short, right]) {
        assert_eq!(verify_batch_with_hints(&items, &xs), expected);
    }
}

/// Returns a signature that would be valid if the key were negated.
fn valid_if_negated() -> Signed {
    let (a, r) = (Scalar::from(70_001u32), Scalar::from(70_002u32));
    let [key, point] = [a, r].map(|number| EdwardsPoint::mul_base(&number).compress().0);
    let message = [3; 32];
    let k = Sha512::digest([point, key, message].as_flattened());
    let k = Scalar::from_bytes_mod_order_wide(&k.into());
    let s = r - k * a;
    let mut signature = [0; 64];
    signature.copy_from_slice([point, s.to_bytes()].as_flattened());
    Signed { key, message, signature }
}

#[test]
fn a_negated_hint_does_not_validate_a_forgery() {
    let mut items: Vec<Signed> = (7_100..7_164).map(signed).collect();
    items[9] = valid_if_negated();
    let expected: Vec<bool> = (0..items.len()).map(|at| at != 9).collect();
    assert_eq!(results(&items), expected);
    let mut xs: Vec<Option<X>> = items.iter().map(|signed| cached_key_x(&signed.key)).collect();
    xs[9] = xs[9].map(|x| negated(&x));
    assert_eq!(verify_batch_with_hints(&items, &xs), expected);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn random_corruptions_match_single_verification(
        start in any::<u64>(),
        changes in prop::collection::vec((0usize..40, 0usize..128, any::<u8>()), 0..12),
    ) {
        let mut items: Vec<Signed> = (0..40).map(|at| signed(start.wrapping_add(at))).collect();
        for (item, byte, change) in changes {
            let item = &mut items[item];
            match byte {
                0..32 => item.key[byte] ^= change,
                32..64 => item.message[byte - 32] ^= change,
                _ => item.signature[byte - 64] ^= change,
            }
        }
        results(&items);
    }
}

#[test]
fn a_run_of_invalid_signatures_takes_few_batch_checks() {
    let items = vec![Signed { key: [1; 32], message: [2; 32], signature: [0xff; 64] }; 1_024];
    let mut checks = 0;
    let results = bisect(&items, |_, _| {
        checks += 1;
        false
    });
    assert!(!results.contains(&true) && checks <= 10, "{checks} batch checks");
}
