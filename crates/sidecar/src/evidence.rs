//! Obtains attestation evidence of any kind for a clean room.
//!
//! Evidence comes from the configured source, or directly from the machine if no attestation agent responds. GPU
//! attestation reports are added if the machine has GPUs.

use std::{path::Path, sync::OnceLock};

use attestation::{ParsedEvidence, Platform};
use evidence::{
    ConfidentialSpace, EvidenceError, IntelService, KernelReports, NvidiaReferences, NvidiaTool, Source, TdxKernel,
    TrustAuthority,
};

type Result<T, E = EvidenceError> = std::result::Result<T, E>;

/// Obtains evidence that binds a public key and, if given, a nonce from the service.
pub(crate) async fn obtain(
    source: &dyn Source,
    public_pem: &str,
    nonce: Option<&[u8; 32]>,
) -> Result<Box<dyn ParsedEvidence>> {
    let key = public_pem.as_bytes();
    let machine = match source.evidence(key, nonce).await {
        Err(why) if is_unreachable(&why) => match builtin_source()? {
            Some(machine) => machine.evidence(key, nonce).await?,
            None => return Err(why),
        },
        obtained => obtained?,
    };
    // GPU reports prove nothing without a TEE to which they are bound.
    if machine.platform() == Platform::TrustedHost {
        return Ok(machine);
    }
    if let Some(gpus) = machine.to_json().pointer("/gpu/evidences") {
        // Azure's agent has collected the GPU reports. Their number is signed, so they cannot be left out instead of
        // failing.
        if let Some(tool) = gpu_tool()? {
            tool.check_developer_mode().await?;
        }
        return gpu_references()?.add_to(&*machine, gpus).await;
    }
    let Some(tool) = gpu_tool()? else {
        return Ok(machine);
    };
    match tool.add_to(&*machine, key, nonce).await {
        Ok(both) => Ok(both),
        // If the GPU reports cannot be collected, send the machine's evidence without them. The contract's attestation
        // policy determines whether the service requires them.
        Err(why) => {
            tracing::warn!(%why, "this clean room has GPUs, but their attestation evidence is unavailable");
            Ok(machine)
        }
    }
}

/// Returns whether the error means that no attestation agent could be reached.
fn is_unreachable(why: &EvidenceError) -> bool {
    match why {
        EvidenceError::Unreachable { .. } => true,
        EvidenceError::Several(failures) => failures.iter().all(is_unreachable),
        _ => false,
    }
}

/// Returns the machine's built-in evidence source, if any. One instance is shared by all requests, because it caches
/// Intel's collateral.
fn builtin_source() -> Result<Option<&'static dyn Source>> {
    static FOUND: OnceLock<Box<dyn Source>> = OnceLock::new();
    Ok(find_once(&FOUND, detect_builtin_source)?.map(|source| &**source))
}

/// Returns NVIDIA's attestation tool if the machine has GPUs. One instance is shared by all requests, because it caches
/// the reference values.
fn gpu_tool() -> Result<Option<&'static NvidiaTool>> {
    static FOUND: OnceLock<NvidiaTool> = OnceLock::new();
    find_once(&FOUND, || match NvidiaTool::find() {
        Some(tool) => Ok(Some(tool.with_references(gpu_references()?))),
        None => Ok(None),
    })
}

/// Returns the client for NVIDIA's reference values. All requests share its cache.
fn gpu_references() -> Result<NvidiaReferences> {
    static FOUND: OnceLock<NvidiaReferences> = OnceLock::new();
    if let Some(found) = FOUND.get() {
        return Ok(found.clone());
    }
    let created = NvidiaReferences::of_environment()?;
    Ok(FOUND.get_or_init(|| created).clone())
}

/// Returns the cached value, or calls `find` and caches its result if it finds something.
fn find_once<T>(found: &OnceLock<T>, find: impl FnOnce() -> Result<Option<T>>) -> Result<Option<&T>> {
    match found.get() {
        Some(found) => Ok(Some(found)),
        None => Ok(find()?.map(|new| found.get_or_init(|| new))),
    }
}

/// Detects a built-in evidence source: the Google Confidential Space launcher, or the kernel of a TDX guest. TDX quotes
/// are sent to Intel Trust Authority if the environment has an API key for it.
fn detect_builtin_source() -> Result<Option<Box<dyn Source>>> {
    let launcher = Path::new(ConfidentialSpace::DEFAULT_SOCKET);
    if launcher.exists() {
        return Ok(Some(Box::new(ConfidentialSpace::at(launcher)?)));
    }
    if TdxKernel::is_here() {
        let kernel = || {
            let service = IntelService::of_environment()?;
            Ok::<_, EvidenceError>(TdxKernel::new(KernelReports::DEFAULT_DIRECTORY, service))
        };
        let source: Box<dyn Source> = match TrustAuthority::of_environment(kernel)? {
            Some(verifier) => Box::new(verifier),
            None => Box::new(kernel()?),
        };
        return Ok(Some(source));
    }
    Ok(None)
}
