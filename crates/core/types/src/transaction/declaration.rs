//! The vocabulary in which operations are declared, and the macro that expands the declarations.

use crate::access::Access;
use crate::id::{RelationId, UserId};
use crate::money::{Condition, ReversalEvidence};
use crate::row::RowSelection;

/// The protected data that an operation contains, or that its outcome depends on.
#[derive(Debug, Clone, Copy)]
pub enum Disclosure<'a> {
    /// None beyond what its signers and the parties that it names may read.
    Nothing,
    /// It contains rows of this user table.
    Rows(RelationId),
    /// It contains the records in this evidence.
    Evidence(&'a [ReversalEvidence]),
    /// Its outcome depends on these rows of a user table.
    Selection(RelationId, &'a [RowSelection]),
    /// Its outcome depends on conditions.
    Conditions {
        /// The conditions.
        conditions: &'a [Condition],
        /// The users, besides the signers, who must agree before the conditions are evaluated.
        agreeing: &'a [UserId],
    },
}

impl Disclosure<'_> {
    /// Returns whether the submitter could learn protected data from the operation's outcome.
    #[must_use]
    pub fn is_through_outcome(self) -> bool {
        match self {
            Self::Nothing | Self::Rows(_) | Self::Evidence(_) => false,
            Self::Selection(..) | Self::Conditions { .. } => true,
        }
    }
}

/// An item that an operation creates, and whose id the API reports to the submitter.
#[derive(Debug, Clone, Copy)]
pub enum NewItem<'a> {
    /// The user with these keys and this number.
    User(&'a Access, u64),
    /// The wallet with this owner and this number.
    Wallet(UserId, u64),
    /// A hold.
    Pending,
    /// A bundle.
    Bundle,
    /// A scheduled payment.
    Schedule,
    /// An administrative action.
    Action,
    /// An order in a business zone.
    Order,
    /// A payment request.
    PaymentRequest,
}

/// A class of execution time, by which a node shares its time among clients. It does not affect any
/// result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cost {
    /// A plain transfer, the cheapest operation.
    Transfer,
    /// A few lookups and writes.
    Ordinary,
    /// It changes this many rows.
    Rows(usize),
    /// It verifies a payment's proof of this many bytes.
    PaymentProof(usize),
    /// It verifies this many bytes of evidence from another zone.
    PacketProof(usize),
    /// It can take much longer, depending on the state.
    Expensive,
}

/// The public keys in an operation, each of which is validated as a curve point.
#[derive(Clone, Copy)]
pub(super) enum Keys<'a> {
    /// No keys.
    None,
    /// The new keys of a user, which are also cached for verifying signatures.
    User(&'a Access),
    /// This many keys for another purpose.
    Other(usize),
}

impl<'a> Keys<'a> {
    pub(super) fn count(self) -> usize {
        match self {
            Self::None => 0,
            Self::User(access) => access.keys().len(),
            Self::Other(count) => count,
        }
    }

    pub(super) fn of_user(self) -> Option<&'a Access> {
        if let Self::User(access) = self { Some(access) } else { None }
    }
}

/// Defines one method of [`Operation`](super::Operation) for each aspect, as an exhaustive match.
/// A caller therefore evaluates only the aspect that it asks for.
///
/// An entry is a pattern and all aspects, in a fixed order. Each is the result of the method of the
/// same name, except for two lists:
/// - `checks` are the results of the stateless checks, of which the first error is reported. Every
///   count and string needs a bound, and so does a 64-bit field that is a number in JSON.
/// - `volatile` are the fields that a client derives anew when it repeats a request, such as
///   deadlines and evidence. Idempotency ignores them.
macro_rules! operations {
    ($($pattern:pat => {
        checks: [$($check:expr),* $(,)?],
        names: |$who:tt| $names:expr,
        discloses: $discloses:expr,
        signing_kinds: $kinds:expr,
        spends: $spends:expr,
        can_be_labelled: $can_be_labelled:expr,
        creates: $creates:expr,
        keys: $keys:expr,
        proofs: $proofs:expr,
        volatile: [$($volatile:expr),*],
        cost: $cost:expr,
        has_dry_run: $has_dry_run:expr,
    })*) => {
        #[expect(unused_variables, reason = "a pattern binds the fields for all aspects")]
        impl Operation {
            pub(super) fn validate(&self) -> ValidationResult {
                match self { $($pattern => { $($check?;)* })* }
                Ok(())
            }

            /// Returns whether the operation names `audience` as a party, which may then read it
            /// without having signed it.
            #[must_use]
            pub fn names(&self, audience: &impl Audience) -> bool {
                match (self, audience) { $(($pattern, $who) => $names,)* }
            }

            /// Returns the protected data that the operation or its outcome reveals.
            #[must_use]
            pub fn discloses(&self) -> Disclosure<'_> {
                match self { $($pattern => $discloses,)* }
            }

            /// Returns the kinds that a custodial key must be permitted in order to sign it.
            #[must_use]
            pub fn signing_kinds(&self) -> BTreeSet<Kind> {
                match self { $($pattern => $kinds.into_iter().collect(),)* }
            }

            /// Returns the amount that counts towards a custodial key's limits. A hold counts when
            /// it is placed, and not again when it is captured. Any other operation that moves
            /// money without counting must be of [`Kind::Other`].
            #[must_use]
            pub fn spends(&self) -> Option<(TokenId, Amount)> {
                match self { $($pattern => $spends,)* }
            }

            /// Returns whether the operation is a payment, now or later, that a label can name.
            #[must_use]
            pub fn can_be_labelled(&self) -> bool {
                match self { $($pattern => $can_be_labelled,)* }
            }

            /// Returns the item whose id the API reports when the operation succeeds.
            #[must_use]
            pub fn creates(&self) -> Option<NewItem<'_>> {
                match self { $($pattern => $creates,)* }
            }

            /// Returns the public keys in the operation.
            pub(super) fn keys(&self) -> Keys<'_> {
                match self { $($pattern => $keys,)* }
            }

            /// Returns the number of proofs for reversals and refunds in the operation.
            pub(super) fn proofs(&self) -> usize {
                match self { $($pattern => $proofs,)* }
            }

            /// Resets the fields that idempotency ignores.
            pub(super) fn clear_volatile(&mut self) {
                match self { $($pattern => { $($volatile = Default::default();)* },)* }
            }

            /// Returns the class of the operation's execution time.
            #[must_use]
            pub fn cost(&self) -> Cost {
                match self { $($pattern => $cost,)* }
            }

            /// Returns whether a dry run may execute the operation. Its rule must then look at
            /// others' wallets only by moving money, and need no proof that admission verifies.
            #[must_use]
            pub fn has_dry_run(&self) -> bool {
                match self { $($pattern => $has_dry_run,)* }
            }
        }
    };
}

pub(super) use operations;
