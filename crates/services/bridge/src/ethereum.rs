//! The adapter of an EVM chain. What is final is what its node calls `finalized`.

use crate::error::check_same;
use crate::{Adapter, BridgeError, ChainState, EthereumAccount, Result, Selection};
use alloy_primitives::{B256, U256};
use alloy_sol_types::{SolCall, SolValue};
use kanjo_ethereum::contracts::{IBridge, IErc223};
use kanjo_ethereum::{EthereumClient, EthereumError};
use kanjo_evm_abi::IKanjoToken;
use kanjo_evm_abi::bridge::{Acknowledgement, Batch, Domain, Head, Packet};
use kanjo_evm_abi::signature::EthereumKey;
use kanjo_evm_abi::{from_alloy, to_alloy};
use kanjo_types::bridge::{BridgeCounters, BridgeSigners};
use kanjo_types::{Address, Amount, Hash, WalletId};
use std::ops::Range;

/// The number of packets or acknowledgements that one call reads.
const ITEMS_PER_CALL: u8 = 64;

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

    /// Checks that the node serves state as old as a signer or relayer reads it: that of the
    /// finalized block, which may have been replaced by a newer one when a request arrives.
    ///
    /// # Errors
    /// [`BridgeError::NoOldState`], or the node cannot be read.
    pub fn check_history(self) -> Result<Self> {
        let Some(finalized) = self.client.head("finalized")? else { return Ok(self) };
        let latest = self.head("latest")?.number;
        // On Ethereum, finality lags by two or three epochs, and advances by one.
        let number = finalized.number.saturating_sub(latest.saturating_sub(finalized.number) / 3);
        match self.counters(Some(&self.head(&format!("{number:#x}"))?)) {
            Err(BridgeError::Ethereum(refusal @ EthereumError::Refused { .. })) => {
                Err(BridgeError::NoOldState(latest.saturating_sub(number), Box::new(refusal)))
            }
            read => read.map(|_| self),
        }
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

    /// Returns sent packets, as of a block.
    pub(crate) fn packets(&self, range: Range<u64>, at: &Head) -> Result<Vec<Packet>> {
        let call = |first, count| IBridge::packetsCall { first, count }.abi_encode();
        self.list(range, at, call, |output| Vec::<Packet>::abi_decode(output).ok())
    }

    /// Returns the acknowledgements of received packets, as of a block.
    pub(crate) fn acknowledgements(
        &self,
        range: Range<u64>,
        at: &Head,
    ) -> Result<Vec<Acknowledgement>> {
        let call = |first, count| IBridge::acknowledgementsCall { first, count }.abi_encode();
        self.list(range, at, call, |output| Vec::<Acknowledgement>::abi_decode(output).ok())
    }

    fn list<T>(
        &self,
        range: Range<u64>,
        at: &Head,
        call: fn(u64, u64) -> Vec<u8>,
        decode: fn(&[u8]) -> Option<Vec<T>>,
    ) -> Result<Vec<T>> {
        let mut items = Vec::new();
        for first in range.clone().step_by(usize::from(ITEMS_PER_CALL)) {
            let input = call(first, (range.end - first).min(u64::from(ITEMS_PER_CALL)));
            let output = match self.client.call_raw(self.domain.contract, input, Some(at)) {
                Err(EthereumError::Reverted(_)) => return Err(BridgeError::NotFinal),
                output => output?,
            };
            items.extend(decode(&output).ok_or(BridgeError::NotFinal)?);
        }
        Ok(items)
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
        token: Address,
        is_erc223: bool,
        to: WalletId,
        amount: Amount,
        timeout_s: u64,
    ) -> Result<B256> {
        let bridge = self.domain.contract;
        let value = U256::from(amount.0);
        let receiver = to.to_string();
        if is_erc223 {
            let data = (receiver, timeout_s).abi_encode_params().into();
            return holder
                .send(token, &IErc223::transferCall { to: to_alloy(bridge), value, data });
        }
        let (owner, spender) = (to_alloy(holder.address()), to_alloy(bridge));
        // A token like Tether changes an allowance only from or to zero, and a deposit that failed
        // leaves one behind.
        if !self.client.call(token, &IKanjoToken::allowanceCall { owner, spender })?.is_zero() {
            holder.send(token, &IKanjoToken::approveCall { spender, value: U256::ZERO })?;
        }
        holder.send(token, &IKanjoToken::approveCall { spender, value })?;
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
            epoch: self.client.call(self.domain.contract, &IBridge::epochCall)?,
            attested: None,
        })
    }

    fn prove(&self, selection: &Selection) -> Result<Batch> {
        // The URL may have come to lead to another chain.
        self.check_chain()?;
        let Selection { height, packets, acknowledgements, epoch, ancestor } = selection.clone();
        if height > self.head("finalized")?.number || ancestor.is_some_and(|it| it > height) {
            return Err(BridgeError::NotFinal);
        }
        let block = |number: u64| self.head(&format!("{number:#x}"));
        let head = block(height)?;
        // The contents are those of the head, so that a fork cannot erase them and spare it.
        let batch = Batch {
            packets: self.packets(packets, &head)?,
            acknowledgements: self.acknowledgements(acknowledgements, &head)?,
            ancestor: ancestor.map(block).transpose()?.unwrap_or_default(),
            epoch,
            head,
        };
        // Both blocks must be of one branch.
        if ancestor.is_some() && block(height)? != batch.head {
            return Err(BridgeError::NotFinal);
        }
        Ok(batch)
    }

    fn submit(&self, batch: Vec<u8>, signatures: Vec<u8>) -> Result<()> {
        let call = IBridge::relayCall { batch: batch.into(), signatures: signatures.into() };
        self.account()?.send(self.domain.contract, &call).map(drop)
    }
}
