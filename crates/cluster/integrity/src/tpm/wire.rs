//! TPM marshalling: big-endian writing and bounds-checked reading of commands and responses.

use super::TpmError;

/// Maximum size of a response or a command, in bytes.
pub const RESPONSE_MAX: usize = 4_096;
/// Size of the header that precedes the handles.
pub const HEADER_LEN: usize = 10;

const TAG_NO_SESSIONS: u16 = 0x8001;
const TAG_SESSIONS: u16 = 0x8002;
/// TPM_RS_PW: the session that sends the password in the clear.
const PASSWORD_SESSION: u32 = 0x4000_0009;

/// Writes a command's fields.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Writer(Vec<u8>);

impl Writer {
    /// Creates an empty writer.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a `u8`.
    #[must_use]
    pub fn u8(mut self, value: u8) -> Self {
        self.0.push(value);
        self
    }

    /// Appends a big-endian `u16`.
    #[must_use]
    pub fn u16(mut self, value: u16) -> Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    /// Appends a big-endian `u32`.
    #[must_use]
    pub fn u32(mut self, value: u32) -> Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    /// Appends bytes without a length prefix.
    #[must_use]
    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// Appends a TPM2B: a `u16` length followed by the bytes, which must fit in a command.
    #[must_use]
    pub fn sized(self, bytes: &[u8]) -> Self {
        assert!(bytes.len() <= RESPONSE_MAX, "sized fields of a command are short");
        self.u16(bytes.len() as u16).raw(bytes)
    }

    /// Returns the written bytes.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

/// Encodes a command. With `authorised`, adds an empty-password session for the first handle.
#[must_use]
pub fn command(code: u32, handles: &[u32], authorised: bool, parameters: &[u8]) -> Vec<u8> {
    let mut body = Writer::new();
    for handle in handles {
        body = body.u32(*handle);
    }
    if authorised {
        // handle, no nonce, no attributes, empty password
        body = body.u32(9).u32(PASSWORD_SESSION).u16(0).u8(0).u16(0);
    }
    let body = body.raw(parameters).into_bytes();
    let tag = if authorised { TAG_SESSIONS } else { TAG_NO_SESSIONS };
    let size = HEADER_LEN + body.len();
    assert!(size <= RESPONSE_MAX, "the command exceeds the size limit");
    Writer::new().u16(tag).u32(size as u32).u32(code).raw(&body).into_bytes()
}

/// Returns the total size declared in a response header.
///
/// # Errors
/// Fails if the size is smaller than the header or exceeds [`RESPONSE_MAX`].
pub fn declared_size(header: &[u8; HEADER_LEN]) -> Result<usize, TpmError> {
    let mut reader = Reader::new(header);
    reader.u16()?;
    let size = reader.u32()? as usize;
    if (HEADER_LEN..=RESPONSE_MAX).contains(&size) {
        Ok(size)
    } else {
        Err(TpmError::Malformed("size out of bounds"))
    }
}

/// A parsed response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response<'a> {
    /// TPM_RC; 0 is success.
    pub code: u32,
    /// The handle that the command created, if any.
    pub handle: Option<u32>,
    /// The response parameters.
    pub parameters: &'a [u8],
}

/// Parses a response. Set `makes_handle` if the command returns a handle.
///
/// # Errors
/// Returns [`TpmError::Malformed`] for an invalid response.
pub fn response(bytes: &[u8], makes_handle: bool) -> Result<Response<'_>, TpmError> {
    let mut reader = Reader::new(bytes);
    let tag = reader.u16()?;
    if usize::try_from(reader.u32()?).ok() != Some(bytes.len()) {
        return Err(TpmError::Malformed("the declared size is wrong"));
    }
    let code = reader.u32()?;
    if code != 0 {
        return Ok(Response { code, handle: None, parameters: &[] });
    }
    let handle = if makes_handle { Some(reader.u32()?) } else { None };
    let parameters = match tag {
        TAG_NO_SESSIONS => reader.rest(),
        TAG_SESSIONS => {
            let size = reader.u32()? as usize;
            reader.take(size)?
        }
        _ => return Err(TpmError::Malformed("unknown tag")),
    };
    Ok(Response { code, handle, parameters })
}

/// A bounds-checked reader of big-endian fields.
#[derive(Debug, Clone)]
pub struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Creates a reader over `bytes`.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Reads the next `count` bytes.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], TpmError> {
        let (taken, rest) =
            self.0.split_at_checked(count).ok_or(TpmError::Malformed("truncated"))?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], TpmError> {
        let bytes = self.take(N)?;
        bytes.try_into().map_err(|_| TpmError::Malformed("truncated"))
    }

    /// Reads a `u8`.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn u8(&mut self) -> Result<u8, TpmError> {
        self.array().map(u8::from_be_bytes)
    }

    /// Reads a `u16`.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn u16(&mut self) -> Result<u16, TpmError> {
        self.array().map(u16::from_be_bytes)
    }

    /// Reads a `u32`.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn u32(&mut self) -> Result<u32, TpmError> {
        self.array().map(u32::from_be_bytes)
    }

    /// Reads a `u64`.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn u64(&mut self) -> Result<u64, TpmError> {
        self.array().map(u64::from_be_bytes)
    }

    /// Reads a TPM2B and returns its content.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn sized(&mut self) -> Result<&'a [u8], TpmError> {
        let length = self.u16()?;
        self.take(usize::from(length))
    }

    /// Consumes and returns the remaining bytes.
    pub fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    /// Checks that all input has been consumed.
    ///
    /// # Errors
    /// Fails if there are trailing bytes.
    pub fn end(&self) -> Result<(), TpmError> {
        if self.0.is_empty() { Ok(()) } else { Err(TpmError::Malformed("trailing bytes")) }
    }
}
