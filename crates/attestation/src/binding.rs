//! Key binding, which proves that the attested machine requested its evidence for one specific key.

use crypto::sha256;

/// The data that the guest chose to include in its signed attestation evidence, such as the hash of its public key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Bound {
    /// The hex-encoded report data from a CPU attestation report.
    ReportData(String),
    /// Data that a confidential VM's guest passed to its paravisor.
    UserData {
        /// The hex-encoded user data, if present.
        digits: Option<String>,
        /// Whether the virtual TPM's quote also covers the user data (see [`quote_nonce_of`]). Without that, the
        /// paravisor's report does not prove that the quote's PCR values come from the same boot.
        is_quoted: bool,
    },
}

/// The reason why evidence does not bind a key. The messages match Azure CGS.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BindingError {
    /// The report data is not 64 bytes long.
    #[error("Unexpected string length of attestation.report_data: {0}")]
    ReportDataLength(usize),
    /// The report data in the CPU's attestation report was computed for a different public key.
    #[error("Attestation report_data value did not match calculated value.")]
    ReportData,
    /// The paravisor's runtime claims contain no user data.
    #[error("CVM SNP attestation result is missing runtimeClaims 'user-data'.")]
    UserDataMissing,
    /// The user data is not 64 bytes long.
    #[error("Unexpected string length of runtimeClaims user-data: {0}")]
    UserDataLength(usize),
    /// The user data in the paravisor's runtime claims was computed for a different public key.
    #[error("Attestation runtimeClaims user-data value did not match calculated value.")]
    UserData,
    /// The TPM quote does not cover the nonce, so the PCR values may come from a different boot.
    #[error(
        "The quote does not bind the nonce. When a nonce is used, the quote's own nonce must be the SHA-256 hash of \
         the runtimeClaims user-data."
    )]
    Quote,
}

/// Returns the 64 bytes that evidence must bind for a public key: the SHA-256 hash of its PEM exactly as sent, followed
/// by a nonce (D28) or 32 zero bytes.
pub fn report_data_of(pem: &[u8], nonce: Option<&[u8; 32]>) -> [u8; 64] {
    let mut bytes = [0; 64];
    let (digest, rest) = bytes.split_at_mut(32);
    digest.copy_from_slice(&sha256(pem));
    rest.copy_from_slice(nonce.unwrap_or(&[0; 32]));
    bytes
}

/// Returns the nonce that a confidential VM's TPM quote must contain if its evidence binds a nonce (D28). This is the
/// SHA-256 hash of the user data. Without it, a fresh report could be combined with PCR values from a previous boot.
pub fn quote_nonce_of(user_data: &[u8; 64]) -> [u8; 32] {
    sha256(user_data)
}

impl Bound {
    /// Creates the bound data for a confidential VM, from the hex-encoded user data in its runtime claims and the nonce
    /// in its TPM quote.
    pub(crate) fn for_cvm(user_data: Option<&str>, nonce: &[u8]) -> Self {
        let bytes = user_data.and_then(|digits| <[u8; 64]>::try_from(hex::decode(digits).ok()?).ok());
        // Also accept the user data itself as the quote's nonce, because the Confidential Containers guest components
        // use it rather than its hash.
        let is_quoted = bytes.is_some_and(|bytes| quote_nonce_of(&bytes) == nonce || bytes == nonce);
        Self::UserData { digits: user_data.map(str::to_owned), is_quoted }
    }

    /// Checks that the evidence binds a public key, given as its PEM bytes.
    pub fn check_key(&self, pem: &[u8]) -> Result<(), BindingError> {
        self.check_key_and_nonce(pem, None)
    }

    /// Checks that the evidence binds a public key followed by a nonce (D28), or by zeros if `nonce` is `None`.
    pub fn check_key_and_nonce(&self, pem: &[u8], nonce: Option<&[u8; 32]>) -> Result<(), BindingError> {
        self.check(&hex::encode(report_data_of(pem, nonce)))?;
        if nonce.is_some() { self.check_quote() } else { Ok(()) }
    }

    /// Checks that the evidence binds a nonce, regardless of the key.
    pub fn check_nonce(&self, nonce: &[u8; 32]) -> Result<(), BindingError> {
        let (Self::ReportData(found) | Self::UserData { digits: Some(found), .. }) = self else {
            return Err(BindingError::UserDataMissing);
        };
        let key = found.get(..64).unwrap_or_default();
        self.check(&format!("{key}{}", hex::encode(nonce)))?;
        self.check_quote()
    }

    /// Returns the nonces that can bind an attached device, such as a GPU, to this machine. These are the SHA-256 hash
    /// of the 64 bound bytes, which include the machine's key ([`quote_nonce_of`]), and the nonce in the second half of
    /// those bytes, if any.
    pub(crate) fn device_nonces(&self) -> Vec<[u8; 32]> {
        let (Self::ReportData(digits) | Self::UserData { digits: Some(digits), .. }) = self else {
            return Vec::new();
        };
        let Some(bytes) = hex::decode(digits).ok().and_then(|bytes| <[u8; 64]>::try_from(bytes).ok()) else {
            return Vec::new();
        };
        let nonce = bytes.last_chunk::<32>().filter(|nonce| **nonce != [0; 32]);
        [quote_nonce_of(&bytes)].into_iter().chain(nonce.copied()).collect()
    }

    fn check_quote(&self) -> Result<(), BindingError> {
        if matches!(self, Self::UserData { is_quoted: false, .. }) { Err(BindingError::Quote) } else { Ok(()) }
    }

    fn check(&self, wanted: &str) -> Result<(), BindingError> {
        match self {
            Self::ReportData(found) if found.len() != wanted.len() => {
                Err(BindingError::ReportDataLength(found.encode_utf16().count()))
            }
            Self::ReportData(found) if found != wanted => Err(BindingError::ReportData),
            Self::UserData { digits: None, .. } => Err(BindingError::UserDataMissing),
            Self::UserData { digits: Some(found), .. } if found.len() != wanted.len() => {
                Err(BindingError::UserDataLength(found.encode_utf16().count()))
            }
            Self::UserData { digits: Some(found), .. } if !found.eq_ignore_ascii_case(wanted) => {
                Err(BindingError::UserData)
            }
            Self::ReportData(_) | Self::UserData { .. } => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_is_bound_by_digest_followed_by_zeros() {
        let digits = hex::encode(report_data_of(b"abc", None));
        assert_eq!(digits, format!("{}{}", crypto::sha256_hex(b"abc"), "0".repeat(64)));
        let report = |text: &str| Bound::ReportData(text.into());
        let user = |text: &str| Bound::for_cvm(Some(text), b"");
        assert_eq!(report(&digits).check_key(b"abc"), Ok(()));
        assert_eq!(user(&digits.to_uppercase()).check_key(b"abc"), Ok(()));
        assert_eq!(user(&digits).check_key(b"abc"), Ok(()));
    }

    #[test]
    fn d28_nonce_requires_quote_from_same_boot() {
        let pem = b"abc";
        let nonce = &[7; 32];
        let user_data = report_data_of(pem, Some(nonce));
        let bound = |quoted: &[u8]| Bound::for_cvm(Some(&hex::encode(user_data)), quoted);
        let fresh = bound(&quote_nonce_of(&user_data));
        assert_eq!((fresh.check_key_and_nonce(pem, Some(nonce)), fresh.check_nonce(nonce)), (Ok(()), Ok(())));
        let old = bound(&sha256(b"azure-cleanroom"));
        assert_eq!(old.check_key_and_nonce(pem, Some(nonce)), Err(BindingError::Quote));
        assert_eq!(old.check_nonce(nonce), Err(BindingError::Quote));
        // If the evidence binds no nonce from the service, the TPM quote can contain the fixed nonce that Azure CGS
        // uses.
        let plain = Bound::for_cvm(Some(&hex::encode(report_data_of(pem, None))), &sha256(b"azure-cleanroom"));
        assert_eq!(plain.check_key(pem), Ok(()));
    }

    #[test]
    fn error_messages_match_azure_cgs() {
        let digits = hex::encode(report_data_of(b"abc", None));
        let other = format!("{}1", &digits[..127]);
        for (bound, expected) in [
            (Bound::ReportData("ab".into()), "Unexpected string length of attestation.report_data: 2"),
            (Bound::ReportData("é".into()), "Unexpected string length of attestation.report_data: 1"),
            (Bound::ReportData(other.clone()), "Attestation report_data value did not match calculated value."),
            (Bound::ReportData(digits.to_uppercase()), "Attestation report_data value did not match calculated value."),
            (Bound::for_cvm(None, b""), "CVM SNP attestation result is missing runtimeClaims 'user-data'."),
            (Bound::for_cvm(Some(""), b""), "Unexpected string length of runtimeClaims user-data: 0"),
            (
                Bound::for_cvm(Some(&other), b""),
                "Attestation runtimeClaims user-data value did not match calculated value.",
            ),
        ] {
            assert_eq!(bound.check_key(b"abc").unwrap_err().to_string(), expected);
        }
        assert_eq!(Bound::ReportData(digits).check_key(b"abd"), Err(BindingError::ReportData));
    }
}
