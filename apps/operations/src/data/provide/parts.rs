//! Uploads the files of a folder that have changed since the previous version (D94).
//!
//! A part's key is derived from its path, its content and the journal's salt. An unchanged file therefore has the same key
//! again, although no key is stored on this machine, and an earlier index opens none of the changed files.

use std::{
    fs::{File, Metadata},
    io::{self, Read as _, Write},
    path::PathBuf,
    sync::Arc,
};

use crypto::{
    Hasher,
    age::Identity,
    dataset::{DataVersion, MAX_PARTS, Part},
};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use serde::Serialize;
use toolkit::{
    error::{Result, argument},
    new_file::InterruptibleWork,
    output::ProgressLine,
};
use workflows::owner_store::ProfileStore;

use super::{
    journal::{CONCURRENT_REQUESTS, Journal},
    source::check_content,
    upload::Upload,
};
use crate::data::{
    copy::{IoLocation, Progress},
    folder::{Folder, check_unchanged},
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

struct ScannedFile {
    file: PathBuf,
    path: String,
    found: Metadata,
    key: Identity,
}

struct PlannedPart {
    scanned: ScannedFile,
    object: String,
    /// The version that the store already has.
    version: Option<Arc<DataVersion>>,
}

/// Makes sure that `parts_folder` in the store has each file, and returns the parts in the order of an index.
pub(super) async fn send(
    folder: Folder,
    store: &ProfileStore,
    parts_folder: &str,
    journal: &mut Journal<'_>,
) -> Result<(Vec<Part>, PartCounts)> {
    let mut line = ProgressLine::for_bytes(folder.size());
    let salt = journal.salt();
    let files = InterruptibleWork::run(move |work| scan(&folder, &salt, work)).await?;
    let known = &*journal;
    let plans = stream::iter(files).map(|file| plan(file, known, store, parts_folder));
    let planned: Vec<PlannedPart> = plans.buffered(CONCURRENT_REQUESTS).try_collect().await?;
    journal.plan_parts(planned.iter().map(|part| part.object.clone()).collect())?;
    let counts = PartCounts {
        total: planned.len(),
        uploaded: planned.iter().filter(|part| part.version.is_none()).count(),
        folder: parts_folder.to_owned(),
    };

    let mut sending = stream::iter(planned)
        .map(|part| send_part(part, store))
        .buffer_unordered(CONCURRENT_REQUESTS);
    let mut parts = Vec::new();
    let mut done = 0;
    while let Some(sent) = sending.next().await {
        let part = sent?;
        journal.record_part(&part)?;

        done += part.size;
        parts.push(part);
        line.show(
            done,
            format_args!("uploaded ({} of {} files)", parts.len(), counts.total),
        );
    }
    line.end();
    journal.save()?;
    parts.sort_by(|one, other| one.path.cmp(&other.path));
    Ok((parts, counts))
}

async fn plan(scanned: ScannedFile, journal: &Journal<'_>, store: &ProfileStore, folder: &str) -> Result<PlannedPart> {
    let (object, version) = match journal.uploaded_part(&scanned.key) {
        Some((object, version)) if store.size_of(&object).await? == Some(version.length()) => (object, Some(version)),
        _ => (
            format!("{folder}/{}.age", hex::encode(crypto::random_bytes::<12>()?)),
            None,
        ),
    };
    Ok(PlannedPart {
        scanned,
        object,
        version,
    })
}

async fn send_part(part: PlannedPart, store: &ProfileStore) -> Result<Part> {
    let PlannedPart {
        scanned,
        object,
        mut version,
    } = part;
    let ScannedFile { file, path, found, key } = scanned;
    let size = found.len();
    if version.is_none() {
        let upload = Upload {
            store,
            object: &object,
            key: key.recipient(),
            label: None,
            shows_progress: false,
        };
        version = upload
            .send(size, move |output, work| {
                copy(file, &found, output, &mut Progress::new(None, work))
            })
            .await?;
    }
    let version = version.ok_or_else(|| too_large(&path))?;
    Ok(Part {
        path,
        size,
        object,
        key,
        version,
    })
}

fn scan(folder: &Folder, salt: &[u8; 32], work: &InterruptibleWork) -> Result<Vec<ScannedFile>> {
    let paths = folder.files()?;
    if !(1..=MAX_PARTS).contains(&paths.len()) {
        return Err(argument!(
            "{} has {} files, but a data set needs 1 to {MAX_PARTS}",
            folder.path().display(),
            paths.len()
        ));
    }
    let mut progress = Progress::new(Some(folder.size()), work);
    let mut files = Vec::new();
    for relative in paths {
        let file = folder.path().join(&relative);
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
        let mut content = ContentDigest::default();
        copy(file.clone(), &found, (&mut content, &place), &mut progress)?;
        let key = Identity::derive(salt, &[&content.0.finish(), path.as_bytes()].concat())?;
        files.push(ScannedFile {
            file,
            path: path.to_owned(),
            found,
            key,
        });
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

fn too_large(path: &str) -> toolkit::error::CliError {
    argument!(
        "{path} is larger than {} GiB. Split it into several files",
        MAX_PART_BYTES >> 30
    )
}

#[derive(Default)]
struct ContentDigest(Hasher);

impl Write for ContentDigest {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
