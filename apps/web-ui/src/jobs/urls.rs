//! The URLs of the pages about jobs.

use tasks::{
    TextKind,
    jobs::{JobVersion, Run},
};

use crate::{
    contract_tabs::Tab, queries::query_run_url, results::result_url, text::segment, text_pages::TextPages as _,
};

/// Returns the URL of the tab that lists the contract's jobs.
pub(crate) fn tab(contract: &str) -> String {
    Tab::Analyses.url(contract)
}

pub(crate) fn contract(contract: &str) -> String {
    TextKind::Contract.address(contract)
}

pub(crate) fn new_job(contract: &str) -> String {
    format!("{}/new-job", self::contract(contract))
}

/// Returns the URL of the form for a new version, filled in from `version`.
pub(crate) fn next_version(version: &JobVersion) -> String {
    format!("{}?after={}", new_job(&version.contract), segment(&version.document.id))
}

/// Returns the URL of the page that proposes a job of the replaced contract again.
pub(crate) fn carry_over(contract: &str, name: &str) -> String {
    format!("{}?carry={}", new_job(contract), segment(name))
}

/// Returns the URL of the page with a version's script, on which its owners approve it.
pub(crate) fn approval(document: &str) -> String {
    TextKind::UserDocument.address(document)
}

/// Returns the URL of the page on which an approved version is run.
pub(crate) fn start(contract: &str, document: &str) -> String {
    format!("{}/jobs/{}", self::contract(contract), segment(document))
}

/// Returns the URL of a run's progress page. A run is a question, so it shares that page's route.
pub(crate) fn progress(run: &Run) -> String {
    query_run_url(&run.contract, &run.question.id)
}

pub(crate) fn output(run: &Run) -> String {
    result_url(&run.contract, &run.question.id)
}
