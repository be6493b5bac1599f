//! Tells the parties which of the files that owners send themselves have not reached this clean room (D186).

use std::{fs, path::Path};

use client::Service;
use crypto::dataset::is_file_of;
use serde_json::json;
use sidecar::CleanRoom;
use tasks::{data::deliveries::MissingFiles, error::Result, voting::check::unless_refused};

/// The state of the reports on one data directory.
#[derive(Default)]
pub(super) struct MissingFileReports {
    /// The latest report in the ledger, once it has been read.
    recorded: Option<MissingFiles>,
    /// What the previous check lacked. A file is reported only when it is missing twice, which gives a script time to copy it.
    suspected: Vec<String>,
}

impl MissingFileReports {
    /// Compares the directory with the grants, and records an event if the missing files have changed.
    pub(super) async fn update(
        &mut self,
        contract: &str,
        directory: Option<&Path>,
        service: &Service,
        room: &CleanRoom,
    ) -> Result {
        // An operator that is not a party cannot list the grants.
        let Some(grants) = unless_refused(service.described_inputs(contract).await)? else { return Ok(()) };
        let entries = directory.and_then(|directory| fs::read_dir(directory).ok()).into_iter().flatten().flatten();
        let present: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        let lacking: Vec<String> = grants
            .into_iter()
            .filter_map(|grant| grant.file.filter(|file| !has_arrived(file, &grant.input.data, &present)))
            .collect();
        let files = lacking.iter().filter(|file| self.suspected.contains(file)).cloned().collect();
        let report = MissingFiles { files };
        if self.recorded.is_none() {
            self.recorded = Some(MissingFiles::reported(service, contract).await);
        } else if self.recorded.as_ref() != Some(&report) {
            room.event(&json!(report), Some(MissingFiles::EVENT), None).await?;
            self.recorded = Some(report);
        }
        self.suspected = lacking;
        Ok(())
    }
}

/// Returns whether `file`, which holds the data set `name`, may be among the `present` files. The name that `cgs data
/// provide` chooses ends in a version with a hyphen, so a file without one has been renamed, and could be any version.
fn has_arrived(file: &str, name: &str, present: &[String]) -> bool {
    let is_renamed =
        |stem: &str| is_file_of(stem, name) && stem.rsplit_once('.').is_none_or(|(_, end)| !end.contains('-'));
    present.iter().any(|other| other == file || other.strip_suffix(".age").is_some_and(is_renamed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d186_only_the_granted_file_or_a_renamed_one_has_arrived() {
        let has = |present: &str| has_arrived("my-rows.study.2-ab.age", "my-rows", &[present.to_owned()]);
        assert!(has("my-rows.study.2-ab.age") && has("my-rows.age") && has("my-rows.csv.age"));
        assert!(!has("my-rows.study.1-cd.age") && !has("my-rows.csv") && !has("others.age"));
    }
}
