//! End-to-end suites that run real processes, one module per suite. They form a single test binary, so that linking
//! happens only once.

mod access;
mod admin;
mod agent;
mod agent_server;
mod attested;
mod audit;
mod cli;
mod conformance;
mod crash;
mod decisions;
mod desk;
mod drill;
mod fork;
mod interop;
mod jwt;
mod keys;
mod load;
mod log;
mod machine;
mod membership;
mod nodes;
mod openapi;
mod owners;
mod platforms;
mod pods;
mod recompute;
mod rekey;
mod releases;
mod results;
mod secrecy;
mod sidecar;
mod statements;
mod values;
mod years;
