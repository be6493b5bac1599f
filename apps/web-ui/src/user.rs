//! Several people who use the pages of one member, each with rights of their own. Who they are is decided outside: a request
//! carries its [`Person`], and the pages of such a [desk](crate::Desk) sign nothing without one.

mod approval_view;
mod pending_approval;

use std::{borrow::Borrow, pin::Pin, sync::Arc};

use agent::{Failure, SigningGuard};
use askama::filters::Safe;
use axum::{extract::Request, middleware::Next, response::Response};
use client::TxId;
use serde::{Deserialize, Serialize};

#[cfg(test)]
pub(crate) use approval_view::tests::request_view;
pub(crate) use approval_view::{ApprovalPage, FormSection, approval_page, headline_end, headline_start, is_approval};
pub use approval_view::{ApprovalView, FormAction, Intent};
pub use pending_approval::{Errand, Stage};
pub(crate) use pending_approval::{awaiting, errands, is_held};

tokio::task_local! {
    static PRESENT: Arc<Person>;
}

/// What a form does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Act {
    /// Makes something for the reader, and changes nothing at the service.
    Look,
    /// Prepares a draft or a signature, or opens a result, which the service logs. It binds nobody.
    Prepare,
    /// Writes, changes or removes a draft or a comment. It binds nobody.
    Draft,
    /// Answers a proposal or a document.
    Votes,
    /// Makes or withdraws a proposal.
    Proposals,
    /// Gives or withdraws the consent to a contract.
    Consent,
    /// Lets a result leave, or locks it for good.
    Results,
    /// Asks a question that an approved analysis allows, which spends a part of its budget.
    Ask,
    /// Lets more people read a sealed text.
    Disclosures,
    /// Stores the key of data for clean rooms.
    Keys,
    /// Signs the state of the service, or its restart.
    Confirmations,
    /// Makes, takes or opens a key of the member. This needs the machine that has the key.
    #[serde(rename = "machine")]
    MemberKey,
}

/// Somebody for whom a page is made. Requests carry it as an extension, in an [`Arc`].
#[derive(Debug)]
pub struct Person {
    /// Distinguishes people. What somebody has read is remembered by it.
    pub id: String,
    /// Displayed name.
    pub name: String,
    /// What the forms may do that the person may send. Others are not shown.
    pub acts: Vec<Act>,
    /// Name of the member, if it is known.
    pub member: Option<String>,
    /// Signatures for two people that concern this one.
    pub errands: Vec<Errand>,
    /// That of them whose form stands on the page that is asked for.
    pub here: Option<Errand>,
    /// What keeps the person from signing for now.
    pub notice: Option<String>,
    /// Requests approval mode: the page responds with an [`ApprovalView`] extension instead of a body.
    pub is_approval: bool,
    /// Decides on each signature of the request.
    pub guard: Arc<dyn SigningGuard>,
}

/// Returns the person for whom the present page is made; `None` if the pages belong to one.
pub(crate) fn present() -> Option<Arc<Person>> {
    PRESENT.try_with(Arc::clone).ok()
}

/// Returns whether the reader may send forms that do this. Templates ask it for each form.
///
/// Always `false` in approval mode, where pages show no forms.
pub(crate) fn may(act: Act) -> bool {
    has_permission(act) && !is_approval()
}

/// Returns whether the user's roles allow `act`, regardless of approval mode.
pub(crate) fn has_permission(act: Act) -> bool {
    present().is_none_or(|person| person.acts.contains(&act))
}

/// Makes a page for this person outside of a request for these pages.
pub(crate) fn present_to<T>(person: &Arc<Person>, make: impl FnOnce() -> T) -> T {
    PRESENT.sync_scope(person.clone(), make)
}

/// Refuses all signatures.
#[derive(Debug)]
pub(crate) struct Nobody;

impl SigningGuard for Nobody {
    fn before(&self) -> Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + '_>> {
        let why = "This signature was not requested by a signed-in user.";
        Box::pin(async move { Err(Failure::new(403, "NobodyPresent", why)) })
    }

    fn after<'a>(&'a self, _: &'a [TxId], _: Option<&'a Failure>) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        Box::pin(async {})
    }
}

/// Makes a page for the person of the request.
pub(crate) async fn for_person(mut request: Request, next: Next) -> Response {
    match request.extensions_mut().remove::<Arc<Person>>() {
        Some(person) => PRESENT.scope(person, next.run(request)).await,
        None => next.run(request).await,
    }
}

/// What the forms of all pages do, by their paths.
#[derive(Debug, Clone)]
pub struct Forms(Arc<[(String, Act)]>);

impl Forms {
    pub(crate) fn new(forms: Vec<(String, Act)>) -> Self {
        Self(forms.into())
    }

    /// Returns what a form does that is sent to this path; `None` if no form is.
    #[must_use]
    pub fn act(&self, path: &str) -> Option<Act> {
        let matching = self.0.iter().filter(|(pattern, _)| is_like(pattern, path));
        // A literal segment is preferred to a parameter, as in the router.
        let exact = matching.min_by_key(|(pattern, _)| pattern.matches('{').count());
        exact.map(|(_, act)| *act)
    }

    /// Returns all paths, with parameters in braces.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Act)> {
        self.0.iter().map(|(path, act)| (path.as_str(), *act))
    }
}

fn is_like(pattern: &str, path: &str) -> bool {
    let mut given = path.split('/');
    let same = pattern.split('/').all(|expected| match given.next() {
        Some(segment) if expected.starts_with('{') => !segment.is_empty(),
        segment => segment == Some(expected),
    });
    same && given.next().is_none()
}

// Forms that a person may not send: templates leave them out.

/// Begins the place of a form that was left out. Texts of members pass the escaper, so none of them has it.
const LEFT_OUT: &str = "<!--left out: ";
const END: &str = "-->";
/// Follows [`LEFT_OUT`] if the form is inside a collapsed `details` element.
const FOLDED: &str = "folded: ";

/// Returns what a template has in the place of a form that the reader may not send. [`with_notes`] makes a note of it.
pub(crate) fn who_may(act: Act) -> Safe<String> {
    permission_note(act, false)
}

/// Like [`who_may`], for a form that can be inside a collapsed `details` element.
pub(crate) fn permission_note(act: Act, is_folded: impl Borrow<bool>) -> Safe<String> {
    if is_approval() {
        return Safe(String::new());
    }
    let folded = if *is_folded.borrow() { FOLDED } else { "" };
    let who = match act {
        Act::Look => "You need a role to do this.",
        Act::Prepare => "You need permission to draft, ask questions or sign to do this.",
        Act::Ask => "You need permission to ask questions or sign to do this.",
        Act::Draft => "You need drafting permission to do this.",
        Act::MemberKey => "To do this, use the command line on the machine that holds the key.",
        _ => "You need signing permission to do this.",
    };
    Safe(format!("{LEFT_OUT}{folded}{who}{END}"))
}

/// Says in a finished page who can send the forms that were left out: each sentence once, and in folded parts until then.
pub(crate) fn with_notes(page: &str) -> String {
    let mut told = Vec::new();
    let mut pieces = page.split(LEFT_OUT);
    let mut html = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (who, rest) = piece.split_once(END).unwrap_or_default();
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

    /// Checks that templates leave out the forms that the reader may not send, and that they ask about the act of the route.
    #[test]
    fn each_form_asks_whether_the_reader_may_send_it() {
        let (_, forms) = crate::routes().into_parts();
        let mut checked = 0;
        for (name, text) in whole_templates() {
            let mut conditions: Vec<&str> = Vec::new();
            for piece in text.split("{%").skip(1) {
                let (tag, html) = piece.split_once("%}").unwrap();
                let tag = tag.trim_matches(['-', ' ']);
                if tag.starts_with("endif") || tag.starts_with("else") {
                    conditions.pop();
                }
                if tag.starts_with("if ") || tag.starts_with("else") {
                    conditions.push(tag);
                }
                for form in html.split("<form ").skip(1) {
                    let (head, _) = form.split_once('>').unwrap();
                    let action = attribute(head, "action");
                    // A switch shows its state to everybody.
                    if !head.contains(r#"method="post""#) || action.starts_with("/desk/") || head.contains("consent") {
                        continue;
                    }
                    checked += 1;
                    // Comments know it from their page.
                    let asks = |condition: &&&str| condition.contains("crate::may(") || condition.contains("may_write");
                    let asked = conditions.iter().rfind(asks);
                    let asked = asked.unwrap_or_else(|| panic!("{name}: {action} is for everybody"));
                    let acts: Vec<Act> = match action.rsplit_once("}}") {
                        None => vec![forms.act(action).unwrap()],
                        Some((_, "")) => Vec::new(),
                        Some((_, step)) => forms
                            .iter()
                            .filter_map(|(path, act)| path.ends_with(step).then_some(act))
                            .collect(),
                    };
                    for act in acts.into_iter().filter(|_| asked.contains("may(")) {
                        assert!(
                            asked.contains(&format!("Act::{act:?})")),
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

    /// Returns the templates that no other one includes, with the ones that they include.
    fn whole_templates() -> Vec<(String, String)> {
        let all = crate::page::tests::templates();
        let mut whole = all.clone();
        let mut included = Vec::new();
        // An included one can include another.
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
    fn a_page_says_once_who_can_send_what_it_leaves_out() {
        let left_out = who_may(Act::Votes).0;
        let who = "You need signing permission to do this.";
        let page = format!("<h1>a</h1>{left_out}<p>b</p>{left_out}{}", who_may(Act::MemberKey).0);
        let note = format!(r#"<p class="note">{who}</p>"#);
        let shown = with_notes(&page);
        assert!(
            shown.starts_with(&format!("<h1>a</h1>{note}<p>b</p><p class=")),
            "{shown}"
        );
        assert_eq!(shown.matches(who).count(), 1, "{shown}");
        // What is said in a folded part is said again where everybody sees it.
        let folded = permission_note(Act::Votes, true).0;
        let shown = with_notes(&format!("<details>{folded}</details>{left_out}{left_out}"));
        assert_eq!(shown, format!("<details>{note}</details>{note}"));
        assert_eq!(with_notes("<p>a</p>"), "<p>a</p>");
    }

    #[test]
    fn a_form_is_found_by_the_path_to_which_it_is_sent() {
        let forms = Forms(Arc::new([
            ("/ui/propose".into(), Act::Proposals),
            ("/ui/propose/{what}".into(), Act::Prepare),
            ("/ui/propose/issuer".into(), Act::MemberKey),
            ("/ui/contracts/{id}/results/{result}/approve".into(), Act::Results),
        ]));
        for (path, expected) in [
            ("/ui/propose", Some(Act::Proposals)),
            ("/ui/propose/member", Some(Act::Prepare)),
            ("/ui/propose/issuer", Some(Act::MemberKey)),
            ("/ui/propose/", None),
            ("/ui/propose/a/b", None),
            ("/ui/contracts/a%2Fb/results/r/approve", Some(Act::Results)),
            ("/ui/contracts//results/r/approve", None),
            ("/ui/contracts/a/results/r", None),
        ] {
            assert_eq!(forms.act(path), expected, "{path}");
        }
    }
}
