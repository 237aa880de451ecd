//! The state of a Wallets Manager, and the path of its transactions: sign, submit, account.

use crate::keyring::{Keyring, Snapshot};
use crate::parties::assign_key;
use crate::problem::{self, Result};
use kanjo_api::{BalanceView, SubmitOutcome, TokenRef};
use kanjo_auth::AuthError;
use kanjo_auth::audit::writer::Durability;
use kanjo_client::{
    Client, ClientError, ProveError, ProvenToken, Prover, TransactionBuilder, VALID_FOR_DEFAULT,
};
use kanjo_custody::{Assessment, Custodian, Role, SigningKey};
use kanjo_proof::TrustPolicy;
use kanjo_types::{
    ChainId, Genesis, Operation, PublicKey, Record, Refusal, TokenId, TransactionBody, UserId,
    WalletId,
};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// Signatures of one transaction whose signers a rotation gives new keys meanwhile, and the pause
/// before each but the first two. The node that answers may lag behind the leader.
const SIGNINGS_MAX: u32 = 8;
const SIGNING_PAUSE: Duration = Duration::from_millis(250);
/// How long a payment waits for another's query of a bank's terms. Otherwise one request that the
/// node never answers would hold up the responses to all payments.
const TERMS_WAIT_MAX: Duration = Duration::from_millis(500);

/// Returns the validity of the manager's transactions.
pub(crate) fn valid_for(genesis: &Genesis) -> Duration {
    // Half of the window leaves room for a clock that is ahead of the ledger's.
    VALID_FOR_DEFAULT.min(Duration::from_millis(genesis.rules.replay_window_ms / 2))
}

/// Everything that requests share. Its methods block.
pub(crate) struct Manager {
    pub chain: ChainId,
    /// The author of all transactions, and the sponsor of all customers.
    pub user: UserId,
    /// That user's own wallet.
    pub treasury: WalletId,
    pub client: Client,
    pub prover: Prover,
    pub custodian: Custodian,
    keyring: Keyring,
    valid_for: Duration,
    /// For each token that was paid in, the last height at which its bank is known to have had no
    /// terms for another, or `None` once it has.
    without_terms: Mutex<HashMap<TokenId, Option<u64>>>,
}

impl Manager {
    pub(crate) fn open(
        keyring: Keyring,
        client: Client,
        policy: TrustPolicy,
    ) -> std::result::Result<Self, AuthError> {
        let genesis = keyring.directory.genesis()?;
        let (chain, rules, valid_for) = (genesis.chain_id(), &genesis.rules, valid_for(&genesis));
        let (user, audit) = (keyring.snapshot()?.settings.user(chain), keyring.directory.audit());
        let client = client.bound_to(chain);
        // The margin covers the validity, and the ledger's time lagging by as much again.
        let margin_ms = u64::try_from(2 * valid_for.as_millis()).unwrap_or(u64::MAX);
        let repeat_window_ms = rules.idempotency_window_ms.saturating_sub(margin_ms);
        Ok(Self {
            chain,
            user,
            treasury: WalletId::derive(chain, user, 0),
            prover: Prover::new(client.clone(), genesis, policy),
            client,
            custodian: Custodian::open(&audit, Durability::Disk, repeat_window_ms)?,
            keyring,
            valid_for,
            without_terms: Mutex::default(),
        })
    }

    /// Returns whether a payment in `token` in the block at `height` can have gone to another bank.
    /// The node is asked at most once for each block, so that a ledger with one bank does not have
    /// to look up each payment. Without an answer in time, it can have.
    pub(crate) fn may_have_crossed(&self, token: TokenId, height: u64) -> bool {
        let Some(mut known) = self.without_terms.try_lock_for(TERMS_WAIT_MAX) else { return true };
        let checked = known.entry(token).or_insert(Some(0));
        if checked.is_some_and(|checked| checked < height) {
            let Ok(position) = self.client.interbank_position(&TokenRef::Number(token)) else {
                return true;
            };
            *checked = position.agreements.is_empty().then_some(height);
        }
        checked.is_none()
    }

    /// Returns the current settings and keys.
    pub(crate) fn snapshot(&self) -> Result<Arc<Snapshot>> {
        self.keyring.snapshot().map_err(problem::signing_unavailable)
    }

    /// Returns the key that `user` has on the ledger, if the settings name it.
    pub(crate) fn key_on_ledger(
        &self,
        snapshot: &Snapshot,
        user: UserId,
    ) -> Result<Option<PublicKey>> {
        match self.client.user(user).map_err(problem::ledger_unavailable)?.current.record {
            Record::User(record) => Ok(snapshot.settings.held_key(&record.access)),
            _ => Ok(None),
        }
    }

    /// Returns the key that signs for `user`. During a rotation, it asks the ledger unless the user
    /// is known to have the newest key: a node throttles clients that guess wrong.
    fn key_of<'a>(&self, snapshot: &'a Snapshot, user: UserId) -> Result<&'a SigningKey> {
        let newest = snapshot.settings.newest_key();
        let mut key = Some(newest);
        if snapshot.settings.is_rotating() && snapshot.rotated.lock().get(&user) != Some(&true) {
            key = self.key_on_ledger(snapshot, user)?;
            *snapshot.rotated.lock().entry(user, || false) = key == Some(newest);
        }
        let key = key.and_then(|key| snapshot.key(key));
        key.map(|key| &**key).ok_or_else(|| problem::key_missing(user))
    }

    /// Returns a token with its proven symbol and decimals.
    pub(crate) fn token(&self, token: &TokenRef) -> Result<ProvenToken> {
        self.prover.token(&token.to_string()).map_err(|error| match error {
            // The node refuses numbers that no token can have.
            ProveError::UnknownToken(_)
            | ProveError::Client(ClientError::Refused { status: 400, .. }) => {
                problem::unknown_value("token", "token", &token.to_string())
            }
            error => problem::of_proof(error),
        })
    }

    /// Returns a token by its number, like [`Manager::token`].
    pub(crate) fn token_of(&self, id: TokenId) -> Result<ProvenToken> {
        self.token(&TokenRef::Number(id))
    }

    /// Returns the symbols and decimals of the tokens that a transaction pays in.
    pub(crate) fn tokens_of(
        &self,
        assessment: &Assessment,
    ) -> Result<impl Fn(TokenId) -> Option<(String, u8)> + use<>> {
        let tokens = assessment.outlays.iter().map(|it| self.token_of(it.token));
        let tokens = tokens.collect::<Result<Vec<_>>>()?;
        Ok(move |id| {
            tokens.iter().find(|token| token.id == id).map(|it| (it.symbol.clone(), it.decimals))
        })
    }

    /// Returns a wallet's balance in a token, if it has one. Later reads are at least as recent.
    pub(crate) fn balance(&self, wallet: WalletId, token: TokenId) -> Result<Option<BalanceView>> {
        let view = self.client.wallet_page(wallet, token).map_err(problem::of_query)?;
        self.client.require_height(view.height);
        Ok(view.balances.into_iter().find(|it| it.token == token))
    }

    /// Returns a valid transaction of the manager.
    pub(crate) fn body(
        &self,
        operations: Vec<Operation>,
        idempotency_key: Option<String>,
        salt: u64,
    ) -> Result<TransactionBody> {
        let builder = TransactionBuilder::new(self.chain, self.user).valid_for(self.valid_for);
        let body = builder.operations(operations).body_with_salt(salt);
        let body = TransactionBody { idempotency_key, ..body };
        body.validate().map(|()| body).map_err(problem::of_refusal)
    }

    /// Signs within the limits of `client`, submits, and waits for the outcome. Unless the error is
    /// `outcome_unknown`, the transaction had no effect.
    ///
    /// If a rotation gets in between, the body is signed again. It keeps its id, so it cannot be
    /// executed twice; only the creation of a customer changes, because its id depends on the key.
    pub(crate) fn submit(
        &self,
        client: &str,
        body: &mut TransactionBody,
        assessment: &Assessment,
    ) -> Result<SubmitOutcome> {
        let mut signings = 0;
        loop {
            let snapshot = self.snapshot()?;
            let outcome = self.submit_once(&snapshot, client, body, assessment)?;
            signings += 1;
            let is_stale =
                matches!(outcome, SubmitOutcome::Refused { refusal: Refusal::BadSignature, .. })
                    && (snapshot.settings.is_rotating()
                        || !Arc::ptr_eq(&snapshot, &self.snapshot()?));
            if !is_stale || signings == SIGNINGS_MAX {
                return Ok(outcome);
            }
            std::thread::sleep(SIGNING_PAUSE * (signings - 1).min(1));
        }
    }

    fn submit_once(
        &self,
        snapshot: &Snapshot,
        client: &str,
        body: &mut TransactionBody,
        assessment: &Assessment,
    ) -> Result<SubmitOutcome> {
        let (limits, key) =
            (snapshot.settings.limits_of(client), self.key_of(snapshot, self.user)?);
        assign_key(body, key.public());
        let party_keys = body.parties().iter().map(|party| self.key_of(snapshot, *party));
        let party_keys = party_keys.collect::<Result<Vec<_>>>()?;
        let token_of = self.tokens_of(assessment)?;
        let (own, role) = (body.id(), Role { name: client, limits: &limits, key });
        let signed =
            self.custodian.sign_assessed(role, &party_keys, body.clone(), assessment, &token_of);
        let (transaction, charge) = signed.map_err(problem::of_custody)?;
        let outcome = self.client.submit_for_outcome(&transaction);
        match &outcome {
            Ok(SubmitOutcome::Recorded { id, result, .. }) if *id == own && result.is_ok() => {}
            Ok(SubmitOutcome::Refused { refusal: refusal @ Refusal::AlreadyUsed, .. }) => {
                return Err(problem::outcome_unknown(own, refusal));
            }
            Err(error @ ClientError::OutcomeUnknown { .. }) => {
                return Err(problem::outcome_unknown(own, error));
            }
            _ => self.custodian.release(charge),
        }
        outcome.map_err(problem::ledger_unavailable)
    }
}
