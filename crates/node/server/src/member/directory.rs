//! Creates and reads the data directory of a cluster member.
//!
//! ```text
//! DIR/genesis.json      the ledger's genesis
//! DIR/transport.key     secret transport key, for connections to other nodes
//! DIR/member.json       the node's identity: its certificate and its sentinel's key
//! DIR/memberships.json  membership proofs, for a node that joined after the genesis
//! DIR/watermark/        how far the member had come, to detect a lost or restored disk
//! DIR/fork.json         two conflicting certificates, if the node has seen any
//! DIR/fenced.json       the proof of a disaster recovery that has left this member out
//! DIR/next/             the member's next keys, during a rotation
//! DIR/sentinel/         the sentinel's vote key, double-sign guard and socket
//! ```
//! The sentinel is a separate process whose directory can be anywhere. By default it is inside the
//! node's data directory.

use crate::member::MemberError;
use crate::member::discovery::{fetch_proofs, verify_proofs};
use kanjo_auth::files::private_dir;
use kanjo_auth::{AuthDir, ClientAuth};
use kanjo_client::{Client, Limits};
use kanjo_integrity::client::{Signer, SignerError};
use kanjo_integrity::directory::{self, Settings};
use kanjo_integrity::{RemoteSigner, RemoteSignerConfig};
use kanjo_node_data::persist::data;
use kanjo_proof::LightClient;
use kanjo_proof::proof::MembershipProof;
use kanjo_runtime::files::Readers;
use kanjo_transport::keys::TransportKey;
use kanjo_types::membership::{MemberKind, Membership, NodeCertificate};
use kanjo_types::{ChainId, Genesis};
use serde::{Deserialize, Serialize};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum length of a Unix socket path, in bytes.
pub(super) const SOCKET_PATH_MAX: usize = 107;
/// How long a starting node waits for its sentinel.
const SENTINEL_TIMEOUT: Duration = Duration::from_secs(20);

/// The contents of `member.json`, which operators do not edit. Paths are relative to its directory.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberFile {
    /// The node's identity in the cluster.
    pub certificate: NodeCertificate,
    /// The sentinel that signs for the node.
    pub sentinel: SentinelLocation,
    /// API of a node from which to fetch memberships until one of them includes this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contact: Option<String>,
}

/// Returns the address on which a server that is reached at `host:port` listens, or `None` if that
/// is not a valid address. For a DNS name it is all IPv4 interfaces, because the name may resolve
/// to another address later, or not yet at all.
#[must_use]
pub fn listen_address(reached_at: &str) -> Option<SocketAddr> {
    if let Ok(address) = reached_at.parse::<SocketAddr>() {
        // Other members and clients must be able to connect to it.
        return Some(address).filter(|address| !address.ip().is_unspecified());
    }
    let (host, port) = reached_at.split_once(':')?;
    kanjo_auth::pki::check_hosts(&[host.to_owned()]).ok()?;
    let ip = if host == "localhost" { Ipv4Addr::LOCALHOST } else { Ipv4Addr::UNSPECIFIED };
    Some(SocketAddr::from((ip, port.parse().ok()?)))
}

/// Works like [`listen_address`], for the URL of an API.
#[must_use]
pub fn api_listen_address(url: &str) -> Option<SocketAddr> {
    listen_address(url.split_once("://")?.1.trim_end_matches('/'))
}

/// The location and identity of a node's sentinel.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SentinelLocation {
    /// The sentinel's directory.
    pub dir: PathBuf,
    /// Path of the sentinel's Unix socket.
    pub socket: PathBuf,
    /// The sentinel's public key for the channel to the node.
    #[serde(with = "hex::serde")]
    pub key: [u8; 32],
}

/// The network addresses of a member.
#[derive(Debug, Clone)]
pub struct Endpoints {
    /// `host:port` for other nodes.
    pub address: String,
    /// URL for clients.
    pub api: String,
    /// Listen address of the API.
    pub listen: SocketAddr,
    /// Listen address for peer connections, if it differs from `address`.
    pub peer_listen: Option<SocketAddr>,
}

/// A member whose keys have been generated but whose directory is not yet complete.
pub struct NewMember {
    /// The contents of `member.json`.
    pub file: MemberFile,
    /// The transport key, not yet written to disk.
    pub link: TransportKey,
}

pub(super) fn io_error(path: &Path) -> impl FnOnce(std::io::Error) -> MemberError + '_ {
    move |source| MemberError::Io { path: path.to_owned(), source }
}

fn json_error(path: &Path) -> impl FnOnce(serde_json::Error) -> MemberError + '_ {
    move |source| MemberError::Json { path: path.to_owned(), source }
}

pub(super) fn path(dir: &Path) -> PathBuf {
    dir.join("member.json")
}

fn memberships_path(dir: &Path) -> PathBuf {
    dir.join("memberships.json")
}

/// Returns whether `dir` is the data directory of a cluster member.
#[must_use]
pub fn is_member(dir: &Path) -> bool {
    path(dir).exists()
}

/// Generates a new member's keys: the sentinel's, which are written to `dir/sentinel`, and the
/// transport key.
///
/// # Errors
/// Returns [`MemberError`] if the directory or the keys cannot be created.
pub fn new(
    dir: &Path,
    name: &str,
    kind: MemberKind,
    endpoints: &Endpoints,
    sentinel_settings: &Settings,
) -> Result<NewMember, MemberError> {
    new_with_sentinel(dir, name, kind, endpoints, PathBuf::from("sentinel"), sentinel_settings)
}

/// Works like [`new`], with the sentinel in a given directory. A relative one starts at `dir`.
pub(super) fn new_with_sentinel(
    dir: &Path,
    name: &str,
    kind: MemberKind,
    endpoints: &Endpoints,
    sentinel_dir: PathBuf,
    sentinel_settings: &Settings,
) -> Result<NewMember, MemberError> {
    private_dir(dir)?;
    let socket = sentinel_dir.join("node.sock");
    let absolute_dir = std::path::absolute(dir).map_err(io_error(dir))?;
    let length = absolute_dir.join(&socket).as_os_str().len();
    if length > SOCKET_PATH_MAX {
        return Err(MemberError::SocketPathTooLong { dir: dir.to_owned(), length });
    }
    let made = absolute_dir.join(&sentinel_dir);
    let made = directory::init(&made, sentinel_settings)?;
    let link = TransportKey::generate()?;
    let certificate = NodeCertificate {
        name: name.to_owned(),
        kind,
        vote_key: made.vote_key,
        transport_key: link.public(),
        address: endpoints.address.clone(),
        api: endpoints.api.clone(),
        attestor: Some(made.pinned),
    };
    let sentinel = SentinelLocation { dir: sentinel_dir, socket, key: made.channel_key };
    let file = MemberFile { certificate, sentinel, contact: None };
    Ok(NewMember { file, link })
}

impl NewMember {
    /// Writes the remaining files, after which the node can be started.
    ///
    /// # Errors
    /// Returns [`MemberError`] if a file cannot be written.
    pub fn create(&self, dir: &Path, genesis: &Genesis) -> Result<(), MemberError> {
        write(&path(dir), &self.file)?;
        Ok(data::create_member(dir, genesis, &self.link)?)
    }
}

pub(super) fn write(path: &Path, content: &impl Serialize) -> Result<(), MemberError> {
    let text = serde_json::to_string_pretty(content).map_err(json_error(path))?;
    kanjo_runtime::files::replace(path, format!("{text}\n").as_bytes(), Readers::Anyone)
        .map_err(io_error(path))
}

/// Reads `member.json` from `dir`.
///
/// # Errors
/// Returns [`MemberError`] if the file is missing or malformed.
pub fn read(dir: &Path) -> Result<MemberFile, MemberError> {
    let path = path(dir);
    let text = fs::read_to_string(&path).map_err(io_error(&path))?;
    serde_json::from_str(&text).map_err(json_error(&path))
}

impl MemberFile {
    /// Connects to the sentinel, retrying for a while in case it is still starting.
    ///
    /// # Errors
    /// Returns [`MemberError`] if the transport key is unreadable or the sentinel does not answer.
    pub fn signer(&self, dir: &Path, chain: ChainId) -> Result<Box<dyn Signer>, MemberError> {
        let link = TransportKey::read(&data::transport_key_path(dir))?;
        let socket = dir.join(&self.sentinel.socket);
        let deadline = Instant::now() + SENTINEL_TIMEOUT;
        loop {
            let remote = RemoteSignerConfig {
                socket: socket.clone(),
                sentinel_key: self.sentinel.key,
                node_key: link.clone(),
                chain,
                certificate: self.certificate.clone(),
                tries: 2,
                retry_delay: Duration::from_millis(20),
                timeout: Duration::from_secs(5),
            };
            match RemoteSigner::connect(remote) {
                Ok(signer) => return Ok(Box::new(signer)),
                Err(SignerError::Unreachable { .. }) if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(50));
                }
                Err(source) => {
                    return Err(MemberError::Sentinel {
                        source,
                        command: self.sentinel_command(dir),
                    });
                }
            }
        }
    }

    /// Returns the shell command that starts the sentinel of the member in `dir`.
    #[must_use]
    pub fn sentinel_command(&self, dir: &Path) -> String {
        format!(
            "kanjo-sentinel run --dir {} --socket {} --node-key {}",
            dir.join(&self.sentinel.dir).display(),
            dir.join(&self.sentinel.socket).display(),
            hex::encode(self.certificate.transport_key)
        )
    }

    /// Returns the default listen address of the API, if the certificate's URL implies one.
    #[must_use]
    pub fn listen(&self) -> Option<SocketAddr> {
        api_listen_address(&self.certificate.api)
    }

    /// Returns the default listen address for peers, if the certificate's address implies one.
    #[must_use]
    pub fn peer_listen(&self) -> Option<SocketAddr> {
        listen_address(&self.certificate.address)
    }

    /// Returns the latest proven membership for a node that joined after the genesis, and `None`
    /// for a genesis member. Uses the stored proofs, and fetches newer ones from the contact if
    /// those do not include this node.
    ///
    /// # Errors
    /// Returns [`MemberError`] if the proofs cannot be obtained or the node is not admitted.
    pub fn membership(
        &self,
        dir: &Path,
        genesis: &Genesis,
    ) -> Result<Option<Arc<Membership>>, MemberError> {
        let includes_self = |membership: &Membership| {
            let mut members = membership.members.iter();
            members.any(|member| member.certificate.vote_key == self.certificate.vote_key)
        };
        let first = Membership::from_genesis(genesis);
        let Some(contact) = self.contact.as_ref().filter(|_| !includes_self(&first)) else {
            return Ok(None);
        };
        let stored_proofs = stored_proofs(dir)?;
        let mut light_client = LightClient::new(genesis).map_err(MemberError::Genesis)?;
        verify_proofs(&mut light_client, &stored_proofs)?;
        let newest =
            |light_client: &LightClient| light_client.membership(light_client.epoch()).cloned();
        if let Some(known) = newest(&light_client).filter(|known| includes_self(known)) {
            return Ok(Some(known));
        }
        let auth = ClientAuth::service(&AuthDir::of(dir))?;
        let client = Client::with_auth(contact, Limits::default(), &auth)?;
        let proofs = fetch_proofs(&client, &mut light_client, stored_proofs)?;
        store_proofs(dir, &proofs)?;
        match newest(&light_client).filter(|known| includes_self(known)) {
            Some(known) => Ok(Some(known)),
            None => Err(MemberError::NotAdmitted {
                name: self.certificate.name.clone(),
                dir: dir.to_owned(),
            }),
        }
    }
}

/// Reads the membership proofs stored in a member's directory. A missing or unreadable file counts
/// as empty.
pub(super) fn stored_proofs(dir: &Path) -> Result<Vec<MembershipProof>, MemberError> {
    let path = memberships_path(dir);
    match fs::read_to_string(&path) {
        Ok(text) => serde_json::from_str(&text).map_err(json_error(&path)),
        Err(_) => Ok(Vec::new()),
    }
}

/// Stores membership proofs in a member's directory.
///
/// # Errors
/// Returns [`MemberError`] if the file cannot be written.
pub fn store_proofs(dir: &Path, proofs: &[MembershipProof]) -> Result<(), MemberError> {
    write(&memberships_path(dir), &proofs)
}
