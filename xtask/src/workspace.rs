//! The workspace's packages, as `cargo metadata` describes them.

use crate::process::{cargo, output};
use anyhow::{Context, Result};
use serde::Deserialize;
use std::path::{Path, PathBuf};

#[derive(Deserialize)]
pub struct Workspace {
    pub packages: Vec<Package>,
    pub workspace_root: PathBuf,
}

#[derive(Deserialize)]
pub struct Package {
    pub name: String,
    pub manifest_path: PathBuf,
    pub dependencies: Vec<Dependency>,
    pub targets: Vec<Target>,
}

#[derive(Deserialize)]
pub struct Dependency {
    pub name: String,
    /// `dev`, `build`, or none for a normal dependency.
    pub kind: Option<String>,
}

#[derive(Deserialize)]
pub struct Target {
    pub name: String,
    /// `lib`, `bin`, `test` or `example`.
    pub kind: [String; 1],
    /// Whether `cargo test` builds a test program from it.
    pub test: bool,
}

impl Package {
    /// Returns the names of the normal and build dependencies.
    pub fn shipped_dependencies(&self) -> impl Iterator<Item = &str> {
        let shipped = self.dependencies.iter().filter(|it| it.kind.as_deref() != Some("dev"));
        shipped.map(|it| it.name.as_str())
    }

    /// Returns the targets from which `cargo test` builds a test program.
    pub fn test_programs(&self) -> impl Iterator<Item = &Target> {
        self.targets.iter().filter(|target| target.test)
    }

    /// Returns whether the package or its tests depend directly on `name`.
    pub fn uses(&self, name: &str) -> bool {
        self.dependencies.iter().any(|it| it.name == name)
    }
}

impl Workspace {
    pub fn load() -> Result<Self> {
        let json = output(&mut cargo(&["metadata", "--no-deps", "--format-version", "1"]))?;
        serde_json::from_str(&json).context("cannot parse the output of cargo metadata")
    }

    /// Returns a package's directory, relative to the workspace.
    pub fn dir_of<'a>(&self, package: &'a Package) -> &'a Path {
        let dir = package.manifest_path.parent().unwrap_or(&package.manifest_path);
        dir.strip_prefix(&self.workspace_root).unwrap_or(dir)
    }

    pub fn package(&self, name: &str) -> Option<&Package> {
        self.packages.iter().find(|package| package.name == name)
    }

    /// Resolves `ledger` or `kanjo-ledger` to a package.
    pub fn resolve(&self, name: &str) -> Result<&Package> {
        self.package(name).or_else(|| self.package(&format!("kanjo-{name}"))).with_context(|| {
            let names: Vec<&str> = self.packages.iter().map(|it| it.name.as_str()).collect();
            format!("there is no crate '{name}'; choose one of {}", names.join(", "))
        })
    }
}
