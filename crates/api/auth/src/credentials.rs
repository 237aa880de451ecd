//! Credentials and their scopes, and the file that holds them.
//!
//! # Invariants
//! - Names and fingerprints are unique. A revoked credential stays in the file, so its name always
//!   means the same client in the logs.

use crate::AuthError;
use crate::files::{FILE_BYTES_MAX, read_private, write_private};
use crate::principal::PHONE_NAME;
use crate::{ApiKey, AuthDir};
use kanjo_types::{Hash, UserId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

/// Maximum length of a credential's name, in bytes.
const NAME_BYTES_MAX: usize = 64;
/// Maximum number of users of one credential. A proxy passes them on in a header.
pub(crate) const USERS_MAX: usize = 256;
/// Maximum number of zones of one credential.
const ZONES_MAX: usize = 16;
/// The prefix of the names of a node's own keys.
pub(crate) const LOCAL_PREFIX: &str = "local-";

/// A kind of access.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scope {
    /// Submit signed transactions.
    Submit,
    /// Read what concerns the credential's users.
    ReadOwn,
    /// Read every built-in table, and the user tables that PUBLIC or the credential's users may
    /// select from.
    ReadAll,
    /// Read everything, including raw blocks and the rows of every user table.
    Replicate,
    /// Read metrics.
    Monitor,
    /// Administer a node.
    Administer,
    /// Make requests on behalf of other clients.
    Proxy,
    /// At a Wallets Manager: move money out of its treasury or to a wallet that it does not hold,
    /// and top up and withdraw.
    Fund,
}

impl Scope {
    /// Every scope.
    pub const ALL: [Self; 8] = [
        Self::Submit,
        Self::ReadOwn,
        Self::ReadAll,
        Self::Replicate,
        Self::Monitor,
        Self::Administer,
        Self::Proxy,
        Self::Fund,
    ];

    /// Returns the scope's name, such as `read-own`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Submit => "submit",
            Self::ReadOwn => "read-own",
            Self::ReadAll => "read-all",
            Self::Replicate => "replicate",
            Self::Monitor => "monitor",
            Self::Administer => "administer",
            Self::Proxy => "proxy",
            Self::Fund => "fund",
        }
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

impl std::str::FromStr for Scope {
    type Err = AuthError;

    fn from_str(text: &str) -> Result<Self, AuthError> {
        let found = Self::ALL.into_iter().find(|scope| scope.name() == text);
        found.ok_or_else(|| AuthError::UnknownScope(text.to_owned()))
    }
}

/// A set of scopes. `replicate` includes `read-all`, which includes `read-own`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "Vec<Scope>", into = "Vec<Scope>")]
pub struct Scopes(u8);

impl Scopes {
    /// The scopes of a member or a gateway.
    #[must_use]
    pub fn service() -> Self {
        Self::of(&[Scope::Submit, Scope::Replicate, Scope::Proxy])
    }

    /// Returns the set of `scopes` and of those that they include.
    #[must_use]
    pub fn of(scopes: &[Scope]) -> Self {
        let bits = |scope: &Scope| match scope {
            Scope::Replicate => scope.bit() | Scope::ReadAll.bit() | Scope::ReadOwn.bit(),
            Scope::ReadAll => scope.bit() | Scope::ReadOwn.bit(),
            _ => scope.bit(),
        };
        Self(scopes.iter().map(bits).fold(0, |all, bits| all | bits))
    }

    /// Returns whether the set contains `scope`.
    #[must_use]
    pub fn has(self, scope: Scope) -> bool {
        self.0 & scope.bit() != 0
    }

    /// Returns the scopes that a proxy with these scopes can pass on for a client with `client`.
    pub(crate) fn passed_on(self, client: Self) -> Self {
        Self(self.0 & client.0 & !(Scope::Administer.bit() | Scope::Proxy.bit()))
    }
}

impl From<Vec<Scope>> for Scopes {
    fn from(scopes: Vec<Scope>) -> Self {
        Self::of(&scopes)
    }
}

/// Lists the scopes, without those that another one includes.
impl From<Scopes> for Vec<Scope> {
    fn from(scopes: Scopes) -> Self {
        let is_listed = |scope: &Scope| match scope {
            Scope::ReadOwn if scopes.has(Scope::ReadAll) => false,
            Scope::ReadAll if scopes.has(Scope::Replicate) => false,
            _ => scopes.has(*scope),
        };
        Scope::ALL.into_iter().filter(is_listed).collect()
    }
}

impl fmt::Display for Scopes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = Vec::from(*self).into_iter().map(Scope::name).collect();
        f.write_str(&names.join(","))
    }
}

/// The hash by which a server recognises a credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fingerprint {
    /// The SHA-256 of an API key's text.
    KeySha256(Hash),
    /// The SHA-256 of a client certificate in DER.
    CertificateSha256(Hash),
}

/// A client's identity and rights.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credential {
    /// The name under which the client appears in logs and limits.
    pub name: String,
    /// The hash of its key or certificate.
    pub fingerprint: Fingerprint,
    /// The granted scopes.
    pub scopes: Scopes,
    /// The ledger users for whom it reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<UserId>,
    /// The names of the zones whose packets, bindings and zone wallets it reads.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<String>,
    /// Time of creation, in milliseconds since 1970-01-01 UTC.
    pub created_ms: u64,
    /// Time from which it is refused, if it expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// Time at which it was revoked, if it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked_ms: Option<u64>,
}

/// Returns the client to which a credential belongs: its name up to the first `@`. Idempotency keys
/// and limits belong to the client, so both outlast the rotation from `shop` to `shop@2`.
#[must_use]
pub fn client_of(credential: &str) -> &str {
    credential.split_once('@').map_or(credential, |(client, _)| client)
}

/// Returns whether `name` is safe to print and to use as a file name.
pub(crate) fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
    let starts_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    starts_well && name.len() <= NAME_BYTES_MAX && name.bytes().all(is_allowed)
}

/// Returns whether a credential can have these zones.
pub(crate) fn are_zones(zones: &[String]) -> bool {
    zones.len() <= ZONES_MAX && zones.iter().all(|zone| is_name(zone))
}

impl Credential {
    /// Returns a credential without users or expiry that is created now.
    #[must_use]
    pub fn new(name: &str, fingerprint: Fingerprint, scopes: Scopes) -> Self {
        let (name, users, created_ms) = (name.to_owned(), Vec::new(), crate::now_ms());
        let (zones, expires_ms, revoked_ms) = (Vec::new(), None, None);
        Self { name, fingerprint, scopes, users, zones, created_ms, expires_ms, revoked_ms }
    }

    /// Returns `active`, `expired` or `revoked`, at the time `now_ms`.
    #[must_use]
    pub fn status(&self, now_ms: u64) -> &'static str {
        match (self.revoked_ms, self.expires_ms) {
            (Some(_), _) => "revoked",
            (None, Some(expires_ms)) if expires_ms <= now_ms => "expired",
            _ => "active",
        }
    }

    fn invalid(&self, problem: &'static str) -> AuthError {
        let name = self.name.chars().take(NAME_BYTES_MAX).collect();
        AuthError::Credential { name, problem }
    }

    fn check(&self) -> Result<(), AuthError> {
        let reads_own = self.scopes.has(Scope::ReadOwn) && !self.scopes.has(Scope::ReadAll);
        Err(self.invalid(if !is_name(&self.name) {
            "a name has 1 to 64 letters, digits, '-', '_', '.' and '@', and starts with a letter \
             or digit"
        } else if self.name.starts_with(LOCAL_PREFIX) {
            "names that start with 'local-' are reserved for a node's own keys"
        } else if client_of(&self.name) == PHONE_NAME {
            "the name 'passkey' is reserved for phones"
        } else if self.scopes.0 == 0 {
            "it needs at least one scope"
        } else if reads_own && self.users.is_empty() && self.zones.is_empty() {
            "the scope read-own needs at least one user or zone"
        } else if !are_zones(&self.zones) {
            "it can have at most 16 zones, each given by its name"
        } else if self.users.len() > USERS_MAX {
            "it can have at most 256 users"
        } else {
            return Ok(());
        }))
    }
}

/// The contents of `credentials.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credentials {
    credentials: Vec<Credential>,
}

impl Credentials {
    /// Reads a credentials file. One that does not exist is empty.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the file is unreadable, invalid or accessible to other users.
    pub fn read(path: &Path) -> Result<Self, AuthError> {
        if !path.try_exists().map_err(AuthError::io(path))? {
            return Ok(Self::default());
        }
        Self::parse(&read_private(path)?).map_err(|error| AuthError::content(path, error))
    }

    /// Parses and validates the text of a credentials file.
    ///
    /// # Errors
    /// Returns the first problem found.
    pub fn parse(json: &[u8]) -> Result<Self, serde_json::Error> {
        let parsed: Self = serde_json::from_slice(json)?;
        parsed.check().map_err(serde::de::Error::custom)?;
        Ok(parsed)
    }

    /// Replaces a credentials file atomically.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the file cannot be written, or would be too large to be read.
    pub fn write(&self, path: &Path) -> Result<(), AuthError> {
        let json = serde_json::to_string_pretty(self);
        let json = json.map_err(|error| AuthError::content(path, error))? + "\n";
        if json.len() as u64 > FILE_BYTES_MAX {
            return Err(AuthError::content(path, "too many credentials; remove revoked ones"));
        }
        write_private(path, json.as_bytes())
    }

    fn check(&self) -> Result<(), AuthError> {
        let (mut names, mut fingerprints) = (BTreeSet::new(), BTreeSet::new());
        for credential in &self.credentials {
            credential.check()?;
            if !names.insert(&credential.name) {
                return Err(credential.invalid("the name is taken, and names are never reused"));
            }
            if !fingerprints.insert(credential.fingerprint) {
                return Err(credential.invalid("another credential has this key or certificate"));
            }
        }
        Ok(())
    }

    /// Returns all credentials in order of creation, including revoked ones.
    #[must_use]
    pub fn all(&self) -> &[Credential] {
        &self.credentials
    }

    /// Returns the credential with this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Credential> {
        self.credentials.iter().find(|credential| credential.name == name)
    }

    /// Returns whether there is, or has been, a credential other than a member's or a gateway's.
    /// A server then refuses anonymous requests on loopback too.
    #[must_use]
    pub fn has_clients(&self) -> bool {
        self.credentials.iter().any(|credential| !credential.scopes.has(Scope::Proxy))
    }

    /// Adds a credential.
    ///
    /// # Errors
    /// Returns [`AuthError::Credential`] if it is invalid, or its name or secret is in use.
    pub fn add(&mut self, credential: Credential) -> Result<(), AuthError> {
        self.credentials.push(credential);
        self.check().inspect_err(|_| drop(self.credentials.pop()))
    }

    /// Revokes a credential, unless it is revoked already. Returns whether it exists.
    pub fn revoke(&mut self, name: &str, now_ms: u64) -> bool {
        let found = self.credentials.iter_mut().find(|credential| credential.name == name);
        found.map(|credential| credential.revoked_ms.get_or_insert(now_ms)).is_some()
    }
}

/// Adds a credential to the server in `dir`, and returns its new key.
///
/// # Errors
/// Returns [`AuthError`] if the name is invalid or taken, or the file cannot be written.
pub fn add_credential(dir: &Path, name: &str, scopes: &[Scope]) -> Result<ApiKey, AuthError> {
    let (path, key) = (AuthDir::of(dir).credentials(), ApiKey::generate()?);
    let mut credentials = Credentials::read(&path)?;
    credentials.add(Credential::new(name, key.fingerprint(), Scopes::of(scopes)))?;
    credentials.write(&path).map(|()| key)
}
