//! Runs the baseline server, against which the node's performance is compared, as a child process.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use suites::{ChildGuard, Result, run};

/// A running baseline server that appends durable writes to a file. The process is killed on drop.
pub struct BaselineServer {
    _process: ChildGuard,
    pub url: String,
    /// The TLS certificate that clients must trust.
    pub certificate: PathBuf,
}

impl BaselineServer {
    /// Starts a baseline server whose response bodies are `answer` bytes long, so that they are the same size as the
    /// responses of the cgs node being benchmarked.
    pub fn start(directory: &Path, answer: usize) -> Result<Self> {
        std::fs::create_dir_all(directory)?;
        make_certificate(directory)?;
        let mut child = Command::new(crate::tool("floor")?)
            .current_dir(directory)
            .args(["--cert", "cert.pem", "--key", "key.pem", "--address", "127.0.0.1:0"])
            .args(["--durable", "floor.log", "--body-bytes", &answer.to_string()])
            .stdout(Stdio::piped())
            .spawn()?;
        let mut line = String::new();
        let output = child.stdout.take().ok_or("cannot read the baseline server's output")?;
        BufReader::new(output).read_line(&mut line)?;
        let url = line.split(' ').nth(1).ok_or("the baseline server did not print its address")?.to_owned();
        Ok(Self { _process: ChildGuard(child), url, certificate: directory.join("cert.pem") })
    }
}

fn make_certificate(directory: &Path) -> Result<()> {
    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-384 -nodes -days 2 -subj /CN=floor \
        -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE -keyout key.pem -out cert.pem";
    run(Command::new("openssl").current_dir(directory).args(arguments.split(' ')))?.expect_success("openssl req")?;
    Ok(())
}
