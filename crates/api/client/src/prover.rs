//! Ledger data that a signer can rely on without trusting the node.
//!
//! A signature covers token numbers, smallest units and ids, whereas people mean symbols and
//! decimal amounts. Whoever controls that translation controls what is signed, so it comes from the
//! genesis or from a proof, never from a plain response.
//!
//! # Invariants
//! - A proof counts only for the row that was asked for.

use crate::client::Client;
use crate::error::ClientError;
use kanjo_proof::proof::Proof;
use kanjo_proof::{Fact, ProofError, ProofFile, Statement, Subject, TrustPolicy};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Genesis, Record, TokenId};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Number of tokens that are remembered. Anyone may be able to create more.
const CACHED_TOKENS_MAX: usize = 4_096;

/// The immutable properties of a token that give its amounts their meaning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProvenToken {
    /// The token's number.
    pub id: TokenId,
    /// Short unique name, such as `GBP`.
    pub symbol: String,
    /// Decimal places of the display unit.
    pub decimals: u8,
}

/// An error from proving a row.
#[derive(Debug, thiserror::Error)]
pub enum ProveError {
    /// The request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The proof is invalid, or does not meet the trust policy.
    #[error("the node's proof is refused: {0}")]
    Proof(#[from] ProofError),
    /// The node's response is not a proof of what was asked for.
    #[error("the node's response cannot be trusted: {0}")]
    Mismatch(String),
    /// The ledger has no such token.
    #[error("there is no token '{0}'")]
    UnknownToken(String),
}

/// Reads rows together with their proofs, and verifies them against a genesis.
#[derive(Debug)]
pub struct Prover {
    client: Client,
    genesis: Genesis,
    policy: TrustPolicy,
    tokens: Mutex<BTreeMap<TokenId, ProvenToken>>,
}

impl Prover {
    /// Creates a prover. Sign only for the chain id of `genesis`: a signature is then valid only on
    /// the ledger that the proofs describe.
    #[must_use]
    pub fn new(client: Client, genesis: Genesis, policy: TrustPolicy) -> Self {
        let founding = (1..).map(TokenId).zip(&genesis.tokens).map(|(id, token)| {
            (id, ProvenToken { id, symbol: token.symbol.clone(), decimals: token.decimals })
        });
        let tokens = Mutex::new(founding.collect());
        Self { client, genesis, policy, tokens }
    }

    /// Returns the genesis.
    #[must_use]
    pub fn genesis(&self) -> &Genesis {
        &self.genesis
    }

    /// Returns a token by its symbol or number, if that needs no request.
    #[must_use]
    pub fn known_token(&self, name: &str) -> Option<ProvenToken> {
        let number = name.parse().ok().map(TokenId);
        self.cache().values().find(|it| Some(it.id) == number || it.symbol == name).cloned()
    }

    /// Returns a token by its symbol or number. Only the first call for a token makes requests.
    ///
    /// # Errors
    /// Any [`ProveError`].
    pub fn token(&self, name: &str) -> Result<ProvenToken, ProveError> {
        if let Some(token) = self.known_token(name) {
            return Ok(token);
        }
        let number = name.parse().ok().map(TokenId);
        let unknown = || ProveError::UnknownToken(name.chars().take(40).collect());
        let id = match number {
            Some(id) => id,
            None => self.client.token_by_symbol(name)?.ok_or_else(unknown)?.id,
        };
        let proof = self.client.proof_of_token(id)?;
        // A symbol and decimals never change, so their proof may be of any age.
        let policy = TrustPolicy { max_age: None, ..self.policy.clone() };
        let proven = self.check(&proof, policy, Table::Tokens, RowKey::token(id))?;
        let Some(Record::Token(record)) = proven else {
            return Err(unknown());
        };
        let token = ProvenToken { id, symbol: record.symbol, decimals: record.decimals };
        if Some(id) != number && token.symbol != name {
            return Err(ProveError::Mismatch(format!("token {id} is {}", token.symbol)));
        }
        let mut cache = self.cache();
        if cache.len() < CACHED_TOKENS_MAX {
            cache.insert(id, token.clone());
        }
        Ok(token)
    }

    /// Returns a row, or `None` if it is proven absent, at the height that the node chose to prove.
    /// That is normally the latest. For a retired item, returns its last version.
    ///
    /// # Errors
    /// Any [`ProveError`].
    pub fn record(&self, table: Table, key: RowKey) -> Result<Option<Record>, ProveError> {
        self.check(
            &self.client.proof_of_last_version(table, key)?.0,
            self.policy.clone(),
            table,
            key,
        )
    }

    /// Verifies the text of a proof file, which must be about `subject`.
    ///
    /// # Errors
    /// [`ProveError::Proof`] or [`ProveError::Mismatch`].
    pub fn verify(&self, json: &str, subject: Subject) -> Result<Statement, ProveError> {
        let file = ProofFile::from_json(json).map_err(|it| ProveError::Mismatch(it.to_string()))?;
        let policy = TrustPolicy { subject: Some(subject), ..self.policy.clone() };
        Ok(file.check_with_policy(&self.genesis, &policy)?)
    }

    fn check(
        &self,
        json: &str,
        mut policy: TrustPolicy,
        table: Table,
        key: RowKey,
    ) -> Result<Option<Record>, ProveError> {
        let file = ProofFile::from_json(json).map_err(|it| ProveError::Mismatch(it.to_string()))?;
        // `row_of` accepts only a version that stays current however old it is.
        policy.max_age.take_if(|_| matches!(file.proof, Proof::Version(_)));
        Self::row_of(file.check_with_policy(&self.genesis, &policy)?.fact, table, key)
    }

    /// Returns the row that a verified fact shows, or `None` if it shows that there is none.
    ///
    /// # Errors
    /// [`ProveError::Mismatch`] if the fact is about anything else.
    pub fn row_of(fact: Fact, table: Table, key: RowKey) -> Result<Option<Record>, ProveError> {
        match fact {
            Fact::State { record } if record.table_and_key() == Some((table, key)) => {
                Ok(Some(record))
            }
            // A finished item never changes again.
            Fact::Version { record, .. }
                if record.table_and_key() == Some((table, key))
                    && table.retires_items()
                    && record.is_finished() =>
            {
                Ok(Some(record))
            }
            Fact::Absence { table: of, key: absent } if (of, absent) == (table, key) => Ok(None),
            _ => Err(ProveError::Mismatch(format!(
                "the proof is not about row {} of {}",
                key.0,
                table.name()
            ))),
        }
    }

    fn cache(&self) -> MutexGuard<'_, BTreeMap<TokenId, ProvenToken>> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
