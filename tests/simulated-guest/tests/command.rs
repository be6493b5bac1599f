//! The behaviour of `simulated-guest -- COMMAND` on which scripts rely.

use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Output};

fn run(options: &str, script: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulated-guest"));
    command.args(["--chip", concat!(env!("CARGO_TARGET_TMPDIR"), "/simulated-chip")]);
    command.args(options.split(' ')).args(["--", "sh", "-c", script]);
    command.output().unwrap()
}

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn command_takes_over_the_process_and_sees_its_platform() {
    let list = r#"ls -d /dev/sev-guest /sys/kernel/config/tsm/report; ls "$UVM_SECURITY_CONTEXT_DIR"; exit 7"#;
    let context = "host-amd-cert-base64\nreference-info-base64\nsecurity-policy-base64\n";
    for (options, expected) in [
        ("--profile kvm", "/dev/sev-guest\n/sys/kernel/config/tsm/report\n"),
        ("--profile azure-container", &format!("/dev/sev-guest\n{context}")),
        ("--profile azure-vm", ""),
        ("--profile kvm --without-driver", ""),
    ] {
        let output = run(options, list);
        let found = (output.status.code(), &*String::from_utf8_lossy(&output.stdout));
        assert_eq!(found, (Some(7), expected), "{options}: {output:?}");
    }
    assert_eq!(run("--profile kvm", "kill -KILL $$").status.signal(), Some(9));
}
