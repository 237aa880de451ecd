//! Builds, installs and tests the web application.

use crate::process::{binary, run, workspace_root};
use crate::{sdks, tools};
use anyhow::{Context, Result};
use std::fs;
use std::process::Command;

const PROJECT: &str = "web";
/// The directory of the built application.
pub const OUTPUT: &str = "web/dist";

fn npm(args: &[&str]) -> Command {
    let mut command = Command::new("npm");
    command.args(["run", "--silent"]).args(args).current_dir(PROJECT);
    command
}

/// Builds the application in [`OUTPUT`].
pub fn build() -> Result<()> {
    tools::install_package(("node", "nodejs"))?;
    tools::install_package(("npm", "npm"))?;
    sdks::install_npm_packages("sdk/typescript")?;
    sdks::install_npm_packages(PROJECT)?;
    run(&mut npm(&["build"]))
}

/// Builds the application, and links it beside the binaries of both profiles, where nodes and
/// gateways look for it.
pub fn install() -> Result<()> {
    build()?;
    for profile in ["debug", "release"] {
        let link = binary(profile, "web")?;
        fs::create_dir_all(link.parent().context("the target directory")?)?;
        if link.is_symlink() {
            fs::remove_file(&link)?;
        }
        std::os::unix::fs::symlink(workspace_root().join(OUTPUT), &link)
            .with_context(|| format!("cannot create {}", link.display()))?;
    }
    eprintln!(
        "\nBuilt {OUTPUT}. Nodes and gateways of this checkout serve it from their next start."
    );
    Ok(())
}

/// Checks and builds the application, and runs its browser tests against the binaries of `profile`.
/// `args` select the tests.
pub fn test(profile: &str, args: &[&str]) -> Result<()> {
    tools::install_package(("chromium", "chromium"))?;
    build()?;
    run(&mut npm(&["check"]))?;
    let mut test = npm(&[&["test", "--"], args].concat());
    run(test
        .env("KANJO_BIN", binary(profile, "kanjo")?)
        .env("KANJO_WEB", workspace_root().join(OUTPUT)))
}
