//! Serves the web UI for a `cgs login` profile without the rest of `cgs`. Usage: `serve PROFILES NAME PORT`.

use std::path::PathBuf;

use agent::{Agent, Settings};
use client::Profiles;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut words = std::env::args().skip(1);
    let (Some(profiles), Some(name), Some(port)) = (words.next(), words.next(), words.next()) else {
        return Err("usage: serve PROFILES NAME PORT".into());
    };
    let profiles = Profiles::in_directory(PathBuf::from(profiles));
    let directory = profiles.directory().join(&name).join("agent");
    let agent = Agent::open(Settings::new(directory).for_profile(profiles, name)).await?;
    let listener = tokio::net::TcpListener::bind(format!("127.0.0.1:{port}")).await?;
    println!("http://{}/ui", listener.local_addr()?);
    agent::serve_with_pages(listener, agent.clone(), web_ui::pages(agent)?, std::future::pending()).await?;
    Ok(())
}
