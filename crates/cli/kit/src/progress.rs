//! How far a command's transaction has got, so that no way out of the command hides that money may
//! have moved: a lost response, an interrupt, or an error after the transaction became final.

use crate::error::{CliError, EXIT_UNKNOWN};
use crate::interrupt::on_interrupt;
use kanjo_types::{OrderId, TransactionId};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};

/// The state of the latest transaction of a command. Clones share it.
#[derive(Clone, Default)]
pub struct Progress(Arc<Mutex<Stage>>);

#[derive(Clone, Copy, Default)]
enum Stage {
    #[default]
    NoEffect,
    InFlight(TransactionId),
    Succeeded(TransactionId),
    /// A business zone has accepted this order, whose outcome is open.
    Ordered(OrderId),
}

impl Progress {
    fn stage(&self) -> MutexGuard<'_, Stage> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that transaction `id` is about to be sent. From now on, an interrupt reports it.
    pub(crate) fn begin(&self, id: TransactionId, json: bool) {
        static HANDLER: Once = Once::new();
        *self.stage() = Stage::InFlight(id);
        let progress = self.clone();
        let report = move || {
            let error = progress.explain(CliError::new("interrupted", "interrupted"));
            crate::output::report(&error, json);
        };
        HANDLER.call_once(|| on_interrupt(report));
    }

    /// Notes the end of a submission, with the id of the transaction if it succeeded.
    pub fn end(&self, succeeded: Option<TransactionId>) {
        *self.stage() = succeeded.map_or(Stage::NoEffect, Stage::Succeeded);
    }

    /// Notes that the transaction has placed an order, which the command now waits for.
    pub fn await_order(&self, id: OrderId) {
        *self.stage() = Stage::Ordered(id);
    }

    /// Adds what the user must know of the transaction to an error that ends the command.
    pub(crate) fn explain(&self, error: CliError) -> CliError {
        match *self.stage() {
            Stage::NoEffect => error,
            Stage::InFlight(id) => CliError::outcome_unknown(id, &error.message),
            Stage::Ordered(id) => CliError::order_unknown(id, &error.message),
            Stage::Succeeded(id) => CliError {
                exit: EXIT_UNKNOWN,
                message: format!(
                    "transaction {id} succeeded and is final, but then: {}",
                    error.message
                ),
                transaction: Some(id.into()),
                ..error.hint(format!("do not repeat the command; see: kanjo tx show {id}"))
            },
        }
    }
}
