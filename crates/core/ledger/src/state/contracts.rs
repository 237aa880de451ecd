//! Look-ups of EVM accounts, code and storage in the committed rows.

use crate::state::State;
use kanjo_evm::{facade, predeploy};
use kanjo_types::contract::EvmAccountRecord;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Address, Hash, UserId, WalletId};

impl State {
    /// Returns the address of a wallet, or `None` if there is no such wallet.
    #[must_use]
    pub fn address_of(&self, wallet: WalletId) -> Option<Address> {
        let owner = self.users.get(&self.wallets.get(&wallet)?.owner)?;
        Some(Address::of_owned(self.chain(), wallet, &owner.access))
    }

    /// Returns the user for whom an address acts, whether or not that user exists.
    #[must_use]
    pub fn user_of(&self, address: Address) -> UserId {
        let wallet = self.wallets.get(&address.wallet(self.chain()));
        wallet.map_or_else(|| address.user(self.chain()), |row| row.owner)
    }

    pub(crate) fn recorded_account(&self, address: Address) -> Option<&EvmAccountRecord> {
        self.committed().get(RowKey::evm_account(address))
    }

    /// Returns the next nonce of an address.
    #[must_use]
    pub fn nonce(&self, address: Address) -> u64 {
        self.recorded_account(address).map_or(0, |account| account.nonce)
    }

    /// Returns the code of a contract or facade; nothing for any other address.
    #[must_use]
    pub fn code(&self, address: Address) -> Vec<u8> {
        if address.token().is_some_and(|token| self.tokens.contains(&token)) {
            return facade::code(self.committed().protocol(self.next_block()));
        }
        if let Some(code) = self.settings.contracts.as_ref().and_then(|_| predeploy::code(address))
        {
            return code;
        }
        let hash = self.recorded_account(address).and_then(|account| account.code_hash);
        match hash.and_then(|hash| self.committed().record(Table::EvmCode, RowKey(hash))) {
            Some(Record::EvmCode(record)) => record.code.clone(),
            _ => Vec::new(),
        }
    }

    /// Returns the value of a contract's storage slot.
    #[must_use]
    pub fn storage(&self, address: Address, slot: Hash) -> Hash {
        match self.committed().record(Table::EvmStorage, RowKey::evm_storage(address, slot)) {
            Some(Record::EvmStorage(it)) if (it.address, it.slot) == (address, slot) => it.value,
            _ => Hash::ZERO,
        }
    }

    /// Returns whether an address may deploy contracts on its own.
    #[must_use]
    pub fn may_deploy(&self, from: Address) -> bool {
        let wallet = self.wallets.get(&from.wallet(self.chain()));
        wallet.is_some_and(|wallet| self.is_operator(&wallet.owner))
            || self
                .settings
                .contracts
                .as_ref()
                .is_some_and(|rules| rules.open_deployment || rules.deployers.contains(&from))
    }
}
