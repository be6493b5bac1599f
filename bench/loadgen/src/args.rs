//! Command-line parsing for the load generator.

use clap::builder::NonEmptyStringValueParser;
use std::num::NonZeroUsize;
use std::time::{Duration, SystemTime};

use crate::BoxError;

/// A closed-loop HTTPS load generator
///
/// In the path, the headers and the body, {n} is a counter and {r} is the run ID.
#[derive(clap::Parser)]
#[command(args_override_self = true)]
pub struct Args {
    /// The URL to request, such as `https://host:port/path`
    #[arg(long = "url", value_name = "URL", value_parser = parse_url)]
    pub target: Target,
    /// The request method
    #[arg(long, default_value = "GET")]
    pub method: hyper::Method,
    /// The request body
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    body: Option<String>,
    /// Read the request body from a file
    #[arg(long, value_name = "FILE", overrides_with = "body")]
    #[arg(value_parser = |file: &str| std::fs::read_to_string(file))]
    body_file: Option<String>,
    /// An extra header; can be repeated
    #[arg(long = "header", value_name = "NAME: VALUE", value_parser = parse_header)]
    pub headers: Vec<(String, String)>,
    /// The client certificate
    #[arg(long, value_name = "PEM", requires = "key")]
    pub cert: Option<String>,
    /// The client certificate's private key
    #[arg(long, value_name = "PEM", requires = "cert")]
    pub key: Option<String>,
    /// The certificate authorities to trust
    #[arg(long, value_name = "PEM")]
    pub ca: Option<String>,
    /// Do not verify the server certificate
    #[arg(long)]
    pub insecure: bool,
    /// The number of connections, each with one request in flight
    #[arg(long, default_value = "1")]
    pub connections: NonZeroUsize,
    /// The measuring time
    #[arg(long, default_value = "10", value_parser = parse_seconds)]
    pub seconds: Duration,
    /// The seconds before measuring starts
    #[arg(long, default_value = "1", value_parser = parse_seconds)]
    pub warmup: Duration,
    /// Stop after this many requests, including those of the warm-up; 0 means no limit
    #[arg(long, default_value = "0")]
    pub requests: u64,
    /// The first value of {n}
    #[arg(long, default_value = "0")]
    pub first: u64,
    /// The value of {r}; by default, the milliseconds since the epoch
    #[arg(long, default_value_t = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis().to_string())]
    run_id: String,
    /// The number of worker threads
    #[arg(long, default_value = "1")]
    pub threads: NonZeroUsize,
    /// Open a new connection for every request
    #[arg(long)]
    pub no_keepalive: bool,
    /// After each 2xx response, poll this path until the transaction {tx} is committed
    #[arg(long)]
    pub commit_path: Option<String>,
    /// The response header that holds {tx}
    #[arg(long, default_value = "x-ms-ccf-transaction-id")]
    pub commit_header: String,
    /// The text in the polled body that means committed
    #[arg(long, default_value = "Committed", value_parser = NonEmptyStringValueParser::new())]
    pub commit_marker: String,
    /// The pause between polls
    #[arg(long, default_value = "1")]
    pub commit_poll_ms: u64,
    /// Print one JSON object instead of text
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone)]
pub struct Target {
    pub url: String,
    pub tls: bool,
    pub host: String,
    pub port: u16,
    pub authority: String,
    pub path: String,
}

impl Args {
    /// Returns the template of the request body.
    pub fn body(&self) -> &str {
        self.body.as_deref().or(self.body_file.as_deref()).unwrap_or_default()
    }

    /// Expands a request template, replacing `{n}` with the request counter and `{r}` with the run ID.
    pub fn fill(&self, template: &str, n: u64) -> String {
        if !template.contains('{') {
            return template.to_owned();
        }
        template.replace("{n}", &n.to_string()).replace("{r}", &self.run_id)
    }
}

fn parse_header(text: &str) -> Result<(String, String), BoxError> {
    let (name, value) = text.split_once(':').ok_or("expected NAME: VALUE")?;
    Ok((name.trim().to_owned(), value.trim().to_owned()))
}

fn parse_seconds(text: &str) -> Result<Duration, BoxError> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}

fn parse_url(url: &str) -> Result<Target, BoxError> {
    let (tls, default_port, rest) = match url.split_once("://") {
        Some(("https", rest)) => (true, 443, rest),
        Some(("http", rest)) => (false, 80, rest),
        _ => return Err("expected an http or https URL".into()),
    };
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse()?),
        _ => (authority, default_port),
    };
    if host.is_empty() {
        return Err("the URL has no host".into());
    }
    let path = format!("/{}", path.strip_prefix('/').unwrap_or(path));
    Ok(Target {
        url: url.into(),
        tls,
        host: host.trim_matches(['[', ']']).into(),
        port,
        authority: authority.into(),
        path,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &[&str]) -> Result<Args, clap::Error> {
        clap::Parser::try_parse_from(["loadgen"].iter().chain(words))
    }

    #[test]
    fn url_is_split_into_host_port_and_path() {
        let t = parse_url("https://127.0.0.1:8080/app/x?y=1").unwrap();
        assert!(t.tls);
        assert_eq!((t.host.as_str(), t.port), ("127.0.0.1", 8080));
        assert_eq!(t.authority, "127.0.0.1:8080");
        assert_eq!(t.path, "/app/x?y=1");
        let t = parse_url("http://[::1]").unwrap();
        assert_eq!((t.host.as_str(), t.port, t.path.as_str()), ("::1", 80, "/"));
        assert!(parse_url("ftp://x").is_err());
        assert!(parse_url("https://:1/").is_err());
    }

    #[test]
    fn placeholders_are_substituted() {
        let a = parse(&["--url", "https://h/c-{r}-{n}", "--run-id", "q"]).unwrap();
        assert_eq!(a.fill(&a.target.path, 7), "/c-q-7");
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        assert!(parse(&[]).is_err());
        assert!(parse(&["--url", "https://h", "--cert", "x"]).is_err());
        assert!(parse(&["--url", "https://h", "--connections", "0"]).is_err());
        assert!(parse(&["--url", "https://h", "--nope"]).is_err());
        assert!(parse(&["--url", "https://h", "--seconds", "-1"]).is_err());
    }
}
