//! Checks that an encrypted file is a version that its owner has granted.

use crypto::dataset::{DataLabel, GrantedFiles, TableGrant, TableMismatch, is_file_of};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::EncryptedFile;
use crate::{Result, SidecarError};

/// Checks a file's label against the grant. A grant for one exact version is instead verified chunk by chunk, as the
/// file is read.
pub(super) fn check(files: &GrantedFiles, label: Option<&[u8]>, file: &EncryptedFile) -> Result<()> {
    let label = label.and_then(DataLabel::from_bytes);
    match files {
        GrantedFiles::Since { first, is_asked } => check_since(first, *is_asked, label, file),
        GrantedFiles::Table(grant) => check_table(grant, label, file),
        _ => Ok(()),
    }
}

fn check_table(grant: &TableGrant, label: Option<DataLabel>, file: &EncryptedFile) -> Result<()> {
    let TableGrant { name, contract, .. } = grant;
    let found = match label.map(|label| (grant.check(&label), label)) {
        Some((Ok(()), _)) => return Ok(()),
        Some((Err(TableMismatch::Name), label)) => format!("was encrypted as {:?}", label.name),
        Some((Err(TableMismatch::Description), _)) => "was encrypted with a different table description".to_owned(),
        Some((Err(TableMismatch::Contract), _)) => "was encrypted for a different contract".to_owned(),
        Some((Err(TableMismatch::Outdated), _)) => {
            format!("is older than the granted file dated {}", date(grant.since))
        }
        Some((Err(TableMismatch::NotGranted), _)) => {
            "does not specify a contract and is not the granted file".to_owned()
        }
        None => "has no label because it was encrypted by another tool or an older cgs version".to_owned(),
    };
    let message = format!(
        "{file} {found}, so it cannot be read as table {name:?} of contract {contract}. Provide the granted file. To \
         use a new file, the owner must provide the table again."
    );
    Err(SidecarError::input("DataExchanged", message))
}

fn check_since(first: &DataLabel, is_asked: bool, label: Option<DataLabel>, file: &EncryptedFile) -> Result<()> {
    // This kind of grant is not bound to a contract, so reject a file whose label says that it was encrypted for a
    // specific contract.
    if label.as_ref().is_some_and(|label| label.contract.is_some()) {
        let message = format!(
            "{file} was encrypted for a specific contract, but the grant is not bound to a contract. The owner must \
             provide the table again."
        );
        return Err(SidecarError::input("DataExchanged", message));
    }
    let stem = file.stem();
    if label.as_ref().is_some_and(|label| label.is_of(&first.name) && label.number >= first.number) {
        return Ok(());
    }
    // One key can encrypt several datasets. Unless the owner explicitly restricted the grant to one dataset, accept a
    // file of another dataset, provided that its label, if it has one, matches its file name.
    let is_other = stem.is_some_and(|stem| !is_file_of(stem, &first.name));
    let is_as_named = label.as_ref().is_none_or(|label| Some(label.name.as_str()) == stem);
    if !is_asked && is_other && is_as_named {
        return Ok(());
    }
    let found = match &label {
        Some(label) => format!("was encrypted as {:?} on {}", label.name, date(label.number)),
        None => "has no label identifying its data, because it was encrypted by another tool or an older cgs version"
            .to_owned(),
    };
    let message = format!(
        "{file} {found}. The owner granted {:?} dated {} or later. Provide a matching file, or ask the owner to \
         grant this file.",
        first.name,
        date(first.number)
    );
    Err(SidecarError::input("DataExchanged", message))
}

/// Formats a label's version number, which is a Unix time in milliseconds, as RFC 3339 in UTC.
fn date(number: u64) -> String {
    let seconds = i64::try_from(number / 1000).unwrap_or(i64::MAX);
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok();
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| number.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a grant for `adults` from version 10 onwards accepts a file with the given name and label.
    fn is_accepted(is_asked: bool, file: &str, found: Option<DataLabel>) -> bool {
        let first = DataLabel::new("adults", 10);
        let bytes = found.map(|label| label.to_bytes());
        let file = EncryptedFile::Local(file.into());
        check(&GrantedFiles::Since { first, is_asked }, bytes.as_deref(), &file).is_ok()
    }

    #[test]
    fn only_same_data_at_granted_version_or_later_is_accepted() {
        for is_asked in [false, true] {
            assert!(is_accepted(is_asked, "adults.csv.age", Some(DataLabel::new("adults.csv", 10))));
            assert!(is_accepted(is_asked, "adults.age", Some(DataLabel::new("adults.parquet", 99))));
            assert!(!is_accepted(is_asked, "adults.age", Some(DataLabel::new("adults", 9))), "last year's");
            assert!(!is_accepted(is_asked, "adults.age", Some(DataLabel::new("children", 99))), "exchanged");
            assert!(!is_accepted(is_asked, "adults.age", None), "of another program");
            assert!(!is_accepted(is_asked, "children.age", Some(DataLabel::new("adults.csv", 9))), "exchanged");
        }
    }

    #[test]
    fn unbound_grant_rejects_contract_specific_file() {
        let label = DataLabel { contract: Some("other".into()), ..DataLabel::new("adults", 99) };
        assert!(!is_accepted(false, "adults.age", Some(label)));
    }

    #[test]
    fn unrestricted_key_opens_other_files_requested_by_name() {
        assert!(is_accepted(false, "store/children.age", Some(DataLabel::new("children", 1))));
        assert!(is_accepted(false, "children.age", None), "of an earlier release");
        assert!(
            !is_accepted(true, "children.age", Some(DataLabel::new("children", 99))),
            "the owner has asked for one name"
        );
    }

    #[test]
    fn mismatch_error_shows_found_and_granted_labels() {
        let files = GrantedFiles::Since { first: DataLabel::new("adults", 1_766_534_400_000), is_asked: true };
        let bytes = DataLabel::new("children.csv", 0).to_bytes();
        let why = check(&files, Some(&bytes), &EncryptedFile::Local("adults.age".into())).unwrap_err();
        let said = why.to_string();
        assert!(said.contains("\"children.csv\" on 1970-01-01T00:00:00Z"), "{said}");
        assert!(said.contains("\"adults\" dated 2025-12-24T00:00:00Z or later"), "{said}");
    }
}
