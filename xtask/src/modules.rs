//! The module order lint.
//!
//! The table in a crate's documentation lists its top-level modules, and each may import only
//! those listed before it. A total order admits no cycle, so this also keeps the modules acyclic.

use crate::lint::rust_files;
use anyhow::{Result, ensure};
use std::fs;
use std::path::Path;

/// The sources of the crates that document an order.
const SOURCES: &[&str] = &[
    "bin/kanjo/src",
    "bin/kanjo-services/src",
    "crates/cli/commands/src",
    "crates/cli/devnet/src",
    "crates/cli/kit/src",
    "crates/cli/operate/src",
    "crates/core/cache/src",
    "crates/core/ledger/src",
    "crates/core/types/src",
    "crates/node/data/src",
    "crates/node/engine/src",
    "crates/node/server/src",
];

/// Returns the layers in the first column of the crate documentation's table, in order. A layer is
/// one module, or several that are joined by `+` and may import each other.
fn documented_order(lib: &str) -> Vec<&str> {
    let cells = lib.lines().filter_map(|line| line.strip_prefix("//! |")?.split('|').next());
    cells.flat_map(|cell| cell.split(',')).collect()
}

/// Returns the position of a module's layer.
fn layer_of(order: &[&str], module: &str) -> Option<usize> {
    order.iter().position(|layer| layer.contains(&format!("`{module}`")))
}

/// Returns the top-level names that a line of code refers to. `depth` is the number of `super`s
/// that lead from the line's module to the crate root. A glob or a group of names yields `""`.
fn imports(line: &str, depth: usize) -> impl Iterator<Item = &str> {
    let code = if line.trim_start().starts_with("//") { "" } else { line };
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let root = "super::".repeat(depth);
    code.split(move |c: char| !is_name(c) && c != ':' && c != '!').filter_map(move |path| {
        let path = path.trim_start_matches('!');
        let path = path.strip_prefix("crate::").or_else(|| path.strip_prefix(&root))?;
        // An exported macro is at the crate root, in no module.
        path.split(':').next().filter(|name| !name.ends_with('!'))
    })
}

/// Checks the source file at `path`, which is relative to the crate's `src`.
fn violations(order: &[&str], path: &Path, source: &str) -> Vec<String> {
    let file = path.with_extension("");
    let modules: Vec<_> = file.iter().filter(|name| *name != "mod").collect();
    let module = modules.first().and_then(|name| name.to_str()).unwrap_or_default();
    let Some(position) = layer_of(order, module) else {
        return vec![format!("{}: module {module} is missing from the table", path.display())];
    };
    let (mut violations, depth) = (Vec::new(), modules.len());
    // Tests may drive a module through the layers above it. An inline test module is the last item
    // of its file.
    let is_test_file = file.to_string_lossy().ends_with("tests") || module == "testing";
    let lines = source.lines().take_while(|line| !is_test_file && !line.ends_with("mod tests {"));
    for (number, line) in (1..).zip(lines) {
        for target in imports(line, depth) {
            let problem = match layer_of(order, target) {
                Some(other) if other <= position => continue,
                Some(_) => format!("{module} must not import {target}"),
                None => "name one top-level module in each import".to_owned(),
            };
            violations.push(format!("{}:{number}: {problem}", path.display()));
        }
    }
    violations
}

/// Fails if a module imports one that is documented after it.
pub fn check() -> Result<()> {
    SOURCES.iter().copied().try_for_each(check_crate)
}

fn check_crate(sources: &str) -> Result<()> {
    let lib_path = Path::new(sources).join("lib.rs");
    let lib = fs::read_to_string(&lib_path)?;
    let order = documented_order(&lib);
    let roots = [lib_path.clone(), lib_path.with_file_name("main.rs")];
    let mut found = Vec::new();
    for path in rust_files(Path::new(sources))?.into_iter().filter(|path| !roots.contains(path)) {
        found.extend(violations(&order, path.strip_prefix(sources)?, &fs::read_to_string(&path)?));
    }
    ensure!(found.is_empty(), "{}\n(see the table in {})", found.join("\n"), lib_path.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIB: &str = "//! | module | contents |\n//! |---|---|\n\
        //! | `config`, `clock` | `Config` |\n//! | `persist` | |\n//! | `http` | |";

    fn check(path: &str, source: &str) -> Vec<String> {
        violations(&documented_order(LIB), Path::new(path), source)
    }

    #[test]
    fn one_side_of_a_cycle_is_always_reported() {
        assert!(check("http/mod.rs", "use crate::persist::Log;").is_empty());
        assert_eq!(
            check("persist/log.rs", "use crate::config::Config;\nfn f(_: &crate::http::Api) {}"),
            ["persist/log.rs:2: persist must not import http"]
        );
    }

    #[test]
    fn relative_paths_groups_and_reexports_do_not_hide_an_import() {
        for (path, source) in [
            ("config.rs", "use super::clock::Clock;"),
            ("persist/mod.rs", "use super::http;"),
            ("persist/log.rs", "use super::super::http::Api;"),
            ("persist/log.rs", "use crate::{config, http};"),
            ("persist/log.rs", "use crate::Api;"),
        ] {
            assert_eq!(check(path, source).len(), 1, "{path}: {source}");
        }
    }

    #[test]
    fn comments_and_paths_within_a_module_are_allowed() {
        assert!(check("config.rs", "/// [`crate::http`]\nmod tests {\nuse super::*;").is_empty());
        assert!(check("persist/log.rs", "use super::index;\nuse crate::persist::Tip;").is_empty());
    }

    #[test]
    fn modules_of_one_layer_may_import_each_other_and_macros() {
        let order = documented_order("//! | `a` + `b`, `c` | |");
        let source = "use crate::b::B;\ncrate::expand!(B);\nif !crate::c::f() {}";
        assert_eq!(violations(&order, Path::new("a.rs"), source), ["a.rs:3: a must not import c"]);
    }

    #[test]
    fn an_undocumented_module_is_reported() {
        assert_eq!(check("misc.rs", ""), ["misc.rs: module misc is missing from the table"]);
    }
}
