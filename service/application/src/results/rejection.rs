//! What the requester of a rejected result is told. A reviewer's reason can quote the result, so the requester gets
//! only the separate message that the reviewer has written for it.

use handler::Result;
use kv::Tx;
use protocol::{
    LEVEL_9, ResultTerms,
    api::{InboxEntry, InboxKind},
};
use serde::{Deserialize, Serialize};

use super::announcement::PrivateRecord;
use crate::{
    authorisation::Principal,
    format_level::{has_level, require_level},
    result_record::{ResultRecord, index::ResultIndex},
    run_record::RunRecord,
    terms::EffectiveTerms,
};

/// How long a rejection stays in the inbox, in seconds.
const INBOX_SECONDS: u64 = 7 * 86_400;

/// Number of rejected results per contract that the inbox examines.
const MAX_EXAMINED: usize = 50;

/// The part of a rejection that is stored for the requester, in the result's private record.
#[derive(Serialize, Deserialize)]
pub(super) struct RejectionNotice {
    /// Unix time in seconds.
    time: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) message: Option<String>,
}

impl RejectionNotice {
    /// Returns `None` below format level 9. `clock` is the node's clock, in milliseconds since the Unix epoch.
    ///
    /// # Errors
    /// 400 `UpgradeIncomplete` if there is a message below that level.
    pub(super) fn new(tx: &mut Tx, message: Option<&str>, clock: u64) -> Result<Option<Self>> {
        if message.is_some() {
            require_level(tx, LEVEL_9, "a message for the requester")?;
        }
        Ok(has_level(tx, LEVEL_9).then(|| Self { time: clock / 1000, message: message.map(str::to_owned) }))
    }
}

/// Returns the message of a rejected result, if `reader` is its requester, a recipient or a reviewer.
pub(super) fn message_for(
    tx: &mut Tx,
    (contract, id): (&str, &str),
    terms: &ResultTerms,
    reader: &Principal,
) -> Result<Option<String>> {
    if !terms.is_reviewer(reader)
        && !terms.recipients.contains(reader)
        && !has_waited(tx, (contract, id), terms, reader)?
    {
        return Ok(None);
    }
    Ok(PrivateRecord::read(tx, contract, id)?.rejection.and_then(|notice| notice.message))
}

/// Returns an inbox item for each result for which `reader` has waited, and that somebody else has recently rejected.
pub(super) fn inbox_items(
    tx: &mut Tx,
    (contract, index): (&str, &ResultIndex),
    terms: &ResultTerms,
    reader: &Principal,
    clock: u64,
) -> Result<Vec<InboxEntry>> {
    let from = (clock / 1000).saturating_sub(INBOX_SECONDS);
    let mut items = Vec::new();
    for id in index.newest_rejected(MAX_EXAMINED) {
        let notice = PrivateRecord::read(tx, contract, &id)?.rejection;
        let Some(RejectionNotice { time, .. }) = notice.filter(|notice| notice.time >= from) else {
            break;
        };
        let record = ResultRecord::require(tx, contract, &id)?;
        if let Some(by) = record.rejected_by().filter(|by| !reader.is_member(by))
            && has_waited(tx, (contract, &id), terms, reader)?
        {
            let item = InboxEntry::in_contract(InboxKind::ResultRejection, id, contract);
            items.push(InboxEntry { by: Some(by.to_owned()), since: Some(time.cast_signed()), ..item });
        }
    }
    Ok(items)
}

/// Returns whether `reader` has requested the result, or is a recipient of a result that nobody has requested.
fn has_waited(tx: &mut Tx, (contract, id): (&str, &str), terms: &ResultTerms, reader: &Principal) -> Result<bool> {
    Ok(match RunRecord::find(tx, contract, id)? {
        Some(question) => reader.is_member(EffectiveTerms::read(tx, contract)?.current_id(&question.by)),
        None => terms.recipients.contains(reader),
    })
}
