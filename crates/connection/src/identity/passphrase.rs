//! Reads the passphrase of an encrypted private key from a file, the environment or a prompt. Command-line arguments
//! are not supported, because every process on the machine can read them.

use std::{
    collections::BTreeMap,
    env,
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use crypto::Zeroizing;
use parking_lot::Mutex;

use super::{PASSPHRASE, PASSPHRASE_FILE};
use crate::Result;

/// Maximum size of a passphrase file, in bytes.
const MAX_PASSPHRASE_FILE_BYTES: u64 = 1 << 16;

/// Passphrases registered with [`keep_passphrase`], by key file path.
static PASSPHRASE_CACHE: Mutex<BTreeMap<PathBuf, Zeroizing<String>>> = Mutex::new(BTreeMap::new());

/// A callback that prompts for a key file's passphrase. An error explains why prompting is not possible.
pub type Prompt = fn(&Path) -> Result<Zeroizing<String>, String>;

static PROMPT: OnceLock<Prompt> = OnceLock::new();

/// Installs a process-wide prompt for passphrases that are not in the environment. Without a prompt, reading an
/// encrypted key fails with an error that mentions the environment variables. Only the first call has an effect.
pub fn ask_passphrases_with(prompt: Prompt) {
    let _ = PROMPT.set(prompt);
}

/// Caches a key file's passphrase for the lifetime of the process. The cached passphrase takes precedence over all
/// other sources.
pub fn keep_passphrase(file: &Path, passphrase: Zeroizing<String>) {
    PASSPHRASE_CACHE.lock().insert(file.to_path_buf(), passphrase);
}

/// Returns a key file's passphrase. The sources are tried in this order: [`keep_passphrase`], the file specified by
/// [`PASSPHRASE_FILE`], [`PASSPHRASE`], and the prompt.
///
/// # Errors
/// A message explaining why no passphrase is available and how to provide one.
pub fn passphrase_for(file: &Path) -> Result<Zeroizing<String>, String> {
    find_passphrase(file, PROMPT.get())
}

/// Like [`passphrase_for`], but never prompts.
pub fn passphrase_without_prompt(file: &Path) -> Result<Zeroizing<String>, String> {
    find_passphrase(file, None)
}

fn find_passphrase(file: &Path, prompt: Option<&Prompt>) -> Result<Zeroizing<String>, String> {
    if let Some(kept) = PASSPHRASE_CACHE.lock().get(file) {
        return Ok(kept.clone());
    }
    let kept = env::var_os(PASSPHRASE_FILE).filter(|name| !name.is_empty());
    if let Some(kept) = kept {
        let kept = Path::new(&kept);
        return read_first_line(kept)
            .map_err(|why| format!("cannot read {} ({PASSPHRASE_FILE}): {why}", kept.display()));
    }
    if let Ok(passphrase) = env::var(PASSPHRASE) {
        return Ok(Zeroizing::new(passphrase));
    }
    let how = format!("save it in a file that only you can read, and set {PASSPHRASE_FILE} to that file's path");
    match prompt {
        Some(prompt) => prompt(file).map_err(|why| format!("{why}; {how}")),
        None => Err(how),
    }
}

/// Reads the first line of a text file. Supports encodings such as the UTF-16 that PowerShell writes.
fn read_first_line(file: &Path) -> io::Result<Zeroizing<String>> {
    let text = File::open(file)
        .and_then(|file| strict_input::text::read(file, MAX_PASSPHRASE_FILE_BYTES))
        .map(Zeroizing::new)?;
    Ok(Zeroizing::new(text.lines().next().unwrap_or_default().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passphrase_is_first_line_of_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let first_line = |content: &[u8]| {
            std::fs::write(file.path(), content).unwrap();
            read_first_line(file.path()).unwrap().to_string()
        };
        for text in ["a b ", "a b \n", "a b \r\nmore", "\u{feff}a b \n"] {
            assert_eq!(first_line(text.as_bytes()), "a b ");
        }
        let utf16: Vec<u8> = "\u{feff}a b \r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!((first_line(&utf16).as_str(), first_line(b"").as_str()), ("a b ", ""));
    }
}
