//! A clean room that asks again for many secrets uses up no further key releases, and both audits agree.

use serde_json::json;
use suites::{Result, audit_report, recompute};

use super::owner::text;
use super::service::{APPROVED, CONTRACT, Service};

/// Enough secrets that two almost certainly select the same slot, and too few to fill a group.
const REPEATED: u64 = 50;
/// More secrets than there are slots, so that the audit has to replay evictions.
const ALL: u64 = 260;

#[tokio::test]
async fn d200_each_of_many_repeated_releases_is_counted_once() -> Result<()> {
    let service = Service::start("owners-repeats").await?;
    let api = service.api()?;
    for number in 0..ALL {
        let path = format!("/app/contracts/{CONTRACT}/secrets/key{number}");
        api.put(&path, &json!({"value": "secret"})).await?.expect_status(200)?;
    }
    let room = service.start_room("room", APPROVED, &[])?;
    for number in (0..REPEATED).chain(0..ALL) {
        room.post(&format!("/secrets/{}_key{number}", service.member_id("ada")))?.json(200)?;
    }
    assert_eq!(service.charged().await?, ALL);

    let copy = service.directory.join("ledger-copy");
    service.cgs("cedar", &["service", "backup", text(&copy)])?;
    let said = audit_report(&copy, &service.node.service_certificate(), &[])?.expect_success("cgs audit report")?;
    assert!(said.contains("no inconsistencies found"), "{said}");
    recompute(&copy, &[])?.expect_success("recompute.mjs").map(drop)
}
