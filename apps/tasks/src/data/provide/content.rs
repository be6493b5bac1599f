//! The three kinds of data that an owner can provide, and how each is encrypted.

use std::io;

use crypto::dataset::{InputVersion, TABLE_FORMAT, format_of, format_of_parts, write_index};
use protocol::imported_tables::{FILE_FORMAT, PARTS_FORMAT, SharedColumn};
use tabular::typed::Exclusions;

use super::{
    journal::Journal,
    parts::{self, PartCounts, PartSource},
    source::Source,
    upload::{Upload, UploadedObject},
    version::ImportRecord,
};
use crate::{
    data::{
        copy::{IoLocation, Progress},
        folder::{Folder, copy_file},
        import::ImportedTable,
        table::CheckedTable,
    },
    error::{Result, TaskError, argument},
};

/// The data of a new version.
pub enum Content {
    /// Bytes that are stored as they are.
    Raw(Source),
    /// A table for jobs, which is stored as typed Parquet.
    Imported(Box<ImportedTable>),
    /// A table for queries, which is stored as its description says.
    Table(Box<CheckedTable>),
}

/// The objects of a version that are in the store.
pub(super) struct SentContent {
    pub(super) input: Option<InputVersion>,
    pub(super) parts: Option<PartCounts>,
    pub(super) file_id: String,
}

impl SentContent {
    fn new(uploaded: UploadedObject, format: String, parts: Option<PartCounts>) -> Self {
        Self { input: uploaded.version.map(|version| InputVersion { version, format }), parts, file_id: uploaded.id }
    }
}

impl Content {
    /// Returns the format under which jobs will find the data.
    pub fn format(&self) -> Result<String> {
        Ok(match self {
            Self::Raw(Source::Folder(folder)) => {
                let files = folder.files()?;
                format_of_parts(files.iter().filter_map(|file| file.to_str()))
            }
            Self::Imported(table) if table.plan.is_folder() => PARTS_FORMAT.to_owned(),
            _ => self.extension(),
        })
    }

    /// Returns whether the data is stored as an index and one file for each part.
    pub fn has_parts(&self) -> bool {
        self.folder().is_some() || matches!(self, Self::Imported(table) if table.plan.is_folder())
    }

    /// Returns the extension in the encrypted file's label.
    pub(super) fn extension(&self) -> String {
        match self {
            Self::Raw(source) => format_of(&source.file_name()),
            Self::Imported(table) if table.plan.is_folder() => String::new(),
            Self::Imported(_) => FILE_FORMAT.to_owned(),
            Self::Table(_) => TABLE_FORMAT.to_owned(),
        }
    }

    pub(super) fn file_name(&self) -> String {
        match self {
            Self::Raw(source) => source.file_name(),
            Self::Imported(table) => table.original.name.clone(),
            Self::Table(table) => table.original().name.clone(),
        }
    }

    /// Returns the folder whose files would all be encrypted.
    pub(super) fn folder(&self) -> Option<&Folder> {
        match self {
            Self::Raw(Source::Folder(folder)) => Some(folder),
            _ => None,
        }
    }

    pub(super) fn shared_columns(&self) -> Option<Vec<SharedColumn>> {
        match self {
            Self::Imported(table) if table.shares_columns => Some(table.columns()),
            _ => None,
        }
    }

    /// Returns each column whose shape the parties see, with that shape.
    pub(super) fn shared_shapes(&self) -> Vec<(String, String)> {
        let Self::Table(table) = self else {
            let columns = self.shared_columns().into_iter().flatten();
            return columns.filter_map(|column| Some((column.name, column.shape?))).collect();
        };
        Vec::from_iter(table.shared_shape().map(|shape| (table.description().person.column.clone(), shape.to_string())))
    }

    pub(super) fn import_record(&self) -> Option<ImportRecord> {
        let Self::Imported(table) = self else { return None };
        Some(ImportRecord {
            schema: table.plan.schema().clone(),
            shares_columns: table.shares_columns,
            complete: table.complete.clone(),
            is_header_doubtful: table.is_header_doubtful && !table.shares_columns,
            rows: Some(table.plan.report().rows),
        })
    }

    /// Returns what this version leaves out. Only an import has applied the `known` exclusions, and can lift them.
    pub(super) fn exclusions(&self, known: &Exclusions) -> Exclusions {
        let mut next = known.clone();
        match self {
            Self::Raw(_) => {}
            Self::Imported(table) => {
                next = table.plan.exclusions();
                // A removed column can come back.
                next.shapeless.extend(known.shapeless.iter().cloned());
            }
            Self::Table(table) => {
                next.hidden = table.original().hidden.or(known.hidden);
                next.added.clear();
            }
        }
        next
    }

    /// Encrypts and uploads the data. A folder's parts go to `parts_folder`, and `upload` is then its index.
    pub(super) async fn send(
        self,
        upload: Upload<'_>,
        parts_folder: &str,
        journal: &mut Journal,
    ) -> Result<SentContent> {
        let format = self.format()?;
        let source = match self {
            Self::Raw(Source::Folder(folder)) => PartSource::Raw(folder),
            Self::Imported(table) if table.plan.is_folder() => PartSource::Imported(table),
            file => return Ok(SentContent::new(file.send_file(upload).await?, format, None)),
        };
        let (parts, counts) = parts::send(source, upload.store, parts_folder, journal).await?;
        let index = upload.send(0, move |(output, to), _| write_index(&parts, output).map_err(to.error_mapper()));
        Ok(SentContent::new(index.await?, format, Some(counts)))
    }

    async fn send_file(self, upload: Upload<'_>) -> Result<UploadedObject> {
        let size = match &self {
            Self::Raw(Source::File(file, path)) => file.metadata().map_err(TaskError::file(path))?.len(),
            _ => 0,
        };
        let sending = upload.send(size, move |(output, to), work| match self {
            Self::Raw(Source::File(file, path)) => {
                let from = IoLocation::File(path);
                // The program that writes to a pipe may have failed.
                match copy_file(file, &from, (output, to), work)? {
                    0 => Err(argument!("nothing was provided, because {from} is empty")),
                    _ => Ok(()),
                }
            }
            Self::Raw(Source::Stream(mut content, _)) => {
                io::copy(&mut content, output).map(drop).map_err(to.error_mapper())
            }
            Self::Raw(Source::Folder(folder)) => {
                Err(TaskError::file(folder.path())(io::ErrorKind::IsADirectory.into()))
            }
            Self::Imported(table) => {
                let mut progress = Progress::new(table.original.size, work);
                table.write_part(0, output, &mut progress)?;
                progress.end();
                Ok(())
            }
            Self::Table(table) => table.write((output, to), work),
        });
        sending.await
    }
}
