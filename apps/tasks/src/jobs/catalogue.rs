//! Finds a contract's jobs and their versions.

use std::collections::{BTreeMap, BTreeSet};

use client::{ChargedRuns, ClientError, Names, Service};
use protocol::jobs::{MAX_VERSIONS, document_id, parse_document_id};

use super::{
    facts::list_members,
    refusal::{invalid_job, refusal},
    version::{JobVersion, VersionState},
};
use crate::batches::{MAX_CONCURRENT_FETCHES, fetch_all};

/// The IDs of a contract's jobs. Documents contain whole scripts, so each method fetches only those that it needs.
pub struct Catalogue<'a> {
    service: &'a Service,
    contract: String,
    /// The version numbers that are taken under each name, also by documents that are not jobs.
    numbers: BTreeMap<String, BTreeSet<u32>>,
    started: Vec<ChargedRuns>,
}

/// The current state of one job.
#[derive(Debug, Clone, PartialEq)]
pub struct JobSummary {
    pub newest: JobVersion,
    /// The newest approved version, which is the one that runs by default.
    pub approved: Option<JobVersion>,
}

/// The earlier version against which a viewer sees the changes.
#[derive(Debug, Clone, PartialEq)]
pub struct Baseline {
    pub version: JobVersion,
    /// Any party can propose a version that reads only its own data, and approve it alone. Unless the viewer signed the
    /// baseline, the unchanged lines are therefore as unknown to the viewer as the changed ones.
    pub is_signed_by_viewer: bool,
}

impl Baseline {
    /// Describes the version, for use after "Changes since".
    pub fn label(&self) -> String {
        let number = self.version.number;
        if self.is_signed_by_viewer {
            format!("version {number}, which you signed")
        } else {
            format!("version {number}, which others approved but you did not sign")
        }
    }
}

impl<'a> Catalogue<'a> {
    /// Lists the jobs of a contract.
    pub async fn read(service: &'a Service, contract: &str) -> client::Result<Self> {
        let mut numbers: BTreeMap<String, BTreeSet<u32>> = BTreeMap::new();
        for id in service.user_documents(None).await?.keys() {
            if let Some((name, number)) = parse_document_id(contract, id) {
                numbers.entry(name.to_owned()).or_default().insert(number);
            }
        }
        let started = if numbers.is_empty() { Vec::new() } else { service.charged_runs(contract).await? };
        Ok(Self { service, contract: contract.to_owned(), numbers, started })
    }

    /// Returns the jobs, sorted by name.
    pub async fn jobs(&self) -> client::Result<Vec<JobSummary>> {
        let reads = self.numbers.keys().map(|name| self.summary(name)).collect();
        Ok(fetch_all(reads).await?.into_iter().flatten().collect())
    }

    async fn summary(&self, name: &str) -> client::Result<Option<JobSummary>> {
        let Some(newest) = self.newest_where(name, u32::MAX, |_| true).await? else {
            return Ok(None);
        };
        let approved = match newest.state {
            VersionState::Approved => Some(newest.clone()),
            _ => self.newest_where(name, newest.number, is_approved).await?,
        };
        Ok(Some(JobSummary { newest, approved }))
    }

    /// Returns a job's versions, oldest first.
    pub async fn versions(&self, name: &str) -> client::Result<Vec<JobVersion>> {
        let reads = self.numbers.get(name).into_iter().flatten().map(|number| self.find(name, *number)).collect();
        Ok(fetch_all(reads).await?.into_iter().flatten().collect())
    }

    /// Returns the version with this number, or else the newest.
    ///
    /// # Errors
    /// 404 `JobNotFound`.
    pub async fn version(&self, name: &str, number: Option<u32>) -> client::Result<JobVersion> {
        let found = match number {
            Some(number) => self.find(name, number).await?,
            None => self.newest_where(name, u32::MAX, |_| true).await?,
        };
        found.ok_or_else(|| self.not_found(name, number))
    }

    /// Returns the version with this number, or else the newest that `member` can vote on or has signed, or else the
    /// newest. A repeated approval therefore never falls through to an older proposal that is still open.
    ///
    /// # Errors
    /// See [`Self::version`].
    pub async fn version_to_decide(&self, name: &str, number: Option<u32>, member: &str) -> client::Result<JobVersion> {
        let concerns_member = |version: &JobVersion| {
            version.state != VersionState::Draft && version.definition.job.owners().contains(member)
        };
        if number.is_none()
            && let Some(version) = self.newest_where(name, u32::MAX, concerns_member).await?
        {
            return Ok(version);
        }
        self.version(name, number).await
    }

    /// Returns the approved version with this number, or else the newest approved version.
    ///
    /// # Errors
    /// 409 `JobNotApproved`, and the errors of [`Self::version`].
    pub async fn version_to_run(&self, name: &str, number: Option<u32>) -> client::Result<JobVersion> {
        if number.is_none()
            && let Some(version) = self.newest_where(name, u32::MAX, is_approved).await?
        {
            return Ok(version);
        }
        let version = self.version(name, number).await?;
        let reason = match version.state {
            VersionState::Approved => return Ok(version),
            VersionState::Draft => {
                let names = Names::new(&self.service.members().await?);
                format!("it is {}", version.state_label(&names))
            }
            VersionState::Proposed => {
                let names = Names::new(&self.service.members().await?);
                format!("it awaits approval from {}", list_members(&version.awaited, &names))
            }
        };
        let why = format!("version {} of the job {name} cannot run, because {reason}", version.number);
        Err(refusal(409, "JobNotApproved", &why))
    }

    /// Returns the newest earlier version that `viewer` signed, or else the newest earlier version that was approved.
    pub async fn baseline(&self, version: &JobVersion, viewer: Option<&str>) -> client::Result<Option<Baseline>> {
        let mut unsigned = None;
        for number in self.numbers_before(&version.name, version.number) {
            let Some(earlier) = self.find(&version.name, number).await? else {
                continue;
            };
            if viewer.is_some_and(|viewer| earlier.is_signed_by(viewer)) {
                return Ok(Some(Baseline { version: earlier, is_signed_by_viewer: true }));
            }
            if unsigned.is_none() && is_approved(&earlier) {
                unsigned = Some(earlier);
            }
            if unsigned.is_some() && viewer.is_none() {
                break;
            }
        }
        Ok(unsigned.map(|version| Baseline { version, is_signed_by_viewer: false }))
    }

    /// Returns the versions of all jobs whose documents satisfy `is_wanted`, and reads the status of only those.
    pub(super) async fn versions_where(
        &self,
        is_wanted: impl Fn(&JobVersion) -> bool,
    ) -> client::Result<Vec<JobVersion>> {
        let mut ids = Vec::new();
        for (name, numbers) in &self.numbers {
            ids.extend(numbers.iter().map(|number| document_id(&self.contract, name, *number)));
        }
        let mut versions = Vec::new();
        for some in ids.chunks(MAX_CONCURRENT_FETCHES) {
            let fetches = some.iter().map(|id| JobVersion::fetch(self.service, &self.contract, id)).collect();
            let mut found: Vec<JobVersion> = fetch_all(fetches).await?.into_iter().flatten().collect();
            found.retain(&is_wanted);
            let reads = found.into_iter().map(|version| version.with_status(self.service, &self.started)).collect();
            versions.extend(fetch_all(reads).await?);
        }
        Ok(versions)
    }

    /// Returns the first free version number above `after`.
    pub(super) fn free_number(&self, name: &str, after: u32) -> client::Result<u32> {
        let taken = self.numbers.get(name);
        let free = (after + 1..=MAX_VERSIONS).find(|number| taken.is_none_or(|taken| !taken.contains(number)));
        free.ok_or_else(|| {
            invalid_job(&format!(
                "the job {name} has reached version {MAX_VERSIONS}, which is the limit. Choose another name"
            ))
        })
    }

    /// Returns the newest version with a number below `before` whose document satisfies `is_wanted`.
    pub(super) async fn newest_where(
        &self,
        name: &str,
        before: u32,
        is_wanted: impl Fn(&JobVersion) -> bool,
    ) -> client::Result<Option<JobVersion>> {
        for number in self.numbers_before(name, before) {
            let id = document_id(&self.contract, name, number);
            if let Some(version) = JobVersion::fetch(self.service, &self.contract, &id).await?
                && is_wanted(&version)
            {
                return version.with_status(self.service, &self.started).await.map(Some);
            }
        }
        Ok(None)
    }

    async fn find(&self, name: &str, number: u32) -> client::Result<Option<JobVersion>> {
        let id = document_id(&self.contract, name, number);
        match JobVersion::fetch(self.service, &self.contract, &id).await? {
            Some(version) => version.with_status(self.service, &self.started).await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns a job's version numbers below `before`, newest first.
    fn numbers_before(&self, name: &str, before: u32) -> Vec<u32> {
        self.numbers.get(name).into_iter().flat_map(|numbers| numbers.range(..before)).rev().copied().collect()
    }

    fn not_found(&self, name: &str, number: Option<u32>) -> ClientError {
        let contract = &self.contract;
        let names = self.numbers.keys().map(String::as_str);
        let others: Vec<&str> = names.filter(|other| *other != name).collect();
        let why = match (number, self.numbers.get(name).and_then(BTreeSet::last)) {
            (Some(number), Some(newest)) => {
                format!("the job {name} has no version {number}. Its newest version is {newest}")
            }
            _ if others.is_empty() => format!("the contract {contract} has no job named {name:?}, and no other jobs"),
            _ => format!("the contract {contract} has no job named {name:?}. Its jobs are: {}", others.join(", ")),
        };
        refusal(404, "JobNotFound", &why)
    }
}

fn is_approved(version: &JobVersion) -> bool {
    version.state == VersionState::Approved
}
