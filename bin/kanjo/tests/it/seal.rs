//! The seal of the images, on a directory like their `/usr/bin`. `testing/containers` runs the real
//! images.

use kanjo_harness::{Harness, RunningProcess};
use std::fs;
use std::process::Command;

struct Image {
    bin: tempfile::TempDir,
    data: tempfile::TempDir,
}

impl Image {
    fn new(kind: &str) -> Self {
        let binaries = kanjo_harness::binaries();
        // On the binaries' file system, so that a hard link is possible.
        let bin = tempfile::tempdir_in(binaries.kanjo.parent().unwrap()).unwrap();
        let services = binaries.kanjo.with_file_name("kanjo-services");
        for binary in [binaries.kanjo, binaries.sentinel, services] {
            fs::hard_link(&binary, bin.path().join(binary.file_name().unwrap())).unwrap();
        }
        fs::write(bin.path().join("kanjo.sealed"), kind).unwrap();
        let data = tempfile::tempdir().unwrap();
        Harness::new(data.path()).init(&kanjo_harness::program(), &["a"]);
        Self { bin, data }
    }

    /// Like `podman exec`, this passes none of the container's environment.
    fn command(&self, line: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = Command::new(self.bin.path().join(words.next().unwrap()));
        command.args(words).env_clear().env("KANJO_HOME", "home").current_dir(&self.data);
        command
    }

    fn refuses(&self, line: &str, reason: &str) {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!output.status.success() && text.contains(reason), "{line}: {text}");
    }
}

const MINT: &str = "kanjo api-key create thief --data c/a --scope read-all";

#[test]
fn the_node_image_only_runs_a_member() {
    let image = Image::new("node");
    for line in [
        MINT,
        "kanjo tls init --data c/a",
        "kanjo backup keygen keys",
        "kanjo verify --data c/a",
        "kanjo key list",
        "kanjo provision link c/a/auth copy",
        "kanjo node leave --data c/a",
        "kanjo cluster found --data c/a",
        "kanjo gateway --nodes http://127.0.0.1:1",
        "kanjo-sentinel init --dir other",
    ] {
        image.refuses(line, "image is sealed");
    }
    let mut allowed = image.command("kanjo provision member --data b --host b.example");
    assert!(allowed.output().unwrap().status.success());
}

#[test]
fn nothing_runs_beside_the_command_of_a_container() {
    for kind in ["node", "services"] {
        let image = Image::new(kind);
        // It starts its sentinel, which the seal must admit.
        let node = image.command("kanjo --json node --data c/a --confine --stop-with-stdin");
        let node = RunningProcess::start(node);
        for line in [
            MINT,
            "kanjo node --config c/a/auth/admin.key",
            "kanjo provision member --data b --host b.example --out c/a/member.json",
            "kanjo provision check-binary --api-key-file c/a/auth/admin.key",
            "kanjo-sentinel run --config c/a/sentinel/vote.key",
            "kanjo-services events secret --secret-file c/a/secret",
        ] {
            image.refuses(line, "container is sealed");
        }
        assert!(image.command("kanjo --version").output().unwrap().status.success());
        node.stop();
        assert_eq!(image.command(MINT).output().unwrap().status.success(), kind == "services");
    }
}
