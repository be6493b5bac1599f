//! `cgs contract evidence`, which saves the attestation evidence of clean rooms for an auditor.

use std::path::Path;

use serde_json::json;
use tasks::{error::Result, files, new_file::make_directory};

use crate::{
    context::{Context, Session},
    output::pluralise,
};

pub(super) async fn save(id: &str, directory: &Path, session: &Session, context: &Context) -> Result {
    let digests = session.evidence_digests(id).await?;
    make_directory(directory)?;
    let mut saved = 0;
    for digest in &digests {
        let file = directory.join(format!("{digest}.json"));
        if !crypto::is_sha256(digest) || file.exists() {
            continue;
        }
        let evidence = session.evidence(id, digest).await?;
        let text = serde_json::to_string(&evidence).map_err(std::io::Error::from)?;
        files::save_private(&file, &text)?;
        saved += 1;
    }
    let value = json!({ "kept": digests.len(), "saved": saved, "directory": directory });
    context.show(&value, || {
        if digests.is_empty() {
            return format!(
                "{id} has no evidence yet, because none of its clean rooms has received anything or charged a budget"
            );
        }
        format!(
            "saved {} in the directory {} ({} available from the service)",
            pluralise(saved, "new evidence file"),
            directory.display(),
            digests.len()
        )
    })
}
