//! Parses `DIR/consortium.yaml` and the files that it refers to.
//!
//! The keys and values of each entry are the options of the equivalent CLI command, so they are defined and validated
//! in one place: the command-line definition.

mod entry;
mod folder;

use std::path::{Path, PathBuf};

use client::Member;
use crypto::{ExposedKey, is_sha256};
use deployment::yaml;
use serde_json::{Value, json};
use text_diff::one_line;

use crate::{
    agreement::{
        purpose,
        terms::{
            args::TermsArgs,
            is_sealed,
            parse::parse_moment,
            purpose::{PurposeArgs, PurposeChoice, complete_terms},
        },
    },
    consortium::{Consortium, ScheduledPolicy, WantedContract, WantedDocument, WantedIssuer, WantedMember},
    error::{Result, TaskError, argument, usage},
    files::{self, Source},
    members::{directory::MemberDirectory, issuer_entry::IssuerEntry, key_files, key_set, member_entry::MemberEntry},
    policies::{change::PolicyChange, input::InitialPolicyArgs},
    reporter::Reporter,
    short,
};
use entry::{EntryContext, members, unknown};
use folder::Folder;

pub const NAME: &str = "consortium.yaml";
/// Version of the file format, as given by the top-level `cgs` key.
pub const FORMAT_VERSION: &str = "1";
/// Options that apply to a single contract rather than the whole service.
pub const CONTRACT_OPTIONS: [&str; 2] = ["logging", "telemetry"];
/// Prefix of the member IDs that later CCF versions assign, which are `did:key` identifiers.
const DID_PREFIX: &str = "did:key:z";
const KEYS: [&str; 6] = ["cgs", "members", "jwt-issuers", "contracts", "documents", "service"];
/// Prefix of the top-level keys that are ignored, so that they can hold YAML anchors.
const EXTENSION_PREFIX: &str = "x-";
/// Top-level keys that users may expect but that are unsupported, each with an explanation.
const UNSUPPORTED_KEYS: [(&str, &str); 4] = [
    ("users", "personal names and addresses do not belong in a repository"),
    ("invitations", "personal names and addresses do not belong in a repository"),
    ("secrets", "secrets do not belong in a repository"),
    ("issuers", "use jwt-issuers instead"),
];

/// A contract: options of `contract create`, `contract propose`, `policy replace --from` and `option enable`.
#[derive(Debug, clap::Args)]
struct ContractEntry {
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    terms: TermsArgs,
    #[command(flatten)]
    purpose: PurposeArgs,
    #[command(flatten)]
    policy: InitialPolicyArgs,
    /// JSON file with the attestation policy that replaces the current policy on a later date
    #[arg(long, value_name = "FILE", requires = "next_policy_from")]
    next_policy: Option<PathBuf>,
    /// Date on which the next policy takes effect
    #[arg(long, value_name = "DATE", requires = "next_policy")]
    next_policy_from: Option<String>,
    /// Options to enable
    #[arg(long = "option", value_name = "OPTION", value_parser = CONTRACT_OPTIONS)]
    options: Vec<String>,
}

/// A document: options of `document create`.
#[derive(Debug, clap::Args)]
struct DocumentEntry {
    /// Contract ID
    #[arg(long, value_name = "ID")]
    contract: String,
    #[command(flatten)]
    source: Source,
}

/// Settings of the service: subcommands of `service set`.
#[derive(Debug, clap::Args)]
struct ServiceEntry {
    /// Number of recovery shares required to recover the service
    #[arg(long, value_name = "NUMBER")]
    recovery_threshold: Option<u64>,
}

/// Reads `DIR/consortium.yaml`, resolving member names against `people`, the service's members. The result depends only
/// on the files and those members, so everyone who reads the same file gets the same result.
pub fn read(dir: &Path, people: &MemberDirectory, reporter: &Reporter) -> Result<Consortium> {
    let path = dir.join(NAME);
    let text = files::text(&path)?;
    let within = |why: TaskError| argument!("{}: {why}", path.display());
    if let Some(key) = ExposedKey::find(text.as_bytes()) {
        return Err(within(usage!("the file contains {key}, which anyone who reads the file could use")));
    }
    let document = yaml::read_as_strings(&text).map_err(|why| within(TaskError::usage(why)))?;
    parse(&document, dir, people, reporter).map_err(within)
}

fn parse(document: &Value, dir: &Path, people: &MemberDirectory, reporter: &Reporter) -> Result<Consortium> {
    for (key, _) in members(document)? {
        if let Some((_, why)) = UNSUPPORTED_KEYS.iter().find(|(name, _)| *name == key) {
            return Err(argument!("unknown key {key:?}: {why}"));
        }
        if !KEYS.contains(&key) && !key.starts_with(EXTENSION_PREFIX) {
            return Err(unknown(key, KEYS.into_iter()));
        }
    }
    match document.get("cgs").map(Value::as_str) {
        Some(Some(FORMAT_VERSION)) => {}
        None => {
            return Err(argument!("the format version is missing. Add the line `cgs: {FORMAT_VERSION}`"));
        }
        Some(_) => {
            return Err(argument!("cgs: unsupported format version; only version {FORMAT_VERSION} is supported"));
        }
    }
    let folder = Folder::open(dir)?;
    let known = EntryContext { folder: Some(&folder), people };
    let wanted = entries(document, "members", |name, entry| read_member(name, entry, &known, reporter))?;
    let people = with_names(people, &wanted)?;
    let around = EntryContext { folder: Some(&folder), people: &people };
    let service: Option<ServiceEntry> = document
        .get("service")
        .map(|entry| around.read(entry))
        .transpose()
        .map_err(|why| argument!("service: {why}"))?;
    Ok(Consortium {
        members: wanted,
        issuers: entries(document, "jwt-issuers", |url, entry| read_issuer(url, entry, &around, reporter))?,
        contracts: entries(document, "contracts", |id, entry| read_contract(id, entry, &around, reporter))?,
        documents: entries(document, "documents", |id, entry| read_document(id, entry, &around))?,
        recovery_threshold: service.and_then(|service| service.recovery_threshold),
    })
}

/// Parses the entries of a section. Errors identify the section and the entry.
fn entries<T>(document: &Value, section: &str, read: impl Fn(&str, &Value) -> Result<T>) -> Result<Vec<T>> {
    let Some(entries) = document.get(section) else {
        return Ok(Vec::new());
    };
    let entries = members(entries).map_err(|why| argument!("{section}: {why}"))?;
    let read = |(name, entry)| read(name, entry).map_err(|why| argument!("{section}: {name}: {why}"));
    entries.into_iter().map(read).collect()
}

fn read_member(name: &str, entry: &Value, around: &EntryContext<'_>, reporter: &Reporter) -> Result<WantedMember> {
    if let Some(id) = entry.as_str().filter(|id| is_sha256(id) || id.starts_with(DID_PREFIX)) {
        return Ok(WantedMember { name: name.to_owned(), id: id.to_owned(), admission: None });
    }
    if entry.is_string() {
        return Err(argument!("expected a member's full ID, or a new member: {{cert: FILE, encryption-key: FILE}}"));
    }
    let entry: MemberEntry = around.read(entry)?;
    let certificate = key_files::read_member_certificate(&entry.cert, reporter)?;
    let admission = entry.admission(name, entry.given_share_file()?, &certificate, reporter)?;
    if let Some(address) = admission.args.as_ref().and_then(|args| find_email_address(args.get("member_data")?)) {
        return Err(argument!(
            "data: {address:?} is an email address, and would be stored permanently in the public ledger"
        ));
    }
    Ok(WantedMember { name: name.to_owned(), id: certificate.member_id(), admission: Some(admission) })
}

/// Returns the first string in a document that looks like an email address.
fn find_email_address(document: &Value) -> Option<&str> {
    match document {
        Value::String(text) => {
            let (name, host) = text.trim().split_once('@')?;
            let is_address = !name.is_empty() && host.contains('.') && !text.trim().contains(char::is_whitespace);
            is_address.then_some(text)
        }
        Value::Array(items) => items.iter().find_map(find_email_address),
        Value::Object(members) => members.values().find_map(find_email_address),
        _ => None,
    }
}

/// Returns the members under the names that `consortium.yaml` gives them. Reviewers rely on these names because they
/// cannot compare IDs, so it is an error to use a name that the service assigns to a different member.
pub fn with_names(people: &MemberDirectory, wanted: &[WantedMember]) -> Result<MemberDirectory> {
    for (at, member) in wanted.iter().enumerate() {
        if let Some(other) = wanted.iter().take(at).find(|other| other.id == member.id) {
            return Err(argument!("members: {} and {} are the same member", other.name, member.name));
        }
        if let Some(other) = conflicting_member(member, people) {
            return Err(argument!(
                "members: {} has the ID {} in this file, but the service uses that name for the member {}. Correct \
                 the ID or choose another name",
                one_line(&member.name),
                short(&member.id),
                short(&other.id)
            ));
        }
    }
    let is_taken = |member: &Member| wanted.iter().any(|wanted| member.name() == Some(&wanted.name));
    let mut named: Vec<Member> = people.iter().cloned().collect();
    for member in &mut named {
        if is_taken(member) {
            member.member_data = Value::Null;
        }
    }
    for WantedMember { name, id, .. } in wanted {
        let data = json!({ "identifier": name });
        match named.iter_mut().find(|member| member.id == *id) {
            Some(member) => member.member_data = data,
            None => named.push(Member::newcomer(id.clone(), data)),
        }
    }
    Ok(MemberDirectory::new(named))
}

/// Returns a different member whom readers would mistake for `wanted`, because the service knows that member by the
/// same name.
fn conflicting_member<'p>(wanted: &WantedMember, people: &'p MemberDirectory) -> Option<&'p Member> {
    if people.names().get(&wanted.id) == Some(&wanted.name) {
        return None;
    }
    let folded = |name: &str| name.trim().to_lowercase();
    let name = folded(&wanted.name);
    people.iter().filter(|member| member.id != wanted.id).find(|member| {
        let known = [member.name(), Some(people.name(&member.id)), Some(&member.id)];
        known.into_iter().flatten().any(|known| folded(known) == name)
    })
}

fn read_issuer(url: &str, entry: &Value, around: &EntryContext<'_>, reporter: &Reporter) -> Result<WantedIssuer> {
    let entry: IssuerEntry = around.read(entry)?;
    entry.check(url)?;
    let bundle = entry.ca_bundle.as_deref().map(|name| {
        let file = around.file(name)?;
        let stem = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        Ok::<_, TaskError>((stem, key_files::read_bundle(&file, reporter)?))
    });
    let keys = entry.jwks.as_deref();
    let keys = keys.map(|file| key_set::read(file, url, reporter));
    Ok(WantedIssuer {
        url: url.to_owned(),
        bundle: bundle.transpose().map_err(|why| argument!("ca-bundle: {why}"))?,
        auto_refresh: entry.auto_refresh,
        keys: keys.transpose()?,
        audiences: Some(entry.audiences).filter(|audiences| entry.any_audience || !audiences.is_empty()),
    })
}

fn read_contract(id: &str, entry: &Value, around: &EntryContext<'_>, reporter: &Reporter) -> Result<WantedContract> {
    let entry: ContractEntry = around.read(entry)?;
    let mut terms = entry.terms.terms(around.people, None)?;
    if is_sealed(terms.as_ref()) {
        return Err(argument!(
            "sealed: storing a sealed contract in a repository would disclose its text. Create {id} separately"
        ));
    }
    let (data, in_file) = purpose::split(&entry.source.read()?);
    let chosen = entry.purpose.purpose.map(PurposeChoice::purpose);
    if let Some(purpose) = chosen.flatten()
        && let Some(note) = complete_terms(purpose, &mut terms)?
    {
        reporter.note(format!("note: {}: {note}", text_diff::one_line(id)));
    }
    let next_policy = entry.next_policy.as_deref().zip(entry.next_policy_from.as_deref());
    Ok(WantedContract {
        id: id.to_owned(),
        data,
        purpose: chosen.unwrap_or(in_file),
        terms,
        allows_unreviewed: entry.terms.allow_unreviewed,
        policy: entry.policy.parts(reporter)?,
        next_policy: next_policy.map(|(file, from)| read_next_policy(file, from)).transpose()?,
        options: entry.options,
    })
}

fn read_next_policy(file: &Path, from: &str) -> Result<ScheduledPolicy> {
    let policy = PolicyChange::read(files::object(file)?, attestation::EvidenceKind::of_unnamed().name);
    Ok(ScheduledPolicy {
        from: parse_moment(from)?.to_string(),
        claims: policy.map_err(|why| usage!("{} {why}", file.display()))?.claims,
    })
}

/// Parses the terms of an entry that refers to no files.
pub fn read_terms(entry: &Value, people: &MemberDirectory) -> Result<Option<Value>> {
    let around = EntryContext { folder: None, people };
    around.read::<TermsArgs>(entry)?.terms(people, None)
}

fn read_document(id: &str, entry: &Value, around: &EntryContext<'_>) -> Result<WantedDocument> {
    let entry: DocumentEntry = around.read(entry)?;
    Ok(WantedDocument { id: id.to_owned(), contract: entry.contract, data: entry.source.read()? })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use client::Action;
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
    };

    use super::*;
    use crate::{
        consortium::{CurrentState, Plan},
        policies::change::Operation,
        testing::people,
    };

    const ADA: &str = "aaaa1111";

    /// Parses `text` as `consortium.yaml` in a temporary folder with sample files. `HELIO` is replaced with the member
    /// ID of `helio_cert.pem`.
    fn read_text(text: &str) -> Result<Consortium, String> {
        let folder = tempfile::tempdir().unwrap();
        let key = SigningKey::generate(Curve::P256).unwrap();
        let certificate = self_signed(&key, "helio", &[], Validity { from: 0, days: 1 }).unwrap();
        for (name, content) in [
            ("a.md", "# Sepsis\n"),
            ("a.json", "{\"price\": 1.5}"),
            ("policy.json", "{\"pcr4\": [\"ab\"], \"x-ms-sevsnpvm-hostdata\": [\"cd\"]}"),
            ("sealed.json", "{\"sealed\": true}"),
            ("people.json", "{\"contact\": [\"jo@helio.example\"]}"),
            ("helio_cert.pem", &certificate.to_pem()),
        ] {
            fs::write(folder.path().join(name), content).unwrap();
        }
        let text = text.replace("HELIO", &certificate.member_id());
        fs::write(folder.path().join(NAME), text).unwrap();
        let read = super::read(folder.path(), &people(), &Reporter::silent());
        read.map_err(|why| why.to_string())
    }

    #[test]
    fn entry_keys_match_command_options() {
        let text = "
cgs: 1
members:
  Helio Labs: {cert: helio_cert.pem}
contracts:
  no:
    file: a.md
    party: [ada, Helio Labs]
    until: 2099-06-30
    limit: [\"secret Helio Labs/vitals: 20\", \"tokens: 1 an hour\"]
    budget: \"privacy: 8; warning at 80%; protects Helio Labs\"
    reviewer: ada
    recipient: [Helio Labs, user:4711]
    policy: policy.json
    option: logging
documents:
  vitals-1.20: {contract: no, file: a.json}
service: {recovery-threshold: 2}
";
        let read = read_text(text).unwrap();
        let helio = &read.members[0];
        let admission: &Action = helio.admission.as_ref().unwrap();
        assert_eq!(admission.args.as_ref().unwrap()["member_data"], json!({"identifier": "Helio Labs"}));
        let [contract] = read.contracts.as_slice() else { panic!("{read:#?}") };
        assert_eq!((contract.id.as_str(), &contract.data), ("no", &json!("# Sepsis\n")));
        let terms = json!({
            "parties": [ADA, helio.id],
            "validUntil": "2099-06-30T00:00:00Z",
            "limits": [{"kind": "secret", "item": format!("{}_vitals", helio.id), "most": 20}, {"kind": "token", "most": 1, "perSeconds": 3600}],
            "budgets": [{"name": "privacy", "most": 8000, "warnAt": 80, "owners": [helio.id]}],
            "results": {"reviewers": [ADA], "needs": 1, "recipients": [
                {"id": helio.id, "idType": "member"}, {"id": "4711", "idType": "user"},
            ]},
        });
        assert_eq!(contract.terms.as_ref(), Some(&terms));
        let kinds: Vec<(&str, Operation)> =
            contract.policy.iter().map(|part| (part.kind.as_str(), part.operation)).collect();
        assert_eq!(kinds, [("snp-cvm", Operation::Add), ("snp-caci", Operation::Add)]);
        assert_eq!(contract.options, ["logging"]);
        assert_eq!((read.documents[0].id.as_str(), read.recovery_threshold), ("vitals-1.20", Some(2)));
    }

    #[test]
    fn extension_keys_can_hold_anchors() {
        let text = "cgs: 1\nx-usual: &usual {file: a.md, party: [ada]}\ncontracts: {a: *usual, b: {<<: *usual}}\n";
        let contracts = read_text(text).unwrap().contracts;
        let terms: Vec<_> = contracts.into_iter().map(|contract| contract.terms.unwrap()).collect();
        assert_eq!(terms, [json!({"parties": [ADA]}), json!({"parties": [ADA]})]);
    }

    #[test]
    fn example_consortium_is_valid() {
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/consortium");
        let read = super::read(&example, &MemberDirectory::new(Vec::new()), &Reporter::silent()).unwrap();
        let [contract] = read.contracts.as_slice() else { panic!("{read:#?}") };
        let ids: Vec<&str> = read.members.iter().map(|member| member.id.as_str()).collect();
        assert_eq!(contract.terms.as_ref().unwrap()["parties"], json!(ids));
        assert_eq!((contract.policy.len(), read.documents.len()), (1, 1));
        let plan = Plan::new(&read, &[], &CurrentState::default());
        let findings: Vec<_> = plan.entries.iter().flat_map(|entry| &entry.findings).collect();
        assert!(findings.is_empty(), "{findings:?}");
    }

    #[test]
    fn name_of_another_member_is_rejected() {
        let id = "ab".repeat(32);
        let text = |name: &str, entry: &str| {
            format!("cgs: 1\nmembers: {{{name}: {entry}}}\ncontracts: {{a: {{file: a.md, party: [{name}, bbbb]}}}}\n")
        };
        for (name, entry) in [("ada", id.as_str()), ("Ada", &id), ("birch", "{cert: helio_cert.pem}")] {
            let error = read_text(&text(name, entry)).unwrap_err();
            assert!(error.contains("the service uses that name"), "{error}");
        }
        let read = read_text(&text("helio", &id)).unwrap();
        assert_eq!(read.contracts[0].terms, Some(json!({"parties": [id, "bbbb"]})));
    }

    #[test]
    fn errors_identify_entry_and_key() {
        let contract = |keys: &str| format!("cgs: 1\ncontracts: {{trial: {{file: a.md, {keys}}}}}");
        let member = |entry: &str| format!("cgs: 1\nmembers: {{helio: {entry}}}");
        for (text, says) in [
            ("members: {}".to_owned(), "the format version is missing"),
            ("cgs: 2".to_owned(), "only version 1 is supported"),
            ("cgs: 1\ncontract: {}".to_owned(), "unknown key \"contract\". Valid keys are cgs, members, "),
            ("cgs: 1\nusers: {}".to_owned(), "names and addresses do not belong"),
            ("cgs: 1\ncontracts: [a]".to_owned(), "contracts: expected a mapping"),
            (
                "cgs: 1\nservice: {recovery-threshold: two}".to_owned(),
                "service: recovery-threshold: invalid value \"two\"",
            ),
            (contract("untill: x"), "contracts: trial: unknown key \"untill\". Valid keys are file, text, party, "),
            (contract("untill: x"), "Did you mean until?"),
            (contract("until: soon"), "contracts: trial: invalid date \"soon\""),
            (contract("until: [a, b]"), "until: expected a single string, but found a list"),
            (contract("limit: \"moons: 5\""), "invalid limit \"moons: 5\""),
            (contract("limit: \"secret key: 5\""), "secret \"key\" is unknown. Specify it as OWNER/key"),
            (contract("party: adda"), "trial: party: member \"adda\" not found"),
            (contract("party: []"), "trial: party: the list is empty"),
            ("cgs: 1\njwt-issuers: {a: {jwks: a.json, audience: []}}".to_owned(), "a: audience: the list is empty"),
            (contract("next-policy: policy.json"), "trial: missing: next-policy-from"),
            (contract("allow-spark: true"), "trial: missing: reviewer"),
            (contract("reviewer: ada"), "trial: missing: party, recipient"),
            (contract("policy: policy.json, host-data: ab"), "policy cannot be used with host-data"),
            (contract("policy: ../policy.json"), "trial: policy: \"../policy.json\" is outside"),
            (contract("text: maybe"), "text: expected true or false, but found \"maybe\""),
            (
                contract("option: execution"),
                "option: invalid value \"execution\". Possible values are logging, telemetry",
            ),
            (contract("party: ada, sealed: true"), "would disclose its text"),
            (contract("terms: sealed.json"), "would disclose its text"),
            (member("ada"), "members: helio: expected a member's full ID"),
            (member("{data: people.json}"), "helio: missing: cert"),
            (member("{cert: helio_cert.pem, data: people.json}"), "\"jo@helio.example\" is an email address"),
            (member("{cert: helio_cert.pem}, h: HELIO"), "members: helio and h are the same member"),
        ] {
            let error = read_text(&text).unwrap_err();
            assert!(error.contains(says), "{text}\n{error}");
        }
    }
}
