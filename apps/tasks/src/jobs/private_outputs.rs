//! Resolves the private outputs that an author requests: files that only one party can read (D66).

use std::{collections::BTreeMap, str::FromStr};

use client::{Member, Service};
use crypto::age::Recipient;
use protocol::{
    Principal,
    jobs::{Job, MAX_SERVICE_OUTPUT_KIB, OutputStore, PrivateOutput},
    terms::Terms,
};

use super::refusal::{JobRefusal, JobRemedy, invalid_job, refusal};

const UNITS: [(&str, u64); 2] = [("KiB", 1), ("MiB", 1 << 10)];

/// A private output as an author writes it: `FILE=MEMBER:SIZE`, followed by `:KEY` if the member is not the author.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PrivateOutputOption {
    /// The file's name in `outputs/`.
    pub name: String,
    /// The recipient's member name or ID.
    pub recipient: String,
    pub size_kib: u64,
    pub key: Option<Recipient>,
}

impl FromStr for PrivateOutputOption {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let malformed = || format!("expected FILE=MEMBER:SIZE, such as model.json=birch:200KiB, but found {text:?}");
        let (name, rest) = text.split_once('=').ok_or_else(malformed)?;
        // A member's name can contain a colon, so the parts are taken from the end.
        let (rest, key) = match rest.rsplit_once(':') {
            Some((rest, key)) if key.to_ascii_lowercase().starts_with("age") => {
                (rest, Some(key.parse::<Recipient>().map_err(|why| why.to_string())?))
            }
            _ => (rest, None),
        };
        let parts = rest.rsplit_once(':').filter(|(recipient, _)| !recipient.is_empty());
        let (recipient, size) = parts.ok_or_else(malformed)?;
        let in_unit = |(unit, kib): (&str, u64)| size.strip_suffix(unit)?.trim().parse::<u64>().ok()?.checked_mul(kib);
        let size_kib = UNITS.into_iter().find_map(in_unit);
        let size_kib =
            size_kib.ok_or_else(|| format!("expected a size such as 200KiB or 50MiB, but found {size:?}"))?;
        PrivateOutput::check_file(name, size_kib)?;
        Ok(Self { name: name.to_owned(), recipient: recipient.to_owned(), size_kib, key })
    }
}

/// Returns the private outputs by name, without resolving their recipients and keys. This suffices for a local trial.
///
/// # Errors
/// A phrase that identifies a repeated name or the limit.
pub fn unresolved_private_outputs(options: &[PrivateOutputOption]) -> Result<BTreeMap<String, PrivateOutput>, String> {
    PrivateOutput::check_count(options.len())?;
    let mut outputs = BTreeMap::new();
    for option in options {
        let output = PrivateOutput {
            recipient: option.recipient.clone(),
            key: option.key.map(|key| key.to_string()).unwrap_or_default(),
            size_kib: option.size_kib,
        };
        if outputs.insert(option.name.clone(), output).is_some() {
            return Err(format!("the private output {} is given more than once", option.name));
        }
    }
    Ok(outputs)
}

/// Returns the private outputs with their recipients' IDs and keys.
pub(super) async fn resolve(
    service: &Service,
    contract: &str,
    terms: &Terms,
    members: &[Member],
    options: &[PrivateOutputOption],
) -> Result<BTreeMap<String, PrivateOutput>, JobRefusal> {
    let mut outputs = unresolved_private_outputs(options).map_err(|why| invalid_job(&why))?;
    if !outputs.is_empty() && !terms.private_outputs {
        let why = format!(
            "the terms of the contract {contract} do not allow private outputs. The parties must accept a contract \
             that allows them"
        );
        return Err(refusal(403, "PrivateOutputsNotAllowed", &why).into());
    }
    for (name, output) in &mut outputs {
        let id = member_id(members, &output.recipient)?;
        if service.connection().identity().is_ok_and(|caller| caller.id() == id) {
            let own = service.output_public_key(contract).await?.to_string();
            if !output.key.is_empty() && output.key != own {
                let why = format!("you are the recipient of {name}, but the given key is not yours. Omit the key");
                return Err(refusal(409, "OutputKeyMismatch", &why).into());
            }
            output.key = own;
        } else if output.key.is_empty() {
            let PrivateOutput { recipient, size_kib, .. } = output;
            // Do not send the author for a key that the job's validation would make useless.
            if terms.results.as_ref().is_some_and(|results| results.looks_early(&Principal::member(id))) {
                return Err(invalid_job(&format!(
                    "private output {name}: {recipient} is a first reviewer or not a recipient of the contract. Use a \
                     contract in which {recipient} is a recipient and reviews last"
                ))
                .into());
            }
            return Err(JobRemedy::AskForKey.of(invalid_job(&format!(
                "the private output {name} needs the public key of {recipient}. Append it, as in \
                 {name}={recipient}:{size_kib}KiB:KEY"
            ))));
        }
        id.clone_into(&mut output.recipient);
    }
    Ok(outputs)
}

/// Adds the private outputs to a job, and enlarges its archive by the space that they take.
pub(super) fn add_to(job: &mut Job, outputs: BTreeMap<String, PrivateOutput>) -> Result<(), JobRefusal> {
    job.limits.check().map_err(|why| invalid_job(&why))?;
    let reviewed = job.limits.output_kib;
    let private = outputs.values().map(PrivateOutput::archive_kib).fold(0, u64::saturating_add);
    job.limits.output_kib = reviewed.saturating_add(private);
    job.private_outputs = outputs;
    if private > 0 && matches!(job.store, OutputStore::Service {}) && job.limits.output_kib > MAX_SERVICE_OUTPUT_KIB {
        return Err(JobRemedy::ChooseStore.of(invalid_job(&format!(
            "the private outputs take {private} KiB and the other output takes {reviewed} KiB, but the service stores \
             at most {MAX_SERVICE_OUTPUT_KIB} KiB. Reduce the sizes, or choose another output store"
        ))));
    }
    Ok(())
}

/// A member's ID takes precedence over any member's name.
pub(super) fn member_id<'a>(members: &'a [Member], who: &str) -> client::Result<&'a str> {
    let named: Vec<&Member> = members.iter().filter(|member| member.name() == Some(who)).collect();
    match (members.iter().find(|member| member.id == who), named.as_slice()) {
        (Some(member), _) | (None, &[member]) => Ok(&member.id),
        (None, []) => Err(invalid_job(&format!("{who:?} is not a member's name or ID"))),
        (None, _) => Err(invalid_job(&format!("several members are named {who:?}. Give the member's ID"))),
    }
}

#[cfg(test)]
mod tests {
    use client::{Connection, Identity};
    use crypto::{
        SigningKey,
        issue::{Validity, service_certificate},
    };

    use super::*;

    /// The expected key, without its checksum, was computed with Node.js.
    #[tokio::test]
    async fn output_key_derivation_is_stable_and_specific_to_the_contract() {
        let der = "308187020100301306072a8648ce3d020106082a8648ce3d030107046d306b0201010420f8ae8060392bb46ea52b\
            aa877a0f4e74193e2ccd850a16877d0b915022c6d4fba14403420004788195cb5149914deb686316ead2e8aeb38a\
            2cb72aea81b5ecefb572000e722bdc0ae3cc39b1f2ca556058b19a66e2b0301d080ab2e2784d759ce9baef91e442";
        let key = SigningKey::from_pkcs8_der(&hex::decode(der).unwrap()).unwrap();
        let certificate = service_certificate(&key, "birch", Validity { from: 1_700_000_000, days: 1 }).unwrap();
        let member = Identity::new(certificate.clone(), key).unwrap();
        let service = Service::without_pin(Connection::new("https://127.0.0.1", certificate, Some(member)).unwrap());
        let public = service.output_public_key("study").await.unwrap().to_string();
        assert!(public.starts_with("age1s3sl7lyxnjpd360t5qq9tj0psk2k0a2nspwrwqkhhcfyv70x7dms"), "{public}");
        assert!(service.output_private_key("study", &public).await.unwrap().is_some());
        assert!(service.output_private_key("other", &public).await.unwrap().is_none());
    }

    #[test]
    fn option_has_a_file_a_member_a_size_and_an_optional_key() {
        let key = crypto::age::Identity::generate().unwrap().recipient();
        let option: PrivateOutputOption = format!("m.json=Birch: R=D:2MiB:{key}").parse().unwrap();
        assert_eq!((option.recipient.as_str(), option.size_kib, option.key), ("Birch: R=D", 2048, Some(key)));
        assert_eq!("m=agency:1KiB".parse::<PrivateOutputOption>().unwrap().key, None);
        assert!(unresolved_private_outputs(&[option.clone(), option]).unwrap_err().contains("more than once"));
        for (text, expected) in [
            ("m.json", "FILE=MEMBER:SIZE"),
            ("m.json=birch", "FILE=MEMBER:SIZE"),
            ("m.json=:1KiB", "FILE=MEMBER:SIZE"),
            ("m.json=birch:200", "a size such as"),
            ("m.json=birch:18446744073709551615MiB", "a size such as"),
            ("m.json=birch:0KiB", "must be from 1"),
            ("../m.json=birch:1KiB", "without a directory"),
            ("m.json=birch:1KiB:age1cut", "62 characters"),
        ] {
            let why = text.parse::<PrivateOutputOption>().unwrap_err();
            assert!(why.contains(expected), "{text}: {why}");
        }
    }
}
