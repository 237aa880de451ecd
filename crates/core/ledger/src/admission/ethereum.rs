//! Admission of Ethereum transactions. They never expire, and their nonce prevents replay.

use crate::state::State;
use kanjo_evm::{EthereumError, EthereumTransaction};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{Address, Refusal, TransactionBody};

/// Verifies that the sender which an envelope names has signed its transaction.
pub(crate) fn check_signature(body: &TransactionBody) -> Result<(), EthereumError> {
    match body.ethereum() {
        Some((sender, raw)) if EthereumTransaction::decode(raw)?.sender()? != sender => {
            Err(EthereumError::Signature)
        }
        _ => Ok(()),
    }
}

impl State {
    /// Returns whether an address is registered, or may register itself, and is no contract
    /// (EIP-3607).
    pub(crate) fn may_send(&self, sender: Address) -> bool {
        let is_deployer =
            || self.settings.contracts.iter().any(|rules| rules.deployers.contains(&sender));
        let is_admitted = match self.users().get(&sender.user(self.chain())) {
            Some(user) => user.access == sender.access(),
            None => self.open_registration() || is_deployer(),
        };
        is_admitted && self.recorded_account(sender).is_none_or(|it| it.code_hash.is_none())
    }

    /// Checks a transaction against the genesis and the sender's nonce. Before execution it
    /// `may_be_early`, because its predecessors can still be queued.
    #[cold]
    pub(crate) fn check_ethereum(
        &self,
        sender: Address,
        raw: &[u8],
        may_be_early: bool,
    ) -> Result<(), RefusalError> {
        let transaction = EthereumTransaction::decode(raw)?;
        transaction.check(self.settings.contracts.as_ref().ok_or(EthereumError::Disabled)?)?;
        let next = self.nonce(sender);
        let refusal = match transaction.nonce() {
            nonce if nonce < next => Refusal::NonceTooLow,
            nonce if nonce > next && !may_be_early => Refusal::NonceTooHigh,
            _ => return Ok(()),
        };
        let field = format!("body.operations[0].operation.raw: the next nonce is {next}");
        Err(RefusalError::new(refusal, field))
    }
}
