//! The cache of customers. Finding one by its external id takes a proof, which costs more than
//! several payments, so the cache has room for millions and outlasts a restart.
//!
//! Its file is a log that is read at the start: a header with the ledger and the timeline, and then
//! records. Each is in Borsh, followed by its checksum. It is never synced, and can be deleted.
//!
//! # Invariants
//! - It holds the customers of one timeline, and at most [`CUSTOMERS_MAX`] records.
//! - An external id leads to a customer only if it is [`Trust::Proven`].
//! - A damaged record ends the file, so nothing is read that was not written.

use borsh::{BorshDeserialize, BorshSerialize};
use hashbrown::HashTable;
use kanjo_limits::Memory;
use kanjo_types::{ChainId, UserId, WalletId, codec};
use parking_lot::RwLock;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read as _, Write as _};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

/// Number of records at which the cache starts again, with 4 GiB of memory or more. A million take
/// about 60 MB, and their external ids.
const CUSTOMERS_MAX: usize = 4 << 20;
const FORMAT: u8 = 1;

/// How the manager knows of a customer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) enum Trust {
    /// A node has reported its external id.
    Reported,
    /// Its external id is proven, or the manager has assigned it.
    Proven,
    /// It may be no customer any more.
    Withdrawn,
}

/// A record of the cache.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct CachedCustomer {
    pub id: UserId,
    pub external_id: Option<String>,
    pub trust: Trust,
}

struct Entry {
    id: UserId,
    wallet: WalletId,
    /// Its external id in [`Tables::names`], which is empty if it has none.
    name: Range<u32>,
    trust: Trust,
}

/// The entries, and their numbers by wallet and by proven external id.
#[derive(Default)]
struct Tables {
    entries: Vec<Entry>,
    names: String,
    by_wallet: HashTable<u32>,
    by_name: HashTable<u32>,
    hasher: RandomState,
}

fn name_in<'a>(names: &'a str, entry: &Entry) -> &'a str {
    names.get(entry.name.start as usize..entry.name.end as usize).unwrap_or_default()
}

impl Tables {
    fn entry(&self, number: u32) -> Option<&Entry> {
        self.entries.get(number as usize)
    }

    fn number_of(&self, wallet: WalletId) -> Option<u32> {
        let is_it = |it: &u32| self.entry(*it).is_some_and(|it| it.wallet == wallet);
        self.by_wallet.find(self.hasher.hash_one(Some(wallet)), is_it).copied()
    }

    fn with_name(&self, name: &str) -> Option<&Entry> {
        let is_it = |it: &u32| self.entry(*it).is_some_and(|it| name_in(&self.names, it) == name);
        self.entry(*self.by_name.find(self.hasher.hash_one(Some(name)), is_it)?)
    }

    fn describe(&self, entry: &Entry) -> Option<(CachedCustomer, WalletId)> {
        let name = Some(name_in(&self.names, entry)).filter(|name| !name.is_empty());
        let Entry { id, wallet, trust, .. } = *entry;
        let customer = CachedCustomer { id, external_id: name.map(str::to_owned), trust };
        (trust != Trust::Withdrawn).then_some((customer, wallet))
    }

    fn insert(&mut self, chain: ChainId, customer: &CachedCustomer) {
        let CachedCustomer { id, ref external_id, trust } = *customer;
        let wallet = WalletId::derive(chain, id, 0);
        if let Some(former) =
            self.number_of(wallet).and_then(|it| self.entries.get_mut(it as usize))
        {
            // Its external id may still lead to it.
            former.trust = Trust::Withdrawn;
        }
        let Self { entries, names, by_wallet, by_name, hasher } = self;
        let narrow = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
        let (number, start) = (narrow(entries.len()), narrow(names.len()));
        names.push_str(external_id.as_deref().unwrap_or_default());
        entries.push(Entry { id, wallet, name: start..narrow(names.len()), trust });
        let wallet_of = |it: &u32| entries.get(*it as usize).map(|it| it.wallet);
        let hash = |it: &u32| hasher.hash_one(wallet_of(it));
        by_wallet.entry(hash(&number), |it| wallet_of(it) == Some(wallet), hash).insert(number);
        if trust == Trust::Proven && external_id.is_some() {
            let name_of = |it: &u32| entries.get(*it as usize).map(|it| name_in(names, it));
            let hash = |it: &u32| hasher.hash_one(name_of(it));
            by_name.entry(hash(&number), |it| name_of(it) == name_of(&number), hash).insert(number);
        }
    }
}

fn encode(value: &impl BorshSerialize) -> Vec<u8> {
    let mut bytes = codec::to_bytes(value);
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    bytes
}

/// Takes the next value from `input`, unless that is damaged or has ended.
fn decode<T: BorshDeserialize>(input: &mut &[u8]) -> Option<T> {
    let mut rest = *input;
    let value = T::deserialize(&mut rest).ok()?;
    let checksum = xxh3_64(input.get(..input.len() - rest.len())?);
    *input = rest.strip_prefix(&checksum.to_le_bytes())?;
    Some(value)
}

struct State {
    timeline: u64,
    tables: Tables,
    /// `None` after an error.
    file: Option<File>,
}

impl State {
    fn write(&mut self, change: impl FnOnce(&mut File) -> io::Result<()>) {
        if let Some(Err(error)) = self.file.as_mut().map(change) {
            tracing::warn!(%error, "cannot write customers.cache; the next start is slower");
            // A later record must not follow a missing one, which may have withdrawn a customer.
            let _ = self.file.take().map(|file| file.set_len(0));
        }
    }

    fn restart(&mut self, chain: ChainId, timeline: u64) {
        (self.timeline, self.tables) = (timeline, Tables::default());
        self.write(|file| {
            file.set_len(0)?;
            file.write_all(&encode(&(FORMAT, chain, timeline)))
        });
    }
}

/// The customers that this directory's manager has met.
pub(crate) struct CustomerCache {
    chain: ChainId,
    records_max: usize,
    state: RwLock<State>,
}

impl CustomerCache {
    /// Opens or creates the file at `path`, which no other process may use. If it is unusable, the
    /// cache is only in memory.
    pub(crate) fn open(path: &Path, chain: ChainId) -> Self {
        let records_max = Memory::of_process().scale(CUSTOMERS_MAX);
        let mut options = File::options();
        let file = options.read(true).append(true).create(true).mode(0o600).open(path);
        let file = file.inspect_err(|error| tracing::warn!(%error, "cannot open customers.cache"));
        let mut state = State { timeline: 0, tables: Tables::default(), file: file.ok() };
        let mut bytes = Vec::new();
        state.write(|file| file.read_to_end(&mut bytes).map(drop));
        let mut input = bytes.as_slice();
        match decode::<(u8, ChainId, u64)>(&mut input) {
            Some((FORMAT, own, timeline)) if own == chain => {
                state.timeline = timeline;
                while state.tables.entries.len() <= records_max
                    && let Some(customer) = decode(&mut input)
                {
                    state.tables.insert(chain, &customer);
                }
                state.write(|file| file.set_len((bytes.len() - input.len()) as u64));
            }
            _ => state.restart(chain, 0),
        }
        if state.tables.entries.len() > records_max {
            state.restart(chain, state.timeline);
        }
        Self { chain, records_max, state: RwLock::new(state) }
    }

    /// Returns the timeline of its customers.
    pub(crate) fn timeline(&self) -> u64 {
        self.state.read().timeline
    }

    /// Forgets all customers, unless they are those of `timeline`.
    pub(crate) fn enter(&self, timeline: u64) {
        let mut state = self.state.write();
        if state.timeline != timeline {
            state.restart(self.chain, timeline);
        }
    }

    /// Returns the customer who has `wallet`.
    pub(crate) fn with_wallet(&self, wallet: WalletId) -> Option<(CachedCustomer, WalletId)> {
        let tables = &self.state.read().tables;
        tables.describe(tables.entry(tables.number_of(wallet)?)?)
    }

    /// Returns the customer whose external id is proven, and its wallet.
    pub(crate) fn with_external_id(&self, id: &str) -> Option<(CachedCustomer, WalletId)> {
        let tables = &self.state.read().tables;
        tables.describe(tables.with_name(id)?)
    }

    /// Adds or replaces a customer, unless it was found on another timeline.
    pub(crate) fn insert(&self, timeline: u64, customer: &CachedCustomer) {
        let mut state = self.state.write();
        if state.timeline != timeline {
            return;
        }
        if state.tables.entries.len() >= self.records_max {
            state.restart(self.chain, timeline);
        }
        state.tables.insert(self.chain, customer);
        state.write(|file| file.write_all(&encode(customer)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn customer(number: u8, trust: Trust) -> CachedCustomer {
        CachedCustomer { id: UserId([number; 16]), external_id: Some(format!("c-{number}")), trust }
    }

    fn found(cache: &CustomerCache) -> Vec<u8> {
        let ids = (0..10).filter_map(|number| cache.with_external_id(&format!("c-{number}")));
        ids.map(|(it, _)| it.id.0[0]).collect()
    }

    #[test]
    fn only_proven_ids_lead_to_customers_and_only_on_their_timeline() {
        let dir = tempfile::tempdir().unwrap();
        let open = |chain| CustomerCache::open(&dir.path().join("cache"), chain);
        let (chain, cache) = (ChainId::default(), open(ChainId::default()));
        for (number, trust) in [(1, Trust::Proven), (2, Trust::Reported), (3, Trust::Proven)] {
            cache.insert(0, &customer(number, trust));
        }
        cache.insert(0, &customer(3, Trust::Withdrawn));
        cache.insert(7, &customer(4, Trust::Proven));
        for cache in [cache, open(chain)] {
            assert_eq!(found(&cache), [1]);
            let has =
                |it| cache.with_wallet(WalletId::derive(chain, UserId([it; 16]), 0)).is_some();
            assert_eq!([1, 2, 3, 4].map(has), [true, true, false, false]);
        }
        open(chain).enter(7);
        assert_eq!((open(chain).timeline(), found(&open(chain))), (7, vec![]));
    }

    #[test]
    fn a_damaged_file_gives_no_other_customer() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cache");
        let open = || CustomerCache::open(&path, ChainId::default());
        let cache = open();
        (1..=3).for_each(|number| cache.insert(0, &customer(number, Trust::Proven)));
        let whole = std::fs::read(&path).unwrap();
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            std::fs::write(&path, damaged).unwrap();
            let before = found(&open());
            assert!(before.len() < 3 && [1, 2, 3].starts_with(&before), "{at}: {before:?}");
            open().insert(0, &customer(9, Trust::Proven));
            assert_eq!(found(&open()), [before, vec![9]].concat());
        }
    }
}
