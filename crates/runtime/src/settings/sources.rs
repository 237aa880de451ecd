//! Reads and validates the settings in the environment and in a configuration file.

use super::error::{Result, SettingsError};
use crate::files::read_text;
use clap::{Arg, ArgAction, Command};
use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use toml_edit::{Document, Value};

/// Options that describe one start, and would be wrong at the next.
const COMMAND_LINE_ONLY: [&str; 3] = ["confirm-clock", "init", "stop-with-stdin"];
/// Maximum size of a configuration file, which may be a device or a pipe without an end.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Environment variables by name.
pub type Environment = BTreeMap<OsString, OsString>;
/// The values of options, by long name.
pub(super) type Values = BTreeMap<String, Vec<OsString>>;

/// A command that takes settings.
pub(super) struct Server<'a> {
    /// The words that start it, such as `kanjo bank serve`.
    pub name: String,
    /// Its own options, and then the global ones.
    pub options: Vec<&'a Arg>,
    /// Recognises a path in an option that also takes other values.
    pub is_path: fn(&Arg, &str) -> bool,
}

impl Server<'_> {
    pub(super) fn variable_name(&self, key: &str) -> String {
        format!("{} {key}", self.name).to_uppercase().replace([' ', '-'], "_")
    }

    pub(super) fn help_hint(&self) -> String {
        format!("the settings are the options of '{} --help'", self.name)
    }
}

fn is_list(option: &Arg) -> bool {
    matches!(option.get_action(), ArgAction::Append)
}

pub(super) fn from_environment(server: &Server<'_>, environment: &Environment) -> Result<Values> {
    let mut settings = Values::new();
    let prefix = server.variable_name("");
    for (name, value) in environment {
        let name = name.to_string_lossy();
        if !name.starts_with(&prefix) || value.is_empty() {
            continue;
        }
        let (key, option) = find(server, "environment", &name, |key| server.variable_name(key))?;
        let values = match value.to_str() {
            Some(list) if is_list(option) => list.split(',').map(|it| it.trim().into()).collect(),
            _ => vec![value.clone()],
        };
        values.iter().try_for_each(|value| check(option, &name, value))?;
        settings.insert(key.to_owned(), values);
    }
    Ok(settings)
}

pub(super) fn from_file(server: &Server<'_>, file: &Path) -> Result<Values> {
    let text = read_text(file, FILE_BYTES_MAX)
        .map_err(|source| SettingsError::File { path: file.to_owned(), source })?;
    let source = file.display().to_string();
    let document = Document::parse(text.as_str()).map_err(|error| {
        // The parser's own message quotes the line, which may hold a secret.
        let start = error.span().map_or(0, |span| span.start);
        let line = 1 + text.bytes().take(start).filter(|byte| *byte == b'\n').count();
        SettingsError::invalid(&source, format!("line {line}: {}", error.message()), None)
    })?;
    let (mut settings, dir) = (Values::new(), file.parent().unwrap_or(Path::new("")));
    for (name, item) in document.iter() {
        let (key, option) = find(server, &source, name, str::to_owned)?;
        let invalid = |why: &str| SettingsError::invalid(&source, format!("'{key}' {why}"), None);
        if key == "config" {
            return Err(invalid("cannot be set in a file"));
        }
        let items: Vec<&Value> = match item.as_value() {
            Some(Value::Array(items)) if is_list(option) => items.iter().collect(),
            Some(value) => vec![value],
            None => return Err(invalid("is a key, not a table")),
        };
        let mut values = Vec::new();
        for item in items {
            let value: OsString = match item {
                Value::String(path)
                    if takes_path(option) || (server.is_path)(option, path.value()) =>
                {
                    dir.join(path.value()).into()
                }
                Value::String(text)
                    if ends_with_path(option)
                        && let Some((name, path)) = text.value().split_once('=') =>
                {
                    OsString::from_iter([name.as_ref(), "=".as_ref(), dir.join(path).as_os_str()])
                }
                Value::String(text) => text.value().into(),
                Value::Integer(number) => number.value().to_string().into(),
                Value::Boolean(is_set) => is_set.value().to_string().into(),
                _ => return Err(invalid("must be a string, an integer, true or false")),
            };
            check(option, &format!("{source}: {key}"), &value)?;
            values.push(value);
        }
        settings.insert(key.to_owned(), values);
    }
    Ok(settings)
}

/// Returns whether every value of `option` names a local file or directory.
fn takes_path(option: &Arg) -> bool {
    option.get_value_parser().type_id() == TypeId::of::<PathBuf>()
        || option.get_value_names().is_some_and(|names| names.iter().any(|name| name == "FILE"))
}

/// Returns whether the values of `option` have a form such as `URL=FILE`.
fn ends_with_path(option: &Arg) -> bool {
    option.get_value_names().is_some_and(|names| names.iter().any(|name| name.ends_with("=FILE")))
}

/// Returns the option that `source` calls `name`, given how it spells an option's long name.
fn find<'a>(
    server: &Server<'a>,
    source: &str,
    name: &str,
    spell: impl Fn(&str) -> String,
) -> Result<(&'a str, &'a Arg)> {
    let options = || server.options.iter().filter_map(|&option| Some((option.get_long()?, option)));
    match options().find(|(key, _)| spell(key) == name) {
        Some((key, _)) if COMMAND_LINE_ONLY.contains(&key) => {
            let problem =
                format!("'{name}' applies to one start only; pass --{key} on the command line");
            Err(SettingsError::invalid(source, problem, None))
        }
        Some(found) => Ok(found),
        None => {
            let names = options().filter(|(_, it)| !it.is_hide_set()).map(|(key, _)| spell(key));
            let nearest = names.map(|known| (strsim::osa_distance(name, &known), known)).min();
            let hint = match nearest {
                _ if name.contains("_PORT") || name.ends_with("_SERVICE_HOST") => {
                    "if Kubernetes has set it, give the pod 'enableServiceLinks: false'".to_owned()
                }
                Some((..=3, known)) => format!("did you mean '{known}'?"),
                _ => server.help_hint(),
            };
            Err(SettingsError::invalid(source, format!("unknown setting '{name}'"), Some(hint)))
        }
    }
}

/// Validates one value, so that the error can name its source.
fn check(option: &Arg, source: &str, value: &OsString) -> Result {
    let parser = match option.get_action().takes_values() {
        true => option.get_value_parser().clone(),
        false => clap::value_parser!(bool),
    };
    let probe = Command::new("kanjo").arg(Arg::new("value").value_parser(parser));
    let args = [OsString::new(), "--".into(), value.clone()];
    probe.try_get_matches_from(args).map(drop).map_err(|error| {
        let text = error.to_string().replace(" for '[value]'", "");
        let reason = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
        SettingsError::invalid(source, reason, None)
    })
}
