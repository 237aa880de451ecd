//! Runs the commands that `README.md` and the pages under `docs/` show, each page in an empty
//! directory, and checks their exit status and output. `CONTRIBUTING.md` describes the convention.
//!
//! Each page is a test. With `--no-capture`, it prints the transcript to copy output from.

mod output;
mod page;
mod pages;
mod released;
mod shell;

use output::Ids;
use page::{Mode, Step};
use shell::{Process, Shell, eventually};
use std::fs;
use std::path::{Path, PathBuf};

/// One page in progress. Servers are declared first so that they end before their directory.
struct Reader<'a> {
    name: &'a str,
    servers: Vec<Process>,
    shell: Shell,
    ids: Ids,
    failures: Vec<String>,
}

impl Reader<'_> {
    /// Performs one step. Returns false if its exit status makes the rest of the page pointless.
    fn follow(&mut self, step: &Step) -> bool {
        let script = self.ids.substitute(&step.script);
        let shown: Vec<_> = step.shown.iter().map(|(_, it)| self.shell.localise(it)).collect();
        let (as_expected, output) = match step.mode {
            Mode::Succeed => self.run(&script, true),
            Mode::Fail => self.run(&script, false),
            Mode::Retry => {
                let mut last = (false, String::new());
                eventually(300, || {
                    last = self.run(&script, true);
                    last.0 && self.ids.missing_lines(&shown, &last.1).is_empty()
                });
                last
            }
            Mode::Serve => self.serve(&script, &shown),
            Mode::Stop => {
                let mut server = self.servers.pop().expect("a server to stop");
                (server.stop().is_some_and(|status| status.success()), server.output())
            }
        };
        let name = self.name;
        print!("── {name}:{}\n$ {}\n{output}", step.line, step.script);
        if !as_expected {
            let (line, mode) = (step.line, step.mode);
            self.failures.push(format!("{name}:{line}: did not {mode:?}:\n$ {script}\n{output}"));
            return false;
        }
        for index in self.ids.missing_lines(&shown, &output) {
            let (line, text) = &step.shown[index];
            self.failures.push(format!("{name}:{line}: `{text}` is not in the output:\n{output}"));
        }
        true
    }

    fn run(&mut self, script: &str, success: bool) -> (bool, String) {
        let mut process = self.shell.run(script);
        (process.wait().is_some_and(|status| status.success() == success), process.output())
    }

    fn serve(&mut self, command: &str, shown: &[String]) -> (bool, String) {
        let mut server = self.shell.serve(command);
        eventually(50, || {
            let has_printed = self.ids.missing_lines(shown, &server.output()).is_empty();
            let ready = has_printed && server.has_started();
            ready || server.status().is_some()
        });
        let result = (server.status().is_none(), server.output());
        self.servers.push(server);
        result
    }
}

/// How far a page is followed.
#[derive(Clone, Copy, PartialEq)]
enum Extent {
    /// Until an exit status is wrong, so that all wrong output is reported.
    Whole,
    FirstFailure,
}

/// Runs a page and returns its failures.
fn run_page(name: &str, markdown: &str) -> Vec<String> {
    run_steps(name, &page::parse(name, markdown), &root().join("contracts"), Extent::Whole)
}

/// Runs steps with `contracts` as their `$CONTRACTS`, and returns their failures.
fn run_steps(name: &str, steps: &[Step], contracts: &Path, extent: Extent) -> Vec<String> {
    let mut reader = Reader {
        name,
        servers: Vec::new(),
        shell: Shell::new(contracts),
        ids: Ids::default(),
        failures: Vec::new(),
    };
    let uses_postgres = steps.iter().any(|step| step.script.contains("127.0.0.1:5432"));
    let _postgres = uses_postgres.then(|| reader.shell.start_postgres());
    for step in steps {
        if !reader.follow(step) || (extent == Extent::FirstFailure && !reader.failures.is_empty()) {
            break;
        }
    }
    while let Some(mut server) = reader.servers.pop() {
        server.stop();
    }
    reader.failures
}

/// Returns the paths of the files below `dir`, relative to it and sorted.
fn files(dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let name = entry.file_name().into_string().unwrap();
        match entry.path().is_dir() {
            true => found.extend(files(&entry.path()).iter().map(|it| format!("{name}/{it}"))),
            false => found.push(name),
        }
    }
    found.sort();
    found
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn assert_runs_as_shown(name: &str) {
    let failures = run_page(name, &fs::read_to_string(root().join(name)).unwrap());
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

#[test]
fn every_page_with_commands_has_a_test() {
    let pages = files(&root().join("docs")).into_iter().filter(|file| file.ends_with(".md"));
    for name in pages.map(|page| format!("docs/{page}")).chain(["README.md".to_owned()]) {
        let (name, path) = (name.as_str(), root().join(&name));
        let has_commands = !page::parse(name, &fs::read_to_string(&path).unwrap()).is_empty();
        let is_tutorial = name == "docs/start.md" || name.starts_with("docs/guides/");
        assert!(has_commands || !is_tutorial, "{name} must have commands that run");
        let is_translation = pages::TRANSLATIONS.iter().any(|it| it.0 == name);
        let is_tested = pages::ALL.contains(&name) || is_translation;
        assert_eq!(is_tested, has_commands, "update pages.rs for {name}");
    }
}

#[test]
fn a_translation_has_the_code_blocks_of_its_original() {
    let blocks = |name: &str| -> Vec<String> {
        let markdown = fs::read_to_string(root().join(name)).unwrap();
        markdown.split("```").skip(1).step_by(2).map(str::to_owned).collect()
    };
    for &(translation, original) in pages::TRANSLATIONS {
        assert_eq!(blocks(translation), blocks(original), "{translation} differs from {original}");
    }
}

#[test]
fn a_wrong_status_or_output_fails_a_page() {
    let failures = |commands: &str| run_page("page", &format!("```console\n{commands}\n```")).len();
    assert_eq!(failures("$ export A=1\n$ echo $A\n1"), 0);
    assert_eq!(failures("$ echo 1\n2"), 1);
    assert_eq!(failures("$ false"), 1);
    assert_eq!(failures("$ echo error: no\nerror: no"), 1);
    assert_eq!(failures("$ echo error: no; false\nerror: no"), 0);
}
