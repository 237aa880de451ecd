//! Confidential netting on the ledger: banks' hidden balances, the bulletin board of their rounds,
//! and settlements.
//!
//! ```text
//!  create ─▶ pay in ─▶ open a round ─▶ post … post ─▶ settle ─▶ pay out ─▶ wind down ─▶ close
//!                           ▲   the board: versions of the netting's row,   │
//!                           └── in order, with times ───────────────────────┘
//! ```
//! The ledger does not run the round. Each member computes it from the board, using the rules in
//! `kanjo-netting`. The ledger accepts a settlement if it balances and every member in it has
//! signed its own part and proven that it can pay.
//!
//! # Invariants
//! - A netting holds what was paid in less what was paid out. Settlements do not change the total.
//! - Until the wind-down, a member's account changes only with its signature.
//! - Money enters and leaves an account only through the member's one wallet, or by a settlement.
//!   A member settles only if that wallet could both pay and be paid.
//! - After the wind-down, every account can be closed, and the netting then holds nothing.
//! - A settlement is atomic across all members in it.

use crate::transaction::money::Movement;
use crate::transaction::money::reason::MoveReason;
use crate::transaction::{OperationResult, Transaction};
use crate::work::{OPERATION, ROW_SCANNED};
use kanjo_netting::commitment::Opening;
use kanjo_netting::settlement::{
    Accounts, Pair, Payout, SettledPrefix, Settlement, SettlementError, paid_in,
};
use kanjo_netting::{LEAVE_MESSAGE, Party, Roster};
use kanjo_types::journal::{Account, AccountPair, Posting, PostingKind};
use kanjo_types::money::Role;
use kanjo_types::netting::{
    CLOSING_PERIOD_MS, Commitment, DECIMALS_MAX, EncryptedOpening, MESSAGES_MAX, NettingAccount,
    NettingMember, NettingRecord, NettingTimeouts, SettledObligations,
};
use kanjo_types::outcome::ResultCode;
use kanjo_types::policy::ClassLimits;
use kanjo_types::record::RowKey;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::{Amount, Hash, NettingId, PublicKey, TokenId, WalletId, codec};

/// Limit on a netting's total holdings. It keeps every balance, plus all that others can owe it,
/// within the range of the proofs.
const HELD_MAX: u128 = 1 << 63;

/// Adapter that exposes a netting's account rows to `kanjo-netting`.
pub(crate) struct LedgerAccounts<'a> {
    pub tx: &'a Transaction<'a>,
    pub netting: NettingId,
}

impl Accounts for LedgerAccounts<'_> {
    fn key(&self, party: Party) -> Option<PublicKey> {
        Some(netting_account(self.tx, self.netting, party.0).ok()?.member.key)
    }

    fn balance(&self, party: Party) -> Option<Commitment> {
        Some(netting_account(self.tx, self.netting, party.0).ok()?.balance)
    }

    fn settled(&self, (payer, payee): Pair) -> SettledPrefix {
        let account = netting_account(self.tx, self.netting, payer.0).ok();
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

pub(crate) fn find_netting<'t>(
    tx: &'t Transaction<'_>,
    id: NettingId,
) -> Result<&'t NettingRecord, ResultCode> {
    tx.get(RowKey::item(id.0)).ok_or(ResultCode::UnknownNetting)
}

pub(crate) fn netting_account<'t>(
    tx: &'t Transaction<'_>,
    id: NettingId,
    member: u16,
) -> Result<&'t NettingAccount, ResultCode> {
    let key = RowKey::netting_account(id, member);
    tx.get(key).ok_or(ResultCode::UnknownNetting)
}

/// Returns the netting and the account of `member`, whose user must have signed. The netting must
/// not be wound down.
fn netting_of_signer(
    tx: &Transaction<'_>,
    id: NettingId,
    member: u16,
) -> Result<(NettingRecord, NettingAccount), ResultCode> {
    let (netting, account) = (find_netting(tx, id)?, netting_account(tx, id, member)?);
    if !tx.signed_by(&account.member.user) {
        return Err(ResultCode::NotMember);
    }
    if netting.wound_down_ms.is_some() {
        return Err(ResultCode::NettingWoundDown);
    }
    Ok((netting.clone(), account.clone()))
}

/// Checks that no fee or limit applies to `wallet`. Hidden amounts would evade it.
fn check_no_fee_or_limit(
    tx: &Transaction<'_>,
    token: TokenId,
    wallet: WalletId,
) -> OperationResult {
    let Some(policy) = tx.policy(token, tx.time_ms()) else { return Ok(()) };
    let limits = policy.limits(tx.terms(wallet, token).class);
    if policy.fee.is_some() || limits != ClassLimits::default() {
        return Err(ResultCode::PolicyForbids);
    }
    Ok(())
}

/// Checks that the token's rules let a member settle. The ledger cannot see whether it pays or is
/// paid, so it must be allowed both.
fn check_may_settle(tx: &Transaction<'_>, netting: &NettingRecord, member: u16) -> OperationResult {
    let wallet = netting_account(tx, netting.id, member)?.wallet;
    let accounts = AccountPair::balances(wallet, wallet);
    let posting = Posting::new(PostingKind::Netting, netting.token, accounts, Amount::ZERO);
    tx.check_movement(&Movement::new(MoveReason::NettingSettlement, posting))?;
    check_no_fee_or_limit(tx, netting.token, wallet)
}

/// Excludes the members that may not settle from the latest round. The others read this on the
/// board, and continue without waiting for them.
fn exclude_restricted(tx: &mut Transaction<'_>, netting: &mut NettingRecord) -> OperationResult {
    tx.charge_work(OPERATION / 2 * usize::from(netting.members))?;
    for member in 0..netting.members {
        let Err(position) = netting.excluded.binary_search(&member) else { continue };
        if check_may_settle(tx, netting, member).is_err() {
            netting.excluded.insert(position, member);
            let count = netting.message_counts.get_mut(usize::from(member));
            *count.ok_or(ResultCode::UnknownNetting)? = MESSAGES_MAX;
        }
    }
    Ok(())
}

pub(crate) fn create_netting(
    tx: &mut Transaction<'_>,
    token: TokenId,
    context: Hash,
    members: &[NettingMember],
    timeouts: NettingTimeouts,
) -> OperationResult {
    let decimals = tx.token_record(token).ok_or(ResultCode::UnknownToken)?.decimals;
    if members.iter().any(|member| !tx.user_known(&member.user)) {
        return Err(ResultCode::UnknownUser);
    }
    tx.check_role(token, Role::Issuer)?;
    if decimals > DECIMALS_MAX {
        return Err(ResultCode::TooManyDecimals);
    }
    let roster = *Roster::new(&context, members.to_vec()).id();
    let id = NettingId::derive(&roster, token);
    if find_netting(tx, id).is_ok() {
        return Err(ResultCode::NettingExists);
    }
    for (number, member) in (0..).zip(members) {
        let wallet = WalletId::derive(tx.chain(), member.user, 0);
        tx.owner_of(wallet).ok_or(ResultCode::UnknownWallet)?;
        check_no_fee_or_limit(tx, token, wallet)?;
        tx.put(NettingAccount {
            netting: id,
            number,
            links: Links::default(),
            member: *member,
            balance: Commitment::ZERO,
            settled_obligations: Vec::new(),
            wallet,
            opening: EncryptedOpening::default(),
        });
    }
    tx.put(NettingRecord {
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
        excluded: Vec::new(),
        wound_down_ms: None,
    });
    Ok(())
}

pub(crate) fn pay_into_netting(
    tx: &mut Transaction<'_>,
    id: NettingId,
    member: u16,
    from: WalletId,
    amount: Amount,
) -> OperationResult {
    let (mut netting, mut account) = netting_of_signer(tx, id, member)?;
    if from != account.wallet {
        return Err(ResultCode::NotMemberWallet);
    }
    check_no_fee_or_limit(tx, netting.token, from)?;
    let accounts = AccountPair { from: Account::Balance(from), to: Account::Netting(id) };
    let posting = Posting::new(PostingKind::PayIn, netting.token, accounts, amount);
    tx.move_money(Movement::new(MoveReason::IntoNetting, posting))?;
    let held = netting.held.checked_add(amount).filter(|held| held.0 <= HELD_MAX);
    netting.held = held.ok_or(ResultCode::BalanceOverflow)?;
    let units = u64::try_from(amount.0).map_err(|_| ResultCode::BalanceOverflow)?;
    account.balance = paid_in(&account.balance, units).ok_or(ResultCode::NettingBalanceChanged)?;
    account.opening.amount = account.opening.amount.wrapping_add(units);
    tx.put(netting);
    tx.put(account);
    Ok(())
}

pub(crate) fn pay_out_of_netting(
    tx: &mut Transaction<'_>,
    id: NettingId,
    member: u16,
    to: WalletId,
    amount: Amount,
    proof: &[u8],
) -> OperationResult {
    let (netting, mut account) = netting_of_signer(tx, id, member)?;
    if to != account.wallet {
        return Err(ResultCode::NotMemberWallet);
    }
    // The proof was verified for this amount at admission.
    let payout =
        codec::from_bytes::<Payout>(proof).map_err(|_| ResultCode::NettingBalanceChanged)?;
    let is_matching = payout.roster == netting.roster
        && payout.party == Party(member)
        && payout.before == account.balance;
    let units = u64::try_from(amount.0).ok().filter(|_| is_matching);
    let units = units.ok_or(ResultCode::NettingBalanceChanged)?;
    account.balance = payout.after(units).ok_or(ResultCode::NettingBalanceChanged)?;
    account.opening.amount = account.opening.amount.wrapping_sub(units);
    pay_to_wallet(tx, MoveReason::OutOfNetting, netting, account, amount)
}

/// Pays `amount` from the netting to the account's wallet, and writes both rows.
fn pay_to_wallet(
    tx: &mut Transaction<'_>,
    reason: MoveReason,
    mut netting: NettingRecord,
    account: NettingAccount,
    amount: Amount,
) -> OperationResult {
    assert_eq!(account.netting, netting.id, "an account is paid by its own netting");
    // This can fail after the issuer has given an absent member more than its balance.
    netting.held = netting.held.checked_sub(amount).ok_or(ResultCode::InsufficientFunds)?;
    if amount > Amount::ZERO {
        let accounts = AccountPair {
            from: Account::Netting(netting.id),
            to: Account::Balance(account.wallet),
        };
        let posting = Posting::new(PostingKind::PayOut, netting.token, accounts, amount);
        tx.move_money(Movement::new(reason, posting))?;
    }
    tx.put(netting);
    tx.put(account);
    Ok(())
}

pub(crate) fn wind_down_netting(tx: &mut Transaction<'_>, id: NettingId) -> OperationResult {
    let mut netting = find_netting(tx, id)?.clone();
    tx.check_role(netting.token, Role::Issuer)?;
    if netting.wound_down_ms.replace(tx.time_ms()).is_some() {
        return Err(ResultCode::NettingWoundDown);
    }
    tx.put(netting);
    Ok(())
}

/// Pays out a member's whole balance. The member need not sign, because it may be suspended,
/// unwilling or without its key, and the money can only go to its own wallet.
pub(crate) fn close_netting_account(
    tx: &mut Transaction<'_>,
    id: NettingId,
    member: u16,
    amount: Amount,
    blinding: Option<Hash>,
) -> OperationResult {
    let netting = find_netting(tx, id)?.clone();
    let mut account = netting_account(tx, id, member)?.clone();
    let wound_down_ms = netting.wound_down_ms.ok_or(ResultCode::NettingActive)?;
    if account.balance == Commitment::ZERO {
        return Err(ResultCode::NettingBalanceChanged);
    }
    tx.charge_work(ROW_SCANNED * usize::from(netting.members))?;
    let is_closed =
        |other| netting_account(tx, id, other).is_ok_and(|it| it.balance == Commitment::ZERO);
    let is_last = (0..netting.members).all(|other| other == member || is_closed(other));
    let is_allowed = match blinding {
        _ if is_last => amount == netting.held,
        Some(blinding) => {
            let units = u64::try_from(amount.0).ok();
            let opening = units.and_then(|units| Opening::from_parts(units, blinding.0));
            opening.is_some_and(|opening| opening.sum().commitment() == account.balance)
        }
        // The ledger cannot tell how several absent members share the rest, so the issuer decides.
        None => {
            tx.check_role(netting.token, Role::Issuer)?;
            tx.time_ms() >= wound_down_ms.saturating_add(CLOSING_PERIOD_MS)
        }
    };
    if !is_allowed {
        return Err(ResultCode::BalanceNotProven);
    }
    (account.balance, account.opening) = (Commitment::ZERO, EncryptedOpening::default());
    pay_to_wallet(tx, MoveReason::NettingClosure, netting, account, amount)
}

pub(crate) fn open_netting_round(
    tx: &mut Transaction<'_>,
    id: NettingId,
    member: u16,
) -> OperationResult {
    let (mut netting, _) = netting_of_signer(tx, id, member)?;
    check_may_settle(tx, &netting, member)?;
    exclude_restricted(tx, &mut netting)?;
    if netting.is_open(tx.time_ms()) && !have_all_left(&netting, tx.time_ms()) {
        return Err(ResultCode::RoundOpen);
    }
    netting.round += 1;
    netting.opened_ms = tx.time_ms();
    netting.message_counts.fill(0);
    netting.excluded.clear();
    exclude_restricted(tx, &mut netting)?;
    tx.put(netting);
    Ok(())
}

/// Counts a message posted to the board. The message itself is stored only in the transaction.
pub(crate) fn post_to_netting(
    tx: &mut Transaction<'_>,
    id: NettingId,
    member: u16,
    round: u64,
    message: &[u8],
) -> OperationResult {
    let (mut netting, _) = netting_of_signer(tx, id, member)?;
    if message != LEAVE_MESSAGE {
        check_may_settle(tx, &netting, member)?;
    }
    if round != netting.round || !netting.is_open(tx.time_ms()) {
        return Err(ResultCode::NoSuchRound);
    }
    let message_count =
        netting.message_counts.get_mut(usize::from(member)).ok_or(ResultCode::UnknownNetting)?;
    if *message_count >= MESSAGES_MAX {
        return Err(ResultCode::TooManyMessages);
    }
    *message_count = if message == LEAVE_MESSAGE { MESSAGES_MAX } else { *message_count + 1 };
    exclude_restricted(tx, &mut netting)?;
    tx.put(netting);
    Ok(())
}

pub(crate) fn settle_netting(
    tx: &mut Transaction<'_>,
    id: NettingId,
    member: u16,
    settlement: &[u8],
) -> OperationResult {
    let (mut netting, _) = netting_of_signer(tx, id, member)?;
    // Admission has already verified that the settlement balances.
    let settlement = codec::from_bytes::<Settlement>(settlement)
        .map_err(|_| ResultCode::NettingBalanceChanged)?;
    if settlement.roster != netting.roster {
        return Err(ResultCode::NettingBalanceChanged);
    }
    if settlement.round != netting.round || !netting.is_open(tx.time_ms()) {
        return Err(ResultCode::NoSuchRound);
    }
    for Party(party) in settlement.parties.iter().map(|one| one.party) {
        check_may_settle(tx, &netting, party)?;
        // A post needs the user's current keys. Consent alone could come from a stolen netting key
        // after the user has replaced them.
        let has_posted = netting.message_counts.get(usize::from(party)).is_some_and(|it| *it > 0);
        if !has_posted || netting.excluded.contains(&party) {
            return Err(ResultCode::NoConsent);
        }
    }
    settlement.fits(&LedgerAccounts { tx, netting: id }).map_err(|error| match error {
        SettlementError::NoConsent => ResultCode::NoConsent,
        _ => ResultCode::NettingBalanceChanged,
    })?;
    let mut chains = settlement.chains.iter().peekable();
    for one in &settlement.parties {
        let mut account = netting_account(tx, id, one.party.0)?.clone();
        (account.balance, account.opening) = (one.after, one.opening);
        // Both lists are sorted by payer.
        while let Some(chain) = chains.next_if(|chain| chain.payer == one.party) {
            let SettledPrefix { count, total } = chain.after;
            upsert_settled(
                &mut account.settled_obligations,
                SettledObligations { to: chain.payee.0, count, total },
            );
        }
        tx.put(account);
    }
    netting.settled += 1;
    netting.settlement = settlement.root();
    tx.put(netting);
    Ok(())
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
