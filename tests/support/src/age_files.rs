//! Keys and encrypted files of an owner that manages its key itself. The files have labels, like stored files of cgs.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, BufWriter, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    process::Command,
    sync::atomic::{AtomicU64, Ordering},
};

use crypto::{
    age::{Decryptor, Encryptor, Identity, read_key_file},
    dataset::{DataLabel, FOLDER_MARKER, format_of},
};

const TAR_BLOCK: usize = 512;

/// Writes a new key file.
pub fn write_key(path: impl AsRef<Path>) {
    let text = Identity::generate().unwrap().to_key_file().unwrap();
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}

/// Returns a label that is newer than all earlier ones.
pub fn next_label(name: &str) -> DataLabel {
    static TIME: AtomicU64 = AtomicU64::new(1_760_000_000_000);
    DataLabel::new(name, TIME.fetch_add(1000, Ordering::Relaxed))
}

/// Encrypts a file, or a folder as an archive. The label has the name of `to`, which is replaced if it exists.
pub fn encrypt(key: impl AsRef<Path>, source: impl AsRef<Path>, to: impl AsRef<Path>) {
    let (source, to) = (source.as_ref(), to.as_ref());
    let mut label = next_label(to.file_stem().unwrap().to_str().unwrap());
    if source.is_dir() {
        encrypt_labelled(key, &label, archive(source).as_slice(), to);
    } else {
        let format = format_of(source.file_name().unwrap().to_str().unwrap());
        label.extension = Some(format).filter(|format| !format.is_empty() && *format != label.format());
        encrypt_labelled(key, &label, File::open(source).unwrap(), to);
    }
}

/// Encrypts `content` with any label.
pub fn encrypt_labelled(key: impl AsRef<Path>, label: &DataLabel, mut content: impl Read, to: impl AsRef<Path>) {
    let recipients: Vec<_> = read_keys(key.as_ref()).iter().map(Identity::recipient).collect();
    let file = BufWriter::new(File::create(to).unwrap());
    let mut output = Encryptor::labelled(&recipients, &label.to_bytes(), file).unwrap();
    io::copy(&mut content, &mut output).unwrap();
    output.finish().unwrap().flush().unwrap();
}

/// Returns the decrypted content of a file.
pub fn decrypt(key: &Path, file: &Path) -> Decryptor<File> {
    Decryptor::new(&read_keys(key), File::open(file).unwrap()).unwrap()
}

fn read_keys(key: &Path) -> Vec<Identity> {
    read_key_file(&fs::read_to_string(key).unwrap()).unwrap()
}

/// Packs a folder with GNU tar, after the global PAX record by which cgs recognises a folder.
fn archive(folder: &Path) -> Vec<u8> {
    let mut start = vec![0; 2 * TAR_BLOCK];
    let size = format!("{:011o}", FOLDER_MARKER.len());
    let fields: [(usize, &[u8]); 7] = [
        (0, b"pax_global_header"),
        (100, b"0000644"),
        (124, size.as_bytes()),
        (136, b"00000000000"),
        (148, b"        "),
        (156, b"g"),
        (257, b"ustar\x0000"),
    ];
    for (offset, field) in fields {
        start[offset..][..field.len()].copy_from_slice(field);
    }
    let checksum = format!("{:06o}\0", start.iter().copied().map(u32::from).sum::<u32>());
    start[148..155].copy_from_slice(checksum.as_bytes());
    start[TAR_BLOCK..][..FOLDER_MARKER.len()].copy_from_slice(FOLDER_MARKER);

    let mut tar = Command::new("tar");
    tar.args(["--create", "--format=gnu", "--file=-", "--directory"]).arg(folder.parent().unwrap());
    let packed = tar.arg(folder.file_name().unwrap()).output().unwrap();
    assert!(packed.status.success(), "{packed:?}");
    [start, packed.stdout].concat()
}
