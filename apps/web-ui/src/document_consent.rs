//! The form with which an owner withdraws or restores its consent to an analysis or to a version of a job.

use client::{AccessWithdrawal, Precondition};
use serde::Deserialize;
use tasks::agreement::consent::{ConsentPlan, EXECUTION_OPTION};

use crate::{error_page::Result, state::Site};

#[derive(Debug, Deserialize)]
pub(crate) struct ConsentFields {
    /// `on` to restore consent, or `off` to withdraw it.
    to: String,
    read_at: Option<Precondition>,
}

impl ConsentFields {
    pub(crate) async fn submit(self, site: &Site, contract: &str, document: &str) -> Result<()> {
        if self.to != "on" {
            return Ok(site
                .withdraw(contract, &[AccessWithdrawal::document(contract, document, EXECUTION_OPTION)])
                .await?);
        }
        let session = site.session().await?;
        let signing = session.signed(|service| async move {
            let service = service.unchanged_since(self.read_at);
            ConsentPlan::read(contract, Some(document), &service).await?.apply(&service).await
        });
        signing.await?;
        Ok(())
    }
}
