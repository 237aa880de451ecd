//! `kanjo wallets-manager webhook`: the endpoints to which a Wallets Manager delivers its events.

use super::{DataArg, start_error};
use crate::events::{DeliveryArgs, Start, parse_start, relay_error};
use clap::Args;
use kanjo_api::events::EventId;
use kanjo_auth::files::{read_private, write_private};
use kanjo_cli_kit::context::{Context, Session};
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{Align, Table, bold, dim};
use kanjo_cli_kit::say;
use kanjo_events::Cursor;
use kanjo_wallets::directory::Directory;
use kanjo_wallets::ledgers::present_ends;
use kanjo_wallets::webhooks::{Webhook, WebhookError, WebhookSettings};
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Options of `kanjo wallets-manager webhook`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    kanjo wallets-manager webhook shop --url https://shop.example/hook --data ./manager\n  \
    kanjo wallets-manager webhook erp --url https://erp.example --type 'hold.*' --data ./manager\n  \
    kanjo wallets-manager webhook --data ./manager\n\n\
    All processes apply the change within a second or two. A webhook that exists keeps its secret\n\
    and its cursor, and gets all other settings anew. 'kanjo events' has the commands for its\n\
    secret and its parked events; their files are in DIR/webhooks/NAME.")]
#[command(group = clap::ArgGroup::new("change").requires("name"))]
pub struct WebhookArgs {
    /// Name of the webhook, such as 'shop'.
    #[arg(requires = "change")]
    name: Option<String>,
    #[command(flatten)]
    data: DataArg,
    /// POST each event to this URL, signed as in Standard Webhooks.
    #[arg(long, value_name = "URL", group = "change")]
    url: Option<String>,
    /// Only events of these types, such as payment.succeeded, 'hold.*' or '*.declined'.
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',', requires = "url")]
    types: Vec<String>,
    /// Where a new webhook starts: after an event id or a block height [default: now].
    #[arg(long, value_name = "ID", value_parser = parse_start, requires = "url")]
    after: Option<Start>,
    /// Remove the webhook, with its parked events.
    #[arg(long, group = "change")]
    remove: bool,
    #[command(flatten)]
    delivery: DeliveryArgs,
}

fn webhook_error(error: WebhookError) -> CliError {
    match error {
        WebhookError::Relay(error) => relay_error(error),
        WebhookError::Name(_) | WebhookError::Type(..) | WebhookError::TooMany => {
            CliError::usage(error)
        }
    }
}

/// Runs `kanjo wallets-manager webhook`.
pub(super) fn webhook(ctx: &Context, args: &WebhookArgs) -> CliResult {
    let directory = args.data.open()?;
    let Some(name) = &args.name else { return list(ctx, &directory) };
    let webhook = Webhook::named(&directory, name).map_err(webhook_error)?;
    match &args.url {
        Some(url) => save(ctx, &directory, &webhook, url, args),
        None if webhook.exists() => {
            webhook.remove().map_err(webhook_error)?;
            list(ctx, &directory)
        }
        None => Err(CliError::new("unknown_webhook", format!("there is no webhook '{name}'"))),
    }
}

fn save(
    ctx: &Context,
    directory: &Directory,
    webhook: &Webhook,
    url: &str,
    args: &WebhookArgs,
) -> CliResult {
    let (after, starts) = match (webhook.exists(), args.after) {
        (true, Some(_)) => {
            return Err(CliError::usage("--after applies only to a new webhook")
                .hint("to start elsewhere, remove it and add it again"));
        }
        (true, None) => {
            webhook.settings().map(|it| (it.after, it.starts)).map_err(webhook_error)?
        }
        (false, Some(Start(Some(after)))) => (after, BTreeMap::new()),
        (false, Some(Start(None)) | None) => {
            let chain = directory.genesis()?.chain_id();
            let status = ctx.client()?.bound_to(chain).status()?;
            let end = EventId::end_of_block(status.height).in_timeline(status.timeline);
            (end, present_ends(directory).map_err(start_error)?)
        }
    };
    let mut endpoint = args.delivery.endpoint(url);
    // The manager may run in another directory than this command.
    let certificate = endpoint.certificate.iter_mut().flat_map(|(chain, key)| [chain, key]);
    for path in endpoint.ca.iter_mut().chain(certificate) {
        *path = std::path::absolute(&path).map_err(|error| CliError::file(path, error))?;
    }
    let (types, delivery) = (args.types.clone(), args.delivery.webhook_options());
    let settings = WebhookSettings { endpoint, types, after, starts, delivery };
    let secrets = webhook.save(directory, &settings).map_err(webhook_error)?;
    let (name, secret) = (webhook.name(), secrets.newest());
    let json = json!({
        "name": name, "secret": secret, "after": after,
        "secret_file": webhook.secret_file(), "cursor_file": webhook.cursor_file(),
    });
    ctx.output(&json, || {
        say!("The webhook {} gets the events after {after}.", bold(name));
        say!("  secret  {secret}");
        say!("{}", dim("The receiver verifies each request with this secret."));
    })
}

/// Points the webhook `default` at `url`, and returns the file of its secret. One that exists keeps
/// all its other settings. A repeat with the same URL undoes no change or removal since.
pub(super) fn set_default(
    directory: &Directory,
    session: &Session,
    url: &str,
) -> CliResult<PathBuf> {
    let webhook = Webhook::named(directory, "default").map_err(webhook_error)?;
    let last_url = directory.path().join("default-webhook.url");
    if read_private(&last_url).is_ok_and(|it| *it == url.as_bytes()) {
        return Ok(webhook.secret_file());
    }
    let mut settings = if webhook.exists() {
        webhook.settings().map_err(webhook_error)?
    } else {
        let status = &session.status;
        let end = EventId::end_of_block(status.height).in_timeline(status.timeline);
        let starts = present_ends(directory).map_err(start_error)?;
        WebhookSettings { starts, ..WebhookSettings::new(url, end) }
    };
    url.clone_into(&mut settings.endpoint.url);
    webhook.save(directory, &settings).map_err(|error| {
        let error = webhook_error(error);
        CliError { message: format!("the webhook's URL: {}", error.message), ..error }
    })?;
    write_private(&last_url, url.as_bytes())?;
    Ok(webhook.secret_file())
}

fn list(ctx: &Context, directory: &Directory) -> CliResult {
    let titles = ["name", "receiver", "types", "delivered up to", "parked"];
    let (mut json, mut table) = (Vec::new(), Table::new(&titles.map(|it| (it, Align::Left))));
    for webhook in Webhook::all(directory).map_err(webhook_error)? {
        let settings = webhook.settings().map_err(webhook_error)?;
        let receiver = settings.endpoint.origin().unwrap_or_default();
        let cursor = Cursor::read(&webhook.cursor_file()).map_err(relay_error)?;
        let after = cursor.map_or(settings.after, |it| it.after);
        let (name, parked) = (webhook.name(), webhook.parked().ids().map_err(relay_error)?.len());
        json.push(json!({
            "name": name, "receiver": receiver, "types": settings.types, "after": after,
            "parked": parked, "cursor_file": webhook.cursor_file(),
        }));
        let types = Some(settings.types.join(",")).filter(|it| !it.is_empty());
        let types = types.unwrap_or_else(|| "all".to_owned());
        table.row([name.to_owned(), receiver, types, after.to_string(), parked.to_string()]);
    }
    ctx.output(&json!({ "webhooks": json }), || match json.is_empty() {
        true => say!("No webhooks."),
        false => table.print(),
    })
}
