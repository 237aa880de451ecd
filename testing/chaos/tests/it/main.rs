//! Integration tests of `kanjo-chaos`.
#![allow(missing_docs, reason = "tests")]

mod chaos;
