//! Tests how clean rooms react when the host rolls back the service or makes it unresponsive (D31).

use std::{
    io::Write,
    net::TcpStream,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use suites::{Node, Result, World, copy_directory, evidence};

use super::{CONTRACT, place::Sidecar};

/// A clean room starts with an empty disk, so its pinned receipt is its only record of the service's previous state.
#[tokio::test]
async fn d31_sidecar_with_pin_rejects_rolled_back_service() -> Result<()> {
    let mut world = World::start("sidecar-pin").await?;
    world.node.stop().await?;
    let yesterday = world.node.directory().with_file_name("yesterday");
    copy_directory(world.node.directory(), &yesterday)?;
    world.node.start().await?;

    let sidecar = Sidecar::start(&world.node, "first", &CONTRACT)?;
    assert_eq!(sidecar.send("PUT", "/events", &json!("ran"))?.status, 200);
    let (code, pin) = sidecar.stop()?;
    assert_eq!((code, pin.lines().count()), (0, 1), "{pin}");
    let file = world.node.directory().with_file_name("pin.json");
    std::fs::write(&file, &pin)?;
    let file = file.display().to_string();
    let pinned = [&CONTRACT[..], &["--pin", &file]].concat();
    let second = Sidecar::start(&world.node, "second", &pinned)?;
    assert_eq!(second.stop()?.0, 0);

    world.node.stop().await?;
    let keys = world.node.directory().with_file_name("keys");
    let mut rewound = Node::prepare(&yesterday, &keys, world.node.settings().clone())?;
    rewound.start().await?;
    let report = evidence().join("attestation.json").display().to_string();
    let third = Sidecar::spawn(&rewound, "third", &[&pinned[..], &["--attestation-report", &report]].concat())?;
    let third = third.listening()?;
    let refused = third.post("/consentcheck/execution")?.json(502)?;
    assert_eq!(refused["error"]["code"], "ServiceRolledBack", "{refused}");
    assert_eq!(third.curl(&["/ready"])?.json(503)?["error"]["code"], "NotReady");
    let (code, last) = third.stop()?;
    assert_eq!(code, 11, "the exit status says so too");
    assert_eq!(last, pin, "the pin that still counts is handed on");
    Ok(())
}

/// The host restores a disk that is newer than the sidecar's pinned receipt, so the receipt cannot reveal the rollback.
/// The sidecar detects it from the last response that it received, whether the restored service continues in a view
/// that the sidecar has seen or in a new one.
#[tokio::test]
async fn d31_running_sidecar_detects_rollback_newer_than_its_pin() -> Result<()> {
    for starts in [1, 2] {
        let mut world = World::start("sidecar-lost").await?;
        let sidecar = Sidecar::start(&world.node, "sidecar", &CONTRACT)?;
        world.node.stop().await?;
        let yesterday = world.node.directory().with_file_name("yesterday");
        copy_directory(world.node.directory(), &yesterday)?;
        world.node.start().await?;
        assert_eq!(sidecar.post("/members")?.status, 200, "to start it again does no harm");
        for number in 0..5 {
            assert_eq!(sidecar.send("PUT", "/events", &json!(number))?.status, 200);
        }
        world.node.stop().await?;

        let keys = world.node.directory().with_file_name("keys");
        let mut rewound = Node::prepare(&yesterday, &keys, world.node.settings().clone())?;
        for _ in 0..starts {
            rewound.stop().await?;
            rewound.start().await?;
        }
        for path in ["/consentcheck/execution", "/members"] {
            let refused = sidecar.post(path)?.json(502)?;
            assert_eq!(refused["error"]["code"], "ServiceRolledBack", "{starts} {path}: {refused}");
        }
        let (code, pin) = sidecar.stop()?;
        assert_eq!((code, pin.lines().count()), (11, 1), "{pin}");
    }
    Ok(())
}

/// The operator can make the service unresponsive. The sidecar must still export its pinned receipt for the next clean
/// room.
#[tokio::test]
async fn d31_sidecar_exports_pin_when_service_is_unresponsive() -> Result<()> {
    let world = World::start("sidecar-silent").await?;
    let (code, pin) = Sidecar::start(&world.node, "first", &CONTRACT)?.stop()?;
    assert_eq!(code, 0);
    let pinned = [&CONTRACT[..], &["--pin-json", pin.trim()]].concat();
    let sidecar = Sidecar::start(&world.node, "second", &pinned)?;
    let hurried = Sidecar::start(&world.node, "third", &pinned)?;
    let node = world.node.pid().and_then(|pid| Pid::from_raw(pid.cast_signed())).ok_or("the node runs")?;
    kill_process(node, Signal::STOP)?;
    let asked = Instant::now();
    assert_eq!(sidecar.curl(&["/ready"])?.json(503)?["error"]["code"], "NotReady");
    let (code, handed_on) = sidecar.stop()?;
    assert!(asked.elapsed() < Duration::from_secs(20), "{:?}", asked.elapsed());
    assert_eq!((code, handed_on.lines().count()), (3, 1), "{handed_on}");
    let log = std::fs::read_to_string(world.node.directory().join("second.log"))?;
    assert!(log.contains("could not be pinned within 4s"), "{log}");

    // A second stop signal makes the sidecar exit without waiting for clients or the service.
    let mut program = TcpStream::connect(("127.0.0.1", hurried.port()))?;
    program.write_all(b"POST /members HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n")?;
    let asked = Instant::now();
    for _ in 0..2 {
        std::thread::sleep(Duration::from_millis(200));
        hurried.ask_to_stop()?;
    }
    std::thread::sleep(Duration::from_millis(200));
    let (code, handed_on) = hurried.stop()?;
    assert!(asked.elapsed() < Duration::from_secs(20), "{:?}", asked.elapsed());
    assert_eq!((code, handed_on.lines().count()), (130, 1), "{handed_on}");
    Ok(())
}
