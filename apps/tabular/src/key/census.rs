//! Reads the person column during a conversion, and looks for signs that its values do not identify one person each.

use std::{borrow::Cow, collections::HashMap, hash::BuildHasher as _};

use foldhash::quality::RandomState;

use super::{
    PersonKind,
    notes::KeyNote,
    reader::{Identifier, KeyReader},
    shape::{KeyShape, ShapeCensus, without_prefix},
};
use crate::{Reason, Table, tally::BATCH_ROWS, values::is_digits};

/// Number of distinct keys, from the start of a file, whose rows and spellings are tracked. A very frequent key is
/// almost certainly among them.
const MAX_TRACKED_KEYS: usize = 200_000;
/// A key is suspiciously frequent if it has more than this many times the rows of the median person, and at least
/// [`MIN_FREQUENT_ROWS_PER_MILLE`] of all rows.
const FREQUENT_FACTOR: u64 = 10;
const MIN_FREQUENT_ROWS_PER_MILLE: u64 = 5;
/// The number of significant digits that spreadsheets keep.
const SPREADSHEET_DIGITS: usize = 15;
/// Number of long IDs that must all end in zeros before they are considered rounded. By chance, one ID in ten does.
const MIN_ROUNDED_IDS: u64 = 6;

pub(crate) struct KeyCensus {
    pub(crate) reader: KeyReader,
    hasher: RandomState,
    /// The tracked keys, by the hash of their comparable form.
    keys: HashMap<u64, TrackedKey, RandomState>,
    pending: Vec<PendingRow>,
    prefix: Option<String>,
    ids: ShapeCensus,
    rows: u64,
    /// The rows whose key has only digits, and those of them that start with a zero.
    numbers: u64,
    padded: u64,
    placeholders: u64,
    /// The number of summary rows, and the line of the first.
    totals: Option<(u64, u64)>,
    /// The number of keys with several spellings, and the line on which the first second spelling occurs.
    collisions: Option<(u64, u64)>,
    /// Number of distinct numeric IDs that are too long for a spreadsheet, and how many of those have only zeros in
    /// the excess digits.
    long_ids: u64,
    rounded_ids: u64,
}

/// A row whose key has yet to be looked up.
struct PendingRow {
    hash: u64,
    spelling: u64,
    line: u64,
    /// `None` unless the key is a number that is too long for a spreadsheet.
    is_rounded: Option<bool>,
}

struct TrackedKey {
    /// The hash of the first spelling, or `None` once a second spelling has occurred.
    spelling: Option<u64>,
    rows: u64,
    first_line: u64,
}

impl KeyCensus {
    pub(crate) fn new(table: &Table) -> Self {
        Self {
            reader: KeyReader(table.key_in_files()),
            hasher: RandomState::default(),
            keys: HashMap::default(),
            prefix: table.id_prefix().map(str::to_owned),
            pending: Vec::new(),
            ids: ShapeCensus::default(),
            rows: 0,
            numbers: 0,
            padded: 0,
            placeholders: 0,
            totals: None,
            collisions: None,
            long_ids: 0,
            rounded_ids: 0,
        }
    }

    /// Reads the trimmed value on `line`, and returns the key to write, or `None` if the row is about no person.
    pub(crate) fn read<'a>(&mut self, text: &'a str, line: u64) -> Result<Option<Cow<'a, str>>, Reason> {
        match self.reader.read(self.prefix.as_ref().map_or(text, |prefix| without_prefix(text, prefix)))? {
            Identifier::Key(key) => {
                self.track(text, &key, line);
                return Ok(Some(key));
            }
            Identifier::Missing => {}
            Identifier::Placeholder => self.placeholders += 1,
            Identifier::Total => self.totals.get_or_insert((0, line)).0 += 1,
        }
        Ok(None)
    }

    fn track(&mut self, text: &str, key: &str, line: u64) {
        self.rows += 1;
        let kind = self.reader.0.kind;
        let is_number = kind == PersonKind::Id && is_digits(key);
        self.numbers += u64::from(is_number);
        self.padded += u64::from(is_number && key.len() > 1 && key.starts_with('0'));
        let comparable = self.reader.comparable(key);
        if kind == PersonKind::Id {
            self.ids.add(&comparable);
        }
        let hash = self.hasher.hash_one(comparable);
        // The notations of a hash cannot merge different people.
        let spelling = if kind.is_hashed() { hash } else { self.hasher.hash_one(text) };
        let excess =
            key.trim_start_matches('0').get(SPREADSHEET_DIGITS..).filter(|excess| is_number && !excess.is_empty());
        let is_rounded = excess.map(|excess| excess.bytes().all(|byte| byte == b'0'));
        self.pending.push(PendingRow { hash, spelling, line, is_rounded });
        if self.pending.len() == BATCH_ROWS {
            self.flush();
        }
    }

    fn flush(&mut self) {
        for PendingRow { hash, spelling, line, is_rounded } in self.pending.drain(..) {
            if let Some(tracked) = self.keys.get_mut(&hash) {
                tracked.rows += 1;
                if tracked.spelling.take_if(|first| *first != spelling).is_some() {
                    self.collisions.get_or_insert((0, line)).0 += 1;
                }
            } else if self.keys.len() < MAX_TRACKED_KEYS {
                self.keys.insert(hash, TrackedKey { spelling: Some(spelling), rows: 1, first_line: line });
                self.long_ids += u64::from(is_rounded.is_some());
                self.rounded_ids += u64::from(is_rounded == Some(true));
            }
        }
    }

    /// Returns the number of rows whose ID is a number with leading zeros. Among codes such as `0a41`, those are chance.
    pub(crate) fn padded_rows(&self) -> u64 {
        if self.numbers * 2 > self.rows { self.padded } else { 0 }
    }

    pub(crate) fn shape(&self) -> Option<KeyShape> {
        self.ids.shape(|id| id)
    }

    pub(crate) fn notes(&mut self) -> Vec<KeyNote> {
        self.flush();
        let rows = self.placeholders;
        let is_rounded = self.long_ids >= MIN_ROUNDED_IDS && self.rounded_ids == self.long_ids;
        let notes = [
            (rows > 0).then_some(KeyNote::Placeholders { rows }),
            self.totals.map(|(rows, line)| KeyNote::Totals { rows, line }),
            self.collisions.map(|(people, line)| KeyNote::Collisions {
                people,
                line,
                kind: self.reader.0.kind,
                is_exact: self.keys.len() < MAX_TRACKED_KEYS,
            }),
            self.frequent_keys(),
            is_rounded.then_some(KeyNote::RoundedIds),
        ];
        notes.into_iter().flatten().collect()
    }

    fn frequent_keys(&self) -> Option<KeyNote> {
        let mut counts: Vec<u64> = self.keys.values().map(|key| key.rows).collect();
        let middle = counts.len().checked_sub(1)? / 2;
        let usual = *counts.select_nth_unstable(middle).1;
        let is_frequent = |key: &&TrackedKey| {
            key.rows > usual * FREQUENT_FACTOR && key.rows * 1000 >= self.rows * MIN_FREQUENT_ROWS_PER_MILLE
        };
        let frequent = self.keys.values().filter(is_frequent);
        let most = frequent.clone().max_by_key(|key| (key.rows, key.first_line))?;
        Some(KeyNote::FrequentKeys { keys: frequent.count() as u64, rows: most.rows, line: most.first_line, usual })
    }
}
