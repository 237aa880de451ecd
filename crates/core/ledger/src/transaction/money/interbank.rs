//! Payments between the customers of two banks.
//!
//! ```text
//!  payer ── redeemed ──▶ bank A ── owes, or settles at once ──▶ bank B ── issued ──▶ payee
//! ```
//! Each leg is an ordinary movement with the payment's own reason. The leg in A's token has only a
//! payer, and that in B's only a payee, so each bank's rules apply to its own customer.
//!
//! # Invariants
//! - Both legs and the obligation have the same amount.
//! - Beyond what it has prefunded, no payment makes one bank owe another more than that bank's
//!   limit, and no reversal more than twice the limit.
//! - A rule that would stop two banks from settling stops the payments between them, in every mode.

use crate::state::State;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::money::{FeeCharge, Movement};
use crate::transaction::{OperationResult, Transaction};
use crate::work::OPERATION;
use kanjo_types::interbank::{InterbankRecord, InterbankTerms, SettlementMode};
use kanjo_types::invariant::guaranteed;
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind};
use kanjo_types::netting::NettingRecord;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::RowKey;
use kanjo_types::{Amount, TokenId, UserId};

/// Both banks' sides of an agreement.
pub(crate) struct Agreement {
    pub own: InterbankRecord,
    pub other: InterbankRecord,
}

impl Agreement {
    /// Returns the agreement with the net debtor's side as its own.
    pub(crate) fn of_debtor(self) -> Self {
        if self.own.unsettled().gain() > 0 {
            Self { own: self.other, other: self.own }
        } else {
            self
        }
    }

    /// Returns whether the banks agree on how to settle, between two different wallets.
    pub(crate) fn settles_alike(&self) -> bool {
        let (own, other) = (self.own.terms, self.other.terms);
        own.settle_like(&other) && own.wallet != other.wallet
    }

    /// Returns the movement in which this bank pays the other.
    pub(crate) fn settlement(&self, amount: Amount) -> Movement {
        let (own, other) = (self.own.terms, self.other.terms);
        let accounts = AccountPair::balances(own.wallet, other.wallet);
        let posting = Posting::new(PostingKind::Settlement, own.settlement_token, accounts, amount);
        Movement::new(MoveReason::Settlement, posting)
    }

    /// Checks the other bank's limit after this one has sent `amount`, and returns the part of it
    /// that must settle in the same transaction.
    fn due_at_once(&self, amount: Amount, reason: MoveReason) -> Result<Amount, ResultCode> {
        let (own, is_reversal) = (&self.own, reason == MoveReason::Reversal);
        let owed = match own.terms.mode {
            // This bank could make the other seem to owe it, by not confirming what was settled.
            SettlementMode::Confidential(_) => own.sent.outstanding().0,
            SettlementMode::Immediate | SettlementMode::Netting => own.unsettled().loss(),
        };
        // A thief must not prevent a reversal by filling the limit. Without any bound, however, a
        // failing bank could reverse all payments for which it has already been paid.
        let credit = self.other.terms.limit.0 * if is_reversal { 2 } else { 1 };
        let excess =
            Amount(owed.saturating_sub(credit).saturating_sub(own.prefunded.0)).min(amount);
        let is_over = excess > Amount::ZERO;
        match own.terms.mode {
            _ if is_over && !is_reversal => Err(ResultCode::InterbankLimit),
            // Only the banks' terminals can settle in this mode.
            SettlementMode::Confidential(_) if is_over => Err(ResultCode::InterbankLimit),
            SettlementMode::Netting | SettlementMode::Confidential(_) => Ok(excess),
            SettlementMode::Immediate => Ok(amount),
        }
    }
}

impl Transaction<'_> {
    /// Returns the rows of two banks, if both have set their terms.
    pub(crate) fn agreement(&self, token: TokenId, other: TokenId) -> Option<Agreement> {
        let side = |own, other| self.get::<InterbankRecord>(RowKey::interbank(own, other)).cloned();
        Some(Agreement { own: side(token, other)?, other: side(other, token)? })
    }

    /// Returns how often the signers of a bank's terms have revoked their standing authority. A
    /// thief with an issuer's keys could otherwise keep issuing the token, from another of its own.
    pub(crate) fn revocations_of(&self, signers: &[UserId]) -> u64 {
        signers.iter().map(|user| self.revocations(*user)).sum()
    }

    /// Returns whether the banks agree on how to settle, and neither has revoked its authority.
    pub(crate) fn can_settle(&self, agreement: &Agreement) -> bool {
        agreement.settles_alike()
            && self.is_authorised(&agreement.own)
            && self.is_authorised(&agreement.other)
    }

    /// Returns whether no signer of a bank's terms has revoked its authority since.
    pub(crate) fn is_authorised(&self, side: &InterbankRecord) -> bool {
        self.revocations_of(&side.signers) == side.revocations
    }

    /// Returns the agreement if a movement for `reason` can pass under it. A bank disables its
    /// terms when it discovers a fraud, and the stolen money must still come back.
    fn usable_agreement(
        &self,
        token: TokenId,
        other: TokenId,
        reason: MoveReason,
    ) -> Option<Agreement> {
        let is_usable = |terms: InterbankTerms| {
            (terms.enabled || reason == MoveReason::Reversal) && self.can_be_paid_under(terms)
        };
        let agreement = self.agreement(token, other).filter(|it| self.can_settle(it));
        agreement.filter(|it| is_usable(it.own.terms) && is_usable(it.other.terms))
    }

    /// Returns whether a new debt could be settled under a bank's terms. A freeze or a lack of
    /// funds only delays that, whereas these causes last until the banks change their terms.
    fn can_be_paid_under(&self, terms: InterbankTerms) -> bool {
        !self.is_closed(terms.wallet)
            && match terms.mode {
                SettlementMode::Immediate => true,
                SettlementMode::Netting => self.can_be_netted(terms.settlement_token),
                SettlementMode::Confidential(id) => self
                    .get::<NettingRecord>(RowKey::item(id.0))
                    .is_some_and(|netting| netting.wound_down_ms.is_none()),
            }
    }

    /// Returns whether a token has neither limits nor a fee. Those apply to individual payments,
    /// which netting merges.
    pub(crate) fn can_be_netted(&self, token: TokenId) -> bool {
        self.policy(token, self.time_ms())
            .is_none_or(|it| it.classes.is_empty() && it.fee.is_none())
    }

    /// Stages both rows with the flows of `own`.
    pub(crate) fn put_agreement(&mut self, Agreement { own, other }: Agreement) {
        assert_eq!((own.token, own.other), (other.other, other.token), "the rows name each other");
        for flow in [own.sent, own.received] {
            assert!(flow.settled <= flow.total, "banks settle no more than was paid");
        }
        let other = InterbankRecord { sent: own.received, received: own.sent, ..other };
        self.put(own);
        self.put(other);
    }

    /// Returns the agreement under which a movement crosses, and its debit and credit leg.
    fn legs(
        &self,
        movement: &Movement,
        payee_token: TokenId,
    ) -> Result<(Agreement, [Movement; 2]), ResultCode> {
        let token = movement.posting.token;
        let agreement = self.usable_agreement(token, payee_token, movement.reason);
        let agreement = agreement.ok_or(ResultCode::NoInterbankAgreement)?;
        let [payer, payee] =
            movement.parties().map(|it| guaranteed(it, "banks pay between wallets"));
        let mut debit = Movement { payee_token: None, ..movement.clone() };
        let mut credit =
            Movement { beneficiary: None, held_fee: FeeCharge::default(), ..debit.clone() };
        credit.posting.token = payee_token;
        credit.posting.from = Account::Interbank { token, wallet: payer };
        credit.posting.to = Account::Balance(payee);
        match movement.beneficiary {
            Some(_) => debit.payee_token = Some(payee_token),
            None => debit.posting.to = Account::Interbank { token: payee_token, wallet: payee },
        }
        Ok((agreement, [debit, credit]))
    }

    /// Checks the rules of both banks that do not depend on the amount. Returns a concealed cause.
    #[cold]
    pub(super) fn check_between_banks(
        &self,
        movement: &Movement,
        payee_token: TokenId,
    ) -> Result<Option<ResultCode>, ResultCode> {
        let (_, [debit, credit]) = self.legs(movement, payee_token)?;
        Ok(self.check_in_token(&debit)?.or(self.check_in_token(&credit)?))
    }

    /// Pays the payee of `movement` in `payee_token`. Returns the fee of the payer's bank. A hold
    /// stays in the payer's token, and uses none of the banks' limit until its capture.
    #[cold]
    pub(super) fn move_between_banks(
        &mut self,
        movement: Movement,
        payee_token: TokenId,
    ) -> Result<FeeCharge, ResultCode> {
        self.work().add(OPERATION);
        let (agreement, [debit, credit]) = self.legs(&movement, payee_token)?;
        // The books of another bank take no date from this one's accountant.
        if self.value_date.is_some() {
            return Err(ResultCode::DatedInterbank);
        }
        if movement.beneficiary.is_some() {
            let fee = self.move_in_token(debit)?;
            let concealed = self.check_in_token(&credit)?;
            return self.report_last(&credit, concealed).map(|()| fee);
        }
        // The credit is posted first, so that a fee cannot come between the legs. The payer's
        // restrictions are still reported first, as in any payment.
        self.check_in_token(&debit)?.map_or(Ok(()), Err)?;
        let payee_fee = self.move_in_token(credit)?;
        assert_eq!(payee_fee.amount, Amount::ZERO, "only the payer's bank charges a fee");
        // The supply is the bank's cash. Only money that it has lent can exceed it.
        let fee = self.move_in_token(debit).map_err(|code| match code {
            ResultCode::NothingIssued => ResultCode::InterbankUnfunded,
            code => code,
        })?;
        let (amount, reason) = (movement.posting.amount, movement.reason);
        self.among_others(|tx| tx.record_obligation(agreement, amount, reason))?;
        Ok(fee)
    }

    fn record_obligation(
        &mut self,
        mut agreement: Agreement,
        amount: Amount,
        reason: MoveReason,
    ) -> OperationResult {
        let sent = &mut agreement.own.sent;
        sent.total = sent.total.checked_add(amount).ok_or(ResultCode::SupplyOverflow)?;
        let due = agreement.due_at_once(amount, reason)?;
        agreement.own.sent.settled.0 += due.0;
        let settled = if due == Amount::ZERO {
            // A frozen bank could otherwise spend its claims and its credit.
            self.check_movement(&agreement.settlement(amount))
        } else {
            // Without a savepoint, a balance limit would be reported only at the very end.
            self.atomically(|tx| tx.move_money(agreement.settlement(due))).map(drop)
        };
        // The customer must not take a bank's freeze, limit or lack of funds for its own.
        settled.or(Err(ResultCode::SettlementFailed))?;
        self.put_agreement(agreement);
        Ok(())
    }
}

impl State {
    /// Returns whether payments can pass between the banks of two tokens.
    #[must_use]
    pub fn has_active_agreement(&self, token: TokenId, other: TokenId) -> bool {
        self.read(|tx| tx.usable_agreement(token, other, MoveReason::Transfer).is_some())
    }
}
