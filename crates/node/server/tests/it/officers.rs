//! The access matrix of two banks: an officer reads all of its bank's token on every route, and
//! nothing of the other bank, nor of a wallet or user beyond that token.

use crate::access::Bank;
use crate::common::money::{self, LATER, action, assert_code, partial_reversal, pay, reserve};
use crate::common::{HttpResponse, admin};
use crate::scene::order;
use kanjo_api::events::EventId;
use kanjo_auth::routes::{ROUTES, Right};
use kanjo_auth::{ApiKey, Scope};
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::label::LabelTarget;
use kanjo_types::money::{AdminAction, Condition, Direction, FreezeTarget, Grant, Role};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{
    ActionId, Amount, Hash, Operation, PaymentId, PendingId, Policy, TokenId, TransactionId,
    UserId, WalletId,
};
use serde_json::{Value, json};

/// A bank's token, its user, and two of its customers.
#[derive(Clone, Copy)]
struct Branch {
    token: TokenId,
    bank: usize,
    payer: usize,
    payee: usize,
}

const A: Branch = Branch { token: TokenId(3), bank: 1, payer: 3, payee: 4 };
const B: Branch = Branch { token: TokenId(4), bank: 2, payer: 5, payee: 6 };
const RESERVES: TokenId = TokenId(5);
/// The auditor of bank A, who signs nothing.
const OFFICER: usize = 7;

/// What one bank's customers and officers have done.
struct Activity {
    token: TokenId,
    user: UserId,
    wallet: WalletId,
    paid: TransactionId,
    hold: PendingId,
    freeze: ActionId,
}

struct Banks {
    bank: Bank,
    officer: ApiKey,
    staff: ApiKey,
}

impl Banks {
    /// Starts two banks. Bank A has also issued its token to a customer of bank B, and frozen it.
    fn start() -> Self {
        let (ledger, _, node) = money::start(8);
        let bank = Bank { admin: admin(&ledger.data()), ledger, node };
        let officer = bank.key("officer", &[Scope::Submit, Scope::ReadOwn], OFFICER);
        let staff = bank.key("staff", &[Scope::ReadAll], 0);
        let it = Self { bank, officer, staff };
        let ledger = &it.bank.ledger;
        let regulated = Policy { fee: None, ..money::policy(ledger) };
        for (symbol, issuer, policy) in [
            ("AJPY", A.bank, regulated.clone()),
            ("BJPY", B.bank, regulated),
            ("RES", 0, Policy::default()),
        ] {
            let token = CreateToken {
                symbol: symbol.to_owned(),
                name: symbol.to_owned(),
                decimals: 0,
                issuer: ledger.users[issuer],
                policy: Box::new(policy),
                grants: Vec::new(),
            };
            it.cosign(0, issuer, vec![Operation::CreateToken(token)]);
        }
        it.open(A, B);
        it.open(B, A);
        it.appoint(Role::Auditor, OFFICER);
        let to = ledger.wallets[B.payer];
        it.run(A.bank, Operation::Issue { token: A.token, to, amount: Amount(1) });
        it.freeze(A, B.payer);
        it
    }

    fn open(&self, own: Branch, other: Branch) {
        let (ledger, token) = (&self.bank.ledger, own.token);
        let (limit, wallet, mode) =
            (Amount(2_000), ledger.wallets[own.bank], SettlementMode::Netting);
        let terms =
            InterbankTerms { enabled: true, limit, settlement_token: RESERVES, wallet, mode };
        self.run(own.bank, Operation::SetInterbankTerms { token, other: other.token, terms });
        let (time_zone, default_category) = ("JST-9".to_owned(), "liabilities".to_owned());
        self.run(own.bank, Operation::OpenBooks { token, time_zone, default_category });
        for customer in [own.payer, own.payee] {
            let (user, wallet) = (ledger.users[customer], ledger.wallets[customer]);
            let label = |target| Operation::Label {
                target,
                external_id: Some("secret-id".to_owned()),
                category: Some("secret-category".to_owned()),
                metadata: [].into(),
            };
            let operations = vec![
                label(LabelTarget::User(user)),
                label(LabelTarget::Wallet(wallet)),
                Operation::SetBank { wallet, tokens: vec![token] },
            ];
            self.cosign(customer, own.bank, operations);
        }
    }

    fn cosign(&self, author: usize, party: usize, operations: Vec<Operation>) -> TransactionId {
        let parties = Vec::from_iter((party != author).then_some(party));
        let signed = money::sign_with(&self.bank.ledger, author, &parties, operations);
        money::submit_ok(&self.bank.admin, &signed)
    }

    fn run(&self, author: usize, operation: Operation) -> TransactionId {
        self.cosign(author, author, vec![operation])
    }

    fn appoint(&self, role: Role, user: usize) {
        let grant = Grant { role, holders: vec![self.bank.ledger.users[user]], threshold: 1 };
        self.run(A.bank, action(AdminAction::SetRole { token: A.token, grant }, Vec::new()));
    }

    fn freeze(&self, by: Branch, customer: usize) -> ActionId {
        let target = FreezeTarget::Wallet(self.bank.ledger.wallets[customer]);
        let (token, direction) = (by.token, Direction::Outgoing);
        let freeze = AdminAction::Freeze { token, target, direction, until_ms: None };
        ActionId::derive(self.run(by.bank, action(freeze, Vec::new())), 0, 0)
    }

    /// Has a bank's customers pay, hold and fail, and its officers reverse, freeze and set terms.
    fn trade(&self, at: Branch, funds: u128) -> Activity {
        let (ledger, token) = (&self.bank.ledger, at.token);
        let (user, wallet) = (ledger.users[at.payer], ledger.wallets[at.payer]);
        self.run(at.bank, Operation::Issue { token, to: wallet, amount: Amount(funds) });
        let paid = self.run(at.payer, pay(ledger, token, at.payer, at.payee, 700));
        let hold =
            vec![reserve(ledger, token, at.payer, at.payee, 50, LATER), order(0, "secret-order")];
        let hold = PendingId::derive(self.cosign(at.payer, at.payer, hold), 0, 0);
        let too_much = vec![pay(ledger, token, at.payer, at.payee, 2 * funds)];
        money::send(&self.bank.admin, &money::signed(ledger, at.payer, too_much));
        let reversal = partial_reversal(token, PaymentId { transaction: paid, posting: 0 }, 5);
        self.run(at.bank, action(reversal, vec![self.bank.admin.evidence(paid).unwrap()]));
        let (credit, floor) = (Amount::ZERO, Amount(1));
        let terms =
            AdminAction::SetTerms { token, wallet, approved: false, class: 0, credit, floor };
        self.run(at.bank, action(terms, Vec::new()));
        Activity { token, user, wallet, paid, hold, freeze: self.freeze(at, at.payee) }
    }

    fn get(&self, key: &ApiKey, path: &str) -> HttpResponse {
        self.bank.send(Some(key), "GET", &format!("/v1/{path}"))
    }

    /// Returns the officer's response, after checking that it shows nothing of bank B, no label,
    /// and no owner of a wallet that has not signed in bank A's token.
    #[track_caller]
    fn read(&self, path: &str) -> HttpResponse {
        let (response, ledger) = (self.get(&self.officer, path), &self.bank.ledger);
        let users = [A.payee, B.payer, B.payee].map(|it| ledger.users[it].to_string());
        let others =
            ["secret-".to_owned(), "\"token\":4".to_owned(), ledger.wallets[B.payee].to_string()];
        for secret in users.iter().chain(&others) {
            assert!(
                !response.text().contains(secret),
                "{path} shows {secret}: {}",
                response.text()
            );
        }
        response
    }

    /// Returns the first page of each list that the officer might search for the other bank.
    fn lists(&self) -> Vec<(String, u16, Value)> {
        let wallet = self.bank.ledger.wallets[B.payer];
        let mut paths = Vec::from_iter(
            Table::AUXILIARY.map(|it| format!("records/{}?of=AJPY&limit=1", it.name())),
        );
        for list in ["payments?", "payments?status=partly_reversed&", "movements?", "holds?"] {
            paths.push(format!("{list}token=AJPY&limit=1"));
            paths.push(format!("{list}token=AJPY&limit=1&wallet={wallet}"));
        }
        let others = [
            "users",
            "wallets",
            "events?limit=1000",
            "tokens/AJPY/holders",
            "trial-balance?token=AJPY",
        ];
        paths.extend(others.map(str::to_owned));
        let page = |path: String| {
            let response = self.read(&path);
            let mut json = response.json();
            for public in ["height", "time_ms", "next_after"] {
                json.as_object_mut().unwrap().remove(public);
            }
            (path, response.status, json)
        };
        paths.into_iter().map(page).collect()
    }
}

impl Activity {
    /// Returns the paths that show what concerns the token.
    fn token_paths(&self) -> Vec<String> {
        let Self { token, wallet, paid, hold, freeze, .. } = self;
        let (state, (first, last)) =
            (RowKey::wallet_state(*wallet, *token).0, RowKey::range_of_token(*token));
        let rate = "from=2024-01-01&to=2024-01-31&rate_ppm=1000&day_count=act_365&rounding=down";
        let mut paths = vec![
            format!("transactions/{paid}"),
            format!("transactions/{paid}/reversal-evidence"),
            format!("proofs/transactions/{paid}"),
            format!("proofs/reversals/{paid}?token={token}"),
            format!("payments/{paid}"),
            format!("movements/{paid}-0"),
            format!("holds/{hold}"),
            format!("wallets/{wallet}/balances/{token}"),
            format!("wallets/{wallet}/states/{token}"),
            format!("wallets/{wallet}/history?token={token}"),
            format!("wallets/{wallet}/journal?token={token}"),
            format!("wallets/{wallet}/statement?token={token}"),
            format!("proofs/wallets/{wallet}/states/{token}?version=2"),
            format!("records/wallet_states/{state}"),
            format!("records/wallet_states/{state}/history"),
            format!("records/terms/{state}"),
            format!("records/actions/{freeze}"),
            format!("proofs/records/terms/{state}?version=1"),
            format!("proofs/records/actions/{freeze}"),
            format!("proofs/ranges?of=interbank_agreements.{}.{}", first.0, last.0),
            format!("tokens/{token}/holders"),
            format!("accruals?token={token}&wallets={wallet}&{rate}"),
            format!("payments?token={token}&wallet={wallet}"),
        ];
        let lists =
            ["payments", "movements", "holds", "proposals", "books", "trial-balance", "interbank"];
        paths.extend(lists.map(|it| format!("{it}?token={token}")));
        let tables =
            ["actions", "freezes", "terms", "refunds", "reversals", "claims", "pending_payments"];
        paths.extend(tables.map(|it| format!("records/{it}?of={token}")));
        paths
    }

    /// Returns the paths that show more of the customer than its rows in the token.
    fn customer_paths(&self) -> Vec<String> {
        let Self { token, user, wallet, .. } = self;
        let state = RowKey::wallet_state(*wallet, *token).0;
        vec![
            format!("users/{user}"),
            format!("wallets/{wallet}"),
            format!("records/wallets/{wallet}"),
            format!("records/labels/{wallet}"),
            format!("records/wallet_banks/{wallet}"),
            format!("records/terms?of={wallet}"),
            format!("records/bindings?of={token}"),
            format!("payments?wallet={wallet}"),
            format!("payments?wallet={wallet}&token={token}&status=failed"),
            format!("payments?token={token}&status=failed"),
            format!("events?wallet={wallet}"),
            format!("proofs/users/{user}"),
            format!("proofs/wallets/{wallet}"),
            // These name the wallet's other tokens, or the next wallet.
            format!("proofs/wallets/{wallet}/states/{token}"),
            format!("proofs/wallets/{wallet}/statement?token={token}"),
            format!("proofs/records/wallet_states/{state}"),
            format!("proofs/records/terms/{state}"),
            format!("proofs/ranges?of=wallet_states.{state}.{state}"),
            "proposals".to_owned(),
        ]
    }

    /// Returns the paths that have no response to compare with: streams, and an unused key.
    fn further_paths(&self) -> Vec<String> {
        let Self { user, wallet, .. } = self;
        vec![
            format!("stream/wallets/{wallet}"),
            format!("stream/events?wallet={wallet}"),
            format!("users/{user}/idempotency-keys/k"),
        ]
    }

    fn all_paths(&self) -> Vec<String> {
        [self.token_paths(), self.customer_paths(), self.further_paths()].concat()
    }

    /// Returns ids in the same token that do not exist.
    fn absent(&self) -> Self {
        let (id, paid) = ([9; 16], TransactionId(Hash([9; 32])));
        let (user, wallet, hold, freeze) = (UserId(id), WalletId(id), PendingId(id), ActionId(id));
        Self { token: self.token, user, wallet, paid, hold, freeze }
    }
}

/// Checks that `paths` has every route that a customer can get, but those that no role affects.
fn assert_covers_routes(paths: &[String]) {
    let unaffected =
        ["/v1/zones", "/v1/relay", "orders", "/v1/eth", "payee-name", "payment-requests"];
    for (method, route, right) in ROUTES {
        let is_route = |path: &String| {
            let path = format!("/v1/{}", path.split('?').next().unwrap());
            path.split('/').count() == route.split('/').count()
                && path
                    .split('/')
                    .zip(route.split('/'))
                    .all(|(it, of)| it == of || of.starts_with('{'))
        };
        let is_exempt = (*method, *right) != ("GET", Right::Scope(Scope::ReadOwn))
            || unaffected.iter().any(|it| route.contains(it));
        assert!(is_exempt || paths.iter().any(is_route), "the matrix lacks {route}");
    }
}

#[test]
fn an_officer_reads_its_token_on_every_route_and_nothing_of_the_other_bank() {
    let it = Banks::start();
    let own = it.trade(A, 50_000);
    let before = it.lists();
    let foreign = it.trade(B, 777_001);
    before.iter().zip(&it.lists()).for_each(|(before, after)| assert_eq!(before, after));
    let listed = before.iter().map(|(path, ..)| path.clone());
    assert_covers_routes(&Vec::from_iter(listed.chain(foreign.all_paths())));

    for path in own.token_paths() {
        let response = it.read(&path);
        assert_eq!(response.status, 200, "{path}: {}", response.text());
    }
    for path in [foreign.token_paths(), foreign.customer_paths()].concat() {
        assert_eq!(it.get(&it.staff, &path).status, 200, "{path}");
    }
    let assert_hidden = |paths: Vec<String>, absent: Vec<String>| {
        for (path, absent) in paths.iter().zip(absent) {
            let (found, expected) = (it.read(path), it.read(&absent));
            assert!(matches!(found.status, 403 | 404), "{path}: {}", found.text());
            assert_eq!((found.status, found.text()), (expected.status, expected.text()), "{path}");
        }
    };
    assert_hidden(foreign.all_paths(), foreign.absent().all_paths());
    // Neither its own customer nor one to whom it has issued its token is open to it.
    for customer in [Activity { token: A.token, ..foreign }, own] {
        assert_hidden(customer.customer_paths(), customer.absent().customer_paths());
    }
    let stranger = it.bank.ledger.wallets[B.payer];
    assert_eq!(it.read(&format!("wallets/{stranger}/balances/AJPY")).json()["balance_minor"], "1");
    assert!(it.get(&it.staff, "trial-balance?token=AJPY").text().contains("secret-category"));
    let events = it.read("events?limit=1000").text();
    for kind in [
        "funds.issued",
        "payment.succeeded",
        "payment.reversed",
        "hold.placed",
        "wallet.frozen",
        "COURT_ORDER",
    ] {
        assert!(events.contains(kind), "{kind}: {events}");
    }
    let reversed = it.read("payments?token=AJPY&status=partly_reversed").json();
    assert_eq!(reversed["payments"].as_array().unwrap().len(), 1);
}

#[test]
fn each_role_but_the_governors_opens_its_token_for_as_long_as_it_is_held() {
    let it = Banks::start();
    let own = it.trade(A, 50_000);
    let reads = |key: &ApiKey| {
        let statuses = own.token_paths().into_iter().map(|path| it.get(key, &path).status);
        statuses.filter(|status| *status == 200).count()
    };
    let all = own.token_paths().len();
    let outsider = it.bank.key("outsider", &[Scope::ReadOwn], B.bank);
    let bank = it.bank.key("bank", &[Scope::ReadOwn], A.bank);
    assert_eq!([reads(&it.officer), reads(&bank), reads(&outsider)], [all, all, 0]);

    let client = it.bank.client(Some(&it.officer));
    let may_probe = |token| {
        let condition = Condition::BalanceAtLeast { wallet: own.wallet, token, amount: Amount(1) };
        let probe = money::signed(&it.bank.ledger, OFFICER, vec![Operation::Require { condition }]);
        client.submit(&probe).is_ok()
    };
    assert_eq!([may_probe(A.token), may_probe(B.token)], [true, false]);
    it.appoint(Role::Auditor, A.bank);
    assert_eq!((reads(&it.officer), may_probe(A.token)), (0, false));
    for role in [Role::Issuer, Role::Freezer, Role::Reverser, Role::Approver, Role::Accountant] {
        it.appoint(role, OFFICER);
        assert_eq!(reads(&it.officer), all, "{role:?}");
        it.appoint(role, A.bank);
        assert_eq!(reads(&it.officer), 0, "{role:?}");
    }
    let after = EventId::end_of_block(it.bank.node.height());
    it.run(A.payer, pay(&it.bank.ledger, A.token, A.payer, A.payee, 1));
    assert!(crate::events::poll(&client, after, None, 9).is_empty());
    it.appoint(Role::Governor, OFFICER);
    assert_eq!(reads(&it.officer), 0);
}

#[test]
fn each_bank_reads_its_own_leg_of_a_payment_between_them_and_the_payees_reverses_it() {
    let it = Banks::start();
    let ledger = &it.bank.ledger;
    let [payer, payee] = [A.payer, B.payee].map(|user| ledger.wallets[user]);
    it.run(A.bank, Operation::Issue { token: A.token, to: payer, amount: Amount(50_300) });
    it.run(B.bank, Operation::Issue { token: B.token, to: payee, amount: Amount(777_000) });
    // So that the supply is no balance.
    let to = ledger.wallets[B.payer];
    it.run(B.bank, Operation::Issue { token: B.token, to, amount: Amount(9) });
    let after = EventId::end_of_block(it.bank.node.height());
    let paid = it.run(A.payer, pay(ledger, A.token, A.payer, B.payee, 300));
    let reverser = it.bank.key("reverser", &[Scope::ReadOwn], B.bank);
    let evidence = it.bank.client(Some(&reverser)).evidence(paid).unwrap();
    let reversal = partial_reversal(B.token, PaymentId { transaction: paid, posting: 0 }, 100);
    let reversed = it.run(B.bank, action(reversal, vec![evidence]));

    let banks = [
        (&it.officer, A.token, payer, 1, ["777300", "777200", "COURT_ORDER"].as_slice()),
        (&reverser, B.token, payee, 0, ["50000", "50100"].as_slice()),
    ];
    for (key, token, wallet, posting, secrets) in banks {
        let client = it.bank.client(Some(key));
        let view = client.payment(paid).unwrap();
        assert_eq!((view.token, view.id.posting, view.reversed), (token, posting, Amount(100)));
        let listed = it.get(key, &format!("payments?token={token}")).json();
        assert_eq!(listed["payments"].as_array().unwrap().len(), 1);
        assert_eq!(listed["payments"][0]["id"], json!(view.id));
        let states = client.evidence(paid).unwrap().states;
        assert_eq!(Vec::from_iter(states.iter().map(|it| it.state.key())), [(wallet, token)]);
        assert!(client.transaction(paid).unwrap().withheld_operations.is_empty());
        let events = crate::events::poll(&client, after, None, 9);
        assert_eq!(events.len(), 3, "{events:?}");
        for event in events {
            assert_eq!((event.token(), event.wallets), (Some(token), vec![wallet]));
            assert!(event.entries.iter().all(|it| it.token == token));
        }
        for path in [
            format!("transactions/{paid}"),
            format!("transactions/{reversed}"),
            format!("transactions/{reversed}/reversal-evidence"),
            format!("proofs/transactions/{reversed}"),
            format!("proofs/reversals/{paid}?token={token}"),
            "events?limit=1000".to_owned(),
        ] {
            // Bank A has given the same reason for its own actions.
            let is_own = |secret: &str| secret == "COURT_ORDER" && path.starts_with("events");
            let text = it.get(key, &path).text();
            let is_shown =
                |secret: &&str| !is_own(secret) && text.contains(&format!("\"{secret}\""));
            assert!(!secrets.iter().any(is_shown), "{path}: {text}");
        }
    }
    let proof =
        |key, token: TokenId| it.get(key, &format!("proofs/reversals/{paid}?token={token}"));
    assert_eq!(proof(&reverser, B.token).status, 200);
    assert_code(&proof(&it.officer, A.token), 403, "forbidden");
    assert_code(&proof(&it.officer, B.token), 403, "forbidden");
    let position = it.get(&it.officer, "interbank?token=AJPY").json();
    assert_eq!(position["agreements"][0]["other_wallet_owner"], json!(ledger.users[B.bank]));
}

#[test]
fn only_its_officers_see_a_banks_totals_change() {
    let it = Banks::start();
    let ledger = &it.bank.ledger;
    let to = ledger.wallets[A.payer];
    it.run(A.bank, Operation::Issue { token: A.token, to, amount: Amount(50_000) });
    let customer = it.bank.key("customer", &[Scope::ReadOwn], A.payer);
    let competitor = it.bank.key("competitor", &[Scope::ReadOwn], B.bank);
    let (row, (first, last)) =
        (RowKey::token(A.token).0, (RowKey::token(TokenId(1)).0, RowKey::token(RESERVES).0));
    let paths = [
        "tokens/AJPY".to_owned(),
        "tokens?symbol=AJPY".to_owned(),
        "proofs/tokens/AJPY".to_owned(),
        format!("records/tokens/{row}"),
        format!("records/tokens/{row}/history"),
        format!("proofs/records/tokens/{row}"),
        format!("proofs/records/tokens/{row}?version=4"),
        format!("proofs/ranges?of=tokens.{row}.{row}"),
    ];
    let all_tokens = format!("proofs/ranges?of=tokens.{first}.{last}");
    let look = |key| Vec::from_iter(paths.iter().map(|path| it.get(key, path).text()));
    let before = [look(&customer), look(&competitor), look(&it.officer)];
    let paid = it.run(A.payer, pay(ledger, A.token, A.payer, B.payee, 1_321));
    assert_eq!([look(&customer), look(&competitor)], before[..2]);
    for (path, (after, before)) in paths.iter().zip(look(&it.officer).iter().zip(&before[2])) {
        assert_ne!(after, before, "{path}");
    }
    assert_eq!([&competitor, &it.staff].map(|key| it.get(key, &all_tokens).status), [403, 200]);

    let [own, staff] = [&customer, &it.staff].map(|key| it.bank.client(Some(key)));
    let shown = |view: kanjo_api::TokenView| (view.totals_hidden, view.supply.0);
    assert_eq!(
        [&own, &staff].map(|it| shown(it.token(A.token).unwrap())),
        [(true, 0), (false, 48_680)]
    );
    assert!(!own.token(RESERVES).unwrap().totals_hidden);
    let view = own.transaction(paid).unwrap();
    assert!(!view.rows.iter().any(|row| matches!(row, kanjo_types::Record::Token(_))));
    let block = it.get(&it.staff, &format!("blocks/{}", it.bank.node.height())).json();
    assert_eq!(block["header"]["supply"], json!([]));

    // A customer's proof follows the policy.
    let policy = Box::new(Policy { freezable: false, ..staff.token(A.token).unwrap().policy });
    it.run(A.bank, action(AdminAction::SetPolicy { token: A.token, policy }, Vec::new()));
    assert_ne!(it.get(&customer, &paths[2]).text(), before[0][2]);
}
