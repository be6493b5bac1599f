//! Delegate endpoints, with which a clean room gives other clean rooms access to a secret, a token subject or a
//! certificate.

use attestation::EvidenceKind;
use handler::{ApiError, Caller, Input, Output, Request, Result, StoredJson};
use kv::Tx;
use protocol::{
    api::{Delegate, InactiveDelegate},
    codes,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

use crate::{
    attested::{
        AttestedContext, AttestedRequest, AttestedResult,
        bodies::WithSignedData,
        delegation::{self, DelegatedPolicy, DelegatorStatus},
        matching::{self, DelegateName},
    },
    authorisation::authorise,
    oidc,
    option_status::require_consent,
    records::{self, invalid},
    schemas::AcceptedClaims,
    trusted_host::require_hardware,
};

/// Maximum number of allowed values for one claim.
const MAX_VALUES: usize = 256;

/// A contract's delegates.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Delegates {
    value: Vec<Delegate>,
    /// The stored delegates that grant no access under the current policy. Only returned with `inactive=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    inactive: Option<Vec<InactiveDelegate>>,
}

/// A delegate's attestation policy.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Delegate")]
pub struct DelegateClaims {
    claims: StoredJson<AcceptedClaims>,
}

/// `GET
/// /app/contracts/{contractId}/cleanroompolicy/delegates[?inactive=true]`: lists the delegates that have not lapsed. With `inactive=true`,
/// it also lists the delegates that grant no access, with the reason.
///
/// # Errors
/// Any error from [`authorise`].
pub fn list_delegates(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<Delegates>> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let voted = matching::policy_in_force(tx, contract, input.now)?;
    let mut delegates =
        Delegates { value: Vec::new(), inactive: (input.query.get("inactive") == Some("true")).then(Vec::new) };
    for stored in delegation::list(tx, contract, input.now)? {
        if let Some(inactive) = &mut delegates.inactive {
            let obstacles = stored.policy.obstacles(&voted).into_iter();
            inactive.extend(obstacles.map(|(kind, reason)| InactiveDelegate {
                delegate: Delegate { kind: stored.kind.clone(), id: stored.id.clone() },
                policy_type: kind.map(str::to_owned),
                reason,
            }));
        }
        if stored.policy.standing != DelegatorStatus::Lapsed {
            delegates.value.push(Delegate { kind: stored.kind, id: stored.id });
        }
    }
    Output::from_body(&delegates)
}

/// `POST /app/contracts/{contractId}/cleanroompolicy/delegates/{delegateType}/{delegateId}`: returns the claims in a
/// delegate's policy, excluding inherited claims.
///
/// # Errors
/// Any error from [`authorise`].
pub fn get_delegate(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<DelegateClaims>> {
    authorise(tx, caller)?;
    let delegate = delegation::find(tx, input.param("contractId"), delegate_from_path(input), input.now)?;
    Output::from_body(&DelegateClaims { claims: StoredJson::from(&Value::from(delegate.claims)) })
}

/// `PUT /app/contracts/{contractId}/cleanroompolicy/delegates/{delegateType}/{delegateId}`: lets a clean room that
/// meets the contract's policy add claims to a delegate's policy or remove them. The delegate's policy stays in force
/// for as long as that clean room would still meet the contract's policy.
///
/// # Errors
/// Evidence and signature errors; 400 `InvalidInput` if the change is invalid (D4) or the voted policy rules it out
/// (D55); 403 `ContractDisabled` without consent to execute the contract; 403 `SubjectNotAllowed` for another
/// contract's token subject (D36); 403 `TrustedHostNotAllowed`.
pub fn put_delegate(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult {
    let request = AttestedRequest::read(caller, &input)?;
    let contract = input.param("contractId");
    let delegate = delegate_from_path(&input);
    let verified = request.verify(tx, context, contract, None)?;
    require_hardware(&verified, "change a delegate's policy")?;
    let data = request.signed_data()?;
    let (change, kind, claims) = parse_change(&data)?;
    if change == PolicyChange::Add && verified.anchor_signers().is_some() {
        let message =
            "A clean room with an anchor cannot add a delegate, which the anchor's restrictions would not bind.";
        return Err(ApiError::forbidden(codes::ANCHOR_REFUSED, message).into());
    }
    require_consent(tx, contract, context.now())?;
    let policy = matching::policy_in_force(tx, contract, context.now())?;
    let mut delegated = delegation::find(tx, contract, delegate, context.now())?;
    if change == PolicyChange::Add && delegated.standing != DelegatorStatus::Admitted {
        // The existing delegation is no longer admitted, so start from an empty policy. Otherwise the clean room that
        // makes this request would vouch for claims that a machine without a UVM endorsement may have set.
        delegated = DelegatedPolicy::default();
    }
    change.apply(&mut delegated.claims, claims, "clean room policy")?;
    if change == PolicyChange::Add
        && let Err(why) = kind.delegated_policy(&policy, &delegated.claims)
    {
        let advice = "A delegate can only specify a different workload. To allow other machines, propose a change to \
             the contract's policy.";
        return Err(invalid(format!("The delegation was rejected: {why}. {advice}")).into());
    }
    if change == PolicyChange::Add && delegate.kind == oidc::FEDERATION {
        oidc::claim_subject(tx, contract, delegate.id)?;
    }
    if !delegated.claims.is_empty() {
        delegated.add_delegator(matching::relevant_claims(&policy, verified.kind(), verified.claims()))?;
    }
    delegated.write(tx, contract, delegate);
    Ok(Output::empty().into())
}

/// Returns the delegate identified by the request path. The deprecated routes (D29) imply the delegate's kind.
fn delegate_from_path(input: &Input) -> DelegateName<'_> {
    let deprecated = [("secrets", "secretId"), (oidc::FEDERATION, "subjectName")];
    let mut deprecated = deprecated.into_iter().map(|(kind, param)| DelegateName { kind, id: input.param(param) });
    let current = DelegateName { kind: input.param("delegateType"), id: input.param("delegateId") };
    deprecated.find(|delegate| !delegate.id.is_empty()).unwrap_or(current)
}

/// Parses the signed payload of a policy change, `{type, policyType?, claims}`.
fn parse_change(data: &Value) -> Result<(PolicyChange, &'static EvidenceKind, &Map<String, Value>)> {
    let text = |name: &str| data.get(name).map(|value| records::text(value, name)).transpose();
    let Some(change) = text("type")?.and_then(PolicyChange::from_name) else {
        return Err(records::invalid("type must be 'add' or 'remove'."));
    };
    let name = text("policyType")?.unwrap_or(EvidenceKind::of_unnamed().name);
    let kind = EvidenceKind::of_clean_rooms().find(|kind| kind.name == name);
    let kind = kind.ok_or_else(|| {
        let names: Vec<String> = EvidenceKind::of_clean_rooms().map(|kind| format!("'{}'", kind.name)).collect();
        records::invalid(format!("policyType must be {}.", names.join(" or ")))
    })?;
    let claims = data.get("claims").and_then(Value::as_object);
    let claims = claims.ok_or_else(|| records::invalid("claims must be an object."))?;
    match claims.keys().find(|name| !kind.has(name)) {
        None => Ok((change, kind, claims)),
        Some(name) => Err(records::invalid(format!("The claim '{name}' is not an allowed {} claim", kind.name))),
    }
}

// Adding and removing claims.

/// An operation on a policy's claims. The constitution applies the same rules when it changes voted policies
/// (`constitution/claims.js`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PolicyChange {
    Add,
    Remove,
}

impl PolicyChange {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            "add" => Some(Self::Add),
            "remove" => Some(Self::Remove),
            _ => None,
        }
    }

    /// Adds the `requested` claim values to `claims`, or removes them. `policy_name` identifies the policy in error
    /// messages.
    ///
    /// # Errors
    /// 400 `InvalidInput`, identifying the claim.
    pub(crate) fn apply(
        self,
        claims: &mut Map<String, Value>,
        requested: &Map<String, Value>,
        policy_name: &str,
    ) -> Result {
        for (name, values) in requested {
            let values = parse_values(name, values)?;
            match self {
                Self::Add => add(claims, name, values)?,
                Self::Remove => remove(claims, name, &values, policy_name)?,
            }
        }
        Ok(())
    }
}

/// Parses a claim's allowed values. There must be at least one, and each must have a type that occurs in evidence:
/// string, number or boolean.
fn parse_values(name: &str, values: &Value) -> Result<Vec<Value>> {
    let values = values.as_array().cloned().unwrap_or_else(|| vec![values.clone()]);
    let plain = values.iter().all(|value| value.is_string() || value.is_number() || value.is_boolean());
    if plain && !values.is_empty() {
        return Ok(values);
    }
    Err(invalid(format!(
        "The claim '{name}' must have at least one value, and each value must be a string, number or boolean."
    )))
}

fn add(claims: &mut Map<String, Value>, name: &str, values: Vec<Value>) -> Result {
    let replaces = values.first().is_some_and(Value::is_boolean);
    let stored = claims.get(name).and_then(Value::as_array).filter(|_| !replaces);
    let mut all = stored.cloned().unwrap_or_default();
    for value in values {
        if !all.contains(&value) {
            all.push(value);
        }
    }
    if all.len() > MAX_VALUES {
        return Err(invalid(format!("The claim '{name}' would have more than {MAX_VALUES} values.")));
    }
    claims.insert(name.to_owned(), all.into());
    Ok(())
}

fn remove(claims: &mut Map<String, Value>, name: &str, values: &[Value], policy_name: &str) -> Result {
    let Some(mut stored) = claims.get(name).and_then(Value::as_array).cloned() else {
        return Err(invalid(format!(
            "Cannot remove values of {name} because the key does not exist in the {policy_name} claims"
        )));
    };
    if values.first().is_some_and(Value::is_boolean) {
        stored.clear();
    }
    for value in values.iter().filter(|value| !value.is_boolean()) {
        let Some(at) = stored.iter().position(|existing| existing == value) else {
            return Err(invalid(missing_value_message(value, &stored)));
        };
        stored.remove(at);
    }
    if stored.is_empty() {
        claims.remove(name);
    } else {
        claims.insert(name.to_owned(), stored.into());
    }
    Ok(())
}

fn missing_value_message(value: &Value, stored: &[Value]) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let all: Vec<String> = stored.iter().map(text).collect();
    format!("Trying to remove value '{}' from {} and it does not exist", text(value), all.join(","))
}

#[cfg(test)]
mod tests;
