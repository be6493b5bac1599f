//! Audits the history of a strict service: its epochs, departures and signed consent. Both audits must accept the ledger,
//! report the same custody, and detect a forgery of each rule.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Certificate, PeerPublicKey, sha256};
use serde_json::{Value, json};
use suites::chunks::{self, Entry};
use suites::forge::{Tables, entry_with};
use suites::{
    API_VERSION, CleanRoom, Consortium, KeyFolder, Member, Node, Settings, action, audit_report, repository, scratch,
};

use crate::recompute::{Result, recompute};

const ACKS: &str = "public:ccf.gov.members.acks";
const CONFIG: &str = "public:ccf.gov.service.config";
const CONSTITUTION: &str = "public:ccf.gov.constitution";
const CUSTODY: &str = "public:cgs.custody";
const CUSTODY_TIP: &str = "public:cgs.custody_tip";
const DEPARTURES: &str = "public:cgs.departures";
const EXECUTION_CONSENT: &str = "public:contracts_execution_status";
const MEMBER_CONFIRMATIONS: &str = "public:cgs.member_confirmations";
const MEMBER_KEYS: &str = "public:cgs.member_keys";
const POLICY_VOTES: &str = "public:cgs.policy_votes-";
const RECOVERIES: &str = "public:cgs.recoveries";
const RELEASES: &str = "public:cgs.releases";
const RESUMES: &str = "public:cgs.resumes";
const SECRETS: &str = "public:ccf.internal.historical_encrypted_ledger_secret";
const SUBMITTED_SHARES: &str = "public:ccf.internal.encrypted_submitted_shares";

/// The contract under which the last member deposits a secret, and a contract whose consent it withdraws.
const CONTRACTS: [&str; 2] = ["deposited", "withdrawn"];

/// A function that forges a transaction's tables. It returns `None` if the forgery does not apply to the transaction.
type Forge = fn(&mut Tables) -> Option<()>;

/// Each forgery, with text that both audits must include in a finding about the forged transaction.
const FORGERIES: [(&str, Forge, &str); 13] = [
    ("a constitution without a rekey", |tables| remove_if(tables, CONSTITUTION, &[SECRETS]), SECRETS),
    ("an opening without a rekey", |tables| remove_if(tables, CUSTODY, &[SECRETS]), SECRETS),
    ("an activation without a rekey", |tables| remove_if(tables, ACKS, &[SECRETS]), SECRETS),
    ("a removal without a rekey", |tables| remove_if(tables, DEPARTURES, &[SECRETS]), SECRETS),
    ("an activation without an epoch", |tables| remove_if(tables, ACKS, &[CUSTODY, CUSTODY_TIP]), CUSTODY),
    ("a constitution without an entry", |tables| remove_if(tables, CONSTITUTION, &[CUSTODY, CUSTODY_TIP]), CUSTODY),
    ("a restart without an entry", |tables| remove_if(tables, RESUMES, &[CUSTODY, CUSTODY_TIP]), CUSTODY),
    ("another threshold", |tables| replace(tables, CUSTODY, r#""threshold":2"#, r#""threshold":3"#), CUSTODY),
    ("an entry that is not linked", |tables| replace(tables, CUSTODY, r#""nonce":""#, r#""nonce":"0"#), "custody"),
    ("a removal without a departure", |tables| remove_if(tables, DEPARTURES, &[DEPARTURES]), DEPARTURES),
    ("a lost confirmation", |tables| remove_if(tables, ACKS, &[MEMBER_CONFIRMATIONS]), MEMBER_CONFIRMATIONS),
    ("fewer than all required shares", |tables| remove_if(tables, ACKS, &[CONFIG]), CONFIG),
    (
        "a signed withdrawal that is recorded as consent",
        |tables| replace(tables, EXECUTION_CONSENT, "disabled", "enabled"),
        "signed consent",
    ),
];

#[tokio::test]
async fn both_audits_know_the_custody_rules() -> Result<()> {
    let directory = scratch("recompute-custody")?;
    let keys = KeyFolder::with_share_holders(&directory.join("keys"), 3)?;
    let consortium = Consortium::from_keys(&keys)?;
    let mut node = strict_node(&directory.join("node"), &keys)?;
    node.start().await?;
    open_and_admit_last_member(&node, &consortium, &keys).await?;
    change_rules(&node, &consortium, &keys).await?;
    use_contracts(&node, &consortium).await?;
    let removal = action("remove_member", &json!({"member_id": consortium.members[2].id}));
    let threshold = action("set_recovery_threshold", &json!({"recovery_threshold": 2}));
    consortium.pass(&node.api(None)?, &[threshold, removal]).await?;
    node.stop().await?;
    node.start().await?;
    node.stop().await?;

    let certificate = node.service_certificate();
    let reports = reports(&node.ledger(), &certificate)?;
    reports.iter().for_each(assert_history_is_reported);
    let entries = chunks::read(&node.ledger())?;
    let copy = directory.join("forged");
    for (name, forge, what) in FORGERIES {
        let seqno = write_forged(&entries, forge, &copy)?.ok_or_else(|| format!("nowhere to forge {name}"))?;
        assert_both_report(&copy, &certificate, seqno, what).map_err(|why| format!("{name}: {why}"))?;
    }
    let seqno = write_forged(&entries, drop_policy_voter, &copy)?.ok_or("no vote on a policy")?;
    assert_both_report(&copy, &certificate, seqno, POLICY_VOTES)?;
    for (table, contract, what) in [
        (EXECUTION_CONSENT, CONTRACTS[0], "used before"),
        (RELEASES, CONTRACTS[0], "its owner"),
        (RELEASES, CONTRACTS[1], "consent"),
    ] {
        let seqno = write_repeated(&entries, table, contract, &copy)?;
        assert_both_report(&copy, &certificate, seqno, what).map_err(|why| format!("{table}[{contract}]: {why}"))?;
    }
    Ok(())
}

#[tokio::test]
async fn both_audits_require_a_rekey_for_each_renewed_recovery_key() -> Result<()> {
    let directory = scratch("recompute-renewals")?;
    let keys = KeyFolder::with_share_holders(&directory.join("keys"), 3)?;
    let mut consortium = Consortium::from_keys(&keys)?;
    let settings = Settings { recovery_threshold: 2, ..Settings::on_free_port()? };
    let mut first = Node::prepare(&directory.join("first"), keys.path(), settings)?;
    first.start().await?;
    consortium.activate_and_open(&first).await?;
    let member = consortium.members.swap_remove(2);
    let renewed = renew(&first, &keys, &member, &member.id, 1).await?;
    let earlier = first.identity()?;
    first.stop().await?;
    let mut node = Node::for_recovery(&directory.join("second"), &first.ledger(), &earlier, Settings::on_free_port()?)?;
    node.start().await?;
    renew(&node, &keys, &renewed, &member.id, 2).await?;
    consortium.recover(&node, &keys, &earlier).await?;
    // An acknowledgement performs the rekey if the primary has not done so yet.
    consortium.acknowledge(&node.api(None)?, consortium.first()).await?;
    node.stop().await?;

    let certificate = node.service_certificate();
    for report in reports(&node.ledger(), &certificate)? {
        assert_eq!(report["agrees"], true, "{} {}", report["contradictions"], report["differences"]);
        assert_eq!(report["custody"]["epochs"].as_array().map(Vec::len), Some(3));
    }
    let forgeries: [(Forge, &str); 4] = [
        (|tables| remove_if(tables, MEMBER_KEYS, &[SECRETS]), SECRETS),
        (|tables| remove_if(tables, MEMBER_KEYS, &[MEMBER_CONFIRMATIONS]), MEMBER_CONFIRMATIONS),
        (|tables| remove_if(tables, RECOVERIES, &[CUSTODY, CUSTODY_TIP]), CUSTODY),
        (|tables| remove_if(tables, SUBMITTED_SHARES, &[CUSTODY_TIP]), CUSTODY_TIP),
    ];
    let (entries, copy) = (chunks::read(&node.ledger())?, directory.join("forged"));
    for (forge, what) in forgeries {
        let seqno = write_forged(&entries, forge, &copy)?.ok_or_else(|| format!("nowhere to forge {what}"))?;
        assert_both_report(&copy, &certificate, seqno, what)?;
    }
    Ok(())
}

/// Replaces the certificate and the recovery key of the member `id`, and returns its new identity.
async fn renew(node: &Node, keys: &KeyFolder, signer: &Member, id: &str, change: u64) -> Result<Member> {
    let renewed = Member::create(keys.path(), &format!("renewed{change}"))?;
    let statement = json!({
        "memberId": id, "service": service_key(node)?, "change": change,
        "certificate": std::fs::read_to_string(&renewed.certificate_file)?,
        "encryptionKey": crypto::wrap::generate_rsa_pair()?.0,
    });
    let inner = renewed.sign("certificate", None, statement.to_string().as_bytes())?;
    let request = signer.sign("certificate", None, &inner)?;
    let path = format!("/gov/members/keys/{id}:renew?{API_VERSION}");
    node.api(None)?.post_signed(&path, request).await?.expect_status(200)?;
    Ok(renewed)
}

fn service_key(node: &Node) -> Result<String> {
    Ok(hex::encode(sha256(Certificate::from_pem(&node.identity()?)?.spki_der())))
}

/// The list of `tools/audit` has one more digest if the default constitution has changed since the last release.
#[test]
fn both_audits_know_the_same_released_constitutions() -> Result<()> {
    let read = |file: &str| std::fs::read_to_string(repository().join(file));
    let listed: Vec<String> = serde_json::from_str(&read("tools/audit/released-constitutions.json")?)?;
    let source = read("crates/client/src/custody/constitutions.rs")?;
    let released: Vec<&str> = source.split('"').filter(|text| crypto::is_sha256(text)).collect();
    assert!(!released.is_empty() && listed.len() <= released.len() + 1, "{listed:?}");
    assert_eq!(listed[..released.len()], released);
    Ok(())
}

fn strict_node(directory: &Path, keys: &KeyFolder) -> Result<Node> {
    let settings = Settings { recovery_threshold: 2, ..Settings::on_free_port()? };
    let mut config = settings.node_json(keys.path());
    config["command"]["start"]["strict"] = true.into();
    std::fs::create_dir_all(directory)?;
    std::fs::write(directory.join("node.json"), config.to_string())?;
    Ok(Node::from_directory(directory, settings))
}

fn recovery_key(keys: &KeyFolder, member: usize) -> Result<String> {
    Ok(std::fs::read_to_string(keys.path().join(format!("member{member}_enc_pubk.pem")))?)
}

/// Opens the service with two members. The last member then becomes active, confirms its key and requires all shares.
/// A lower threshold fails until the others have confirmed their keys.
async fn open_and_admit_last_member(node: &Node, consortium: &Consortium, keys: &KeyFolder) -> Result<()> {
    let api = node.api(None)?;
    for member in &consortium.members[..2] {
        consortium.acknowledge(&api, member).await?;
    }
    consortium.open(node).await?;
    confirm_key(node, consortium, keys, 2, true).await?;
    let lower = action("set_recovery_threshold", &json!({"recovery_threshold": 2}));
    let failure = consortium.pass(&api, &[lower]).await.err().ok_or("unconfirmed keys")?;
    assert!(failure.to_string().contains("not confirmed its recovery key"), "{failure}");
    confirm_key(node, consortium, keys, 0, false).await?;
    confirm_key(node, consortium, keys, 1, false).await
}

async fn confirm_key(
    node: &Node,
    consortium: &Consortium,
    keys: &KeyFolder,
    index: usize,
    requires_all_shares: bool,
) -> Result<()> {
    let api = node.api(None)?;
    let member = &consortium.members[index];
    let path = format!("/gov/members/state-digests/{}", member.id);
    let request = member.sign("state_digest", None, b"")?;
    let mut payload = api.post_signed(&format!("{path}:update?{API_VERSION}"), request).await?.json()?;
    let key = PeerPublicKey::from_pem(&recovery_key(keys, index)?)?;
    payload["recoveryKey"] = hex::encode(sha256(key.spki_der())).into();
    payload["requireAllShares"] = requires_all_shares.into();
    let request = member.sign("ack", None, payload.to_string().as_bytes())?;
    let response = api.post_signed(&format!("{path}:ack?{API_VERSION}"), request).await?;
    response.expect_status(204).map(drop)
}

/// Adopts another constitution and restores the default. A duplicate recovery key fails, after its proposal asked for a rekey.
async fn change_rules(node: &Node, consortium: &Consortium, keys: &KeyFolder) -> Result<()> {
    let api = node.api(None)?;
    let genesis = chunks::read(&node.ledger())?.swap_remove(0).public_tables()?;
    let default = genesis[CONSTITUTION].values().flatten().next().ok_or("no constitution")?;
    let default: String = serde_json::from_slice(default)?;
    for text in [format!("{default}// Ours.\n"), default] {
        let change = action("set_constitution", &json!({"constitution": text}));
        consortium.pass(&api, &[change]).await?;
    }
    let newcomer = Member::create(keys.path(), "newcomer")?;
    let certificate = std::fs::read_to_string(&newcomer.certificate_file)?;
    let arguments = json!({"cert": certificate, "encryption_pub_key": recovery_key(keys, 0)?, "member_data": {}});
    let actions = [action("set_member", &arguments), json!({"name": "trigger_ledger_rekey"})];
    let failure = consortium.pass(&api, &actions).await.err().ok_or("a duplicate key")?;
    assert!(failure.to_string().contains("same recovery key"), "{failure}");
    Ok(())
}

/// Releases a secret under each contract. The last member signs a withdrawal under the second contract.
async fn use_contracts(node: &Node, consortium: &Consortium) -> Result<()> {
    let room = CleanRoom::genuine()?;
    let anybody = node.api(None)?;
    for (contract, owner) in CONTRACTS.into_iter().zip([&consortium.members[2], consortium.first()]) {
        let (api, path) = (node.api(Some(owner))?, format!("/app/contracts/{contract}"));
        room.admit(consortium, node, contract).await?;
        let stored = api.put(&format!("{path}/secrets/key"), &json!({"value": "hidden"})).await?;
        stored.expect_status(200)?;
        let released = anybody.post_json(&format!("{path}/secrets/{}_key", owner.id), &room.request()).await?;
        released.expect_status(200)?;
    }
    for (member, contract, switch) in [(0, CONTRACTS[0], "enable"), (2, CONTRACTS[1], "disable")] {
        let member = &consortium.members[member];
        let message = json!({
            "serviceKey": service_key(node)?, "contractId": contract, "item": {"kind": "execution"},
            "action": {"kind": switch}, "readAt": "2.1", "nonce": "ab".repeat(16),
        });
        let request = STANDARD.encode(member.sign("consent", None, message.to_string().as_bytes())?);
        let path = format!("/app/contracts/{contract}/runtimeoptions/execution/{switch}");
        let response = node.api(Some(member))?.post_json(&path, &json!({"request": request})).await?;
        response.expect_status(200)?;
    }
    let unsigned = format!("/app/contracts/{}/runtimeoptions/execution/enable", CONTRACTS[0]);
    let response = node.api(Some(&consortium.members[1]))?.post(&unsigned).await?;
    response.expect_status(200).map(drop)
}

/// Returns the JSON reports of `cgs audit report` and `recompute.mjs`.
fn reports(ledger: &Path, certificate: &Path) -> Result<[Value; 2]> {
    let outputs = [audit_report(ledger, certificate, &["--output", "json"])?, recompute(ledger, &["--json"])?];
    let [first, second] =
        outputs.map(|output| serde_json::from_str(&output.stdout).map_err(|why| format!("{why}: {output:?}")));
    Ok([first?, second?])
}

fn assert_history_is_reported(report: &Value) {
    assert_eq!(report["agrees"], true, "{} {}", report["contradictions"], report["differences"]);
    let custody = &report["custody"];
    let list = |name: &str| custody[name].as_array().into_iter().flatten();
    let quorum = |epoch: &Value| (epoch["threshold"].as_u64(), epoch["holders"].as_array().map(Vec::len));
    let quorums: Vec<_> = list("epochs").map(quorum).collect();
    // The opening, the activation, two constitutions, two failed proposals about members and a removal.
    let sizes = [2, 3, 3, 3, 3, 3, 2];
    assert_eq!(quorums, sizes.map(|size| (Some(size), Some(size as usize))));
    let voters: Vec<_> = list("epochs").map(|epoch| epoch["voters"].as_array().map(Vec::len)).collect();
    assert_eq!(voters, [2, 3, 3, 3, 3, 3, 2].map(Some));
    let released: Vec<_> = list("constitutions").map(|one| one["released"] == true).collect();
    assert_eq!(released, [true, false, true]);
    let flags = ["strict", "complete", "rekeyDue"].map(|name| custody[name].as_bool());
    assert_eq!(flags, [true, true, false].map(Some));
    assert_eq!(report["consentChanges"], json!({"signed": 2, "unsigned": 1}));
}

fn assert_both_report(ledger: &Path, certificate: &Path, seqno: u64, what: &str) -> Result<()> {
    for (report, list) in reports(ledger, certificate)?.iter().zip(["contradictions", "differences"]) {
        let mut findings = report[list].as_array().into_iter().flatten();
        if !findings.any(|finding| finding["seqno"] == seqno && finding.to_string().contains(what)) {
            return Err(format!("no finding about {what} at {seqno} in the {list}: {}", report[list]).into());
        }
    }
    Ok(())
}

/// Removes the writes to `removed` from a transaction that writes all of them and `required`.
fn remove_if(tables: &mut Tables, required: &str, removed: &[&str]) -> Option<()> {
    tables.get(required)?;
    removed.iter().try_for_each(|table| tables.remove(*table).map(drop))
}

fn replace(tables: &mut Tables, table: &str, from: &str, to: &str) -> Option<()> {
    let value = tables.get_mut(table)?.values_mut().next()?.as_mut()?;
    let text = String::from_utf8(value.clone()).ok().filter(|text| text.contains(from))?;
    *value = text.replace(from, to).into_bytes();
    Some(())
}

fn drop_policy_voter(tables: &mut Tables) -> Option<()> {
    let table = tables.get_mut(&format!("{POLICY_VOTES}{}", CONTRACTS[0]))?;
    let value = table.values_mut().next()?.as_mut()?;
    let mut record: Value = serde_json::from_slice(value).ok()?;
    record["voters"].as_array_mut()?.pop()?;
    *value = record.to_string().into_bytes();
    Some(())
}

/// Copies the ledger up to and including the first transaction after the genesis that `forge` applies to, and returns that
/// transaction's sequence number.
fn write_forged(entries: &[Entry], forge: Forge, copy: &Path) -> Result<Option<u64>> {
    for (at, entry) in entries.iter().enumerate().skip(1) {
        let mut tables = entry.public_tables()?;
        if forge(&mut tables).is_some() {
            write_ledger(&entries[..at], &entry_with(entry, &tables, None), copy)?;
            return Ok(Some(entry.seqno));
        }
    }
    Ok(None)
}

/// Copies the ledger, and repeats at its end the first transaction that wrote `contract` in `table`. Returns the sequence
/// number of the repetition.
fn write_repeated(entries: &[Entry], table: &str, contract: &str, copy: &Path) -> Result<u64> {
    let last = entries.last().ok_or("an empty ledger")?;
    for entry in entries {
        let tables = entry.public_tables()?;
        if tables.get(table).is_some_and(|rows| rows.contains_key(contract.as_bytes())) {
            let (mut repeated, seqno) = (last.clone(), last.seqno + 1);
            repeated.iv[..8].copy_from_slice(&seqno.to_le_bytes());
            repeated.public[1..9].copy_from_slice(&seqno.to_le_bytes());
            let claims = entry.public[9..41].try_into()?;
            write_ledger(entries, &entry_with(&repeated, &tables, Some(claims)), copy)?;
            return Ok(seqno);
        }
    }
    Err(format!("no transaction wrote {table}[{contract}]").into())
}

fn write_ledger(entries: &[Entry], forged: &[u8], copy: &Path) -> Result<()> {
    let mut chunk = vec![0; 8];
    entries.iter().for_each(|entry| chunk.extend(&entry.bytes));
    chunk.extend(forged);
    std::fs::create_dir_all(copy)?;
    Ok(std::fs::write(copy.join("ledger_1"), chunk)?)
}
