//! When the payments of `kanjo drill sakura` are due, and when its nodes go and come back.

use crate::text::{duration, parse_duration};
use clap::Args;
use std::time::Duration;

/// Accounts of the original, and seconds for which two of its nodes were gone (mission C1, C3).
pub const ACCOUNTS: u64 = 10_800_000;
const OUTAGE_S: u64 = 360;
/// Payments a second unless told otherwise: much faster, and the original's accounts would have
/// paid before six minutes of outage are over.
const RATE: u64 = 20_500;
/// What planned stops of two nodes take with the original's accounts, under load.
const STOPS_S: u64 = 55;
/// Longest pass, and longest outage.
const LENGTH_S_MAX: u64 = 86_400;

/// How fast payments come, and how long nodes are gone.
#[derive(Debug, Default, Args)]
pub struct ScheduleArgs {
    /// Time over which the payments of a pass are spread, such as 60s; the original took 1h.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds, group = "pace")]
    duration: Option<u64>,
    /// Payments per second, instead of a --duration; 20,500 when neither is given.
    #[arg(long, value_name = "N", group = "pace",
        value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    rate: Option<u64>,
    /// Send payments as fast as answers come.
    #[arg(long, group = "pace")]
    unpaced: bool,
    /// Time for which two of the three nodes are gone: 6m, or a third of a pass that is too short
    /// for that. They come back earlier when all is paid; with --unpaced, seven eighths.
    #[arg(long, value_name = "TIME", value_parser = parse_seconds)]
    outage: Option<u64>,
}

/// A duration in whole seconds; a number alone is seconds.
fn parse_seconds(text: &str) -> Result<u64, String> {
    let length = text.parse().map(Duration::from_secs).or_else(|_| parse_duration(text))?;
    if length.subsec_nanos() > 0 || !(1..=LENGTH_S_MAX).contains(&length.as_secs()) {
        return Err("take whole seconds from 1s to 1d, such as 60s or 6m".to_owned());
    }
    Ok(length.as_secs())
}

/// The course of a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Schedule {
    /// Each pays once.
    pub accounts: u64,
    /// Payments per second; as fast as answers come when there is none.
    pub rate: Option<u64>,
    /// How long two nodes are to be gone.
    pub outage_s: u64,
}

impl Schedule {
    /// What was asked for, and for the rest what is most like the original.
    pub fn new(accounts: u64, args: &ScheduleArgs) -> Self {
        let rate = args.duration.map(|seconds| accounts.div_ceil(seconds)).or(args.rate);
        let rate = (!args.unpaced).then(|| rate.unwrap_or(RATE));
        let whole = Self { accounts, rate, outage_s: args.outage.unwrap_or(OUTAGE_S) };
        let paid_after = whole.paid_before(true) + whole.paid_meanwhile(true);
        match rate {
            Some(rate) if args.outage.is_none() && whole.is_nearly_all(paid_after) => {
                Self { outage_s: (accounts / rate / 3).max(1), ..whole }
            }
            _ => whole,
        }
    }

    /// Payments that are due while nodes stop and are gone.
    fn paid_meanwhile(self, planned: bool) -> u64 {
        let stops_s = if planned { STOPS_S * self.accounts / ACCOUNTS } else { 0 };
        self.rate.map_or(0, |rate| rate * (self.outage_s + stops_s))
    }

    /// Payments after which nodes go: a third of all, or fewer if that puts an outage of its whole
    /// length in the middle.
    pub fn paid_before(self, planned: bool) -> u64 {
        let third = self.accounts / 3;
        let rest = self.accounts.checked_sub(self.paid_meanwhile(planned));
        rest.map_or(third, |rest| (rest / 2).min(third))
    }

    /// Must nodes come back early, if others are to pay meanwhile? At a given rate the outage has
    /// its whole length, also when stops took longer than they were expected to.
    pub fn ends_outage(self, paid: u64) -> bool {
        self.rate.is_none() && self.is_nearly_all(paid)
    }

    /// Is too little left for the time after the outage?
    fn is_nearly_all(self, paid: u64) -> bool {
        let left = if self.rate.is_some() { 16 } else { 8 };
        self.accounts.saturating_sub(paid) * left <= self.accounts
    }

    /// The options that ask for it.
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
        let schedule = Schedule::new(ACCOUNTS, &ScheduleArgs::default());
        assert_eq!(schedule.options(), "--accounts 10800000 --rate 20500 --outage 6m");
        let at = |rate| Schedule { rate, ..schedule };
        for planned in [false, true] {
            for rate in [None, Some(5_000), Some(1_000_000)] {
                assert_eq!(at(rate).paid_before(planned), ACCOUNTS / 3);
            }
            // It ends at the same distance from the end, before nearly all is paid.
            let before = schedule.paid_before(planned);
            let after = before + 20_500 * if planned { 360 + STOPS_S } else { 360 };
            assert_eq!(ACCOUNTS - after, before);
            assert!(!schedule.is_nearly_all(after));
        }
        assert!(at(None).ends_outage(ACCOUNTS / 8 * 7));
        assert!(!at(None).ends_outage(ACCOUNTS / 8 * 6));
        assert!(schedule.is_nearly_all(ACCOUNTS + 1));
        assert!(!schedule.ends_outage(ACCOUNTS - 1));
    }

    #[test]
    fn a_short_pass_has_its_outage_in_the_middle_third() {
        let short = lasting(108_000, 60);
        assert_eq!(short.options(), "--accounts 108000 --rate 1800 --outage 20s");
        assert_eq!(short.paid_before(true), 36_000);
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
