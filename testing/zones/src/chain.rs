//! One ledger with its blocks, which its voters certify as they are made.

use crate::fixtures::{GOVERNOR, key};
use kanjo_ledger::block::{genesis_block, membership_proof, roots};
use kanjo_ledger::{BlockContext, Ledger, prepare_value, verify_one};
use kanjo_proof::merkle::Frontier;
use kanjo_proof::{MembershipProof, SignedHeader, StateTree};
use kanjo_types::block::vote_digest;
use kanjo_types::membership::MembershipChange;
use kanjo_types::record::RowKey;
use kanjo_types::stored::{Block, Entry, Location, Row};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{
    Certificate, ChainId, Genesis, Hash, Header, KeySignature, Membership, Operation, Record,
    ResultCode, SignedTransaction, Table, TransactionBody, UserId, Vote, WalletId,
};

/// A signing user and the name of its single key.
pub type Signer<'a> = (UserId, &'a str);

/// A ledger and its history.
pub struct Chain {
    /// The genesis. Its voters and users have the [`key`]s of their names.
    pub genesis: Genesis,
    /// The state after the last block.
    pub ledger: Ledger,
    /// All blocks, from height 0.
    pub blocks: Vec<Block>,
    /// The proofs of all epochs after the first.
    pub steps: Vec<MembershipProof>,
    /// The time of the next block. Only the caller advances it.
    pub time_ms: u64,
    /// A planted bug: how far the time that transactions see lags behind that of their block.
    pub execution_lag_ms: u64,
    pub(crate) trees: StateTree,
    history: Frontier,
    salt: u64,
}

/// Certifies `header` with the first `count` voters of `membership`.
#[must_use]
pub fn certify(header: Header, membership: &Membership, count: u16) -> SignedHeader {
    let (epoch, answer) = (membership.epoch, Hash::ZERO);
    let digest = vote_digest(epoch, header.height, &header.hash(), &answer);
    let votes = membership.voters().take(count.into()).map(|(voter, member)| Vote {
        voter,
        answer,
        signature: key(&member.certificate.name).sign(&digest),
    });
    SignedHeader { header, certificate: Certificate { epoch, votes: votes.collect() } }
}

impl Chain {
    /// Starts a ledger.
    #[must_use]
    pub fn new(genesis: Genesis) -> Self {
        genesis.check().expect("a valid genesis");
        let (block, ledger, trees) = genesis_block(&genesis);
        let (time_ms, history) = (genesis.time_ms, Frontier::default());
        let (blocks, steps) = (Vec::new(), Vec::new());
        let mut chain = Self {
            genesis,
            ledger,
            blocks,
            steps,
            time_ms,
            trees,
            history,
            salt: 0,
            execution_lag_ms: 0,
        };
        chain.append(block, &Membership::from_genesis(&chain.genesis));
        chain
    }

    /// Returns the chain id.
    #[must_use]
    pub fn id(&self) -> ChainId {
        self.ledger.chain()
    }

    /// Returns the id of a user of the genesis.
    #[must_use]
    pub fn user(&self, name: &str) -> UserId {
        let user = self.genesis.users.iter().find(|user| user.name == name);
        UserId::derive(self.id(), &user.expect("a user of the genesis").access, 0)
    }

    /// Returns wallet 0 of a user of the genesis.
    #[must_use]
    pub fn wallet(&self, name: &str) -> WalletId {
        WalletId::derive(self.id(), self.user(name), 0)
    }

    /// Returns the latest version of an auxiliary row.
    #[must_use]
    pub fn record(&self, table: Table, key: RowKey) -> Option<&Record> {
        self.ledger.auxiliary(table).get(&key).map(|row| &row.record)
    }

    /// Returns the last header with its certificate.
    #[must_use]
    pub fn head(&self) -> SignedHeader {
        let Block { header, certificate, .. } = self.blocks.last().expect("a genesis block");
        SignedHeader { header: header.clone(), certificate: certificate.clone() }
    }

    /// Signs a transaction. The first signer is its author, and the others become its parties.
    pub fn sign(
        &mut self,
        signers: &[Signer<'_>],
        operations: Vec<Operation>,
    ) -> SignedTransaction {
        self.sign_version(TransactionBody::version_for(&operations), signers, operations)
    }

    pub(crate) fn sign_version(
        &mut self,
        version: u8,
        signers: &[Signer<'_>],
        mut operations: Vec<Operation>,
    ) -> SignedTransaction {
        let (author, parties) = signers.split_first().expect("an author");
        let mut parties = parties.to_vec();
        parties.sort_unstable();
        if !parties.is_empty() {
            let users = parties.iter().map(|(user, _)| *user).collect();
            operations.insert(0, Operation::Parties { users });
        }
        self.salt += 1;
        let body = TransactionBody {
            version,
            chain: self.id(),
            author: author.0,
            valid_until_ms: self.time_ms + self.genesis.rules.replay_window_ms / 2,
            salt: self.salt,
            operations,
            idempotency_key: None,
        };
        let (digest, keys) = (body.id().0, std::iter::once(author).chain(&parties));
        let sign =
            |(at, (_, name)): (u8, &Signer<'_>)| KeySignature::new(at, key(name).sign(&digest));
        SignedTransaction { signatures: (0..).zip(keys).map(sign).collect(), body }
    }

    /// Executes the due timers and `transactions` in one block. If all are refused and no timer is
    /// due, the block is empty, and only advances the time.
    pub fn block(
        &mut self,
        transactions: &[SignedTransaction],
    ) -> Vec<Result<Entry, RefusalError>> {
        let (parent, voters) = (self.head().header, self.ledger.membership().clone());
        assert!(self.time_ms >= parent.time_ms, "time does not go back");
        let context = BlockContext { height: parent.height + 1, time_ms: self.time_ms };
        self.ledger.state_mut().begin_block(context);
        let mut entries = self.ledger.run_timers(context);
        let mut outcomes = Vec::new();
        for transaction in transactions {
            let position = u32::try_from(entries.len()).expect("a small block");
            let context = BlockContext { time_ms: self.time_ms - self.execution_lag_ms, ..context };
            let outcome = self.execute(context, position, transaction);
            entries.extend(outcome.clone());
            outcomes.push(outcome);
        }
        let position = u32::try_from(entries.len()).expect("a small block");
        entries.extend(self.ledger.send_packets(context, position));
        let (roots, effects) = (roots(&entries), self.ledger.state_mut().end_block());
        self.trees.update(&effects.leaves);
        let header = Header {
            time_ms: self.time_ms,
            transactions: u32::try_from(entries.len()).expect("a small block"),
            transactions_root: roots.transactions,
            receipts_root: roots.receipts,
            state_root: self.trees.root(),
            membership_hash: parent.next_membership_hash(self.ledger.membership()),
            fees: effects.fees,
            supply: effects.supply,
            ..Header::empty(&parent, parent.hash(), self.history.root(), 0)
        };
        let certificate = Certificate::no_votes();
        self.append(Block { header, certificate, entries, genesis_rows: Vec::new() }, &voters);
        outcomes
    }

    fn execute(
        &mut self,
        context: BlockContext,
        position: u32,
        transaction: &SignedTransaction,
    ) -> Result<Entry, RefusalError> {
        let prepared = prepare_value(transaction, self.id())?;
        let mut verified = verify_one(prepared, self.ledger.author_keys(transaction))?;
        let hash =
            |height| Some((height, self.blocks.get(usize::try_from(height).ok()?)?.header.hash()));
        let headers = verified.required_header_heights().into_iter().filter_map(hash).collect();
        verified.set_headers(headers);
        self.ledger.execute(context, position, &verified)
    }

    fn append(&mut self, mut block: Block, voters: &Membership) {
        block.certificate =
            certify(block.header.clone(), voters, voters.quorum().signers).certificate;
        self.history.push(block.header.hash());
        self.steps.extend(membership_proof(&block));
        self.blocks.push(block);
    }

    /// Executes one transaction of users of the genesis in a block of its own.
    ///
    /// # Errors
    /// The refusal, if it was not recorded.
    pub fn run(
        &mut self,
        names: &[&str],
        operations: Vec<Operation>,
    ) -> Result<Entry, RefusalError> {
        let signers: Vec<Signer<'_>> = names.iter().map(|name| (self.user(name), *name)).collect();
        let transaction = self.sign(&signers, operations);
        self.block(&[transaction]).pop().expect("one outcome")
    }

    /// Like [`Chain::run`] for one operation of one user, which must succeed.
    #[track_caller]
    pub fn run_ok(&mut self, name: &str, operation: Operation) -> Entry {
        let entry = self.run(&[name], vec![operation]).expect("not refused");
        assert_eq!(entry.result, ResultCode::Ok);
        entry
    }

    /// Starts an epoch with the same voters. The next block is the first that it certifies.
    pub fn next_epoch(&mut self) {
        let change = MembershipChange::SetFloor { floor: None, reason: String::new() };
        self.run_ok(GOVERNOR, Operation::ChangeMembership { change });
    }

    /// Installs rows that no transaction wrote, as corrupt voters or a bug could. The next block
    /// certifies them.
    pub fn overwrite(&mut self, records: impl IntoIterator<Item = Record>) {
        let row = |record: Record| Row {
            hash: record.hash(),
            record,
            previous_at: Location::default(),
            implied: false,
            retired: None,
        };
        let SignedHeader { header, certificate } = self.head();
        let genesis_rows = records.into_iter().map(row).collect();
        let block = Block { header, certificate, entries: Vec::new(), genesis_rows };
        self.ledger.state_mut().redo(&block);
        self.trees.update(&self.ledger.state_mut().take_leaves());
    }

    /// Appends blocks that were executed and certified elsewhere.
    pub fn follow<'a>(&mut self, blocks: impl IntoIterator<Item = &'a Block>) {
        for block in blocks {
            self.ledger.state_mut().redo(block);
            self.history.push(block.header.hash());
            self.steps.extend(membership_proof(block));
            self.blocks.push(block.clone());
            self.time_ms = block.header.time_ms;
        }
        self.trees.update(&self.ledger.state_mut().take_leaves());
    }

    /// Returns the same ledger as it was after the block at `height`, to continue it differently.
    #[must_use]
    pub fn fork(&self, height: u64) -> Self {
        let mut fork = Self::new(self.genesis.clone());
        fork.follow(self.blocks.iter().skip(1).take_while(|it| it.header.height <= height));
        fork.salt = self.salt + (1 << 32);
        fork
    }
}
