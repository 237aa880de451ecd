//! Parses a Markdown page into the steps that a reader would follow.

/// How a command is run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mode {
    /// Once; it must succeed.
    Succeed,
    /// Once; it must exit with a non-zero status.
    Fail,
    /// Repeatedly, until it succeeds with the shown output.
    Retry,
    /// In the background, until the page stops it or ends.
    Serve,
    /// Not a command: stops the most recently started server.
    Stop,
}

/// A command and the output that the page shows for it. Line numbers count from 1.
#[derive(Debug, PartialEq)]
pub struct Step {
    pub line: usize,
    pub mode: Mode,
    pub script: String,
    pub shown: Vec<(usize, String)>,
}

impl Step {
    fn new(line: usize, mode: Mode, script: &str) -> Self {
        Self { line, mode, script: script.to_owned(), shown: Vec::new() }
    }

    fn show(&mut self, line: usize, text: &str) {
        let is_error = ["error:", "ERROR ", "✗"].iter().any(|start| text.starts_with(start));
        if self.mode == Mode::Succeed && is_error {
            self.mode = Mode::Fail;
        }
        if !text.trim().is_empty() {
            self.shown.push((line, text.to_owned()));
        }
    }
}

/// Returns the steps of a page. Panics if the page breaks the convention.
pub fn parse(name: &str, markdown: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let mut lines = (1..).zip(markdown.lines());
    let mut directive = None;
    // Whether only blank lines have followed a `sh` block that is run.
    let mut after_script = false;
    while let Some((number, line)) = lines.next() {
        let text = line.trim();
        if let Some(language) = text.strip_prefix("```") {
            let indent = line.len() - line.trim_start().len();
            let body = lines.by_ref().take_while(|(_, line)| line.trim() != "```");
            let body: Vec<_> =
                body.map(|(number, line)| (number, line.get(indent..).unwrap_or(""))).collect();
            let mode = mode_of(directive.take(), name, number);
            match (language, mode) {
                ("sh", Some(mode)) => {
                    let script: Vec<_> = body.iter().map(|(_, line)| *line).collect();
                    steps.push(Step::new(number, mode, &script.join("\n")));
                }
                ("console", Some(mode)) => steps.extend(parse_console(name, &body, mode)),
                ("text", _) if after_script => {
                    let step = steps.last_mut().unwrap();
                    body.iter().for_each(|(number, line)| step.show(*number, line));
                }
                ("" | "bash" | "shell" | "zsh", _) => {
                    panic!("{name}:{number}: mark commands `sh` or `console`, and output `text`")
                }
                _ => {}
            }
            after_script = language == "sh" && mode.is_some();
        } else if !text.is_empty() {
            assert!(directive.is_none(), "{name}:{number}: a code block must follow the directive");
            after_script = false;
            directive = text.strip_prefix("<!-- test:").and_then(|it| it.strip_suffix("-->"));
            if directive.take_if(|it| it.trim() == "stop").is_some() {
                steps.push(Step::new(number, Mode::Stop, ""));
            }
        }
    }
    steps
}

/// Returns the mode that a directive selects, or `None` for a block that is skipped.
fn mode_of(directive: Option<&str>, name: &str, line: usize) -> Option<Mode> {
    match directive.map(str::trim) {
        None => Some(Mode::Succeed),
        Some("fails") => Some(Mode::Fail),
        Some("retry") => Some(Mode::Retry),
        Some("serve") => Some(Mode::Serve),
        Some(skip) if skip.starts_with("skip ") => None,
        Some(other) => panic!("{name}:{line}: `{other}` is not fails, retry, serve or skip REASON"),
    }
}

fn parse_console(name: &str, body: &[(usize, &str)], mode: Mode) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for &(number, line) in body {
        match (line.strip_prefix("$ "), steps.last_mut()) {
            (Some(command), _) => steps.push(Step::new(number, mode, command)),
            (None, Some(step)) if step.script.ends_with('\\') => {
                step.script.extend(["\n", line]);
            }
            (None, Some(step)) => step.show(number, line),
            (None, None) => panic!("{name}:{number}: a console block must start with `$ `"),
        }
    }
    steps
}

#[test]
fn blocks_and_directives_become_steps() {
    let page = "<!-- test: skip slow -->\n```sh\ncargo build\n```\n```text\nCompiling\n```\n\
        <!-- test: serve -->\n```sh\nserve\n```\n\n```text\nready\n```\n\
        ```console\n$ a \\\n  b\nerror: no\n$ c\n```\n<!-- test: stop -->\n";
    let steps = parse("page", page);
    let summary: Vec<_> = steps.iter().map(|it| (it.mode, &*it.script, it.shown.len())).collect();
    let expected = [
        (Mode::Serve, "serve", 1),
        (Mode::Fail, "a \\\n  b", 1),
        (Mode::Succeed, "c", 0),
        (Mode::Stop, "", 0),
    ];
    assert_eq!(summary, expected);
}

#[test]
#[should_panic(expected = "skip REASON")]
fn a_skipped_block_needs_a_reason() {
    parse("page", "<!-- test: skip -->\n```sh\nls\n```\n");
}

#[test]
#[should_panic(expected = "mark commands")]
fn another_fence_language_does_not_escape_the_test() {
    parse("page", "```bash\nls\n```\n");
}
