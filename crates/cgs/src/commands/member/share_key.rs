//! The private key that decrypts a member's recovery share.

use std::path::{Path, PathBuf};

use client::ClientError;
use crypto::Zeroizing;
use signer::KeyReference;

use crate::{
    context::Context,
    error::{Result, usage},
    support::key_files,
};

/// File name suffix of a member's signing key, as written by `cgs member keygen`. `SHARE_KEY_SUFFIX` is the suffix of the
/// recovery share's key.
const SIGNING_KEY_SUFFIX: &str = "_privk.pem";
/// File name suffix of a member's certificate, from which the base name is taken if the signing key is in a hardware
/// token or vault.
const CERTIFICATE_SUFFIX: &str = "_cert.pem";
const SHARE_KEY_SUFFIX: &str = "_enc_privk.pem";

pub(super) struct ShareKey {
    file: PathBuf,
    pem: Zeroizing<String>,
}

impl ShareKey {
    /// Reads the key from the given file or, by default, from the file next to the member's signing key.
    pub(super) fn find(given: Option<&Path>, context: &Context) -> Result<Self> {
        let file = match given {
            Some(file) => file.to_owned(),
            None => default_share_key_path(context)?,
        };
        let pem = key_files::read_share_decryption_key(&file)?;
        Ok(Self { file, pem })
    }

    /// Decrypts the member's recovery share.
    pub(super) fn open(&self, encrypted: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
        crypto::wrap::rsa_oaep_decrypt(&self.pem, encrypted).map_err(|_| {
            usage!(
                "{} cannot decrypt your recovery share, which was encrypted with a different key. Pass the matching \
                 private key with --encryption-key",
                self.file.display()
            )
        })
    }
}

/// Returns the path of the recovery share's key, which is stored next to the member's signing key.
fn default_share_key_path(context: &Context) -> Result<PathBuf> {
    let profile = context.profiles()?.load(&context.profile()?)?;
    let member_key = profile.member_key_file.ok_or(ClientError::NoIdentity)?;
    let (near, ending) = match profile.member_certificate_file {
        // The signing key is in a hardware token or vault, so look next to the certificate instead.
        Some(certificate) if KeyReference::parse(&member_key).is_some() => (certificate, CERTIFICATE_SUFFIX),
        _ => (member_key, SIGNING_KEY_SUFFIX),
    };
    let name = near.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let file = name
        .strip_suffix(ending)
        .map(|name| near.with_file_name(format!("{name}{SHARE_KEY_SUFFIX}")));
    file.filter(|file| file.exists()).ok_or_else(|| {
        let beside = near.parent().unwrap_or(Path::new(".")).display();
        usage!(
            "could not find the private key for your recovery share in {beside}. Pass its path with --encryption-key"
        )
    })
}
