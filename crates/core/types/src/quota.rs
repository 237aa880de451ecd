//! Per-user quotas and suspensions: the bounds on what one user can make the ledger keep or do.
//! `docs/guides/quotas.md` specifies the rules.

use crate::id::UserId;
use crate::money::Reason;
use crate::outcome::ResultCode;
use crate::row_key::Links;
use borsh::{BorshDeserialize, BorshSerialize};
use serde::{Deserialize, Serialize};

/// The largest limit, which in effect means no limit.
pub const QUOTA_MAX: u64 = crate::field::NUMBER_MAX;

/// Something of which a user may hold only a limited amount.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    BorshSerialize,
    BorshDeserialize,
    Serialize,
    Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Resource {
    /// Other users that the user has registered.
    Users,
    /// Wallets opened and not closed, not counting any user's wallet number 0.
    Wallets,
    /// Tokens created.
    Tokens,
    /// Attributes in the user's custody that are not erased.
    Attributes,
    /// Active schedules that pay from the user's wallets.
    Schedules,
    /// Open holds from the user's wallets.
    PendingPayments,
    /// Open bundles that the user proposed.
    Bundles,
    /// Undecided administrative actions that the user proposed.
    Proposals,
    /// Tables and views that the user created and that are not dropped.
    Relations,
    /// Estimated memory, in bytes, of the user's open items, attributes and table rows.
    StorageBytes,
    /// Bytes that the user's failed and other chargeable transactions have added to the log. Usage
    /// falls by the limit in every hour. The limit also sizes the budget for successful ones.
    LogBytes,
}

impl Resource {
    /// All resources, in order.
    pub const ALL: [Self; 11] = [
        Self::Users,
        Self::Wallets,
        Self::Tokens,
        Self::Attributes,
        Self::Schedules,
        Self::PendingPayments,
        Self::Bundles,
        Self::Proposals,
        Self::Relations,
        Self::StorageBytes,
        Self::LogBytes,
    ];

    /// Returns the resource's name as it appears in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Users => "users",
            Self::Wallets => "wallets",
            Self::Tokens => "tokens",
            Self::Attributes => "attributes",
            Self::Schedules => "schedules",
            Self::PendingPayments => "pending_payments",
            Self::Bundles => "bundles",
            Self::Proposals => "proposals",
            Self::Relations => "relations",
            Self::StorageBytes => "storage_bytes",
            Self::LogBytes => "log_bytes",
        }
    }
}

/// One amount for each [`Resource`]: either limits or usage.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
#[serde(deny_unknown_fields)]
pub struct Quotas {
    /// Other users that the user has registered.
    pub users: u64,
    /// Wallets opened and not closed, not counting any user's wallet number 0.
    pub wallets: u64,
    /// Tokens created.
    pub tokens: u64,
    /// Attributes in the user's custody that are not erased.
    pub attributes: u64,
    /// Active schedules that pay from the user's wallets.
    pub schedules: u64,
    /// Open holds from the user's wallets.
    pub pending_payments: u64,
    /// Open bundles that the user proposed.
    pub bundles: u64,
    /// Undecided administrative actions that the user proposed.
    pub proposals: u64,
    /// Tables and views that the user created and that are not dropped.
    pub relations: u64,
    /// Estimated memory, in bytes, of the user's open items, attributes and table rows.
    pub storage_bytes: u64,
    /// Bytes that the user's failed and other chargeable transactions have added to the log. Usage
    /// falls by the limit in every hour.
    pub log_bytes: u64,
}

impl Quotas {
    /// The limits of a new ledger, unless its genesis sets others.
    pub const DEFAULT: Self = Self {
        users: 1_024,
        wallets: 1_024,
        tokens: 32,
        attributes: 1_024,
        schedules: 256,
        pending_payments: 16_384,
        bundles: 8_192,
        proposals: 1_024,
        relations: 64,
        storage_bytes: 256 << 20,
        log_bytes: 8 << 20,
    };

    /// No usage at all.
    pub const ZERO: Self = Self {
        users: 0,
        wallets: 0,
        tokens: 0,
        attributes: 0,
        schedules: 0,
        pending_payments: 0,
        bundles: 0,
        proposals: 0,
        relations: 0,
        storage_bytes: 0,
        log_bytes: 0,
    };

    /// Returns the amount of one resource.
    #[must_use]
    pub fn get(mut self, resource: Resource) -> u64 {
        *self.get_mut(resource)
    }

    /// Returns a mutable reference to the amount of one resource.
    pub fn get_mut(&mut self, resource: Resource) -> &mut u64 {
        match resource {
            Resource::Users => &mut self.users,
            Resource::Wallets => &mut self.wallets,
            Resource::Tokens => &mut self.tokens,
            Resource::Attributes => &mut self.attributes,
            Resource::Schedules => &mut self.schedules,
            Resource::PendingPayments => &mut self.pending_payments,
            Resource::Bundles => &mut self.bundles,
            Resource::Proposals => &mut self.proposals,
            Resource::Relations => &mut self.relations,
            Resource::StorageBytes => &mut self.storage_bytes,
            Resource::LogBytes => &mut self.log_bytes,
        }
    }
}

/// A limit that an operator set for one user in place of the genesis default.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize,
)]
pub struct QuotaOverride {
    /// The resource.
    pub resource: Resource,
    /// The limit, at most [`QUOTA_MAX`].
    pub limit: u64,
}

/// A user's usage and individual limits. A user who never had either has no such record.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct QuotaRecord {
    /// The user.
    pub user: UserId,
    /// Version and hash links.
    pub links: Links,
    /// The current usage.
    pub used: Quotas,
    /// The individual limits, in ascending order of resource.
    pub overrides: Vec<QuotaOverride>,
    /// The ledger time as of which the usage of `log_bytes` is stated; 0 if there was none yet.
    pub log_charged_ms: u64,
}

impl QuotaRecord {
    /// Returns the record of a user with no usage and no individual limits.
    #[must_use]
    pub fn unused(user: UserId) -> Self {
        let (links, overrides) = Default::default();
        Self { user, links, used: Quotas::ZERO, overrides, log_charged_ms: 0 }
    }

    /// Returns the user's limits, given the `defaults` of the genesis.
    #[must_use]
    pub fn limits(&self, mut defaults: Quotas) -> Quotas {
        self.overrides.iter().for_each(|one| *defaults.get_mut(one.resource) = one.limit);
        defaults
    }

    /// Returns the limit that an operator has set for the user, if there is one.
    #[must_use]
    pub fn own_limit(&self, resource: Resource) -> Option<u64> {
        self.overrides.iter().find(|one| one.resource == resource).map(|one| one.limit)
    }
}

/// In the field of a `log_budget_exceeded` refusal, the text before the transaction's result.
pub const UNRECORDED_RESULT: &str = "its result would be ";

/// Returns the result that the field of a `log_budget_exceeded` refusal names.
#[must_use]
pub fn unrecorded_result(field: &str) -> Option<ResultCode> {
    let (_, code) = field.split_once(UNRECORDED_RESULT)?;
    ResultCode::ALL.iter().copied().find(|result| result.code() == code)
}

/// In the field of a refusal by a budget, the text before the number of seconds to wait.
pub const RETRY_IN: &str = "retry in ";

/// Returns the wait that the field of a refusal by a budget names, in seconds.
#[must_use]
pub fn retry_wait_s(field: &str) -> Option<u64> {
    let (_, rest) = field.split_once(RETRY_IN)?;
    rest.split_once(" s")?.0.parse().ok()
}

/// Returns whether `used` has reached the four fifths of `limit` at which an alert is raised.
#[must_use]
pub fn is_nearly_exhausted(used: u64, limit: u64) -> bool {
    used >= limit - limit / 5
}

/// The latest suspension or resumption of a user.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize, Serialize, Deserialize)]
pub struct SuspensionRecord {
    /// The user.
    pub user: UserId,
    /// Version and hash links.
    pub links: Links,
    /// Whether the user is suspended; `false` after it was resumed.
    pub suspended: bool,
    /// Ledger time of the change.
    pub since_ms: u64,
    /// The operator who made the change.
    pub operator: UserId,
    /// The justification.
    pub reason: Reason,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_resource_has_the_field_of_its_json_name() {
        for resource in Resource::ALL {
            let mut quotas = Quotas::ZERO;
            *quotas.get_mut(resource) = 7;
            assert_eq!(serde_json::to_value(quotas).expect("json")[resource.name()], 7);
            assert_eq!(serde_json::to_value(resource).expect("json"), resource.name());
        }
    }
}
