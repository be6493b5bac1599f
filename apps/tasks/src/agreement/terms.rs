//! Describes contract terms in plain language.

pub mod args;
mod budgets;
pub mod changes;
pub mod comparison;
mod countersigners;
pub mod default_budget;
pub mod extension;
pub mod parse;
pub mod presets;
pub mod purpose;

pub use budgets::{budget, budget_option, charge, fetch_renewed_budgets};
use client::{Names, TermsStatus};
pub use countersigners::fetch_countersigners;
use itertools::Itertools;
use protocol::{
    Principal, PrincipalKind, ResultTerms,
    terms::{Limit, LimitedKind, Terms, TermsDocument, key},
};
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::{Phrase, phrase::last_day};

/// The time units for rate limit windows, each with its length in seconds and its indefinite article.
pub const UNITS: [(&str, u64, &str); 5] =
    [("second", 1, "a"), ("minute", 60, "a"), ("hour", 3600, "an"), ("day", 86_400, "a"), ("week", 604_800, "a")];

/// Labels that other crates use to recognise a term's description, so that rewording one cannot change their behaviour.
pub mod label {
    pub const PURPOSE: &str = "Purpose";
    pub const PARTIES: &str = "Parties";
    pub const END: &str = "End";
    pub const BUDGETS: &str = "Budgets";
    pub const RESULTS: &str = "Results";
    pub const REPLACES: &str = "Replaces";
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermDescription {
    /// The term's label, such as `Parties`. For a term that this version does not recognise, its raw name.
    pub label: String,
    /// The term's provisions, each a sentence without a full stop. Empty for an unrecognised term.
    pub phrases: Vec<Phrase>,
    /// The raw JSON of an unrecognised term, so that it is shown verbatim rather than omitted.
    pub value: Option<String>,
}

impl TermDescription {
    fn new(label: &str, phrases: Vec<Phrase>) -> Self {
        Self { label: label.to_owned(), phrases, value: None }
    }

    fn from_unknown_term(name: &str, value: &Value) -> Self {
        Self { value: Some(value.to_string()), ..Self::new(name, Vec::new()) }
    }
}

/// Returns whether the terms seal the contract text, so that only the parties can read it.
pub fn is_sealed(terms: Option<&Value>) -> bool {
    terms.is_some_and(|terms| Terms::from_json_lossy(terms).sealed)
}

/// Returns whether results need approval under these terms.
pub fn has_reviewers(terms: Option<&Value>) -> bool {
    terms.is_some_and(|terms| Terms::from_json_lossy(terms).results.is_some())
}

/// Returns the terms of an accepted contract, including extensions. They are empty if the contract has no terms.
pub fn in_force(status: &TermsStatus) -> Terms {
    document_in_force(status).known
}

/// Like [`in_force`], but keeps the terms that this version of cgs does not know.
pub(crate) fn document_in_force(status: &TermsStatus) -> TermsDocument {
    status.terms.clone().unwrap_or_default()
}

/// Describes all of a contract's terms. For an accepted contract, `status` supplies the remaining release limits and
/// budgets.
pub fn facts(document: &TermsDocument, status: Option<&TermsStatus>, names: &Names) -> Vec<TermDescription> {
    let Terms {
        parties: party_ids,
        sealed,
        valid_until: _,
        limits,
        budgets,
        results: result_terms,
        replaces,
        private_outputs,
        spark,
    } = &document.known;
    let decide = match party_ids {
        Some(ids) => parties(ids, names),
        None => Phrase::new("all voting members, any of which can stop the contract"),
    };
    let mut facts = vec![
        TermDescription::new(label::PARTIES, vec![decide]),
        TermDescription::new(label::END, vec![describe_expiry(document.expiry_text())]),
    ];
    let left = |at: usize| status.and_then(|status| status.left.get(at)).copied();
    let limits = limits.iter().enumerate().filter(|(_, one)| one.countersigner().is_none());
    let listed = |id| Phrase::default().name(names.of(id)).text(COUNTERSIGNS);
    let lists = [
        TermDescription::new("Release limits", limits.map(|(at, one)| limit(one, left(at), names)).collect()),
        TermDescription::new("Countersigning", document.known.countersigners().map(listed).collect()),
    ];
    facts.extend(lists.into_iter().filter(|term| !term.phrases.is_empty()));
    if !budgets.is_empty() {
        let left = |name: &str| {
            status.and_then(|status| status.budgets.iter().find(|budget_status| budget_status.name == name))
        };
        let budgets = budgets.iter().map(|term| budget(term, left(&term.name), names));
        facts.push(TermDescription::new(label::BUDGETS, budgets.collect()));
    }
    let unknown = document.unknown().map(|(name, value)| (name, TermDescription::from_unknown_term(name, value)));
    let mut additional: Vec<_> = unknown.collect();
    if *sealed {
        additional.push((key::SEALED, TermDescription::new("Text", vec![Phrase::new(SEALED)])));
    }
    if let Some(result_terms) = result_terms {
        additional.push((key::RESULTS, TermDescription::new(label::RESULTS, vec![results(result_terms, names)])));
    }
    if *private_outputs {
        let phrase = Phrase::new(PRIVATE_OUTPUTS);
        additional.push((key::PRIVATE_OUTPUTS, TermDescription::new("Private outputs", vec![phrase])));
    }
    if *spark {
        let phrase = Phrase::new(SPARK);
        additional.push((key::SPARK, TermDescription::new("Spark jobs", vec![phrase])));
    }
    facts.extend(document.in_original_order(additional));
    if let Some(replaced) = replaces {
        let ending = if status.is_some() { WAS_REPLACED } else { REPLACED };
        let phrase = Phrase::new("the contract ").name(replaced).text(ending);
        facts.push(TermDescription::new(label::REPLACES, vec![phrase]));
    }
    facts
}

/// Explains what happens to clean rooms after a contract's last day.
const AFTER_LAST_DAY: &str = "the contract expires at midnight UTC, after which clean rooms no longer receive keys";

/// Describes when a contract expires. If it expires at midnight UTC, its last full day is shown.
fn describe_expiry(valid_until: Option<&str>) -> Phrase {
    let phrase = Phrase::default();
    let Some(text) = valid_until else {
        return phrase.text("none");
    };
    if let Some(day) = last_day(text) {
        return phrase.text(&format!("the last day is {day}; {AFTER_LAST_DAY}"));
    }
    if OffsetDateTime::parse(text, &Rfc3339).is_err() {
        return phrase.name(text);
    }
    phrase.text(&format!("{}, after which clean rooms no longer receive keys", crate::format_moment(text)))
}

/// Lists a contract's parties and explains that they decide on it.
pub fn parties(parties: &[String], names: &Names) -> Phrase {
    Phrase::default()
        .names(sorted_names(parties, names).into_iter())
        .text(" (only they vote; each can stop the contract)")
}

/// Explains what happens to a contract that is being replaced. Worded to follow that contract's name.
const REPLACED: &str = ", which ends when this contract is accepted. Its secrets and keys carry over, as does the \
    spending against budgets with the same name";

const WAS_REPLACED: &str = ", which ended when this contract was accepted. Its secrets and keys carried over, as did the \
    spending against budgets with the same name";

const COUNTERSIGNS: &str =
    " must countersign from its first deposit, unless it has left. Clean rooms and results wait for its machine";

/// Describes a contract text that is sealed.
const SEALED: &str = "sealed, so only the parties and their clean rooms can read it";

/// Describes the term that allows private outputs.
const PRIVATE_OUTPUTS: &str = "allowed, so a job can give one party a file that the other reviewers cannot read, \
    if the owner of every input signs that job";

/// Describes the term that allows jobs on Spark.
const SPARK: &str = "allowed, so a job can run on several machines if the owner of every input signs it. Hosts and \
    storage providers then see which parts of the data are read and how much traffic flows, so a malicious script can \
    signal rows to them without any review";

/// Describes a release limit and, if known, how much of it remains, such as `20 releases of secret key of ada, 13 left`
/// or `1 token an hour`. The CLI uses the same vocabulary for limits.
pub fn limit(limit: &Limit, left: Option<u64>, names: &Names) -> Phrase {
    let Limit { kind, item, most, per_seconds } = limit;
    let phrase = match item {
        Some(item) => {
            let phrase = Phrase::new(&crate::pluralise(*most, "release")).text(" of secret ");
            match item.split_once('_').filter(|(owner, _)| is_owner(owner, names)) {
                Some((owner, secret)) => phrase.name(secret).text(" of ").name(names.of(owner)),
                None => phrase.name(item),
            }
        }
        None => Phrase::new(&format!("{most} ")).kinds(kind, *most),
    };
    let window = per_seconds.map(window).unwrap_or_default();
    let left = left.map(|left| format!(", {left} left")).unwrap_or_default();
    phrase.text(&window).text(&left)
}

/// Formats a release limit in the syntax that the CLI accepts, such as `secret ada/vitals: 20` or `tokens: 1 an hour`.
pub fn limit_option(limit: &Limit, names: &Names) -> String {
    let Limit { kind, item, most, per_seconds } = limit;
    let kind = kind.name();
    let what = match item.as_deref().map(|item| item.split_once('_').ok_or(item)) {
        Some(Ok((owner, secret))) => format!("{kind} {}/{secret}", names.of(owner)),
        Some(Err(item)) => format!("{kind} {item}"),
        None => format!("{kind}s"),
    };
    let window = per_seconds.map(window).unwrap_or_default();
    format!("{what}: {most}{window}")
}

fn is_owner(id: &str, names: &Names) -> bool {
    names.get(id).is_some() || crypto::is_sha256(id)
}

impl Phrase {
    /// Appends the kind of item that a limit counts, pluralised for `count`. An unrecognised kind is treated as
    /// party-supplied text.
    fn kinds(self, kind: &LimitedKind, count: u64) -> Self {
        let plural = match kind {
            LimitedKind::Secret => "secrets",
            LimitedKind::Token => "tokens",
            LimitedKind::Certificate => "certificates",
            LimitedKind::Signature => "signatures",
            LimitedKind::Unknown(name) => return self.name(name),
        };
        self.text(if count == 1 { kind.name() } else { plural })
    }
}

/// Formats a rate limit's window, such as ` an hour` or ` per 10 minutes`.
fn window(seconds: u64) -> String {
    match UNITS.into_iter().rev().find(|(_, unit, _)| seconds.is_multiple_of(*unit)) {
        Some((unit, one, article)) if seconds == one => format!(" {article} {unit}"),
        Some((unit, one, _)) => format!(" per {} {unit}s", seconds / one),
        None => format!(" per {seconds} seconds"),
    }
}

fn reader_name(reader: &Principal, names: &Names) -> String {
    match reader.kind {
        PrincipalKind::Member => names.of(&reader.id).to_owned(),
        PrincipalKind::User => format!("user {}", reader.id),
    }
}

/// Describes the approval of results.
pub fn results(terms: &ResultTerms, names: &Names) -> Phrase {
    let ResultTerms { reviewers, needs: _, recipients, first_reviewers } = terms;
    let reviewers = sorted_names(reviewers, names);
    let recipients: Vec<String> = recipients.iter().map(|recipient| reader_name(recipient, names)).sorted().collect();
    let first = sorted_names(first_reviewers.iter().flatten(), names);
    let needs = terms.needed();
    let has = if needs == 1 { " has" } else { " have" };
    let phrase = Phrase::new("each result is released only after ");
    let phrase = if needs == reviewers.len() { phrase } else { phrase.text(&format!("{needs} of ")) };
    let are_all_first = first.len() > 1 && first == reviewers;
    let phrase = phrase.names(reviewers.into_iter()).text(has).text(" approved it");
    let phrase = match first.len() {
        0 if !terms.is_reviewable() => {
            phrase.text("; no result can be approved until the contract is extended to specify who reviews first")
        }
        0 => phrase,
        _ if are_all_first => phrase.text("; any requester reads it last, and the others could keep a copy"),
        count => {
            let look = if count == 1 { "reviews" } else { "review" };
            let phrase = phrase.text("; ").names(first.into_iter());
            phrase.text(&format!(" {look} each result first and could keep a copy without approving it"))
        }
    };
    phrase.text("; results go to ").names(recipients.iter().map(String::as_str))
}

/// Returns the members' names in alphabetical order, since the order of their IDs is effectively random.
fn sorted_names<'a>(ids: impl IntoIterator<Item = &'a String>, names: &'a Names) -> Vec<&'a str> {
    ids.into_iter().map(|id| names.of(id)).sorted().collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn terms(reviewers: &[&str], needs: u64, recipients: &[&str], first: &[&str]) -> Value {
        let recipients: Vec<Value> = recipients.iter().map(|id| json!({ "id": id, "idType": "member" })).collect();
        json!({ "reviewers": reviewers, "needs": needs, "recipients": recipients, "firstReviewers": first })
    }

    fn read_results(term: &Value) -> Option<ResultTerms> {
        TermsDocument::read(&json!({ "results": term })).unwrap().known.results
    }

    #[test]
    fn d44_results_need_reviewer_who_can_see_them_first() {
        let is_reviewable = |term: &Value| read_results(term).is_none_or(|term| term.is_reviewable());
        let both = ["ada", "birch"];
        for (terms, expected) in [
            (terms(&both, 2, &both, &[]), false),
            (terms(&both, 2, &both, &["ada"]), true),
            (terms(&both, 2, &["ada"], &[]), true),
            (terms(&both, 1, &both, &[]), true),
            (terms(&["ada", "birch", "cedar"], 3, &["ada", "birch", "cedar"], &["ada"]), false),
            (terms(&["ada", "birch", "cedar"], 3, &["ada", "birch", "cedar"], &["ada", "cedar"]), true),
            (json!({ "moon": 1 }), true),
        ] {
            assert_eq!(is_reviewable(&terms), expected, "{terms}");
        }
        let user = json!({"reviewers": ["ada", "u"], "needs": 2, "recipients": [{"id": "ada", "idType": "user"}]});
        assert!(is_reviewable(&user), "a user with the id of a member is somebody else");
    }

    #[test]
    fn result_terms_identify_first_reviewer() {
        let both = ["birch", "ada"];
        let said = |terms: &Value| results(&read_results(terms).unwrap(), &Names::default()).to_string();
        assert_eq!(
            said(&terms(&both, 2, &both, &["ada"])),
            "each result is released only after ada and birch have approved it; ada reviews each result first and \
             could keep a copy without approving it; results go to ada and birch"
        );
        assert!(said(&terms(&both, 2, &both, &[])).contains("no result can be approved"));
        assert!(
            said(&terms(&both, 1, &["ada"], &[]))
                .starts_with("each result is released only after 1 of ada and birch has approved it")
        );
        assert_eq!(read_results(&json!({ "moon": 1 })), None);
    }

    #[test]
    fn all_terms_are_described() {
        let terms = json!({
            "parties": ["birch", "ada"], "validUntil": "2027-07-01T00:00:00Z", "moon": {"full": true}, "sealed": true,
            "limits": [{"kind": "secret", "most": 20}, {"kind": "token", "most": 5, "perSeconds": 3600}], "replaces": "old",
        });
        let facts = facts(&TermsDocument::read(&terms).unwrap(), None, &Names::default());
        let said = |fact: &TermDescription| {
            let phrases: Vec<String> = fact.phrases.iter().map(ToString::to_string).collect();
            format!("{}: {}{}", fact.label, phrases.join(" / "), fact.value.as_deref().unwrap_or_default())
        };
        let expected = [
            "Parties: ada and birch (only they vote; each can stop the contract)",
            "End: the last day is 30 June 2027; the contract expires at midnight UTC, after which clean rooms no \
             longer receive keys",
            "Release limits: 20 secrets / 5 tokens an hour",
            "moon: {\"full\":true}",
            "Text: sealed, so only the parties and their clean rooms can read it",
            "Replaces: the contract old, which ends when this contract is accepted. Its secrets and keys carry over, \
             as does the spending against budgets with the same name",
        ];
        assert_eq!(facts.iter().map(said).collect::<Vec<_>>(), expected);
        let end = |text: &str| super::describe_expiry(Some(text)).to_string();
        assert_eq!(end("2027-07-01T09:05:00Z"), "2027-07-01 09:05 UTC, after which clean rooms no longer receive keys");
    }

    #[test]
    fn d182_countersigner_is_not_described_as_a_limit() {
        let listed = Limit::for_countersigner("birch").to_json();
        for (limits, expected) in [
            (json!([listed]), vec!["Countersigning"]),
            (json!([listed, {"kind": "token", "most": 5}]), vec!["Release limits", "Countersigning"]),
        ] {
            let found = facts(&TermsDocument::read(&json!({ "limits": limits })).unwrap(), None, &Names::default());
            assert_eq!(found[2..].iter().map(|fact| fact.label.as_str()).collect::<Vec<_>>(), expected);
            assert!(found[2..].iter().all(|fact| fact.phrases.len() == 1), "{found:?}");
        }
    }

    #[test]
    fn limit_description_shows_remainder() {
        let said = |kind: &str, item: Option<&str>, most, per_seconds, left| {
            let one =
                Limit { kind: LimitedKind::from_name(kind).unwrap(), item: item.map(str::to_owned), most, per_seconds };
            limit(&one, left, &Names::default()).to_string()
        };
        let secret = "ab".repeat(32) + "_key_1";
        for (expected, text) in [
            ("20 releases of secret key_1 of abababababab, 13 left", said("secret", Some(&secret), 20, None, Some(13))),
            ("1 release of secret a_b", said("secret", Some("a_b"), 1, None, None)),
            ("1 token an hour", said("token", None, 1, Some(3600), None)),
            ("5 signatures per 10 minutes, 0 left", said("signature", None, 5, Some(600), Some(0))),
            ("2 certificates per 61 seconds", said("certificate", None, 2, Some(61), None)),
        ] {
            assert_eq!(text, expected);
        }
    }
}
