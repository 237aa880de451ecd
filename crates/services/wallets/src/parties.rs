//! Parties: the customers, the treasury and the other wallets that a request can name.
//!
//! # Invariants
//! - A [`Party`] never changes, so it can be cached, and is the same in a repeated response. The
//!   exception is a customer whose keys someone else has replaced.
//! - An external id leads to a customer only by a proof, or because this process assigned it.

use crate::directory::Settings;
use crate::keyring::Snapshot;
use crate::manager::Manager;
use crate::problem::{self, Result};
use kanjo_api::{UserView, schema};
use kanjo_client::Optional as _;
use kanjo_client::{AttributeOpening, Client, ClientError, Page};
use kanjo_limits::RecentMap;
use kanjo_types::label::{LabelKind, LabelSubject, LabelTarget};
use kanjo_types::record::{Record, RowKey, Table, UserRecord};
use kanjo_types::{
    Access, ChainId, Hash, Operation, PublicKey, TokenId, TransactionBody, UserId, WalletId,
};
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

impl Party {
    /// Returns whether the manager does not hold the wallet.
    pub(crate) fn is_external(&self) -> bool {
        self.kind == PartyKind::External
    }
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
        self.find(address)?.ok_or_else(|| problem::unknown_value(item, field, text))
    }

    /// Returns the customer that `text` names, and its id.
    pub(crate) fn customer(&self, text: &str, field: &str) -> Result<(UserId, Party)> {
        let party = self.party(text, field)?;
        Ok((party.customer.ok_or_else(|| problem::unknown_value("customer", field, text))?, party))
    }

    /// Returns the customer or the treasury that `text` names.
    pub(crate) fn own_party(&self, text: &str, field: &str) -> Result<Party> {
        let party = Some(self.party(text, field)?).filter(|it| it.kind != PartyKind::External);
        party.ok_or_else(|| problem::unknown_value("customer", field, text))
    }

    /// Returns the party of a wallet that the ledger has named.
    pub(crate) fn party_of(&self, wallet: WalletId) -> Result<Party> {
        let missing = || problem::ledger_unavailable(format!("the node lacks wallet {wallet}"));
        self.find(Address::Wallet(wallet))?.ok_or_else(missing)
    }

    /// Returns the party at an address, or `None` if there is none.
    pub(crate) fn find(&self, address: Address) -> Result<Option<Party>> {
        let snapshot = self.snapshot()?;
        let cached = snapshot.parties.0.lock().get(&address).cloned();
        let found = cached.map_or_else(|| self.look_up(&snapshot, &address), |it| Ok(Some(it)))?;
        let Some(party) = found else { return Ok(None) };
        let mut cache = snapshot.parties.0.lock();
        // The response will name the party by its wallet.
        cache.entry(Address::Wallet(party.wallet), || party.clone());
        Ok(Some(cache.entry(address, || party).clone()))
    }

    /// Returns the party of a customer that this process has just created, and caches it.
    pub(crate) fn created(&self, id: UserId, external_id: Option<String>) -> Result<Party> {
        let party = self.customer_party(id, external_id.clone());
        let addresses = [Address::Customer(id), Address::Wallet(party.wallet)];
        let snapshot = self.snapshot()?;
        let mut cache = snapshot.parties.0.lock();
        for address in addresses.into_iter().chain(external_id.map(Address::ExternalId)) {
            cache.entry(address, || party.clone());
        }
        Ok(party)
    }

    fn customer_party(&self, id: UserId, external_id: Option<String>) -> Party {
        let wallet = WalletId::derive(self.chain, id, 0);
        Party { kind: PartyKind::Customer, wallet, customer: Some(id), external_id }
    }

    fn look_up(&self, snapshot: &Snapshot, address: &Address) -> Result<Option<Party>> {
        let other = |kind, wallet| Party { kind, wallet, customer: None, external_id: None };
        match address {
            Address::Treasury => Ok(Some(other(PartyKind::Treasury, self.treasury))),
            Address::Wallet(wallet) if *wallet == self.treasury => {
                self.look_up(snapshot, &Address::Treasury)
            }
            Address::Wallet(wallet) => {
                let Some(view) =
                    problem::optional(self.client.wallet_page(*wallet, Default::default()))?
                else {
                    return Ok(None);
                };
                // A node that lacks the owner is behind, which must not make the wallet external.
                let owner = self.client.user(view.owner).map_err(problem::ledger_unavailable)?;
                let customer =
                    self.as_customer(snapshot, owner)?.filter(|owner| owner.wallet == *wallet);
                Ok(Some(customer.unwrap_or(other(PartyKind::External, *wallet))))
            }
            Address::Customer(id) => {
                let user = problem::optional(self.client.user(*id))?.filter(|user| user.id == *id);
                user.map_or(Ok(None), |user| self.as_customer(snapshot, user))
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
    /// but nobody else as the manager.
    fn as_customer(&self, snapshot: &Snapshot, user: UserView) -> Result<Option<Party>> {
        let (settings, id) = (&snapshot.settings, user.id);
        let Record::User(record) = &user.current.record else { return Ok(None) };
        if record.sponsor != self.user || id == self.user || settings.abandoned.contains(&id) {
            return Ok(None);
        }
        if !settings.is_own(&record.access) {
            // A process that has missed a rotation must not take customers for strangers.
            let own_key = self.key_on_ledger(snapshot, self.user)?;
            return own_key.map(|_| None).ok_or_else(|| problem::key_missing(self.user));
        }
        let is_customer = record.version == 1
            || had_own_key(&self.client, self.chain, settings, id).map_err(problem::of_query)?;
        let external_id = user.label.and_then(|label| label.external_id);
        Ok(is_customer.then(|| self.customer_party(id, external_id)))
    }
}

/// Returns whether a user that the manager sponsors was registered with one of the manager's keys.
/// A user who changed to such a key later may have guardians who can change it back.
pub(crate) fn had_own_key(
    client: &Client,
    chain: ChainId,
    settings: &Settings,
    id: UserId,
) -> std::result::Result<bool, ClientError> {
    // The user's first version may be in a pruned block. But the transaction that creates a
    // customer also opens its wallet, whose record never changes and has the hash of that version.
    let key = RowKey::wallet(WalletId::derive(chain, id, 0));
    let wallet = client.record(Table::Wallets, key).optional()?;
    if let Some(Record::Wallet(wallet)) = wallet.map(|view| view.record) {
        let (sponsor, previous, transaction) =
            (settings.user(chain), Hash::ZERO, wallet.transaction);
        let first = |access| UserRecord { id, version: 1, access, sponsor, previous, transaction };
        let mut firsts = settings.all_keys().map(Access::Single).map(first).map(Record::User);
        if firsts.any(|first| first.hash() == wallet.owner_record) {
            return Ok(true);
        }
    }
    let first = Page { before: Some(2), limit: Some(1) };
    let versions = match client.record_history(Table::Users, RowKey::user(id), first) {
        Err(ClientError::Refused { status: 410, .. }) => return Ok(false),
        page => page?.versions,
    };
    Ok(versions
        .iter()
        .any(|it| matches!(&it.record, Record::User(it) if settings.is_own(&it.access))))
}

/// Returns the operations that register a customer, open its wallet, label it and commit to its
/// payee name.
pub(crate) fn creation(
    chain: ChainId,
    key: PublicKey,
    number: u64,
    label: impl FnOnce(LabelTarget) -> Operation,
    name: Option<&AttributeOpening>,
    banks: Vec<TokenId>,
) -> Vec<Operation> {
    let access = Access::Single(key);
    let owner = UserId::derive(chain, &access, number);
    let operations = [
        Operation::CreateUser { access, number },
        Operation::CreateWallet { owner, number: 0 },
        label(LabelTarget::User(owner)),
    ];
    let wallet = WalletId::derive(chain, owner, 0);
    let bank = (!banks.is_empty()).then_some(Operation::SetBank { wallet, tokens: banks });
    operations.into_iter().chain(name.map(|name| name.operation(owner))).chain(bank).collect()
}

/// Changes the key of the new customer, if `body` is a [`creation`].
pub(crate) fn assign_key(body: &mut TransactionBody, key: PublicKey) {
    use Operation::{CreateUser, CreateWallet, Label, SetAttribute, SetBank};
    if let [
        CreateUser { access, number },
        CreateWallet { owner, .. },
        Label { target, .. },
        rest @ ..,
    ] = body.operations.as_mut_slice()
    {
        *access = Access::Single(key);
        *owner = UserId::derive(body.chain, access, *number);
        *target = LabelTarget::User(*owner);
        if let [SetAttribute { user, .. }, ..] = rest {
            *user = *owner;
        }
        if let [.., SetBank { wallet, .. }] = rest {
            *wallet = WalletId::derive(body.chain, *owner, 0);
        }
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
    Err(problem::invalid(kanjo_types::Refusal::InvalidLabel.code(), detail, "external_id"))
}
