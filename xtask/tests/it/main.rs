//! Checks of the repository's files.
#![allow(clippy::unwrap_used)]

mod links;
mod release;
mod released;
