//! Interoperability tests with external tools: CCF's Python package, curl and openssl.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use suites::{
    API_VERSION, Consortium, KeyFolder, Node, ProgramOutput, Result, Settings, action, cgs_binary, python,
    read_ledger_with_ccf, repository, run, run_with_ccf, scratch,
};

/// Starts a node for a new service that is not yet open, and returns it with the members' keys.
async fn start_unopened_service(name: &str) -> Result<(Node, KeyFolder)> {
    let directory = scratch(name)?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    Ok((node, keys))
}

fn script(name: &str) -> PathBuf {
    repository().join("tests/interop").join(name)
}

/// Runs a script with each version of CCF's Python package, and returns the output of each run. Every run must succeed.
fn with_each_ccf(name: &str, arguments: &[&Path]) -> Result<Vec<String>> {
    run_with_ccf(name, arguments)?.into_iter().map(|finished| finished.expect_success(name)).collect()
}

#[tokio::test]
async fn ccf_cose_sign1_and_curl_open_service() -> Result<()> {
    let (node, keys) = start_unopened_service("interop-governance").await?;
    let programs = python().parent().map(Path::to_path_buf).unwrap_or_default();
    let mut command = Command::new(script("governance.sh"));
    command.arg(node.url()).arg(node.service_certificate()).arg(keys.path()).arg(programs);
    run(&mut command)?.expect_success("tests/interop/governance.sh")?;
    let info = node.api(None)?.get(&format!("/gov/service/info?{API_VERSION}")).await?.json()?;
    assert_eq!(info["status"], "Open");
    Ok(())
}

/// Verifies the ledger after a rekey, a kill and a clean stop, and verifies receipts for every kind of transaction.
#[tokio::test]
async fn ccf_verifies_ledger_and_receipts() -> Result<()> {
    let (mut node, keys) = start_unopened_service("interop-ledger").await?;
    let consortium = Consortium::from_keys(&keys)?;
    consortium.activate_and_open(&node).await?;
    let receipts = node.directory().join("receipts");
    std::fs::create_dir_all(&receipts)?;

    let mut transactions = write(&node, &consortium, "a").await?;
    collect_receipts(&node, &transactions, &receipts).await?;
    consortium.pass(&node.api(None)?, &[action("trigger_ledger_rekey", &Value::Null)]).await?;
    let behind = write(&node, &consortium, "rekeyed").await?;
    collect_receipts(&node, &behind, &receipts).await?;
    node.kill()?;
    check_ledger(&node, &receipts)?;
    node.start().await?;
    // Receipts from before the restart are still available and identical.
    collect_receipts(&node, &transactions, &receipts).await?;
    transactions = write(&node, &consortium, "b").await?;
    collect_receipts(&node, &transactions, &receipts).await?;
    node.stop().await?;
    check_ledger(&node, &receipts)?;
    read_ledger_with_ccf(&node.ledger())
}

/// Covers COSE receipts both as the service returns them and with the attachments that `cgs` adds.
#[tokio::test]
async fn cose_receipts_verify_with_other_tools() -> Result<()> {
    let (node, keys) = start_unopened_service("interop-cose").await?;
    let consortium = Consortium::from_keys(&keys)?;
    consortium.activate_and_open(&node).await?;
    let receipts = node.directory().join("receipts");
    std::fs::create_dir_all(&receipts)?;
    let transactions = write(&node, &consortium, "cose").await?;
    let api = node.api(None)?;
    for transaction in &transactions {
        let answer = api.get(&format!("/node/receipt/cose?transaction_id={transaction}")).await?.expect_status(200)?;
        std::fs::write(receipts.join(format!("{transaction}.cose")), &answer.body)?;
    }
    let profiles = node.directory().join("cli");
    let first = consortium.first();
    let certificate = node.service_certificate();
    let run_cgs = |line: &[&std::ffi::OsStr]| {
        run(Command::new(cgs_binary()).arg("--profile-dir").arg(&profiles).args(line))?.expect_success("cgs")
    };
    let url = node.url().to_string();
    let login = ["login", "first", "--url", &url, "--service-cert"].map(std::ffi::OsStr::new);
    let member = [certificate.as_os_str(), "--member-cert".as_ref(), first.certificate_file.as_os_str()];
    run_cgs(&[login.as_slice(), &member, &["--member-key".as_ref(), first.key_file.as_os_str()]].concat())?;
    let last = transactions.last().ok_or("nothing was written")?;
    let file = receipts.join("with-content.cose");
    let get = ["receipt", "get", last, "--format", "cose", "--file"].map(std::ffi::OsStr::new);
    run_cgs(&[get.as_slice(), &[file.as_os_str()]].concat())?;
    let shown = run_cgs(&["receipt".as_ref(), "verify".as_ref(), file.as_os_str()])?;
    assert!(shown.contains("public:contracts cose4"), "{shown}");
    for said in with_each_ccf("cose_receipts.py", &[&receipts, Path::new("--service-cert"), &certificate])? {
        assert!(said.starts_with("6 COSE receipts verify with ccf"), "{said}");
        print!("{said}");
    }
    Ok(())
}

async fn write(node: &Node, consortium: &Consortium, prefix: &str) -> Result<Vec<String>> {
    let api = node.api(Some(consortium.first()))?;
    let mut transactions = Vec::new();
    for number in 0..5 {
        let path = format!("/app/contracts/{prefix}{number}");
        let answer = api.put(&path, &json!({"data": {"number": number}})).await?.expect_status(200)?;
        transactions.push(answer.transaction.ok_or("an answer without its transaction id")?);
    }
    Ok(transactions)
}

async fn collect_receipts(node: &Node, transactions: &[String], folder: &Path) -> Result<()> {
    let api = node.api(None)?;
    for transaction in transactions {
        let answer = api.get(&format!("/node/receipt?transaction_id={transaction}")).await?.expect_status(200)?;
        std::fs::write(folder.join(format!("{transaction}.json")), &answer.body)?;
    }
    Ok(())
}

fn check_ledger(node: &Node, receipts: &Path) -> Result<()> {
    let option = Path::new("--receipts");
    let chain = Path::new("--secret-chain");
    let certificate = node.service_certificate();
    let service = Path::new("--service-cert");
    let said = with_each_ccf("ledger.py", &[&node.ledger(), option, receipts, chain, service, &certificate])?;
    assert!(said[0].starts_with("ccf 6.0.") && said[1].starts_with("ccf 7.0."), "{said:?}");
    with_each_ccf("receipts.py", &[receipts, service, &certificate])?;
    Ok(())
}

/// Returns the last sequence number and the number of signatures that `cgs ledger verify` reports.
fn verify_with_cgs(ledger: &Path) -> Result<(String, u64)> {
    let command = ["ledger", "verify", "--output", "json", "--strict", "--any-service"];
    let report: Value =
        serde_json::from_str(&run(Command::new(cgs_binary()).args(command).arg(ledger))?.expect_success("cgs")?)?;
    assert_eq!(report["verified"], report["last"], "{report}");
    let last = report["last"].as_str().and_then(|last| last.split('.').nth(1)).ok_or("there is no last transaction")?;
    Ok((last.to_owned(), report["signatures"].as_u64().ok_or("a number is missing")?))
}

/// Uses ledgers from real CCF services. One of the services was recovered, has expired, and has entries of deprecated
/// types.
#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers"]
fn python_and_cgs_agree_on_ccf_ledgers() -> Result<()> {
    let ledgers = outside_samples::path("ccf-ledgers");
    for service in ["expired_service", "cose_flipflop_service"] {
        let ledger = ledgers.join(service).join("ledger");
        let (last, signatures) = verify_with_cgs(&ledger)?;
        let expected = format!(": {last} transactions, {signatures} signatures, verified until {last}\n");
        for said in with_each_ccf("ledger.py", &[&ledger, Path::new("--deprecated")])? {
            assert!(said.ends_with(&expected), "{said}");
        }
    }
    let snapshot = ledgers.join("expired_service/snapshots/snapshot_61_62.committed");
    let options = [Path::new("--deprecated"), Path::new("--snapshot"), &snapshot];
    let ledger = ledgers.join("expired_service/ledger");
    with_each_ccf("ledger.py", &[[ledger.as_path()].as_slice(), &options].concat())?;
    Ok(())
}

/// CCF's Python package and cgs both reject a ledger in which one byte of a transaction was modified.
#[test]
#[ignore = "needs $CGS_SAMPLES/ccf-ledgers/cose_flipflop_service"]
fn python_and_cgs_reject_modified_ccf_ledger() -> Result<()> {
    let genuine = outside_samples::path("ccf-ledgers/cose_flipflop_service/ledger");
    check_modified_ledger(&scratch("interop-changed")?, &genuine, ["ledger_1-14.committed", "ledger_15-46.committed"])
}

#[test]
fn python_and_cgs_reject_modified_released_ledger() -> Result<()> {
    let directory = scratch("interop-changed-release")?;
    let archive = repository().join("tests/data/released/2401cc3.tar.xz");
    run(Command::new("tar").arg("xJf").arg(archive).arg("-C").arg(&directory))?.expect_success("tar")?;
    let genuine = directory.join("net/ledger");
    with_each_ccf("ledger.py", &[&genuine])?;
    check_modified_ledger(&directory, &genuine, ["ledger_1-22.committed", "ledger_23-408.committed"])
}

/// Copies the first two chunks of a ledger below `directory`, and modifies the second.
fn check_modified_ledger(directory: &Path, genuine: &Path, [first, file]: [&str; 2]) -> Result<()> {
    for place in [200, 9_000, 20_000] {
        let ledger = directory.join(place.to_string());
        // The samples may be read-only, so copy their contents without their permissions.
        std::fs::create_dir(&ledger)?;
        std::fs::write(ledger.join(first), std::fs::read(genuine.join(first))?)?;
        let mut bytes = std::fs::read(genuine.join(file))?;
        *bytes.get_mut(place).ok_or("the chunk is too short")? ^= 0x10;
        std::fs::write(ledger.join(file), bytes)?;
        let ours = run(Command::new(cgs_binary()).args(["ledger", "verify", "--any-service"]).arg(&ledger))?;
        assert!(ours.code != 0 && ours.stderr.contains(file), "{place}: {}{}", ours.stdout, ours.stderr);
        assert!(run_with_ccf("ledger.py", &[&ledger])?.iter().all(|finished| finished.code != 0), "byte {place}");
    }
    Ok(())
}

#[tokio::test]
async fn curl_connects_with_http1_and_http2() -> Result<()> {
    let (node, keys) = start_unopened_service("interop-curl").await?;
    let consortium = Consortium::from_keys(&keys)?;
    consortium.activate_and_open(&node).await?;
    for (option, version) in [("--http1.1", "1.1"), ("--http2", "2")] {
        let said = curl(&node, None, &[option, "--write-out", " %{http_version}"], "/node/network")?;
        assert!(said.contains("\"service_status\":\"Open\"") && said.ends_with(&format!(" {version}")), "{said}");
        for tls in ["--tlsv1.3", "--tls-max"] {
            let options: &[&str] = if tls == "--tls-max" { &[option, tls, "1.2"] } else { &[option, tls] };
            curl(&node, None, options, "/node/commit")?;
        }
        let id = format!("/app/contracts/curl-{version}");
        let put = ["--request", "PUT", "--data", "{\"data\": \"from curl\"}", option];
        let member = Some(&consortium);
        curl(&node, member, &put, &id)?;
        let read = curl(&node, member, &[option, "--request", "POST"], &id)?;
        assert!(read.contains("from curl"), "{read}");
        let status = ["--write-out", " %{http_code}", option, "--request", "POST"];
        let refused = curl_may_fail(&node, None, &status, &id)?;
        assert!(refused.stdout.ends_with(" 401"), "without a certificate: {}", refused.stdout);
    }
    Ok(())
}

fn curl(node: &Node, member: Option<&Consortium>, options: &[&str], path: &str) -> Result<String> {
    curl_may_fail(node, member, options, path)?.expect_success("curl")
}

fn curl_may_fail(node: &Node, member: Option<&Consortium>, options: &[&str], path: &str) -> Result<ProgramOutput> {
    let mut command = Command::new("curl");
    command.args(["--silent", "--show-error", "--fail-with-body", "--cacert"]).arg(node.service_certificate());
    if let Some(consortium) = member {
        let first = consortium.first();
        command.arg("--cert").arg(&first.certificate_file).arg("--key").arg(&first.key_file);
    }
    run(command.args(options).arg(format!("{}{path}", node.url())))
}

#[tokio::test]
async fn openssl_handshake_succeeds_with_and_without_client_certificate() -> Result<()> {
    let (node, keys) = start_unopened_service("interop-openssl").await?;
    let consortium = Consortium::from_keys(&keys)?;
    let address = format!("127.0.0.1:{}", node.port());
    for version in ["-tls1_2", "-tls1_3"] {
        for member in [None, Some(consortium.first())] {
            let mut command = Command::new("openssl");
            command.args(["s_client", "-connect", &address, "-verify_return_error", "-x509_strict", version]);
            command.args(["-verify_ip", "127.0.0.1", "-CAfile"]).arg(node.service_certificate());
            if let Some(member) = member {
                command.arg("-cert").arg(&member.certificate_file).arg("-key").arg(&member.key_file);
            }
            let said = run(&mut command)?.expect_success("openssl s_client")?;
            assert!(said.contains("Verify return code: 0 (ok)"), "{version}: {said}");
        }
    }
    let mut old = Command::new("openssl");
    old.args(["s_client", "-connect", &address, "-tls1_1", "-cipher", "DEFAULT:@SECLEVEL=0"]);
    assert_ne!(run(&mut old)?.code, 0, "TLS 1.1 must be refused");
    Ok(())
}
