//! The index of a contract's questions, which keeps the cost of a lookup independent of the number of questions.

use std::collections::BTreeSet;

use crypto::{Digest, sha256};
use handler::{
    Table,
    paging::{Paging, Selection, ordered_ids, ordered_key},
};
use kv::{Index, IndexKeys, Tx, Versioned, lossy};
use protocol::api::{ChargedRuns, RunState};

use super::{RunRecord, SECONDS_TO_ANSWER, seconds_to_begin, table};
use crate::{
    records::QUESTIONS,
    uptime::{Instant, Uptime},
};

pub(crate) static INDEX: Index = Index { maps: QUESTIONS, keys };

// The first byte of an index key identifies one of these lists.

/// All questions, by the time at which they were asked.
const ALL: &[u8] = b"a";
/// Questions that no clean room has started, by the time at which they were asked. Runs of jobs wait for longer than
/// other questions, so this list and the next have a separate part for each ([`waiting`]).
const WAITING: &[u8] = b"w";
/// The same questions, by the boot and uptime of the machine on which they were asked.
const WAITING_BY_UPTIME: &[u8] = b"u";
/// Questions that are started but not answered, by the time at which they were started.
const BEGUN: &[u8] = b"b";
/// Answered questions, by fingerprint and then by the time at which they were asked.
const BY_FINGERPRINT: &[u8] = b"f";
/// Records that cannot be parsed.
const INVALID: &[u8] = b"x";
/// Counts the answered questions.
const ANSWERED: &[u8] = b"n";
/// Counts the charged questions of each asker and analysis.
const CHARGED: &[u8] = b"c";
/// Counts the started runs of each job.
const RUNS: &[u8] = b"r";

fn keys(id: &[u8], stored: &Versioned) -> Vec<Vec<u8>> {
    let Ok(question) = Table::<RunRecord>::new(QUESTIONS).parse(&stored.value) else {
        return vec![ordered_key(INVALID, 0, id)];
    };
    let key = |list: &[u8], seconds: i64| ordered_key(list, rank(seconds), id);
    let asked = question.time.0;
    let mut keys = vec![key(ALL, asked)];
    match question.state {
        RunState::Asked => {
            keys.push(key(&waiting(WAITING, question.waits_long()), asked));
            let uptime = question.asked_at().uptime;
            keys.extend(uptime.map(|uptime| key(&waiting_in_boot(question.waits_long(), &uptime), uptime.seconds)));
        }
        RunState::Begun => keys.push(key(BEGUN, question.begun.unwrap_or(question.time).0)),
        RunState::Answered => {
            let text = protocol::canonical_run(&question.analysis, &question.parameters);
            keys.push(key(&with_fingerprint(&sha256(text.as_bytes())), asked));
            keys.push(ANSWERED.to_vec());
        }
        RunState::Failed | RunState::Expired | RunState::Cancelled | RunState::Unknown => {}
    }
    if question.begun.is_some() {
        keys.push([CHARGED, question.by.as_bytes(), b" ", question.analysis.as_bytes()].concat());
        keys.extend(question.is_job.then(|| [RUNS, question.analysis.as_bytes()].concat()));
    }
    keys
}

/// Maps seconds, which can be negative, to a rank with the same order.
fn rank(seconds: i64) -> u64 {
    seconds.abs_diff(i64::MIN)
}

fn waiting(list: &[u8], waits_long: bool) -> Vec<u8> {
    [list, &[u8::from(waits_long)]].concat()
}

fn waiting_in_boot(waits_long: bool, uptime: &Uptime) -> Vec<u8> {
    [waiting(WAITING_BY_UPTIME, waits_long).as_slice(), uptime.start.as_bytes(), b" "].concat()
}

fn with_fingerprint(fingerprint: &Digest) -> Vec<u8> {
    [BY_FINGERPRINT, fingerprint].concat()
}

/// The index of one contract's questions.
pub(crate) struct RunIndex(IndexKeys);

impl RunIndex {
    pub(crate) fn read(tx: &mut Tx, contract: &str) -> Self {
        Self(tx.index(&table(contract).name, &INDEX))
    }

    /// Returns the IDs of the questions that may be open at `now`. The expiry of a question is never recorded, so this
    /// looks only at the times that `RunRecord::state_at` can accept. Invalid records are included, so that the
    /// caller reports them.
    pub(super) fn open_candidates(&self, now: &Instant) -> BTreeSet<String> {
        let around = |list: &[u8], seconds: i64, limit: i64| {
            let (from, to) = (seconds.saturating_sub(limit), seconds.saturating_add(limit));
            ordered_ids(&self.0, list, rank(from), rank(to))
        };
        let mut ids: BTreeSet<String> = ordered_ids(&self.0, INVALID, 0, 1).collect();
        ids.extend(around(BEGUN, now.date.0, SECONDS_TO_ANSWER));
        for waits_long in [false, true] {
            let limit = seconds_to_begin(waits_long);
            ids.extend(around(&waiting(WAITING, waits_long), now.date.0, limit));
            if let Some(uptime) = &now.uptime {
                ids.extend(around(&waiting_in_boot(waits_long, uptime), uptime.seconds, limit));
            }
        }
        ids
    }

    /// Selects a page in the order in which the questions were asked: of all questions, or of the answered questions
    /// with the given fingerprint.
    pub(crate) fn page(&self, paging: &Paging, fingerprint: Option<&Digest>) -> Selection {
        let list = fingerprint.map_or_else(|| ALL.to_vec(), with_fingerprint);
        paging.take_page(paging.positions(&self.0, &list))
    }

    pub(crate) fn answered(&self) -> usize {
        self.0.count(ANSWERED)
    }

    /// Returns the number of runs of the job `document` that a clean room has started.
    pub(crate) fn started_runs(&self, document: &str) -> usize {
        self.0.count(&[RUNS, document.as_bytes()].concat())
    }

    pub(crate) fn charged(&self) -> Vec<ChargedRuns> {
        let entry = |(key, count): (&[u8], usize)| {
            let key = lossy(key);
            // A member ID contains no spaces.
            let (by, analysis) = key.split_once(' ').unwrap_or_default();
            ChargedRuns { by: by.to_owned(), analysis: analysis.to_owned(), count }
        };
        self.0.range(CHARGED, &[], None).map(entry).collect()
    }
}
