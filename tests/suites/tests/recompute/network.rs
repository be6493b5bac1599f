//! Runs both audits over the lifecycle of a multi-node service. Nodes join, are rejected, fail and return.
//! Certificates, secrets and keys are renewed, and finally the service is recovered.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use suites::{API_VERSION, Api, Consortium, Group, Idp, KeyFolder, Node, Settings, TokenKey, action, scratch};

use crate::recompute::{Result, audit_node, groups, leases};

/// A timeout longer than both the interval between certificate expiry checks and any key refresh.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[tokio::test]
async fn both_audits_accept_node_joins_failures_and_recovery() -> Result<()> {
    let directory = scratch("recompute-network")?;
    let keys = KeyFolder::with_share_holders(&directory.join("keys"), 3)?;
    let refreshing = Settings { jwt_key_refresh_interval: Some("1s".into()), ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("first"), keys.path(), refreshing)?;
    node.start().await?;
    Consortium::from_keys(&keys)?.activate_and_open(&node).await?;
    let mut group = Group::from_node(&directory.join("nodes"), &keys, node).await?;

    refresh_token_keys(&group).await?;
    group.reject_rejoining_node().await?;
    group.join().await?;
    group.join().await?;
    group.wait_until_voting().await?;
    renew_certificates(&group).await?;
    rekey(&group).await?;
    leases::start_run(&group).await?;
    groups::start_run(&group).await?;
    fail_over_primary(&mut group).await?;
    leases::continue_and_cancel_run(&group).await?;
    groups::continue_and_answer_run(&group).await?;
    group.join_with_target_down().await?;
    retire_last_node(&mut group).await?;
    start_all_again(&mut group).await?;
    write(&group, "after-the-restart").await?;
    stop_all(&mut group).await?;
    let last = node_with_full_ledger(&group)?;
    audit_node(last)?;

    let earlier = last.identity()?;
    let ledger = last.ledger();
    let mut recovered = Node::for_recovery(&directory.join("recovered"), &ledger, &earlier, Settings::on_free_port()?)?;
    recovered.start().await?;
    group.consortium.recover(&recovered, &keys, &earlier).await?;
    let mut group = Group::from_node(&directory.join("later"), &keys, recovered).await?;
    group.join().await?;
    group.join().await?;
    group.wait_until_voting().await?;
    rekey(&group).await?;
    start_all_again(&mut group).await?;
    write(&group, "after-the-recovery").await?;
    stop_all(&mut group).await?;
    audit_node(node_with_full_ledger(&group)?)
}

fn anonymous_api(group: &Group) -> Result<Api> {
    group.nodes.first().ok_or("no node runs")?.1.api(None)
}

async fn write(group: &Group, id: &str) -> Result<()> {
    let (_, node) = group.nodes.first().ok_or("no node runs")?;
    let api = node.api(Some(group.consortium.first()))?;
    api.put(&format!("/app/contracts/{id}"), &json!({"data": id})).await?.expect_status(200)?;
    Ok(())
}

/// Polls `path` until the JSON response satisfies `is_reached`.
async fn wait_for(api: &Api, path: &str, is_reached: impl Fn(&Value) -> bool) -> Result<()> {
    let started = Instant::now();
    loop {
        let answer = api.get(path).await?.expect_status(200)?.json()?;
        if is_reached(&answer) {
            return Ok(());
        }
        if started.elapsed() > WAIT_TIMEOUT {
            return Err(format!("{path} is still {answer} after {WAIT_TIMEOUT:?}").into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Trusts a token issuer and waits for the service to fetch its keys, then rotates the keys and waits again.
async fn refresh_token_keys(group: &Group) -> Result<()> {
    let issuer = Idp::start().await?;
    let api = anonymous_api(group)?;
    issuer.publish("first", &TokenKey::ec()?);
    let bundle = json!({"name": "idp", "cert_bundle": issuer.authority});
    let trusted =
        json!({"issuer": issuer.issuer, "auto_refresh": true, "ca_cert_bundle_name": "idp", "any_audience": true});
    let actions = [action("set_ca_cert_bundle", &bundle), action("set_jwt_issuer", &trusted)];
    group.consortium.pass(&api, &actions).await?;
    let path = format!("/gov/service/jwk?{API_VERSION}");
    wait_for(&api, &path, |shown| shown["keys"].get("first").is_some()).await?;
    issuer.publish("second", &TokenKey::ec()?);
    wait_for(&api, &path, |shown| shown["keys"].get("second").is_some()).await
}

/// Has the members renew all certificates. The new node certificates expire soon, so the primary then renews them again
/// automatically.
async fn renew_certificates(group: &Group) -> Result<()> {
    let api = anonymous_api(group)?;
    let from = |days: i64| {
        let day = time::OffsetDateTime::now_utc() - time::Duration::days(days);
        format!("{:04}-{:02}-{:02} 00:00:00", day.year(), u8::from(day.month()), day.day())
    };
    let service = json!({"valid_from": from(1), "validity_period_days": 200});
    let nodes = json!({"valid_from": from(100), "validity_period_days": 110});
    group.consortium.pass(&api, &[action("set_service_certificate_validity", &service)]).await?;
    group.consortium.pass(&api, &[action("set_all_nodes_certificate_validity", &nodes)]).await?;
    let path = format!("/gov/service/nodes?{API_VERSION}");
    // The primary may renew the certificates before the first request, so compare with the voted expiry date.
    let voted_expiry = (time::OffsetDateTime::now_utc() + time::Duration::days(10)).unix_timestamp();
    let is_renewed = |node: &Value| {
        crypto::Certificate::from_pem(node["certificate"].as_str().unwrap_or_default())
            .is_ok_and(|certificate| certificate.not_after() > voted_expiry)
    };
    wait_for(&api, &path, |shown| {
        let nodes = shown["value"].as_array().into_iter().flatten();
        nodes.filter(|node| is_renewed(node)).count() == group.nodes.len()
    })
    .await
}

async fn rekey(group: &Group) -> Result<()> {
    group.consortium.pass(&anonymous_api(group)?, &[action("trigger_ledger_rekey", &Value::Null)]).await.map(drop)
}

/// Kills the primary, lets another node take over, and restarts the former primary at a different address.
async fn fail_over_primary(group: &mut Group) -> Result<()> {
    let primary = group.primary().await?;
    let (id, mut lost) = group.nodes.remove(primary);
    lost.kill()?;
    write(group, "without-the-primary").await?;
    let moved = Settings { port: Settings::on_free_port()?.port, ..lost.settings().clone() };
    let mut lost = group.prepare(lost.directory(), moved)?;
    lost.start().await?;
    group.nodes.insert(0, (id, lost));
    group.wait_until_voting().await
}

/// Kills the last node permanently and votes to remove it, then waits until its retirement is committed.
async fn retire_last_node(group: &mut Group) -> Result<()> {
    let lost = group.kill(group.nodes.len() - 1)?;
    group.remove_node(&lost).await?;
    let api = anonymous_api(group)?;
    wait_for(&api, &format!("/gov/service/nodes/{lost}?{API_VERSION}"), |node| node["retiredCommitted"] == true)
        .await?;
    group.wait_until_voting().await
}

async fn stop_all(group: &mut Group) -> Result<()> {
    for (_, node) in &mut group.nodes {
        node.stop().await?;
    }
    Ok(())
}

async fn start_all_again(group: &mut Group) -> Result<()> {
    stop_all(group).await?;
    group.nodes.iter_mut().try_for_each(|(_, node)| node.spawn())?;
    for (_, node) in &mut group.nodes {
        node.wait_until_responding().await?;
    }
    group.wait_until_voting().await
}

/// Returns a node whose ledger starts at the first transaction. The other nodes' ledgers start at the snapshot from
/// which they joined.
fn node_with_full_ledger(group: &Group) -> Result<&Node> {
    for (_, node) in &group.nodes {
        let mut files = std::fs::read_dir(node.ledger())?.flatten().map(|file| file.file_name());
        if files.any(|name| name == "ledger_1" || name.to_string_lossy().starts_with("ledger_1-")) {
            return Ok(node);
        }
    }
    Err("no node has the whole ledger".into())
}
