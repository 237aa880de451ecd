//! Incarnation numbers: detect that a member's directory is out of date because a copy of it has
//! run in its place.
//!
//! A copy notices that it is one from its watermark, but nothing in the original directory changes.
//! Each recovery therefore takes a new number, and waits until the members that it recovers from
//! have stored it. If the original is started again, every majority that it could join includes one
//! of those members, which reports the higher number.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::Hash;
use kanjo_types::hash::{Tag, digest};
use std::collections::BTreeMap;

const TAG_INCARNATION: Tag = Tag(b"kanjo/incarnat/1");

/// How often a member has recovered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Incarnation {
    /// The number, from 1.
    pub number: u64,
    /// Authenticates the number to the member itself, so that no peer can suspend it by lying.
    pub tag: Hash,
}

/// The newest known incarnation of each member that has ever recovered.
pub type Incarnations = BTreeMap<u16, Incarnation>;

impl Incarnation {
    pub(super) fn new(secret: &Hash, number: u64) -> Self {
        Self { number, tag: digest(TAG_INCARNATION, &[&secret.0, &number.to_le_bytes()]) }
    }
}
