//! The manager as one request sees it: one version of the settings, one ledger and one timeline.
//!
//! A request is first tried on its HTTP thread, where it must not wait. Whatever needs a node then
//! fails with [`problem::would_wait`], and the request is repeated on a thread that may block.

use crate::batcher::{Order, Submission};
use crate::keyring::Snapshot;
use crate::ledgers::{HOME, Ledger, Ledgers};
use crate::parties::assign_key;
use crate::problem::{self, Result};
use crate::service::{Service, Session};
use kanjo_api::{BalanceView, SubmitOutcome, TokenRef};
use kanjo_client::{Client, ClientError, ProveError, ProvenToken, Prover, TransactionBuilder};
use kanjo_custody::{Assessment, SigningKey};
use kanjo_types::invariant::guaranteed;
use kanjo_types::{
    ChainId, Operation, PublicKey, Record, Refusal, TokenId, TransactionBody, UserId, WalletId,
};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Signatures of one transaction whose signers a rotation gives new keys meanwhile, and the pause
/// before each but the first two. The node that answers may lag behind the leader.
const SIGNINGS_MAX: u32 = 8;
const SIGNING_PAUSE: Duration = Duration::from_millis(250);

/// Whether a request may wait for a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// It has only the caches.
    Cached,
    /// Its methods may block.
    Blocking,
}

/// The context of one request.
pub(crate) struct Manager {
    pub chain: ChainId,
    /// The author of all transactions, and the sponsor of all customers.
    pub user: UserId,
    /// That user's own wallet on the home ledger.
    pub treasury: WalletId,
    pub service: Arc<Service>,
    /// The ledger that it works on, and all of them by index.
    pub ledger: Arc<Ledger>,
    pub ledgers: Ledgers,
    /// The ledger on which the request has [settled](Manager::settle_on).
    pub anchor: OnceLock<usize>,
    pub session: Arc<Session>,
    /// The settings and keys.
    pub snapshot: Arc<Snapshot>,
    mode: Mode,
}

impl Manager {
    /// Takes the present settings, and the home ledger's present timeline.
    pub(crate) fn new(service: &Arc<Service>, mode: Mode) -> Result<Self> {
        let snapshot = service.keyring.recent().map_err(problem::signing_unavailable)?;
        let ledgers = service.ledgers(&snapshot).map_err(problem::ledger_unavailable)?;
        let (ledger, user) = (service.home.clone(), service.user);
        Ok(Self {
            chain: ledger.chain,
            user,
            treasury: ledger.wallet,
            service: service.clone(),
            session: ledger.session(),
            ledger,
            ledgers,
            anchor: OnceLock::new(),
            snapshot,
            mode,
        })
    }

    /// Returns the context of the same request on the ledger with this index.
    pub(crate) fn on(&self, index: usize) -> Self {
        let ledger = guaranteed(self.ledgers.get(index), "a ledger keeps its index").clone();
        Self {
            chain: ledger.chain,
            service: self.service.clone(),
            session: if index == self.ledger.index {
                self.session.clone()
            } else {
                ledger.session()
            },
            ledger,
            ledgers: self.ledgers.clone(),
            anchor: OnceLock::new(),
            snapshot: self.snapshot.clone(),
            ..*self
        }
    }

    /// Returns the context with which an order was made.
    pub(crate) fn of(&self, order: &Order) -> Self {
        Self {
            snapshot: order.snapshot.clone(),
            session: order.session.clone(),
            ..self.on(order.ledger)
        }
    }

    /// Returns the same context for a thread that may block.
    pub(crate) fn blocking(self) -> Self {
        Self { mode: Mode::Blocking, ..self }
    }

    /// Returns the client of the ledger.
    pub(crate) fn node(&self) -> Result<&Client> {
        self.prover().map(|_| &self.session.client)
    }

    /// Fails at once for one of several ledgers that has stopped. Requests that waited for it would
    /// take the places of the others'.
    fn require_running(&self) -> Result<()> {
        match self.has_several_ledgers() && self.ledger.watch.sight().is_down() {
            true => Err(problem::ledger_unavailable(format_args!(
                "{} does not answer",
                self.ledger.client.url()
            ))),
            false => Ok(()),
        }
    }

    /// Returns the reader of proven rows.
    pub(crate) fn prover(&self) -> Result<&Prover> {
        self.require_running()?;
        (self.mode == Mode::Blocking)
            .then_some(&self.session.prover)
            .ok_or_else(problem::would_wait)
    }

    /// Returns the key that `user` has on the ledger, if the settings name it.
    pub(crate) fn key_on_ledger(&self, user: UserId) -> Result<Option<PublicKey>> {
        match self.node()?.user(user).map_err(problem::ledger_unavailable)?.current.record {
            Record::User(record) => Ok(self.snapshot.settings.held_key(&record.access)),
            _ => Ok(None),
        }
    }

    /// Returns the key that signs for `user`. During a rotation, it asks the ledger unless the user
    /// is known to have the newest key: a node throttles clients that guess wrong.
    fn key_of(&self, user: UserId) -> Result<Arc<SigningKey>> {
        let snapshot = &self.snapshot;
        let newest = snapshot.settings.newest_key();
        let mut key = Some(newest);
        if snapshot.settings.is_rotating() && snapshot.rotated.lock().get(&user) != Some(&true) {
            key = self.key_on_ledger(user)?;
            *snapshot.rotated.lock().entry(user, || false) = key == Some(newest);
        }
        key.and_then(|key| snapshot.key(key)).cloned().ok_or_else(|| problem::key_missing(user))
    }

    /// Returns a token that a request names, with its proven symbol and decimals. A number is the
    /// one that it has on the home ledger.
    pub(crate) fn token(&self, token: &TokenRef) -> Result<ProvenToken> {
        match token {
            TokenRef::Number(id) => self.same_token(HOME, *id),
            symbol => self.token_named(&symbol.to_string()),
        }
    }

    /// Returns the token that has the number `id` on the ledger with this index.
    pub(crate) fn same_token(&self, ledger: usize, id: TokenId) -> Result<ProvenToken> {
        if ledger == self.ledger.index {
            return self.token_of(id);
        }
        self.token_named(&self.on(ledger).token_of(id)?.symbol)
    }

    fn token_named(&self, name: &str) -> Result<ProvenToken> {
        if let Some(known) = self.session.prover.known_token(name) {
            return Ok(known);
        }
        self.prover()?.token(name).map_err(|error| match error {
            // The node refuses numbers that no token can have.
            ProveError::UnknownToken(_)
            | ProveError::Client(ClientError::Refused { status: 400, .. }) => {
                problem::unknown_value("token", "token", name)
            }
            error => problem::of_proof(error),
        })
    }

    /// Returns a token by its number on this ledger, like [`Manager::token`].
    pub(crate) fn token_of(&self, id: TokenId) -> Result<ProvenToken> {
        self.token_named(&id.to_string())
    }

    /// Returns the tokens that a transaction pays in.
    pub(crate) fn tokens_of(&self, assessment: &Assessment) -> Result<Vec<ProvenToken>> {
        assessment.outlays.iter().map(|it| self.token_of(it.token)).collect()
    }

    /// Returns a wallet's balance in a token, if it has one. Later reads are at least as recent.
    pub(crate) fn balance(&self, wallet: WalletId, token: TokenId) -> Result<Option<BalanceView>> {
        let view = self.node()?.wallet_page(wallet, token).map_err(problem::of_query)?;
        self.node()?.require_height(view.height);
        Ok(view.balances.into_iter().find(|it| it.token == token))
    }

    /// Returns a valid transaction of the manager.
    pub(crate) fn body(
        &self,
        mut operations: Vec<Operation>,
        idempotency_key: Option<String>,
        salt: u64,
    ) -> Result<TransactionBody> {
        self.locate_payees(&mut operations)?;
        let builder = TransactionBuilder::new(self.chain, self.user);
        let body = builder.valid_for(self.ledger.valid_for).operations(operations);
        let mut body = TransactionBody { idempotency_key, ..body.body_with_salt(salt) };
        body.version = body.version.max(self.session.version.load(Ordering::Relaxed));
        body.validate().map(|()| body).map_err(problem::of_refusal)
    }

    /// Returns the order to sign `body` within the limits of `client`.
    pub(crate) fn order(
        &self,
        client: &str,
        mut body: TransactionBody,
        assessment: Assessment,
    ) -> Result<Order> {
        self.require_running()?;
        let key = self.key_of(self.user)?;
        assign_key(&mut body, key.public());
        Ok(Order {
            client: client.to_owned(),
            tokens: self.tokens_of(&assessment)?,
            key,
            party_keys: body.parties().iter().map(|it| self.key_of(*it)).collect::<Result<_>>()?,
            body,
            assessment,
            snapshot: self.snapshot.clone(),
            ledger: self.ledger.index,
            session: self.session.clone(),
        })
    }

    /// Signs and submits, and waits for the outcome.
    pub(crate) fn submit(&self, order: Order) -> Result<Submission> {
        self.sign_again_if_stale(self.submit_once(order)?)
    }

    fn submit_once(&self, order: Order) -> Result<Submission> {
        self.node()?;
        let id = order.body.id();
        let submission = self.ledger.batcher.submit(order).blocking_recv();
        submission.map_err(|error| problem::outcome_unknown(id, error))
    }

    /// Signs a body again if a rotation got in between. It keeps its id, so it cannot be executed
    /// twice; only the creation of a customer changes, because its id depends on the key.
    pub(crate) fn sign_again_if_stale(&self, mut submission: Submission) -> Result<Submission> {
        for signings in 1..SIGNINGS_MAX {
            let Ok(SubmitOutcome::Refused { refusal: Refusal::BadSignature, .. }) =
                submission.outcome
            else {
                break;
            };
            std::thread::sleep(SIGNING_PAUSE * (signings - 1).min(1));
            let present = Self {
                session: submission.order.session.clone(),
                ..Self::new(&self.service, self.mode)?.on(submission.order.ledger)
            };
            let signed_with = &submission.order.snapshot;
            if !signed_with.settings.is_rotating() && Arc::ptr_eq(signed_with, &present.snapshot) {
                submission.order.body.parties().iter().for_each(|party| present.forget(*party));
                break;
            }
            let Order { client, body, assessment, .. } = submission.order;
            submission = present.submit_once(present.order(&client, body, assessment)?)?;
        }
        Ok(submission)
    }
}
