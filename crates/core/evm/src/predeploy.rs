//! The predeployed contracts: Multicall3 and the CREATE2 deployer. Like facades, they have no rows.

use alloy_primitives::{U256, hex};
use kanjo_types::Address;
use kanjo_types::invariant::guaranteed;
use revm::state::{AccountInfo, Bytecode};
use std::sync::LazyLock;

static MULTICALL: LazyLock<AccountInfo> = LazyLock::new(|| {
    account_of(include_str!("../../../../contracts/artifacts/Multicall3.runtime.hex"))
});
static CREATE2_DEPLOYER: LazyLock<AccountInfo> = LazyLock::new(|| {
    account_of(include_str!("../../../../contracts/artifacts/Create2Deployer.runtime.hex"))
});

/// Returns an account with the runtime code in an artifact.
pub(crate) fn account_of(artifact: &str) -> AccountInfo {
    let code = guaranteed(hex::decode(artifact.trim()).ok(), "the artifact is hexadecimal");
    let code = Bytecode::new_legacy(code.into());
    AccountInfo::new(U256::ZERO, 1, code.hash_slow(), code)
}

/// Returns the code of an account that [`account_of`] has made.
pub(crate) fn code_of(account: &AccountInfo) -> Vec<u8> {
    guaranteed(account.code.as_ref(), "the account has code").original_bytes().into()
}

pub(crate) fn account(address: Address) -> Option<&'static AccountInfo> {
    match address {
        Address::MULTICALL => Some(&MULTICALL),
        Address::CREATE2_DEPLOYER => Some(&CREATE2_DEPLOYER),
        _ => None,
    }
}

/// Returns the runtime code at an address, if a contract is predeployed there.
#[must_use]
pub fn code(address: Address) -> Option<Vec<u8>> {
    account(address).map(code_of)
}
