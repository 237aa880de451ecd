//! The fixed-width formats of the Japanese Bankers Association (Zengin).
//!
//! Text is the single-byte part of Shift_JIS: digits, capital letters, some symbols and half-width
//! katakana. A file is groups of a header (record type 1), data (2) and a trailer (8), followed by
//! an end record (9).

mod charset;
pub mod statement;
pub mod transfer;
