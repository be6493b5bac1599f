//! The service's side of the pipe protocol ([`wire`]) for a single call. All input from the script host is untrusted
//! and is validated.

use std::{
    io::{self, ErrorKind, Read, Write},
    time::Duration,
};

use crate::{
    Call, CertificateRequest, Context, ScriptOutcome, TableWrite, Tables, limits,
    table_access::access,
    wire::{self, Blob, CallOutput, CallToHost, Failure, FromHost, HostRequest, ToHost},
};

/// The reason why a script host did not return a result.
pub(super) enum ProtocolError {
    /// The script host closed its pipes.
    Closed,
    /// The script host sent a message that a correct implementation never sends.
    Violation(String),
}

/// Sends the script host the module that all of its subsequent calls use.
pub(super) fn send_module(to: &mut impl Write, text: &str) -> Result<(), ProtocolError> {
    Ok(wire::send(to, &ToHost::Module(text.to_owned()))?)
}

/// The table requests that the previous script call made, remembered for prefetching.
///
/// The next call on the same proposal will make the same requests, so the service sends the current responses along
/// with that call. A round trip over the pipes costs the service and the script host more than most responses do. If a
/// prefetched response goes unused, its only effect is an extra read in the transaction.
#[derive(Default)]
pub(super) struct PrefetchHints {
    /// The function, table access context and seed that the remembered requests belong to. The seed identifies the
    /// proposal.
    subject: Option<(String, Context, [u8; 32])>,
    questions: Vec<HostRequest>,
}

impl PrefetchHints {
    fn begin(&mut self, call: &Call) {
        let subject = Some((call.function.clone(), call.context, call.seed));
        if self.subject != subject {
            self.subject = subject;
            self.questions.clear();
        }
    }

    /// Remembers a table request for prefetching, unless the request and its response of `bytes` bytes are too large
    /// together. Scripts control the size of both.
    fn remember(&mut self, question: HostRequest, bytes: usize) {
        let length = match &question {
            HostRequest::Get { table, key } => table.len() + key.0.len(),
            HostRequest::Entries { table } => table.len(),
            HostRequest::Written { .. } | HostRequest::Certificate(_) => return,
        };
        if length + bytes <= limits::MAX_PREFETCH_BYTES && self.questions.len() < limits::MAX_PREFETCHED {
            self.questions.push(question);
        }
    }

    /// Returns the current responses to the remembered requests, omitting any that have grown too large.
    fn prefetch(&self, tables: &mut dyn Tables) -> Vec<(&HostRequest, ToHost)> {
        let mut answers = Vec::new();
        for question in &self.questions {
            let answer = match question {
                HostRequest::Get { table, key } => ToHost::Value(tables.get(table, &key.0).map(Blob)),
                HostRequest::Entries { table } => {
                    let entries = tables.entries(table).into_iter();
                    let items = entries.map(|(key, value)| (Blob(key), Blob(value))).collect();
                    ToHost::Entries { items, more: false }
                }
                HostRequest::Written { .. } | HostRequest::Certificate(_) => continue,
            };
            if answer.table_bytes() <= limits::MAX_PREFETCH_BYTES {
                answers.push((question, answer));
            }
        }
        answers
    }
}

/// Sends a call to a script host that already has the module, serves the host's requests and returns its validated
/// result.
pub(super) fn run_call(
    to: &mut impl Write,
    from: &mut impl Read,
    call: &Call,
    tables: &mut dyn Tables,
    time: Duration,
    last: &mut PrefetchHints,
) -> Result<Result<ScriptOutcome, Failure>, ProtocolError> {
    let time_ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    last.begin(call);
    wire::send(to, &CallToHost::Run { call, time_ms, known: &last.prefetch(tables) })?;
    let mut requests = HostRequestHandler::new(call.context);
    loop {
        match wire::receive(from)? {
            FromHost::Ask(question) => {
                let before = requests.bytes;
                requests.answer(to, &question, tables)?;
                last.remember(question, requests.bytes.saturating_sub(before));
            }
            FromHost::Done(finished) => return validate(finished, call.context).map(Ok),
            FromHost::Failed(failure) => return Ok(Err(failure)),
            FromHost::Hello { .. } => return Err(violation("repeated greeting")),
        }
    }
}

/// Serves a script host's requests during one call and enforces the per-call limits.
struct HostRequestHandler {
    context: Context,
    reads: usize,
    bytes: usize,
    certificates: usize,
}

impl HostRequestHandler {
    fn new(context: Context) -> Self {
        Self { context, reads: 0, bytes: 0, certificates: 0 }
    }

    fn answer(
        &mut self,
        to: &mut impl Write,
        question: &HostRequest,
        tables: &mut dyn Tables,
    ) -> Result<(), ProtocolError> {
        self.reads += 1;
        if self.reads > limits::MAX_READS {
            return Err(violation("too many requests"));
        }
        match question {
            HostRequest::Get { table, key } => {
                self.check_table(table)?;
                let value = tables.get(table, &key.0).map(Blob);
                let allowed = self.charge_read(value.as_ref().map_or(0, |value| value.0.len()));
                Ok(wire::send(to, &if allowed { ToHost::Value(value) } else { ToHost::TooMuch })?)
            }
            HostRequest::Written { table, key } => {
                self.check_table(table)?;
                Ok(wire::send(to, &ToHost::Written(tables.written(table, &key.0)))?)
            }
            HostRequest::Entries { table } => {
                self.check_table(table)?;
                self.send_entries(to, tables.entries(table))
            }
            HostRequest::Certificate(wanted) => {
                self.check_certificate(wanted)?;
                Ok(wire::send(to, &ToHost::Certificate(tables.certificate(wanted)))?)
            }
        }
    }

    fn check_table(&self, table: &str) -> Result<(), ProtocolError> {
        if access(self.context, table).can_read() {
            Ok(())
        } else {
            Err(violation(&format!("no read access to table {table}")))
        }
    }

    /// Checks that a certificate request comes from `apply` and is within the limits on number and size. The code that
    /// issues the certificate validates the request's content.
    fn check_certificate(&mut self, wanted: &CertificateRequest) -> Result<(), ProtocolError> {
        self.certificates += 1;
        if self.context != Context::Apply {
            return Err(violation("certificate request outside of apply"));
        }
        if self.certificates > limits::MAX_CERTIFICATES || wanted.size() > limits::MAX_CERTIFICATE_REQUEST_BYTES {
            return Err(violation("too many or too large certificate requests"));
        }
        Ok(())
    }

    /// Sends a table's entries in pages, to keep each frame below the size limit.
    fn send_entries(&mut self, to: &mut impl Write, entries: Vec<(Vec<u8>, Vec<u8>)>) -> Result<(), ProtocolError> {
        if !self.charge_read(entries.iter().map(|(key, value)| key.len() + value.len()).sum()) {
            return Ok(wire::send(to, &ToHost::TooMuch)?);
        }
        let mut page = Vec::new();
        let mut size = 0;
        for (key, value) in entries {
            size += key.len() + value.len();
            page.push((Blob(key), Blob(value)));
            if size >= limits::PAGE_BYTES {
                size = 0;
                wire::send(to, &ToHost::Entries { items: std::mem::take(&mut page), more: true })?;
            }
        }
        Ok(wire::send(to, &ToHost::Entries { items: page, more: false })?)
    }

    /// Adds `bytes` to the total read by this call, and returns whether the total is within the limit.
    fn charge_read(&mut self, bytes: usize) -> bool {
        self.bytes = self.bytes.saturating_add(bytes);
        self.bytes <= limits::MAX_READ_BYTES
    }
}

fn validate(finished: CallOutput, context: Context) -> Result<ScriptOutcome, ProtocolError> {
    let size: usize =
        finished.writes.iter().map(|(_, key, value)| key.0.len() + value.as_ref().map_or(0, |v| v.0.len())).sum();
    let asked: usize = finished.effects.iter().map(crate::Effect::size).sum();
    if size > limits::MAX_WRITE_BYTES || asked > limits::MAX_WRITE_BYTES || finished.effects.len() > limits::MAX_EFFECTS
    {
        return Err(violation("writes or effects over the limit"));
    }
    if let Some((table, ..)) = finished.writes.iter().find(|(table, ..)| !access(context, table).can_write()) {
        return Err(violation(&format!("no write access to table {table}")));
    }
    if context == Context::ReadOnly && !finished.effects.is_empty() {
        return Err(violation("effect outside of apply"));
    }
    let write =
        |(table, key, value): (String, Blob, Option<Blob>)| TableWrite { table, key: key.0, value: value.map(|v| v.0) };
    Ok(ScriptOutcome {
        value: finished.value,
        writes: finished.writes.into_iter().map(write).collect(),
        effects: finished.effects,
    })
}

fn violation(text: &str) -> ProtocolError {
    ProtocolError::Violation(text.to_owned())
}

impl From<io::Error> for ProtocolError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe | ErrorKind::ConnectionReset => Self::Closed,
            _ => Self::Violation(format!("invalid message: {error}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct PermissiveTables;

    impl Tables for PermissiveTables {
        fn get(&mut self, _: &str, _: &[u8]) -> Option<Vec<u8>> {
            Some(b"secret".to_vec())
        }
        fn entries(&mut self, _: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
            vec![(b"k".to_vec(), vec![0; limits::PAGE_BYTES]); 3]
        }
        fn written(&mut self, _: &str, _: &[u8]) -> Option<u64> {
            None
        }
        fn certificate(&mut self, _: &CertificateRequest) -> Result<String, String> {
            Ok("certificate".to_owned())
        }
    }

    fn call(context: Context) -> Call {
        Call {
            module_name: "m".to_owned(),
            module_text: "".into(),
            function: "f".to_owned(),
            arguments: Vec::new(),
            context,
            created_at_ms: 0,
            seed: [0; 32],
            limits: crate::RuntimeLimits::BASE,
        }
    }

    /// Returns the protocol violation, if any, that the pool detects in the given script host messages.
    fn violation_in(context: Context, messages: &[FromHost]) -> Option<String> {
        let mut from = Vec::new();
        let mut to = Vec::new();
        for message in messages {
            wire::send(&mut from, message).unwrap();
        }
        match run_call(
            &mut to,
            &mut from.as_slice(),
            &call(context),
            &mut PermissiveTables,
            Duration::ZERO,
            &mut PrefetchHints::default(),
        ) {
            Err(ProtocolError::Violation(violation)) => Some(violation),
            Err(ProtocolError::Closed) | Ok(_) => None,
        }
    }

    /// A constitution's source is around 100 kB, so the script host caches it instead of receiving it with every call.
    #[test]
    fn call_message_omits_module_source() {
        let mut to = Vec::new();
        let mut module = call(Context::ReadOnly);
        module.module_text = "x".repeat(1000).into();
        let _ = run_call(
            &mut to,
            &mut std::io::empty(),
            &module,
            &mut PermissiveTables,
            Duration::ZERO,
            &mut PrefetchHints::default(),
        );
        assert!((1..1000).contains(&to.len()), "{} bytes", to.len());
    }

    #[test]
    fn next_call_on_same_proposal_includes_prefetched_responses() {
        let mut last = PrefetchHints::default();
        let mut answered = |seed: u8, messages: &[FromHost]| {
            let mut from = Vec::new();
            for message in messages {
                wire::send(&mut from, message).unwrap();
            }
            let call = Call { seed: [seed; 32], ..call(Context::ReadOnly) };
            let mut to = Vec::new();
            let _ = run_call(&mut to, &mut from.as_slice(), &call, &mut PermissiveTables, Duration::ZERO, &mut last);
            match wire::receive(&mut to.as_slice()) {
                Ok(ToHost::Run { known, .. }) => known.len(),
                _ => panic!("no call"),
            }
        };
        let long = FromHost::Ask(HostRequest::Entries { table: "public:ccf.gov.x".to_owned() });
        assert_eq!(answered(1, &[get("public:ccf.gov.x"), long]), 0);
        assert_eq!(answered(1, &[get("public:ccf.gov.y")]), 1);
        assert_eq!(answered(1, &[]), 2);
        assert_eq!(answered(2, &[]), 0, "another proposal");
        let long_key = FromHost::Ask(HostRequest::Get {
            table: "public:ccf.gov.x".to_owned(),
            key: Blob(vec![0; limits::MAX_PREFETCH_BYTES]),
        });
        assert_eq!(answered(2, &[long_key]), 0);
        assert_eq!(answered(2, &[]), 0, "a long question is not repeated");
    }

    fn get(table: &str) -> FromHost {
        FromHost::Ask(HostRequest::Get { table: table.to_owned(), key: Blob(Vec::new()) })
    }

    fn done(table: &str, effects: Vec<crate::Effect>) -> FromHost {
        let writes = if table.is_empty() { Vec::new() } else { vec![(table.to_owned(), Blob(vec![1]), None)] };
        FromHost::Done(CallOutput { value: serde_json::Value::Null, writes, effects })
    }

    #[test]
    fn unauthorised_reads_and_writes_are_violations() {
        for (context, message, expected) in [
            (Context::ReadOnly, get("secrets"), Some("no read access to table secrets")),
            (Context::Apply, get("public:cgs.releases"), Some("no read access to table public:cgs.releases")),
            (Context::Apply, get("ccf.gov.x"), Some("no read access to table ccf.gov.x")),
            (Context::ReadOnly, get("public:ccf.gov.x"), None),
            (Context::ReadOnly, done("public:ccf.gov.x", vec![]), Some("no write access to table public:ccf.gov.x")),
            (
                Context::Apply,
                done("public:ccf.internal.x", vec![]),
                Some("no write access to table public:ccf.internal.x"),
            ),
            (Context::Apply, done("public:cgs.resumes", vec![]), Some("no write access to table public:cgs.resumes")),
            (Context::Apply, done("secrets", vec![]), Some("no write access to table secrets")),
            (Context::Apply, done("public:ccf.gov.x", vec![crate::Effect::Snapshot]), None),
            (Context::ReadOnly, done("", vec![crate::Effect::Snapshot]), Some("effect outside of apply")),
            (Context::ReadOnly, endorse(10), Some("certificate request outside of apply")),
            (Context::ReadOnly, renew(), Some("certificate request outside of apply")),
            (
                Context::Apply,
                endorse(limits::MAX_CERTIFICATE_REQUEST_BYTES + 1),
                Some("too many or too large certificate requests"),
            ),
            (Context::Apply, endorse(10), None),
            (Context::Apply, renew(), None),
            (Context::Apply, done("", vec![keys(10)]), None),
            (Context::ReadOnly, done("", vec![keys(10)]), Some("effect outside of apply")),
            (Context::Apply, done("", vec![keys(limits::MAX_WRITE_BYTES)]), Some("writes or effects over the limit")),
            (Context::ReadOnly, FromHost::Hello { protocol: 1 }, Some("repeated greeting")),
        ] {
            assert_eq!(violation_in(context, &[message]).as_deref(), expected);
        }
    }

    fn endorse(length: usize) -> FromHost {
        FromHost::Ask(HostRequest::Certificate(CertificateRequest::Endorsed {
            request: "x".repeat(length),
            valid_from: String::new(),
            days: 1,
        }))
    }

    fn renew() -> FromHost {
        FromHost::Ask(HostRequest::Certificate(CertificateRequest::Network { valid_from: String::new(), days: 1 }))
    }

    fn keys(length: usize) -> crate::Effect {
        let issuer = String::new();
        let jwks = serde_json::Value::String("x".repeat(length));
        crate::Effect::SetJwtPublicSigningKeys { issuer, jwks }
    }

    #[test]
    fn certificate_requests_are_limited() {
        let most = limits::MAX_CERTIFICATES;
        let asking = |many: usize| {
            let made: Vec<FromHost> = (0..many).map(|_| renew()).collect();
            violation_in(Context::Apply, &made)
        };
        assert_eq!(asking(most), None);
        assert_eq!(asking(most + 1).as_deref(), Some("too many or too large certificate requests"));
        let mut requests = HostRequestHandler::new(Context::ReadOnly);
        let mut to = Vec::new();
        let wanted = CertificateRequest::Network { valid_from: String::new(), days: 1 };
        assert!(requests.answer(&mut to, &HostRequest::Certificate(wanted), &mut PermissiveTables).is_err());
        assert!(to.is_empty(), "no certificate outside of apply");
    }

    #[test]
    fn requests_are_limited() {
        let many: Vec<FromHost> = (0..=limits::MAX_READS).map(|_| get("public:ccf.gov.x")).collect();
        assert_eq!(violation_in(Context::ReadOnly, &many).as_deref(), Some("too many requests"));
    }

    #[test]
    fn table_bytes_are_limited() {
        let mut requests = HostRequestHandler::new(Context::ReadOnly);
        let mut sent = 0;
        for _ in 0..40 {
            let mut to = Vec::new();
            let question = HostRequest::Entries { table: "public:ccf.gov.x".to_owned() };
            assert!(requests.answer(&mut to, &question, &mut PermissiveTables).is_ok());
            sent += to.len();
        }
        assert!(sent < limits::MAX_READ_BYTES / 2 * 3, "{sent} bytes sent");
    }
}
