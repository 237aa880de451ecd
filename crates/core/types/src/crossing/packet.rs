//! The packets of a channel, and their messages.

use super::SharedRules;
use crate::amount::Amount;
use crate::field::{check_positive, check_reference};
use crate::hash::{Hash, TAG_PACKET, digest_of};
use crate::id::{ClientId, PaymentId, TokenId, WalletId};
use crate::outcome::ResultCode;
use crate::posting::{Account, Item, Posting, PostingKind};
use crate::record::auxiliary::RefundRecord;
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of messages in a packet.
pub const PACKET_MESSAGES_MAX: usize = 256;

/// The fee that a payer has paid on its own ledger, and gets back with a returned payment.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct PaidFee {
    /// The amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The wallet that has received it.
    pub receiver: WalletId,
}

/// Money that the sending ledger has debited.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Credit {
    /// The posting that has debited it.
    pub id: PaymentId,
    /// Its kind.
    pub kind: PostingKind,
    /// The payer. An issuance has none, and neither has a reversal along a trail.
    pub from: Option<WalletId>,
    /// The payee. A redemption has none.
    pub to: Option<WalletId>,
    /// The amount.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
    /// The fee, if there was one.
    pub fee: Option<PaidFee>,
    /// The reference, or empty.
    pub reference: String,
    /// The item of the posting.
    pub item: Option<Item>,
    /// For a refund, the id that its payment has on the receiving ledger.
    pub refund_of: Option<PaymentId>,
}

impl Credit {
    /// Returns the credit for a posting to another ledger, and the client of that ledger. `next` is
    /// the posting after it.
    #[must_use]
    pub fn of(
        id: PaymentId,
        posting: &Posting,
        next: Option<&Posting>,
    ) -> Option<(ClientId, Self)> {
        let Posting { kind, from, to, amount, item, .. } = *posting;
        let Account::Remote { ledger, wallet: to } = to else { return None };
        let fee = next.filter(|it| it.kind == PostingKind::Fee);
        let fee = fee.and_then(|it| Some(PaidFee { amount: it.amount, receiver: it.to.wallet()? }));
        let (from, reference) = (from.wallet(), posting.reference.clone());
        Some((ledger, Self { id, kind, from, to, amount, fee, reference, item, refund_of: None }))
    }

    /// Returns whether it takes money back that was paid before. No rule may refuse that.
    #[must_use]
    pub fn is_reversal(&self) -> bool {
        matches!(self.kind, PostingKind::Reversal | PostingKind::Claim)
    }

    /// Returns whether a correct ledger could have sent it.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        use PostingKind::{Capture, Issue, Payment, Redeem, Refund, Schedule, Split};
        let fits_kind = match (self.from, self.to) {
            (_, Some(_)) if self.is_reversal() => true,
            (Some(from), Some(to)) => {
                from != to && matches!(self.kind, Payment | Capture | Schedule | Split | Refund)
            }
            (None, Some(_)) => self.kind == Issue,
            (Some(_), None) => self.kind == Redeem,
            (None, None) => false,
        };
        fits_kind
            && self.refund_of.is_some() == (self.kind == Refund)
            && check_positive(&self.amount).and(check_reference(&self.reference)).is_ok()
    }
}

/// What one ledger tells another about a token.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Message {
    /// Pay this, or return it.
    Credit(Credit),
    /// A credit of the receiving ledger was refused. That ledger has its packet, so the amount and
    /// the payer cannot be forged.
    Return {
        /// The number of the credit's message.
        number: u64,
        /// Its id.
        payment: PaymentId,
        /// The reason, as far as a stranger to the payee may know it.
        result: ResultCode,
    },
    /// What has gone back of a payment that came from the receiving ledger has changed.
    Returns {
        /// The id of the payment there.
        payment: PaymentId,
        /// The sending ledger's record, of which the receiving one keeps a copy.
        record: Box<RefundRecord>,
    },
    /// A refund that came from the receiving ledger was reversed.
    RefundReversed {
        /// The id that the refunded payment has there.
        payment: PaymentId,
        /// The amount that counts as refunded no longer.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
    /// From the home ledger: the token's rules from now on.
    Rules(Box<SharedRules>),
    /// To the home ledger, for its supply cap: the sending ledger's credit outstanding.
    CreditOutstanding {
        /// The amount.
        #[serde(rename = "amount_minor")]
        amount: Amount,
    },
}

impl Message {
    /// Returns the credit, if it is one.
    #[must_use]
    pub fn as_credit(&self) -> Option<&Credit> {
        if let Self::Credit(credit) = self { Some(credit) } else { None }
    }
}

/// Consecutive messages of one channel, from one block.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ChannelPacketRecord {
    /// The sending ledger's client of the receiving one.
    pub client: ClientId,
    /// The token's number on the sending ledger.
    pub token: TokenId,
    /// The number of its last message.
    pub last: u64,
    /// Version and hash links.
    pub links: Links,
    /// The `hash` of the packet before it, or zero.
    pub follows: Hash,
    /// The digest of `follows` and the messages. A ledger that was restored to an earlier block
    /// numbers other messages alike, but does not give them this hash.
    pub hash: Hash,
    /// Height of its block.
    pub height: u64,
    /// Time of its block, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
    /// The messages, until the packet is acknowledged. Then it has none, and can be retired.
    pub messages: Vec<Message>,
}

impl ChannelPacketRecord {
    /// Returns the `hash` of a packet.
    #[must_use]
    pub fn digest(follows: Hash, messages: &[Message]) -> Hash {
        digest_of(TAG_PACKET, &(follows, messages))
    }

    /// Returns the number of the channel's messages before it, unless it is malformed.
    #[must_use]
    pub fn earlier(&self) -> Option<u64> {
        self.last.checked_sub(self.messages.len() as u64)
    }

    /// Returns the message with this number in the channel.
    #[must_use]
    pub fn message(&self, number: u64) -> Option<&Message> {
        let index = number.checked_sub(self.earlier()?)?.checked_sub(1)?;
        self.messages.get(usize::try_from(index).ok()?)
    }

    /// Returns the sum of its credits, modulo 2¹²⁸.
    #[must_use]
    pub fn amount(&self) -> Amount {
        let credits = self.messages.iter().filter_map(Message::as_credit);
        Amount(credits.fold(0, |sum, it| it.amount.0.wrapping_add(sum)))
    }
}

impl RowKey {
    /// Returns the key of the packet whose last message has the number `last`. The packet that has
    /// any other message is the first after that message's key.
    #[must_use]
    pub fn channel_packet(client: ClientId, token: TokenId, last: u64) -> Self {
        Self::padded([&client.0, &token.0.to_be_bytes(), &last.to_be_bytes()])
    }
}
