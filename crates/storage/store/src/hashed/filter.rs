//! The split-block Bloom filter of a run, which lets about one absent key in 500 pass.
//!
//! A key sets one bit in each of the eight words of a block. Its own leading bytes choose the
//! block, so sorted keys fill the pages in turn, and building a filter takes no memory. Keys that
//! are ground to share those bytes fill only their own block. Libraries hash the whole key instead,
//! and cannot be asked one page at a time.

use xxhash_rust::xxh3::xxh3_64;

const BLOCKS: usize = 16;
const WORDS: usize = 8;
pub(super) const PAGE_BYTES: usize = size_of::<Page>();
/// The number of keys for each page: 15 bits for each.
const PAGE_KEYS: u64 = 272;

pub(super) fn pages_for(keys: u64) -> u64 {
    keys.div_ceil(PAGE_KEYS)
}

/// What a filter needs of a key.
pub(super) struct Probe {
    position: u64,
    bits: [u32; WORDS],
}

impl Probe {
    pub(super) fn of(key: &[u8]) -> Self {
        let hash = xxh3_64(key);
        let bits = std::array::from_fn(|word| 1 << (hash >> (5 * word) & 31));
        Self { position: kanjo_cache::position_of(key), bits }
    }

    /// Returns the key's page in a filter of that many, and its block there.
    pub(super) fn place(&self, pages: u64) -> (u64, usize) {
        let block = (u128::from(self.position) * u128::from(pages * BLOCKS as u64)) >> u64::BITS;
        (block as u64 / BLOCKS as u64, block as usize % BLOCKS)
    }

    /// Returns whether a whole filter lets the key pass.
    #[inline]
    pub(super) fn passes(&self, filter: &[Page]) -> bool {
        let (page, block) = self.place(filter.len() as u64);
        filter.get(page as usize).is_some_and(|page| page.has(block, self))
    }
}

/// The unit in which a filter is read. No block of it spans two lines of the CPU cache.
#[derive(Clone, Default)]
#[repr(align(32))]
pub(super) struct Page([[u32; WORDS]; BLOCKS]);

impl Page {
    pub(super) fn from_bytes(bytes: &[u8]) -> Self {
        let mut page = Self::default();
        let words = page.0.as_flattened_mut().iter_mut().zip(bytes.as_chunks().0);
        words.for_each(|(word, bytes)| *word = u32::from_le_bytes(*bytes));
        page
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        self.0.as_flattened().iter().flat_map(|word| word.to_le_bytes()).collect()
    }

    pub(super) fn insert(&mut self, block: usize, probe: &Probe) {
        let words = self.0.get_mut(block).into_iter().flatten();
        words.zip(probe.bits).for_each(|(word, bit)| *word |= bit);
    }

    /// It has no branch that depends on the block, so the CPU can wait for several at once.
    #[inline]
    pub(super) fn has(&self, block: usize, probe: &Probe) -> bool {
        let lacking = |words: &[u32; WORDS]| {
            words.iter().zip(probe.bits).fold(0, |lacking, (word, bit)| lacking | bit & !word)
        };
        self.0.get(block).is_some_and(|words| lacking(words) == 0)
    }
}
