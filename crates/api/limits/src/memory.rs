//! The memory that this process may use, and the share of it that a pool or cache gets.

use rustix::process::{Resource, getrlimit};
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The memory from which pools and caches have their full size, in MiB.
const FULL_MIB: usize = 4_096;

/// The amount from [`Memory::limit_process`], in MiB.
static CEILING_MIB: AtomicUsize = AtomicUsize::new(usize::MAX);

/// An amount of memory to which pools and caches are fitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// The amount, in MiB.
    pub mib: usize,
}

impl Memory {
    /// Returns the least of the machine's memory, the limits of this process's control groups, and
    /// its limits on resident memory, data and address space, as they were at the first call. It
    /// is no more than [`Memory::limit_process`] has allowed.
    #[must_use]
    pub fn of_process() -> Self {
        static MEMORY: LazyLock<Memory> = LazyLock::new(|| {
            let read = |path| std::fs::read_to_string(path).unwrap_or_default();
            let limits = [
                getrlimit(Resource::Rss).current,
                getrlimit(Resource::Data).current,
                getrlimit(Resource::As).current,
                machine_bytes(&read("/proc/meminfo")),
                cgroup_bytes(Path::new("/sys/fs/cgroup"), &read("/proc/self/cgroup")),
            ];
            let bytes = limits.into_iter().flatten().min().unwrap_or(u64::MAX);
            Memory { mib: usize::try_from(bytes >> 20).unwrap_or(usize::MAX) }
        });
        Self { mib: MEMORY.mib.min(CEILING_MIB.load(Ordering::Relaxed)) }
    }

    /// Fits the pools and caches that this process creates from now on to at most this amount.
    pub fn limit_process(self) {
        CEILING_MIB.fetch_min(self.mib, Ordering::Relaxed);
    }

    /// Returns the amount, in MiB.
    #[must_use]
    pub fn mib(self) -> usize {
        self.mib
    }

    /// Scales the size of a pool or cache: `full` from 4 GiB, and less in proportion below.
    #[must_use]
    pub fn scale(self, full: usize) -> usize {
        full.saturating_mul(self.mib.min(FULL_MIB)) / FULL_MIB
    }
}

fn machine_bytes(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1_024)
}

/// Returns the lowest memory limit of the control `groups`, as `/proc/self/cgroup` lists them, and
/// of their ancestors. A container may see its own group at the `root` of the file system.
fn cgroup_bytes(root: &Path, groups: &str) -> Option<u64> {
    let lowest = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (mount, file) = match controllers {
            "" => (root.to_owned(), "memory.max"),
            "memory" => (root.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        let limit = |group: &Path| {
            std::fs::read_to_string(mount.join(group).join(file)).ok()?.trim().parse::<u64>().ok()
        };
        Path::new(group.trim_start_matches('/')).ancestors().filter_map(limit).min()
    };
    groups.lines().filter_map(lowest).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_group_and_its_ancestors_applies() {
        let root = tempfile::tempdir().unwrap();
        for (file, limit) in [
            ("pod/node/memory.max", "max\n"),
            ("pod/memory.max", "700\n"),
            ("memory.max", "900\n"),
            ("memory/memory.limit_in_bytes", "500\n"),
        ] {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, limit).unwrap();
        }
        let limit = |groups| cgroup_bytes(root.path(), groups);
        assert_eq!(limit("0::/pod/node\n"), Some(700));
        assert_eq!(limit("4:memory:/docker/1f\n1:cpu:/\n"), Some(500));
        assert_eq!(limit("1:cpu:/pod\n"), None);
        assert_eq!(machine_bytes("MemTotal:     2048 kB\nMemFree: 1 kB\n"), Some(2 << 20));
    }
}
