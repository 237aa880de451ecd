//! `kanjo events`: runs the event relay, manages its webhook secrets, shows its cursor and replays
//! what it has parked.

use clap::{ArgGroup, Args, Subcommand, value_parser};
use kanjo_api::events::{EventId, EventIdError};
use kanjo_api::timeline::Timelines;
use kanjo_broker::{Endpoint, Login, SettingError};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{self, Align, Table, bold, dim};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::init_logging;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::ClientError;
use kanjo_events::secrets::Secrets;
use kanjo_events::{
    AmqpOptions, BACKOFF_MAX_DEFAULT_S, BrokerOptions, Config, Cursor, Destination, Monitor,
    ParkedEvent, ParkedEvents, Relay, RelayError, Selection, TIMEOUT_DEFAULT_S, TypePattern,
    WebhookOptions,
};
use kanjo_runtime::settings::ConfigArg;
use serde_json::json;
use std::net::{SocketAddr, TcpListener};
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Number of parked events that `kanjo events status` shows.
const PARKED_SHOWN: usize = 100;

/// Options of `kanjo events`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(group(ArgGroup::new("destination").required(true)))]
#[command(after_help = "Examples:\n  \
    kanjo events secret --secret-file hook.secret\n  \
    kanjo events --webhook https://shop.example/hook --secret-file hook.secret --cursor-file hook.json\n  \
    kanjo events --amqp amqps://mq.example --login-file mq.login --queue books --cursor-file mq.json\n  \
    kanjo events --mqtt mqtt://127.0.0.1 --type 'schedule.*,payment.declined' --cursor-file due.json\n  \
    kanjo events --mqtt mqtt://127.0.0.1 --per-wallet --discard-unroutable --cursor-file mqtt.json\n\n\
    Events are delivered at least once. A webhook gets them concurrently and in order per wallet,\n\
    and one that it keeps refusing is parked. A broker gets them in one sequence. Run one relay,\n\
    with its own cursor file, for each destination.\n\n\
    These are the node's events. For those of a Wallets Manager: kanjo wallets-manager webhook")]
pub struct EventsArgs {
    #[command(subcommand)]
    command: Option<EventsCommand>,
    /// File that records how far delivery has got. It is created if it does not exist.
    #[arg(long, value_name = "FILE", required = true)]
    cursor_file: Option<PathBuf>,
    /// Where a new cursor file starts: after an event id or a block height, or 'now'.
    #[arg(long, value_name = "ID", default_value = "0", value_parser = parse_start)]
    after: Start,
    /// Only events that concern this wallet or its owner, with only its entries.
    #[arg(long)]
    wallet: Option<String>,
    /// Only events about money or a freeze in this token.
    #[arg(long)]
    token: Option<String>,
    /// Only events of these types, such as payment.succeeded, 'hold.*' or '*.declined'.
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
    types: Vec<TypePattern>,
    /// Timeout for one attempt to deliver, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = TIMEOUT_DEFAULT_S, value_parser = value_parser!(u64).range(1..=600))]
    timeout: u64,
    /// Longest wait between attempts, in seconds, unless Retry-After asks for more.
    #[arg(long, value_name = "SECONDS", default_value_t = BACKOFF_MAX_DEFAULT_S, value_parser = value_parser!(u64).range(1..=3_600))]
    backoff_max: u64,
    /// Serve /metrics and /health/ready at this address, without authentication.
    #[arg(long, value_name = "ADDR", value_parser = parse_listen)]
    metrics: Option<SocketAddr>,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For programs that run the relay as a child process.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    #[command(flatten)]
    destination: DestinationArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Destination")]
struct DestinationArgs {
    /// POST each event to this URL, signed as in Standard Webhooks.
    #[arg(long, value_name = "URL", group = "destination", requires = "secret_file")]
    webhook: Option<String>,
    /// Publish to an AMQP 0-9-1 broker: amqps://HOST[:PORT][/VHOST].
    #[arg(long, value_name = "URL", group = "destination")]
    amqp: Option<String>,
    /// Publish to an MQTT 5 broker: mqtts://HOST[:PORT].
    #[arg(long, value_name = "URL", group = "destination")]
    mqtt: Option<String>,
    /// Webhook: the file that 'kanjo events secret' created.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["amqp", "mqtt"])]
    secret_file: Option<PathBuf>,
    /// AMQP: the durable topic exchange to declare and publish to.
    #[arg(long, value_name = "NAME", default_value = "kanjo", conflicts_with_all = ["webhook", "mqtt"])]
    exchange: String,
    /// AMQP: also declare a durable queue that receives every message.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["webhook", "mqtt"])]
    queue: Option<String>,
    /// MQTT: the first levels of every topic.
    #[arg(long, value_name = "TOPIC", default_value = "kanjo", conflicts_with_all = ["webhook", "amqp"])]
    topic_prefix: String,
    /// Brokers: a private file that contains USER:PASSWORD.
    #[arg(long, value_name = "FILE", conflicts_with = "webhook")]
    login_file: Option<PathBuf>,
    /// Brokers: publish an event under the topic of each of its wallets, instead of its type.
    #[arg(long, conflicts_with = "webhook")]
    per_wallet: bool,
    /// Brokers: skip a message that has no queue or subscriber, instead of waiting for one.
    #[arg(long, conflicts_with = "webhook")]
    discard_unroutable: bool,
    #[command(flatten)]
    delivery: DeliveryArgs,
}

/// The options of a destination that the webhooks of a Wallets Manager have too.
#[derive(Debug, Args)]
pub(crate) struct DeliveryArgs {
    /// Unacknowledged messages [default: 64 for a webhook, 1 for a broker]. More are faster, but at
    /// a broker they can overtake one that is rejected.
    #[arg(long, value_name = "COUNT")]
    in_flight: Option<NonZeroU16>,
    /// Webhook: send an event without waiting for the earlier ones of its wallets. A wallet that
    /// gets many payments otherwise gets one event at a time.
    #[arg(long)]
    unordered: bool,
    /// Webhook: park an event that has been failing for this long, so that later ones can follow
    /// [default: 60].
    #[arg(long, value_name = "SECONDS")]
    park_after: Option<u32>,
    /// Certificate authority of the destination (PEM), instead of the system's.
    #[arg(long, value_name = "FILE")]
    destination_ca: Option<PathBuf>,
    /// Client certificate to present to the destination (PEM).
    #[arg(long, value_name = "FILE", requires = "destination_key")]
    destination_cert: Option<PathBuf>,
    /// Private key of that certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "destination_cert")]
    destination_key: Option<PathBuf>,
    /// Allow a destination on another machine without TLS.
    #[arg(long)]
    allow_plaintext: bool,
}

#[derive(Debug, Subcommand)]
enum EventsCommand {
    /// Create, rotate or retire the secret that signs webhooks, and print the newest.
    #[command(after_help = "Example:\n  kanjo events secret --secret-file hook.secret\n\n\
        To rotate: run with --rotate, give the receiver the new secret, and run with --retire.\n\
        A running relay signs with all secrets in the file.")]
    Secret {
        /// The file. It is created if it does not exist.
        #[arg(long, value_name = "FILE")]
        secret_file: PathBuf,
        /// Add a new secret, and keep the old ones.
        #[arg(long, conflicts_with = "retire")]
        rotate: bool,
        /// Remove all secrets but the newest.
        #[arg(long)]
        retire: bool,
    },
    /// Show how far a relay has got, and the events that it has parked.
    #[command(after_help = "Example:\n  kanjo events status --cursor-file hook.json")]
    Status {
        /// The relay's cursor file.
        #[arg(long, value_name = "FILE")]
        cursor_file: PathBuf,
    },
    /// Have the relay send its parked events once more.
    #[command(after_help = "Examples:\n  kanjo events replay --cursor-file hook.json\n  \
        kanjo events replay 12-0-0 --cursor-file hook.json --discard")]
    Replay {
        /// The event; by default all that are parked.
        event: Option<EventId>,
        /// The relay's cursor file.
        #[arg(long, value_name = "FILE")]
        cursor_file: PathBuf,
        /// Remove the event instead. The receiver will never get it.
        #[arg(long, requires = "event")]
        discard: bool,
    },
}

/// The start of a new cursor; `None` is the newest block.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Start(pub Option<EventId>);

pub(crate) fn parse_start(text: &str) -> Result<Start, EventIdError> {
    Ok(Start((text != "now").then(|| text.parse()).transpose()?))
}

/// Converts an error of the events relay to the error of a command.
pub(crate) fn relay_error(error: RelayError) -> CliError {
    match error {
        RelayError::Node(error) => match error.resume_after() {
            Some(after) => CliError::from(error).hint(format!(
                "once the receiver has undone the events after {after}, delete the cursor \
                file and start with --after {after}"
            )),
            None => error.into(),
        },
        RelayError::Auth(error) | RelayError::Endpoint(SettingError::Auth(error)) => error.into(),
        RelayError::File { path, problem } => CliError::file(&path, problem),
        RelayError::Endpoint(error) => CliError::usage(error),
        RelayError::Setting(_) => CliError::usage(error),
        RelayError::Locked(_) => CliError::new("locked", error),
        RelayError::WrongChain { .. } => CliError::new("wrong_chain", error)
            .hint("check --node, or use a new cursor file for a new ledger"),
        RelayError::System { .. } => CliError::new("start", error),
    }
}

/// Runs `kanjo events`.
pub fn events(ctx: &Context, args: &EventsArgs) -> CliResult {
    match (&args.command, &args.cursor_file) {
        (Some(EventsCommand::Secret { secret_file, rotate, retire }), _) => {
            secret(ctx, secret_file, *rotate, *retire)
        }
        (Some(EventsCommand::Status { cursor_file }), _) => status(ctx, cursor_file),
        (Some(EventsCommand::Replay { event, cursor_file, discard }), _) => {
            replay(ctx, cursor_file, *event, *discard)
        }
        (None, Some(cursor_file)) => run(ctx, args, args.config(ctx, cursor_file)?),
        (None, None) => Err(CliError::usage("--cursor-file is required")),
    }
}

impl DeliveryArgs {
    pub(crate) fn endpoint(&self, url: &str) -> Endpoint {
        Endpoint {
            url: url.to_owned(),
            ca: self.destination_ca.clone(),
            certificate: self.destination_cert.clone().zip(self.destination_key.clone()),
            allow_plaintext: self.allow_plaintext,
        }
    }

    pub(crate) fn webhook_options(&self) -> WebhookOptions {
        let default = WebhookOptions::default();
        WebhookOptions {
            in_flight: self.in_flight.unwrap_or(default.in_flight),
            ordered: !self.unordered,
            park_after_s: self.park_after.unwrap_or(default.park_after_s),
        }
    }
}

impl DestinationArgs {
    fn destination(&self) -> CliResult<Destination> {
        let delivery = &self.delivery;
        if self.webhook.is_none() && (delivery.unordered || delivery.park_after.is_some()) {
            return Err(CliError::usage("--unordered and --park-after apply only to a webhook"));
        }
        let endpoint = |url: &String| delivery.endpoint(url);
        let broker = BrokerOptions {
            login: self
                .login_file
                .as_deref()
                .map(Login::read)
                .transpose()
                .map_err(|error| relay_error(error.into()))?,
            discard_unroutable: self.discard_unroutable,
            in_flight: delivery.in_flight.unwrap_or(NonZeroU16::MIN),
        };
        let names = AmqpOptions { exchange: self.exchange.clone(), queue: self.queue.clone() };
        Ok(match (self.webhook.as_ref().zip(self.secret_file.as_ref()), &self.amqp, &self.mqtt) {
            (Some((_, file)), ..) if !file.exists() => {
                let create = format!(
                    "create it with 'kanjo events secret --secret-file {}'",
                    file.display()
                );
                return Err(CliError::file(file, "not found").hint(create));
            }
            (Some((url, file)), ..) => {
                Destination::webhook(&endpoint(url), file.clone(), delivery.webhook_options())
                    .map_err(relay_error)?
            }
            (_, Some(url), _) => {
                Destination::amqp(&endpoint(url), broker, names).map_err(relay_error)?
            }
            (.., Some(url)) => Destination::mqtt(&endpoint(url), broker, self.topic_prefix.clone())
                .map_err(relay_error)?,
            _ => return Err(CliError::usage("give one of --webhook, --amqp and --mqtt")),
        })
    }
}

impl EventsArgs {
    fn config(&self, ctx: &Context, cursor_file: &Path) -> CliResult<Config> {
        let destination = self.destination.destination()?;
        // Only names need the node, so a relay can otherwise start before it.
        let wallet = |text: &String| text.parse().or_else(|_| ctx.session()?.book.wallet(text));
        let token = |text: &String| CliResult::Ok(ctx.session()?.token(text)?.id);
        let selection = Selection {
            wallet: self.wallet.as_ref().map(wallet).transpose()?,
            token: self.token.as_ref().map(token).transpose()?,
            types: self.types.clone(),
            per_wallet: self.destination.per_wallet,
        };
        Ok(Config {
            client: ctx.client()?,
            translator: Arc::new(selection),
            destination: Arc::new(destination),
            cursor_file: cursor_file.to_owned(),
            after: self.after.0,
            timeout: Duration::from_secs(self.timeout),
            backoff_max: Duration::from_secs(self.backoff_max),
            monitor: Monitor::default(),
        })
    }
}

fn run(ctx: &Context, args: &EventsArgs, config: Config) -> CliResult {
    init_logging(ctx);
    let (origin, monitor) = (config.destination.origin().to_owned(), config.monitor.clone());
    let relay = Relay::open(config).map_err(relay_error)?;
    let serve = |address| kanjo_http::monitor::start(TcpListener::bind(address)?, monitor);
    let server = args.metrics.map(serve).transpose();
    let server =
        server.map_err(|it| CliError::new("start", format!("cannot serve metrics: {it}")))?;
    let shutdown = ShutdownSignal::listen(args.stop_with_stdin)?;
    let after = relay.cursor().after;
    let metrics = server.as_ref().map(|it| format!("http://{}/metrics", it.address()));
    if ctx.json {
        text::line(
            &json!({ "destination": origin, "after": after, "metrics": metrics }).to_string(),
        );
    } else {
        say!("Delivering the events after {after} to {}.", bold(&origin));
        metrics.inspect(|url| say!("  Metrics  {url}"));
        say!("{}", dim("Ctrl-C stops it."));
    }
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let runtime = runtime.map_err(|error| CliError::new("start", error))?;
    let stopped = runtime.block_on(relay.run(shutdown.requested()));
    // A request to an unreachable node may still be waiting for its timeout.
    runtime.shutdown_background();
    let after = stopped.map_err(relay_error)?.after;
    if !ctx.json {
        say!("Stopped after {after}.");
    }
    Ok(())
}

fn secret(ctx: &Context, path: &Path, rotate: bool, retire: bool) -> CliResult {
    let is_new =
        !rotate && !retire && !path.try_exists().map_err(|error| CliError::file(path, error))?;
    let mut secrets = if is_new {
        Secrets::generate().map_err(relay_error)?
    } else {
        Secrets::read(path).map_err(relay_error)?
    };
    if rotate {
        secrets.rotate().map_err(relay_error)?;
    } else if retire {
        secrets.retire();
    }
    if is_new || rotate || retire {
        secrets.write(path).map_err(relay_error)?;
    }
    let json = json!({ "secret": secrets.newest(), "secrets": secrets.count() });
    ctx.output(&json, || say!("{}", secrets.newest()))
}

fn read_cursor(path: &Path) -> CliResult<Cursor> {
    Cursor::read(path).map_err(relay_error)?.ok_or_else(|| CliError::file(path, "not found"))
}

fn status(ctx: &Context, path: &Path) -> CliResult {
    let cursor = read_cursor(path)?;
    let status = ctx.client()?.status()?;
    cursor.check_chain(status.chain).map_err(relay_error)?;
    let (after, sent, height) = (cursor.after, cursor.newest_sent(), status.height);
    let timelines = Timelines(status.restores.into_iter().collect());
    if let Some(common) = timelines.common_height(sent.timeline).filter(|it| *it < sent.height) {
        let body = timelines.problem(common);
        return Err(relay_error(RelayError::Node(ClientError::Refused {
            status: body.status,
            body,
        })));
    }
    let behind = (height + u64::from(!after.is_end_of_block())).saturating_sub(after.height);
    let store = ParkedEvents::of(path);
    let ids = store.ids().map_err(relay_error)?;
    let oldest = ids.iter().take(PARKED_SHOWN).filter_map(|id| store.get(*id).transpose());
    let oldest = oldest.collect::<Result<Vec<_>, _>>().map_err(relay_error)?;
    let json = json!({
        "after": after, "height": height, "blocks_behind": behind,
        "parked": ids.len(), "oldest_parked": oldest,
    });
    ctx.output(&json, || {
        say!("Delivered up to {after}. Blocks behind: {behind} of {height}.");
        if oldest.is_empty() {
            return;
        }
        say!("Parked events: {}. To send them again:", bold(&ids.len().to_string()));
        say!("  kanjo events replay --cursor-file {}", path.display());
        let mut table =
            Table::new(&["event", "type", "attempts", "failure"].map(|it| (it, Align::Left)));
        for ParkedEvent { event, kind, attempts, failure, .. } in &oldest {
            table.row([event.to_string(), kind.clone(), attempts.to_string(), failure.clone()]);
        }
        table.print();
    })
}

fn replay(ctx: &Context, path: &Path, event: Option<EventId>, discard: bool) -> CliResult {
    read_cursor(path)?;
    let store = ParkedEvents::of(path);
    let count = match event.filter(|_| discard) {
        Some(event) => store.remove(event).map(usize::from),
        None => store.replay(event),
    };
    let count = count.map_err(relay_error)?;
    if let Some(event) = event.filter(|_| count == 0) {
        return Err(CliError::new("unknown_event", format!("the event {event} is not parked"))
            .hint(format!("list them: kanjo events status --cursor-file {}", path.display())));
    }
    ctx.output(&json!({ "events": count, "discarded": discard }), || match discard {
        true => say!("Discarded the event."),
        false => say!("Events that the relay will send again: {count}. Any that fail stay parked."),
    })
}
