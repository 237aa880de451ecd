//! Message router: dispatches Raft RPCs, votes, notices and other requests from peers.

use crate::cluster::ClusterState;
use crate::cluster::commit::fetch;
use crate::cluster::commit::finality::Event;
use crate::cluster::commit::signing::ToSign;
use crate::cluster::control::{attestation, recovery};
use crate::cluster::credentials::CredentialSync;
use crate::cluster::error::RequestError;
use crate::cluster::payee_names;
use crate::cluster::snapshot;
use bytes::Bytes;
use crossbeam_channel::Sender;
use futures_util::TryFutureExt as _;
use kanjo_consensus::raft::RaftNode;
use kanjo_consensus::vote::decode_votes;
use kanjo_node_data::clock::NodeClock;
use kanjo_node_data::persist::store::BlockStore;
use kanjo_node_data::query::payee_names::PayeeNames;
use kanjo_node_data::query::reader::Reader;
use kanjo_replica::history::History;
use kanjo_transport::bus::{BoxFuture, Handler, Rejection, Topic};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::RwLock;
use std::sync::{Arc, Weak};
use tokio::sync::Semaphore;

/// Maximum number of requests served from disk concurrently.
const READERS_MAX: usize = 2;

/// Routes incoming bus traffic. Connections come up before Raft starts; until then, requests fail
/// with an error that asks the caller to retry.
#[derive(Default)]
pub struct Router {
    parts: RwLock<Option<Routes>>,
}

/// The destinations of incoming messages.
pub struct Routes {
    /// Weak, so that a connection that outlives the node does not keep its log open.
    pub(crate) store: Weak<BlockStore>,
    pub(crate) cluster: Arc<ClusterState>,
    pub(crate) raft: RaftNode<TokioRuntime>,
    pub(crate) finality: Sender<Event>,
    pub(crate) signer: Sender<ToSign>,
    credentials: Arc<CredentialSync>,
    payee_names: Arc<PayeeNames>,
    clock: Arc<NodeClock>,
    readers: Arc<Semaphore>,
    /// Apart from `readers`, so that old blocks never delay the certificates that finality needs.
    history_readers: Arc<Semaphore>,
}

impl Routes {
    /// Connects the requests of peers to the parts that answer them.
    pub fn new(
        reader: &Reader,
        cluster: Arc<ClusterState>,
        raft: RaftNode<TokioRuntime>,
        finality: Sender<Event>,
        signer: Sender<ToSign>,
        credentials: Arc<CredentialSync>,
    ) -> Self {
        let store = Arc::downgrade(&reader.store);
        let readers = Arc::new(Semaphore::new(READERS_MAX));
        Self {
            store,
            cluster,
            raft,
            finality,
            signer,
            credentials,
            payee_names: reader.payee_names.clone(),
            clock: reader.clock.clone(),
            readers,
            history_readers: Arc::new(Semaphore::new(READERS_MAX)),
        }
    }

    fn history(&self) -> Option<Arc<History>> {
        self.store.upgrade()?.log.history().cloned()
    }

    /// Handles a member's announcement that a height is final.
    fn on_announcement(&self, from: u16, body: &[u8]) {
        let announcement = match self.cluster.announcements.receive(from, body) {
            Ok(announcement) => announcement,
            Err(why) => return self.cluster.record_suspicion(from, why.to_string()),
        };
        let tip = self.store.upgrade().map(|store| store.tip());
        if let Some(tip) = tip.filter(|tip| tip.height == announcement.height)
            && tip.header_hash != announcement.header
        {
            let height = tip.height;
            let theirs = announcement.header;
            let ours = tip.header_hash;
            let why =
                format!("announced {theirs} as final at height {height}, but this node has {ours}");
            tracing::error!(from, why, "two headers at one height");
            self.cluster.record_suspicion(from, why);
        }
    }
}

/// Runs a disk read on a blocking thread, within a concurrency limit.
fn read<W>(
    readers: &Arc<Semaphore>,
    work: W,
) -> impl Future<Output = Result<Bytes, RequestError>> + use<W>
where
    W: FnOnce() -> Result<Bytes, RequestError> + Send + 'static,
{
    let readers = readers.clone();
    async move {
        let permit = readers.acquire_owned().await.map_err(|_| RequestError::Stopping)?;
        // The read keeps its permit even if the request expires.
        tokio::task::spawn_blocking(move || (work(), permit).0).await?
    }
}

/// Converts a response to the form in which the transport sends it.
fn respond(
    response: impl Future<Output = Result<Bytes, RequestError>> + Send + 'static,
) -> BoxFuture<'static, Result<Bytes, Rejection>> {
    Box::pin(response.map_err(Rejection::new))
}

impl Router {
    /// Starts routing to `routes`.
    pub fn open(&self, routes: Routes) {
        *self.parts.write() = Some(routes);
    }

    /// Stops routing. This breaks a reference cycle: the connections own the router, and the routes
    /// own the connections.
    pub fn close(&self) {
        let routes = self.parts.write().take();
        drop(routes);
    }
}

impl Handler for Router {
    fn call(
        &self,
        from: u16,
        topic: Topic,
        body: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, Rejection>> {
        let parts = self.parts.read();
        let Some(routes) = parts.as_ref() else {
            return respond(async { Err(RequestError::Starting) });
        };
        routes.cluster.record_request(from, topic);
        match topic {
            Topic::Append if routes.cluster.snapshot.pauses_replication() => {
                respond(async { Err(RequestError::FetchingSnapshot) })
            }
            Topic::Snapshot => {
                let store = routes.store.clone();
                respond(read(&routes.readers, move || match store.upgrade() {
                    Some(store) => snapshot::server::answer(&store, &body),
                    None => Err(RequestError::Starting),
                }))
            }
            Topic::Append | Topic::Elect | Topic::Transfer => {
                Box::pin(routes.raft.handle(from, topic, body).map_err(Rejection::new))
            }
            Topic::Fetch => {
                let store = routes.store.clone();
                respond(read(&routes.readers, move || match store.upgrade() {
                    Some(store) => fetch::answer(&store.log.logs_only(), &body),
                    None => Err(RequestError::Starting),
                }))
            }
            Topic::Recovery => {
                let store = routes.store.clone();
                let cluster = routes.cluster.clone();
                respond(read(&routes.readers, move || match store.upgrade() {
                    Some(store) => recovery::answer(&cluster, &store, from, &body),
                    None => Err(RequestError::Starting),
                }))
            }
            Topic::Placement => {
                let status = routes.history().and_then(|history| history.answer_status());
                respond(async { status.ok_or(RequestError::Starting) })
            }
            Topic::History => {
                let history = routes.history().ok_or(RequestError::Stopping);
                respond(read(&routes.history_readers, move || Ok(history?.answer(&body)?)))
            }
            Topic::Ping => {
                let store = routes.store.upgrade().ok_or(RequestError::Stopping);
                let tip = store.map(|it| it.tip().height);
                let report = tip.map(|tip| routes.cluster.answer_ping(&routes.clock.now(), tip));
                respond(async { report })
            }
            Topic::Notices => {
                let cluster = routes.cluster.clone();
                respond(async move { Ok(cluster.serve_notice(from, body).await?) })
            }
            Topic::Credentials => {
                let credentials = routes.credentials.clone();
                respond(async move { credentials.answer(from, &body).await })
            }
            Topic::SharedSettings => {
                let settings = routes.credentials.settings.clone();
                respond(async move { settings.answer(from, &body).await })
            }
            Topic::PayeeNames => {
                let names = routes.payee_names.clone();
                respond(payee_names::answer(routes.cluster.clone(), names, from, body))
            }
            Topic::Attestation => {
                let cluster = routes.cluster.clone();
                let signer = routes.signer.clone();
                respond(attestation::answer(cluster, signer, from, body))
            }
            Topic::Votes
            | Topic::Final
            | Topic::Telemetry
            | Topic::Netting
            | Topic::Ring
            | Topic::Broker => respond(async move { Err(RequestError::WrongTopic(topic)) }),
        }
    }

    fn message(&self, from: u16, topic: Topic, body: Bytes) {
        let parts = self.parts.read();
        let Some(routes) = parts.as_ref() else { return };
        match topic {
            Topic::Votes => match decode_votes(body) {
                // Accept only the sender's own votes, so that nobody can occupy another voter's
                // slot.
                Ok(votes) if votes.iter().all(|vote| vote.vote.voter == from) => {
                    let _ = routes.finality.send(Event::PeerVotes(votes));
                }
                Ok(_) => {
                    routes.cluster.record_suspicion(from, "sent votes of other members".to_owned())
                }
                Err(error) => routes.cluster.record_suspicion(from, error.to_string()),
            },
            Topic::Telemetry => {
                if let Err(why) = routes.cluster.telemetry.receive(from, &body) {
                    routes.cluster.record_suspicion(from, why.to_string());
                }
            }
            Topic::Elect => routes.raft.handle_message(from, body),
            Topic::Final => routes.on_announcement(from, &body),
            _ => {}
        }
    }
}
