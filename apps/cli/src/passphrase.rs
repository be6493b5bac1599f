//! Asks for the passphrases of key files and the PINs of tokens.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use crypto::Zeroizing;
use parking_lot::Mutex;
use signer::KeyReference;
use tasks::error::{Result, bail, usage};
use text_diff::visible;

/// Passphrases entered at the terminal, cached so that each is prompted for only once.
static PASSPHRASE_CACHE: Mutex<Vec<(PathBuf, Zeroizing<String>)>> = Mutex::new(Vec::new());

static IS_IN_BACKGROUND: AtomicBool = AtomicBool::new(false);

/// Prompts at the terminal for a key file's passphrase or a token's PIN, unless it is cached.
pub(crate) fn ask_passphrase(file: &Path) -> Result<Zeroizing<String>, String> {
    let mut typed = PASSPHRASE_CACHE.lock();
    if let Some((_, passphrase)) = typed.iter().find(|(path, _)| path == file) {
        return Ok(passphrase.clone());
    }
    let secret = if KeyReference::parse(file).is_some() { "PIN" } else { "passphrase" };
    let passphrase = prompt(&format!("{secret} for {} (input is hidden): ", visible(&file.display().to_string())))?;
    typed.push((file.to_path_buf(), passphrase.clone()));
    Ok(passphrase)
}

/// Returns the passphrase or PIN that was last entered at the terminal, for a child process that cannot prompt.
pub(crate) fn typed_passphrase() -> Option<Zeroizing<String>> {
    PASSPHRASE_CACHE.lock().last().map(|(_, passphrase)| passphrase.clone())
}

/// Makes every later prompt take its answer from standard input. The terminal would stop a background process that reads
/// from it.
pub(crate) fn answer_from_input() {
    IS_IN_BACKGROUND.store(true, Relaxed);
}

fn prompt(question: &str) -> Result<Zeroizing<String>, String> {
    if IS_IN_BACKGROUND.load(Relaxed) {
        static INPUT: OnceLock<Zeroizing<String>> = OnceLock::new();
        let input = INPUT.get_or_init(|| Zeroizing::new(io::read_to_string(io::stdin()).unwrap_or_default()));
        return if input.is_empty() { Err("cannot prompt for it in the background".into()) } else { Ok(input.clone()) };
    }
    let typed = rpassword::prompt_password(question).map(Zeroizing::new);
    typed.map_err(|why| format!("cannot prompt for it without a terminal ({why})"))
}

/// Obtains a passphrase for a new key from the same sources as for an existing key. A passphrase typed at the terminal
/// must be entered twice.
pub(crate) fn new_passphrase(file: &Path) -> Result<Zeroizing<String>> {
    let needed = |why: String| usage!("{} requires a passphrase: {why}", file.display());
    let passphrase = client::passphrase_for(file).map_err(needed)?;
    let is_typed = PASSPHRASE_CACHE.lock().iter().any(|(path, _)| path == file);
    if is_typed && *prompt("repeat the passphrase: ").map_err(needed)? != *passphrase {
        bail!("the passphrases do not match, so nothing was written");
    }
    if passphrase.is_empty() { Err(needed("the passphrase cannot be empty".into())) } else { Ok(passphrase) }
}
