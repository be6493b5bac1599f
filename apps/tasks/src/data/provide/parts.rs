//! Uploads the files of a folder that have changed since the previous version (D94).
//!
//! A part's key is derived from its path, its content and the journal's salt. An unchanged file therefore has the same key
//! again, although no key is stored on this machine, and an earlier index opens none of the changed files. For
//! an imported table, the key also depends on the types to which the file is converted.

use std::{
    fs::{File, Metadata},
    io::{Read as _, Write},
    path::PathBuf,
    sync::Arc,
};

use crypto::{
    Hasher,
    age::Identity,
    dataset::{MAX_PARTS, Part},
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;

use super::{
    journal::{CONCURRENT_REQUESTS, Journal, StoredPart},
    source::check_content,
    upload::Upload,
};
use crate::{
    data::{
        copy::{IoLocation, Progress},
        folder::{Folder, check_unchanged},
        import::ImportedTable,
        owner_store::ProfileStore,
    },
    error::{Result, argument},
    new_file::InterruptibleWork,
    progress::ProgressLine,
};

/// Leaves room for age's overhead within the 64 GiB that a version can describe.
const MAX_PART_BYTES: u64 = 63 << 30;

/// What was done with a folder's files.
#[derive(Debug, Serialize)]
pub struct PartCounts {
    pub total: usize,
    pub uploaded: usize,
    /// The store's subfolder that holds the parts.
    pub folder: String,
}

/// The files that become a data set's parts.
pub(super) enum PartSource {
    Raw(Folder),
    Imported(Box<ImportedTable>),
}

struct ScannedFile {
    /// The file's position among the source's files.
    index: usize,
    file: PathBuf,
    path: String,
    found: Metadata,
    key: Identity,
}

struct PlannedPart {
    scanned: ScannedFile,
    object: String,
    /// The part, if the store already has it.
    stored: Option<StoredPart>,
}

impl PartSource {
    /// Returns each file, with the path of its part.
    fn files(&self) -> Result<Vec<(PathBuf, PathBuf)>> {
        Ok(match self {
            Self::Raw(folder) => {
                let files = folder.files()?.into_iter();
                files.map(|path| (folder.path().join(&path), path)).collect()
            }
            Self::Imported(table) => {
                let parts = table.plan.parts().iter();
                let file = |part: &tabular::typed::Part| (part.source.clone().unwrap_or_default(), (&part.path).into());
                parts.map(file).collect()
            }
        })
    }

    fn size(&self) -> u64 {
        match self {
            Self::Raw(folder) => folder.size(),
            Self::Imported(table) => table.plan.parts().iter().map(|part| part.size).sum(),
        }
    }

    /// Returns how many parts are written at once. Each conversion holds a row group in memory.
    fn concurrency(&self) -> usize {
        match self {
            Self::Raw(_) => CONCURRENT_REQUESTS,
            Self::Imported(_) => 2,
        }
    }
}

/// Makes sure that `parts_folder` in the store has each file, and returns the parts in the order of an index.
pub(super) async fn send(
    source: PartSource,
    store: &ProfileStore,
    parts_folder: &str,
    journal: &mut Journal,
) -> Result<(Vec<Part>, PartCounts)> {
    let line = ProgressLine::for_bytes(source.size());
    let salt = journal.salt();
    let source = Arc::new(source);
    let scanned = Arc::clone(&source);
    let files = InterruptibleWork::run(move |work| scan(&scanned, &salt, work)).await?;
    let known = &*journal;
    let plans = stream::iter(files).map(|file| plan(file, known, store, parts_folder));
    let planned: Vec<PlannedPart> = plans.buffered(CONCURRENT_REQUESTS).try_collect().await?;
    journal.plan_parts(planned.iter().map(|part| part.object.clone()).collect())?;
    let counts = PartCounts {
        total: planned.len(),
        uploaded: planned.iter().filter(|part| part.stored.is_none()).count(),
        folder: parts_folder.to_owned(),
    };

    let mut sending = stream::iter(planned)
        .map(|part| send_part(part, Arc::clone(&source), store))
        .buffer_unordered(source.concurrency());
    let mut parts = Vec::new();
    let mut done = 0;
    while let Some(sent) = sending.next().await {
        let (part, read) = sent?;
        journal.record_part(&part)?;
        done += read;
        parts.push(part);
        line.show(done, format_args!("uploaded ({} of {} files)", parts.len(), counts.total));
    }
    line.end();
    journal.save()?;
    parts.sort_by(|one, other| one.path.cmp(&other.path));
    Ok((parts, counts))
}

async fn plan(scanned: ScannedFile, journal: &Journal, store: &ProfileStore, folder: &str) -> Result<PlannedPart> {
    let stored = match journal.uploaded_part(&scanned.key) {
        Some(part) if store.size_of(&part.object).await? == Some(part.version.length()) => Some(part),
        _ => None,
    };
    let object = match &stored {
        Some(part) => part.object.clone(),
        None => format!("{folder}/{}.age", hex::encode(crypto::random_bytes::<12>()?)),
    };
    Ok(PlannedPart { scanned, object, stored })
}

/// Returns the part, and the size of the owner's file.
async fn send_part(part: PlannedPart, source: Arc<PartSource>, store: &ProfileStore) -> Result<(Part, u64)> {
    let PlannedPart { scanned, object, stored } = part;
    let ScannedFile { index, file, path, found, key } = scanned;
    let length = found.len();
    let (version, size) = if let Some(stored) = stored {
        (stored.version, stored.size.unwrap_or(length))
    } else {
        let upload =
            Upload { store, object: &object, key: key.clone(), other_key: None, label: None, shows_progress: false };
        let sending = upload.send(length, move |(output, to), work| {
            let mut progress = Progress::new(None, work);
            let PartSource::Imported(table) = &*source else {
                return copy(file, &found, (output, to), &mut progress);
            };
            table.write_part(index, output, &mut progress)?;
            // The key belongs to the content that was scanned.
            let from = IoLocation::File(file.clone());
            check_unchanged(&File::open(file).map_err(from.error_mapper())?, &found, length, &from)
        });
        let uploaded = sending.await?;
        (uploaded.version.ok_or_else(|| too_large(&path))?, uploaded.size)
    };
    let part = Part { path, size, object, key, version };
    Ok((part, length))
}

fn scan(source: &PartSource, salt: &[u8; 32], work: &InterruptibleWork) -> Result<Vec<ScannedFile>> {
    let paths = source.files()?;
    if !(1..=MAX_PARTS).contains(&paths.len()) {
        return Err(argument!("the folder has {} files, but a data set needs 1 to {MAX_PARTS}", paths.len()));
    }
    let conversion = match source {
        PartSource::Raw(_) => Vec::new(),
        // No path contains this byte, so a converted file never has the key of a raw file.
        PartSource::Imported(table) => [&[0], table.plan.fingerprint().as_slice()].concat(),
    };
    let mut progress = Progress::new(Some(source.size()), work);
    let mut files = Vec::new();
    for (index, (file, relative)) in paths.into_iter().enumerate() {
        let place = IoLocation::File(file.clone());
        let path = relative.to_str().filter(|path| Part::is_valid_path(path));
        let path = path.ok_or_else(|| {
            argument!("the path {relative:?} is too long, is not UTF-8 or has a control character. Rename the file")
        })?;
        let found = file.metadata().map_err(place.error_mapper())?;
        if found.len() > MAX_PART_BYTES {
            return Err(too_large(path));
        }
        if found.len() > 0 {
            check_content(File::open(&file).map_err(place.error_mapper())?, &place.to_string())?;
        }
        let mut content = Hasher::default();
        copy(file.clone(), &found, (&mut content, &place), &mut progress)?;
        let key = Identity::derive(salt, &[&content.finish(), path.as_bytes(), &conversion].concat())?;
        files.push(ScannedFile { index, file, path: path.to_owned(), found, key });
    }
    progress.end();
    Ok(files)
}

/// Copies a file, which must still be as it was `found`.
fn copy(
    path: PathBuf,
    found: &Metadata,
    output: (&mut impl Write, &IoLocation),
    progress: &mut Progress<'_>,
) -> Result {
    let file = File::open(&path);
    let from = IoLocation::File(path);
    let file = file.map_err(from.error_mapper())?;
    let read = progress.copy((&mut (&file).take(found.len()), &from), output)?;
    check_unchanged(&file, found, read, &from)
}

fn too_large(path: &str) -> crate::error::TaskError {
    argument!("{path} is larger than {} GiB. Split it into several files", MAX_PART_BYTES >> 30)
}
