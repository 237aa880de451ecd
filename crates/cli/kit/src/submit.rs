//! Transaction submission: finds the signers' keys, signs locally, submits and reports the outcome.

use crate::context::{Context, Session};
use crate::draft;
use crate::error::{CliError, CliResult, FailedTransaction, hint_for_code};
use crate::output::text::say;
use crate::output::text::{bold, dim, parse_duration};
use crate::proven::untrusted;
use clap::Args;
use kanjo_api::SubmitOutcome;
use kanjo_api::submit::{ItemKind, created};
use kanjo_client::Optional as _;
use kanjo_client::{Client, Cosigning, Signer, TransactionBuilder, VALID_FOR_DEFAULT};
use kanjo_proof::{Fact, ProofFile, Subject};
use kanjo_types::record::Record;
use kanjo_types::transaction::SignedTransaction;
use kanjo_types::{Access, Operation, PublicKey, TransactionBody, TransactionId, UserId};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// Options that control how a transaction is signed.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Signing")]
pub struct SignArgs {
    /// Signing key, by name or path; repeat for several keys. By default the signers' keys are
    /// looked up in the home directory.
    #[arg(long = "key", value_name = "KEY")]
    pub keys: Vec<String>,
    /// How long the transaction stays valid, such as 90s [default: 2m, or 12h for a draft, and
    /// at most half the ledger's replay window].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub valid_for: Option<Duration>,
    /// Write an unsigned draft to FILE instead of submitting; sign it with 'kanjo tx sign'.
    #[arg(long, value_name = "FILE")]
    pub draft: Option<PathBuf>,
    /// Makes the command safe to repeat: the ledger executes only the signer's first transaction
    /// with this key, and answers repeats with its outcome.
    #[arg(long, value_name = "KEY")]
    pub idempotency_key: Option<String>,
}

/// Default validity period of a file that several people sign.
pub const DRAFT_VALID_FOR: Duration = Duration::from_secs(12 * 3_600);

/// Shortens a default validity period to fit the ledger's replay window. Half of that is left for a
/// clock that is ahead of the ledger's.
pub fn fit_validity(session: &Session, default: Duration) -> Duration {
    default.min(Duration::from_millis(session.status.replay_window_ms / 2))
}

/// The operations of a transaction, together with their author.
pub struct AuthoredOperations {
    /// The user who signs.
    pub author: UserId,
    /// The author's keys and signature threshold.
    pub access: Access,
    /// The operations to execute.
    pub operations: Vec<Operation>,
}

/// The outcome of [`send`]: a final transaction or a draft file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum SendOutcome {
    /// The transaction succeeded and is final.
    Recorded {
        /// Transaction id.
        id: TransactionId,
        /// Block height.
        height: u64,
        /// Position in the block.
        position: u32,
        /// Whether it had been recorded before, so that this command changed nothing.
        replayed: bool,
    },
    /// The transaction was written to a draft file and awaits signatures.
    Drafted {
        /// Path of the draft file.
        draft: PathBuf,
        /// Transaction id.
        id: TransactionId,
    },
}

impl SendOutcome {
    /// Returns the transaction id.
    pub fn id(&self) -> TransactionId {
        match self {
            Self::Recorded { id, .. } | Self::Drafted { id, .. } => *id,
        }
    }

    /// Returns a one-line, human-readable summary.
    pub fn summary(&self) -> String {
        match self {
            Self::Recorded { id, height, position, replayed } => {
                let before = if *replayed { "done earlier and not repeated: " } else { "" };
                format!("{before}final in block {height}, position {position}; transaction {id}")
            }
            Self::Drafted { draft, .. } => format!(
                "draft written to {0}; each signer runs: kanjo tx sign {0} --key KEY",
                draft.display()
            ),
        }
    }
}

/// Fetches the current keys of `user` from the ledger.
pub fn access_of(client: &Client, user: UserId) -> CliResult<Access> {
    let view = client.user(user).map_err(|error| {
        if error.is_not_found() {
            CliError::new("unknown_user", format!("there is no user {user} on this ledger"))
                .hint("check that your credential is for this user, or register it: kanjo user create NAME --key KEY")
        } else {
            error.into()
        }
    })?;
    match view.current.record {
        Record::User(record) => Ok(record.access),
        _ => Err(CliError::new("bad_response", "the node's response is not a user record")),
    }
}

/// Returns the operations that `author` has already sent with the idempotency key of `sign`, if
/// any. A repeat must take from them what has changed since, such as a time from now. They are
/// proven, because they are signed again.
pub fn earlier_operations(
    session: &Session,
    author: UserId,
    sign: &SignArgs,
) -> CliResult<Vec<Operation>> {
    let Some(key) = &sign.idempotency_key else { return Ok(Vec::new()) };
    let outcome = session.client.outcome_by_key(author, key).optional()?;
    let Some(SubmitOutcome::Recorded { id, .. }) = outcome else { return Ok(Vec::new()) };
    let proof =
        ProofFile::from_json(&session.client.proof_of_transaction(id)?).map_err(untrusted)?;
    let body = match session.proven.check(&proof, Some(Subject::Transaction { id }))?.fact {
        Fact::Transaction { transaction, .. } => Some(transaction.body),
        _ => None,
    };
    let body = body.filter(|it| it.author == author && it.idempotency_key.as_ref() == Some(key));
    body.map(|it| it.operations)
        .ok_or_else(|| untrusted(format!("transaction {id} does not have this idempotency key")))
}

/// Signs with the author's keys and submits, or writes a draft if `--draft` was given.
pub fn send(
    ctx: &Context,
    session: &Session,
    authored: AuthoredOperations,
    sign: &SignArgs,
) -> CliResult<SendOutcome> {
    let AuthoredOperations { author, access, operations } = authored;
    send_signed(ctx, session, vec![Signer { user: author, access }], operations, sign)
}

/// Signs and submits like [`send`], but for several signers. The first is the author and the others
/// co-sign the same transaction as parties.
pub fn send_cosigned(
    ctx: &Context,
    session: &Session,
    signers: &[UserId],
    operations: Vec<Operation>,
    sign: &SignArgs,
) -> CliResult<SendOutcome> {
    let (signers, operations) = with_parties(session, signers, operations)?;
    send_signed(ctx, session, signers, operations, sign)
}

/// Returns the signers with their keys, in the order that the ledger requires, and the operations,
/// prefixed with a `Parties` operation if there are several signers.
pub fn with_parties(
    session: &Session,
    signers: &[UserId],
    mut operations: Vec<Operation>,
) -> CliResult<(Vec<Signer>, Vec<Operation>)> {
    let author =
        *signers.first().ok_or_else(|| CliError::usage("no signer specified; pass --as USER"))?;
    let parties: BTreeSet<UserId> =
        signers.iter().copied().filter(|user| *user != author).collect();
    let all = std::iter::once(author).chain(parties.iter().copied());
    let signers = all
        .map(|user| Ok(Signer { user, access: access_of(&session.client, user)? }))
        .collect::<CliResult<Vec<_>>>()?;
    if !parties.is_empty() {
        operations.insert(0, Operation::Parties { users: parties.into_iter().collect() });
    }
    Ok((signers, operations))
}

/// Returns the index that the operation at `position` has in a transaction of `signers`, allowing
/// for the leading `Parties` operation if there are several signers.
pub fn operation_number(signers: &[UserId], position: u32) -> u32 {
    let several = signers.iter().any(|user| Some(user) != signers.first());
    position + u32::from(several)
}

/// Builds the unsigned transaction, ready to collect signatures.
pub fn cosigning(
    session: &Session,
    signers: Vec<Signer>,
    operations: Vec<Operation>,
    sign: &SignArgs,
) -> CliResult<Cosigning> {
    let author = signers.first().ok_or_else(|| CliError::usage("no signer specified"))?.user;
    let mut draft = TransactionBuilder::new(session.status.chain, author);
    if let Some(key) = &sign.idempotency_key {
        draft = draft.idempotency_key(key);
    }
    let default = if sign.draft.is_some() { DRAFT_VALID_FOR } else { VALID_FOR_DEFAULT };
    let valid_for = sign.valid_for.unwrap_or_else(|| fit_validity(session, default));
    let body = draft.operations(operations).valid_for(valid_for).body()?;
    Ok(Cosigning::with_signers(body, signers)?)
}

fn send_signed(
    ctx: &Context,
    session: &Session,
    signers: Vec<Signer>,
    operations: Vec<Operation>,
    sign: &SignArgs,
) -> CliResult<SendOutcome> {
    let mut cosigning = cosigning(session, signers, operations, sign)?;
    if let Some(path) = &sign.draft {
        let id = draft::create(session, path, cosigning)?.id();
        return Ok(SendOutcome::Drafted { draft: path.clone(), id });
    }
    sign_locally(ctx, &mut cosigning, &sign.keys)?;
    submit_tracked(ctx, &session.client, &cosigning.finish()?)
}

/// Submits like [`submit`], and makes every later way out of the command name the transaction.
pub fn submit_tracked(
    ctx: &Context,
    client: &Client,
    signed: &SignedTransaction,
) -> CliResult<SendOutcome> {
    ctx.progress.begin(signed.body.id(), ctx.json);
    let sent = submit(client, signed);
    ctx.progress.end(sent.as_ref().ok().map(SendOutcome::id));
    sent
}

/// Chooses a signer: the user named with `--as`, or else the first of `candidates` who owns a key
/// given with `--key` (without `--key`, a key in the home directory). A draft falls back to the
/// first candidate. Those that the credential does not read, such as other officers, are skipped.
pub fn pick_signer(
    ctx: &Context,
    session: &Session,
    candidates: &[UserId],
    named: Option<&String>,
    sign: &SignArgs,
) -> CliResult<UserId> {
    if let Some(named) = named {
        return session.book.user(named);
    }
    let given =
        sign.keys.iter().map(|key| Ok(ctx.key(key)?.public())).collect::<CliResult<Vec<_>>>()?;
    let (mut first, mut unknown) = (None, None);
    for user in candidates {
        let access = match access_of(&session.client, *user) {
            Err(error) if error.code == "unknown_user" => {
                unknown.get_or_insert(error);
                continue;
            }
            found => found?,
        };
        first.get_or_insert(*user);
        let is_available = |key: &PublicKey| {
            if given.is_empty() {
                ctx.home.keys().find(key).is_ok_and(|found| found.is_some())
            } else {
                given.contains(key)
            }
        };
        if access.keys().iter().any(is_available) {
            return Ok(*user);
        }
    }
    match (first, unknown) {
        (Some(first), _) if sign.draft.is_some() => return Ok(first),
        (None, Some(unknown)) => return Err(unknown),
        _ => {}
    }
    let who: Vec<String> = candidates.iter().map(|user| session.user_label(*user)).collect();
    Err(CliError::new(
        "no_key",
        format!(
            "this must be signed by {}, but none of their keys is in {}",
            who.join(" or "),
            ctx.home.keys().directory().display()
        ),
    )
    .hint("set the home directory with --home DIR, or write a draft with --draft FILE"))
}

/// Users, and how many of them must sign.
pub struct ApprovalRule {
    /// The users who can sign.
    pub users: Vec<UserId>,
    /// The number of signatures that are needed.
    pub threshold: u8,
}

impl ApprovalRule {
    /// Returns the rule that one of `users` meets alone.
    pub fn any_of(users: Vec<UserId>) -> Self {
        Self { users, threshold: 1 }
    }

    /// Returns the number of signatures that are still needed once `agreed` have signed.
    pub fn missing(&self, agreed: &[UserId]) -> usize {
        let count = self.users.iter().filter(|user| agreed.contains(user)).count();
        usize::from(self.threshold).saturating_sub(count)
    }
}

/// Returns the users named with `--as`, or else as many of its users as `rule` requires,
/// each chosen like [`pick_signer`].
pub fn pick_signers(
    ctx: &Context,
    session: &Session,
    rule: ApprovalRule,
    named: &[String],
    sign: &SignArgs,
) -> CliResult<Vec<UserId>> {
    if !named.is_empty() {
        return named.iter().map(|user| session.book.user(user)).collect();
    }
    let mut candidates = rule.users;
    let mut signers = Vec::new();
    for _ in 0..rule.threshold.max(1) {
        let next = pick_signer(ctx, session, &candidates, None, sign)?;
        candidates.retain(|user| *user != next);
        signers.push(next);
    }
    Ok(signers)
}

/// Signs with the given keys, or with those found in the home directory.
pub fn sign_locally(ctx: &Context, cosigning: &mut Cosigning, keys: &[String]) -> CliResult {
    if !keys.is_empty() {
        for name in keys {
            let file = ctx.key(name)?;
            if !all_keys(cosigning).contains(&file.public()) {
                return Err(foreign_key(ctx, name, &all_keys(cosigning)));
            }
            ctx.sign(&file, cosigning)?;
        }
    } else {
        let mut files = Vec::new();
        for public in cosigning.unsigned_keys() {
            files.extend(ctx.home.keys().find(&public)?);
        }
        files.sort_by_key(kanjo_client::keys::KeyFile::is_encrypted);
        for file in &files {
            // Skip keys of signers who have already reached their threshold.
            if cosigning.unsigned_keys().contains(&file.public()) {
                ctx.sign(file, cosigning)?;
            }
        }
    }
    let (found, needed) = cosigning.progress();
    if found == 0 && needed == 1 {
        return Err(no_key(ctx, &all_keys(cosigning)));
    }
    if found < needed {
        return Err(CliError::new(
            "signatures_missing",
            format!(
                "this needs {needed} signatures, but only {found} could be made with local keys"
            ),
        )
        .hint(
            "collect them: add '--draft FILE' to write a draft, then each signer runs 'kanjo tx \
             sign FILE --key KEY', and one runs 'kanjo tx submit FILE'",
        ));
    }
    Ok(())
}

fn all_keys(cosigning: &Cosigning) -> Vec<PublicKey> {
    let keys = cosigning.signers().iter().flat_map(|signer| signer.access.keys());
    keys.copied().collect()
}

fn no_key(ctx: &Context, keys: &[PublicKey]) -> CliError {
    let wanted: Vec<String> = keys.iter().map(ToString::to_string).collect();
    CliError::new(
        "no_key",
        format!(
            "the author's key {} is not in {}",
            wanted.join(" or "),
            ctx.home.keys().directory().display()
        ),
    )
    .hint("set the home directory with --home DIR, or pass a key file with --key FILE")
}

fn foreign_key(ctx: &Context, name: &str, keys: &[PublicKey]) -> CliError {
    let mine = keys.iter().filter_map(|key| ctx.home.keys().find(key).ok().flatten());
    let mine: Vec<String> = mine.map(|key| key.name().to_owned()).collect();
    let fail = CliError::new(
        "wrong_key",
        format!("the key '{name}' does not belong to any of the signers"),
    );
    if mine.is_empty() {
        fail.hint("list your keys with 'kanjo key list'")
    } else {
        fail.hint(format!("sign with --key {}", mine.join(" or --key ")))
    }
}

/// Submits a transaction and waits for finality. Both a refusal and a recorded failure are returned
/// as errors.
pub fn submit(client: &Client, signed: &SignedTransaction) -> CliResult<SendOutcome> {
    match client.submit_for_outcome(signed)? {
        SubmitOutcome::Recorded { id, height, position, result, replayed, .. }
            if result.is_ok() =>
        {
            Ok(SendOutcome::Recorded { id, height, position, replayed })
        }
        outcome @ SubmitOutcome::Recorded { id, height, result, failed_operation, .. } => {
            let is_implied = |one: &&Operation| {
                matches!(
                    one,
                    Operation::Parties { .. }
                        | Operation::Label { .. }
                        | Operation::ValueDate { .. }
                )
            };
            let count = signed.body.operations.iter().filter(|one| !is_implied(one)).count();
            let at = failed_operation.filter(|_| count > 1);
            let at = at.map_or_else(String::new, |at| format!(" at operation {}", at + 1));
            let original = client.original_of(&outcome);
            let detail = match &original {
                Some(original) => kanjo_api::submit::duplicate_detail(result.code(), original),
                None => kanjo_api::submit::failure_detail(&signed.body, result, failed_operation),
            };
            let message = format!(
                "{detail} Nothing was changed; recorded as failed{at} in block {height}, \
                 transaction {id}."
            );
            let fail = CliError {
                transaction: Some(Box::new(FailedTransaction { id, duplicate_of: original })),
                ..CliError::new(result.code(), message)
            };
            Err(match hint_for_code(result.code()) {
                Some(next) => fail.hint(next),
                None => fail,
            })
        }
        SubmitOutcome::Refused { refusal, field } => {
            let fail = CliError::new(refusal.code(), refusal.message());
            let fail = CliError { field: Some(field).filter(|field| !field.is_empty()), ..fail };
            Err(match hint_for_code(refusal.code()) {
                Some(next) => fail.hint(next),
                None => fail,
            })
        }
    }
}

/// Returns the ids of the orders that `body` places as transaction `id`.
pub fn orders_of(body: &TransactionBody, id: TransactionId) -> Vec<String> {
    let orders = created(body, id).into_iter().filter(|item| item.kind == ItemKind::Order);
    orders.map(|item| item.id).collect()
}

/// Prints the outcome of a transaction that did `done`, with `json` and `sent` as its JSON form.
pub fn print_sent(
    ctx: &Context,
    mut json: Value,
    sent: &SendOutcome,
    done: &str,
    next: &str,
) -> CliResult {
    json.as_object_mut().map(|fields| fields.insert("sent".to_owned(), serde_json::json!(sent)));
    ctx.output(&json, || {
        let is_recorded = matches!(sent, SendOutcome::Recorded { .. });
        if is_recorded {
            say!("{}", bold(done));
        }
        say!("  {}", dim(&sent.summary()));
        if is_recorded && !next.is_empty() {
            say!("{}", dim(next));
        }
    })
}
