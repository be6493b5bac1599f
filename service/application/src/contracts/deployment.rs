//! Endpoints for a contract's deployment specification and deployment information, both set by vote.

use handler::{Caller, Input, Output, Result, StoredJson, Table};
use kv::Tx;
use protocol::action_names;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use crate::proposals::proposals_for;

const DEPLOYMENT_SPECS: Table = Table::new("public:ccf.gov.deployment_specs");

const DEPLOYMENT_INFO: Table = Table::new("public:ccf.gov.deployment_info");

/// The approved deployment data for a contract.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Deployment")]
pub struct VotedDeployment {
    /// Open proposals that would replace the data.
    proposal_ids: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<StoredJson>,
}

/// `POST /app/contracts/{contractId}/deploymentspec`: returns the voted deployment specification and the Open proposals
/// that would replace it.
pub fn get_spec(tx: &mut Tx, _: &Caller, input: &Input) -> Result<Output<VotedDeployment>> {
    voted_data(tx, input.param("contractId"), &DEPLOYMENT_SPECS, action_names::SET_DEPLOYMENT_SPEC)
}

/// `POST /app/contracts/{contractId}/deploymentinfo`: returns the voted deployment information and the Open proposals
/// that would replace it.
pub fn get_info(tx: &mut Tx, _: &Caller, input: &Input) -> Result<Output<VotedDeployment>> {
    voted_data(tx, input.param("contractId"), &DEPLOYMENT_INFO, action_names::SET_DEPLOYMENT_INFO)
}

fn voted_data(tx: &mut Tx, contract: &str, table: &Table, action: &str) -> Result<Output<VotedDeployment>> {
    let proposal_ids = proposals_for(tx, action, contract)?;
    let data = match table.get(tx, contract)? {
        // Azure CGS leaves out `data` if the record has none, because `JSON.stringify` omits undefined fields.
        Some(record) => record.get("data").map(StoredJson::from),
        None => Some(StoredJson::from(&json!({}))),
    };
    Output::from_body(&VotedDeployment { proposal_ids, data })
}

#[cfg(test)]
mod tests {
    use handler::Body;
    use serde_json::Value;

    use super::*;
    use crate::testing::{propose, world};

    fn read(tx: &mut Tx, contract: &str) -> String {
        let input = Input { params: vec![("contractId", contract.into())], ..Input::default() };
        match get_spec(tx, &Caller::anonymous(), &input).unwrap().body {
            Body::Json(text) => text,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn deployment_response_includes_voted_spec_and_open_proposals() {
        let mut tx = world();
        let action = |name: &str, contract: &str| json!({"name": name, "args": {"contractId": contract}});
        let proposal = |actions: Vec<Value>| json!({ "actions": actions }).to_string();
        let twice = proposal(vec![action("set_deployment_spec", "c"), action("set_deployment_spec", "c")]);
        propose(&mut tx, "p1", "Open", &twice);
        propose(&mut tx, "p2", "Open", &proposal(vec![action("set_deployment_spec", "other")]));
        propose(&mut tx, "p3", "Open", &proposal(vec![action("set_deployment_info", "c")]));
        propose(&mut tx, "p4", "Accepted", &proposal(vec![action("set_deployment_spec", "c")]));
        assert_eq!(read(&mut tx, "c"), r#"{"proposalIds":["p1"],"data":{}}"#);
        tx.put(DEPLOYMENT_SPECS.name, "c", r#"{"data":{"image":"x","n":1.0}}"#);
        assert_eq!(read(&mut tx, "c"), r#"{"proposalIds":["p1"],"data":{"image":"x","n":1}}"#);
        assert_eq!(read(&mut tx, "nope"), r#"{"proposalIds":[],"data":{}}"#);
        tx.put(DEPLOYMENT_SPECS.name, "c", "{}");
        assert_eq!(read(&mut tx, "c"), r#"{"proposalIds":["p1"]}"#);
    }
}
