//! The adapter of a Kanjo ledger. It trusts the genesis file, and not the node.

use crate::{Adapter, BridgeError, ChainState, Result, Selection};
use kanjo_client::{
    Client, ClientError, ProveError, Prover, TransactionBuilder, VALID_FOR_DEFAULT,
};
use kanjo_evm_abi::bridge::{Acknowledgement, Batch, Domain, Head, Packet};
use kanjo_proof::proof::Proof;
use kanjo_proof::{ProofFile, Subject, TrustPolicy};
use kanjo_types::bridge::{
    BridgeDirection, BridgeOperation, BridgeRecord, BridgeTokenRecord, BridgeTransferRecord,
};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::signature::SecretKey;
use kanjo_types::{BridgeId, Genesis, Header, UserId};
use std::time::Duration;

/// A bridge of a ledger.
pub struct LedgerAdapter {
    pub(crate) client: Client,
    pub(crate) prover: Prover,
    id: BridgeId,
    account: Option<(UserId, SecretKey)>,
}

pub(crate) fn wrong_proof() -> BridgeError {
    ProveError::Mismatch("the proof is of another kind".to_owned()).into()
}

/// Lists the tokens of a bridge, as the node reports them.
///
/// # Errors
/// The node cannot be read.
pub fn bridge_tokens(client: &Client, bridge: BridgeId) -> Result<Vec<BridgeTokenRecord>> {
    let (subject, mut cursor, mut tokens) =
        (kanjo_client::Subject::Bridge(bridge), None, Vec::new());
    loop {
        let page = client.records(Table::BridgeTokens, subject, 256, cursor.as_deref())?;
        tokens.extend(page.records.into_iter().filter_map(|view| match view.record {
            Record::BridgeToken(token) => Some(*token),
            _ => None,
        }));
        cursor = page.next_cursor;
        if cursor.is_none() {
            tokens.sort_unstable_by_key(|it| it.token);
            return Ok(tokens);
        }
    }
}

impl LedgerAdapter {
    /// Creates an adapter that only reads. The client needs the scope `read-all`.
    #[must_use]
    pub fn new(client: Client, genesis: Genesis, policy: TrustPolicy, name: &str) -> Self {
        let id = BridgeId::derive(genesis.chain_id(), name);
        // A restore can bring back money that was paid out, so an operator must reconcile first.
        let client = client.keeping_timeline();
        Self { prover: Prover::new(client.clone(), genesis, policy), client, id, account: None }
    }

    /// Lets the adapter submit as a user, who needs no money and no role.
    #[must_use]
    pub fn with_relayer(self, user: UserId, key: SecretKey) -> Self {
        Self { account: Some((user, key)), ..self }
    }

    /// Returns the bridge's row.
    ///
    /// # Errors
    /// There is no such bridge, or the node does not prove it.
    pub fn bridge(&self) -> Result<BridgeRecord> {
        match self.prover.record(Table::Bridges, RowKey::item(self.id.0))? {
            Some(Record::Bridge(bridge)) => Ok(*bridge),
            _ => Err(BridgeError::UnknownBridge(self.id)),
        }
    }

    /// Returns the two ends of the bridge.
    ///
    /// # Errors
    /// As [`LedgerAdapter::bridge`].
    pub fn domain(&self) -> Result<Domain> {
        Ok(Domain::of(self.prover.genesis().chain_id(), &self.bridge()?))
    }

    /// Returns a transfer.
    ///
    /// # Errors
    /// [`BridgeError::NotFinal`] if there is none, or the node does not prove it.
    pub fn transfer(
        &self,
        direction: BridgeDirection,
        sequence: u64,
    ) -> Result<BridgeTransferRecord> {
        let key = RowKey::bridge_transfer(self.id, direction, sequence);
        match self.prover.record(Table::BridgeTransfers, key)? {
            Some(Record::BridgeTransfer(transfer)) => Ok(*transfer),
            _ => Err(BridgeError::NotFinal),
        }
    }

    /// Verifies the text of a proof about `subject`, and returns the proof.
    pub(crate) fn verified(&self, text: &str, subject: Subject) -> Result<Proof> {
        self.prover.verify(text, subject)?;
        ProofFile::from_json(text).map(|file| file.proof).map_err(|_| wrong_proof())
    }

    pub(crate) fn header(&self, height: u64) -> Result<Header> {
        let text = match self.client.proof_of_block(height) {
            Err(error) if error.is_not_found() => return Err(BridgeError::NotFinal),
            text => text?,
        };
        match self.verified(&text, Subject::Block { height })? {
            Proof::Block(proof) => Ok(proof.at.header),
            _ => Err(wrong_proof()),
        }
    }
}

impl Adapter for LedgerAdapter {
    fn state(&self) -> Result<ChainState> {
        let BridgeRecord { counters, signers, epoch, head, .. } = self.bridge()?;
        let height = self.client.status()?.height;
        Ok(ChainState {
            height,
            finalized: counters,
            latest: counters,
            signers,
            epoch,
            attested: head,
        })
    }

    fn prove(&self, selection: &Selection) -> Result<Batch> {
        let header = self.header(selection.height)?;
        let packet =
            |sequence| Ok(Packet::outbound(&self.transfer(BridgeDirection::Outbound, sequence)?));
        let acknowledgement = |sequence| {
            let transfer = self.transfer(BridgeDirection::Inbound, sequence)?;
            let result = transfer.result.ok_or(BridgeError::NotFinal)?;
            Ok(Acknowledgement::new(sequence, transfer.packet_hash, result))
        };
        // The rows beyond the counter are those of a branch that was rewound.
        if let Some(last) = selection.acknowledgements.clone().next_back()
            && last > self.bridge()?.counters.received
        {
            return Err(BridgeError::NotFinal);
        }
        Ok(Batch {
            head: Head {
                number: header.height,
                hash: header.hash().0.into(),
                stateRoot: header.state_root.0.into(),
                timestamp: header.time_ms / 1_000,
            },
            packets: selection.packets.clone().map(packet).collect::<Result<_>>()?,
            acknowledgements: selection
                .acknowledgements
                .clone()
                .map(acknowledgement)
                .collect::<Result<_>>()?,
            epoch: selection.epoch,
            ancestor: Head::default(),
        })
    }

    fn submit(&self, batch: Vec<u8>, signatures: Vec<u8>) -> Result<()> {
        let ((user, key), genesis) =
            (self.account.as_ref().ok_or(BridgeError::ReadOnly)?, self.prover.genesis());
        let signed = TransactionBuilder::new(genesis.chain_id(), *user)
            .operation(BridgeOperation::Relay { bridge: self.id, batch, signatures }.into())
            .valid_for(
                VALID_FOR_DEFAULT.min(Duration::from_millis(genesis.rules.replay_window_ms / 2)),
            )
            .sign(key)?;
        let answer =
            kanjo_api::submit::answer(&signed.body, self.client.submit_for_outcome(&signed)?);
        Ok(answer.map(drop).map_err(|body| ClientError::Refused { status: body.status, body })?)
    }
}
