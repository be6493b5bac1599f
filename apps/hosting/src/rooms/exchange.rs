//! Keeps a trusted host's files up to date for as long as its workload runs (D186).

use std::{path::PathBuf, sync::Arc, time::Duration};

use cgs_sidecar::LocalApi;
use client::{ClientError, PinPolicy, Service};
use sidecar::{CleanRoom, DataPlace};
use tasks::error::{Result, TaskError};
use text_diff::one_line;

use super::{files::ServiceFiles, missing_files::MissingFileReports};
use crate::ActiveProfile;

const INTERVAL: Duration = Duration::from_secs(2);

/// Does nothing by default, which suits a clean room in a TEE.
#[derive(Default)]
pub struct Exchange {
    pub files: Option<Arc<ServiceFiles>>,
    reports: Option<MissingFileReports>,
}

impl Exchange {
    /// `key` is the operator key of a trusted host.
    pub async fn open(contract: &str, key: Option<PathBuf>, service: &Service, profile: &ActiveProfile<'_>) -> Self {
        let Some(key) = key else { return Self::default() };
        // A host without a writable data directory can still read the files that owners send themselves.
        let files = Box::pin(ServiceFiles::open(contract, &key, service, profile)).await.unwrap_or_else(|why| {
            profile.reporter.note(format!("warning: this clean room cannot fetch delivered files: {why}"));
            None
        });
        Self { files: files.map(Arc::new), reports: Some(MissingFileReports::default()) }
    }

    /// Makes the sidecar read the delivered files.
    pub fn attach(&mut self, api: &mut LocalApi) {
        // The files at a URL cannot be listed.
        self.reports.take_if(|_| api.places().iter().any(|place| matches!(place, DataPlace::Url(_))));
        if let Some(files) = &self.files {
            api.add_place(DataPlace::Source(files.clone()));
        }
    }

    /// Never returns if there is anything to do. `directory` receives the files that owners send themselves.
    pub async fn run(
        mut self,
        (contract, directory): (&str, Option<PathBuf>),
        mut service: Arc<Service>,
        room: &CleanRoom,
        profile: &ActiveProfile<'_>,
    ) {
        let mut shown = None;
        while self.files.is_some() || self.reports.is_some() {
            let mut outcome = Ok(());
            if let Some(reports) = &mut self.reports {
                outcome = Box::pin(reports.update(contract, directory.as_deref(), &service, room)).await;
            }
            if let Some(files) = &self.files {
                outcome = outcome.and(Box::pin(files.synchronise(&service)).await);
            }
            let problem = match outcome {
                // The workload itself reports an outage, after which the service may have a new key or address.
                Err(TaskError::Client(why))
                    if !matches!(why, ClientError::Refused { .. } | ClientError::File { .. }) =>
                {
                    if let Ok(reopened) = Box::pin(self.reopen(profile)).await {
                        service = reopened;
                    }
                    None
                }
                outcome => outcome.err().map(|why| why.to_string()),
            };
            if let Some(why) = problem.as_ref().filter(|_| problem != shown) {
                profile.reporter.note(format!("warning: the encrypted files are not up to date: {}", one_line(why)));
            }
            shown = problem;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn reopen(&self, profile: &ActiveProfile<'_>) -> Result<Arc<Service>> {
        let service = Service::open(profile.profiles, &profile.name, PinPolicy::Enforce).await?;
        if let Some(files) = &self.files {
            files.reconnect(&service)?;
        }
        Ok(Arc::new(service))
    }
}
