//! The format versions of the client's JSON files and of a node.

use kanjo_types::genesis::{GENESIS_VERSION, UnsupportedGenesis};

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

/// Checks the genesis version in a node's status, whose other fields may differ between builds.
/// Text that is no status passes, and is left to the parser.
pub(crate) fn check_status(json: &[u8]) -> Result<(), UnsupportedGenesis> {
    let status: serde_json::Value = serde_json::from_slice(json).unwrap_or_default();
    let version = match status.get("genesis_version") {
        Some(version) => version.as_u64().and_then(|it| u8::try_from(it).ok()),
        // The first version was not reported.
        None => status.get("header_hash").map(|_| 1),
    };
    match version {
        Some(GENESIS_VERSION) | None => Ok(()),
        Some(version) => Err(UnsupportedGenesis { version }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_of_another_build_is_refused() {
        let refused = |json: &str| check_status(json.as_bytes()).err().map(|error| error.version);
        assert_eq!(refused(r#"{"header_hash": "00"}"#), Some(1));
        assert_eq!(refused(r#"{"genesis_version": 200}"#), Some(200));
        assert_eq!(refused(&format!(r#"{{"genesis_version": {GENESIS_VERSION}}}"#)), None);
        assert_eq!(refused(r#"{"another": "service"}"#), None);
    }
}
