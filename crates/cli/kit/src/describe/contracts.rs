//! Descriptions of the operations on contracts and bridges.

use super::{Labels, grant_text, policy_text};
use alloy_primitives::{U256, keccak256};
use alloy_sol_types::SolInterface as _;
use kanjo_evm_abi::IKanjoToken::IKanjoTokenCalls as TokenCall;
use kanjo_evm_abi::from_alloy;
use kanjo_types::bridge::{BridgeLimits, BridgeOperation, BridgeSigners};
use kanjo_types::contract::ContractOperation;
use kanjo_types::record::{Record, Table};
use kanjo_types::{Address, Amount, BridgeId};

/// Describes the ERC-20 calls that move or expose a signer's money.
fn token_call_text(to: Address, input: &[u8], labels: &Labels<'_>) -> Option<String> {
    let token = to.token()?;
    let money = |value: U256| labels.money(token, Amount(value.saturating_to()));
    match TokenCall::abi_decode(input).ok()? {
        TokenCall::transfer(it) => {
            Some(format!("pay {} to {}", money(it.value), from_alloy(it.to)))
        }
        TokenCall::approve(it) => {
            Some(format!("let {} spend {}", from_alloy(it.spender), money(it.value)))
        }
        _ => None,
    }
}

pub(super) fn contract_text(operation: &ContractOperation, labels: &Labels<'_>) -> String {
    match operation {
        ContractOperation::Deploy { from, code } => {
            let (from, bytes) = (labels.wallet(*from), code.len());
            format!(
                "as {from}, deploy {bytes} bytes of code with the Keccak-256 {}",
                keccak256(code)
            )
        }
        ContractOperation::Call { from, to, input } => {
            let plain = || format!("call {to} with 0x{}", hex::encode(input));
            let call = token_call_text(*to, input, labels).unwrap_or_else(plain);
            format!("as {}, {call}", labels.wallet(*from))
        }
        ContractOperation::Register { address } => format!("open the wallet of {address}"),
        ContractOperation::Ethereum { sender, raw } => {
            format!("Ethereum transaction {} of {sender}", keccak256(raw))
        }
    }
}

pub(super) fn bridge_text(operation: &BridgeOperation, labels: &Labels<'_>) -> String {
    let named = |id: &BridgeId| match labels.item(Table::Bridges, id.0) {
        Some(Record::Bridge(it)) => format!("bridge {} to chain {}", it.name, it.chain_id),
        _ => format!("bridge {id}"),
    };
    let trust = |it: &BridgeSigners| format!("trust any {} of {:?}", it.threshold, it.addresses);
    let limit = |it: &BridgeLimits, money: &dyn Fn(Amount) -> String| {
        format!("{} a day, in transfers of at least {}", money(it.daily), money(it.minimum))
    };
    match operation {
        BridgeOperation::Register { name, chain_id, contract, signers } => {
            format!(
                "register {contract} on chain {chain_id} as bridge {name:?}; {}",
                trust(signers)
            )
        }
        BridgeOperation::SetSigners { bridge, signers } => {
            format!("on {}, {}", named(bridge), trust(signers))
        }
        BridgeOperation::Allow { bridge, token, limits } => {
            format!("on {}, allow {}", named(bridge), limit(limits, &|it| labels.money(*token, it)))
        }
        BridgeOperation::ListGuest {
            bridge,
            contract,
            symbol,
            name,
            decimals,
            limits,
            policy,
            grants,
        } => {
            let (bridge, limits) = (named(bridge), limit(limits, &|it| it.to_decimal(*decimals)));
            let policy = policy_text(policy, Some((*decimals, symbol)), labels);
            let grants = grants.iter().map(|grant| format!("; {}", grant_text(grant, labels)));
            format!(
                "on {bridge}, list {contract} as {symbol} ({name:?}, {decimals} decimals); \
                 allow {limits}; policy: {policy}{}",
                grants.collect::<String>()
            )
        }
        BridgeOperation::Send { bridge, token, from, to, amount, timeout_s } => {
            let (money, from) = (labels.money(*token, *amount), labels.wallet(*from));
            format!("send {money} from {from} to {to} over {}, within {timeout_s} s", named(bridge))
        }
        BridgeOperation::Relay { bridge, .. } => format!("relay a batch over {}", named(bridge)),
        BridgeOperation::Halt { bridge } => format!("halt {}", named(bridge)),
        BridgeOperation::Rewind { bridge, received, finished } => format!(
            "rewind {}: erase the deposits after number {received}, and reopen the outbound \
             transfers after number {finished}",
            named(bridge)
        ),
        BridgeOperation::Resume { bridge, head } => {
            format!("resume {} from block {}, 0x{}", named(bridge), head.number, head.hash)
        }
        BridgeOperation::Cover { bridge, token, from, amount } => {
            let (money, from) = (labels.money(*token, *amount), labels.wallet(*from));
            format!("give up {money} of {from} to cover the shortfall of {}", named(bridge))
        }
        BridgeOperation::Claim { bridge, sequence } => {
            format!("pay the refund of outbound transfer {sequence} over {}", named(bridge))
        }
    }
}
