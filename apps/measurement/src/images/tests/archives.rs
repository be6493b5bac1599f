//! Builds tar archives entry by entry, so that tests can create malformed archives.

pub(super) struct Entry<'a> {
    pub(super) name: &'a str,
    pub(super) flag: u8,
    pub(super) target: &'a str,
    pub(super) content: &'a [u8],
    /// Size written to the header, which may differ from the length of `content`.
    pub(super) size: u64,
}

impl<'a> Entry<'a> {
    pub(super) fn file(name: &'a str, content: &'a [u8]) -> Self {
        Self { name, flag: b'0', target: "", content, size: content.len() as u64 }
    }

    pub(super) fn without_content(flag: u8, name: &'a str, target: &'a str) -> Self {
        Self { name, flag, target, content: b"", size: 0 }
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        let mut block = [0; 512];
        let mut put = |at: usize, bytes: &[u8]| block[at..at + bytes.len()].copy_from_slice(bytes);
        put(0, self.name.as_bytes());
        put(100, b"0000644\0");
        put(108, b"0000000\0");
        put(116, b"0000000\0");
        put(124, format!("{:011o}\0", self.size).as_bytes());
        put(136, b"14524770400\0");
        put(148, b"        ");
        put(156, &[self.flag]);
        put(157, self.target.as_bytes());
        put(257, b"ustar\x0000");
        let sum: u32 = block.iter().map(|byte| u32::from(*byte)).sum();
        block[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
        let mut bytes = [&block, self.content].concat();
        bytes.resize(bytes.len().next_multiple_of(512), 0);
        bytes
    }
}

pub(super) fn archive(entries: &[Entry]) -> Vec<u8> {
    let mut bytes: Vec<u8> = entries.iter().flat_map(Entry::bytes).collect();
    bytes.resize(bytes.len() + 1024, 0);
    bytes
}

/// Encodes a PAX record, including its length prefix.
pub(super) fn record(name: &str, value: &[u8]) -> Vec<u8> {
    let rest = [b" ", name.as_bytes(), b"=", value, b"\n"].concat();
    let mut length = rest.len();
    while length != rest.len() + length.to_string().len() {
        length = rest.len() + length.to_string().len();
    }
    [length.to_string().as_bytes(), &rest].concat()
}
