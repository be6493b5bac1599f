//! Fuzz target for AMD certificate chains.

use std::sync::LazyLock;

use attestation::{Trail, snp::Chain};
use crypto::{Certificate, certificates_from_pem};

use super::{check, file};

const SAMPLES: [&str; 4] = ["genoa", "milan-v2", "turin", "vlek"];

/// Genuine certificate chains, DER-encoded.
static GENUINE: LazyLock<Vec<Vec<Vec<u8>>>> = LazyLock::new(|| {
    let read = |name: &&str| ders(&String::from_utf8(file(&format!("{name}/chain.pem"))).expect("PEM"));
    SAMPLES.iter().map(read).collect()
});

/// Returns the inputs that outside samples add to the corpus.
#[must_use]
pub fn samples() -> Vec<Vec<u8>> {
    let chains = SAMPLES.iter().map(|name| file(&format!("{name}/chain.pem")));
    chains.chain(GENUINE.iter().map(|chain| chain[0].clone())).collect()
}

/// Verifies the input as a PEM chain, and also substitutes it for each certificate of a genuine chain. The input's
/// length selects the genuine chain.
///
/// # Panics
/// Panics if any chain other than a genuine chain verifies.
pub fn run(data: &[u8]) {
    if let Ok(text) = std::str::from_utf8(data) {
        verify(text);
    }
    let Ok(certificate) = Certificate::from_der(data) else {
        return;
    };
    let genuine = &GENUINE[data.len() % GENUINE.len()];
    for which in 0..3 {
        let pem = |at: usize| Certificate::from_der(&genuine[at]).expect("it is genuine").to_pem();
        let chain: String = (0..3)
            .map(|at| if at == which { certificate.to_pem() } else { pem(at) })
            .collect();
        verify(&chain);
    }
}

fn verify(chain: &str) {
    match Chain::verify(chain, &mut Trail::new()) {
        Ok(verified) => {
            let found = ders(chain);
            assert!(GENUINE.contains(&found), "AMD did not sign this chain");
            assert_eq!(verified.chip().der(), found[0]);
            assert!(!verified.product().is_empty());
        }
        Err(rejection) => check(&rejection),
    }
}

fn ders(pem: &str) -> Vec<Vec<u8>> {
    certificates_from_pem(pem)
        .expect("certificates")
        .iter()
        .map(|certificate| certificate.der().to_vec())
        .collect()
}
