//! Parses the `Range` (RFC 9110), `Want-Repr-Digest` (RFC 9530) and `If-None-Match` headers, with CCF's error messages.

use std::ops::Range;

use base64::prelude::*;
use crypto::Digest;
use handler::{ApiError, Body, Output, Result};
use http::{HeaderMap, Method, header};
use protocol::codes;

use super::transfer::{DownloadSource, Transfer};

/// The request headers that select a byte range of a file or ask for its digest.
pub(super) struct Conditions {
    is_head: bool,
    range: Option<String>,
    wants_digest: bool,
    none_match: Option<String>,
}

impl Conditions {
    pub(super) fn from_request(method: &Method, headers: &HeaderMap) -> Self {
        let text = |name: &str| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        Self {
            is_head: *method == Method::HEAD,
            range: text(header::RANGE.as_str()),
            wants_digest: headers.contains_key("want-repr-digest"),
            none_match: text(header::IF_NONE_MATCH.as_str()),
        }
    }

    /// Selects the requested byte range, and reads the file to compute a digest if one is needed. The digest is always
    /// SHA-256, because a server may ignore the client's preferred algorithm.
    ///
    /// # Errors
    /// Returns 400 `InvalidHeaderValue` for an invalid header, or 500 if the file cannot be read.
    pub(super) fn apply(&self, source: DownloadSource) -> Result<Transfer> {
        let range = self.range.as_deref().map(|text| parse_range(text, source.length)).transpose()?;
        let part = range.clone().unwrap_or(0..source.length);
        let mut output = Output::new(if range.is_some() { 206 } else { 200 }, Body::Empty);
        output = output.with_header("accept-ranges", "bytes");
        if range.is_some() {
            let last = part.end - 1;
            let length = source.length;
            output = output.with_header("content-range", format!("bytes {}-{last}/{length}", part.start));
        }
        output = output.with_header("content-type", "application/octet-stream");
        let digest = source.digest(part.clone())?;
        output = output.with_header("etag", format!("\"{}\"", format_digest_field(&digest)));
        if self.none_match.as_ref().is_some_and(|known| etag_matches(known, &digest)) {
            output.status = 304;
            return Ok(Transfer { output, source, part, has_body: false });
        }
        if self.wants_digest {
            let whole = if range.is_some() { source.digest(0..source.length)? } else { digest };
            output = output.with_header("repr-digest", format_digest_field(&whole));
        }
        let (name, value) = &source.name;
        output = output.with_header(name, value.as_str());
        Ok(Transfer { output, source, part, has_body: !self.is_head })
    }
}

/// Formats a SHA-256 digest as an RFC 9530 structured field.
fn format_digest_field(digest: &Digest) -> String {
    format!("sha-256=:{}:", BASE64_STANDARD.encode(digest))
}

/// Returns whether a list of entity tags contains a tag that matches `digest`. Both tag formats that CCF has used are
/// accepted.
fn etag_matches(list: &str, digest: &Digest) -> bool {
    let ours = [format_digest_field(digest), format!("sha-256:{}", hex::encode(digest)), "*".into()];
    let tags = list.split(',').map(|tag| tag.trim().trim_start_matches("W/").trim_matches('"'));
    tags.into_iter().any(|tag| ours.iter().any(|ours| ours == tag))
}

/// Parses a `Range` header for a file of `length` bytes. The returned range is never empty.
fn parse_range(text: &str, length: u64) -> Result<Range<u64>> {
    let wrong = |why: String| ApiError::bad_request(codes::INVALID_HEADER_VALUE, why);
    let (unit, ranges) = text.split_once('=').unwrap_or((text, ""));
    if unit != "bytes" {
        return Err(wrong("Only 'bytes' is supported as a Range header unit".into()));
    }
    if ranges.contains(',') {
        return Err(wrong("Multiple ranges are not supported".into()));
    }
    let (first, last) =
        ranges.split_once('-').ok_or_else(|| wrong(format!("Invalid format, cannot parse range in {text}")))?;
    let number = |part: &str, name: &str| {
        part.parse::<u64>().map_err(|_| wrong(format!("Unable to parse {name} of range value {part} in {text}")))
    };
    let range = match (first, last) {
        ("", "") => return Err(wrong("Invalid range: Must contain range-start or range-end".into())),
        ("", suffix) => length.saturating_sub(number(suffix, "end")?)..length,
        (first, "") => number(first, "start")?..length,
        (first, last) => number(first, "start")?..number(last, "end")?.saturating_add(1).min(length),
    };
    if range.start > length {
        return Err(wrong(format!("Start of range {} is larger than total file size {length}", range.start)));
    }
    if range.is_empty() {
        return Err(wrong(format!("Invalid range: Start ({}) and end ({}) out of order", range.start, range.end)));
    }
    Ok(range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_inclusive() {
        for (text, expected) in [
            ("bytes=0-9", 0..10),
            ("bytes=5-5", 5..6),
            ("bytes=90-", 90..100),
            ("bytes=-10", 90..100),
            ("bytes=-1000", 0..100),
            ("bytes=90-1000", 90..100),
            ("bytes=0-18446744073709551615", 0..100),
        ] {
            assert_eq!(parse_range(text, 100), Ok(expected), "{text}");
        }
    }

    #[test]
    fn invalid_ranges_are_refused() {
        for (text, why) in [
            ("lines=1-2", "Only 'bytes'"),
            ("bytes", "Invalid format"),
            ("bytes=5", "Invalid format"),
            ("bytes=0-1,3-4", "Multiple ranges"),
            ("bytes=-", "Must contain"),
            ("bytes=x-1", "Unable to parse start of range value x"),
            ("bytes=1-x", "Unable to parse end"),
            ("bytes=9-8", "out of order"),
            ("bytes=100-", "out of order"),
            ("bytes=-0", "out of order"),
            ("bytes=101-", "is larger than total file size 100"),
        ] {
            let refused = parse_range(text, 100).unwrap_err();
            assert_eq!((refused.status, refused.code), (400, "InvalidHeaderValue"), "{text}");
            assert!(refused.message.contains(why), "{text}: {refused}");
        }
    }

    #[test]
    fn entity_tags_are_digests() {
        let digest = crypto::sha256(b"content");
        let hex = format!("\"sha-256:{}\"", hex::encode(digest));
        let structured = format!("\"{}\"", format_digest_field(&digest));
        for list in [&hex, &structured, &format!("\"other\", W/{structured}"), "*"] {
            assert!(etag_matches(list, &digest), "{list}");
        }
        assert!(!etag_matches("\"other\"", &digest));
    }
}
