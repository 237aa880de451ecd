//! The list of open sessions, through which they are cancelled and terminated.

use super::Session;
use crate::error::SqlError;
use parking_lot::{Condvar, Mutex, RwLock, RwLockReadGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The open sessions, by process id.
#[derive(Default)]
pub(crate) struct SessionRegistry {
    sessions: Mutex<BTreeMap<i32, Weak<Session>>>,
    closed: Condvar,
    /// Each connection holds this for reading.
    connections: RwLock<()>,
    last_id: AtomicU32,
}

impl SessionRegistry {
    /// Registers the session that `create` returns for an unused, positive process id.
    pub(super) fn add(&self, create: impl FnOnce(i32) -> Session) -> Arc<Session> {
        let mut sessions = self.sessions.lock();
        let id = loop {
            let id = self.last_id.fetch_add(1, Ordering::Relaxed).cast_signed() & i32::MAX;
            if id > 0 && !sessions.contains_key(&id) {
                break id;
            }
        };
        let session = Arc::new(create(id));
        sessions.insert(id, Arc::downgrade(&session));
        session
    }

    pub(super) fn remove(&self, id: i32) {
        self.sessions.lock().remove(&id);
        self.closed.notify_all();
    }

    pub(crate) fn get(&self, id: i32) -> Option<Arc<Session>> {
        self.sessions.lock().get(&id)?.upgrade()
    }

    /// Returns a guard for which [`Self::terminate_all`] waits. A connection needs it because it
    /// sends its last error after its session has ended.
    pub(crate) fn hold_connection(&self) -> RwLockReadGuard<'_, ()> {
        self.connections.read()
    }

    /// Terminates all sessions with `reason`, and waits up to `timeout` for them and their
    /// connections to end.
    pub(crate) fn terminate_all(&self, reason: &SqlError, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let open: Vec<_> = self.sessions.lock().values().cloned().collect();
        open.iter()
            .filter_map(Weak::upgrade)
            .for_each(|session| session.interrupt.terminate_with(reason.clone()));
        self.closed.wait_while_for(&mut self.sessions.lock(), |open| !open.is_empty(), timeout);
        drop(self.connections.try_write_until(deadline));
    }
}
