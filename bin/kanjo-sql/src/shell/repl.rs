//! The interactive mode (REPL) of `kanjo sql`, with line editing and history.

use super::complete::SqlHelper;
use super::console::{Console, Flow};
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult};
use kanjo_cli_kit::home::Home;
use kanjo_cli_kit::output::text::{bold, dim, note};
use kanjo_cli_kit::say;
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{CompletionType, Config, Editor};
use std::path::PathBuf;

/// Maximum number of history entries.
const HISTORY_MAX: usize = 1_000;
/// Name of the history file in the home directory.
const HISTORY_FILE: &str = "sql_history";
/// Leading keywords of DDL statements, after which the completion names are refreshed.
const DDL_KEYWORDS: [&str; 3] = ["create", "alter", "drop"];

type LineEditor = Editor<SqlHelper, FileHistory>;

/// Runs the read-eval-print loop until the user quits.
pub fn run(console: &mut Console, home: &Home) -> CliResult {
    let failed = |error: ReadlineError| CliError::new("terminal", error);
    let config = Config::builder().completion_type(CompletionType::List);
    let config = config.max_history_size(HISTORY_MAX).map_err(failed)?.build();
    let mut editor: LineEditor = Editor::with_config(config).map_err(failed)?;
    editor.set_helper(Some(SqlHelper { names: console.names() }));
    let history = history(&mut editor, home);
    let target = &console.connection().target;
    say!(
        "Connected to {} at {}. {}",
        bold(&target.database),
        target.address,
        dim("Type \\? for help.")
    );
    loop {
        let text = match editor.readline("kanjo=> ") {
            Ok(text) => text,
            // Ctrl-C discards the current input.
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(failed(error)),
        };
        add_to_history(&mut editor, history.as_ref(), &text);
        let text = match text.trim().to_lowercase().as_str() {
            "" => continue,
            "exit" | "quit" => return Ok(()),
            "help" => "\\?".to_owned(),
            _ => text,
        };
        let done = console.reconnect_if_closed().and_then(|()| console.text(&text));
        match done {
            Ok(Flow::Quit) => return Ok(()),
            Ok(Flow::Continue) => {}
            Err(fail) if fail.code == ALREADY_REPORTED && fail.exit == 0 => return Ok(()),
            Err(fail) => print_error(&fail),
        }
        let first = text.split_whitespace().next().unwrap_or_default().to_lowercase();
        if DDL_KEYWORDS.contains(&first.as_str())
            && let Some(helper) = editor.helper_mut()
        {
            helper.names = console.names();
        }
    }
}

/// Prints an error unless it has already been reported.
fn print_error(fail: &CliError) {
    if fail.code != ALREADY_REPORTED {
        note(&format!("error: {}: {}", fail.code, fail.message));
        if let Some(next) = &fail.hint {
            note(&format!("  hint: {next}"));
        }
    }
}

/// Loads the history of earlier sessions. Returns its path, or `None` if history cannot be saved.
fn history(editor: &mut LineEditor, home: &Home) -> Option<PathBuf> {
    let directory = home.directory();
    if let Err(error) = std::fs::create_dir_all(directory) {
        note(&format!("history will not be saved: {}: {error}", directory.display()));
        return None;
    }
    let path = directory.join(HISTORY_FILE);
    match editor.load_history(&path) {
        Err(ReadlineError::Io(error)) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            note(&format!("history will not be saved: {}: {error}", path.display()));
            return None;
        }
        Ok(()) => {}
    }
    Some(path)
}

/// Appends an entry to the history file immediately, so that it survives a closed terminal. Skips
/// entries that mention a password.
fn add_to_history(editor: &mut LineEditor, history: Option<&PathBuf>, text: &str) {
    if text.to_lowercase().contains("password") {
        return;
    }
    let is_new = editor.add_history_entry(text.trim_end()).unwrap_or(false);
    if let (true, Some(path)) = (is_new, history) {
        // Failing to save the history must not end the session.
        let _ = editor.append_history(path);
    }
}
