//! Fuzz target for the output of a script host.

use sandbox::{Call, CertificateRequest, Context, RuntimeLimits, Tables, run_recorded};

/// Uses the first input byte to select the script's permissions, and the rest as the script host's output.
///
/// # Panics
/// Panics if an accepted result writes to a forbidden table, or if the host can read a forbidden table.
pub fn run(data: &[u8]) {
    let (context, said) = match data.split_first() {
        Some((b'A', said)) => (Context::Apply, said),
        Some((_, said)) => (Context::ReadOnly, said),
        None => (Context::ReadOnly, data),
    };
    let Ok(outcome) = run_recorded(&call(context), said, &mut AccessCheckingTables) else {
        return;
    };
    if context == Context::ReadOnly {
        assert!(outcome.writes.is_empty() && outcome.effects.is_empty());
    }
    for write in &outcome.writes {
        let table = write.table.as_str();
        assert!(table.starts_with("public:") && !table.starts_with("public:ccf.internal."), "{table}");
        assert!(table.starts_with("public:ccf.gov.") || !table.starts_with("public:ccf."), "{table}");
    }
}

/// Mock tables that assert that the script host requests only readable tables.
struct AccessCheckingTables;

impl AccessCheckingTables {
    fn check(table: &str) {
        assert!(table.starts_with("public:ccf.gov.") || table.starts_with("public:ccf.internal."), "{table}");
    }
}

impl Tables for AccessCheckingTables {
    fn get(&mut self, table: &str, _: &[u8]) -> Option<Vec<u8>> {
        Self::check(table);
        Some(b"value".to_vec())
    }

    fn entries(&mut self, table: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        Self::check(table);
        vec![(b"key".to_vec(), b"value".to_vec())]
    }

    fn written(&mut self, table: &str, _: &[u8]) -> Option<u64> {
        Self::check(table);
        Some(1)
    }

    fn certificate(&mut self, _: &CertificateRequest) -> Result<String, String> {
        Ok("certificate".into())
    }
}

fn call(context: Context) -> Call {
    Call {
        module_name: "m".into(),
        module_text: "".into(),
        function: "f".into(),
        arguments: Vec::new(),
        context,
        created_at_ms: 0,
        seed: [0; 32],
        limits: RuntimeLimits::BASE,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corpus_outputs_are_accepted_or_rejected_as_expected() {
        let taken = |context, said: &[u8]| run_recorded(&call(context), &said[1..], &mut AccessCheckingTables);
        let applied = taken(Context::Apply, include_bytes!("../corpus/pipe/apply")).expect("a good answer");
        assert_eq!(applied.writes.len(), 2);
        assert!(taken(Context::ReadOnly, include_bytes!("../corpus/pipe/resolve")).is_ok());
        let refused = |said| taken(Context::ReadOnly, said).expect_err("a violation").to_string();
        assert!(refused(include_bytes!("../corpus/pipe/writes")).contains("no write access to table"));
        assert!(refused(include_bytes!("../corpus/pipe/private")).contains("no read access to table private"));
    }
}
