//! The kinds of movements. They are the ledger's, except that a top-up or a withdrawal has the same
//! kind whether it is an issuance, a redemption or a payment of a Wallets Manager's treasury.

use borsh::{BorshDeserialize, BorshSerialize};
use kanjo_types::journal::{Posting, PostingKind};
use kanjo_types::{WalletId, codec};
use serde::{Deserialize, Serialize};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

/// The reference that marks a payment from a treasury as a top-up.
pub const TOP_UP_REFERENCE: &str = "top-up";
/// The reference that marks a payment to a treasury as a withdrawal.
pub const WITHDRAWAL_REFERENCE: &str = "withdrawal";

/// What a movement of money is: `top_up`, `withdrawal`, or the kind of its posting.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, BorshSerialize, BorshDeserialize,
)]
#[serde(into = "String", try_from = "String")]
pub enum MovementKind {
    /// Money that a customer of a Wallets Manager has paid in.
    TopUp,
    /// Money that such a customer has taken out.
    Withdrawal,
    /// Any other.
    Posting(PostingKind),
}

/// What decides the [kind](MovementKind::of) of a posting.
#[derive(Debug, Clone, Copy)]
pub struct KindFacts<'a> {
    /// The rule that moved the money.
    pub rule: PostingKind,
    /// The wallet that it left.
    pub payer: Option<WalletId>,
    /// The wallet that it entered.
    pub payee: Option<WalletId>,
    /// The reference.
    pub reference: &'a str,
    /// Whether a request, a hold or the like is behind it.
    pub has_item: bool,
}

impl<'a> KindFacts<'a> {
    /// Returns the facts of a posting.
    #[must_use]
    pub fn of(posting: &'a Posting) -> Self {
        Self {
            rule: posting.kind,
            payer: posting.from.party(),
            payee: posting.to.party(),
            reference: &posting.reference,
            has_item: posting.item.is_some() && posting.arrival().is_none(),
        }
    }

    /// Returns the kind that the posting has if it is between a customer and its manager.
    fn funding(self) -> Option<MovementKind> {
        match (self.rule, self.reference, self.has_item) {
            (PostingKind::Issue, ..) | (PostingKind::Payment, TOP_UP_REFERENCE, false) => {
                Some(MovementKind::TopUp)
            }
            (PostingKind::Redeem, ..) | (PostingKind::Payment, WITHDRAWAL_REFERENCE, false) => {
                Some(MovementKind::Withdrawal)
            }
            _ => None,
        }
    }
}

impl MovementKind {
    /// Returns the kind of a posting. For a customer's wallet, `treasury_of` returns the treasury
    /// of its Wallets Manager. It is not called for an ordinary payment.
    ///
    /// # Errors
    /// Fails if `treasury_of` does.
    pub fn of<E>(
        facts: KindFacts<'_>,
        treasury_of: impl FnOnce(WalletId) -> Result<Option<WalletId>, E>,
    ) -> Result<Self, E> {
        let (kind, customer, other) = match facts.funding() {
            Some(Self::TopUp) => (Self::TopUp, facts.payee, facts.payer),
            Some(kind) => (kind, facts.payer, facts.payee),
            None => return Ok(Self::Posting(facts.rule)),
        };
        let treasury = customer.map_or(Ok(None), treasury_of)?;
        // Anyone can pay with any reference, but only the manager signs for these two wallets.
        let is_funding = treasury.is_some() && (other.is_none() || other == treasury);
        Ok(if is_funding { kind } else { Self::Posting(facts.rule) })
    }

    /// Returns the kinds of which a posting has one, whoever its wallets belong to.
    pub fn candidates(facts: KindFacts<'_>) -> impl Iterator<Item = Self> + use<> {
        facts.funding().into_iter().chain([Self::Posting(facts.rule)])
    }

    /// Returns whether nearly every transaction has this kind, so that an index of it would not
    /// narrow a search.
    #[must_use]
    pub fn is_common(self) -> bool {
        matches!(self, Self::Posting(PostingKind::Payment | PostingKind::Fee))
    }

    /// Returns the name that JSON uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::TopUp => "top_up",
            Self::Withdrawal => "withdrawal",
            Self::Posting(kind) => kind.name(),
        }
    }

    fn names() -> Vec<&'static str> {
        Self::all().map(Self::name).collect()
    }

    fn all() -> impl Iterator<Item = Self> {
        // The binary form of a posting's kind is its number.
        let postings = (0..=u8::MAX).map_while(|number| codec::from_bytes(&[number]).ok());
        postings.map(Self::Posting).chain([Self::TopUp, Self::Withdrawal])
    }
}

/// The text is not a [`MovementKind`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is no kind; use one of {names}", names = MovementKind::names().join(", "))]
pub struct UnknownKind(String);

impl From<MovementKind> for String {
    fn from(kind: MovementKind) -> Self {
        kind.name().to_owned()
    }
}

impl TryFrom<String> for MovementKind {
    type Error = UnknownKind;

    fn try_from(name: String) -> Result<Self, UnknownKind> {
        Self::all().find(|it| it.name() == name).ok_or(UnknownKind(name))
    }
}

impl PartialSchema for MovementKind {
    fn schema() -> RefOr<Schema> {
        let description = "What a movement is: mostly a `top_up`, `payment`, `capture`, `split`, \
            `schedule`, `refund`, `reversal` or `withdrawal`. The two payments of an exchange have \
            the kind `bundle`, and what the issuer gives to the treasury has the kind `issue`.";
        let schema =
            ObjectBuilder::new().schema_type(Type::String).enum_values(Some(Self::names()));
        schema.description(Some(description)).into()
    }
}

impl ToSchema for MovementKind {}
