//! An SMTP connection: greeting, TLS, authentication and sending. Each error identifies the step that failed and quotes
//! the server's reply.

use std::{error::Error as _, io};

use base64::prelude::*;
use crypto::Zeroizing;
use lettre::{
    Message,
    transport::smtp::{
        Error,
        authentication::{Credentials, Mechanism},
        client::{AsyncSmtpConnection, AsyncTokioStream},
        commands::Auth,
        extension::ClientId,
    },
};

use super::{MailError, MailSecurity, MailSettings, implicit_tls::TlsStream, sign_in::Credential};

/// SMTP reply codes that concern the client rather than one recipient (RFC 4954 section 6, and 421 from RFC 5321
/// section 3.8).
const CLIENT_ERROR_CODES: [&str; 8] = ["421", "432", "454", "500", "530", "534", "535", "538"];

/// Maximum length of a quoted server reply, in characters.
const MAX_REPLY_CHARS: usize = 300;

/// Minimum number of characters that a word in the mail server's reply must have in common with a secret, as a
/// substring, for the word to be redacted.
const MIN_SECRET_CHARS: usize = 4;

/// Suggested alternatives for when the mail server does not accept passwords.
const PASSWORD_ALTERNATIVES_HINT: &str = "Microsoft 365 and Google do not accept passwords from applications: configure \
     mail.microsoft or mail.google to authenticate with a token (XOAUTH2). You can also use your organisation's mail \
     relay or a webhook";

/// Hint about the mailbox permission that token authentication needs.
const TOKEN_PERMISSION_HINT: &str =
    "The application needs permission to send from this mailbox. See \"Member agent\" in the manual";

const UNREACHABLE: &str = "the server is unreachable or closed the connection";

/// An SMTP connection that is ready to send.
pub(super) struct Connection(AsyncSmtpConnection);

impl Connection {
    /// Connects, and authenticates if a credential is given. `domain` is the sender's domain and the default greeting
    /// name, because some servers reject generic names such as `localhost`.
    pub(super) async fn open(
        settings: &MailSettings,
        domain: &str,
        credential: Option<&Credential>,
    ) -> Result<Self, MailError> {
        let name = settings.greeting.as_deref().unwrap_or(domain);
        let greeting = ClientId::Domain(name.to_owned());
        let usual_port = match settings.security {
            MailSecurity::StartTls => 587,
            MailSecurity::Tls => 465,
            MailSecurity::None => 25,
        };
        let address = (settings.server.as_str(), settings.port.unwrap_or(usual_port));
        let tls = || settings.tls().map_err(|why| MailError::Unusable(why.to_string()));
        let outer_tls = match settings.security {
            MailSecurity::Tls => Some(tls()?),
            _ => None,
        };
        // lettre would try the server's addresses in turn, so that an unreachable one uses up the whole timeout.
        let stream = net::dial::connect(address).await;
        let stream = stream.map_err(|_| MailError::Unusable(UNREACHABLE.to_owned()))?;
        let stream: Box<dyn AsyncTokioStream> = match outer_tls {
            Some(tls) => Box::new(TlsStream::connect(stream, tls).await.map_err(|why| greeting_error(&why, name))?),
            None => Box::new(stream),
        };
        let connecting = AsyncSmtpConnection::connect_with_transport(stream, &greeting);
        let mut connection = connecting.await.map_err(|why| greeting_error(&why, name))?;
        if settings.security == MailSecurity::StartTls {
            let begun = connection.starttls(tls()?, &greeting).await;
            begun.map_err(|why| greeting_error(&why, name))?;
        }
        match credential {
            Some(Credential::Password { user, password }) => {
                with_password(&mut connection, user, password).await?;
            }
            Some(Credential::Token { user, token }) => with_token(&mut connection, user, token).await?,
            None => {}
        }
        Ok(Self(connection))
    }

    pub(super) async fn send(&mut self, message: &Message) -> Result<(), MailError> {
        let sent = self.0.send(message.envelope(), &message.formatted()).await;
        sent.map(drop).map_err(|why| match why.status() {
            Some(code) if !CLIENT_ERROR_CODES.contains(&code.to_string().as_str()) => {
                MailError::Refused(format_reply(&why, &[]))
            }
            Some(_) => MailError::Unusable(format!("the server is not accepting mail: {}", format_reply(&why, &[]))),
            None => MailError::Unusable(describe_connection_error(&why)),
        })
    }

    pub(super) async fn close(mut self) {
        let _ = self.0.quit().await;
    }
}

async fn with_password(connection: &mut AsyncSmtpConnection, user: &str, password: &str) -> Result<(), MailError> {
    let ways = [Mechanism::Plain, Mechanism::Login];
    if connection.server_info().get_auth_mechanism(&ways).is_none() {
        return Err(MailError::Unusable(format!(
            "the server does not support password authentication. {PASSWORD_ALTERNATIVES_HINT}"
        )));
    }
    let credentials = Credentials::new(user.to_owned(), password.to_owned());
    let secrets = [
        Zeroizing::new(password.to_owned()),
        Zeroizing::new(BASE64_STANDARD.encode(password)),
        Zeroizing::new(BASE64_STANDARD.encode(format!("\0{user}\0{password}"))),
    ];
    let signed_in = connection.auth(&ways, &credentials).await;
    signed_in.map(drop).map_err(|why| authentication_error(&why, &secrets, PASSWORD_ALTERNATIVES_HINT))
}

async fn with_token(connection: &mut AsyncSmtpConnection, user: &str, token: &str) -> Result<(), MailError> {
    if !connection.server_info().supports_auth_mechanism(Mechanism::Xoauth2) {
        let why = "the server does not support token authentication (XOAUTH2): use mail.microsoft and mail.google only \
             with Microsoft's and Google's servers";
        return Err(MailError::Unusable(why.into()));
    }
    let secrets = [
        Zeroizing::new(token.to_owned()),
        Zeroizing::new(BASE64_STANDARD.encode(format!("user={user}\x01auth=Bearer {token}\x01\x01"))),
    ];
    let refused = |why: Error| authentication_error(&why, &secrets, TOKEN_PERMISSION_HINT);
    let credentials = Credentials::new(user.to_owned(), token.to_owned());
    let command = Auth::new(Mechanism::Xoauth2, credentials, None).map_err(refused)?;
    let answer = connection.command(command).await.map_err(refused)?;
    if answer.has_code(334) {
        // Google first sends an error description, and rejects the attempt only after an empty response ("Error
        // response" in its XOAUTH2 documentation).
        connection.command("\r\n").await.map_err(refused)?;
    }
    Ok(())
}

/// Converts a failure before authentication into a `MailError`.
fn greeting_error(why: &Error, name: &str) -> MailError {
    MailError::Unusable(match why.status() {
        Some(_) => format!(
            "the server rejected the greeting from {name}: {}. Set mail.greeting to use a different name",
            format_reply(why, &[])
        ),
        None => describe_connection_error(why),
    })
}

/// Converts an authentication failure with any reply code into a `MailError`. `hint` suggests what else to try.
fn authentication_error(why: &Error, secrets: &[Zeroizing<String>], hint: &str) -> MailError {
    MailError::Unusable(match why.status() {
        Some(_) => format!("authentication failed: {}. {hint}", format_reply(why, secrets)),
        None => describe_connection_error(why),
    })
}

/// Describes a failure for which there is no SMTP reply.
fn describe_connection_error(why: &Error) -> String {
    if is_tls_error(why) {
        "the server's certificate is not trusted or does not match its host name: to trust a private CA, set ca_file"
            .to_owned()
    } else if why.is_client() {
        "the server does not support a feature that the configuration requires, such as STARTTLS".to_owned()
    } else {
        UNREACHABLE.to_owned()
    }
}

/// Returns `true` if the TLS handshake failed, which surfaces as an I/O error on the stream.
fn is_tls_error(why: &Error) -> bool {
    let mut cause = why.source();
    while let Some(error) = cause {
        let stream = error.downcast_ref::<io::Error>();
        if stream.is_some_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            return true;
        }
        cause = error.source();
    }
    why.is_tls()
}

/// Formats the code and text of an SMTP error reply as one terminal-safe line. Some servers echo what the client sent,
/// so words that match `secrets` are redacted.
fn format_reply(why: &Error, secrets: &[Zeroizing<String>]) -> String {
    let code = why.status().map(|code| code.to_string()).unwrap_or_default();
    let text = why.source().map(ToString::to_string).unwrap_or_default();
    let is_secret = |word: &str| {
        let word = word.trim_matches(|character: char| !character.is_alphanumeric() && !"+/=".contains(character));
        let has = |whole: &str, part: &str| part.len() >= MIN_SECRET_CHARS && whole.contains(part);
        let is_part = |secret: &Zeroizing<String>| word == secret.as_str() || has(secret, word) || has(word, secret);
        !word.is_empty() && secrets.iter().any(is_part)
    };
    let words = text.split_whitespace().map(|word| if is_secret(word) { "…" } else { word });
    let line = words.fold(code, |line, word| line + " " + word);
    let is_visible = |character: &char| character.escape_debug().count() == 1 || "'\"\\".contains(*character);
    let line: String = line.chars().filter(is_visible).take(MAX_REPLY_CHARS).collect();
    line.trim_end_matches('.').to_owned()
}
