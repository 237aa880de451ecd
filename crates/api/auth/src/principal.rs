//! The principal: who makes a request, and with which rights.

use crate::credentials::{Credential, LOCAL_PREFIX, Scope, Scopes, USERS_MAX, are_zones, is_name};
use crate::policy::{Reach, Viewer};
use crate::session::{Session, Token};
use http::HeaderValue;
use kanjo_limits::ClientId;
use kanjo_types::UserId;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::sync::Arc;

/// Request header: the client for whom a gateway or a member makes the request, as JSON. Only a
/// credential with the scope `proxy` may send it, and an anonymous client may name another.
pub const ON_BEHALF_OF_HEADER: &str = "kanjo-on-behalf-of";

/// Request header: the sender is a member or a gateway. A server that admits anonymous requests
/// treats one whose key it does not know as anonymous, so that a node can join such a cluster
/// without its credentials.
pub const SERVICE_HEADER: &str = "kanjo-service";

/// The name under which phones appear in logs.
pub(crate) const PHONE_NAME: &str = "passkey";

/// The client behind a request. Every handler finds one in the request's extensions.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Principal {
    name: Option<Arc<str>>,
    scopes: Scopes,
    users: Arc<[UserId]>,
    zones: Arc<[String]>,
    address: IpAddr,
    via: Option<Arc<str>>,
    session: Option<Token>,
}

/// The content of [`ON_BEHALF_OF_HEADER`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct OnBehalfOf {
    name: Option<String>,
    scopes: Scopes,
    users: Vec<UserId>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    zones: Vec<String>,
    address: IpAddr,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    session: Option<Token>,
}

/// Returns whether the value of [`ON_BEHALF_OF_HEADER`] names the anonymous client.
pub(crate) fn names_anonymous(header: &HeaderValue) -> bool {
    serde_json::from_slice::<OnBehalfOf>(header.as_bytes()).is_ok_and(|it| it.name.is_none())
}

impl Principal {
    /// Returns the anonymous client at `address`, with the rights that it has where it is admitted.
    #[must_use]
    pub fn anonymous(address: IpAddr) -> Self {
        let scopes = Scopes::of(&[Scope::Submit, Scope::ReadAll, Scope::Monitor]);
        let (users, zones) = Default::default();
        Self { name: None, scopes, users, zones, address, via: None, session: None }
    }

    /// Returns the holder of `credential` at `address`.
    #[must_use]
    pub fn of(credential: &Credential, address: IpAddr) -> Self {
        let (name, users) = (credential.name.as_str().into(), credential.users.as_slice().into());
        let zones = credential.zones.as_slice().into();
        let (name, scopes) = (Some(name), credential.scopes);
        Self { name, scopes, users, zones, address, via: None, session: None }
    }

    /// Returns a phone at `address` whose token has not been verified.
    pub(crate) fn phone(token: Token, address: IpAddr) -> Self {
        let (name, scopes) =
            (Some(PHONE_NAME.into()), Scopes::of(&[Scope::Submit, Scope::ReadOwn]));
        Self { name, scopes, session: Some(token), ..Self::anonymous(address) }
    }

    /// Returns whether the client has a [passkey session](crate::session), or is about to make one.
    #[must_use]
    pub fn is_phone(&self) -> bool {
        self.session.is_some()
    }

    /// Returns the client's passkey session, unverified, unless it has expired.
    #[must_use]
    pub fn session(&self) -> Option<Session> {
        Session::parse(&self.session.as_ref()?.0)
    }

    /// Returns the user that the client's session claims, and a digest of the token.
    #[must_use]
    pub fn session_claim(&self) -> Option<(UserId, [u8; 32])> {
        self.session.as_ref()?.claim()
    }

    /// Returns the user of the client's passkey session, once that has been verified.
    #[must_use]
    pub fn passkey_user(&self) -> Option<UserId> {
        self.users.first().copied().filter(|_| self.name() == Some(PHONE_NAME))
    }

    /// Returns whether the client was admitted as a phone, but has not proven to be a user. Anyone
    /// can make up such a client.
    #[must_use]
    pub fn is_unverified(&self) -> bool {
        self.name() == Some(PHONE_NAME) && self.users.is_empty()
    }

    /// Returns the client to which requests are charged, in limits and in logs.
    #[must_use]
    pub fn client(&self) -> ClientId {
        if let Some(user) = self.passkey_user() {
            return ClientId::User(user.to_string().into());
        }
        match self.name.clone().filter(|_| !self.is_unverified()) {
            None => ClientId::of_address(self.address),
            Some(name) if self.has(Scope::Proxy) || self.is_local() => ClientId::Peer(name),
            Some(name) => ClientId::Named(name),
        }
    }

    /// Returns this client as the reader for `user`, once its session has been verified.
    #[must_use]
    pub fn signed_in_as(self, user: UserId) -> Self {
        Self { users: Arc::new([user]), ..self }
    }

    /// Returns the client in whose name a node submits a phone's sign-up, whose user does not exist
    /// yet.
    #[must_use]
    pub fn without_session(&self) -> Self {
        Self { session: None, ..self.clone() }
    }

    /// Returns the name of the client's credential, which is the same at a gateway and at the
    /// nodes behind it. An anonymous client has none.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns whether the client holds one of this node's own keys: it is the node's SQL server or
    /// its administrator.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.via.is_none() && self.name().is_some_and(|name| name.starts_with(LOCAL_PREFIX))
    }

    /// Returns the client's own address, also if a proxy passed the request on.
    #[must_use]
    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// Returns the name of the gateway or member that passed the request on, if one did.
    #[must_use]
    pub fn via(&self) -> Option<&str> {
        self.via.as_deref()
    }

    /// Returns whether the client has `scope`. A member or gateway that makes a request of its own
    /// has [`Scope::Proxy`]; its clients never do.
    #[must_use]
    pub fn has(&self, scope: Scope) -> bool {
        self.scopes.has(scope)
    }

    /// Returns the ledger users for whom the client reads.
    #[must_use]
    pub fn users(&self) -> &[UserId] {
        &self.users
    }

    /// Returns the client's right to read, to which the [authorisation rule](crate::policy)
    /// applies.
    #[must_use]
    pub fn viewer(&self) -> Viewer<'_> {
        let reach = match (self.has(Scope::Replicate), self.has(Scope::ReadAll)) {
            (true, _) => Reach::Everything,
            (false, true) => Reach::Ledger,
            (false, false) => Reach::Own,
        };
        Viewer { reach, users: &self.users, zones: &self.zones }
    }

    /// Returns the value of [`ON_BEHALF_OF_HEADER`] for a request that is made for this client.
    #[must_use]
    pub fn on_behalf_of(&self) -> HeaderValue {
        let (name, users) = (self.name().map(str::to_owned), self.users.to_vec());
        let zones = self.zones.to_vec();
        let (scopes, address, session) = (self.scopes, self.address, self.session.clone());
        let header = OnBehalfOf { name, scopes, users, zones, address, session };
        let value = serde_json::to_vec(&header).ok().and_then(|json| json.try_into().ok());
        // The content is ASCII. Were it not, the receiver would refuse the empty value.
        value.unwrap_or(HeaderValue::from_static(""))
    }

    /// Returns the client that this proxy names in [`ON_BEHALF_OF_HEADER`], or `None` if the header
    /// is malformed or this caller may not name that client.
    #[must_use]
    pub fn client_in(&self, header: &[u8]) -> Option<Self> {
        let mut named: OnBehalfOf = serde_json::from_slice(header).ok()?;
        // Each server has a session verified for itself.
        if named.session.is_some() {
            named.users.clear();
        }
        // An anonymous caller gains nothing by that: it could connect from any loopback address.
        let is_own_kind =
            self.name.is_none() && named.name.is_none() && named.address.is_loopback();
        if !(self.has(Scope::Proxy) || is_own_kind)
            || named.users.len() > USERS_MAX
            || !are_zones(&named.zones)
        {
            return None;
        }
        let (address, via) = (named.address, self.name.clone());
        let client = match named.name {
            None => Self { via, ..Self::anonymous(address) },
            Some(name) if is_name(&name) => {
                let (name, users) = (Some(name.into()), named.users.into());
                let (scopes, zones, session) = (named.scopes, named.zones.into(), named.session);
                Self { name, scopes, users, zones, address, via, session }
            }
            Some(_) => return None,
        };
        Some(Self { scopes: self.scopes.passed_on(client.scopes), ..client })
    }
}
