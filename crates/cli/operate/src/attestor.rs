//! Attestor options, shared by the commands that create a node and its sentinel.
//!
//! A value prefixed with `NAME=` applies to the node with that name. A value without a prefix
//! applies to all nodes.

use clap::Args;
use kanjo_cli_kit::error::{CliError, CliResult};
use kanjo_integrity::attestor::{AttestorKind, tpm2};
use kanjo_integrity::directory::{AttestorSettings, Settings};
use kanjo_integrity::tpm::Address;
use kanjo_integrity::tpm::quote::parse_registers;

/// Default TPM address: the Linux kernel's resource manager device.
const DEVICE: &str = "device:/dev/tpmrm0";

/// Options that select and configure attestors.
#[derive(Debug, Clone, Args)]
pub struct AttestorArgs {
    /// Attestor of the sentinel: software (no protection against the machine's owner) or tpm2.
    /// Repeat with a NAME= prefix to set it per node. [default: software]
    #[arg(long = "attestor", value_name = "[NAME=]KIND")]
    kinds: Vec<String>,
    /// TPM address for tpm2 nodes: device:PATH, swtpm:HOST:PORT or swtpm:HOST:PORT:CONTROL_PORT.
    /// Run the command on the node's own machine. [default: device:/dev/tpmrm0]
    #[arg(long = "tpm", value_name = "[NAME=]ADDRESS")]
    tpms: Vec<String>,
    /// TPM registers (PCRs) to quote. The ledger records their current values as the expected ones.
    #[arg(long, value_name = "LIST", default_value = "0,2,4,7")]
    pcrs: String,
    /// NV index of the TPM counter. Each additional node created by this command uses the next
    /// index.
    #[arg(long, value_name = "NUMBER", default_value_t = tpm2::COUNTER_INDEX)]
    counter_index: u32,
}

/// The attestor of one new node.
#[derive(Debug, Clone)]
pub struct AttestorChoice {
    /// TPM address, NV counter index and PCR bitmask, or `None` for the software attestor.
    tpm: Option<(String, u32, u32)>,
}

impl AttestorChoice {
    /// The software attestor, which keeps its files in the sentinel's directory.
    pub const SOFTWARE: Self = Self { tpm: None };

    /// Returns the sentinel's settings. They hold no absolute path, so its directory can move.
    pub fn settings(&self) -> Settings {
        let (attestor, kind) = match &self.tpm {
            None => (AttestorSettings::Software { dir: "attestor".into() }, AttestorKind::Software),
            Some((tpm, counter_index, registers)) => {
                let (tpm, counter_index, registers) = (tpm.clone(), *counter_index, *registers);
                (AttestorSettings::Tpm2 { tpm, counter_index, registers }, AttestorKind::Tpm2)
            }
        };
        Settings { attestor, counter_sync_heights: kind.default_epoch_heights() }
    }
}

/// Returns the last value prefixed with `name=`, or else the last value without a prefix.
fn value_for<'a>(values: &'a [String], name: &str) -> Option<&'a str> {
    let own = |value: &'a String| value.strip_prefix(name)?.strip_prefix('=');
    let for_all = |value: &&String| !value.contains('=');
    let last = values.iter().filter_map(own).next_back();
    last.or_else(|| values.iter().rfind(for_all).map(String::as_str))
}

impl AttestorArgs {
    /// Returns the attestor of each node in `names`, in order. Unknown node names and malformed
    /// values are usage errors.
    pub fn choices(&self, names: &[&str]) -> CliResult<Vec<AttestorChoice>> {
        for value in self.kinds.iter().chain(&self.tpms) {
            if let Some((name, _)) = value.split_once('=')
                && !names.contains(&name)
            {
                return Err(CliError::usage(format!("'{value}': there is no node named '{name}'")));
            }
        }
        (0u32..).zip(names).map(|(index_offset, name)| self.choice(name, index_offset)).collect()
    }

    fn choice(&self, name: &str, index_offset: u32) -> CliResult<AttestorChoice> {
        match value_for(&self.kinds, name) {
            None | Some("software") => Ok(AttestorChoice::SOFTWARE),
            Some("tpm2") => {
                let usage =
                    |error: kanjo_integrity::tpm::TpmError| CliError::usage(error.to_string());
                let tpm = value_for(&self.tpms, name).unwrap_or(DEVICE).to_owned();
                tpm.parse::<Address>().map_err(usage)?;
                let registers = parse_registers(&self.pcrs).map_err(usage)?;
                let index = self.counter_index.saturating_add(index_offset);
                Ok(AttestorChoice { tpm: Some((tpm, index, registers)) })
            }
            Some(other) => {
                Err(CliError::usage(format!("unknown attestor '{other}'; use software or tpm2")))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(kinds: &[&str], tpms: &[&str]) -> AttestorArgs {
        let owned = |list: &[&str]| list.iter().map(|one| (*one).to_owned()).collect();
        AttestorArgs {
            kinds: owned(kinds),
            tpms: owned(tpms),
            pcrs: "0,7".to_owned(),
            counter_index: 10,
        }
    }

    #[test]
    fn named_value_overrides_the_default() {
        let args = args(&["tpm2", "b=software"], &["device:/dev/one", "c=swtpm:127.0.0.1:1"]);
        let choices = args.choices(&["a", "b", "c"]).expect("understood");
        let tpms: Vec<_> = choices.into_iter().map(|choice| choice.tpm).collect();
        let tpm = |address: &str, index| Some((address.to_owned(), index, 0x81));
        assert_eq!(tpms, [tpm("device:/dev/one", 10), None, tpm("swtpm:127.0.0.1:1", 12)]);
    }

    #[test]
    fn invalid_options_are_rejected() {
        let wrong: [(&[&str], &[&str]); 4] = [
            (&["tpm3"], &[]),
            (&["x=tpm2"], &[]),
            (&["tpm2"], &["usb:1"]),
            (&[], &["x=device:/d"]),
        ];
        for (kinds, tpms) in wrong {
            assert!(args(kinds, tpms).choices(&["a"]).is_err(), "{kinds:?} {tpms:?}");
        }
    }
}
