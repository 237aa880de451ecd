//! The header chain derived from the Raft log: one header per committed log entry.
//!
//! ```text
//!  log entry                      resulting header
//!  block that extends chain   ──▶ the block's own
//!  block that does not        ──▶ an empty header (the block is void)
//!  any other entry            ──▶ an empty header
//! ```
//! A block extends the chain if its height matches its log position, its parent is the previous
//! header, its history root matches, and its time does not go backwards. These checks need only
//! headers, so witnesses, which hold no balances, derive the same chain.

use kanjo_proof::merkle::Frontier;
use kanjo_types::block::{HEADER_VERSION, Header, challenge};
use kanjo_types::{ChainId, Hash};

/// The header committed at one height.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedHeader {
    /// The header.
    pub header: Header,
    /// The hash of the header.
    pub hash: Hash,
    /// The challenge that sentinels must answer at this height.
    pub challenge: Hash,
    /// The reason why the entry's block is void, if it is.
    pub void: Option<&'static str>,
}

/// The parts of a Raft log entry that determine its header.
#[derive(Debug, Clone, Copy)]
pub struct ProposedEntry<'a> {
    /// The number of the member that proposed the entry.
    pub proposer: u16,
    /// The proposer's signature.
    pub signature: &'a [u8],
    /// The header of the entry's block, or `None` for an entry without a block.
    pub block: Option<&'a Header>,
    /// The reason why the block is already known to be void, for example because this replica's
    /// execution gave a different result.
    pub known_void: Option<&'static str>,
}

/// The tip of the header chain and the Merkle frontier of its history.
#[derive(Debug, Clone)]
pub struct Chain {
    chain: ChainId,
    last: Header,
    last_hash: Hash,
    history: Frontier,
}

impl Chain {
    /// Creates a chain that ends with `last`. `history` must hold the hashes of all headers up to
    /// and including it.
    ///
    /// # Panics
    /// Panics if the length of `history` does not match the height of `last`.
    #[must_use]
    pub fn new(last: Header, history: Frontier) -> Self {
        assert_eq!(history.len(), last.height + 1, "the history holds every header");
        Self { chain: last.chain, last_hash: last.hash(), last, history }
    }

    /// Returns the height of the last header.
    #[must_use]
    pub fn height(&self) -> u64 {
        self.last.height
    }

    /// Returns the last header.
    #[must_use]
    pub fn last(&self) -> &Header {
        &self.last
    }

    /// Returns the hash of the last header.
    #[must_use]
    pub fn last_hash(&self) -> Hash {
        self.last_hash
    }

    /// Returns the header that the next height gets if its entry has no block or a void one.
    #[must_use]
    pub fn empty(&self, proposer: u16) -> Header {
        Header::empty(&self.last, self.last_hash, self.history.root(), proposer)
    }

    /// Appends the next log entry and returns the header that it results in.
    pub fn append(&mut self, entry: ProposedEntry<'_>) -> CommittedHeader {
        let parent = self.last_hash;
        let void_reason =
            entry.known_void.or_else(|| entry.block.and_then(|block| self.void_reason(block)));
        let (header, void) = match (entry.block, void_reason) {
            (Some(block), None) => (block.clone(), None),
            (_, void) => (self.empty(entry.proposer), void),
        };
        let hash = header.hash();
        self.history.push(hash);
        self.last = header.clone();
        self.last_hash = hash;
        let challenge = challenge(&parent, entry.signature);
        CommittedHeader { header, hash, challenge, void }
    }

    /// Returns the reason why `block` does not extend the chain, or `None` if it does.
    fn void_reason(&self, block: &Header) -> Option<&'static str> {
        if block.version != HEADER_VERSION || block.chain != self.chain {
            return Some("it has the wrong chain id or header version");
        }
        if block.height != self.last.height + 1 {
            return Some("its height does not match its position in the log");
        }
        if block.parents.first() != Some(&self.last_hash) {
            return Some("its parent is not the previous block");
        }
        if !block.is_linked_to(&self.last, self.last_hash) {
            return Some("it does not continue or join the previous block's sub-chains");
        }
        if block.history_root != self.history.root() {
            return Some("its history root does not match the chain");
        }
        if block.time_ms < self.last.time_ms {
            return Some("its time is before that of the previous block");
        }
        if block.transactions == 0 && *block != self.empty(block.producer) {
            return Some("it has no transactions, but is not an empty block");
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn genesis() -> Header {
        let chain = ChainId(Hash([7; 32]));
        let none = Hash::ZERO;
        Header {
            version: HEADER_VERSION,
            chain,
            height: 0,
            parents: Vec::new(),
            time_ms: 5,
            producer: 0,
            transactions: 0,
            transactions_root: none,
            receipts_root: none,
            state_root: none,
            history_root: none,
            membership_hash: Hash::ZERO,
            fees: Vec::new(),
            supply: Vec::new(),
            sub_blocks: Vec::new(),
        }
    }

    fn chain() -> Chain {
        let header = genesis();
        let mut history = Frontier::default();
        history.push(header.hash());
        Chain::new(header, history)
    }

    fn next(chain: &Chain) -> Header {
        let root = chain.history.root();
        let mut header = Header::empty(chain.last(), chain.last_hash(), root, 1);
        header.time_ms += 3;
        header.transactions = 2;
        header
    }

    fn offer(block: &Header) -> ProposedEntry<'_> {
        ProposedEntry { proposer: 1, signature: &[1; 64], block: Some(block), known_void: None }
    }

    #[test]
    fn valid_block_is_appended_and_invalid_ones_leave_an_empty_header() {
        let mut chain = chain();
        let good = next(&chain);
        let committed = chain.append(offer(&good));
        assert_eq!((committed.header, committed.void), (good.clone(), None));
        // Offered again, the block's height is now below its log position.
        let committed = chain.append(offer(&good));
        assert!(committed.void.is_some());
        assert_eq!((committed.header.height, committed.header.transactions), (2, 0));
        assert_eq!(committed.header.parents, [good.hash()]);
        let broken: [fn(&mut Header); 7] = [
            |header| header.transactions = 0,
            |header| header.parents.push(Hash::ZERO),
            |header| header.parents = vec![Hash::ZERO],
            |header| header.history_root = Hash::ZERO,
            |header| header.time_ms = 1,
            |header| header.chain = ChainId(Hash::ZERO),
            |header| header.height += 1,
        ];
        for break_it in broken {
            let mut header = next(&chain);
            break_it(&mut header);
            assert!(chain.clone().append(offer(&header)).void.is_some());
        }
        let header = next(&chain);
        let mut known = offer(&header);
        known.known_void = Some("execution gave a different result");
        let empty = chain.empty(1);
        assert_eq!(chain.append(known).header, empty);
    }

    #[test]
    fn append_is_deterministic_and_the_challenge_depends_on_the_proposal() {
        let (mut one, mut other) = (chain(), chain());
        let blank =
            ProposedEntry { proposer: 2, signature: &[9; 64], block: None, known_void: None };
        let committed = one.append(blank);
        assert_eq!(committed, other.append(blank));
        let mut third = chain();
        let resigned = ProposedEntry { signature: &[8; 64], ..blank };
        let differs = third.append(resigned);
        assert_eq!(differs.hash, committed.hash);
        assert_ne!(differs.challenge, committed.challenge);
    }
}
