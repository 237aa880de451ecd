//! Parties: the customers, the treasury and the other wallets that a request can name.
//!
//! # Invariants
//! - A [`Party`] never changes, so it can be cached, and is the same in a repeated response.
//! - An external id leads to a customer only by a proof, or because this process assigned it.

use crate::manager::Manager;
use crate::problem::{self, Result};
use kanjo_api::{UserView, schema};
use kanjo_http::ApiError;
use kanjo_limits::RecentMap;
use kanjo_types::label::{LabelKind, LabelSubject};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{UserId, WalletId};
use parking_lot::Mutex;
use serde::Serialize;
use utoipa::ToSchema;

/// The name of the manager's own wallet.
const TREASURY: &str = "treasury";
/// Minimum number of addresses that are cached. A customer has up to three.
const CACHED: usize = 131_072;

/// The owner of a wallet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PartyKind {
    /// A customer of this manager.
    Customer,
    /// The manager itself.
    Treasury,
    /// Anyone else.
    External,
}

/// One side of a payment or hold.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub(crate) struct Party {
    /// The owner of the wallet.
    pub kind: PartyKind,
    /// The wallet.
    #[schema(value_type = schema::WalletId)]
    pub wallet: WalletId,
    /// The id of the customer, if it is one.
    #[schema(value_type = Option<schema::UserId>)]
    pub customer: Option<UserId>,
    /// The external id of that customer, if it has one.
    #[schema(examples("alice"))]
    pub external_id: Option<String>,
}

/// A way to name a party.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Address {
    Treasury,
    Customer(UserId),
    Wallet(WalletId),
    ExternalId(String),
}

impl Address {
    pub(crate) fn parse(text: &str) -> Self {
        let id = text.parse().map(Self::Customer).or_else(|_| text.parse().map(Self::Wallet));
        match id {
            Ok(id) => id,
            Err(_) if text == TREASURY => Self::Treasury,
            Err(_) => Self::ExternalId(text.to_owned()),
        }
    }
}

/// The parties that were used recently.
pub(crate) struct PartyCache(Mutex<RecentMap<Address, Party>>);

impl Default for PartyCache {
    fn default() -> Self {
        Self(Mutex::new(RecentMap::new(CACHED)))
    }
}

impl Manager {
    /// Returns the party that `text` names. `field` is where the request has it.
    pub(crate) fn party(&self, text: &str, field: &str) -> Result<Party> {
        let address = Address::parse(text);
        let item = if matches!(address, Address::Wallet(_)) { "wallet" } else { "customer" };
        self.find(address)?.ok_or_else(|| problem::unknown(item, field))
    }

    /// Returns the customer that `text` names, and its id.
    pub(crate) fn customer(&self, text: &str, field: &str) -> Result<(UserId, Party)> {
        let party = self.party(text, field)?;
        Ok((party.customer.ok_or_else(|| problem::unknown("customer", field))?, party))
    }

    /// Returns the customer or the treasury that `text` names.
    pub(crate) fn own_party(&self, text: &str, field: &str) -> Result<Party> {
        let party = Some(self.party(text, field)?).filter(|it| it.kind != PartyKind::External);
        party.ok_or_else(|| problem::unknown("customer", field))
    }

    /// Returns the party of a wallet that the ledger has named.
    pub(crate) fn party_of(&self, wallet: WalletId) -> Result<Party> {
        let missing = || problem::ledger_unavailable(format!("the node lacks wallet {wallet}"));
        self.find(Address::Wallet(wallet))?.ok_or_else(missing)
    }

    /// Returns the party at an address, or `None` if there is none.
    pub(crate) fn find(&self, address: Address) -> Result<Option<Party>> {
        let cached = self.parties.0.lock().get(&address).cloned();
        let Some(party) = cached.map_or_else(|| self.look_up(&address), |it| Ok(Some(it)))? else {
            return Ok(None);
        };
        let mut cache = self.parties.0.lock();
        // The response will name the party by its wallet.
        cache.entry(Address::Wallet(party.wallet), || party.clone());
        Ok(Some(cache.entry(address, || party).clone()))
    }

    /// Returns the party of a customer that this process has just created, and caches it.
    pub(crate) fn created(&self, id: UserId, external_id: Option<String>) -> Party {
        let party = self.customer_party(id, external_id.clone());
        let addresses = [Address::Customer(id), Address::Wallet(party.wallet)];
        let mut cache = self.parties.0.lock();
        for address in addresses.into_iter().chain(external_id.map(Address::ExternalId)) {
            cache.entry(address, || party.clone());
        }
        party
    }

    fn customer_party(&self, id: UserId, external_id: Option<String>) -> Party {
        let wallet = WalletId::derive(self.chain, id, 0);
        Party { kind: PartyKind::Customer, wallet, customer: Some(id), external_id }
    }

    fn look_up(&self, address: &Address) -> Result<Option<Party>> {
        let other = |kind, wallet| Party { kind, wallet, customer: None, external_id: None };
        match address {
            Address::Treasury => Ok(Some(other(PartyKind::Treasury, self.treasury))),
            Address::Wallet(wallet) if *wallet == self.treasury => self.look_up(&Address::Treasury),
            Address::Wallet(wallet) => {
                let Some(view) =
                    problem::optional(self.client.wallet_page(*wallet, Default::default()))?
                else {
                    return Ok(None);
                };
                // A node that lacks the owner is behind, which must not make the wallet external.
                let owner = self.client.user(view.owner).map_err(problem::ledger_unavailable)?;
                let customer = self.as_customer(owner).filter(|owner| owner.wallet == *wallet);
                Ok(Some(customer.unwrap_or(other(PartyKind::External, *wallet))))
            }
            Address::Customer(id) => {
                let user = problem::optional(self.client.user(*id))?.filter(|user| user.id == *id);
                Ok(user.and_then(|user| self.as_customer(user)))
            }
            Address::ExternalId(external_id) => {
                let key = RowKey::external_id(LabelKind::User, external_id, self.user);
                match self.prover.record(Table::ExternalIds, key).map_err(problem::of_proof)? {
                    Some(Record::ExternalId(record)) => match record.subject {
                        LabelSubject::User(id) => self.find(Address::Customer(id)),
                        _ => Ok(None),
                    },
                    _ => Ok(None),
                }
            }
        }
    }

    /// Returns the party of a user who is a customer. Anyone can register the manager's public key,
    /// but nobody else as the manager. A user who changed to that key later may have guardians who
    /// can change it back, so only a first version counts.
    fn as_customer(&self, user: UserView) -> Option<Party> {
        let Record::User(record) = &user.current.record else { return None };
        let is_held =
            record.version == 1 && record.sponsor == self.user && record.access == self.access;
        let external_id = user.label.and_then(|label| label.external_id);
        (is_held && user.id != self.user).then(|| self.customer_party(user.id, external_id))
    }
}

/// Checks that a new customer could be named by its external id, in a body and in a path.
pub(crate) fn check_external_id(external_id: &str) -> Result<()> {
    if matches!(Address::parse(external_id), Address::ExternalId(_))
        && !matches!(external_id, "." | "..")
    {
        return Ok(());
    }
    let detail = "An external id cannot be 'treasury', '.', '..', or the id of a user or wallet.";
    let status = axum::http::StatusCode::UNPROCESSABLE_ENTITY;
    Err(ApiError::new(status, kanjo_types::Refusal::InvalidLabel.code(), detail)
        .field("external_id"))
}
