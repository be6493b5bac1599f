//! A mock SMTP server for tests. It stores the mail that it receives, and rejects whatever real servers may reject
//! according to RFC 5321, RFC 4954 and the Microsoft 365 and Google documentation.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader};

/// Maximum length of a command, including its line ending (RFC 5321 section 4.5.3.1.4).
const MAX_COMMAND_BYTES: usize = 512;

/// Maximum length of an `AUTH` command (RFC 4954 section 4).
const MAX_AUTH_BYTES: usize = 12_288;

/// Maximum length of a message line, including its line ending (RFC 5321 section 4.5.3.1.6).
const MAX_TEXT_LINE_BYTES: usize = 1000;

/// Microsoft 365's reply to password authentication (Exchange team, "Exchange Online to retire Basic auth for Client
/// Submission").
const NO_PASSWORDS: &str = "550 5.7.30 Basic authentication is not supported for Client Submission.";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mail {
    /// The envelope recipient.
    pub to: String,
    /// The raw message, including headers.
    pub text: String,
}

/// Handle to a mock SMTP server. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub struct MailServer(Arc<Mutex<MailServerState>>);

/// The configuration of a [`MailServer`], and the mail that it has received.
#[derive(Debug, Default)]
pub struct MailServerState {
    pub mails: Vec<Mail>,
    /// Recipient addresses that the server rejects as unknown.
    pub gone: BTreeSet<String>,
    /// The accepted user and password, in `AUTH PLAIN` encoding (RFC 4616). If neither this nor `token` is set, no
    /// authentication is required.
    pub login: Option<String>,
    /// The accepted user and access token, in `AUTH XOAUTH2` encoding. If set, passwords are rejected.
    pub token: Option<String>,
}

impl MailServer {
    pub fn state(&self) -> MutexGuard<'_, MailServerState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs an SMTP session until the client disconnects. If `has_tls` is set, STARTTLS is offered, and the stream is
    /// returned when the client requests it.
    pub async fn run_session<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        has_tls: bool,
        is_new: bool,
    ) -> io::Result<Option<S>> {
        let mut stream = BufReader::new(stream);
        if is_new {
            stream.write_all(b"220 mail.example ESMTP\r\n").await?;
        }
        let mut may_send = {
            let state = self.state();
            state.login.is_none() && state.token.is_none()
        };
        let mut has_sender = false;
        let mut to = None;
        loop {
            let mut line = String::new();
            if stream.read_line(&mut line).await? == 0 {
                return Ok(None);
            }
            let length = line.len();
            let line = line.trim_end();
            let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
            let longest = if verb == "AUTH" { MAX_AUTH_BYTES } else { MAX_COMMAND_BYTES };
            let answer = match verb {
                _ if length > longest => "500 5.5.2 line too long",
                // Google's relay closes the connection on a generic greeting name ("SMTP relay service error messages":
                // 421 4.7.0 (EHLO)).
                "EHLO" if is_generic_name(rest) => {
                    let answer = "421 4.7.0 Try again later, closing connection. (EHLO)\r\n";
                    stream.write_all(answer.as_bytes()).await?;
                    return Ok(None);
                }
                "EHLO" if has_tls => "250-mail.example\r\n250 STARTTLS",
                "EHLO" => "250-mail.example\r\n250 AUTH PLAIN XOAUTH2",
                "STARTTLS" if has_tls => {
                    stream.write_all(b"220 begin\r\n").await?;
                    return Ok(Some(stream.into_inner()));
                }
                "AUTH" => match rest.strip_prefix("XOAUTH2 ") {
                    Some(sent) => {
                        may_send = self.state().token.as_deref() == Some(sent);
                        if !may_send {
                            // Google first sends an error description, and rejects the attempt after an empty response
                            // ("SASL XOAUTH2 Mechanism").
                            stream.write_all(b"334 eyJzdGF0dXMiOiI0MDAifQ==\r\n").await?;
                            stream.read_line(&mut String::new()).await?;
                        }
                        if may_send { "235 2.7.0 Accepted" } else { "535 5.7.8 Username and Password not accepted" }
                    }
                    None if self.state().token.is_some() => NO_PASSWORDS,
                    None => {
                        may_send = self.state().login.as_deref() == rest.strip_prefix("PLAIN ");
                        // Echo the command, including its credentials, as some real servers do.
                        let repeated = format!("535 5.7.8 wrong: {rest}\r\n");
                        if !may_send {
                            stream.write_all(repeated.as_bytes()).await?;
                            continue;
                        }
                        "235 welcome"
                    }
                },
                "MAIL" if !may_send => "530 5.7.0 sign in",
                "MAIL" => {
                    has_sender = true;
                    "250 ok"
                }
                "RCPT" if !has_sender => "503 5.5.1 MAIL first",
                "RCPT" => {
                    let address = rest.trim_start_matches("TO:<").trim_end_matches('>').to_owned();
                    let is_gone = self.state().gone.contains(&address);
                    to = (!is_gone).then_some(address);
                    if is_gone { "550 5.1.1 unknown" } else { "250 known" }
                }
                "DATA" => match to.take() {
                    None => "503 5.5.1 RCPT first",
                    Some(to) => {
                        stream.write_all(b"354 go on\r\n").await?;
                        let text = read_text(&mut stream).await?;
                        if text.split_inclusive("\r\n").any(|line| line.len() > MAX_TEXT_LINE_BYTES) {
                            "500 5.5.2 line too long"
                        } else {
                            self.state().mails.push(Mail { to, text });
                            "250 accepted"
                        }
                    }
                },
                "QUIT" => {
                    stream.write_all(b"221 bye\r\n").await?;
                    return Ok(None);
                }
                _ => "250 ok",
            };
            stream.write_all(format!("{answer}\r\n").as_bytes()).await?;
        }
    }
}

/// Returns `true` for a generic greeting name that many clients share, such as `localhost`.
fn is_generic_name(name: &str) -> bool {
    ["localhost", "127.0.0.1", "::1"].iter().any(|general| name.contains(general)) || !name.contains('.')
}

/// Reads message data up to the terminating line, which contains only a dot.
async fn read_text<S: AsyncRead + Unpin>(stream: &mut BufReader<S>) -> io::Result<String> {
    let mut text = String::new();
    loop {
        let begin = text.len();
        if stream.read_line(&mut text).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if text.get(begin..) == Some(".\r\n") {
            text.truncate(begin);
            return Ok(text);
        }
    }
}
