//! Determines which member or user caused a transaction, from the signed request, acknowledgement, draft, result step
//! or user document proposal that the transaction records.

use kv::{UNIT_KEY, WriteSet, lossy};
use ledger::tables::{COSE_HISTORY, MEMBERS_ACKS};

use super::{Transaction, Write, parse_or_null};
use crate::{
    authorisation::Principal,
    drafts::{CONTRACT, MEMBER_DOCUMENT, USER_DOCUMENT},
    records::{AckRecord, RESULT_STEPS},
    user_proposals,
};

impl Transaction {
    /// Returns the member or user who caused the transaction: the signer of its request or acknowledgement, the author
    /// of the draft that it wrote, or the caller who acted on a result or a user document proposal. Returns `None` if
    /// the transaction records no author, as with clean room requests.
    pub fn author(&self) -> Option<Principal> {
        let member = || self.acknowledged_by().map(Principal::member);
        signer(&self.writes).or_else(member).or_else(|| self.author_of_draft()).or_else(|| self.author_of_step())
    }

    /// Returns the member whose acknowledgement of the state is recorded in the transaction.
    pub(crate) fn acknowledged_by(&self) -> Option<String> {
        let (member, record) = self.writes.map(MEMBERS_ACKS)?.first_key_value()?;
        AckRecord::new(&parse_or_null(record.as_ref()?)).signed_request?;
        Some(lossy(member))
    }

    fn author_of_draft(&self) -> Option<Principal> {
        [&CONTRACT, &MEMBER_DOCUMENT, &USER_DOCUMENT].into_iter().find_map(|kind| {
            let record = self.writes.get(kind.authors.name, &UNIT_KEY).flatten()?;
            Principal::from_record(&parse_or_null(record), "id", "idType")
        })
    }

    fn author_of_step(&self) -> Option<Principal> {
        let value = |table| self.writes.map(table)?.values().next()?.as_ref().map(|value| parse_or_null(value));
        let step = || Principal::from_record(value(RESULT_STEPS)?.get("by")?, "id", "idType");
        step().or_else(|| user_proposals::last_actor(&value(user_proposals::PROPOSALS_INFO)?))
    }
}

impl Write {
    /// Returns the member or user who made the write. See [`Transaction::author`].
    pub fn author(&self) -> Option<Principal> {
        // The ledger reader has already decoded this entry, so decoding should not fail here.
        let writes = ledger::entry::decode(&self.entry).ok()?.public;
        let transaction = Transaction { writes, ..Transaction::default() };
        transaction.author()
    }
}

/// Returns the member whose signed request is recorded in a transaction.
fn signer(writes: &WriteSet) -> Option<Principal> {
    let (member, _) = writes.map(COSE_HISTORY)?.first_key_value()?;
    Some(Principal::member(lossy(member)))
}
