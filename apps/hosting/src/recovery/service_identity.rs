//! Checks that a ledger belongs to the service whose certificate the user has given.

use std::path::Path;

use ::ledger::{
    show::{Filter, Write, show_directory},
    tables,
    verify::{Report, WrongService},
};
use crypto::Certificate;
use tasks::{
    error::{Result, TaskError},
    hint::Hint,
};

/// Checks that the latest service identity in a verified ledger matches the certificate read from `file`.
pub fn check_service(report: &Report, file: &Path, service: &Certificate, directory: &Path) -> Result {
    report.check_signers()?;
    report.check_service(service).map_err(|wrong| wrong_service(&wrong, file, service, directory))
}

/// Returns the error for a ledger that has passed every check, but was not compared with a trusted certificate.
pub fn missing_certificate() -> TaskError {
    TaskError::Argument("the ledger is internally consistent, but a forged ledger can be too".into())
        .then(Hint::NameServiceCertificate)
}

/// Returns the error for a certificate that is not the ledger's current service certificate. Passing the wrong
/// certificate is reported as an argument error rather than a verdict on the ledger, but a ledger from a different
/// service is still detected.
pub fn wrong_service(wrong: &WrongService, file: &Path, given: &Certificate, directory: &Path) -> TaskError {
    let name = file.display();
    if matches!(wrong, WrongService::Earlier { .. }) {
        return TaskError::Argument(format!("{name}: {wrong}")).then(Hint::CheckSuccessors);
    }
    match owner(directory, given) {
        Some(owner) => TaskError::Argument(format!(
            "{name} belongs to {owner} in this ledger, not to the service. Pass the service certificate instead"
        )),
        None => TaskError::OtherService(format!("{name}: {wrong}")),
    }
}

/// Searches the ledger for a member, user or node that owns `certificate`, and returns the kind of owner.
fn owner(directory: &Path, certificate: &Certificate) -> Option<&'static str> {
    const OWNERS: [(&str, &str); 3] =
        [(tables::MEMBERS_CERTS, "a member"), (tables::USERS_CERTS, "a user"), (tables::NODES_INFO, "a node")];
    let key = certificate.public_key().map(|key| key.id()).unwrap_or_default();
    let is_its = |write: &Write| {
        let value = write.value.as_ref().map(ToString::to_string).unwrap_or_default();
        Certificate::from_pem(&value).is_ok_and(|found| found == *certificate) || write.key.to_string() == key
    };
    let is_wanted = |name: &str| OWNERS.iter().any(|(table, _)| *table == name);
    let filter = Filter { table: Some(&is_wanted), ..Filter::default() };
    let mut found = None;
    let read = show_directory(directory, &filter, |record| {
        for table in record.tables.iter().filter(|table| table.writes.iter().any(is_its)) {
            found = OWNERS.iter().find(|(name, _)| *name == table.name).map(|(_, owner)| *owner);
        }
    });
    read.ok().and(found)
}
