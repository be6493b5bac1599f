//! Tests that removing an input ends a job's approval (D212).
