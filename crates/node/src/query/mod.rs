//! The read path: current rows, history and proofs. A query never returns data that is not final.

pub(crate) mod accruals;
pub(crate) mod categories;
pub(crate) mod ethereum;
pub(crate) mod events;
pub(crate) mod facts;
pub(crate) mod history;
pub(crate) mod holders;
pub(crate) mod journal;
pub(crate) mod lost_rows;
pub(crate) mod memberships;
pub(crate) mod past_state;
pub(crate) mod payee_names;
pub(crate) mod payment_list;
pub(crate) mod payments;
pub(crate) mod proofs;
pub(crate) mod reader;
pub(crate) mod reversal_proof;
pub(crate) mod rows;
pub(crate) mod snapshot;
pub(crate) mod state_history;
pub(crate) mod tables;
pub(crate) mod transactions;
pub(crate) mod trial_balance;
pub(crate) mod zones;
