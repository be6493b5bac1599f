//! Error pages, which explain what failed, why, and what to do next.

use agent::Failure;
use askama::Template;
use axum::response::{IntoResponse, Response};
use client::ClientError;
use http::StatusCode;
use itertools::Itertools;
use tasks::agreement::amendment::Unamendable;

use crate::{
    page::{PageLayout, redirect_to},
    saved_input,
    user::{ApprovalPage, FormAction, approval_page_with},
};

/// The result of handling a page request or rendering a fragment.
pub(crate) type Result<T = Response, E = Refusal> = std::result::Result<T, E>;

/// An error that is shown to the user as a page.
#[derive(Debug, Clone)]
pub(crate) struct Refusal {
    status: StatusCode,
    /// A one-sentence summary in the web UI's own wording.
    pub(crate) headline: String,
    /// Further explanation, which may include messages from the service.
    pub(crate) detail: String,
    /// Technical details that help an operator or engineer find the cause.
    pub(crate) cause: Option<String>,
    /// The URL and label of a link to the next step.
    pub(crate) next: Option<(String, &'static str)>,
    /// Whether the member agent has no key or service yet, in which case the user is sent to the start page.
    pub(crate) is_for_start: bool,
}

#[derive(Template)]
#[template(path = "refusal.html")]
struct RefusalPage<'a> {
    frame: PageLayout,
    refusal: &'a Refusal,
    /// The user's form input, shown again so that it is not lost.
    typed: Vec<String>,
}

impl ApprovalPage for RefusalPage<'_> {
    fn plain_headline(&self) -> String {
        self.refusal.headline.clone()
    }

    fn actions(&self) -> Vec<FormAction> {
        Vec::new()
    }
}

impl Refusal {
    /// Creates a 400 error for invalid input.
    pub(crate) fn invalid(headline: impl Into<String>, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, headline, detail)
    }

    /// Refuses a request for something that does not exist.
    pub(crate) fn not_found(headline: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, headline, detail)
    }

    /// Refuses a request that the current state does not allow.
    pub(crate) fn conflict(headline: &str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, headline, detail)
    }

    /// Creates a 409 error for a form whose page showed state that has since changed.
    pub(crate) fn changed(detail: impl Into<String>) -> Self {
        Self::conflict("Not signed.", detail)
    }

    pub(crate) fn new(status: StatusCode, headline: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { status, headline: headline.into(), detail: detail.into(), cause: None, next: None, is_for_start: false }
    }

    /// Adds a link to the next step, unless one is already set.
    pub(crate) fn with_next_step(mut self, address: String, words: &'static str) -> Self {
        self.next.get_or_insert((address, words));
        self
    }

    /// Returns the label shown in the page margin, which distinguishes an unavailable service from a rejected request.
    fn label(&self) -> &'static str {
        if self.status.is_server_error() { "Unavailable" } else { "Request failed" }
    }
}

/// The fallback handler for unknown paths.
pub(crate) async fn no_such_page() -> Refusal {
    Refusal::not_found("Page not found.", "The URL may be mistyped or out of date.")
}

// Translation of service errors into user-facing messages.

/// The text that starts a source location in the constitution's stack traces.
const STACK_LOCATION_MARKER: &str = "(public:ccf.gov.constitution";

/// Service error codes and their user-facing messages.
const CODE_MESSAGES: [(&str, &str); 8] = [
    (
        "ContractDisabled",
        "A party has withdrawn its consent to this contract or to a later version of it. Until that party gives consent \
         again, nothing runs and no result can be opened.",
    ),
    ("VoteAlreadyExists", "You have already voted on this proposal, and a signed vote cannot be changed."),
    ("FrontendNotOpen", "You cannot create drafts until the members have opened the service."),
    ("NotParty", "Only the parties to this contract can do this, and you are not a party."),
    ("JobsNotAllowed", "A job would bypass this contract's budget. Jobs need a separate contract without a budget."),
    ("SparkNotAllowed", "This contract does not allow Spark jobs. The parties must allow them in a new version."),
    (
        "PrivateOutputsNotAllowed",
        "This contract does not allow private outputs. The parties must allow them in a new version.",
    ),
    (
        "InputNotVersioned",
        "The grant of an input does not identify a file, so a job cannot read it. Its owner must provide it again.",
    ),
];

/// User-facing messages for errors in contract terms, keyed by the start of the original message. The service and the
/// default constitution use one error code for all of them, but start each message with the field name.
const TERMS_MESSAGES: [(&str, &str); 10] = [
    (
        "terms.validUntil is in the past",
        "The contract's last day has already passed. Edit the terms and choose a later date.",
    ),
    (
        "terms.validUntil must be a time",
        "The contract's last day is not a valid date. Edit the terms and choose a date.",
    ),
    (
        "terms.parties is missing",
        "Select the parties in the terms. Sealed text and result approval both require parties.",
    ),
    ("terms.sealed needs terms.parties", "Select the parties in the terms. Only the parties can read a sealed text."),
    ("terms.results.reviewers: ", "Only parties can approve results. Edit the terms to fix this."),
    ("terms.limits: perSeconds needs", "A recurring limit requires an end date. Edit the terms and choose a last day."),
    ("terms.limits", "Each limit must be a whole number of at least 1. Edit the terms to fix this."),
    (
        "terms.budgets",
        "A budget in the terms is invalid, or it belongs to a member that is not a party. Select every budget owner \
         as a party, or correct the budget.",
    ),
    (
        "terms.replaces: ",
        "The contract to be replaced has not been accepted or has already been replaced. Edit the terms to fix this.",
    ),
    ("terms.parties: ", "One of the parties is no longer a voting member. Edit the terms to fix this."),
];

/// Returns a user-facing message for a failure, without script stack traces and with the web UI's wording in place of
/// internal field names.
pub(crate) fn user_message(why: &Failure) -> String {
    translate_error(why.code().as_deref().unwrap_or_default(), &why.message())
}

fn translate_error(code: &str, message: &str) -> String {
    if let Some((_, meaning)) = CODE_MESSAGES.iter().find(|(known, _)| *known == code) {
        return (*meaning).to_owned();
    }
    let message = without_stack(message);
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(|c| c.is_ascii_lowercase() || c == b'_');
    let text = match message.split_once(": ") {
        Some((action, rest)) if is_name(action) => rest,
        _ => message,
    };
    if let Some((_, meaning)) = TERMS_MESSAGES.iter().find(|(beginning, _)| text.starts_with(beginning)) {
        return (*meaning).to_owned();
    }
    if code == tasks::data::provide::HOST_NOT_ALLOWED {
        return format!("{} To accept this, allow the trusted host in the form.", text_diff::sentence(text));
    }
    let status = text_diff::sentence(text);
    if code == "ServiceResuming" {
        format!("{status} Members can confirm the restart from their inbox.")
    } else {
        status
    }
}

/// Returns an error message with its script stack trace removed.
fn without_stack(text: &str) -> &str {
    let Some((before, _)) = text.split_once(STACK_LOCATION_MARKER) else {
        return text.trim();
    };
    // Also remove the function name that precedes the source location.
    before.rsplit_once(" at ").map_or(before, |(before, _)| before).trim()
}

impl From<Failure> for Refusal {
    fn from(why: Failure) -> Self {
        Self::from_failure(&why, "The service rejected this request.")
    }
}

impl Refusal {
    /// Converts a member agent or service failure into an error page. `refused` is the headline used if the service
    /// received the request and rejected it.
    pub(crate) fn from_failure(why: &Failure, refused: &str) -> Self {
        let status = StatusCode::from_u16(why.status()).unwrap_or(StatusCode::BAD_GATEWAY);
        let message = why.message();
        let unanswered = match why.code().as_deref() {
            Some("OutcomeUnknown") => {
                let detail = "Your request may have taken effect. Reload the contract, document or proposal to \
                     check before you try again.";
                Some(("The service did not respond in time.", detail))
            }
            Some("WithdrawalPending") => {
                let detail = "Do not rely on it yet. It is saved, and will be sent again automatically, also before \
                     you confirm a restart.";
                Some(("Your withdrawal is pending.", detail))
            }
            Some("ServiceUnreachable") => {
                let detail = "Nothing was saved or signed. Try again in a minute. If the problem continues, contact \
                     the service operator. If you started the service in this web UI, run `cgs service start` with its \
                     directory, which is in the folder `.services` beside your profiles.";
                Some(("The service is not responding.", detail))
            }
            _ => None,
        };
        if let Some((headline, detail)) = unanswered {
            return Self { cause: Some(message), ..Self::new(status, headline, detail) };
        }
        if let Some(findings) = why.blocking_findings() {
            let reasons = findings.iter().map(|text| text_diff::sentence(text)).join(" ");
            return Self::new(status, "Nothing was sent.", reasons);
        }
        if why.code().as_deref() == Some("FrontendNotOpen") {
            return Self {
                next: Some(("/ui".into(), "See the next steps")),
                ..Self::new(status, "The service is not open yet.", user_message(why))
            };
        }
        let headline = match why.code().as_deref() {
            Some("ServiceRolledBack") => "Do not sign anything. The service has been rolled back to an older state.",
            Some("ServiceNotProven") => "Do not sign anything. This is not the service that you joined.",
            Some("ServiceNotReady") => "The service is not ready yet.",
            Some("ServiceResuming") => "The service has restarted and is waiting for its members to confirm.",
            // These codes come from the team portal denying a user's request.
            Some("SignedOut" | "RoleMissing" | "ProviderUnanswered" | "NotRecorded" | "NotReviewable") => {
                "No changes were made."
            }
            Some("NothingSeen") => {
                "Not signed. This profile has no pinned receipt, so it cannot detect missing transactions."
            }
            _ if status == StatusCode::NOT_FOUND => "Not found.",
            _ if status == StatusCode::INTERNAL_SERVER_ERROR => "This could not be completed.",
            _ => refused,
        };
        Self { is_for_start: why.is_unconfigured(), ..Self::new(status, headline, user_message(why)) }
    }
}

/// Ends a form's handler with an error page if the deposit gate refused a key or sealed text for `contract`.
///
/// # Errors
/// Returns the page, which links to the risks that the member can accept.
pub(crate) fn stop_if_blocked(why: &Failure, contract: &str) -> Result<()> {
    if why.blocking_findings().is_none() {
        return Ok(());
    }
    let address = crate::risks::risks_url(Some(contract));
    Err(Refusal::from(why.clone()).with_next_step(address, "Review the risks"))
}

impl From<ClientError> for Refusal {
    fn from(why: ClientError) -> Self {
        Failure::from(why).into()
    }
}

impl From<Unamendable> for Refusal {
    fn from(why: Unamendable) -> Self {
        Self::conflict("This contract cannot be amended.", format!("{why}."))
    }
}

impl From<askama::Error> for Refusal {
    fn from(why: askama::Error) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "The page could not be displayed.", why.to_string())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        if self.is_for_start {
            return redirect_to("/ui/start");
        }
        let page =
            RefusalPage { frame: PageLayout::with_navigation(), refusal: &self, typed: saved_input::saved_input() };
        approval_page_with(self.status, &page)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constitution_error_omits_stack_trace() {
        let long = "Error: contract 'a' is in use at check (public:ccf.gov.constitution[0]:101:21) at checkEnd \
                    (public:ccf.gov.constitution[0]:7:1)";
        let in_words = |text: &str| translate_error("ProposalFailedToValidate", text);
        assert_eq!(in_words(long), "Error: contract 'a' is in use.");
        assert_eq!(
            in_words(
                "set_contract: terms.validUntil is in the past: 2020-01-01T00:00:00Z at check (public:ccf.gov.constitution[0]:1:2)"
            ),
            "The contract's last day has already passed. Edit the terms and choose a later date."
        );
    }

    #[test]
    fn error_messages_are_actionable() {
        let ballot = "Different ballot already submitted by m[ab] for cd.";
        assert!(translate_error("VoteAlreadyExists", ballot).starts_with("You have already voted"));
        let stranger =
            "m[2d] cannot propose it: only the parties of contract trial can (terms.parties), and it is none of them.";
        assert!(translate_error("NotParty", stranger).contains("you are not a party"));
        let waits = "The service was restarted (1 of 2 confirmed).";
        assert_eq!(
            translate_error("ServiceResuming", waits),
            "The service was restarted (1 of 2 confirmed). Members can confirm the restart from their inbox."
        );
        assert!(!translate_error("PrivateOutputsNotAllowed", "drafted with --allow-private-outputs").contains("--"));
        assert_eq!(translate_error("", "the draft is gone"), "The draft is gone.");
    }

    /// Fails if the constitution rewords an error about terms, because the web UI matches on the start of those
    /// messages.
    #[test]
    fn terms_error_prefixes_match_constitution() {
        for (beginning, _) in TERMS_MESSAGES {
            // Look for the field name and the rest of the message separately, because the constitution builds some
            // messages by joining the two. The "is missing" message comes from the service, not the constitution.
            let (field, text) = beginning.split_at(beginning.find([' ', ':']).unwrap_or(beginning.len()));
            let has = |part: &str| sandbox::DEFAULT_CONSTITUTION.contains(part);
            assert!(has(field) && (has(text) || text == " is missing"), "{beginning}");
        }
    }

    #[tokio::test]
    async fn error_page_preserves_form_input() {
        let refused = async { Refusal::changed("The draft changed.").into_response() };
        let response = saved_input::with_saved_input(vec!["</textarea> Three days".into()], refused).await;
        let page = axum::body::to_bytes(response.into_body(), 100_000).await.unwrap();
        let page = String::from_utf8(page.to_vec()).unwrap();
        assert!(page.contains("&#60;/textarea&#62; Three days</textarea>"), "{page}");
    }
}
