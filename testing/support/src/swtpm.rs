//! Runs a private `swtpm` TPM simulator for a test.

use crate::free_port;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// A TPM simulator with its state in a directory; killed when dropped.
#[derive(Debug)]
pub struct Swtpm {
    child: Child,
    /// The address in the form that Kanjo's binaries accept: `swtpm:HOST:PORT:CONTROL_PORT`.
    pub address: String,
}

impl Swtpm {
    /// Starts a simulator with its state in the existing directory `state`.
    ///
    /// # Errors
    /// Fails if `swtpm` is not installed or does not start.
    pub fn start(state: &Path) -> io::Result<Self> {
        // Another process may take a port before swtpm binds it, so retry with new ports.
        for _ in 0..10 {
            if let Some(running) = Self::start_once(state)? {
                return Ok(running);
            }
        }
        Err(io::Error::other("swtpm did not start"))
    }

    fn start_once(state: &Path) -> io::Result<Option<Self>> {
        let (data, control) = (free_port(), free_port());
        let mut command = Command::new("swtpm");
        command.args(["socket", "--tpm2", "--tpmstate"]);
        command.arg(format!("dir={}", state.display()));
        command.args(["--server", &format!("type=tcp,bindaddr=127.0.0.1,port={data}")]);
        command.args(["--ctrl", &format!("type=tcp,bindaddr=127.0.0.1,port={control}")]);
        let child =
            command.stdin(Stdio::null()).stderr(Stdio::null()).spawn().map_err(|error| {
                let needed = "swtpm must be on the PATH, where `cargo xtask` puts it";
                io::Error::new(error.kind(), format!("{needed}: {error}"))
            })?;
        let mut running = Self { child, address: format!("swtpm:127.0.0.1:{data}:{control}") };
        let started = Instant::now();
        while started.elapsed() < Duration::from_secs(10) && running.child.try_wait()?.is_none() {
            // Do not probe the data port: it accepts only one connection, and the probe would take
            // it.
            if probe(control).is_ok() {
                return Ok(Some(running));
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(None)
    }
}

/// Queries the capabilities on the control port. Connecting alone is not enough, because that port
/// opens before the data port; a response arrives only once both are open.
fn probe(control: u16) -> io::Result<()> {
    const GET_CAPABILITY: u32 = 1;
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, control))?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(&GET_CAPABILITY.to_be_bytes())?;
    stream.read_exact(&mut [0; 8])
}

impl Drop for Swtpm {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
