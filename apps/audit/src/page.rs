//! Renders the report as a self-contained HTML file without scripts or external resources.

use askama::Template;
use itertools::Itertools;

use crate::{
    agreement::{self, ContractSignature},
    approvals::{Approval, ApprovalKind},
    checklist_answers::{AnsweredRow, ChecklistAnswers},
    findings::{ChecklistAnswer, ChecklistFinding},
    overview::TRUSTED_HOST,
    position::{ContractState, Position},
    report::{ContractSummary, Detail, Fact, Kind, Remark, Report, TimelineEntry},
    time_zone::TimeZone,
};

/// Maximum number of results in the short report's table of approvals.
const MAX_RESULTS: usize = 250;

/// Maximum size in bytes of a proposal that the short report's timeline quotes. A released constitution is larger.
const MAX_PROPOSAL_BYTES: usize = 8 << 10;

/// How to render the HTML report.
#[derive(Debug, Clone, Default)]
pub struct PageOptions {
    pub zone: TimeZone,
    /// Whether to include released constitutions, the service signatures and every result, and to print the timeline.
    pub full: bool,
}

/// The HTML template for a report. It escapes every interpolated string.
#[derive(Template)]
#[template(path = "report.html")]
struct Page<'a> {
    report: &'a Report,
    made: &'a str,
    options: &'a PageOptions,
}

/// Renders the report as HTML. `made` states when the report was generated and by which software version.
///
/// Markup is escaped, but misleading Unicode, such as bidirectional controls and invisible characters, is not. The
/// caller must make those characters visible.
///
/// # Errors
/// Fails if the template cannot be rendered, which no report should cause.
pub fn page(report: &Report, made: &str, options: &PageOptions) -> Result<String, std::fmt::Error> {
    Page { report, made, options }.render().map_err(|_| std::fmt::Error)
}

impl TimelineEntry {
    fn label(&self) -> &'static str {
        match self.kind {
            Kind::Founding => "Creation",
            Kind::Restart => "Restart",
            Kind::KeyChange => "Keys",
            Kind::Recovery => "Recovery",
            Kind::Custody => "Custody",
            Kind::Rehearsal => "Recovery drill",
            Kind::Acknowledgement => "Acknowledgement",
            Kind::Proposal => "Proposal",
            Kind::Vote => "Vote",
            Kind::Withdrawal => "Withdrawal",
            Kind::Draft => "Draft",
            Kind::DocumentVote => "Document vote",
            Kind::Consent => "Consent",
            Kind::Release => "Key release",
            Kind::Charge => "Charge",
            Kind::Question => "Query",
            Kind::Result => "Result",
            Kind::Event => "Event",
            Kind::Delegation => "Delegation",
            Kind::Statement => "Statement",
            Kind::Many => "Omitted",
            Kind::Other => "Inconsistency",
        }
    }
}

impl Fact {
    /// Returns whether the value is a SHA-256 digest.
    fn is_digest(&self) -> bool {
        crypto::is_sha256(&self.value)
    }
}

impl ChecklistAnswer {
    /// Returns the CSS class for this answer.
    fn style(self) -> &'static str {
        match self {
            Self::Shown => "shown",
            Self::NotShown => "lacking",
            Self::PartlyShown | Self::NoCase | Self::ByHand => "open",
        }
    }
}

impl Position {
    fn is_in_force(&self) -> bool {
        self.state == ContractState::InForce
    }
}

/// The findings for one fact in a checklist row.
struct FactEvidence<'a> {
    findings: &'a [ChecklistFinding],
    /// If this fact's findings are omitted because a previous checklist row already lists them, the count of omitted
    /// findings and that row's number.
    others: Option<(usize, &'a str)>,
}

impl Page<'_> {
    fn overview(&self) -> Vec<Fact> {
        // The trusted hosts stand beside the verdict.
        self.report.overview(&self.options.zone, true).into_iter().filter(|fact| fact.name != TRUSTED_HOST).collect()
    }

    /// Returns the number of results that the table of approvals omits, which are the oldest.
    fn omitted_results(&self) -> usize {
        let results = self.report.approvals.iter().filter(|row| row.kind == ApprovalKind::Result);
        if self.options.full { 0 } else { results.count().saturating_sub(MAX_RESULTS) }
    }

    fn approvals(&self) -> Vec<&Approval> {
        let mut omitted = 0..self.omitted_results();
        let rows = self.report.approvals.iter();
        rows.filter(|row| row.kind != ApprovalKind::Result || omitted.next().is_none()).collect()
    }

    /// Returns the remarks and everything that could not be verified, because the timeline may not be printed.
    fn remarks(&self) -> Vec<Remark> {
        let unchecked = self.report.timeline.iter().flat_map(|entry| {
            let reasons = entry.unchecked.iter();
            reasons.map(move |text| Remark { transaction: Some(entry.transaction.clone()), text: text.clone() })
        });
        self.report.remarks.iter().cloned().chain(unchecked).unique().collect()
    }

    /// Returns whether the timeline quotes a text. Constitutions that took effect have their own section.
    fn quotes(&self, entry: &TimelineEntry, detail: &Detail) -> bool {
        match entry.kind {
            Kind::Founding => false,
            Kind::Proposal => self.options.full || detail.text.len() <= MAX_PROPOSAL_BYTES,
            _ => true,
        }
    }

    /// Returns a contract's terms in plain language.
    fn terms(&self, contract: &ContractSummary) -> Vec<Fact> {
        agreement::terms(self.report, contract)
    }

    /// Returns the members who signed a contract, with the time and reason for each signature.
    fn signatures(&self, contract: &ContractSummary) -> Vec<ContractSignature> {
        agreement::signatures(self.report, contract)
    }

    /// Formats a time in the report's time zone, for example `2026-11-30 00:53:20 UTC`.
    fn when(&self, time: &Option<String>) -> String {
        self.options.zone.when(time)
    }

    /// Returns a fact's value for display, converting times to the report's time zone.
    fn value(&self, fact: &Fact) -> String {
        self.options.zone.shown(&fact.value).unwrap_or_else(|| fact.value.clone())
    }

    /// Returns whether a team portal audit log identifies the user behind any of the signatures.
    #[expect(clippy::unused_self, reason = "templates call methods")]
    fn has_people(&self, signatures: &[ContractSignature]) -> bool {
        signatures.iter().any(|signed| signed.person.is_some())
    }

    /// Returns every possible answer to a checklist row.
    #[expect(clippy::unused_self, reason = "templates call methods")]
    fn answers(&self) -> [ChecklistAnswer; ChecklistAnswer::ALL.len()] {
        ChecklistAnswer::ALL
    }

    /// Groups a checklist row's findings by fact, abbreviating any that a previous row already lists.
    #[expect(clippy::unused_self, reason = "templates call methods")]
    fn evidence<'a>(&self, list: &'a ChecklistAnswers, row: &'a AnsweredRow) -> Vec<FactEvidence<'a>> {
        let evidence = |found: &'a [ChecklistFinding]| {
            let mut earlier = list.rows.iter().take_while(|other_row| !std::ptr::eq(*other_row, row));
            let same = earlier.find(|other_row| other_row.findings.windows(found.len()).any(|other| other == found));
            match (same, found) {
                (Some(same), [first, _, _, ..]) => FactEvidence {
                    findings: std::slice::from_ref(first),
                    others: Some((found.len() - 1, same.number.as_str())),
                },
                _ => FactEvidence { findings: found, others: None },
            }
        };
        let facts = row.findings.chunk_by(|finding, next| finding.fact == next.fact);
        facts.map(evidence).collect()
    }

    /// Capitalises the first letter of `text`, so that it can start a sentence.
    #[expect(clippy::unused_self, reason = "templates call methods")]
    fn capitalise(&self, text: &str) -> String {
        let mut letters = text.chars();
        let first = letters.next().into_iter().flat_map(char::to_uppercase);
        first.chain(letters).collect()
    }

    /// Returns whether the timeline has an entry for `transaction` that a finding can link to.
    fn is_listed(&self, transaction: &str) -> bool {
        let mut entries = self.report.timeline.iter();
        entries.any(|entry| entry.transaction == transaction)
    }
}

#[cfg(test)]
mod tests {
    use client::protection::{NodeProtection, Protection, ProtectionLimit, ServiceProtection};

    use super::*;
    use crate::report::{
        Budget, Contradiction, EvidenceCounts, LedgerCoverage, Member, Remark, ReplayCounts, Service, Signature,
        Signatures, Spender, Verdict, Witness,
    };

    fn entry(seqno: u64, kind: Kind, title: &str) -> TimelineEntry {
        let time = Some("2026-11-30T00:53:20Z".to_owned());
        let covered_by = (seqno < 9).then(|| "2.9".to_owned());
        TimelineEntry { time, covered_by, ..TimelineEntry::new(format!("2.{seqno}"), seqno, kind, title.to_owned()) }
    }

    fn checklist() -> ChecklistAnswers {
        let finding = |text: &str| ChecklistFinding {
            fact: "decided",
            answer: ChecklistAnswer::NotShown,
            text: text.into(),
            transaction: Some("2.7".into()),
            command: Some("cgs ledger show copy --table proposals --seqno 7".into()),
        };
        let row = |number: &str, by_hand: &[(&str, &str)]| AnsweredRow {
            number: number.into(),
            asks: "Signed".into(),
            answer: ChecklistAnswer::NotShown,
            findings: vec![finding("the first"), finding("“Ada” has not signed"), finding("the third")],
            gap: None,
            by_hand: by_hand.iter().map(|(role, attests)| ((*role).into(), (*attests).into())).collect(),
        };
        ChecklistAnswers {
            title: "Our <controls>".into(),
            source: "handbook".into(),
            date: "2027".into(),
            note: None,
            rows: vec![row("1", &[("operator", "Who keeps copies.")]), row("2", &[])],
        }
    }

    fn protection() -> ServiceProtection {
        let node = NodeProtection::unprotected(&"09".repeat(32), "it runs on a machine without a TEE");
        let limit = ProtectionLimit::new(Protection::None, "the join policy admits <any> node");
        ServiceProtection::new(vec![node], vec![limit])
    }

    fn custody() -> crate::CustodySummary {
        let holder = |name: &str, owner| crate::ShareHolder {
            member: String::new(),
            name: name.into(),
            key: String::new(),
            owner,
            alone: owner,
        };
        crate::CustodySummary {
            epochs: vec![crate::EpochSummary {
                transaction: "2.5".into(),
                threshold: 2,
                holders: vec![holder("Ada", false), holder("<Birch>", false), holder("Cedar", true)],
                voters: Vec::new(),
                voter_names: vec!["Ada".into()],
            }],
            constitutions: vec![crate::ConstitutionSummary {
                transaction: "2.1".into(),
                digest: "45".repeat(32),
                released: false,
                source: "export function <resolve>() {}".into(),
            }],
            ..crate::CustodySummary::default()
        }
    }

    fn signature() -> Signature {
        Signature { transaction: "2.9".into(), seqno: 9, time: None, root: "ef".repeat(32), good: true }
    }

    fn contract() -> ContractSummary {
        ContractSummary {
            id: "trial".into(),
            state: "Accepted".into(),
            suspended_by: Vec::new(),
            text: "Ada & Bob agree.".into(),
            digest: "cd".repeat(32),
            terms: None,
            proposal: Some("ab".repeat(32)),
            transaction: Some("2.7".into()),
            time: Some("2026-11-30T00:53:20Z".into()),
            votes: vec![crate::ContractVote { name: "“Ada” (0123456789ab)".into(), value: crate::VoteChoice::For }],
        }
    }

    fn report() -> Report {
        let vote = TimelineEntry {
            facts: vec![Fact::new("Proposal", "ab".repeat(32)), Fact::new("Votes for", "“Ada” (0123456789ab)")],
            checked: vec!["Recomputed.".into()],
            details: vec![Detail::new("Ballot", "export function vote() { return 1 < 2 }")],
            ..entry(7, Kind::Vote, "“Ada” voted for the proposal to agree on the contract “trial”.")
        };
        let by = "2.7".into();
        let witness = Some(Witness { up_to: 5, by });
        let member = |id: &str, name: Option<&str>, witness| Member {
            id: id.repeat(32),
            name: name.map(str::to_owned),
            status: "Active".into(),
            since: "2.1".into(),
            witness,
        };
        let ada = crate::Party { id: "01".repeat(32), name: "“Ada” (0123456789ab)".into() };
        let accepted = Approval {
            contract: "trial".into(),
            kind: ApprovalKind::Contract,
            occasion: crate::Occasion { transaction: "2.7".into(), time: vote.time.clone() },
            approved_by: vec![ada.clone()],
            ..Approval::default()
        };
        let result = Approval {
            kind: ApprovalKind::Result,
            subject: "<r1>".into(),
            state: Some("Approved".into()),
            received_by: vec![ada],
            ..accepted.clone()
        };
        let position = Position {
            contract: "trial".into(),
            state: ContractState::InForce,
            valid_until: None,
            decision: Some(accepted.clone()),
            blockers: Vec::new(),
        };
        Report {
            positions: vec![position],
            approvals: vec![accepted, result],
            verdict: Verdict::Agrees,
            agrees: true,
            contradictions: Vec::new(),
            more_contradictions: 0,
            contract: Some(contract()),
            jobs: Vec::new(),
            trusted_hosts: Vec::new(),
            evidence: Some(EvidenceCounts { verified: 1, records: 3, without: 2 }),
            budgets: vec![Budget {
                contract: "trial".into(),
                name: "privacy".into(),
                unit: None,
                agreed: "9.000".into(),
                spent: "3.345".into(),
                left: "5.655".into(),
                charges: 2,
                before: Some("1.000".into()),
                by: vec![Spender {
                    analysis: Some("monthly".into()),
                    program: "software 0123456789ab".into(),
                    spent: "2.345".into(),
                    charges: 2,
                }],
            }],
            checklists: vec![checklist()],
            protection: protection(),
            custody: custody(),
            consent_changes: crate::ConsentCounts { signed: 2, unsigned: 1 },
            service: Service { id: "01".repeat(32), name: "CN=CCF Service".into(), application: Some("cgs 1".into()) },
            ledger: LedgerCoverage {
                last: Some("2.10".into()),
                covered: Some("2.9".into()),
                time: vote.time.clone(),
                uncovered: 1,
            },
            members: vec![member("01", Some("Ada"), witness), member("23", None, None)],
            recomputed: ReplayCounts { proposals: 1, ballots: 1, ..ReplayCounts::default() },
            timeline: vec![entry(1, Kind::Founding, "The service was created."), vote],
            left_out: 0,
            remarks: vec![Remark { transaction: Some("2.1".into()), text: "A remark.".into() }],
            signatures: Signatures { total: 1, good: 1, listed: vec![signature()] },
        }
    }

    /// Renders the report and returns only the HTML body, since the head never changes.
    fn body(report: &Report) -> String {
        let page = page(report, "made today", &PageOptions::default()).unwrap();
        page.split_once("<body>\n").unwrap().1.to_owned()
    }

    fn full_page(report: &Report) -> String {
        page(report, "", &PageOptions { full: true, ..PageOptions::default() }).unwrap()
    }

    #[test]
    fn released_constitution_and_signatures_appear_only_on_request() {
        let mut report = report();
        report.custody.constitutions[0].released = true;
        let founding = vec![Detail::new("Constitution", report.custody.constitutions[0].source.clone())];
        report.timeline[0].details = founding;
        let upgrade = vec![Detail::new("Proposal", "upgraded();".repeat(1000))];
        report.timeline.push(TimelineEntry { details: upgrade, ..entry(8, Kind::Proposal, "An upgrade.") });
        let short = body(&report);
        let full = full_page(&report);
        let root = signature().root;
        for text in ["resolve", "upgraded();", root.as_str(), "<details open>"] {
            assert!(full.contains(text) && !short.contains(text), "{text}");
        }
        assert!(short.contains(&"45".repeat(32)) && short.contains("1 of 1"));
    }

    #[test]
    fn short_report_prints_custom_constitution_and_unverified_steps() {
        let mut report = report();
        report.timeline[1].unchecked = vec!["The share is not stored.".into()];
        let body = body(&report);
        let (before, timeline) = body.split_once("<details").unwrap();
        let printed = format!("{before}{}", timeline.split_once("</details>").unwrap().1);
        for text in ["&#60;resolve&#62;", "The share is not stored.", "a machine without a TEE", "Cedar alone"] {
            assert!(printed.contains(text), "{text}");
        }
    }

    #[test]
    fn short_report_lists_the_latest_results() {
        let mut report = report();
        let result = report.approvals.pop().unwrap();
        let results = (0..MAX_RESULTS + 2).map(|number| Approval { subject: format!("r{number}"), ..result.clone() });
        report.approvals.extend(results);
        let short = body(&report);
        assert!(short.contains("omits the 2 oldest results") && short.contains("<td>Contract"));
        assert!(!short.contains("“r1”") && short.contains("“r2”") && full_page(&report).contains("“r0”"));
    }

    #[test]
    fn a_report_without_contradictions() {
        insta::assert_snapshot!(body(&report()));
    }

    #[test]
    fn the_result_and_its_limitations() {
        let header = |change: &dyn Fn(&mut Report)| {
            let mut report = report();
            change(&mut report);
            let body = body(&report);
            let verdict = &body[body.find("<div class=\"verdict").unwrap()..];
            verdict[..verdict.find("</header>").unwrap()].to_owned()
        };
        let contradiction = Contradiction {
            transaction: Some("2.7".into()),
            seqno: Some(7),
            what: "final_votes of proposal ab".into(),
            expected: "{\"m\":true}".into(),
            found: "<script>".into(),
        };
        let results = [
            header(&|report| report.recomputed.limited = 2),
            header(&|report| {
                (report.verdict, report.agrees, report.recomputed.failed) = (Verdict::NotFullyChecked, false, 3)
            }),
            header(&|report| {
                (report.verdict, report.agrees) = (Verdict::Contradicts, false);
                report.contradictions = vec![contradiction.clone()];
            }),
            header(&|report| {
                (report.verdict, report.agrees, report.more_contradictions) = (Verdict::Contradicts, false, 4);
                report.contradictions = vec![contradiction.clone(); 2];
            }),
        ];
        insta::assert_snapshot!(results.join("----\n"));
    }
}
