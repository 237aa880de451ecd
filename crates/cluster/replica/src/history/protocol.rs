//! The messages about history, which are Borsh-encoded, and both of their ends.
//!
//! # Invariants
//! - A member serves only what it holds itself, so a request never causes another.
//! - Decoding a response takes memory in proportion to its length.

use super::block::invalid;
use super::placement::{Placement, Sizes};
use super::{Absence, CertifiedEntry, Heights, History, InvalidBlock};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use kanjo_transport::bus::Topic;
use kanjo_types::codec::{self, DecodeError};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;

/// Size that a page exceeds only if it holds a single item.
const PAGE_BYTES_TARGET: usize = 2 << 20;
/// Maximum number of items in a page.
const PAGE_ITEMS_MAX: usize = 1_024;
/// Maximum size of a status: about 30 times what a share of 2⁴⁰ blocks takes.
const STATUS_BYTES_MAX: usize = 1 << 20;

/// Blocking calls to other members.
pub trait Peers: Send + Sync {
    /// Sends a request to some members at once, and returns the responses that arrive in time.
    fn call(&self, to: &[u16], topic: Topic, body: Bytes) -> Vec<(u16, Bytes)>;
    /// Records that a member has sent something wrong.
    fn suspect(&self, member: u16, reason: String);
}

/// A member's settings that limit what the others may delete.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Retention {
    /// The age at which it prunes blocks, in milliseconds; never if `None`.
    pub prune_after_ms: Option<u64>,
    /// The newest height in its continuous backup, if it has one; 0 while that is unknown.
    pub backed_up_to: Option<u64>,
}

/// The response on [`Topic::Placement`]: what a member says of itself.
#[derive(Debug, Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Status {
    /// The blocks that it can serve.
    pub held: Heights,
    /// Those of them that it will not release without counting the others' copies first.
    pub kept: Heights,
    /// The blocks that it may have but cannot read now. They count neither as copies nor as lost.
    pub offline: Heights,
    /// The height after its newest durable final block.
    pub next_height: u64,
    /// See [`Census::expired_below`](super::Census::expired_below).
    pub expired_below: u64,
    /// Its settings.
    pub retention: Retention,
    /// The bytes of its range files, by partition.
    pub sizes: Sizes,
    /// Those bytes and its free disk space, in MiB.
    pub capacity_mib: u32,
    /// The placement that it follows; empty if there is none.
    pub placement: Placement,
    /// Whether it has nothing to fetch or to release.
    pub is_settled: bool,
}

/// A request on [`Topic::History`]. The response is a page.
#[derive(BorshSerialize, BorshDeserialize)]
pub(super) enum Request {
    /// Asks for consecutive [`CertifiedEntry`]s from the start of the range.
    Blocks(Range<u64>),
    /// Asks for the proofs of the memberships after an epoch.
    Memberships { after: u64 },
}

/// Encodes as many items as fit in a response, and at least one if there is any.
///
/// # Errors
/// Returns the first error among those items.
pub fn encode_page<E>(items: impl Iterator<Item = Result<Vec<u8>, E>>) -> Result<Bytes, E> {
    let (mut page, mut bytes) = (Vec::new(), 0);
    for item in items.take(PAGE_ITEMS_MAX) {
        let item = item?;
        bytes += item.len();
        if bytes > PAGE_BYTES_TARGET && !page.is_empty() {
            break;
        }
        let is_full = bytes + item.len() > PAGE_BYTES_TARGET;
        page.push(item);
        if is_full {
            break;
        }
    }
    Ok(codec::to_bytes(&page).into())
}

/// Decodes what [`encode_page`] wrote. Returns `None` for any other bytes.
#[must_use]
pub fn decode_page(response: &[u8]) -> Option<Vec<Vec<u8>>> {
    let count = u32::from_le_bytes(*response.first_chunk()?);
    (count as usize <= PAGE_ITEMS_MAX).then(|| codec::from_bytes(response).ok())?
}

impl History {
    /// Returns the response on [`Topic::Placement`], or `None` before the keeper's first round. It
    /// does not access the disk.
    pub fn answer_status(&self) -> Option<Bytes> {
        let mut status = self.view.lock().status.clone()?;
        let next_height = self.logs.heights().end;
        status.held.insert(status.next_height..next_height);
        Some(codec::to_bytes(&Status { next_height, ..status }).into())
    }

    /// Serves a request on [`Topic::History`]. Blocks on disk I/O.
    ///
    /// # Errors
    /// Fails if the request is malformed.
    pub fn answer(&self, body: &[u8]) -> Result<Bytes, DecodeError> {
        let Ok(page) = match codec::from_bytes(body)? {
            Request::Blocks(heights) => {
                encode_page::<Infallible>(heights.map_while(|it| self.read_encoded(it)).map(Ok))
            }
            Request::Memberships { after } => {
                let known = self.memberships();
                let later = known.proofs.iter().filter(|proof| proof.membership.epoch > after);
                encode_page(later.map(|proof| Ok(codec::to_bytes(proof))))
            }
        };
        Ok(page)
    }

    pub(super) fn poll(&self, members: &[u16]) -> BTreeMap<u16, Status> {
        let responses = self.peers.get().map(|it| it.call(members, Topic::Placement, Bytes::new()));
        let bounded = responses.into_iter().flatten().filter(|it| it.1.len() <= STATUS_BYTES_MAX);
        bounded.filter_map(|(peer, body)| Some((peer, codec::from_bytes(&body).ok()?))).collect()
    }

    pub(super) fn call(&self, peer: u16, request: &Request) -> Option<Bytes> {
        let body = codec::to_bytes(request).into();
        self.peers.get()?.call(&[peer], Topic::History, body).pop().map(|(_, response)| response)
    }

    /// Returns why a block is absent if no peer supplies it. Returns that as an error if there is
    /// no point in asking.
    pub(super) fn check_available(&self, height: u64) -> Result<Absence, Absence> {
        let view = self.view.lock();
        let absence = match () {
            () if height < view.census.expired_below => Absence::Pruned,
            () if view.census.lost.contains(height) => Absence::Lost,
            () => return Ok(Absence::Unreachable),
        };
        if view.peers.values().any(|it| it.contains(height)) { Ok(absence) } else { Err(absence) }
    }

    /// Fetches and verifies at least one block from the start of `heights`.
    pub(super) fn fetch(&self, heights: Range<u64>) -> Result<Vec<CertifiedEntry>, Absence> {
        let absence = self.check_available(heights.start)?;
        let (height, view) = (heights.start, self.view.lock());
        // The statuses may be out of date, so the other members are asked too.
        let rank = |(peer, held): (&u16, &Heights)| {
            (view.failing.contains(peer), !held.contains(height), *peer)
        };
        let mut order: Vec<_> = view.peers.iter().map(rank).collect();
        drop(view);
        order.sort_unstable();
        for (_, _, peer) in order {
            let page = self.call(peer, &Request::Blocks(heights.clone()));
            let is_small = page.as_ref().is_some_and(|page| page.len() < PAGE_BYTES_TARGET / 2);
            match page.map(|page| self.verify_page(&heights, &page)) {
                Some(Ok(blocks)) if blocks.is_empty() => continue,
                Some(Ok(blocks)) => {
                    self.view.lock().failing.remove(&peer);
                    // A peer could stall a long copy by sending a little at a time.
                    let next = height + blocks.len() as u64;
                    let mut view = self.view.lock();
                    let has_more = heights.contains(&next)
                        && view.peers.get(&peer).is_some_and(|it| it.contains(next));
                    view.failing.extend(
                        (has_more && is_small && blocks.len() < PAGE_ITEMS_MAX).then_some(peer),
                    );
                    return Ok(blocks);
                }
                Some(Err(error)) => {
                    let reason = format!("sent a wrong block from height {height} on: {error}");
                    self.peers.get().inspect(|peers| peers.suspect(peer, reason));
                }
                None => {}
            }
            self.view.lock().failing.insert(peer);
        }
        Err(absence)
    }

    fn verify_page(
        &self,
        heights: &Range<u64>,
        page: &[u8],
    ) -> Result<Vec<CertifiedEntry>, InvalidBlock> {
        let items = decode_page(page).ok_or_else(|| invalid("page", "is malformed"))?;
        let blocks = heights.clone().zip(items).map(|(at, item)| CertifiedEntry::decode(at, item));
        let mut blocks = blocks.collect::<Result<Vec<_>, _>>()?;
        // The peer is not to blame for an epoch that this member has yet to learn.
        let known = self.memberships().light_client.epoch();
        blocks
            .truncate(blocks.iter().take_while(|it| it.signed.certificate.epoch <= known).count());
        self.verify(&blocks)?;
        Ok(blocks)
    }

    /// Verifies consecutive blocks against their certificates and this member's header hashes.
    ///
    /// # Errors
    /// Returns what is wrong with the first one that fails.
    pub fn verify(&self, blocks: &[CertifiedEntry]) -> Result<(), InvalidBlock> {
        let Some(first) = blocks.first().map(|block| block.entry.index()) else { return Ok(()) };
        let (own, known) =
            ((self.header_hashes)(first..first + blocks.len() as u64), self.memberships());
        for (at, block) in blocks.iter().enumerate() {
            let is_own = match own.get(at).filter(|_| own.len() == blocks.len()) {
                Some(own) => Some(*own == block.signed.header.hash().0),
                None => self.is_own(&block.signed),
            };
            if is_own == Some(false) {
                return Err(invalid("header", "belongs to another history"));
            }
            block.verify(&known.light_client)?;
        }
        Ok(())
    }
}
