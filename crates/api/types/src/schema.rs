//! Stand-ins for the ledger's types in OpenAPI annotations, such as
//! `#[schema(value_type = Option<schema::WalletId>)]` and `body = schema::ProofFile`.
//!
//! The core crates do not depend on an OpenAPI library. A stand-in contributes only a reference to
//! its name; the server replaces its empty schema with the one from `spec/types.json`.

use utoipa::openapi::{Object, RefOr, Schema};
use utoipa::{PartialSchema, ToSchema};

macro_rules! stand_ins {
    ($($name:ident)*) => {$(
        #[doc = concat!("Refers to the schema of the ledger's `", stringify!($name), "`.")]
        #[derive(Debug)]
        pub enum $name {}

        impl PartialSchema for $name {
            fn schema() -> RefOr<Schema> {
                Object::new().into()
            }
        }

        impl ToSchema for $name {}
    )*};
}

stand_ins! {
    Access ActionId Amount BundleId Certificate ChainId ClaimId Direction Freeze Genesis Hash Header
    Measurement MemberKind MemberStatus Membership MembershipProof NettingId Operation PaymentId
    PendingId Policy PostingKind ProofFile PublicKey QuorumRules Quotas Record Refusal ResultCode
    ReversalEvidence Role ScheduleId ScheduledPolicy Side SignedAmount SignedTransaction
    Table TokenAmount TokenId TransactionBody TransactionId UserId WalletId
    ClientId ClientStatus ClientTrust Leg OrderId Payee SubBlock
    Reason ScheduleStatus PaymentRequestId PaymentRequestStatus
    Date DayCount Rounding InterestTerms InterbankTerms InterbankFlow UpgradeLock
}

/// Binary data.
#[derive(Debug, ToSchema)]
#[schema(value_type = String, format = Binary)]
pub struct Binary(pub Vec<u8>);

/// Implements the schema of a type whose JSON form is a string: its description, its pattern and an
/// example.
#[macro_export]
macro_rules! text_schema {
    ($name:ident, $description:literal, $pattern:literal, $example:literal) => {
        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::Schema> {
                utoipa::openapi::ObjectBuilder::new()
                    .schema_type(utoipa::openapi::Type::String)
                    .description(Some($description))
                    .pattern(Some($pattern))
                    .examples([$example])
                    .into()
            }
        }

        impl utoipa::ToSchema for $name {}
    };
}
pub use crate::text_schema;
