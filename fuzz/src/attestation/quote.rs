//! Fuzz target for vTPM quotes.

use std::sync::LazyLock;

use attestation::cvm::{Quote, RuntimeClaims, parts};
use crypto::PeerPublicKey;

use super::{check, cvm_evidence};

/// Key that signed the genuine quote.
static KEY: LazyLock<PeerPublicKey> = LazyLock::new(|| {
    let (_, claims) = parts(&cvm_evidence().hcl_report, None).expect("it is genuine");
    RuntimeClaims::parse(claims).expect("they are genuine").attestation_key().clone()
});

/// Verifies the input as a TPM quote.
///
/// # Panics
/// Panics if a quote verifies that the attestation key did not sign, or that covers different PCR values.
pub fn run(data: &[u8]) {
    let machine = cvm_evidence();
    let quote = match Quote::parse(data) {
        Ok(quote) => quote,
        Err(rejection) => return check(&rejection),
    };
    assert!(quote.attest().len() + 8 < data.len() && data[2..].starts_with(quote.attest()));
    let numbers = machine.pcrs.keys().copied();
    let checks =
        [quote.check_nonce(&machine.nonce), quote.check_selection(numbers), quote.check_digest(machine.pcrs.values())];
    checks.iter().filter_map(|result| result.as_ref().err()).for_each(check);
    let genuine = Quote::parse(&machine.quote).expect("it is genuine");
    match quote.check_signature(&KEY) {
        Ok(()) => {
            assert_eq!(quote.attest(), genuine.attest(), "the key did not sign this quote");
            assert!(checks.iter().all(Result::is_ok));
        }
        Err(rejection) => check(&rejection),
    }
}
