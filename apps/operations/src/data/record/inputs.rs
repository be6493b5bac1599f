//! The exact versions of encrypted files, which let a grant offer a file to jobs without reading the file again.

use std::collections::BTreeSet;

use crypto::{
    age::Identity,
    dataset::{DataLabel, GrantedFiles, InputVersion},
};

use super::{KeyRecord, fingerprints, grant_id, recorded_input::RecordedInput};

/// Maximum number of versions that are kept besides the granted versions. Each takes up to 11 KiB.
const MAX_UNGRANTED: usize = 256;

impl KeyRecord {
    /// Records the version of the file that has `label`.
    pub fn add_input(&mut self, label: &DataLabel, keys: &[Identity], input: &InputVersion) {
        let root = input.root();
        let known = self.inputs.iter().position(|known| known.root() == Some(&root));
        // A grant knows only the data name, so keep the full file name if the file has been recorded before.
        let name = known.map_or_else(|| label.name.clone(), |at| self.inputs.remove(at).name);
        self.inputs.push(RecordedInput {
            name,
            number: label.number,
            keys: fingerprints(keys),
            version: input.to_json(&GrantedFiles::Any),
        });
        let granted: BTreeSet<&str> = self.granted.values().filter_map(|grant| grant.input.as_deref()).collect();
        let is_ungranted = |known: &RecordedInput| known.root().is_none_or(|root| !granted.contains(root));
        if self.inputs.iter().filter(|known| is_ungranted(known)).count() > MAX_UNGRANTED
            && let Some(oldest) = self.inputs.iter().position(is_ungranted)
        {
            self.inputs.remove(oldest);
        }
    }

    /// Records the file that a recorded grant offers to jobs.
    pub fn set_granted_input(&mut self, contract: &str, name: &str, keys: &[Identity], input: &InputVersion) {
        if let Some(grant) = self.granted.get_mut(&grant_id(contract, name)) {
            grant.input = Some(input.root());
            let label = DataLabel::new(&grant.name, grant.since);
            self.add_input(&label, keys, input);
        }
    }

    /// Returns the file that the most recent grant to `contract` under `name` offers to jobs.
    pub fn granted_input(&self, contract: &str, name: &str) -> Option<InputVersion> {
        let root = self.granted.get(&grant_id(contract, name))?.input.as_deref()?;
        self.inputs.iter().find(|known| known.root() == Some(root))?.parse()
    }

    /// Returns the version of the first file that `files` covers, if it is known. If several recorded files have that
    /// file's label, only `previous` can be meant.
    pub fn input_for(
        &self,
        files: &GrantedFiles,
        keys: &[Identity],
        previous: Option<InputVersion>,
    ) -> Option<InputVersion> {
        let (name, number) = match files {
            GrantedFiles::Since { first, .. } => (&first.name, first.number),
            GrantedFiles::Table(table) => (&table.name, table.since),
            _ => return None,
        };
        let keys = fingerprints(keys);
        let is_meant = |known: &&RecordedInput| {
            known.number == number && crypto::dataset::is_file_of(&known.name, name) && !known.keys.is_disjoint(&keys)
        };
        let mut found: Vec<_> = self.inputs.iter().filter(is_meant).filter_map(RecordedInput::parse).collect();
        match found.len() {
            1 => found.pop(),
            _ => previous.filter(|previous| found.contains(previous)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crypto::dataset::DataVersion;

    use super::*;

    fn input(content: u64) -> InputVersion {
        InputVersion {
            version: Arc::new(DataVersion::of(&content.to_be_bytes()[..], 8).unwrap()),
            format: "csv".into(),
        }
    }

    fn since(number: u64) -> GrantedFiles {
        GrantedFiles::Since { first: DataLabel::new("visits", number), is_asked: false }
    }

    #[test]
    fn version_is_found_only_for_its_own_label_and_key() {
        let keys = [Identity::generate().unwrap()];
        let mut record = KeyRecord::default();
        record.add_input(&DataLabel::new("visits.csv", 5), &keys, &input(1));
        record.add_input(&DataLabel::new("claims.csv", 6), &keys, &input(2));
        assert_eq!(record.input_for(&since(5), &keys, None), Some(input(1)));
        assert_eq!(record.input_for(&since(6), &keys, Some(input(1))), None);
        assert_eq!(record.input_for(&GrantedFiles::Any, &keys, Some(input(1))), None);
        let replaced = [Identity::generate().unwrap()];
        assert_eq!(record.input_for(&since(5), &replaced, Some(input(1))), None);
        record.add_input(&DataLabel::new("visits.json", 5), &keys, &input(3));
        assert_eq!(record.input_for(&since(5), &keys, None), None);
        assert_eq!(record.input_for(&since(5), &keys, Some(input(1))), Some(input(1)));
    }

    #[test]
    fn granted_version_outlasts_the_limit() {
        let keys = [Identity::generate().unwrap()];
        let mut record = KeyRecord::default();
        record.set_granted("study", "visits", &since(0));
        record.set_granted_input("study", "visits", &keys, &input(0));
        for number in 1..=MAX_UNGRANTED as u64 + 1 {
            record.add_input(&DataLabel::new("visits", number), &keys, &input(number));
        }
        assert_eq!(record.granted_input("study", "visits"), Some(input(0)));
        assert_eq!(record.input_for(&since(1), &keys, None), None);
        assert_eq!(record.input_for(&since(2), &keys, None), Some(input(2)));
    }
}
