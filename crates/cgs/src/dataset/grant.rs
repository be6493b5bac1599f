//! Grants the key of data to the clean rooms of a contract, for the version that their owner means.

use std::{fs::File, path::PathBuf, sync::Arc};

use crypto::{
    Zeroizing,
    age::{Decryptor, Identity},
    dataset::{DataGrant, DataLabel, DataVersion, GrantedFiles},
};
use serde_json::{Value, json};

use super::{KeyOption, Place, record::KeyRecord};
use crate::{
    context::{Context, Session},
    error::{CliError, Result, usage},
    new_file::Work,
    secret,
};

/// Arguments of `cgs data grant`.
#[derive(Debug, clap::Args)]
pub(crate) struct GrantArgs {
    /// Contract
    contract: String,
    /// Name by which clean rooms ask for the data
    name: String,
    #[command(flatten)]
    key: KeyOption,
    #[command(flatten)]
    files: FilesOption,
    /// Replace another key of this name. Clean rooms can then no longer open data that need it
    #[arg(long)]
    replace: bool,
}

/// The files that the key opens.
#[derive(Debug, Default, clap::Args)]
#[group(multiple = false)]
struct FilesOption {
    /// Only this encrypted file: clean rooms refuse every other one
    #[arg(long, value_name = "FILE")]
    only: Option<PathBuf>,
    /// This encrypted file and later ones of the same name: clean rooms refuse earlier and other ones [default: the newest
    /// one that was encrypted here]
    #[arg(long, value_name = "FILE")]
    since: Option<PathBuf>,
    /// All files that are encrypted to the key, even if others have stored them
    #[arg(long)]
    any: bool,
}

impl GrantArgs {
    /// Returns the arguments that grant the version which was encrypted last.
    pub(super) fn newest(contract: &str, name: &str, key: KeyOption) -> Self {
        Self {
            contract: contract.to_owned(),
            name: name.to_owned(),
            key,
            files: FilesOption::default(),
            replace: false,
        }
    }

    /// Stores the key for clean rooms. Returns its id, and the files that it opens.
    pub(super) async fn store(&self, session: &Session, context: &Context) -> Result<(String, GrantedFiles)> {
        let Self { contract, name, .. } = self;
        let (keys, text) = self.key.read_with_text(context)?;
        let record = KeyRecord::of(&self.key.key);
        let files = self.files.read(keys, self, &record).await?;
        session.contract(contract).await?;
        let id = store(self, &text, &files, &record, session).await?;
        // It only saves the next grant a question.
        let _ = KeyRecord::update(&self.key.key, |record| record.set_granted(contract, name, &files));
        Ok((id, files))
    }
}

pub(super) async fn run(args: &GrantArgs, session: &Session, context: &Context) -> Result {
    let GrantArgs { contract, name, .. } = args;
    let (id, files) = args.store(session, context).await?;
    let file = args.key.key.display();
    let described = described(&files);
    let value = json!({ "secretId": id, "contractId": contract, "name": name, "files": described.0 });
    context.show(&value, || {
        context.complete(&format!(
            "clean rooms of {contract} that meet `cgs policy show {contract}` can open data that are encrypted with {file}: {}\n\
             Keep {file}: the service returns it to no member, not even to you. The host of a node without a TEE can read it \
             (check the nodes with `cgs service verify`)\n\
             in the clean room: cgs data open {id} ENCRYPTED_FILE --to FOLDER",
            described.1
        ))
    })
}

/// Describes the granted files, for programs and for people.
fn described(files: &GrantedFiles) -> (Value, String) {
    match files {
        GrantedFiles::Only(version) => {
            let root = hex::encode(version.root());
            let text = format!("only the version {root}. Grant the next one with --only FILE --replace");
            (json!({ "only": root }), text)
        }
        GrantedFiles::Since { first, .. } => {
            let text = format!("{:?}, as you have encrypted it last, and later versions", first.name);
            (json!({ "name": first.name, "since": first.number }), text)
        }
        _ => {
            let text = "all of them. Who stores the files can exchange one for another: --since FILE prevents it";
            (json!("any"), text.to_owned())
        }
    }
}

impl FilesOption {
    async fn read(&self, keys: Vec<Identity>, args: &GrantArgs, record: &KeyRecord) -> Result<GrantedFiles> {
        let name = args.name.clone();
        if let Some(path) = self.only.clone().or_else(|| self.since.clone()) {
            let is_only = self.only.is_some();
            return Work::run(move |work| read_file(&keys, &path, is_only.then_some(work), &name)).await;
        }
        if self.any {
            return Ok(GrantedFiles::Any);
        }
        let Some(newest) = record.newest(&name) else {
            return Ok(GrantedFiles::Any);
        };
        // Another grant does not weaken what its owner has asked for.
        let is_asked = matches!(
            record.granted(&args.contract, &name),
            Some(GrantedFiles::Since { is_asked: true, .. })
        );
        let number = newest.number;
        Ok(GrantedFiles::Since {
            first: DataLabel::new(name, number),
            is_asked,
        })
    }
}

/// Reads the version of a file, which the key must open: its digests, or else its label.
fn read_file(keys: &[Identity], path: &std::path::Path, whole: Option<&Work>, name: &str) -> Result<GrantedFiles> {
    let place = Place::of(path, "standard input");
    let open = || File::open(path).map_err(place.fault());
    let opened = Decryptor::new(keys, open()?).map_err(|why| place.fault()(why.into()))?;
    if let Some(work) = whole {
        let length = path.metadata().map_err(place.fault())?.len();
        let version = DataVersion::of(super::Checked::new(open()?, work), length).map_err(place.fault())?;
        work.check()?;
        return Ok(GrantedFiles::Only(Arc::new(version)));
    }
    let label = opened.label().and_then(DataLabel::from_bytes).ok_or_else(|| {
        usage!(
            "{place} does not say which data it has, since another program or an earlier release has encrypted it: encrypt it \
             again, or grant this file alone with --only"
        )
    })?;
    let name = if label.is_of(name) { name } else { &label.name };
    Ok(GrantedFiles::Since {
        first: DataLabel::new(name, label.number),
        is_asked: true,
    })
}

/// Stores the key with its files. A grant of the same key is replaced; that of another one only if the caller wants it.
async fn store(
    args: &GrantArgs,
    key_file: &Zeroizing<String>,
    files: &GrantedFiles,
    record: &KeyRecord,
    session: &Session,
) -> Result<String> {
    let GrantArgs { contract, name, .. } = args;
    let text = DataGrant::write(key_file, files);
    let refused = match secret::store(contract, name, &text, args.replace, session).await {
        Err(why @ CliError::Conflict(_)) => why,
        settled => return settled,
    };
    // The service shows no value, but it says whether one is the present value: a grant of this key for other files.
    for earlier in record.granted(contract, name).into_iter().chain([GrantedFiles::Any]) {
        let earlier = DataGrant::write(key_file, &earlier);
        match secret::store(contract, name, &earlier, false, session).await {
            Err(CliError::Conflict(_)) => {}
            Err(why) => return Err(why),
            Ok(_) => return secret::store(contract, name, &text, true, session).await,
        }
    }
    Err(refused)
}
