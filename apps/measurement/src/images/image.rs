//! Reads container images from `docker save` archives and from OCI layouts (as archives or directories).

mod choice;

use std::{
    collections::HashMap,
    fs::File,
    io::{self, BufReader, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use crypto::sha256_hex;
use serde::{Deserialize, Deserializer, de::DeserializeOwned};

use crate::images::{
    Error, LayerMeasurement, Result, measure, quote_name,
    tar::{Archive, EntryKind, path_components},
};
use choice::ImageCandidate;

/// Maximum number of layers in an image. Container engines have the same limit.
const MAX_LAYERS: usize = 127;

/// Maximum size of a manifest or image configuration, in bytes. Registries have the same limit.
const MAX_JSON_BYTES: u64 = 4 << 20;

const MAX_FILES: usize = 100_000;

/// Maximum number of links that are followed to reach a file in an archive.
const MAX_LINKS: usize = 8;

/// A container image with the measurements of its layers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Image {
    /// Registry digests of the image, as `sha256:…`: the digest of its manifest and of every index that lists it. Empty
    /// if the archive does not preserve digests.
    pub digests: Vec<String>,
    /// Names of the image in the archive, such as `registry.example.com/hello:1`.
    pub names: Vec<String>,
    /// The image's default settings for containers.
    pub config: Config,
    /// Layer measurements, base layer first.
    pub layers: Vec<LayerMeasurement>,
}

#[derive(Deserialize)]
struct ImageConfigFile {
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
    /// Reads and measures a `linux/amd64` image. If the file contains several images, `name` selects one by name or
    /// digest.
    ///
    /// # Errors
    /// Returns an [`Error`] that identifies the offending file within the image. Content that does not match its digest
    /// is an error.
    pub fn read(path: &Path, name: Option<&str>) -> Result<Self> {
        let store = Store::open(path)?;
        let choice = ImageCandidate::select(&store, name)?;
        let description: ImageConfigFile = parse(&store.read_small_file(&choice.config)?, &choice.config)?;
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

    /// Returns whether the file at `path` contains the image `name`, which can be a name, a digest or a reference with
    /// a digest. Does not measure any layers.
    ///
    /// # Errors
    /// Returns an [`Error`] if the file contains no images or is corrupt.
    pub fn is_in(path: &Path, name: &str) -> Result<bool> {
        Ok(ImageCandidate::all(&Store::open(path)?)?.iter().any(|image| image.matches_name(name)))
    }

    /// Returns the hex-encoded dm-verity root hash of each layer, base layer first.
    pub fn root_hashes(&self) -> Vec<String> {
        self.layers.iter().map(|layer| hex::encode(layer.root_hash)).collect()
    }
}

fn parse<T: DeserializeOwned>(text: &[u8], place: &str) -> Result<T> {
    serde_json::from_slice(text).map_err(|why| Error::image(place, format!("unexpected JSON: {why}")))
}

/// Measures the layers in parallel on all CPUs.
fn measure_all(store: &Store, names: &[String], diff_ids: &[String]) -> Result<Vec<LayerMeasurement>> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let (Some(name), Some(diff_id)) = (names.get(at), diff_ids.get(at)) else {
                return done;
            };
            let measured = measure_layer(store, name, diff_id).map_err(|source| Error::Layer {
                number: at + 1,
                total: names.len(),
                name: name.clone(),
                source: source.into(),
            });
            if measured.is_err() {
                // A layer failed, so stop the workers from starting on the remaining layers.
                next.store(names.len(), Ordering::Relaxed);
            }
            done.push((at, measured));
        }
    };
    let workers = thread::available_parallelism().map_or(1, usize::from).min(names.len());
    let mut layers: Vec<(usize, Result<LayerMeasurement>)> = thread::scope(|scope| {
        let workers: Vec<_> = (1..workers).map(|_| scope.spawn(work)).collect();
        let own = work();
        own.into_iter().chain(workers.into_iter().flat_map(|worker| worker.join().unwrap_or_default())).collect()
    });
    layers.sort_by_key(|(at, _)| *at);
    let layers = layers.into_iter().map(|(_, layer)| layer).collect::<Result<Vec<_>>>()?;
    if layers.len() == names.len() {
        Ok(layers)
    } else {
        Err(Error::image("the image", "internal error: a layer was not measured"))
    }
}

fn measure_layer(store: &Store, name: &str, diff_id: &str) -> Result<LayerMeasurement> {
    let measured = measure(store.open_file(name)?)?;
    let found = format!("sha256:{}", hex::encode(measured.diff_id));
    if found != diff_id {
        return Err(Error::image(name, format!("the content has the digest {found}, expected {diff_id}")));
    }
    Ok(measured)
}

/// An image's default settings for containers, as defined by the OCI image specification.
#[derive(Debug, Default, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
#[non_exhaustive]
pub struct Config {
    /// The program to run and its leading arguments.
    #[serde(deserialize_with = "null_as_default")]
    pub entrypoint: Vec<String>,
    /// Arguments appended to the entry point, or the whole command if there is no entry point.
    #[serde(deserialize_with = "null_as_default")]
    pub cmd: Vec<String>,
    /// Environment variables, as `NAME=value`.
    #[serde(deserialize_with = "null_as_default")]
    pub env: Vec<String>,
    /// Working directory. Empty means `/`.
    #[serde(deserialize_with = "null_as_default")]
    pub working_dir: String,
    /// User and group, as names or numeric IDs. Empty means root.
    #[serde(deserialize_with = "null_as_default")]
    pub user: String,
    /// Signal that stops a container, such as `SIGTERM` or `15`. Empty means the default signal.
    #[serde(deserialize_with = "null_as_default")]
    pub stop_signal: String,
}

impl Config {
    /// Returns the full command line: `entrypoint` followed by `cmd`.
    pub fn command(&self) -> Vec<String> {
        self.entrypoint.iter().chain(&self.cmd).cloned().collect()
    }
}

fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    source: D,
) -> std::result::Result<T, D::Error> {
    Option::deserialize(source).map(Option::unwrap_or_default)
}

// Access to the files of an image, in an archive or a directory.

enum Store {
    Archive { path: PathBuf, files: HashMap<Vec<u8>, FileLocation> },
    Directory(PathBuf),
}

enum FileLocation {
    At {
        offset: u64,
        size: u64,
    },
    /// A link to another file. Older versions of `docker save` use links to store identical layers only once.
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
        file.by_ref().take(4).read_to_end(&mut start).map_err(Error::read(&place))?;
        if matches!(start.as_slice(), [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd]) {
            return Err(Error::image(place, "the archive is compressed. Decompress it first with gunzip or unzstd"));
        }
        file.rewind().map_err(Error::read(&place))?;
        let mut archive = Archive::new(BufReader::new(file));
        let mut files = HashMap::new();
        while let Some(entry) = archive.next_entry()? {
            let offset = archive.offset();
            let found = match entry.kind {
                EntryKind::File => FileLocation::At { offset, size: entry.size },
                EntryKind::HardLink => FileLocation::Link(normalise_path(&entry.target)),
                EntryKind::SymbolicLink => {
                    let folder = entry.name.rsplitn(2, |byte| *byte == b'/').nth(1).unwrap_or_default();
                    FileLocation::Link(normalise_path(&[folder, b"/", &entry.target].concat()))
                }
                _ => continue,
            };
            files.insert(normalise_path(&entry.name), found);
            if files.len() > MAX_FILES {
                return Err(Error::image(
                    place,
                    format!("the archive contains more than {MAX_FILES} files, so it is not an image archive"),
                ));
            }
        }
        Ok(Self::Archive { path: path.to_path_buf(), files })
    }

    fn has(&self, name: &str) -> bool {
        match self {
            Self::Archive { files, .. } => files.contains_key(name.as_bytes()),
            Self::Directory(directory) => directory.join(name).is_file(),
        }
    }

    /// Opens a file of the image. `name` comes from a manifest and is untrusted.
    fn open_file(&self, name: &str) -> Result<Box<dyn Read>> {
        match self {
            Self::Archive { path, files } => {
                let (offset, size) = find(files, name)?;
                let unreadable = |source| Error::Read { place: path.display().to_string(), source };
                let mut file = File::open(path).map_err(unreadable)?;
                file.seek(SeekFrom::Start(offset)).map_err(unreadable)?;
                Ok(Box::new(ExactLengthReader { source: file, left: size }))
            }
            Self::Directory(directory) => {
                if !name.split('/').all(is_safe_component) {
                    return Err(Error::image(quote_name(name.as_bytes()), "invalid file name for an image"));
                }
                let path = directory.join(name);
                let file = File::open(&path).map_err(Error::read(path.display().to_string()))?;
                Ok(Box::new(file))
            }
        }
    }

    /// Reads a small file into memory. If the file is named after a digest, verifies the content against that digest.
    fn read_small_file(&self, name: &str) -> Result<Vec<u8>> {
        let mut text = Vec::new();
        let read = self.open_file(name)?.take(MAX_JSON_BYTES + 1).read_to_end(&mut text);
        read.map_err(Error::read(name))?;
        if text.len() as u64 > MAX_JSON_BYTES {
            return Err(Error::image(name, format!("the file is larger than {} MiB", MAX_JSON_BYTES >> 20)));
        }
        if let Some(digest) = name.strip_prefix("blobs/sha256/")
            && digest != sha256_hex(&text)
        {
            return Err(Error::image(name, "the content does not match its digest"));
        }
        Ok(text)
    }
}

fn is_safe_component(part: &str) -> bool {
    !matches!(part, "" | "." | "..") && !part.contains(['\\', '\0'])
}

fn find(files: &HashMap<Vec<u8>, FileLocation>, name: &str) -> Result<(u64, u64)> {
    let mut wanted = name.as_bytes();
    for _ in 0..MAX_LINKS {
        match files.get(wanted) {
            Some(FileLocation::At { offset, size }) => return Ok((*offset, *size)),
            Some(FileLocation::Link(target)) => wanted = target,
            None => break,
        }
    }
    Err(Error::image(quote_name(name.as_bytes()), "this image file is missing from the archive"))
}

/// Normalises a path by resolving its `.` and `..` components.
fn normalise_path(path: &[u8]) -> Vec<u8> {
    path_components(path).join(&b'/')
}

/// Reads a fixed number of bytes from a file, and fails if the file ends early.
struct ExactLengthReader {
    source: File,
    left: u64,
}

impl Read for ExactLengthReader {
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
