mod pod_authority;

use attestation::TrustedOperator;
use client::{Action, Member, MemberContracts, PersonalValue, PersonalValueState, Write};
use crypto::certificates_from_pem;
use itertools::Itertools;
use protocol::{JsonFields as _, is_counted, tables};
use serde_json::{Map, Value};
use text_diff::one_line;

use crate::{
    format_date, format_moment,
    policies::lint,
    voting::{actions::raw_argument, changes::key_of},
};

/// A warning about how renewing the service certificate affects pods.
pub const PODS_AFTER_RENEWAL: &str = "pods whose init data contains the current service certificate will fail to \
     start once it expires. Before then, update their init data with the certificate of the service's \
     pod authority, which remains valid across renewals and recoveries. Their contracts will also need a policy \
     with the new digest";

/// Returns one-line remarks on a changed record, covering facts and mistakes that its diff does not show.
pub(crate) fn remarks(write: &Write) -> Vec<String> {
    let mut remarks = placeholder_remarks(write);
    remarks.extend(certificate_remarks(write));
    let fixed = [pod_authority::remark(write), voting_remark(write), recovery_owner_remark(write)];
    remarks.extend(fixed.into_iter().flatten().map(str::to_owned));
    remarks.extend(policy_remarks(write));
    remarks
}

/// Flags certificates that are only placeholders in a preview, because the service issues the real certificate when the
/// proposal is accepted.
fn placeholder_remarks(write: &Write) -> Vec<String> {
    let placeholder = "this certificate is a placeholder for the one that is issued when the proposal is accepted";
    let [before, after] = [&write.before, &write.after].map(|record| record.as_ref()?.get("cert"));
    match write.table.as_str() {
        "public:ccf.gov.nodes.endorsed_certificates" if write.after.is_some() => vec![placeholder.to_owned()],
        "public:ccf.gov.service.info" if before != after => vec![placeholder.to_owned(), PODS_AFTER_RENEWAL.to_owned()],
        _ => Vec::new(),
    }
}

/// Describes each certificate in a changed record.
fn certificate_remarks(write: &Write) -> Vec<String> {
    let text = write.after.as_ref().and_then(Value::as_str).unwrap_or_default();
    let found = certificates_from_pem(text).unwrap_or_default();
    let describe = |certificate: &crypto::Certificate| {
        let subject = one_line(certificate.subject()).into_owned();
        let id = certificate.id();
        let from = format_date(certificate.not_before());
        let to = format_date(certificate.not_after());
        format!("certificate for {subject}, valid from {from} to {to}, SHA-256 {id}")
    };
    found.iter().map(describe).collect()
}

/// Reports a change to a member's voting rights under the default constitution.
fn voting_remark(write: &Write) -> Option<&'static str> {
    let counts = |record: &Value| is_counted(record.get("member_data").unwrap_or(&Value::Null));
    let [before, after] = member_records(write).map(|record| record.map(counts));
    Some(match after.filter(|_| before != after)? {
        true => "this is a voting member, so once it is active, nothing is accepted without its vote",
        false => "this is not a voting member",
    })
}

/// Warns if a member becomes able to recover the service, and therefore decrypt its secrets, on its own.
fn recovery_owner_remark(write: &Write) -> Option<&'static str> {
    let owns = |record: &Value| record.text("recovery_role") == Some("Owner");
    let [owned, will_own] = member_records(write).map(|record| record.is_some_and(owns));
    (will_own && !owned).then_some("this member's recovery share is enough on its own to decrypt the service's secrets")
}

/// Reports mistakes in the claims of a changed attestation policy.
fn policy_remarks(write: &Write) -> Vec<String> {
    let is_policy = write.table.starts_with(tables::POLICIES);
    match (key_of(write), &write.after) {
        (Some(claim @ "verifier"), Some(values)) if is_policy => {
            let policy = Map::from_iter([(claim.to_owned(), values.clone())]);
            lint::describe_trusted_parties(&policy).into_iter().collect()
        }
        (Some(claim @ TrustedOperator::CLAIM), Some(values)) if is_policy => {
            lint::check_policy(&Map::from_iter([(claim.to_owned(), values.clone())]))
        }
        (Some(claim), Some(values)) if is_policy => lint::check_claim(claim, values),
        (Some(_), Some(next)) if write.table == tables::NEXT_POLICIES => scheduled_policy_remarks(next),
        _ => Vec::new(),
    }
}

/// Explains that a scheduled policy replacement can be cancelled, and reports any mistakes in its claims.
fn scheduled_policy_remarks(next: &Value) -> Vec<String> {
    let from = format_moment(next.text("from").unwrap_or_default());
    let stop = format!("any party can cancel the replacement and keep the current policy until {from}");
    let claims = next.get("claims").and_then(Value::as_object);
    let trust = claims.and_then(lint::describe_trusted_parties);
    let mistakes = claims.map(lint::check_claims).unwrap_or_default();
    std::iter::once(one_line(&stop).into_owned())
        .chain(trust)
        .chain(claims.and_then(lint::describe_trusted_hosts))
        .chain(mistakes)
        .collect()
}

/// Returns a member's record before and after a write. Both are `None` for a write to another table.
fn member_records(write: &Write) -> [Option<&Value>; 2] {
    [&write.before, &write.after].map(|record| record.as_ref().filter(|_| write.table == "public:ccf.gov.members.info"))
}

// Remarks on personal data, such as user names, which a proposal's actions contain only as digests.

/// Returns a label for the field that holds a personal value, such as `preferred_username of invitation analyst`.
pub(crate) fn field_of(value: &PersonalValue) -> String {
    format!("{} of {} {}", value.field, value.kind, value.id)
}

/// Explains why members cannot vote for a proposal with these personal values. Returns `None` if the service returned
/// every value that the proposer signed.
pub(crate) fn unverified_value_message(values: &[PersonalValue]) -> Option<String> {
    let unknown = values.iter().find(|value| value.state != PersonalValueState::Verified)?;
    let name = field_of(unknown);
    Some(match unknown.state {
        PersonalValueState::Forged => {
            format!("the {name} that the service returned does not match what the proposer signed")
        }
        _ => format!("the service does not have the {name}, so the person cannot be identified"),
    })
}

// Consequences of a member's departure.

/// Maximum number of contracts listed in one line. Any others are only counted.
const MAX_NAMED: usize = 20;

/// Describes the consequences of a member's departure, one per line. Contracts that are certain to stop come first.
///
/// `contracts` are those to which the member is a party. Unless the member is `removed`, it only loses its vote.
pub(crate) fn describe_departure(name: &str, contracts: &MemberContracts, removed: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if !contracts.named.is_empty() {
        let stop = if removed { "stop" } else { "pause" };
        let named = list(&contracts.named);
        lines.push(format!(
            "Without {name} as a party, these contracts will {stop} and their clean rooms will receive nothing: \
             {named}"
        ));
    }
    if removed && !contracts.of_all.is_empty() {
        let named = list(&contracts.of_all);
        lines.push(format!(
            "If {name} is removed without its own vote, these contracts between all members will also stop: \
             {named}"
        ));
    }
    if removed {
        lines.push(format!("If {name} is removed without its own vote, its stored secrets will be deleted"));
    }
    lines.into_iter().map(|line| one_line(&line).into_owned()).collect()
}

fn list(contracts: &[String]) -> String {
    let more = contracts.len().saturating_sub(MAX_NAMED);
    let named = contracts.iter().take(MAX_NAMED).join(", ");
    if more == 0 { named } else { format!("{named} and {more} more") }
}

/// Returns the IDs of the voting members that a proposal would remove or make non-voting.
pub(crate) fn departing_voters<'a>(actions: &[Action], members: impl Iterator<Item = &'a Member>) -> Vec<&'a str> {
    let leaves = |member: &&Member| member.is_counted() && actions.iter().any(|action| ends_vote(action, member));
    members.filter(leaves).map(|member| member.id.as_str()).collect()
}

fn ends_vote(action: &Action, member: &Member) -> bool {
    if raw_argument(action, "member_id").and_then(Value::as_str) != Some(&member.id) {
        return false;
    }
    match action.name.as_str() {
        "remove_member" => true,
        "set_member_data" => !raw_argument(action, "member_data").is_none_or(is_counted),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey, issue};
    use serde_json::json;

    use super::*;

    fn remarks(value: Value) -> String {
        super::remarks(&serde_json::from_value(value).unwrap()).join("\n")
    }

    #[test]
    fn placeholder_certificates_are_marked() {
        let info = |cert: &str, status: &str| json!({"cert": cert, "status": status});
        let of = |after: Value| {
            remarks(json!({"table": "public:ccf.gov.service.info", "format": "json", "before": info("PEM", "Opening"),
            "after": after}))
            .contains("is a placeholder")
        };
        assert!(of(info("OTHER", "Opening")) && !of(info("PEM", "Open")));
    }

    #[test]
    fn each_certificate_is_described() {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let validity = issue::Validity { from: 1_700_000_000, days: 2 };
        let made = ["ada", "birch"].map(|name| issue::self_signed(&key, name, &[], validity).unwrap());
        let after = made.clone().map(|certificate| certificate.to_pem()).concat();
        let text = remarks(json!({"table": "public:ccf.gov.tls.ca_cert_bundles", "format": "json", "after": after}));
        assert_eq!(text.lines().count(), 2, "{text}");
        for (line, certificate) in text.lines().zip(made) {
            assert!(line.contains(&certificate.id()) && line.contains(certificate.subject()), "{line}");
            assert!(line.contains("2023-11-14 to 2023-11-16"), "{line}");
        }
    }

    #[test]
    fn mistakes_in_policies_are_reported() {
        let of = |values: Value| {
            remarks(json!({"table": "public:ccf.gov.policies.cleanroom-c", "key": "x-ms-sevsnpvm-hostdata",
            "format": "json", "after": values}))
        };
        assert!(of(json!(["AB".repeat(32)])).contains(&format!("written as {}", "ab".repeat(32))));
        assert_eq!(of(json!(["ab".repeat(32)])), "");
    }

    #[test]
    fn scheduled_policy_remark_explains_cancellation() {
        let next = json!({"from": "2027-06-30T00:00:00Z", "claims": {"x-ms-sevsnpvm-hostdata": ["AB".repeat(32)]}});
        let text =
            remarks(json!({"table": "public:ccf.gov.next_policies", "key": "trial", "format": "json", "after": next}));
        assert!(
            text.starts_with(
                "any party can cancel the replacement and keep the current policy until 2027-06-30 00:00 UTC\n"
            ),
            "{text}"
        );
        assert!(text.contains(&"ab".repeat(32)), "{text}");
    }

    #[test]
    fn changes_of_voting_rights_are_noted() {
        let of = |before: Value, after: Value| {
            let info = |data: Value| json!({"member_data": data, "status": "Active"});
            let mut write = json!({"table": "public:ccf.gov.members.info", "format": "json", "after": info(after)});
            if !before.is_null() {
                write["before"] = info(before);
            }
            remarks(write)
        };
        let operator = json!({"isOperator": 1});
        let none = json!({});
        assert!(of(Value::Null, none.clone()).contains("nothing is accepted without its vote"));
        assert!(of(operator.clone(), none.clone()).contains("nothing is accepted without its vote"));
        assert!(of(none.clone(), operator.clone()).contains("not a voting member"));
        assert!(of(none, json!({"cgsRoles": {"contractOperator": "true"}})).contains("not a voting member"));
        assert_eq!(of(operator.clone(), operator), "");
        let owner =
            json!({"table": "public:ccf.gov.members.info", "format": "json", "after": {"recovery_role": "Owner"}});
        assert!(remarks(owner).contains("enough on its own"));
    }

    fn contracts(value: Value) -> MemberContracts {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn departure_lists_stopping_contracts_first() {
        let contracts = contracts(json!({"named": ["readmissions"], "ofAll": ["trial", "x\ny"]}));
        let lines = describe_departure("cedar", &contracts, true);
        assert!(lines[0].ends_with("receive nothing: readmissions"), "{lines:?}");
        assert!(lines[1].contains("trial, x") && !lines[1].contains('\n'), "{lines:?}");
        assert!(lines[2].contains("secrets"), "{lines:?}");
        let lines = describe_departure("cedar", &contracts, false);
        assert_eq!(lines.len(), 1, "{lines:?}");
    }

    #[test]
    fn removal_or_loss_of_vote_counts_as_departure() {
        let member = |id: &str| -> Member {
            serde_json::from_value(json!({
            "memberId": id, "certificate": "", "memberData": {}, "recoveryRole": "NonParticipant", "status": "Active",
        }))
        .unwrap()
        };
        let members = [member("a"), member("b"), member("c")];
        let data =
            |id: &str, data: Value| Action::new("set_member_data", json!({"member_id": id, "member_data": data}));
        let actions = [
            Action::new("remove_member", json!({"member_id": "a"})),
            data("b", json!({"isOperator": true})),
            data("c", json!({"identifier": "cedar"})),
        ];
        assert_eq!(departing_voters(&actions, members.iter()), ["a", "b"]);
    }
}
