//! The SQL functions `kanjo.prove_row`, `kanjo.prove_range`, `kanjo.prove_ranges` and
//! `kanjo.digest`.

use super::request::{self, ProofRequest};
use crate::error::{SqlError, code};
use crate::query::StatementContext;
use kanjo_client::{Client, ClientError};
use kanjo_proof::{Proof, ProofFile};
use kanjo_sql_types::function::{Body, Call, Function, Param, ScalarFn};
use kanjo_sql_types::{Datum, Type};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Maximum number of proofs per statement. Each one waits for a block.
const PROOFS_MAX: usize = 1_000;
/// Maximum total size of the proofs of a statement.
const PROOFS_BYTES_MAX: usize = 64 << 20;

/// One of the proof functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum ProofFunction {
    Digest,
    Row,
    Range,
    Ranges,
}

impl ProofFunction {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Digest => "kanjo.digest",
            Self::Row => "kanjo.prove_row",
            Self::Range => "kanjo.prove_range",
            Self::Ranges => "kanjo.prove_ranges",
        }
    }
}

/// The proofs that a statement has requested so far.
#[derive(Default)]
pub(crate) struct ProofBudget {
    count: AtomicUsize,
    bytes: AtomicUsize,
}

/// Returns the proof functions.
pub(crate) fn functions() -> Vec<Function> {
    let define = |function: ProofFunction, params: &[Param], body: ScalarFn| {
        Function::new(function.name(), params, Type::TEXT, Body::Scalar(body)).volatile()
    };
    let (row, range): (ScalarFn, ScalarFn) =
        (|call| prove(ProofFunction::Row, call), |call| prove(ProofFunction::Range, call));
    let text = Param::Of(Type::TEXT);
    vec![
        define(ProofFunction::Digest, &[], |call| prove(ProofFunction::Digest, call)),
        define(ProofFunction::Ranges, &[text], |call| prove(ProofFunction::Ranges, call)),
        define(ProofFunction::Row, &[text], row),
        define(ProofFunction::Row, &[text, Param::Any], row).variadic(),
        define(ProofFunction::Range, &[text], range),
        define(ProofFunction::Range, &[text, Param::Any], range).variadic(),
    ]
}

/// Fetches one proof and returns the text of its proof file.
fn prove(function: ProofFunction, call: &Call<'_>) -> Result<Datum, SqlError> {
    let context = StatementContext::of(call.env)?;
    let (scope, budget) = (context.scope()?, &context.proofs);
    if budget.count.fetch_add(1, Ordering::Relaxed) >= PROOFS_MAX {
        let message = format!("the statement requests more than {PROOFS_MAX} proofs");
        return Err(SqlError::new(code::LIMIT_EXCEEDED, message)
            .hint("kanjo.prove_range proves many rows at once"));
    }
    let request = request::of(scope, function, call)?;
    if let Some(reads) = &scope.reads {
        reads.lock().ledger.add_unchecked(function.name());
    }
    let client = scope.storage.client.clone().ok_or_else(|| {
        SqlError::new(code::UNAVAILABLE, "this SQL service has no node to request proofs from")
    })?;
    let text = context.wait_for(move || fetch(&client, request))??;
    if budget.bytes.fetch_add(text.len(), Ordering::Relaxed) + text.len() > PROOFS_BYTES_MAX {
        let message = format!("the proofs of the statement exceed {PROOFS_BYTES_MAX} bytes");
        return Err(
            SqlError::new(code::LIMIT_EXCEEDED, message).hint("request fewer proofs at a time")
        );
    }
    Ok(text.into())
}

fn fetch(client: &Client, request: ProofRequest) -> Result<String, SqlError> {
    let text = match &request {
        ProofRequest::Block(height) => client.proof_of_block(*height),
        ProofRequest::Record(table, key) => {
            client.proof_of_last_version(*table, *key).map(|(text, _)| text)
        }
        ProofRequest::Ranges(ranges, _) => client.proof_of_ranges(ranges),
    };
    let text = text.map_err(|error| refused(&error))?;
    let ProofRequest::Ranges(_, Some(asked)) = request else { return Ok(text) };
    // Add the requested key values for human readers. A verifier recomputes the keys from them.
    let broken = |error: &dyn std::fmt::Display| {
        SqlError::new(code::IO, format!("cannot parse the node's proof: {error}"))
    };
    let mut file = ProofFile::from_json(&text).map_err(|error| broken(&error))?;
    if let Proof::Ranges(proof) = &mut file.proof
        && let Some(range) = proof.ranges.last_mut()
    {
        range.filter = Some(asked);
    }
    file.to_json().map_err(|error| broken(&error))
}

fn refused(error: &ClientError) -> SqlError {
    match error {
        ClientError::Refused { status: 400, body } => {
            SqlError::new(code::LIMIT_EXCEEDED, body.detail.clone())
        }
        error => SqlError::new(
            code::UNAVAILABLE,
            format!("the node could not produce the proof: {error}"),
        ),
    }
}
