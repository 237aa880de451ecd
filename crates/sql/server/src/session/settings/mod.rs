//! A session's settings: `SET`, `RESET` and `SHOW`.
//!
//! # Invariants
//! - Changes are transactional: a rollback, also to a savepoint, undoes them, and `SET LOCAL` ends
//!   with the transaction.
//! - A value is honoured or refused, never ignored.

mod parameters;

pub(crate) use parameters::SERVER_VERSION;

use super::notice::Severity;
use super::{Login, Session};
use crate::error::{Result, SqlError, code};
use crate::query::StatementContext;
use crate::query::engine::DATABASE;
use crate::temporal;
use kanjo_sql_engine::syntax::quote_identifier;
use kanjo_sql_types::{IntervalStyle, TimeZone};
use parameters::{ISOLATION_LEVELS, Kind, PARAMETERS, Parameter, READ_COMMITTED, REPORTED, on_off};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The entry of the search path that stands for the schema with the name of the role.
pub(crate) const OWN_SCHEMA: &str = "$user";
/// Maximum length of a parameter's name together with its value.
const VALUE_BYTES_MAX: usize = 8 << 10;
/// Maximum number of custom parameters per session.
const CUSTOM_MAX: usize = 256;

/// The values of all parameters. Those that the server acts on also have a field.
#[derive(Clone)]
pub(crate) struct Settings {
    /// The values that were assigned, by the parameter's own name; lower case for a custom one.
    values: imbl::OrdMap<Arc<str>, Arc<str>>,
    pub time_zone: TimeZone,
    /// The entries of `search_path`, among which may be [`OWN_SCHEMA`].
    pub search_path: Arc<[String]>,
    pub as_of: Option<u64>,
    pub includes_retired: bool,
    pub extra_float_digits: i32,
    pub interval_style: IntervalStyle,
    pub is_read_only: bool,
    is_read_only_by_default: bool,
    pub isolation: &'static str,
    default_isolation: &'static str,
    pub statement_timeout: Option<Duration>,
    pub lock_timeout: Option<Duration>,
    pub idle_transaction_timeout: Option<Duration>,
    pub idle_session_timeout: Option<Duration>,
    pub severity_min: Severity,
}

/// A parameter with its value.
pub(crate) struct SettingRow {
    pub name: String,
    /// The value as `SHOW` prints it.
    pub value: String,
    /// The value in `unit`, as in `pg_settings`.
    pub setting: String,
    pub unit: Option<&'static str>,
    pub description: &'static str,
    pub is_fixed: bool,
}

/// The settings within a transaction. A savepoint keeps a copy.
#[derive(Clone)]
pub(super) struct Pending {
    /// The settings in effect.
    current: Arc<Settings>,
    /// The same without `SET LOCAL`: what a commit keeps.
    lasting: Arc<Settings>,
}

/// The settings of a session over time.
pub(super) struct SettingsState {
    /// The settings after the startup message, to which `RESET` returns.
    initial: Arc<Settings>,
    /// The settings at the start of the transaction.
    committed: Arc<Settings>,
    pub pending: Pending,
    /// The custom parameters that were ever set. As in PostgreSQL, a rollback leaves them empty.
    custom: BTreeSet<String>,
}

impl Settings {
    fn new(login: &Login) -> Self {
        let mut settings = Self {
            values: imbl::OrdMap::new(),
            time_zone: TimeZone::utc(),
            search_path: Arc::new([OWN_SCHEMA, "public"].map(str::to_owned)),
            as_of: None,
            includes_retired: true,
            extra_float_digits: 1,
            interval_style: IntervalStyle::Postgres,
            is_read_only: false,
            is_read_only_by_default: false,
            isolation: READ_COMMITTED,
            default_isolation: READ_COMMITTED,
            statement_timeout: None,
            lock_timeout: None,
            idle_transaction_timeout: None,
            idle_session_timeout: None,
            severity_min: Severity::Notice,
        };
        settings.values.insert("session_authorization".into(), login.role.as_str().into());
        settings.values.insert("in_hot_standby".into(), on_off(login.is_on_reader).into());
        if let Some(schema) = login.database_schema() {
            settings.search_path = Arc::new([schema.to_owned()]);
            settings.values.insert("search_path".into(), (*quote_identifier(schema)).into());
        }
        settings
    }

    /// Returns whether the transaction has asked for more than read committed.
    pub(crate) fn is_serializable(&self) -> bool {
        !self.isolation.starts_with("read ")
    }

    /// Returns the stored value of a parameter.
    fn value(&self, parameter: &Parameter) -> &str {
        match parameter.name {
            "transaction_read_only"
                if self.values.get("in_hot_standby").is_some_and(|it| &**it == "on") =>
            {
                "on"
            }
            "transaction_read_only" => on_off(self.is_read_only),
            "transaction_isolation" => self.isolation,
            name => self.values.get(name).map_or(parameter.default, |value| value),
        }
    }

    /// Checks and stores a value.
    fn assign(&mut self, parameter: &Parameter, text: &str, login: &Login) -> Result<()> {
        let mut value = parameter.normalize(text)?;
        let time = value.parse().ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        let lower = value.to_ascii_lowercase();
        let level = ISOLATION_LEVELS.iter().copied().find(|it| *it == value).unwrap_or_default();
        let words = || lower.split(',').map(str::trim);
        match parameter.name {
            "application_name" => {
                let printable =
                    |byte| if matches!(byte, b' '..=b'~') { char::from(byte) } else { '?' };
                value = value.bytes().take(63).map(printable).collect();
            }
            "client_encoding" => match encoding_name(text) {
                Some(name) => name.clone_into(&mut value),
                None => return Err(parameter.refusal(text)),
            },
            "client_min_messages" => {
                self.severity_min = match value.as_str() {
                    "error" => Severity::Error,
                    "warning" => Severity::Warning,
                    _ => Severity::Notice,
                };
            }
            "DateStyle" if words().all(|word| matches!(word, "iso" | "mdy" | "us" | "default")) => {
                parameter.default.clone_into(&mut value);
            }
            "DateStyle" => return Err(parameter.refusal(text)),
            "default_transaction_read_only" => self.is_read_only_by_default = value == "on",
            "transaction_read_only" => self.is_read_only = value == "on",
            "default_transaction_isolation" => self.default_isolation = level,
            "transaction_isolation" => self.isolation = level,
            "extra_float_digits" => {
                let digits = text.trim().parse().ok().filter(|digits| (-15..=3).contains(digits));
                self.extra_float_digits = digits.ok_or_else(|| parameter.invalid(text))?;
                value = self.extra_float_digits.to_string();
            }
            "idle_in_transaction_session_timeout" => self.idle_transaction_timeout = time,
            "idle_session_timeout" => self.idle_session_timeout = time,
            "lock_timeout" => self.lock_timeout = time,
            "statement_timeout" => self.statement_timeout = time,
            "IntervalStyle" => self.interval_style = IntervalStyle::from_setting(&value)?,
            "kanjo.as_of" => self.as_of = value.parse().ok(),
            "kanjo.include_retired" => self.includes_retired = value == "on",
            "role" if value == "none" => {}
            "role" | "session_authorization" if value != login.role => {
                let message = format!("changing to the role \"{value}\" is not supported");
                return Err(SqlError::not_supported(message).hint("connect as that role instead"));
            }
            "search_path" => {
                self.search_path = split_names(text).ok_or_else(|| parameter.invalid(text))?.into();
            }
            "TimeZone" => {
                self.time_zone = TimeZone::from_setting(text)?;
                self.time_zone.name().clone_into(&mut value);
            }
            _ => {}
        }
        self.values.insert(parameter.name.into(), value.into());
        Ok(())
    }
}

/// Returns PostgreSQL's name of an encoding that needs no conversion from UTF-8.
pub(crate) fn encoding_name(text: &str) -> Option<&'static str> {
    match text.to_ascii_lowercase().replace(|ch: char| !ch.is_ascii_alphanumeric(), "").as_str() {
        "utf8" | "unicode" => Some("UTF8"),
        "sqlascii" => Some("SQL_ASCII"),
        _ => None,
    }
}

/// Splits the value of `search_path` into folded names.
pub(crate) fn split_names(text: &str) -> Option<Vec<String>> {
    let (mut names, mut rest) = (Vec::new(), text.trim());
    while !rest.is_empty() {
        let mut name = String::new();
        if rest.starts_with('"') {
            while let Some(quoted) = rest.strip_prefix('"') {
                let (part, after) = quoted.split_once('"')?;
                name.push_str(part);
                name.extend(after.starts_with('"').then_some('"'));
                rest = after;
            }
        } else {
            let end = rest.find(|ch: char| ch == ',' || ch.is_whitespace()).unwrap_or(rest.len());
            let (part, after) = rest.split_at_checked(end).filter(|_| end > 0)?;
            (name, rest) = (part.to_ascii_lowercase(), after);
        }
        names.push(name);
        if !rest.is_empty() {
            rest = rest.trim_start().strip_prefix(',').filter(|it| !it.is_empty())?.trim_start();
        }
    }
    Some(names)
}

fn unrecognized(name: &str) -> SqlError {
    SqlError::new("42704", format!("unrecognized configuration parameter \"{name}\""))
}

impl SettingsState {
    pub(super) fn new(login: &Login) -> Self {
        let initial = Arc::new(Settings::new(login));
        let pending = Pending { current: Arc::clone(&initial), lasting: Arc::clone(&initial) };
        Self { committed: Arc::clone(&initial), initial, pending, custom: BTreeSet::new() }
    }

    pub(super) fn current(&self) -> &Arc<Settings> {
        &self.pending.current
    }

    /// Keeps or discards the changes of a transaction.
    pub(super) fn end_transaction(&mut self, is_committed: bool) {
        if is_committed {
            self.committed = Arc::clone(&self.pending.lasting);
        }
        let modes = (self.committed.is_read_only_by_default, self.committed.default_isolation);
        if (self.committed.is_read_only, self.committed.isolation) != modes {
            let committed = Arc::make_mut(&mut self.committed);
            (committed.is_read_only, committed.isolation) = modes;
        }
        let settings = &self.committed;
        self.pending = Pending { current: Arc::clone(settings), lasting: Arc::clone(settings) };
    }

    /// Makes the changes so far the values to which `RESET` returns.
    pub(super) fn end_startup(&mut self) {
        self.end_transaction(true);
        self.initial = Arc::clone(&self.committed);
    }

    /// Runs `RESET ALL`, which does not affect the mode of the current transaction.
    pub(super) fn reset_all(&mut self) {
        let Settings { is_read_only, isolation, .. } = *self.pending.current;
        let settings =
            Arc::new(Settings { is_read_only, isolation, ..Settings::clone(&self.initial) });
        self.pending = Pending { current: Arc::clone(&settings), lasting: settings };
    }

    fn change(
        &mut self,
        is_local: bool,
        apply: impl Fn(&mut Settings) -> Result<()>,
    ) -> Result<()> {
        apply(Arc::make_mut(&mut self.pending.current))?;
        if is_local { Ok(()) } else { apply(Arc::make_mut(&mut self.pending.lasting)) }
    }

    fn set_custom(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        let is_name = |part: &str| {
            part.starts_with(|ch: char| !ch.is_ascii_digit() && ch != '$')
                && part.chars().all(|ch| ch.is_alphanumeric() || ch == '_' || ch == '$')
        };
        let name = name.to_ascii_lowercase();
        if !name.contains('.') || name.starts_with("kanjo.") {
            return Err(unrecognized(&name));
        } else if !name.split('.').all(is_name) {
            let message = format!("invalid configuration parameter name \"{name}\"");
            return Err(SqlError::new("42602", message));
        } else if self.custom.len() >= CUSTOM_MAX && !self.custom.contains(&name) {
            let message = format!("a session may have at most {CUSTOM_MAX} custom parameters");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        let value = value.map(Arc::from).or_else(|| self.initial.values.get(&*name).cloned());
        self.custom.insert(name.clone());
        self.change(is_local, |settings| {
            settings.values.insert(name.as_str().into(), value.clone().unwrap_or_default());
            Ok(())
        })
    }
}

impl StatementContext {
    /// Sets a parameter, or resets it if there is no value. A local change ends with the
    /// transaction.
    pub(crate) fn set(&self, name: &str, value: Option<&str>, is_local: bool) -> Result<()> {
        let session = &self.session;
        if name.len() + value.map_or(0, str::len) > VALUE_BYTES_MAX {
            let message = format!("a setting may have at most {VALUE_BYTES_MAX} bytes");
            return Err(SqlError::new(code::LIMIT_EXCEEDED, message));
        }
        let Some(parameter) = parameters::find(name) else {
            return session.settings.lock().set_custom(name, value, is_local);
        };
        let initial = || session.settings.lock().initial.value(parameter).to_owned();
        let mut text = value.map_or_else(initial, str::to_owned);
        match parameter.name {
            "kanjo.as_of" if !text.trim().is_empty() => {
                text = temporal::resolve_setting(self, &text)?.to_string();
            }
            "transaction_read_only"
                if session.settings().is_read_only
                    && parameter.normalize(&text)? == "off"
                    && session.transaction.lock().has_queried =>
            {
                let message = "transaction read-write mode must be set before any query";
                return Err(SqlError::new("25001", message));
            }
            "transaction_isolation"
                if parameter.normalize(&text)? != session.settings().isolation
                    && session.transaction.lock().has_queried =>
            {
                let message = "SET TRANSACTION ISOLATION LEVEL must be called before any query";
                return Err(SqlError::new("25001", message));
            }
            "statement_timeout" | "idle_in_transaction_session_timeout" => {
                self.warn_of_limit(parameter, &text)?;
            }
            _ => {}
        }
        let is_local = is_local || parameter.name.starts_with("transaction_");
        let assign = |settings: &mut Settings| settings.assign(parameter, &text, &session.login);
        session.settings.lock().change(is_local, assign)
    }

    fn warn_of_limit(&self, parameter: &Parameter, text: &str) -> Result<()> {
        let limit = match parameter.name {
            "statement_timeout" => self.engine.limits.statement_timeout,
            _ => self.engine.limits.idle_transaction_timeout,
        };
        if parameter.normalize(text)?.parse().is_ok_and(|ms: u128| ms > limit.as_millis()) {
            let limit = parameter.display(&limit.as_millis().to_string());
            let message = format!("the server limits {} to {limit}", parameter.name);
            self.session.notify(Severity::Warning, SqlError::new("01000", message));
        }
        Ok(())
    }
}

/// Returns the spelling of a parameter's name that `SHOW` gives to its column.
pub(crate) fn column_name(name: &str) -> &str {
    parameters::find(name).map_or(name, |parameter| parameter.name)
}

impl Session {
    fn setting_row(&self, parameter: &Parameter) -> SettingRow {
        let setting = match parameter.name {
            "kanjo.last_transaction" => {
                self.last_transaction().map(|id| id.to_string()).unwrap_or_default()
            }
            "max_connections" => self.engine.limits.connections_max.to_string(),
            _ => self.settings().value(parameter).to_owned(),
        };
        SettingRow {
            name: parameter.name.to_owned(),
            value: parameter.display(&setting),
            setting,
            unit: parameter.unit(),
            description: parameter.description,
            is_fixed: parameter.kind == Kind::Fixed,
        }
    }

    /// Returns all parameters but the custom ones.
    pub(crate) fn setting_rows(&self) -> Vec<SettingRow> {
        PARAMETERS.iter().map(|parameter| self.setting_row(parameter)).collect()
    }

    /// Returns the value of a parameter as `SHOW` prints it.
    pub(crate) fn show(&self, name: &str) -> Result<String> {
        if let Some(parameter) = parameters::find(name) {
            return Ok(self.setting_row(parameter).value);
        }
        let state = self.settings.lock();
        let name =
            state.custom.get(&name.to_ascii_lowercase()).ok_or_else(|| unrecognized(name))?;
        Ok(state.current().values.get(name.as_str()).map(ToString::to_string).unwrap_or_default())
    }
}

impl Settings {
    /// Returns the parameters that a client must be told if it knows those of `known`.
    pub(crate) fn report(&self, known: Option<&Self>) -> Vec<(&'static str, &str)> {
        let reported = REPORTED.iter().filter_map(|name| parameters::find(name));
        let is_new = |it: &&Parameter| known.is_none_or(|known| known.value(it) != self.value(it));
        reported.filter(is_new).map(|it| (it.name, self.value(it))).collect()
    }
}

impl Login {
    /// Returns the schema that stands for the database, unless that is the default database.
    pub(crate) fn database_schema(&self) -> Option<&str> {
        // Tools connect to `postgres` in order to create or list databases.
        Some(&*self.database).filter(|name| ![DATABASE, "postgres"].contains(name))
    }
}
