//! `cgs policy show`: prints the attestation policies of a contract and its delegates, as text or JSON.

use attestation::{
    EvidenceKind,
    policy::{delegated, with_defaults},
};
use client::{Delegate, NextPolicy, Policy};
use itertools::Itertools;
use serde_json::{Map, Value, json};
use tasks::{error::Result, files::extend, policies::lint};
use text_diff::one_line;

use crate::{
    context::{Context, Session},
    output::{Table, short},
    support::{history::note_missing_contract, terms},
};

pub(super) async fn run(contract: &str, session: &Session, context: &Context) -> Result {
    let status = session.policy_status(contract).await?;
    let policy = status.present.clone();
    let next = status.next.clone();
    if policy.claims.is_empty() && policy.proposal_ids.is_empty() {
        note_missing_contract(contract, session, context).await?;
    }
    let mut delegates = Vec::new();
    for delegate in session.delegates(contract).await? {
        let claims = session.delegate_claims(contract, &delegate).await?;
        delegates.push((delegate, claims));
    }
    let listed: Vec<Value> = delegates
        .iter()
        .map(|(delegate, claims)| json!({ "delegateType": delegate.kind, "delegateId": delegate.id, "claims": claims }))
        .collect();
    let mut value = json!({ "policy": policy.claims, "proposalIds": policy.proposal_ids, "delegates": listed });
    if let Some(next) = &next {
        extend(&mut value, "", json!({ "next": next }));
    }
    let mut later = next.as_ref().map(|next| describe_next_policy(contract, next)).unwrap_or_default();
    let inactive = session.inactive_delegates(contract).await?;
    if !inactive.is_empty() {
        extend(&mut value, "", json!({ "inactiveDelegates": inactive }));
        later += "\ninactive delegates:\n";
    }
    for one in &inactive {
        let Delegate { kind, id } = &one.delegate;
        let evidence = one.policy_type.as_ref().map(|name| format!(", as {name}"));
        let line = format!("{kind}/{id}{}: {}", evidence.unwrap_or_default(), one.reason);
        later += &format!("  {}\n", one_line(&line));
        if one.policy_type.is_none() {
            delegates.retain(|(delegate, _)| *delegate != one.delegate);
        }
    }
    for (_, claims) in &mut delegates {
        *claims = delegated(&policy.claims, claims);
    }
    delegates.retain(|(_, claims)| !claims.is_empty());
    context.show(&value, || context.complete(&(text(contract, &policy, &delegates) + &later)))?;
    session.record_policy_shown(contract, &status)?;
    let next = next.iter().map(|next| &next.claims);
    let voted = std::iter::once(&policy.claims).chain(next);
    voted.flat_map(remarks).for_each(|(level, text)| context.note(format!("{level}: {text}")));
    remark_delegates(&policy.claims, &delegates, context);
    Ok(())
}

/// Prints notes and warnings about the delegates' policies, omitting those that also apply to the contract's own
/// policy.
fn remark_delegates(voted: &Map<String, Value>, delegates: &[(Delegate, Map<String, Value>)], context: &Context) {
    let shared = remarks(voted);
    for (Delegate { kind, id }, claims) in delegates {
        for (level, text) in remarks(claims).iter().filter(|remark| !shared.contains(remark)) {
            context.note(one_line(&format!("{level}: delegate {kind}/{id}: {text}")));
        }
    }
}

fn text(contract: &str, policy: &Policy, delegates: &[(Delegate, Map<String, Value>)]) -> String {
    let mut text = if policy.claims.is_empty() {
        format!(
            "{contract} has no attestation policy, so nothing is released to its clean rooms\nnext: cgs policy \
             propose {contract} --host-data HEX\n"
        )
    } else {
        format!("clean rooms for {contract} must attest to these claims{}", claims(&policy.claims))
    };
    for (delegate, wanted) in delegates {
        text +=
            &format!("\nthe delegate for {}/{} only needs these claims{}", delegate.kind, delegate.id, claims(wanted));
    }
    for id in &policy.proposal_ids {
        text += &format!("\nproposed: cgs proposal show {}\n", short(id));
    }
    text
}

/// Describes the scheduled policy that will replace the current attestation policy.
fn describe_next_policy(contract: &str, next: &NextPolicy) -> String {
    format!(
        "\nfrom {}, they must attest to these claims instead{}\nuntil then, any party can keep the current policy by \
         running: cgs policy cancel-replacement {contract}\n",
        terms::format_moment(&next.from),
        claims(&next.claims)
    )
}

/// Formats the claims for each kind of evidence as alternatives (D10), including the default endorser (D54).
fn claims(claims: &Map<String, Value>) -> String {
    let parts = EvidenceKind::of_policies().map(|kind| (kind.name, with_defaults(kind.part(claims))));
    parts.filter(|(_, part)| !part.is_empty()).map(|(kind, part)| format!(", as {kind}\n{}", table(&part))).join("\nor")
}

fn table(claims: &Map<String, Value>) -> String {
    let mut table = Table::pairs();
    for (name, values) in claims {
        let values = values.as_array().into_iter().flatten().join(" or ");
        table.pair(name, values);
    }
    table.to_string()
}

/// Returns the notes and warnings about an attestation policy, each with its level.
fn remarks(policy: &Map<String, Value>) -> Vec<(&'static str, String)> {
    let trust = lint::describe_trusted_parties(policy).map(|text| ("note", text));
    let warnings = lint::check_policy(policy).into_iter();
    trust.into_iter().chain(warnings.map(|text| ("warning", text))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_policy_shows_start_date_and_cancel_command() {
        let next = json!({"from": "2027-06-30T00:00:00Z", "policy": {"x-ms-sevsnpvm-hostdata": ["cd"]}});
        let text = describe_next_policy("trial", &serde_json::from_value(next).unwrap());
        assert!(
            text.starts_with("\nfrom 2027-06-30 00:00 UTC, they must attest to these claims instead, as snp-caci\n"),
            "{text}"
        );
        assert!(text.contains("\"cd\"") && text.contains("cgs policy cancel-replacement trial"), "{text}");
    }

    #[test]
    fn d10_each_kind_of_evidence_is_an_alternative() {
        let both = json!({"x-ms-sevsnpvm-hostdata": ["ab"], "oid": ["u"]});
        let text = claims(both.as_object().unwrap());
        let (container, token) = text.split_once("\nor").unwrap();
        assert!(container.starts_with(", as snp-caci\n") && container.contains("ab") && !container.contains("oid"));
        assert!(token.starts_with(", as jwt\n") && token.contains("oid"), "{text}");
    }
}
