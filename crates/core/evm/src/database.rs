//! revm's database, on the ledger's tables.

use crate::{Host, facade, predeploy};
use alloy_primitives::{Address as EvmAddress, B256, U256};
use kanjo_evm_abi::{from_alloy, word};
use kanjo_types::contract::{EvmAccountRecord, EvmCodeRecord, EvmStorageRecord};
use kanjo_types::invariant::guaranteed;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Address, Hash, ResultCode};
use revm::database_interface::DBErrorMarker;
use revm::primitives::KECCAK_EMPTY;
use revm::state::{Account, AccountInfo, Bytecode, EvmState};

/// A failure that ends the whole call. No contract can catch it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Abort(pub ResultCode);

impl DBErrorMarker for Abort {}

pub(crate) struct Database<'a>(pub &'a mut dyn Host);

impl Database<'_> {
    fn account(&self, address: Address) -> Option<&EvmAccountRecord> {
        match self.0.read(Table::EvmAccounts, RowKey::evm_account(address))? {
            Record::EvmAccount(account) => Some(account),
            _ => None,
        }
    }

    fn code(&self, hash: Hash) -> Option<&[u8]> {
        match self.0.read(Table::EvmCode, RowKey(hash))? {
            Record::EvmCode(record) => Some(&record.code),
            _ => None,
        }
    }

    pub(crate) fn slot(&self, address: Address, slot: Hash) -> Result<Hash, ResultCode> {
        match self.0.read(Table::EvmStorage, RowKey::evm_storage(address, slot)) {
            Some(Record::EvmStorage(it)) if (it.address, it.slot) == (address, slot) => {
                Ok(it.value)
            }
            Some(_) => Err(ResultCode::AddressCollision),
            None => Ok(Hash::ZERO),
        }
    }

    /// Writes what a call has changed.
    pub(crate) fn commit(&mut self, state: EvmState) -> Result<(), ResultCode> {
        let mut accounts: Vec<_> = state.into_iter().filter(|(_, it)| it.is_touched()).collect();
        accounts.sort_unstable_by_key(|(address, _)| *address);
        for (address, account) in accounts {
            let address = from_alloy(address);
            if account.is_created() && address.is_reserved() {
                return Err(ResultCode::AddressCollision);
            }
            if account.is_selfdestructed() {
                // Since EIP-6780 it was created by this call, so it has no code or storage rows.
                self.write_account(address, &AccountInfo::default());
            } else if address != Address::LEDGER {
                if address.token().is_none() && !address.is_predeployed() {
                    self.write_account(address, &account.info);
                }
                self.write_storage(address, &account)?;
            }
        }
        Ok(())
    }

    fn write_account(&mut self, address: Address, info: &AccountInfo) {
        let (links, nonce) = (Links::default(), info.nonce);
        let code_hash = (info.code_hash != KECCAK_EMPTY).then_some(Hash(info.code_hash.0));
        let ether = (!info.balance.is_zero()).then(|| word(info.balance));
        let old = self.account(address).map(|old| (old.nonce, old.code_hash, old.ether));
        if old.unwrap_or_default() == (nonce, code_hash, ether) {
            return;
        }
        if let Some(code_hash) = code_hash.filter(|hash| self.code(*hash).is_none()) {
            let code = guaranteed(info.code.as_ref(), "new code is loaded").original_bytes().into();
            self.0.write(Record::EvmCode(Box::new(EvmCodeRecord { code_hash, links, code })));
        }
        let record = EvmAccountRecord { address, links, nonce, code_hash, ether };
        self.0.write(Record::EvmAccount(Box::new(record)));
    }

    fn write_storage(&mut self, address: Address, account: &Account) -> Result<(), ResultCode> {
        let changed = account.changed_storage_slots();
        let mut slots: Vec<_> =
            changed.map(|(at, it)| (word(*at), word(it.present_value))).collect();
        slots.sort_unstable();
        for (slot, value) in slots {
            // Two new slots may have one key.
            self.slot(address, slot)?;
            let record = EvmStorageRecord { address, slot, links: Links::default(), value };
            self.0.write(Record::EvmStorage(Box::new(record)));
        }
        Ok(())
    }
}

impl revm::Database for Database<'_> {
    type Error = Abort;

    fn basic(&mut self, address: EvmAddress) -> Result<Option<AccountInfo>, Abort> {
        let address = from_alloy(address);
        if let Some(token) = address.token() {
            return Ok(self.0.token(token).map(|_| facade::account(self.0.protocol()).clone()));
        }
        if let Some(account) = predeploy::account(address) {
            return Ok(Some(account.clone()));
        }
        let info = self.account(address).map(|account| AccountInfo {
            balance: U256::from_be_bytes(account.ether.unwrap_or_default().0),
            nonce: account.nonce,
            code_hash: account.code_hash.map_or(KECCAK_EMPTY, |hash| hash.0.into()),
            code: None,
            ..AccountInfo::default()
        });
        Ok(info.filter(|info| !info.is_empty()))
    }

    fn code_by_hash(&mut self, hash: B256) -> Result<Bytecode, Abort> {
        let code = guaranteed(self.code(Hash(hash.0)), "an account's code is stored");
        Ok(Bytecode::new_legacy(code.to_vec().into()))
    }

    fn storage(&mut self, address: EvmAddress, slot: U256) -> Result<U256, Abort> {
        let value = self.slot(from_alloy(address), word(slot)).map_err(Abort)?;
        Ok(U256::from_be_bytes(value.0))
    }

    /// Execution runs ahead of sealing, so recent blocks have no hash yet.
    fn block_hash(&mut self, _number: u64) -> Result<B256, Abort> {
        Ok(B256::ZERO)
    }
}
