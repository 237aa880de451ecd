//! Log output of every Kanjo service: text or JSON on standard error, rate-limited per call site.
//!
//! The settings are environment variables, so that child processes such as the sentinel and the SQL
//! server inherit them. `docs/operating/monitoring.md` describes them for operators.

mod rate_limit;

use crate::origin::Origin;
use rate_limit::{RateLimiter, SUMMARY_TARGET, WINDOW};
use std::io::{self, IsTerminal as _};
use tracing::Dispatch;
use tracing_subscriber::filter::{LevelFilter, ParseError, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;

/// The format of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Time, level, message and `name=value` fields.
    Text,
    /// One JSON object per line.
    Json,
}

/// Logging cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// `KANJO_LOG_FORMAT` has this unknown value.
    #[error("KANJO_LOG_FORMAT is {0:?}; set it to text or json")]
    Format(String),
    /// `KANJO_LOG` is not a filter.
    #[error("KANJO_LOG is invalid: {0}; use a level such as info, or warn,kanjo_node=debug")]
    Filter(#[from] ParseError),
    /// `KANJO_LOG` has this word where a level belongs.
    #[error(
        "KANJO_LOG has the unknown level {0:?}; use error, warn, info, debug, trace or off, and \
        MODULE=LEVEL for a module"
    )]
    Level(String),
    /// The thread that reports suppressed lines could not be started.
    #[error("cannot start the logging thread: {0}")]
    Thread(io::Error),
}

/// Sets up logging to standard error, unless the process already has a subscriber. The arguments
/// apply where `KANJO_LOG` and `KANJO_LOG_FORMAT` are unset or empty.
///
/// # Errors
/// Returns [`InitError`] if a variable is invalid or no thread can be started.
pub fn init(default_filter: &str, default_format: Format) -> Result<(), InitError> {
    let filter = parse_filter(variable("KANJO_LOG").as_deref().unwrap_or(default_filter))?;
    let format = variable("KANJO_LOG_FORMAT").map_or(Ok(default_format), parse_format)?;
    let has_colour = io::stderr().is_terminal() && variable("NO_COLOR").is_none();
    let limiter = RateLimiter::default();
    let dispatch = dispatch(filter, format, has_colour, limiter.clone(), io::stderr);
    if tracing::dispatcher::set_global_default(dispatch).is_err() {
        return Ok(());
    }
    let summarize = move || {
        loop {
            std::thread::sleep(WINDOW);
            limiter.end_window();
        }
    };
    let thread = std::thread::Builder::new().name("kanjo-logging".to_owned());
    thread.spawn(summarize).map(drop).map_err(InitError::Thread)
}

/// Logs a warning with the event `debug_build`, unless this is a release build. Every server calls
/// it when it starts.
pub fn warn_if_debug_build() {
    if cfg!(debug_assertions) {
        tracing::warn!(
            event = "debug_build",
            "this is a debug build, which is slow; for production, {}",
            Origin::current().release_advice()
        );
    }
}

fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

fn parse_format(name: String) -> Result<Format, InitError> {
    match name.as_str() {
        "text" => Ok(Format::Text),
        "json" => Ok(Format::Json),
        _ => Err(InitError::Format(name)),
    }
}

/// Parses a filter. openraft warns about every retry to an unreachable member, twenty times a
/// second, whereas the node logs the loss once. It therefore logs only errors unless it is named.
///
/// `Targets` takes any other word than a level for a module, and silences the modules that it
/// does not name. So that a typo cannot silence a service, such a word is refused, and modules that
/// are not named log warnings.
fn parse_filter(directives: &str) -> Result<Targets, InitError> {
    let mut all: Vec<&str> =
        directives.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
    // A missing level, and a filter by span such as `[request]=debug`, count as unknown levels.
    let levels: Vec<&str> = all
        .iter()
        .copied()
        .filter(|it| !it.contains('=') || it.contains('[') || it.ends_with('='))
        .collect();
    if let Some(word) = levels.iter().find(|word| word.parse::<LevelFilter>().is_err()) {
        return Err(InitError::Level((*word).to_owned()));
    }
    if levels.is_empty() {
        all.push("warn");
    }
    if !directives.contains("openraft") && directives != "off" {
        all.push("openraft=error");
    }
    Ok(all.join(",").parse::<Targets>()?.with_target(SUMMARY_TARGET, LevelFilter::WARN))
}

fn dispatch(
    filter: Targets,
    format: Format,
    has_colour: bool,
    limiter: RateLimiter,
    writer: impl for<'a> MakeWriter<'a> + Send + Sync + 'static,
) -> Dispatch {
    let filtered = tracing_subscriber::registry().with(filter).with(limiter);
    let lines = tracing_subscriber::fmt::layer().with_writer(writer);
    match format {
        Format::Text => {
            Dispatch::new(filtered.with(lines.with_ansi(has_colour).with_target(false)))
        }
        Format::Json => Dispatch::new(filtered.with(lines.with_ansi(false).json())),
    }
}

#[cfg(test)]
mod tests {
    use super::rate_limit::LINES_MAX;
    use super::*;
    use parking_lot::Mutex;
    use serde_json::Value;
    use std::sync::Arc;

    #[derive(Clone, Default)]
    struct Buffer(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Buffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Returns the `fields` of the lines that `work` logs.
    fn capture(filter: &str, work: impl FnOnce(&RateLimiter)) -> Vec<Value> {
        let (buffer, limiter) = (Buffer::default(), RateLimiter::default());
        let (filter, writer) = (parse_filter(filter).unwrap(), buffer.clone());
        let logs = dispatch(filter, Format::Json, true, limiter.clone(), move || writer.clone());
        tracing::dispatcher::with_default(&logs, || work(&limiter));
        let text = String::from_utf8(buffer.0.lock().clone()).unwrap();
        let fields = |line| serde_json::from_str::<Value>(line).unwrap()["fields"].take();
        text.lines().map(fields).collect()
    }

    fn count(lines: &[Value], message: &str) -> u64 {
        lines.iter().filter(|line| line["message"] == message).count() as u64
    }

    #[test]
    fn a_flood_is_cut_and_counted_without_hiding_other_lines() {
        let flood = |lines| (0..lines).for_each(|n| tracing::error!(target: "app", n, "flood"));
        let lines = capture("error", |limiter| {
            flood(13_269);
            tracing::error!(target: "app", "other");
            (0..100).for_each(|_| tracing::warn!(target: "app", "filtered"));
            limiter.end_window();
            flood(LINES_MAX);
            limiter.end_window();
        });
        assert_eq!((count(&lines, "flood"), count(&lines, "other")), (2 * LINES_MAX, 1));
        let summaries = lines.iter().filter(|line| line["event"] == "log_suppressed");
        let [summary] = summaries.collect::<Vec<_>>()[..] else { panic!("{lines:?}") };
        assert_eq!(summary["suppressed"], 13_269 - LINES_MAX);
        assert_eq!(summary["source"], "app");
        assert_eq!(summary["severity"], "ERROR");
    }

    #[test]
    fn debug_lines_are_not_limited() {
        let work = |_: &RateLimiter| (0..100).for_each(|_| tracing::debug!(target: "app", "step"));
        assert_eq!(count(&capture("debug", work), "step"), 100);
    }

    #[test]
    fn raft_retries_are_logged_only_on_request() {
        let work = |_: &RateLimiter| {
            tracing::warn!(target: "openraft::replication", "retry");
            tracing::error!(target: "openraft::core", "fatal");
        };
        for (filter, retries, errors) in
            [("info", 0, 1), ("openraft=warn", 1, 1), ("off", 0, 0), ("info, openraft=warn,", 1, 1)]
        {
            let lines = capture(filter, work);
            assert_eq!((count(&lines, "retry"), count(&lines, "fatal")), (retries, errors));
        }
    }

    #[test]
    fn invalid_settings_are_refused() {
        assert!(matches!(parse_format("yaml".to_owned()), Err(InitError::Format(_))));
        assert!(parse_filter("kanjo_node=loud").is_err());
        for filter in ["verbose", "warning", "info,kanjo_node", "app[span]=debug", "app="] {
            assert!(matches!(parse_filter(filter), Err(InitError::Level(_))), "{filter}");
        }
    }

    #[test]
    fn a_misspelt_module_does_not_silence_the_others() {
        let work = |_: &RateLimiter| tracing::warn!(target: "app", "trouble");
        assert_eq!(count(&capture("ap_p=debug", work), "trouble"), 1);
        assert_eq!(count(&capture("error,ap_p=debug", work), "trouble"), 0);
    }
}
