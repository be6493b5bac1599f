//! Describes and checks recovery drills, in which a member proves that it can decrypt its recovery share.

use governance::{
    envelope::MessageType,
    recovery::{self, REHEARSALS, Rehearsal},
};
use ledger::entry::Entry;

use crate::{
    compare::Difference,
    decision::{self, ReplayBase},
    narrative::{Members, signed_at},
    records::{single_record, writes_to},
    report::Kind,
    request::RecordedRequest,
    timeline::Description,
};

pub(crate) fn is_recovery_drill(entry: &Entry<'_>) -> bool {
    writes_to(entry, REHEARSALS)
}

/// Describes a recovery drill, and checks the member's signature and its proof of holding the share.
///
/// # Errors
/// Fails if the transaction contains no readable request.
pub(crate) fn describe(base: ReplayBase<'_>, entry: &Entry<'_>, members: &Members) -> Result<Description, Difference> {
    let one = single_record::<Rehearsal>(entry, REHEARSALS);
    let (member, record) =
        one.ok_or_else(|| Difference::new(REHEARSALS, "a single member's record", "other writes"))?;
    let request = RecordedRequest::read(member, &record.request)?;
    let who = members.display_name(&request.member);
    let title = if record.only_renewed {
        format!("{who} requested new recovery shares for a recovery drill.")
    } else {
        format!("{who} completed a recovery drill, proving that it can decrypt its recovery share.")
    };
    let mut description = Description::new(Kind::Rehearsal, title);
    description.fact("Recovery key (SHA-256)", record.key);
    description.facts.extend(signed_at(&request));
    if request.kind != MessageType::Rehearsal {
        description.differences = vec![Difference::new("signed request", "a recovery drill", request.kind.as_str())];
        return Ok(description);
    }
    description.differences = decision::replay_request(base, entry, &request, |tx, signed, context| {
        recovery::rehearse(tx, signed, &request.member, context)
    });
    description.confirm_if_consistent(
        "The request is signed by the member and includes proof of its share. All holders received new shares.",
    );
    Ok(description)
}
