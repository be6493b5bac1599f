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
    AMD_CA_CERTIFICATES
        .iter()
        .find(|known| certificate.verify_peer(known).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn genuine_chains_are_completed() {
        for (name, chain) in [
            (
                "milan",
                include_str!("../../../../tests/data/attestation/milan-v2/chain.pem"),
            ),
            (
                "genoa",
                include_str!("../../../../tests/data/attestation/genoa/chain.pem"),
            ),
            (
                "turin",
                include_str!("../../../../tests/data/attestation/turin/chain.pem"),
            ),
            (
                "vlek",
                include_str!("../../../../tests/data/attestation/vlek/chain.pem"),
            ),
        ] {
            let chain = certificates_from_pem(chain).unwrap();
            let expected: String = chain[1..].iter().map(Certificate::to_pem).collect();
            assert_eq!(issuer_chain_pem(&chain[0]), Some(expected), "{name}");
        }
    }
}
