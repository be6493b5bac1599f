//! Obtains Intel TDX quotes from the guest kernel, and the collateral needed to verify them.

use std::{fmt, path::PathBuf, pin::Pin};

use attestation::{
    ParsedEvidence, Tdx, report_data_of,
    tdx::{Collateral, Processor},
};
use percent_encoding::percent_decode_str;
use serde_json::json;

use crate::{
    EvidenceError, Obtaining, Result, Source,
    documents::DocumentCache,
    http::{Http, REQUEST_TIMEOUT},
    tsm,
};

/// The kernel's name for the TDX report provider.
const PROVIDER: &str = "tdx_guest";

/// URL of the revocation list for Intel's root CA. Intel hosts it separately from its Provisioning Certification
/// Service.
const ROOT_CRL_URL: &str = "https://certificates.trustedservices.intel.com/IntelSGXRootCA.der";

/// A client for Intel's *Provisioning Certification Service*, or for a caching service (PCCS) such as cloud providers
/// run.
#[derive(Debug)]
pub struct IntelService {
    http: Http,
    url: String,
    collateral: DocumentCache<Processor, Collateral>,
}

impl IntelService {
    /// The URL of Intel's public service.
    pub const DEFAULT_URL: &str = "https://api.trustedservices.intel.com";

    /// Creates a client for the service at `url`. The URL can have no path, or the `/sgx/certification/v4/` path used
    /// in Intel's configuration files.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn at(url: &str) -> Result<Self> {
        let url = url.trim_end_matches('/');
        let url = url.strip_suffix("/sgx/certification/v4").unwrap_or(url);
        // The server does not need to be authenticated, because Intel signs the collateral and requests contain no
        // secrets.
        Ok(Self {
            http: Http::trusting_anybody(REQUEST_TIMEOUT)?.with_retries(),
            url: url.to_owned(),
            collateral: DocumentCache::default(),
        })
    }

    /// Creates a client for the URL in the `PCCS_URL` environment variable, defaulting to Intel's public service.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::at`].
    pub fn of_environment() -> Result<Self> {
        let url = std::env::var("PCCS_URL").ok().filter(|url| !url.is_empty());
        Self::at(url.as_deref().unwrap_or(Self::DEFAULT_URL))
    }

    /// Returns the collateral for a quote. It is cached for later quotes from the same CPU model.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Malformed`] if the quote does not identify a CPU, and propagates errors from the
    /// service.
    pub async fn collateral(&self, quote: &[u8]) -> Result<Collateral> {
        let processor = Processor::of_quote(quote).map_err(|why| EvidenceError::malformed("the TDX quote", why))?;
        self.collateral.get(&processor, self.request(&processor)).await
    }

    async fn request(&self, processor: &Processor) -> Result<Collateral> {
        let model = hex::encode(processor.model);
        let authority = processor.authority;
        let (info, info_chain) = self
            .get(
                &format!("/tdx/certification/v4/tcb?fmspc={model}"),
                &["tcb-info-issuer-chain", "sgx-tcb-info-issuer-chain"],
            )
            .await?;
        let (identity, identity_chain) =
            self.get("/tdx/certification/v4/qe/identity", &["sgx-enclave-identity-issuer-chain"]).await?;
        let (list, list_chain) = self
            .get(&format!("/sgx/certification/v4/pckcrl?ca={authority}&encoding=der"), &["sgx-pck-crl-issuer-chain"])
            .await?;
        let root_list = if self.url == Self::DEFAULT_URL {
            ROOT_CRL_URL.to_owned()
        } else {
            format!("{}/sgx/certification/v4/rootcacrl", self.url)
        };
        let root_list = self.http.get(&root_list, &[]).await?;
        let text = |response: &[u8]| String::from_utf8_lossy(response).into_owned();
        let collateral = json!({
            "tcb_info": text(&info),
            "tcb_info_issuer_chain": info_chain,
            "qe_identity": text(&identity),
            "qe_identity_issuer_chain": identity_chain,
            "pck_crl": hex::encode(list),
            "pck_crl_issuer_chain": list_chain,
            "root_ca_crl": hex::encode(root_list),
        });
        Collateral::from_json(collateral).map_err(|why| EvidenceError::malformed(&self.url, why))
    }

    /// Fetches a collateral document and its signer's certificate chain, which the service sends in a response header.
    async fn get(&self, path: &str, headers: &[&str]) -> Result<(Vec<u8>, String)> {
        let url = format!("{}{path}", self.url);
        let (body, chain) = self.http.get_with_header(&url, headers).await?;
        let chain = chain
            .ok_or_else(|| EvidenceError::malformed(&url, format!("the {} header is missing", headers.join(" or "))))?;
        let chain = percent_decode_str(&chain).decode_utf8_lossy().into_owned();
        Ok((body, chain))
    }
}

/// A source of Intel TDX quotes.
pub trait Quotes: fmt::Debug + Send + Sync {
    /// Returns a quote that contains `report_data`.
    ///
    /// # Errors
    /// Returns [`EvidenceError::File`] or [`EvidenceError::Kernel`] if this machine cannot produce quotes.
    fn quote(&self, report_data: [u8; 64]) -> Pin<Box<dyn Future<Output = Result<Vec<u8>>> + Send + '_>>;
}

/// An evidence source that obtains quotes from a TDX guest's kernel (configfs-tsm) and collateral from an
/// [`IntelService`].
///
/// **This source requires TDX hardware and has not been tested on it.**
#[derive(Debug)]
pub struct TdxKernel {
    directory: PathBuf,
    service: IntelService,
}

impl TdxKernel {
    /// Creates a source that uses the configfs-tsm `directory`, usually
    /// [`KernelReports::DEFAULT_DIRECTORY`](crate::KernelReports).
    pub fn new(directory: impl Into<PathBuf>, service: IntelService) -> Self {
        Self { directory: directory.into(), service }
    }

    /// Returns whether the TDX guest device exists on this machine.
    pub fn is_here() -> bool {
        std::path::Path::new("/dev/tdx_guest").exists()
    }

    async fn obtain(&self, report_data: [u8; 64]) -> Result<Box<dyn ParsedEvidence>> {
        let quote = self.quote(report_data).await?;
        let collateral = self.service.collateral(&quote).await?;
        Ok(Box::new(Tdx::new(quote, collateral)))
    }
}

impl Quotes for TdxKernel {
    fn quote(&self, report_data: [u8; 64]) -> Pin<Box<dyn Future<Output = Result<Vec<u8>>> + Send + '_>> {
        Box::pin(tsm::report(&self.directory, PROVIDER, report_data))
    }
}

impl Source for TdxKernel {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        Box::pin(self.obtain(report_data_of(public_key_pem, nonce)))
    }
}
