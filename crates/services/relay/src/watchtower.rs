//! Detects that a ledger has certified two headers of one height, and freezes its client.
//!
//! Each node of the ledger is asked for the header at the client's height. The nodes must agree
//! with each other, and with the header that the client was last given by any relayer.

use crate::error::Failure;
use crate::planner;
use crate::side::Side;
use kanjo_api::health::Problem;
use kanjo_client::{Client, EvidenceOf};
use kanjo_proof::evidence::{Misbehaviour, PacketEvidence};
use kanjo_proof::{Proof, ProofFile, RangesProof, SignedHeader};
use kanjo_types::{Hash, Operation, codec};
use std::time::{Duration, Instant};

/// How long a comparison before an update holds. No ledger is restored and regrown in that time.
const COMPARISON_LIFETIME: Duration = Duration::from_secs(1);

/// Watches the client that `host` keeps of `subject`.
pub(crate) struct Watchtower<'a> {
    subject: &'a Side,
    host: &'a Side,
    nodes: Vec<Client>,
    /// The client's header when every node last agreed with it, or a conflict was submitted.
    settled: Hash,
    finding: Option<Problem>,
}

fn header_at(node: &Client, height: u64) -> Option<SignedHeader> {
    match ProofFile::from_json(&node.proof_of_block(height).ok()?).ok()?.proof {
        Proof::Block(proof) => Some(proof.at).filter(|at| at.header.height == height),
        _ => None,
    }
}

/// Freezes the client on `host` if `subject` has another header than the client's newest, as after
/// a restore from an older backup. `update` would replace that header, and so hide the fork.
pub(crate) fn compare_before_update(
    subject: &Side,
    host: &Side,
    update: &PacketEvidence,
) -> Result<(), Failure> {
    let view = host.view();
    let (height, known) = (view.backlog.client.height, view.backlog.client.header);
    let is_compared = subject.compared.lock().is_some_and(|at| at.elapsed() < COMPARISON_LIFETIME);
    let is_replaced =
        view.is_active() && known != Hash::ZERO && update.proof.at.header.height > height;
    if is_compared || !is_replaced {
        return Ok(());
    }
    let Some(at) = header_at(&subject.account.client, height) else { return Ok(()) };
    if at.header.hash() == known {
        *subject.compared.lock() = Some(Instant::now());
        return Ok(());
    }
    let mut succession = update.succession.clone();
    // The client's newest header is from its own epoch.
    succession.steps.clear();
    let conflict = PacketEvidence { succession, proof: RangesProof { at, ranges: Vec::new() } };
    host.submit(planner::relay(host.client, &conflict))
}

impl<'a> Watchtower<'a> {
    pub(crate) fn new(subject: &'a Side, host: &'a Side) -> Self {
        let nodes = subject.account.client.each_node();
        Self { subject, host, nodes, settled: Hash::ZERO, finding: None }
    }

    /// Compares the headers once, and returns what is wrong.
    pub(crate) fn patrol(&mut self) -> Option<Problem> {
        let view = self.host.view();
        let (height, known) = (view.backlog.client.height, view.backlog.client.header);
        if known == Hash::ZERO {
            self.finding = None;
        } else if view.is_active() && known != self.settled {
            let headers: Vec<_> =
                self.nodes.iter().filter_map(|it| header_at(it, height)).collect();
            if headers.iter().all(|at| at.header.hash() == known) {
                self.finding = headers.is_empty().then(|| self.find_lead(height)).flatten();
                if headers.len() == self.nodes.len() {
                    self.settled = known;
                }
            } else {
                self.finding = Some(self.report(headers, known));
            }
        }
        self.finding.clone()
    }

    /// Reports a client that is ahead of its ledger. No evidence can show that.
    fn find_lead(&self, height: u64) -> Option<Problem> {
        let heights = self.nodes.iter().filter_map(|node| node.status().ok());
        let newest = heights.filter(|it| it.not_ready.is_none()).map(|it| it.height).max()?;
        let (subject, host) = (&self.subject.name, &self.host.name);
        let message = format!(
            "{host} has accepted a header of {subject} at height {height}, but its nodes are at \
             {newest}: their keys may be stolen, or they have lost blocks"
        );
        (newest < height).then(|| Problem::new("client_ahead", message))
    }

    fn report(&mut self, headers: Vec<SignedHeader>, known: Hash) -> Problem {
        let (subject, host) = (&self.subject.name, &self.host.name);
        let outcome = self.evidence(headers, known).and_then(|operation| {
            operation.map(|operation| self.host.submit(operation)).transpose()
        });
        if !outcome.as_ref().is_err_and(Failure::is_outage) {
            self.settled = known;
        }
        match outcome {
            Ok(None) => Problem::new("bad_header", format!("a node of {subject} forges headers")),
            Ok(Some(())) => Problem::new(
                "misbehaviour",
                format!(
                    "{subject} has certified two headers of one height; {host} has the evidence"
                ),
            ),
            Err(failure) => Problem::new(
                "misbehaviour",
                format!("cannot report two headers of {subject} at one height: {failure}"),
            ),
        }
    }

    /// Returns the operation that freezes the client, if a header other than `known` is certified.
    fn evidence(
        &self,
        headers: Vec<SignedHeader>,
        known: Hash,
    ) -> Result<Option<Operation>, Failure> {
        let mut succession = self.subject.evidence(self.host, EvidenceOf::Header)?.succession;
        // The client's newest header is from its own epoch.
        succession.steps.clear();
        let alone = |at| {
            let proof = RangesProof { at, ranges: Vec::new() };
            PacketEvidence { succession: succession.clone(), proof }
        };
        let certified: Vec<_> =
            headers.into_iter().map(alone).filter(|it| it.check().is_ok()).collect();
        let differing = |hash| certified.iter().find(|it| it.proof.at.header.hash() != hash);
        let (client, Some(first)) = (self.host.client, differing(known)) else { return Ok(None) };
        Ok(Some(match differing(first.proof.at.header.hash()) {
            Some(second) => {
                let (first, second) = (first.proof.at.clone(), second.proof.at.clone());
                let evidence = codec::to_bytes(&Misbehaviour { succession, first, second });
                Operation::ReportMisbehaviour { client, evidence }
            }
            // The client holds the other header, and freezes when it sees this one.
            None => planner::relay(client, first),
        }))
    }
}
