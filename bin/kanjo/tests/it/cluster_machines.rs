//! Follows `docs/operating/machines.md` on network namespaces, each with its own host name and home
//! directory. Only `scp` is replaced, by a copy between those directories.

use kanjo_harness::{RunningProcess, binaries, is_alive, signal, wait};
use kanjo_testing::netns::Namespace;
use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

const GUIDE: &str = include_str!("../../../../docs/operating/machines.md");

/// Turns `HOST.example:PATH` into the path below that machine's home directory.
const SCP: &str =
    r#"scp() { cp $(echo "$@" | sed -E "s#([a-z]+)\.example:#$HOME/../home-\1/#g"); }"#;

/// A command of the guide: its machine, its text and the output shown.
struct Step {
    machine: &'static str,
    command: String,
    shown: Vec<&'static str>,
}

fn steps() -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    let blocks = GUIDE.split("```console\n").skip(1).map(|it| it.split("```").next().unwrap());
    for line in blocks.flat_map(str::lines) {
        match (line.split_once("$ "), steps.last_mut()) {
            (Some((machine, command)), _) => {
                steps.push(Step { machine, command: command.to_owned(), shown: Vec::new() });
            }
            (None, Some(step)) if step.command.ends_with('\\') => step.command.extend(["\n", line]),
            (None, step) => step.unwrap().shown.push(line.trim_end_matches('…')),
        }
    }
    steps
}

struct Machine {
    namespace: Namespace,
    /// The last byte of its address.
    host: usize,
    exports: String,
}

struct Network {
    nodes: BTreeMap<&'static str, RunningProcess>,
    machines: BTreeMap<&'static str, Machine>,
    _switch: Namespace,
    root: tempfile::TempDir,
}

impl Network {
    fn new() -> Self {
        let (root, switch) = (tempfile::tempdir().unwrap(), Namespace::unprivileged().unwrap());
        switch.run("ip link add br0 type bridge; ip link set br0 up").unwrap();
        let hosts = root.path().join("hosts");
        fs::write(&hosts, "").unwrap();
        let mut machines = BTreeMap::new();
        for (host, name) in (1..).zip(["admin", "a", "b", "c", "d"]) {
            fs::create_dir(root.path().join(format!("home-{name}"))).unwrap();
            let namespace = switch.sibling().unwrap();
            let cable =
                format!("ip link add p{host} type veth peer name eth0 netns {}", namespace.id());
            switch.run(&format!("{cable}; ip link set p{host} master br0 up")).unwrap();
            let setup = format!("mount --bind {} /etc/hosts; ip link set eth0 up", hosts.display());
            namespace.run(&setup).unwrap();
            machines.insert(name, Machine { namespace, host, exports: String::new() });
        }
        let mut network = Self { nodes: BTreeMap::new(), machines, _switch: switch, root };
        for (name, host) in ["admin", "a", "b", "c", "d"].into_iter().zip(1..) {
            network.assign_address(name, host);
        }
        network
    }

    fn assign_address(&mut self, name: &str, host: usize) {
        let machine = self.machines.get_mut(name).unwrap();
        machine.host = host;
        let script = format!("ip addr flush dev eth0; ip addr add 10.44.0.{host}/24 dev eth0");
        machine.namespace.run(&script).unwrap();
        let lines =
            self.machines.iter().map(|(name, it)| format!("10.44.0.{} {name}.example\n", it.host));
        fs::write(self.root.path().join("hosts"), lines.collect::<String>()).unwrap();
    }

    fn shell(&self, name: &str, script: &str) -> Command {
        let Machine { namespace, exports, .. } = &self.machines[name];
        let (binaries, path) =
            (binaries().kanjo.with_file_name(""), std::env::var("PATH").unwrap());
        let mut command = namespace.command("bash");
        command.args(["-ec", &format!("{SCP}\ncd\n{exports}{script}")]).env_clear();
        command.env("PATH", format!("{}:{path}", binaries.display()));
        command.env("HOME", self.root.path().join(format!("home-{name}")));
        command
    }

    /// Returns the output of a script, or `None` if it fails.
    fn run(&self, name: &str, script: &str) -> Option<String> {
        let output = self.shell(name, script).output().unwrap();
        let [out, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
        println!("{name}$ {script}\n{out}{errors}");
        output.status.success().then(|| out.into_owned())
    }

    fn serve(&mut self, name: &'static str, command: &str) {
        let node = RunningProcess::spawn(self.shell(name, &format!("exec {command}")));
        node.lines_until("Ctrl-C stops it");
        self.nodes.insert(name, node);
    }

    /// Performs a step and returns its output.
    fn follow(&mut self, Step { machine, command, shown }: &Step) -> String {
        let mut output = String::new();
        if command.starts_with("export ") {
            self.machines.get_mut(machine).unwrap().exports += &format!("{command}\n");
        } else if command.starts_with("kanjo node --data") {
            self.serve(machine, command);
        } else {
            let may_repeat = command.ends_with("status") || command.ends_with("compare");
            let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
            wait(command, || {
                let result = self.run(machine, command);
                let result =
                    result.filter(|it| shown.iter().all(|s| words(it).contains(&words(s))));
                assert!(result.is_some() || may_repeat, "{command} does not work as shown");
                result.map(|text| output = text).is_some()
            });
        }
        output
    }

    /// Hands over a node's process, with the process id of its sentinel.
    fn take(&mut self, name: &str) -> (RunningProcess, u64) {
        let node = self.nodes.remove(name).unwrap();
        let child = Command::new("pgrep").args(["-P", &node.pid().to_string()]).output().unwrap();
        let sentinel = String::from_utf8(child.stdout).unwrap().trim().parse().unwrap();
        assert!(is_alive(sentinel));
        (node, sentinel)
    }
}

#[test]
#[ignore = "slow: cargo xtask e2e cluster"]
fn the_guide_and_all_printed_commands_work_on_separate_machines() {
    let (mut network, steps) = (Network::new(), steps());
    let mut printed = 0;
    for step in &steps {
        let output = network.follow(step);
        if step.command.contains("cluster init") || step.command.contains("node join") {
            for line in output.lines().map(str::trim) {
                if line.starts_with("kanjo") || line.starts_with("export ") {
                    assert!(steps.iter().any(|it| it.command == line), "never run: {line}");
                    printed += 1;
                }
            }
            let absolute =
                format!("grep -rI {} . && exit 1 || [ $? = 1 ]", network.root.path().display());
            assert!(network.run(step.machine, &absolute).is_some(), "a path was recorded");
        }
    }
    assert_eq!(printed, 8);

    // Like a pod, c returns with another address and path. Without d, the quorum needs it.
    let (node, sentinel) = network.take("c");
    node.terminate();
    assert!(!is_alive(sentinel), "a node stops its sentinel");
    network.assign_address("c", 33);
    network.run("c", "mv c moved && rm moved/kanjo.toml").unwrap();
    network.serve("c", "env KANJO_NODE_DATA=moved kanjo node");
    let (node, sentinel) = network.take("d");
    node.kill();
    wait("the sentinel of a killed node exits", || !is_alive(sentinel));
    wait("a payment succeeds", || {
        network.run("admin", "kanjo pay operator alice 1 --token VSM").is_some()
    });

    let (mut node, sentinel) = network.take("c");
    signal("-KILL", sentinel);
    assert!(!node.wait_for_exit(), "a node fails with its sentinel");

    // Neither a lost quorum nor a lost directory keeps a node or its sentinel from stopping.
    network.run("a", "mv a gone && rm gone/sentinel/node.sock").unwrap();
    let (mut node, sentinel) = network.take("a");
    signal("-TERM", sentinel);
    wait("the sentinel exits", || !is_alive(sentinel));
    node.wait_for_exit();
    network.take("b").0.kill();
}
