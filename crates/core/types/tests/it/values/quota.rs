//! Fixed test values: quotas, suspensions and revocations.

use super::money::{LATER_MS, reason};
use super::{alice, filled, ids};
use kanjo_types::money::Condition;
use kanjo_types::quota::*;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::{Links, RevocationRecord};
use kanjo_types::{Amount, Operation, Record, RelationId, Table, TokenId, UserId};

fn user() -> UserId {
    UserId::derive(ids().0, &alice(), 0)
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let (user, resource) = (user(), Resource::Schedules);
    let (wallet, token, amount, max_fee) = (ids().2, TokenId(1), Amount(1_250), Amount(4));
    let require = |condition| Operation::Require { condition };
    let [from, to] = [token, TokenId(9)].map(|token| RowKey::wallet_state(wallet, token));
    let table = Table::WalletStates;
    let digest = kanjo_types::policy::Policy::default().digest();
    vec![
        ("require: unchanged", require(Condition::Unchanged { table, from, to, height: 12 })),
        ("require: user_is", require(Condition::UserIs { user, version: 3 })),
        ("require: policy_is", require(Condition::PolicyIs { token, digest })),
        ("require: fee_at_most", require(Condition::FeeAtMost { wallet, token, amount, max_fee })),
        ("set quota", Operation::SetQuota { user, resource, limit: Some(5_000) }),
        ("reset quota", Operation::SetQuota { user, resource, limit: None }),
        ("suspend user", Operation::SuspendUser { user, reason: reason() }),
        ("resume user", Operation::ResumeUser { user, reason: reason() }),
        ("cancel schedules", Operation::CancelSchedules { payer: user }),
        ("purge relation", Operation::PurgeRelation { relation: RelationId(4), version: 2 }),
        ("revoke authority", Operation::RevokeAuthority { user }),
    ]
}

pub fn records() -> Vec<(&'static str, Record)> {
    let links = Links { version: 2, previous: filled(0x11), transaction: filled(0x22) };
    let quota = QuotaRecord {
        user: user(),
        links,
        used: Quotas { schedules: 300, storage_bytes: 219_000, ..Quotas::ZERO },
        overrides: vec![QuotaOverride { resource: Resource::Schedules, limit: 5_000 }],
        log_charged_ms: LATER_MS,
    };
    let suspension = SuspensionRecord {
        user: user(),
        links,
        suspended: true,
        since_ms: LATER_MS,
        operator: ids().1,
        reason: reason(),
    };
    vec![
        ("quota", Record::Quota(Box::new(quota))),
        ("suspension", Record::Suspension(Box::new(suspension))),
        (
            "revocation",
            RevocationRecord { user: user(), links, revoked_ms: LATER_MS, used_exemption: true }
                .into(),
        ),
    ]
}
