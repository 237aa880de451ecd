//! A future that runs to its end, but becomes a task of its own only if its caller gives up.

use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::runtime::Handle;

pub(super) struct Uncancellable<F: Future<Output: Send> + Send + 'static>(Option<Pin<Box<F>>>);

impl<F: Future<Output: Send> + Send> Uncancellable<F> {
    pub(super) fn new(future: F) -> Self {
        Self(Some(Box::pin(future)))
    }
}

impl<F: Future<Output: Send> + Send> Future for Uncancellable<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        // It is taken out, so that it is not resumed after a panic.
        let Some(mut future) = self.0.take() else { return Poll::Pending };
        let polled = future.as_mut().poll(context);
        self.0 = polled.is_pending().then_some(future);
        polled
    }
}

impl<F: Future<Output: Send> + Send> Drop for Uncancellable<F> {
    fn drop(&mut self) {
        if let Some((future, runtime)) = self.0.take().zip(Handle::try_current().ok()) {
            runtime.spawn(future);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn it_ends_although_it_is_dropped_while_it_waits() {
        let ((resume, resumed), (end, ended)) = (oneshot::channel(), oneshot::channel());
        let mut work = Uncancellable::new(async { end.send(resumed.await.unwrap()) });
        assert!(Pin::new(&mut work).poll(&mut Context::from_waker(Waker::noop())).is_pending());
        drop(work);
        resume.send(7).unwrap();
        assert_eq!(ended.await, Ok(7));
    }
}
