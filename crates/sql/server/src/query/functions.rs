//! The functions that the server adds to the built-in ones.

use crate::{dml, pg_catalog, proofs, providers, session};
use kanjo_sql_types::builtins::Registry;
use std::sync::LazyLock;

/// The functions of sessions, sequences, payments, proofs, the system catalog and the books.
pub(crate) static FUNCTIONS: LazyLock<Registry> = LazyLock::new(|| {
    let parts = [
        session::functions(),
        dml::functions(),
        proofs::functions(),
        pg_catalog::functions(),
        providers::functions(),
    ];
    Registry::new(parts.into_iter().flatten().collect())
});
