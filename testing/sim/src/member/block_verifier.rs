//! The task that drives the node's [block verifier](kanjo_replica::pipeline::verifier).

use super::Member;
use crate::time::sleep;
use kanjo_replica::pipeline::verifier::{Action, Input, Task, Verifier, group};
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;

/// A message for the sequencer that passes through the verifier, preserving order.
pub(crate) type VerifierMessage = Input<Infallible>;

/// Runs the verifier until it finds an invalid block or the member dies.
pub(super) async fn run(member: Arc<Member>, mut inputs: UnboundedReceiver<VerifierMessage>) {
    let verifier = Verifier { chain: member.sim.chain, ledger: member.ledger.clone(), threads: 1 };
    while let Some(first) = inputs.recv().await {
        // Simulate signature verification time.
        sleep(member.rng.micros(10, 500)).await;
        if !member.is_alive() {
            return;
        }
        let group = group(first, false, || inputs.try_recv().ok());
        let verify = || verifier.verify(group, &|tasks| tasks.into_iter().map(Task::run).collect());
        let Some(actions) = member.guard(verify) else { return };
        for action in actions {
            match action {
                Action::Send(message) => drop(member.inboxes.sequencer.send(message)),
                Action::Rollback(why) => return member.roll_back(&why.reason, why.void),
            }
        }
    }
}
