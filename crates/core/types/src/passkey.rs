//! WebAuthn assertions: how a passkey signs a 32-byte digest. `spec/format-passkeys.md` specifies
//! the rules.
//!
//! An authenticator never signs a message directly. It signs its own data and the hash of the
//! browser's client data, which names the digest as its challenge. [`Assertion::check`] validates
//! both and reduces the assertion to an ordinary P-256 signature check.
//!
//! # Invariants
//! - A [`PublicKey::Passkey`] commits to a point and a relying party. Being a digest, it is no
//!   larger than other keys, so passkeys do not enlarge the rows of users.
//! - Every byte of an assertion is signed or committed to, so a third party cannot alter one.
//! - Client data is compared byte by byte (the limited verification algorithm of WebAuthn, section
//!   5.8.1.2). No JSON parser takes part in consensus.

use crate::access::{KeySignature, PublicKey};
use crate::hash::{self, Hash, TAG_PASSKEY};
use crate::signature::{SecretKey, SignatureCheck};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// Maximum length of authenticator data, in bytes.
pub const AUTHENTICATOR_DATA_BYTES_MAX: usize = 256;
/// Maximum length of client data, in bytes.
pub const CLIENT_DATA_BYTES_MAX: usize = 1_024;

const USER_PRESENT: u8 = 0x01;
const USER_VERIFIED: u8 = 0x04;
const BACKUP_ELIGIBLE: u8 = 0x08;
const BACKED_UP: u8 = 0x10;
const ATTESTED: u8 = 0x40;
const EXTENSIONS: u8 = 0x80;

/// What must not follow the origin, because a JSON parser could read it as a second type, challenge
/// or origin.
const REPEATS: [&str; 4] = [r#""type""#, r#""challenge""#, r#""origin""#, r"\u"];
/// What must not follow `"crossOrigin":false`, or the origin if that is absent.
const FRAME_MEMBERS: [&str; 2] = [r#""crossOrigin""#, r#""topOrigin""#];

/// What a passkey has signed, and its public key.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Assertion {
    /// The credential's P-256 key, as a compressed SEC1 point. JSON form: 66 hexadecimal digits.
    #[serde(with = "hex::serde")]
    pub point: [u8; 33],
    /// The authenticator data: 37 … 256 bytes. JSON form: hexadecimal.
    #[serde(with = "hex::serde")]
    pub authenticator_data: Vec<u8>,
    /// The client data, exactly as the browser serialised it: at most 1,024 bytes. JSON form:
    /// hexadecimal.
    #[serde(with = "hex::serde")]
    pub client_data: Vec<u8>,
}

/// Why an assertion is refused, in the order of the checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum AssertionError {
    /// A passkey has no assertion, or another kind of key has one.
    #[error("a passkey needs an assertion, and no other key may have one")]
    KeyKind,
    /// The authenticator data is too short or too long, or contradicts its flags.
    #[error("the authenticator data is malformed or exceeds 256 bytes")]
    AuthenticatorData,
    /// The key does not commit to the assertion's point and relying party.
    #[error("made by another passkey or for another relying party")]
    WrongKey,
    /// The flag for user presence or user verification is clear.
    #[error("the authenticator did not verify the user; request userVerification: required")]
    UserNotVerified,
    /// The client data is too long, not of type `webauthn.get`, or not serialised as WebAuthn says.
    #[error("the client data is malformed, exceeds 1,024 bytes or is not of type webauthn.get")]
    ClientData,
    /// The challenge is not the digest to be signed.
    #[error("the challenge is not the transaction id")]
    Challenge,
    /// The origin is insecure, or its host is not the relying party.
    #[error("the origin must be https://RELYING_PARTY, or http://localhost")]
    Origin,
    /// The page was embedded in a page of another origin.
    #[error("made in a cross-origin frame")]
    CrossOrigin,
}

/// Returns the key of the credential with this point, for the relying party with this id, such as
/// `wallet.example.com`.
#[must_use]
pub fn key(point: &[u8; 33], relying_party: &str) -> PublicKey {
    commit(point, &sha256(&[relying_party.as_bytes()]).0)
}

fn commit(point: &[u8; 33], relying_party_hash: &[u8; 32]) -> PublicKey {
    PublicKey::Passkey(hash::digest(TAG_PASSKEY, &[point, relying_party_hash]).0)
}

/// WebAuthn's hashes have no domain tag.
fn sha256(parts: &[&[u8]]) -> Hash {
    Hash(kanjo_sha256::digest(&[], parts))
}

impl Assertion {
    /// Validates everything but the signature, and returns the P-256 check that remains.
    ///
    /// # Errors
    /// Returns the first violated rule.
    pub fn check(
        &self,
        key: &PublicKey,
        challenge: &Hash,
        signature: &[u8; 64],
    ) -> Result<SignatureCheck, AssertionError> {
        if !matches!(key, PublicKey::Passkey(_)) {
            return Err(AssertionError::KeyKind);
        }
        let (relying_party_hash, flags) = self.header().ok_or(AssertionError::AuthenticatorData)?;
        if commit(&self.point, relying_party_hash) != *key {
            return Err(AssertionError::WrongKey);
        }
        if flags & USER_PRESENT == 0 || flags & USER_VERIFIED == 0 {
            return Err(AssertionError::UserNotVerified);
        }
        self.check_client_data(challenge, relying_party_hash)?;
        let key = PublicKey::P256(self.point);
        Ok(SignatureCheck { key, digest: self.digest(), signature: *signature })
    }

    /// Returns the key that the assertion claims to be of, or `None` if it is malformed.
    #[must_use]
    pub fn key(&self) -> Option<PublicKey> {
        self.header().map(|(relying_party_hash, _)| commit(&self.point, relying_party_hash))
    }

    /// Returns the digest that the authenticator signs.
    #[must_use]
    pub fn digest(&self) -> Hash {
        sha256(&[&self.authenticator_data, &sha256(&[&self.client_data]).0])
    }

    /// Returns the hash of the relying party's id and the flags. The signature counter is ignored:
    /// synchronised passkeys have none, and transaction ids already prevent replays.
    fn header(&self) -> Option<(&[u8; 32], u8)> {
        let (relying_party_hash, rest) = self.authenticator_data.split_first_chunk()?;
        let (&[flags, ..], extensions) = rest.split_first_chunk::<5>()?;
        let is_consistent = self.authenticator_data.len() <= AUTHENTICATOR_DATA_BYTES_MAX
            && flags & ATTESTED == 0
            && (flags & EXTENSIONS == 0) == extensions.is_empty()
            && flags & (BACKUP_ELIGIBLE | BACKED_UP) != BACKED_UP;
        is_consistent.then_some((relying_party_hash, flags))
    }

    fn check_client_data(
        &self,
        challenge: &Hash,
        relying_party_hash: &[u8; 32],
    ) -> Result<(), AssertionError> {
        let (named, origin, rest) = self.client_fields().ok_or(AssertionError::ClientData)?;
        if named != URL_SAFE_NO_PAD.encode(challenge.0) {
            return Err(AssertionError::Challenge);
        }
        // Subdomains are refused, although browsers allow them: one may host others' scripts.
        if secure_host(origin)
            .is_none_or(|host| sha256(&[host.as_bytes()]).0 != *relying_party_hash)
        {
            return Err(AssertionError::Origin);
        }
        // Safari and Android omit `crossOrigin` when it is false. Browsers may add members.
        let more = rest.strip_prefix(r#","crossOrigin":false"#).unwrap_or(rest);
        let is_same_origin = (more == "}" || more.starts_with(','))
            && !FRAME_MEMBERS.iter().any(|member| more.contains(member));
        if is_same_origin { Ok(()) } else { Err(AssertionError::CrossOrigin) }
    }

    /// Returns the challenge, the origin and what follows the origin.
    fn client_fields(&self) -> Option<(&str, &str, &str)> {
        if self.client_data.len() > CLIENT_DATA_BYTES_MAX || !self.client_data.ends_with(b"}") {
            return None;
        }
        let text = std::str::from_utf8(&self.client_data).ok()?;
        let rest = text.strip_prefix(r#"{"type":"webauthn.get","challenge":""#)?;
        let (challenge, rest) = rest.split_once('"')?;
        let (origin, rest) = rest.strip_prefix(r#","origin":""#)?.split_once('"')?;
        (!REPEATS.iter().any(|repeat| rest.contains(repeat))).then_some((challenge, origin, rest))
    }
}

/// Returns the host of `https://HOST[:PORT]` or `http://localhost[:PORT]`. Android escapes slashes.
fn secure_host(origin: &str) -> Option<&str> {
    let (scheme, authority) = origin.split_once("://").or_else(|| origin.split_once(r":\/\/"))?;
    let (host, port) = authority.split_once(':').unwrap_or((authority, "443"));
    let is_name = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
    let is_valid = (scheme == "https" || (scheme, host) == ("http", "localhost"))
        && !host.is_empty()
        && host.bytes().all(is_name)
        && (1..=5).contains(&port.len())
        && port.bytes().all(|byte| byte.is_ascii_digit());
    is_valid.then_some(host)
}

/// A passkey in software, for tests and tools. It claims a user verification that nobody made.
#[derive(Debug)]
pub struct SoftwarePasskey {
    secret: SecretKey,
    point: [u8; 33],
    relying_party: String,
}

impl SoftwarePasskey {
    /// Creates a passkey for `https://RELYING_PARTY`. Returns `None` unless `secret` is of P-256.
    #[must_use]
    pub fn new(secret: SecretKey, relying_party: &str) -> Option<Self> {
        let PublicKey::P256(point) = secret.public() else { return None };
        Some(Self { secret, point, relying_party: relying_party.to_owned() })
    }

    /// Returns the public key.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        key(&self.point, &self.relying_party)
    }

    /// Returns what a browser and an authenticator would produce for `challenge`.
    #[must_use]
    pub fn assertion(&self, challenge: &Hash) -> Assertion {
        let (host, challenge) = (&self.relying_party, URL_SAFE_NO_PAD.encode(challenge.0));
        let origin = format!(r#""origin":"https://{host}","crossOrigin":false"#);
        let client_data =
            format!(r#"{{"type":"webauthn.get","challenge":"{challenge}",{origin}}}"#);
        let flags_and_counter = [USER_PRESENT | USER_VERIFIED, 0, 0, 0, 0];
        let authenticator_data = [&sha256(&[host.as_bytes()]).0[..], &flags_and_counter].concat();
        Assertion { point: self.point, authenticator_data, client_data: client_data.into_bytes() }
    }

    /// Signs `assertion`, valid or not, as the key at `position`.
    #[must_use]
    pub fn sign(&self, position: u8, assertion: Assertion) -> KeySignature {
        let signature = self.secret.sign(&assertion.digest());
        KeySignature { key: position, assertion: Some(Box::new(assertion)), signature }
    }
}
