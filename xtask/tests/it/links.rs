//! Checks that relative links and anchors in Markdown files resolve, and that the pages which
//! source files refer to exist.

use pulldown_cmark::{Event, Options, Parser, Tag};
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

fn parse(markdown: &str) -> Parser<'_> {
    Parser::new_ext(markdown, Options::ENABLE_TABLES)
}

/// Returns the anchors that GitHub gives the headings of a Markdown text.
fn anchors(markdown: &str) -> Vec<String> {
    let is_heading = |event: &Event| matches!(event, Event::Start(Tag::Heading { .. }));
    let headings = parse(markdown).into_offset_iter().filter(|(event, _)| is_heading(event));
    let anchor = |heading: &str| {
        let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        text.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
    };
    headings.map(|(_, range)| anchor(&markdown[range])).collect()
}

/// Returns the targets of the relative links and images in a Markdown text.
fn links(markdown: &str) -> Vec<String> {
    let targets = parse(markdown).filter_map(|event| match event {
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => Some(dest_url),
        _ => None,
    });
    targets.filter(|target| !target.contains(':')).map(String::from).collect()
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
    fs::read_to_string(file).is_ok_and(|text| anchors(&text).iter().any(|it| it == fragment))
}

#[test]
fn markdown_links_resolve() {
    let mut broken = Vec::new();
    for page in files(&root(), &["md"]) {
        for target in links(&fs::read_to_string(&page).unwrap()) {
            if !resolves(page.parent().unwrap(), &page, &target) {
                broken.push(format!("{}: {target}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
}

#[test]
fn the_table_of_contents_lists_every_page() {
    let docs = root().join("docs");
    let summary = docs.join("SUMMARY.md");
    let targets = links(&fs::read_to_string(&summary).unwrap());
    let listed: Vec<_> = targets.iter().map(|target| docs.join(target)).collect();
    let mut unlisted = files(&docs, &["md"]);
    unlisted.retain(|page| *page != summary && !listed.contains(page));
    assert!(unlisted.is_empty(), "add to {}: {unlisted:?}", summary.display());
}

#[test]
fn pages_that_sources_mention_exist() {
    let (root, mut broken) = (root(), Vec::new());
    for source in files(&root, &["rs", "toml"]) {
        for path in mentioned_paths(&fs::read_to_string(&source).unwrap()) {
            // A page of the site is built from its Markdown.
            if !resolves(&root, &source, &path.replace(".html", ".md")) {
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
