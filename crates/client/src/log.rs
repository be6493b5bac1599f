//! The service's activity log, newest entry first.

use connection::path;
use protocol::api::LogEntry;

use crate::{ClientError, Pages, Result, Service, TxId};

/// Maximum number of transactions per page, which is enough for all the votes on a proposal.
const MAX_PER_PAGE: &str = "1000";

/// A filter for activity log entries. The default matches every entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogFilter {
    /// Matches only this contract, including its proposals and documents.
    pub contract: Option<String>,
    /// Matches only this proposal. Cannot be combined with `contract`.
    pub proposal: Option<String>,
    /// Matches only transactions since this Unix time, in seconds.
    pub since: Option<i64>,
    /// Matches only transactions up to this sequence number.
    pub to_seqno: Option<u64>,
}

impl LogFilter {
    /// Creates a filter for a contract, including its proposals and documents.
    pub fn of_contract(contract: impl Into<String>) -> Self {
        Self { contract: Some(contract.into()), ..Self::default() }
    }

    /// Creates a filter for a single proposal.
    pub fn of_proposal(proposal: impl Into<String>) -> Self {
        Self { proposal: Some(proposal.into()), ..Self::default() }
    }

    /// Restricts the filter to transactions since the given Unix time, in seconds.
    #[must_use]
    pub fn since(self, seconds: i64) -> Self {
        Self { since: Some(seconds), ..self }
    }

    /// Restricts the filter to transactions up to the given sequence number.
    #[must_use]
    pub fn up_to(self, seqno: u64) -> Self {
        Self { to_seqno: Some(seqno), ..self }
    }

    fn path(&self, limit: Option<&str>) -> Result<String> {
        self.contract.as_deref().map(path::contract).transpose()?;
        let since = self.since.map(|since| since.to_string());
        let to = self.to_seqno.map(|seqno| seqno.to_string());
        let query = path::query(&[
            ("contract", self.contract.as_deref()),
            ("proposal", self.proposal.as_deref()),
            ("since", since.as_deref()),
            ("to_seqno", to.as_deref()),
            ("limit", limit),
        ])?;
        Ok(format!("/app/log{query}"))
    }
}

impl Service {
    /// Returns the activity log, newest first (`GET /app/log`). The log covers members' signed requests, decisions,
    /// drafts, consent, key releases, results and audit events.
    ///
    /// The order comes from the ledger, but the times come from the nodes' clocks, which their hosts control.
    ///
    /// # Errors
    /// [`ClientError::Name`] or [`ClientError::Id`] if an ID is invalid. Reading a page can fail with
    /// [`ClientError::NotYet`] while the service is rebuilding its index.
    pub fn log(&self, filter: &LogFilter) -> Result<Pages<'_, LogEntry>> {
        Ok(Pages::new(self, filter.path(None)?, "the log"))
    }

    /// Returns all ballots on a contract's user documents, newest first.
    ///
    /// # Errors
    /// See [`Self::log`].
    pub async fn document_ballots(&self, contract: &str) -> Result<Vec<LogEntry>> {
        let path = LogFilter::of_contract(contract).path(Some(MAX_PER_PAGE))? + "&kind=documentBallot";
        Pages::new(self, path, "the log").all().await
    }

    /// Returns a proposal's history, newest first, including the votes with their reasons and the decision. The list is
    /// empty if the service is rebuilding its index, or does not know the caller as a member or user.
    ///
    /// # Errors
    /// Returns [`ClientError::Id`] if the ID is invalid.
    pub async fn proposal_log(&self, proposal: &str) -> Result<Vec<LogEntry>> {
        self.log_page(&LogFilter::of_proposal(proposal), MAX_PER_PAGE).await
    }

    /// Returns the log entries for one transaction. The list is empty under the same conditions as for
    /// [`Self::proposal_log`].
    pub async fn transaction_log(&self, transaction: TxId) -> Result<Vec<LogEntry>> {
        let mut entries = self.log_page(&LogFilter::default().up_to(transaction.seqno), "1").await?;
        entries.retain(|entry| entry.transaction_id == transaction.to_string());
        Ok(entries)
    }

    async fn log_page(&self, filter: &LogFilter, limit: &str) -> Result<Vec<LogEntry>> {
        let answer = match self.connection().get(&filter.path(Some(limit))?).await {
            Err(ClientError::Refused { status: 401 | 403 | 404 | 405, .. }) => return Ok(Vec::new()),
            answer => answer?,
        };
        if answer.status == 202 {
            return Ok(Vec::new());
        }
        answer.list("the log")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_filter_builds_query_string() {
        let path = |filter: LogFilter| filter.path(None).unwrap();
        assert_eq!(path(LogFilter::default()), "/app/log");
        assert_eq!(path(LogFilter::of_contract("trial").since(17)), "/app/log?contract=trial&since=17");
        assert_eq!(path(LogFilter::of_contract("trial").up_to(9)), "/app/log?contract=trial&to_seqno=9");
        assert_eq!(LogFilter::of_proposal("4f2a").path(Some("5")).unwrap(), "/app/log?proposal=4f2a&limit=5");
        assert!(LogFilter::of_contract("a/b").path(None).is_err());
    }
}
