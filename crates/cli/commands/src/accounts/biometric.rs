//! `kanjo key from-biometric`: derives a key from biometric features and a passphrase.

use clap::Args;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::files::read_text;
use kanjo_cli_kit::output::text::{bold, note};
use kanjo_cli_kit::say;
use kanjo_client::keys::{KeyError, KeyFile, Readings, Sketch, SketchError};
use kanjo_runtime::files::Readers;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Size limit of a feature or sketch file.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Options of `kanjo key from-biometric`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  \
    kanjo key from-biometric alice --features five.json --sketch alice.sketch --enroll others.json\n  \
    kanjo key from-biometric alice --features today.json --sketch alice.sketch\n\n\
    The second command reproduces the key, for example on a new machine. Both store it encrypted\n\
    under the passphrase. A biometric is not a secret, so the passphrase must be strong on its\n\
    own. For everyday use, prefer a passkey.")]
pub struct BiometricArgs {
    /// Name of the key and of its file.
    name: String,
    /// The owner's readings: a JSON array of face embeddings or similar vectors, each an array of
    /// 128 to 512 numbers. An enrolment needs at least 5.
    #[arg(long, value_name = "FILE")]
    features: PathBuf,
    /// The helper data that enrollment writes and reproduction reads.
    #[arg(long, value_name = "FILE")]
    sketch: PathBuf,
    /// Create a new key and its sketch, instead of reproducing one. The file has readings of at
    /// least 20 other people, from whom the owner is to be told apart.
    #[arg(long, value_name = "POPULATION")]
    enroll: Option<PathBuf>,
}

/// Runs `kanjo key from-biometric`.
pub fn from_biometric(ctx: &Context, args: &BiometricArgs) -> CliResult {
    note("warning: biometric keys are experimental, and can refuse their owner; keep another key");
    let readings = read_readings(&args.features)?;
    let (key, done) = match &args.enroll {
        Some(population) => {
            (enroll(ctx, args, &readings, &read_readings(population)?)?, "Enrolled")
        }
        None => (reproduce(ctx, args, &readings)?, "Reproduced"),
    };
    let (name, public, file) = (&args.name, key.public(), ctx.home.keys().path(&args.name)?);
    let json = json!({ "name": name, "public": public, "file": file, "sketch": args.sketch, "experimental": true });
    ctx.output(&json, || {
        say!("{done} key {}.", bold(name));
        say!("  public  {public}");
        say!("  file    {}", file.display());
        say!("  sketch  {}", args.sketch.display());
    })
}

fn read_readings(path: &Path) -> CliResult<Readings> {
    let values: Zeroizing<Vec<Vec<f32>>> =
        Zeroizing::new(read_json(path, "a JSON array of arrays of numbers")?);
    Readings::new(&values)
        .map_err(|error| CliError::new("invalid_features", format!("{}: {error}", path.display())))
}

fn enroll(
    ctx: &Context,
    args: &BiometricArgs,
    owner: &Readings,
    population: &Readings,
) -> CliResult<KeyFile> {
    if ctx.home.keys().path(&args.name)?.exists() {
        return Err(KeyError::Exists(args.name.clone()).into());
    }
    let (sketch, key) =
        Sketch::enroll(&args.name, owner, population, &ctx.new_passphrase(&args.name)?)
            .map_err(explain)?;
    // Overwriting a sketch would lose the key that it belongs to.
    kanjo_runtime::files::create(
        &args.sketch,
        format!("{:#}\n", json!(sketch)).as_bytes(),
        Readers::Owner,
    )
    .map_err(|error| CliError::file(&args.sketch, error).hint("name a new --sketch file"))?;
    ctx.home.keys().save(&key)?;
    Ok(key)
}

fn reproduce(ctx: &Context, args: &BiometricArgs, readings: &Readings) -> CliResult<KeyFile> {
    let sketch: Sketch = read_json(&args.sketch, "a sketch")
        .map_err(|error| error.hint("to create a key and its sketch, add --enroll POPULATION"))?;
    let passphrase = ctx.passphrase_for(&args.name)?;
    let key = sketch.reproduce(&args.name, readings, &passphrase).map_err(explain)?;
    let store = ctx.home.keys();
    if !store.load(&args.name).is_ok_and(|stored| stored.public() == key.public()) {
        store.save(&key)?;
    }
    Ok(key)
}

fn read_json<T: DeserializeOwned>(path: &Path, expected: &str) -> CliResult<T> {
    serde_json::from_str(&Zeroizing::new(read_text(path, FILE_BYTES_MAX)?))
        .map_err(|error| CliError::file(path, format!("not {expected}: {error}")))
}

fn explain(error: SketchError) -> CliError {
    match error {
        SketchError::Key(error) => error.into(),
        SketchError::Version(_) => CliError::new("invalid_sketch", error),
        SketchError::Features(_) => CliError::new("invalid_features", error),
        SketchError::NoMatch => {
            CliError::new("no_match", error).hint("check the passphrase, and take a new reading")
        }
    }
}
