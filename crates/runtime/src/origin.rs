//! Whether the running program was built in a checkout or installed, and the advice that fits.
//!
//! An installed program has no checkout, in which its user could run `cargo build` or
//! `cargo xtask`. So every message about a missing part takes its advice from here.

/// Where the running program comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// It lies where cargo built it, such as in `target/debug`.
    Checkout,
    /// It comes from a release archive, an image or `cargo install`.
    Installed,
}

impl Origin {
    /// Returns the origin of the running program.
    #[must_use]
    pub fn current() -> Self {
        // Cargo keeps this file beside the programs that it builds, whatever the directory's name.
        let lock = std::env::current_exe().map(|program| program.with_file_name(".cargo-lock"));
        if lock.is_ok_and(|lock| lock.is_file()) { Self::Checkout } else { Self::Installed }
    }

    /// Returns the command that builds all programs in the profile of the running one, if there is
    /// a checkout to run it in.
    #[must_use]
    pub fn build_command(self) -> Option<&'static str> {
        let command = if cfg!(debug_assertions) { "cargo build" } else { "cargo build --release" };
        (self == Self::Checkout).then_some(command)
    }

    /// Says how to get the programs that are missing beside the running one.
    #[must_use]
    pub fn programs_advice(self) -> String {
        match self.build_command() {
            Some(command) => format!("run '{command}'"),
            None => "install all five programs of one release in the same directory".to_owned(),
        }
    }

    /// Says how to get the web application.
    #[must_use]
    pub fn web_advice(self) -> &'static str {
        match self {
            Self::Checkout => "run 'cargo xtask web'",
            Self::Installed => "install the release archive, or name its bin/web with --web DIR",
        }
    }

    /// Says how to get a release build in place of a debug build.
    #[must_use]
    pub fn release_advice(self) -> &'static str {
        match self {
            Self::Checkout => "run 'cargo build --release' and use target/release/kanjo",
            Self::Installed => "install the release archive, or install again without --debug",
        }
    }
}
