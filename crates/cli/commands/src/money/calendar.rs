//! The due dates of a schedule as a person states them: a first date, an interval and a time zone.

use clap::Args;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};
use kanjo_cli_kit::args::parse_recurrence;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{TimeArg, parse_when};
use kanjo_cli_kit::parse::ArgError;
use kanjo_types::money::{CalendarUnit, Recurrence};

const DAY_MS: u64 = 86_400_000;

/// Options that give the due dates of a schedule.
#[derive(Debug, Args)]
pub struct CalendarArgs {
    /// First due date: a time (2027-03-01T09:00:00Z, 2027-03-01T09:00+09:00), a local time in
    /// --time-zone (2027-03-01T09:00), or a duration from now (24h).
    #[arg(long, value_name = "TIME", value_parser = parse_first)]
    first: FirstDate,
    /// Interval between payments, such as 7d or 1month. Default: pay once.
    #[arg(long, value_name = "INTERVAL", value_parser = parse_recurrence)]
    every: Option<Recurrence>,
    /// Count days and months in this time zone, such as Asia/Tokyo. Default: the offset of --first,
    /// or UTC.
    #[arg(long, value_name = "ZONE")]
    time_zone: Option<String>,
}

#[derive(Debug, Clone, Copy)]
enum FirstDate {
    Utc(TimeArg),
    Local(DateTime, Option<Offset>),
}

fn parse_first(text: &str) -> Result<FirstDate, ArgError> {
    parse_when(text).map(FirstDate::Utc).or_else(|error| {
        let pieces = Pieces::parse(text).ok().filter(|it| it.time_zone_annotation().is_none());
        let pieces = pieces.ok_or(error)?;
        let time = pieces.date().to_datetime(pieces.time().unwrap_or_default());
        Ok(FirstDate::Local(time, pieces.to_numeric_offset()))
    })
}

impl CalendarArgs {
    /// Returns whether the first due date is a duration from now.
    pub fn is_relative(&self) -> bool {
        matches!(self.first, FirstDate::Utc(TimeArg::In(_)))
    }

    /// Returns the first due date, as ledger time, and the recurrence.
    pub fn resolve(&self, now_ms: u64) -> CliResult<(u64, Option<Recurrence>)> {
        let named = self.time_zone.as_deref().map(kanjo_api::time_zone::rule).transpose();
        let named = named.map_err(CliError::usage)?;
        let (first_ms, rule) = match self.first {
            FirstDate::Utc(time) => (time.ms(now_ms), named),
            FirstDate::Local(time, offset) => {
                let given = offset.map(fixed_rule);
                let rule = given.as_ref().or(named.as_ref()).ok_or_else(|| {
                    CliError::usage("--first is a local time: add Z, an offset or --time-zone ZONE")
                })?;
                let zoned = TimeZone::posix(rule).and_then(|zone| zone.to_timestamp(time));
                let ms = u64::try_from(zoned.map_err(CliError::usage)?.as_millisecond());
                (ms.map_err(|_| CliError::usage("--first is before 1970"))?, named.or(given))
            }
        };
        let (unit, count) = match (&self.every, &rule) {
            (Some(Recurrence::Months(months)), Some(_)) => (CalendarUnit::Months, *months),
            // Without clock changes, a day is a fixed interval.
            (Some(Recurrence::Milliseconds(ms)), _)
                if self.time_zone.is_some() && ms.is_multiple_of(DAY_MS) =>
            {
                (CalendarUnit::Days, u16::try_from(ms / DAY_MS).unwrap_or(u16::MAX))
            }
            _ => return Ok((first_ms, self.every.clone())),
        };
        Ok((first_ms, rule.map(|time_zone| Recurrence::Local { unit, count, time_zone })))
    }
}

/// Returns the POSIX TZ rule of a fixed offset, whose sign is the opposite of RFC 3339's.
fn fixed_rule(offset: Offset) -> String {
    let (own, posix) = if offset.is_negative() { ('-', '+') } else { ('+', '-') };
    let total = offset.seconds().abs();
    let (hours, minutes, seconds) = (total / 3_600, total / 60 % 60, total % 60);
    match (minutes, seconds) {
        (0, 0) => format!("<{own}{hours:02}>{posix}{hours}"),
        _ => format!("<{own}{hours:02}{minutes:02}>{posix}{hours}:{minutes:02}:{seconds:02}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-02-28T15:00:00Z, which is 1 March in Japan.
    const MARCH_JST_MS: u64 = 1_803_826_800_000;

    fn resolve(
        first: &str,
        every: &str,
        zone: Option<&str>,
    ) -> CliResult<(u64, Option<Recurrence>)> {
        let (first, every) = (parse_first(first).unwrap(), parse_recurrence(every).ok());
        CalendarArgs { first, every, time_zone: zone.map(str::to_owned) }.resolve(0)
    }

    #[test]
    fn months_are_counted_in_the_zone_or_the_offset_that_was_given() {
        let monthly = |rule: &str| {
            let (unit, time_zone) = (CalendarUnit::Months, rule.to_owned());
            (MARCH_JST_MS, Some(Recurrence::Local { unit, count: 1, time_zone }))
        };
        for first in ["2027-03-01", "2027-02-28T15:00:00Z", "2027-02-28T10:00-05:00"] {
            assert_eq!(resolve(first, "1month", Some("Asia/Tokyo")).unwrap(), monthly("JST-9"));
        }
        for (first, rule) in [
            ("2027-03-01T00:00:00+09:00", "<+09>-9"),
            ("2027-02-28T11:30-03:30", "<-0330>+3:30:00"),
        ] {
            assert_eq!(resolve(first, "1month", None).unwrap(), monthly(rule));
        }
    }

    #[test]
    fn a_local_time_needs_a_known_zone() {
        assert!(resolve("2027-03-01T00:00", "1month", None).is_err());
        assert!(resolve("2027-03-01T00:00", "1month", Some("Mars/Olympus")).is_err());
    }
}
