//! Warnings about how an owner's services depend on the issuer URL.

use std::net::IpAddr;

use owner_services::{Endpoint, Kek, Store};

/// The limit on the URL in `CreateOpenIDConnectProvider`, whose reference also rules out a port.
const MAX_AWS_URL_CHARS: usize = 255;

const FIX: &str = "Publish the token signing keys at a public HTTPS address (--host-keys), and propose that address: \
                   cgs oidc issuer set URL --vote";

pub(super) fn about_issuer(issuer: &str, contract: &str, kek: Option<&Kek>, store: Option<&Store>) -> Vec<String> {
    let endpoint = Endpoint::new(issuer, None).ok();
    let is_private = endpoint.as_ref().and_then(|endpoint| endpoint.url().host_str()).is_none_or(is_private_host);
    let mut warnings = Vec::new();
    match store {
        Some(Store::S3(bucket)) if bucket.is_minio() => warnings.push(format!(
            "MinIO will need {issuer} whenever it starts. Without that URL, versions since April 2025 refuse all users \
             except root. Before the URL goes away, undo this setup: cgs data setup {} --remove",
            crypto::shell_word(contract)
        )),
        Some(Store::S3(bucket)) if bucket.uses_aws_sts() => {
            let problems = [
                (is_private, "is not a public address"),
                (endpoint.is_some_and(|endpoint| endpoint.url().port().is_some()), "has a port"),
                (issuer.len() > MAX_AWS_URL_CHARS, "is too long"),
            ];
            if let Some((_, problem)) = problems.iter().find(|(applies, _)| *applies) {
                warnings.push(format!("AWS cannot use the issuer URL {issuer}, which {problem}. {FIX}"));
            }
        }
        _ => {}
    }
    if is_private && (matches!(kek, Some(Kek::Azure(_))) || matches!(store, Some(Store::AzureBlob(_)))) {
        warnings
            .push(format!("Microsoft Entra cannot use the issuer URL {issuer}, which is not a public address. {FIX}"));
    }
    warnings
}

fn is_private_host(host: &str) -> bool {
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(address)) => address.is_loopback() || address.is_private() || address.is_link_local(),
        Ok(IpAddr::V6(address)) => {
            address.is_loopback() || address.is_unique_local() || address.is_unicast_link_local()
        }
        Err(_) => host.rsplit_once('.').is_none_or(|(_, domain)| ["localhost", "local", "internal"].contains(&domain)),
    }
}
