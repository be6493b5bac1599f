//! Typed access to tables of JSON records.

use std::{any::Any, fmt::Display, marker::PhantomData};

use kv::{State, Tx, TxId, UNIT_KEY};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{ApiError, sorted_text, to_js_text};

/// A table whose values are JSON records of type `T`.
///
/// The name is an `N`, which is a `String` for a per-contract table. A record that cannot be parsed is reported as an
/// `E`.
///
/// The constructor determines how records are serialised. Audits replay transactions and compare the bytes, so a table
/// must keep its constructor, and `T` must keep its field order. Use [`Value`] for `T` if a record is modified and
/// written back, because a struct drops the fields that it does not know.
#[derive(Debug)]
pub struct Table<T = Value, N = &'static str, E = ApiError> {
    /// The name of the underlying map.
    pub name: N,
    format: fn(&Value) -> String,
    types: PhantomData<fn() -> (T, E)>,
}

/// A table contains a record that the service could not have written.
#[derive(Debug)]
pub struct InvalidRecord<N = &'static str> {
    pub table: N,
    /// Description of what is wrong with the record.
    pub why: String,
}

impl<N: Display> From<InvalidRecord<N>> for ApiError {
    fn from(InvalidRecord { table, why }: InvalidRecord<N>) -> Self {
        Self::internal(format!("invalid record in {table}: {why}"))
    }
}

impl<T, N, E> Table<T, N, E> {
    /// Declares a table that is written with [`to_js_text`], or that is only read.
    pub const fn new(name: N) -> Self {
        Self { name, format: to_js_text, types: PhantomData }
    }

    /// Declares a table that is written with [`sorted_text`].
    pub const fn sorted(name: N) -> Self {
        Self { name, format: sorted_text, types: PhantomData }
    }

    /// Declares a table that is written as `serde_json` prints a value: compactly, and without reordering any fields.
    pub const fn plain(name: N) -> Self {
        Self { name, format: Value::to_string, types: PhantomData }
    }
}

impl<T, N: AsRef<str>, E> Table<T, N, E> {
    /// Returns whether a record exists, without parsing it.
    pub fn has(&self, tx: &mut Tx, key: &(impl AsRef<[u8]> + ?Sized)) -> bool {
        tx.has(self.name.as_ref(), key)
    }

    /// Returns the committed transaction that last wrote a record. See [`Tx::written`].
    pub fn written(&self, tx: &mut Tx, key: &(impl AsRef<[u8]> + ?Sized)) -> Option<TxId> {
        tx.written(self.name.as_ref(), key)
    }

    /// Removes a record. The removal is recorded even if the record does not exist.
    pub fn remove(&self, tx: &mut Tx, key: &(impl AsRef<[u8]> + ?Sized)) {
        tx.remove(self.name.as_ref(), key.as_ref().to_vec());
    }
}

impl<T: Serialize + Any, N: AsRef<str>, E> Table<T, N, E> {
    /// Returns the text that [`Self::put`] stores for a record.
    pub fn serialise(&self, record: &T) -> String {
        // A `Value` can be large or contain a private key, so it is not copied.
        match (record as &dyn Any).downcast_ref() {
            Some(value) => (self.format)(value),
            None => (self.format)(&json!(record)),
        }
    }

    /// Writes a record, without reading the previous record.
    pub fn put(&self, tx: &mut Tx, key: &(impl AsRef<[u8]> + ?Sized), record: &T) {
        tx.put(self.name.as_ref(), key.as_ref().to_vec(), self.serialise(record));
    }

    /// Writes the record of a single-record table.
    pub fn put_single(&self, tx: &mut Tx, record: &T) {
        self.put(tx, &UNIT_KEY, record);
    }
}

impl<T: DeserializeOwned, N: AsRef<str> + Clone, E: From<InvalidRecord<N>>> Table<T, N, E> {
    /// Builds the error for an invalid record in this table.
    pub fn invalid(&self, why: impl Display) -> E {
        InvalidRecord { table: self.name.clone(), why: why.to_string() }.into()
    }

    /// Parses a stored value. The error can quote the value, so a table of secrets must use [`Value`] for `T`.
    pub fn parse(&self, bytes: &[u8]) -> Result<T, E> {
        serde_json::from_slice(bytes).map_err(|why| self.invalid(why))
    }

    /// Reads a record.
    pub fn get(&self, tx: &mut Tx, key: &(impl AsRef<[u8]> + ?Sized)) -> Result<Option<T>, E> {
        tx.get(self.name.as_ref(), key).map(|bytes| self.parse(&bytes)).transpose()
    }

    /// Reads a record, or returns the default if there is none. An invalid record is still an error.
    pub fn get_or_default(&self, tx: &mut Tx, key: &(impl AsRef<[u8]> + ?Sized)) -> Result<T, E>
    where
        T: Default,
    {
        Ok(self.get(tx, key)?.unwrap_or_default())
    }

    /// Reads a record from a state, outside any transaction.
    pub fn get_from(&self, state: &State, key: &(impl AsRef<[u8]> + ?Sized)) -> Result<Option<T>, E> {
        state.get(self.name.as_ref(), key.as_ref()).map(|stored| self.parse(&stored.value)).transpose()
    }

    /// Reads the record of a single-record table.
    pub fn single(&self, tx: &mut Tx) -> Result<Option<T>, E> {
        self.get(tx, &UNIT_KEY)
    }

    /// Reads the record of a single-record table, and fails if there is none.
    pub fn required(&self, tx: &mut Tx) -> Result<T, E> {
        self.single(tx)?.ok_or_else(|| self.invalid("it is empty"))
    }

    /// Reads the whole table in key order, and parses each record when the iterator reaches it. Keys are decoded with
    /// [`kv::lossy`]. The iterator does not borrow the transaction.
    pub fn iter<'a>(&'a self, tx: &mut Tx) -> impl Iterator<Item = (String, Result<T, E>)> + use<'a, T, N, E> {
        tx.entries(self.name.as_ref()).into_iter().map(|(key, value)| (kv::lossy(&key), self.parse(&value)))
    }

    /// Collects the keys and records of [`Self::iter`], and fails at the first invalid record.
    pub fn all<C: FromIterator<(String, T)>>(&self, tx: &mut Tx) -> Result<C, E> {
        self.iter(tx).map(|(key, record)| Ok((key, record?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use kv::WriteSet;
    use serde::Deserialize;

    use super::*;

    const NAME: &str = "public:t";
    const RECORDS: Table<Record> = Table::new(NAME);
    const VALUES: Table = Table::new(NAME);

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Record {
        whole: f64,
        large: u64,
        by_key: BTreeMap<String, String>,
    }

    fn record() -> Record {
        let by_key = [("10", "é"), ("9", "\n"), ("-", "")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        Record { whole: 1.0, large: (1 << 53) + 1, by_key: by_key.into() }
    }

    fn stored_text<T: Serialize + Any>(table: &Table<T>, record: &T) -> String {
        let mut tx = Tx::new(State::default());
        table.put(&mut tx, "k", record);
        tx.text(NAME, "k").unwrap()
    }

    fn state_with(entries: &[(&'static str, &'static str)]) -> State {
        let mut writes = WriteSet::default();
        entries.iter().for_each(|(key, value)| writes.put(NAME, *key, *value));
        let mut state = State::default();
        state.apply(TxId::new(2, 1), &writes);
        state
    }

    #[test]
    fn constructor_determines_stored_bytes() {
        let script = r#"{"whole":1,"large":9007199254740992,"by_key":{"9":"\n","10":"é","-":""}}"#;
        let sorted = r#"{"by_key":{"-":"","10":"é","9":"\n"},"large":9007199254740993,"whole":1.0}"#;
        let plain = r#"{"whole":1.0,"large":9007199254740993,"by_key":{"-":"","10":"é","9":"\n"}}"#;
        assert_eq!(stored_text(&Table::new(NAME), &record()), script);
        assert_eq!(stored_text(&Table::sorted(NAME), &record()), sorted);
        assert_eq!(stored_text(&Table::plain(NAME), &record()), plain);
        assert_eq!(stored_text(&Table::new(NAME), &json!(record())), script);
        assert_eq!(stored_text(&Table::sorted(NAME), &json!(record())), sorted);
        assert_eq!(stored_text(&Table::plain(NAME), &json!(record())), plain);
    }

    #[test]
    fn scalars_are_stored_as_json() {
        assert_eq!(stored_text(&Table::plain(NAME), &"a\"b".to_owned()), r#""a\"b""#);
        assert_eq!(stored_text(&Table::plain(NAME), &u64::MAX), u64::MAX.to_string());
        assert_eq!(stored_text(&Table::sorted(NAME), &true), "true");
    }

    #[test]
    fn modified_value_keeps_unknown_fields_in_order() {
        let mut tx = Tx::new(state_with(&[("k", r#"{"z":null,"state":"Open","a":[0.5]}"#)]));
        let mut record = VALUES.get(&mut tx, "k").unwrap().unwrap();
        record["state"] = "Accepted".into();
        assert_eq!(stored_text(&VALUES, &record), r#"{"z":null,"state":"Accepted","a":[0.5]}"#);
    }

    #[test]
    fn single_record_is_stored_under_unit_key() {
        let mut tx = Tx::new(State::default());
        assert_eq!(VALUES.required(&mut tx).unwrap_err().message, "invalid record in public:t: it is empty");
        VALUES.put_single(&mut tx, &json!(1));
        assert_eq!(tx.text(NAME, &[0_u8; 8]).unwrap(), "1");
        assert_eq!(VALUES.required(&mut tx), Ok(json!(1)));
    }

    #[test]
    fn invalid_record_is_an_error_and_missing_record_is_not() {
        let state = state_with(&[("k", "{}")]);
        let mut tx = Tx::new(state.clone());
        let error = ApiError::internal("invalid record in public:t: missing field `whole` at line 1 column 2");
        assert_eq!(RECORDS.get(&mut tx, "k"), Err(error.clone()));
        assert_eq!(RECORDS.get_or_default(&mut tx, "k"), Err(error.clone()));
        assert_eq!(RECORDS.get_from(&state, "k"), Err(error));
        assert!(RECORDS.has(&mut tx, "k"));
        assert_eq!(RECORDS.get(&mut tx, "other"), Ok(None));
        assert_eq!(RECORDS.get_or_default(&mut tx, "other"), Ok(Record::default()));
    }

    #[test]
    fn iteration_sees_own_writes_and_reports_each_invalid_record() {
        let numbers = Table::<u64, String>::new(NAME.to_owned());
        let mut tx = Tx::new(state_with(&[("b", "["), ("c", "3"), ("d", "4")]));
        numbers.put(&mut tx, "a", &1);
        numbers.remove(&mut tx, "d");
        let found: Vec<_> = numbers.iter(&mut tx).map(|(key, number)| (key, number.ok())).collect();
        assert_eq!(found, [("a".into(), Some(1)), ("b".into(), None), ("c".into(), Some(3))]);
        assert!(numbers.all::<Vec<_>>(&mut tx).is_err());
        numbers.remove(&mut tx, "b");
        assert_eq!(numbers.all(&mut tx), Ok(vec![("a".to_owned(), 1), ("c".to_owned(), 3)]));
    }

    #[test]
    fn transaction_conflicts_only_with_what_it_read() {
        let conflicts = |access: fn(&mut Tx)| {
            let mut tx = Tx::new(State::default());
            access(&mut tx);
            tx.into_parts().0.check(&state_with(&[("k", "1")])).is_err()
        };
        assert!(conflicts(|tx| drop(VALUES.get(tx, "k"))));
        assert!(conflicts(|tx| drop(VALUES.iter(tx))));
        assert!(!conflicts(|tx| drop(VALUES.get(tx, "other"))));
        assert!(!conflicts(|tx| VALUES.put(tx, "k", &Value::Null)));
        assert!(!conflicts(|tx| VALUES.remove(tx, "k")));
    }
}
