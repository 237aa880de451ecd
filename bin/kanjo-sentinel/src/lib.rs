//! The `kanjo-sentinel` command line: `init`, `run` and `status`, on top of `kanjo-integrity`.
#![forbid(unsafe_code)]

use clap::{Args, CommandFactory as _, Parser, Subcommand, ValueEnum};
use kanjo_integrity::attestor::{AttestorKind, tpm2};
use kanjo_integrity::directory::{self, AttestorSettings, Settings};
use kanjo_integrity::service::{Handle, Options, Service};
use kanjo_integrity::tpm::quote::parse_registers;
use kanjo_runtime::settings::ConfigArg;
use rustix::process::DumpableBehavior;
use std::error::Error;
use std::fs;
use std::io::{Read, Write};
use std::num::NonZeroU64;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{info, warn};

/// The end of every help text. The sentinel links none of the command line's crates, so it states
/// its own status, which a test compares with `docs/reference/stability.md`.
const EXAMPLES: &str = "\
Examples:
  kanjo-sentinel init --dir /var/lib/kanjo/sentinel
  kanjo-sentinel init --dir S --attestor tpm2 --tpm device:/dev/tpmrm0 --pcrs 0,2,4,7
  kanjo-sentinel run --dir S --socket /run/kanjo/sentinel.sock --node-key 8520f0…4e6a
  kanjo-sentinel status --dir S --json

KANJO_LOG sets the log level of `run`, and KANJO_LOG_FORMAT its format: text or json.

Exit codes: 0 success, 1 refused or failed, 2 usage error.

Status: stable.";

/// Holds a Kanjo node's vote key, measures the node's binary and prevents double signing.
#[derive(Parser)]
#[command(name = "kanjo-sentinel", version, after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Create a sentinel's keys, guard and attestor, and print the public keys that the node needs.
    #[command(after_help = EXAMPLES)]
    Init(Init),
    /// Serve signing requests from the node until SIGTERM or Ctrl-C.
    #[command(after_help = EXAMPLES)]
    Run(Run),
    /// Show a sentinel's status, whether or not it is running.
    #[command(after_help = EXAMPLES)]
    Status(Status),
}

#[derive(Args)]
struct Init {
    /// The sentinel's directory; created with mode 0700.
    #[arg(long)]
    dir: PathBuf,
    /// The attestor that provides the monotonic counter and attestation. [experimental: tpm2]
    #[arg(long, value_enum, default_value_t = Kind::Software)]
    attestor: Kind,
    /// Directory of the software attestor. Keep it out of any backup of DIR. [default:
    /// DIR/attestor]
    #[arg(long)]
    attestor_dir: Option<PathBuf>,
    /// Address of the TPM: swtpm:HOST:PORT[:CONTROL_PORT] or device:PATH. [experimental]
    #[arg(long, default_value = "device:/dev/tpmrm0")]
    tpm: String,
    /// NV index of the TPM's counter. [experimental]
    #[arg(long, default_value_t = tpm2::COUNTER_INDEX)]
    counter_index: u32,
    /// Comma-separated PCRs to include in quotes. [experimental]
    #[arg(long, default_value = "0,2,4,7")]
    pcrs: String,
    /// Maximum number of signed heights between durable counter increments [default: 64 (software),
    /// 256 (tpm2)]. Above 1, restoring a copy of DIR taken since the last durable increment can go
    /// undetected: after a power failure (software) or after the process is killed (tpm2).
    #[arg(long)]
    counter_sync_heights: Option<NonZeroU64>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Args)]
struct Run {
    /// The sentinel's directory.
    #[arg(long)]
    dir: PathBuf,
    /// Unix socket to listen on. Its directory must have mode 0700, or 0750 to admit a group.
    #[arg(long)]
    socket: PathBuf,
    /// The node's public transport key as 64 hexadecimal digits. All other clients are rejected.
    #[arg(long, value_parser = parse_key, required_unless_present = "node_key_file")]
    node_key: Option<[u8; 32]>,
    /// File with that key, such as the DIR/node.pub that 'kanjo provision member' writes.
    #[arg(long, value_name = "FILE", value_parser = read_key, conflicts_with = "node_key")]
    node_key_file: Option<[u8; 32]>,
    /// Address of the TPM, if it has changed since init. [experimental]
    #[arg(long)]
    tpm: Option<String>,
    /// Interval in seconds at which the node's binary is hashed again.
    #[arg(long, default_value_t = 60)]
    measure_every_s: u64,
    #[command(flatten)]
    config: ConfigArg,
    /// Stop when standard input closes. For parent processes that manage their own sentinel.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

#[derive(Args)]
struct Status {
    /// The sentinel's directory.
    #[arg(long)]
    dir: PathBuf,
    /// Print the status as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Kind {
    Software,
    Tpm2,
}

type CliResult = Result<(), Box<dyn Error>>;

#[derive(Debug, thiserror::Error)]
#[error("expected 64 hexadecimal digits")]
struct ParseKeyError;

fn parse_key(text: &str) -> Result<[u8; 32], ParseKeyError> {
    let mut key = [0; 32];
    hex::decode_to_slice(text.trim(), &mut key).map_err(|_| ParseKeyError)?;
    Ok(key)
}

fn read_key(path: &str) -> Result<[u8; 32], Box<dyn Error + Send + Sync>> {
    Ok(parse_key(&std::io::read_to_string(fs::File::open(path)?.take(256))?)?)
}

/// Runs the `kanjo-sentinel` binary.
pub fn main() -> ExitCode {
    if let Err(error) = kanjo_runtime::seal::claim() {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    let (args, environment) = (std::env::args_os().collect(), std::env::vars_os().collect());
    let args = match kanjo_runtime::settings::expand(&Cli::command(), args, &environment) {
        Ok(args) => args,
        Err(error) => {
            eprintln!("error: {error}");
            error.hint().iter().for_each(|hint| eprintln!("  hint: {hint}"));
            return ExitCode::from(error.exit_code());
        }
    };
    match dispatch(Cli::parse_from(args).command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn dispatch(command: Command) -> CliResult {
    kanjo_runtime::seal::check_command(matches!(command, Command::Run(_)))?;
    match command {
        Command::Init(args) => init(&args),
        Command::Run(args) => run(args),
        Command::Status(args) => status(&args),
    }
}

fn print_line(text: &str) -> CliResult {
    writeln!(std::io::stdout(), "{text}")?;
    Ok(())
}

fn init(args: &Init) -> CliResult {
    let (attestor, kind) = match args.attestor {
        Kind::Software => {
            let dir = match &args.attestor_dir {
                Some(dir) => std::path::absolute(dir)?,
                None => {
                    eprintln!(
                        "note: restoring a backup of the whole directory would go undetected"
                    );
                    eprintln!("  hint: keep the attestor elsewhere with --attestor-dir");
                    PathBuf::from("attestor")
                }
            };
            (AttestorSettings::Software { dir }, AttestorKind::Software)
        }
        Kind::Tpm2 => {
            let (tpm, counter_index) = (args.tpm.clone(), args.counter_index);
            let registers = parse_registers(&args.pcrs)?;
            (AttestorSettings::Tpm2 { tpm, counter_index, registers }, AttestorKind::Tpm2)
        }
    };
    let counter_sync_heights = args.counter_sync_heights.unwrap_or(kind.default_epoch_heights());
    let info = directory::init(&args.dir, &Settings { attestor, counter_sync_heights })?;
    if args.json {
        return print_line(&serde_json::to_string_pretty(&info)?);
    }
    print_line(&format!("vote key         {}", hex::encode(info.vote_key)))?;
    print_line(&format!("channel key      {}", hex::encode(info.channel_key)))?;
    print_line(&format!("attestor         {}", info.attestor.name()))?;
    print_line(&format!("attestation key  {}", info.attestation_key))?;
    info.pcrs.iter().try_for_each(|(register, value)| {
        print_line(&format!("register {register:2}      {value}"))
    })
}

fn run(args: Run) -> CliResult {
    kanjo_runtime::logging::init("info", kanjo_runtime::logging::Format::Text)?;
    kanjo_runtime::logging::warn_if_debug_build();
    // A sentinel's directory is usually inside its node's, which says what build created both.
    if let Ok(genesis) = std::fs::read(args.dir.join("../genesis.json")) {
        kanjo_types::genesis::check_version(&genesis)?;
    }
    // Block ptrace and core dumps by other processes of this user: we hold the vote key.
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    let opened = directory::open(&args.dir, args.tpm.as_deref())?;
    if let AttestorSettings::Software { .. } = opened.settings.attestor {
        warn!("the software attestor does not protect against attackers who control this machine");
    }
    let counter_sync_heights = opened.settings.counter_sync_heights;
    if counter_sync_heights > NonZeroU64::MIN {
        info!(%counter_sync_heights, "rollbacks since the last counter sync may go undetected");
    }
    let options = Options {
        socket: args.socket.clone(),
        node_key: args.node_key.or(args.node_key_file).ok_or(ParseKeyError)?,
        measure_every: Duration::from_secs(args.measure_every_s),
    };
    let service = Service::bind(options, opened.signing, opened.channel_key)?;
    stop_on_signal(service.handle())?;
    if args.stop_with_stdin {
        stop_with_stdin(service.handle());
    }
    serve_status(&args.dir, service.handle())?;
    let sentinel_status = service.handle().status().sentinel;
    info!(socket = %args.socket.display(), count = sentinel_status.count, "ready");
    let result = service.run();
    let _ = fs::remove_file(directory::status_socket(&args.dir));
    result?;
    info!("stopped");
    Ok(())
}

fn stop_on_signal(handle: Handle) -> CliResult {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (mut interrupt, mut terminate) = runtime.block_on(async {
        let interrupt = signal(SignalKind::interrupt())?;
        std::io::Result::Ok((interrupt, signal(SignalKind::terminate())?))
    })?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        });
        info!("stopping");
        handle.stop();
    });
    Ok(())
}

fn stop_with_stdin(handle: Handle) {
    std::thread::spawn(move || {
        let mut rest = [0u8; 64];
        while std::io::stdin().read(&mut rest).is_ok_and(|read| read > 0) {}
        info!("standard input closed");
        handle.stop();
    });
}

/// Serves the status on a socket in the sentinel's directory, whose permissions control access.
fn serve_status(dir: &Path, handle: Handle) -> CliResult {
    let path = directory::status_socket(dir);
    if path.exists() {
        // The socket is stale: we hold the guard's lock, so no other sentinel runs here.
        fs::remove_file(&path)?;
    }
    let listener = UnixListener::bind(&path)?;
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else {
                std::thread::sleep(Duration::from_millis(100));
                continue;
            };
            // A client that does not read must not block the others.
            let _ = stream.set_write_timeout(Some(Duration::from_secs(1)));
            let text = serde_json::to_string_pretty(&handle.status()).unwrap_or_default();
            let _ = stream.write_all(text.as_bytes());
        }
    });
    Ok(())
}

fn status(args: &Status) -> CliResult {
    const RESPONSE_MAX: u64 = 64 << 10;
    let running = UnixStream::connect(directory::status_socket(&args.dir)).and_then(|stream| {
        stream.set_read_timeout(Some(Duration::from_secs(5)))?;
        let mut text = String::new();
        stream.take(RESPONSE_MAX).read_to_string(&mut text)?;
        Ok(text)
    });
    let mut value = match &running {
        Ok(text) => serde_json::from_str::<serde_json::Value>(text)?,
        Err(_) => serde_json::to_value(directory::offline_status(&args.dir)?)?,
    };
    if let Some(fields) = value.as_object_mut() {
        fields.insert("running".to_owned(), running.is_ok().into());
    }
    if args.json {
        return print_line(&serde_json::to_string_pretty(&value)?);
    }
    let fields = value.as_object().into_iter().flatten();
    for (name, value) in fields {
        let shown = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        print_line(&format!("{:17}{shown}", name.replace('_', " ")))?;
    }
    Ok(())
}
