//! Measures a sentinel's signing rate with durable records, for single votes and batches of 64. Run
//! with `cargo run --release -p kanjo-integrity --example rate -- [DIRECTORY [TPM]]`.
#![allow(clippy::unwrap_used, clippy::float_arithmetic)]

use kanjo_integrity::attestor::tpm2;
use kanjo_integrity::directory::{self, AttestorSettings, Settings};
use kanjo_integrity::service::{Handle, Options, Service};
use kanjo_integrity::{RemoteSigner, RemoteSignerConfig, Signer, VoteRequest};
use kanjo_transport::keys::TransportKey;
use kanjo_types::Hash;
use kanjo_types::id::ChainId;
use kanjo_types::membership::{MemberKind, NodeCertificate};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

type Running = (RemoteSigner, Handle, JoinHandle<()>);

fn start(home: &Path, tpm: Option<&String>, counter_sync_heights: u64) -> Running {
    let dir = home.join("sentinel");
    let attestor = match tpm.cloned() {
        None => AttestorSettings::Software { dir: "attestor".into() },
        Some(tpm) => AttestorSettings::Tpm2 {
            tpm,
            counter_index: tpm2::COUNTER_INDEX,
            registers: tpm2::REGISTERS,
        },
    };
    let settings =
        Settings { attestor, counter_sync_heights: NonZeroU64::new(counter_sync_heights).unwrap() };
    let info = directory::init(&dir, &settings).unwrap();
    let opened = directory::open(&dir, None).unwrap();
    let node_key = TransportKey::generate().unwrap();
    let socket = home.join("run/sentinel.sock");
    let options = Options {
        socket: socket.clone(),
        node_key: node_key.public(),
        measure_every: Duration::from_secs(60),
    };
    let service = Service::bind(options, opened.signing, opened.channel_key).unwrap();
    let handle = service.handle();
    let thread = std::thread::spawn(|| service.run().unwrap());
    let certificate = NodeCertificate {
        name: "one".to_owned(),
        kind: MemberKind::Executor,
        vote_key: info.vote_key,
        transport_key: node_key.public(),
        address: "127.0.0.1:7000".to_owned(),
        api: "http://127.0.0.1:7001".to_owned(),
        attestor: None,
    };
    let signer = RemoteSigner::connect(RemoteSignerConfig {
        socket,
        sentinel_key: info.channel_key,
        node_key,
        chain: ChainId(Hash([1; 32])),
        certificate,
        tries: 3,
        retry_delay: Duration::from_millis(10),
        timeout: Duration::from_secs(10),
    });
    (signer.unwrap(), handle, thread)
}

fn main() {
    let tpm = std::env::args().nth(2);
    let parent = std::env::args().nth(1).map_or_else(std::env::temp_dir, PathBuf::from);
    for (counter_sync_heights, batch) in [(1, 1), (1, 64), (64, 1), (64, 64)] {
        let home = tempfile::tempdir_in(&parent).unwrap();
        let (mut signer, handle, thread) = start(home.path(), tpm.as_ref(), counter_sync_heights);
        let (mut height, mut latencies) = (0u64, Vec::new());
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_secs(3) {
            let vote = |height| VoteRequest {
                epoch: 0,
                height,
                header: Hash([2; 32]),
                challenge: Hash([3; 32]),
            };
            let requests: Vec<VoteRequest> = (height..height + batch).map(vote).collect();
            let started = Instant::now();
            signer.votes(0, &requests).unwrap();
            latencies.push(started.elapsed());
            height += batch;
        }
        drop(signer);
        handle.stop();
        thread.join().unwrap();
        let rate = height as f64 / latencies.iter().sum::<Duration>().as_secs_f64();
        latencies.sort_unstable();
        let percentile =
            |per_mille: usize| latencies.get(latencies.len() * per_mille / 1_000).copied();
        println!(
            "durable every {counter_sync_heights:>2} heights, batch {batch:>2}: \
            {rate:>9.0} votes/s; \
             a batch takes p50 {:?}, p99 {:?}",
            percentile(500).unwrap_or_default(),
            percentile(990).unwrap_or_default(),
        );
    }
}
