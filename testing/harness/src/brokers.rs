//! Private RabbitMQ and Mosquitto servers with the user `relay:s3cret`. Their directory must have a
//! certificate in `auth/tls.crt` and `auth/tls.key`.

use crate::{RunningProcess, signal, wait};
use kanjo_testing::free_port;
use std::fs::{self, Permissions};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

/// The size above which both servers refuse a message.
pub const MESSAGE_BYTES_MAX: usize = 512 << 10;

fn path(dir: &Path, name: &str) -> String {
    dir.join(name).display().to_string()
}

/// Writes a private file and returns its path.
pub fn write(dir: &Path, name: &str, content: &str) -> String {
    let path = path(dir, name);
    fs::write(&path, content).expect("written");
    fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("private");
    path
}

/// A private RabbitMQ node, with its own Erlang port mapper.
pub struct Rabbit {
    server: Option<RunningProcess>,
    mapper: RunningProcess,
    mapper_port: u16,
    /// The port without TLS.
    pub port: u16,
    /// The port with TLS.
    pub tls_port: u16,
}

impl Drop for Rabbit {
    fn drop(&mut self) {
        self.server.iter_mut().chain([&mut self.mapper]).for_each(|it| it.process.kill());
    }
}

impl Default for Rabbit {
    fn default() -> Self {
        let (mapper_port, mut epmd) = (free_port(), Command::new("epmd"));
        epmd.args(["-address", "127.0.0.1", "-port", &mapper_port.to_string()]);
        Self {
            server: None,
            mapper: RunningProcess::spawn(epmd),
            mapper_port,
            port: free_port(),
            tls_port: free_port(),
        }
    }
}

impl Rabbit {
    /// Starts the server, or starts it again after it was killed.
    pub fn start(&mut self, dir: &Path) {
        let (port, tls_port, tls) = (self.port, self.tls_port, path(dir, "auth/tls"));
        let config = format!(
            "listeners.tcp.1 = 127.0.0.1:{port}\nlisteners.ssl.1 = 127.0.0.1:{tls_port}\n\
             ssl_options.certfile = {tls}.crt\nssl_options.keyfile = {tls}.key\n\
             default_user = relay\ndefault_pass = s3cret\ndisk_free_limit.absolute = 1MB\n\
             max_message_size = {MESSAGE_BYTES_MAX}\n"
        );
        let mut command = Command::new("rabbitmq-server");
        command.current_dir(path(dir, "")).envs([
            ("HOME", path(dir, "")),
            ("ERL_EPMD_PORT", self.mapper_port.to_string()),
            ("RABBITMQ_DIST_PORT", free_port().to_string()),
            ("RABBITMQ_CONFIG_FILE", write(dir, "rabbitmq.conf", &config)),
            ("RABBITMQ_CONF_ENV_FILE", write(dir, "rabbitmq-env.conf", "")),
            ("RABBITMQ_ENABLED_PLUGINS_FILE", write(dir, "plugins", "[].")),
            ("RABBITMQ_MNESIA_BASE", path(dir, "rabbitmq")),
            ("RABBITMQ_LOG_BASE", path(dir, "rabbitmq-log")),
        ]);
        let erlang = "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none -kernel inet_dist_use_interface {127,0,0,1}";
        command
            .env("RABBITMQ_NODENAME", "test@localhost")
            .env("RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", erlang);
        // The script then replaces itself with the server, which ends with its standard input.
        command.env("RABBITMQ_ALLOW_INPUT", "true");
        self.server = Some(RunningProcess::spawn(command));
        wait("RabbitMQ listens", || {
            [port, tls_port].iter().all(|it| TcpStream::connect(("127.0.0.1", *it)).is_ok())
        });
    }

    /// Sets what the user `relay` may configure, write and read, as regular expressions.
    pub fn permit(&self, dir: &Path, patterns: [&str; 3]) {
        let mut command = Command::new("rabbitmqctl");
        command.env("HOME", dir).env("ERL_EPMD_PORT", self.mapper_port.to_string());
        command.args(["--node", "test@localhost", "set_permissions", "relay"]).args(patterns);
        let output = command.output().expect("rabbitmqctl runs");
        assert!(output.status.success(), "{output:?}");
    }

    /// Sends a signal such as `-KILL` to the server.
    pub fn signal(&self, name: &str) {
        signal(name, self.server.as_ref().expect("it runs").pid());
    }
}

/// A process that ignores its standard input, and is therefore killed when it is dropped.
pub struct Daemon(pub RunningProcess);

impl Drop for Daemon {
    fn drop(&mut self) {
        self.0.process.kill();
    }
}

/// Starts a daemon.
pub fn spawn(executable: &str, args: &[&str]) -> Daemon {
    let mut command = Command::new(executable);
    command.args(args);
    Daemon(RunningProcess::spawn(command))
}

/// Starts Mosquitto with TLS, the further user `reader:other`, and an access control list.
pub fn mosquitto(dir: &Path, port: u16, acl: &str) -> Daemon {
    let passwords = write(dir, "passwords", "relay:s3cret\nreader:other\n");
    assert!(
        Command::new("mosquitto_passwd")
            .args(["-U", &passwords])
            .status()
            .expect("it runs")
            .success()
    );
    let acl = write(dir, "acl", acl);
    let tls = path(dir, "auth/tls");
    // Only root can change its user, and would then be unable to read the files.
    let config = format!(
        "user root\nlog_dest none\nset_tcp_nodelay true\npassword_file {passwords}\nacl_file {acl}\n\
         max_packet_size {MESSAGE_BYTES_MAX}\n\
         listener {port} 127.0.0.1\ncertfile {tls}.crt\nkeyfile {tls}.key\n"
    );
    let broker = spawn("mosquitto", &["-c", &write(dir, "mosquitto.conf", &config)]);
    wait("Mosquitto listens", || TcpStream::connect(("127.0.0.1", port)).is_ok());
    broker
}
