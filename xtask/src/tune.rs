//! `cargo xtask tune`: profile-guided optimisation, as the rustc book describes it. The programs
//! are built with counters, do their main jobs, and are built again by what was counted.
//!
//! A node's time is spread over hundreds of small functions, and this reaches all of them; what it
//! gains is in `docs/performance.md`. Assertions and overflow checks stay on.

use crate::{Step, cargo, output, run, target};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{env, fs, io};

/// What is counted. Whatever none of these does is compiled for size.
const TRAINING: [&str; 4] = [
    "demo",
    // Above two million accounts rows leave memory.
    "bench growth --accounts 2200000 --payments 2200000 --connections 32",
    "bench emoney --accounts 10000 --times 30 --batch 5000",
    // So long that those who come back are far behind.
    "drill sakura --accounts 600000 --only one --rate 12000 --outage 36",
];
/// The same when the SQL engine is built in.
const TRAINING_SQL: &str = "bench sql";

fn rustc(argument: &str) -> Result<String, String> {
    output(Command::new(env::var("RUSTC").as_deref().unwrap_or("rustc")).arg(argument))
}

/// The major version of LLVM in what rustc or one of LLVM's tools says of itself.
fn llvm_version(text: &str) -> Option<u32> {
    let (_, version) = text.split_once("LLVM version")?;
    version.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

/// The tool that sums up counts. Their format is that of the compiler's own LLVM.
fn profdata() -> Result<PathBuf, String> {
    let version = llvm_version(&rustc("-vV")?).ok_or("rustc names no version of LLVM")?;
    let of_rustup = Path::new(&rustc("--print=target-libdir")?).join("../bin/llvm-profdata");
    let tools = [of_rustup, format!("llvm-profdata-{version}").into(), "llvm-profdata".into()];
    let fits = |tool: &PathBuf| {
        let said = output(Command::new(tool).arg("--version"));
        said.is_ok_and(|said| llvm_version(&said) == Some(version))
    };
    tools.into_iter().find(fits).ok_or_else(|| {
        format!(
            "tuning needs llvm-profdata of LLVM {version}: run 'rustup component add llvm-tools', \
             or install the package llvm-{version}"
        )
    })
}

/// Builds node and sentinel with one more option of the compiler, which names a path.
fn build(option: &str, path: &Path, arguments: &[String]) -> Step {
    // With a target named, build scripts and macros don't get the option.
    let mut command = cargo(&["build", "--profile", "tuned", "--target", "host-tuple"]);
    command.args(["--package", "kanjo", "--package", "kanjo-sentinel"]).args(arguments);
    let flag = format!("-C{option}={}", path.display());
    run(command.arg("--config").arg(format!("build.rustflags=[{flag:?}]")))
}

/// Moves node and sentinel into `training`, in place of all that an earlier run left there. With
/// counters they are slow: a run that is interrupted must not leave them where tuned ones would be.
fn set_aside(programs: &Path, training: &Path) -> io::Result<()> {
    if training.exists() {
        fs::remove_dir_all(training)?;
    }
    fs::create_dir_all(training)?;
    ["kanjo", "kanjo-sentinel"].into_iter().try_for_each(|name| {
        let file = format!("{name}{}", env::consts::EXE_SUFFIX);
        fs::rename(programs.join(&file), training.join(&file))
    })
}

pub(crate) fn tune(arguments: &[String]) -> Step {
    let flags = ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS"];
    if let Some(name) = flags.into_iter().find(|name| env::var_os(name).is_some()) {
        return Err(format!(
            "with {name} set, cargo would leave the profile out: unset it, and name your options \
             as build.rustflags in .cargo/config.toml"
        ));
    }
    let (profdata, target) = (profdata()?, target()?);
    let programs = target.join(rustc("--print=host-tuple")?).join("tuned");
    let training = target.join("tuned/training");
    let counts = training.join("counts");
    build("profile-generate", &counts, arguments)?;
    set_aside(&programs, &training).map_err(|error| format!("{}: {error}", training.display()))?;
    let has_sql =
        output(Command::new(training.join("kanjo")).args(["help", "bench", "sql"])).is_ok();
    for job in TRAINING.into_iter().chain(has_sql.then_some(TRAINING_SQL)) {
        run(Command::new(training.join("kanjo")).args(job.split(' ')))?;
        if !counts.exists() {
            let advice = "move rustflags of a target to build.rustflags, which they override";
            return Err(format!("the program was built without counters: {advice}"));
        }
    }
    // A new name, so that nothing is kept that was compiled by an earlier profile.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let profile = training.join(format!("{now}.profdata"));
    run(Command::new(profdata).args(["merge", "--output"]).arg(&profile).arg(&counts))?;
    build("profile-use", &profile, arguments)?;
    crate::demo(Command::new(programs.join("kanjo")))?;
    eprintln!("✓ kanjo and kanjo-sentinel are in {}", programs.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::llvm_version;

    #[test]
    fn compiler_and_tools_name_their_llvm_in_different_ways() {
        assert_eq!(llvm_version("release: 1.95.0\nLLVM version: 22.1.2"), Some(22));
        assert_eq!(llvm_version("Debian LLVM version 19.1.7\n  Optimized build."), Some(19));
        assert_eq!(llvm_version("  LLVM version 22.1.2-rust-1.95.0-stable"), Some(22));
        assert_eq!(llvm_version("llvm-profdata: Unknown command!"), None);
    }
}
