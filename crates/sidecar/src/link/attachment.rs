//! Keeps a clean room that holds locked data under the rules for which its owner has unlocked that data (D243).
//!
//! The other members could otherwise give a copy of the service their own constitution, or recover an earlier ledger, and
//! have the clean room compute for them on the rows that it already has.

use connection::{Answer, ClientError};
use crypto::Certificate;
use parking_lot::Mutex;
use protocol::{codes::RULES_CHANGED, custody::CustodyHead};
use serde::Deserialize;

#[derive(Debug, Default)]
pub(super) struct Attachment(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The service's key and the length of its custody chain when the first locked secret was requested.
    first: Option<(Vec<u8>, u64)>,
    /// The number of the latest custody entry that is known to record a constitution.
    constitution: Option<u64>,
}

#[derive(Deserialize)]
struct Wrapped {
    locked: bool,
}

impl Attachment {
    /// Records the response of `service` to a request that named the head `known`. The response's own head can be later
    /// than the release. Call this before the content is used.
    pub(super) fn note_answer(
        &self,
        service: &Certificate,
        known: CustodyHead,
        answer: &Answer,
    ) -> connection::Result<()> {
        if answer.status == 200 && serde_json::from_slice(&answer.body).is_ok_and(|Wrapped { locked }| locked) {
            if known.length == 0 {
                return Err(ClientError::NotYet { what: "the custody chain".into() });
            }
            let mut state = self.0.lock();
            let (_, first) = state.first.get_or_insert((service.spki_der().to_vec(), known.length));
            *first = known.length.min(*first);
        }
        // A delayed response can belong to other rules than one that has overtaken it.
        self.check(service)
    }

    pub(super) fn has_locked_data(&self) -> bool {
        self.0.lock().first.is_some()
    }

    /// Records the numbers of custody entries with a constitution. Call this before a request names a head with them.
    pub(super) fn note_constitutions(&self, numbers: &[u64]) {
        let mut state = self.0.lock();
        state.constitution = state.constitution.max(numbers.iter().copied().max());
    }

    /// Refuses to contact `service` if it has another key or constitution than when it released a locked secret.
    pub(super) fn check(&self, service: &Certificate) -> connection::Result<()> {
        let state = self.0.lock();
        match &state.first {
            Some((key, length)) if key != service.spki_der() || state.constitution >= Some(*length) => {
                Err(ClientError::Refused {
                    status: 409,
                    code: RULES_CHANGED.into(),
                    message: "The service has had a recovery, an upgrade or a new constitution since this clean room \
                              received locked data. Restart the clean room."
                        .into(),
                })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey, issue};

    use super::*;

    #[test]
    fn d243_locked_data_ties_a_clean_room_to_one_service_key_and_constitution() {
        let [service, recovered] = [(); 2].map(|()| {
            let validity = issue::Validity { from: 1_700_000_000, days: 1 };
            issue::service_certificate(&SigningKey::generate(Curve::P384).unwrap(), "service", validity).unwrap()
        });
        let attachment = Attachment::default();
        attachment.note_constitutions(&[1, 4]);
        assert!(attachment.check(&recovered).is_ok());
        let receive = |from, length, locked: bool| {
            let body = format!(r#"{{"locked": {locked}}}"#).into();
            let answer = Answer { status: 200, tx_id: None, retry_after: None, custody: CustodyHead::default(), body };
            attachment.note_answer(from, CustodyHead { length, ..CustodyHead::default() }, &answer)
        };
        receive(&recovered, 5, false).unwrap();
        assert!(!attachment.has_locked_data());
        receive(&service, 5, true).unwrap();
        assert!(receive(&recovered, 5, true).is_err() && receive(&recovered, 5, false).is_err());
        assert!(attachment.check(&service).is_ok() && attachment.check(&recovered).is_err());
        attachment.note_constitutions(&[5]);
        // A secret that the new rules release does not free the clean room.
        assert!(receive(&service, 6, true).is_err());
        assert_eq!(attachment.check(&service).unwrap_err().code(), Some(RULES_CHANGED));
    }
}
