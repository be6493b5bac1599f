//! Keys in PKCS#11 tokens.

mod module;
mod objects;

use std::{collections::BTreeMap, sync::Arc};

use crypto::{Certificate, Curve, PublicKey, Zeroizing};
use cryptoki::{
    context::{Function, Pkcs11},
    error::{Error, RvError},
    mechanism::{
        Mechanism,
        elliptic_curve::{EcKdf, Ecdh1DeriveParams},
    },
    object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle},
    session::{Session, UserType},
};
use parking_lot::Mutex;

use crate::{AskPin, ExternalKey, KeyReference, OpenKey, Result, SignerError, TokenReference};
use module::Access;
use objects::PublicKeys;

type Pkcs11Result<T> = cryptoki::error::Result<T>;
type SharedSession = Arc<Mutex<Option<KeySession>>>;

/// The PKCS#11 session of each opened key, keyed by reference. Sessions are held here so that they stay open, because a
/// module can crash if another thread closes a session while the process is exiting.
static SESSIONS: Mutex<BTreeMap<String, SharedSession>> = Mutex::new(BTreeMap::new());

/// A private key in a PKCS#11 token. Its session ends if the token is removed or another program logs out, in which
/// case the next signature opens a new session.
#[derive(Debug)]
struct TokenKey {
    module: Pkcs11,
    reference: TokenReference,
    public: PublicKey,
    /// The PIN that the token accepted, or `None` if it did not require one.
    pin: Option<Pin>,
    /// Whether the token requires the PIN for every signature (`CKA_ALWAYS_AUTHENTICATE`).
    asks_always: bool,
    session: SharedSession,
}

/// A token PIN, which is redacted in `Debug` output.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("Pin")]
struct Pin(Zeroizing<String>);

impl Pin {
    fn secret(&self) -> cryptoki::types::AuthPin {
        self.0.as_str().into()
    }
}

/// An open session together with the handle of the private key.
#[derive(Debug)]
struct KeySession {
    session: Session,
    key: ObjectHandle,
    /// Whether the token requires the PIN for every signature.
    asks_always: bool,
}

/// Opens a key, and also loads its certificate if the token contains one.
pub(crate) fn open(reference: &TokenReference, pin: AskPin<'_>) -> Result<OpenKey> {
    let module = module::load(&reference.module)?;
    let (session, pin) = module::log_in(&module, reference, Access::Read, &|| module::obtain_pin(reference, pin))?;
    let opened = KeySession::find(session, reference)?;
    let refused = |why| explain(reference, &why);
    let public = opened.public_key(reference, pin.as_ref())?;
    let certificate = objects::certificate_of(&opened.session, opened.key, &public).map_err(refused)?;
    let asks_always = opened.asks_always;
    let session = SESSIONS.lock().entry(reference.to_string()).or_default().clone();
    *session.lock() = Some(opened);
    let key = Arc::new(TokenKey { module, reference: reference.clone(), public, pin, asks_always, session });
    Ok(OpenKey { key, certificate, reference: KeyReference::Token(reference.clone()) })
}

/// Generates a new key in the token.
pub(crate) fn generate(reference: &TokenReference, pin: AskPin<'_>) -> Result<OpenKey> {
    let Some(label) = &reference.object else {
        return Err(unsuitable(reference, "a new key needs a label. Add object=LABEL to the reference"));
    };
    let module = module::load(&reference.module)?;
    let (session, pin) = module::log_in(&module, reference, Access::Write, &|| module::obtain_pin(reference, pin))?;
    let refused = |why| explain(reference, &why);
    // Reject a duplicate label or ID, which would no longer identify a single key.
    for (part, what) in reference.split_by_attribute() {
        let taken = objects::private_keys(&session, &part).map_err(refused)?;
        if !taken.is_empty() {
            let taken = objects::describe(&session, &taken).map_err(refused)?;
            let why = format!(
                "the token already has a key with this {what}, and existing keys are never replaced: {taken}. Use \
                 that reference to select the existing key, or choose a different {what} for a new key"
            );
            return Err(unsuitable(reference, &why));
        }
    }
    let id = match reference.ids.first() {
        Some(id) => id.clone(),
        None => crypto::random_bytes::<8>().map_err(|why| unsuitable(reference, &why.to_string()))?.to_vec(),
    };
    objects::generate(&session, label, &id).map_err(refused)?;
    drop(session);
    // Open the new key with the PIN that was entered to generate it, so that the user is not prompted twice.
    let again = || pin.as_ref().map(|pin| pin.0.clone()).ok_or_else(|| "the token now requires a PIN".to_owned());
    open(&reference.with_id(id), &again)
}

/// Reads a certificate from the token without logging in.
pub(crate) fn certificate(reference: &TokenReference) -> Result<Certificate> {
    let module = module::load(&reference.module)?;
    let (slot, info) = module::find(&module, reference)?;
    let refused = |why| explain(reference, &why);
    let session = module.open_ro_session(slot).map_err(refused)?;
    let mut found = objects::certificates(&session, reference).map_err(refused)?;
    match (found.pop(), found.len()) {
        (Some(certificate), 0) => Ok(certificate),
        (Some(_), _) => {
            let advice = match (&reference.object, reference.ids.as_slice()) {
                (None, _) => "add object=LABEL",
                (_, []) => "add id=%01",
                _ => "specify a certificate file instead",
            };
            Err(SignerError::NotFound(format!("several certificates match {reference}. To select one, {advice}")))
        }
        (None, _) => {
            let why = format!("token {:?} has no certificate that matches {reference}", info.label());
            Err(SignerError::NotFound(why))
        }
    }
}

impl KeySession {
    fn find(session: Session, reference: &TokenReference) -> Result<Self> {
        let refused = |why| explain(reference, &why);
        let keys = objects::private_keys(&session, reference).map_err(refused)?;
        let key = match keys.as_slice() {
            [key] => *key,
            [] => {
                let others = objects::labels(&session).map_err(refused)?;
                return Err(SignerError::NotFound(format!(
                    "the private key {reference} was not found in the token{others}"
                )));
            }
            several => {
                let several = objects::describe(&session, several).map_err(refused)?;
                let why = format!("several private keys match {reference}. Select one with {several}");
                return Err(SignerError::NotFound(why));
            }
        };
        let asks_always = objects::requires_pin_per_signature(&session, key).map_err(refused)?;
        Ok(Self { session, key, asks_always })
    }

    /// Returns the public key for this private key. If several keys share an ID, a test signature determines which
    /// public key matches.
    fn public_key(&self, reference: &TokenReference, pin: Option<&Pin>) -> Result<PublicKey> {
        let refused = |why| explain(reference, &why);
        let PublicKeys { found, is_certain } = objects::public_keys(&self.session, self.key).map_err(refused)?;
        if found.is_empty() {
            let why = "the token contains neither a public key nor a certificate for this key. The key must be an EC \
                 key on P-256, P-384 or P-521";
            return Err(unsuitable(reference, why));
        }
        for public in found {
            if is_certain {
                return Ok(public);
            }
            let message = b"which public key belongs to this private key";
            let signature = self.sign(public.curve(), message, pin).map_err(refused)?;
            if public.verify(message, &signature).is_ok() {
                return Ok(public);
            }
        }
        let why =
            "several keys in the token share this ID or label, and none of their public keys matches the private key";
        Err(unsuitable(reference, why))
    }

    fn sign(&self, curve: Curve, message: &[u8], pin: Option<&Pin>) -> Pkcs11Result<Vec<u8>> {
        let hash = curve.hash(message);
        if !self.asks_always {
            return self.session.sign(&Mechanism::Ecdsa, self.key, &hash);
        }
        let hashing = match curve {
            Curve::P256 => Mechanism::EcdsaSha256,
            Curve::P384 => Mechanism::EcdsaSha384,
            Curve::P521 => Mechanism::EcdsaSha512,
        };
        // For a key that requires the PIN for every signature, the login must happen between `C_SignInit` and the
        // signature, which cryptoki allows only for multi-part signing. The standard defines multi-part signing for the
        // mechanisms that also hash the message (PKCS #11 v2.40, table 3), but most modules also accept it for plain
        // ECDSA. Try the hashing mechanisms last, because some modules, such as tpm2-pkcs11 1.9, lose their hash state
        // when queried for the signature length.
        let first = match self.sign_in_parts(&Mechanism::Ecdsa, &hash, pin) {
            Err(why) if is_unsupported(&why) => why,
            signed => return signed,
        };
        match self.sign_in_parts(&hashing, message, pin) {
            Err(Error::Pkcs11(RvError::MechanismInvalid, _)) => Err(first),
            signed => signed,
        }
    }

    /// Signs with a multi-part operation and a context-specific login, for keys that require the PIN for every
    /// signature.
    fn sign_in_parts(&self, mechanism: &Mechanism<'_>, data: &[u8], pin: Option<&Pin>) -> Pkcs11Result<Vec<u8>> {
        self.session.sign_init(mechanism, self.key)?;
        self.session.login(UserType::ContextSpecific, pin.map(Pin::secret).as_ref())?;
        self.session.sign_update(data)?;
        self.session.sign_final()
    }

    fn agree(&self, peer: &PublicKey) -> Pkcs11Result<Option<Zeroizing<Vec<u8>>>> {
        let length = peer.curve().signature_length() / 2;
        let template = [
            Attribute::Class(ObjectClass::SECRET_KEY),
            Attribute::KeyType(KeyType::GENERIC_SECRET),
            Attribute::Token(false),
            Attribute::Sensitive(false),
            Attribute::Extractable(true),
            Attribute::ValueLen(length.try_into()?),
        ];
        let mechanism = Mechanism::Ecdh1Derive(Ecdh1DeriveParams::new(EcKdf::null(), peer.point()));
        let derived = self.session.derive_key(&mechanism, self.key, &template)?;
        let value = self.session.get_attributes(derived, &[AttributeType::Value]);
        self.session.destroy_object(derived)?;
        Ok(value?.into_iter().find_map(|attribute| match attribute {
            Attribute::Value(secret) => Some(Zeroizing::new(secret)).filter(|secret| secret.len() == length),
            _ => None,
        }))
    }
}

impl TokenKey {
    /// Runs `work` with the key's session, and opens a new session if the previous one has ended.
    fn with_session<T>(&self, work: impl Fn(&KeySession) -> Pkcs11Result<T>) -> Result<T> {
        let mut session = self.session.lock();
        loop {
            let (open, is_new) = match session.take() {
                Some(open) => (open, false),
                None => (self.open_session()?, true),
            };
            match work(&open) {
                Err(Error::Pkcs11(why, _)) if is_session_lost(why) && !is_new => {}
                // The login for this signature failed. Drop the session, because its unfinished signing operation would
                // block the next signature.
                Err(why @ Error::Pkcs11(_, Function::Login)) => {
                    return Err(module::handle_pin_rejection(&self.module, &self.reference, self.pin.as_ref(), &why));
                }
                done => {
                    *session = Some(open);
                    return done.map_err(|why| explain(&self.reference, &why));
                }
            }
        }
    }

    fn open_session(&self) -> Result<KeySession> {
        let pin = || self.pin.clone().ok_or_else(|| pin_error("", "is now required. Restart this program to enter it"));
        let (session, _) = module::log_in(&self.module, &self.reference, Access::Read, &pin)?;
        KeySession::find(session, &self.reference)
    }
}

impl ExternalKey for TokenKey {
    fn public(&self) -> &PublicKey {
        &self.public
    }

    fn sign(&self, message: &[u8]) -> Result<Vec<u8>> {
        if self.asks_always {
            module::check_pin(&self.module, &self.reference, self.pin.as_ref())?;
        }
        let curve = self.public.curve();
        let signature = self.with_session(|session| session.sign(curve, message, self.pin.as_ref()))?;
        // Verify the signature, because the token may have been replaced by another with the same label.
        let wrong = |_| unsuitable(&self.reference, "the signature does not match the public key");
        self.public.verify(message, &signature).map_err(wrong)?;
        Ok(signature)
    }

    fn agree(&self, peer: &PublicKey) -> Result<Zeroizing<Vec<u8>>> {
        let secret = self.with_session(|session| session.agree(peer))?;
        secret.ok_or_else(|| {
            unsuitable(&self.reference, "the token did not return the shared secret from the key agreement")
        })
    }
}

/// Returns whether an error means that the module does not support this signing method.
fn is_unsupported(why: &Error) -> bool {
    matches!(
        why,
        Error::Pkcs11(RvError::MechanismInvalid | RvError::OperationNotInitialized | RvError::FunctionNotSupported, _)
    )
}

/// Returns whether an error means that the session is no longer valid, although a new session may succeed.
fn is_session_lost(why: RvError) -> bool {
    matches!(
        why,
        RvError::SessionHandleInvalid
            | RvError::SessionClosed
            | RvError::UserNotLoggedIn
            | RvError::KeyHandleInvalid
            | RvError::ObjectHandleInvalid
            | RvError::DeviceRemoved
            | RvError::DeviceError
            | RvError::TokenNotPresent
            | RvError::TokenNotRecognized
    )
}

fn unsuitable(reference: &TokenReference, why: &str) -> SignerError {
    SignerError::Unsuitable { key: reference.to_string(), why: why.into() }
}

fn pin_error(token: &str, why: impl Into<String>) -> SignerError {
    SignerError::Pin { token: token.into(), why: why.into() }
}

fn explain(reference: &TokenReference, error: &Error) -> SignerError {
    let key = reference.to_string();
    match error {
        Error::Pkcs11(why, function) if is_session_lost(*why) => SignerError::Unreachable {
            key,
            why: format!("the token reported {why:?} in {function:?}. Check that it is plugged in."),
        },
        Error::Pkcs11(
            why @ (RvError::MechanismInvalid
            | RvError::KeyFunctionNotPermitted
            | RvError::KeyTypeInconsistent
            | RvError::KeySizeRange
            | RvError::FunctionNotSupported),
            function,
        ) => SignerError::Unsuitable { key, why: format!("the token reported {why:?} in {function:?}") },
        Error::Pkcs11(RvError::OperationNotInitialized, Function::SignUpdate) => SignerError::Unsuitable {
            key,
            why: "the token requires the PIN for every signature with this key, using a method that cgs does not \
                 support. Use a key without CKA_ALWAYS_AUTHENTICATE"
                .into(),
        },
        Error::Pkcs11(why, function) => {
            SignerError::Refused { key, why: format!("the token reported {why:?} in {function:?}") }
        }
        other => SignerError::Refused { key, why: other.to_string() },
    }
}
