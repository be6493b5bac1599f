//! The ID of a secret, which joins the owner's ID and the secret's name with an underscore.

/// The parts of a secret's ID. An ID splits at its first underscore, so only the name can contain more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("{owner}{}{name}", Self::SEPARATOR)]
pub struct SecretId<'a> {
    /// The ID of the member or user that stored the secret, or the fixed owner of the secrets that clean rooms store.
    pub owner: &'a str,
    pub name: &'a str,
}

impl<'a> SecretId<'a> {
    const SEPARATOR: char = '_';

    pub fn new(owner: &'a str, name: &'a str) -> Self {
        Self { owner, name }
    }

    /// Splits an ID into its owner and name. Returns `None` if the ID has no owner.
    pub fn parse(id: &'a str) -> Option<Self> {
        let (owner, name) = id.split_once(Self::SEPARATOR)?;
        Some(Self { owner, name })
    }

    /// Returns the string with which the IDs of all of an owner's secrets start.
    pub fn prefix(owner: &str) -> String {
        SecretId::new(owner, "").to_string()
    }

    /// Returns whether `id` starts with the [prefix](Self::prefix) of `owner`.
    pub fn belongs_to(id: &str, owner: &str) -> bool {
        id.strip_prefix(owner).is_some_and(|rest| rest.starts_with(Self::SEPARATOR))
    }

    /// Returns whether an ID that is built with this owner splits into the same owner again.
    #[must_use]
    pub fn is_valid_owner(owner: &str) -> bool {
        !owner.contains(Self::SEPARATOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_splits_at_first_underscore() {
        let id = SecretId::new("ab", "data_key");
        assert_eq!(id.to_string(), "ab_data_key");
        assert_eq!(SecretId::parse("ab_data_key"), Some(id));
        assert_eq!(SecretId::parse("ab"), None);
        assert!(SecretId::is_valid_owner("ab") && !SecretId::is_valid_owner("ab_data"));
    }

    #[test]
    fn owner_must_match_in_full() {
        assert_eq!(SecretId::prefix("ab"), "ab_");
        assert!(SecretId::belongs_to("ab_key", "ab"));
        assert!(!SecretId::belongs_to("abc_key", "ab") && !SecretId::belongs_to("ab", "ab"));
    }
}
