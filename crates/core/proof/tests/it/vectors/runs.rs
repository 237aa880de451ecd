//! Proofs of external ids in a partition that has linked rows, sorted runs and recent keys.

use super::forged::{Forgery, add_each};
use super::{ACCEPTED, Vectors};
use crate::common::*;
use kanjo_proof::proof::*;
use kanjo_types::label::{ExternalIdRecord, LabelKind, LabelSubject};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::{Hash, Record, Table, UserId, protocol};

const IDS: Table = Table::ExternalIds;
/// The depth of a tree of 5 linked rows and 660 unlinked ones, whose runs have 512, 64 and 64 keys.
const DEPTH: usize = 10;

fn key(name: &str, namespace: u8) -> RowKey {
    RowKey::external_id(LabelKind::User, name, UserId([namespace; 16]))
}

fn record(name: &str, namespace: u8, transaction: Hash) -> Record {
    Record::ExternalId(Box::new(ExternalIdRecord {
        namespace: UserId([namespace; 16]),
        external_id: name.to_owned(),
        links: Links { version: 1, previous: Hash::ZERO, transaction },
        subject: LabelSubject::User(UserId(spread(1))),
    }))
}

/// Returns the ledger, and ids of its partition. Namespace 3 has used the first five under protocol
/// 1. Then namespace 1 has used 600, namespace 5 the first 50, and namespace 2 the first 10.
fn sample() -> (Ledger, Vec<String>) {
    let names = (0..).map(|number| format!("customer-{number}"));
    let names: Vec<_> = names.filter(|it| key(it, 1).partition() == 7).take(601).collect();
    let mut ledger = Ledger::new(3, Vec::new());
    for (namespace, count) in [(3, 5), (1, 600), (5, 50), (2, 10)] {
        let rows = |by| names[..count].iter().map(|it| record(it, namespace, by)).collect();
        ledger.block(&[&rows]);
        ledger.membership.protocol = protocol::SECOND;
    }
    (ledger, names)
}

pub(super) fn add(all: &mut Vectors) {
    let (ledger, names) = sample();
    for (place, namespace) in [("a run", 1), ("the recent keys", 2), ("a linked row", 3)] {
        let key = key(&names[0], namespace);
        all.add_plain(&format!("id in {place}"), &ledger, ledger.state(IDS, key), ACCEPTED);
        let denied = ledger.absence(IDS, key);
        all.add_plain(&format!("denied id in {place}"), &ledger, denied, "not_between");
    }
    let [lowest, highest] = [(28, 0), (31, 0xff)].map(|(first, fill)| {
        RowKey(Hash(std::array::from_fn(|at| if at == 0 { first } else { fill })))
    });
    all.add_plain("id below all runs", &ledger, ledger.absence(IDS, lowest), ACCEPTED);
    all.add_plain("id above all runs", &ledger, ledger.absence(IDS, highest), ACCEPTED);
    absences(all, &ledger, key(&names[600], 1), key(&names[300], 1));
    ranges(all, &ledger, &names[0]);
}

fn absences(all: &mut Vectors, ledger: &Ledger, absent: RowKey, present: RowKey) {
    let Proof::Absence(valid) = ledger.absence(IDS, absent) else { panic!("an absence") };
    let beside = |namespace| {
        let mut key = present;
        key.0.0[16..].fill(namespace);
        ledger.low(IDS, key)
    };
    let forgeries: &[Forgery<'_, AbsenceProof>] = &[
        ("absent id", ACCEPTED, &|_| {}),
        ("absence without the runs", "state_root_mismatch", &|p| {
            p.low.path.siblings.truncate(DEPTH);
        }),
        ("absence with unopened runs", "state_path", &|p| {
            p.low.path = ledger.path(IDS, 7, p.low.path.slot);
        }),
        ("opening above the id", "state_path", &|p| (p.key, p.low) = (present, beside(9))),
        ("opening below the id", "state_path", &|p| (p.key, p.low) = (present, beside(0))),
        ("opening without a recent key", "state_root_mismatch", &|p| {
            p.low.path.siblings[DEPTH].0[0] -= 1;
            p.low.path.siblings.pop();
        }),
        ("opening that is cut", "state_path", &|p| _ = p.low.path.siblings.pop()),
        ("opening with a surplus", "state_path", &|p| p.low.path.siblings.push(Hash::ZERO)),
        ("opening with a huge number", "state_path", &|p| p.low.path.siblings[DEPTH + 2].0[31] = 1),
        ("changed key of a run", "state_root_mismatch", &|p| {
            p.low.path.siblings[DEPTH + 3].0[31] ^= 1;
        }),
    ];
    add_each(all, ledger, valid, Proof::Absence, forgeries);
}

fn ranges(all: &mut Vectors, ledger: &Ledger, name: &str) {
    let Proof::Range(valid) = ledger.range(IDS, key(name, 0), key(name, 0xff)) else {
        panic!("a range")
    };
    assert_eq!(valid.rows.len(), 4);
    let forgeries: &[Forgery<'_, RangeProof>] = &[
        ("id in all namespaces", ACCEPTED, &|_| {}),
        ("omitted id of a run", "broken_list", &|p| drop(p.rows.remove(0))),
        ("omitted recent id", "broken_list", &|p| drop(p.rows.remove(1))),
        ("omitted linked id", "broken_list", &|p| drop(p.rows.remove(2))),
        ("omitted last id", "truncated_range", &|p| drop(p.rows.pop())),
        ("repeated id", "broken_list", &|p| p.rows.insert(0, p.rows[0].clone())),
        ("unlinked leaf as a lower bound", "broken_list", &|p| {
            let ProvenRow { record, next, path } = p.rows.remove(0);
            p.from = key(name, 2);
            let leaf = kanjo_proof::Leaf { key: key(name, 1), next, row: record.hash() }.blind();
            let path = ledger.tree.path_below(IDS, path.slot, &(p.from..=p.to)).expect("a slot");
            p.low = ProvenLeaf { leaf, path };
        }),
    ];
    add_each(all, ledger, valid, Proof::Range, forgeries);
}
