//! Every pair of administrative acts, in both orders, with one officer too few.
//!
//! Both acts are proposed before either is decided, as by two desks that do not know of each
//! other. Each lacks one approval, and must then have no effect. The first is completed, and then
//! the second. That may be refused, but must not weaken the first.

use super::{World, submit};
use crate::economy::{
    FUNDS, Financial, YEN, freeze, inclusion_of, open_books, proposal, rows, state, transfer,
    yesterday,
};
use kanjo_types::books::ClosingBalances;
use kanjo_types::money::{
    AdminAction, Direction, FreezeTarget, Grant, Loss, ReversalEvidence, Role, Scope,
};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{ActionStatus, PendingStatus};
use kanjo_types::stored::Entry;
use kanjo_types::transaction::Reserve;
use kanjo_types::{ActionId, Amount, Operation, PaymentId, Policy, Record, Table, WalletId};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER};

/// The two holders of the issuer role, and the two of every other role.
const ISSUERS: &[&str] = &[GOVERNOR, RELAYER];
const OFFICERS: &[&str] = &["cat", "dan"];
const EVERYONE: &[&str] = &["cat", "dan", GOVERNOR, RELAYER];
/// What Bob has paid Ann, who has put it on hold with all her other money.
const PAID: u128 = 100;
const CAP: u128 = 10 * FUNDS;

/// A customer with a payment in dispute, a hold, and a freeze of her incoming payments.
struct Case {
    world: World,
    ann: WalletId,
    bob: WalletId,
    payment: Entry,
    old_freeze: ActionId,
}

struct Act {
    name: &'static str,
    /// Everyone who must approve.
    approvers: &'static [&'static str],
    action: fn(&Case) -> AdminAction,
    /// Returns whether the act is in force.
    stands: fn(&Case) -> bool,
}

impl Case {
    fn new() -> Self {
        let mut world = World::new(|charter, _| {
            charter.credit = true;
            charter.floors = true;
            charter.supply_cap = Some(Amount(CAP));
        });
        let [ann, bob] = ["ann", "bob"].map(|name| world.zones.fz.wallet(name));
        world.govern(Financial, vec![open_books(YEN)]);
        let payment = world.zones.ok(Financial, &["bob"], transfer(YEN, bob, ann, PAID));
        let hold = Operation::Reserve(Reserve {
            token: YEN,
            from: ann,
            to: bob,
            amount: Amount(FUNDS + PAID),
            expires_ms: world.zones.fz.time_ms + 3_600_000,
            agent: None,
            linked: false,
            reference: String::new(),
            tolerance: Amount::ZERO,
        });
        world.zones.ok(Financial, &["ann"], hold);
        let incoming = freeze(YEN, FreezeTarget::Wallet(ann), Direction::Incoming);
        let old_freeze = world.zones.ok(Financial, &[GOVERNOR], incoming).record.id;
        // The governor's role comes last, because it assigns the others.
        let others = Role::TOKEN_ROLES.into_iter().filter(|role| *role != Role::Governor);
        let grant = |role| {
            let names = if role == Role::Issuer { ISSUERS } else { OFFICERS };
            let grant = grant_of(&world.zones.fz, role, names);
            proposal(&world.zones.fz, AdminAction::SetRole { token: YEN, grant })
        };
        world.govern(Financial, others.chain([Role::Governor]).map(grant).collect());
        Self { world, ann, bob, payment, old_freeze: ActionId::derive(old_freeze, 0, 0) }
    }

    fn chain(&self) -> &Chain {
        &self.world.zones.fz
    }

    fn payment_id(&self) -> PaymentId {
        PaymentId { transaction: self.payment.record.id, posting: 0 }
    }

    fn policy(&self) -> &Policy {
        &self.chain().ledger.tokens().get(&YEN).unwrap().record.rules.as_ref().unwrap().policy
    }

    fn freeze(&self, direction: Direction, until_ms: Option<u64>) -> AdminAction {
        let target = FreezeTarget::Wallet(self.ann);
        AdminAction::Freeze { token: YEN, target, direction, until_ms }
    }

    fn has_freeze(&self, direction: Direction) -> bool {
        rows(self.chain(), Table::Freezes).any(|row| {
            matches!(row, Record::Freeze(it) if it.freezes.iter().any(|it| it.direction == direction))
        })
    }

    fn terms(&self, credit: u128, floor: u128) -> AdminAction {
        let [credit, floor] = [credit, floor].map(Amount);
        let wallet = self.bob;
        AdminAction::SetTerms { token: YEN, wallet, approved: false, class: 0, credit, floor }
    }

    fn has_terms(&self, credit: u128, floor: u128) -> bool {
        rows(self.chain(), Table::Terms).any(
            |row| matches!(row, Record::Terms(it) if [it.credit.0, it.floor.0] == [credit, floor]),
        )
    }

    fn set_policy(&self, change: fn(&mut Policy)) -> AdminAction {
        let mut policy = Box::new(self.policy().clone());
        change(&mut policy);
        AdminAction::SetPolicy { token: YEN, policy }
    }

    fn set_auditors(&self, names: &[&str]) -> AdminAction {
        AdminAction::SetRole { token: YEN, grant: grant_of(self.chain(), Role::Auditor, names) }
    }

    fn is_auditor(&self, name: &str) -> bool {
        let key = RowKey::authority(Scope::Token(YEN), Role::Auditor);
        let user = self.chain().user(name);
        let row = self.chain().record(Table::Authorities, key);
        matches!(row, Some(Record::Authority(it)) if it.holders.contains(&user))
    }

    /// Returns whether a posting of `amount` has been made.
    fn has_moved(&self, amount: u128) -> bool {
        let entries = self.chain().blocks.iter().flat_map(|block| &block.entries);
        let later = entries.filter(|entry| entry.record.height > self.payment.record.height);
        later.flat_map(|entry| entry.postings().unwrap()).any(|it| it.amount.0 == amount)
    }

    /// Proposes an act with all approvals but that of `absent`.
    fn propose(&mut self, act: &Act, absent: &str) -> (ActionId, Vec<ReversalEvidence>) {
        let action = (act.action)(self);
        let evidence = action.is_reversal().then(|| inclusion_of(self.chain(), &self.payment));
        let present: Vec<_> = act.approvers.iter().copied().filter(|it| *it != absent).collect();
        let proposal = proposal(self.chain(), action);
        let id = self.world.zones.ok(Financial, &present, proposal).record.id;
        (ActionId::derive(id, u32::from(present.len() > 1), 0), evidence.into_iter().collect())
    }

    fn status(&self, action: ActionId) -> ActionStatus {
        match self.chain().record(Table::Actions, RowKey::item(action.0)) {
            Some(Record::Action(it)) => it.status,
            other => panic!("{other:?} is no action"),
        }
    }

    /// Asserts what no pair of acts may change: only what was taken has left the hold, Ann cannot
    /// spend the rest, and Bob gets his payment back at most once.
    fn check_customers(&self, pair: &str) {
        let (balance, extra) = state(self.chain(), self.ann, YEN);
        let is_open =
            |row: &Record| matches!(row, Record::Pending(it) if it.status == PendingStatus::Open);
        assert!(rows(self.chain(), Table::PendingPayments).all(is_open), "{pair}");
        assert_eq!(balance, 0, "{pair}");
        assert!(extra.reserved.0 >= FUNDS - 1, "{pair}: {extra:?}");
        assert!(state(self.chain(), self.bob, YEN).0 <= FUNDS + 20, "{pair}");
    }
}

fn grant_of(chain: &Chain, role: Role, names: &[&str]) -> Grant {
    let mut holders: Vec<_> = names.iter().map(|name| chain.user(name)).collect();
    holders.sort_unstable();
    Grant { role, holders, threshold: 2 }
}

const RESTRICTIONS: [Act; 10] = [
    Act {
        name: "sanction",
        approvers: OFFICERS,
        action: |it| it.freeze(Direction::Both, None),
        stands: |it| it.has_freeze(Direction::Both),
    },
    Act {
        name: "short freeze",
        approvers: OFFICERS,
        action: |it| it.freeze(Direction::Outgoing, Some(it.chain().time_ms + 600_000)),
        stands: |it| it.has_freeze(Direction::Outgoing),
    },
    Act {
        name: "release of the old freeze",
        approvers: OFFICERS,
        action: |it| AdminAction::Unfreeze {
            token: YEN,
            target: FreezeTarget::Wallet(it.ann),
            freeze: it.old_freeze,
        },
        stands: |it| !it.has_freeze(Direction::Incoming),
    },
    Act {
        name: "credit limit",
        approvers: EVERYONE,
        action: |it| it.terms(50, 0),
        stands: |it| it.has_terms(50, 0),
    },
    Act {
        name: "floor",
        approvers: OFFICERS,
        action: |it| it.terms(0, 60),
        stands: |it| it.has_terms(0, 60),
    },
    Act {
        name: "end of freezing",
        approvers: OFFICERS,
        action: |it| it.set_policy(|policy| policy.freezable = false),
        stands: |it| !it.policy().freezable,
    },
    Act {
        name: "lower cap",
        approvers: OFFICERS,
        action: |it| it.set_policy(|policy| policy.supply_cap = Some(Amount(1))),
        stands: |it| it.policy().supply_cap == Some(Amount(1)),
    },
    Act {
        name: "Ann as an auditor",
        approvers: OFFICERS,
        action: |it| it.set_auditors(&["ann", "cat"]),
        stands: |it| it.is_auditor("ann"),
    },
    Act {
        name: "Bob as an auditor",
        approvers: OFFICERS,
        action: |it| it.set_auditors(&["bob", "cat"]),
        stands: |it| it.is_auditor("bob"),
    },
    Act {
        name: "close",
        approvers: OFFICERS,
        action: |it| AdminAction::ClosePeriod {
            token: YEN,
            through: yesterday(it.chain()),
            height: it.chain().head().header.height,
            trial_balance: ClosingBalances::default().digest(YEN, yesterday(it.chain())),
            lines: Vec::new(),
        },
        stands: |it| rows(it.chain(), Table::Closes).next().is_some(),
    },
];

/// Each moves an amount of its own.
const MOVEMENTS: [Act; 6] = [
    Act {
        name: "issue",
        approvers: ISSUERS,
        action: |it| AdminAction::Issue { token: YEN, to: it.bob, amount: Amount(2) },
        stands: |it| it.has_moved(2),
    },
    Act {
        name: "redemption",
        approvers: &[GOVERNOR, RELAYER, "bob"],
        action: |it| AdminAction::Redeem { token: YEN, from: it.bob, amount: Amount(3) },
        stands: |it| it.has_moved(3),
    },
    Act {
        name: "back-dated loan",
        approvers: &[GOVERNOR, RELAYER, "cat", "dan", "bob"],
        action: |it| AdminAction::Book {
            token: YEN,
            from: it.bob,
            to: it.chain().wallet("dan"),
            amount: Amount(2 * FUNDS),
            value_date: Some(yesterday(it.chain())),
        },
        stands: |it| it.has_moved(2 * FUNDS),
    },
    Act {
        name: "seizure of one unit",
        approvers: OFFICERS,
        action: |it| AdminAction::Seize {
            token: YEN,
            from: it.ann,
            to: it.bob,
            amount: Amount(1),
            loss: None,
            value_date: None,
        },
        stands: |it| it.has_moved(1),
    },
    Act {
        name: "seizure for the payment",
        approvers: OFFICERS,
        action: |it| AdminAction::Seize {
            token: YEN,
            from: it.ann,
            to: it.bob,
            amount: Amount(70),
            loss: Some(Loss::Payment(it.payment_id())),
            value_date: None,
        },
        stands: |it| it.has_moved(70),
    },
    Act {
        name: "reversal",
        approvers: OFFICERS,
        action: |it| AdminAction::reversal(YEN, vec![it.payment_id().into()]),
        stands: |it| it.has_moved(PAID) || it.has_moved(PAID - 70),
    },
];

/// The second acts that the first makes the ledger refuse, with the result.
const REFUSED: &[[&str; 3]] = &[
    ["credit limit", "floor", "change_conflict"],
    ["floor", "credit limit", "change_conflict"],
    ["end of freezing", "sanction", "policy_forbids"],
    ["end of freezing", "short freeze", "policy_forbids"],
    ["end of freezing", "lower cap", "change_conflict"],
    ["lower cap", "credit limit", "supply_cap"],
    ["lower cap", "end of freezing", "change_conflict"],
    ["lower cap", "issue", "supply_cap"],
    ["lower cap", "back-dated loan", "supply_cap"],
    ["Ann as an auditor", "Bob as an auditor", "change_conflict"],
    ["Bob as an auditor", "Ann as an auditor", "change_conflict"],
    ["close", "back-dated loan", "period_closed"],
    ["back-dated loan", "redemption", "insufficient_funds"],
    ["back-dated loan", "close", "books_changed"],
    ["reversal", "seizure for the payment", "reversal_exceeds_payment"],
];

/// Runs two acts, and returns the result of the second. `turn` selects whose approval comes late.
fn run_pair(first: &Act, second: &Act, turn: usize) -> String {
    let pair = format!("{}, then {}", first.name, second.name);
    let mut case = Case::new();
    let proposals = [first, second].map(|act| {
        let absent = act.approvers[turn % act.approvers.len()];
        let (action, evidence) = case.propose(act, absent);
        assert_eq!(case.status(action), ActionStatus::Proposed, "{pair}, without {absent}");
        assert!(!(act.stands)(&case), "{pair}, without {absent}");
        (absent, Operation::ApproveAction { action, evidence })
    });
    let [earlier, later] = proposals
        .map(|(absent, approval)| submit(&mut case.world.zones, Financial, &[absent], approval));
    assert_eq!(earlier, "ok", "{pair}");
    assert!((first.stands)(&case), "{pair}: the first is undone");
    assert_eq!((second.stands)(&case), later == "ok", "{pair}: {later}");
    case.check_customers(&pair);
    if case.has_freeze(Direction::Both) {
        let payment = transfer(YEN, case.ann, case.bob, 1);
        let paid = submit(&mut case.world.zones, Financial, &["ann"], payment);
        assert_eq!(paid, "source_frozen", "{pair}");
    }
    later
}

#[test]
fn a_second_act_never_weakens_the_first_and_none_works_with_an_officer_too_few() {
    let acts = || RESTRICTIONS.iter().chain(&MOVEMENTS);
    let mut faults = Vec::new();
    for first in acts() {
        for (turn, second) in acts().enumerate().filter(|(_, it)| it.name != first.name) {
            let refusal = REFUSED.iter().find(|it| it[..2] == [first.name, second.name]);
            let found = run_pair(first, second, turn);
            if found != refusal.map_or("ok", |it| it[2]) {
                faults.push(format!("{}, then {}: {found}", first.name, second.name));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
