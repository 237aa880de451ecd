//! The soak's calendar: the system clock of every process jumps a month at a time.
//!
//! The soak starts itself again with [libfaketime](https://github.com/wolfcw/libfaketime), and its
//! children inherit that. So the binaries under test are unchanged, and they see a jump as they
//! would after their machines were paused. Monotonic clocks are left alone.
//!
//! # Invariant
//! All activity of a month happens on its day [`BUSY_DAY`] in UTC, so each day's closing balances
//! follow from the model.

use super::failure;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_runtime::files::{Readers, replace};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// The day of each month on which the clock stops.
pub const BUSY_DAY: i8 = 15;
/// The variable that names libfaketime's file with the offset of the clock.
const OFFSET_VARIABLE: &str = "FAKETIME_TIMESTAMP_FILE";
/// How long a process may take to read a new offset: libfaketime caches it for a second.
const SPREAD: Duration = Duration::from_millis(2_200);

/// The shifted system clock. Dropping it removes the file of its offset.
pub struct Calendar {
    file: PathBuf,
    offset_s: i64,
    /// The present date.
    pub today: Date,
}

impl Calendar {
    /// Returns the calendar, set to next month. At the first call, this process is replaced.
    pub fn start() -> CliResult<Self> {
        // The process keeps its id when it is replaced.
        let file = std::env::temp_dir().join(format!("kanjo-soak-clock-{}", std::process::id()));
        if std::env::var_os(OFFSET_VARIABLE).is_some_and(|it| it == file) {
            let today = TimeZone::UTC.to_datetime(Timestamp::now()).date();
            let today = today.with().day(BUSY_DAY).build().map_err(failure)?;
            let mut calendar = Self { file, offset_s: 0, today };
            return calendar.advance().map(|()| calendar);
        }
        let library = kanjo_testing::faketime::library().map_err(|error| {
            failure(format!("the calendar needs libfaketime: {error}"))
                .hint("install the package faketime")
        })?;
        std::fs::File::create_new(&file)
            .and_then(|_| std::fs::write(&file, "+0"))
            .map_err(|error| CliError::file(&file, error))?;
        let error = Command::new(std::env::current_exe().map_err(failure)?)
            .args(std::env::args_os().skip(1))
            .env("LD_PRELOAD", library)
            .env(OFFSET_VARIABLE, &file)
            .env("FAKETIME_CACHE_DURATION", "1")
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
            // PostgreSQL may run as another user, who could not open the shared memory.
            .env("FAKETIME_DISABLE_SHM", "1")
            .env("NO_FAKE_STAT", "1")
            .exec();
        Err(failure(error))
    }

    /// Sets all system clocks to the start of next month's busy day.
    pub fn advance(&mut self) -> CliResult {
        self.today = self.today.checked_add(1.month()).map_err(failure)?;
        let target = TimeZone::UTC.to_timestamp(self.today.into()).map_err(failure)?;
        self.offset_s += target.as_second() - Timestamp::now().as_second();
        replace(&self.file, format!("+{}", self.offset_s).as_bytes(), Readers::Anyone)
            .map_err(|error| CliError::file(&self.file, error))?;
        std::thread::sleep(SPREAD);
        if Timestamp::now() < target {
            return Err(failure("libfaketime has not moved the clock"));
        }
        Ok(())
    }
}

impl Drop for Calendar {
    fn drop(&mut self) {
        // A leftover file in the temporary directory does no harm.
        let _ = std::fs::remove_file(&self.file);
    }
}
