//! `cgs data open`, which decrypts data in a clean room.

use std::{
    io::{self, Cursor, Read},
    path::{Path, PathBuf},
};

use client::ClientError;
use crypto::Zeroizing;
use hosting::{local_api, rooms::WORK_DIR_VARIABLE};
use process::environment::variable;
use protocol::owner_access::code::NEEDS_KEY_SERVICE;
use serde_json::json;
use tasks::{
    data::{
        copy::{IoLocation, Progress},
        folder,
    },
    error::{Result, TaskError, bail},
    members::directory::MemberDirectory,
    new_file::{InterruptibleWork, directory, is_in_memory, refuse_existing},
};

use crate::{commands::result::ask_sidecar, context::Context};

/// Number of leading decrypted bytes needed to distinguish a folder archive from a file.
const SNIFF_BYTES: u64 = 1024;

/// Arguments of `cgs data open`.
#[derive(Debug, clap::Args)]
pub(crate) struct OpenArgs {
    /// Data to open, as OWNER/NAME or the ID of its secret
    pub(super) name: String,
    /// File to decrypt; use `-` to read from standard input [default: the file that the sidecar finds]
    file: Option<PathBuf>,

    /// New file or directory on a tmpfs or in $CGS_WORK_DIR; use `-` for standard output
    #[arg(long, value_name = "PATH")]
    pub(super) to: PathBuf,
    /// Address of the sidecar's local API [default: 127.0.0.1, with the port in GOVERNANCE_PORT or 8300]
    #[arg(long, value_name = "HOST:PORT", default_value_t = local_api::address(), hide_default_value = true)]
    sidecar: String,
}

pub(super) async fn run(args: OpenArgs, context: &Context) -> Result {
    let OpenArgs { name, file, to, sidecar } = &args;
    if to != Path::new("-") {
        refuse_existing(to)?;
        refuse_disk(to, variable(WORK_DIR_VARIABLE).as_deref().map(Path::new))?;
    }
    let path: Vec<String> = name.splitn(2, '/').map(encode_segment).collect();
    let path = path.join("/");
    let Some(file) = file else {
        return open_in_sidecar(&args, &path, context).await;
    };
    let answer = match ask_sidecar(sidecar, &format!("/secrets/{path}"), None).await {
        Ok(answer) => answer,
        Err(why) if why.is_refused_with(NEEDS_KEY_SERVICE) => {
            context.note(format!("note: the owner's key service holds the key, so the sidecar finds the granted file, and {} is not read", file.display()));
            return open_in_sidecar(&args, &path, context).await;
        }
        Err(why) => return Err(with_member_names(why, sidecar).await),
    };
    let value = Zeroizing::new(answer.text("/value").to_owned());
    // Open standard input through its device path, so that it can be read like a file.
    let path = if file == Path::new("-") { Path::new("/dev/stdin") } else { file };
    let data = ::sidecar::open_granted(&value, path).await?;
    let from = IoLocation::from_path(file, "standard input");
    let to = IoLocation::from_path(to, "standard output");
    let length = data.length();
    let done = InterruptibleWork::run(move |work| write_plaintext((data, length), &from, &to, work)).await?;
    show(done, context)
}

/// Refuses a destination where rows would outlast a crash, unless the host has `named` a directory there (D205).
fn refuse_disk(to: &Path, named: Option<&Path>) -> Result {
    let parent = directory(to).canonicalize().map_err(TaskError::file(directory(to)))?;
    let named = named.and_then(|named| named.canonicalize().ok());
    if !is_in_memory(&parent) && !named.is_some_and(|named| parent.starts_with(named)) {
        bail!(
            "{} is on a disk. Decrypt to a tmpfs, or into ${WORK_DIR_VARIABLE}, which `cgs room run` sets. Elsewhere, \
             you can set that variable to a directory on an encrypted disk",
            to.display()
        );
    }
    Ok(())
}

/// Has the sidecar find and decrypt the data.
async fn open_in_sidecar(args: &OpenArgs, path: &str, context: &Context) -> Result {
    let data = match local_api::download(&args.sidecar, &format!("/data/{path}")).await {
        Ok(data) => data,
        Err(why) => return Err(with_member_names(why, &args.sidecar).await),
    };
    let from = IoLocation::Stream("the data from the sidecar");
    let to = IoLocation::from_path(&args.to, "standard output");
    let done = InterruptibleWork::run(move |work| write_plaintext((data, None), &from, &to, work)).await?;
    show(done, context)
}

/// Replaces the member IDs in a refusal with names, if the sidecar can list the members.
async fn with_member_names(mut why: TaskError, sidecar: &str) -> TaskError {
    if let TaskError::Client(ClientError::Refused { message, .. }) = &mut why
        && let Ok(listed) = ask_sidecar(sidecar, "/members", None).await
        && let Some(Ok(members)) = listed.body.get("value").cloned().map(serde_json::from_value)
    {
        *message = MemberDirectory::new(members).replace_ids_with_names(message);
    }
    why
}

/// Percent-encodes a URL path segment.
fn encode_segment(segment: &str) -> String {
    let keep = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    segment.bytes().map(|byte| if keep(byte) { char::from(byte).into() } else { format!("%{byte:02X}") }).collect()
}

/// Prints where the decrypted data was written. Prints nothing if it went to standard output.
fn show(done: Option<(PathBuf, u64)>, context: &Context) -> Result {
    let Some((to, size)) = done else { return Ok(()) };
    let kind = if to.is_dir() { "a directory" } else { "a file" };
    context.show(&json!({ "path": to, "size": size }), || {
        format!("decrypted to {} ({kind} with {size} bytes of data)", to.display())
    })
}

/// Writes decrypted data, whose length may be known in advance. Returns the path written and the data size in
/// bytes, or `None` for standard output.
fn write_plaintext(
    (mut content, total): (impl Read, Option<u64>),
    from: &IoLocation,
    to: &IoLocation,
    work: &InterruptibleWork,
) -> Result<Option<(PathBuf, u64)>> {
    let mut progress = Progress::new(total, work);
    let IoLocation::File(path) = to else {
        progress.copy((&mut content, from), (&mut io::stdout().lock(), to))?;
        return Ok(None);
    };
    let mut start = Zeroizing::new(Vec::new());
    Read::take(&mut content, SNIFF_BYTES).read_to_end(&mut start).map_err(from.error_mapper())?;
    let is_folder = folder::is_packed(&start);
    let mut content = Cursor::new(&*start).chain(content);
    // A folder such as `patients` is encrypted as `patients.tar.age`, so also drop the `.tar` extension when unpacking
    // a folder.
    let is_archive = path.extension().is_some_and(|end| end == "tar");
    let path = if is_folder && is_archive { path.with_extension("") } else { path.clone() };
    refuse_existing(&path)?;
    let size = if is_folder {
        work.make_folder(&path, |folder| folder::unpack((&mut content, from), folder, &mut progress))?
    } else {
        work.write_new(&path, 0o600, |output| progress.copy((&mut content, from), (output, to)))?
    };
    progress.end();
    Ok(Some((path, size)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d205_rows_reach_a_disk_only_in_the_named_directory() {
        let disk = Path::new(env!("CARGO_MANIFEST_DIR"));
        let named = disk.join("src");
        refuse_disk(Path::new("/dev/shm/rows"), None).unwrap();
        refuse_disk(&named.join("commands/rows"), Some(&named)).unwrap();
        assert!(refuse_disk(&named.join("rows"), None).is_err());
        assert!(refuse_disk(&named.join("../rows"), Some(&named)).is_err());
    }
}
