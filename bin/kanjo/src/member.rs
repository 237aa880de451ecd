//! Creates and reads the data directory of a cluster member.
//!
//! ```text
//! DIR/genesis.json      the ledger's genesis
//! DIR/link.key          secret transport key, for connections to other nodes
//! DIR/member.json       the node's certificate, addresses and sentinel
//! DIR/memberships.json  membership proofs, for a node that joined after the genesis
//! DIR/sentinel/         the sentinel's vote key, double-sign guard and socket
//! ```
//! The sentinel is a separate process whose directory can be anywhere. By default it is inside the
//! node's data directory.

use crate::attestor::AttestorChoice;
use crate::discovery::MembershipDiscovery;
use crate::error::{CliError, CliResult};
use kanjo_api::cluster::NodeRole;
use kanjo_client::Client;
use kanjo_node::MemberOptions;
use kanjo_proof::LightClient;
use kanjo_proof::proof::MembershipProof;
use kanjo_sentinel::client::{Signer, SignerError};
use kanjo_sentinel::directory;
use kanjo_sentinel::{RemoteSigner, RemoteSignerConfig};
use kanjo_transport::keys::TransportKey;
use kanjo_types::membership::{Membership, NodeCertificate};
use kanjo_types::{ChainId, Genesis};
use serde::{Deserialize, Serialize};
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Maximum length of a Unix socket path, in bytes.
const SOCKET_PATH_MAX: usize = 107;
/// How long a starting node waits for its sentinel.
const SENTINEL_TIMEOUT: Duration = Duration::from_secs(20);

/// The contents of `member.json`. Paths are relative to its directory.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberFile {
    /// The node's identity in the cluster.
    pub certificate: NodeCertificate,
    /// Listen address of the API.
    pub listen: SocketAddr,
    /// Listen address for peer connections, if it differs from the certificate's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link_listen: Option<SocketAddr>,
    /// The sentinel that signs for the node.
    pub sentinel: SentinelLocation,
    /// Roles that the node accepts. `None` accepts every role assigned to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roles: Option<Vec<NodeRole>>,
    /// Milliseconds after which an unreachable voter is ejected.
    #[serde(default = "eject_after_ms")]
    pub eject_after_ms: u64,
    /// Whether to transfer leadership to a voter with more than twice the leader's measured power.
    #[serde(default)]
    pub prefer_power: bool,
    /// API of a node from which to fetch memberships until one of them includes this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contact: Option<String>,
}

fn eject_after_ms() -> u64 {
    u64::try_from(MemberOptions::default().eject_after.as_millis()).unwrap_or(5_000)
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
    pub link_listen: Option<SocketAddr>,
}

/// A member whose keys have been generated but whose directory is not yet complete.
pub struct NewMember {
    /// The contents of `member.json`.
    pub file: MemberFile,
    /// The transport key, not yet written to disk.
    pub link: TransportKey,
}

fn path(dir: &Path) -> PathBuf {
    dir.join("member.json")
}

fn memberships_path(dir: &Path) -> PathBuf {
    dir.join("memberships.json")
}

/// Returns whether `dir` is the data directory of a cluster member.
pub fn is_member(dir: &Path) -> bool {
    path(dir).exists()
}

/// Generates a new member's keys: the sentinel's, which are written to `dir/sentinel`, and the
/// transport key.
pub fn new(
    dir: &Path,
    name: &str,
    kind: kanjo_types::membership::MemberKind,
    endpoints: &Endpoints,
    attestor: &AttestorChoice,
) -> CliResult<NewMember> {
    fs::create_dir_all(dir).map_err(|error| CliError::file(dir, error))?;
    let sentinel_dir = PathBuf::from("sentinel");
    let socket = sentinel_dir.join("node.sock");
    let absolute_dir = std::path::absolute(dir).map_err(|error| CliError::file(dir, error))?;
    let length = absolute_dir.join(&socket).as_os_str().len();
    if length > SOCKET_PATH_MAX {
        let what =
            format!("the path of its socket would be {length} bytes long, but the limit is 107");
        return Err(CliError::file(dir, what).hint("choose a directory with a shorter path"));
    }
    let made = absolute_dir.join(&sentinel_dir);
    let made = directory::init(&made, &attestor.settings(&made))
        .map_err(|error| CliError::new("sentinel", error))?;
    let link = TransportKey::generate().map_err(|error| CliError::new("key", error))?;
    let certificate = NodeCertificate {
        name: name.to_owned(),
        kind,
        vote_key: made.vote_key,
        link_key: link.public(),
        address: endpoints.address.clone(),
        api: endpoints.api.clone(),
        attestor: Some(made.pinned),
    };
    let sentinel = SentinelLocation { dir: sentinel_dir, socket, key: made.channel_key };
    let file = MemberFile {
        certificate,
        listen: endpoints.listen,
        link_listen: endpoints.link_listen,
        sentinel,
        roles: None,
        eject_after_ms: eject_after_ms(),
        prefer_power: false,
        contact: None,
    };
    Ok(NewMember { file, link })
}

impl NewMember {
    /// Writes the remaining files, after which the node can be started.
    pub fn create(&self, dir: &Path, genesis: &Genesis) -> CliResult {
        write(&path(dir), &self.file)?;
        kanjo_node::persist::data::create_member(dir, genesis, &self.link)
            .map_err(|error| CliError::new("data", error))
    }
}

fn write(path: &Path, content: &impl Serialize) -> CliResult {
    let text =
        serde_json::to_string_pretty(content).map_err(|error| CliError::file(path, error))?;
    let temporary = path.with_extension("json.tmp");
    fs::write(&temporary, format!("{text}\n"))
        .map_err(|error| CliError::file(&temporary, error))?;
    fs::rename(&temporary, path).map_err(|error| CliError::file(path, error))
}

/// Reads `member.json` from `dir`.
pub fn read(dir: &Path) -> CliResult<MemberFile> {
    let path = path(dir);
    let text = fs::read_to_string(&path).map_err(|error| CliError::file(&path, error))?;
    serde_json::from_str(&text).map_err(|error| CliError::file(&path, error))
}

impl MemberFile {
    /// Connects to the sentinel, retrying for a while in case it is still starting.
    pub fn signer(&self, dir: &Path, chain: ChainId) -> CliResult<Box<dyn Signer>> {
        let link = TransportKey::read(&dir.join("link.key"))
            .map_err(|error| CliError::new("key", error))?;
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
                Err(error) => return Err(self.no_sentinel(dir, &socket, &error)),
            }
        }
    }

    fn no_sentinel(&self, dir: &Path, socket: &Path, error: &SignerError) -> CliError {
        let next = format!(
            "start it: kanjo-sentinel run --dir {} --socket {} --node-key {}",
            dir.join(&self.sentinel.dir).display(),
            socket.display(),
            hex::encode(self.certificate.link_key)
        );
        CliError::new("sentinel", error).hint(next)
    }

    /// Returns the node's cluster options.
    pub fn options(&self, membership: Option<Arc<Membership>>) -> MemberOptions {
        MemberOptions {
            link_listen: self.link_listen,
            eject_after: Duration::from_millis(self.eject_after_ms),
            roles: self.roles.clone(),
            prefer_power: self.prefer_power,
            membership,
            ..MemberOptions::default()
        }
    }

    /// Returns the latest proven membership for a node that joined after the genesis, and `None`
    /// for a genesis member. Uses the stored proofs, and fetches newer ones from the contact if
    /// those do not include this node. Fails if the node has not been admitted.
    pub fn membership(&self, dir: &Path, genesis: &Genesis) -> CliResult<Option<Arc<Membership>>> {
        let includes_self = |membership: &Membership| {
            let mut members = membership.members.iter();
            members.any(|member| member.certificate.vote_key == self.certificate.vote_key)
        };
        let first = Membership::from_genesis(genesis);
        let Some(contact) = self.contact.as_ref().filter(|_| !includes_self(&first)) else {
            return Ok(None);
        };
        let stored_proofs = stored_proofs(dir)?;
        let mut light_client =
            LightClient::new(genesis).map_err(|error| CliError::new("genesis", error))?;
        verify_proofs(&mut light_client, &stored_proofs)?;
        let newest =
            |light_client: &LightClient| light_client.membership(light_client.epoch()).cloned();
        if let Some(known) = newest(&light_client).filter(|known| includes_self(known)) {
            return Ok(Some(known));
        }
        let proofs = fetch_proofs(&Client::new(contact)?, &mut light_client, stored_proofs)?;
        store_proofs(dir, &proofs)?;
        match newest(&light_client).filter(|known| includes_self(known)) {
            Some(known) => Ok(Some(known)),
            None => Err(not_admitted(&self.certificate.name, dir)),
        }
    }
}

impl MemberFile {
    /// Returns the membership discovery to use when this node cannot reach a leader.
    pub fn discovery(&self, dir: &Path, genesis: &Genesis) -> Option<MembershipDiscovery> {
        let proofs = stored_proofs(dir).unwrap_or_default();
        MembershipDiscovery::new(genesis, &proofs, self.certificate.vote_key, self.contact.clone())
    }
}

fn not_admitted(name: &str, dir: &Path) -> CliError {
    let file = dir.join("certificate.json");
    CliError::new("not_admitted", format!("{name} is not a member of the cluster yet"))
        .hint(format!("have a governor admit it: kanjo cluster add {}", file.display()))
}

fn verify_proofs(light_client: &mut LightClient, proofs: &[MembershipProof]) -> CliResult {
    let verified = proofs.iter().try_for_each(|proof| light_client.advance(proof));
    verified
        .map_err(|error| CliError::new("memberships", format!("invalid membership proof: {error}")))
}

/// Fetches and verifies the membership proofs after the light client's current epoch, and returns
/// them appended to `proofs`.
pub fn fetch_proofs(
    client: &Client,
    light_client: &mut LightClient,
    mut proofs: Vec<MembershipProof>,
) -> CliResult<Vec<MembershipProof>> {
    loop {
        let more: Vec<MembershipProof> = client.membership_proofs(light_client.epoch())?;
        if more.is_empty() {
            return Ok(proofs);
        }
        let before = light_client.epoch();
        verify_proofs(light_client, &more)?;
        if light_client.epoch() == before {
            return Err(CliError::new(
                "bad_answer",
                "the node returned no newer membership proofs than the known ones",
            ));
        }
        proofs.extend(more);
    }
}

/// Reads the membership proofs stored in a member's directory. A missing or unreadable file counts
/// as empty.
fn stored_proofs(dir: &Path) -> CliResult<Vec<MembershipProof>> {
    let path = memberships_path(dir);
    match fs::read_to_string(&path) {
        Ok(text) => serde_json::from_str(&text).map_err(|error| CliError::file(&path, error)),
        Err(_) => Ok(Vec::new()),
    }
}

/// Stores membership proofs in a member's directory.
pub fn store_proofs(dir: &Path, proofs: &[MembershipProof]) -> CliResult {
    write(&memberships_path(dir), &proofs)
}

/// Returns the path of the sentinel binary: `given`, or else the one next to this binary.
pub fn sentinel_binary(given: Option<&PathBuf>) -> CliResult<PathBuf> {
    if let Some(given) = given {
        return Ok(given.clone());
    }
    let own = std::env::current_exe().map_err(|error| CliError::new("program", error))?;
    let sibling = own.with_file_name("kanjo-sentinel");
    if sibling.is_file() {
        return Ok(sibling);
    }
    Err(CliError::new("no_sentinel", format!("{} does not exist", sibling.display()))
        .hint("build it with 'cargo build --release -p kanjo-sentinel', or pass --sentinel FILE"))
}
