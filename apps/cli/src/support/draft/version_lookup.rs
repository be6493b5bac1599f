//! Fetches an earlier version of a draft.

use client::{DraftId, EarlierDraft, TxId, sealed_commitment};
use tasks::error::{Result, argument, bail};

use crate::context::Session;

/// Fetches a previous version of a draft. A sealed text is available only if it is still the latest sealed text.
pub(crate) async fn fetch_version(draft: DraftId<'_>, version: &str, session: &Session) -> Result<EarlierDraft> {
    let version: TxId = version.parse().map_err(|_| {
        argument!("invalid version {version:?}: expected a number such as 2.31, as listed by the `versions` command")
    })?;
    let mut found = session.draft_version(draft, version).await?;
    if sealed_commitment(&found.data).is_none() {
        return Ok(found);
    }
    let text = session.sealed_text(&found.id).await.ok();
    let Some(text) = text.and_then(|text| text.open(&found.id, &found.data).ok()) else {
        bail!(
            "the text of {} was sealed in version {version}. The service keeps only the latest sealed text, and only \
             the parties can read it",
            found.id
        );
    };
    found.data = text.data;
    Ok(found)
}
