//! Listings of users and wallets, and the search by label.
//!
//! A request reads its candidates from the narrowest [`Source`] that its filters permit, and then
//! checks each against all filters and the client's rights.
//!
//! # Invariants
//! - A page examines at most [`ACCOUNTS_PAGE_MAX`] candidates, however few of them match.
//! - A cursor is the position of a candidate, which never changes. A listing therefore returns
//!   every account that matches throughout exactly once.
//! - The cursors of a client that reads only its own users name only its own accounts.

use super::access::Caller;
use super::extract::Query;
use super::lookup::{blocking, page_limit, parse_list, unknown_cursor, wait_final, wait_indexed};
use super::responses::TrackedReader;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::accounts::{
    ACCOUNTS_PAGE_MAX, AccountQuery, LabelView, UserPage, UserSummary, WalletOwner, WalletPage,
    WalletSummary,
};
use kanjo_api::schema;
use kanjo_http::ApiError;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::{Row, Table as RowTable};
use kanjo_node_data::api_error::index_error;
use kanjo_node_data::persist::index_keys::Group;
use kanjo_node_data::query::items::wallet_owner;
use kanjo_node_data::query::rows::LedgerRows;
use kanjo_types::label::{LabelKind, LabelSubject};
use kanjo_types::record::{RowKey, Table};
use kanjo_types::{Record, UserId, WalletId};
use std::sync::Arc;

/// The id of a user or wallet, or a position in a listing.
type Id = [u8; 16];

/// One more candidate than is examined shows whether there is a next page.
const CANDIDATES_MAX: usize = ACCOUNTS_PAGE_MAX + 1;

/// Where the candidates of a listing come from.
enum Source<'a> {
    /// An external id in one namespace or in all. A candidate's position is its namespace; in the
    /// other sources, it is its id.
    ExternalId(&'a str, Option<UserId>),
    /// These users.
    Users(&'a [UserId]),
    /// The members of these groups of the index.
    Groups(Vec<Group<'a>>),
    /// The whole table.
    All,
}

impl<'a> Source<'a> {
    fn choose(kind: LabelKind, query: &'a AccountQuery, caller: &'a Caller) -> Self {
        let (own, is_user) = (caller.0.users(), kind == LabelKind::User);
        if let Some(id) = &query.external_id
            && (query.namespace.is_some() || caller.reads_ledger())
        {
            return Self::ExternalId(id, query.namespace);
        }
        if !caller.reads_ledger() {
            let owners = own.iter().filter(|it| query.parent.is_none_or(|parent| parent == **it));
            let groups = owners.map(|owner| Group::Owner(*owner));
            return if is_user { Self::Users(own) } else { Self::Groups(groups.collect()) };
        }
        let group = match (query.parent, &query.category, query.namespace) {
            (Some(owner), ..) if !is_user => Group::Owner(owner),
            // The Wallets Manager passes these cursors on, so they must name only its own accounts.
            (_, Some(name), Some(namespace)) => Group::NamespaceCategory(kind, namespace, name),
            (_, Some(category), None) => Group::Category(kind, category),
            (.., Some(namespace)) => Group::Namespace(kind, namespace),
            (Some(sponsor), ..) => Group::Sponsor(sponsor),
            (None, None, None) => return Self::All,
        };
        Self::Groups(vec![group])
    }

    /// Returns the position and id of the first candidates after a position, in order.
    fn candidates(&self, api: &Api, kind: LabelKind, after: Id) -> Result<Vec<(Id, Id)>, ApiError> {
        let mut ids: Vec<Id> = match self {
            Self::ExternalId(id, namespace) => {
                return Ok(named(&api.reader.ledger.read(), kind, id, *namespace, after));
            }
            Self::Users(users) => users.iter().map(|it| it.0).filter(|id| *id > after).collect(),
            Self::Groups(groups) => {
                let index = &api.reader.store.index;
                let read = |it: &Group<'_>| index.members_of(&it.id(), CANDIDATES_MAX, Some(after));
                let members: Result<Vec<_>, _> = groups.iter().map(read).collect();
                members.map_err(|error| index_error(&error))?.concat()
            }
            Self::All if kind == LabelKind::User => {
                keys_after(api.reader.ledger.read().users(), UserId(after)).map(|it| it.0).collect()
            }
            Self::All => {
                let ledger = api.reader.ledger.read();
                keys_after(ledger.wallets(), WalletId(after)).map(|it| it.0).collect()
            }
        };
        ids.sort_unstable();
        ids.dedup();
        Ok(ids.into_iter().take(CANDIDATES_MAX).map(|id| (id, id)).collect())
    }
}

/// Returns the first keys of a table above `after`, in order.
pub(super) fn keys_after<R: Row>(
    table: &RowTable<R>,
    after: R::Key,
) -> impl Iterator<Item = R::Key> {
    let keys = table.scan(R::row_key(&after)).map(|row| row.key());
    keys.filter(move |key| *key != after).take(CANDIDATES_MAX)
}

/// Returns the namespaces above `after` that have an external id, and what it names in each.
fn named(
    ledger: &Ledger,
    kind: LabelKind,
    external_id: &str,
    namespace: Option<UserId>,
    after: Id,
) -> Vec<(Id, Id)> {
    let rows = ledger.auxiliary(Table::ExternalIds);
    let key = |namespace| RowKey::external_id(kind, external_id, namespace);
    let keys: Vec<RowKey> = match namespace {
        Some(namespace) => (namespace.0 > after).then(|| key(namespace)).into_iter().collect(),
        None => {
            let last = key(UserId([u8::MAX; 16]));
            keys_after(rows, key(UserId(after))).take_while(|it| *it <= last).collect()
        }
    };
    let candidate = |key| {
        let Record::ExternalId(record) = &rows.get(&key)?.record else { return None };
        match record.subject {
            LabelSubject::User(UserId(id)) | LabelSubject::Wallet(WalletId(id)) => {
                Some((record.namespace.0, id))
            }
            LabelSubject::Payment { .. } => None,
        }
    };
    keys.into_iter().filter_map(candidate).collect()
}

/// A user or wallet as a listing shows it.
trait Summary: Sized + Send + 'static {
    const KIND: LabelKind;

    /// Reads the account, if it exists and the client may read it.
    fn read(reader: &mut TrackedReader<'_>, caller: &Caller, id: Id) -> Option<Self>;

    /// Returns its sponsor or owner, and its label.
    fn filtered(&self) -> (UserId, Option<&LabelView>);
}

impl Summary for UserSummary {
    const KIND: LabelKind = LabelKind::User;

    fn read(reader: &mut TrackedReader<'_>, caller: &Caller, id: Id) -> Option<Self> {
        let id = Some(UserId(id)).filter(|id| caller.0.viewer().may_read_user(*id))?;
        let row = reader.ledger.users().get(&id)?;
        reader.track(row.location());
        let (sponsor, access, version) = (row.sponsor, row.access.clone(), row.version);
        Some(Self { id, sponsor, label: reader.label(LabelSubject::User(id)), access, version })
    }

    fn filtered(&self) -> (UserId, Option<&LabelView>) {
        (self.sponsor, self.label.as_ref())
    }
}

impl Summary for WalletSummary {
    const KIND: LabelKind = LabelKind::Wallet;

    fn read(reader: &mut TrackedReader<'_>, caller: &Caller, id: Id) -> Option<Self> {
        let rows = LedgerRows(reader.ledger);
        let id = Some(WalletId(id)).filter(|id| caller.0.viewer().may_read_wallet(&rows, *id))?;
        let row = reader.ledger.wallets().get(&id)?;
        reader.track(row.location());
        let label = reader.label(LabelSubject::Wallet(id));
        Some(Self { id, owner: row.owner, label, closed: reader.is_closed(id) })
    }

    fn filtered(&self) -> (UserId, Option<&LabelView>) {
        (self.owner, self.label.as_ref())
    }
}

/// Returns whether an account from `source` passes the filters.
fn is_match(account: &impl Summary, query: &AccountQuery, source: &Source<'_>) -> bool {
    fn passes<T: PartialEq>(filter: &Option<T>, value: Option<&T>) -> bool {
        filter.is_none() || filter.as_ref() == value
    }
    let (parent, label) = account.filtered();
    // An external id is permanent, even if a sponsor has replaced the label that assigned it.
    let is_named = matches!(source, Source::ExternalId(..))
        || passes(&query.external_id, label.and_then(|it| it.external_id.as_ref()))
            && passes(&query.namespace, label.map(|it| &it.namespace));
    is_named
        && passes(&query.parent, Some(&parent))
        && passes(&query.category, label.and_then(|it| it.category.as_ref()))
}

/// Returns a page of accounts and the cursor of the next one.
async fn list<T: Summary>(
    api: Arc<Api>,
    caller: Caller,
    query: AccountQuery,
) -> Result<(Vec<T>, Option<String>), ApiError> {
    // No account has the id zero, which is the lower bound of its table.
    let mut after = Id::default();
    if let Some(cursor) = &query.cursor {
        hex::decode_to_slice(cursor, &mut after).map_err(|_| unknown_cursor())?;
    }
    if matches!(Source::choose(T::KIND, &query, &caller), Source::Groups(_)) {
        wait_indexed(&api).await?;
    }
    let shared = api.clone();
    let (page, newest) = blocking(move || {
        let source = Source::choose(T::KIND, &query, &caller);
        let candidates = source.candidates(&shared, T::KIND, after)?;
        let ledger = shared.reader.ledger.read();
        let mut reader = TrackedReader::new(&ledger, shared.reader.time_ms());
        let (mut accounts, mut next_cursor) = (Vec::new(), None);
        for (examined, (position, id)) in candidates.into_iter().enumerate() {
            if accounts.len() == page_limit(query.limit) || examined == ACCOUNTS_PAGE_MAX {
                next_cursor = Some(hex::encode(after));
                break;
            }
            let account = T::read(&mut reader, &caller, id);
            accounts.extend(account.filter(|it| is_match(it, &query, &source)));
            after = position;
        }
        Ok(((accounts, next_cursor), reader.newest))
    })
    .await?;
    wait_final(&api, newest).await?;
    Ok(page)
}

/// Lists the users that the client may read, in a fixed order. All filters must match.
#[utoipa::path(get, path = "/v1/users", tag = "accounts", operation_id = "list_users",
    params(
        ("external_id" = Option<String>, Query,
            description = "The external id. Anyone can give itself any id, so pass `namespace` too."),
        ("namespace" = Option<schema::UserId>, Query, description = "The user who set the label."),
        ("category" = Option<String>, Query, description = "The label's category."),
        ("sponsor" = Option<schema::UserId>, Query, description = "The user who registered them."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9a-fA-F]{32}$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 256.")),
    responses((status = 200, body = UserPage, description = "A page of users.")))]
pub(super) async fn users(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<AccountQuery>,
) -> ApiResult<UserPage> {
    let (users, next_cursor) = list(api, caller, query).await?;
    Ok(Json(UserPage { users, next_cursor }))
}

/// Lists the wallets that the client may read, in a fixed order. All filters must match.
#[utoipa::path(get, path = "/v1/wallets", tag = "accounts", operation_id = "list_wallets",
    params(
        ("external_id" = Option<String>, Query,
            description = "The external id. Anyone can give its wallet any id, so pass `namespace` too."),
        ("namespace" = Option<schema::UserId>, Query, description = "The user who set the label."),
        ("category" = Option<String>, Query, description = "The label's category."),
        ("owner" = Option<schema::UserId>, Query, description = "The user who owns them."),
        ("cursor" = Option<String>, Query, pattern = "^[0-9a-fA-F]{32}$", description = "The previous page's `next_cursor`."),
        ("limit" = Option<u64>, Query, minimum = 1, description = "The page size: by default 50, and in effect at most 256.")),
    responses((status = 200, body = WalletPage, description = "A page of wallets.")))]
pub(super) async fn wallets(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<AccountQuery>,
) -> ApiResult<WalletPage> {
    let (wallets, next_cursor) = list(api, caller, query).await?;
    Ok(Json(WalletPage { wallets, next_cursor }))
}

#[derive(Debug, serde::Deserialize)]
pub(super) struct OwnersQuery {
    wallets: String,
}

/// Returns some wallets with their owners. Those that do not exist are left out.
#[utoipa::path(get, path = "/v1/wallet-owners", tag = "accounts", operation_id = "get_wallet_owners",
    params(("wallets" = String, Query, description = "Up to 256 ids of wallets, separated by commas.")),
    responses((status = 200, body = Vec<WalletOwner>, description = "The wallets.")))]
pub(super) async fn owners(
    State(api): State<Arc<Api>>,
    Query(OwnersQuery { wallets }): Query<OwnersQuery>,
) -> ApiResult<Vec<WalletOwner>> {
    let wallets: Vec<WalletId> = parse_list(&wallets, ACCOUNTS_PAGE_MAX, "wallets")?;
    let reader = api.reader.clone();
    let find = move |wallet| wallet_owner(&reader.ledger.read(), wallet);
    let found = blocking(move || Ok(wallets.into_iter().filter_map(find).unzip()));
    let (owners, heights): (Vec<_>, Vec<_>) = found.await?;
    wait_final(&api, heights.into_iter().max().unwrap_or(0)).await?;
    Ok(Json(owners))
}
