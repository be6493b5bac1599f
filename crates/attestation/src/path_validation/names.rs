//! Name constraints, which limit the names that a CA can certify directly or through subordinate CAs (RFC 5280 section
//! 4.2.1.10).

use std::mem::discriminant;

use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, GeneralSubtree, NameConstraints},
    x509::{RelativeDistinguishedName, X509Name},
};

use super::Reason;

/// Maximum number of name comparisons per certificate. Real CAs constrain only a few names.
const MAX_COMPARISONS: usize = 10_000;

/// Checks the name constraints along a certificate path, ordered signer first.
pub(super) fn check(path: &[X509Certificate<'_>]) -> Result<(), Reason> {
    for (place, authority) in path.iter().enumerate().skip(1) {
        let named = |why: String| format!("{}: {why}", authority.subject());
        let constraints = authority.name_constraints().map_err(|why| named(why.to_string()))?;
        let Some(constraints) = constraints else { continue };
        for (below, certificate) in path.iter().take(place).enumerate() {
            let is_self_issued = certificate.issuer().as_raw() == certificate.subject().as_raw();
            if below > 0 && is_self_issued {
                continue;
            }
            check_names(certificate, constraints.value).map_err(|why| {
                let subject = certificate.subject();
                format!("{subject}: {why} under the name constraints of {}", authority.subject())
            })?;
        }
    }
    Ok(())
}

fn check_names(certificate: &X509Certificate<'_>, constraints: &NameConstraints<'_>) -> Result<(), Reason> {
    let permitted = constraints.permitted_subtrees.as_deref().unwrap_or_default();
    let excluded = constraints.excluded_subtrees.as_deref().unwrap_or_default();
    let names = constrained_names(certificate)?;
    if names.len().saturating_mul(permitted.len() + excluded.len()) > MAX_COMPARISONS {
        return Err("there are too many names to check".into());
    }
    for name in &names {
        let permitted = matches(name, permitted)?;
        if !permitted.is_empty() && !permitted.contains(&true) {
            return Err(format!("the name {} is not permitted", display_name(name)));
        }
        if matches(name, excluded)?.contains(&true) {
            return Err(format!("the name {} is excluded", display_name(name)));
        }
    }
    Ok(())
}

/// Returns the names that constraints apply to: the subject, any email addresses in the subject, and the subject
/// alternative names.
fn constrained_names<'a>(certificate: &'a X509Certificate<'a>) -> Result<Vec<GeneralName<'a>>, Reason> {
    let subject = certificate.subject();
    let mut names = Vec::new();
    if subject.iter_rdn().next().is_some() {
        names.push(GeneralName::DirectoryName(subject.clone()));
    }
    for address in subject.iter_email() {
        names.push(GeneralName::RFC822Name(address.as_str().map_err(|why| why.to_string())?));
    }
    let alternative = certificate.subject_alternative_name().map_err(|why| why.to_string())?;
    names.extend(alternative.into_iter().flat_map(|names| names.value.general_names.iter().cloned()));
    Ok(names)
}

/// Returns, for each subtree of the same name type, whether `name` is within that subtree.
fn matches(name: &GeneralName<'_>, subtrees: &[GeneralSubtree<'_>]) -> Result<Vec<bool>, Reason> {
    let of_kind = subtrees.iter().filter(|subtree| is_same_name_type(name, &subtree.base));
    of_kind.map(|subtree| is_within(name, &subtree.base)).collect()
}

/// Returns whether the constraint `base` applies to names of this type. A malformed name or constraint is treated as
/// matching every type.
fn is_same_name_type(name: &GeneralName<'_>, base: &GeneralName<'_>) -> bool {
    let is_malformed = |name: &GeneralName<'_>| matches!(name, GeneralName::Invalid(..));
    discriminant(name) == discriminant(base) || is_malformed(name) || is_malformed(base)
}

fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>) -> Result<bool, Reason> {
    let unsupported = || format!("the name {} cannot be compared with {}", display_name(name), display_name(base));
    let within = match (name, base) {
        (GeneralName::DNSName(name), GeneralName::DNSName(base)) => Some(is_domain_within(name, base)),
        (GeneralName::RFC822Name(name), GeneralName::RFC822Name(base)) => is_email_within(name, base),
        (GeneralName::URI(name), GeneralName::URI(base)) => uri_host(name).map(|host| is_host_within(host, base)),
        (GeneralName::IPAddress(name), GeneralName::IPAddress(base)) => Some(is_ip_within(name, base)),
        (GeneralName::DirectoryName(name), GeneralName::DirectoryName(base)) => is_directory_name_within(name, base),
        _ => None,
    };
    within.ok_or_else(unsupported)
}

/// Formats a name for error messages, omitting the type label for textual names.
fn display_name(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::RFC822Name(text) | GeneralName::DNSName(text) | GeneralName::URI(text) => (*text).to_owned(),
        GeneralName::DirectoryName(name) => name.to_string(),
        other => other.to_string(),
    }
}

/// Matches a DNS name against a constraint. `example.com` covers itself and all subdomains, whereas `.example.com`
/// covers only subdomains.
fn is_domain_within(name: &str, base: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let base = base.to_ascii_lowercase();
    let above = name.strip_suffix(&base);
    above.is_some_and(|above| above.is_empty() || above.ends_with('.') || base.is_empty() || base.starts_with('.'))
        && !(base.starts_with('.') && name == base)
}

/// Matches an email address against a constraint, which is a single mailbox, all mailboxes on a host, or all hosts
/// under a domain (`.example.com`).
fn is_email_within(name: &str, base: &str) -> Option<bool> {
    let (mailbox, host) = name.rsplit_once('@')?;
    Some(match base.rsplit_once('@') {
        Some((only, base)) => mailbox == only && host.eq_ignore_ascii_case(base),
        None => is_host_within(host, base),
    })
}

/// Matches a host against a constraint. `example.com` covers one host, `.example.com` covers all its subdomains, and an
/// empty constraint covers every host.
fn is_host_within(host: &str, base: &str) -> bool {
    if base.is_empty() || base.starts_with('.') {
        is_domain_within(host, base)
    } else {
        host.eq_ignore_ascii_case(base)
    }
}

/// Returns a URI's host name. Returns `None` if the URI has no host or uses an IP address, to which URI constraints
/// cannot be applied.
fn uri_host(uri: &str) -> Option<&str> {
    let (_, rest) = uri.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?;
    let host = host.split(':').next()?;
    let is_name = host.contains(|character: char| character.is_ascii_alphabetic());
    (is_name && !host.starts_with('[')).then_some(host)
}

/// Matches an IP address against a constraint, which is an address followed by a mask of the same length.
fn is_ip_within(name: &[u8], base: &[u8]) -> bool {
    let (address, mask) = base.split_at(base.len() / 2);
    let is_same = |((name, address), mask): ((&u8, &u8), &u8)| name & mask == address & mask;
    name.len() == address.len() && mask.len() == address.len() && name.iter().zip(address).zip(mask).all(is_same)
}

/// Matches a directory name against a constraint, which covers every name that starts with the constraint's relative
/// distinguished names.
fn is_directory_name_within(name: &X509Name<'_>, base: &X509Name<'_>) -> Option<bool> {
    let parts = |name: &X509Name<'_>| name.iter_rdn().map(normalize_rdn).collect::<Option<Vec<_>>>();
    Some(parts(name)?.starts_with(&parts(base)?))
}

/// Returns the attribute types and values of a relative distinguished name, normalised for case and whitespace (RFC
/// 5280 section 7.1). Returns `None` if a value is not a string.
fn normalize_rdn(part: &RelativeDistinguishedName<'_>) -> Option<Vec<(String, String)>> {
    let attributes = part.iter().map(|attribute| {
        let text = attribute.as_str().ok()?.to_lowercase();
        let words: Vec<&str> = text.split_whitespace().collect();
        Some((attribute.attr_type().to_id_string(), words.join(" ")))
    });
    let mut attributes: Vec<_> = attributes.collect::<Option<_>>()?;
    attributes.sort();
    Some(attributes)
}
