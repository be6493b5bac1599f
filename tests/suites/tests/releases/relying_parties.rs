//! Two independent OIDC relying parties. Each discovers the issuer, fetches its keys and verifies tokens.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use suites::{Result, python, repository, run};

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Accepted {
        subject: String,
        key: String,
    },
    /// The token was rejected, with the given reason.
    Refused(String),
}

/// Verifies a token with the Python packages `authlib` and `PyJWT`, and returns the verdict on which both agree.
/// Neither package caches anything between calls.
pub(crate) fn verify_token(issuer: &str, certificate: &Path, audience: &str, token: &str) -> Result<Verdict> {
    let mut command = Command::new(python());
    command.arg(repository().join("tests/interop/relying_party.py"));
    command.args(["--issuer", issuer, "--audience", audience, "--ca"]).arg(certificate).arg(token);
    let said = run(&mut command)?.expect_success("relying_party.py")?;
    println!("{}", said.trim());
    let said: Value = serde_json::from_str(&said)?;
    let one = verdict(&said["authlib"])?;
    let other = verdict(&said["pyjwt"])?;
    let both_refuse = matches!((&one, &other), (Verdict::Refused(_), Verdict::Refused(_)));
    if both_refuse || one == other { Ok(one) } else { Err(format!("the relying parties differ: {said}").into()) }
}

fn verdict(said: &Value) -> Result<Verdict> {
    let text = |name: &str| said[name].as_str().map(str::to_owned);
    match (text("sub"), text("kid"), text("refused")) {
        (Some(subject), Some(key), None) => Ok(Verdict::Accepted { subject, key }),
        (None, None, Some(why)) => Ok(Verdict::Refused(why)),
        _ => Err(format!("relying_party.py says {said}").into()),
    }
}
