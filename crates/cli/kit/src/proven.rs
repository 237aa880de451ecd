//! Ledger data that a signer can rely on without trusting the node.
//!
//! A signature covers token numbers, smallest units and ids, whereas people mean symbols, decimal
//! amounts and the contents of a proposal. Whoever controls that translation controls what is
//! signed, so it comes from the genesis or from a proof, never from a plain response.
//!
//! The chain id needs no other source of trust: it is the hash of the genesis, and it is part of
//! every signed transaction. A node that invents a genesis obtains a signature that is valid only
//! on the invented ledger.
//!
//! # Invariants
//! - A token's symbol and decimals never change, so they are pinned in the home directory after
//!   their first verification. Only a restore of the ledger ends a pin.
//! - A proof counts only for the row that was asked for.

use crate::error::{CliError, CliResult};
use crate::home::{Denomination, Home, TokenPins};
use crate::output::text::note;
use kanjo_api::Status;
use kanjo_client::Optional as _;
use kanjo_client::{Client, ClientError, DraftProofs, Prover};
use kanjo_proof::{Fact, ProofError, ProofFile, Statement, Subject, TrustPolicy};
use kanjo_types::record::{RowKey, Table, TokenRecord};
use kanjo_types::{ChainId, Genesis, Membership, Record, TokenId};
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::num::NonZeroU16;

/// The environment variable for the minimum number of signers of each certificate.
const MIN_SIGNERS: &str = "KANJO_MIN_SIGNERS";
/// The environment variable for the minimum number of executors among them.
const MIN_EXECUTORS: &str = "KANJO_MIN_EXECUTORS";

/// Verified records of one ledger, fetched on demand from a node or taken from a draft file.
pub struct ProvenRecords {
    chain: ChainId,
    /// `None` when offline.
    client: Option<Client>,
    /// Where pins are kept; `None` to verify every token anew.
    home: Option<Home>,
    genesis: OnceCell<Genesis>,
    pins: RefCell<TokenPins>,
    /// The latest proof of each row that was found.
    proofs: RefCell<BTreeMap<(Table, RowKey), (Record, ProofFile)>>,
}

impl ProvenRecords {
    /// Fetches proofs through `client`, and keeps pins in `home`.
    pub fn online(home: &Home, status: &Status, client: Client) -> CliResult<Self> {
        let chain = status.chain;
        let pins = RefCell::new(home.token_pins_on(chain, status.timeline)?);
        Ok(Self { home: Some(home.clone()), pins, ..Self::new(chain, Some(client)) })
    }

    /// Uses only the pins in `home` and the proofs that a draft carries.
    ///
    /// # Errors
    /// `invalid_proof` if the draft's genesis or any of its proofs fails verification.
    pub fn offline(home: &Home, chain: ChainId, draft: Option<&DraftProofs>) -> CliResult<Self> {
        let pins = RefCell::new(home.token_pins(chain)?);
        let records = Self { home: Some(home.clone()), pins, ..Self::new(chain, None) };
        if let Some(DraftProofs { genesis, proofs }) = draft {
            records.set_genesis(genesis.clone())?;
            proofs.iter().try_for_each(|proof| records.verify(proof.clone()).map(drop))?;
        }
        Ok(records)
    }

    /// Uses only `genesis`, the pins in `home`, and rows whose proofs the caller has verified. It
    /// writes nothing.
    pub fn of_rows(
        home: &Home,
        genesis: &Genesis,
        rows: Vec<(Record, ProofFile)>,
    ) -> CliResult<Self> {
        let chain = genesis.chain_id();
        let keyed = rows.into_iter().filter_map(|row| Some((row.0.table_and_key()?, row)));
        Ok(Self {
            genesis: OnceCell::from(genesis.clone()),
            pins: RefCell::new(home.token_pins(chain)?),
            proofs: RefCell::new(keyed.collect()),
            ..Self::new(chain, None)
        })
    }

    fn new(chain: ChainId, client: Option<Client>) -> Self {
        let (genesis, pins, proofs) = Default::default();
        Self { chain, client, home: None, genesis, pins, proofs }
    }

    /// Returns the proofs of everything that `read` looks up, for a signer who is offline.
    pub fn collect(&self, read: impl FnOnce(&Self)) -> CliResult<DraftProofs> {
        // Without pins, because the signer may not have them.
        let fresh = Self::new(self.chain, self.client.clone());
        let genesis = fresh.set_genesis(self.genesis()?.clone())?.clone();
        read(&fresh);
        let proofs = fresh.proofs.into_inner().into_values().map(|(_, proof)| proof).collect();
        Ok(DraftProofs { genesis, proofs })
    }

    /// Returns the genesis whose hash is the chain id.
    pub fn genesis(&self) -> CliResult<&Genesis> {
        match (self.genesis.get(), &self.client) {
            (Some(genesis), _) => Ok(genesis),
            (None, Some(client)) => self.set_genesis(client.genesis()?),
            (None, None) => Err(missing_proof("the genesis")),
        }
    }

    fn set_genesis(&self, genesis: Genesis) -> CliResult<&Genesis> {
        let found = genesis.chain_id();
        if found != self.chain {
            let chain = self.chain;
            return Err(untrusted(format!(
                "the genesis is that of ledger {found}, not of {chain}"
            )));
        }
        Ok(self.genesis.get_or_init(|| genesis))
    }

    /// Returns the symbol and decimals of a token: from its pin, the genesis or a proof.
    pub fn denomination(&self, token: TokenId) -> CliResult<Denomination> {
        if let Some(pinned) = self.pins.borrow().get(&token) {
            // A signer who is offline does not hear of a restore.
            return match self.proofs.borrow().get(&(Table::Tokens, RowKey::token(token))) {
                Some((Record::Token(it), _))
                    if (&it.symbol, it.decimals) != (&pinned.symbol, pinned.decimals) =>
                {
                    Err(changed_token(self.chain, token, pinned, it))
                }
                _ => Ok(pinned.clone()),
            };
        }
        let mut founding = (1..).map(TokenId).zip(&self.genesis()?.tokens);
        let found = match founding.find(|(id, _)| *id == token) {
            Some((_, of)) => Denomination { symbol: of.symbol.clone(), decimals: of.decimals },
            None => {
                let TokenRecord { symbol, decimals, .. } = self.token(token)?;
                Denomination { symbol, decimals }
            }
        };
        self.pins.borrow_mut().insert(token, found.clone());
        if let Some(home) = &self.home
            && let Err(error) = home.save_token_pins(self.chain, &self.pins.borrow())
        {
            // A read-only home is usable: the token is then verified on every run.
            note(&format!("warning: cannot pin token {}: {}", found.symbol, error.message));
        }
        Ok(found)
    }

    /// Returns a row, or `None` if it is proven absent. Online, this is the version at the height
    /// that the node chose to prove, which is normally the latest.
    pub fn record(&self, table: Table, key: RowKey) -> CliResult<Option<Record>> {
        self.prove(table, key, |client| Ok(client.proof_of_last_version(table, key)?.0))
    }

    /// Returns a row like [`Self::record`], of a table whose state only the scope `read-all` can
    /// prove. Without it, this proves the version that the node names as the latest. `None` is then
    /// unproven, and also stands for a row that the client may not read.
    pub fn own_record(&self, table: Table, key: RowKey) -> CliResult<Option<Record>> {
        let client = match (self.record(table, key), &self.client) {
            (Err(error), Some(client)) if error.code == "forbidden" => client,
            (found, _) => return found,
        };
        let Some(view) = client.record(table, key).optional()? else { return Ok(None) };
        let version = view.record.version();
        let text = client.proof_of_record_version(table, key, version)?;
        let proof = ProofFile::from_json(&text).map_err(untrusted)?;
        match self.check(&proof, Some(Subject::Version { table, key, version }))?.fact {
            Fact::Version { record, .. } | Fact::State { record } => Ok(Some(record)),
            _ => Err(untrusted("the proof does not show a version of the row")),
        }
    }

    /// Returns a token's record, like [`Self::record`].
    pub fn token(&self, id: TokenId) -> CliResult<TokenRecord> {
        match self.prove(Table::Tokens, RowKey::token(id), |client| client.proof_of_token(id))? {
            Some(Record::Token(record)) => Ok(*record),
            _ => Err(CliError::new("unknown_token", format!("there is no token {id}"))),
        }
    }

    /// Returns the name of a member. Numbers are never reused, so any epoch that has it will do.
    pub fn member_name(&self, number: u16) -> CliResult<String> {
        let name =
            |of: &Membership| Some(of.members.get(usize::from(number))?.certificate.name.clone());
        let proven = self.proofs.borrow().values().find_map(|(record, _)| match record {
            Record::Membership(membership) => name(membership),
            _ => None,
        });
        let found = match (proven.or(name(&self.membership(0)?)), &self.client) {
            (None, Some(client)) => name(&self.membership(client.cluster()?.epoch)?),
            (found, _) => found,
        };
        found.ok_or_else(|| missing_proof("the member"))
    }

    /// Returns the membership of an epoch.
    pub fn membership(&self, epoch: u64) -> CliResult<Membership> {
        if epoch == 0 {
            return Ok(Membership::from_genesis(self.genesis()?));
        }
        match self.record(Table::Memberships, RowKey::epoch(epoch))? {
            Some(Record::Membership(membership)) => Ok(*membership),
            _ => Err(untrusted(format!("the ledger has no epoch {epoch}"))),
        }
    }

    fn prove(
        &self,
        table: Table,
        key: RowKey,
        fetch: impl FnOnce(&Client) -> Result<String, ClientError>,
    ) -> CliResult<Option<Record>> {
        let name = || format!("row {} of {}", key.0, table.name());
        let Some(client) = &self.client else {
            let found = self.proofs.borrow().get(&(table, key)).map(|(record, _)| record.clone());
            return found.map(Some).ok_or_else(|| missing_proof(&name()));
        };
        let text = fetch(client)?;
        let fact = self.verify(ProofFile::from_json(&text).map_err(untrusted)?)?;
        Prover::row_of(fact, table, key).map_err(untrusted)
    }

    /// Verifies a proof, which must show `subject` if there is one.
    pub fn check(&self, proof: &ProofFile, subject: Option<Subject>) -> CliResult<Statement> {
        let refused = |error| match error {
            ProofError::WeakLink { least, .. } => {
                CliError::new(error.code(), format!("the proof is refused: {error}")).hint(format!(
                    "if you know that the governors lowered the quorum floor or signed a disaster \
                     recovery, set {MIN_SIGNERS}={} {MIN_EXECUTORS}={}",
                    least.signers, least.executors
                ))
            }
            _ => untrusted(error),
        };
        proof
            .check_with_policy(self.genesis()?, &TrustPolicy { subject, ..policy()? })
            .map_err(refused)
    }

    /// Verifies a proof, and remembers it if it shows a row.
    fn verify(&self, proof: ProofFile) -> CliResult<Fact> {
        let fact = self.check(&proof, None)?.fact;
        if let Fact::State { record } = &fact
            && let Some(row) = record.table_and_key()
        {
            self.proofs.borrow_mut().insert(row, (record.clone(), proof));
        }
        Ok(fact)
    }
}

/// Returns the trust policy: the quorum floor of the genesis, unless the environment lowers it.
pub fn policy() -> CliResult<TrustPolicy> {
    let read = |variable: &str| {
        let value = std::env::var_os(variable).filter(|value| !value.is_empty());
        let parsed = value.map(|value| value.to_string_lossy().parse::<NonZeroU16>()).transpose();
        let invalid = |_| CliError::usage(format!("{variable} must be a number, at least 1"));
        parsed.map(|minimum| minimum.map(NonZeroU16::get)).map_err(invalid)
    };
    let (min_signers, min_executors) = (read(MIN_SIGNERS)?, read(MIN_EXECUTORS)?);
    Ok(TrustPolicy { min_signers, min_executors, ..TrustPolicy::default() })
}

/// Returns the error for data that contradicts the ledger's proofs.
pub fn untrusted(reason: impl std::fmt::Display) -> CliError {
    CliError::new("invalid_proof", format!("the data cannot be trusted: {reason}"))
        .hint("the node, a proxy in front of it or the draft file may have been tampered with")
}

fn changed_token(
    chain: ChainId,
    token: TokenId,
    pinned: &Denomination,
    proven: &TokenRecord,
) -> CliError {
    let message = format!(
        "token {token} was {} with {} decimals, but a proof shows {} with {}",
        pinned.symbol, pinned.decimals, proven.symbol, proven.decimals
    );
    CliError::new("token_changed", message).hint(format!(
        "if the ledger was restored, remove ledgers/{chain}.tokens.json from the home directory"
    ))
}

fn missing_proof(what: &str) -> CliError {
    CliError::new("missing_proof", format!("no proof of {what} is included"))
}
