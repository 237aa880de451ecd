//! Attacks by a registered user with valid transactions, which make the ledger work or grow.

use super::fixture::{FILLER_WALLET, Fixture, LEFT_WALLET, RIGHT_WALLET, TOKEN, frame};
use super::http::{RawConnection, submit};
use super::tally::{DONE, StopSignal, Tally, eventually};
use super::traffic::AttackFn;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_client::now_ms;
use kanjo_proof::file::ProofFile;
use kanjo_types::money::{INTERVAL_MIN_MS, OnInsufficientFunds, Reason, Recurrence};
use kanjo_types::quota::Quotas;
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Column, ColumnType, Definition, RelationChange, RelationKind};
use kanjo_types::row::{ByteRange, RowChange, RowSelection, Value, sort_key};
use kanjo_types::transaction::{CreateToken, OPERATIONS_MAX, Schedule};
use kanjo_types::{Amount, Hash, Operation, Record, RelationId, SignedTransaction, Table, TokenId};
use std::ops::Range;
use std::time::Duration;

/// Transactions with a condition, and the rows that each condition reads.
const CONDITIONS: u64 = 2_000;
const CONDITION_ROWS: u64 = 32_000;
/// Rows that one transaction inserts.
const ROWS_PER_WRITE: u64 = 2_000;
/// Most tables that are dropped.
const DROPPED_MAX: usize = 100;
/// Transactions full of schedules, which makes 49,140 of them.
const SCHEDULE_TRANSACTIONS: u64 = 6;
/// Time from signing to the first date of the schedules that the quota allows, in milliseconds.
const SCHEDULE_LEAD_MS: u64 = 3_000;
/// Tokens in which the victim receives dust, and how many one transaction creates or issues.
const DUST_TOKENS: u32 = 4_100;
const TOKENS_PER_TRANSACTION: usize = 100;
/// Valid payments in each request of the flood, and the requests before the operator reacts.
const FLOOD_PAYMENTS: u64 = 2_000;
const FLOOD_REQUESTS: usize = 10;
/// Interval at which a suspended user tries again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The attacker's connection to the leader, and the responses so far.
pub(super) struct Attacker {
    connection: RawConnection,
    pub tally: Tally,
}

impl Attacker {
    pub fn new(scene: &Fixture) -> CliResult<Self> {
        Ok(Self { connection: RawConnection::new(scene.leader()?), tally: Tally::default() })
    }

    /// Submits transactions in one request, and returns how many of them succeeded.
    pub fn send(&mut self, sent: &'static str, transactions: &[SignedTransaction]) -> usize {
        let request = submit(&transactions.iter().flat_map(frame).collect::<Vec<u8>>());
        self.tally.bytes += request.len() as u64;
        let responses = self.connection.send(&request).labels();
        let succeeded = responses.iter().filter(|response| *response == DONE).count();
        responses.into_iter().for_each(|response| self.tally.count(sent, response));
        succeeded
    }

    /// Submits transactions that a quota or a suspension must stop.
    pub fn send_forbidden(&mut self, sent: &'static str, transactions: &[SignedTransaction]) {
        let succeeded = self.send(sent, transactions);
        self.tally.require(succeeded == 0, format!("{sent}: succeeded"));
    }
}

fn next_number(count: u64) -> CliResult<u32> {
    u32::try_from(count + 1).map_err(|error| CliError::new("attack", error))
}

fn create_table(scene: &Fixture) -> Operation {
    let columns = vec![Column::new("id", ColumnType::Bigint)];
    let definition = Definition { columns, key: vec![0], ..Definition::default() };
    let (schema, name) = ("public".to_owned(), format!("t{}", scene.salt()));
    let change = RelationChange::Create { schema, name, kind: RelationKind::Table(definition) };
    Operation::Define { relation: None, expected: Hash::ZERO, change: Box::new(change) }
}

/// Creates an empty table of the attacker, and returns it with the hash of its definition.
fn new_table(scene: &Fixture) -> CliResult<(RelationId, Hash)> {
    let rows = scene.client.status()?.rows;
    let existing = rows.auxiliary.get(Table::Relations.name()).copied().unwrap_or(0);
    let relation = RelationId(next_number(existing)?);
    scene.submit_expecting_success(&scene.by_attacker(vec![create_table(scene)]))?;
    Ok((relation, scene.client.record(Table::Relations, RowKey::relation(relation))?.hash))
}

fn insert((relation, definition): (RelationId, Hash), ids: Range<u64>) -> Vec<Operation> {
    let row = |id: u64| RowChange::Insert { values: vec![Value::Integer(id.cast_signed())] };
    vec![Operation::Write { relation, definition, changes: ids.map(row).collect() }]
}

/// Fills a table. The attack sends transactions that each make the ledger examine all its rows.
pub fn conditions(scene: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    let table = new_table(scene)?;
    let height = scene.client.status()?.height;
    let parts = scene.scaled(CONDITION_ROWS).div_ceil(ROWS_PER_WRITE);
    for part in 0..parts {
        let ids = part * ROWS_PER_WRITE..(part + 1) * ROWS_PER_WRITE;
        scene.submit_expecting_success(&scene.by_attacker(insert(table, ids)))?;
    }
    // Only the row that changed last is selected.
    let last = sort_key([&Value::Integer((parts * ROWS_PER_WRITE - 1).cast_signed())]);
    let rows = vec![RowSelection {
        columns: vec![0],
        ranges: vec![ByteRange { from: last.clone(), to: last }],
    }];
    let condition = Operation::RequireUnchanged { relation: table.0, height, rows };
    Ok(Box::new(move |until| {
        let require = |_| scene.by_attacker(vec![condition.clone()]);
        let mut attacker = Attacker::new(scene)?;
        while !until.is_stopped() {
            let request: Vec<_> = (0..scene.scaled(CONDITIONS)).map(require).collect();
            attacker.send_forbidden("a false condition on a whole table", &request);
        }
        Ok(attacker.tally)
    }))
}

/// Signs `count` schedules that can never be paid and are due every minute.
fn unfunded(scene: &Fixture, count: usize, first_ms: u64) -> SignedTransaction {
    let schedule = Operation::Schedule(Schedule {
        token: TOKEN,
        from: scene.attacker.wallet(LEFT_WALLET),
        to: scene.attacker.wallet(RIGHT_WALLET),
        amount: Amount(u64::MAX.into()),
        first_ms,
        every: Some(Recurrence::Milliseconds(INTERVAL_MIN_MS)),
        times: None,
        on_insufficient_funds: OnInsufficientFunds::Skip,
        reference: String::new(),
    });
    scene.by_attacker(vec![schedule; count])
}

/// Signs tens of thousands of unfunded schedules. The attack sends them, and then as many as its
/// quota allows, which the operator finally cancels.
pub fn schedules(scene: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    let full = |_| unfunded(scene, OPERATIONS_MAX, now_ms() + 10 * INTERVAL_MIN_MS);
    let flood: Vec<_> = (0..scene.scaled(SCHEDULE_TRANSACTIONS)).map(full).collect();
    Ok(Box::new(move |until| {
        let mut attacker = Attacker::new(scene)?;
        attacker.send_forbidden("8,190 schedules", &flood);
        let allowed = usize::try_from(Quotas::DEFAULT.schedules).unwrap_or(0);
        let within = unfunded(scene, allowed, now_ms() + SCHEDULE_LEAD_MS);
        let is_created = attacker.send("as many schedules as the quota allows", &[within]) == 1;
        attacker.tally.require(is_created, "the schedules within the quota were not created");
        attacker.send_forbidden("one more", &[unfunded(scene, 1, now_ms() + INTERVAL_MIN_MS)]);
        until.wait();
        scene
            .execute_as_operator(vec![Operation::CancelSchedules { payer: scene.attacker.user }])?;
        attacker.tally.notes.push("the operator cancelled them with one operation".to_owned());
        Ok(attacker.tally)
    }))
}

/// Creates, fills and drops tables, and checks that the ledger deletes their rows.
pub fn dropped_tables(scene: &Fixture, until: &StopSignal) -> CliResult<Tally> {
    let (mut attacker, mut dropped) = (Attacker::new(scene)?, Vec::new());
    let many = (0..=Quotas::DEFAULT.relations).map(|_| create_table(scene)).collect();
    attacker.send_forbidden("more tables than the quota allows", &[scene.by_attacker(many)]);
    while dropped.is_empty() || (!until.is_stopped() && dropped.len() < DROPPED_MAX) {
        let table @ (relation, expected) = new_table(scene)?;
        let change = Box::new(RelationChange::Drop);
        let drop = vec![Operation::Define { relation: Some(relation), expected, change }];
        let both = [insert(table, 0..scene.scaled(ROWS_PER_WRITE)), drop];
        attacker.send("rows for a table, and its drop", &both.map(|it| scene.by_attacker(it)));
        dropped.push(relation);
    }
    for relation in dropped {
        let is_purged = eventually(|| {
            let record = scene.client.record(Table::Relations, RowKey::relation(relation))?.record;
            Ok(matches!(record, Record::Relation(it) if it.dropped && it.purge.is_none()))
        })?;
        attacker.tally.require(is_purged, format!("the rows of table {} were kept", relation.0));
    }
    Ok(attacker.tally)
}

fn create_token(scene: &Fixture, number: u32) -> Operation {
    let (symbol, issuer) = (format!("D{number}"), scene.attacker.user);
    let (name, policy, grants) = (symbol.clone(), Box::default(), Vec::new());
    Operation::CreateToken(CreateToken { symbol, name, decimals: 0, issuer, policy, grants })
}

/// Has the operator create thousands of tokens for the attacker, as many colluding users could. The
/// attack issues one unit of each to the victim, whose wallet must remain provable.
pub fn dust(scene: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    let first = next_number(scene.client.status()?.rows.tokens)?;
    let tokens: Vec<u32> = (first..first + DUST_TOKENS).collect();
    for part in tokens.chunks(TOKENS_PER_TRANSACTION) {
        scene.execute_as_operator(part.iter().map(|it| create_token(scene, *it)).collect())?;
    }
    Ok(Box::new(move |until| {
        let (mut attacker, to) = (Attacker::new(scene)?, scene.victim.wallet(0));
        let own = (first + DUST_TOKENS..).take(TOKENS_PER_TRANSACTION);
        let own = scene.by_attacker(own.map(|number| create_token(scene, number)).collect());
        attacker.send_forbidden("more tokens than the quota allows", &[own]);
        let issue =
            |token: &u32| Operation::Issue { token: TokenId(*token), to, amount: Amount(1) };
        let parts = tokens.chunks(TOKENS_PER_TRANSACTION);
        let dust: Vec<_> =
            parts.map(|it| scene.by_attacker(it.iter().map(issue).collect())).collect();
        let is_delivered = attacker.send("dust in 100 tokens", &dust) == dust.len();
        attacker.tally.require(is_delivered, "the dust did not arrive, so nothing was tested");
        until.wait();
        let proof = ProofFile::from_json(&scene.client.proof_of_wallet(to)?);
        let is_proven = proof.is_ok_and(|proof| proof.check(&scene.genesis).is_ok());
        attacker.tally.require(is_proven, "the victim's wallet has no valid proof");
        Ok(attacker.tally)
    }))
}

/// Signs many valid payments between the attacker's own wallets. The attack sends them as fast as
/// it can; then the operator suspends the attacker, who keeps trying.
pub fn suspension(scene: &Fixture) -> CliResult<Box<AttackFn<'_>>> {
    let pay = |n: u64| scene.attacker_payment(FILLER_WALLET + n % 2, FILLER_WALLET + 1 - n % 2, 1);
    let request = || (0..scene.scaled(FLOOD_PAYMENTS)).map(pay).collect::<Vec<_>>();
    let (flood, late): (Vec<_>, _) = ((0..FLOOD_REQUESTS).map(|_| request()).collect(), request());
    Ok(Box::new(move |until| {
        let (mut attacker, user) = (Attacker::new(scene)?, scene.attacker.user);
        let reason = || Reason { code: "ABUSE".to_owned(), reference: String::new() };
        for request in &flood {
            attacker.send("a valid payment", request);
        }
        scene.execute_as_operator(vec![Operation::SuspendUser { user, reason: reason() }])?;
        loop {
            attacker.send_forbidden("a payment after the suspension", &late);
            if until.is_stopped() {
                break;
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        scene.execute_as_operator(vec![Operation::ResumeUser { user, reason: reason() }])?;
        Ok(attacker.tally)
    }))
}
