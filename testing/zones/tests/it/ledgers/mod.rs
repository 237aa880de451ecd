//! One token on several ledgers.

mod faults;
mod instruments;
mod reversals;
mod rules;
mod simulator;

use crate::economy::{action, create_token, policy, rows, state, transfer};
use kanjo_ledger::block::validate::{check_block, reexecute};
use kanjo_ledger::{BlockContext, VerifiedTransaction};
use kanjo_types::crossing::{ChannelRecord, Currency};
use kanjo_types::journal::PostingKind;
use kanjo_types::money::AdminAction;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::RefundRecord;
use kanjo_types::stored::{Block, Entry};
use kanjo_types::{
    Amount, Header, Operation, PaymentId, Policy, Record, ResultCode, Table, TokenId, WalletId,
};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::{GOVERNOR, genesis};

/// What each customer has at first.
const FUNDS: u128 = 10_000;
/// The daily limit of every channel.
const LIMIT: u128 = 50_000;
const CUSTOMERS: [&str; 3] = ["ann", "bob", "cat"];
/// The token's issuer, who is a user of the home ledger, 0, and has a copy on the others.
const OFFICER: &str = "officer";

/// A user and its ledger.
type At = (usize, &'static str);
const ANN: At = (0, "ann");
const BOB: At = (1, "bob");
const CAT: At = (2, "cat");

struct Ledgers {
    chains: Vec<Chain>,
    /// The token's number on each.
    tokens: Vec<TokenId>,
    currency: Currency,
}

fn signed(amount: Amount) -> i128 {
    amount.0.try_into().unwrap()
}

impl Ledgers {
    /// Returns three ledgers with a token that has freezes, reversals, limits and a fee of 2.
    fn new() -> Self {
        Self::with(3, |_, _| {})
    }

    /// Returns `count` ledgers with channels between all. The home has issued the customers' funds.
    fn with(count: usize, amend: fn(&mut Policy, &Chain)) -> Self {
        let chain = |at| {
            Chain::new(genesis(&format!("ledger-{at}"), 1, "OWN", &CUSTOMERS.map(|it| (it, 0))))
        };
        let mut chains: Vec<_> = (0..count).map(chain).collect();
        let mut charter = policy(&chains[0]);
        amend(&mut charter, &chains[0]);
        let token = create_token(&mut chains[0], "USD", charter, &CUSTOMERS);
        let currency = Currency { home: chains[0].id(), token };
        let mut ledgers = Self { chains, tokens: vec![token], currency };
        for new in 1..count {
            // No two ledgers have the same number for the token.
            for other in 0..new {
                let symbol = format!("OTHER{other}");
                create_token(&mut ledgers.chains[new], &symbol, Policy::default(), &[]);
            }
            ledgers.add(new);
            for name in CUSTOMERS {
                ledgers.ok((0, OFFICER), ledgers.issue((new, name), FUNDS));
            }
        }
        ledgers.settle();
        ledgers
    }

    fn add(&mut self, new: usize) {
        for old in 0..new {
            let [one, other] = self.chains.get_disjoint_mut([old, new]).unwrap();
            one.register(other, None);
            other.register(one, None);
            one.open_channel(other, self.tokens[old], LIMIT);
            if old == 0 {
                self.tokens.push(other.join(one, self.tokens[0], "USD", LIMIT));
            } else {
                other.open_channel(one, self.tokens[new], LIMIT);
            }
        }
    }

    fn wallet(&self, (ledger, name): At) -> WalletId {
        match name {
            OFFICER => WalletId::derive(self.chains[ledger].id(), self.chains[0].user(GOVERNOR), 0),
            _ => self.chains[ledger].wallet(name),
        }
    }

    fn balance(&self, at: At) -> u128 {
        state(&self.chains[at.0], self.wallet(at), self.tokens[at.0]).0
    }

    fn run(&mut self, (ledger, name): At, operations: Vec<Operation>) -> Entry {
        let signer = match name {
            OFFICER => (self.chains[0].user(GOVERNOR), GOVERNOR),
            _ => (self.chains[ledger].user(name), name),
        };
        let transaction = self.chains[ledger].sign(&[signer], operations);
        self.chains[ledger].block(&[transaction]).pop().unwrap().unwrap()
    }

    #[track_caller]
    fn ok(&mut self, at: At, operations: Vec<Operation>) -> Entry {
        let entry = self.run(at, operations);
        assert_eq!(entry.result, ResultCode::Ok);
        entry
    }

    /// Has the officer take an action on `ledger`, given the token's number there.
    #[track_caller]
    fn order(&mut self, ledger: usize, of: impl FnOnce(TokenId) -> AdminAction) -> Entry {
        self.ok((ledger, OFFICER), vec![action(of(self.tokens[ledger]))])
    }

    /// Tells `ledger` where the `payee` of an operation is.
    fn to(&self, ledger: usize, payee: At, operation: Operation) -> Vec<Operation> {
        let other = self.chains[ledger].client_id(&self.chains[payee.0]);
        let locate = Operation::Locate { wallet: self.wallet(payee), ledger: other };
        (ledger != payee.0).then_some(locate).into_iter().chain([operation]).collect()
    }

    fn issue(&self, payee: At, amount: u128) -> Vec<Operation> {
        let (token, to, amount) = (self.tokens[0], self.wallet(payee), Amount(amount));
        self.to(0, payee, Operation::Issue { token, to, amount })
    }

    fn payment(&self, payer: At, payee: At, amount: u128) -> Vec<Operation> {
        let (from, to) = (self.wallet(payer), self.wallet(payee));
        self.to(payer.0, payee, transfer(self.tokens[payer.0], from, to, amount))
    }

    #[track_caller]
    fn pay(&mut self, payer: At, payee: At, amount: u128) -> Entry {
        self.ok(payer, self.payment(payer, payee, amount))
    }

    fn channel(&self, ledger: usize, peer: usize) -> &ChannelRecord {
        self.chains[ledger].channel(&self.chains[peer], self.currency)
    }

    /// Delivers the evidence of one direction, and returns that transaction.
    #[track_caller]
    fn carry(&mut self, from: usize, to: usize) -> Entry {
        let [sender, receiver] = self.chains.get_disjoint_mut([from, to]).unwrap();
        receiver.carry_from(sender, self.currency)
    }

    fn pairs(&self) -> Vec<(usize, usize)> {
        let all = 0..self.chains.len();
        let pairs = all.clone().flat_map(|from| all.clone().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to).collect()
    }

    /// Relays until that changes nothing.
    #[track_caller]
    fn relay(&mut self) {
        for _ in 0..50 {
            let mut has_changed = false;
            for (from, to) in self.pairs() {
                let before = self.channel(to, from).clone();
                if self.channel(from, to).has_news_for(&before) {
                    self.carry(from, to);
                    has_changed |= *self.channel(to, from) != before;
                }
            }
            if !has_changed {
                return;
            }
        }
        panic!("the ledgers keep sending messages to each other");
    }

    /// Relays everything, and checks the sums.
    #[track_caller]
    fn settle(&mut self) {
        self.relay();
        for (from, to) in self.pairs() {
            let channel = self.channel(from, to);
            assert_eq!((channel.halt, channel.unacknowledged().0), (None, 0), "{from} to {to}");
        }
        assert_eq!(self.in_transit(), Ok(0));
    }

    fn advance(&mut self, ms: u64) {
        for chain in &mut self.chains {
            chain.time_ms += ms;
            chain.block(&[]);
        }
    }

    fn supply(&self) -> i128 {
        let token = &self.chains[0].ledger.tokens().get(&self.tokens[0]).unwrap().record;
        signed(token.issued) - signed(token.redeemed)
    }

    /// Returns what the wallets of a ledger have, less their debts.
    fn money(&self, ledger: usize) -> i128 {
        let states = self.chains[ledger].ledger.states().scan(RowKey::MIN);
        let states = states.filter(|it| it.token == self.tokens[ledger]);
        states
            .map(|it| {
                signed(it.balance) + signed(it.extra().reserved) - signed(it.extra().overdraft)
            })
            .sum()
    }

    /// Returns what the channels say is in transit, if that and the wallets add up to the supply.
    fn in_transit(&self) -> Result<i128, String> {
        let mut in_transit = 0;
        for (from, to) in self.pairs() {
            let (sent, received) =
                (self.channel(from, to).paid_out(), self.channel(to, from).received);
            let open = signed(sent) - signed(received.amount);
            if open < 0 {
                return Err(format!("{to} has received {} more than {from} has sent", -open));
            }
            in_transit += open;
        }
        let money: i128 = (0..self.chains.len()).map(|at| self.money(at)).sum();
        match self.supply() {
            supply if supply == money + in_transit => Ok(in_transit),
            supply => Err(format!("{money} and {in_transit} in transit, of a supply of {supply}")),
        }
    }

    /// Returns what a ledger has recorded as gone back of the first posting of a transaction.
    fn returns(&self, ledger: usize, entry: &Entry) -> Option<&RefundRecord> {
        let id = PaymentId { transaction: entry.record.id, posting: 0 };
        match self.chains[ledger].record(Table::Refunds, RowKey::refund(id))? {
            Record::Refund(record) => Some(record),
            _ => None,
        }
    }

    /// Returns the reason for which the last payment from `ledger` came back.
    fn last_return(&self, ledger: usize) -> Option<String> {
        let entries = self.chains[ledger].blocks.iter().flat_map(|block| &block.entries);
        let postings = entries.flat_map(|entry| entry.postings().unwrap());
        postings.filter(|it| it.kind == PostingKind::Return).map(|it| it.reference).next_back()
    }

    /// Returns the number of messages that a ledger keeps in its packets.
    fn stored_messages(&self, ledger: usize) -> usize {
        let count = |record: &Record| match record {
            Record::ChannelPacket(packet) => packet.messages.len(),
            _ => 0,
        };
        rows(&self.chains[ledger], Table::ChannelPackets).map(count).sum()
    }

    /// Executes every block again, in batches as a follower does, and compares the results.
    #[track_caller]
    fn audit(&self) {
        for chain in &self.chains {
            chain.ledger.audit_supply().unwrap();
            let mut ledger = Chain::new(chain.genesis.clone()).ledger;
            let header =
                |height| (height, chain.blocks[usize::try_from(height).unwrap()].header.hash());
            for Block { header: Header { height, time_ms, .. }, entries, .. } in &chain.blocks[1..]
            {
                let context = BlockContext { height: *height, time_ms: *time_ms };
                let raws = entries.iter().map(|it| it.raw.clone()).collect();
                let checked = check_block(chain.id(), raws, |list| {
                    for (prepared, keys) in list {
                        *keys = ledger.author_keys(prepared.transaction());
                    }
                });
                let mut headers = |it: &VerifiedTransaction| {
                    it.required_header_heights().into_iter().map(header).collect()
                };
                let again =
                    reexecute(&mut ledger, context, checked.unwrap(), &mut headers).unwrap();
                ledger.state_mut().end_block();
                assert!(again == *entries, "block {height} of {}", chain.genesis.name);
            }
        }
    }
}
