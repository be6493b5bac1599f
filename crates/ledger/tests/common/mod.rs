//! Test fixtures: generated ledgers, and the ledgers and keys of real CCF services from `$CGS_SAMPLES/ccf-ledgers`.
#![allow(dead_code, unreachable_pub, reason = "only tests use it, each a part")]

mod generated;

use std::{
    collections::BTreeMap,
    fs,
    io::Cursor,
    path::{Path, PathBuf},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Certificate, wrap::rsa_oaep_decrypt};
use kv::UNIT_KEY;
use ledger::{
    LedgerError,
    chunk::{ChunkName, ChunkReader, Selection, sequence},
    entry::{Entry, decode},
    files,
    secrets::{HistoricalSecret, LedgerSecrets, decrypt_chain},
    shares::{RecoveryShares, Share, combine},
    tables,
    verify::{Options, Report, VerifyError, verify_chunks},
};
use proptest::test_runner::Config as ProptestConfig;

pub use generated::{PLAIN, RECOVERED};

// Real CCF services. A test that uses them must declare the samples as a prerequisite.
pub const EXPIRED: &str = "expired_service";
pub const FLIPFLOP: &str = "cose_flipflop_service";
pub const EOL: &str = "eol_service";

/// Returns the directory of a generated service or a real CCF service.
pub fn service(name: &str) -> PathBuf {
    generated::with_service(name, |service| service.directory.path().to_owned())
        .unwrap_or_else(|| outside_samples::path("ccf-ledgers").join(name))
}

pub fn ledger(name: &str) -> PathBuf {
    service(name).join("ledger")
}

pub fn certificate(name: &str) -> Certificate {
    Certificate::from_pem(&fs::read_to_string(service(name).join("service_cert.pem")).unwrap()).unwrap()
}

/// Returns the raw bytes of every entry in the fixture ledger `name`.
pub fn entries(name: &str) -> Vec<Vec<u8>> {
    let directory = ledger(name);
    let mut entries = Vec::new();
    for chunk in files::chunks(&directory, Selection::default()).unwrap() {
        let mut reader = files::open(&directory, chunk).unwrap();
        while let Some(entry) = reader.next_entry().unwrap() {
            assert_eq!(entry.seqno, entries.len() as u64 + 1);
            entries.push(entry.bytes);
        }
    }
    entries
}

pub fn decoded(entries: &[Vec<u8>]) -> Vec<Entry<'_>> {
    entries.iter().map(|bytes| decode(bytes).unwrap()).collect()
}

/// Returns the seqno and value of the latest write to a single-value table.
pub fn latest(entries: &[Entry<'_>], table: &str) -> Option<(u64, Vec<u8>)> {
    entries.iter().rev().find_map(|entry| {
        let value = entry.public.get(table, &UNIT_KEY)??;
        Some((entry.tx_id.seqno, value.to_vec()))
    })
}

/// Returns a fixture's ledger secrets.
pub fn secrets(name: &str, entries: &[Entry<'_>]) -> LedgerSecrets {
    generated::with_service(name, |service| service.secrets.clone()).unwrap_or_else(|| recover_secrets(name, entries))
}

/// Recovers a CCF service's ledger secrets by decrypting its recovery shares with the members' keys.
fn recover_secrets(name: &str, entries: &[Entry<'_>]) -> LedgerSecrets {
    let (_, json) = latest(entries, tables::RECOVERY_SHARES).unwrap();
    let record = RecoveryShares::from_json(&json).unwrap();
    let shares: Vec<Share> = record.encrypted_shares.iter().map(|(id, share)| open_share(name, id, share)).collect();
    let wrapped = STANDARD.decode(&record.wrapped_latest_ledger_secret).unwrap();
    let latest = combine(&shares).unwrap().unwrap(&wrapped).unwrap();
    let records: Vec<_> = entries
        .iter()
        .filter_map(|entry| {
            let json = entry.public.get(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, &UNIT_KEY)??;
            Some((entry.tx_id.seqno, HistoricalSecret::from_json(json).unwrap()))
        })
        .collect();
    decrypt_chain(latest, &records).unwrap()
}

/// Decrypts a member's recovery share. The member's key file is found by matching the member ID against the digests of
/// the fixture's certificates.
pub fn open_share(name: &str, member: &str, share: &str) -> Share {
    let keys = service(name).join("keys");
    for index in 0.. {
        let pem = fs::read_to_string(keys.join(format!("member{index}_cert.pem"))).unwrap();
        if Certificate::from_pem(&pem).unwrap().id() == member {
            let key = fs::read_to_string(keys.join(format!("member{index}_enc_privk.pem"))).unwrap();
            return Share::from_bytes(&rsa_oaep_decrypt(&key, &STANDARD.decode(share).unwrap()).unwrap()).unwrap();
        }
    }
    unreachable!()
}

/// Returns the step between the byte offsets to test: `sampled` by default, or 1 if `EVERY_BYTE=1` is set.
pub fn stride(sampled: usize) -> usize {
    if std::env::var_os("EVERY_BYTE").is_some() { 1 } else { sampled }
}

/// Returns a proptest configuration with `usual` cases, unless `PROPTEST_CASES` overrides the number.
pub fn cases(usual: u32) -> ProptestConfig {
    if std::env::var_os("PROPTEST_CASES").is_some() {
        ProptestConfig::default()
    } else {
        ProptestConfig::with_cases(usual)
    }
}

/// An in-memory copy of a ledger's files that tests can modify.
#[derive(Clone)]
pub struct LedgerCopy {
    pub files: BTreeMap<String, Vec<u8>>,
}

impl LedgerCopy {
    pub fn from_fixture(name: &str) -> Self {
        Self::read(&ledger(name))
    }

    pub fn read(directory: &Path) -> Self {
        let files = fs::read_dir(directory).unwrap().map(|file| {
            let file = file.unwrap();
            (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap())
        });
        Self { files: files.collect() }
    }

    pub fn verify(&self, options: Options<'_>) -> Result<Report, VerifyError> {
        let names = sequence(self.files.keys().map(String::as_str), options.selection)
            .map_err(|source| fault("directory", source))?;
        verify_chunks(&names, |name| self.open(name), Vec::new(), options, &mut |_| {})
    }

    fn open(&self, name: ChunkName) -> Result<ChunkReader<Cursor<&[u8]>>, LedgerError> {
        ChunkReader::open(name, Cursor::new(self.files[&name.to_string()].as_slice()))
    }
}

fn fault(file: &str, source: LedgerError) -> VerifyError {
    VerifyError::new(file, None, source)
}
