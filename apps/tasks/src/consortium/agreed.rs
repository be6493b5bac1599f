//! Describes what the members have agreed on as a [`Consortium`]. This is the only input of `cgs export`, and
//! `cgs plan --check` compares the file with it, so the two commands always cover the same decisions.

use client::{ContractState, Service};
use serde_json::json;
use text_diff::one_line;

use crate::{
    Seal,
    consortium::{
        self, Consortium, CurrentContract, CurrentState, Drift, ScheduledPolicy, WantedContract, WantedDocument,
        WantedIssuer, WantedMember,
    },
    error::Result,
    members::{directory::MemberDirectory, key_set},
    policies::change::{Operation, PolicyChange},
};

/// The decisions that belong in `consortium.yaml`.
#[derive(Debug)]
pub struct Agreements {
    pub consortium: Consortium,
    /// Descriptions of the items that the file cannot hold.
    pub left_out: Vec<String>,
}

impl Agreements {
    /// Collects the decisions from a service's state.
    ///
    /// A recovery threshold that was never voted on is omitted. It rises automatically as members join, and applying
    /// the file would propose lowering it again.
    pub fn new(present: &CurrentState, is_threshold_voted: bool) -> Result<Self> {
        let people = MemberDirectory::new(present.members.clone());
        let members = people.iter().map(|member| WantedMember {
            name: people.name(&member.id).to_owned(),
            id: member.id.clone(),
            admission: None,
        });
        let mut consortium = Consortium {
            members: members.collect(),
            recovery_threshold: is_threshold_voted.then_some(present.recovery_threshold),
            ..Consortium::default()
        };
        let mut left_out = Vec::new();
        for url in present.issuers.issuers.keys() {
            match issuer(url, present)? {
                Some(issuer) => consortium.issuers.push(issuer),
                None => left_out.push(format!("the issuer {}, which has no keys", one_line(url))),
            }
        }
        for (id, known) in &present.contracts {
            if !known.is_accepted() {
                left_out.push(format!("the contract {id} ({})", known.text.state));
            } else if known.text.seal != Seal::None {
                left_out.push(format!("the contract {id} (sealed)"));
            } else {
                consortium.contracts.push(contract(id, known));
            }
        }
        for (id, document) in &present.documents {
            if document.state == ContractState::Accepted {
                consortium.documents.push(WantedDocument {
                    id: id.clone(),
                    contract: document.contract.clone().unwrap_or_default(),
                    data: document.data.clone(),
                });
            } else {
                left_out.push(format!("the document {id} ({})", document.state));
            }
        }
        Ok(Self { consortium, left_out })
    }
}

/// Returns the differences between the consortium file `wanted` and the file that `cgs export` would write.
///
/// The file can add two things that do not contradict the service: the current value of a recovery threshold that was
/// never voted on, and names for members that have none.
pub async fn drift(wanted: &Consortium, present: &CurrentState, service: &Service) -> Result<Vec<Drift>> {
    let has_threshold = wanted.recovery_threshold.is_some() || CurrentState::is_threshold_voted(service).await?;
    let mut agreed = Agreements::new(present, has_threshold)?.consortium;
    for member in &mut agreed.members {
        let is_unnamed = present.member(&member.id).is_some_and(|known| known.name().is_none());
        if is_unnamed && let Some(listed) = wanted.members.iter().find(|listed| listed.id == member.id) {
            member.name.clone_from(&listed.name);
        }
    }
    Ok(consortium::drift(&agreed, wanted))
}

/// Returns a token issuer's settings, or `None` if the issuer has no keys and does not fetch any.
fn issuer(url: &str, present: &CurrentState) -> Result<Option<WantedIssuer>> {
    let known = &present.issuers;
    let settings = known.issuers.get(url);
    let auto_refresh = settings.is_some_and(|settings| settings.auto_refresh);
    let keys = (!auto_refresh).then(|| key_set::from_service(known, url)).transpose()?;
    if keys.as_ref().is_some_and(|keys| keys.pointer("/keys/0").is_none()) {
        return Ok(None);
    }
    let bundle = settings.and_then(|settings| settings.ca_cert_bundle_name.as_ref());
    Ok(Some(WantedIssuer {
        url: url.to_owned(),
        bundle: bundle.and_then(|name| Some((name.clone(), known.ca_cert_bundles.get(name)?.clone()))),
        auto_refresh,
        keys,
        audiences: Some(present.audiences.get(url).cloned().unwrap_or_default()),
    }))
}

fn contract(id: &str, known: &CurrentContract) -> WantedContract {
    let in_force = known.status.as_ref().and_then(|status| status.terms.as_ref());
    let terms = in_force.map(|terms| json!(terms)).or_else(|| known.text.terms.clone());
    let policy = PolicyChange {
        operation: Operation::Add,
        kind: attestation::EvidenceKind::of_unnamed().name.to_owned(),
        claims: known.policy.clone(),
    };
    WantedContract {
        id: id.to_owned(),
        data: known.text.data.clone(),
        purpose: known.text.purpose,
        terms: terms.filter(|terms| *terms != json!({})),
        allows_unreviewed: false,
        policy: policy.by_kind(),
        next_policy: known
            .next_policy
            .as_ref()
            .map(|next| ScheduledPolicy { from: next.from.clone(), claims: next.claims.clone() }),
        options: known.options.iter().cloned().collect(),
    }
}
