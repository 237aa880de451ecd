//! Agreements between two banks, under which their deposit tokens are exchanged at par.
//! `docs/concepts/interbank.md` specifies the rules.
//!
//! Each bank has a row of its own for each other bank, so that one range of keys proves its whole
//! position.
//!
//! # Invariants
//! - What one row has `sent`, the other has `received`.
//! - A token's supply is what its issuer has issued, plus all that its rows have received, less all
//!   that they have sent.

use crate::amount::{Amount, SignedAmount};
use crate::field::FieldResult;
use crate::id::{NettingId, TokenId, UserId, WalletId};
use crate::money::WAITING_MAX;
use crate::outcome::Refusal;
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// The most tokens that a wallet can name as those of its bank.
pub const BANKS_MAX: usize = 8;

/// The bank that is on record for a wallet.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct WalletBankRecord {
    /// The wallet.
    pub wallet: WalletId,
    /// Version and hash links.
    pub links: Links,
    /// The deposit tokens in which the wallet is paid, in order of preference. It is empty if the
    /// owner has withdrawn the name.
    pub tokens: Vec<TokenId>,
}

pub(crate) fn check_banks(tokens: &[TokenId]) -> FieldResult {
    let is_repeated = |(index, token)| tokens.iter().take(index).any(|it| it == token);
    if tokens.len() > BANKS_MAX || tokens.iter().enumerate().any(is_repeated) {
        return Err((Refusal::InvalidInterbank, "tokens"));
    }
    Ok(())
}

/// How one bank pays what it owes another.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum SettlementMode {
    /// With each payment, in the same transaction.
    Immediate,
    /// In a round that the ledger computes, when one of the banks asks for it.
    Netting,
    /// In this confidential netting. The banks' terminals record the obligations, and the creditor
    /// confirms what a round has settled.
    Confidential(NettingId),
}

/// What a bank has agreed to with another. Payments need both banks' terms, with the same
/// settlement token and mode.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct InterbankTerms {
    /// If false, only reversals pass, in either direction. What is owed can still be settled.
    pub enabled: bool,
    /// The most that the other bank may owe this one, net, beyond what it has prefunded; at most
    /// 2¹⁰⁶. With immediate settlement, it limits each payment. In a confidential netting, nothing
    /// is offset against it. Reversals can use twice this amount.
    #[serde(rename = "limit_minor")]
    pub limit: Amount,
    /// The token in which the banks settle.
    pub settlement_token: TokenId,
    /// The wallet from and to which this bank settles.
    pub wallet: WalletId,
    /// How the banks settle.
    pub mode: SettlementMode,
}

impl InterbankTerms {
    /// Returns whether both terms settle in the same way.
    #[must_use]
    pub fn settle_like(&self, other: &Self) -> bool {
        (self.settlement_token, self.mode) == (other.settlement_token, other.mode)
    }

    pub(crate) fn check(&self, token: TokenId, other: TokenId) -> FieldResult {
        check_other_token(token, other, "other")?;
        check_other_token(token, self.settlement_token, "terms.settlement_token")?;
        check_other_token(other, self.settlement_token, "terms.settlement_token")?;
        if self.limit > WAITING_MAX {
            Err((Refusal::InvalidInterbank, "terms.limit"))
        } else {
            Ok(())
        }
    }
}

pub(crate) fn check_other_token(
    token: TokenId,
    other: TokenId,
    field: &'static str,
) -> FieldResult {
    if token == other { Err((Refusal::InvalidInterbank, field)) } else { Ok(()) }
}

/// All payments so far in one direction between two banks.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
pub struct InterbankFlow {
    /// Their sum.
    #[serde(rename = "total_minor")]
    pub total: Amount,
    /// The part of the sum that the banks have settled.
    #[serde(rename = "settled_minor")]
    pub settled: Amount,
}

impl InterbankFlow {
    /// Returns what is not settled yet.
    #[must_use]
    pub fn outstanding(self) -> Amount {
        Amount(self.total.0.saturating_sub(self.settled.0))
    }
}

/// One bank's side of its agreement with another.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct InterbankRecord {
    /// This bank's token.
    pub token: TokenId,
    /// The other bank's token.
    pub other: TokenId,
    /// Version and hash links.
    pub links: Links,
    /// This bank's terms.
    pub terms: InterbankTerms,
    /// The issuers who signed the terms, and the owner of the settlement wallet.
    pub signers: Vec<UserId>,
    /// How often they had revoked their standing authority by then. A later revocation voids the
    /// terms.
    pub revocations: u64,
    /// The payments to the other bank's customers.
    pub sent: InterbankFlow,
    /// The payments from them.
    pub received: InterbankFlow,
    /// What is on hold in this bank's settlement wallet for the other bank. This one may owe that
    /// much more than the other's limit, and the other can draw on it.
    #[serde(rename = "prefunded_minor")]
    pub prefunded: Amount,
}

impl InterbankRecord {
    /// Returns what the other bank owes this one, net. It is negative if this one is the debtor.
    #[must_use]
    pub fn unsettled(&self) -> SignedAmount {
        SignedAmount::between(self.sent.outstanding().0, self.received.outstanding().0)
    }

    /// Returns all that was received less all that was sent, whether settled or not. It is this
    /// agreement's share of the token's supply.
    #[must_use]
    pub fn net_position(&self) -> SignedAmount {
        SignedAmount::between(self.sent.total.0, self.received.total.0)
    }
}

impl RowKey {
    /// Returns the key of the side of `token` in its agreement with `other`.
    #[must_use]
    pub fn interbank(token: TokenId, other: TokenId) -> Self {
        Self::padded([&token.0.to_be_bytes(), &other.0.to_be_bytes()])
    }
}
