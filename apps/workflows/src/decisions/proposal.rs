//! Describes an open proposal to its voters.

use attestation::TrustedOperator;
use client::{Action, Member, Names, Service, custody::is_released_constitution, sealed_commitment};
use protocol::{
    JsonFields as _,
    terms::{TermsDocument, key},
};
use serde_json::{Value, json};

use crate::{
    Phrase,
    check::{ProposalFinding, check_actions},
    description::ProposalDescription,
    policy_change::PolicyChange,
    purpose::{self, Purpose, StatedPurpose},
    terms::{
        TermDescription,
        comparison::{Replacement, overview},
        fetch_renewed_budgets,
    },
};

/// The fields of a proposed contract that [`ProposedContract`] shows, or that only identify its draft.
const CONTRACT_FIELDS: [&str; 6] = ["data", "terms", "id", "state", "version", "proposalId"];
/// The arguments of an admission that [`ProposalDescription`] shows.
const MEMBER_FIELDS: [&str; 4] = ["cert", "encryption_pub_key", "member_data", "recovery_role"];

/// What a voter must know about a proposal.
#[derive(Debug)]
pub struct ProposalDecision {
    /// What the proposer asks for, for use after "proposes to".
    pub request: Phrase,
    /// Identifies the signed actions.
    pub digest: String,
    pub changes: ProposalChanges,
    pub contracts: Vec<ProposedContract>,
    /// The trusted hosts that the proposed contracts would admit.
    pub trusted_hosts: Vec<TrustedOperator>,
    pub findings: Vec<ProposalFinding>,
    /// Whether the fields above cover everything that is signed. Otherwise, a voter must also see the actions and their
    /// effect.
    pub is_complete: bool,
}

/// The facts that a voter cannot read from the signed actions.
#[derive(Debug, Default)]
pub struct ProposalChanges {
    /// The members that would be admitted, with their codes.
    pub newcomers: Vec<ProposalDescription>,
    /// The terms that each replacement would remove or change.
    pub replacements: Vec<Replacement>,
}

#[derive(Debug)]
pub struct ProposedContract {
    pub id: String,
    /// The contract's data without its purpose. For a sealed text, this is only the commitment.
    pub text: Value,
    pub purpose: Option<Purpose>,
    pub terms: Vec<TermDescription>,
    /// Whether each budget of a replacement carries over or starts afresh.
    pub renewed_budgets: Vec<Phrase>,
}

impl ProposalDecision {
    pub async fn read(actions: &[Action], service: &Service, members: &[Member]) -> client::Result<Self> {
        let names = Names::new(members);
        let (changes, contracts, findings, constitution) = tokio::try_join!(
            Box::pin(ProposalChanges::read(actions, service)),
            Box::pin(ProposedContract::read_all(actions, service, &names)),
            Box::pin(check_actions(actions, service)),
            service.constitution()
        )?;
        let trusted_host = |action: &Action| contracts.iter().find_map(|contract| admitted_host(action, &contract.id));
        let is_covered = |action: &Action| match action.name.as_str() {
            "set_contract" => is_plain_contract(action),
            "set_member" => is_plain_admission(action),
            "assert_service_identity" => true,
            _ => trusted_host(action).is_some(),
        };
        // Custom rules can give an action any meaning.
        let has_known_rules = is_released_constitution(&crypto::sha256_hex(&constitution));
        Ok(Self {
            request: crate::request(actions, &names),
            digest: super::digest(&json!(actions)),
            trusted_hosts: actions.iter().filter_map(trusted_host).collect(),
            // The description does not say which text, terms and hosts belong to which of several contracts.
            is_complete: has_known_rules && contracts.len() <= 1 && actions.iter().all(is_covered),
            changes,
            contracts,
            findings,
        })
    }
}

impl ProposalChanges {
    /// Makes no request unless the actions admit a member or replace a contract.
    pub async fn read(actions: &[Action], service: &Service) -> client::Result<Self> {
        let replaces = |(_, contract): &(&str, &Value)| {
            contract.get("terms").is_some_and(|terms| terms.get(key::REPLACES).is_some())
        };
        let replacing: Vec<(&str, &Value)> = actions.iter().filter_map(proposed_contract).filter(replaces).collect();
        if replacing.is_empty() && !actions.iter().any(|action| action.name == "set_member") {
            return Ok(Self::default());
        }
        let members = service.members().await?;
        let names = Names::new(&members);
        let mut replacements = Vec::new();
        for (id, contract) in replacing {
            let purpose = StatedPurpose::read(service, id, field(contract, "data")).await?;
            replacements.extend(Replacement::fetch(service, field(contract, "terms"), purpose, &names).await?);
        }
        Ok(Self { newcomers: ProposalDescription::of_newcomers(actions, &members), replacements })
    }
}

impl ProposedContract {
    async fn read_all(actions: &[Action], service: &Service, names: &Names) -> client::Result<Vec<Self>> {
        let mut contracts = Vec::new();
        for (id, contract) in actions.iter().filter_map(proposed_contract) {
            let (text, purpose) = purpose::split(field(contract, "data"));
            let terms = field(contract, "terms");
            contracts.push(Self {
                id: id.to_owned(),
                text,
                purpose,
                terms: overview(&TermsDocument::read(terms).unwrap_or_default(), None, names),
                renewed_budgets: fetch_renewed_budgets(service, terms).await?,
            });
        }
        Ok(contracts)
    }
}

fn proposed_contract(action: &Action) -> Option<(&str, &Value)> {
    let args = action.args.as_ref().filter(|_| action.name == "set_contract")?;
    Some((args.text("contractId")?, args.get("contract")?))
}

fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    object.get(name).unwrap_or(&Value::Null)
}

fn has_only(object: &Value, allowed: &[&str]) -> bool {
    let fields = object.as_object();
    fields.is_some_and(|fields| fields.keys().all(|name| allowed.contains(&name.as_str())))
}

fn is_plain_contract(action: &Action) -> bool {
    let (Some(args), Some((_, contract))) = (&action.args, proposed_contract(action)) else {
        return false;
    };
    let terms = field(contract, "terms");
    has_only(args, &["contractId", "contract"])
        && has_only(contract, &CONTRACT_FIELDS)
        && sealed_commitment(field(contract, "data")).is_none()
        && (terms.is_null() || TermsDocument::read(terms).is_some())
}

fn is_plain_admission(action: &Action) -> bool {
    let is_plain =
        |args: &Value| has_only(args, &MEMBER_FIELDS) && has_only(field(args, "member_data"), &["identifier"]);
    action.args.as_ref().is_some_and(is_plain)
}

/// Returns the operator if the action does nothing but admit one trusted host to the contract.
fn admitted_host(action: &Action, contract: &str) -> Option<TrustedOperator> {
    let claims = action.args.as_ref()?.get("claims")?.as_object()?;
    let operator = TrustedOperator::listed_in(claims).into_iter().next()?;
    (PolicyChange::for_trusted_host(&operator).action(contract) == *action).then_some(operator)
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey};

    use super::*;

    #[test]
    fn anything_beyond_the_described_fields_makes_a_description_incomplete() {
        let contract = |contract: Value| Action::new("set_contract", json!({"contractId": "c", "contract": contract}));
        assert!(is_plain_contract(&contract(json!({"data": "text", "terms": {"parties": []}}))));
        assert!(!is_plain_contract(&contract(json!({"data": "text", "other": 1}))));
        assert!(!is_plain_contract(&contract(json!({"data": "text", "terms": "none"}))));

        let member = |data: Value| Action::new("set_member", json!({"cert": "", "member_data": data}));
        assert!(is_plain_admission(&member(json!({"identifier": "ada"}))));
        assert!(!is_plain_admission(&member(json!({"identifier": "ada", "isOperator": true}))));

        let key = SigningKey::generate(Curve::P256).unwrap();
        let mut policy = PolicyChange::for_trusted_host(&TrustedOperator::new(key.public(), "helio"));
        assert!(admitted_host(&policy.clone().action("c"), "c").is_some());
        assert!(admitted_host(&policy.clone().action("other"), "c").is_none());
        policy.claims.insert("x-ms-sevsnpvm-hostdata".into(), json!(["00"]));
        assert!(admitted_host(&policy.action("c"), "c").is_none());
    }
}
