//! The transactions that give several ledgers the same tokens. Each follows from what the ledgers
//! have, so a set-up can stop anywhere, and go on once other officers have signed.

use kanjo_api::channels::ChannelView;
use kanjo_client::{Client, ClientError};
use kanjo_types::zone::client::ClientTrust;
use kanjo_types::{Amount, ChainId, ClientId, Operation, TokenId};

/// One of the ledgers.
#[derive(Debug, Clone)]
pub struct Member {
    /// The name under which the others register it.
    pub name: String,
    /// Its chain id.
    pub chain: ChainId,
    /// What their light clients are to trust. The caller must have verified it.
    pub trust: ClientTrust,
    /// Its nodes, with the scope `read-all`.
    pub client: Client,
}

/// A token of the home ledger, which all are to have.
#[derive(Debug, Clone)]
pub struct Share {
    /// Its number there.
    pub token: TokenId,
    /// Its symbol, which is the same on all.
    pub symbol: String,
    /// Its name.
    pub name: String,
    /// Its decimal places.
    pub decimals: u8,
    /// The limit of each new channel.
    pub daily_limit: Amount,
}

/// A transaction that is missing.
#[derive(Debug)]
pub struct Step {
    /// The index of its ledger.
    pub ledger: usize,
    /// The token whose issuers sign it, or else the ledger's governors do.
    pub issuers_of: Option<TokenId>,
    /// Its operation.
    pub operation: Operation,
}

/// Returns the next missing transaction, if there is one. The first of `members` is the home.
///
/// # Errors
/// Returns the error of a ledger that cannot be read.
pub fn next_step(members: &[Member], shares: &[Share]) -> Result<Option<Step>, ClientError> {
    let Some(home) = members.first() else { return Ok(None) };
    for (index, own) in members.iter().enumerate() {
        let (zones, channels) = (own.client.zones()?, own.client.channels(None)?.channels);
        for peer in members.iter().filter(|it| it.chain != own.chain) {
            let step =
                |issuers_of, operation| Ok(Some(Step { ledger: index, issuers_of, operation }));
            if zones.iter().all(|zone| zone.peer != peer.chain) {
                let (name, trust) = (peer.name.clone(), Box::new(peer.trust));
                return step(
                    None,
                    Operation::RegisterZone { name, peer: peer.chain, trust, slots: None },
                );
            }
            let ledger = ClientId::derive(own.chain, peer.chain);
            for Share { token, symbol, name, decimals, daily_limit } in shares.iter().cloned() {
                let is_shared = |it: &&ChannelView| it.home == home.chain && it.symbol == symbol;
                if channels.iter().filter(is_shared).any(|it| it.peer == peer.chain) {
                    continue;
                }
                let open = |token| Operation::OpenChannel { token, ledger, daily_limit };
                return match channels.iter().find(is_shared) {
                    _ if index == 0 => step(Some(token), open(token)),
                    Some(joined) => step(None, open(joined.token)),
                    // The first peer is the home.
                    None => step(
                        None,
                        Operation::JoinToken { ledger, token, symbol, name, decimals, daily_limit },
                    ),
                };
            }
        }
    }
    Ok(None)
}
