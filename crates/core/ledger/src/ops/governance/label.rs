//! Labels and external ids of users, wallets and payments.
//!
//! # Invariants
//! - An external id never changes what it names.
//! - A label that a sponsor has set is changed only by that sponsor.

use crate::transaction::{OperationResult, Transaction};
use kanjo_types::label::{ExternalIdRecord, Label, LabelRecord, LabelSubject, LabelTarget};
use kanjo_types::outcome::ResultCode;
use kanjo_types::record::auxiliary::Links;
use kanjo_types::record::{Record, RowKey, Table};
use kanjo_types::{UserId, protocol};

pub(crate) fn set_label(
    tx: &mut Transaction<'_>,
    target: LabelTarget,
    label: Label<'_>,
) -> OperationResult {
    let subject = target.subject(tx.id());
    let holder = match target {
        LabelTarget::User(user) => Some(user),
        LabelTarget::Wallet(wallet) => Some(tx.owner_of(wallet).ok_or(ResultCode::UnknownWallet)?),
        LabelTarget::Operation(_) => None,
    };
    if let Some(holder) = holder {
        stage_label(tx, tx.author(), holder, subject, label)?;
    }
    label.external_id.map_or(Ok(()), |id| assign_external_id(tx, tx.author(), id, subject))
}

/// Stages the label of `holder` or of one of its wallets.
fn stage_label(
    tx: &mut Transaction<'_>,
    author: UserId,
    holder: UserId,
    subject: LabelSubject,
    label: Label<'_>,
) -> OperationResult {
    let sponsor = tx.sponsor_of(&holder).ok_or(ResultCode::UnknownUser)?;
    let old = tx.get::<LabelRecord>(RowKey::label(subject));
    let is_sponsors = old.is_some_and(|old| old.namespace == sponsor);
    if author != sponsor && (author != holder || is_sponsors) {
        return Err(ResultCode::NotLabeller);
    }
    let own = old.filter(|old| old.namespace == author);
    let assigned = own.and_then(|old| old.external_id.as_deref());
    if assigned.zip(label.external_id).is_some_and(|(assigned, new)| assigned != new) {
        return Err(ResultCode::ExternalIdPermanent);
    }
    let record = LabelRecord {
        subject,
        links: Links::default(),
        namespace: author,
        external_id: label.external_id.or(assigned).map(str::to_owned),
        category: label.category.map(str::to_owned),
        metadata: label.metadata.clone(),
    };
    tx.put(record);
    Ok(())
}

fn assign_external_id(
    tx: &mut Transaction<'_>,
    namespace: UserId,
    external_id: &str,
    subject: LabelSubject,
) -> OperationResult {
    let derived = || RowKey::external_id(subject.kind(), external_id, namespace);
    let key = tx.external_id.unwrap_or_else(derived);
    if let Some(Record::ExternalId(old)) = tx.auxiliary_record(Table::ExternalIds, key) {
        let is_same = old.subject == subject || are_one_refund(tx, old.subject, subject);
        return if is_same { Ok(()) } else { Err(ResultCode::ExternalIdTaken) };
    }
    let (external_id, links) = (external_id.to_owned(), Links::default());
    let record = ExternalIdRecord { namespace, external_id, links, subject };
    tx.put_at(Table::ExternalIds, key, record.into());
    Ok(())
}

/// Returns whether two operations of this transaction refund payments of one earlier transaction,
/// such as the parts of a split. From protocol 2, they can share an external id, which names the
/// first.
fn are_one_refund(tx: &Transaction<'_>, first: LabelSubject, second: LabelSubject) -> bool {
    let [first, second] = [first, second].map(|subject| match subject {
        LabelSubject::Payment { transaction, operation } if transaction == tx.id() => {
            tx.refunded_by(operation)
        }
        _ => None,
    });
    tx.follows(protocol::SECOND) && first.is_some() && first == second
}
