//! The tables, queries and jobs that an owner carries over by approving a replacement (D189).
//!
//! The copies can be signed only once the replacement is accepted. The profile therefore stores the owner's choice for
//! each item under the item's digest, and the offer is computed again before anything is signed. Any ballot of the owner
//! on an item ends the choice (D221).

use std::collections::BTreeMap;

use client::{Action, ProposalState, Service, UserBallot, UserDocument};
use protocol::terms::Terms;
use serde_json::{Value, json};

use super::{DocumentBallot, digest, text::draft_in};
use crate::{
    TextKind,
    agreement::terms::{comparison::readers, in_force},
    data::tables::{
        CarryOver, accepted_documents,
        ballots::{CastBallots, Item},
    },
    if_found,
    jobs::{CarriedJob, NewJob},
    status::caller,
    voting::check::unless_refused,
};

/// What every front end says about an offer.
pub const CARRY_OVER_NOTE: &str = "You signed these items before. Each gets its own signature once the replacement is \
    accepted, unless it has been paused, withdrawn or changed by then.";

/// What the caller can carry over to the replacement in one proposal.
#[derive(Debug, Clone)]
pub struct CarryOffer {
    pub proposal: String,
    /// The replacement's ID.
    pub contract: String,
    /// The tables come first, because queries depend on them.
    pub items: Vec<OfferedItem>,
}

/// A table, a query or a job that the caller has signed under a replaced contract.
#[derive(Debug, Clone)]
pub struct OfferedItem {
    /// A phrase such as `the table claims`. It can contain names that members chose.
    pub label: String,
    /// ID of the document that the caller has signed.
    pub original: String,
    /// The key of the caller's choice, which identifies the item, its content, the replacement and its readers.
    pub digest: String,
    /// A declined item is rejected, so that the other parties do not wait for it.
    pub is_approved: bool,
    copy: ItemCopy,
}

#[derive(Debug, Clone)]
enum ItemCopy {
    /// A plan with only one table or query.
    Document(CarryOver),
    Job(Box<NewJob>),
}

impl CarryOffer {
    /// Reads the offer of an open or accepted proposal. Returns `None` if the caller has nothing to carry over.
    pub async fn read(proposal: &str, actions: &[Action], service: &Service) -> client::Result<Option<Self>> {
        let found = actions.iter().filter_map(draft_in).find(|(kind, ..)| *kind == TextKind::Contract);
        let Some((_, contract, draft)) = found else {
            return Ok(None);
        };
        let proposed = draft.get("terms").map(Terms::from_json_lossy).unwrap_or_default();
        // A newcomer may not be allowed to read the replaced contract, and must still be able to vote.
        let items = unless_refused(Box::pin(read_items(contract, proposed, service)).await)?;
        let items = items.filter(|items| !items.is_empty());
        Ok(items.map(|items| Self { proposal: proposal.to_owned(), contract: contract.to_owned(), items }))
    }

    /// Returns whether each item is approved, by its digest.
    pub fn choices(&self) -> BTreeMap<String, bool> {
        self.items.iter().map(|item| (item.digest.clone(), item.is_approved)).collect()
    }

    /// Stores the [choices](Self::choices) of a member that has voted for the proposal.
    pub fn keep(proposal: &str, chosen: BTreeMap<String, bool>, service: &Service) -> client::Result<()> {
        service.update_carry_choices(|choices| drop(choices.insert(proposal.to_owned(), chosen)))
    }

    /// Returns the chosen items of the accepted proposals, and removes the choices that can no longer be signed.
    pub async fn due(service: &Service) -> client::Result<Vec<Self>> {
        let mut due = Vec::new();
        for (id, chosen) in service.carry_choices()? {
            let offer = match if_found(service.proposal(&id).await)? {
                Some(proposal) if proposal.is_open() => continue,
                Some(proposal) if proposal.state == ProposalState::Accepted => {
                    Self::read(&id, &service.proposal_actions(&id).await?, service).await?
                }
                _ => {
                    Self::keep(&id, BTreeMap::new(), service)?;
                    continue;
                }
            };
            match offer.and_then(|offer| offer.restrict_to(&chosen)) {
                Some(offer) => due.push(offer),
                None => Self::drop_approvals(&id, service)?,
            }
        }
        Ok(due)
    }

    /// Signs and returns whatever is [due](Self::due), for every proposal or `only` for one. It is safe to retry after
    /// an error.
    pub async fn sign_due(only: Option<&str>, service: &Service) -> client::Result<Vec<Self>> {
        let mut due = Self::due(service).await?;
        due.retain(|offer| only.is_none_or(|only| only == offer.proposal));
        for offer in &due {
            for item in &offer.items {
                Box::pin(item.sign(service)).await?;
            }
            Self::drop_approvals(&offer.proposal, service)?;
        }
        Ok(due)
    }

    /// A decline stays until a ballot spends it, because another party can take an item out of the offer for a while.
    fn drop_approvals(proposal: &str, service: &Service) -> client::Result<()> {
        service.update_carry_choices(|choices| {
            if let Some(chosen) = choices.get_mut(proposal) {
                chosen.retain(|_, is_approved| !*is_approved);
            }
        })
    }

    /// Keeps only the items that were shown exactly as they are now.
    fn restrict_to(mut self, chosen: &BTreeMap<String, bool>) -> Option<Self> {
        self.items.retain_mut(|item| {
            item.is_approved = chosen.get(&item.digest) == Some(&true);
            chosen.contains_key(&item.digest)
        });
        (!self.items.is_empty()).then_some(self)
    }
}

impl OfferedItem {
    async fn sign(&self, service: &Service) -> client::Result<()> {
        let ballot = if self.is_approved { UserBallot::Accepted } else { UserBallot::Rejected };
        match &self.copy {
            ItemCopy::Document(plan) => plan.decide(service, ballot).await,
            ItemCopy::Job(job) => {
                let version = job.propose(service).await?.version;
                DocumentBallot::on_job(&version, ballot, None).sign(service).await.map(drop)
            }
        }
    }
}

async fn read_items(contract: &str, proposed: Terms, service: &Service) -> client::Result<Vec<OfferedItem>> {
    let (Some(me), Some(replaced)) = (caller(service), proposed.replaces.clone()) else {
        return Ok(Vec::new());
    };
    let (terms, current) = match if_found(service.contract_terms(contract).await)? {
        Some(status) if status.replaced_by.is_some() => return Ok(Vec::new()),
        Some(status) => (in_force(&status), contract),
        None => (proposed, replaced.as_str()),
    };
    let (consent, accepted, jobs) = tokio::try_join!(
        service.contract_consent(current),
        accepted_documents(service),
        Box::pin(CarriedJob::read_under(service, contract, &terms, current))
    )?;
    if consent.disabled_by.iter().any(|id| id == me) {
        return Ok(Vec::new());
    }
    let accepted: Vec<&UserDocument> = accepted.iter().collect();
    // A contract that is only proposed has no ballots yet.
    let decided = (contract == current).then_some(contract);
    let (mut plan, ballots) = tokio::try_join!(
        Box::pin(CarryOver::read_under(service, contract, &terms, current, me, &accepted)),
        CastBallots::read(service, decided.as_slice())
    )?;
    // An item that was declined for this contract stays in the offer, so that its rejection gets signed.
    plan.leave_declined(service, None)?;

    let mut items = Vec::new();
    let mut add =
        |item: Item<'_>, label: String, original: &str, content: Value, copy: ItemCopy| -> client::Result<()> {
            if !ballots.has_voted(contract, item, me) {
                let prefix = service.carry_choice_prefix(contract, &item.first_document(contract))?;
                let digest = prefix + &digest(&json!([contract, readers(&terms), original, content]));
                items.push(OfferedItem { label, original: original.to_owned(), digest, is_approved: true, copy });
            }
            Ok(())
        };
    let only = |name: &String| {
        let mut one = plan.clone();
        one.keep_only(std::slice::from_ref(name));
        ItemCopy::Document(one)
    };
    for table in &plan.tables {
        let content = table.versions.iter().map(|version| version.data.clone()).collect();
        let newest = table.versions.last().map_or("", |version| version.document.as_str());
        add(Item::Table(&table.name), format!("the table {}", table.name), newest, content, only(&table.name))?;
    }
    for query in &plan.analyses {
        let content = json!([query.document, query.data, query.approvers]);
        add(Item::Query(&query.name), format!("the query {}", query.name), &query.from, content, only(&query.name))?;
    }
    for CarriedJob { job, original, existing, .. } in jobs {
        // Another party can have proposed anything under the job's name.
        let is_open = existing.is_none_or(|version| version.definition == job.definition && version.awaits(me));
        if is_open && original.is_signed_by(me) {
            let left = job.definition.job.runs;
            let runs = original.definition.job.runs;
            let label = format!("the job {}, with {left} of {runs} runs left", job.name);
            // The digest is the original's, so that the job can keep running while the vote is open.
            let copy = ItemCopy::Job(Box::new(job));
            add(Item::Job(&original.name), label, &original.document.id, original.digest.into(), copy)?;
        }
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d189_only_items_that_were_shown_are_signed() {
        let item = |digest: &str| OfferedItem {
            label: String::new(),
            original: String::new(),
            digest: digest.into(),
            is_approved: true,
            copy: ItemCopy::Document(CarryOver::default()),
        };
        let items = ["approved", "declined", "new"].map(item).into();
        let offer = CarryOffer { proposal: "p".into(), contract: "study-2".into(), items };
        let mut chosen = BTreeMap::from([("withdrawn".to_owned(), true)]);
        assert!(offer.clone().restrict_to(&chosen).is_none());
        let shown = BTreeMap::from([("approved".to_owned(), true), ("declined".to_owned(), false)]);
        chosen.extend(shown.clone());
        assert_eq!(offer.restrict_to(&chosen).unwrap().choices(), shown);
    }
}
