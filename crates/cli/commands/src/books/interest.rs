//! `kanjo interest`: shows, pays and charges the interest on end-of-day balances.
//!
//! # Invariants
//! - The ledger pays a wallet only once for a day, so a run can be repeated after any failure.
//! - Every selected wallet is either paid or reported with the reason why not.
//! - Periods only move forward, so no payment passes over unpaid days unless that is asked for.

use super::{SideArg, books_of, failure, no_operation, signers_for};
use crate::accounts::wallet;
use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use kanjo_api::books::{Accrual, AccrualPage, AccrualQuery, BooksView};
use kanjo_api::{SubmitOutcome, TokenRef, TokenView};
use kanjo_cli_kit::args::parse_rate;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::draft::DraftSeries;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::keyring::{Keyring, parties};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim};
use kanjo_cli_kit::parse::ArgError;
use kanjo_cli_kit::policy::rate_text;
use kanjo_cli_kit::proven::untrusted;
use kanjo_cli_kit::say;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs};
use kanjo_client::Limits;
use kanjo_types::interest::{DayCount, InterestPeriod, InterestTerms, PERIOD_DAYS_MAX, Rounding};
use kanjo_types::journal::Side;
use kanjo_types::money::Role;
use kanjo_types::transaction::PayInterest;
use kanjo_types::{Amount, Date, Operation, ResultCode, UserId, WalletId};
use serde::Serialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

/// Number of wallets in one transaction, and in a request for accruals that names them.
const GROUP_MAX: usize = 100;
/// Number of times that a group is computed while others keep changing the books.
const ATTEMPTS_MAX: usize = 8;
/// How long a node may take for a page. It reads the history of up to 1,000 wallets.
const ACCRUALS_TIMEOUT: Duration = Duration::from_secs(600);

/// Interest on end-of-day balances.
#[derive(Debug, Subcommand)]
pub enum InterestCommand {
    /// Compute the interest for a period that is over. Nothing is paid.
    #[command(after_help = "Example:\n  \
        kanjo interest show --token JPY --category liabilities --rate 0.2% --month 2026-03")]
    Show {
        /// The side whose balances bear the interest.
        #[arg(long, value_enum, default_value = "credit")]
        side: SideArg,
        /// The wallets and the terms.
        #[command(flatten)]
        accrual: AccrualArgs,
    },
    /// Pay interest on credit balances. The issuer and the owner of the paying wallet sign.
    #[command(after_help = "Example:\n  \
        kanjo interest pay alice bob --token JPY --from expenses --rate 2.5% --days 30\n\n\
        It is safe to repeat: no wallet is paid twice for a day. It goes on past a wallet that\n\
        cannot be paid, and then exits with 1.")]
    Pay {
        /// Paying wallet: id or local name.
        #[arg(long, value_name = "WALLET")]
        from: String,
        /// The wallets, the terms and the signers.
        #[command(flatten)]
        run: RunArgs,
    },
    /// Charge interest on debit balances. The issuer signs; the debtors need not.
    #[command(after_help = "Example:\n  \
        kanjo interest charge --category assets:loans --token JPY --to income --rate 6% \\\n    \
        --month 2026-03 --day-count act/360")]
    Charge {
        /// Receiving wallet: id or local name.
        #[arg(long, value_name = "WALLET")]
        to: String,
        /// The wallets, the terms and the signers.
        #[command(flatten)]
        run: RunArgs,
    },
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum DayCountArg {
    /// Every day is 1/365 of a year.
    #[value(name = "act/365", alias = "act_365")]
    Act365,
    /// Every day is 1/360.
    #[value(name = "act/360", alias = "act_360")]
    Act360,
    /// A day of a leap year is 1/366, and any other 1/365.
    #[value(name = "act/act", alias = "act_act")]
    ActAct,
    /// Every month is 30/360.
    #[value(name = "30e/360", alias = "thirty_e_360")]
    ThirtyE360,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum RoundingArg {
    Down,
    HalfUp,
    HalfEven,
    Up,
}

/// The wallets that bear interest, and its terms.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").args(["wallets", "category"]).required(true)))]
#[command(group(ArgGroup::new("when").args(["month", "period", "days"]).required(true)))]
pub struct AccrualArgs {
    /// Wallet ids or local names.
    #[arg(value_name = "WALLET")]
    wallets: Vec<String>,
    /// Instead of wallets: all that are in this category or below it on the period's last day.
    #[arg(long)]
    category: Option<String>,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// Annual rate, such as 2.5%.
    #[arg(long, value_name = "PERCENT", value_parser = parse_rate)]
    rate: u32,
    /// The period is this month, such as 2026-03.
    #[arg(long, value_parser = parse_month)]
    month: Option<InterestPeriod>,
    /// The period is these days, such as 2026-03-01/2026-03-15.
    #[arg(long, value_name = "FIRST/LAST", value_parser = parse_period)]
    period: Option<InterestPeriod>,
    /// The period is this many days, and ends yesterday.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=3660))]
    days: Option<u16>,
    /// The fraction of a year that a day counts for.
    #[arg(long, value_enum, ignore_case = true, default_value = "act/365")]
    day_count: DayCountArg,
    /// How each wallet's sum for the period is rounded.
    #[arg(long, value_enum, default_value = "down")]
    rounding: RoundingArg,
    /// Give up, for good, the interest of the days between a wallet's last period and this one.
    #[arg(long)]
    forgo_unpaid_days: bool,
}

/// Options of `kanjo interest pay` and `charge`.
#[derive(Debug, Args)]
pub struct RunArgs {
    #[command(flatten)]
    accrual: AccrualArgs,
    /// The date for which it counts; before today, the accountant signs too. Default: the period's
    /// last day, or today if that is closed.
    #[arg(long, value_name = "DATE")]
    value_date: Option<Date>,
    /// A signer; can be repeated. Default: the role holders who have a local key.
    #[arg(long = "as", value_name = "USER")]
    signers: Vec<String>,
    /// Signing key, by name or path; can be repeated. Default: those of the home directory.
    #[arg(long = "key", value_name = "KEY")]
    keys: Vec<String>,
    /// Write an unsigned draft to PATH instead of submitting. For more than 100 wallets, that
    /// becomes a directory of drafts.
    #[arg(long, value_name = "PATH")]
    draft: Option<PathBuf>,
}

fn parse_month(text: &str) -> Result<InterestPeriod, ArgError> {
    let first: Date = format!("{text}-01").parse().map_err(|_| ArgError::Month)?;
    let last = first.civil().last_of_month().try_into().map_err(|_| ArgError::Month)?;
    Ok(InterestPeriod { first, last })
}

fn parse_period(text: &str) -> Result<InterestPeriod, ArgError> {
    let (first, last) = text.split_once('/').ok_or(ArgError::Period)?;
    let dates = first.parse().ok().zip(last.parse().ok()).filter(|(first, last)| first <= last);
    dates.map(|(first, last)| InterestPeriod { first, last }).ok_or(ArgError::Period)
}

/// The accruals of one side, period and set of wallets.
struct Accruals<'a> {
    session: &'a Session,
    token: TokenView,
    books: BooksView,
    side: Side,
    terms: InterestTerms,
    wallets: Vec<WalletId>,
    category: Option<String>,
    forgoes_unpaid_days: bool,
}

impl<'a> Accruals<'a> {
    fn new(session: &'a Session, args: &AccrualArgs, side: Side) -> CliResult<Self> {
        let token = session.token(&args.token)?;
        let wallets = args.wallets.iter().map(|it| session.book.wallet(it));
        let wallets = wallets.collect::<CliResult<Vec<_>>>()?;
        let mut seen = BTreeSet::new();
        if let Some(twice) = wallets.iter().find(|wallet| !seen.insert(**wallet)) {
            return Err(CliError::usage(format!(
                "{} is listed twice",
                session.wallet_label(*twice)
            )));
        }
        let books = books_of(session, token.id)?;
        let ago = |days: u16| books.today.plus_days(-i32::from(days)).unwrap_or(Date::MIN);
        let recent = InterestPeriod { first: ago(args.days.unwrap_or(1)), last: ago(1) };
        let period = args.month.or(args.period).unwrap_or(recent);
        if period.last >= books.today {
            return Err(failure(ResultCode::PeriodNotOver));
        }
        let day_count = match args.day_count {
            DayCountArg::Act365 => DayCount::Act365,
            DayCountArg::Act360 => DayCount::Act360,
            DayCountArg::ActAct => DayCount::ActAct,
            DayCountArg::ThirtyE360 => DayCount::ThirtyE360,
        };
        let rounding = match args.rounding {
            RoundingArg::Down => Rounding::Down,
            RoundingArg::HalfUp => Rounding::HalfUp,
            RoundingArg::HalfEven => Rounding::HalfEven,
            RoundingArg::Up => Rounding::Up,
        };
        let terms = InterestTerms { period, rate_ppm: args.rate, day_count, rounding };
        let category = args.category.clone();
        let forgoes_unpaid_days = args.forgo_unpaid_days;
        Ok(Self { session, token, books, side, terms, wallets, category, forgoes_unpaid_days })
    }

    /// Computes the interest on `wallets`, or without any on a page of the category.
    fn page(
        &self,
        period: InterestPeriod,
        wallets: &[WalletId],
        cursor: Option<String>,
    ) -> CliResult<AccrualPage> {
        let InterestTerms { rate_ppm, day_count, rounding, .. } = self.terms;
        let names: Vec<_> = wallets.iter().map(ToString::to_string).collect();
        let limits = Limits { read: ACCRUALS_TIMEOUT, ..Limits::default() };
        let page = self.session.client.limited(limits).accruals(&AccrualQuery {
            token: TokenRef::Number(self.token.id),
            wallets: (!wallets.is_empty()).then(|| names.join(",")),
            category: self.category.clone().filter(|_| wallets.is_empty()),
            side: Some(self.side),
            from: period.first,
            to: period.last,
            rate_ppm,
            day_count,
            rounding,
            cursor,
        })?;
        // The node must not slip in a wallet of its choice.
        if !wallets.is_empty() && !page.accruals.iter().map(|it| &it.wallet).eq(wallets) {
            return Err(untrusted("the accruals are of other wallets"));
        }
        Ok(page)
    }

    /// Returns all accruals, and the least height at which any was computed.
    fn all(&self) -> CliResult<(Vec<Accrual>, u64)> {
        let mut all = Vec::new();
        let mut height = u64::MAX;
        let mut cursor = None;
        for wallets in self.wallets.chunks(GROUP_MAX) {
            let page = self.page(self.terms.period, wallets, None)?;
            height = height.min(page.height);
            all.extend(page.accruals);
        }
        while self.category.is_some() {
            let page = self.page(self.terms.period, &[], cursor)?;
            height = height.min(page.height);
            all.extend(page.accruals);
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        Ok((all, height))
    }

    /// Returns the wallets that are due, but whose days since their last period bear interest too.
    fn gaps(&self, accruals: &[Accrual]) -> CliResult<BTreeMap<WalletId, InterestPeriod>> {
        let mut gaps = BTreeMap::new();
        let Some(last) = self.terms.period.first.plus_days(-1) else { return Ok(gaps) };
        let mut by_start = BTreeMap::<Date, Vec<WalletId>>::new();
        for it in accruals.iter().filter(|it| matches!(self.status(it), Status::Due)) {
            let first = it.accrued_through.and_then(|through| through.plus_days(1));
            if let Some(first) = first.filter(|first| *first <= last) {
                by_start.entry(first).or_default().push(it.wallet);
            }
        }
        for (first, wallets) in by_start {
            let gap = InterestPeriod { first, last };
            for wallets in wallets.chunks(GROUP_MAX) {
                // The node cannot compute so long a period, so it counts as unpaid.
                if last.days_since(first) >= PERIOD_DAYS_MAX {
                    gaps.extend(wallets.iter().map(|wallet| (*wallet, gap)));
                    continue;
                }
                let found = self.page(gap, wallets, None)?.accruals;
                let unpaid = found.iter().filter(|it| it.amount != Amount::ZERO);
                gaps.extend(unpaid.map(|it| (it.wallet, gap)));
            }
        }
        Ok(gaps)
    }

    fn status(&self, accrual: &Accrual) -> Status {
        match accrual.accrued_through {
            Some(through) if accrual.is_booked => Status::AlreadyAccrued { through },
            Some(through) if through == self.terms.period.last => Status::OtherTerms { through },
            Some(through) if through > self.terms.period.last => {
                if accrual.amount == Amount::ZERO {
                    Status::Zero
                } else {
                    Status::LaterPeriod { through }
                }
            }
            Some(through) if through >= self.terms.period.first => Status::Overlap { through },
            _ if accrual.amount == Amount::ZERO => Status::Zero,
            _ => Status::Due,
        }
    }

    /// Prints the outcome for each wallet, and returns the number that were left unpaid.
    fn report(
        &self,
        ctx: &Context,
        outcomes: &[Outcome],
        run: Option<&Run<'_>>,
    ) -> CliResult<usize> {
        let counted =
            || outcomes.iter().filter(|it| matches!(it.status, Status::Due | Status::Paid));
        let total = Amount(counted().fold(0, |sum, it| it.amount.0.saturating_add(sum)));
        let unpaid = outcomes.iter().filter(|it| it.status.is_left_unpaid()).count();
        let json = json!({
            "token": self.token.id, "side": self.side, "terms": self.terms, "total_minor": total,
            "unpaid": unpaid, "wallets": outcomes, "value_date": run.map(|it| it.value_date),
            "sent": run.map(|it| &it.sent),
        });
        ctx.output(&json, || {
            let InterestTerms { period, rate_ppm, day_count, rounding } = self.terms;
            let rate = rate_text(rate_ppm);
            say!("Interest for {period}: {rate} a year, {day_count}, rounded {rounding}");
            let labels = Labels::of(self.session);
            let money = |amount| labels.money(self.token.id, amount);
            let columns =
                [("wallet", Align::Left), ("interest", Align::Right), ("status", Align::Left)];
            let mut table = Table::new(&columns).indented(2);
            let is_long = outcomes.len() > GROUP_MAX;
            for it in outcomes.iter().filter(|it| !is_long || it.status.is_left_unpaid()) {
                table.row([
                    self.session.wallet_label(it.wallet),
                    money(it.amount),
                    it.status.text(),
                ]);
            }
            table.print();
            let count = counted().count();
            let total = money(total);
            let wallets = if count == 1 { "wallet" } else { "wallets" };
            let head = match run.filter(|it| it.sign.draft.is_none()) {
                Some(_) if self.side == Side::Debit => {
                    format!("Charged {total} to {count} {wallets}")
                }
                Some(_) => format!("Paid {total} to {count} {wallets}"),
                None => format!("Due: {total} on {count} {wallets}"),
            };
            let date = run.map(|it| format!(" with the value date {}", it.value_date));
            say!(
                "{}{}; {} skipped.",
                bold(&head),
                date.unwrap_or_default(),
                outcomes.len() - count
            );
            if is_long {
                let zero = outcomes.iter().filter(|it| matches!(it.status, Status::Zero)).count();
                let earlier = outcomes.len() - count - unpaid - zero;
                say!("  {zero} have no interest, and {earlier} had it already; --json lists all.");
            }
            if let Some(sent) = run.and_then(|it| it.sent.last()) {
                say!("  {}", dim(&sent.summary()));
            }
        })?;
        Ok(unpaid)
    }
}

/// What became of a wallet's interest.
#[derive(Clone, Copy, Serialize)]
#[serde(tag = "status", rename_all = "snake_case")]
enum Status {
    Due,
    Paid,
    Zero,
    Counterparty,
    AlreadyAccrued {
        through: Date,
    },
    /// These days are booked, but not known to be at the requested terms.
    OtherTerms {
        through: Date,
    },
    /// Interest has accrued on only some days of the period.
    Overlap {
        through: Date,
    },
    /// A later period is booked. The ledger does not say whether these days were.
    LaterPeriod {
        through: Date,
    },
    /// The days between the last period and this one bear interest, which a payment would forfeit.
    Gap {
        unpaid: InterestPeriod,
    },
    Failed {
        result: ResultCode,
    },
}

impl Status {
    fn is_left_unpaid(self) -> bool {
        matches!(
            self,
            Self::OtherTerms { .. }
                | Self::Overlap { .. }
                | Self::LaterPeriod { .. }
                | Self::Gap { .. }
                | Self::Failed { .. }
        )
    }

    fn text(self) -> String {
        match self {
            Self::Due => "due".to_owned(),
            Self::Paid => "booked".to_owned(),
            Self::Zero => "skipped: no interest".to_owned(),
            Self::Counterparty => "skipped: it is the counterparty".to_owned(),
            Self::AlreadyAccrued { through } => {
                format!("skipped: already booked through {through}")
            }
            Self::OtherTerms { through } => format!(
                "not booked: already booked through {through} by another run; to change its \
                 terms, undo it with kanjo reverse"
            ),
            Self::Overlap { through } => {
                format!("not booked: start its period after {through}, when the last one ended")
            }
            Self::LaterPeriod { through } => format!(
                "not booked now: a later period is booked, through {through}, so these days can \
                 no longer be booked as interest; if they were left out, they need a booking"
            ),
            Self::Gap { unpaid } => format!(
                "not booked: earlier days are unpaid; book them first with --period {unpaid}, or \
                 give them up with --forgo-unpaid-days"
            ),
            Self::Failed { result: ResultCode::NotWalletOwner } => {
                "not booked: the ledger has seen no debt that bears so much; add its owner with --as"
                    .to_owned()
            }
            Self::Failed { result } => format!("not booked: {}", result.code()),
        }
    }
}

#[derive(Serialize)]
struct Outcome {
    wallet: WalletId,
    #[serde(rename = "amount_minor")]
    amount: Amount,
    /// A height at which the amount was right.
    #[serde(skip)]
    height: u64,
    #[serde(flatten)]
    status: Status,
}

/// The payment of the accruals, in groups.
struct Run<'a> {
    ctx: &'a Context,
    accruals: &'a Accruals<'a>,
    counterparty: WalletId,
    value_date: Date,
    author: UserId,
    signers: Vec<UserId>,
    sign: SignArgs,
    keyring: Keyring,
    sent: Vec<SendOutcome>,
}

impl<'a> Run<'a> {
    fn new(
        ctx: &'a Context,
        accruals: &'a Accruals<'a>,
        other: &str,
        args: &RunArgs,
    ) -> CliResult<Self> {
        let Accruals { session, token, books, terms, .. } = accruals;
        if terms.rate_ppm > token.policy.interest_limit_ppm() {
            let limit = rate_text(token.policy.interest_limit_ppm());
            return Err(
                failure(ResultCode::InterestTooHigh).hint(format!("the maximum is {limit}"))
            );
        }
        let counterparty = session.book.wallet(other)?;
        let last = terms.period.last;
        let is_open = books.closed_through < Some(last);
        let value_date = args.value_date.unwrap_or(if is_open { last } else { books.today });
        let roles: &[Role] = if value_date < books.today {
            &[Role::Issuer, Role::Accountant]
        } else {
            &[Role::Issuer]
        };
        let sign =
            SignArgs { keys: args.keys.clone(), draft: args.draft.clone(), ..Default::default() };
        let mut signers = signers_for(ctx, session, token, roles, &args.signers, &sign)?;
        let author = *signers.first().unwrap_or(&token.issuer);
        let owner = wallet::find(session, counterparty)?.owner;
        signers.extend((accruals.side == Side::Credit).then_some(owner));
        let mut keyring = match args.draft {
            Some(_) => Keyring::for_drafts(session),
            None => Keyring::new(ctx, session, &args.keys)?,
        };
        keyring.require(session, &signers)?;
        Ok(Self {
            ctx,
            accruals,
            counterparty,
            value_date,
            author,
            signers,
            sign,
            keyring,
            sent: Vec::new(),
        })
    }

    /// Submits a transaction, and returns its result and the operation that failed.
    fn submit(&mut self, operations: Vec<Operation>) -> CliResult<(ResultCode, Option<u32>)> {
        self.keyring.unlock(self.ctx)?;
        let signed = self.keyring.sign(self.author, operations)?;
        let SubmitOutcome::Recorded { id, height, position, result, failed_operation, replayed } =
            self.accruals.session.client.submit(&signed)?
        else {
            return Err(CliError::new("bad_response", "nothing was recorded"));
        };
        if result.is_ok() {
            self.sent.push(SendOutcome::Recorded { id, height, position, replayed });
        }
        Ok((result, failed_operation))
    }

    fn pay_all(&mut self, outcomes: &mut [Outcome]) -> CliResult {
        let own = outcomes.iter_mut().filter(|it| it.wallet == self.counterparty);
        own.filter(|it| matches!(it.status, Status::Due | Status::Gap { .. }))
            .for_each(|it| it.status = Status::Counterparty);
        let mut due: Vec<_> =
            outcomes.iter_mut().filter(|it| matches!(it.status, Status::Due)).collect();
        let count = due.len().div_ceil(GROUP_MAX);
        let drafts = self.sign.draft.as_ref().map(|path| DraftSeries::new(path, count));
        let mut drafts = drafts.transpose()?;
        due.chunks_mut(GROUP_MAX).try_for_each(|group| {
            self.pay_group(group.iter_mut().map(|it| &mut **it).collect(), &mut drafts)
        })
    }

    /// Pays a group in one transaction, without the wallets that make it fail.
    fn pay_group(
        &mut self,
        mut group: Vec<&mut Outcome>,
        drafts: &mut Option<DraftSeries>,
    ) -> CliResult {
        let accruals = self.accruals;
        let session = self.accruals.session;
        let mut attempts = 0;
        while !group.is_empty() {
            let operations = self.operations(&group);
            if let Some((drafts, path)) = drafts.as_mut().zip(self.sign.draft.clone()) {
                let draft = self.keyring.draft(self.author, operations)?;
                self.sent.push(SendOutcome::Drafted { draft: path, id: draft.id() });
                drafts.add(session, draft)?;
                break;
            }
            let first = operations.len() - group.len();
            let (result, failed) = self.submit(operations)?;
            if result.is_ok() {
                group.iter_mut().for_each(|it| it.status = Status::Paid);
                break;
            }
            // Another run may have paid some of the wallets since they were computed.
            let is_stale = result == ResultCode::BooksChanged
                || (result == ResultCode::InterestAccrued && attempts == 0);
            if is_stale && attempts < ATTEMPTS_MAX {
                attempts += 1;
                self.compute_again(&mut group)?;
                continue;
            }
            let index = failed.and_then(|it| (it as usize).checked_sub(first));
            let culprit = index.and_then(|it| group.get_mut(it));
            let culprit = culprit.filter(|_| concerns_wallet(result, accruals.side));
            culprit.ok_or_else(|| failure(result))?.status = Status::Failed { result };
            group.retain(|it| matches!(it.status, Status::Due));
        }
        Ok(())
    }

    /// Updates a group's amounts, and keeps the wallets that are still due. Doing that for every
    /// group would make the node decode the large transactions of their history again each time.
    fn compute_again(&self, group: &mut Vec<&mut Outcome>) -> CliResult {
        let wallets: Vec<_> = group.iter().map(|it| it.wallet).collect();
        let page = self.accruals.page(self.accruals.terms.period, &wallets, None)?;
        for (it, accrual) in group.iter_mut().zip(&page.accruals) {
            it.amount = accrual.amount;
            it.height = page.height;
            it.status = self.accruals.status(accrual);
        }
        group.retain(|it| matches!(it.status, Status::Due));
        Ok(())
    }

    fn operations(&self, group: &[&mut Outcome]) -> Vec<Operation> {
        let Accruals { ref token, ref books, side, terms, .. } = *self.accruals;
        let signers = self.signers.iter().copied();
        let date = Some(self.value_date).filter(|date| *date != books.today);
        let payments = group.iter().map(|it| {
            Operation::PayInterest(PayInterest {
                token: token.id,
                wallet: it.wallet,
                side,
                counterparty: self.counterparty,
                terms,
                amount: it.amount,
                height: it.height,
            })
        });
        let date = date.map(|date| Operation::ValueDate { date });
        parties(self.author, signers).into_iter().chain(date).chain(payments).collect()
    }
}

/// Returns whether a failure can be that of one wallet, so that the others can still be paid.
fn concerns_wallet(result: ResultCode, side: Side) -> bool {
    match result {
        ResultCode::TargetFrozen => side == Side::Credit,
        ResultCode::SourceFrozen
        | ResultCode::InsufficientFunds
        | ResultCode::ClaimOpen
        | ResultCode::SupplyCap => side == Side::Debit,
        ResultCode::TokenFrozen
        | ResultCode::BooksChanged
        | ResultCode::PeriodClosed
        | ResultCode::FutureDate
        | ResultCode::DateTooEarly
        | ResultCode::PeriodNotOver
        | ResultCode::ApprovalNeeded
        | ResultCode::QuotaExceeded => false,
        _ => true,
    }
}

fn outcomes_of(accruals: &Accruals<'_>) -> CliResult<Vec<Outcome>> {
    let (all, height) = accruals.all()?;
    let gaps = if accruals.forgoes_unpaid_days { BTreeMap::new() } else { accruals.gaps(&all)? };
    let outcome = |it: Accrual| Outcome {
        wallet: it.wallet,
        amount: it.amount,
        height,
        status: gaps
            .get(&it.wallet)
            .map_or(accruals.status(&it), |gap| Status::Gap { unpaid: *gap }),
    };
    Ok(all.into_iter().map(outcome).collect())
}

/// Runs `kanjo interest`.
pub fn interest(ctx: &Context, command: &InterestCommand) -> CliResult {
    let session = ctx.session()?;
    let (side, counterparty, args) = match command {
        InterestCommand::Show { side, accrual } => {
            let accruals = Accruals::new(&session, accrual, (*side).into())?;
            return accruals.report(ctx, &outcomes_of(&accruals)?, None).map(drop);
        }
        InterestCommand::Pay { from, run } => (Side::Credit, from, run),
        InterestCommand::Charge { to, run } => (Side::Debit, to, run),
    };
    let accruals = Accruals::new(&session, &args.accrual, side)?;
    let mut run = Run::new(ctx, &accruals, counterparty, args)?;
    let mut outcomes = match outcomes_of(&accruals) {
        Err(error) if error.code == ResultCode::PeriodNotOver.code() && args.draft.is_none() => {
            run.submit(no_operation())?;
            run.sent.clear();
            outcomes_of(&accruals)
        }
        outcomes => outcomes,
    }?;
    run.pay_all(&mut outcomes).map_err(|error| {
        let paid = outcomes.iter().filter(|it| matches!(it.status, Status::Paid)).count();
        let rest =
            format!("Interest was booked on {paid} wallets; it is safe to repeat the command.");
        CliError { message: format!("{} {rest}", error.message), ..error }
    })?;
    match accruals.report(ctx, &outcomes, Some(&run))? {
        0 => Ok(()),
        count => {
            let code = if ctx.json { ALREADY_REPORTED } else { "interest_incomplete" };
            Err(CliError::new(
                code,
                format!("this run did not book the interest on {count} of the wallets"),
            )
            .hint("see each wallet's status, and settle it before you go on to a later period"))
        }
    }
}
