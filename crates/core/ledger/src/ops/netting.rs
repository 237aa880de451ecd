//! Confidential netting on the ledger: banks' hidden balances, the bulletin board of their rounds,
//! and settlements.
//!
//! ```text
//!  create ─▶ pay in ─▶ open a round ─▶ post … post ─▶ settle ─▶ pay out
//!                           ▲   the board: versions of the netting's row,   │
//!                           └── in order, with times ───────────────────────┘
//! ```
//! The ledger does not run the round. Each member computes it from the board, using the rules in
//! `kanjo-netting`. The ledger accepts a settlement if it balances and every member in it has
//! signed its own part and proven that it can pay.
//!
//! # Invariants
//! - A netting holds what was paid in less what was paid out. Settlements do not change the total.
//! - A member's account changes only with its signature.
//! - A settlement is atomic across all members in it.

use crate::admission::PreparedTransaction;
use crate::execute::OperationResult;
use crate::execute::context::ExecutionContext;
use crate::ledger::Ledger;
use kanjo_netting::settlement::{
    Accounts, Pair, Payout, SettledPrefix, Settlement, SettlementError, paid_in,
};
use kanjo_netting::{LEAVE_MESSAGE, Party, Roster};
use kanjo_types::journal::{Account, Posting, PostingKind};
use kanjo_types::money::FreezeTarget;
use kanjo_types::netting::{
    Commitment, DECIMALS_MAX, MEMBERS_MAX, MESSAGES_MAX, NettingAccount, NettingMember,
    NettingRecord, NettingTimeouts, SettledObligations,
};
use kanjo_types::outcome::{Refusal, ResultCode};
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::transaction::RefusalError;
use kanjo_types::{
    Amount, Hash, NettingId, Operation, PublicKey, SignedTransaction, TokenId, WalletId, codec,
};

/// Limit on a netting's total holdings. It keeps every balance, plus all that others can owe it,
/// within the range of the proofs.
const HELD_MAX: u128 = 1 << 63;
/// Returns the indexes of the operations that carry proofs.
fn operations_with_proofs(transaction: &SignedTransaction) -> impl Iterator<Item = usize> {
    let proves = |operation: &Operation| {
        matches!(operation, Operation::PayOutOfNetting { .. } | Operation::SettleNetting { .. })
    };
    let operations = transaction.body.operations.iter().enumerate();
    operations.filter(move |(_, operation)| proves(operation)).map(|(position, _)| position)
}

/// Checks that a transaction has at most one settlement or payout. Further ones would depend on
/// what the first one changes, and every node would have to verify their proofs.
pub(crate) fn check_single_proof_operation(
    transaction: &SignedTransaction,
) -> Result<(), RefusalError> {
    operations_with_proofs(transaction).nth(1).map_or(Ok(()), |position| {
        let field = format!("body.operations[{position}].type");
        Err(RefusalError::new(Refusal::InvalidNetting, field))
    })
}

/// Lower bound on the encoded size of a settlement per member, in bytes.
const SETTLEMENT_BYTES_PER_MEMBER: usize = 800;

/// Returns an upper bound on the number of proofs in a transaction. Each takes about a millisecond
/// to verify.
pub(crate) fn proof_count(transaction: &SignedTransaction) -> usize {
    let of = |operation: &Operation| match operation {
        Operation::PayOutOfNetting { .. } => 1,
        Operation::SettleNetting { settlement, .. } => {
            1 + settlement.len() / SETTLEMENT_BYTES_PER_MEMBER
        }
        _ => 0,
    };
    transaction.body.operations.iter().map(of).sum()
}

/// Verifies the proofs of a transaction. This needs no ledger state.
///
/// # Errors
/// [`Refusal::InvalidNetting`] if a proof is malformed or invalid.
pub(crate) fn check_proofs(transaction: &SignedTransaction) -> Result<(), RefusalError> {
    for (position, operation) in transaction.body.operations.iter().enumerate() {
        let invalid = |field: &str, why: &dyn std::fmt::Display| {
            let field = format!("body.operations[{position}].{field}: {why}");
            Err(RefusalError::new(Refusal::InvalidNetting, field))
        };
        match operation {
            Operation::PayOutOfNetting { amount, proof, .. } => {
                let payout = codec::from_bytes::<Payout>(proof).ok();
                let amount = u64::try_from(amount.0).ok();
                let after = payout.zip(amount).and_then(|(payout, amount)| payout.check(amount));
                if after.is_none() {
                    return invalid(
                        "proof",
                        &"does not prove that the member's balance covers the amount",
                    );
                }
            }
            Operation::SettleNetting { settlement, .. } => {
                let settlement = match codec::from_bytes::<Settlement>(settlement) {
                    Ok(settlement) => settlement,
                    Err(error) => return invalid("settlement", &error),
                };
                if settlement.parties.len() > MEMBERS_MAX {
                    return invalid("settlement", &"has more members than a netting can have");
                }
                if let Err(error) = settlement.check() {
                    return invalid("settlement", &error);
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Adapter that exposes a netting's account rows to `kanjo-netting`.
struct LedgerAccounts<'a> {
    ledger: &'a Ledger,
    netting: NettingId,
}

impl Accounts for LedgerAccounts<'_> {
    fn key(&self, party: Party) -> Option<PublicKey> {
        Some(self.ledger.netting_account(self.netting, party.0).ok()?.member.key)
    }

    fn balance(&self, party: Party) -> Option<Commitment> {
        Some(self.ledger.netting_account(self.netting, party.0).ok()?.balance)
    }

    fn settled(&self, (payer, payee): Pair) -> SettledPrefix {
        let account = self.ledger.netting_account(self.netting, payer.0).ok();
        let owed = account.and_then(|account| {
            let index =
                account.settled_obligations.binary_search_by_key(&payee.0, |owed| owed.to).ok()?;
            account.settled_obligations.get(index)
        });
        owed.map_or_else(SettledPrefix::default, |owed| SettledPrefix {
            count: owed.count,
            total: owed.total,
        })
    }
}

impl Ledger {
    fn netting(&self, id: NettingId) -> Result<&NettingRecord, ResultCode> {
        match self.auxiliary_record(Table::Nettings, RowKey::item(id.0)) {
            Some(Record::Netting(record)) => Ok(record),
            _ => Err(ResultCode::UnknownNetting),
        }
    }

    fn netting_account(&self, id: NettingId, member: u16) -> Result<&NettingAccount, ResultCode> {
        let key = RowKey::netting_account(id, member);
        match self.auxiliary_record(Table::NettingAccounts, key) {
            Some(Record::NettingAccount(account)) => Ok(account),
            _ => Err(ResultCode::UnknownNetting),
        }
    }

    /// Returns the netting and the account of `member`, whose user must have signed.
    fn netting_of_signer(
        &self,
        ctx: &ExecutionContext<'_>,
        id: NettingId,
        member: u16,
    ) -> Result<(NettingRecord, NettingAccount), ResultCode> {
        let (netting, account) = (self.netting(id)?, self.netting_account(id, member)?);
        if !ctx.signed_by(&account.member.user) {
            return Err(ResultCode::NotMember);
        }
        Ok((netting.clone(), account.clone()))
    }

    /// Refuses proofs that cannot take effect in the current state, before they are verified. Nodes
    /// call this at admission, because verification is expensive and anyone can submit proofs.
    ///
    /// # Errors
    /// [`Refusal::InvalidNetting`] if the author is not the member named, the settlement is not for
    /// the current round, or the proof refers to an outdated balance.
    pub fn precheck_proofs(&self, prepared: &PreparedTransaction) -> Result<(), RefusalError> {
        let body = &prepared.transaction().body;
        let Some(position) = operations_with_proofs(prepared.transaction()).next() else {
            return Ok(());
        };
        let account_of_author = |id, member| {
            let account = self.netting_account(id, member).ok()?;
            (account.member.user == body.author).then_some((self.netting(id).ok()?, account))
        };
        let is_applicable = match body.operations.get(position) {
            Some(Operation::PayOutOfNetting { netting, member, proof, .. }) => {
                let payout = codec::from_bytes::<Payout>(proof).ok();
                let own = payout.zip(account_of_author(*netting, *member));
                own.is_some_and(|(payout, (netting, account))| {
                    payout.roster == netting.roster && payout.before == account.balance
                })
            }
            Some(Operation::SettleNetting { netting, member, settlement }) => {
                let settlement = codec::from_bytes::<Settlement>(settlement).ok();
                let own = settlement.zip(account_of_author(*netting, *member));
                own.is_some_and(|(settlement, (record, _))| {
                    let rows = LedgerAccounts { ledger: self, netting: *netting };
                    (settlement.roster, settlement.round) == (record.roster, record.round)
                        && settlement.is_current(&rows).is_ok()
                })
            }
            _ => true,
        };
        if is_applicable {
            return Ok(());
        }
        let field = format!(
            "body.operations[{position}]: not valid for this member or for the current state"
        );
        Err(RefusalError::new(Refusal::InvalidNetting, field))
    }

    pub(crate) fn create_netting(
        &mut self,
        ctx: &ExecutionContext<'_>,
        token: TokenId,
        context: Hash,
        members: &[NettingMember],
        timeouts: NettingTimeouts,
    ) -> OperationResult {
        let decimals = self.token_record(token).ok_or(ResultCode::UnknownToken)?.decimals;
        if members.iter().any(|member| !self.user_known(&member.user)) {
            return Err(ResultCode::UnknownUser);
        }
        self.check_issuer(ctx, token)?;
        if decimals > DECIMALS_MAX {
            return Err(ResultCode::TooManyDecimals);
        }
        let roster = *Roster::new(&context, members.to_vec()).id();
        let id = NettingId::derive(&roster, token);
        if self.netting(id).is_ok() {
            return Err(ResultCode::NettingExists);
        }
        for (number, member) in (0..).zip(members) {
            self.stage_auxiliary(Record::NettingAccount(Box::new(NettingAccount {
                netting: id,
                number,
                links: Links::default(),
                member: *member,
                balance: Commitment::ZERO,
                settled_obligations: Vec::new(),
            })));
        }
        self.stage_netting(NettingRecord {
            id,
            links: Links::default(),
            token,
            roster,
            context,
            members: u16::try_from(members.len()).map_err(|_| ResultCode::LimitExceeded)?,
            timeouts,
            held: Amount::ZERO,
            round: 0,
            opened_ms: 0,
            message_counts: vec![0; members.len()],
            settled: 0,
            settlement: Hash::ZERO,
        });
        Ok(())
    }

    fn stage_netting(&mut self, record: NettingRecord) {
        self.stage_auxiliary(Record::Netting(Box::new(record)));
    }

    pub(crate) fn pay_into_netting(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (id, member): (NettingId, u16),
        from: WalletId,
        amount: Amount,
    ) -> OperationResult {
        let (mut netting, mut account) = self.netting_of_signer(ctx, id, member)?;
        let owner =
            self.wallet_owner(from, netting.token).ok_or(ResultCode::UnknownSourceWallet)?;
        if !ctx.signed_by(&owner) {
            return Err(ResultCode::NotWalletOwner);
        }
        self.withdraw(ctx, netting.token, from, amount)?;
        let accounts = (Account::Balance(from), Account::Netting(id));
        self.add_posting(ctx, Posting::new(PostingKind::PayIn, netting.token, accounts, amount));
        let held = netting.held.checked_add(amount).filter(|held| held.0 <= HELD_MAX);
        netting.held = held.ok_or(ResultCode::BalanceOverflow)?;
        let units = u64::try_from(amount.0).map_err(|_| ResultCode::BalanceOverflow)?;
        account.balance =
            paid_in(&account.balance, units).ok_or(ResultCode::NettingBalanceChanged)?;
        self.stage_netting(netting);
        self.stage_auxiliary(Record::NettingAccount(Box::new(account)));
        Ok(())
    }

    pub(crate) fn pay_out_of_netting(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (id, member): (NettingId, u16),
        to: WalletId,
        amount: Amount,
        proof: &[u8],
    ) -> OperationResult {
        let (mut netting, mut account) = self.netting_of_signer(ctx, id, member)?;
        // The proof was verified for this amount at admission.
        let payout =
            codec::from_bytes::<Payout>(proof).map_err(|_| ResultCode::NettingBalanceChanged)?;
        let is_matching = payout.roster == netting.roster
            && payout.party == Party(member)
            && payout.before == account.balance;
        let units = u64::try_from(amount.0).ok().filter(|_| is_matching);
        let after = units.and_then(|units| payout.after(units));
        account.balance = after.ok_or(ResultCode::NettingBalanceChanged)?;
        let held = netting.held.checked_sub(amount);
        netting.held = held.ok_or(ResultCode::InsufficientFunds)?;
        self.deposit(ctx, netting.token, to, amount)?;
        let accounts = (Account::Netting(id), Account::Balance(to));
        self.add_posting(ctx, Posting::new(PostingKind::PayOut, netting.token, accounts, amount));
        self.stage_netting(netting);
        self.stage_auxiliary(Record::NettingAccount(Box::new(account)));
        Ok(())
    }

    pub(crate) fn open_netting_round(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (id, member): (NettingId, u16),
    ) -> OperationResult {
        let (mut netting, _) = self.netting_of_signer(ctx, id, member)?;
        if netting.is_open(ctx.time_ms()) && !have_all_left(&netting, ctx.time_ms()) {
            return Err(ResultCode::RoundOpen);
        }
        netting.round += 1;
        netting.opened_ms = ctx.time_ms();
        netting.message_counts.fill(0);
        self.stage_netting(netting);
        Ok(())
    }

    /// Counts a message posted to the board. The message itself is stored only in the transaction.
    pub(crate) fn post_to_netting(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (id, member): (NettingId, u16),
        round: u64,
        message: &[u8],
    ) -> OperationResult {
        let (mut netting, _) = self.netting_of_signer(ctx, id, member)?;
        if round != netting.round || !netting.is_open(ctx.time_ms()) {
            return Err(ResultCode::NoSuchRound);
        }
        let message_count = netting
            .message_counts
            .get_mut(usize::from(member))
            .ok_or(ResultCode::UnknownNetting)?;
        if *message_count >= MESSAGES_MAX {
            return Err(ResultCode::TooManyMessages);
        }
        *message_count = if message == LEAVE_MESSAGE { MESSAGES_MAX } else { *message_count + 1 };
        self.stage_netting(netting);
        Ok(())
    }

    pub(crate) fn settle_netting(
        &mut self,
        ctx: &ExecutionContext<'_>,
        (id, member): (NettingId, u16),
        settlement: &[u8],
    ) -> OperationResult {
        let (mut netting, _) = self.netting_of_signer(ctx, id, member)?;
        // Admission has already verified that the settlement balances.
        let settlement = codec::from_bytes::<Settlement>(settlement)
            .map_err(|_| ResultCode::NettingBalanceChanged)?;
        if settlement.roster != netting.roster {
            return Err(ResultCode::NettingBalanceChanged);
        }
        if settlement.round != netting.round || !netting.is_open(ctx.time_ms()) {
            return Err(ResultCode::NoSuchRound);
        }
        if self.freeze_at(netting.token, FreezeTarget::Token, ctx.time_ms()).is_some() {
            return Err(ResultCode::TokenFrozen);
        }
        settlement.fits(&LedgerAccounts { ledger: self, netting: id }).map_err(
            |error| match error {
                SettlementError::NoConsent => ResultCode::NoConsent,
                _ => ResultCode::NettingBalanceChanged,
            },
        )?;
        let mut chains = settlement.chains.iter().peekable();
        for one in &settlement.parties {
            let mut account = self.netting_account(id, one.party.0)?.clone();
            account.balance = one.after;
            // Both lists are sorted by payer.
            while let Some(chain) = chains.next_if(|chain| chain.payer == one.party) {
                let SettledPrefix { count, total } = chain.after;
                upsert_settled(
                    &mut account.settled_obligations,
                    SettledObligations { to: chain.payee.0, count, total },
                );
            }
            self.stage_auxiliary(Record::NettingAccount(Box::new(account)));
        }
        netting.settled += 1;
        netting.settlement = settlement.root();
        self.stage_netting(netting);
        Ok(())
    }
}

/// Returns whether every participant has left the latest round, and nobody else can still join it.
/// A settlement does not suffice: two members could end every round by settling between themselves.
fn have_all_left(netting: &NettingRecord, time_ms: u64) -> bool {
    let counts = &netting.message_counts;
    let is_gathering = time_ms < netting.opened_ms.saturating_add(netting.timeouts.gathering_ms);
    counts.contains(&MESSAGES_MAX)
        && counts.iter().all(|count| *count == MESSAGES_MAX || (*count == 0 && !is_gathering))
}

fn upsert_settled(owes: &mut Vec<SettledObligations>, settled: SettledObligations) {
    match owes.binary_search_by_key(&settled.to, |owed| owed.to) {
        Ok(index) => owes.splice(index..=index, [settled]).for_each(drop),
        Err(index) => owes.insert(index, settled),
    }
}

#[cfg(test)]
mod tests;
