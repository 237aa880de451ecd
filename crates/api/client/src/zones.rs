//! Zones: the operations between a financial zone and a business zone, the zone endpoints, and
//! following an order through both ledgers.
//!
//! ```no_run
//! use kanjo_client::api::zones::OrderStatus;
//! use kanjo_client::types::zone::order::Payee;
//! use kanjo_client::types::{Amount, OrderId, TokenId};
//! use kanjo_client::zones::{OrderRequest, OrderWatch, ZonePair};
//! use kanjo_client::{Client, TransactionBuilder, keys::KeyStore};
//! use std::time::Duration;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let retail = Client::new("http://127.0.0.1:8481")?;
//! let financial = retail.zone("financial")?.peer;
//! let zones = ZonePair { financial, business: retail.status()?.chain };
//! let key = KeyStore::new("/home/me/.kanjo/keys").load("alice")?.unlock(None)?;
//! let (alice, shop) = ("kju1…".parse()?, "kju1…".parse()?);
//! let order = OrderRequest::new(TokenId(2), alice, Payee::User(shop), Amount(3_000));
//! let signed = TransactionBuilder::new(zones.business, zones.mirror_user(alice))
//!     .operation(order.max_fee(Amount(10)).into())
//!     .sign(&key)?;
//! let id = OrderId::derive(signed.body.id(), 0, 0);
//! retail.submit(&signed)?;
//! let timeout = Duration::from_secs(90);
//! let progress = OrderWatch::new(&retail, id).wait(OrderStatus::Delivered, timeout)?;
//! assert_eq!(progress.is_paid(), Some(true));
//! # Ok(())
//! # }
//! ```

use crate::client::Client;
use crate::error::ClientError;
use crate::journal::encode;
use kanjo_api::journal::PaymentView;
use kanjo_api::zones::{
    BindingPage, Order, OrderPage, OrderStatus, OrderView, PacketPage, ZoneList, ZoneView,
};
use kanjo_proof::payment::PaymentEvidence;
use kanjo_types::journal::Item;
use kanjo_types::money::{Leg, ReversalEvidence};
use kanjo_types::transaction::Refund;
use kanjo_types::zone::binding;
use kanjo_types::zone::client::ClientTrust;
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::{
    Amount, ChainId, ClientId, Operation, OrderId, TokenId, UserId, WalletId, codec,
};
use std::fmt::Display;
use std::time::{Duration, Instant};

/// The default limit on the wallets of a mirror token.
pub const MIRROR_WALLETS_DEFAULT: u32 = 1_000_000;
/// The default limit on the contracts of a business zone that hold a token.
pub const CONTRACTS_DEFAULT: u32 = 100_000;
/// Pause after a round of requests in which no node waited.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

fn operation(operation: ZoneOperation) -> Operation {
    Operation::Zone { operation: Box::new(operation) }
}

/// Returns the operation with which a ledger's governors register the ledger `peer` as a zone.
/// [`ClientTrust::new`] gives the usual `trust`.
#[must_use]
pub fn register(name: &str, peer: ChainId, trust: ClientTrust) -> Operation {
    Operation::RegisterZone { name: name.to_owned(), peer, trust: Box::new(trust), slots: None }
}

/// A financial zone and one of its business zones. Every id between them follows from the two chain
/// ids, so none depends on a node's word. Users are always given by their financial zone's ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ZonePair {
    /// Chain id of the financial zone.
    pub financial: ChainId,
    /// Chain id of the business zone.
    pub business: ChainId,
}

impl ZonePair {
    /// Returns the financial zone's client of the business zone.
    #[must_use]
    pub fn business_client(self) -> ClientId {
        ClientId::derive(self.financial, self.business)
    }

    /// Returns the business zone's client of the financial zone.
    #[must_use]
    pub fn financial_client(self) -> ClientId {
        ClientId::derive(self.business, self.financial)
    }

    /// Returns the wallet in the financial zone that holds what `owner` has charged.
    #[must_use]
    pub fn zone_wallet(self, owner: UserId) -> WalletId {
        binding::zone_wallet(self.financial, self.business_client(), owner)
    }

    /// Returns the user who signs for `owner` in the business zone, with the same keys.
    #[must_use]
    pub fn mirror_user(self, owner: UserId) -> UserId {
        binding::mirror_user(self.financial, owner)
    }

    /// Returns the wallet of `owner` in the business zone, for mirror money and goods.
    #[must_use]
    pub fn mirror_wallet(self, owner: UserId) -> WalletId {
        binding::mirror_wallet(self.financial, self.business, owner)
    }

    /// Returns the issuer's operation that allows or disallows a token in the business zone.
    #[must_use]
    pub fn allow(self, token: TokenId, allowed: bool) -> Operation {
        operation(ZoneOperation::Allow { client: self.business_client(), token, allowed })
    }

    /// Returns the operation with which the issuer and the owner of `custodian` let the business
    /// zone's contracts hold a token.
    #[must_use]
    pub fn allow_contracts(
        self,
        token: TokenId,
        custodian: WalletId,
        contracts_max: u32,
    ) -> Operation {
        let client = self.business_client();
        operation(ZoneOperation::AllowContracts { client, token, custodian, contracts_max })
    }

    /// Returns the user in the financial zone that stands for a contract of the business zone.
    #[must_use]
    pub fn contract_user(self, contract: kanjo_types::Address) -> UserId {
        binding::contract_user(self.financial, self.business_client(), contract)
    }

    /// Returns the operation with which the owner of `home` opens its zone wallet.
    #[must_use]
    pub fn bind(self, token: TokenId, home: WalletId) -> Operation {
        operation(ZoneOperation::Bind { client: self.business_client(), token, home })
    }

    /// Returns the operation that moves money from the home wallet to the zone wallet.
    #[must_use]
    pub fn charge(self, token: TokenId, owner: UserId, amount: Amount) -> Operation {
        operation(ZoneOperation::Charge { client: self.business_client(), token, owner, amount })
    }

    /// Returns the operation that moves money back; all of it if there is no `amount`.
    #[must_use]
    pub fn recall(self, token: TokenId, owner: UserId, amount: Option<Amount>) -> Operation {
        operation(ZoneOperation::Recall { client: self.business_client(), token, owner, amount })
    }

    /// Returns the operation that recalls everything, and ends the business zone's right to pay
    /// from or to the zone wallet.
    #[must_use]
    pub fn unbind(self, token: TokenId, owner: UserId) -> Operation {
        operation(ZoneOperation::Unbind { client: self.business_client(), token, owner })
    }

    /// Returns the operation with which the business zone's governors mirror the token `origin`.
    #[must_use]
    pub fn mirror_token(
        self,
        origin: TokenId,
        symbol: &str,
        name: &str,
        decimals: u8,
        wallets_max: u32,
    ) -> Operation {
        let (client, symbol, name) = (self.financial_client(), symbol.to_owned(), name.to_owned());
        operation(ZoneOperation::MirrorToken {
            client,
            origin,
            symbol,
            name,
            decimals,
            wallets_max,
        })
    }
}

/// Builds the operation of an order, for a business zone. The payer's mirror user signs it, and so
/// do the owners of the goods.
#[derive(Debug, Clone)]
pub struct OrderRequest {
    token: TokenId,
    payer: UserId,
    payee: Payee,
    amount: Amount,
    max_fee: Amount,
    reference: String,
    goods: Vec<Leg>,
}

impl OrderRequest {
    /// Starts an order in the mirror token `token` that accepts no fee.
    #[must_use]
    pub fn new(token: TokenId, payer: UserId, payee: Payee, amount: Amount) -> Self {
        let (max_fee, reference, goods) = Default::default();
        Self { token, payer, payee, amount, max_fee, reference, goods }
    }

    /// Sets the greatest fee that the payer accepts.
    #[must_use]
    pub fn max_fee(self, max_fee: Amount) -> Self {
        Self { max_fee, ..self }
    }

    /// Sets the payment reference.
    #[must_use]
    pub fn reference(self, reference: impl Into<String>) -> Self {
        Self { reference: reference.into(), ..self }
    }

    /// Adds payments in the business zone's own tokens that are made if and only if this one is.
    #[must_use]
    pub fn goods(mut self, legs: impl IntoIterator<Item = Leg>) -> Self {
        self.goods.extend(legs);
        self
    }
}

impl From<OrderRequest> for Operation {
    fn from(request: OrderRequest) -> Self {
        let OrderRequest { token, payer, payee, amount, max_fee, reference, goods } = request;
        operation(ZoneOperation::Order { token, payer, payee, amount, max_fee, reference, goods })
    }
}

fn zone_path(zone: impl Display) -> String {
    format!(
        "/v1/zones/{}",
        String::from_iter(form_urlencoded::byte_serialize(zone.to_string().as_bytes()))
    )
}

fn page_query(owner: Option<UserId>, cursor: Option<&str>, limit: usize) -> String {
    let (owner, cursor) = (owner.map(|owner| owner.to_string()), cursor.map(str::to_owned));
    encode([("owner", owner), ("cursor", cursor), ("limit", Some(limit.to_string()))])
}

/// The zone endpoints. A `zone` is a name or a client id, and a `cursor` is the previous page's
/// `next_cursor`.
#[allow(clippy::missing_errors_doc, reason = "each can return any `ClientError`")]
impl Client {
    /// Fetches the zones that the ledger has registered.
    pub fn zones(&self) -> Result<Vec<ZoneView>, ClientError> {
        self.transport.get_json("/v1/zones").map(|list: ZoneList| list.zones)
    }

    /// Fetches one zone.
    pub fn zone(&self, zone: impl Display) -> Result<ZoneView, ClientError> {
        self.transport.get_json(&zone_path(zone))
    }

    /// Fetches a page of the packets in flight to a zone.
    pub fn packets(
        &self,
        zone: impl Display,
        cursor: Option<&str>,
        limit: usize,
    ) -> Result<PacketPage, ClientError> {
        let query = page_query(None, cursor, limit);
        self.transport.get_json(&format!("{}/packets?{query}", zone_path(zone)))
    }

    /// Fetches a page of a zone's bindings, or of those of one user of the financial zone.
    pub fn bindings(
        &self,
        zone: impl Display,
        owner: Option<UserId>,
        cursor: Option<&str>,
        limit: usize,
    ) -> Result<BindingPage, ClientError> {
        let query = page_query(owner, cursor, limit);
        self.transport.get_json(&format!("{}/bindings?{query}", zone_path(zone)))
    }

    /// Fetches a page of the orders exchanged with a zone, newest first.
    pub fn orders(
        &self,
        zone: impl Display,
        cursor: Option<&str>,
        limit: usize,
    ) -> Result<OrderPage, ClientError> {
        let query = page_query(None, cursor, limit);
        self.transport.get_json(&format!("{}/orders?{query}", zone_path(zone)))
    }

    /// Fetches an order. Ask a financial zone with the `zone` that sent it, because ids are unique
    /// only within a zone. With `wait`, the node waits up to a second for an outcome.
    pub fn order(
        &self,
        id: OrderId,
        zone: Option<ClientId>,
        wait: bool,
    ) -> Result<OrderView, ClientError> {
        let zone = zone.map(|zone| zone.to_string());
        let query = encode([("zone", zone), ("wait", Some(wait.to_string()))]);
        self.transport.get_json(&format!("/v1/orders/{id}?{query}"))
    }

    /// Fetches the proof of an order's current status. [`Order::of`](kanjo_api::zones::Order::of)
    /// reads the order from the proven record.
    pub fn proof_of_order(
        &self,
        id: OrderId,
        zone: Option<ClientId>,
    ) -> Result<String, ClientError> {
        self.proof(&format!(
            "orders/{id}{}",
            zone.map(|it| format!("?zone={it}")).unwrap_or_default()
        ))
    }
}

/// An order cannot be refunded or reversed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SettledOrderError {
    /// The ledger has refused the order, or is its business zone.
    #[error("this ledger has not paid the order: it is {} here", .0.name())]
    NotSettled(OrderStatus),
    /// The client may not read the payee's wallet, and so gets no evidence for a refund.
    #[error("only a credential that reads the payee's wallet can refund the order")]
    NoEvidence,
    /// The node's evidence is not that of this order.
    #[error("the node returned the payment of another order")]
    WrongPayment,
    /// A request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// An order that the financial zone has paid. The ledger checks the evidence of a refund or
/// reversal, and this type checks that the evidence names the order. A node therefore cannot have
/// another payment returned.
#[derive(Debug, Clone)]
pub struct SettledOrder {
    /// The order.
    pub order: Order,
    /// Its payment. Between banks, this is the leg in the payee's token.
    pub payment: PaymentView,
}

impl SettledOrder {
    /// Fetches an order and its payment from the financial zone.
    ///
    /// # Errors
    /// Any [`SettledOrderError`] but `NoEvidence`.
    pub fn fetch(
        financial: &Client,
        id: OrderId,
        zone: Option<ClientId>,
    ) -> Result<Self, SettledOrderError> {
        let OrderView { order, payment, .. } = financial.order(id, zone, false)?;
        let payment = payment.ok_or(SettledOrderError::NotSettled(order.status))?;
        let settled = Self { order, payment: financial.payment(payment)? };
        let item_of = |bytes: Vec<u8>| {
            let evidence: PaymentEvidence = codec::from_bytes(&bytes).ok()?;
            evidence.version.journal.posting(settled.payment.id.posting)?.item
        };
        let is_proven = settled.payment.evidence.is_none()
            || settled.evidence().and_then(item_of) == Some(Item::Order(id));
        if is_proven && settled.order.id == id {
            Ok(settled)
        } else {
            Err(SettledOrderError::WrongPayment)
        }
    }

    fn evidence(&self) -> Option<Vec<u8>> {
        hex::decode(self.payment.evidence.as_ref()?).ok()
    }

    /// Returns the operation with which the payee refunds `amount`, in the financial zone.
    ///
    /// # Errors
    /// [`SettledOrderError::NoEvidence`].
    pub fn refund(&self, amount: Amount, reference: &str) -> Result<Operation, SettledOrderError> {
        let PaymentView { id: payment, token, from: to, to: from, .. } = self.payment;
        let evidence = self.evidence().ok_or(SettledOrderError::NoEvidence)?;
        let reference = reference.to_owned();
        Ok(Operation::Refund(Refund { payment, token, from, to, amount, reference, evidence }))
    }

    /// Fetches the evidence that the payee's bank needs to reverse the order's payment.
    ///
    /// # Errors
    /// [`SettledOrderError::WrongPayment`], or a failed request.
    pub fn reversal_evidence(
        &self,
        financial: &Client,
    ) -> Result<ReversalEvidence, SettledOrderError> {
        let evidence = financial.evidence(self.payment.id.transaction)?;
        let item = evidence.postings().get(&self.payment.id.posting).and_then(|it| it.item);
        if item == Some(Item::Order(self.order.id)) {
            Ok(evidence)
        } else {
            Err(SettledOrderError::WrongPayment)
        }
    }
}

/// What the two zones have reported of an order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OrderProgress {
    /// The business zone's view: accepted, delivered or returned.
    pub business: Option<OrderView>,
    /// The financial zone's view: settled or refused.
    pub financial: Option<OrderView>,
}

impl OrderProgress {
    /// Returns the view that is furthest advanced.
    #[must_use]
    pub fn latest(&self) -> Option<&OrderView> {
        let finished = self.business.as_ref().filter(|it| it.order.status != OrderStatus::Accepted);
        finished.or(self.financial.as_ref()).or(self.business.as_ref())
    }

    /// Returns whether the financial zone has paid, or `None` while that is unknown.
    #[must_use]
    pub fn is_paid(&self) -> Option<bool> {
        self.latest()?.order.status.is_paid()
    }

    /// Returns whether the order has got as far as `stage`, whether it is paid or not.
    #[must_use]
    pub fn has_reached(&self, stage: OrderStatus) -> bool {
        let rank = |status| match status {
            OrderStatus::Accepted => 0,
            OrderStatus::Settled | OrderStatus::Refused => 1,
            OrderStatus::Delivered | OrderStatus::Returned => 2,
        };
        self.latest().is_some_and(|view| rank(view.order.status) >= rank(stage))
    }
}

/// An order could not be followed to the wanted stage.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FollowError {
    /// The time ran out. The order goes on, and must not be repeated.
    #[error("order {id} has not been {} in time", .stage.name())]
    Timeout {
        /// The order.
        id: OrderId,
        /// The stage that it has not reached.
        stage: OrderStatus,
        /// What is known of it.
        progress: Box<OrderProgress>,
    },
    /// The business zone refused the query, for example because it has no such order.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Follows an order through its business zone and, if that is known too, the financial zone.
#[derive(Debug)]
pub struct OrderWatch<'a> {
    id: OrderId,
    business: &'a Client,
    financial: Option<(&'a Client, ClientId)>,
}

impl<'a> OrderWatch<'a> {
    /// Follows the order `id`, which the business zone must have accepted.
    #[must_use]
    pub fn new(business: &'a Client, id: OrderId) -> Self {
        Self { id, business, financial: None }
    }

    /// Also asks the financial zone, which knows of the settlement first, and even while the
    /// business zone is down.
    #[must_use]
    pub fn with_financial(self, client: &'a Client, zones: ZonePair) -> Self {
        Self { financial: Some((client, zones.business_client())), ..self }
    }

    /// Waits until the order has reached `stage`: `Accepted`, `Settled` or `Delivered`. An order
    /// that is not paid reaches them too, so check [`OrderProgress::is_paid`]. Unreachable nodes
    /// are tried again; a request in progress can overrun `timeout` by the client's own.
    ///
    /// # Errors
    /// Any [`FollowError`].
    pub fn wait(
        &self,
        stage: OrderStatus,
        timeout: Duration,
    ) -> Result<OrderProgress, FollowError> {
        let (started, mut progress) = (Instant::now(), OrderProgress::default());
        loop {
            let round = Instant::now();
            let may_wait = started.elapsed() < timeout && stage != OrderStatus::Accepted;
            let waits_in_financial = stage == OrderStatus::Settled && self.financial.is_some();
            match self.business.order(self.id, None, may_wait && !waits_in_financial) {
                Ok(view) => progress.business = Some(view),
                Err(error) if error.is_temporary() => {}
                Err(error) => return Err(error.into()),
            }
            if let Some((client, zone)) = self.financial
                && progress.financial.is_none()
                && !progress.has_reached(stage)
            {
                // The business zone will learn the same, so an error here only delays the answer.
                let wait = may_wait && waits_in_financial;
                progress.financial = client.order(self.id, Some(zone), wait).ok();
            }
            if progress.has_reached(stage) {
                return Ok(progress);
            }
            if started.elapsed() >= timeout {
                return Err(FollowError::Timeout { id: self.id, stage, progress: progress.into() });
            }
            std::thread::sleep(RETRY_PAUSE.saturating_sub(round.elapsed()));
        }
    }
}
