//! Reproducible release archives and images, with an SBOM and checksums
//! (`docs/internals/releases.md`).
//!
//! # Invariants
//! - The output depends only on the commit's files and time and on the versions of the tools: not
//!   on paths, the clock, the user or the umask.

use crate::compile::PROGRAMS;
use crate::process::{cargo, output, run, workspace_root};
use crate::{tools, web};
use anyhow::{Context, Result, ensure};
use clap::Args;
use pulldown_cmark::{Event, LinkType, Options as Syntax, Parser, Tag};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf, absolute};
use std::process::Command;
use std::{env, fs};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Selects the package of the programs that ship.
const PACKAGE: &str = "--package=kanjo";
/// The parts of the source tree that ship.
const SOURCES: [&str; 8] =
    ["CHANGELOG.md", "LICENSE", "README.md", "SECURITY.md", "contracts", "deploy", "docs", "spec"];
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/kanjo"),
    ("fish", "share/fish/vendor_completions.d/kanjo.fish"),
    ("zsh", "share/zsh/site-functions/_kanjo"),
];

/// The options of `cargo xtask dist`. Relative paths start at the workspace root.
#[derive(Args)]
pub struct Options {
    /// Package the binaries and the directory `web` in DIR, instead of building them.
    #[arg(long, value_name = "DIR")]
    binaries: Option<PathBuf>,
    /// Where to write the archive, the images, the SBOM and SHA256SUMS.
    #[arg(long, value_name = "DIR", default_value = "target/dist")]
    out: PathBuf,
    /// Only lay out the archive's contents, in the directory of --out.
    #[arg(long, requires = "binaries")]
    unpacked: bool,
}

/// Builds and packages a release.
pub fn dist(options: &Options) -> Result<()> {
    let commit_time_s = || output(Command::new("git").args(["log", "-1", "--format=%ct"]));
    let (binaries, web) = match &options.binaries {
        Some(dir) => (dir.clone(), dir.join("web")),
        None => (build(&commit_time_s()?)?, PathBuf::from(web::OUTPUT)),
    };
    for file in PROGRAMS.map(|name| binaries.join(name)).iter().chain([&web.join("index.html")]) {
        ensure!(file.is_file(), "{} is missing: build it, or omit --binaries", file.display());
    }
    if options.unpacked {
        return stage(&binaries, &web, &options.out);
    }
    let commit_time_s = commit_time_s()?;
    tools::require(&[&tools::table::SYFT, &tools::table::UMOCI])?;
    let name = format!("kanjo-{VERSION}-linux-{}", env::consts::ARCH);
    let (archive, sbom_file) = (format!("{name}.tar.gz"), format!("{name}.cdx.json"));
    fs::create_dir_all(&options.out)?;
    let staging = tempfile::tempdir_in(&options.out)?;
    let path = |name: &str| staging.path().join(name);

    stage(&binaries, &web, &path(&name))?;
    let mut tar = Command::new("tar");
    tar.args(["--create", "--format=gnu", "--sort=name", "--mode=u=rwX,go=rX,a-s"]);
    tar.args(["--owner=0", "--group=0", "--numeric-owner", "--use-compress-program=gzip -n"]);
    tar.arg(format!("--mtime=@{commit_time_s}")).args(["--file", &archive, &name]);
    run(tar.current_dir(&staging).env_remove("TAR_OPTIONS").env_remove("GZIP"))?;
    fs::write(path(&sbom_file), sbom(&path("locks"))?)?;
    let mut images = Command::new("deploy/images/build.sh");
    images.arg(path(&name).join("bin")).arg(VERSION).arg(staging.path());
    run(images.env("SOURCE_DATE_EPOCH", &commit_time_s))?;
    let image = |kind| format!("kanjo-{kind}-{VERSION}-linux-{}.oci.tar", env::consts::ARCH);
    let files = [archive, sbom_file, image("node"), image("services")];
    let sums = output(Command::new("sha256sum").args(&files).current_dir(&staging))?;
    fs::write(path("SHA256SUMS"), format!("{sums}\n"))?;

    for file in files.iter().map(String::as_str).chain(["SHA256SUMS"]) {
        #[expect(clippy::disallowed_methods, reason = "a build can be repeated")]
        fs::rename(path(file), options.out.join(file))?;
    }
    eprintln!("\nWrote {}:\n{sums}", options.out.display());
    Ok(())
}

/// Builds the web application and the binaries, and returns the directory of the binaries.
fn build(commit_time_s: &str) -> Result<PathBuf> {
    web::build()?;
    run(&mut cargo(&["fetch", "--locked"]))?;
    // Other compiler flags would invalidate the usual release build.
    let target = absolute("target/dist-build")?;
    let mut build = remapped_build(&env::current_dir()?, &target)?;
    // C compilers take `__DATE__` from this variable.
    run(build
        .args(["--release", "--locked"])
        .arg(PACKAGE)
        .env("SOURCE_DATE_EPOCH", commit_time_s))?;
    Ok(target.join("release"))
}

/// Returns a `cargo build` whose output contains no path of this machine.
fn remapped_build(source: &Path, target: &Path) -> Result<Command> {
    let rustc = |arg| output(Command::new("rustc").arg(arg).current_dir(source));
    let version = rustc("-vV")?;
    let commit = version.lines().find_map(|line| line.strip_prefix("commit-hash: "));
    let library = format!("/rustc/{}", commit.context("rustc does not report its commit")?);
    // The last match wins. The standard library has local paths only if `rust-src` is installed.
    let mut prefixes = vec![
        (source.to_owned(), "/kanjo"),
        (target.to_owned(), "/target"),
        (Path::new(&rustc("--print=sysroot")?).join("lib/rustlib/src/rust"), library.as_str()),
    ];
    // The name of a registry's directory depends on the mirror.
    let default = || env::home_dir().map(|home| home.join(".cargo").into());
    let home = env::var_os("CARGO_HOME").or_else(default).context("set CARGO_HOME")?;
    for registry in fs::read_dir(Path::new(&home).join("registry/src"))? {
        prefixes.push((registry?.path(), "/registry"));
    }
    let flags = |option: &str| -> Vec<String> {
        prefixes.iter().map(|(from, to)| format!("{option}={}={to}", from.display())).collect()
    };
    let c_flags = flags("-ffile-prefix-map");
    ensure!(!c_flags.concat().contains(' '), "CFLAGS cannot hold a path with a space: {c_flags:?}");
    let mut build = cargo(&["build", "--target-dir"]);
    build.arg(target).current_dir(source).env("CARGO_INCREMENTAL", "0");
    build.env("CARGO_ENCODED_RUSTFLAGS", flags("--remap-path-prefix").join("\x1f"));
    build.env("CFLAGS", c_flags.join(" "));
    // Cargo would hash the wrapper's absolute path into the names of symbols.
    build.env("RUSTC_WORKSPACE_WRAPPER", "");
    Ok(build)
}

/// Lays out the archive's contents in `root`.
fn stage(binaries: &Path, web: &Path, root: &Path) -> Result<()> {
    let bin = root.join("bin");
    fs::create_dir_all(&bin)?;
    let files = PROGRAMS.map(|name| binaries.join(name));
    output(Command::new("cp").args(files).arg(&bin))?;
    output(
        Command::new("cp").args(["--recursive", "--dereference"]).arg(web).arg(bin.join("web")),
    )?;
    copy_sources(root)?;

    let kanjo = || Command::new(bin.join("kanjo"));
    output(kanjo().arg("man-pages").arg(root.join("share/man/man1")))?;
    for (shell, file) in COMPLETIONS {
        let file = root.join(file);
        fs::create_dir_all(file.parent().context("the directory of a completion script")?)?;
        fs::write(file, output(kanjo().args(["completions", shell]))? + "\n")?;
    }
    write_manifest(root, &output(kanjo().arg("--version"))?)
}

/// Copies the parts of the source tree that ship into the directory `root`.
pub fn copy_sources(root: &Path) -> Result<()> {
    // Only tracked files, so that no key or scratch file ships. The tests also run without Git.
    let tracked = match Path::new(".git").exists() {
        true => output(Command::new("git").args(["ls-files", "-z"]).args(SOURCES))?,
        false => output(Command::new("find").args(SOURCES).args(["-type", "f", "-print0"]))?,
    };
    output(Command::new("cp").arg("--parents").args(tracked.split_terminator('\0')).arg(root))?;
    for page in tracked.split_terminator('\0').filter(|file| file.ends_with(".md")) {
        fs::write(
            root.join(page),
            without_source_links(Path::new(page), &fs::read_to_string(page)?)?,
        )?;
    }
    Ok(())
}

/// Returns `markdown`, the text of `page`, with each link to a file that does not ship replaced by
/// its text and the file's path in the source tree. `page` is relative to the workspace root.
fn without_source_links(page: &Path, markdown: &str) -> Result<String> {
    let root = workspace_root().canonicalize()?;
    let (mut result, mut copied) = (String::new(), 0);
    for (event, range) in Parser::new_ext(markdown, Syntax::ENABLE_TABLES).into_offset_iter() {
        let Event::Start(Tag::Link { link_type: LinkType::Inline, dest_url, .. }) = event else {
            continue;
        };
        let file = dest_url.split('#').next().unwrap_or_default();
        if file.is_empty() {
            continue;
        }
        // A URL names no file, and a broken link is left to the test that finds it.
        let Ok(target) = root.join(page).with_file_name(file).canonicalize() else { continue };
        if let Ok(target) = target.strip_prefix(&root)
            && !SOURCES.iter().any(|shipped| target.starts_with(shipped))
            && let Some((text, _)) = markdown[range.start + 1..range.end].rsplit_once("](")
        {
            result += &markdown[copied..range.start];
            result += &match Path::new(text.trim_matches('`')) == target {
                true => format!("{text} (in the source)"),
                false => format!("{text} (`{}` in the source)", target.display()),
            };
            copied = range.end;
        }
    }
    Ok(result + &markdown[copied..])
}

/// Writes `MANIFEST`: the protocol version, and the entries of `root` and its `bin`.
/// `kanjo upgrade` replaces an installation only if it holds nothing else.
fn write_manifest(root: &Path, version: &str) -> Result<()> {
    let protocol = version.rsplit_once("protocol version ").and_then(|it| it.1.strip_suffix(')'));
    let protocol = protocol.context("`kanjo --version` names no protocol version")?;
    let mut entries = BTreeSet::from([PathBuf::from("MANIFEST")]);
    for entry in fs::read_dir(root)?.chain(fs::read_dir(root.join("bin"))?) {
        entries.insert(entry?.path().strip_prefix(root)?.to_owned());
    }
    let lines = entries.iter().map(|entry| format!("{}\n", entry.display()));
    Ok(fs::write(
        root.join("MANIFEST"),
        format!("protocol {protocol}\n{}", String::from_iter(lines)),
    )?)
}

/// Returns the CycloneDX document of the release. `scratch` is created for Syft's input.
fn sbom(scratch: &Path) -> Result<String> {
    let tree = ["tree", "--locked", "--edges=normal,build", "--prefix=none"];
    let tree = output(cargo(&tree).arg(PACKAGE))?;
    fs::create_dir(scratch)?;
    fs::write(scratch.join("Cargo.lock"), prune_lock(&fs::read_to_string("Cargo.lock")?, &tree))?;
    fs::copy("web/package-lock.json", scratch.join("package-lock.json"))?;

    let mut syft = Command::new("syft");
    syft.args(["scan", "dir:.", "--output=cyclonedx-json", "--source-name=kanjo"]);
    syft.args(["--source-version", VERSION]).current_dir(scratch);
    syft.env("SYFT_CHECK_FOR_APP_UPDATE", "false").env("SYFT_FILE_METADATA_SELECTION", "none");
    let mut sbom: Value = serde_json::from_str(&output(&mut syft)?).context("Syft's output")?;
    // Both fields are optional, and differ in every run.
    for (parent, field) in [("", "serialNumber"), ("/metadata", "timestamp")] {
        let parent = sbom.pointer_mut(parent).and_then(Value::as_object_mut);
        parent.context("Syft's output is not CycloneDX")?.remove(field);
    }
    Ok(serde_json::to_string_pretty(&sbom)? + "\n")
}

/// Returns a lock file with only the packages that the output of `cargo tree` lists. The others
/// are for tests or for other platforms.
fn prune_lock(lock: &str, tree: &str) -> String {
    let heading = |line: &str| {
        let (name, rest) = line.split_once(" v")?;
        Some(format!("name = \"{name}\"\nversion = \"{}\"\n", rest.split(' ').next()?))
    };
    let used: BTreeSet<String> = tree.lines().filter_map(heading).collect();
    let mut parts = lock.split("[[package]]\n");
    let header = parts.next();
    let packages = parts.filter(|package| used.iter().any(|it| package.starts_with(it)));
    header.into_iter().chain(packages).collect::<Vec<_>>().join("[[package]]\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cargo_install_gives_the_programs_of_the_archive() {
        let workspace = crate::workspace::Workspace::load().unwrap();
        let targets = &workspace.package("kanjo").unwrap().targets;
        let binaries = targets.iter().filter(|target| target.kind == ["bin"]);
        let installed = BTreeSet::from_iter(binaries.map(|target| target.name.as_str()));
        assert_eq!(installed, BTreeSet::from(PROGRAMS));

        let page = fs::read_to_string(workspace_root().join("docs/operating/install.md")).unwrap();
        let sentence = page.split_once("five programs:").unwrap().1.split_once('.').unwrap().0;
        assert_eq!(BTreeSet::from_iter(sentence.split('`').skip(1).step_by(2)), installed);
    }

    #[test]
    fn a_link_to_a_file_that_does_not_ship_becomes_its_path() {
        let convert = |markdown| without_source_links(Path::new("docs/start.md"), markdown);
        let kept = "[a](../spec/README.md) [b](#y) [c](https://example.org) `[d](../xtask)`";
        assert_eq!(convert(kept).unwrap(), kept);
        assert_eq!(
            convert("See [`dist`](../xtask/src/dist.rs), [ARCHITECTURE.md](../ARCHITECTURE.md#x).")
                .unwrap(),
            "See `dist` (`xtask/src/dist.rs` in the source), ARCHITECTURE.md (in the source)."
        );
    }

    #[test]
    fn a_crate_compiles_to_the_same_bytes_in_two_directories() {
        let compile = || {
            let dir = tempfile::tempdir().unwrap();
            let (source, target) = (dir.path().join("source"), dir.path().join("target"));
            fs::create_dir_all(source.join("src")).unwrap();
            let manifest = "[package]\nname = 'probe'\nedition = '2024'\n[workspace]";
            fs::write(source.join("Cargo.toml"), manifest).unwrap();
            fs::write(source.join("src/main.rs"), "fn main() {}").unwrap();
            // Debug information records the source directory.
            let mut build = remapped_build(&source, &target).unwrap();
            output(build.env("CARGO_PROFILE_DEV_DEBUG", "true")).unwrap();
            fs::read(target.join("debug/probe")).unwrap()
        };
        assert!(compile() == compile());
    }
}
