//! Linux's `sev-guest` driver and the host behind it (`Documentation/virt/coco/sev-guest.rst`).

use std::os::unix::fs::FileExt;

use attestation::snp::ChipKey;
use rustix::io::{Errno, Result};

use crate::chip::{Chip, Claims, KeyRequest, Refusal};
use crate::profile::HostCertificates;

// `_IOWR('S', number, struct snp_guest_request_ioctl)`
pub(crate) const SNP_GET_REPORT: u32 = 0xc020_5300;
pub(crate) const SNP_GET_DERIVED_KEY: u32 = 0xc020_5301;
pub(crate) const SNP_GET_EXT_REPORT: u32 = 0xc020_5302;

/// The value of `exitinfo2` if the host needs a larger certificate buffer (`SNP_GUEST_VMM_ERR_INVALID_LEN`).
pub(crate) const INVALID_LENGTH: u64 = 1 << 32;
/// The value of `exitinfo2` if the request never reached the host.
const NOT_SENT: u64 = 0xff;

const PAGE_SIZE: usize = 4096;
/// `SEV_FW_BLOB_MAX_SIZE`
const MAX_CERTIFICATE_BUFFER: usize = 4 * PAGE_SIZE;
const REPORT_REQUEST_SIZE: usize = 96;
const REPORT_RESPONSE_SIZE: usize = 4000;
/// Both responses start with a status, and have their content at this offset.
const RESPONSE_HEADER_SIZE: usize = 32;
const MAX_VMPL: u32 = 3;

// The certificate table's GUIDs (AMD 56421, "GHCB", section 4.1.8.1).
const VCEK: u128 = 0x63da758d_e664_4564_adc5_f4b93be8accd;
const VLEK: u128 = 0xa8074bc2_a25a_483e_aae6_39c045a0b8a1;
const ASK: u128 = 0x4ab7b379_bbac_4fe4_a02f_05aef327c782;
const ARK: u128 = 0xc0b406a4_a803_4952_9743_3fb6014cd0ae;
const TABLE_ENTRY_SIZE: usize = 24;

/// The driver of one running guest.
pub(crate) struct Driver {
    chip: Chip,
    claims: Claims,
    certificate_table: Vec<u8>,
    /// After a message fails, the driver erases its key for the firmware until the next boot, to avoid reusing an IV.
    is_disabled: bool,
}

/// The fields of `struct snp_guest_request_ioctl`.
struct Call {
    version: u8,
    request: u64,
    response: u64,
    exit_info: u64,
}

impl Driver {
    pub(crate) fn new(chip: Chip, claims: Claims, certificates: HostCertificates) -> Self {
        Self { certificate_table: certificate_table(&chip, certificates), chip, claims, is_disabled: false }
    }

    pub(crate) fn vmpl(&self) -> u32 {
        self.claims.vmpl
    }

    /// Handles an ioctl. `argument` contains addresses in `memory`, and is changed to report errors.
    pub(crate) fn ioctl(&mut self, command: u32, argument: &mut [u8], memory: &impl FileExt) -> Result<()> {
        let handle = match command {
            SNP_GET_REPORT => Self::get_report,
            SNP_GET_DERIVED_KEY => Self::get_derived_key,
            SNP_GET_EXT_REPORT => Self::get_extended_report,
            _ => return Err(Errno::NOTTY),
        };
        let mut call = Call {
            version: argument[0],
            request: u64_at(argument, 8),
            response: u64_at(argument, 16),
            exit_info: NOT_SENT,
        };
        if call.version == 0 {
            return Err(Errno::INVAL);
        }
        let result = match (call.request, call.response) {
            (0, _) | (_, 0) => Err(Errno::INVAL),
            _ => handle(self, &mut call, memory),
        };
        if call.exit_info != 0 {
            argument[24..32].copy_from_slice(&call.exit_info.to_le_bytes());
        }
        result
    }

    /// Returns a report and the certificate table for configfs-tsm.
    pub(crate) fn tsm_report(&self, data: &[u8], vmpl: u32) -> Result<(Vec<u8>, Vec<u8>)> {
        if data.len() != 64 {
            return Err(Errno::INVAL);
        }
        if self.is_disabled {
            return Err(Errno::NOTTY);
        }
        let request = [data, &vmpl.to_le_bytes(), &[0; 28]].concat();
        let report = self.report(&request).map_err(|_| Errno::INVAL)?;
        Ok((report, self.certificate_table.clone()))
    }

    fn get_report(&mut self, call: &mut Call, memory: &dyn FileExt) -> Result<()> {
        let request = read(memory, call.request, REPORT_REQUEST_SIZE)?;
        self.send(call)?;
        write(memory, call.response, &self.report_response(&request))
    }

    fn get_extended_report(&mut self, call: &mut Call, memory: &dyn FileExt) -> Result<()> {
        const LENGTH_AT: usize = REPORT_REQUEST_SIZE + 8;
        let request = read(memory, call.request, LENGTH_AT + 4)?;
        let address = u64_at(&request, REPORT_REQUEST_SIZE);
        let length = if address == 0 { 0 } else { u32_at(&request, LENGTH_AT) as usize };
        if length > MAX_CERTIFICATE_BUFFER || !length.is_multiple_of(PAGE_SIZE) {
            return Err(Errno::INVAL);
        }
        self.send(call)?;
        let needed = self.certificate_table.len().next_multiple_of(PAGE_SIZE);
        if length < needed {
            call.exit_info = INVALID_LENGTH;
            write(memory, call.request + LENGTH_AT as u64, &(needed as u32).to_le_bytes())?;
            return Err(Errno::IO);
        }
        let mut table = self.certificate_table.clone();
        table.resize(length, 0);
        write(memory, address, &table)?;
        write(memory, call.response, &self.report_response(&request[..REPORT_REQUEST_SIZE]))
    }

    fn get_derived_key(&mut self, call: &mut Call, memory: &dyn FileExt) -> Result<()> {
        let request = read(memory, call.request, 32)?;
        self.send(call)?;
        let mut response = [0; RESPONSE_HEADER_SIZE + 32];
        match self.derived_key(&request) {
            Ok(key) => response[RESPONSE_HEADER_SIZE..].copy_from_slice(&key),
            Err(refusal) => response[0] = refusal as u8,
        }
        write(memory, call.response, &response)
    }

    /// Passes a message to the firmware. A refusal of the message's content does not fail the ioctl: it is reported by
    /// the status in the response.
    fn send(&mut self, call: &mut Call) -> Result<()> {
        if self.is_disabled {
            return Err(Errno::NOTTY);
        }
        if call.version != 1 {
            self.is_disabled = true;
            call.exit_info = Refusal::InvalidParameter as u64;
            return Err(Errno::IO);
        }
        call.exit_info = 0;
        Ok(())
    }

    /// Returns `MSG_REPORT_RSP`.
    fn report_response(&self, request: &[u8]) -> Vec<u8> {
        let mut response = vec![0; RESPONSE_HEADER_SIZE];
        match self.report(request) {
            Ok(report) => {
                response[4..8].copy_from_slice(&(report.len() as u32).to_le_bytes());
                response.extend(report);
            }
            Err(refusal) => response[0] = refusal as u8,
        }
        response.resize(REPORT_RESPONSE_SIZE, 0);
        response
    }

    /// Handles `MSG_REPORT_REQ`.
    fn report(&self, request: &[u8]) -> std::result::Result<Vec<u8>, Refusal> {
        let vmpl = u32_at(request, 64);
        let selection = u32_at(request, 68);
        let sets_reserved_bits = selection > 3 || request[72..].iter().any(|byte| *byte != 0);
        if sets_reserved_bits || !(self.claims.vmpl..=MAX_VMPL).contains(&vmpl) {
            return Err(Refusal::InvalidParameter);
        }
        if selected_key(selection)?.is_some_and(|kind| kind != self.chip.kind()) {
            return Err(Refusal::InvalidKey);
        }
        let report = self.chip.report(&Claims { vmpl, ..self.claims }, &request[..64]);
        Ok(report.expect("the chip's key can sign"))
    }

    /// Handles `MSG_KEY_REQ`.
    fn derived_key(&self, request: &[u8]) -> std::result::Result<[u8; 32], Refusal> {
        let selection = u64_at(request, 0);
        if selection > 7 {
            return Err(Refusal::InvalidParameter);
        }
        // Bit 0 selects the key of a migration agent, which is not simulated.
        if selection & 1 == 1 {
            return Err(Refusal::InvalidKey);
        }
        let request = KeyRequest {
            root: selected_key(selection as u32 >> 1)?,
            fields: u64_at(request, 8),
            vmpl: u32_at(request, 16),
            guest_svn: u32_at(request, 20),
            tcb: u64_at(request, 24).to_le_bytes(),
        };
        self.chip.derive_key(&self.claims, &request)
    }
}

/// Decodes `KEY_SEL`.
fn selected_key(selection: u32) -> std::result::Result<Option<ChipKey>, Refusal> {
    match selection {
        0 => Ok(None),
        1 => Ok(Some(ChipKey::Vcek)),
        2 => Ok(Some(ChipKey::Vlek)),
        _ => Err(Refusal::InvalidKey),
    }
}

/// Encodes a list of (GUID, offset, length) entries, a terminating entry of zeros, and then the certificates.
fn certificate_table(chip: &Chip, content: HostCertificates) -> Vec<u8> {
    let count = match content {
        HostCertificates::None => return Vec::new(),
        HostCertificates::Leaf => 1,
        HostCertificates::Chain => 3,
    };
    let leaf = if chip.kind() == ChipKey::Vlek { VLEK } else { VCEK };
    let mut table = vec![0; (count + 1) * TABLE_ENTRY_SIZE];
    for (index, (guid, certificate)) in [leaf, ASK, ARK].iter().zip(chip.certificates()).take(count).enumerate() {
        let [offset, length] = [table.len(), certificate.der().len()].map(|number| (number as u32).to_le_bytes());
        let entry = [&guid.to_be_bytes()[..], &offset, &length].concat();
        table[index * TABLE_ENTRY_SIZE..][..TABLE_ENTRY_SIZE].copy_from_slice(&entry);
        table.extend(certificate.der());
    }
    table
}

fn read(memory: &dyn FileExt, address: u64, length: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    memory.read_exact_at(&mut bytes, address).map_err(|_| Errno::FAULT)?;
    Ok(bytes)
}

fn write(memory: &dyn FileExt, address: u64, bytes: &[u8]) -> Result<()> {
    memory.write_all_at(bytes, address).map_err(|_| Errno::FAULT)
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(std::array::from_fn(|index| bytes[at + index]))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(std::array::from_fn(|index| bytes[at + index]))
}
