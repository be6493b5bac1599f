//! Reads YAML documents in one of three modes:
//!
//! - As JSON values, typed as Azure's tools read them (YAML 1.1).
//! - As JSON values in which every scalar is a string, exactly as written.
//! - For validation only, so that the document can be stored as text with its comments.
//!
//! In typed mode, a plain scalar that YAML 1.1 and 1.2 read differently, such as `017` or `22:30`, is an error, because
//! members would otherwise sign something different from what they see. `NO` and `on` are booleans, and are rejected
//! where a string is required.

use std::{collections::BTreeMap, sync::LazyLock};

use regex::Regex;
use saphyr_parser::{Event, Marker, Parser, ScalarStyle, StrInput, Tag};
use serde_json::{Map, Number, Value};

use crate::finding::quote;

/// Maximum nesting depth, the same as for JSON.
const MAX_NESTING: usize = 128;
/// Maximum document sizes in bytes after expanding aliases: the first for a document converted to a value, the second
/// for a document stored as text. The second limit is needed because other programs that read the text expand all of
/// it.
const MAX_VALUE_BYTES: usize = 4 << 20;
const MAX_TEXT_BYTES: usize = 16 << 20;
/// Maximum number of scalars and collections, after expanding aliases, in a document that is converted to a value. The
/// byte limit alone is not enough, because two bytes of YAML can take hundreds of bytes of memory.
const MAX_VALUES: usize = 250_000;
/// The YAML merge key, which includes the entries of other mappings.
const MERGE_KEY: &str = "<<";

/// Parses a single YAML document into a JSON value.
///
/// # Errors
/// Returns a message that includes the line and column.
pub fn read(text: &str) -> Result<Value, String> {
    let document = Reader::new(text, ParseMode::Values).document()?;
    document.ok_or_else(|| "the YAML document is empty".into())
}

/// Parses a single YAML document, treating every scalar as a string, like a command-line value. `no`, `1.20` and dates
/// are left exactly as written.
///
/// # Errors
/// Returns a message that includes the line and column.
pub fn read_as_strings(text: &str) -> Result<Value, String> {
    let document = Reader::new(text, ParseMode::Texts).document()?;
    document.ok_or_else(|| "the YAML document is empty".into())
}

/// Checks that `text` is a single YAML document that all parsers interpret the same way. It must be non-empty, have no
/// duplicate keys, and stay within the size limit after expanding aliases.
///
/// Returns whether the document is a mapping or a sequence, since any plain text is also valid YAML.
///
/// # Errors
/// Returns a message that includes the line and column.
pub fn check(text: &str) -> Result<bool, String> {
    let document = Reader::new(text, ParseMode::Check).document()?;
    let content = document.filter(|content| content != "");
    content.map(|content| content.is_array()).ok_or_else(|| "the document has no content".into())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ParseMode {
    /// Scalars are converted to numbers, booleans or strings.
    Values,
    /// All scalars remain strings.
    Texts,
    /// The document is only validated. Scalars remain strings, and the contents of collections are discarded.
    Check,
}

/// The size of a node or document after expanding aliases.
#[derive(Debug, Clone, Copy, Default)]
struct Size {
    bytes: usize,
    values: usize,
}

impl Size {
    /// Returns the size of a single scalar with `text_bytes` bytes of text, or of an empty collection.
    fn for_value(text_bytes: usize) -> Self {
        Self { bytes: 1 + text_bytes, values: 1 }
    }

    fn plus(self, other: Self) -> Self {
        Self { bytes: self.bytes.saturating_add(other.bytes), values: self.values.saturating_add(other.values) }
    }

    fn minus(self, other: Self) -> Self {
        Self { bytes: self.bytes - other.bytes, values: self.values - other.values }
    }

    /// Describes the limit that this size exceeds, if any, as a fragment for an error message.
    fn excess(self, reading: ParseMode) -> Option<String> {
        let (max_bytes, max_values) = match reading {
            ParseMode::Check => (MAX_TEXT_BYTES, usize::MAX),
            ParseMode::Values | ParseMode::Texts => (MAX_VALUE_BYTES, MAX_VALUES),
        };
        if self.bytes > max_bytes {
            return Some(format!("more than {max_bytes} bytes"));
        }
        (self.values > max_values).then(|| format!("more than {max_values} values"))
    }
}

/// A copy of an anchored node, stored so that later aliases can refer to it.
struct AnchoredNode {
    value: Value,
    size: Size,
    /// The node's nesting depth, which is 0 for a scalar.
    height: usize,
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    reading: ParseMode,
    anchors: BTreeMap<usize, AnchoredNode>,
    /// Total size of the copies in `anchors`. Each nested anchor stores its own copy of the same content, even if no
    /// alias refers to it.
    anchored_size: Size,
    /// Size of the document so far.
    size: Size,
    /// The maximum depth reached within the current node, measured from the root and after expanding aliases.
    deepest: usize,
    /// Line and column of the current parser event.
    at: (usize, usize),
}

impl<'a> Reader<'a> {
    fn new(text: &'a str, reading: ParseMode) -> Self {
        Self {
            parser: Parser::new_from_str(text),
            reading,
            anchors: BTreeMap::new(),
            anchored_size: Size::default(),
            size: Size::default(),
            deepest: 0,
            at: (1, 1),
        }
    }

    fn document(&mut self) -> Result<Option<Value>, String> {
        let mut document = None;
        loop {
            match self.next()? {
                Event::StreamEnd => return Ok(document),
                Event::DocumentStart(_) if document.is_some() => {
                    return Err(self.error_at_position(
                        "a second YAML document starts here, but many programs would read only the first",
                    ));
                }
                Event::StreamStart | Event::DocumentStart(_) | Event::DocumentEnd | Event::Nothing => {}
                event => document = Some(self.node(event, 0)?),
            }
        }
    }

    fn next(&mut self) -> Result<Event<'a>, String> {
        let place = |marker: &Marker| (marker.line(), marker.col() + 1);
        match self.parser.next_event() {
            None => Ok(Event::StreamEnd),
            Some(Ok((event, span))) => {
                self.at = place(&span.start);
                Ok(event)
            }
            Some(Err(why)) => {
                self.at = place(why.marker());
                Err(self.error_at_position(why.info()))
            }
        }
    }

    fn is_check(&self) -> bool {
        self.reading == ParseMode::Check
    }

    fn error_at_position(&self, why: &str) -> String {
        format!("line {}, column {}: {why}", self.at.0, self.at.1)
    }

    fn grow(&mut self, by: Size) -> Result<(), String> {
        self.size = self.size.plus(by);
        match self.size.excess(self.reading) {
            Some(excess) => Err(self.error_at_position(&format!("after expanding aliases, the document has {excess}"))),
            None => Ok(()),
        }
    }

    /// Records the nesting depth at the current position, and fails if it exceeds the limit.
    fn nest(&mut self, levels: usize) -> Result<(), String> {
        self.deepest = self.deepest.max(levels);
        if levels > MAX_NESTING {
            return Err(self.error_at_position(&format!("nesting is deeper than {MAX_NESTING} levels")));
        }
        Ok(())
    }

    /// Returns a copy of an anchored node. The limits are checked before the copy is made.
    fn alias(&mut self, anchor: usize, depth: usize) -> Result<Value, String> {
        let Some(&AnchoredNode { size, height, .. }) = self.anchors.get(&anchor) else {
            return Err(self.error_at_position("the alias refers to a node that contains it"));
        };
        self.grow(size)?;
        self.nest(depth + height)?;
        Ok(self.anchors.get(&anchor).map(|node| node.value.clone()).unwrap_or_default())
    }

    /// Stores a copy of a node for later aliases. The limits are checked before the copy is made.
    fn anchor(&mut self, anchor: usize, value: &Value, size: Size, height: usize) -> Result<(), String> {
        // `ParseMode::Check` does not count anchored copies towards the size limit, because it stores only scalars and
        // each scalar has at most one anchor.
        if !self.is_check() {
            self.anchored_size = self.anchored_size.plus(size);
        }
        if let Some(excess) = self.anchored_size.excess(self.reading) {
            return Err(
                self.error_at_position(&format!("the anchored nodes have {excess} in total. Remove unused anchors"))
            );
        }
        let value = value.clone();
        self.anchors.insert(anchor, AnchoredNode { value, size, height });
        Ok(())
    }

    fn node(&mut self, event: Event<'a>, depth: usize) -> Result<Value, String> {
        let size_before = self.size;
        let deepest_before = std::mem::replace(&mut self.deepest, depth);
        let (anchor, value) = match event {
            Event::Alias(anchor) => (0, self.alias(anchor, depth)?),
            Event::Scalar(text, style, anchor, tag) => {
                self.grow(Size::for_value(text.len()))?;
                let value = match self.reading {
                    ParseMode::Check => Ok(text.into()),
                    // Treat the scalar as if it were quoted, so that it stays a string instead of becoming a number or
                    // boolean.
                    ParseMode::Texts => scalar(&text, ScalarStyle::DoubleQuoted, tag.as_deref()),
                    ParseMode::Values => scalar(&text, style, tag.as_deref()),
                };
                (anchor, value.map_err(|why| self.error_at_position(&why))?)
            }
            Event::SequenceStart(anchor, tag) => {
                self.begin(depth, tag.as_deref())?;
                (anchor, self.list(depth)?)
            }
            Event::MappingStart(anchor, tag) => {
                self.begin(depth, tag.as_deref())?;
                (anchor, self.mapping(depth)?)
            }
            _ => return Err(self.error_at_position("a value is missing here")),
        };
        let value = if self.is_check() && !value.is_string() { Value::Array(Vec::new()) } else { value };
        if anchor > 0 {
            self.anchor(anchor, &value, self.size.minus(size_before), self.deepest - depth)?;
        }
        self.deepest = self.deepest.max(deepest_before);
        Ok(value)
    }

    /// Checks the limits and the tag at the start of a sequence or mapping.
    fn begin(&mut self, depth: usize, tag: Option<&Tag>) -> Result<(), String> {
        self.nest(depth + 1)?;
        match tag {
            Some(tag) if !self.is_check() => {
                Err(self.error_at_position(&format!("the tag {} is not supported", quote(&tag.suffix))))
            }
            _ => self.grow(Size::for_value(0)),
        }
    }

    fn list(&mut self, depth: usize) -> Result<Value, String> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event::SequenceEnd => return Ok(items.into()),
                event => items.push(self.node(event, depth + 1)?),
            }
        }
    }

    /// Parses a mapping. Merged entries come first, and the mapping's own entries override them.
    fn mapping(&mut self, depth: usize) -> Result<Value, String> {
        let mut merged = Map::new();
        let mut own = Map::new();
        loop {
            let event = self.next()?;
            if matches!(event, Event::MappingEnd) {
                merged.extend(own);
                return Ok(merged.into());
            }
            if matches!(event, Event::MappingStart(..) | Event::SequenceStart(..)) {
                return Err(self.error_at_position(
                    "a list or mapping cannot be used as a key. If this is a string that contains braces, enclose it \
                     in quotation marks",
                ));
            }
            let is_merge = matches!(&event, Event::Scalar(text, ScalarStyle::Plain, ..) if text == MERGE_KEY);
            let Value::String(key) = self.node(event, depth + 1)? else {
                return Err(self.error_at_position("a key must be a string. Enclose it in quotation marks"));
            };
            if own.contains_key(&key) {
                let hint = if key == MERGE_KEY { ". To merge several mappings, use a list" } else { "" };
                return Err(self.error_at_position(&format!("duplicate key {}{hint}", quote(&key))));
            }
            let event = self.next()?;
            let value = self.node(event, depth + 1)?;
            if is_merge && !self.is_check() {
                merged.extend(self.merge(value)?);
            } else {
                own.insert(key, value);
            }
        }
    }

    /// Combines the mappings under a merge key. For duplicate keys, the first mapping wins.
    fn merge(&self, from: Value) -> Result<Map<String, Value>, String> {
        let list = if let Value::Array(list) = from { list } else { vec![from] };
        let mut merged = Map::new();
        for value in list.into_iter().rev() {
            let Value::Object(members) = value else {
                return Err(self.error_at_position("only mappings can be merged"));
            };
            merged.extend(members);
        }
        Ok(merged)
    }
}

/// Converts a scalar to JSON. Only plain (unquoted) scalars can become anything other than a string.
fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, String> {
    match tag {
        Some(tag) if tag.is_yaml_core_schema() && tag.suffix == "str" => return Ok(text.into()),
        Some(tag) => return Err(format!("the tag {} is not supported", quote(&tag.suffix))),
        None if style != ScalarStyle::Plain => return Ok(text.into()),
        None => {}
    }
    Ok(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => true.into(),
        "false" | "False" | "FALSE" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => false.into(),
        _ => match number(text) {
            Some(number) => number.into(),
            None if is_ambiguous(text) => {
                return Err(format!(
                    "YAML parsers interpret {} in different ways. If it is a string, enclose it in quotation marks",
                    quote(text)
                ));
            }
            None => text.into(),
        },
    })
}

/// Parses a decimal number that all YAML versions interpret the same way.
fn number(text: &str) -> Option<Number> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (whole, fraction) = digits.split_once('.').map_or((digits, None), |(whole, rest)| (whole, Some(rest)));
    let are_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_plain = !whole.is_empty() && are_digits(whole) && (whole == "0" || !whole.starts_with('0'));
    if !is_plain {
        return None;
    }
    let text = text.strip_prefix('+').unwrap_or(text);
    match fraction {
        None => text.parse::<i64>().map(Number::from).or_else(|_| text.parse::<u64>().map(Number::from)).ok(),
        Some(fraction) if are_digits(fraction) => Number::from_f64(text.parse().ok()?),
        Some(_) => None,
    }
}

/// Returns whether YAML parsers disagree on a plain scalar, with some reading it as a number or date and others as a
/// different number or a string.
fn is_ambiguous(text: &str) -> bool {
    static FORMS: LazyLock<Option<Regex>> = LazyLock::new(|| {
        let numbers = [
            "0[0-9_]+",
            "0[xX][0-9a-fA-F_]+",
            "0[oO][0-7_]+",
            "0[bB][01_]+",
            "[0-9][0-9_]*(:[0-5]?[0-9])+([.][0-9_]*)?",
            "[0-9][0-9_]*([.][0-9_]*)?([eE][-+]?[0-9]+)?",
            "[.][0-9][0-9_]*([eE][-+]?[0-9]+)?",
            "[.](inf|Inf|INF|nan|NaN|NAN)",
        ];
        let date = "[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}([Tt \t].*)?";
        Regex::new(&format!("^([-+]?({})|{date}|=)$", numbers.join("|"))).ok()
    });
    FORMS.as_ref().is_none_or(|forms| forms.is_match(text))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn read_matches_azure_tools() {
        let text = "# terms\na: &x {b: 1, c: 0.5}\nd:\n  <<: *x\n  b: two\ne: [NO, on, ~, '017', 1.2.3, a:b, -4, 4.50]\nf: *x\n";
        let expected = json!({
            "a": {"b": 1, "c": 0.5},
            "d": {"b": "two", "c": 0.5},
            "e": [false, true, null, "017", "1.2.3", "a:b", -4, 4.5],
            "f": {"b": 1, "c": 0.5},
        });
        assert_eq!(read(text), Ok(expected));
        assert_eq!(read(r#"{"a": [1, "x"]}"#), Ok(json!({"a": [1, "x"]})), "JSON is YAML");
        assert_eq!(
            read("a: 11111111-1111-4111-8111-111111111111\nb: 10.0.0.1\nc: 3d"),
            Ok(json!({
                "a": "11111111-1111-4111-8111-111111111111", "b": "10.0.0.1", "c": "3d",
            }))
        );
    }

    #[test]
    fn string_mode_preserves_scalars_as_written() {
        let text = "NO: [no, 1.20, 2027-06-30, ~, 'a']\nb: {c: 017, d: }\n";
        let expected = json!({"NO": ["no", "1.20", "2027-06-30", "~", "a"], "b": {"c": "017", "d": ""}});
        assert_eq!(read_as_strings(text), Ok(expected));
        assert!(read_as_strings("a: 1\na: 2\n").unwrap_err().contains("line 2, column 1: duplicate key"));
        assert!(read_as_strings("a: !!int 1\n").unwrap_err().contains("tag"));
    }

    #[test]
    fn ambiguous_scalars_are_rejected() {
        for text in ["017", "22:30", "1_000", "0x1F", "0o17", "0b11", "1e3", ".5", "2027-06-30", ".inf"] {
            let why = read(&format!("a: {text}")).unwrap_err();
            assert!(why.starts_with("line 1, column 4") && why.contains("quotation marks"), "{text}: {why}");
        }
    }

    #[test]
    fn misleading_documents_are_rejected() {
        let nested = "[".repeat(200);
        for (text, says) in [
            ("a: 1\na: 2", "duplicate key"),
            ("NO: x", "a key must be a string"),
            ("a: 1\n---\nb: 2", "a second YAML document"),
            ("a: &x [*x]", "contains it"),
            ("a: !!binary x", "tag"),
            ("<<: 3", "only mappings"),
            ("", "empty"),
            (&nested, "levels"),
        ] {
            let why = read(text).unwrap_err();
            assert!(why.contains(says), "{text:.20}: {why}");
        }
    }

    #[test]
    fn alias_expansion_is_limited_by_size() {
        let mut text = format!("a0: &a0 \"{}\"\n", "x".repeat(50));
        for level in 1..9 {
            let aliases = vec![format!("*a{}", level - 1); 9].join(", ");
            text += &format!("a{level}: &a{level} [{aliases}]\n");
        }
        for why in [read(&text).unwrap_err(), check(&text).unwrap_err()] {
            assert!(why.contains("after expanding aliases"), "{why}");
        }
    }

    #[test]
    fn nested_anchor_copies_are_limited() {
        let nested = |levels: usize| {
            let anchors: String = (0..levels).map(|level| format!("&n{level} [")).collect();
            format!("x: {anchors}{}{}\n", "x,".repeat(10_000), "]".repeat(levels))
        };
        assert!(read(&nested(3)).is_ok());
        for why in [read(&nested(120)).unwrap_err(), read_as_strings(&nested(120)).unwrap_err()] {
            assert!(why.contains("anchored nodes have more than 250000 values"), "{why}");
        }
    }

    #[test]
    fn alias_expansion_is_limited_by_value_count() {
        let text = format!("a: &a [{}]\nb: [{}]\n", "{k: },".repeat(500), "*a,".repeat(500));
        let why = read(&text).unwrap_err();
        assert!(why.contains("the document has more than 250000 values"), "{why}");
    }

    #[test]
    fn aliases_count_towards_the_nesting_limit() {
        // The outer mapping adds a level, so the last entry's depth is `entries + 1`.
        let chain = |entries: usize| {
            let links: String = (1..entries).map(|n| format!("a{n}: &a{n} [*a{}]\n", n - 1)).collect();
            format!("a0: &a0 []\n{links}")
        };
        assert!(read(&chain(MAX_NESTING - 1)).is_ok());
        let text = chain(MAX_NESTING);
        for why in [read(&text).unwrap_err(), read_as_strings(&text).unwrap_err(), check(&text).unwrap_err()] {
            assert!(why.contains("deeper than 128 levels"), "{why}");
        }
    }

    #[test]
    fn check_accepts_structured_documents() {
        for text in [
            "# price list\nitems:\n  - name: a   # first\n    price: 1.50\n  - {name: b, price: 2}\n",
            "--- # contract\na: &x {b: 1}\nc:\n  <<: *x\n  d: 2\n...\n",
            "text: |\n  a: 1\n  a: 2\n",
            "- 1\n- 2\n",
            "a:\nb:\n",
            "a: {a: 1}\nb: {a: 1}\n",
        ] {
            assert_eq!(check(text), Ok(true), "{text}");
        }
    }

    #[test]
    fn errors_include_line_and_column() {
        let nested = "[".repeat(200);
        for (text, says) in [
            ("a: 1\nb:\n  c: 1\n  c: 2\n", "line 4, column 3: duplicate key \"c\""),
            ("\"1\": a\n1: b\n", "line 2, column 1: duplicate key \"1\""),
            ("a: &k x\n*k : 1\nx: 2\n", "line 3, column 1: duplicate key \"x\""),
            ("a: 1\n---\nb: 2\n", "line 2, column 1: a second YAML document starts here"),
            ("image: {{ image }}\n", "line 1, column 9: a list or mapping cannot be used as a key"),
            ("a: [1, 2\nb: 3\n", "line 2"),
            ("a:\n\t- 1\n", "line 2"),
            ("a: *nobody\n", "line 1, column 4"),
            ("a: &x [*x]\n", "line 1, column 8: the alias refers to a node that contains it"),
            (&nested, "deeper than 128 levels"),
            ("# only a comment\n", "the document has no content"),
            ("", "the document has no content"),
        ] {
            let why = check(text).unwrap_err();
            assert!(why.contains(says), "{text:.40}: {why}");
        }
    }

    #[test]
    fn check_does_not_report_prose_as_structured() {
        assert_eq!(check("a: 1 # comment\n"), Ok(true));
        for text in ["The parties agree.\n", "§ 1 Terms: none\n§ 2\n", "Note: a\nb: c: d\n", ""] {
            assert_ne!(check(text), Ok(true), "{text}");
        }
    }
}
