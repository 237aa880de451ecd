//! A response body that can be evicted on its own, from a connection that other clients share.

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use kanjo_limits::{Caller, Lease};
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// A body whose memory counts against its client until it is sent or evicted.
pub(super) struct EvictableBody {
    /// `None` after the eviction.
    body: Arc<Mutex<Option<Body>>>,
    _lease: Lease,
    /// Frees the body. Nothing else would, because a body that nobody reads is not polled.
    _evictor: JoinSet<()>,
}

impl EvictableBody {
    pub(super) fn new(body: Body, bytes: usize, caller: &Caller) -> Self {
        let (body, evicted) = (Arc::new(Mutex::new(Some(body))), Arc::new(Notify::new()));
        let lease =
            caller.limiter().responses.admit(caller.client().clone(), bytes, evicted.clone());
        let (held, mut evictor) = (body.clone(), JoinSet::new());
        evictor.spawn(async move {
            evicted.notified().await;
            *held.lock() = None;
        });
        Self { body, _lease: lease, _evictor: evictor }
    }
}

impl HttpBody for EvictableBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        match &mut *self.body.lock() {
            Some(body) => Pin::new(body).poll_frame(context),
            None => Poll::Ready(Some(Err(axum::Error::new("the response was evicted")))),
        }
    }

    fn size_hint(&self) -> SizeHint {
        self.body.lock().as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_limits::{ClientId, Limiter, Limits};

    #[tokio::test]
    async fn only_the_response_of_the_largest_holder_is_freed() {
        let limiter = Limiter::new(Limits { response_mib: 1, ..Limits::default() });
        let held = [("alice", 100), ("eve", 900), ("bob", 100)].map(|(name, kib)| {
            let caller = limiter.caller(ClientId::User(name.into()), 0);
            EvictableBody::new(Body::from(name), kib << 10, &caller)
        });
        tokio::task::yield_now().await;
        assert_eq!(held.each_ref().map(|it| it.body.lock().is_some()), [true, false, true]);
    }
}
