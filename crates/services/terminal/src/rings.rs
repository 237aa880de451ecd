//! Ring netting between running terminals: message delivery and status.
//!
//! The protocol is in `kanjo-netting` and settles nothing. Participating exposes a bank's position
//! to its neighbours, so a terminal joins a ring only with its bank's consent. For rings that other
//! banks start, that is given with [`Service::join_rings`]. A ring must include every bank of the
//! arrangement, since a smaller one would reveal the obligations among a few.

use crate::rounds::{self, RoundError};
use crate::service::{RESPONSE_TIMEOUT, Service, sanitize};
use bytes::Bytes;
use kanjo_client::now_ms;
use kanjo_netting::Party;
use kanjo_netting::ring::protocol::{
    Invitation, LocalRoute, Message, Outgoing, PARTICIPANTS_MIN, Payload, RingRandomness,
    RingSession, RingSessionError,
};
use kanjo_transport::{Bus, BusError, Rejection, Topic};
use kanjo_types::codec;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Delay between attempts to deliver a message.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Time after which delivery is abandoned. A ring cannot continue without every participant.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// Time after which an unfinished ring no longer blocks invitations to new ones.
const RING_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of ring ids remembered, so that a delayed duplicate invitation cannot restart a ring.
const RECENT_RINGS_MAX: usize = 256;
/// Maximum message size in bytes, enough for an invitation that lists all banks.
const BYTES_MAX: usize = 256 << 10;

/// The rings that a bank joins when another bank invites it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JoinPolicy {
    /// Only masked rings, in which its two neighbours must collude to learn its position.
    Masked,
    /// All rings, including unmasked ones, in which the next bank alone can learn its position.
    Any,
}

/// A request to start or configure a ring. Banks are given by name or BIC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RingRequest {
    /// Starts a ring and invites the other banks.
    Start {
        /// The order of the ring. If empty, all banks draw it jointly.
        order: Vec<String>,
        /// Whether to mask the running total.
        is_masked: bool,
    },
    /// Joins a manually configured ring, in which each bank knows only its successor.
    Manual {
        /// The ring's id, which must be the same at all banks.
        id: u64,
        /// The successor; `None` at the end of an unmasked ring.
        next: Option<String>,
        /// Whether this bank starts the ring.
        begins: bool,
        /// Whether the running total is masked.
        is_masked: bool,
    },
}

/// This bank's view of the latest ring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingStatus {
    /// The ring's id.
    #[serde(with = "kanjo_types::wide_integer")]
    pub id: u64,
    /// All banks in ring order; empty if this bank does not know the order.
    pub order: Vec<String>,
    /// Whether the running total is masked. If so, only sums modulo 2¹²⁸ are meaningful.
    pub is_masked: bool,
    /// The amount that the predecessor pays this bank, in smallest units; a claim if negative.
    pub received: Option<String>,
    /// The amount that this bank pays its successor.
    pub sent: Option<String>,
    /// The sum of all positions once the ring has finished: 0 on success.
    pub imbalance: Option<String>,
    /// A bank whose contribution is still needed to draw the order.
    pub waits_for: Option<String>,
    /// The error that stopped the ring, if any.
    pub error: Option<String>,
}

struct ActiveRing {
    session: RingSession,
    since: Instant,
    error: Option<String>,
}

impl ActiveRing {
    fn new(session: RingSession) -> Self {
        Self { session, since: Instant::now(), error: None }
    }

    fn is_over(&self) -> bool {
        let is_late = self.since.elapsed() > RING_TIMEOUT;
        self.session.closed().is_some() || self.error.is_some() || is_late
    }
}

#[derive(Default)]
struct State {
    policy: Option<JoinPolicy>,
    newest: Option<ActiveRing>,
    /// The ids of recent rings, newest last.
    recent: VecDeque<u64>,
}

impl State {
    fn ring_mut(&mut self, id: u64) -> Option<&mut ActiveRing> {
        self.newest.as_mut().filter(|one| one.session.id() == id)
    }

    fn begin(&mut self, session: RingSession) {
        self.recent.push_back(session.id());
        if self.recent.len() > RECENT_RINGS_MAX {
            self.recent.pop_front();
        }
        self.newest = Some(ActiveRing::new(session));
    }

    /// Checks whether this bank accepts an invitation now.
    fn check_invitation(&self, id: u64, invitation: &Invitation) -> Result<(), InvitationError> {
        match self.policy {
            None => Err(InvitationError::NotEnabled),
            Some(JoinPolicy::Masked) if !invitation.is_masked => Err(InvitationError::NotMasked),
            _ if self.recent.contains(&id) => Err(InvitationError::Repeated),
            _ if self.newest.as_ref().is_some_and(|one| !one.is_over()) => {
                Err(InvitationError::Busy)
            }
            _ => Ok(()),
        }
    }
}

/// The reason a ring cannot be started or configured.
#[derive(Debug, thiserror::Error)]
pub enum RingError {
    /// No bank of the arrangement has this name.
    #[error("there is no bank '{0}'")]
    UnknownBank(String),
    /// The order omits or repeats a bank.
    #[error("a ring must include every bank of the arrangement exactly once")]
    NotEveryBank,
    /// The arrangement is too small for a ring.
    #[error("a ring needs at least {PARTICIPANTS_MIN} banks")]
    TooFewBanks,
    /// The successor is missing or is this bank.
    #[error("specify another bank as the successor")]
    NoSuccessor,
    /// The operating system provided no random bytes.
    #[error(transparent)]
    Random(#[from] RoundError),
    /// The protocol rejected the ring.
    #[error(transparent)]
    Session(#[from] RingSessionError),
}

/// The reason an invitation is declined. The inviting bank shows it after this bank's name.
#[derive(Debug, thiserror::Error)]
enum InvitationError {
    #[error("does not join rings started by other banks: start its terminal with --ring")]
    NotEnabled,
    #[error("joins only masked rings: start its terminal with --ring=any")]
    NotMasked,
    #[error("has already seen this ring")]
    Repeated,
    #[error("is in another ring: retry when that one has finished")]
    Busy,
    #[error("joins only rings of all banks of the arrangement")]
    NotEveryBank,
    #[error(transparent)]
    Random(#[from] RoundError),
    #[error(transparent)]
    Session(#[from] RingSessionError),
}

/// A terminal's ring state.
pub(crate) struct Rings {
    state: Mutex<State>,
    runtime: Handle,
}

impl Rings {
    /// Creates the state. Must be called inside a tokio runtime.
    pub(crate) fn new() -> Self {
        Self { state: Mutex::default(), runtime: Handle::current() }
    }
}

fn random() -> Result<RingRandomness, RoundError> {
    let (nonce, mask) = (rounds::random()?, rounds::random()?);
    let (halves, _) = mask.as_chunks::<16>();
    Ok(RingRandomness {
        nonce,
        mask: i128::from_le_bytes(halves.first().copied().unwrap_or_default()),
    })
}

impl Service {
    /// Sets which invitations from other banks this terminal accepts.
    pub fn join_rings(&self, policy: JoinPolicy) {
        self.rings.state.lock().policy = Some(policy);
    }

    /// Starts or configures a ring, and returns its id.
    ///
    /// # Errors
    /// [`RingError`] if the request is invalid. Nothing is sent in that case.
    pub fn ring(self: &Arc<Self>, order: &RingRequest) -> Result<u64, RingError> {
        let (all, me) = (self.arrangement(), self.me());
        let random = random()?;
        let party =
            |name: &String| all.find(name).ok_or_else(|| RingError::UnknownBank(name.clone()));
        match order {
            RingRequest::Start { order, is_masked } => {
                let named = order.iter().map(party).collect::<Result<Vec<Party>, _>>()?;
                let is_drawn = named.is_empty();
                let participants = if is_drawn { all.roster().parties().collect() } else { named };
                let invitation = Invitation { participants, is_drawn, is_masked: *is_masked };
                if !self.is_every_bank(&invitation.participants) {
                    return Err(RingError::NotEveryBank);
                }
                let (id, position) = (now_ms(), self.position());
                let joined = RingSession::join(id, me, &invitation, position, &random);
                let (session, mut outgoing) = joined.map_err(|error| match error {
                    RingSessionError::InvalidParticipants => RingError::TooFewBanks,
                    error => error.into(),
                })?;
                self.rings.state.lock().begin(session);
                let message = Message { id, payload: Payload::Invitation(invitation.clone()) };
                let others = invitation.participants.iter().filter(|other| **other != me);
                outgoing.splice(0..0, others.map(|other| (*other, message.clone())));
                self.send(outgoing);
                Ok(id)
            }
            RingRequest::Manual { id, next, begins, is_masked } => {
                let successor = next.as_ref().map(party).transpose()?;
                if successor == Some(me) || (successor.is_none() && (*begins || *is_masked)) {
                    return Err(RingError::NoSuccessor);
                }
                let route = LocalRoute { successor, begins: *begins, is_masked: *is_masked };
                let others = all.roster().parties().filter(|party| *party != me).collect();
                let position = self.position();
                let (session, outgoing) =
                    RingSession::join_with_route(*id, me, route, others, position, &random);
                self.rings.state.lock().begin(session);
                self.send(outgoing);
                Ok(*id)
            }
        }
    }

    /// Returns whether `participants` are exactly the banks of the arrangement, in any order.
    fn is_every_bank(&self, participants: &[Party]) -> bool {
        let count = self.arrangement().banks.len();
        let mut sorted = participants.iter().take(count + 1).copied().collect::<Vec<Party>>();
        sorted.sort_unstable();
        sorted.into_iter().eq(self.arrangement().roster().parties())
    }

    /// Handles an invitation from another bank.
    fn on_invitation(&self, id: u64, invitation: &Invitation) -> Result<Outgoing, InvitationError> {
        if !self.is_every_bank(&invitation.participants) {
            return Err(InvitationError::NotEveryBank);
        }
        let random = random()?;
        let position = self.position();
        let mut state = self.rings.state.lock();
        if state.ring_mut(id).is_some() {
            // A duplicate: the response to the first invitation was lost.
            return Ok(Vec::new());
        }
        state.check_invitation(id, invitation)?;
        let joined = RingSession::join(id, self.me(), invitation, position, &random);
        let (session, outgoing) = joined?;
        state.begin(session);
        Ok(outgoing)
    }

    /// Returns the status of the latest ring.
    #[must_use]
    pub fn ring_status(&self) -> Option<RingStatus> {
        let state = self.rings.state.lock();
        let ActiveRing { session, error: trouble, .. } = state.newest.as_ref()?;
        let [received, sent] =
            session.transactions().map(|one| one.map(|one| one.amount.to_string()));
        let name = |party: &Party| self.arrangement().name_of(*party);
        Some(RingStatus {
            id: session.id(),
            order: session.order().iter().map(name).collect(),
            is_masked: session.is_masked(),
            received,
            sent,
            imbalance: session.closed().map(|sum| sum.to_string()),
            waits_for: session.waits_for().as_ref().map(name),
            error: trouble.clone(),
        })
    }

    /// Handles a message from another terminal. Returns an empty body if it was accepted, a reason
    /// if it is rejected permanently, and an error if the sender should retry.
    pub(crate) fn ring_message(
        self: &Arc<Self>,
        from: Party,
        body: &[u8],
    ) -> Result<Bytes, Rejection> {
        if body.len() > BYTES_MAX {
            return Ok(Bytes::from_static(b"rejects messages of this size"));
        }
        let message: Message = codec::from_bytes(body).map_err(Rejection::new)?;
        if let Payload::Invitation(invitation) = &message.payload {
            return Ok(match self.on_invitation(message.id, invitation) {
                Ok(outgoing) => {
                    self.send(outgoing);
                    Bytes::new()
                }
                Err(why) => Bytes::from(why.to_string()),
            });
        }
        let position = self.position();
        let mut state = self.rings.state.lock();
        // The invitation, or this bank's own command, may not have arrived yet.
        let one =
            state.ring_mut(message.id).ok_or_else(|| Rejection::new(RingSessionError::Early))?;
        let handled = one.session.handle(from, &message, position);
        match handled {
            Ok(outgoing) => {
                drop(state);
                self.send(outgoing);
                Ok(Bytes::new())
            }
            Err(RingSessionError::Early) => Err(Rejection::new(RingSessionError::Early)),
            Err(error) => {
                // An unexpected message does not abort the ring.
                let is_fatal = !matches!(error, RingSessionError::Unexpected(_));
                if is_fatal && one.session.closed().is_none() {
                    one.error = Some(error.to_string());
                }
                Ok(Bytes::from(error.to_string()))
            }
        }
    }

    fn send(self: &Arc<Self>, outgoing: Outgoing) {
        for (to, message) in outgoing {
            self.rings.runtime.spawn(self.clone().deliver_ring_message(to, message));
        }
    }

    /// Delivers a message, retrying until it is accepted, rejected or timed out.
    async fn deliver_ring_message(self: Arc<Self>, to: Party, message: Message) {
        let (body, start) = (Bytes::from(codec::to_bytes(&message)), Instant::now());
        let why = loop {
            let Some(link) = self.mesh() else { return };
            match link.call(to.0, Topic::Ring, body.clone(), RESPONSE_TIMEOUT).await {
                Ok(answer) if answer.is_empty() => return,
                Ok(answer) => break String::from_utf8_lossy(&answer).into_owned(),
                Err(BusError::Refused(_)) if start.elapsed() > DELIVERY_TIMEOUT => {
                    break "is not in this ring: configure it with --id, or start its terminal \
                        with --ring"
                        .to_owned();
                }
                Err(error) if start.elapsed() > DELIVERY_TIMEOUT => break error.to_string(),
                Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
            if self.rings.state.lock().ring_mut(message.id).is_none() {
                return;
            }
        };
        if let Some(one) = self.rings.state.lock().ring_mut(message.id)
            && one.session.closed().is_none()
        {
            let name = self.arrangement().name_of(to);
            one.error = Some(format!("{name} {}", sanitize(&why)));
        }
    }
}
