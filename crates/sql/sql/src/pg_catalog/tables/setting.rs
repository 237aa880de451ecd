//! The configuration parameters that clients can read. None of them affects how values are
//! formatted.

use crate::session::Session;
use std::sync::atomic::Ordering;

/// A parameter as reported by `SHOW` and `pg_settings`.
pub(crate) struct Setting {
    pub(crate) name: &'static str,
    pub(crate) value: String,
    pub(crate) description: &'static str,
}

impl Setting {
    pub(crate) fn is(&self, name: &str) -> bool {
        self.name == name
    }

    pub(crate) fn value(&self) -> &str {
        &self.value
    }
}

/// The parameters that are the same in every session: name, value and description.
const FIXED: &[(&str, &str, &str)] = &[
    ("application_name", "", "the client's application name is not stored"),
    ("bytea_output", "hex", "output format of bytea values"),
    ("client_encoding", "UTF8", "text is always UTF-8"),
    ("datestyle", "ISO, YMD", "output format of dates"),
    ("default_transaction_isolation", "serializable", "transactions are always serializable"),
    ("integer_datetimes", "on", "timestamps are integer microseconds"),
    ("intervalstyle", "postgres", "output format of intervals"),
    ("lc_collate", "C", "text is compared bytewise"),
    ("max_identifier_length", "63", "maximum length of an identifier, in bytes"),
    ("max_index_keys", "32", "maximum number of columns in a key"),
    ("search_path", "public", "schema searched for unqualified names"),
    ("server_encoding", "UTF8", "text is always UTF-8"),
    ("server_version", "15.0", "the emulated PostgreSQL version"),
    ("server_version_num", "150000", "the emulated PostgreSQL version, as an integer"),
    ("standard_conforming_strings", "on", "backslashes in string literals are ordinary characters"),
    ("timezone", "UTC", "timestamps are in UTC"),
    ("transaction_isolation", "serializable", "transactions are always serializable"),
];

fn on_off(on_off: bool) -> String {
    if on_off { "on" } else { "off" }.to_owned()
}

/// Returns all parameters with their values in `session`.
pub(crate) fn settings(session: &Session) -> Vec<Setting> {
    let reads_only = session.default_read_only.load(Ordering::Relaxed);
    let open = session.transaction.lock().as_ref().map(|open| open.read_only);
    let last = session.last_transaction().map(|id| id.to_string()).unwrap_or_default();
    let as_of = session.as_of().map(|height| height.to_string()).unwrap_or_default();
    let per_session = [
        ("kanjo.as_of", as_of, "the block height that queries read, if not the latest"),
        (
            "default_transaction_read_only",
            on_off(reads_only),
            "whether new transactions are read-only",
        ),
        ("kanjo.last_transaction", last, "the session's most recent ledger transaction"),
        (
            "transaction_read_only",
            on_off(open.unwrap_or(reads_only)),
            "whether the current transaction is read-only",
        ),
    ];
    let fixed =
        FIXED.iter().map(|(name, value, description)| (*name, (*value).to_owned(), *description));
    let all = per_session.into_iter().chain(fixed);
    all.map(|(name, value, description)| Setting { name, value, description }).collect()
}
