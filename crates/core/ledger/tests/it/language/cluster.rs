//! Scenario syntax for the cluster: its genesis, changes by governors, and member notices.

use super::state::ScenarioState;
use super::words::Words;
use crate::common::cluster::{genesis_voters, node, sign_notice, wrong_vote_notice};
use kanjo_types::membership::{
    Measurement, MemberKind, MemberStatus, MembershipChange, Notice, NoticeSignature, UpgradeLock,
};
use kanjo_types::quorum::{FinalityMode, Quorum};
use kanjo_types::{Hash, Operation};

/// Returns the measurement hash of the binary called `name`.
fn binary_hash(name: &str) -> Hash {
    let mut bytes = [0u8; 32];
    bytes.iter_mut().zip(name.bytes()).for_each(|(to, from)| *to = from);
    Hash(bytes)
}

fn measurement(name: &str) -> Measurement {
    Measurement { binary_hash: binary_hash(name), note: name.to_owned() }
}

fn lock(name: &str, holder: &str) -> UpgradeLock {
    UpgradeLock { binary_hash: binary_hash(name), holder: holder.to_owned() }
}

/// Parses `2/1`: signers and executors.
fn floor(text: &str) -> Quorum {
    let (signers, executors) = text.split_once('/').unwrap();
    Quorum { signers: signers.parse().unwrap(), executors: executors.parse().unwrap() }
}

fn numbers(words: &[&str]) -> Vec<u16> {
    words.iter().filter(|word| **word != "+").map(|word| word.parse().unwrap()).collect()
}

impl ScenarioState {
    /// Parses `cluster: 4 voters, 3 voters + 1 witnesses, governed by ann + bob threshold 2,
    /// running p q, byzantine, floor 2/1, protocol 1`.
    pub fn cluster(&mut self, words: &[&str]) {
        match words {
            [executors, "voters"] => {
                let executors = executors.replace('_', "").parse().unwrap();
                self.genesis.voters = genesis_voters(executors, 0);
            }
            [executors, "voters", "+", witnesses, "witnesses"] => {
                let counts = (executors.parse().unwrap(), witnesses.parse().unwrap());
                self.genesis.voters = genesis_voters(counts.0, counts.1);
            }
            ["governed", "by", ..] => {
                let mut words = Words(words.to_vec());
                let threshold = words.clause("threshold").map_or(1, |text| text.parse().unwrap());
                let names = words.names("by").unwrap_or_default();
                let cluster = &mut self.genesis.cluster;
                cluster.governors = names.iter().map(|name| (*name).to_owned()).collect();
                cluster.threshold = threshold;
            }
            ["running", programs @ ..] => {
                let programs = programs.iter().map(|name| measurement(name)).collect();
                self.genesis.cluster.measurements = programs;
            }
            ["protocol", number] => self.start_at_protocol(number.parse().unwrap()),
            ["byzantine"] => self.genesis.cluster.finality = FinalityMode::Byzantine,
            ["floor", text] => self.genesis.cluster.floor = Some(floor(text)),
            other => panic!("{}: cluster {other:?}", self.location),
        }
    }

    /// Chooses the genesis version whose ledgers start at `protocol`.
    pub fn start_at_protocol(&mut self, protocol: u8) {
        let fits = |version: &u8| kanjo_types::genesis::starting_protocol(*version) == Ok(protocol);
        self.genesis.version = (0..=u8::MAX).find(fits).expect("a supported protocol version");
    }

    /// Parses `admits 7`, `admits witness 7 called node-1 with vote key of 2`, `removes 1`,
    /// `readmits 1`, `allows p`, `disallows p`, `floors 2/1`, `floors default`,
    /// `locks p for HOLDER`, `unlocks p for HOLDER` or `activates 2`.
    pub fn change_membership(&mut self, text: &str) -> Operation {
        let mut words = Words::new(text);
        let witness = words.flag("witness");
        let name = words.clause("called");
        let vote_key = words.clause("with vote key of");
        let transport_key = words.clause("with transport key of");
        let reason = words.clause("because").unwrap_or_default().replace("\\n", "\n");
        let change = match words.0[..] {
            ["admits", number] => {
                let kind = if witness { MemberKind::Witness } else { MemberKind::Executor };
                let mut node = node(number.parse().unwrap(), kind);
                let other = |number: &str| {
                    crate::common::cluster::node(number.parse().unwrap(), MemberKind::Executor)
                };
                name.iter().for_each(|name| (*name).clone_into(&mut node.name));
                vote_key.iter().for_each(|number| node.vote_key = other(number).vote_key);
                transport_key
                    .iter()
                    .for_each(|number| node.transport_key = other(number).transport_key);
                MembershipChange::Admit { certificate: Box::new(node) }
            }
            ["removes", number] => {
                MembershipChange::Remove { member: number.parse().unwrap(), reason }
            }
            ["readmits", number] => {
                MembershipChange::Readmit { member: number.parse().unwrap(), reason }
            }
            ["floors", "default"] => MembershipChange::SetFloor { floor: None, reason },
            ["floors", text] => MembershipChange::SetFloor { floor: Some(floor(text)), reason },
            ["allows", name] => MembershipChange::Allow { measurement: measurement(name) },
            ["disallows", name] => MembershipChange::Disallow { binary_hash: binary_hash(name) },
            ["allows", name, "silently"] => MembershipChange::Allow {
                measurement: Measurement { note: String::new(), ..measurement(name) },
            },
            ["locks", name, "for", holder] => {
                MembershipChange::BeginUpgrade { lock: lock(name, holder) }
            }
            ["unlocks", name, "for", holder] => {
                MembershipChange::EndUpgrade { lock: lock(name, holder) }
            }
            ["activates", version] => {
                MembershipChange::ActivateProtocol { version: version.parse().unwrap() }
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        };
        Operation::ChangeMembership { change }
    }

    /// Builds a notice signed by the members in `who` from `1 leaves`, `1 returns`, `2 + 3 gone` or
    /// `2 voted otherwise at 4`.
    fn notice(&mut self, who: &str, text: &str) -> (Notice, Vec<NoticeSignature>) {
        let notice = match text.split_whitespace().collect::<Vec<_>>()[..] {
            [member, "leaves"] => Notice::Leave { member: member.parse().unwrap() },
            [member, "rejoins"] => Notice::Rejoin { member: member.parse().unwrap() },
            [member, "supports", protocol] => Notice::Support {
                member: member.parse().unwrap(),
                protocol: protocol.parse().unwrap(),
            },
            [ref members @ .., "ejected"] => Notice::Eject { members: numbers(members) },
            [member, "voted", "wrongly", "at", height] => {
                let (height, member) = (height.parse().unwrap(), member.parse().unwrap());
                wrong_vote_notice(&self.chain().ledger, height, member)
            }
            _ => panic!("{}: '{text}' is not understood", self.location),
        };
        let words: Vec<&str> = who.split_whitespace().skip(1).collect();
        let ledger = &self.chain().ledger;
        let statements = sign_notice(ledger, ledger.membership().epoch, &notice, &numbers(&words));
        (notice, statements)
    }

    /// Applies `notice: 1 leaves`, or `notice: 1 leaves; 2 leaves` in one block. Returns `applied`
    /// or the error for each notice.
    pub fn apply_notices(&mut self, who: &str, text: &str) -> String {
        let notices: Vec<_> = text.split(';').map(|one| self.notice(who, one)).collect();
        let time_ms = self.time_ms;
        let outcomes = self.chain().apply_notices(time_ms, &notices);
        let texts = outcomes.iter().map(|outcome| match outcome {
            Ok(_) => "applied".to_owned(),
            Err(error) => error.to_string(),
        });
        texts.collect::<Vec<_>>().join("; ")
    }

    pub fn member_text(&mut self, number: &str) -> String {
        let membership = self.chain().ledger.membership();
        let member = membership.member(number.parse().unwrap());
        match member.map(|member| member.status) {
            None => "unknown",
            Some(MemberStatus::Voting) => "voting",
            Some(MemberStatus::Standby) => "standby",
            Some(MemberStatus::Left) => "left",
            Some(MemberStatus::Ejected) => "ejected",
            Some(MemberStatus::Quarantined) => "quarantined",
            Some(MemberStatus::Removed) => "removed",
        }
        .to_owned()
    }
}
