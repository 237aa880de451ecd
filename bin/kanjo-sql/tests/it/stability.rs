//! Checks that the table in `docs/reference/stability.md`, the `--help` of every program and the
//! pages of the documentation agree on what is stable and what is experimental.

use kanjo_cli_kit::stability::{Feature, features};
use kanjo_testing::binaries;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

const EXPERIMENTAL: &str = "Status: **[experimental](../reference/stability.md)**";
const STABLE: &str = "Status: [stable](../reference/stability.md)";

/// Returns the rows of a list in a help text, each joined with its continuation lines.
fn rows(text: &str) -> Vec<String> {
    let mut rows: Vec<String> = Vec::new();
    for line in text.lines().filter(|line| line.starts_with("  ")) {
        let indent = line.len() - line.trim_start().len();
        match rows.last_mut() {
            Some(row) if indent > 6 => row.extend([" ", line.trim()]),
            _ => rows.push(line.trim().to_owned()),
        }
    }
    rows
}

/// Returns the table's entries for options, or those for commands, and which are experimental.
fn entries(of_options: bool) -> BTreeMap<&'static str, bool> {
    let all = features().flat_map(|it| it.entries().map(move |entry| (entry, it.is_experimental)));
    let all: Vec<_> = all.filter(|(entry, _)| entry.starts_with("--") == of_options).collect();
    let unique: BTreeMap<_, _> = all.iter().copied().collect();
    assert_eq!(unique.len(), all.len(), "an entry is in the table twice");
    unique
}

/// Checks the help of a command and of its subcommands, and adds the entries that apply to `used`.
/// `name` is the command as the table writes it, and `inherited` its parent's status.
fn check_help(command: &[&str], name: &str, inherited: Option<bool>, used: &mut BTreeSet<String>) {
    let output = Command::new(command[0]).args(&command[1..]).arg("--help").output().unwrap();
    assert!(output.status.success(), "{name}: {output:?}");
    let help = String::from_utf8(output.stdout).unwrap();
    let commands = entries(false);
    let status = commands.get(name).copied().or(inherited);
    if !name.is_empty() {
        let is_experimental = status
            .unwrap_or_else(|| panic!("add the command `{name}` to docs/reference/stability.md"));
        let footer = if is_experimental { "\nStatus: experimental." } else { "\nStatus: stable." };
        assert!(help.contains(footer), "`{name}` lacks {footer:?}:\n{help}");
        used.insert(name.to_owned());
    }
    if status == Some(false) {
        let before_examples = help.split("\nExample").next().unwrap();
        for option in rows(before_examples).iter().filter(|row| row.starts_with('-')) {
            check_option(name, option, used);
        }
    }
    let lists = help.split("\n\n").skip(1).take_while(|part| !part.starts_with("Options:"));
    let lists = lists.filter(|part| name.is_empty() || part.starts_with("Commands:"));
    for row in lists.flat_map(rows).filter(|row| !row.starts_with("help ")) {
        let word = row.split(' ').next().unwrap();
        let child = format!("{name} {word}").trim_start().to_owned();
        let is_experimental = commands.get(child.as_str()) == Some(&true);
        assert_eq!(row.contains("[experimental]"), is_experimental, "`{name}` lists: {row}");
        check_help(&[command, &[word]].concat(), &child, status, used);
    }
}

fn check_option(command: &str, row: &str, used: &mut BTreeSet<String>) {
    let long = row.split(' ').find(|word| word.starts_with("--")).unwrap_or_default();
    let entry = entries(true).into_keys().find(|entry| {
        let name = entry.split(' ').next().unwrap();
        name.strip_suffix('*').map_or(name == long, |prefix| long.starts_with(prefix))
    });
    assert_eq!(row.contains("[experimental"), entry.is_some(), "`{command}` has: {row}");
    used.extend(entry.map(str::to_owned));
}

#[test]
fn every_command_shows_the_status_that_the_table_gives_it() {
    // `kanjo` executes these for some of its commands.
    let _ = (binaries::services(), binaries::lab());
    let (kanjo, sentinel, mut used) = (binaries::kanjo(), binaries::sentinel(), BTreeSet::new());
    check_help(&[kanjo.to_str().unwrap()], "", None, &mut used);
    check_help(&[sentinel.to_str().unwrap()], "kanjo-sentinel", None, &mut used);
    let unused: Vec<_> =
        features().flat_map(Feature::entries).filter(|entry| !used.contains(*entry)).collect();
    assert!(unused.is_empty(), "no program has {unused:?}");
}

/// A page's status follows its title, and that of a section its heading. Concepts and guides that
/// the table does not link are stable.
#[test]
fn every_page_of_a_feature_shows_its_status() {
    let reference = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference");
    let mut expected = BTreeMap::new();
    for dir in ["../concepts", "../guides"] {
        for file in fs::read_dir(reference.join(dir)).unwrap() {
            expected.insert(format!("{dir}/{}", file.unwrap().file_name().display()), false);
        }
    }
    expected.remove("../concepts/comparison.md");
    for feature in features() {
        let links = feature.name.split("](").skip(1).map(|rest| rest.split(')').next().unwrap());
        expected.extend(links.map(|link| (link.to_owned(), feature.is_experimental)));
    }
    for (link, is_experimental) in expected {
        let (file, anchor) = link.split_once('#').unwrap_or((&link, ""));
        let page = fs::read_to_string(reference.join(file)).unwrap();
        let ending = format!("#-{anchor}");
        let is_heading = |it: &str| it.to_lowercase().replace(' ', "-").ends_with(&ending);
        let mut lines = page.lines().skip_while(|line| !anchor.is_empty() && !is_heading(line));
        let status = if is_experimental { EXPERIMENTAL } else { STABLE };
        assert_eq!(lines.nth(2), Some(status), "the paragraph after the heading of {link}");
    }
}
