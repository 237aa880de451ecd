//! A digest that is computed for several values at a time equals that of each value alone.

use crate::common::{body, bytes, config, hash, text};
use kanjo_types::idempotency::{key_digest, key_digests};
use kanjo_types::label::LabelKind;
use kanjo_types::record::{RowKey, SpentState};
use kanjo_types::{TransactionBody, UserId};
use proptest::collection::vec;
use proptest::prelude::*;

proptest! {
    #![proptest_config(config(16, 111))]

    #[test]
    fn keys_and_external_ids(all in vec((bytes().prop_map(UserId), text(70)), 0..40)) {
        let all = || all.iter().map(|(user, text)| (*user, text.as_str()));
        prop_assert!(key_digests(all()).eq(all().map(|(author, key)| key_digest(author, key))));
        let singly = all().map(|(user, id)| RowKey::external_id(LabelKind::Payment, id, user));
        prop_assert!(RowKey::payment_ids(all().map(|(user, id)| (id, user))).eq(singly));
    }

    #[test]
    fn contents(bodies in vec(body(), 0..20)) {
        let singly = bodies.iter().map(TransactionBody::content_digest);
        prop_assert!(TransactionBody::content_digests(bodies.iter()).eq(singly));
    }

    #[test]
    fn spent_states(hashes in vec((hash(), hash()), 0..40)) {
        let spent = |&(state, transaction)| SpentState { state, transaction };
        let mut together = Vec::from_iter(hashes.iter().map(spent));
        let mut singly = together.clone();
        SpentState::blind_all(together.iter_mut());
        singly.iter_mut().for_each(SpentState::blind);
        prop_assert_eq!(together, singly);
    }
}
