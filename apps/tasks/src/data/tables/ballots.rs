//! The ballots that members have cast on the documents of some contracts.
//!
//! They come from the log, because a draft keeps no trace of a rejection once it is rewritten, deleted or proposed again.

use client::{ApproverKind, LogEntry, Service};
use protocol::{jobs, table_documents};

use crate::batches::fetch_all;

#[derive(Debug, Default)]
pub(crate) struct CastBallots(Vec<LogEntry>);

/// A table, a query or a job in all its versions.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Item<'a> {
    Table(&'a str),
    Query(&'a str),
    Job(&'a str),
}

impl Item<'_> {
    /// Returns the ID of the item's first version under a contract.
    pub(crate) fn first_document(self, contract: &str) -> String {
        match self {
            Self::Table(name) | Self::Query(name) => format!("{contract}.{name}"),
            Self::Job(name) => jobs::document_id(contract, name, 1),
        }
    }

    fn has_document(self, contract: &str, id: &str) -> bool {
        match self {
            Self::Table(name) => (1..=table_documents::MAX_VERSIONS)
                .any(|version| table_documents::document_id(contract, name, version) == id),
            Self::Query(_) => self.first_document(contract) == id,
            Self::Job(name) => jobs::parse_document_id(contract, id).is_some_and(|(job, _)| job == name),
        }
    }
}

impl CastBallots {
    pub(crate) async fn read(service: &Service, contracts: &[&str]) -> client::Result<Self> {
        let reads = contracts.iter().map(|contract| service.document_ballots(contract)).collect();
        Ok(Self(fetch_all(reads).await?.concat()))
    }

    /// Returns whether one of the `approvers` has rejected the item under the contract.
    pub(crate) fn is_rejected(&self, contract: &str, item: Item<'_>, approvers: &[&str]) -> bool {
        self.0.iter().any(|ballot| ballot.text.as_deref() == Some("reject") && is_on(ballot, contract, item, approvers))
    }

    pub(crate) fn has_voted(&self, contract: &str, item: Item<'_>, member: &str) -> bool {
        self.0.iter().any(|ballot| is_on(ballot, contract, item, &[member]))
    }
}

fn is_on(ballot: &LogEntry, contract: &str, item: Item<'_>, voters: &[&str]) -> bool {
    ballot.by_type == Some(ApproverKind::Member)
        && ballot.by.as_deref().is_some_and(|voter| voters.contains(&voter))
        && ballot.subject.as_deref().is_some_and(|id| item.has_document(contract, id))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cast(document: &str, by_type: &str, text: &str) -> CastBallots {
        let entry = json!({
            "transactionId": "2.1", "kind": "documentBallot", "by": "birch", "byType": by_type, "subject": document,
            "text": text,
        });
        CastBallots(vec![serde_json::from_value(entry).unwrap()])
    }

    #[test]
    fn d222_rejection_of_any_version_counts_only_for_its_item_and_contract() {
        for (document, item) in [
            ("study.rows.job-3", Item::Job("rows")),
            ("study.rows.v2", Item::Table("rows")),
            ("study.rows", Item::Query("rows")),
        ] {
            let ballots = cast(document, "member", "reject");
            assert!(ballots.is_rejected("study", item, &["ada", "birch"]), "{document}");
            assert!(!ballots.is_rejected("study-2", item, &["birch"]), "{document}");
            for other in [Item::Job("row"), Item::Table("row"), Item::Query("row")] {
                assert!(!ballots.is_rejected("study", other, &["birch"]), "{document}");
            }
        }
    }

    #[test]
    fn d222_only_an_approvers_rejection_ends_a_lineage() {
        let query = Item::Query("rows");
        assert!(!cast("study.rows", "member", "reject").is_rejected("study", query, &["ada"]));
        assert!(!cast("study.rows", "user", "reject").is_rejected("study", query, &["birch"]));
        let approved = cast("study.rows", "member", "accept");
        assert!(!approved.is_rejected("study", query, &["birch"]));
        assert!(approved.has_voted("study", query, "birch") && !approved.has_voted("study", query, "ada"));
    }
}
