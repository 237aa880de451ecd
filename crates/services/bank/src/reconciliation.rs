//! Reconciliation: the control account must equal the supply plus the money in transit, once the
//! [net position](crate::position) towards other banks is booked.
//!
//! The workers pause while both balances and the open sagas are read. A booking or transaction that
//! was sent earlier can still arrive, so each saga's pending action is then looked up, and counts
//! only if it precedes the balance that was read. The result is exact under load.

use crate::api::{BankPosition, OpenItem, Reconciliation, RequestKind};
use crate::bank::Bank;
use crate::book::{PositionBooking, scaled, signed_sum};
use crate::core_bank::{Balance, BookingResult};
use crate::directory::{read_json, write_json};
use crate::ledger::ProvenSupply;
use crate::problem::{self, Result, plain, unavailable};
use crate::saga::{Flow, Step};
use crate::worker::Job;
use jiff::civil::Date;
use kanjo_auth::AuthError;
use kanjo_auth::files::{private_dir, write_private};
use kanjo_bank_files::Decimal;
use kanjo_client::now_ms;
use kanjo_http::ApiError;
use kanjo_types::Amount;
use kanjo_types::interbank::InterbankRecord;
use std::fmt::{self, Display};
use std::path::PathBuf;
use std::time::Duration;

/// How often the net position is booked, the date is checked, and a daily report that has failed is
/// tried again.
const DAILY_POLL: Duration = Duration::from_secs(30);

fn core_error(cause: impl Display) -> ApiError {
    unavailable(problem::CORE_UNAVAILABLE, cause)
}

pub(crate) fn ledger_error(cause: impl Display) -> ApiError {
    unavailable(problem::LEDGER_UNAVAILABLE, cause)
}

/// The three systems at one moment, in the token's smallest units.
struct Snapshot {
    control: i128,
    sequence: u64,
    ledger: ProvenSupply,
    /// What the journal expects of both, apart from the net position.
    booked: i128,
    issued: i128,
    started: Vec<Job>,
    /// The net position that the journal knows to be booked, and the booking without a result.
    position: i128,
    position_booking: Option<PositionBooking>,
    position_rejection: Option<String>,
}

impl Bank {
    /// Returns an account's balance in the token's smallest units, and its sequence.
    fn core_balance(&self, account: &str) -> Result<(i128, u64)> {
        let Balance { balance, currency, sequence, .. } =
            self.core.balance(account).map_err(core_error)?;
        let (sign, digits) =
            balance.strip_prefix('-').map_or((1, &*balance), |digits| (-1, digits));
        let units = Decimal::parse(digits).and_then(|it| it.units(self.decimals));
        let units = units.filter(|_| currency == self.config.settings.currency);
        let unusable =
            || core_error(format!("the balance of {account} is not an amount of the token"));
        Ok((scaled(Amount(units.ok_or_else(unusable)?), sign), sequence))
    }

    fn snapshot(&self) -> Result<Snapshot> {
        let _paused = self.steps.write();
        let shared = self.shared.lock();
        let book = shared.journal.state()?;
        let open = book.folders.keys().flat_map(|company| book.open_of(company));
        let single = open.filter(|(_, case)| case.request.kind != RequestKind::File);
        let jobs = single.filter_map(|(position, case)| Job::new(case, (position, 0)));
        let started =
            jobs.filter(|it| it.item.flow() != Flow::LedgerOnly && it.saga.step != Step::Queued);
        let opening = book.opening.map_or(0, |it| scaled(it.supply, 1).saturating_sub(it.position));
        let (booked, issued) =
            (opening.saturating_add(book.booked), opening.saturating_add(book.issued));
        let (started, height) = (started.collect(), book.height);
        let (position, position_booking) = (book.position, book.position_booking);
        let position_rejection = book.position_rejection.clone();
        drop(shared);
        let (control, sequence) = self.core_balance(&self.config.settings.core.control_account)?;
        let ledger = self.ledger.supply(height).map_err(ledger_error)?;
        Ok(Snapshot {
            control,
            sequence,
            ledger,
            booked,
            issued,
            started,
            position,
            position_booking,
            position_rejection,
        })
    }

    /// Returns whether a saga's pending action is part of the balances in `snapshot`.
    fn has_taken_effect(&self, job: &Job, snapshot: &Snapshot) -> Result<bool> {
        if let Step::Submit(sent) = &job.saga.step {
            return self
                .ledger
                .had_succeeded(sent, job.item.wallet, snapshot.ledger.height)
                .map_err(ledger_error);
        }
        job.booking_key().map_or(Ok(false), |key| self.is_booked(&key, snapshot))
    }

    fn is_booked(&self, key: &str, snapshot: &Snapshot) -> Result<bool> {
        let booking = self.core.status(key).map_err(core_error)?;
        Ok(booking.is_some_and(|it| {
            it.result == BookingResult::Booked && it.sequence <= snapshot.sequence
        }))
    }

    /// Returns the net position that is part of the control account in `snapshot`.
    fn booked_position(&self, snapshot: &Snapshot) -> Result<i128> {
        Ok(match snapshot.position_booking {
            Some(late) if self.is_booked(&late.key(), snapshot)? => {
                snapshot.position.saturating_add(late.change)
            }
            _ => snapshot.position,
        })
    }

    fn bank_position(&self, agreement: &InterbankRecord) -> Result<BankPosition> {
        Ok(BankPosition {
            token: self.ledger.symbol(agreement.other).map_err(ledger_error)?,
            net_position: agreement.net_position().to_decimal(self.decimals),
            unsettled: agreement.unsettled().to_decimal(self.decimals),
        })
    }

    fn try_booking_position(&self) {
        let _running = self.steps.read();
        if let Err(error) = self.book_position() {
            tracing::warn!(%error, "the booking of the net position is delayed");
        }
    }

    pub(crate) fn reconcile(&self) -> Result<Reconciliation> {
        self.try_booking_position();
        let (snapshot, settings) = (self.snapshot()?, &self.config.settings);
        let Snapshot { control, ref ledger, mut booked, mut issued, .. } = snapshot;
        let text = |units: i128| {
            let sign = if units < 0 { "-" } else { "" };
            format!("{sign}{}", Amount(units.unsigned_abs()).to_decimal(self.decimals))
        };
        let mut open_items = Vec::new();
        for job in &snapshot.started {
            let (flow, amount, known) = (job.item.flow(), job.item.amount, job.saga.effect);
            let has_effect = self.has_taken_effect(job, &snapshot)?;
            let late = if has_effect { job.saga.pending_effect(flow) } else { Default::default() };
            booked = booked.saturating_add(scaled(amount, late.control));
            issued = issued.saturating_add(scaled(amount, late.supply));
            if known.control + late.control != known.supply + late.supply {
                open_items.push(OpenItem {
                    request: job.request.clone(),
                    company: job.company.clone(),
                    kind: if flow == Flow::Issue {
                        RequestKind::Issue
                    } else {
                        RequestKind::Redemption
                    },
                    step: job.saga.step.name().to_owned(),
                    amount: amount.to_decimal(self.decimals),
                });
            }
        }
        let (supply, position) = (scaled(ledger.supply, 1), ledger.net_position());
        let booked_position = self.booked_position(&snapshot)?;
        let in_core = control.saturating_sub(booked).saturating_sub(booked_position);
        let on_ledger = supply.saturating_sub(issued).saturating_sub(position);
        let agreements = || ledger.agreements.values();
        let report = Reconciliation {
            balanced: in_core == on_ledger,
            date: self.today().to_string(),
            time_ms: now_ms(),
            token: settings.token.clone(),
            currency: settings.currency.clone(),
            control_account: text(control),
            core_sequence: snapshot.sequence,
            supply: text(supply),
            height: ledger.height,
            net_position: text(position),
            unbooked: text(position.saturating_sub(booked_position)),
            unbooked_reason: snapshot.position_rejection.filter(|_| position != booked_position),
            unsettled: text(signed_sum(agreements().map(InterbankRecord::unsettled))),
            banks: agreements().map(|it| self.bank_position(it)).collect::<Result<_>>()?,
            in_transit: text(booked.saturating_sub(issued)),
            difference: text(in_core.saturating_sub(on_ledger)),
            unexplained_in_core: text(in_core),
            unexplained_on_ledger: text(on_ledger),
            suspense_account: text(self.core_balance(&settings.core.suspense_account)?.0),
            open_items,
        };
        if !report.balanced {
            tracing::error!(
                difference = report.difference,
                "the control account does not reconcile"
            );
        }
        self.shared.lock().latest_report = Some(report.clone());
        Ok(report)
    }

    fn reports(&self) -> PathBuf {
        self.directory.path().join("reports")
    }

    pub(crate) fn daily_report(&self, date: Date) -> Result<Reconciliation> {
        let read = read_json(&self.reports().join(format!("{date}.json")));
        read.map_err(|_| plain(problem::UNKNOWN_REPORT).field("date"))
    }

    fn save(&self, report: &Reconciliation) -> std::result::Result<(), AuthError> {
        let path = self.reports().join(&report.date);
        private_dir(&self.reports())?;
        write_private(&path.with_extension("txt"), report.to_string().as_bytes())?;
        write_json(&path.with_extension("json"), report)
    }

    /// Reconciles at the start and on each new date, and keeps the first report of each date. In
    /// between, it keeps the net position booked.
    pub(crate) fn reconcile_daily(&self) {
        let mut done = None;
        loop {
            let today = self.today();
            // This covers events that no step follows, such as a cancellation.
            if let Err(error) = self.mark() {
                tracing::warn!(%error, "cannot confirm that the journal is current");
            } else if done == Some(today) {
                self.try_booking_position();
            } else if let Ok(report) = self.reconcile() {
                let is_saved = self.daily_report(today).is_ok();
                match if is_saved { Ok(()) } else { self.save(&report) } {
                    Ok(()) => done = Some(today),
                    Err(error) => tracing::error!(%error, "cannot save the daily report"),
                }
            }
            if !self.sleep(DAILY_POLL) {
                return;
            }
        }
    }
}

impl Display for Reconciliation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { token, currency, date, height, .. } = self;
        writeln!(f, "Reconciliation of {token} in {currency} on {date}, at block {height}")?;
        let mut lines = vec![
            ("control account", &self.control_account),
            ("supply", &self.supply),
            ("in transit", &self.in_transit),
            ("difference", &self.difference),
            ("unexplained in the core system", &self.unexplained_in_core),
            ("unexplained on the ledger", &self.unexplained_on_ledger),
            ("suspense account", &self.suspense_account),
        ];
        if !self.banks.is_empty() {
            lines.extend([
                ("net position", &self.net_position),
                ("  not booked yet", &self.unbooked),
                ("  unsettled", &self.unsettled),
            ]);
        }
        let width = lines.iter().map(|(_, amount)| amount.len()).max().unwrap_or(0);
        for (name, amount) in lines {
            writeln!(f, "  {name:30}  {amount:>width$}")?;
        }
        for BankPosition { token, net_position, unsettled } in &self.banks {
            writeln!(f, "  with {token}: net position {net_position}, unsettled {unsettled}")?;
        }
        if let Some(code) = &self.unbooked_reason {
            writeln!(f, "  The core banking system refuses to book the net position: {code}.")?;
        }
        for OpenItem { request, company, kind, step, amount } in &self.open_items {
            writeln!(f, "  open: {} {request} of {company}, {amount}, at {step}", kind.name())?;
        }
        match self.balanced {
            true if Decimal::parse(&self.unbooked) != Some(Decimal::default()) => writeln!(
                f,
                "✓ The control account and the unbooked net position equal the supply plus the \
                 money in transit."
            ),
            true => {
                writeln!(f, "✓ The control account equals the supply plus the money in transit.")
            }
            false => {
                writeln!(f, "✗ The control account differs by {} {currency}.", self.difference)
            }
        }
    }
}
