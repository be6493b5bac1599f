//! Reading data in place from its owner's storage.

use std::fs;
use std::time::Duration;

use serde_json::json;
use suites::Result;

use super::owner::{Owner, ROW_BYTES, text};
use super::proxy::{Request, Treatment};
use super::scene::{Scene, claims_of, get};
use super::service::{APPROVED, CONTRACT, measurement};

/// The time for which the slow vault holds back its first response.
const VAULT_DELAY: Duration = Duration::from_secs(2);

/// The response to a request whose session has expired ("Error responses" in the Amazon S3 API Reference). MinIO's
/// sessions last at least 15 minutes, so the proxy sends it.
const EXPIRED_TOKEN: &str =
    "<Error><Code>ExpiredToken</Code><Message>The provided token has expired.</Message></Error>";

/// Holds back the first request to Ada's storage while it looks at the ledger, and then delays her vault.
pub async fn record_precedes_first_contact_and_slow_vault_loses_nothing(scene: &Scene) -> Result<()> {
    let Scene { service, ada, .. } = scene;
    let proxies = [&ada.vault_proxy, &ada.store_proxy];
    let [vault_before, store_before] = proxies.map(|proxy| {
        proxy.set_paused(true);
        proxy.count()
    });
    assert!(service.releases().await?.is_empty());
    let observe = async {
        ada.store_proxy.wait_for(store_before, |_| true).await?;
        let releases = service.releases().await?;
        assert_eq!(ada.vault_proxy.count(), vault_before);
        ada.store_proxy.set_paused(false);
        ada.vault_proxy.wait_for(vault_before, |_| true).await?;
        tokio::time::sleep(VAULT_DELAY).await;
        ada.vault_proxy.set_paused(false);
        Ok(releases)
    };
    let (data, releases) = tokio::try_join!(scene.read("ada/patients"), observe)?;
    assert!(data == ada.data);

    let subject = format!("urn:cgs:owner:{}:{CONTRACT}", service.member_id("ada"));
    let [record] = &releases[..] else {
        return Err(format!("expected one record before the first contact: {releases:?}").into());
    };
    assert_eq!(record["item"], format!("{}_patients", service.member_id("ada")));
    assert_eq!(record["access"], "wrapped-key kek data");
    assert_eq!(record["subject"], subject);
    assert!(record["audience"].is_null() && !record.to_string().contains("127.0.0.1"), "{record}");

    for (proxy, audience) in proxies.into_iter().zip([&ada.vault_proxy.url, "sts.amazonaws.com"]) {
        let tokens: Vec<String> = proxy.requests().iter().filter_map(|request| request.id_token()).collect();
        assert_eq!(tokens.len(), 1, "sign-ins for {audience}");
        let claims = claims_of(&tokens[0])?;
        let expected = json!({
            "iss": service.issuer(), "sub": subject, "aud": audience, "cgs_contract": CONTRACT,
            "cgs_platform": "snp-caci", "cgs_measurement": measurement(APPROVED),
            "cgs_transaction": record["transactionId"],
        });
        for (name, value) in expected.as_object().into_iter().flatten() {
            assert_eq!(&claims[name], value, "{name}");
        }
        // The token is valid for five minutes, and backdated by one.
        assert_eq!(claims["exp"].as_u64(), claims["iat"].as_u64().map(|time| time + 360));
    }
    assert_eq!((service.releases().await?.len(), service.charged().await?), (1, 1));
    Ok(())
}

pub async fn ranges_are_read_in_place_with_one_release(scene: &Scene) -> Result<()> {
    let Scene { service, birch, room, .. } = scene;
    let (releases, requests) = (service.releases().await?.len(), birch.store_proxy.count());
    let last = birch.data.len() - ROW_BYTES;
    for start in [last, 0, last / 2] {
        let range = format!("{start}-{}", start + ROW_BYTES - 1);
        let row = get(room, "birch/patients?open=rows", Some(&range)).await?;
        assert_eq!(row, (206, birch.data[start..start + ROW_BYTES].to_owned()));
    }
    assert_eq!(service.releases().await?.len(), releases + 1);
    let requests = birch.store_proxy.requests().split_off(requests);
    assert_eq!(requests.iter().filter_map(|request| request.id_token()).count(), 1);
    let downloads = requests.iter().filter(|request| request.method == "GET");
    assert!(downloads.clone().all(|request| request.status == Some(206)));
    // The sidecar reads the header from a download of the whole file, which it then abandons.
    let mut lengths: Vec<usize> = downloads.map(Request::range_length).collect();
    lengths.sort_unstable();
    lengths.pop();
    assert!(lengths.len() >= 3, "{lengths:?}");
    assert!(lengths.iter().sum::<usize>() < birch.data.len() / 2, "{lengths:?}");
    assert!(scene.read("birch/patients").await? == birch.data);
    Ok(())
}

pub async fn store_cannot_exchange_or_roll_back_a_file(scene: &Scene) -> Result<()> {
    let Scene { service, birch, .. } = scene;
    birch.publish(service, "claims", "old claims\n")?;
    let old = birch.home.join("old.age");
    fs::copy(birch.home.join("claims.csv.age"), &old)?;
    birch.upload("claims", "new claims\n", "data.key")?;
    assert_eq!(scene.read("birch/claims").await?, "new claims\n");

    birch.grant(service, "claims", &birch.vault_proxy, &["--replace"])?;
    for (substitute, explanation) in [(text(&old), "or later"), (&Owner::object("patients"), "\"patients.csv\"")] {
        birch.minio.mc(&["cp", "--quiet", substitute, &Owner::object("claims")])?;
        let refusal = scene.refusal("birch/claims").await?;
        assert!(refusal.code == "DataExchanged" && refusal.message.contains(explanation), "{refusal:?}");
    }
    Ok(())
}

/// Interrupts a download halfway, and refuses its session from then on.
pub async fn session_that_expires_during_a_read_is_renewed_without_a_charge(scene: &Scene) -> Result<()> {
    let Scene { service, ada, .. } = scene;
    let data = ada.data.repeat(4);
    ada.publish(service, "visits", &data)?;
    let (releases, charged) = (service.releases().await?.len(), service.charged().await?);
    let requests = ada.store_proxy.count();
    let half = data.len() / 2;
    let mut expired = None;
    ada.store_proxy.set_rule(move |request| {
        let session = request.header("x-amz-security-token").map(str::to_owned);
        match &expired {
            None if request.range_length() > half => {
                expired = Some(session);
                Treatment::CutAfter(half)
            }
            Some(expired) if *expired == session => Treatment::Respond(400, EXPIRED_TOKEN),
            _ => Treatment::Forward,
        }
    });
    assert!(scene.read("ada/visits").await? == data);
    ada.store_proxy.set_rule(|_| Treatment::Forward);

    let requests = ada.store_proxy.requests().split_off(requests);
    assert!(requests.iter().any(|request| request.status == Some(400)));
    let tokens: Vec<String> = requests.iter().filter_map(|request| request.id_token()).collect();
    let records = service.releases().await?.split_off(releases);
    let described: Vec<_> = records.iter().map(|record| [&record["kind"], &record["access"]]).collect();
    assert_eq!(described, [["secret", "wrapped-key kek data"], ["owner-token", "data"]]);
    assert_eq!(tokens.len(), 2);
    assert_eq!(claims_of(&tokens[1])?["cgs_transaction"], records[1]["transactionId"]);
    assert_eq!(service.charged().await?, charged + 1);
    Ok(())
}
