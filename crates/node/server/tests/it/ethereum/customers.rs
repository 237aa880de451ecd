//! What a client without `read-all` can do with contracts, and what it cannot learn.

use super::*;
use crate::common::GENESIS_BALANCE;
use alloy_primitives::B256;
use kanjo_api::SubmitOutcome;
use kanjo_auth::Scope;
use kanjo_evm_abi::IKanjoToken::{allowanceCall, approveCall, transferFromCall};
use kanjo_store::disk::RealDisk;
use kanjo_types::money::{AdminAction, Grant, Role};
use kanjo_types::policy::ClassLimits;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Amount, Policy, TokenId};
use std::sync::Arc;

const HIDDEN: &str = "hidden_balance";

sol! {
    function permit(address owner, address spender, uint256 value, uint256 deadline, uint8 v, bytes32 r, bytes32 s);
}

/// A ledger on which user 1 is a customer, who also has an Ethereum key.
struct Branch {
    bank: Bank,
    rpc: Rpc,
    client: Client,
    key: EthereumKey,
}

impl Branch {
    fn open() -> Self {
        let (bank, key) = (Bank::of(new_ledger()), ethereum_key(1));
        let users = vec![bank.ledger.users[1], key.address().user(bank.ledger.chain)];
        let rpc = Rpc::create(&bank.admin, bank.node.address(), "wallet", Some(users));
        let client = bank.client(Some(&bank.key("one", &[Scope::Submit, Scope::ReadOwn], 1)));
        Self { bank, rpc, client, key }
    }

    /// Submits the customer's ordinary transaction, and returns its result or refusal.
    fn submit(&self, operations: Vec<Operation>) -> String {
        match self.client.submit(&self.bank.ledger.sign(1, operations)) {
            Ok(SubmitOutcome::Recorded { result, .. }) => result.code().to_owned(),
            Ok(SubmitOutcome::Refused { refusal, .. }) => refusal.code().to_owned(),
            Err(error) => error.code().unwrap().to_owned(),
        }
    }

    fn call(&self, to: Address, input: Vec<u8>) -> String {
        self.submit(vec![self.bank.call(1, to, input)])
    }

    fn simulate(&self, to: Address, input: Vec<u8>) -> Result<Value, String> {
        let mut call = call_of(to, input);
        call["from"] = json!(self.bank.address(1));
        self.rpc.ask("eth_call", json!([call]))
    }

    /// Checks that the transactions which were not refused are valid without any restriction.
    fn close(self) {
        self.bank.node.stop().unwrap();
        self.bank.ledger.assert_audit_clean(Arc::new(RealDisk));
    }
}

#[test]
fn a_customer_pays_and_uses_contracts_and_sees_only_its_own_movements() {
    let it = Branch::open();
    let Branch { bank, rpc, key, client } = &it;
    let (sample, staff, own) = (bank.deploy_sample(3), bank.staff(), key.address());
    let foreign = bank.run(3, vec![bank.call(3, YEN, transfer(sample, 424_242))]);
    let shared = bank.run(
        3,
        vec![
            bank.call(3, YEN, transfer(bank.address(2), 777)),
            bank.call(3, YEN, transfer(own, 50)),
        ],
    );
    bank.run(3, vec![bank.ledger.transfer(3, 2, 888)]);

    let mut payment = call_of(YEN, transfer(bank.address(2), 20));
    payment["from"] = json!(own);
    assert!(number(&rpc.get("eth_estimateGas", json!([payment]))) > 21_000);
    let receipt = rpc.send(raw_call(key, 0, YEN, transfer(bank.address(2), 20)));
    assert_eq!((&receipt["status"], &receipt["from"]), (&json!("0x1"), &json!(own)));
    assert_eq!(rpc.get("eth_getTransactionCount", json!([own, "pending"])), "0x1");
    assert_eq!([own, sample].map(|owner| rpc.balance(YEN, owner, json!("latest"))), [30, 424_242]);
    assert_eq!(rpc.send(raw_call(key, 1, YEN, transfer(bank.address(2), 31)))["status"], "0x0");
    let tracer = json!({ "tracer": "callTracer" });
    let trace = rpc.get("debug_traceTransaction", json!([receipt["transactionHash"], tracer]));
    assert_eq!(
        (&trace["gasUsed"], &trace["calls"][0]["output"]),
        (&receipt["gasUsed"], &Value::Null)
    );
    let ordinary = bank
        .ledger
        .sign(1, vec![bank.call(1, Address::MULTICALL, attempt(YEN, balance_of(sample)))]);
    assert!(crate::common::succeeded(&client.submit(&ordinary).unwrap()));
    assert!(client.record(Table::EvmReceipts, RowKey(ordinary.body.id().0)).is_ok());
    assert!(client.record(Table::EvmReceipts, RowKey(shared.0)).is_err());

    let amounts = |rpc: &Rpc| {
        let logs = rpc.get("eth_getLogs", json!([{ "fromBlock": "0x0" }]));
        Vec::from_iter(logs.as_array().unwrap().iter().map(|log| number(&log["data"])))
    };
    assert_eq!(amounts(&staff), [1_000_000, 424_242, 777, 50, 888, 20]);
    assert_eq!(amounts(rpc), [1_000_000, 50, 20]);
    for method in ["eth_getTransactionByHash", "eth_getTransactionReceipt"] {
        assert_eq!(rpc.get(method, json!([hash_of(foreign)])), Value::Null);
    }
    let everything = |rpc: &Rpc| {
        let of_block = |tag| {
            let block = rpc.get("eth_getBlockByNumber", json!([tag, true]));
            format!("{block}{}", rpc.get("eth_getBlockReceipts", json!([tag])))
        };
        ["0x2", "0x3", "0x4"].map(of_block).concat()
    };
    for amount in [424_242, 777, 888].map(|amount| format!("{amount:064x}")) {
        assert!(everything(&staff).contains(&amount) && !everything(rpc).contains(&amount));
    }
    rpc.assert_refused("debug_traceTransaction", json!([hash_of(foreign), tracer]), "not found");
    rpc.assert_refused("debug_traceTransaction", json!([hash_of(shared), tracer]), "read-all");
    it.close();
}

#[test]
fn no_call_or_transaction_of_a_customer_reads_anothers_balance_or_allowance() {
    let it = Branch::open();
    let Branch { bank, rpc, key, .. } = &it;
    let (victim, spender) = (bank.address(2), bank.address(3));
    let allowance = |spender| {
        allowanceCall { owner: to_alloy(victim), spender: to_alloy(spender) }.abi_encode()
    };
    for (to, input) in [
        (YEN, balance_of(victim)),
        (YEN, allowance(spender)),
        (Address::MULTICALL, attempt(YEN, balance_of(victim))),
        (Address::MULTICALL, attempt(YEN, allowance(spender))),
    ] {
        for method in ["eth_call", "eth_estimateGas"] {
            rpc.assert_refused(method, json!([call_of(to, input.clone())]), HIDDEN);
        }
        rpc.assert_refused(
            "eth_sendRawTransaction",
            json!([raw_call(key, 0, to, input.clone())]),
            HIDDEN,
        );
        assert_eq!(it.call(to, input), HIDDEN);
    }
    // MSTORE(0, selector); MSTORE(32, victim); STATICCALL(GAS, YEN, 28, 36, 0, 32); RETURN(0, 32)
    let digits = |address: Address| hex::encode(address.0);
    let code = format!(
        "0x6370a082315f5273{}60205260205f6024601c73{}5afa60205ff3",
        digits(victim),
        digits(YEN)
    );
    assert_eq!(
        u128::from(number(&bank.staff().get("eth_call", json!([{ "data": code }])))),
        GENESIS_BALANCE
    );
    rpc.assert_refused("eth_call", json!([{ "data": code }]), HIDDEN);
    assert_eq!(bank.node.height(), 0);

    let mut spoofed = call_of(YEN, transfer(spender, u128::MAX));
    spoofed["from"] = json!(victim);
    rpc.assert_refused("eth_call", json!([spoofed]), "the sender must be");
    let foreign = raw_call(&ethereum_key(2), 0, YEN, transfer(spender, 0));
    rpc.assert_refused("eth_sendRawTransaction", json!([foreign]), "the sender must be");
    // The error of a permit with any signature would give away the owner's nonce.
    let (value, deadline, (r, s)) =
        (U256::ZERO, U256::MAX, (B256::with_last_byte(1), B256::with_last_byte(1)));
    let permit = |owner| {
        permitCall {
            owner: to_alloy(owner),
            spender: to_alloy(spender),
            value,
            deadline,
            v: 27,
            r,
            s,
        }
        .abi_encode()
    };
    assert_eq!(it.simulate(YEN, permit(bank.address(1))).unwrap_err(), "execution reverted");
    assert!(
        it.simulate(YEN, permit(victim))
            .unwrap_err()
            .starts_with("execution reverted: hidden_balance")
    );
    rpc.assert_refused("eth_getStorageAt", json!([YEN, "0x0"]), "read-all");
    assert!(it.simulate(YEN, allowance(bank.address(1))).is_ok());
    // Staff may send the same call for a customer, whose trace would then show the balance.
    let id = bank.run(1, vec![bank.call(1, YEN, balance_of(victim))]);
    rpc.assert_refused(
        "debug_traceTransaction",
        json!([hash_of(id), { "tracer": "callTracer" }]),
        HIDDEN,
    );
}

#[test]
fn a_customer_learns_whether_a_payment_fits_anothers_funds_or_limit_only_by_making_it() {
    let it = Branch::open();
    let (bank, token) = (&it.bank, TokenId(3));
    let limits = ClassLimits { max_balance: Some(Amount(1_500)), max_payment: None, max_day: None };
    let policy = Box::new(Policy { classes: vec![limits], ..Policy::default() });
    let (symbol, name, issuer) = ("EUR".to_owned(), "Euro".to_owned(), bank.ledger.users[0]);
    let create = Operation::CreateToken(CreateToken {
        symbol,
        name,
        decimals: 0,
        issuer,
        policy,
        grants: Vec::new(),
    });
    let issue = |user: usize| Operation::Issue {
        token,
        to: bank.ledger.wallets[user],
        amount: Amount(1_400),
    };
    bank.run(0, vec![create, issue(1), issue(2)]);
    let (euro, own, victim) = (Address::of_token(token), bank.address(1), bank.address(2));
    // Passes its input on to the token, and reverts with whether that has succeeded.
    let code =
        format!("60278060095f395ff3365f5f375f5f365f5f73{}5af15f5260205ffd", hex::encode(euro.0));
    let probe = bank.deploy(1, 0, hex::decode(code).unwrap());
    assert_eq!(it.call(euro, transfer(probe, 700)), "ok");
    // The victim can take 100 more.
    for amount in [100, 101] {
        let pay = || transfer(victim, amount);
        assert_eq!(it.call(probe, pay()), HIDDEN);
        assert_eq!(it.call(Address::MULTICALL, attempt(probe, pay())), HIDDEN);
        assert_eq!(
            it.submit(vec![bank.call(1, euro, pay()), bank.ledger.transfer(1, 2, u128::MAX)]),
            HIDDEN
        );
        assert!(it.simulate(euro, pay()).is_ok());
        let (from, to) = (bank.ledger.wallets[1], bank.ledger.wallets[2]);
        let plain = Operation::Transfer {
            token,
            from,
            to,
            amount: Amount(amount),
            reference: String::new(),
        };
        assert_eq!(it.submit(vec![plain, bank.call(1, probe, balance_of(own))]), HIDDEN);
    }
    assert_eq!(
        [701, 101, 100].map(|amount| it.call(euro, transfer(victim, amount))),
        ["reverted", HIDDEN, "ok"]
    );

    bank.run(
        2,
        vec![bank.call(
            2,
            YEN,
            approveCall { spender: to_alloy(own), value: U256::MAX }.abi_encode(),
        )],
    );
    let take =
        |value| transferFromCall { from: to_alloy(victim), to: to_alloy(own), value }.abi_encode();
    let [all, more] = [0, 1].map(|excess| take(U256::from(GENESIS_BALANCE + excess)));
    assert!(it.simulate(YEN, all.clone()).is_ok() && it.simulate(YEN, more.clone()).is_ok());
    for huge in [U256::MAX, U256::from(u128::MAX - GENESIS_BALANCE)] {
        assert!(it.simulate(YEN, take(huge)).unwrap_err().contains(HIDDEN));
    }
    assert_eq!([more, all].map(|input| it.call(YEN, input)), [HIDDEN, "ok"]);
    it.close();
}

#[test]
fn an_officer_reads_the_balances_and_logs_of_its_token_only() {
    let it = Branch::open();
    let (Branch { bank, rpc, .. }, other) = (&it, Address::of_token(crate::common::VSM));
    let holder = bank.address(2);
    bank.run(3, vec![bank.call(3, YEN, transfer(holder, 777))]);
    bank.run(3, vec![bank.call(3, other, transfer(holder, 424_242))]);
    let reads = || {
        let logs = rpc.get("eth_getLogs", json!([{ "fromBlock": "0x0" }]));
        let amounts = Vec::from_iter(logs.as_array().unwrap().iter().map(|it| number(&it["data"])));
        let balance = |token| it.simulate(token, balance_of(holder)).is_ok();
        let storage = |token| rpc.ask("eth_getStorageAt", json!([token, "0x0"])).is_ok();
        (amounts, [balance(YEN), storage(YEN), balance(other), storage(other)])
    };
    let appoint = |user: usize| {
        let grant =
            Grant { role: Role::Auditor, holders: vec![bank.ledger.users[user]], threshold: 1 };
        let appointment = AdminAction::SetRole { token: JPY, grant };
        bank.run(0, vec![crate::common::money::action(appointment, Vec::new())]);
    };
    appoint(1);
    assert_eq!(reads(), (vec![777], [true, true, false, false]));
    appoint(0);
    assert_eq!(reads(), (vec![], [false; 4]));
}
