//! A minimal ledger that produces consistent stored blocks. It tracks balances, versions and hash
//! links but not permissions, which is enough to test the block format.
#![allow(dead_code, missing_docs, reason = "each test file uses a part of it")]

use kanjo_types::access::{Access, PublicKey};
use kanjo_types::block::{Certificate, Header, SupplyChange, TokenAmount, Vote};
use kanjo_types::codec;
use kanjo_types::journal::{
    Account, AccountPair, Item, Posting, PostingIndex, PostingKind, StateJournal,
};
use kanjo_types::record::auxiliary::{Links, PendingRecord, PendingStatus};
use kanjo_types::record::{
    Record, SpentState, StateExtra, TokenRecord, TransactionRecord, UserRecord, WalletRecord,
    WalletStateRecord,
};
use kanjo_types::split::{Portion, SplitPart};
use kanjo_types::stored::{Block, Entry, ImpliedKeys, Location, Row, spent_states};
use kanjo_types::transaction::{
    CreateToken, LEDGER, Operation, Reserve, SignedTransaction, Split, TransactionBody,
};
use kanjo_types::{
    Amount, ChainId, Hash, KeySignature, PendingId, ResultCode, TokenId, UserId, WalletId,
};
use std::collections::BTreeMap;

pub const CHAIN: ChainId = ChainId(Hash([0xcc; 32]));
type StateKey = (WalletId, TokenId);

pub const START_MS: u64 = 1_767_225_600_000;

/// The current version of a row, with its location and the record hash of the creating transaction.
#[derive(Clone)]
struct StoredRow {
    record: Record,
    version: u64,
    hash: Hash,
    made_at: Location,
    made_by: Hash,
}

/// Rows, keyed by the canonical encoding of their table and key.
#[derive(Default)]
pub struct Ledger {
    rows: BTreeMap<Vec<u8>, StoredRow>,
    height: u64,
    tokens: u32,
    last_header: Hash,
}

pub fn user(n: u8) -> UserId {
    UserId([n; 16])
}

pub fn wallet(n: u8) -> WalletId {
    WalletId([0x80 | n; 16])
}

pub fn key(n: u8) -> Access {
    Access::Single(PublicKey::Ed25519([n; 32]))
}

/// Returns the id of the `n`-th pending payment. This ledger numbers them sequentially.
pub fn pending(n: u8) -> PendingId {
    PendingId([n; 16])
}

pub fn reserve(token: u32, from: u8, to: u8, amount: u128) -> Operation {
    Operation::Reserve(Reserve {
        token: TokenId(token),
        from: wallet(from),
        to: wallet(to),
        amount: Amount(amount),
        expires_ms: START_MS,
        agent: None,
        linked: false,
        reference: String::new(),
        tolerance: Amount::ZERO,
    })
}

pub fn expire(n: u8) -> Operation {
    Operation::ExpirePending { pending: pending(n) }
}

/// Returns a split that pays one unit to each wallet.
pub fn split(token: u32, from: u8, to: &[u8]) -> Operation {
    let part = |n: &u8| SplitPart { to: wallet(*n), portion: Portion::Amount(Amount(1)) };
    let (token, from, parts) = (TokenId(token), wallet(from), to.iter().map(part).collect());
    Operation::Split(Split { token, from, amount: None, parts, reference: String::new() })
}

pub fn pay(token: u32, from: u8, to: u8, amount: u128, reference: &str) -> Operation {
    Operation::Transfer {
        token: TokenId(token),
        from: wallet(from),
        to: wallet(to),
        amount: Amount(amount),
        reference: reference.to_owned(),
    }
}

fn map_key(record: &Record) -> Vec<u8> {
    codec::to_bytes(&record.table_and_key().expect("a row"))
}

fn state_of(wallet: WalletId, token: TokenId) -> Record {
    Record::WalletState(WalletStateRecord {
        wallet,
        token,
        version: 0,
        balance: Amount::ZERO,
        extra: None,
        previous: Hash::ZERO,
        transaction: Hash::ZERO,
        wallet_record: Hash([wallet.0[0]; 32]),
        journal: Hash::ZERO,
    })
}

fn set_links(record: &mut Record, new_version: u64, new_previous: Hash, new_transaction: Hash) {
    let (version, previous, transaction) = match record {
        Record::User(r) => (&mut r.version, &mut r.previous, &mut r.transaction),
        Record::Wallet(r) => (&mut r.version, &mut r.previous, &mut r.transaction),
        Record::Token(r) => (&mut r.version, &mut r.previous, &mut r.transaction),
        Record::WalletState(r) => (&mut r.version, &mut r.previous, &mut r.transaction),
        Record::Transaction(_) => panic!("transactions are no rows"),
        other => {
            let links = other.links_mut().expect("links");
            (&mut links.version, &mut links.previous, &mut links.transaction)
        }
    };
    *version = new_version;
    *previous = new_previous;
    *transaction = new_transaction;
}

impl Ledger {
    /// Creates block 0: users 1 … 4 with wallets 1 … 4, token 1, and funds in wallets 1 and 2.
    pub fn genesis() -> (Self, Block) {
        let mut ledger = Self::default();
        let token = Self::token_record(TokenId(1), "JPY", "Japanese yen", 0, user(1));
        let mut records: Vec<Record> =
            (1..=4).map(|n| Self::user_record(user(n), key(n))).collect();
        records.push(token);
        records.extend((1..=4).map(|n| Self::wallet_record(wallet(n), user(n), 0)));
        for n in [1, 2] {
            let Record::WalletState(mut state) = state_of(wallet(n), TokenId(1)) else { continue };
            state.balance = Amount(1_000_000);
            records.push(Record::WalletState(state));
        }
        ledger.tokens = 1;
        let at = Location::default();
        let genesis_rows =
            records.into_iter().map(|record| ledger.put(record, CHAIN.0, at)).collect();
        let block = ledger.block(vec![], genesis_rows);
        (ledger, block)
    }

    fn user_record(id: UserId, access: Access) -> Record {
        let (previous, transaction) = (Hash::ZERO, Hash::ZERO);
        Record::User(UserRecord { id, version: 0, access, sponsor: id, previous, transaction })
    }

    fn wallet_record(id: WalletId, owner: UserId, number: u64) -> Record {
        let (previous, transaction, owner_record) =
            (Hash::ZERO, Hash::ZERO, Hash([owner.0[0]; 32]));
        let version = 0;
        let record =
            WalletRecord { id, version, owner, number, previous, transaction, owner_record };
        Record::Wallet(record)
    }

    fn token_record(id: TokenId, symbol: &str, name: &str, decimals: u8, issuer: UserId) -> Record {
        Record::Token(Box::new(TokenRecord {
            id,
            version: 0,
            symbol: symbol.to_owned(),
            name: name.to_owned(),
            decimals,
            issuer,
            issued: Amount(2_000_000),
            redeemed: Amount::ZERO,
            rules: None,
            previous: Hash::ZERO,
            transaction: Hash::ZERO,
            issuer_record: Hash([issuer.0[0]; 32]),
        }))
    }

    /// Stores the next version of a row.
    fn put(&mut self, mut record: Record, transaction: Hash, at: Location) -> Row {
        let map_key = map_key(&record);
        let (version, previous, previous_at) = match self.rows.get(&map_key) {
            Some(stored) => (stored.version + 1, stored.hash, stored.made_at),
            None => (1, Hash::ZERO, Location::default()),
        };
        set_links(&mut record, version, previous, transaction);
        let hash = record.hash();
        let (made_at, made_by, copy) = (at, transaction, record.clone());
        self.rows.insert(map_key, StoredRow { record: copy, version, hash, made_at, made_by });
        Row { record, hash, previous_at, implied: false, retired: None }
    }

    fn current(&self, fallback: Record) -> Record {
        self.rows.get(&map_key(&fallback)).map_or(fallback, |stored| stored.record.clone())
    }

    fn block(&mut self, entries: Vec<Entry>, genesis_rows: Vec<Row>) -> Block {
        let height = self.height;
        let change = SupplyChange { token: TokenId(1), issued: Amount(9), redeemed: Amount(3) };
        let header = Header {
            version: 1,
            chain: CHAIN,
            height,
            parents: if height == 0 { vec![] } else { vec![self.last_header] },
            time_ms: START_MS + height,
            producer: 1,
            transactions: u32::try_from(entries.len()).expect("few"),
            transactions_root: Hash([1; 32]),
            receipts_root: Hash([2; 32]),
            state_root: Hash([3; 32]),
            history_root: Hash([4; 32]),
            membership_hash: Hash::ZERO,
            fees: vec![TokenAmount { token: TokenId(1), amount: Amount(height.into()) }],
            supply: if height.is_multiple_of(2) { vec![] } else { vec![change] },
            sub_blocks: Vec::new(),
        };
        let votes = (0..3)
            .map(|voter| Vote { voter, answer: Hash([5; 32]), signature: [0x55; 64] })
            .collect();
        self.last_header = header.hash();
        self.height += 1;
        Block { header, certificate: Certificate { epoch: 0, votes }, entries, genesis_rows }
    }

    /// Skips ahead to a greater height.
    pub fn skip_to(&mut self, height: u64) {
        assert!(height >= self.height);
        self.height = height;
    }

    /// Builds the next block from these transactions. A transaction whose operations cannot all
    /// succeed is recorded as failed.
    pub fn next(&mut self, transactions: Vec<Vec<Operation>>) -> Block {
        let entries = transactions.into_iter().zip(0..);
        let entries = entries.map(|(operations, at)| self.entry(operations, at)).collect();
        self.block(entries, vec![])
    }

    fn entry(&mut self, operations: Vec<Operation>, position: u32) -> Entry {
        let is_system = matches!(operations.first(), Some(Operation::ExpirePending { .. }));
        let body = TransactionBody {
            version: 1,
            chain: CHAIN,
            author: if is_system { LEDGER } else { user(1) },
            valid_until_ms: START_MS + 60_000,
            salt: self.height * 1_000 + u64::from(position),
            operations,
            idempotency_key: None,
        };
        let signature = KeySignature::new(0, [0x66; 64]);
        let signatures = if is_system { vec![] } else { vec![signature] };
        let signed = SignedTransaction { body, signatures };
        let operations = &signed.body.operations;
        let outcome = WriteSet::execute(self, operations);
        let (spent, implied) = match &outcome {
            Ok(writes) => self.spent(operations, writes),
            Err(_) => (vec![], vec![]),
        };
        let record = Record::Transaction(Box::new(TransactionRecord {
            id: signed.body.id(),
            witness: signed.witness(),
            height: self.height,
            position,
            time_ms: START_MS + self.height,
            author_record: if is_system { Hash::ZERO } else { Hash([0xa0; 32]) },
            spent,
        }));
        let hash = record.hash();
        let Record::Transaction(record) = record else { panic!("a transaction") };
        let at = Location { height: self.height, position };
        let postings = outcome.as_ref().map_or(&[][..], |writes| &writes.postings);
        let stored_postings = postings.iter().filter(|it| !it.is_implied()).cloned().collect();
        let (result, failed_operation, rows) = match outcome {
            Ok(mut writes) => {
                let index = PostingIndex::new(&writes.postings);
                for state in &mut writes.states {
                    state.journal = StateJournal::new(&record, &index, state.key()).hash();
                }
                drop(index);
                (ResultCode::Ok, None, self.commit(writes, &implied, hash, at))
            }
            Err(failed) => (ResultCode::InsufficientFunds, Some(failed), vec![]),
        };
        let raw = codec::to_bytes(&signed).into();
        Entry { raw, record: *record, hash, result, failed_operation, rows, stored_postings }
    }

    /// Stores new versions of all rows in the write set.
    fn commit(&mut self, writes: WriteSet, implied: &[bool], hash: Hash, at: Location) -> Vec<Row> {
        let others = writes.others.into_iter().map(|record| self.put(record, hash, at));
        let mut rows: Vec<Row> = others.collect();
        for (state, implied) in writes.states.into_iter().zip(implied) {
            let row = self.put(Record::WalletState(state), hash, at);
            rows.push(Row { implied: *implied, ..row });
        }
        rows
    }

    /// Returns the spent states with their creating transactions, and for each changed state
    /// whether the operations imply its key.
    fn spent(&self, operations: &[Operation], writes: &WriteSet) -> (Vec<SpentState>, Vec<bool>) {
        let mut walk = ImpliedKeys::new(operations);
        let keys = || writes.states.iter().map(|state| (state.wallet, state.token));
        let implied: Vec<bool> = keys().map(|key| walk.is_next(key)).collect();
        let short = writes.states.iter().zip(&implied);
        let short = short.map(|(state, implied)| *implied && state.extra.is_none());
        let spent = spent_states(operations, keys().zip(short)).into_iter();
        let found =
            spent.filter_map(|(wallet, token)| self.rows.get(&map_key(&state_of(wallet, token))));
        let spent = found.map(|row| SpentState { state: row.hash, transaction: row.made_by });
        (spent.collect(), implied)
    }

    fn made_by(&self, operation: &Operation, earlier: usize) -> Record {
        match operation {
            Operation::CreateUser { access, number } => {
                let id = UserId::derive(CHAIN, access, *number);
                self.current(Self::user_record(id, access.clone()))
            }
            Operation::RotateKeys { user, access } => {
                let mut record = self.current(Self::user_record(*user, access.clone()));
                if let Record::User(user) = &mut record {
                    user.access = access.clone();
                }
                record
            }
            Operation::CreateWallet { owner, number } => {
                let id = WalletId::derive(CHAIN, *owner, *number);
                self.current(Self::wallet_record(id, *owner, *number))
            }
            Operation::CreateToken(CreateToken { symbol, name, decimals, issuer, .. }) => {
                let number = u32::try_from(earlier).expect("few") + 100 * self.height_32();
                Self::token_record(TokenId(self.tokens + number), symbol, name, *decimals, *issuer)
            }
            _ => panic!("moves money"),
        }
    }

    fn height_32(&self) -> u32 {
        u32::try_from(self.height).expect("few blocks")
    }
}

/// The uncommitted changes of a transaction, in the order of the block format.
#[derive(Default)]
struct WriteSet {
    others: Vec<Record>,
    states: Vec<WalletStateRecord>,
    postings: Vec<Posting>,
}

impl WriteSet {
    /// Executes the operations, or returns the index of the first that fails.
    fn execute(ledger: &Ledger, operations: &[Operation]) -> Result<Self, u32> {
        let mut writes = Self::default();
        for (operation, at) in operations.iter().zip(0u32..) {
            let earlier = writes.postings.len();
            writes.postings.extend(Posting::implied_by(at, operation));
            writes.apply(ledger, operation).ok_or(at)?;
            writes.postings[earlier..].iter_mut().for_each(|posting| posting.operation = at);
        }
        Ok(writes)
    }

    fn state(&mut self, ledger: &Ledger, key: StateKey) -> &mut WalletStateRecord {
        let found = self.states.iter().position(|state| (state.wallet, state.token) == key);
        let position = found.unwrap_or_else(|| {
            if let Record::WalletState(state) = ledger.current(state_of(key.0, key.1)) {
                self.states.push(state);
            }
            self.states.len() - 1
        });
        &mut self.states[position]
    }

    fn debit(&mut self, ledger: &Ledger, key: StateKey, amount: Amount) -> Option<()> {
        let state = self.state(ledger, key);
        state.balance = state.balance.checked_sub(amount)?;
        Some(())
    }

    fn credit(&mut self, ledger: &Ledger, key: StateKey, amount: Amount) -> Option<()> {
        let state = self.state(ledger, key);
        state.balance = state.balance.checked_add(amount)?;
        Some(())
    }

    /// Modifies the extra amounts of a wallet state, such as its reserved funds.
    fn update_extra(&mut self, ledger: &Ledger, key: StateKey, change: impl Fn(&mut StateExtra)) {
        let state = self.state(ledger, key);
        let mut extra = state.extra();
        change(&mut extra);
        state.extra = extra.canonical();
    }

    fn apply(&mut self, ledger: &Ledger, operation: &Operation) -> Option<()> {
        match operation {
            Operation::Issue { token, to, amount } => self.credit(ledger, (*to, *token), *amount),
            Operation::Redeem { token, from, amount } => {
                self.debit(ledger, (*from, *token), *amount)
            }
            Operation::Transfer { token, from, to, amount, .. } => {
                self.debit(ledger, (*from, *token), *amount)?;
                self.credit(ledger, (*to, *token), *amount)
            }
            Operation::Split(Split { token, from, parts, .. }) => {
                for SplitPart { to, .. } in parts {
                    self.debit(ledger, (*from, *token), Amount(1))?;
                    self.credit(ledger, (*to, *token), Amount(1))?;
                    let accounts = AccountPair::balances(*from, *to);
                    self.postings.push(Posting::new(
                        PostingKind::Split,
                        *token,
                        accounts,
                        Amount(1),
                    ));
                }
                Some(())
            }
            Operation::Reserve(_) => self.reserve(ledger, operation),
            Operation::ExpirePending { pending } => self.expire(ledger, *pending),
            _ => {
                self.others.push(ledger.made_by(operation, self.others.len()));
                Some(())
            }
        }
    }

    fn reserve(&mut self, ledger: &Ledger, operation: &Operation) -> Option<()> {
        let Operation::Reserve(Reserve { token, from, to, amount, expires_ms, reference, .. }) =
            operation
        else {
            return None;
        };
        self.debit(ledger, (*from, *token), *amount)?;
        self.update_extra(ledger, (*from, *token), |extra| extra.reserved.0 += amount.0);
        // Assign the next free number.
        let is_pending = |record: &Record| matches!(record, Record::Pending(_));
        let before = ledger.rows.values().filter(|stored| is_pending(&stored.record)).count();
        let here = self.others.iter().filter(|record| is_pending(record)).count();
        let id = pending(u8::try_from(before + here + 1).ok()?);
        let accounts = AccountPair { from: Account::Balance(*from), to: Account::Reserved(*from) };
        let hold = Posting::new(PostingKind::Hold, *token, accounts, *amount);
        self.postings.push(hold.with_item(Item::Pending(id)));
        self.others.push(Record::Pending(Box::new(PendingRecord {
            id,
            links: Links::default(),
            token: *token,
            from: *from,
            to: *to,
            amount: *amount,
            fee: Amount::ZERO,
            created_ms: START_MS,
            expires_ms: *expires_ms,
            agent: None,
            chain: id,
            members: vec![],
            reference: reference.clone(),
            status: PendingStatus::Open,
            tolerance: Amount::ZERO,
            captured: Amount::ZERO,
            fee_paid: Amount::ZERO,
            counted: Amount::ZERO,
            counted_ms: 0,
            changes: 0,
            disputed: false,
            taken: Amount::ZERO,
        })));
        Some(())
    }

    fn expire(&mut self, ledger: &Ledger, id: PendingId) -> Option<()> {
        let mut found = ledger.rows.values().find_map(|stored| match &stored.record {
            Record::Pending(pending) if pending.id == id => Some(pending.clone()),
            _ => None,
        })?;
        let known = self.others.iter().any(|record| matches!(record, Record::Pending(_)));
        if found.status != PendingStatus::Open || known {
            return None;
        }
        let (key, amount) = ((found.from, found.token), found.amount);
        self.update_extra(ledger, key, |extra| extra.reserved.0 -= amount.0);
        self.credit(ledger, key, amount)?;
        let accounts =
            AccountPair { from: Account::Reserved(found.from), to: Account::Balance(found.from) };
        let expiry = Posting::new(PostingKind::Expiry, found.token, accounts, amount);
        self.postings.push(expiry.with_item(Item::Pending(id)));
        found.status = PendingStatus::Expired;
        self.others.push(Record::Pending(found));
        Some(())
    }
}
