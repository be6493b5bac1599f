//! Unmodified nodes and sidecars in the simulated guest (`tests/simulated-guest`), on each SEV-SNP platform.

mod first_start;
mod host;
mod key_release;
mod sealing;
mod untrusted_config;
