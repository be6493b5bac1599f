//! The text with which a successor gives its public keys to the profile that it replaces.

use std::{collections::BTreeMap, fmt, str::FromStr};

use crypto::PublicKey;
use serde_json::json;

use super::state::SuccessorKeys;

const CONTRACT_LINE: &str = "Contract: ";
const END_OF_KEY: &str = "-----END PUBLIC KEY-----";

/// A successor's keys, by the ID of each lineage's first contract. In the text form, each ID precedes two PEM blocks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SuccessorOffer(pub(super) BTreeMap<String, SuccessorKeys>);

impl SuccessorOffer {
    /// Returns the IDs of the lineages' first contracts.
    pub fn contracts(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Returns 96 bits that bind the keys to one member.
    #[must_use]
    pub fn code(&self, member: &str) -> String {
        let digest = crypto::sha256(json!([member, self.to_string()]).to_string().as_bytes());
        Vec::from_iter(digest.chunks(2).take(6).map(hex::encode)).join("-")
    }
}

impl fmt::Display for SuccessorOffer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (contract, SuccessorKeys { countersigning, transfer }) in &self.0 {
            write!(formatter, "{CONTRACT_LINE}{}\n{}{}", json!(contract), countersigning.to_pem(), transfer.to_pem())?;
        }
        Ok(())
    }
}

impl FromStr for SuccessorOffer {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut blocks = text.trim().split_inclusive(END_OF_KEY);
        let mut offer = Self::default();
        while let Some(block) = blocks.next() {
            let entry = || {
                let (contract, key) = block.trim_start().strip_prefix(CONTRACT_LINE)?.split_once('\n')?;
                let countersigning = PublicKey::from_pem(key).ok()?;
                let transfer = PublicKey::from_pem(blocks.next()?.trim_start()).ok()?;
                Some((serde_json::from_str(contract).ok()?, SuccessorKeys { countersigning, transfer }))
            };
            offer.0.extend([{ entry }().ok_or("it must have a contract's ID before every two public keys")?]);
        }
        if offer.0.is_empty() { Err("it is empty") } else { Ok(offer) }
    }
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey};

    use super::*;

    #[test]
    fn offer_survives_other_line_endings_and_its_code_covers_every_key() {
        let key = || SigningKey::generate(Curve::P384).unwrap().public().clone();
        let keys = || SuccessorKeys { countersigning: key(), transfer: key() };
        let offer = SuccessorOffer([("a \"b\"\n".to_owned(), keys()), ("c".to_owned(), keys())].into());
        let text = offer.to_string();
        assert_eq!(text.replace('\n', "\r\n").parse(), Ok(offer.clone()));
        for broken in ["", &key().to_pem(), &text[..text.len() - 30]] {
            assert!(broken.parse::<SuccessorOffer>().is_err(), "{broken}");
        }
        let mut other = offer.clone();
        other.0.get_mut("c").unwrap().transfer = key();
        assert!(offer.code("me") != other.code("me") && offer.code("me") != offer.code("ada"));
    }
}
