//! The individual checks in an assessment. Each check compares facts about a service with a member's expectations.

use std::collections::BTreeMap;

use attestation::uvm;
use base64::prelude::*;
use connection::node_attestation;
use crypto::Certificate;
use http::Method;
use text_diff::one_line;

use super::{
    Expectations, Judged, ServiceFacts, expiry,
    finding::{
        EVIDENCE, FOR_ANY_AUDIENCE, Finding, INVITED_SERVICE, LAUNCH_MEASUREMENT, Level, PRIVATE_KEYS, RENEWABLE,
        SERVICE_CERTIFICATE, TOKEN_AUDIENCE,
    },
};
use crate::{
    API_VERSION, Body, ClientError, Connection, ExposedRecord, Hint, Invitation, NodePolicy, Result, Resume,
    custody::is_released_constitution,
    protection::{TrustedPrograms, is_microsoft_uvm},
};

/// Evidence format of the `virtual` platform. This evidence provides no security guarantees.
pub(super) const VIRTUAL_EVIDENCE_FORMAT: &str = "Insecure_Virtual";

pub(super) fn run_checks(
    connection: &Connection,
    facts: &ServiceFacts,
    judged: &Judged,
    expectations: Expectations<'_>,
    required: Option<&NodePolicy>,
    trusted: &TrustedPrograms,
    now: i64,
) -> Result<Vec<Finding>> {
    let mut findings = vec![
        check_identity(connection.service(), facts)?,
        check_evidence(connection, facts, expectations.invitation, required, trusted)?,
        check_constitution(judged, expectations.constitution),
        check_build(judged, expectations.build),
        check_resume_mode(judged, facts.node.resume.as_ref()),
    ];
    findings.extend(check_node_key(facts)?);
    if let Some(tls) = &facts.tls
        && let Ok(proven) = node_attestation::verify(&facts.quote, &tls.public_key()?)
        && let Some(snp) = &proven.snp
        && trusted.image(&hex::encode(snp.report.measurement())).is_none()
    {
        findings.extend(check_bare_measurement(proven.uvm.as_ref()));
    }
    findings.extend(facts.join_program.as_deref().map(join_program_warning));
    findings.extend(check_certificate_expiry(SERVICE_CERTIFICATE, connection.service(), now));
    findings.extend(facts.tls.as_ref().and_then(|tls| check_certificate_expiry("node certificate", tls, now)));
    if let Some(invitation) = expectations.invitation {
        let caller = connection.identity().ok().map(crate::Identity::id);
        findings.extend(compare_invitation(invitation, connection, judged, caller)?);
    }
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    Ok(findings)
}

fn check_identity(pinned: &Certificate, facts: &ServiceFacts) -> Result<Finding> {
    let shown = Certificate::from_pem(&facts.info.certificate)?;
    let what = "service";
    Ok(if shown == *pinned {
        Finding::new(
            Level::Good,
            what,
            format!("the TLS connection and the governance records match the pinned certificate {}", pinned.id()),
        )
    } else if shown.public_key()? == pinned.public_key()? {
        Finding::new(Level::Note, what, "the service certificate was renewed, but it still has the pinned key")
    } else {
        Finding::new(
            Level::Failure,
            what,
            format!("the governance records contain a different certificate: {}", shown.id()),
        )
    })
}

/// Verifies the node's attestation evidence against the `required` policy, and against the policy that the member was
/// promised, for example in its invitation. Without either, the join policy that the members accepted applies.
fn check_evidence(
    connection: &Connection,
    facts: &ServiceFacts,
    invitation: Option<&Invitation>,
    required: Option<&NodePolicy>,
    trusted: &TrustedPrograms,
) -> Result<Finding> {
    let what = EVIDENCE;
    let failure = |why: String| Ok(Finding::new(Level::Failure, what, why));
    let promised = connection.required().filter(|policy| policy.promised);
    let promised = invitation.and_then(|invitation| invitation.nodes.as_ref()).or(promised);
    let promised = promised.or(required);
    if facts.quote.is_virtual() && promised.is_some() {
        return failure(
            "the node runs on the virtual platform, but the expected policy requires attestation evidence".into(),
        );
    }
    if facts.quote.is_virtual() {
        let text = "the node runs without a TEE (virtual platform), so its host can read and modify everything. Provide \
                    real data only if you trust whoever administers that host";
        return Ok(Finding::new(Level::NotVerifiable, what, text));
    }
    let Some(tls) = &facts.tls else {
        return failure("the node presented no TLS certificate".into());
    };
    let proven = match node_attestation::verify(&facts.quote, &tls.public_key()?) {
        Ok(proven) => proven,
        Err(why) => return failure(why),
    };
    let found = node_attestation::describe(&proven);
    let Some(policy) = promised.or(facts.voted_policy.as_ref()) else {
        return failure("the join policy does not allow this node".into());
    };
    for policy in required.into_iter().chain([policy]) {
        if let Err(why) = policy.check(&proven)? {
            return failure(format!("{found}: {why}"));
        }
    }
    let measurement = proven.snp.as_ref().map(|snp| hex::encode(snp.report.measurement()));
    let is_trusted_image = measurement.is_some_and(|measurement| trusted.image(&measurement).is_some());
    Ok(if promised.is_some() || is_trusted_image {
        Finding::new(Level::Good, what, format!("{found}, as expected"))
    } else {
        let text =
            "the evidence is valid and meets the join policy, but it was not compared with a value that you trust";
        Finding::new(Level::NotVerifiable, what, format!("{found}: {text}")).then([Hint::NameImageOrValue])
    })
}

/// Warns that a launch measurement which the member did not compute may not identify the running program.
fn check_bare_measurement(endorsement: Option<&uvm::Endorsement>) -> Option<Finding> {
    if endorsement.is_some_and(|endorsement| is_microsoft_uvm(&endorsement.did, &endorsement.feed)) {
        return None;
    }
    let text = "a launch measurement does not prove that the node runs cgs, unless you computed it from a measured \
                image that contains cgs. On AWS, on Google Cloud and with QEMU's default firmware, the measurement \
                covers only the firmware. In that case, any program can present it, and the VM's administrator can \
                read all secrets";
    Some(Finding::new(Level::Warning, LAUNCH_MEASUREMENT, text).then([Hint::NameBootedImage]))
}

/// Checks that the evidence, the node ID and the TLS connection all refer to the same key.
fn check_node_key(facts: &ServiceFacts) -> Result<Option<Finding>> {
    let what = "node key";
    if let Some(tls) = &facts.tls {
        let id = tls.public_key()?.id();
        if id != facts.quote.node_id {
            let text = format!("the TLS connection uses key {id}, but the evidence binds key {}", facts.quote.node_id);
            return Ok(Some(Finding::new(Level::Failure, what, text)));
        }
    }
    if facts.quote.format != VIRTUAL_EVIDENCE_FORMAT {
        return Ok(None);
    }
    let bound = bound_node_id(&facts.quote.raw);
    Ok(Some(if bound.as_deref() == Some(facts.quote.node_id.as_str()) {
        Finding::new(Level::Good, what, "the evidence binds the key used by the TLS connection")
    } else {
        Finding::new(
            Level::Failure,
            what,
            format!("the evidence does not bind the key of node {}", facts.quote.node_id),
        )
    }))
}

/// Extracts the node ID from virtual evidence. The evidence is a base64-encoded JSON document whose report data starts
/// with the digest of the node's key.
fn bound_node_id(raw: &str) -> Option<String> {
    let quote: serde_json::Value = serde_json::from_slice(&BASE64_STANDARD.decode(raw).ok()?).ok()?;
    let data = BASE64_STANDARD.decode(quote.get("report_data")?.as_str()?).ok()?;
    Some(hex::encode(data.get(..32)?))
}

/// Maximum number of characters of a join program to show in a finding.
const MAX_PROGRAM_CHARS: usize = 4000;

/// Warns that the members have delegated the choice of node software to any issuer whose statements their join program
/// accepts.
fn join_program_warning(program: &str) -> Finding {
    let shown: String = program.chars().take(MAX_PROGRAM_CHARS).collect();
    let rest = if shown.len() < program.len() {
        format!("… ({} bytes in total; see GET /gov/service/join-policy for the rest)", program.len())
    } else {
        String::new()
    };
    let text = format!(
        "anyone who can sign for an issuer accepted by the members' join program can choose the node software, \
         together with an operator. The program is: {}{rest}",
        one_line(&shown)
    );
    Finding::new(Level::Warning, "software of nodes", text)
}

fn check_constitution(judged: &Judged, shipped: &str) -> Finding {
    let what = "constitution";
    if judged.constitution_digest == crypto::sha256_hex(shipped) {
        Finding::new(Level::Good, what, format!("the default constitution, {}", judged.constitution_digest))
    } else {
        let digest = &judged.constitution_digest;
        let origin = if is_released_constitution(digest) { ", but that of an earlier version" } else { "" };
        let text = format!("NOT the default constitution{origin}: {digest}. Review the differences");
        Finding::new(Level::Warning, what, text)
    }
}

fn check_build(judged: &Judged, expected: Option<&str>) -> Finding {
    let application = &judged.application;
    let what = "application";
    match expected {
        Some(expected) => {
            let mut finding = Finding::from_comparison(what, expected, &application.build);
            finding.text.push_str(" (the node reports this digest itself)");
            finding
        }
        None => {
            let text = format!(
                "{} {}, build {}, as reported by the node",
                application.name, application.version, application.build
            );
            Finding::new(Level::Note, what, text)
        }
    }
}

fn check_resume_mode(judged: &Judged, told: Option<&Resume>) -> Finding {
    // The node describes every mode in its `warning`, including the recommended ones.
    let needs_members = matches!(judged.resume.as_str(), "witnessed" | "recovery");
    if let Some(warning) = told
        .and_then(|resume| resume.warning.as_ref())
        .filter(|_| !needs_members && judged.platform != VIRTUAL_EVIDENCE_FORMAT)
    {
        return Finding::new(Level::Warning, super::RESUME, format!("{}: {warning}", judged.resume));
    }
    let (level, text) = match (judged.resume.as_str(), judged.platform.as_str()) {
        ("auto", VIRTUAL_EVIDENCE_FORMAT) => (
            Level::Warning,
            "auto: the service restarts without the members' confirmation, so the host can roll it back to an older \
             disk. Clients detect such a rollback",
        ),
        ("auto", _) => (
            Level::Warning,
            "auto: the service restarts without the members' confirmation, so only clients can detect a rollback",
        ),
        ("witnessed", _) => (
            Level::Good,
            "witnessed: after a restart, a member's data is withheld until it confirms that no transactions are \
             missing",
        ),
        ("recovery", _) => (Level::Good, "recovery: a restart requires the members' recovery shares"),
        _ => (Level::Warning, "the node does not report its resume mode"),
    };
    Finding::new(level, super::RESUME, text)
}

fn check_certificate_expiry(what: &'static str, certificate: &Certificate, now: i64) -> Option<Finding> {
    expiry(certificate, now).map(|text| Finding::new(Level::Warning, what, format!("{text}{RENEWABLE}")))
}

/// Warns about private keys found in public records. Returns `None` if the service lacks the endpoint or the caller is
/// not a member.
pub(super) fn check_private_keys(exposed: Result<Vec<ExposedRecord>>) -> Result<Option<Finding>> {
    const MAX_LISTED_RECORDS: usize = 10;
    let what = PRIVATE_KEYS;
    let exposed = match exposed {
        Err(ClientError::Refused { status: 401 | 403 | 404, .. }) => return Ok(None),
        exposed => exposed?,
    };
    let place = |record: &ExposedRecord| {
        let ExposedRecord { table, key, transaction_id, form } = record;
        format!("{form} in {table}, record {key:?}, transaction {transaction_id}")
    };
    let mut places: Vec<String> = exposed.iter().take(MAX_LISTED_RECORDS).map(place).collect();
    if exposed.len() > MAX_LISTED_RECORDS {
        places.push(format!("and {} more", exposed.len() - MAX_LISTED_RECORDS));
    }
    Ok(Some(if places.is_empty() {
        Finding::new(Level::Good, what, "none found in the public records")
    } else {
        let text = "the ledger publicly exposes private keys, which cannot be removed. Replace each of these keys and \
                    its certificate";
        Finding::new(Level::Warning, what, format!("{text}: {}", places.join("; ")))
    }))
}

fn compare_invitation(
    invitation: &Invitation,
    connection: &Connection,
    judged: &Judged,
    caller: Option<&str>,
) -> Result<Vec<Finding>> {
    let service = Certificate::from_pem(&invitation.service_certificate)?;
    let mut key = Finding::from_comparison(
        INVITED_SERVICE,
        &service.public_key()?.id(),
        &connection.service().public_key()?.id(),
    );
    if key.level == Level::Failure {
        key.text += ". A recovery or handover changes the service key, so ask for a new invitation after one";
    }
    let mut findings = vec![
        key,
        Finding::from_comparison(
            "invitation: constitution",
            &invitation.constitution_digest,
            &judged.constitution_digest,
        ),
        Finding::from_comparison("invitation: version", &invitation.application.version, &judged.application.version),
        Finding::from_comparison("invitation: build", &invitation.application.build, &judged.application.build),
        Finding::from_comparison("invitation: resume", &invitation.resume, &judged.resume),
    ];
    if !judged.members.contains_key(&invitation.member_id) {
        let text = format!("{} is not a member of this service", invitation.member_id);
        findings.push(Finding::new(Level::Failure, "invitation: member", text));
    } else if let Some(caller) = caller {
        findings.push(Finding::from_comparison("invitation: member", &invitation.member_id, caller));
    }
    Ok(findings)
}

/// Warns about token issuers that have no audience restriction, because tokens that they issue for other services are
/// accepted too. Returns `None` if there are no issuers.
pub(super) fn check_audiences(voted: &BTreeMap<String, Vec<String>>) -> Option<Finding> {
    let what = TOKEN_AUDIENCE;
    let open: Vec<&str> = voted.iter().filter(|(_, voted)| voted.is_empty()).map(|(name, _)| name.as_str()).collect();
    let Some(first) = open.first() else {
        return (!voted.is_empty())
            .then(|| Finding::new(Level::Good, what, "user tokens must be issued for this service"));
    };
    let text = format!(
        "tokens from {}{FOR_ANY_AUDIENCE}, so other services can replay their users' tokens here",
        open.join(", ")
    );
    Some(Finding::new(Level::Warning, what, text).then([Hint::RestrictAudience { issuer: (*first).to_owned() }]))
}

/// Reports what an unauthenticated caller who can reach the service is able to read.
pub(super) async fn check_anonymous_access(connection: &Connection) -> Finding {
    let what = "who can read";
    let path = format!("/gov/service/members?{API_VERSION}");
    match connection.send(Method::GET, &path, Body::Empty).await {
        Ok(answer) if answer.status == 401 => Finding::new(
            Level::Good,
            what,
            "members and users. Unauthenticated callers can read only what they need to verify the service",
        ),
        _ => Finding::new(
            Level::Note,
            what,
            "anyone who can reach the service can read its members, proposals and unsealed contract text",
        )
        .then([Hint::RestrictReading]),
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::assessment::judged::tests::judged;

    #[test]
    fn earlier_default_constitution_is_told_from_a_custom_one() {
        let of_0_3 = "d5ccd750f7f056a270fa8179e7963a89552fbdbbc4ba979fe9cd409ca45552b6";
        for (digest, is_earlier) in [(of_0_3, true), ("c", false)] {
            let finding = check_constitution(&Judged { constitution_digest: digest.into(), ..judged() }, "shipped");
            assert_eq!((finding.level, finding.text.contains("earlier version")), (Level::Warning, is_earlier));
        }
    }

    #[test]
    fn digests_are_compared_case_insensitively() {
        assert_eq!(Finding::from_comparison("x", "AB", "ab").level, Level::Good);
        assert_eq!(Finding::from_comparison("x", "ab", "ac").level, Level::Failure);
        assert_eq!(check_build(&judged(), Some("b")).level, Level::Good);
        assert_eq!(check_build(&judged(), Some("other")).level, Level::Failure);
        assert_eq!(check_build(&judged(), None).level, Level::Note);
    }

    #[test]
    fn launch_measurement_warns_without_microsoft_endorsement() {
        let level = |did: Option<&str>| {
            let endorsement = did.map(|did| uvm::Endorsement {
                did: did.into(),
                feed: uvm::AZURE_FEED.into(),
                svn: "101".into(),
                measurement: [0; 48],
                statement: [0; 32],
            });
            check_bare_measurement(endorsement.as_ref()).map(|finding| finding.level)
        };
        assert_eq!(level(None), Some(Level::Warning));
        assert_eq!(level(Some("did:x509:0:sha256:other::subject:CN:host")), Some(Level::Warning));
        assert_eq!(level(Some(uvm::AZURE_ISSUER)), None);
    }

    #[test]
    fn join_program_is_escaped_and_truncated() {
        let shown = join_program_warning("// any\nreturn true").text;
        assert!(shown.ends_with("The program is: // any\\nreturn true"), "{shown}");
        let long = join_program_warning(&"é".repeat(MAX_PROGRAM_CHARS + 1)).text;
        assert!(long.contains("é… (8002 bytes in total"), "{long}");
    }

    #[test]
    fn exposed_private_keys_are_reported_with_their_record() {
        let record = |key: usize| ExposedRecord {
            table: "certs".into(),
            key: key.to_string(),
            transaction_id: "2.1".into(),
            form: "PEM".into(),
        };
        let found = check_private_keys(Ok((0..12).map(record).collect())).unwrap().unwrap();
        assert_eq!(found.level, Level::Warning);
        assert!(found.text.contains("PEM in certs, record \"9\", transaction 2.1; and 2 more"), "{}", found.text);
        assert!(found.subject().starts_with("PEM in certs"), "{}", found.subject());
        assert_eq!(check_private_keys(Ok(Vec::new())).unwrap().unwrap().level, Level::Good);
        let refused = ClientError::Refused { status: 404, code: "ResourceNotFound".into(), message: String::new() };
        assert_eq!(check_private_keys(Err(refused)).unwrap(), None);
        assert!(check_private_keys(Err(ClientError::NoIdentity)).is_err());
    }

    #[test]
    fn virtual_evidence_binds_the_node_id() {
        let raw = |data: &[u8]| {
            BASE64_STANDARD.encode(serde_json::json!({"report_data": BASE64_STANDARD.encode(data)}).to_string())
        };
        assert_eq!(bound_node_id(&raw(&[7; 32])), Some("07".repeat(32)));
        for bad in ["", "!", &raw(&[7; 3]), &BASE64_STANDARD.encode("{}")] {
            assert_eq!(bound_node_id(bad), None, "{bad}");
        }
    }

    #[test]
    fn issuers_without_audiences_are_reported() {
        let of = |voted: &[(&str, &[&str])]| {
            let own = |list: &[&str]| list.iter().map(|audience| (*audience).to_owned()).collect();
            check_audiences(&voted.iter().map(|(issuer, list)| ((*issuer).to_owned(), own(list))).collect())
        };
        assert_eq!(of(&[]), None);
        assert_eq!(of(&[("https://a", &["x"])]).unwrap().level, Level::Good);
        let found = of(&[("https://a", &["x"]), ("https://b", &[]), ("https://c", &[])]).unwrap();
        assert_eq!(found.level, Level::Warning);
        assert!(found.text.starts_with("tokens from https://b, https://c are"), "{}", found.text);
        assert_eq!(found.subject(), "tokens from https://b, https://c");
        assert_eq!(found.hints, [Hint::RestrictAudience { issuer: "https://b".into() }]);
    }

    #[test]
    fn only_automatic_resume_is_a_warning_in_a_tee() {
        for (mode, level) in [("auto", Level::Warning), ("witnessed", Level::Good), ("recovery", Level::Good)] {
            let told = serde_json::json!({"mode": mode, "platform": "snp", "warning": "text"});
            let told: Resume = serde_json::from_value(told).unwrap();
            let judged = Judged { resume: mode.into(), platform: "AMD_SEV_SNP_v1".into(), ..judged() };
            assert_eq!(check_resume_mode(&judged, Some(&told)).level, level, "{mode}");
        }
    }
}
