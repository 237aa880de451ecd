//! Checks that relative links and anchors in Markdown files resolve, and that the pages which
//! source files refer to exist.

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap()
}

/// Returns the files below `dir` that have one of `extensions`, except build output.
fn files(dir: &Path, extensions: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            if ![".git", "target", "node_modules"].iter().any(|name| path.ends_with(name)) {
                found.extend(files(&path, extensions));
            }
        } else if path.extension().is_some_and(|it| extensions.iter().any(|known| it == *known)) {
            found.push(path);
        }
    }
    found
}

/// Returns the lines outside code blocks.
fn prose(markdown: &str) -> impl Iterator<Item = &str> {
    let mut in_code = false;
    markdown.lines().filter(move |line| {
        in_code ^= line.trim_start().starts_with("```");
        !in_code
    })
}

/// Returns the anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
}

/// Returns the targets of the relative links in a Markdown text.
fn links(markdown: &str) -> Vec<&str> {
    let outside_code = prose(markdown).flat_map(|line| line.split('`').step_by(2));
    let targets = outside_code.flat_map(|text| text.split("](").skip(1));
    let targets = targets.filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains(':')).collect()
}

/// Returns the paths below `docs/` and `spec/` that a source text mentions.
fn mentioned_paths(source: &str) -> Vec<&str> {
    let words = source.split(|c: char| !c.is_ascii_alphanumeric() && !"/._#-:".contains(c));
    let paths = words.map(|word| word.trim_start_matches(['.', '/']).trim_end_matches(['.', ':']));
    paths.filter(|path| path.starts_with("docs/") || path.starts_with("spec/")).collect()
}

/// Returns whether `target`, relative to `dir`, names an existing file and heading. A target
/// without a path refers to `page`.
fn resolves(dir: &Path, page: &Path, target: &str) -> bool {
    let (path, fragment) = target.split_once('#').unwrap_or((target, ""));
    let file = if path.is_empty() { page.to_owned() } else { dir.join(path) };
    if fragment.is_empty() {
        return file.exists();
    }
    fs::read_to_string(file)
        .is_ok_and(|text| prose(&text).any(|it| it.starts_with('#') && anchor(it) == fragment))
}

#[test]
fn markdown_links_resolve() {
    let mut broken = Vec::new();
    for page in files(&root(), &["md"]) {
        for target in links(&fs::read_to_string(&page).unwrap()) {
            if !resolves(page.parent().unwrap(), &page, target) {
                broken.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn pages_that_sources_mention_exist() {
    let (root, mut broken) = (root(), Vec::new());
    for source in files(&root, &["rs", "toml"]) {
        for path in mentioned_paths(&fs::read_to_string(&source).unwrap()) {
            if !resolves(&root, &source, path) {
                broken.push(format!("{}: {path}", source.display()));
            }
        }
    }
    assert!(broken.is_empty(), "missing pages:\n{}", broken.join("\n"));
}

#[test]
fn broken_targets_are_detected() {
    let text = "[a](a.md) [`b`](b.md#c) `[no](x)` [web](https://example.org)\n```sh\n[no](y)\n```";
    assert_eq!(links(text), ["a.md", "b.md#c"]);
    assert_eq!(mentioned_paths("// See `spec/codes.md`, or ../spec/."), ["spec/codes.md", "spec/"]);
    let (root, page) = (root(), root().join("CONTRIBUTING.md"));
    assert!(resolves(&root, &page, "#contributing"));
    assert!(!resolves(&root, &page, "#no-such-heading"));
    assert!(!resolves(&root, &page, "no-such-page.md"));
}
