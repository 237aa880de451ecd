//! Zones as the tables show them now: clients, their tokens, and bindings with their balances.

use crate::query::journal::token_unit;
use kanjo_api::journal::TokenUnit;
use kanjo_api::zones::{BindingView, ZoneToken, ZoneTokenRole, ZoneView};
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::Row as _;
use kanjo_types::record::{PARTITIONS, RowKey};
use kanjo_types::stored::Location;
use kanjo_types::zone::binding::{MirrorBalance, MirrorTokenRecord, SyncStatus};
use kanjo_types::zone::client::ClientRecord;
use kanjo_types::{Amount, ClientId, Record, Table, TokenId, UserId, WalletId};

/// Maximum number of permits that a zone's view lists. Any issuer can add one.
const PERMITS_SHOWN_MAX: usize = 256;

/// Returns all clients.
pub fn clients(ledger: &Ledger) -> impl Iterator<Item = &ClientRecord> {
    let rows = (0..)
        .take(PARTITIONS)
        .flat_map(|partition| ledger.auxiliary(Table::ZoneClients).rows(partition));
    rows.filter_map(|row| match &row.record {
        Record::ZoneClient(client) => Some(&**client),
        _ => None,
    })
}

/// Returns the client with this name or id.
pub fn client_named<'a>(ledger: &'a Ledger, text: &str) -> Option<&'a ClientRecord> {
    let id = text.parse::<ClientId>().ok();
    clients(ledger).find(|client| client.name == text || Some(client.id) == id)
}

/// Builds views, and notes the newest block that they depend on.
#[expect(missing_docs, reason = "names and types describe the rest")]
pub struct ZoneReader<'a> {
    pub ledger: &'a Ledger,
    /// The views may be sent once this height is final.
    pub newest: u64,
    time_ms: u64,
}

impl<'a> ZoneReader<'a> {
    /// Creates a reader that judges expiry by `time_ms`.
    pub fn new(ledger: &'a Ledger, time_ms: u64) -> Self {
        Self { ledger, newest: 0, time_ms }
    }

    fn track(&mut self, at: Location) {
        self.newest = self.newest.max(at.height);
    }

    /// Returns a row of an auxiliary table.
    pub fn record(&mut self, table: Table, key: RowKey) -> Option<&'a Record> {
        let row = self.ledger.auxiliary(table).get(&key)?;
        self.track(row.location());
        Some(&row.record)
    }

    /// Returns up to `max` rows of a range within one partition.
    fn range(&mut self, table: Table, [first, last]: [RowKey; 2], max: usize) -> Vec<&'a Record> {
        let rows = self.ledger.auxiliary(table).range(&first, &last).take(max);
        rows.inspect(|row| self.track(row.location())).map(|row| &row.record).collect()
    }

    /// Returns the tokens that mirror those of a client's peer.
    fn mirror_tokens(&mut self, client: ClientId) -> Vec<&'a MirrorTokenRecord> {
        let all = [1, u32::MAX].map(|token| RowKey::token(TokenId(token)));
        let records = self.range(Table::MirrorTokens, all, usize::MAX).into_iter();
        let of_client = |record: &'a Record| match record {
            Record::MirrorToken(mirror) if mirror.client == client => Some(&**mirror),
            _ => None,
        };
        records.filter_map(of_client).collect()
    }

    /// Returns the mirror of a token of a client's peer.
    pub fn mirror_of(&mut self, client: ClientId, origin: TokenId) -> Option<TokenId> {
        self.mirror_tokens(client).into_iter().find(|it| it.origin == origin).map(|it| it.token)
    }

    fn tokens(&mut self, client: ClientId) -> Vec<ZoneToken> {
        let all = [0, u32::MAX].map(|token| RowKey::zone_permit(client, TokenId(token)));
        let permits = self.range(Table::ZonePermits, all, PERMITS_SHOWN_MAX).into_iter();
        let permits = permits.filter_map(|record| {
            let Record::ZonePermit(it) = record else { return None };
            let role = if it.allowed { ZoneTokenRole::Allowed } else { ZoneTokenRole::Disallowed };
            let contracts_left = it.contracts_max.saturating_sub(it.contracts);
            Some((it.token, role, it.token, it.custodian, contracts_left))
        });
        let mirrors = self.mirror_tokens(client).into_iter();
        let mirrors = mirrors.map(|it| (it.token, ZoneTokenRole::Mirror, it.origin, None, 0));
        let view = |(token, role, origin, custodian, contracts_left)| {
            let TokenUnit { symbol, decimals, .. } = token_unit(self.ledger, token)?;
            Some(ZoneToken { token, symbol, decimals, role, origin, custodian, contracts_left })
        };
        permits.chain(mirrors).filter_map(view).collect()
    }

    /// Returns the view of a registered zone.
    pub fn zone(&mut self, client: &ClientRecord) -> ZoneView {
        self.record(Table::ZoneClients, RowKey::item(client.id.0));
        ZoneView {
            id: client.id,
            name: client.name.clone(),
            peer: client.peer,
            status: client.status(self.time_ms),
            trust: client.trust,
            height: client.height,
            updated_ms: client.updated_ms,
            expires_ms: client.expires_ms(),
            frozen_height: client.frozen_height,
            slots: client.slots,
            sent: client.next_sequence.saturating_sub(1),
            in_flight: client.in_flight,
            received: client.received,
            tokens: self.tokens(client.id),
        }
    }

    /// Returns the views of a binding or a mirror, if it belongs to `client`.
    pub fn bindings(&mut self, client: ClientId, record: &Record) -> Vec<BindingView> {
        match record {
            Record::Binding(it) if it.client == client => {
                let view = self.binding(it.owner, it.owner, it.wallet, it.token);
                let (home, synced) = (Some(it.home), Some(it.status == SyncStatus::Synced));
                Vec::from_iter(view.map(|view| BindingView {
                    home,
                    is_bound: it.is_bound,
                    synced,
                    sync_error: it.error,
                    contract: it.contract,
                    ..view
                }))
            }
            Record::Mirror(it) if it.client == client => {
                let view = |&MirrorBalance { token, shortfall, is_bound, .. }: &MirrorBalance| {
                    let view = self.binding(it.owner, it.user, it.wallet, token)?;
                    Some(BindingView { shortfall, is_bound, ..view })
                };
                it.balances.iter().filter_map(view).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns what the views of both zones have in common.
    fn binding(
        &mut self,
        owner: UserId,
        user: UserId,
        wallet: WalletId,
        token: TokenId,
    ) -> Option<BindingView> {
        let TokenUnit { symbol, decimals, .. } = token_unit(self.ledger, token)?;
        let state = self.ledger.states().get(&(wallet, token));
        state.iter().for_each(|state| self.track(state.location()));
        let (balance, reserved) =
            state.map(|it| (it.balance, it.extra().reserved)).unwrap_or_default();
        Some(BindingView {
            owner,
            user,
            wallet,
            home: None,
            token,
            symbol,
            decimals,
            balance,
            reserved,
            shortfall: Amount::ZERO,
            is_bound: true,
            synced: None,
            sync_error: None,
            contract: None,
        })
    }
}
