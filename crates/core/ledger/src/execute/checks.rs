//! The checks that can refuse a transaction. A refused transaction changes nothing and is not
//! recorded, unlike one whose operations fail.

use crate::admission::{
    PreparedTransaction, SignerRecord, VerifiedTransaction, signers_record, unknown_author,
    verify_signatures,
};
use crate::ops::governance::approval::reversers_of;
use crate::state::{BlockContext, State};
use kanjo_types::carry::CarryStep;
use kanjo_types::outcome::Refusal;
use kanjo_types::quota::Resource;
use kanjo_types::signature::SignatureCheck;
use kanjo_types::transaction::{RefusalError, TRANSACTION_BYTES_MAX};
use kanjo_types::{Hash, Operation, TransactionBody, UserId, protocol};

impl State {
    /// Runs every check that can refuse the transaction before its operations run. Returns the hash
    /// of its signers' records.
    pub(super) fn admit(
        &self,
        block: BlockContext,
        transaction: &VerifiedTransaction,
    ) -> Result<Hash, RefusalError> {
        let prepared = transaction.prepared();
        self.check_admissible(block, transaction)?;
        let author_record = self.author_record(transaction)?;
        if let Some(fingerprint) = prepared.fingerprint() {
            self.check_key_available(fingerprint, block.time_ms)?;
        }
        Ok(author_record)
    }

    /// Marks the id of a transaction that will be recorded as used.
    pub(super) fn accept(&mut self, block: BlockContext, prepared: &PreparedTransaction) {
        let body = &prepared.transaction().body;
        if body.ethereum().is_none() {
            self.remember_id(prepared.id_key());
        }
        self.executed_height = block.height;
    }

    pub(super) fn check_admissible(
        &self,
        block: BlockContext,
        transaction: &VerifiedTransaction,
    ) -> Result<(), RefusalError> {
        let prepared = transaction.prepared();
        let body = &prepared.transaction().body;
        if body.chain != self.chain() {
            return Err(RefusalError::new(Refusal::WrongChain, "body.chain"));
        }
        // Members that are not upgraded yet could not read the block.
        if body.version > protocol::FIRST && body.version > self.committed().protocol(block) {
            return Err(RefusalError::new(Refusal::UnsupportedVersion, "body.version"));
        }
        self.check_not_repeated(transaction, block.time_ms)?;
        self.check_validity(prepared, block.time_ms)?;
        self.check_loading(body)?;
        body.ethereum().map_or(Ok(()), |(sender, raw)| self.check_ethereum(sender, raw, false))?;
        if self.is_block_full() {
            return Err(RefusalError::new(
                Refusal::Overloaded,
                "block: its work budget is used up",
            ));
        }
        Ok(())
    }

    /// Checks that a ledger which is loading gets its steps in order, and that nothing uses the
    /// balances while a part of their history is missing.
    fn check_loading(&self, body: &TransactionBody) -> Result<(), RefusalError> {
        let origin = self.committed().origin();
        let loading = origin.filter(|it| !it.is_finished);
        if let [Operation::Carry { number, step }] = body.operations.as_slice() {
            let next = match **step {
                CarryStep::Begin(_) => origin.is_none().then_some(0),
                _ => loading.map(|it| it.links.version),
            };
            let refusal =
                || RefusalError::new(Refusal::CarryOutOfOrder, "body.operations[0].number");
            return if next == Some(*number) { Ok(()) } else { Err(refusal()) };
        }
        let is_permitted = |operation: &Operation| {
            matches!(operation, Operation::ChangeMembership { .. } | Operation::Parties { .. })
        };
        if loading.is_some() && !body.operations.iter().all(is_permitted) {
            return Err(RefusalError::new(Refusal::LedgerLoading, "body.operations"));
        }
        Ok(())
    }

    /// Runs the checks at `time_ms` that need no signature verification.
    ///
    /// # Errors
    /// The first of [`Refusal::Expired`], [`Refusal::ValidTooLong`], [`Refusal::AlreadyUsed`],
    /// [`Refusal::SignerSuspended`], [`Refusal::EvidenceTooLarge`] and [`Refusal::TooLarge`] that
    /// applies. An Ethereum transaction has [`Refusal::InvalidEthereum`] and
    /// [`Refusal::NonceTooLow`] in place of the first three.
    pub fn check_validity(
        &self,
        transaction: &PreparedTransaction,
        time_ms: u64,
    ) -> Result<(), RefusalError> {
        let body = &transaction.transaction().body;
        if let Some((sender, raw)) = body.ethereum() {
            self.check_ethereum(sender, raw, true)?;
            return self.check_not_suspended(body);
        }
        if body.valid_until_ms < time_ms {
            return Err(RefusalError::new(Refusal::Expired, "body.valid_until_ms"));
        }
        self.check_within_replay_window(body, time_ms)?;
        if self.windows.has_id(transaction.id_key(), time_ms) {
            return Err(RefusalError::new(Refusal::AlreadyUsed, "id"));
        }
        self.check_not_suspended(body)?;
        let bytes = transaction.raw().len();
        if bytes > TRANSACTION_BYTES_MAX && !self.may_send_large(body, bytes as u64) {
            return Err(RefusalError::new(Refusal::EvidenceTooLarge, "body.operations"));
        }
        // Everyone who reads its block decodes it again.
        if transaction.is_bulky && !self.may_send_large(body, TRANSACTION_BYTES_MAX as u64) {
            let field = "transaction: at most 16 MiB decoded, except for senders of large evidence";
            return Err(RefusalError::new(Refusal::TooLarge, field));
        }
        Ok(())
    }

    /// Returns whether the signers may send a transaction of `bytes` bytes, which only evidence can
    /// make so large.
    #[cold]
    fn may_send_large(&self, body: &TransactionBody, bytes: u64) -> bool {
        let is_signer = |user: &UserId| *user == body.author || body.parties().contains(user);
        let own_limit = self.committed().recorded_quota(body.author).own_limit(Resource::LogBytes);
        own_limit >= Some(bytes)
            || self.settings.operators().any(|operator| is_signer(&operator))
            || self.read(|tx| {
                body.operations.iter().any(|it| reversers_of(tx, it).iter().any(is_signer))
            })
    }

    pub(super) fn check_within_replay_window(
        &self,
        body: &TransactionBody,
        time_ms: u64,
    ) -> Result<(), RefusalError> {
        if body.valid_until_ms.saturating_sub(time_ms) > self.settings.replay_window_ms {
            return Err(RefusalError::new(Refusal::ValidTooLong, "body.valid_until_ms"));
        }
        Ok(())
    }

    /// Returns the cost of re-verifying the signatures during execution, in units of one Ed25519
    /// verification. It is 0 unless a signer's keys have changed since verification.
    #[must_use]
    pub fn reverification_cost(&self, transaction: &VerifiedTransaction) -> usize {
        if self.are_signers_current(transaction) {
            return 0;
        }
        let keys = self.author_keys(transaction.prepared().transaction());
        keys.map_or(0, |keys| keys.cost())
    }

    /// Returns `true` if the signatures were verified against the signers' current records.
    pub(crate) fn are_signers_current(&self, transaction: &VerifiedTransaction) -> bool {
        let is_unchanged = self.is_current(transaction.generation());
        let is_current = |signer: &SignerRecord| {
            let is_latest =
                |user| self.users().get(&user).is_some_and(|it| it.hash == signer.record);
            signer.user.is_some_and(|user| is_unchanged || is_latest(user))
        };
        transaction.signers().iter().all(is_current)
    }

    /// Returns the hash of the author's current record, after re-verifying the signatures if the
    /// keys have changed. The hash is zero for a self-registering user. With several signers it is
    /// a digest of all their records.
    pub(super) fn author_record(
        &self,
        transaction: &VerifiedTransaction,
    ) -> Result<Hash, RefusalError> {
        let checked = transaction.signers();
        if self.are_signers_current(transaction) {
            return Ok(transaction.signers_record);
        }
        let prepared = transaction.prepared();
        let keys = self.author_keys(prepared.transaction()).ok_or_else(unknown_author)?;
        if keys.signers() != checked {
            verify_signatures(prepared, &keys, &mut SignatureCheck::is_valid)?;
        }
        Ok(signers_record(keys.signers()))
    }
}
