//! Describes a service assessment in plain language, for members who are deciding whether to join and for those who
//! already have.

use client::{
    Member,
    assessment::{
        ACPI, ALL_BUT_ONE, ANY_PARTY, Assessment, CUSTODY, DEPOSITS, EACH_MEMBER, EARLIER_CONSTITUTIONS,
        EARLIER_HOLDERS, EVIDENCE, Finding, HOST_OPERATOR, IMAGE, IMAGE_BUILD, LAUNCH_MEASUREMENT, LIMITS, Level,
        NO_PROTECTION, PRIVATE_KEYS, PROGRAM_ATTESTED, PROGRAM_NOT_ATTESTED, Power, QUORUMS, RECOVERY_DRILLS,
        RECOVERY_KEY, REMOVED_NODES, RISK, SERVICE_CERTIFICATE, SERVICE_KEY, TOKEN_AUDIENCE, Verdict,
    },
    protection::Protection,
};
use itertools::Itertools;
use text_diff::sentence;

/// An assessment's verdict as a sentence whose second half is highlighted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VerdictSummary {
    /// First, unhighlighted half of the verdict sentence. Empty if the highlighted half, `end`, is a complete sentence.
    pub(crate) begin: &'static str,
    /// CSS class of the highlighted second half of the verdict sentence: `good`, `unsure` or `no`.
    pub(crate) class: &'static str,
    /// The highlighted second half of the verdict sentence.
    pub(crate) end: &'static str,
    /// An explanation of what the verdict means for the reader.
    pub(crate) lead: &'static str,
}

/// The result of checking one property of the service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PropertyCheck {
    pub(crate) label: &'static str,
    /// CSS class of the finding: `ok`, `unsure`, `no` or empty.
    pub(crate) class: &'static str,
    /// A sentence that describes the finding.
    pub(crate) text: String,
}

/// Actions that certain parties can take without anyone else's agreement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UnilateralPowers {
    /// The parties' names.
    pub(crate) who: Vec<String>,
    /// The actions that the parties in `who` can take without anyone else's agreement, one sentence each.
    pub(crate) what: Vec<String>,
}

/// Explains what the host can do to a service that runs without a TEE.
const NO_TEE_WARNING: &str = "The service is running without hardware protection (a trusted execution \
     environment, or TEE). Whoever controls its machine can read and change everything in it, including your keys, \
     and can therefore read your data.";

/// Explains what the host may be able to do if the evidence does not identify the program.
const NOT_ATTESTED_WARNING: &str = "The hardware encrypts the service’s memory, but you have not verified which \
     program it is running. The machine’s administrator could be running a program that reveals all keys. Ask your \
     engineer to verify the node image or container policy.";

/// Explains what attestation proves, and what it leaves open.
const ATTESTED: &str = "The nodes run a program that you have verified, and the hardware hides their memory from the \
     host (remote attestation). The checks below show the limits of this protection, and \
     whether any other program can have held the service’s keys.";

/// Explains the risk of a protection level, or returns `None` if the program is attested.
pub(crate) fn protection_warning(level: Protection) -> Option<&'static str> {
    match level {
        Protection::None => Some(NO_TEE_WARNING),
        Protection::MemoryEncrypted => Some(NOT_ATTESTED_WARNING),
        Protection::ProgramAttested => None,
    }
}

/// Summarises an assessment for an invited party that has not joined yet.
pub(crate) fn summarize_for_invitee(assessment: &Assessment) -> VerdictSummary {
    let refused = "Do not join. The service does not match your invitation.";
    let whom = "Contact the member that invited you. Do not use any address or phone number shown on this page.";
    VerdictSummary::new(assessment, ["The service matches your invitation,", refused, whom])
}

/// Summarises an assessment for an existing member.
pub(crate) fn summarize_for_member(assessment: &Assessment) -> VerdictSummary {
    let refused = "Do not sign anything. The service does not match what was agreed.";
    let whom = "Contact the other members. Do not use any address or phone number shown on this page.";
    let begin = match assessment.verdict() {
        Verdict::Verified if assessment.protection() == Protection::ProgramAttested => {
            "The service is running as agreed,"
        }
        _ => "The service reports the agreed configuration,",
    };
    VerdictSummary::new(assessment, [begin, refused, whom])
}

impl VerdictSummary {
    /// Chooses the wording for the assessment's verdict. `refused` is shown if the service must not be used, and `whom`
    /// says who to contact in that case.
    fn new(assessment: &Assessment, [begin, refused, whom]: [&'static str; 3]) -> Self {
        let warning = protection_warning(assessment.protection());
        let has_custody_warning = (assessment.findings.iter()).any(|finding| {
            finding.level >= Level::Warning && [RISK, DEPOSITS, CUSTODY, SERVICE_KEY].contains(&finding.what)
        });
        let (begin, class, end, lead) = match (assessment.verdict(), warning) {
            (Verdict::NotAsExpected, _) => ("", "no", refused, whom),
            (_, None) if has_custody_warning => (begin, "unsure", "but others could obtain your keys.", ATTESTED),
            (Verdict::Verified, None) => (begin, "good", "and the hardware confirms it.", ATTESTED),
            (Verdict::NotVerifiable, None) => (begin, "unsure", "but some checks could not be completed.", ATTESTED),
            (_, Some(warning)) => (begin, "unsure", "but its software cannot be verified.", warning),
        };
        Self { begin, class, end, lead }
    }
}

/// The evidence format of the virtual platform, which has no TEE.
pub(crate) const VIRTUAL_PLATFORM: &str = "Insecure_Virtual";

/// How the findings about one property of the service are put into words.
#[derive(Debug, Clone, Copy)]
enum Wording {
    /// The assessment's own sentences, in one check.
    Joined,
    /// The assessment's own sentences, each in a check of its own.
    Separate,
    Protection,
    Software,
    Service,
    Rules,
    Version,
    Restart,
    Membership,
    Connection,
    Certificates,
    SignIn,
    PrivateKeys,
}

/// Returns the results of all checks in a fixed order. Checks against an invitation are grouped with the other checks
/// of the same property.
pub(crate) fn checks(assessment: &Assessment) -> Vec<PropertyCheck> {
    const ORDER: [(&str, Wording, &[&str]); 23] = [
        ("Protection", Wording::Protection, &[NO_PROTECTION, PROGRAM_NOT_ATTESTED, PROGRAM_ATTESTED]),
        ("Software", Wording::Software, &[EVIDENCE, "invitation: build", IMAGE_BUILD, LAUNCH_MEASUREMENT]),
        ("Limits of attestation", Wording::Joined, &[IMAGE, ACPI, REMOVED_NODES, LIMITS]),
        ("Who can decrypt", Wording::Joined, &[QUORUMS]),
        ("Your stored keys", Wording::Separate, &[DEPOSITS]),
        ("Risk", Wording::Separate, &[RISK]),
        ("Your recovery key", Wording::Joined, &[RECOVERY_KEY]),
        ("Service key", Wording::Joined, &[SERVICE_KEY]),
        ("History", Wording::Joined, &[CUSTODY]),
        ("Service", Wording::Service, &["service", "invitation: service"]),
        ("Rules", Wording::Rules, &["constitution", "invitation: constitution"]),
        ("Earlier rules", Wording::Separate, &[EARLIER_CONSTITUTIONS]),
        ("Version", Wording::Version, &["application", "invitation: version"]),
        ("Restart", Wording::Restart, &["resume", "invitation: resume"]),
        ("Your membership", Wording::Membership, &["invitation: member"]),
        ("Recovery", Wording::Joined, &["recovery"]),
        ("Who can recover", Wording::Joined, &["who can recover"]),
        ("Connection", Wording::Connection, &["node key"]),
        ("Certificates", Wording::Certificates, &[SERVICE_CERTIFICATE, "node certificate"]),
        ("Sign-in", Wording::SignIn, &[TOKEN_AUDIENCE]),
        ("Private keys", Wording::PrivateKeys, &[PRIVATE_KEYS]),
        ("Recovery drills", Wording::Joined, &[RECOVERY_DRILLS]),
        ("Who can read", Wording::Joined, &["who can read"]),
    ];
    let known = |what: &str| ORDER.iter().any(|(_, _, names)| names.contains(&what));
    let named = ORDER.iter().flat_map(|&(label, wording, names)| {
        let findings: Vec<&Finding> = names
            .iter()
            .flat_map(|name| assessment.findings.iter().filter(move |finding| finding.what == *name))
            .collect();
        checks_for_property(label, wording, &findings, assessment)
    });
    let others = assessment.findings.iter().filter(|finding| !known(finding.what));
    let others = others.map(|finding| PropertyCheck::new(finding.what, finding.level, sentence(&finding.text)));
    named.chain(others).collect()
}

impl PropertyCheck {
    /// Returns whether the check did anything but pass. A note counts, because notes state the limits of the protection.
    pub(crate) fn is_concern(&self) -> bool {
        self.class != "ok"
    }

    fn new(label: &'static str, level: Level, text: impl Into<String>) -> Self {
        let class = match level {
            Level::Good => "ok",
            Level::Note => "",
            Level::Warning | Level::NotVerifiable => "unsure",
            Level::Failure => "no",
        };
        Self { label, class, text: text.into() }
    }
}

/// Summarises the findings for one property. Failures keep the assessment's own wording, which includes the mismatched
/// values.
fn checks_for_property(
    label: &'static str,
    wording: Wording,
    findings: &[&Finding],
    assessment: &Assessment,
) -> Vec<PropertyCheck> {
    let failures: Vec<PropertyCheck> = findings
        .iter()
        .filter(|finding| finding.level == Level::Failure)
        .map(|finding| PropertyCheck::new(label, finding.level, sentence(&finding.text)))
        .collect();
    if !failures.is_empty() {
        return failures;
    }
    // The virtual platform has no finding about its level, but the level is always shown.
    let unreported = matches!(wording, Wording::Protection).then_some(Level::Warning);
    let Some(level) = findings.iter().map(|finding| finding.level).max().or(unreported) else {
        return Vec::new();
    };
    let is_promised = findings.iter().any(|finding| finding.what.starts_with("invitation: "));
    let subject = findings.first().map_or("", |finding| finding.subject());
    // If the service merely reports a value about itself and that value was compared with the invitation, show the
    // check as passed, although the comparison does not prove the value.
    let level = if is_promised && level == Level::Note { Level::Good } else { level };
    let text = match wording {
        Wording::Protection => {
            let reasons = findings.iter().map(|finding| finding.text.as_str());
            let parts = [assessment.protection().label()].into_iter().chain(reasons);
            parts.map(sentence).join(" ")
        }
        Wording::Software => describe_software(level, assessment),
        Wording::Service if is_promised => "The service certificate matches your invitation.".into(),
        Wording::Service if level == Level::Note => {
            "This is the service that you joined. Its certificate has been renewed.".into()
        }
        Wording::Service => "The certificate confirms that this is the service that you joined.".into(),
        Wording::Rules if level == Level::Good => {
            "The default rules apply. Changes need every member's approval, and any member can stop processing.".into()
        }
        Wording::Rules => "This service uses custom rules.".into(),
        Wording::Version => {
            let application = &assessment.judged.application;
            let source = if is_promised { "as specified in the invitation" } else { "as reported by the service" };
            format!("{} {}, {source}.", application.name, application.version)
        }
        Wording::Restart => describe_restart_mode(&assessment.judged.resume).into(),
        Wording::Membership => "The invitation matches your key.".into(),
        Wording::Connection => "You are connected directly to the node that was checked.".into(),
        // These findings can begin with the name of a member or contract, or with a digest.
        Wording::Separate => {
            let check =
                |finding: &&Finding| PropertyCheck::new(label, finding.level, sentence_of_finding(finding.subject()));
            return findings.iter().map(check).collect();
        }
        Wording::Certificates => return certificate_checks(label, findings),
        Wording::SignIn => describe_sign_in(level, subject),
        Wording::PrivateKeys if level == Level::Good => "No private keys were found in the public records.".into(),
        Wording::PrivateKeys => format!(
            "Some private keys were published and cannot be removed from the ledger. Replace these keys: {subject}."
        ),
        Wording::Joined => findings.iter().map(|finding| sentence(finding.subject())).join(" "),
    };
    vec![PropertyCheck::new(label, level, text)]
}

fn describe_software(level: Level, assessment: &Assessment) -> String {
    if assessment.judged.platform == VIRTUAL_PLATFORM {
        return "The software cannot be verified, because remote attestation requires a machine with a TEE.".into();
    }
    if assessment.has_bare_measurement() {
        let expected = if level == Level::NotVerifiable {
            "You have not been given an expected launch measurement."
        } else {
            "The launch measurement matches the expected value."
        };
        return format!(
            "{expected} A measurement only verifies the software if it was computed from an image that contains cgs."
        );
    }
    match (level, assessment.protection()) {
        (Level::Good, Protection::ProgramAttested) => "The hardware confirms that the expected software is running.",
        (Level::Good, _) => "The node that you are connected to presents evidence with the expected values.",
        _ => "The node's evidence meets the join policy. You have not been given an expected value to compare it with.",
    }
    .into()
}

fn describe_restart_mode(mode: &str) -> &'static str {
    match mode {
        "auto" => {
            "The service restarts automatically. The host could roll it back to an older state, but your machine \
             would detect this."
        }
        "witnessed" => {
            "The service restarts automatically, but your data is withheld until you confirm that \
             nothing is missing."
        }
        "recovery" => "Restarting the service requires the members' recovery shares.",
        _ => "The service does not report how it restarts.",
    }
}

fn certificate_checks(label: &'static str, findings: &[&Finding]) -> Vec<PropertyCheck> {
    let ending = |finding: &&Finding| {
        let ends = finding.subject();
        let whose = if finding.what == SERVICE_CERTIFICATE { "service" } else { "node" };
        PropertyCheck::new(
            label,
            finding.level,
            format!("The {whose} certificate {ends}. Renewing it requires a vote."),
        )
    };
    findings.iter().map(ending).collect()
}

fn describe_sign_in(level: Level, tokens: &str) -> String {
    if level == Level::Good {
        return "Users must present tokens that were issued for this service.".into();
    }
    format!("Users can sign in with {tokens}, even if the tokens were issued for other services.")
}

pub(crate) fn count_voting_members(members: &[Member]) -> usize {
    members.iter().filter(|member| member.decides()).count()
}

/// Returns what each party can do unilaterally, grouping parties that have the same powers.
pub(crate) fn unilateral_powers(powers: &[Power]) -> Vec<UnilateralPowers> {
    let mut all: Vec<UnilateralPowers> = Vec::new();
    for power in powers {
        let name = |party| match party {
            HOST_OPERATOR => "The host",
            ANY_PARTY => "Each party",
            EACH_MEMBER => "Each member",
            ALL_BUT_ONE => "All members but one, acting together",
            EARLIER_HOLDERS => "Earlier share holders, such as the founder",
            name => name,
        };
        let who: Vec<String> = power.parties().map(|party| name(party).to_owned()).collect();
        let what = power.actions().map(sentence);
        match all.iter_mut().find(|known| known.who == who) {
            Some(known) => known.what.extend(what),
            None => all.push(UnilateralPowers { who, what: what.collect() }),
        }
    }
    all
}

/// Formats a finding as a sentence. It is capitalised only if its first word cannot be a name or a digest.
pub(crate) fn sentence_of_finding(text: &str) -> String {
    let first = text.split(' ').next().unwrap_or_default();
    if ["a", "an", "each", "the", "this", "you", "your"].contains(&first) { sentence(text) } else { format!("{text}.") }
}

/// Formats a policy warning as a sentence. A leading claim name is not capitalised.
pub(crate) fn warning(text: &str) -> String {
    let first = text.split(' ').next().unwrap_or_default();
    if first.bytes().all(|byte| byte.is_ascii_alphabetic()) { sentence(text) } else { format!("{text}.") }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn warning_is_capitalised_unless_it_starts_with_claim() {
        assert_eq!(warning("everybody gets it"), "Everybody gets it.");
        assert_eq!(warning("x-ms-a \"b\" is open"), "x-ms-a \"b\" is open.");
    }

    fn assessment(platform: &str, findings: &[(&'static str, Level, &str)]) -> Assessment {
        let judged = json!({
            "transaction_id": "2.1", "service": "", "status": "Open", "constitution_digest": "", "measurement": "",
            "application": {"name": "cgs", "version": "1.2.0", "build": ""}, "platform": platform, "resume": "auto",
            "recovery_threshold": 2, "accepted_proposals": [],
            "members": {},
        });
        let member = |status: &str| {
            let member = json!({"memberId": "a", "certificate": "", "recoveryRole": "Participant", "status": status});
            serde_json::from_value(member).unwrap()
        };
        let finding = |(what, level, text): &(&'static str, Level, &str)| Finding::new(*level, what, *text);
        Assessment {
            judged: serde_json::from_value(judged).unwrap(),
            constitution: String::new(),
            members: vec![member("Active"), member("Active"), member("Active"), member("Accepted")],
            findings: findings.iter().map(finding).collect(),
            powers: Vec::new(),
        }
    }

    #[test]
    fn unattested_software_is_never_shown_as_good() {
        let plain = assessment(
            VIRTUAL_PLATFORM,
            &[("evidence", Level::NotVerifiable, "x"), ("invitation: build", Level::Good, "b")],
        );
        assert_eq!((summarize_for_invitee(&plain).class, summarize_for_member(&plain).class), ("unsure", "unsure"));
        let checks = checks(&plain);
        let shown: Vec<_> = checks.iter().map(|check| (check.label, check.class)).collect();
        assert_eq!(shown, [("Protection", "unsure"), ("Software", "unsure")]);
        assert_eq!(checks[0].text, "No protection.");
        assert!(summarize_for_member(&plain).lead.contains("without hardware protection"));
    }

    #[test]
    fn matching_evidence_is_shown_as_proof_only_if_program_is_attested() {
        for (name, level, class, text) in [
            (PROGRAM_ATTESTED, Level::Good, "good", "Program attested. Why."),
            (PROGRAM_NOT_ATTESTED, Level::Warning, "unsure", "Memory encrypted, program not attested. Why."),
            (NO_PROTECTION, Level::Warning, "unsure", "No protection. Why."),
        ] {
            let service = assessment("AMD_SEV_SNP_v1", &[("evidence", Level::Good, "x"), (name, level, "why")]);
            assert_eq!(service.verdict(), Verdict::Verified);
            for summary in [summarize_for_invitee(&service), summarize_for_member(&service)] {
                assert_eq!(summary.class, class, "{name}");
            }
            assert_eq!(checks(&service)[0].text, text);
        }
    }

    #[test]
    fn attested_service_is_not_good_while_one_member_can_decrypt() {
        let risk = "ada could decrypt your deposits alone";
        let service = assessment(
            "AMD_SEV_SNP_v1",
            &[
                (PROGRAM_ATTESTED, Level::Good, "why"),
                (RISK, Level::Warning, &format!("{risk} (custom-rules)")),
                (RISK, Level::Warning, "the CA key is stale"),
            ],
        );
        let summary = summarize_for_member(&service);
        assert_eq!((summary.class, summary.end), ("unsure", "but others could obtain your keys."));
        let texts: Vec<String> = checks(&service).into_iter().skip(1).map(|check| check.text).collect();
        assert_eq!(texts, [format!("{risk}."), "The CA key is stale.".to_owned()]);
    }

    #[test]
    fn failed_check_shows_its_values() {
        let other = assessment(
            VIRTUAL_PLATFORM,
            &[
                ("constitution", Level::Good, "the shipped one"),
                ("invitation: constitution", Level::Failure, "aa, but bb was promised"),
                ("of tomorrow", Level::Warning, "look here"),
            ],
        );
        assert_eq!(summarize_for_invitee(&other).class, "no");
        let shown: Vec<_> = checks(&other).into_iter().map(|check| (check.label, check.class, check.text)).collect();
        assert_eq!(
            shown,
            [
                ("Protection", "unsure", "No protection.".to_owned()),
                ("Rules", "no", "Aa, but bb was promised.".to_owned()),
                ("of tomorrow", "unsure", "Look here.".to_owned()),
            ]
        );
    }

    #[test]
    fn checks_against_invitation_mention_invitation() {
        let promised = assessment(
            VIRTUAL_PLATFORM,
            &[
                ("application", Level::Note, "as the node reports"),
                ("invitation: version", Level::Good, "1.2.0, as promised"),
                ("recovery", Level::Good, "requires 2 of the 3 recovery shares"),
            ],
        );
        let texts: Vec<String> = checks(&promised).into_iter().map(|check| check.text).collect();
        assert_eq!(
            texts,
            ["No protection.", "cgs 1.2.0, as specified in the invitation.", "Requires 2 of the 3 recovery shares."]
        );
    }

    #[test]
    fn check_text_omits_cli_commands() {
        let text = "tokens of https://a, https://b are accepted for any audience, so … cgs jwt-issuer set-audiences";
        let shown = checks(&assessment(VIRTUAL_PLATFORM, &[("token audience", Level::Warning, text)]));
        assert_eq!(
            shown[1].text,
            "Users can sign in with tokens of https://a, https://b, even if the tokens were issued for other \
             services."
        );
    }

    #[test]
    fn parties_with_same_powers_are_grouped() {
        let power = |what: &str| Power { who: "ada, birch".into(), what: what.into() };
        let expected = UnilateralPowers {
            who: vec!["ada".into(), "birch".into()],
            what: vec!["Reject a contract.".into(), "Change drafts.".into(), "Read all.".into()],
        };
        assert_eq!(unilateral_powers(&[power("reject a contract; change drafts"), power("read all")]), [expected]);
    }
}
