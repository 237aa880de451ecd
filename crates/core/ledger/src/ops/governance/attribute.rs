//! Commitments to personal attributes, and their erasure.

use crate::state::State;
use crate::transaction::{OperationResult, Transaction};
use kanjo_types::outcome::ResultCode;
use kanjo_types::quota::Resource;
use kanjo_types::record::auxiliary::{AttributeRecord, Links};
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{Hash, UserId};

/// Stores a commitment to an attribute. The signer who is the user or its sponsor becomes the
/// attribute's custodian. If both sign, the author takes precedence.
pub(crate) fn set_attribute(
    tx: &mut Transaction<'_>,
    user: UserId,
    name: &str,
    commitment: Hash,
) -> OperationResult {
    let sponsor = tx.sponsor_of(&user).ok_or(ResultCode::UnknownUser)?;
    let custodian = tx.signers().find(|signer| [user, sponsor].contains(signer));
    let record = AttributeRecord {
        user,
        name: name.to_owned(),
        links: Links::default(),
        commitment,
        custodian: custodian.ok_or(ResultCode::NotCustodian)?,
        erased_ms: None,
    };
    tx.put(record);
    Ok(())
}

/// Records that the custodian's off-ledger copy of an attribute was erased. The commitment
/// remains, because it reveals nothing without the salt.
pub(crate) fn erase_attribute(
    tx: &mut Transaction<'_>,
    user: UserId,
    name: &str,
) -> OperationResult {
    if !tx.user_known(&user) {
        return Err(ResultCode::UnknownUser);
    }
    let key = RowKey::attribute(user, name);
    let Some(Record::Attribute(record)) = tx.auxiliary_record(Table::Attributes, key) else {
        // Nobody but the user may learn which attributes it lacks.
        let is_user = tx.signed_by(&user);
        return Err(if is_user { ResultCode::UnknownAttribute } else { ResultCode::NotCustodian });
    };
    if !tx.signed_by(&record.custodian) && !tx.signed_by(&user) {
        return Err(ResultCode::NotCustodian);
    }
    if record.erased_ms.is_some() {
        return Err(ResultCode::AttributeErased);
    }
    let mut erased = record.clone();
    erased.erased_ms = Some(tx.time_ms());
    tx.put(Record::Attribute(erased));
    Ok(())
}

impl State {
    /// Returns an attribute that is not erased, if the user's sponsor has committed to it.
    ///
    /// That sponsor must be an operator, or have been allowed by one to register users and not be
    /// suspended. With open registration, anyone could otherwise register a second user and vouch
    /// for it.
    #[must_use]
    pub fn attested_attribute(&self, user: UserId, name: &str) -> Option<&AttributeRecord> {
        let row = self.auxiliary(Table::Attributes).get(&RowKey::attribute(user, name))?;
        let Record::Attribute(record) = &row.record else { return None };
        let sponsor = record.custodian;
        let users = self.committed().recorded_quota(sponsor).own_limit(Resource::Users);
        // Where anyone may register users, a limit below the default is a restriction.
        let least = if self.open_registration() { self.settings.default_quotas.users } else { 0 };
        let is_appointed = sponsor != user && users.is_some_and(|it| it >= least.max(1));
        let is_trusted = self.is_operator(&sponsor)
            || (is_appointed && !self.read(|tx| tx.is_suspended(sponsor)));
        (is_trusted && record.erased_ms.is_none()).then_some(record)
    }
}
