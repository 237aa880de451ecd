//! One-line descriptions of the rows about other ledgers.

use crate::display::MoneyFormat;
use kanjo_types::crossing::{ChannelPacketRecord, ChannelRecord, RouteRecord, RouteSubject};
use std::fmt::{self, Formatter};

pub(crate) fn write_channel(
    f: &mut Formatter<'_>,
    channel: &ChannelRecord,
    money: MoneyFormat<'_>,
) -> fmt::Result {
    let ChannelRecord { token, peer, sent, returned, received, halt, .. } = *channel;
    let [sent, returned, received] =
        [sent.amount, returned, received.amount].map(|it| money(token, it));
    write!(f, "channel to ledger {peer}: {sent} sent, {returned} returned, {received} received")?;
    halt.map_or(Ok(()), |it| {
        write!(f, "; halted, because {}", it.explain("this ledger", "that one"))
    })
}

pub(crate) fn write_packet(f: &mut Formatter<'_>, packet: &ChannelPacketRecord) -> fmt::Result {
    let ChannelPacketRecord { client, token, last, messages, .. } = packet;
    write!(f, "packet to {client} in token {token}, up to message {last}: ")?;
    match messages.len() {
        0 => f.write_str("acknowledged"),
        count => write!(f, "{count} in transit"),
    }
}

pub(crate) fn write_route(f: &mut Formatter<'_>, route: &RouteRecord) -> fmt::Result {
    match route.subject {
        RouteSubject::Hold(id) => write!(f, "hold {id} pays to")?,
        RouteSubject::Schedule(id) => write!(f, "scheduled payment {id} pays to")?,
        RouteSubject::Payment(id) => write!(f, "payment {id} has its other leg on")?,
        RouteSubject::User(id) => write!(f, "user {id} has come from")?,
    }
    write!(f, " the ledger of {}", route.ledger)
}
