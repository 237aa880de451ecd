//! Payee names: the manager commits to a customer's name on the ledger, and then publishes the name
//! and its salt to the nodes.
//!
//! The salt is random and the manager stores nothing, so a crash between the two steps loses it. A
//! repeat of the request then commits again, with a new salt.
//!
//! # Invariants
//! - Status 200 means that the name is published, or that a later request has replaced or erased
//!   it. A repeat does not undo that later request.
//! - Nothing on the ledger lets anyone test a guess at a name.

use super::command::{Command, RequestBody};
use super::customers::CustomerPath;
use super::fields::NoFields;
use super::{Api, unexpected};
use crate::idempotency::Receipt;
use crate::manager::Manager;
use crate::plan::Plan;
use crate::problem::{self, Result};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use kanjo_api::payee_name::{
    PAYEE_NAME, PayeeName, PayeeNameOpening, PayeeNameStatus, is_valid_payee_name,
};
use kanjo_api::schema;
use kanjo_client::{AttributeOpening, ClientError};
use kanjo_custody::Kind;
use kanjo_http::extract::Path;
use kanjo_types::quota::Resource;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Operation, ResultCode, TransactionId, UserId, WalletId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// A request whose name is not published checks again after a pause, because another request with
/// its key may be about to publish it. It commits again after every so many checks.
const CHECK_PAUSE: Duration = Duration::from_millis(200);
const CHECKS_PER_COMMITMENT: u32 = 5;
const CHECKS_MAX: u32 = 3 * CHECKS_PER_COMMITMENT + 1;

/// 1 to 140 characters, without control or invisible ones, and without a space at either end.
#[derive(Debug, Clone, ToSchema)]
#[schema(examples("Cafe Sakura"))]
pub(super) struct Name(String);

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        let name = Some(String::deserialize(deserializer)?).filter(|it| is_valid_payee_name(it));
        let expected = "a name has 1 to 140 characters, no control or invisible ones, and no space \
            at either end";
        name.map(Self).ok_or_else(|| serde::de::Error::custom(expected))
    }
}

/// Leaves the name out of the request's fingerprint, which is unsalted and stays on the ledger.
impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_str("")
    }
}

impl Name {
    /// Returns the name with a new salt.
    pub(super) fn opening(&self) -> Result<AttributeOpening> {
        AttributeOpening::generate(PAYEE_NAME, &self.0).map_err(problem::signing_unavailable)
    }
}

impl RequestBody for NewPayeeName {}

/// The name that payers see before they pay a customer.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewPayeeName {
    /// The name, which replaces any other.
    name: Name,
}

/// A change of a customer's payee name.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct PayeeNameChange {
    /// The customer's id.
    #[schema(value_type = schema::UserId)]
    id: UserId,
    /// The transaction that made the change.
    #[schema(value_type = schema::TransactionId)]
    transaction_id: TransactionId,
}

impl PayeeNameChange {
    fn of(receipt: &Receipt) -> Result<Self> {
        match receipt.body.operations.as_slice() {
            [Operation::SetAttribute { user, .. } | Operation::EraseAttribute { user, .. }] => {
                Ok(Self { id: *user, transaction_id: receipt.id })
            }
            _ => Err(unexpected(receipt)),
        }
    }
}

/// Returns the plan of an operation on the attribute.
fn attribute_plan(operation: Operation) -> Plan {
    Plan::assessed(vec![operation], Kind::Label, None)
}

impl Manager {
    /// Checks that the nodes accept names from the manager, before it commits to one.
    pub(super) fn check_may_attest(&self, field: &str) -> Result<()> {
        let is_operator = self.node()?.user(self.user).map_err(problem::of_query)?.quotas.is_none();
        let quota = problem::optional(self.node()?.record(Table::Quotas, RowKey::user(self.user)))?;
        let may_register = matches!(quota.map(|it| it.record), Some(Record::Quota(quota))
            if quota.own_limit(Resource::Users).is_some());
        if is_operator || may_register {
            return Ok(());
        }
        let detail = "The manager cannot attest names until an operator sets its quota of users.";
        Err(problem::invalid("name_not_attested", detail, field))
    }

    /// Returns the version and the transaction of a user's attribute, unless absent or erased.
    fn commitment(&self, user: UserId) -> Result<Option<(u64, TransactionId)>> {
        let row = self.node()?.record(Table::Attributes, RowKey::attribute(user, PAYEE_NAME));
        let is_live = |it: &Record| matches!(it, Record::Attribute(it) if it.erased_ms.is_none());
        let row = problem::optional(row)?.filter(|row| is_live(&row.record));
        Ok(row.map(|row| (row.record.version(), row.transaction_id)))
    }

    /// Returns the version of a user's attribute, if the request of `receipt` wrote that version.
    fn own_commitment(&self, receipt: &Receipt, user: UserId) -> Result<Option<u64>> {
        let Some((version, writer)) = self.commitment(user)? else { return Ok(None) };
        if writer == receipt.id {
            return Ok(Some(version));
        }
        let body = self.node()?.transaction(writer).map_err(problem::of_query)?.transaction.body;
        let is_own = body.author == self.user
            && body.idempotency_key.is_some()
            && body.idempotency_key == key_to_replace(receipt, version.saturating_sub(1));
        Ok(is_own.then_some(version))
    }

    /// Replaces a `version` of the attribute whose salt is lost. Returns the new opening, unless
    /// another request was first.
    fn commit_again(
        &self,
        client: &str,
        receipt: &Receipt,
        user: UserId,
        version: u64,
        name: &Name,
    ) -> Result<Option<AttributeOpening>> {
        let opening = name.opening()?;
        let Plan { operations, assessment } = attribute_plan(opening.operation(user));
        let body = self.body(operations, key_to_replace(receipt, version), 0)?;
        let outcome = self.submit(self.order(client, body, assessment)?)?.outcome?;
        Ok(outcome.success().map(|_| opening))
    }

    /// Publishes the name to which the transaction of `receipt` has committed. `opening` is that of
    /// this request, which opens nothing if it is a repeat.
    pub(super) fn publish_name(
        &self,
        client: &str,
        receipt: &Receipt,
        user: UserId,
        opening: AttributeOpening,
    ) -> Result<()> {
        let (name, wallet) = (Name(opening.value.clone()), WalletId::derive(self.chain, user, 0));
        let mut unpublished = (!receipt.is_replayed).then_some(opening);
        self.node()?.require_height(receipt.at.height);
        for check in 1..=CHECKS_MAX {
            if let Some(salt) = unpublished.take().map(|opening| opening.salt) {
                let opening = PayeeNameOpening { user, name: name.0.clone(), salt };
                match self.node()?.publish_payee_name(&opening) {
                    // Another request has changed the attribute meanwhile.
                    Err(ClientError::Refused { status: 422, .. }) => {}
                    result => return result.map(drop).map_err(problem::ledger_unavailable),
                }
            }
            // In this order, the name of a later request is not taken for that of the first.
            let published = self.node()?.payee_name(wallet).map_err(problem::of_query)?;
            let Some(version) = self.own_commitment(receipt, user)? else { return Ok(()) };
            match published.name {
                Some(published) if published == name.0 => return Ok(()),
                Some(_) => return Err(problem::idempotency_conflict(receipt.id)),
                None if published.status == PayeeNameStatus::Unregistered => break,
                None if check.is_multiple_of(CHECKS_PER_COMMITMENT) => {
                    unpublished = self.commit_again(client, receipt, user, version, &name)?;
                }
                None => std::thread::sleep(CHECK_PAUSE),
            }
        }
        Err(problem::ledger_unavailable("the nodes do not accept a payee name"))
    }
}

/// Returns the idempotency key with which the request of `receipt` replaces a version of the
/// attribute. It marks the new version as that request's, and lets only one repeat write it.
fn key_to_replace(receipt: &Receipt, version: u64) -> Option<String> {
    receipt.body.idempotency_key.as_ref().map(|key| format!("{key}/{version}"))
}

/// Sets the name that payers see before they pay a customer. Anyone who knows the customer's wallet
/// can read it. The ledger records only a salted commitment to it.
#[utoipa::path(post, path = "/v1/customers/{customer}/payee-name", tag = "customers", operation_id = "set_payee_name",
    params(CustomerPath), request_body = NewPayeeName,
    responses((status = 200, description = "The name is published.", body = PayeeNameChange)))]
pub(super) async fn set(
    Path(path): Path<CustomerPath>,
    command: Command<NewPayeeName>,
) -> Result<Response> {
    let (client, opening) = (command.client(), command.body.name.opening()?);
    let committed = opening.clone();
    let plan = move |manager: &Manager, _, _| {
        let (user, _) = manager.customer(&path.customer, "customer")?;
        manager.check_may_attest("name")?;
        Ok(attribute_plan(committed.operation(user)))
    };
    let render = move |manager: &Manager, receipt: &Receipt| {
        let change = PayeeNameChange::of(receipt)?;
        manager.publish_name(&client, receipt, change.id, opening.clone()).map(|()| change)
    };
    command.run(plan, render).await
}

/// Erases a customer's payee name. The nodes stop showing it at once, and then delete it.
#[utoipa::path(post, path = "/v1/customers/{customer}/payee-name/erase", tag = "customers", operation_id = "erase_payee_name",
    params(CustomerPath), responses((status = 200, description = "The name is erased.", body = PayeeNameChange)))]
pub(super) async fn erase(
    Path(path): Path<CustomerPath>,
    command: Command<NoFields>,
) -> Result<Response> {
    let plan = move |manager: &Manager, _, _| {
        let (user, _) = manager.customer(&path.customer, "customer")?;
        let absent = || problem::certain_failure(ResultCode::UnknownAttribute, "customer");
        manager.commitment(user)?.ok_or_else(absent)?;
        Ok(attribute_plan(Operation::EraseAttribute { user, name: PAYEE_NAME.to_owned() }))
    };
    command.run(plan, |_: &Manager, receipt: &Receipt| PayeeNameChange::of(receipt)).await
}

/// Returns the payee name of a customer, or of any wallet whose id takes the customer's place. Show
/// it to a payer before it pays.
#[utoipa::path(get, path = "/v1/customers/{customer}/payee-name", tag = "customers", operation_id = "get_payee_name",
    params(CustomerPath), responses((status = 200, description = "The name, or that there is none.", body = PayeeName)))]
pub(super) async fn get(
    State(api): State<Arc<Api>>,
    Path(path): Path<CustomerPath>,
) -> Result<Json<PayeeName>> {
    api.blocking(move |manager| {
        let party = manager.party(&path.customer, "customer")?;
        manager
            .on(party.ledger)
            .node()?
            .payee_name(party.wallet)
            .map(Json)
            .map_err(problem::of_query)
    })
    .await
}
