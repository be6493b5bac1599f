//! Gives a party's consent to a contract, or an approver's to a document.

use client::{Service, Switch, countersigning::Verdict};

/// The runtime option that holds a consent.
pub const EXECUTION_OPTION: &str = "execution";

/// A consent that has not been given yet.
#[derive(Debug, Clone, Copy)]
pub struct ConsentPlan<'a> {
    contract: &'a str,
    document: Option<&'a str>,
    is_restored: bool,
}

impl<'a> ConsentPlan<'a> {
    pub async fn read(contract: &'a str, document: Option<&'a str>, service: &Service) -> client::Result<Self> {
        let is_restored = document.is_none() && service.is_restored(contract).await?;
        Ok(Self { contract, document, is_restored })
    }

    /// Returns what a restored profile must be told first, because its consent resumes its countersigning (D177).
    pub fn warning(&self) -> Option<Verdict> {
        self.is_restored.then_some(Verdict::Restored)
    }

    pub async fn apply(&self, service: &Service) -> client::Result<()> {
        let contract = self.contract;
        match self.document {
            Some(document) => service.set_document_option(contract, document, EXECUTION_OPTION, Switch::Enabled).await,
            None if self.is_restored => service.resume_countersigning(contract).await,
            None => service.set_consent(contract, Switch::Enabled).await,
        }
    }
}
