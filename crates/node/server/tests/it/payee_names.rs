//! Payee names: whose word counts, erasure, and their way to every member of a cluster.

use crate::access::Bank;
use crate::cluster_readiness::start_gateway;
use crate::common::cluster::Cluster;
use crate::common::{access, admin, key, wait_until};
use kanjo_api::payee_name::{PAYEE_NAME, PayeeNameOpening, PayeeNameStatus};
use kanjo_auth::Scope;
use kanjo_client::{Client, TransactionBuilder};
use kanjo_types::money::Reason;
use kanjo_types::quota::Resource;
use kanjo_types::{ChainId, Hash, Operation, ResultCode, UserId, WalletId};
use std::path::{Path, PathBuf};

/// A new user with a wallet and a name.
struct Shop {
    wallet: WalletId,
    opening: PayeeNameOpening,
    /// The operations with which a sponsor registers it and commits to its name.
    registration: Vec<Operation>,
}

impl Shop {
    fn new(chain: ChainId, seed: u64) -> Self {
        let user = UserId::derive(chain, &access(seed), 0);
        let opening =
            PayeeNameOpening { user, name: "Cafe Sakura".to_owned(), salt: Hash([7; 32]) };
        let registration = vec![
            Operation::CreateUser { access: access(seed), number: 0 },
            Operation::CreateWallet { owner: user, number: 0 },
            commit(&opening),
        ];
        Self { wallet: WalletId::derive(chain, user, 0), opening, registration }
    }

    fn name(&self, client: &Client) -> (PayeeNameStatus, Option<String>) {
        client.payee_name(self.wallet).map(|it| (it.status, it.name)).unwrap()
    }

    fn attested(&self) -> (PayeeNameStatus, Option<String>) {
        (PayeeNameStatus::Attested, Some(self.opening.name.clone()))
    }

    fn file(&self, data: &Path) -> PathBuf {
        data.join(format!("payee-names/{:02x}.jsonl", self.opening.user.0[0]))
    }

    fn is_stored_in(&self, data: &Path) -> bool {
        let text = std::fs::read_to_string(self.file(data)).unwrap_or_default();
        text.contains(&self.opening.user.to_string())
    }
}

fn commit(opening: &PayeeNameOpening) -> Operation {
    let (user, name) = (opening.user, PAYEE_NAME.to_owned());
    Operation::SetAttribute { user, name, commitment: opening.commitment() }
}

fn refusal(bank: &Bank, opening: &PayeeNameOpening) -> String {
    bank.admin.publish_payee_name(opening).unwrap_err().code().unwrap().to_owned()
}

const UNREGISTERED: (PayeeNameStatus, Option<String>) = (PayeeNameStatus::Unregistered, None);

#[test]
fn a_name_is_shown_only_while_a_trusted_sponsor_attests_it() {
    let bank = Bank::start();
    let (ledger, shop) = (&bank.ledger, Shop::new(bank.ledger.chain, 9));
    let payer = bank.client(Some(&bank.key("payer", &[Scope::ReadOwn], 2)));
    assert_eq!(shop.name(&payer), UNREGISTERED, "there is no such wallet");
    bank.run(1, shop.registration.clone());
    assert_eq!(refusal(&bank, &shop.opening), "name_not_attested", "anyone can be a sponsor");
    assert_eq!(shop.name(&payer), UNREGISTERED);

    let (user, resource) = (ledger.users[1], Resource::Users);
    bank.run(0, vec![Operation::SetQuota { user, resource, limit: Some(5_000) }]);
    let wrong_salt = PayeeNameOpening { salt: Hash([8; 32]), ..shop.opening.clone() };
    assert_eq!(refusal(&bank, &wrong_salt), "name_not_attested");
    let disguised = PayeeNameOpening { name: "Cafe\u{202e}".to_owned(), ..shop.opening.clone() };
    assert_eq!(refusal(&bank, &disguised), "bad_request");
    assert_eq!(shop.name(&payer), (PayeeNameStatus::Unavailable, None));
    assert_eq!(bank.admin.publish_payee_name(&shop.opening).unwrap().copies, 1);
    assert_eq!(shop.name(&payer), shop.attested());
    assert_eq!(payer.payee_name(shop.wallet).unwrap().sponsor, Some(user));

    // The user can replace the attribute, but cannot vouch for itself.
    let claimed = PayeeNameOpening { name: "Tax Office".to_owned(), ..shop.opening.clone() };
    let draft = TransactionBuilder::new(ledger.chain, claimed.user).operation(commit(&claimed));
    crate::common::money::submit_ok(&bank.admin, &draft.sign(&key(9)).unwrap());
    assert_eq!(refusal(&bank, &claimed), "name_not_attested");
    assert_eq!(shop.name(&payer), UNREGISTERED);
}

#[test]
fn a_name_survives_a_restart_and_its_erasure_deletes_it() {
    let mut bank = Bank::start();
    let (data, shops) = (bank.ledger.data(), [8, 9].map(|it| Shop::new(bank.ledger.chain, it)));
    for shop in &shops {
        bank.run(0, shop.registration.clone());
        bank.admin.publish_payee_name(&shop.opening).unwrap();
        assert!(shop.is_stored_in(&data));
    }
    let [kept, erased] = shops;
    let (user, name) = (erased.opening.user, PAYEE_NAME.to_owned());
    bank.run(0, vec![Operation::EraseAttribute { user, name }]);
    assert_eq!(erased.name(&bank.admin), UNREGISTERED);
    bank.node.stop().unwrap();
    bank.node = bank.ledger.start();
    wait_until("the first sweep has deleted the name", || !erased.is_stored_in(&data));
    assert_eq!(kept.name(&admin(&data)), kept.attested());
}

#[test]
fn the_names_of_a_suspended_sponsor_are_hidden_but_not_deleted() {
    let mut bank = Bank::start();
    let data = bank.ledger.data();
    let shop = Shop::new(bank.ledger.chain, 9);
    let user = bank.ledger.users[1];
    let reason = Reason { code: "REVIEW".to_owned(), reference: String::new() };
    bank.run(0, vec![Operation::SetQuota { user, resource: Resource::Users, limit: Some(5_000) }]);
    bank.run(1, shop.registration.clone());
    bank.admin.publish_payee_name(&shop.opening).unwrap();
    bank.run(0, vec![Operation::SuspendUser { user, reason: reason.clone() }]);
    assert_eq!(shop.name(&bank.admin), UNREGISTERED);

    bank.node.stop().unwrap();
    let read = || std::fs::read_to_string(shop.file(&data)).unwrap();
    std::fs::write(shop.file(&data), read() + "\n{\"damaged").unwrap();
    bank.node = bank.ledger.start();
    bank.admin = admin(&data);
    wait_until("the first sweep has reached the shop's group", || !read().contains("damaged"));
    bank.run(0, vec![Operation::ResumeUser { user, reason }]);
    assert_eq!(shop.name(&bank.admin), shop.attested());
}

#[test]
fn a_member_that_missed_a_name_copies_it_without_being_asked() {
    let mut cluster = Cluster::new(3, 0, 2);
    cluster.options.eject_after = std::time::Duration::from_secs(3_600);
    cluster.start_all();
    let absent = (cluster.wait_leader() + 1) % 3;
    cluster.stop(absent);
    let (leader, shop) = (cluster.wait_leader(), Shop::new(cluster.genesis.chain_id(), 9));
    let registration = cluster.draft(0).operations(shop.registration.clone()).sign(&key(0));
    assert_eq!(cluster.record(leader, &registration.unwrap()), Some(ResultCode::Ok));
    let (runtime, gateway) = start_gateway(&cluster);
    let client = Client::new(&format!("http://{}", gateway.address())).unwrap();
    let missing = [format!("node-{}", absent + 1)];
    wait_until("both running members have the name", || {
        let published = client.publish_payee_name(&shop.opening);
        published.is_ok_and(|it| it.copies == 2 && it.missing == missing)
    });
    assert_eq!(shop.name(&client), shop.attested());
    runtime.block_on(gateway.stop());

    let dir = cluster.members[absent].dir.clone();
    assert!(!shop.is_stored_in(&dir));
    cluster.start(absent);
    wait_until("the member has copied the name", || shop.is_stored_in(&dir));

    // A name that is lost afterwards is fetched when a client asks for it.
    std::fs::remove_file(shop.file(&dir)).unwrap();
    wait_until("the member has fetched the name", || {
        let found = cluster.client(absent).payee_name(shop.wallet);
        found.is_ok_and(|it| (it.status, it.name) == shop.attested())
    });
    assert!(shop.is_stored_in(&dir));
    cluster.stop_all();
}
