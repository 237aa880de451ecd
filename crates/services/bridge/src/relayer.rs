//! The relayer: compares the counters of both sides, and carries over what is missing.

use crate::adapter::has_replaced;
use crate::{Adapter, AttestationRequest, Attester, BridgeError, ChainState, Result, Selection};
use kanjo_evm_abi::bridge::{Domain, attester};
use kanjo_types::bridge::{BridgeDirection, BridgeSigners};
use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};

/// The number of unanswered requests at which a signer is no longer asked.
const OPEN_REQUESTS_MAX: usize = 8;

/// A relayer. It can delay transfers, but not forge or alter them.
pub struct Relayer {
    /// The bridge.
    pub domain: Domain,
    /// The ledger.
    pub ledger: Arc<dyn Adapter>,
    /// The foreign chain.
    pub foreign: Arc<dyn Adapter>,
    /// The signers to ask. Those that a side does not trust are ignored for that side.
    pub signers: Vec<Arc<dyn Attester>>,
}

impl Relayer {
    /// Returns the source and the destination of a direction.
    fn sides(&self, direction: BridgeDirection) -> (&dyn Adapter, &dyn Adapter) {
        match direction {
            BridgeDirection::Outbound => (&*self.ledger, &*self.foreign),
            BridgeDirection::Inbound => (&*self.foreign, &*self.ledger),
        }
    }

    /// Relays the next batch, and returns the number of its packets and acknowledgements. An empty
    /// one is relayed only `with_head`, to record the source's final block, and to report a fork to
    /// the ledger or a new epoch to the contract.
    ///
    /// # Errors
    /// The bridge is halted, or a chain or too many signers failed. It is safe to try again.
    pub fn relay(&self, direction: BridgeDirection, with_head: bool) -> Result<usize> {
        let (ledger, is_inbound) = (self.ledger.state()?, direction == BridgeDirection::Inbound);
        let empty = |height| Selection { epoch: ledger.epoch, ..Selection::head(height) };
        if let Some(block) = ledger.attested.filter(|_| !ledger.is_halted())
            && has_replaced(&*self.foreign, block)?
        {
            if is_inbound && let Err(error) = self.carry(direction, empty(block.number), &ledger) {
                tracing::warn!(%error, "cannot report the fork to the ledger");
            }
            return Err(BridgeError::Fork(block.number));
        }
        if is_inbound && ledger.is_halted() {
            return Err(BridgeError::Halted);
        }
        let foreign = self.foreign.state()?;
        let (from, to) = if is_inbound { (&foreign, &ledger) } else { (&ledger, &foreign) };
        let selection = match ledger.is_halted() {
            true => empty(from.height),
            false => Selection::next(from, to, ledger.epoch),
        };
        let items = selection.items();
        if items > 0 || with_head || to.epoch < ledger.epoch {
            self.carry(direction, selection, to)?;
        }
        if ledger.is_halted() { Err(BridgeError::Halted) } else { Ok(items) }
    }

    /// Has a batch attested, and submits it to the side `to`.
    fn carry(
        &self,
        direction: BridgeDirection,
        selection: Selection,
        to: &ChainState,
    ) -> Result<()> {
        let request = AttestationRequest { direction, selection };
        let (batch, signatures) = self.attested(&request, &to.signers)?;
        self.sides(direction).1.submit(batch, signatures)?;
        tracing::info!(direction = direction.name(), selection = ?request.selection, "relayed");
        Ok(())
    }

    /// Returns a batch with the first attestations that suffice, so that no slow signer delays it.
    pub(crate) fn attested(
        &self,
        request: &AttestationRequest,
        trusted: &BridgeSigners,
    ) -> Result<(Vec<u8>, Vec<u8>)> {
        let batch = self.sides(request.direction).0.prove(&request.selection)?.encode();
        let digest = self.domain.digest(request.direction, &batch);
        let (sender, answers) = mpsc::channel();
        let (mut signatures, mut problems) = (BTreeMap::new(), Vec::new());
        for (number, signer) in (1..).zip(&self.signers) {
            if Arc::strong_count(signer) > OPEN_REQUESTS_MAX {
                problems.push(format!("signer {number} has not answered earlier requests"));
                continue;
            }
            let (sender, signer, request) = (sender.clone(), signer.clone(), request.clone());
            std::thread::Builder::new()
                .spawn(move || sender.send((number, signer.attest(&request))).ok())?;
        }
        drop(sender);
        let needed = usize::from(trusted.threshold);
        for (number, answer) in answers {
            match answer.map(|signature| (attester(digest, &signature), signature)) {
                Ok((Some(address), signature)) if trusted.addresses.contains(&address) => {
                    signatures.insert(address, signature);
                }
                Ok(_) => {
                    problems.push(format!("signer {number} is not trusted, or saw other data"))
                }
                Err(error) => problems.push(format!("signer {number}: {error}")),
            }
            if signatures.len() >= needed {
                return Ok((batch, signatures.into_values().flatten().collect()));
            }
        }
        problems.push(format!("{} are configured", self.signers.len()));
        Err(BridgeError::TooFewSigners { found: signatures.len(), needed, problems })
    }
}
