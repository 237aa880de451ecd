//! A command's output: text styles, number formats, JSON and errors.

pub mod format;
pub mod text;

use crate::error::{self, CliError};
use serde::Serialize;

/// Prints an error: as JSON to standard output, or else with its hint to standard error.
pub fn report(error: &CliError, json: bool) {
    if error.code == error::ALREADY_REPORTED {
        return;
    }
    if json {
        print_json(&error.to_json());
        return;
    }
    let field = error.field.as_ref().map_or_else(String::new, |field| format!(" (field: {field})"));
    // Omit the code for usage errors: the message already says what to type.
    let is_usage = error.exit == error::EXIT_USAGE;
    let code = if is_usage { String::new() } else { format!("{}: ", error.code) };
    text::note(&format!("error: {code}{}{field}", error.message));
    if let Some(hint) = &error.hint {
        text::note(&format!("  hint: {hint}"));
    }
}

/// Prints one JSON document.
pub fn print_json(json: &impl Serialize) {
    match serde_json::to_string_pretty(json) {
        Ok(json) => text::line(&json),
        Err(error) => text::note(&format!("error: cannot serialise the result as JSON: {error}")),
    }
}
