//! What runs beside the workload of a clean room on this machine.

pub mod exchange;
pub mod execution;
pub mod files;
mod missing_files;
pub mod on_demand;
pub mod signals;
pub mod work_directory;
