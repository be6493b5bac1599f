//! The refusals and key derivation rules on which the platform suite relies.

use std::cell::RefCell;
use std::io;
use std::os::unix::fs::FileExt;

use attestation::snp::{self, ChainCache, ChipKey};
use attestation::{Trail, uvm};
use base64::prelude::*;
use rustix::io::Errno;

use crate::driver::{Driver, INVALID_LENGTH, SNP_GET_EXT_REPORT, SNP_GET_REPORT, u32_at, u64_at};
use crate::tsm::{Attribute, ReportRequest};
use crate::{Chip, Claims, HostCertificates, KeyRequest, Refusal, security_context, uvm_issuer};

const REQUEST: usize = 0x100;
const RESPONSE: usize = 0x1000;
const CERTIFICATES: usize = 0x2000;

/// The address space of a process that calls the driver.
struct Memory(RefCell<Vec<u8>>);

impl FileExt for Memory {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        io::Read::read(&mut &self.0.borrow()[offset as usize..], buffer)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        io::Write::write(&mut &mut self.0.borrow_mut()[offset as usize..], bytes)
    }
}

/// Requests a report, and returns the result, `exitinfo2` and the caller's memory.
fn request_report(driver: &mut Driver, command: u32, vmpl: u32, buffer: u32) -> (Result<(), Errno>, u64, Vec<u8>) {
    let memory = Memory(RefCell::new(vec![0; 0x4000]));
    let address = (CERTIFICATES as u64).to_le_bytes();
    let request = [&[7; 64][..], &vmpl.to_le_bytes(), &[0; 28], &address, &buffer.to_le_bytes()].concat();
    memory.write_all_at(&request, REQUEST as u64).unwrap();
    let mut argument = [1, REQUEST as u64, RESPONSE as u64, 0].map(u64::to_le_bytes).concat();
    let result = driver.ioctl(command, &mut argument, &memory);
    (result, u64_at(&argument, 24), memory.0.into_inner())
}

fn chip(secret: u8, kind: ChipKey) -> Chip {
    Chip::from_secret([secret; 32], snp::Family::Milan, Chip::DEFAULT_TCB, kind).unwrap()
}

fn driver(vmpl: u32, certificates: HostCertificates) -> Driver {
    let claims = Claims { vmpl, ..Claims::default() };
    Driver::new(chip(1, ChipKey::Vcek), claims, certificates)
}

#[test]
fn reports_verify_with_the_chain_from_another_process() {
    for kind in [ChipKey::Vcek, ChipKey::Vlek] {
        let evidence = snp::Evidence {
            report: &chip(1, kind).report(&Claims::default(), &[7; 64]).unwrap(),
            chain: &chip(1, kind).chain(),
            endorsed_tcb: None,
        };
        let verified = snp::verify(&evidence, &mut ChainCache::new(0), &mut Trail::new()).unwrap();
        assert_eq!((verified.chain.key(), verified.report.report_data()), (kind, [7; 64]));
    }
}

#[test]
fn utility_vm_endorsement_verifies() {
    let [.., (_, endorsement)] = security_context::files(&chip(1, ChipKey::Vcek), &[9; 48], b"").unwrap();
    let endorsement = uvm::verify(&BASE64_STANDARD.decode(endorsement).unwrap(), &mut Trail::new()).unwrap();
    assert_eq!((endorsement.did, endorsement.measurement), (uvm_issuer().unwrap(), [9; 48]));
}

#[test]
fn report_for_a_more_privileged_vmpl_is_refused_in_the_response() {
    let mut driver = driver(2, HostCertificates::None);
    for (vmpl, status) in [(1, 0x16), (2, 0), (3, 0), (4, 0x16)] {
        let (result, _, memory) = request_report(&mut driver, SNP_GET_REPORT, vmpl, 0);
        assert_eq!((result, u32_at(&memory, RESPONSE)), (Ok(()), status), "VMPL {vmpl}");
    }
}

#[test]
fn short_certificate_buffer_is_refused_with_the_required_length() {
    let mut with_chain = driver(0, HostCertificates::Chain);
    let (result, exit_info, memory) = request_report(&mut with_chain, SNP_GET_EXT_REPORT, 0, 0);
    assert_eq!((result, exit_info), (Err(Errno::IO), INVALID_LENGTH));
    assert_eq!(u32_at(&memory, REQUEST + 104), 4096);
    assert_eq!(request_report(&mut with_chain, SNP_GET_EXT_REPORT, 0, 4095).0, Err(Errno::INVAL));
    let (result, _, memory) = request_report(&mut with_chain, SNP_GET_EXT_REPORT, 0, 4096);
    assert_eq!((result, &memory[CERTIFICATES..][..2]), (Ok(()), &[0x63, 0xda][..]));
    let mut without_table = driver(0, HostCertificates::None);
    assert_eq!(request_report(&mut without_table, SNP_GET_EXT_REPORT, 0, 0).0, Ok(()));
}

#[test]
fn configfs_requires_64_bytes_and_the_privilege_floor() {
    let driver = driver(2, HostCertificates::None);
    let mut request = ReportRequest::default();
    request.store(Attribute::Inblob, &[7; 64], &driver).unwrap();
    assert_eq!(request.show(Attribute::Outblob, &driver), Err(Errno::INVAL));
    assert_eq!(request.store(Attribute::Privlevel, b"1", &driver), Err(Errno::INVAL));
    request.store(Attribute::Privlevel, b"2\n", &driver).unwrap();
    assert_eq!(request.show(Attribute::Outblob, &driver).unwrap().len(), snp::SIZE);
    assert_eq!(request.show(Attribute::Generation, &driver).unwrap(), b"2\n");
    request.store(Attribute::Inblob, &[7; 32], &driver).unwrap();
    assert_eq!(request.show(Attribute::Outblob, &driver), Err(Errno::INVAL));
}

#[test]
fn derived_keys_follow_the_firmware_rules() {
    let derive = |chip: &Chip, change: fn(&mut Claims, &mut KeyRequest)| {
        let mut claims = Claims::default();
        let mut request = KeyRequest {
            root: None,
            fields: KeyRequest::POLICY | KeyRequest::MEASUREMENT | KeyRequest::TCB,
            vmpl: 0,
            guest_svn: 0,
            tcb: Chip::DEFAULT_TCB,
        };
        change(&mut claims, &mut request);
        chip.derive_key(&claims, &request)
    };
    let own = chip(1, ChipKey::Vcek);
    let keys = [
        derive(&own, |_, _| ()),
        derive(&chip(2, ChipKey::Vcek), |_, _| ()),
        derive(&own, |claims, _| claims.measurement[0] ^= 1),
        derive(&own, |claims, _| claims.host_data[0] ^= 1),
        derive(&own, |claims, _| claims.policy ^= 1),
        derive(&own, |_, request| request.tcb[6] -= 1),
        derive(&own, |_, request| request.vmpl = 1),
    ];
    let distinct: std::collections::BTreeSet<_> = keys.iter().map(|key| key.unwrap()).collect();
    assert_eq!(distinct.len(), keys.len());
    assert_eq!(derive(&own, |claims, _| claims.committed[6] += 1), keys[0], "newer firmware derives older keys");
    assert_eq!(derive(&own, |_, request| request.tcb[6] += 1), Err(Refusal::InvalidParameter));
    assert_eq!(derive(&own, |claims, _| claims.vmpl = 1), Err(Refusal::InvalidParameter));
    let [first, second] = [1, 2].map(|secret| derive(&chip(secret, ChipKey::Vlek), |_, _| ()));
    assert_eq!(first, second, "all chips with the same VLEK derive the same keys");
}
