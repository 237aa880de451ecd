//! Every tool that a task or a test starts, with the versions that work and where it comes from.
//!
//! Beyond these, the tests need only Rust, a C compiler, and the programs that every Linux has:
//! bash, coreutils, findutils, grep, sed, awk, tar and util-linux. `cargo xtask e2e fresh` checks
//! that. Libraries are pinned by their own lock files.

use super::Source::{Conda, Crate, Debian, Rustup};
use super::{Tool, conda, debian};

/// The tools of the lints.
pub const LINTS: &[&Tool] = &[&RUSTFMT, &CLIPPY, &CARGO_DENY, &ACTIONLINT, &SHELLCHECK, &NODE];

/// The tools that the Rust tests start.
pub const TESTS: &[&Tool] = &[
    &CURL,
    &FAKETIME,
    &HAPROXY,
    &HELM,
    &IPROUTE,
    &JDK,
    &JQ,
    &MINISIGN,
    &MOSQUITTO,
    &NODE,
    &POSTGRESQL,
    &PROCPS,
    &PROMETHEUS,
    &PYTHON,
    &RABBITMQ,
    &SOFTHSM,
    &SWTPM,
    &XMLLINT,
    &XZ,
];

pub(super) const DEFAULTS: Tool = Tool {
    name: "",
    versions: "",
    probe: "",
    source: Rustup,
    programs: &[],
    prologue: "",
    variable: None,
    selector: None,
    finish: |_| Ok(()),
    tests: &[],
};

/// The tests that run the commands of the documentation, which use many tools.
const PAGES: &str = "sql docs::pages:: docs::released::";

pub const RUSTFMT: Tool = Tool {
    name: "rustfmt",
    versions: ">=1.9",
    probe: "rustfmt --version",
    source: Rustup,
    ..DEFAULTS
};

pub const CLIPPY: Tool = Tool {
    name: "clippy",
    versions: ">=0.1.100",
    probe: "cargo-clippy --version",
    source: Rustup,
    tests: &["xtask compile::tests::clippy_sees_every_crate"],
    ..DEFAULTS
};

pub const NEXTEST: Tool = Tool {
    name: "cargo-nextest",
    versions: "^0.9.132",
    probe: "cargo-nextest --version",
    source: Crate("0.9.132"),
    programs: &["bin/cargo-nextest"],
    ..DEFAULTS
};

pub const CARGO_DENY: Tool = Tool {
    name: "cargo-deny",
    versions: "^0.19",
    probe: "cargo-deny --version",
    source: Crate("0.19.0"),
    programs: &["bin/cargo-deny"],
    ..DEFAULTS
};

pub const ACTIONLINT: Tool = Tool {
    name: "actionlint",
    versions: "^1.7.12",
    probe: "actionlint --version",
    source: Conda(&["actionlint=1.7.12"]),
    programs: &["bin/actionlint"],
    ..DEFAULTS
};

pub const SHELLCHECK: Tool = Tool {
    name: "shellcheck",
    versions: "^0.11",
    probe: "shellcheck --version",
    source: Conda(&["shellcheck=0.11.0"]),
    programs: &["bin/shellcheck"],
    ..DEFAULTS
};

pub const MDBOOK: Tool = Tool {
    name: "mdbook",
    versions: "^0.5.2",
    probe: "mdbook --version",
    source: Conda(&["mdbook=0.5.2"]),
    programs: &["bin/mdbook"],
    ..DEFAULTS
};

pub const CHROMIUM: Tool = Tool {
    name: "chromium",
    versions: ">=130",
    probe: "chromium --version",
    source: Debian(&["chromium", "chromium-common", "fontconfig-config", "fonts-dejavu-core"]),
    programs: &["usr/lib/chromium/chromium"],
    prologue: r#"export FONTCONFIG_FILE="$prefix/fonts.conf"
        LD_LIBRARY_PATH="$LD_LIBRARY_PATH:$prefix/usr/lib/$arch-linux-gnu/pulseaudio""#,
    selector: Some("CHROMIUM"),
    finish: debian::configure_fonts,
    ..DEFAULTS
};

pub const CURL: Tool = Tool {
    name: "curl",
    versions: ">=7.88",
    probe: "curl --version",
    source: Conda(&["curl=8.23.0"]),
    programs: &["bin/curl"],
    tests: &[
        PAGES,
        "apps openapi:: wallets::the_",
        "cli recovery:: recovery_runbooks:: security:: upgrade:: web::",
        "node passkeys::",
    ],
    ..DEFAULTS
};

const FAKETIME: Tool = Tool {
    name: "faketime",
    versions: "^0.9.7",
    probe: "faketime --version",
    source: Conda(&["libfaketime=0.9.8"]),
    programs: &["bin/faketime"],
    tests: &[
        "apps retirement::",
        "cli clock::",
        "compatibility services::manager::the_manager_keeps_its_daily services::sql::a_sql_role_keeps_its_daily services::tls::",
    ],
    ..DEFAULTS
};

const HAPROXY: Tool = Tool {
    name: "haproxy",
    versions: ">=2.6",
    probe: "haproxy -v",
    source: Debian(&["haproxy"]),
    programs: &["usr/sbin/haproxy"],
    tests: &["node passkeys::"],
    ..DEFAULTS
};

pub const HELM: Tool = Tool {
    name: "helm",
    versions: "^4",
    probe: "helm version --short",
    source: Conda(&["kubernetes-helm=4.2.0"]),
    programs: &["bin/helm"],
    tests: &["cli deploy::chart::"],
    ..DEFAULTS
};

pub const IPROUTE: Tool = Tool {
    name: "iproute2",
    versions: ">=5.15",
    probe: "ip -V",
    source: Debian(&["iproute2"]),
    programs: &["bin/ip"],
    ..DEFAULTS
};

pub const JDK: Tool = Tool {
    name: "jdk",
    versions: "^25",
    probe: "javac --version",
    source: Conda(&["openjdk=25.0.2", "maven=3.9.16"]),
    programs: &["bin/java", "bin/javac", "bin/mvn"],
    prologue: r#"export JAVA_HOME="$prefix/lib/jvm""#,
    finish: conda::trust_machine_authorities,
    tests: &["apps java:: retirement:: zones::", "sql clients::"],
    ..DEFAULTS
};

const JQ: Tool = Tool {
    name: "jq",
    versions: "^1.6",
    probe: "jq --version",
    source: Conda(&["jq=1.8.1"]),
    programs: &["bin/jq"],
    tests: &[PAGES, "apps openapi:: wallets::the_"],
    ..DEFAULTS
};

const MINISIGN: Tool = Tool {
    name: "minisign",
    versions: ">=0.11",
    probe: "minisign -v",
    source: Debian(&["minisign"]),
    programs: &["usr/bin/minisign"],
    tests: &["cli upgrade::"],
    ..DEFAULTS
};

const MOSQUITTO: Tool = Tool {
    name: "mosquitto",
    versions: "^2.0.11",
    probe: "mosquitto -h",
    source: Conda(&["mosquitto=2.0.20"]),
    programs: &[
        "sbin/mosquitto",
        "bin/mosquitto_passwd",
        "bin/mosquitto_pub",
        "bin/mosquitto_rr",
        "bin/mosquitto_sub",
    ],
    tests: &[
        "sql docs::pages::operating_message_queue docs::released::operating_message_queue",
        "cli message_queue::",
        "events mqtt::",
    ],
    ..DEFAULTS
};

pub const NODE: Tool = Tool {
    name: "node",
    versions: ">=26",
    probe: "node --version",
    source: Conda(&["nodejs=26.10.0"]),
    programs: &["bin/node", "bin/npm", "bin/npx"],
    tests: &[
        PAGES,
        "apps contracts:: retirement:: typescript:: zones::",
        "compatibility services::bridge::",
        "kanjo_lab bridge::",
        "sql clients::",
    ],
    ..DEFAULTS
};

/// The oracle of the differential tests. Release 15.18 overflows in `right('abc', -2147483648)`.
pub(super) const POSTGRESQL: Tool = Tool {
    name: "postgresql",
    versions: "^15.20",
    probe: "postgres --version",
    source: Debian(&["postgresql-15", "postgresql-client-15", "libpq5"]),
    programs: &[
        "usr/lib/postgresql/15/bin/initdb",
        "usr/lib/postgresql/15/bin/pg_dump",
        "usr/lib/postgresql/15/bin/pg_isready",
        "usr/lib/postgresql/15/bin/pg_restore",
        "usr/lib/postgresql/15/bin/pgbench",
        "usr/lib/postgresql/15/bin/postgres",
        "usr/lib/postgresql/15/bin/psql",
    ],
    tests: &[
        PAGES,
        "cli upgrade::",
        "sql_server differential:: journal::mirrored:: locks::scenarios:: mirror:: retirement::",
        "sql clients:: mirror:: process:: sql:: sql_access::",
    ],
    ..DEFAULTS
};

pub const PROCPS: Tool = Tool {
    name: "procps",
    versions: ">=3.3",
    probe: "pgrep --version",
    source: Debian(&["procps"]),
    programs: &["bin/kill", "bin/ps", "usr/bin/pgrep", "usr/bin/pkill"],
    tests: &["apps", "cli", "events", "relay", "sentinel", "sql", "sql_server"],
    ..DEFAULTS
};

const PROMETHEUS: Tool = Tool {
    name: "prometheus",
    versions: "^2.42",
    probe: "promtool --version",
    source: Debian(&["prometheus"]),
    programs: &["usr/bin/prometheus", "usr/bin/promtool"],
    tests: &["cli deploy::prometheus::"],
    ..DEFAULTS
};

pub const PYTHON: Tool = Tool {
    name: "python",
    versions: "~3.15",
    probe: "python3 --version",
    source: Conda(&["python=3.15.1", "pip=26.2.1"]),
    programs: &["bin/python3"],
    tests: &[
        PAGES,
        "apps openapi:: python:: retirement:: wallets::the_ zones::",
        "bank_files",
        "cli bank:: bank_interbank:: monitoring::",
        "sql clients::",
    ],
    ..DEFAULTS
};

const RABBITMQ: Tool = Tool {
    name: "rabbitmq",
    versions: "^3.10",
    probe: "rabbitmqctl version",
    source: Conda(&["rabbitmq-server=3.13.7"]),
    programs: &["bin/epmd", "lib/rabbitmq/sbin/rabbitmq-server", "lib/rabbitmq/sbin/rabbitmqctl"],
    prologue: r#"PATH="$prefix/bin:$PATH""#,
    tests: &["cli message_queue::", "events amqp::"],
    ..DEFAULTS
};

const SOFTHSM: Tool = Tool {
    name: "softhsm",
    versions: "^2.6",
    probe: "softhsm2-util --version",
    source: Debian(&["softhsm2", "libsofthsm2"]),
    programs: &["usr/bin/softhsm2-util"],
    prologue: r#"set -- --module "$prefix/usr/lib/softhsm/libsofthsm2.so" "$@""#,
    variable: Some(("KANJO_SOFTHSM_MODULE", "usr/lib/softhsm/libsofthsm2.so")),
    tests: &[
        "sql docs::pages::operating_wallets_manager docs::released::operating_wallets_manager",
        "apps wallets::processes::a_key_in_a_token wallets::rotation::",
        "sql sql_access::",
    ],
    ..DEFAULTS
};

const SWTPM: Tool = Tool {
    name: "swtpm",
    versions: ">=0.7",
    probe: "swtpm --version",
    source: Debian(&["swtpm"]),
    programs: &["usr/bin/swtpm"],
    prologue: r#"LD_LIBRARY_PATH="$LD_LIBRARY_PATH:$prefix/usr/lib/$arch-linux-gnu/swtpm""#,
    tests: &["cli attestor::", "sentinel tpm::"],
    ..DEFAULTS
};

const XMLLINT: Tool = Tool {
    name: "xmllint",
    versions: "^2.9",
    probe: "xml2-config --version",
    source: Conda(&["libxml2=2.15.1", "libxml2-devel=2.15.1"]),
    programs: &["bin/xml2-config", "bin/xmllint"],
    tests: &["bank_files", "cli bank:: bank_interbank::"],
    ..DEFAULTS
};

const XZ: Tool = Tool {
    name: "xz",
    versions: "^5.2",
    probe: "xz --version",
    source: Conda(&["xz=5.8.3"]),
    programs: &["bin/xz"],
    tests: &["compatibility"],
    ..DEFAULTS
};

/// The installer of conda packages on a machine without micromamba.
pub(super) const RATTLER: &str = "py-rattler==0.30.0";

/// The Python that installs and runs [`RATTLER`].
pub(super) const BOOTSTRAP_PYTHON: Tool = Tool {
    name: "pip",
    versions: ">=22",
    probe: "python3 -m pip --version",
    source: Debian(&[
        "python3-minimal",
        // An apt pattern for the installed parts, which apt would not download as dependencies.
        r#"?installed?name("^(lib)?python3.*-(minimal|stdlib)$")"#,
        "python3-pip",
    ]),
    programs: &["usr/bin/python3"],
    ..DEFAULTS
};

// The tools of the slow suites and of `cargo xtask dist`.

/// Python with dlib and its published face models, for `examples/face`.
pub const FACE_PYTHON: Tool = Tool {
    name: "face-python",
    versions: "^3",
    probe: "face-python --version",
    source: Conda(&["dlib=20.0.1", "face_recognition_models=0.3.0", "numpy=2", "pillow=12"]),
    programs: &["bin/face-python"],
    finish: |prefix| Ok(std::os::unix::fs::symlink("python3", prefix.join("bin/face-python"))?),
    ..DEFAULTS
};

pub const GO: Tool = Tool {
    name: "go",
    versions: "^1.27",
    probe: "go version",
    source: Conda(&["go-nocgo=1.27"]),
    programs: &["bin/go"],
    prologue: r#"export CGO_ENABLED=0 GOROOT="$prefix/go""#,
    ..DEFAULTS
};

/// The mirror is also tested with the newest major version.
pub const NEWEST_POSTGRESQL: Tool = Tool {
    name: "postgresql-18",
    versions: "^18",
    probe: "pg_config --version",
    source: Conda(&["postgresql=18.6"]),
    programs: &["bin/pg_config"],
    variable: Some(("KANJO_NEWEST_POSTGRES", "bin")),
    ..DEFAULTS
};

pub const SEAWEEDFS: Tool = Tool {
    name: "seaweedfs",
    versions: "^4",
    probe: "weed version",
    source: Conda(&["seaweedfs=4.18"]),
    programs: &["bin/weed"],
    ..DEFAULTS
};

pub const SYFT: Tool = Tool {
    name: "syft",
    versions: "^1.44",
    probe: "syft --version",
    source: Conda(&["syft=1.44.0"]),
    programs: &["bin/syft"],
    ..DEFAULTS
};

pub const UMOCI: Tool = Tool {
    name: "umoci",
    versions: ">=0.4.7",
    probe: "umoci --version",
    source: Debian(&["umoci"]),
    programs: &["usr/bin/umoci"],
    ..DEFAULTS
};

/// This package reports its version as `dev`. So the probe prints the version of Docker's plugin
/// protocol, which Compose has had since version 2.
pub const COMPOSE: Tool = Tool {
    name: "docker-compose",
    versions: "^0.1",
    probe: "docker-compose docker-cli-plugin-metadata",
    source: Conda(&["docker-compose=5.5.1"]),
    programs: &["bin/docker-compose"],
    ..DEFAULTS
};

pub const KUBERNETES: Tool = Tool {
    name: "kubernetes",
    versions: "~1.34",
    probe: "kubelet --version",
    source: Conda(&[
        "coredns=1.8",
        "kubernetes-client=1.34",
        "kubernetes-node=1.34",
        "kubernetes-server=1.34",
    ]),
    programs: &[
        "bin/coredns",
        "bin/kube-apiserver",
        "bin/kube-controller-manager",
        "bin/kube-proxy",
        "bin/kube-scheduler",
        "bin/kubeadm",
        "bin/kubectl",
        "bin/kubelet",
    ],
    ..DEFAULTS
};

pub const DEBOOTSTRAP: Tool = Tool {
    name: "debootstrap",
    versions: "^1.0.128",
    probe: "debootstrap --version",
    source: Debian(&["debootstrap", "wget"]),
    programs: &["usr/sbin/debootstrap"],
    prologue: r#"export DEBOOTSTRAP_DIR="$prefix/usr/share/debootstrap" PATH="$PATH:$prefix/usr/bin""#,
    ..DEFAULTS
};

/// The Debian packages that slow suites [install in the system](super::install_in_system).
pub mod system {
    /// What containers and emulated machines take from this machine's `/usr`.
    pub const GUEST: &[&str] = &[
        "curl (>= 7.88)",
        "iproute2 (>= 6.1)",
        "iptables (>= 1.8)",
        "jq (>= 1.6)",
        "minisign (>= 0.11)",
        "postgresql-15 (>= 15)",
        "procps (>= 2:4)",
        "runc (>= 1.1)",
        "umoci (>= 0.4.7)",
        "xz-utils (>= 5.4)",
    ];
    pub const DEPLOY: &[&str] = &["podman (>= 4.3)", "systemd (>= 252)"];
    pub const COMPOSE: &[&str] =
        &["aardvark-dns (>= 1.4)", "netavark (>= 1.4)", "podman (>= 4.3)", "prometheus (>= 2.42)"];
    pub const KUBERNETES: &[&str] = &[
        "containerd (>= 1.6)",
        "containernetworking-plugins (>= 1.1)",
        "etcd-server (>= 3.4)",
        "mosquitto (>= 2.0)",
        "mosquitto-clients (>= 2.0)",
        "openssl (>= 3.0)",
        "prometheus (>= 2.42)",
    ];
    pub const SECURITY_MODULES: &[&str] = &[
        "e2fsprogs (>= 1.47)",
        "policycoreutils (>= 3.4)",
        "qemu-system-x86 (>= 1:7.2)",
        "systemd (>= 252)",
    ];
    pub const RAILS: &[&str] =
        &["ruby-activerecord (>= 2:6.1)", "ruby-pg (>= 1.4)", "ruby-railties (>= 2:6.1)"];
}
