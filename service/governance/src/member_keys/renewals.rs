//! The renewals through which an anchored clean room follows its signers to their later keys (D149).

use base64::prelude::*;
use handler::{ApiError, Result};
use kv::Tx;
use ledger::tables;
use protocol::{anchor::Renewal, api::SigningRole, codes, continuity, tables::RENEWALS};

use super::records::fingerprint_of;
use crate::{envelope::SignedRequest, stored::Table};

const SIGNED_RENEWALS: Table<Renewal> = Table::plain(RENEWALS);

/// Records a renewal that the replaced key has signed. Call this before the member's certificate changes.
pub(super) fn record(tx: &mut Tx, signed: &SignedRequest, certificate: &str) {
    let member = &signed.member_id;
    if signed.signed_by == SigningRole::Certificate
        && continuity::has_level(tx)
        && let Some(replaced) = tx.text(tables::MEMBERS_CERTS, member).and_then(|pem| fingerprint_of(&pem))
    {
        let renewal = Renewal { certificate: certificate.to_owned(), request: BASE64_STANDARD.encode(&signed.raw) };
        SIGNED_RENEWALS.put(tx, &format!("{member}.{replaced}"), &renewal);
    }
}

/// Returns the renewal of a member's certificate.
///
/// # Errors
/// 404 `ResourceNotFound` if the certificate's own key has signed none.
pub fn get(tx: &mut Tx, member: &str, fingerprint: &str) -> Result<Renewal> {
    let renewal = SIGNED_RENEWALS.get(tx, &format!("{member}.{fingerprint}"))?;
    renewal
        .ok_or_else(|| ApiError::not_found(codes::RESOURCE_NOT_FOUND, "This certificate's key has signed no renewal."))
}
