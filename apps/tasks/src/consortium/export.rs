//! Generates `consortium.yaml`, and the files that it refers to, from what the members have agreed on.

#[cfg(test)]
mod tests;
mod yaml;

use std::{collections::BTreeSet, fs, path::Path};

use client::Names;
use protocol::{terms::TermsDocument, without_nulls};
use serde_json::{Map, Value, json};
use strict_input::json::unquoted;

use super::text::{self, FORMAT_VERSION, NAME};
use crate::{
    agreement::{
        purpose::{self, Purpose},
        terms::args::keys,
    },
    consortium::{Consortium, WantedContract, WantedDocument, WantedIssuer},
    error::{Result, TaskError, bail, usage},
    files::{self, Form},
    members::directory::{MemberDirectory, file_name},
    new_file::make_directory,
};

const HEAD: &str = "# What the members have agreed on.\n";
/// Maximum size of JSON that is pretty-printed, in bytes. Larger pretty-printed output could not be read back.
const MAX_PRETTY_BYTES: usize = 1 << 20;

/// An export in progress: `consortium.yaml` and the files that it refers to.
#[derive(Debug, Default)]
pub struct Export {
    /// The name and contents of each file, with `consortium.yaml` last.
    files: Vec<(String, String)>,
    /// File names already in use, in lower case because some file systems are case-insensitive.
    taken: BTreeSet<String>,
}

impl Export {
    /// Converts a consortium to files that parse back to the same values.
    pub fn new(agreed: &Consortium) -> Result<Self> {
        let mut export = Self { taken: BTreeSet::from([NAME.to_owned()]), ..Self::default() };
        let people = text::with_names(&MemberDirectory::new(Vec::new()), &agreed.members)?;
        let members = agreed.members.iter().map(|member| (member.name.clone(), json!(member.id)));
        let members = members.collect();
        let issuers = agreed.issuers.iter().map(|issuer| export.issuer(issuer)).collect();
        let contracts = agreed.contracts.iter();
        let contracts = contracts.map(|contract| export.contract(contract, &people)).collect();
        let documents = agreed.documents.iter().map(|document| export.document(document)).collect();
        let section = |entries: Map<String, Value>| Some(entries).filter(|entries| !entries.is_empty());
        let service = agreed.recovery_threshold.map(|threshold| json!({ "recovery-threshold": threshold.to_string() }));
        let document = without_nulls(json!({
            "cgs": FORMAT_VERSION,
            "members": section(members),
            "jwt-issuers": section(issuers),
            "contracts": section(contracts),
            "documents": section(documents),
            "service": service,
        }));
        export.files.push((NAME.to_owned(), format!("{HEAD}{}", yaml::write(&document))));
        Ok(export)
    }

    fn issuer(&mut self, issuer: &WantedIssuer) -> (String, Value) {
        let keys = issuer.keys.as_ref().map(|keys| self.json_file(issuer.url.trim_start_matches("https://"), keys));
        let bundle = issuer.bundle.as_ref().map(|(name, certificates)| self.file(name, "pem", certificates.clone()));
        let audiences = issuer.audiences.as_ref().filter(|audiences| !audiences.is_empty());
        let entry = json!({
            "auto-refresh": issuer.auto_refresh.then_some(true),
            "jwks": keys,
            "ca-bundle": bundle,
            "audience": audiences,
            "any-audience": audiences.is_none().then_some(true),
        });
        (issuer.url.clone(), without_nulls(entry))
    }

    fn contract(&mut self, contract: &WantedContract, people: &MemberDirectory) -> (String, Value) {
        let id = &contract.id;
        // Another client can have written a contract that the key `for` would refuse or change. The purpose then stays
        // in the text file.
        let has_key = |purpose: &Purpose| {
            let completed = crate::agreement::terms::purpose::complete_terms(*purpose, &mut contract.terms.clone());
            matches!(completed, Ok(None)) && purpose::split(&contract.data).1.is_none()
        };
        let in_file = contract.purpose.filter(|purpose| !has_key(purpose));
        let mut entry = self.source(id, &purpose::join(&contract.data, in_file));
        if let Some(purpose) = contract.purpose.filter(has_key) {
            files::extend(&mut entry, "", json!({ "for": purpose }));
        }
        if let Some(terms) = &contract.terms {
            let terms = round_trip_terms(terms, people)
                .unwrap_or_else(|| json!({ "terms": self.json_file(&format!("{id}-terms"), terms) }));
            files::extend(&mut entry, "", terms);
        }
        if !contract.policy.is_empty() {
            let file = self.json_file(&format!("{id}-policy"), &contract.claims().into());
            files::extend(&mut entry, "", json!({ "policy": file }));
        }
        if let Some(next) = &contract.next_policy {
            let file = self.json_file(&format!("{id}-next-policy"), &next.claims.clone().into());
            files::extend(&mut entry, "", json!({ "next-policy": file, "next-policy-from": next.from }));
        }
        if !contract.options.is_empty() {
            files::extend(&mut entry, "", json!({ "option": contract.options }));
        }
        (id.clone(), entry)
    }

    fn document(&mut self, document: &WantedDocument) -> (String, Value) {
        let mut entry = json!({ "contract": document.contract });
        files::extend(&mut entry, "", self.source(&document.id, &document.data));
        (document.id.clone(), entry)
    }

    fn json_file(&mut self, name: &str, content: &Value) -> String {
        self.file(name, "json", files::editable(content).0)
    }

    /// Adds a file with the content of an accepted contract or document. Returns the YAML keys that refer to the file.
    fn source(&mut self, id: &str, document: &Value) -> Value {
        let extension = match Form::detect(document) {
            Form::Text => "md",
            other => other.extension(),
        };
        let mut content = files::editable(document).0;
        if content.len() > MAX_PRETTY_BYTES {
            content = unquoted(document);
        }
        let file = self.file(id, extension, content.clone());
        let is_same = files::document(Path::new(&file), &content).is_ok_and(|read| read == *document);
        if is_same { json!({ "file": file }) } else { json!({ "file": file, "text": true }) }
    }

    /// Adds a file, and returns the unique file name derived from `name`.
    fn file(&mut self, name: &str, extension: &str, content: String) -> String {
        let stem = file_name(name);
        let mut file = format!("{stem}.{extension}");
        let mut number = 1;
        while !self.taken.insert(file.to_lowercase()) {
            number += 1;
            file = format!("{stem}-{number}.{extension}");
        }
        self.files.push((file.clone(), content));
        file
    }

    /// Writes the missing files, and overwrites files that differ only if `replace` is set. Returns the names of the
    /// files written.
    pub fn write(&self, folder: &Path, replace: bool) -> Result<Vec<&str>> {
        let mut different = Vec::new();
        let mut existing = Vec::new();
        for (name, content) in &self.files {
            let path = folder.join(name);
            match path.symlink_metadata() {
                Err(why) if why.kind() == std::io::ErrorKind::NotFound => {}
                Err(why) => return Err(TaskError::file(path)(why)),
                Ok(found) if !found.is_file() => {
                    bail!("nothing was written, because {} is not a regular file", path.display())
                }
                Ok(_) if fs::read(&path).map_err(TaskError::file(&path))? == content.as_bytes() => continue,
                Ok(_) => existing.push(name.as_str()),
            }
            different.push((name.as_str(), path, content));
        }
        if !existing.is_empty() && !replace {
            return Err(usage!(
                "nothing was written, because {} already contains {} with different content. Choose another \
                 directory, or use --replace to overwrite these files",
                folder.display(),
                existing.join(", ")
            ));
        }
        make_directory(folder)?;
        for (_, path, content) in &different {
            files::save(path, content)?;
        }
        Ok(different.into_iter().map(|(name, ..)| name).collect())
    }
}

/// Converts terms to YAML keys, referring to members by name or failing that by ID. Returns `None` if neither form
/// parses back to the same terms.
fn round_trip_terms(terms: &Value, people: &MemberDirectory) -> Option<Value> {
    let parse = |terms: Value| {
        let mut terms = TermsDocument::read(&terms)?;
        // The YAML form lists a budget's owners by name, so sort the owners before comparing terms.
        let owners = terms.known.budgets.iter_mut().filter_map(|budget| budget.owners.as_mut());
        owners.for_each(|owners| owners.sort());
        Some(terms)
    };
    let wanted = parse(terms.clone())?;
    let ids = people.iter().map(|member| (member.id.clone(), member.id.clone()));
    let ids = Names::chosen(ids.collect());
    let names = [people.names(), &ids];
    names.into_iter().map(|names| keys(&wanted.known, names)).find(|entry| {
        let read = text::read_terms(entry, people).ok().flatten();
        read.and_then(parse).is_some_and(|read| read.normalize() == wanted.normalize())
    })
}
