//! Checks of certificates, keys and signatures for `ccf.crypto` and `ccf.gov`.

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use crypto::{
    Certificate, CryptoError, Curve, Hash, KeyParts, OkpCurve, PeerPublicKey, Scheme, certificates_from_pem,
    wrap::check_encryption_key,
};
use rquickjs::{Ctx, Object};
use serde_json::{Map, Value};
use strict_input::json::from_unique_json;

use crate::limits;

/// Returns the hex SHA-256 of a certificate's DER, which is the id of its member or user.
///
/// A ledger can record the error as the reason why a proposal failed, and audits compare it. The messages of
/// [`Certificate::from_pem`] therefore must not change.
pub(super) fn pem_to_id(pem: &str) -> Result<String, String> {
    Certificate::from_pem(pem)
        .map(|certificate| certificate.id())
        .map_err(|error| error.to_string())
}

/// Whether `pem` consists of one or more certificates.
pub(super) fn is_bundle(pem: &str) -> bool {
    certificates_from_pem(pem).is_ok_and(|certificates| !certificates.is_empty())
}

/// Whether each certificate of `chain` is issued by the next, and the last one is in `trusted` or issued by a
/// certificate there.
pub(super) fn is_chain(chain: &str, trusted: &str) -> bool {
    let (Ok(chain), Ok(trusted)) = (certificates_from_pem(chain), certificates_from_pem(trusted)) else {
        return false;
    };
    let linked = chain
        .windows(2)
        .all(|pair| matches!(pair, [leaf, issuer] if leaf.verify_issued_by(issuer).is_ok()));
    let anchored = chain.last().is_some_and(|last| {
        trusted
            .iter()
            .any(|root| root.der() == last.der() || last.verify_issued_by(root).is_ok())
    });
    linked && anchored
}

/// Whether `pem` is a public key that recovery shares can be encrypted with.
pub(super) fn is_encryption_key(pem: &str) -> bool {
    check_encryption_key(pem).is_ok()
}

/// Verifies a signature over SHA-256. `scheme` is the name in the JavaScript API.
pub(super) fn is_signature(scheme: &str, key: &str, signature: &[u8], message: &[u8]) -> Result<bool, String> {
    let verified = PeerPublicKey::from_pem(key).and_then(|key| {
        let scheme = match (scheme, key.as_ecdsa()) {
            ("RSA-PSS", _) => Scheme::RsaPss(Hash::Sha256),
            ("ECDSA", Some(key)) => Scheme::EcdsaFixed(key.curve(), Hash::Sha256),
            ("ECDSA", None) => Scheme::ES256,
            _ => Scheme::Ed25519,
        };
        key.verify(scheme, message, signature)
    });
    match verified {
        Ok(()) => Ok(true),
        Err(CryptoError::Signature) => Ok(false),
        Err(why) => Err(format!("Failed to verify signature: {why}")),
    }
}

// Conversion of public keys between PEM and JSON Web Keys (RFC 7517).

/// Values of `kty`.
const EC: &str = "EC";

const RSA: &str = "RSA";

const OKP: &str = "OKP";

/// The curves of RFC 8037 by their `crv`.
const OKP_CURVES: [(&str, OkpCurve); 2] = [("Ed25519", OkpCurve::Ed25519), ("X25519", OkpCurve::X25519)];

/// Converts a PEM key of type `kty` to the text of a JWK, with its members ordered by name as in CCF.
pub(super) fn from_pem(kty: &str, pem: &str, kid: Option<String>) -> Result<String, String> {
    let parts = KeyParts::from_pem(pem).map_err(|why| why.to_string())?;
    let text = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
    let (kind, mut members) = match &parts {
        KeyParts::Ec { curve, x, y } => (
            EC,
            vec![("crv", curve.name().to_owned()), ("x", text(x)), ("y", text(y))],
        ),
        KeyParts::Rsa { n, e } => (RSA, vec![("n", text(n)), ("e", text(e))]),
        KeyParts::Okp { curve, x } => (OKP, vec![("crv", okp_name(*curve).to_owned()), ("x", text(x))]),
    };
    if kind != kty {
        return Err(format!("the key is of kind {kind}, not {kty}"));
    }
    members.push(("kty", kind.to_owned()));
    members.extend(kid.map(|kid| ("kid", kid)));
    members.sort_unstable();
    let members = members.into_iter().map(|(name, value)| (name.to_owned(), value.into()));
    Ok(Value::Object(members.collect::<Map<_, _>>()).to_string())
}

/// Converts a JWK of type `kty` to PEM.
pub(super) fn to_pem(kty: &str, jwk: &str) -> Result<String, String> {
    let jwk = from_unique_json(jwk.as_bytes()).map_err(|why| why.to_string())?;
    if member(&jwk, "kty")? != kty {
        return Err(format!("\"kty\" must be \"{kty}\""));
    }
    let parts = match kty {
        EC => KeyParts::Ec {
            curve: curve(&Curve::ALL.map(|curve| (curve.name(), curve)), &jwk)?,
            x: bytes(&jwk, "x")?,
            y: bytes(&jwk, "y")?,
        },
        RSA => KeyParts::Rsa {
            n: bytes(&jwk, "n")?,
            e: bytes(&jwk, "e")?,
        },
        _ => {
            let x = bytes(&jwk, "x")?
                .try_into()
                .map_err(|_| "\"x\" must have 32 bytes".to_owned())?;
            KeyParts::Okp {
                curve: curve(&OKP_CURVES, &jwk)?,
                x,
            }
        }
    };
    parts.to_pem().map_err(|why| why.to_string())
}

fn okp_name(curve: OkpCurve) -> &'static str {
    let named = OKP_CURVES.iter().find(|(_, known)| *known == curve);
    named.map_or("", |(name, _)| *name)
}

fn curve<T: Copy>(curves: &[(&str, T)], jwk: &Value) -> Result<T, String> {
    let wanted = member(jwk, "crv")?;
    let found = curves.iter().find(|(name, _)| *name == wanted).map(|(_, curve)| *curve);
    found.ok_or_else(|| {
        let known: Vec<&str> = curves.iter().map(|(name, _)| *name).collect();
        format!("\"crv\" must be one of {}", known.join(", "))
    })
}

fn bytes(jwk: &Value, name: &str) -> Result<Vec<u8>, String> {
    let text = member(jwk, name)?;
    BASE64_URL_SAFE_NO_PAD
        .decode(text)
        .map_err(|_| format!("\"{name}\" is not base64url without padding"))
}

fn member<'a>(jwk: &'a Value, name: &str) -> Result<&'a str, String> {
    jwk.get(name)
        .and_then(Value::as_str)
        .ok_or_else(|| format!("\"{name}\" must be a string"))
}

// Parses TCB versions of SEV-SNP, for `ccf.tcbHexToPolicy`.

/// Minimum TCB versions of a node, as in CCF's table `nodes.snp.tcb_versions`. The fields are ordered by name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TcbPolicy {
    boot_loader: u8,
    /// From Turin on.
    fmc: Option<u8>,
    hexstring: String,
    microcode: u8,
    snp: u8,
    tee: u8,
}

/// Families of processors (AMD CPUID specification, `Fn0000_0001_EAX`).
const MILAN_AND_GENOA: u32 = 0x19;

const TURIN: u32 = 0x1a;

impl TcbPolicy {
    /// Parses a `TCB_VERSION`, whose layout depends on the processor family in `cpuid` (SEV-SNP ABI specification).
    /// Both are big-endian hexadecimal.
    ///
    /// # Errors
    /// The text of an exception.
    pub(super) fn of(cpuid: &str, version: &str) -> Result<Self, String> {
        let bytes: [u8; 8] = digits("TCB version", version)?;
        let hexstring = version.to_ascii_lowercase();
        match family(u32::from_be_bytes(digits("CPUID", cpuid)?)) {
            MILAN_AND_GENOA => {
                let [microcode, snp, _, _, _, _, tee, boot_loader] = bytes;
                Ok(Self {
                    boot_loader,
                    fmc: None,
                    hexstring,
                    microcode,
                    snp,
                    tee,
                })
            }
            TURIN => {
                let [microcode, _, _, _, snp, tee, boot_loader, fmc] = bytes;
                Ok(Self {
                    boot_loader,
                    fmc: Some(fmc),
                    hexstring,
                    microcode,
                    snp,
                    tee,
                })
            }
            other => {
                let known = format!("{MILAN_AND_GENOA:x} (Milan, Genoa) and {TURIN:x} (Turin)");
                Err(format!("CPUID {cpuid} is of family {other:x}; known are {known}"))
            }
        }
    }

    /// Converts the policy to a JavaScript object.
    pub(super) fn to_object<'js>(&self, ctx: &Ctx<'js>) -> rquickjs::Result<Object<'js>> {
        let object = Object::new(ctx.clone())?;
        object.set("boot_loader", self.boot_loader)?;
        if let Some(fmc) = self.fmc {
            object.set("fmc", fmc)?;
        }
        object.set("hexstring", self.hexstring.as_str())?;
        object.set("microcode", self.microcode)?;
        object.set("snp", self.snp)?;
        object.set("tee", self.tee)?;
        Ok(object)
    }
}

fn digits<const N: usize>(name: &str, text: &str) -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    hex::decode_to_slice(text, &mut bytes)
        .map(|()| bytes)
        .map_err(|_| format!("{name} {text:?} must be {} hexadecimal digits", 2 * N))
}

/// Returns the sum of base family and extended family.
fn family(cpuid: u32) -> u32 {
    ((cpuid >> 8) & 0xf) + ((cpuid >> 20) & 0xff)
}

/// Parses JSON made by a script, and checks that its nesting leaves room for that of a frame.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    let value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    if nesting(&value) > limits::NESTING {
        return Err(format!("it is nested more than {} levels deep", limits::NESTING));
    }
    Ok(value)
}

/// Returns the number of arrays and objects around the innermost value. The recursion is bounded by serde_json's own
/// limit.
fn nesting(value: &Value) -> usize {
    let deepest = match value {
        Value::Array(items) => items.iter().map(nesting).max(),
        Value::Object(members) => members.values().map(nesting).max(),
        _ => return 0,
    };
    deepest.unwrap_or(0) + 1
}

// `Math.random`, reproducible from a seed (D39): xoshiro256** (<https://prng.di.unimi.it>), initialised with the
// seed's SHA-256.

pub(super) struct Random([u64; 4]);

impl Random {
    pub(super) fn new(seed: [u8; 32]) -> Self {
        // Hashing avoids states with few set bits, from which the generator recovers slowly, and the all-zero state,
        // from which it never does.
        let mixed = crypto::sha256(&seed);
        let mut words = [0; 4];
        for (word, bytes) in words.iter_mut().zip(mixed.as_chunks::<8>().0) {
            *word = u64::from_le_bytes(*bytes);
        }
        Self(words)
    }

    /// Returns a number in [0, 1) with 53 random bits.
    pub(super) fn next(&mut self) -> f64 {
        let bits = self.step() >> 11;
        #[expect(clippy::cast_precision_loss, reason = "53 bits fit exactly")]
        let number = bits as f64;
        number / 9_007_199_254_740_992.0
    }

    fn step(&mut self) -> u64 {
        let [a, b, c, d] = &mut self.0;
        let result = b.wrapping_mul(5).rotate_left(7).wrapping_mul(9);
        let shifted = *b << 17;
        *c ^= *a;
        *d ^= *b;
        *b ^= *c;
        *a ^= *d;
        *c ^= shifted;
        *d = d.rotate_left(45);
        result
    }
}

#[cfg(test)]
mod tests {
    use crate::host::crypto_checks::*;

    /// RFC 8037, appendix A.2.
    const ED25519: &str = r#"{"crv":"Ed25519","kty":"OKP","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}"#;

    /// RFC 7517, appendix A.1, the first key without what it may be used for.
    const P256: &str = r#"{"crv":"P-256","kid":"1","kty":"EC","x":"MKBCTNIcKUSDii11ySs3526iDZ8AiTo7Tu6KPAqv7D4","y":"4Etl6SRW2YiLUrN5vfvVHuhp7x8PxltmWWlbbM4IFyM"}"#;

    #[test]
    fn jwks_round_trip_through_pem() {
        let back = |kty, jwk, kid: Option<&str>| from_pem(kty, &to_pem(kty, jwk).unwrap(), kid.map(str::to_owned));
        assert_eq!(back(OKP, ED25519, None).as_deref(), Ok(ED25519));
        assert_eq!(back(EC, P256, Some("1")).as_deref(), Ok(P256));
        let (pem, _) = crypto::wrap::generate_rsa_pair().unwrap();
        let jwk = from_pem(RSA, &pem, None).unwrap();
        assert!(jwk.starts_with(r#"{"e":"AQAB","kty":"RSA","n":""#), "{jwk}");
        assert_eq!(to_pem(RSA, &jwk), Ok(pem));
    }

    #[test]
    fn wrong_key_types_and_malformed_jwks_are_refused() {
        let pem = to_pem(EC, P256).unwrap();
        assert_eq!(
            from_pem(RSA, &pem, None),
            Err("the key is of kind EC, not RSA".to_owned())
        );
        assert!(from_pem(EC, "no", None).is_err());
        for (kty, jwk, expected) in [
            (EC, ED25519, "\"kty\" must be \"EC\""),
            (EC, "[]", "\"kty\" must be a string"),
            (
                EC,
                r#"{"kty":"EC","crv":"P-1"}"#,
                "\"crv\" must be one of P-256, P-384, P-521",
            ),
            (
                OKP,
                r#"{"kty":"OKP","crv":"Ed25519","x":"AA"}"#,
                "\"x\" must have 32 bytes",
            ),
            (
                RSA,
                r#"{"kty":"RSA","n":"+","e":"AQAB"}"#,
                "\"n\" is not base64url without padding",
            ),
            (
                RSA,
                r#"{"kty":"RSA","n":"AQ=="}"#,
                "\"n\" is not base64url without padding",
            ),
            (RSA, r#"{"kty":"RSA","n":"AQ"}"#, "\"e\" must be a string"),
        ] {
            assert_eq!(to_pem(kty, jwk), Err(expected.to_owned()), "{jwk}");
        }
        let twice = to_pem(EC, r#"{"kty":"EC","kty":"RSA"}"#).unwrap_err();
        assert!(twice.starts_with("duplicate member \"kty\""), "{twice}");
        assert!(
            to_pem(EC, &P256.replace("4Etl", "4Etm"))
                .unwrap_err()
                .contains("not on the curve")
        );
    }

    #[test]
    fn tcb_versions_are_parsed_by_processor_family() {
        let milan = TcbPolicy::of("00a00f11", "D315000000000804").unwrap();
        let expected = TcbPolicy {
            boot_loader: 4,
            fmc: None,
            hexstring: "d315000000000804".to_owned(),
            microcode: 0xd3,
            snp: 0x15,
            tee: 8,
        };
        assert_eq!(milan, expected);
        assert_eq!(TcbPolicy::of("00a10f11", "d315000000000804"), Ok(expected));
        let turin = TcbPolicy {
            boot_loader: 2,
            fmc: Some(1),
            hexstring: "5000000004030201".to_owned(),
            microcode: 0x50,
            snp: 4,
            tee: 3,
        };
        assert_eq!(TcbPolicy::of("00b00f21", "5000000004030201"), Ok(turin));
    }

    #[test]
    fn unknown_families_and_malformed_digits_are_refused() {
        let refusal = |cpuid, version| TcbPolicy::of(cpuid, version).unwrap_err();
        let ends = "is of family 17; known are 19 (Milan, Genoa) and 1a (Turin)";
        assert_eq!(
            refusal("00800f11", "d315000000000004"),
            format!("CPUID 00800f11 {ends}")
        );
        for (cpuid, version, text) in [
            ("zz", "d315000000000004", "CPUID \"zz\" must be 8 hexadecimal digits"),
            ("00a00f11", "1", "TCB version \"1\" must be 16 hexadecimal digits"),
            (
                "00a00f11",
                "d31500000000000é",
                "TCB version \"d31500000000000é\" must be 16 hexadecimal digits",
            ),
        ] {
            assert_eq!(refusal(cpuid, version), text);
        }
    }

    #[test]
    fn the_generator_matches_its_reference_sequence() {
        let mut random = Random([1, 2, 3, 4]);
        let steps: Vec<u64> = (0..4).map(|_| random.step()).collect();
        assert_eq!(steps, [11520, 0, 1_509_978_240, 1_215_971_899_390_074_240]);
    }

    #[test]
    fn numbers_are_in_range_for_a_zero_seed() {
        let mut random = Random::new([0; 32]);
        let numbers: Vec<f64> = (0..1000).map(|_| random.next()).collect();
        assert!(numbers.iter().all(|n| (0.0..1.0).contains(n)));
        assert!(numbers.iter().any(|n| *n > 0.5));
    }
}
