//! The gate of a node or gateway: authenticates each request, checks its route's right, and records
//! it.
//!
//! ```text
//!  Host is ours? ─▶ not cross-site? ─▶ key, certificate or anonymous ─▶ on behalf of? ─▶ right?
//! ```
//! # Invariants
//! - Anonymous requests are admitted only by a server that listens on loopback and has never had a
//!   client's credential. They never administer and have no user.
//! - A credential that is presented but not accepted is refused, not treated as anonymous. The
//!   exceptions are [`SERVICE_HEADER`], and a passkey session where only anonymous requests are
//!   admitted.
//! - The revoked key of a member still reads the proofs of memberships, and nothing else. That is
//!   how a member that was removed while it was offline learns that it must stop.

use crate::client::LocalApi;
use crate::credentials::{Credential, Fingerprint, LOCAL_PREFIX};
use crate::principal::{SERVICE_HEADER, names_anonymous};
use crate::proxies::{AddressHeader, TrustedProxies};
use crate::recorder::{Recorder, request_line};
use crate::routes::{self, ADMINISTER, NoRoute, Right, Routes};
use crate::session::{self, SIGN_IN_PATH, Session, Token};
use crate::store::{CredentialStore, Index};
use crate::tls::{ServerTls, certificate_fingerprint};
use crate::{ApiKey, AuthDir, AuthError, ClientAuth, Denial, ON_BEHALF_OF_HEADER, Principal};
use crate::{Scope, Scopes, challenge, origin, shared_settings, url_token};
use http::request::Parts;
use http::{HeaderValue, header};
use kanjo_limits::ClientId;
use kanjo_types::UserId;
use parking_lot::RwLock;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Settings that override or add to the files in a server's [`AuthDir`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AccessConfig {
    /// The credentials file, which must exist.
    pub credentials: Option<PathBuf>,
    /// The certificate chain and its private key, both in PEM.
    pub tls: Option<(PathBuf, PathBuf)>,
    /// Host names to accept besides `localhost`, the server's addresses and its certificate's
    /// names.
    pub hosts: Vec<String>,
    /// Origins whose web pages may call the API, such as `https://app.example`.
    pub origins: Vec<String>,
    /// Whether to admit [passkey sessions](crate::session).
    pub passkeys: bool,
    /// The reverse proxies that report their clients' addresses.
    pub proxies: TrustedProxies,
}

/// The two ends of a connection, and the client's certificate.
#[derive(Debug, Clone, Copy)]
pub struct Peer {
    from: IpAddr,
    local: SocketAddr,
    certificate: Option<Fingerprint>,
}

impl Peer {
    /// Describes a connection. `certificate` is the one, in DER, whose key the client has proved to
    /// hold in the TLS handshake.
    #[must_use]
    pub fn new(from: IpAddr, local: SocketAddr, certificate: Option<&[u8]>) -> Self {
        let certificate = certificate.map(certificate_fingerprint);
        let local = SocketAddr::new(local.ip().to_canonical(), local.port());
        Self { from: from.to_canonical(), local, certificate }
    }
}

/// The authentication data of a request.
#[derive(Debug)]
struct Claim {
    from: IpAddr,
    fingerprint: Option<Fingerprint>,
    session: Option<Token>,
    on_behalf_of: Option<HeaderValue>,
    is_relayed: bool,
    asks_for_memberships: bool,
}

/// The `Authorization` header of an admitted administrative request, in its extensions. A gateway
/// presents it to a node, because the gateway's own key never administers.
#[derive(Debug, Clone)]
pub struct AdminKey(pub HeaderValue);

impl Claim {
    fn of(request: &Parts, peer: &Peer) -> Result<Self, Denial> {
        let headers = &request.headers;
        let bearer = headers.get(header::AUTHORIZATION).map(|value| {
            let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then_some(token)
        });
        let (fingerprint, session) = match bearer {
            Some(Some(token)) if token.starts_with(session::PREFIX) => {
                (None, Some(Token(token.to_owned())))
            }
            Some(token) => {
                let key = token.and_then(|token| token.parse::<ApiKey>().ok());
                let key = key.ok_or(Denial::UnknownCredential)?;
                if key.is_url_token() && request.uri.path() != routes::ETHEREUM_PATH {
                    return Err(Denial::UrlToken);
                }
                (Some(key.fingerprint()), None)
            }
            None if peer.certificate.is_none() && request.uri.path() == SIGN_IN_PATH => {
                (None, Some(Token::default()))
            }
            None => (peer.certificate, None),
        };
        let on_behalf_of = headers.get(ON_BEHALF_OF_HEADER).cloned();
        let is_relayed = origin::is_relayed(headers);
        let asks_for_memberships = request.uri.path() == "/v1/proofs/memberships";
        let from = peer.from;
        Ok(Self { from, fingerprint, session, on_behalf_of, is_relayed, asks_for_memberships })
    }
}

/// The access control of one server.
#[derive(Debug)]
pub struct Gate {
    pub(crate) store: CredentialStore,
    /// Empty, except at a node.
    pub(crate) shared_settings: shared_settings::Store,
    /// The node's own keys, which are not in the credentials file.
    local: Vec<Credential>,
    tls: Option<ServerTls>,
    hosts: Vec<String>,
    origins: Vec<HeaderValue>,
    proxies: TrustedProxies,
    routes: Routes,
    /// Whether the server listens on loopback and may admit anonymous requests there.
    is_loopback: bool,
    admits_sessions: bool,
    service: ClientAuth,
    /// The key of `service` as a header, until a member replaces it.
    service_header: RwLock<Option<HeaderValue>>,
    /// `None` for a gateway without a directory, and after [`Gate::close`].
    recorder: RwLock<Option<Recorder>>,
    refusals: AtomicU64,
}

impl Gate {
    /// Checks that a server with this configuration may listen on `listen`. Writes nothing.
    ///
    /// # Errors
    /// Returns [`AuthError`] if its files are unusable, or if other machines can reach `listen` and
    /// TLS or credentials are missing.
    pub fn check(
        data: Option<&Path>,
        listen: SocketAddr,
        config: &AccessConfig,
    ) -> Result<(), AuthError> {
        Self::without_logs(data, listen, config).map(drop)
    }

    /// Works like [`Gate::check`], and returns a gate that is good only for its TLS settings and
    /// its proxies.
    ///
    /// # Errors
    /// As [`Gate::check`].
    pub fn without_logs(
        data: Option<&Path>,
        listen: SocketAddr,
        config: &AccessConfig,
    ) -> Result<Self, AuthError> {
        Self::load(data.map(AuthDir::of).as_ref(), listen, config)
    }

    fn load(
        dir: Option<&AuthDir>,
        listen: SocketAddr,
        config: &AccessConfig,
    ) -> Result<Self, AuthError> {
        if let Some(path) = &config.credentials {
            std::fs::metadata(path).map_err(AuthError::io(path))?;
        }
        let is_host = |host: &&String| rustls::pki_types::ServerName::try_from(&***host).is_ok();
        if let Some(host) = config.hosts.iter().find(|host| !is_host(host)) {
            return Err(AuthError::NotAHost(host.clone()));
        }
        let own = dir.map(|dir| (dir.certificate(), dir.certificate_key()));
        let own = own.filter(|(certificate, key)| certificate.exists() || key.exists());
        let tls = config.tls.clone().or(own).map(|(it, key)| ServerTls::load(it, key));
        let credentials = config.credentials.clone().or_else(|| dir.map(AuthDir::credentials));
        let service = dir.map(ClientAuth::service).transpose()?.unwrap_or_default();
        let gate = Self {
            store: CredentialStore::open(credentials, dir.map(AuthDir::known_credentials))?,
            shared_settings: shared_settings::Store::default(),
            local: Vec::new(),
            tls: tls.transpose()?,
            hosts: config.hosts.clone(),
            origins: config.origins.iter().map(|it| origin::parse(it)).collect::<Result<_, _>>()?,
            proxies: config.proxies.clone(),
            routes: routes::ROUTES,
            is_loopback: listen.ip().to_canonical().is_loopback(),
            admits_sessions: config.passkeys,
            service_header: RwLock::new(service.api_key.as_ref().map(ApiKey::header)),
            service,
            recorder: RwLock::default(),
            refusals: AtomicU64::new(0),
        };
        if !gate.is_loopback && gate.tls.is_none() {
            return Err(AuthError::TlsRequired(listen));
        }
        if !gate.is_loopback && gate.store.index().set.all().is_empty() {
            return Err(AuthError::CredentialsRequired(listen));
        }
        Ok(gate)
    }

    /// Opens the gate of the node in `data`, which is bound to `listen` and holds the directory's
    /// lock. Makes the directory private, and writes the node's own keys if they are missing.
    ///
    /// # Errors
    /// As [`Gate::check`], and if the keys or the logs cannot be written.
    pub fn for_node(
        data: &Path,
        listen: SocketAddr,
        config: &AccessConfig,
    ) -> Result<Self, AuthError> {
        let dir = AuthDir::create(data)?;
        let mut gate = Self::load(Some(&dir), listen, config)?;
        gate.shared_settings = shared_settings::Store::open(dir.shared_settings())?;
        let sql = [Scope::Submit, Scope::Replicate];
        let admin = [Scope::Submit, Scope::Replicate, Scope::Monitor, Scope::Administer];
        gate.add_local_key("admin", &dir.admin_key(), &admin)?;
        gate.add_local_key("sql", &dir.sql_key(), &sql)?;
        LocalApi::new(listen, gate.tls.as_ref())?.write(&dir)?;
        gate.with_recorder(&dir)
    }

    /// Admits the key in the file `path`, which is generated if it is missing or revoked.
    fn add_local_key(
        &mut self,
        name: &str,
        path: &Path,
        scopes: &[Scope],
    ) -> Result<(), AuthError> {
        let (name, mut key) = ([LOCAL_PREFIX, name].concat(), ApiKey::read_or_generate(path)?);
        if self.is_revoked(&key.fingerprint()) {
            std::fs::remove_file(path).map_err(AuthError::io(path))?;
            key = ApiKey::read_or_generate(path)?;
        }
        self.local.push(Credential::new(&name, key.fingerprint(), Scopes::of(scopes)));
        Ok(())
    }

    /// Lets the commands on this machine monitor the service in `data`, which is bound to `listen`.
    ///
    /// # Errors
    /// Returns [`AuthError`] if the key or the address cannot be written.
    pub fn with_local_monitor(
        mut self,
        data: &Path,
        listen: SocketAddr,
    ) -> Result<Self, AuthError> {
        let dir = AuthDir::of(data);
        self.add_local_key("monitor", &dir.admin_key(), &[Scope::Monitor])?;
        LocalApi::new(listen, self.tls.as_ref())?.write(&dir).map(|()| self)
    }

    /// Opens the gate of a gateway. Without a directory it has no logs and no key of its own, so it
    /// can serve only anonymous clients on loopback.
    ///
    /// # Errors
    /// As [`Gate::check`], and if the gateway could not pass its clients' identity on.
    pub fn for_gateway(
        data: Option<&Path>,
        listen: SocketAddr,
        config: &AccessConfig,
    ) -> Result<Self, AuthError> {
        let dir = data.map(AuthDir::create).transpose()?;
        let gate = Self::load(dir.as_ref(), listen, config)?;
        if gate.service.api_key.is_none() && (config.passkeys || !gate.admits_anonymous()) {
            return Err(AuthError::ServiceKeyRequired);
        }
        match dir {
            Some(dir) => gate.with_recorder(&dir),
            None => Ok(gate),
        }
    }

    /// Opens the gate of a service with its own routes, such as the Wallets Manager. It never
    /// admits anonymous requests.
    ///
    /// # Errors
    /// As [`Gate::check`], and if the logs cannot be written.
    pub fn for_service(
        data: &Path,
        listen: SocketAddr,
        config: &AccessConfig,
        routes: Routes,
    ) -> Result<Self, AuthError> {
        let dir = AuthDir::create(data)?;
        let gate = Self::load(Some(&dir), listen, config)?;
        if config.passkeys {
            return Err(AuthError::NoPasskeys);
        }
        Self { routes, is_loopback: false, ..gate }.with_recorder(&dir)
    }

    /// Returns the server's route table.
    #[must_use]
    pub fn routes(&self) -> Routes {
        self.routes
    }

    fn with_recorder(self, dir: &AuthDir) -> Result<Self, AuthError> {
        let recorder = Recorder::open(dir)?;
        // Changes that were made while the server was down show as a difference in this line.
        let index = self.store.index();
        if !index.set.all().is_empty() {
            let digest = hex::encode(<sha2::Sha256 as sha2::Digest>::digest(index.text()));
            recorder.note("credentials", format!("loaded {}: {digest}", index.set.all().len()));
        }
        *self.recorder.write() = Some(recorder);
        Ok(self)
    }

    /// Writes out and closes the logs, so that another gate can open them.
    pub fn close(&self) {
        self.save_credentials();
        let recorder = self.recorder.write().take();
        drop(recorder);
    }

    /// Reads the credentials and the certificate again if they have changed. A server calls this
    /// about once a second. It may block on the file system.
    pub fn maintain(&self) {
        self.save_credentials();
        self.tls.iter().for_each(ServerTls::refresh);
    }

    fn save_credentials(&self) {
        // Both report their own errors.
        let _ = (self.credentials(), self.store.save());
        self.shared_settings.expire(crate::now_ms());
        // The next update gets this error too, and reports it.
        let _ = self.shared_settings.save();
    }

    /// Returns the configuration for accepting TLS connections, if the server has a certificate.
    #[must_use]
    pub fn tls(&self) -> Option<Arc<rustls::ServerConfig>> {
        self.tls.as_ref().map(ServerTls::config)
    }

    /// Returns the origins whose web pages may call the API.
    #[must_use]
    pub fn origins(&self) -> &[HeaderValue] {
        &self.origins
    }

    /// Returns the trusted reverse proxies.
    #[must_use]
    pub fn proxies(&self) -> &TrustedProxies {
        &self.proxies
    }

    /// Returns `https` or `http`.
    #[must_use]
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Returns the key and the trust that this server was given to call nodes.
    #[must_use]
    pub fn service(&self) -> &ClientAuth {
        &self.service
    }

    /// Returns the `Authorization` header with which this server calls nodes, if it has a key.
    #[must_use]
    pub fn service_header(&self) -> Option<HeaderValue> {
        self.service_header.read().clone()
    }

    /// Makes this server call nodes with `key`, which [`Gate::member_key`] has returned.
    pub fn set_service_key(&self, key: &ApiKey) {
        *self.service_header.write() = Some(key.header());
    }

    /// Returns the number of requests that were refused for lack of a credential or a right.
    #[must_use]
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Ordering::Relaxed)
    }

    /// Returns the time at which the server's certificate expires, in milliseconds since 1970.
    #[must_use]
    pub fn certificate_expires_ms(&self) -> Option<u64> {
        self.tls.as_ref()?.expires_ms()
    }

    /// Returns whether anonymous requests are admitted at the moment.
    #[must_use]
    pub fn admits_anonymous(&self) -> bool {
        self.is_loopback && self.credentials().is_ok_and(|index| !index.has_clients)
    }

    /// Returns up to `limit` credentials whose names follow `after`, in order of their names.
    ///
    /// # Errors
    /// Returns [`Denial::CredentialsUnavailable`].
    pub fn credentials_after(&self, after: &str, limit: usize) -> Result<Vec<Credential>, Denial> {
        let index = self.credentials()?;
        let start = index.set.all().partition_point(|it| it.name.as_str() <= after);
        Ok(index.set.all().iter().skip(start).take(limit).cloned().collect())
    }

    /// Checks that a client which was admitted earlier has not been revoked since.
    ///
    /// # Errors
    /// Returns the [`Denial`] that a new request would get.
    pub fn check_still_active(&self, client: &Principal) -> Result<(), Denial> {
        let Some(name) = client.name() else { return Ok(()) };
        self.credentials()?.set.named(name).map_or(Ok(()), check_active)
    }

    /// Returns the directory of the audit log, if the server has one.
    #[must_use]
    pub fn audit_directory(&self) -> Option<PathBuf> {
        self.recorder.read().as_ref().map(|recorder| recorder.audit_directory().to_owned())
    }

    fn record(&self, write: impl FnOnce(&Recorder)) {
        self.recorder.read().as_ref().map(write);
    }

    pub(crate) fn record_change(&self, change: String) {
        self.record(|recorder| recorder.note("credentials", change));
    }

    pub(crate) fn credentials(&self) -> Result<Arc<Index>, Denial> {
        self.store.current(|it| self.record_change(it)).ok_or(Denial::CredentialsUnavailable)
    }

    fn is_own_host(&self, host: &str, peer: &Peer) -> bool {
        origin::is_loopback(host)
            || origin::address_of(host) == Some(peer.local.ip())
            || self.hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(host))
            || self.tls.as_ref().is_some_and(|tls| tls.is_valid_for(host))
    }

    /// Works also while the credentials file is unusable, as the node's own keys must.
    fn is_revoked(&self, fingerprint: &Fingerprint) -> bool {
        let index = self.credentials().unwrap_or_else(|_| self.store.index());
        index.find(fingerprint).is_some_and(|it| it.revoked_ms.is_some())
    }

    /// Returns the entry that stands for `client` in the replicated set, if it is one of this
    /// node's own keys. The entry grants nothing. Revoking it ends the key and all that it has
    /// created.
    pub(crate) fn entry_of_local_key(&self, client: &Principal) -> Option<Credential> {
        let is_it = |it: &&Credential| client.is_local() && client.name() == Some(&it.name);
        let fingerprint = self.local.iter().find(is_it)?.fingerprint;
        let Fingerprint::KeySha256(hash) = fingerprint else { return None };
        let name = format!("node-admin@{:.12}", hash.to_string());
        Some(Credential::new(&name, fingerprint, Scopes::of(&[])))
    }

    /// Returns the holder of the presented credential, or the anonymous client.
    fn caller(&self, claim: &Claim) -> Result<Principal, Denial> {
        if let Some(token) = claim.session.as_ref().filter(|_| self.admits_sessions) {
            let is_current = token.0.is_empty() || Session::parse(&token.0).is_some();
            let phone = || Principal::phone(token.clone(), claim.from);
            return is_current.then(phone).ok_or(Denial::Session);
        }
        let Some(fingerprint) = &claim.fingerprint else {
            let is_open = self.is_loopback && !self.credentials()?.has_clients;
            let is_admitted = is_open && claim.from.is_loopback() && !claim.is_relayed;
            let is_phone = claim.session.as_ref().is_some_and(|token| !token.0.is_empty());
            let denial = if is_phone { Denial::NoSessions } else { Denial::NoCredential };
            return is_admitted.then(|| Principal::anonymous(claim.from)).ok_or(denial);
        };
        if let Some(local) = self.local.iter().find(|local| local.fingerprint == *fingerprint) {
            return match self.is_revoked(fingerprint) {
                true => Err(Denial::Inactive(local.name.clone(), "revoked")),
                false => Ok(Principal::of(local, claim.from)),
            };
        }
        let index = self.credentials()?;
        let credential = index.find(fingerprint).filter(|it| it.scopes != Scopes::of(&[]));
        let credential = credential.ok_or(Denial::UnknownCredential)?;
        match check_active(credential) {
            Err(_) if claim.asks_for_memberships && !credential.members.is_empty() => {
                let powerless = Credential { scopes: Scopes::of(&[]), ..credential.clone() };
                Ok(Principal::of(&powerless, claim.from))
            }
            checked => checked.map(|()| Principal::of(credential, claim.from)),
        }
    }

    /// Returns the client for whom `caller` makes the request, which is normally itself.
    fn client(&self, caller: &Principal, claim: &Claim) -> Result<Principal, Denial> {
        let Some(header) = &claim.on_behalf_of else { return Ok(caller.clone()) };
        if !Right::Forward.is_held_by(caller) {
            return Err(Denial::Scope(Scope::Proxy));
        }
        let refusal = || match caller.name() {
            Some(_) => Denial::OnBehalfOf,
            None => Denial::Scope(Scope::Proxy),
        };
        let client = caller.client_in(header.as_bytes()).ok_or_else(refusal)?;
        match client.name() {
            // The proxy has authenticated its client, but may not have learned of a revocation yet.
            Some(_) => self.check_still_active(&client)?,
            None if self.admits_anonymous() => {}
            None => return Err(Denial::NoCredential),
        }
        Ok(client)
    }

    /// Decides on a request. Sets `who` to the client as far as it is known, for the log.
    fn decide(
        &self,
        request: &Parts,
        peer: &Peer,
        who: &mut Principal,
    ) -> Result<(Right, Option<Claim>), Denial> {
        if !origin::names_only(&request.uri, &request.headers, |it| self.is_own_host(it, peer)) {
            return Err(Denial::Host);
        }
        // Any site may link to the pages, which are the same for every client.
        let is_page =
            request.method == http::Method::GET && matches!(request.uri.path(), "/" | "/docs");
        if !is_page && origin::is_cross_site(&request.headers, &self.origins) {
            return Err(Denial::CrossSite);
        }
        let right = routes::right_in(self.routes, request.method.as_str(), request.uri.path());
        if right == Ok(Right::Open) {
            return Ok((Right::Open, None));
        }
        // The routes are public, in the OpenAPI document.
        if right == Err(NoRoute::Method) {
            return Err(Denial::Method);
        }
        let mut claim = Claim::of(request, peer)?;
        if request.headers.contains_key(SERVICE_HEADER)
            && self.admits_anonymous()
            && self.caller(&claim) == Err(Denial::UnknownCredential)
            && claim.on_behalf_of.as_ref().is_none_or(names_anonymous)
        {
            claim.fingerprint = None;
        }
        *who = self.caller(&claim)?;
        *who = self.client(who, &claim)?;
        match right {
            Err(_) => Err(Denial::Path),
            _ if who.is_phone() && !session::permits(&request.method, request.uri.path()) => {
                Err(Denial::SessionRoute)
            }
            Ok(Right::Scope(scope)) if !who.has(scope) => {
                Err(if who.name().is_some() { Denial::Scope(scope) } else { Denial::NoCredential })
            }
            Ok(right) if !right.is_held_by(who) => Err(Denial::Scope(Scope::Proxy)),
            Ok(right) => Ok((right, Some(claim))),
        }
    }

    /// Admits a request: adds its [`Principal`] to the extensions, and removes the headers that
    /// were meant for this server, so that no handler can pass them on.
    ///
    /// # Errors
    /// Returns the [`Denial`]. The extensions then name the client as far as it is known, so that
    /// it can be throttled. The denial has been recorded, except for [`Denial::SessionRoute`]:
    /// pass that to [`Gate::record_denial`] once the session's user is known.
    pub fn admit(self: &Arc<Self>, request: &mut Parts, peer: &Peer) -> Result<Pass, Denial> {
        // A proxy's certificate is not a credential of its clients.
        let behind_proxy = |from| Peer { from, certificate: None, ..*peer };
        let peer =
            &self.proxies.client_address(peer.from, &request.headers).map_or(*peer, behind_proxy);
        let moved = url_token::move_to_header(request);
        let (mut principal, line) = (Principal::anonymous(peer.from), request_line(request));
        let (right, claim) = match moved.and_then(|()| self.decide(request, peer, &mut principal)) {
            Ok(admitted) => admitted,
            Err(denial) => {
                if !matches!(denial, Denial::Path | Denial::Method | Denial::SessionRoute) {
                    self.record_denial(request, &principal, &denial);
                }
                request.extensions.insert(principal);
                return Err(denial);
            }
        };
        if let Some(key) =
            request.headers.get(header::AUTHORIZATION).filter(|_| right == ADMINISTER)
        {
            let mut key = key.clone();
            key.set_sensitive(true);
            request.extensions.insert(AdminKey(key));
        }
        for name in ["authorization", ON_BEHALF_OF_HEADER].iter().chain(&origin::BROWSER_HEADERS) {
            request.headers.remove(*name);
        }
        if claim.as_ref().is_some_and(|claim| claim.is_relayed) {
            AddressHeader::ALL.iter().for_each(|it| drop(request.headers.remove(it.name())));
        }
        request.extensions.insert(principal.clone());
        Ok(Pass { gate: Arc::clone(self), principal, right, claim, line, is_recorded: false })
    }

    /// Returns the response to the [`challenge`] of an admitted request, if it has one about a key
    /// that this server knows.
    #[must_use]
    pub fn respond_to_challenge(&self, request: &Parts, peer: &Peer) -> Option<HeaderValue> {
        let headers = (request.uri.path() == challenge::PATH).then_some(&request.headers)?;
        let (asked, host) = (headers.get(challenge::HEADER)?, headers.get(header::HOST)?);
        let index = self.credentials().unwrap_or_else(|_| self.store.index());
        challenge::respond(asked, host, peer.local, |hint| index.key_hash(hint))
    }

    /// Counts a refused request, and writes it to the audit log.
    pub fn record_denial(&self, request: &Parts, by: &Principal, denial: &Denial) {
        let client = match denial {
            // Only the holder of a revoked key can cause this, so strangers must not hide it.
            Denial::Inactive(name, ..) => ClientId::Named(name.as_str().into()),
            _ => by.client(),
        };
        self.refuse(&client, by.address(), format!("{}: {denial}", request_line(request)));
    }

    fn refuse(&self, client: &ClientId, from: IpAddr, detail: String) {
        self.refusals.fetch_add(1, Ordering::Relaxed);
        self.record(|recorder| recorder.refusal(client, from, detail));
    }
}

fn check_active(credential: &Credential) -> Result<(), Denial> {
    match credential.status(crate::now_ms()) {
        "active" => Ok(()),
        status => Err(Denial::Inactive(credential.name.clone(), status)),
    }
}

/// An admitted request. It is written to the access log with its response, or when it is dropped.
#[derive(Debug)]
pub struct Pass {
    gate: Arc<Gate>,
    principal: Principal,
    right: Right,
    /// `None` on an open route.
    claim: Option<Claim>,
    line: String,
    is_recorded: bool,
}

impl Pass {
    /// Returns whether the request is administrative, and so needs [`Pass::record_intent`].
    #[must_use]
    pub fn is_administrative(&self) -> bool {
        self.right == ADMINISTER
    }

    /// Writes an administrative request to the audit log before it is carried out. Blocks for up
    /// to two seconds.
    ///
    /// # Errors
    /// Returns [`Denial::AuditUnavailable`]; the request must not be carried out.
    pub fn record_intent(&self) -> Result<(), Denial> {
        let recorder = self.gate.recorder.read();
        let written = recorder.as_ref().map(|it| it.admin_request(&self.principal, &self.line));
        written.and_then(Result::ok).ok_or(Denial::AuditUnavailable)
    }

    /// Names the user in the logs, once the request's passkey session has been verified.
    pub fn name_user(&mut self, user: UserId) {
        self.principal = self.principal.clone().signed_in_as(user);
    }

    /// Records the response. `is_refusal` says that a handler withheld something for lack of a
    /// right.
    pub fn record_response(&mut self, status: u16, is_refusal: bool) {
        if is_refusal {
            let (client, from) = (self.principal.client(), self.principal.address());
            self.gate.refuse(&client, from, format!("{}: not permitted", self.line));
        }
        if self.is_administrative() {
            self.gate.record(|recorder| recorder.admin_result(&self.principal, &self.line, status));
        }
        self.record_access(Some(status));
    }

    fn record_access(&mut self, status: Option<u16>) {
        // Probes, and the polls of replicas and services, would soon displace all other lines.
        let is_service = self.principal.has(Scope::Proxy) || self.principal.has(Scope::Replicate);
        let polls = ["GET /v1/feed/tip", "GET /v1/cluster"].contains(&self.line.as_str())
            || self
                .line
                .strip_prefix("GET ")
                .is_some_and(|it| it.starts_with(crate::routes::CREDENTIAL_CHANGES_PATH))
            || self.principal.name() == Some("local-sql") && self.line.starts_with("GET /v1/feed/");
        let target = self.line.split_once(' ').map_or("", |(_, target)| target);
        let is_sharing = status == Some(200) && target.starts_with(shared_settings::PATH);
        let is_routine = self.right == Right::Open || is_service && polls || is_sharing;
        if !std::mem::replace(&mut self.is_recorded, true) && !is_routine {
            self.gate.record(|recorder| recorder.access(&self.principal, &self.line, status));
        }
    }

    /// Returns whether the request would still be admitted, with the same rights. A stream ends
    /// when it would not.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.claim.as_ref().is_none_or(|claim| {
            let client = self.gate.caller(claim).and_then(|it| self.gate.client(&it, claim));
            client.is_ok_and(|client| client == self.principal)
        })
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        self.record_access(None);
    }
}
