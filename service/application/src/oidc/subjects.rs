//! The subjects that a contract may use in ID tokens. A token must not be mistaken for another contract's token (D36).

use handler::{ApiError, Result, Table};
use kv::Tx;
use protocol::{
    codes,
    owner_access::{RESERVED_PREFIX, is_reserved},
};

use crate::{records::ACCEPTED_CONTRACTS, terms, unconfirmed_members};

/// The delegate kind for token subjects.
pub(crate) const FEDERATION: &str = "oauth-federation-subjects";

/// Maps a subject to the contract that used it first. A record from before format level 9 can list later ones too.
const FIRST_USERS: Table<Vec<String>> = Table::new("public:cgs.federation_subjects");

/// Maps a subject to the contracts that the members have chosen for it, in place of its first user.
const VOTED_USERS: Table<Vec<String>> = Table::new("public:ccf.gov.token_subjects");

/// Checks that a contract may obtain or delegate tokens with a subject. A subject that nobody has used is reserved for
/// the contract and its replacements.
///
/// # Errors
/// 403 `SubjectNotAllowed` or `NotParty`
pub(crate) fn claim_subject(tx: &mut Tx, contract: &str, subject: &str) -> Result {
    let refuse = |why: &str| {
        let message = format!("Contract '{contract}' cannot use the token subject '{subject}', {why}.");
        Err(ApiError::forbidden(codes::SUBJECT_NOT_ALLOWED, message))
    };
    // This comes first, because a contract's ID could also start with the reserved prefix.
    if is_reserved(subject) {
        return refuse(&format!("because only the service chooses subjects that start with '{RESERVED_PREFIX}'"));
    }
    // MinIO expands the policy variables within a subject, which could turn it into a reserved subject.
    if subject.contains("${") {
        return refuse("because relying parties can take '${' for a policy variable");
    }
    let lineage = terms::lineage(tx, contract)?;
    let is_own_id = lineage.iter().any(|own| own == subject);
    if !is_own_id {
        // Relying parties may trust any other subject as representing the whole consortium.
        terms::require_unanimous(tx, contract, &format!("The subject '{subject}'"))?;
        unconfirmed_members::check_foreign_subject(tx, subject)?;
    }
    let first = FIRST_USERS.get(tx, subject)?.into_iter().flatten().next();
    // If a contract is named after a subject that is in use, neither gets the subject without a vote.
    let users = match (VOTED_USERS.get(tx, subject)?, first) {
        (Some(voted), _) => voted,
        (None, None) if is_own_id => return Ok(()),
        (None, _) if !is_own_id && tx.has(ACCEPTED_CONTRACTS, subject) => {
            return refuse("which is the ID of another contract");
        }
        (None, Some(first)) => vec![first],
        (None, None) => {
            FIRST_USERS.put(tx, subject, &vec![contract.to_owned()]);
            return Ok(());
        }
    };
    if users.iter().any(|user| lineage.contains(user)) {
        return Ok(());
    }
    refuse("which is reserved for other contracts. The members can assign it with the action set_token_subject")
}
