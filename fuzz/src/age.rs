//! Fuzz target for the age reader, which decrypts the data files that members supply.
//!
//! Every encrypted file in the corpus has the same file key and content, so the target can repair the header's MAC.

use std::{
    io::{Cursor, Read, Write as _},
    slice,
    sync::LazyLock,
};

use base64::prelude::*;
use bech32::{Bech32, Hrp};
use crypto::{
    age::{self, AgeError, Decryptor, Encryptor, Identity},
    hkdf_sha256, hmac_sha256,
};

use crate::{Reach, mutate::Mutator};

const FILE_KEY: [u8; 16] = [1; 16];
const CONTENT: &[u8] = b"id,age\n1,42\n";
const LABEL: &[u8] = b"patients";
const CHUNK_BYTES: usize = 64 << 10;
const MAC_CHARACTERS: usize = 43;

/// One in this many inputs is also encrypted, which takes much longer than reading it.
const ROUND_TRIP_INTERVAL: usize = 16;

static IDENTITY: LazyLock<Identity> = LazyLock::new(|| {
    let prefix = Hrp::parse("age-secret-key-").expect("a prefix");
    let text = bech32::encode_upper::<Bech32>(prefix, &[7; 32]).expect("a key");
    text.parse().expect("a key")
});

/// Reads the input as a key file and as an encrypted file, and sometimes encrypts it. An input is past the first checks
/// once its version line has been accepted.
///
/// # Panics
/// Panics if a file with a wrong MAC or a modified file is accepted, if the reader returns anything but the plaintext,
/// or if a key or a file does not survive a round trip.
pub fn run(data: &[u8]) -> Reach {
    for key in age::read_key_file(&String::from_utf8_lossy(data)).unwrap_or_default() {
        let again = age::read_key_file(&key.to_key_file().expect("a key file")).expect("a key");
        assert_eq!(again[0].recipient(), key.recipient());
        assert_eq!(key.recipient().to_string().parse(), Ok(key.recipient()));
    }
    let mut mutator = Mutator::for_input(data);
    if mutator.below(ROUND_TRIP_INTERVAL) == 0 {
        round_trip(data, &mut mutator);
    }
    let repaired = with_valid_mac(data).unwrap_or_else(|| data.to_vec());
    assert!(repaired == data || open(data).is_err(), "a wrong MAC was accepted");
    match open(&repaired) {
        Ok(reader) => {
            assert!(reader.label().is_none_or(|label| label == LABEL));
            assert_eq!(reader.content_length(repaired.len() as u64), Some(CONTENT.len() as u64));
            assert!(is_complete(reader, CONTENT));
            Reach::Accepted
        }
        Err(_) => Reach::of_rejected(data.starts_with(b"age-encryption.org/v1\n")),
    }
}

fn open(file: &[u8]) -> Result<Decryptor<&[u8]>, AgeError> {
    Decryptor::new(slice::from_ref(&*IDENTITY), file)
}

fn with_valid_mac(file: &[u8]) -> Option<Vec<u8>> {
    let end = file.windows(5).position(|window| window == b"\n--- ")? + 4;
    let key = hkdf_sha256(&FILE_KEY, b"", b"header").expect("a key");
    let mac = BASE64_STANDARD_NO_PAD.encode(hmac_sha256(&key, &file[..end]));
    Some([&file[..=end], mac.as_bytes(), file.get(end + 1 + MAC_CHARACTERS..)?].concat())
}

/// Encrypts copies of the input up to a length near a chunk boundary, and reads the file whole, in part and modified.
fn round_trip(data: &[u8], mutator: &mut Mutator) {
    let length = (mutator.below(3) * CHUNK_BYTES + mutator.below(5)).saturating_sub(2);
    let mut content = [data, b"."].concat().repeat(length / (data.len() + 1) + 1);
    content.truncate(length);
    let label = &data[..mutator.below(100).min(data.len())];
    let mut writer = Encryptor::labelled(&[IDENTITY.recipient()], label, Vec::new()).expect("a header");
    writer.write_all(&content).expect("a chunk");
    let file = writer.finish().expect("a file");

    let reader = open(&file).expect("the file is genuine");
    assert_eq!(reader.label(), Some(label));
    let parts = reader.parts(file.len() as u64).expect("the length is valid");
    assert_eq!(parts.content_length(), length as u64);
    assert!(is_complete(reader, &content));
    let offset = mutator.below(length + 1);
    let reader = parts.read_from(offset as u64, Cursor::new(&file));
    assert!(is_complete(reader.expect("the file is genuine"), &content[offset..]));

    let modified = mutator.modified(&file);
    let is_accepted = open(&modified).is_ok_and(|reader| is_complete(reader, &content));
    assert_eq!(is_accepted, modified == file);
}

/// Returns whether the reader reaches the end without an error, and checks that it only ever returns `content`.
fn is_complete(mut reader: impl Read, content: &[u8]) -> bool {
    let mut read = Vec::new();
    let is_complete = reader.read_to_end(&mut read).is_ok();
    assert!(content.starts_with(&read), "the reader returned other data");
    if is_complete {
        assert_eq!(read.len(), content.len());
    } else {
        assert!(reader.read(&mut [0]).is_err(), "the reader continued after an error");
    }
    is_complete
}
