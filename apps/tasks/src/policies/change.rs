//! Builds the clean room policy changes that members propose. The command line and the web UI share these rules.

mod whole;

use attestation::{
    EvidenceKind, Platform, TrustedOperator,
    claims::{LAUNCH_MEASUREMENT, UVM_FEED, UVM_ISSUER},
    policy::Kind,
    statement::Statement,
    uvm::{AZURE_FEED, AZURE_ISSUER},
};
use client::Action;
use deployment::{GeneratedDeployment, change_policy};
use itertools::Itertools;
use protocol::JsonFields as _;
use serde_json::{Map, Value, json};
use strict_input::json::as_list;

use crate::policies::{
    lint::{HOST_DATA, NO_HOST_DATA},
    plan::ClaimOrigin,
};
pub use whole::as_whole_policy;

/// The claim that identifies the publisher whose signed software versions a container policy admits.
pub const SOFTWARE_PUBLISHER: &str = "container-software-issuer";
pub(crate) const IS_DEBUGGABLE: &str = "x-ms-sevsnpvm-is-debuggable";

/// How a change affects a policy's claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Adds the values to those that the policy accepts.
    Add,
    /// Removes the values from those that the policy accepts.
    Remove,
    /// Replaces the whole policy, so that it accepts only these values.
    Replace,
}

impl Operation {
    const ALL: [Self; 3] = [Self::Add, Self::Remove, Self::Replace];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Remove => "remove",
            Self::Replace => "replace",
        }
    }
}

/// A change to a contract's attestation policy.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyChange {
    /// Whether the claims are added, removed or replace the policy.
    pub operation: Operation,
    /// Name of the evidence kind to which the claims belong.
    pub kind: String,
    /// The values for each claim, by claim name.
    pub claims: Map<String, Value>,
}

impl PolicyChange {
    /// Creates a change that admits containers with the given host data.
    pub fn for_host_data(host_data: &str) -> Self {
        Self {
            operation: Operation::Add,
            kind: Kind::Caci.name().to_owned(),
            claims: Map::from_iter([(HOST_DATA.to_owned(), json!([host_data]))]),
        }
    }

    /// Creates a change that admits a generated deployment. `present` is the current policy.
    pub fn for_deployment(generated: &GeneratedDeployment, present: &Map<String, Value>) -> Self {
        let change = Self::for_host_data(&generated.host_data);
        if generated.has_fresh_evidence { change.requiring_nonce_on_any_platform(present) } else { change }
    }

    /// Creates a change that admits a guest image with the given launch measurement and host data.
    pub fn for_guest(measurement: &str, host_data: &str) -> Self {
        let claims = [
            (LAUNCH_MEASUREMENT, json!([measurement])),
            (HOST_DATA, json!([host_data])),
            (IS_DEBUGGABLE, json!([false])),
        ];
        Self {
            claims: Map::from_iter(claims.map(|(claim, values)| (claim.to_owned(), values))),
            ..Self::for_host_data(host_data)
        }
    }

    /// Creates a change that admits the trusted host of `operator`.
    pub fn for_trusted_host(operator: &TrustedOperator) -> Self {
        Self {
            operation: Operation::Add,
            kind: Platform::TrustedHost.name().to_owned(),
            claims: Map::from_iter([(TrustedOperator::CLAIM.to_owned(), json!([operator.to_policy_value()]))]),
        }
    }

    /// Builds a complete container policy from a publisher's signed statement.
    ///
    /// The policy admits software from the same publisher and product line, at the statement's version or later,
    /// registered with the same ledgers as the statement.
    ///
    /// # Errors
    /// Returns a message that says what the statement lacks. The caller must prefix it with a subject.
    pub fn from_statement(statement: &[u8]) -> Result<Self, String> {
        let parsed = Statement::from_bytes(statement).map_err(|why| format!("is not a signed statement: {why}"))?;
        let ledgers: Vec<String> =
            parsed.receipts().flatten().map(|receipt| receipt.ledger().to_owned()).sorted().dedup().collect();
        let feed = parsed.feed().ok_or("does not specify a product line (CWT claim sub)")?;
        let svn = parsed.svn().ok_or("does not specify a version (CWT claim svn)")?;
        if ledgers.is_empty() {
            return Err("has no ledger receipt. Register it with a ledger first".into());
        }
        let kind: &EvidenceKind = Kind::Caci.into();
        if parsed.digest().is_none_or(|digest| digest.len() != 32) {
            return Err("does not contain a 32-byte host data digest".into());
        }
        let said = [
            ("issuer", json!([parsed.issuer()])),
            ("feed", json!([feed])),
            ("svn", json!([svn])),
            ("ledgers", json!(ledgers)),
        ];
        let claims = said.into_iter().filter_map(|(part, values)| Some((kind.release_claim(part)?, values)));
        let change = Self { operation: Operation::Add, kind: kind.name.to_owned(), claims: claims.collect() };
        Ok(change.with_default_claims())
    }

    /// Parses a policy file, which holds either bare claims or the `{type, policyType, claims}` object that Azure CGS
    /// tools write. `kind` is the evidence kind to use if the file does not specify one.
    ///
    /// # Errors
    /// Returns a message that describes the problem. The caller must prefix it with the file's name.
    pub fn read(mut file: Map<String, Value>, kind: &str) -> Result<Self, String> {
        let kind = file.text("policyType").unwrap_or(kind).to_owned();
        let operation = match file.get("type") {
            None => Operation::Add,
            Some(given) => {
                let operation = Operation::ALL.into_iter().find(|candidate| given == candidate.name());
                operation
                    .ok_or_else(|| format!("has the unsupported type {given} (expected add, remove or replace)"))?
            }
        };
        if file.contains_key("from") {
            return Err(
                "contains a \"from\" date. Remove that field, and give the date when you propose the replacement"
                    .into(),
            );
        }
        let claims = match file.remove("claims") {
            Some(Value::Object(claims)) => claims,
            _ => file,
        };
        if claims.is_empty() {
            return Err(format!("contains no claims. Expected a policy such as {{\"{HOST_DATA}\": [\"...\"]}}"));
        }
        Ok(Self { operation, kind, claims })
    }

    /// Splits the change into one change per evidence kind. Each claim name belongs to exactly one kind, and unknown
    /// claims stay with this change's kind.
    pub fn by_kind(self) -> Vec<Self> {
        let mut parts: Vec<Self> = Vec::new();
        for (claim, values) in self.claims {
            let owner = EvidenceKind::of_policies().find(|kind| kind.has(&claim));
            let kind = owner.map_or(self.kind.as_str(), |owner| owner.name);
            if let Some(part) = parts.iter_mut().find(|part| part.kind == kind) {
                part.claims.insert(claim, values);
            } else {
                parts.push(Self {
                    operation: self.operation,
                    kind: kind.to_owned(),
                    claims: Map::from_iter([(claim, values)]),
                });
            }
        }
        parts
    }

    /// Adapts a change to the current policy, so that the policy keeps identifying its containers.
    ///
    /// Changes to host data are safe regardless of the order in which concurrent proposals are accepted.
    #[must_use]
    pub(super) fn adapt_to(mut self, present: &Map<String, Value>, origin: ClaimOrigin) -> Vec<Self> {
        match self.operation {
            Operation::Remove => self.with_placeholder(present),
            _ if !self.claims.contains_key(HOST_DATA) => vec![self],
            Operation::Replace => vec![self.completed(origin)],
            Operation::Add => {
                let digests = present.get(HOST_DATA).and_then(Value::as_array);
                let has_digest = digests.is_some_and(|digests| digests.iter().any(|digest| digest != NO_HOST_DATA));
                if !has_digest && (digests.is_none() || container_policy_warning(present).is_some()) {
                    return vec![self.completed(origin)];
                }
                // Apart from host data, omit the claims that would stay as they are, since rewriting them would revoke
                // the clean rooms' delegations.
                let after = self.apply_to(present.clone());
                let stays = |claim: &str| {
                    let values = after.get(claim).zip(present.get(claim));
                    values.is_some_and(|(new, old)| accepts(present, claim, new) && accepts(&after, claim, old))
                };
                self.claims.retain(|claim, _| claim == HOST_DATA || !stays(claim));
                vec![self]
            }
        }
    }

    /// Precedes a removal with host data that matches no machine, if the rest of the policy could admit any container.
    fn with_placeholder(mut self, present: &Map<String, Value>) -> Vec<Self> {
        let rest = Kind::Caci.part(&self.apply_to(present.clone()));
        let Some(listed) = self.claims.get(HOST_DATA).map(as_list) else {
            let loses_publisher = present.contains_key(SOFTWARE_PUBLISHER) && !rest.contains_key(SOFTWARE_PUBLISHER);
            let is_open = loses_publisher && !rest.is_empty() && !rest.contains_key(HOST_DATA);
            return is_open.then(|| Self::for_host_data(NO_HOST_DATA)).into_iter().chain([self]).collect();
        };
        if listed == [NO_HOST_DATA] && rest.contains_key(SOFTWARE_PUBLISHER) {
            return vec![self];
        }
        // A file that was copied from the policy can list the placeholder, and a boolean removes a whole claim.
        let digests =
            listed.iter().filter(|digest| digest.is_string() && *digest != NO_HOST_DATA).cloned().collect_vec();
        if digests.is_empty() {
            self.claims.shift_remove(HOST_DATA);
        } else if digests.len() < listed.len() {
            self.claims.insert(HOST_DATA.to_owned(), digests.into());
        }
        [Self::for_host_data(NO_HOST_DATA), self].into_iter().filter(|change| !change.claims.is_empty()).collect()
    }

    fn completed(self, origin: ClaimOrigin) -> Self {
        if origin == ClaimOrigin::Derived { self.with_default_claims() } else { self }
    }

    /// Adds the claims that a complete container policy needs in addition to host data: the endorser of the utility VM,
    /// and that debugging is disabled.
    #[must_use]
    pub fn with_default_claims(self) -> Self {
        let mut claims = Map::new();
        if !self.claims.contains_key(LAUNCH_MEASUREMENT) {
            claims.insert(UVM_ISSUER.to_owned(), json!([AZURE_ISSUER]));
            claims.insert(UVM_FEED.to_owned(), json!([AZURE_FEED]));
        }
        claims.extend(self.claims);
        claims.entry(IS_DEBUGGABLE).or_insert_with(|| json!([false]));
        Self { claims, ..self }
    }

    /// Adds the claim that requires fresh evidence (D28), if the sidecar can supply it. `present` is the current policy.
    ///
    /// An addition to existing claims of the same kind stays as it is, because the requirement would also apply to the
    /// clean rooms that are already admitted.
    #[must_use]
    pub fn requiring_nonce(self, present: &Map<String, Value>) -> Self {
        match EvidenceKind::named(&self.kind) {
            Some(kind) if is_azure_container(kind, &self.claims) => self,
            _ => self.requiring_nonce_on_any_platform(present),
        }
    }

    /// Like [`Self::requiring_nonce`], for a sidecar that is known to supply fresh evidence even on Azure.
    #[must_use]
    fn requiring_nonce_on_any_platform(mut self, present: &Map<String, Value>) -> Self {
        let Some(kind) = EvidenceKind::named(&self.kind) else {
            return self;
        };
        let is_whole_policy = match self.operation {
            Operation::Add => kind.part(present).is_empty(),
            Operation::Remove => false,
            Operation::Replace => true,
        };
        if is_whole_policy {
            self.claims.extend(nonce_claim(kind).map(|claim| (claim, json!([true]))));
        }
        self
    }

    /// Returns a warning if the clean rooms that this change admits could present recorded evidence.
    pub(super) fn nonce_warning(&self, present: &Map<String, Value>) -> Option<String> {
        if self.operation == Operation::Remove {
            return None;
        }
        let policy = self.apply_to(present.clone());
        let mut changed = EvidenceKind::of_policies().filter(|kind| !kind.part(&self.claims).is_empty());
        changed.find_map(|kind| {
            let claim = nonce_claim(kind)?;
            if accepts(&policy, &claim, &json!(true)) && !accepts(&policy, &claim, &json!(false)) {
                return None;
            }
            let condition = if is_azure_container(kind, &policy) {
                "If the container runs cgs's sidecar with access to /dev/sev-guest"
            } else {
                "To prevent this"
            };
            Some(format!(
                "the policy does not require fresh evidence, so a clean room's recorded request can be replayed. \
                 {condition}, set the claim {claim} to true"
            ))
        })
    }

    #[must_use]
    pub fn apply_to(&self, mut policy: Map<String, Value>) -> Map<String, Value> {
        change_policy(&mut policy, self.operation.name(), &self.claims);
        policy
    }

    /// Converts the change into a proposal action for `contract`.
    pub fn action(self, contract: &str) -> Action {
        let change = self.operation.name();
        let arguments =
            json!({ "contractId": contract, "type": change, "policyType": self.kind, "claims": self.claims });
        Action::new("set_clean_room_policy", arguments)
    }
}

/// Returns the claim with which a policy requires fresh evidence of this kind, if the kind has one. A trusted host
/// always needs a nonce, so its policy needs no claim.
fn nonce_claim(kind: &EvidenceKind) -> Option<String> {
    let fresh = kind.with_nonce(&attestation::Claims::new());
    let claim = fresh.keys().next().filter(|claim| kind.has(claim) && kind.name != Platform::TrustedHost.name());
    claim.cloned()
}

/// Returns whether the claims admit containers on Azure. Their sidecar normally obtains evidence from Azure's agent,
/// which cannot include a nonce.
fn is_azure_container(kind: &EvidenceKind, claims: &Map<String, Value>) -> bool {
    kind.name == Kind::Caci.name() && !claims.contains_key(LAUNCH_MEASUREMENT)
}

/// Returns whether `policy` already accepts all the given values for `claim`.
fn accepts(policy: &Map<String, Value>, claim: &str, values: &Value) -> bool {
    let accepted = policy.get(claim).map(as_list).unwrap_or_default();
    as_list(values).iter().all(|value| accepted.contains(value))
}

/// Returns a warning if unintended containers would satisfy the policy, or if the policy relies on the default endorser
/// (D54).
pub fn container_policy_warning(policy: &Map<String, Value>) -> Option<&'static str> {
    let claims = Kind::Caci.part(policy);
    if claims.is_empty() {
        return None;
    }
    if !claims.contains_key(HOST_DATA) && !claims.contains_key(SOFTWARE_PUBLISHER) {
        return Some(
            "the policy would not require host data, so containers running any other workload would also satisfy it",
        );
    }
    if claims.contains_key(UVM_ISSUER) || claims.contains_key(LAUNCH_MEASUREMENT) {
        return None;
    }
    Some(
        "a machine's owner can launch any software with any host data, so the service also requires Microsoft's \
         endorsement of the utility VM that runs the containers. To allow other machines, specify their endorser \
         (uvm_endorsements-did) or launch measurement (x-ms-sevsnpvm-launchmeasurement)",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claims(value: Value) -> Map<String, Value> {
        value.as_object().unwrap().clone()
    }

    fn read(file: Value) -> Result<PolicyChange, String> {
        PolicyChange::read(claims(file), "snp-cvm")
    }

    #[test]
    fn nonce_is_required_only_where_every_admitted_sidecar_can_supply_it() {
        const NONCE: &str = "container-nonce-bound";
        let none = Map::new();
        let guest = PolicyChange::for_guest("aa", "bb");
        assert!(guest.nonce_warning(&none).unwrap().contains(NONCE));
        let fresh = guest.clone().requiring_nonce(&none);
        assert_eq!(fresh.claims[NONCE], json!([true]));
        assert_eq!(fresh.nonce_warning(&none), None);
        assert_eq!(guest.nonce_warning(&fresh.claims), None);

        let azure = PolicyChange::for_host_data("cc").with_default_claims();
        assert_eq!(azure.clone().requiring_nonce(&none), azure);
        assert!(azure.nonce_warning(&none).unwrap().contains("/dev/sev-guest"));
        assert_eq!(guest.clone().requiring_nonce(&azure.claims), guest);
        let with = |operation| PolicyChange { operation, ..guest.clone() };
        assert_eq!(with(Operation::Replace).requiring_nonce(&azure.claims).claims, fresh.claims);
        assert!(with(Operation::Replace).nonce_warning(&fresh.claims).is_some());
        assert_eq!(with(Operation::Remove).requiring_nonce(&none).claims, guest.claims);

        let machine = read(json!({"pcr4": ["a"]})).unwrap().requiring_nonce(&azure.claims);
        assert_eq!(machine.claims["machine-nonce-bound"], json!([true]));
    }

    #[test]
    fn kind_without_a_nonce_claim_is_not_asked_for_one() {
        for (kind, claim) in [("dstack-app", "dstack-app-id"), ("dstack-kms", "dstack-kms-mr-aggregated")] {
            let change = PolicyChange::read(claims(json!({claim: ["a"]})), kind).unwrap();
            assert_eq!(change.nonce_warning(&Map::new()), None);
            assert_eq!(change.clone().requiring_nonce(&Map::new()), change);
        }
    }

    #[test]
    fn claims_are_split_by_evidence_kind() {
        let whole = read(json!({"pcr4": ["x"], HOST_DATA: ["y"], "pcr7": ["z"]})).unwrap();
        let parts: Vec<(String, usize)> =
            whole.by_kind().into_iter().map(|part| (part.kind, part.claims.len())).collect();
        assert_eq!(parts, [("snp-cvm".to_owned(), 2), ("snp-caci".to_owned(), 1)]);
    }

    #[test]
    fn azure_tool_policy_files_are_accepted() {
        let bare = json!({"pcr4": ["x"]});
        let expected = |operation: Operation, kind: &str| PolicyChange {
            operation,
            kind: kind.to_owned(),
            claims: claims(bare.clone()),
        };
        assert_eq!(read(bare.clone()), Ok(expected(Operation::Add, "snp-cvm")));
        for (name, operation) in
            [("add", Operation::Add), ("remove", Operation::Remove), ("replace", Operation::Replace)]
        {
            let file = json!({"type": name, "policyType": "jwt", "claims": bare});
            assert_eq!(read(file), Ok(expected(operation, "jwt")));
        }
        assert!(read(json!({})).unwrap_err().contains(HOST_DATA));
        assert!(read(json!({"type": "drop", "claims": bare})).unwrap_err().contains("\"drop\""));
        let later = json!({"type": "replace", "from": "2027-06-30T00:00:00Z", "claims": bare});
        assert!(read(later).unwrap_err().contains("give the date when you propose"));
    }

    /// Whatever the order in which proposals are accepted, the policy must never end up admitting every container.
    #[test]
    fn policy_always_keeps_host_data_and_endorsements() {
        let only = |digest: &str| claims(json!({HOST_DATA: [digest]}));
        let addition_of = |digest: &str, present: &Map<String, Value>| {
            let changes = PolicyChange::for_host_data(digest).adapt_to(present, ClaimOrigin::Derived);
            changes.into_iter().map(|change| change.claims).collect::<Vec<_>>()
        };
        let removal_of =
            |digest: &str| PolicyChange { operation: Operation::Remove, ..PolicyChange::for_host_data(digest) };
        let old = PolicyChange::for_host_data("aa").with_default_claims().claims;
        assert_eq!((old.len(), container_policy_warning(&old)), (4, None));
        let whole = std::slice::from_ref(&old);
        assert_eq!(addition_of("aa", &Map::new()), whole);
        assert_eq!(addition_of("bb", &old), [only("bb")]);
        let addition = PolicyChange::for_host_data("bb").adapt_to(&old, ClaimOrigin::Derived);
        let removal = removal_of("aa").adapt_to(&old, ClaimOrigin::Derived);
        assert_eq!(removal, [PolicyChange::for_host_data(NO_HOST_DATA), removal_of("aa")]);
        for order in [[&addition, &removal], [&removal, &addition]] {
            let changes = order.into_iter().flatten();
            let after = changes.fold(old.clone(), |policy, change| change.apply_to(policy));
            assert_eq!((after.len(), container_policy_warning(&after)), (4, None));
            assert_eq!(after[HOST_DATA].as_array().unwrap().len(), 2, "{after:?}");
        }
        let own = claims(json!({HOST_DATA: [NO_HOST_DATA], LAUNCH_MEASUREMENT: ["m"]}));
        assert_eq!(addition_of("bb", &own), [only("bb")], "the rest is there");
        assert!(
            container_policy_warning(&removal_of(NO_HOST_DATA).apply_to(own))
                .unwrap()
                .contains("not require host data")
        );
        // If the current policy has only the placeholder host data and no UVM endorsement claims, adding host data also
        // adds all the default claims. If it has real host data but no endorsement claims, it only gets a warning.
        assert_eq!(addition_of("aa", &only(NO_HOST_DATA)), whole);
        assert_eq!(addition_of("bb", &only("aa")), [only("bb")]);
        assert!(container_policy_warning(&only("aa")).unwrap().contains("requires Microsoft's"));
        let all = PolicyChange { claims: old.clone(), ..removal_of("aa") };
        assert_eq!(container_policy_warning(&all.apply_to(old)), None, "nothing is left");
    }

    #[test]
    fn extra_claims_from_file_are_kept() {
        let file = json!({HOST_DATA: ["bb"], LAUNCH_MEASUREMENT: ["m"], IS_DEBUGGABLE: false});
        let change = PolicyChange::read(claims(file.clone()), "snp-caci").unwrap();
        assert_eq!(change.clone().adapt_to(&Map::new(), ClaimOrigin::Derived), std::slice::from_ref(&change));
        let present = PolicyChange::for_host_data("aa").with_default_claims().claims;
        let expected = claims(json!({HOST_DATA: ["bb"], LAUNCH_MEASUREMENT: ["m"]}));
        assert_eq!(change.adapt_to(&present, ClaimOrigin::Derived)[0].claims, expected);
    }
}
