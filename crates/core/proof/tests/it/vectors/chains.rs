//! Proofs across membership changes, and long-range forgeries: a former voter certifies an invented
//! membership, whose keys then certify an invented balance.

use super::{ACCEPTED, Vectors};
use crate::common::*;
use kanjo_proof::proof::{BlockProof, MembershipProof, Proof};
use kanjo_proof::{HistoryLink, ProofFile, SignedHeader, TrustPolicy, TrustedHeader};
use kanjo_types::genesis::GenesisUser;
use kanjo_types::governors::{GOVERNOR_KEY_FIRST, recovery_digest};
use kanjo_types::membership::{MemberKind, MemberStatus};
use kanjo_types::quorum::{FinalityMode, Quorum};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::signature::{KeyKind, SecretKey};
use kanjo_types::{Access, Genesis, Hash, Membership, Record, Vote, WalletId};

const TRUE_BALANCE: u128 = 5;
const FORGED_BALANCE: u128 = 999_000_000_000_000;
/// In [`lowered`], the epoch in which member 0 is the only voter.
const LONE_EPOCH: usize = 3;
/// In [`restored`], the height that the verifier trusts.
const TRUSTED: usize = 7;

/// A ledger with the proofs of its memberships.
struct History {
    ledger: Ledger,
    memberships: Vec<MembershipProof>,
}

impl History {
    fn new(genesis: Genesis) -> Self {
        let chain = genesis.chain_id().0;
        let ledger = Ledger::with_genesis(genesis, vec![wallet(1, chain)]);
        Self { ledger, memberships: Vec::new() }
    }

    /// Appends a block that creates the next membership.
    fn change(mut self, change: impl Fn(&mut Membership)) -> Self {
        let (height, mut next) = (self.ledger.blocks.len(), self.ledger.membership.clone());
        (next.epoch, next.height) = (next.epoch + 1, height as u64);
        change(&mut next);
        self.ledger.block(&[&|transaction| {
            let links = Links { version: 1, previous: Hash::ZERO, transaction };
            vec![Record::Membership(Box::new(Membership { links, ..next.clone() }))]
        }]);
        let Proof::Version(proof) = self.ledger.version(height, 0, 0, false) else { panic!() };
        self.memberships.extend(MembershipProof::from_version_proof(proof));
        self
    }

    fn status(self, member: usize, status: MemberStatus) -> Self {
        self.change(|next| next.members[member].status = status)
    }

    /// Appends a block that sets the wallet's balance.
    fn holds(mut self, amount: u128) -> Self {
        self.ledger.block(&[&|hash| vec![balance(1, 1, amount, hash)]]);
        self
    }

    /// Replaces all voters by three whose keys the forger has, under the floor of the genesis.
    fn invent_voters(self) -> Self {
        let invented = Membership::from_genesis(&genesis(6)).members.split_off(3);
        let rules = Membership::from_genesis(&self.ledger.genesis).rules;
        self.change(|next| {
            next.members.iter_mut().for_each(|member| member.status = MemberStatus::Removed);
            next.members.extend(invented.clone());
            next.rules = rules;
        })
    }

    /// Keeps only the votes of `voters` in the certificate of the latest membership change.
    fn signed_by(mut self, voters: &[u16]) -> Self {
        let votes = &mut self.memberships.last_mut().expect("a change").at.certificate.votes;
        votes.retain(|vote| voters.contains(&vote.voter));
        self
    }

    fn file_of(&self, proof: Proof) -> ProofFile {
        ProofFile::new(self.ledger.chain, proof).with_memberships(self.memberships.clone())
    }

    fn file(&self) -> ProofFile {
        self.file_of(self.ledger.wallet(WalletId(spread(1))))
    }

    /// Links `file` to this history's header at `height`.
    fn link(&self, mut file: ProofFile, height: usize) -> ProofFile {
        for (from, to) in file.links_needed(height as u64) {
            let Proof::Extends(proof) = self.ledger.extends(from as usize, to as usize) else {
                panic!("an extension")
            };
            file.history_links.push(HistoryLink::from(proof));
        }
        file
    }

    fn add_to(&self, all: &mut Vectors, name: &str, policy: &TrustPolicy, verdict: &str) {
        all.add(name, &self.ledger.genesis, &self.file(), policy, verdict);
    }
}

/// Governors lower the floor to one signer, and two of the three members leave.
fn lowered() -> History {
    History::new(genesis(3))
        .change(|next| (next.rules.floor, next.rules.base) = (Quorum::ONE, None))
        .status(1, MemberStatus::Left)
        .status(2, MemberStatus::Left)
}

/// The two rejoin, and governors remove the third and restore the floor.
fn restored() -> History {
    let rules = Membership::from_genesis(&genesis(3)).rules;
    let rejoined = lowered().status(1, MemberStatus::Voting).status(2, MemberStatus::Voting);
    let removed = rejoined.change(|next| {
        (next.members[0].status, next.rules) = (MemberStatus::Removed, rules);
    });
    removed.holds(TRUE_BALANCE)
}

fn at_least(signers: u16, executors: Option<u16>) -> TrustPolicy {
    TrustPolicy { min_signers: Some(signers), min_executors: executors, ..TrustPolicy::default() }
}

pub(super) fn add(all: &mut Vectors) {
    successions(all);
    lone_voter(all);
    trusted_header(all);
    executors(all);
    recoveries(all);
    second_protocol(all);
}

/// A genesis of version 9 starts at protocol version 2, which the membership of epoch 0 holds.
fn second_protocol(all: &mut Vectors) {
    let policy = &TrustPolicy::default();
    let history = History::new(Genesis { version: 9, ..genesis(3) }).holds(TRUE_BALANCE);
    history.add_to(all, "a ledger that starts at protocol version 2", policy, ACCEPTED);
    let activated = History::new(genesis(3)).change(|next| {
        next.members.iter_mut().for_each(|member| member.protocol = 2);
        next.protocol = 2;
    });
    let name = "a ledger that has activated protocol version 2";
    activated.holds(TRUE_BALANCE).add_to(all, name, policy, ACCEPTED);
}

/// Returns the header at `height` with a recovery certificate. Each vote is a key's number among
/// the governors' keys, and the seed of the key that signs.
fn by_governors(history: &History, height: usize, votes: &[(u16, u8)]) -> SignedHeader {
    let mut signed = history.ledger.blocks[height].signed.clone();
    let digest = recovery_digest(signed.certificate.epoch, height as u64, &signed.header.hash());
    let vote = |(number, seed): &(u16, u8)| Vote {
        voter: GOVERNOR_KEY_FIRST + number,
        answer: Hash::ZERO,
        signature: key(*seed).sign(&digest),
    };
    signed.certificate.votes = votes.iter().map(vote).collect();
    signed
}

/// Two of three governors must sign: `ann` (key 0), `bob` (key 1, or 2 which is P-256), and `cy`,
/// who needs both of keys 3 and 4. Returns the seeds of the keys too.
fn governed(name: &str) -> (Genesis, [u8; 5]) {
    let mut genesis = Genesis { name: name.to_owned(), ..genesis(3) };
    let p256 = SecretKey::from_seed(KeyKind::P256, [9; 32]).expect("a key").public();
    let mut shared = [3, 4];
    shared.sort_by_key(|seed| key(*seed).public());
    let bob = Access::new(1, vec![key(2).public(), p256]);
    let cy = Access::new(2, shared.map(|seed| key(seed).public()).to_vec());
    for (name, access) in [("bob", bob), ("cy", cy)] {
        genesis.users.push(GenesisUser { name: name.to_owned(), access: access.expect("keys") });
    }
    genesis.cluster.governors = ["ann", "bob", "cy"].map(str::to_owned).to_vec();
    genesis.cluster.threshold = 2;
    (genesis, [1, 2, 9, shared[0], shared[1]])
}

fn recoveries(all: &mut Vectors) {
    let (policy, (genesis, seeds)) = (&TrustPolicy::default(), governed("governed"));
    let votes = |keys: &[u16]| keys.iter().map(|it| (*it, seeds[*it as usize])).collect::<Vec<_>>();
    let recovered = |genesis: &Genesis, votes: &[(u16, u8)]| {
        let mut history = History::new(genesis.clone()).holds(1).invent_voters();
        history.memberships[0].at = by_governors(&history, 2, votes);
        history.holds(TRUE_BALANCE)
    };
    for (name, votes, verdict) in [
        ("two governors sign a recovery", votes(&[0, 1]), ACCEPTED),
        ("a governor with two keys signs a recovery", votes(&[0, 3, 4]), ACCEPTED),
        ("one governor signs a recovery", votes(&[1]), "not_enough_governors"),
        ("a governor signs with one of two keys", votes(&[0, 3]), "not_enough_governors"),
        ("a governor signs twice", votes(&[0, 0]), "vote_order"),
        ("a governor's key is not Ed25519", votes(&[0, 2]), "unknown_governor"),
        ("a key after the governors' keys", vec![(0, 1), (5, 5)], "unknown_governor"),
        ("a stranger signs for a governor", vec![(0, 1), (1, 5)], "bad_vote"),
    ] {
        recovered(&genesis, &votes).add_to(all, name, policy, verdict);
    }
    let both = votes(&[0, 1]);
    let ungoverned = recovered(&self::genesis(3), &both[..1]);
    ungoverned.add_to(all, "a recovery of a ledger without governors", policy, "unknown_governor");
    let mut lax = genesis.clone();
    lax.cluster.threshold = 1;
    let alone = recovered(&lax, &both[..1]);
    alone.add_to(all, "a recovery by fewer governors than the floor", policy, "weak_link");
    alone.add_to(all, "a recovery by one governor, if allowed", &at_least(1, None), ACCEPTED);
    let history = recovered(&genesis, &both);
    history.add_to(all, "a recovery at the verifier's minimum", &at_least(2, None), ACCEPTED);
    history.add_to(all, "a recovery below the verifier's minimum", &at_least(3, None), "weak_link");
    let mut add = |name, verdict, change: &dyn Fn(&mut ProofFile)| {
        let mut file = history.file();
        change(&mut file);
        all.add(name, &genesis, &file, policy, verdict);
    };
    let block = |at| Proof::Block(BlockProof { at, within: None });
    add("a block that governors certified", ACCEPTED, &|file| {
        file.proof = block(by_governors(&history, 1, &both));
    });
    add("a recovery of another height", "bad_vote", &|file| {
        file.memberships[0].at.certificate = by_governors(&history, 1, &both).certificate;
    });
    add("a recovery of another ledger", "bad_vote", &|file| {
        let other = recovered(&governed("other").0, &both);
        file.memberships[0].at.certificate = other.memberships[0].at.certificate.clone();
    });
    add("a governor's vote with an answer", "bad_vote", &|file| {
        file.memberships[0].at.certificate.votes[0].answer = Hash([1; 32]);
    });
    add("a voter and a governor sign together", "unknown_voter", &|file| {
        let voters = &history.ledger.blocks[2].signed.certificate.votes;
        file.memberships[0].at.certificate.votes[0] = voters[0];
    });
    add("the lost voters sign after a recovery", "wrong_epoch", &|file| {
        file.proof = block(sign(history.ledger.blocks[3].signed.header.clone(), 0, &[1, 2]));
    });
}

fn successions(all: &mut Vectors) {
    let policy = &TrustPolicy::default();
    let left = || History::new(genesis(3)).status(1, MemberStatus::Left);
    let history = left().status(1, MemberStatus::Voting).holds(TRUE_BALANCE);
    history.add_to(all, "a member leaves and rejoins", policy, ACCEPTED);
    history.add_to(all, "a link below the verifier's minimum", &at_least(3, None), "weak_link");
    let mut add = |name, verdict, change: &dyn Fn(&mut ProofFile)| {
        let mut file = history.file();
        change(&mut file);
        all.add(name, &history.ledger.genesis, &file, policy, verdict);
    };
    add("omitted membership", "unknown_epoch", &|file| drop(file.memberships.remove(0)));
    add("changed membership", "merkle_path", &|file| {
        file.memberships[0].membership.rules.floor = Quorum::ONE;
    });
    let signed = |height: usize, epoch, voters: &[u16]| {
        let at = sign(history.ledger.blocks[height].signed.header.clone(), epoch, voters);
        Proof::Block(BlockProof { at, within: None })
    };
    add("former voters sign a later block", "wrong_epoch", &|f| f.proof = signed(3, 0, &[0, 1]));
    add("later voters sign an old block", "wrong_epoch", &|f| f.proof = signed(1, 2, &[0, 1]));
    add("vote of a member that left", "unknown_voter", &|f| f.proof = signed(2, 1, &[0, 1]));
    type Change = fn(&mut Membership);
    let changes: [(&str, &str, Change); 5] = [
        ("skipped epoch", "not_next_epoch", |next| next.epoch += 1),
        ("backdated membership", "value_mismatch", |next| next.height -= 1),
        ("replaced vote key", "broken_succession", |next| {
            next.members[1].certificate.vote_key = genesis(4).voters[3].key;
        }),
        ("dropped member", "broken_succession", |next| drop(next.members.pop())),
        ("changed finality", "broken_succession", |next| {
            next.rules.finality = FinalityMode::Byzantine;
        }),
    ];
    for (name, verdict, change) in changes {
        left().change(change).add_to(all, name, policy, verdict);
    }
    let alone = left().invent_voters().signed_by(&[0]).holds(FORGED_BALANCE);
    alone.add_to(
        all,
        "one of two voters invents a membership",
        &at_least(1, None),
        "not_enough_votes",
    );
}

fn lone_voter(all: &mut Vectors) {
    let (policy, opted_in) = (&TrustPolicy::default(), &at_least(1, None));
    let (genuine, forged) = (restored(), lowered().invent_voters().holds(FORGED_BALANCE));
    genuine.add_to(all, "true balance after a lone voter", policy, "weak_link");
    genuine.add_to(all, "true balance after a lone voter, opted in", opted_in, ACCEPTED);
    forged.add_to(all, "the lone voter invents a balance", policy, "weak_link");
    forged.add_to(all, "the lone voter invents a balance, opted in", opted_in, ACCEPTED);
    let direct = lowered().holds(FORGED_BALANCE);
    direct.add_to(all, "the lone voter signs a balance itself", policy, "weak_link");
    let unused = History::new(genesis(3)).change(|next| next.rules.floor = Quorum::ONE);
    unused.holds(TRUE_BALANCE).add_to(all, "a lowered floor that was never used", policy, ACCEPTED);
}

fn trusted_header(all: &mut Vectors) {
    let genuine = restored().holds(6).status(1, MemberStatus::Voting).holds(7);
    let (genesis, ledger) = (&genuine.ledger.genesis, &genuine.ledger);
    let trusting = |height: usize, base: TrustPolicy| {
        let hash = ledger.blocks[height].signed.header.hash();
        let trusted_header = Some(TrustedHeader { hash, height: Some(height as u64) });
        TrustPolicy { trusted_header, ..base }
    };
    let policy = &trusting(TRUSTED, TrustPolicy::default());
    let mut add = |name, file, policy, verdict| all.add(name, genesis, &file, policy, verdict);
    let old = || genuine.file_of(ledger.transaction_proof(LONE_EPOCH + 1, 0));
    add("at the trusted header", restored().file(), policy, ACCEPTED);
    add("above the trusted header", genuine.link(genuine.file(), TRUSTED), policy, ACCEPTED);
    add(
        "a lone voter's block below the trusted header",
        genuine.link(old(), TRUSTED),
        policy,
        ACCEPTED,
    );
    add("above the trusted header, without a link", genuine.file(), policy, "not_linked");
    add("below the trusted header, without a link", old(), policy, "not_linked");
    let early = trusting(2, TrustPolicy::default());
    add(
        "a weak link above the trusted header",
        genuine.link(genuine.file(), 2),
        &early,
        "weak_link",
    );
    let mut misplaced = policy.clone();
    misplaced.trusted_header.as_mut().expect("a header").height = Some(1);
    add("trusted header with a wrong height", restored().file(), &misplaced, "value_mismatch");

    // Even a verifier who accepts a single signer is safe with a later header.
    let policy = &trusting(TRUSTED, at_least(1, None));
    let forged = lowered().invent_voters().holds(FORGED_BALANCE);
    add(
        "forged below the trusted header",
        genuine.link(forged.file(), TRUSTED),
        policy,
        "other_history",
    );
    let rival = forged.holds(1).holds(FORGED_BALANCE);
    add("forged at the trusted height", rival.file(), policy, "other_history");
    let rival = rival.holds(FORGED_BALANCE);
    add(
        "forged above the trusted header",
        genuine.link(rival.file(), TRUSTED),
        policy,
        "other_history",
    );
    // The forger keeps the true headers, but continues from the epoch in which it voted alone.
    let mut grafted = restored();
    grafted.memberships.truncate(LONE_EPOCH);
    grafted.ledger.membership = grafted.memberships[LONE_EPOCH - 1].membership.clone();
    let grafted = grafted.invent_voters().holds(FORGED_BALANCE);
    add(
        "forged on top of the trusted header",
        grafted.link(grafted.file(), TRUSTED),
        policy,
        "other_voters",
    );
}

fn executors(all: &mut Vectors) {
    let policy = &TrustPolicy::default();
    let cluster = |executors: usize, finality| {
        let mut genesis = genesis(executors as u8 + 2);
        genesis.voters[executors..].iter_mut().for_each(|voter| voter.kind = MemberKind::Witness);
        genesis.cluster.finality = finality;
        History::new(genesis)
    };
    let signed_by = |history: History, voters: &[u16]| history.change(|_| {}).signed_by(voters);
    let (majority, byzantine) = (FinalityMode::Majority, FinalityMode::Byzantine);
    let refused = "not_enough_executors";
    for (name, history, voters, verdict) in [
        ("two executors and a witness", cluster(3, majority), &[0, 1, 3][..], ACCEPTED),
        ("one executor and two witnesses", cluster(3, majority), &[0, 3, 4], refused),
        ("byzantine: three of four executors", cluster(4, byzantine), &[0, 1, 2], ACCEPTED),
        (
            "byzantine: two executors and two witnesses",
            cluster(4, byzantine),
            &[0, 1, 4, 5],
            refused,
        ),
    ] {
        signed_by(history, voters).holds(TRUE_BALANCE).add_to(all, name, policy, verdict);
    }
    let lowered = cluster(3, majority).change(|next| next.rules.floor.executors = 1);
    let history = signed_by(lowered, &[0, 3, 4]).holds(TRUE_BALANCE);
    history.add_to(all, "a link with too few executors", policy, "weak_link");
    history.add_to(all, "a link with one executor, opted in", &at_least(3, Some(1)), ACCEPTED);
}

#[test]
fn a_statement_never_hides_its_weakest_link() {
    let forged = lowered().invent_voters().holds(FORGED_BALANCE);
    let statement = forged.file().check_with_policy(&forged.ledger.genesis, &at_least(1, None));
    let text = statement.expect("the verifier opted in").to_string();
    for line in [
        "3 of 3 voters",
        "weakest link since the genesis: 1 signer (1 executor) in epoch 3, at height 4",
        "lowered to 1 signer (1 executor) in epoch 1",
    ] {
        assert!(text.contains(line), "{line}: {text}");
    }
}
