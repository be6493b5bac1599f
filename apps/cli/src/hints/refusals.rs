//! Suggests the next step after a refusal, based on the service's error code.

use client::RefusalCause;

/// Appends advice to a reason that the service reports in a status, where a refusal with this code would get it too.
pub(crate) fn with_advice(code: &str, message: &str) -> String {
    match advice_for_refusal(code, message) {
        "" => message.to_owned(),
        advice => format!("{}. {advice}", message.trim_end_matches('.')),
    }
}

pub(super) fn advice_for_refusal(code: &str, message: &str) -> &'static str {
    RefusalCause::of(code, message).map_or_else(|| advice_for_code(code), advice_for_cause)
}

/// Returns advice that holds for every cause of an error code. The service's messages never mention a command, because
/// renaming the command would then change the node's measurement.
fn advice_for_code(code: &str) -> &'static str {
    match code {
        "ServiceResuming" => {
            "Members confirm by running `cgs member confirm-restart`. Run `cgs status` to see who still needs to."
        }
        "ServiceNotResuming" => "Run `cgs status` to see the service's state.",
        "ResumeMismatch" => "The service has restarted again. Retry the command.",
        "FrontendNotOpen" => "Members must vote to open the service with `cgs service open`.",
        "ContractNotFound" => "Run `cgs contract list` to see the available contracts.",
        "ContractNotAccepted" => "Run `cgs contract show` to see the contract's state.",
        "DocumentNotFound" => "Run `cgs document list` to see the available documents.",
        "UserDocumentNotFound" => "Run `cgs user-document list` to see the available documents.",
        "CallerNotAuthorized" => {
            "If you are a member, activate your membership with `cgs member activate`. If you use a token, you must \
             be registered as a user. Run `cgs user invitation list` to see the invitations that you can accept."
        }
        "SignInNeeded" => "If this profile has a member key, the member may have been removed, or not added yet.",
        "NoTenantId" => "To propose a tenant ID, set tenantId with `cgs member set-data`.",
        "OidcIssuerNotEnabled" => "To propose enabling it, run `cgs oidc enable`.",
        "SigningNotEnabled" => "To propose enabling it, run `cgs signing enable`.",
        "CANotEnabled" => "To propose enabling it, run `cgs ca enable`.",
        "ProposalNotFound" => "Run `cgs proposal list` to see all proposals.",
        "ProposalNotOpen" => "Run `cgs proposal show` to see the outcome.",
        "StateDigestMismatch" => "The service state changed after you read it. Run `cgs member activate` again.",
        "QuestionNeeded" => "Use `cgs job run` for a job, or `cgs query run` for a query.",
        "AnchorRefused" => "If a new anchor is needed, create it with `cgs service certificate --anchor`.",
        "SoftwareNotProven" => "A clean room presents its statement with `cgs sidecar --software-statement`.",
        "CountersignerExists" => "To take over, run `cgs consent successor`.",
        "PolicyNotApproved" => {
            "The owner reviews `cgs contract show` and `cgs policy show`, and then repeats `cgs data provide`, `cgs \
             data grant` or `cgs secret put`."
        }
        "PolicyChanged" => "Run `cgs contract show` and `cgs policy show`.",
        "CustodyChanged" => "Run `cgs service verify`.",
        "AwaitingOwner" => {
            "`cgs review` also countersigns. An owner that has lost its countersigning profile runs `cgs consent successor` \
             with its spare key."
        }
        "SparkNotAllowed" => "The option for that term is --allow-spark.",
        "PrivateOutputsNotAllowed" => "The option for that term is --allow-private-outputs.",
        "JobNotApproved" => "The approvers decide with `cgs review`.",
        "RunLimitReached" => "To get more runs, propose a new version with `cgs job propose`.",
        "InputNotGranted" => "The owner provides data with `cgs data provide`.",
        "InputNotVersioned" => "The owner runs `cgs data grant CONTRACT NAME --only FILE --replace`.",
        "InputReplaced" => "To propose a new version, run `cgs job propose`.",
        "OutputsNotAllowed" => "The owner repeats `cgs data provide` or `cgs data grant` with --job-outputs.",
        "TrustedHostNotAllowed" => {
            "If only an owner's permission is missing, and the owner accepts that the host can read its data, it repeats \
             `cgs data provide`, `cgs data grant` or `cgs secret put` with --allow-trusted-host."
        }
        "HandoverRefused" => {
            "A member that must run a recovery drill uses `cgs member rehearse`, and one that must renew its keys uses \
             `cgs member renew`."
        }
        "PodAuthorityMissing" => "Run `cgs service pod-authority`.",
        "SigningKeyNotAvailable" => {
            "If there is no key yet, run `cgs oidc enable` and `cgs oidc generate-key` for tokens, or `cgs signing \
             enable` and `cgs signing generate-key` for payloads."
        }
        "IssuerUrlNotSet" => "For an owner's own services, `cgs data setup CONTRACT` lists the missing steps.",
        "RecoveryNotConfirmed" => {
            "A member acknowledges a recovery with `cgs service verify` and `cgs service acknowledge`, and confirms \
             its consents after a rollback with `cgs member review`."
        }
        "BallotNotSigned" | "SparkWarningNotShown" | "OutputKeyNotChecked" => "Run `cgs review`.",
        "VoteAlreadyExists" => "You can resubmit the same vote, but you cannot change it.",
        "ProposalCreatedTooLongAgo" | "InvalidCreatedAt" => "Check that this machine's clock is correct.",
        _ => "",
    }
}

fn advice_for_cause(cause: RefusalCause) -> &'static str {
    match cause {
        RefusalCause::NobodyReviews => "To propose a reviewer, run `cgs contract amend` with --first-reviewer.",
        RefusalCause::NodeStopping => {
            "The node is shutting down. When it is running again, check whether the request took effect."
        }
        RefusalCause::EmptyRange => "The ledger may end before the requested range.",
        RefusalCause::UnknownAction => {
            "The service's constitution does not define this action, and may be older than this cgs version. To \
             update it, save the default constitution with `cgs constitution show --shipped --to shipped.js`, \
             review the changes with `cgs constitution diff shipped.js`, and then run `cgs constitution propose \
             shipped.js`."
        }
        RefusalCause::UnknownEvidenceKind => {
            "The service's constitution does not define this kind of evidence, and may be older than this cgs \
             version. The members must first vote for the new constitution: save it with `cgs constitution show \
             --shipped --to shipped.js`, review the changes with `cgs constitution diff shipped.js`, and then run \
             `cgs constitution propose shipped.js`."
        }
        RefusalCause::TokenExpired => {
            "The token has expired. Get a new one from its issuer and save it in the profile's token file."
        }
        RefusalCause::TokenMissing => "This request requires a user token. Provide one with `cgs login --token-file`.",
        RefusalCause::CertificateReplaced => {
            "If you replaced the certificate, update this profile by running `cgs login` with the new --member-cert \
             and --member-key. If an attacker replaced it, run `cgs member renew --spare-key FILE`."
        }
        RefusalCause::MemberNotActive => {
            "You have been accepted as a member, but are not active yet. Run `cgs member activate`."
        }
        RefusalCause::CallerUnknown => {
            "The service does not recognise this key. Its member may have been removed, or the members have yet to \
             accept a proposal that adds its certificate. Run `cgs proposal list` to see open proposals, or \
             `cgs member list` to see current members."
        }
        RefusalCause::CallerMissing => {
            "This request requires a key or a valid token. Run `cgs login` with --member-key and --member-cert, or \
             with --token-file."
        }
        _ => "",
    }
}
