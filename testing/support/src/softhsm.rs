//! A PKCS#11 token in SoftHSM, private to one test.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The user PIN of the token.
pub const PIN: &str = "correct horse";

/// The path of the PKCS#11 module on Debian, which the documentation shows.
pub const DEBIAN_MODULE: &str = "/usr/lib/softhsm/libsofthsm2.so";

/// Returns the path of the PKCS#11 module that `cargo xtask` has installed, or else Debian's.
#[must_use]
pub fn module() -> String {
    std::env::var("KANJO_SOFTHSM_MODULE").unwrap_or_else(|_| DEBIAN_MODULE.to_owned())
}

/// A token with the label `kanjo`.
#[derive(Debug)]
pub struct SoftHsm {
    config: PathBuf,
}

impl SoftHsm {
    /// Creates the token in `dir`.
    ///
    /// # Errors
    /// Fails if SoftHSM is not installed or cannot write there.
    pub fn create(dir: &Path) -> std::io::Result<Self> {
        let (tokens, config) = (dir.join("tokens"), dir.join("softhsm2.conf"));
        std::fs::create_dir_all(&tokens)?;
        std::fs::write(&config, format!("directories.tokendir = {}\n", tokens.display()))?;
        let mut init = Command::new("softhsm2-util");
        init.args([
            "--init-token",
            "--free",
            "--label",
            "kanjo",
            "--so-pin",
            "officer",
            "--pin",
            PIN,
        ]);
        let output = init.env("SOFTHSM2_CONF", &config).output()?;
        let failure = || std::io::Error::other(String::from_utf8_lossy(&output.stderr));
        output.status.success().then_some(Self { config }).ok_or_else(failure)
    }

    /// Returns the URI of the key with the label `object`.
    #[must_use]
    pub fn uri(object: &str) -> String {
        format!("pkcs11:token=kanjo;object={object}?module-path={}", module())
    }

    /// Gives a `kanjo` command the token and its PIN.
    pub fn attach<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.env("SOFTHSM2_CONF", &self.config).env("KANJO_PASSPHRASE", PIN)
    }
}
