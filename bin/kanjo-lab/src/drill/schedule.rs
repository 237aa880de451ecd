//! The schedule of `kanjo drill sakura`: the payment rate and the timing of the outage.

use clap::Args;
use kanjo_cli_kit::output::text::{duration, parse_duration};
use std::time::Duration;

/// Number of accounts in the original experiment, and the length of its two-node outage in seconds.
pub const ACCOUNTS: u64 = 10_800_000;
const OUTAGE_S: u64 = 360;
/// Payments per second of the original, whose accounts paid within an hour.
const DEFAULT_RATE: u64 = ACCOUNTS / 3_600;
/// Seconds that two graceful stops take under load, with the original number of accounts.
const STOPS_S: u64 = 55;
/// Maximum length of a pass or an outage, in seconds.
const LENGTH_S_MAX: u64 = 86_400;

/// Options for the payment rate and the outage length.
#[derive(Debug, Default, Args)]
pub struct ScheduleArgs {
    /// Time over which to spread the payments of a pass, such as 60s; the original took 1h.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, group = "pace")]
    duration: Option<u64>,
    /// Payments per second, as an alternative to --duration (default: 3,000).
    #[arg(long, value_name = "N", group = "pace",
        value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// Send payments at maximum speed.
    #[arg(long, group = "pace")]
    unpaced: bool,
    /// How long two of the three nodes stay offline (default: 6m, or a third of a shorter pass).
    /// They restart early once all payments are made, or seven eighths of them with --unpaced.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    outage: Option<u64>,
}

/// A duration that a drill cannot use.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected whole seconds from 1s to 1d, such as 60s or 6m")]
struct InvalidDuration;

/// Parses a duration into whole seconds. A bare number means seconds.
fn parse_seconds(text: &str) -> Result<u64, InvalidDuration> {
    let length = text.parse().map(Duration::from_secs).or_else(|_| parse_duration(text));
    let length = length.map_err(|_| InvalidDuration)?;
    if length.subsec_nanos() > 0 || !(1..=LENGTH_S_MAX).contains(&length.as_secs()) {
        return Err(InvalidDuration);
    }
    Ok(length.as_secs())
}

/// The schedule of a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Schedule {
    /// Number of accounts, each of which pays once.
    pub accounts: u64,
    /// Payments per second, or `None` for maximum speed.
    pub rate: Option<u64>,
    /// Length of the outage in seconds.
    pub outage_s: u64,
}

impl Schedule {
    /// Builds the schedule from `args`, with defaults as close to the original experiment as
    /// possible.
    pub fn new(accounts: u64, args: &ScheduleArgs) -> Self {
        let rate = args.duration.map(|seconds| accounts.div_ceil(seconds)).or(args.rate);
        let rate = (!args.unpaced).then(|| rate.unwrap_or(DEFAULT_RATE));
        let whole = Self { accounts, rate, outage_s: args.outage.unwrap_or(OUTAGE_S) };
        let paid_after = whole.payments_before_outage(true) + whole.payments_during_outage(true);
        match rate {
            Some(rate) if args.outage.is_none() && whole.is_nearly_done(paid_after) => {
                Self { outage_s: (accounts / rate / 3).max(1), ..whole }
            }
            _ => whole,
        }
    }

    /// Returns the number of payments due while the nodes are stopping or offline.
    fn payments_during_outage(self, planned: bool) -> u64 {
        let stops_s = if planned { STOPS_S * self.accounts / ACCOUNTS } else { 0 };
        self.rate.map_or(0, |rate| rate * (self.outage_s + stops_s))
    }

    /// Returns the number of payments after which the outage starts: a third of the total, or fewer
    /// if that is needed to centre a full-length outage.
    pub fn payments_before_outage(self, planned: bool) -> u64 {
        let third = self.accounts / 3;
        let rest = self.accounts.checked_sub(self.payments_during_outage(planned));
        rest.map_or(third, |rest| (rest / 2).min(third))
    }

    /// Returns whether the outage must end early, so that payments remain for the recovery. At a
    /// fixed rate the outage always has its full length, even if the stops took longer than
    /// expected.
    pub fn should_end_outage(self, paid: u64) -> bool {
        self.rate.is_none() && self.is_nearly_done(paid)
    }

    /// Returns whether too few payments remain for the period after the outage.
    fn is_nearly_done(self, paid: u64) -> bool {
        let left = if self.rate.is_some() { 16 } else { 8 };
        self.accounts.saturating_sub(paid) * left <= self.accounts
    }

    /// Returns the command-line options that reproduce this schedule.
    pub fn options(self) -> String {
        let pace = self.rate.map_or("--unpaced".to_owned(), |rate| format!("--rate {rate}"));
        format!("--accounts {} {pace} --outage {}", self.accounts, duration(self.outage_s * 1_000))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lasting(accounts: u64, seconds: u64) -> Schedule {
        Schedule::new(accounts, &ScheduleArgs { duration: Some(seconds), ..Default::default() })
    }

    #[test]
    fn an_outage_of_six_minutes_is_not_cut_short() {
        let original = Schedule::new(ACCOUNTS, &ScheduleArgs::default());
        assert_eq!(original.options(), "--accounts 10800000 --rate 3000 --outage 6m");
        let schedule = Schedule { rate: Some(20_500), ..original };
        let at = |rate| Schedule { rate, ..schedule };
        for planned in [false, true] {
            for rate in [None, Some(5_000), Some(1_000_000)] {
                assert_eq!(at(rate).payments_before_outage(planned), ACCOUNTS / 3);
            }
            // The outage is centred, and ends before nearly all payments are made.
            let before = schedule.payments_before_outage(planned);
            let after = before + 20_500 * if planned { 360 + STOPS_S } else { 360 };
            assert_eq!(ACCOUNTS - after, before);
            assert!(!schedule.is_nearly_done(after));
        }
        assert!(at(None).should_end_outage(ACCOUNTS / 8 * 7));
        assert!(!at(None).should_end_outage(ACCOUNTS / 8 * 6));
        assert!(schedule.is_nearly_done(ACCOUNTS + 1));
        assert!(!schedule.should_end_outage(ACCOUNTS - 1));
    }

    #[test]
    fn a_short_pass_has_its_outage_in_the_middle_third() {
        let short = lasting(108_000, 60);
        assert_eq!(short.options(), "--accounts 108000 --rate 1800 --outage 20s");
        assert_eq!(short.payments_before_outage(true), 36_000);
        assert_eq!(lasting(10_000, 1).outage_s, 1);
        let original = lasting(ACCOUNTS, 3_600);
        assert_eq!((original.rate, original.outage_s), (Some(3_000), 360));
    }

    #[test]
    fn lengths_are_whole_seconds_up_to_a_day() {
        assert_eq!(["360", "360s", "6m"].map(parse_seconds), [Ok(360), Ok(360), Ok(360)]);
        for bad in ["", "0", "0s", "1500ms", "2d", "-1", "six"] {
            assert!(parse_seconds(bad).is_err(), "{bad}");
        }
    }
}
