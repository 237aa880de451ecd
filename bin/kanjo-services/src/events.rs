//! `kanjo events`: runs the event relay, manages its webhook secrets and shows its cursor.

use clap::{ArgGroup, Args, Subcommand, value_parser};
use kanjo_api::events::{EventId, EventIdError};
use kanjo_api::timeline::Timelines;
use kanjo_broker::{Endpoint, Login, SettingError};
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text::{self, bold, dim};
use kanjo_cli_kit::parse::parse_listen;
use kanjo_cli_kit::say;
use kanjo_cli_kit::server::init_logging;
use kanjo_cli_kit::shutdown::ShutdownSignal;
use kanjo_client::ClientError;
use kanjo_events::secrets::Secrets;
use kanjo_events::{AmqpOptions, BrokerOptions, Config, Cursor, Destination};
use kanjo_events::{Relay, RelayError, Selection, TypePattern};
use kanjo_runtime::settings::ConfigArg;
use serde_json::json;
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::time::Duration;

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
    Events are delivered at least once and in order. A failed delivery is retried for ever, and\n\
    holds up later ones. Run one relay, with its own cursor file, for each destination.")]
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
    #[arg(long, value_name = "SECONDS", default_value_t = 15, value_parser = value_parser!(u64).range(1..=600))]
    timeout: u64,
    /// Longest wait between attempts, in seconds, unless Retry-After asks for more.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = value_parser!(u64).range(1..=3_600))]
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
    /// Brokers: unacknowledged messages. More are faster, but can overtake one that is rejected.
    #[arg(long, value_name = "COUNT", default_value = "1", conflicts_with = "webhook")]
    in_flight: NonZeroU16,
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
    /// Show how far a relay has got.
    #[command(after_help = "Example:\n  kanjo events status --cursor-file hook.json")]
    Status {
        /// The relay's cursor file.
        #[arg(long, value_name = "FILE")]
        cursor_file: PathBuf,
    },
}

/// The start of a new cursor; `None` is the newest block.
#[derive(Debug, Clone, Copy)]
struct Start(Option<EventId>);

fn parse_start(text: &str) -> Result<Start, EventIdError> {
    Ok(Start((text != "now").then(|| text.parse()).transpose()?))
}

/// Converts an error of the events relay to the error of a command.
fn relay_error(error: RelayError) -> CliError {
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
        (None, Some(cursor_file)) => run(ctx, args.config(ctx, cursor_file)?, args.stop_with_stdin),
        (None, None) => Err(CliError::usage("--cursor-file is required")),
    }
}

impl DestinationArgs {
    fn destination(&self) -> CliResult<Destination> {
        let endpoint = |url: &String| Endpoint {
            url: url.clone(),
            ca: self.destination_ca.clone(),
            certificate: self.destination_cert.clone().zip(self.destination_key.clone()),
            allow_plaintext: self.allow_plaintext,
        };
        let broker = BrokerOptions {
            login: self
                .login_file
                .as_deref()
                .map(Login::read)
                .transpose()
                .map_err(|error| relay_error(error.into()))?,
            discard_unroutable: self.discard_unroutable,
            in_flight: self.in_flight,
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
                Destination::webhook(&endpoint(url), file.clone()).map_err(relay_error)?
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
            selection,
            destination,
            cursor_file: cursor_file.to_owned(),
            after: self.after.0,
            timeout: Duration::from_secs(self.timeout),
            backoff_max: Duration::from_secs(self.backoff_max),
            metrics: self.metrics,
        })
    }
}

fn run(ctx: &Context, config: Config, stop_with_stdin: bool) -> CliResult {
    init_logging(ctx);
    let origin = config.destination.origin().to_owned();
    let relay = Relay::open(config).map_err(relay_error)?;
    let shutdown = ShutdownSignal::listen(stop_with_stdin)?;
    let after = relay.cursor().after;
    let metrics = relay.metrics_address().map(|address| format!("http://{address}/metrics"));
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

fn status(ctx: &Context, path: &Path) -> CliResult {
    let cursor = Cursor::read(path)
        .map_err(relay_error)?
        .ok_or_else(|| CliError::file(path, "not found"))?;
    let status = ctx.client()?.status()?;
    cursor.check_chain(status.chain).map_err(relay_error)?;
    let after = cursor.after;
    let height = status.height;
    let timelines = Timelines(status.restores.into_iter().collect());
    if let Some(common) = timelines.common_height(after.timeline).filter(|it| *it < after.height) {
        let body = timelines.problem(common);
        return Err(relay_error(RelayError::Node(ClientError::Refused {
            status: body.status,
            body,
        })));
    }
    let behind = (height + u64::from(!after.is_end_of_block())).saturating_sub(after.height);
    let json = json!({ "after": after, "height": height, "blocks_behind": behind });
    ctx.output(&json, || say!("Delivered up to {after}. Blocks behind: {behind} of {height}."))
}
