//! What the checker has found.

use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_types::{Header, TransactionId};
use std::collections::HashSet;

/// A kind of violation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// This payment was acknowledged, but is missing.
    Lost(TransactionId),
    /// This payment is recorded, but not as it was acknowledged.
    Mismatch(TransactionId),
    /// This transaction is recorded more than once.
    Duplicated(TransactionId),
    /// This payment is recorded although its client was told that it had no effect.
    RefusedButRecorded(TransactionId),
    /// The node's index or its list of blocks contradicts its blocks.
    History,
    /// The node's blocks or receipts differ from those of the first node.
    Divergence,
    /// A wallet has the wrong balance.
    Balance,
    /// Money is not conserved.
    Sum,
    /// A payment has no valid proof.
    Proof,
}

impl Kind {
    /// Returns the heading of such violations.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Lost(_) => "ACKNOWLEDGED AND LOST",
            Self::Mismatch(_) => "acknowledgement mismatch",
            Self::Duplicated(_) => "TWICE",
            Self::RefusedButRecorded(_) => "refused but recorded",
            Self::History => "history",
            Self::Divergence => "DIVERGENT HISTORIES",
            Self::Balance => "BALANCE",
            Self::Sum => "SUM",
            Self::Proof => "PROOF",
        }
    }
}

/// A broken invariant.
#[derive(Debug)]
pub struct Violation {
    /// Which invariant is broken.
    pub kind: Kind,
    pub(crate) detail: String,
}

impl Violation {
    pub(super) fn new(kind: Kind, detail: String) -> Self {
        Self { kind, detail }
    }
}

/// Fails with the first of `violations`, if there is any.
pub fn require_none<'a>(violations: impl IntoIterator<Item = &'a Violation>) -> CliResult {
    let Some(Violation { kind, detail }) = violations.into_iter().next() else { return Ok(()) };
    let code = if *kind == Kind::Divergence { "fork" } else { "drill" };
    Err(CliError::new(code, format!("{}: {detail}", kind.name())))
}

/// The violations on one node.
pub struct NodeAudit {
    /// The node's name.
    pub name: String,
    pub(crate) violations: Vec<Violation>,
}

impl NodeAudit {
    /// Returns the number of violations of one kind.
    pub fn count(&self, kind: Kind) -> usize {
        self.violations.iter().filter(|violation| violation.kind == kind).count()
    }
}

/// The result of checking a cluster.
pub struct Verdict {
    /// The headers of the first node, from the genesis on.
    pub headers: Vec<Header>,
    /// The nodes, in the order in which they were given.
    pub nodes: Vec<NodeAudit>,
    /// The height up to which all nodes were read.
    pub(crate) height: u64,
    /// The number of payments that are recorded although they were not acknowledged.
    pub(crate) unknown_recorded: u64,
}

impl Verdict {
    /// Returns the violations on all nodes.
    pub fn violations(&self) -> impl Iterator<Item = &Violation> {
        self.nodes.iter().flat_map(|node| &node.violations)
    }
}

/// The payments whose response some node contradicts.
#[derive(Debug, Default)]
pub struct Findings {
    /// Acknowledged, but not recorded as the acknowledgement said.
    pub lost: HashSet<TransactionId>,
    /// Recorded more than once.
    pub duplicated: HashSet<TransactionId>,
    /// Recorded although the client was told that it had no effect.
    pub refused_but_recorded: HashSet<TransactionId>,
}

impl Findings {
    /// Collects the payments that `violations` name.
    pub fn of<'a>(violations: impl IntoIterator<Item = &'a Violation>) -> Self {
        let mut findings = Self::default();
        for violation in violations {
            match violation.kind {
                Kind::Lost(id) | Kind::Mismatch(id) => findings.lost.insert(id),
                Kind::Duplicated(id) => findings.duplicated.insert(id),
                Kind::RefusedButRecorded(id) => findings.refused_but_recorded.insert(id),
                Kind::History | Kind::Divergence | Kind::Balance | Kind::Sum | Kind::Proof => {
                    continue;
                }
            };
        }
        findings
    }

    /// Returns whether no response is contradicted.
    pub fn is_empty(&self) -> bool {
        self.lost.is_empty() && self.duplicated.is_empty() && self.refused_but_recorded.is_empty()
    }
}
