//! The task that drives the node's [sealer](kanjo_replica::pipeline::sealer).

use super::{Event, Member};
use crate::byzantine::ByzantineBehaviour;
use crate::time::sleep;
use kanjo_proof::light_client::SignedHeader;
use kanjo_proof::state::{LeafUpdate, StateTree};
use kanjo_replica::pipeline::IN_FLIGHT_BLOCKS_MAX;
use kanjo_replica::pipeline::sealer::{self, Environment};
use kanjo_replica::pipeline::sequencer::Batch;
use kanjo_types::invariant::narrow;
use kanjo_types::{Certificate, Hash, Header};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::mpsc::Receiver;

/// A sealed batch. Its answer is the root of this member's own trees, for the checker.
pub(crate) type SealedBatch = sealer::SealedBatch<(), Hash>;

/// The sealer's view of a simulated member.
struct SealerTask<'a>(&'a Member);

impl Environment for SealerTask<'_> {
    type Summary = ();
    type Query = Infallible;
    type Answers = Hash;

    fn update_trees(&self, trees: &mut StateTree, leaves: &[LeafUpdate]) -> Hash {
        trees.update(leaves);
        // A liar behaves like a node with a balance that was corrupted in memory.
        let lies = self.0.behaves_as(ByzantineBehaviour::Liar);
        Hash(trees.root().0.map(|byte| if lies { !byte } else { byte }))
    }

    fn certify(&self, _: u64, _: &Header) -> Certificate {
        Certificate::no_votes()
    }

    fn answer(&mut self, _: Vec<Infallible>, trees: &StateTree, _: &SignedHeader) -> Hash {
        trees.root()
    }
}

/// Runs the sealer until the sequencer stops or the member dies.
pub(super) async fn run(member: Arc<Member>, mut batches: Receiver<Batch<Infallible>>) {
    while let Some(batch) = batches.recv().await {
        sleep(member.rng.micros(20, 600)).await;
        if !member.is_alive() {
            return;
        }
        let seal = || member.sealer.lock().seal(batch, &mut SealerTask(&member));
        let Some(sealed) = member.guard(seal) else { return };
        if sealed.block.as_ref().is_some_and(|block| block.is_local) {
            // The permit is returned when the block is final. The semaphore is closed when the node
            // stops.
            let unused = IN_FLIGHT_BLOCKS_MAX - member.in_flight_limit();
            let permits: u32 = narrow(unused + 1, "the limit is small");
            let Ok(permits) = member.in_flight.acquire_many(permits).await else { return };
            permits.forget();
            member.in_flight.add_permits(unused);
        }
        let _ = member.inboxes.finality.send(Event::Sealed(Box::new(sealed)));
    }
}
