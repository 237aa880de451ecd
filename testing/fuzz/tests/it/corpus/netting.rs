//! Seed corpus for netting: all messages of a round between two banks.

use super::Corpus;
use kanjo_netting::commitment::PairSecret;
use kanjo_netting::ring;
use kanjo_netting::roster::Member;
use kanjo_netting::round::{Phase, Round, Timeouts};
use kanjo_netting::settlement::Books;
use kanjo_netting::terminal::Terminal;
use kanjo_netting::{Obligation, Party, Roster};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Hash, UserId, codec};
use std::sync::Arc;

pub fn netting(corpus: &mut Corpus) {
    let mut add = |bytes| corpus.push(("netting_message", bytes));
    let key = |seed| SecretKey::from_seed(KeyKind::Ed25519, [seed; 32]).expect("valid seed");
    let member = |seed| Member {
        user: UserId::default(),
        key: key(seed).public(),
        agreement_key: PairSecret::public(&[seed; 32]),
    };
    let roster = Arc::new(Roster::new(&Hash([0; 32]), vec![member(1), member(2)]));
    let bank =
        |party, seed| Terminal::new(Party(party), roster.clone(), key(seed), [seed; 32].into());
    let (mut a, mut b) = (bank(0, 1).expect("its keys"), bank(1, 2).expect("its keys"));
    let mut books = Books::new(roster.clone());
    books.pay_in(a.me(), 10);
    a.paid_in(10);
    for amount in [7, 8] {
        let obligation =
            Obligation { reference: "rent".to_owned(), ..Obligation::new(a.me(), b.me(), amount) };
        let offer = a.owe(b.me(), vec![obligation]).expect("allowed");
        let answer = b.accept_offer(&offer).expect("in order");
        a.record_acceptance(&answer).expect("signed");
        add(codec::to_bytes(&offer));
        add(codec::to_bytes(&answer));
    }
    let mut round = Round::open(Arc::new(books), 1, Timeouts { gathering_ms: 1, proving_ms: 1 }, 0);
    while round.phase() <= Phase::Proving {
        for bank in [&a, &b] {
            if let Some(message) = bank.answer(&round, &[3; 32]).expect("nothing is lost") {
                add(codec::to_bytes(&message));
                round.apply(bank.me(), message, 0).expect("honest");
            }
        }
    }
    add(codec::to_bytes(&round.settlement().expect("all is proven")));
    let sent = ring::run(1, &[(a.me(), -7), (b.me(), 7)], Some(1 << 100)).expect("balanced");
    sent.iter().for_each(|one| add(codec::to_bytes(one)));
}
