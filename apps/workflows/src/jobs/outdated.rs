//! Finds the jobs that cannot run because an owner has replaced an input, or is about to.

use std::fmt;

use client::{ClientError, Names, Service};
use protocol::jobs::{GrantedInput, Job, JobInput};
use serde::Serialize;

use super::{
    catalogue::Catalogue,
    facts::{input_name, join},
    version::{JobVersion, VersionState},
};

/// A version of a job that a new version of a data set would stop.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StoppedJob {
    pub name: String,
    pub version: u32,
    pub state: VersionState,
    pub runs_left: u64,
    pub reason: StopReason,
}

/// Why a job could not read the new version of a data set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StopReason {
    /// The approval covers only the current version.
    Pinned,
    /// The approval covers later versions, but only in the current format.
    OtherFormat,
    /// The service would start the job, but its script was written for the current columns.
    OtherColumns,
}

/// Returns the approved or proposed versions with runs left that can read an owner's data set now, and that a new
/// version in `new_format` would stop. Call it before the grant is replaced.
pub async fn stopped_by(
    service: &Service,
    contract: &str,
    owner_id: &str,
    data_name: &str,
    new_format: &str,
    changes_columns: bool,
) -> client::Result<Vec<StoppedJob>> {
    let is_replaced = |input: &&JobInput| input.owner == owner_id && input.data == data_name;
    let is_reader = |version: &JobVersion| {
        version.state != VersionState::Draft && version.definition.job.inputs.values().any(|input| is_replaced(&input))
    };
    let readers = Catalogue::read(service, contract).await?.versions_where(is_reader).await?;
    if readers.is_empty() {
        return Ok(Vec::new());
    }
    let granted = visible_grants(service, contract).await?.unwrap_or_default();
    let stopped = readers.iter().filter(|version| version.has_runs_ahead());
    let stopped = stopped.filter_map(|version| {
        let inputs = version.definition.job.inputs.values().filter(is_replaced);
        let mut inputs = inputs.filter(|input| is_readable(input, &granted));
        Some(StoppedJob {
            name: version.name.clone(),
            version: version.number,
            state: version.state,
            runs_left: version.runs_left(),
            reason: inputs.find_map(|input| StopReason::of(input, new_format, changes_columns))?,
        })
    });
    Ok(stopped.collect())
}

/// Returns a contract's grants, or `None` if the viewer is not allowed to list them.
pub async fn visible_grants(service: &Service, contract: &str) -> client::Result<Option<Vec<GrantedInput>>> {
    match service.granted_inputs(contract).await {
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
        self.has_runs_ahead().then(|| outdated_note(&self.definition.job, granted, names))?
    }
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

impl StopReason {
    fn of(input: &JobInput, new_format: &str, changes_columns: bool) -> Option<Self> {
        if !input.later_versions {
            Some(Self::Pinned)
        } else if input.format != new_format {
            Some(Self::OtherFormat)
        } else {
            changes_columns.then_some(Self::OtherColumns)
        }
    }
}

impl fmt::Display for StoppedJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let progress = match (self.state, self.runs_left) {
            (VersionState::Proposed, _) => self.state.label().to_owned(),
            (_, 1) => "1 run left".to_owned(),
            (_, runs) => format!("{runs} runs left"),
        };
        let reason = match self.reason {
            StopReason::Pinned => {
                "stops until it is approved again, because its approval does not cover later versions"
            }
            StopReason::OtherFormat => "stops until it is approved again, because it reads only the previous format",
            StopReason::OtherColumns => {
                "stays approved and will read the new version, but was written for the previous columns. It can fail or \
                 give wrong results, so tell its author"
            }
        };
        write!(f, "{} (version {}, {progress}) {reason}", self.name, self.version)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn input(later_versions: bool) -> JobInput {
        let input =
            json!({"owner": "a", "data": "d", "format": "csv", "version": "1", "laterVersions": later_versions});
        from_value(input).unwrap()
    }

    #[test]
    fn only_later_versions_in_the_same_format_survive_a_refresh() {
        for (later_versions, format, expected) in [
            (false, "csv", Some(StopReason::Pinned)),
            (true, "table.parquet", Some(StopReason::OtherFormat)),
            (true, "csv", None),
        ] {
            let input = input(later_versions);
            assert_eq!(StopReason::of(&input, format, false), expected);
            let grant = |version| from_value(json!({"owner": "a", "data": "d", "format": format, "version": version}));
            assert_eq!(is_readable(&input, &[grant("2").unwrap()]), expected.is_none());
            assert!(is_readable(&input, &[grant("1").unwrap()]) && !is_readable(&input, &[]));
        }
        assert_eq!(StopReason::of(&input(true), "csv", true), Some(StopReason::OtherColumns));
    }
}
