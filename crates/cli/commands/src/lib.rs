//! The client commands, which reach a ledger only through its HTTP API.
//!
//! Each module imports only those listed before it:
//!
//! | module | contents |
//! |---|---|
//! | `attributes`, `ethereum`, `lookup`, `listing` | personal data, JSON-RPC, external ids, lists |
//! | `zone_client` | other ledgers by name |
//! | `inspect` | status, blocks, proofs and statements |
//! | `accounts` | keys, users and wallets |
//! | `money` | tokens, payments and transactions |
//! | `books` | charts, trial balances, interest and closes |
//! | `carry`, `import` | moving a ledger: to and from an export, and in from CSV |
//! | `governance` | proposals, freezes, reversals and key recovery |
//! | `contract`, `interbank`, `zone` | smart contracts, agreements between banks, and zones |
#![forbid(unsafe_code)]

pub mod accounts;
pub mod attributes;
pub mod books;
pub mod carry;
pub mod contract;
pub mod ethereum;
pub mod governance;
pub mod import;
pub mod inspect;
pub mod interbank;
mod listing;
mod lookup;
pub mod money;
pub mod zone;
mod zone_client;
