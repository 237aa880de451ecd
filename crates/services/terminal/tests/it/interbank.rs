//! Payments between the customers of banks that settle in a confidential netting.

use crate::banks::NAMES;
use crate::rounds::{EUR, Network, done, ended, on_ledger, until};
use kanjo_client::TransactionBuilder;
use kanjo_client::api::{SubmitOutcome, TokenRef};
use kanjo_terminal::config::secret;
use kanjo_terminal::control::{Request, Response};
use kanjo_terminal::service::RunningTerminal;
use kanjo_testing::copy_dir;
use kanjo_types::interbank::{InterbankTerms, SettlementMode};
use kanjo_types::record::RowKey;
use kanjo_types::transaction::CreateToken;
use kanjo_types::{Amount, Operation, Record, ResultCode, Table, TokenId};
use std::fs;
use std::time::Duration;

const ASA: usize = 0;
const BOTAN: usize = 1;
const CHA: usize = 2;
const TOKENS: [TokenId; 3] = [TokenId(2), TokenId(3), TokenId(4)];

fn set_token(terminal: &RunningTerminal, bank: usize) {
    terminal.service.rounds().expect("a ledger").set_deposit_token(TokenRef::Number(TOKENS[bank]));
}

impl Network {
    /// Gives each bank a deposit token, of which its wallet holds 1,000, and limits of 100.
    async fn with_deposit_tokens() -> Self {
        let network = Self::start().await;
        for (bank, token) in TOKENS.into_iter().enumerate() {
            let (name, to) = (NAMES[bank], network.wallets[bank]);
            network.as_issuer(Operation::CreateToken(CreateToken {
                symbol: name.to_uppercase(),
                name: name.to_owned(),
                decimals: 2,
                issuer: on_ledger(&network.banks, name).user,
                policy: Box::default(),
                grants: Vec::new(),
            }));
            let issue = Operation::Issue { token, to, amount: Amount(1_000) };
            assert_eq!(network.as_bank(bank, issue), ResultCode::Ok);
        }
        let mode = SettlementMode::Confidential(on_ledger(&network.banks, "Asa").netting);
        for (bank, token) in TOKENS.into_iter().enumerate() {
            let (wallet, limit) = (network.wallets[bank], Amount(100));
            let terms =
                InterbankTerms { enabled: true, limit, settlement_token: EUR, wallet, mode };
            for other in TOKENS.into_iter().filter(|other| *other != token) {
                let agree = Operation::SetInterbankTerms { token, other, terms };
                assert_eq!(network.as_bank(bank, agree), ResultCode::Ok);
            }
            set_token(&network.running[bank], bank);
        }
        network
    }

    fn as_bank(&self, bank: usize, operation: Operation) -> ResultCode {
        let key = secret(&self.banks.path(NAMES[bank])).and_then(|it| it.signing()).expect("a key");
        let user = self.banks.all.members()[bank].user;
        let draft = TransactionBuilder::new(self.genesis.chain_id(), user).operation(operation);
        let signed = draft.valid_for(Duration::from_secs(60)).sign(&key).expect("a transaction");
        match self.client.submit_for_outcome(&signed).expect("an answer") {
            SubmitOutcome::Recorded { result, .. } => result,
            refused @ SubmitOutcome::Refused { .. } => panic!("{refused:?}"),
        }
    }

    fn pay(&self, payer: usize, payee: usize, amount: u128) -> ResultCode {
        let transfer = Operation::Transfer {
            token: TOKENS[payer],
            from: self.wallets[payer],
            to: self.wallets[payee],
            amount: Amount(amount),
            reference: String::new(),
        };
        self.as_bank(payer, transfer)
    }

    /// Returns what the ledger counts as settled of a bank's payments to each of the others.
    fn settled(&self, bank: usize) -> Vec<u128> {
        let position = self.client.interbank_position(&TokenRef::Number(TOKENS[bank]));
        position.expect("read").agreements.iter().map(|it| it.sent.settled.0).collect()
    }

    /// Confirms by hand that Asa has settled this total with Botan.
    fn confirm(&self, total: u128) {
        let (token, other, settled) = (TOKENS[BOTAN], TOKENS[ASA], Amount(total));
        let confirm = Operation::ConfirmSettlement { token, other, settled };
        assert_eq!(self.as_bank(BOTAN, confirm), ResultCode::Ok);
    }

    /// Waits until each bank has posted this many messages in the latest round.
    async fn until_posted(&self, expected: [u8; 3]) {
        let key = RowKey::item(on_ledger(&self.banks, "Botan").netting.0);
        let is_posted = || match self.client.record(Table::Nettings, key).expect("read").record {
            Record::Netting(it) => it.message_counts.iter().zip(expected).all(|(a, b)| *a >= b),
            other => panic!("{other:?}"),
        };
        until(&format!("the banks have posted {expected:?}"), is_posted).await;
    }

    /// Runs a round that settles everything, and asserts the hidden balances that it leaves.
    async fn settle_all(&self, round: u64, balances: [i128; 3]) {
        done(&self.banks, "Cha", &Request::OpenRound);
        for name in NAMES {
            ended(&self.banks, name, round, "settled").await;
        }
        assert_eq!(NAMES.map(|it| on_ledger(&self.banks, it).balance), balances);
        self.until_positions([0; 3]).await;
    }

    async fn until_positions(&self, expected: [i128; 3]) {
        let positions = || NAMES.map(|name| self.banks.status(name).0);
        until(&format!("the positions are {expected:?}"), || positions() == expected).await;
    }

    async fn stop(&mut self, bank: usize) {
        let is_it = |it: &RunningTerminal| usize::from(it.service.me().0) == bank;
        let at = self.running.iter().position(is_it).expect("it runs");
        self.running.remove(at).stop().await;
    }

    /// Starts a terminal that settles the payments of the bank `token_of`.
    async fn resume(&mut self, bank: usize, token_of: Option<usize>) {
        let terminal = self.banks.run(NAMES[bank]).await;
        token_of.inspect(|other| set_token(&terminal, *other));
        self.running.push(terminal);
    }

    async fn until_problem(&self, name: &str, part: &str) {
        let problems = || on_ledger(&self.banks, name).interbank.unwrap_or_default().problems;
        until(part, || problems().iter().any(|it| it.contains(part))).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hidden_round_settles_the_payments_of_customers_and_frees_the_limit() {
    let mut network = Network::with_deposit_tokens().await;
    done(&network.banks, "Asa", &Request::PayIn(60, false));
    for (payer, payee, amount) in [(ASA, BOTAN, 100), (BOTAN, CHA, 70), (CHA, ASA, 40)] {
        assert_eq!(network.pay(payer, payee, amount), ResultCode::Ok);
    }
    assert_eq!(network.pay(ASA, BOTAN, 1), ResultCode::InterbankLimit);
    network.until_positions([-60, 30, 30]).await;
    let forged = network.banks.owe("Asa", "Botan", 1, " interbank:2:3:100");
    assert!(matches!(&forged, Response::Refused(why) if why.contains("reserved")), "{forged:?}");
    assert_eq!(network.settled(ASA), [0, 0], "a signed obligation has paid nothing yet");

    // Botan does not confirm, and then loses its journal.
    network.stop(BOTAN).await;
    network.resume(BOTAN, None).await;
    let banks = &network.banks;
    banks.wait_until("Botan", |others| others.iter().all(|it| it.reconciled)).await;
    done(banks, "Cha", &Request::OpenRound);
    until("the round", || NAMES.map(|it| on_ledger(banks, it).balance) == [0, 30, 30]).await;
    let settled = |network: &Network| [ASA, BOTAN, CHA].map(|bank| network.settled(bank));
    until("two confirm", || settled(&network) == [[0, 0], [0, 70], [40, 0]]).await;
    network.stop(BOTAN).await;
    fs::remove_dir_all(network.banks.path("Botan").join("journal")).expect("removed");
    network.resume(BOTAN, Some(BOTAN)).await;
    until("Botan confirms", || network.settled(ASA) == [100, 0]).await;
    assert_eq!(network.pay(ASA, BOTAN, 100), ResultCode::Ok);
    network.until_positions([-100, 100, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_lost_journal_nor_a_backup_nor_another_terminal_owes_a_payment_twice() {
    let mut network = Network::with_deposit_tokens().await;
    let (journal, backup) = (network.banks.path("Asa").join("journal"), network.banks.path("old"));
    assert_eq!(network.pay(ASA, BOTAN, 1), ResultCode::Ok);
    network.until_positions([-1, 1, 0]).await;
    network.stop(ASA).await;
    copy_dir(&journal, &backup);
    assert_eq!(network.pay(ASA, BOTAN, 2), ResultCode::Ok);
    network.stop(CHA).await;
    network.resume(CHA, Some(ASA)).await;
    network.until_problem("Cha", "does not belong to this terminal").await;
    network.resume(ASA, Some(ASA)).await;
    network.until_positions([-3, 3, 0]).await;

    for (amount, total, has_backup) in [(4, 7, true), (8, 15, false)] {
        network.stop(ASA).await;
        network.stop(BOTAN).await;
        fs::remove_dir_all(&journal).expect("removed");
        if has_backup {
            copy_dir(&backup, &journal);
        }
        assert_eq!(network.pay(ASA, BOTAN, amount), ResultCode::Ok);
        network.resume(ASA, Some(ASA)).await;
        network.until_problem("Asa", "Botan are not reconciled").await;
        network.resume(BOTAN, Some(BOTAN)).await;
        network.until_positions([-total, total, 0]).await;
    }
    let owed = network.banks.list("Asa").into_iter().map(|it| (it.reference, it.amount));
    let expected = [1, 2, 4, 8].map(|amount| (format!("interbank:2:3:{}", amount - 1), amount));
    assert_eq!(Vec::from_iter(owed), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_round_does_not_pay_what_was_confirmed_by_hand() {
    let mut network = Network::with_deposit_tokens().await;
    done(&network.banks, "Asa", &Request::PayIn(500, false));
    assert_eq!(network.pay(ASA, BOTAN, 70), ResultCode::Ok);
    network.until_positions([-70, 70, 0]).await;
    network.confirm(20);
    network.until_positions([-50, 50, 0]).await;

    // A lost journal credits nothing twice, and the round follows the confirmation at once.
    network.stop(BOTAN).await;
    fs::remove_dir_all(network.banks.path("Botan").join("journal")).expect("removed");
    network.resume(BOTAN, Some(BOTAN)).await;
    network.banks.wait_until("Botan", |others| others.iter().all(|it| it.reconciled)).await;
    network.confirm(30);
    network.settle_all(1, [460, 40, 0]).await;
    until("Botan confirms the rest", || network.settled(ASA) == [70, 0]).await;

    // Without a limit, the creditor pays back only what it has been paid.
    assert_eq!(network.pay(ASA, BOTAN, 9), ResultCode::Ok);
    network.until_positions([-9, 9, 0]).await;
    let (token, other) = (TOKENS[BOTAN], TOKENS[ASA]);
    let position = network.client.interbank_position(&TokenRef::Number(token)).expect("read");
    let terms = InterbankTerms { limit: Amount(0), ..position.agreements[0].terms };
    let lower = Operation::SetInterbankTerms { token, other, terms };
    assert_eq!(network.as_bank(BOTAN, lower), ResultCode::Ok);
    network.confirm(79);
    done(&network.banks, "Cha", &Request::OpenRound);
    network.until_positions([9, -9, 0]).await;
    assert_eq!(on_ledger(&network.banks, "Botan").balance, 49);
    ended(&network.banks, "Cha", 2, "settled").await;
    network.settle_all(3, [460, 40, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_confirmed_after_the_creditors_proof_comes_back_in_the_next_round() {
    let mut network = Network::with_deposit_tokens().await;
    done(&network.banks, "Asa", &Request::PayIn(500, false));
    assert_eq!(network.pay(ASA, BOTAN, 70), ResultCode::Ok);
    assert_eq!(network.pay(ASA, CHA, 5), ResultCode::Ok);
    network.until_positions([-75, 70, 5]).await;

    // The round waits first for Asa's tallies, and then for Cha's proof.
    network.stop(ASA).await;
    done(&network.banks, "Cha", &Request::OpenRound);
    network.until_posted([0, 1, 1]).await;
    network.stop(CHA).await;
    network.resume(ASA, Some(ASA)).await;
    network.until_posted([2, 2, 1]).await;
    network.stop(BOTAN).await;
    network.confirm(30);
    network.resume(CHA, Some(CHA)).await;
    until("the round", || on_ledger(&network.banks, "Asa").balance == 425).await;
    // This one confirms what the round has paid.
    network.confirm(70);

    network.resume(BOTAN, None).await;
    network.until_positions([30, -30, 0]).await;
    ended(&network.banks, "Cha", 1, "settled").await;
    network.settle_all(2, [455, 40, 5]).await;
}
