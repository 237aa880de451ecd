//! The configuration file and environment variables of `kanjo node`.
//!
//! A setting is an option of the command: `--peer-listen` is the key `peer-listen` and the variable
//! `KANJO_NODE_PEER_LISTEN`. This module appends them to the command line, so there is one parser,
//! and a new option needs no code here.
//!
//! # Invariants
//! - A setting comes from exactly one source: the command line, else the environment, else the
//!   file. Lists are replaced, never merged.
//! - An unknown key or variable is an error.

use crate::error::{CliError, CliResult};
use crate::files::{SETTINGS_BYTES_MAX, read_text};
use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use kanjo_backup::Target;
use kanjo_node::member::{self, Endpoints};
use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use toml_edit::{Document, Value};

/// Name of the configuration file in a data directory.
pub const FILE: &str = "kanjo.toml";
/// Prefix of the environment variables.
const PREFIX: &str = "KANJO_NODE_";
/// Options that describe one start, and would be wrong at the next.
const COMMAND_LINE_ONLY: [&str; 2] = ["confirm-clock", "stop-with-stdin"];
/// Variables that other commands read too, and that also override the file.
const SHARED_VARIABLES: [(&str, &str); 2] = [("crypto", "KANJO_CRYPTO"), ("web", "KANJO_WEB")];

/// Environment variables by name.
pub type Environment = BTreeMap<OsString, OsString>;
/// The values of options, by long name.
type Settings = BTreeMap<String, Vec<OsString>>;

/// Returns the command line `args` with, for `kanjo node`, the settings of `environment` and of the
/// configuration file appended. Fails if the file is unreadable or a setting is unknown or invalid.
pub fn expand(mut args: Vec<OsString>, environment: &Environment) -> CliResult<Vec<OsString>> {
    if !args.iter().any(|arg| arg == "node") {
        return Ok(args);
    }
    let command = crate::help::command();
    // An option may require another that only the file sets. The final parse reports errors.
    let matches = command.clone().ignore_errors(true).try_get_matches_from(&args);
    let given = matches.as_ref().ok().and_then(|matches| matches.subcommand_matches("node"));
    let given = given.filter(|given| given.subcommand().is_none());
    let (Some(given), Some(node)) = (given, command.find_subcommand("node")) else {
        return Ok(args);
    };
    let mut settings = from_environment(node, environment)?;
    let default_file = path_of("data", given, &settings).map(|data| data.join(FILE));
    // A file that cannot be inspected is read, which reports why.
    let default_file = default_file.filter(|file| file.try_exists().unwrap_or(true));
    let mut sources: BTreeMap<String, String> =
        settings.keys().map(|key| (key.clone(), variable_name(key))).collect();
    if let Some(file) = path_of("config", given, &settings).or(default_file) {
        let mut stored = from_file(node, &file)?;
        for key in stored.keys() {
            sources.entry(key.clone()).or_insert_with(|| file.display().to_string());
        }
        for (key, variable) in SHARED_VARIABLES {
            if environment.get(&OsString::from(variable)).is_some_and(|value| !value.is_empty()) {
                stored.remove(key);
            }
        }
        stored.extend(settings);
        settings = stored;
    }
    if let Some(data) = path_of("data", given, &settings).filter(|data| member::is_member(data)) {
        let file = member::read(&data)?;
        for (key, address) in [("listen", file.listen()), ("peer-listen", file.peer_listen())] {
            let default = address.iter().map(|address| address.to_string().into()).collect();
            settings.entry(key.to_owned()).or_insert(default);
        }
    }
    let mut added = Vec::new();
    for option in node.get_arguments() {
        if given.value_source(option.get_id().as_str()) == Some(ValueSource::CommandLine) {
            continue;
        }
        let key = option.get_long().unwrap_or_default();
        for value in settings.remove(key).unwrap_or_default() {
            let mut arg = OsString::from(format!("--{key}"));
            if option.get_action().takes_values() {
                arg.extend(["=".into(), value]);
            } else if value != "true" {
                continue;
            }
            added.push((key, arg));
        }
    }
    check_combination(&command, &args, &added, &sources)?;
    args.extend(added.into_iter().map(|(_, arg)| arg));
    Ok(args)
}

/// Returns the values that the environment and the file give to `keys`, for the node in `data`.
pub fn node_settings<const N: usize>(
    data: &Path,
    keys: [&str; N],
) -> CliResult<[Option<String>; N]> {
    let line = vec!["kanjo".into(), "node".into(), "--data".into(), data.into()];
    let args = expand(line, &std::env::vars_os().collect())?;
    Ok(keys.map(|key| {
        let option = format!("--{key}=");
        args.iter().find_map(|arg| arg.to_string_lossy().strip_prefix(&option).map(str::to_owned))
    }))
}

/// Fails if a setting in `added` lacks or excludes another, with the setting's source. The final
/// parse would instead print the usage of a command line that nobody typed.
fn check_combination(
    command: &Command,
    args: &[OsString],
    added: &[(&str, OsString)],
    sources: &BTreeMap<String, String>,
) -> CliResult {
    let problem_without = |omitted: &str| {
        let kept = added.iter().filter(|(key, _)| *key != omitted).map(|(_, arg)| arg);
        let error = command.clone().try_get_matches_from(args.iter().chain(kept)).err()?;
        let keys = |kind| keys_in(&error.get(kind).map(ToString::to_string).unwrap_or_default());
        let (invalid, prior) = (keys(ContextKind::InvalidArg), keys(ContextKind::PriorArg));
        match error.kind() {
            ErrorKind::MissingRequiredArgument => Some(format!("also needs {invalid}")),
            ErrorKind::ArgumentConflict => {
                Some(format!("causes a conflict: {invalid} cannot be combined with {prior}"))
            }
            _ => None,
        }
    };
    let Some(problem) = problem_without("") else { return Ok(()) };
    // The cause is the setting without which the least is wrong.
    let changed = sources.iter().map(|(key, source)| (problem_without(key), key, source));
    let changed = changed.filter(|(rest, ..)| rest.as_ref() != Some(&problem));
    let cause = changed.min_by_key(|(rest, ..)| rest.as_ref().map(String::len));
    cause.map_or(Ok(()), |(_, key, source)| {
        Err(CliError::usage(format!("{source}: '{key}' {problem}"))
            .hint("the settings are the options of 'kanjo node --help'"))
    })
}

/// Turns clap's list of options, such as `--a <X>, <--b|--c>`, into `'a' and 'b' or 'c'`.
fn keys_in(options: &str) -> String {
    let key = |option: &str| {
        let name = option.trim_start_matches(['<', '-']).split([' ', '>']).next();
        format!("'{}'", name.unwrap_or_default())
    };
    let alternatives = |group: &str| group.split('|').map(key).collect::<Vec<_>>().join(" or ");
    options.split(", ").map(alternatives).collect::<Vec<_>>().join(" and ")
}

/// Writes the configuration file of the new member in `dir`.
pub fn create(dir: &Path, endpoints: &Endpoints) -> CliResult {
    let mut text = format!(
        "# Settings of this node. Each key is an option of 'kanjo node --help'. Relative paths\n\
        # start at this file's directory. {PREFIX}* variables and options override this file.\n\n\
        # Listen address of the HTTP API.\nlisten = \"{}\"\n",
        endpoints.listen
    );
    if let Some(address) = endpoints.peer_listen.or(member::listen_address(&endpoints.address)) {
        text += &format!("\n# Listen address for other members.\npeer-listen = \"{address}\"\n");
    }
    let file = dir.join(FILE);
    std::fs::write(&file, text).map_err(|error| CliError::file(&file, error))
}

fn path_of(key: &str, given: &ArgMatches, settings: &Settings) -> Option<PathBuf> {
    let from_settings = || settings.get(key)?.first().map(PathBuf::from);
    given.get_one::<PathBuf>(key).cloned().or_else(from_settings)
}

fn variable_name(key: &str) -> String {
    format!("{PREFIX}{}", key.to_uppercase().replace('-', "_"))
}

fn is_list(option: &Arg) -> bool {
    matches!(option.get_action(), ArgAction::Append)
}

fn from_environment(node: &Command, environment: &Environment) -> CliResult<Settings> {
    let mut settings = Settings::new();
    for (name, value) in environment {
        let name = name.to_string_lossy();
        if !name.starts_with(PREFIX) || value.is_empty() {
            continue;
        }
        let (key, option) = find(node, "environment", &name, variable_name)?;
        let values = match value.to_str() {
            Some(list) if is_list(option) => list.split(',').map(|it| it.trim().into()).collect(),
            _ => vec![value.clone()],
        };
        values.iter().try_for_each(|value| check(option, &name, value))?;
        settings.insert(key.to_owned(), values);
    }
    Ok(settings)
}

fn from_file(node: &Command, file: &Path) -> CliResult<Settings> {
    let text = read_text(file, SETTINGS_BYTES_MAX)?;
    let source = file.display().to_string();
    let document =
        Document::parse(text).map_err(|error| CliError::usage(format!("{source}: {error}")))?;
    let mut settings = Settings::new();
    for (name, item) in document.iter() {
        let (key, option) = find(node, &source, name, str::to_owned)?;
        let invalid = |why: &str| CliError::usage(format!("{source}: '{key}' {why}"));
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
                Value::String(path) if is_path(option, path.value()) => {
                    file.parent().unwrap_or(Path::new("")).join(path.value()).into()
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

/// Returns whether this value of `option` names a local file or directory.
fn is_path(option: &Arg, value: &str) -> bool {
    let parsed = option.get_value_parser().type_id();
    parsed == TypeId::of::<PathBuf>()
        || parsed == TypeId::of::<Target>() && matches!(value.parse(), Ok(Target::Directory(_)))
}

/// Returns the option that `source` calls `name`, given how it spells an option's long name.
fn find<'a>(
    node: &'a Command,
    source: &str,
    name: &str,
    spell: fn(&str) -> String,
) -> CliResult<(&'a str, &'a Arg)> {
    let options = || node.get_arguments().filter_map(|option| Some((option.get_long()?, option)));
    match options().find(|(key, _)| spell(key) == name) {
        Some((key, _)) if COMMAND_LINE_ONLY.contains(&key) => Err(CliError::usage(format!(
            "{source}: '{name}' applies to one start only; pass --{key} on the command line"
        ))),
        Some(found) => Ok(found),
        None => {
            let names = options().filter(|(_, it)| !it.is_hide_set()).map(|(key, _)| spell(key));
            let nearest = names.map(|known| (strsim::osa_distance(name, &known), known)).min();
            let hint = match nearest {
                Some((..=3, known)) => format!("did you mean '{known}'?"),
                _ => "the settings are the options of 'kanjo node --help'".to_owned(),
            };
            Err(CliError::usage(format!("{source}: unknown setting '{name}'")).hint(hint))
        }
    }
}

/// Validates one value, so that the error can name its source.
fn check(option: &Arg, source: &str, value: &OsString) -> CliResult {
    let parser = match option.get_action().takes_values() {
        true => option.get_value_parser().clone(),
        false => clap::value_parser!(bool),
    };
    let probe = Command::new("kanjo").arg(Arg::new("value").value_parser(parser));
    let args = [OsString::new(), "--".into(), value.clone()];
    probe.try_get_matches_from(args).map(drop).map_err(|error| {
        let text = error.to_string().replace(" for '[value]'", "");
        let reason = text.trim_start_matches("error: ").split("\n\n").next().unwrap_or_default();
        CliError::usage(format!("{source}: {reason}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what is appended to `kanjo node --data DIR ARGS`.
    fn appended(file: &str, variables: &[(&str, &str)], args: &[&str]) -> CliResult<Vec<String>> {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join(FILE), file).expect("written");
        let data = dir.path().to_str().expect("UTF-8");
        let line: Vec<_> = [&["kanjo", "node", "--data", data], args].concat();
        let environment = variables.iter().map(|(name, it)| (name.into(), it.into())).collect();
        let all = expand(line.iter().map(OsString::from).collect(), &environment)?;
        crate::help::command().try_get_matches_from(&all).expect("a valid command line");
        let added = all.iter().skip(line.len());
        Ok(added.map(|arg| arg.to_string_lossy().replace(data, "DIR")).collect())
    }

    #[test]
    fn an_option_overrides_the_environment_which_overrides_the_file() {
        let (file, variable) = ("verify-threads = 1", [("KANJO_NODE_VERIFY_THREADS", "2")]);
        assert_eq!(appended(file, &[], &[]).expect("valid"), ["--verify-threads=1"]);
        assert_eq!(appended(file, &variable, &[]).expect("valid"), ["--verify-threads=2"]);
        assert!(appended(file, &variable, &["--verify-threads=3"]).expect("valid").is_empty());
        let off = [("KANJO_NODE_FULL_HISTORY", "false"), ("KANJO_CRYPTO", "library")];
        assert!(
            appended("full-history = true\ncrypto = 'simd'", &off, &[]).expect("ok").is_empty()
        );
    }

    #[test]
    fn lists_switches_and_relative_paths_become_options() {
        let file = "allow-host = ['a', 'b']\nfull-history = true\ntls-key = 'k.pem'";
        let added = appended(file, &[], &["--tls-cert", "c.pem"]).expect("valid");
        assert_eq!(
            added,
            ["--tls-key=DIR/k.pem", "--allow-host=a", "--allow-host=b", "--full-history"]
        );
        let added = appended("allow-host = ['a']", &[("KANJO_NODE_ALLOW_HOST", "c, d")], &[]);
        assert_eq!(added.expect("valid"), ["--allow-host=c", "--allow-host=d"]);
    }

    #[test]
    fn unknown_and_invalid_settings_are_refused_with_their_source() {
        for (file, variables, expected) in [
            ("peer_listen = 'x'", &[][..], "did you mean 'peer-listen'?"),
            ("", &[("KANJO_NODE_LISTN", "x")], "did you mean 'KANJO_NODE_LISTEN'?"),
            ("listen = 'a:1'", &[], "kanjo.toml: listen: invalid value 'a:1': expected IP:PORT"),
            ("block-transactions = 0", &[], "kanjo.toml: block-transactions: invalid value '0'"),
            ("verify-threads = 50000", &[], "kanjo.toml: verify-threads: invalid value"),
            ("prune = true", &[], "kanjo.toml: 'prune' also needs 'keep'"),
            ("", &[("KANJO_NODE_KEEP", "1d")], "_KEEP: 'keep' also needs 'archive' or 'prune'"),
            ("keep = '1d'\nprune = true\nfull-history = true", &[], "cannot be combined with '"),
            ("", &[("KANJO_NODE_CONFIG", "/dev/zero")], "/dev/zero: the file exceeds the limit"),
            ("", &[("KANJO_NODE_FULL_HISTORY", "yes")], "KANJO_NODE_FULL_HISTORY: invalid value"),
            ("listen = ['127.0.0.1:1']", &[], "must be a string"),
            ("[sql]", &[], "not a table"),
            ("confirm-clock = '2026-12-01T09:00:00Z'", &[], "one start only"),
            ("listen =", &[], "line 1"),
        ] {
            let error = appended(file, variables, &[]).expect_err(expected);
            let text = format!("{} {:?}", error.message, error.hint);
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn settings_from_different_sources_complete_each_other_and_localhost_is_an_address() {
        let added = appended("prune = true\nlisten = 'localhost:1'", &[], &["--keep", "1d"]);
        assert_eq!(added.expect("valid"), ["--listen=localhost:1", "--prune"]);
        assert_eq!(crate::args::parse_listen("localhost:1"), Ok(([127, 0, 0, 1], 1).into()));
    }

    #[test]
    fn other_commands_ignore_the_settings() {
        let environment = [("KANJO_NODE_UNKNOWN".into(), "1".into())].into();
        for line in ["kanjo node leave", "kanjo key new node", "kanjo node --help"] {
            let args: Vec<_> = line.split(' ').map(OsString::from).collect();
            assert_eq!(expand(args.clone(), &environment).expect("unchanged"), args);
        }
    }
}
