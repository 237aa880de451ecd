//! Reconciliation of the ledgers that share tokens, from their genesis files and proofs alone:
//!
//! ```text
//!  supply = the balances on all ledgers + the money in transit
//! ```
//! The balances of one ledger are its supply less the positions of its channels. Its members check
//! that in every block, and so does an audit. What remains is that no ledger has credited money
//! that another has not debited, or has dropped money that it has acknowledged.
//!
//! The ledgers move on meanwhile, so all are read three times. What B has received from A in the
//! second round must lie between what A had seen acknowledged in the first, and had sent in the
//! last.

use super::reader::{Reader, single};
use super::{CheckError, Source};
use kanjo_proof::TrustPolicy;
use kanjo_types::crossing::{ChannelRecord, Currency};
use kanjo_types::record::{RowKey, TokenRecord};
use kanjo_types::{Amount, ChainId, Record, SignedAmount, Table, TokenId};
use serde::Serialize;

/// One token on all ledgers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TokenSupply {
    /// Its symbol on its home ledger.
    pub symbol: String,
    /// Its decimal places.
    pub decimals: u8,
    /// What the home has issued, less what it has redeemed.
    #[serde(rename = "supply_minor")]
    pub supply: Amount,
    /// The sum of the balances on each ledger, in the order of the sources.
    #[serde(rename = "balances_minor")]
    pub balances: Vec<SignedAmount>,
    /// What was debited and is not credited. Busy ledgers are read at different times, and it can
    /// then be below zero.
    #[serde(rename = "in_transit_minor")]
    pub in_transit: SignedAmount,
}

/// The result of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SupplyReport {
    /// Whether there are no faults.
    pub ok: bool,
    /// The name and the height of each ledger.
    pub ledgers: Vec<(String, u64)>,
    /// The tokens that are shared.
    pub tokens: Vec<TokenSupply>,
    /// What does not add up, or could not be checked.
    pub faults: Vec<String>,
}

/// One ledger at one height.
struct Reading {
    name: String,
    chain: ChainId,
    height: u64,
    channels: Vec<ChannelRecord>,
    tokens: Vec<TokenRecord>,
}

impl Reading {
    fn take(
        reader: &mut Reader<'_>,
        name: &str,
        earlier: Option<&Self>,
    ) -> Result<Self, CheckError> {
        let (first, last) = RowKey::all_channels();
        let mut tokens =
            Vec::from_iter(earlier.iter().flat_map(|it| &it.channels).map(|it| it.token));
        tokens.dedup();
        let tokens = tokens.into_iter().map(|token| single(Table::Tokens, RowKey::token(token)));
        let snapshot =
            reader.snapshot(&Vec::from_iter(tokens.chain([(Table::Channels, first, last)])))?;
        let (mut channels, mut tokens) = (Vec::new(), Vec::new());
        for record in snapshot.rows.into_values() {
            if let Record::Channel(channel) = record {
                channels.push(*channel);
            } else if let Record::Token(token) = record {
                tokens.push(*token);
            }
        }
        Ok(Self {
            name: name.to_owned(),
            chain: reader.chain(),
            height: snapshot.height,
            channels,
            tokens,
        })
    }

    fn channel(&self, peer: ChainId, currency: Currency) -> Option<&ChannelRecord> {
        self.channels.iter().find(|it| (it.peer, it.currency) == (peer, currency))
    }

    fn token(&self, id: TokenId) -> Option<&TokenRecord> {
        self.tokens.iter().find(|it| it.id == id)
    }
}

/// Returns `one - other`, for sums that are kept modulo 2¹²⁸.
fn less(one: u128, other: u128) -> SignedAmount {
    const MIDDLE: u128 = 1 << 127;
    SignedAmount::between(MIDDLE, one.wrapping_sub(other).wrapping_add(MIDDLE))
}

/// Returns what is wrong with the messages from a ledger, which was read three times, to
/// `receiver`.
fn fault_of(
    [before, sender, after]: [&Reading; 3],
    receiver: &Reading,
    channel: &ChannelRecord,
) -> Option<String> {
    let (from, to) = (&sender.name, &receiver.name);
    if let Some(halt) = channel.halt {
        return Some(format!(
            "the channel from {from} to {to} has halted: {}",
            halt.explain(from, to)
        ));
    }
    let received =
        receiver.channel(sender.chain, channel.currency).map(|it| it.received).unwrap_or_default();
    let [first, last] = [before, after].map(|it| it.channel(channel.peer, channel.currency));
    let last = last.unwrap_or(channel);
    let differs = received.messages == last.sent.messages && received.hash != last.sent.hash;
    if differs
        || received.messages > last.sent.messages
        || less(received.amount.0, last.paid_out().0).gain() > 0
    {
        return Some(format!("{to} has credited money that {from} has not debited"));
    }
    let is_lost = |first: &ChannelRecord| {
        let credited = first.acknowledged.amount.0.wrapping_sub(first.returned.0);
        first.acknowledged.messages > received.messages
            || less(credited, received.amount.0).gain() > 0
    };
    first
        .is_some_and(is_lost)
        .then(|| format!("{to} lacks money from {from} that it has acknowledged"))
}

fn supply_of(readings: &[Reading], currency: Currency, token: &TokenRecord) -> TokenSupply {
    let (mut balances, mut in_transit) = (Vec::new(), 0_u128);
    for reading in readings {
        let own = Vec::from_iter(reading.channels.iter().filter(|it| it.currency == currency));
        let position = |it: &&ChannelRecord| it.paid_out().0.wrapping_sub(it.received.amount.0);
        let positions = own.iter().map(position).fold(0, u128::wrapping_add);
        let local = own.first().and_then(|it| reading.token(it.token));
        balances.push(less(local.map_or(0, |it| it.issued.0 - it.redeemed.0), positions));
        in_transit = in_transit.wrapping_add(positions);
    }
    let (symbol, supply) = (token.symbol.clone(), Amount(token.issued.0 - token.redeemed.0));
    TokenSupply {
        symbol,
        decimals: token.decimals,
        supply,
        balances,
        in_transit: less(in_transit, 0),
    }
}

/// Checks the ledgers of `sources`, which must be all that share their tokens.
///
/// # Errors
/// Returns [`CheckError`] if a ledger cannot be read, or a proof is refused.
pub fn check_supply(
    sources: &[Source<'_>],
    policy: &TrustPolicy,
) -> Result<SupplyReport, CheckError> {
    let readers = sources.iter().map(|it| Reader::new(*it, it.1.chain_id(), policy));
    let mut readers = readers.collect::<Result<Vec<_>, _>>()?;
    let mut round = |earlier: &[Reading]| -> Result<Vec<Reading>, CheckError> {
        let each = readers.iter_mut().zip(sources).enumerate();
        each.map(|(at, (reader, source))| Reading::take(reader, &source.1.name, earlier.get(at)))
            .collect()
    };
    let first = round(&[])?;
    let (second, third) = (round(&first)?, round(&[])?);

    let (mut tokens, mut faults) = (Vec::new(), Vec::new());
    for ((before, own), after) in first.iter().zip(&second).zip(&third) {
        for channel in &own.channels {
            faults.extend(match second.iter().find(|it| it.chain == channel.peer) {
                Some(receiver) => fault_of([before, own, after], receiver, channel),
                None => Some(format!(
                    "{} shares a token with the ledger {}, whose genesis is missing",
                    own.name, channel.peer
                )),
            });
        }
        for token in &own.tokens {
            let Some(channel) = own.channels.iter().find(|it| it.token == token.id) else {
                continue;
            };
            if channel.currency.home == own.chain {
                tokens.push(supply_of(&second, channel.currency, token));
            } else if token.issued != Amount::ZERO {
                faults.push(format!(
                    "{} has issued {}, whose home it is not",
                    own.name, token.symbol
                ));
            }
        }
    }
    faults.dedup();
    let ledgers = second.into_iter().map(|it| (it.name, it.height)).collect();
    Ok(SupplyReport { ok: faults.is_empty(), ledgers, tokens, faults })
}
