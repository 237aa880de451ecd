//! The functions that the server adds to the built-in ones.

use crate::{dml, pg_catalog, proofs, session};
use kanjo_sql_types::builtins::Registry;
use std::sync::LazyLock;

/// The functions of sessions, sequences, payments, proofs and the system catalog.
pub(crate) static FUNCTIONS: LazyLock<Registry> = LazyLock::new(|| {
    let parts =
        [session::functions(), dml::functions(), proofs::functions(), pg_catalog::functions()];
    Registry::new(parts.into_iter().flatten().collect())
});
