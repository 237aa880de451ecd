//! The SQL shell's interpreter: runs statements and backslash commands, and prints their results.

use super::connection::{Connection, StatementError};
use super::describe::{self, ColumnsByTable};
use super::output::{Column, OutputFormat, printer};
use super::report::ErrorReport;
use super::statements::split;
use super::verify::Verifier;
use kanjo_api::spreadsheet::BYTE_ORDER_MARK;
use kanjo_cli_kit::error::{ALREADY_REPORTED, CliError, CliResult, EXIT_FAILED};
use kanjo_cli_kit::output::text::{line, note};
use kanjo_cli_kit::say;
use std::io::{self, BufRead, BufWriter, Write};
use std::time::Duration;

/// Maximum size of a statement read from a script, in bytes. The server's limit is lower.
const STATEMENT_BYTES_MAX: usize = 16 << 20;

/// Help text printed by `\?`.
const COMMANDS: &str = "Statements end with ; and may span several lines. \
    Queries see only final data.\n\n  \
    \\dt          list tables\n  \
    \\d TABLE     list the columns of a table\n  \
    \\x           toggle expanded display (one value per line)\n  \
    \\timing      toggle timing of statements\n  \
    \\?           show this help\n  \
    \\q           quit (or press Ctrl-D)\n\n\
    Ctrl-C cancels the running statement and Tab completes names.\n\
    See docs/reference/sql.md for the tables and for unsupported features.";

/// Whether the shell should continue after an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// Read the next input.
    Continue,
    /// The user asked to quit.
    Quit,
}

/// A shell session: a connection and its output settings.
pub struct Console {
    connection: Connection,
    form: OutputFormat,
    timing: bool,
    verifier: Option<Verifier>,
}

impl Console {
    /// Creates a session that prints results in the given format and, with `timing`, each
    /// statement's duration.
    pub fn new(connection: Connection, form: OutputFormat, timing: bool) -> Self {
        Self { connection, form, timing, verifier: None }
    }

    /// Verifies the results of all subsequent statements.
    pub fn verify(&mut self, verifier: Verifier) {
        self.verifier = Some(verifier);
    }

    /// Returns the connection.
    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Reconnects, with a notice, if the connection was lost.
    pub fn reconnect_if_closed(&mut self) -> CliResult {
        if self.connection.reconnect_if_closed()? {
            note("reconnected; prepared statements, settings and any open transaction were lost");
        }
        Ok(())
    }

    /// Fetches the table and column names for completion.
    pub fn names(&self) -> ColumnsByTable {
        // On error, just disable completion: the next statement will report the problem.
        describe::names(&self.connection).unwrap_or_default()
    }

    /// Runs a command, or all statements in `text` up to the first error.
    pub fn text(&mut self, text: &str) -> CliResult<Flow> {
        if text.trim_start().starts_with('\\') {
            return self.command(text.trim());
        }
        for statement in split(text).all() {
            self.statement(&statement)?;
        }
        Ok(Flow::Continue)
    }

    /// Runs the statements and commands read from `input`, up to the first error.
    pub fn script(&mut self, input: impl BufRead) -> CliResult {
        let failed = |error| CliError::new("file", format!("standard input: {error}"));
        let mut text = String::new();
        let mut input = input;
        loop {
            let mut line = String::new();
            let bytes_left = STATEMENT_BYTES_MAX.saturating_sub(text.len());
            let bytes_left = bytes_left as u64 + 1;
            let read =
                io::Read::take(&mut input, bytes_left).read_line(&mut line).map_err(failed)?;
            if read == 0 {
                return self.text(&text).map(|_| ());
            }
            let at_statement_start = text.trim().is_empty();
            // An editor may have put the mark before a script, or before each of several.
            let line =
                line.strip_prefix(BYTE_ORDER_MARK).filter(|_| at_statement_start).unwrap_or(&line);
            if at_statement_start && line.trim_start().starts_with('\\') {
                if self.command(line.trim())? == Flow::Quit {
                    return Ok(());
                }
                continue;
            }
            text.push_str(line);
            if text.len() > STATEMENT_BYTES_MAX {
                let message = format!("a statement is longer than {STATEMENT_BYTES_MAX} bytes");
                return Err(CliError::new("54000", message).hint(
                    "end each statement with ';', and split large inserts into several \
                        statements",
                ));
            }
            if !line.contains(';') {
                continue;
            }
            let found = split(&text);
            for statement in &found.complete {
                self.statement(statement)?;
            }
            text = if found.has_partial { found.rest } else { String::new() };
        }
    }

    fn statement(&mut self, statement: &str) -> CliResult {
        // Do not lock stdout: the verifier prints its verdict through another handle.
        let mut out = BufWriter::new(io::stdout());
        let ran = match &mut self.verifier {
            Some(verifier) => verifier.run(&self.connection, statement, self.form, &mut out),
            None => self.connection.run(statement, self.form, &mut out),
        };
        let flushed = out.flush();
        drop(out);
        match ran {
            Ok(took) => {
                flushed.map_err(output_error)?;
                self.took(took);
                Ok(())
            }
            Err(failure) => Err(self.failed(failure, statement)),
        }
    }

    fn took(&self, took: Duration) {
        if !self.timing {
            return;
        }
        let us = took.as_micros();
        let text = format!("Time: {}.{:03} ms", us / 1_000, us % 1_000);
        // Keep machine-readable output free of anything but results.
        if self.form.is_human_readable() { line(&text) } else { note(&text) }
    }

    /// Prints a statement's error and returns the error that sets the exit code.
    fn failed(&self, failure: StatementError, statement: &str) -> CliError {
        match failure {
            StatementError::Output(error) => output_error(error),
            StatementError::Statement(report) => {
                self.report(&report, statement);
                reported(EXIT_FAILED)
            }
        }
    }

    fn report(&self, report: &ErrorReport, statement: &str) {
        if self.form == OutputFormat::Json {
            line(&report.json().to_string());
        } else {
            report.print(statement);
        }
    }

    fn command(&mut self, text: &str) -> CliResult<Flow> {
        let (name, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let argument = rest.trim().trim_end_matches(';').trim();
        match (name, argument) {
            ("\\q", _) => return Ok(Flow::Quit),
            ("\\?", _) => say!("{COMMANDS}"),
            ("\\dt" | "\\d", "") => self.statement(&describe::tables())?,
            ("\\d", table) => self.describe(table)?,
            ("\\timing", wanted) => {
                self.timing = toggle(self.timing, wanted);
                self.print_setting("timing", self.timing);
            }
            ("\\x", wanted) => self.expand(wanted),
            _ => {
                let report = ErrorReport::new(
                    "42601",
                    format!("unknown command '{name}'"),
                    Some("\\? lists the commands; statements end with ;"),
                );
                self.report(&report, text);
                return Err(reported(EXIT_FAILED));
            }
        }
        Ok(Flow::Continue)
    }

    fn print_setting(&self, what: &str, on: bool) {
        if self.form.is_human_readable() {
            say!("{what} is {}", if on { "on" } else { "off" });
        }
    }

    fn expand(&mut self, wanted: &str) {
        if !self.form.is_human_readable() {
            return note("\\x has no effect with --json or --csv");
        }
        let on = toggle(self.form == OutputFormat::Expanded, wanted);
        self.form = if on { OutputFormat::Expanded } else { OutputFormat::Aligned };
        self.print_setting("expanded display", on);
    }

    fn describe(&mut self, table: &str) -> CliResult {
        let described = describe::columns(&self.connection, table);
        let rows = described.map_err(|failure| self.failed(failure, ""))?;
        let columns = ["column", "type", "null"].map(Column::text).to_vec();
        let mut out = BufWriter::new(io::stdout().lock());
        let print = || {
            let mut printer = printer(self.form, columns, &mut out)?;
            for row in &rows {
                printer.row(&row.each_ref().map(|value| Some(value.as_str())))?;
            }
            printer.end(rows.len() as u64)?;
            drop(printer);
            out.flush()
        };
        print().map_err(output_error)
    }
}

fn toggle(now: bool, wanted: &str) -> bool {
    match wanted {
        "on" => true,
        "off" => false,
        _ => !now,
    }
}

/// Returns an error whose details have already been printed.
fn reported(exit: u8) -> CliError {
    CliError { exit, ..CliError::new(ALREADY_REPORTED, "") }
}

/// Converts an output error. A broken pipe, as with `| head`, exits silently with code 0.
fn output_error(error: io::Error) -> CliError {
    if error.kind() == io::ErrorKind::BrokenPipe {
        return reported(0);
    }
    CliError::new("file", format!("standard output: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_set_or_toggled() {
        assert!(toggle(false, ""));
        assert!(!toggle(true, ""));
        assert!(toggle(true, "on"));
        assert!(!toggle(false, "off"));
    }

    #[test]
    fn a_broken_pipe_is_not_an_error() {
        let closed = output_error(io::Error::from(io::ErrorKind::BrokenPipe));
        assert_eq!((closed.exit, closed.code.as_str()), (0, ALREADY_REPORTED));
        assert_eq!(output_error(io::Error::from(io::ErrorKind::StorageFull)).exit, EXIT_FAILED);
    }
}
