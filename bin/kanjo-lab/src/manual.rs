//! Shell completions and man pages, generated from the definition of the command line.

use clap::{Args, Command};
use clap_complete::Shell;
use kanjo_cli_kit::context::Context;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_cli_kit::output::text;
use serde_json::json;
use std::path::PathBuf;

/// The arguments of `kanjo completions`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  source <(kanjo completions bash)")]
pub struct CompletionsArgs {
    /// The shell that will load the script.
    shell: Shell,
}

/// The arguments of `kanjo man-pages`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  kanjo man-pages ~/.local/share/man/man1\n  man kanjo-pay")]
pub struct ManPagesArgs {
    /// Directory for the pages. It is created if necessary, and older pages are replaced.
    #[arg(id = "out", value_name = "DIR")]
    dir: PathBuf,
}

/// Prints the completion script for the commands in `tree`.
pub fn completions(ctx: &Context, args: &CompletionsArgs, mut tree: Command) -> CliResult {
    // The generator panics if a write fails, as it would on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut tree, "kanjo", &mut script);
    let script = String::from_utf8_lossy(&script);
    ctx.output(&json!({ "script": script }), || text::line(script.trim_end()))
}

/// Writes one man page per command in `tree`.
pub fn man_pages(ctx: &Context, ManPagesArgs { dir }: &ManPagesArgs, tree: Command) -> CliResult {
    std::fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(tree, dir))
        .map_err(|error| CliError::file(dir, error))?;
    let dir = dir.display().to_string();
    ctx.output(&json!({ "dir": dir }), || text::line(&format!("Wrote the man pages to {dir}.")))
}
