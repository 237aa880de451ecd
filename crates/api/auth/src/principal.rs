//! The principal: who makes a request, and with which rights.

use crate::credentials::{Credential, LOCAL_PREFIX, Scope, Scopes, USERS_MAX, is_name};
use crate::policy::{Reach, Viewer};
use http::HeaderValue;
use kanjo_types::UserId;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::sync::Arc;

/// Request header: the client for whom a gateway or a member makes the request, as JSON. Only a
/// credential with the scope `proxy` may send it.
pub const ON_BEHALF_OF_HEADER: &str = "kanjo-on-behalf-of";

/// Request header: the sender is a member or a gateway. A server that admits anonymous requests
/// treats one whose key it does not know as anonymous, so that a node can join such a cluster
/// without its credentials.
pub const SERVICE_HEADER: &str = "kanjo-service";

/// The client behind a request. Every handler finds one in the request's extensions.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Principal {
    name: Option<Arc<str>>,
    scopes: Scopes,
    users: Arc<[UserId]>,
    address: IpAddr,
    via: Option<Arc<str>>,
}

/// The content of [`ON_BEHALF_OF_HEADER`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct OnBehalfOf {
    name: Option<String>,
    scopes: Scopes,
    users: Vec<UserId>,
    address: IpAddr,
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
        Self { name: None, scopes, users: Arc::default(), address, via: None }
    }

    /// Returns the holder of `credential` at `address`.
    #[must_use]
    pub fn of(credential: &Credential, address: IpAddr) -> Self {
        let (name, users) = (credential.name.as_str().into(), credential.users.as_slice().into());
        Self { name: Some(name), scopes: credential.scopes, users, address, via: None }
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
        Viewer { reach, users: &self.users }
    }

    /// Returns the value of [`ON_BEHALF_OF_HEADER`] for a request that is made for this client.
    #[must_use]
    pub fn on_behalf_of(&self) -> HeaderValue {
        let (name, users) = (self.name().map(str::to_owned), self.users.to_vec());
        let header = OnBehalfOf { name, scopes: self.scopes, users, address: self.address };
        let value = serde_json::to_vec(&header).ok().and_then(|json| json.try_into().ok());
        // The content is ASCII. Were it not, the receiver would refuse the empty value.
        value.unwrap_or(HeaderValue::from_static(""))
    }

    /// Returns the client that this proxy names in [`ON_BEHALF_OF_HEADER`], or `None` if the header
    /// is malformed or this is not a proxy.
    #[must_use]
    pub fn client_in(&self, header: &[u8]) -> Option<Self> {
        let named: OnBehalfOf = serde_json::from_slice(header).ok()?;
        if !self.has(Scope::Proxy) || named.users.len() > USERS_MAX {
            return None;
        }
        let (address, via) = (named.address, self.name.clone());
        let client = match named.name {
            None => Self { via, ..Self::anonymous(address) },
            Some(name) if is_name(&name) => {
                let (name, users) = (Some(name.into()), named.users.into());
                Self { name, scopes: named.scopes, users, address, via }
            }
            Some(_) => return None,
        };
        Some(Self { scopes: self.scopes.passed_on(client.scopes), ..client })
    }
}
