//! Connects the audit to the team portal, whose audit log identifies signers.

use std::path::Path;

use ::audit::{PortalAuditLog, PortalSigner};
use portal::signatures_in;
use tasks::error::{Result, argument};

/// Verifies a team portal's audit log, and returns which user caused each transaction.
pub(super) fn read_portal_audit_log(file: &Path) -> Result<PortalAuditLog> {
    let (verified, signatures) = signatures_in(file).map_err(|why| argument!("{why}"))?;
    let signers = signatures.into_iter().flat_map(|signature| {
        let signer = PortalSigner {
            name: signature.name,
            id: signature.id,
            asked_by: signature.asked_by,
            proven: signature.proven,
        };
        let transactions = signature.transactions.into_iter();
        transactions.map(move |transaction| (transaction, signer.clone()))
    });
    Ok(PortalAuditLog {
        members: verified.members,
        from: verified.from,
        until: verified.until,
        signers: signers.collect(),
    })
}
