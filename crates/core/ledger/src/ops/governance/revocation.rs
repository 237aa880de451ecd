//! Revocation of a user's standing authority, after its keys were compromised.
//!
//! New keys stop a thief from signing, but not what the thief has already signed. A revocation ends
//! that. It must succeed however much the thief has set up, so it does not list those things.
//! Instead it writes one row, and each rule asks [`Transaction::is_revoked`] before it relies on an
//! earlier signature:
//!
//! | authority | after a revocation |
//! |---|---|
//! | schedule | cancelled; beyond the number that one operation cancels, stopped when it is due |
//! | hold | disputed, see [`crate::ops::money::hold`] |
//! | agreement to a bundle, approval of a proposal | no longer counts |
//! | allowance | zero, because a facade keeps allowances under the number of revocations |
//! | terms for another bank | void, until they are set again |
//! | guardians | stay, with [exceptions](crate::ops::governance::guardians) |
//! | grants on the user's tables | removed, up to [`TABLES_WEIGHT_MAX`] |
//! | the first four in a business zone | the next sync revokes for the mirror user too |

use crate::ops::governance::guardians::revoke_guardians;
use crate::ops::money::schedule::cancel_schedules_of;
use crate::ops::zone::binding::touch_bindings_of;
use crate::transaction::cost::{Cost, WEIGHT_MAX};
use crate::transaction::{OperationResult, Transaction};
use crate::work::ROW_SCANNED;
use kanjo_types::UserId;
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::{Links, RevocationRecord};
use kanjo_types::record::{Record, RowKey};
use kanjo_types::relation::RelationRecord;
use kanjo_types::transaction::LEDGER;

/// The weight of the transaction up to which a revocation rewrites tables. A thief who enlarges
/// their definitions must not be able to make it fail. The owner removes the remaining grants.
const TABLES_WEIGHT_MAX: usize = WEIGHT_MAX / 4 * 3;

pub(crate) fn revoke_authority(tx: &mut Transaction<'_>, user: UserId) -> OperationResult {
    tx.check_users_known(&[user])?;
    if !tx.signed_by(&user) {
        return Err(ResultCode::NotYourUser);
    }
    stage_revocation(tx, user);
    cancel_schedules_of(tx, user)?;
    touch_bindings_of(tx, user)?;
    revoke_guardians(tx, user);
    remove_table_grants(tx, user)
}

/// Voids all that `user` has authorised in earlier transactions. The caller must check
/// authorization.
pub(crate) fn stage_revocation(tx: &mut Transaction<'_>, user: UserId) {
    let (links, revoked_ms) = (Links::default(), tx.time_ms());
    let record = RevocationRecord { user, links, revoked_ms, used_exemption: false };
    // The row counts for nobody's storage quota, because the thief may have used that up.
    tx.on_behalf_of(LEDGER, |tx| tx.put(record));
}

fn remove_table_grants(tx: &mut Transaction<'_>, owner: UserId) -> OperationResult {
    for relation in tx.committed().relation_index().names.values() {
        tx.charge_work(ROW_SCANNED)?;
        let record = tx.get::<RelationRecord>(RowKey::relation(*relation));
        let Some(record) = record.filter(|it| it.owner == owner && !it.grants.is_empty()) else {
            continue;
        };
        let record = Record::from(RelationRecord { grants: Vec::new(), ..record.clone() });
        if tx.writes.weight + Cost::of(&record).weight > TABLES_WEIGHT_MAX {
            break;
        }
        tx.put(record);
    }
    Ok(())
}
