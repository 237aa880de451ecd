//! Protocol versions: the formats and rules under which blocks are executed.
//!
//! ```text
//!  each member announces the newest version ──▶ governors activate it ──▶ the blocks above that
//!  that its binary supports (a notice)          (a membership change)     one follow it
//! ```
//! The active version is a field of the [membership](crate::Membership), so it is certified, and
//! the same for everyone who executes a block. `spec/protocol.md` is the specification.
//!
//! # Invariants
//! - A build supports every version from [`FIRST`] to its newest, so old blocks verify for ever.
//! - A rule depends on the active version, never on [`newest`]: two builds that support a version
//!   give the same results under it.
//! - The block that activates a version still follows the previous one. An older build can
//!   therefore execute that block, and stops before the next.

/// The version of release 0.1.0.
pub const FIRST: u8 = 1;
/// The version from which a wallet's bank needs that bank's consent, a change of guardians waits,
/// spent states and banks' supplies are hidden, one signature can stand for a batch, and a token
/// can be on several ledgers.
pub const SECOND: u8 = 2;
/// The newest version that a release has. The formats and rules of later ones may change in place.
pub const RELEASED: u8 = 1;
/// The newest version of this build, at which a new ledger starts.
pub const NEWEST: u8 = SECOND;
/// A version for testing upgrades, which no release will have. A debug build supports it if the
/// environment variable [`TEST_VARIABLE`] is set; a release build never does.
///
/// It changes one format and one rule: a transaction may have this version, and a binary can be
/// allowed only with a note.
pub const TEST: u8 = u8::MAX;
/// The environment variable that makes a debug build support [`TEST`].
pub const TEST_VARIABLE: &str = "KANJO_TEST_PROTOCOL";

/// A ledger has activated a protocol version that this build does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "this ledger has activated protocol version {0}, but kanjo {release} supports versions up to \
        {NEWEST}; install a newer release. Nothing is wrong with the data",
    release = env!("CARGO_PKG_VERSION")
)]
pub struct UnsupportedProtocol(pub u8);

/// Returns the newest version that this build supports.
#[must_use]
pub fn newest() -> u8 {
    #[cfg(debug_assertions)]
    {
        static IS_TEST: std::sync::LazyLock<bool> =
            std::sync::LazyLock::new(|| std::env::var_os(TEST_VARIABLE).is_some());
        if *IS_TEST {
            return TEST;
        }
    }
    NEWEST
}

/// Checks that this build supports `version`.
///
/// # Errors
/// Returns [`UnsupportedProtocol`] if it does not.
pub fn check(version: u8) -> Result<(), UnsupportedProtocol> {
    if (FIRST..=NEWEST).contains(&version) || version == newest() {
        return Ok(());
    }
    Err(UnsupportedProtocol(version))
}
