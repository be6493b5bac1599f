//! Fuzz target for paravisor reports and their runtime claims.

use attestation::{
    Cvm,
    cvm::{RuntimeClaims, parts},
    snp::SIZE,
};

use super::{also_verifies_signature, check, cvm_evidence, verify};

/// Uses the input as a paravisor report, both alone and inside genuine evidence, and as runtime claims.
///
/// # Panics
/// Panics if the parser returns parts that are not in the input, or if claims that are not bound to the report verify.
pub fn run(data: &[u8]) {
    claims(data);
    match parts(data, None) {
        Ok((report, found)) => {
            assert_eq!((report.len(), report), (SIZE, &data[32..32 + SIZE]));
            assert_eq!(parts(data, Some(report)), Ok((report, found)));
            let end = 32 + SIZE + 20 + found.len();
            assert_eq!(found, &data[32 + SIZE + 20..end]);
            assert!(data[end..].iter().all(|byte| *byte == 0));
            claims(found);
        }
        Err(rejection) => return check(&rejection),
    }
    if !also_verifies_signature(data) {
        return;
    }
    let changed = Cvm { hcl_report: data.to_vec(), ..cvm_evidence().clone() };
    if let Some(claims) = verify(&changed) {
        assert_eq!(Some(claims), verify(cvm_evidence()));
        assert_eq!(parts(data, None), parts(&cvm_evidence().hcl_report, None));
    }
}

fn claims(data: &[u8]) {
    match RuntimeClaims::parse(data) {
        Ok(claims) => {
            let again = serde_json::to_vec(claims.json()).expect("JSON");
            assert_eq!(RuntimeClaims::parse(&again).as_ref(), Ok(&claims));
            assert!(claims.attestation_key().spki_der().len() > 256, "a key of less than 2048 bits");
            assert!(claims.user_data().is_none_or(|text| text.len() <= data.len()));
        }
        Err(rejection) => check(&rejection),
    }
}
