//! Energy measurement through the CPU's RAPL counters, where available.

use std::path::{Path, PathBuf};

/// The sysfs directory of the energy counters.
const POWERCAP: &str = "/sys/class/powercap";

/// A reading of the energy counters of all CPU packages.
#[derive(Debug, Clone)]
pub struct EnergyReading(Vec<Counter>);

#[derive(Debug, Clone)]
struct Counter {
    path: PathBuf,
    microjoules: u64,
    /// The value at which the counter wraps around.
    range: u64,
}

fn number(path: &Path) -> Option<u64> {
    std::fs::read_to_string(path).ok()?.trim().parse().ok()
}

impl EnergyReading {
    /// Reads the counters. Returns `None` if there are none or this user may not read them.
    pub fn read() -> Option<Self> {
        Self::read_from(Path::new(POWERCAP))
    }

    fn read_from(dir: &Path) -> Option<Self> {
        let mut counters = Vec::new();
        for entry in std::fs::read_dir(dir).ok()?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            // Count only packages (`intel-rapl:0`), which already include their subdomains.
            if name.starts_with("intel-rapl:") && name.matches(':').count() == 1 {
                let path = entry.path();
                let microjoules = number(&path.join("energy_uj"))?;
                let range = number(&path.join("max_energy_range_uj")).unwrap_or(u64::MAX);
                counters.push(Counter { path, microjoules, range });
            }
        }
        (!counters.is_empty()).then_some(Self(counters))
    }

    /// Returns the microjoules used by all packages since `before`. Tolerates one wraparound.
    pub fn microjoules_since(&self, before: &Self) -> u64 {
        let used = |now: &Counter| {
            let earlier = before.0.iter().find(|earlier| earlier.path == now.path);
            let earlier = earlier.map_or(now.microjoules, |earlier| earlier.microjoules);
            match now.microjoules.checked_sub(earlier) {
                Some(used) => used,
                None => now.range.saturating_sub(earlier).saturating_add(now.microjoules),
            }
        };
        self.0.iter().map(used).fold(0, u64::saturating_add)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(dir: &Path, package: &str, microjoules: u64) {
        let dir = dir.join(package);
        std::fs::create_dir_all(&dir).expect("made");
        std::fs::write(dir.join("energy_uj"), format!("{microjoules}\n")).expect("written");
        std::fs::write(dir.join("max_energy_range_uj"), "1000\n").expect("written");
    }

    #[test]
    fn packages_are_summed_across_a_counter_wraparound() {
        let dir = tempfile::tempdir().expect("a directory");
        assert!(EnergyReading::read_from(dir.path()).is_none());
        set(dir.path(), "intel-rapl:0", 100);
        set(dir.path(), "intel-rapl:1", 900);
        set(dir.path(), "intel-rapl:0:0", 7);
        let before = EnergyReading::read_from(dir.path()).expect("readable");
        set(dir.path(), "intel-rapl:0", 150);
        set(dir.path(), "intel-rapl:1", 20);
        let after = EnergyReading::read_from(dir.path()).expect("readable");
        assert_eq!(after.microjoules_since(&before), 50 + 120);
    }
}
