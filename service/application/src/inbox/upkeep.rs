//! Inbox items for conditions that lock out clean rooms, members or users, now or soon, and that need a member's
//! action.

use handler::{Result, Table};
use kv::Tx;
use protocol::{
    action_names,
    api::{InboxEntry, InboxKind},
    tables::ISSUER_FAILURES,
};
use serde_json::Value;

use crate::{
    ca, oidc, proposals,
    records::CONSTITUTION,
    signing,
    terms::{self, Terms},
    unconfirmed_members,
};

/// Maximum number of seconds by which a request's date may be ahead of the node's clock.
const MAX_CLOCK_SKEW_SECONDS: i64 = 300;

/// Returns the maintenance items for a voting member's inbox. `clock` is the node's clock, in milliseconds since the
/// Unix epoch.
pub(super) fn member_items(tx: &mut Tx, me: &str, clock: u64) -> Result<Vec<InboxEntry>> {
    let mut items: Vec<_> = confirmation_item(tx, me).into_iter().collect();
    items.extend(terms::last_signed_date(tx, me)?.and_then(|date| future_date_item(date, me, clock)));
    items.extend(failing_issuers(tx)?);
    items.extend(missing_keys(tx));
    items.extend(outdated_constitution_item(tx)?);
    Ok(items)
}

/// Returns an inbox item if the member's data is withheld from clean rooms until the member confirms the service's
/// state. This happens if the member accepted a rollback, or if a recovered service was opened without the member.
fn confirmation_item(tx: &mut Tx, me: &str) -> Option<InboxEntry> {
    if unconfirmed_members::accepted_rollback(tx).iter().any(|member| member == me) {
        return Some(InboxEntry::new(InboxKind::Rollback, me));
    }
    let is_absent = unconfirmed_members::absent_since_recovery(tx).iter().any(|member| member == me);
    is_absent.then(|| InboxEntry::new(InboxKind::Recovery, me))
}

/// Returns an inbox item if the member's last signed request is dated in the future. The terms of the member's
/// contracts are then evaluated at that future date, so a contract can expire early.
fn future_date_item(date: terms::Moment, me: &str, clock: u64) -> Option<InboxEntry> {
    let is_ahead = clock > 0 && date.0 > terms::moment_from_clock(clock).0.saturating_add(MAX_CLOCK_SKEW_SECONDS);
    is_ahead.then(|| InboxEntry { until: Some(date.0), ..InboxEntry::new(InboxKind::Date, me) })
}

fn failing_issuers(tx: &mut Tx) -> Result<Vec<InboxEntry>> {
    let mut items = Vec::new();
    for (issuer, record) in Table::<Value>::new(ISSUER_FAILURES).iter(tx) {
        let since = record?.get("since").and_then(Value::as_i64);
        items.push(InboxEntry { since, ..InboxEntry::new(InboxKind::TokenIssuer, issuer) });
    }
    Ok(items)
}

/// Returns an inbox item for each key that the members have approved but nobody has generated. An invalid key record is
/// reported when the key is used, and must not hide the rest of the inbox.
fn missing_keys(tx: &mut Tx) -> Vec<InboxEntry> {
    let shared = [("oidc", oidc::is_key_missing(tx)), ("signing", signing::is_key_missing(tx))];
    let shared = shared.into_iter().filter(|(_, is_missing)| matches!(is_missing, Ok(true)));
    let shared = shared.map(|(key, _)| InboxEntry::new(InboxKind::MissingKey, key));
    let contracts = ca::missing_keys(tx).unwrap_or_default().into_iter();
    shared.chain(contracts.map(|contract| InboxEntry::in_contract(InboxKind::MissingKey, "ca", contract))).collect()
}

/// Returns an inbox item if the service still uses the constitution shipped with an older version of cgs, which
/// requires every member's vote to reopen the service after all nodes are lost. Custom constitutions are left to their
/// authors.
fn outdated_constitution_item(tx: &mut Tx) -> Result<Option<InboxEntry>> {
    let rules = Table::<Value>::new(CONSTITUTION).single(tx)?;
    let is_earlier = rules.as_ref().and_then(Value::as_str).is_some_and(sandbox::requires_unanimous_recovery);
    if !is_earlier || terms::effective_parties(tx, &Terms::default())?.len() < 2 {
        return Ok(None);
    }
    let proposed = proposals::open_actions(tx, action_names::SET_CONSTITUTION)?;
    Ok(proposed.is_empty().then(|| InboxEntry::new(InboxKind::Rules, "constitution")))
}

#[cfg(test)]
mod tests {
    use kv::UNIT_KEY;
    use serde_json::json;

    use super::*;
    use crate::{
        records::UNCONFIRMED_RECOVERY,
        testing::{input, member, run_attested, sign_at, with_policy, world},
    };

    fn kinds(tx: &mut Tx, now: i64) -> Vec<String> {
        let items = member_items(tx, "active", u64::try_from(now * 1000).unwrap()).unwrap();
        items.iter().map(|item| json!(item.kind).as_str().unwrap().to_owned()).collect()
    }

    #[test]
    fn future_request_date_is_reported_until_clock_catches_up() {
        let mut tx = world();
        sign_at(&mut tx, "active", 9_000_000);
        assert_eq!(kinds(&mut tx, 8_699), ["date"]);
        assert_eq!(kinds(&mut tx, 8_700), [""; 0]);
    }

    #[test]
    fn inbox_lists_failing_issuers_and_unconfirmed_recovery() {
        let mut tx = world();
        tx.put(ISSUER_FAILURES, "https://login.example", r#"{"since":5}"#);
        tx.put(UNCONFIRMED_RECOVERY, "other", r#"{"recovery":1}"#);
        assert_eq!(kinds(&mut tx, 9), ["tokenIssuer"]);
        tx.put(UNCONFIRMED_RECOVERY, "active", r#"{"recovery":1}"#);
        assert_eq!(kinds(&mut tx, 9), ["recovery", "tokenIssuer"]);
    }

    #[test]
    fn d57_accepted_rollback_withholds_data_of_current_members_only() {
        let mut tx = world();
        let refusal = |tx: &mut Tx, owner: &str| {
            let obstacle = unconfirmed_members::obstacle(tx, "Secret 'key'", |member| member == owner).unwrap();
            obstacle.map(|why| why.code)
        };
        for member in ["active", "removed"] {
            tx.put(protocol::tables::ACCEPTED_ROLLBACKS, member, "{}");
        }
        assert_eq!(refusal(&mut tx, "active"), Some("RecoveryNotConfirmed"));
        for member in ["active", "removed"] {
            tx.put(UNCONFIRMED_RECOVERY, member, r#"{"recovery":1}"#);
        }
        assert_eq!(kinds(&mut tx, 9), ["rollback"]);
        assert_eq!(refusal(&mut tx, "removed"), None);
    }

    #[test]
    fn approved_key_is_listed_until_it_is_generated() {
        let mut tx = with_policy();
        let missing = |tx: &mut Tx| missing_keys(tx).iter().map(|item| item.id.clone()).collect::<Vec<_>>();
        let (caller, input) = (member("active"), input("contractId", "c", "", b""));
        assert!(missing(&mut tx).is_empty());
        // The second token key only waits to take over.
        tx.put("public:ccf.gov.oidc_issuer", "keyWaitingTime", "86400");
        for request in ["1", "2"] {
            for table in ["public:ccf.gov.oidc_issuer", "public:ccf.gov.signing"] {
                tx.put(table, "enabled", "true");
                tx.put(table, "generateSigningKeyRequestId", request);
            }
            tx.put("public:ccf.gov.ca", "c", json!({"enabled": "true", "requestId": request}).to_string());
            assert_eq!(missing(&mut tx), ["oidc", "signing", "ca"]);
            run_attested(&mut tx, |tx, context| oidc::generate_key(tx, &caller, &input, context)).unwrap();
            run_attested(&mut tx, |tx, context| signing::generate_key(tx, &caller, &input, context)).unwrap();
            run_attested(&mut tx, |tx, context| ca::generate_key(tx, &caller, &input, context)).unwrap();
            assert!(missing(&mut tx).is_empty());
        }
    }

    #[test]
    fn custom_constitution_is_not_reported_as_outdated() {
        let mut tx = world();
        tx.put("public:ccf.gov.members.info", "other", r#"{"status":"Active"}"#);
        tx.put(CONSTITUTION, UNIT_KEY.to_vec(), json!("export function resolve() {}").to_string());
        assert_eq!(kinds(&mut tx, 9), [""; 0]);
    }
}
