//! A bank's agreements with other banks, and what is owed under them.

use super::access::{Caller, forbidden};
use super::books::TokenQuery;
use super::extract::{Query, unknown_token};
use super::lookup::read_final;
use super::responses::TrackedReader;
use super::{Api, ApiResult};
use axum::Json;
use axum::extract::State;
use kanjo_api::TokenRef;
use kanjo_api::interbank::{AgreementView, InterbankPosition};
use kanjo_ledger::state::table::Row as _;
use kanjo_node_data::query::rows::LedgerRows;
use kanjo_types::interbank::InterbankRecord;
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::RowKey;
use kanjo_types::{Amount, SignedAmount};
use std::sync::Arc;

/// Returns the agreements of the bank that issues a token, with what each side owes and the share
/// of the supply that has come from other banks.
///
/// Without the scope `read-all`, the client must read a holder of one of the token's roles, or the
/// owner of all its settlement wallets.
#[utoipa::path(get, path = "/v1/interbank", tag = "tokens", operation_id = "get_interbank_position",
    params(("token" = Option<TokenRef>, Query, description = "The bank's token; by default token 1.")),
    responses((status = 200, body = InterbankPosition, description = "The position."), (status = 404)))]
pub(super) async fn position(
    State(api): State<Arc<Api>>,
    caller: Caller,
    Query(query): Query<TokenQuery>,
) -> ApiResult<InterbankPosition> {
    let token = api.token(&query.token)?;
    let read = |rows: &mut TrackedReader<'_>| {
        let ledger = rows.ledger;
        let row = ledger.tokens().get(&token).ok_or_else(unknown_token)?;
        rows.track(row.location());
        let sides = rows.rows_of_token::<InterbankRecord>(token);
        let wallets: Vec<_> = sides.iter().map(|(it, _)| it.terms.wallet).collect();
        if !caller.0.viewer().may_read_position(&LedgerRows(ledger), token, &wallets) {
            return Err(forbidden(
                "A bank's position needs the scope read-all, or a credential for a holder of a role \
                 of its token or for the owner of its settlement wallets.",
            ));
        }
        let mut positions = sides.iter().map(|(it, _)| it.net_position());
        let net_position = positions.try_fold(SignedAmount::default(), SignedAmount::checked_add);
        let view = |(it, _): (&InterbankRecord, _)| {
            let theirs: Option<&InterbankRecord> = rows.get(RowKey::interbank(it.other, token));
            let other_token = guaranteed(ledger.tokens().get(&it.other), "it exists");
            let other_wallet = theirs.and_then(|it| ledger.wallets().get(&it.terms.wallet));
            AgreementView {
                other: it.other,
                other_symbol: other_token.record.symbol.clone(),
                is_active: ledger.has_active_agreement(token, it.other),
                terms: it.terms,
                other_terms: theirs.map(|it| it.terms),
                other_wallet_owner: other_wallet.map(|it| it.owner),
                prefunded: it.prefunded,
                other_prefunded: theirs.map_or(Amount::ZERO, |it| it.prefunded),
                sent: it.sent,
                received: it.received,
                unsettled: it.unsettled(),
            }
        };
        Ok(InterbankPosition {
            token,
            symbol: row.record.symbol.clone(),
            decimals: row.record.decimals,
            supply: Amount(row.record.issued.0.saturating_sub(row.record.redeemed.0)),
            net_position: guaranteed(
                net_position,
                "the flows are part of what was issued and redeemed",
            ),
            agreements: sides.into_iter().map(view).collect(),
        })
    };
    read_final(&api, read).await.map(Json)
}
