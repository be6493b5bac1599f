//! Parses certificate and key files in the formats used by common tools, certificate authorities and key vaults.

use std::path::Path;

use x509_parser::{certificate::X509Certificate, prelude::FromDer};
use zeroize::Zeroizing;

use crate::{
    Certificate, CryptoError, KeyParts, PeerPublicKey, PublicKey, RsaKey, SigningKey, containers,
    der::{Der, INTEGER, SEQUENCE},
    key_kind,
    key_leak_scan::der_key_format,
    password::DecryptError,
    pem_file::{self, PemBlock, encode_pem},
    wrap,
};

/// A callback that returns a file's passphrase, or the reason why none is available. It is called only for encrypted
/// files.
pub type AskPassphrase<'a> = &'a dyn Fn() -> Result<Zeroizing<String>, String>;

/// A description of the curves supported for member keys, for use in error messages.
pub const SIGNING_CURVES: &str = "members must sign requests with EC keys on P-256, P-384 or P-521";

/// Explains why the requested certificate or key could not be read from a file, and how to fix it. The message never
/// includes the file's contents.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyFileError {
    /// The passphrase is wrong. The value says what it failed to decrypt: `key` or `file`.
    #[error("wrong passphrase for this {0}")]
    Passphrase(&'static str),
    /// The file is malformed or does not contain what was requested.
    #[error("{0}")]
    Content(String),
}

impl From<CryptoError> for KeyFileError {
    fn from(error: CryptoError) -> Self {
        Self::Content(error.to_string())
    }
}

type Result<T, E = KeyFileError> = std::result::Result<T, E>;

/// The PEM label for a PKCS#1 RSA key.
const RSA_LABEL: &str = "RSA PRIVATE KEY";

/// The certificates and keys in a file: PEM, DER, PKCS#7 or PKCS#12.
pub struct KeyFile {
    names: ConversionPaths,
    certificates: Vec<Certificate>,
    /// The public keys in the file, each as SubjectPublicKeyInfo DER.
    public_keys: Vec<Vec<u8>>,
    private_keys: Vec<PrivateKey>,
    has_request: bool,
    /// For a PKCS#7 file, its encoding as OpenSSL's `-inform` option spells it (`pem` or `der`). Used to suggest a
    /// conversion command in error messages.
    pkcs7: Option<&'static str>,
}

impl std::fmt::Debug for KeyFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyFile").field("certificates", &self.certificates.len()).finish_non_exhaustive()
    }
}

/// A private key in its stored format.
enum PrivateKey {
    Pkcs8(Zeroizing<Vec<u8>>),
    Sec1(Zeroizing<Vec<u8>>),
    /// RSA, PKCS#1.
    Pkcs1(Zeroizing<Vec<u8>>),
    /// Encrypted PKCS#8.
    Sealed(Zeroizing<Vec<u8>>),
    /// A key in an unsupported format. The message gives the format's name and a conversion command.
    Other(String),
}

/// Shell-quoted input and output paths for the conversion commands that error messages suggest.
#[derive(Clone)]
struct ConversionPaths {
    from: String,
    to: String,
}

impl ConversionPaths {
    /// Creates the paths for a suggested command that converts the file at `path`. The output path uses the extension
    /// `new.pem`, so that converting `ada.pfx` does not overwrite an existing `ada.pem`.
    fn for_path(path: &Path) -> Self {
        Self { from: shell_path(path), to: shell_path(&path.with_extension("new.pem")) }
    }

    fn unsupported_encryption_message(&self) -> String {
        let Self { from, to } = self;
        format!(
            "the key uses an unsupported encryption scheme. Convert it with: openssl pkcs8 -topk8 -in {from} -out \
             {to}"
        )
    }
}

/// Quotes a string as a single shell word, for commands that users copy into a terminal.
pub fn shell_word(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "_@%+=:,./-".contains(c);
    // Quote a word that starts with `=`, because some shells expand a word such as `=cat` to the program's path.
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Like [`shell_word`], but for a path. A path that starts with a dash is prefixed with `./` so that programs do not
/// mistake it for an option. A lone `-` denotes a standard stream and is left unchanged.
pub fn shell_path(path: &Path) -> String {
    let text = path.display().to_string();
    if text.len() > 1 && text.starts_with('-') { shell_word(&format!("./{text}")) } else { shell_word(&text) }
}

impl KeyFile {
    /// Parses a key file from `bytes`. `path` is only used in error messages.
    ///
    /// # Errors
    /// Fails if the format is unknown, the file is damaged, or the file is encrypted and no passphrase is available.
    pub fn read(path: &Path, bytes: &[u8], passphrase: AskPassphrase<'_>) -> Result<Self> {
        let mut file = Self {
            names: ConversionPaths::for_path(path),
            certificates: Vec::new(),
            public_keys: Vec::new(),
            private_keys: Vec::new(),
            has_request: false,
            pkcs7: None,
        };
        match pem_file::text(bytes) {
            Some(text) if text.contains("-----BEGIN ") => file.take_pem(&text)?,
            Some(text) => {
                // The file may be bare base64 without PEM labels, which is how key vaults return DER.
                let joined: Zeroizing<String> = Zeroizing::new(text.split_whitespace().collect());
                let decoded = base64::Engine::decode(&crate::pem_file::BASE64, joined.as_bytes()).map(Zeroizing::new);
                let decoded = decoded.unwrap_or_default();
                // The decoded content may itself be PEM, because Kubernetes secrets contain base64-encoded PEM.
                match pem_file::text(&decoded) {
                    Some(pem) if pem.contains("-----BEGIN ") => file.take_pem(&pem)?,
                    _ => file.take_der(&decoded, passphrase)?,
                }
            }
            None => file.take_der(bytes, passphrase)?,
        }
        Ok(file)
    }

    fn take_pem(&mut self, text: &str) -> Result<()> {
        for block in pem_file::blocks(text).map_err(KeyFileError::Content)? {
            self.take_block(block)?;
        }
        Ok(())
    }

    fn take_block(&mut self, block: PemBlock) -> Result<()> {
        let ConversionPaths { from, to } = &self.names;
        match block.label.as_str() {
            "CERTIFICATE" | "X509 CERTIFICATE" => self.certificates.push(Certificate::from_der(&block.contents)?),
            "TRUSTED CERTIFICATE" => {
                // Strip the trust settings that OpenSSL appends to the certificate.
                let mut rest = Der(&block.contents);
                rest.any();
                let length = block.contents.len() - rest.0.len();
                self.certificates.push(Certificate::from_der(block.contents.get(..length).unwrap_or_default())?);
            }
            "PKCS7" | "CMS" => self.take_pkcs7(&block.contents, "pem")?,
            "PUBLIC KEY" => self.public_keys.push(block.contents.to_vec()),
            "RSA PUBLIC KEY" => self.public_keys.push(rsa_spki(&block.contents)?),
            "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => self.has_request = true,
            "ENCRYPTED PRIVATE KEY" => self.private_keys.push(PrivateKey::Sealed(block.contents)),
            _ if block.has_old_encryption => {
                self.private_keys.push(PrivateKey::Other(self.names.unsupported_encryption_message()));
            }
            "PRIVATE KEY" => self.private_keys.push(PrivateKey::Pkcs8(block.contents)),
            "EC PRIVATE KEY" => self.private_keys.push(PrivateKey::Sec1(block.contents)),
            RSA_LABEL => self.private_keys.push(PrivateKey::Pkcs1(block.contents)),
            "OPENSSH PRIVATE KEY" => self.private_keys.push(PrivateKey::Other(format!(
                "the key is in OpenSSH format. Convert it with: cp {from} {to} && ssh-keygen -p -m PKCS8 -f {to}"
            ))),
            label if label.contains("PRIVATE KEY") => {
                self.private_keys.push(PrivateKey::Other(format!("the key type is {label:?}, but {SIGNING_CURVES}")));
            }
            _ => {}
        }
        Ok(())
    }

    fn take_der(&mut self, bytes: &[u8], passphrase: AskPassphrase<'_>) -> Result<()> {
        if containers::is_pkcs12(bytes) {
            return self.take_pkcs12(bytes, passphrase);
        }
        if containers::pkcs7(bytes).is_some() {
            return self.take_pkcs7(bytes, "der");
        }
        let owned = || Zeroizing::new(bytes.to_vec());
        match der_key_format(bytes) {
            Some("PKCS#8") => self.private_keys.push(PrivateKey::Pkcs8(owned())),
            Some("PKCS#8, encrypted") => self.private_keys.push(PrivateKey::Sealed(owned())),
            Some("SEC 1") => self.private_keys.push(PrivateKey::Sec1(owned())),
            Some(form) => {
                self.private_keys.push(PrivateKey::Other(format!("the key type is {form}, but {SIGNING_CURVES}")))
            }
            None => match Certificate::from_der(bytes) {
                Ok(certificate) => self.certificates.push(certificate),
                Err(_) if KeyParts::from_spki_der(bytes).is_ok() => self.public_keys.push(bytes.to_vec()),
                Err(why) if bytes.first() == Some(&SEQUENCE) => return Err(why.into()),
                Err(_) => {
                    return Err(KeyFileError::Content(
                        "the format is not recognised (supported formats are PEM, DER, PKCS#7 and PKCS#12)".into(),
                    ));
                }
            },
        }
        Ok(())
    }

    fn take_pkcs7(&mut self, bytes: &[u8], encoding: &'static str) -> Result<()> {
        self.pkcs7 = Some(encoding);
        for der in containers::pkcs7(bytes).unwrap_or_default() {
            self.certificates.push(Certificate::from_der(&der)?);
        }
        Ok(())
    }

    fn take_pkcs12(&mut self, bytes: &[u8], passphrase: AskPassphrase<'_>) -> Result<()> {
        // Try an empty passphrase first, because key vaults export files without one.
        let opened = match containers::decrypt_pkcs12(bytes, "") {
            Err(DecryptError::Passphrase) => containers::decrypt_pkcs12(bytes, &ask(passphrase)?),
            opened => opened,
        };
        let contents = opened.map_err(|closed| match closed {
            DecryptError::Passphrase => KeyFileError::Passphrase("file"),
            DecryptError::Algorithm => KeyFileError::Content(format!(
                "this PKCS#12 file uses an unsupported encryption scheme. Convert it to PEM with: openssl pkcs12 -in \
                 {} -out {}",
                self.names.from, self.names.to
            )),
        })?;
        for der in contents.certificates {
            self.certificates.push(Certificate::from_der(&der)?);
        }
        self.private_keys.extend(contents.keys.into_iter().map(PrivateKey::Pkcs8));
        Ok(())
    }

    /// Returns all certificates, in file order.
    pub fn certificates(&self) -> &[Certificate] {
        &self.certificates
    }

    /// Returns whether the file contains a private key, which must not be published with the certificates.
    pub fn has_private_key(&self) -> bool {
        !self.private_keys.is_empty()
    }

    /// Returns the end-entity certificate. In a chain, this is the certificate that issued none of the others.
    ///
    /// # Errors
    /// Fails if the file contains no certificate or several end-entity certificates.
    pub fn certificate(&self) -> Result<&Certificate> {
        let issued_another = |issuer: &Certificate| {
            self.certificates.iter().any(|other| other != issuer && issuer_name_matches(other, issuer))
        };
        let mut meant: Vec<&Certificate> = self.certificates.iter().filter(|cert| !issued_another(cert)).collect();
        meant.dedup();
        match (meant.as_slice(), self.certificates.first()) {
            ([one], _) => Ok(one),
            ([], Some(first)) => Ok(first),
            ([], None) => Err(KeyFileError::Content(format!(
                "expected a certificate, but the file contains {}",
                self.describe_contents()
            ))),
            (many, _) => Err(KeyFileError::Content(format!(
                "the file contains {} certificates that do not form a chain. Write the first certificate ({}) to a \
                 separate file with: {}",
                many.len(),
                many.first().map(|cert| cert.subject()).unwrap_or_default(),
                self.command_for_first()
            ))),
        }
    }

    fn command_for_first(&self) -> String {
        let ConversionPaths { from, to } = &self.names;
        match self.pkcs7 {
            Some(encoding) => {
                format!("openssl pkcs7 -inform {encoding} -print_certs -in {from} | openssl x509 -out {to}")
            }
            None => format!("openssl x509 -in {from} -out {to}"),
        }
    }

    /// Returns [`Self::certificate`] if its key can sign member requests.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::certificate`], or if the key type is unsupported.
    pub fn member_certificate(&self) -> Result<&Certificate> {
        let certificate = self.certificate()?;
        check_member_key(certificate).map(|()| certificate)
    }

    /// Returns the certificate that matches `key`, if any.
    pub fn certificate_for(&self, key: &PublicKey) -> Option<&Certificate> {
        self.certificates.iter().find(|certificate| certificate.spki_der() == key.spki_der())
    }

    /// Returns the member signing key in this file.
    ///
    /// # Errors
    /// Fails if the file contains no private key, the key type is unsupported, or the key is encrypted and no
    /// passphrase is available.
    pub fn signing_key(&self, passphrase: AskPassphrase<'_>) -> Result<SigningKey> {
        let mut why = KeyFileError::Content(format!(
            "expected a private key, but the file contains {}",
            self.describe_contents()
        ));
        for key in &self.private_keys {
            match key.open(&self.names, passphrase) {
                Ok(key) => return Ok(key),
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// Returns the PEM-encoded RSA private key for decrypting a recovery share.
    ///
    /// # Errors
    /// Fails if the file contains no RSA private key, or the key is encrypted and no passphrase is available.
    pub fn decryption_key(&self, passphrase: AskPassphrase<'_>) -> Result<Zeroizing<String>> {
        let mut why = KeyFileError::Content(format!(
            "expected an RSA private key, but the file contains {}",
            self.describe_contents()
        ));
        for key in &self.private_keys {
            let pem = match key {
                PrivateKey::Pkcs1(der) => pem_of(RSA_LABEL, der),
                PrivateKey::Pkcs8(der) => pem_of("PRIVATE KEY", der),
                PrivateKey::Sealed(sealed) => match decrypt_pkcs8(sealed, &self.names, passphrase) {
                    Ok(der) => pem_of("PRIVATE KEY", &der),
                    Err(error) => {
                        why = error;
                        continue;
                    }
                },
                PrivateKey::Sec1(_) | PrivateKey::Other(_) => continue,
            };
            if wrap::check_decryption_key(&pem).is_ok() {
                return Ok(pem);
            }
        }
        Err(why)
    }

    /// Returns a PEM-encoded RSA public key for encrypting recovery shares, taken from either a public key or a
    /// certificate in the file.
    ///
    /// # Errors
    /// Fails if the file contains no public key, or the key's type or size is unsupported.
    pub fn encryption_key(&self) -> Result<String> {
        let certified = self.certificates.iter().map(Certificate::spki_der);
        let mut keys = self.public_keys.iter().map(Vec::as_slice).chain(certified).peekable();
        let Some(first) = keys.peek().copied() else {
            let how = match self.has_private_key() {
                true => format!(
                    ". Extract the public key with: openssl pkey -in {} -pubout -out {}. If someone sent you their \
                     private key, tell them that it is compromised",
                    self.names.from, self.names.to
                ),
                false => String::new(),
            };
            return Err(KeyFileError::Content(format!(
                "expected a public key, but the file contains {}{how}",
                self.describe_contents()
            )));
        };
        let usable = keys.find_map(|spki| {
            let key = PeerPublicKey::from_spki_der(spki).ok().filter(PeerPublicKey::is_rsa)?;
            let pem = encode_pem(&pem::Pem::new("PUBLIC KEY", key.spki_der()));
            wrap::check_encryption_key(&pem).is_ok().then_some(pem)
        });
        let kind = key_kind(first);
        usable.ok_or_else(|| {
            KeyFileError::Content(format!(
                "the key is {kind}, but recovery shares require an RSA key of 2048 to 8192 bits"
            ))
        })
    }

    /// Derives the public key (SubjectPublicKeyInfo DER) for each private key in the file. Encrypted keys and key types
    /// other than EC and RSA are skipped.
    pub fn derived_public_keys(&self) -> Vec<Vec<u8>> {
        let of_ec = |key: Result<SigningKey>| key.ok().map(|key| key.public().spki_der().to_vec());
        let derived = |key: &PrivateKey| match key {
            PrivateKey::Pkcs8(der) => of_ec(SigningKey::from_pkcs8_der(der).map_err(Into::into))
                .or_else(|| RsaKey::from_pkcs8_der(der).and_then(|key| key.public_der()).ok()),
            PrivateKey::Sec1(der) => of_ec(SigningKey::from_sec1_der(der).map_err(Into::into)),
            PrivateKey::Pkcs1(der) => RsaKey::from_pkcs1_der(der).and_then(|key| key.public_der()).ok(),
            PrivateKey::Sealed(_) | PrivateKey::Other(_) => None,
        };
        self.private_keys.iter().filter_map(derived).collect()
    }

    /// Describes the file's contents for an error message.
    fn describe_contents(&self) -> &'static str {
        match (self.certificates.is_empty(), self.private_keys.is_empty(), self.public_keys.is_empty()) {
            (false, ..) => "a certificate",
            (_, false, _) => "a private key",
            (.., false) => "a public key",
            _ if self.has_request => "a certificate signing request, which a CA must sign first",
            _ => "no keys or certificates",
        }
    }
}

impl PrivateKey {
    fn open(&self, names: &ConversionPaths, passphrase: AskPassphrase<'_>) -> Result<SigningKey> {
        match self {
            Self::Pkcs8(der) => Ok(SigningKey::from_pkcs8_der(der)?),
            Self::Sec1(der) => Ok(SigningKey::from_sec1_der(der)?),
            Self::Pkcs1(_) => {
                Err(KeyFileError::Content(format!("the key type is {RSA_LABEL:?}, but {SIGNING_CURVES}")))
            }
            Self::Other(why) => Err(KeyFileError::Content(why.clone())),
            Self::Sealed(sealed) => Ok(SigningKey::from_pkcs8_der(&decrypt_pkcs8(sealed, names, passphrase)?)?),
        }
    }
}

/// Decrypts a PKCS#8 key.
fn decrypt_pkcs8(sealed: &[u8], names: &ConversionPaths, passphrase: AskPassphrase<'_>) -> Result<Zeroizing<Vec<u8>>> {
    containers::open_key(sealed, &ask(passphrase)?).map_err(|closed| match closed {
        DecryptError::Passphrase => KeyFileError::Passphrase("key"),
        DecryptError::Algorithm => KeyFileError::Content(names.unsupported_encryption_message()),
    })
}

fn pem_of(label: &str, der: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(encode_pem(&pem::Pem::new(label, der)))
}

/// Checks that a certificate's key can sign member requests.
///
/// # Errors
/// For an unsupported key, returns an error that gives the key's type and lists the supported types.
pub fn check_member_key(certificate: &Certificate) -> Result<()> {
    let Err(why) = certificate.public_key().and_then(|key| key.check_point()) else {
        return Ok(());
    };
    let kind = key_kind(certificate.spki_der());
    let why = if ["EC on P-256", "EC on P-384", "EC on P-521"].contains(&kind.as_str()) {
        format!(" ({why})")
    } else {
        String::new()
    };
    Err(KeyFileError::Content(format!("the key is {kind}{why}, but {SIGNING_CURVES}")))
}

/// Returns whether `certificate`'s issuer name equals `issuer`'s subject. The signature is not checked.
fn issuer_name_matches(certificate: &Certificate, issuer: &Certificate) -> bool {
    let parse = |certificate: &Certificate| -> Option<(Vec<u8>, Vec<u8>)> {
        let (_, parsed) = X509Certificate::from_der(certificate.der()).ok()?;
        Some((parsed.issuer().as_raw().to_vec(), parsed.subject().as_raw().to_vec()))
    };
    parse(certificate).zip(parse(issuer)).is_some_and(|((issuer, _), (_, subject))| issuer == subject)
}

fn ask(passphrase: AskPassphrase<'_>) -> Result<Zeroizing<String>> {
    passphrase().map_err(|why| KeyFileError::Content(format!("the file is protected by a passphrase: {why}")))
}

/// Converts an RSA public key from PKCS#1 to SubjectPublicKeyInfo.
fn rsa_spki(pkcs1: &[u8]) -> Result<Vec<u8>> {
    let numbers = Der::only_sequence(pkcs1).and_then(|mut key| Some((key.take(INTEGER)?, key.take(INTEGER)?)));
    let (n, e) = numbers.ok_or_else(|| KeyFileError::Content("the public key is damaged".into()))?;
    Ok(KeyParts::Rsa { n: n.to_vec(), e: e.to_vec() }.to_spki_der()?)
}

#[cfg(test)]
mod tests;
