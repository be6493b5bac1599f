//! Renders clean room attestation policies.

use askama::{Template, filters::Safe};
use itertools::Itertools;
use serde_json::{Map, Value};
use strict_input::json::unquoted;
use tasks::policies::description::{ComparedRequirements, EvidenceRequirements, PolicyRequirement, accepted_values};
pub(crate) use tasks::policies::description::{allows_any_program, alternatives, warnings};

use crate::text::{escape, hash};

/// Minimum length at which a hexadecimal string is treated as a digest.
const MIN_DIGEST_DIGITS: usize = 32;

#[derive(Template)]
#[template(path = "policy.html")]
struct PolicyView {
    alternatives: Vec<EvidenceRequirements>,
}

/// Renders an attestation policy. The result is empty if the policy has no claims.
pub(crate) fn html(policy: &Map<String, Value>) -> askama::Result<Safe<String>> {
    let alternatives = alternatives(policy);
    PolicyView { alternatives }.render().map(Safe)
}

#[derive(Template)]
#[template(path = "contracts/policy.html")]
struct PolicySummary {
    alternatives: Vec<EvidenceRequirements>,
}

/// Like [`html`], but with the claims folded away behind their sentences. It is for a policy that is already agreed.
pub(crate) fn summary_html(policy: &Map<String, Value>) -> askama::Result<Safe<String>> {
    let alternatives = alternatives(policy);
    PolicySummary { alternatives }.render().map(Safe)
}

#[derive(Template)]
#[template(path = "claims.html")]
struct ComparisonView<'a> {
    groups: &'a [ComparedRequirements],
    is_first: bool,
}

/// Renders the requirements of two policies, with the differences marked unless the new policy is the first.
pub(crate) fn comparison_html(groups: &[ComparedRequirements]) -> askama::Result<Safe<String>> {
    let is_first = groups.iter().flat_map(|group| &group.lines).all(|(before, _)| before.is_none());
    ComparisonView { groups, is_first }.render().map(Safe)
}

impl ComparisonView<'_> {
    /// Returns the sentence and the claims of a requirement, as HTML.
    fn parts(&self, (before, after): &(Option<PolicyRequirement>, Option<PolicyRequirement>)) -> [String; 2] {
        let parts: [fn(&PolicyRequirement) -> String; 2] = [|line| escape(&line.sentence), |line| proof(line).0];
        parts.map(|part| match (before.as_ref().map(part), after.as_ref().map(part)) {
            (before, Some(after)) if self.is_first || before.as_ref() == Some(&after) => after,
            (before, after) => crate::text::mark_change(before.as_deref(), after.as_deref()),
        })
    }
}

/// Renders the claims behind a requirement.
fn proof(requirement: &PolicyRequirement) -> Safe<String> {
    Safe(requirement.claims.iter().map(|(name, values)| claim_html(name, values)).join("<br>"))
}

fn claim_html(name: &str, values: &Value) -> String {
    let is_digest = |value: &&Value| {
        value
            .as_str()
            .is_some_and(|text| text.len() >= MIN_DIGEST_DIGITS && text.bytes().all(|digit| digit.is_ascii_hexdigit()))
    };
    let values = accepted_values(values);
    if values.iter().any(is_digest) {
        let digests = values.iter().map(|value| hash(&unquoted(value)).0).join(" or ");
        return format!("<code>{}</code> {digests}", escape(name));
    }
    let values = values.into_iter().map(unquoted).join(" or ");
    format!("<code>{}: {}</code>", escape(name), escape(&values))
}

#[cfg(test)]
mod tests {
    use attestation::{TrustedOperator, uvm::AZURE_ISSUER};
    use serde_json::json;

    use super::*;

    fn describe(policy: &Value) -> Vec<PolicyRequirement> {
        alternatives(policy.as_object().unwrap()).into_iter().flat_map(|kind| kind.claims).collect()
    }

    #[test]
    fn trusted_host_is_flagged_and_its_operator_is_escaped() {
        let policy = json!({ TrustedOperator::CLAIM: [format!("{} <b>Uni</b>\u{202e}", "ab".repeat(32))] });
        let requirements = describe(&policy);
        assert_eq!((requirements.len(), requirements[0].is_bad), (1, true));
        let page = html(policy.as_object().unwrap()).unwrap().0;
        assert!(page.contains("No hardware protects the data") && page.contains("Uni"), "{page}");
        assert!(!page.contains("<b>Uni") && !page.contains('\u{202e}'), "{page}");
        assert_eq!(warnings(policy.as_object().unwrap()), [""; 0], "the requirement already says it");
    }

    #[test]
    fn policy_is_summarised_in_sentences() {
        let policy = json!({
            "uvm_endorsements-did": [AZURE_ISSUER],
            "uvm_endorsements-svn": ["101"],
            "x-ms-sevsnpvm-hostdata": ["ab".repeat(32)],
            "x-ms-sevsnpvm-is-debuggable": [false],
            "pcr4": ["<b>"],
        });
        let claims = describe(&policy);
        let sentences: Vec<&str> = claims.iter().map(|claim| claim.sentence.as_str()).collect();
        assert_eq!(
            sentences,
            [
                "The clean room runs only the agreed containers.",
                "Debugging is disabled, so the host cannot see inside the clean room.",
                "The underlying virtual machine (version 101 or later) is signed by its publisher.",
                "The machine has booted exactly the agreed software."
            ]
        );
        assert!(proof(&claims[0]).0.contains("<span>abababab</span>"), "{}", proof(&claims[0]).0);
        assert_eq!(proof(&claims[3]).0, "<code>pcr4: &#60;b&#62;</code>");
        assert!(claims.iter().all(|claim| !claim.is_bad));
    }

    #[test]
    fn non_microsoft_uvm_issuer_is_flagged() {
        let claims = describe(&json!({"uvm_endorsements-did": [AZURE_ISSUER, "did:x509:0"]}));
        assert!(claims[0].is_bad && claims[0].sentence.contains("an issuer other than Microsoft"));
    }

    #[test]
    fn policy_allowing_debugging_is_flagged() {
        for values in [json!([true]), json!([false, true]), json!(true)] {
            let claims = describe(&json!({ "x-ms-sevsnpvm-is-debuggable": values.clone() }));
            assert!(claims[0].is_bad && claims[0].sentence.contains("can see inside"), "{values}");
        }
        assert!(describe(&json!({"x-ms-sevsnpvm-hostdata": ["none"]}))[0].sentence.starts_with("No containers"));
        assert!(describe(&json!({})).is_empty());
        // This is the digest of the allow-all container policy generated by Azure's tools.
        let open = describe(
            &json!({"x-ms-sevsnpvm-hostdata": ["73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20"]}),
        );
        assert!(open[0].is_bad && open[0].sentence.starts_with("Any program"), "{}", open[0].sentence);
    }

    #[test]
    fn summary_folds_claims_but_not_warnings() {
        let open = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
        let policy = json!({"x-ms-sevsnpvm-hostdata": [open], "uvm_endorsements-did": [AZURE_ISSUER]});
        let html = summary_html(policy.as_object().unwrap()).unwrap().0;
        let (visible, folded) = html.split_once("<details").unwrap();
        assert!(visible.contains(r#"<li class="no">Any program can run"#), "{visible}");
        assert!(!visible.contains("did:x509") && folded.contains("did:x509"), "{html}");
    }

    #[test]
    fn every_policy_claim_is_shown() {
        let policy = json!({"container-software-feed": ["trainer"], "uvm_endorsements-svn": [], "no-such-claim": [1]});
        let html = html(policy.as_object().unwrap()).unwrap().0;
        for name in policy.as_object().unwrap().keys() {
            assert!(html.contains(name), "{name}: {html}");
        }
        assert!(html.contains("No clean room can meet these requirements"), "{html}");
    }

    #[test]
    fn evidence_kinds_are_shown_as_alternatives() {
        let one = html(json!({"x-ms-sevsnpvm-hostdata": ["ab"]}).as_object().unwrap()).unwrap().0;
        let two = html(json!({"x-ms-sevsnpvm-hostdata": ["ab"], "oid": ["u"]}).as_object().unwrap()).unwrap().0;
        assert!(!one.contains("<h3>") && two.matches("<h3>").count() == 2, "{two}");
    }
}
