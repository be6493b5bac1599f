use std::{cell::Cell, process::Command};

use super::*;
use crate::{
    Curve,
    issue::{Validity, self_signed},
    wrap::generate_rsa_pair,
};

const VALIDITY: Validity = Validity { from: 1_700_000_000, days: 2 };

fn sample(name: &str) -> Vec<u8> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/key-files/");
    std::fs::read(format!("{directory}{name}")).unwrap()
}

fn no_passphrase() -> Result<Zeroizing<String>> {
    panic!("a passphrase was asked for")
}

fn read(name: &str, bytes: &[u8]) -> Result<KeyFile> {
    KeyFile::read(Path::new(name), bytes, &|| no_passphrase().map_err(|why| why.to_string()))
}

fn passphrase(text: &str) -> impl Fn() -> Result<Zeroizing<String>, String> {
    move || Ok(Zeroizing::new(text.to_owned()))
}

#[test]
fn certificates_are_parsed_from_every_format() {
    let member = Certificate::from_pem(std::str::from_utf8(&sample("member.pem")).unwrap()).unwrap();
    for name in ["member.pem", "member.cer", "member.p7b", "trusted.pem", "triple-des.pfx", "open.pfx"] {
        assert_eq!(*read(name, &sample(name)).unwrap().certificate().unwrap(), member, "{name}");
    }
    for name in ["aes.pfx", "rc2.pfx", "rc2-128.pfx"] {
        let file = KeyFile::read(Path::new(name), &sample(name), &passphrase("correct")).unwrap();
        assert_eq!(*file.certificate().unwrap(), member, "{name}");
        assert_eq!(file.signing_key(&passphrase("")).unwrap().public().spki_der(), member.spki_der(), "{name}");
        let wrong = KeyFile::read(Path::new(name), &sample(name), &passphrase("wrong")).unwrap_err().to_string();
        assert_eq!(wrong, "wrong passphrase for this file", "{name}");
    }
    let java = KeyFile::read(Path::new("java.p12"), &sample("java.p12"), &passphrase("correct")).unwrap();
    let key = java.signing_key(&passphrase("")).unwrap();
    assert_eq!(java.certificate_for(key.public()), Some(java.certificate().unwrap()));
    for (name, whose) in [("open.pfx", "as a vault gives it"), ("member.pem", "as Kubernetes keeps it")] {
        let in_base64 = base64::Engine::encode(&crate::pem_file::BASE64, sample(name));
        assert_eq!(*read("secret.txt", in_base64.as_bytes()).unwrap().certificate().unwrap(), member, "{whose}");
    }
}

#[test]
fn encrypted_keys_ask_for_the_passphrase_once() {
    let member = Certificate::from_der(&sample("member.cer")).unwrap();
    for name in ["aes.key.pem", "triple-des.key.pem", "aes-128.key.der"] {
        let file = read(name, &sample(name)).unwrap();
        let asked = Cell::new(0);
        let ask = || {
            asked.set(asked.get() + 1);
            Ok(Zeroizing::new("correct".to_owned()))
        };
        assert_eq!(file.signing_key(&ask).unwrap().public().spki_der(), member.spki_der(), "{name}");
        assert_eq!(asked.get(), 1, "{name}");
        let wrong = file.signing_key(&passphrase("Correct")).err().unwrap().to_string();
        assert_eq!(wrong, "wrong passphrase for this key", "{name}");
        let none = file.signing_key(&|| Err("set X".into())).err().unwrap().to_string();
        assert_eq!(none, "the file is protected by a passphrase: set X", "{name}");
    }
    for (name, says) in [
        ("old.key.pem", "openssl pkcs8 -topk8 -in old.key.pem -out old.key.new.pem"),
        ("scrypt.key.pem", "openssl pkcs8 -topk8 -in scrypt.key.pem -out scrypt.key.new.pem"),
    ] {
        let why = read(name, &sample(name)).unwrap().signing_key(&passphrase("correct")).err().unwrap().to_string();
        assert!(why.contains(says), "{why}");
    }
}

#[test]
fn each_accessor_selects_its_own_kind_of_key() {
    let key = SigningKey::generate(Curve::P256).unwrap();
    let certificate = self_signed(&key, "member", &[], VALIDITY).unwrap();
    let both = format!("{}{}", &*key.to_pem().unwrap(), certificate.to_pem());
    let file = read("both.pem", both.as_bytes()).unwrap();
    assert!(file.has_private_key());
    assert_eq!(file.certificate().unwrap().to_pem(), certificate.to_pem());
    assert_eq!(file.signing_key(&passphrase("")).unwrap().public(), key.public());
    let (public, private) = generate_rsa_pair().unwrap();
    let file = read("enc.pem", format!("{}{public}", &*private).as_bytes()).unwrap();
    assert_eq!(file.encryption_key().unwrap(), public);
}

#[test]
fn public_keys_are_derived_from_private_keys() {
    let derived = |text: &str| read("key", text.as_bytes()).unwrap().derived_public_keys();
    let key = SigningKey::generate(Curve::P384).unwrap();
    let public = key.public().spki_der().to_vec();
    assert_eq!(derived(&key.to_pem().unwrap()), std::slice::from_ref(&public));
    let sec1 = pem::Pem::new("EC PRIVATE KEY", key.to_sec1_der().unwrap().to_vec());
    assert_eq!(derived(&encode_pem(&sec1)), [public]);
    let (public, private) = generate_rsa_pair().unwrap();
    let public = PeerPublicKey::from_pem(&public).unwrap();
    assert_eq!(derived(&private), [public.spki_der().to_vec()]);
    assert!(derived(&key.public().to_pem()).is_empty());
}

#[test]
fn end_entity_certificate_is_selected_from_chain() {
    let [root, leaf, other] = [(); 3].map(|()| SigningKey::generate(Curve::P256).unwrap());
    let authority = self_signed(&root, "authority", &[], VALIDITY).unwrap();
    let issued = crate::issue::node_certificate(leaf.public(), "CN=leaf", &[], VALIDITY, &root, &authority).unwrap();
    for chain in [[&authority, &issued], [&issued, &authority]] {
        let text = chain.map(Certificate::to_pem).concat();
        assert_eq!(read("chain.pem", text.as_bytes()).unwrap().certificate().unwrap(), &issued);
    }
    let stranger = self_signed(&other, "stranger", &[], VALIDITY).unwrap();
    let text = [&issued, &stranger].map(Certificate::to_pem).concat();
    let file = read("two people.pem", text.as_bytes()).unwrap();
    let why = file.certificate().unwrap_err().to_string();
    assert!(why.ends_with("openssl x509 -in 'two people.pem' -out 'two people.new.pem'"), "{why}");
    assert_eq!(file.certificate_for(other.public()), Some(&stranger));
    let text = [String::from_utf8(sample("member.p7b")).unwrap(), stranger.to_pem()].concat();
    let why = read("a.p7b", text.as_bytes()).unwrap().certificate().unwrap_err().to_string();
    assert!(
        why.ends_with("openssl pkcs7 -inform pem -print_certs -in a.p7b | openssl x509 -out a.new.pem"),
        "OpenSSL reads it with another command: {why}"
    );
}

#[test]
fn error_describes_actual_file_contents() {
    let key = SigningKey::generate(Curve::P256).unwrap();
    let certificate = |bytes: &[u8]| read("a.pem", bytes).and_then(|file| file.certificate().cloned()).unwrap_err();
    let request = "-----BEGIN CERTIFICATE REQUEST-----\nMAA=\n-----END CERTIFICATE REQUEST-----\n";
    for (bytes, says) in [
        (key.to_pem().unwrap().as_bytes(), "but the file contains a private key"),
        (key.public().to_pem().as_bytes(), "but the file contains a public key"),
        (request.as_bytes(), "a certificate signing request"),
        (b"hello", "the format is not recognised"),
        (b"", "the format is not recognised"),
        (b"\x30\x82\x00\x01\x00", "not a usable certificate"),
        (b"\xfe\xed\xfe\xed", "the format is not recognised"),
    ] {
        let why = certificate(bytes).to_string();
        assert!(why.contains(says), "{says}: {why}");
    }
    let encryption =
        |bytes: &[u8]| read("a.pem", bytes).and_then(|file| file.encryption_key()).unwrap_err().to_string();
    assert!(encryption(key.public().to_pem().as_bytes()).starts_with("the key is EC on P-256, but recovery shares"));
    let private = encryption(generate_rsa_pair().unwrap().1.as_bytes());
    assert!(private.contains("openssl pkey -in a.pem -pubout -out a.new.pem"), "{private}");
}

#[test]
fn shell_word_round_trips_through_shell() {
    for text in ["größe/b-1.pem", "--digest=ab", "my service", "it's", "$HOME/`id`", "~", "a;b", "a\\b", ""] {
        let word = shell_word(text);
        let script = format!("printf %s {word}");
        let output = Command::new("sh").arg("-c").arg(script).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), text, "{word}");
    }
}

#[test]
fn shell_path_quotes_only_when_needed() {
    for (path, word) in [
        ("/srv/cgs/node.json", "/srv/cgs/node.json"),
        ("a=b.pem", "a=b.pem"),
        ("=cat", "'=cat'"),
        ("it's", r"'it'\''s'"),
        ("-rf", "./-rf"),
        ("-", "-"),
    ] {
        assert_eq!(shell_path(Path::new(path)), word);
    }
}

#[test]
fn decryption_key_reads_rsa_private_key() {
    let (public, private) = generate_rsa_pair().unwrap();
    let key = |bytes: &[u8]| read("a.pem", bytes).and_then(|file| file.decryption_key(&|| Err("no passphrase".into())));
    let encrypted = wrap::rsa_oaep_encrypt(&public, b"share").unwrap();
    let found = key(private.replace('\n', "\r\n").as_bytes()).unwrap();
    assert_eq!(&**wrap::rsa_oaep_decrypt(&found, &encrypted).unwrap(), b"share");
    let other = SigningKey::generate(Curve::P256).unwrap().to_pem().unwrap();
    for (text, says) in
        [(other.as_str(), "but the file contains a private key"), (&public, "but the file contains a public key")]
    {
        let why = key(text.as_bytes()).unwrap_err().to_string();
        assert!(why.starts_with("expected an RSA private key") && why.ends_with(says), "{why}");
    }
}
