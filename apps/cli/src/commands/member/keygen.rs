#![allow(rustdoc::bare_urls, reason = "the help shows examples as they are typed")]

use std::path::{Path, PathBuf};

use crypto::{shell_path, shell_word};
use serde_json::json;
use tasks::{
    error::{Result, bail, usage},
    members::{
        key_files::{self, has_passphrase},
        new_keys::KeyRequest,
    },
};

use crate::{context::Context, output::Table, passphrase};

const DEFAULT_DAYS: u32 = 365;

/// Generate a member's signing key and certificate
///
/// This command writes the private key to NAME_privk.pem and the certificate to NAME_cert.pem. Only you
/// can read the private key, and it never leaves this machine. Send the certificate to the other
/// members. Existing files are kept, and only missing files are generated.
///
///   cgs member keygen ada
///   cgs member keygen ada --dir keys
///
/// The command also writes NAME_enc_privk.pem and NAME_enc_pubk.pem, the recovery key pair for your
/// recovery share. You can skip this key pair with --no-encryption-key, but you will then be unable to
/// help recover the service.
///
/// Use --passphrase to encrypt the private keys. You are prompted for the passphrase unless
/// CGS_PASSPHRASE_FILE points to a file that contains it.
///
///   cgs member keygen ada --passphrase
///
/// After you join, create a spare key with `cgs member spare-key` and store it separately, in case you
/// lose your signing key.
///
/// Use --key to keep the signing key in a PKCS#11 token or Azure Key Vault. The key is generated there
/// if it does not already exist, and only the certificate is written to disk. Add --encryption-key to
/// also generate the recovery key pair, which is always stored in files.
///
///   cgs member keygen ada --key 'pkcs11:token=cgs;object=ada'
///   cgs member keygen ada --key https://ada.vault.azure.net/keys/ada
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MemberKeygenArgs {
    /// The member's name, used in the file names and the certificate
    name: String,
    /// The directory to write the files to
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Also generate a recovery key pair. This is the default unless you use --key
    #[arg(long)]
    encryption_key: bool,
    /// Do not generate a recovery key pair
    #[arg(long, conflicts_with = "encryption_key")]
    no_encryption_key: bool,
    /// Encrypt the private keys with a passphrase
    #[arg(long)]
    passphrase: bool,
    /// Use a key in a PKCS#11 token (pkcs11:…) or Azure Key Vault (https://…)
    #[arg(long, value_name = "REFERENCE")]
    key: Option<PathBuf>,
    /// The certificate's validity period in days
    #[arg(long, default_value_t = DEFAULT_DAYS, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

pub(crate) fn run(args: &MemberKeygenArgs, context: &Context) -> Result {
    let encryption_key = args.encryption_key || (args.key.is_none() && !args.no_encryption_key);
    let mut request = KeyRequest::new(&args.name, &args.dir, encryption_key, args.days)?;
    let has_share_key = request.encryption_key && request.has_share_key()?;
    if request.encryption_key && !has_share_key && request.files.file("cert").exists() {
        return add_share_key(request, args.passphrase, context);
    }
    require_new(&request)?;
    let kept = request.existing_key().filter(|_| args.key.is_none());
    let is_encrypted = args.passphrase || kept.as_deref().and_then(has_passphrase) == Some(true);
    let writes_key = args.key.is_none() && kept.is_none();
    let writes_share_key = request.encryption_key && !has_share_key;
    if args.passphrase && !writes_key && !writes_share_key {
        bail!("--passphrase cannot be used here, because no private key file will be written");
    }
    if is_encrypted && (writes_key || writes_share_key) {
        let first = if writes_key { "privk" } else { "enc_privk" };
        request.files.passphrase = Some(passphrase::new_passphrase(&request.files.file(first))?);
    }
    if let Some(kept) = &kept {
        context.note(format!("{} already exists, so the new certificate will use that key", kept.display()));
    }
    let decryption_key = request.files.file("enc_privk");
    let made = match &args.key {
        Some(key) => request.certify(key, context.reporter())?,
        None => request.generate()?,
    };
    let value = json!({
        "memberId": made.id,
        "certificate": made.certificate,
        "key": made.key,
        "encryptionKey": made.encryption_certificate,
    });
    context.show(&value, || {
        let mut table = Table::pairs();
        table.pair("member ID", &made.id);
        table.pair("certificate", format!("{} (send this to the other members)", made.certificate.display()));
        let keep = if args.key.is_some() { "not exported" } else { "keep this secret" };
        table.pair("private key", format!("{} ({keep})", made.key.display()));
        if let Some(file) = &made.encryption_certificate {
            table.pair("public recovery key", format!("{} (send this too)", file.display()));
            table.pair(
                "private recovery key",
                format!("{} (keep this secret; it decrypts your recovery share)", decryption_key.display()),
            );
        }
        table.to_string()
    })
}

/// Generates a recovery share key pair for a member that already has a signing key. The new private key gets a
/// passphrase if requested or if the signing key has one.
fn add_share_key(mut request: KeyRequest, with_passphrase: bool, context: &Context) -> Result {
    if with_passphrase || has_passphrase(&request.files.file("privk")) == Some(true) {
        request.files.passphrase = Some(passphrase::new_passphrase(&request.files.file("enc_privk"))?);
    }
    let certificate = key_files::read_member_certificate(&request.files.file("cert"), context.reporter())?;
    request.files.write_share_key()?;
    let public = request.files.file("enc_pubk");
    let value =
        json!({ "memberId": certificate.id(), "certificate": request.files.file("cert"), "encryptionKey": public });
    let name = shell_word(&request.files.name);
    let file = request.files.file("cert");
    context.show(&value, || {
        format!(
            "kept the existing {}, and generated a recovery key pair: {} (keep this \
                 secret) and {} (send this to the other members)\nnext, if {name} is already a member: cgs member \
                 add {name} --cert {} --vote\nOnce all members have agreed, {name} must run `cgs service verify` and \
                 `cgs member activate` again",
            file.display(),
            request.files.file("enc_privk").display(),
            public.display(),
            shell_path(&file),
        )
    })
}

/// Fails if the certificate file already exists. This is checked up front because generating a key in a hardware
/// token cannot be undone.
fn require_new(request: &KeyRequest) -> Result {
    let certificate = request.files.file("cert");
    if !certificate.exists() {
        return Ok(());
    }
    Err(usage!(
        "{} already exists, so nothing was written. To renew a certificate, run `cgs member renew`. To create a \
             different member, choose another name or use --dir",
        certificate.display()
    ))
}

/// Generates whichever of a member's two key pairs is missing.
pub(super) fn complete_files(name: &str, directory: &Path, with_passphrase: bool) -> Result {
    let mut request = KeyRequest::new(name, directory, true, DEFAULT_DAYS)?;
    let key = request.files.file("privk");
    let is_encrypted = has_passphrase(&key) == Some(true);
    if with_passphrase && key.exists() && !is_encrypted {
        bail!("{} already exists without a passphrase. Omit --passphrase, or choose another --name", key.display());
    }
    let has_certificate = request.files.file("cert").exists();
    if has_certificate && !key.exists() {
        bail!("{} is missing. Restore it, or choose another --name", key.display());
    }
    if request.has_share_key()? && has_certificate {
        return Ok(());
    }
    if with_passphrase || is_encrypted {
        request.files.passphrase = Some(passphrase::new_passphrase(&key)?);
    }
    if has_certificate { request.files.write_share_key().map(drop) } else { request.generate().map(drop) }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use crypto::wrap;

    use tasks::members::new_keys::MemberFiles;

    use super::*;

    fn generate_files(name: &str, directory: &Path, encryption_key: bool, days: u32) -> Result<MemberFiles> {
        let request = KeyRequest::new(name, directory, encryption_key, days)?;
        if encryption_key {
            request.has_share_key()?;
        }
        require_new(&request)?;
        request.generate()
    }

    #[test]
    fn private_keys_are_owner_only_and_not_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let made = generate_files("ada", directory.path(), true, 1).unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&made.key), mode(&directory.path().join("ada_enc_privk.pem"))), (0o600, 0o600));
        let identity = client::read_identity(&made.certificate, &made.key).unwrap();
        assert_eq!(identity.id(), made.id);
        let public = std::fs::read_to_string(made.encryption_certificate.unwrap()).unwrap();
        wrap::check_encryption_key(&public).unwrap();
        let again = generate_files("ada", directory.path(), false, 1).unwrap_err().to_string();
        assert!(again.contains("ada_cert.pem already exists"), "{again}");
        assert!(generate_files("../x", directory.path(), false, 1).is_err());
    }

    #[test]
    fn only_missing_files_are_generated() {
        let directory = tempfile::tempdir().unwrap();
        let made = generate_files("ada", directory.path(), true, 1).unwrap();
        let read = |name: &str| std::fs::read(directory.path().join(name)).unwrap();
        let keys = || ["ada_privk.pem", "ada_enc_privk.pem", "ada_enc_pubk.pem"].map(read);
        let before = keys();
        std::fs::remove_file(&made.certificate).unwrap();
        generate_files("ada", directory.path(), true, 1).unwrap();
        assert!(keys() == before, "the keys stay");
        client::read_identity(&made.certificate, &made.key).unwrap();

        std::fs::remove_file(&made.certificate).unwrap();
        std::fs::remove_file(&made.key).unwrap();
        std::fs::remove_file(directory.path().join("ada_enc_pubk.pem")).unwrap();
        let half = generate_files("ada", directory.path(), true, 1).unwrap_err().to_string();
        assert!(half.contains("openssl pkey -in "), "{half}");
        assert!(!made.key.exists(), "nothing was written");
    }
}
