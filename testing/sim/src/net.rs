//! The simulated network between members, and between clients and members: loss, delay, reordering,
//! duplication, and one-way or two-way partitions.
//!
//! ```text
//!  from ──▶ partitioned? lost? ──▶ delay ──▶ (duplicated?) ──▶ the member's handler
//!                                                                   │ response
//!  from ◀── delay ◀── partitioned? lost? ◀──────────────────────────┘
//! ```
//! Messages are reordered because each has its own delay.

use crate::member::Member;
use crate::rng::SimRng;
use crate::time::{ms, since_start, sleep, spawn, timeout};
use bytes::Bytes;
use kanjo_transport::bus::{BusError, Topic};
use kanjo_transport::mesh::TrafficClass;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Time after which the transport closes a connection that carries nothing.
const IDLE_TIMEOUT: Duration = ms(5_000);

/// The way in which a partition shows at the ends of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// The connection breaks at once.
    Reset,
    /// Messages vanish, and the connection seems to be up until it times out.
    Silent,
}

/// Loss, duplication and delay rates of the network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkConditions {
    /// Share of messages lost, in parts per million.
    pub loss_ppm: u32,
    /// Share of messages delivered twice, in parts per million.
    pub duplicate_ppm: u32,
    /// Share of messages that are slow, in parts per million.
    pub slow_ppm: u32,
    /// Maximum delay of a slow message, in microseconds.
    pub slow_max_us: u64,
    /// The one-way delay that every message between members has on top of its random one.
    pub latency: Duration,
    /// The bytes of entries and of fetched data that each member can send per second, if limited.
    /// Other messages pass them.
    pub bytes_per_s: Option<u32>,
    /// Whether the time for that counts against a call's time to live, which is a bug.
    pub has_fixed_deadlines: bool,
}

/// Counts that show how much of pipelined replication a run has exercised.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WindowCounts {
    /// The most appends that were in flight from one member to another.
    pub appends_max: usize,
    /// Appends that were lost by chance while another was in flight.
    pub lost_requests: u64,
    /// The same for their responses.
    pub lost_responses: u64,
    /// Appends that arrived twice while another was in flight.
    pub duplicated: u64,
    /// Appends that arrived after a later one.
    pub reordered: u64,
}

/// The appends from one member to another.
#[derive(Default)]
struct AppendLane {
    /// Has one more reference for each append in flight.
    in_flight: Arc<()>,
    sent: u64,
    /// The highest number among those that have arrived.
    arrived: u64,
}

/// An append in flight.
struct Append {
    link: (u16, u16),
    number: u64,
    in_flight: Arc<()>,
}

#[derive(Default)]
struct State {
    members: BTreeMap<u16, Arc<Member>>,
    /// Blocked directions, as (sender, receiver), and when their connection breaks.
    blocked: BTreeMap<(u16, u16), Duration>,
    conditions: NetworkConditions,
    append_lanes: BTreeMap<(u16, u16), AppendLane>,
    /// The time until which each member's link is busy.
    busy_until: BTreeMap<u16, Duration>,
    window: WindowCounts,
    delivered: u64,
    lost: u64,
}

impl State {
    /// Returns whether both ends accept each other as members, which a connection requires.
    fn know_each_other(&self, one: u16, other: u16) -> bool {
        let knows =
            |one: u16, other: u16| self.members.get(&one).is_none_or(|member| member.knows(other));
        knows(one, other) && knows(other, one)
    }
}

/// The simulated network.
pub struct Net {
    rng: SimRng,
    state: Mutex<State>,
}

impl Net {
    /// Creates a network without faults.
    #[must_use]
    pub fn new(rng: SimRng) -> Self {
        Self { rng, state: Mutex::default() }
    }

    /// Attaches a member, so that it receives the messages for its number.
    pub fn join(&self, member: Arc<Member>) {
        self.state.lock().members.insert(member.me, member);
    }

    /// Detaches the member with this number.
    pub fn leave(&self, number: u16) {
        self.state.lock().members.remove(&number);
    }

    /// Returns the attached member with this number.
    #[must_use]
    pub fn member(&self, number: u16) -> Option<Arc<Member>> {
        self.state.lock().members.get(&number).cloned()
    }

    /// Returns all attached members, ordered by number.
    #[must_use]
    pub fn members(&self) -> Vec<Arc<Member>> {
        self.state.lock().members.values().cloned().collect()
    }

    /// Sets the loss, duplication and delay rates.
    pub fn set_conditions(&self, conditions: NetworkConditions) {
        self.state.lock().conditions = conditions;
    }

    /// Blocks all traffic from `from` to `to`.
    pub fn block(&self, from: u16, to: u16, cut: Cut) {
        let delay = if cut == Cut::Silent { IDLE_TIMEOUT } else { Duration::ZERO };
        self.state.lock().blocked.entry((from, to)).or_insert(since_start() + delay);
    }

    /// Returns whether `me` can exchange messages with no other member, whatever it believes.
    #[must_use]
    pub fn is_cut_off(&self, me: u16) -> bool {
        let state = self.state.lock();
        let is_blocked = |from, to| state.blocked.contains_key(&(from, to));
        state.members.keys().all(|it| *it == me || is_blocked(me, *it) || is_blocked(*it, me))
    }

    /// Removes all partitions.
    pub fn heal(&self) {
        self.state.lock().blocked.clear();
    }

    /// Returns the numbers of messages delivered and lost so far.
    #[must_use]
    pub fn counts(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.delivered, state.lost)
    }

    /// Returns what has happened to pipelined appends so far.
    #[must_use]
    pub fn window_counts(&self) -> WindowCounts {
        self.state.lock().window
    }

    fn begin_append(&self, link: (u16, u16)) -> Append {
        let state = &mut *self.state.lock();
        let lane = state.append_lanes.entry(link).or_default();
        lane.sent += 1;
        state.window.appends_max = state.window.appends_max.max(Arc::strong_count(&lane.in_flight));
        Append { link, number: lane.sent, in_flight: lane.in_flight.clone() }
    }

    /// Counts a fault of an append, if others are in flight and no partition is the cause.
    fn count_fault(&self, append: Option<&Append>, count: fn(&mut WindowCounts) -> &mut u64) {
        let mut state = self.state.lock();
        let is_pipelined = append.is_some_and(|it| Arc::strong_count(&it.in_flight) > 2);
        if is_pipelined && state.blocked.is_empty() {
            *count(&mut state.window) += 1;
        }
    }

    fn count_arrival(&self, append: &Append) {
        let state = &mut *self.state.lock();
        let lane = state.append_lanes.entry(append.link).or_default();
        state.window.reordered += u64::from(append.number < lane.arrived);
        lane.arrived = lane.arrived.max(append.number);
    }

    /// Returns the members that `me` is connected to. A partition in either direction breaks a
    /// connection, sooner or [later](Cut::Silent).
    #[must_use]
    pub fn reachable(&self, me: u16) -> BTreeSet<u16> {
        let state = self.state.lock();
        let others = state.members.keys().copied().filter(|other| *other != me);
        let is_broken = |link| state.blocked.get(&link).is_some_and(|at| *at <= since_start());
        let is_connected = |other: &u16| {
            !is_broken((me, *other))
                && !is_broken((*other, me))
                && state.know_each_other(me, *other)
        };
        others.filter(is_connected).collect()
    }

    /// Returns a message's delay, or `None` if it is lost.
    fn delay(&self, from: u16, to: u16) -> Option<Duration> {
        let mut state = self.state.lock();
        let conditions = state.conditions;
        if !state.know_each_other(from, to)
            || state.blocked.contains_key(&(from, to))
            || self.rng.chance_ppm(conditions.loss_ppm)
        {
            state.lost += 1;
            return None;
        }
        state.delivered += 1;
        let slow = self.rng.chance_ppm(conditions.slow_ppm);
        let max_us = if slow { conditions.slow_max_us.max(600) } else { 600 };
        let latency = if from == to { Duration::ZERO } else { conditions.latency };
        Some(latency + self.rng.micros(100, max_us))
    }

    /// Queues a body on the link of `from`, and returns the time until it has passed that.
    fn transmit(&self, from: u16, topic: Topic, bytes: usize) -> Duration {
        let (state, now) = (&mut *self.state.lock(), since_start());
        let is_transfer = TrafficClass::of(topic) != TrafficClass::Control;
        let Some(rate) = state.conditions.bytes_per_s.filter(|_| is_transfer) else {
            return Duration::ZERO;
        };
        let until = state.busy_until.entry(from).or_default();
        *until = now.max(*until) + Duration::from_secs(bytes as u64) / rate;
        *until - now
    }

    /// Works like [`kanjo_transport::bus::Bus::is_transferring_entries`].
    #[must_use]
    pub fn is_transferring(&self, from: u16) -> bool {
        self.state.lock().busy_until.get(&from).is_some_and(|until| *until > since_start())
    }

    fn is_duplicated(&self) -> bool {
        let ppm = self.state.lock().conditions.duplicate_ppm;
        self.rng.chance_ppm(ppm)
    }

    /// Delivers a request and returns its response.
    ///
    /// # Errors
    /// Fails like [`kanjo_transport::bus::Bus::call`].
    pub async fn call(
        self: Arc<Self>,
        from: u16,
        to: u16,
        topic: Topic,
        body: Bytes,
        ttl: Duration,
    ) -> Result<Bytes, BusError> {
        let transmission = self.transmit(from, topic, body.len());
        let is_fixed = self.state.lock().conditions.has_fixed_deadlines;
        let ttl = if is_fixed { ttl } else { ttl + transmission };
        let call = async {
            if !self.state.lock().know_each_other(from, to) {
                return Err(BusError::Unreachable { to, why: "not a member".to_owned() });
            }
            let append = (topic == Topic::Append).then(|| self.begin_append((from, to)));
            let Some(delay) = self.delay(from, to) else {
                self.count_fault(append.as_ref(), |counts| &mut counts.lost_requests);
                return std::future::pending().await;
            };
            sleep(transmission + delay).await;
            append.iter().for_each(|append| self.count_arrival(append));
            let Some(member) = self.member(to) else {
                return Err(BusError::Unreachable { to, why: "down".to_owned() });
            };
            if self.is_duplicated() {
                self.count_fault(append.as_ref(), |counts| &mut counts.duplicated);
                let again = self.rng.micros(10, 5_000);
                let member = member.clone();
                let body = body.clone();
                spawn(async move {
                    sleep(again).await;
                    // The response to the duplicate is discarded.
                    let _ = member.handle_request(from, topic, body).await;
                });
            }
            let answer = member.handle_request(from, topic, body).await;
            let Some(delay) = self.delay(to, from) else {
                self.count_fault(append.as_ref(), |counts| &mut counts.lost_responses);
                return std::future::pending().await;
            };
            sleep(delay).await;
            answer.map_err(|error| BusError::Refused(error.to_string()))
        };
        timeout(ttl, call).await.unwrap_or(Err(BusError::Timeout))
    }

    /// Delivers a one-way message.
    pub fn send(self: &Arc<Self>, from: u16, to: u16, topic: Topic, body: Bytes) {
        let times = if self.is_duplicated() { 2 } else { 1 };
        for _ in 0..times {
            let Some(delay) = self.delay(from, to) else { continue };
            let net = self.clone();
            let body = body.clone();
            spawn(async move {
                sleep(delay).await;
                if let Some(member) = net.member(to) {
                    member.handle_message(from, topic, body);
                }
            });
        }
    }

    /// Returns the numbers of all attached members except `me`.
    #[must_use]
    pub fn others(&self, me: u16) -> Vec<u16> {
        self.state.lock().members.keys().copied().filter(|other| *other != me).collect()
    }

    /// Simulates one hop between a client and a member. Returns `false` if the message is lost.
    pub async fn client_hop(&self) -> bool {
        // Partitions never affect clients.
        match self.delay(u16::MAX, u16::MAX) {
            Some(delay) => {
                sleep(delay).await;
                true
            }
            None => false,
        }
    }
}
