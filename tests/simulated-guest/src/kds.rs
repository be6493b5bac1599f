//! A mock of AMD's Key Distribution Service (AMD 57230, section 4), for hosts that supply no certificate chain.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use attestation::snp::ChipKey;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use crate::Result;
use crate::chip::Chip;
use crate::chip_directory::ChipDirectory;

const MAX_REQUEST_SIZE: u64 = 16 << 10;
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);

/// How clients connect to the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Http,
    /// HTTPS with a self-signed certificate. cgs accepts it, because it verifies the certificates that it downloads.
    Https,
}

/// A server on 127.0.0.1 that certifies one chip, for any firmware version. It stops when dropped.
pub struct KeyDistributionService {
    address: SocketAddr,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    chip: ChipDirectory,
    tls: Option<Arc<ServerConfig>>,
    requests: AtomicUsize,
    is_stopped: AtomicBool,
}

impl KeyDistributionService {
    /// Starts the server. Port 0 selects a free port.
    ///
    /// # Errors
    /// If the port is not available.
    pub fn start(chip: ChipDirectory, port: u16, transport: Transport) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let listener = listener.map_err(|why| format!("cannot listen on 127.0.0.1:{port}: {why}"))?;
        let address = listener.local_addr()?;
        let shared = Arc::new(Shared {
            chip,
            tls: (transport == Transport::Https).then(tls_config).transpose()?,
            requests: AtomicUsize::new(0),
            is_stopped: AtomicBool::new(false),
        });
        let server = shared.clone();
        let thread = std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if server.is_stopped.load(Ordering::SeqCst) {
                    return;
                }
                let server = server.clone();
                std::thread::spawn(move || {
                    if let Err(why) = server.accept(stream) {
                        eprintln!("simulated-guest: the key distribution service could not respond: {why}");
                    }
                });
            }
        });
        Ok(Self { address, shared, thread: Some(thread) })
    }

    #[must_use]
    pub fn url(&self) -> String {
        let scheme = if self.shared.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", self.address)
    }

    /// Returns the number of requests received so far.
    #[must_use]
    pub fn requests(&self) -> usize {
        self.shared.requests.load(Ordering::SeqCst)
    }
}

impl Drop for KeyDistributionService {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::SeqCst);
        // A connection wakes the listening thread, which then closes the port.
        if let (Ok(_), Some(thread)) = (TcpStream::connect(self.address), self.thread.take()) {
            let _ = thread.join();
        }
    }
}

impl Shared {
    fn accept(&self, stream: TcpStream) -> Result {
        stream.set_read_timeout(Some(CLIENT_TIMEOUT))?;
        match &self.tls {
            Some(config) => self.respond(StreamOwned::new(ServerConnection::new(config.clone())?, stream)),
            None => self.respond(stream),
        }
    }

    fn respond(&self, mut stream: impl Read + Write) -> Result {
        let lines = BufReader::new((&mut stream).take(MAX_REQUEST_SIZE)).lines();
        let head = lines.take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
        let head = head.collect::<std::io::Result<Vec<_>>>()?;
        let Some(target) = head.first().and_then(|line| line.split(' ').nth(1)) else {
            return Ok(());
        };
        self.requests.fetch_add(1, Ordering::SeqCst);
        let (status, body) = match self.resource(target)? {
            Some(body) => ("200 OK", body),
            None => ("404 Not Found", Vec::new()),
        };
        let length = body.len();
        let head = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n");
        stream.write_all(&[head.as_bytes(), &body].concat())?;
        Ok(stream.flush()?)
    }

    fn resource(&self, target: &str) -> Result<Option<Vec<u8>>> {
        let authorities = |kind| -> Result<_> {
            let chip = self.chip.chip(Chip::DEFAULT_TCB, kind)?;
            let [_, intermediate, root] = chip.certificates();
            Ok(Some((intermediate.to_pem() + &root.to_pem()).into_bytes()))
        };
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let family = format!("/v1/{}/", self.chip.family()?);
        match (path.split_once(&family), requested_tcb(query)) {
            (Some(("/vcek", "cert_chain")), _) => authorities(ChipKey::Vcek),
            (Some(("/vlek", "cert_chain")), _) => authorities(ChipKey::Vlek),
            (Some(("/vcek", id)), Some(tcb)) => {
                let chip = self.chip.chip(tcb, ChipKey::Vcek)?;
                let is_known = id.eq_ignore_ascii_case(&hex::encode(chip.id()));
                Ok(is_known.then(|| chip.certificates()[0].der().to_vec()))
            }
            _ => Ok(None),
        }
    }
}

/// Parses the firmware versions in a query such as `blSPL=04&teeSPL=00&snpSPL=24&ucodeSPL=219`.
fn requested_tcb(query: &str) -> Option<[u8; 8]> {
    let mut tcb = [0; 8];
    for parameter in query.split_terminator('&') {
        let (name, value) = parameter.split_once('=')?;
        let index = match name {
            "blSPL" => 0,
            "teeSPL" => 1,
            "snpSPL" => 6,
            "ucodeSPL" => 7,
            _ => return None,
        };
        tcb[index] = value.parse().ok()?;
    }
    Some(tcb)
}

fn tls_config() -> Result<Arc<ServerConfig>> {
    let identity = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key.into())?;
    Ok(Arc::new(config))
}
