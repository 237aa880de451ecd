//! The channels to other ledgers, and the two sides of a payment that has crossed.

use super::access::Caller;
use super::extract::Query;
use super::lookup::{parse, parse_list, wait_indexed};
use super::payment::{movement_views, read};
use super::relay::{PollQuery, poll};
use super::transaction::locations;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::channels::{CROSSINGS_MAX, ChannelList, ChannelView};
use kanjo_api::payments::{History as _, MovementPage};
use kanjo_http::ApiError;
use kanjo_ledger::Ledger;
use kanjo_ledger::state::table::Row as _;
use kanjo_types::crossing::ChannelRecord;
use kanjo_types::record::{AuxiliaryRecord as _, RowKey};
use kanjo_types::zone::client::ClientRecord;
use kanjo_types::{PaymentId, Table};
use serde::Deserialize;
use std::sync::Arc;

/// Returns a ledger's channels, each with the height of its last change.
pub(super) fn channels_of(ledger: &Ledger) -> impl Iterator<Item = (u64, &ChannelRecord)> {
    let (first, last) = RowKey::all_channels();
    let rows = ledger.auxiliary(Table::Channels).range(&first, &last);
    rows.filter_map(|row| Some((row.location().height, ChannelRecord::from_record(&row.record)?)))
}

fn view(ledger: &Ledger, channel: &ChannelRecord, now_ms: u64) -> Option<ChannelView> {
    let client = ledger.auxiliary(Table::ZoneClients).get(&RowKey::item(channel.client.0))?;
    let (client, token) =
        (ClientRecord::from_record(&client.record)?, ledger.tokens().get(&channel.token)?);
    Some(ChannelView::new(channel, client, &token.record, now_ms))
}

/// Lists the channels through which this ledger shares tokens with others.
#[utoipa::path(get, path = "/v1/channels", tag = "zones", operation_id = "list_channels",
    params(("after" = Option<u64>, Query, description = "Waits up to a second for a change above this height.")),
    responses((status = 200, body = ChannelList, description = "The channels.")))]
pub(super) async fn list(
    State(api): State<Arc<Api>>,
    Query(PollQuery { after }): Query<PollQuery>,
) -> ApiResult<ChannelList> {
    let read = |_| {
        let (now_ms, ledger) = (api.reader.time_ms(), api.reader.ledger.read());
        let height = channels_of(&ledger).map(|(height, _)| height).max().unwrap_or(0);
        Some((
            height,
            channels_of(&ledger).filter_map(|(_, it)| view(&ledger, it, now_ms)).collect(),
        ))
    };
    let (height, channels) = poll(&api, after, read).await?;
    Ok(Json(ChannelList { height, channels }))
}

#[derive(Debug, Deserialize)]
pub(super) struct IdsQuery {
    ids: String,
}

impl IdsQuery {
    fn parse(&self) -> Result<Vec<PaymentId>, ApiError> {
        let ids: Vec<String> = parse_list(&self.ids, CROSSINGS_MAX, "ids")?;
        ids.iter().map(|id| parse(id, "ids")).collect()
    }
}

/// Returns those of some movements that have left for another ledger, with their present status.
/// It leaves out those whose blocks are pruned.
#[utoipa::path(get, path = "/v1/debits", tag = "journal", operation_id = "get_debits",
    params(("ids" = String, Query, pattern = "^[0-9a-f]{64}-[0-9]+(,[0-9a-f]{64}-[0-9]+)*$",
        description = "The ids of up to 100 movements, separated by commas.")),
    responses((status = 200, body = MovementPage, description = "The movements.")))]
pub(super) async fn debits(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<IdsQuery>,
) -> ApiResult<MovementPage> {
    let ids = query.parse()?;
    let found = locations(&api, ids.iter().map(|id| id.transaction).collect()).await?;
    let found = found.into_iter().zip(ids).filter_map(|(at, id)| Some((at?, id.posting)));
    let drafts = read(&api, &caller, move |history| {
        let mut drafts = Vec::new();
        for (at, posting) in found {
            let Some(transaction) = history.transaction(at)? else { continue };
            if let Some(debit) = transaction.movement(posting).filter(|it| it.channel().is_some()) {
                drafts.extend(history.draft(&transaction, debit)?);
            }
        }
        Ok(drafts)
    });
    let movements = movement_views(&api, &caller, drafts.await?).await?;
    Ok(Json(MovementPage { movements, next_cursor: None }))
}

/// Returns the credits of those of another ledger's movements that have arrived here. Each has the
/// id of its debit as `other_id`.
#[utoipa::path(get, path = "/v1/credits", tag = "journal", operation_id = "get_credits",
    params(("ids" = String, Query, pattern = "^[0-9a-f]{64}-[0-9]+(,[0-9a-f]{64}-[0-9]+)*$",
        description = "The ids that up to 100 movements have on their payers' ledgers, separated by commas.")),
    responses((status = 200, body = MovementPage, description = "The movements."), (status = 410)))]
pub(super) async fn credits(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<IdsQuery>,
) -> ApiResult<MovementPage> {
    let ids = query.parse()?;
    wait_indexed(&api).await?;
    let drafts = read(&api, &caller, move |history| {
        let found = ids.into_iter().filter_map(|id| history.credit_of(id).transpose());
        Ok(found.collect::<Result<Vec<_>, _>>()?)
    });
    let movements = movement_views(&api, &caller, drafts.await?).await?;
    Ok(Json(MovementPage { movements, next_cursor: None }))
}
