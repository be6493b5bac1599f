//! Differential test against the `sev` crate, which shares no code with this verifier, not even for cryptography.
//!
//! The `sev` crate only verifies the signatures on the chain and the report, so it must accept all evidence that this
//! verifier accepts. Evidence that only `sev` accepts may differ from genuine evidence only in the parts that `sev`
//! ignores: the [`IGNORED_BY_SEV`] ranges of a report, and the unsigned signature algorithm field of a certificate.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{path::PathBuf, process::Command, sync::LazyLock};

use attestation::{Caci, Check, EvidenceKind, Trail, snp};
use outside_samples::{Origin, test_each_origin};
use sev::{
    certs::snp::{Certificate, Chain, Verifiable as _, ca},
    firmware::guest::AttestationReport,
    parser::ByteParser as _,
};

/// Reserved report bytes that must be zero, but that `sev` zeroes itself before verifying the signature. They are the
/// unused parts of the four firmware versions and the padding after r, after s and after the signature.
const IGNORED_BY_SEV: [std::ops::Range<usize>; 7] =
    [0x3a..0x3e, 0x182..0x186, 0x1e2..0x1e6, 0x1f2..0x1f6, 0x2d0..0x2e8, 0x318..0x330, 0x330..snp::SIZE];
/// The genuine container evidence in the repository.
const CONTAINERS: [&str; 2] = ["caci/encryption/attestation.json", "caci/signing/attestation.json"];
/// The version 2 Milan report in the package of the `sev` crate.
const SEV_CRATE: &str = "sev";
/// The first container's Milan report and chip certificate, with AMD's intermediate and root for Genoa.
const GENOA_AUTHORITIES: &str = "Genoa's authorities";

/// Returns the names of the samples that AMD has signed. Locating the `sev` crate's sample requires every dependency of
/// the workspace, which plain `cargo test` does not download.
fn samples(origin: Origin) -> Vec<&'static str> {
    origin.pick(CONTAINERS.to_vec(), vec!["genoa", SEV_CRATE, "vlek"])
}

/// Returns the number of modifications to test per sample. `DIFFERENTIAL_CASES` overrides the default.
fn cases() -> usize {
    std::env::var("DIFFERENTIAL_CASES").map_or(50, |text| text.parse().unwrap())
}

fn read(name: &str) -> Vec<u8> {
    std::fs::read(outside_samples::evidence(name)).unwrap()
}

/// The directory into which Cargo has unpacked the `sev` crate.
static SEV_CRATE_DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| {
    let mut cargo = Command::new(env!("CARGO"));
    let output = cargo.args(["metadata", "--offline", "--format-version=1"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let mut packages = metadata["packages"].as_array().unwrap().iter();
    let sev = packages.find(|package| package["name"] == "sev").unwrap();
    PathBuf::from(sev["manifest_path"].as_str().unwrap()).with_file_name("")
});

/// A report and its DER certificate chain, in the order chip, intermediate, root.
#[derive(Clone)]
struct Evidence {
    report: Vec<u8>,
    chain: [Vec<u8>; 3],
}

impl Evidence {
    fn sample(name: &str) -> Self {
        if name == SEV_CRATE {
            return Self::sample_of_sev_crate();
        }
        if name == GENOA_AUTHORITIES {
            return Self::sample(CONTAINERS[0]).with_genoa_authorities();
        }
        let (report, pem) = if CONTAINERS.contains(&name) {
            let evidence: Caci = EvidenceKind::parse_any(&read(name)).unwrap().downcast().unwrap();
            (evidence.report, evidence.chain)
        } else {
            let pem = String::from_utf8(read(&format!("{name}/chain.pem"))).unwrap();
            (read(&format!("{name}/report.bin")), pem)
        };
        let chain = crypto::certificates_from_pem(&pem).unwrap();
        let chain: Vec<Vec<u8>> = chain.iter().map(|certificate| certificate.der().to_vec()).collect();
        Self { report, chain: chain.try_into().unwrap() }
    }

    fn with_genoa_authorities(mut self) -> Self {
        let authorities = crypto::certificates_from_pem(include_str!("../src/snp/authorities.pem")).unwrap();
        for (at, name) in [(1, "SEV-Genoa"), (2, "ARK-Genoa")] {
            let authority = authorities.iter().find(|known| known.subject().contains(name)).unwrap();
            assert_ne!(self.chain[at], authority.der());
            self.chain[at] = authority.der().to_vec();
        }
        self
    }

    fn sample_of_sev_crate() -> Self {
        let directory = SEV_CRATE_DIRECTORY.join("tests/certs_data");
        let text = |name: &str| std::fs::read_to_string(directory.join(name)).unwrap();
        let authorities = crypto::certificates_from_pem(&text("cert_chain_milan")).unwrap();
        let chip = std::fs::read(directory.join("vcek_milan.der")).unwrap();
        Self {
            report: hex::decode(text("report_milan.hex").trim()).unwrap(),
            chain: [chip, authorities[0].der().to_vec(), authorities[1].der().to_vec()],
        }
    }

    fn ours(&self, cache: &mut snp::ChainCache) -> Result<snp::Verified, Check> {
        let certificates: Result<Vec<_>, _> = self.chain.iter().map(|der| crypto::Certificate::from_der(der)).collect();
        let Ok(certificates) = certificates else {
            return Err(Check::ChainFormat);
        };
        let pem: String = certificates.iter().map(crypto::Certificate::to_pem).collect();
        let evidence = snp::Evidence { report: &self.report, chain: &pem, endorsed_tcb: None };
        snp::verify(&evidence, cache, &mut Trail::new()).map_err(|rejection| rejection.check)
    }

    fn theirs(&self) -> std::io::Result<AttestationReport> {
        let [vek, ask, ark] = self.chain.each_ref().map(|der| Certificate::from_der(der));
        let chain = Chain { ca: ca::Chain { ark: ark?, ask: ask? }, vek: vek? };
        let report = AttestationReport::from_bytes(&self.report)?;
        (&chain, &report).verify()?;
        Ok(report)
    }

    /// Verifies the report with `sev`, using a chip certificate that has already been verified.
    fn verify_report_with_sev(&self, vek: &Certificate) -> std::io::Result<()> {
        let report = AttestationReport::from_bytes(&self.report)?;
        (vek, &report).verify()
    }
}

fn both_accept_genuine_reports_with_equal_fields(origin: Origin) {
    for name in samples(origin) {
        let evidence = Evidence::sample(name);
        let ours = evidence.ours(&mut snp::ChainCache::new(0)).unwrap();
        let theirs = evidence.theirs().unwrap();
        let family = ours.chain.family();
        let report = &ours.report;
        assert_eq!(report.cpuid().is_none(), name == SEV_CRATE);
        assert_eq!(
            (report.version(), report.guest_svn(), report.vmpl()),
            (theirs.version, theirs.guest_svn, theirs.vmpl)
        );
        assert_eq!((report.family_id(), report.image_id()), (theirs.family_id, theirs.image_id));
        assert_eq!((report.report_data(), report.measurement()), (theirs.report_data, theirs.measurement));
        assert_eq!((report.host_data(), report.id_key_digest()), (theirs.host_data, theirs.id_key_digest));
        assert_eq!((report.author_key_digest(), report.report_id()), (theirs.author_key_digest, theirs.report_id));
        assert_eq!((report.report_id_ma(), report.chip_id()), (theirs.report_id_ma, theirs.chip_id));
        assert_eq!((report.signature_algorithm(), report.policy().0), (theirs.sig_algo, theirs.policy.into()));
        assert_eq!(report.cpuid(), theirs.cpuid_fam_id.zip(theirs.cpuid_mod_id));
        assert_eq!(report.policy().debug(), theirs.policy.debug_allowed());
        assert_eq!(report.policy().migration_agent(), theirs.policy.migrate_ma_allowed());
        assert_eq!(report.policy().smt(), theirs.policy.smt_allowed());
        assert_eq!(report.signing_key(), theirs.key_info.signing_key());
        for (ours, theirs) in [
            (report.reported_tcb(family), theirs.reported_tcb),
            (report.current_tcb(family), theirs.current_tcb),
            (report.committed_tcb(family), theirs.committed_tcb),
            (report.launch_tcb(family), theirs.launch_tcb),
        ] {
            let levels = (theirs.fmc, theirs.bootloader, theirs.tee, theirs.snp, theirs.microcode);
            assert_eq!((ours.fmc(), ours.boot_loader(), ours.tee(), ours.snp(), ours.microcode()), levels, "{name}");
        }
    }
}
test_each_origin!(both_accept_genuine_reports_with_equal_fields);

fn both_reject_modified_reports(origin: Origin) {
    let mut random = fastrand::Rng::with_seed(1);
    let mut believed_there = 0;
    for name in samples(origin) {
        let genuine = Evidence::sample(name);
        genuine.theirs().unwrap();
        let vek = Certificate::from_der(&genuine.chain[0]).unwrap();
        let mut cache = snp::ChainCache::new(1);
        for _ in 0..cases() {
            let at = random.usize(..snp::SIZE);
            let bit = random.usize(..8);
            let mut changed = genuine.clone();
            changed.report[at] ^= 1 << bit;
            let ours = changed.ours(&mut cache);
            let theirs = changed.verify_report_with_sev(&vek);
            assert!(ours.is_err(), "{name}: byte {at:#x}, bit {bit}");
            if theirs.is_ok() {
                believed_there += 1;
                assert!(
                    IGNORED_BY_SEV.iter().any(|range| range.contains(&at)),
                    "{name}: byte {at:#x}, bit {bit}: {ours:?}"
                );
            }
        }
    }
    assert!(believed_there > cases() / 5, "the places that only one of them looks at were tried");
}
test_each_origin!(both_reject_modified_reports);

fn both_reject_modified_chains(origin: Origin) {
    let mut random = fastrand::Rng::with_seed(2);
    for name in samples(origin) {
        let genuine = Evidence::sample(name);
        for which in 0..3 {
            for _ in 0..cases() / 25 {
                let at = random.usize(..genuine.chain[which].len());
                let bit = random.usize(..8);
                let mut changed = genuine.clone();
                changed.chain[which][at] ^= 1 << bit;
                let ours = changed.ours(&mut snp::ChainCache::new(0));
                let theirs = changed.theirs();
                assert!(ours.is_err(), "{name}: certificate {which}, byte {at}, bit {bit}");
                let is_unread = unsigned_part(&genuine.chain[which]).contains(&at);
                assert!(theirs.is_err() || is_unread, "{name}: certificate {which}, byte {at}, bit {bit}: {ours:?}");
            }
        }
    }
}
test_each_origin!(both_reject_modified_chains);

/// Returns the byte range between a certificate's signed part and its 512-byte RSA signature.
fn unsigned_part(certificate: &[u8]) -> std::ops::Range<usize> {
    // The certificate and its signed part each start with a four-byte DER header: `30 82` and a two-byte length.
    let length = usize::from(u16::from_be_bytes([certificate[6], certificate[7]]));
    8 + length..certificate.len() - 512
}

fn both_reject_mixed_evidence(origin: Origin) {
    let outside = vec![("genoa", SEV_CRATE), (SEV_CRATE, "vlek"), ("vlek", "genoa"), ("vlek", SEV_CRATE)];
    let repository = vec![(CONTAINERS[0], "simulated"), (CONTAINERS[0], GENOA_AUTHORITIES)];
    for (ours, other) in origin.pick(repository, outside) {
        let genuine = Evidence::sample(ours);
        let stranger = Evidence::sample(other);
        for which in 0..4 {
            let mut mixed = genuine.clone();
            match mixed.chain.get_mut(which) {
                Some(certificate) => certificate.clone_from(&stranger.chain[which]),
                None => mixed.report.clone_from(&stranger.report),
            }
            let is_same = mixed.chain == genuine.chain && mixed.report == genuine.report;
            assert_eq!(mixed.ours(&mut snp::ChainCache::new(0)).is_ok(), is_same, "{ours}, part {which} of {other}");
            assert_eq!(mixed.theirs().is_ok(), is_same, "{ours}, part {which} of {other}");
        }
    }
}
test_each_origin!(both_reject_mixed_evidence);
