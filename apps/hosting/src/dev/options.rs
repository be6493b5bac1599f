//! Parses the `OWNER/NAME=VALUE` arguments that supply the parties' data and secrets.

use std::{collections::BTreeSet, path::PathBuf, str::FromStr};

use tasks::{
    data::secret::SecretArgument,
    error::{Result, argument, bail},
};

const MAX_NAME_LEN: usize = 64;

/// A parsed `OWNER/NAME=VALUE` argument.
#[derive(Debug, Clone)]
pub struct OwnedArgument<T> {
    pub owner: String,
    pub name: String,
    pub value: T,
}

impl<T: From<String>> FromStr for OwnedArgument<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = || "expected OWNER/NAME=…, such as ada/patients=patients.csv".to_owned();
        // Errors never quote the input, because it may contain a secret.
        let (id, value) = text.split_once('=').ok_or_else(expected)?;
        let (owner, name) = id.split_once('/').ok_or_else(expected)?;
        if !is_name(owner) || !is_name(name) {
            return Err(format!(
                "OWNER and NAME must start with a letter or digit, and can contain up to {MAX_NAME_LEN} letters, digits \
                 and `-_.` characters"
            ));
        }
        Ok(Self { owner: owner.to_owned(), name: name.to_owned(), value: value.to_owned().into() })
    }
}

/// Returns whether `text` is a valid name, which must be usable as a file name.
fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    text.len() <= MAX_NAME_LEN
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(is_allowed)
}

/// Returns the owners of the data and secrets, sorted by name, or just the default party `usual` if there are none.
pub(super) fn parties(
    data: &[OwnedArgument<PathBuf>],
    secrets: &[OwnedArgument<SecretArgument>],
    usual: &str,
) -> Result<Vec<String>> {
    for one in data {
        if !one.value.exists() {
            bail!("--data: no such file or directory: {}", one.value.display());
        }
    }
    let mut ids = BTreeSet::new();
    let named = data.iter().map(|entry| (&entry.owner, &entry.name));
    for (owner, name) in named.chain(secrets.iter().map(|secret| (&secret.owner, &secret.name))) {
        if !ids.insert((owner, name)) {
            return Err(argument!("{owner}/{name} is specified more than once. Choose a different name"));
        }
    }
    let mut owners: Vec<String> = ids.into_iter().map(|(owner, _)| owner.clone()).collect();
    owners.dedup();
    if owners.is_empty() {
        owners.push(usual.to_owned());
    }
    Ok(owners)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(text: &str) -> Result<OwnedArgument<PathBuf>, String> {
        text.parse()
    }

    #[test]
    fn data_argument_requires_owner_and_name() {
        let given = data("ada/patients=/tmp/a=b.csv").unwrap();
        assert_eq!((given.owner.as_str(), given.name.as_str()), ("ada", "patients"));
        assert_eq!(given.value, PathBuf::from("/tmp/a=b.csv"));
        for bad in ["", "ada", "ada/x", "x=1", "/x=1", "ada/=1", "ada/a/b=1", "ada/../b=1", "a da/x=1", "-a/x=1"] {
            assert!(data(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn secret_is_omitted_from_errors_and_debug_output() {
        let secret: OwnedArgument<SecretArgument> = "ada/password=hunter2".parse().unwrap();
        assert!(!format!("{secret:?}").contains("hunter2"));
        let refused = "ada=hunter2".parse::<OwnedArgument<SecretArgument>>().unwrap_err();
        assert!(!refused.contains("hunter2"), "{refused}");
    }

    #[test]
    fn parties_are_derived_from_owners() {
        let secrets = ["birch/a=1", "ada/b=2", "birch/c=3"].map(|text| text.parse().unwrap());
        assert_eq!(parties(&[], &secrets, "ada").unwrap(), ["ada", "birch"]);
        assert_eq!(parties(&[], &[], "ada").unwrap(), ["ada"]);
        let twice = ["ada/a=1", "ada/a=2"].map(|text| text.parse().unwrap());
        assert!(parties(&[], &twice, "ada").unwrap_err().to_string().contains("ada/a is specified more than once"));
        let same = ["ada/a=Cargo.toml", "birch/a=Cargo.toml"].map(|text| data(text).unwrap());
        assert_eq!(parties(&same, &[], "ada").unwrap(), ["ada", "birch"]);
    }
}
