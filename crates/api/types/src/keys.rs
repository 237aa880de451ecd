//! Operations on row keys that the node and the readers of its rows share.

use kanjo_types::record::RowKey;
use kanjo_types::{Hash, TokenId};

/// Returns the next higher key. The greatest wraps around.
#[must_use]
pub fn next_key(key: RowKey) -> RowKey {
    adjacent(key, u8::overflowing_add)
}

/// Returns the next lower key. The least wraps around.
#[must_use]
pub fn previous_key(key: RowKey) -> RowKey {
    adjacent(key, u8::overflowing_sub)
}

fn adjacent(key: RowKey, step: fn(u8, u8) -> (u8, bool)) -> RowKey {
    let mut bytes = key.0.0;
    for byte in bytes.iter_mut().rev() {
        let (stepped, has_carried) = step(*byte, 1);
        *byte = stepped;
        if !has_carried {
            break;
        }
    }
    RowKey(Hash(bytes))
}

/// Splits a key into the leading id and the token number that follows it.
#[must_use]
pub fn split_key(key: RowKey) -> ([u8; 16], TokenId) {
    let [id @ .., a, b, c, d] = key.0.0.first_chunk::<20>().copied().unwrap_or_default();
    (id, TokenId(u32::from_be_bytes([a, b, c, d])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_keys_carry_and_wrap_around() {
        assert_eq!(next_key(RowKey::MAX), RowKey::MIN);
        assert_eq!(previous_key(RowKey::MIN), RowKey::MAX);
        let key = RowKey::token(TokenId(7));
        assert!(RowKey::token(TokenId(6)) < previous_key(key) && previous_key(key) < key);
        assert_eq!(next_key(previous_key(key)), key);
    }
}
