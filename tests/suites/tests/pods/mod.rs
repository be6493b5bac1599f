//! Tests for Confidential Containers pods and other callers that use their own protocol.

mod client;
mod detours;
mod primary;
mod recorded;
mod ways;
