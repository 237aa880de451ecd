//! Fixed test values: channels between ledgers.

use super::{bank, filled, ids, money};
use kanjo_types::crossing::{
    ChannelPacketRecord, ChannelRecord, Credit, Currency, FollowedUser, Halt, Message,
    OldestPacket, PaidFee, RouteRecord, RouteSubject, SharedRules, SharedUser, SharedWallet,
    Stream,
};
use kanjo_types::journal::{Account, AccountPair, Arrival, Item, Posting, PostingKind};
use kanjo_types::money::{Direction, Role};
use kanjo_types::record::auxiliary::{Freeze, Links, RefundRecord};
use kanjo_types::{
    Amount, ChainId, ClientId, Operation, PaymentId, Record, ResultCode, TokenId, TransactionId,
};

const TIME_MS: u64 = 1_709_251_200_000;
const TOKEN: TokenId = TokenId(2);
const LIMIT: Amount = Amount(10_000_000_000);
const WEST: ClientId = ClientId([0x77; 16]);

fn payment() -> PaymentId {
    PaymentId { transaction: TransactionId(filled(0x07)), posting: 0 }
}

pub fn operations() -> Vec<(&'static str, Operation)> {
    let ((_, user, _, wallet), token, ledger, daily_limit) = (ids(), TOKEN, WEST, LIMIT);
    let (symbol, name) = ("USD".to_owned(), "Dollar".to_owned());
    let join = Operation::JoinToken { ledger, token, symbol, name, decimals: 2, daily_limit };
    vec![
        ("locate", Operation::Locate { wallet, ledger }),
        ("open_channel", Operation::OpenChannel { token, ledger, daily_limit }),
        ("join_token", join),
        ("share_user", Operation::ShareUser { token, user }),
        ("send_packets", Operation::SendPackets { height: 205 }),
    ]
}

pub fn postings() -> Vec<(&'static str, Posting)> {
    let (_, _, payer, payee) = ids();
    let from = |wallet| Account::Remote { ledger: WEST, wallet: Some(wallet) };
    let posting = |kind, from, to| {
        Posting::new(kind, TOKEN, AccountPair { from, to: Account::Balance(to) }, Amount(1_250))
    };
    let arrival = Item::Arrival(Arrival { origin: payment(), refund_of: None });
    let returned = posting(PostingKind::Return, from(payee), payer);
    vec![
        ("arrival", posting(PostingKind::Payment, from(payer), payee).with_item(arrival)),
        ("return", returned.with_reference("wallet_closed").with_item(Item::Payment(payment()))),
    ]
}

fn messages() -> Vec<Message> {
    let ((_, user, from, to), payment, amount) = (ids(), payment(), Amount(1_250));
    let credit = Credit {
        id: payment,
        kind: PostingKind::Payment,
        from: Some(from),
        to: Some(to),
        amount,
        fee: Some(PaidFee { amount: Amount(10), receiver: to }),
        reference: "Lunch".to_owned(),
        item: None,
        refund_of: None,
    };
    let freeze = Freeze { action: money::action_id(), direction: Direction::Both, until_ms: None };
    let rules = SharedRules {
        decimals: 2,
        issuer: user,
        rules: None,
        grants: vec![money::grant(Role::Freezer)],
        freezes: vec![freeze],
        users: vec![SharedUser { id: user, access: bank(), suspended: false, revocations: 1 }],
        wallets: vec![SharedWallet { id: to, owner: user, number: 0 }],
    };
    let record = Box::new(RefundRecord::new(payment, TOKEN, (from, to), amount));
    vec![
        Message::Credit(credit),
        Message::Return { number: 3, payment, result: ResultCode::WalletUnavailable },
        Message::Returns { payment, record },
        Message::RefundReversed { payment, amount },
        Message::Rules(Box::new(rules)),
        Message::CreditOutstanding { amount },
    ]
}

pub fn records() -> Vec<(&'static str, Record)> {
    let links = Links { version: 5, previous: filled(0x11), transaction: filled(0x22) };
    let ((home, user, ..), follows, messages) = (ids(), filled(0x0f), messages());
    let (hash, height, time_ms) = (ChannelPacketRecord::digest(follows, &messages), 205, TIME_MS);
    let (peer, currency) = (ChainId(filled(0x0c)), Currency { home, token: TOKEN });
    let channel = ChannelRecord {
        links,
        halt: Some(Halt::PeerLostBlocks),
        sent: Stream { messages: 10, hash, amount: Amount(5_250) },
        acknowledged: Stream { messages: 4, hash: follows, amount: Amount(4_000) },
        oldest: Some(OldestPacket { height, time_ms }),
        returned: Amount(500),
        last_returned: 2,
        received: Stream { messages: 7, hash: filled(0x3e), amount: Amount(900) },
        peer_time_ms: time_ms,
        day: 19_783,
        sent_today: Amount(1_250),
        rules: filled(0x5a),
        users: vec![FollowedUser { id: user, revocations: 0 }],
        ..ChannelRecord::new(TOKEN, (WEST, peer), currency, LIMIT)
    };
    let (client, token, last) = (WEST, TOKEN, 10);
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
    let route = RouteRecord::new(RouteSubject::Payment(payment()), WEST, Some(payment()));
    vec![
        ("channel", channel.into()),
        ("channel_packet", packet.into()),
        ("route", RouteRecord { links, ..route }.into()),
    ]
}
