//! Disaster recovery tests for a service whose machine has been lost.

mod absent;
mod ccf_tools;
mod kills;
mod lost;
mod lost_host;
mod protected;
mod refused;
mod rehearsal;
mod released;
