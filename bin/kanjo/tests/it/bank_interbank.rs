//! Two bank links on one ledger, whose customers pay each other.

use crate::bank::{assert_ends, valid_xml};
use crate::bank_rig::{DEPOSIT, Fate, Part, Rig, pain_001, yen};
use kanjo_bank::api::{Conversion, Reconciliation, State};
use kanjo_bank::core_bank::AccountChange;
use kanjo_bank::{BankClient, CoreClient};
use kanjo_client::api::{SubmitOutcome, TokenRef};
use kanjo_client::keys::KeyStore;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_harness::{RunningProcess, WAIT_TIMEOUT};
use kanjo_testing::free_port;
use kanjo_types::books::ImportedEntry;
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::journal::Side;
use kanjo_types::{Access, Amount, Operation, ResultCode, TokenId, UserId, WalletId};
use serde_json::json;

const YAMA: &str = "0005-123-0076543";

/// The rig's bank, of DJPY, and the bank `botan`, of BJPY, at which `yama` has its account. They
/// net in CBDC, and either may owe the other 2,000.
struct Banks {
    rig: Rig,
    node: Client,
    tokens: [TokenId; 3],
    botan: [String; 2],
    _processes: [RunningProcess; 2],
}

impl Banks {
    fn start() -> Self {
        let rig = Rig::start("");
        let [core, link] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        for line in [
            "key new botan --no-passphrase",
            "user create botan --key botan --with-wallet",
            "token create BJPY --name Deposit --decimals 0 --issuer botan --charter none",
            "token create CBDC --name Reserves --decimals 0 --issuer bank --charter none",
            "token issue CBDC bank 10000",
            "wallet bank yama BJPY",
            "wallet bank cha BJPY",
            &format!("bank core init --data core2 --currency JPY --account {YAMA}=0"),
            &format!(
                "bank init --data link2 --genesis ledger/genesis.json --token BJPY --currency JPY \
                 --core http://{core} --core-key core2/bank.key --operator ops2"
            ),
            &format!(
                "bank add-company yama --data link2 --account {YAMA}=yama --key yama --maker yui \
                 --payee 0001-001-1234567=asa=アサ"
            ),
            "api-key create yui --data link2 --scope submit --out yui.key",
            "api-key create ops2 --data link2 --scope submit --out ops2.key",
        ] {
            rig.ok(line);
        }
        let _processes = [("core serve --data core2", &core), ("serve --data link2", &link)].map(
            |(line, at)| {
                RunningProcess::start(rig.command(&format!("bank {line} --json --listen {at}")))
            },
        );
        let node = Client::new(&rig.url(Part::Node)).unwrap();
        let tokens =
            ["DJPY", "BJPY", "CBDC"].map(|it| node.token_by_symbol(it).unwrap().unwrap().id);
        rig.bank("aiko", "issue 10000");
        Self { rig, node, tokens, botan: [core, link].map(|it| format!("http://{it}")), _processes }
    }

    /// Submits an operation of a user, which gets the user's wallet.
    fn submit(&self, name: &str, operation: impl FnOnce(WalletId) -> Operation) {
        let key = KeyStore::new(self.rig.path("ledger/home/keys")).load(name).unwrap();
        let (chain, key) = (self.node.status().unwrap().chain, key.unlock(None).unwrap());
        let user = UserId::derive(chain, &Access::Single(key.public()), 0);
        let draft = TransactionBuilder::new(chain, user)
            .operation(operation(WalletId::derive(chain, user, 0)));
        let outcome = self.node.submit_for_outcome(&draft.sign(&key).unwrap()).unwrap();
        assert!(
            matches!(outcome, SubmitOutcome::Recorded { result: ResultCode::Ok, .. }),
            "{outcome:?}"
        );
    }

    /// Sets the terms of the first `count` banks.
    fn agree(&self, count: usize) {
        let [own, theirs, settlement_token] = self.tokens;
        for (name, token, other) in
            [("bank", own, theirs), ("botan", theirs, own)].into_iter().take(count)
        {
            self.submit(name, |wallet| {
                let (limit, mode) = (Amount(2_000), SettlementMode::Netting);
                let terms = InterbankTerms { enabled: true, limit, settlement_token, wallet, mode };
                Operation::SetInterbankTerms { token, other, terms }
            });
        }
    }

    fn asa(&self) -> WalletId {
        self.rig.client("aiko").status().unwrap().companies[0].accounts[0].wallet
    }

    fn pay_asa(&self, amount: u128) {
        let ([_, token, _], to, amount) = (self.tokens, self.asa(), Amount(amount));
        let reference = String::new();
        self.submit("yama", |from| Operation::Transfer { token, from, to, amount, reference });
    }

    fn at_botan(&self, person: &str) -> BankClient {
        BankClient::new(&self.botan[1], &self.rig.auth(&format!("{person}.key"))).unwrap()
    }

    fn botan_core(&self) -> CoreClient {
        CoreClient::new(&self.botan[0], &self.rig.auth("core2/admin.key")).unwrap()
    }

    /// Redeems tokens of `yama`.
    fn redeem(&self, amount: u64) -> State {
        let (yui, conversion) =
            (self.at_botan("yui"), Conversion { account: YAMA.into(), ..yen(amount) });
        let id = yui.redeem("yama", &amount.to_string(), &conversion).unwrap().id;
        yui.request(&id, WAIT_TIMEOUT).unwrap().state
    }

    /// Returns both banks' figures.
    fn reconcile(&self) -> [[i64; 4]; 2] {
        [self.rig.client("ops"), self.at_botan("ops2")]
            .map(|it| figures(&it.reconciliation(None).unwrap()))
    }
}

/// Returns the control account, the net position, and its unbooked and unsettled parts.
#[track_caller]
fn figures(report: &Reconciliation) -> [i64; 4] {
    assert!(report.balanced && report.unexplained_in_core == "0", "{report}");
    [&report.control_account, &report.net_position, &report.unbooked, &report.unsettled]
        .map(|it| it.parse().unwrap())
}

#[test]
fn a_file_pays_another_bank_whose_customer_redeems_and_both_links_reconcile() {
    let banks = Banks::start();
    let (rig, [token, _, settlement_token]) = (&banks.rig, banks.tokens);
    let import = |part: &str| {
        std::fs::write(rig.path("in"), pain_001(0)).unwrap();
        let (_, request) = rig.bank("aiko", "import in");
        let show = format!("show {} --format pain.002", request["id"].as_str().unwrap());
        let report = valid_xml(rig, &show, "pain001/pain002/schemas/pain.002.001.03");
        assert!(report.contains(part), "{report}");
        request
    };
    banks.agree(1);
    assert_eq!(import("<Cd>CNOR<")["state"], "failed");
    banks.agree(2);
    let paid = import("<Cd>AM23<");
    assert_eq!(paid["state"], "partly_completed");
    assert_eq!(banks.redeem(1_000), State::Completed, "its control account was empty");
    assert_eq!(banks.reconcile(), [[8_500, -1_500, 0, -1_500], [500, 1_500, 0, 1_500]]);

    let entries = rig.ok("statement yama --token BJPY")["entries"].take();
    rig.ok(&format!("refund {} 100", entries[0]["payment_id"].as_str().unwrap()));
    assert_eq!(banks.reconcile(), [[8_600, -1_400, 0, -1_400], [400, 1_400, 0, 1_400]]);
    banks.submit("bank", |_| Operation::NetInterbank { token, settlement_token });
    assert_eq!(banks.reconcile(), [[8_600, -1_400, 0, 0], [400, 1_400, 0, 0]]);
    let held = |core: CoreClient| core.balance("interbank").unwrap().balance;
    assert_eq!([rig.core(), banks.botan_core()].map(held), ["1400", "-1400"]);
    let camt = valid_xml(rig, "statement --format camt.053", "camt053/xsd/camt.053.001.08");
    for part in
        ["<CdtrAgt><FinInstnId><Othr><Id>BJPY<", &format!("<DbtrAcct><Id><Othr><Id>{YAMA}<")]
    {
        assert!(camt.contains(part), "{part}: {camt}");
    }

    // Imported money has no deposit behind it until the bank books one.
    let (wallet, date) = (banks.asa(), "2018-03-31".parse().unwrap());
    let entries = vec![ImportedEntry {
        date,
        side: Side::Credit,
        amount: Amount(7),
        reference: String::new(),
    }];
    // At any time, one of these is on another date than UTC.
    let is_morning = jiff::Timestamp::now().as_second() % 86_400 < 43_200;
    let time_zone = if is_morning { "AAA23" } else { "AAA-23" }.to_owned();
    banks.submit("bank", |_| Operation::OpenBooks {
        token,
        time_zone,
        default_category: "customers".into(),
    });
    banks.submit("bank", |_| Operation::ImportEntries { token, wallet, entries, import: 0 });
    let (exit, report) = rig.bank("ops", "reconcile");
    assert_eq!((exit, &report["unexplained_on_ledger"]), (1, &json!("7")));
    assert_eq!(
        report["banks"],
        json!([{ "token": "BJPY", "net_position": "-1400", "unsettled": "0" }])
    );
    let zengin = rig.command("bank statement --format zengin --api-key-file aiko.key").output();
    assert_eq!(&zengin.unwrap().stdout[4 * 202 + 15..][..6], b"300331");
    let first = rig.ok("statement asa --token DJPY")["entries"][0].take();
    let zone = banks.node.books(&TokenRef::Number(token)).unwrap().time_zone;
    let (zone, time_ms) =
        (jiff::tz::TimeZone::posix(&zone).unwrap(), first["time_ms"].as_u64().unwrap());
    let date = kanjo_types::Date::at(time_ms, &zone).to_string();
    assert_eq!(first["value_date"], date);
    let camt = valid_xml(rig, "statement --format camt.053", "camt053/xsd/camt.053.001.08");
    assert!(camt.contains(&format!("<ValDt><Dt>{date}<")), "{date}: {camt}");
}

#[test]
fn the_net_position_is_booked_once_whatever_happens_to_its_booking() {
    let mut banks = Banks::start();
    banks.agree(2);
    let yui = banks.at_botan("yui");
    let change = |balance: u64| AccountChange { balance: Some(yen(balance).amount), closed: None };
    banks.botan_core().change(YAMA, &change(1_000)).unwrap();
    let issue = yui.issue("yama", "k", &Conversion { account: YAMA.into(), ..yen(1_000) }).unwrap();
    assert_eq!(yui.request(&issue.id, WAIT_TIMEOUT).unwrap().state, State::Completed);
    let report = |banks: &Banks| banks.rig.client("ops").reconciliation(None).unwrap();
    let mut total = 0;
    for (fate, unbooked) in [(Fate::Hold, 100), (Fate::LoseResponse, 0)] {
        banks.rig.disturb(
            move |line| if line.starts_with("POST /v1/debits") { fate } else { Fate::Pass },
        );
        banks.pay_asa(100);
        total += 100;
        assert_eq!(figures(&report(&banks)), [10_000 + total - unbooked, total, unbooked, total]);
        banks.rig.kill(Part::Link);
        banks.rig.disturb(|_| Fate::Pass);
        banks.rig.restart(Part::Link);
        assert_eq!(figures(&report(&banks)), [10_000 + total, total, 0, total]);
        banks.rig.deliver_held();
    }

    banks.rig.ok("bank core account interbank --close --api-key-file core/admin.key");
    banks.pay_asa(50);
    let refused = report(&banks);
    assert_eq!(figures(&refused), [10_200, 250, 50, 250]);
    assert!(refused.to_string().contains("the net position: account_closed"), "{refused}");
    assert_ends(banks.rig.bank("aiko", "redeem 10250"), "failed", Some("insufficient_funds"));
    banks.rig.ok("bank core account interbank --reopen --api-key-file core/admin.key");
    assert_ends(banks.rig.bank("aiko", "redeem 10250"), "completed", None);
    assert_eq!(banks.rig.balances(), [DEPOSIT + 250, 0, 0, 0]);

    // A new link takes over a control account that holds the whole supply.
    banks.rig.kill(Part::Link);
    std::fs::remove_dir_all(banks.rig.path("link/journal")).unwrap();
    banks.rig.restart(Part::Link);
    assert_eq!(banks.reconcile(), [[0, 250, 0, 250], [750, -250, 0, -250]]);
}
