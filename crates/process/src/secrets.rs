//! Removal of secrets from error messages that repeat the command line.

use std::ffi::OsString;

/// Command-line options that take no value, but after which a user might mistakenly type a secret.
const SECRET_OPTIONS: [&str; 4] = ["--passphrase", "--password", "--pin", "--secret"];

/// Returns the arguments that may be secrets, because they follow an option such as `--passphrase`.
pub(crate) fn typed_secrets(typed: &[OsString]) -> Vec<String> {
    let words: Vec<String> = typed.iter().map(|word| word.to_string_lossy().into_owned()).collect();
    let after = words.iter().zip(words.iter().skip(1));
    let after = after.filter(|(option, _)| SECRET_OPTIONS.contains(&option.as_str())).map(|(_, word)| word.clone());
    let joined = words.iter().filter_map(|word| {
        let (option, value) = word.split_once('=')?;
        SECRET_OPTIONS.contains(&option).then(|| value.to_owned())
    });
    after.chain(joined).collect()
}

/// Prefixes of the parameters in a URL or key reference whose values are secret. In a PKCS#11 reference, the `token`
/// attribute is only a label.
const SECRET_PARTS: [&str; 16] = [
    "?pin-value=",
    "&pin-value=",
    ";pin-value=",
    ":pin-value=",
    "?password=",
    "&password=",
    "?passphrase=",
    "&passphrase=",
    "?token=",
    "&token=",
    "?secret=",
    "&secret=",
    "?sig=",
    "&sig=",
    "?code=",
    "&code=",
];

/// Redacts URL credentials and key reference PINs from `text`.
pub(crate) fn without_secrets(text: &str) -> String {
    let is_end = |c: char| c.is_whitespace() || "\"'`<>".contains(c);
    let mut shown = String::new();
    let mut rest = text;
    while let Some(start) = rest.find("://") {
        let (before, after) = rest.split_at(start + 3);
        shown.push_str(before);
        let end = after.find(|c: char| is_end(c) || c == '/').unwrap_or(after.len());
        // The user name and password extend to the last `@` in the URL's authority.
        let authority = after.get(..end).unwrap_or_default();
        rest = match authority.rfind('@') {
            Some(at) => {
                shown.push('…');
                after.get(at..).unwrap_or_default()
            }
            None => after,
        };
    }
    shown.push_str(rest);
    for part in SECRET_PARTS {
        let mut from = 0;
        while let Some(found) = shown.get(from..).and_then(|rest| rest.find(part)) {
            let start = from + found + part.len();
            let value = shown.get(start..).unwrap_or_default();
            let end = start + value.find(|c: char| is_end(c) || "&;?".contains(c)).unwrap_or(value.len());
            shown.replace_range(start..end, "…");
            from = start;
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted_from_urls_and_key_references() {
        for (text, shown) in [
            ("https://ada:hunter2@a.example:1/x does not", "https://…@a.example:1/x does not"),
            ("'http://a:b@c@d' and https://e/@f", "'http://…@d' and https://e/@f"),
            ("pkcs11:object=a;pin-value=8642?module-path=/m", "pkcs11:object=a;pin-value=…?module-path=/m"),
            ("pkcs11:pin-value=8642;a \"https://h/?x=1&sig=abc\"", "pkcs11:pin-value=…;a \"https://h/?x=1&sig=…\""),
            ("pkcs11:token=cgs;object=a", "pkcs11:token=cgs;object=a"),
            ("nothing to hide: a@b.example", "nothing to hide: a@b.example"),
        ] {
            assert_eq!(without_secrets(text), shown);
        }
        let typed = ["cgs", "keygen", "--passphrase", "hunter2", "--password=x"].map(OsString::from);
        assert_eq!(typed_secrets(&typed), ["hunter2", "x"]);
    }
}
