//! The assessment of a service in words, for members who judge it before they join, and afterwards.

use client::{
    Member,
    assessment::{
        ALL_BUT_ONE, ANY_PARTY, Assessment, EACH_MEMBER, Finding, HOST_OPERATOR, LAUNCH_MEASUREMENT, Level, Power,
        Verdict,
    },
};

/// The result of an assessment as a sentence, whose second half is marked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Judgement {
    /// First half of the sentence; empty if the second one says everything.
    pub(crate) begin: &'static str,
    /// Class of the second half: `good`, `unsure` or `no`.
    pub(crate) class: &'static str,
    /// Second half of the sentence.
    pub(crate) end: &'static str,
    /// What follows from it.
    pub(crate) lead: &'static str,
}

/// One property of the service, and what was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Check {
    /// Name of the property.
    pub(crate) label: &'static str,
    /// Class of the sentence: `ok`, `unsure`, `no`, or none.
    pub(crate) class: &'static str,
    /// What was found.
    pub(crate) text: String,
}

/// What parties can do without the agreement of any other.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Alone {
    /// Names of the parties.
    pub(crate) who: Vec<String>,
    /// Their abilities, each a sentence.
    pub(crate) what: Vec<String>,
}

/// What the operator of a machine can do that proves nothing.
pub(crate) const IN_THE_CLEAR: &str = "The service runs on an ordinary machine. Its operator can read and change everything in it, \
                            keys included. Good for a trial, not for real data.";

/// What evidence without a UVM endorsement does not prove.
const BARE_MEASUREMENT: &str = "The processor proves how the virtual machine was started (its launch measurement). That proves the \
                                program only if the measurement was computed from an image that contains cgs. Otherwise, whoever \
                                administers the machine can run another program and read all keys. Ask how the value was computed.";

/// Returns the result for a party that is invited, and has not joined.
pub(crate) fn of_invitation(assessment: &Assessment) -> Judgement {
    let proven = "The service runs the program that you were promised, and its operator cannot look inside.";
    let refused = "Do not join. The service is not as promised.";
    let whom = "Ask the member that has invited you, and do not use an address or a number from this page.";
    Judgement::new(assessment, ["Everything is as promised,", proven, refused, whom])
}

/// Returns the result for a member.
pub(crate) fn of_service(assessment: &Assessment) -> Judgement {
    let proven = "Its operator cannot look inside, and cannot change it unseen.";
    let refused = "Sign nothing. The service is not as agreed.";
    let whom = "Call the other members, and do not use an address or a number from this page.";
    let begin = match assessment.verdict() {
        Verdict::Verified if !assessment.has_bare_measurement() => "The service runs as agreed,",
        _ => "The service answers as agreed,",
    };
    Judgement::new(assessment, [begin, proven, refused, whom])
}

impl Judgement {
    /// `refused` is the sentence about a service that must not be used, and `whom` says whom to ask then.
    fn new(assessment: &Assessment, [begin, proven, refused, whom]: [&'static str; 4]) -> Self {
        let (begin, class, end, lead) = match assessment.verdict() {
            Verdict::Verified if assessment.has_bare_measurement() => {
                let end = "but the evidence may not cover the program.";
                (begin, "unsure", end, BARE_MEASUREMENT)
            }
            Verdict::Verified => (begin, "good", "and the processor proves it.", proven),
            Verdict::NotVerifiable => {
                let end = "but nothing proves which program runs.";
                (begin, "unsure", end, why_not_verifiable(assessment))
            }
            Verdict::NotAsExpected => ("", "no", refused, whom),
        };
        Self {
            begin,
            class,
            end,
            lead,
        }
    }
}

fn why_not_verifiable(assessment: &Assessment) -> &'static str {
    if assessment.judged.platform == VIRTUAL {
        return IN_THE_CLEAR;
    }
    if assessment.has_bare_measurement() {
        return BARE_MEASUREMENT;
    }
    "Its processor proves a program, and the members have admitted that one. Ask another member for the digest to expect, to \
     be sure that it is the right one."
}

/// Evidence format of machines that prove nothing.
pub(crate) const VIRTUAL: &str = "Insecure_Virtual";

/// Returns everything that was checked, in a fixed order. Checks against an invitation are part of those of the same property.
pub(crate) fn checks(assessment: &Assessment) -> Vec<Check> {
    const ORDER: [(&str, &[&str]); 12] = [
        ("Program", &["evidence", "invitation: build", LAUNCH_MEASUREMENT]),
        ("Service", &["service", "invitation: service"]),
        ("Rules", &["constitution", "invitation: constitution"]),
        ("Version", &["application", "invitation: version"]),
        ("Restart", &["resume", "invitation: resume"]),
        ("Your seat", &["invitation: member"]),
        ("Recovery", &["recovery"]),
        ("Who recovers", &["who can recover"]),
        ("Connection", &["node key"]),
        ("Certificates", &["service certificate", "node certificate"]),
        ("Sign-in", &["token audience"]),
        ("Private keys", &["private keys"]),
    ];
    let known = |what: &str| ORDER.iter().any(|(_, names)| names.contains(&what));
    let named = ORDER.iter().flat_map(|(label, names)| {
        let findings: Vec<&Finding> = names
            .iter()
            .flat_map(|name| assessment.findings.iter().filter(move |one| one.what == *name))
            .collect();
        check(label, &findings, assessment)
    });
    let others = assessment.findings.iter().filter(|finding| !known(finding.what));
    let others = others.map(|finding| Check::new(finding.what, finding.level, sentence(&finding.text)));
    named.chain(others).collect()
}

impl Check {
    fn new(label: &'static str, level: Level, text: impl Into<String>) -> Self {
        let class = match level {
            Level::Good => "ok",
            Level::Note => "",
            Level::Warning | Level::NotVerifiable => "unsure",
            Level::Failure => "no",
        };
        Self {
            label,
            class,
            text: text.into(),
        }
    }
}

/// Returns the checks of one property. Each finding of a failure is shown in the words of the assessment, which name the values.
fn check(label: &'static str, findings: &[&Finding], assessment: &Assessment) -> Vec<Check> {
    let failures: Vec<Check> = findings
        .iter()
        .filter(|finding| finding.level == Level::Failure)
        .map(|finding| Check::new(label, finding.level, sentence(&finding.text)))
        .collect();
    if !failures.is_empty() {
        return failures;
    }
    let Some(level) = findings.iter().map(|finding| finding.level).max() else {
        return Vec::new();
    };
    let is_promised = findings.iter().any(|finding| finding.what.starts_with("invitation: "));
    let subject = findings.first().map_or("", |finding| finding.subject());
    // A promised value of a program that reports itself is compared, and still not proven.
    let level = if is_promised && level == Level::Note {
        Level::Good
    } else {
        level
    };
    let text = match label {
        "Program" => program(level, assessment),
        "Service" if is_promised => "The one of the invitation, by its certificate.".into(),
        "Service" if level == Level::Note => "The one that you know. Its certificate was renewed.".into(),
        "Service" => "The one that you know, by its certificate.".into(),
        "Rules" if level == Level::Good => {
            "The shipped ones, word for word: all members agree, and one can stop.".into()
        }
        "Rules" => "Not the shipped ones.".into(),
        "Version" => {
            let application = &assessment.judged.application;
            let source = if is_promised {
                "as the invitation says"
            } else {
                "as the service says"
            };
            format!("{} {}, {source}.", application.name, application.version)
        }
        "Restart" => restart(&assessment.judged.resume).into(),
        "Your seat" => "You are invited with your key.".into(),
        "Recovery" => recovery(assessment),
        "Connection" => "It ends in the machine that was checked.".into(),
        "Certificates" => return certificates(findings),
        "Sign-in" => sign_in(level, subject),
        "Private keys" if level == Level::Good => "None in the public records.".into(),
        "Private keys" => format!("Some are public, and stay in the ledger. Replace them: {subject}."),
        _ => findings
            .iter()
            .map(|finding| sentence(&finding.text))
            .collect::<Vec<_>>()
            .join(" "),
    };
    vec![Check::new(label, level, text)]
}

fn program(level: Level, assessment: &Assessment) -> String {
    if assessment.judged.platform == VIRTUAL {
        return "Not proven. Only a machine with a confidential processor can prove it.".into();
    }
    if assessment.has_bare_measurement() {
        let expected = if level == Level::NotVerifiable {
            "Nobody has given you the launch measurement to expect."
        } else {
            "The launch measurement is as promised."
        };
        return format!("{expected} It proves the program only if it was computed from an image that contains cgs.");
    }
    if level == Level::Good {
        return "Proven by the processor, as promised.".into();
    }
    "Proven by the processor and admitted by the members. Nobody has given you the digest to expect.".into()
}

fn restart(mode: &str) -> &'static str {
    match mode {
        "auto" => "By itself. The operator could put an earlier state back; your machine would notice.",
        "witnessed" => "By itself. Clean rooms get nothing until every member has confirmed that nothing is missing.",
        "recovery" => "Only with the recovery shares of the members.",
        _ => "The service does not say how it restarts.",
    }
}

fn recovery(assessment: &Assessment) -> String {
    let members = || assessment.members.iter();
    let owners = members().filter(|member| member.holds_recovery_secret()).count();
    let holders = members().filter(|member| member.holds_share()).count();
    let needed = assessment.judged.recovery_threshold;
    match (owners, holders) {
        (0, 0) => "Nobody holds a recovery share. If the disk is lost, so are all secrets.".into(),
        (0, _) if needed <= 1 => "One recovery share is enough to restore the service, and to read all secrets.".into(),
        (0, _) => format!("{needed} of {holders} recovery shares restore the service."),
        _ => "One member alone can restore the service, and read all secrets.".into(),
    }
}

fn certificates(findings: &[&Finding]) -> Vec<Check> {
    let ending = |finding: &&Finding| {
        let ends = finding.subject();
        let whose = if finding.what == "service certificate" {
            "service"
        } else {
            "machine"
        };
        Check::new(
            "Certificates",
            finding.level,
            format!("The one of the {whose} {ends}. A vote renews it."),
        )
    };
    findings.iter().map(ending).collect()
}

fn sign_in(level: Level, tokens: &str) -> String {
    if level == Level::Good {
        return "Users need tokens that were made for this service.".into();
    }
    format!("Users sign in with {tokens}, also with those made for other services.")
}

/// Returns the number of members whose votes count.
pub(crate) fn deciders(members: &[Member]) -> usize {
    members.iter().filter(|member| member.decides()).count()
}

/// Returns what each party can do alone. Parties with the same abilities are listed together.
pub(crate) fn alone(powers: &[Power]) -> Vec<Alone> {
    let mut all: Vec<Alone> = Vec::new();
    for power in powers {
        let name = |party| match party {
            HOST_OPERATOR => "Operator of the machine",
            ANY_PARTY => "Each party",
            EACH_MEMBER => "Each member",
            ALL_BUT_ONE => "All members but one, together",
            name => name,
        };
        let who: Vec<String> = power.parties().map(|party| name(party).to_owned()).collect();
        let what = power.actions().map(sentence);
        match all.iter_mut().find(|known| known.who == who) {
            Some(known) => known.what.extend(what),
            None => all.push(Alone {
                who,
                what: what.collect(),
            }),
        }
    }
    all
}

/// Begins a text with a capital letter, and ends it with a full stop.
pub(crate) fn sentence(text: &str) -> String {
    let mut letters = text.trim().chars();
    let first = letters
        .next()
        .map(|first| first.to_uppercase().collect::<String>())
        .unwrap_or_default();
    let end = if text.ends_with(['.', '!', '?']) || text.is_empty() {
        ""
    } else {
        "."
    };
    format!("{first}{}{end}", letters.as_str())
}

/// Makes a sentence of a warning about a policy. The name of a claim at its beginning stays as it is.
pub(crate) fn warning(text: &str) -> String {
    let first = text.split(' ').next().unwrap_or_default();
    if first.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        sentence(text)
    } else {
        format!("{text}.")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_warning_is_a_sentence_unless_it_begins_with_a_claim() {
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
        let finding = |(what, level, text): &(&'static str, Level, &str)| Finding {
            what,
            level: *level,
            text: (*text).into(),
        };
        Assessment {
            judged: serde_json::from_value(judged).unwrap(),
            constitution: String::new(),
            members: vec![member("Active"), member("Active"), member("Active"), member("Accepted")],
            findings: findings.iter().map(finding).collect(),
            powers: Vec::new(),
        }
    }

    #[test]
    fn an_unproven_program_is_never_called_good() {
        let plain = assessment(
            VIRTUAL,
            &[
                ("evidence", Level::NotVerifiable, "x"),
                ("invitation: build", Level::Good, "b"),
            ],
        );
        assert_eq!(
            (of_invitation(&plain).class, of_service(&plain).class),
            ("unsure", "unsure")
        );
        let checks = checks(&plain);
        assert_eq!(
            (checks.len(), checks[0].label, checks[0].class),
            (1, "Program", "unsure")
        );
        assert!(of_service(&plain).lead.contains("ordinary machine"));
    }

    #[test]
    fn a_bare_launch_measurement_is_not_called_a_proof_of_the_program() {
        let findings = [
            ("evidence", Level::Good, "x"),
            (LAUNCH_MEASUREMENT, Level::Warning, "y"),
        ];
        let bare = assessment("AMD_SEV_SNP_v1", &findings);
        assert_eq!(bare.verdict(), Verdict::Verified);
        for judgement in [of_invitation(&bare), of_service(&bare)] {
            assert_eq!((judgement.class, judgement.lead), ("unsure", BARE_MEASUREMENT));
        }
        let shown: Vec<_> = checks(&bare).iter().map(|check| (check.label, check.class)).collect();
        assert_eq!(shown, [("Program", "unsure")]);
    }

    #[test]
    fn a_failure_is_shown_with_its_values() {
        let other = assessment(
            VIRTUAL,
            &[
                ("constitution", Level::Good, "the shipped one"),
                ("invitation: constitution", Level::Failure, "aa, but bb was promised"),
                ("of tomorrow", Level::Warning, "look here"),
            ],
        );
        assert_eq!(of_invitation(&other).class, "no");
        let shown: Vec<_> = checks(&other)
            .into_iter()
            .map(|check| (check.label, check.class, check.text))
            .collect();
        assert_eq!(
            shown,
            [
                ("Rules", "no", "Aa, but bb was promised.".to_owned()),
                ("of tomorrow", "unsure", "Look here.".to_owned()),
            ]
        );
    }

    #[test]
    fn promised_properties_name_the_invitation() {
        let promised = assessment(
            VIRTUAL,
            &[
                ("application", Level::Note, "as the node reports"),
                ("invitation: version", Level::Good, "1.2.0, as promised"),
                ("recovery", Level::Good, ""),
            ],
        );
        let texts: Vec<String> = checks(&promised).into_iter().map(|check| check.text).collect();
        assert_eq!(
            texts,
            [
                "cgs 1.2.0, as the invitation says.",
                "2 of 3 recovery shares restore the service."
            ]
        );
    }

    #[test]
    fn commands_are_left_out_of_the_words() {
        let text = "tokens of https://a, https://b are accepted for any audience, so … cgs jwt-issuer set-audiences";
        let shown = checks(&assessment(VIRTUAL, &[("token audience", Level::Warning, text)]));
        assert_eq!(
            shown[0].text,
            "Users sign in with tokens of https://a, https://b, also with those made for other services."
        );
    }

    #[test]
    fn parties_with_the_same_abilities_are_listed_once() {
        let power = |what: &str| Power {
            who: "ada, birch".into(),
            what: what.into(),
        };
        let expected = Alone {
            who: vec!["ada".into(), "birch".into()],
            what: vec!["Reject a contract.".into(), "Change drafts.".into(), "Read all.".into()],
        };
        assert_eq!(
            alone(&[power("reject a contract; change drafts"), power("read all")]),
            [expected]
        );
    }
}
