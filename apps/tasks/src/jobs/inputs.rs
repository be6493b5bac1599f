//! Resolves the names that an author gives to a job's inputs.

use std::str::FromStr;

use client::Member;
use protocol::jobs::GrantedInput;

use super::refusal::refusal;

/// Extensions of compression formats, which follow the extension of the content.
const COMPRESSIONS: [&str; 4] = ["gz", "zst", "bz2", "xz"];

/// A data set as an author writes it: `OWNER/NAME`.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{owner}/{data}")]
pub struct InputName {
    /// The owner's member name or ID.
    pub owner: String,
    pub data: String,
}

/// Where an author wants a job's output to be stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum StoreChoice {
    #[default]
    Service,
    Host,
    /// The storage that holds this input.
    Owner(InputName),
}

impl FromStr for InputName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // A member's name can contain a slash, but a data set's name cannot.
        match text.rsplit_once('/') {
            Some((owner, data)) if !owner.is_empty() && !data.is_empty() => {
                Ok(Self { owner: owner.to_owned(), data: data.to_owned() })
            }
            _ => Err(format!("expected OWNER/NAME, such as ada/patients, but found {text:?}")),
        }
    }
}

impl FromStr for StoreChoice {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "service" => Ok(Self::Service),
            "host" => Ok(Self::Host),
            _ => text
                .parse()
                .map(Self::Owner)
                .map_err(|_| format!("expected service, host or an input's OWNER/NAME, but found {text:?}")),
        }
    }
}

/// Returns the identifier under which a script reads each input, in the order of `inputs`. The owner's name is included
/// only where the data sets' names would collide.
///
/// # Errors
/// A phrase that identifies two inputs that would still have the same identifier.
pub fn identifiers(inputs: &[InputName]) -> Result<Vec<String>, String> {
    let short: Vec<String> = inputs.iter().map(|input| to_identifier(&input.data)).collect();
    let mut chosen: Vec<String> = Vec::new();
    for (input, name) in inputs.iter().zip(&short) {
        let identifier = match short.iter().filter(|other| *other == name).count() {
            1 => name.clone(),
            _ => to_identifier(&input.to_string()),
        };
        if let Some((other, _)) = inputs.iter().zip(&chosen).find(|(_, taken)| **taken == identifier) {
            return Err(if other == input {
                format!("the input {input} is given more than once")
            } else {
                format!(
                    "the script would read both {other} and {input} as {identifier}. Grant one of them under another \
                     name"
                )
            });
        }
        chosen.push(identifier);
    }
    Ok(chosen)
}

pub(super) fn to_identifier(name: &str) -> String {
    let identifier = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    let prefix = if name.starts_with(|c: char| c.is_ascii_digit()) { "_" } else { "" };
    format!("{prefix}{}", identifier.to_ascii_lowercase())
}

/// Returns a file's extension without the leading dot, such as `csv` or `csv.gz`. It is empty if the file has none.
pub fn format_of(file_name: &str) -> String {
    let name = file_name.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    let is_extension = |part: &&str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let parts: Vec<&str> = name.trim_start_matches('.').split('.').skip(1).collect();
    let mut extensions = parts.into_iter().rev().take_while(is_extension);
    match (extensions.next(), extensions.next()) {
        (Some(last), Some(content)) if COMPRESSIONS.contains(&last) => format!("{content}.{last}"),
        (last, _) => last.unwrap_or_default().to_owned(),
    }
}

/// The data sets that are granted to a contract, and the members that can own them.
pub(super) struct Grants<'a> {
    pub(super) contract: &'a str,
    pub(super) members: &'a [Member],
    pub(super) granted: &'a [GrantedInput],
}

impl<'a> Grants<'a> {
    /// Finds the grant that `name` refers to. A member's ID takes precedence over any member's name.
    pub(super) fn find(&self, name: &InputName) -> client::Result<&'a GrantedInput> {
        let is_id = self.members.iter().any(|member| member.id == name.owner);
        let owner = match self.ids_named(&name.owner).as_slice() {
            [id] if !is_id => *id,
            [_, _, ..] if !is_id => {
                return Err(self.unknown(&format!("several members are named {:?}", name.owner)));
            }
            _ => name.owner.as_str(),
        };
        let mut grants = self.granted.iter();
        let found = grants.find(|grant| grant.owner == owner && grant.data == name.data);
        found.ok_or_else(|| {
            // The service lists only the parties' grants, so an owner with any listed grant is a party.
            let is_party = self.granted.iter().any(|grant| grant.owner == owner);
            let rule = if is_party { "" } else { ". A job's inputs must come from the contract's parties" };
            self.unknown(&format!("the contract {} has no input {name}{rule}", self.contract))
        })
    }

    /// Returns the shortest name that [`Self::find`] resolves to this grant.
    pub(super) fn name_of(&self, grant: &GrantedInput) -> InputName {
        InputName { owner: self.owner_name(&grant.owner), data: grant.data.clone() }
    }

    /// Returns a member's name, or its ID if the name is missing or ambiguous.
    pub(super) fn owner_name(&self, id: &str) -> String {
        let owner = self.members.iter().find(|member| member.id == id);
        let is_other_id = |name: &str| self.members.iter().any(|member| member.id == name);
        let is_unique = |name: &&str| self.ids_named(name).len() == 1 && !is_other_id(name);
        let name = owner.and_then(Member::name).filter(is_unique);
        name.unwrap_or(id).to_owned()
    }

    fn ids_named(&self, name: &str) -> Vec<&str> {
        let named = self.members.iter().filter(|member| member.name() == Some(name));
        named.map(|member| member.id.as_str()).collect()
    }

    fn unknown(&self, why: &str) -> client::ClientError {
        refusal(404, "UnknownInput", &format!("{why}. {}", self.summary()))
    }

    /// Lists the grants in a sentence without its full stop.
    pub(super) fn summary(&self) -> String {
        let mut known: Vec<String> = self.granted.iter().map(|grant| self.name_of(grant).to_string()).collect();
        known.sort();
        match known.as_slice() {
            [] => "No data is granted to the contract yet. An owner must provide its data first".to_owned(),
            _ => format!("The granted inputs are: {}", known.join(", ")),
        }
    }
}
