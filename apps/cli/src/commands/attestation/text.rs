//! Formats the verdict on attestation evidence as human-readable text.

use std::{fmt::Write as _, path::Path};

use ::attestation::{
    Platform,
    policy::{Alternative, Explained, Explanation},
    snp,
};
use itertools::Itertools;
use serde_json::Value;

use super::verdict::{Outcome, Verdict, reason};
use crate::output::{Table, indent_continuation_lines, short};

const PASSED: &str = "✓";

const FAILED: &str = "✗";

const NOT_REACHED: &str = "·";

/// Formats a verdict. Passed checks and CPU details are shown only if `verbose` is set.
pub(super) fn format_verdict(verdict: &Verdict, file: &Path, verbose: bool) -> String {
    let mut parts = vec![head(verdict, file)];
    if verbose || verdict.failed().is_some() {
        parts.push(checks(verdict, verbose));
    }
    if let Some(proven) = &verdict.proven {
        parts.extend(proven.snp.as_ref().map(|snp| processor(snp, verbose)));
        let claims = proven.claims.iter().fold(Table::pairs(), |mut table, (name, value)| {
            table.pair(name, value);
            table
        });
        parts.push(section("claims", &claims.to_string()));
    }
    if verdict.proven.is_some() && !verdict.unchecked.is_empty() {
        parts.push(section("not checked", &verdict.unchecked.join("\n")));
    }
    parts.extend(verdict.policy.as_ref().map(policy));
    parts.extend(verdict.key.as_ref().map(|bound| {
        let text = reason(bound).map_or_else(|| format!("{PASSED} bound"), |why| format!("{FAILED} NOT bound: {why}"));
        section("key", &text)
    }));
    parts.join("\n")
}

fn head(verdict: &Verdict, file: &Path) -> String {
    let mut table = Table::pairs();

    let text = match (verdict.failed(), verdict.exit()) {
        (Some(rejection), _) => format!("NOT VERIFIED: {rejection}"),
        (None, Some(_)) => "verified, but the evidence does NOT match the given policy or key".to_owned(),
        (None, None) => "verified".to_owned(),
    };
    table.pair("verdict", text);
    table.pair("evidence", file.display());
    table.pair("platform", verdict.platform.map_or("unknown", Platform::name));
    table.to_string()
}

fn checks(verdict: &Verdict, verbose: bool) -> String {
    let mut text = String::new();
    for (check, outcome) in &verdict.checks {
        let (mark, more) = match outcome {
            Outcome::Passed | Outcome::NotReached if !verbose => continue,
            Outcome::Passed => (PASSED, check.meaning().to_owned()),
            Outcome::Failed(why) => {
                let meaning = check.meaning();
                (FAILED, format!("{meaning}\nexpected {}\nfound    {}", why.expected, why.found))
            }
            Outcome::NotReached => (NOT_REACHED, "not reached".to_owned()),
        };
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{mark} {:22} {}", check.name(), indent_continuation_lines(&more, 25));
    }
    section("checks", &text)
}

fn processor(snp: &snp::Verified, verbose: bool) -> String {
    let report = &snp.report;
    let chain = &snp.chain;
    let family = chain.family();
    let mut table = Table::pairs();
    if verbose {
        table.pair("product", format!("AMD EPYC, {} ({family})", chain.product()));
        table.pair("root", format!("ARK-{family}, built in, key {}…", short(family.root())));
        table.pair("signed by", signer(chain));
    }
    table.pair("chip", hex::encode(report.chip_id()));
    for (name, tcb) in [
        ("firmware", report.reported_tcb(family)),
        ("  current", report.current_tcb(family)),
        ("  committed", report.committed_tcb(family)),
        ("  at launch", report.launch_tcb(family)),
    ] {
        table.pair(name, format!("{tcb} ({})", tcb.to_hex()));
    }
    section("processor", &table.to_string())
}

fn signer(chain: &snp::Chain) -> String {
    let lent = chain.provider().map(|provider| format!(", issued to {provider}")).unwrap_or_default();
    format!("{}{lent}, certificate {}…", chain.key().name(), short(&chain.chip().id()))
}

/// Formats the comparison with each policy, claim by claim.
pub(crate) fn policy(explained: &Explanation) -> String {
    let mut text = String::new();
    for alternative in &explained.alternatives {
        let is_closest = explained.alternatives.len() > 1 && explained.closest.as_ref() == Some(&alternative.name);
        let _ = writeln!(
            text,
            "{} {}{}",
            mark(alternative.met),
            alternative.name,
            alternative_suffix(alternative, is_closest)
        );
        for claim in &alternative.claims {
            let _ = writeln!(text, "  {} {}", mark(claim.met), format_claim(claim));
        }
    }
    section(if explained.met { "policy: met" } else { "policy: NOT met" }, &text)
}

fn alternative_suffix(alternative: &Alternative, is_closest: bool) -> &'static str {
    match (alternative.met, alternative.claims.is_empty(), is_closest) {
        (true, ..) => "",
        (false, true, _) => ": can never be met, because it has no requirements for this kind of evidence",
        (false, false, true) => ": NOT met (closest match)",
        (false, false, false) => ": NOT met",
    }
}

/// Formats the comparison of one claim with the values that a policy accepts.
pub(crate) fn format_claim(claim: &Explained) -> String {
    let found = claim.found.as_ref().map_or_else(|| "nothing".to_owned(), Value::to_string);
    let wanted = claim.wanted.iter().join(" or ");
    let wanted = if wanted.is_empty() { "no value is accepted".to_owned() } else { format!("expected {wanted}") };
    if claim.met { format!("{}: {found}", claim.claim) } else { format!("{}: {wanted}; found {found}", claim.claim) }
}

fn mark(holds: bool) -> &'static str {
    if holds { PASSED } else { FAILED }
}

fn section(title: &str, text: &str) -> String {
    format!("{title}\n  {}\n", indent_continuation_lines(text.trim_end(), 2))
}
