//! Formats the status of the members' confirmation of a service restart.

use client::resume::Status;
use itertools::Itertools;
use tasks::members::directory::MemberDirectory;

/// Describes which members have yet to confirm a restart and what is blocked until they do. Returns `None` if no
/// confirmation is pending.
pub(crate) fn describe_pending_confirmations(status: &Status, people: &MemberDirectory) -> Option<String> {
    let awaited: Vec<String> = status.waits_for().cloned().collect();
    let names = |ids: &[String]| ids.iter().map(|id| people.name(id)).join(", ");
    let mut parts = Vec::new();
    if !awaited.is_empty() {
        let signed = status.signed.len();
        let all = signed + awaited.len();
        let have = if signed == 1 { "has" } else { "have" };
        parts.push(format!("waiting for {} ({signed} of {all} {have} confirmed)", names(&awaited)));
    }
    if !status.absent.is_empty() {
        parts.push(format!(
            "withholding the data and contracts of {} until they confirm the restart, but serving all others",
            names(&status.absent)
        ));
    }
    if !status.leaving.is_empty() {
        parts.push(format!(
            "withholding data that belongs to {} (pending removal) until they confirm the restart",
            names(&status.leaving)
        ));
    }
    (!parts.is_empty()).then(|| parts.join(", and "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::people;

    #[test]
    fn pending_confirmations_list_member_names() {
        let status = |awaited: &[&str]| {
            let statement = json!({
                "counter": 1, "nonce": "", "previousRoot": "", "previousTransactionId": "2.1", "transactionId": "3.2",
            });
            let status = json!({ "counter": 1, "statement": statement, "awaited": awaited, "signed": ["bbbb"] });
            serde_json::from_value::<Status>(status).unwrap()
        };
        let text = describe_pending_confirmations(&status(&["aaaa1111", "unknown"]), &people());
        assert_eq!(text.as_deref(), Some("waiting for ada, unknown (1 of 3 has confirmed)"));
        assert_eq!(describe_pending_confirmations(&status(&[]), &people()), None);
        let mut with_leaving = status(&["aaaa1111"]);
        with_leaving.leaving = vec!["aaaa1111".into()];
        let text = describe_pending_confirmations(&with_leaving, &people()).unwrap();
        assert!(text.starts_with("withholding data that belongs to ada (pending removal)"), "{text}");
    }
}
