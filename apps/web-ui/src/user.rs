//! Support for several users, each with their own permissions, sharing one member's web UI. Authentication happens
//! outside this crate: each request carries its [`PortalUser`], and a [team portal's UI](crate::PortalUi) signs nothing without
//! one.

mod approval_view;
mod pending_approval;

use std::{borrow::Borrow, sync::Arc};

use agent::{Failure, SigningGuard};
use askama::filters::Safe;
use axum::{extract::Request, middleware::Next, response::Response};
use client::{ClientError, RequestFilter, TxId};
use futures_util::future::BoxFuture;
use http::Method;
use serde::{Deserialize, Serialize};

#[cfg(test)]
pub(crate) use approval_view::tests::request_view;
pub(crate) use approval_view::{
    ApprovalPage, FormSection, approval_page, approval_page_with, headline_end, headline_start,
};
pub use approval_view::{ApprovalView, FormAction, SigningIntent};
pub use pending_approval::{ApprovalStage, PendingApproval};
pub(crate) use pending_approval::{approvals_at_stage, approvals_needing_attention, is_awaiting_approval};

tokio::task_local! {
    static CURRENT_USER: Arc<PortalUser>;
}

/// The permission that a form requires, according to what the form does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FormPermission {
    /// The form only generates something for the user, and changes nothing on the service.
    Look,
    /// Prepares a draft or signature, or opens a result (which the service logs). This is not binding.
    Prepare,
    /// Creates, edits or removes a draft or comment. This is not binding.
    Draft,
    /// Votes on a proposal or document.
    Votes,
    /// Submits or withdraws a proposal.
    Proposals,
    /// Grants or withdraws consent to a contract.
    Consent,
    /// Approves a result for release, or locks it permanently.
    Results,
    /// Asks a question under an approved analysis, which spends part of its budget.
    Ask,
    /// Widens the readership of sealed text.
    Disclosures,
    /// Stores a data key for clean rooms.
    Keys,
    /// Acknowledges the service state or confirms a restart.
    Confirmations,
    /// Creates, imports or unlocks one of the member's keys. This must be done on the machine that holds the key.
    #[serde(rename = "machine")]
    MemberKey,
}

/// The portal user for whom a page is rendered. Requests carry it as an extension, in an [`Arc`].
#[derive(Debug)]
pub struct PortalUser {
    /// A unique ID, also used to track what the user has read.
    pub id: String,
    pub name: String,
    /// The user's permissions. Forms that need any other permission are hidden.
    pub acts: Vec<FormPermission>,
    /// The member's name, if known.
    pub member: Option<String>,
    /// The dual approvals that involve this user.
    pub errands: Vec<PendingApproval>,
    /// The request awaiting a second approver, if there is one for the form on the requested page.
    pub here: Option<PendingApproval>,
    /// A notice that explains why the user currently cannot sign.
    pub notice: Option<String>,
    /// Whether the page is requested for review by a second approver ("approval mode"). If so, the page responds with
    /// an [`ApprovalView`] extension instead of a body.
    pub is_approval: bool,
    /// Authorises each signature made during the request.
    pub guard: Arc<dyn SigningGuard>,
}

/// Returns the portal user for whom the current page is being rendered, or `None` in a single-user web UI.
pub(crate) fn current_user() -> Option<Arc<PortalUser>> {
    CURRENT_USER.try_with(Arc::clone).ok()
}

/// Returns the current user's ID, or an empty string in a single-user web UI.
pub(crate) fn current_user_id() -> String {
    current_user().map(|person| person.id.clone()).unwrap_or_default()
}

/// Returns whether the current page is rendered for a second approver.
pub(crate) fn is_approval() -> bool {
    current_user().is_some_and(|person| person.is_approval)
}

/// Tells a team portal's audit log what the current request signs. The portal cannot read the fields of a form that
/// uploads a file, so the handler must report the choices that matter.
pub(crate) fn describe_signature(action: &str) {
    if let Some(person) = current_user() {
        person.guard.describe(&text_diff::visible(action));
    }
}

/// Returns whether the current user can submit forms that require the permission `act`. Templates call this to decide
/// whether to show each form.
///
/// Always `false` when the page is rendered for a second approver (approval mode), where pages show no forms.
pub(crate) fn may(act: FormPermission) -> bool {
    has_permission(act) && !is_approval()
}

/// Returns whether the current user's roles grant the permission `act`, even if the page is rendered for a second
/// approver and therefore shows no forms.
pub(crate) fn has_permission(act: FormPermission) -> bool {
    current_user().is_none_or(|person| person.acts.contains(&act))
}

/// Runs `make` with `person` as the current user, for rendering a page outside the web UI's own router.
pub(crate) fn with_current_user<T>(person: &Arc<PortalUser>, make: impl FnOnce() -> T) -> T {
    CURRENT_USER.sync_scope(person.clone(), make)
}

/// The guard of a team portal's request that has no user.
#[derive(Debug)]
pub(crate) struct DenyAllGuard;

impl DenyAllGuard {
    const CODE: &str = "NobodyPresent";
    const MESSAGE: &str = "This signature was not requested by a signed-in user.";
}

impl RequestFilter for DenyAllGuard {
    fn check(&self, method: &Method, _: &str) -> client::Result<()> {
        if method.is_safe() {
            return Ok(());
        }
        Err(ClientError::Refused { status: 403, code: Self::CODE.into(), message: Self::MESSAGE.into() })
    }
}

impl SigningGuard for DenyAllGuard {
    fn before(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async { Err(Failure::new(403, Self::CODE, Self::MESSAGE)) })
    }

    fn after<'a>(&'a self, _: &'a [TxId], _: Option<&'a Failure>) -> BoxFuture<'a, ()> {
        Box::pin(async {})
    }
}

/// Middleware that sets the current user from the request's extension.
pub(crate) async fn scope_current_user(mut request: Request, next: Next) -> Response {
    match request.extensions_mut().remove::<Arc<PortalUser>>() {
        Some(person) => CURRENT_USER.scope(person, next.run(request)).await,
        None => next.run(request).await,
    }
}

/// Maps the path of each form to the permission that it requires.
#[derive(Debug, Clone)]
pub struct FormRegistry(Arc<[(String, FormPermission)]>);

impl FormRegistry {
    pub(crate) fn new(forms: Vec<(String, FormPermission)>) -> Self {
        Self(forms.into())
    }

    /// Returns the permission required by the form at `path`, or `None` if there is no such form.
    pub fn permission_for(&self, path: &str) -> Option<FormPermission> {
        let matching = self.0.iter().filter(|(pattern, _)| matches_pattern(pattern, path));
        // Prefer a literal segment over a parameter, as the router does.
        let exact = matching.min_by_key(|(pattern, _)| pattern.matches('{').count());
        exact.map(|(_, act)| *act)
    }

    /// Iterates over all form paths, with parameters in braces, and their permissions.
    pub fn iter(&self) -> impl Iterator<Item = (&str, FormPermission)> {
        self.0.iter().map(|(path, act)| (path.as_str(), *act))
    }
}

fn matches_pattern(pattern: &str, path: &str) -> bool {
    let mut given = path.split('/');
    let same = pattern.split('/').all(|expected| match given.next() {
        Some(segment) if expected.starts_with('{') => !segment.is_empty(),
        segment => segment == Some(expected),
    });
    same && given.next().is_none()
}

// Placeholders for forms that templates omit because the user lacks permission.

/// Start of the placeholder for an omitted form. Member-supplied text is HTML-escaped, so it cannot forge this marker.
const PLACEHOLDER_START: &str = "<!--left out: ";
const PLACEHOLDER_END: &str = "-->";
/// Follows [`PLACEHOLDER_START`] if the form is inside a collapsed `details` element.
const FOLDED: &str = "folded: ";

/// Returns the placeholder that a template emits instead of a form that the viewer cannot submit. [`with_permission_notes`] turns
/// it into a note.
pub(crate) fn permission_placeholder(act: FormPermission) -> Safe<String> {
    permission_note(act, false)
}

/// Like [`permission_placeholder`], for a form that can be inside a collapsed `details` element.
pub(crate) fn permission_note(act: FormPermission, is_folded: impl Borrow<bool>) -> Safe<String> {
    if is_approval() {
        return Safe(String::new());
    }
    let folded = if *is_folded.borrow() { FOLDED } else { "" };
    let who = match act {
        FormPermission::Look => "You need a role to do this.",
        FormPermission::Prepare => "You need permission to draft, run queries or sign to do this.",
        FormPermission::Ask => "You need permission to run queries or sign to do this.",
        FormPermission::Draft => "You need drafting permission to do this.",
        FormPermission::MemberKey => "To do this, use the command line on the machine that holds the key.",
        _ => "You need signing permission to do this.",
    };
    Safe(format!("{PLACEHOLDER_START}{folded}{who}{PLACEHOLDER_END}"))
}

/// Replaces the placeholders in a rendered page with notes on the permission required. Each note appears once, although
/// notes inside collapsed sections repeat until one has been shown outside them.
pub(crate) fn with_permission_notes(page: &str) -> String {
    let mut told = Vec::new();
    let mut pieces = page.split(PLACEHOLDER_START);
    let mut html = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (who, rest) = piece.split_once(PLACEHOLDER_END).unwrap_or_default();
        let (who, is_folded) = who.strip_prefix(FOLDED).map_or((who, false), |who| (who, true));
        if !told.contains(&who) {
            told.extend((!is_folded).then_some(who));
            html += &format!(r#"<p class="note">{who}</p>"#);
        }
        html += rest;
    }
    html
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that templates hide forms that the viewer cannot submit, and that they test the same permission as the
    /// form's route.
    #[test]
    fn every_form_checks_viewer_permission() {
        let (_, forms) = crate::routes().into_parts();
        let mut checked = 0;
        for (name, text) in expanded_templates() {
            let mut conditions: Vec<&str> = Vec::new();
            for piece in text.split("{%").skip(1) {
                let (tag, html) = piece.split_once("%}").unwrap();
                let tag = tag.trim_matches(['-', ' ']);
                if tag.starts_with("endif") || tag.starts_with("endcall") || tag.starts_with("else") {
                    conditions.pop();
                }
                if tag.starts_with("if ") || tag.starts_with("call ") || tag.starts_with("else") {
                    conditions.push(tag);
                }
                for form in html.split("<form ").skip(1) {
                    let (head, _) = form.split_once('>').unwrap();
                    let action = attribute(head, "action");
                    // The consent switch need not check the viewer's permission, because it shows its state to every
                    // viewer.
                    if !head.contains(r#"method="post""#) || action.starts_with("/desk/") || head.contains("consent") {
                        continue;
                    }
                    checked += 1;
                    // Comment forms do not call `may` themselves. Their page passes the result to them as `may_write`.
                    let checks =
                        |condition: &str| condition.contains("crate::may(") || condition.contains("ui::permitted(");
                    let asks = |condition: &&&str| checks(condition) || condition.contains("may_write");
                    let asked = conditions.iter().rfind(asks);
                    let asked = asked.unwrap_or_else(|| panic!("{name}: {action} is for everybody"));
                    let acts: Vec<FormPermission> = match action.rsplit_once("}}") {
                        None => vec![forms.permission_for(action).unwrap()],
                        Some((_, "")) => Vec::new(),
                        Some((_, step)) => {
                            forms.iter().filter_map(|(path, act)| path.ends_with(step).then_some(act)).collect()
                        }
                    };
                    for act in acts.into_iter().filter(|_| checks(asked)) {
                        assert!(
                            asked.contains(&format!("FormPermission::{act:?})")),
                            "{name}: {asked}, but {action} is {act:?}"
                        );
                    }
                }
            }
        }
        assert!(checked > 40, "{checked}");
    }

    fn attribute<'a>(head: &'a str, name: &str) -> &'a str {
        let (_, value) = head.split_once(&format!(r#"{name}=""#)).unwrap();
        value.split('"').next().unwrap()
    }

    /// Returns the top-level templates with their includes expanded.
    fn expanded_templates() -> Vec<(String, String)> {
        let all = crate::page::tests::templates();
        let mut whole = all.clone();
        let mut included = Vec::new();
        // Expand the includes several times, because an included template can include others.
        for _ in 0..3 {
            for (_, text) in &mut whole {
                for (name, part) in &all {
                    let tag = format!(r#"include "{name}" %}}"#);
                    while let Some(at) = text.find(&tag) {
                        included.push(name.clone());
                        text.replace_range(at..at + tag.len(), &format!("include %}}{part}"));
                    }
                }
            }
        }
        whole.retain(|(name, _)| !included.contains(name));
        whole
    }

    #[test]
    fn permission_note_appears_once_per_page() {
        let left_out = permission_placeholder(FormPermission::Votes).0;
        let who = "You need signing permission to do this.";
        let page =
            format!("<h1>a</h1>{left_out}<p>b</p>{left_out}{}", permission_placeholder(FormPermission::MemberKey).0);
        let note = format!(r#"<p class="note">{who}</p>"#);
        let shown = with_permission_notes(&page);
        assert!(shown.starts_with(&format!("<h1>a</h1>{note}<p>b</p><p class=")), "{shown}");
        assert_eq!(shown.matches(who).count(), 1, "{shown}");
        // A permission note inside a collapsed section appears once more outside that section, where it is always
        // visible.
        let folded = permission_note(FormPermission::Votes, true).0;
        let shown = with_permission_notes(&format!("<details>{folded}</details>{left_out}{left_out}"));
        assert_eq!(shown, format!("<details>{note}</details>{note}"));
        assert_eq!(with_permission_notes("<p>a</p>"), "<p>a</p>");
    }

    #[test]
    fn form_permission_is_looked_up_by_path() {
        let forms = FormRegistry(Arc::new([
            ("/ui/propose".into(), FormPermission::Proposals),
            ("/ui/propose/{what}".into(), FormPermission::Prepare),
            ("/ui/propose/issuer".into(), FormPermission::MemberKey),
            ("/ui/contracts/{id}/results/{result}/approve".into(), FormPermission::Results),
        ]));
        for (path, expected) in [
            ("/ui/propose", Some(FormPermission::Proposals)),
            ("/ui/propose/member", Some(FormPermission::Prepare)),
            ("/ui/propose/issuer", Some(FormPermission::MemberKey)),
            ("/ui/propose/", None),
            ("/ui/propose/a/b", None),
            ("/ui/contracts/a%2Fb/results/r/approve", Some(FormPermission::Results)),
            ("/ui/contracts//results/r/approve", None),
            ("/ui/contracts/a/results/r", None),
        ] {
            assert_eq!(forms.permission_for(path), expected, "{path}");
        }
    }
}
