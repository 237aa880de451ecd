//! A financial zone and a business zone with their tokens and users.

use kanjo_ledger::ops::money::reversal::inclusion;
use kanjo_proof::account_statement::StatementVersion;
use kanjo_proof::merkle;
use kanjo_proof::payment::PaymentEvidence;
use kanjo_proof::proof::ProvenReceipt;
use kanjo_types::books::ImportedEntry;
use kanjo_types::genesis::{GENESIS_VERSION, Genesis};
use kanjo_types::interbank::{InterbankRecord, InterbankTerms, SettlementMode};
use kanjo_types::interest::{DayCount, InterestPeriod, InterestTerms, Rounding};
use kanjo_types::journal::{self, PostingIndex, StateJournal};
use kanjo_types::money::{
    ActionRequest, AdminAction, Direction, FreezeTarget, Leg, Reason, ReversalEvidence,
};
use kanjo_types::policy::{ClassLimits, ClawbackPolicy, Fee, ReversalRule};
use kanjo_types::record::{RowKey, StateExtra};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::{CreateToken, PayInterest, Refund, RefusalError};
use kanjo_types::zone::binding::{
    BindingRecord, MirrorBalance, mirror_user, mirror_wallet, zone_wallet,
};
use kanjo_types::zone::order::{BindingId, Payee, ZoneOperation};
use kanjo_types::{
    Access, Amount, ClientId, Date, Operation, PaymentId, Policy, Record, ResultCode,
    SignedTransaction, Table, TokenId, UserId, WalletId, codec,
};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, genesis, key};
use std::ops::{Index, IndexMut};

/// The financial zone's token without rules.
pub const PLAIN: TokenId = TokenId(1);
/// The financial zone's token with freezes, reversals, limits and a fee of 2.
pub const YEN: TokenId = TokenId(2);
/// The business zone's token without rules.
pub const GOODS: TokenId = TokenId(1);
/// The business zone's token with the same rules as [`YEN`].
pub const TICKET: TokenId = TokenId(2);
/// The users of the financial zone, besides the bank and the relayer.
pub const HOLDERS: [&str; 4] = ["ann", "bob", "cat", "dan"];
/// The business zone's own user, who holds its tokens.
pub const MAKER: &str = "maker";
/// What each holder has of each token at first.
pub const FUNDS: u128 = 10_000;
/// The fee for a payment in [`YEN`] or [`TICKET`].
pub const FEE: u128 = 2;
/// How many of a user's successive keys are tried. A corrupt zone can set keys that nobody has.
const ROTATIONS_MAX: u64 = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    Financial,
    Business,
}
pub use Side::{Business, Financial};

impl Side {
    pub fn peer(self) -> Self {
        if self == Financial { Business } else { Financial }
    }
}

pub struct Economy {
    pub fz: Chain,
    pub bz: Chain,
}

impl Index<Side> for Economy {
    type Output = Chain;

    fn index(&self, side: Side) -> &Chain {
        if side == Financial { &self.fz } else { &self.bz }
    }
}

impl IndexMut<Side> for Economy {
    fn index_mut(&mut self, side: Side) -> &mut Chain {
        if side == Financial { &mut self.fz } else { &mut self.bz }
    }
}

/// Returns the mirror of a token. The order is reversed, so that no token has one id in both zones.
pub fn mirror_of(token: TokenId) -> TokenId {
    TokenId(5 - token.0)
}

pub fn zone(operation: ZoneOperation) -> Operation {
    Operation::Zone { operation: Box::new(operation) }
}

pub fn reason() -> Reason {
    Reason { code: "TEST".to_owned(), reference: String::new() }
}

pub fn action(action: AdminAction) -> Operation {
    let request = Box::new(ActionRequest { action, reason: reason(), expires_ms: 0 });
    Operation::Action { request, evidence: Vec::new() }
}

/// Returns the operation that proposes an action, with an hour for further approvals.
pub fn proposal(chain: &Chain, action: AdminAction) -> Operation {
    let expires_ms = chain.time_ms + 3_600_000;
    let request = Box::new(ActionRequest { action, reason: reason(), expires_ms });
    Operation::Action { request, evidence: Vec::new() }
}

pub fn unfreeze(chain: &Chain, token: TokenId, target: FreezeTarget) -> Operation {
    let oldest = match chain.record(Table::Freezes, RowKey::freeze(token, target)) {
        Some(Record::Freeze(record)) => record.freezes.first().map(|it| it.action),
        _ => None,
    };
    action(AdminAction::Unfreeze { token, target, freeze: oldest.unwrap_or_default() })
}

pub fn freeze(token: TokenId, target: FreezeTarget, direction: Direction) -> Operation {
    action(AdminAction::Freeze { token, target, direction, until_ms: None })
}

pub fn transfer(token: TokenId, from: WalletId, to: WalletId, amount: u128) -> Operation {
    Operation::Transfer { token, from, to, amount: Amount(amount), reference: String::new() }
}

pub fn leg(token: TokenId, from: WalletId, to: WalletId, amount: u128) -> Leg {
    Leg { token, from, to, amount: Amount(amount), reference: String::new() }
}

/// Returns the operation that puts a wallet into a class and on or off the allow-list.
pub fn terms(token: TokenId, wallet: WalletId, approved: bool, class: u8) -> Operation {
    let (credit, floor) = (Amount::ZERO, Amount::ZERO);
    action(AdminAction::SetTerms { token, wallet, approved, class, credit, floor })
}

/// Returns the operation that opens a token's books, in UTC.
pub fn open_books(token: TokenId) -> Operation {
    let (time_zone, default_category) = ("UTC0".to_owned(), "liabilities".to_owned());
    Operation::OpenBooks { token, time_zone, default_category }
}

pub fn yesterday(chain: &Chain) -> Date {
    let days = i32::try_from(chain.time_ms / 86_400_000).unwrap();
    "1969-12-31".parse::<Date>().unwrap().plus_days(days).unwrap()
}

/// Returns the operation that pays or charges a wallet `amount` as yesterday's interest.
pub fn interest(
    chain: &Chain,
    token: TokenId,
    (wallet, side): (WalletId, journal::Side),
    counterparty: WalletId,
    amount: u128,
) -> Operation {
    let period = InterestPeriod { first: yesterday(chain), last: yesterday(chain) };
    let (day_count, rounding) = (DayCount::Act365, Rounding::Down);
    let terms = InterestTerms { period, rate_ppm: 10_000, day_count, rounding };
    let (amount, height) = (Amount(amount), chain.head().header.height);
    Operation::PayInterest(PayInterest { token, wallet, side, counterparty, terms, amount, height })
}

/// Returns the operation that imports an entry of yesterday for each of `sides`.
pub fn import(
    chain: &Chain,
    token: TokenId,
    wallet: WalletId,
    sides: &[journal::Side],
    amount: u128,
) -> Operation {
    let (date, amount) = (yesterday(chain), Amount(amount));
    let entry = |&side| ImportedEntry { date, side, amount, reference: String::new() };
    Operation::ImportEntries {
        token,
        wallet,
        entries: sides.iter().map(entry).collect(),
        import: 1,
    }
}

pub fn set_bank(wallet: WalletId, token: TokenId) -> Operation {
    Operation::SetBank { wallet, tokens: vec![token] }
}

/// Returns the keys that a user has after `rotations` rotations, and their name.
pub fn keys_of(name: &str, rotations: u64) -> (Access, String) {
    let name = if rotations == 0 { name.to_owned() } else { format!("{name}#{rotations}") };
    (Access::Single(key(&name).public()), name)
}

pub fn rows(chain: &Chain, table: Table) -> impl Iterator<Item = &Record> {
    (0..64).flat_map(move |at| chain.ledger.auxiliary(table).rows(at)).map(|row| &row.record)
}

/// Returns a wallet's balance and its other amounts.
pub fn state(chain: &Chain, wallet: WalletId, token: TokenId) -> (u128, StateExtra) {
    let row = chain.ledger.states().get(&(wallet, token));
    row.map_or_else(Default::default, |row| (row.balance.0, row.extra()))
}

pub fn inclusion_of(chain: &Chain, original: &Entry) -> ReversalEvidence {
    let block = |height: u64| &chain.blocks[usize::try_from(height).unwrap()];
    let at = block(original.record.height);
    inclusion::build(&at.header, &at.entries, original.record.position).unwrap()
}

/// Returns the operation that reverses a recorded transaction in `token`.
pub fn reversal(chain: &Chain, token: TokenId, original: &Entry) -> Operation {
    let evidence = inclusion_of(chain, original);
    let mut payments: Vec<_> = evidence.reversible(token).iter().map(|it| it.0.into()).collect();
    if payments.is_empty() {
        // The ledger then says why not.
        let posting = evidence.postings().into_keys().next().unwrap_or(0);
        payments.push(PaymentId { transaction: original.record.id, posting }.into());
    }
    with_evidence(chain, AdminAction::reversal(token, payments), original)
}

/// Returns the operation that reverses `amount` of one posting of a recorded transaction.
pub fn partial_reversal(
    chain: &Chain,
    original: &Entry,
    posting: usize,
    amount: u128,
) -> Operation {
    let token = original.postings().unwrap()[posting].token;
    let payment =
        PaymentId { transaction: original.record.id, posting: posting.try_into().unwrap() };
    let part = kanjo_types::money::PaymentPart { payment, amount: Some(Amount(amount)) };
    with_evidence(chain, AdminAction::reversal(token, vec![part]), original)
}

fn with_evidence(chain: &Chain, action: AdminAction, original: &Entry) -> Operation {
    let request = Box::new(ActionRequest { action, reason: reason(), expires_ms: 0 });
    Operation::Action { request, evidence: vec![inclusion_of(chain, original)] }
}

/// Returns the operation that refunds `amount` of one posting of a recorded transaction.
pub fn refund(chain: &Chain, original: &Entry, posting: usize, amount: u128) -> Operation {
    let (Entry { record, rows, .. }, postings) = (original, original.postings().unwrap());
    let paid = &postings[posting];
    let (token, from, to) = (paid.token, paid.to.wallet().unwrap(), paid.from.party().unwrap());
    let ReversalEvidence { header, receipt, path, .. } = inclusion_of(chain, original);
    let index = rows.iter().position(|row| row.state().is_some_and(|it| it.key() == (from, token)));
    let (index, hashes) = (index.unwrap(), rows.iter().map(|row| row.hash).collect::<Vec<_>>());
    let evidence = codec::to_bytes(&PaymentEvidence {
        header,
        receipt: ProvenReceipt { receipt, position: record.position, path },
        index: index.try_into().unwrap(),
        path: merkle::inclusion(&hashes, index).unwrap(),
        version: StatementVersion {
            state: rows[index].state().unwrap().clone(),
            journal: StateJournal::new(record, &PostingIndex::new(&postings), (from, token)),
        },
    });
    let payment = PaymentId { transaction: record.id, posting: posting.try_into().unwrap() };
    let amount = Amount(amount);
    Operation::Refund(Refund {
        payment,
        token,
        from,
        to,
        amount,
        reference: String::new(),
        evidence,
    })
}

/// Returns the rules of [`YEN`] and [`TICKET`]. Only class 1 has limits.
pub fn policy(chain: &Chain) -> Policy {
    let limit = |amount| Some(Amount(amount));
    let limited =
        ClassLimits { max_balance: limit(12_000), max_payment: limit(200), max_day: limit(300) };
    Policy {
        freezable: true,
        reversal: Some(ReversalRule { window_ms: 86_400_000, clawback: ClawbackPolicy::Claim }),
        fee: Some(Fee::new(Amount(FEE), 0, chain.wallet(GOVERNOR))),
        classes: vec![ClassLimits::default(), limited],
        ..Policy::default()
    }
}

/// Creates the next token, and issues [`FUNDS`] to each holder.
pub fn create_token(chain: &mut Chain, symbol: &str, policy: Policy, holders: &[&str]) -> TokenId {
    let token = TokenId(u32::try_from(chain.ledger.tokens().len()).unwrap() + 1);
    let mut operations = vec![Operation::CreateToken(CreateToken {
        symbol: symbol.to_owned(),
        name: symbol.to_owned(),
        decimals: 0,
        issuer: chain.user(GOVERNOR),
        policy: Box::new(policy),
        grants: Vec::new(),
    })];
    let issue =
        |name: &&str| Operation::Issue { token, to: chain.wallet(name), amount: Amount(FUNDS) };
    operations.extend(holders.iter().map(issue));
    assert_eq!(chain.run(&[GOVERNOR], operations).unwrap().result, ResultCode::Ok);
    token
}

impl Economy {
    /// Registers the zones with each other, and allows and mirrors both tokens.
    pub fn new(voters: u16, slots: u32) -> Self {
        Self::with_genesis_version(GENESIS_VERSION, voters, slots)
    }

    pub fn with_genesis_version(version: u8, voters: u16, slots: u32) -> Self {
        let chain = |genesis| Chain::new(Genesis { version, ..genesis });
        let mut fz = chain(genesis("financial", voters, "PLAIN", &HOLDERS.map(|it| (it, FUNDS))));
        let mut bz = chain(genesis("retail", voters, "GOODS", &[(MAKER, FUNDS)]));
        let policies = (policy(&fz), policy(&bz));
        create_token(&mut fz, "YEN", policies.0, &HOLDERS);
        create_token(&mut bz, "TICKET", policies.1, &[MAKER]);
        fz.register(&bz, Some(slots));
        bz.register(&fz, Some(slots));
        let mut zones = Self { fz, bz };
        for (token, symbol) in [(YEN, "YEN"), (PLAIN, "PLAIN")] {
            zones.ok(Financial, &[GOVERNOR], zones.allow(token, true));
            zones.ok(Business, &[GOVERNOR], zones.mirror_token(token, symbol, 0, 100));
        }
        zones
    }

    /// Returns the id of the client that `side` keeps of its peer.
    pub fn client(&self, side: Side) -> ClientId {
        self[side].client_id(&self[side.peer()])
    }

    /// Returns the id that a user has on one side. In the business zone, a holder is its mirror.
    pub fn user(&self, side: Side, name: &str) -> UserId {
        match side {
            Business if HOLDERS.contains(&name) => mirror_user(self.fz.id(), self.fz.user(name)),
            _ => self[side].user(name),
        }
    }

    pub fn zone_wallet(&self, name: &str) -> WalletId {
        zone_wallet(self.fz.id(), self.client(Financial), self.fz.user(name))
    }

    pub fn mirror_wallet(&self, name: &str) -> WalletId {
        mirror_wallet(self.fz.id(), self.bz.id(), self.fz.user(name))
    }

    pub fn binding(&self, owner: UserId, token: TokenId) -> Option<&BindingRecord> {
        match self
            .fz
            .record(Table::Bindings, RowKey::binding(self.client(Financial), owner, token))?
        {
            Record::Binding(binding) => Some(binding),
            _ => None,
        }
    }

    pub fn mirror(&self, owner: UserId, token: TokenId) -> Option<MirrorBalance> {
        match self.bz.record(Table::Mirrors, RowKey::user(mirror_user(self.fz.id(), owner)))? {
            Record::Mirror(mirror) => mirror.balance(mirror_of(token)).copied(),
            _ => None,
        }
    }

    /// Signs with the keys that `side` currently knows for each user, or else with its first.
    pub fn sign(
        &mut self,
        side: Side,
        names: &[&str],
        operations: Vec<Operation>,
    ) -> SignedTransaction {
        let signer = |name: &&str| {
            let (user, users) = (self.user(side, name), self[side].ledger.users());
            let known = users.get(&user).map(|row| row.access.clone());
            let mut all = (0..ROTATIONS_MAX).map(|rotations| keys_of(name, rotations));
            let found = all.find(|(access, _)| known.as_ref() == Some(access));
            (user, found.unwrap_or_else(|| keys_of(name, 0)).1)
        };
        let signers: Vec<(UserId, String)> = names.iter().map(signer).collect();
        let signers: Vec<_> = signers.iter().map(|(user, key)| (*user, key.as_str())).collect();
        self[side].sign(&signers, operations)
    }

    pub fn run(
        &mut self,
        side: Side,
        names: &[&str],
        operation: Operation,
    ) -> Result<Entry, RefusalError> {
        let transaction = self.sign(side, names, vec![operation]);
        self[side].block(&[transaction]).pop().unwrap()
    }

    #[track_caller]
    pub fn code(&mut self, side: Side, names: &[&str], operation: Operation) -> ResultCode {
        self.run(side, names, operation).unwrap().result
    }

    #[track_caller]
    pub fn ok(&mut self, side: Side, names: &[&str], operation: Operation) -> Entry {
        let entry = self.run(side, names, operation).unwrap();
        assert_eq!(entry.result, ResultCode::Ok);
        entry
    }

    pub fn allow(&self, token: TokenId, allowed: bool) -> Operation {
        zone(ZoneOperation::Allow { client: self.client(Financial), token, allowed })
    }

    pub fn mirror_token(
        &self,
        origin: TokenId,
        symbol: &str,
        decimals: u8,
        wallets_max: u32,
    ) -> Operation {
        let (client, symbol, name) = (self.client(Business), symbol.to_owned(), symbol.to_owned());
        zone(ZoneOperation::MirrorToken { client, origin, symbol, name, decimals, wallets_max })
    }

    pub fn bind(&self, name: &str, token: TokenId) -> Operation {
        zone(ZoneOperation::Bind {
            client: self.client(Financial),
            token,
            home: self.fz.wallet(name),
        })
    }

    pub fn charge(&self, name: &str, token: TokenId, amount: u128) -> Operation {
        let (client, owner) = (self.client(Financial), self.fz.user(name));
        zone(ZoneOperation::Charge { client, token, owner, amount: Amount(amount) })
    }

    pub fn recall(&self, name: &str, token: TokenId, amount: Option<u128>) -> Operation {
        let (client, owner) = (self.client(Financial), self.fz.user(name));
        zone(ZoneOperation::Recall { client, token, owner, amount: amount.map(Amount) })
    }

    pub fn unbind(&self, name: &str, token: TokenId) -> Operation {
        let (client, owner) = (self.client(Financial), self.fz.user(name));
        zone(ZoneOperation::Unbind { client, token, owner })
    }

    /// Has two banks agree. Each is a token, with the user from whose wallet it settles.
    pub fn try_agree(
        &mut self,
        [first, second]: [(TokenId, &str); 2],
        (settlement_token, mode): (TokenId, SettlementMode),
        limit: u128,
    ) -> ResultCode {
        let (mut signers, mut operations) = (vec![GOVERNOR], Vec::new());
        for ((token, name), (other, _)) in [(first, second), (second, first)] {
            let (wallet, limit) = (self.fz.wallet(name), Amount(limit));
            let terms = InterbankTerms { enabled: true, limit, settlement_token, wallet, mode };
            signers.extend(Some(name).filter(|it| *it != GOVERNOR));
            operations.push(Operation::SetInterbankTerms { token, other, terms });
        }
        self.fz.run(&signers, operations).unwrap().result
    }

    #[track_caller]
    pub fn agree(
        &mut self,
        banks: [(TokenId, &str); 2],
        settlement: (TokenId, SettlementMode),
        limit: u128,
    ) {
        assert_eq!(self.try_agree(banks, settlement, limit), ResultCode::Ok);
    }

    /// Returns the side of `token` in its agreement with `other`.
    pub fn agreement(&self, token: TokenId, other: TokenId) -> &InterbankRecord {
        match self.fz.record(Table::InterbankAgreements, RowKey::interbank(token, other)) {
            Some(Record::Interbank(record)) => record,
            other => panic!("{other:?} is no agreement"),
        }
    }

    pub fn rotation(&self, name: &str) -> Operation {
        let user = self.fz.user(name);
        let rotations = self.fz.ledger.users().get(&user).unwrap().version;
        Operation::RotateKeys { user, access: keys_of(name, rotations).0 }
    }

    /// Returns an order in the mirror of `token`.
    pub fn order(
        &self,
        (payer, payee): (&str, Payee),
        token: TokenId,
        (amount, max_fee): (u128, u128),
        goods: Vec<Leg>,
    ) -> Operation {
        zone(ZoneOperation::Order {
            token: mirror_of(token),
            payer: self.fz.user(payer),
            payee,
            amount: Amount(amount),
            max_fee: Amount(max_fee),
            reference: "invoice".to_owned(),
            goods,
        })
    }

    /// Returns the operation that sends the syncs that are due, if there are any.
    pub fn due_syncs(&self) -> Option<Operation> {
        let client = self.client(Financial);
        let id = |key| match self.fz.record(Table::Bindings, key) {
            Some(Record::Binding(it)) => BindingId { owner: it.owner, token: it.token },
            other => panic!("{other:?} is no binding"),
        };
        let bindings: Vec<_> = self.fz.ledger.due_syncs(client, self.fz.time_ms).map(id).collect();
        (!bindings.is_empty()).then(|| zone(ZoneOperation::Sync { client, bindings }))
    }

    /// Sends the syncs that are due, and relays them and their acknowledgements.
    pub fn sync(&mut self) {
        while let Some(syncs) = self.due_syncs() {
            self.ok(Financial, &[RELAYER], syncs);
            self.bz.relay_from(&self.fz);
            self.fz.relay_from(&self.bz);
        }
    }

    /// Returns zones where Ann and Bob have bound both tokens, and Ann has charged 1,000 of each.
    pub fn charged() -> Self {
        let mut zones = Self::new(1, 64);
        for token in [PLAIN, YEN] {
            zones.ok(Financial, &["ann"], zones.bind("ann", token));
            zones.ok(Financial, &["bob"], zones.bind("bob", token));
            zones.ok(Financial, &["ann"], zones.charge("ann", token, 1_000));
        }
        zones.sync();
        zones
    }

    /// Returns the balances of a holder's home, zone and mirror wallets.
    pub fn balances(&self, name: &str, token: TokenId) -> [u128; 3] {
        [
            state(&self.fz, self.fz.wallet(name), token).0,
            state(&self.fz, self.zone_wallet(name), token).0,
            state(&self.bz, self.mirror_wallet(name), mirror_of(token)).0,
        ]
    }

    /// Returns Ann's order to pay Bob in [`YEN`], with room for the fee.
    pub fn purchase(&self, amount: u128, goods: Vec<Leg>) -> Operation {
        self.order(("ann", Payee::User(self.fz.user("bob"))), YEN, (amount, FEE + 3), goods)
    }

    /// Relays the one order in flight and its answer, and returns that.
    #[track_caller]
    pub fn settle(&mut self) -> ResultCode {
        self.fz.relay_from(&self.bz);
        self.finish()
    }

    /// Relays the outcome of the one order in flight, and returns it.
    #[track_caller]
    pub fn finish(&mut self) -> ResultCode {
        let finished =
            self.bz.relay_from(&self.fz).rows.into_iter().find_map(|row| match row.record {
                Record::ZonePacket(sent) => Some(sent.status.error().unwrap_or(ResultCode::Ok)),
                _ => None,
            });
        finished.expect("an order was finished")
    }

    pub fn advance(&mut self, ms: u64) {
        self.fz.time_ms += ms;
        self.bz.time_ms += ms;
    }
}
