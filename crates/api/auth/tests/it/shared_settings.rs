//! The store of the shared settings: convergence, bounds, and its file.

use kanjo_auth::shared_settings::{Entry, Store, StoreError, VALUE_BYTES_MAX};
use kanjo_types::UserId;
use proptest::prelude::*;

const OWNER: UserId = UserId([1; 16]);

fn entry(name: impl ToString, version: u64, value: &[u8]) -> (UserId, Entry) {
    let (name, value) = (name.to_string(), value.to_vec());
    (OWNER, Entry { name, version, expires_ms: None, is_volatile: false, value })
}

fn contents(store: &Store) -> Vec<Entry> {
    store.list(OWNER, "").iter().map(|it| Entry::clone(it)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn stores_agree_in_whatever_order_they_get_the_entries(
        (entries, shuffled) in prop::collection::vec((0..4u8, 0..3u64, 0..2u8), 0..20)
            .prop_flat_map(|it| (Just(it.clone()), Just(it).prop_shuffle())),
    ) {
        let [one, other] = [entries, shuffled].map(|entries| {
            let store = Store::default();
            store.merge(entries.iter().map(|it| entry(it.0, it.1, &[it.2])), 0).unwrap();
            contents(&store)
        });
        prop_assert_eq!(one, other);
    }
}

#[test]
fn pages_carry_every_entry_once_although_it_changes_meanwhile() {
    let (store, copy) = (Store::default(), Store::default());
    store.merge((0..40).map(|it| entry(it, 1, &[0; 50_000])), 0).unwrap();
    let (mut change, mut pages) = (0, 0);
    loop {
        let page = store.changes(change, |_, _| true);
        (change, pages) = (page.change, pages + 1);
        copy.merge(page.entries, 0).unwrap();
        if !page.has_more {
            break;
        }
        store.merge([entry(pages, 2, b"new")], 0).unwrap();
    }
    assert!(pages > 3);
    assert_eq!(contents(&copy), contents(&store));
    assert!(store.changes(change, |_, _| true).entries.is_empty());
}

#[test]
fn a_full_owner_can_still_replace_and_shrink_entries() {
    let store = Store::default();
    let large = vec![0; VALUE_BYTES_MAX];
    assert_eq!(store.merge((0..300).map(|it| entry(it, 1, &large)), 0), Err(StoreError::Full));
    assert_eq!(store.merge([entry(0, 2, &large), entry(1, 2, b"")], 0), Ok(()));
    assert_eq!(store.merge([(UserId([2; 16]), entry(0, 1, &large).1)], 0), Ok(()));
    let too_large = entry(2, 2, &[large, vec![0]].concat());
    assert_eq!(store.merge([too_large], 0), Err(StoreError::TooLarge));
}

#[test]
fn the_file_does_not_grow_with_history_and_leaves_out_what_is_volatile_or_expired() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let store = Store::open(path.clone()).unwrap();
    let volatile = Entry { is_volatile: true, ..entry("lease", 1, b"").1 };
    let expiring = Entry { expires_ms: Some(9), ..entry("total", 1, b"").1 };
    store.merge([(OWNER, volatile), (OWNER, expiring.clone())], 0).unwrap();
    store.expire(9);
    store.merge([(OWNER, expiring)], 9).unwrap();
    for version in 0..100 {
        store.merge([entry("cursor", version, &[0; 20_000])], 9).unwrap();
        store.save().unwrap();
        assert!(path.metadata().unwrap().len() < 400_000);
    }
    assert_eq!(contents(&Store::open(path).unwrap()), [entry("cursor", 99, &[0; 20_000]).1]);
}

#[test]
fn a_flipped_bit_or_a_torn_end_loses_entries_but_changes_none() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let store = Store::open(path.clone()).unwrap();
    store.merge((0..4).map(|it| entry(it, 7, b"value")), 0).unwrap();
    store.save().unwrap();
    let (whole, all) = (std::fs::read(&path).unwrap(), contents(&store));
    for at in 0..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 1;
        for (bytes, least) in [(&flipped[..], 2), (&whole[..at], 0)] {
            std::fs::write(&path, bytes).unwrap();
            let damaged = Store::open(path.clone()).unwrap();
            let mut found = contents(&damaged);
            assert!(found.len() >= least && found.iter().all(|it| all.contains(it)), "{at}");
            if at % 16 == 0 {
                damaged.merge([entry("later", 1, b"")], 0).unwrap();
                damaged.save().unwrap();
                found.push(entry("later", 1, b"").1);
                assert_eq!(contents(&Store::open(path.clone()).unwrap()), found, "{at}");
            }
        }
    }
}
