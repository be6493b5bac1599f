//! Images in files: archives of `docker save`, and OCI layouts as archives or directories.

mod choice;

use std::{
    collections::HashMap,
    fs::File,
    io::{self, BufReader, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use crypto::sha256;
use serde::{Deserialize, Deserializer, de::DeserializeOwned};

use crate::images::{
    Error, Measured, Result, measure, shown,
    tar::{Archive, EntryKind, parts_of},
};
use choice::Choice;

/// Maximum number of layers, as in container engines.
const MAX_LAYERS: usize = 127;

/// Maximum length of manifests and configurations, in bytes, as registries have it.
const MAX_TEXT_BYTES: u64 = 4 << 20;

/// Maximum number of files in an archive.
const MAX_FILES: usize = 100_000;

/// Maximum number of links that lead to a file.
const MAX_LINKS: usize = 8;

/// A measured image.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Image {
    /// Digests by which registries know the image, as `sha256:…`: of its manifest, and of the lists that name it. Empty for an
    /// archive that does not keep them.
    pub digests: Vec<String>,
    /// Names of the image in the archive, such as `registry.example.com/hello:1`.
    pub names: Vec<String>,
    /// Configuration for containers.
    pub config: Config,
    /// Layers, the lowest first.
    pub layers: Vec<Measured>,
}

/// The configuration of an image.
#[derive(Deserialize)]
struct Description {
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    os: String,
    #[serde(default)]
    config: Option<Config>,
    rootfs: RootFs,
}

#[derive(Deserialize)]
struct RootFs {
    diff_ids: Vec<String>,
}

impl Image {
    /// Reads and measures an image for Linux on AMD64. With several images in the file, `name` tells which one: a name or a
    /// digest.
    ///
    /// # Errors
    /// [`Error`], which names the file in the image. Contents that differ from their digests are errors.
    pub fn read(path: &Path, name: Option<&str>) -> Result<Self> {
        let store = Store::open(path)?;
        let choice = Choice::of(&store, name)?;
        let description: Description = parse(&store.text(&choice.config)?, &choice.config)?;
        let refused = |why: String| Error::image(&choice.config, why);
        if (description.os.as_str(), description.architecture.as_str()) != ("linux", "amd64") {
            let os = description.os;
            let architecture = description.architecture;
            return Err(refused(format!(
                "the image is for {os:?} on {architecture:?}, but must be for linux on amd64"
            )));
        }
        let diff_ids = &description.rootfs.diff_ids;
        if diff_ids.len() != choice.layers.len() {
            return Err(refused(format!(
                "the configuration lists {} layers, but the manifest lists {}",
                diff_ids.len(),
                choice.layers.len()
            )));
        }
        if choice.layers.is_empty() || choice.layers.len() > MAX_LAYERS {
            return Err(refused(format!(
                "the image has {} layers, but must have 1 to {MAX_LAYERS}",
                choice.layers.len()
            )));
        }
        let layers = measure_all(&store, &choice.layers, diff_ids)?;
        Ok(Self {
            digests: choice.digests,
            names: choice.names,
            config: description.config.unwrap_or_default(),
            layers,
        })
    }

    /// Whether a file has an image by a name, a digest, or the digest in a reference. Nothing is measured.
    ///
    /// # Errors
    /// [`Error`] if the file has no images, or is damaged.
    pub fn is_in(path: &Path, name: &str) -> Result<bool> {
        Ok(Choice::all(&Store::open(path)?)?
            .iter()
            .any(|image| image.is_called(name)))
    }

    /// Returns the root hashes of the layers in hexadecimal, the lowest first.
    #[must_use]
    pub fn root_hashes(&self) -> Vec<String> {
        self.layers.iter().map(|layer| hex::encode(layer.root_hash)).collect()
    }
}

fn parse<T: DeserializeOwned>(text: &[u8], place: &str) -> Result<T> {
    serde_json::from_slice(text).map_err(|why| Error::image(place, format!("unexpected JSON: {why}")))
}

/// Measures the layers on all processors.
fn measure_all(store: &Store, names: &[String], diff_ids: &[String]) -> Result<Vec<Measured>> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let (Some(name), Some(diff_id)) = (names.get(at), diff_ids.get(at)) else {
                return done;
            };
            let measured = measure_one(store, name, diff_id).map_err(|source| Error::Layer {
                number: at + 1,
                total: names.len(),
                name: name.clone(),
                source: source.into(),
            });
            if measured.is_err() {
                // The others need not start.
                next.store(names.len(), Ordering::Relaxed);
            }
            done.push((at, measured));
        }
    };
    let workers = thread::available_parallelism().map_or(1, usize::from).min(names.len());
    let mut layers: Vec<(usize, Result<Measured>)> = thread::scope(|scope| {
        let workers: Vec<_> = (1..workers).map(|_| scope.spawn(work)).collect();
        let own = work();
        own.into_iter()
            .chain(workers.into_iter().flat_map(|worker| worker.join().unwrap_or_default()))
            .collect()
    });
    layers.sort_by_key(|(at, _)| *at);
    let layers = layers.into_iter().map(|(_, layer)| layer).collect::<Result<Vec<_>>>()?;
    if layers.len() == names.len() {
        Ok(layers)
    } else {
        Err(Error::image("the image", "internal error: a layer was not measured"))
    }
}

fn measure_one(store: &Store, name: &str, diff_id: &str) -> Result<Measured> {
    let measured = measure(store.open_file(name)?)?;
    let found = format!("sha256:{}", hex::encode(measured.diff_id));
    if found != diff_id {
        return Err(Error::image(
            name,
            format!("the content has the digest {found}, expected {diff_id}"),
        ));
    }
    Ok(measured)
}

/// The configuration of an image for its containers, as in the OCI image specification.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[non_exhaustive]
pub struct Config {
    /// Program and first arguments.
    #[serde(deserialize_with = "or_empty")]
    pub entrypoint: Vec<String>,
    /// Further arguments, or the program if there is no entry point.
    #[serde(deserialize_with = "or_empty")]
    pub cmd: Vec<String>,
    /// Variables, as `NAME=value`.
    #[serde(deserialize_with = "or_empty")]
    pub env: Vec<String>,
    /// Working directory; empty for the root.
    #[serde(deserialize_with = "or_empty")]
    pub working_dir: String,
    /// User and group, as names or numbers; empty for root.
    #[serde(deserialize_with = "or_empty")]
    pub user: String,
    /// Signal that stops a container, such as `SIGTERM` or `15`; empty for the usual one.
    #[serde(deserialize_with = "or_empty")]
    pub stop_signal: String,
}

impl Config {
    /// Returns the whole command: the entry point and its arguments.
    #[must_use]
    pub fn command(&self) -> Vec<String> {
        self.entrypoint.iter().chain(&self.cmd).cloned().collect()
    }
}

/// Reads `null` as nothing.
fn or_empty<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(source: D) -> std::result::Result<T, D::Error> {
    Option::deserialize(source).map(Option::unwrap_or_default)
}

// The files of an image.

enum Store {
    Archive {
        path: PathBuf,
        files: HashMap<Vec<u8>, Place>,
    },
    Directory(PathBuf),
}

/// Where the content of a file is.
enum Place {
    At {
        offset: u64,
        size: u64,
    },
    /// An older `docker save` stores equal layers once.
    Link(Vec<u8>),
}

impl Store {
    fn open(path: &Path) -> Result<Self> {
        let place = path.display().to_string();
        if path.is_dir() {
            return Ok(Self::Directory(path.to_path_buf()));
        }
        let mut file = File::open(path).map_err(Error::read(&place))?;
        let mut start = Vec::new();
        file.by_ref()
            .take(4)
            .read_to_end(&mut start)
            .map_err(Error::read(&place))?;
        if matches!(start.as_slice(), [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd]) {
            return Err(Error::image(
                place,
                "the archive is compressed. Decompress it first with gunzip or unzstd",
            ));
        }
        file.rewind().map_err(Error::read(&place))?;
        let mut archive = Archive::new(BufReader::new(file));
        let mut files = HashMap::new();
        while let Some(entry) = archive.next_entry()? {
            let offset = archive.offset();
            let found = match entry.kind {
                EntryKind::File => Place::At {
                    offset,
                    size: entry.size,
                },
                EntryKind::HardLink => Place::Link(clean(&entry.target)),
                EntryKind::SymbolicLink => {
                    let folder = entry.name.rsplitn(2, |byte| *byte == b'/').nth(1).unwrap_or_default();
                    Place::Link(clean(&[folder, b"/", &entry.target].concat()))
                }
                _ => continue,
            };
            files.insert(clean(&entry.name), found);
            if files.len() > MAX_FILES {
                return Err(Error::image(
                    place,
                    format!("the archive contains more than {MAX_FILES} files, so it is not an image archive"),
                ));
            }
        }
        Ok(Self::Archive {
            path: path.to_path_buf(),
            files,
        })
    }

    fn has(&self, name: &str) -> bool {
        match self {
            Self::Archive { files, .. } => files.contains_key(name.as_bytes()),
            Self::Directory(directory) => directory.join(name).is_file(),
        }
    }

    /// Opens a file. Names come from manifests, which may be hostile.
    fn open_file(&self, name: &str) -> Result<Box<dyn Read>> {
        match self {
            Self::Archive { path, files } => {
                let (offset, size) = find(files, name)?;
                let unreadable = |source| Error::Read {
                    place: path.display().to_string(),
                    source,
                };
                let mut file = File::open(path).map_err(unreadable)?;
                file.seek(SeekFrom::Start(offset)).map_err(unreadable)?;
                Ok(Box::new(Exactly {
                    source: file,
                    left: size,
                }))
            }
            Self::Directory(directory) => {
                if !name.split('/').all(is_plain) {
                    return Err(Error::image(shown(name.as_bytes()), "invalid file name for an image"));
                }
                let path = directory.join(name);
                let file = File::open(&path).map_err(Error::read(path.display().to_string()))?;
                Ok(Box::new(file))
            }
        }
    }

    /// Reads a short file. The content of one that is named by a digest must have it.
    fn text(&self, name: &str) -> Result<Vec<u8>> {
        let mut text = Vec::new();
        let read = self.open_file(name)?.take(MAX_TEXT_BYTES + 1).read_to_end(&mut text);
        read.map_err(Error::read(name))?;
        if text.len() as u64 > MAX_TEXT_BYTES {
            return Err(Error::image(
                name,
                format!("the file is larger than {} MiB", MAX_TEXT_BYTES >> 20),
            ));
        }
        if let Some(digest) = name.strip_prefix("blobs/sha256/")
            && digest != hex::encode(sha256(&text))
        {
            return Err(Error::image(name, "the content does not match its digest"));
        }
        Ok(text)
    }
}

fn is_plain(part: &str) -> bool {
    !matches!(part, "" | "." | "..") && !part.contains(['\\', '\0'])
}

fn find(files: &HashMap<Vec<u8>, Place>, name: &str) -> Result<(u64, u64)> {
    let mut wanted = name.as_bytes();
    for _ in 0..MAX_LINKS {
        match files.get(wanted) {
            Some(Place::At { offset, size }) => return Ok((*offset, *size)),
            Some(Place::Link(target)) => wanted = target,
            None => break,
        }
    }
    Err(Error::image(
        shown(name.as_bytes()),
        "this image file is missing from the archive",
    ))
}

/// Returns a path without `.` and `..`.
fn clean(path: &[u8]) -> Vec<u8> {
    parts_of(path).join(&b'/')
}

/// Reads a part of a file. An early end is an error.
struct Exactly {
    source: File,
    left: u64,
}

impl Read for Exactly {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = usize::try_from(self.left).unwrap_or(usize::MAX).min(buffer.len());
        let read = self.source.read(buffer.get_mut(..wanted).unwrap_or_default())?;
        if read == 0 && wanted > 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the archive is truncated"));
        }
        self.left -= read as u64;
        Ok(read)
    }
}
