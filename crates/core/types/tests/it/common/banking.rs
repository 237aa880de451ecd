//! Proptest strategies for books, interest and agreements between banks.

use super::auxiliary::links;
use super::*;
use kanjo_types::books::{
    AccrualRecord, BooksRecord, ClassificationRecord, ImportedDays, ImportedEntry, OverdraftSpan,
};
use kanjo_types::interbank::{InterbankFlow, InterbankRecord, InterbankTerms, SettlementMode};
use kanjo_types::interest::{DayCount, InterestPeriod, InterestTerms, Rounding};
use kanjo_types::journal::Side;
use kanjo_types::transaction::PayInterest;
use kanjo_types::{Date, NettingId};
use proptest::option::of;
use proptest::sample::select;

pub fn date() -> impl Strategy<Value = Date> {
    let days = i32::try_from(Date::MAX.days_since(Date::MIN)).expect("a few million");
    (0..=days).prop_map(|days| Date::MIN.plus_days(days).expect("in range"))
}

fn side() -> impl Strategy<Value = Side> {
    select(vec![Side::Debit, Side::Credit])
}

fn interest() -> impl Strategy<Value = Operation> {
    use DayCount::{Act360, Act365, ActAct, ThirtyE360};
    let day_count = select(vec![Act365, Act360, ActAct, ThirtyE360]);
    let rounding = select(vec![Rounding::Down, Rounding::HalfUp, Rounding::HalfEven, Rounding::Up]);
    let terms = (date(), date(), any::<u32>(), day_count, rounding).prop_map(
        |(first, last, rate_ppm, day_count, rounding)| InterestTerms {
            period: InterestPeriod { first, last },
            rate_ppm,
            day_count,
            rounding,
        },
    );
    (token(), wallet(), side(), wallet(), terms, amount(), any::<u64>()).prop_map(
        |(token, wallet, side, counterparty, terms, amount, height)| {
            Operation::PayInterest(PayInterest {
                token,
                wallet,
                side,
                counterparty,
                terms,
                amount,
                height,
            })
        },
    )
}

fn terms() -> impl Strategy<Value = InterbankTerms> {
    let mode = prop_oneof![
        Just(SettlementMode::Immediate),
        Just(SettlementMode::Netting),
        bytes::<16>().prop_map(|id| SettlementMode::Confidential(NettingId(id))),
    ];
    (any::<bool>(), amount(), token(), wallet(), mode).prop_map(
        |(enabled, limit, settlement_token, wallet, mode)| InterbankTerms {
            enabled,
            limit,
            settlement_token,
            wallet,
            mode,
        },
    )
}

pub fn operation() -> impl Strategy<Value = Operation> {
    let entry = (date(), side(), amount(), text(8)).prop_map(|(date, side, amount, reference)| {
        ImportedEntry { date, side, amount, reference }
    });
    prop_oneof![
        interest().boxed(),
        date().prop_map(|date| Operation::ValueDate { date }),
        (token(), text(8), text(8)).prop_map(|(token, time_zone, default_category)| {
            Operation::OpenBooks { token, time_zone, default_category }
        }),
        (token(), text(8), side()).prop_map(|(token, category, normal_side)| {
            Operation::DefineCategory { token, category, normal_side }
        }),
        (token(), wallet(), text(8), of(date())).prop_map(|(token, wallet, category, since)| {
            Operation::Classify { token, wallet, category, since }
        }),
        (token(), wallet(), vec(entry, 0..3), 0..9u64).prop_map(
            |(token, wallet, entries, import)| {
                Operation::ImportEntries { token, wallet, entries, import }
            }
        ),
        (token(), token(), terms())
            .prop_map(|(token, other, terms)| Operation::SetInterbankTerms { token, other, terms }),
        (wallet(), proptest::collection::vec(token(), 0..3))
            .prop_map(|(wallet, tokens)| Operation::SetBank { wallet, tokens }),
        (token(), token(), amount()).prop_map(|(token, other, settled)| {
            Operation::ConfirmSettlement { token, other, settled }
        }),
    ]
}

pub fn record() -> impl Strategy<Value = Record> {
    let flow =
        || (amount(), amount()).prop_map(|(total, settled)| InterbankFlow { total, settled });
    prop_oneof![
        (token(), links(), text(8), text(8), any::<u32>(), of(date()), any::<u64>()).prop_map(
            |(token, links, time_zone, default_category, categories, closed_through, height)| {
                Record::from(BooksRecord {
                    token,
                    links,
                    time_zone,
                    default_category,
                    categories,
                    closed_through,
                    backdated_height: height,
                })
            }
        ),
        (wallet(), token(), links(), text(8), side(), date()).prop_map(
            |(wallet, token, links, category, normal_side, since)| {
                let replaced = Some(kanjo_types::books::ReplacedCategory {
                    category: category.clone(),
                    since,
                });
                ClassificationRecord {
                    wallet,
                    token,
                    links,
                    category,
                    normal_side,
                    since,
                    replaced,
                }
                .into()
            }
        ),
        (wallet(), token(), links(), of(date()), of(date()), amount()).prop_map(
            |(wallet, token, links, paid_through, last, peak)| {
                let days = paid_through.zip(last);
                let days = days.map(|(first, last)| ImportedDays { import: 7, first, last });
                AccrualRecord {
                    links,
                    paid_through,
                    charged_through: last,
                    overdrawn: paid_through.map(|first| OverdraftSpan {
                        peak,
                        first,
                        last,
                        debt_days: peak,
                        counted_until: first,
                    }),
                    imports: days.into_iter().collect(),
                    ..AccrualRecord::new(wallet, token)
                }
                .into()
            }
        ),
        (token(), token(), links(), terms(), any::<u64>(), flow(), flow()).prop_map(
            |(token, other, links, terms, revocations, sent, received)| {
                InterbankRecord {
                    prefunded: terms.limit,
                    token,
                    other,
                    links,
                    terms,
                    revocations,
                    sent,
                    received,
                    signers: vec![kanjo_types::UserId([7; 16])],
                }
                .into()
            }
        ),
    ]
}
