//! The checks at a start, which turn a wrong setting into an error instead of endless retries.

use crate::attempt::make_block;
use crate::error::{Failure, StartError};
use crate::side::{Account, Side, View};
use kanjo_api::Status;
use kanjo_api::relay::Backlog;
use kanjo_client::{Client, ClientError, Limits};
use kanjo_types::outcome::Refusal;
use kanjo_types::zone::client::CLOCK_DRIFT_MAX_MS;
use kanjo_types::{ChainId, ClientId};
use parking_lot::Mutex;
use std::hash::{BuildHasher as _, RandomState};
use std::time::{Duration, Instant};

/// A node that hangs must be given up well within an order's lifetime.
const LIMITS: Limits = Limits {
    connect: Duration::from_secs(5),
    read: Duration::from_secs(5),
    submit: Duration::from_secs(10),
    attempts: 3,
    backoff_first: Duration::from_millis(20),
    backoff_max: Duration::from_millis(200),
    response_bytes_max: 32 << 20,
};
/// Time for which a start waits for a ledger that is unavailable, as during a failover.
const PATIENCE: Duration = Duration::from_secs(5);
/// Validity of the relayer's transactions, unless the replay window is shorter.
const VALID_FOR: Duration = Duration::from_secs(30);

fn refusal(client: &Client, source: ClientError) -> StartError {
    match source {
        ClientError::Refused { status: 401 | 403, .. } => {
            StartError::Access { url: client.url().to_owned(), source: Box::new(source) }
        }
        other => other.into(),
    }
}

/// Repeats a request for a short while if its failure is temporary.
///
/// # Errors
/// Returns the last error.
pub fn patiently<T>(request: impl Fn() -> Result<T, ClientError>) -> Result<T, ClientError> {
    let start = Instant::now();
    loop {
        match request() {
            Err(error) if error.is_temporary() && start.elapsed() < PATIENCE => {
                std::thread::sleep(LIMITS.backoff_max);
            }
            last => return last,
        }
    }
}

/// Returns the status of a ledger, of which all nodes that respond must be a part.
fn identify(client: &Client) -> Result<Status, StartError> {
    let status = patiently(|| client.status()).map_err(|error| refusal(client, error))?;
    for node in client.each_node() {
        if let Ok(Status { chain: found, .. }) = node.status()
            && found != status.chain
        {
            let url = node.url().to_owned();
            return Err(StartError::WrongChain { url, found, expected: status.chain });
        }
    }
    Ok(status)
}

fn backlog(client: &Client, host: ChainId, peer: ChainId) -> Result<Backlog, StartError> {
    patiently(|| client.backlog(ClientId::derive(host, peer), None)).map_err(|error| {
        match error.code() {
            Some("unknown_zone") => StartError::UnknownZone { url: client.url().to_owned(), peer },
            _ => refusal(client, error),
        }
    })
}

/// Checks that a ledger records the relayer's transactions. What else may fail is retried later.
fn probe(side: &Side, peer: &Side) -> Result<(), StartError> {
    let Account { client, user, .. } = &side.account;
    match make_block(side, peer) {
        Err(Failure::Node { source, .. }) if !source.is_temporary() => {
            Err(refusal(client, *source))
        }
        Err(Failure::Refused { refusal, .. })
            if matches!(
                refusal,
                Refusal::UnknownAuthor
                    | Refusal::UnknownKey
                    | Refusal::BadSignature
                    | Refusal::SignatureCount
                    | Refusal::SignerSuspended
            ) =>
        {
            Err(StartError::Account { url: client.url().to_owned(), user: *user, refusal })
        }
        _ => Ok(()),
    }
}

/// Connects to both ledgers, and checks chains, clients, credentials, clocks and keys.
pub(crate) fn connect(mut accounts: [Account; 2]) -> Result<[Side; 2], StartError> {
    accounts.iter_mut().for_each(|account| account.client = account.client.limited(LIMITS));
    let [one, other] = accounts;
    let (status, other_status) = (identify(&one.client)?, identify(&other.client)?);
    if status.chain == other_status.chain {
        return Err(StartError::SameChain(status.chain));
    }
    let view = View::new(backlog(&one.client, status.chain, other_status.chain)?);
    let other_view = View::new(backlog(&other.client, other_status.chain, status.chain)?);
    let (name, other_name) =
        (other_view.backlog.client.name.clone(), view.backlog.client.name.clone());
    let side = |account, name, status: &Status, peer: &Status, view| Side {
        account,
        name,
        chain: status.chain,
        client: ClientId::derive(status.chain, peer.chain),
        valid_for: VALID_FOR.min(Duration::from_millis(status.replay_window_ms / 2)),
        salt: RandomState::new().hash_one(status.height).into(),
        view: Mutex::new(view),
        outage: Mutex::default(),
        compared: Mutex::default(),
        transactions: Default::default(),
    };
    let one = side(one, name, &status, &other_status, view);
    let other = side(other, other_name, &other_status, &status, other_view);
    for (side, peer) in [(&one, &other), (&other, &one)] {
        let ahead_ms = side.view().now_ms().saturating_sub(peer.view().now_ms());
        if ahead_ms > CLOCK_DRIFT_MAX_MS {
            let url = side.account.client.url().to_owned();
            return Err(StartError::ClockSkew { url, ahead_ms });
        }
    }
    probe(&one, &other)?;
    probe(&other, &one)?;
    Ok([one, other])
}
