//! Member and user records, and the API responses that describe members.

mod records;

use handler::{ApiError, Output, Result};
use kv::{Tx, lossy};
use ledger::tables;
use protocol::{
    api::{Member, MemberContracts, Removal},
    codes,
    tables::{ACCEPTED_CONTRACTS, CONTRACT_TERMS},
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::{
    GovernanceError,
    key_leak_scan::without_private_keys,
    member_keys,
    proposals::{self, Wait},
    stored::{self, Table, json_response},
};
pub use records::{MemberInfo, all, info, recovery_role};

/// The members.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Members {
    value: Vec<Member>,
}

/// Handles `GET /gov/service/members`.
pub fn list(tx: &mut Tx) -> Result<Output<Members>> {
    let members = all(tx)?;
    let waits = proposals::running_waits(tx)?;
    let value = members.iter().map(|(id, info)| describe(tx, id, info, &waits)).collect();
    Ok(json_response(&Members { value }))
}

/// Returns the pending removal of a member, if all other members have decided to remove it.
fn removal(member_id: &str, waits: &[(String, Wait)]) -> Option<Removal> {
    let is_leaving = |(_, wait): &&(String, Wait)| wait.members.iter().any(|member| member == member_id);
    let (proposal, wait) = waits.iter().filter(is_leaving).min_by_key(|(_, wait)| wait.until)?;
    Some(Removal { proposal_id: proposal.clone(), since: wait.since, until: wait.until })
}

/// Handles `GET /gov/service/members/{memberId}[?contracts=true]`. With `with_contracts`, which is not part of CCF, the
/// response also lists the contracts that would stop if the member left.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ResourceNotFound`.
pub fn read(tx: &mut Tx, member_id: &str, with_contracts: bool) -> Result<Output<Member>> {
    stored::check("member", member_id)?;
    let member_id = &member_keys::resolve_member_id(tx, member_id);
    let Some(info) = info(tx, member_id)? else {
        return Err(ApiError::not_found(codes::RESOURCE_NOT_FOUND, format!("Member m[{member_id}] does not exist.")));
    };
    let waits = proposals::running_waits(tx)?;
    let mut member = describe(tx, member_id, &info, &waits);
    if with_contracts {
        member.contracts = Some(contracts_of(tx, member_id, &info)?);
    }
    Ok(json_response(&member))
}

fn contracts_of(tx: &mut Tx, member_id: &str, info: &MemberInfo) -> Result<MemberContracts, GovernanceError> {
    let mut named = Vec::new();
    let mut of_all = Vec::new();
    for (contract, _) in tx.entries(ACCEPTED_CONTRACTS) {
        let record: Value = Table::new(CONTRACT_TERMS).get_or_default(tx, &contract)?;
        if record.get("replacedBy").is_some() {
            continue;
        }
        match record.pointer("/terms/parties").and_then(Value::as_array) {
            Some(parties) if parties.iter().any(|party| party == member_id) => named.push(lossy(&contract)),
            None if info.is_voting_member() => of_all.push(lossy(&contract)),
            _ => {}
        }
    }
    Ok(MemberContracts { named, of_all })
}

fn describe(tx: &mut Tx, member_id: &str, info: &MemberInfo, waits: &[(String, Wait)]) -> Member {
    let mut pem = |table| tx.text(table, member_id).map(without_private_keys);
    Member {
        certificate: pem(tables::MEMBERS_CERTS).unwrap_or_default(),
        contracts: None,
        member_data: info.member_data.clone(),
        id: member_id.to_owned(),
        public_encryption_key: pem(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS),
        recovery_role: recovery_role(tx, member_id, info),
        removal: removal(member_id, waits),
        status: info.status,
    }
}

#[cfg(test)]
mod tests {
    use handler::Body;
    use serde_json::json;

    use super::*;
    use crate::testing::{Consortium, body};

    #[test]
    fn member_list_includes_roles_and_keys() {
        let consortium = Consortium::accepted(2);
        let list = body(&list(&mut consortium.tx()).unwrap());
        let members = list["value"].as_array().unwrap();
        assert_eq!(members.len(), 2);
        let first = members.iter().find(|member| member["memberId"] == consortium.member(0).id.as_str()).unwrap();
        assert_eq!(first["recoveryRole"], "Participant");
        assert_eq!(first["status"], "Accepted");
        assert_eq!(first["memberData"], json!({"identifier": "member0"}));
        assert!(first["publicEncryptionKey"].as_str().unwrap().starts_with("-----BEGIN PUBLIC KEY-----"));
        let second = body(&read(&mut consortium.tx(), &consortium.member(1).id, false).unwrap());
        assert_eq!(second["recoveryRole"], "NonParticipant");
        assert_eq!(second.get("publicEncryptionKey"), None);
        assert_eq!(second["certificate"], consortium.member(1).certificate.as_str());
    }

    #[test]
    fn error_identifies_unknown_member() {
        let consortium = Consortium::accepted(1);
        let error = read(&mut consortium.tx(), &"0".repeat(64), false).unwrap_err();
        assert_eq!((error.status, error.code), (404, "ResourceNotFound"));
        assert_eq!(error.message, format!("Member m[{}] does not exist.", "0".repeat(64)));
        assert_eq!(read(&mut consortium.tx(), "abc", false).unwrap_err().code, "InvalidResourceName");
    }

    #[test]
    fn member_response_uses_ccf_field_order() {
        let consortium = Consortium::accepted(1);
        let Body::Json(text) = read(&mut consortium.tx(), &consortium.member(0).id, false).unwrap().body else {
            panic!()
        };
        assert!(text.starts_with(r#"{"certificate":"-----BEGIN"#), "{text}");
    }
}
