//! The default approvers for a user document that does not list any.

use std::collections::BTreeSet;

use protocol::terms::Terms;
use serde_json::Value;

use super::{Approver, ApproverKind};
use crate::{ClientError, Result, Service};

impl Service {
    /// Returns the default approvers for a user document that does not list any. For an analysis, these are the owners
    /// of the budgets that it charges, and for a job the owners of its inputs. For other documents, they are the
    /// contract's parties, or all Active voting members if the contract lists no parties.
    pub async fn usual_approvers(&self, contract: &str, data: &Value) -> Result<Vec<Approver>> {
        let terms = match self.contract_terms(contract).await {
            // Continue without terms if the service refuses to return them, as it does before the contract is accepted.
            Err(ClientError::Refused { .. } | ClientError::Name { .. }) => None,
            status => status?.terms.map(|terms| terms.known),
        };
        let ids = match terms.as_ref().and_then(|terms| approvers_from_terms(terms, data)) {
            Some(ids) => ids,
            None => self.voting_member_ids().await?,
        };
        let approver = |id| Approver { id, kind: ApproverKind::Member };
        Ok(ids.into_iter().map(approver).collect())
    }

    async fn voting_member_ids(&self) -> Result<BTreeSet<String>> {
        let members = self.members().await?;
        let deciders = members.into_iter().filter(|member| member.decides());
        Ok(deciders.map(|member| member.id).collect())
    }
}

/// Returns the approvers that the terms imply for a document, or `None` if all voting members must approve.
fn approvers_from_terms(terms: &Terms, data: &Value) -> Option<BTreeSet<String>> {
    if let Some(inputs) = data.pointer("/analysis/job/inputs").and_then(Value::as_object) {
        let owners = inputs.values().filter_map(|input| input.get("owner")?.as_str());
        return Some(owners.map(str::to_owned).collect());
    }
    let amounts = data.pointer("/analysis/amounts").and_then(Value::as_object);
    let is_charged = |name: &str| amounts.is_some_and(|amounts| amounts.contains_key(name));
    let mut charged = terms.budgets.iter().filter(|budget| is_charged(&budget.name)).peekable();
    if charged.peek().is_none() {
        return terms.parties.clone().map(|parties| parties.into_iter().collect());
    }
    let mut all = BTreeSet::new();
    for budget in charged {
        all.extend(budget.owners.as_ref().or(terms.parties.as_ref())?.iter().cloned());
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn default_approvers_are_budget_owners_or_else_parties() {
        let terms = json!({
            "parties": ["ada", "birch", "cedar"],
            "budgets": [{"name": "vitals", "most": 1, "owners": ["birch"]}, {"name": "all", "most": 1}],
        });
        let terms = Terms::from_json_lossy(&terms);
        let asked = |terms: &Terms, data: &Value| {
            approvers_from_terms(terms, data).map(|ids| ids.into_iter().collect::<Vec<_>>().join(" "))
        };
        let charging = |amounts: Value| json!({"analysis": {"amounts": amounts}});
        for (data, expected) in [
            (charging(json!({"vitals": 1})), "birch"),
            (charging(json!({"vitals": 1, "all": 1})), "ada birch cedar"),
            (charging(json!({})), "ada birch cedar"),
            (json!({"analysis": {"job": {"inputs": {"visits": {"owner": "cedar"}}}}}), "cedar"),
            (json!({"rows": 3}), "ada birch cedar"),
        ] {
            assert_eq!(asked(&terms, &data).as_deref(), Some(expected), "{data}");
        }
        let without_parties = Terms { parties: None, ..terms };
        assert_eq!(asked(&without_parties, &charging(json!({"vitals": 1}))).as_deref(), Some("birch"));
        assert_eq!(asked(&without_parties, &charging(json!({"vitals": 1, "all": 1}))), None);
    }
}
