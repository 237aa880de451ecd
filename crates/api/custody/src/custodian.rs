//! The custodian: the only place where a custodial key signs.

use crate::key::SigningKey;
use crate::pkcs11::Pkcs11Error;
use crate::policy::{Assessment, Limits, PolicyError, TokenLookup};
use crate::signatures::sign_together;
use crate::spending::{Amounts, DailyTotals, Spending};
use kanjo_auth::audit::reader::{AuditError, AuditReader};
use kanjo_auth::audit::signing::{DAY_MS, SignedEntry, TokenAmount};
use kanjo_auth::audit::writer::{AuditEvent, AuditLog, Durability, WriteTimeout};
use kanjo_auth::now_ms;
use kanjo_types::invariant::guaranteed;
use kanjo_types::{Amount, SignedTransaction, TransactionBody};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;

/// The party for whom a transaction is signed: a SQL role or a client of the Wallets Manager.
#[derive(Debug, Clone, Copy)]
pub struct Role<'a> {
    /// The name under which its signatures are logged and its totals are kept.
    pub name: &'a str,
    /// Its signing policy.
    pub limits: &'a Limits,
    /// The only key of the transaction's author, and by default of each of its parties.
    pub key: &'a SigningKey,
}

/// A transaction to sign.
pub struct SigningRequest<'a> {
    /// For whom it is signed.
    pub role: Role<'a>,
    /// Each party signs with the key at its position, if there is one. A key signs once, however
    /// many users it stands for.
    pub party_keys: &'a [&'a SigningKey],
    /// The transaction.
    pub body: &'a TransactionBody,
    /// What it counts for in the role's limits.
    pub assessment: &'a Assessment,
    /// The tokens that it pays in. This must not block.
    pub token_of: TokenLookup<'a>,
}

/// A signed transaction with its share of the daily total, or why there is none.
pub type Signing = Result<(SignedTransaction, Charge), CustodyError>;

/// A transaction was not signed.
#[derive(Debug, thiserror::Error)]
pub enum CustodyError {
    /// The role's policy forbids it.
    #[error("the key {0}")]
    Policy(#[from] PolicyError),
    /// The token that holds the key failed.
    #[error(transparent)]
    Key(#[from] Arc<Pkcs11Error>),
    /// The signature could not be logged, and was discarded.
    #[error(transparent)]
    Audit(#[from] WriteTimeout),
}

/// The share of a transaction in its role's daily total, before it is signed.
#[derive(Debug)]
pub struct Reservation(Spending);

impl Reservation {
    /// Returns the day whose total it is part of, in days since 1970-01-01 UTC.
    #[must_use]
    pub fn day(&self) -> u64 {
        self.0.day()
    }
}

/// The share of a signed transaction in its role's daily total. Dropping it keeps the amounts
/// counted; see [`Custodian::release`].
#[derive(Debug)]
pub struct Charge {
    spending: Spending,
    entry: SignedEntry,
}

impl Charge {
    /// Returns the id of the transaction.
    #[must_use]
    pub fn transaction(&self) -> kanjo_types::TransactionId {
        self.entry.transaction
    }

    /// Returns the day whose total it is part of, in days since 1970-01-01 UTC.
    #[must_use]
    pub fn day(&self) -> u64 {
        self.spending.day()
    }
}

/// Signs transactions within limits, and logs them. The default keeps no log.
#[derive(Debug)]
pub struct Custodian {
    audit_log: Option<AuditLog>,
    totals: Mutex<DailyTotals>,
}

impl Default for Custodian {
    fn default() -> Self {
        Self { audit_log: None, totals: Mutex::new(DailyTotals::new(0)) }
    }
}

impl Custodian {
    /// Opens the audit log in `directory`, which no other process may use, and restores today's
    /// totals from it.
    ///
    /// Transactions with one idempotency key count once if they are signed within
    /// `repeat_window_ms`. That must not exceed the ledger's idempotency window less their
    /// validity.
    ///
    /// # Errors
    /// Returns [`AuditError`] if the log cannot be opened or fails verification.
    pub fn open(
        directory: &Path,
        durability: Durability,
        repeat_window_ms: u64,
    ) -> Result<Self, AuditError> {
        let mut totals = DailyTotals::new(repeat_window_ms);
        for line in AuditReader::since(directory, now_ms() / DAY_MS)? {
            let line = line?;
            let spending = Spending {
                role: line.role.unwrap_or_default(),
                author: line.user.unwrap_or_default(),
                idempotency_key: line.idempotency_key,
                paid: line.paid,
                time_ms: line.time_ms,
            };
            match line.event.as_str() {
                "signed" => totals.add(&spending, |_| Ok(())).unwrap_or_default(),
                "undone" => totals.remove(&spending),
                _ => {}
            }
        }
        let audit_log = Some(AuditLog::open(directory, durability)?);
        Ok(Self { audit_log, totals: Mutex::new(totals) })
    }

    /// Returns the audit log, if there is one.
    #[must_use]
    pub fn audit_log(&self) -> Option<&AuditLog> {
        self.audit_log.as_ref()
    }

    /// Signs `body` for its author and its parties, if the role's policy permits it. Blocks until
    /// the signature is in the audit log; concurrent calls share one write. `token_of` must not
    /// block.
    ///
    /// # Errors
    /// Returns [`CustodyError`]. No signature has then left the process, and nothing is counted.
    pub fn sign(
        &self,
        role: Role<'_>,
        body: TransactionBody,
        token_of: TokenLookup<'_>,
    ) -> Signing {
        let assessment = &Assessment::of(&body.operations);
        self.sign_assessed(SigningRequest {
            role,
            party_keys: &[],
            body: &body,
            assessment,
            token_of,
        })
    }

    /// Checks that the role with this name and these limits could have a transaction signed now.
    /// Counts and logs nothing.
    ///
    /// # Errors
    /// Returns the [`PolicyError`] that signing would.
    pub fn check(
        &self,
        name: &str,
        limits: &Limits,
        assessment: &Assessment,
        token_of: TokenLookup<'_>,
    ) -> Result<(), PolicyError> {
        limits.check(assessment, token_of)?;
        let totals = self.totals.lock().with(now_ms() / DAY_MS, name, &assessment.paid());
        totals.into_iter().try_for_each(|total| limits.check_day(total, token_of))
    }

    /// Works like [`Custodian::sign`], but applies the limits to the caller's assessment.
    ///
    /// # Errors
    /// See [`Custodian::sign`].
    pub fn sign_assessed(&self, request: SigningRequest<'_>) -> Signing {
        let reservation = self.reserve(&request)?;
        guaranteed(self.sign_all(vec![(&request, reservation)]).pop(), "each request has a result")
    }

    /// Counts a transaction in its role's daily total, if the policy permits it. Pass the result to
    /// [`Custodian::sign_all`] or [`Custodian::cancel`].
    ///
    /// # Errors
    /// Returns the [`PolicyError`], and counts nothing.
    pub fn reserve(&self, request: &SigningRequest<'_>) -> Result<Reservation, PolicyError> {
        let SigningRequest { role, body, assessment, token_of, .. } = request;
        role.limits.check(assessment, token_of)?;
        let spending = Spending {
            role: role.name.to_owned(),
            author: body.author,
            idempotency_key: body.idempotency_key.clone(),
            paid: assessment.paid(),
            time_ms: now_ms(),
        };
        self.totals.lock().add(&spending, |total| role.limits.check_day(total, token_of))?;
        Ok(Reservation(spending))
    }

    /// Takes a transaction that was never signed out of the daily total.
    pub fn cancel(&self, Reservation(spending): Reservation) {
        self.totals.lock().remove(&spending);
    }

    /// Signs transactions, and syncs the audit log once. Those of version 2 or later share
    /// [batch signatures](kanjo_types::batch_signature).
    pub fn sign_all(&self, requests: Vec<(&SigningRequest<'_>, Reservation)>) -> Vec<Signing> {
        let (requests, reservations): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
        let signed = requests.iter().zip(reservations).zip(sign_together(&requests));
        let charge =
            |((request, reservation), signed): ((&&SigningRequest<'_>, _), Result<_, _>)| {
                let Reservation(spending) = reservation;
                let (transaction, signatures) =
                    signed.inspect_err(|_| self.totals.lock().remove(&spending))?;
                let body = request.body.clone();
                let entry = SignedEntry {
                    role: spending.role.clone(),
                    user: body.author,
                    parties: body.parties().to_vec(),
                    transaction,
                    idempotency_key: spending.idempotency_key.clone(),
                    kinds: request.assessment.kinds.clone(),
                    paid: spending.paid.clone(),
                };
                Ok((SignedTransaction { body, signatures }, Charge { spending, entry }))
            };
        let mut all: Vec<Signing> = signed.map(charge).collect();
        let events = all.iter().flatten().map(|(_, it)| AuditEvent::Signed(it.entry.clone()));
        // A payment that was submitted before it is logged would escape its limit after a crash.
        if self.audit_log().is_some_and(|log| log.append_and_wait(events).is_err()) {
            for signing in &mut all {
                let Ok((_, charge)) = signing else { continue };
                // The line may be lost, so it must not be undone in the log.
                self.totals.lock().remove(&charge.spending);
                *signing = Err(WriteTimeout.into());
            }
        }
        all
    }

    /// Removes a transaction from the daily total, once it is known to have had no effect.
    pub fn release(&self, Charge { spending, entry }: Charge) {
        // After midnight, the line would be subtracted from the new day's total on a restart.
        if spending.paid.is_empty() || spending.day() != now_ms() / DAY_MS {
            return;
        }
        self.totals.lock().remove(&spending);
        if let Some(log) = self.audit_log() {
            log.append(AuditEvent::Undone(entry));
        }
    }
}

/// The daily totals of a role for which several processes sign. A day counts from 1970-01-01 UTC.
impl Custodian {
    /// Returns the roles that have a total on `day`.
    pub fn roles(&self, day: u64) -> Vec<String> {
        self.totals.lock().roles(day)
    }

    /// Returns this process's part of a total.
    pub fn own_total(&self, day: u64, role: &str) -> Amounts {
        self.totals.lock().of(day, role).own.clone()
    }

    /// Replaces the part of all other processes.
    pub fn set_total_elsewhere(&self, day: u64, role: &str, amounts: Amounts) {
        self.totals.lock().of(day, role).elsewhere = amounts;
    }

    /// Takes out of this process's part what the part of the others has too, up to `restored`: the
    /// amounts that were read from the audit log, and so were those of an earlier process.
    pub fn deduct_restored(&self, day: u64, role: &str, restored: &Amounts) {
        let mut totals = self.totals.lock();
        let totals = totals.of(day, role);
        for (token, own) in &mut totals.own {
            let both = restored.get(token).min(totals.elsewhere.get(token));
            *own = own.saturating_sub(both.copied().unwrap_or(0));
        }
    }

    /// Checks that the totals which a reservation is part of are still within `limits`.
    ///
    /// # Errors
    /// Returns the [`PolicyError`] that signing would have, had it known the present totals.
    pub fn check_again(
        &self,
        Reservation(spending): &Reservation,
        limits: &Limits,
        token_of: TokenLookup<'_>,
    ) -> Result<(), PolicyError> {
        let nothing = |it: &TokenAmount| TokenAmount { amount: Amount::ZERO, ..*it };
        let nothing = Vec::from_iter(spending.paid.iter().map(nothing));
        let totals = self.totals.lock().with(spending.day(), &spending.role, &nothing);
        totals.into_iter().try_for_each(|total| limits.check_day(total, token_of))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kanjo_client::TransactionBuilder;
    use kanjo_types::signature::{KeyKind, SecretKey};
    use kanjo_types::transaction::Reserve;
    use kanjo_types::transaction::signing::Kind;
    use kanjo_types::{Amount, Operation, TokenId, WalletId};

    const TOKEN: TokenId = TokenId(1);
    const FROM: WalletId = WalletId([1; 16]);

    fn pay(amount: u128) -> Operation {
        let to = WalletId([2; 16]);
        let reference = String::new();
        Operation::Transfer { token: TOKEN, from: FROM, to, amount: Amount(amount), reference }
    }

    fn limits() -> Limits {
        let of = |text: &str| [("EUR".to_owned(), text.to_owned())].into();
        Limits { payment_max: of("10.00"), daily_max: of("15"), ..Limits::default() }
    }

    fn sign(
        custodian: &Custodian,
        limits: &Limits,
        operations: &[Operation],
        idempotency_key: Option<&str>,
    ) -> Result<Charge, String> {
        let key = SecretKey::from_seed(KeyKind::Ed25519, [7; 32]).unwrap().into();
        let builder = TransactionBuilder::new(Default::default(), Default::default());
        let mut body = builder.operations(operations.to_vec()).body_with_salt(0);
        body.idempotency_key = idempotency_key.map(str::to_owned);
        let euro = |token| (token == TOKEN).then(|| ("EUR".to_owned(), 2));
        let signed = custodian.sign(Role { name: "till", limits, key: &key }, body, &euro);
        signed.map(|(_, charge)| charge).map_err(|error| error.to_string())
    }

    #[test]
    fn limits_cover_every_way_to_move_money() {
        let refusal = |limits: &Limits, operations: &[Operation]| {
            sign(&Custodian::default(), limits, operations, None).err().unwrap_or_default()
        };
        let token = TOKEN;
        let amount = Amount(1_001);
        let reserve = Operation::Reserve(Reserve {
            token,
            from: FROM,
            to: FROM,
            amount,
            expires_ms: 0,
            agent: None,
            linked: false,
            reference: String::new(),
            tolerance: Amount::ZERO,
        });
        let issue = Operation::Issue { token, to: FROM, amount };
        for operation in
            [pay(1_001), reserve, issue, Operation::Redeem { token, from: FROM, amount }]
        {
            assert!(refusal(&limits(), &[operation]).contains("10.00 EUR in one payment"));
        }
        assert!(refusal(&limits(), &[pay(800), pay(800)]).contains("15 EUR in one day"));
        let unknown = Operation::Issue { token: TokenId(2), to: FROM, amount };
        assert!(refusal(&limits(), &[unknown]).contains("no token"));
        let increase =
            [Operation::IncreaseHold { pending: Default::default(), token, amount: Amount(1) }];
        assert!(refusal(&limits(), &increase).contains("unbounded"));
        assert_eq!(refusal(&Limits { payment_max: [].into(), ..limits() }, &increase), "");
        let other = [Operation::AgreeBundle { bundle: Default::default() }];
        assert!(refusal(&limits(), &other).contains("(other)"));
        assert_eq!(refusal(&Limits::default(), &other), "");
        let writer = Limits { kinds: [Kind::Write].into(), ..Limits::default() };
        assert!(refusal(&writer, &[pay(1)]).contains("(pay)"));
    }

    #[test]
    fn totals_and_repeats_survive_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Custodian::open(dir.path(), Durability::Disk, DAY_MS).unwrap();
        let custodian = open();
        custodian.release(sign(&custodian, &limits(), &[pay(900)], None).unwrap());
        sign(&custodian, &limits(), &[pay(1_000)], Some("a")).unwrap();
        drop(custodian);
        let custodian = open();
        custodian.release(sign(&custodian, &limits(), &[pay(1_000)], Some("a")).unwrap());
        assert!(sign(&custodian, &limits(), &[pay(501)], Some("b")).is_err());
        assert!(sign(&custodian, &limits(), &[pay(500)], Some("b")).is_ok());
    }
}
