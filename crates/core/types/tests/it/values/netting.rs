//! Fixed test values: netting operations and records.

use super::money::{LATER_MS, schedule_id};
use super::{alice, filled, ids, secret};
use kanjo_types::netting::*;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::signature::KeyKind;
use kanjo_types::{Amount, NettingId, Operation, Record, TokenId, UserId, WalletId};

const TOKEN: TokenId = TokenId(1);
const TIMES: NettingTimeouts =
    NettingTimeouts { gathering_ms: 5_000, proving_ms: 5_000, round_ms: 60_000 };

/// Returns the id of the netting for a fixed roster digest.
pub fn netting_id() -> NettingId {
    NettingId::derive(&filled(0xd1), TOKEN)
}

fn members() -> Vec<NettingMember> {
    let (chain, _, _, _) = ids();
    let user = UserId::derive(chain, &alice(), 0);
    let member = |user, seed| {
        let key = secret(KeyKind::Ed25519, seed).public();
        NettingMember { user, key, agreement_key: [seed; 32] }
    };
    vec![member(user, 0xd2), member(ids().1, 0xd3)]
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let (_, _, wallet, _) = ids();
    let (netting, member) = (netting_id(), 1);
    let (context, amount) = (filled(0xd4), Amount(700));
    let create =
        Operation::CreateNetting { token: TOKEN, context, members: members(), timeouts: TIMES };
    let proof = vec![0xd5; 4];
    vec![
        ("create netting", create),
        ("pay into netting", Operation::PayIntoNetting { netting, member, from: wallet, amount }),
        (
            "pay out of netting",
            Operation::PayOutOfNetting { netting, member, to: wallet, amount, proof },
        ),
        ("open netting round", Operation::OpenNettingRound { netting, member }),
        (
            "post to netting",
            Operation::PostToNetting { netting, member, round: 3, message: vec![0xd6; 3] },
        ),
        ("settle netting", Operation::SettleNetting { netting, member, settlement: vec![0xd7; 5] }),
        ("net payments", Operation::NetPayments { token: TOKEN, schedules: vec![schedule_id()] }),
        ("limit netting", limit(Some(ids().3), Some(amount))),
        ("lift limit", limit(None, None)),
        ("wind down netting", Operation::WindDownNetting { netting }),
        (
            "close netting account",
            Operation::CloseNettingAccount {
                netting,
                member,
                amount,
                blinding: Some(filled(0xdb)),
            },
        ),
    ]
}

fn limit(to: Option<WalletId>, max_amount: Option<Amount>) -> Operation {
    Operation::LimitNetting { token: TOKEN, from: ids().2, to, max_amount }
}

pub fn records() -> Vec<(&'static str, Record)> {
    let links = Links { version: 2, previous: filled(0x11), transaction: filled(0x22) };
    let netting = NettingRecord {
        id: netting_id(),
        links,
        token: TOKEN,
        roster: filled(0xd1),
        context: filled(0xd4),
        members: 2,
        timeouts: TIMES,
        held: Amount(1_250),
        round: 3,
        opened_ms: LATER_MS,
        message_counts: vec![2, 1],
        settled: 1,
        settlement: filled(0xd8),
        excluded: vec![1],
        wound_down_ms: Some(LATER_MS + 1),
    };
    let account = NettingAccount {
        netting: netting_id(),
        number: 1,
        links,
        member: members()[1],
        balance: Commitment([0xd9; 32]),
        settled_obligations: vec![SettledObligations {
            to: 0,
            count: 12,
            total: Commitment([0xda; 32]),
        }],
        wallet: ids().2,
        opening: EncryptedOpening {
            nonce: Commitment([0xdc; 32]),
            amount: u64::MAX - 1,
            blinding: [0xdd; 32],
        },
    };
    let limit = NettingLimit {
        token: TOKEN,
        from: ids().2,
        to: Some(ids().3),
        links,
        max_amount: Some(Amount(700)),
        remaining: Amount(250),
    };
    vec![
        ("netting", Record::Netting(Box::new(netting))),
        ("netting account", Record::NettingAccount(Box::new(account))),
        ("netting limit", Record::NettingLimit(Box::new(limit))),
    ]
}
