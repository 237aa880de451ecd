//! The logs of a payment between banks.

use super::*;
use crate::common::money::{sign_draft, submit_ok};
use alloy_primitives::LogData;
use alloy_sol_types::SolEvent as _;
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::policy::{ContractFeePolicy, Fee, Policy};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Amount, TokenId, WalletId};

const OWN: TokenId = TokenId(3);
const OTHER: TokenId = TokenId(4);
const RESERVES: TokenId = TokenId(5);

/// Returns a ledger on which user 1 has 100 `OWN`, which has a fee of 2, and user 2 is a customer
/// of `OTHER`. User 0 receives the fees.
fn two_banks() -> Bank {
    let bank = Bank::of(new_ledger());
    let (ledger, issuer) = (&bank.ledger, bank.ledger.users[0]);
    let create = |symbol: &str, fee| {
        let (symbol, name, grants) = (symbol.to_owned(), symbol.to_owned(), Vec::new());
        let policy = Box::new(Policy { fee, ..Policy::default() });
        Operation::CreateToken(CreateToken { symbol, name, decimals: 0, issuer, policy, grants })
    };
    let terms = |token, other, number| {
        let wallet = WalletId::derive(ledger.genesis.chain_id(), issuer, number);
        let (limit, mode) = (Amount(100), SettlementMode::Netting);
        let terms =
            InterbankTerms { enabled: true, limit, settlement_token: RESERVES, wallet, mode };
        Operation::SetInterbankTerms { token, other, terms }
    };
    let fee = Fee::new(Amount(2), 0, ledger.wallets[0]);
    let fee = Fee { contracts: ContractFeePolicy::Deduct, ..fee };
    bank.run(0, vec![create("OWN", Some(fee)), create("OTHER", None), create("RES", None)]);
    let issue = Operation::Issue { token: OWN, to: ledger.wallets[1], amount: Amount(100) };
    bank.run(0, vec![Operation::CreateWallet { owner: issuer, number: 1 }, issue]);
    bank.run(0, vec![terms(OWN, OTHER, 0), terms(OTHER, OWN, 1)]);
    let named = vec![Operation::SetBank { wallet: ledger.wallets[2], tokens: vec![OTHER] }];
    submit_ok(&bank.admin, &sign_draft(ledger, ledger.draft(2), 2, &[0], named));
    bank
}

/// Returns the code that deploys a contract which passes each call on to `target`.
fn forwarder(target: Address) -> Vec<u8> {
    let (deploy, copy_input) = ("60218060095f395ff3", "365f5f37");
    let call = format!("5f5f365f5f73{}5af100", hex::encode(target.0));
    hex::decode(format!("{deploy}{copy_input}{call}")).unwrap()
}

/// A scanner of incoming transfers would otherwise credit the payee in both tokens.
#[test]
fn an_erc20_payment_to_another_bank_is_one_deposit_in_the_payees_token() {
    let bank = two_banks();
    let (rpc, [own, other]) = (bank.staff(), [OWN, OTHER].map(Address::of_token));
    let [receiver, payer, payee] = [0, 1, 2].map(|user| bank.address(user));
    let assert_logs = |operation, from: Address, amount: u64| {
        let id = bank.run(1, vec![operation]);
        let receipt = rpc.get("eth_getTransactionReceipt", json!([hash_of(id)]));
        let address = |text: &Value| {
            let text = text.as_str().unwrap();
            Address(hex::decode(&text[text.len() - 40..]).unwrap().try_into().unwrap())
        };
        let logs = receipt["logs"].as_array().unwrap().iter().map(|it| {
            ([&it["address"], &it["topics"][1], &it["topics"][2]].map(address), number(&it["data"]))
        });
        let issued = ([other, Address::ZERO, payee], amount);
        let redeemed = ([own, from, Address::ZERO], amount);
        assert_eq!(Vec::from_iter(logs), [issued, redeemed, ([own, from, receiver], 2)]);
    };
    let (from, to, reference) = (bank.ledger.wallets[1], bank.ledger.wallets[2], String::new());
    let plain = Operation::Transfer { token: OWN, from, to, amount: Amount(9), reference };
    assert_logs(plain, payer, 9);
    assert_logs(bank.call(1, own, transfer(payee, 9)), payer, 9);

    let contract = bank.deploy(3, 0, forwarder(own));
    bank.run(1, vec![bank.call(1, own, transfer(contract, 20))]);
    assert_logs(bank.call(1, contract, transfer(payee, 9)), contract, 7);
}

#[test]
fn the_erc223_event_has_the_payee_and_the_amount_of_the_erc20_event() {
    sol! {
        function transfer(address to, uint256 value, bytes data);
        event Transfer(address indexed from, address indexed to, uint256 value, bytes data);
    }
    let (bank, own) = (two_banks(), Address::of_token(OWN));
    let (rpc, contract) = (bank.staff(), bank.deploy(3, 0, forwarder(own)));
    bank.run(1, vec![bank.call(1, own, super::transfer(contract, 20))]);
    let logged = |called: Address, payee: usize| {
        let (to, value) = (to_alloy(bank.address(payee)), U256::from(9));
        let input = transferCall { to, value, data: Bytes::new() }.abi_encode();
        let id = bank.run(1, vec![bank.call(1, called, input)]);
        let mut receipt = rpc.get("eth_getTransactionReceipt", json!([hash_of(id)]));
        let logs: Vec<LogData> = serde_json::from_value(receipt["logs"].take()).unwrap();
        let event = logs.iter().find_map(|it| Transfer::decode_log_data(it).ok()).unwrap();
        (from_alloy(event.to), event.value.to::<u64>())
    };
    assert_eq!(logged(own, 3), (bank.address(3), 9));
    assert_eq!(logged(own, 2), (Address::ZERO, 9), "the payee gets the other bank's token");
    assert_eq!(logged(contract, 3), (bank.address(3), 7), "a contract's fee is deducted");
}
