//! Gives a party's consent to a contract, or an approver's to a document.

use client::{Service, Switch, countersigning::Verdict};

/// The runtime option that holds a consent.
pub const EXECUTION_OPTION: &str = "execution";

/// A consent that has not been given yet.
#[derive(Debug, Clone, Copy)]
pub struct ConsentPlan<'a> {
    contract: &'a str,
    document: Option<&'a str>,
    stop: Option<Verdict>,
}

impl<'a> ConsentPlan<'a> {
    pub async fn read(contract: &'a str, document: Option<&'a str>, service: &Service) -> client::Result<Self> {
        let stop = if document.is_none() { service.countersigning_stop(contract).await? } else { None };
        Ok(Self { contract, document, stop })
    }

    /// Returns what the owner must be told first, because its consent resumes its countersigning (D177, D243).
    pub fn warning(&self) -> Option<Verdict> {
        self.stop
    }

    pub async fn apply(&self, service: &Service) -> client::Result<()> {
        let contract = self.contract;
        match (self.document, self.stop) {
            (Some(document), _) => {
                service.set_document_option(contract, document, EXECUTION_OPTION, Switch::Enabled).await
            }
            (None, Some(stop)) => service.resume_countersigning(contract, stop).await,
            (None, None) => service.set_consent(contract, Switch::Enabled).await,
        }
    }
}
