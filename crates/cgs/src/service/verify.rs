use std::path::PathBuf;

use client::{
    Invitation,
    assessment::{Assessment, Expectations, Level, Power, Verdict, assess},
};
use serde_json::json;

use crate::{
    context::{Context, Session},
    error::{CliError, Exit, Result},
    output::{Table, short},
    people::name_in_column,
};

/// File in the profile that stores the assessed state.
pub(crate) const JUDGED: &str = "judged.json";
/// The evidence format of nodes without hardware protection.
const VIRTUAL_PLATFORM: &str = "Insecure_Virtual";

/// Assess the service before trusting it
///
/// Shows the running application and the evidence for it, the constitution and its difference from
/// the one that ships with this program, the resume mode, the members, and what any single party
/// can do alone. With --invitation, compares the service with what was promised. The assessed state
/// is stored, and `cgs member activate` acknowledges exactly that state.
///
/// Without a UVM endorsement, a launch measurement proves that cgs runs only if it was computed from
/// a measured image that contains cgs. The command then warns, and the exit code is not affected.
///
/// Exit codes: 0 verified; 12 no evidence proves which program runs, as always on the virtual
/// platform (accept that for a trial with --accept virtual-platform); 13 the service is not as
/// promised.
///
///   cgs service verify --invitation ada-invitation.json
///   cgs service verify --expect-build 5d41402a...
///   cgs service verify --accept virtual-platform     # for trials
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ServiceVerifyArgs {
    /// Invitation to compare the service with, from `cgs member invite`
    #[arg(long, value_name = "FILE")]
    invitation: Option<PathBuf>,
    /// Required SHA-256 of the executable, 64 hex digits
    #[arg(long, value_name = "DIGEST", value_parser = digest)]
    expect_build: Option<String>,
    /// Exit with 0 despite this finding; repeatable
    #[arg(long, value_enum, value_name = "FINDING")]
    accept: Vec<Accepted>,
}

/// Findings that can be accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Accepted {
    /// The node runs without hardware protection, so its host can read and change everything
    VirtualPlatform,
}

fn digest(text: &str) -> Result<String, String> {
    let hex = text.strip_prefix("sha256:").unwrap_or(text).to_ascii_lowercase();
    if crypto::is_sha256(&hex) {
        Ok(hex)
    } else {
        Err("a SHA-256 digest has 64 hex digits".into())
    }
}

pub(super) async fn run(args: &ServiceVerifyArgs, session: &Session, context: &Context) -> Result {
    let invitation = args.invitation.as_deref().map(Invitation::read).transpose()?;
    let expectations = Expectations {
        constitution: sandbox::DEFAULT_CONSTITUTION,
        invitation: invitation.as_ref(),
        build: args.expect_build.as_deref(),
    };
    let assessment = assess(session, expectations).await?;
    print(&assessment, is_accepted(&assessment, &args.accept), context)?;
    match assessment.verdict() {
        Verdict::NotAsExpected => {
            // Discards an earlier assessment, which could otherwise still be acknowledged.
            context.profiles()?.forget(&session.profile, JUDGED)?;
            Err(CliError::Verdict(Exit::NotAsExpected))
        }
        verdict => {
            context
                .profiles()?
                .remember(&session.profile, JUDGED, &assessment.judged)?;
            if verdict == Verdict::Verified || is_accepted(&assessment, &args.accept) {
                Ok(())
            } else {
                Err(CliError::Verdict(Exit::NotVerifiable))
            }
        }
    }
}

/// Whether everything that could not be verified is accepted.
fn is_accepted(assessment: &Assessment, accepted: &[Accepted]) -> bool {
    let mut unverified = assessment
        .findings
        .iter()
        .filter(|finding| finding.level == Level::NotVerifiable);
    let is_virtual = assessment.judged.platform == VIRTUAL_PLATFORM;
    let accepts_evidence = is_virtual && accepted.contains(&Accepted::VirtualPlatform);
    unverified.all(|finding| finding.what == "evidence" && accepts_evidence)
}

fn print(assessment: &Assessment, is_accepted: bool, context: &Context) -> Result {
    let difference = constitution_difference(assessment);
    let value = json!({
        "verdict": verdict(assessment.verdict()),
        "findings": assessment.findings,
        "constitutionDifference": difference,
        "members": assessment.members,
        "alone": assessment.powers,
        "judged": assessment.judged,
    });
    context.show(&value, || text(assessment, is_accepted, &difference))
}

/// The difference between the shipped constitution and this one; empty if there is none.
pub(crate) fn constitution_difference(assessment: &Assessment) -> String {
    readable::texts(
        "shipped constitution",
        "this service",
        sandbox::DEFAULT_CONSTITUTION,
        &assessment.constitution,
    )
}

/// The verdict as text.
pub(crate) fn verdict(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Verified => "verified",
        Verdict::NotVerifiable => "application NOT verifiable",
        Verdict::NotAsExpected => "NOT AS EXPECTED: do not accept",
    }
}

fn text(assessment: &Assessment, is_accepted: bool, difference: &str) -> String {
    let mut findings = Table::pairs();
    for finding in &assessment.findings {
        findings.row([mark(finding.level).into(), finding.what.into(), finding.text.clone()]);
    }
    let mut members = Table::new(["MEMBER", "NAME", "STATUS", "RECOVERY", "VOTES"]);
    for member in &assessment.members {
        members.row([
            short(&member.id).into(),
            name_in_column(member),
            member.status.clone(),
            member.recovery_role.clone(),
            if member.is_counted() { "yes" } else { "no" }.into(),
        ]);
    }
    let alone = describe_powers(&assessment.powers);
    let rules = match difference {
        "" => String::new(),
        difference => format!("\nHow the constitution differs from the shipped one:\n{difference}"),
    };
    let verdict = match assessment.verdict() {
        Verdict::NotVerifiable if is_accepted => "accepted for a trial: nothing proves which program runs",
        Verdict::NotVerifiable if assessment.judged.platform == VIRTUAL_PLATFORM => {
            "application NOT verifiable, as always on the platform virtual. For a trial, add --accept virtual-platform"
        }
        Verdict::Verified if assessment.has_bare_measurement() => {
            "verified, but this proves which program runs only if the expected launch measurement covers cgs (see the warning)"
        }
        other => verdict(other),
    };
    format!("{findings}\n{members}\nWhat a single party can do alone:\n{alone}\n{rules}\nverdict: {verdict}\n")
}

/// Describes what each party can do alone.
fn describe_powers(powers: &[Power]) -> String {
    let mut parties: Vec<(&str, String)> = Vec::new();
    for power in powers {
        let what = power.what.replace("; ", ";\n    ");
        match parties.iter_mut().find(|(who, _)| *who == power.who) {
            Some((_, known)) => *known = format!("{known};\n    {what}"),
            None => parties.push((&power.who, what)),
        }
    }
    let describe = |(who, what): &(&str, String)| {
        let each = if who.contains(", ") { "each of " } else { "" };
        format!("  {each}{who}:\n    {what}")
    };
    parties.iter().map(describe).collect::<Vec<_>>().join("\n")
}

fn mark(level: Level) -> &'static str {
    match level {
        Level::Good => "good",
        Level::Note => "note",
        Level::Warning => "WARNING",
        Level::NotVerifiable => "NOT VERIFIABLE",
        Level::Failure => "FAILURE",
    }
}

#[cfg(test)]
mod tests {
    use client::assessment::Finding;

    use super::*;

    #[test]
    fn only_the_named_finding_is_accepted() {
        let assessment = |platform: &str, level: Level| {
            let judged = json!({
                "transaction_id": "2.1", "service": "", "status": "Open", "constitution_digest": "", "measurement": "",
                "application": {"name": "cgs", "version": "1", "build": ""}, "platform": platform, "resume": "auto",
                "recovery_threshold": 1, "members": {}, "accepted_proposals": [],
            });
            let finding = |what, level| Finding {
                level,
                what,
                text: String::new(),
            };
            Assessment {
                judged: serde_json::from_value(judged).unwrap(),
                constitution: String::new(),
                members: Vec::new(),
                findings: vec![finding("evidence", Level::NotVerifiable), finding("other", level)],
                powers: Vec::new(),
            }
        };
        let accepted = [Accepted::VirtualPlatform];
        assert!(is_accepted(&assessment(VIRTUAL_PLATFORM, Level::Warning), &accepted));
        assert!(!is_accepted(&assessment(VIRTUAL_PLATFORM, Level::Warning), &[]));
        assert!(!is_accepted(
            &assessment(VIRTUAL_PLATFORM, Level::NotVerifiable),
            &accepted
        ));
        assert!(!is_accepted(&assessment("AMD_SEV_SNP_v1", Level::Warning), &accepted));
    }

    #[test]
    fn each_party_is_listed_once() {
        let power = |who: &str, what: &str| Power {
            who: who.into(),
            what: what.into(),
        };
        let powers = [
            power("ada", "read; write"),
            power("ada, bo", "stop"),
            power("ada", "recover"),
        ];
        let shown = "  ada:\n    read;\n    write;\n    recover\n  each of ada, bo:\n    stop";
        assert_eq!(describe_powers(&powers), shown);
    }

    #[test]
    fn a_build_is_a_digest() {
        let hex = "AB".repeat(32);
        assert_eq!(digest(&format!("sha256:{hex}")), Ok("ab".repeat(32)));
        for bad in ["", "ab", &"zz".repeat(32)] {
            assert!(digest(bad).is_err(), "{bad}");
        }
    }
}
