//! Floating-point helpers for displaying rates, durations and sizes.
#![allow(
    clippy::float_arithmetic,
    reason = "only for displayed rates and durations, never for amounts or ledger state"
)]

use std::time::Duration;

/// Returns the rate per second, rounded, or 0 if no time has passed.
pub fn per_second(count: u64, time: Duration) -> u64 {
    let seconds = time.as_secs_f64();
    if seconds <= 0.0 { 0 } else { (count as f64 / seconds).round() as u64 }
}

/// Converts microseconds to milliseconds.
pub fn us_to_ms(us: u64) -> f64 {
    us as f64 / 1_000.0
}

/// Returns the duration in seconds, rounded to two decimals.
pub fn seconds(time: Duration) -> f64 {
    (time.as_secs_f64() * 100.0).round() / 100.0
}

/// Returns the CPU time per item in microseconds, rounded to two decimals.
pub fn us_per_item(cpu_seconds: f64, count: u64) -> f64 {
    if count == 0 { 0.0 } else { (cpu_seconds * 1e8 / count as f64).round() / 100.0 }
}

/// Returns `after - before`, clamped at zero.
pub fn increase(before: f64, after: f64) -> f64 {
    (after - before).max(0.0)
}

/// Converts clock ticks of 1/100 s to seconds.
pub fn ticks_to_seconds(ticks: u64) -> f64 {
    ticks as f64 / 100.0
}

/// Returns `part` as a percentage of `whole`, rounded to two decimals.
pub fn percent(part: f64, whole: f64) -> f64 {
    if whole <= 0.0 { 0.0 } else { (part * 10_000.0 / whole).round() / 100.0 }
}

/// Adds two measurements.
pub fn sum(a: f64, b: f64) -> f64 {
    a + b
}

/// Returns `a / b` rounded down, or 0 if `b` is zero.
pub fn ratio_of(a: u64, b: u64) -> u64 {
    a.checked_div(b).unwrap_or(0)
}

/// Returns `a / b` rounded to the nearest integer, or 0 if `b` is zero.
pub fn ratio(a: f64, b: u64) -> u64 {
    if b == 0 { 0 } else { (a / b as f64).round() as u64 }
}

/// Formats a size in MiB or GiB.
pub fn bytes(count: u64) -> String {
    let mib = count as f64 / f64::from(1 << 20);
    if mib >= 1024.0 { format!("{:.2} GiB", mib / 1024.0) } else { format!("{mib:.0} MiB") }
}
