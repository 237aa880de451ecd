//! A fixed share of a core for some processes, through a control group of either version.

use kanjo_cli_kit::error::{CliError, CliResult};
use std::fs;
use std::path::{Path, PathBuf};

/// The kernel refills a quota at this interval. A longer one would hold back Raft's heartbeats,
/// and a quota cannot be less than a millisecond.
const PERIOD_US: u64 = 25_000;
/// The least share that the kernel accepts with that period.
pub const PERCENT_MIN: u64 = 100 * 1_000 / PERIOD_US;
/// The file of a quota in version 1.
const QUOTA_V1: &str = "cpu.cfs_quota_us";

/// Returns the root of the hierarchy that has the CPU controller.
pub fn root() -> PathBuf {
    let root = Path::new("/sys/fs/cgroup");
    if root.join("cpu").join(QUOTA_V1).exists() { root.join("cpu") } else { root.to_owned() }
}

/// A control group. It is removed when it is dropped, if its processes have ended by then.
pub struct ControlGroup(PathBuf);

impl ControlGroup {
    /// Creates the group `name` in the group `parent`, without a limit.
    pub fn create(parent: &Path, name: &str) -> CliResult<Self> {
        let dir = parent.join(name);
        // An interrupted run leaves its empty groups behind, and the next one takes them over.
        if !dir.is_dir() {
            fs::create_dir(&dir).map_err(|error| unusable(&dir, &error))?;
        }
        let group = Self(dir);
        group.limit(None).map(|()| group)
    }

    /// Moves a process into the group, with all its threads.
    pub fn add(&self, process: u32) -> CliResult {
        self.write("cgroup.procs", &process.to_string())
    }

    /// Limits all processes of the group together to `percent` of one core, or lifts the limit.
    pub fn limit(&self, percent: Option<u64>) -> CliResult {
        let quota = percent.map(|percent| (PERIOD_US * percent / 100).to_string());
        if self.0.join(QUOTA_V1).exists() {
            self.write("cpu.cfs_period_us", &PERIOD_US.to_string())?;
            self.write(QUOTA_V1, quota.as_deref().unwrap_or("-1"))
        } else {
            self.write("cpu.max", &format!("{} {PERIOD_US}", quota.as_deref().unwrap_or("max")))
        }
    }

    fn write(&self, file: &str, value: &str) -> CliResult {
        let path = self.0.join(file);
        fs::write(&path, value).map_err(|error| unusable(&path, &error))
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

fn unusable(path: &Path, error: &std::io::Error) -> CliError {
    CliError::new("control_group", format!("cannot set a CPU quota in {}: {error}", path.display()))
        .hint("run this as root, or pass --control-group with one that you own")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_is_written_in_the_form_of_its_version() {
        let parent = tempfile::tempdir().unwrap();
        fs::create_dir(parent.path().join("v1")).unwrap();
        fs::write(parent.path().join("v1").join(QUOTA_V1), "1000").unwrap();
        let read = |file: &str| fs::read_to_string(parent.path().join(file)).unwrap();
        let files = || ["v1/cpu.cfs_quota_us", "v1/cpu.cfs_period_us", "v2/cpu.max"].map(read);
        let groups = ["v1", "v2"].map(|name| ControlGroup::create(parent.path(), name).unwrap());
        assert_eq!(files(), ["-1", "25000", "max 25000"]);
        groups.iter().for_each(|group| group.limit(Some(PERCENT_MIN)).unwrap());
        assert_eq!(files(), ["1000", "25000", "1000 25000"]);
    }
}
