//! Crossings: one token on several ledgers. The payer's ledger debits first and for good, and the
//! payee's credits later or sends the money back.
//!
//! ```text
//!  payer's ledger                                          payee's ledger
//!  payment ─▶ end of the block: packet ───── relayer ────▶ credit, or a return in its own packet
//!  acknowledged: the packet is emptied ◀──── relayer ───── its side of the channel
//! ```
//! Two ledgers have one [channel](ChannelRecord) for each token that they share. Its messages are
//! numbered from 1, and applied in that order. Nothing times out. `spec/crossings.md` has the
//! rules.
//!
//! # Invariants
//! - Only a token's home ledger issues and redeems it, so the supply there is the whole supply.
//! - On each ledger, balances + the [positions](ChannelRecord::position) of the token's channels
//!   equal issued − redeemed. The positions of all ledgers add up to the money in transit.

mod channel;
mod packet;
mod route;
mod rules;

pub(crate) use channel::check_daily_limit;
pub use channel::{
    CHANNELS_MAX, ChannelRecord, Currency, DAILY_LIMIT_MAX, FollowedUser, Halt, IN_TRANSIT_MAX,
    OldestPacket, Stream,
};
pub use packet::{ChannelPacketRecord, Credit, Message, PACKET_MESSAGES_MAX, PaidFee};
pub use route::{RouteRecord, RouteSubject};
pub use rules::{SHARED_USERS_MAX, SharedRules, SharedUser, SharedWallet};
