//! The TPM client: startup, attestation key, PCRs, quotes and the NV counter.

use super::command;
use super::quote::{AttestationKey, PCR_COUNT, Pcrs, Quote};
use super::transport::{Address, Transport};
use super::wire::{Reader, response};
use super::{TpmError, wire};
use kanjo_runtime::backoff::Backoff;
use kanjo_types::Hash;
use std::thread::sleep;
use std::time::{Duration, Instant};

const RC_INITIALIZED: u32 = 0x100;
const RC_FAILURE: u32 = 0x101;
/// TPM_RC_HANDLE for the first handle: the NV index does not exist.
const RC_NO_INDEX: u32 = 0x18b;
/// TPM_RC_NV_UNINITIALIZED: the counter has never been incremented.
const RC_NV_UNINITIALIZED: u32 = 0x14a;
/// Codes with which a TPM asks for a retry: TPM_RC_YIELDED, TPM_RC_TESTING, TPM_RC_RETRY,
/// TPM_RC_NV_RATE and TPM_RC_NV_UNAVAILABLE.
const RC_RETRYABLE: [u32; 5] = [0x908, 0x90a, 0x922, 0x920, 0x923];
/// How long a busy TPM is waited for. One that protects its flash can refuse writes for minutes.
const BUSY_TIME_MAX: Duration = Duration::from_secs(900);
const BUSY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// A connection to a started TPM.
pub struct Tpm {
    transport: Box<dyn Transport>,
    /// Set after an I/O error. A response may still be in flight and could be mistaken for that of
    /// a later command.
    broken: bool,
}

impl Tpm {
    /// Connects to a TPM and starts it if necessary.
    ///
    /// # Errors
    /// Fails if the TPM is unreachable or does not start.
    pub fn open(address: &Address) -> Result<Self, TpmError> {
        Self::start(address.connect()?)
    }

    /// Starts the TPM behind `transport` if necessary.
    ///
    /// # Errors
    /// Fails if the TPM does not start.
    pub fn start(transport: Box<dyn Transport>) -> Result<Self, TpmError> {
        let mut tpm = Self { transport, broken: false };
        let mut code = tpm.startup()?;
        if code == RC_FAILURE && tpm.transport.power_on()? {
            code = tpm.startup()?;
        }
        if code != 0 && code != RC_INITIALIZED {
            return Err(TpmError::Refused { command: "Startup", code });
        }
        if code == 0 {
            tpm.call("SelfTest", &command::self_test())?;
        }
        Ok(tpm)
    }

    fn startup(&mut self) -> Result<u32, TpmError> {
        let answer = self.transact(&command::startup())?;
        Ok(response(&answer, false)?.code)
    }

    fn transact(&mut self, command: &[u8]) -> Result<Vec<u8>, TpmError> {
        if self.broken {
            return Err(TpmError::Io(std::io::ErrorKind::NotConnected.into()));
        }
        let answer = self.transport.transact(command);
        self.broken = answer.is_err();
        answer
    }

    /// Sends a command, retrying while the TPM is busy. Returns the created handle, if any, and the
    /// response parameters.
    fn send(
        &mut self,
        name: &'static str,
        command: &[u8],
        makes_handle: bool,
    ) -> Result<(Option<u32>, Vec<u8>), TpmError> {
        let (start, mut backoff) = (Instant::now(), BUSY_BACKOFF);
        while start.elapsed() < BUSY_TIME_MAX {
            let answer = self.transact(command)?;
            let wire::Response { code, handle, parameters } = response(&answer, makes_handle)?;
            if code == 0 {
                return Ok((handle, parameters.to_vec()));
            }
            if !RC_RETRYABLE.contains(&code) {
                return Err(TpmError::Refused { command: name, code });
            }
            sleep(backoff.next_delay());
        }
        Err(TpmError::Busy(name))
    }

    fn call(&mut self, name: &'static str, command: &[u8]) -> Result<Vec<u8>, TpmError> {
        Ok(self.send(name, command, false)?.1)
    }

    /// Creates and loads the attestation key. Returns its handle and public key.
    ///
    /// # Errors
    /// Fails if the TPM rejects the command or creates a different kind of key.
    pub fn attestation_key(&mut self) -> Result<(u32, AttestationKey), TpmError> {
        let (handle, parameters) =
            self.send("CreatePrimary", &command::create_attestation_key(), true)?;
        let handle = handle.ok_or(TpmError::Malformed("no handle"))?;
        let key = command::read_attestation_key(&mut Reader::new(&parameters))?;
        Ok((handle, key))
    }

    /// Returns the public part of a loaded key.
    ///
    /// # Errors
    /// Fails if the TPM rejects the command or the key is not an attestation key.
    pub fn read_public(&mut self, handle: u32) -> Result<AttestationKey, TpmError> {
        let parameters = self.call("ReadPublic", &command::read_public(handle))?;
        command::read_attestation_key(&mut Reader::new(&parameters))
    }

    /// Unloads a key.
    ///
    /// # Errors
    /// Fails if the TPM rejects the command.
    pub fn flush(&mut self, handle: u32) -> Result<(), TpmError> {
        self.call("FlushContext", &command::flush(handle)).map(|_| ())
    }

    /// Reads PCR values. Bit n of `registers` selects PCR n.
    ///
    /// # Errors
    /// Fails if the TPM rejects the command or does not return the requested PCRs.
    pub fn pcrs(&mut self, registers: u32) -> Result<Pcrs, TpmError> {
        let mut values = Pcrs::new();
        let mut missing = registers & ((1 << PCR_COUNT) - 1);
        while missing != 0 {
            let parameters = self.call("PCR_Read", &command::pcr_read(missing))?;
            let returned = command::read_pcrs(&parameters, &mut values)?;
            if returned & missing == 0 || returned & !missing != 0 {
                return Err(TpmError::Malformed("PCRs other than those requested"));
            }
            missing &= !returned;
        }
        Ok(values)
    }

    /// Extends a PCR with `digest`.
    ///
    /// # Errors
    /// Fails if the TPM rejects the command.
    pub fn extend(&mut self, register: u8, digest: &Hash) -> Result<(), TpmError> {
        self.call("PCR_Extend", &command::pcr_extend(register, digest)).map(|_| ())
    }

    /// Quotes PCRs with a loaded key.
    ///
    /// # Errors
    /// Fails if the TPM rejects the command.
    pub fn quote(
        &mut self,
        key: u32,
        qualifying: &Hash,
        registers: u32,
    ) -> Result<Quote, TpmError> {
        let parameters = self.call("Quote", &command::quote(key, qualifying, registers))?;
        command::read_quote(&parameters)
    }

    /// Defines and initialises the counter if necessary, and returns its value. A counter that was
    /// deleted and redefined starts above every value it ever had.
    ///
    /// # Errors
    /// Fails if the NV index is used for something else or the TPM rejects a command.
    pub fn open_counter(&mut self, index: u32) -> Result<u64, TpmError> {
        match self.call("NV_ReadPublic", &command::nv_read_public(index)) {
            Ok(parameters) => {
                let (attributes, size) = command::read_nv_public(&parameters)?;
                let wanted = (command::COUNTER_ATTRIBUTES, command::COUNTER_LEN);
                if (attributes & !command::NV_WRITTEN, size) != wanted {
                    return Err(TpmError::NotACounter { index });
                }
            }
            Err(TpmError::Refused { code: RC_NO_INDEX, .. }) => {
                self.call("NV_DefineSpace", &command::nv_define_counter(index))?;
            }
            Err(error) => return Err(error),
        }
        match self.read_counter(index) {
            Err(TpmError::Refused { code: RC_NV_UNINITIALIZED, .. }) => self.increment(index),
            other => other,
        }
    }

    /// Reads the counter.
    ///
    /// # Errors
    /// Fails if the TPM rejects the command.
    pub fn read_counter(&mut self, index: u32) -> Result<u64, TpmError> {
        command::read_counter(&self.call("NV_Read", &command::nv_read_counter(index))?)
    }

    /// Increments the counter and returns its new value.
    ///
    /// # Errors
    /// After an error it is unknown whether the counter was incremented.
    pub fn increment(&mut self, index: u32) -> Result<u64, TpmError> {
        self.call("NV_Increment", &command::nv_increment(index))?;
        self.read_counter(index)
    }
}
