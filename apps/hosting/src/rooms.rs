//! The clean rooms on this machine: their workloads, what runs beside them, and their supervisor.

pub mod exchange;
pub mod execution;
pub mod files;
pub mod hosted;
mod missing_files;
pub mod on_demand;
pub mod operator_key;
pub mod signals;
pub mod supervisor;
pub mod work_directory;
pub mod workload;

/// The environment variable with the directory in which a custom workload can keep unencrypted rows.
pub const WORK_DIR_VARIABLE: &str = "CGS_WORK_DIR";
