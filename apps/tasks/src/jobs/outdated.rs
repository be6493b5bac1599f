//! Finds the jobs that cannot run because an owner has replaced an input, and the jobs that a grant would affect.

use std::fmt;

use client::{ClientError, Names, Service};
use protocol::{
    imported_tables::{DescribedInput, SharedColumn},
    jobs::{GrantedInput, Job, JobInput},
};
use serde::Serialize;

use super::{
    binding::{Fit, grant_of},
    catalogue::Catalogue,
    definition::JobDefinition,
    facts::{input_name, join},
    script::Script,
    version::{JobVersion, VersionState},
};
use crate::reporter::Reporter;

/// A version of a job that a new version of a data set would stop or resume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct AffectedJob {
    pub name: String,
    pub version: u32,
    pub state: VersionState,
    pub runs_left: u64,
    pub reason: JobEffect,
    /// Why the SQL does not fit the new columns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
    /// Whether the requester of a run can see that too.
    #[serde(skip)]
    is_refused: bool,
}

/// What the new version of a data set means for a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum JobEffect {
    /// The approval covers only the current version.
    Pinned,
    /// The approval covers later versions, but only in the current format.
    OtherFormat,
    /// The script was written for the current columns, and does not fit the new ones or cannot be checked.
    OtherColumns,
    /// The job cannot read the data set now, for example after a change of format, but its approval covers the new version.
    Resumed,
}

/// The file that an owner is about to grant.
#[derive(Debug, Clone, Copy)]
pub struct NextGrant<'a> {
    /// The owner's member ID.
    pub owner: &'a str,
    pub data: &'a str,
    pub format: &'a str,
    /// `None` if the file has yet to be encrypted, so that no job can be pinned to it.
    pub version: Option<&'a str>,
    /// The columns of an imported table, if they change.
    pub columns: Option<&'a NextColumns<'a>>,
}

/// The columns that an imported table is about to get.
#[derive(derive_more::Debug)]
pub struct NextColumns<'a> {
    pub(crate) all: Vec<SharedColumn>,
    /// The lower-case names of the columns that get another type or shape.
    pub(crate) altered: Vec<String>,
    /// Whether the current columns all stay as they are.
    pub(crate) only_adds: bool,
    pub(crate) is_shared: bool,
    #[debug(skip)]
    pub(crate) reporter: &'a Reporter,
}

/// Returns the versions with runs left that a grant would stop, and the approved ones that it would resume, unless its
/// owner has paused them. Call it before the grant is stored.
pub async fn affected_by(service: &Service, contract: &str, next: NextGrant<'_>) -> client::Result<Vec<AffectedJob>> {
    let is_replaced = |input: &&JobInput| input.owner == next.owner && input.data == next.data;
    let is_reader = |version: &JobVersion| {
        version.state != VersionState::Draft && version.definition.job.inputs.values().any(|input| is_replaced(&input))
    };
    let readers = Catalogue::read(service, contract).await?.versions_where(is_reader).await?;
    if readers.is_empty() {
        return Ok(Vec::new());
    }
    let Some(described) = visible_inputs(service, contract).await? else {
        return Ok(Vec::new());
    };
    let granted: Vec<GrantedInput> = described.iter().map(|described| described.input.clone()).collect();
    let mut affected = Vec::new();
    for version in readers.iter().filter(|version| version.has_runs_ahead()) {
        let mut inputs = version.definition.job.inputs.values().filter(is_replaced);
        // Another owner can end its own pause at any time.
        let is_allowed = version.state == VersionState::Approved && version.paused_by.iter().all(|id| id != next.owner);
        let is_real = |effect: &JobEffect| is_allowed || *effect != JobEffect::Resumed;
        let Some(reason) = inputs.find_map(|input| JobEffect::of(input, &granted, next)).filter(is_real) else {
            continue;
        };
        let mut fault = None;
        if let Some(columns) = next.columns.filter(|_| reason == JobEffect::OtherColumns) {
            let columns_of = |input: &JobInput| match is_replaced(&input) {
                true => Some(columns.all.clone()),
                false => grant_of(input, &described)?.columns.clone(),
            };
            let fit = match version.state {
                VersionState::Approved => {
                    version.definition.fit(version.definition.examples(), columns_of, columns.reporter).await
                }
                // Binding evaluates parts of the SQL, which this owner has not read yet.
                _ => Fit::Unknown,
            };
            let script = version.definition.script.to_lowercase();
            fault = match fit {
                Fit::Broken(fault) => Some(fault),
                // SQL that still binds can have another meaning, such as the maximum of text.
                Fit::Fits if columns.altered.iter().any(|name| script.contains(name)) => None,
                Fit::Unknown if !columns.only_adds => None,
                Fit::Fits | Fit::Unknown => continue,
            };
        }
        affected.push(AffectedJob {
            name: version.name.clone(),
            version: version.number,
            state: version.state,
            runs_left: version.runs_left(),
            reason,
            is_refused: fault.is_some() && next.columns.is_some_and(|columns| columns.is_shared),
            fault,
        });
    }
    Ok(affected)
}

/// Returns a contract's grants, or `None` if the viewer is not allowed to list them.
pub async fn visible_grants(service: &Service, contract: &str) -> client::Result<Option<Vec<GrantedInput>>> {
    Ok(visible_inputs(service, contract).await?.map(|all| all.into_iter().map(|described| described.input).collect()))
}

pub(super) async fn visible_inputs(service: &Service, contract: &str) -> client::Result<Option<Vec<DescribedInput>>> {
    match service.described_inputs(contract).await {
        Err(ClientError::Refused { status: 403..=405, .. }) => Ok(None),
        granted => granted.map(Some),
    }
}

impl JobVersion {
    /// Returns whether the version is approved or awaits approval, and has runs left.
    pub fn has_runs_ahead(&self) -> bool {
        self.state != VersionState::Draft && self.runs_left() > 0
    }

    /// Says why a version with runs ahead cannot use them, and what to do. Returns `None` if it can read its inputs.
    pub fn outdated_note(&self, granted: &[GrantedInput], names: &Names) -> Option<String> {
        let note =
            || outdated_note(&self.definition.job, granted, names).or_else(|| missing_view_note(&self.definition));
        self.has_runs_ahead().then(note)?
    }
}

/// Explains why a stored job cannot run, if its SQL names a raw input as a view.
pub(super) fn missing_view_note(definition: &JobDefinition) -> Option<String> {
    let why = Script::of_definition(definition).check_views(&definition.job.inputs, |_| "OWNER".to_owned()).err()?;
    Some(format!("The job cannot run, because {why}. Then propose the job again."))
}

pub(super) fn outdated_note(job: &Job, granted: &[GrantedInput], names: &Names) -> Option<String> {
    let replaced: Vec<&JobInput> = job.inputs.values().filter(|input| !is_readable(input, granted)).collect();
    let listed = join(replaced.iter().map(|input| input_name(input, names)).collect());
    let subject = match replaced.len() {
        0 => return None,
        1 => format!("The input {listed} is"),
        _ => format!("The inputs {listed} are"),
    };
    let could_follow = replaced.iter().any(|input| !input.later_versions && !input.is_code);
    let advice = if could_follow { " An approval can also cover an input's later versions." } else { "" };
    Some(format!(
        "{subject} no longer granted in a version that this job can read, so the job cannot run. Propose it again \
         for the current data.{advice}"
    ))
}

/// Follows the service's rule for starting a run.
fn is_readable(input: &JobInput, granted: &[GrantedInput]) -> bool {
    let grants = granted.iter();
    let mut grants = grants.filter(|grant| grant.owner == input.owner && grant.data == input.data);
    grants.any(|grant| match &grant.version {
        Some(version) => *version == input.version || (input.admits(version) && grant.format == input.format),
        None => false,
    })
}

impl JobEffect {
    fn of(input: &JobInput, granted: &[GrantedInput], next: NextGrant<'_>) -> Option<Self> {
        let obstacle = if next.version == Some(input.version.as_str()) {
            None
        } else if !input.later_versions {
            Some(Self::Pinned)
        } else {
            (input.format != next.format).then_some(Self::OtherFormat)
        };
        match is_readable(input, granted) {
            true => obstacle.or(next.columns.map(|_| Self::OtherColumns)),
            false => obstacle.is_none().then_some(Self::Resumed),
        }
    }
}

impl AffectedJob {
    pub fn is_resumed(&self) -> bool {
        self.reason == JobEffect::Resumed
    }
}

impl fmt::Display for AffectedJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let progress = match self.state {
            VersionState::Proposed => self.state.label().to_owned(),
            _ => crate::pluralise(self.runs_left, "run") + " left",
        };
        let reason = match self.reason {
            JobEffect::Pinned => "stops until it is approved again, because its approval does not cover later versions",
            JobEffect::OtherFormat => "stops until it is approved again, because it reads only the previous format",
            JobEffect::OtherColumns if self.is_refused => "stops, because it does not fit the new columns",
            JobEffect::OtherColumns if self.fault.is_some() => {
                "does not fit the new columns. Its author cannot see them, so tell it not to request a run"
            }
            JobEffect::OtherColumns => {
                "stays approved and will read the new version, but was written for the previous columns. It can fail or \
                 give wrong results, so tell its author"
            }
            JobEffect::Resumed => {
                "can run again, because its approval also covers this data. To prevent that, withdraw your consent to \
                 the job"
            }
        };
        write!(f, "{} (version {}, {progress}) {reason}", self.name, self.version)?;
        self.fault.iter().try_for_each(|fault| write!(f, ". {fault}"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    const NEXT: NextGrant<'static> = NextGrant { owner: "a", data: "d", format: "csv", version: None, columns: None };

    fn granted() -> Vec<GrantedInput> {
        from_value(json!([{"owner": "a", "data": "d", "format": "csv", "version": "1"}])).unwrap()
    }

    fn input(later_versions: bool) -> JobInput {
        let input =
            json!({"owner": "a", "data": "d", "format": "csv", "version": "1", "laterVersions": later_versions});
        from_value(input).unwrap()
    }

    #[test]
    fn only_later_versions_in_the_same_format_survive_a_refresh() {
        for (later_versions, format, expected) in [
            (false, "csv", Some(JobEffect::Pinned)),
            (true, "table.parquet", Some(JobEffect::OtherFormat)),
            (true, "csv", None),
        ] {
            let input = input(later_versions);
            assert_eq!(JobEffect::of(&input, &granted(), NextGrant { format, ..NEXT }), expected);
            let grant = |version| from_value(json!({"owner": "a", "data": "d", "format": format, "version": version}));
            assert_eq!(is_readable(&input, &[grant("2").unwrap()]), expected.is_none());
            assert!(is_readable(&input, &[grant("1").unwrap()]) && !is_readable(&input, &[]));
        }
        let columns = NextColumns {
            all: Vec::new(),
            altered: Vec::new(),
            only_adds: false,
            is_shared: true,
            reporter: &Reporter::silent(),
        };
        let other_columns = NextGrant { columns: Some(&columns), ..NEXT };
        assert_eq!(JobEffect::of(&input(true), &granted(), other_columns), Some(JobEffect::OtherColumns));
    }

    #[test]
    fn d172_grant_after_a_removal_resumes_the_jobs_whose_approval_covers_it() {
        for (later_versions, next, is_resumed) in [
            (true, NEXT, true),
            (true, NextGrant { format: "json", ..NEXT }, false),
            (false, NEXT, false),
            (false, NextGrant { version: Some("1"), ..NEXT }, true),
        ] {
            assert_eq!(JobEffect::of(&input(later_versions), &[], next), is_resumed.then_some(JobEffect::Resumed));
        }
    }
}
