//! The demo: three organisations go through the complete workflow on a real node over TLS.

mod clean_room;
mod cluster;
mod contract;
mod datasets;
mod environment;
mod machine;
mod parties;
mod scenario;
mod state;
mod timeline;
mod training;

pub use contract::CONTRACT;
pub use environment::Environment;
pub use machine::MachineKind;
pub use parties::{ADA, BIRCH, HELIO, Organisation};
pub use scenario::play;
pub use timeline::{Line, Timeline};
