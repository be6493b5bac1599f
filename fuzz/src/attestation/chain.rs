//! Fuzz target for AMD certificate chains.

use std::sync::LazyLock;

use attestation::{Trail, snp::Chain};
use crypto::{Certificate, certificates_from_pem};
use outside_samples::Origin;

use super::{check, container_evidence, file};

const SAMPLES: [&str; 4] = ["genoa", "milan-v2", "turin", "vlek"];

/// A chain that AMD has signed. A simulated chain would not do, because its ECDSA signatures have two valid forms.
struct GenuineChain {
    pem: String,
    ders: Vec<Vec<u8>>,
}

static IN_REPOSITORY: LazyLock<[GenuineChain; 1]> =
    LazyLock::new(|| [GenuineChain::new(container_evidence().chain.clone())]);
static OUTSIDE: LazyLock<[GenuineChain; 4]> = LazyLock::new(|| {
    SAMPLES.map(|name| GenuineChain::new(String::from_utf8(file(&format!("{name}/chain.pem"))).expect("PEM")))
});

impl GenuineChain {
    fn new(pem: String) -> Self {
        Self { ders: ders(&pem), pem }
    }

    fn all(origin: Origin) -> &'static [Self] {
        match origin {
            Origin::Repository => &*IN_REPOSITORY,
            Origin::Outside => &*OUTSIDE,
        }
    }
}

/// Returns the inputs that the genuine chains add to the corpus.
#[must_use]
pub fn samples(origin: Origin) -> Vec<Vec<u8>> {
    let genuine = GenuineChain::all(origin);
    let chains = genuine.iter().map(|chain| chain.pem.clone().into_bytes());
    chains.chain(genuine.iter().map(|chain| chain.ders[0].clone())).collect()
}

/// Verifies the input as a PEM chain, and also substitutes it for each certificate of a genuine chain. The input's
/// length selects the genuine chain.
///
/// # Panics
/// Panics if any chain other than a genuine chain verifies.
pub fn run(origin: Origin, data: &[u8]) {
    let chains = GenuineChain::all(origin);
    if let Ok(text) = std::str::from_utf8(data) {
        verify(text, chains);
    }
    let Ok(certificate) = Certificate::from_der(data) else {
        return;
    };
    let genuine = &chains[data.len() % chains.len()].ders;
    for which in 0..3 {
        let pem = |at: usize| Certificate::from_der(&genuine[at]).expect("it is genuine").to_pem();
        let chain: String = (0..3).map(|at| if at == which { certificate.to_pem() } else { pem(at) }).collect();
        verify(&chain, chains);
    }
}

fn verify(chain: &str, genuine: &[GenuineChain]) {
    match Chain::verify(chain, &mut Trail::new()) {
        Ok(verified) => {
            let found = ders(chain);
            assert!(genuine.iter().any(|chain| chain.ders == found), "AMD did not sign this chain");
            assert_eq!(verified.chip().der(), found[0]);
            assert!(!verified.product().is_empty());
        }
        Err(rejection) => check(&rejection),
    }
}

fn ders(pem: &str) -> Vec<Vec<u8>> {
    certificates_from_pem(pem).expect("certificates").iter().map(|certificate| certificate.der().to_vec()).collect()
}
