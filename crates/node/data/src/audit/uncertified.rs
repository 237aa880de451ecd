//! Execution beyond the last certificate: the state from which a disaster recovery continues.

use crate::audit::{Auditor, Finding, Progress, Report, Workspace, compare, finding_for};
use crate::persist::blocks::MemberLogs;
use crate::persist::snapshot::SnapshotFiles;
use kanjo_ledger::BlockContext;
use kanjo_ledger::block::chain::Chain;
use kanjo_ledger::block::roots;
use kanjo_ledger::ops::governance::membership::NoticeError;
use kanjo_proof::LightClient;
use kanjo_proof::Subtrees as _;
use kanjo_types::invariant::narrow;
use kanjo_types::membership::{Membership, Notice};
use kanjo_types::stored::Block;
use kanjo_types::{Certificate, Genesis, Header};

impl Auditor {
    /// Audits the certified blocks of a stopped member, from its newest snapshot if it has one.
    /// Returns the state after them, and their chain.
    pub fn at_last_certificate(
        logs: &MemberLogs,
        files: &SnapshotFiles,
        genesis: &Genesis,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<(Self, Chain), Finding> {
        let light_client = LightClient::new(genesis);
        let light_client = light_client.map_err(|it| finding_for("genesis", it.to_string()))?;
        // The temporary directory may be small, and a survivor's disk has held this state.
        let workspace = Workspace { scratch: files.data.clone(), ..Workspace::default() };
        let mut auditor = Self::new(genesis, light_client.clone(), &workspace.storage());
        let mut report = Report::new(genesis.chain_id());
        // `check_blocks` would read all old blocks, and a recovery must not depend on those.
        if let Ok(Some(snapshot)) = files.newest()
            && snapshot.height() < logs.next_height()
        {
            report.snapshot = auditor.start_from(&snapshot, genesis, progress).ok();
            if report.snapshot.is_none() {
                auditor = Self::new(genesis, light_client, &workspace.storage());
            }
        }
        logs.check_blocks(files, genesis, u64::MAX, &mut auditor, &mut report, progress);
        report.first_error.map_or(Ok(()), Err)?;
        let last = auditor.last.clone().ok_or_else(|| finding_for("block", "is missing"))?;
        let history = auditor.history.edge().clone();
        Ok((auditor, Chain::new(last.1, history)))
    }

    /// Returns the newest membership.
    pub fn membership(&self) -> &Membership {
        self.ledger.membership()
    }

    /// Executes and checks the next block, which has no certificate yet.
    pub fn check_uncertified(&mut self, block: &Block) -> Result<(), Finding> {
        let header = &block.header;
        self.check_links(self.history.len(), header)?;
        compare("number of genesis rows", &block.genesis_rows.len(), &0)?;
        self.guarded(|auditor| {
            if !auditor.is_empty(header) {
                auditor.execute(block)?;
            }
            auditor.push(header, header.hash())
        })?
    }

    /// Returns the block that records `notice` in place of the `empty` header of the next height.
    pub fn record(
        mut self,
        empty: Header,
        notice: Notice,
    ) -> Result<Result<Sealed, NoticeError>, Finding> {
        self.guarded(|auditor| auditor.seal(empty, notice))
    }

    fn seal(&mut self, empty: Header, notice: Notice) -> Result<Sealed, NoticeError> {
        let context = BlockContext { height: empty.height, time_ms: empty.time_ms };
        self.ledger.state_mut().begin_block(context);
        let mut entries = self.ledger.run_timers(context);
        let position = narrow(entries.len(), "the timers of a block are bounded");
        entries.push(self.ledger.apply_notice(context, position, notice, Vec::new())?);
        entries.extend(self.ledger.send_packets(context, position + 1));
        let (effects, roots) = (self.ledger.state_mut().end_block(), roots(&entries));
        self.trees.update(&effects.leaves);
        let membership = self.membership().clone();
        let header = Header {
            transactions: narrow(entries.len(), "the timers of a block are bounded"),
            transactions_root: roots.transactions,
            receipts_root: roots.receipts,
            state_root: self.trees.root(),
            membership_hash: membership.hash(),
            fees: effects.fees,
            supply: effects.supply,
            ..empty
        };
        let certificate = Certificate::no_votes();
        Ok((Block { header, certificate, entries, genesis_rows: Vec::new() }, membership))
    }
}

/// A block without a certificate, and the membership that it creates.
pub(crate) type Sealed = (Block, Membership);
