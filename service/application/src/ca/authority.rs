//! Storage for a contract's current CA and its previous CAs. A previous CA stays trusted until the last certificate it
//! issued has expired.

use crypto::{Certificate, SigningKey, Zeroizing};
use handler::{Result, Table};
use kv::Tx;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{DAY, DEFAULT_LEAF_DAYS, SETTINGS};
use crate::{
    key_age::{self, KeyInUse, Written},
    records, terms,
};

/// Maps a contract ID to `{requestId, publicKey, privateKey, caCert, issuedUntil, earlier, writtenAt?}`.
const KEYS: Table = Table::new("ca.signing_keys");

/// Margin, in days, added when a CA's record of its latest certificate expiry (`issuedUntil`) is raised, so that most
/// new certificates do not need to update that record.
const MARGIN_DAYS: i64 = 30;

pub(super) struct Authority {
    /// ID of the voted key request for which the key and certificate were generated.
    pub(super) request: String,
    pub(super) public_pem: String,
    certificate_pem: String,
    private_pem: Zeroizing<String>,
    /// Upper bound on the expiry of every certificate that this CA has issued, in seconds since the Unix epoch. Older
    /// versions of cgs did not record it.
    issued_until: Option<i64>,
    earlier: Vec<PreviousAuthority>,
    written: Written,
}

/// A CA that has been replaced and whose private key has been deleted.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PreviousAuthority {
    ca_cert: String,
    /// Upper bound on the expiry of every certificate that this CA issued, in seconds since the Unix epoch.
    until: i64,
    /// Absent if the CA was replaced below format level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    written_at: Option<u64>,
}

impl Authority {
    /// Creates a CA. If it replaces another CA, `replaced` is retained in the list of previous CAs.
    pub(super) fn new(
        key: &SigningKey,
        certificate: &Certificate,
        request: &str,
        replaced: Option<Self>,
        now: i64,
    ) -> crypto::Result<Self> {
        Ok(Self {
            request: request.to_owned(),
            public_pem: key.public().to_pem(),
            certificate_pem: certificate.to_pem(),
            private_pem: key.to_pem()?,
            issued_until: Some(now + (DEFAULT_LEAF_DAYS + MARGIN_DAYS) * DAY),
            earlier: match replaced {
                Some(replaced) => replaced.into_previous_authorities(now)?,
                None => Vec::new(),
            },
            written: None,
        })
    }

    /// Reads a contract's CA, which may be inherited from a contract that it replaced. Returns `None` if there is no
    /// CA, or if the members have voted to replace it because its key is compromised.
    pub(super) fn read(tx: &mut Tx, contract: &str) -> Result<Option<Self>> {
        for contract in terms::lineage(tx, contract)? {
            let compromised = compromised_before(tx, &contract)?;
            let record = KEYS.get(tx, &contract)?;
            let authority = record.map(|record| Self::parse(tx, &contract, record)).transpose()?;
            if authority.is_some() || compromised > 0 {
                return Ok(authority.filter(|authority| parse_request_id(&authority.request) >= compromised));
            }
        }
        Ok(None)
    }

    fn parse(tx: &mut Tx, contract: &str, mut record: Value) -> Result<Self> {
        let written = key_age::from_record(tx, KEYS.name, contract.as_bytes(), &record)?;
        let earlier = record.get_mut("earlier").map(Value::take).unwrap_or_default();
        let earlier: Option<_> = serde_json::from_value(earlier).map_err(|why| KEYS.invalid(why))?;
        let issued_until = record.get("issuedUntil").and_then(Value::as_i64);
        let mut text = |name: &str| records::take_text(&mut record, KEYS.name, name);
        Ok(Self {
            request: text("requestId")?,
            public_pem: text("publicKey")?,
            certificate_pem: text("caCert")?,
            private_pem: text("privateKey")?.into(),
            issued_until,
            earlier: earlier.unwrap_or_default(),
            written,
        })
    }

    pub(super) fn write(&self, tx: &mut Tx, contract: &str) {
        let mut record = json!({
            "requestId": self.request,
            "publicKey": self.public_pem,
            "privateKey": *self.private_pem,
            "caCert": self.certificate_pem,
        });
        if let Some(members) = record.as_object_mut() {
            let issued_until = self.issued_until.map(|until| ("issuedUntil".to_owned(), until.into()));
            members.extend(issued_until);
            members.insert("earlier".into(), json!(self.earlier));
        }
        key_age::preserve(&mut record, self.written);
        KEYS.put(tx, contract, &record);
    }

    /// Records that an issued certificate is valid until `until`. This updates the record of the contract for which the
    /// CA was originally generated.
    pub(super) fn record_issued_until(&mut self, tx: &mut Tx, contract: &str, until: i64) -> Result {
        if self.issued_until.is_none_or(|known| until <= known) {
            return Ok(());
        }
        self.issued_until = Some(until + MARGIN_DAYS * DAY);
        for contract in terms::lineage(tx, contract)? {
            if KEYS.has(tx, &contract) {
                self.write(tx, &contract);
                break;
            }
        }
        Ok(())
    }

    /// Returns the PEM bundle that verifiers use to authenticate clean rooms: this CA's certificate, followed by the
    /// certificates of previous CAs.
    pub(super) fn bundle(&self, now: i64) -> String {
        let mut bundle = self.certificate_pem.clone();
        for earlier in self.trusted_predecessors(now) {
            if !bundle.ends_with('\n') {
                bundle.push('\n');
            }
            bundle.push_str(&earlier.ca_cert);
        }
        bundle
    }

    /// Returns the keys of the CAs in the [bundle](Self::bundle).
    pub(super) fn trusted_keys(&self, now: i64) -> Vec<KeyInUse> {
        let earlier = self.trusted_predecessors(now);
        let earlier = earlier.map(|earlier| Some(earlier.written_at.unwrap_or(0)));
        earlier.chain([self.written]).map(KeyInUse::unnamed).collect()
    }

    fn trusted_predecessors(&self, now: i64) -> impl Iterator<Item = &PreviousAuthority> {
        self.earlier.iter().filter(move |earlier| earlier.until >= now)
    }

    pub(super) fn certificate(&self) -> Result<Certificate> {
        Certificate::from_pem(&self.certificate_pem).map_err(|why| KEYS.invalid(why))
    }

    pub(super) fn key(&self) -> Result<SigningKey> {
        SigningKey::from_pem(&self.private_pem).map_err(|why| KEYS.invalid(why))
    }

    /// Converts this CA and its predecessors into a list of previous CAs, dropping any whose issued certificates have
    /// all expired.
    fn into_previous_authorities(self, now: i64) -> crypto::Result<Vec<PreviousAuthority>> {
        let end = Certificate::from_pem(&self.certificate_pem)?.not_after();
        let own = PreviousAuthority {
            ca_cert: self.certificate_pem,
            until: self.issued_until.map_or(end, |until| until.min(end)),
            written_at: self.written,
        };
        let mut all = vec![own];
        all.extend(self.earlier);
        all.retain(|earlier| earlier.until >= now);
        Ok(all)
    }
}

/// Returns the contract's `compromisedBefore` setting, or 0 if it has none. The members have declared the CAs generated
/// for key requests with a lower number compromised.
fn compromised_before(tx: &mut Tx, contract: &str) -> Result<u64> {
    let settings = SETTINGS.get(tx, contract)?;
    let request = settings.as_ref().and_then(|record| record.get("compromisedBefore"));
    let Some(request) = request.filter(|request| !request.is_null()) else {
        return Ok(0);
    };
    // Ignoring an unreadable value would keep a compromised key in use.
    let request = request.as_str().and_then(|request| request.parse().ok());
    request.ok_or_else(|| SETTINGS.invalid("compromisedBefore is not a request ID"))
}

/// Parses a key request ID. IDs start at 1.
fn parse_request_id(request: &str) -> u64 {
    request.parse().unwrap_or_default()
}
