//! Reads JSON written before the fields had their current names.
//!
//! Proof and genesis files outlive the software that wrote them, so their renamed fields and
//! variants have a `#[serde(alias)]`. Serde has no alias for an enum's tag: this module provides
//! the one that is needed. Only current names are ever written.

use crate::money::AdminAction;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;

/// Deserializes an [`AdminAction`] whose tag is `type` or, as it used to be, `act`.
pub(crate) fn action<'de, D: Deserializer<'de>>(from: D) -> Result<AdminAction, D::Error> {
    from.deserialize_map(ActionVisitor)
}

struct ActionVisitor;

impl<'de> Visitor<'de> for ActionVisitor {
    type Value = AdminAction;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an administrative action")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<AdminAction, A::Error> {
        <AdminAction as Deserialize>::deserialize(MapAccessDeserializer::new(RenameTag(map)))
    }
}

/// A map whose key `act` reads as `type`.
struct RenameTag<A>(A);

impl<'de, A: MapAccess<'de>> MapAccess<'de> for RenameTag<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        let Some(key) = self.0.next_key::<String>()? else { return Ok(None) };
        let key = if key == "act" { "type" } else { &key };
        seed.deserialize(key.into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.0.next_value_seed(seed)
    }
}
