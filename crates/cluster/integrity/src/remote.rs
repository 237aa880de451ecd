//! The sentinel client: a [`Signer`] whose key is held by another process.
//!
//! # Invariants
//! - A request is attempted at most [`RemoteSignerConfig::tries`] times, reconnecting after each
//!   failure. Retries are safe because signing is idempotent: the guard signs the same content
//!   again and nothing else.

use crate::client::{Signer, SignerError};
use crate::message::{MESSAGE_MAX, Reply, Request, VERSION};
use crate::rules::{ProposalRequest, Refusal, VoteRequest};
use crate::service::identity;
use crate::signing::Status;
use bytes::Bytes;
use kanjo_runtime::backoff::Backoff;
use kanjo_transport::channel::BlockingChannel;
use kanjo_transport::keys::{TransportKey, TransportPublicKey};
use kanjo_transport::session::ConnectionError;
use kanjo_types::Hash;
use kanjo_types::block::Vote;
use kanjo_types::codec;
use kanjo_types::id::ChainId;
use kanjo_types::membership::{NodeCertificate, Notice, NoticeSignature};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

/// Maximum delay between attempts.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);
/// Timeout for the `Welcome`. The sentinel first hashes the node's whole binary, which takes
/// seconds on an idle machine and longer on a busy one.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(60);

/// Configuration of a connection to a sentinel.
#[derive(Clone, Debug)]
pub struct RemoteSignerConfig {
    /// The sentinel's Unix socket.
    pub socket: PathBuf,
    /// The sentinel's public channel key.
    pub sentinel_key: TransportPublicKey,
    /// This node's transport key.
    pub node_key: TransportKey,
    /// The ledger's chain id.
    pub chain: ChainId,
    /// This node's certificate.
    pub certificate: NodeCertificate,
    /// Maximum attempts per request.
    pub tries: u32,
    /// Delay after the first failure. Doubles after each further one, up to one second.
    pub retry_delay: Duration,
    /// Timeout for a response.
    pub timeout: Duration,
}

/// A client of a sentinel process; see the module documentation.
pub struct RemoteSigner {
    config: RemoteSignerConfig,
    channel: Option<BlockingChannel<UnixStream>>,
    vote_key: [u8; 32],
    measurement: Hash,
    /// The highest height that the sentinel is known to have voted for.
    voted: Option<u64>,
    has_forgotten_votes: bool,
}

/// A failed attempt, classified by whether a retry can help.
enum AttemptError {
    Retryable(String),
    Fatal(SignerError),
}

impl From<ConnectionError> for AttemptError {
    fn from(error: ConnectionError) -> Self {
        Self::Retryable(error.to_string())
    }
}

impl From<std::io::Error> for AttemptError {
    fn from(error: std::io::Error) -> Self {
        Self::Retryable(error.to_string())
    }
}

impl RemoteSigner {
    /// Connects to the sentinel and opens a session.
    ///
    /// # Errors
    /// Fails if the sentinel is unreachable or refuses the session.
    pub fn connect(config: RemoteSignerConfig) -> Result<Self, SignerError> {
        let (vote_key, measurement) = ([0; 32], Hash::ZERO);
        let mut signer = Self {
            config,
            channel: None,
            vote_key,
            measurement,
            voted: None,
            has_forgotten_votes: false,
        };
        signer.voted = signer.status()?.highest_vote;
        Ok(signer)
    }

    fn call(&mut self, request: &Request) -> Result<Reply, SignerError> {
        let mut backoff = Backoff::new(self.config.retry_delay, RETRY_DELAY_MAX);
        let mut last = String::new();
        for attempt in 0..self.config.tries {
            if attempt > 0 {
                sleep(backoff.next_delay());
            }
            match self.try_once(request) {
                Ok(Reply::Refused(refusal)) => return Err(refusal.into()),
                Ok(reply) => return Ok(reply),
                Err(AttemptError::Fatal(error)) => return Err(error),
                Err(AttemptError::Retryable(why)) => last = why,
            }
        }
        Err(SignerError::Unreachable { tries: self.config.tries, last })
    }

    fn try_once(&mut self, request: &Request) -> Result<Reply, AttemptError> {
        let mut channel = match self.channel.take() {
            Some(channel) => channel,
            None => self.open_session()?,
        };
        let reply = exchange(&mut channel, request)?;
        if let (Request::Votes { requests, .. }, Reply::Votes(_)) = (request, &reply) {
            self.voted = self.voted.max(requests.iter().map(|vote| vote.height).max());
        }
        // Reuse the channel only after a successful exchange.
        self.channel = Some(channel);
        Ok(reply)
    }

    /// Refuses a restarted sentinel that no longer knows a vote which it has signed.
    fn check_memory(
        &mut self,
        channel: &mut BlockingChannel<UnixStream>,
    ) -> Result<(), AttemptError> {
        if self.voted.is_some()
            && let Reply::Status(status) = exchange(channel, &Request::Status)?
        {
            self.has_forgotten_votes |= status.highest_vote < self.voted;
        }
        let refusal =
            || AttemptError::Fatal(Refusal::Stopped("it has forgotten votes".to_owned()).into());
        if self.has_forgotten_votes { Err(refusal()) } else { Ok(()) }
    }

    fn open_session(&mut self) -> Result<BlockingChannel<UnixStream>, AttemptError> {
        let RemoteSignerConfig {
            socket, sentinel_key, node_key, chain, certificate, timeout, ..
        } = &self.config;
        let stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(*timeout))?;
        stream.set_write_timeout(Some(*timeout))?;
        let identity = identity(node_key.clone());
        let mut channel = BlockingChannel::dial(stream, &identity, *sentinel_key, &[], *timeout)?;
        channel.set_message_max(MESSAGE_MAX);
        channel.stream().set_read_timeout(Some(WELCOME_TIMEOUT.max(*timeout)))?;
        let (chain, certificate) = (*chain, certificate.clone());
        let hello = Request::Hello { version: VERSION, chain, certificate };
        match exchange(&mut channel, &hello)? {
            Reply::Welcome { vote_key, measurement } => {
                self.vote_key = vote_key;
                self.measurement = measurement;
                channel.stream().set_read_timeout(Some(*timeout))?;
                self.check_memory(&mut channel).map(|()| channel)
            }
            Reply::Refused(refusal) => Err(AttemptError::Fatal(refusal.into())),
            _ => Err(AttemptError::Fatal(unexpected())),
        }
    }
}

fn exchange(
    channel: &mut BlockingChannel<UnixStream>,
    request: &Request,
) -> Result<Reply, AttemptError> {
    channel.send(Bytes::from(codec::to_bytes(request)))?;
    let reply = codec::from_bytes(&channel.receive()?);
    reply.map_err(|error| AttemptError::Fatal(SignerError::InvalidResponse(error.to_string())))
}

fn unexpected() -> SignerError {
    SignerError::InvalidResponse("it does not match the request".to_owned())
}

impl Signer for RemoteSigner {
    fn has_forgotten_votes(&self) -> bool {
        self.has_forgotten_votes
    }

    fn proposals(&mut self, requests: &[ProposalRequest]) -> Result<Vec<[u8; 64]>, SignerError> {
        match self.call(&Request::Proposals(requests.to_vec()))? {
            Reply::Signatures(signatures) if signatures.len() == requests.len() => Ok(signatures),
            _ => Err(unexpected()),
        }
    }

    fn votes(&mut self, member: u16, requests: &[VoteRequest]) -> Result<Vec<Vote>, SignerError> {
        match self.call(&Request::Votes { member, requests: requests.to_vec() })? {
            Reply::Votes(votes) if votes.len() == requests.len() => Ok(votes),
            _ => Err(unexpected()),
        }
    }

    fn notice(
        &mut self,
        member: u16,
        epoch: u64,
        notice: &Notice,
    ) -> Result<NoticeSignature, SignerError> {
        match self.call(&Request::Notice { member, epoch, notice: notice.clone() })? {
            Reply::Statement(statement) => Ok(statement),
            _ => Err(unexpected()),
        }
    }

    fn enter_epoch(&mut self, epoch: u64) -> Result<(), SignerError> {
        match self.call(&Request::EnterEpoch(epoch))? {
            Reply::Status(status) if status.epoch >= epoch => Ok(()),
            _ => Err(unexpected()),
        }
    }

    fn evidence(&mut self, nonce: &[u8]) -> Result<Vec<u8>, SignerError> {
        match self.call(&Request::Evidence { nonce: nonce.to_vec() })? {
            Reply::Evidence(evidence) => Ok(evidence),
            _ => Err(unexpected()),
        }
    }

    fn status(&mut self) -> Result<Status, SignerError> {
        match self.call(&Request::Status)? {
            Reply::Status(status) => Ok(status),
            _ => Err(unexpected()),
        }
    }

    fn measurement(&self) -> Hash {
        self.measurement
    }

    fn vote_key(&self) -> [u8; 32] {
        self.vote_key
    }
}
