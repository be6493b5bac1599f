//! A member's news feed: events that are worth knowing about but need no signature. Items that need a signature go to
//! the inbox.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::Future,
};

use connection::concurrent::join_all;
use protocol::JsonFields;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::{
    Action, Change, ChangeKind, ClientError, ContractState, Names, ProposalState, Result, Service, TxId, now,
    summarize_actions,
};

const DAY_SECONDS: i64 = 86_400;

/// Maximum age of a news item, in seconds.
const MAX_AGE: i64 = 14 * DAY_SECONDS;

/// The parties are notified this many days before a contract expires.
const EXPIRY_NOTICE_DAYS: [i64; 3] = [1, 7, 30];

/// Maximum number of changes of each kind to read, newest first.
const MAX_CHANGES: usize = 50;

/// Maximum number of contracts to monitor for expiry.
const MAX_CONTRACTS: usize = 5000;

/// Seconds for which the news feed is served from the cache, since several browsers may be showing the same inbox.
const FEED_CACHE_SECONDS: i64 = 2;

/// Cache lifetime, in seconds, for drafts and for contracts that expire soon.
const SHORT_CACHE_SECONDS: i64 = 60;

/// Cache lifetime, in seconds, for contracts that do not expire soon.
const LONG_CACHE_SECONDS: i64 = 3600;

/// An item in a member's news feed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct News {
    /// The kind of news item.
    pub kind: NewsKind,
    /// ID of the contract concerned, or `None` for a decision that does not concern a contract.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contract: Option<String>,
    /// ID of the contract document that was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub document: Option<String>,
    /// ID of the proposal that was decided.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proposal: Option<String>,
    /// Final state of the decided proposal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<ProposalState>,
    /// A short summary of the proposal's actions. It can contain text written by other members, so escape it before
    /// showing it in a terminal or web page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// ID of the member or user that caused the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// Display name of the member identified by `by`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by_name: Option<String>,
    /// Unix time of the event in seconds, according to the node's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<i64>,
    /// Unix time, in seconds, at which the contract expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ends: Option<i64>,
    /// Identifies the underlying event, so that a member is not notified of it twice. This is the transaction ID or,
    /// for an expiring contract, the expiry time and the number of days' notice.
    pub event: String,
}

/// The kind of a [`News`] item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum NewsKind {
    /// Another member wrote a draft contract to which the caller would be a party.
    Draft,
    /// Another member wrote a document for a draft or contract to which the caller is a party.
    Document,
    /// Another member commented on a draft contract to which the caller would be a party.
    Comment,
    /// One of the caller's contracts expires soon.
    Ending,
    /// One of the caller's contracts was accepted.
    Accepted,
    /// One of the caller's proposals was decided. Accepted contracts are reported as `Accepted` instead.
    Decision,
}

impl News {
    fn new(kind: NewsKind, event: String) -> Self {
        Self {
            kind,
            contract: None,
            document: None,
            proposal: None,
            state: None,
            summary: None,
            by: None,
            by_name: None,
            time: None,
            ends: None,
            event,
        }
    }

    fn from_change(kind: NewsKind, change: &Change, names: &Names) -> Self {
        Self {
            by: change.by.clone(),
            by_name: change.by.as_deref().map(|by| names.of(by).to_owned()),
            time: change.time,
            ..Self::new(kind, change.transaction_id.clone())
        }
    }

    /// Returns a key that is shared by all news items of the same kind about the same subject. Comments by different
    /// authors have different keys.
    pub fn subject(&self) -> String {
        let by = self.by.as_ref().filter(|_| self.kind == NewsKind::Comment);
        serde_json::json!([self.kind, self.contract, self.document, self.proposal, by]).to_string()
    }

    /// Returns the transaction that caused the news item, or `None` for an expiring contract.
    pub fn transaction(&self) -> Option<TxId> {
        self.event.parse().ok()
    }
}

/// Returns the start of the IDs of all comments on a draft contract. Twelve hex digits for the comment follow it.
pub fn comment_prefix(contract: &str) -> String {
    format!("comment-{:.12}-", crypto::sha256_hex(contract))
}

/// Returns whether a document ID identifies a comment on a draft contract.
pub fn is_comment(document: &str) -> bool {
    let is_digits = |part: &str| part.len() == 12 && part.bytes().all(|digit| digit.is_ascii_hexdigit());
    document
        .strip_prefix("comment-")
        .and_then(|rest| rest.split_once('-'))
        .is_some_and(|(contract, comment)| is_digits(contract) && is_digits(comment))
}

/// Builds a member's news feed, caching records that have not changed.
#[derive(Debug, Default)]
pub struct NewsReader(Mutex<NewsState>);

#[derive(Debug, Default)]
struct NewsState {
    /// The caller's member ID and the service certificate's ID. The cached news is discarded if either changes.
    whose: String,
    /// The most recently built feed, with the time at which it was built.
    latest: Option<(i64, Vec<News>)>,
    drafts: RecordCache<DraftSummary>,
    /// The contract ID for each document.
    documents: RecordCache<Option<String>>,
    /// Cached facts about the contracts that recently changed documents belong to.
    documented: RecordCache<DraftSummary>,
    contracts: RecordCache<AcceptedContractSummary>,
    decisions: RecordCache<Option<ProposalOutcome>>,
}

/// Cached values by record ID, each with the time at which it was read and the transaction that it reflects.
type RecordCache<T> = BTreeMap<String, CachedRecord<T>>;

#[derive(Debug, Clone)]
struct CachedRecord<T> {
    read: i64,
    event: String,
    value: T,
}

/// Cached facts about a draft contract.
#[derive(Debug, Clone, Copy)]
struct DraftSummary {
    /// Whether the draft has not been proposed yet.
    is_open: bool,
    concerns_me: bool,
}

/// Cached facts about an accepted contract.
#[derive(Debug, Clone, Copy)]
struct AcceptedContractSummary {
    concerns_me: bool,
    /// The contract's expiry time, if the contract is in force.
    ends: Option<i64>,
}

/// The outcome of one of the caller's proposals.
#[derive(Debug, Clone)]
struct ProposalOutcome {
    state: ProposalState,
    actions: Vec<Action>,
}

/// The member for which news is being read, and its service connection.
struct NewsCaller<'a> {
    service: &'a Service,
    id: &'a str,
    /// Whether the caller is a voting member, and therefore a party to contracts that list no parties.
    is_counted: bool,
    names: Names,
    now: i64,
}

impl NewsReader {
    /// Returns the news from the last 14 days, newest first, and the contracts that expire within 30 days. The list is
    /// empty for users and for members that have not joined yet.
    pub async fn read(&self, service: &Service) -> Result<Vec<News>> {
        let Ok(identity) = service.connection().identity() else {
            return Ok(Vec::new());
        };
        let now = now();
        let whose = format!("{} {}", identity.id(), service.connection().service().id());
        // Hold the lock while building the feed, so that concurrent callers wait and then reuse the first caller's
        // result.
        let mut state = self.0.lock().await;
        if state.whose != whose {
            *state = NewsState { whose, ..NewsState::default() };
        }
        if let Some((_, news)) = state.latest.as_ref().filter(|(at, _)| (0..FEED_CACHE_SECONDS).contains(&(now - at))) {
            return Ok(news.clone());
        }
        let members = service.members().await?;
        let me = members.iter().find(|member| member.id == identity.id());
        let Some(me) = me.filter(|me| me.is_active()) else {
            return Ok(Vec::new());
        };
        let caller = NewsCaller { service, id: &me.id, is_counted: me.is_counted(), names: Names::new(&members), now };
        let news = state.read(&caller).await?;
        state.latest = Some((now, news.clone()));
        Ok(news)
    }
}

impl NewsState {
    async fn read(&mut self, caller: &NewsCaller<'_>) -> Result<Vec<News>> {
        let (drafts, documents, accepted, decisions) = tokio::join!(
            caller.recent_changes(ChangeKind::Contracts),
            caller.recent_changes(ChangeKind::Documents),
            caller.recent_changes(ChangeKind::AcceptedContracts),
            caller.recent_changes(ChangeKind::Decisions),
        );
        let mut news = self.draft_news(caller, drafts?).await?;
        news.extend(self.document_news(caller, documents?).await?);
        let in_force = self.accepted_contracts(caller).await?;
        for change in accepted? {
            if in_force.get(&change.id).is_some_and(|contract| contract.concerns_me) {
                news.push(News {
                    contract: Some(change.id.clone()),
                    ..News::from_change(NewsKind::Accepted, &change, &caller.names)
                });
            }
        }
        news.extend(self.decision_news(caller, decisions?).await?);
        news.sort_by_key(|item| std::cmp::Reverse(item.time));
        news.extend(expiry_news(&in_force, caller.now));
        Ok(news)
    }

    async fn draft_news(&mut self, caller: &NewsCaller<'_>, changes: Vec<Change>) -> Result<Vec<News>> {
        let changes: Vec<Change> = changes.into_iter().filter(|change| caller.is_by_someone_else(change)).collect();
        let drafts = caller
            .refresh_cache(
                &mut self.drafts,
                changed_records(&changes),
                |_| SHORT_CACHE_SECONDS,
                |id| caller.fetch_draft(id),
            )
            .await?;
        let of_me = changes.iter().filter(|change| {
            let draft = drafts.get(&change.id);
            draft.is_some_and(|draft| draft.is_open && draft.concerns_me)
        });
        let of_draft = |change: &Change| News {
            contract: Some(change.id.clone()),
            ..News::from_change(NewsKind::Draft, change, &caller.names)
        };
        Ok(of_me.map(of_draft).collect())
    }

    /// Returns news about comments and documents, with at most one item per author and contract, or per document.
    async fn document_news(&mut self, caller: &NewsCaller<'_>, changes: Vec<Change>) -> Result<Vec<News>> {
        let changes: Vec<Change> = changes.into_iter().filter(|change| caller.is_by_someone_else(change)).collect();
        let contracts = caller
            .refresh_cache(
                &mut self.documents,
                changed_records(&changes),
                |_| i64::MAX,
                |id| caller.fetch_document_contract(id),
            )
            .await?;
        let documented: BTreeSet<&str> = contracts.values().flatten().map(String::as_str).collect();
        let wanted = documented.into_iter().map(|contract| (contract, "")).collect();
        let drafts = caller
            .refresh_cache(&mut self.documented, wanted, |_| SHORT_CACHE_SECONDS, |id| caller.fetch_draft(id))
            .await?;
        let mut subjects = BTreeSet::new();
        let mut news = Vec::new();
        for change in &changes {
            let Some(contract) = contracts.get(&change.id).cloned().flatten() else {
                continue;
            };
            let draft = drafts.get(&contract);
            let is_comment = is_comment(&change.id);
            // Comments are no longer of interest once a contract has been proposed or accepted.
            let is_wanted = draft.is_some_and(|draft| draft.concerns_me && (draft.is_open || !is_comment));
            let kind = if is_comment { NewsKind::Comment } else { NewsKind::Document };
            let one = News {
                contract: Some(contract),
                document: Some(change.id.clone()).filter(|_| !is_comment),
                ..News::from_change(kind, change, &caller.names)
            };
            // Changes are sorted newest first, so this keeps the latest item for each subject.
            if is_wanted && subjects.insert(one.subject()) {
                news.push(one);
            }
        }
        Ok(news)
    }

    /// Returns the accepted contracts, by ID.
    async fn accepted_contracts(
        &mut self,
        caller: &NewsCaller<'_>,
    ) -> Result<BTreeMap<String, AcceptedContractSummary>> {
        let mut accepted = caller.service.contracts(Some(ContractState::Accepted)).await?;
        accepted.truncate(MAX_CONTRACTS);
        let wanted = accepted.iter().map(|id| (id.as_str(), "")).collect();
        let age = |contract: &AcceptedContractSummary| {
            let ends_soon = contract.ends.is_some_and(|ends| notice_days(ends, caller.now + DAY_SECONDS).is_some());
            if ends_soon { SHORT_CACHE_SECONDS } else { LONG_CACHE_SECONDS }
        };
        caller.refresh_cache(&mut self.contracts, wanted, age, |id| caller.fetch_accepted_contract(id)).await
    }

    async fn decision_news(&mut self, caller: &NewsCaller<'_>, changes: Vec<Change>) -> Result<Vec<News>> {
        let decisions = caller
            .refresh_cache(&mut self.decisions, changed_records(&changes), |_| i64::MAX, |id| caller.fetch_decision(id))
            .await?;
        let mut news = Vec::new();
        for change in &changes {
            let decision = decisions.get(&change.id).cloned().flatten();
            // Skip decisions in which the caller cast the final vote, since it already knows the outcome.
            let Some(ProposalOutcome { state, actions }) = decision.filter(|_| caller.is_by_someone_else(change))
            else {
                continue;
            };
            // Skip proposals that accepted a contract, which are reported as `NewsKind::Accepted` instead.
            let is_contract = actions.iter().any(|action| action.name == "set_contract");
            if state == ProposalState::Accepted && is_contract {
                continue;
            }
            news.push(News {
                contract: actions.iter().find_map(crate::inbox::action_contract_id).map(str::to_owned),
                proposal: Some(change.id.clone()),
                state: Some(state),
                summary: Some(summarize_actions(&actions)),
                ..News::from_change(NewsKind::Decision, change, &caller.names)
            });
        }
        Ok(news)
    }
}

/// Returns the record ID and transaction ID of each change.
fn changed_records(changes: &[Change]) -> Vec<(&str, &str)> {
    let wanted = changes.iter().map(|change| (change.id.as_str(), change.transaction_id.as_str()));
    wanted.collect()
}

impl NewsCaller<'_> {
    /// Returns the latest changes of a kind that are younger than `MAX_AGE`. Changes have no timestamp, and are
    /// skipped, while the service is rebuilding its index.
    async fn recent_changes(&self, kind: ChangeKind) -> Result<Vec<Change>> {
        let mut changes = self.service.newest_changes(&kind).await?;
        changes.retain(|change| change.time.is_some_and(|time| time > self.now - MAX_AGE));
        changes.truncate(MAX_CHANGES);
        Ok(changes)
    }

    fn is_by_someone_else(&self, change: &Change) -> bool {
        change.by.as_deref().is_some_and(|by| by != self.id)
    }

    fn is_party(&self, parties: Option<&Vec<String>>) -> bool {
        parties.map_or(self.is_counted, |parties| parties.iter().any(|party| party == self.id))
    }

    /// Returns the values of the `wanted` records, given as pairs of record ID and transaction ID, and evicts all other
    /// records from the cache. Changed or stale records are fetched again. Records that have since been deleted are
    /// omitted.
    async fn refresh_cache<T: Clone, F: Future<Output = Result<T>>>(
        &self,
        known: &mut RecordCache<T>,
        wanted: Vec<(&str, &str)>,
        longest: impl Fn(&T) -> i64,
        read: impl Fn(String) -> F,
    ) -> Result<BTreeMap<String, T>> {
        let mut kept = RecordCache::new();
        let mut unknown = Vec::new();
        for (id, event) in wanted {
            let is_current =
                |fact: &CachedRecord<T>| fact.event == event && self.now - fact.read < longest(&fact.value);
            match known.remove(id).filter(is_current) {
                Some(fact) => drop(kept.insert(id.to_owned(), fact)),
                None => unknown.push((id.to_owned(), event.to_owned())),
            }
        }
        let values = join_all(unknown.iter().map(|(id, _)| read(id.clone())).collect()).await;
        for ((id, event), value) in unknown.into_iter().zip(values) {
            let value = match value {
                Err(ClientError::Refused { status: 403 | 404, .. }) => continue,
                value => value?,
            };
            let read = self.now;
            kept.insert(id, CachedRecord { read, event, value });
        }
        let values = kept.iter().map(|(id, fact)| (id.clone(), fact.value.clone())).collect();
        *known = kept;
        Ok(values)
    }

    async fn fetch_draft(&self, id: String) -> Result<DraftSummary> {
        let contract = self.service.contract_json(&id).await?;
        let terms = contract.get("terms").map(protocol::terms::Terms::from_json_lossy);
        Ok(DraftSummary {
            is_open: contract.text("state") == Some("Draft"),
            concerns_me: self.is_party(terms.and_then(|terms| terms.parties).as_ref()),
        })
    }

    /// Returns the ID of the contract that a document belongs to.
    async fn fetch_document_contract(&self, document: String) -> Result<Option<String>> {
        let document = self.service.member_document(&document).await?;
        Ok(Some(document.contract_id).filter(|contract| !contract.is_empty()))
    }

    async fn fetch_accepted_contract(&self, id: String) -> Result<AcceptedContractSummary> {
        let status = self.service.contract_terms(&id).await?;
        let terms = status.terms.unwrap_or_default().known;
        Ok(AcceptedContractSummary {
            concerns_me: self.is_party(terms.parties.as_ref()),
            ends: terms.valid_until.map(|end| end.0).filter(|_| status.live),
        })
    }

    /// Returns the outcome of a proposal, provided that the caller proposed it and it is neither open nor withdrawn.
    async fn fetch_decision(&self, id: String) -> Result<Option<ProposalOutcome>> {
        let proposal = self.service.proposal(&id).await?;
        if proposal.is_open() || proposal.state == ProposalState::Withdrawn || proposal.proposer_id != self.id {
            return Ok(None);
        }
        Ok(Some(ProposalOutcome { state: proposal.state, actions: self.service.proposal_actions(&id).await? }))
    }
}

/// Returns the notice period, in days, that currently applies to a contract expiring at `ends`. Returns `None` if the
/// expiry is too far away or has passed.
fn notice_days(ends: i64, now: i64) -> Option<i64> {
    let left = ends - now;
    let begun = EXPIRY_NOTICE_DAYS.into_iter().find(|days| left <= days * DAY_SECONDS);
    begun.filter(|_| left > 0)
}

/// Returns news items for the caller's contracts that expire soon, earliest expiry first.
fn expiry_news(contracts: &BTreeMap<String, AcceptedContractSummary>, now: i64) -> Vec<News> {
    let mine = contracts.iter().filter(|(_, contract)| contract.concerns_me);
    let ending = |(id, contract): (&String, &AcceptedContractSummary)| {
        let ends = contract.ends?;
        let days = notice_days(ends, now)?;
        Some(News {
            contract: Some(id.clone()),
            ends: Some(ends),
            ..News::new(NewsKind::Ending, format!("{ends}, {days} days"))
        })
    };
    let mut endings: Vec<News> = mine.filter_map(ending).collect();
    endings.sort_by_key(|ending| ending.ends);
    endings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parties_are_notified_three_times_before_contract_expires() {
        let contracts = |concerns_me| {
            let contract = AcceptedContractSummary { concerns_me, ends: Some(100 * DAY_SECONDS) };
            BTreeMap::from([("lease".to_owned(), contract)])
        };
        let event = |day: i64| expiry_news(&contracts(true), day * DAY_SECONDS).pop().map(|ending| ending.event);
        assert_eq!(event(69), None);
        let events: BTreeSet<Option<String>> = (70..100).map(event).collect();
        assert_eq!(events.len(), 3, "{events:?}");
        assert_eq!(event(91), event(92));
        assert_ne!(event(92), event(93));
        assert_eq!(event(100), None, "it is over");
        assert_eq!(expiry_news(&contracts(false), 95 * DAY_SECONDS), []);
    }

    #[test]
    fn comment_ids_are_distinguished_from_other_document_ids() {
        assert!(is_comment("comment-0123456789ab-0123456789ab"));
        assert!(!is_comment("comment-on-the-trial") && !is_comment("annex"));
    }
}
