use std::{fs, path::Path, time::Duration};

use attestation::{Caci, Check, EvidenceKind};
use evidence::{Certificates, EvidenceError, Online, Server as Source};
use outside_samples::{Origin, test_each_origin};
use serde_json::json;

use crate::{
    genuine,
    server::{Reply, Server},
};

const LIMIT: Duration = Duration::from_secs(2);
/// The genuine container evidence in the repository.
const CONTAINER: &str = "caci/encryption/attestation.json";

/// The names of the samples that a test uses, and the values by which servers identify `vcek`.
struct Processors {
    /// A processor that AMD has certified, so that the built-in authorities complete its chain.
    vcek: &'static str,
    family: &'static str,
    chip_id: &'static str,
    tcb: &'static str,
    tcb_query: &'static str,
    other_family: &'static str,
    /// A Milan processor that signs with a VLEK.
    vlek: &'static str,
}

fn processors(origin: Origin) -> Processors {
    match origin {
        Origin::Repository => Processors {
            vcek: CONTAINER,
            family: "Milan",
            chip_id: "75ea80855ed63f5ff5af5078e91774d0487d02232d6496f72cad2436680180fccf4b3c733cde5b0976eb03583352f5f9f46a89258f8b79c6a29ef136b4d31673",
            tcb: "db18000000000004",
            tcb_query: "blSPL=04&teeSPL=00&snpSPL=24&ucodeSPL=219",
            other_family: "simulated/genoa",
            vlek: "simulated/vlek",
        },
        Origin::Outside => Processors {
            vcek: "genoa",
            family: "Genoa",
            chip_id: "b1e24a27bbc3a4d58090d8b89851dce3b8031544be249b9ac17132bb222b027622347ee4d0fe4f689efdfc47a68cefc686cbb448d01436506ee1e28010cab7c0",
            tcb: "541700000000000a",
            tcb_query: "blSPL=10&teeSPL=00&snpSPL=23&ucodeSPL=84",
            other_family: "milan-v2",
            vlek: "vlek",
        },
    }
}

fn container() -> Caci {
    EvidenceKind::parse_any(&genuine(CONTAINER)).unwrap().downcast().unwrap()
}

/// Returns a sample's chip certificate, its PEM CA certificates, and the whole chain as PEM.
fn parts(name: &str) -> (crypto::Certificate, String, String) {
    let chain = match name {
        CONTAINER => container().chain,
        _ => String::from_utf8(genuine(&format!("{name}/chain.pem"))).unwrap(),
    };
    let certificates = crypto::certificates_from_pem(&chain).unwrap();
    let authorities = certificates[1..].iter().map(crypto::Certificate::to_pem).collect();
    let whole = certificates.iter().map(crypto::Certificate::to_pem).collect();
    (certificates[0].clone(), authorities, whole)
}

fn report(name: &str) -> Vec<u8> {
    match name {
        CONTAINER => container().report,
        _ => genuine(&format!("{name}/report.bin")),
    }
}

/// Starts a mock of AMD's Key Distribution Service for the sample reports. It serves the chip certificate as DER and
/// the CA certificates as PEM (`group/rats/referencevalues/amd-key-distribution-service.md` in ietf/wiki.ietf.org).
fn amd(origin: Origin) -> Server {
    let Processors { vcek, family, chip_id, tcb_query, vlek, .. } = processors(origin);
    let (chip, authorities, _) = parts(vcek);
    let (_, lent, _) = parts(vlek);
    Server::start(move |request| match request.line.as_str() {
        line if line == format!("GET /vcek/v1/{family}/{chip_id}?{tcb_query}") => Reply::Ok(chip.der().to_vec()),
        line if line == format!("GET /vcek/v1/{family}/cert_chain") => Reply::Ok(authorities.clone().into_bytes()),
        "GET /vlek/v1/Milan/cert_chain" => Reply::Ok(lent.clone().into_bytes()),
        _ => Reply::Status(404),
    })
}

fn certificates_from(online: Online) -> Certificates {
    certificates_with_retries(&[(online, 0)])
}

/// Creates a `Certificates` that queries `servers`, each given with its retry limit.
fn certificates_with_retries(servers: &[(Online, u32)]) -> Certificates {
    let servers = servers.iter().map(|(online, retries)| Source { online: online.clone(), retries: *retries });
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

async fn chains_from_amd_are_cached(origin: Origin) {
    let Processors { vcek, .. } = processors(origin);
    let server = amd(origin);
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let (_, _, whole) = parts(vcek);
    for _ in 0..3 {
        assert_eq!(certificates.chain_of(&report(vcek), None).await.unwrap(), whole);
    }
    assert_eq!(server.requests().len(), 1, "the second time it is remembered");
}
test_each_origin!(async chains_from_amd_are_cached);

/// AMD may issue a certificate under an authority that is not built in.
async fn authorities_are_fetched_if_built_in_ones_do_not_fit(origin: Origin) {
    let Processors { vcek, family, other_family, .. } = processors(origin);
    let (stranger, _, _) = parts(other_family);
    let (_, authorities, _) = parts(vcek);
    let server = serve_sequence(vec![Reply::Ok(stranger.der().to_vec()), Reply::Ok(authorities.into_bytes())]);
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let error = certificates.chain_of(&report(vcek), None).await.unwrap_err();
    assert!(matches!(error, EvidenceError::NotProven { .. }), "{error}");
    assert_eq!(server.requests()[1].line, format!("GET /vcek/v1/{family}/cert_chain"));
}
test_each_origin!(async authorities_are_fetched_if_built_in_ones_do_not_fit);

/// EC2 provides only the VLEK certificate.
async fn host_chip_certificate_is_completed_without_any_server(origin: Origin) {
    let Processors { vcek, vlek, .. } = processors(origin);
    // The authorities of the simulated VLEK are not built in.
    for name in origin.pick(vec![vcek], vec![vlek, vcek]) {
        let (chip, _, whole) = parts(name);
        let chain = certificates_with_retries(&[]).chain_of(&report(name), Some(&chip)).await;
        assert_eq!(chain.unwrap(), whole, "{name}");
    }
}
test_each_origin!(async host_chip_certificate_is_completed_without_any_server);

async fn remembered_file_is_used_only_if_it_verifies_report(origin: Origin) {
    let Processors { vcek, .. } = processors(origin);
    let (chip, _, whole) = parts(vcek);
    let file = tempfile::NamedTempFile::new().unwrap();
    for (content, is_usable) in [
        (format!("a comment\n{whole}"), true),
        (chip.to_pem(), true),
        (parts(&origin.name("turin")).2, false),
        ("x".repeat(100_000) + &whole, false),
        (String::new(), false),
    ] {
        fs::write(file.path(), content).unwrap();
        let certificates = certificates_with_retries(&[]).configured_by("--servers");
        certificates.remember_file(file.path());
        match certificates.chain_of(&report(vcek), None).await {
            Ok(chain) => assert!(is_usable && chain == whole, "{chain}"),
            Err(why) => assert!(!is_usable && why.to_string().ends_with("set --servers"), "{why}"),
        }
    }
}
test_each_origin!(async remembered_file_is_used_only_if_it_verifies_report);

async fn vlek_certificate_must_come_from_host(origin: Origin) {
    let Processors { vcek, other_family, vlek, .. } = processors(origin);
    let server = amd(origin);
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let (chip, _, whole) = parts(vlek);
    let error = certificates.chain_of(&report(vlek), None).await.unwrap_err();
    assert!(error.to_string().contains("only available from the host"), "{error}");
    assert_eq!(certificates.chain_of(&report(vlek), Some(&chip)).await.unwrap(), whole);
    // For a VCEK, the certificate supplied by the host is ignored.
    let (stranger, _, _) = parts(other_family);
    assert!(certificates.chain_of(&report(vcek), Some(&stranger)).await.is_ok());
}
test_each_origin!(async vlek_certificate_must_come_from_host);

/// Starts a mock of Azure's THIM service as seen from a VM.
///
/// THIM is part of the metadata service, which requires the `Metadata: true` header and rejects forwarded requests
/// (`instance-metadata-service.md` in MicrosoftDocs/azure-compute-docs, "Security"). The response contains only the
/// documented fields (`trusted-hardware-identity-management.md` in MicrosoftDocs/azure-docs, "Definitions").
fn thim(origin: Origin, chip: &crypto::Certificate, authorities: &str) -> Server {
    let Processors { tcb, .. } = processors(origin);
    let answer = json!({"vcekCert": chip.to_pem(), "tcbm": tcb, "certificateChain": authorities});
    Server::start(move |request| {
        let is_direct = request.header("metadata") == "true" && request.header("x-forwarded-for").is_empty();
        match request.line.split('?').next() {
            Some("GET /metadata/THIM/amd/certification") if is_direct => Reply::Ok(answer.to_string().into_bytes()),
            Some("GET /metadata/THIM/amd/certification") => Reply::Status(400),
            _ => Reply::Status(404),
        }
    })
}

async fn chain_is_fetched_from_thim(origin: Origin) {
    let Processors { vcek, chip_id, tcb, .. } = processors(origin);
    let (chip, authorities, whole) = parts(vcek);
    let server = thim(origin, &chip, &authorities);
    let certificates = certificates_from(Online::Thim(server.url.clone()));
    let chain = certificates.chain_of(&report(vcek), None).await.unwrap();
    assert_eq!(chain.replace('\n', ""), whole.replace('\n', ""));
    let [request] = &server.requests()[..] else { panic!("one request") };
    let asked = format!("platformId={chip_id}&tcbVersion={tcb}");
    assert_eq!(request.line, format!("GET /metadata/THIM/amd/certification?{asked}"));
}
test_each_origin!(async chain_is_fetched_from_thim);

/// Azure's certificate cache is the server type that CCF uses by default. It responds with the whole chain as PEM.
async fn chain_is_fetched_from_azure_cache(origin: Origin) {
    let Processors { vcek, chip_id, tcb, .. } = processors(origin);
    let (_, _, whole) = parts(vcek);
    let answer = whole.clone();
    let server = Server::start(move |_| Reply::Ok(answer.clone().into_bytes()));
    let certificates = certificates_from(Online::Azure(server.url.clone()));
    assert_eq!(certificates.chain_of(&report(vcek), None).await.unwrap(), whole);
    let [request] = &server.requests()[..] else { panic!("one request") };
    let path = format!("/SevSnpVM/certificates/{chip_id}/{tcb}?api-version=2020-10-15-preview");
    assert_eq!(request.line, format!("GET {path}"));
}
test_each_origin!(async chain_is_fetched_from_azure_cache);

async fn servers_are_tried_in_order_until_chain_is_found(origin: Origin) {
    let Processors { vcek, other_family, .. } = processors(origin);
    let (_, _, stale) = parts(other_family);
    let outdated = Server::start(move |_| Reply::Ok(stale.clone().into_bytes()));
    let missing = Server::start(|_| Reply::Said(404, "x-a: b", "no such\u{1b}[31m chip"));
    let known = amd(origin);
    let unasked = amd(origin);
    let servers = [
        (Online::Azure(outdated.url.clone()), 3),
        (Online::Azure(missing.url.clone()), 3),
        (Online::Amd(known.url.clone()), 0),
        (Online::Amd(unasked.url.clone()), 0),
    ];
    let (_, _, whole) = parts(vcek);
    assert_eq!(certificates_with_retries(&servers).chain_of(&report(vcek), None).await.unwrap(), whole);
    let counts = [&outdated, &missing, &known, &unasked].map(|server| server.requests().len());
    assert_eq!(counts, [1, 1, 1, 0], "what will not change is not asked again");
    let error = certificates_with_retries(&servers[..2]).chain_of(&report(vcek), None).await.unwrap_err();
    assert!(matches!(&error, EvidenceError::Several(all) if all.len() == 2), "{error}");
    let text = error.to_string();
    assert!(
        text.contains("chain.family") && text.contains(r"responded with status 404: no such\u{1b}[31m chip"),
        "{text}"
    );
}
test_each_origin!(async servers_are_tried_in_order_until_chain_is_found);

async fn retries_honour_retry_after_and_configured_limit(origin: Origin) {
    let Processors { vcek, .. } = processors(origin);
    let (_, _, whole) = parts(vcek);
    let later = |seconds: &'static str| Reply::Said(429, seconds, "slow down");
    let busy =
        || vec![later("retry-after: 0"), Reply::Said(503, "retry-after: 0", ""), Reply::Ok(whole.clone().into_bytes())];
    for (retries, is_enough) in [(1, false), (2, true)] {
        let server = serve_sequence(busy());
        let found = certificates_with_retries(&[(Online::Azure(server.url.clone()), retries)])
            .chain_of(&report(vcek), None)
            .await;
        assert_eq!(found.is_ok(), is_enough, "{found:?}");
        assert_eq!(server.requests().len(), retries as usize + 1);
    }
    // If a server asks for a one-hour delay, the next server is used instead.
    let rationed = serve_sequence(vec![later("retry-after: 3600")]);
    let known = amd(origin);
    let servers = [(Online::Azure(rationed.url.clone()), 9), (Online::Amd(known.url.clone()), 0)];
    assert_eq!(certificates_with_retries(&servers).chain_of(&report(vcek), None).await.unwrap(), whole);
    assert_eq!(rationed.requests().len(), 1);
    let error = certificates_with_retries(&servers[..1]).chain_of(&report(vcek), None).await.unwrap_err().to_string();
    assert!(error.contains("(too many requests; try again in 3600s): slow down"), "{error}");
}
test_each_origin!(async retries_honour_retry_after_and_configured_limit);

async fn invalid_chains_are_neither_returned_nor_cached(origin: Origin) {
    let Processors { vcek, vlek, .. } = processors(origin);
    let (chip, authorities, _) = parts(vlek);
    let server = thim(origin, &chip, &authorities);
    let certificates = certificates_from(Online::Thim(server.url.clone()));
    for _ in 0..2 {
        let error = certificates.chain_of(&report(vcek), None).await.unwrap_err();
        assert!(matches!(&error, EvidenceError::NotProven { place, .. } if *place == server.url), "{error}");
        let check = origin.pick(Check::ReportSigningKey, Check::ChainFamily);
        assert!(error.to_string().contains(check.name()), "{error}");
    }
    assert_eq!(server.requests().len(), 2);
}
test_each_origin!(async invalid_chains_are_neither_returned_nor_cached);

/// Populates `directory` with certificates, using the path layout of AMD's Key Distribution Service.
fn populate_directory(origin: Origin, directory: &Path) {
    let Processors { vcek, family, chip_id, tcb, .. } = processors(origin);
    let (chip, authorities, _) = parts(vcek);
    let place = directory.join(format!("vcek/v1/{family}"));
    fs::create_dir_all(&place).unwrap();
    fs::write(place.join(format!("{chip_id}-{tcb}.der")), chip.der()).unwrap();
    fs::write(place.join("cert_chain"), authorities).unwrap();
}

async fn chain_is_read_from_directory_without_servers(origin: Origin) {
    let Processors { vcek, family, chip_id, tcb, vlek, .. } = processors(origin);
    let directory = tempfile::tempdir().unwrap();
    let certificates = Certificates::new(Some(directory.path().to_path_buf()), Vec::new(), LIMIT).unwrap();
    let error = certificates.chain_of(&report(vcek), None).await.unwrap_err();
    assert!(error.to_string().contains(&format!("vcek/v1/{family}/{chip_id}-{tcb}.der")), "{error}");
    populate_directory(origin, directory.path());
    let (_, _, whole) = parts(vcek);
    assert_eq!(certificates.chain_of(&report(vcek), None).await.unwrap(), whole);
    let lent = directory.path().join("vlek/v1/Milan");
    fs::create_dir_all(&lent).unwrap();
    let (chip, authorities, whole) = parts(vlek);
    fs::write(lent.join("cert_chain"), authorities).unwrap();
    assert_eq!(certificates.chain_of(&report(vlek), Some(&chip)).await.unwrap(), whole);
    let error = Certificates::new(Some(directory.path().to_path_buf()), Vec::new(), LIMIT).unwrap();
    let error = error.chain_of(&report(vlek), None).await.unwrap_err();
    assert!(matches!(error, EvidenceError::NotFound(_)), "{error}");
}
test_each_origin!(async chain_is_read_from_directory_without_servers);

async fn directory_is_tried_first_and_invalid_entries_are_refetched(origin: Origin) {
    let Processors { vcek, family, chip_id, tcb, .. } = processors(origin);
    let directory = tempfile::tempdir().unwrap();
    populate_directory(origin, directory.path());
    let server = amd(origin);
    let both = || {
        let source = Source { online: Online::Amd(server.url.clone()), retries: 0 };
        Certificates::new(Some(directory.path().to_path_buf()), vec![source], LIMIT).unwrap()
    };
    both().chain_of(&report(vcek), None).await.unwrap();
    assert_eq!(server.requests().len(), 0);
    let chip = directory.path().join(format!("vcek/v1/{family}/{chip_id}-{tcb}.der"));
    fs::write(&chip, b"x").unwrap();
    let alone = Certificates::new(Some(directory.path().to_path_buf()), Vec::new(), LIMIT).unwrap();
    let error = alone.chain_of(&report(vcek), None).await.unwrap_err().to_string();
    assert!(error.contains(&chip.display().to_string()), "{error}");
    both().chain_of(&report(vcek), None).await.unwrap();
    alone.chain_of(&report(vcek), None).await.unwrap();
    fs::remove_file(&chip).unwrap();
    both().chain_of(&report(vcek), None).await.unwrap();
    assert_eq!(server.requests().len(), 2, "only for the certificate of the chip");
}
test_each_origin!(async directory_is_tried_first_and_invalid_entries_are_refetched);

async fn fetched_chain_is_saved_for_next_process(origin: Origin) {
    let Processors { vcek, family, chip_id, tcb, .. } = processors(origin);
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path().join("new");
    let server = amd(origin);
    let start = || {
        let source = Source { online: Online::Amd(server.url.clone()), retries: 0 };
        Certificates::new(Some(place.clone()), vec![source], LIMIT).unwrap()
    };
    let (chip, authorities, whole) = parts(vcek);
    for _ in 0..3 {
        assert_eq!(start().chain_of(&report(vcek), None).await.unwrap(), whole);
    }
    assert_eq!(server.requests().len(), 1, "the first process has asked");
    let folder = place.join(format!("vcek/v1/{family}"));
    assert_eq!(fs::read(folder.join(format!("{chip_id}-{tcb}.der"))).unwrap(), chip.der());
    assert_eq!(fs::read_to_string(folder.join("cert_chain")).unwrap(), authorities);
    assert_eq!(fs::read_dir(folder).unwrap().count(), 2, "nothing else is left");
    // The chain is still returned if the directory is not writable.
    fs::remove_dir_all(&place).unwrap();
    fs::write(&place, "a file").unwrap();
    assert_eq!(start().chain_of(&report(vcek), None).await.unwrap(), whole);
}
test_each_origin!(async fetched_chain_is_saved_for_next_process);

/// After a firmware update, the host's CA certificates are still correct but its chip certificate is outdated.
async fn known_ca_certificates_are_not_fetched_again(origin: Origin) {
    let Processors { vcek, chip_id, other_family, .. } = processors(origin);
    let (_, authorities, whole) = parts(vcek);
    let (other, _, _) = parts(other_family);
    let outdated = other.to_pem() + &authorities;
    let server = amd(origin);
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let chain = certificates.chain_for(&report(vcek), Some(&outdated), None).await.unwrap();
    assert_eq!(chain, whole);
    let [request] = &server.requests()[..] else { panic!("one request") };
    assert!(request.line.contains(chip_id), "{request:?}");
}
test_each_origin!(async known_ca_certificates_are_not_fetched_again);

async fn reports_without_chip_id_cause_no_request(origin: Origin) {
    let Processors { vcek, .. } = processors(origin);
    let server = amd(origin);
    let certificates = certificates_from(Online::Amd(server.url.clone()));
    let ask = async |report: Vec<u8>| certificates.chain_of(&report, None).await.unwrap_err().to_string();
    assert!(ask(report(&origin.name("milan-v2"))).await.contains("does not specify the processor family"));
    assert!(ask(vec![0; 10]).await.contains("1184"));
    let mut hidden = report(vcek);
    hidden[0x1a0..0x1e0].fill(0);
    assert!(ask(hidden).await.contains("masks the chip ID"));
    let mut unsigned = report(vcek);
    unsigned[0x48] = 7 << 2;
    assert!(ask(unsigned).await.contains("has disabled report signing"));
    assert_eq!(server.requests().len(), 0);
    let mut other = report(vcek);
    other[0x1a0] ^= 1;
    assert!(ask(other).await.contains("responded with status 404"));
}
test_each_origin!(async reports_without_chip_id_cause_no_request);

async fn slow_oversized_and_invalid_amd_responses_are_errors(origin: Origin) {
    let Processors { vcek, family, .. } = processors(origin);
    for (reply, expected) in [
        (Reply::Status(429), "too many requests"),
        (Reply::Endless, "is larger than"),
        (Reply::Never, "no complete response within 2s"),
        (Reply::Ok(b"no certificate".to_vec()), "not a usable certificate"),
    ] {
        let server = Server::start(move |_| reply.clone());
        let source = Source { online: Online::Amd(server.url.clone()), retries: 0 };
        let certificates = Certificates::new(None, vec![source], Duration::from_secs(2)).unwrap();
        let error = certificates.chain_of(&report(vcek), None).await.unwrap_err().to_string();
        assert!(error.contains(expected) && error.contains(&format!("/vcek/v1/{family}/")), "{expected}: {error}");
    }
}
test_each_origin!(async slow_oversized_and_invalid_amd_responses_are_errors);
