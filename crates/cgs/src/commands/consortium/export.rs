//! `cgs export`, which generates `consortium.yaml` from a running service.

#[cfg(test)]
mod tests;
mod yaml;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use client::{ContractState, Names, TokenIssuers};
use protocol::terms::TermsDocument;
use serde_json::{Map, Value, json};
use workflows::{
    Seal,
    consortium::{CurrentContract, CurrentState, WantedMember},
};

use super::text::{self, FORMAT_VERSION, NAME};
use crate::{
    commands::member::file_name,
    context::Context,
    error::{CliError, Result, bail, usage},
    output::one_line,
    support::{
        files::{self, Form},
        key_set,
        members::MemberDirectory,
        new_file::make_directory,
        terms::keys,
    },
};

const HEAD: &str = "# What the members have agreed on. `cgs plan .` compares this text with the service.\n";
/// Maximum size of JSON that is pretty-printed, in bytes. Larger pretty-printed output could not be read back.
const MAX_PRETTY_BYTES: usize = 1 << 20;

/// Export the consortium's agreements to consortium.yaml
///
/// Writes DIR/consortium.yaml and the files it references, so that you can keep them in version
/// control. The export includes members, token issuers, accepted documents, and accepted contracts
/// with their terms, policies and options. Drafts, sealed contracts, users and private keys are not
/// exported. Use `cgs plan` to compare the files with the service.
///
///   cgs export agreements
///   cgs export agreements --replace          # update the files after a vote
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ExportArgs {
    /// Output directory, which is created if it does not exist
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Overwrite existing files that have different content
    #[arg(long)]
    replace: bool,
}

pub(crate) async fn run(args: &ExportArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let present = CurrentState::read(None, session).await?;
            let export = Export::from_state(&present, CurrentState::is_threshold_voted(session).await?)?;
            let written = export.write(&args.folder, args.replace)?;
            if !export.left_out.is_empty() {
                let left_out = export.left_out.join(", ");
                context.note(format!("not exported: {left_out}"));
            }
            let file = args.folder.join(NAME);
            let value = json!({ "file": file, "written": written, "leftOut": export.left_out });
            context.show(&value, || {
                let file = file.display();
                match written.len() {
                    0 => format!("{file} is already up to date"),
                    1 => format!("exported the consortium to {file}"),
                    count => format!("exported the consortium to {file} ({count} files written)"),
                }
            })
        })
        .await
}

/// An export in progress: `consortium.yaml` and the files that it refers to.
#[derive(Debug, Default)]
struct Export {
    /// The name and contents of each file, with `consortium.yaml` last.
    files: Vec<(String, String)>,
    /// File names already in use, in lower case because some file systems are case-insensitive.
    taken: BTreeSet<String>,
    /// Descriptions of the items that the export omits.
    left_out: Vec<String>,
}

impl Export {
    /// Exports everything that the members have agreed on, in a form that parses back to the same values.
    ///
    /// A recovery threshold that was never voted on is omitted. It rises automatically as members join, and applying
    /// the file would propose lowering it again.
    fn from_state(present: &CurrentState, is_threshold_voted: bool) -> Result<Self> {
        let mut export = Self {
            taken: BTreeSet::from([NAME.to_owned()]),
            ..Self::default()
        };
        let people = MemberDirectory::new(present.members.clone());
        let members = people.iter().map(|member| (people.name(&member.id), &member.id));
        let members: Map<String, Value> = members.map(|(name, id)| (name.to_owned(), json!(id))).collect();
        let readers = text::with_names(&people, &wanted(&people))?;
        let issuers = export.issuers(present)?;
        let contracts = export.contracts(present, &readers);
        let documents = export.documents(present);
        let mut document = json!({ "cgs": FORMAT_VERSION });
        for (section, entries) in [
            ("members", members),
            ("jwt-issuers", issuers),
            ("contracts", contracts),
            ("documents", documents),
        ] {
            if !entries.is_empty() {
                files::extend(&mut document, "", json!({ section: entries }));
            }
        }
        if is_threshold_voted {
            let service = json!({ "recovery-threshold": present.recovery_threshold.to_string() });
            files::extend(&mut document, "", json!({ "service": service }));
        }
        export
            .files
            .push((NAME.to_owned(), format!("{HEAD}{}", yaml::write(&document))));
        Ok(export)
    }

    fn issuers(&mut self, present: &CurrentState) -> Result<Map<String, Value>> {
        let mut entries = Map::new();
        for issuer in present.issuers.issuers.keys() {
            let Some(mut entry) = self.issuer(issuer, &present.issuers)? else {
                self.left_out
                    .push(format!("the issuer {}, which has no keys", one_line(issuer)));
                continue;
            };
            let audiences = present.audiences.get(issuer).filter(|audiences| !audiences.is_empty());
            let audience = audiences.map_or_else(
                || json!({ "any-audience": true }),
                |audiences| json!({ "audience": audiences }),
            );
            files::extend(&mut entry, "", audience);
            entries.insert(issuer.clone(), entry);
        }
        Ok(entries)
    }

    /// Returns the entry that describes how the service obtains an issuer's keys, or `None` if the issuer has no keys.
    fn issuer(&mut self, issuer: &str, known: &TokenIssuers) -> Result<Option<Value>> {
        let how = known.issuers.get(issuer);
        let bundle = how.and_then(|how| how.ca_cert_bundle_name.as_deref());
        let bundle = bundle.and_then(|name| Some((name, known.ca_cert_bundles.get(name)?)));
        let mut entry = json!({});
        if how.is_some_and(|how| how.auto_refresh) {
            files::extend(&mut entry, "", json!({ "auto-refresh": true }));
        } else {
            let keys = key_set::from_service(known, issuer)?;
            if keys.pointer("/keys/0").is_none() {
                return Ok(None);
            }
            let host = issuer.trim_start_matches("https://");
            let file = self.file(host, "json", files::editable(&keys).0);
            files::extend(&mut entry, "", json!({ "jwks": file }));
        }
        if let Some((name, certificates)) = bundle {
            let file = self.file(name, "pem", certificates.clone());
            files::extend(&mut entry, "", json!({ "ca-bundle": file }));
        }
        Ok(Some(entry))
    }

    fn contracts(&mut self, present: &CurrentState, people: &MemberDirectory) -> Map<String, Value> {
        let mut entries = Map::new();
        for (id, contract) in &present.contracts {
            let CurrentContract {
                text,
                status,
                policy,
                options,
                ..
            } = contract;
            if !contract.is_accepted() || text.seal != Seal::None {
                let why = if contract.is_accepted() {
                    "sealed".to_owned()
                } else {
                    text.state.to_string()
                };
                self.left_out.push(format!("the contract {id} ({why})"));
                continue;
            }
            let mut entry = self.source(id, &text.data);
            let in_force = status.as_ref().and_then(|status| status.terms.as_ref());
            let terms = in_force.map(|terms| json!(terms)).or_else(|| text.terms.clone());
            if let Some(terms) = terms.filter(|terms| *terms != json!({})) {
                let terms = round_trip_terms(&terms, people).unwrap_or_else(|| {
                    let file = self.file(&format!("{id}-terms"), "json", files::editable(&terms).0);
                    json!({ "terms": file })
                });
                files::extend(&mut entry, "", terms);
            }
            if !policy.is_empty() {
                let policy = Value::from(policy.clone());
                let file = self.file(&format!("{id}-policy"), "json", files::editable(&policy).0);
                files::extend(&mut entry, "", json!({ "policy": file }));
            }
            if !options.is_empty() {
                files::extend(&mut entry, "", json!({ "option": options }));
            }
            entries.insert(id.clone(), entry);
        }
        entries
    }

    fn documents(&mut self, present: &CurrentState) -> Map<String, Value> {
        let mut entries = Map::new();
        for (id, document) in &present.documents {
            if document.state != ContractState::Accepted {
                self.left_out.push(format!("the document {id} ({})", document.state));
                continue;
            }
            let mut entry = json!({ "contract": document.contract });
            files::extend(&mut entry, "", self.source(id, &document.data));
            entries.insert(id.clone(), entry);
        }
        entries
    }

    /// Adds a file with the content of an accepted contract or document. Returns the YAML keys that refer to the file.
    fn source(&mut self, id: &str, document: &Value) -> Value {
        let extension = match Form::detect(document) {
            Form::Text => "md",
            other => other.extension(),
        };
        let mut content = files::editable(document).0;
        if content.len() > MAX_PRETTY_BYTES {
            content = document.as_str().map_or_else(|| document.to_string(), str::to_owned);
        }
        let file = self.file(id, extension, content.clone());
        let is_same = files::document(Path::new(&file), &content).is_ok_and(|read| read == *document);
        if is_same {
            json!({ "file": file })
        } else {
            json!({ "file": file, "text": true })
        }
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
    fn write(&self, folder: &Path, replace: bool) -> Result<Vec<&str>> {
        let mut different = Vec::new();
        let mut existing = Vec::new();
        for (name, content) in &self.files {
            let path = folder.join(name);
            match path.symlink_metadata() {
                Err(why) if why.kind() == std::io::ErrorKind::NotFound => {}
                Err(why) => return Err(CliError::file(path)(why)),
                Ok(found) if !found.is_file() => {
                    bail!("nothing was written, because {} is not a regular file", path.display())
                }
                Ok(_) if fs::read(&path).map_err(CliError::file(&path))? == content.as_bytes() => continue,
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

/// Returns the members under the names that `consortium.yaml` uses for them.
fn wanted(people: &MemberDirectory) -> Vec<WantedMember> {
    let wanted = people.iter().map(|member| WantedMember {
        name: people.name(&member.id).to_owned(),
        id: member.id.clone(),
        admission: None,
    });
    wanted.collect()
}

/// Converts terms to YAML keys, referring to members by name or failing that by ID. Returns `None` if neither form
/// parses back to the same terms.
fn round_trip_terms(terms: &Value, people: &MemberDirectory) -> Option<Value> {
    let parse = |terms: Value| {
        let mut terms = TermsDocument::read(&terms)?;
        // The YAML form lists a budget's owners by name, so sort the owners before comparing terms.
        let owners = terms
            .known
            .budgets
            .iter_mut()
            .filter_map(|budget| budget.owners.as_mut());
        owners.for_each(|owners| owners.sort());
        Some(terms)
    };
    let wanted = parse(terms.clone())?;
    let ids = people.iter().map(|member| (member.id.clone(), member.id.clone()));
    let ids = Names::chosen(ids.collect());
    let names = [people.names(), &ids];
    names.into_iter().map(|names| keys(&wanted.known, names)).find(|entry| {
        let read = text::read_terms(entry, people).ok().flatten();
        read.and_then(parse)
            .is_some_and(|read| read.normalize() == wanted.normalize())
    })
}
