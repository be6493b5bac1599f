//! Runs handlers in transactions and responds once the transactions are committed.

pub(crate) mod admission;
pub(crate) mod attested;
pub(crate) mod counters;
pub(crate) mod endorsements;
pub(crate) mod executor;
pub(crate) mod handover;
pub(crate) mod host_data;
pub(crate) mod joining;
pub(crate) mod jwks_refresh_requests;
mod offers;
mod rates;
pub(crate) mod service;
pub(crate) mod signed;
pub(crate) mod statements;
pub(crate) mod withdrawals;
