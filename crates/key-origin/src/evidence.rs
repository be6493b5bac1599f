//! Compares SEV-SNP evidence with a key's binding.

use attestation::{
    Caci, Proven, Trail, Verifier,
    snp::{Family, Report},
    uvm,
};
use base64::prelude::*;
use protocol::custody::{AttestedOrigin, Binding, Program, SnpEvidence};

use crate::baseline::UNKNOWN_MODEL;

/// Returns the binding that describes the node in verified evidence, or `None` without an SEV-SNP report.
pub fn describe_node(proven: &Proven) -> Option<Binding> {
    let snp = proven.snp.as_ref()?;
    let host_data = hex::encode(snp.report.host_data());
    // Anyone can sign an endorsement, so only Microsoft's can replace the measurement.
    let endorsed =
        (proven.uvm.as_ref()).filter(|found| found.did == uvm::AZURE_ISSUER && found.feed == uvm::AZURE_FEED);
    let program = match endorsed.and_then(|endorsement| endorsement.svn.parse().ok()) {
        Some(minimum_svn) => Program::Container { host_data, minimum_svn },
        None => Program::Image { measurement: hex::encode(snp.report.measurement()), host_data },
    };
    Some(Binding { program, minimum_tcb: [describe_processor(&snp.report, snp.chain.family())].into() })
}

/// Returns a report's CPUID and TCB version. A guest that survives a firmware update was exposed to the firmware that
/// launched it.
pub(crate) fn describe_processor(report: &Report, family: Family) -> (String, String) {
    let cpuid = report.cpuid_eax();
    let model = cpuid.map_or_else(|| UNKNOWN_MODEL.into(), |cpuid| format!("{cpuid:08x}"));
    let [reported, launch] = [report.reported_tcb(family), report.launch_tcb(family)].map(|tcb| tcb.to_bits());
    (model, oldest_tcb(reported, launch))
}

/// Returns the lower version of each component. No firmware has version zero, which therefore means that `other` is not
/// stated.
pub(crate) fn oldest_tcb(version: u64, other: u64) -> String {
    let other = if other == 0 { version } else { other };
    let components = version.to_be_bytes().into_iter().zip(other.to_be_bytes());
    hex::encode(components.map(|(one, other)| one.min(other)).collect::<Vec<_>>())
}

/// Checks that the program to which a key is bound has attested the key's origin, and returns the verified evidence.
/// Returns `None` for a key that is not bound.
///
/// # Errors
/// Describes the failed check, as a clause about the origin.
pub fn verify(attested: &AttestedOrigin) -> Result<Option<Proven>, String> {
    let origin = &attested.origin;
    let (binding, evidence) = match (&origin.binding, &attested.evidence) {
        (None, None) => return Ok(None),
        (Some(binding), Some(evidence)) => (binding, evidence),
        _ => return Err("it must have both a program and evidence, or neither".into()),
    };
    let proven = verify_evidence(evidence)?;
    let binds = proven.bound.check_key_and_nonce(&origin.attested_bytes(), None);
    binds.map_err(|_| "its evidence was obtained for something other than this origin")?;
    admits(binding, &proven).map_err(|why| format!("the node that attested it does not match it: {why}"))?;
    Ok(Some(proven))
}

pub(crate) fn admits(binding: &Binding, proven: &Proven) -> Result<(), String> {
    binding.admits(&describe_node(proven).ok_or("it has no SEV-SNP report")?)
}

pub(crate) fn verify_evidence(evidence: &SnpEvidence) -> Result<Proven, String> {
    let decode = |text: &str| BASE64_STANDARD.decode(text).map_err(|_| "its evidence is not valid base64");
    let document = Caci {
        report: decode(&evidence.quote)?,
        chain: String::from_utf8_lossy(&decode(&evidence.endorsements)?).into_owned(),
        uvm_endorsements: evidence.uvm_endorsements.as_deref().map(decode).transpose()?,
        endorsed_tcb: None,
    };
    let verified = Verifier::new(0).verify(&document, &mut Trail::new());
    verified.map_err(|why| format!("its evidence is invalid: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d83_guest_counts_with_the_firmware_that_launched_it() {
        assert_eq!(oldest_tcb(0xdb18_0000_0000_0004, 0xd119_0000_0000_0004), "d118000000000004");
        assert_eq!(oldest_tcb(0xdb18_0000_0000_0004, 0), "db18000000000004");
    }
}
