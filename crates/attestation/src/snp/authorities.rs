//! AMD's intermediate and root certificates, used to complete a chain when the host supplies only the chip's
//! certificate, as hosts often do. These certificates are not trust anchors: a completed chain is verified like any
//! other.

use std::sync::LazyLock;

use crypto::{Certificate, certificates_from_pem};

static AMD_CA_CERTIFICATES: LazyLock<Vec<Certificate>> =
    LazyLock::new(|| certificates_from_pem(include_str!("authorities.pem")).unwrap_or_default());

/// Returns the issuer and root certificates for a chip certificate, in PEM. Returns `None` if the issuer is unknown.
pub(crate) fn issuer_chain_pem(chip: &Certificate) -> Option<String> {
    let issuer = issuer_of(chip)?;
    Some(format!("{}{}", issuer.to_pem(), issuer_of(issuer)?.to_pem()))
}

fn issuer_of(certificate: &Certificate) -> Option<&'static Certificate> {
    AMD_CA_CERTIFICATES.iter().find(|known| certificate.verify_peer(known).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs $CGS_SAMPLES/attestation"]
    fn genuine_chains_are_completed() {
        for name in ["milan-v2", "genoa", "turin", "vlek"] {
            let pem = std::fs::read_to_string(outside_samples::evidence(name).join("chain.pem")).unwrap();
            let chain = certificates_from_pem(&pem).unwrap();
            let expected: String = chain[1..].iter().map(Certificate::to_pem).collect();
            assert_eq!(issuer_chain_pem(&chain[0]), Some(expected), "{name}");
        }
    }
}
