//! Credentials and their scopes, and the set of them that servers replicate.
//!
//! The set is a state-based CRDT (Shapiro et al., 2011): [`Credentials::merge`] is commutative,
//! associative and idempotent. Servers that have seen the same copies therefore agree, in whatever
//! order they saw them, and an old file or backup cannot undo anything.
//!
//! # Invariants
//! - A credential is never removed and never gains a right, and a revocation is never lifted.
//! - Names are unique. If two servers have given one name to two keys, the older key keeps it.
//! - A credential whose creator is revoked is revoked too, unless that revocation spared it.

use crate::AuthError;
use crate::files::{FILE_BYTES_MAX, read_private_text, write_private};
use crate::principal::PHONE_NAME;
use crate::{ApiKey, AuthDir};
use kanjo_types::{Hash, UserId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The time for which a server trusts that its credentials file has not changed. Asking the kernel
/// for every request would cost as much as the rest of the access check.
pub const FILE_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum length of a credential's name, in bytes.
const NAME_BYTES_MAX: usize = 64;
/// Maximum number of users of one credential. A proxy passes them on in a header.
pub(crate) const USERS_MAX: usize = 256;
/// Maximum number of zones of one credential.
const ZONES_MAX: usize = 16;
/// Maximum number of members that hold one key, and of bytes in the name of each.
const MEMBERS_MAX: usize = 1024;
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
    /// Administer a node. At a Wallets Manager: order freezes and chargebacks, and manage API keys
    /// and webhooks.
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
    /// The SHA-256 of a [URL token](crate::url_token)'s text.
    UrlTokenSha256(Hash),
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
    /// Whether its revocation spares the credentials that it has created.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_created: bool,
    /// The name of the credential that created it through the API, if one did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_by: Option<String>,
    /// The names of the members that hold its key. The removal of any of them revokes it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub members: BTreeSet<String>,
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
        Self {
            name: name.to_owned(),
            fingerprint,
            scopes,
            users: Vec::new(),
            zones: Vec::new(),
            created_ms: crate::now_ms(),
            expires_ms: None,
            revoked_ms: None,
            keeps_created: false,
            created_by: None,
            members: BTreeSet::new(),
        }
    }

    /// Returns this credential, revoked at `now_ms` with all that it has created.
    #[must_use]
    pub fn revoked(&self, now_ms: u64) -> Self {
        self.with_revocation(Some(now_ms), false)
    }

    /// Adds a revocation. Of two, the earlier time counts, and the one that spares nothing.
    fn with_revocation(&self, revoked_ms: Option<u64>, keeps_created: bool) -> Self {
        let both = [(self.revoked_ms, self.keeps_created), (revoked_ms, keeps_created)];
        let revocations = || both.into_iter().filter_map(|(at, keeps)| Some((at?, keeps)));
        Self {
            revoked_ms: revocations().map(|(at, _)| at).min(),
            keeps_created: revocations().map(|(_, keeps)| keeps).min().unwrap_or(false),
            ..self.clone()
        }
    }

    /// Returns this credential with the revocation of `other`, if that has one.
    pub(crate) fn with_revocation_of(&self, other: &Self) -> Self {
        self.with_revocation(other.revoked_ms, other.keeps_created)
    }

    /// Combines two copies of one name into the one that has only the rights of both.
    #[must_use]
    pub fn join(&self, other: &Self) -> Self {
        let age = |it: &Self| (it.created_ms, it.fingerprint);
        match age(self).cmp(&age(other)) {
            std::cmp::Ordering::Less => self.with_revocation_of(other),
            std::cmp::Ordering::Greater => other.with_revocation_of(self),
            std::cmp::Ordering::Equal => Self {
                scopes: Scopes(self.scopes.0 & other.scopes.0),
                users: intersection(&self.users, &other.users),
                zones: intersection(&self.zones, &other.zones),
                expires_ms: self.expires_ms.into_iter().chain(other.expires_ms).min(),
                created_by: self.created_by.clone().max(other.created_by.clone()),
                members: self.members.union(&other.members).take(MEMBERS_MAX).cloned().collect(),
                ..self.with_revocation_of(other)
            },
        }
    }

    /// Returns its line of a credentials file.
    pub(crate) fn line(&self) -> Arc<str> {
        serde_json::to_string(self).unwrap_or_default().into()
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

    /// Checks what must hold for a credential from any source.
    pub(crate) fn check(&self) -> Result<(), AuthError> {
        let are_members = self.members.len() <= MEMBERS_MAX
            && self.members.iter().all(|name| name.len() <= MEMBERS_MAX);
        let exceeds_url_token = matches!(self.fingerprint, Fingerprint::UrlTokenSha256(_))
            && self.scopes.0 & !Scopes::of(&[Scope::Submit, Scope::ReadAll]).0 != 0;
        Err(self.invalid(if !is_name(&self.name) {
            "a name has 1 to 64 letters, digits, '-', '_', '.' and '@', and starts with a letter \
             or digit"
        } else if self.name.starts_with(LOCAL_PREFIX) {
            "names that start with 'local-' are reserved for a node's own keys"
        } else if client_of(&self.name) == PHONE_NAME {
            "the name 'passkey' is reserved for phones"
        } else if exceeds_url_token {
            "a URL token can have only the scopes submit, read-own and read-all"
        } else if !are_zones(&self.zones) {
            "it can have at most 16 zones, each given by its name"
        } else if self.users.len() > USERS_MAX {
            "it can have at most 256 users"
        } else if !are_members || !self.created_by.as_deref().is_none_or(is_name) {
            "its creator or its members are invalid"
        } else {
            return Ok(());
        }))
    }
}

/// Returns the text of a credentials file with these [lines](Credential::line).
pub(crate) fn file_text(lines: &[Arc<str>]) -> String {
    format!("{{\"credentials\":[\n{}\n]}}\n", lines.join(",\n"))
}

/// Returns the items of both lists. Lists that differ give a sorted one, so that copies converge.
fn intersection<T: Ord + Clone>(one: &[T], other: &[T]) -> Vec<T> {
    if one == other {
        return one.to_vec();
    }
    let common: BTreeSet<&T> = one.iter().filter(|it| other.contains(it)).collect();
    common.into_iter().cloned().collect()
}

/// A set of credentials, such as the contents of `credentials.json`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credentials {
    /// Sorted by name.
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
        Self::parse(read_private_text(path)?.as_bytes())
            .map_err(|error| AuthError::content(path, error))
    }

    /// Reads all credentials of the server in `dir`: those of its file, and those that it has
    /// learned through the API and from other servers.
    ///
    /// # Errors
    /// See [`Credentials::read`].
    pub fn of_server(dir: &AuthDir) -> Result<Self, AuthError> {
        let mut all = Self::read(&dir.known_credentials())?;
        all.merge(Self::read(&dir.credentials())?.credentials);
        Ok(all)
    }

    /// Parses and validates the text of a credentials file.
    ///
    /// # Errors
    /// Returns the first problem found.
    pub fn parse(json: &[u8]) -> Result<Self, serde_json::Error> {
        let Self { credentials } = serde_json::from_slice(json)?;
        let (mut names, mut parsed) = (BTreeSet::new(), Self::default());
        for credential in &credentials {
            credential.check().map_err(serde::de::Error::custom)?;
            if !names.insert(&credential.name) {
                return Err(serde::de::Error::custom(credential.invalid("it is listed twice")));
            }
        }
        parsed.merge(credentials);
        Ok(parsed)
    }

    /// Replaces a credentials file atomically. Returns after [`FILE_CHECK_INTERVAL`], so that a
    /// server which reads the file judges every later request with the new contents.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the file cannot be written, or would be too large to be read.
    pub fn write(&self, path: &Path) -> Result<(), AuthError> {
        let json = file_text(&self.credentials.iter().map(Credential::line).collect::<Vec<_>>());
        if json.len() as u64 > FILE_BYTES_MAX {
            return Err(AuthError::content(path, "too many credentials"));
        }
        write_private(path, json.as_bytes())?;
        std::thread::sleep(FILE_CHECK_INTERVAL);
        Ok(())
    }

    /// Returns all credentials in order of their names, including revoked ones.
    #[must_use]
    pub fn all(&self) -> &[Credential] {
        &self.credentials
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.credentials.binary_search_by(|it| it.name.as_str().cmp(name)).ok()
    }

    /// Returns the credential with this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Credential> {
        self.credentials.get(self.position(name)?)
    }

    /// Returns whether there is, or has been, a credential other than a member's or a gateway's.
    /// A server then refuses anonymous requests on loopback too.
    #[must_use]
    pub fn has_clients(&self) -> bool {
        self.credentials.iter().any(|credential| !credential.scopes.has(Scope::Proxy))
    }

    /// Checks that `new` is a useful credential whose name and secret are not in use.
    pub(crate) fn check_new(&self, new: &Credential) -> Result<(), AuthError> {
        new.check()?;
        let reads_own = new.scopes.has(Scope::ReadOwn) && !new.scopes.has(Scope::ReadAll);
        let is_url_token = matches!(new.fingerprint, Fingerprint::UrlTokenSha256(_));
        Err(new.invalid(if new.scopes.0 == 0 {
            "it needs at least one scope"
        } else if is_url_token && !new.scopes.has(Scope::ReadOwn) {
            "a URL token needs the scope read-own or read-all"
        } else if reads_own && new.users.is_empty() && new.zones.is_empty() {
            "the scope read-own needs at least one user or zone"
        } else if self.named(&new.name).is_some() {
            "the name is taken, and names are never reused"
        } else if self.credentials.iter().any(|it| it.fingerprint == new.fingerprint) {
            "another credential has this key or certificate"
        } else {
            return Ok(());
        }))
    }

    /// Adds a credential.
    ///
    /// # Errors
    /// Returns [`AuthError::Credential`] if it is invalid, or its name or secret is in use.
    pub fn add(&mut self, credential: Credential) -> Result<(), AuthError> {
        self.check_new(&credential).map(|()| self.merge([credential]))
    }

    /// Revokes a credential and all that it has created. Returns whether it exists.
    pub fn revoke(&mut self, name: &str, now_ms: u64) -> bool {
        let revoked = self.named(name).map(|it| it.revoked(now_ms));
        revoked.map(|it| self.merge([it])).is_some()
    }

    /// Returns the names of the credentials other than `name` that are revoked here, but not in
    /// `before`.
    #[must_use]
    pub fn revoked_besides(&self, name: &str, before: &Self) -> Vec<String> {
        let was_active = |it: &Credential| {
            it.name != name && before.named(&it.name).is_some_and(|it| it.revoked_ms.is_none())
        };
        let revoked = self.credentials.iter().filter(|it| it.revoked_ms.is_some());
        revoked.filter(|it| was_active(it)).map(|it| it.name.clone()).collect()
    }

    /// Adds other copies of credentials, and passes each revocation on to what its credential has
    /// created.
    pub fn merge(&mut self, copies: impl IntoIterator<Item = Credential>) {
        let own = std::mem::take(&mut self.credentials).into_iter();
        let mut all: BTreeMap<String, Credential> = own.map(|it| (it.name.clone(), it)).collect();
        for copy in copies {
            let joined = all.get(&copy.name).unwrap_or(&copy).join(&copy);
            all.insert(copy.name, joined);
        }
        let mut created: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for credential in all.values() {
            if let Some(creator) = &credential.created_by {
                created.entry(creator.clone()).or_default().push(credential.name.clone());
            }
        }
        // Each round revokes something or revokes it earlier, so the loop ends.
        let mut creators: Vec<String> = created.keys().cloned().collect();
        while let Some(creator) = creators.pop() {
            let cascades = all.get(&creator).filter(|it| !it.keeps_created);
            let Some(revoked_ms) = cascades.and_then(|it| it.revoked_ms) else { continue };
            for name in created.get(&creator).into_iter().flatten() {
                if let Some(child) = all.get_mut(name)
                    && child.revoked(revoked_ms) != *child
                {
                    *child = child.revoked(revoked_ms);
                    creators.push(name.clone());
                }
            }
        }
        self.credentials = all.into_values().collect();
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
