//! Serving the web application from nodes and gateways, and the sample economy that it shows.

use kanjo_client::{Client, Page};
use kanjo_harness::{RunningProcess, wait};
use std::fs;
use std::path::Path;
use std::process::Command;

fn kanjo(directory: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(kanjo_testing::binaries::kanjo());
    command.arg("--json").args(args).current_dir(directory).env_remove("KANJO_WEB");
    command
}

fn dev(directory: &Path, args: &[&str]) -> (RunningProcess, String) {
    let common = ["dev", "--no-sql", "--no-wallets", "--listen", "127.0.0.1:0"];
    let process = RunningProcess::start(kanjo(directory, &[&common, args].concat()));
    let api = process.announcement["api"].as_str().unwrap().to_owned();
    (process, api)
}

/// Returns the status line, headers and body of a response.
fn fetch(api: &str, path: &str, headers: &[&str]) -> String {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--include", "--path-as-is", &format!("{api}{path}")]);
    let output = curl.args(headers.iter().flat_map(|header| ["--header", header])).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

#[test]
fn nodes_and_gateways_serve_only_the_files_of_the_application() {
    let directory = tempfile::tempdir().unwrap();
    let (at, site) = (directory.path(), directory.path().join("site"));
    fs::create_dir_all(site.join("assets")).unwrap();
    for name in ["index.html", "assets/a.js", "assets/a.js.gz", "key.json", "../outside.js"] {
        fs::write(site.join(name), format!("contents of {name}")).unwrap();
    }
    let (_node, node) = dev(at, &["--web", "site"]);
    let gateway = ["gateway", "--nodes", &node, "--listen", "127.0.0.1:0", "--web", "site"];
    let gateway = RunningProcess::start(kanjo(at, &gateway));
    for api in [&node, gateway.announcement["api"].as_str().unwrap()] {
        let page = fetch(api, "/", &["Sec-Fetch-Site: cross-site"]);
        assert!(page.ends_with("contents of index.html"), "{page}");
        assert!(page.contains("content-security-policy: default-src 'none'; script-src 'self';"));
        assert!(page.contains("cache-control: no-cache"), "{page}");
        let plain = fetch(api, "/assets/a.js", &["Accept-Encoding: gzip;q=0"]);
        assert!(plain.ends_with("a.js") && plain.contains("immutable"), "{plain}");
        let compressed = fetch(api, "/assets/a.js", &["Accept-Encoding: br, gzip"]);
        assert!(compressed.ends_with("a.js.gz") && compressed.contains("content-encoding: gzip"));
        for path in ["/key.json", "/../outside.js", "/..%2Foutside.js", "/assets/", "/assets/b.js"]
        {
            assert!(fetch(api, path, &[]).starts_with("HTTP/1.1 404"), "{path}");
        }
        assert!(!fetch(api, "/", &["Host: attacker.example"]).contains("index.html"));
    }
    let refused = kanjo(at, &["dev", "--data", "other", "--web", "kanjo-dev"]).output().unwrap();
    assert!(!refused.status.success() && !at.join("other").exists());
}

#[test]
fn a_server_without_the_application_says_how_to_get_it() {
    let config = kanjo_gateway::Config::new(vec!["http://127.0.0.1:1".to_owned()]);
    let config = kanjo_gateway::Config { listen: "127.0.0.1:0".parse().unwrap(), ..config };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let gateway = runtime.block_on(kanjo_gateway::start(config)).unwrap();
    let page = fetch(&gateway.url(), "/", &[]);
    assert!(page.starts_with("HTTP/1.1 200") && page.contains("--web DIR"), "{page}");
}

#[test]
fn the_sample_keeps_paying_after_a_restart_and_verifies() {
    let directory = tempfile::tempdir().unwrap();
    let at = directory.path();
    for _ in 0..2 {
        let (node, api) = dev(at, &["--sample"]);
        let client = Client::new(&api).unwrap();
        assert_eq!(client.tokens().unwrap().len(), 4);
        let start = client.status().unwrap().height;
        wait("the sample pays fees", || {
            let blocks = client.blocks(Page::default()).unwrap().blocks;
            blocks.iter().any(|block| block.height > start + 1 && !block.fees.is_empty())
        });
        let pay = ["--home", "kanjo-dev/home", "--node", &api, "pay", "aiko", "taro", "5"];
        let paid = kanjo(at, &pay).args(["--token", "EJPY"]).output().unwrap();
        assert!(String::from_utf8_lossy(&paid.stdout).contains("wallet_unavailable"), "{paid:?}");
        node.terminate();
    }
    assert!(kanjo(at, &["verify", "--data", "kanjo-dev"]).output().unwrap().status.success());
}
