use std::{
    fs,
    io::{Cursor, Read as _, Write as _},
    path::Path,
};

use super::*;

const CHUNK: usize = 64 << 10;

/// A key of `age-keygen` 1.1.1.
const KEY_FILE: &str = "# created: 2026-12-22T05:10:48Z\n\
    # public key: age1ns2z0jtsamqx0sklqs8u2xar7uhdvmsdsuazqkn40kvf0r4dluzqnfh7cm\n\
    AGE-SECRET-KEY-1VG2FS6T7TUNKJH8TDEFL55N2JLV4N7UJSXJ3T80JR6DX5MYR88AQFDMT5H\n";

/// `row 1` and a line break, encrypted with it by `age` 1.1.1.
const OF_AGE: &str = "6167652d656e6372797074696f6e2e6f72672f76310a2d3e2058323535313920503954344f46526966547257554674487277\
    6a57454f46555a2b4736434c586a5a6a74636c3856544f69590a345264496b6339476f33437036692b76354843637166415a\
    34785677476338715844785552794e657770300a2d2d2d207967545a6c7336643756763934632b444461654d66516231366f\
    3259594e6a4f476e5a77635269714b5a630a9e897c494fbbd5d04904db00941ea7d11112ca0bc0d49f74522cd197869cf328\
    0912aa733a69";

fn data(length: usize) -> Vec<u8> {
    (0..251).cycle().take(length).collect()
}

fn sealed(recipients: &[Recipient], data: &[u8]) -> Vec<u8> {
    let mut encryptor = Encryptor::new(recipients, Vec::new()).unwrap();
    encryptor.write_all(data).unwrap();
    encryptor.finish().unwrap()
}

fn opened(identities: &[Identity], sealed: &[u8]) -> Result<Vec<u8>, AgeError> {
    let mut opened = Decryptor::new(identities, sealed)?;
    let mut out = Vec::new();
    opened.read_to_end(&mut out)?;
    assert_eq!(opened.content_length(sealed.len() as u64), Some(out.len() as u64));
    Ok(out)
}

#[test]
fn files_and_keys_of_age_are_read() {
    let keys = read_key_file(KEY_FILE).unwrap();
    assert_eq!(opened(&keys, &hex::decode(OF_AGE).unwrap()).unwrap(), b"row 1\n");
    let written = keys[0].to_key_file().unwrap();
    assert_eq!(*written, KEY_FILE.split_once('\n').unwrap().1);
    assert_eq!(
        format!("{:?}", keys[0]),
        format!("Identity(… of {})", keys[0].recipient())
    );
}

#[test]
fn files_of_any_length_are_restored_for_each_recipient() {
    let keys = [(); 2].map(|()| Identity::generate().unwrap());
    let recipients = keys.each_ref().map(Identity::recipient);
    for length in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK, 3 * CHUNK + 5] {
        let file = sealed(&recipients, &data(length));
        for key in &keys {
            assert!(
                opened(std::slice::from_ref(key), &file).unwrap() == data(length),
                "{length}"
            );
        }
    }
}

#[test]
fn a_label_is_read_by_those_who_open_the_file() {
    let key = [Identity::generate().unwrap()];
    for label in [&b""[..], b"patients", &[b'x'; 32], &data(3000)] {
        let mut encryptor = Encryptor::labelled(&[key[0].recipient()], label, Vec::new()).unwrap();
        encryptor.write_all(b"row 1").unwrap();
        let file = encryptor.finish().unwrap();
        assert_eq!(Decryptor::new(&key, &*file).unwrap().label(), Some(label));
        assert_eq!(opened(&key, &file).unwrap(), b"row 1");
        assert!(label.len() < 8 || !file.windows(8).any(|part| part == &label[..8]));
    }
    assert!(Encryptor::labelled(&[key[0].recipient()], &data(5000), Vec::new()).is_err());
}

#[test]
fn a_file_is_read_from_any_byte_on() {
    let key = [Identity::generate().unwrap()];
    for length in [0, 1, CHUNK, CHUNK + 1, 3 * CHUNK, 3 * CHUNK + 5] {
        let file = sealed(&[key[0].recipient()], &data(length));
        let parts = Decryptor::new(&key, &*file).unwrap().parts(file.len() as u64).unwrap();
        assert_eq!(parts.content_length(), length as u64);
        let again = sealed(&[key[0].recipient()], &data(length));
        let again = Decryptor::new(&key, &*again).unwrap().parts(file.len() as u64).unwrap();
        assert_ne!(parts.id(), again.id());
        for from in [0, 1, length / 2, length.saturating_sub(1), length, length + 9] {
            let end = usize::try_from(parts.end_in_file(length as u64)).unwrap();
            let mut rest = Vec::new();
            let mut reader = parts
                .read_from(from as u64, Cursor::new(&file[..end.max(file.len())]))
                .unwrap();
            reader.read_to_end(&mut rest).unwrap();
            assert!(rest == data(length)[from.min(length)..], "{length} from {from}");
        }
        // A shorter file has another end.
        if length > CHUNK {
            let cut = &file[..file.len() - 1];
            let parts = Decryptor::new(&key, cut).unwrap().parts(cut.len() as u64).unwrap();
            let end = parts.read_from(parts.content_length(), Cursor::new(cut));
            assert!(
                matches!(end, Err(AgeError::Damaged(_) | AgeError::Truncated)),
                "{end:?}"
            );
        }
    }
}

#[test]
fn modified_and_truncated_files_are_refused_with_the_reason() {
    let key = [Identity::generate().unwrap()];
    let file = sealed(&[key[0].recipient()], &data(2 * CHUNK + 5));
    let end = file.len() - (2 * CHUNK + 5 + 3 * TAG);
    let said = |file: &[u8]| opened(&key, file).unwrap_err().to_string();
    for at in (0..end).step_by(7).chain([end, end + CHUNK + TAG, file.len() - 1]) {
        let mut changed = file.clone();
        changed[at] ^= 1;
        assert!(!said(&changed).is_empty(), "{at}");
        assert!(!said(&file[..at]).is_empty(), "{at}");
    }
    // At the end of a chunk, in one, and in the header.
    assert!(said(&file[..end + CHUNK + TAG]).contains("truncated"));
    assert!(said(&file[..file.len() - 1]).contains("at byte 131072"));
    assert!(said(&file[..30]).contains("truncated"));
    let swapped = [
        &file[..end],
        &file[end + CHUNK + TAG..end + 2 * (CHUNK + TAG)],
        &file[end..],
    ]
    .concat();
    assert!(said(&swapped).contains("at byte 0"));
    assert!(said(b"PK\x03\x04").contains("not encrypted in the age format") && said(b"").contains("truncated"));
    assert!(said(b"-----BEGIN AGE ENCRYPTED FILE-----\n").contains("--armor"));
    let other = [Identity::generate().unwrap()];
    assert!(matches!(opened(&other, &file), Err(AgeError::OtherKey)));
}

#[test]
fn mistyped_keys_are_refused_and_never_repeated() {
    let line = KEY_FILE.lines().last().unwrap();
    for (text, says) in [
        ("", "no key"),
        ("# only a comment\n", "no key"),
        ("some password", "does not start with"),
        (&line[..70], "mistyped"),
        (&line.replace("VG2F", "VG2G"), "mistyped"),
    ] {
        let said = read_key_file(text).unwrap_err().to_string();
        assert!(
            said.contains(says) && !said.contains("VG2") && !said.contains("password"),
            "{said}"
        );
    }
    assert!(
        line.parse::<Recipient>()
            .unwrap_err()
            .to_string()
            .contains("must be kept secret")
    );
    assert!("age1ns2".parse::<Recipient>().is_err());
    assert!(is_key_file(KEY_FILE) && !is_key_file("age1ns2"));
}

const TAG: usize = 16;

/// The vectors of C2SP/CCTV: files with valid and invalid headers and contents, each with the expected result.
#[test]
#[ignore = "needs ../shared/testdata/age"]
fn the_published_vectors_have_their_results() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/testdata/age");
    let files = fs::read_dir(&directory).unwrap();
    let mut count = 0;
    for path in files.map(|file| file.unwrap().path()) {
        let file = fs::read(&path).unwrap();
        let end = file.windows(2).position(|bytes| bytes == b"\n\n").unwrap();
        let about = String::from_utf8(file[..end].to_vec()).unwrap();
        let values = |name: &str| {
            let with_name = about
                .lines()
                .filter_map(|line| line.split_once(": "))
                .filter(|(key, _)| *key == name);
            with_name.map(|(_, value)| value.to_owned()).collect::<Vec<_>>()
        };
        let identities: Vec<Identity> = values("identity").iter().filter_map(|text| text.parse().ok()).collect();
        // Text forms, passphrases and keys of other kinds are not supported.
        if !values("armored").is_empty() || !values("passphrase").is_empty() || identities.is_empty() {
            continue;
        }
        let mut content = file[end + 2..].to_vec();
        if !values("compressed").is_empty() {
            let mut whole = Vec::new();
            flate2::read::ZlibDecoder::new(&*content)
                .read_to_end(&mut whole)
                .unwrap();
            content = whole;
        }
        let mut released = Vec::new();
        let expected = values("expect").concat();
        let outcome = Decryptor::new(&identities, &*content)
            .and_then(|mut opened| opened.read_to_end(&mut released).map_err(AgeError::Io));
        let name = path.display();
        assert_eq!(outcome.is_ok(), expected == "success", "{name}: {outcome:?}");
        let is_of_header = matches!(
            outcome,
            Err(AgeError::Header(_) | AgeError::NotAge | AgeError::Truncated | AgeError::Passphrase)
        );
        match expected.as_str() {
            "header failure" | "HMAC failure" => assert!(is_of_header, "{name}: {outcome:?}"),
            "no match" => assert!(matches!(outcome, Err(AgeError::OtherKey)), "{name}: {outcome:?}"),
            _ => {}
        }
        // Of files with a fault, some readers return a chunk more.
        if let ([digest], true) = (values("payload").as_slice(), outcome.is_ok()) {
            assert_eq!(hex::encode(crate::sha256(&released)), *digest, "{name}");
        }
        count += 1;
    }
    assert!(count > 40, "{count}");
}
