//! The service options that delegate decisions to a role.

/// A service option that lets members with a particular role act without a vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delegation {
    pub option: &'static str,
    /// Sentence for the UI that describes the role and what it is allowed to do.
    pub text: &'static str,
}

/// All delegation options that have an effect.
pub const DELEGATIONS: [Delegation; 4] = [
    Delegation {
        option: "autoapprove-constitution-proposal",
        text: "Rules maintainers can replace the rules without a vote, which lets them change anything.",
    },
    Delegation {
        option: "autoapprove-cleanroompolicy-proposal",
        text: "Contract operators can decide which software receives secrets without a vote.",
    },
    Delegation {
        option: "autoapprove-deploymentspec-proposal",
        text: "Contract operators can change the deployment of an accepted contract without a vote.",
    },
    Delegation {
        option: "autoapprove-deploymentinfo-proposal",
        text: "Contract operators can change the details of a running deployment without a vote.",
    },
];
