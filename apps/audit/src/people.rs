//! Attributes a member's signatures to individual users, based on the member's team portal audit log. The ledger itself
//! records only the member.

use std::collections::BTreeMap;

use kv::TxId;

use crate::{
    findings::{ChecklistAnswer, FindingList, TableFinding},
    formatting::{display_time, quoted},
    narrative::Members,
    report::Fact,
};

/// Label for the signing user in the timeline and on the report's first page.
pub(crate) const PERSON: &str = "Person (team portal audit log)";

/// A verified audit log from a team portal.
#[derive(Debug, Clone, Default)]
pub struct PortalAuditLog {
    /// IDs of the members for which the portal signs. There is usually only one.
    pub members: Vec<String>,
    /// Time of the first log entry, as RFC 3339 in UTC.
    pub from: String,
    /// Time of the last log entry, as RFC 3339 in UTC.
    pub until: String,
    /// The user behind each signature, by transaction ID.
    pub signers: BTreeMap<String, PortalSigner>,
}

/// A team portal user who signed on behalf of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PortalSigner {
    pub name: String,
    /// The user's ID at the single sign-on provider.
    pub id: String,
    /// Name of the user who requested the signature, if it needed dual approval.
    pub asked_by: Option<String>,
    /// Time at which the user last authenticated, as RFC 3339 in UTC.
    pub proven: Option<String>,
}

impl PortalSigner {
    /// Describes the user, including who requested the signature and when the user last signed in.
    pub(crate) fn describe(&self) -> String {
        let asked_by = self.asked_by.as_ref();
        let asked_by = asked_by.map(|name| format!(", requested by {}", quoted(name)));
        let proven = self.proven.as_ref();
        let proven = proven.map(|time| format!(", signed in on {}", display_time(time)));
        format!(
            "{} ({}){}{}",
            quoted(&self.name),
            format_user_id(&self.id),
            asked_by.unwrap_or_default(),
            proven.unwrap_or_default()
        )
    }
}

/// Formats a user ID for use in a sentence, quoting it if it could be misread as part of the sentence.
fn format_user_id(id: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
    if id.len() <= 100 && id.bytes().all(is_plain) {
        id.to_owned()
    } else {
        quoted(id)
    }
}

/// A member's signature whose time is not yet known, because no service signature has covered it.
#[derive(Debug)]
struct PendingSignature {
    member: String,
    at: TxId,
    table: &'static str,
}

/// Matches the members' signatures in the ledger against their team portal audit logs.
#[derive(Debug, Default)]
pub(crate) struct SignerAttribution<'a> {
    records: &'a [PortalAuditLog],
    pending: Vec<PendingSignature>,
    findings: FindingList,
    /// For each member whose team portal audit log was not supplied, the transaction and table that hold the member's
    /// first signature.
    unnamed: BTreeMap<String, (TxId, &'static str)>,
}

impl<'a> SignerAttribution<'a> {
    pub(crate) fn new(records: &'a [PortalAuditLog]) -> Self {
        Self {
            records,
            ..Self::default()
        }
    }

    fn log_for_member(&self, member: &str) -> Option<&'a PortalAuditLog> {
        let of_member = |record: &&PortalAuditLog| record.members.iter().any(|id| id == member);
        self.records.iter().find(of_member)
    }

    /// Returns a timeline fact that identifies the user who signed transaction `at`.
    pub(crate) fn fact(&self, at: TxId) -> Option<Fact> {
        let at = at.to_string();
        let signer = self.records.iter().find_map(|record| record.signers.get(&at))?;
        Some(Fact::new(PERSON, signer.describe()))
    }

    /// Records that a member signed a decision in transaction `at`. `table` is the table that holds the signature.
    pub(crate) fn signed(&mut self, member: &str, at: TxId, table: &'static str) {
        let member = member.to_owned();
        if self.log_for_member(&member).is_some() {
            self.pending.push(PendingSignature { member, at, table });
        } else {
            self.unnamed.entry(member).or_insert((at, table));
        }
    }

    /// Checks the pending member signatures against the audit logs. `time` is the time of the service signature that
    /// covers them.
    pub(crate) fn resolve_pending(&mut self, time: Option<&str>, members: &Members) {
        for PendingSignature { member, at, table } in std::mem::take(&mut self.pending) {
            let Some(record) = self.log_for_member(&member) else {
                continue;
            };
            let who = members.display_name(&member);
            let signer = record.signers.get(&at.to_string());
            let is_before = time.is_some_and(|time| time < record.from.as_str());
            let is_after = time.is_some_and(|time| time > record.until.as_str());
            let (answer, text) = match signer {
                Some(signer) => (
                    ChecklistAnswer::Shown,
                    format!("{} signed on behalf of {who}", signer.describe()),
                ),
                None if is_before => continue,
                None if is_after => (
                    ChecklistAnswer::NotShown,
                    format!(
                        "{who} signed after the last entry in its audit log. Either it signed outside its team \
                         portal, or this copy of the log is out of date"
                    ),
                ),
                None => (
                    ChecklistAnswer::NotShown,
                    format!("{who} signed outside its team portal, so the audit log does not identify the person"),
                ),
            };
            self.findings.add(TableFinding::new(answer, text, table, at));
        }
    }

    /// Returns the findings, or `None` if no audit log was supplied.
    pub(crate) fn into_findings(mut self, members: &Members) -> Option<FindingList> {
        if self.records.is_empty() {
            return None;
        }
        self.resolve_pending(None, members);
        for (member, (at, table)) in self.unnamed {
            let who = members.display_name(&member);
            let text = format!("{who} also signed, but its team portal's audit log was not provided");
            self.findings
                .add(TableFinding::new(ChecklistAnswer::NoCase, text, table, at));
        }
        Some(self.findings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::CommandPaths;

    #[test]
    fn signature_missing_from_portal_audit_log_is_listed() {
        let signer = PortalSigner {
            name: "Lin".into(),
            id: "7".into(),
            asked_by: Some("Bo".into()),
            proven: Some("2027-01-03T11:55:00Z".into()),
        };
        let records = [PortalAuditLog {
            members: vec!["m".into()],
            from: "2027-01-02T00:00:00Z".into(),
            until: "2027-01-04T00:00:00Z".into(),
            signers: [("2.12".to_owned(), signer)].into(),
        }];
        let members = Members::default();
        let mut people = SignerAttribution::new(&records);
        for (seqno, day) in [(10, 1), (12, 3), (14, 3), (16, 5)] {
            people.signed("m", TxId::new(2, seqno), "cose_history");
            people.signed("other", TxId::new(2, seqno), "cose_history");
            people.resolve_pending(Some(&format!("2027-01-0{day}T12:00:00Z")), &members);
        }
        let person = people.fact(TxId::new(2, 12)).unwrap().value;
        assert_eq!(
            person,
            "“Lin” (7), requested by “Bo”, signed in on 2027-01-03 11:55:00 UTC"
        );
        let findings = people.into_findings(&members).unwrap();
        let findings = findings.into_findings("people", CommandPaths::default());
        let found: Vec<(ChecklistAnswer, &str)> = findings
            .iter()
            .map(|finding| (finding.answer, finding.transaction.as_deref().unwrap()))
            .collect();
        let expected = [
            (ChecklistAnswer::NotShown, "2.14"),
            (ChecklistAnswer::NotShown, "2.16"),
            (ChecklistAnswer::Shown, "2.12"),
            (ChecklistAnswer::NoCase, "2.10"),
        ];
        assert_eq!(found, expected);
        assert!(SignerAttribution::new(&[]).into_findings(&members).is_none());
    }
}
