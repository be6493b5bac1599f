//! Boot authorisation webhook for dstack. A dstack key management service (KMS) calls it before giving keys to an
//! application or to another KMS. The KMS has already verified the evidence, and the values that it reports are matched
//! against a contract's policy, as for clean rooms.
//!
//! The caller is not authenticated, and learns only whether the boot is allowed, with a reason. Allowing a boot
//! requires the members' current consent, and is recorded in the same way as a clean room's consent check.

use attestation::{Claims, EvidenceKind};
use crypto::sha256;
use handler::{ApiError, Caller, Input, Output, Result};
use kv::Tx;
use protocol::{JsonFields, codes};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::{
    attested::{
        AdmittedRequest, AttestedContext, AttestedOutput, AttestedResult, ReleasedItem, SessionProof,
        matching::{self, PolicyMismatch},
        report_consent,
    },
    key_broker::describe_mismatched_claims,
    option_status::{EXECUTION, last_consent_change, require_consent},
    records::{ACCEPTED_CONTRACTS, invalid},
    terms,
};

/// The TCB status of firmware with no known vulnerabilities.
const UP_TO_DATE: &str = "UpToDate";

/// Platforms for which an empty TCB status counts as up to date. Nitro Enclaves have no TCB status, and older versions
/// of dstack send none for SEV-SNP and AWS NitroTPM. Without this exception, voted policies that specify no status
/// would stop admitting these platforms.
const PLATFORMS_WITHOUT_TCB_STATUS: [&str; 3] = ["dstack-amd-sev-snp", "dstack-nitro-enclave", "dstack-aws-nitro-tpm"];

/// Maximum number of characters of a request value to quote in a refusal.
const MAX_SHOWN_CHARS: usize = 64;

/// The kind of dstack component that is booting and requesting keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BootTarget {
    Application,
    KeyService,
}

/// The boot values that the dstack key management service has verified. Byte strings are hex-encoded, with or without a
/// `0x` prefix.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct BootInfo {
    /// The TEE platform, such as `dstack-amd-sev-snp`. Absent in requests from older versions of dstack.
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

/// `POST /bootAuth/app`, also served under `/app/contracts/{contractId}/dstack`: decides whether a dstack application
/// may receive its keys.
///
/// # Errors
/// 400 `InvalidInput` for a malformed request. A refused boot is a normal response, not an error.
pub fn authorise_application(tx: &mut Tx, _: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    authorise(tx, input, context, BootTarget::Application)
}

/// `POST /bootAuth/kms`, also served under `/app/contracts/{contractId}/dstack`: decides whether a dstack key
/// management service may receive the root keys, or keep using its own.
///
/// # Errors
/// The same as [`authorise_application`].
pub fn authorise_key_service(tx: &mut Tx, _: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    authorise(tx, input, context, BootTarget::KeyService)
}

/// `GET /` and `GET /app/contracts/{contractId}/dstack`: returns the metadata that a dstack key management service
/// displays, including the gateway specified in the contract's policy. The blockchain fields are empty, because there
/// is no blockchain.
pub fn get_metadata(tx: &mut Tx, _: &Caller, input: &Input) -> Result<Output> {
    let policy = BootTarget::Application.policy(tx, input.param("contractId"), input.now)?;
    let gateway = first_allowed_value(&policy, GATEWAY_CLAIM).and_then(Value::as_str).unwrap_or_default();
    Ok(Output::json(&json!({
        "status": "ok", "kmsContractAddr": "", "gatewayAppId": gateway, "chainId": 0, "appImplementation": "",
    })))
}

fn authorise(tx: &mut Tx, input: &Input, context: &AttestedContext, booting: BootTarget) -> AttestedResult {
    let info = BootInfo::deserialize(input.json()?)
        .map_err(|why| invalid(format!("The request body must contain valid boot information: {why}.")))?;
    let contract = match input.param("contractId") {
        "" => find_contract(tx, &info, booting, context.now())?,
        contract => Ok(contract.to_owned()),
    };
    let judged = contract.map(|contract| authorise_under_contract(tx, &contract, &info, booting, context));
    match judged {
        Ok(Ok(outcome)) => Ok(outcome),
        Err(reason) => Ok(refusal(&reason).into()),
        // A 5xx error means that this service has failed or is not ready, so return it as an HTTP error. The dstack
        // client also treats it as a refusal, and retries.
        Ok(Err(why)) if why.status >= 500 => Err(why.into()),
        Ok(Err(why)) => Ok(refusal(&why.message).into()),
    }
}

fn refusal(reason: &str) -> Output {
    Output::json(&json!({ "isAllowed": false, "gatewayAppId": "", "reason": reason }))
}

/// Finds the contract whose policy admits the booting component, for requests that do not specify a contract. The inner
/// error explains why there is not exactly one match.
///
/// Any member can create a contract with itself as the only party and a policy for any software, so only contracts that
/// all members voted on are considered.
fn find_contract(tx: &mut Tx, info: &BootInfo, booting: BootTarget, clock: u64) -> Result<Result<String, String>> {
    let mut found = Vec::new();
    let mut refusal = None;
    for contract in tx.text_keys(ACCEPTED_CONTRACTS) {
        let policy = booting.policy(tx, &contract, clock)?;
        let claims = info.claims(booting, &policy);
        if policy.is_empty() || !matching::for_kind(&policy, booting.kind()?)?.is_met(&claims) {
            continue;
        }
        if let Err(why) = terms::require_unanimous(tx, &contract, "A webhook URL without a contract ID") {
            refusal = Some(format!("{} {}", why.message, webhook_url_hint(&contract)));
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
                booting.required_policy_hint(info)
            )
        })),
        several => Err(format!(
            "More than one contract has a policy that allows these values: {}. {}",
            several.join(", "),
            webhook_url_hint("CONTRACT")
        )),
    })
}

/// Returns a hint that explains how to put the contract ID in the key management service's webhook URL.
fn webhook_url_hint(contract: &str) -> String {
    format!("Specify the contract in the webhook URL: https://NODE/app/contracts/{contract}/dstack.")
}

fn authorise_under_contract(
    tx: &mut Tx,
    contract: &str,
    info: &BootInfo,
    booting: BootTarget,
    context: &AttestedContext,
) -> Result<AttestedOutput> {
    let policy = booting.policy(tx, contract, context.now())?;
    let refused = |why: String| ApiError::forbidden(codes::POLICY_DENY, why);
    if policy.is_empty() {
        let wanted = booting.required_policy_hint(info);
        return Err(refused(format!("Contract '{contract}' has no policy for {}. {wanted}", booting.kind()?.holders)));
    }
    info.check(booting, &policy).map_err(refused)?;
    let claims = info.claims(booting, &policy);
    let gateway = claims.text(GATEWAY_CLAIM).unwrap_or_default().to_owned();
    let proof = SessionProof {
        kind: booting.kind()?,
        evidence: sha256(json!(claims).to_string().as_bytes()),
        claims,
        key: None,
        id: None,
    };
    let verified = match AdmittedRequest::from_session(tx, contract, None, proof.clone(), context.now())? {
        Ok(verified) => verified,
        Err(why) => {
            let differing = match why {
                PolicyMismatch::ClaimsDiffer => {
                    describe_mismatched_claims(tx, contract, (booting.description(), &proof), context.now())?
                }
                _ => String::new(),
            };
            return Err(refused(format!("Contract '{contract}': {}{differing}", why.message(false))));
        }
    };
    require_consent(tx, contract, context.now())?;
    let (claim, id) = match booting {
        BootTarget::Application => ("dstack-app-id", &info.app_id),
        BootTarget::KeyService => ("dstack-kms-mr-aggregated", &info.mr_aggregated),
    };
    // Record the booting component's ID only if the policy constrains it. Otherwise the ID is arbitrary input from an
    // unauthenticated caller, who could fill the ledger by varying it.
    let id = if policy.contains_key(claim) { normalise_hex(id) } else { booting.name().to_owned() };
    let item = ReleasedItem { kind: "boot", id: &id, statements: &[], content: "" };
    let last_change = last_consent_change(tx, contract, EXECUTION);
    let output = Output::json(&json!({ "isAllowed": true, "gatewayAppId": gateway, "reason": "" }));
    report_consent(tx, context, &verified, item, last_change, output)
}

/// The policy claim that specifies the only gateway an application may use. The members choose its value, which never
/// appears in evidence.
const GATEWAY_CLAIM: &str = "dstack-app-gateway-id";

impl BootTarget {
    fn kind(self) -> Result<&'static EvidenceKind> {
        EvidenceKind::named(self.name()).ok_or_else(|| ApiError::internal("no evidence kind is defined for dstack"))
    }

    /// Returns the policy kind, which is also the prefix of its claim names.
    fn name(self) -> &'static str {
        match self {
            Self::Application => "dstack-app",
            Self::KeyService => "dstack-kms",
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::Application => "application",
            Self::KeyService => "key management service",
        }
    }

    /// Returns a message describing the policy that the members must vote for to allow this boot. A key management
    /// service also requests authorisation for itself before it gives keys to any application.
    fn required_policy_hint(self, info: &BootInfo) -> String {
        let kind = self.name();
        let values = match self {
            Self::Application => format!(
                "dstack-app-id {}, dstack-app-compose-hash {} and dstack-app-os-image-hash {}",
                sanitise_for_message(&info.app_id),
                sanitise_for_message(&info.compose_hash),
                sanitise_for_message(&info.os_image_hash)
            ),
            Self::KeyService => format!("dstack-kms-mr-aggregated {}", sanitise_for_message(&info.mr_aggregated)),
        };
        format!(
            "This {} needs a policy of kind {kind} with {values}. A party must propose that policy for the contract.",
            self.description()
        )
    }

    fn policy(self, tx: &mut Tx, contract: &str, clock: u64) -> Result<Map<String, Value>> {
        Ok(self.kind()?.part(&matching::policy_in_force(tx, contract, clock)?))
    }

    /// Checks that the policy pins the whole software stack, including the operating system. A dstack application
    /// reports its own ID, so if only the ID were pinned, another program could obtain that application's keys. A
    /// modified operating system could likewise report any program.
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
        Err(format!("The policy does not specify which software can receive the keys. It must include {needed}."))
    }
}

impl BootInfo {
    /// Checks that the policy pins the software. Unless the policy says otherwise, the firmware must also be up to date
    /// and have no security advisories.
    fn check(&self, booting: BootTarget, policy: &Map<String, Value>) -> Result<(), String> {
        booting.check_software(policy)?;
        let prefix = booting.name();
        let has_status = !PLATFORMS_WITHOUT_TCB_STATUS.contains(&self.tee_variant.as_str());
        let is_current = self.tcb_status == UP_TO_DATE || (self.tcb_status.is_empty() && !has_status);
        if !policy.contains_key(&format!("{prefix}-tcb-status")) && !is_current {
            return Err(format!(
                "The policy does not allow the firmware status {:?} ({prefix}-tcb-status).",
                self.tcb_status
            ));
        }
        let name = format!("{prefix}-advisory-ids");
        let allowed = policy.get(&name).and_then(Value::as_array);
        let is_allowed =
            |id: &&String| allowed.is_some_and(|allowed| allowed.iter().any(|advisory| advisory == id.as_str()));
        match self.advisory_ids.iter().find(|id| !is_allowed(id)) {
            Some(id) => Err(format!(
                "The machine is affected by security advisory {id:?}, which the policy does not allow ({name})."
            )),
            None => Ok(()),
        }
    }

    /// Returns the boot values for the claims that the policy lists, with hex values spelled as in the policy.
    /// Advisories have already been checked by [`Self::check`].
    fn claims(&self, booting: BootTarget, policy: &Map<String, Value>) -> Claims {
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
            let is_same = |allowed: &&Value| {
                allowed.as_str().is_some_and(|candidate| normalise_hex(candidate) == normalise_hex(value))
            };
            let spelled = accepted.iter().find(is_same).cloned();
            claims.insert(name, spelled.unwrap_or_else(|| normalise_hex(value).into()));
        }
        // A policy that contains only the advisory and gateway claims identifies no software, so it must admit nothing.
        if claims.is_empty() {
            return claims;
        }
        for name in [format!("{prefix}-advisory-ids"), GATEWAY_CLAIM.to_owned()] {
            let value = first_allowed_value(policy, &name).cloned();
            claims.extend(value.map(|value| (name, value)));
        }
        claims
    }
}

/// Returns the first value that the policy allows for `claim`.
fn first_allowed_value<'a>(policy: &'a Map<String, Value>, claim: &str) -> Option<&'a Value> {
    policy.get(claim)?.as_array()?.first()
}

/// Sanitises a request value for use in a message, truncating it to the length of a digest.
fn sanitise_for_message(digits: &str) -> String {
    let shown: String =
        normalise_hex(digits).chars().filter(char::is_ascii_alphanumeric).take(MAX_SHOWN_CHARS).collect();
    if shown.is_empty() { "(none)".to_owned() } else { shown }
}

/// Converts hex digits to lower case and strips any `0x` prefix, as dstack's own webhook does before comparing them.
fn normalise_hex(digits: &str) -> String {
    let digits = digits.to_ascii_lowercase();
    digits.strip_prefix("0x").map(str::to_owned).unwrap_or(digits)
}

#[cfg(test)]
mod tests;
