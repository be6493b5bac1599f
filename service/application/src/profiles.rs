//! Tracks whether a member uses more than one client profile (D216).
//!
//! A profile confirms a restart automatically only if it is the member's only one, because another profile may have
//! made a withdrawal that the restart has lost.

use handler::{Caller, Output, Request, Result, Table};
use kv::Tx;
use protocol::{
    JsonFields as _,
    api::ProfileStanding,
    tables::{RESTARTS, RESUME_WITNESSES},
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use crate::{
    authorisation::require_active_member,
    format_level::precedes_level_9,
    records::{MEMBERS_CERTS, WitnessRecord},
};

/// Private table with the SHA-256 of each member's only profile ID, or `null` once the member has several profiles.
const PROFILES: Table<Option<String>> = Table::plain("profiles");

/// A profile's registration.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProfileRegistration {
    /// A random ID that the profile has chosen.
    id: String,
    /// Whether the member no longer uses its other profiles.
    #[serde(default)]
    replaces_others: bool,
}

/// `POST /app/profiles`: registers one of the caller's profiles. Repeating the request writes nothing.
///
/// # Errors
/// Any error from [`require_active_member`], or 400 `InvalidInput`.
pub fn register_profile(
    tx: &mut Tx,
    caller: &Caller,
    request: Request<'_, ProfileRegistration>,
) -> Result<Output<ProfileStanding>> {
    require_active_member(tx, caller)?;
    let ProfileRegistration { id, replaces_others } = request.read()?;
    let own = Some(crypto::sha256_hex(&id));
    let known = PROFILES.get(tx, &caller.id)?;
    let witness = Table::<Value>::new(RESUME_WITNESSES).get(tx, &caller.id)?;
    let restart_nonce = restart_nonce(tx, witness.as_ref())?;
    // A member from before the format level can have profiles that were never registered.
    let admitted = tx.written(MEMBERS_CERTS, &caller.id);
    let is_older = precedes_level_9(tx, admitted);
    let is_awaited = witness.is_some_and(|row| !WitnessRecord::new(&row).has_confirmed());
    if known.is_none() && !replaces_others && is_older && is_awaited {
        return Output::from_body(&ProfileStanding { is_only: false, restart_nonce });
    }
    let is_only = replaces_others || known.as_ref().is_none_or(|known| *known == own);
    let record = own.filter(|_| is_only);
    if known.as_ref() != Some(&record) {
        PROFILES.put(tx, &caller.id, &record);
    }
    Output::from_body(&ProfileStanding { is_only, restart_nonce })
}

fn restart_nonce(tx: &mut Tx, witness: Option<&Value>) -> Result<Option<String>> {
    let Some(counter) = witness.and_then(|row| row.get("counter")) else {
        return Ok(None);
    };
    let restart = Table::<Value>::new(RESTARTS).get(tx, &counter.to_string())?;
    Ok(restart.and_then(|restart| restart.text("nonce").map(str::to_owned)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{body, commit, input, member, refused, world};

    fn register(tx: &mut Tx, who: &str, request: &Value) -> Result<Value> {
        let input = input("", "", "", request.to_string().as_bytes());
        register_profile(tx, &member(who), (&input).into()).map(|output| body(&output))
    }

    #[test]
    fn d216_second_profile_is_known_to_both_until_one_replaces_the_other() {
        let mut tx = world();
        for (id, replaces, is_only, writes) in [
            ("a", false, true, true),
            ("a", false, true, false),
            ("b", false, false, true),
            ("a", false, false, false),
            ("b", true, true, true),
            ("b", false, true, false),
            ("a", false, false, true),
        ] {
            let standing = register(&mut tx, "active", &json!({ "id": id, "replacesOthers": replaces })).unwrap();
            assert_eq!(standing, json!({ "isOnly": is_only }));
            assert_eq!(tx.writes().map("profiles").is_some(), writes);
            tx = commit(tx);
        }
        assert_eq!(refused(register(&mut tx, "accepted", &json!({ "id": "c" }))), (403, "CallerNotAuthorized"));
    }

    #[test]
    fn d216_older_members_first_profile_is_not_the_only_one_while_a_restart_awaits_it() {
        let mut tx = world();
        for (witness, is_only) in [(r#"{"counter":2}"#, false), (r#"{"counter":2,"request":"signed"}"#, true)] {
            tx.put(RESUME_WITNESSES, "active", witness);
            for _ in 0..2 {
                assert_eq!(register(&mut tx, "active", &json!({ "id": "a" })).unwrap()["isOnly"], is_only);
            }
        }
    }

    #[test]
    fn d216_only_its_admission_dates_a_member() {
        let mut tx = world();
        tx.put(MEMBERS_CERTS, "active", "older");
        tx = commit(tx);
        tx.put(protocol::tables::FORMAT, kv::UNIT_KEY.to_vec(), "9");
        tx = commit(tx);
        tx.put(MEMBERS_CERTS, "newer", "newer");
        for (who, is_only) in [("active", false), ("newer", true)] {
            tx.put(crate::records::MEMBERS_INFO, who, r#"{"status":"Active","member_data":{}}"#);
            tx.put(RESUME_WITNESSES, who, r#"{"counter":2}"#);
            tx = commit(tx);
            assert_eq!(register(&mut tx, who, &json!({ "id": "a" })).unwrap()["isOnly"], is_only, "{who}");
        }
    }

    #[test]
    fn d216_response_identifies_the_restarted_copy() {
        let mut tx = world();
        tx.put(RESUME_WITNESSES, "active", r#"{"counter":2}"#);
        tx.put(RESTARTS, "2", r#"{"nonce":"ab"}"#);
        assert_eq!(register(&mut tx, "active", &json!({ "id": "a" })).unwrap()["restartNonce"], "ab");
    }
}
