//! Statement proofs: all journal lines of a wallet in one token and a range of time.
//!
//! ```text
//!              from_ms                     to_ms
//!   v6 ◀──────────┼── v7 ◀── v8 ◀── v9 ◀─────┼── v10 ◀── anchor ◀── signed header
//!   opening       │   the lines of these     │   shows that nothing else follows v9
//! ```
//! The anchor proves the last version. Each version holds the hash of its predecessor and of its
//! [`StateJournal`], which has its time and postings, and block times never decrease. No version
//! can therefore be omitted, changed or moved out of the range.

use crate::display::{BalancesLine, MoneyFormat};
use crate::error::ProofError;
use crate::light_client::{LightClient, SignedHeader, VerifiedHeader};
use crate::proof::{AbsenceProof, StateProof, VersionProof};
use crate::statement::Fact;
use crate::utc::{TimeRange, Utc};
use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::journal::{Balances, JournalLine, Side, StateJournal};
use kanjo_types::record::{RowKey, WalletStateRecord};
use kanjo_types::{Record, Table, TokenId, WalletId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The proof of the last version in a [`StatementProof`].
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum StatementAnchor {
    /// It is the current version.
    State(StateProof),
    /// The wallet has never held the token.
    Absence(AbsenceProof),
    /// It was created in a block.
    Version(Box<VersionProof>),
}

/// A version of a wallet state, with the postings that led to it.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct StatementVersion {
    /// The state.
    pub state: WalletStateRecord,
    /// The value whose hash is `state.journal`.
    pub journal: StateJournal,
}

/// Proof of a statement, or of one page of it.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct StatementProof {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// The start of the range, in milliseconds since 1970-01-01 UTC.
    pub from_ms: u64,
    /// The first millisecond after the range.
    pub to_ms: u64,
    /// The last version of the previous page; `None` on the first page.
    pub after: Option<u64>,
    /// The proof of the last of `versions`.
    pub anchor: StatementAnchor,
    /// Consecutive versions, oldest first: the one before the page if there is one, those of the
    /// page, and the first one after the range if the page reaches it.
    pub versions: Vec<StatementVersion>,
}

/// The reason why the versions of a [`StatementProof`] do not prove its statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    /// The range is empty.
    #[error("the statement's range must end after it starts")]
    InvalidRange,
    /// The anchor is about another row.
    #[error("the statement's anchor is not about its wallet and token")]
    WrongAnchor,
    /// The last version is not the one that the anchor proves.
    #[error("the statement's last version is not the one that its anchor proves")]
    NotAnchored,
    /// The version with this number does not refer to the one before it in the proof.
    #[error("version {0} does not follow the version before it in the statement")]
    BrokenChain(u64),
    /// The journal is not that of the version with this number, or does not explain it.
    #[error("the postings in the statement are not those of version {0}")]
    JournalMismatch(u64),
    /// Versions at the start or end of the range may be missing.
    #[error("the statement does not show what precedes or follows version {0}")]
    Truncated(u64),
    /// The version with this number is outside the range and does not delimit it.
    #[error("version {0} is outside the statement's range")]
    OutsideRange(u64),
}

impl StatementError {
    pub(crate) fn code(self) -> &'static str {
        match self {
            Self::InvalidRange => "invalid_range",
            Self::WrongAnchor => "wrong_record",
            Self::NotAnchored | Self::BrokenChain(_) => "broken_list",
            Self::JournalMismatch(_) => "journal_mismatch",
            Self::Truncated(_) => "truncated_range",
            Self::OutsideRange(_) => "outside_range",
        }
    }
}

/// A proven statement, or one page of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedStatement {
    /// The wallet.
    pub wallet: WalletId,
    /// The token.
    pub token: TokenId,
    /// The start of the range, in milliseconds since 1970-01-01 UTC.
    pub from_ms: u64,
    /// The first millisecond after the range.
    pub to_ms: u64,
    /// The last version of the previous page; `None` on the first page.
    pub after: Option<u64>,
    /// The `after` of the next page; `None` on the last page.
    pub next: Option<u64>,
    /// Whether this is the last page and the range is over, so that no line can be added.
    pub is_final: bool,
    /// The wallet's accounts before the first line.
    pub opening: Balances,
    /// The wallet's accounts after the last line.
    pub closing: Balances,
    /// All lines of the page, oldest first.
    pub lines: Vec<JournalLine>,
}

impl StatementAnchor {
    /// Returns the header that the anchor leads to.
    #[must_use]
    pub fn at(&self) -> &SignedHeader {
        match self {
            Self::State(proof) => &proof.at,
            Self::Absence(proof) => &proof.at,
            Self::Version(proof) => &proof.at,
        }
    }
}

impl StatementProof {
    /// Appends the page that follows this one, which gives one proof of both. Checking the result
    /// also checks that they join up.
    pub fn append(&mut self, page: Self) {
        self.versions.extend(page.versions.into_iter().skip(1));
        self.anchor = page.anchor;
    }

    pub(crate) fn check(
        &self,
        light_client: &LightClient,
    ) -> Result<(VerifiedHeader, Fact), ProofError> {
        let (at, anchored) = match &self.anchor {
            StatementAnchor::State(proof) => proof.check(light_client)?,
            StatementAnchor::Absence(proof) => proof.check(light_client)?,
            StatementAnchor::Version(proof) => proof.check(light_client)?,
        };
        if self.from_ms >= self.to_ms {
            return Err(StatementError::InvalidRange.into());
        }
        self.check_chain(&anchored)?;
        let statement = self.check_range(at.time_ms)?;
        Ok((at, Fact::Statement(Box::new(statement))))
    }

    /// Verifies that the versions are consecutive and end with the anchored one, and that each has
    /// its own journal.
    fn check_chain(&self, anchored: &Fact) -> Result<(), StatementError> {
        let key = RowKey::wallet_state(self.wallet, self.token);
        let last = match anchored {
            Fact::Absence { table: Table::WalletStates, key: absent } if *absent == key => None,
            Fact::State { record: Record::WalletState(state) }
            | Fact::Version { record: Record::WalletState(state), .. }
                if state.key() == (self.wallet, self.token) =>
            {
                Some(state)
            }
            _ => return Err(StatementError::WrongAnchor),
        };
        if self.versions.last().map(|it| &it.state) != last {
            return Err(StatementError::NotAnchored);
        }
        for (earlier, later) in self.versions.iter().zip(self.versions.iter().skip(1)) {
            if Record::WalletState(earlier.state.clone()).hash() != later.state.previous {
                return Err(StatementError::BrokenChain(later.state.version));
            }
        }
        match self.versions.iter().find(|it| it.journal.hash() != it.state.journal) {
            Some(wrong) => Err(StatementError::JournalMismatch(wrong.state.version)),
            None => Ok(()),
        }
    }

    /// Returns the version that gives the opening balances, if there is one, and the others.
    fn split_base(
        &self,
    ) -> Result<(Option<&StatementVersion>, &[StatementVersion]), StatementError> {
        let first = self.versions.split_first();
        match (self.after, first) {
            (None, None) => Ok((None, &[])),
            (None, Some((base, rest))) if base.journal.time_ms < self.from_ms => {
                Ok((Some(base), rest))
            }
            (None, Some((first, _))) if first.state.version == 1 => Ok((None, &self.versions)),
            (Some(after), Some((base, rest))) if base.state.version == after => {
                Ok((Some(base), rest))
            }
            _ => Err(StatementError::Truncated(first.map_or(0, |(first, _)| first.state.version))),
        }
    }

    /// Verifies that the versions delimit the page, and adds up their lines. `time_ms` is the time
    /// of the anchor's header.
    fn check_range(&self, time_ms: u64) -> Result<VerifiedStatement, StatementError> {
        let Self { wallet, token, from_ms, to_ms, after, .. } = *self;
        let (base, rest) = self.split_base()?;
        let is_after_range = |it: &&StatementVersion| it.journal.time_ms >= to_ms;
        let (is_delimited, page) = match rest.split_last() {
            Some((last, page)) if is_after_range(&last) => (true, page),
            _ => (false, rest),
        };
        let mut outside = page.iter().filter(|it| !(from_ms..to_ms).contains(&it.journal.time_ms));
        if let Some(outside) = base.filter(is_after_range).or_else(|| outside.next()) {
            return Err(StatementError::OutsideRange(outside.state.version));
        }
        let mut next = None;
        if !is_delimited && matches!(self.anchor, StatementAnchor::Version(_)) {
            // A page that is not the last must advance, or a client would ask for it forever.
            let truncated = StatementError::Truncated(base.map_or(0, |base| base.state.version));
            next = Some(page.last().ok_or(truncated)?.state.version);
        }
        let opening = base.map(|base| Balances::of(&base.state)).unwrap_or_default();
        let (mut closing, mut lines) = (opening, Vec::new());
        for StatementVersion { state, journal } in page {
            let own = journal.lines(state).ok().filter(|(before, _)| *before == closing);
            lines.extend(own.ok_or(StatementError::JournalMismatch(state.version))?.1);
            closing = Balances::of(state);
        }
        let is_final = next.is_none() && time_ms >= to_ms;
        Ok(VerifiedStatement {
            wallet,
            token,
            from_ms,
            to_ms,
            after,
            next,
            is_final,
            opening,
            closing,
            lines,
        })
    }
}

impl VerifiedStatement {
    /// Writes the statement as text for people.
    pub(crate) fn write(&self, f: &mut fmt::Formatter<'_>, money: MoneyFormat<'_>) -> fmt::Result {
        let Self { wallet, token, opening, closing, .. } = self;
        let is_whole = self.after.is_none() && self.next.is_none();
        let what =
            if is_whole { "the complete statement" } else { "only one page of the statement" };
        write!(f, "{what} of wallet {wallet} in token {token}")?;
        write!(f, "\n  {}", TimeRange(self.from_ms, self.to_ms))?;
        if let Some(after) = self.after {
            write!(f, "\n  the page starts after version {after}")?;
        }
        write!(f, "\n  opening balance {}", BalancesLine(*opening, *token, money))?;
        // A hold or a release has two lines, between the wallet's own accounts. One is shown.
        let is_internal = |line: &JournalLine| {
            line.counterparty().wallet() == Some(*wallet) && line.counterparty() != line.account()
        };
        let lines = self.lines.iter().filter(|it| it.side == Side::Credit || !is_internal(it));
        for line in lines.clone().take(crate::statement::ROWS_SHOWN_MAX) {
            let (amount, kind) = (money(*token, line.posting.amount), line.posting.kind.name());
            let (posting, other) = (&line.posting, line.counterparty());
            write!(f, "\n  {}  ", Utc(line.time_ms))?;
            match line.side {
                _ if is_internal(line) => write!(f, "not booked: {kind} of {amount}")?,
                Side::Debit => write!(f, "-{amount}, {kind} to {other}")?,
                Side::Credit => write!(f, "+{amount}, {kind} from {other}")?,
            }
            if let Some(token) = other.other_token() {
                write!(f, " ({} at its bank)", money(token, posting.amount))?;
            }
            posting.value_date.map_or(Ok(()), |date| write!(f, ", value date {date}"))?;
            if !posting.reference.is_empty() {
                write!(f, ", {:?}", posting.reference)?;
            }
        }
        crate::statement::write_rest(f, lines.count())?;
        write!(f, "\n  closing balance {}", BalancesLine(*closing, *token, money))?;
        match self.next {
            Some(next) => write!(f, "\n  the next page starts after version {next}"),
            None if self.is_final => Ok(()),
            None => write!(f, "\n  the range is not over: later blocks can add entries"),
        }
    }
}
