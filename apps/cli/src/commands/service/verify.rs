use std::path::PathBuf;

use client::{
    Member, RecoveryRole,
    assessment::{
        Assessment, EVIDENCE, Expectations, Finding, IMAGE, Level, PROGRAM_ATTESTED, Power, RECOVERY_DRILLS, RESUME,
        SERVICE_KEY, Verdict, assess,
    },
    custody::{Concern, CustodyReport, Risk},
    protection::{Protection, ServiceProtection},
};
use itertools::Itertools;
use serde_json::json;
use tasks::{
    error::{Exit, Result, TaskError},
    members::directory::{member_json, roles},
};

use crate::{
    context::{Context, Session},
    hints,
    output::{Table, name_in_column, one_line, pluralise, short},
    support::{
        expected_programs::{ExpectedPrograms, ProgramArgs},
        gate::risk_parser,
    },
};

/// The evidence format reported by nodes that run without a TEE.
const VIRTUAL_PLATFORM: &str = "Insecure_Virtual";

/// Verify a service before you trust it
///
/// This command shows the software that the service runs and its attestation evidence, any differences
/// from the default constitution, the members, and who can do what without a vote. It also compares the
/// service with the invitation that you logged in with. Use --verbose to see every check that passed.
///
/// The report lists the groups of members that can decrypt the ledger now and after your activation,
/// the groups that can decrypt each of your deposits, earlier constitutions and stale keys. It also
/// checks the origin of every key that the service has had. If each is bound to a program that you
/// trust, no other program has held a key in any copy of the service, and `custody.serviceKey` is
/// `bound` in the JSON output. For a key below the firmware baseline, this assumes that no evidence was
/// forged.
///
/// The verified state is saved to your profile, and `cgs member activate` acknowledges exactly that
/// state. The profile refuses deposits after a mismatch, and while the report lists a risk that
/// you have not accepted. An acceptance covers only what this report shows, and not a later weakening.
///
/// The report gives one of three protection levels. The level covers every node, and every node that
/// the join policy would admit:
///
///   program attested
///       The nodes booted an image that you passed with --image, or run on Azure under a container
///       policy that you passed with --expect-host-data. Your profile remembers these options from
///       `cgs login`. A value from an invitation or from --expect-measurement is not enough.
///   memory encrypted, program not attested
///       The nodes run on SEV-SNP, but the evidence does not prove that they run cgs.
///   no protection
///       A node has no TEE, or its evidence is invalid or was recorded earlier.
///
/// The level affects the exit code only if you have supplied an image. Scripts can read it from the
/// `protection` field of the JSON output. It describes only the nodes, so also read `custody`,
/// `quorums` and `risks`.
///
/// For nodes in a TEE, the report also lists the limits that no verdict rules out: physical access or
/// control of the BIOS, firmware fixes that are not checked, and a withdrawal that a copy of the
/// service or your second machine undoes. Spark has run only on trusted hosts.
///
///   cgs service verify
///   cgs service verify --invitation ada-invitation.json
///   cgs service verify --image node-0.4.0-amd64.guest.json --processors 4
///   cgs service verify --expect-build 5d41402a...
///   cgs service verify --accept virtual-platform     # trust the host of a node without a TEE
///
/// Exit codes:
///    0  The service was verified
///   12  No evidence proves which software is running, as is always the case without a TEE, or the
///       program is attested but the custody of the service's keys cannot be proven
///   13  The service does not match the expected values
#[derive(Debug, Default, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ServiceVerifyArgs {
    /// Compare the service with an invitation file created by `cgs member invite`
    #[arg(long, value_name = "FILE")]
    invitation: Option<PathBuf>,
    /// Require the service's executable to have this SHA-256 digest (64 hex digits)
    #[arg(long, value_name = "DIGEST", value_parser = digest)]
    expect_build: Option<String>,
    #[command(flatten)]
    programs: ProgramArgs,
    /// Accept this risk for your activation and your deposits; can be repeated. With virtual-platform, a node without a
    /// TEE no longer causes exit code 12
    #[arg(long, value_name = "RISK", value_parser = risk_parser())]
    accept: Vec<Risk>,
    /// Whether the verification is a step of another command, which has already asked about the host.
    #[arg(skip)]
    is_step: bool,
}

fn digest(text: &str) -> Result<String, String> {
    let hex = text.strip_prefix("sha256:").unwrap_or(text).to_ascii_lowercase();
    if crypto::is_sha256(&hex) { Ok(hex) } else { Err("a SHA-256 digest must be 64 hex digits".into()) }
}

pub(super) async fn run(args: &ServiceVerifyArgs, context: &Context) -> Result {
    let expected = args.programs.load()?;
    context.online(async |session| verify(args, &expected, session, context).await).await.map(drop)
}

/// Verifies the service against what the profile expects, as a step of another command.
pub(crate) async fn accepting(
    risks: &[Risk],
    expected: &ExpectedPrograms,
    session: &Session,
    context: &Context,
) -> Result<(Assessment, CustodyReport)> {
    let args = ServiceVerifyArgs { accept: risks.to_vec(), is_step: true, ..ServiceVerifyArgs::default() };
    verify(&args, expected, session, context).await
}

async fn verify(
    args: &ServiceVerifyArgs,
    expected: &ExpectedPrograms,
    session: &Session,
    context: &Context,
) -> Result<(Assessment, CustodyReport)> {
    let invitation = args.invitation.as_deref().map(crate::support::invitation::read).transpose()?;
    let expectations = Expectations {
        constitution: sandbox::DEFAULT_CONSTITUTION,
        invitation: invitation.as_ref(),
        build: args.expect_build.as_deref(),
    };
    let (mut assessment, protection, report) = Box::pin(assess(session, expectations, &expected.trusted)).await?;
    let judged = &assessment.judged;
    if judged.platform != VIRTUAL_PLATFORM
        && let Some(text) = expected.explain_mismatch(&judged.measurement, &judged.application)
    {
        let finding = Finding::new(Level::Failure, IMAGE, text);
        assessment.findings.insert(0, finding);
    }
    // Record the result before printing it, so that a closed pipe cannot hide a mismatch from the profile.
    let outcome = session.record_verification(&assessment, &report, invitation.as_ref(), &args.accept).await?;
    let has_passed = outcome == Verdict::Verified;
    for finding in &mut assessment.findings {
        finding.text = hints::finding(&finding.text, &finding.hints);
    }
    if args.is_step && !context.verbose && has_passed && is_ordinary_without_tee(&assessment) {
        // A founder that is still alone has nobody else to be warned about.
        let warnings = further_warnings(&assessment.findings).filter(|_| assessment.members.len() > 1);
        context.warn_each(warnings.map(|finding| one_line(&finding.text)));
    } else {
        print(&assessment, &protection, &report, has_passed, context)?;
    }
    match outcome {
        Verdict::Verified => Ok((assessment, report)),
        Verdict::NotVerifiable => Err(TaskError::Verdict(Exit::NotVerifiable)),
        Verdict::NotAsExpected => Err(TaskError::Verdict(Exit::NotAsExpected)),
    }
}

/// Returns whether the service has the default rules and equal members, and its host can do anything. The report then
/// adds nothing to its warnings.
fn is_ordinary_without_tee(assessment: &Assessment) -> bool {
    let is_equal = |member: &Member| member.recovery_role == RecoveryRole::Participant && roles(member) == "votes";
    assessment.judged.platform == VIRTUAL_PLATFORM
        && assessment.constitution == sandbox::DEFAULT_CONSTITUTION
        && assessment.members.iter().all(is_equal)
}

/// Returns the warnings that do not follow from the host's power over a node without a TEE.
fn further_warnings(findings: &[Finding]) -> impl Iterator<Item = &Finding> {
    let warnings = findings.iter().filter(|finding| finding.level >= Level::Warning);
    warnings.filter(|finding| ![EVIDENCE, RESUME, SERVICE_KEY].contains(&finding.what))
}

fn print(
    assessment: &Assessment,
    protection: &ServiceProtection,
    report: &CustodyReport,
    has_passed: bool,
    context: &Context,
) -> Result {
    let difference = constitution_difference(assessment);
    let value = json!({
        "verdict": assessment.verdict().to_string(),
        "protection": protection.level,
        "nodes": protection.nodes,
        "protectionLimits": protection.limits,
        "custody": report.custody,
        "quorums": report.quorums,
        "risks": report.risks,
        "findings": assessment.findings,
        "constitutionDifference": difference,
        "members": assessment.members.iter().map(member_json).collect::<Vec<_>>(),
        "alone": assessment.powers,
        "judged": assessment.judged,
    });
    context.show(&value, || {
        let concerns: Vec<Concern> = report.risks.iter().map(|finding| finding.concern).collect();
        let weakness = weakest_custody(&concerns, &report.custody.keys);
        let headline = headline(assessment, weakness.as_deref(), has_passed);
        format!("{headline}\n\n{}", details(assessment, &difference, context.verbose))
    })
}

/// Returns a diff between the default constitution and the service's constitution, or an empty string if they are
/// identical.
fn constitution_difference(assessment: &Assessment) -> String {
    text_diff::texts("default constitution", "this service", sandbox::DEFAULT_CONSTITUTION, &assessment.constitution)
}

/// Whether a finding is shown only with `--verbose`. This applies to passed checks that do not identify the service or
/// its software, and to the recovery drill count.
fn is_detail(finding: &Finding) -> bool {
    const IDENTIFYING: [&str; 6] = ["service", SERVICE_KEY, EVIDENCE, PROGRAM_ATTESTED, "constitution", "application"];
    match finding.level {
        Level::Good => !IDENTIFYING.contains(&finding.what),
        Level::Note => finding.what == RECOVERY_DRILLS,
        Level::Warning | Level::NotVerifiable | Level::Failure => false,
    }
}

/// Formats the findings, followed by a count of the passed checks that were omitted.
fn describe_findings(findings: &[Finding], verbose: bool) -> String {
    let (hidden, shown): (Vec<&Finding>, Vec<&Finding>) =
        findings.iter().partition(|finding| !verbose && is_detail(finding));
    let mut table = Table::pairs();
    for finding in shown {
        table.row([mark(finding.level).into(), finding.what.into(), finding.text.clone()]);
    }
    let is_of_invitation = |finding: &&Finding| finding.what.starts_with("invitation");
    let mut of_invitation = findings.iter().filter(is_of_invitation).peekable();
    if !verbose && of_invitation.peek().is_some() && of_invitation.all(|finding| finding.level == Level::Good) {
        table.row([mark(Level::Good), "invitation", "the service matches your invitation"].map(str::to_owned));
    }
    match hidden.iter().filter(|finding| finding.level == Level::Good).count() {
        0 => table.to_string(),
        passed => format!("{table}Use --verbose to see {} that passed.\n", pluralise(passed as u64, "more check")),
    }
}

/// Summarises the verification, starting with its weakest result.
fn headline(assessment: &Assessment, weakness: Option<&str>, has_passed: bool) -> String {
    let protection = assessment.protection();
    let is_virtual = assessment.judged.platform == VIRTUAL_PLATFORM;
    let verdict = match (assessment.verdict(), weakness) {
        (Verdict::NotVerifiable, _) if has_passed && is_virtual => {
            "accepted. The node runs without a TEE, so its host can read your data and change everything".into()
        }
        (Verdict::NotVerifiable, _) if protection == Protection::ProgramAttested => match has_passed {
            true => "accepted, although other programs may have held the service's keys".into(),
            false => {
                "NOT verifiable, because other programs may have held the service's keys. To trust the founder and \
                      the hosts, pass --accept unproven-custody"
                    .into()
            }
        },
        (Verdict::NotVerifiable, _) if has_passed => "accepted, although the software cannot be verified".into(),
        (Verdict::NotVerifiable, _) if is_virtual => {
            "NOT verifiable, because the node runs without a TEE. To trust its host, pass --accept virtual-platform"
                .into()
        }
        (Verdict::Verified, _) if protection < Protection::ProgramAttested => {
            "verified, but the expected values do not prove that the service runs cgs (see the warnings below)".into()
        }
        (Verdict::Verified, Some(weakness)) => format!("verified, but {weakness} (see the warnings below)"),
        (other, _) => other.to_string(),
    };
    let custody = weakness.map(|weakness| format!("\ncustody: {weakness}"));
    format!("verdict: {verdict}\nprotection: {protection}{}", custody.unwrap_or_default())
}

/// Describes the most serious of the concerns that are not about the nodes' protection. Accepting a risk does not remove
/// it, so accepted concerns count too.
fn weakest_custody(concerns: &[Concern], keys: &client::custody::KeyHistory) -> Option<String> {
    const BY_SEVERITY: [(Concern, &str); 11] = [
        (Concern::InvalidOrigin, "the origin of a service key is invalid"),
        (Concern::WrongRecoveryKey, "the recovery key registered for you is not your own"),
        (Concern::OldService, "the founder may be able to decrypt your deposits alone"),
        (Concern::StaleKey, "a key in use was readable by too few members"),
        (Concern::Unchecked, "the custody of your deposits could not be checked"),
        (Concern::CustomConstitution, "the service has had a custom constitution"),
        (Concern::AutomaticApproval, "an operator's proposals need no vote"),
        (Concern::UnwitnessedRestarts, "the host can restart the service without the members"),
        (Concern::TransferableKey, "the service's first key was transferable"),
        (Concern::UnprovenKey, "a service key may have reached software that you do not trust"),
        (Concern::ForgeableEvidence, "the evidence of Milan processors can be forged"),
    ];
    let (weakest, summary) = BY_SEVERITY.iter().find(|(concern, _)| concerns.contains(concern))?;
    Some(match keys.missing_fixes() {
        Some(flaws) if *weakest == Concern::ForgeableEvidence && !keys.has_admitted_milan() => {
            format!("a service key has admitted machines that are exposed to {flaws}")
        }
        _ => (*summary).to_owned(),
    })
}

fn details(assessment: &Assessment, difference: &str, verbose: bool) -> String {
    let findings = describe_findings(&assessment.findings, verbose);
    let mut members = Table::new(["MEMBER", "NAME", "STATUS", "RECOVERY", "VOTES"]);
    for member in &assessment.members {
        members.row([
            short(&member.id).into(),
            name_in_column(member),
            member.status.to_string(),
            member.recovery_role.to_string(),
            if member.is_counted() { "yes" } else { "no" }.into(),
        ]);
    }
    let alone = describe_powers(&assessment.powers);
    let rules = match difference {
        "" => String::new(),
        difference => format!("\nDifferences from the default constitution:\n{difference}"),
    };
    format!("{findings}\n{members}\nWhat each party can do alone:\n{alone}\n{rules}")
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
    parties.iter().map(describe).join("\n")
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
    use super::*;

    #[test]
    fn only_passed_checks_are_hidden_without_verbose() {
        let finding = |level, what| Finding::new(level, what, "text");
        let mut findings = vec![
            finding(Level::Warning, "resume"),
            finding(Level::Note, "who can read"),
            finding(Level::Good, "constitution"),
            finding(Level::Good, "node key"),
            finding(Level::Good, "invitation: build"),
        ];
        let brief = describe_findings(&findings, false);
        for shown in ["resume", "who can read", "constitution", "matches your invitation", "2 more checks"] {
            assert!(brief.contains(shown), "{brief}");
        }
        assert!(!brief.contains("node key") && describe_findings(&findings, true).contains("node key"));
        findings.push(finding(Level::Failure, "invitation: service"));
        let failed = describe_findings(&findings, false);
        assert!(failed.contains("invitation: service") && !failed.contains("matches"), "{failed}");
    }

    #[test]
    fn only_explicitly_accepted_finding_is_waived() {
        let assessment = |platform: &str, level: Level| {
            let judged = json!({
                "transaction_id": "2.1", "service": "", "status": "Open", "constitution_digest": "", "measurement": "",
                "application": {"name": "cgs", "version": "1", "build": ""}, "platform": platform, "resume": "auto",
                "recovery_threshold": 1, "members": {}, "accepted_proposals": [],
            });
            let finding = |what, level| Finding::new(level, what, "");
            Assessment {
                judged: serde_json::from_value(judged).unwrap(),
                constitution: String::new(),
                members: Vec::new(),
                findings: vec![finding("evidence", Level::NotVerifiable), finding("other", level)],
                powers: Vec::new(),
            }
        };
        let accepted = [Risk::VirtualPlatform];
        let is_accepted =
            |assessment: &Assessment, risks: &[Risk]| assessment.verdict_accepting(risks) == Verdict::Verified;
        assert!(is_accepted(&assessment(VIRTUAL_PLATFORM, Level::Warning), &accepted));
        assert!(!is_accepted(&assessment(VIRTUAL_PLATFORM, Level::Warning), &[]));
        assert!(!is_accepted(&assessment(VIRTUAL_PLATFORM, Level::NotVerifiable), &accepted));
        assert!(!is_accepted(&assessment("AMD_SEV_SNP_v1", Level::Warning), &accepted));
    }

    #[test]
    fn old_service_outweighs_a_transferable_key() {
        let weakest = |concerns: &[Concern]| {
            weakest_custody(concerns, &client::custody::KeyHistory::default()).unwrap_or_default()
        };
        assert!(weakest(&[Concern::TransferableKey, Concern::OldService]).contains("decrypt your deposits alone"));
        assert!(weakest(&[Concern::UnattestedProgram, Concern::TransferableKey]).contains("transferable"));
        assert_eq!(weakest(&[Concern::VirtualPlatform]), "");
    }

    #[test]
    fn each_party_is_listed_once() {
        let power = |who: &str, what: &str| Power { who: who.into(), what: what.into() };
        let powers = [power("ada", "read; write"), power("ada, bo", "stop"), power("ada", "recover")];
        let shown = "  ada:\n    read;\n    write;\n    recover\n  each of ada, bo:\n    stop";
        assert_eq!(describe_powers(&powers), shown);
    }

    #[test]
    fn build_argument_must_be_sha256_digest() {
        let hex = "AB".repeat(32);
        assert_eq!(digest(&format!("sha256:{hex}")), Ok("ab".repeat(32)));
        for bad in ["", "ab", &"zz".repeat(32)] {
            assert!(digest(bad).is_err(), "{bad}");
        }
    }
}
