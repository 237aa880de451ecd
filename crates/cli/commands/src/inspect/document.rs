//! Proof files with attachments: further proofs, which give the first one its meaning in money.
//!
//! # Invariant
//! An attachment is verified like any proof. One that is missing makes a check say less, and never
//! something else.

use super::effects;
use super::payees::{Crossing, Payees};
use kanjo_api::TransactionView;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::{DOCUMENT_BYTES_MAX, read_text};
use kanjo_cli_kit::output::text::note;
use kanjo_cli_kit::proven::ProvenRecords;
use kanjo_cli_kit::trust::{TrustArgs, link_to, proof_error};
use kanjo_client::Client;
use kanjo_proof::file::{FILE_BYTES_MAX, FileError};
use kanjo_proof::{Fact, Proof, ProofError, ProofFile, Statement, TrustPolicy, TrustedHeader};
use kanjo_types::journal::Posting;
use kanjo_types::record::RowKey;
use kanjo_types::{ChainId, Genesis, Operation, Record, Table, TokenId, TransactionId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;

/// The most tokens whose proofs are attached to one file.
const TOKENS_MAX: usize = 32;

/// A proof file with the members `related` and `payees`, which other verifiers ignore.
#[derive(Serialize)]
pub(super) struct Document {
    #[serde(flatten)]
    pub proof: ProofFile,
    /// The proofs of the tokens and holds that it refers to.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    related: Vec<ProofFile>,
    /// The proofs that show in which tokens its transaction paid.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    payees: Vec<ProofFile>,
}

/// What the attachments of a proof show.
pub(super) struct Attachments {
    pub records: ProvenRecords,
    /// The captures whose amounts the signed operations do not state.
    pub captures: Vec<Posting>,
    pub payees: Payees,
}

impl Document {
    /// Fetches the attachments of `proof`, and warns of those that the node does not supply.
    pub(super) fn fetch(session: &Session, proof: ProofFile) -> Self {
        let mut document = Self { proof, related: Vec::new(), payees: Vec::new() };
        let mut tokens = BTreeSet::new();
        if let Proof::Transaction(it) = &document.proof.proof {
            let id = it.receipt.receipt.id;
            if let Err(error) = document.attach_effects(session, id, &mut tokens) {
                note(&format!("warning: not all that was paid is proven: {}", error.message));
            }
        }
        tokens.extend(document.tokens());
        let founding = session.proven.genesis().map_or(0, |genesis| genesis.tokens.len());
        for token in tokens.into_iter().filter(|it| it.0 as usize > founding).take(TOKENS_MAX) {
            match token_proof(session, token) {
                // A row about another zone can name a token that this ledger lacks.
                Ok(ProofFile { proof: Proof::Absence(_), .. }) => {}
                Ok(proof) => document.related.push(proof),
                Err(error) => {
                    note(&format!("warning: token {token} is not proven: {}", error.message));
                }
            }
        }
        document
    }

    fn attach_effects(
        &mut self,
        session: &Session,
        id: TransactionId,
        tokens: &mut BTreeSet<TokenId>,
    ) -> CliResult {
        let view = session.client.transaction(id)?;
        self.related = captured_holds(session, &view)?;
        for crossing in Crossing::all_of(&view) {
            let proofs = crossing.proofs(session)?;
            tokens.extend(proofs.first().map(|_| crossing.payee_token));
            self.payees.extend(proofs);
        }
        Ok(())
    }

    /// Returns the tokens that the proof and its related rows name.
    pub(super) fn tokens(&self) -> BTreeSet<TokenId> {
        let files = std::iter::once(&self.proof).chain(&self.related);
        let mut pending: Vec<Value> =
            files.filter_map(|it| serde_json::to_value(&it.proof).ok()).collect();
        let mut tokens = BTreeSet::new();
        while let Some(value) = pending.pop() {
            match value {
                Value::Array(items) => pending.extend(items),
                Value::Object(members) => {
                    let token = members.get("token").and_then(Value::as_u64);
                    tokens.extend(token.and_then(|it| u32::try_from(it).ok()).map(TokenId));
                    pending.extend(members.into_values());
                }
                _ => {}
            }
        }
        tokens
    }

    /// Reads a file that should belong to the ledger `chain`, without verifying it.
    pub(super) fn read(file: &Path, chain: ChainId) -> CliResult<Self> {
        #[derive(Deserialize)]
        struct Rest {
            #[serde(default)]
            related: Vec<ProofFile>,
            #[serde(default)]
            payees: Vec<ProofFile>,
        }
        let text = read_text(file, DOCUMENT_BYTES_MAX)?;
        // This comes first, because it limits the memory for parsing the text.
        let proof = parse(file.display(), &text, chain)?;
        let rest = serde_json::from_str::<Rest>(&text);
        let rest = rest.map_err(|error| bad_proof(format!("{}: {error}", file.display())))?;
        Ok(Self { proof, related: rest.related, payees: rest.payees })
    }

    pub(super) fn link(&mut self, client: &Client, trusted: TrustedHeader) -> CliResult {
        link_to(client, &mut self.proof, trusted)?;
        let mut attached = self.related.iter_mut().chain(&mut self.payees);
        attached.try_for_each(|proof| link_to(client, proof, trusted))
    }

    pub(super) fn to_json(&self) -> CliResult<String> {
        let text = serde_json::to_string_pretty(self).map_err(bad_proof)?;
        if text.len() > FILE_BYTES_MAX {
            return Err(bad_proof(FileError::TooLarge(text.len())));
        }
        Ok(text)
    }

    /// Returns the token with this symbol, if a related proof shows it.
    pub(super) fn token(
        &self,
        symbol: &str,
        genesis: &Genesis,
        trust: &TrustArgs,
    ) -> Option<TokenId> {
        let policy = policy_of(trust);
        self.related.iter().find_map(|it| match it.check_with_policy(genesis, &policy).ok()?.fact {
            Fact::State { record: Record::Token(token) }
            | Fact::Version { record: Record::Token(token), .. } => {
                token.symbol.eq_ignore_ascii_case(symbol).then_some(token.id)
            }
            _ => None,
        })
    }

    /// Verifies the attachments, and the `further` proofs of rows that the user has named.
    /// `statement` is what the document's own proof has established.
    pub(super) fn verify_attachments(
        &self,
        ctx: &Context,
        statement: &Statement,
        genesis: &Genesis,
        further: &[ProofFile],
        trust: &TrustArgs,
    ) -> CliResult<Attachments> {
        let policy = policy_of(trust);
        let check = |proof: &ProofFile, is_named: bool| {
            match proof.check_with_policy(genesis, &policy) {
                // An attachment has another header, and must not fail a proof that is good enough.
                Err(ProofError::NotLinked | ProofError::WeakLink { .. }) if !is_named => Ok(None),
                checked => checked.map(Some).map_err(|error| proof_error(&error)),
            }
        };
        let (mut rows, mut facts, mut payees) = (Vec::new(), Vec::new(), Payees::default());
        let related = self.related.iter().map(|it| (it, false));
        for (proof, is_named) in related.chain(further.iter().map(|it| (it, true))) {
            let Some(Statement { fact, .. }) = check(proof, is_named)? else { continue };
            let (Fact::State { record } | Fact::Version { record, .. }) = &fact else {
                return Err(bad_proof("an accompanying proof does not prove a row"));
            };
            rows.push((record.clone(), proof.clone()));
            facts.push(fact);
        }
        for proof in &self.payees {
            if let Some(proven) = check(proof, false)? {
                payees.add(statement.at.height, proof, &proven);
            }
        }
        let captures = match &statement.fact {
            Fact::Transaction { transaction, receipt, .. } => {
                effects::captures(&transaction.body.operations, receipt, &facts)
            }
            _ => Vec::new(),
        };
        let records = ProvenRecords::of_rows(&ctx.home, genesis, rows)?;
        Ok(Attachments { records, captures, payees })
    }
}

/// Returns the policy for attachments, which may be of any age.
fn policy_of(trust: &TrustArgs) -> TrustPolicy {
    TrustPolicy { max_age: None, ..trust.policy() }
}

/// Fetches a proof of a token's symbol and decimals, which never change. The first version says
/// the least about the token. If the node no longer finds it, the public proof serves.
fn token_proof(session: &Session, token: TokenId) -> CliResult<ProofFile> {
    let first = session.client.proof_of_record_version(Table::Tokens, RowKey::token(token), 1);
    let text = first.or_else(|_| session.client.proof_of_token(token))?;
    parse("the node's proof", &text, session.status.chain)
}

/// Fetches the proofs of the holds that a transaction captured, before and after it.
fn captured_holds(session: &Session, view: &TransactionView) -> CliResult<Vec<ProofFile>> {
    let mut proofs = Vec::new();
    if !view.transaction.body.operations.iter().any(|it| matches!(it, Operation::Post { .. })) {
        return Ok(proofs);
    }
    for row in &view.rows {
        let Record::Pending(hold) = row else { continue };
        let (table, key) = (Table::PendingPayments, RowKey::item(hold.id.0));
        for version in row.version().saturating_sub(1).max(1)..=row.version() {
            let text = session.client.proof_of_record_version(table, key, version)?;
            proofs.push(parse("the node's proof", &text, session.status.chain)?);
        }
    }
    Ok(proofs)
}

fn bad_proof(error: impl std::fmt::Display) -> CliError {
    CliError::new("bad_proof", error).hint("fetch it again: kanjo proof … --out FILE")
}

/// Parses a proof file that should belong to the ledger `chain`. An error names its `source`.
pub(super) fn parse(
    source: impl std::fmt::Display,
    text: &str,
    chain: ChainId,
) -> CliResult<ProofFile> {
    #[derive(Deserialize)]
    struct Origin {
        chain: ChainId,
    }
    let other_chain =
        || Some(serde_json::from_str::<Origin>(text).ok()?.chain).filter(|it| *it != chain);
    ProofFile::from_json(text).map_err(|error| match error {
        FileError::Version(_) => CliError::unsupported_format(format!("{source}: {error}")),
        // A proof names its genesis only by the chain id, and records differ between genesis
        // versions. So only a file of the expected ledger is known to be damaged.
        FileError::Malformed(detail) if let Some(other) = other_chain() => {
            CliError::unsupported_format(format!(
                "{source}: the proof belongs to another ledger, {other}, and is in a format that \
                    this build does not read ({detail})"
            ))
            .hint("check it with the genesis of that ledger, and the build that created it")
        }
        _ => bad_proof(format!("{source}: {error}")),
    })
}
