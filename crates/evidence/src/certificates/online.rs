//! Online services that provide certificate chains, and the retry logic for requests to them.

use std::time::Duration;

use attestation::snp::ChipKey;
use crypto::Certificate;
use serde::Deserialize;
use strict_input::json::from_unique_json;

use super::{ChainQuery, chain_url, chip_url, join_chain};
use crate::{EvidenceError, Result, http::Http};

/// Default number of retries for a server if there is another server to fall back on.
const RETRIES: u32 = 1;

/// Default number of retries for the last server. This takes about two and a half minutes if the server rate-limits
/// clients, as AMD's does.
const LAST_RETRIES: u32 = 6;

/// An online service that provides certificate chains. Its responses are verified against the report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Online {
    /// AMD's Key Distribution Service, given as a URL without a path. It serves certificates for all chips, but is
    /// strictly rate-limited.
    Amd(String),
    /// Azure's cache of AMD certificates, given as a URL without a path. It serves certificates for the chips in Azure.
    Azure(String),
    /// Azure's Trusted Hardware Identity Management (THIM) service, given as a URL without a path. It serves the
    /// requesting machine's certificates.
    Thim(String),
}

/// A certificate service and its retry limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// The service to query.
    pub online: Online,
    /// Maximum number of retries after no response or a temporary error status.
    pub retries: u32,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ThimResponse {
    vcek_cert: String,
    certificate_chain: String,
}

impl Online {
    /// The public URL of AMD's Key Distribution Service.
    pub const AMD: &str = "https://kdsintf.amd.com";
    /// The public URL of Azure's certificate cache.
    pub const AZURE: &str = "https://global.acccache.azure.net";
    /// The URL of Azure's THIM service from inside a VM. Pods on virtual nodes use a different URL.
    pub const THIM: &str = "http://169.254.169.254";

    /// Returns the services that a guest asks for its own certificates if none are configured. Azure's cache is not
    /// rate-limited, but knows only the chips in Azure.
    pub fn defaults(is_azure_container: bool) -> Vec<Self> {
        let azure = is_azure_container.then(|| Self::Azure(Self::AZURE.into()));
        azure.into_iter().chain([Self::Amd(Self::AMD.into())]).collect()
    }

    /// Returns the service for a type name from CCF's configuration (`AMD`, `Azure` or `THIM`), or `None` for any other
    /// name. `address` is `HOST:PORT` with an optional scheme, and defaults to the service's standard URL.
    pub fn of_type(name: &str, address: Option<&str>) -> Option<Self> {
        let (make, known): (fn(String) -> Self, _) = match name {
            "AMD" => (Self::Amd, Self::AMD),
            "Azure" => (Self::Azure, Self::AZURE),
            "THIM" => (Self::Thim, Self::THIM),
            _ => return None,
        };
        let scheme = known.split("//").next().unwrap_or_default();
        Some(make(match address {
            None => known.to_owned(),
            Some(address) if address.contains("://") => address.to_owned(),
            Some(address) => format!("{scheme}//{address}"),
        }))
    }
}

impl Server {
    /// Returns a server for each service, with the default retry limit for its position in the list.
    pub fn with_default_retries(services: Vec<Online>) -> Vec<Self> {
        let count = services.len();
        let server = |(at, online)| Self { online, retries: if at + 1 == count { LAST_RETRIES } else { RETRIES } };
        services.into_iter().enumerate().map(server).collect()
    }

    pub(super) fn url(&self) -> &str {
        let (Online::Amd(url) | Online::Azure(url) | Online::Thim(url)) = &self.online;
        url
    }

    pub(super) async fn chain(&self, asking: &ChainRequest<'_>) -> Result<String> {
        let base = self.url().trim_end_matches('/');
        let mut retrying =
            RetryingClient { http: asking.http, retries: self.retries, is_last: asking.is_last, refusals: 0 };
        match &self.online {
            Online::Amd(_) => fetch_from_amd(base, &mut retrying, asking).await,
            Online::Azure(_) => fetch_from_azure(base, &mut retrying, asking.wanted).await,
            Online::Thim(_) => fetch_from_thim(base, &mut retrying, asking.wanted).await,
        }
    }
}

/// The parameters for fetching one certificate chain from a server.
pub(super) struct ChainRequest<'a> {
    pub(super) http: &'a Http,
    pub(super) wanted: &'a ChainQuery,
    /// The certificate for the report's signing key, if known.
    pub(super) chip: Option<&'a Certificate>,
    /// A callback that builds the full chain from a chip's certificate and already known CA certificates, which saves a
    /// request. It returns `None` if the CA certificates are not known.
    pub(super) complete: &'a (dyn Fn(&Certificate) -> Option<String> + Sync),
    /// Whether this is the last server to try.
    pub(super) is_last: bool,
}

/// An HTTP client that retries failed requests after a delay. All of its requests share one retry budget.
struct RetryingClient<'a> {
    http: &'a Http,
    retries: u32,
    is_last: bool,
    /// Number of failed attempts so far, used for exponential backoff.
    refusals: u32,
}

impl RetryingClient<'_> {
    async fn get(&mut self, url: &str, headers: &[(&'static str, &'static str)]) -> Result<Vec<u8>> {
        loop {
            let why = match self.http.get(url, headers).await {
                Ok(answer) => return Ok(answer),
                Err(why) => why,
            };
            // Use exponential backoff only for the last server. For the others, it is quicker to move on to the next
            // server.
            let pause: Duration = match why.retry_delay(if self.is_last { self.refusals } else { 0 }) {
                Some(pause) if self.retries > 0 => pause,
                _ => return Err(why),
            };
            self.retries -= 1;
            self.refusals += 1;
            tracing::warn!(
                %why,
                retries = self.retries,
                "the processor certificates are not available yet; retrying in {pause:?}"
            );
            tokio::time::sleep(pause).await;
        }
    }
}

async fn fetch_from_amd(base: &str, retrying: &mut RetryingClient<'_>, asking: &ChainRequest<'_>) -> Result<String> {
    let wanted = asking.wanted;
    let chip = match (wanted.key, asking.chip) {
        (ChipKey::Vlek, Some(chip)) => chip.clone(),
        (ChipKey::Vlek, None) => {
            return Err(EvidenceError::Unnamed(
                "the report is signed by a VLEK, whose certificate is only available from the host",
            ));
        }
        (ChipKey::Vcek, _) => {
            let url = chip_url(base, wanted.family, &wanted.chip_id, wanted.tcb);
            let der = retrying.get(&url, &[]).await?;
            Certificate::from_der(&der).map_err(|why| EvidenceError::malformed(url, why))?
        }
    };
    if let Some(chain) = (asking.complete)(&chip) {
        return Ok(chain);
    }
    let authorities = retrying.get(&chain_url(base, wanted.family, wanted.key), &[]).await?;
    Ok(join_chain(&chip, &authorities))
}

/// Fetches a chain from Azure's certificate cache, which responds with the chain as PEM.
async fn fetch_from_azure(base: &str, retrying: &mut RetryingClient<'_>, wanted: &ChainQuery) -> Result<String> {
    let (chip, tcb) = wanted.azure_parameters();
    let url = format!("{base}/SevSnpVM/certificates/{chip}/{tcb}?api-version=2020-10-15-preview");
    let chain = retrying.get(&url, &[]).await?;
    String::from_utf8(chain).map_err(|why| EvidenceError::malformed(url, why))
}

async fn fetch_from_thim(base: &str, retrying: &mut RetryingClient<'_>, wanted: &ChainQuery) -> Result<String> {
    let (chip, tcb) = wanted.azure_parameters();
    let url = format!("{base}/metadata/THIM/amd/certification?platformId={chip}&tcbVersion={tcb}");
    let answer = retrying.get(&url, &[("metadata", "true")]).await?;
    parse_thim_chain(&url, &answer)
}

/// Extracts the chain from a response in the format of Azure's THIM service. `place` identifies the response's origin
/// in error messages.
pub(super) fn parse_thim_chain(place: &str, answer: &[u8]) -> Result<String> {
    let thim = from_unique_json(answer).and_then(ThimResponse::deserialize);
    let thim = thim.map_err(|why| EvidenceError::malformed(place, why))?;
    Ok(format!("{}\n{}", thim.vcek_cert, thim.certificate_chain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_types_match_ccf_configuration() {
        for (name, address, expected) in [
            ("AMD", None, Some(Online::Amd("https://kdsintf.amd.com".into()))),
            ("Azure", None, Some(Online::Azure("https://global.acccache.azure.net".into()))),
            ("THIM", None, Some(Online::Thim("http://169.254.169.254".into()))),
            ("AMD", Some("cache:8443"), Some(Online::Amd("https://cache:8443".into()))),
            ("THIM", Some("10.0.0.1"), Some(Online::Thim("http://10.0.0.1".into()))),
            ("Azure", Some("http://127.0.0.1:9"), Some(Online::Azure("http://127.0.0.1:9".into()))),
            ("azure", None, None),
        ] {
            assert_eq!(Online::of_type(name, address), expected);
        }
    }
}
