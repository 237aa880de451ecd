//! Builds, installs and tests the web application.

use crate::compile::Profile;
use crate::process::{run, target_dir, workspace_root};
use crate::report::Results;
use crate::tools::table::NODE;
use crate::{libraries, tools};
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
    tools::require(&[&NODE])?;
    libraries::install_npm_packages("sdk/typescript")?;
    libraries::install_npm_packages(PROJECT)?;
    run(&mut npm(&["build"]))
}

/// Builds the application, and links it beside the binaries of both profiles, where nodes and
/// gateways look for it.
pub fn install() -> Result<()> {
    build()?;
    for profile in [Profile::Dev, Profile::Release] {
        fs::create_dir_all(profile.dir()?)?;
        let link = profile.dir()?.join("web");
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

/// Checks the application, and runs the browser tests that `args` select against the binaries of
/// `profile`. It needs Chromium, and the output of [`build`].
pub fn test(profile: Profile, args: &[&str], results: &mut Results) -> Result<()> {
    results.count(run(&mut npm(&["check"])))?;
    let mut test = npm(&[&["test", "--", "--reporter=list,junit"], args].concat());
    let junit = target_dir()?.join("web-junit.xml");
    test.env("KANJO_BIN", profile.dir()?.join("kanjo"))
        .env("KANJO_WEB", workspace_root().join(OUTPUT));
    results.run(test.env("PLAYWRIGHT_JUNIT_OUTPUT_FILE", &junit), &junit)
}
