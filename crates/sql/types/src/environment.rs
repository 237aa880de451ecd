//! The statement's context, through which functions reach everything that is not an argument.

use crate::enums::Labels;
use crate::{IntervalStyle, Result, SqlError, TimeZone, Timestamp, Type};
use std::any::Any;
use std::sync::Arc;

/// The context of one statement.
pub trait Environment: Any + Send + Sync {
    /// Returns the session's time zone.
    fn time_zone(&self) -> TimeZone;

    /// Returns the start of the transaction, which is the value of `now()`.
    fn transaction_time(&self) -> Timestamp;

    /// Returns the setting `extra_float_digits`.
    fn extra_float_digits(&self) -> i32 {
        1
    }

    /// Returns the setting `IntervalStyle`.
    fn interval_style(&self) -> IntervalStyle {
        IntervalStyle::Postgres
    }

    /// Fails if the statement was cancelled or has timed out. Cheap enough to call for each row.
    ///
    /// # Errors
    /// 57014.
    fn check_interrupt(&self) -> Result<()>;

    /// Checks that a single value of this size may be built.
    ///
    /// # Errors
    /// 54000 or 53200.
    fn check_value_size(&self, bytes: usize) -> Result<()>;

    /// Charges memory that is held across rows to the statement.
    ///
    /// # Errors
    /// 53200 if the statement or the server is at its limit. Nothing is charged then.
    fn reserve_memory(&self, bytes: usize) -> Result<()>;

    /// Returns memory that [`Environment::reserve_memory`] charged.
    fn release_memory(&self, bytes: usize);

    /// Returns the memory from which a sort or a window moves its rows to a temporary file.
    fn spill_bytes(&self) -> usize {
        usize::MAX
    }

    /// Creates a temporary file, unless there is no space or no directory for one.
    fn temporary_file(&self) -> Option<Box<dyn TemporaryFile>> {
        None
    }

    /// Resolves the text of a `regclass` or another alias of `oid`.
    ///
    /// # Errors
    /// Fails if there is no such object.
    fn object_id(&self, ty: Type, name: &str) -> Result<u32> {
        Err(SqlError::not_supported(format!("the {ty} \"{name}\" cannot be resolved here")))
    }

    /// Returns the text of such a value, or `None` if there is no such object.
    ///
    /// # Errors
    /// Fails if the catalog cannot be read.
    fn object_name(&self, _ty: Type, _oid: u32) -> Result<Option<String>> {
        Ok(None)
    }

    /// Returns the labels of an enum.
    ///
    /// # Errors
    /// 42704 if there is no such type.
    fn enum_labels(&self, _oid: u32) -> Result<Arc<Labels>> {
        Err(SqlError::not_supported("an enum cannot be resolved here"))
    }
}

/// A file that is deleted when it is dropped.
pub trait TemporaryFile: Send {
    /// Appends bytes, and returns their offset.
    ///
    /// # Errors
    /// Class 53 at a limit of disk space, 58030 if the disk fails.
    fn append(&mut self, bytes: &[u8]) -> Result<u64>;

    /// Fills a buffer with the bytes at an offset.
    ///
    /// # Errors
    /// 58030.
    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<()>;
}

/// Returns the concrete environment, for the functions and tables that the embedding server adds.
///
/// # Errors
/// 0A000 if the statement runs in another environment, such as that of a verifying client.
pub fn host<T: Environment>(environment: &dyn Environment) -> Result<&T> {
    let environment: &dyn Any = environment;
    environment
        .downcast_ref()
        .ok_or_else(|| SqlError::not_supported("this statement needs a session on the server"))
}

/// An environment without a session: UTC, a fixed time, no interrupts, and values of up to 64 MiB.
#[derive(Clone, Copy, Debug, Default)]
pub struct FixedEnvironment;

impl Environment for FixedEnvironment {
    fn time_zone(&self) -> TimeZone {
        TimeZone::utc()
    }

    fn transaction_time(&self) -> Timestamp {
        Timestamp(0)
    }

    fn check_interrupt(&self) -> Result<()> {
        Ok(())
    }

    fn check_value_size(&self, bytes: usize) -> Result<()> {
        match bytes <= 64 << 20 {
            true => Ok(()),
            false => Err(SqlError::new(crate::code::LIMIT_EXCEEDED, "the value is too large")),
        }
    }

    fn reserve_memory(&self, _bytes: usize) -> Result<()> {
        Ok(())
    }

    fn release_memory(&self, _bytes: usize) {}
}
