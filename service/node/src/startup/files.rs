//! Reads and writes the files specified in the configuration. Errors identify the setting.

use std::{
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use base64::prelude::*;
use crypto::{Certificate, ExposedKey, shell_path};
use disk::RealDisk;
use handler::StorableJsonError;
use rustix::process::geteuid;
use serde_json::Value;
use strict_input::text::Access;

use crate::{
    NodeError, Result,
    config::{CommandKind, Config, read_text},
    keys::keystore::Identity,
};

/// Reads the text file that `setting` specifies.
pub(crate) fn text(setting: &str, file: &Path) -> Result<String> {
    read_text(file).map_err(|why| file_error(setting, file, why))
}

/// Builds the error for the file that `setting` specifies.
pub(crate) fn file_error(setting: &str, file: &Path, why: impl ToString) -> NodeError {
    NodeError::File { setting: setting.to_owned(), file: file.to_owned(), why: why.to_string() }
}

/// Reads the signed statement about a joining node's host data, if configured, and returns it in base64.
pub(crate) fn statement(config: &Config) -> Result<Option<String>> {
    let CommandKind::Join(join) = &config.command.kind else {
        return Ok(None);
    };
    let Some(file) = &join.code_transparent_statement_path else {
        return Ok(None);
    };
    let bytes = std::fs::read(file);
    let bytes = bytes.map_err(|why| file_error("command.join.code_transparent_statement_path", file, why))?;
    Ok(Some(BASE64_STANDARD.encode(bytes)))
}

/// Rejects a file that is destined for the ledger if a private key was `found` in it.
pub(crate) fn check_public(setting: &str, file: &Path, found: Option<ExposedKey>) -> Result {
    let refused =
        |key| file_error(setting, file, format!("the file contains {key}, which would become public in the ledger"));
    found.map_or(Ok(()), |key| Err(refused(key)))
}

/// Reads the JSON file that `setting` specifies.
pub(crate) fn json(setting: &str, file: &Path) -> Result<Value> {
    handler::from_unique_json(text(setting, file)?.as_bytes())
        .map_err(|why| file_error(setting, file, format!("invalid JSON: {why}")))
}

/// Reads a JSON file that will be stored in the ledger. Numbers that would not keep their exact value are rejected.
pub(crate) fn lossless_json(setting: &str, file: &Path) -> Result<Value> {
    handler::from_storable_json(text(setting, file)?.as_bytes()).map_err(|why| match why {
        StorableJsonError::Json(why) => file_error(setting, file, format!("invalid JSON: {why}")),
        StorableJsonError::Number(number) => file_error(setting, file, number),
    })
}

/// Replaces an output file that `config` specifies.
pub(crate) fn replace_output(config: &Config, setting: &str, file: &Path, content: impl AsRef<[u8]>) -> Result {
    if !config.is_untrusted {
        return replace(setting, file, content);
    }
    if read_text(file).is_ok_and(|present| present.as_bytes() == content.as_ref()) {
        return Ok(());
    }
    // `replace` resolves symbolic links in user space, which the `nosymfollow` mount option does not prevent.
    disk::write_atomically(&RealDisk, file, content.as_ref()).map_err(|why| file_error(setting, file, why))
}

/// Replaces a file atomically, so that concurrent readers never see partial content, or in place if the directory does
/// not allow that. A file that already has the content is left alone, so the call succeeds even on a full disk.
fn replace(setting: &str, file: &Path, content: impl AsRef<[u8]>) -> Result {
    // Replace the target of a symbolic link, not the link itself.
    let target = file.canonicalize().unwrap_or_else(|_| file.to_path_buf());
    if std::fs::metadata(&target).is_ok_and(|found| !found.is_file()) {
        // Write directly to a device or pipe, such as `/dev/null`.
        return write(setting, file, content);
    }
    if std::fs::read(&target).is_ok_and(|present| present == content.as_ref()) {
        return Ok(());
    }
    match strict_input::text::replace(&target, content.as_ref(), Access::Kept) {
        Err(why) if is_fixed(&why) => write(setting, file, content),
        replaced => replaced.map_err(|why| file_error(setting, file, why)),
    }
}

/// Returns whether an error indicates that the file cannot be replaced by renaming, because it is mounted individually
/// into a container or is in a read-only directory.
fn is_fixed(why: &io::Error) -> bool {
    matches!(why.kind(), ErrorKind::ResourceBusy | ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem)
}

/// Writes the file that `setting` specifies, in place.
pub(crate) fn write(setting: &str, file: &Path, content: impl AsRef<[u8]>) -> Result {
    std::fs::write(file, content).map_err(|why| file_error(setting, file, write_error_message(file, &why)))
}

/// Returns a message that explains why a file cannot be written. For a permission error, the message includes the
/// command that grants access.
fn write_error_message(file: &Path, why: &io::Error) -> String {
    if why.kind() != ErrorKind::PermissionDenied {
        return why.to_string();
    }
    let user = geteuid().as_raw();
    let word = shell_path(&absolute(file));
    let command = match std::fs::metadata(file) {
        Ok(found) if found.uid() == user => return format!("{why}. To grant access, run `chmod u+w {word}`"),
        Ok(_) => format!("chown {user} {word}"),
        Err(_) => format!("install -m 644 -o {user} /dev/null {word}"),
    };
    format!("{why}. This process runs as user {user}. To grant access, run `{command}` as root")
}

/// Writes the configured output files: the certificates, the process ID and the node-to-node address. External scripts
/// wait for these files and read them as soon as they exist.
pub(crate) fn write_outputs(config: &Config, identity: &Identity) -> Result {
    let outputs = &config.output_files;
    write_service_certificate(config, &identity.service_certificate)?;
    let self_signed = identity.self_signed.to_pem();
    replace_output(config, "output_files.node_certificate_file", &outputs.node_certificate_file, self_signed)?;
    if let Some(file) = &outputs.pid_file {
        replace_output(config, "output_files.pid_file", file, std::process::id().to_string())?;
    }
    if let Some(file) = &outputs.node_to_node_address_file {
        replace_output(config, "output_files.node_to_node_address_file", file, &config.network.node_to_node.published)?;
    }
    Ok(())
}

/// Writes the service certificate to the configured file, from which members and other programs read it. A joining node
/// has already read the certificate that its operator pinned from that file, so the new content has the same key.
pub(crate) fn write_service_certificate(config: &Config, service: &Certificate) -> Result {
    let file = &config.command.service_certificate_file;
    let written = replace_output(config, "command.service_certificate_file", file, service.to_pem());
    let is_unchanged =
        || read_text(file).is_ok_and(|text| Certificate::from_pem(&text).is_ok_and(|old| old == *service));
    match (&config.command.kind, written) {
        // The operator's copy differs only in its formatting.
        (CommandKind::Join(_), Err(_)) if is_unchanged() => Ok(()),
        // On a joining node, the service certificate file may be mounted read-only. Failing to update it is harmless,
        // because the node needs only the service's public key, which does not change.
        (CommandKind::Join(_), Err(why)) => {
            tracing::warn!(
                %why,
                "failed to update the service certificate file, which still contains the previous certificate"
            );
            Ok(())
        }
        (_, written) => written,
    }
}

/// Returns the absolute form of a path, for messages whose reader may not know the working directory.
pub(crate) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::PermissionsExt};

    use super::*;

    #[test]
    fn file_in_read_only_directory_is_replaced_in_place() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("service_cert.pem");
        fs::write(&file, "the certificate before").unwrap();
        // Make the directory read-only. This has no effect if the test runs as root.
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o500)).unwrap();
        replace("command.service_certificate_file", &file, "another").unwrap();
        assert_eq!(fs::read(&file).unwrap(), b"another");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o700)).unwrap();
    }

    #[test]
    fn replace_preserves_symlinks_and_writes_to_devices() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("certificate.pem");
        let link = folder.path().join("link.pem");
        fs::write(&file, "before").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        replace("a", &link, "after").unwrap();
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(fs::read(&file).unwrap(), b"after");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o640)).unwrap();
        replace("a", &file, "after it").unwrap();
        assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o640);
        replace("a", &file, "after").unwrap();
        let inode = || fs::metadata(&file).unwrap().ino();
        let before = inode();
        replace("a", &file, "after").unwrap();
        assert_eq!(inode(), before, "nothing was written");
        let device = folder.path().join("device");
        std::os::unix::fs::symlink("/dev/null", &device).unwrap();
        replace("a", &device, "x").unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
    }

    #[test]
    fn unwritable_file_error_suggests_command() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("my certificate.pem");
        let advice = || write_error_message(&file, &io::Error::from(ErrorKind::PermissionDenied));
        let user = geteuid().as_raw();
        let word = format!("'{}'", file.display());
        assert!(advice().ends_with(&format!("`install -m 644 -o {user} /dev/null {word}` as root")), "{}", advice());
        std::fs::write(&file, "").unwrap();
        assert!(advice().ends_with(&format!("`chmod u+w {word}`")), "{}", advice());
    }
}
