//! The task that drives the production [`certificate_writer`], with the disk's latency.

use super::{Event, ExitReason, Member};
use crate::context::Writer;
use crate::time::sleep;
use kanjo_proof::light_client::SignedHeader;
use kanjo_replica::control::certificate_writer::{self, GROUP_COMMIT_DELAY, GROUP_MAX, Step};
use kanjo_store::log::{BlockLog, LogReader};
use std::sync::Arc;
use tokio::sync::mpsc::UnboundedReceiver;

/// State of the certificate writer task.
pub(crate) struct CertificateWriter {
    pub member: Arc<Member>,
    pub log: BlockLog,
    pub entries: LogReader,
}

impl CertificateWriter {
    pub(crate) async fn run(mut self, mut inbox: UnboundedReceiver<Option<SignedHeader>>) {
        let member = &self.member;
        while let Some(Some(first)) = inbox.recv().await {
            sleep(GROUP_COMMIT_DELAY).await;
            member.await_disk(Writer::Certificates).await;
            let mut group = vec![first];
            group.extend(std::iter::from_fn(|| inbox.try_recv().ok()?).take(GROUP_MAX - 1));
            let signed: Vec<&SignedHeader> = group.iter().collect();
            loop {
                if !member.is_alive() {
                    return;
                }
                match certificate_writer::write(
                    &member.control,
                    &mut self.log,
                    &self.entries,
                    &signed,
                ) {
                    Step::Persisted => break,
                    Step::AwaitEntries(delay) | Step::Retry(delay, _) => sleep(delay).await,
                    Step::Fail(error) => {
                        return member.end(ExitReason::Crashed(format!("certificates: {error}")));
                    }
                }
            }
            let _ = member.inboxes.finality.send(Event::CertificatesPersisted);
            let mut recent = member.recent.lock();
            for signed in &group {
                recent.remove(&signed.header.height);
            }
        }
    }
}
