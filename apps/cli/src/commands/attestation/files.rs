//! Reads attestation policies, and evidence in any supported format with its certificate chain or collateral.

use std::path::{Path, PathBuf};

use ::attestation::{EvidenceKind, ParsedEvidence, Rejection, policy::delegated, tdx::Collateral};
use evidence::{IntelService, extended_report};
use protocol::JsonFields as _;
use serde_json::{Map, Value};
use tasks::{
    error::{Result, bail, usage},
    files,
};

/// Files beside evidence that comes alone.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct SupportingFiles {
    /// The certificates for a raw report, in PEM or DER: an AMD VCEK or VLEK, with or without its chain, or a GPU's
    /// certificates
    #[arg(long, value_name = "FILE")]
    chain: Option<PathBuf>,
    /// Supporting data for raw evidence: Intel collateral (a file, or the URL of Intel's service or a PCCS cache), a
    /// verifier's JWK set, or NVIDIA reference values (concatenated XML documents)
    #[arg(long, value_name = "FILE|URL")]
    collateral: Option<PathBuf>,
}

impl SupportingFiles {
    pub(crate) fn is_given(&self) -> bool {
        self.chain.is_some() || self.collateral.is_some()
    }
}

pub(crate) type EvidenceParseResult = Result<Box<dyn ParsedEvidence>, Rejection>;

/// Reads evidence in any supported format. Malformed evidence is reported in the verdict rather than as an error.
pub(crate) fn read(file: &Path, beside: &SupportingFiles) -> Result<EvidenceParseResult> {
    let bytes = files::bytes(file)?;
    let shown = file.display();
    let needed = EvidenceKind::needed_beside(&bytes);
    if let Some(chain) = beside.chain.as_ref().filter(|_| needed.is_none()) {
        let chain = files::plain(files::bytes(chain)?);
        let report = EvidenceKind::parse_report(&bytes, &chain);
        return match &beside.collateral {
            Some(source) => with_references(report, source),
            None => Ok(report),
        };
    }
    if let Some((report, chain)) = extended_report(&bytes) {
        return Ok(EvidenceKind::parse_report(report, chain.as_bytes()));
    }
    if EvidenceKind::is_report(&bytes) {
        bail!("{shown} is a raw report without certificates. Pass its certificates with --chain");
    }
    let document = match &beside.collateral {
        Some(source) => Some(load_collateral(source, &bytes)?),
        None => None,
    };
    if let (None, Some(needed)) = (&document, needed) {
        let service = IntelService::DEFAULT_URL;
        bail!(
            "verifying {shown} requires {needed}. Use --collateral to pass a file, or to fetch the collateral from \
             {service}"
        );
    }
    let raw = EvidenceKind::parse_raw(&bytes, document.as_deref());
    Ok(raw.unwrap_or_else(|| EvidenceKind::parse_any(&files::plain(bytes))))
}

/// Adds NVIDIA's reference values to a GPU attestation report.
fn with_references(report: EvidenceParseResult, source: &Path) -> Result<EvidenceParseResult> {
    let Ok(report) = report else { return Ok(report) };
    let evidence = report.to_json();
    let Some(list) = evidence.get("evidence").filter(|evidence| evidence.is_array()) else {
        bail!(
            "a report with certificates needs no collateral. With --chain, use --collateral only for a GPU's \
             reference values"
        );
    };
    let references = files::plain(files::bytes(source)?);
    let list = list.to_string().into_bytes();
    let parsed = EvidenceKind::parse_raw(&list, Some(&references));
    Ok(parsed.unwrap_or_else(|| EvidenceKind::parse_any(&list)))
}

/// Reads the collateral for evidence from a file, or fetches Intel's collateral if `source` is a URL.
fn load_collateral(source: &Path, evidence: &[u8]) -> Result<Vec<u8>> {
    let url = source.to_str().filter(|text| text.contains("://"));
    let Some(url) = url else {
        return Ok(files::plain(files::bytes(source)?));
    };
    let quote = EvidenceKind::raw_quote(evidence);
    let quote = quote.ok_or_else(|| usage!("{url} provides collateral only for Intel TDX quotes"))?;
    let fetch = || -> Result<Collateral, String> {
        let service = IntelService::at(url).map_err(|why| why.to_string())?;
        let runtime = crate::runtime::async_runtime().map_err(|why| why.to_string())?;
        runtime.block_on(service.collateral(&quote)).map_err(|why| why.to_string())
    };
    // Fetch on a separate thread, because some callers are already inside an async runtime and runtimes cannot be
    // nested.
    let fetched = std::thread::scope(|scope| scope.spawn(fetch).join());
    let fetched = fetched.unwrap_or_else(|_| Err("the request panicked".into()));
    let collateral = fetched.map_err(|why| usage!("failed to fetch collateral from Intel: {why}"))?;
    Ok(collateral.to_json().to_string().into_bytes())
}

pub(super) type NamedPolicy = (String, Map<String, Value>);

/// Reads the policy in a file, along with each delegate's policy including its inherited claims.
pub(super) fn policies(file: &Path) -> Result<Vec<NamedPolicy>> {
    let mut object = files::object(file)?;
    let delegates = object.remove("delegates").unwrap_or_default();
    let inactive = object.remove("inactiveDelegates").unwrap_or_default();
    let inner = ["policy", "claims"].into_iter().find(|name| object.get(*name).is_some_and(Value::is_object));
    if let Some(Value::Object(inner)) = inner.and_then(|name| object.remove(name)) {
        object = inner;
    }
    let name_of = |delegate: &Value| {
        let part = |name: &str| delegate.text(name).unwrap_or_default();
        format!("{}/{}", part("delegateType"), part("delegateId"))
    };
    // Collect only the delegates that are inactive for every kind of evidence. If a delegate is inactive for just one
    // kind, the claims that it inherits already exclude that kind.
    let inactive = inactive.as_array().into_iter().flatten();
    let inactive: Vec<String> = inactive.filter(|delegate| delegate.get("policyType").is_none()).map(name_of).collect();
    let mut policies = vec![(file.display().to_string(), object.clone())];
    for delegate in delegates.as_array().into_iter().flatten() {
        let name = name_of(delegate);
        if let Some(Value::Object(claims)) = delegate.get("claims").filter(|_| !inactive.contains(&name)) {
            policies.push((name, delegated(&object, claims)));
        }
    }
    Ok(policies)
}
