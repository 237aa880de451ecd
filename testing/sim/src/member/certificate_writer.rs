//! Write-behind persistence of certificates. Models the node's certificate writer.

use super::{Event, ExitReason, Member};
use crate::time::{ms, sleep};
use kanjo_proof::light_client::SignedHeader;
use kanjo_store::BlockRef;
use kanjo_store::log::{AppendError, BlockLog};
use kanjo_types::codec;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::mpsc::UnboundedReceiver;

/// State of the certificate writer task.
pub(crate) struct CertificateWriter {
    pub member: Arc<Member>,
    pub log: BlockLog,
}

impl CertificateWriter {
    pub(crate) async fn run(mut self, mut inbox: UnboundedReceiver<Option<SignedHeader>>) {
        while let Some(Some(first)) = inbox.recv().await {
            let wait = ms(25) + self.member.sim.disk_latency(self.member.me);
            sleep(wait).await;
            let mut group = vec![first];
            while let Ok(Some(next)) = inbox.try_recv() {
                group.push(next);
            }
            if !self.member.is_alive() || !self.append(&group).await {
                return;
            }
            self.member.persisted_to.store(self.log.next_height(), Ordering::Release);
            let _ = self.member.inboxes.finality.send(Event::CertificatesPersisted);
            let mut recent = self.member.recent.lock();
            for signed in &group {
                recent.remove(&signed.header.height);
            }
        }
    }

    async fn append(&mut self, group: &[SignedHeader]) -> bool {
        let encoded: Vec<Vec<u8>> = group.iter().map(codec::to_bytes).collect();
        loop {
            let refs = group.iter().zip(&encoded).map(|(signed, bytes)| BlockRef {
                height: signed.header.height,
                header_hash: signed.header.hash().0,
                bytes,
            });
            match self.log.append(&refs.collect::<Vec<_>>()) {
                Ok(_) => return true,
                Err(AppendError::DiskFull { .. }) => {
                    sleep(ms(200)).await;
                    if !self.member.is_alive() {
                        return false;
                    }
                }
                Err(error) => {
                    self.member.end(ExitReason::Crashed(format!("certificates: {error}")));
                    return false;
                }
            }
        }
    }
}
