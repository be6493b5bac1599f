//! Classifies service errors by their message when the error code alone is ambiguous.
//!
//! Most of these messages are dictated by CCF or Azure CGS. No other module matches on service error messages. Callers
//! use [`ClientError::cause`] or [`RefusalCause::of`] instead.

use super::ClientError;

/// The specific cause of an error response whose error code is ambiguous.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RefusalCause {
    /// The proposal contains an action that the constitution does not define.
    UnknownAction,
    /// The contract has no attestation policy.
    PolicyMissing,
    /// The requested transaction range starts after it ends.
    EmptyRange,
    /// The requested ID token lifetime exceeds the service's maximum.
    LifetimeTooLong,
    /// The node serves files, but does not have the requested file.
    FileMissing,
    /// The node is shutting down, so the outcome of the request is unknown.
    NodeStopping,
    /// The caller's token has expired.
    TokenExpired,
    /// The request has no token, and the route does not accept certificates.
    TokenMissing,
    /// The request has neither a certificate nor a token.
    CallerMissing,
    /// The service does not recognise the caller's certificate.
    CallerUnknown,
    /// The signer has not activated its membership.
    MemberNotActive,
    /// The member has replaced the certificate used for the request.
    CertificateReplaced,
    /// The certificate cannot be used, for the reason given in the error message.
    CertificateRefused,
    /// The contract's terms do not allow anyone to approve results.
    NobodyReviews,
    /// The signer's clock is wrong. The error message has the details.
    ClockAhead,
    /// The proposed policy is for a kind of evidence that the constitution does not define.
    UnknownEvidenceKind,
}

use RefusalCause as Cause;

/// Error code for rejected credentials.
const INVALID_CREDENTIALS: &str = "InvalidAuthenticationInfo";

/// Maps an error code and a message fragment to a cause. The first match wins.
const CAUSE_PATTERNS: &[(&str, &str, Cause)] = &[
    // From `validate.js` in CCF's default constitution.
    ("ProposalFailedToValidate", "no such action", Cause::UnknownAction),
    // From `policy.js` in the default constitution of cgs.
    ("ProposalFailedToValidate", "Unknown policyType", Cause::UnknownEvidenceKind),
    // From `verifyAttestation` in Azure CGS.
    ("VerifySnpAttestationFailed", "clean room policy is missing", Cause::PolicyMissing),
    // From the historical range queries in CCF's sample application, which Azure CGS uses for its events.
    ("InvalidQueryParameterValue", "to_seqno must be >= from_seqno", Cause::EmptyRange),
    // From `oauth/token` in Azure CGS.
    ("InvalidInput", "Value for exp", Cause::LifetimeTooLong),
    // From `file_serving_handlers.h` in CCF.
    ("ResourceNotFound", "This node has no ", Cause::FileMissing),
    // From `frontend.h` in CCF.
    ("TransactionReplicationFailed", "failed to replicate", Cause::NodeStopping),
    // From CCF's authentication policies in `jwt_auth.cpp`, `cert_auth.cpp` and `cose_auth.cpp`. A route with several
    // policies returns the message from each.
    (INVALID_CREDENTIALS, "Expiration Time", Cause::TokenExpired),
    // From `node::api::authn` in cgs.
    (INVALID_CREDENTIALS, "has replaced this certificate", Cause::CertificateReplaced),
    (INVALID_CREDENTIALS, "not an ACTIVE member", Cause::MemberNotActive),
    (INVALID_CREDENTIALS, "not a known member", Cause::CallerUnknown),
    (INVALID_CREDENTIALS, "Could not find matching", Cause::CallerUnknown),
    (INVALID_CREDENTIALS, "No caller", Cause::CallerMissing),
    (INVALID_CREDENTIALS, "certificate", Cause::CertificateRefused),
    (INVALID_CREDENTIALS, "Missing authorization header", Cause::TokenMissing),
    // From `application::results::review` and `node::execute::signed` in cgs.
    ("ResultNotApproved", "firstReviewers", Cause::NobodyReviews),
    ("InvalidCreatedAt", "Correct the clock", Cause::ClockAhead),
    ("ProposalCreatedTooLongAgo", "Correct the clock", Cause::ClockAhead),
];

impl RefusalCause {
    /// Returns the cause of an error response with the given code and message, or `None` if the code needs no
    /// disambiguation.
    pub fn of(code: &str, message: &str) -> Option<Self> {
        CAUSE_PATTERNS
            .iter()
            .find(|(of_code, part, _)| *of_code == code && message.contains(part))
            .map(|(_, _, cause)| *cause)
    }
}

impl ClientError {
    /// Returns the specific cause of a [`Self::Refused`] error whose error code is ambiguous.
    pub fn cause(&self) -> Option<RefusalCause> {
        match self {
            Self::Refused { code, message, .. } => RefusalCause::of(code, message),
            _ => None,
        }
    }
}

// Rejections by the constitution, whose messages include a JavaScript stack trace.

/// Prefix of each line in a JavaScript stack trace.
const STACK_FRAME_PREFIX: &str = "    at ";

/// Returns a constitution's error message if it contains a stack trace, which is useful to constitution authors.
pub fn script_trace(text: &str) -> Option<&str> {
    text.lines().skip(1).any(|line| line.starts_with(STACK_FRAME_PREFIX)).then_some(text)
}

/// Extracts the reason from a constitution's error message. Removes the stack trace, which only constitution authors
/// need, and the service's boilerplate. Other messages are returned unchanged.
pub fn plain_reason(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for line in text.lines().filter(|line| !line.starts_with(STACK_FRAME_PREFIX)) {
        // In a list of errors, a line starting with ", " continues the list after the previous error's stack trace.
        if !plain.is_empty() && !line.starts_with(", ") {
            plain.push('\n');
        }
        plain.push_str(line);
    }
    for prefix in ["Proposal failed to validate: ", "Failed to apply(): ", "Error: "] {
        if let Some(rest) = plain.strip_prefix(prefix).filter(|rest| !rest.is_empty()) {
            plain = rest.to_owned();
        }
    }
    without_positions(&plain)
}

/// Shortens `set_contract at position 0 failed validation: Error: …` to `set_contract: …`. The position is kept for any
/// action other than the first.
fn without_positions(text: &str) -> String {
    const POSITION: &str = " at position ";
    const FAILED: &str = " failed validation: ";
    let mut plain = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(POSITION) {
        plain.push_str(before);
        let position = after.split_once(FAILED).and_then(|(digits, why)| Some((digits.parse::<usize>().ok()?, why)));
        let Some((position, why)) = position else {
            plain.push_str(POSITION);
            rest = after;
            continue;
        };
        if position > 0 {
            plain.push_str(&format!(" (action {})", position + 1));
        }
        plain.push_str(": ");
        rest = why.strip_prefix("Error: ").unwrap_or(why);
    }
    plain + rest
}
