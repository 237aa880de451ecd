//! Compact log encoding of a simple transfer, which omits the bytes that all of them share.
//!
//! ```text
//! transfer := author:16 valid_until:8 salt:8 token:Compact from:16 to:16 amount:Compact
//!             length:Compact reference signature:64
//! ```
//! It applies to a transaction with one transfer, no idempotency key, and one signature, made by
//! the author's first key, which is not a passkey.

use super::{Compact, ReadResult, append_parts, invalid, take, take_count, take_value};
use crate::codec;
use crate::id::ChainId;
use crate::transaction::BODY_VERSION;

/// The bytes after the salt: an operation count of 1 and the tag of a transfer.
const TRANSFER: &[u8] = &[1, 0, 0, 0, 5];
/// The bytes after the reference: no idempotency key, a signature count of 1, key index 0 and no
/// assertion.
const SIGNED: &[u8] = &[0, 1, 0, 0, 0, 0, 0];
/// Offset of the author, which follows the version and the chain id.
const AUTHOR_OFFSET: usize = 33;

/// Appends a length of 0 and the compact form of a signed transaction. Returns `false` and appends
/// nothing if the transaction has no compact form.
pub(super) fn append(raw: &[u8], out: &mut Vec<u8>) -> bool {
    let Some(plain) = CompactTransfer::parse(raw) else { return false };
    out.push(0);
    out.extend_from_slice(plain.head);
    codec::append(&Compact(u128::from(plain.token)), out);
    out.extend_from_slice(plain.wallets);
    codec::append(&Compact(plain.amount), out);
    codec::append(&Compact(plain.reference.len() as u128), out);
    out.extend_from_slice(plain.reference);
    out.extend_from_slice(plain.signature);
    true
}

/// Returns whether a signed transaction has a compact form.
pub(super) fn is_compact(raw: &[u8]) -> bool {
    CompactTransfer::parse(raw).is_some()
}

/// Reads the compact form and appends the canonical bytes.
pub(super) fn read(input: &mut &[u8], chain: ChainId, out: &mut Vec<u8>) -> ReadResult<()> {
    let plain = CompactTransfer::read(input)?;
    let length =
        u32::try_from(plain.reference.len()).map_err(|_| invalid("the reference is too long"))?;
    let parts: [&[u8]; 11] = [
        &[BODY_VERSION],
        &chain.0.0,
        plain.head,
        TRANSFER,
        &plain.token.to_le_bytes(),
        plain.wallets,
        &plain.amount.to_le_bytes(),
        &length.to_le_bytes(),
        plain.reference,
        SIGNED,
        plain.signature,
    ];
    append_parts(parts, out);
    Ok(())
}

/// Skips the compact form.
pub(super) fn skip(input: &mut &[u8]) -> ReadResult<()> {
    CompactTransfer::read(input).map(|_| ())
}

/// The variable fields of a simple transfer.
struct CompactTransfer<'a> {
    /// Author, `valid_until_ms` and salt.
    head: &'a [u8],
    token: u32,
    /// The paying wallet, then the receiving wallet.
    wallets: &'a [u8],
    amount: u128,
    reference: &'a [u8],
    signature: &'a [u8],
}

impl<'a> CompactTransfer<'a> {
    /// Parses the canonical bytes of a transaction.
    fn parse(raw: &'a [u8]) -> Option<Self> {
        let (version, rest) = raw.split_at_checked(AUTHOR_OFFSET)?;
        let (head, rest) = rest.split_at_checked(32)?;
        let (token, rest) = rest.strip_prefix(TRANSFER)?.split_first_chunk()?;
        let (wallets, rest) = rest.split_at_checked(32)?;
        let (amount, rest) = rest.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let length = usize::try_from(u32::from_le_bytes(*length)).ok()?;
        let (reference, rest) = rest.split_at_checked(length)?;
        let signature = rest.strip_prefix(SIGNED)?;
        let is_compact = version.first() == Some(&BODY_VERSION) && signature.len() == 64;
        is_compact.then(|| Self {
            head,
            token: u32::from_le_bytes(*token),
            wallets,
            amount: u128::from_le_bytes(*amount),
            reference,
            signature,
        })
    }

    /// Reads the compact form.
    fn read(input: &mut &'a [u8]) -> ReadResult<Self> {
        let head = take(input, 32)?;
        let token = Compact::read_u32(input)?;
        let wallets = take(input, 32)?;
        let Compact(amount) = take_value(input)?;
        let length = take_count(input)?;
        let reference = take(input, length)?;
        Ok(Self { head, token, wallets, amount, reference, signature: take(input, 64)? })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{read_raw, skip_raw};
    use super::*;
    use crate::access::KeySignature;
    use crate::amount::Amount;
    use crate::hash::Hash;
    use crate::id::{TokenId, UserId, WalletId};
    use crate::transaction::{Operation, SignedTransaction, TransactionBody};
    use proptest::prelude::*;

    fn payment(amount: u128, reference: &str, key: u8, transfers: usize) -> Vec<u8> {
        let transfer = Operation::Transfer {
            token: TokenId(300),
            from: WalletId([1; 16]),
            to: WalletId([2; 16]),
            amount: Amount(amount),
            reference: reference.to_owned(),
        };
        let body = TransactionBody {
            version: BODY_VERSION,
            chain: ChainId(Hash([9; 32])),
            author: UserId([3; 16]),
            valid_until_ms: 1_700_000_000_000,
            salt: 4,
            operations: vec![transfer; transfers],
            idempotency_key: None,
        };
        let signatures = vec![KeySignature::new(key, [5; 64])];
        codec::to_bytes(&SignedTransaction { body, signatures })
    }

    #[test]
    fn only_one_transfer_signed_by_the_first_key_is_compact() {
        assert!(is_compact(&payment(1, "", 0, 1)));
        assert!(!is_compact(&payment(1, "", 1, 1)));
        assert!(!is_compact(&payment(1, "", 0, 2)));
        assert!(!is_compact(&payment(1, "", 0, 0)));
    }

    #[test]
    fn a_simple_transfer_stored_in_full_is_rejected() {
        let mut raw = payment(1, "", 0, 1);
        raw.drain(1..AUTHOR_OFFSET);
        let mut long = codec::to_bytes(&Compact(raw.len() as u128));
        long.append(&mut raw);
        let error = read_raw(&mut long.as_slice(), ChainId::default()).unwrap_err();
        assert!(error.to_string().contains("shorter form"), "{error}");
    }

    proptest! {
        #[test]
        fn a_compact_transfer_round_trips(amount in any::<u128>(), reference in ".{0,16}") {
            let raw = payment(amount, &reference, 0, 1);
            let mut short = Vec::new();
            prop_assert!(append(&raw, &mut short));
            let mut input = short.as_slice();
            prop_assert_eq!(read_raw(&mut input, ChainId(Hash([9; 32]))).unwrap(), raw);
            prop_assert!(input.is_empty());
            for end in 0..short.len() {
                prop_assert!(skip_raw(&mut &short[..end]).is_err(), "cut at {}", end);
            }
        }
    }
}
