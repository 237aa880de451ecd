//! The adapter of an EVM chain. What is final is what its node calls `finalized`.

use crate::error::check_same;
use crate::{Adapter, BridgeError, ChainState, EthereumAccount, Result, Selection};
use alloy_primitives::{B256, U256};
use alloy_sol_types::{SolCall, SolValue};
use kanjo_ethereum::contracts::{IBridge, IErc223};
use kanjo_ethereum::{EthereumClient, EthereumError};
use kanjo_evm::bridge::{Acknowledgement, Batch, Domain, Head, Packet};
use kanjo_evm::facade::IKanjoToken;
use kanjo_evm::signature::EthereumKey;
use kanjo_evm::{from_alloy, to_alloy};
use kanjo_types::bridge::{BridgeCounters, BridgeSigners};
use kanjo_types::{Address, Amount, Hash, WalletId};

/// The bridge contract on an EVM chain.
pub struct EthereumAdapter {
    pub(crate) client: EthereumClient,
    pub(crate) domain: Domain,
    account: Option<EthereumAccount>,
}

impl EthereumAdapter {
    /// Connects to the contract, for reading only.
    ///
    /// # Errors
    /// The node is of another chain, or the contract is not a bridge of this ledger.
    pub fn connect(client: EthereumClient, domain: Domain) -> Result<Self> {
        let adapter = Self { client, domain, account: None };
        adapter.check_chain()?;
        let ledger = adapter.client.call(domain.contract, &IBridge::ledgerCall)?;
        check_same("the contract's ledger", Hash(ledger.0), domain.ledger.0).map(|()| adapter)
    }

    /// Lets the adapter submit, with a key that nothing else uses.
    #[must_use]
    pub fn with_relayer(self, key: EthereumKey) -> Self {
        Self { account: Some(self.account_of(key).replacing()), ..self }
    }

    /// Returns an account on this chain.
    #[must_use]
    pub fn account_of(&self, key: EthereumKey) -> EthereumAccount {
        EthereumAccount::new(self.client.clone(), key)
    }

    pub(crate) fn account(&self) -> Result<&EthereumAccount> {
        self.account.as_ref().ok_or(BridgeError::ReadOnly)
    }

    pub(crate) fn head(&self, block: &str) -> Result<Head> {
        self.client.head(block)?.ok_or(BridgeError::NotFinal)
    }

    fn check_chain(&self) -> Result<()> {
        check_same("the Ethereum node's chain id", self.client.chain_id()?, self.domain.chain_id)
    }

    pub(crate) fn counters(&self, at: Option<&Head>) -> Result<BridgeCounters> {
        match self.client.call_at(self.domain.contract, &IBridge::countersCall, at) {
            Ok(IBridge::countersReturn { sent, received, finished }) => {
                Ok(BridgeCounters { sent, received, finished })
            }
            // The deployment is not final yet.
            Err(EthereumError::NoContract(_)) if at.is_some() => Ok(BridgeCounters::default()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the contract that stands for one of the ledger's tokens, if it is listed.
    ///
    /// # Errors
    /// The node cannot be read.
    pub fn wrapped(&self, symbol: &str) -> Result<Option<Address>> {
        let call = IBridge::wrappedCall { symbol: symbol.to_owned() };
        let address = from_alloy(self.client.call(self.domain.contract, &call)?);
        Ok((address != Address::ZERO).then_some(address))
    }

    /// Sends tokens to a wallet of the ledger, which must receive them before the Unix time
    /// `timeout_s`: by an ERC-223 transfer, or else with an ERC-20 approval.
    ///
    /// # Errors
    /// As [`EthereumAccount::send`].
    pub fn deposit(
        &self,
        holder: &EthereumAccount,
        (token, is_erc223): (Address, bool),
        (to, amount): (WalletId, Amount),
        timeout_s: u64,
    ) -> Result<B256> {
        let (bridge, value, receiver) =
            (self.domain.contract, U256::from(amount.0), to.to_string());
        if is_erc223 {
            let data = (receiver, timeout_s).abi_encode_params().into();
            return holder
                .send(token, &IErc223::transferCall { to: to_alloy(bridge), value, data });
        }
        holder.send(token, &IKanjoToken::approveCall { spender: to_alloy(bridge), value })?;
        holder.send(bridge, &IBridge::sendCall::new((to_alloy(token), value, receiver, timeout_s)))
    }
}

impl Adapter for EthereumAdapter {
    fn state(&self) -> Result<ChainState> {
        let head = self.head("finalized")?;
        let IBridge::signersReturn { addresses, threshold } =
            self.client.call(self.domain.contract, &IBridge::signersCall)?;
        let addresses = addresses.into_iter().map(from_alloy).collect();
        Ok(ChainState {
            height: head.number,
            finalized: self.counters(Some(&head))?,
            latest: self.counters(None)?,
            signers: BridgeSigners { addresses, threshold },
        })
    }

    fn prove(&self, selection: &Selection) -> Result<Batch> {
        // The URL may have come to lead to another chain.
        self.check_chain()?;
        let (finalized, contract) = (self.head("finalized")?, self.domain.contract);
        let Selection { height, packets, acknowledgements } = selection;
        if *height > finalized.number {
            return Err(BridgeError::NotFinal);
        }
        let mut batch = Batch { head: self.head(&format!("{height:#x}"))?, ..Batch::default() };
        // Packets and acknowledgements never change, so all signers read the same at any block.
        let read = |input| match self.client.call_raw(contract, input, Some(&finalized)) {
            Err(EthereumError::Reverted(_)) => Err(BridgeError::NotFinal),
            output => Ok(output?),
        };
        if !packets.is_empty() {
            let call = IBridge::packetsCall::new((packets.start, packets.end - packets.start));
            let decoded = Vec::<Packet>::abi_decode(&read(call.abi_encode())?);
            batch.packets = decoded.or(Err(BridgeError::NotFinal))?;
        }
        if !acknowledgements.is_empty() {
            let (first, count) =
                (acknowledgements.start, acknowledgements.end - acknowledgements.start);
            let output = read(IBridge::acknowledgementsCall { first, count }.abi_encode())?;
            batch.acknowledgements =
                Vec::<Acknowledgement>::abi_decode(&output).or(Err(BridgeError::NotFinal))?;
        }
        Ok(batch)
    }

    fn submit(&self, batch: Vec<u8>, signatures: Vec<u8>) -> Result<()> {
        let call = IBridge::relayCall { batch: batch.into(), signatures: signatures.into() };
        self.account()?.send(self.domain.contract, &call).map(drop)
    }
}
