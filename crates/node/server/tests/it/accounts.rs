//! Listings of users and wallets: paging, filters, labels, and what a customer sees.

use crate::access::Bank;
use crate::common::access;
use kanjo_api::accounts::{ACCOUNTS_PAGE_MAX, AccountQuery};
use kanjo_auth::Scope;
use kanjo_client::Client;
use kanjo_types::label::LabelTarget;
use kanjo_types::{Operation, UserId, WalletId};

fn label(target: LabelTarget, external_id: &str, category: &str) -> Operation {
    let (external_id, category) = (Some(external_id.to_owned()), Some(category.to_owned()));
    let metadata = [("tier".to_owned(), "gold".to_owned())].into();
    Operation::Label { target, external_id, category, metadata }
}

/// Has user 0 register customers, each with a wallet and labels. Every tenth is a `merchant`.
fn register(bank: &Bank, numbers: std::ops::Range<u64>) -> Vec<(UserId, WalletId)> {
    let (mut operations, chain) = (Vec::new(), bank.ledger.chain);
    let customers = numbers.map(|number| {
        let user = UserId::derive(chain, &access(99), number);
        let wallet = WalletId::derive(chain, user, 0);
        let category = if number % 10 == 0 { "merchant" } else { "retail" };
        operations.extend([
            Operation::CreateUser { access: access(99), number },
            Operation::CreateWallet { owner: user, number: 0 },
            label(LabelTarget::User(user), &format!("顧客 {number}&"), category),
            label(LabelTarget::Wallet(wallet), &format!("W{number}"), category),
        ]);
        (user, wallet)
    });
    let customers = customers.collect();
    operations.chunks(200).for_each(|chunk| _ = bank.run(0, chunk.to_vec()));
    customers
}

/// Returns all users that match, and the number of pages.
fn users(client: &Client, mut query: AccountQuery) -> (Vec<UserId>, usize) {
    let (mut found, mut pages) = (Vec::new(), 0);
    while pages == 0 || query.cursor.is_some() {
        let page = client.users(&query).unwrap();
        found.extend(page.users.iter().map(|user| user.id));
        (query.cursor, pages) = (page.next_cursor, pages + 1);
    }
    (found, pages)
}

fn wallets(client: &Client, query: &AccountQuery) -> Vec<WalletId> {
    let page = client.wallets(query).unwrap();
    assert_eq!(page.next_cursor, None);
    page.wallets.iter().map(|wallet| wallet.id).collect()
}

fn sorted<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    items.sort();
    items
}

fn all() -> AccountQuery {
    AccountQuery::default()
}

fn category(name: &str) -> AccountQuery {
    AccountQuery { category: Some(name.to_owned()), ..all() }
}

fn external_id(id: &str, namespace: Option<UserId>) -> AccountQuery {
    AccountQuery { external_id: Some(id.to_owned()), namespace, ..all() }
}

#[test]
fn listings_return_every_match_once_with_bounded_pages() {
    let bank = Bank::start();
    let (client, genesis) = (&bank.admin, &bank.ledger.users);
    let customers = register(&bank, 0..300);
    let ids = || customers.iter().map(|(user, _)| *user);
    let everyone = sorted(ids().chain(genesis.iter().copied()));
    let (listed, pages) = users(client, AccountQuery { limit: Some(76), ..all() });
    assert_eq!((listed.len(), pages), (304, 4));
    assert_eq!(listed, everyone);
    let large = client.users(&AccountQuery { limit: Some(1_000), ..all() }).unwrap();
    assert_eq!(large.users.len(), ACCOUNTS_PAGE_MAX);

    // A single filter reads an index, and a second one can leave a page empty.
    assert_eq!(users(client, category("merchant")), (sorted(ids().step_by(10)), 1));
    assert_eq!(users(client, category("none")), (vec![], 1));
    let of_other = AccountQuery { parent: Some(genesis[1]), ..category("retail") };
    assert_eq!(users(client, of_other), (vec![], 2));
    let sponsored = users(client, AccountQuery { parent: Some(genesis[0]), ..all() }).0;
    assert_eq!(sponsored, sorted(ids().chain([genesis[0]])));
    assert_eq!(
        users(client, AccountQuery { namespace: Some(genesis[0]), ..all() }).0,
        sorted(ids())
    );
    let merchants = sorted(customers.iter().step_by(10).map(|(_, wallet)| *wallet));
    assert_eq!(wallets(client, &category("merchant")), merchants);
    let (owner, wallet) = customers[7];
    assert_eq!(wallets(client, &AccountQuery { parent: Some(owner), ..all() }), [wallet]);

    // Users who are registered meanwhile displace nobody.
    let first = client.users(&all()).unwrap();
    register(&bank, 300..320);
    let rest = users(client, AccountQuery { cursor: first.next_cursor, ..all() }).0;
    let listed = first.users.iter().map(|user| user.id).chain(rest);
    assert_eq!(listed.filter(|id| everyone.contains(id)).collect::<Vec<_>>(), everyone);
    bank.node.stop().unwrap();
}

#[test]
fn a_search_finds_an_external_id_by_namespace_and_follows_changes() {
    let bank = Bank::start();
    let (client, genesis) = (&bank.admin, &bank.ledger.users);
    let (user, wallet) = register(&bank, 0..3)[1];
    bank.run(1, vec![label(LabelTarget::User(genesis[1]), "顧客 1&", "impostor")]);
    assert_eq!(users(client, external_id("顧客 1&", Some(genesis[0]))).0, [user]);
    let (both, pages) =
        users(client, AccountQuery { limit: Some(1), ..external_id("顧客 1&", None) });
    assert_eq!((sorted(both), pages), (sorted([user, genesis[1]]), 2));
    assert_eq!(users(client, external_id("W1", None)).0, []);
    assert_eq!(wallets(client, &external_id("W1", None)), [wallet]);

    bank.run(0, vec![label(LabelTarget::User(user), "顧客 1&", "staff")]);
    assert!(!users(client, category("retail")).0.contains(&user));
    assert_eq!(users(client, category("staff")).0, [user]);
    let shown = client.user(user).unwrap().label.unwrap();
    assert_eq!((shown.namespace, &*shown.metadata["tier"]), (genesis[0], "gold"));
    assert_eq!(client.wallet(wallet).unwrap().label.unwrap().external_id.unwrap(), "W1");

    let spare = WalletId::derive(bank.ledger.chain, genesis[1], 1);
    bank.run(1, vec![Operation::CreateWallet { owner: genesis[1], number: 1 }]);
    assert!(!client.wallet(spare).unwrap().closed);
    bank.run(1, vec![Operation::CloseWallet { wallet: spare }]);
    assert!(client.wallet(spare).unwrap().closed);
    let closed = client.wallets(&all()).unwrap().wallets.into_iter().filter(|it| it.closed);
    assert_eq!(closed.map(|it| it.id).collect::<Vec<_>>(), [spare]);
    bank.node.stop().unwrap();
}

#[test]
fn a_customer_lists_only_its_own_accounts_and_gets_no_cursor_into_others() {
    let bank = Bank::start();
    let (own, sponsor) = (bank.ledger.users[1], bank.ledger.users[0]);
    let (other, _) = register(&bank, 0..3)[1];
    bank.run(1, vec![label(LabelTarget::User(own), "me", "retail")]);
    let client = bank.client(Some(&bank.key("one", &[Scope::ReadOwn], 1)));
    for query in [all(), category("retail"), external_id("me", None), external_id("me", Some(own))]
    {
        assert_eq!(users(&client, AccountQuery { limit: Some(1), ..query }), (vec![own], 1));
    }
    assert_eq!(wallets(&client, &all()), [bank.ledger.wallets[1]]);
    for hidden in [
        external_id("顧客 1&", None),
        external_id("顧客 1&", Some(sponsor)),
        external_id("W1", Some(sponsor)),
        category("merchant"),
        AccountQuery { parent: Some(sponsor), ..all() },
        AccountQuery { parent: Some(other), ..all() },
    ] {
        assert_eq!(wallets(&client, &hidden), []);
        assert_eq!(users(&client, hidden), (vec![], 1));
    }
    bank.node.stop().unwrap();
}
