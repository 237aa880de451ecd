//! Ledgers that are restored to an earlier block, or lie.

use super::{ANN, BOB, CAT, FUNDS, LIMIT, Ledgers, OFFICER};
use kanjo_types::crossing::{ChannelPacketRecord, ChannelRecord, Credit, Halt, Message, Stream};
use kanjo_types::journal::PostingKind;
use kanjo_types::outcome::Refusal;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::{Amount, Hash, Operation, PaymentId, ResultCode, TransactionId, WalletId, codec};

impl Ledgers {
    pub(super) fn height(&self, ledger: usize) -> u64 {
        self.chains[ledger].head().header.height
    }

    /// Takes a ledger back to `height`, and a second later has it make a block.
    pub(super) fn restore(&mut self, ledger: usize, height: u64) {
        let now_ms = self.chains[ledger].time_ms;
        self.chains[ledger] = self.chains[ledger].fork(height);
        self.chains[ledger].time_ms = now_ms;
        self.advance(1_000);
    }

    /// Has the voters of `liar` certify messages to `victim` that no transaction has sent.
    fn forge(&mut self, liar: usize, victim: usize, messages: Vec<Message>) {
        let before = self.channel(liar, victim).clone();
        let (last, follows) = (before.sent.messages + messages.len() as u64, before.sent.hash);
        let hash = ChannelPacketRecord::digest(follows, &messages);
        let (client, token, links) = (before.client, before.token, Links::default());
        let (height, time_ms) = (self.height(liar), self.chains[liar].time_ms);
        let packet = ChannelPacketRecord {
            client,
            token,
            last,
            links,
            follows,
            hash,
            height,
            time_ms,
            messages,
        };
        let sent = Stream { messages: last, hash, ..before.sent };
        self.chains[liar].overwrite([packet.into(), ChannelRecord { sent, ..before }.into()]);
        self.chains[liar].block(&[]);
        self.carry(liar, victim);
    }

    fn invented(&self, kind: PostingKind, to: WalletId, amount: u128) -> Message {
        let (id, amount) =
            (PaymentId { transaction: TransactionId(Hash::ZERO), posting: 0 }, Amount(amount));
        let (from, to) = ((kind != PostingKind::Issue).then(|| self.wallet(CAT)), Some(to));
        let reference = String::new();
        Message::Credit(Credit {
            id,
            kind,
            from,
            to,
            amount,
            fee: None,
            reference,
            item: None,
            refund_of: None,
        })
    }
}

#[test]
fn repeated_and_late_evidence_changes_nothing() {
    let mut ledgers = Ledgers::new();
    ledgers.pay(ANN, BOB, 100);
    let early = ledgers.chains[0].channel_evidence(&ledgers.chains[1], ledgers.currency, 9);
    ledgers.pay(ANN, BOB, 10);
    ledgers.settle();
    let [ann, bob] = ledgers.chains.get_disjoint_mut([0, 1]).unwrap();
    assert!(bob.deliver(ann, &early).unwrap().postings().unwrap().is_empty());
    assert_eq!((ledgers.balance(BOB), ledgers.channel(1, 0).halt), (FUNDS + 110, None));
}

#[test]
fn evidence_of_a_channel_needs_protocol_2_and_the_channel_to_this_ledger() {
    let mut ledgers = Ledgers::new();
    ledgers.pay(ANN, BOB, 100);
    let [ann, bob, cat] = &mut ledgers.chains[..] else { panic!() };
    let evidence = ann.channel_evidence(bob, ledgers.currency, 9);
    assert_eq!(cat.deliver(ann, &evidence).unwrap().result, ResultCode::WrongZone);
    let relay = Operation::RelayPackets {
        client: bob.client_id(ann),
        evidence: codec::to_bytes(&evidence),
    };
    assert_eq!(
        bob.run(&["relayer"], vec![relay]).unwrap_err().refusal,
        Refusal::UnsupportedVersion
    );
}

#[test]
fn a_restored_ledger_gets_again_what_it_had_not_acknowledged() {
    let mut ledgers = Ledgers::new();
    let backup = ledgers.height(1);
    ledgers.pay(ANN, BOB, 100);
    ledgers.carry(0, 1);
    // Nobody has seen this one.
    ledgers.pay(BOB, CAT, 7);
    ledgers.restore(1, backup);
    ledgers.settle();
    assert_eq!([BOB, CAT].map(|it| ledgers.balance(it)), [FUNDS + 100, FUNDS]);
}

#[test]
fn a_pair_halts_if_one_has_lost_a_debit_that_the_other_has_credited() {
    let mut ledgers = Ledgers::new();
    let backup = ledgers.height(1);
    ledgers.pay(BOB, CAT, 100);
    ledgers.carry(1, 2);
    ledgers.restore(1, backup);
    // It has the number of the lost one, and must not count as delivered.
    ledgers.chains[1].block(&[]);
    let height = ledgers.pay(BOB, CAT, 7).record.height;
    ledgers.relay();
    assert_eq!(ledgers.channel(1, 2).halt, Some(Halt::LostBlocks));
    assert_eq!(ledgers.channel(2, 1).halt, Some(Halt::PeerLostBlocks));
    assert!(ledgers.channel(1, 2).is_pending(height));
    assert_eq!(ledgers.balance(CAT), FUNDS + 100);
    for (payer, payee) in [(BOB, CAT), (CAT, BOB)] {
        assert_eq!(
            ledgers.run(payer, ledgers.payment(payer, payee, 1)).result,
            ResultCode::ChannelHalted
        );
    }
    ledgers.pay(BOB, ANN, 1);
    ledgers.relay();
    assert_eq!(ledgers.balance(ANN), FUNDS + 1);
}

#[test]
fn a_pair_halts_if_one_has_lost_a_credit_that_it_had_acknowledged() {
    let mut ledgers = Ledgers::new();
    let backup = ledgers.height(1);
    ledgers.pay(ANN, BOB, 100);
    ledgers.settle();
    ledgers.restore(1, backup);
    ledgers.chains[1].block(&[]);
    ledgers.pay(ANN, BOB, 7);
    ledgers.relay();
    assert_eq!(ledgers.channel(1, 0).halt, Some(Halt::LostBlocks));
    assert_eq!(ledgers.channel(0, 1).halt, Some(Halt::PeerLostBlocks));
    assert_eq!(ledgers.balance(BOB), FUNDS);
}

#[test]
fn a_dishonest_ledger_makes_up_at_most_the_daily_limit_or_twice_that_with_reversals() {
    let mut ledgers = Ledgers::new();
    let ann = ledgers.wallet((1, "ann"));
    let lies = |ledgers: &Ledgers, kind| vec![ledgers.invented(kind, ann, LIMIT / 2); 5];
    ledgers.forge(2, 1, lies(&ledgers, PostingKind::Payment));
    assert_eq!(ledgers.balance((1, "ann")), FUNDS + LIMIT);
    ledgers.forge(2, 1, lies(&ledgers, PostingKind::Reversal));
    assert_eq!(ledgers.balance((1, "ann")), FUNDS + 2 * LIMIT);
    assert!(ledgers.in_transit().is_err());
}

#[test]
fn only_the_home_ledger_sends_rules_and_issues() {
    let mut ledgers = Ledgers::new();
    ledgers.forge(2, 1, vec![ledgers.invented(PostingKind::Issue, ledgers.wallet(BOB), 5)]);
    assert_eq!((ledgers.balance(BOB), ledgers.channel(1, 2).halt), (FUNDS, None));

    let rules = ledgers.chains[0].blocks.iter().flat_map(|it| &it.entries).flat_map(|it| &it.rows);
    let rules = rules.filter_map(|row| match &row.record {
        kanjo_types::Record::ChannelPacket(it) => it.messages.first().cloned(),
        _ => None,
    });
    let rules = rules.into_iter().find(|it| matches!(it, Message::Rules(_))).unwrap();
    for victim in [0, 1] {
        ledgers.forge(2, victim, vec![rules.clone()]);
        assert_eq!(ledgers.channel(victim, 2).halt, Some(Halt::InvalidMessage));
    }
}

#[test]
fn a_dishonest_ledger_cannot_return_a_payment_twice_or_one_that_was_never_sent() {
    for beyond in [0, 1] {
        let mut ledgers = Ledgers::new();
        let transaction = ledgers.pay(BOB, CAT, 100).record.id;
        let (payment, result) = (PaymentId { transaction, posting: 0 }, ResultCode::WalletClosed);
        let number = ledgers.channel(1, 2).sent.messages;
        let lie = |number| Message::Return { number, payment, result };
        ledgers.forge(2, 1, vec![lie(number), lie(number + beyond)]);
        assert_eq!([BOB, (1, OFFICER)].map(|it| ledgers.balance(it)), [FUNDS, 0]);
        assert_eq!(ledgers.channel(1, 2).halt, Some(Halt::InvalidMessage));
    }
}
