//! The nested form of confidential VM evidence, `{vtpm, gpu, userDataDocument}`, which Azure's attestation agent
//! returns after version 8.0.0.
//!
//! The guest's user data is the hash of a JSON document, which holds the report data and the number of GPUs. The
//! GPUs sign the first half of the CPU's report data, which is the hash of the runtime claims and therefore covers
//! that document and the key in it.

use crypto::sha256;
use serde::Deserialize;
use serde_json::{Value, json};
use strict_input::json::from_unique_json;

use super::{APPRAISED_GPU_CLAIMS, Cvm, GPU_COUNT};
use crate::{
    Bound, Check, Proven, Rejection, Result, Trail, Verifier,
    kinds::{
        ParsedEvidence, Platform, base64, decode, deserialize_fields,
        gpu::{GPUS_FIELD, Gpus, REFERENCES_FIELD},
        identity, reject,
    },
    report_data_of,
};

/// The field that marks the nested form, and holds what the flat form has at its top level.
pub(in crate::kinds) const VTPM_FIELD: &str = "vtpm";

/// The only version of the user data document that Azure defines.
const DOCUMENT_VERSION: u64 = 1;

/// Confidential VM evidence with a user data document.
#[derive(Debug)]
struct NestedCvm {
    machine: Cvm,
    /// The document's exact bytes, because their hash is signed.
    document: Vec<u8>,
    gpus: Option<Gpus>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NestedFields {
    vtpm: Value,
    gpu: Option<GpuFields>,
    user_data_document: Option<String>,
    #[serde(default)]
    gpu_references: Value,
}

#[derive(Deserialize)]
struct GpuFields {
    evidences: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct UserDataDocument {
    version: u64,
    report_data: String,
    gpu_count: u64,
}

/// Parses evidence in the nested form. Without a document, the user data must bind the key directly, as in the flat
/// form.
pub(in crate::kinds) fn parse(json: Value) -> Result<Box<dyn ParsedEvidence>> {
    if json.get(GPUS_FIELD).is_some_and(|gpus| !gpus.is_null()) {
        return Err(reject("`gpus` beside `vtpm`. Send the GPU reports in `gpu.evidences`"));
    }
    let fields: NestedFields = deserialize_fields(json)?;
    let machine = super::parse(fields.vtpm)?;
    let gpus = fields.gpu.map(|gpu| Gpus::parse(gpu.evidences, fields.gpu_references));
    match (fields.user_data_document.filter(|text| !text.is_empty()), gpus.transpose()?) {
        (Some(document), gpus) => {
            Ok(Box::new(NestedCvm { machine, document: decode("userDataDocument", &document)?, gpus }))
        }
        (None, None) => Ok(Box::new(machine)),
        (None, Some(_)) => Err(reject("`gpu` without `userDataDocument`")),
    }
}

impl NestedCvm {
    /// Verifies the GPUs and the document, given the result of verifying the machine itself.
    fn verify_attachments(&self, mut proven: Proven, trail: &mut Trail) -> Result<Proven> {
        if let Some(gpus) = &self.gpus {
            let report_data = proven.snp.as_ref().map(|snp| snp.report.report_data());
            let nonce = report_data.and_then(|bytes| bytes.first_chunk::<32>().copied());
            gpus.verify_attached(&mut proven, nonce.as_slice(), trail)?;
        }
        let verified_count = proven.claims.get("machine-gpu-count").and_then(Value::as_u64);
        let verified_count = verified_count.unwrap_or_default();
        let report_data = self.check_document(&proven.bound, verified_count);
        let report_data = trail.record(Check::CvmUserData, report_data)?;
        proven.bound = Bound::for_cvm(Some(&hex::encode(report_data)), &self.machine.nonce);
        // The same report proves different claims without its document, so the two must not share an identity.
        proven.identity = identity(proven.platform, &[proven.identity, sha256(&self.document)]);
        proven.claims.insert(GPU_COUNT.to_owned(), verified_count.into());
        // Azure refuses evidence that fails any part of the appraisal, so these claims are either all true or absent.
        if proven.claims.get("machine-gpu-measres").is_some_and(|result| result == "success") {
            proven.claims.extend(APPRAISED_GPU_CLAIMS.map(|name| (name.to_owned(), true.into())));
        }
        Ok(proven)
    }

    /// Checks that `user_data` binds the document, and that the document counts exactly the GPUs that were verified.
    /// Returns the document's report data.
    fn check_document(&self, user_data: &Bound, verified_count: u64) -> Result<[u8; 64]> {
        let rejection = |expected: &str, found: String| Rejection::new(Check::CvmUserData, expected, found);
        // A document is bound in the same way as a key: its hash, followed by zeros.
        if user_data.check_key(&self.document).is_err() {
            let expected = format!("the user data {}", hex::encode(report_data_of(&self.document, None)));
            return Err(rejection(&expected, "runtime claims with other user data".into()));
        }
        let malformed = |found: String| rejection("a version 1 document with 64 bytes of report data", found);
        let document = from_unique_json(&self.document).and_then(serde_json::from_value::<UserDataDocument>);
        let document = document.map_err(|why| malformed(why.to_string()))?;
        if document.version != DOCUMENT_VERSION {
            return Err(malformed(format!("version {}", document.version)));
        }
        if document.gpu_count != verified_count {
            let expected = format!("reports from {} GPUs", document.gpu_count);
            return Err(rejection(&expected, format!("reports from {verified_count}")));
        }
        let report_data = decode("reportData", &document.report_data).map_err(|why| malformed(why.found))?;
        let length = report_data.len();
        report_data.try_into().map_err(|_| malformed(format!("{length} bytes of report data")))
    }
}

impl ParsedEvidence for NestedCvm {
    fn platform(&self) -> Platform {
        Platform::SnpCvm
    }

    fn to_json(&self) -> Value {
        let mut json = json!({ VTPM_FIELD: self.machine.to_json(), "userDataDocument": base64(&self.document) });
        if let (Some(gpus), Some(members)) = (&self.gpus, json.as_object_mut()) {
            members.insert("gpu".to_owned(), json!({ "evidences": gpus.to_list() }));
            if !gpus.references().is_empty() {
                members.insert(REFERENCES_FIELD.to_owned(), json!(gpus.references()));
            }
        }
        json
    }

    fn checks(&self) -> Vec<Check> {
        let of_gpus = self.gpus.iter().flat_map(Gpus::attached_checks);
        let checks = self.machine.checks().into_iter().chain(of_gpus);
        checks.chain([Check::CvmUserData]).collect()
    }

    fn verify(&self, verifier: &mut Verifier, trail: &mut Trail) -> Result<Proven> {
        let proven = self.machine.verify(verifier, trail)?;
        self.verify_attachments(proven, trail)
    }

    fn unchecked(&self) -> Vec<&'static str> {
        let of_gpus = self.gpus.iter().flat_map(Gpus::unchecked_properties);
        self.machine.unchecked().into_iter().chain(of_gpus).collect()
    }

    fn snp_report(&self) -> Option<(&[u8], &str)> {
        self.machine.snp_report()
    }

    fn replace_chain(&mut self, chain: String) {
        self.machine.replace_chain(chain);
    }
}

#[cfg(test)]
mod tests;
