//! The format versions of the client's JSON files.

/// Returns the `version` of a JSON object, unless it is the `supported` one or is missing. This
/// reads no other field, because a later version may have fields that this one refuses.
pub(crate) fn other_version(json: &[u8], supported: u8) -> Option<u64> {
    #[derive(serde::Deserialize)]
    struct Head {
        version: u64,
    }
    let Head { version } = serde_json::from_slice(json).ok()?;
    (version != u64::from(supported)).then_some(version)
}
