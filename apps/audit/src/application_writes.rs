//! Describes and checks application writes: drafts and their removal, secrets, consent, key releases and clean room
//! events.

use std::collections::BTreeSet;

use application::{
    ACCEPTED_CONTRACTS, CHARGES, CONTRACTS, DELETED_SECRETS, LEASES, QUESTIONS, RELEASES, RESULT_STEPS, RESULTS,
    attested::release, statements::STATEMENTS, terms::BUDGETS,
};
use bytes::Bytes;
use governance::resume::RESUMES;
use kv::{UNIT_KEY, Versioned};
use ledger::entry::Entry;
use protocol::{
    JsonFields as _, SecretId,
    owner_access::{RENEWAL_KIND, describe_access},
};
use serde_json::Value;

use crate::{
    attested_records::{check_digest, date_of_evidence},
    charges,
    compare::key_text,
    consent_changes,
    decision::ReplayBase,
    formatting::{display_time, format_diff, quoted, readable, readable_bytes, utc},
    groups,
    narrative::Members,
    records::{
        AUTHORS, AuditScope, DELEGATES, DOCUMENTS, EVENTS, contract_of, digest, is_active, json, json_or_null, text,
    },
    report::{Detail, Fact, Kind},
    result_steps, resumes, runs, statements,
    timeline::Description,
};

/// Describes the writes of a transaction that is not a governance decision. Only contracts in `scope` are included.
pub(crate) fn describe(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    scope: AuditScope<'_>,
    members: &Members,
) -> Vec<Description> {
    let mut descriptions = consent_changes::describe(base, entry, scope, members);
    for (table, writes) in entry.public.maps() {
        let of_results = scope.contract_in(table, RESULTS);
        descriptions.extend(of_results.and_then(|contract| result_steps::check_unrecorded_change(entry, contract)));
        let of_questions = scope.contract_in(table, QUESTIONS);
        for (key, value) in writes {
            if let Some(contract) = of_questions {
                descriptions.push(runs::describe(base, entry, members, contract, (key, value.as_ref())));
                continue;
            }
            if let Some(contract) = scope.contract_in(table, LEASES) {
                descriptions.extend(runs::describe_lease(base, entry, contract, (key, value.as_ref())));
                continue;
            }
            if let Some(contract) = scope.contract_in(table, DELEGATES) {
                descriptions.push(describe_delegation(contract, base.record(table, key), value.as_ref()));
            }
            let Some(value) = value else {
                descriptions.extend(describe_draft_removal(base, entry, scope, members, (table, key)));
                continue;
            };
            descriptions.extend(describe_record(base, entry, scope, members, (table, key, value)));
        }
    }
    descriptions.extend(groups::describe(base, entry, scope));
    let charged = entry.public.map(CHARGES).into_iter().flat_map(|writes| writes.keys());
    let mut concerned: BTreeSet<String> = charged.map(|contract| key_text(contract)).collect();
    concerned.extend(entry.public.maps().filter_map(|(table, _)| table.strip_prefix(RESULTS).map(str::to_owned)));
    for contract in concerned.iter().filter(|contract| scope.has(contract)) {
        descriptions.extend(runs::check_orphaned_records(base, entry, contract));
    }
    descriptions
}

/// Returns the ID and ID type of the author of the draft `id`. The transaction that writes a draft records its author
/// in the table `authors`.
pub(crate) fn author(entry: &Entry<'_>, authors: &str, id: &str) -> Option<(String, String)> {
    let record = json(entry.public.get(authors, &UNIT_KEY)??);
    (text(&record, "draftId") == id).then(|| (text(&record, "id").to_owned(), text(&record, "idType").to_owned()))
}

/// Returns the display name of a draft's author.
fn author_name(author: Option<&(String, String)>, members: &Members) -> String {
    author.map_or_else(|| "An unknown author".into(), |(id, _)| members.display_name(id))
}

/// Describes the removal of a contract or document draft. Returns `None` for writes to other tables.
pub(crate) fn describe_draft_removal(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    scope: AuditScope<'_>,
    members: &Members,
    (table, key): (&str, &Bytes),
) -> Option<Description> {
    let id = String::from_utf8_lossy(key);
    let before = base.record(table, key);
    let (authors, what) = match DOCUMENTS.iter().find(|(drafts, _)| *drafts == table) {
        Some((_, authors)) => {
            let contract = contract_of(before?);
            let what = format!("document {} for contract {}", quoted(&id), quoted(&contract));
            (*authors, Some(what).filter(|_| scope.has(&contract))?)
        }
        None if table == CONTRACTS && scope.has(&id) => (AUTHORS, format!("contract {}", quoted(&id))),
        None => return None,
    };
    let author = author(entry, authors, &id);
    let who = author_name(author.as_ref(), members);
    let mut description = Description::new(Kind::Draft, format!("{who} removed the draft of {what}."));
    if table != CONTRACTS {
        return Some(description);
    }
    let draft = json_or_null(before);
    let parties = draft.pointer("/terms/parties").and_then(Value::as_array);
    let may_remove = |(id, kind): &(String, String)| {
        kind == "member"
            && is_active(base.state, id)
            && parties.is_none_or(|parties| parties.iter().any(|party| party == id.as_str()))
    };
    if author.as_ref().is_some_and(may_remove) {
        description.confirm("The member was allowed to change the draft at that time.");
    } else {
        description.contradict("draft removal", "removal by a member who was allowed to change the draft", who);
    }
    if base.state.get(ACCEPTED_CONTRACTS, key).is_some() {
        description.contradict("draft", "no removal after the contract is accepted", "none");
    }
    Some(description)
}

/// Describes the deletion of a secret, and checks that its owner deleted it. A secret's ID starts with its owner's ID.
pub(crate) fn describe_secret_deletion(
    base: ReplayBase<'_>,
    members: &Members,
    contract: &str,
    value: &[u8],
) -> Description {
    let record = json(value);
    let secret = text(&record, "secretId");
    let owner = text(&record, "id");
    let title = format!(
        "{} deleted the secret {} of contract {}.",
        members.display_name(owner),
        quoted(secret),
        quoted(contract)
    );
    let mut description = Description::new(Kind::Draft, title);
    description.facts = vec![Fact::new("Secret", secret)];
    let is_owner = SecretId::belongs_to(secret, owner);
    if is_owner && (text(&record, "idType") == "user" || is_active(base.state, owner)) {
        description.confirm("The member owned the secret.");
    } else {
        description.contradict("secret deletion", "deletion by the secret's owner", owner);
    }
    description
}

fn describe_record(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    scope: AuditScope<'_>,
    members: &Members,
    (table, key, value): (&str, &Bytes, &Bytes),
) -> Option<Description> {
    let id = String::from_utf8_lossy(key);
    let events_of = EVENTS.iter().find_map(|prefix| table.strip_prefix(prefix));
    let document = DOCUMENTS.iter().find(|(documents, _)| *documents == table);
    match table {
        RESUMES => Some(resumes::describe_restart(base, entry, key, value)),
        governance::RESUME_MODE => {
            Some(Description::new(Kind::Restart, "Restarts now need the members' confirmation."))
        }
        CONTRACTS if scope.has(&id) => Some(describe_contract_draft(base, entry, members, &id, value)),
        RELEASES if scope.has(&id) => Some(describe_release(base, entry, &id, value)),
        CHARGES if scope.has(&id) => Some(charges::describe(base, entry, &id, value)),
        STATEMENTS => statements::describe(scope, members, &id, &json(value)),
        DELETED_SECRETS if scope.has(&id) => Some(describe_secret_deletion(base, members, &id, value)),
        RESULT_STEPS if scope.has(&id) => Some(result_steps::describe(base, entry, members, &id, value)),
        _ if events_of.is_some_and(|contract| scope.has(contract)) => {
            Some(describe_event(entry, events_of.unwrap_or_default(), key, value))
        }
        _ => document.and_then(|tables| describe_document_draft(base, entry, scope, members, (*tables, &id), value)),
    }
}

fn describe_contract_draft(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    members: &Members,
    id: &str,
    value: &[u8],
) -> Description {
    let author = author(entry, AUTHORS, id);
    let who = author_name(author.as_ref(), members);
    let data = json(value).get("data").cloned().unwrap_or_default();
    let mut description = Description::new(Kind::Draft, format!("{who} wrote a draft of contract {}.", quoted(id)));
    description.facts = vec![Fact::new("SHA-256 of the text", digest(&data))];
    description.details =
        vec![draft_detail(["Draft", "Changes to the draft"], base.state.get(CONTRACTS, id.as_bytes()), &data)];
    let by_member = author.filter(|(id, kind)| kind == "member" && is_active(base.state, id));
    if by_member.is_some() {
        description.confirm("The author was an active member at that time.");
    } else {
        description.contradict("draft author", "an active member", who);
    }
    if base.state.get(ACCEPTED_CONTRACTS, id.as_bytes()).is_some() {
        description.contradict("draft", "no new draft after the contract is accepted", "a new draft");
    }
    description
}

/// Returns the timeline detail for a draft: its full text, labelled `names[0]`, if it is new, or its diff from the
/// previous version, labelled `names[1]`.
fn draft_detail(names: [&str; 2], before: Option<&Versioned>, after: &Value) -> Detail {
    let before = before.and_then(|stored| json(&stored.value).get_mut("data").map(Value::take));
    match before {
        None => Detail::new(names[0], readable(after)),
        Some(before) => Detail::new(names[1], format_diff(&before, after)),
    }
}

fn describe_document_draft(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    scope: AuditScope<'_>,
    members: &Members,
    ((drafts, authors), id): ((&str, &str), &str),
    value: &[u8],
) -> Option<Description> {
    let record = json(value);
    let contract = text(&record, "contractId");
    if !scope.has(contract) {
        return None;
    }
    let who = author_name(author(entry, authors, id).as_ref(), members);
    let title = format!("{who} wrote a draft of document {} for contract {}.", quoted(id), quoted(contract));
    let mut description = Description::new(Kind::Draft, title);
    let before = base.state.get(drafts, id.as_bytes());
    let data = record.get("data").unwrap_or(&Value::Null);
    description.details = vec![draft_detail(["Document", "Changes to the document"], before, data)];
    Some(description)
}

fn describe_release(base: ReplayBase<'_>, entry: &Entry<'_>, contract: &str, value: &[u8]) -> Description {
    let record = json(value);
    let item = quoted(text(&record, "item"));
    let what = match text(&record, "kind") {
        "consent" => format!("checked that the members consent to {item}, and the service confirmed it"),
        "document-consent" => format!("checked consent to use document {item}, and the service confirmed it"),
        "secret" => format!("was granted the secret {item}"),
        RENEWAL_KIND => format!("was granted new ID tokens for the grant {item}"),
        "token" => format!("was granted the ID token {item}"),
        "certificate" => format!("was granted the certificate {item}"),
        "signature" => format!("was granted the signature {item}"),
        "result-key" => format!("was granted a new encryption key for its result {item}"),
        other => format!("was granted {} {item}", quoted(other)),
    };
    let mut description =
        Description::new(Kind::Release, format!("A clean room under contract {} {what}.", quoted(contract)));
    let fields = [
        ("Evidence (SHA-256)", "evidenceDigest"),
        ("Satisfied policy", "policy"),
        ("Policy version", "policyVersion"),
        ("Subject", "subject"),
        ("Alternative names", "names"),
        ("Issuer", "issuer"),
        ("Audience", "audience"),
        ("Commitment to the result", "commitment"),
        ("Time used to evaluate the terms", "time"),
    ];
    description.fields(&record, &fields);
    if let Some(access) = record.text("access") {
        description.fact("Access at the owner's services", describe_access(access));
    }
    let software = record.get("software").map(|software| Fact::new("Software", readable(software)));
    description.facts.extend(software);
    description.facts.extend(date_of_evidence(&record));
    let group = record.get("group");
    if let Some(group) = group {
        description.fact("Member of the group for run", quoted(text(group, "run")));
    }
    if record.get("repeated").is_some() {
        let text = if group.is_some() {
            "no, because an earlier release of this input to the run's group was counted"
        } else {
            "no, because the clean room retried a request after a lost response, or repeated it with the same key"
        };
        description.fact("Counted towards the limits", text);
    }
    check_digest(&mut description, entry, value, "key release record");
    let mut tx = base.tx();
    let found = release::inconsistency(&mut tx, contract, &record);
    if !description.record_check("release", "a key release that was allowed at that time", found) {
        return description;
    }
    if tx.writes().map(BUDGETS) == entry.public.map(BUDGETS) {
        let terms = if record.get("time").is_some() { ", and the contract terms allowed the release" } else { "" };
        description.confirm(format!("The record matches the consent and policy in force at that time{terms}."));
    } else {
        let expected = "the key release counted towards every applicable limit";
        description.contradict("contract budget", expected, "different counts");
    }
    description
}

/// Describes a clean room granting or revoking access for a delegate.
fn describe_delegation(contract: &str, before: Option<&Bytes>, after: Option<&Bytes>) -> Description {
    let record = json_or_null(after.or(before));
    let what = quoted(&format!("{}/{}", text(&record, "delegateType"), text(&record, "delegateId")));
    let did =
        if after.is_some() { "granted other clean rooms access to" } else { "revoked other clean rooms' access to" };
    let title = format!("A clean room under contract {} {did} {what}.", quoted(contract));
    let mut description = Description::new(Kind::Delegation, title);
    if after.is_some() {
        let claims = record.get("claims").unwrap_or(&Value::Null);
        description.details = vec![Detail::new("Required claims", readable(claims))];
    }
    description
}

fn describe_event(entry: &Entry<'_>, contract: &str, key: &[u8], value: &[u8]) -> Description {
    let record = json(value);
    let mut description =
        Description::new(Kind::Event, format!("A clean room under contract {} reported an event.", quoted(contract)));
    if key != contract.as_bytes() {
        description.fact("Scope", key_text(key));
    }
    let millis = text(&record, "timestamp").parse::<i64>().ok();
    let time = millis.and_then(|millis| utc(millis / 1000)).unwrap_or_default();
    description.fact("Time (clean room’s clock)", display_time(&time));
    let is_private = record.get("sealed").is_some();
    if is_private {
        description.fact("Reported data", "encrypted; the parties can read it through the service");
    } else {
        let data = record.get("data").unwrap_or(&Value::Null);
        description.details = vec![Detail::new("Reported data", readable(data))];
    }
    if entry.claims_digest.is_some_and(|claims| claims != [0; 32]) {
        let found = hex::encode(entry.claims_digest.unwrap_or_default());
        description.contradict("event claims digest", "zeros", found);
    }
    if record.get("data").is_none() && !is_private {
        description.contradict("event", "a record with data", readable_bytes(value));
    }
    description
}

#[cfg(test)]
mod tests {
    use kv::{UNIT_KEY, WriteSet};

    use crate::{
        Verdict,
        testing::{MockConstitution, TestConsortium},
    };

    /// Audits a ledger that contains a draft, followed by a transaction filled in by `change`. Returns the title of the
    /// last timeline entry and the number of contradictions.
    fn audit_after_change(change: impl Fn(&mut WriteSet, &str)) -> (String, usize) {
        let mut world = TestConsortium::active();
        let member = world.member_id();
        let author = format!(r#"{{"draftId":"c","id":"{member}","idType":"member"}}"#);
        let mut draft = WriteSet::default();
        draft.put(super::CONTRACTS, "c", r#"{"data":1}"#);
        draft.put(super::AUTHORS, UNIT_KEY.to_vec(), author.clone());
        world.write_application(&draft);
        let mut removal = WriteSet::default();
        removal.put(super::AUTHORS, UNIT_KEY.to_vec(), author);
        change(&mut removal, &member);
        world.write_application(&removal);
        let report = world.audit(&MockConstitution::default());
        assert_eq!(report.verdict == Verdict::Agrees, report.contradictions.is_empty());
        (report.timeline.last().unwrap().title.clone(), report.contradictions.len())
    }

    #[test]
    fn draft_removal_appears_in_report() {
        let (title, contradictions) = audit_after_change(|writes, _| writes.remove(super::CONTRACTS, "c"));
        assert!(title.ends_with(" removed the draft of contract “c”.") && contradictions == 0, "{title}");
        let stranger = |writes: &mut WriteSet, _: &str| {
            writes.remove(super::CONTRACTS, "c");
            writes.put(super::AUTHORS, UNIT_KEY.to_vec(), r#"{"draftId":"c","id":"x","idType":"member"}"#);
        };
        assert_eq!(audit_after_change(stranger).1, 1, "by a stranger");
    }

    #[test]
    fn only_owner_can_delete_secret() {
        let deleted = |owner: &str, writes: &mut WriteSet, member: &str| {
            let record = format!(r#"{{"secretId":"{owner}_key","id":"{member}","idType":"member"}}"#);
            writes.put(application::DELETED_SECRETS, "c", record);
        };
        let (title, contradictions) = audit_after_change(|writes, member| deleted(member, writes, member));
        assert!(title.contains(" deleted the secret ") && contradictions == 0, "{title}");
        assert_eq!(audit_after_change(|writes, member| deleted("other", writes, member)).1, 1);
    }
}
