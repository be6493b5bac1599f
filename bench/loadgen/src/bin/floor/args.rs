//! Command-line parsing for `floor`, the baseline benchmark server.

use bytes::Bytes;
use clap::builder::RangedU64ValueParser;
use std::fmt;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;

/// Minimum response size in bytes, slightly more than `{"text":""}`.
const LEAST_ANSWER: u64 = 16;
const MOST_ANSWER: u64 = 16 * 1024 * 1024;

/// A minimal server on the same stack as cgs, for use as a benchmark baseline
///
/// GET and POST on any path return a fixed JSON body. PUT on any path accepts a body of up to 1 MiB. The server
/// supports TLS 1.3 and 1.2, HTTP/1.1 and HTTP/2, and optional client certificates.
///
/// The server prints one line when it starts listening. On Ctrl-C or SIGTERM, it truncates FILE to the data written and
/// exits without deleting it. bench/loadgen/README.md shows how to create a certificate like a node's.
#[derive(Debug, clap::Parser)]
#[command(name = "floor", args_override_self = true)]
pub struct Args {
    /// The server certificate, followed by its chain if it has one
    #[arg(long, value_name = "PEM")]
    pub cert: PathBuf,
    /// The certificate's private key
    #[arg(long, value_name = "PEM")]
    pub key: PathBuf,
    /// The address to listen on; port 0 picks a port
    #[arg(long, default_value = "127.0.0.1:8443")]
    pub address: SocketAddr,
    /// Respond to a PUT only after its body is synced to FILE
    ///
    /// One thread appends all waiting bodies and calls fdatasync once. FILE must not exist, and grows in steps of
    /// 256 MiB. Without this option, a PUT succeeds as soon as it has been read.
    #[arg(long, value_name = "FILE")]
    pub durable: Option<PathBuf>,
    /// The number of threads that serve connections
    #[arg(long, default_value_t = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN))]
    pub threads: NonZeroUsize,
    /// The length of the JSON body, from 16 to 16777216
    #[arg(long, default_value = "1024")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::from(LEAST_ANSWER..=MOST_ANSWER))]
    pub body_bytes: usize,
}

impl Args {
    /// Builds the JSON response body, which is exactly `body_bytes` long.
    pub fn answer(&self) -> Bytes {
        let padding = self.body_bytes - r#"{"text":""}"#.len();
        serde_json::json!({"text": "x".repeat(padding)}).to_string().into()
    }
}

/// Shows the settings that affect benchmark results.
impl fmt::Display for Args {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "threads {} body {} ", self.threads, self.body_bytes)?;
        match &self.durable {
            Some(path) => write!(f, "durable {}", path.display()),
            None => write!(f, "not durable"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> Result<Args, String> {
        let parsed = clap::Parser::try_parse_from(format!("floor {words}").split_whitespace());
        // The usage after the first paragraph names options in every error.
        parsed.map_err(|error| error.to_string().split("\n\n").take(1).collect())
    }

    #[test]
    fn response_body_has_requested_length() {
        for length in [LEAST_ANSWER, 1024] {
            let args = parse(&format!("--cert c --key k --body-bytes {length}")).unwrap();
            assert_eq!(args.answer().len() as u64, length);
        }
    }

    #[test]
    fn argument_errors_identify_option() {
        for (words, part) in [
            ("--key k", "--cert"),
            ("--cert c", "--key"),
            ("--cert c --key k --threads 0", "--threads"),
            ("--cert c --key k --threads many", "--threads"),
            ("--cert c --key k --body-bytes 15", "--body-bytes"),
            ("--cert c --key k --address 8443", "--address"),
            ("--cert c --key k --durable", "--durable"),
            ("--cert c --key k --nope", "--nope"),
        ] {
            let message = parse(words).unwrap_err();
            assert!(message.contains(part), "{words}: {message}");
        }
    }
}
