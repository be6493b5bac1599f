//! Tests how the agent monitors its service: sending notifications and detecting a rollback.

use serde_json::{Value, json};
use suites::{Result, action, copy_directory};
use test_support::smtp::MailServer;

use super::{AgentFixture, body_text, error_code, propose, wait_until};
use crate::sidecar::near::MockJsonServer;

/// Starts a mail server without TLS, and returns its port.
async fn serve_mail(server: MailServer) -> Result<u16> {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            // Ignore errors from clients that disconnect early.
            let _ = server.run_session(stream, false, true).await;
        }
    });
    Ok(port)
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_items_are_notified_once() -> Result<()> {
    let stage = AgentFixture::start("agent-watch").await?;
    let webhook = MockJsonServer::responding_with(&json!({})).await?;
    let url = format!("http://127.0.0.1:{}/inbox", webhook.port);
    let post = MailServer::default();
    post.state().gone.insert("lou@ada.example".into());
    let port = serve_mail(post.clone()).await?;
    let reminders = json!({"answer_within_days": 7, "mail": {
        "server": "127.0.0.1", "security": "none", "port": port, "from": "cgs@ada.example",
        "to": ["lou@ada.example", "lea@ada.example"],
    }});
    let settings = stage.directory.join("reminders.json");
    std::fs::write(&settings, reminders.to_string())?;
    let settings = settings.display().to_string();
    let arguments = ["--webhook", &url, "--reminders", &settings, "--watch-interval", "1"];
    let agent = stage.member_agent(&arguments)?;
    let actions = [action("enable_signing", &json!({"kid": "k"}))];
    let proposed = stage.consortium.propose(&stage.node.api(None)?, 1, &actions).await?.json()?;
    let told = stage.directory.join("agent/profiles/.agent/reminders.json");
    let is_told = || Ok(std::fs::read_to_string(&told).is_ok_and(|told| told.contains("lea@ada.example")));
    wait_until("a mail", is_told).await?;
    let message = &webhook.received_bodies()[0];
    assert_eq!(
        (&message["memberId"], &message["service"]),
        (&json!(stage.consortium.first().id), &json!(stage.node.url()))
    );
    let item = &message["items"][0];
    assert_eq!(item["id"], proposed["proposalId"], "{message:#}");
    assert!(item["command"].as_str().is_some_and(|text| text.starts_with("cgs proposal show ")));
    let days = |from: &Value, to: &Value| Some(to.as_i64()? / 86_400 - from.as_i64()? / 86_400);
    assert_eq!(days(&item["since"], &item["answerBy"]), Some(8), "{message:#}");
    let text = message["text"].as_str().unwrap_or_default();
    assert!(text.starts_with("1 new item awaits") && text.contains("; respond by "), "{text}");
    // A failed delivery to a former colleague must not block the email to the other recipients.
    let mails = post.state().mails.clone();
    let [mail] = mails.as_slice() else {
        return Err(format!("not one mail: {mails:?}").into());
    };
    assert_eq!(mail.to, "lea@ada.example");
    assert!(mail.text.contains("Subject: 1 new item awaits your decision by "), "{}", mail.text);
    let page = body_text(&agent.ask("GET", "/ui", None)?.expect_status(200)?);
    assert!(page.contains("respond by <time"), "{page}");

    // When another member writes a contract draft, the agent's notification lists it as news rather than as a pending
    // action, because there is nothing to sign yet.
    let [first, second] = [&stage.consortium.members[0], &stage.consortium.members[1]];
    let draft = json!({"data": "1. Purpose", "terms": {"parties": [first.id, second.id]}});
    let author = stage.node.api(Some(second))?;
    author.put("/app/contracts/study", &draft).await?.expect_status(200)?;
    wait_until("news", || Ok(webhook.received_bodies().len() == 2)).await?;
    let news = &webhook.received_bodies()[1];
    assert_eq!((&news["items"], &news["news"][0]["contract"]), (&json!([]), &json!("study")), "{news:#}");

    // The agent records a notification only after the webhook has accepted it, and would repeat it if killed before.
    let history = stage.directory.join("agent/profiles/.agent/news.json");
    wait_until("the record", || Ok(std::fs::read_to_string(&history)?.contains("study"))).await?;
    drop(agent);
    let agent = stage.agent(&arguments, &[])?;
    let metrics = || Ok::<_, suites::Failure>(body_text(&agent.ask("GET", "/metrics", None)?));
    // Wait until the restarted agent has retried the nonexistent email address and failed. By then, it would also have
    // sent any duplicate notification to the other recipients.
    wait_until("a check", || Ok(metrics()?.contains("cgs_agent_mails_total{outcome=\"failed\"} 1"))).await?;
    // The agent held back the email about the other member's draft because of its minimum interval between emails. The
    // restart resets that interval, so the email is sent now.
    wait_until("a second mail", || Ok(post.state().mails.len() == 2)).await?;
    assert_eq!((webhook.received_bodies().len(), post.state().mails.len()), (2, 2));
    assert!(metrics()?.contains("cgs_agent_service_up 1"), "{}", metrics()?);
    assert!(metrics()?.contains("cgs_agent_inbox_items 1"), "{}", metrics()?);
    assert!(!metrics()?.contains(stage.consortium.first().id.as_str()));
    Ok(())
}

#[tokio::test]
async fn rolled_back_service_is_reported_and_not_used() -> Result<()> {
    let mut stage = AgentFixture::start("agent-rollback").await?;
    let saved = stage.directory.join("saved");
    stage.node.stop().await?;
    copy_directory(stage.node.directory(), &saved)?;
    stage.node.start().await?;
    let agent = stage.member_agent(&["--watch-interval", "1"])?;
    propose(&agent)?.expect_status(200)?;
    let warning =
        || Ok::<_, suites::Failure>(agent.ask("GET", "/ready", None)?.expect_status(200)?.json()?["warning"].clone());
    wait_until("a check", || Ok(body_text(&agent.ask("GET", "/metrics", None)?).contains("cgs_agent_service_up 1")))
        .await?;
    assert_eq!(warning()?, Value::Null);

    stage.node.stop().await?;
    std::fs::remove_dir_all(stage.node.directory())?;
    copy_directory(&saved, stage.node.directory())?;
    stage.node.start().await?;
    assert_eq!(error_code(propose(&agent)?, 502)?, "ServiceRolledBack");
    wait_until("a warning", || Ok(warning()?.as_str().is_some_and(|text| text.contains("rolled back")))).await?;
    Ok(())
}
