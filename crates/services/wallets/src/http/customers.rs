//! Customers: create, list, show, update and close them; and their balances.

use super::command::{Command, RequestBody};
use super::fields::{Decimal, Label, NoFields, SignedDecimal, labelled_request};
use super::pages::Page;
use super::payee_names::Name;
use super::{Api, unexpected};
use crate::idempotency::Receipt;
use crate::ledgers::HOME;
use crate::manager::Manager;
use crate::parties::{Party, check_external_id, creation};
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::accounts::{AccountQuery, WalletOwner};
use kanjo_api::{BalanceView, FreezeView, TokenRef, WalletView, schema};
use kanjo_custody::Kind;
use kanjo_http::extract::{Path, Query};
use kanjo_types::interbank::BANKS_MAX;
use kanjo_types::label::LabelTarget;
use kanjo_types::money::Direction;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Operation, Record, TokenId, UserId, WalletId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use utoipa::{IntoParams, ToSchema};

/// The number of users that are examined for a page, unless the request says otherwise.
const PAGE_DEFAULT: usize = 100;

/// The path of a customer.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct CustomerPath {
    /// The customer's id or external id.
    #[param(example = "alice")]
    pub customer: String,
}

labelled_request! {
    /// A new customer.
    #[schema(examples(json!({"external_id": "alice", "category": "retail", "metadata": {"plan": "basic"}})))]
    struct NewCustomer {
        /// The name that payers see before they pay; none by default.
        payee_name: Option<Name>,
    }
}

/// The new category and metadata of a customer. What is left out is removed.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CustomerUpdate {
    /// The category.
    #[schema(min_length = 1, max_length = 64, examples("retail"))]
    category: Option<String>,
    /// Free-form pairs.
    #[serde(default)]
    metadata: BTreeMap<String, String>,
}

impl RequestBody for CustomerUpdate {}

/// A customer: a user of the ledger with one wallet, for whom the manager signs.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Customer {
    /// The customer's id, which is that of its user.
    #[schema(value_type = schema::UserId)]
    id: UserId,
    /// The wallet, to which anyone on the ledger can pay.
    #[schema(value_type = schema::WalletId)]
    wallet: WalletId,
    #[serde(flatten)]
    label: Label,
}

/// A customer and its current state.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct CustomerDetails {
    #[serde(flatten)]
    customer: Customer,
    /// Whether the wallet is closed.
    closed: bool,
    /// The symbols of the deposit tokens in which the customer is paid, also by other banks.
    banks: Vec<String>,
    /// Its ledger, if the manager serves several.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(examples("west"))]
    ledger: Option<String>,
}

/// The bank to name for a wallet.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewBank {
    /// A customer's id or external id, or `treasury`. New customers get the treasury's bank.
    #[schema(examples("treasury"))]
    wallet: String,
    /// The bank's token, or one for each currency. With none, the wallet's bank is again the one
    /// whose token it has held.
    #[schema(max_items = 8)]
    tokens: Vec<TokenRef>,
}

impl RequestBody for NewBank {}

/// The bank that a wallet has named.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct NamedBank {
    /// The wallet.
    wallet: Party,
    /// The symbols of the bank's tokens.
    tokens: Vec<String>,
}

/// A customer whose wallet has been closed.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ClosedCustomer {
    /// The customer's id.
    #[schema(value_type = schema::UserId)]
    id: UserId,
    /// Always true.
    #[schema(examples(true))]
    closed: bool,
}

/// A page of customers.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct CustomerPage {
    /// The customers. A page can be short or empty although later ones are not.
    customers: Vec<Customer>,
    /// Pass as `cursor`, with the same filters, to get the next page; null on the last page.
    next_cursor: Option<String>,
}

/// The filters and the position of a listing.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct CustomerQuery {
    /// Only the customer with this external id.
    external_id: Option<String>,
    /// Only customers of this category.
    category: Option<String>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
    /// The page size; 100 by default.
    #[param(minimum = 1, maximum = 256)]
    limit: Option<usize>,
}

/// The money of a wallet in one token.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Balance {
    /// The token's symbol.
    #[schema(examples("JPY"))]
    token: String,
    /// The balance, which does not include held money.
    balance: SignedDecimal,
    /// The money that open holds reserve, with their fees.
    held: Decimal,
    /// The most that could be paid now unless it is frozen, given the wallet's credit line, floor
    /// and debts.
    available: Decimal,
    /// The booked balance, as on a statement: the balance and the held money.
    booked: SignedDecimal,
    /// What chargebacks could not take from the wallet. While it is above zero, the wallet cannot
    /// pay; see `/v1/customers/{customer}/repay`.
    owed: Decimal,
    /// The payments that freezes block now; null if there are none.
    #[schema(value_type = Option<schema::Direction>)]
    frozen: Option<Direction>,
    /// Those freezes, each with its end.
    freezes: Vec<FreezeView>,
}

/// The balances of a wallet.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Balances {
    /// One balance for each token that the wallet has ever held.
    balances: Vec<Balance>,
}

impl Manager {
    fn customer_view(&self, id: UserId, label: Option<impl Into<Label>>) -> Customer {
        let label = label.map(Into::into).unwrap_or_default();
        Customer { id, wallet: WalletId::derive(self.chain, id, 0), label }
    }

    /// Describes the customer who owns a wallet.
    pub(super) fn customer_details(&self, account: WalletOwner) -> Result<CustomerDetails> {
        let WalletOwner { owner, closed, banks, .. } = account;
        let customer = self.customer_view(owner.id, owner.label);
        Ok(CustomerDetails {
            customer,
            closed,
            banks: self.symbols(&banks)?,
            ledger: self.ledger_name(),
        })
    }

    /// Returns a wallet with its first page of balances.
    pub(super) fn wallet(&self, wallet: WalletId) -> Result<WalletView> {
        self.node()?.wallet_page(wallet, Default::default()).map_err(problem::of_query)
    }

    fn symbols(&self, tokens: &[TokenId]) -> Result<Vec<String>> {
        tokens.iter().map(|token| Ok(self.token_of(*token)?.symbol)).collect()
    }

    /// Returns a page of this ledger's customers.
    fn customers(&self, query: &CustomerQuery, cursor: Option<String>) -> Result<Page<Customer>> {
        let (external_id, category) = (query.external_id.clone(), query.category.clone());
        let (own, limit) = (Some(self.user), query.limit.or(Some(PAGE_DEFAULT)));
        let query =
            AccountQuery { external_id, category, cursor, limit, namespace: own, parent: own };
        let page = self.node()?.users(&query).map_err(problem::of_query)?;
        let mut customers = Vec::new();
        for user in page.users {
            // The manager's user may also have registered users who hold their own keys.
            if self.as_customer(&user)?.is_some() {
                customers.push(self.customer_view(user.id, user.label));
            }
        }
        Ok((customers, page.next_cursor))
    }

    /// Returns the present balances of a wallet.
    pub(super) fn balances(&self, wallet: WalletId) -> Result<Vec<Balance>> {
        let balance = |view: BalanceView| Balance {
            balance: SignedDecimal::new(view.balance, view.decimals),
            held: Decimal::new(view.reserved, view.decimals),
            available: Decimal::new(view.available, view.decimals),
            booked: SignedDecimal::new(view.booked, view.decimals),
            owed: Decimal::new(view.claims, view.decimals),
            frozen: view.frozen,
            freezes: view.freezes,
            token: view.symbol,
        };
        let view = self.node()?.wallet(wallet).map_err(problem::of_query)?;
        Ok(view.balances.into_iter().map(balance).collect())
    }
}

/// Creates a customer with an empty wallet, at the bank of the treasury if that has one.
#[utoipa::path(post, path = "/v1/customers", tag = "customers", operation_id = "create_customer",
    request_body = NewCustomer, responses((status = 200, description = "The customer.", body = Customer)))]
pub(super) async fn create(command: Command<NewCustomer>) -> Result<Response> {
    let name = command.body.payee_name.as_ref().map(Name::opening).transpose()?;
    let (client, intent, committed) = (command.client(), command.intent(), name.clone());
    let plan = move |manager: &Manager, _, request: NewCustomer| {
        request.external_id.as_deref().map_or(Ok(()), check_external_id)?;
        if committed.is_some() {
            manager.check_may_attest("payee_name")?;
        }
        // A predictable number would let a stranger register the user first. The manager's is 0.
        let number = getrandom::u64().map_err(problem::signing_unavailable)?.max(1);
        let key = manager.snapshot.settings.newest_key();
        let label = |target| request.label().on(target);
        let banks = manager.named_banks()?;
        // The token of a bank is on one ledger.
        if manager.has_several_ledgers() && manager.anchor.get().is_none() && banks.is_empty() {
            let ledger = manager.on(HOME).place(&intent, request.external_id.as_deref())?;
            manager.settle_on(ledger, "external_id")?;
        }
        let operations = creation(manager.chain, key, number, label, committed.as_ref(), banks);
        Ok(Plan::assessed(operations, Kind::Label, None))
    };
    let render = move |manager: &Manager, receipt: &Receipt| {
        let Some(Operation::CreateWallet { owner, .. }) = receipt.body.operations.get(1) else {
            return Err(unexpected(receipt));
        };
        let label = Label::of(&receipt.body);
        if let Some(name) = &name {
            manager.publish_name(&client, receipt, *owner, name.clone())?;
        }
        let wallet = manager.assigned(*owner, label.external_id.clone()).wallet;
        Ok(Customer { id: *owner, wallet, label })
    };
    command.run(plan, render).await
}

impl Manager {
    /// Returns the banks that the treasury has named. Those whose tokens it holds do not count,
    /// because anyone can issue a token to it.
    fn named_banks(&self) -> Result<Vec<TokenId>> {
        let node = self.node()?;
        self.session.banks.ask(|| {
            let row = node.record(Table::WalletBanks, RowKey::wallet(self.treasury));
            Ok(match problem::optional(row)?.map(|it| it.record) {
                Some(Record::WalletBank(named)) => named.tokens,
                Some(_) | None => Vec::new(),
            })
        })
    }
}

/// Replaces a customer's category and metadata.
#[utoipa::path(post, path = "/v1/customers/{customer}", tag = "customers", operation_id = "update_customer",
    params(CustomerPath), request_body = CustomerUpdate,
    responses((status = 200, description = "The customer.", body = Customer)))]
pub(super) async fn update(
    Path(path): Path<CustomerPath>,
    command: Command<CustomerUpdate>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, CustomerUpdate { category, metadata }| {
        let (id, party) = manager.customer(&path.customer, "customer")?;
        let label = Label { external_id: party.external_id, category, metadata };
        Ok(vec![label.on(LabelTarget::User(id))])
    };
    let render = |manager: &Manager, receipt: &Receipt| match receipt.body.operations.first() {
        Some(Operation::Label { target: LabelTarget::User(id), .. }) => {
            Ok(manager.customer_view(*id, Some(Label::of(&receipt.body))))
        }
        _ => Err(unexpected(receipt)),
    };
    command.run(plan, render).await
}

/// Names the bank of a customer or the treasury. What the wallet is paid in another bank's token
/// then arrives in that of its own, at par.
#[utoipa::path(post, path = "/v1/bank", tag = "customers", operation_id = "set_bank",
    request_body = NewBank, responses((status = 200, description = "The bank.", body = NamedBank)))]
pub(super) async fn set_bank(command: Command<NewBank>) -> Result<Response> {
    let plan = |manager: &Manager, _, request: NewBank| {
        let party = manager.own_party(&request.wallet, "wallet")?;
        let tokens = request.tokens.iter().take(BANKS_MAX + 1).map(|it| Ok(manager.token(it)?.id));
        let tokens = tokens.collect::<Result<_>>().map_err(|it| it.field("tokens"))?;
        let operation = Operation::SetBank { wallet: party.wallet, tokens };
        Ok(Label::default().around(operation, party.customer))
    };
    let render = |manager: &Manager, receipt: &Receipt| match receipt.body.operations.last() {
        Some(Operation::SetBank { wallet, tokens }) => {
            Ok(NamedBank { wallet: manager.party_of(*wallet)?, tokens: manager.symbols(tokens)? })
        }
        _ => Err(unexpected(receipt)),
    };
    command.run(plan, render).await
}

/// Closes a customer's wallet, which must be empty. It can then neither pay nor be paid. The
/// customer keeps its external id and its statements.
#[utoipa::path(post, path = "/v1/customers/{customer}/close", tag = "customers", operation_id = "close_customer",
    params(CustomerPath), responses((status = 200, description = "The wallet is closed.", body = ClosedCustomer)))]
pub(super) async fn close(
    Path(path): Path<CustomerPath>,
    command: Command<NoFields>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, _| {
        let (id, party) = manager.customer(&path.customer, "customer")?;
        Ok(Label::default().around(Operation::CloseWallet { wallet: party.wallet }, Some(id)))
    };
    let render = |_: &Manager, receipt: &Receipt| {
        let id = *receipt.body.parties().first().ok_or_else(|| unexpected(receipt))?;
        Ok(ClosedCustomer { id, closed: true })
    };
    command.run(plan, render).await
}

/// Returns a customer.
#[utoipa::path(get, path = "/v1/customers/{customer}", tag = "customers", operation_id = "get_customer",
    params(CustomerPath), responses((status = 200, description = "The customer.", body = CustomerDetails)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(path): Path<CustomerPath>,
) -> Result<Json<CustomerDetails>> {
    api.routed(move |manager| {
        let unknown = || problem::unknown_value("customer", "customer", &path.customer);
        let wallet = manager.customer(&path.customer, "customer")?.1.wallet;
        let account = manager.owner_of(wallet)?.ok_or_else(unknown)?;
        manager.learn(&account)?.customer.ok_or_else(unknown)?;
        manager.customer_details(account).map(Json)
    })
    .await
}

/// Lists the customers, including those whose wallets are closed.
#[utoipa::path(get, path = "/v1/customers", tag = "customers", operation_id = "list_customers",
    params(CustomerQuery), responses((status = 200, description = "A page of customers.", body = CustomerPage)))]
pub(super) async fn list(
    State(api): State<Arc<Api>>,
    Query(query): Query<CustomerQuery>,
) -> Result<Json<CustomerPage>> {
    api.blocking(move |manager| {
        let fetch = |it: &Manager, cursor| it.customers(&query, cursor);
        let (customers, next_cursor) =
            manager.chained(query.cursor.as_deref(), |it| !it.is_empty(), fetch)?;
        Ok(Json(CustomerPage { customers, next_cursor }))
    })
    .await
}

/// Returns the balances of a customer, or with the name `treasury` those of the manager.
#[utoipa::path(get, path = "/v1/customers/{customer}/balances", tag = "customers", operation_id = "get_balances",
    params(CustomerPath), responses((status = 200, description = "The balances.", body = Balances)))]
pub(super) async fn balances(
    State(api): State<Arc<Api>>,
    Path(path): Path<CustomerPath>,
) -> Result<Json<Balances>> {
    api.routed(move |manager| {
        let wallet = manager.own_party(&path.customer, "customer")?.wallet;
        Ok(Json(Balances { balances: manager.balances(wallet)? }))
    })
    .await
}
