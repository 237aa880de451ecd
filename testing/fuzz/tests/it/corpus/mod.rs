//! The seed corpus of valid inputs, and checksum repair for mutated ones.

mod netting;
mod proofs;
mod sentinel;

use kanjo_api::{BatchSubmitResponse, SubmitOutcome, frames};
use kanjo_fuzz::sample::sample;
use kanjo_fuzz::zones::{VECTORS, evidence_bytes};
use kanjo_replica::fork::CertifiedHash;
use kanjo_replica::recovery::{PeerRequest, Report, Watermark};
use kanjo_store::disk::Disk;
use kanjo_store::faults::FaultyDisk;
use kanjo_store::log::{BlockLog, FrameHeader, LogOptions};
use kanjo_store::slots::SlotFile;
use kanjo_store::{Block, BlockRef};
use kanjo_transport::frame::{PLAINTEXT_MAX, TAG_LEN, frame_head};
use kanjo_transport::wire::Item;
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::stored::encode_block;
use kanjo_types::zone::packet::Packet;
use kanjo_types::{Amount, Hash, PublicKey, TransactionId, codec};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

/// Inputs, each with the name of its target.
pub type Corpus = Vec<(&'static str, Vec<u8>)>;

const ENCODINGS: &str = include_str!("../../../../../spec/vectors/encoding.json");
const BLOCKS: &str = include_str!("../../../../../spec/vectors/blocks.json");
const ZIP215: &str = include_str!("../../../../../spec/vectors/zip215.json");

fn parse(text: &str) -> Vec<Value> {
    serde_json::from_str(text).expect("vectors are JSON")
}

fn unhex(value: &Value) -> Vec<u8> {
    hex::decode(value.as_str().expect("text")).expect("hex")
}

/// Returns valid inputs for all targets.
pub fn corpus() -> Corpus {
    let mut corpus = Corpus::new();
    for vector in parse(ENCODINGS) {
        let json = vector["json"].to_string().into_bytes();
        let (binary, text) = match vector["type"].as_str().expect("type") {
            "SignedTransaction" => ("decode_signed_transaction", "transaction_json"),
            "Record" => ("decode_record", "record_json"),
            "Header" => ("decode_header", "header_json"),
            "Genesis" => ("decode_genesis", "genesis_json"),
            // Skip the operation's tag to get the notice and its statements.
            "Operation" if vector["bytes"].as_str().is_some_and(|text| text.starts_with("1d")) => {
                corpus.push(("decode_notice", unhex(&vector["bytes"])[1..].to_vec()));
                continue;
            }
            "Evidence" => ("decode_evidence", ""),
            "Receipt" => ("decode_receipt", ""),
            "Certificate" => ("decode_certificate", ""),
            "Access" => ("decode_access", ""),
            id if id.ends_with("Id") => {
                let text = vector["json"].as_str().expect("text");
                corpus.push(("ids_text", text.as_bytes().to_vec()));
                continue;
            }
            _ => continue,
        };
        corpus.push((binary, unhex(&vector["bytes"])));
        if !text.is_empty() {
            corpus.push((text, json));
        }
        for derived in vector["derived"].as_object().into_iter().flat_map(|map| map.values()) {
            corpus.push(("ids_text", derived.as_str().expect("text").as_bytes().to_vec()));
        }
    }
    for block in parse(BLOCKS) {
        corpus.push(("decode_block", unhex(&block["bytes"])));
        corpus.push(("decode_block_head", unhex(&block["bytes"])));
    }
    typed_texts(&mut corpus);
    signatures(&mut corpus);
    api(&mut corpus);
    bank_files(&mut corpus);
    storage(&mut corpus);
    links(&mut corpus);
    wire(&mut corpus);
    recovery(&mut corpus);
    sentinel::sentinel(&mut corpus);
    netting::netting(&mut corpus);
    proofs::proofs(&mut corpus);
    zones(&mut corpus);
    ethereum(&mut corpus);
    corpus
}

/// Adds the example transaction of EIP-155, and a batch with one item of each kind.
fn ethereum(corpus: &mut Corpus) {
    use kanjo_evm_abi::bridge;
    use kanjo_types::{ResultCode, bridge::BridgeDirection::Inbound};
    let example = "f86c098504a817c800825208943535353535353535353535353535353535353535880de0b6b3a764\
        00008025a028ef61340bd939bc2195fe537567866003e1a15d3c71ff63e1590620aa636276a067cbe9d8997f761a\
        ecb703304b3800ccf555c9f3dc64214b297fb1966a3b6d83";
    corpus.push(("ethereum_transaction", hex::decode(example).expect("hexadecimal")));
    let batch = bridge::Batch {
        packets: vec![bridge::Packet::new(
            Inbound,
            1,
            2,
            &bridge::FungibleTokenPacketData::default(),
        )],
        acknowledgements: vec![bridge::Acknowledgement::new(
            1,
            kanjo_types::Hash::ZERO,
            ResultCode::Ok,
        )],
        ..Default::default()
    };
    corpus.push(("bridge_batch", batch.encode()));
}

/// Adds the evidence and the payloads of the vectors.
fn zones(corpus: &mut Corpus) {
    corpus.extend(["packets", "misbehaviour"].map(|name| ("zone_evidence", evidence_bytes(name))));
    for vector in VECTORS["packets"].as_array().expect("packets") {
        let packet: Packet = serde_json::from_value(vector["packet"].clone()).expect("a packet");
        corpus.push(("zone_payload", codec::to_bytes(&packet.payload)));
    }
}

/// Adds the files that the tests of the bank formats and of the terminal read.
fn bank_files(corpus: &mut Corpus) {
    let services = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates/services");
    for name in ["bank-files", "terminal"] {
        let files = std::fs::read_dir(services.join(name).join("tests/cases")).expect("cases");
        let paths: BTreeSet<_> = files.map(|file| file.expect("a file").path()).collect();
        corpus.extend(paths.iter().map(|path| ("bank_file", std::fs::read(path).expect("a case"))));
    }
}

/// Adds a report, a conflicting certificate and a watermark.
fn recovery(corpus: &mut Corpus) {
    let vote = kanjo_types::block::Vote { voter: 0, answer: Hash::ZERO, signature: [2; 64] };
    let certificate = kanjo_types::Certificate { epoch: 1, votes: vec![vote] };
    let tip = CertifiedHash { height: 9, header: Hash([3; 32]), certificate };
    let conflict = codec::to_bytes(&PeerRequest::Conflict(tip.clone()));
    let voters = vec![[0, 1, 2].into()];
    let report = Report { is_intact: true, term: 2, voters, tip: Some(tip), ..Report::default() };
    let messages = [conflict, codec::to_bytes(&report), codec::to_bytes(&Watermark::default())];
    corpus.extend(messages.map(|bytes| ("recovery_message", bytes)));
}

/// Adds PostgreSQL client messages: a type byte followed by the body.
fn wire(corpus: &mut Corpus) {
    let messages: [&[u8]; 13] = [
        b"\0\0\x03\0\0user\0me\0database\0kanjo\0\0",
        b"\0\x04\xd2\x16\x2e\0\0\0\x07\0\0\0\x09",
        b"QSELECT 1\0",
        b"Pname\0SELECT $1\0\0\x02\0\0\0\x17\0\0\0\x19",
        b"Bportal\0name\0\0\x01\0\x01\0\x02\0\0\0\x02hi\xff\xff\xff\xff\0\x02\0\0\0\x01",
        b"DSname\0",
        b"CPportal\0",
        b"Eportal\0\0\0\0\x0a",
        b"S",
        b"H",
        b"d1\ttext\n",
        b"fno more\0",
        b"pSCRAM-SHA-256\0\0\0\0\x08n,,n=,r=",
    ];
    corpus.extend(messages.map(|message| ("wire_message", message.to_vec())));
}

fn typed_texts(corpus: &mut Corpus) {
    for (decimals, text) in [(2u8, "12.50"), (0, "1250"), (30, "0.000000000000000000000000000001")]
    {
        corpus.push(("amount_text", [&[decimals], text.as_bytes()].concat()));
    }
    corpus.push(("amount_text", [&[0], Amount(u128::MAX).to_string().as_bytes()].concat()));
    for kind in [KeyKind::Ed25519, KeyKind::P256, KeyKind::Secp256k1] {
        let key = SecretKey::from_seed(kind, [1; 32]).expect("valid seed").public();
        corpus.push(("keys_text", key.to_string().into_bytes()));
    }
    for value in [0u128, 127, 128, 1 << 32, u128::MAX] {
        let bytes = kanjo_types::codec::to_bytes(&kanjo_types::codec::Compact(value));
        corpus.push(("decode_compact", bytes));
    }
}

fn signatures(corpus: &mut Corpus) {
    let item = |kind: u8, key: &[u8], digest: &[u8], signature: &[u8]| {
        let mut key = key.to_vec();
        key.resize(33, 0);
        [&[kind], key.as_slice(), digest, signature].concat()
    };
    let vectors = parse(ZIP215);
    for group in vectors.chunks(60) {
        let items = group.iter().step_by(5).map(|vector| {
            let (key, digest) = (unhex(&vector["key"]), unhex(&vector["digest"]));
            item(0, &key, &digest, &unhex(&vector["signature"]))
        });
        corpus.push(("verify_signatures", items.collect::<Vec<_>>().concat()));
    }
    let digest = Hash([7; 32]);
    let mixed = [KeyKind::Ed25519, KeyKind::P256, KeyKind::Secp256k1].map(|kind| {
        let secret = SecretKey::from_seed(kind, [2; 32]).expect("valid seed");
        let signature = secret.sign(&digest);
        match secret.public() {
            PublicKey::Ed25519(key) => item(0, &key, &digest.0, &signature),
            PublicKey::P256(key) => item(1, &key, &digest.0, &signature),
            PublicKey::Secp256k1(key) => item(2, &key, &digest.0, &signature),
            PublicKey::Passkey(_) | PublicKey::Address(_) => panic!("no secret key is a passkey"),
        }
    });
    corpus.push(("verify_signatures", mixed.concat()));
}

fn api(corpus: &mut Corpus) {
    let entries = sample().blocks.iter().flat_map(|block| &block.entries);
    let raws: Vec<Vec<u8>> = entries.map(|entry| entry.raw.to_vec()).collect();
    for taken in 0..=raws.len() {
        let mut request = Vec::new();
        raws[..taken].iter().for_each(|raw| frames::append(raw, &mut request));
        frames::append(&[], &mut request);
        corpus.push(("http_frames", request));
    }
    let id = TransactionId(Hash([5; 32]));
    let recorded = |result, failed_operation| SubmitOutcome::Recorded {
        id,
        height: u64::MAX,
        position: 3,
        result,
        failed_operation,
        replayed: false,
    };
    let refused = |refusal: &Refusal| SubmitOutcome::Refused {
        refusal: *refusal,
        field: "body.operations[0].amount".to_owned(),
    };
    let mut outcomes = vec![recorded(ResultCode::Ok, None)];
    outcomes.extend(ResultCode::ALL.iter().map(|code| recorded(*code, Some(7))));
    corpus.push((
        "submit_answer",
        codec::to_bytes(&BatchSubmitResponse { outcomes: outcomes.clone() }),
    ));
    outcomes = Refusal::ALL.iter().map(refused).collect();
    corpus.push(("submit_answer", codec::to_bytes(&BatchSubmitResponse { outcomes })));
    corpus.push(("submit_answer", codec::to_bytes(&BatchSubmitResponse { outcomes: Vec::new() })));
    {
        use kanjo_http::submission_stream::{Answer, FromNode, Submit, ToNode, append};
        let (mut sent, mut answered) = (Vec::new(), Vec::new());
        let submit = Submit { id: 1, connection: 2, client: b"{}".to_vec(), frames: vec![0; 4] };
        [ToNode::Submit(submit), ToNode::Heartbeat].iter().for_each(|it| append(it, &mut sent));
        let answer = Answer { status: 429, retry_after_s: Some(1), timeline: None, body: vec![1] };
        append(&FromNode::Answer(1, answer), &mut answered);
        append(&FromNode::Closing("stopping".to_owned()), &mut answered);
        corpus.extend([("submission_stream", sent), ("submission_stream", answered)]);
    }
    let (user, hash) = (kanjo_types::UserId([1; 16]), "ab".repeat(32));
    let rights = format!(r#""name":"shop","scopes":["submit","read-own"],"users":["{user}"]"#);
    let fingerprint = format!(r#""fingerprint":{{"key_sha256":"{hash}"}}"#);
    for seed in [
        format!("kanjo_sk_{hash}"),
        format!(r#"{{{rights},"address":"192.0.2.1"}}"#),
        format!(r#"{{"credentials":[{{{rights},{fingerprint},"created_ms":1}}]}}"#),
    ] {
        corpus.push(("api_access", seed.into_bytes()));
    }
}

fn storage(corpus: &mut Corpus) {
    let chain = sample().genesis.chain_id().0.0;
    let faulty = FaultyDisk::new(1);
    let disk: Arc<dyn Disk> = Arc::new(faulty.clone());
    let options = LogOptions { segment_bytes: 64 << 10, first_height: 0 };
    let dir = Path::new("data/log");
    let (mut log, _) = BlockLog::open(disk.clone(), dir, chain, options).expect("opens");
    let mut blocks: Vec<Block> = (0..)
        .zip(&sample().blocks)
        .map(|(height, block)| {
            let header_hash = block.header.hash().0;
            Block { height, header_hash, bytes: encode_block(block) }
        })
        .collect();
    let short = |height| Block { height, header_hash: [8; 32], bytes: vec![1; 3] };
    blocks.extend((2..7).map(short));
    let refs: Vec<BlockRef<'_>> = blocks.iter().map(Block::as_ref).collect();
    for group in [&refs[..1], &refs[1..2], &refs[2..6], &refs[6..]] {
        log.append(group).expect("appends");
    }
    let segment = faulty.get(&dir.join(format!("{:020}.seg", 0))).expect("the first segment");
    let mut rest = &segment[512..];
    while let Ok(header) = FrameHeader::decode(rest) {
        let (frame, behind) = rest.split_at(usize::try_from(header.extent_bytes()).expect("small"));
        corpus.push(("log_frame", frame.to_vec()));
        rest = behind;
    }
    let path = Path::new("data/vote");
    let (mut slots, _) = SlotFile::open(disk, path).expect("opens");
    for length in [0, 20, 700, 4_096, 455, 2_000] {
        slots.write(&vec![7; length]).expect("writes");
        corpus.push(("slot_file", faulty.get(path).expect("the slots")));
    }
}

/// Adds single-record and two-record messages with zeroed authentication tags, and each kind of
/// item.
fn links(corpus: &mut Corpus) {
    let frames = |body: &[u8]| -> Vec<u8> {
        let plain = [&u32::try_from(body.len()).expect("short").to_le_bytes(), body].concat();
        let frame = |piece: &[u8]| {
            let head = frame_head(piece.len() + TAG_LEN).expect("a piece");
            [&head[..], piece, &[0; TAG_LEN]].concat()
        };
        plain.chunks(PLAINTEXT_MAX).flat_map(frame).collect()
    };
    corpus.push(("link_stream", frames(b"")));
    corpus.push(("link_stream", [frames(b"one"), frames(&[2; 300]), frames(b"three")].concat()));
    corpus.push(("link_stream", [frames(&[1; PLAINTEXT_MAX]), frames(b"behind")].concat()));
    let body = bytes::Bytes::from_static(b"body");
    let items = [
        Item::Welcome,
        Item::Request { id: 1, topic: 4, ttl_ms: 500, body: body.clone() },
        Item::Response { id: 1, body: body.clone() },
        Item::refusal(1, "no".to_owned()),
        Item::Message { topic: 4, body },
        Item::Ping(7),
        Item::Pong(7),
    ];
    for item in items {
        let (head, body) = item.into_parts();
        corpus.push(("link_item", [&head[..], &body].concat()));
    }
}

fn put(bytes: &mut [u8], at: usize, value: &[u8]) {
    bytes.iter_mut().skip(at).zip(value).for_each(|(to, from)| *to = *from);
}

/// Recomputes the checksums of a mutated file, so that the code behind them is exercised.
pub fn repair(name: &str, bytes: &mut [u8]) {
    let length = bytes.len();
    if name == "log_frame" && length >= 96 {
        let sectors = u32::from_le_bytes(bytes[36..40].try_into().expect("four"));
        let end = length.min((sectors as usize).saturating_mul(512)).max(96);
        let body = blake3::hash(&bytes[96..end]);
        put(bytes, 64, &body.as_bytes()[..16]);
        let id = blake3::hash(&bytes[..80]);
        put(bytes, 80, &id.as_bytes()[..16]);
    }
    if name == "slot_file" {
        let (sectors, _) = bytes.as_chunks_mut::<512>();
        for sector in sectors.iter_mut().filter(|sector| sector.starts_with(b"KJSL")) {
            let sum = blake3::hash(&sector[..496]);
            put(sector, 496, &sum.as_bytes()[..16]);
        }
    }
}
