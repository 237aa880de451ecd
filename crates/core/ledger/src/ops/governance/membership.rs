//! Cluster membership changes: those that governors order, and those that members request with
//! signed notices.
//!
//! ```text
//!  governors ──ChangeMembership──┐  admit, remove, allow, lock an upgrade, activate a protocol, …
//!                                ├──► row of epoch e + 1 ──► in force from the next block
//!  members ──notices, ApplyNotice─┘  leave, rejoin, eject, quarantine, announce support
//! ```
//! # Invariants
//! - The voters of every epoch can meet its [quorum floor](kanjo_types::quorum). No notice lowers
//!   the floor, so a member cannot leave, be ejected or be quarantined if the floor needs it.
//! - A block starts at most one epoch. Only one transaction per block may change the membership,
//!   with all of its operations forming one change. Later ones fail with `membership_changed`, and
//!   notices are rejected. Every change is therefore validated against the membership in force at
//!   its block.
//! - Epochs are consecutive, and their heights ascend.
//! - A `Recover` notice is the exception: the ledger cannot authorise it, because the governors
//!   sign the header that results from it. Whoever accepts a block must check that with
//!   [`is_recovery`].
//! - Every member that is not removed supports the active [protocol](kanjo_types::protocol), as
//!   far as it has announced.
//! - An ejection must lower the quorum, so it happens only where it helps. A quorum of the voters
//!   must sign it, so two halves of a cluster cannot eject each other.

use crate::state::BlockContext;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::membership::{
    CertificateError, MEASUREMENTS_MAX, MEMBERS_MAX, Measurement, Member, MemberStatus, Membership,
    MembershipChange, NodeCertificate, Notice, NoticeSignature,
};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::quorum::{Quorum, QuorumRules};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::stored::{Entry, decode_signed};
use kanjo_types::transaction::LEDGER;
use kanjo_types::{Hash, Operation, protocol};

/// The reason why a notice was rejected. The ledger is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoticeError {
    /// The membership has already changed in this block.
    #[error(
        "the membership already changed in this block, so the notice must wait for the next one"
    )]
    AlreadyChanged,
    /// No member has this number.
    #[error("there is no member {0}")]
    UnknownMember(u16),
    /// The member's status does not allow this notice.
    #[error("member {member} has status {status:?}, which does not allow this notice")]
    Status {
        /// The member that the notice is about.
        member: u16,
        /// The member's current status.
        status: MemberStatus,
    },
    /// No member is listed, or the members or signers are duplicated or not in ascending order.
    #[error("the lists of members and signers must be non-empty, distinct and ascending")]
    Order,
    /// The notice has the wrong number of signatures.
    #[error("the notice needs {needed} member signature(s) but has {found}")]
    Signers {
        /// The number of signatures required.
        needed: usize,
        /// The number of signatures present.
        found: usize,
    },
    /// The signer is not a voter, is itself being ejected, or is not the member that the notice is
    /// about.
    #[error("member {0} is not allowed to sign this notice")]
    Signer(u16),
    /// The signature was made with another key, in another epoch or for another notice.
    #[error("the signature of member {0} does not verify for this notice in this epoch")]
    Signature(u16),
    /// The ejection would not lower the quorum.
    #[error("the quorum would change from {before} to {after}, but an ejection must lower it")]
    Quorum {
        /// The quorum before the ejection.
        before: u16,
        /// The quorum after the ejection.
        after: u16,
    },
    /// No voting executor would remain.
    #[error("the cluster would be left without a voting executor")]
    LastVoter,
    /// The remaining voters would be fewer than the quorum floor.
    #[error("the remaining voters could not meet the quorum floor of {0}")]
    Floor(Quorum),
    /// Too few of the signers of an ejection are executors.
    #[error("the notice needs the signatures of {needed} executors but has {found}")]
    Executors {
        /// The number of executors required.
        needed: u16,
        /// The number of executors that signed.
        found: u16,
    },
    /// The proof of a wrong vote is from an unknown epoch, or from before the member got its
    /// current status.
    #[error(
        "the proof is from epoch {found}, but only epochs {first} to {last} count for this member"
    )]
    Epoch {
        /// The epoch of the proof.
        found: u64,
        /// The epoch since which the member has been a voter.
        first: u64,
        /// The current epoch.
        last: u64,
    },
    /// The proof of a wrong vote is for a height outside its epoch, or not below this block.
    #[error("height {height} is outside epoch {epoch} or not below this block")]
    Height {
        /// The epoch of the proof.
        epoch: u64,
        /// The height of the proof.
        height: u64,
    },
    /// The member voted for the certified header.
    #[error("the vote is for the certified header, so it proves no misbehaviour")]
    SameHeader,
    /// The vote or the certificate is invalid.
    #[error("invalid proof of a wrong vote: {0}")]
    Evidence(#[from] CertificateError),
    /// The announced protocol version is already recorded, or is below the active one.
    #[error("protocol version {0} is already recorded for the member, or is below the active one")]
    Protocol(u8),
    /// A recovery keeps every member.
    #[error("a recovery must remove at least one member")]
    NobodyLost,
    /// A field of a recovery is invalid.
    #[error("invalid {field}: {}", .refusal.message())]
    Invalid {
        /// What is wrong.
        refusal: Refusal,
        /// The field.
        field: &'static str,
    },
    /// Governors could not order this change in a transaction either.
    #[error("{}", .0.message())]
    Change(ResultCode),
}

/// Extracts the notice from the canonical bytes of a system transaction. Returns `None` for any
/// other transaction. Block validation re-applies the notice with [`crate::Ledger::apply_notice`]
/// and compares the result.
#[must_use]
pub fn notice_of(raw: &[u8]) -> Option<(Notice, Vec<NoticeSignature>)> {
    // Body layout in bytes: version 1, chain 32, author 16.
    if raw.get(33..49)? != LEDGER.0 {
        return None;
    }
    let mut operations = decode_signed(raw).ok()?.0.body.operations;
    match (operations.pop(), operations.is_empty()) {
        (Some(Operation::ApplyNotice { notice, signatures }), true) => Some((*notice, signatures)),
        _ => None,
    }
}

/// Returns whether one of a block's `entries` is a [`Notice::Recover`]. Such a block is valid only
/// with a [recovery certificate](kanjo_types::governors).
#[must_use]
pub fn is_recovery(entries: &[Entry]) -> bool {
    entries.iter().any(|entry| matches!(notice_of(&entry.raw), Some((Notice::Recover { .. }, _))))
}

/// Returns a copy of `membership` as the starting point of the next epoch.
pub(crate) fn successor(membership: &Membership, block: BlockContext) -> Membership {
    Membership {
        epoch: membership.epoch + 1,
        links: Links::default(),
        height: block.height,
        ..membership.clone()
    }
}

pub(crate) fn has_executing_voter(membership: &Membership) -> bool {
    membership.voters().any(|(_, member)| member.executes())
}

pub(crate) fn set_status(
    membership: &mut Membership,
    member: u16,
    status: MemberStatus,
    reason: &str,
) {
    let since_epoch = membership.epoch;
    if let Some(member) = membership.members.get_mut(usize::from(member)) {
        (member.status, member.since_epoch) = (status, since_epoch);
        reason.clone_into(&mut member.reason);
    }
}

// ---- Changes by governors ----

fn status_of(membership: &Membership, member: u16) -> Result<MemberStatus, ResultCode> {
    membership.member(member).map(|member| member.status).ok_or(ResultCode::UnknownMember)
}

/// Checks that the member, measurement or upgrade that the change refers to exists.
fn check_references(membership: &Membership, change: &MembershipChange) -> OperationResult {
    match change {
        MembershipChange::Remove { member, .. } | MembershipChange::Readmit { member, .. } => {
            status_of(membership, *member).map(|_| ())
        }
        MembershipChange::Disallow { binary_hash } => {
            let mut allowed = membership.measurements.iter();
            let exists = allowed.any(|allowed| allowed.binary_hash == *binary_hash);
            if exists { Ok(()) } else { Err(ResultCode::UnknownMeasurement) }
        }
        MembershipChange::EndUpgrade { lock } => {
            let is_held = membership.upgrade.as_ref() == Some(lock);
            if is_held { Ok(()) } else { Err(ResultCode::UnknownUpgrade) }
        }
        MembershipChange::Admit { .. }
        | MembershipChange::Allow { .. }
        | MembershipChange::SetFloor { .. }
        | MembershipChange::BeginUpgrade { .. }
        | MembershipChange::ActivateProtocol { .. } => Ok(()),
    }
}

fn admit(next: &mut Membership, certificate: &NodeCertificate) -> OperationResult {
    let is_same = |member: &Member| {
        let other = &member.certificate;
        other.name == certificate.name
            || other.vote_key == certificate.vote_key
            || other.transport_key == certificate.transport_key
    };
    if next.members.iter().any(is_same) {
        return Err(ResultCode::MemberExists);
    }
    if next.members.len() >= MEMBERS_MAX {
        return Err(ResultCode::TooManyMembers);
    }
    next.members.push(Member {
        certificate: certificate.clone(),
        status: MemberStatus::Standby,
        since_epoch: next.epoch,
        reason: String::new(),
        protocol: next.protocol,
    });
    Ok(())
}

/// Sets the floor, or with `None` restores the rules of the genesis for the cluster's current size.
fn set_floor(
    next: &mut Membership,
    floor: Option<Quorum>,
    genesis: QuorumRules,
) -> OperationResult {
    let size = next.size();
    next.rules = floor.map_or(genesis, |floor| QuorumRules::new(genesis.finality, floor, size));
    next.rules.grow(size);
    if next.rules.is_permitted() { Ok(()) } else { Err(ResultCode::FloorTooLow) }
}

fn change(
    next: &mut Membership,
    change: &MembershipChange,
    genesis: QuorumRules,
) -> OperationResult {
    match change {
        // Each of these could take the votes of upgraded members, or make a rollback impossible.
        // Members can still be replaced, because an upgrade may need that to go on.
        MembershipChange::Allow { .. }
        | MembershipChange::Disallow { .. }
        | MembershipChange::BeginUpgrade { .. }
        | MembershipChange::ActivateProtocol { .. }
            if next.upgrade.is_some() =>
        {
            Err(ResultCode::UpgradeInProgress)
        }
        MembershipChange::BeginUpgrade { lock } => {
            next.upgrade = Some(lock.clone());
            Ok(())
        }
        MembershipChange::EndUpgrade { .. } => {
            next.upgrade = None;
            Ok(())
        }
        MembershipChange::ActivateProtocol { version } => {
            if *version <= next.protocol || *version > next.common_protocol() {
                return Err(ResultCode::ProtocolUnavailable);
            }
            next.protocol = *version;
            Ok(())
        }
        MembershipChange::SetFloor { floor, .. } => set_floor(next, *floor, genesis),
        MembershipChange::Admit { certificate } => admit(next, certificate),
        MembershipChange::Remove { member, reason } => match status_of(next, *member)? {
            MemberStatus::Removed => Err(ResultCode::WrongMemberStatus),
            _ => {
                set_status(next, *member, MemberStatus::Removed, reason);
                // Standby members count here, because one may be a readmitted voter.
                let rest = next.members.iter().filter(|one| one.status != MemberStatus::Removed);
                next.rules.shrink(Quorum::of(rest));
                Ok(())
            }
        },
        MembershipChange::Readmit { member, reason } => match status_of(next, *member)? {
            MemberStatus::Quarantined => {
                set_status(next, *member, MemberStatus::Standby, reason);
                Ok(())
            }
            _ => Err(ResultCode::WrongMemberStatus),
        },
        MembershipChange::Allow { measurement } => {
            let mut allowed = next.measurements.iter();
            if allowed.any(|allowed| allowed.binary_hash == measurement.binary_hash) {
                return Err(ResultCode::MeasurementExists);
            }
            if next.measurements.len() >= MEASUREMENTS_MAX {
                return Err(ResultCode::TooManyMeasurements);
            }
            next.measurements.push(measurement.clone());
            Ok(())
        }
        MembershipChange::Disallow { binary_hash } => {
            // An empty list allows every binary, so removing the last entry would lift the
            // restriction.
            if next.measurements.len() == 1 {
                return Err(ResultCode::LastMeasurement);
            }
            next.measurements.retain(|allowed| allowed.binary_hash != *binary_hash);
            Ok(())
        }
    }
}

/// Applies a recovery as the governors' changes that it consists of, except that every member
/// that remains or is admitted votes at once.
pub(crate) fn recover(
    next: &mut Membership,
    keep: &[u16],
    admit: &[NodeCertificate],
    floor: Option<Quorum>,
    reason: &str,
    genesis: QuorumRules,
) -> Result<(), NoticeError> {
    if keep.is_empty() || !keep.is_sorted_by(|a, b| a < b) {
        return Err(NoticeError::Order);
    }
    for &member in keep {
        let status = status_of(next, member).map_err(|_| NoticeError::UnknownMember(member))?;
        if status == MemberStatus::Removed {
            return Err(NoticeError::Status { member, status });
        }
    }
    let apply = |next: &mut Membership, by: MembershipChange| {
        by.check().map_err(|(refusal, field)| NoticeError::Invalid { refusal, field })?;
        change(next, &by, genesis).map_err(NoticeError::Change)
    };
    let present = |next: &Membership| -> Vec<u16> {
        let present = next.numbered().filter(|(_, it)| it.status != MemberStatus::Removed);
        present.map(|(number, _)| number).collect()
    };
    let mut lost = present(next);
    lost.retain(|member| !keep.contains(member));
    if lost.is_empty() {
        return Err(NoticeError::NobodyLost);
    }
    // Admissions come first, so that the removals do not lower the floor needlessly.
    for certificate in admit {
        apply(next, MembershipChange::Admit { certificate: Box::new(certificate.clone()) })?;
    }
    for member in lost {
        apply(next, MembershipChange::Remove { member, reason: reason.to_owned() })?;
    }
    for member in present(next) {
        set_status(next, member, MemberStatus::Voting, "");
    }
    next.rules.grow(next.size());
    match floor {
        Some(_) => apply(next, MembershipChange::SetFloor { floor, reason: reason.to_owned() }),
        None => Ok(()),
    }
}

/// Allows the binary that a recovery names, whatever else the list holds.
pub(crate) fn allow_recovered(next: &mut Membership, binary_hash: Hash) {
    if !next.allows(&binary_hash) {
        next.measurements.drain(..usize::from(next.measurements.len() >= MEASUREMENTS_MAX));
        next.measurements.push(Measurement { binary_hash, note: "disaster recovery".to_owned() });
    }
}

/// Returns the members, binaries and quorum rules that `changes` would leave, or `None` if the
/// ledger would reject them. `genesis` are the quorum rules of the genesis.
pub fn forecast<'a>(
    membership: &Membership,
    changes: impl IntoIterator<Item = &'a MembershipChange>,
    genesis: QuorumRules,
) -> Option<Membership> {
    let mut next = membership.clone();
    for by in changes {
        check_references(&next, by).and_then(|()| change(&mut next, by, genesis)).ok()?;
    }
    Some(next).filter(|next| has_executing_voter(next) && next.is_quorum(|_| true))
}

/// Checks that the governors signed, or an operator if there are none, as on a standalone ledger.
pub(crate) fn check_governors_or_operator(tx: &Transaction<'_>) -> OperationResult {
    if tx.settings().governors.is_empty() {
        return tx.signing_operator().map(drop).ok_or(ResultCode::NotPermitted);
    }
    check_governors(tx)
}

fn check_governors(tx: &Transaction<'_>) -> OperationResult {
    let signing: Vec<_> = tx.signers().filter(|it| tx.settings().governors.contains(it)).collect();
    match signing.len() {
        0 => Err(ResultCode::NotPermitted),
        count if count < tx.settings().governors_needed => Err(ResultCode::GovernorsNeeded),
        _ if tx.settings().governors_needed == 1 => Ok(()),
        _ => tx.check_separate_keys(&[], &signing),
    }
}

/// Returns the next epoch's membership, including changes by earlier operations of this
/// transaction.
fn staged_membership(tx: &Transaction<'_>, block: BlockContext) -> Membership {
    let key = RowKey::epoch(tx.committed().membership().epoch + 1);
    match tx.auxiliary_record(Table::Memberships, key) {
        Some(Record::Membership(write)) => write.as_ref().clone(),
        _ => successor(tx.committed().membership(), block),
    }
}

pub(crate) fn change_membership(
    tx: &mut Transaction<'_>,
    by: &MembershipChange,
) -> OperationResult {
    let mut next = staged_membership(tx, tx.block());
    check_references(&next, by)?;
    // A ledger without governors has fixed members, but it must not be left behind.
    if by.is_upgrade() { check_governors_or_operator(tx) } else { check_governors(tx) }?;
    if tx.committed().membership_changed(tx.block()) {
        return Err(ResultCode::MembershipChanged);
    }
    let lacks_note =
        matches!(by, MembershipChange::Allow { measurement } if measurement.note.is_empty());
    if lacks_note && tx.committed().protocol(tx.block()) == protocol::TEST {
        return Err(ResultCode::NotPermitted);
    }
    change(&mut next, by, tx.settings().genesis_membership.rules)?;
    if !has_executing_voter(&next) {
        return Err(ResultCode::LastVoter);
    }
    if !next.is_quorum(|_| true) {
        return Err(ResultCode::QuorumFloor);
    }
    tx.put(next);
    Ok(())
}
