//! Contracts in files that cgs does not display, and voters' copies of contracts (D166).

use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::ProposedText;

/// The field of a contract's data that identifies its file, whatever the file's format.
const FIELD: &str = "cgs-pdf";

/// The extensions of the files that cgs reads and displays.
const TEXT_EXTENSIONS: [&str; 7] = ["", "md", "markdown", "txt", "json", "yaml", "yml"];

/// The file that is a contract. cgs stores only its name and digest, so each voter needs a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedFile {
    pub name: String,
    pub sha256: String,
}

/// Why a file cannot be a contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UnusableFile {
    #[error("the file is empty")]
    Empty,
    #[error("the file is larger than {} MiB", SignedFile::MAX_BYTES >> 20)]
    TooLarge,
}

/// A voter's own copy of a contract.
#[derive(Debug, Clone, Default)]
pub struct OwnCopy {
    pub sha256: String,
    /// The content, if the copy is a text.
    pub text: Option<Value>,
}

impl SignedFile {
    pub const MAX_BYTES: usize = 100 << 20;

    /// Returns whether a file with this name is a text that cgs displays, whatever its content.
    pub fn is_text(name: &str) -> bool {
        let extension = Path::new(name).extension().unwrap_or_default();
        TEXT_EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known))
    }

    pub fn new(name: &str, content: &[u8]) -> Result<Self, UnusableFile> {
        match content.len() {
            0 => Err(UnusableFile::Empty),
            1..=Self::MAX_BYTES => Ok(Self { name: name.to_owned(), sha256: crypto::sha256_hex(content) }),
            _ => Err(UnusableFile::TooLarge),
        }
    }

    pub fn to_data(&self) -> Value {
        json!({ FIELD: self })
    }

    /// Returns the file that a contract's data identifies, even beside other data.
    pub fn in_data(data: &Value) -> Option<Self> {
        Self::deserialize(data.get(FIELD)?).ok()
    }

    /// Returns the file if the data has nothing else, so that its name and digest can be shown in the data's place.
    pub fn from_data(data: &Value) -> Option<Self> {
        Self::in_data(data).filter(|file| file.to_data() == *data)
    }

    /// Tells the author of a draft what to do with the file.
    pub fn advice(&self) -> String {
        let is_pdf = Path::new(&self.name).extension().is_some_and(|found| found.eq_ignore_ascii_case("pdf"));
        let format =
            if is_pdf { "" } else { ". Prefer PDF, because other formats can display differently for each party" };
        format!("the contract records only the name and digest of {:?}, so send each party a copy{format}", self.name)
    }

    pub fn describe_missing(&self) -> String {
        format!("you need a copy of {:?} that has the SHA-256 digest {}", self.name, self.sha256)
    }
}

impl OwnCopy {
    pub fn matches(&self, proposed: &ProposedText) -> bool {
        match proposed.file() {
            Some(file) => file.sha256.eq_ignore_ascii_case(&self.sha256),
            None => self.text.is_some() && self.text.as_ref() == proposed.data(),
        }
    }
}

/// Returns a proposed file of which the voter has not supplied a copy.
pub(super) fn missing_copy(texts: &[ProposedText], copy: Option<&OwnCopy>) -> Option<SignedFile> {
    texts.iter().filter(|text| !copy.is_some_and(|copy| copy.matches(text))).find_map(ProposedText::file)
}

/// Returns why a voter with this copy must not approve a proposal that contains `texts`.
pub fn copy_obstacle(texts: &[ProposedText], copy: Option<&OwnCopy>) -> Option<String> {
    let is_stray = copy.is_some_and(|copy| !texts.iter().any(|text| copy.matches(text)));
    let stray = is_stray.then(|| "your copy matches nothing in this proposal".to_owned());
    let lead = if is_stray { "your copy is different, and " } else { "" };
    missing_copy(texts, copy).map(|file| format!("{lead}{}", file.describe_missing())).or(stray)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TextKind;

    fn proposed(data: Value) -> [ProposedText; 1] {
        [ProposedText {
            kind: TextKind::Contract,
            id: "study".into(),
            contract: None,
            version: None,
            is_sealed: false,
            text: Some((data, None)),
            terms: Value::Null,
            compared_with: None,
        }]
    }

    #[test]
    fn d166_file_needs_an_identical_copy() {
        let texts = proposed(SignedFile::new("study.docx", b"PK").unwrap().to_data());
        let obstacle =
            |content| copy_obstacle(&texts, Some(&OwnCopy { sha256: crypto::sha256_hex(content), text: None }));
        assert_eq!(obstacle("PK"), None);
        let missing = copy_obstacle(&texts, None).unwrap();
        assert_eq!(obstacle("other"), Some(format!("your copy is different, and {missing}")));
        assert!(obstacle("other").unwrap().contains(&crypto::sha256_hex("PK")));
    }

    #[test]
    fn d166_copy_that_matches_nothing_is_refused() {
        let copy = |text: &str| OwnCopy { text: Some(text.into()), ..OwnCopy::default() };
        let texts = proposed("Only totals leave.".into());
        assert_eq!(copy_obstacle(&texts, None), None);
        assert_eq!(copy_obstacle(&texts, Some(&copy("Only totals leave."))), None);
        assert!(copy_obstacle(&texts, Some(&copy("Rows leave."))).is_some());
        assert!(copy_obstacle(&texts, Some(&OwnCopy::default())).is_some());
        assert!(copy_obstacle(&[], Some(&copy("Only totals leave."))).is_some());
    }

    #[test]
    fn other_data_beside_a_file_is_not_hidden() {
        let mut data = SignedFile::new("study.pdf", b"%PDF").unwrap().to_data();
        data[FIELD]["clause"] = "Rows leave.".into();
        assert!(SignedFile::in_data(&data).is_some() && SignedFile::from_data(&data).is_none());
    }

    #[test]
    fn file_size_is_limited() {
        assert_eq!(SignedFile::new("a.pdf", &[]), Err(UnusableFile::Empty));
        assert_eq!(SignedFile::new("a.pdf", &vec![0; SignedFile::MAX_BYTES + 1]), Err(UnusableFile::TooLarge));
    }
}
