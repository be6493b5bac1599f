//! The advice for connections that fail because of a server's TLS settings or this machine's proxy.

use std::process::{Command, Stdio};

use suites::{Result, reserve_port, run, run_accepting};

use super::service::Service;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_and_proxy_failures_are_explained() -> Result<()> {
    let service = Service::start("owners-connections").await?;
    let home = service.home("ada");
    suites::age_files::write_key(home.join("data.key"));
    let grant = |server: &str| {
        let line = format!("data grant trial rows --any --vault https://{server} --vault-ca tls.crt --transit-key kek");
        let mut command = service.command("ada");
        command.args(line.split(' ')).env("VAULT_TOKEN", "synthetic");
        command
    };
    let openssl = |line: String| {
        let mut command = Command::new("openssl");
        command.args(line.split_whitespace()).current_dir(&home).stdout(Stdio::null()).stderr(Stdio::null());
        command
    };
    for (is_ca, options, advice) in [("TRUE", "", "CA:FALSE"), ("FALSE", "-Verify 1", "requires a client certificate")]
    {
        let request = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=vault -keyout tls.key -out tls.crt \
             -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:{is_ca}"
        );
        run(&mut openssl(request))?.expect_success("openssl req")?;
        let address = format!("127.0.0.1:{}", reserve_port()?);
        let mut server =
            openssl(format!("s_server -www -accept {address} -cert tls.crt -key tls.key {options}")).spawn()?;
        let refused = run_accepting(&mut grant(&address));
        server.kill()?;
        server.wait()?;
        let said = refused?.stderr;
        assert!(said.contains(advice), "{said}");
    }

    let proxy = format!("127.0.0.1:{}", reserve_port()?);
    let mut command = grant("vault.example");
    command.env("HTTPS_PROXY", format!("http://ada:hunter2@{proxy}")).env("NO_PROXY", "127.0.0.1");
    let said = run_accepting(&mut command)?.stderr;
    assert!(said.contains(&proxy) && said.contains("NO_PROXY") && !said.contains("hunter2"), "{said}");
    Ok(())
}
