//! Pedersen commitments on ristretto255, and range proofs that a committed amount is not negative
//! (Bulletproofs, Bünz et al. 2018).
//!
//! A commitment to `value` under `blinding` is `value·G + blinding·H`. It is perfectly hiding, and
//! binding under the discrete logarithm assumption. Commitments are additively homomorphic: a sum
//! of commitments commits to the sum of the values.

use borsh::{BorshDeserialize, BorshSerialize};
use bulletproofs::{BulletproofGens, PedersenGens, RangeProof};
use curve25519_dalek_4::constants::RISTRETTO_BASEPOINT_TABLE;
use curve25519_dalek_4::montgomery::MontgomeryPoint;
use curve25519_dalek_4::ristretto::{CompressedRistretto, RistrettoBasepointTable, RistrettoPoint};
use curve25519_dalek_4::scalar::Scalar;
use curve25519_dalek_4::traits::Identity;
use kanjo_types::Hash;
pub use kanjo_types::netting::{Commitment, EncryptedOpening};
use merlin::Transcript;
use rand_chacha_03::ChaCha20Rng;
use rand_chacha_03::rand_core::SeedableRng;
use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::sync::OnceLock;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

/// Bit width of range proofs.
const BITS: usize = 64;
/// Size of a range proof in bytes: 2·log₂(64) + 9 scalars and points of 32 bytes each.
pub const PROOF_BYTES: usize = 672;
const KEY_CONTEXT: &str = "kanjo netting 2026-12 secret of a pair";

/// A decompressed commitment, which supports addition and subtraction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sum(RistrettoPoint);

impl Default for Sum {
    fn default() -> Self {
        Self(RistrettoPoint::identity())
    }
}

impl Sum {
    /// Decompresses a commitment. Returns `None` if the bytes are not a valid point.
    #[must_use]
    pub fn decompress(commitment: &Commitment) -> Option<Self> {
        CompressedRistretto(commitment.0).decompress().map(Self)
    }

    /// Returns an unblinded commitment to a public amount.
    #[must_use]
    pub fn public(value: u64) -> Self {
        Self(&Scalar::from(value) * RISTRETTO_BASEPOINT_TABLE)
    }

    /// Returns the compressed encoding.
    #[must_use]
    pub fn commitment(&self) -> Commitment {
        Commitment(self.0.compress().to_bytes())
    }
}

impl Add for Sum {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self(self.0 + other.0)
    }
}

impl Sub for Sum {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self(self.0 - other.0)
    }
}

impl AddAssign for Sum {
    fn add_assign(&mut self, other: Self) {
        self.0 += other.0;
    }
}

impl SubAssign for Sum {
    fn sub_assign(&mut self, other: Self) {
        self.0 -= other.0;
    }
}

/// The secret value and blinding factor of a commitment.
#[derive(Clone, PartialEq, Eq)]
pub struct Opening {
    /// The amount.
    pub value: i128,
    blinding: Scalar,
}

impl fmt::Debug for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Opening(…)")
    }
}

impl Drop for Opening {
    fn drop(&mut self) {
        self.value.zeroize();
        self.blinding.zeroize();
    }
}

impl Opening {
    /// Returns the opening of a public amount, with a blinding factor of zero.
    #[must_use]
    pub fn public(value: u64) -> Self {
        Self { value: i128::from(value), blinding: Scalar::ZERO }
    }

    /// Assembles an opening. Returns `None` if `blinding` is not a canonical scalar.
    #[must_use]
    pub fn from_parts(value: u64, blinding: [u8; 32]) -> Option<Self> {
        let blinding = Option::from(Scalar::from_canonical_bytes(blinding))?;
        Some(Self { value: i128::from(value), blinding })
    }

    /// Returns the blinding factor. Whoever has it can verify the amount.
    #[must_use]
    pub fn blinding(&self) -> [u8; 32] {
        self.blinding.to_bytes()
    }

    /// Returns the commitment that this opens.
    #[must_use]
    pub fn sum(&self) -> Sum {
        let size = Scalar::from(self.value.unsigned_abs());
        let value = if self.value < 0 { -size } else { size };
        Sum(&value * RISTRETTO_BASEPOINT_TABLE + &self.blinding * blinding_table())
    }

    /// Returns the opening of the sum of both commitments.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        let blinding = self.blinding + other.blinding;
        Self { value: self.value + other.value, blinding }
    }

    /// Returns the opening of the difference of both commitments.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        let blinding = self.blinding - other.blinding;
        Self { value: self.value - other.value, blinding }
    }

    /// Proves in zero knowledge that the amount is in 0 … 2⁶⁴ − 1. The proof is valid only for
    /// `context`. `random` must be 32 random bytes. Returns `None` if the amount is out of range.
    #[must_use]
    pub fn prove(&self, context: &Hash, random: &[u8; 32]) -> Option<Proof> {
        let value = u64::try_from(self.value).ok()?;
        // Hedge the seed with the secrets, so that weak randomness does not leak them.
        let mut seed = blake3::Hasher::new_keyed(random);
        seed.update(self.blinding.as_bytes()).update(&value.to_le_bytes()).update(&context.0);
        let mut random = ChaCha20Rng::from_seed(*seed.finalize().as_bytes());
        let (gens, transcript) = (generators(), &mut transcript(context));
        let proven = RangeProof::prove_single_with_rng(
            &gens.0,
            &gens.1,
            transcript,
            value,
            &self.blinding,
            BITS,
            &mut random,
        );
        proven.ok().map(|(proof, _)| Proof(proof.to_bytes()))
    }
}

/// A range proof that a committed amount is in 0 … 2⁶⁴ − 1. Its length is [`PROOF_BYTES`].
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Proof(pub Vec<u8>);

impl Proof {
    /// Returns whether the proof is valid for `commitment` and `context`.
    #[must_use]
    pub fn check(&self, commitment: &Commitment, context: &Hash) -> bool {
        if self.0.len() != PROOF_BYTES {
            return false;
        }
        let Ok(proof) = RangeProof::from_bytes(&self.0) else { return false };
        // The verifier combines two equations with a random factor that the prover must not know in
        // advance. Deriving it from the proof keeps verification deterministic.
        let mut seed = blake3::Hasher::new();
        seed.update(&commitment.0).update(&context.0).update(&self.0);
        let mut random = ChaCha20Rng::from_seed(*seed.finalize().as_bytes());
        let (gens, transcript) = (generators(), &mut transcript(context));
        let value = CompressedRistretto(commitment.0);
        let checked =
            proof.verify_single_with_rng(&gens.0, &gens.1, transcript, &value, BITS, &mut random);
        checked.is_ok()
    }
}

fn transcript(context: &Hash) -> Transcript {
    let mut transcript = Transcript::new(b"kanjo netting range 1");
    transcript.append_message(b"context", &context.0);
    transcript
}

fn generators() -> &'static (BulletproofGens, PedersenGens) {
    static CACHED: OnceLock<(BulletproofGens, PedersenGens)> = OnceLock::new();
    CACHED.get_or_init(|| (BulletproofGens::new(BITS, 1), PedersenGens::default()))
}

fn blinding_table() -> &'static RistrettoBasepointTable {
    static CACHED: OnceLock<Box<RistrettoBasepointTable>> = OnceLock::new();
    CACHED.get_or_init(|| Box::new(RistrettoBasepointTable::create(&generators().1.B_blinding)))
}

/// A secret shared by two parties, derived by X25519 key agreement.
#[derive(Clone, Zeroize, ZeroizeOnDrop)]
pub struct PairSecret([u8; 32]);

impl fmt::Debug for PairSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PairSecret(…)")
    }
}

impl PairSecret {
    /// Returns the X25519 public key for `secret`.
    #[must_use]
    pub fn public(secret: &[u8; 32]) -> [u8; 32] {
        MontgomeryPoint::mul_base_clamped(*secret).to_bytes()
    }

    /// Derives the secret shared with the owner of the public key `other`, for one `context`.
    /// Returns `None` if that key has small order, which would make the secret predictable.
    #[must_use]
    pub fn agree(secret: &[u8; 32], other: &[u8; 32], context: &Hash) -> Option<Self> {
        let mut shared = MontgomeryPoint(*other).mul_clamped(*secret).to_bytes();
        if shared == [0; 32] {
            return None;
        }
        let mut hasher = blake3::Hasher::new_derive_key(KEY_CONTEXT);
        hasher.update(&shared).update(&context.0);
        shared.zeroize();
        Some(Self(*hasher.finalize().as_bytes()))
    }

    /// Derives an opening that both parties compute identically. The blinding factor depends on the
    /// shared secret and `label`, which must differ whenever the amount does.
    #[must_use]
    pub fn opening(&self, value: i128, label: &[u8]) -> Opening {
        let mut wide = [0; 64];
        blake3::Hasher::new_keyed(&self.0).update(label).finalize_xof().fill(&mut wide);
        let blinding = Scalar::from_bytes_mod_order_wide(&wide);
        wide.zeroize();
        Opening { value, blinding }
    }

    /// Encrypts an opening, or returns `None` if its amount is not in 0 … 2⁶⁴ − 1. The nonce is the
    /// commitment, so two different openings never share a key stream.
    #[must_use]
    pub fn encrypt(&self, opening: &Opening) -> Option<EncryptedOpening> {
        let nonce = opening.sum().commitment();
        let (for_amount, blinding) = self.key_stream(&nonce, &opening.blinding());
        let amount = u64::try_from(opening.value).ok()?.wrapping_add(for_amount);
        Some(EncryptedOpening { nonce, amount, blinding: *blinding })
    }

    /// Decrypts an opening. Returns `None` unless the result opens `commitment`.
    #[must_use]
    pub fn decrypt(
        &self,
        encrypted: &EncryptedOpening,
        commitment: &Commitment,
    ) -> Option<Opening> {
        let (for_amount, blinding) = self.key_stream(&encrypted.nonce, &encrypted.blinding);
        let opening = Opening::from_parts(encrypted.amount.wrapping_sub(for_amount), *blinding)?;
        (opening.sum().commitment() == *commitment).then_some(opening)
    }

    /// Returns the key stream for an amount, and `blinding` XOR the rest of the stream.
    fn key_stream(&self, nonce: &Commitment, blinding: &[u8; 32]) -> (u64, Zeroizing<[u8; 32]>) {
        let (mut for_amount, mut masked) = ([0; 8], Zeroizing::new([0; 32]));
        // A new account has no settlement, so its balance is public.
        if *nonce != Commitment::ZERO {
            let mut hasher = blake3::Hasher::new_keyed(&self.0);
            let mut stream = hasher.update(b"encrypted opening").update(&nonce.0).finalize_xof();
            stream.fill(&mut for_amount);
            stream.fill(masked.as_mut_slice());
        }
        masked.iter_mut().zip(blinding).for_each(|(to, from)| *to ^= from);
        (u64::from_le_bytes(for_amount), masked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn pair() -> PairSecret {
        let public = PairSecret::public(&[2; 32]);
        PairSecret::agree(&[1; 32], &public, &Hash([0; 32])).expect("a valid key")
    }

    #[test]
    fn the_shared_secret_is_specific_to_the_pair_and_context() {
        let (a, b, c) = ([1; 32], [2; 32], [3; 32]);
        let context = Hash([7; 32]);
        let agree = |mine: &[u8; 32], other: &[u8; 32], context: &Hash| {
            PairSecret::agree(mine, &PairSecret::public(other), context).expect("a valid key").0
        };
        assert_eq!(agree(&a, &b, &context), agree(&b, &a, &context));
        assert_ne!(agree(&a, &b, &context), agree(&c, &a, &context));
        assert_ne!(agree(&a, &b, &context), agree(&a, &b, &Hash([8; 32])));
        assert!(PairSecret::agree(&a, &[0; 32], &context).is_none(), "a point of small order");
    }

    #[test]
    fn a_proof_holds_for_one_commitment_and_one_purpose() {
        let (opening, purpose) = (pair().opening(5, b"x"), Hash([1; 32]));
        let proof = opening.prove(&purpose, &[9; 32]).expect("in range");
        assert_eq!(proof.0.len(), PROOF_BYTES);
        let commitment = opening.sum().commitment();
        assert!(proof.check(&commitment, &purpose));
        assert!(!proof.check(&commitment, &Hash([2; 32])));
        assert!(!proof.check(&pair().opening(6, b"x").sum().commitment(), &purpose));
        let mut other = proof.clone();
        other.0[100] ^= 1;
        assert!(!other.check(&commitment, &purpose));
        other.0.push(0);
        assert!(
            !other.check(&commitment, &purpose) && !Proof(Vec::new()).check(&commitment, &purpose)
        );
        for value in [-1, 1 << 64] {
            assert!(pair().opening(value, b"x").prove(&purpose, &[9; 32]).is_none());
        }
    }

    #[test]
    fn only_its_owner_decrypts_an_opening() {
        let opening = pair().opening(5, b"x");
        let (commitment, encrypted) = (opening.sum().commitment(), pair().encrypt(&opening));
        let encrypted = encrypted.expect("in range");
        assert!(encrypted.amount != 5 && encrypted.blinding != opening.blinding());
        assert_eq!(pair().decrypt(&encrypted, &commitment), Some(opening));
        let other = PairSecret([3; 32]);
        assert_eq!(other.decrypt(&encrypted, &commitment), None);
        let altered = EncryptedOpening { amount: encrypted.amount ^ 1, ..encrypted };
        assert_eq!(pair().decrypt(&altered, &commitment), None);
        let next = pair().encrypt(&pair().opening(5, b"y")).expect("in range");
        assert_ne!(next.amount, encrypted.amount, "an unchanged amount does not show");
    }

    /// A bank with a negative amount may try to substitute a proof for an amount that is in range.
    #[test]
    fn a_proof_for_another_amount_fails() {
        let purpose = Hash([1; 32]);
        let (short, pretended) = (pair().opening(-3, b"x"), pair().opening(3, b"x"));
        let proof = pretended.prove(&purpose, &[9; 32]).expect("in range");
        assert!(!proof.check(&short.sum().commitment(), &purpose));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn commitments_add_up_as_amounts_do(a in -(1i128 << 80)..(1i128 << 80), b in any::<i64>()) {
            let (a, b) = (pair().opening(a, b"a"), pair().opening(i128::from(b), b"b"));
            prop_assert_eq!(a.plus(&b).sum(), a.sum() + b.sum());
            prop_assert_eq!(a.minus(&b).sum(), a.sum() - b.sum());
            prop_assert_ne!(a.sum(), a.plus(&Opening::public(1)).sum());
            prop_assert_eq!(Sum::decompress(&a.sum().commitment()), Some(a.sum()));
        }
    }
}
