//! TLS certificates for servers on loopback.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use crate::Result;

/// The PEM files of a new CA, and of a certificate that it issued for `127.0.0.1` and `localhost`.
pub struct ServerCertificate {
    pub ca_file: PathBuf,
    pub certificate_file: PathBuf,
    pub key_file: PathBuf,
}

impl ServerCertificate {
    /// Writes `ca.pem`, `public.crt` and `private.key` to `directory`. MinIO requires the last two names.
    pub fn generate(directory: &Path) -> Result<Self> {
        let mut ca = CertificateParams::default();
        ca.distinguished_name.push(DnType::CommonName, "Test CA");
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate()?)?;

        let mut server = CertificateParams::new(["127.0.0.1".to_owned(), "localhost".to_owned()])?;
        server.distinguished_name.push(DnType::CommonName, "Test server");
        server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        server.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;

        let files = Self {
            ca_file: directory.join("ca.pem"),
            certificate_file: directory.join("public.crt"),
            key_file: directory.join("private.key"),
        };
        std::fs::create_dir_all(directory)?;
        std::fs::write(&files.ca_file, ca.pem())?;
        std::fs::write(&files.certificate_file, server.signed_by(&key, &ca)?.pem())?;
        std::fs::write(&files.key_file, key.serialize_pem())?;
        Ok(files)
    }

    /// Returns an acceptor with which a mock or a proxy presents this certificate.
    pub fn acceptor(&self) -> Result<TlsAcceptor> {
        let chain = vec![CertificateDer::from_pem_file(&self.certificate_file)?];
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(chain, PrivateKeyDer::from_pem_file(&self.key_file)?)?;
        Ok(TlsAcceptor::from(Arc::new(config)))
    }
}
