//! The operations on zone money, and orders: payments that a business zone accepts and the
//! financial zone settles.

use crate::amount::Amount;
use crate::field::{
    FieldResult, ValidationError, ValidationResult, check_each, check_payment, check_positive,
    check_reference, check_token,
};
use crate::id::{ClientId, TokenId, UserId, WalletId};
use crate::money::Leg;
use crate::outcome::Refusal;
use crate::zone::payload::OrderPayload;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of legs of goods in an order.
pub const GOODS_MAX: usize = 16;
/// Maximum number of bindings in one `sync` operation.
pub const SYNCS_MAX: usize = 1_024;

/// The receiver of an order, by its id in the financial zone.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Payee {
    /// The zone wallet of this user in the same zone. The money stays in the zone.
    User(UserId),
    /// An ordinary wallet. The money leaves the zone.
    Wallet(WalletId),
}

/// Identifies a binding within its zone.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct BindingId {
    /// The owner of the zone wallet.
    pub owner: UserId,
    /// The token.
    pub token: TokenId,
}

/// An operation on zone money. `mirror_token` and `order` are for a business zone, the others for
/// the financial zone.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self", tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub enum ZoneOperation {
    /// Allows or disallows a token in a business zone. Signed by the issuer.
    Allow {
        /// The client of the business zone.
        client: ClientId,
        /// The token.
        token: TokenId,
        /// If false, holders can only recall.
        allowed: bool,
    },
    /// Binds a wallet to a zone, and opens its owner's zone wallet if necessary. Signed by the
    /// owner, who thereby lets that zone spend whatever the zone wallet holds in this token.
    Bind {
        /// The client of the business zone.
        client: ClientId,
        /// The token.
        token: TokenId,
        /// The wallet that charges will come from and recalls will go to, until it is unbound.
        home: WalletId,
    },
    /// Moves money from the home wallet to the zone wallet, without a fee. Signed by the owner.
    Charge {
        /// The client of the business zone.
        client: ClientId,
        /// The token.
        token: TokenId,
        /// The owner of both wallets.
        owner: UserId,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// Moves money back to the home wallet, without a fee or the business zone's consent. Signed
    /// by the owner. A contract's money is recalled by its custodian, once the zone is out of use.
    Recall {
        /// The client of the business zone.
        client: ClientId,
        /// The token.
        token: TokenId,
        /// The owner of both wallets.
        owner: UserId,
        /// The amount; the whole balance if absent.
        #[serde(rename = "amount_minor", default)]
        amount: Option<Amount>,
    },
    /// Sends a sync for each of these bindings that is due, while there are free slots. Anyone may
    /// submit this.
    Sync {
        /// The client of the business zone.
        client: ClientId,
        /// 1 … [`SYNCS_MAX`] bindings.
        bindings: Vec<BindingId>,
    },
    /// Creates the mirror of a financial zone's token. If it exists with this symbol, name and
    /// number of decimals, only sets `wallets_max`. Signed by those who register clients.
    MirrorToken {
        /// The client of the financial zone.
        client: ClientId,
        /// The token's id in the financial zone.
        origin: TokenId,
        /// Short name that is unique in this ledger.
        symbol: String,
        /// Long name.
        name: String,
        /// Decimal places, which must be those of the original.
        decimals: u8,
        /// Maximum number of mirror wallets in this token.
        wallets_max: u32,
    },
    /// Holds mirror money and goods, and orders the financial zone to pay. Signed by the payer's
    /// mirror user and by the owners of the goods. The order's id is derived from the transaction
    /// and this operation.
    Order {
        /// The mirror token.
        token: TokenId,
        /// The payer, by its id in the financial zone.
        payer: UserId,
        /// The receiver.
        payee: Payee,
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
        /// The greatest fee that the payer accepts. It is held with the amount.
        #[serde(rename = "max_fee_minor", default)]
        max_fee: Amount,
        /// Payment reference of at most 64 bytes. It is public and permanent in both zones.
        #[serde(default)]
        reference: String,
        /// At most [`GOODS_MAX`] payments in this ledger's own tokens, which are made if and only
        /// if the financial zone pays.
        #[serde(default)]
        goods: Vec<Leg>,
    },
    /// Recalls all that the zone wallet holds, and ends the zone's right to spend from it or pay to
    /// it. Signed by the owner, who can bind it again.
    Unbind {
        /// The client of the business zone.
        client: ClientId,
        /// The token.
        token: TokenId,
        /// The owner of both wallets.
        owner: UserId,
    },
    /// Lets the contracts of a business zone hold a token that was allowed there. Signed by the
    /// issuer and by the owner of the custodian wallet.
    AllowContracts {
        /// The client of the business zone.
        client: ClientId,
        /// The token.
        token: TokenId,
        /// The home wallet of all those contracts. Its freezes, approval and limits apply to them,
        /// and their money is recalled to it if the zone fails.
        custodian: WalletId,
        /// Maximum number of contracts. Those that hold the token already are not affected.
        contracts_max: u32,
    },
}

crate::compiled_once!(ZoneOperation);

/// A leg of goods that an order holds.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ReservedLeg {
    /// The payment.
    pub leg: Leg,
    /// The fee in the leg's token, which is held with it.
    #[serde(rename = "fee_minor")]
    pub fee: Amount,
    /// The receiver of the fee, if the token has one.
    pub fee_receiver: Option<WalletId>,
}

/// Where an order's mirror money comes from and goes to. Only facades use other kinds than the
/// first, and account for what these leave on hold.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum OrderKind {
    /// From balance to balance.
    Payment,
    /// To a contract, where it arrives on hold.
    Prepayment,
    /// From a contract, where it stays on hold if the order is refused.
    Payout,
    /// A payout of money that is already on hold.
    HeldPayout,
}

/// What an order holds in the business zone, besides its payload. It is kept with the packet.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct OrderReservation {
    /// The mirror token.
    pub token: TokenId,
    /// The payer's mirror user.
    pub payer: UserId,
    /// The payee's mirror user, unless the money leaves the zone.
    pub payee: Option<UserId>,
    /// Ledger time at which the order was accepted.
    pub accepted_ms: u64,
    /// The goods.
    pub goods: Vec<ReservedLeg>,
    /// The kind of order.
    pub kind: OrderKind,
}

fn check_order(payer: UserId, payee: Payee, amount: &Amount, reference: &str) -> FieldResult {
    check_positive(amount)?;
    if payee == Payee::User(payer) {
        return Err((Refusal::SameWallet, "payee"));
    }
    check_reference(reference)
}

impl Payee {
    fn is_user(self) -> bool {
        matches!(self, Self::User(_))
    }
}

impl OrderPayload {
    /// Returns whether an honest business zone could have sent this order.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        check_order(self.payer, self.payee, &self.amount, &self.reference).is_ok()
            && self.payee_token.is_none_or(|it| it != self.token && self.payee.is_user())
            && (!self.is_from_contract || self.max_fee < self.amount)
    }

    /// Returns what leaves the payer if the fee is `fee`, or `None` on overflow.
    #[must_use]
    pub fn paid(&self, fee: Amount) -> Option<Amount> {
        if self.is_from_contract { Some(self.amount) } else { self.amount.checked_add(fee) }
    }

    /// Returns what reaches the payee if the fee is `fee`.
    #[must_use]
    pub fn received(&self, fee: Amount) -> Amount {
        Amount(self.amount.0.saturating_sub(if self.is_from_contract { fee.0 } else { 0 }))
    }

    /// Returns the user to whose mirror wallet the delivery moves the money. Otherwise the delivery
    /// redeems it, and a payee in the zone gets the token of its own bank with the next sync.
    #[must_use]
    pub fn mirrored_payee(&self) -> Option<UserId> {
        match self.payee {
            Payee::User(user) => self.payee_token.is_none().then_some(user),
            Payee::Wallet(_) => None,
        }
    }
}

impl ZoneOperation {
    pub(crate) fn validate(&self) -> ValidationResult {
        match self {
            Self::Allow { .. }
            | Self::AllowContracts { .. }
            | Self::Bind { .. }
            | Self::Unbind { .. } => Ok(()),
            Self::Charge { amount, .. } => Ok(check_positive(amount)?),
            Self::Recall { amount, .. } => Ok(amount.as_ref().map_or(Ok(()), check_positive)?),
            Self::Sync { bindings, .. } => match bindings.len() {
                1..=SYNCS_MAX => Ok(()),
                _ => Err(ValidationError::new(Refusal::InvalidZoneMoney, "bindings")),
            },
            Self::MirrorToken { symbol, name, decimals, .. } => {
                Ok(check_token(symbol, name, *decimals)?)
            }
            Self::Order { payer, payee, amount, reference, goods, .. } => {
                check_order(*payer, *payee, amount, reference)?;
                if goods.len() > GOODS_MAX {
                    return Err(ValidationError::new(Refusal::InvalidZoneMoney, "goods"));
                }
                check_each(goods, "goods", |leg| {
                    check_payment(leg.from, leg.to, &leg.amount, &leg.reference)
                })
            }
        }
    }
}
