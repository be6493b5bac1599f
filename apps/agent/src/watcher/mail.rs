//! Sends email notifications over SMTP about what is waiting for the member.

mod connection;
mod implicit_tls;
mod sign_in;

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use crypto::Zeroizing;
use lettre::{
    Message,
    message::{
        Mailbox, SinglePart,
        header::{HeaderName, HeaderValue},
    },
    transport::smtp::client::{Certificate, TlsParameters},
};
use serde::Deserialize;

use crate::{AgentError, error::Result, private_files::read_file};
use connection::Connection;
use sign_in::SignIn;
pub use sign_in::{GoogleAccount, MicrosoftApplication};

/// Timeout for sending one message, from connecting until the final reply.
const TIMEOUT: Duration = Duration::from_secs(60);

const MAX_RECIPIENTS: usize = 20;

/// Maximum configurable interval between two emails: one week.
const MAX_PAUSE_MINUTES: u32 = 7 * 24 * 60;

/// The `mail` settings: the SMTP server and the recipients.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MailSettings {
    /// Host name of the SMTP server, as it appears in the server's certificate.
    pub server: String,
    #[serde(default)]
    pub security: MailSecurity,
    /// Server port, if it differs from the default for the `security` setting.
    pub port: Option<u16>,
    /// PEM file with private CA certificates to trust in addition to the system roots.
    pub ca_file: Option<PathBuf>,
    /// Name that the agent sends in the SMTP greeting. Defaults to the sender's domain.
    pub greeting: Option<String>,
    /// User name for SMTP authentication. For Microsoft and Google, this is the mailbox, which defaults to the sender's
    /// address.
    pub user: Option<String>,
    pub password_file: Option<PathBuf>,
    pub password_variable: Option<String>,
    /// Application that sends from a Microsoft 365 mailbox, used instead of a password.
    pub microsoft: Option<MicrosoftApplication>,
    /// Service account that sends from a Google Workspace mailbox, used instead of a password.
    pub google: Option<GoogleAccount>,
    /// Sender address, such as `cgs@ada.example` or `Clean rooms <cgs@ada.example>`.
    pub from: String,
    /// Recipient addresses. Each receives a separate email.
    pub to: Vec<String>,
    /// Minimum number of minutes between two emails to the same address. Anything that arrives in between goes into the
    /// next email.
    #[serde(default = "default_pause")]
    pub pause_minutes: u32,
}

fn default_pause() -> u32 {
    60
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MailSecurity {
    /// Upgrades to TLS with STARTTLS, usually on port 587. Nothing is sent if the server does not support it.
    #[default]
    StartTls,
    /// Implicit TLS from the first byte, usually on port 465.
    Tls,
    /// No encryption. Allowed only for a server on this machine.
    None,
}

impl MailSettings {
    /// Resolves relative paths in the settings against `directory`.
    pub(super) fn resolve_paths(&mut self, directory: &Path) {
        let own = [&mut self.ca_file, &mut self.password_file].into_iter().flatten();
        let of_microsoft = self.microsoft.iter_mut().flat_map(MicrosoftApplication::files);
        let of_google = self.google.iter_mut().map(|account| &mut account.key_file);
        for path in own.chain(of_microsoft).chain(of_google) {
            *path = directory.join(&path);
        }
    }

    /// Validates the settings. On failure, returns the name of the invalid setting and the reason.
    pub(super) fn check(&self) -> Result<(), (&'static str, &'static str)> {
        let is_name = |name: &str| {
            let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b".-:".contains(&byte);
            !name.is_empty() && name.bytes().all(is_part)
        };
        if !is_name(&self.server) {
            return Err(("server", "must be the mail server's host name, without a scheme or port"));
        }
        if self.greeting.as_deref().is_some_and(|name| !is_name(name)) {
            return Err(("greeting", "must be this machine's fully qualified domain name, such as cgs.ada.example"));
        }
        let is_here = ["localhost", "127.0.0.1", "::1"].contains(&self.server.as_str());
        if self.security == MailSecurity::None && !is_here {
            return Err(("security", "can be none only if the mail server runs on this machine: use starttls or tls"));
        }
        self.check_sign_in()?;
        if self.from.parse::<Mailbox>().is_err() {
            return Err(("from", "must be an email address, such as cgs@ada.example"));
        }
        if self.to.is_empty() || self.to.len() > MAX_RECIPIENTS {
            return Err(("to", "must contain 1 to 20 addresses: use a mailing list for more recipients"));
        }
        if self.to.iter().any(|to| to.parse::<Mailbox>().is_err()) {
            return Err(("to", "must contain only valid email addresses, such as legal@ada.example"));
        }
        if self.pause_minutes > MAX_PAUSE_MINUTES {
            return Err(("pause_minutes", "must be at most 10080 (one week)"));
        }
        Ok(())
    }

    fn tls(&self) -> Result<TlsParameters> {
        let unusable = |why: String| AgentError::Setting(format!("the mail server's certificate: {why}"));
        let mut parameters = TlsParameters::builder(self.server.clone());
        if let Some(file) = &self.ca_file {
            let pem = fs::read(file).map_err(|why| unusable(format!("{}: {why}", file.display())))?;
            let authority = Certificate::from_pem(&pem)
                .map_err(|_| unusable(format!("{} does not contain a certificate", file.display())))?;
            parameters = parameters.add_root_certificate(authority);
        }
        parameters.build().map_err(|why| unusable(why.to_string()))
    }
}

/// Reads a single-line secret from a file, without the trailing line break.
pub(super) fn read_secret_file(file: &Path) -> Result<Zeroizing<String>, String> {
    let text = read_text_file(file)?;
    Ok(Zeroizing::new(text.trim_end_matches(['\r', '\n']).to_owned()))
}

fn read_text_file(file: &Path) -> Result<Zeroizing<String>, String> {
    let bytes = read_file(file).map_err(|why| why.to_string())?;
    let bytes = bytes.ok_or("the file does not exist")?;
    let text = std::str::from_utf8(&bytes).map_err(|_| "the file is not valid UTF-8 text")?;
    Ok(Zeroizing::new(text.to_owned()))
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum MailError {
    /// The server rejected this particular recipient or message.
    Refused(String),
    /// The server is unreachable, or rejects all mail.
    Unusable(String),
}

/// An SMTP sender with its recipients.
#[derive(Debug)]
pub(crate) struct Mail {
    settings: MailSettings,
    from: Mailbox,
    to: Vec<Mailbox>,
    sign_in: SignIn,
}

impl Mail {
    /// Validates the settings and reads the files that they refer to. Nothing is sent.
    ///
    /// # Errors
    /// Returns [`AgentError::Setting`] if a setting is invalid.
    pub(super) fn new(settings: MailSettings) -> Result<Self> {
        let address = |text: &String| {
            text.parse::<Mailbox>().map_err(|why| AgentError::Setting(format!("invalid email address {text:?}: {why}")))
        };
        let mail = Self {
            from: address(&settings.from)?,
            to: settings.to.iter().map(address).collect::<Result<_>>()?,
            sign_in: SignIn::default(),
            settings,
        };
        mail.settings.check_secrets()?;
        if mail.settings.security != MailSecurity::None {
            mail.settings.tls()?;
        }
        Ok(mail)
    }

    pub(super) fn to(&self) -> &[Mailbox] {
        &self.to
    }

    /// Returns the minimum interval between two emails to the same address.
    pub(super) fn pause(&self) -> Duration {
        Duration::from_secs(u64::from(self.settings.pause_minutes) * 60)
    }

    /// Connects to the server and authenticates. Secrets and certificates are read each time, so that they can be
    /// rotated without a restart.
    async fn connect(&self) -> Result<Connection, MailError> {
        let from = &self.from.email;
        let credential = self.sign_in.credential(&self.settings, from.as_ref()).await?;
        let connected = Connection::open(&self.settings, from.domain(), credential.as_ref()).await;
        if connected.is_err() {
            // Discard the cached access token after a failed connection. If an administrator then grants a missing
            // permission, it appears only in a new token.
            self.sign_in.forget();
        }
        connected
    }

    /// Tests the settings by connecting and authenticating, without sending an email.
    pub(super) async fn test(&self) -> Result<(), MailError> {
        with_timeout(async {
            self.connect().await?.close().await;
            Ok(())
        })
        .await
    }

    /// Sends an email. `id` determines the `Message-ID`, so that servers and mail clients can discard a duplicate.
    pub(super) async fn send(&self, to: &Mailbox, id: &str, subject: String, text: String) -> Result<(), MailError> {
        let message = Message::builder()
            .from(self.from.clone())
            .to(to.clone())
            .subject(subject)
            .message_id(Some(format!("<{id}@{}>", self.from.email.domain())))
            // Suppress automatic replies such as out-of-office messages (RFC 3834 section 5).
            .raw_header(HeaderValue::new(HeaderName::new_from_ascii_str("Auto-Submitted"), "auto-generated".into()))
            .singlepart(SinglePart::plain(text))
            .map_err(|why| MailError::Unusable(why.to_string()))?;
        with_timeout(async {
            let mut connection = self.connect().await?;
            connection.send(&message).await?;
            connection.close().await;
            Ok(())
        })
        .await
    }
}

async fn with_timeout(work: impl Future<Output = Result<(), MailError>>) -> Result<(), MailError> {
    let silent = |_| MailError::Unusable("the connection timed out".into());
    tokio::time::timeout(TIMEOUT, work).await.map_err(silent)?
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    };

    use base64::prelude::*;
    use crypto::issue::{Validity, self_signed};
    use serde_json::json;
    use tokio::net::TcpListener;
    use tokio_rustls::{
        TlsAcceptor,
        rustls::{
            ServerConfig,
            pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
        },
    };

    use super::*;
    use test_support::smtp::MailServer;

    /// Starts a mock STARTTLS mail server for `localhost`, writes its certificate to `directory`, and returns its port.
    async fn serve(server: MailServer, directory: &Path) -> u16 {
        serve_with(MailSecurity::StartTls, server, directory).await
    }

    async fn serve_with(security: MailSecurity, server: MailServer, directory: &Path) -> u16 {
        let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        let validity = Validity { from: client::now() - 60, days: 2 };
        let certificate = self_signed(&key, "mail", &["dNSName:localhost".into()], validity).unwrap();
        fs::write(directory.join("ca.pem"), certificate.to_pem()).unwrap();
        let chain = vec![CertificateDer::from_pem_slice(certificate.to_pem().as_bytes()).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(key.to_pem().unwrap().as_bytes()).unwrap();
        let provider = Arc::new(tokio_rustls::rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let config = config.with_no_client_auth().with_single_cert(chain, key).unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // Clients that do not trust the certificate disconnect during the handshake.
                if security == MailSecurity::Tls {
                    if let Ok(stream) = acceptor.accept(stream).await {
                        let _ = server.run_session(stream, false, true).await;
                    }
                } else if let Ok(Some(stream)) = server.run_session(stream, true, true).await
                    && let Ok(stream) = acceptor.accept(stream).await
                {
                    let _ = server.run_session(stream, false, false).await;
                }
            }
        });
        port
    }

    /// Creates a sender for the mock server, whose certificate is in `directory`. `change` overrides the default
    /// settings.
    fn mail(directory: &Path, port: u16, change: serde_json::Value) -> Mail {
        let mut settings = json!({
            "server": "localhost", "port": port, "ca_file": "ca.pem",
            "from": "Clean rooms <cgs@ada.example>", "to": ["lea@ada.example", "lou@ada.example"],
        });
        let change = change.as_object().unwrap().clone();
        settings.as_object_mut().unwrap().extend(change);
        let mut settings: MailSettings = serde_json::from_value(settings).unwrap();
        settings.resolve_paths(directory);
        settings.check().unwrap();
        Mail::new(settings).unwrap()
    }

    async fn why_unusable(mail: &Mail) -> String {
        match mail.test().await {
            Err(MailError::Unusable(why)) => why,
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn implicit_tls_verifies_the_certificate_and_carries_mail() {
        let directory = tempfile::tempdir().unwrap();
        let server = MailServer::default();
        let port = serve_with(MailSecurity::Tls, server.clone(), directory.path()).await;
        let trusting = mail(directory.path(), port, json!({"security": "tls"}));
        trusting.send(&trusting.to()[0], "1", "Subject".into(), "Text".into()).await.unwrap();
        assert_eq!(server.state().mails[0].to, "lea@ada.example");
        let other_name = mail(directory.path(), port, json!({"security": "tls", "server": "127.0.0.1"}));
        assert!(why_unusable(&other_name).await.contains("certificate is not trusted"));
    }

    #[tokio::test]
    async fn mail_is_sent_over_tls_with_password_authentication() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let server = MailServer::default();
        server.state().login = Some(BASE64_STANDARD.encode("\0cgs\0secret"));
        server.state().gone.insert("lou@ada.example".into());
        let port = serve(server.clone(), directory).await;
        fs::write(directory.join("password"), "secret\n").unwrap();
        let with_password = json!({"user": "cgs", "password_file": "password"});
        let known = mail(directory, port, with_password.clone());
        assert_eq!(known.test().await, Ok(()));
        // This text exceeds the maximum line length of an email.
        let text = format!("•\r\nBcc: all@ada.example\n.\nend{}", "x".repeat(2000));
        let send = async |to: usize| known.send(&known.to()[to], "ab", "1 item".into(), text.clone()).await;
        assert_eq!(send(0).await, Ok(()));
        assert_eq!(send(1).await, Err(MailError::Refused("550 5.1.1 unknown".into())));

        let untrusted = mail(directory, port, json!({"ca_file": null}));
        assert!(why_unusable(&untrusted).await.contains("not trusted"));
        fs::write(directory.join("password"), "stolen").unwrap();
        let why = why_unusable(&mail(directory, port, with_password)).await;
        assert!(why.starts_with("authentication failed: 535 5.7.8 wrong: PLAIN …. "), "{why}");
        let why = why_unusable(&mail(directory, port, json!({"greeting": "localhost"}))).await;
        assert!(why.contains("the greeting from localhost: 421 4.7.0 Try again later"), "{why}");

        let mails = std::mem::take(&mut server.state().mails);
        let [received] = mails.as_slice() else {
            panic!("{mails:?}");
        };
        let (head, body) = received.text.split_once("\r\n\r\n").unwrap();
        assert_eq!(received.to, "lea@ada.example");
        for header in [
            "Subject: 1 item",
            "To: lea@ada.example",
            "Message-ID: <ab@ada.example>",
            "Auto-Submitted: auto-generated",
            "MIME-Version: 1.0",
        ] {
            assert!(head.lines().any(|line| line == header), "{header}: {head}");
        }
        assert!(!head.contains("Bcc") && !body.contains("secret"), "{}", received.text);
    }

    #[tokio::test]
    async fn passwordless_server_accepts_google_token() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let server = MailServer::default();
        let proof = BASE64_STANDARD.encode("user=cgs@ada.example\x01auth=Bearer ya29.a\x01\x01");
        server.state().token = Some(proof);
        let port = serve(server.clone(), directory).await;
        fs::write(directory.join("password"), "secret").unwrap();
        let why = why_unusable(&mail(directory, port, json!({"user": "cgs", "password_file": "password"}))).await;
        let said = "authentication failed: 550 5.7.30 Basic authentication is not supported for Client Submission. ";
        assert!(why.starts_with(said) && why.contains("mail.microsoft or mail.google"), "{why}");

        // The mock token endpoint issues a token that is valid for an hour, so it is called only once.
        let issued = Arc::new(AtomicUsize::new(0));
        let count = issued.clone();
        let issue = move || {
            count.fetch_add(1, Relaxed);
            async { r#"{"access_token": "ya29.a", "expires_in": 3599, "token_type": "Bearer"}"# }
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let token_url = format!("http://{}/token", listener.local_addr().unwrap());
        let router = axum::Router::new().route("/token", axum::routing::post(issue));
        tokio::spawn(async move { axum::serve(listener, router).await });
        let key = crypto::RsaKey::generate().unwrap().to_pem().unwrap();
        let account = json!({
            "type": "service_account", "client_email": "cgs@project.example", "private_key_id": "k1",
            "private_key": *key, "token_uri": token_url,
        });
        fs::write(directory.join("google.json"), account.to_string()).unwrap();
        let google = mail(directory, port, json!({"google": {"key_file": "google.json"}}));
        assert_eq!(google.test().await, Ok(()));
        assert_eq!(google.test().await, Ok(()));
        assert_eq!(issued.load(Relaxed), 1);

        server.state().token = Some("of another mailbox".into());
        let why = why_unusable(&google).await;
        assert!(why.contains("535 5.7.8 Username and Password not accepted"), "{why}");
        assert!(!why.contains("ya29"), "{why}");
    }
}
