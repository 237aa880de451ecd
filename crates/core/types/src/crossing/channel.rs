//! Channels: what one ledger has sent to another in one token, and received from it.

use crate::amount::{Amount, SignedAmount};
use crate::field::FieldResult;
use crate::hash::Hash;
use crate::id::{ChainId, ClientId, TokenId, UserId};
use crate::outcome::Refusal;
use crate::row_key::{Links, RowKey};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum number of channels of one ledger.
pub const CHANNELS_MAX: usize = 256;
/// The number of unacknowledged messages at which a channel takes no further payment.
pub const IN_TRANSIT_MAX: u64 = 10_000_000;
/// The highest daily limit. What arrives under it cannot fill an amount in a million years.
pub const DAILY_LIMIT_MAX: Amount = Amount(1 << 90);

/// The name of a token on all ledgers, each of which has a number of its own for it.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct Currency {
    /// Chain id of its home ledger, which issues it and sets its rules.
    pub home: ChainId,
    /// Its number there.
    pub token: TokenId,
}

/// A point in the messages of one direction.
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
pub struct Stream {
    /// The number of messages so far.
    pub messages: u64,
    /// The hash of the packet that has the last of them; zero before the first.
    pub hash: Hash,
    /// The sum of their credits, modulo 2¹²⁸.
    #[serde(rename = "amount_minor")]
    pub amount: Amount,
}

/// Why a channel has stopped.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Halt {
    /// This ledger has lost blocks on which the other one has acted, as after a restore.
    LostBlocks,
    /// The other ledger has lost blocks on which this one has acted.
    PeerLostBlocks,
    /// The other ledger has certified a message that no correct ledger sends.
    InvalidMessage,
}

impl Halt {
    /// Explains the halt of the ledger `own`'s channel to `peer`.
    #[must_use]
    pub fn explain(self, own: &str, peer: &str) -> String {
        let lost = |one, other| format!("{one} has lost blocks on which {other} has acted");
        match self {
            Self::LostBlocks => lost(own, peer),
            Self::PeerLostBlocks => lost(peer, own),
            Self::InvalidMessage => format!("{peer} has sent an invalid message to {own}"),
        }
    }
}

/// The block of a channel's oldest packet that is not acknowledged.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct OldestPacket {
    /// Its height. Every payment below it has been credited or returned.
    pub height: u64,
    /// Its time, in milliseconds since 1970-01-01 UTC.
    pub time_ms: u64,
}

/// A user whose keys follow those on the home ledger.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct FollowedUser {
    /// The user, who has the same id on both ledgers.
    pub id: UserId,
    /// How often it has revoked its standing authority there.
    pub revocations: u64,
}

/// One ledger's side of its channel to another, in one token.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct ChannelRecord {
    /// The token's number on this ledger.
    pub token: TokenId,
    /// This ledger's client of the other one.
    pub client: ClientId,
    /// Version and hash links.
    pub links: Links,
    /// Chain id of the other ledger.
    pub peer: ChainId,
    /// The token's name on both.
    pub currency: Currency,
    /// The largest payment, and the most by which payments from the other ledger may exceed those
    /// to it in one UTC day. Reversals may take that to twice as much.
    #[serde(rename = "daily_limit_minor")]
    pub daily_limit: Amount,
    /// Why it neither takes payments nor applies messages, if it does not.
    pub halt: Option<Halt>,
    /// What this ledger has put into packets.
    pub sent: Stream,
    /// The packets of which the other ledger has applied every message.
    pub acknowledged: Stream,
    /// The block of the packet after those.
    pub oldest: Option<OldestPacket>,
    /// The sum of the credits that came back, modulo 2¹²⁸.
    #[serde(rename = "returned_minor")]
    pub returned: Amount,
    /// The number of the last message that came back, or 0.
    pub last_returned: u64,
    /// What this ledger has applied. Its amount leaves out the credits that it has returned.
    pub received: Stream,
    /// The time of the other ledger's newest header that has changed this row.
    pub peer_time_ms: u64,
    /// The UTC day of the next two sums, in days since 1970-01-01.
    pub day: u32,
    /// What was sent on that day and has not come back.
    #[serde(rename = "sent_today_minor")]
    pub sent_today: Amount,
    /// What was credited on that day.
    #[serde(rename = "received_today_minor")]
    pub received_today: Amount,
    /// To or from the home ledger: the digest of the last rules that it has sent, or zero.
    pub rules: Hash,
    /// To or from the home ledger: the credit outstanding that the other ledger has last reported.
    #[serde(rename = "credit_minor")]
    pub credit: Amount,
    /// To the home ledger: the users that follow it. From it: some of those that `share_user` has
    /// named, which all of the token's channels carry.
    pub users: Vec<FollowedUser>,
}

impl ChannelRecord {
    /// Returns a channel on which nothing has passed.
    #[must_use]
    pub fn new(
        token: TokenId,
        (client, peer): (ClientId, ChainId),
        currency: Currency,
        daily_limit: Amount,
    ) -> Self {
        Self {
            token,
            client,
            links: Links::default(),
            peer,
            currency,
            daily_limit,
            halt: None,
            sent: Stream::default(),
            acknowledged: Stream::default(),
            oldest: None,
            returned: Amount::ZERO,
            last_returned: 0,
            received: Stream::default(),
            peer_time_ms: 0,
            day: 0,
            sent_today: Amount::ZERO,
            received_today: Amount::ZERO,
            rules: Hash::ZERO,
            credit: Amount::ZERO,
            users: Vec::new(),
        }
    }

    /// Returns whether the other ledger is the token's home.
    #[must_use]
    pub fn leads_home(&self) -> bool {
        self.peer == self.currency.home
    }

    /// Returns what has left through the channel and has not come back.
    #[must_use]
    pub fn paid_out(&self) -> Amount {
        Amount(self.sent.amount.0.wrapping_sub(self.returned.0))
    }

    /// Returns that less what has entered.
    #[must_use]
    pub fn position(&self) -> SignedAmount {
        SignedAmount::between(self.received.amount.0, self.paid_out().0)
    }

    /// Returns the number of messages that are not acknowledged, and the sum of their credits.
    #[must_use]
    pub fn unacknowledged(&self) -> (u64, Amount) {
        let Self { sent, acknowledged, .. } = self;
        let messages = sent.messages.saturating_sub(acknowledged.messages);
        (messages, Amount(sent.amount.0.wrapping_sub(acknowledged.amount.0)))
    }

    /// Returns whether this ledger has yet to learn what became of a payment at `height`.
    #[must_use]
    pub fn is_pending(&self, height: u64) -> bool {
        self.oldest.is_some_and(|oldest| oldest.height <= height)
    }

    /// Returns whether evidence of this side would tell `other`, the other ledger's, anything: a
    /// message, an acknowledgement, or that the two have different histories.
    #[must_use]
    pub fn has_news_for(&self, other: &Self) -> bool {
        let (sent, received) = (self.sent, other.received);
        let differs = (sent.messages, sent.hash) != (received.messages, received.hash)
            || self.received.messages != other.acknowledged.messages;
        differs && other.halt.is_none()
    }

    /// Starts the sums of `day`, unless they are current.
    pub fn turn_to(&mut self, day: u32) {
        if self.day != day {
            (self.day, self.sent_today, self.received_today) = (day, Amount::ZERO, Amount::ZERO);
        }
    }
}

impl RowKey {
    /// Returns the key of a channel. Those of one token are adjacent.
    #[inline]
    #[must_use]
    pub fn channel(token: TokenId, client: ClientId) -> Self {
        Self::padded([&token.0.to_be_bytes(), &client.0])
    }

    /// Returns the least and the greatest key of any channel. No ledger has so many tokens that
    /// they reach the second partition.
    #[must_use]
    pub fn all_channels() -> (Self, Self) {
        (Self::token(TokenId(1)), Self::token(TokenId(u32::MAX >> 6)))
    }
}

pub(crate) fn check_daily_limit(limit: Amount) -> FieldResult {
    if limit > DAILY_LIMIT_MAX { Err((Refusal::InvalidChannel, "daily_limit")) } else { Ok(()) }
}
