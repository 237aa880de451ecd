//! The rolling upgrade in the middle of the year, by the manual procedure of the documentation.
//!
//! The next release is this one with another hash. `cargo xtask e2e upgrade` covers a release with
//! another protocol version.

use super::deployment::Deployment;
use super::failure;
use kanjo_cli_devnet::launch::Binaries;
use kanjo_cli_kit::error::CliResult;
use kanjo_cli_kit::external::Binary;
use std::io::Write as _;
use std::path::{Path, PathBuf};

fn in_release(dir: &Path, binary: Binary) -> PathBuf {
    dir.join("release").join(binary.name())
}

/// Installs the next release in `dir`.
pub fn stage_release(dir: &Path) -> CliResult {
    let kanjo = in_release(dir, Binary::Kanjo);
    std::fs::create_dir(dir.join("release")).map_err(failure)?;
    std::fs::copy(Binary::Kanjo.path()?, &kanjo).map_err(failure)?;
    let copy = std::fs::File::options().append(true).open(kanjo);
    copy.and_then(|mut it| it.write_all(b"\n")).map_err(failure)?;
    for binary in [Binary::Sentinel, Binary::Services, Binary::Sql] {
        std::os::unix::fs::symlink(binary.path()?, in_release(dir, binary)).map_err(failure)?;
    }
    Ok(())
}

/// Allows the next release, restarts the members with it, and disallows the present one.
pub fn upgrade(deployment: &mut Deployment) -> CliResult {
    let [kanjo, sentinel] =
        [Binary::Kanjo, Binary::Sentinel].map(|it| in_release(&deployment.dir, it));
    let old = std::mem::replace(&mut deployment.binaries, Binaries { kanjo, sentinel });
    let new = deployment.binaries.kanjo.display().to_string();
    deployment.run_with("cluster allow --note next", &[&new])?;
    deployment.injector.upgrade(&deployment.binaries);
    deployment.run_with("cluster disallow", &[&old.kanjo.display().to_string()]).map(drop)
}
