//! The TPM 2.0 attestor: uses an NV counter as the monotonic counter, and quotes for attestation.
//!
//! A quote proves that the TPM with this attestation key measured a boot that resulted in these PCR
//! values, and that some process on that machine requested a quote over this vote key's hash and
//! this nonce. It does not prove that only the sentinel could make the request; that must follow
//! from the software that the PCRs identify.

use super::{Attestation, Attestor, AttestorError, AttestorKind};
use crate::tpm::quote::Pcrs;
use crate::tpm::{Address, AttestationKey, Tpm};
use kanjo_types::Hash;
use std::time::{Duration, Instant};

/// Default NV index of the counter, in the range reserved for the TPM's owner.
pub const COUNTER_INDEX: u32 = 0x0180_4b4a;
/// Default PCRs to quote: firmware, option ROMs, boot loader and Secure Boot state.
pub const REGISTERS: u32 = 1 | 1 << 2 | 1 << 4 | 1 << 7;

/// The least time between two increments that can wait: at most 52,560 writes of the flash a year.
const REST: Duration = Duration::from_secs(600);

/// A TPM-backed attestor; see the module documentation.
pub struct Tpm2Attestor {
    tpm: Tpm,
    index: u32,
    registers: u32,
    key: AttestationKey,
    advanced_at: Option<Instant>,
}

impl Tpm2Attestor {
    /// Connects to the TPM and creates the attestation key and counter if they do not exist.
    ///
    /// # Errors
    /// Fails if the TPM is unreachable or rejects a command.
    pub fn open(address: &Address, index: u32, registers: u32) -> Result<Self, AttestorError> {
        let mut tpm = Tpm::open(address)?;
        let (handle, key) = tpm.attestation_key()?;
        tpm.flush(handle)?;
        tpm.open_counter(index)?;
        Ok(Self { tpm, index, registers, key, advanced_at: None })
    }

    /// Returns the attestation key, which verifiers pin.
    #[must_use]
    pub fn attestation_key(&self) -> AttestationKey {
        self.key
    }

    /// Returns the current values of the quoted PCRs.
    ///
    /// # Errors
    /// Fails if the TPM rejects the command.
    pub fn pcrs(&mut self) -> Result<Pcrs, AttestorError> {
        Ok(self.tpm.pcrs(self.registers)?)
    }
}

impl Attestor for Tpm2Attestor {
    fn kind(&self) -> AttestorKind {
        AttestorKind::Tpm2
    }

    fn count(&mut self) -> Result<u64, AttestorError> {
        Ok(self.tpm.read_counter(self.index)?)
    }

    fn advance(&mut self) -> Result<u64, AttestorError> {
        self.advanced_at = Some(Instant::now());
        Ok(self.tpm.increment(self.index)?)
    }

    fn needs_rest(&self) -> bool {
        self.advanced_at.is_some_and(|at| at.elapsed() < REST)
    }

    /// Loads the key for each quote and flushes it afterwards, because a TPM has only three slots.
    fn attest(&mut self, qualifying: &Hash) -> Result<Attestation, AttestorError> {
        let (handle, _) = self.tpm.attestation_key()?;
        let quote = self.tpm.quote(handle, qualifying, self.registers);
        self.tpm.flush(handle)?;
        Ok(Attestation::Tpm2(quote?))
    }
}
