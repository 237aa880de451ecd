//! Test harness: a chain of blocks that checks the ledger's invariants after every block.
#![allow(
    dead_code,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing
)]

pub mod cluster;
mod credit;
mod dates;
mod dry_run;
pub mod failover;
mod freezes;
mod journal;
pub mod replica;
mod returns;
pub mod rules;
pub mod split;

use kanjo_cache::{Kind, MemoryStore};
use kanjo_ledger::block::{build_trees, genesis_block, roots};
use kanjo_ledger::ops::money::reversal::inclusion;
use kanjo_ledger::state::rows::{AuxiliaryRow, StateRow, TokenRow, UserRow, WalletRow};
use kanjo_ledger::state::table;
use kanjo_ledger::{
    BlockContext, Ledger, NoticeError, Parallelism, PreparedTransaction, VerifiedTransaction,
    prepare, verify,
};
use kanjo_proof::account_statement::StatementVersion;
use kanjo_proof::merkle;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_proof::proof::ProvenReceipt;
use kanjo_proof::state::{LeafUpdate, StateTree};
use kanjo_types::block::{Certificate, HEADER_VERSION, Header, SupplyChange};
use kanjo_types::genesis::{
    Cluster, GENESIS_VERSION, GenesisToken, GenesisUser, GenesisWallet, Rules, Voter,
};
use kanjo_types::hash;
use kanjo_types::hash::{TAG_SIGNERS, digest};
use kanjo_types::id::PaymentId;
use kanjo_types::journal::{PostingIndex, StateJournal};
use kanjo_types::membership::{Notice, NoticeSignature};
use kanjo_types::money::ReversalEvidence;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::PaymentRequestStatus;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::{
    Block, Entry, ImpliedKeys, Location, Row, decode_block, encode_block, paying_states,
};
use kanjo_types::transaction::{LEDGER, RefusalError};
use kanjo_types::{
    Access, Amount, ChainId, Genesis, Hash, KeySignature, Operation, Policy, Record, ResultCode,
    SignedTransaction, Table, TransactionBody, TransactionId, UserId, codec,
};
use replica::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The time of every test genesis.
pub const START_MS: u64 = 1_700_000_000_000;

/// The secret keys of one user, in the order of its `Access`.
#[derive(Clone)]
pub struct KeySet {
    pub access: Access,
    seeds: Vec<(KeyKind, [u8; 32])>,
}

impl KeySet {
    /// Derives one key per entry of `kinds` from `name`, of which `threshold` must sign.
    pub fn new(name: &str, threshold: u8, kinds: &[KeyKind]) -> Self {
        let seed = |number: usize| {
            let mut seed = [7u8; 32];
            seed.iter_mut().zip(name.bytes()).for_each(|(to, from)| *to = from);
            seed[31] = u8::try_from(number).unwrap();
            seed
        };
        let mut seeds: Vec<(KeyKind, [u8; 32])> =
            kinds.iter().enumerate().map(|(number, kind)| (*kind, seed(number))).collect();
        let public = |(kind, seed): &(KeyKind, [u8; 32])| {
            SecretKey::from_seed(*kind, *seed).unwrap().public()
        };
        seeds.sort_by_key(public);
        let access = Access::new(threshold, seeds.iter().map(public).collect()).unwrap();
        Self { access, seeds }
    }

    /// Creates a set with a single Ed25519 key.
    pub fn single(name: &str) -> Self {
        Self::new(name, 1, &[KeyKind::Ed25519])
    }

    /// Returns the last of the keys.
    pub fn last_key(&self) -> SecretKey {
        let (kind, seed) = *self.seeds.last().unwrap();
        SecretKey::from_seed(kind, seed).unwrap()
    }

    /// Signs with the first `threshold` keys.
    pub fn sign(&self, body: TransactionBody) -> SignedTransaction {
        let positions: Vec<u8> = (0..self.access.threshold()).collect();
        self.sign_at(body, &positions)
    }

    /// Signs with the keys at `positions`. A position that has no key is signed with the first key.
    pub fn sign_at(&self, body: TransactionBody, positions: &[u8]) -> SignedTransaction {
        let digest = body.id().0;
        let signature = |position: &u8| {
            let (kind, seed) = *self.seeds.get(usize::from(*position)).unwrap_or(&self.seeds[0]);
            let signature = SecretKey::from_seed(kind, seed).unwrap().sign(&digest);
            KeySignature::new(*position, signature)
        };
        let signatures = positions.iter().map(signature).collect();
        SignedTransaction { body, signatures }
    }
}

/// Returns a genesis without users, tokens or wallets.
pub fn empty_genesis() -> Genesis {
    let rules = Rules {
        replay_window_ms: 60_000,
        idempotency_window_ms: 86_400_000,
        open_registration: false,
        open_tokens: false,
        contracts: None,
        operators: Vec::new(),
        quotas: kanjo_types::quota::Quotas::DEFAULT,
    };
    Genesis {
        version: GENESIS_VERSION,
        name: "test".to_owned(),
        time_ms: START_MS,
        rules,
        voters: vec![Voter::standalone("v", [1; 32])],
        cluster: Cluster::default(),
        users: Vec::new(),
        tokens: Vec::new(),
        wallets: Vec::new(),
    }
}

pub fn genesis_user(name: &str, keys: &KeySet) -> GenesisUser {
    GenesisUser { name: name.to_owned(), access: keys.access.clone() }
}

pub fn genesis_token(symbol: &str, issuer: &str) -> GenesisToken {
    GenesisToken {
        symbol: symbol.to_owned(),
        name: format!("{symbol} of {issuer}"),
        decimals: 0,
        issuer: issuer.to_owned(),
        policy: Policy::default(),
    }
}

pub fn genesis_wallet(owner: &str, number: u64, balances: &[(&str, u128)]) -> GenesisWallet {
    let balances =
        balances.iter().map(|(symbol, amount)| ((*symbol).to_owned(), Amount(*amount))).collect();
    GenesisWallet { owner: owner.to_owned(), number, balances }
}

/// The harness's own record of a row's latest version.
#[derive(Clone, Copy)]
struct LatestVersion {
    version: u64,
    hash: Hash,
    transaction: Hash,
    at: Location,
}

/// Returns the number of rows that a transaction wrote, apart from quota records.
pub fn effects(entry: &Entry) -> usize {
    entry.rows.iter().filter(|row| !matches!(row.record, Record::Quota(_))).count()
}

/// The rows of all tables, in the order of their slots.
#[derive(PartialEq)]
pub struct Rows(Vec<UserRow>, Vec<WalletRow>, Vec<TokenRow>, Vec<StateRow>, Vec<AuxiliaryRow>);

pub fn all_rows(ledger: &Ledger) -> Rows {
    fn of<R: table::Row>(table: &table::Table<R>) -> Vec<R> {
        let partitions = 0..if table.is_empty() { 0 } else { 64 };
        let rows: Vec<R> = partitions.flat_map(|it| table.rows(it)).cloned().collect();
        assert_eq!(rows.len(), table.len());
        rows
    }
    let auxiliary = Table::AUXILIARY.iter().flat_map(|it| of(ledger.auxiliary(*it))).collect();
    let (users, wallets) = (of(ledger.users()), of(ledger.wallets()));
    Rows(users, wallets, of(ledger.tokens()), of(ledger.states()), auxiliary)
}

/// The ledger under test, which has all its rows in memory, two ledgers that must agree with it,
/// and the history so far.
pub struct Chain {
    pub genesis: Genesis,
    pub ledger: Ledger,
    pub tree: StateTree,
    /// A ledger that only redoes the blocks.
    pub redone: Replica,
    /// A ledger that executes every block under a random split, and caches nothing: it is flushed
    /// after every block, and trimmed after every transaction.
    uncached: Replica,
    /// Copies of its store, by height.
    stores: BTreeMap<u64, MemoryStore>,
    pub blocks: Vec<Block>,
    /// The number of timer transactions in the last block.
    pub due: usize,
    /// The work of the last block.
    pub work: u64,
    /// The interval, in blocks, of the expensive comparison of the trees and the redone ledger.
    pub compared_every: u64,
    /// The number of transactions whose outcome was compared with a dry run.
    pub predicted: usize,
    pub books: journal::Books,
    pub freezes: freezes::Freezes,
    pub dates: dates::Dates,
    credit: credit::Credit,
    pub returns: returns::Returns,
    latest: BTreeMap<(Table, RowKey), LatestVersion>,
    recorded_ids: BTreeSet<Hash>,
}

impl Chain {
    pub fn new(genesis: Genesis) -> Self {
        genesis.check().expect("a good genesis");
        let (block, ledger, tree) = genesis_block(&genesis);
        let decoded = decode_block(&encode_block(&block), genesis.chain_id()).expect("decodes");
        assert_eq!(decoded, block, "the genesis block survives its encoding");
        let [redone, mut uncached] = [usize::MAX, 0].map(|bytes| {
            Replica::recover(&genesis, MemoryStore::default(), bytes, std::slice::from_ref(&block))
        });
        uncached.flush(0);
        let mut chain = Self {
            genesis,
            ledger,
            tree,
            redone,
            uncached,
            stores: BTreeMap::new(),
            blocks: Vec::new(),
            due: 0,
            work: 0,
            compared_every: 1,
            predicted: 0,
            books: journal::Books::default(),
            freezes: freezes::Freezes::default(),
            dates: dates::Dates::default(),
            credit: credit::Credit::default(),
            returns: returns::Returns::default(),
            latest: BTreeMap::new(),
            recorded_ids: BTreeSet::new(),
        };
        let link = chain.chain().0;
        chain.check_rows(&block.genesis_rows, link, Location::default());
        chain.books.check(&block);
        chain.freezes.note(&block.genesis_rows);
        chain.credit.note(&block.genesis_rows);
        chain.blocks.push(block);
        chain.check_state();
        chain
    }

    pub fn chain(&self) -> ChainId {
        self.ledger.chain()
    }

    pub fn height(&self) -> u64 {
        self.blocks.last().unwrap().header.height
    }

    /// Admits a transaction as a node does: validation, then signatures against the current keys.
    pub fn admit(
        &self,
        transaction: &SignedTransaction,
    ) -> Result<VerifiedTransaction, RefusalError> {
        self.admit_raw(codec::to_bytes(transaction))
    }

    pub fn admit_raw(&self, raw: Vec<u8>) -> Result<VerifiedTransaction, RefusalError> {
        let prepared: PreparedTransaction = prepare(raw.into(), self.chain())?;
        let mut batch = vec![(prepared, None)];
        self.ledger.look_up(&mut batch);
        verify(batch).pop().unwrap().map_err(|mismatch| mismatch.refused)
    }

    /// Executes one block, batching transfers where possible.
    pub fn block(
        &mut self,
        time_ms: u64,
        transactions: &[VerifiedTransaction],
    ) -> Vec<Result<Entry, RefusalError>> {
        let context = BlockContext { height: self.height() + 1, time_ms };
        self.ledger.state_mut().begin_block(context);
        let mut outcomes = Vec::new();
        let mut entries = self.ledger.run_timers(context);
        self.due = entries.len();
        while let Some(transaction) = transactions.get(outcomes.len()) {
            let position = u32::try_from(entries.len()).unwrap();
            let next = transactions[outcomes.len()..].iter();
            let body = &transaction.prepared().transaction().body;
            let is_small = body.operations.len() <= 16;
            let prediction = is_small.then(|| self.dry_run(context, body, false));
            let mut executed = self.ledger.execute_batch(context, position, next);
            if executed.is_empty() {
                let transaction = self.with_headers(transaction.clone());
                executed.push(self.ledger.execute(context, position, &transaction));
            }
            if let (Some(Ok(prediction)), Ok(entry)) = (prediction, &executed[0]) {
                dry_run::check(&prediction, entry);
                self.predicted += 1;
            }
            entries.extend(executed.iter().flatten().cloned());
            outcomes.extend(executed);
        }
        self.repeat_uncached(context, transactions, &outcomes, &entries[..self.due]);
        self.finish(context, entries);
        outcomes
    }

    /// Repeats a block on the uncached ledger, under a random split.
    fn repeat_uncached(
        &mut self,
        context: BlockContext,
        transactions: &[VerifiedTransaction],
        expected: &[Result<Entry, RefusalError>],
        due: &[Entry],
    ) {
        let seed = transactions.first().map_or(Hash::ZERO, |it| it.prepared().id().0);
        let sub_chains = split::random_split(seed);
        let transactions: Vec<_> =
            transactions.iter().map(|it| self.with_headers(it.clone())).collect();
        let ledger = &mut self.uncached;
        ledger.state_mut().begin_block(context);
        assert!(ledger.run_timers(context) == due, "the same timers fire without a cache");
        let parallelism = Parallelism { sub_chains, threads: &split::TestThreads::default() };
        let found = split::execute_split(ledger, context, due.len(), &transactions, parallelism);
        assert!(found == expected, "{sub_chains:?} without a cache give the serial results");
        assert_eq!(ledger.block_work(), self.ledger.block_work());
    }

    /// Executes a block of member notices. Rejected notices leave no trace.
    pub fn apply_notices(
        &mut self,
        time_ms: u64,
        notices: &[(Notice, Vec<NoticeSignature>)],
    ) -> Vec<Result<Entry, NoticeError>> {
        let context = BlockContext { height: self.height() + 1, time_ms };
        self.ledger.state_mut().begin_block(context);
        let mut entries = self.ledger.run_timers(context);
        self.repeat_uncached(context, &[], &[], &entries);
        let mut outcomes = Vec::new();
        for (notice, statements) in notices {
            let position = u32::try_from(entries.len()).unwrap();
            let before = Arc::clone(self.ledger.membership());
            let [outcome, repeated] = [&mut self.ledger, &mut self.uncached.ledger]
                .map(|it| it.apply_notice(context, position, notice.clone(), statements.clone()));
            assert!(outcome == repeated, "a notice has the same result without a cache");
            match &outcome {
                Ok(entry) => entries.push(entry.clone()),
                Err(_) => assert_eq!(*self.ledger.membership(), before, "nothing changes"),
            }
            outcomes.push(outcome);
        }
        self.finish(context, entries);
        outcomes
    }

    /// Ends a block and checks all invariants.
    fn finish(&mut self, context: BlockContext, entries: Vec<Entry>) {
        let time_ms = context.time_ms;
        let roots = roots(&entries);
        self.work = self.ledger.block_work();
        let effects = self.ledger.state_mut().end_block();
        self.tree.update(&effects.leaves);
        let header = Header {
            version: HEADER_VERSION,
            chain: self.chain(),
            height: context.height,
            parents: vec![self.blocks.last().unwrap().header.hash()],
            time_ms,
            producer: 0,
            transactions: u32::try_from(entries.len()).unwrap(),
            transactions_root: roots.transactions,
            receipts_root: roots.receipts,
            state_root: self.tree.root(),
            history_root: Hash::ZERO,
            membership_hash: self.ledger.membership().hash(),
            fees: effects.fees,
            supply: effects.supply,
            sub_blocks: Vec::new(),
        };
        let certificate = Certificate { epoch: 0, votes: Vec::new() };
        let block = Block { header, certificate, entries, genesis_rows: Vec::new() };
        let repeated = self.uncached.end_block();
        assert!(repeated.leaves == effects.leaves, "the same leaves change without a cache");
        assert_eq!((&repeated.supply, &repeated.fees), (&block.header.supply, &block.header.fees));
        assert_eq!(self.uncached.trees.root(), block.header.state_root, "without a cache");
        self.uncached.flush(context.height);
        assert_eq!(self.uncached.backing().usage().bytes, 0, "nothing stays cached");
        assert!(self.check_block(&block) == effects.leaves, "redo changes the same leaves");
        self.blocks.push(block);
        self.check_state();
    }

    /// Supplies the header hashes that the transaction's reversal proofs refer to, as a node does.
    pub fn with_headers(&self, mut transaction: VerifiedTransaction) -> VerifiedTransaction {
        transaction.set_headers(self.headers(transaction.required_header_heights()));
        transaction
    }

    fn headers(&self, heights: Vec<u64>) -> Vec<(u64, Hash)> {
        let hash = |height: u64| {
            let block = self.blocks.get(usize::try_from(height).ok()?)?;
            Some((height, block.header.hash()))
        };
        heights.into_iter().filter_map(hash).collect()
    }

    /// Checks a block, redoes it, and returns the leaves that the redo changed.
    fn check_block(&mut self, block: &Block) -> Vec<LeafUpdate> {
        for (position, entry) in (0u32..).zip(&block.entries) {
            self.check_entry(entry, Location { height: block.header.height, position });
            self.freezes.check(entry);
            self.dates.check(entry);
            self.returns.check(entry);
        }
        self.books.check(block);
        let tokens: Vec<SupplyChange> = block.header.supply.clone();
        assert!(tokens.is_sorted_by(|a, b| a.token < b.token), "supplies by ascending token");
        let decoded = decode_block(&encode_block(block), self.chain()).expect("decodes");
        assert_eq!(&decoded, block, "a block survives its encoding");
        self.redone.state_mut().redo(&decoded);
        self.redone.state_mut().take_leaves()
    }

    fn check_entry(&mut self, entry: &Entry, at: Location) {
        let transaction: SignedTransaction = codec::from_bytes(&entry.raw).unwrap();
        assert!(self.recorded_ids.insert(entry.record.id.0), "no id is recorded twice");
        assert_eq!(entry.record.id, transaction.body.id());
        assert_eq!(entry.record.witness, transaction.witness());
        assert_eq!((entry.record.height, entry.record.position), (at.height, at.position));
        assert_eq!(entry.hash, Record::Transaction(entry.record.clone().into()).hash());
        let author_record = self.signers_record(&transaction.body);
        assert_eq!(
            entry.record.author_record, author_record,
            "links to the signers' previous records"
        );
        if entry.result != ResultCode::Ok {
            let may_stay = |row: &Row| match row.record {
                Record::EvmReceipt(_) => true,
                Record::Quota(ref quota) => quota.user == transaction.body.author,
                Record::User(_) | Record::Wallet(_) | Record::EvmAccount(_) => {
                    transaction.body.ethereum().is_some()
                }
                _ => false,
            };
            let is_clean = entry.rows.iter().all(may_stay) && entry.record.spent.is_empty();
            assert!(
                is_clean,
                "a failed transaction leaves at most a charge, a receipt and a nonce"
            );
            self.check_rows(&entry.rows, entry.hash, at);
            let failed = entry.failed_operation.expect("the failed operation") as usize;
            assert!(failed < transaction.body.operations.len());
            return;
        }
        assert_eq!(entry.failed_operation, None);
        let spent: Vec<(Hash, Hash)> = spent_keys(&transaction.body.operations, &entry.rows)
            .iter()
            .filter_map(|key| self.latest.get(&(Table::WalletStates, *key)))
            .map(|latest| (latest.hash, latest.transaction))
            .collect();
        let is_blinded = self.ledger.membership_at(at.height).protocol >= 2;
        let blind = |(state, transaction): (Hash, Hash)| match is_blinded {
            true => (hash::digest(hash::TAG_SPENT, &[&state.0]), transaction),
            false => (state, transaction),
        };
        let spent: Vec<_> = spent.into_iter().map(blind).collect();
        let claimed: Vec<(Hash, Hash)> =
            entry.record.spent.iter().map(|spent| (spent.state, spent.transaction)).collect();
        assert_eq!(claimed, spent, "links to the spent states and their transactions");
        self.credit.check(&transaction.body, entry);
        self.check_rows(&entry.rows, entry.hash, at);
    }

    /// Returns the record hash of a single signer, or the digest for several. It is zero for system
    /// transactions and for a user that does not exist yet.
    fn signers_record(&self, body: &TransactionBody) -> Hash {
        let record = |user: &UserId| {
            let latest = self.latest.get(&(Table::Users, RowKey::user(*user)));
            latest.map_or(Hash::ZERO, |latest| latest.hash)
        };
        if body.ethereum().is_some() {
            return Hash::ZERO;
        }
        if body.author == LEDGER || body.parties().is_empty() {
            return record(&body.author);
        }
        let signers = std::iter::once(&body.author).chain(body.parties());
        let records: Vec<Hash> = signers.map(record).collect();
        let records: Vec<&[u8]> = records.iter().map(|hash| &hash.0[..]).collect();
        digest(TAG_SIGNERS, &records)
    }

    fn check_rows(&mut self, rows: &[Row], transaction: Hash, at: Location) {
        let mut seen = BTreeSet::new();
        for row in rows {
            let row_key = row.record.table_and_key().expect("a row");
            assert!(seen.insert(row_key), "one new version of a row in a transaction");
            assert_eq!(row.hash, row.record.hash());
            assert_eq!(row.record.transaction(), transaction);
            if let Record::PaymentRequest(it) = &row.record {
                let ends = it.status != PaymentRequestStatus::Open;
                assert_eq!(it.links.version, 1 + u64::from(ends), "a request ends once");
            }
            if let Some(retired) = &row.retired {
                let last = self.latest.remove(&(row_key.0, retired.key));
                assert_eq!(last.map(|last| last.at), Some(retired.at), "names its last version");
            }
            let before = self.latest.get(&row_key);
            assert_eq!(row.record.version(), before.map_or(0, |latest| latest.version) + 1);
            assert_eq!(row.record.previous(), before.map_or(Hash::ZERO, |latest| latest.hash));
            assert_eq!(row.previous_at, before.map_or_else(Location::default, |latest| latest.at));
            let latest =
                LatestVersion { version: row.record.version(), hash: row.hash, transaction, at };
            self.latest.insert(row_key, latest);
        }
    }

    /// Checks the supply and the money invariants, and at some heights the trees and the redone
    /// ledger.
    fn check_state(&mut self) {
        self.ledger.audit_supply().expect("balances add up");
        rules::check(&self.ledger);
        if self.height().is_multiple_of(self.compared_every) {
            self.compare();
        }
    }

    /// Compares the incrementally updated trees with trees built in bulk, the ledger with the
    /// redone one, and what that stores with what the uncached one does.
    pub fn compare(&mut self) {
        self.redone.audit_supply().expect("balances add up after redo");
        assert_eq!(self.tree.root(), build_trees(&self.ledger).root(), "trees");
        assert_eq!(self.tree.root(), self.blocks.last().unwrap().header.state_root);
        assert!(all_rows(&self.ledger) == all_rows(&self.redone), "redo gives the same rows");
        assert_eq!(self.ledger.next_due_ms(), self.redone.next_due_ms(), "agenda");
        assert_eq!(self.ledger.membership(), self.redone.membership(), "membership");
        self.redone.flush(self.height());
        // The redone ledger's trees are not updated, and its head also counts empty blocks.
        let skipped =
            [Kind::Groups, Kind::Runs, Kind::TreesHead, Kind::LedgerHead].map(|it| it as u8);
        let [redone, uncached] = [&self.redone, &self.uncached].map(|it| {
            Vec::from_iter(it.store.entries().into_iter().filter(|it| !skipped.contains(&it.0[0])))
        });
        let difference = redone.iter().zip(&uncached).find(|(one, other)| one != other);
        assert_eq!((difference, redone.len()), (None, uncached.len()), "redo stores the same");
    }
}

/// Returns the states that a transaction spends: those its operations pay from, then those that the
/// log stores with an explicit key.
fn spent_keys(operations: &[Operation], rows: &[Row]) -> Vec<RowKey> {
    let mut named = ImpliedKeys::new(operations);
    let mut keys: Vec<RowKey> =
        paying_states(operations).iter().map(|key| RowKey::wallet_state(key.0, key.1)).collect();
    for row in rows {
        let Record::WalletState(state) = &row.record else { continue };
        let is_next = named.is_next((state.wallet, state.token));
        assert_eq!(row.implied, is_next, "whether the operations name the state");
        let key = RowKey::wallet_state(state.wallet, state.token);
        let is_short = is_next && state.extra.is_none();
        if !is_short && !keys.contains(&key) {
            keys.push(key);
        }
    }
    keys
}

pub fn body(
    chain: ChainId,
    author: kanjo_types::UserId,
    valid_until_ms: u64,
    salt: u64,
    operations: Vec<Operation>,
) -> TransactionBody {
    TransactionBody {
        version: 1,
        chain,
        author,
        valid_until_ms,
        salt,
        operations,
        idempotency_key: None,
    }
}

/// Builds the reversal proof of a recorded transaction from the chain's blocks.
pub fn evidence_of(chain: &Chain, id: TransactionId) -> Option<ReversalEvidence> {
    let find = |block: &Block| block.entries.iter().position(|entry| entry.record.id == id);
    let (block, position) =
        chain.blocks.iter().find_map(|block| find(block).map(|position| (block, position)))?;
    inclusion::build(&block.header, &block.entries, u32::try_from(position).ok()?)
}

/// Builds the evidence for a refund from the chain's blocks. Returns `None` if there is no such
/// posting.
pub fn payment_evidence(chain: &Chain, id: PaymentId) -> Option<PaymentEvidence> {
    let ReversalEvidence { header, record, receipt, path, .. } =
        evidence_of(chain, id.transaction)?;
    let entry = &chain.blocks[header.height as usize].entries[record.position as usize];
    let postings = entry.postings().unwrap();
    let posting = postings.get(id.posting as usize)?;
    let payee = (posting.to.wallet()?, posting.token);
    let states = entry.rows.iter().map(Row::state).enumerate();
    let (index, state) =
        states.filter_map(|(at, it)| Some((at, it?))).find(|(_, it)| it.key() == payee)?;
    let journal = StateJournal::new(&record, &PostingIndex::new(&postings), payee);
    Some(PaymentEvidence {
        header,
        receipt: ProvenReceipt { receipt, position: record.position, path },
        index: index.try_into().unwrap(),
        path: merkle::inclusion(&Record::hashes(entry.rows.iter().map(|row| &row.record)), index)?,
        version: StatementVersion { state: state.clone(), journal },
    })
}

/// Returns how many of a property's `full` cases to run: all of them in the release build
/// (`cargo xtask e2e properties`), and an eighth in the unoptimised one.
pub const fn cases(full: u32) -> u32 {
    if cfg!(debug_assertions) { full / 8 } else { full }
}
