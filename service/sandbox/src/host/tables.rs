//! A script's view of the tables: a cache of the service's records, overlaid with the script's own writes.

use std::collections::BTreeMap;

use crate::{
    CertificateRequest, Context, limits,
    table_access::{access, context_name, reserved_prefix},
    wire::{Blob, HostRequest, ToHost},
};

use super::channel::Pipe;

/// A table's entries as key-value pairs.
type Entries<'a> = Vec<(&'a [u8], &'a [u8])>;
/// A write as `(table, key, value)`. A value of `None` removes the key.
pub(super) type Write = (String, Blob, Option<Blob>);

/// An error from a table operation, which is thrown as a JavaScript exception.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// Thrown as a `TypeError`. The operation is not allowed in this context.
    Type(String),
    /// Thrown as a plain `Error`.
    Other(String),
}

/// The table cache, pending writes and quota counters for a single call.
pub(super) struct Tables {
    context: Context,
    pipe: Option<Pipe>,
    tables: BTreeMap<String, Table>,
    /// Table requests that the script is likely to make, with the responses that the service prefetched and sent along
    /// with the call.
    known: Vec<(HostRequest, ToHost)>,
    reads: usize,
    read_bytes: usize,
    certificates: usize,
    written_bytes: usize,
}

#[derive(Default)]
struct Table {
    cached: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// Whether `cached` holds the whole table.
    complete: bool,
    writes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl Tables {
    pub(super) fn new(context: Context, pipe: Option<Pipe>) -> Self {
        Self {
            context,
            pipe,
            tables: BTreeMap::new(),
            known: Vec::new(),
            reads: 0,
            read_bytes: 0,
            certificates: 0,
            written_bytes: 0,
        }
    }

    /// Stores the prefetched responses that arrived with the call. They count towards the read limits only when the
    /// script requests them, so prefetching does not affect the limits.
    pub(super) fn set_prefetched(&mut self, known: Vec<(HostRequest, ToHost)>) {
        self.known = known;
    }

    /// Returns the total size of the keys and values that the call has read, in bytes.
    pub(super) fn cached_bytes(&self) -> usize {
        let entries = self.tables.values().flat_map(|table| &table.cached);
        entries.map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len)).sum()
    }

    /// Rejects table names with a reserved prefix, except for internal and governance tables.
    pub(super) fn check_name(table: &str) -> Result<(), Refusal> {
        reserved_prefix(table).map_or(Ok(()), |prefix| {
            Err(Refusal::Other(format!("Map name '{table}' includes disallowed reserved prefix '{prefix}'")))
        })
    }

    pub(super) fn get(&mut self, method: &str, table: &str, key: &[u8]) -> Result<Option<Vec<u8>>, Refusal> {
        self.check(method, table, true)?;
        if let Some(view) = self.tables.get(table) {
            if let Some(own) = view.writes.get(key).or_else(|| view.cached.get(key)) {
                return Ok(own.clone());
            }
            if view.complete {
                return Ok(None);
            }
        }
        let value = self.fetch(table, key)?;
        self.tables.entry(table.to_owned()).or_default().cached.insert(key.to_vec(), value.clone());
        Ok(value)
    }

    /// Returns all entries ordered by key, including the script's own writes.
    pub(super) fn entries(&mut self, method: &str, table: &str) -> Result<Entries<'_>, Refusal> {
        self.check(method, table, true)?;
        self.fetch_all(table)?;
        let Some(view) = self.tables.get(table) else {
            return Ok(Vec::new());
        };
        let mut merged: BTreeMap<&Vec<u8>, &Option<Vec<u8>>> = view.cached.iter().collect();
        merged.extend(&view.writes);
        Ok(merged.into_iter().filter_map(|(key, value)| Some((key.as_slice(), value.as_deref()?))).collect())
    }

    pub(super) fn written(&mut self, table: &str, key: &[u8]) -> Result<Option<u64>, Refusal> {
        self.check("getVersionOfPreviousWrite", table, true)?;
        match self.ask(HostRequest::Written { table: table.to_owned(), key: Blob(key.to_vec()) })? {
            ToHost::Written(seqno) => Ok(seqno),
            _ => Err(no_response_error()),
        }
    }

    pub(super) fn set(&mut self, table: &str, key: Vec<u8>, value: Vec<u8>) -> Result<(), Refusal> {
        self.check("set", table, false)?;
        self.write(table, key, Some(value))
    }

    pub(super) fn delete(&mut self, table: &str, key: Vec<u8>) -> Result<(), Refusal> {
        self.check("delete", table, false)?;
        self.write(table, key, None)
    }

    pub(super) fn clear(&mut self, table: &str) -> Result<(), Refusal> {
        self.check("clear", table, false)?;
        let keys = self.entries("clear", table)?.into_iter().map(|(key, _)| key.to_vec());
        for key in keys.collect::<Vec<_>>() {
            self.write(table, key, None)?;
        }
        Ok(())
    }

    /// Requests a certificate from the service.
    pub(super) fn certificate(&mut self, wanted: CertificateRequest) -> Result<String, Refusal> {
        if self.context != Context::Apply {
            return Err(Refusal::Type("certificates are made in apply only".to_owned()));
        }
        self.certificates += 1;
        if self.certificates > limits::MAX_CERTIFICATES {
            let most = limits::MAX_CERTIFICATES;
            return Err(Refusal::Other(format!("a script may ask for at most {most} certificates")));
        }
        if wanted.size() > limits::MAX_CERTIFICATE_REQUEST_BYTES {
            let most = limits::MAX_CERTIFICATE_REQUEST_BYTES;
            return Err(Refusal::Other(format!("a certificate may be asked for with at most {most} bytes")));
        }
        match self.ask(HostRequest::Certificate(wanted))? {
            ToHost::Certificate(made) => made.map_err(Refusal::Other),
            _ => Err(no_response_error()),
        }
    }

    /// Returns all writes, ordered by table and key.
    pub(super) fn into_writes(self) -> Vec<Write> {
        let each = |(table, view): (String, Table)| {
            view.writes.into_iter().map(move |(key, value)| (table.clone(), Blob(key), value.map(Blob)))
        };
        self.tables.into_iter().flat_map(each).collect()
    }

    fn check(&self, method: &str, table: &str, read: bool) -> Result<(), Refusal> {
        Self::check_name(table)?;
        let access = access(self.context, table);
        if if read { access.can_read() } else { access.can_write() } {
            return Ok(());
        }
        Err(Refusal::Type(format!(
            "Cannot call \"{method}\" on table named {table}. This table is {} in current ({}) execution context. See \
             https://microsoft.github.io/CCF/main/audit/read_write_restrictions.html for more detail.",
            access.name(),
            context_name(self.context),
        )))
    }

    fn write(&mut self, table: &str, key: Vec<u8>, value: Option<Vec<u8>>) -> Result<(), Refusal> {
        self.written_bytes += key.len() + value.as_ref().map_or(0, Vec::len);
        if self.written_bytes > limits::MAX_WRITE_BYTES {
            return Err(Refusal::Other(format!("a script may write at most {} bytes", limits::MAX_WRITE_BYTES)));
        }
        self.tables.entry(table.to_owned()).or_default().writes.insert(key, value);
        Ok(())
    }

    fn fetch(&mut self, table: &str, key: &[u8]) -> Result<Option<Vec<u8>>, Refusal> {
        let answer = self.ask(HostRequest::Get { table: table.to_owned(), key: Blob(key.to_vec()) })?;
        self.charge_read(answer.table_bytes())?;
        match answer {
            ToHost::Value(value) => Ok(value.map(|value| value.0)),
            _ => Err(no_response_error()),
        }
    }

    /// Fetches the whole table unless it is cached.
    fn fetch_all(&mut self, table: &str) -> Result<(), Refusal> {
        if self.tables.get(table).is_some_and(|view| view.complete) {
            return Ok(());
        }
        let mut cached = BTreeMap::new();
        let mut bytes = 0;
        let mut page = self.ask(HostRequest::Entries { table: table.to_owned() })?;
        loop {
            bytes += page.table_bytes();
            let ToHost::Entries { items, more } = page else {
                return Err(no_response_error());
            };
            cached.extend(items.into_iter().map(|(key, value)| (key.0, Some(value.0))));
            if !more {
                break;
            }
            page = self.pipe()?.next_page().map_err(|_| no_response_error())?;
        }
        self.charge_read(bytes)?;
        let view = self.tables.entry(table.to_owned()).or_default();
        view.cached = cached;
        view.complete = true;
        Ok(())
    }

    fn ask(&mut self, question: HostRequest) -> Result<ToHost, Refusal> {
        self.reads += 1;
        if self.reads > limits::MAX_READS {
            return Err(Refusal::Other(format!("a script may read tables at most {} times", limits::MAX_READS)));
        }
        if let Some(at) = self.known.iter().position(|(known, _)| *known == question) {
            return Ok(self.known.swap_remove(at).1);
        }
        let answer = self.pipe()?.ask(question).map_err(|_| no_response_error())?;
        if matches!(answer, ToHost::TooMuch) {
            self.charge_read(usize::MAX)?;
        }
        Ok(answer)
    }

    /// Adds `bytes` to the total read by this call. Once the limit is exceeded, all later reads also fail.
    fn charge_read(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.read_bytes = self.read_bytes.saturating_add(bytes);
        if self.read_bytes <= limits::MAX_READ_BYTES {
            return Ok(());
        }
        Err(Refusal::Other(format!("a script may read at most {} bytes of tables", limits::MAX_READ_BYTES)))
    }

    fn pipe(&self) -> Result<&Pipe, Refusal> {
        self.pipe.as_ref().ok_or_else(no_response_error)
    }
}

fn no_response_error() -> Refusal {
    Refusal::Other("the service did not answer".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefetched_responses_count_only_when_read() {
        let mut tables = Tables::new(Context::ReadOnly, None);
        let table = "public:ccf.gov.x";
        let answer = |key: &[u8]| {
            let question = HostRequest::Get { table: table.to_owned(), key: Blob(key.to_vec()) };
            (question, ToHost::Value(Some(Blob(vec![0; limits::MAX_READ_BYTES / 2 + 1]))))
        };
        tables.set_prefetched([b"a", b"b", b"c"].map(|key| answer(key)).into());
        assert!(tables.get("get", table, b"b").unwrap().is_some());
        assert!(tables.get("get", table, b"b").unwrap().is_some());
        let refused = Refusal::Other("a script may read at most 33554432 bytes of tables".to_owned());
        assert_eq!(tables.get("get", table, b"a"), Err(refused));
        assert_eq!(tables.reads, 2);
    }
}
