//! The process of an SDK's driver, which answers one line of JSON with another.

use kanjo_harness::{WAIT_TIMEOUT, wait};
use serde_json::Value;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};

/// A driver that does not outlive this value.
pub struct Driver {
    child: Child,
    responses: Receiver<String>,
}

impl Driver {
    pub fn start(command: &mut Command) -> Self {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child =
            child.unwrap_or_else(|error| panic!("{command:?}: {error}; run `cargo xtask tools`"));
        let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        let (sender, responses) = mpsc::channel();
        std::thread::spawn(move || {
            lines.map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        Self { child, responses }
    }

    /// Returns the whole response: `{"ok": …}` or `{"error": …}`.
    pub fn try_call(&mut self, request: &Value) -> Value {
        writeln!(self.child.stdin.as_mut().expect("a pipe"), "{request}")
            .expect("the driver reads");
        let line = self.responses.recv_timeout(WAIT_TIMEOUT);
        let line = line.unwrap_or_else(|error| panic!("no response to {request}: {error}"));
        serde_json::from_str(&line).unwrap_or_else(|_| panic!("{request} gave {line}"))
    }

    /// Returns the result of a call that must succeed.
    pub fn call(&mut self, request: &Value) -> Value {
        let response = self.try_call(request);
        response.get("ok").unwrap_or_else(|| panic!("{request} gave {response}")).clone()
    }

    /// Ends the input, and asserts that nothing in the SDK keeps the process alive.
    pub fn finish(mut self) {
        drop(self.child.stdin.take());
        wait("the driver exits", || self.child.try_wait().expect("a status").is_some());
        assert!(self.child.wait().expect("a status").success(), "the driver failed at its exit");
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // Both fail only if the process has already ended.
        let _ = (self.child.kill(), self.child.wait());
    }
}
