//! Turns: lets one process at a time read, change and write a setting.
//!
//! A process stores a flag at a majority of the nodes, and reads the others' flags from there. Of
//! two that do so at once, at least one sees the other, lowers its own flag and tries again.

use super::replica::{Lifetime, Replica};
use super::{Sharing, State};
use kanjo_runtime::backoff::jitter;
use std::time::{Duration, Instant};

const PREFIX: &str = "settings/turn/";
/// The time after which the flag of a process that has died is forgotten.
const LIFETIME: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

fn has_rival(replica: &mut Replica, own: &str) -> bool {
    replica.accept_all(PREFIX);
    replica.list(PREFIX).iter().any(|it| it.name != own && !it.value.is_empty())
}

impl Sharing {
    /// Runs `work` while no other process does. Returns `None` if no turn comes in time, or if the
    /// nodes do not take the flag.
    pub(crate) fn in_turn<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        let deadline = Instant::now() + LIFETIME + Duration::from_secs(2);
        let _only_request = self.turn.try_lock_until(deadline)?;
        let name = format!("{PREFIX}{}", self.gate.run());
        let set_flag = |value: &[u8]| {
            self.state.lock().replica.write(&name, value.to_vec(), Lifetime::Volatile(LIFETIME));
            self.synchronize();
            let State { replica, .. } = &mut *self.state.lock();
            (!replica.is_unsent(&name)).then(|| has_rival(replica, &name))
        };
        loop {
            let is_contested = set_flag(b"true");
            if is_contested == Some(false) {
                let result = work();
                set_flag(b"");
                return Some(result);
            }
            set_flag(b"");
            is_contested.filter(|_| Instant::now() < deadline)?;
            std::thread::sleep(jitter(PAUSE));
        }
    }
}
