//! The configuration file and the environment variables of a node.

use kanjo_cli::help::command;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_operate::config::expand;
use kanjo_runtime::settings::FILE;
use std::ffi::OsString;

/// Returns what is appended to `kanjo node --data DIR ARGS`.
fn appended(file: &str, variables: &[(&str, &str)], args: &[&str]) -> CliResult<Vec<String>> {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join(FILE), file).expect("written");
    let data = dir.path().to_str().expect("UTF-8");
    let line: Vec<_> = [&["kanjo", "node", "--data", data], args].concat();
    let environment = variables.iter().map(|(name, it)| (name.into(), it.into())).collect();
    let all = expand(&command(), line.iter().map(OsString::from).collect(), &environment)?;
    command().try_get_matches_from(&all).expect("a valid command line");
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
    assert!(appended("full-history = true\ncrypto = 'simd'", &off, &[]).expect("ok").is_empty());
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
    assert_eq!(kanjo_cli_kit::parse::parse_listen("localhost:1"), Ok(([127, 0, 0, 1], 1).into()));
}

#[test]
fn other_commands_ignore_the_settings() {
    let environment = [("KANJO_NODE_UNKNOWN".into(), "1".into())].into();
    for line in ["kanjo node leave", "kanjo key new node", "kanjo node --help"] {
        let args: Vec<_> = line.split(' ').map(OsString::from).collect();
        assert_eq!(expand(&command(), args.clone(), &environment).expect("unchanged"), args);
    }
}
