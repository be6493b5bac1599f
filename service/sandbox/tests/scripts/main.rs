//! Scripts in real script hosts: the shipped constitution, the functions that it may call, and limits.
//!
//! One program, since each would be linked with the interpreter.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "helpers of tests: a panic is the failure report"
)]

mod abuse;
mod actions;
mod apply;
mod calls;
mod clean_rooms;
mod common;
mod host_facts;
mod host_service;
mod limits;
mod machines;
mod operators;
mod resolve;
mod software;
mod tables;
mod tokens;
mod validate;
