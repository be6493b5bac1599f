//! A simulated SEV-SNP CPU that signs attestation reports for any key. Recorded evidence is bound to a single key, so a
//! node could not use it to start twice.

mod guest;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use attestation::report_data_of;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use simulated_guest::{Chip, Claims};

use crate::Result;
pub use guest::guest_evidence;

/// Upper bound on the size of a node's request in bytes, with some headroom.
const MAX_REQUEST_SIZE: usize = 64 << 10;

/// A simulated SEV-SNP CPU behind an attestation agent on 127.0.0.1 (`attestation.snp_agent_url`). The agent runs until
/// the test process exits. Test builds accept its reports because they enable the `simulated-processor` feature of the
/// `attestation` crate.
pub struct Processor {
    url: String,
}

impl Processor {
    /// Starts an attestation agent for a guest with the default claims.
    ///
    /// # Errors
    /// If there is no free port, or a certificate cannot be issued.
    pub fn start() -> Result<Self> {
        Self::from_claims(Claims::default())
    }

    /// Starts an attestation agent for a guest with the given launch measurement and host data.
    ///
    /// # Errors
    /// See [`Self::start`].
    pub fn for_guest(measurement: [u8; 48], host_data: [u8; 32]) -> Result<Self> {
        Self::from_claims(Claims { measurement, host_data, ..Claims::default() })
    }

    fn from_claims(claims: Claims) -> Result<Self> {
        let chip = Arc::new(Chip::new()?);
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("http://{}", listener.local_addr()?);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let chip = chip.clone();
                std::thread::spawn(move || {
                    if let Err(why) = serve(&chip, &claims, &stream) {
                        eprintln!("the attestation agent could not answer: {why}");
                    }
                });
            }
        });
        Ok(Self { url })
    }

    /// Returns the `attestation` section of a node configuration that uses this agent.
    #[must_use]
    pub fn settings(&self) -> Value {
        json!({"snp_agent_url": self.url})
    }

    /// Returns the `cgs login` arguments that require the measurement and host data of the default guest (see
    /// [`Self::start`]).
    #[must_use]
    pub fn login_arguments() -> [String; 4] {
        let Claims { measurement, host_data, .. } = Claims::default();
        let measurement = hex::encode(measurement);
        let host_data = hex::encode(host_data);
        ["--expect-measurement".to_owned(), measurement, "--expect-host-data".to_owned(), host_data]
    }
}

fn serve(chip: &Chip, claims: &Claims, mut stream: &TcpStream) -> Result<()> {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    let mut length = 0;
    while reader.read_line(&mut line)? > 2 {
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
        line.clear();
    }
    if length > MAX_REQUEST_SIZE {
        return Err(format!("a request of {length} bytes").into());
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    let request: Value = serde_json::from_slice(&body)?;
    let key = STANDARD.decode(request["runtime_data"].as_str().ok_or("a request without runtime_data")?)?;
    let report = chip.report(claims, &report_data_of(&key, None))?;
    let answer =
        json!({"evidence": STANDARD.encode(report), "endorsements": STANDARD.encode(chip.chain())}).to_string();
    let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", answer.len());
    Ok(stream.write_all((head + &answer).as_bytes())?)
}

#[cfg(test)]
mod tests {
    use attestation::{Caci, Proven, Trail, Verifier};

    use super::*;
    use crate::repository;

    fn verify(report: Vec<u8>, chain: String) -> Proven {
        let evidence = Caci { report, chain, uvm_endorsements: None, endorsed_tcb: None };
        Verifier::new(0).verify(&evidence, &mut Trail::new()).unwrap()
    }

    #[test]
    fn reports_bind_the_key() {
        let chip = Chip::new().unwrap();
        let proven = verify(chip.report(&Claims::default(), &report_data_of(b"a key", None)).unwrap(), chip.chain());
        assert_eq!(proven.bound.check_key(b"a key"), Ok(()));
        assert_eq!(proven.snp.unwrap().report.host_data(), Claims::default().host_data);
    }

    /// `cargo xtask dist` fails if the release binary accepts the recorded report from the simulated CPU. That check is
    /// only meaningful if test builds do accept the same report.
    #[test]
    fn test_builds_accept_the_recorded_report() {
        let sample = repository().join("tests/data/attestation/simulated");
        let report = std::fs::read(sample.join("report.bin")).unwrap();
        verify(report, std::fs::read_to_string(sample.join("chain.pem")).unwrap());
    }
}
