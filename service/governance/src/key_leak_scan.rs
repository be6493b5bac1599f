//! Detects private keys in public tables. The service rejects such keys on submission, but ledgers written by older
//! versions can contain them.

use crypto::ExposedKey;
use handler::Output;
use kv::{State, is_public, lossy};
use protocol::api::ExposedRecord;
use schemars::JsonSchema;
use serde::Serialize;

use crate::stored::json_response;

/// Maximum number of records in a response. `cgs ledger verify` lists every record.
const MAX_RECORDS: usize = 100;

/// Public records that contain a private key.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ExposedKeys {
    value: Vec<ExposedRecord>,
}

/// Handles `GET /gov/service/private-keys`, which lists the public records that contain a private key and the
/// transactions that wrote them. Only the current state is searched, whereas `cgs ledger verify` also finds overwritten
/// records.
#[must_use]
pub fn private_keys(state: &State) -> Output<ExposedKeys> {
    let public = state.maps().filter(|(table, _)| is_public(table));
    let records = public.flat_map(|(table, map)| map.iter().map(move |(key, record)| (table, key, record)));
    let found = records.filter_map(|(table, key, record)| {
        let exposed = ExposedKey::find(&record.value)?;
        Some(ExposedRecord {
            table: table.to_owned(),
            key: lossy(key),
            transaction_id: record.written.to_string(),
            form: exposed.form.to_owned(),
        })
    });
    json_response(&ExposedKeys { value: found.take(MAX_RECORDS).collect() })
}

/// Removes private keys from stored PEM data, keeping its certificates and public keys.
pub(crate) fn without_private_keys(stored: String) -> String {
    if ExposedKey::find(stored.as_bytes()).is_none() {
        return stored;
    }
    let blocks = stored.split("-----BEGIN ").skip(1).filter(|block| {
        let label = block.split("-----").next().unwrap_or_default();
        !label.contains("PRIVATE KEY")
    });
    blocks.map(|block| format!("-----BEGIN {}\n", block.trim_end())).collect()
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey};
    use kv::{TxId, WriteSet};
    use ledger::tables;
    use serde_json::json;

    use super::*;
    use crate::testing::body;

    #[test]
    fn private_keys_are_withheld() {
        let key = SigningKey::generate(Curve::P256).unwrap().to_pem().unwrap();
        let mut writes = WriteSet::default();
        writes.put(tables::MEMBERS_CERTS, "ada", key.as_bytes().to_vec());
        writes.put("private", "p", key.as_bytes().to_vec());
        writes.put(tables::MEMBERS_INFO, "ada", "{}");
        let mut state = State::default();
        state.apply(TxId::new(2, 7), &writes);
        let found = body(&private_keys(&state));
        let named = json!({"table": tables::MEMBERS_CERTS, "key": "ada", "transactionId": "2.7", "form": "PEM"});
        assert_eq!(found, json!({"value": [named]}));
        let certificate = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";
        assert_eq!(without_private_keys(certificate.to_owned()), certificate);
        assert_eq!(without_private_keys(format!("{}{certificate}", &*key)), certificate);
        assert_eq!(without_private_keys(format!("{certificate}{}", &*key)), certificate);
        assert_eq!(without_private_keys(key.to_string()), "");
    }
}
