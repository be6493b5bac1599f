//! The portal's TLS certificate, which is reloaded when its files change.

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use crypto::{Certificate, Zeroizing};
use parking_lot::RwLock;
use rustls::{
    ServerConfig,
    client::verify_server_name,
    crypto::aws_lc_rs,
    server::{ClientHello, ParsedCertificate, ResolvesServerCert},
    sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _};

use crate::{
    PortalError, Result,
    config::{ListenSettings, read_setting_file},
};

const RELOAD_INTERVAL: Duration = Duration::from_secs(30);
/// Seconds before certificate expiry at which warnings begin. They are logged at startup and then daily.
const EXPIRY_WARNING_SECONDS: i64 = 14 * 24 * 3600;
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// The TLS certificate and key files, and their most recently loaded contents.
#[derive(Debug)]
pub(crate) struct TlsIdentity {
    certificate_file: PathBuf,
    key_file: PathBuf,
    current: RwLock<LoadedCertificate>,
}

#[derive(Debug, Clone)]
struct LoadedCertificate {
    /// Digest of the certificate and key files, used to detect changes.
    digest: crypto::Digest,
    key: Arc<CertifiedKey>,
    certificate: Certificate,
}

impl TlsIdentity {
    /// Loads the certificate and key. Returns `None` behind a reverse proxy.
    ///
    /// # Errors
    /// Fails if either file is unusable. The error identifies the file.
    pub(crate) fn read(listen: &ListenSettings) -> Result<Option<Arc<Self>>> {
        let (Some(certificate_file), Some(key_file)) = (&listen.certificate_file, &listen.key_file) else {
            return Ok(None);
        };
        let identity = Self {
            certificate_file: certificate_file.clone(),
            key_file: key_file.clone(),
            current: RwLock::new(LoadedCertificate::read(certificate_file, key_file)?),
        };
        identity.warn_if_expiring();
        Ok(Some(Arc::new(identity)))
    }

    fn warn_if_expiring(&self) {
        if self.expires_at() < client::now() + EXPIRY_WARNING_SECONDS {
            tracing::warn!(
                file = %self.certificate_file.display(),
                "the portal's certificate {}: renew it; the new certificate is loaded without a restart",
                self.describe_expiry()
            );
        }
    }

    /// Returns when the certificate expires, in Unix seconds.
    fn expires_at(&self) -> i64 {
        self.current().certificate.not_after()
    }

    pub(crate) fn is_expired(&self) -> bool {
        self.expires_at() < client::now()
    }

    /// Returns "expires on DATE" or "expired on DATE".
    pub(crate) fn describe_expiry(&self) -> String {
        let day = jiff::Timestamp::from_second(self.expires_at()).map(|at| at.strftime("%Y-%m-%d").to_string());
        let verb = if self.is_expired() { "expired" } else { "expires" };
        format!("{verb} on {}", day.unwrap_or_default())
    }

    /// Returns whether the certificate is valid for the name `host`. The issuer is not checked.
    pub(crate) fn covers_host(&self, host: &str) -> bool {
        let presented = self.current();
        let certificate = presented.key.cert.first().map(ParsedCertificate::try_from);
        let (Some(Ok(certificate)), Ok(name)) = (certificate, ServerName::try_from(host)) else {
            return false;
        };
        verify_server_name(&certificate, &name).is_ok()
    }

    fn current(&self) -> LoadedCertificate {
        self.current.read().clone()
    }

    /// Reloads the certificate whenever its files change, and never returns. The previous certificate stays in use
    /// while the new certificate and key do not match.
    pub(crate) async fn watch_files(&self) {
        let mut told = String::new();
        let mut warned = Instant::now();
        loop {
            tokio::time::sleep(RELOAD_INTERVAL).await;
            if warned.elapsed() > WARNING_INTERVAL {
                self.warn_if_expiring();
                warned = Instant::now();
            }
            match self.reload_if_changed().map_err(|why| why.to_string()) {
                Ok(()) => told.clear(),
                Err(why) => {
                    if told != why {
                        tracing::warn!(%why, "the portal's renewed certificate cannot be used yet");
                    }
                    told = why;
                }
            }
        }
    }

    fn reload_if_changed(&self) -> Result<()> {
        let new = LoadedCertificate::read(&self.certificate_file, &self.key_file)?;
        if new.digest != self.current().digest {
            *self.current.write() = new;
            tracing::info!("loaded the portal's renewed certificate");
        }
        Ok(())
    }

    /// Builds the rustls server configuration.
    ///
    /// # Errors
    /// Fails if the cryptography provider does not support the default protocol versions.
    pub(crate) fn server_config(self: Arc<Self>) -> Result<Arc<ServerConfig>> {
        let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|why| PortalError::Setting(format!("failed to set up TLS: {why}")))?;
        let mut config = config.with_no_client_auth().with_cert_resolver(self);
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Arc::new(config))
    }
}

impl ResolvesServerCert for TlsIdentity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current().key)
    }
}

impl LoadedCertificate {
    fn read(certificate_file: &Path, key_file: &Path) -> Result<Self> {
        let [of_certificate, of_key] = ["listen.certificate_file", "listen.key_file"];
        let in_certificate = |why: &dyn fmt::Display| {
            PortalError::setting(of_certificate, format!("{}: {why}", certificate_file.display()))
        };
        let in_key = |why: &dyn fmt::Display| PortalError::setting(of_key, format!("{}: {why}", key_file.display()));
        let chain = read_setting_file(of_certificate, certificate_file)?;
        let key = Zeroizing::new(read_setting_file(of_key, key_file)?);
        let digest = crypto::sha256_parts(&[&crypto::sha256(&chain), &crypto::sha256(&key)]);
        let certificates: Result<Vec<CertificateDer<'static>>, _> = CertificateDer::pem_slice_iter(&chain).collect();
        let certificates = certificates.map_err(|why| in_certificate(&why))?;
        let first =
            certificates.first().ok_or_else(|| in_certificate(&"the file does not contain a PEM certificate"))?;
        let certificate = Certificate::from_der(first).map_err(|why| in_certificate(&why))?;
        let key = PrivateKeyDer::from_pem_slice(&key)
            .map_err(|_| in_key(&"the file does not contain an unencrypted PEM private key"))?;
        let key = aws_lc_rs::sign::any_supported_type(&key).map_err(|why| in_key(&why))?;
        let key = CertifiedKey::new(certificates, key);
        key.keys_match().map_err(|_| {
            in_key(&format!("the key does not match the certificate in {}", certificate_file.display()))
        })?;
        Ok(Self { digest, key: Arc::new(key), certificate })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use crypto::{Curve, SigningKey, issue};

    use super::*;

    #[test]
    fn renewed_certificate_loads_once_key_matches() {
        let folder = tempfile::tempdir().unwrap();
        let [certificate_file, key_file] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
        let write = |from: i64, parts: [bool; 2]| {
            let key = SigningKey::generate(Curve::P256).unwrap();
            let validity = issue::Validity { from, days: 1 };
            let names = ["dNSName:desk.ada.example".to_owned()];
            let certificate = issue::self_signed(&key, "CN=desk", &names, validity).unwrap();
            if parts[0] {
                fs::write(&certificate_file, certificate.to_pem()).unwrap();
            }
            if parts[1] {
                fs::write(&key_file, key.to_pem().unwrap().as_bytes()).unwrap();
            }
            certificate.not_after()
        };
        let first = write(1_700_000_000, [true, true]);
        let listen = ListenSettings {
            address: ([127, 0, 0, 1], 0).into(),
            certificate_file: Some(certificate_file.clone()),
            key_file: Some(key_file.clone()),
            behind_proxy: false,
        };
        let identity = TlsIdentity::read(&listen).unwrap().unwrap();
        assert!(
            identity.covers_host("desk.ada.example")
                && !identity.covers_host("ada.example")
                && !identity.covers_host("127.0.0.1")
        );
        write(1_800_000_000, [true, false]);
        assert!(identity.reload_if_changed().unwrap_err().to_string().contains("does not match the certificate in"));
        assert_eq!(identity.expires_at(), first);
        assert_eq!(identity.describe_expiry(), "expired on 2023-11-15");
        let second = write(1_900_000_000, [true, true]);
        identity.reload_if_changed().unwrap();
        assert_eq!(identity.expires_at(), second);
        assert_eq!(identity.describe_expiry(), "expires on 2030-03-18");
    }
}
