//! Tests of the programs as a set.
