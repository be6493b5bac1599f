//! The next steps that errors and findings suggest (D239).

use protocol::custody::Risk;

/// A step that remedies an error or a finding.
///
/// A message states the step in the words of its [`Display`](std::fmt::Display), which hold in every front end, and lists
/// the hint. A front end with a better way to say it, such as a command, puts that in the place of those words.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub enum Hint {
    // Connecting and logging in.
    #[display("Check that the node is running and that the address is correct")]
    CheckNode,
    #[display("Check the current state before you retry")]
    CheckOutcome { request: String },
    #[display("Get the current certificate from another member over a trusted channel")]
    GetCertificate,
    #[display("Keep using the original service")]
    KeepOriginal { url: String },
    #[display("If the members have agreed to different node software, log in again with its image or measurement")]
    ExpectSoftware,
    #[display("log in with a member's key and certificate")]
    LogInAsMember,
    #[display("To create it, log in to the service")]
    CreateProfile { name: String },
    #[display("If that service has ended, remove its profile")]
    RemoveProfile { name: String },

    // Restarts and recoveries.
    #[display("Members that have not yet submitted their recovery share should do so")]
    JoinRecovery,
    #[display("accept the rollback at the command line, which discards the pinned receipt")]
    AcceptRollback,
    #[display("you can sign without the check at the command line")]
    ConfirmUnchecked,
    #[display("Obtain or build their image yourself, and review the upgrade with it at the command line")]
    ReviewUpgrade,

    // Verifying the service.
    #[display("Verify the service")]
    Verify,
    #[display("Resolve the mismatch and verify the service again")]
    VerifyAgain,
    #[display("Verify the service, and then activate your membership")]
    VerifyAndActivate,
    #[display("Log in with the node image's manifest, or with the expected value")]
    NameImageOrValue,
    #[display("If the node boots a cgs image, log in with the image's manifest")]
    NameBootedImage,
    #[display("Log in with the node's image or its expected host data")]
    NameProgram,
    #[display("To check every node that this ledger records, audit the ledger against the same program")]
    AuditNodes,

    // The service's rules.
    #[display("The members can vote to restrict the audience")]
    RestrictAudience { issuer: String },
    #[display("The members can vote to restrict this to members and users")]
    RestrictReading,
    #[display("Propose disabling it")]
    DisableOption { option: String },
    #[display("The members can vote to adopt it")]
    AdoptConstitution,
    #[display("Review the past proposals and the constitution")]
    ReviewConstitution,
    #[display("Review the past proposals")]
    ReviewProposals,

    // Recovery keys and shares.
    #[display("A member gets one with its new keys")]
    CreateRecoveryKey,
    #[display("To confirm it, acknowledge the service's state with the private key available")]
    ConfirmRecoveryKey,
    #[display("Verify the service, and then acknowledge its state with the private key available")]
    VerifyAndConfirmKey,
    #[display("To require a majority of the shares, propose a recovery threshold of {count}")]
    RequireShares { count: usize },
    #[display("To test a share, run a recovery drill")]
    TestShare,

    // The service's own keys.
    #[display("Propose replacing the token key as compromised, and update every copy of the key set after the vote")]
    ReplaceTokenKey,
    #[display("Propose replacing the signing key")]
    ReplaceSigningKey,
    #[display("Propose replacing the contract's certificate authority as compromised")]
    ReplaceContractCa { contract: String },
    #[display("Propose replacing the pod authority, and put the new certificate in the pods' init data after the vote")]
    ReplacePodCa,
    #[display("Set up your services again with the same choices, and publish the new key set if you host one")]
    UpdateTokenKeys,
    #[display("you can publish a key set at an issuer URL that you control")]
    HostTokenKeys,

    // An owner's data and consent.
    #[display("To proceed anyway, accept these risks")]
    AcceptRisks { risks: Vec<Risk> },
    #[display("Read the contract")]
    ReviewContract { contract: String },
    #[display("Read the policy")]
    ReviewPolicy { contract: String },
    #[display("Check the deployment against your own image or release")]
    IdentifyCleanRoom { contract: String },
    #[display("Provide the data itself instead")]
    ProvideData,
    #[display(
        "If the contract no longer needs it, delete it. If it is a password or similar secret, store a new one, and \
         revoke the old one. If it is a data key, provide the data again with a new key, and delete every copy of the \
         old encrypted file"
    )]
    ReplaceDeposit,
    #[display("Reject it when you review it")]
    RejectResult { contract: String, id: String },

    // Countersigning.
    #[display("To protect newer data, provide it again")]
    Countersign { contract: String },
    #[display("Check the status there. If it is lost, name a successor with your spare key")]
    UseOtherProfile,
    #[display("Repeat your withdrawals since the backup, and then give your consent again")]
    ResumeAfterRestore { contract: String },
    #[display("If you agreed to that, give your consent again")]
    ApproveChange { contract: String },
    #[display("give your consent again")]
    GiveConsent,
    #[display("Review what is missing at the command line")]
    ReviewLoss,
    #[display("If you accept that, accept the rollback at the command line")]
    AcceptLoss,
}
