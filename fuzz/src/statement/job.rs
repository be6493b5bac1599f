//! Statements about a job's output.
//!
//! The input has one line of JSON for each record, in the order of [`Records`]. A record refers to the preceding ones
//! with the placeholders `$MEMBER`, `$DOCUMENT`, `$LEAF`, `$MANIFEST`, `$QUESTION` and `$COMMITMENT`.
//! `$DIGEST` is any valid digest.

use base64::prelude::*;
use crypto::{cose, hmac_sha256, sha256, sha256_parts};
use serde_json::{Value, json};
use tasks::jobs::{
    output::FileRecord,
    statement::{VerifiedStatement, is_statement, verify},
};

use super::signer::{LEAF, ROOT};
use crate::{Reach, mutate::Mutator};

const SALT: [u8; 32] = [0x5a; 32];

struct Records {
    document: String,
    file: FileRecord,
    manifest: String,
    question: String,
    description: String,
    approval: String,
    ballot: String,
    decision: String,
}

pub(super) fn run(data: &[u8]) -> Reach {
    let Some(records) = Records::link(&String::from_utf8_lossy(data)) else {
        return Reach::Stopped;
    };
    let statement = records.statement().to_string().into_bytes();
    let Ok(verified) = verify(&statement, &ROOT.certificate) else {
        let is_json = |text: &&String| serde_json::from_str::<Value>(text).is_ok();
        let parts = [&records.document, &records.question, &records.description, &records.approval];
        return Reach::of_rejected(parts.iter().all(is_json));
    };
    assert!(is_statement(&statement));
    assert_eq!(verified.job.digest, digest(&records.document));
    assert_eq!(verified.job.script_sha256, digest(&verified.job.script));
    let (output, file) = (&verified.output, &records.file);
    assert_eq!((&output.name, output.size, &output.sha256), (&file.name, file.size, &file.sha256));
    for member in verified.approvals.iter().chain(&verified.reviews) {
        assert!(!member.signed || member.member_id == LEAF.certificate.id());
    }
    for (_, text) in verified.facts() {
        assert!(!text.contains(|c: char| c.is_control() && c != '\n'), "{text:?}");
    }
    let mut mutator = Mutator::for_input(data);
    for modified in [mutator.modified(&statement), mutator.slightly_modified(&statement)] {
        if let Ok(other) = verify(&modified, &ROOT.certificate) {
            assert_eq!(without_signatures(other), without_signatures(verified.clone()));
        }
    }
    Reach::Accepted
}

/// Clears the record of who signed, because a statement remains valid when a member's signature is removed.
fn without_signatures(mut statement: VerifiedStatement) -> VerifiedStatement {
    for member in statement.approvals.iter_mut().chain(&mut statement.reviews) {
        member.signed = false;
    }
    statement
}

impl Records {
    fn link(input: &str) -> Option<Self> {
        let mut lines = input.lines();
        let mut next = |values: &[(&str, &str)]| {
            let line = lines.next()?.replace("$MEMBER", &LEAF.certificate.id());
            let line = line.replace("$DIGEST", &digest(""));
            Some(values.iter().fold(line, |line, (name, value)| line.replace(name, value)))
        };
        let document = next(&[])?;
        let job = ("$DOCUMENT", &*digest(&document));
        let file: FileRecord = serde_json::from_str(&next(&[])?).ok()?;
        let manifest = next(&[job, ("$LEAF", &file.leaf().unwrap_or_default())])?;
        let question = next(&[job])?;
        let description = next(&[("$MANIFEST", &digest(&manifest)), ("$QUESTION", &digest(&question))])?;
        let commitment = ("$COMMITMENT", &*hex::encode(hmac_sha256(&SALT, description.as_bytes())));
        Some(Self {
            document,
            file,
            manifest,
            question,
            description,
            approval: next(&[commitment])?,
            ballot: next(&[job])?,
            decision: next(&[commitment])?,
        })
    }

    fn statement(&self) -> Value {
        json!({
            "format": "cgs-job-statement-1",
            "document": self.document,
            "ballots": [signed("document_ballot", &self.ballot)],
            "question": with_receipt(&self.question, "2.40"),
            "approval": with_receipt(&self.approval, "2.50"),
            "decisions": [signed("result_decision", &self.decision)],
            "description": self.description,
            "salt": hex::encode(SALT),
            "manifest": self.manifest,
            "file": self.file,
        })
    }
}

fn signed(message_type: &str, payload: &str) -> Value {
    let message = cose::sign_governance(&LEAF.key, &LEAF.certificate.id(), message_type, 1, None, payload.as_bytes());
    json!({"certificate": LEAF.certificate.to_pem(), "message": BASE64_STANDARD.encode(message.expect("a message"))})
}

fn with_receipt(record: &str, transaction: &str) -> Value {
    let evidence = format!("ce:{transaction}:00");
    let leaf = sha256_parts(&[&[7; 32], &sha256(evidence.as_bytes()), &sha256(record.as_bytes())]);
    let signature = LEAF.key.sign_digest_der(&sha256_parts(&[&[9; 32], &leaf]));
    let receipt = json!({
        "cert": LEAF.certificate.to_pem(),
        "leaf_components": {
            "claims_digest": digest(record), "commit_evidence": evidence, "write_set_digest": "07".repeat(32),
        },
        "node_id": LEAF.key.public().id(),
        "proof": [{"left": "09".repeat(32)}],
        "signature": BASE64_STANDARD.encode(signature.expect("a signature")),
    });
    json!({"record": record, "receipt": receipt})
}

fn digest(text: &str) -> String {
    hex::encode(sha256(text.as_bytes()))
}
