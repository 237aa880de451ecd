//! The guide to zones, in each SDK's language, against `kanjo zone dev`.

use crate::{java, openapi, python, typescript};
use kanjo_apps::{DevLedger, checkout, code_blocks, get};
use kanjo_harness::{RunningProcess, program};
use std::process::Command;

type Runner = fn(&DevLedger, &str) -> String;

#[test]
fn each_program_of_the_guide_pays_and_connects_a_new_zone() {
    let guide = std::fs::read_to_string(checkout("docs/guides/zone-sdks.md")).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(program());
    command.args(["--json", "zone", "dev", "--relayers", "1", "--stop-with-stdin"]);
    command.current_dir(directory.path());
    let network = RunningProcess::start(command);
    let api = |zone: &str| network.announcement["zones"][zone]["api"].as_str().unwrap();

    let runners: [(&str, Runner); 3] =
        [("ts", typescript::run), ("python", python::run), ("java", java::run)];
    for (language, run) in runners {
        let own = DevLedger::start(&["--no-wallets"]);
        let code = code_blocks(&guide, language)
            .replace("http://127.0.0.1:8480", api("financial"))
            .replace("http://127.0.0.1:8481", api("retail"))
            .replace("http://127.0.0.1:8400", &own.api)
            .replace("kanjo-zones", &directory.path().join("kanjo-zones").to_string_lossy())
            .replace("my-zone", language);
        assert_eq!(run(&own, &code), code_blocks(&guide, "text"), "{language}");

        // Each side must trust the membership that the other's first header commits to.
        let sides = [(api("financial"), language, &*own.api), (&own.api, "bank", api("financial"))];
        for (host, name, peer) in sides {
            let zone = get(&format!("{host}/v1/zones/{name}")).unwrap();
            let header = &get(&format!("{peer}/v1/blocks/0")).unwrap()["header"];
            assert_eq!(zone["trust"]["membership"], header["membership_hash"], "{language}");
            assert_eq!(zone["peer"], header["chain"]);
            assert_eq!(zone["tokens"][0]["origin"], 1, "{zone}");
        }
    }
    ["financial", "retail"].map(api).into_iter().for_each(openapi::check_zone_responses);
    network.stop();
}
