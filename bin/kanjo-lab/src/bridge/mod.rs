//! `kanjo bridge demo`, and the ledger, foreign chain and signers on which it and the tests run.

pub mod demo;
mod testbed;
#[cfg(test)]
mod tests;
