//! The channels between the ledgers of a token, and the money in transit.

use crate::schema;
use kanjo_types::crossing::{ChannelRecord, Halt};
use kanjo_types::record::TokenRecord;
use kanjo_types::zone::client::{ClientRecord, ClientStatus};
use kanjo_types::{Amount, ChainId, ClientId, SignedAmount, TokenId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum number of debits or credits that one request looks up.
pub const CROSSINGS_MAX: usize = 100;

/// One ledger's side of its channel to another, in one token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChannelView {
    /// This ledger's name for the other one.
    #[schema(examples("west"))]
    pub ledger: String,
    /// The other ledger's chain id.
    #[schema(value_type = schema::ChainId)]
    pub peer: ChainId,
    /// This ledger's client of it.
    #[schema(value_type = schema::ClientId)]
    pub client: ClientId,
    /// The token's number on this ledger.
    #[schema(value_type = schema::TokenId)]
    pub token: TokenId,
    /// Its symbol.
    #[schema(examples("JPY"))]
    pub symbol: String,
    /// Its decimal places.
    pub decimals: u8,
    /// Chain id of its home ledger.
    #[schema(value_type = schema::ChainId)]
    pub home: ChainId,
    /// The largest payment, and the most by which payments from the other ledger may exceed those
    /// to it in one UTC day.
    #[serde(rename = "daily_limit_minor")]
    #[schema(value_type = schema::Amount)]
    pub daily_limit: Amount,
    /// Why it takes no payments, if it does not.
    pub problem: Option<String>,
    /// The number of messages that the other ledger has not acknowledged.
    pub messages_in_transit: u64,
    /// The money in those. The other ledger may have credited some of it.
    #[serde(rename = "in_transit_minor")]
    #[schema(value_type = schema::Amount)]
    pub in_transit: Amount,
    /// The height of the oldest of them. Every payment below it has been credited or returned.
    pub oldest_height: Option<u64>,
    /// The time of its block, in milliseconds since 1970-01-01 UTC.
    pub oldest_ms: Option<u64>,
    /// The number of the last message that came back, or 0.
    pub last_returned: u64,
    /// All that has gone to the other ledger, less all that has come from it.
    #[serde(rename = "position_minor")]
    #[schema(value_type = schema::SignedAmount)]
    pub position: SignedAmount,
}

impl ChannelView {
    /// Describes a channel at the ledger's time `now_ms`.
    #[must_use]
    pub fn new(
        channel: &ChannelRecord,
        client: &ClientRecord,
        token: &TokenRecord,
        now_ms: u64,
    ) -> Self {
        let (name, status) = (&client.name, client.status(now_ms));
        let halt = channel.halt.map(|halt: Halt| halt.explain("this ledger", name));
        let inactive =
            || format!("the client of {name} is {}; see: kanjo zone revive", status.name());
        let (messages_in_transit, in_transit) = channel.unacknowledged();
        Self {
            ledger: name.clone(),
            peer: channel.peer,
            client: channel.client,
            token: channel.token,
            symbol: token.symbol.clone(),
            decimals: token.decimals,
            home: channel.currency.home,
            daily_limit: channel.daily_limit,
            problem: halt.or_else(|| (status != ClientStatus::Active).then(inactive)),
            messages_in_transit,
            in_transit,
            oldest_height: channel.oldest.map(|it| it.height),
            oldest_ms: channel.oldest.map(|it| it.time_ms),
            last_returned: channel.last_returned,
            position: channel.position(),
        }
    }

    /// Returns its problem, or says so if its oldest message has waited for more than a minute.
    #[must_use]
    pub fn trouble(&self, now_ms: u64) -> Option<String> {
        let waited_s =
            self.oldest_ms.map(|it| now_ms.saturating_sub(it) / 1_000).filter(|it| *it > 60);
        let stalled = |seconds| {
            format!(
                "nothing was acknowledged for {seconds} s; a relayer or that ledger has stopped"
            )
        };
        self.problem.clone().or(waited_s.map(stalled))
    }
}

/// A ledger's sides of all its channels.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChannelList {
    /// A final height, up to which they have all messages. Pass it as `after` to wait for a change.
    pub height: u64,
    /// The channels, in order of token.
    pub channels: Vec<ChannelView>,
}
