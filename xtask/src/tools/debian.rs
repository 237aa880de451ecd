//! Debian's packages, for the tools that conda-forge lacks.

use super::is_on_path;
use crate::process::{output, run};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

/// The shell command with which an unpacked program finds its libraries.
pub const LIBRARY_PATH: &str =
    r#"export LD_LIBRARY_PATH="$prefix/usr/lib/$arch-linux-gnu:$prefix/lib/$arch-linux-gnu""#;

/// The programs through which a package's scripts start and enable its services.
const SERVICE_HELPERS: [&str; 4] =
    ["deb-systemd-helper", "deb-systemd-invoke", "invoke-rc.d", "update-rc.d"];

/// Unpacks packages into `prefix`, with those of their dependencies that the machine lacks. This
/// needs no root, because apt keeps its package lists and downloads in `cache`.
pub fn unpack(cache: &Path, prefix: &Path, packages: &[&str]) -> Result<()> {
    static UPDATE: OnceLock<Result<String>> = OnceLock::new();
    ensure!(is_on_path("apt-get"), "it comes from Debian, and this machine has no apt-get");
    let state = cache.join("apt");
    fs::create_dir_all(state.join("lists/partial"))?;
    let settings = format!(
        "Dir::State::Lists \"{0}/lists\";\nDir::Cache \"{0}\";\n\
         Dir::Cache::pkgcache \"pkgcache.bin\";\nDebug::NoLocking true;\n\
         #clear APT::Update::Pre-Invoke;\n#clear APT::Update::Post-Invoke;\n\
         #clear APT::Update::Post-Invoke-Success;\n",
        state.display()
    );
    fs::write(state.join("apt.conf"), settings)?;
    let apt = |args: &[&str]| {
        output(Command::new("apt-get").args(["-qq", "-c=apt.conf"]).args(args).current_dir(&state))
    };
    // One broken source fails the update, although the others may have the packages.
    UPDATE.get_or_init(|| apt(&["update"]).inspect_err(|error| eprintln!("  warning: {error:#}")));
    let downloads = state.join("archives");
    if downloads.exists() {
        fs::remove_dir_all(&downloads)?;
    }
    fs::create_dir_all(downloads.join("partial"))?;
    let download = ["install", "--download-only", "--reinstall", "--no-install-recommends"];
    apt(&[&download, packages].concat())?;
    for entry in fs::read_dir(&downloads)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        // An update of the C library would not match the machine's dynamic loader.
        if name.ends_with(".deb") && !name.starts_with("libc6_") {
            output(
                Command::new("dpkg-deb").arg("--extract").arg(downloads.join(name)).arg(prefix),
            )?;
        }
    }
    Ok(fs::remove_dir_all(downloads)?)
}

/// Lets the Chromium in `prefix` find the fonts there. Without a font, text has no size.
pub fn configure_fonts(prefix: &Path) -> Result<()> {
    let settings = format!(
        "<fontconfig><dir>{0}/usr/share/fonts</dir><dir>/usr/share/fonts</dir>\
         <include>{0}/usr/share/fontconfig/conf.avail/49-sansserif.conf</include>\
         <include>{0}/usr/share/fontconfig/conf.avail/60-latin.conf</include>\
         <cachedir>{0}/font-cache</cachedir></fontconfig>",
        prefix.display()
    );
    Ok(fs::write(prefix.join("fonts.conf"), settings)?)
}

/// Installs what the machine lacks of requirements such as `podman (>= 4.3)`, which needs root.
/// Only slow suites do this, for programs that work only at their usual paths.
pub fn install_in_system(requirements: &[&str]) -> Result<()> {
    let satisfy = |option: &str| {
        let mut apt = Command::new("apt-get");
        apt.args(["satisfy", "--yes", "--no-install-recommends", "--no-remove", option]);
        apt.args(requirements).env("DEBIAN_FRONTEND", "noninteractive");
        apt
    };
    let list = requirements.join(", ");
    ensure!(is_on_path("apt-get"), "this suite runs only on Debian 12, where it needs {list}");
    if output(&mut satisfy("--simulate")).is_ok_and(|plan| !plan.contains("\nInst ")) {
        return Ok(());
    }
    eprintln!("\nInstalling in the system, without starting or enabling a service: {list}");
    let helpers = tempfile::tempdir()?;
    SERVICE_HELPERS.iter().try_for_each(|name| symlink("/bin/true", helpers.path().join(name)))?;
    let path = format!("-oDPkg::Path={}:/usr/sbin:/usr/bin:/sbin:/bin", helpers.path().display());
    run(Command::new("apt-get").arg("update"))
        .and_then(|()| run(&mut satisfy(&path)))
        .with_context(|| format!("this needs root on Debian 12; or install {list}"))
}
