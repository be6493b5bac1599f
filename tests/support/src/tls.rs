//! HTTPS for the [local HTTP server](crate::http).

use std::sync::Arc;

use crypto::{
    Curve, SigningKey,
    issue::{Validity, node_certificate, service_certificate},
};
use rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivateKeyDer};

use crate::{
    azure::entra::now,
    http::{Reply, Request, Server},
};

/// A new CA, and a certificate that it issued for 127.0.0.1.
pub struct Tls {
    /// The CA's certificate in PEM.
    pub ca: String,
    config: Arc<ServerConfig>,
}

impl Tls {
    pub fn generate() -> Self {
        let [authority, key] = [(); 2].map(|()| SigningKey::generate(Curve::P256).unwrap());
        let validity = Validity { from: now() - 60, days: 1 };
        let root = service_certificate(&authority, "CN=Mock CA", validity).unwrap();
        let names = ["iPAddress:127.0.0.1".to_owned()];
        let leaf = node_certificate(key.public(), "CN=Mock", &names, validity, &authority, &root).unwrap();
        let private = PrivateKeyDer::Pkcs8(key.to_pkcs8_der().unwrap().to_vec().into());
        let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![leaf.der().to_vec().into()], private)
            .unwrap();
        Self { ca: root.to_pem(), config: Arc::new(config) }
    }

    /// Starts an HTTPS server with this certificate.
    pub fn serve<R: Into<Reply>>(&self, answer: impl Fn(&Request) -> R + Send + 'static) -> Server {
        let config = self.config.clone();
        let transport = move |stream| StreamOwned::new(ServerConnection::new(config.clone()).unwrap(), stream);
        Server::start_over("https", transport, answer)
    }
}
