//! The five invariants of zones, checked from the blocks and rows of both ledgers.
//!
//! What was paid and delivered is taken from the journals, not from the packets' own account of it.

use super::banks::{RESERVE, check_banks};
use crate::economy::{Business, Economy, Financial, HOLDERS, MAKER, Side, mirror_of, rows, state};
use kanjo_types::journal::{self, Account, Item, Posting, PostingKind};
use kanjo_types::money::{Direction, FreezeTarget};
use kanjo_types::record::RowKey;
use kanjo_types::stored::Entry;
use kanjo_types::zone::binding::{BindingRecord, SyncStatus, mirror_user, mirror_wallet};
use kanjo_types::zone::order::ZoneOperation;
use kanjo_types::zone::packet::{Acknowledgement, Packet, PacketRecord, PacketStatus};
use kanjo_types::zone::payload::{OrderPayload, ZonePayload};
use kanjo_types::{
    Amount, Operation, OrderId, Record, ResultCode, SignedTransaction, Table, TokenId, WalletId,
    codec,
};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};
use std::collections::{BTreeMap, BTreeSet};

/// The invariant that does not hold, and how.
pub type Violation = String;
pub type Checked = Result<(), Violation>;

macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}
pub(crate) use ensure;

/// How often each situation occurred.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Coverage(pub BTreeMap<String, u64>);

impl Coverage {
    pub fn count(&mut self, situation: &str) {
        *self.0.entry(situation.to_owned()).or_default() += 1;
    }
}

fn signed(amount: u128) -> i128 {
    amount.cast_signed()
}

fn order_of(packet: &Packet) -> Option<OrderPayload> {
    match ZonePayload::decode(&packet.payload)? {
        ZonePayload::Order(order) => Some(order),
        ZonePayload::Sync(_) => None,
    }
}

fn of_order(postings: &[Posting], id: OrderId) -> impl Iterator<Item = &Posting> {
    postings.iter().filter(move |posting| posting.item == Some(Item::Order(id)))
}

#[derive(Default)]
pub struct Checker {
    pub coverage: Coverage,
    /// The side whose voters lie. Only the other one is checked.
    pub corrupt: Option<Side>,
    checked_blocks: BTreeMap<Side, usize>,
    /// The balance of every account, kept from the journal lines alone, modulo 2¹²⁸.
    books: BTreeMap<(Side, TokenId, Vec<u8>), u128>,
    /// The packets, their answers and how they ended, by sender and sequence.
    sent: BTreeMap<(Side, u64), Packet>,
    answers: BTreeMap<(Side, u64), Acknowledgement>,
    finished: BTreeMap<(Side, u64), PacketStatus>,
    /// The postings of the orders that the financial zone has paid.
    paid: BTreeMap<OrderId, Vec<Posting>>,
    delivered: BTreeSet<OrderId>,
    returned: BTreeSet<OrderId>,
    /// What entered zone wallets other than by orders, less all that left the zone.
    in_zone: BTreeMap<TokenId, i128>,
    /// The zone wallets that their owners have unbound, kept from the operations alone.
    unbound: BTreeSet<(WalletId, TokenId)>,
}

impl Checker {
    pub fn honest_sides(&self) -> Vec<Side> {
        [Financial, Business].into_iter().filter(|side| self.corrupt != Some(*side)).collect()
    }

    /// Checks the blocks that are new since the last call, and the current rows.
    pub fn check(&mut self, zones: &Economy) -> Checked {
        for side in self.honest_sides() {
            let blocks = &zones[side].blocks;
            let first = self.checked_blocks.insert(side, blocks.len()).unwrap_or(0);
            for block in &blocks[first..] {
                for line in journal::block_lines(block).map_err(|error| error.to_string())? {
                    let account = Some(line.account()).filter(|it| !it.changes_supply());
                    let account = codec::to_bytes(&account.unwrap_or(Account::Issuance));
                    let key = (side, line.posting.token, account);
                    let (balance, amount) =
                        (self.books.entry(key).or_default(), line.posting.amount.0);
                    let is_credit = line.side == journal::Side::Credit;
                    *balance = balance.wrapping_add(if is_credit {
                        amount
                    } else {
                        amount.wrapping_neg()
                    });
                }
                block.entries.iter().try_for_each(|entry| self.check_entry(zones, side, entry))?;
            }
            if first < blocks.len() {
                self.check_books(zones, side)?;
            }
        }
        if self.corrupt.is_none() {
            self.check_outcomes()?;
            self.check_mirrors(zones)?;
        }
        Ok(())
    }

    /// Invariant 1, and that the journal explains every balance and supply.
    fn check_books(&self, zones: &Economy, side: Side) -> Checked {
        let ledger = &zones[side].ledger;
        if side == Financial {
            check_banks(zones)?;
        }
        ledger.audit_supply().map_err(|error| format!("1: {error}"))?;
        let booked = |token, account: Account| {
            self.books.get(&(side, token, codec::to_bytes(&account))).copied().unwrap_or(0)
        };
        for row in (0..64).flat_map(|partition| ledger.states().rows(partition)) {
            let (wallet, token) = (row.wallet, row.token);
            let accounts = [Account::Balance(wallet), Account::Reserved(wallet)];
            let held = [row.balance.0, row.extra().reserved.0];
            ensure!(
                accounts.map(|it| booked(token, it)) == held,
                "the journal of {wallet} is wrong"
            );
            ensure!(
                held == [0; 2] || !ledger.is_closed(wallet),
                "{wallet} is closed but not empty"
            );
            let issued = booked(token, Account::Issuance).wrapping_neg();
            ensure!(issued == ledger.circulating(token), "the journal of token {token} is wrong");
        }
        Ok(())
    }

    fn check_entry(&mut self, zones: &Economy, side: Side, entry: &Entry) -> Checked {
        let transaction: SignedTransaction = codec::from_bytes(&entry.raw).unwrap();
        let is_relay = matches!(transaction.body.operations[0], Operation::RelayPackets { .. });
        let postings = entry.postings().unwrap();
        if !entry.result.is_ok() {
            self.coverage.count(&format!("failed: {}", entry.result.code()));
        } else if side == Financial {
            transaction.body.operations.iter().for_each(|it| self.follow(zones, it, &postings));
        }
        match side {
            Financial => self.check_spending(zones, entry, &postings, is_relay)?,
            Business if is_relay => check_own_users(zones, entry, &postings)?,
            Business => {}
        }
        for row in &entry.rows {
            match &row.record {
                Record::ZonePacket(sent) => self.check_packet(side, sent, &postings)?,
                Record::ZoneReceipt(receipt) => {
                    let (answer, id) =
                        (&receipt.acknowledgement, (side.peer(), receipt.packet.sequence));
                    self.coverage.count(&format!("answer: {}", answer.result.code()));
                    let is_relayers_fault = [ResultCode::WorkLimit, ResultCode::QuotaExceeded];
                    ensure!(
                        !is_relayers_fault.contains(&answer.result),
                        "5: a relayer forced a refusal"
                    );
                    let is_new = self.answers.insert(id, answer.clone()).is_none();
                    ensure!(
                        is_new || self.corrupt.is_some(),
                        "2: packet {id:?} was executed twice"
                    );
                    let is_genuine = self.sent.get(&id) == Some(&receipt.packet);
                    ensure!(
                        is_genuine || self.corrupt.is_some(),
                        "5: packet {id:?} was never sent"
                    );
                }
                Record::Mirror(mirror) if mirror.balances.iter().any(|it| it.shortfall.0 > 0) => {
                    self.coverage.count("shortfall");
                }
                Record::Closure(closure) if is_relay && !closure.closed => {
                    self.coverage.count("reopened")
                }
                Record::User(user) if is_relay && user.version > 1 => {
                    self.coverage.count("keys followed")
                }
                Record::Suspension(_) if is_relay => self.coverage.count("suspension followed"),
                Record::Membership(_) => self.coverage.count("epoch"),
                _ => {}
            }
        }
        Ok(())
    }

    /// Notes what a successful operation of the financial zone did to bindings and between banks.
    fn follow(&mut self, zones: &Economy, operation: &Operation, postings: &[Posting]) {
        for posting in postings {
            if posting.from.other_token().is_some() {
                self.coverage.count(&format!("between banks: {}", posting.kind.name()));
            } else if posting.kind == PostingKind::Settlement {
                let is_round = matches!(operation, Operation::NetInterbank { .. });
                self.coverage.count(if is_round {
                    "settled in a round"
                } else {
                    "settled at once"
                });
            }
        }
        let Operation::Zone { operation } = operation else { return };
        let key = |owner, token| (zones.binding(owner, token).unwrap().wallet, token);
        if let ZoneOperation::Unbind { token, owner, .. } = **operation {
            self.unbound.insert(key(owner, token));
            self.coverage.count("unbound");
        } else if let ZoneOperation::Bind { token, home, .. } = **operation
            && self.unbound.remove(&key(zones.fz.ledger.wallets().get(&home).unwrap().owner, token))
        {
            self.coverage.count("bound again");
        }
    }

    /// Invariant 5: whatever a business zone sends, it spends only what was put into its wallets.
    fn check_spending(
        &mut self,
        zones: &Economy,
        entry: &Entry,
        postings: &[Posting],
        is_relay: bool,
    ) -> Checked {
        let zone_wallets = HOLDERS.map(|name| Account::Balance(zones.zone_wallet(name)));
        let mut order = None;
        for posting in postings {
            let (from, to) =
                (zone_wallets.contains(&posting.from), zone_wallets.contains(&posting.to));
            // `check_banks` accounts for what the payee's bank issues, and for the reserves.
            let is_banks = posting.from.other_token().is_some()
                || (posting.kind, posting.token) == (PostingKind::Settlement, RESERVE);
            ensure!(from || is_banks || !is_relay, "5: a packet spent from {}", posting.from);
            let left = self.in_zone.entry(posting.token).or_default();
            *left += signed(posting.amount.0) * (i128::from(to) - i128::from(from));
            ensure!(*left >= 0, "5: the zone spent more than was charged into it");
            if from || to {
                self.coverage.count(&format!("zone wallet: {}", posting.kind.name()));
            }
            if let (PostingKind::Order, Some(Item::Order(id))) = (posting.kind, posting.item) {
                let is_second_leg = posting.to.other_token().is_some() && order == Some(id);
                let is_new = is_second_leg || self.paid.insert(id, Vec::new()).is_none();
                let is_bound = posting.states().all(|it| !self.unbound.contains(&it));
                ensure!(is_bound, "5: an order used an unbound wallet");
                ensure!(is_new || self.corrupt.is_some(), "2: order {id} was paid twice");
                check_not_frozen(zones, posting, entry.record.time_ms)?;
                order = Some(id);
            }
            order.into_iter().for_each(|id| self.paid.entry(id).or_default().push(posting.clone()));
        }
        let bounded =
            [Table::ZoneClients, Table::ZonePackets, Table::ZoneReceipts, Table::WalletStates];
        // Evidence that changes nothing is charged to the relayer's log budget.
        let relayer = zones.fz.user(RELAYER);
        let is_charge = |it: &Record| matches!(it, Record::Quota(it) if it.user == relayer);
        let new = entry.rows.iter().filter(|row| is_relay && row.record.version() == 1);
        for row in new.filter(|row| !is_charge(&row.record)) {
            let (table, _) = row.record.table_and_key().unwrap();
            ensure!(bounded.contains(&table), "5: a packet created a row of {table:?}");
        }
        Ok(())
    }

    fn check_packet(&mut self, side: Side, sent: &PacketRecord, postings: &[Posting]) -> Checked {
        let id = (side, sent.packet.sequence);
        if sent.is_in_flight() {
            if sent.links.version > 1 {
                self.coverage.count("slot reused");
            }
            ensure!(
                self.sent.insert(id, sent.packet.clone()).is_none(),
                "2: {id:?} was sent twice"
            );
            return Ok(());
        }
        let is_first = self.finished.insert(id, sent.status.clone()).is_none();
        ensure!(is_first, "2: packet {id:?} was finished twice");
        let (Some(order), Some(held)) = (order_of(&sent.packet), sent.reservation()) else {
            let is_timed_out = sent.status == PacketStatus::TimedOut;
            self.coverage.count(if is_timed_out { "sync timed out" } else { "sync acknowledged" });
            return Ok(());
        };
        let moved = of_order(postings, order.id);
        let moved = moved.filter(|it| matches!(it.kind, PostingKind::Order | PostingKind::Redeem));
        let moved: Vec<_> = moved.map(|it| (it.token, it.to.wallet(), it.amount)).collect();
        let Some(((_, _, amount), goods)) = moved.split_first() else {
            self.coverage
                .count(&format!("returned: {}", sent.status.error().map_or("", ResultCode::code)));
            self.returned.insert(order.id);
            return Ok(());
        };
        let ordered = held.goods.iter().map(|it| (it.leg.token, Some(it.leg.to), it.leg.amount));
        let is_whole = *amount == order.amount && ordered.eq(goods.iter().copied());
        ensure!(is_whole, "3: order {} was delivered in part", order.id);
        self.coverage.count(if goods.is_empty() { "delivered" } else { "delivered with goods" });
        self.delivered.insert(order.id);
        Ok(())
    }

    /// Invariants 2 and 3: both sides agree on how each packet and each order ended.
    fn check_outcomes(&self) -> Checked {
        if let Some(id) = self.delivered.iter().find(|id| !self.paid.contains_key(id)) {
            return Err(format!("3: order {id} was delivered but not paid"));
        }
        if let Some(id) = self.returned.iter().find(|id| self.paid.contains_key(id)) {
            return Err(format!("3: order {id} was paid but returned"));
        }
        for (id, status) in &self.finished {
            let answer = self.answers.get(id).cloned();
            let expected = answer.map_or(PacketStatus::TimedOut, PacketStatus::Acknowledged);
            ensure!(*status == expected, "2: packet {id:?} ended as {status:?}, not {expected:?}");
        }
        Ok(())
    }

    /// Invariant 4, and that exactly the orders in flight hold reserved funds.
    fn check_mirrors(&self, zones: &Economy) -> Checked {
        let mut undelivered = BTreeMap::<(Option<WalletId>, TokenId), i128>::new();
        let mut reserved = BTreeMap::<(WalletId, TokenId), u128>::new();
        for record in rows(&zones.bz, Table::ZonePackets) {
            let Record::ZonePacket(sent) = record else { continue };
            let Some(order) = order_of(&sent.packet).filter(|_| sent.is_in_flight()) else {
                continue;
            };
            // What another bank pays out arrives with a sync.
            let paid = self.paid.get(&order.id).into_iter().flatten();
            for posting in paid.filter(|it| it.from.other_token().is_none()) {
                *undelivered.entry((posting.from.wallet(), posting.token)).or_default() -=
                    signed(posting.amount.0);
                *undelivered.entry((posting.to.wallet(), posting.token)).or_default() +=
                    signed(posting.amount.0);
            }
            let wallet = mirror_wallet(zones.fz.id(), zones.bz.id(), order.payer);
            *reserved.entry((wallet, mirror_of(order.token))).or_default() +=
                order.amount.0 + order.max_fee.0;
            for it in sent.reservation().unwrap().goods {
                *reserved.entry((it.leg.from, it.leg.token)).or_default() +=
                    it.leg.amount.0 + it.fee.0;
            }
        }
        for row in (0..64).flat_map(|partition| zones.bz.ledger.states().rows(partition)) {
            let held = reserved.get(&(row.wallet, row.token)).copied().unwrap_or(0);
            ensure!(row.extra().reserved == Amount(held), "3: no order explains a reservation");
        }
        for binding in bindings(zones) {
            let in_flight = undelivered.get(&(Some(binding.wallet), binding.token));
            check_mirror(zones, binding, in_flight.copied().unwrap_or(0))?;
        }
        Ok(())
    }
}

/// Returns the bindings to the simulated business zone.
pub fn bindings(zones: &Economy) -> impl Iterator<Item = &BindingRecord> {
    let client = zones.client(Financial);
    rows(&zones.fz, Table::Bindings).filter_map(move |record| match record {
        Record::Binding(binding) if binding.client == client => Some(&**binding),
        _ => None,
    })
}

fn check_mirror(zones: &Economy, binding: &BindingRecord, undelivered: i128) -> Checked {
    let BindingRecord { owner, token, .. } = *binding;
    let (mirror, wallet) =
        (zones.mirror(owner, token), mirror_wallet(zones.fz.id(), zones.bz.id(), owner));
    let (totals, shortfall) = mirror.map(|it| (it.totals, it.shortfall.0)).unwrap_or_default();
    let (balance, extra) = state(&zones.bz, wallet, mirror_of(token));
    ensure!(balance == 0 || shortfall == 0, "4: {wallet} has both a balance and a shortfall");
    let unsynced = binding.totals.since(totals);
    let explained = signed(balance + extra.reserved.0) - signed(shortfall)
        + undelivered
        + (signed(unsynced.gain()) - signed(unsynced.loss()));
    let (held, _) = state(&zones.fz, binding.wallet, token);
    ensure!(
        signed(held) == explained,
        "4: {} holds {held}, but {explained} is explained",
        binding.wallet
    );
    if binding.status == SyncStatus::Synced {
        ensure!(
            mirror.is_some_and(|it| it.is_bound == binding.is_bound) && totals == binding.totals,
            "4: no sync is due for a stale mirror"
        );
        let keys = |side, user| zones[side].ledger.users().get(&user).map(|row| row.access.clone());
        let is_suspended = |side, user| {
            let record = zones[side].record(Table::Suspensions, RowKey::user(user));
            matches!(record, Some(Record::Suspension(it)) if it.suspended)
        };
        let [original, mirrored] =
            [(Financial, owner), (Business, mirror_user(zones.fz.id(), owner))]
                .map(|(side, user)| (keys(side, user), is_suspended(side, user)));
        ensure!(original == mirrored, "4: no sync is due for stale keys or a stale suspension");
    }
    Ok(())
}

/// Checks that no freeze of a holder or of either of its wallets forbids an order's posting.
fn check_not_frozen(zones: &Economy, posting: &Posting, time_ms: u64) -> Checked {
    let stops: [fn(Direction) -> bool; 2] = [Direction::stops_outgoing, Direction::stops_incoming];
    for (account, stops) in [posting.from, posting.to].into_iter().zip(stops) {
        let Some(wallet) = account.wallet() else { continue };
        let owner = zones.fz.ledger.wallets().get(&wallet).unwrap().owner;
        let home = WalletId::derive(zones.fz.id(), owner, 0);
        for target in
            [FreezeTarget::Wallet(wallet), FreezeTarget::Wallet(home), FreezeTarget::User(owner)]
        {
            let record = zones.fz.record(Table::Freezes, RowKey::freeze(posting.token, target));
            let Some(Record::Freeze(record)) = record else { continue };
            let is_stopped = record.at(time_ms).any(|freeze| stops(freeze.direction));
            ensure!(!is_stopped, "5: an order evaded the freeze of {target:?}");
        }
    }
    Ok(())
}

/// Whatever a financial zone sends, the business zone's own users lose only what they reserved.
fn check_own_users(zones: &Economy, entry: &Entry, postings: &[Posting]) -> Checked {
    for name in [GOVERNOR, RELAYER, MAKER] {
        let (user, balance) = (zones.bz.user(name), Account::Balance(zones.bz.wallet(name)));
        ensure!(postings.iter().all(|it| it.from != balance), "5: a packet spent from {name}");
        let is_about_user = |record: &Record| match record {
            Record::User(it) => it.id == user,
            Record::Suspension(it) => it.user == user,
            _ => false,
        };
        ensure!(
            !entry.rows.iter().any(|row| is_about_user(&row.record)),
            "5: a packet changed {name}"
        );
    }
    Ok(())
}
