//! The sections of a contract's tabs on clean room activity and permissions (consent, log and proofs), and the
//! receipt page.

mod audit;
pub(crate) mod consent;
pub(crate) mod log;
mod phrase;
pub(crate) mod proof;
mod receipt;
mod runs;

use crate::{FormPermission, routes::Routes};
use receipt::{download, show};

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/contracts/{id}/consent", consent::poll)
        .form("/ui/contracts/{id}/consent", FormPermission::Consent, consent::switch)
        .page("/ui/contracts/{id}/log", log::show_earlier_runs)
        .page("/ui/contracts/{id}/log/live", log::poll)
        .page("/ui/contracts/{id}/audit", audit::show)
        .form("/ui/contracts/{id}/audit", FormPermission::Look, audit::begin)
        .page("/ui/contracts/{id}/audit/live", audit::poll)
        .page("/ui/contracts/{id}/audit/{form}", audit::download)
        .form("/ui/contracts/{id}/statement", FormPermission::Draft, proof::download_statement)
        .page("/ui/receipts/{transaction}", show)
        .page("/ui/receipts/{transaction}/file", download)
        .with_extension(audit::AuditSlot::default())
}
