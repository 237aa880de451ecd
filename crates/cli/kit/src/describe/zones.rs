//! Descriptions of the operations on zones.

use super::{Labels, leg_text, or_warn, reference_suffix};
use crate::output::text::duration;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::zone::binding::mirror_user;
use kanjo_types::zone::client::{ClientRecord, ClientTrust};
use kanjo_types::zone::order::{Payee, ZoneOperation};
use kanjo_types::{ClientId, TokenId, UserId};

impl Labels<'_> {
    fn client(&self, id: ClientId) -> Option<Box<ClientRecord>> {
        match self.item(Table::ZoneClients, id.0)? {
            Record::ZoneClient(client) => Some(client),
            _ => None,
        }
    }

    pub(super) fn zone(&self, id: ClientId) -> String {
        self.client(id)
            .map_or_else(|| format!("zone {id}"), |it| format!("zone {} ({id})", it.name))
    }

    /// Returns the client of the financial zone whose token `token` mirrors.
    fn origin(&self, token: TokenId) -> Option<Box<ClientRecord>> {
        let mirror = self.proven.record(Table::MirrorTokens, RowKey::token(token));
        match or_warn(mirror, &format!("mirror token {token}"))?? {
            Record::MirrorToken(mirror) => self.client(mirror.client),
            _ => None,
        }
    }
}

pub(super) fn trust_text(trust: &ClientTrust) -> String {
    let ClientTrust { epoch, membership, height, required, trusting_period_ms } = trust;
    format!(
        "trust its membership {membership} of epoch {epoch} above block {height}, require {} \
         signers with {} executors, and expire after {} without a header",
        required.signers,
        required.executors,
        duration(*trusting_period_ms)
    )
}

pub(super) fn money_text(operation: &ZoneOperation, labels: &Labels<'_>) -> String {
    match *operation {
        ZoneOperation::Allow { client, token, allowed } => {
            let verb = if allowed { "allow" } else { "disallow" };
            format!("{verb} {} in {}", labels.symbol(token), labels.zone(client))
        }
        ZoneOperation::AllowContracts { client, token, custodian, contracts_max } => format!(
            "let at most {contracts_max} contracts of {} hold {}, with {} as their custodian",
            labels.zone(client),
            labels.symbol(token),
            labels.wallet(custodian)
        ),
        ZoneOperation::Bind { client, token, home } => format!(
            "bind {} to {} in {}; that zone can then spend what is charged into it",
            labels.wallet(home),
            labels.zone(client),
            labels.symbol(token)
        ),
        ZoneOperation::Charge { client, token, owner, amount } => {
            let money = labels.money(token, amount);
            format!("charge {money} of {} into {}", labels.user(owner), labels.zone(client))
        }
        ZoneOperation::Recall { client, token, owner, amount } => {
            let all = || format!("all {}", labels.symbol(token));
            let money = amount.map_or_else(all, |amount| labels.money(token, amount));
            format!("recall {money} of {} from {}", labels.user(owner), labels.zone(client))
        }
        ZoneOperation::Unbind { client, token, owner } => format!(
            "recall all {} of {} from {}, and unbind it",
            labels.symbol(token),
            labels.user(owner),
            labels.zone(client)
        ),
        ZoneOperation::Sync { client, ref bindings } => {
            format!("inform {} of {} bindings", labels.zone(client), bindings.len())
        }
        ZoneOperation::MirrorToken {
            client, origin, ref symbol, decimals, wallets_max, ..
        } => format!(
            "mirror token {origin} of {} as {symbol}, {decimals} decimals, in at most {wallets_max} wallets",
            labels.zone(client)
        ),
        ZoneOperation::Order { token, payer, payee, amount, max_fee, ref reference, ref goods } => {
            let origin = labels.origin(token);
            // The operation has the financial zone's ids, and this ledger's names are for mirrors.
            let user = |id: UserId| {
                let name =
                    origin.as_ref().and_then(|it| labels.book.user_name(mirror_user(it.peer, id)));
                name.map_or_else(|| id.to_string(), |name| format!("{name} ({id})"))
            };
            let payee = match payee {
                Payee::User(id) => user(id),
                Payee::Wallet(id) => format!("its wallet {id}, outside this zone"),
            };
            let goods = goods.iter().map(|leg| format!("; if it pays, {}", leg_text(leg, labels)));
            format!(
                "order {} to pay {} from {} to {payee}, with a fee of at most {}{}{}",
                origin.as_ref().map_or_else(
                    || "the financial zone".to_owned(),
                    |it| format!("zone {}", it.name)
                ),
                labels.money(token, amount),
                user(payer),
                labels.money(token, max_fee),
                reference_suffix(reference),
                String::from_iter(goods)
            )
        }
    }
}
