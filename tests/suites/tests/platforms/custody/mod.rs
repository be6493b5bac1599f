//! Bound service keys, handovers and signed recoveries (D80 to D82).

mod bound_key;
mod failover;
mod forgeries;
mod handover;
mod interruption;
mod processors;
mod recovery;
mod strict_service;
