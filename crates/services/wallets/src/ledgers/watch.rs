//! Follows a ledger that is one of several: whether it answers, how busy it is, and which of its
//! payments the others have acknowledged. One long poll serves all requests that wait.

use kanjo_api::channels::ChannelList;
use kanjo_client::{Client, ClientError, Limits};
use kanjo_types::ClientId;
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The least time between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Interval at which the load is measured, and a ledger that fails is asked again.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);
/// For how long a ledger must fail before requests no longer try it. A failover is shorter.
const DOWN_AFTER: Duration = Duration::from_secs(5);

/// What the latest polls have shown.
#[derive(Debug, Default)]
pub(crate) struct Sight {
    pub channels: ChannelList,
    /// Transactions per second, as a moving average.
    pub load: u64,
    failing_since: Option<Instant>,
}

impl Sight {
    pub(crate) fn is_down(&self) -> bool {
        self.failing_since.is_some_and(|since| since.elapsed() >= DOWN_AFTER)
    }

    /// Returns a number that changes whenever a payment comes back, once there has been a poll.
    pub(crate) fn returns(&self) -> Option<u64> {
        let numbers = self.channels.channels.iter().map(|it| it.last_returned);
        (self.channels.height > 0).then(|| numbers.fold(0, u64::wrapping_add))
    }

    /// Returns whether the ledgers of `payees` have answered all payments up to `height`.
    fn has_answers(&self, height: u64, payees: &[ClientId]) -> bool {
        let mut used = self.channels.channels.iter().filter(|it| payees.contains(&it.client));
        self.channels.height >= height
            && used.all(|it| it.oldest_height.is_none_or(|it| it > height))
    }
}

pub(crate) struct Watch {
    sight: Arc<watch::Sender<Sight>>,
    started: Once,
}

impl Default for Watch {
    fn default() -> Self {
        Self { sight: Arc::default(), started: Once::new() }
    }
}

/// The transactions of a ledger at one time.
type Count = (Instant, u64);

fn poll(
    client: &Client,
    sight: &watch::Sender<Sight>,
    count: &mut Option<Count>,
) -> Result<(), ClientError> {
    let after = Some(sight.borrow().channels.height).filter(|height| *height > 0);
    let (channels, mut load) = (client.channels(after)?, sight.borrow().load);
    if count.is_none_or(|(at, _)| at.elapsed() >= MEASURE_INTERVAL) {
        let now = (Instant::now(), client.status()?.transactions);
        if let Some((at, earlier)) = count.replace(now) {
            let elapsed_ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
            load = (3 * load + now.1.saturating_sub(earlier) * 1_000 / elapsed_ms) / 4;
        }
    }
    sight.send_replace(Sight { channels, load, failing_since: None });
    Ok(())
}

impl Watch {
    /// Starts the thread, unless it runs. It ends with the watch.
    pub(crate) fn start(&self, client: &Client) {
        self.started.call_once(|| {
            let limits =
                Limits { attempts: 1, read: DOWN_AFTER, connect: DOWN_AFTER, ..Limits::default() };
            let (client, weak) = (client.limited(limits), Arc::downgrade(&self.sight));
            std::thread::spawn(move || {
                let mut count = None;
                while let Some(sight) = weak.upgrade() {
                    let (start, mut pause) = (Instant::now(), POLL_INTERVAL);
                    // After a restore, the heights that the client has seen are gone.
                    if poll(&client.on_timeline(None), &sight, &mut count).is_err() {
                        sight.send_modify(|it| _ = it.failing_since.get_or_insert(start));
                        pause = MEASURE_INTERVAL;
                    }
                    std::thread::sleep(pause.saturating_sub(start.elapsed()));
                }
            });
        });
    }

    pub(crate) fn sight(&self) -> watch::Ref<'_, Sight> {
        self.sight.borrow()
    }

    /// Waits up to `limit` until the ledgers of `payees` have answered all payments up to `height`.
    /// Returns [`Sight::returns`] as of then, if they have.
    pub(crate) async fn answers(
        &self,
        height: u64,
        payees: &[ClientId],
        limit: Duration,
    ) -> Option<u64> {
        let mut sights = self.sight.subscribe();
        let answered = sights.wait_for(|it| it.has_answers(height, payees));
        tokio::time::timeout(limit, answered).await.ok()?.ok()?.returns()
    }
}
