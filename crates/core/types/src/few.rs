//! Lists that nearly always have one or two items: the operations, signatures, spent states and
//! rows of a payment. They stand in what holds them, so a payment asks the allocator for nothing
//! (mission M23). Bytes and JSON are those of a `Vec`.

use borsh::io::{Read, Result as IoResult, Write};
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::{Array, SmallVec};
use std::fmt;
use std::ops::{Deref, DerefMut};

/// A list with room for the array `A` inside; longer ones are on the heap. Made by `collect()`, or
/// by `into()` from a `Vec`.
pub struct Few<A: Array>(SmallVec<A>);

impl<A: Array> Few<A> {
    /// An empty list with room for `count` items.
    #[must_use]
    pub fn with_capacity(count: usize) -> Self {
        Self(SmallVec::with_capacity(count))
    }
}

impl<A: Array> Default for Few<A> {
    fn default() -> Self {
        Self(SmallVec::new())
    }
}

impl<A: Array<Item: Clone>> Clone for Few<A> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<A: Array<Item: fmt::Debug>> fmt::Debug for Few<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<A: Array<Item: PartialEq>, L: AsRef<[A::Item]>> PartialEq<L> for Few<A> {
    fn eq(&self, other: &L) -> bool {
        self.as_slice() == other.as_ref()
    }
}

impl<A: Array<Item: Eq>> Eq for Few<A> {}

impl<A: Array> AsRef<[A::Item]> for Few<A> {
    fn as_ref(&self) -> &[A::Item] {
        self
    }
}

impl<A: Array> Deref for Few<A> {
    type Target = SmallVec<A>;

    fn deref(&self) -> &SmallVec<A> {
        &self.0
    }
}

impl<A: Array> DerefMut for Few<A> {
    fn deref_mut(&mut self) -> &mut SmallVec<A> {
        &mut self.0
    }
}

impl<A: Array> From<Vec<A::Item>> for Few<A> {
    fn from(items: Vec<A::Item>) -> Self {
        Self(items.into())
    }
}

impl<A: Array> From<Few<A>> for Vec<A::Item> {
    fn from(items: Few<A>) -> Self {
        items.0.into_vec()
    }
}

impl<A: Array> FromIterator<A::Item> for Few<A> {
    fn from_iter<I: IntoIterator<Item = A::Item>>(items: I) -> Self {
        Self(items.into_iter().collect())
    }
}

impl<A: Array> IntoIterator for Few<A> {
    type Item = A::Item;
    type IntoIter = smallvec::IntoIter<A>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, A: Array> IntoIterator for &'a Few<A> {
    type Item = &'a A::Item;
    type IntoIter = std::slice::Iter<'a, A::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<'a, A: Array> IntoIterator for &'a mut Few<A> {
    type Item = &'a mut A::Item;
    type IntoIter = std::slice::IterMut<'a, A::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter_mut()
    }
}

impl<A: Array<Item: BorshSerialize>> BorshSerialize for Few<A> {
    fn serialize<W: Write>(&self, writer: &mut W) -> IoResult<()> {
        BorshSerialize::serialize(self.as_slice(), writer)
    }
}

impl<A: Array<Item: BorshDeserialize>> BorshDeserialize for Few<A> {
    fn deserialize_reader<R: Read>(reader: &mut R) -> IoResult<Self> {
        // Room is taken for what is there, not for what the count claims.
        let mut items = Self::default();
        for _ in 0..u32::deserialize_reader(reader)? {
            items.push(BorshDeserialize::deserialize_reader(reader)?);
        }
        Ok(items)
    }
}

impl<A: Array<Item: Serialize>> Serialize for Few<A> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Serialize::serialize(self.as_slice(), to)
    }
}

impl<'de, A: Array<Item: Deserialize<'de>>> Deserialize<'de> for Few<A> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        <Vec<A::Item> as Deserialize>::deserialize(from).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::Few;
    use crate::codec;
    use proptest::prelude::*;

    type Two = Few<[u16; 2]>;

    proptest! {
        #[test]
        fn it_is_written_and_read_as_a_vec(items in prop::collection::vec(any::<u16>(), 0..6)) {
            let few = Two::from(items.clone());
            let (bytes, json) = (codec::to_bytes(&items), serde_json::to_string(&items).unwrap());
            prop_assert_eq!(&codec::to_bytes(&few), &bytes);
            prop_assert_eq!(&serde_json::to_string(&few).unwrap(), &json);
            prop_assert_eq!(&serde_json::from_str::<Two>(&json).unwrap(), &items);
            for end in 0..=bytes.len() {
                let read = codec::from_bytes::<Two>(&bytes[..end]).map(Vec::from);
                prop_assert_eq!(read, codec::from_bytes::<Vec<u16>>(&bytes[..end]));
            }
        }
    }
}
