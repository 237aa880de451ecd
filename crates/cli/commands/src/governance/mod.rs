//! Administrative commands: proposals, freezes, reversals, seizures, claims and key recovery.

pub mod claim;
pub mod freeze;
pub mod proposal;
pub mod recovery;
pub mod reverse;
pub mod seize;
