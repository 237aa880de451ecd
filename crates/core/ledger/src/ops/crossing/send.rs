//! Packs the messages of a block, in its last transaction. A payment thus writes no row of its
//! channel, and a block writes each channel once.

use crate::ops::crossing::rules::rules_of;
use crate::state::outbox::Outgoing;
use crate::transaction::Transaction;
use kanjo_types::crossing::{
    ChannelPacketRecord, ChannelRecord, Message, OldestPacket, PACKET_MESSAGES_MAX, RouteRecord,
    RouteSubject, SharedRules, Stream,
};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Item, PostingKind};
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::{Amount, Hash, TokenId};
use std::collections::BTreeMap;

/// Returns the messages that no transaction has asked for, because they follow from the state: a
/// token's rules if they have changed, and to its home the credit outstanding.
pub(crate) fn due_messages(tx: &Transaction<'_>) -> Vec<Outgoing> {
    let mut current: Option<(TokenId, SharedRules, Hash)> = None;
    let due = |channel: &ChannelRecord| {
        let ChannelRecord { token, client, .. } = *channel;
        let message = if channel.currency.home == tx.chain() {
            current.take_if(|(other, ..)| *other != token);
            let (_, rules, digest) = current.get_or_insert_with(|| {
                let rules = rules_of(tx, token);
                let digest = rules.digest();
                (token, rules, digest)
            });
            (*digest != channel.rules).then(|| Message::Rules(Box::new(rules.clone())))
        } else {
            let amount = tx.total_credit(token);
            let has_changed = channel.leads_home() && amount != channel.credit;
            has_changed.then_some(Message::CreditOutstanding { amount })
        };
        message.map(|message| Outgoing { token, client, message })
    };
    tx.committed().channels().filter_map(due).collect()
}

/// Appends messages to their channels, in order.
pub(crate) fn send_packets(tx: &mut Transaction<'_>, outgoing: impl Iterator<Item = Outgoing>) {
    let mut by_channel = BTreeMap::<_, Vec<_>>::new();
    for Outgoing { token, client, message } in outgoing {
        by_channel.entry((token, client)).or_default().push(message);
    }
    for ((token, client), mut messages) in by_channel {
        let channel = tx.get::<ChannelRecord>(RowKey::channel(token, client));
        let mut channel = guaranteed(channel, "a message has a channel").clone();
        channel.turn_to(tx.day());
        messages.iter_mut().for_each(|message| complete(tx, &mut channel, message));
        let mut rest = messages.into_iter();
        while rest.len() > 0 {
            append(tx, &mut channel, rest.by_ref().take(PACKET_MESSAGES_MAX).collect());
        }
        tx.put(channel);
    }
}

/// Notes a message in its channel, and gives a refund the id by which its payer knows the payment.
fn complete(tx: &Transaction<'_>, channel: &mut ChannelRecord, message: &mut Message) {
    match message {
        Message::Credit(credit) => {
            if let (PostingKind::Refund, Some(Item::Payment(id))) = (credit.kind, credit.item) {
                let route = tx.get::<RouteRecord>(RowKey::route(RouteSubject::Payment(id)));
                credit.refund_of = route.and_then(|it| it.other_id);
            }
            channel.sent_today.0 = channel.sent_today.0.saturating_add(credit.amount.0);
        }
        Message::Rules(rules) => channel.rules = rules.digest(),
        Message::CreditOutstanding { amount } => channel.credit = *amount,
        Message::Return { .. } | Message::Returns { .. } | Message::RefundReversed { .. } => {}
    }
}

fn append(tx: &mut Transaction<'_>, channel: &mut ChannelRecord, messages: Vec<Message>) {
    let (Stream { messages: earlier, hash: follows, amount }, block) = (channel.sent, tx.block());
    let packet = ChannelPacketRecord {
        client: channel.client,
        token: channel.token,
        last: earlier + messages.len() as u64,
        links: Links::default(),
        follows,
        hash: ChannelPacketRecord::digest(follows, &messages),
        height: block.height,
        time_ms: block.time_ms,
        messages,
    };
    let amount = Amount(amount.0.wrapping_add(packet.amount().0));
    channel.sent = Stream { messages: packet.last, hash: packet.hash, amount };
    channel.oldest.get_or_insert(OldestPacket { height: block.height, time_ms: block.time_ms });
    tx.put(packet);
}
