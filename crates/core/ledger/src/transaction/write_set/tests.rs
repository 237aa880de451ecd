//! Property test of savepoints against a model that replays only the effects that survive.

use super::*;
use crate::transaction::relations::{Origin, Violation};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::row::{RowRecord, Value};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{PublicKey, RelationId};
use proptest::prelude::*;

/// One buffered effect: its kind, its key and its value.
type Effect = (u8, u8, u8);

#[derive(Debug, Clone, Copy)]
enum Step {
    Effect(Effect),
    Savepoint,
    RollbackTo(usize),
    Release(usize),
}

fn put<K: Copy + Eq + std::hash::Hash, D: Clone>(map: &mut WriteMap<K, D>, key: K, write: D) {
    match map.get_mut(&key) {
        Some(existing) => *existing = write,
        None => drop(map.push(key, write)),
    }
}

fn token(id: TokenId, value: u8) -> TokenRecord {
    TokenRecord {
        id,
        version: 1,
        symbol: String::new(),
        name: String::new(),
        decimals: value,
        issuer: LEDGER,
        issued: Amount::ZERO,
        redeemed: Amount::ZERO,
        rules: None,
        previous: Hash::ZERO,
        transaction: Hash::ZERO,
        issuer_record: Hash::ZERO,
    }
}

fn apply(set: &mut WriteSet, (kind, key, value): Effect) {
    let (user, wallet, id) = (UserId([key; 16]), WalletId([key; 16]), TokenId(key.into()));
    let (relation, row_key, amount) = (RelationId(id.0), RowKey::user(user), Amount(value.into()));
    match kind {
        0 => {
            let access = Access::Single(PublicKey::Ed25519([value; 32]));
            put(&mut set.users, user, UserWrite { access, sponsor: user });
        }
        1 => put(&mut set.wallets, wallet, WalletWrite { owner: user, number: value.into() }),
        2 => put(&mut set.tokens, id, token(id, value)),
        3 => {
            let write = StateWrite::with_balance(amount);
            put(&mut set.states, (wallet, id), write);
        }
        4 => {
            let row = RowRecord {
                relation,
                key: row_key,
                links: Links::default(),
                writer: user,
                values: Some(vec![Value::Integer(value.into())]),
                references: Vec::new(),
                origin: Default::default(),
            };
            put(&mut set.auxiliary, (Table::Rows, row_key), Record::Row(Box::new(row)));
            set.relations.rows.insert(row_key, Origin { operation: value.into(), change: 0 });
        }
        5 => {
            let used = Quotas { users: value.into(), ..Quotas::ZERO };
            let record = QuotaRecord { used, ..QuotaRecord::unused(user) };
            put(&mut set.quotas, user, QuotaWrite { before: Quotas::ZERO, record });
            set.is_over_quota = value > 200;
        }
        _ => {
            set.order.push(WriteKey::User(user));
            set.fees.push((id, amount));
            set.weight += usize::from(value);
            set.chain = Some(PendingId([value; 16]));
            set.new_symbols.insert(key.to_string());
            set.relations.relations.insert(relation, value.into());
            set.relations.created += 1;
            set.relations.rescanned.insert(relation);
            set.relations.violation =
                Some(Violation { relation, change: None, column: None, constraint: None });
        }
    }
}

/// Describes the items of a map, and the position at which a look-up finds each.
fn describe_map<K, D>(map: &WriteMap<K, D>) -> String
where
    K: Copy + Eq + std::hash::Hash + std::fmt::Debug,
    D: Clone + std::fmt::Debug,
{
    let found: Vec<_> = map.iter().map(|(key, _)| map.position(key)).collect();
    format!("{:?} {found:?} {}", map.items, map.index.len())
}

fn describe(set: &WriteSet) -> Vec<String> {
    let WriteSet { order, fees, weight, chain, new_symbols, relations, is_over_quota, .. } = set;
    vec![
        describe_map(&set.users),
        describe_map(&set.wallets),
        describe_map(&set.tokens),
        describe_map(&set.states),
        describe_map(&set.auxiliary),
        describe_map(&set.quotas),
        format!("{:?}", (order, fees, weight, chain, new_symbols, relations, is_over_quota)),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        40 => (0..7u8, 0..16u8, any::<u8>()).prop_map(Step::Effect),
        3 => Just(Step::Savepoint),
        1 => (0..8usize).prop_map(Step::RollbackTo),
        1 => (0..8usize).prop_map(Step::Release),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_rollback_leaves_exactly_the_effects_before_its_savepoint(
        steps in prop::collection::vec(step(), 0..500),
    ) {
        let mut set = WriteSet::default();
        let (mut surviving, mut open, mut work) = (Vec::new(), Vec::new(), 0);
        for step in steps {
            match step {
                Step::Effect(effect) => {
                    apply(&mut set, effect);
                    surviving.push(effect);
                    set.work.add(1);
                    work += 1;
                }
                Step::Savepoint => open.push((set.savepoint(), surviving.len())),
                _ if open.is_empty() => {}
                Step::Release(pick) => {
                    let depth = pick % open.len();
                    set.release(open[depth].0);
                    open.truncate(depth);
                }
                Step::RollbackTo(pick) => {
                    let depth = pick % open.len();
                    set.rollback_to(open[depth].0);
                    surviving.truncate(open[depth].1);
                    open.truncate(depth + 1);
                    let mut expected = WriteSet::default();
                    surviving.iter().for_each(|effect| apply(&mut expected, *effect));
                    prop_assert_eq!(describe(&set), describe(&expected));
                }
            }
        }
        prop_assert_eq!(set.work.spent(), work, "work is never refunded");
    }
}
