//! The claims that identify the workload for a kind of evidence, which a delegate can set itself.

/// The claims that identify a workload, as opposed to the platform that it runs on, for one evidence kind.
#[derive(Debug)]
pub(super) struct WorkloadClaims {
    /// The workload's measurements, in boot order. A delegate that specifies a stage replaces that stage and all later
    /// stages. It inherits the preceding stages, because a boot stage can report any value for the stages after it.
    pub(super) stages: &'static [&'static str],
    /// Configuration and instance claims. A delegate inherits each claim unless it specifies its own value.
    pub(super) settings: &'static [&'static str],
    /// The launch measurement claim. It identifies the workload only if the voted policy specifies no software on top
    /// of the launch image.
    pub(super) image: Option<&'static str>,
}

impl WorkloadClaims {
    /// No workload claims, for evidence kinds that cannot be used by delegates (other workloads that a clean room
    /// authorises).
    pub(super) const NONE: Self = Self { stages: &[], settings: &[], image: None };
}
