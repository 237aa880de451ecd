//! The configuration file and the environment variables of every server.
//!
//! A command takes settings if it has a [`ConfigArg`]. Each of its options is then a setting:
//! `--peer-listen` of `kanjo node` is the key `peer-listen` and the variable
//! `KANJO_NODE_PEER_LISTEN`. This module appends the settings to the command line, so there is one
//! parser, and a new option or server needs no code here.
//!
//! # Invariants
//! - A setting comes from exactly one source: the command line, else the environment, else the
//!   file. Lists are replaced, never merged.
//! - An unknown key or variable is an error.

mod error;
mod sources;

pub use error::SettingsError;
pub use sources::Environment;

use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command};
use error::Result;
use sources::{Server, Values};
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

/// Name of the configuration file in a server's directory.
pub const FILE: &str = "kanjo.toml";
/// Variables that other commands read too, and the keys of the file that they override.
const SHARED_VARIABLES: [(&str, &str); 11] = [
    ("KANJO_API_KEY", "api-key-file"),
    ("KANJO_API_KEY_FILE", "api-key-file"),
    ("KANJO_CRYPTO", "crypto"),
    ("KANJO_FOREIGN_RPC", "rpc"),
    ("KANJO_HOME", "home"),
    ("KANJO_NODE", "node"),
    ("KANJO_PASSPHRASE", "passphrase-file"),
    ("KANJO_TLS_CA", "tls-ca"),
    ("KANJO_TLS_CLIENT_CERT", "tls-client-cert"),
    ("KANJO_TLS_CLIENT_KEY", "tls-client-key"),
    ("KANJO_WEB", "web"),
];

/// The option `--config`. Flatten it into a command's options to make them settings.
#[derive(Debug, Args)]
pub struct ConfigArg {
    /// Configuration file (TOML), whose keys are this command's options [default: kanjo.toml in the
    /// server's directory, for a server that has one].
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
}

/// Returns the command line `args` of the program `tree`. If it starts a server, the settings of
/// `environment` and of the configuration file are appended.
///
/// # Errors
/// The file is unreadable, or a setting is unknown, invalid or in conflict with another.
pub fn expand(
    tree: &Command,
    args: Vec<OsString>,
    environment: &Environment,
) -> Result<Vec<OsString>> {
    match Settings::load(tree, &args, environment, |_, _| false)? {
        Some(settings) => settings.append_to(args),
        None => Ok(args),
    }
}

/// The settings of one start of a server, for a caller that adds defaults to them.
pub struct Settings<'a> {
    tree: &'a Command,
    server: Server<'a>,
    /// The server's options on the command line.
    given: ArgMatches,
    values: Values,
    /// The variable or the file that each value comes from.
    sources: BTreeMap<String, String>,
}

impl<'a> Settings<'a> {
    /// Reads the settings, or returns `None` if `args` starts no server. `is_path` recognises paths
    /// in options that also take other values; in a file, paths are relative to its directory.
    ///
    /// # Errors
    /// The file is unreadable, or a setting is unknown or invalid.
    pub fn load(
        tree: &'a Command,
        args: &[OsString],
        environment: &Environment,
        is_path: fn(&Arg, &str) -> bool,
    ) -> Result<Option<Self>> {
        let Some((name, command, given)) = find_server(tree, args) else { return Ok(None) };
        let global = tree.get_arguments().filter(|option| option.is_global_set());
        let server =
            Server { name, options: command.get_arguments().chain(global).collect(), is_path };
        let values = sources::from_environment(&server, environment)?;
        let sources = values.keys().map(|key| (key.clone(), server.variable_name(key))).collect();
        let mut settings = Self { tree, server, given, values, sources };
        settings.add_file(environment)?;
        Ok(Some(settings))
    }

    fn add_file(&mut self, environment: &Environment) -> Result {
        let default = self.data_dir().map(|data| data.join(FILE));
        // A file that cannot be inspected is read, which reports why.
        let default = default.filter(|file| file.try_exists().unwrap_or(true));
        let Some(file) = self.path_of("config").or(default) else { return Ok(()) };
        let mut stored = sources::from_file(&self.server, &file)?;
        for (variable, key) in SHARED_VARIABLES {
            if environment.get(OsStr::new(variable)).is_some_and(|value| !value.is_empty()) {
                stored.remove(key);
            }
        }
        for (key, values) in stored {
            self.sources.entry(key.clone()).or_insert_with(|| file.display().to_string());
            self.values.entry(key).or_insert(values);
        }
        Ok(())
    }

    /// Returns the words that start the server, such as `kanjo bank serve`.
    #[must_use]
    pub fn command_name(&self) -> &str {
        &self.server.name
    }

    /// Returns the server's directory: the value of `--data` or `--dir`, from any source.
    #[must_use]
    pub fn data_dir(&self) -> Option<PathBuf> {
        self.path_of("data").or_else(|| self.path_of("dir"))
    }

    fn path_of(&self, key: &str) -> Option<PathBuf> {
        let given = self.given.try_get_one::<PathBuf>(key).ok().flatten();
        given.cloned().or_else(|| self.values.get(key)?.first().map(PathBuf::from))
    }

    /// Gives the option `key` a value, unless it has one from any source.
    pub fn set_default(&mut self, key: &str, value: String) {
        self.values.entry(key.to_owned()).or_insert(vec![value.into()]);
    }

    /// Appends the settings that the command line `args` does not override.
    ///
    /// # Errors
    /// A setting needs another one that is missing, or conflicts with one.
    pub fn append_to(mut self, mut args: Vec<OsString>) -> Result<Vec<OsString>> {
        let mut added = Vec::new();
        for option in &self.server.options {
            let key = option.get_long().unwrap_or_default();
            let Some(values) = self.values.remove(key) else { continue };
            if self.given.value_source(option.get_id().as_str()) == Some(ValueSource::CommandLine) {
                continue;
            }
            for value in values {
                let mut arg = OsString::from(format!("--{key}"));
                if option.get_action().takes_values() {
                    arg.extend(["=".into(), value]);
                } else if value != "true" {
                    continue;
                }
                added.push((key, arg));
            }
        }
        self.check_combination(&args, &added)?;
        args.extend(added.into_iter().map(|(_, arg)| arg));
        Ok(args)
    }

    /// Fails if a setting in `added` lacks or excludes another, with the setting's source. The
    /// final parse would instead print the usage of a command line that nobody typed.
    fn check_combination(&self, args: &[OsString], added: &[(&str, OsString)]) -> Result {
        let problem_without = |omitted: &str| {
            let kept = added.iter().filter(|(key, _)| *key != omitted).map(|(_, arg)| arg);
            let error = self.tree.clone().try_get_matches_from(args.iter().chain(kept)).err()?;
            let keys =
                |kind| keys_in(&error.get(kind).map(ToString::to_string).unwrap_or_default());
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
        let changed = self.sources.iter().map(|(key, source)| (problem_without(key), key, source));
        let changed = changed.filter(|(rest, ..)| rest.as_ref() != Some(&problem));
        let cause = changed.min_by_key(|(rest, ..)| rest.as_ref().map(String::len));
        cause.map_or(Ok(()), |(_, key, source)| {
            Err(SettingsError::invalid(
                source,
                format!("'{key}' {problem}"),
                Some(self.server.help_hint()),
            ))
        })
    }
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

/// Returns the name, the definition and the given options of the server that `args` starts.
fn find_server<'a>(
    tree: &'a Command,
    args: &[OsString],
) -> Option<(String, &'a Command, ArgMatches)> {
    // An option may require another that only the file sets. The final parse reports errors.
    let mut given = tree.clone().ignore_errors(true).try_get_matches_from(args).ok()?;
    let (mut name, mut command) = (tree.get_bin_name().unwrap_or(tree.get_name()).to_owned(), tree);
    while let Some((word, matches)) = given.remove_subcommand() {
        (name, command, given) =
            (format!("{name} {word}"), command.find_subcommand(word)?, matches);
    }
    command.get_arguments().any(|it| it.get_id() == "config").then_some((name, command, given))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what is appended to `kanjo OPTIONS bank serve --data DIR`.
    fn appended(file: &str, variables: &[(&str, &str)], options: &[&str]) -> Result<Vec<String>> {
        let option = |name| Arg::new(name).long(name);
        let serve = ConfigArg::augment_args(Command::new("serve"))
            .arg(option("data").value_parser(clap::value_parser!(PathBuf)))
            .arg(option("signer").value_name("URL=FILE").action(clap::ArgAction::Append))
            .arg(option("key").value_name("FILE").required(true));
        let tree = Command::new("kanjo")
            .arg(option("node").global(true))
            .subcommand(Command::new("bank").subcommand(serve));
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join(FILE), file).expect("written");
        let data = dir.path().to_str().expect("UTF-8");
        let line = [&["kanjo"], options, &["bank", "serve", "--data", data]].concat();
        let environment = variables.iter().map(|(name, it)| (name.into(), it.into())).collect();
        let all = expand(&tree, line.iter().map(OsString::from).collect(), &environment)?;
        tree.try_get_matches_from(&all).expect("a valid command line");
        Ok(all
            .iter()
            .skip(line.len())
            .map(|it| it.to_string_lossy().replace(data, "DIR"))
            .collect())
    }

    #[test]
    fn required_and_global_options_are_settings_with_the_usual_precedence() {
        let file = "key = 'k'\nnode = 'a'";
        assert_eq!(appended(file, &[], &[]).expect("valid"), ["--key=DIR/k", "--node=a"]);
        assert_eq!(appended(file, &[], &["--node=b"]).expect("valid"), ["--key=DIR/k"]);
        let variables = [("KANJO_NODE", "b"), ("KANJO_BANK_SERVE_KEY", "l")];
        assert_eq!(appended(file, &variables, &[]).expect("valid"), ["--key=l"]);
    }

    #[test]
    fn a_relative_path_after_an_equals_sign_starts_at_the_file() {
        let file = "key = '/k'\nsigner = ['http://a=a.key', 'http://b=/b.key']";
        assert_eq!(
            appended(file, &[], &[]).expect("valid"),
            ["--signer=http://a=DIR/a.key", "--signer=http://b=/b.key", "--key=/k"]
        );
    }

    #[test]
    fn a_server_refuses_its_own_unknown_variables_and_ignores_those_of_others() {
        assert!(appended("key = 'k'", &[("KANJO_NODE_CONFINE", "true")], &[]).is_ok());
        let error = appended("", &[("KANJO_BANK_SERVE_KYE", "k")], &[]).expect_err("unknown");
        assert_eq!(error.hint(), Some("did you mean 'KANJO_BANK_SERVE_KEY'?"));
        let error =
            appended("", &[("KANJO_BANK_SERVE_PORT", "tcp://a")], &[]).expect_err("unknown");
        assert!(error.hint().is_some_and(|hint| hint.contains("enableServiceLinks")));
    }

    #[test]
    fn a_syntax_error_names_its_line_without_quoting_it() {
        let text = appended("key = 'k'\nnode = 'https://a/SECRET", &[], &[])
            .expect_err("invalid")
            .to_string();
        assert!(text.contains("line 2") && !text.contains("SECRET"), "{text}");
    }
}
