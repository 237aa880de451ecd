//! Secondary index keys: the users, wallets and tokens under which rows of the auxiliary tables are
//! indexed, and the groups in which users and wallets are listed.
//!
//! # Invariants
//! - A list that a customer can page through holds no row that was never readable to it. Filtering
//!   a page afterwards would show such a row in the page's length and cursor.

use borsh::BorshDeserialize as _;
use kanjo_api::keys::split_key;
use kanjo_api::payments::TOP_UP_REFERENCE;
use kanjo_api::zones::order_payload;
use kanjo_auth::policy::{Reach, Rows, Viewer};
use kanjo_store::index::{Index, IndexEntry, IndexError, Lifetime, RowLocation, Subject};
use kanjo_types::label::{LabelKind, LabelSubject};
use kanjo_types::money::Scope;
use kanjo_types::record::{IndexSubject, RowKey, Table, TransactionRecord, WalletStateRecord};
use kanjo_types::stored::{Entry, Location, Row, author_of};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{
    Address, BridgeId, ChainId, ClientId, Hash, Operation, OrderId, Record, ScheduleId, TokenId,
    UserId, WalletId, codec,
};
use sha2::{Digest as _, Sha256};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The fields of a transaction body before its operations, and the number of those.
pub(super) type BodyHead = (u8, ChainId, UserId, u64, u64, u32);

const USER: u8 = 0;
const WALLET: u8 = 1;
const TOKEN: u8 = 2;
const STATE_VERSION: u8 = 3;
const ORDER: u8 = 4;
const ZONE: u8 = 5;
const REFERENCE: u8 = 12;
const SCHEDULE_ID: u8 = 13;
const PROPOSALS: u8 = 16;
const ADDRESS: u8 = 20;
const BRIDGE: u8 = 21;
const ALL: u8 = 22;
const OWN_USER: u8 = 32;
const OWN_WALLET: u8 = 33;
const RECOVERIES: u8 = 34;
const FAILURES: u8 = 35;
const RETURNS: u8 = 36;
const GAP: u8 = 255;

/// The tables in which a row can be hidden from a user or wallet that it is listed under. Each such
/// subject has a second list, of the rows that its owner may read.
const PARTLY_HIDDEN: [Table; 3] = [Table::Actions, Table::Reversals, Table::NettingLimits];

/// The versions of a row whose numbers are multiples of this are indexed, unless it can be retired.
pub const VERSION_STRIDE: u64 = 64;

/// A set of users or wallets that the index lists in order of their ids. A member stays after its
/// label has changed, so readers check the current one.
#[derive(Clone, Copy)]
pub enum Group<'a> {
    /// The wallets of a user.
    Owner(UserId),
    /// The users that a user has registered.
    Sponsor(UserId),
    /// The users or wallets that a user has labelled.
    Namespace(LabelKind, UserId),
    /// The users or wallets of a category.
    Category(LabelKind, &'a str),
    /// Those of a category that a user has labelled.
    NamespaceCategory(LabelKind, UserId, &'a str),
    /// The mirror users of a zone.
    Mirrors(ClientId),
}

impl Group<'_> {
    /// Returns the key under which the index lists the group's members.
    pub fn id(self) -> [u8; 16] {
        let digest = |prefix: [u8; 2], name: &[u8]| {
            let digest: [u8; 32] =
                Sha256::new_with_prefix(prefix).chain_update(name).finalize().into();
            digest.first_chunk().copied().unwrap_or_default()
        };
        match self {
            Self::Owner(owner) => owner.0,
            Self::Sponsor(sponsor) => digest([0, 0], &sponsor.0),
            Self::Namespace(kind, namespace) => digest([1, kind as u8], &namespace.0),
            Self::Category(kind, name) => digest([2, kind as u8], name.as_bytes()),
            Self::NamespaceCategory(kind, namespace, name) => {
                digest([3, kind as u8], &[&namespace.0, name.as_bytes()].concat())
            }
            Self::Mirrors(client) => digest([4, 0], &client.0),
        }
    }
}

fn subject(kind: u8, id: &[u8]) -> Subject {
    let mut subject = [0u8; 17];
    let bytes = [kind].into_iter().chain(id.iter().copied());
    subject.iter_mut().zip(bytes).for_each(|(to, from)| *to = from);
    subject
}

/// Returns the subject of a user's index entries.
pub fn user(id: UserId) -> Subject {
    subject(USER, &id.0)
}

/// Returns the subject of a wallet's index entries.
pub fn wallet(id: WalletId) -> Subject {
    subject(WALLET, &id.0)
}

/// Returns the subject of the rows of `table` that involve a user, and that this user may read.
pub fn own_user(table: Table, id: UserId) -> Subject {
    subject(if PARTLY_HIDDEN.contains(&table) { OWN_USER } else { USER }, &id.0)
}

/// Returns the subject of the rows of `table` that involve a wallet, and that its owner may read.
pub fn own_wallet(table: Table, id: WalletId) -> Subject {
    subject(if PARTLY_HIDDEN.contains(&table) { OWN_WALLET } else { WALLET }, &id.0)
}

/// Returns the subject of the actions on a user that its guardians decide.
pub fn recoveries(id: UserId) -> Subject {
    subject(RECOVERIES, &id.0)
}

/// Returns the subject of a token's index entries.
pub fn token(id: TokenId) -> Subject {
    subject(TOKEN, &id.0.to_be_bytes())
}

/// Returns the subject of an Ethereum address's index entries.
pub fn address(address: Address) -> Subject {
    subject(ADDRESS, &Sha256::digest(address.0))
}

/// Returns the subject of a bridge's index entries.
pub fn bridge(id: BridgeId) -> Subject {
    subject(BRIDGE, &id.0)
}

/// Returns the subject of all holds, contracts, EVM receipts and bridges.
pub fn all() -> Subject {
    subject(ALL, &[])
}

/// Returns the subject of the actions that were not done at once: those on `token`, or all.
pub fn proposals(token: Option<TokenId>) -> Subject {
    subject(PROPOSALS, &codec::to_bytes(&token))
}

/// Returns the entry that marks the last block of a gap: a run of blocks that the index lacks,
/// because they were not held when it was built or have been pruned since.
pub(crate) fn gap_entry() -> IndexEntry {
    let subject = subject(GAP, &[]);
    let table = 0;
    let key = [0; 32];
    IndexEntry::RowOfSubject { subject, table, key, position: 0, row: 0, may_repeat: false }
}

/// Returns the height after the last gap; 0 if there is none.
pub fn first_indexed(index: &Index) -> Result<u64, IndexError> {
    Ok(index.rows_of(&subject(GAP, &[]), 0, 1, None)?.pop().map_or(0, |(at, _)| at.height + 1))
}

/// Returns for how long the index needs an entry. `is_current_order` tells whether the entry's
/// order, if it has one, is still in the state.
pub(crate) fn lifetime(subject: &Subject, table: u8, is_current_order: bool) -> Lifetime {
    let retires = |it: &Table| *it as u8 == table && it.retires_items();
    match subject {
        [STATE_VERSION | REFERENCE | FAILURES | RETURNS, ..] => Lifetime::Block,
        [ORDER | ZONE, ..] if !is_current_order => Lifetime::Block,
        _ if Table::AUXILIARY.iter().any(retires) => Lifetime::UntilRetired,
        _ => Lifetime::Unlimited,
    }
}

fn state_version(key: (WalletId, TokenId), version: u64) -> Subject {
    subject(STATE_VERSION, &Sha256::digest(codec::to_bytes(&(key, version))))
}

/// Returns the location of an indexed version of a wallet state, and its time in milliseconds.
pub(crate) fn find_state_version(
    index: &Index,
    key: (WalletId, TokenId),
    version: u64,
) -> Result<Option<(Location, u64)>, IndexError> {
    let found =
        index.rows_of(&state_version(key, version), Table::WalletStates as u8, 1, None)?.pop();
    Ok(found.and_then(|(at, value)| {
        let time_ms = u64::from_be_bytes(*value.first_chunk()?);
        Some((Location { height: at.height, position: at.position }, time_ms))
    }))
}

/// Returns the index entry of a version of a wallet state, if it is indexed. The entry holds the
/// time in place of a row key.
pub(crate) fn state_version_entry(
    state: &WalletStateRecord,
    by: &TransactionRecord,
) -> Option<IndexEntry> {
    state.version.is_multiple_of(VERSION_STRIDE).then(|| {
        let subject = state_version(state.key(), state.version);
        let mut key = [0; 32];
        key.iter_mut().zip(by.time_ms.to_be_bytes()).for_each(|(to, from)| *to = from);
        let table = Table::WalletStates as u8;
        let position = by.position;
        IndexEntry::RowOfSubject { subject, table, key, position, row: 0, may_repeat: false }
    })
}

/// Returns the subject of an indexed version of any row but a wallet state.
fn row_version(key: RowKey, version: u64) -> Subject {
    subject(STATE_VERSION, &Sha256::digest(codec::to_bytes(&(key, version))))
}

/// Returns the location of an indexed version of a row.
pub(crate) fn find_version(
    index: &Index,
    table: Table,
    key: RowKey,
    version: u64,
) -> Result<Option<Location>, IndexError> {
    let subject = if table == Table::WalletStates {
        let (wallet, token) = split_key(key);
        state_version((WalletId(wallet), token), version)
    } else {
        row_version(key, version)
    };
    let found = index.rows_of(&subject, table as u8, 1, None)?.pop();
    Ok(found.map(|(at, _)| Location { height: at.height, position: at.position }))
}

/// Appends an entry for each schedule that a transaction created with an external id. It holds the
/// key of that id, to which the schedule's row has no link.
pub(crate) fn schedule_id_items(rows: &[Row], position: u32, index_items: &mut Vec<IndexEntry>) {
    let mut schedules = BTreeSet::new();
    for row in rows {
        if let Record::Schedule(schedule) = &row.record {
            schedules.insert(schedule.id);
        }
    }
    for (row, Row { record, .. }) in (0..).zip(rows).filter(|_| !schedules.is_empty()) {
        if let Record::ExternalId(it) = record
            && let LabelSubject::Payment { transaction, operation } = it.subject
            && let Some(id) = schedules.get(&ScheduleId::derive(transaction, operation, 0))
        {
            let key = RowKey::external_id(LabelKind::Payment, &it.external_id, it.namespace).0.0;
            let subject = subject(SCHEDULE_ID, &id.0);
            let table = 0;
            let may_repeat = false;
            let entry = IndexEntry::RowOfSubject { subject, table, key, position, row, may_repeat };
            index_items.push(entry);
        }
    }
}

/// Returns the key of a schedule's external id, if it has one.
pub(crate) fn find_schedule_id(
    index: &Index,
    id: ScheduleId,
) -> Result<Option<RowKey>, IndexError> {
    let found = index.rows_of(&subject(SCHEDULE_ID, &id.0), 0, 1, None)?.pop();
    Ok(found.map(|(_, key)| RowKey(Hash(key))))
}

/// Returns the location of the last version of a retired row.
pub fn find_retired(
    index: &Index,
    table: Table,
    key: RowKey,
) -> Result<Option<Location>, IndexError> {
    // The list needs no limit: a key is retired at most once per retention period.
    let last = index.retirements(table as u8, (key.0.0, 0), key.0.0, usize::MAX)?.pop();
    Ok(last.map(|last| Location { height: last.at.0, position: last.at.1 }))
}

/// Returns the location of the first version of a schedule that the index has seen.
pub(crate) fn find_schedule(index: &Index, id: ScheduleId) -> Result<Option<Location>, IndexError> {
    let found = index.rows_of(&subject(SCHEDULE_ID, &id.0), Table::Schedules as u8, 1, None)?.pop();
    Ok(found.map(|(at, _)| Location { height: at.height, position: at.position }))
}

fn reference(text: &str) -> Subject {
    subject(REFERENCE, &Sha256::digest(text))
}

/// Returns the index entry of a posting's reference, unless that is empty.
pub(crate) fn reference_entry(text: &str, position: u32, operation: u32) -> Option<IndexEntry> {
    (!text.is_empty()).then(|| {
        let subject = reference(text);
        let table = 0;
        let key = [0; 32];
        IndexEntry::RowOfSubject {
            subject,
            table,
            key,
            position,
            row: operation,
            may_repeat: false,
        }
    })
}

/// Returns up to `limit` operations that have a posting with this reference, newest first. The
/// `row` of a location is the index of the operation.
pub fn find_references(
    index: &Index,
    text: &str,
    limit: usize,
    after: Option<RowLocation>,
) -> Result<Vec<RowLocation>, IndexError> {
    Ok(index.rows_of(&reference(text), 0, limit, after)?.into_iter().map(|(at, _)| at).collect())
}

/// Returns the subject of the transactions that failed: those that `payer` signed or scheduled, or
/// all.
pub(crate) fn failures(payer: Option<UserId>) -> Subject {
    subject(FAILURES, &Sha256::digest(codec::to_bytes(&payer)))
}

/// Returns the subject of the transactions that failed, and may have tried to top a wallet up.
pub(crate) fn failed_top_ups(wallet: WalletId) -> Subject {
    subject(FAILURES, &Sha256::digest(wallet.0))
}

/// Returns the index entry of an operation of a failed transaction, if it may be a top-up. Its
/// customer does not sign that.
pub(crate) fn failed_top_up_entry(entry: &Entry, operation: &Operation) -> Option<IndexEntry> {
    let payee = match operation {
        Operation::Issue { to, .. } => *to,
        Operation::Transfer { to, reference, .. } if reference == TOP_UP_REFERENCE => *to,
        _ => return None,
    };
    Some(IndexEntry::RowOfSubject {
        subject: failed_top_ups(payee),
        table: 0,
        key: entry.record.id.0.0,
        position: entry.record.position,
        row: 0,
        may_repeat: false,
    })
}

/// Returns the author and the parties of a transaction, without decoding its other operations.
fn signers_of(raw: &[u8]) -> Vec<UserId> {
    // A `parties` operation is the first, and ends within this many bytes.
    let mut input = raw.get(..512).unwrap_or(raw);
    let Ok((_, _, author, ..)) = BodyHead::deserialize(&mut input) else { return Vec::new() };
    match Operation::deserialize_reader(&mut input) {
        Ok(Operation::Parties { users }) => [vec![author], users].concat(),
        _ => vec![author],
    }
}

/// Appends the index entries of a transaction that failed, or whose scheduled payment did. They are
/// not listed under the wallets that it names, because anyone can name any wallet.
///
/// The sealer runs this, and anyone can send a failing transaction that is slow to decode. Readers
/// therefore find out whether it has payments.
pub(crate) fn failure_items(entry: &Entry, index_items: &mut Vec<IndexEntry>) {
    let payers = match entry.rows.first().map(|row| &row.record) {
        _ if !entry.result.is_ok() => signers_of(&entry.raw),
        Some(Record::Schedule(it))
            if author_of(&entry.raw) == Some(LEDGER)
                && it.last_attempt.is_some_and(|attempt| !attempt.result.is_ok()) =>
        {
            vec![it.payer]
        }
        _ => return,
    };
    let table = 0;
    let key = entry.record.id.0.0;
    let position = entry.record.position;
    for payer in payers.into_iter().map(Some).chain([None]) {
        let subject = failures(payer);
        let row = 0;
        let may_repeat = false;
        index_items.push(IndexEntry::RowOfSubject {
            subject,
            table,
            key,
            position,
            row,
            may_repeat,
        });
    }
}

/// Returns the subject of the transactions of which money went back: to or from `wallet`, or at
/// all. An entry is located at the first refund or reversal, and holds the original's id.
pub(crate) fn returns(wallet: Option<WalletId>) -> Subject {
    subject(RETURNS, &Sha256::digest(codec::to_bytes(&wallet)))
}

/// Appends the index entries of a row of refunds.
fn return_items(record: &Record, position: u32, row: u32, index_items: &mut Vec<IndexEntry>) {
    let Record::Refund(it) = record else { return };
    let table = 0;
    let key = it.payment.transaction.0.0;
    let may_repeat = true;
    for subject in [Some(it.payer), Some(it.payee), None].map(returns) {
        index_items.push(IndexEntry::RowOfSubject {
            subject,
            table,
            key,
            position,
            row,
            may_repeat,
        });
    }
}

/// Returns the subject of the row versions that hold an order which was exchanged with `client`.
pub fn order(client: ClientId, id: OrderId) -> Subject {
    subject(ORDER, &Sha256::digest([client.0, id.0].as_flattened()))
}

/// Returns the subject of the first row version of each order that was exchanged with `client`.
pub fn zone(client: ClientId) -> Subject {
    subject(ZONE, &client.0)
}

/// Returns the order in an index entry, which holds its id in place of a row key.
pub fn listed_order(value: [u8; 32]) -> OrderId {
    OrderId(value.first_chunk().copied().unwrap_or_default())
}

/// Appends the index entries of a version of a slot, if it holds an order.
fn order_items(record: &Record, position: u32, row: u32, index_items: &mut Vec<IndexEntry>) {
    let (table, packet, client, is_first) = match record {
        Record::ZonePacket(it) => {
            (Table::ZonePackets, &it.packet, it.packet.source_client, it.is_in_flight())
        }
        Record::ZoneReceipt(it) => {
            (Table::ZoneReceipts, &it.packet, it.packet.destination_client, true)
        }
        _ => return,
    };
    let Some(id) = order_payload(packet).map(|order| order.id) else { return };
    let table = table as u8;
    let mut key = [0; 32];
    key.iter_mut().zip(id.0).for_each(|(to, from)| *to = from);
    let entry = |subject| IndexEntry::RowOfSubject {
        subject,
        table,
        key,
        position,
        row,
        may_repeat: false,
    };
    index_items.push(entry(order(client, id)));
    index_items.extend(is_first.then(|| entry(zone(client))));
}

fn encode(subject: IndexSubject) -> Subject {
    match subject {
        IndexSubject::User(it) => user(it),
        IndexSubject::Wallet(it) => wallet(it),
        IndexSubject::Token(it) => token(it),
        IndexSubject::Address(it) => address(it),
        IndexSubject::Bridge(it) => bridge(it),
        IndexSubject::Proposals(it) => proposals(it),
        IndexSubject::All(()) => all(),
    }
}

/// Appends the index entries of a row version, which is row number `row` of the transaction at
/// `position`.
pub(crate) fn index_items(
    record: &Record,
    position: u32,
    row: u32,
    index_items: &mut Vec<IndexEntry>,
) {
    version_items(record, false, position, row, index_items);
}

/// Appends the index entries of a row whose earlier versions this node has never indexed.
pub(crate) fn first_seen_items(
    record: &Record,
    position: u32,
    row: u32,
    index_items: &mut Vec<IndexEntry>,
) {
    version_items(record, true, position, row, index_items);
}

/// Appends the entries that add a user or a wallet to its groups.
fn group_items(record: &Record, index_items: &mut Vec<IndexEntry>) {
    let mut join = |group: Group<'_>, member| {
        index_items.push(IndexEntry::GroupMember { group: group.id(), member });
    };
    match record {
        Record::Wallet(wallet) => join(Group::Owner(wallet.owner), wallet.id.0),
        Record::User(user) => join(Group::Sponsor(user.sponsor), user.id.0),
        Record::Label(label) => {
            let kind = label.subject.kind();
            if let LabelSubject::User(UserId(id)) | LabelSubject::Wallet(WalletId(id)) =
                label.subject
            {
                join(Group::Namespace(kind, label.namespace), id);
                if let Some(name) = &label.category {
                    join(Group::Category(kind, name), id);
                    join(Group::NamespaceCategory(kind, label.namespace, name), id);
                }
            }
        }
        _ => {}
    }
}

/// The rows of a ledger in which one user owns at most one wallet, and nobody has a role.
struct SoleOwner(UserId, Option<WalletId>);

impl SoleOwner {
    fn may_read(&self, record: &Record) -> bool {
        Viewer { reach: Reach::Own, users: &[self.0], zones: &[] }.may_read(self, record)
    }
}

impl Rows for SoleOwner {
    fn owner(&self, wallet: WalletId) -> Option<UserId> {
        (self.1 == Some(wallet)).then_some(self.0)
    }

    fn record(&self, _: Table, _: RowKey) -> Option<Cow<'_, Record>> {
        None
    }
}

/// Returns the lists of customers that a version of a row of a [`PARTLY_HIDDEN`] table belongs in.
fn own_subjects(table: Table, record: &Record) -> Vec<Subject> {
    let own = |subject| match subject {
        IndexSubject::User(id) => SoleOwner(id, None).may_read(record).then(|| own_user(table, id)),
        // No user has the id zero.
        IndexSubject::Wallet(id) => {
            SoleOwner(UserId::default(), Some(id)).may_read(record).then(|| own_wallet(table, id))
        }
        _ => None,
    };
    let ward = match record {
        Record::Action(it) if let Scope::User(user) = it.action.scope() => Some(user),
        _ => None,
    };
    record.subjects().into_iter().filter_map(own).chain(ward.map(recoveries)).collect()
}

fn version_items(
    record: &Record,
    is_first_seen: bool,
    position: u32,
    row: u32,
    index_items: &mut Vec<IndexEntry>,
) {
    // Most rows are balances, which have no subjects.
    if matches!(record, Record::WalletState(_)) {
        return;
    }
    order_items(record, position, row, index_items);
    group_items(record, index_items);
    return_items(record, position, row, index_items);
    let Some((table, key)) = record.table_and_key() else { return };
    if record.version().is_multiple_of(VERSION_STRIDE) && !table.retires_rows() && !is_first_seen {
        let subject = row_version(key, record.version());
        let table = table as u8;
        let key = [0; 32];
        index_items.push(IndexEntry::RowOfSubject {
            subject,
            table,
            key,
            position,
            row: 0,
            may_repeat: false,
        });
    }
    let is_first = record.version() <= 1 || is_first_seen;
    if is_first && let Record::Mirror(it) = record {
        let group = Group::Mirrors(it.client).id();
        index_items.push(IndexEntry::GroupMember { group, member: it.user.0 });
    }
    let mut list = |mut subjects: Vec<Subject>, may_repeat| {
        subjects.sort_unstable();
        subjects.dedup();
        let table = table as u8;
        let key = key.0.0;
        let entry =
            |subject| IndexEntry::RowOfSubject { subject, table, key, position, row, may_repeat };
        index_items.extend(subjects.into_iter().map(entry));
    };
    let may_repeat = table.descriptor().subjects_can_change;
    if is_first || may_repeat {
        let extra = match record {
            Record::Pending(_) => Some(all()),
            Record::Schedule(it) => Some(subject(SCHEDULE_ID, &it.id.0)),
            _ => None,
        };
        list(record.subjects().into_iter().map(encode).chain(extra).collect(), may_repeat);
    }
    // An action that was proposed enters its target's list with the version that executes it.
    let may_repeat = may_repeat || table == Table::Actions;
    if (is_first || may_repeat) && PARTLY_HIDDEN.contains(&table) {
        list(own_subjects(table, record), may_repeat);
    }
}
