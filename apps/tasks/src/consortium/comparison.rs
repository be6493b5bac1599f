//! Compares `consortium.yaml` with a service, and finds out who must approve each change.

use std::path::Path;

use client::{Deciders, Service};

use super::{agreed, text};
use crate::{
    consortium::{Consortium, Drift, Plan, PlannedEntry, Step},
    error::{Result, argument, did_you_mean},
    members::directory::MemberDirectory,
    reporter::Reporter,
};

/// The result of comparing `consortium.yaml` with a service.
pub struct Comparison {
    pub wanted: Consortium,
    pub plan: Plan,
    /// The differences between the file and what `cgs export` would write.
    pub drift: Vec<Drift>,
    /// The members, under the names that `consortium.yaml` gives them.
    pub people: MemberDirectory,
    /// The approvers of each entry of the plan, in the same order.
    approvers: Vec<Approvers>,
}

/// The members who must approve a plan entry.
struct Approvers {
    deciders: Deciders,
    ids: Vec<String>,
}

impl Comparison {
    /// Compares the file in `directory` with the service. `again` lists the entries to propose although members have
    /// rejected or undone them.
    pub async fn read(directory: &Path, again: &[String], service: &Service, reporter: &Reporter) -> Result<Self> {
        let members = MemberDirectory::new(service.members().await?);
        let wanted = text::read(directory, &members, reporter)?;
        let people = text::with_names(&members, &wanted.members)?;
        let (plan, present) = Plan::read(&wanted, again, service).await?;
        for name in again {
            let names = || plan.entries.iter().map(|entry| entry.name.as_str());
            if !names().any(|known| known == name) {
                let meant = did_you_mean(name, names());
                return Err(argument!("--again {name}: consortium.yaml has no such entry{meant}"));
            }
        }
        let mut approvers = Vec::new();
        for entry in &plan.entries {
            let deciders = service.deciders(&entry.actions).await?;
            let voters = members.iter().filter(|member| member.decides());
            let ids = deciders.among(voters.map(|member| member.id.as_str()));
            approvers.push(Approvers { deciders, ids: ids.into_iter().collect() });
        }
        Ok(Self { drift: agreed::drift(&wanted, &present, service).await?, wanted, plan, people, approvers })
    }

    /// Returns all entries of the plan, each with the IDs of the members who must approve it.
    pub fn entries(&self) -> impl Iterator<Item = (&PlannedEntry, &[String])> {
        let ids = self.approvers.iter().map(|approvers| approvers.ids.as_slice());
        self.plan.entries.iter().zip(ids)
    }

    /// Returns whether the file and the service contain the same decisions.
    pub fn matches_service(&self) -> bool {
        self.drift.is_empty() && !self.plan.differs()
    }

    /// Returns the entries that differ from the service, each with whether `member` can take its next step.
    pub fn open_entries(&self, member: &str) -> impl Iterator<Item = (&PlannedEntry, bool)> {
        let all = self.plan.entries.iter().zip(&self.approvers);
        let open = all.filter(|(entry, _)| entry.step != Step::Nothing);
        open.map(move |(entry, approvers)| (entry, approvers.deciders.includes(member) && !entry.needs_other_proposer))
    }
}
