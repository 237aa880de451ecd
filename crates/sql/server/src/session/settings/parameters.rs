//! The configuration parameters (chapter 20 of the PostgreSQL manual) and the syntax of their
//! values. A parameter accepts only the values under which Kanjo behaves as PostgreSQL does.

use crate::error::{Result, SqlError, code};
use kanjo_sql_types::io::parse_bool;

/// The PostgreSQL version that the server reports.
pub(crate) const SERVER_VERSION: &str = "15.0";

/// A configuration parameter.
pub(super) struct Parameter {
    pub name: &'static str,
    pub default: &'static str,
    pub kind: Kind,
    pub description: &'static str,
}

/// The values that a parameter accepts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// None: it cannot be set.
    Fixed,
    /// Only its default.
    Default,
    Bool,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A time, in milliseconds unless it has a unit.
    Time,
    /// A size, in kilobytes unless it has a unit.
    Memory,
    /// Any text, or whatever [`Settings::assign`](super::Settings::assign) accepts for it.
    Text,
}

/// The parameters whose changes are sent to the client.
pub(super) const REPORTED: &[&str] = &[
    "application_name",
    "client_encoding",
    "DateStyle",
    "default_transaction_read_only",
    "in_hot_standby",
    "integer_datetimes",
    "IntervalStyle",
    "is_superuser",
    "server_encoding",
    "server_version",
    "session_authorization",
    "standard_conforming_strings",
    "TimeZone",
];

/// The default isolation level.
pub(super) const READ_COMMITTED: &str = "read committed";
/// The isolation levels, strongest first.
pub(super) const ISOLATION_LEVELS: &[&str] =
    &["serializable", "repeatable read", READ_COMMITTED, "read uncommitted"];

const ISOLATION: Kind = Kind::Choice(ISOLATION_LEVELS);
const LEVELS: Kind = Kind::Choice(&[
    "debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning",
    "error",
]);
const DURABILITY: Kind = Kind::Choice(&["on", "off", "local", "remote_write", "remote_apply"]);
const INTERVAL_STYLES: Kind =
    Kind::Choice(&["postgres", "postgres_verbose", "iso_8601", "sql_standard"]);
const LOCALE: Kind = Kind::Choice(&["C.utf8", "C.UTF-8", "C", "POSIX"]);
const PLAN_CACHE: Kind = Kind::Choice(&["auto", "force_generic_plan", "force_custom_plan"]);

const ADVICE: &str = "Advice for PostgreSQL that cannot change a result.";
const ABSENT: &str = "Concerns a feature that Kanjo does not have.";
const BYTEWISE: &str = "Text is compared bytewise and formatted as in the C locale.";

macro_rules! parameters {
    ($($name:literal = $default:expr, $kind:expr, $description:expr;)*) => {
        &[$(Parameter { name: $name, default: $default, kind: $kind, description: $description }),*]
    };
}

/// All parameters, by name.
pub(super) const PARAMETERS: &[Parameter] = parameters! {
    "application_name" = "", Kind::Text, "The name that the client gives itself.";
    "array_nulls" = "on", Kind::Default, "NULL in the text of an array is a null element.";
    "backslash_quote" = "safe_encoding", Kind::Default, "An escape string may contain \\'.";
    "bytea_output" = "hex", Kind::Default, "The output format of bytea values.";
    "check_function_bodies" = "on", Kind::Bool, ABSENT;
    "client_encoding" = "UTF8", Kind::Text, "Text is always UTF-8.";
    "client_min_messages" = "notice", LEVELS, "The lowest severity that is sent to the client.";
    "DateStyle" = "ISO, MDY", Kind::Text, "The format of dates and the order of their fields.";
    "default_table_access_method" = "heap", Kind::Default, ABSENT;
    "default_tablespace" = "", Kind::Default, ABSENT;
    "default_transaction_deferrable" = "off", Kind::Bool, "A read-only transaction never fails.";
    "default_transaction_isolation" = READ_COMMITTED, ISOLATION, "The isolation level of new transactions.";
    "default_transaction_read_only" = "off", Kind::Bool, "Whether new transactions are read-only.";
    "default_with_oids" = "off", Kind::Default, ABSENT;
    "enable_bitmapscan" = "on", Kind::Bool, ADVICE;
    "enable_hashjoin" = "on", Kind::Bool, ADVICE;
    "enable_indexscan" = "on", Kind::Bool, ADVICE;
    "enable_mergejoin" = "on", Kind::Bool, ADVICE;
    "enable_nestloop" = "on", Kind::Bool, ADVICE;
    "enable_seqscan" = "on", Kind::Bool, ADVICE;
    "escape_string_warning" = "on", Kind::Bool, ABSENT;
    "extra_float_digits" = "1", Kind::Text, "The number of digits shown for floating-point values.";
    "idle_in_transaction_session_timeout" = "0", Kind::Time, "The time for which a transaction may be idle; 0 is the server's limit.";
    "idle_session_timeout" = "0", Kind::Time, "The time for which a session may be idle; 0 is no limit.";
    "in_hot_standby" = "off", Kind::Fixed, ABSENT;
    "integer_datetimes" = "on", Kind::Fixed, "Timestamps are integer microseconds.";
    "IntervalStyle" = "postgres", INTERVAL_STYLES, "The output format of intervals.";
    "is_superuser" = "off", Kind::Fixed, "No role is a superuser.";
    "jit" = "off", Kind::Bool, ADVICE;
    "kanjo.as_of" = "", Kind::Text, "The height of the block that queries read, if not the newest.";
    "kanjo.include_retired" = "on", Kind::Bool, "Whether queries also read the finished rows that have left the state.";
    "kanjo.last_transaction" = "", Kind::Fixed, "The id of the session's last ledger transaction.";
    "lc_collate" = "C.utf8", Kind::Fixed, BYTEWISE;
    "lc_ctype" = "C.utf8", Kind::Fixed, BYTEWISE;
    "lc_messages" = "C.utf8", LOCALE, "Messages are in English.";
    "lc_monetary" = "C.utf8", LOCALE, BYTEWISE;
    "lc_numeric" = "C.utf8", LOCALE, BYTEWISE;
    "lc_time" = "C.utf8", LOCALE, BYTEWISE;
    "lock_timeout" = "0", Kind::Time, "The longest wait for a lock; 0 is no limit.";
    "maintenance_work_mem" = "65536", Kind::Memory, ADVICE;
    "max_connections" = "", Kind::Fixed, "The maximum number of sessions.";
    "max_identifier_length" = "63", Kind::Fixed, "The maximum length of a name, in bytes.";
    "max_index_keys" = "32", Kind::Fixed, "The maximum number of columns in a key.";
    "max_prepared_transactions" = "0", Kind::Fixed, ABSENT;
    "plan_cache_mode" = "auto", PLAN_CACHE, ADVICE;
    "quote_all_identifiers" = "off", Kind::Default, "Generated SQL quotes only the names that need it.";
    "random_page_cost" = "4", Kind::Text, ADVICE;
    "role" = "none", Kind::Text, "A session always acts as the role that logged in.";
    "row_security" = "on", Kind::Bool, ABSENT;
    "search_path" = "\"$user\", public", Kind::Text, "The schemas that are searched for unqualified names.";
    "server_encoding" = "UTF8", Kind::Fixed, "Text is always UTF-8.";
    "server_version" = SERVER_VERSION, Kind::Fixed, "The emulated PostgreSQL version.";
    "server_version_num" = "150000", Kind::Fixed, "The emulated PostgreSQL version, as an integer.";
    "session_authorization" = "", Kind::Text, "The role that logged in.";
    "session_replication_role" = "origin", Kind::Default, "Constraints cannot be disabled.";
    "standard_conforming_strings" = "on", Kind::Default, "Backslashes in string literals are ordinary characters.";
    "statement_timeout" = "0", Kind::Time, "The time after which a statement is cancelled; 0 is the server's limit.";
    "synchronize_seqscans" = "on", Kind::Bool, ADVICE;
    "synchronous_commit" = "on", DURABILITY, "A commit always waits until it is final.";
    "TimeZone" = "UTC", Kind::Text, "The time zone in which timestamps are read and shown.";
    "timezone_abbreviations" = "Default", Kind::Default, "The set of time zone abbreviations.";
    "transaction_deferrable" = "off", Kind::Bool, "A read-only transaction never fails.";
    "transaction_isolation" = READ_COMMITTED, ISOLATION, "The isolation level of the current transaction.";
    "transaction_read_only" = "off", Kind::Bool, "Whether the current transaction is read-only.";
    "transform_null_equals" = "off", Kind::Default, "A comparison with NULL is NULL.";
    "work_mem" = "4096", Kind::Memory, ADVICE;
    "xmloption" = "content", Kind::Choice(&["content", "document"]), ABSENT;
};

/// Units, largest first, each with the numerator and denominator of its size in the stored unit.
const TIME_UNITS: &[(&str, u32, u32)] = &[
    ("d", 86_400_000, 1),
    ("h", 3_600_000, 1),
    ("min", 60_000, 1),
    ("s", 1_000, 1),
    ("ms", 1, 1),
    ("us", 1, 1_000),
];
const MEMORY_UNITS: &[(&str, u32, u32)] =
    &[("TB", 1 << 30, 1), ("GB", 1 << 20, 1), ("MB", 1 << 10, 1), ("kB", 1, 1), ("B", 1, 1 << 10)];

pub(super) fn find(name: &str) -> Option<&'static Parameter> {
    PARAMETERS.iter().find(|parameter| parameter.name.eq_ignore_ascii_case(name))
}

pub(super) fn on_off(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

impl Parameter {
    /// Returns the unit of its stored value.
    pub(super) fn unit(&self) -> Option<&'static str> {
        self.units().iter().find(|(_, times, per)| times == per).map(|(unit, _, _)| *unit)
    }

    fn units(&self) -> &'static [(&'static str, u32, u32)] {
        match self.kind {
            Kind::Time => TIME_UNITS,
            Kind::Memory => MEMORY_UNITS,
            _ => &[],
        }
    }

    pub(super) fn invalid(&self, text: &str) -> SqlError {
        let message = format!("invalid value for parameter \"{}\": \"{text}\"", self.name);
        SqlError::new(code::BAD_VALUE, message)
    }

    pub(super) fn refusal(&self, text: &str) -> SqlError {
        SqlError::not_supported(format!("{} \"{text}\" is not supported", self.name))
            .detail(self.description)
    }

    /// Checks a value against the parameter's kind, and returns it as it is stored.
    pub(super) fn normalize(&self, text: &str) -> Result<String> {
        let word = parse_bool(text).map_or(text, |is_on| on_off(is_on));
        let value = match self.kind {
            Kind::Fixed => {
                let message = format!("parameter \"{}\" cannot be changed", self.name);
                return Err(SqlError::new("55P02", message));
            }
            Kind::Default if word.eq_ignore_ascii_case(self.default) => Some(self.default),
            Kind::Default => return Err(self.refusal(text)),
            Kind::Bool => parse_bool(text).map(on_off),
            Kind::Choice(words) => {
                let found = words.iter().copied().find(|known| known.eq_ignore_ascii_case(word));
                match self.kind {
                    LOCALE => Some(found.ok_or_else(|| self.refusal(text))?),
                    _ => found,
                }
            }
            Kind::Time | Kind::Memory => {
                return self.quantity(text.trim()).ok_or_else(|| self.invalid(text));
            }
            Kind::Text => Some(text),
        };
        value.map(str::to_owned).ok_or_else(|| self.invalid(text))
    }

    /// Converts a number with an optional unit to the parameter's unit.
    #[allow(clippy::float_arithmetic, reason = "PostgreSQL computes it in floating point")]
    fn quantity(&self, text: &str) -> Option<String> {
        let number = text.trim_end_matches(|ch: char| ch.is_ascii_alphabetic());
        let unit = text.strip_prefix(number).filter(|unit| !unit.is_empty()).or(self.unit())?;
        let (_, times, per) = self.units().iter().find(|(known, _, _)| *known == unit)?;
        let value = number.trim().parse::<f64>().ok()? * f64::from(*times) / f64::from(*per);
        let value = value.round_ties_even();
        (0.0..=f64::from(i32::MAX)).contains(&value).then(|| value.abs().to_string())
    }

    /// Returns a stored value as `SHOW` prints it, in the largest unit that is exact.
    pub(super) fn display(&self, stored: &str) -> String {
        let with_unit = stored.parse::<u32>().ok().filter(|value| *value > 0).and_then(|value| {
            let (unit, times, _) = self.units().iter().find(|(_, times, _)| value % times == 0)?;
            Some(format!("{}{unit}", value / times))
        });
        with_unit.unwrap_or_else(|| stored.to_owned())
    }
}
