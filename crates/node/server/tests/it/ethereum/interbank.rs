//! The logs of a payment between banks.

use super::*;
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Amount, TokenId, WalletId};

/// A scanner of incoming transfers would otherwise credit the payee in both tokens.
#[test]
fn an_erc20_payment_to_another_bank_is_one_deposit_in_the_payees_token() {
    let bank = Bank::of(new_ledger());
    let (ledger, other, settlement_token) = (&bank.ledger, TokenId(3), TokenId(4));
    let create = |symbol: &str| {
        let (symbol, name, issuer) = (symbol.to_owned(), symbol.to_owned(), ledger.users[0]);
        let (policy, grants) = Default::default();
        Operation::CreateToken(CreateToken { symbol, name, decimals: 0, issuer, policy, grants })
    };
    let terms = |token, other, number| {
        let wallet = WalletId::derive(ledger.genesis.chain_id(), ledger.users[0], number);
        let (limit, mode) = (Amount(100), SettlementMode::Netting);
        let terms = InterbankTerms { enabled: true, limit, settlement_token, wallet, mode };
        Operation::SetInterbankTerms { token, other, terms }
    };
    let second_wallet = Operation::CreateWallet { owner: ledger.users[0], number: 1 };
    bank.run(0, vec![create("OTHER"), create("RES"), second_wallet]);
    bank.run(0, vec![terms(JPY, other, 0), terms(other, JPY, 1)]);
    bank.run(2, vec![Operation::SetBank { wallet: ledger.wallets[2], tokens: vec![other] }]);

    let (rpc, payer, payee) = (bank.staff(), bank.address(1), bank.address(2));
    let logs_of = |operation| {
        let id = bank.run(1, vec![operation]);
        let receipt = rpc.get("eth_getTransactionReceipt", json!([format!("0x{id}")]));
        let describe = |it: &Value| json!([it["address"], it["topics"], number(&it["data"])]);
        let mut logs = Vec::from_iter(receipt["logs"].as_array().unwrap().iter().map(describe));
        logs.sort_by_key(Value::to_string);
        logs
    };
    let (from, to, reference) = (ledger.wallets[1], ledger.wallets[2], String::new());
    let plain = logs_of(Operation::Transfer { token: JPY, from, to, amount: Amount(9), reference });
    let names = |address: Address| {
        plain.iter().filter(|it| it.to_string().contains(&hex::encode(address.0))).count()
    };
    assert_eq!((plain.len(), names(payer), names(payee)), (2, 1, 1));
    assert_eq!(logs_of(bank.call(1, YEN, transfer(payee, 9))), plain);
}
