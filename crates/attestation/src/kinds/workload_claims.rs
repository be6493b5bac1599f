//! The claims that identify the workload for a kind of evidence, which a delegate can set itself.

/// The claims of a kind of evidence that identify a workload, as opposed to the platform that it runs on.
#[derive(Debug)]
pub(super) struct WorkloadClaims {
    /// Measurements of the workload, in order of trust. A delegate that names one of them replaces it and all later ones. It
    /// inherits the earlier ones, because a boot stage can report any value for the stages after it.
    pub(super) stages: &'static [&'static str],
    /// Configuration and instance claims. A delegate inherits each of them unless it names a value of its own.
    pub(super) settings: &'static [&'static str],
    /// The launch measurement, which identifies the workload only if the voted policy names no software on top of it.
    pub(super) image: Option<&'static str>,
}

impl WorkloadClaims {
    /// For kinds of evidence that delegates cannot name.
    pub(super) const NONE: Self = Self {
        stages: &[],
        settings: &[],
        image: None,
    };
}
