//! Every rule on every path. The tables of `docs/reference/money-rules.md` generate the cases.
//!
//! A [path](paths) makes the movement of one row with real operations, and a [probe](probes) puts
//! one of its parties under the rule of one column. The cell says what must then happen. A row
//! without a path fails, and so does a column without a probe. The ledger's own tests keep the
//! first table equal to its code, so a new path or rule cannot be left out.

mod banks;
mod bridge;
mod ledgers;
mod netting;
mod pairs;
mod paths;
mod probes;

use crate::economy::{
    Business, Economy, FEE, FUNDS, Financial, HOLDERS, MAKER, Side, TICKET, YEN, action, reversal,
    terms,
};
use kanjo_types::journal::{Posting, PostingKind};
use kanjo_types::money::{AdminAction, Grant, Role};
use kanjo_types::policy::{ClawbackPolicy, ReversalRule};
use kanjo_types::stored::Entry;
use kanjo_types::{Amount, Operation, Policy, ResultCode, TokenId, WalletId};
use kanjo_zone_sim::Chain;
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, genesis};
use paths::Path;
use probes::Probe;

const PAGE: &str = include_str!("../../../../../docs/reference/money-rules.md");
/// What most paths move.
const AMOUNT: u128 = 100;
/// The outcomes of netting payments of which a rule stops one.
const NOT_NETTED: [&str; 2] = ["policy_forbids", "nothing_settles"];
/// The business zone's second user.
const SHOP: &str = "shop";

/// Two zones, each with one token under `charter`, in which no rule stops anyone yet.
struct World {
    zones: Economy,
    charter: Policy,
}

/// Someone in a movement, and its wallets. They differ only for a zone wallet.
#[derive(Clone, Copy)]
struct Party {
    name: &'static str,
    wallet: WalletId,
    home: WalletId,
}

/// The code of a result or of a refusal.
type Outcome = String;

/// A movement that lacks only its last step.
struct Movement {
    side: Side,
    token: TokenId,
    payer: Option<Party>,
    payee: Option<Party>,
    delegate: Option<Party>,
    /// It nets payments, which the ledger refuses to do in a token with fees, limits or reversals.
    is_netted: bool,
    /// It adds to a hold, and so pays no flat fee of its own.
    is_increase: bool,
    /// The columns in which the page's text gives this path another entry than its row has.
    exceptions: Vec<(&'static str, &'static str)>,
    finish: Box<dyn FnOnce(&mut Economy) -> Outcome>,
}

impl Movement {
    /// Gives this path `entry` in each of `columns`.
    fn except(mut self, columns: &[&'static str], entry: &'static str) -> Self {
        self.exceptions.extend(columns.iter().map(|column| (*column, entry)));
        self
    }

    fn entry<'a>(&self, column: &str, of_row: &'a str) -> &'a str {
        self.exceptions.iter().find(|(it, _)| *it == column).map_or(of_row, |(_, entry)| entry)
    }
}

/// What the last step of a movement did.
struct Effect {
    outcome: Outcome,
    postings: Vec<Posting>,
    /// The transaction that moved the money, or else the last one.
    entry: Option<Entry>,
}

impl World {
    fn new(extend: fn(&mut Policy, &Chain)) -> Self {
        let mut fz = Chain::new(genesis("financial", 1, "PLAIN", &HOLDERS.map(|it| (it, 0))));
        let mut bz = Chain::new(genesis("retail", 1, "GOODS", &[(MAKER, 0), (SHOP, 0)]));
        fz.register(&bz, None);
        bz.register(&fz, None);
        let charter = |chain: &Chain| {
            let reversal = ReversalRule { window_ms: 86_400_000, clawback: ClawbackPolicy::Claim };
            let mut charter = Policy { reversal: Some(reversal), ..Policy::default() };
            (charter.freezable, charter.seizable) = (true, true);
            extend(&mut charter, chain);
            charter
        };
        let (financial, business) = (charter(&fz), charter(&bz));
        let mut world = Self { zones: Economy { fz, bz }, charter: financial.clone() };
        assert_eq!(world.create_token(Financial, "YEN", financial), YEN);
        assert_eq!(world.create_token(Business, "TICKET", business), TICKET);
        world
    }

    /// Creates a token, and gives everyone [`FUNDS`].
    fn create_token(&mut self, side: Side, symbol: &str, charter: Policy) -> TokenId {
        let token = crate::economy::create_token(&mut self.zones[side], symbol, charter, &[]);
        let wallets = self.admit_everyone(side, token);
        let issue = |to| Operation::Issue { token, to, amount: Amount(FUNDS) };
        self.govern(side, wallets.into_iter().map(issue).collect());
        token
    }

    /// Waives a new token's fee, and puts all wallets on its allow list. Returns those wallets.
    fn admit_everyone(&mut self, side: Side, token: TokenId) -> Vec<WalletId> {
        let chain = &self.zones[side];
        let wallets: Vec<_> = chain.genesis.users.iter().map(|it| chain.wallet(&it.name)).collect();
        let charter = self.charter_of(side, token);
        let approved = wallets.iter().filter(|_| charter.allow_list);
        let mut operations: Vec<_> = approved.map(|it| terms(token, *it, true, 0)).collect();
        let policy = Box::new(Policy { fee: None, ..charter });
        operations.push(action(AdminAction::SetPolicy { token, policy }));
        self.govern(side, operations);
        wallets
    }

    fn charter_of(&self, side: Side, token: TokenId) -> Policy {
        let rules = &self.zones[side].ledger.tokens().get(&token).unwrap().record.rules;
        rules.as_ref().map(|it| it.charter.clone()).unwrap_or_default()
    }

    #[track_caller]
    fn govern(&mut self, side: Side, operations: Vec<Operation>) {
        assert_eq!(self.zones[side].run(&[GOVERNOR], operations).unwrap().result, ResultCode::Ok);
    }

    /// Gives a role to `holders`, of whom `threshold` must sign.
    fn assign(
        &mut self,
        (side, token): (Side, TokenId),
        role: Role,
        names: &[&str],
        threshold: u8,
    ) {
        let mut holders: Vec<_> = names.iter().map(|it| self.zones[side].user(it)).collect();
        holders.sort_unstable();
        let grant = Grant { role, holders, threshold };
        let assignment = action(AdminAction::SetRole { token, grant });
        self.zones.ok(side, &[GOVERNOR, RELAYER], assignment);
    }

    fn party(&self, side: Side, name: &'static str) -> Party {
        let is_mirror = side == Business && HOLDERS.contains(&name);
        let wallet =
            if is_mirror { self.zones.mirror_wallet(name) } else { self.zones[side].wallet(name) };
        Party { name, wallet, home: wallet }
    }

    fn finish(&mut self, movement: Movement) -> Effect {
        let (side, token) = (movement.side, movement.token);
        let start = self.zones[side].blocks.len();
        let outcome = (movement.finish)(&mut self.zones);
        let entries = || self.zones[side].blocks[start..].iter().flat_map(|block| &block.entries);
        let postings_of = |entry: &Entry| {
            entry.postings().unwrap().into_iter().filter(|it| it.token == token).collect::<Vec<_>>()
        };
        let moving = entries().find(|entry| !postings_of(entry).is_empty());
        let entry = moving.or(entries().next_back()).cloned();
        Effect { outcome, postings: entries().flat_map(postings_of).collect(), entry }
    }
}

/// Submits one operation, and returns the code of its result or refusal.
fn submit(zones: &mut Economy, side: Side, names: &[&str], operation: Operation) -> Outcome {
    let outcome = zones.run(side, names, operation);
    outcome.map_or_else(|it| it.refusal.code(), |entry| entry.result.code()).to_owned()
}

/// A table of the page, without the first column's heading.
struct Table {
    columns: Vec<&'static str>,
    /// Each movement's name, which is its description up to the first comma, and its cells.
    rows: Vec<(&'static str, Vec<&'static str>)>,
}

impl Table {
    /// Reads the table whose second heading is `heading`.
    fn with(heading: &str) -> Self {
        let cells = |line: &'static str| {
            line.trim_matches('|').split('|').map(|cell| cell.trim().trim_matches('*'))
        };
        let start = format!("| movement | {heading} |");
        let mut lines = PAGE.lines().skip_while(|line| !line.starts_with(&start));
        let columns = cells(lines.next().unwrap()).skip(1).collect();
        let row = |line| {
            let mut cells = cells(line);
            (cells.next().unwrap().split(',').next().unwrap(), cells.collect())
        };
        // No open ledger has a path for that. The tests of a move cover it.
        let has_path = |it: &&str| !it.starts_with("| History that is carried");
        let rows = lines.skip(1).take_while(|it| !it.is_empty()).filter(has_path);
        Self { columns, rows: rows.map(row).collect() }
    }

    fn names(&self) -> Vec<&str> {
        self.rows.iter().map(|(name, _)| *name).collect()
    }
}

/// Returns whether `outcome` is what the page says that a stranger gets for the rule of `column`.
fn is_concealed(column: &str, probe: &Probe, outcome: &str) -> bool {
    let is_private = match column {
        "payee closed" | "allow list" | "balance limit" => true,
        _ => column.contains("frozen") && !["token", "suspension"].contains(&probe.name),
    };
    is_private
        && (outcome == "wallet_unavailable"
            || (column == "payer frozen" && outcome == "insufficient_funds"))
}

/// Puts a path under a probe, and returns a complaint if the outcome contradicts `cell`. Returns
/// `None` if the probe cannot be applied to the path.
fn try_cell(path: Path, probe: &Probe, column: &str, cell: &str) -> Option<Result<(), String>> {
    let mut world = World::new(probe.charter);
    let movement = path(&mut world);
    let (has_home, cell) = (cell == "both", movement.entry(column, cell));
    let is_applied = matches!(cell, "yes" | "both" | "signer" | "refused" | "sum" | "if spendable");
    if cell == "–" || (probe.is_for_home && !has_home) || !(probe.impose)(&mut world, &movement) {
        return None;
    }
    let Movement { side, payee, is_netted, is_increase, .. } = movement;
    let Effect { outcome, postings, .. } = world.finish(movement);
    let is_fee = |it: &Posting| {
        it.kind == PostingKind::Fee || (it.kind == PostingKind::Hold && it.amount.0 == AMOUNT + FEE)
    };
    // A fee is the one rule that stops nothing.
    let outcome = if outcome == "ok" && postings.iter().any(is_fee) { "fee" } else { &outcome };
    let is_stopped = postings.is_empty() || outcome == "fee";
    let is_closed = |it: Party| world.zones[side].ledger.is_closed(it.home);
    let is_right = match cell {
        "signer" => outcome == "signer_suspended" && is_stopped,
        "refused" => outcome == "policy_forbids" && is_stopped,
        "reopens" => outcome == "ok" && !payee.is_some_and(is_closed),
        _ if is_applied => {
            is_stopped
                && (probe.codes.contains(&outcome)
                    || is_concealed(column, probe, outcome)
                    || (is_netted && NOT_NETTED.contains(&outcome))
                    || outcome == "settlement_failed"
                    || (outcome == "no_interbank_agreement" && probe.codes == ["wallet_closed"])
                    || (outcome == "no_interbank_agreement" && is_netted && column == "fee")
                    || (cell == "sum" && outcome == "insufficient_funds")
                    || (is_increase && outcome == "excess_declined"))
        }
        // Only an empty wallet can be closed, so there may be nothing to move.
        "exempt" | "at hold" if probe.codes == ["wallet_closed"] => outcome != "wallet_closed",
        "exempt" | "at hold" | "as paid" => outcome == "ok",
        _ => panic!("the page does not define the entry {cell}"),
    };
    Some(if is_right { Ok(()) } else { Err(format!("{outcome} with {} postings", postings.len())) })
}

/// Checks one column of the table of rules against every path.
fn check_column(column: &str) {
    let table = Table::with("payee's bank");
    let index = table.columns.iter().position(|it| *it == column).unwrap();
    let mut faults = Vec::new();
    let mut above = "";
    for (name, cells) in &table.rows {
        let cell = cells[index];
        let was_applied = matches!(std::mem::replace(&mut above, cell), "yes" | "signer");
        if cell == "at hold" && !was_applied {
            faults.push(format!("{name}: the hold in the row above does not apply the rule"));
        }
        // The rows of the movements that leave a ledger test what applies when they are sent.
        if matches!(cell, "–" | "when sent") {
            continue;
        }
        let mut tried = 0;
        for (way, path) in paths::of(name).into_iter().enumerate() {
            for probe in probes::of(column) {
                let Some(result) = try_cell(path, &probe, column, cell) else { continue };
                tried += 1;
                let fault = |found| format!("{name} ({way}), {}: {found}, not {cell}", probe.name);
                faults.extend(result.err().map(fault));
            }
        }
        // A wallet with an open hold cannot close, and a reversal releases it before any claim.
        let cannot_arise =
            name.ends_with("tolerance") && ["payer closed", "open claims"].contains(&column);
        // A settlement token has no reversals, and so no claims.
        let cannot_arise = cannot_arise || (name.ends_with("two banks") && column == "open claims");
        // Only a seizure empties a wallet for the probes, and prefunding needs a token without.
        let cannot_arise =
            cannot_arise || (name.starts_with("Prefunding") && column == "payer closed");
        if tried == 0 && !cannot_arise && !matches!(cell, "exempt" | "at hold" | "as paid") {
            faults.push(format!("{name}: no probe tests the entry {cell}"));
        }
    }
    assert!(faults.is_empty(), "{column}:\n{}", faults.join("\n"));
}

macro_rules! columns {
    ($($test:ident: $column:literal,)+) => {
        $(#[test]
        fn $test() {
            check_column($column);
        })+

        #[test]
        fn every_column_has_a_test() {
            assert_eq!(Table::with("payee's bank").columns, [$($column),+]);
        }
    };
}

columns! {
    payee_bank: "payee's bank",
    payer_suspended: "payer suspended",
    payer_closed: "payer closed",
    payee_closed: "payee closed",
    payer_frozen: "payer frozen",
    payee_frozen: "payee frozen",
    delegate_stopped: "agent or spender frozen or suspended",
    allow_list: "allow list",
    open_claims: "open claims",
    payment_limits: "payment limits",
    fee: "fee",
    floor: "floor and credit",
    balance_limit: "balance limit",
}

#[test]
fn only_the_acts_of_a_role_wait_for_its_second_approval() {
    let table = Table::with("role");
    assert_eq!(table.names(), Table::with("payee's bank").names());
    for (name, cells) in &table.rows {
        // The first path of a row is the movement that the row is named after.
        let path = paths::of(name)[0];
        let moves_with = |role: Option<Role>| {
            let mut world = World::new(|_, _| {});
            let movement = path(&mut world);
            let has_roles = world.charter_of(movement.side, movement.token).freezable;
            if let Some(role) = role.filter(|_| has_roles) {
                let holders = if movement.side == Financial { "ann" } else { MAKER };
                // A guest token's issuer is its bridge, for good.
                if !name.contains("guest") || role != Role::Issuer {
                    let scope = (movement.side, movement.token);
                    world.assign(scope, role, &[GOVERNOR, RELAYER, holders], 3);
                }
            }
            let effect = world.finish(movement);
            (effect.outcome, effect.postings.len())
        };
        let free = moves_with(None);
        assert_eq!(free.0, "ok", "{name}");
        for role in [Role::Issuer, Role::Reverser, Role::Accountant] {
            let found = moves_with(Some(role));
            let is_right =
                if cells[0].contains(role.name()) { found.1 == 0 } else { found == free };
            assert!(is_right, "{name}: {found:?} if the {} needs three approvals", role.name());
        }
    }
}

#[test]
fn a_reversal_undoes_the_movements_that_the_page_names() {
    let mut faults = Vec::new();
    for (name, cells) in &Table::with("role").rows {
        for (way, path) in paths::of(name).into_iter().enumerate() {
            let mut world = World::new(|_, _| {});
            let movement = path(&mut world);
            let (side, token, is_netted) = (movement.side, movement.token, movement.is_netted);
            let cell = movement.entry("reversible", cells[1]);
            let Effect { outcome, entry, .. } = world.finish(movement);
            let reversal = reversal(&world.zones[side], token, &entry.unwrap());
            let found = submit(&mut world.zones, side, &[GOVERNOR], reversal);
            let expected: &[&str] = match cell {
                "yes" if !is_netted => &["ok"],
                _ => &["not_reversible", "policy_forbids", "bad_evidence"],
            };
            if outcome != "ok" || !expected.contains(&found.as_str()) {
                faults.push(format!("{name} ({way}): {outcome}, then {found}"));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
