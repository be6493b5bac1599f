//! Tests for keys in PKCS#11 tokens, using SoftHSM2.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use crypto::{
    Certificate, PublicKey, Zeroizing, hpke,
    issue::{Validity, self_signed_by},
};
use cryptoki::{
    context::{CInitializeArgs, CInitializeFlags, Pkcs11},
    mechanism::Mechanism,
    object::{Attribute, CertificateType, ObjectClass},
    session::{Session, UserType},
    slot::Slot,
};
use signer::{KeyReference, OpenKey, Result, SignerError};

/// Environment variable that overrides Debian's default path to the SoftHSM2 module.
const MODULE: &str = "CGS_SOFTHSM2";
const CONFIGURATION: &str = "SOFTHSM2_CONF";
const PIN: &str = "864213";

/// Runs `test` in a child process, because SoftHSM2 reads its configuration, including the token directory, only once
/// per process.
fn run_isolated(name: &str, test: impl FnOnce(&Token)) {
    let module = env::var_os(MODULE).map_or_else(|| PathBuf::from("/usr/lib/softhsm/libsofthsm2.so"), PathBuf::from);
    assert!(module.exists(), "SoftHSM2 is not at {}", module.display());
    if env::var_os(CONFIGURATION).is_some_and(|file| file.to_string_lossy().ends_with(&format!("{name}.conf"))) {
        return test(&Token::new(&module));
    }
    let directory = tempfile::tempdir().unwrap();
    let configuration = directory.path().join(format!("{name}.conf"));
    fs::write(&configuration, format!("directories.tokendir = {}\nlog.level = ERROR\n", directory.path().display()))
        .unwrap();
    let mut again = Command::new(env::current_exe().unwrap());
    let output = again
        .args(["--exact", name, "--include-ignored", "--nocapture"])
        .env(CONFIGURATION, configuration)
        .output()
        .unwrap();
    let said = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    assert!(output.status.success() && said.contains("1 passed"), "{said}");
}

/// Direct PKCS#11 access to a test token labelled `cgs`, as the owner's management tools would have.
struct Token {
    module: PathBuf,
    context: Pkcs11,
    slot: Slot,
}

impl Token {
    fn new(module: &Path) -> Self {
        let context = Pkcs11::new(module).unwrap();
        context.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)).unwrap();
        let slot = context.get_slots_with_token().unwrap()[0];
        context.init_token(slot, &"so-pin".into(), "cgs").unwrap();
        let slot = context.get_slots_with_initialized_token().unwrap()[0];
        let session = context.open_rw_session(slot).unwrap();
        session.login(UserType::So, Some(&"so-pin".into())).unwrap();
        session.init_pin(&PIN.into()).unwrap();
        drop(session);
        Self { module: module.into(), context, slot }
    }

    /// Returns this token behind a wrapper module that supports multi-part signing. Smart card modules support it, but
    /// SoftHSM2 does not.
    fn with_multipart_signing(&self) -> Self {
        let configuration = PathBuf::from(env::var_os(CONFIGURATION).unwrap());
        let source = configuration.with_file_name("parts.c");
        fs::write(&source, include_str!("parts.c")).unwrap();
        let module = configuration.with_file_name("parts.so");
        let mut compiler = Command::new("cc");
        compiler
            .args(["-shared", "-fPIC", "-o"])
            .args([&module, &source])
            .arg(format!("-DMODULE={:?}", self.module))
            .arg("-ldl");
        assert!(compiler.status().unwrap().success());
        Self { module, context: self.context.clone(), slot: self.slot }
    }

    fn session(&self) -> Session {
        self.context.open_rw_session(self.slot).unwrap()
    }

    fn reference(&self, attributes: &str) -> KeyReference {
        let text = format!("pkcs11:token=cgs;{attributes}?module-path={}", self.module.display());
        KeyReference::parse(Path::new(&text)).unwrap().unwrap()
    }

    fn generate(&self, label: &str) -> PublicKey {
        let key = signer::generate(&self.reference(&format!("object={label}")), &pin);
        key.unwrap().key.public().clone()
    }

    fn open(&self, attributes: &str) -> Result<OpenKey> {
        signer::open(&self.reference(attributes), &pin)
    }
}

#[expect(clippy::unnecessary_wraps, reason = "the signature of a prompt")]
fn pin() -> std::result::Result<Zeroizing<String>, String> {
    Ok(Zeroizing::new(PIN.into()))
}

#[test]
#[ignore = "needs SoftHSM2"]
fn token_key_signs_and_decrypts() {
    run_isolated("token_key_signs_and_decrypts", |token| {
        let public = token.generate("ada");
        let opened = token.open("object=ada").unwrap();
        assert_eq!((opened.key.public(), opened.certificate.is_none()), (&public, true));
        public.verify(b"message", &opened.key.sign(b"message").unwrap()).unwrap();
        let sealed = hpke::seal(&public, b"test", b"secret").unwrap();
        let plain = hpke::open_with(&public, b"test", &sealed, |peer| {
            opened.key.agree(peer).map_err(|why| crypto::CryptoError::Certificate(why.to_string()))
        });
        assert_eq!(plain.unwrap().as_slice(), b"secret");
        let error = signer::generate(&token.reference("object=ada"), &pin).unwrap_err().to_string();
        assert!(error.contains("existing keys are never replaced"), "{error}");

        // The private key cannot be exported, even by its owner.
        let session = token.session();
        let key = session.find_objects(&[Attribute::Class(ObjectClass::PRIVATE_KEY)]).unwrap()[0];
        let asked = [cryptoki::object::AttributeType::Value, cryptoki::object::AttributeType::Extractable];
        let got = session.get_attributes(key, &asked).unwrap();
        assert!(matches!(got.as_slice(), [Attribute::Extractable(false)]), "{got:?}");
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn p256_key_from_other_tool_signs() {
    run_isolated("p256_key_from_other_tool_signs", |token| {
        create_key(&token.session(), &[]);
        let opened = token.open("id=%01").unwrap();
        assert_eq!(opened.key.public().curve(), crypto::Curve::P256);
        opened.key.public().verify(b"message", &opened.key.sign(b"message").unwrap()).unwrap();
        let peer = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        assert!(opened.key.agree(peer.public()).is_err(), "it was made for signatures only");
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn keys_sharing_id_are_distinguished_by_label_and_public_key() {
    run_isolated("keys_sharing_id_are_distinguished_by_label_and_public_key", |token| {
        let session = token.session();
        session.login(UserType::User, Some(&PIN.into())).unwrap();
        let curve = vec![0x06, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
        // The three key pairs share one ID. The last public key also has a different label from its private key, as on
        // PIV smart cards.
        for (private, public) in [("a", "a"), ("b", "b"), ("c", "public key of c")] {
            let common = |label: &str| [Attribute::Token(true), Attribute::Id(vec![1]), Attribute::Label(label.into())];
            let public = [&common(public)[..], &[Attribute::EcParams(curve.clone())]].concat();
            let private = [&common(private)[..], &[Attribute::Private(true), Attribute::Sign(true)]].concat();
            session.generate_key_pair(&Mechanism::EccKeyPairGen, &public, &private).unwrap();
        }
        let keys = ["a", "b", "c"].map(|label| token.open(&format!("object={label}")).unwrap().key);
        for key in &keys {
            key.public().verify(b"message", &key.sign(b"message").unwrap()).unwrap();
        }
        assert!(keys[0].public() != keys[1].public() && keys[1].public() != keys[2].public());
        let error = token.open("id=%01").unwrap_err().to_string();
        assert!(error.contains("object=a;id=%01, object=b;id=%01"), "{error}");
        let error = signer::generate(&token.reference("object=d;id=%01"), &pin).unwrap_err().to_string();
        assert!(error.contains("already has a key with this id"), "{error}");
    });
}

/// Creates a P-256 key with the label `ada` and ID 1, as a third-party tool would.
fn create_key(session: &Session, further: &[Attribute]) {
    session.login(UserType::User, Some(&PIN.into())).unwrap();
    let curve = vec![0x06, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
    let common = [Attribute::Token(true), Attribute::Id(vec![1]), Attribute::Label("ada".into())];
    let public = [&common[..], &[Attribute::EcParams(curve)]].concat();
    let private = [&common[..], &[Attribute::Private(true), Attribute::Sign(true)], further].concat();
    session.generate_key_pair(&Mechanism::EccKeyPairGen, &public, &private).unwrap();
}

#[test]
#[ignore = "needs SoftHSM2"]
fn session_object_certificates_are_ignored() {
    run_isolated("session_object_certificates_are_ignored", |token| {
        let session = token.session();
        create_key(&session, &[]);
        let key = token.open("id=%01").unwrap().key;
        let certify = |name: &str| {
            let validity = Validity { from: 1_700_000_000, days: 1 };
            self_signed_by(key.public(), name, validity, |message| key.sign(message).ok()).unwrap()
        };
        let show = |certificate: &Certificate, is_stored| {
            let template = [
                Attribute::Class(ObjectClass::CERTIFICATE),
                Attribute::CertificateType(CertificateType::X_509),
                Attribute::Token(is_stored),
                Attribute::Private(false),
                Attribute::Id(vec![1]),
                Attribute::Subject(vec![0x30, 0]),
                Attribute::Value(certificate.der().to_vec()),
            ];
            session.create_object(&template).unwrap();
        };
        // Store an attestation certificate as a session object with the key's ID, as the YubiKey module does for each
        // key (yubico-piv-tool, `ykcs11/objects.c`, `get_atst`).
        show(&certify("attestation"), false);
        assert_eq!(token.open("id=%01").unwrap().certificate, None);
        let own = certify("ada");
        show(&own, true);
        assert_eq!(token.open("id=%01").unwrap().certificate.as_ref(), Some(&own));
        assert_eq!(signer::certificate(&token.reference("id=%01")).unwrap(), own);
        show(&certify("second"), true);
        let error = signer::certificate(&token.reference("id=%01")).unwrap_err().to_string();
        assert!(error.contains("several certificates match") && error.ends_with("add object=LABEL"), "{error}");
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn always_authenticate_key_gets_pin_for_each_signature() {
    run_isolated("always_authenticate_key_gets_pin_for_each_signature", |token| {
        let session = token.session();
        create_key(&session, &[Attribute::AlwaysAuthenticate(true)]);
        let key = token.with_multipart_signing().open("object=ada").unwrap().key;
        for message in [b"first", b"later"] {
            key.public().verify(message, &key.sign(message).unwrap()).unwrap();
        }

        session.set_pin(&PIN.into(), &"975310".into()).unwrap();
        let refusal = || key.sign(b"message").unwrap_err().to_string();
        let first = refusal();
        assert!(first.starts_with("the PIN for token \"cgs\" is incorrect"), "{first}");
        let second = refusal();
        assert!(second.contains("was already rejected, and was not retried"), "{second}");
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn always_authenticate_key_fails_without_multipart_signing() {
    run_isolated("always_authenticate_key_fails_without_multipart_signing", |token| {
        create_key(&token.session(), &[Attribute::AlwaysAuthenticate(true)]);
        let error = token.open("object=ada").unwrap().key.sign(b"message").unwrap_err();
        assert!(matches!(error, SignerError::Unsuitable { .. }), "{error:?}");
        assert!(error.to_string().contains("the token requires the PIN for every signature"), "{error}");
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn key_id_accepts_hex_formats_of_other_tools() {
    run_isolated("key_id_accepts_hex_formats_of_other_tools", |token| {
        let new = signer::generate(&token.reference("object=ada;id=ca6e01"), &pin).unwrap();
        for id in ["ca6e01", "CA:6E:01", "%ca%6e%01"] {
            assert_eq!(token.open(&format!("object=ada;id={id}")).unwrap().key.public(), new.key.public(), "{id}");
        }
        let error = signer::generate(&token.reference("object=ada;id=02"), &pin).unwrap_err().to_string();
        assert!(
            error.contains("already has a key with this label") && error.contains("object=ada;id=%ca%6e%01"),
            "{error}"
        );
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn signing_continues_after_session_ends() {
    run_isolated("signing_continues_after_session_ends", |token| {
        token.generate("ada");
        let key = token.open("object=ada").unwrap().key;
        let other = token.session();
        for _ in 0..3 {
            // PKCS#11 login state is shared by the whole process, so logging out of the other session also logs out the
            // session that the key signs with.
            other.logout().unwrap();
            key.sign(b"message").unwrap();
        }
        let object = other.find_objects(&[Attribute::Class(ObjectClass::PRIVATE_KEY)]).unwrap()[0];
        other.destroy_object(object).unwrap();
        let error = key.sign(b"message").unwrap_err();
        assert!(matches!(error, SignerError::NotFound(_)), "{error:?}");
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn removed_token_is_reported_in_error() {
    run_isolated("removed_token_is_reported_in_error", |token| {
        token.generate("ada");
        let key = token.open("object=ada").unwrap().key;
        let configuration = PathBuf::from(env::var_os(CONFIGURATION).unwrap());
        let mut tokens = fs::read_dir(configuration.parent().unwrap()).unwrap().map(|entry| entry.unwrap().path());
        let directory = tokens.find(|path| path.is_dir()).unwrap();
        fs::rename(&directory, directory.with_extension("removed")).unwrap();
        // With the token removed, the first signing attempt fails and closes the session. The second attempt then
        // reports the missing token.
        key.sign(b"message").unwrap_err();
        let error = key.sign(b"message").unwrap_err().to_string();
        assert!(error.contains("no token matches"), "{error}");
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn wrong_pin_is_tried_only_once() {
    run_isolated("wrong_pin_is_tried_only_once", |token| {
        token.generate("ada");
        let open = |pin: &'static str| signer::open(&token.reference("object=ada"), &|| Ok(Zeroizing::new(pin.into())));
        let error = open("1111").unwrap_err().to_string();
        assert!(error.starts_with("the PIN for token \"cgs\" is incorrect") && !error.contains("1111"), "{error}");
        let error = open("1111").unwrap_err().to_string();
        assert!(error.contains("was already rejected, and was not retried"), "{error}");
        let key = open(PIN).unwrap().key;
        let error = open("2222").unwrap_err().to_string();
        assert!(error.contains("is incorrect"), "an open token does not make every PIN right: {error}");
        key.sign(b"message").unwrap();
        let error = open("").unwrap_err().to_string();
        assert!(error.contains("is empty"), "{error}");
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn pin_is_read_from_file() {
    run_isolated("pin_is_read_from_file", |token| {
        token.generate("ada");
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), format!("{PIN}\nnote\n")).unwrap();
        let open = |file: &Path| {
            let text = format!("{}&pin-source=file:{}", token.reference("object=ada"), file.display());
            signer::open(&KeyReference::parse(Path::new(&text)).unwrap().unwrap(), &|| Err("nobody is asked".into()))
        };
        open(file.path()).unwrap().key.sign(b"message").unwrap();
        let error = open(Path::new("/nothing/pin")).unwrap_err().to_string();
        assert!(error.contains("could not be read from /nothing/pin"), "{error}");
        let error =
            signer::open(&token.reference("object=ada"), &|| Err("no terminal".into())).unwrap_err().to_string();
        assert!(error.contains("is required: no terminal"), "{error}");
    });
}

#[test]
#[ignore = "needs SoftHSM2"]
fn missing_token_or_key_error_lists_available_ones() {
    run_isolated("missing_token_or_key_error_lists_available_ones", |token| {
        let error = token.open("object=ada").unwrap_err().to_string();
        assert!(error.starts_with("the private key pkcs11:token=cgs;object=ada"), "{error}");
        token.generate("ada");
        let error = token.open("object=bob").unwrap_err().to_string();
        assert!(error.ends_with("in the token, which contains \"ada\""), "{error}");
        let other = token.reference("object=ada").to_string().replace("token=cgs", "token=lost");
        let other = KeyReference::parse(Path::new(&other)).unwrap().unwrap();
        let error = signer::open(&other, &pin).unwrap_err().to_string();
        assert!(error.contains("no token matches") && error.ends_with(": \"cgs\""), "{error}");
        assert!(
            signer::certificate(&token.reference("object=ada")).unwrap_err().to_string().contains("no certificate")
        );
    });
}
