//! Notices: the membership changes that members request, recorded as system transactions.
//!
//! [`crate::ops::governance::membership`] states the invariants.

use crate::execute::Ledger;
use crate::ops::governance::membership::{
    NoticeError, allow_recovered, has_executing_voter, recover, set_status, successor,
};
use crate::state::{BlockContext, State};
use kanjo_types::block::{Certificate, Vote};
use kanjo_types::membership::{
    Member, MemberStatus, Membership, Notice, NoticeSignature, notice_digest,
};
use kanjo_types::quorum::Quorum;
use kanjo_types::signature::verify;
use kanjo_types::stored::Entry;
use kanjo_types::{Hash, Operation, PublicKey};

impl Ledger {
    /// Applies a notice as a system transaction at `position` in `block`. The result depends only
    /// on the state, the block and the notice, so any replica can reproduce and compare it.
    ///
    /// # Errors
    /// [`NoticeError`] names the violated rule. Nothing is changed or recorded.
    pub fn apply_notice(
        &mut self,
        block: BlockContext,
        position: u32,
        notice: Notice,
        signatures: Vec<NoticeSignature>,
    ) -> Result<Entry, NoticeError> {
        let next = self.validate_notice(block, &notice, &signatures)?;
        // Salting with the epoch keeps the id unique if the same notice recurs in a later epoch.
        let salt = self.membership().epoch;
        let operation = Operation::ApplyNotice { notice: Box::new(notice), signatures };
        let transaction = self.system_transaction(block, salt, operation);
        Ok(self.run_system_transaction(block, position, &transaction, |tx| tx.put(next)))
    }
}

impl State {
    /// Validates a notice and returns the membership that would result, without changing anything.
    ///
    /// # Errors
    /// See [`Ledger::apply_notice`].
    pub fn validate_notice(
        &self,
        block: BlockContext,
        notice: &Notice,
        statements: &[NoticeSignature],
    ) -> Result<Membership, NoticeError> {
        if self.committed().membership_changed(block) {
            return Err(NoticeError::AlreadyChanged);
        }
        let is_unsigned = matches!(notice, Notice::Quarantine { .. } | Notice::Recover { .. });
        if is_unsigned && !statements.is_empty() {
            return Err(NoticeError::Signers { needed: 0, found: statements.len() });
        }
        let mut next = successor(self.membership(), block);
        match notice {
            Notice::Leave { member } => {
                self.check_status(*member, &[MemberStatus::Voting])?;
                self.check_self_signed(*member, notice, statements)?;
                set_status(&mut next, *member, MemberStatus::Left, "");
            }
            Notice::Rejoin { member } => {
                let allowed = [MemberStatus::Standby, MemberStatus::Left, MemberStatus::Ejected];
                self.check_status(*member, &allowed)?;
                self.check_self_signed(*member, notice, statements)?;
                set_status(&mut next, *member, MemberStatus::Voting, "");
                next.rules.grow(next.size());
            }
            Notice::Eject { members } => {
                self.check_ejection(members, notice, statements)?;
                for member in members {
                    set_status(&mut next, *member, MemberStatus::Ejected, "could not be reached");
                }
                let (before, after) = (self.membership().quorum().signers, next.quorum().signers);
                if after >= before {
                    return Err(NoticeError::Quorum { before, after });
                }
            }
            Notice::Quarantine { height, voted, vote, certified, certificate } => {
                self.check_status(vote.voter, &[MemberStatus::Voting])?;
                self.check_wrong_vote(block, *height, *voted, *certified, vote, certificate)?;
                let reason = format!("voted for another header at height {height}");
                set_status(&mut next, vote.voter, MemberStatus::Quarantined, &reason);
            }
            Notice::Recover { keep, admit, floor, reason, binary } => {
                let genesis = self.settings.genesis_membership.rules;
                recover(&mut next, keep, admit, *floor, reason, genesis)?;
                binary.inspect(|binary| allow_recovered(&mut next, *binary));
            }
            Notice::Support { member, protocol } => {
                use MemberStatus::{Ejected, Left, Standby, Voting};
                self.check_status(*member, &[Voting, Standby, Left, Ejected])?;
                self.check_self_signed(*member, notice, statements)?;
                let is_news = |it: &&mut Member| it.protocol != *protocol;
                let own = next.members.get_mut(usize::from(*member)).filter(is_news);
                let own = own.filter(|_| *protocol >= self.membership().protocol);
                own.ok_or(NoticeError::Protocol(*protocol))?.protocol = *protocol;
            }
        }
        if !has_executing_voter(&next) {
            return Err(NoticeError::LastVoter);
        }
        if next.is_quorum(|_| true) { Ok(next) } else { Err(NoticeError::Floor(next.rules.floor)) }
    }

    fn check_status(&self, member: u16, allowed: &[MemberStatus]) -> Result<(), NoticeError> {
        let found = self.membership().member(member);
        let status = found.ok_or(NoticeError::UnknownMember(member))?.status;
        if allowed.contains(&status) { Ok(()) } else { Err(NoticeError::Status { member, status }) }
    }

    /// Checks that the notice is signed by `member` and nobody else.
    fn check_self_signed(
        &self,
        member: u16,
        notice: &Notice,
        statements: &[NoticeSignature],
    ) -> Result<(), NoticeError> {
        match statements {
            [statement] if statement.member == member => self.check_statement(notice, statement),
            [statement] => Err(NoticeError::Signer(statement.member)),
            _ => Err(NoticeError::Signers { needed: 1, found: statements.len() }),
        }
    }

    fn check_statement(&self, notice: &Notice, by: &NoticeSignature) -> Result<(), NoticeError> {
        let member = self.membership().member(by.member);
        let member = member.ok_or(NoticeError::UnknownMember(by.member))?;
        let key = PublicKey::Ed25519(member.certificate.vote_key);
        let digest = notice_digest(self.chain(), self.membership().epoch, notice);
        let is_valid = verify(&key, &digest, &by.signature);
        if is_valid { Ok(()) } else { Err(NoticeError::Signature(by.member)) }
    }

    /// Checks that the ejection is signed by a quorum of the voters, none of whom it ejects.
    fn check_ejection(
        &self,
        members: &[u16],
        notice: &Notice,
        statements: &[NoticeSignature],
    ) -> Result<(), NoticeError> {
        let is_ordered = members.is_sorted_by(|a, b| a < b)
            && statements.is_sorted_by(|a, b| a.member < b.member);
        if members.is_empty() || !is_ordered {
            return Err(NoticeError::Order);
        }
        for member in members {
            self.check_status(*member, &[MemberStatus::Voting])?;
        }
        let quorum = self.membership().quorum();
        let (needed, found) = (usize::from(quorum.signers), statements.len());
        if found < needed {
            return Err(NoticeError::Signers { needed, found });
        }
        for statement in statements {
            let signer = self.membership().member(statement.member);
            if !signer.is_some_and(Member::votes) || members.contains(&statement.member) {
                return Err(NoticeError::Signer(statement.member));
            }
            self.check_statement(notice, statement)?;
        }
        let signers = statements.iter().filter_map(|by| self.membership().member(by.member));
        let (needed, found) = (quorum.executors, Quorum::of(signers).executors);
        if found < needed { Err(NoticeError::Executors { needed, found }) } else { Ok(()) }
    }

    /// Checks the proof of a wrong vote, which is the voter's own signed vote. It may be from any
    /// epoch since the member became a voter, because other members may have joined or left
    /// meanwhile. Votes from before its last readmission no longer count.
    fn check_wrong_vote(
        &self,
        block: BlockContext,
        height: u64,
        voted: Hash,
        certified: Hash,
        vote: &Vote,
        certificate: &Certificate,
    ) -> Result<(), NoticeError> {
        let member = self.membership().member(vote.voter);
        let first = member.ok_or(NoticeError::UnknownMember(vote.voter))?.since_epoch;
        let (epoch, last) = (certificate.epoch, self.membership().epoch);
        let outside = NoticeError::Epoch { found: epoch, first, last };
        if !(first..=last).contains(&epoch) {
            return Err(outside);
        }
        let then = self.membership_of(epoch).ok_or(outside)?;
        let next = self.membership_of(epoch.saturating_add(1)).map(|next| next.height);
        let is_below = height < block.height && next.is_none_or(|next| height <= next);
        // The genesis voters also certify height 0.
        if !is_below || (epoch > 0 && height <= then.height) {
            return Err(NoticeError::Height { epoch, height });
        }
        if voted == certified {
            return Err(NoticeError::SameHeader);
        }
        then.check(height, &certified, certificate)?;
        then.check_vote(height, &voted, vote)?;
        Ok(())
    }
}
