//! Proptest strategies for netting operations and records.

use super::auxiliary::links;
use super::money::schedule_id;
use super::*;
use kanjo_types::NettingId;
use kanjo_types::netting::*;
use proptest::option::of;

fn netting() -> impl Strategy<Value = NettingId> {
    bytes::<16>().prop_map(NettingId)
}

fn member() -> impl Strategy<Value = NettingMember> {
    (user(), bytes::<32>(), bytes::<32>()).prop_map(|(user, key, agreement_key)| NettingMember {
        user,
        key: PublicKey::Ed25519(key),
        agreement_key,
    })
}

fn times() -> impl Strategy<Value = NettingTimeouts> {
    any::<(u64, u64, u64)>().prop_map(|(gathering_ms, proving_ms, round_ms)| NettingTimeouts {
        gathering_ms,
        proving_ms,
        round_ms,
    })
}

fn some_bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 0..20)
}

pub fn operation() -> impl Strategy<Value = Operation> {
    let create = (token(), hash(), vec(member(), 0..3), times());
    let who = || (netting(), any::<u16>());
    prop_oneof![
        create.prop_map(|(token, context, members, times)| Operation::CreateNetting {
            token,
            context,
            members,
            timeouts: times
        }),
        (who(), wallet(), amount()).prop_map(|((netting, member), from, amount)| {
            Operation::PayIntoNetting { netting, member, from, amount }
        }),
        (who(), wallet(), amount(), some_bytes()).prop_map(
            |((netting, member), to, amount, proof)| {
                Operation::PayOutOfNetting { netting, member, to, amount, proof }
            }
        ),
        who().prop_map(|(netting, member)| Operation::OpenNettingRound { netting, member }),
        (who(), any::<u64>(), some_bytes()).prop_map(|((netting, member), round, message)| {
            Operation::PostToNetting { netting, member, round, message }
        }),
        (who(), some_bytes()).prop_map(|((netting, member), settlement)| {
            Operation::SettleNetting { netting, member, settlement }
        }),
        (who(), amount(), of(hash()), any::<bool>()).prop_map(
            |((netting, member), amount, blinding, is_wind_down)| match is_wind_down {
                true => Operation::WindDownNetting { netting },
                false => Operation::CloseNettingAccount { netting, member, amount, blinding },
            }
        ),
        (token(), vec(schedule_id(), 0..3))
            .prop_map(|(token, schedules)| Operation::NetPayments { token, schedules }),
        (token(), wallet(), of(wallet()), of(amount())).prop_map(
            |(token, from, to, max_amount)| {
                Operation::LimitNetting { token, from, to, max_amount }
            }
        ),
    ]
}

pub fn record() -> impl Strategy<Value = Record> {
    let commitment = || bytes::<32>().prop_map(Commitment);
    let what = (token(), hash(), hash(), any::<u16>(), times(), amount());
    let progress = (any::<u64>(), any::<u64>(), some_bytes(), any::<u64>(), hash());
    let stops = (vec(any::<u16>(), 0..3), of(any::<u64>()));
    let netting_record = (netting(), links(), what, progress, stops).prop_map(
        |(id, links, (token, roster, context, members, times, held), progress, stops)| {
            let (excluded, wound_down_ms) = stops;
            let (round, opened_ms, message_counts, settled, settlement) = progress;
            Record::Netting(Box::new(NettingRecord {
                id,
                links,
                token,
                roster,
                context,
                members,
                timeouts: times,
                held,
                round,
                opened_ms,
                message_counts,
                settled,
                settlement,
                excluded,
                wound_down_ms,
            }))
        },
    );
    let owed = (any::<(u16, u64)>(), commitment())
        .prop_map(|((to, count), total)| SettledObligations { to, count, total });
    let account = (netting(), any::<u16>(), links(), member(), commitment(), vec(owed, 0..3));
    let opening = (commitment(), any::<u64>(), bytes::<32>())
        .prop_map(|(nonce, amount, blinding)| EncryptedOpening { nonce, amount, blinding });
    let account = (account, wallet(), opening).prop_map(|(account, wallet, opening)| {
        let (netting, number, links, member, balance, settled_obligations) = account;
        Record::NettingAccount(Box::new(NettingAccount {
            netting,
            number,
            links,
            member,
            balance,
            settled_obligations,
            wallet,
            opening,
        }))
    });
    let limit = (token(), wallet(), of(wallet()), links(), of(amount()), amount());
    let limit = limit.prop_map(|(token, from, to, links, max_amount, remaining)| {
        Record::NettingLimit(Box::new(NettingLimit {
            token,
            from,
            to,
            links,
            max_amount,
            remaining,
        }))
    });
    prop_oneof![netting_record, account, limit]
}
