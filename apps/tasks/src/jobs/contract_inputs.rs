//! What an author can know about a contract's data: which inputs a script means, and which columns they have.

use client::{Member, Service};
use protocol::{
    imported_tables::{DescribedInput, SharedColumn, is_imported},
    jobs::GrantedInput,
};

use super::{
    facts::join,
    inputs::{Grants, InputName, to_identifier},
    refusal::invalid_job,
    script::Script,
};
use crate::agreement::purpose::Purpose;

/// The data sets that are granted to a contract.
pub struct ContractInputs {
    pub contract: String,
    pub purpose: Option<Purpose>,
    members: Vec<Member>,
    described: Vec<DescribedInput>,
    granted: Vec<GrantedInput>,
}

/// A granted data set, under the name that a proposal would give it.
pub struct ContractInput<'a> {
    pub name: InputName,
    pub format: &'a str,
    /// `None` unless the data set is an imported table whose owner shares its columns.
    pub columns: Option<&'a [SharedColumn]>,
    /// The columns that the owner shares as complete.
    pub complete: &'a [String],
}

/// The inputs that a script refers to, besides those that its author has given.
#[derive(Debug, Default)]
pub struct InferredInputs {
    pub inputs: Vec<InputName>,
    /// Sentences that tell the author about the inference.
    pub notes: Vec<String>,
}

impl ContractInputs {
    /// Reads the grants and the purpose of a contract.
    pub async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        let members = service.members().await?;
        let described = service.described_inputs(contract).await?;
        let purpose = Purpose::read(service, contract).await?;
        Ok(Self::new(contract, purpose, members, described))
    }

    pub(super) fn new(
        contract: &str,
        purpose: Option<Purpose>,
        members: Vec<Member>,
        described: Vec<DescribedInput>,
    ) -> Self {
        Self {
            contract: contract.to_owned(),
            purpose,
            members,
            granted: described.iter().map(|described| described.input.clone()).collect(),
            described,
        }
    }

    /// Finds the data set that an author means.
    ///
    /// # Errors
    /// 404 `UnknownInput`
    pub fn find(&self, name: &InputName) -> client::Result<ContractInput<'_>> {
        let grant = self.grants().find(name)?;
        let described = self.described.iter().find(|described| described.input == *grant);
        Ok(ContractInput {
            complete: described.map(|described| described.complete.as_slice()).unwrap_or_default(),
            name: self.grants().name_of(grant),
            format: &grant.format,
            columns: self.columns(&grant.owner, &grant.data),
        })
    }

    /// Finds the data sets that a script refers to by name, other than `given`. Unless the contract is for jobs, they
    /// must all be imported tables.
    ///
    /// # Errors
    /// 400 `InvalidJob` if a name fits several data sets.
    pub fn infer(&self, script: &Script, given: &[InputName]) -> client::Result<InferredInputs> {
        let grants = self.grants();
        let given_grants: Vec<&GrantedInput> = given.iter().filter_map(|name| grants.find(name).ok()).collect();
        let fits = |name: &InputName, reference: &str| {
            to_identifier(&name.data) == reference || to_identifier(&name.to_string()) == reference
        };
        let mut found: Vec<(String, Vec<&GrantedInput>)> = Vec::new();
        for reference in script.input_references() {
            let candidates = self.granted.iter();
            let candidates: Vec<_> = candidates.filter(|grant| fits(&grants.name_of(grant), &reference)).collect();
            let is_given = given.iter().any(|name| fits(name, &reference));
            if !is_given && !candidates.iter().any(|grant| given_grants.contains(grant)) {
                found.push((reference, candidates));
            }
        }
        let mut matches = found.iter().flat_map(|(_, candidates)| candidates);
        if self.purpose != Some(Purpose::Jobs) && !matches.all(|grant| is_imported(&grant.format)) {
            return Ok(InferredInputs::default());
        }
        let list = |grants_found: &[&GrantedInput]| {
            join(grants_found.iter().map(|grant| grants.name_of(grant).to_string()).collect())
        };
        let mut chosen: Vec<&GrantedInput> = Vec::new();
        let mut notes = Vec::new();
        for (reference, candidates) in found {
            match candidates.as_slice() {
                // The check of the SQL reports an unknown table, and knows DuckDB's own tables.
                [] if script.kind.is_sql() => {}
                [] => notes.push(format!("The script reads {reference:?}, but no input has that name.")),
                [grant] if chosen.contains(grant) => {}
                [grant] => chosen.push(grant),
                several => {
                    return Err(invalid_job(&format!(
                        "the script reads {reference}, which fits {}. Choose its inputs yourself",
                        list(several)
                    )));
                }
            }
        }
        if chosen.is_empty() {
            return Ok(InferredInputs::default());
        }
        let noun = if chosen.len() == 1 { "input" } else { "inputs" };
        notes.insert(0, format!("Found the {noun} {} in the script.", list(&chosen)));
        Ok(InferredInputs { inputs: chosen.iter().map(|grant| grants.name_of(grant)).collect(), notes })
    }

    /// Returns the refusal for a script whose inputs were neither given nor found.
    pub fn no_input_found(&self) -> client::ClientError {
        invalid_job(&format!(
            "the script refers to no data set of the contract by name. Correct the names, or choose its inputs \
             yourself. {}",
            self.grants().summary()
        ))
    }

    pub(super) fn columns(&self, owner: &str, data: &str) -> Option<&[SharedColumn]> {
        let mut described = self.described.iter();
        let found = described.find(|found| found.input.owner == owner && found.input.data == data)?;
        found.columns.as_deref().filter(|_| is_imported(&found.input.format))
    }

    pub(super) fn grants(&self) -> Grants<'_> {
        Grants { contract: &self.contract, members: &self.members, granted: &self.granted }
    }
}
