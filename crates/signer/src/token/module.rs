//! Loads PKCS#11 modules, finds their tokens, and logs in without risking a PIN lockout.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use crypto::Zeroizing;
use cryptoki::{
    context::{CInitializeArgs, CInitializeFlags, Pkcs11},
    error::{Error, RvError},
    session::{Session, SessionState, UserType},
    slot::{Slot, TokenInfo},
};
use parking_lot::Mutex;

use super::{Pin, explain, pin_error};
use crate::{AskPin, Result, SignerError, TokenReference};

/// Maximum size of a PIN file, in bytes.
const MAX_PIN_FILE_BYTES: u64 = 1 << 12;
/// Maximum number of token names listed in an error message.
const MAX_SHOWN: usize = 8;

/// The loaded PKCS#11 modules. Each is initialised once and stays loaded until the process exits.
static MODULES: Mutex<BTreeMap<PathBuf, Pkcs11>> = Mutex::new(BTreeMap::new());
/// The PINs tried so far, each with the token's serial number and whether it was accepted. A rejected PIN is never
/// retried, because every failure brings the token closer to a lockout.
static TRIED_PINS: Mutex<TriedPins> = Mutex::new(TriedPins(Vec::new()));

/// A list of PIN attempts: token serial number, PIN and whether it was accepted. See [`TRIED_PINS`].
struct TriedPins(Vec<(String, Pin, bool)>);

impl TriedPins {
    /// Returns whether the token accepted the PIN, or `None` if the PIN has not been tried.
    fn find(&self, token: &TokenInfo, pin: &Pin) -> Option<bool> {
        let same = self.0.iter().find(|(serial, tried, _)| serial == token.serial_number() && tried == pin);
        same.map(|(.., is_accepted)| *is_accepted)
    }

    fn set(&mut self, token: &TokenInfo, pin: &Pin, is_accepted: bool) {
        let serial = token.serial_number();
        self.0.retain(|(known, tried, _)| known != serial || tried != pin);
        self.0.push((serial.to_owned(), pin.clone(), is_accepted));
    }
}

/// Whether a session is read-only or read-write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

/// Loads and initialises a PKCS#11 module, or returns it from the cache.
pub(super) fn load(path: &Path) -> Result<Pkcs11> {
    let mut modules = MODULES.lock();
    if let Some(module) = modules.get(path) {
        return Ok(module.clone());
    }
    let failed = |why: Error| SignerError::Module { module: path.into(), why: explain_module(&why) };
    let module = Pkcs11::new(path).map_err(failed)?;
    match module.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)) {
        Ok(()) | Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => {}
        Err(why) => return Err(failed(why)),
    }
    modules.insert(path.into(), module.clone());
    Ok(module)
}

fn explain_module(why: &Error) -> String {
    match why {
        Error::LibraryLoading(why) => format!("{why}. Specify the token's library with module-path=/PATH"),
        Error::MissingSymbol(_) => "the library is not a PKCS#11 module".into(),
        other => other.to_string(),
    }
}

/// Finds the token that matches a reference.
pub(super) fn find(module: &Pkcs11, reference: &TokenReference) -> Result<(Slot, TokenInfo)> {
    let slots = module.get_slots_with_token().map_err(|why| explain(reference, &why))?;
    // Skip tokens that were removed after the slots were listed.
    let tokens = slots.into_iter().filter_map(|slot| Some((slot, module.get_token_info(slot).ok()?)));
    let tokens: Vec<_> = tokens.filter(|(_, info)| info.token_initialized()).collect();
    let names: Vec<String> = tokens.iter().take(MAX_SHOWN).map(|(_, info)| format!("{:?}", info.label())).collect();
    let mut matching = tokens.into_iter().filter(|(slot, info)| matches(reference, *slot, info));
    let there = if names.is_empty() { "none".into() } else { names.join(", ") };
    match (matching.next(), matching.next()) {
        (Some(found), None) => Ok(found),
        (Some(_), Some(_)) => Err(SignerError::NotFound(format!(
            "several tokens match {reference}. Add token=LABEL to select one. Available tokens: {there}"
        ))),
        _ => {
            let module = reference.module.display();
            let why = format!("no token matches {reference}. Tokens available in module {module}: {there}");
            Err(SignerError::NotFound(why))
        }
    }
}

fn matches(reference: &TokenReference, slot: Slot, info: &TokenInfo) -> bool {
    let is = |wanted: &Option<String>, found: &str| wanted.as_ref().is_none_or(|wanted| wanted == found);
    is(&reference.token, info.label())
        && is(&reference.manufacturer, info.manufacturer_id())
        && is(&reference.model, info.model())
        && is(&reference.serial, info.serial_number())
        && reference.slot.is_none_or(|wanted| wanted == slot.id())
}

/// Reads the PIN from the reference's PIN file if it has one, and otherwise calls `ask`.
pub(super) fn obtain_pin(reference: &TokenReference, ask: AskPin<'_>) -> Result<Pin> {
    let token = reference.token.as_deref().unwrap_or_default();
    let pin = match &reference.pin_file {
        Some(file) => {
            let failed =
                |why: std::io::Error| pin_error(token, format!("could not be read from {}: {why}", file.display()));
            let text = std::fs::File::open(file).and_then(|file| strict_input::text::read(file, MAX_PIN_FILE_BYTES));
            let text = text.map(Zeroizing::new).map_err(failed)?;
            Zeroizing::new(text.lines().next().unwrap_or_default().to_owned())
        }
        None => ask().map_err(|why| pin_error(token, format!("is required: {why}")))?,
    };
    if pin.is_empty() { Err(pin_error(token, "is empty")) } else { Ok(Pin(pin)) }
}

/// Opens a session, and logs in if the token requires it. Also returns the PIN if one was used.
pub(super) fn log_in(
    module: &Pkcs11,
    reference: &TokenReference,
    access: Access,
    pin: &dyn Fn() -> Result<Pin>,
) -> Result<(Session, Option<Pin>)> {
    let (slot, info) = find(module, reference)?;
    let refused = |why| explain(reference, &why);
    let session = match access {
        Access::Read => module.open_ro_session(slot),
        Access::Write => module.open_rw_session(slot),
    };
    let session = session.map_err(refused)?;
    if !info.login_required() {
        return Ok((session, None));
    }
    // Login state is shared by the whole process, so another session may already have logged in.
    let state = session.get_session_info().map_err(refused)?.session_state();
    let is_open = matches!(state, SessionState::RoUser | SessionState::RwUser);
    if info.protected_authentication_path() {
        // The token has a protected authentication path, so the user enters the PIN on the device itself.
        let done = if is_open { Ok(()) } else { session.login(UserType::User, None) };
        return done.map(|()| (session, None)).map_err(|why| explain_login(&info, &why));
    }
    check_tries(&info)?;
    let pin = pin()?;
    let mut tried = TRIED_PINS.lock();
    match tried.find(&info, &pin) {
        Some(true) if is_open => return Ok((session, Some(pin))),
        Some(false) => return Err(already_rejected_error(&info)),
        _ => {}
    }
    if is_open {
        // Another session is already logged in. Log out first, since otherwise the token would not check this PIN. The
        // other sessions log in again when they next sign.
        let _ = session.logout();
    }
    let done = session.login(UserType::User, Some(&pin.secret()));
    if matches!(done, Ok(()) | Err(Error::Pkcs11(RvError::PinIncorrect, _))) {
        tried.set(&info, &pin, done.is_ok());
    }
    if let Err(why) = done {
        // Re-read the token flags to get the current number of remaining attempts.
        let info = module.get_token_info(slot).unwrap_or(info);
        return Err(explain_login(&info, &why));
    }
    Ok((session, Some(pin)))
}

/// Checks that sending the stored PIN again will not risk locking the token, for a key that requires the PIN for every
/// signature. The token's PIN may have been changed since the key was opened.
pub(super) fn check_pin(module: &Pkcs11, reference: &TokenReference, pin: Option<&Pin>) -> Result<()> {
    // If there is no stored PIN, the user enters it on the device.
    let Some(pin) = pin else { return Ok(()) };
    let (_, info) = find(module, reference)?;
    check_tries(&info)?;
    match TRIED_PINS.lock().find(&info, pin) {
        Some(false) => Err(already_rejected_error(&info)),
        _ => Ok(()),
    }
}

/// Builds the error for a PIN that the token rejected during signing. An incorrect PIN is recorded so that it is not
/// tried again.
pub(super) fn handle_pin_rejection(
    module: &Pkcs11,
    reference: &TokenReference,
    pin: Option<&Pin>,
    why: &Error,
) -> SignerError {
    let info = match find(module, reference) {
        Ok((_, info)) => info,
        Err(why) => return why,
    };
    if let (Some(pin), Error::Pkcs11(RvError::PinIncorrect, _)) = (pin, why) {
        let mut tried = TRIED_PINS.lock();
        tried.set(&info, pin, false);
    }
    explain_login(&info, why)
}

fn already_rejected_error(info: &TokenInfo) -> SignerError {
    let why = "was already rejected, and was not retried because that could lock the token";
    pin_error(info.label(), why)
}

fn check_tries(info: &TokenInfo) -> Result<()> {
    let why = lockout_reason(info.user_pin_locked(), info.user_pin_final_try());
    why.map_or(Ok(()), |why| Err(pin_error(info.label(), why)))
}

/// Returns the reason why no PIN attempt should be made, if the token is locked or has only one attempt left.
fn lockout_reason(is_locked: bool, is_final: bool) -> Option<&'static str> {
    match (is_locked, is_final) {
        (true, _) => Some("is locked. Unlock it with the token's management tools"),
        (_, true) => Some(
            "has only one attempt left, and was not tried because a mistake would lock the token. To reset the \
             counter, log in once with the token's management tools, for example `pkcs11-tool --login --list-objects`",
        ),
        _ => None,
    }
}

fn explain_login(info: &TokenInfo, why: &Error) -> SignerError {
    let left = match lockout_reason(info.user_pin_locked(), info.user_pin_final_try()) {
        Some(_) if info.user_pin_locked() => ", and is now locked",
        Some(_) => ", and only one attempt is left",
        None if info.user_pin_count_low() => ", and repeated failures will lock the token",
        None => "",
    };
    let why = match why {
        Error::Pkcs11(RvError::PinIncorrect, _) => format!("is incorrect{left}"),
        Error::Pkcs11(RvError::PinLenRange | RvError::PinInvalid, _) => {
            format!("must be {} to {} characters long", info.min_pin_length(), info.max_pin_length())
        }
        Error::Pkcs11(RvError::PinLocked, _) => "is locked. Unlock it with the token's management tools".into(),
        Error::Pkcs11(RvError::PinExpired, _) => "has expired. Change it with the token's management tools".into(),
        Error::Pkcs11(RvError::UserPinNotInitialized, _) => "has not been set yet".into(),
        Error::Pkcs11(why, _) => format!("was not accepted: {why:?}"),
        other => format!("was not accepted: {other}"),
    };
    pin_error(info.label(), why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn final_pin_attempt_is_never_used() {
        assert_eq!(lockout_reason(false, false), None);
        assert!(lockout_reason(false, true).unwrap().contains("one attempt left"));
        assert!(lockout_reason(true, true).unwrap().contains("locked"));
    }

    #[test]
    fn missing_module_error_includes_path_and_hint() {
        let missing = load(Path::new("/nothing/module.so")).unwrap_err().to_string();
        assert!(missing.contains("/nothing/module.so") && missing.contains("module-path"), "{missing}");
    }
}
