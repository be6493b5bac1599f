//! The verdict, the warnings and the facts about the ledger, worded once for the terminal and the HTML report.

use client::protection::Protection;
use itertools::Itertools;

use crate::{
    findings::pluralise,
    formatting::short_id,
    report::{Fact, Report, Verdict},
    time_zone::TimeZone,
};

pub(crate) const TRUSTED_HOST: &str = "trusted host";

impl Report {
    /// States the verdict, in lower case and without a full stop.
    pub fn describe_verdict(&self) -> &'static str {
        match self.verdict {
            Verdict::Agrees if self.recomputed.limited > 0 => {
                "no inconsistencies found, but some decisions could only be partly verified"
            }
            Verdict::Agrees => "no inconsistencies found",
            Verdict::NotFullyChecked => "not fully verified",
            Verdict::Contradicts => "the ledger contains inconsistencies",
        }
    }

    /// Returns the number of inconsistencies, including those that the report does not list.
    pub fn contradiction_count(&self) -> u64 {
        self.contradictions.len() as u64 + self.more_contradictions
    }

    /// Returns a paragraph for each qualification of the verdict.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = self.custody.warnings();
        if self.ledger.uncovered > 0 {
            let tail = count_of(self.ledger.uncovered, "transaction");
            warnings.push(format!("No valid signature covers the last {tail}."));
        }
        if self.recomputed.failed > 0 {
            let decisions = count_of(self.recomputed.failed, "decision");
            warnings.push(format!("This machine could not replay {decisions}. Repeat the audit when it is less busy."));
        }
        if self.recomputed.limited > 0 {
            warnings.push(format!(
                "For {}, the ledger records that a script exceeded a resource limit, which an audit cannot confirm. \
                 Ask the members involved to confirm the outcome.",
                count_of(self.recomputed.limited, "decision")
            ));
        }
        warnings
    }

    /// Describes what the audit covered and how the service is protected. A value can have several lines. Unless
    /// `lists_nodes` is set, the nodes are listed only if that helps the auditor to establish a higher level.
    pub fn overview(&self, zone: &TimeZone, lists_nodes: bool) -> Vec<Fact> {
        let ledger = self.ledger.covered.as_ref().map_or_else(
            || "no valid signature".into(),
            |last| format!("covered by valid signatures up to transaction {last}, on {}", zone.when(&self.ledger.time)),
        );
        let vouched = match self.vouched() {
            0 => "none, so only the service vouches for this ledger".into(),
            last => format!(
                "transactions 1 to {last} of {}, counting votes and acknowledgements. Only the service vouches for the \
                 rest",
                self.transactions()
            ),
        };
        let mut facts = vec![
            Fact::new("ledger", ledger),
            Fact::new("signed by members", vouched),
            Fact::new("protection", self.describe_protection(lists_nodes)),
        ];
        facts.extend(self.trusted_hosts.iter().map(|host| Fact::new(TRUSTED_HOST, host.describe())));
        facts.push(Fact::new("can decrypt", self.custody.describe_epochs()));
        facts.extend(self.custody.describe_keys().into_iter().map(|key| Fact::new("service key", key)));
        facts.extend(self.custody.countersigners.iter().map(|signer| Fact::new("countersigning", signer.describe())));
        facts.push(Fact::new("scope", self.custody.scope()));
        facts.extend(self.consent_changes.describe().map(|changes| Fact::new("consent changes", changes)));
        if let Some(evidence) = self.evidence {
            let text = format!(
                "{} verified (key releases and charges: {} checked against the policy in force at the time, {} without \
                 evidence)",
                count_of(evidence.verified, "document"),
                evidence.records,
                evidence.without
            );
            facts.push(Fact::new("evidence", text));
        }
        facts.push(Fact::new("replayed", self.describe_replay()));
        facts
    }

    fn describe_protection(&self, lists_nodes: bool) -> String {
        let level = self.protection.level;
        let nodes = &self.protection.nodes;
        let mut lines = vec![level.to_string()];
        if lists_nodes || level == Protection::MemoryEncrypted || nodes.iter().any(|node| node.level > level) {
            for node in nodes {
                lines.push(format!("node {}: {}, because {}", short_id(&node.node_id), node.level, node.reason));
            }
            for limit in &self.protection.limits {
                lines.push(format!("{}. This limits the service to “{}”", limit.reason, limit.level));
            }
        }
        lines.join("\n")
    }

    fn describe_replay(&self) -> String {
        let counts = &self.recomputed;
        let others = [
            (counts.withdrawals, "withdrawn proposal"),
            (counts.reconsidered, "re-evaluation"),
            (counts.acknowledgements, "acknowledgement"),
            (counts.releases, "key release"),
            (counts.charges, "budget charge"),
        ];
        let others = others.into_iter().filter(|(count, _)| *count > 0);
        let all = [(counts.proposals, "proposal"), (counts.ballots, "vote")].into_iter().chain(others);
        all.map(|(count, noun)| count_of(count, noun)).join(", ")
    }
}

fn count_of(count: u64, noun: &str) -> String {
    pluralise(count, noun, &format!("{noun}s"))
}
