//! The confidential nettings of Ann, Bob and Cat, whose terminals compute the proofs.

use super::script::Script;
use kanjo_netting::commitment::PairSecret;
use kanjo_netting::round::{Phase, Round, Timeouts};
use kanjo_netting::settlement::Books;
use kanjo_netting::terminal::Terminal;
use kanjo_netting::{Obligation, Party, Roster};
use kanjo_types::netting::{NettingMember, NettingTimeouts};
use kanjo_types::record::RowKey;
use kanjo_types::{Amount, Hash, NettingId, Operation, Record, Table, TokenId, codec};
use kanjo_zone_sim::fixtures::{GOVERNOR, RELAYER, key};
use std::collections::BTreeMap;
use std::sync::Arc;

const BANKS: [&str; 3] = ["ann", "bob", "cat"];
const STEP_MS: u64 = 10_000;
const DEPOSIT: u64 = 100;

/// Creates a netting into which each bank has paid, and returns it with the banks' terminals.
fn create(script: &mut Script, token: TokenId, context: Hash) -> (NettingId, Vec<Terminal>) {
    let member = |(number, name): (u8, &str)| NettingMember {
        user: script.copy().user(name),
        key: key(name).public(),
        agreement_key: PairSecret::public(&[number; 32]),
    };
    let members = Vec::from_iter((0..).zip(BANKS).map(member));
    let roster = Arc::new(Roster::new(&context, members.clone()));
    let timeouts =
        NettingTimeouts { gathering_ms: STEP_MS, proving_ms: STEP_MS, round_ms: 10 * STEP_MS };
    script.run_ok(GOVERNOR, Operation::CreateNetting { token, context, members, timeouts });
    let netting = NettingId::derive(roster.id(), token);
    let terminal = |(number, name): (u8, &str)| {
        let (member, from) = (number.into(), script.copy().wallet(name));
        let amount = Amount(DEPOSIT.into());
        script.run_ok(name, Operation::PayIntoNetting { netting, member, from, amount });
        let secret = [number; 32].into();
        let mut terminal = Terminal::new(Party(member), roster.clone(), key(name), secret).unwrap();
        terminal.paid_in(DEPOSIT);
        terminal
    };
    (netting, (0..).zip(BANKS).map(terminal).collect())
}

/// Plays a netting that is wound down after Ann's withdrawal, and in which Bob closes his account.
pub fn wind_down(script: &mut Script, token: TokenId) {
    let (netting, banks) = create(script, token, Hash([1; 32]));
    let proof = codec::to_bytes(&banks[0].payout(DEPOSIT, &[7; 32]).unwrap());
    let (to, amount) = (script.copy().wallet("ann"), Amount(DEPOSIT.into()));
    script.run_ok("ann", Operation::PayOutOfNetting { netting, member: 0, to, amount, proof });
    script.run_ok(GOVERNOR, Operation::WindDownNetting { netting });
    let blinding = Some(Hash(banks[1].opening().blinding()));
    script.run_ok(RELAYER, Operation::CloseNettingAccount { netting, member: 1, amount, blinding });
}

/// Plays a netting in whose first round Ann pays Bob.
pub fn settle(script: &mut Script, token: TokenId) {
    let (netting, mut banks) = create(script, token, Hash([2; 32]));
    let offer = banks[0].owe(Party(1), vec![Obligation::new(Party(0), Party(1), 30)]).unwrap();
    let acceptance = banks[1].accept_offer(&offer).unwrap();
    banks[0].record_acceptance(&acceptance).unwrap();
    script.run_ok("cat", Operation::OpenNettingRound { netting, member: 2 });
    let balance = |number| {
        let key = RowKey::netting_account(netting, number);
        let Some(Record::NettingAccount(it)) = script.copy().record(Table::NettingAccounts, key)
        else {
            panic!("no account")
        };
        (Party(number), it.balance)
    };
    let (roster, balances) = (Arc::new(banks[0].roster().clone()), (0..3).map(balance).collect());
    let books = Arc::new(Books::from_parts(roster, balances, BTreeMap::new()));
    let timeouts = Timeouts { gathering_ms: STEP_MS, proving_ms: STEP_MS };
    let mut round = Round::open(books, 1, timeouts, script.copy().time_ms);
    while round.phase() <= Phase::Proving {
        for (member, bank) in (0..).zip(&mut banks) {
            let Some(answer) = bank.answer(&round, &[3; 32]).unwrap() else { continue };
            let message = codec::to_bytes(&answer);
            let post = Operation::PostToNetting { netting, member, round: 1, message };
            script.run_ok(BANKS[usize::from(member)], post);
            round.apply(Party(member), answer, script.copy().time_ms).unwrap();
        }
    }
    let settlement = codec::to_bytes(&round.settlement().unwrap());
    script.run_ok("cat", Operation::SettleNetting { netting, member: 2, settlement });
}
