//! Verified queries: recomputes a query's result from proven rows.
//!
//! The rows are loaded into a separate MVCC store, and the SQL server's engine runs the query on
//! it. During planning it records every key range that it will read. The result counts only if each
//! of those ranges was proven to be complete.

use crate::error::SqlError;
use crate::limits::Limits;
use crate::protocol::copy;
use crate::protocol::encode;
use crate::providers::RowProvider;
use crate::providers::relation::RelationProvider;
use crate::providers::scan::{ScannedRanges, Scope};
use crate::query::engine::{Engine, EngineConfig};
use crate::query::statement::{self, Command};
use crate::session::roles::Roles;
use crate::temporal::{self, AsOfUsage};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr, LogicalPlan, Volatility};
use datafusion::sql::sqlparser::ast::Statement;
use kanjo_mvcc::{LogError, LogSource, MvccStore, Version};
use kanjo_proof::VerifiedRange;
use kanjo_types::block::{Certificate, Header};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::row::relation_of_key;
use kanjo_types::stored::{Block, Location, Row};
use kanjo_types::{ChainId, Hash, RelationId, TransactionId};
use parking_lot::Mutex;
use pgwire::api::Type;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A table with an inclusive range of keys.
pub type Range = (Table, RowKey, RowKey);

/// Result rows in text format; `None` is NULL.
pub type Rows = Vec<Vec<Option<String>>>;

/// Above this many ranges, one enclosing range per table is requested instead.
const RANGES_MAX: usize = 32;
/// The columns that give a version's location, which is not part of the proven record.
const UNPROVEN: [&str; 2] = ["height", "position"];

/// The reason why a result cannot be recomputed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecheckError {
    /// These ranges must first be proven, all at the same height.
    #[error("{} ranges have to be proven", .0.len())]
    Needs(Vec<Range>),
    /// The query cannot be verified; only the SQL server can answer it.
    #[error("{0}")]
    Unprovable(String),
}

impl From<SqlError> for RecheckError {
    fn from(error: SqlError) -> Self {
        Self::Unprovable(error.message)
    }
}

impl From<datafusion::error::DataFusionError> for RecheckError {
    fn from(error: datafusion::error::DataFusionError) -> Self {
        SqlError::from(error).into()
    }
}

/// A result computed from proven rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecheckResult {
    /// The names and types of the result columns, derived locally rather than taken from the
    /// server.
    pub columns: Vec<(String, Type)>,
    /// The result rows.
    pub rows: Rows,
    /// The rows without LIMIT and OFFSET applied, if the query has either.
    pub all: Option<Rows>,
    /// The indexes of the result columns that are not proven: the locations of versions.
    pub unproven: Vec<usize>,
}

/// Recomputes query results from proven rows.
#[derive(Debug, Clone)]
pub struct Recheck {
    /// The role under which the server was queried.
    pub role: String,
}

/// A stand-in for the block log, in which all proven rows are in the genesis block.
struct ProvenLog(u64, Arc<Block>);

impl LogSource for ProvenLog {
    fn newest(&self) -> Result<u64, LogError> {
        Ok(self.0)
    }

    fn block(&self, height: u64) -> Result<Arc<Block>, LogError> {
        match height {
            0 => Ok(Arc::clone(&self.1)),
            _ => Err(LogError::Read("blocks are not part of the proof".to_owned())),
        }
    }

    fn find(&self, _: TransactionId) -> Result<Option<Location>, LogError> {
        Err(LogError::Read("transactions are not part of the proof".to_owned()))
    }
}

/// Builds a block that serves only as a container for rows.
fn synthetic_block(genesis_rows: Vec<Row>) -> Arc<Block> {
    let header = Header {
        version: 1,
        chain: ChainId::default(),
        height: 0,
        parents: Vec::new(),
        time_ms: 0,
        producer: 0,
        transactions: 0,
        transactions_root: Hash::ZERO,
        receipts_root: Hash::ZERO,
        state_root: Hash::ZERO,
        history_root: Hash::ZERO,
        membership_hash: Hash::ZERO,
        fees: Vec::new(),
        supply: Vec::new(),
    };
    let certificate = Certificate::no_votes();
    Arc::new(Block { header, certificate, entries: Vec::new(), genesis_rows })
}

fn engine(height: u64, lists: &[VerifiedRange]) -> Result<Engine, SqlError> {
    let store = Arc::new(MvccStore::new(kanjo_mvcc::Limits::default()));
    let at = Location::default();
    let mut rows = Vec::new();
    for record in lists.iter().flat_map(|list| &list.records) {
        let hash = record.hash();
        if let (Some((table, key)), Some(version)) =
            (record.table_and_key(), Version::from_record(record, hash, at))
        {
            store.load(table, key, version);
            rows.push(Row { record: record.clone(), hash, previous_at: at, implied: false });
        }
    }
    store.start(height);
    Engine::new(EngineConfig {
        store,
        log: Arc::new(ProvenLog(height, synthetic_block(rows))),
        client: None,
        chain: ChainId::default(),
        roles: Roles::default(),
        limits: Limits::default(),
        authenticator: Arc::default(),
    })
}

impl Recheck {
    /// Computes the result of a query at `height`, from lists of rows that were proven complete at
    /// that height.
    ///
    /// # Errors
    /// Returns [`RecheckError`] with the ranges that still have to be proven, or with the reason
    /// why the query cannot be verified.
    pub async fn answer(
        &self,
        text: &str,
        height: u64,
        lists: &[VerifiedRange],
    ) -> Result<RecheckResult, RecheckError> {
        let commands = statement::parse(text, &Limits::default(), &self.role)?;
        let [Command::Query(query)] = commands.as_slice() else {
            return Err(unprovable("only queries can be proven"));
        };
        if temporal::times(query) != AsOfUsage::Absent {
            return Err(unprovable("only current rows can be proven, not historical ones"));
        }
        // Name resolution needs all definitions; otherwise the server could hide a name.
        let definitions = definitions();
        if !is_covered(definitions, lists) {
            return Err(RecheckError::Needs(vec![definitions]));
        }
        let engine = engine(height, lists)?;
        let (unlimited, is_limited) = without_limit(query);
        let mut answer = run(&engine, lists, query, usize::from(is_limited)).await?;
        if is_limited {
            answer.all = Some(run(&engine, lists, &unlimited, 0).await?.rows);
        }
        Ok(answer)
    }
}

fn unprovable(why: impl Into<String>) -> RecheckError {
    RecheckError::Unprovable(why.into())
}

/// Returns the key range of all definitions, which lies in one partition.
fn definitions() -> Range {
    let last = RelationId((1 << 26) - 1);
    (Table::Relations, RowKey::relation(RelationId(1)), RowKey::relation(last))
}

/// Returns the query without its top-level LIMIT and OFFSET, and whether it had any.
fn without_limit(query: &Statement) -> (Statement, bool) {
    let mut unlimited = query.clone();
    let mut is_limited = false;
    if let Statement::Query(query) = &mut unlimited {
        is_limited = query.limit_clause.take().is_some() | query.fetch.take().is_some();
    }
    (unlimited, is_limited)
}

/// Runs a query, provided that everything it reads was proven.
async fn run(
    engine: &Engine,
    lists: &[VerifiedRange],
    query: &Statement,
    limits: usize,
) -> Result<RecheckResult, RecheckError> {
    let seen: Arc<Mutex<ScannedRanges>> = Arc::default();
    let snapshot = engine.snapshot(0).await?;
    let scope = engine.scope(snapshot, Arc::default(), None, None)?;
    // Enforcing privileges is the server's job.
    let scope =
        Arc::new(Scope { enforce_privileges: false, scanned: Some(Arc::clone(&seen)), ..scope });
    let plan = engine.plan(&scope, query.clone()).await?;
    check_deterministic(&plan, limits)?;
    let unproven = unproven(&plan)?;
    let fields = encode::fields(plan.schema().as_arrow(), None)?;
    // Scans record their ranges before any row is read.
    let batches = engine.run(&scope, plan, Vec::<ScalarValue>::new()).await?;
    let read = std::mem::take(&mut *seen.lock()).0;
    if !read.iter().all(|range| is_covered(*range, lists)) {
        return Err(RecheckError::Needs(ranges_to_request(read)));
    }
    let mut rows = Rows::new();
    for batch in engine.collect(batches).await? {
        for row in encode::rows(&batch, &fields)? {
            rows.push(copy::fields(&row)?);
        }
    }
    let columns = fields.iter().map(|field| (field.name().to_owned(), field.datatype().clone()));
    Ok(RecheckResult { columns: columns.collect(), rows, all: None, unproven })
}

/// Returns the ranges to request, starting with the definitions, and merged if there are too many.
fn ranges_to_request(mut ranges: Vec<Range>) -> Vec<Range> {
    ranges.sort_unstable();
    ranges.dedup();
    if ranges.len() > RANGES_MAX {
        let mut around: BTreeMap<(Table, RelationId), (RowKey, RowKey)> = BTreeMap::new();
        for (table, from, to) in ranges {
            let of = if table == Table::Rows { relation_of_key(from) } else { RelationId(0) };
            let known = around.entry((table, of)).or_insert((from, to));
            *known = (known.0.min(from), known.1.max(to));
        }
        ranges = around.into_iter().map(|((table, _), (from, to))| (table, from, to)).collect();
    }
    ranges.insert(0, definitions());
    ranges
}

fn successor(key: RowKey) -> RowKey {
    let mut bytes = key.0.0;
    for byte in bytes.iter_mut().rev() {
        let (more, carried) = byte.overflowing_add(1);
        *byte = more;
        if !carried {
            break;
        }
    }
    RowKey(Hash(bytes))
}

/// Returns whether the lists cover a whole range. Lists end at partition boundaries. No row has an
/// all-zeros or all-ones key.
fn is_covered((table, from, to): Range, lists: &[VerifiedRange]) -> bool {
    let mut from = from.max(successor(RowKey::MIN));
    let mut lists: Vec<&VerifiedRange> = lists.iter().filter(|list| list.table == table).collect();
    lists.sort_by_key(|list| list.from);
    for list in lists {
        if list.from <= from && list.to >= from {
            if list.to >= to || successor(list.to) == RowKey::MAX {
                return true;
            }
            from = successor(list.to);
        }
    }
    false
}

/// Checks that the plan's result is a deterministic function of the proven rows.
fn check_deterministic(plan: &LogicalPlan, limits: usize) -> Result<(), RecheckError> {
    let mut found: Option<String> = None;
    let mut limits_found = 0;
    plan.apply_with_subqueries(|node| {
        let refused = match node {
            LogicalPlan::Projection(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Join(_)
            | LogicalPlan::Union(_)
            | LogicalPlan::Distinct(_)
            | LogicalPlan::Subquery(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::EmptyRelation(_)
            | LogicalPlan::Values(_) => None,
            LogicalPlan::Limit(_) => {
                limits_found += 1;
                (limits_found > limits).then(|| "LIMIT in a sub-query".to_owned())
            }
            LogicalPlan::Aggregate(aggregate) => {
                let mut fields = aggregate.schema.fields().iter();
                let rounds = fields.any(|field| is_float(field.data_type()));
                rounds.then(|| "a floating-point aggregate".to_owned())
            }
            LogicalPlan::TableScan(scan) => {
                let provider = source_as_provider(&scan.source)?;
                let provider = provider.as_ref() as &dyn Any;
                let is_proven = provider.is::<RowProvider>() || provider.is::<RelationProvider>();
                (!is_proven).then(|| format!("rows of {} are not proven", scan.table_name.table()))
            }
            node => Some(format!("{} cannot be recomputed", node.display())),
        };
        found = found.take().or(refused);
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                found = found.take().or_else(|| nondeterminism(expr));
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    found.map_or(Ok(()), |why| Err(RecheckError::Unprovable(why)))
}

fn is_float(of: &DataType) -> bool {
    matches!(of, DataType::Float16 | DataType::Float32 | DataType::Float64)
}

/// Returns a reason if an expression's value can vary between executions or with row order.
fn nondeterminism(expr: &Expr) -> Option<String> {
    match expr {
        Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable => {
            Some(format!("{} does not depend on rows alone", call.func.name()))
        }
        Expr::AggregateFunction(call) => {
            let name = call.func.name();
            let order_independent = ["count", "sum", "min", "max", "avg", "bool_and", "bool_or"];
            (!order_independent.contains(&name))
                .then(|| format!("{name} depends on the order of rows"))
        }
        Expr::WindowFunction(_) => Some("window functions depend on the order of rows".to_owned()),
        _ => None,
    }
}

/// Returns the result columns that give a version's location. They may be displayed, but any other
/// use is an error.
fn unproven(plan: &LogicalPlan) -> Result<Vec<usize>, RecheckError> {
    let mut top = plan;
    while let LogicalPlan::Limit(_) | LogicalPlan::Sort(_) = top {
        match top.inputs().first() {
            Some(input) => top = input,
            None => break,
        }
    }
    let of_ledger = of_ledger(plan)?;
    let is_location = |expr: &Expr| match expr {
        Expr::Column(column) => of_ledger && UNPROVEN.contains(&column.name.as_str()),
        _ => false,
    };
    let mut shown = Vec::new();
    if let LogicalPlan::Projection(projection) = top {
        for (number, expr) in projection.expr.iter().enumerate() {
            let plain = match expr {
                Expr::Alias(alias) => alias.expr.as_ref(),
                expr => expr,
            };
            if is_location(plain) {
                shown.push(number);
            }
        }
    }
    let mut uses = 0;
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                uses += usize::from(is_location(expr));
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    match uses > shown.len() {
        true => Err(unprovable("the height and position of a version are not proven")),
        false => Ok(shown),
    }
}

/// Returns whether the plan reads any of the ledger's built-in tables.
fn of_ledger(plan: &LogicalPlan) -> Result<bool, SqlError> {
    let mut found = false;
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let provider = source_as_provider(&scan.source)?;
            found |= (provider.as_ref() as &dyn Any).is::<RowProvider>();
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}
