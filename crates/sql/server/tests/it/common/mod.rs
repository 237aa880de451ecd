//! Test fixture: an SQL server over an in-memory ledger with a few wallets that can pay each other
//! continuously.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, dead_code)]

pub mod mirror;
pub mod node;
pub mod text;

use kanjo_mvcc::{Changes, LogError, LogSource, MvccStore, RetirementBatch, Version};
use kanjo_sql_server::{Limits, Roles, Service, SqlServer, serve};
use kanjo_types::block::{Certificate, Header};
use kanjo_types::record::{Record, RowKey, Table, TokenRecord, WalletRecord, WalletStateRecord};
use kanjo_types::stored::{Block, Location, Row};
use kanjo_types::{Amount, ChainId, Hash, TokenId, TransactionId, UserId, WalletId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_postgres::{Client, NoTls};

pub const WALLETS: u8 = 20;
pub const INITIAL_BALANCE: u128 = 1_000;

/// An in-memory block log.
#[derive(Default)]
pub struct MemoryLog(Mutex<BTreeMap<u64, Arc<Block>>>);

impl MemoryLog {
    /// Makes all requests hang until the result is dropped.
    pub fn hang(&self) -> impl Drop {
        self.0.lock()
    }
}

impl LogSource for MemoryLog {
    fn newest(&self) -> Result<u64, LogError> {
        Ok(self.0.lock().keys().next_back().copied().unwrap_or(0))
    }

    fn try_newest(&self, timeout: std::time::Duration) -> Option<u64> {
        self.0.try_lock_for(timeout)?.keys().next_back().copied()
    }

    fn block(&self, height: u64) -> Result<Arc<Block>, LogError> {
        let found = self.0.lock().get(&height).cloned();
        found.ok_or_else(|| LogError::Read(format!("no block {height}")))
    }

    fn find(&self, _: TransactionId) -> Result<Option<Location>, LogError> {
        Ok(None)
    }

    fn retirements(
        &self,
        _: Table,
        _: (RowKey, u64),
        _: RowKey,
    ) -> Result<RetirementBatch, LogError> {
        Ok(RetirementBatch::default())
    }
}

pub fn wallet(number: u8) -> WalletId {
    WalletId([number.wrapping_mul(13); 16])
}

fn state(number: u8, version: u64, balance: u128, previous: Hash) -> Record {
    Record::WalletState(WalletStateRecord {
        wallet: wallet(number),
        token: TokenId(1),
        version,
        balance: Amount(balance),
        extra: None,
        previous,
        transaction: Hash([9; 32]),
        wallet_record: Hash([8; 32]),
        journal: Hash([7; 32]),
    })
}

fn token(id: u32, symbol: &str, decimals: u8) -> Record {
    Record::Token(Box::new(TokenRecord {
        id: TokenId(id),
        version: 1,
        symbol: symbol.to_owned(),
        name: symbol.to_owned(),
        decimals,
        issuer: UserId([1; 16]),
        issued: Amount(INITIAL_BALANCE * u128::from(WALLETS)),
        redeemed: Amount(0),
        rules: None,
        previous: Hash::ZERO,
        transaction: Hash([9; 32]),
        issuer_record: Hash([7; 32]),
    }))
}

fn wallet_record(number: u8) -> Record {
    Record::Wallet(WalletRecord {
        id: wallet(number),
        version: 1,
        owner: UserId([number % 3; 16]),
        number: u64::from(number),
        previous: Hash::ZERO,
        transaction: Hash([9; 32]),
        owner_record: Hash([6; 32]),
    })
}

fn block(height: u64, records: &[Record]) -> Block {
    let rows = records.iter().map(|record| Row::new(record.clone(), Location::default()));
    let header = Header {
        version: 1,
        chain: ChainId::default(),
        height,
        parents: vec![Hash([u8::try_from(height % 250).unwrap(); 32])],
        time_ms: 1_700_000_000_000 + height,
        producer: 0,
        transactions: 0,
        transactions_root: Hash::ZERO,
        receipts_root: Hash::ZERO,
        state_root: Hash::ZERO,
        history_root: Hash::ZERO,
        membership_hash: Hash::ZERO,
        fees: vec![],
        supply: vec![],
        sub_blocks: Vec::new(),
    };
    let genesis_rows = if height == 0 { rows.collect() } else { Vec::new() };
    let certificate = Certificate { epoch: 0, votes: vec![] };
    Block { header, certificate, entries: vec![], genesis_rows }
}

pub struct TestServer {
    pub server: Option<SqlServer>,
    pub view: Arc<MvccStore>,
    pub log: Arc<MemoryLog>,
    stop: Arc<AtomicBool>,
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(server) = self.server.take() {
            server.stop();
        }
    }
}

impl TestServer {
    pub fn port(&self) -> u16 {
        self.server.as_ref().unwrap().address().port()
    }

    pub async fn connect(&self) -> Client {
        let config = format!("host=127.0.0.1 port={} user=tester dbname=kanjo", self.port());
        let (client, connection) = tokio_postgres::connect(&config, NoTls).await.unwrap();
        tokio::spawn(connection);
        client
    }
}

pub fn test_server(limits: Limits) -> TestServer {
    let view = Arc::new(MvccStore::in_memory(kanjo_mvcc::Limits::default()));
    let log = Arc::new(MemoryLog::default());
    let mut records = vec![token(1, "JPY", 0), token(2, "EUR", 2), token(3, "FINE", 30)];
    for number in 0..WALLETS {
        records.push(wallet_record(number));
        records.push(state(number, 1, INITIAL_BALANCE, Hash::ZERO));
    }
    let rows = records.iter().map(|record| {
        let ((table, key), at) = (record.table_and_key().unwrap(), Location::default());
        (table, key, Version::from_record(record, record.hash(), at).unwrap())
    });
    view.load(Changes { rows: rows.collect(), ..Changes::default() }).unwrap();
    log.0.lock().insert(0, Arc::new(block(0, &records)));
    view.start(0).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let service = Service {
        store: Arc::clone(&view),
        log: log.clone(),
        chain: ChainId::default(),
        client: None,
        roles: Roles::default(),
        limits,
    };
    let server = serve(listener, service).unwrap();
    TestServer { server: Some(server), view, log, stop: Arc::default() }
}

impl TestServer {
    /// Adds a block that changes these wallet states.
    pub fn apply(&self, changes: &[(u8, u64, u128)]) {
        let height = self.view.height() + 1;
        let rows = changes.iter().map(|(number, version, balance)| {
            let record = state(*number, *version, *balance, Hash([5; 32]));
            let at = Location { height, position: 0 };
            let version = Version::from_record(&record, record.hash(), at).unwrap();
            (Table::WalletStates, RowKey::wallet_state(wallet(*number), TokenId(1)), version)
        });
        self.view.apply(height, Changes { rows: rows.collect(), ..Changes::default() }).unwrap();
        self.log.0.lock().insert(height, Arc::new(block(height, &[])));
    }

    /// Starts a thread that keeps adding blocks, each of which moves money between two wallets.
    pub fn pay_continuously(self: &Arc<Self>) -> std::thread::JoinHandle<()> {
        let test_server = Arc::downgrade(self);
        let stop = Arc::clone(&self.stop);
        std::thread::spawn(move || {
            let mut balances = vec![INITIAL_BALANCE; usize::from(WALLETS)];
            let mut number = 0u64;
            while !stop.load(Ordering::Relaxed) {
                let Some(test_server) = test_server.upgrade() else { return };
                number += 1;
                let from = usize::try_from(number % u64::from(WALLETS)).unwrap();
                let to = usize::try_from((number * 7 + 3) % u64::from(WALLETS)).unwrap();
                let amount = balances[from] / 3;
                if from == to {
                    continue;
                }
                balances[from] -= amount;
                balances[to] += amount;
                let of = |at: usize| (u8::try_from(at).unwrap(), number + 1, balances[at]);
                test_server.apply(&[of(from), of(to)]);
                std::thread::sleep(std::time::Duration::from_micros(300));
            }
        })
    }
}
