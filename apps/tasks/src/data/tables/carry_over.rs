//! Carries a member's tables and approvals of analyses over to the contract that replaced their contract.
//!
//! Documents belong to one contract, so each owner signs copies under the new contract. Until then, no question can use
//! the owner's table there. The keys need no copy, because a contract inherits them, and so the files stay as they are.

use std::collections::{BTreeMap, BTreeSet};

use client::{Approver, ApproverKind, ClientError, ContractState, Service, UserBallot, UserDocument, UserDraft};
use protocol::{
    JsonFields as _,
    imported_tables::{DescribedInput, is_imported},
    jobs,
    terms::{Moment, Terms},
};
use serde_json::{Map, Value};

use super::{
    ballots::{CastBallots, Item},
    new_table::{NewTable, Progress, write_and_propose},
    published::{PublishedTable, TableVersion, find_document, read_terms, replaced_contracts, signing_members},
};
use crate::queries::{SqlSource, answers::QueryText};

/// What one member can still carry over to a contract.
#[derive(Debug, Clone, Default)]
pub struct CarryOver {
    contract: String,
    member: String,
    /// The contracts that `contract` has replaced, most recent first.
    replaced: Vec<String>,
    pub tables: Vec<CarriedTable>,
    pub analyses: Vec<CarriedQuery>,
    /// The documents that cannot be carried over, by ID, each with the reason.
    pub left_behind: Vec<(String, &'static str)>,
}

/// One of the member's tables.
#[derive(Debug, Clone)]
pub struct CarriedTable {
    pub name: String,
    /// The replaced contract in which the table was last published.
    pub from: String,
    /// Whether the new contract has no version of the table yet.
    pub is_new: bool,
    /// The versions that the new contract lacks, oldest first.
    pub versions: Vec<TableVersion>,
}

/// An analysis that the member approved under a replaced contract.
#[derive(Debug, Clone)]
pub struct CarriedQuery {
    /// The copy's ID without its contract. It is never the name of a table.
    pub name: String,
    /// ID of the document that was approved.
    pub from: String,
    /// ID of the copy.
    pub document: String,
    /// The copy's data. It pins each table's description, so that the analysis keeps its meaning even if an owner
    /// publishes something else under the table's name.
    pub data: Value,
    pub sql: Option<SqlSource>,
    /// Everyone who must approve the copy.
    pub approvers: Vec<Approver>,
    /// The contract under which the analysis was approved.
    from_contract: String,
    /// The copy, if another approver or an earlier attempt has already written it.
    existing: Option<UserDocument>,
}

/// The state from which a [`CarryOver`] is computed.
struct Source<'a> {
    service: &'a Service,
    /// The new contract's terms.
    terms: &'a Terms,
    /// The new contract's tables.
    tables: Vec<PublishedTable>,
    secrets: Vec<String>,
    inputs: Vec<DescribedInput>,
}

/// Ends the name of an analysis's copy if a table has the original's name.
const RENAMED: &str = "-analysis";
const NO_BUDGET: &str = "the new contract does not have its budget";
const IS_JOB: &str = "it is a job, which must be proposed and approved again under the new contract's terms";
const REJECTED: &str = "an approver has rejected it since, so it must be proposed anew";
const DECLINED: &str = "you have declined it";
const NAME_TAKEN: &str = "another document in the new contract has its name";

impl CarryOver {
    /// Determines what `member` can carry over to `contract`. `accepted` must include the accepted documents of that
    /// contract and of the contracts that it replaced.
    pub async fn read(
        service: &Service,
        contract: &str,
        member: &str,
        accepted: &[&UserDocument],
    ) -> client::Result<Self> {
        let terms = read_terms(service, contract).await?;
        let mut plan = Self::read_under(service, contract, &terms, contract, member, accepted).await?;
        if crate::status::caller(service) == Some(member) {
            plan.leave_declined(service, Some(contract))?;
        }
        Ok(plan)
    }

    /// Like [`Self::read`], for a contract that may only be proposed. `current` is the version that is in force.
    pub(crate) async fn read_under(
        service: &Service,
        contract: &str,
        terms: &Terms,
        current: &str,
        member: &str,
        accepted: &[&UserDocument],
    ) -> client::Result<Self> {
        let mut plan = Self { contract: contract.to_owned(), member: member.to_owned(), ..Self::default() };
        let Some(previous) = terms.replaces.as_ref().filter(|_| terms.has_party(member) != Some(false)) else {
            return Ok(plan);
        };
        let (secrets, inputs) = tokio::join!(service.secrets(current), service.described_inputs(current));
        let source = Source {
            service,
            tables: PublishedTable::all_in(contract, terms, accepted.iter().copied()),
            secrets: secrets?,
            inputs: crate::voting::check::unless_refused(inputs)?.unwrap_or_default(),
            terms,
        };
        // A name counts only in the most recent contract that has it, where it may have been withdrawn.
        let mut table_names = BTreeSet::new();
        let mut lineage = Vec::new();
        let mut earlier = replaced_contracts(service, previous).await?;
        earlier.insert(0, previous.clone());
        for replaced in &earlier {
            let terms = read_terms(service, replaced).await?;
            let tables = PublishedTable::all_in(replaced, &terms, accepted.iter().copied());
            for table in &tables {
                if table_names.insert(table.name.clone()) && table.owner == member {
                    plan.add_table(&source, replaced, table).await?;
                }
            }
            lineage.push((replaced, tables));
        }
        // If two analyses compete for a name, all approvers must choose the same one.
        let mut accepted = accepted.to_vec();
        accepted.sort_by(|first, second| first.id.cmp(&second.id));
        let mut analysis_names = BTreeSet::new();
        for (replaced, tables) in lineage {
            for document in accepted.iter().filter(|document| document.contract_id == *replaced) {
                if plan.leave_job(document, &accepted) {
                    continue;
                }
                let Some(data) = pinned_copy(&document.data, &tables) else {
                    continue;
                };
                let name = name_of_copy(&document.id, replaced, &table_names);
                let copy = format!("{contract}.{name}");
                let is_done = accepted.iter().any(|other| other.id == copy && other.data == data);
                if analysis_names.insert(name.clone()) && !is_done && signing_members(document).contains(&member) {
                    let analysis = CarriedQuery {
                        name,
                        from: document.id.clone(),
                        document: copy,
                        approvers: approvers_under(source.terms, document),
                        data,
                        sql: SqlSource::from_labels(document.labels.as_ref()),
                        from_contract: replaced.clone(),
                        existing: None,
                    };
                    plan.add_query(&source, analysis).await?;
                }
            }
        }
        // A contract that is only proposed has no ballots yet.
        let mut versions = Vec::from_iter((contract == current).then_some(contract));
        versions.extend(earlier.iter().map(String::as_str));
        plan.leave_rejected(service, &versions).await?;
        plan.replaced = earlier;
        Ok(plan)
    }

    /// Leaves behind each item that the caller has declined without signing the rejection, under a replaced contract that
    /// is more recent than the item's own, or under `current`.
    pub(crate) fn leave_declined(&mut self, service: &Service, current: Option<&str>) -> client::Result<()> {
        let stored = service.carry_choices()?;
        let is_declined = |items: &[Item<'_>], from: &str| -> client::Result<bool> {
            let replaced = self.replaced.iter().map(String::as_str).take_while(|contract| *contract != from);
            for (contract, item) in itertools::iproduct!(replaced.chain(current), items) {
                let prefix = service.carry_choice_prefix(contract, &item.first_document(contract))?;
                if stored.values().flatten().any(|(key, is_approved)| !is_approved && key.starts_with(&prefix)) {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        for table in std::mem::take(&mut self.tables) {
            match is_declined(&[Item::Table(&table.name)], &table.from)? {
                true => self.left_behind.push((super::document(&table.from, &table.name), DECLINED)),
                false => self.tables.push(table),
            }
        }
        for analysis in std::mem::take(&mut self.analyses) {
            let is_left = is_declined(&analysis.items(), &analysis.from_contract)?;
            match is_left {
                true => self.left_behind.push((analysis.from, DECLINED)),
                false => self.analyses.push(analysis),
            }
        }
        Ok(())
    }

    /// Leaves behind each item that was rejected under a later contract than its own (D222). `versions` lists the
    /// contracts, most recent first.
    async fn leave_rejected(&mut self, service: &Service, versions: &[&str]) -> client::Result<()> {
        let after = |from: &str| versions.iter().copied().take_while(|version| *version != from).collect::<Vec<_>>();
        let origins = self.tables.iter().map(|table| &table.from);
        let origins = origins.chain(self.analyses.iter().map(|analysis| &analysis.from_contract));
        let later = origins.map(|from| after(from)).max_by_key(Vec::len).unwrap_or_default();
        let ballots = CastBallots::read(service, &later).await?;
        let is_rejected = |from: &str, item: Item<'_>, approvers: &[&str]| {
            after(from).into_iter().any(|contract| ballots.is_rejected(contract, item, approvers))
        };
        let tables =
            self.tables.extract_if(.., |table| is_rejected(&table.from, Item::Table(&table.name), &[&self.member]));
        self.left_behind.extend(tables.map(|table| (super::document(&table.from, &table.name), REJECTED)));
        let analyses = self.analyses.extract_if(.., |analysis| {
            let approvers: Vec<&str> = analysis.approvers.iter().map(|approver| approver.id.as_str()).collect();
            analysis.items().into_iter().any(|item| is_rejected(&analysis.from_contract, item, &approvers))
        });
        self.left_behind.extend(analyses.map(|analysis| (analysis.from, REJECTED)));
        Ok(())
    }

    /// Reports a job that the member signed, until a job with its name is approved under the new contract. A job's
    /// approval covers one contract's reviewers and recipients, so it is never copied. Returns whether it is a job.
    fn leave_job(&mut self, job: &UserDocument, accepted: &[&UserDocument]) -> bool {
        let language = job.data.pointer("/analysis/language").and_then(Value::as_str);
        if !language.is_some_and(jobs::is_job_language) {
            return false;
        }
        let name = jobs::parse_document_id(&job.contract_id, &job.id).map(|(name, _)| name);
        let is_successor = |other: &&UserDocument| {
            let parsed = jobs::parse_document_id(&self.contract, &other.id);
            other.contract_id == self.contract && parsed.is_some_and(|(other, _)| Some(other) == name)
        };
        if signing_members(job).contains(&self.member.as_str()) && !accepted.iter().any(is_successor) {
            self.left_behind.push((job.id.clone(), IS_JOB));
        }
        true
    }

    async fn add_table(&mut self, source: &Source<'_>, from: &str, table: &PublishedTable) -> client::Result<()> {
        let present = source.tables.iter().find(|present| present.name == table.name);
        let is_taken = present.is_some_and(|present| present.owner != self.member);
        let present: Vec<&TableVersion> = present.into_iter().flat_map(PublishedTable::versions).collect();
        let is_copy = table.versions().zip(&present).all(|(old, new)| old.digest == new.digest);
        let versions: Vec<TableVersion> = table.versions().skip(present.len()).cloned().collect();
        // A table that its owner published anew supersedes the previous one.
        if !is_taken && (!is_copy || versions.is_empty()) {
            return Ok(());
        }
        let has_key = source.secrets.contains(&format!("{}_{}", self.member, table.name));
        let is_for_jobs = source.inputs.iter().any(|DescribedInput { input, .. }| {
            input.owner == self.member && input.data == table.name && is_imported(&input.format)
        });
        let obstacle = if !has_key || !table.is_allowed(source.service, from).await? {
            "you have withdrawn it"
        } else if is_for_jobs {
            // The description could include what that import has left out (D208).
            "you have since provided it for jobs"
        } else if source.terms.budget(&table.first.table.budget).is_none() {
            NO_BUDGET
        } else if is_taken || self.is_blocked(source.service, &table.name, &versions).await? {
            NAME_TAKEN
        } else {
            self.tables.push(CarriedTable {
                name: table.name.clone(),
                from: from.to_owned(),
                is_new: present.is_empty(),
                versions,
            });
            return Ok(());
        };
        self.left_behind.push((table.first.document.clone(), obstacle));
        Ok(())
    }

    /// Returns whether another document has the ID that the first of a table's missing versions needs.
    async fn is_blocked(&self, service: &Service, name: &str, missing: &[TableVersion]) -> client::Result<bool> {
        let Some(next) = missing.first() else {
            return Ok(false);
        };
        let copy = NewTable::copy_of(&self.contract, name, &self.member, next);
        Ok(matches!(copy.progress(service).await?, Progress::Taken(_)))
    }

    async fn add_query(&mut self, source: &Source<'_>, mut analysis: CarriedQuery) -> client::Result<()> {
        let service = source.service;
        analysis.existing = find_document(service, &analysis.document).await?;
        let is_other = |found: &UserDocument| {
            found.data != analysis.data
                || found.contract_id != self.contract
                || found.approvers.as_ref() != Some(&analysis.approvers)
        };
        let obstacle = if let Some(obstacle) = analysis.obstacle(source.terms) {
            obstacle
        } else if analysis.existing.as_ref().is_some_and(is_other) {
            NAME_TAKEN
        } else if !service.document_consent(&analysis.from_contract, &analysis.from).await?.disabled_by.is_empty() {
            "an approver has paused it"
        } else {
            if !analysis.has_vote_of(&self.member, service).await? {
                self.analyses.push(analysis);
            }
            return Ok(());
        };
        self.left_behind.push((analysis.from, obstacle));
        Ok(())
    }

    /// Returns whether there is nothing to sign.
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.analyses.is_empty()
    }

    /// Returns the names of the tables and analyses.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let tables = self.tables.iter().map(|table| table.name.as_str());
        tables.chain(self.analyses.iter().map(|analysis| analysis.name.as_str()))
    }

    /// Removes the tables and analyses that are not named in `names`.
    pub fn keep_only(&mut self, names: &[String]) {
        self.tables.retain(|table| names.contains(&table.name));
        self.analyses.retain(|analysis| names.contains(&analysis.name));
    }

    /// Signs the tables, and approves the analyses. After an error, read the plan again to continue.
    ///
    /// # Errors
    /// Fails if a request to the service fails, or with 409 `TableNameTaken`.
    pub async fn sign(&self, service: &Service) -> client::Result<()> {
        self.decide(service, UserBallot::Accepted).await
    }

    /// Proposes the copies, and votes on each. A rejection tells the other parties not to wait for them.
    ///
    /// # Errors
    /// See [`Self::sign`].
    pub async fn decide(&self, service: &Service, ballot: UserBallot) -> client::Result<()> {
        for table in &self.tables {
            for version in &table.versions {
                let copy = NewTable::copy_of(&self.contract, &table.name, &self.member, version);
                let progress = copy.progress(service).await?;
                if let Progress::Taken(why) = progress {
                    return Err(ClientError::Refused {
                        status: 409,
                        code: "TableNameTaken".into(),
                        message: format!("The table {} cannot be carried over. {why}", table.name),
                    });
                }
                match copy.propose(progress, service).await? {
                    Some(proposal) if ballot == UserBallot::Rejected => {
                        service.decide_user_proposal(&proposal, ballot).await?;
                        break;
                    }
                    Some(proposal) => drop(copy.accept(&proposal, service).await?),
                    None => {}
                }
            }
        }
        for analysis in &self.analyses {
            let proposal = match &analysis.existing {
                Some(found) if found.state == ContractState::Proposed => found.proposal_id.clone(),
                draft => {
                    let draft = UserDraft {
                        contract: &self.contract,
                        data: analysis.data.clone(),
                        labels: SqlSource::to_labels(analysis.sql.as_ref()),
                        approvers: Some(analysis.approvers.clone()),
                        version: draft.as_ref().map(|draft| draft.version.as_str()),
                    };
                    write_and_propose(&analysis.document, &draft, service).await?
                }
            };
            service.decide_user_proposal(&proposal, ballot).await?;
        }
        Ok(())
    }
}

impl CarriedQuery {
    /// Returns the names that its copies can have had. Any party can change the name by publishing a table.
    pub(crate) fn items(&self) -> [Item<'_>; 2] {
        [self.name.as_str(), self.name.strip_suffix(RENAMED).unwrap_or(&self.name)].map(Item::Query)
    }

    /// Returns the reason, if any, why the analysis could never run under these terms.
    fn obstacle(&self, terms: &Terms) -> Option<&'static str> {
        let analysis = self.data.get("analysis")?;
        let members = self.approvers.iter().filter(|approver| approver.kind == ApproverKind::Member);
        let askers = analysis.list("askers").iter().filter_map(Value::as_str);
        let mut involved = members.map(|member| member.id.as_str()).chain(askers);
        let until = analysis.text("until").and_then(|until| Moment::try_from(until.to_owned()).ok());
        if matches!(analysis.text("language"), Some("people_1" | "people_2")) {
            Some("its language is no longer supported, so it must be proposed anew in SQL")
        } else if budget_names(&self.data).any(|name| terms.budget(name).is_none()) {
            Some(NO_BUDGET)
        } else if involved.any(|id| terms.has_party(id) == Some(false)) {
            Some("one of its approvers or askers is not a party to the new contract")
        } else {
            until.filter(|until| until.0 <= client::now()).map(|_| "it has expired")
        }
    }

    async fn has_vote_of(&self, member: &str, service: &Service) -> client::Result<bool> {
        Ok(match &self.existing {
            Some(found) if found.state == ContractState::Proposed => {
                let ballots = service.user_proposal(&found.proposal_id).await?.ballots;
                ballots.iter().any(|ballot| ballot.approver_id == member)
            }
            found => found.as_ref().is_some_and(|found| found.state == ContractState::Accepted),
        })
    }
}

/// Returns the name under which the analysis `id` of the contract `replaced` is copied. The copy must not take the ID
/// of one of the `tables`, and selecting it by name must not select that table.
fn name_of_copy(id: &str, replaced: &str, tables: &BTreeSet<String>) -> String {
    let name = id.strip_prefix(&format!("{replaced}.")).unwrap_or(id);
    let stem = name.split_once('.').map_or(name, |(stem, _)| stem);
    if tables.contains(stem) { format!("{name}{RENAMED}") } else { name.to_owned() }
}

fn budget_names(data: &Value) -> impl Iterator<Item = &String> {
    let amounts = data.pointer("/analysis/amounts").and_then(Value::as_object);
    amounts.into_iter().flat_map(Map::keys)
}

/// Returns the approvers of an analysis, followed by any further owners that its budgets have under `terms`.
fn approvers_under(terms: &Terms, analysis: &UserDocument) -> Vec<Approver> {
    let mut approvers = analysis.approvers.clone().unwrap_or_default();
    let budgets = budget_names(&analysis.data).filter_map(|name| terms.budget(name));
    for id in budgets.filter_map(|budget| budget.owners.as_ref().or(terms.parties.as_ref())).flatten() {
        let owner = Approver { id: id.clone(), kind: ApproverKind::Member };
        if !approvers.contains(&owner) {
            approvers.push(owner);
        }
    }
    approvers
}

/// Returns an analysis's data with a pin for each table that it reads, or `None` if the data is not an analysis.
fn pinned_copy(data: &Value, tables: &[PublishedTable]) -> Option<Value> {
    let mut copy = data.as_object().filter(|fields| fields.len() == 1)?.clone();
    let analysis = copy.get_mut("analysis")?.as_object_mut()?;
    let names = QueryText::from_document(data).map(QueryText::possible_tables);
    let names = names.unwrap_or_default();
    let read = tables.iter().filter(|table| names.contains(table.name.as_str()));
    let mut pins: BTreeMap<String, Value> =
        read.map(|table| (table.name.clone(), table.first.digest.as_str().into())).collect();
    pins.extend(analysis.get("tables").and_then(Value::as_object).cloned().unwrap_or_default());
    if !pins.is_empty() {
        analysis.insert("tables".into(), Map::from_iter(pins).into());
    }
    Some(copy.into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::data::tables::published::tests::{accepted, ages_up_to};

    #[test]
    fn copy_pins_the_versions_that_the_analysis_has_used() {
        let documents = [
            accepted("study.patients", &["ada"], &ages_up_to(100)),
            accepted("study.patients.v2", &["ada"], &ages_up_to(120)),
            accepted("study.unread", &["ada"], &ages_up_to(9)),
        ];
        let tables = PublishedTable::all_in("study", &Terms::default(), &documents);
        let mut data = json!({"analysis": {"language": "people_1", "text": "people in patients"}});
        let pins = |data: &Value| pinned_copy(data, &tables).unwrap()["analysis"]["tables"].clone();
        assert_eq!(pins(&data), json!({"patients": tables[0].first.digest}));
        data["analysis"]["tables"] = json!({"patients": tables[0].newest().digest});
        assert_eq!(pins(&data), data["analysis"]["tables"]);
        assert_eq!(pinned_copy(&ages_up_to(9), &tables), None);
    }

    #[test]
    fn signed_job_is_left_behind_until_it_is_approved_again() {
        let analysis =
            |language: &str| accepted("study.train.job-2", &["ada"], &json!({"analysis": {"language": language}}));
        let is_left = |language| CarryOver::default().leave_job(&analysis(language), &[]);
        assert!(jobs::LANGUAGES.into_iter().all(is_left) && !is_left("people_1"));
        let job = analysis(jobs::SPARK_LANGUAGE);
        let successor =
            UserDocument { contract_id: "next".into(), ..accepted("next.train.job-1", &["ada"], &json!({})) };
        let left_behind = |member: &str, documents: &[&UserDocument]| {
            let mut plan = CarryOver { contract: "next".into(), member: member.into(), ..CarryOver::default() };
            plan.leave_job(&job, documents);
            plan.left_behind
        };
        assert_eq!(left_behind("ada", &[&job]), [(job.id.clone(), IS_JOB)]);
        assert_eq!(left_behind("birch", &[&job]), []);
        assert_eq!(left_behind("ada", &[&job, &successor]), []);
    }

    #[test]
    fn new_owner_of_a_budget_becomes_an_approver() {
        let data = json!({"analysis": {"amounts": {"privacy": 20}}});
        let terms = json!({"parties": ["ada", "birch", "cedar"], "budgets": [{"name": "privacy", "most": 1000}]});
        let approvers = approvers_under(&Terms::from_json_lossy(&terms), &accepted("a", &["birch", "ada"], &data));
        let ids: Vec<&str> = approvers.iter().map(|approver| approver.id.as_str()).collect();
        assert_eq!(ids, ["birch", "ada", "cedar"]);
    }
}
