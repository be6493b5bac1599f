//! Guides one person through a local simulation (`cgs dev`), in which that person acts for every party.

use agent::Agent;
use client::{InboxItem, InboxKind, Service};
use futures_util::future::join_all;
use tasks::queries::SampleQuery;

use crate::{
    queries::{ask_url, query_run_url},
    text::segment,
};

/// The local simulation that a web UI belongs to. Only `cgs dev` supplies one: nothing that a service reports can make
/// the web UI treat it as a simulation.
#[derive(Debug, Clone)]
pub struct Simulation {
    /// All parties, including the one that this web UI acts for.
    pub parties: Vec<SimulatedParty>,
    /// The analysis that is ready to be asked. Without one, pages do not say who acts next.
    pub sample: Option<SampleQuery>,
}

#[derive(Debug, Clone)]
pub struct SimulatedParty {
    pub name: String,
    /// The origin of the party's web UI, such as `http://127.0.0.1:8290`.
    pub origin: String,
    pub agent: Agent,
}

/// Returns the path of the page on which the analysis can be asked.
pub fn sample_path(sample: &SampleQuery) -> String {
    ask_url(&sample.contract, &sample.document)
}

/// The banner above each page, which says who acts next.
#[derive(Debug, Clone)]
pub(crate) struct Guidance {
    /// What happens next, as a sentence.
    pub(crate) next: Option<String>,
    /// Links to the next step and to the other parties' pages, each with its text.
    pub(crate) links: Vec<(String, String)>,
}

/// Something that one party can do now.
struct Step<'a> {
    party: &'a SimulatedParty,
    sentence: String,
    path: String,
}

impl Simulation {
    /// Returns the banner for the page at `path`, as seen by the party `me`.
    pub(crate) async fn guidance(&self, me: &str, path: &str, service: &Service) -> Option<Guidance> {
        let sample = self.sample.as_ref()?;
        let contract = path.strip_prefix("/ui/contracts/").and_then(|rest| rest.split('/').next());
        let mut step = self.pending_step(me, path, contract).await;
        if step.is_none() && contract.is_none_or(|contract| contract == sample.contract) {
            step = self.sample_step(sample, service).await;
        }
        let mut links = Vec::new();
        if let Some(step) = step.as_ref().filter(|step| step.party.name != me || step.path != path) {
            let text = format!("Continue as {}", step.party.name);
            links.push((text, format!("{}{}", step.party.origin, step.path)));
        }
        let is_linked = |name: &str| name == me || step.as_ref().is_some_and(|step| step.party.name == name);
        let same_place = contract.map_or_else(|| "/ui".to_owned(), |contract| format!("/ui/contracts/{contract}"));
        for party in self.parties.iter().filter(|party| !is_linked(&party.name)) {
            links.push((format!("Switch to {}", party.name), format!("{}{same_place}", party.origin)));
        }
        Some(Guidance { next: step.map(|step| step.sentence), links })
    }

    /// Finds the most urgent item in any party's inbox, within `contract` if the page is about one. Among equals,
    /// it prefers the items of `me`, and then the item at `path`.
    async fn pending_step(&self, me: &str, path: &str, contract: Option<&str>) -> Option<Step<'_>> {
        let reviewer = self.sample.as_ref().map(|sample| &sample.reviewer);
        let inboxes = join_all(self.parties.iter().map(inbox)).await;
        let items = self.parties.iter().zip(&inboxes);
        let items = items.flat_map(|(party, items)| items.iter().map(move |item| (party, item)));
        let is_relevant = |item: &InboxItem| {
            let about = item.contract.as_deref().map(segment);
            !item.awaits_others() && contract.is_none_or(|contract| about.as_deref() == Some(contract))
        };
        let steps = items.filter(|(_, item)| is_relevant(item)).filter_map(|(party, item)| {
            let (urgency, action) = match item.kind {
                InboxKind::Review => (0, "reviews an answer"),
                InboxKind::UserDocument => (1, "decides on an analysis or document"),
                InboxKind::Proposal => (2, "votes on a proposal"),
                // The reviewer has already read the answer before releasing it.
                InboxKind::Result if Some(&party.name) != reviewer => (3, "reads a released answer"),
                _ => return None,
            };
            let step = Step { party, sentence: format!("{} {action}.", party.name), path: agent::item_page(item) };
            Some(((urgency, party.name != me, step.path != path), step))
        });
        steps.min_by_key(|(order, _)| *order).map(|(_, step)| step)
    }

    /// Returns the next step of the sample while no party has anything to decide.
    async fn sample_step(&self, sample: &SampleQuery, service: &Service) -> Option<Step<'_>> {
        let SampleQuery { asker, reviewer, .. } = sample;
        let newest = service.newest_runs(&sample.contract, 1, None).await.ok()?;
        let (name, sentence, path) = match newest.items.first() {
            Some(question) if question.is_open() => (
                reviewer,
                format!("the clean room computes the answer, and then {reviewer} reviews it."),
                query_run_url(&sample.contract, &question.id),
            ),
            Some(_) => return None,
            None => (
                asker,
                format!("{asker} runs the sample query, and then {reviewer} reviews the answer."),
                sample_path(sample),
            ),
        };
        let party = self.parties.iter().find(|party| party.name == *name)?;
        Some(Step { party, sentence, path })
    }
}

/// Returns a party's inbox, or nothing if it cannot be read, so that the page still loads.
async fn inbox(party: &SimulatedParty) -> Vec<InboxItem> {
    let Ok(session) = party.agent.session(None).await else {
        return Vec::new();
    };
    session.service().recent_inbox().await.unwrap_or_default().items
}
