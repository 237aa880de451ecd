//! The environment in which a verifying client runs a query: proven rows, and no session.

use super::Range;
use crate::error::{Result, SqlError, SqlResultExt as _, code};
use crate::limits::Limits;
use crate::providers::read_rows::StateTable;
use crate::providers::scope::Storage;
use crate::providers::{Named, Scope, keys};
use crate::query::catalog::Catalog;
use crate::temporal::HISTORY_SCHEMA;
use kanjo_mvcc::{Changes, LogError, LogSource, MvccStore, RetirementBatch, Version};
use kanjo_proof::VerifiedRange;
use kanjo_sql_engine::catalog::QualifiedName;
use kanjo_sql_types::enums::Labels;
use kanjo_sql_types::{Environment, IntervalStyle, TimeZone, Timestamp};
use kanjo_types::block::{Certificate, Header};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::stored::{Block, Location, Row};
use kanjo_types::{ChainId, Hash, TransactionId};
use parking_lot::Mutex;
use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;

/// The settings on which a result may depend.
pub(super) struct VerifiedSettings {
    pub time_zone: TimeZone,
    pub extra_float_digits: i32,
    pub interval_style: IntervalStyle,
    pub search_path: Arc<[String]>,
    pub includes_retired: bool,
}

/// The context of a query over proven rows. It notes everything else on which a result depends.
pub(crate) struct Verifier {
    /// It reads as of the proven height, so that all scans go by row key, as proofs do.
    pub scope: Arc<Scope>,
    settings: VerifiedSettings,
    ranges: Mutex<BTreeSet<Range>>,
    has_read_clock: AtomicBool,
    limits: Limits,
    started: Instant,
    memory_bytes: AtomicUsize,
}

impl Verifier {
    /// Loads the rows that were proven at a height.
    pub(super) fn new(
        height: u64,
        lists: &[VerifiedRange],
        settings: VerifiedSettings,
    ) -> Result<Self> {
        let store = Arc::new(MvccStore::in_memory(kanjo_mvcc::Limits::default()));
        let (at, mut rows, mut proven) = (Location::default(), Vec::new(), Changes::default());
        for record in lists.iter().flat_map(|list| &list.records) {
            let hash = record.hash();
            if let Some(((table, key), version)) =
                record.table_and_key().zip(Version::from_record(record, hash, at))
            {
                proven.rows.push((table, key, version));
                rows.push(Row {
                    record: record.clone(),
                    hash,
                    previous_at: at,
                    implied: false,
                    retired: None,
                });
            }
        }
        store.load(proven).and_then(|()| store.start(height)).sql()?;
        let snapshot = Arc::new(store.snapshot().sql()?);
        let storage =
            Storage::new(Arc::new(ProvenLog(height, synthetic_block(rows))), Arc::default(), None);
        let catalog = Arc::new(Catalog::read(&snapshot)?);
        let scope = Scope {
            as_of: Some(height),
            includes_retired: settings.includes_retired,
            search_path: Arc::clone(&settings.search_path),
            ..Scope::new(storage, snapshot, catalog)
        };
        Ok(Self {
            scope: Arc::new(scope),
            settings,
            ranges: Mutex::default(),
            has_read_clock: AtomicBool::default(),
            limits: Limits::default(),
            started: Instant::now(),
            memory_bytes: AtomicUsize::default(),
        })
    }

    /// Returns the verifier, if a statement runs in one.
    pub(crate) fn of(env: &dyn Environment) -> Option<&Self> {
        (env as &dyn Any).downcast_ref()
    }

    /// Notes ranges that are about to be scanned.
    pub(crate) fn record(&self, table: Table, ranges: &[keys::Range]) {
        self.ranges.lock().extend(ranges.iter().map(|(from, to)| (table, *from, *to)));
    }

    pub(super) fn ranges(&self) -> Vec<Range> {
        self.ranges.lock().iter().copied().collect()
    }

    pub(super) fn has_read_clock(&self) -> bool {
        self.has_read_clock.load(Ordering::Relaxed)
    }

    /// Refuses a relation whose rows proofs do not cover, or whose name only the server can
    /// resolve.
    pub(crate) fn check_name(
        &self,
        name: &QualifiedName,
        named: Option<&Named>,
        has_as_of: bool,
    ) -> Result<()> {
        let is_hidden = || {
            self.scope
                .search_path
                .iter()
                .any(|schema| self.scope.catalog.named(schema, &name.name).is_some())
        };
        Err(SqlError::not_supported(match named {
            _ if has_as_of => "only current rows can be proven, not historical ones".to_owned(),
            _ if name.schema.as_deref() == Some(HISTORY_SCHEMA) => {
                format!("rows of {HISTORY_SCHEMA} are not proven")
            }
            Some(Named::Builtin(_)) if name.schema.is_none() && is_hidden() => {
                format!(
                    "{} names both a table of the ledger and another one: add the schema",
                    name.name
                )
            }
            Some(Named::Builtin(table))
                if let Some(state) = StateTable::named(&table.schema().name, None) =>
            {
                if !(self.scope.includes_retired && state.definition.table.retires_items()) {
                    return Ok(());
                }
                format!(
                    "retired rows of {} are not proven: SET kanjo.include_retired = off",
                    name.name
                )
            }
            Some(Named::Builtin(_) | Named::System(_)) => {
                format!("rows of {} are not proven", name.name)
            }
            Some(Named::User(_)) | None => return Ok(()),
        }))
    }
}

impl Environment for Verifier {
    fn time_zone(&self) -> TimeZone {
        self.settings.time_zone.clone()
    }

    fn transaction_time(&self) -> Timestamp {
        self.has_read_clock.store(true, Ordering::Relaxed);
        Timestamp(0)
    }

    fn interval_style(&self) -> IntervalStyle {
        self.settings.interval_style
    }

    fn extra_float_digits(&self) -> i32 {
        self.settings.extra_float_digits
    }

    fn check_interrupt(&self) -> Result<()> {
        match self.started.elapsed() < self.limits.statement_timeout {
            true => Ok(()),
            false => Err(SqlError::canceled("statement timeout")),
        }
    }

    fn check_value_size(&self, bytes: usize) -> Result<()> {
        match self.memory_bytes.load(Ordering::Relaxed).saturating_add(bytes)
            <= self.limits.statement_memory_bytes_max
        {
            true => Ok(()),
            false => Err(SqlError::new(
                code::OUT_OF_MEMORY,
                "recomputing the result takes too much memory",
            )),
        }
    }

    fn reserve_memory(&self, bytes: usize) -> Result<()> {
        self.check_value_size(bytes)?;
        self.memory_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    fn release_memory(&self, bytes: usize) {
        self.memory_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    fn enum_labels(&self, oid: u32) -> Result<Arc<Labels>> {
        self.scope.enum_labels(oid)
    }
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

    /// A proof is about the state, to which retired rows do not belong.
    fn retirements(
        &self,
        _: Table,
        _: (RowKey, u64),
        _: RowKey,
    ) -> Result<RetirementBatch, LogError> {
        Ok(RetirementBatch::default())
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
        sub_blocks: Vec::new(),
    };
    let certificate = Certificate::no_votes();
    Arc::new(Block { header, certificate, entries: Vec::new(), genesis_rows })
}
