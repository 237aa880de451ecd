//! Human-readable formatting and parsing: times, durations, digit grouping, tables and terminal
//! colours.

use crate::parse::{ArgError, millis};
use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::sync::OnceLock;
use std::time::Duration;

/// Writes a line to standard output. A closed pipe (`kanjo … | head`) is not an error.
pub fn line(text: &str) {
    let mut out = std::io::stdout().lock();
    let written = out.write_all(text.as_bytes()).and_then(|()| out.write_all(b"\n"));
    let _ = written.and_then(|()| out.flush());
}

/// Writes a file's bytes to standard output. A closed pipe (`kanjo … | head`) is not an error.
pub fn write_file(bytes: &[u8]) -> crate::error::CliResult {
    let mut output = std::io::stdout().lock();
    match output.write_all(bytes).and_then(|()| output.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(crate::error::CliError::new("file", error))
        }
        _ => Ok(()),
    }
}

/// Writes a line to standard error.
pub fn note(text: &str) {
    let mut out = std::io::stderr().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.write_all(b"\n"));
}

/// Prints a formatted line to standard output.
#[macro_export]
macro_rules! say {
    () => { $crate::output::text::line("") };
    ($($arg:tt)*) => { $crate::output::text::line(&format!($($arg)*)) };
}
pub(crate) use say;

fn coloured() -> bool {
    static COLOURED: OnceLock<bool> = OnceLock::new();
    *COLOURED.get_or_init(|| {
        std::io::stdout().is_terminal()
            && std::env::var_os("NO_COLOR").is_none()
            && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
    })
}

fn paint(code: &str, text: &str) -> String {
    if coloured() { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_owned() }
}

/// Renders text in bold, if colours are enabled.
pub fn bold(text: &str) -> String {
    paint("1", text)
}

/// Renders text dimmed, if colours are enabled.
pub fn dim(text: &str) -> String {
    paint("2", text)
}

/// Renders text in green, if colours are enabled.
pub fn green(text: &str) -> String {
    paint("32", text)
}

/// Renders text in red, if colours are enabled.
pub fn red(text: &str) -> String {
    paint("31", text)
}

/// Formats an integer with thousands separators: `1234567` becomes `1,234,567`.
pub fn grouped(number: impl Into<u128>) -> String {
    group_digits(&number.into().to_string())
}

/// Inserts thousands separators into the integer part of a decimal number.
pub fn group_digits(number: &str) -> String {
    if let Some(magnitude) = number.strip_prefix('-') {
        return format!("-{}", group_digits(magnitude));
    }
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let mut out = String::with_capacity(number.len() + number.len() / 3);
    for (position, digit) in whole.chars().enumerate() {
        if position > 0 && (whole.len() - position).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    if !fraction.is_empty() {
        out.push('.');
        out.push_str(fraction);
    }
    out
}

/// The Unix epoch as a civil time, because `jiff::Timestamp` ends a day before the year 9999 does.
const EPOCH: jiff::civil::DateTime = jiff::civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// Formats milliseconds since the Unix epoch as ISO 8601 UTC: `2026-11-21T10:45:09.123Z`. A time
/// beyond the calendar is shown as a number.
pub fn utc(ms: u64) -> String {
    let Ok(time) = EPOCH.checked_add(Duration::from_millis(ms)) else {
        return format!("{ms} ms after 1970-01-01 UTC");
    };
    format!("{time:.3}Z")
}

/// Parses a duration such as `90s`, `2m`, `1h`, `7d` or `500ms`.
pub fn parse_duration(text: &str) -> Result<Duration, ArgError> {
    let digits = text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    let (number, unit) = text.split_at_checked(digits).ok_or(ArgError::Duration)?;
    let number: u64 = number.parse().map_err(|_| ArgError::Duration)?;
    let unit_ms = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return Err(ArgError::Duration),
    };
    number.checked_mul(unit_ms).map(Duration::from_millis).ok_or(ArgError::Duration)
}

/// Formats a duration in the largest unit that divides it exactly: 24 hours is `1d`, 90 seconds is
/// `90s`.
pub fn duration(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
    let fits = units.iter().find(|(unit, _)| ms > 0 && ms.is_multiple_of(*unit));
    fits.map_or_else(|| format!("{ms}ms"), |(unit, name)| format!("{}{name}", ms / unit))
}

/// Parses an RFC 3339 UTC time with up to three fractional digits, such as `2026-12-01T09:00:00Z`,
/// into milliseconds since the Unix epoch.
pub fn parse_time(text: &str) -> Result<u64, ArgError> {
    read_time(text).ok_or(ArgError::Time)
}

fn read_time(text: &str) -> Option<u64> {
    let (date, clock) = text.strip_suffix('Z')?.split_once('T')?;
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let digits = |text: &str, max_chars: usize| -> Option<u64> {
        let fine =
            (1..=max_chars).contains(&text.len()) && text.bytes().all(|c| c.is_ascii_digit());
        if fine { text.parse().ok() } else { None }
    };
    let fields = |text: &str, separator: char| -> Option<[u64; 3]> {
        let parts: Vec<u64> =
            text.split(separator).map(|part| digits(part, 4)).collect::<Option<_>>()?;
        parts.try_into().ok()
    };
    let [year, month, day] = fields(date, '-')?;
    let [hour, minute, second] = fields(clock, ':')?;
    let byte = |field: u64| i8::try_from(field).ok();
    let date = jiff::civil::Date::new(year.try_into().ok()?, byte(month)?, byte(day)?).ok()?;
    let time = jiff::civil::Time::new(byte(hour)?, byte(minute)?, byte(second)?, 0).ok()?;
    let seconds = u64::try_from(date.to_datetime(time).duration_since(EPOCH).as_secs()).ok()?;
    let millis = digits(fraction, 3)? * [100, 10, 1].get(fraction.len() - 1)?;
    Some(seconds * 1_000 + millis)
}

/// A time given on the command line: absolute (RFC 3339) or relative to now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeArg {
    /// A duration from now.
    In(Duration),
    /// Milliseconds since the Unix epoch.
    At(u64),
}

impl TimeArg {
    /// Returns whether the time depends on when the command runs.
    pub fn is_relative(self) -> bool {
        matches!(self, Self::In(_))
    }

    /// Resolves the time to milliseconds since the Unix epoch, given the current time `now_ms`.
    pub fn ms(self, now_ms: u64) -> u64 {
        match self {
            Self::In(after) => now_ms.saturating_add(millis(after)),
            Self::At(ms) => ms,
        }
    }
}

/// Parses an absolute time or a duration from now.
pub fn parse_when(text: &str) -> Result<TimeArg, ArgError> {
    if let Ok(after) = parse_duration(text) {
        return Ok(TimeArg::In(after));
    }
    read_time(text).map(TimeArg::At).ok_or(ArgError::TimeOrDuration)
}

/// The alignment of a table column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Align {
    /// Left-aligned, for text.
    Left,
    /// Right-aligned, for numbers.
    Right,
}

/// Aligned columns with a header.
pub struct Table {
    columns: Vec<(&'static str, Align)>,
    rows: Vec<Vec<String>>,
    indent: usize,
}

impl Table {
    /// Creates an empty table with the given column titles and alignments.
    pub fn new(columns: &[(&'static str, Align)]) -> Self {
        Self { columns: columns.to_vec(), rows: Vec::new(), indent: 0 }
    }

    /// Indents the table by `indent` spaces.
    pub fn indented(mut self, indent: usize) -> Self {
        self.indent = indent;
        self
    }

    /// Adds a row.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().collect());
    }

    /// Renders the table as lines, starting with the header.
    pub fn lines(&self) -> Vec<String> {
        let width_of = |column: usize, title: &str| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0).max(title.chars().count())
        };
        let widths: Vec<usize> =
            self.columns.iter().enumerate().map(|(at, (title, _))| width_of(at, title)).collect();
        let render = |cells: &mut dyn Iterator<Item = &str>| {
            let mut out = " ".repeat(self.indent);
            for (position, cell) in cells.enumerate() {
                let width = widths.get(position).copied().unwrap_or(0);
                let right = self.columns.get(position).is_some_and(|(_, a)| *a == Align::Right);
                if position > 0 {
                    out.push_str("  ");
                }
                let space = " ".repeat(width.saturating_sub(cell.chars().count()));
                let (before, after) =
                    if right { (space.as_str(), "") } else { ("", space.as_str()) };
                out.push_str(before);
                out.push_str(cell);
                out.push_str(after);
            }
            out.trim_end().to_owned()
        };
        let header = render(&mut self.columns.iter().map(|(title, _)| *title));
        let rows = self.rows.iter().map(|row| render(&mut row.iter().map(String::as_str)));
        std::iter::once(dim(&header)).chain(rows).collect()
    }

    /// Prints the table.
    pub fn print(&self) {
        self.lines().iter().for_each(|text| line(text));
    }
}

/// Truncates text to `max_chars` characters, ending with an ellipsis if it was longer.
pub fn clipped(text: &str, max_chars: usize) -> String {
    if text.chars().count() <= max_chars {
        return text.to_owned();
    }
    let start: String = text.chars().take(max_chars.saturating_sub(1)).collect();
    format!("{start}…")
}

/// Abbreviates an id to its first ten and last four characters, for narrow columns.
pub fn short(id: &impl std::fmt::Display) -> String {
    let text = id.to_string();
    let (Some(head), Some(tail)) = (text.get(..10), text.get(text.len().saturating_sub(4)..))
    else {
        return text;
    };
    if text.len() <= 16 { text.clone() } else { format!("{head}…{tail}") }
}

/// Describes a label in one line.
pub fn label_text(
    external_id: Option<&String>,
    category: Option<&String>,
    metadata: &BTreeMap<String, String>,
) -> String {
    let named = [("external id", external_id), ("category", category)];
    let named = named.into_iter().filter_map(|(name, value)| Some(format!("{name} {:?}", value?)));
    let pairs = metadata.iter().map(|(key, value)| format!("{key:?}={value:?}"));
    named.chain(pairs).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_iso_8601_utc() {
        assert_eq!(utc(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(utc(951_782_400_000), "2000-02-29T00:00:00.000Z");
        assert_eq!(utc(1_709_251_199_999), "2024-02-29T23:59:59.999Z");
        assert_eq!(utc(1_795_257_909_123), "2026-11-21T10:45:09.123Z");
        assert_eq!(utc(4_107_542_400_000), "2100-03-01T00:00:00.000Z");
        assert_eq!(utc(u64::MAX), "18446744073709551615 ms after 1970-01-01 UTC");
    }

    #[test]
    fn durations_need_a_unit() {
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(parse_duration("500ms"), Ok(Duration::from_millis(500)));
        for bad in ["", "2", "m", "-1s", "1.5h", "2 m", "99999999999999999999d", "1w"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn times_round_trip_through_text() {
        for ms in [0, 951_782_400_000, 1_709_251_199_999, 1_795_257_909_123, 4_107_542_400_000] {
            assert_eq!(parse_time(&utc(ms)), Ok(ms), "{}", utc(ms));
        }
        assert_eq!(parse_time("2026-11-21T10:45:09Z"), Ok(1_795_257_909_000));
        assert_eq!(parse_time("2026-11-21T10:45:09.1Z"), Ok(1_795_257_909_100));
        for bad in [
            "",
            "2026-11-21",
            "2026-11-21T10:45:09",
            "2026-11-21T10:45:09+01:00",
            "2026-02-29T00:00:00Z",
            "2026-13-01T00:00:00Z",
            "2026-00-01T00:00:00Z",
            "2026-11-00T00:00:00Z",
            "2026-11-21T24:00:00Z",
            "1969-12-31T23:59:59Z",
            "2026-11-21T10:45:09.1234Z",
            "2026-11-21T10:45:09.Z",
            "+026-11-21T10:45:09Z",
        ] {
            assert!(parse_time(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_moment_is_a_time_or_a_duration_from_now() {
        assert_eq!(parse_when("2d").map(|when| when.ms(1_000)), Ok(172_801_000));
        assert_eq!(parse_when("1970-01-01T00:00:07Z").map(|when| when.ms(1_000)), Ok(7_000));
        assert!(parse_when("tomorrow").is_err());
    }

    #[test]
    fn durations_are_shown_in_the_largest_unit_that_fits() {
        let shown = [0, 500, 90_000, 3_600_000, 5_400_000, 604_800_000].map(duration);
        assert_eq!(shown, ["0ms", "500ms", "90s", "1h", "90m", "7d"]);
    }

    #[test]
    fn digits_are_grouped_before_the_point_only() {
        assert_eq!(grouped(0u64), "0");
        assert_eq!(grouped(999u64), "999");
        assert_eq!(grouped(1_000u64), "1,000");
        assert_eq!(group_digits("1234567.891234"), "1,234,567.891234");
    }

    #[test]
    fn tables_are_aligned() {
        let mut table = Table::new(&[("height", Align::Right), ("producer", Align::Left)]);
        table.row(["9".to_owned(), "node-1".to_owned()]);
        table.row(["1,234,567".to_owned(), "n".to_owned()]);
        assert_eq!(table.lines(), ["   height  producer", "        9  node-1", "1,234,567  n"]);
    }

    #[test]
    fn ids_are_shortened_at_character_borders() {
        assert_eq!(short(&"abc"), "abc");
        assert_eq!(short(&"0123456789abcdefghij"), "0123456789…ghij");
    }
}
