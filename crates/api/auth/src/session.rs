//! Passkey sessions: bearer tokens with which a phone that has no API key reads its user's rows.
//! `spec/format-passkeys.md` specifies the token.
//!
//! A token is itself the signed statement "let me in until this time". No server issues or stores
//! one, so it is valid at every node and gateway, and across restarts. A [`crate::Gate`] only
//! decodes it. A node verifies it, within the limits of the address that it comes from.
//!
//! # Invariants
//! - The challenge has a domain tag of its own, so a token never signs a transaction.
//! - Until a node has verified the token, its principal has no user.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::hash::{self, TAG_SIGN_IN};
use kanjo_types::{ChainId, Hash, KeySignature, PublicKey, UserId, codec};
use sha2::{Digest as _, Sha256};

/// The longest time for which a session can be valid, in milliseconds.
pub const SESSION_LIFETIME_MAX_MS: u64 = 3_600_000;
/// The one route that a phone may call before it has a session.
pub const SIGN_IN_PATH: &str = "/v1/sign-in";
/// The route that registers the user of a session.
pub const SIGN_UP_PATH: &str = "/v1/sign-up";
/// The route by which a server has a session verified, with `HEAD`. A node answers it even
/// without a quorum.
pub const SESSION_CHECK_PATH: &str = "/v1/genesis";

pub(crate) const PREFIX: &str = "kanjo_ps_";
/// Maximum length of a token, in bytes: enough for the largest assertion.
const TOKEN_BYTES_MAX: usize = 2_048;

/// What a session may read: its own rows, tokens and proofs. Streams are left out, because they
/// would outlive the removal of a key.
const READABLE: [&str; 11] = [
    "genesis",
    "tokens",
    "users",
    "wallets",
    "transactions",
    "payments",
    "holds",
    "payment-requests",
    "records",
    "proofs",
    "sign-in",
];

/// Returns whether a session may make this request.
pub(crate) fn permits(method: &http::Method, path: &str) -> bool {
    if method == http::Method::POST {
        return matches!(path, "/v1/transactions" | "/v1/dry-runs" | SIGN_UP_PATH);
    }
    path.split('/').nth(2).is_some_and(|resource| READABLE.contains(&resource))
}

/// The content of a token, which may be forged or expired.
#[derive(Clone, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Session {
    /// The user. It is not signed, because a browser learns it only from the assertion.
    pub user: UserId,
    /// The time from which the token is refused, in milliseconds since 1970-01-01 UTC.
    pub expires_ms: u64,
    /// A passkey's signature of [`Session::challenge`]. Its key index is 0.
    pub signature: KeySignature,
}

impl Session {
    /// Returns the digest that the passkey signs.
    #[must_use]
    pub fn challenge(chain: ChainId, expires_ms: u64) -> Hash {
        hash::digest_of(TAG_SIGN_IN, &(chain, expires_ms))
    }

    /// Returns the passkey that claims to have signed.
    #[must_use]
    pub fn key(&self) -> Option<PublicKey> {
        self.signature.assertion.as_ref()?.key()
    }

    /// Returns whether the signature is valid. The caller checks that the key is the user's.
    #[must_use]
    pub fn verify(&self, chain: ChainId) -> bool {
        let challenge = Self::challenge(chain, self.expires_ms);
        self.key().is_some_and(|key| self.signature.verify(&key, &challenge))
    }

    /// Returns the bearer token.
    #[must_use]
    pub fn token(&self) -> String {
        [PREFIX, &URL_SAFE_NO_PAD.encode(codec::to_bytes(self))].concat()
    }

    /// Decodes a token. Returns `None` if it is malformed, expired or valid for too long.
    #[must_use]
    pub fn parse(token: &str) -> Option<Self> {
        let encoded = token.strip_prefix(PREFIX).filter(|_| token.len() <= TOKEN_BYTES_MAX)?;
        let session: Self = codec::from_bytes(&URL_SAFE_NO_PAD.decode(encoded).ok()?).ok()?;
        let left_ms = session.expires_ms.saturating_sub(crate::now_ms());
        let is_valid =
            (1..=SESSION_LIFETIME_MAX_MS).contains(&left_ms) && session.signature.key == 0;
        is_valid.then_some(session)
    }
}

/// The token of a phone, which is empty before it has signed in. Its `Debug` form hides it.
#[derive(Clone, Default, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub(crate) struct Token(pub String);

impl Token {
    /// Returns the user that the token names and its digest, without decoding the rest.
    pub(crate) fn claim(&self) -> Option<(UserId, [u8; 32])> {
        // The shortest run of whole base64 groups that holds a user id.
        let start = URL_SAFE_NO_PAD.decode(self.0.strip_prefix(PREFIX)?.get(..24)?).ok()?;
        Some((UserId(*start.first_chunk()?), Sha256::digest(&self.0).into()))
    }
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token(hidden)")
    }
}
