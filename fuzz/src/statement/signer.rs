//! The keys that sign the statements.

use std::sync::LazyLock;

use crypto::{
    Certificate, Curve, SigningKey,
    issue::{self, Validity},
};

/// A time at which the certificates are valid, in Unix seconds.
pub(super) const NOW: i64 = 1_800_000_000;

const VALIDITY: Validity = Validity { from: NOW - 3600, days: 1 };

/// A certificate authority, which acts as the service and as a publisher's root.
pub(super) static ROOT: LazyLock<Signer> = LazyLock::new(|| {
    let key = SigningKey::generate(Curve::P256).expect("a key");
    let certificate = issue::service_certificate(&key, "root", VALIDITY).expect("a certificate");
    Signer { key, certificate }
});

/// A key that [`ROOT`] endorses, which acts as a node, a member and a publisher.
pub(super) static LEAF: LazyLock<Signer> = LazyLock::new(|| {
    let key = SigningKey::generate(Curve::P256).expect("a key");
    let certificate = issue::node_certificate(key.public(), "leaf", &[], VALIDITY, &ROOT.key, &ROOT.certificate);
    Signer { key, certificate: certificate.expect("a certificate") }
});

pub(super) struct Signer {
    pub(super) key: SigningKey,
    pub(super) certificate: Certificate,
}
