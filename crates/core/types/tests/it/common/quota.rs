//! Proptest strategies for quotas and suspensions.

use super::auxiliary::links;
use super::*;
use kanjo_types::RelationId;
use kanjo_types::money::Reason;
use kanjo_types::quota::*;
use kanjo_types::record::auxiliary::RevocationRecord;
use proptest::option::of;
use proptest::sample::select;

pub fn quotas() -> impl Strategy<Value = Quotas> {
    any::<[u32; 11]>().prop_map(|amounts| {
        let mut quotas = Quotas::ZERO;
        for (resource, amount) in Resource::ALL.into_iter().zip(amounts) {
            *quotas.get_mut(resource) = amount.into();
        }
        quotas
    })
}

fn resource() -> impl Strategy<Value = Resource> {
    select(Resource::ALL.to_vec())
}

fn reason() -> impl Strategy<Value = Reason> {
    (text(8), text(8)).prop_map(|(code, reference)| Reason { code, reference })
}

pub fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        (user(), resource(), of(0..=QUOTA_MAX))
            .prop_map(|(user, resource, limit)| Operation::SetQuota { user, resource, limit }),
        (user(), reason()).prop_map(|(user, reason)| Operation::SuspendUser { user, reason }),
        (user(), reason()).prop_map(|(user, reason)| Operation::ResumeUser { user, reason }),
        user().prop_map(|payer| Operation::CancelSchedules { payer }),
        user().prop_map(|user| Operation::RevokeAuthority { user }),
        any::<(u32, u64)>().prop_map(|(relation, version)| Operation::PurgeRelation {
            relation: RelationId(relation),
            version
        }),
    ]
}

pub fn record() -> impl Strategy<Value = Record> {
    let one =
        (resource(), 0..=QUOTA_MAX).prop_map(|(resource, limit)| QuotaOverride { resource, limit });
    prop_oneof![
        (user(), links(), quotas(), vec(one, 0..3)).prop_map(|(user, links, used, overrides)| {
            let log_charged_ms = used.users;
            Record::Quota(Box::new(QuotaRecord { user, links, used, overrides, log_charged_ms }))
        }),
        (user(), links(), any::<(bool, u64)>(), user(), reason()).prop_map(
            |(user, links, (suspended, since_ms), operator, reason)| {
                let record =
                    SuspensionRecord { user, links, suspended, since_ms, operator, reason };
                Record::Suspension(Box::new(record))
            }
        ),
        (user(), links(), any::<(u64, bool)>()).prop_map(
            |(user, links, (revoked_ms, used_exemption))| {
                RevocationRecord { user, links, revoked_ms, used_exemption }.into()
            }
        ),
    ]
}
