//! The check of what a facade may tell a client that reads only its own rows.
//!
//! It changes neither the journal nor the gas, so a call that passes does exactly what it does
//! without the check. Balances are guarded by the host, through which all of them are read.

use crate::database::Database;
use Private::PrivateCalls;
use alloy_primitives::{Address as EvmAddress, B256};
use alloy_sol_types::{SolInterface as _, sol};
use kanjo_evm_abi::{from_alloy, to_alloy};
use kanjo_types::{Address, TokenId};
use revm::context::{BlockEnv, CfgEnv, TxEnv};
use revm::interpreter::CallInputs;

sol! {
    /// The functions of a facade that return its supply, or what it stores about an owner.
    interface Private {
        function allowance(address owner, address spender);
        function prepaid(address owner, address spender);
        function nonces(address owner);
        function totalSupply();
    }
}

/// The number of a call's first arguments among which the parties of a payment are.
const ARGUMENTS_MAX: usize = 8;

/// The rights of a client that may not read every wallet.
pub trait Privacy {
    /// Notes a contract that the running call has created, and that has no row yet.
    fn note_created(&self, contract: Address);

    /// Returns whether an address belongs to one of the client's users.
    fn is_own(&self, address: Address) -> bool;

    /// Returns whether the client may learn what concerns `owner`. If not, the host withholds the
    /// outcome.
    fn reveal(&self, owner: Address) -> bool;

    /// Works like [`Self::reveal`], for the supply of a token.
    fn reveal_supply(&self, token: TokenId) -> bool;
}

/// Returns whether a frame may begin.
pub(crate) fn permits(
    context: &revm::Context<BlockEnv, TxEnv, CfgEnv, Database<'_>>,
    inputs: &CallInputs,
) -> bool {
    let (journal, target) = (&context.journaled_state, from_alloy(inputs.bytecode_address));
    let Some(privacy) = journal.database.0.privacy() else { return true };
    if target != Address::LEDGER && target.token().is_none() {
        return true;
    }
    let input = inputs.input.as_bytes(context);
    let words = input.get(4..).unwrap_or_default().as_chunks::<32>().0.iter().take(ARGUMENTS_MAX);
    for address in words.map(|word| EvmAddress::from_word(B256::new(*word))) {
        if journal.state.get(&address).is_some_and(|account| account.is_created()) {
            privacy.note_created(from_alloy(address));
        }
    }
    let (owner, spender) = match PrivateCalls::abi_decode(&input) {
        Ok(PrivateCalls::allowance(it)) => (it.owner, Some(from_alloy(it.spender))),
        Ok(PrivateCalls::prepaid(it)) => (it.owner, Some(from_alloy(it.spender))),
        Ok(PrivateCalls::nonces(it)) => (it.owner, None),
        Ok(PrivateCalls::totalSupply(_)) => {
            return target.token().is_none_or(|token| privacy.reveal_supply(token));
        }
        Err(_) => return true,
    };
    spender.is_some_and(|it| to_alloy(it) == inputs.caller || privacy.is_own(it))
        || privacy.reveal(from_alloy(owner))
}
