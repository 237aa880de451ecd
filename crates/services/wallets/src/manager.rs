//! The state of a Wallets Manager, and the path of its transactions: sign, submit, account.

use crate::directory::{Directory, LimitCache};
use crate::parties::PartyCache;
use crate::problem::{self, Result};
use kanjo_api::{SubmitOutcome, TokenRef};
use kanjo_auth::AuthError;
use kanjo_auth::audit::writer::Durability;
use kanjo_client::{
    Client, ClientError, ProveError, ProvenToken, Prover, TransactionBuilder, VALID_FOR_DEFAULT,
};
use kanjo_custody::{Custodian, Role, SigningKey};
use kanjo_proof::TrustPolicy;
use kanjo_types::{
    Access, ChainId, Operation, Refusal, TokenId, TransactionBody, UserId, WalletId,
};
use std::time::Duration;

/// Everything that requests share. Its methods block.
pub(crate) struct Manager {
    pub chain: ChainId,
    /// The author of all transactions, and the sponsor of all customers.
    pub user: UserId,
    /// That user's own wallet.
    pub treasury: WalletId,
    /// The key of that user and of all customers.
    pub access: Access,
    pub client: Client,
    pub prover: Prover,
    pub parties: PartyCache,
    pub custodian: Custodian,
    key: SigningKey,
    limits: LimitCache,
    valid_for: Duration,
}

impl Manager {
    pub(crate) fn open(
        directory: Directory,
        key: SigningKey,
        client: Client,
        policy: TrustPolicy,
    ) -> std::result::Result<Self, AuthError> {
        let genesis = directory.genesis()?;
        let (chain, access) = (genesis.chain_id(), Access::Single(key.public()));
        let user = UserId::derive(chain, &access, 0);
        let rules = &genesis.rules;
        // Half of the window leaves room for a clock that is ahead of the ledger's.
        let valid_for = VALID_FOR_DEFAULT.min(Duration::from_millis(rules.replay_window_ms / 2));
        // The margin covers the validity, and the ledger's time lagging by as much again.
        let margin_ms = u64::try_from(2 * valid_for.as_millis()).unwrap_or(u64::MAX);
        let repeat_window_ms = rules.idempotency_window_ms.saturating_sub(margin_ms);
        Ok(Self {
            chain,
            user,
            treasury: WalletId::derive(chain, user, 0),
            access,
            prover: Prover::new(client.clone(), genesis, policy),
            client,
            parties: PartyCache::default(),
            custodian: Custodian::open(&directory.audit(), Durability::Disk, repeat_window_ms)?,
            key,
            limits: LimitCache::new(directory),
            valid_for,
        })
    }

    /// Returns a token with its proven symbol and decimals.
    pub(crate) fn token(&self, token: &TokenRef) -> Result<ProvenToken> {
        self.prover.token(&token.to_string()).map_err(|error| match error {
            // The node refuses numbers that no token can have.
            ProveError::UnknownToken(_)
            | ProveError::Client(ClientError::Refused { status: 400, .. }) => {
                problem::unknown("token", "token")
            }
            error => problem::of_proof(error),
        })
    }

    /// Returns a token by its number, like [`Manager::token`].
    pub(crate) fn token_of(&self, id: TokenId) -> Result<ProvenToken> {
        self.token(&TokenRef::Number(id))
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
    pub(crate) fn submit(&self, client: &str, body: TransactionBody) -> Result<SubmitOutcome> {
        let limits = self.limits.of(client).map_err(problem::signing_unavailable)?;
        let paid = kanjo_custody::paid(&body.operations);
        let tokens = paid.iter().map(|it| self.token_of(it.token)).collect::<Result<Vec<_>>>()?;
        let token_of = |id| {
            tokens.iter().find(|token| token.id == id).map(|it| (it.symbol.clone(), it.decimals))
        };
        let (own, role) = (body.id(), Role { name: client, limits: &limits, key: &self.key });
        let signed = self.custodian.sign(role, body, &token_of);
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
