//! The custodian: the only place where a custodial key signs.

use crate::key::SigningKey;
use crate::pkcs11::Pkcs11Error;
use crate::policy::{Assessment, Limits, PolicyError, TokenLookup};
use crate::spending::{DailyTotals, Spending};
use kanjo_auth::audit::reader::{AuditError, AuditReader};
use kanjo_auth::audit::signing::{DAY_MS, SignedEntry};
use kanjo_auth::audit::writer::{AuditEvent, AuditLog, Durability, WriteTimeout};
use kanjo_auth::now_ms;
use kanjo_types::invariant::guaranteed;
use kanjo_types::{Hash, KeySignature, SignedTransaction, TransactionBody};
use parking_lot::Mutex;
use std::collections::btree_map::{BTreeMap, Entry};
use std::iter::{once, repeat};
use std::path::Path;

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
    pub body: TransactionBody,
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
    Key(#[from] Pkcs11Error),
    /// The signature could not be logged, and was discarded.
    #[error(transparent)]
    Audit(#[from] WriteTimeout),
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
        self.sign_assessed(SigningRequest { role, party_keys: &[], body, assessment, token_of })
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
        guaranteed(self.sign_all([request]).pop(), "each request has a result")
    }

    /// Signs each of `requests` like [`Custodian::sign_assessed`], and syncs the audit log once.
    pub fn sign_all<'a>(
        &self,
        requests: impl IntoIterator<Item = SigningRequest<'a>>,
    ) -> Vec<Signing> {
        let mut all: Vec<_> = requests.into_iter().map(|it| self.sign_unlogged(it)).collect();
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

    fn sign_unlogged(&self, request: SigningRequest<'_>) -> Signing {
        let SigningRequest { role, party_keys, body, assessment, token_of } = request;
        role.limits.check(assessment, token_of)?;
        let spending = Spending {
            role: role.name.to_owned(),
            author: body.author,
            idempotency_key: body.idempotency_key.clone(),
            paid: assessment.paid(),
            time_ms: now_ms(),
        };
        self.totals.lock().add(&spending, |total| role.limits.check_day(total, token_of))?;
        let id = body.id();
        let keys = once(role.key).chain(party_keys.iter().copied()).chain(repeat(role.key));
        let signatures = signatures(keys.take(1 + body.parties().len()), &id.0)
            .inspect_err(|_| self.totals.lock().remove(&spending))?;
        let entry = SignedEntry {
            role: spending.role.clone(),
            user: body.author,
            parties: body.parties().to_vec(),
            transaction: id,
            idempotency_key: spending.idempotency_key.clone(),
            kinds: assessment.kinds.clone(),
            paid: spending.paid.clone(),
        };
        Ok((SignedTransaction { body, signatures }, Charge { spending, entry }))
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

/// Returns the signatures of users who have one key each.
fn signatures<'a>(
    keys: impl Iterator<Item = &'a SigningKey>,
    digest: &Hash,
) -> Result<Vec<KeySignature>, Pkcs11Error> {
    let mut made = BTreeMap::new();
    let mut signatures = Vec::new();
    for (position, key) in (0..=u8::MAX).zip(keys) {
        let signature = match made.entry(key.public()) {
            Entry::Occupied(entry) => *entry.get(),
            Entry::Vacant(entry) => *entry.insert(key.sign(digest)?),
        };
        signatures.push(KeySignature::new(position, signature));
    }
    Ok(signatures)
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
