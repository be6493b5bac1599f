//! The records of the group of runners that executes one attempt at a Spark job's run (D106).
//!
//! Each seat has its own records, so the cost of joining does not depend on the group's size. A run's keys in [`SEATS`]
//! start with its ID and a slash:
//!
//! | Key | Value |
//! |---|---|
//! | `seat/NUMBER` | The [`Seat`]. The leader has number 0. |
//! | `seat/holder/DIGEST`, `seat/key/DIGEST`, `seat/certificate/DIGEST` | The number of the first such seat |
//! | `counted/…`, `received/…` | See [`releases`] |

pub(crate) mod releases;

use crypto::{sha256_hex, sha256_parts};
use handler::{ApiError, Result, Table};
use kv::{Tx, lossy};
use protocol::{codes, jobs::Job};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::{
    records::{self, GROUPS, JsonFields, LEASES, QUESTIONS, SEATS, invalid},
    terms,
    uptime::Instant,
};

/// How long a group can take to fill its seats, in seconds.
const SECONDS_TO_FORM: i64 = 60;

/// How long a group outlasts the latest record of its leader's lease before the script starts, in seconds. Workers would
/// otherwise wait for a dead leader, and no runner might be left to take the run over.
const SECONDS_TO_WAIT: i64 = 90;

/// The same once the script has started. A leader that cannot reach the service continues for ten minutes.
const SECONDS_TO_CONTINUE: i64 = SECONDS_TO_WAIT + 600;

/// The ID of a contract, and the ID of one of its runs.
pub(crate) type RunId<'a> = (&'a str, &'a str);

/// The latest group of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Group {
    pub(crate) attempt: u64,
    pub(crate) size: u32,
    pub(crate) joined: u32,
    /// The hex-encoded hash chain over the seats' endpoints.
    pub(crate) digest: String,
    /// What holds for every member.
    pub(crate) assurance: Assurance,
    /// The IDs of the secrets that hold the job's grants.
    inputs: Vec<String>,
    /// The time at which the leader opened the group.
    time: terms::Moment,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    uptime: Option<String>,
}

/// What attestation has established about one or more runners.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Assurance {
    /// The hex-encoded digest of the platform and of the claims that identify the software or the trusted host operator.
    pub(crate) software: String,
    pub(crate) fresh: bool,
    pub(crate) simulated: bool,
}

/// A runner's place in a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Seat {
    /// The digest of the runner's ID, as in a lease.
    pub(crate) holder: String,
    /// The digest of the attested key. Runners that share a sidecar have the same key.
    pub(crate) key: String,
    pub(crate) endpoint: RunnerEndpoint,
    pub(crate) assurance: Assurance,
    /// The time at which the runner joined, and its attestation details.
    pub(crate) room: Value,
}

/// Where a runner accepts connections from the other members of its group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RunnerEndpoint {
    /// The runner's IP address and port.
    pub(crate) address: String,
    /// The runner's TLS certificate, as DER in base64.
    pub(crate) certificate: String,
}

/// A value by which a seat can be looked up.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SeatLookup<'a> {
    Holder(&'a str),
    Key(&'a str),
    Certificate(&'a str),
}

impl Group {
    /// Creates an empty group for the runners that match `leader`.
    pub(crate) fn new(attempt: u64, job: &Job, leader: &Assurance, now: &Instant) -> Self {
        Self {
            attempt,
            size: job.group_size().unwrap_or_default(),
            joined: 0,
            digest: hex::encode([0; 32]),
            assurance: leader.clone(),
            inputs: job.inputs.values().map(protocol::jobs::JobInput::secret_id).collect(),
            time: now.date,
            uptime: now.uptime.as_ref().map(ToString::to_string),
        }
    }

    pub(crate) fn latest(tx: &mut Tx, (contract, id): RunId<'_>) -> Result<Option<Self>> {
        let stored = tx.get(&groups_table(contract), id);
        stored.map(|stored| Table::<Self>::new(GROUPS).parse(&stored)).transpose()
    }

    pub(crate) fn of_attempt(tx: &mut Tx, run: RunId<'_>, attempt: u64) -> Result<Option<Self>> {
        Ok(Self::latest(tx, run)?.filter(|group| group.attempt == attempt))
    }

    /// Returns a contract's groups with their run IDs. The limit on open runs bounds their number, because each new
    /// group removes groups of runs that have ended.
    pub(crate) fn all(tx: &mut Tx, contract: &str) -> Result<Vec<(String, Self)>> {
        let stored = tx.entries(&groups_table(contract)).into_iter();
        stored.map(|(id, group)| Ok((lossy(&id), Table::<Self>::new(GROUPS).parse(&group)?))).collect()
    }

    /// Returns the contract's group that is waiting for runners like `runner`, with its run ID.
    pub(crate) fn forming(
        tx: &mut Tx,
        contract: &str,
        runner: &Assurance,
        now: &Instant,
    ) -> Result<Option<(String, Self)>> {
        for (id, group) in Self::all(tx, contract)? {
            if group.matches(runner) && !group.is_full() && group.is_live(tx, (contract, &id), now)? {
                return Ok(Some((id, group)));
            }
        }
        Ok(None)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.joined >= self.size
    }

    pub(crate) fn opened_at(&self) -> Instant {
        Instant::from_date_and_uptime(self.time, self.uptime.as_deref())
    }

    /// Returns whether the group has not dissolved, its run has not ended, and its leader still works on the attempt.
    pub(crate) fn is_live(&self, tx: &mut Tx, (contract, id): RunId<'_>, now: &Instant) -> Result<bool> {
        // The typed records of leases and questions depend on the path of key releases, which depends on this module.
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct LeaseView {
            step: String,
            attempt: u64,
            has_begun: bool,
            room: Value,
        }
        if !self.is_full() && !now.is_within(SECONDS_TO_FORM, &self.opened_at()) {
            return Ok(false);
        }
        let lease = tx.get(&format!("{LEASES}{contract}"), id);
        let lease = Table::<LeaseView>::new(LEASES).parse(&lease.unwrap_or_default())?;
        let run = Table::<Value, _>::new(format!("{QUESTIONS}{contract}")).get_or_default(tx, id)?;
        let seconds = if lease.has_begun { SECONDS_TO_CONTINUE } else { SECONDS_TO_WAIT };
        Ok(matches!(run.text("state"), Some("Asked" | "Begun"))
            && lease.attempt == self.attempt
            && lease.step != "released"
            && now.is_within(seconds, &recorded_at(&lease.room)))
    }

    fn matches(&self, runner: &Assurance) -> bool {
        runner.software == self.assurance.software
    }

    /// Rejects a runner that the statement about the run's output would not describe.
    ///
    /// # Errors
    /// 403 `GroupMismatch`
    pub(crate) fn require_match(&self, runner: &Assurance) -> Result {
        if self.matches(runner) {
            return Ok(());
        }
        let message = "The runner's platform, software or trusted host operator differs from the group's. Run the same \
             image on the same platform for all runners of a Spark job.";
        Err(ApiError::forbidden(codes::GROUP_MISMATCH, message))
    }

    /// Gives a runner the next seat, and stores the group.
    ///
    /// # Errors
    /// 403 `GroupMismatch`; 409 `GroupFull`; 400 `InvalidInput`.
    pub(crate) fn add(mut self, tx: &mut Tx, run: RunId<'_>, seat: &Seat) -> Result<Self> {
        self.require_match(&seat.assurance)?;
        if self.is_full() {
            let message = format!("The group already has all its {} runners.", self.size);
            return Err(ApiError::new(409, codes::GROUP_FULL, message));
        }
        let RunnerEndpoint { address, certificate } = &seat.endpoint;
        let unique = [SeatLookup::Holder(&seat.holder), SeatLookup::Certificate(certificate)];
        for lookup in unique {
            if lookup.find(tx, run)?.is_some() {
                return Err(invalid("Each member of a group needs its own runner ID and certificate."));
            }
        }
        for lookup in unique.into_iter().chain([SeatLookup::Key(&seat.key)]) {
            if lookup.find(tx, run)?.is_none() {
                write(tx, run, &lookup.name(), &self.joined);
            }
        }
        write(tx, run, &format!("seat/{}", self.joined), seat);
        let previous = hex::decode(&self.digest).map_err(|why| records::invalid_record(GROUPS, why))?;
        self.digest = hex::encode(sha256_parts(&[&previous, address.as_bytes(), b"\n", certificate.as_bytes()]));
        self.joined += 1;
        self.assurance.fresh &= seat.assurance.fresh;
        self.assurance.simulated |= seat.assurance.simulated;
        let (contract, id) = run;
        Table::<Self, _>::new(groups_table(contract)).put(tx, id, &self);
        Ok(self)
    }
}

impl Seat {
    pub(crate) fn read(tx: &mut Tx, run: RunId<'_>, number: u32) -> Result<Self> {
        read(tx, run, &format!("seat/{number}"))?.ok_or_else(|| records::invalid_record(SEATS, "a seat is missing"))
    }

    pub(crate) fn joined_at(&self) -> Instant {
        recorded_at(&self.room)
    }
}

impl SeatLookup<'_> {
    /// Returns the number of the first matching seat in the run's latest group.
    pub(crate) fn find(self, tx: &mut Tx, run: RunId<'_>) -> Result<Option<u32>> {
        read(tx, run, &self.name())
    }

    fn name(self) -> String {
        match self {
            Self::Holder(digest) => format!("seat/holder/{digest}"),
            Self::Key(digest) => format!("seat/key/{digest}"),
            Self::Certificate(text) => format!("seat/certificate/{}", sha256_hex(text)),
        }
    }
}

/// Removes the seats of a run's previous group.
pub(crate) fn remove_seats(tx: &mut Tx, (contract, id): RunId<'_>) {
    remove_prefix(tx, &seats_table(contract), &format!("{id}/seat/"));
}

/// Removes all group records of a run that has ended.
pub(crate) fn remove_run(tx: &mut Tx, (contract, id): RunId<'_>) {
    tx.remove(&groups_table(contract), id.to_owned());
    remove_prefix(tx, &seats_table(contract), &format!("{id}/"));
}

pub(crate) fn groups_table(contract: &str) -> String {
    format!("{GROUPS}{contract}")
}

pub(crate) fn seats_table(contract: &str) -> String {
    format!("{SEATS}{contract}")
}

fn remove_prefix(tx: &mut Tx, table: &str, prefix: &str) {
    const PAGE: usize = 64;
    let mut after = prefix.as_bytes().to_vec();
    loop {
        let mut keys = tx.keys_after(table, Some(&after), PAGE);
        keys.retain(|key| key.starts_with(prefix.as_bytes()));
        let Some(last) = keys.last() else { return };
        after = last.to_vec();
        for key in keys {
            tx.remove(table, key);
        }
    }
}

fn recorded_at(room: &Value) -> Instant {
    Instant::from_record(terms::recorded_time(room).0.unwrap_or_default(), room)
}

fn read<T: DeserializeOwned>(tx: &mut Tx, (contract, id): RunId<'_>, name: &str) -> Result<Option<T>> {
    let stored = tx.get(&seats_table(contract), &format!("{id}/{name}"));
    stored.map(|stored| Table::<T>::new(SEATS).parse(&stored)).transpose()
}

fn write(tx: &mut Tx, (contract, id): RunId<'_>, name: &str, value: &impl Serialize) {
    Table::<Value, _>::new(seats_table(contract)).put(tx, &format!("{id}/{name}"), &json!(value));
}
