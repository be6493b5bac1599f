use std::path::Path;

use crate::reference::*;

fn parse(text: &str) -> Option<Result<KeyReference>> {
    KeyReference::parse(Path::new(text))
}

#[test]
fn file_paths_are_not_parsed_as_references() {
    for path in ["ada_privk.pem", "/keys/ada.pem", "./pkcs11", "c:ada.pem", ""] {
        assert!(parse(path).is_none(), "{path}");
    }
    for reference in ["pkcs11:object=ada", "PKCS11:object=ada", "https://a.vault.azure.net/keys/ada"] {
        assert!(parse(reference).unwrap().is_ok(), "{reference}");
    }
}

#[test]
fn secrets_are_redacted_from_references() {
    for (text, shown) in [
        ("pkcs11:object=ada;pin-value=8642", "pkcs11:object=ada;pin-value=…"),
        ("pkcs11:8642;id=%01?pin-value=8642", "pkcs11:…;id=%01"),
        ("https://ada:8642@vault.example/keys/ada?sig=8642", "https://vault.example/keys/ada"),
    ] {
        assert_eq!(without_secrets(text), shown);
    }
}

#[test]
fn references_display_as_written() {
    for text in ["pkcs11:token=cgs;object=a%20b?module-path=/m.so", "https://a.vault.azure.net/certificates/ada/0a1b"] {
        assert_eq!(parse(text).unwrap().unwrap().to_string(), text);
    }
}
