//! The state that all sessions share.

use crate::limits::Limits;
use crate::protocol::server::Service;
use crate::providers::scope::Storage;
use crate::query::catalog::CatalogCache;
use crate::session::locks::LockManager;
use crate::session::registry::SessionRegistry;
use crate::session::roles::Roles;
use kanjo_access::handshake::{Authenticator, ClientLimits};
use kanjo_client::Client;
use kanjo_mvcc::MvccStore;
use kanjo_sql_types::Timestamp;
use kanjo_types::ChainId;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime::Handle;

/// The name of the default database, whose default schema is `public`.
pub(crate) const DATABASE: &str = "kanjo";

/// The state that all sessions share.
pub(crate) struct Engine {
    pub store: Arc<MvccStore>,
    pub storage: Arc<Storage>,
    pub catalogs: CatalogCache,
    pub system_catalogs: crate::pg_catalog::SchemaCache,
    pub sequences: crate::dml::Sequences,
    /// The client through which transactions are submitted.
    pub client: Option<Arc<Client>>,
    pub chain: ChainId,
    /// The validity period of transactions, once the node has reported its replay window.
    pub valid_for: OnceLock<Duration>,
    pub roles: Roles,
    pub limits: Limits,
    /// Authentication, signing policy and the audit log.
    pub authenticator: Arc<Authenticator>,
    pub client_limits: ClientLimits,
    /// The bytes that statements and cursors have drawn from the shared pool.
    pub memory_used: Arc<AtomicUsize>,
    /// The bytes that temporary files have reserved.
    pub disk_used: Arc<AtomicU64>,
    pub uncommitted: Arc<crate::session::transaction::UncommittedMemory>,
    /// The runtime that drives the sockets and timers, and runs requests to the node.
    pub runtime: Handle,
    /// The time at which the server started.
    pub start: Timestamp,
    pub sessions: SessionRegistry,
    pub locks: LockManager,
    pub commits: crate::session::transaction::LocalCommits,
}

impl Engine {
    pub(crate) fn new(
        service: Service,
        authenticator: Arc<Authenticator>,
        runtime: Handle,
    ) -> Self {
        let Service { store, log, client, chain, roles, limits } = service;
        Self {
            storage: Storage::new(log, Arc::clone(&authenticator), client.clone()),
            catalogs: CatalogCache::default(),
            system_catalogs: crate::pg_catalog::SchemaCache::default(),
            sequences: crate::dml::Sequences::default(),
            client_limits: limits.client_limits(Arc::clone(&authenticator.alerts)),
            memory_used: Arc::default(),
            disk_used: Arc::default(),
            uncommitted: crate::session::transaction::UncommittedMemory::new(
                limits.uncommitted_bytes_max,
            ),
            runtime,
            start: crate::session::now(),
            sessions: SessionRegistry::default(),
            locks: LockManager::default(),
            commits: crate::session::transaction::LocalCommits::default(),
            store,
            client,
            chain,
            valid_for: OnceLock::new(),
            roles,
            limits,
            authenticator,
        }
    }
}
