//! Session tests: handshakes, framing and tamper detection.

use super::*;
use crate::frame::MESSAGE_HEAD;
use proptest::prelude::*;

fn key(byte: u8) -> TransportKey {
    TransportKey::from_private(&[byte; 32]).unwrap()
}

fn identity(byte: u8) -> Identity {
    Identity { purpose: PURPOSE_MESH, chain: [7; 32], key: key(byte) }
}

/// Runs a handshake, feeding the input in chunks of `chunk` bytes.
fn run_handshake(
    a: &Identity,
    b: &Identity,
    expected: TransportPublicKey,
    known: Vec<TransportPublicKey>,
    chunk: usize,
) -> Result<(CompletedHandshake, CompletedHandshake), ConnectionError> {
    let (mut dialling, first) = Handshake::dial(a, expected, b"hello")?;
    let mut answering = Handshake::accept(b, known)?;
    let Progress::Send(second) = feed(&mut answering, &first, chunk)? else {
        panic!("the responder answers the first message")
    };
    let Progress::Done(dialled) = feed(&mut dialling, &second, chunk)? else {
        panic!("the initiator is done with the second message")
    };
    let Progress::Done(answered) = feed(&mut answering, &dialled.send, chunk)? else {
        panic!("the responder is done with the third message")
    };
    Ok((*dialled, *answered))
}

fn feed(
    handshake: &mut Handshake,
    input: &[u8],
    chunk: usize,
) -> Result<Progress, ConnectionError> {
    let mut last = Progress::Wait;
    for part in input.chunks(chunk) {
        assert!(matches!(last, Progress::Wait));
        last = handshake.feed(part)?;
    }
    Ok(last)
}

fn pair() -> (Session, Session) {
    let (a, b) = (identity(1), identity(2));
    let (dialled, answered) =
        run_handshake(&a, &b, b.key.public(), vec![a.key.public()], usize::MAX).unwrap();
    (dialled.session, answered.session)
}

fn take_all(opener: &mut Decryptor) -> Result<Vec<Bytes>, ConnectionError> {
    std::iter::from_fn(|| opener.take().transpose()).collect()
}

#[test]
fn both_sides_authenticate_with_any_chunk_size() {
    let (a, b) = (identity(1), identity(2));
    for chunk in [1, 2, 3, 31, 64, usize::MAX] {
        let known = vec![key(9).public(), a.key.public()];
        let (dialled, answered) = run_handshake(&a, &b, b.key.public(), known, chunk).unwrap();
        assert_eq!(dialled.peer, b.key.public());
        assert_eq!(answered.peer, a.key.public());
        assert_eq!(answered.greeting, b"hello");
        assert!(answered.send.is_empty());
    }
}

#[test]
fn a_key_that_is_not_expected_ends_the_handshake() {
    let (a, b) = (identity(1), identity(2));
    let wrong = run_handshake(&a, &b, key(3).public(), vec![a.key.public()], usize::MAX);
    assert!(matches!(wrong, Err(ConnectionError::UnknownKey(found)) if found == b.key.public()));
    let unknown = run_handshake(&a, &b, b.key.public(), vec![key(3).public()], usize::MAX);
    assert!(matches!(unknown, Err(ConnectionError::UnknownKey(found)) if found == a.key.public()));
    let none = run_handshake(&a, &b, b.key.public(), Vec::new(), usize::MAX);
    assert!(matches!(none, Err(ConnectionError::UnknownKey(_))));
}

#[test]
fn other_ledgers_and_other_purposes_cannot_talk() {
    let (a, b) = (identity(1), identity(2));
    let elsewhere = Identity { chain: [8; 32], ..b.clone() };
    let otherwise = Identity { purpose: PURPOSE_SENTINEL, ..b.clone() };
    for other in [elsewhere, otherwise] {
        let outcome = run_handshake(&a, &other, b.key.public(), vec![a.key.public()], usize::MAX);
        assert!(matches!(outcome, Err(ConnectionError::Handshake)));
    }
}

#[test]
fn no_flipped_bit_of_the_handshake_leads_to_a_session() {
    let (a, b) = (identity(1), identity(2));
    let run = |turn: usize, at: usize| -> Result<(), ConnectionError> {
        let flip = |mut bytes: Vec<u8>, now: usize| {
            if now == turn {
                bytes[at] ^= 1;
            }
            bytes
        };
        let (mut dialling, first) = Handshake::dial(&a, b.key.public(), b"hello")?;
        let mut answering = Handshake::accept(&b, vec![a.key.public()])?;
        let Progress::Send(second) = answering.feed(&flip(first, 0))? else {
            return Err(ConnectionError::Closed);
        };
        let Progress::Done(dialled) = dialling.feed(&flip(second, 1))? else {
            return Err(ConnectionError::Closed);
        };
        match answering.feed(&flip(dialled.send, 2))? {
            Progress::Done(_) => Ok(()),
            _ => Err(ConnectionError::Closed),
        }
    };
    assert!(run(3, 0).is_ok());
    for (turn, length) in [(0, 34), (1, 98), (2, 71)] {
        for at in 0..length {
            assert!(run(turn, at).is_err(), "byte {at} of handshake message {turn}");
        }
    }
}

#[test]
fn an_exhausted_key_encrypts_no_more_records() {
    let (mut a, mut b) = pair();
    for counter in [&mut a.encryptor.counter, &mut b.decryptor.counter] {
        *counter = RECORDS_MAX - 1;
    }
    let mut stream = Vec::new();
    a.encryptor.encrypt_all(b"the last", &mut stream).unwrap();
    let error = a.encryptor.encrypt_all(b"one more", &mut stream).unwrap_err();
    assert!(matches!(error, ConnectionError::KeyExhausted) && !error.is_protocol_violation());
    b.decryptor.buffer().extend_from_slice(&stream);
    assert_eq!(take_all(&mut b.decryptor).unwrap(), ["the last"]);
}

#[test]
fn messages_of_every_critical_length_arrive() {
    let (mut a, mut b) = pair();
    let full = PLAINTEXT_MAX - MESSAGE_HEAD;
    for length in
        [0, 1, full - 1, full, full + 1, full + PLAINTEXT_MAX, full + PLAINTEXT_MAX + 1, 3 << 20]
    {
        let body: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
        let mut out = Vec::new();
        a.encryptor.encrypt_all(&body, &mut out).unwrap();
        b.decryptor.buffer().extend_from_slice(&out);
        assert_eq!(take_all(&mut b.decryptor).unwrap(), vec![Bytes::from(body)], "{length}");
    }
}

#[test]
fn the_longest_message_is_sent_and_a_longer_one_is_not() {
    let (mut a, mut b) = pair();
    let body = Bytes::from(vec![5u8; MESSAGE_MAX - 1]);
    let mut message = OutgoingMessage::new(&[9], body.clone()).unwrap();
    let mut got = Vec::new();
    loop {
        let mut out = Vec::new();
        let done = a.encryptor.encrypt(&mut message, &mut out, 1 << 20).unwrap();
        assert!(out.len() < (1 << 20) + FRAME_HEAD + RECORD_MAX, "output stays near the limit");
        b.decryptor.buffer().extend_from_slice(&out);
        got.extend(take_all(&mut b.decryptor).unwrap());
        if done {
            break;
        }
    }
    assert!(got.len() == 1 && got[0].len() == MESSAGE_MAX && got[0][0] == 9);
    assert!(matches!(OutgoingMessage::new(&[9, 9], body), Err(ConnectionError::TooLarge { .. })));
}

#[test]
fn an_oversized_message_is_rejected_by_its_length_prefix() {
    let (mut a, mut b) = pair();
    b.decryptor.set_message_max(1_000);
    let mut out = Vec::new();
    a.encryptor.encrypt_all(&[1; 1_000], &mut out).unwrap();
    a.encryptor.encrypt_all(&[1; 200_000], &mut out).unwrap();
    // The second message's first record is enough to reject it.
    b.decryptor.buffer().extend_from_slice(&out[..70_000]);
    assert_eq!(b.decryptor.take().unwrap().unwrap().len(), 1_000);
    let refused = b.decryptor.take();
    assert!(matches!(refused, Err(ConnectionError::TooLarge { length: 200_000, max: 1_000 })));
    assert!(matches!(b.decryptor.take(), Err(ConnectionError::Closed)), "errors are fatal");
}

#[test]
fn altered_replayed_dropped_and_reordered_records_end_the_session() {
    let frames = |sealer: &mut Encryptor| -> Vec<Vec<u8>> {
        let one = |body: &[u8]| {
            let mut out = Vec::new();
            sealer.encrypt_all(body, &mut out).unwrap();
            out
        };
        [b"first".as_slice(), b"second", b"third"].map(one).to_vec()
    };
    type Change = fn(&mut Vec<Vec<u8>>);
    let changes: [Change; 5] = [
        |frames| frames[1][5] ^= 0x40,
        |frames| *frames[1].last_mut().unwrap() ^= 1,
        |frames| frames[1] = frames[0].clone(),
        |frames| drop(frames.remove(1)),
        |frames| frames.swap(1, 2),
    ];
    for change in changes {
        let (mut a, mut b) = pair();
        let mut sent = frames(&mut a.encryptor);
        change(&mut sent);
        b.decryptor.buffer().extend_from_slice(&sent.concat());
        assert_eq!(b.decryptor.take().unwrap().unwrap(), "first");
        assert!(matches!(b.decryptor.take(), Err(ConnectionError::BadTag)));
        assert!(b.decryptor.take().is_err());
    }
    let (mut a, _) = pair();
    let mut echoed = Vec::new();
    a.encryptor.encrypt_all(b"mine", &mut echoed).unwrap();
    a.decryptor.buffer().extend_from_slice(&echoed);
    assert!(
        matches!(a.decryptor.take(), Err(ConnectionError::BadTag)),
        "a reflected record is rejected"
    );
}

#[test]
fn frames_out_of_bounds_are_refused_before_they_are_read() {
    let mut handshake = Handshake::accept(&identity(1), vec![key(2).public()]).unwrap();
    let length = u16::try_from(HANDSHAKE_MAX + 1).unwrap().to_le_bytes();
    assert!(matches!(handshake.feed(&length), Err(ConnectionError::Frame(_))));
    let (_, mut b) = pair();
    b.decryptor.buffer().extend_from_slice(&15u16.to_le_bytes());
    assert!(matches!(b.decryptor.take(), Err(ConnectionError::Frame(15))));
}

/// With fixed ephemeral keys the whole transcript is deterministic (spec/format-links.md).
#[test]
fn the_frame_layout_is_pinned() {
    let (a, b) = (identity(1), identity(2));
    let state = |identity: &Identity, initiator: bool, ephemeral: [u8; 32]| {
        let prologue = identity.prologue();
        let builder = Builder::new(PROTOCOL.parse().unwrap())
            .local_private_key(identity.key.private())
            .unwrap()
            .prologue(&prologue)
            .unwrap()
            .fixed_ephemeral_key_for_testing_only(&ephemeral);
        if initiator { builder.build_initiator() } else { builder.build_responder() }.unwrap()
    };
    let purpose = hex::encode("\x04mesh");
    let prologue = format!("{}01{purpose}{}", hex::encode("kanjo-link"), "07".repeat(32));
    assert_eq!(hex::encode(a.prologue()), prologue);
    let (mut dialling, first) =
        Handshake::dial_from(state(&a, true, [3; 32]), b.key.public(), &[1]).unwrap();
    let mut answering = Handshake::accept(&b, vec![a.key.public()]).unwrap();
    answering.noise = Some(state(&b, false, [4; 32]));
    let Progress::Send(second) = answering.feed(&first).unwrap() else { panic!() };
    let Progress::Done(mut dialled) = dialling.feed(&second).unwrap() else { panic!() };
    let Progress::Done(mut answered) = answering.feed(&dialled.send).unwrap() else { panic!() };
    let mut there = Vec::new();
    dialled.session.encryptor.encrypt_all(b"payment", &mut there).unwrap();
    let mut back = Vec::new();
    answered.session.encryptor.encrypt_all(b"receipt", &mut back).unwrap();
    let transcript = [&first, &second, &dialled.send, &there, &back].map(hex::encode);
    assert_eq!(transcript.as_slice(), VECTOR);
}

const VECTOR: &[&str] = &[
    "20005dfedd3b6bd47f6fa28ee15d969d5bb0ea53774d488bdaf9df1c6e0124b3ef22",
    "6000ac01b2209e86354fb853237b5de0f4fab13c7fcbf433a61c019369617fecf10b93d14751cd85\
     ae7b4bea29f0f40d912e81457a50aaf9cdeaa1dfba7fbdaaa96c7b2cbeb44a7e0defc43d832930b0\
     830934fc2925bb39c6022abde6f17566404c",
    "4100aa9881d50a9827cd568fce8c3e2d7fc348c4e97381d696257a4889717547ad8f1772745a772d\
     f84384f8b51fcf065c3b00ee2fdd54137dd62eb894298957e558d9",
    "1b0096a03dd69bada77bb200a8151c9dbd06f43c0c02a29f93b7868286",
    "1b00e26e7d5f9cfc2ee06d3cb1a2a5d0f0c37f9bb96a6d9dea5f9c9777",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_splitting_of_the_stream_gives_the_same_messages(
        bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..12),
        long in 0usize..200_000,
        cuts in prop::collection::vec(1usize..5_000, 1..40),
    ) {
        let (mut a, mut b) = pair();
        let mut bodies: Vec<Bytes> = bodies.into_iter().map(Bytes::from).collect();
        bodies.push(Bytes::from(vec![3u8; long]));
        let mut stream = Vec::new();
        for body in &bodies {
            a.encryptor.encrypt_all(body, &mut stream).unwrap();
        }
        let (mut got, mut rest, mut cuts) = (Vec::new(), stream.as_slice(), cuts.iter().cycle());
        while !rest.is_empty() {
            let (chunk, after) = rest.split_at((*cuts.next().unwrap()).min(rest.len()));
            b.decryptor.buffer().extend_from_slice(chunk);
            got.extend(take_all(&mut b.decryptor).unwrap());
            rest = after;
        }
        prop_assert_eq!(got, bodies);
    }

    #[test]
    fn frames_never_panic_and_keep_every_byte(
        input in prop::collection::vec(any::<u8>(), 0..3_000),
        chunk in 1usize..500,
    ) {
        let mut decoder = FrameDecoder::new(1_024);
        let mut again = Vec::new();
        let mut failed = false;
        'feed: for part in input.chunks(chunk) {
            decoder.buffer().extend_from_slice(part);
            loop {
                match decoder.take() {
                    Ok(Some(record)) => {
                        again.extend_from_slice(&frame_head(record.len()).unwrap());
                        again.extend_from_slice(&record);
                    }
                    Ok(None) => break,
                    Err(_) => { failed = true; break 'feed }
                }
            }
        }
        if !failed {
            again.extend_from_slice(decoder.buffer());
            prop_assert_eq!(again, input);
        } else {
            prop_assert!(input.starts_with(&again));
        }
    }
}
