//! Tests of journal replay and recovery after a restart.

use crate::banks::Banks;
use kanjo_netting::{Obligation, Party};
use kanjo_terminal::config::Arrangement;
use kanjo_terminal::control::Response;
use kanjo_terminal::state_machine::{Booking, Event};

const ASA: Party = Party(0);
const BOTAN: Party = Party(1);

fn instructed(references: &[&str]) -> Event {
    let owed = |reference: &&str| {
        let reference = (*reference).to_owned();
        Obligation { reference, ..Obligation::new(ASA, BOTAN, 5) }.into()
    };
    Event::Instructed(references.iter().map(owed).collect())
}

/// Otherwise a release with larger offers would sign a different tally for the same count.
#[test]
fn exactly_what_was_offered_is_offered_again() {
    let banks = Banks::new();
    let mut asa = banks.state_machine("Asa");
    asa.replay(instructed(&["a", "b", "c"])).expect("new");
    asa.replay(Event::Offered { payee: BOTAN, count: 2 }).expect("three are queued");
    let (offer, event) = asa.offer(BOTAN).expect("fits").expect("not accepted yet");
    assert_eq!((offer.obligations.len(), event, asa.waiting().count()), (2, None, 1));
    let mut asa = banks.state_machine("Asa");
    asa.replay(instructed(&["a"])).expect("new");
    assert!(asa.replay(Event::Offered { payee: BOTAN, count: 2 }).is_err(), "only one is queued");
}

#[test]
fn a_held_instruction_is_offered_from_its_date_and_again_after_a_restart() {
    let banks = Banks::new();
    let obligation = Obligation::new(ASA, BOTAN, 5);
    let held = Booking { obligation, held_until: Some("2027-06-30".to_owned()) };
    let (mut asa, mut restarted) = (banks.state_machine("Asa"), banks.state_machine("Asa"));
    restarted.replay(asa.instruct(vec![held]).expect("new")).expect("the same");
    assert_eq!((asa.release("2027-06-29"), asa.offer(BOTAN)), (None, Ok(None)));
    restarted.replay(asa.release("2027-06-30").expect("due")).expect("the same");
    assert_eq!(asa.release("2027-07-01"), None);
    let offer = asa.offer(BOTAN).expect("fits");
    assert!(offer.is_some() && restarted.offer(BOTAN) == Ok(offer));
}

#[test]
fn duplicate_offers_count_once_towards_the_limits() {
    let banks = Banks::new();
    let (mut asa, mut botan) = (banks.state_machine("Asa"), banks.state_machine("Botan"));
    for (references, taken) in [(vec!["a", "b"], (1, 2)), (vec!["c"], (2, 3))] {
        asa.replay(instructed(&references)).expect("new");
        let (offer, _) = asa.offer(BOTAN).expect("fits").expect("instructed");
        for _ in 0..2 {
            let (answer, _) = botan.accept_offer(ASA, &offer).expect("signed");
            asa.record_acceptance(&answer).expect("as offered");
        }
        assert_eq!(botan.unsettled_offers(ASA), taken);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn switching_arrangements_keeps_the_previous_journal() {
    let banks = Banks::new();
    let asa = banks.run("Asa").await;
    assert_eq!(banks.owe("Asa", "Botan", 5, "rent"), Response::Done(1));
    asa.stop().await;
    let all = Arrangement { name: "new".to_owned(), ..banks.all.clone() };
    banks.arrange(&all);
    banks.run("Asa").await.stop().await;
    banks.arrange(&banks.all);
    let asa = banks.run("Asa").await;
    assert_eq!(banks.list("Asa").len(), 1);
    drop(asa);
}
