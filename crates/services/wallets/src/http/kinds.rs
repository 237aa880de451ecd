//! The kinds of movements. They are the ledger's, except that a top-up or a withdrawal has the same
//! kind whether it is an issuance, a redemption or a payment of the treasury.

use crate::manager::Manager;
use crate::parties::PartyKind;
use crate::problem::Result;
use kanjo_types::journal::PostingKind;
use kanjo_types::{WalletId, codec};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::openapi::{ObjectBuilder, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

/// The references that mark the payments of the treasury which are top-ups and withdrawals.
pub(super) const TOP_UP_REFERENCE: &str = "top-up";
pub(super) const WITHDRAWAL_REFERENCE: &str = "withdrawal";

/// What a movement of money is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MovementKind {
    TopUp,
    Withdrawal,
    /// Any other. Of issuances and redemptions, these are those of the treasury itself.
    Posting(PostingKind),
}

impl MovementKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::TopUp => "top_up",
            Self::Withdrawal => "withdrawal",
            Self::Posting(kind) => kind.name(),
        }
    }

    fn all() -> impl Iterator<Item = Self> {
        // The binary form of a posting's kind is its number.
        let postings = (0..=u8::MAX).filter_map(|number| codec::from_bytes(&[number]).ok());
        postings.map(Self::Posting).chain([Self::TopUp, Self::Withdrawal])
    }
}

impl Serialize for MovementKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for MovementKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        Self::all().find(|it| it.name() == name).ok_or_else(|| {
            let names = Vec::from_iter(Self::all().map(Self::name)).join(", ");
            serde::de::Error::custom(format!("{name:?} is no kind; use one of {names}"))
        })
    }
}

impl PartialSchema for MovementKind {
    fn schema() -> RefOr<Schema> {
        let description = "What a movement is: mostly a `top_up`, `payment`, `capture`, `split`, \
            `schedule`, `refund`, `reversal` or `withdrawal`. The two payments of an exchange have \
            the kind `bundle`, and what the issuer gives to the treasury has the kind `issue`.";
        let names = Some(Self::all().map(Self::name));
        let schema = ObjectBuilder::new().schema_type(Type::String).enum_values(names);
        schema.description(Some(description)).into()
    }
}

impl ToSchema for MovementKind {}

impl Manager {
    /// Returns the kind of a posting between these wallets. `has_item` says whether a request, a
    /// hold or the like is behind it.
    pub(super) fn kind_of(
        &self,
        kind: PostingKind,
        [from, to]: [Option<WalletId>; 2],
        reference: &str,
        has_item: bool,
    ) -> Result<MovementKind> {
        let is_treasury = |wallet| wallet == Some(self.treasury) && !has_item;
        // Anyone can pay the treasury with any reference, but only the manager signs for these.
        let is_customer = |wallet: Option<_>| -> Result<bool> {
            let party = wallet.map(|it| self.party_of(it)).transpose()?;
            Ok(party.is_some_and(|it| it.kind == PartyKind::Customer))
        };
        Ok(match (kind, reference) {
            (PostingKind::Issue, _) if to != Some(self.treasury) => MovementKind::TopUp,
            (PostingKind::Redeem, _) if from != Some(self.treasury) => MovementKind::Withdrawal,
            (PostingKind::Payment, TOP_UP_REFERENCE) if is_treasury(from) && is_customer(to)? => {
                MovementKind::TopUp
            }
            (PostingKind::Payment, WITHDRAWAL_REFERENCE)
                if is_treasury(to) && is_customer(from)? =>
            {
                MovementKind::Withdrawal
            }
            _ => MovementKind::Posting(kind),
        })
    }
}
