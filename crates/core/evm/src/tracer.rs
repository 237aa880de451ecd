//! geth's call tracer, from `revm-inspectors`, within limits on size and depth.

use alloy_rpc_types_trace::geth::{CallConfig, CallFrame};
use kanjo_evm_abi::to_alloy;
use kanjo_types::Address;
use revm_inspectors::tracing::{TraceLimits, TracingInspector, TracingInspectorConfig};

/// Maximum size of the inputs and outputs in the traces of one transaction, in bytes.
const BYTES_MAX: usize = 4 << 20;
/// The least that a frame counts as, in bytes.
const FRAME_BYTES: usize = 256;
/// Maximum depth of a trace. Frames are encoded and dropped recursively.
const DEPTH_MAX: usize = 128;

/// Collects a trace of each call of a transaction.
#[derive(Debug, Default)]
pub struct CallTracer {
    config: CallConfig,
    hides_precompile: bool,
    frames: Vec<CallFrame>,
    bytes: usize,
    is_too_large: bool,
}

impl CallTracer {
    /// Creates a tracer. With `hides_precompile`, traces lack what the ledger's precompile tells a
    /// facade, which is more than a facade passes on.
    #[must_use]
    pub fn new(config: CallConfig, hides_precompile: bool) -> Self {
        Self { config, hides_precompile, ..Self::default() }
    }

    pub(crate) fn inspector(&self) -> TracingInspector {
        TracingInspector::new(TracingInspectorConfig::from_geth_call_config(&self.config))
            .with_limits(TraceLimits::default().set_max_recorded_bytes(Some(BYTES_MAX)))
    }

    /// Adds the trace of a call that has ended.
    pub(crate) fn record(
        &mut self,
        mut inspector: TracingInspector,
        gas_limit: u64,
        gas_used: u64,
    ) {
        self.is_too_large |= inspector.limit_exceeded();
        for node in inspector.traces_mut().nodes_mut().iter_mut() {
            let trace = &mut node.trace;
            self.bytes += FRAME_BYTES + trace.data.len() + trace.output.len();
            self.is_too_large |= self.bytes > BYTES_MAX || trace.depth > DEPTH_MAX;
            if self.hides_precompile && trace.address == to_alloy(Address::LEDGER) {
                trace.output.clear();
            }
        }
        if !self.is_too_large {
            inspector.set_transaction_gas_limit(gas_limit);
            self.frames.push(inspector.geth_builder().geth_call_traces(self.config, gas_used));
        }
    }

    /// Returns the trace of each call, or `None` if they exceed the limits.
    #[must_use]
    pub fn finish(self) -> Option<Vec<CallFrame>> {
        (!self.is_too_large).then_some(self.frames)
    }
}
