//! The sorted runs against their specification, through merges, rollbacks, flushes and crashes.

use kanjo_cache::{
    Budget, Flush, Kind, Mark, MemoryStore, Part, Sink, StateStore, Storage, StoreError,
};
use kanjo_proof::runs::{TABLE, UNLINKED};
use kanjo_proof::{Leaf, LeafUpdate, StateTree};
use kanjo_types::Hash;
use kanjo_types::record::RowKey;
use proptest::prelude::*;
use std::sync::Arc;

type Key = [u8; 32];

fn node(left: &Key, right: &Key) -> Key {
    let key = blake3::derive_key("kanjo 2026 state node v1", &[]);
    blake3::keyed_hash(&key, &[*left, *right].concat()).into()
}

/// Follows the specification's words: a level merges its first eight runs when it gets a ninth.
fn naive_digest(keys: &[Key]) -> Hash {
    let mut levels = [0; 8];
    for _ in 0..keys.len() / 64 {
        levels[0] += 1;
        while let Some(level) = levels.iter().position(|runs| *runs == 9) {
            (levels[level], levels[level + 1]) = (1, levels[level + 1] + 1);
        }
    }
    let (mut rest, mut items) = (keys, Vec::new());
    for level in (0..8).rev().flat_map(|level| vec![level; levels[level]]) {
        let mut nodes = rest.split_off(..64 << (3 * level)).unwrap().to_vec();
        nodes.sort_unstable();
        while nodes.len() > 1 {
            nodes = nodes.chunks(2).map(|pair| node(&pair[0], &pair[1])).collect();
        }
        items.push(nodes[0]);
    }
    let mut count = [0; 32];
    count[..8].copy_from_slice(&(keys.len() as u64).to_le_bytes());
    Hash(items.iter().chain(rest).chain([&count]).fold([0; 32], |chain, it| node(&chain, it)))
}

/// A partition with the keys that it should have. It caches nothing that it can evict.
struct Partition {
    store: Arc<MemoryStore>,
    storage: Arc<Storage>,
    tree: StateTree,
    keys: Vec<Key>,
    /// The number of keys in the last complete flush.
    durable: usize,
    /// The number of keys that have ever been drawn.
    drawn: u64,
}

impl Partition {
    fn open(store: Arc<MemoryStore>) -> Self {
        let storage = Storage::new(store.clone(), Budget::of(0));
        let tree = StateTree::open(&storage);
        Self { store, storage, tree, keys: Vec::new(), durable: 0, drawn: 0 }
    }

    fn draw(&mut self) -> Key {
        self.drawn += 1;
        let mut key: Key = blake3::hash(&self.drawn.to_le_bytes()).into();
        key[0] &= 3;
        key
    }

    fn append(&mut self, keys: &[Key]) {
        let update = |(slot, key): (u32, &Key)| {
            let leaf = Leaf { key: RowKey(Hash(*key)), next: UNLINKED, row: Hash(*key) };
            LeafUpdate { table: TABLE, partition: 0, slot, leaf }
        };
        let updates: Vec<_> = (self.keys.len() as u32 + 1..).zip(keys).map(update).collect();
        self.tree.update(&updates);
        self.keys.extend(keys);
    }

    fn add(&mut self, count: usize) {
        let keys: Vec<_> = (0..count).map(|_| self.draw()).collect();
        self.append(&keys);
    }

    fn roll_back(&mut self, count: usize) {
        self.keys.truncate(self.keys.len().saturating_sub(count).max(self.durable));
        self.tree.rollback(&[(TABLE, 0, self.keys.len() as u64 + 1)], &[]);
    }

    fn freeze(&mut self) -> Flush {
        let mut flush = Flush::new(&self.storage, Some(Mark { height: 1, time_ms: 0 }));
        self.tree.freeze(&mut flush);
        flush
    }

    fn flush(&mut self) {
        self.freeze().write().unwrap();
        self.tree.trim();
        self.durable = self.keys.len();
    }

    /// Dies in a flush that has written the runs but not their head, and redoes the lost keys.
    fn crash(&mut self) {
        let head = [Kind::TreesHead as u8, 0, 0];
        let old = self.store.get(&head).unwrap();
        self.freeze().write().unwrap();
        let mut restore =
            |sink: &mut Sink<'_>| -> Result<(), StoreError> { sink(&head, old.as_deref()) };
        self.store.write(Part::Rows, None, &mut restore).unwrap();
        let (lost, keys) = (self.keys.split_off(self.durable), std::mem::take(&mut self.keys));
        let (durable, drawn) = (self.durable, self.drawn);
        *self = Self { keys, durable, drawn, ..Self::open(self.store.clone()) };
        lost.chunks(50).for_each(|keys| self.append(keys));
        self.flush();
    }

    fn check_range(&self, from: Key, to: Key) -> usize {
        let range = RowKey(Hash(from))..=RowKey(Hash(to));
        let keys = self.keys.iter().map(|key| RowKey(Hash(*key)));
        let mut expected: Vec<_> = keys.filter(|key| range.contains(key)).collect();
        expected.sort_unstable();
        let path = self.tree.path_below(TABLE, 0, &range).unwrap();
        let bound = Leaf::bound(RowKey::MAX).blind();
        assert_eq!(path.root_below(&bound, &range), Ok((self.tree.root(), expected)));
        path.siblings.len()
    }

    fn check(&mut self) {
        let path = self.tree.path(TABLE, 0, 0).unwrap();
        assert_eq!(path.root(&Leaf::bound(RowKey::MAX).blind()), Ok(self.tree.root()));
        let digest = (!self.keys.is_empty()).then(|| naive_digest(&self.keys));
        assert_eq!(path.siblings.last().copied(), digest, "{} keys", self.keys.len());
        let [absent, other] = [self.draw(), self.draw()];
        let present = self.keys.get(self.drawn as usize % self.keys.len().max(1));
        let mut near = absent;
        near[1] = near[1].saturating_add(other[1] % 8);
        present.inspect(|key| _ = self.check_range(**key, **key));
        for (from, to) in [(absent, absent), (absent, near), ([0; 32], [0; 32])] {
            self.check_range(from, to);
        }
    }
}

#[derive(Debug, Clone)]
enum Step {
    Add(usize),
    RollBack(usize),
    Flush,
    AbandonedFlush,
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    let count = || prop_oneof![1..4usize, Just(64), 1..700usize];
    prop_oneof![
        6 => count().prop_map(Step::Add),
        2 => count().prop_map(Step::RollBack),
        2 => Just(Step::Flush),
        1 => Just(Step::AbandonedFlush),
        1 => Just(Step::Crash),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_runs_depend_on_the_sequence_of_keys_alone(
        // The first runs of 512 and of 4,096 keys are merged soon after these counts.
        start in prop_oneof![Just(0), Just(500), Just(4_000usize)],
        steps in proptest::collection::vec(step(), 1..20),
    ) {
        let mut partition = Partition::open(Arc::default());
        partition.add(start);
        for step in steps {
            match step {
                Step::Add(count) => partition.add(count),
                Step::RollBack(count) => partition.roll_back(count),
                Step::Flush => partition.flush(),
                Step::AbandonedFlush => drop(partition.freeze()),
                Step::Crash => partition.crash(),
            }
            partition.check();
        }
    }
}

#[test]
fn no_change_of_an_opening_hides_a_key_or_panics() {
    let mut partition = Partition::open(Arc::default());
    partition.add(700);
    let (key, bound) = (RowKey(Hash(partition.keys[100])), Leaf::bound(RowKey::MAX).blind());
    let valid = partition.tree.path_below(TABLE, 0, &(key..=key)).unwrap();
    let numbers = [0, 1, 63, 64, 511, 512, 513, 699, 1 << 32, u64::MAX];
    for at in 0..valid.siblings.len() {
        let with = |change: &dyn Fn(&mut Vec<Hash>)| {
            let mut path = valid.clone();
            change(&mut path.siblings);
            let root = path.root_below(&bound, &(key..=key)).ok().map(|(root, _)| root);
            assert!(path == valid || root != Some(partition.tree.root()), "word {at}");
        };
        with(&|words| words.truncate(at));
        with(&|words| _ = words.remove(at));
        with(&|words| words.insert(at, words[at]));
        with(&|words| words[at].0[31] ^= 1);
        for number in numbers.map(u64::to_le_bytes) {
            with(&|words| {
                words[at].0 = [number, [0; 8], [0; 8], [0; 8]].concat().try_into().unwrap()
            });
        }
    }
}

#[test]
fn a_long_merge_survives_crashes_and_frees_its_inputs() {
    let mut partition = Partition::open(Arc::default());
    // A run of 32,768 keys is merged from key 33,345 on, and is due at key 37,440.
    for count in [33_000, 35_000, 37_439, 37_440, 80_000] {
        partition.add(count - partition.keys.len());
        partition.crash();
        partition.add(300);
        partition.roll_back(300);
        partition.check();
    }
    partition.flush();
    let entries = partition.store.entries();
    let runs = entries.iter().filter(|(key, _)| key[0] == Kind::Runs as u8);
    let bytes_per_key = runs.map(|(_, value)| value.len()).sum::<usize>() / 80_000;
    assert!((32..80).contains(&bytes_per_key), "{bytes_per_key}");
    let absent = partition.draw();
    assert!(partition.check_range(absent, absent) * 32 < 8_000);
}
