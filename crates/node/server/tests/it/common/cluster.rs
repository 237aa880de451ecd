//! A harness for in-process clusters.

use super::*;
use kanjo_api::cluster::NodeView;
use kanjo_integrity::client::{LocalParts, LocalSigner, Signer, SignerError};
use kanjo_integrity::rules::{ProposalRequest, VoteRequest};
use kanjo_integrity::signing::Status;
use kanjo_node::MemberOptions;
use kanjo_node::clock::SystemClock;
use kanjo_node::member::{
    Environment, MemberError, OperatorError, OperatorRequest, Supervisor, request,
};
use kanjo_store::disk::{DiskFile, DiskLock};
use kanjo_store::slots::SlotFile;
use kanjo_transport::keys::TransportKey;
use kanjo_types::Hash;
use kanjo_types::block::Vote;
use kanjo_types::genesis::VoterEndpoint;
use kanjo_types::membership::{
    Attestor, MemberKind, MemberStatus, MembershipChange, Notice, NoticeSignature,
};
use kanjo_types::outcome::Refusal;
use std::num::NonZeroU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

const ATTESTOR_SEED: [u8; 32] = [9; 32];

/// Returns the software attestor of the test sentinels.
fn attestor() -> Attestor {
    let key = SecretKey::from_seed(KeyKind::Ed25519, ATTESTOR_SEED).expect("a key").public();
    let PublicKey::Ed25519(key) = key else { unreachable!("an Ed25519 key") };
    Attestor::Software { key }
}

/// The real disk with a switch that makes it full. Preallocated space can still be written.
struct SmallDisk {
    segment_delay: Duration,
    is_full: Arc<AtomicBool>,
    is_log_hung: Arc<AtomicBool>,
    renames_left: AtomicU64,
}

/// A file whose syncs block while a switch is on.
struct HangingFile(Arc<dyn DiskFile>, Arc<AtomicBool>);

impl DiskFile for HangingFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> std::io::Result<usize> {
        self.0.read_at(buf, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> std::io::Result<usize> {
        self.0.write_at(data, offset)
    }

    fn sync_data(&self) -> std::io::Result<()> {
        while self.1.load(Ordering::Acquire) {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.0.sync_data()
    }

    fn byte_len(&self) -> std::io::Result<u64> {
        self.0.byte_len()
    }
}

impl Disk for SmallDisk {
    fn create(&self, path: &Path) -> std::io::Result<Arc<dyn DiskFile>> {
        if self.is_full.load(Ordering::Acquire) {
            return Err(std::io::Error::from(std::io::ErrorKind::StorageFull));
        }
        if path.parent().is_some_and(|dir| dir.ends_with("log")) {
            std::thread::sleep(self.segment_delay);
            return Ok(Arc::new(HangingFile(RealDisk.create(path)?, self.is_log_hung.clone())));
        }
        RealDisk.create(path)
    }

    fn open(&self, path: &Path) -> std::io::Result<Arc<dyn DiskFile>> {
        RealDisk.open(path)
    }

    fn list(&self, dir: &Path) -> std::io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn create_dir_all(&self, dir: &Path) -> std::io::Result<()> {
        RealDisk.create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> std::io::Result<()> {
        let spend = |left: u64| left.checked_sub(1);
        let spent = self.renames_left.try_update(Ordering::AcqRel, Ordering::Acquire, spend);
        spent.map_err(|_| std::io::Error::other("the machine has crashed"))?;
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> std::io::Result<()> {
        RealDisk.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> std::io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> std::io::Result<Box<dyn DiskLock>> {
        RealDisk.lock(path)
    }
}

/// A member under test.
pub struct Member {
    /// Whether its disk refuses to create files.
    pub is_full: Arc<AtomicBool>,
    /// Whether the syncs of the log segments that it has created block.
    pub is_log_hung: Arc<AtomicBool>,
    /// Extra time to create each log segment, from its next start on.
    pub segment_delay: Duration,
    pub dir: PathBuf,
    pub vote_seed: [u8; 32],
    pub link: TransportKey,
    pub api: SocketAddr,
    pub node: Option<RunningNode>,
    supervisor: Option<Supervisor>,
    /// Whether its sentinel is unreachable.
    pub is_sentinel_offline: Arc<AtomicBool>,
}

/// A sentinel that can be made unreachable.
struct FlakySigner {
    signer: LocalSigner,
    is_sentinel_offline: Arc<AtomicBool>,
}

impl FlakySigner {
    fn available(&mut self) -> Result<&mut LocalSigner, SignerError> {
        if self.is_sentinel_offline.load(Ordering::Acquire) {
            return Err(SignerError::Unreachable {
                tries: 1,
                last: "the sentinel is offline".to_owned(),
            });
        }
        Ok(&mut self.signer)
    }
}

impl Signer for FlakySigner {
    fn proposals(&mut self, requests: &[ProposalRequest]) -> Result<Vec<[u8; 64]>, SignerError> {
        self.available()?.proposals(requests)
    }

    fn votes(&mut self, member: u16, requests: &[VoteRequest]) -> Result<Vec<Vote>, SignerError> {
        self.available()?.votes(member, requests)
    }

    fn notice(
        &mut self,
        member: u16,
        epoch: u64,
        notice: &Notice,
    ) -> Result<NoticeSignature, SignerError> {
        self.available()?.notice(member, epoch, notice)
    }

    fn enter_epoch(&mut self, epoch: u64) -> Result<(), SignerError> {
        self.available()?.enter_epoch(epoch)
    }

    fn evidence(&mut self, nonce: &[u8]) -> Result<Vec<u8>, SignerError> {
        self.available()?.evidence(nonce)
    }

    fn status(&mut self) -> Result<Status, SignerError> {
        self.available()?.status()
    }

    fn measurement(&self) -> Hash {
        self.signer.measurement()
    }

    fn vote_key(&self) -> [u8; 32] {
        self.signer.vote_key()
    }
}

/// Opens the in-process sentinel of voter `n`, whose data directory is `dir`.
fn open_signer(dir: &Path, vote_seed: [u8; 32], genesis: &Genesis, n: usize) -> LocalSigner {
    let dir = dir.join("sentinel");
    std::fs::create_dir_all(&dir).expect("a directory");
    let slot = |name: &str| {
        let (file, value) = SlotFile::open(Arc::new(RealDisk), &dir.join(name)).expect("a slot");
        (Box::new(file) as Box<dyn kanjo_integrity::double_sign_guard::RecordStore>, value)
    };
    let parts = LocalParts {
        vote_seed,
        attestor_seed: ATTESTOR_SEED,
        guard: slot("guard"),
        counter: slot("counter"),
        unsynced: None,
        counter_sync_heights: NonZeroU64::new(64).expect("not zero"),
    };
    let certificate = genesis.voters[n].certificate();
    LocalSigner::open(parts, genesis.chain_id(), &certificate, Hash([3; 32])).expect("a signer")
}

/// The system's clocks, ahead by a number of milliseconds.
#[derive(Default)]
pub struct ShiftedClock(AtomicU64);

impl Clock for ShiftedClock {
    fn read(&self) -> Reading {
        let (now, shift_ms) = (SystemClock.read(), self.0.load(Ordering::Relaxed));
        Reading { wall_ms: now.wall_ms + shift_ms, monotonic_ms: now.monotonic_ms + shift_ms }
    }

    fn boot_id(&self) -> Option<String> {
        SystemClock.boot_id()
    }
}

/// A timeout that starts again whenever the slowest member advances towards the height that the
/// cluster had at first. How long a catch-up takes depends on the machine.
struct StallTimer {
    limit: Duration,
    since: Instant,
    reached: u64,
    target: Option<u64>,
}

impl StallTimer {
    fn new(limit: Duration) -> Self {
        Self { limit, since: Instant::now(), reached: 0, target: None }
    }

    fn has_expired(&mut self, cluster: &Cluster) -> bool {
        let heights = || cluster.members.iter().flat_map(|it| &it.node).map(RunningNode::height);
        let target = *self.target.get_or_insert(heights().max().unwrap_or(0));
        let reached = heights().fold(target, u64::min);
        if reached > self.reached {
            (self.reached, self.since) = (reached, Instant::now());
        }
        self.since.elapsed() > self.limit
    }
}

/// A cluster under test.
pub struct Cluster {
    /// The clock of all members.
    pub clock: Arc<ShiftedClock>,
    /// Changes the configuration of each member that starts.
    pub configure: fn(&mut Config),
    pub temp_dir: tempfile::TempDir,
    pub genesis: Genesis,
    pub members: Vec<Member>,
    pub users: Vec<UserId>,
    pub wallets: Vec<WalletId>,
    pub options: MemberOptions,
    pub sponsor: Option<kanjo_node::Sponsor>,
}

impl Cluster {
    pub fn new(executors: usize, witnesses: usize, accounts: u64) -> Self {
        Self::with(executors, witnesses, accounts, |_| {})
    }

    /// Creates a cluster whose genesis is first modified by `change`.
    pub fn with(
        executors: usize,
        witnesses: usize,
        accounts: u64,
        change: impl FnOnce(&mut Genesis),
    ) -> Self {
        kanjo_runtime::logging::init("warn", kanjo_runtime::logging::Format::Text)
            .expect("valid log settings");
        let temp_dir = tempfile::tempdir().expect("a directory");
        let mut genesis = genesis("Test cluster", accounts, VOTE_SECRET);
        genesis.voters.clear();
        let mut members = Vec::new();
        for n in 0..executors + witnesses {
            let vote_seed = [n as u8 + 1; 32];
            let vote = SecretKey::from_seed(KeyKind::Ed25519, vote_seed).expect("a key").public();
            let PublicKey::Ed25519(key) = vote else { unreachable!("an Ed25519 key") };
            let link = TransportKey::generate().expect("a key");
            let api = SocketAddr::from(([127, 0, 0, 1], kanjo_testing::free_port()));
            genesis.voters.push(Voter {
                name: format!("node-{}", n + 1),
                key,
                kind: if n < executors { MemberKind::Executor } else { MemberKind::Witness },
                endpoint: Some(VoterEndpoint {
                    key: link.public(),
                    address: format!("127.0.0.1:{}", kanjo_testing::free_port()),
                    api: format!("http://{api}"),
                    attestor: Some(attestor()),
                }),
            });
            let dir = temp_dir.path().join(format!("node-{}", n + 1));
            let node = None;
            let supervisor = None;
            let is_sentinel_offline = Arc::default();
            let is_full = Arc::default();
            members.push(Member {
                is_full,
                is_log_hung: Arc::default(),
                segment_delay: Duration::ZERO,
                dir,
                vote_seed,
                link,
                api,
                node,
                supervisor,
                is_sentinel_offline,
            });
        }
        genesis.cluster.governors = vec!["u0".to_owned()];
        genesis.cluster.threshold = 1;
        change(&mut genesis);
        for member in &members {
            kanjo_node::persist::data::create_member(&member.dir, &genesis, &member.link)
                .expect("made");
        }
        let name = |n: u64| format!("u{n}");
        Self {
            users: (0..accounts).filter_map(|n| genesis.user_id(&name(n))).collect(),
            wallets: (0..accounts).filter_map(|n| genesis.wallet_id(&name(n), 0)).collect(),
            temp_dir,
            sponsor: None,
            clock: Arc::default(),
            configure: |_| {},
            genesis,
            members,
            options: MemberOptions { eject_after: Duration::from_secs(2), ..Default::default() },
        }
    }

    pub fn signer(&self, n: usize) -> LocalSigner {
        let member = &self.members[n];
        open_signer(&member.dir, member.vote_seed, &self.genesis, n)
    }

    pub fn start(&mut self, n: usize) {
        self.try_start(n, u64::MAX).expect("the member starts");
    }

    /// Starts member `n` on a disk that fails every rename after the first `renames`.
    pub fn try_start(&mut self, n: usize, renames: u64) -> Result<(), MemberError> {
        let member = &mut self.members[n];
        let dir = member.dir.clone();
        let vote_seed = member.vote_seed;
        let api = member.api;
        let genesis = self.genesis.clone();
        let offline = member.is_sentinel_offline.clone();
        let has_started = Arc::<AtomicBool>::default();
        let is_restart = has_started.clone();
        // The supervisor calls this before each start, so after a rollback while the node is down.
        let signer = move || {
            if is_restart.load(Ordering::Acquire) {
                let connected = std::net::TcpStream::connect(api);
                assert!(connected.is_ok(), "connections are not refused during a rollback");
            }
            let signer = open_signer(&dir, vote_seed, &genesis, n);
            let signer = FlakySigner { signer, is_sentinel_offline: offline.clone() };
            Ok(Box::new(signer) as Box<dyn Signer>)
        };
        let mut config = Config::new(&member.dir);
        config.listen = member.api;
        config.block_interval_ms = 2;
        config.segment_bytes = 256 << 10;
        (config.cache_bytes, config.flush_interval_s) = (CACHE_BYTES, 1);
        config.verify_threads = 1;
        config.sponsor = self.sponsor.clone();
        (self.configure)(&mut config);
        let segment_delay = member.segment_delay;
        let is_full = member.is_full.clone();
        let disk = SmallDisk {
            segment_delay,
            is_full,
            is_log_hung: member.is_log_hung.clone(),
            renames_left: renames.into(),
        };
        let environment = Environment {
            signer: Box::new(signer),
            disk: Arc::new(disk),
            clock: self.clock.clone(),
            contact: None,
        };
        let supervisor = Supervisor::new(config, self.options.clone(), environment);
        member.node = Some(member.supervisor.insert(supervisor).start()?);
        has_started.store(true, Ordering::Release);
        Ok(())
    }

    /// Starts all members, and founds the cluster unless it has run before.
    pub fn start_all(&mut self) {
        (0..self.members.len()).for_each(|n| self.start(n));
        self.found();
    }

    /// Founds the cluster, whose members must all run, unless it has run before.
    pub fn found(&mut self) {
        let founded =
            request(&self.members[0].dir, OperatorRequest::Found, Duration::from_secs(60));
        assert!(matches!(founded, Ok(_) | Err(OperatorError::Refused(_))), "{founded:?}");
    }

    /// Restarts the members that need a rollback, and panics if one has failed.
    pub fn supervise(&mut self) {
        for (n, member) in (1..).zip(&mut self.members) {
            if let (Some(supervisor), Some(node)) = (&mut member.supervisor, member.node.take()) {
                let node = supervisor.restart_if_needed(node);
                member.node = Some(node.unwrap_or_else(|error| panic!("node-{n}: {error}")));
            }
        }
    }

    pub fn client(&self, n: usize) -> Client {
        Client::new(&format!("http://{}", self.members[n].api)).expect("a client")
    }

    /// Waits for a leader that accepts payments, and returns it.
    pub fn wait_leader(&mut self) -> usize {
        let deadline = Instant::now() + Duration::from_secs(20);
        while Instant::now() < deadline {
            self.supervise();
            for n in 0..self.members.len() {
                // Followers forward payments, so also check that it leads.
                if self.members[n].node.is_some()
                    && self.leads(n)
                    && self.try_pay(n, 0, 1, 1) == Some(ResultCode::Ok)
                {
                    return n;
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        panic!("no leader in 20 seconds");
    }

    /// Returns whether member `n` reports itself as the leader.
    pub fn leads(&self, n: usize) -> bool {
        self.client(n).cluster().is_ok_and(|status| status.leader == Some(status.member))
    }

    pub fn now_ms(&self) -> u64 {
        self.clock.read().wall_ms
    }

    /// Advances all clocks. The members take that for a suspension, and refuse reads until they
    /// have heard from the leader, so this waits until they are ready again.
    pub fn advance_clock(&mut self, by_ms: u64) {
        self.clock.0.fetch_add(by_ms, Ordering::Relaxed);
        let mut timer = StallTimer::new(Duration::from_secs(120));
        for n in self.running() {
            loop {
                self.supervise();
                let probe = get(self.members[n].api, "/health/ready");
                if probe.status == 200 {
                    break;
                }
                assert!(!timer.has_expired(self), "member {n} is not ready: {}", probe.text());
                std::thread::sleep(Duration::from_millis(50));
            }
        }
    }

    pub fn draft(&self, author: usize) -> TransactionBuilder {
        TransactionBuilder::new(self.genesis.chain_id(), self.users[author]).at(self.now_ms())
    }

    pub fn transaction(&self, from: usize, to: usize, amount: u128) -> SignedTransaction {
        let draft = self.draft(from);
        let operation = transfer(self.wallets[from], self.wallets[to], amount);
        draft.operations(vec![operation]).sign(&key(from as u64)).expect("a transaction")
    }

    pub fn try_pay(&self, at: usize, from: usize, to: usize, amount: u128) -> Option<ResultCode> {
        self.record(at, &self.transaction(from, to, amount))
    }

    pub fn record(&self, at: usize, signed: &SignedTransaction) -> Option<ResultCode> {
        match self.client(at).submit(signed) {
            Ok(SubmitOutcome::Recorded { result, .. }) => Some(result),
            _ => None,
        }
    }

    pub fn pay(&mut self, at: usize, from: usize, to: usize, amount: u128) -> ResultCode {
        self.try_pay(at, from, to, amount).expect("the payment is recorded")
    }

    /// Sends payments round-robin and asserts that each succeeds.
    pub fn pay_rounds(&mut self, at: usize, rounds: usize) {
        for round in 0..rounds {
            assert_eq!(self.pay(at, round % 4, (round + 1) % 4, 5), ResultCode::Ok);
        }
    }

    pub fn balances(&self, at: usize) -> Vec<u128> {
        let client = self.client(at);
        self.wallets.iter().map(|wallet| balance(&client, *wallet, VSM)).collect()
    }

    /// Has the governor change the membership through member `at`. The leader refuses that until it
    /// knows that enough voters are up, which can be after the first payment.
    pub fn change_membership(&self, at: usize, change: MembershipChange) {
        let operation = kanjo_types::Operation::ChangeMembership { change };
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let signed = self.draft(0).operation(operation.clone()).sign(&key(0));
            match self.client(at).submit_for_outcome(&signed.expect("a transaction")) {
                Ok(SubmitOutcome::Recorded { result: ResultCode::Ok, .. }) => return,
                // A member's notice can be in the same block.
                Ok(
                    SubmitOutcome::Refused { refusal: Refusal::TooFewVoters, .. }
                    | SubmitOutcome::Recorded { result: ResultCode::MembershipChanged, .. },
                ) if Instant::now() < deadline => {}
                other => panic!("the membership was not changed: {other:?}"),
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Has the governor set the quorum floor through member `at`, and waits until all know it.
    pub fn set_floor(&mut self, at: usize, floor: Option<kanjo_types::quorum::Quorum>) {
        self.change_membership(at, MembershipChange::SetFloor { floor, reason: "test".to_owned() });
        self.assert_agree(Duration::from_secs(20));
    }

    /// Performs a planned shutdown of member `n`.
    pub fn leave_and_stop(&mut self, n: usize) {
        self.members[n]
            .node
            .as_ref()
            .expect("running")
            .leave()
            .expect("the leave notice is accepted");
        self.stop(n);
    }

    /// Waits until every running member has `voters` voters in both its ledger and Raft. Until
    /// then, a failure could break the old quorum.
    pub fn wait_voters(&mut self, voters: usize) {
        let mut timer = StallTimer::new(Duration::from_secs(40));
        loop {
            self.supervise();
            let views: Vec<_> = self.running().iter().map(|n| self.voters(*n)).collect();
            let is_settled = |(ledger, raft_voters): &(Vec<u16>, Vec<Vec<u16>>)| {
                ledger.len() == voters && raft_voters.as_slice() == [ledger.clone()]
            };
            if views.iter().all(is_settled) {
                return;
            }
            assert!(!timer.has_expired(self), "voters: {views:?}, not {voters}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Returns the voters according to a member's ledger and its Raft configuration.
    fn voters(&self, n: usize) -> (Vec<u16>, Vec<Vec<u16>>) {
        let Ok(status) = self.client(n).cluster() else { return Default::default() };
        let is_voter = |node: &&NodeView| node.status == MemberStatus::Voting;
        let voters = status.nodes.iter().filter(is_voter).map(|node| node.number);
        (voters.collect(), status.raft_voters)
    }

    pub fn running(&self) -> Vec<usize> {
        (0..self.members.len()).filter(|n| self.members[*n].node.is_some()).collect()
    }

    /// Asserts that all running members converge on the same height and header.
    pub fn assert_agree(&mut self, stall_max: Duration) {
        let mut timer = StallTimer::new(stall_max);
        loop {
            self.supervise();
            let tips: Vec<_> = self.running().iter().map(|n| self.tip(*n)).collect();
            if tips.windows(2).all(|pair| pair[0] == pair[1]) {
                return;
            }
            assert!(!timer.has_expired(self), "the members differ: {tips:?}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    pub fn tip(&self, n: usize) -> (u64, Hash) {
        let status = self.client(n).status().expect("a status");
        (status.height, status.header_hash)
    }

    pub fn stop(&mut self, n: usize) {
        self.members[n].node.take().expect("running").stop().expect("stops cleanly");
    }

    /// Asserts that every stopped member passes the audit. Returns their last heights and headers.
    pub fn audited_tips(&self) -> Vec<(Option<u64>, Option<Hash>)> {
        let audited = |member: &Member| {
            let report = audit::verify(&member.dir, &mut |_| {}).expect("audited");
            assert!(report.ok, "the audit found {:?}", report.first_error);
            assert!(report.transactions > 0);
            (report.height, report.header_hash)
        };
        self.members.iter().map(audited).collect()
    }

    /// Asserts that every stopped member passes the audit, with the same last header.
    pub fn assert_audits_clean(&self) {
        let tips = self.audited_tips();
        assert!(tips.windows(2).all(|pair| pair[0] == pair[1]), "{tips:?}");
    }

    /// Stops all members, the leader last. Otherwise a new leader would be elected at once, and its
    /// first entry would be missing on the members already stopped.
    pub fn stop_all(&mut self) {
        let mut running = self.running();
        running.sort_by_cached_key(|n| self.leads(*n));
        for n in running {
            self.stop(n);
        }
    }
}
