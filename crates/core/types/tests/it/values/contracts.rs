//! Fixed test values: the operations and rows of contracts and bridges.

use super::zones::links;
use super::{filled, ids};
use kanjo_types::bridge::{
    BridgeCounters, BridgeDirection, BridgeHalt, BridgeHaltReason, BridgeLimits, BridgeOperation,
    BridgeRecord, BridgeSigners, BridgeTokenRecord, BridgeTransferRecord, BridgeUsage,
    ErasedDeposit, ForeignBlock, escrow_owner,
};
use kanjo_types::contract::{
    ContractOperation, EvmAccountRecord, EvmCall, EvmCodeRecord, EvmLog, EvmReceiptRecord,
    EvmStorageRecord,
};
use kanjo_types::money::{Grant, Role};
use kanjo_types::record::UserRecord;
use kanjo_types::{
    Address, Amount, BridgeId, Hash, Operation, Record, ResultCode, TokenId, WalletId,
};

const CONTRACT: Address = Address([0xc7; 20]);
const TOKEN: TokenId = TokenId(258);
const LIMITS: BridgeLimits = BridgeLimits { daily: Amount(1_000_000), minimum: Amount(10) };

fn bridge() -> BridgeId {
    BridgeId::derive(ids().0, "ethereum")
}

fn signers() -> BridgeSigners {
    BridgeSigners { addresses: (1..=3).map(|byte| Address([byte; 20])).collect(), threshold: 2 }
}

fn head() -> ForeignBlock {
    ForeignBlock { number: 9, hash: filled(3), state_root: filled(4), time_s: 1_767_225_600 }
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let ((_, _, from, _), bridge, token, limits) = (ids(), bridge(), TOKEN, LIMITS);
    let (contract, to, amount, name) =
        (CONTRACT, Address([0xe1; 20]), Amount(250), "ethereum".into());
    let register = BridgeOperation::Register { name, chain_id: 1, contract, signers: signers() };
    let (symbol, name) = ("USDX".to_owned(), "Guest dollar".to_owned());
    let policy = Box::new(kanjo_types::Policy { freezable: true, ..Default::default() });
    let grants = vec![Grant { role: Role::Freezer, holders: vec![ids().1], threshold: 1 }];
    let guest = BridgeOperation::ListGuest {
        bridge,
        contract,
        symbol,
        name,
        decimals: 6,
        limits,
        policy,
        grants,
    };
    let send = BridgeOperation::Send { bridge, token, from, to, amount, timeout_s: 3_600 };
    let relay = BridgeOperation::Relay { bridge, batch: vec![1, 2], signatures: vec![3; 65] };
    let (to, input) = (Address::of_token(token), vec![0x18, 0x16, 0x0d, 0xdd]);
    vec![
        (
            "contract_deploy",
            ContractOperation::Deploy { from, code: vec![0x5f, 0x5f, 0xf3] }.into(),
        ),
        ("contract_call", ContractOperation::Call { from, to, input }.into()),
        ("contract_register", ContractOperation::Register { address: contract }.into()),
        ("bridge_register", register.into()),
        ("bridge_set_signers", BridgeOperation::SetSigners { bridge, signers: signers() }.into()),
        ("bridge_allow", BridgeOperation::Allow { bridge, token, limits }.into()),
        ("bridge_list_guest", guest.into()),
        ("bridge_send", send.into()),
        ("bridge_relay", relay.into()),
        ("bridge_halt", BridgeOperation::Halt { bridge }.into()),
        ("bridge_rewind", BridgeOperation::Rewind { bridge, received: 258, finished: 2 }.into()),
        ("bridge_resume", BridgeOperation::Resume { bridge, head: head() }.into()),
        ("bridge_cover", BridgeOperation::Cover { bridge, token, from, amount }.into()),
        ("bridge_claim", BridgeOperation::Claim { bridge, sequence: 2 }.into()),
    ]
}

pub fn records() -> Vec<(&'static str, Record)> {
    let ((chain, _, wallet, _), address, links, code_hash) =
        (ids(), CONTRACT, links(), filled(0xc0));
    let (id, access, transaction) = (address.user(chain), address.access(), links.transaction);
    let user =
        UserRecord { id, version: 1, access, sponsor: id, previous: Hash::ZERO, transaction };
    let account =
        EvmAccountRecord { address, links, nonce: 1, code_hash: Some(code_hash), ether: None };
    let slot = EvmStorageRecord { address, slot: filled(1), links, value: filled(2) };
    let calls = vec![EvmCall {
        operation: 1,
        from: Address::of_wallet(wallet),
        nonce: 4,
        to: Some(address),
        created: None,
        gas_used: 34_500,
        output: vec![1],
        output_bytes: 1,
        logs: vec![EvmLog { address, topics: vec![filled(0xdd)], data: vec![7, 8] }],
    }];
    let receipt = EvmReceiptRecord { hash: filled(0xe7), links, result: ResultCode::Ok, calls };
    let own = [
        ("user_of_address", Record::User(user)),
        ("evm_account", Record::EvmAccount(account.into())),
        ("evm_code", Record::EvmCode(EvmCodeRecord { code_hash, links, code: vec![0] }.into())),
        ("evm_storage", Record::EvmStorage(slot.into())),
        ("evm_receipt", Record::EvmReceipt(receipt.into())),
    ];
    own.into_iter().chain(bridge_records()).collect()
}

fn bridge_records() -> [(&'static str, Record); 3] {
    let ((chain, _, wallet, _), bridge, links, time_s) = (ids(), bridge(), links(), 1_767_225_600);
    let record = BridgeRecord {
        id: bridge,
        links,
        name: "ethereum".to_owned(),
        chain_id: 1,
        contract: CONTRACT,
        escrow: WalletId::derive(chain, escrow_owner(chain, 1, CONTRACT), 0),
        signers: signers(),
        head: Some(head()),
        counters: BridgeCounters { sent: 3, received: 258, finished: 2 },
        guests: vec![TOKEN],
        epoch: 1,
        halt: Some(BridgeHalt { reason: BridgeHaltReason::ForeignFork, since_ms: time_s * 1_000 }),
    };
    let token = BridgeTokenRecord {
        bridge,
        token: TOKEN,
        links,
        guest: Some(CONTRACT),
        limits: LIMITS,
        outbound: BridgeUsage { used: Amount(250), at_ms: time_s * 1_000 },
        inbound: BridgeUsage::default(),
        in_flight: Amount(250),
        unclaimed: Amount(50),
        shortfall: Amount(100),
        erased: vec![ErasedDeposit { hash: filled(5), timeout_s: time_s }],
    };
    let transfer = BridgeTransferRecord {
        bridge,
        direction: BridgeDirection::Inbound,
        sequence: 258,
        links,
        denom: CONTRACT.to_string(),
        token: Some(TOKEN),
        wallet: Some(wallet),
        address: Address([0xe1; 20]),
        amount: Amount(250),
        timeout_s: time_s,
        result: Some(ResultCode::BridgeLimit),
        unclaimed: false,
        packet_hash: filled(6),
        head: Some(head()),
    };
    [
        ("bridge", Record::Bridge(record.into())),
        ("bridge_token", Record::BridgeToken(token.into())),
        ("bridge_transfer", Record::BridgeTransfer(transfer.into())),
    ]
}
