//! Obtains evidence in an SEV-SNP guest through whichever kernel interface this process can use.

use std::{path::Path, sync::Arc};

use attestation::{Caci, report_data_of};

use crate::{
    AzureContainer, Certificates, EvidenceError, GuestDevice, KernelReports, Obtaining, Result, Source,
    table::CertificateTable, tsm,
};

/// An evidence source for an SEV-SNP guest.
///
/// It prefers configfs-tsm, which provides the host's current certificates with every report. That interface is missing
/// before Linux 6.7 and in containers, and only root can use it, so the alternative is the guest device.
#[derive(Debug)]
pub struct GuestReports {
    /// The configfs-tsm source, or `None` if reports come from the device.
    configfs: Option<KernelReports>,
    /// The host's certificates for reports from the device.
    table: CertificateTable,
    certificates: Arc<Certificates>,
    container: Option<AzureContainer>,
}

impl GuestReports {
    /// Selects the kernel interface, without requesting a report. `container` is the security context if this is a
    /// confidential container on Azure.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Device`] if this process can use neither interface.
    pub fn open(certificates: Certificates, container: Option<AzureContainer>) -> Result<Self> {
        let has_configfs = tsm::is_usable(Path::new(KernelReports::DEFAULT_DIRECTORY));
        if !has_configfs {
            GuestDevice.check_access()?;
        }
        Ok(Self::new(has_configfs, certificates, container))
    }

    fn new(has_configfs: bool, certificates: Certificates, container: Option<AzureContainer>) -> Self {
        if let Some(container) = &container {
            container.add_chain_to(&certificates);
        }
        let certificates = Arc::new(certificates);
        Self {
            configfs: has_configfs.then(|| KernelReports::new(KernelReports::DEFAULT_DIRECTORY, certificates.clone())),
            table: CertificateTable::default(),
            certificates,
            container,
        }
    }

    /// Asks the host for its certificates if reports come from the device. A failure is only logged, because the
    /// certificates have other sources.
    ///
    /// **Call this before the process generates or loads any key.** A malicious host can make the `sev` crate read
    /// outside its buffer, so later reports are requested without certificates.
    #[must_use]
    pub fn with_host_certificates(mut self) -> Self {
        // Azure provides the certificates as a file. If its hypervisor rejected an extended request, the driver would
        // disable the device for every container in the group.
        if self.configfs.is_none() && self.container.is_none() {
            match GuestDevice.host_certificates() {
                Ok(table) => self.table = table,
                Err(why) => tracing::warn!(%why, "the host did not provide the processor's certificates"),
            }
        }
        self
    }

    async fn obtain(&self, public_key_pem: &[u8], nonce: Option<&[u8; 32]>) -> Result<Caci> {
        let report_data = report_data_of(public_key_pem, nonce);
        if let Some(configfs) = &self.configfs {
            return Ok(Caci { uvm_endorsements: self.uvm_endorsements(), ..configfs.report(report_data).await? });
        }
        let requested = tokio::task::spawn_blocking(move || GuestDevice.report(&report_data)).await;
        let report = requested.map_err(|why| EvidenceError::Report { why: why.to_string() })??;
        self.complete(report).await
    }

    /// Adds the certificate chain and the UVM endorsement to a report from the device.
    async fn complete(&self, report: Vec<u8>) -> Result<Caci> {
        let given = self.table.chain();
        let chain = self.certificates.chain_for(&report, given.as_deref(), self.table.chip.as_ref()).await?;
        Ok(Caci { report, chain, uvm_endorsements: self.uvm_endorsements(), endorsed_tcb: None })
    }

    fn uvm_endorsements(&self) -> Option<Vec<u8>> {
        self.container.as_ref()?.uvm_endorsements.clone()
    }
}

impl Source for GuestReports {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        Box::pin(async move { Ok(Box::new(self.obtain(public_key_pem, nonce).await?) as _) })
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, time::Duration};

    use attestation::{Trail, Verifier};
    use base64::prelude::*;

    use super::*;
    use crate::Canned;

    #[tokio::test]
    async fn security_context_completes_report_from_device() {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/attestation/caci/signing");
        let canned = Canned::read(&file.join("attestation.json")).unwrap();
        let recorded = canned.evidence(canned.public_key_pem().as_bytes(), None).await;
        let recorded: Caci = recorded.unwrap().downcast().unwrap();
        let directory = tempfile::tempdir().unwrap();
        let write = |name, bytes: &[u8]| fs::write(directory.path().join(name), BASE64_STANDARD.encode(bytes) + "\n");
        let complete = async || {
            let certificates = Certificates::new(None, Vec::new(), Duration::from_secs(1)).unwrap();
            let reports = GuestReports::new(false, certificates, Some(AzureContainer::read(directory.path())));
            reports.complete(recorded.report.clone()).await
        };
        write("host-amd-cert-base64", b"not JSON").unwrap();
        assert!(matches!(complete().await, Err(EvidenceError::NotFound(_))));

        let thim = serde_json::json!({"vcekCert": recorded.chain, "certificateChain": ""});
        write("host-amd-cert-base64", thim.to_string().as_bytes()).unwrap();
        write("reference-info-base64", recorded.uvm_endorsements.as_ref().unwrap()).unwrap();
        let proven = Verifier::new(0).verify(&complete().await.unwrap(), &mut Trail::new());
        assert_eq!(proven.unwrap().uvm.unwrap().feed, "ContainerPlat-AMD-UVM");
    }
}
