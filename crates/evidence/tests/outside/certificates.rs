use std::{fs, path::Path, time::Duration};

use evidence::{Certificates, EvidenceError, Online, Server as Source};
use serde_json::json;

use crate::{
    genuine,
    server::{Reply, Server},
};

const LIMIT: Duration = Duration::from_secs(2);
const GENOA_CHIP: &str = "b1e24a27bbc3a4d58090d8b89851dce3b8031544be249b9ac17132bb222b027622347ee4d0fe4f689efdfc47a68cefc686cbb448d01436506ee1e28010cab7c0";

/// Returns a genuine chain's chip certificate, its PEM CA certificates, and the whole chain as PEM.
fn parts(name: &str) -> (crypto::Certificate, String, String) {
    let chain = String::from_utf8(genuine(&format!("{name}/chain.pem"))).unwrap();
    let certificates = crypto::certificates_from_pem(&chain).unwrap();
    let authorities = certificates[1..].iter().map(crypto::Certificate::to_pem).collect();
    let whole = certificates.iter().map(crypto::Certificate::to_pem).collect();
    (certificates[0].clone(), authorities, whole)
}

fn report(name: &str) -> Vec<u8> {
    genuine(&format!("{name}/report.bin"))
}

/// Starts a mock of AMD's Key Distribution Service for the sample reports. It serves the chip certificate as DER and
/// the CA certificates as PEM (`group/rats/referencevalues/amd-key-distribution-service.md` in ietf/wiki.ietf.org).
fn amd() -> Server {
    let (chip, authorities, _) = parts("genoa");
    let (_, lent, _) = parts("vlek");
    Server::start(move |request| match request.line.as_str() {
        line if line == format!("GET /vcek/v1/Genoa/{GENOA_CHIP}?blSPL=10&teeSPL=00&snpSPL=23&ucodeSPL=84") => {
            Reply::Ok(chip.der().to_vec())
        }
        "GET /vcek/v1/Genoa/cert_chain" => Reply::Ok(authorities.clone().into_bytes()),
        "GET /vlek/v1/Milan/cert_chain" => Reply::Ok(lent.clone().into_bytes()),
        _ => Reply::Status(404),
    })
}

fn certificates_from(online: Online) -> Certificates {
    certificates_with_retries(&[(online, 0)])
}

/// Creates a `Certificates` that queries `servers`, each given with its retry limit.
fn certificates_with_retries(servers: &[(Online, u32)]) -> Certificates {
    let servers = servers.iter().map(|(online, retries)| Source {
        online: online.clone(),
        retries: *retries,
    });
    Certificates::new(None, servers.collect(), LIMIT).unwrap()
}

/// Starts a server that sends `replies` in order and then repeats the last reply.
fn serve_sequence(replies: Vec<Reply>) -> Server {
    let count = std::sync::atomic::AtomicUsize::new(0);
    Server::start(move |_| {
        let number = count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        replies[number.min(replies.len() - 1)].clone()
    })
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn chains_from_amd_are_cached() {
    let server = amd();
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let (_, _, whole) = parts("genoa");
    for _ in 0..3 {
        assert_eq!(certificates.chain_of(&report("genoa"), None).await.unwrap(), whole);
    }
    assert_eq!(server.requests().len(), 1, "the second time it is remembered");
}

/// AMD may issue a certificate under an authority that is not built in.
#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn authorities_are_fetched_if_built_in_ones_do_not_fit() {
    let (stranger, _, _) = parts("milan-v2");
    let (_, authorities, _) = parts("genoa");
    let server = serve_sequence(vec![
        Reply::Ok(stranger.der().to_vec()),
        Reply::Ok(authorities.into_bytes()),
    ]);
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let error = certificates.chain_of(&report("genoa"), None).await.unwrap_err();
    assert!(matches!(error, EvidenceError::NotProven { .. }), "{error}");
    assert_eq!(server.requests()[1].line, "GET /vcek/v1/Genoa/cert_chain");
}

/// EC2 provides only the VLEK certificate.
#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn host_chip_certificate_is_completed_without_any_server() {
    for name in ["vlek", "genoa"] {
        let (chip, _, whole) = parts(name);
        let chain = certificates_with_retries(&[])
            .chain_of(&report(name), Some(&chip))
            .await;
        assert_eq!(chain.unwrap(), whole, "{name}");
    }
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn remembered_file_is_used_only_if_it_verifies_report() {
    let (chip, _, whole) = parts("genoa");
    let file = tempfile::NamedTempFile::new().unwrap();
    for (content, is_usable) in [
        (format!("a comment\n{whole}"), true),
        (chip.to_pem(), true),
        (parts("turin").2, false),
        ("x".repeat(100_000) + &whole, false),
        (String::new(), false),
    ] {
        fs::write(file.path(), content).unwrap();
        let certificates = certificates_with_retries(&[]).configured_by("--servers");
        certificates.remember_file(file.path());
        match certificates.chain_of(&report("genoa"), None).await {
            Ok(chain) => assert!(is_usable && chain == whole, "{chain}"),
            Err(why) => assert!(!is_usable && why.to_string().ends_with("set --servers"), "{why}"),
        }
    }
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn vlek_certificate_must_come_from_host() {
    let server = amd();
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let (chip, _, whole) = parts("vlek");
    let error = certificates.chain_of(&report("vlek"), None).await.unwrap_err();
    assert!(error.to_string().contains("only available from the host"), "{error}");
    assert_eq!(
        certificates.chain_of(&report("vlek"), Some(&chip)).await.unwrap(),
        whole
    );
    // For a VCEK, the certificate supplied by the host is ignored.
    let (stranger, _, _) = parts("milan-v2");
    assert!(certificates.chain_of(&report("genoa"), Some(&stranger)).await.is_ok());
}

/// Starts a mock of Azure's THIM service as seen from a VM.
///
/// THIM is part of the metadata service, which requires the `Metadata: true` header and rejects forwarded requests
/// (`instance-metadata-service.md` in MicrosoftDocs/azure-compute-docs, "Security"). The response contains only the
/// documented fields (`trusted-hardware-identity-management.md` in MicrosoftDocs/azure-docs, "Definitions").
fn thim(chip: &crypto::Certificate, authorities: &str) -> Server {
    let answer = json!({"vcekCert": chip.to_pem(), "tcbm": "541700000000000a", "certificateChain": authorities});
    Server::start(move |request| {
        let is_direct = request.header("metadata") == "true" && request.header("x-forwarded-for").is_empty();
        match request.line.split('?').next() {
            Some("GET /metadata/THIM/amd/certification") if is_direct => Reply::Ok(answer.to_string().into_bytes()),
            Some("GET /metadata/THIM/amd/certification") => Reply::Status(400),
            _ => Reply::Status(404),
        }
    })
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn chain_is_fetched_from_thim() {
    let (chip, authorities, whole) = parts("genoa");
    let server = thim(&chip, &authorities);
    let certificates = certificates_from(Online::Thim(server.url.clone()));
    let chain = certificates.chain_of(&report("genoa"), None).await.unwrap();
    assert_eq!(chain.replace('\n', ""), whole.replace('\n', ""));
    let [request] = &server.requests()[..] else {
        panic!("one request")
    };
    let asked = format!("platformId={GENOA_CHIP}&tcbVersion=541700000000000a");
    assert_eq!(request.line, format!("GET /metadata/THIM/amd/certification?{asked}"));
}

/// Azure's certificate cache is the server type that CCF uses by default. It responds with the whole chain as PEM.
#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn chain_is_fetched_from_azure_cache() {
    let (_, _, whole) = parts("genoa");
    let answer = whole.clone();
    let server = Server::start(move |_| Reply::Ok(answer.clone().into_bytes()));
    let certificates = certificates_from(Online::Azure(server.url.clone()));
    assert_eq!(certificates.chain_of(&report("genoa"), None).await.unwrap(), whole);
    let [request] = &server.requests()[..] else {
        panic!("one request")
    };
    let path = format!("/SevSnpVM/certificates/{GENOA_CHIP}/541700000000000a?api-version=2020-10-15-preview");
    assert_eq!(request.line, format!("GET {path}"));
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn servers_are_tried_in_order_until_chain_is_found() {
    let (_, _, stale) = parts("milan-v2");
    let outdated = Server::start(move |_| Reply::Ok(stale.clone().into_bytes()));
    let missing = Server::start(|_| Reply::Said(404, "x-a: b", "no such\u{1b}[31m chip"));
    let known = amd();
    let unasked = amd();
    let servers = [
        (Online::Azure(outdated.url.clone()), 3),
        (Online::Azure(missing.url.clone()), 3),
        (Online::Amd(known.url.clone()), 0),
        (Online::Amd(unasked.url.clone()), 0),
    ];
    let (_, _, whole) = parts("genoa");
    assert_eq!(
        certificates_with_retries(&servers)
            .chain_of(&report("genoa"), None)
            .await
            .unwrap(),
        whole
    );
    let counts = [&outdated, &missing, &known, &unasked].map(|server| server.requests().len());
    assert_eq!(counts, [1, 1, 1, 0], "what will not change is not asked again");
    let error = certificates_with_retries(&servers[..2])
        .chain_of(&report("genoa"), None)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, EvidenceError::Several(all) if all.len() == 2),
        "{error}"
    );
    let text = error.to_string();
    assert!(
        text.contains("chain.family") && text.contains(r"responded with status 404: no such\u{1b}[31m chip"),
        "{text}"
    );
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn retries_honour_retry_after_and_configured_limit() {
    let (_, _, whole) = parts("genoa");
    let later = |seconds: &'static str| Reply::Said(429, seconds, "slow down");
    let busy = || {
        vec![
            later("retry-after: 0"),
            Reply::Said(503, "retry-after: 0", ""),
            Reply::Ok(whole.clone().into_bytes()),
        ]
    };
    for (retries, is_enough) in [(1, false), (2, true)] {
        let server = serve_sequence(busy());
        let found = certificates_with_retries(&[(Online::Azure(server.url.clone()), retries)])
            .chain_of(&report("genoa"), None)
            .await;
        assert_eq!(found.is_ok(), is_enough, "{found:?}");
        assert_eq!(server.requests().len(), retries as usize + 1);
    }
    // If a server asks for a one-hour delay, the next server is used instead.
    let rationed = serve_sequence(vec![later("retry-after: 3600")]);
    let known = amd();
    let servers = [
        (Online::Azure(rationed.url.clone()), 9),
        (Online::Amd(known.url.clone()), 0),
    ];
    assert_eq!(
        certificates_with_retries(&servers)
            .chain_of(&report("genoa"), None)
            .await
            .unwrap(),
        whole
    );
    assert_eq!(rationed.requests().len(), 1);
    let error = certificates_with_retries(&servers[..1])
        .chain_of(&report("genoa"), None)
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("(too many requests; try again in 3600s): slow down"),
        "{error}"
    );
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn invalid_chains_are_neither_returned_nor_cached() {
    let (chip, authorities, _) = parts("vlek");
    let server = thim(&chip, &authorities);
    let certificates = certificates_from(Online::Thim(server.url.clone()));
    for _ in 0..2 {
        let error = certificates.chain_of(&report("genoa"), None).await.unwrap_err();
        assert!(
            matches!(&error, EvidenceError::NotProven { place, .. } if *place == server.url),
            "{error}"
        );
        assert!(error.to_string().contains("chain.family"), "{error}");
    }
    assert_eq!(server.requests().len(), 2);
}

/// Populates `directory` with certificates, using the path layout of AMD's Key Distribution Service.
fn populate_directory(directory: &Path) {
    let (chip, authorities, _) = parts("genoa");
    let place = directory.join("vcek/v1/Genoa");
    fs::create_dir_all(&place).unwrap();
    fs::write(place.join(format!("{GENOA_CHIP}-541700000000000a.der")), chip.der()).unwrap();
    fs::write(place.join("cert_chain"), authorities).unwrap();
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn chain_is_read_from_directory_without_servers() {
    let directory = tempfile::tempdir().unwrap();
    let certificates = Certificates::new(Some(directory.path().to_path_buf()), Vec::new(), LIMIT).unwrap();
    let error = certificates.chain_of(&report("genoa"), None).await.unwrap_err();
    assert!(
        error
            .to_string()
            .contains(&format!("vcek/v1/Genoa/{GENOA_CHIP}-541700000000000a.der")),
        "{error}"
    );
    populate_directory(directory.path());
    let (_, _, whole) = parts("genoa");
    assert_eq!(certificates.chain_of(&report("genoa"), None).await.unwrap(), whole);
    let lent = directory.path().join("vlek/v1/Milan");
    fs::create_dir_all(&lent).unwrap();
    let (chip, authorities, whole) = parts("vlek");
    fs::write(lent.join("cert_chain"), authorities).unwrap();
    assert_eq!(
        certificates.chain_of(&report("vlek"), Some(&chip)).await.unwrap(),
        whole
    );
    let error = Certificates::new(Some(directory.path().to_path_buf()), Vec::new(), LIMIT).unwrap();
    let error = error.chain_of(&report("vlek"), None).await.unwrap_err();
    assert!(matches!(error, EvidenceError::NotFound(_)), "{error}");
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn directory_is_tried_first_and_invalid_entries_are_refetched() {
    let directory = tempfile::tempdir().unwrap();
    populate_directory(directory.path());
    let server = amd();
    let both = || {
        let source = Source {
            online: Online::Amd(server.url.clone()),
            retries: 0,
        };
        Certificates::new(Some(directory.path().to_path_buf()), vec![source], LIMIT).unwrap()
    };
    both().chain_of(&report("genoa"), None).await.unwrap();
    assert_eq!(server.requests().len(), 0);
    let chip = directory
        .path()
        .join(format!("vcek/v1/Genoa/{GENOA_CHIP}-541700000000000a.der"));
    fs::write(&chip, b"x").unwrap();
    let alone = Certificates::new(Some(directory.path().to_path_buf()), Vec::new(), LIMIT).unwrap();
    let error = alone.chain_of(&report("genoa"), None).await.unwrap_err().to_string();
    assert!(error.contains(&chip.display().to_string()), "{error}");
    both().chain_of(&report("genoa"), None).await.unwrap();
    alone.chain_of(&report("genoa"), None).await.unwrap();
    fs::remove_file(&chip).unwrap();
    both().chain_of(&report("genoa"), None).await.unwrap();
    assert_eq!(server.requests().len(), 2, "only for the certificate of the chip");
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn fetched_chain_is_saved_for_next_process() {
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("new");
    let server = amd();
    let start = || {
        let source = Source {
            online: Online::Amd(server.url.clone()),
            retries: 0,
        };
        Certificates::new(Some(place.clone()), vec![source], LIMIT).unwrap()
    };
    let (chip, authorities, whole) = parts("genoa");
    for _ in 0..3 {
        assert_eq!(start().chain_of(&report("genoa"), None).await.unwrap(), whole);
    }
    assert_eq!(server.requests().len(), 1, "the first process has asked");
    let folder = place.join("vcek/v1/Genoa");
    assert_eq!(
        fs::read(folder.join(format!("{GENOA_CHIP}-541700000000000a.der"))).unwrap(),
        chip.der()
    );
    assert_eq!(fs::read_to_string(folder.join("cert_chain")).unwrap(), authorities);
    assert_eq!(fs::read_dir(folder).unwrap().count(), 2, "nothing else is left");
    // The chain is still returned if the directory is not writable.
    fs::remove_dir_all(&place).unwrap();
    fs::write(&place, "a file").unwrap();
    assert_eq!(start().chain_of(&report("genoa"), None).await.unwrap(), whole);
}

/// After a firmware update, the host's CA certificates are still correct but its chip certificate is outdated.
#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn known_ca_certificates_are_not_fetched_again() {
    let (_, authorities, whole) = parts("genoa");
    let (other, _, _) = parts("milan-v2");
    let outdated = other.to_pem() + &authorities;
    let server = amd();
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let chain = certificates
        .chain_for(&report("genoa"), Some(&outdated), None)
        .await
        .unwrap();
    assert_eq!(chain, whole);
    let [request] = &server.requests()[..] else {
        panic!("one request")
    };
    assert!(request.line.contains(GENOA_CHIP), "{request:?}");
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn reports_without_chip_id_cause_no_request() {
    let server = amd();
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let ask = async |report: Vec<u8>| certificates.chain_of(&report, None).await.unwrap_err().to_string();
    assert!(
        ask(report("milan-v2"))
            .await
            .contains("does not specify the processor family")
    );
    assert!(ask(vec![0; 10]).await.contains("1184"));
    let mut hidden = report("genoa");
    hidden[0x1a0..0x1e0].fill(0);
    assert!(ask(hidden).await.contains("masks the chip ID"));
    let mut unsigned = report("genoa");
    unsigned[0x48] = 7 << 2;
    assert!(ask(unsigned).await.contains("has disabled report signing"));
    assert_eq!(server.requests().len(), 0);
    let mut other = report("genoa");
    other[0x1a0] ^= 1;
    assert!(ask(other).await.contains("responded with status 404"));
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/attestation"]
async fn slow_oversized_and_invalid_amd_responses_are_errors() {
    for (reply, expected) in [
        (Reply::Status(429), "too many requests"),
        (Reply::Endless, "is larger than"),
        (Reply::Never, "no complete response within 2s"),
        (Reply::Ok(b"no certificate".to_vec()), "not a usable certificate"),
    ] {
        let server = Server::start(move |_| reply.clone());
        let source = Source {
            online: Online::Amd(server.url.clone()),
            retries: 0,
        };
        let certificates = Certificates::new(None, vec![source], Duration::from_secs(2)).unwrap();
        let error = certificates
            .chain_of(&report("genoa"), None)
            .await
            .unwrap_err()
            .to_string();
        assert!(
            error.contains(expected) && error.contains("/vcek/v1/Genoa/"),
            "{expected}: {error}"
        );
    }
}
