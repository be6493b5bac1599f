//! Authorization of dstack: a key management service asks before it gives keys to an application, or to another service of its
//! kind. It has verified the evidence, and the policy of a contract judges the values that it names, as for clean rooms.
//!
//! The caller is not authenticated, and is told no more than yes or no with a reason. An answer "yes" needs the consent of the
//! members at that moment, and is recorded like a consent that a clean room has asked for.

use attestation::{Claims, EvidenceKind};
use crypto::sha256;
use handler::{ApiError, Caller, Input, Output, Result};
use kv::Tx;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::{
    attested::{
        AdmittedRequest, AttestedContext, AttestedOutput, AttestedResult, ReleasedItem, SessionProof,
        matching::{self, PolicyMismatch},
        report_consent,
    },
    key_broker::differing_claims,
    option_status::{EXECUTION, last_consent_change, require_consent},
    records::{self, ACCEPTED_CONTRACTS, invalid},
    terms,
};

/// Status of firmware without known flaws.
const UP_TO_DATE: &str = "UpToDate";

/// Platforms for which an empty status counts as current. Nitro Enclaves have none, and earlier releases of dstack send none for the
/// two others. Policies that were accepted without a status would otherwise admit them no more.
const WITHOUT_STATUS: [&str; 3] = ["dstack-amd-sev-snp", "dstack-nitro-enclave", "dstack-aws-nitro-tpm"];

/// Most characters of a value in a refusal.
const MAX_SHOWN: usize = 64;

/// What asks for keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Booting {
    Application,
    KeyService,
}

/// The verified values. Bytes are hexadecimal digits, with or without `0x`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct BootInfo {
    /// Absent in requests of earlier releases.
    #[serde(default, alias = "attestationMode")]
    tee_variant: String,
    mr_aggregated: String,
    #[serde(default)]
    os_image_hash: String,
    mr_system: String,
    app_id: String,
    compose_hash: String,
    device_id: String,
    #[serde(default)]
    tcb_status: String,
    #[serde(default)]
    advisory_ids: Vec<String>,
}

/// `POST /bootAuth/app`, and the same below `/app/contracts/{contractId}/dstack`: whether an application may have its keys.
///
/// # Errors
/// 400 `InvalidInput` for a malformed request. A refusal is no error.
pub fn authorise_application(tx: &mut Tx, _: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    authorise(tx, input, context, Booting::Application)
}

/// `POST /bootAuth/kms`, and the same below `/app/contracts/{contractId}/dstack`: whether a key management service may have the
/// root keys, or go on using its own.
///
/// # Errors
/// As [`authorise_application`].
pub fn authorise_key_service(tx: &mut Tx, _: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    authorise(tx, input, context, Booting::KeyService)
}

/// `GET /` and `GET /app/contracts/{contractId}/dstack`: the metadata that a key management service shows, with the gateway that the
/// policy of the contract names. There is no blockchain.
///
/// # Errors
/// 500 if the policy is invalid.
pub fn get_metadata(tx: &mut Tx, _: &Caller, input: &Input) -> Result<Output> {
    let policy = Booting::Application.policy(tx, input.param("contractId"), input.now)?;
    let gateway = first(&policy, GATEWAY).and_then(Value::as_str).unwrap_or_default();
    Ok(Output::json(&json!({
        "status": "ok", "kmsContractAddr": "", "gatewayAppId": gateway, "chainId": 0, "appImplementation": "",
    })))
}

fn authorise(tx: &mut Tx, input: &Input, context: &AttestedContext, booting: Booting) -> AttestedResult {
    let info = BootInfo::deserialize(input.json()?)
        .map_err(|why| invalid(format!("The request body must contain valid boot information: {why}.")))?;
    let contract = match input.param("contractId") {
        "" => find_contract(tx, &info, booting, context.now())?,
        contract => Ok(contract.to_owned()),
    };
    let judged = contract.map(|contract| judge(tx, &contract, &info, booting, context));
    match judged {
        Ok(Ok(outcome)) => Ok(outcome),
        Err(reason) => Ok(refusal(&reason).into()),
        // The service fails, or is not ready: the client refuses the boot too, and asks again.
        Ok(Err(why)) if why.status >= 500 => Err(why.into()),
        Ok(Err(why)) => Ok(refusal(&why.message).into()),
    }
}

fn refusal(reason: &str) -> Output {
    Output::json(&json!({ "isAllowed": false, "gatewayAppId": "", "reason": reason }))
}

/// Returns the contract whose policy admits what boots, for callers that name none. The reason why there is none, or not one.
///
/// Every member can make a contract with itself as the only party, and a policy for any program. So only contracts on which all
/// members have decided count.
fn find_contract(tx: &mut Tx, info: &BootInfo, booting: Booting, clock: u64) -> Result<Result<String, String>> {
    let mut found = Vec::new();
    let mut refusal = None;
    for (contract, _) in tx.entries(ACCEPTED_CONTRACTS) {
        let contract = records::lossy(&contract);
        let policy = booting.policy(tx, &contract, clock)?;
        let claims = info.claims(booting, &policy);
        if policy.is_empty() || !matching::for_kind(&policy, booting.kind()?)?.is_met(&claims) {
            continue;
        }
        if let Err(why) = terms::require_unanimous(tx, &contract, "A webhook URL without a contract ID") {
            refusal = Some(format!("{} {}", why.message, naming(&contract)));
            continue;
        }
        match info.check(booting, &policy) {
            Ok(()) => found.push(contract),
            Err(why) => refusal = Some(format!("Contract '{contract}': {why}")),
        }
    }
    Ok(match found.as_slice() {
        [one] => Ok(one.clone()),
        [] => Err(refusal.unwrap_or_else(|| {
            format!(
                "No accepted contract has a policy that allows these values. {}",
                booting.wanted_policy(info)
            )
        })),
        several => Err(format!(
            "More than one contract has a policy that allows these values: {}. {}",
            several.join(", "),
            naming("CONTRACT")
        )),
    })
}

/// Says how a key management service names the contract that it asks.
fn naming(contract: &str) -> String {
    format!("Specify the contract in the webhook URL: https://NODE/app/contracts/{contract}/dstack.")
}

fn judge(
    tx: &mut Tx,
    contract: &str,
    info: &BootInfo,
    booting: Booting,
    context: &AttestedContext,
) -> Result<AttestedOutput> {
    let policy = booting.policy(tx, contract, context.now())?;
    let refused = |why: String| ApiError::forbidden("PolicyDeny", why);
    if policy.is_empty() {
        let wanted = booting.wanted_policy(info);
        return Err(refused(format!(
            "Contract '{contract}' has no policy for {}. {wanted}",
            booting.kind()?.holders
        )));
    }
    info.check(booting, &policy).map_err(refused)?;
    let claims = info.claims(booting, &policy);
    let gateway = claims
        .get(GATEWAY)
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned();
    let proof = SessionProof {
        kind: booting.kind()?,
        evidence: sha256(json!(claims).to_string().as_bytes()),
        claims,
        key: None,
        id: None,
    };
    let verified = match AdmittedRequest::of_session(tx, contract, None, proof.clone(), context.now())? {
        Ok(verified) => verified,
        Err(why) => {
            let differing = match why {
                PolicyMismatch::ClaimsDiffer => {
                    differing_claims(tx, contract, (booting.described(), &proof), context.now())?
                }
                _ => String::new(),
            };
            return Err(refused(format!(
                "Contract '{contract}': {}{differing}",
                why.message(false)
            )));
        }
    };
    require_consent(tx, contract, context.now())?;
    let (claim, id) = match booting {
        Booting::Application => ("dstack-app-id", &info.app_id),
        Booting::KeyService => ("dstack-kms-mr-aggregated", &info.mr_aggregated),
    };
    // An id that the policy does not name is any text of a caller whom nobody knows, who could fill the ledger with others.
    let id = if policy.contains_key(claim) {
        plain(id)
    } else {
        booting.name().to_owned()
    };
    let item = ReleasedItem {
        kind: "boot",
        id: &id,
        statements: &[],
        content: "",
    };
    let last_change = last_consent_change(tx, contract, EXECUTION);
    let output = Output::json(&json!({ "isAllowed": true, "gatewayAppId": gateway, "reason": "" }));
    report_consent(tx, context, &verified, item, last_change, output)
}

/// Claim with the only gateway that an application may use. The members choose it, and no evidence has it.
const GATEWAY: &str = "dstack-app-gateway-id";

impl Booting {
    fn kind(self) -> Result<&'static EvidenceKind> {
        EvidenceKind::named(self.name()).ok_or_else(|| ApiError::internal("no evidence kind is defined for dstack"))
    }

    /// Returns the kind in policies, with which the names of its claims begin.
    fn name(self) -> &'static str {
        match self {
            Self::Application => "dstack-app",
            Self::KeyService => "dstack-kms",
        }
    }

    fn described(self) -> &'static str {
        match self {
            Self::Application => "application",
            Self::KeyService => "key management service",
        }
    }

    /// Says which policy the members have to vote. A key management service also asks about itself, before it gives keys to any
    /// application.
    fn wanted_policy(self, info: &BootInfo) -> String {
        let kind = self.name();
        let values = match self {
            Self::Application => format!(
                "dstack-app-id {}, dstack-app-compose-hash {} and dstack-app-os-image-hash {}",
                shown(&info.app_id),
                shown(&info.compose_hash),
                shown(&info.os_image_hash)
            ),
            Self::KeyService => format!("dstack-kms-mr-aggregated {}", shown(&info.mr_aggregated)),
        };
        format!(
            "This {} needs a policy of kind {kind} with {values}. To propose one, run: cgs policy propose CONTRACT \
             --file FILE --kind {kind}.",
            self.described()
        )
    }

    fn policy(self, tx: &mut Tx, contract: &str, clock: u64) -> Result<Map<String, Value>> {
        Ok(self.kind()?.part(&matching::of_contract(tx, contract, clock)?))
    }

    /// Checks that a policy names all software. An application says itself which id it has, so another program could have the keys
    /// of this id; and a changed system could report any program.
    fn check_software(self, policy: &Map<String, Value>) -> Result<(), String> {
        let has = |claim: &str| policy.contains_key(claim);
        let (is_named, needed) = match self {
            Self::Application => (
                has("dstack-app-mr-aggregated")
                    || (has("dstack-app-compose-hash")
                        && (has("dstack-app-os-image-hash") || has("dstack-app-mr-system"))),
                "dstack-app-compose-hash, and dstack-app-os-image-hash or dstack-app-mr-system",
            ),
            Self::KeyService => (has("dstack-kms-mr-aggregated"), "dstack-kms-mr-aggregated"),
        };
        if is_named || policy.is_empty() {
            return Ok(());
        }
        Err(format!(
            "The policy does not specify which software can receive the keys. It must include {needed}."
        ))
    }
}

impl BootInfo {
    /// Checks that the policy names the software, and the firmware where the policy says nothing of it: it must be up to date, without
    /// security advisories.
    fn check(&self, booting: Booting, policy: &Map<String, Value>) -> Result<(), String> {
        booting.check_software(policy)?;
        let prefix = booting.name();
        let has_status = !WITHOUT_STATUS.contains(&self.tee_variant.as_str());
        let is_current = self.tcb_status == UP_TO_DATE || (self.tcb_status.is_empty() && !has_status);
        if !policy.contains_key(&format!("{prefix}-tcb-status")) && !is_current {
            return Err(format!(
                "The policy does not allow the firmware status {:?} ({prefix}-tcb-status).",
                self.tcb_status
            ));
        }
        let name = format!("{prefix}-advisory-ids");
        let allowed = policy.get(&name).and_then(Value::as_array);
        let is_allowed = |id: &&String| allowed.is_some_and(|allowed| allowed.iter().any(|one| one == id.as_str()));
        match self.advisory_ids.iter().find(|id| !is_allowed(id)) {
            Some(id) => Err(format!(
                "The machine is affected by security advisory {id:?}, which the policy does not allow ({name})."
            )),
            None => Ok(()),
        }
    }

    /// Returns the claims that a policy names. Digits are spelled as the policy has them. [`Self::check`] has judged the
    /// advisories already.
    fn claims(&self, booting: Booting, policy: &Map<String, Value>) -> Claims {
        let prefix = booting.name();
        let own = [
            ("id", &self.app_id),
            ("compose-hash", &self.compose_hash),
            ("device-id", &self.device_id),
            ("mr-aggregated", &self.mr_aggregated),
            ("mr-system", &self.mr_system),
            ("os-image-hash", &self.os_image_hash),
            ("tcb-status", &self.tcb_status),
            ("tee-variant", &self.tee_variant),
        ];
        let mut claims = Claims::new();
        for (name, value) in own {
            let name = format!("{prefix}-{name}");
            let Some(accepted) = policy.get(&name).and_then(Value::as_array) else {
                continue;
            };
            let is_same = |one: &&Value| one.as_str().is_some_and(|one| plain(one) == plain(value));
            let spelled = accepted.iter().find(is_same).cloned();
            claims.insert(name, spelled.unwrap_or_else(|| plain(value).into()));
        }
        // A policy with nothing but the two claims below names nobody, and admits nobody.
        if claims.is_empty() {
            return claims;
        }
        for name in [format!("{prefix}-advisory-ids"), GATEWAY.to_owned()] {
            let value = first(policy, &name).cloned();
            claims.extend(value.map(|value| (name, value)));
        }
        claims
    }
}

/// Returns the first accepted value of a claim.
fn first<'a>(policy: &'a Map<String, Value>, claim: &str) -> Option<&'a Value> {
    policy.get(claim)?.as_array()?.first()
}

/// Returns a value of the request for a text, which is no longer than a digest.
fn shown(digits: &str) -> String {
    let shown: String = plain(digits)
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .take(MAX_SHOWN)
        .collect();
    if shown.is_empty() { "(none)".to_owned() } else { shown }
}

/// Returns hexadecimal digits in lower case and without `0x`, as dstack's own webhook compares them.
fn plain(digits: &str) -> String {
    let digits = digits.to_ascii_lowercase();
    digits.strip_prefix("0x").map(str::to_owned).unwrap_or(digits)
}

#[cfg(test)]
mod tests;
