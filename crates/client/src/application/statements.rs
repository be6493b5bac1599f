//! Signed statements that the service registers in its role as a transparency ledger.

use connection::path;
use kv::TxId;
use protocol::api::StatementEntry;

use crate::{Answer, Body, ClientError, Pages, Result, Service};

impl Service {
    /// Returns the service's statement, with receipt, that the members accepted a proposal.
    pub async fn decision_statement(&self, proposal: &str) -> Result<Vec<u8>> {
        let path = format!("/app/proposals/{}/statement", path::segment("proposal", proposal)?);
        let answer = self.connection().post_change(&path, Body::Empty).await?;
        if answer.status == 200 {
            return Ok(answer.body.to_vec());
        }
        self.registered_statement(require_tx_id(&answer)?).await
    }

    /// Registers a signed statement (a COSE_Sign1 message) and returns the ID of the transaction that contains it. The
    /// call is idempotent.
    ///
    /// # Errors
    /// 400 with the check that failed.
    pub async fn register_statement(&self, statement: Vec<u8>) -> Result<TxId> {
        let path = "/app/entries?waitForCommit=true";
        let answer = self.connection().post_change(path, Body::Cose(statement)).await?;
        require_tx_id(&answer)
    }

    /// Returns a registered statement with its receipt.
    ///
    /// # Errors
    /// 404 if the transaction did not register a statement.
    pub async fn registered_statement(&self, transaction: TxId) -> Result<Vec<u8>> {
        let path = format!("/app/entries/{transaction}/statement");
        let answer = self.get_when_available(&path, &format!("the statement in transaction {transaction}")).await?;
        Ok(answer.body.to_vec())
    }

    /// Returns the registered statements, newest first, optionally filtered by `subject`.
    ///
    /// # Errors
    /// [`ClientError::Id`] if the subject contains `&` or `=`.
    pub fn statements(&self, subject: Option<&str>) -> Result<Pages<'_, StatementEntry>> {
        let path = format!("/app/entries{}", path::query(&[("subject", subject)])?);
        Ok(Pages::new(self, path, "the list of statements"))
    }
}

/// Returns the ID of the transaction that contains the statement, as reported in the response.
fn require_tx_id(answer: &Answer) -> Result<TxId> {
    let missing = || ClientError::malformed("the response", "the transaction ID is missing");
    answer.tx_id.ok_or_else(missing)
}
