//! Parties: the customers, the treasury and the other wallets that a request can name.
//!
//! # Invariants
//! - A [`Party`] never changes within a timeline, so it can be cached, and is the same in a
//!   repeated response. The exception is a customer whose keys someone else has replaced.
//! - An external id leads to a customer only by a proof, or because this manager assigned it.

use crate::customer_cache::{CachedCustomer, Trust};
use crate::directory::Settings;
use crate::ledgers::{HOME, Ledger, is_placeholder};
use crate::manager::Manager;
use crate::problem::{self, Result};
use crate::service::Session;
use kanjo_api::accounts::{ACCOUNTS_PAGE_MAX, UserSummary, WalletOwner};
use kanjo_api::schema;
use kanjo_client::Optional as _;
use kanjo_client::{AttributeOpening, Client, ClientError, Page};
use kanjo_types::label::{LabelKind, LabelSubject, LabelTarget};
use kanjo_types::record::{Record, RowKey, Table, UserRecord};
use kanjo_types::{
    Access, ChainId, Hash, Operation, PublicKey, TokenId, TransactionBody, UserId, WalletId,
};
use serde::Serialize;
use std::collections::BTreeSet;
use utoipa::ToSchema;

/// The name of the manager's own wallet.
const TREASURY: &str = "treasury";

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
    /// The index of its ledger.
    #[serde(skip)]
    pub ledger: usize,
}

impl Party {
    fn customer(ledger: &Ledger, (customer, wallet): (CachedCustomer, WalletId)) -> Self {
        let (CachedCustomer { id, external_id, .. }, ledger) = (customer, ledger.index);
        Self { kind: PartyKind::Customer, wallet, customer: Some(id), external_id, ledger }
    }

    fn other(ledger: &Ledger, kind: PartyKind, wallet: WalletId) -> Self {
        Self { kind, wallet, customer: None, external_id: None, ledger: ledger.index }
    }

    /// Returns whether the manager does not hold the wallet.
    pub(crate) fn is_external(&self) -> bool {
        self.kind == PartyKind::External
    }
}

/// A way to name a party.
#[derive(Debug)]
pub(crate) enum Address {
    Treasury,
    Customer(UserId),
    Wallet(WalletId),
    ExternalId(String),
}

impl Address {
    pub(crate) fn parse(text: &str) -> Self {
        // Most are external ids, for which the parsers would each compose an error.
        let may_be_id = text.trim().get(..2).is_some_and(|it| it.eq_ignore_ascii_case("kj"));
        let id = || text.parse().map(Self::Customer).or_else(|_| text.parse().map(Self::Wallet));
        match may_be_id.then(id) {
            Some(Ok(id)) => id,
            _ if text == TREASURY => Self::Treasury,
            _ => Self::ExternalId(text.to_owned()),
        }
    }
}

impl Manager {
    /// Returns the party that `text` names. `field` is where the request has it.
    pub(crate) fn party(&self, text: &str, field: &str) -> Result<Party> {
        let address = Address::parse(text);
        let item = if matches!(address, Address::Wallet(_)) { "wallet" } else { "customer" };
        self.find(address)?.ok_or_else(|| problem::unknown_value(item, field, text))
    }

    /// Returns the customer that `text` names, and its id, on whichever ledger it is.
    pub(crate) fn any_customer(&self, text: &str, field: &str) -> Result<(UserId, Party)> {
        let party = self.party(text, field)?;
        Ok((party.customer.ok_or_else(|| problem::unknown_value("customer", field, text))?, party))
    }

    /// Does the same, and settles on its ledger.
    pub(crate) fn customer(&self, text: &str, field: &str) -> Result<(UserId, Party)> {
        let (id, party) = self.any_customer(text, field)?;
        self.settle_on(party.ledger, field).map(|()| (id, party))
    }

    /// Returns the customer or the treasury that `text` names, on whichever ledger it is.
    pub(crate) fn any_own_party(&self, text: &str, field: &str) -> Result<Party> {
        let party = Some(self.party(text, field)?).filter(|it| it.kind != PartyKind::External);
        party.ok_or_else(|| problem::unknown_value("customer", field, text))
    }

    /// Does the same, and settles on its ledger.
    pub(crate) fn own_party(&self, text: &str, field: &str) -> Result<Party> {
        let party = self.any_own_party(text, field)?;
        self.settle_on(party.ledger, field).map(|()| party)
    }

    /// Returns the party of a wallet that a ledger has named. Where there are channels, one that
    /// no ledger has was paid in vain, or is on a ledger that the manager does not serve.
    pub(crate) fn party_of(&self, wallet: WalletId) -> Result<Party> {
        if let Some(party) = self.find(Address::Wallet(wallet))? {
            return Ok(party);
        }
        let has_channels = self.has_several_ledgers()
            || !self.node()?.channels(None).map_err(problem::of_query)?.channels.is_empty();
        if !has_channels {
            return Err(problem::ledger_unavailable(format!("the node lacks wallet {wallet}")));
        }
        Ok(Party::other(&self.ledger, PartyKind::External, wallet))
    }

    /// Returns the party at an address, or `None` if there is none.
    pub(crate) fn find(&self, address: Address) -> Result<Option<Party>> {
        match address {
            Address::Treasury => self.with_wallet(|_| self.treasury),
            Address::Wallet(wallet) => self.with_wallet(|_| wallet),
            Address::Customer(id) => {
                let party = self.with_wallet(|chain| WalletId::derive(chain, id, 0))?;
                Ok(party.filter(|it| it.customer == Some(id)))
            }
            Address::ExternalId(external_id) => self.with_external_id(&external_id),
        }
    }

    /// Returns what `find` finds in the caches of any ledger, each with its present timeline.
    fn in_caches<T>(&self, find: impl Fn(&Ledger, &Session) -> Option<T>) -> Option<T> {
        let mut others = self.ledgers.iter().filter(|it| it.index != self.ledger.index);
        find(&self.ledger, &self.session).or_else(|| others.find_map(|it| find(it, &it.session())))
    }

    /// Returns the party of the wallet that `wallet_on` gives for some ledger, if it is cached.
    fn cached(&self, wallet_on: impl Fn(ChainId) -> WalletId) -> Option<Party> {
        self.in_caches(|ledger, session| {
            let wallet = wallet_on(ledger.chain);
            if wallet == ledger.wallet {
                return Some(Party::other(ledger, PartyKind::Treasury, wallet));
            }
            let external = || Party::other(ledger, PartyKind::External, wallet);
            match ledger.customers.with_wallet(wallet) {
                Some((it, _)) if self.snapshot.settings.abandoned.contains(&it.id) => {
                    Some(external())
                }
                Some(customer) => Some(Party::customer(ledger, customer)),
                None => session.external.lock().get(&wallet).map(|()| external()),
            }
        })
    }

    fn with_wallet(&self, wallet_on: impl Fn(ChainId) -> WalletId) -> Result<Option<Party>> {
        let look_up =
            |it: &Self| it.owner_of(wallet_on(it.chain))?.map(|found| it.learn(&found)).transpose();
        self.cached(&wallet_on).map_or_else(|| self.anywhere(look_up), |party| Ok(Some(party)))
    }

    /// Returns a wallet with its owner, as they are now.
    pub(crate) fn owner_of(&self, wallet: WalletId) -> Result<Option<WalletOwner>> {
        let found = self.node()?.wallet_owners(&[wallet]).map_err(problem::of_query)?;
        Ok(found.into_iter().find(|it| it.wallet == wallet))
    }

    fn with_external_id(&self, external_id: &str) -> Result<Option<Party>> {
        let cached = self.in_caches(|it, _| {
            Some(Party::customer(it, it.customers.with_external_id(external_id)?))
        });
        if let Some(party) = cached {
            let is_abandoned =
                party.customer.is_some_and(|it| self.snapshot.settings.abandoned.contains(&it));
            return Ok((!is_abandoned).then_some(party));
        }
        if self.has_several_ledgers() && self.service.home.watch.sight().is_down() {
            return self.anywhere(|it| it.proven_customer(external_id));
        }
        // That only says where to look. The proof decides who it is.
        let ledger =
            if self.has_several_ledgers() { self.ledger_of_id(external_id)? } else { Some(HOME) };
        ledger.map_or(Ok(None), |index| self.on(index).proven_customer(external_id))
    }

    fn proven_customer(&self, external_id: &str) -> Result<Option<Party>> {
        let key = RowKey::external_id(LabelKind::User, external_id, self.user);
        let record = self.prover()?.record(Table::ExternalIds, key).map_err(problem::of_proof)?;
        let Some(Record::ExternalId(record)) = record else { return Ok(None) };
        let LabelSubject::User(id) = record.subject else { return Ok(None) };
        let found = self.find(Address::Customer(id))?.filter(|it| it.ledger == self.ledger.index);
        Ok(found.map(|_| self.assigned(id, Some(external_id.to_owned()))))
    }

    /// Looks up all of `wallets` that are not cached, with one request to a ledger for every 256.
    pub(crate) fn prefetch(&self, wallets: impl IntoIterator<Item = WalletId>) -> Result<()> {
        let mut missing = Vec::from_iter(BTreeSet::from_iter(wallets));
        for manager in self.indexes().map(|index| self.on(index)) {
            missing.retain(|wallet| self.cached(|_| *wallet).is_none());
            // Whoever needs a wallet of a ledger that has stopped finds that out itself.
            let is_down = manager.ledger.watch.sight().is_down();
            for wallets in missing.chunks(ACCOUNTS_PAGE_MAX).filter(|_| !is_down) {
                for found in manager.node()?.wallet_owners(wallets).map_err(problem::of_query)? {
                    manager.learn(&found)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the party of a wallet that a node has described, and caches it.
    pub(crate) fn learn(&self, WalletOwner { wallet, owner, .. }: &WalletOwner) -> Result<Party> {
        let is_first = *wallet == WalletId::derive(self.chain, owner.id, 0);
        let customer = if is_first { self.as_customer(owner)? } else { None };
        Ok(customer.or_else(|| self.cached(|_| *wallet)).unwrap_or_else(|| {
            self.session.external.lock().entry(*wallet, || ());
            Party::other(&self.ledger, PartyKind::External, *wallet)
        }))
    }

    /// Returns the party of a customer whose external id is proven, or which this process has just
    /// created, and caches it.
    pub(crate) fn assigned(&self, id: UserId, external_id: Option<String>) -> Party {
        self.remember(CachedCustomer { id, external_id, trust: Trust::Proven })
    }

    fn remember(&self, customer: CachedCustomer) -> Party {
        self.ledger.customers.insert(self.session.timeline, &customer);
        let wallet = WalletId::derive(self.chain, customer.id, 0);
        Party::customer(&self.ledger, (customer, wallet))
    }

    /// Makes the next request look up a user again, whose keys may have been replaced.
    pub(crate) fn forget(&self, id: UserId) {
        if self.ledger.customers.with_wallet(WalletId::derive(self.chain, id, 0)).is_some() {
            self.remember(CachedCustomer { id, external_id: None, trust: Trust::Withdrawn });
        }
    }

    /// Returns the party of a user who is a customer. Anyone can register the manager's public key,
    /// but nobody else as the manager.
    pub(crate) fn as_customer(&self, user: &UserSummary) -> Result<Option<Party>> {
        let (settings, id) = (&self.snapshot.settings, user.id);
        if user.sponsor != self.user || id == self.user || settings.abandoned.contains(&id) {
            return Ok(None);
        }
        if !settings.is_own(&user.access) {
            if is_placeholder(&user.access) {
                return Ok(None);
            }
            // A process that has missed a rotation must not take customers for strangers.
            self.key_on_ledger(self.user)?.ok_or_else(|| problem::key_missing(self.user))?;
            self.forget(id);
            return Ok(None);
        }
        if let Some(known) = self.ledger.customers.with_wallet(WalletId::derive(self.chain, id, 0))
        {
            return Ok(Some(Party::customer(&self.ledger, known)));
        }
        let is_customer = user.version == 1
            || had_own_key(self.node()?, (self.chain, self.user), settings, id)
                .map_err(problem::of_query)?;
        let external_id = user.label.as_ref().and_then(|label| label.external_id.clone());
        let customer = CachedCustomer { id, external_id, trust: Trust::Reported };
        Ok(is_customer.then(|| self.remember(customer)))
    }
}

/// Returns whether a user that the manager sponsors was registered with one of the manager's keys.
/// A user who changed to such a key later may have guardians who can change it back.
pub(crate) fn had_own_key(
    client: &Client,
    (chain, sponsor): (ChainId, UserId),
    settings: &Settings,
    id: UserId,
) -> std::result::Result<bool, ClientError> {
    // The user's first version may be in a pruned block. But the transaction that creates a
    // customer also opens its wallet, whose record never changes and has the hash of that version.
    let key = RowKey::wallet(WalletId::derive(chain, id, 0));
    let wallet = client.record(Table::Wallets, key).optional()?;
    if let Some(Record::Wallet(wallet)) = wallet.map(|view| view.record) {
        let (previous, transaction) = (Hash::ZERO, wallet.transaction);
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
