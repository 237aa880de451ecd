//! Tests of the retirement of finished rows: the state stays flat, nothing can be repeated, and a
//! replica that restarts or rolls back agrees.

use crate::common::{
    Chain, KeySet, START_MS, all_rows, body, empty_genesis, genesis_token, genesis_user,
    genesis_wallet,
};
use crate::tables::{Change, TABLE, create, definition, foreign, key, live, planned, write};
use kanjo_ledger::BlockContext;
use kanjo_ledger::block::build_trees;
use kanjo_types::money::{ActionRequest, AdminAction, Leg, OnInsufficientFunds, Reason};
use kanjo_types::outcome::Refusal;
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Column, ColumnType, Definition, ForeignKeyTarget, LedgerTable, Rule};
use kanjo_types::row::{ByteRange, RowChange, RowSelection, Value};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::{PayRequest, RequestPayment, Reserve, Schedule};
use kanjo_types::{
    Amount, BundleId, Operation, PaymentRequestId, PendingId, ResultCode, ScheduleId,
    SignedTransaction, Table, TokenId, WalletId,
};

/// The replay window plus the idempotency window of the test genesis.
const RETENTION_MS: u64 = 60_000 + 86_400_000;
const TOKEN: TokenId = TokenId(1);

struct Fixture {
    chain: Chain,
    keys: KeySet,
    now_ms: u64,
    salt: u64,
}

impl Fixture {
    fn new(table: Definition) -> Self {
        let (mut genesis, keys) = (empty_genesis(), KeySet::single("owner"));
        genesis.users.push(genesis_user("owner", &keys));
        genesis.users.push(genesis_user("other", &KeySet::single("other")));
        genesis.rules.operators.push("owner".to_owned());
        genesis.tokens.push(genesis_token("JPY", "owner"));
        genesis.wallets = [0, 1].map(|n| genesis_wallet("owner", n, &[("JPY", 1 << 30)])).to_vec();
        let mut fixture = Self { chain: Chain::new(genesis), keys, now_ms: START_MS, salt: 0 };
        fixture.run_ok(vec![create("notes", table)]);
        fixture
    }

    fn wallet(&self, number: u64) -> WalletId {
        self.chain.genesis.wallet_id("owner", number).unwrap()
    }

    fn sign(&mut self, operations: Vec<Operation>) -> SignedTransaction {
        self.salt += 1;
        let author = self.chain.genesis.user_id("owner").unwrap();
        let valid_until_ms = self.now_ms + 60_000;
        self.keys.sign(body(self.chain.chain(), author, valid_until_ms, self.salt, operations))
    }

    fn run_signed(&mut self, signed: &SignedTransaction) -> Result<Entry, Refusal> {
        let verified = self.chain.admit(signed).expect("well formed");
        self.chain.block(self.now_ms, &[verified]).pop().unwrap().map_err(|error| error.refusal)
    }

    fn run(&mut self, operations: Vec<Operation>) -> Entry {
        let signed = self.sign(operations);
        self.run_signed(&signed).expect("recorded")
    }

    fn run_ok(&mut self, operations: Vec<Operation>) -> Entry {
        let entry = self.run(operations);
        assert_eq!(entry.result, ResultCode::Ok, "operation {:?}", entry.failed_operation);
        entry
    }

    fn reserve(&self, expires_ms: u64) -> Operation {
        Operation::Reserve(Reserve {
            token: TOKEN,
            from: self.wallet(0),
            to: self.wallet(1),
            amount: Amount(1),
            expires_ms,
            agent: None,
            linked: false,
            reference: String::new(),
            tolerance: Amount::ZERO,
        })
    }

    /// Places `count` holds that stay open for a month.
    fn hold(&mut self, count: u32) -> Vec<PendingId> {
        let reserve = self.reserve(self.now_ms + 30 * RETENTION_MS);
        let id = self.run_ok(vec![reserve; count as usize]).record.id;
        (0..count).map(|operation| PendingId::derive(id, operation, 0)).collect()
    }

    fn post(&mut self, holds: &[PendingId]) -> SignedTransaction {
        let post = |pending: &PendingId| Operation::Post {
            pending: *pending,
            amount: None,
            keep_rest: false,
        };
        let signed = self.sign(holds.iter().map(post).collect());
        assert_eq!(self.run_signed(&signed).unwrap().result, ResultCode::Ok);
        signed
    }

    fn has(&self, hold: PendingId) -> bool {
        self.chain.ledger.auxiliary(Table::PendingPayments).get(&RowKey::item(hold.0)).is_some()
    }

    fn changes(&self, changes: impl Iterator<Item = Change>) -> Operation {
        write(&self.chain.ledger, planned(&self.chain.ledger, &Vec::from_iter(changes)))
    }

    /// Creates and finishes `count` holds, bundles, schedules, actions and rows.
    fn churn(&mut self, round: i64, count: u32) {
        let holds = self.hold(count);
        self.post(&holds);
        let (from, to, amount, later_ms) =
            (self.wallet(0), self.wallet(1), Amount(1), self.now_ms + 9);
        let legs = vec![Leg { token: TOKEN, from, to, amount, reference: String::new() }];
        let (parties, conditions) =
            (vec![self.chain.genesis.user_id("other").unwrap()], Vec::new());
        let bundle = Operation::ProposeBundle { parties, conditions, legs, expires_ms: later_ms };
        let id = self.run_ok(vec![bundle; count as usize]).record.id;
        let decline = |at| Operation::DeclineBundle { bundle: BundleId::derive(id, at, 0) };
        self.run_ok((0..count).map(decline).collect());
        let reason = Reason { code: "TOP_UP".to_owned(), reference: String::new() };
        let action = AdminAction::Issue { token: TOKEN, to, amount };
        let request = Box::new(ActionRequest { action, reason, expires_ms: later_ms });
        self.run_ok(vec![Operation::Action { request, evidence: Vec::new() }; count as usize]);
        let schedule = Operation::Schedule(Schedule {
            token: TOKEN,
            from,
            to,
            amount,
            first_ms: later_ms,
            every: None,
            times: None,
            on_insufficient_funds: OnInsufficientFunds::Skip,
            reference: String::new(),
        });
        let id = self.run_ok(vec![schedule; count as usize]).record.id;
        let cancel = |at| Operation::CancelSchedule { schedule: ScheduleId::derive(id, at, 0) };
        self.run_ok((0..count).map(cancel).collect());
        let ids = || (0..i64::from(count)).map(|id| round * 1_000 + id);
        self.run_ok(vec![self.changes(ids().map(|id| Change::Insert(id, Some(id), None)))]);
        self.run_ok(vec![self.changes(ids().map(Change::Delete))]);
    }
}

fn retired(entry: &Entry) -> Vec<RowKey> {
    entry.rows.iter().filter_map(|row| Some(row.retired.as_ref()?.key)).collect()
}

#[test]
fn rows_and_the_store_stay_flat_while_history_grows() {
    const PER_ROUND: u32 = 200;
    let mut fixture = Fixture::new(definition());
    fixture.chain.compared_every = u64::MAX;
    let open = fixture.hold(20);
    let mut sizes = Vec::new();
    for round in 0..12 {
        fixture.churn(round, PER_ROUND);
        if round == 9 {
            fixture.chain.keep_store();
        }
        sizes.push(fixture.chain.stored_bytes());
        fixture.now_ms += RETENTION_MS + 1;
    }
    // A partition keeps as many slots as its busiest round needed.
    for table in [Table::PendingPayments, Table::Bundles, Table::Schedules, Table::Actions] {
        let rows = fixture.chain.ledger.auxiliary(table).len();
        assert!(rows < 3 * PER_ROUND as usize, "{table:?} has {rows} rows");
    }
    let rows = fixture.chain.ledger.auxiliary(Table::Rows).len();
    assert!(rows < PER_ROUND as usize * 5 / 4, "{rows} deleted rows");
    assert!(sizes[11] < sizes[5] * 5 / 4, "twice the history: {sizes:?}");
    assert!(open.iter().all(|hold| fixture.has(*hold)), "an open hold stays, however old");
    fixture.chain.compare();
    let restarted = fixture.chain.restart(fixture.chain.blocks.len() - 1);
    assert!(all_rows(&restarted) == all_rows(&fixture.chain.ledger));
}

#[test]
fn a_steady_stream_of_holds_keeps_a_bounded_number_of_rows() {
    const PER_BLOCK: usize = 128;
    const BLOCKS_PER_PERIOD: usize = 16;
    // The holds of one retention period and of the current block cannot be retired yet.
    const RECENT: usize = (BLOCKS_PER_PERIOD + 1) * PER_BLOCK;
    let mut fixture = Fixture::new(definition());
    fixture.chain.compared_every = u64::MAX;
    let mut counts = Vec::new();
    for _period in 0..12 {
        for _ in 0..BLOCKS_PER_PERIOD {
            let holds = fixture.hold(PER_BLOCK as u32);
            fixture.post(&holds);
            fixture.now_ms += RETENTION_MS / BLOCKS_PER_PERIOD as u64;
        }
        counts.push(fixture.chain.ledger.auxiliary(Table::PendingPayments).len());
    }
    println!("rows after each period of {} holds: {counts:?}", BLOCKS_PER_PERIOD * PER_BLOCK);
    assert!((RECENT..RECENT * 3 / 2).contains(&counts[11]), "{counts:?}");
    // A partition keeps the slots of its busiest moment, so the count still creeps up by chance.
    assert!(counts[11] - counts[5] < RECENT / 8, "twice the history: {counts:?}");
    fixture.chain.compare();
}

#[test]
fn a_condition_sees_a_deletion_for_the_whole_retention_period() {
    let mut fixture = Fixture::new(definition());
    fixture.run_ok(vec![fixture.changes([Change::Insert(1, None, None)].into_iter())]);
    let height = fixture.chain.height();
    fixture.run_ok(vec![fixture.changes([Change::Delete(1)].into_iter())]);
    fixture.now_ms += RETENTION_MS;
    let entry = fixture.run_ok(vec![fixture.changes([Change::Insert(2, None, None)].into_iter())]);
    assert!(retired(&entry).is_empty());
    let mut rows = RowSelection::all();
    rows.ranges = vec![ByteRange { from: key(1).0.0.to_vec(), to: key(1).0.0.to_vec() }];
    let unchanged = Operation::RequireUnchanged { relation: TABLE, height, rows: vec![rows] };
    assert_eq!(fixture.run(vec![unchanged]).result, ResultCode::RowChanged);
}

#[test]
fn a_hold_stays_for_the_retention_period_and_cannot_be_used_afterwards() {
    let mut fixture = Fixture::new(definition());
    let reserve = fixture.sign(vec![fixture.reserve(START_MS + 30 * RETENTION_MS)]);
    let hold = PendingId::derive(fixture.run_signed(&reserve).unwrap().record.id, 0, 0);
    let post = fixture.post(&[hold]);
    let again = || vec![Operation::Post { pending: hold, amount: None, keep_rest: false }];

    fixture.now_ms += RETENTION_MS;
    fixture.hold(500);
    assert_eq!(fixture.run(again()).result, ResultCode::AlreadyCaptured);
    fixture.now_ms += 1;
    fixture.hold(500);
    assert!(!fixture.has(hold));

    assert_eq!(fixture.run(again()).result, ResultCode::UnknownPending);
    let void = vec![Operation::Void { pending: hold }];
    assert_eq!(fixture.run(void).result, ResultCode::UnknownPending);
    // Only the transaction that created the hold has its id.
    for old in [reserve, post] {
        assert_eq!(fixture.run_signed(&old).unwrap_err(), Refusal::Expired);
    }
    let payee = fixture.chain.ledger.states().get(&(fixture.wallet(1), TOKEN)).unwrap();
    assert_eq!(payee.balance, Amount((1 << 30) + 1));
}

#[test]
fn a_retired_payment_request_cannot_be_paid_again() {
    let mut fixture = Fixture::new(definition());
    let (token, from, to, amount) = (TOKEN, fixture.wallet(0), fixture.wallet(1), Amount(1));
    let (expires_ms, reference) = (START_MS + 30 * RETENTION_MS, String::new());
    let create =
        Operation::RequestPayment(RequestPayment { token, to, amount, expires_ms, reference });
    let created = fixture.run_ok(vec![create.clone(); 2]).record.id;
    let pay = |operation| {
        let request = PaymentRequestId::derive(created, operation, 0);
        vec![Operation::PayRequest(PayRequest { request, token, from, to, amount })]
    };
    fixture.run_ok(pay(0));
    fixture.now_ms += RETENTION_MS;
    fixture.run_ok(vec![create.clone(); 500]);
    assert_eq!(fixture.run(pay(0)).result, ResultCode::PaymentRequestPaid);
    fixture.now_ms += 1;
    fixture.run_ok(vec![create; 500]);
    assert_eq!(fixture.run(pay(0)).result, ResultCode::UnknownPaymentRequest);
    fixture.run_ok(pay(1));
}

#[test]
fn a_hold_stays_while_a_user_table_has_its_id() {
    let mut link = foreign("hold_fkey", 1, TABLE);
    let Rule::Foreign(rule) = &mut link.rule else { unreachable!() };
    rule.target = ForeignKeyTarget::Ledger(LedgerTable::PendingPayments);
    let mut table = definition();
    table.columns =
        vec![Column::new("id", ColumnType::Bigint), Column::new("hold", ColumnType::Text)];
    table.constraints = vec![link];
    let mut fixture = Fixture::new(table);
    let holds = fixture.hold(3);
    fixture.post(&holds);
    let values = |id: usize| vec![Value::Integer(id as i64), Value::Text(holds[id].to_string())];
    let insert = |fixture: &Fixture, id| {
        write(&fixture.chain.ledger, vec![RowChange::Insert { values: values(id) }])
    };
    let kept = |fixture: &Fixture| [0, 1, 2].map(|at| fixture.has(holds[at]));
    fixture.run_ok(vec![insert(&fixture, 0)]);

    // The second hold is referenced only by the transaction that would retire it.
    fixture.now_ms += RETENTION_MS + 1;
    let mut operations = vec![fixture.reserve(fixture.now_ms + 30 * RETENTION_MS); 500];
    operations.push(insert(&fixture, 1));
    run_replicated(&mut fixture, operations);
    assert_eq!(kept(&fixture), [true, true, false]);
    assert_eq!(fixture.run(vec![insert(&fixture, 2)]).result, ResultCode::ForeignKeyViolation);

    let expected = |id| live(&fixture.chain.ledger, key(id));
    let changes = vec![
        RowChange::Update { key: key(0), expected: expected(0), values: values(0) },
        RowChange::Delete { key: key(1), expected: expected(1) },
    ];
    fixture.run_ok(vec![write(&fixture.chain.ledger, changes)]);
    let operations = vec![fixture.reserve(fixture.now_ms); 500];
    run_replicated(&mut fixture, operations);
    assert_eq!(kept(&fixture), [true, false, false]);
}

/// Runs a block with a transaction. See [`run_all_replicated`].
fn run_replicated(fixture: &mut Fixture, operations: Vec<Operation>) -> Entry {
    run_all_replicated(fixture, vec![operations]).pop().unwrap()
}

/// Runs a block of successful transactions. A replica that has restarted from its store must get
/// the same entries, work and root, and its old state back when it rolls the block back.
fn run_all_replicated(fixture: &mut Fixture, transactions: Vec<Vec<Operation>>) -> Vec<Entry> {
    fixture.chain.keep_store();
    let mut replica = fixture.chain.restart(fixture.chain.blocks.len() - 1);
    let before = all_rows(&replica);
    let context = BlockContext { height: fixture.chain.height() + 1, time_ms: fixture.now_ms };
    let signed: Vec<_> = transactions.into_iter().map(|it| fixture.sign(it)).collect();
    let verified: Vec<_> = signed.iter().map(|it| fixture.chain.admit(it).unwrap()).collect();
    fixture.chain.block(context.time_ms, &verified);
    let [.., parent, block] = &fixture.chain.blocks[..] else { unreachable!() };
    assert!(block.entries.iter().all(|entry| entry.result.is_ok()));
    replica.state_mut().enable_undo(parent.header.height);
    for _ in 0..2 {
        replica.state_mut().begin_block(context);
        let execute = |(at, it)| replica.execute(context, at, it).unwrap();
        assert!((0..).zip(&verified).map(execute).eq(block.entries.iter().cloned()));
        assert_eq!(replica.block_work(), fixture.chain.work);
        replica.end_block();
        assert_eq!(replica.trees.root(), block.header.state_root);
        replica.rollback(parent.header.height);
        let roots = [replica.trees.root(), build_trees(&replica).root()];
        assert_eq!(roots, [parent.header.state_root; 2]);
        assert!(all_rows(&replica) == before);
        assert!(replica.retirement_height() <= parent.header.height);
    }
    block.entries.clone()
}

#[test]
fn a_block_that_retires_a_key_and_inserts_it_again_rolls_back() {
    let mut fixture = Fixture::new(definition());
    let insert = |fixture: &Fixture, ids: &[i64]| {
        vec![fixture.changes(ids.iter().map(|id| Change::Insert(*id, Some(*id), None)))]
    };
    fixture.run_ok(insert(&fixture, &[1, 2, 3]));
    let height = fixture.chain.height();
    fixture.run_ok(vec![fixture.changes((1..=3).map(Change::Delete))]);
    let unchanged =
        Operation::RequireUnchanged { relation: TABLE, height, rows: vec![RowSelection::all()] };
    assert_eq!(fixture.run(vec![unchanged]).result, ResultCode::RowChanged);
    fixture.now_ms += RETENTION_MS + 1;

    // Row 1 is written by the same transaction, so row 10 takes the slot of row 2.
    let transactions = [&[10, 1][..], &[2], &[3]].map(|ids| insert(&fixture, ids));
    let entries = run_all_replicated(&mut fixture, transactions.to_vec());
    assert_eq!(Vec::from_iter(entries.iter().map(retired)), [vec![key(2)], vec![key(3)], vec![]]);
    let version =
        |id| fixture.chain.ledger.auxiliary(Table::Rows).get(&key(id)).unwrap().record.version();
    assert_eq!([1, 2, 3].map(version), [3, 1, 1]);
    assert_eq!(fixture.run(insert(&fixture, &[2])).result, ResultCode::RowExists);
}
