//! Builds the documentation site with mdBook, which `book.toml` configures.
//!
//! The pages link to the specification, the contracts and the deployment files, and mdBook reads
//! only one directory. The site is therefore built from a copy of all that a release ships.

use crate::process::run;
use crate::tools::table::MDBOOK;
use crate::{dist, tools};
use anyhow::Result;
use std::fs;
use std::path::Path;
use std::process::Command;

/// The `src` of `book.toml`.
const SOURCE: &str = "target/book-source";
/// Replaces mdBook's index, a copy of the first page in which the relative links would break.
const INDEX: &str = "<meta http-equiv=\"refresh\" content=\"0; url=docs/README.html\">\n";

/// Builds the site in `target/book`, and with `serve` serves it on loopback until Ctrl-C.
pub fn build(serve: bool) -> Result<()> {
    tools::require(&[&MDBOOK])?;
    let source = Path::new(SOURCE);
    if source.exists() {
        fs::remove_dir_all(source)?;
    }
    fs::create_dir_all(source)?;
    dist::copy_sources(source)?;
    // mdBook reads the table of contents at the top, one directory above ours.
    let summary = fs::read_to_string("docs/SUMMARY.md")?;
    let summary = summary.replace("](", "](docs/").replace("](docs/../", "](");
    fs::write(source.join("SUMMARY.md"), summary)?;
    fs::write(source.join("index.html"), INDEX)?;
    run(Command::new("mdbook").arg(if serve { "serve" } else { "build" }))
}
