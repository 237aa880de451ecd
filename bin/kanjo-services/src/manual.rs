//! Shell completions and man pages, generated from the definition of the command line.

use crate::cli::Cli;
use crate::context::Context;
use crate::error::{CliError, CliResult};
use crate::output::text;
use clap::{Args, CommandFactory as _};
use clap_complete::Shell;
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
    dir: PathBuf,
}

/// Prints a completion script.
pub fn completions(ctx: &Context, args: &CompletionsArgs) -> CliResult {
    // The generator panics if a write fails, as it would on a closed pipe.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "kanjo", &mut script);
    let script = String::from_utf8_lossy(&script);
    ctx.output(&json!({ "script": script }), || text::line(script.trim_end()))
}

/// Writes one man page per command.
pub fn man_pages(ctx: &Context, ManPagesArgs { dir }: &ManPagesArgs) -> CliResult {
    std::fs::create_dir_all(dir)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), dir))
        .map_err(|error| CliError::file(dir, error))?;
    let dir = dir.display().to_string();
    ctx.output(&json!({ "dir": dir }), || text::line(&format!("Wrote the man pages to {dir}.")))
}
