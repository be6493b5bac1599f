//! Finds or creates the file that stands in for each input in `cgs job try`.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use protocol::imported_tables::{FILE_FORMAT, PARTS_FORMAT, SharedColumn, is_imported};
use tabular::typed::{Input, is_table};
use tasks::{
    agreement::purpose::Purpose,
    data::{column_check, import},
    error::{Result, TaskError, argument, bail, usage},
    jobs::{ContractInputs, InputName, JobRefusal, JobRemedy, Script, format_of, identifiers, synthetic_tables},
    reporter::Reporter,
};

use crate::{context::Context, output::one_line};

/// The inputs of a try.
#[derive(Debug, clap::Args)]
pub(super) struct SampleArgs {
    /// Contract whose data the script reads. Inputs without a sample get synthetic rows
    #[arg(long)]
    contract: Option<String>,
    /// Input, and the file or directory that stands in for it; can be repeated. With --contract, the file is optional,
    /// and the inputs that the script refers to by name are added
    #[arg(long = "input", value_name = "OWNER/NAME[=FILE]", value_parser = parse_input)]
    inputs: Vec<(InputName, Option<PathBuf>)>,
    /// Give the script its samples as they are, instead of importing those that are tables. An input that the contract
    /// already has keeps its form
    #[arg(long)]
    raw: bool,
}

/// What stands in for each input.
pub(super) struct Samples {
    pub(super) purpose: Option<Purpose>,
    pub(super) all: Vec<Sample>,
    pub(super) notes: Vec<String>,
}

pub(super) struct Sample {
    pub(super) name: InputName,
    pub(super) identifier: String,
    /// The author's file or directory. Without one, the rows are synthetic.
    pub(super) path: Option<PathBuf>,
    /// The format of the imported table that a run would read, or `None` for a raw file.
    table_format: Option<&'static str>,
    pub(super) columns: Option<Vec<SharedColumn>>,
    complete: Vec<String>,
}

/// A file or directory as the script gets it.
pub(super) struct InputFile {
    pub(super) format: String,
    pub(super) path: PathBuf,
}

impl SampleArgs {
    /// Contacts the service only if a contract is given.
    pub(super) async fn resolve(&self, script: &Script, context: &Context) -> Result<Samples> {
        let Some(contract) = &self.contract else {
            return self.resolve_in(None, script);
        };
        let granted = context.online(async |session| Ok(ContractInputs::read(session, contract).await?));
        self.resolve_in(Some(&granted.await?), script)
    }

    pub(super) fn resolve_in(&self, granted: Option<&ContractInputs>, script: &Script) -> Result<Samples> {
        let mut inputs = self.inputs.clone();
        let mut notes = Vec::new();
        let names_inputs = !script.input_references().is_empty();
        if let Some(granted) = granted {
            let given: Vec<InputName> = inputs.iter().map(|(name, _)| name.clone()).collect();
            let choose_inputs = |cause| {
                super::text::refusal(JobRefusal { cause, remedy: Some(JobRemedy::ChooseInputs) }, &granted.contract)
            };
            let inferred = granted.infer(script, &given).map_err(choose_inputs)?;
            inputs.extend(inferred.inputs.into_iter().map(|name| (name, None)));
            notes = inferred.notes;
            if inputs.is_empty() {
                return Err(choose_inputs(granted.no_input_found()));
            }
        } else if inputs.is_empty() && names_inputs {
            notes.push("The script has no inputs. To try it on synthetic rows, add --contract CONTRACT.".into());
        }
        let purpose = granted.map_or(Some(Purpose::Jobs), |granted| granted.purpose);
        let samples = inputs.into_iter();
        let samples = samples.map(|(name, path)| self.sample(name, path, granted));
        let mut all = samples.collect::<Result<Vec<Sample>>>()?;
        let names: Vec<InputName> = all.iter().map(|sample| sample.name.clone()).collect();
        for (sample, identifier) in all.iter_mut().zip(identifiers(&names).map_err(TaskError::Argument)?) {
            sample.identifier = identifier;
        }
        notes.extend(synthetic_notes(&all));
        Ok(Samples { purpose, all, notes })
    }

    fn sample(&self, name: InputName, path: Option<PathBuf>, granted: Option<&ContractInputs>) -> Result<Sample> {
        // An author can try a sample of data that has not been provided yet.
        let grant = match (granted.map(|granted| granted.find(&name)), &path) {
            (Some(Ok(grant)), _) => Some(grant),
            (_, Some(_)) => None,
            (Some(Err(unknown)), None) => return Err(unknown.into()),
            (None, None) => {
                return Err(argument!(
                    "--input {name}: add a sample, as in {name}=sample.csv, or add --contract for synthetic rows"
                ));
            }
        };
        let columns = grant.as_ref().and_then(|grant| grant.columns).map(<[_]>::to_vec);
        let granted_format = grant.as_ref().map(|grant| grant.format);
        let table_format = match (&path, granted_format) {
            (Some(path), _) if !path.is_file() && !path.is_dir() => {
                bail!("--input {name}: {} is not a file or a directory", path.display())
            }
            (None, Some(format)) if columns.is_none() => {
                let why = match is_imported(format) {
                    true => "its owner does not share its columns (--share-columns)",
                    false => "it is not an imported table",
                };
                let name = one_line(&name.to_string()).into_owned();
                bail!("{name} has no synthetic rows, because {why}. Give a sample with --input {name}=FILE")
            }
            (_, Some(FILE_FORMAT)) => Some(FILE_FORMAT),
            (_, Some(PARTS_FORMAT)) => Some(PARTS_FORMAT),
            (Some(path), None) if !self.raw => is_table(&Input::path(path, true)).then_some(FILE_FORMAT),
            _ => None,
        };
        Ok(Sample {
            complete: grant.as_ref().map(|grant| grant.complete.to_vec()).unwrap_or_default(),
            name: grant.map_or(name, |grant| grant.name),
            identifier: String::new(),
            path,
            table_format,
            columns,
        })
    }
}

impl Sample {
    /// Returns the sample's path if the script gets the file as it is.
    pub(super) fn raw_path(&self) -> Option<&Path> {
        self.path.as_deref().filter(|_| self.table_format.is_none())
    }

    /// Returns a raw sample as it is, and otherwise imports it into `folder` or finds the synthetic table there.
    pub(super) fn file(&self, folder: &Path, reporter: &Reporter) -> Result<InputFile> {
        if let Some(path) = self.raw_path() {
            column_check::warn(path, reporter);
            let format = match path.is_dir() {
                true => String::new(),
                false => format_of(&path.to_string_lossy()),
            };
            let path = path.to_owned();
            return Ok(InputFile { format, path });
        }
        let own = folder.join(&self.identifier);
        fs::create_dir(&own).map_err(TaskError::file(&own))?;
        let mut path = match &self.path {
            Some(path) => import::sample(path, self.columns.as_deref(), &own, reporter).map_err(without_options)?,
            None => folder.join(format!("{}.{FILE_FORMAT}", self.identifier)),
        };
        if self.table_format == Some(PARTS_FORMAT) && path.is_file() {
            let parts = own.join("all-parts");
            fs::create_dir(&parts).map_err(TaskError::file(&parts))?;
            fs::copy(&path, parts.join("part-0.parquet")).map_err(TaskError::file(&path))?;
            path = parts;
        }
        let format = if path.is_dir() { PARTS_FORMAT } else { FILE_FORMAT }.to_owned();
        Ok(InputFile { format, path })
    }
}

impl Samples {
    /// Writes the synthetic tables into `folder`, where [`Sample::file`] expects them.
    pub(super) async fn generate(&self, folder: &Path, reporter: &Reporter) -> Result {
        let synthetic = self.all.iter().filter(|sample| sample.path.is_none());
        let tables = synthetic.filter_map(|sample| Some((sample.identifier.as_str(), sample.columns.as_deref()?)));
        let tables: BTreeMap<&str, &[SharedColumn]> = tables.collect();
        if tables.is_empty() {
            return Ok(());
        }
        let complete = self.all.iter().map(|sample| (sample.identifier.as_str(), sample.complete.as_slice()));
        synthetic_tables::write(&tables, &complete.collect(), folder, reporter).await
    }
}

/// The importer's hints refer to choices that only `cgs data provide` has.
fn without_options(error: TaskError) -> TaskError {
    match error.kind() {
        TaskError::Usage(why) => {
            usage!("{why}\nA try imports a sample without any options, so correct the sample itself, or pass --raw.")
        }
        _ => error,
    }
}

fn synthetic_notes(samples: &[Sample]) -> Vec<String> {
    let synthetic: Vec<&Sample> = samples.iter().filter(|sample| sample.path.is_none()).collect();
    if synthetic.is_empty() {
        return Vec::new();
    }
    let mut names: Vec<String> = synthetic.iter().map(|sample| sample.name.to_string()).collect();
    names.sort();
    let mut notes = vec![format!(
        "The rows of {} are synthetic. Only the columns and types are real, so the results mean nothing.",
        names.join(" and ")
    )];
    for Sample { name, columns, .. } in synthetic {
        let nested = columns.iter().flatten().filter(|column| column.kind == "nested");
        notes.extend(nested.map(|column| {
            format!("The column {:?} of {name} has only nulls, because its inner types are not shared.", column.name)
        }));
    }
    notes
}

fn parse_input(text: &str) -> Result<(InputName, Option<PathBuf>), String> {
    match text.split_once('=') {
        Some((_, "")) => Err("expected OWNER/NAME=FILE, such as ada/patients=sample.csv".into()),
        Some((name, file)) => Ok((name.parse()?, Some(file.into()))),
        None => Ok((text.parse()?, None)),
    }
}
