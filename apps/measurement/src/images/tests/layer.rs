use std::{
    io::{Read, Write},
    path::PathBuf,
};

use flate2::{Compression, write::GzEncoder};
use proptest::prelude::*;

use super::archives::{Entry, archive, record};
use crate::images::{LayerMeasurement, Result, measure};

fn samples() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/deployment/layers")
}

fn measure_entries(entries: &[Entry]) -> Result<LayerMeasurement> {
    measure(&*archive(entries))
}

fn measure_error(entries: &[Entry]) -> String {
    measure_entries(entries).unwrap_err().to_string()
}

#[test]
fn root_hashes_match_reference_implementation() {
    let list = std::fs::read_to_string(samples().join("root-hashes.txt")).unwrap();
    let mut compared = 0;
    for (hash, name) in list.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' ')) {
        let file = std::fs::File::open(samples().join(name)).unwrap();
        let measured = measure(file).unwrap();
        assert_eq!(hex::encode(measured.root_hash), hash, "{name}");
        compared += 1;
    }
    assert_eq!(compared, 8);
}

#[test]
fn compression_does_not_affect_measurement() {
    let plain = std::fs::read(samples().join("sizes.tar")).unwrap();
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&plain).unwrap();
    let packed = packed.finish().unwrap();
    assert_eq!(measure(&*packed).unwrap(), measure(&*plain).unwrap());
    assert!(measure(&packed[..packed.len() / 2]).unwrap_err().to_string().contains("is truncated"));
}

#[test]
fn any_layer_change_alters_root_hash() {
    let base = measure_entries(&[Entry::file("a", b"1"), Entry::without_content(b'5', "d", "")]).unwrap().root_hash;
    for other in [
        vec![Entry::file("a", b"2"), Entry::without_content(b'5', "d", "")],
        vec![Entry::file("b", b"1"), Entry::without_content(b'5', "d", "")],
        vec![Entry::file("a", b"1"), Entry::without_content(b'5', "e", "")],
        vec![Entry::file("a", b"1")],
        vec![Entry::file("a", b"1"), Entry::without_content(b'6', "d", "")],
        vec![Entry::file("a", b"1"), Entry::without_content(b'5', "d", ""), Entry::without_content(b'1', "c", "a")],
    ] {
        assert_ne!(measure_entries(&other).unwrap().root_hash, base);
    }
}

#[test]
fn long_names_measure_equally_in_all_tar_formats() {
    let long = format!("{}/{}", "d".repeat(90), "n".repeat(90));
    let records = record("path", long.as_bytes());
    let pax = [Entry { flag: b'x', ..Entry::file("x", &records) }, Entry::file("short", b"1")];
    let zero = format!("{long}\0");
    let gnu = [Entry { flag: b'L', ..Entry::file("././@LongLink", zero.as_bytes()) }, Entry::file("short", b"1")];
    let expected = measure_entries(&pax).unwrap().root_hash;
    assert_eq!(measure_entries(&gnu).unwrap().root_hash, expected);
    assert_ne!(measure_entries(&[Entry::file("short", b"1")]).unwrap().root_hash, expected);
}

#[test]
fn xattrs_in_separate_block_can_be_overwritten() {
    let big = record("SCHILY.xattr.user.big", &[7; 200]);
    let other = record("SCHILY.xattr.user.big", &[8; 200]);
    let set = |records: &[u8]| {
        let bytes =
            [Entry { flag: b'x', ..Entry::file("x", records) }.bytes(), Entry::without_content(b'5', "d", "").bytes()];
        bytes.concat()
    };
    let filler = Entry::file("f", &vec![1; 4096 * 200]).bytes();
    let layer = |parts: &[&[u8]]| measure(&*parts.concat()).unwrap().root_hash;
    // When an extended attribute is set twice, the second value overwrites the first in the same attribute block, so
    // the first value does not affect the root hash.
    assert_eq!(layer(&[&set(&other), &filler, &set(&big)]), layer(&[&set(&big), &filler, &set(&big)]));
    assert_ne!(layer(&[&set(&big), &filler, &set(&other)]), layer(&[&set(&big), &filler, &set(&big)]));
}

#[test]
fn conflicting_entries_are_rejected_by_name() {
    let file = || Entry::file("a", b"1");
    for (entries, part) in [
        (vec![file(), file()], "\"a\": a non-empty file appears more than once"),
        (vec![file(), Entry::file("a/b", b"")], "\"a\" is not a directory"),
        (vec![file(), Entry::without_content(b'5', "a", "")], "\"a\": a directory and another entry"),
        (vec![Entry::without_content(b'1', "l", "gone")], "\"gone\" is not in this layer"),
        (
            vec![Entry::without_content(b'5', "d", ""), Entry::without_content(b'1', "l", "d")],
            "\"l\": the link target is a directory",
        ),
        (vec![file(), Entry::without_content(b'1', "a", "a")], "\"a\": a hard link would replace"),
        (vec![Entry::file(".wh.", b"")], "the whiteout entry does not specify a file"),
        (vec![Entry::file(".wh...", b"")], "the whiteout entry does not specify a file"),
        (vec![Entry::file("/", b"1")], "the root must be a directory"),
        (vec![Entry::without_content(b'S', "s", "")], "\"s\": the entry type 'S' is not supported"),
        (vec![Entry::without_content(b'5', "a\u{1b}[31m", ""), Entry::file("a\u{1b}[31m", b"")], "\"a\\u{1b}[31m\""),
    ] {
        let error = measure_error(&entries);
        assert!(error.contains(part), "{error:?}, not {part:?}");
    }
}

#[test]
fn overlong_names_and_paths_are_rejected() {
    for (path, part) in [("n".repeat(256), "longer than 255"), ("d/".repeat(3000), "longer than 4096")] {
        let records = record("path", path.as_bytes());
        let error = measure_error(&[Entry { flag: b'x', ..Entry::file("x", &records) }, Entry::file("short", b"1")]);
        assert!(error.contains(part) && error.len() < 400, "{error}");
    }
}

#[test]
fn corrupt_archive_error_reports_location() {
    let good = archive(&[Entry::file("a", &[1; 1000]), Entry::file("b", b"")]);
    assert!(measure(&*good).is_ok());
    let mut wrong = good.clone();
    wrong[1536] = b'c';
    let huge = Entry { size: 1 << 32, ..Entry::file("a", b"1") }.bytes();
    let records = Entry { size: 2 << 20, flag: b'x', ..Entry::file("x", b"1") }.bytes();
    let sparse = record("GNU.sparse.major", b"1");
    let sparse = Entry { flag: b'x', ..Entry::file("x", &sparse) }.bytes();
    for (bytes, part) in [
        (&good[..700], "ends partway through an entry"),
        (&good[..1600], "ends partway through a header"),
        (&wrong, "at byte 2048: the entry header has an incorrect checksum"),
        (&[&good[..], &good].concat()[..0], "the archive is empty"),
        (&[&[0; 512][..], &good].concat(), "data after an empty block"),
        (&huge, "ends partway through an entry"),
        (&records, "the extended header is 2097152 bytes"),
        (&sparse, "sparse files"),
        (b"just a text", "ends partway through a header"),
    ] {
        let error = measure(bytes).unwrap_err().to_string();
        assert!(error.contains(part), "{error:?}, not {part:?}");
    }
}

/// A reader that produces an endless stream of empty tar entries.
struct EndlessArchive(u64, Vec<u8>);

impl Read for EndlessArchive {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        if self.1.is_empty() {
            self.0 += 1;
            self.1 = Entry::without_content(
                b'5',
                &format!("{}/a/b/c/d/e/f/g/h/i/j/k/l/m/n/o/p/q/r/s/t/u/v/w/x/y/z", self.0),
                "",
            )
            .bytes();
        }
        let length = buffer.len().min(self.1.len());
        buffer[..length].copy_from_slice(&self.1[..length]);
        self.1.drain(..length);
        Ok(length)
    }
}

#[test]
fn layer_with_endless_entries_is_rejected() {
    let error = measure(EndlessArchive(0, Vec::new())).unwrap_err().to_string();
    assert!(error.contains("too large: more than 1000000 files"), "{error}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Corrupting any byte of a layer yields an error or a different measurement, but never a panic.
    #[test]
    fn damaged_layers_never_panic(at in 0usize..10240, byte: u8, end in 0usize..10240, sum: bool) {
        for name in ["kinds.tar", "odd.tar", "attributes.tar", "whiteouts.tar"] {
            let mut bytes = std::fs::read(samples().join(name)).unwrap();
            bytes[at] = byte;
            if sum {
                // Recompute the header checksum so that the corruption gets past the checksum check.
                let start = at / 512 * 512;
                bytes[start + 148..start + 156].fill(b' ');
                let sum: u32 = bytes[start..start + 512].iter().map(|byte| u32::from(*byte)).sum();
                bytes[start + 148..start + 156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
            }
            let _ = measure(&*bytes);
            let _ = measure(&bytes[..end]);
        }
    }
}
