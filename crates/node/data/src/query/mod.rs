//! The read path: current rows, history and proofs. A query never returns data that is not final.

pub mod accruals;
pub mod ethereum;
mod event_objects;
pub mod events;
pub mod facts;
pub mod history;
pub mod holders;
pub mod holds;
pub mod items;
pub mod journal;
pub mod lost_rows;
pub mod memberships;
pub mod past_state;
pub mod payee_names;
pub mod payment_list;
pub mod payments;
pub mod proofs;
pub mod reader;
pub mod retention;
pub mod reversal_proof;
pub mod rows;
pub mod snapshot;
pub mod state_history;
pub mod tables;
pub mod transactions;
pub mod trial_balance;
pub mod zones;
