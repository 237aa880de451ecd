//! `kanjo zone bind`, `charge`, `recall` and `unbind`: a holder's commands in the financial zone.

use super::{find_zone, refuse_mirror, with_hint};
use crate::accounts::wallet;
use clap::Args;
use kanjo_api::TokenView;
use kanjo_api::zones::BindingView;
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::describe::Labels;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{note, parse_duration};
use kanjo_cli_kit::parse::parse_amount;
use kanjo_cli_kit::submit::{SendOutcome, SignArgs, print_sent, send_cosigned};
use kanjo_client::zones::ZonePair;
use kanjo_types::record::{RowKey, Table};
use kanjo_types::zone::client::{ClientRecord, ClientStatus};
use kanjo_types::{Amount, Operation, Record, ResultCode, UserId, WalletId};
use serde_json::json;
use std::time::{Duration, Instant};

/// Interval at which a binding is polled until the business zone has confirmed it.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Options of `kanjo zone bind`, which `charge`, `recall` and `unbind` share.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo zone bind alice retail --token JPY\n\n\
    Opens the owner's zone wallet, named alice.retail, and its mirror in the business zone, named\n\
    alice there. That zone can spend whatever is charged into it, and nothing else. The bound\n\
    wallet's freezes and limits also govern payments in the zone.")]
pub struct BindArgs {
    /// The wallet that charges come from and recalls go to: id or local name.
    wallet: String,
    /// The business zone.
    zone: String,
    /// Token symbol or number.
    #[arg(long, value_name = "SYMBOL")]
    token: String,
    /// How long to wait for the business zone to confirm the change, which is final anyway.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, default_value = "5s")]
    wait: Duration,
    #[command(flatten)]
    sign: SignArgs,
}

/// Options of `kanjo zone charge`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo zone charge alice retail 5000 --token JPY\n\n\
    The money stays in the financial zone, in the owner's zone wallet. There is no fee.")]
pub struct ChargeArgs {
    #[command(flatten)]
    binding: BindArgs,
    /// Amount in tokens, such as 12.50.
    amount: String,
}

/// Options of `kanjo zone recall`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo zone recall alice retail 5000 --token JPY\n  \
    kanjo zone recall alice retail --all --token JPY\n\n\
    It needs no consent of the business zone. Orders that are not settled yet may be returned.")]
pub struct RecallArgs {
    #[command(flatten)]
    binding: BindArgs,
    /// Amount in tokens, such as 12.50.
    #[arg(required_unless_present = "all")]
    amount: Option<String>,
    /// Recall the whole balance.
    #[arg(long, conflicts_with = "amount")]
    all: bool,
}

/// The binding that a command names.
struct Target<'a> {
    args: &'a BindArgs,
    session: Session,
    client: ClientRecord,
    zones: ZonePair,
    token: TokenView,
    wallet: WalletId,
    owner: UserId,
    /// Why the last sync before this command failed. The binding shows it until the next one ends.
    earlier_error: Option<ResultCode>,
}

impl<'a> Target<'a> {
    fn resolve(ctx: &Context, args: &'a BindArgs) -> CliResult<Self> {
        let session = ctx.session()?;
        let token = session.token(&args.token)?;
        refuse_mirror(&session, &token)?;
        let client = find_zone(&session, &args.zone)?;
        let zones = ZonePair { financial: session.status.chain, business: client.peer };
        let wallet = session.book.wallet(&args.wallet)?;
        let owner = wallet::find(&session, wallet)?.owner;
        Ok(Self { args, session, client, zones, token, wallet, owner, earlier_error: None })
    }

    /// Resolves like [`Self::resolve`], and checks that the wallet is the bound one. The operations
    /// name only its owner, who may have bound another.
    fn bound(ctx: &Context, args: &'a BindArgs) -> CliResult<Self> {
        let target = Self::resolve(ctx, args)?;
        let Self { session, client, token, .. } = &target;
        let key = RowKey::binding(client.id, target.owner, token.id);
        let (wallet, zone, symbol) = (&args.wallet, &client.name, &token.symbol);
        let error =
            CliError::new("not_bound", format!("{wallet} is not bound to {zone} in {symbol}"));
        match session.proven.record(Table::Bindings, key)? {
            Some(Record::Binding(it)) if it.home == target.wallet => {
                Ok(Self { earlier_error: it.error, ..target })
            }
            Some(Record::Binding(it)) => {
                Err(error.hint(format!("its owner has bound {}", session.wallet_label(it.home))))
            }
            _ => {
                Err(error
                    .hint(format!("bind it: kanjo zone bind {wallet} {zone} --token {symbol}")))
            }
        }
    }

    fn zone_status(&self) -> ClientStatus {
        self.client.status(self.session.status.clock.time_ms)
    }

    fn money(&self, amount: Amount) -> String {
        Labels::of(&self.session).money(self.token.id, amount)
    }

    fn send(&self, ctx: &Context, operation: Operation) -> CliResult<SendOutcome> {
        send_cosigned(ctx, &self.session, &[self.owner], vec![operation], &self.args.sign)
    }

    /// Returns the binding once the business zone has confirmed or refused its change, or the wait
    /// is over. The change is final, so a failure to read it is not the command's failure.
    fn await_sync(&self) -> Option<BindingView> {
        let started = Instant::now();
        loop {
            let page =
                self.session.client.bindings(self.client.id, Some(self.owner), None, 1).ok()?;
            let binding = page.bindings.into_iter().find(|it| it.token == self.token.id)?;
            let is_refused =
                binding.sync_error.is_some() && binding.sync_error != self.earlier_error;
            let is_answered = binding.synced == Some(true) || is_refused;
            if is_answered
                || self.zone_status() != ClientStatus::Active
                || started.elapsed() >= self.args.wait
            {
                return Some(binding);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn report(
        &self,
        ctx: &Context,
        sent: &SendOutcome,
        amount: Option<Amount>,
        done: &str,
    ) -> CliResult {
        let binding =
            matches!(sent, SendOutcome::Recorded { .. }).then(|| self.await_sync()).flatten();
        let zone = &self.client.name;
        let state = binding.as_ref().map_or_else(String::new, |binding| {
            let state = match (binding.synced, binding.sync_error) {
                (Some(true), _) => "has confirmed it".to_owned(),
                _ if self.zone_status() != ClientStatus::Active => format!(
                    "is {}: nothing reaches it until the governors revive it. Recalls still work",
                    self.zone_status().name()
                ),
                (_, Some(code)) => {
                    format!("has not applied it yet ({}). {}", code.code(), code.message())
                }
                _ => "learns of it when a relayer reaches it".to_owned(),
            };
            let state = state.trim_end_matches('.');
            format!("The zone wallet holds {}, and {zone} {state}.", self.money(binding.balance))
        });
        let json = json!({
            "zone": zone, "client": self.client.id, "token": self.token.id, "amount_minor": amount,
            "zone_status": self.zone_status().name(),
            "owner": self.owner, "zone_wallet": self.zones.zone_wallet(self.owner),
            "mirror_user": self.zones.mirror_user(self.owner),
            "mirror_wallet": self.zones.mirror_wallet(self.owner), "binding": binding,
        });
        print_sent(ctx, json, sent, done, &state)
    }
}

/// Runs `kanjo zone bind`.
pub fn bind(ctx: &Context, args: &BindArgs) -> CliResult {
    let target = Target::resolve(ctx, args)?;
    let Target { session, client, zones, token, wallet, owner, .. } = &target;
    let sent = target.send(ctx, zones.bind(token.id, *wallet))?;
    if let Some(name) = session.book.user_name(*owner)
        && let Err(error) = ctx.home.name_binding(*zones, &client.name, name, *owner)
    {
        note(&format!("warning: cannot name the new wallets: {}", error.message));
    }
    let done = format!("Bound {} to {} in {}.", args.wallet, client.name, token.symbol);
    target.report(ctx, &sent, None, &done)
}

/// Runs `kanjo zone charge`.
pub fn charge(ctx: &Context, args: &ChargeArgs) -> CliResult {
    let target = Target::bound(ctx, &args.binding)?;
    let amount = parse_amount(&args.amount, target.token.decimals)?;
    let sent = target.send(ctx, target.zones.charge(target.token.id, target.owner, amount))?;
    let (money, zone) = (target.money(amount), &target.client.name);
    let done = format!("Charged {money} from {} into {zone}.", args.binding.wallet);
    target.report(ctx, &sent, Some(amount), &done)
}

/// Runs `kanjo zone recall`.
pub fn recall(ctx: &Context, args: &RecallArgs) -> CliResult {
    let target = Target::bound(ctx, &args.binding)?;
    let amount =
        args.amount.as_ref().map(|it| parse_amount(it, target.token.decimals)).transpose()?;
    let sent = target.send(ctx, target.zones.recall(target.token.id, target.owner, amount));
    let hint = format!("see what the zone wallet holds: kanjo zone show {}", target.client.name);
    let sent = sent.map_err(|error| with_hint(error, "insufficient_funds", &hint))?;
    let all = || format!("all {}", target.token.symbol);
    let (money, zone) = (amount.map_or_else(all, |it| target.money(it)), &target.client.name);
    let done = format!("Recalled {money} from {zone} to {}.", args.binding.wallet);
    target.report(ctx, &sent, amount, &done)
}

/// Runs `kanjo zone unbind`.
pub fn unbind(ctx: &Context, args: &BindArgs) -> CliResult {
    let target = Target::bound(ctx, args)?;
    let sent = target.send(ctx, target.zones.unbind(target.token.id, target.owner))?;
    let (zone, symbol) = (&target.client.name, &target.token.symbol);
    let done = format!("Unbound {} from {zone}, and recalled all its {symbol}.", args.wallet);
    target.report(ctx, &sent, None, &done)
}
