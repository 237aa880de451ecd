//! Cluster membership: the members, their keys and their status in each epoch.
//!
//! Each epoch has one self-contained [`Membership`] row in the ledger, which is enough to verify
//! every certificate of that epoch. Epoch 0 is defined by the genesis and has no row. The row of
//! epoch e + 1 is created in a block that the voters of epoch e certify, and it applies to the
//! blocks above that one.
//!
//! # Invariants
//! - A member's number (its index in [`Membership::members`]) never changes. Votes and headers
//!   refer to members by number.
//! - A certificate needs [`Membership::quorum`]: a majority of the voters, and at least the
//!   [floor](crate::quorum).
//! - The voters of every epoch are enough to form a certificate.

use crate::access::PublicKey;
use crate::block::{Certificate, Vote, vote_digest};
use crate::codec;
use crate::hash::{self, Hash, TAG_MEMBER, TAG_NOTICE};
use crate::id::ChainId;
use crate::outcome::Refusal;
use crate::quorum::{FinalityMode, Quorum, QuorumRules};
use crate::row_key::Links;
use crate::signature::verify;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Maximum number of members of a cluster, including former members.
pub const MEMBERS_MAX: usize = 1_024;
/// Maximum number of measurements allowed at the same time.
pub const MEASUREMENTS_MAX: usize = 16;
/// Maximum length of a name, address or reason, in bytes.
pub const MEMBER_TEXT_MAX: usize = 128;

/// The kind of a member.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum MemberKind {
    /// Replicates the log, executes blocks and certifies their results.
    #[default]
    Executor,
    /// Replicates the log but holds no ledger state. Its vote attests that a block is the one
    /// committed at its height, not that the results are correct.
    Witness,
}

/// The status of a member.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum MemberStatus {
    /// The member's votes count.
    Voting,
    /// Admitted but not voting yet. The member replicates the log until it requests its vote.
    Standby,
    /// Shut down gracefully. The member rejoins automatically.
    Left,
    /// Unreachable for a majority of the voters. The member rejoins automatically.
    Ejected,
    /// Quarantined after voting for a wrong result or failing an integrity check. Only governors
    /// can readmit the member.
    Quarantined,
    /// Permanently removed by the governors.
    Removed,
}

/// Number of platform configuration registers (PCRs) in a TPM.
pub const REGISTERS_MAX: usize = 24;

/// The public identity of a sentinel's attestor, pinned when the node was admitted. Attestation
/// reports are verified against it.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
pub enum Attestor {
    /// A key stored in a file, which gives no protection against the machine's owner.
    Software {
        /// Ed25519 attestation key.
        #[serde(with = "hex::serde")]
        key: [u8; 32],
    },
    /// A TPM 2.0.
    Tpm2 {
        /// P-256 attestation key: x, then y.
        #[serde(with = "hex::serde")]
        key: [u8; 64],
        /// The expected PCR values, in ascending order of register number.
        registers: Vec<Register>,
    },
}

/// A register of a TPM (PCR) and its value.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Register {
    /// Register number: 0 … 23.
    pub number: u8,
    /// Value in the SHA-256 bank.
    pub value: Hash,
}

impl Attestor {
    /// Returns the name used in command-line options and attestation reports.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Software { .. } => "software",
            Self::Tpm2 { .. } => "tpm2",
        }
    }

    fn is_valid(&self) -> bool {
        match self {
            Self::Software { key } => crate::signature::is_key(&PublicKey::Ed25519(*key)),
            Self::Tpm2 { key, registers } => {
                let is_known = |one: &Register| usize::from(one.number) < REGISTERS_MAX;
                !registers.is_empty()
                    && registers.iter().all(is_known)
                    && registers.is_sorted_by(|a, b| a.number < b.number)
                    && crate::signature::is_p256_point(key)
            }
        }
    }
}

/// The identity of a node in the cluster: its name, keys and addresses.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeCertificate {
    /// Unique human-readable name.
    pub name: String,
    /// Executor or witness.
    #[serde(default)]
    pub kind: MemberKind,
    /// Ed25519 key of the node's sentinel.
    #[serde(with = "hex::serde")]
    pub vote_key: [u8; 32],
    /// X25519 key for connections to other nodes.
    #[serde(with = "hex::serde")]
    pub transport_key: [u8; 32],
    /// `host:port` for connections from other nodes.
    pub address: String,
    /// URL of the node's HTTP API.
    pub api: String,
    /// The attestor of the node's sentinel. Without it, attestation reports cannot be attributed to
    /// the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attestor: Option<Attestor>,
}

impl NodeCertificate {
    /// Validates the text fields and keys. Weak keys, which anyone could use, are rejected.
    ///
    /// # Errors
    /// Returns the refusal and the offending field.
    pub fn check(&self) -> Result<(), (Refusal, &'static str)> {
        let texts = [(&self.name, "name"), (&self.address, "address"), (&self.api, "api")];
        for (text, field) in texts {
            check_text(text, field)?;
            if text.is_empty() {
                return Err((Refusal::InvalidMember, field));
            }
        }
        if !crate::signature::is_key(&PublicKey::Ed25519(self.vote_key)) {
            return Err((Refusal::InvalidMember, "vote_key"));
        }
        if !crate::signature::is_agreement_key(&self.transport_key) {
            return Err((Refusal::InvalidMember, "transport_key"));
        }
        if self.attestor.as_ref().is_some_and(|attestor| !attestor.is_valid()) {
            return Err((Refusal::InvalidMember, "attestor"));
        }
        Ok(())
    }

    /// Returns the hash that responses to integrity challenges cover.
    #[must_use]
    pub fn hash(&self, chain: ChainId) -> Hash {
        hash::digest(TAG_MEMBER, &[&chain.0.0, &codec::to_bytes(self)])
    }
}

/// A member and its status.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct Member {
    /// Keys and addresses.
    pub certificate: NodeCertificate,
    /// The member's status.
    pub status: MemberStatus,
    /// The epoch since which the member has had this status.
    pub since_epoch: u64,
    /// The reason for the status; may be empty.
    pub reason: String,
    /// The newest protocol version that the member supports, as it last announced.
    pub protocol: u8,
}

impl Member {
    /// Returns whether the member's votes count.
    #[must_use]
    pub fn votes(&self) -> bool {
        self.status == MemberStatus::Voting
    }

    /// Returns whether the member counts towards the size of the cluster. A standby member does
    /// not yet, because it cannot help to certify the block that gives it its vote.
    #[must_use]
    pub fn is_established(&self) -> bool {
        !matches!(self.status, MemberStatus::Standby | MemberStatus::Removed)
    }

    /// Returns whether the member is an executor.
    #[must_use]
    pub fn executes(&self) -> bool {
        self.certificate.kind == MemberKind::Executor
    }
}

/// A binary that nodes may run.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Measurement {
    /// SHA-256 of the executable file.
    pub binary_hash: Hash,
    /// Free-form description, such as the version and who built it.
    pub note: String,
}

impl Measurement {
    /// Validates the note.
    ///
    /// # Errors
    /// Returns the refusal and the offending field.
    pub fn check(&self) -> Result<(), (Refusal, &'static str)> {
        check_text(&self.note, "note")
    }
}

/// The lock of an upgrade in progress. While it is held, no other upgrade can begin, and neither
/// the allowed binaries nor the protocol version can change.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpgradeLock {
    /// SHA-256 of the executable file that is being rolled out, or rolled back.
    pub binary_hash: Hash,
    /// Who restarts the members, such as the name of the operator's machine.
    pub holder: String,
}

/// The membership of one epoch.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Membership {
    /// The epoch; 0 is the genesis membership.
    pub epoch: u64,
    /// Hash links. Each epoch has its own row, so this is version 1 with no previous version.
    pub links: Links,
    /// Height of the block that created this membership. It applies to the blocks above.
    pub height: u64,
    /// All current and former members, indexed by member number.
    pub members: Vec<Member>,
    /// The binaries that nodes may run. If empty, binaries are not checked.
    pub measurements: Vec<Measurement>,
    /// The finality mode and the quorum floor.
    pub rules: QuorumRules,
    /// The protocol version of the blocks above.
    pub protocol: u8,
    /// The upgrade in progress, if there is one.
    pub upgrade: Option<UpgradeLock>,
}

crate::compiled_once!(Membership);

/// The signers of a verified certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateSigners {
    /// Names of the voters whose votes were verified, in ascending order of member number.
    pub signed_by: Vec<String>,
    /// Number of signers that executed the block.
    pub executors: usize,
    /// Number of voters in the epoch.
    pub voters: usize,
}

impl CertificateSigners {
    /// Returns the numbers of signers and of the executors among them.
    #[must_use]
    pub fn count(&self) -> Quorum {
        let narrow = |count: usize| u16::try_from(count).unwrap_or(u16::MAX);
        Quorum { signers: narrow(self.signed_by.len()), executors: narrow(self.executors) }
    }
}

/// An error in verifying a certificate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// The certificate is from a different epoch.
    #[error("the certificate is from epoch {found}, but the membership is from epoch {known}")]
    Epoch {
        /// Epoch of the certificate.
        found: u64,
        /// Epoch of the membership that it was verified against.
        known: u64,
    },
    /// There are too few votes.
    #[error("{found} votes; the quorum is {needed}")]
    NotEnoughVotes {
        /// Required number of votes.
        needed: usize,
        /// Actual number of votes.
        found: usize,
    },
    /// A vote is out of order or duplicated.
    #[error("the vote of voter {0} is out of order or duplicated")]
    VoteOrder(u16),
    /// A vote is from a member that is not a voter in this epoch.
    #[error("voter {voter} is not one of the {voters} voters of this epoch")]
    UnknownVoter {
        /// Member number in the vote.
        voter: u16,
        /// Number of voters in the epoch.
        voters: usize,
    },
    /// Too few of the signers are executors.
    #[error("{found} of the signers are executors; the quorum needs {needed}")]
    NotEnoughExecutors {
        /// Required number of executors.
        needed: usize,
        /// Actual number of executors.
        found: usize,
    },
    /// A vote's signature is invalid.
    #[error("the signature of voter {0} is wrong")]
    BadVote(u16),
    /// A vote of a recovery certificate names no key that can sign one.
    #[error("voter {0} is not an Ed25519 key of a governor of the genesis")]
    UnknownGovernor(u16),
    /// Too few governors have signed a recovery certificate.
    #[error("a recovery needs the signatures of {needed} governor(s), but has those of {found}")]
    NotEnoughGovernors {
        /// Required number of governors.
        needed: usize,
        /// Actual number of governors.
        found: usize,
    },
}

impl Membership {
    /// Returns the member with this number.
    #[must_use]
    pub fn member(&self, number: u16) -> Option<&Member> {
        self.members.get(usize::from(number))
    }

    /// Returns the number of the member with this name.
    #[must_use]
    pub fn number_of(&self, name: &str) -> Option<u16> {
        let index = self.members.iter().position(|member| member.certificate.name == name)?;
        u16::try_from(index).ok()
    }

    /// Iterates over all members with their numbers.
    pub fn numbered(&self) -> impl Iterator<Item = (u16, &Member)> {
        (0u16..).zip(&self.members)
    }

    /// Iterates over the voting members with their numbers.
    pub fn voters(&self) -> impl Iterator<Item = (u16, &Member)> {
        self.numbered().filter(|(_, member)| member.votes())
    }

    /// Returns the size of the cluster: all [established](Member::is_established) members, whether
    /// or not they vote in this epoch.
    #[must_use]
    pub fn size(&self) -> Quorum {
        Quorum::of(self.members.iter().filter(|member| member.is_established()))
    }

    /// Counts the voters whose numbers satisfy `is_counted`.
    pub fn count_voters(&self, is_counted: impl Fn(u16) -> bool) -> Quorum {
        Quorum::of(self.voters().filter(|(number, _)| is_counted(*number)).map(|(_, voter)| voter))
    }

    /// Returns the signatures that a certificate or an ejection needs in this epoch. Every other
    /// rule about quorums derives from this one.
    #[must_use]
    pub fn quorum(&self) -> Quorum {
        self.quorum_among(self.count_voters(|_| true))
    }

    fn quorum_among(&self, voters: Quorum) -> Quorum {
        let QuorumRules { finality, floor, .. } = self.rules;
        let least = match finality {
            FinalityMode::Majority => Quorum { signers: voters.signers / 2 + 1, executors: 1 },
            FinalityMode::Byzantine => finality.default_floor(self.size()),
        };
        least.at_least(floor)
    }

    /// Returns whether the voters whose numbers satisfy `is_present` can form a certificate.
    pub fn is_quorum(&self, is_present: impl Fn(u16) -> bool) -> bool {
        self.count_voters(is_present).meets(self.quorum())
    }

    /// Returns whether the other voters that satisfy `is_present` could form a certificate if
    /// `member` left.
    pub fn has_quorum_without(&self, member: u16, is_present: impl Fn(u16) -> bool) -> bool {
        let needed = self.quorum_among(self.count_voters(|number| number != member));
        self.count_voters(|number| number != member && is_present(number)).meets(needed)
    }

    /// Returns the voters in `down` if ejecting them lowers the quorum, which the default floor
    /// never allows. Returns none if it does not, or if the remaining voters are not a quorum.
    #[must_use]
    pub fn ejectable(&self, down: &BTreeSet<u16>) -> Vec<u16> {
        let remaining = self.count_voters(|number| !down.contains(&number));
        let lowers = self.quorum_among(remaining).signers < self.quorum().signers;
        if !lowers || !remaining.meets(self.quorum()) {
            return Vec::new();
        }
        self.voters().map(|(number, _)| number).filter(|number| down.contains(number)).collect()
    }

    /// Returns whether nodes may run the binary with this hash.
    #[must_use]
    pub fn allows(&self, program: &Hash) -> bool {
        self.measurements.is_empty()
            || self.measurements.iter().any(|measurement| measurement.binary_hash == *program)
    }

    /// Returns the newest protocol version that every member supports, other than removed ones.
    #[must_use]
    pub fn common_protocol(&self) -> u8 {
        let present = self.members.iter().filter(|member| member.status != MemberStatus::Removed);
        present.map(|member| member.protocol).min().unwrap_or(self.protocol)
    }

    /// Verifies that a vote for a header comes from a voter and is correctly signed.
    ///
    /// # Errors
    /// Returns [`CertificateError::UnknownVoter`] or [`CertificateError::BadVote`].
    pub fn check_vote(
        &self,
        height: u64,
        header: &Hash,
        vote: &Vote,
    ) -> Result<&Member, CertificateError> {
        let unknown =
            || CertificateError::UnknownVoter { voter: vote.voter, voters: self.voters().count() };
        let member = self.member(vote.voter).filter(|member| member.votes()).ok_or_else(unknown)?;
        let digest = vote_digest(self.epoch, height, header, &vote.answer);
        let key = PublicKey::Ed25519(member.certificate.vote_key);
        if !verify(&key, &digest, &vote.signature) {
            return Err(CertificateError::BadVote(vote.voter));
        }
        Ok(member)
    }

    /// Verifies a certificate for a header.
    ///
    /// # Errors
    /// Returns the first failure, in this order: epoch, number of votes, their order, voter and
    /// signature of each vote, number of executors.
    pub fn check(
        &self,
        height: u64,
        header: &Hash,
        certificate: &Certificate,
    ) -> Result<CertificateSigners, CertificateError> {
        if certificate.epoch != self.epoch {
            let (found, known) = (certificate.epoch, self.epoch);
            return Err(CertificateError::Epoch { found, known });
        }
        let quorum = self.quorum();
        let (needed, found) = (usize::from(quorum.signers), certificate.votes.len());
        if found < needed {
            return Err(CertificateError::NotEnoughVotes { needed, found });
        }
        let mut last = None;
        for vote in &certificate.votes {
            if last.is_some_and(|last| last >= vote.voter) {
                return Err(CertificateError::VoteOrder(vote.voter));
            }
            last = Some(vote.voter);
        }
        let (mut signed_by, mut executors) = (Vec::with_capacity(found), 0usize);
        for vote in &certificate.votes {
            let member = self.check_vote(height, header, vote)?;
            signed_by.push(member.certificate.name.clone());
            executors += usize::from(member.executes());
        }
        let needed = usize::from(quorum.executors);
        if executors < needed {
            return Err(CertificateError::NotEnoughExecutors { needed, found: executors });
        }
        Ok(CertificateSigners { signed_by, executors, voters: self.voters().count() })
    }
}

/// A membership change that the governors order.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub enum MembershipChange {
    /// Admits a node, which stays on standby until it requests its vote.
    Admit {
        /// Keys and addresses.
        certificate: Box<NodeCertificate>,
    },
    /// Removes a member permanently.
    Remove {
        /// Member number.
        member: u16,
        /// The reason for the removal.
        reason: String,
    },
    /// Returns a quarantined member to standby.
    Readmit {
        /// Member number.
        member: u16,
        /// The cause that was found and fixed.
        reason: String,
    },
    /// Adds a binary to the allow-list.
    Allow {
        /// The binary.
        measurement: Measurement,
    },
    /// Removes a binary from the allow-list.
    Disallow {
        /// SHA-256 of the executable file.
        binary_hash: Hash,
    },
    /// Sets the [quorum floor](crate::quorum).
    SetFloor {
        /// The new floor. `None` restores the rule of the genesis.
        floor: Option<Quorum>,
        /// The reason for the change.
        reason: String,
    },
    /// Takes the upgrade lock.
    BeginUpgrade {
        /// The lock.
        lock: UpgradeLock,
    },
    /// Releases the upgrade lock.
    EndUpgrade {
        /// The lock that must be held, so that a late transaction cannot end another upgrade.
        lock: UpgradeLock,
    },
    /// Activates a newer protocol version, which every member must support. It cannot be undone.
    ActivateProtocol {
        /// The version.
        version: u8,
    },
}

impl MembershipChange {
    /// Returns whether this is a step of an upgrade, which an operator may order if the ledger has
    /// no governors.
    #[must_use]
    pub fn is_upgrade(&self) -> bool {
        matches!(
            self,
            Self::BeginUpgrade { .. } | Self::EndUpgrade { .. } | Self::ActivateProtocol { .. }
        )
    }

    /// Validates the text fields and keys.
    ///
    /// # Errors
    /// Returns the refusal and the offending field.
    pub fn check(&self) -> Result<(), (Refusal, &'static str)> {
        match self {
            Self::Admit { certificate } => certificate.check(),
            Self::SetFloor { floor: Some(floor), .. } if !floor.is_valid_floor() => {
                Err((Refusal::InvalidMember, "floor"))
            }
            Self::Remove { reason, .. }
            | Self::Readmit { reason, .. }
            | Self::SetFloor { reason, .. } => check_text(reason, "reason"),
            Self::Allow { measurement } => measurement.check(),
            Self::BeginUpgrade { lock } | Self::EndUpgrade { lock } => {
                check_text(&lock.holder, "holder")
            }
            Self::Disallow { .. } | Self::ActivateProtocol { .. } => Ok(()),
        }
    }
}

fn check_text(text: &str, field: &'static str) -> Result<(), (Refusal, &'static str)> {
    if text.len() > MEMBER_TEXT_MAX || text.chars().any(char::is_control) {
        return Err((Refusal::InvalidMember, field));
    }
    Ok(())
}

/// A status change that members request for themselves or for others. The ledger verifies their
/// signatures.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub enum Notice {
    /// A voter shuts down gracefully. Signed by that voter.
    Leave {
        /// Member number.
        member: u16,
    },
    /// A member that is on standby, left or was ejected has caught up and votes again. Signed by
    /// that member.
    Rejoin {
        /// Member number.
        member: u16,
    },
    /// Ejects voters that were unreachable for the configured time. Signed by a quorum of the
    /// voters, which must not include the ejected ones.
    Eject {
        /// Member numbers, in ascending order.
        members: Vec<u16>,
    },
    /// Quarantines a voter that signed a header other than the certified one at a height of this
    /// epoch. Its own vote is the proof, so no other signature is needed.
    Quarantine {
        /// The height.
        height: u64,
        /// Hash of the header that the voter signed.
        voted: Hash,
        /// The conflicting vote.
        vote: Vote,
        /// Hash of the certified header.
        certified: Hash,
        /// The certificate of that header.
        certificate: Certificate,
    },
    /// Replaces the voters after a quorum was lost for good. It has no signatures: its block is
    /// valid only with a recovery certificate, which the governors sign.
    Recover {
        /// Numbers of the members that remain and vote, in ascending order. All others are removed.
        keep: Vec<u16>,
        /// New members, which vote at once.
        admit: Vec<NodeCertificate>,
        /// The new quorum floor. Without it, the floor follows the size of the cluster.
        floor: Option<Quorum>,
        /// The reason for the recovery.
        reason: String,
        /// SHA-256 of a binary to allow, because no member may be able to run an allowed one.
        binary: Option<Hash>,
    },
    /// A member was upgraded or rolled back, and supports other protocol versions than before.
    /// Signed by that member.
    Support {
        /// Member number.
        member: u16,
        /// The newest version that its binary supports.
        protocol: u8,
    },
}

/// A member's signature on a notice.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct NoticeSignature {
    /// Member number of the signer.
    pub member: u16,
    /// Ed25519 signature of the member's sentinel over [`notice_digest`].
    #[serde(with = "hex::serde")]
    pub signature: [u8; 64],
}

/// Returns the digest that a member signs for a notice. Including the epoch prevents replay,
/// because every accepted notice starts a new epoch.
#[must_use]
pub fn notice_digest(chain: ChainId, epoch: u64, notice: &Notice) -> Hash {
    let parts: [&[u8]; 3] = [&chain.0.0, &epoch.to_le_bytes(), &codec::to_bytes(notice)];
    hash::digest(TAG_NOTICE, &parts)
}
