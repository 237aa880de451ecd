//! The ledger that the drill tampers with: a small one with every kind of row that is easy to
//! create.
//!
//! ```text
//!  first run  ── users, wallets, tokens, reservation, schedule, attribute, freeze, table
//!             └─ half of the payments, and one that fails ──▶ stop ──▶ `earlier`
//!  second run ── the other half, proofs ────────────────────▶ stop ──▶ `image`
//! ```
//! Each stop flushes the state, and the small segment size leaves several sealed segments.

use super::image::Image;
use super::operator::Query;
use kanjo_api::{SubmitOutcome, frames};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_operate::init::{GenesisPlan, vsm_and_jpy};
use kanjo_client::{Client, Subject, TransactionBuilder, now_ms};
use kanjo_node::Config;
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, OnInsufficientFunds, Reason,
};
use kanjo_types::record::RowKey;
use kanjo_types::relation::{Column, ColumnType, Definition, RelationChange, RelationKind};
use kanjo_types::row::{RowChange, Value};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::transaction::{Reserve, Schedule};
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Hash, Operation, RelationId, SignedTransaction, Table,
    TokenId, TransactionId, UserId, WalletId, codec,
};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Size of a log segment.
pub const SEGMENT_BYTES: u64 = 48 << 10;
/// Block interval: long enough for all payments of a request to land in one block.
const BLOCK_MS: u64 = 20;
const OPERATOR: &str = "operator";
const USERS: u64 = 8;
/// Each user's initial balance in each token.
const FUNDING: u128 = 1_000_000_000;
/// Payments per request.
const PAYMENTS_PER_REQUEST: u64 = 50;
/// Delay that puts expiries and scheduled payments well after the end of the drill.
const FAR_FUTURE_MS: u64 = 30 * 86_400_000;
const VSM: TokenId = TokenId(1);
const JPY: TokenId = TokenId(2);

struct TestUser {
    key: SecretKey,
    user: UserId,
    wallet: WalletId,
}

/// A proof file exported from the node.
pub struct ExportedProof {
    /// The kind of proof.
    pub name: &'static str,
    /// Path of the file.
    pub path: PathBuf,
}

/// The test ledger after its node has stopped.
pub struct TestLedger {
    /// The genesis, which is the root of trust for all checks.
    pub genesis: Genesis,
    /// Chain id.
    pub chain: ChainId,
    /// Queries to run against a node, most important first.
    pub queries: Vec<Query>,
    /// Number of leading queries that always run. The rest look up every transaction.
    pub basic_query_count: usize,
    /// Exported proof files.
    pub proofs: Vec<ExportedProof>,
    /// The node's files after the first run.
    pub earlier: Image,
    /// The node's files after the second run.
    pub image: Image,
}

/// Populates the test ledger. Its keys are public and used only for this ledger.
struct LedgerBuilder {
    chain: ChainId,
    operator: TestUser,
    people: Vec<TestUser>,
}

fn key(number: u8) -> CliResult<SecretKey> {
    let key = SecretKey::from_seed(KeyKind::Ed25519, [number; 32]);
    key.map_err(|error| CliError::new("key", error))
}

impl TestLedger {
    /// Creates the ledger under `scratch` with the given number of payments.
    pub fn create(scratch: &Path, payments: u64) -> CliResult<Self> {
        let access = Access::Single(key(0)?.public());
        let mut plan =
            GenesisPlan::development("Tamper drill", vec![(OPERATOR.to_owned(), access)])?;
        plan.quotas.log_bytes = kanjo_types::quota::QUOTA_MAX;
        plan.tokens = vsm_and_jpy(OPERATOR);
        if let Some(jpy) = plan.tokens.last_mut() {
            jpy.policy.freezable = true;
        }
        let dir = scratch.join("ledger");
        let genesis = plan.create(&dir)?;
        let builder = LedgerBuilder::new(&genesis)?;
        let half = payments / 2;
        let mut paid = with_node(&dir, |client| {
            builder.set_up(client)?;
            let mut paid = builder.pay(client, 0..half)?;
            paid.extend(builder.pay_and_fail(client, payments)?);
            Ok(paid)
        })?;
        let earlier = Image::read(&dir)?;
        let (proofs, height) = with_node(&dir, |client| {
            paid.extend(builder.pay(client, half..payments)?);
            let height = client.status()?.height;
            Ok((builder.export(client, scratch, &paid, height)?, height))
        })?;
        let mut queries = builder.queries(height);
        // Sample transactions from across the log.
        let each = (paid.len() / 6).max(1);
        queries.extend(paid.iter().step_by(each).map(|id| Query::Transaction(*id)));
        let basic_query_count = queries.len();
        queries.extend(paid.iter().map(|id| Query::Transaction(*id)));
        let (chain, image) = (builder.chain, Image::read(&dir)?);
        super::image::remove(&dir)?;
        Ok(Self { genesis, chain, queries, basic_query_count, proofs, earlier, image })
    }
}

/// Runs a node on `dir` for the duration of `work`, then stops it cleanly.
fn with_node<T>(dir: &Path, work: impl FnOnce(&Client) -> CliResult<T>) -> CliResult<T> {
    let mut config = Config::new(dir);
    config.listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    config.segment_bytes = SEGMENT_BYTES;
    config.block_interval_ms = BLOCK_MS;
    config.closes_blocks_early = false;
    let node = kanjo_node::start(config).map_err(|error| CliError::new("start", error))?;
    let client = Client::new(&format!("http://{}", node.address()));
    let made = client.map_err(CliError::from).and_then(|client| work(&client));
    let stopped = node.stop().map_err(|error| CliError::new("stop", error));
    let made = made?;
    stopped.map(|()| made)
}

/// Returns the id of a recorded transaction and whether it succeeded. Fails if it was refused.
fn recorded(outcome: &SubmitOutcome) -> CliResult<(TransactionId, bool)> {
    match outcome {
        SubmitOutcome::Recorded { id, result, .. } => Ok((*id, result.is_ok())),
        SubmitOutcome::Refused { refusal, .. } => Err(CliError::new(refusal.code(), refusal)),
    }
}

impl LedgerBuilder {
    fn new(genesis: &Genesis) -> CliResult<Self> {
        let chain = genesis.chain_id();
        let person = |number: u8| -> CliResult<TestUser> {
            let key = key(number)?;
            let user = UserId::derive(chain, &Access::Single(key.public()), 0);
            Ok(TestUser { key, user, wallet: WalletId::derive(chain, user, 0) })
        };
        let people =
            (1u8..).take(USERS as usize).map(person).collect::<CliResult<Vec<TestUser>>>()?;
        Ok(Self { chain, operator: person(0)?, people })
    }

    fn person(&self, number: u64) -> CliResult<&TestUser> {
        let found = self.people.get((number % USERS) as usize);
        found.ok_or_else(|| CliError::new("drill", "no such test user"))
    }

    fn sign(&self, author: &TestUser, salt: u64, operations: Vec<Operation>) -> SignedTransaction {
        let draft = TransactionBuilder::new(self.chain, author.user).operations(operations);
        draft.valid_for(Duration::from_secs(3_600)).body_with_salt(salt).sign(&author.key)
    }

    /// Creates everything except the payments.
    fn set_up(&self, client: &Client) -> CliResult {
        let payer = self.person(0)?;
        let steps = [
            (&self.operator, self.people()),
            (&self.operator, vec![self.freeze()?]),
            (&self.operator, table()),
            (payer, self.auxiliary_operations(payer)?),
        ];
        for (salt, (author, operations)) in (u64::MAX / 2..).zip(steps) {
            let outcome = client.submit(&self.sign(author, salt, operations))?;
            let (id, succeeded) = recorded(&outcome)?;
            if !succeeded {
                return Err(CliError::new(
                    "drill",
                    format!("transaction {id} failed: {outcome:?}"),
                ));
            }
        }
        Ok(())
    }

    /// Returns the operations that create the users, each with a funded wallet.
    fn people(&self) -> Vec<Operation> {
        let one = |person: &TestUser| {
            let issue =
                |token| Operation::Issue { token, to: person.wallet, amount: Amount(FUNDING) };
            let access = Access::Single(person.key.public());
            let wallet = Operation::CreateWallet { owner: person.user, number: 0 };
            [Operation::CreateUser { access, number: 0 }, wallet, issue(VSM), issue(JPY)]
        };
        self.people.iter().flat_map(one).collect()
    }

    /// Returns the action that freezes the last user's JPY.
    fn freeze(&self) -> CliResult<Operation> {
        let target = FreezeTarget::Wallet(self.person(USERS - 1)?.wallet);
        let action =
            AdminAction::Freeze { token: JPY, target, direction: Direction::Both, until_ms: None };
        let reason = Reason { code: "FRAUD".to_owned(), reference: "case 7".to_owned() };
        let order = ActionRequest { action, reason, expires_ms: now_ms() + FAR_FUTURE_MS };
        Ok(Operation::Action { request: Box::new(order), evidence: Vec::new() })
    }

    /// Returns a reservation, a scheduled payment and a commitment to a personal attribute.
    fn auxiliary_operations(&self, payer: &TestUser) -> CliResult<Vec<Operation>> {
        let (from, to, due) = (payer.wallet, self.person(1)?.wallet, now_ms() + FAR_FUTURE_MS);
        Ok(vec![
            Operation::Reserve(Reserve {
                token: VSM,
                from,
                to,
                amount: Amount(500),
                expires_ms: due,
                agent: None,
                linked: false,
                reference: "deposit".to_owned(),
                tolerance: Amount::ZERO,
            }),
            Operation::Schedule(Schedule {
                token: VSM,
                from,
                to,
                amount: Amount(70),
                first_ms: due,
                every: None,
                times: None,
                on_insufficient_funds: OnInsufficientFunds::Skip,
                reference: "rent".to_owned(),
            }),
            Operation::SetAttribute {
                user: payer.user,
                name: "legal_name".to_owned(),
                commitment: Hash([9; 32]),
            },
        ])
    }

    fn payment(&self, number: u64, amount: u128) -> CliResult<SignedTransaction> {
        let from = self.person(number)?;
        let to = self.person(number + 1 + (number / USERS) % (USERS - 1))?;
        let transfer = Operation::Transfer {
            token: VSM,
            from: from.wallet,
            to: to.wallet,
            amount: Amount(amount),
            reference: format!("invoice {number}"),
        };
        Ok(self.sign(from, number, vec![transfer]))
    }

    /// Sends the payments with the given numbers in batches and returns their ids.
    fn pay(&self, client: &Client, numbers: Range<u64>) -> CliResult<Vec<TransactionId>> {
        let mut paid = Vec::new();
        for first in numbers.clone().step_by(PAYMENTS_PER_REQUEST as usize) {
            let last = (first + PAYMENTS_PER_REQUEST).min(numbers.end);
            let payments = (first..last).map(|number| self.payment(number, u128::from(number) + 1));
            for (id, succeeded) in submit(client, payments.collect::<CliResult<Vec<_>>>()?)? {
                if !succeeded {
                    return Err(CliError::new("drill", format!("payment {id} failed")));
                }
                paid.push(id);
            }
        }
        Ok(paid)
    }

    /// Sends four payments. The last is the operator's, from a wallet that is not its own. Unlike a
    /// customer's failure it changes no row, so a forger can remove it without a trace.
    fn pay_and_fail(&self, client: &Client, first: u64) -> CliResult<Vec<TransactionId>> {
        let payments = (first..).zip(1..=4).map(|(number, amount)| self.payment(number, amount));
        let mut payments = payments.collect::<CliResult<Vec<_>>>()?;
        let last = payments.pop().map(|it| self.sign(&self.operator, first, it.body.operations));
        let recorded = submit(client, payments.into_iter().chain(last).collect())?;
        Ok(recorded.into_iter().map(|(id, _)| id).collect())
    }

    /// Returns queries that exercise the tables, the log and the index.
    fn queries(&self, height: u64) -> Vec<Query> {
        let mut queries = vec![Query::Status, Query::Tables(height)];
        queries.extend([0, height / 2, height].map(Query::Block));
        for person in self.people.iter().take(2) {
            let (user, wallet) = (person.user, person.wallet);
            let history = Query::History(wallet, VSM);
            queries.extend([Query::Wallet(wallet), Query::User(user), history]);
            for table in [Table::PendingPayments, Table::Schedules] {
                queries.push(Query::Records(table, Subject::Wallet(wallet)));
            }
            queries.push(Query::Records(Table::Attributes, Subject::User(user)));
        }
        for table in [Table::Freezes, Table::Actions] {
            queries.push(Query::Records(table, Subject::Token(JPY)));
        }
        queries
    }

    /// Fetches one proof of each kind from the node and writes them to files.
    fn export(
        &self,
        client: &Client,
        scratch: &Path,
        paid: &[TransactionId],
        height: u64,
    ) -> CliResult<Vec<ExportedProof>> {
        let payment =
            paid.get(paid.len() / 3).ok_or_else(|| CliError::new("drill", "no payments"))?;
        let [first, second, third] = [self.person(0)?, self.person(1)?, self.person(2)?];
        let [from, to] = [1, 2].map(|token| RowKey::wallet_state(third.wallet, TokenId(token)));
        let none = RowKey::freeze(JPY, FreezeTarget::Wallet(first.wallet));
        let proofs = [
            ("payment", client.proof_of_transaction(*payment)?),
            ("balance", client.proof_of_state(first.wallet, VSM, None)?),
            ("another balance", client.proof_of_state(second.wallet, VSM, None)?),
            ("wallet", client.proof_of_wallet(second.wallet)?),
            ("complete list", client.proof_of_ranges(&[(Table::WalletStates, from, to)])?),
            ("absence", client.proof_of_record(Table::Freezes, none)?),
            ("extension", client.proof_of_extension(height / 2, height)?),
        ];
        let write = |(name, text): (&'static str, String)| -> CliResult<ExportedProof> {
            let path = scratch.join(format!("{name}.proof"));
            std::fs::write(&path, text).map_err(|error| CliError::file(&path, error))?;
            Ok(ExportedProof { name, path })
        };
        proofs.into_iter().map(write).collect()
    }
}

/// Submits transactions in one request.
fn submit(
    client: &Client,
    signed: Vec<SignedTransaction>,
) -> CliResult<Vec<(TransactionId, bool)>> {
    let mut bytes = Vec::new();
    signed.iter().for_each(|signed| frames::append(&codec::to_bytes(signed), &mut bytes));
    client.submit_frames(&bytes)?.outcomes.iter().map(recorded).collect()
}

/// Returns the operations that create a user-defined table with three rows.
fn table() -> Vec<Operation> {
    let columns =
        vec![Column::new("id", ColumnType::Bigint), Column::new("payer", ColumnType::Text)];
    let definition = Definition { columns, key: vec![0], ..Definition::default() };
    let change = RelationChange::Create {
        schema: "public".to_owned(),
        name: "invoices".to_owned(),
        kind: RelationKind::Table(definition),
    };
    let row = |id: i64| {
        let values = vec![Value::Integer(id), Value::Text(format!("payer {id}"))];
        RowChange::Insert { values }
    };
    vec![
        Operation::Define { relation: None, expected: Hash::ZERO, change: Box::new(change) },
        Operation::Write {
            relation: RelationId(1),
            definition: Hash::ZERO,
            changes: (1..=3).map(row).collect(),
        },
    ]
}
