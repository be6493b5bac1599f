//! Synthetic records of a hospital and an insurer. They are the same on every run, so that the manual can quote them.

use std::fmt::Write as _;

use itertools::Itertools;
use serde_json::{Value, json};
use time::{Date, Duration, macros::date};

/// People are numbered from 0. The hospital knows the first 3,000, and the insurer those from 750.
const PEOPLE: u32 = 3750;
const PATIENTS_END: u32 = 3000;
const INSURED_START: u32 = 750;

const FIRST_DAY: Date = date!(2025 - 01 - 01);
const LAST_DAY: Date = date!(2025 - 12 - 31);

/// Each ward with its share of the patients in thousandths, and the largest claim of its patients. The ward `eyes` is
/// too small to appear in an answer, and some patients have no ward.
const WARDS: [(&str, u32, u32); 6] = [
    ("heart", 380, 1100),
    ("lungs", 240, 700),
    ("bones", 200, 900),
    ("skin", 117, 400),
    ("eyes", 3, 400),
    ("", 60, 600),
];
const REGIONS: [&str; 4] = ["north", "east", "south", "west"];
const STAY_KINDS: [&str; 2] = ["planned", "emergency"];
const CLAIM_KINDS: [&str; 3] = ["drug", "device", "therapy"];
const CHANNELS: [&str; 2] = ["letter", "app"];

#[derive(Debug, Clone, Copy)]
pub(super) enum Owner {
    Hospital,
    Insurer,
}

impl Owner {
    pub(super) fn choose<T>(self, hospital: T, insurer: T) -> T {
        match self {
            Self::Hospital => hospital,
            Self::Insurer => insurer,
        }
    }
}

pub(super) struct SampleTable {
    pub(super) name: &'static str,
    pub(super) owner: Owner,
    /// The fields `rows` and `columns` of the table's description.
    pub(super) rows: Value,
    pub(super) columns: Value,
    pub(super) csv: String,
}

impl SampleTable {
    fn new(name: &'static str, owner: Owner, rows: Value, columns: &[(&str, Value)]) -> Self {
        let names = columns.iter().map(|(name, _)| *name).join(",");
        Self { name, owner, rows, columns: columns.iter().cloned().collect(), csv: format!("email,{names}\n") }
    }

    fn add(&mut self, person: u32, values: std::fmt::Arguments<'_>) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.csv, "p{person}@people.example,{values}");
    }
}

/// Returns tables that have an overlap, spending by segment, readmissions, and reminders that lead to check-ups.
pub(super) fn generate() -> [SampleTable; 5] {
    let [mut patients, mut stays, mut checkups, mut claims, mut reminders] = empty_tables();
    let mut random = Sequence(1);
    for person in 0..PEOPLE {
        let (ward, largest_claim) = random.ward();
        let age = 18 + random.below(41) + random.below(41);
        let is_patient = person < PATIENTS_END;
        if is_patient {
            patients.add(person, format_args!("{ward},{age},{}", random.choose(&REGIONS)));
            let mut admitted = random.below(300);
            // Older patients are readmitted more often.
            for _ in 0..=u32::from(random.below(250) < age) {
                let discharged = admitted + 1 + random.below(9);
                let kind = random.choose(&STAY_KINDS);
                stays.add(person, format_args!("{},{},{kind}", day(admitted), day(discharged)));
                admitted = discharged + 1 + random.below(45);
            }
        }
        if person < INSURED_START {
            continue;
        }
        for _ in 0..=random.below(3) {
            let date = day(random.below(365).max(random.below(240)));
            let kind = random.choose(&CLAIM_KINDS);
            let amount = 20 + random.below(largest_claim);
            claims.add(person, format_args!("{date},{kind},{amount}.{:02}", random.below(100)));
        }
        let sent = random.below(320);
        let channel = random.choose(&CHANNELS);
        reminders.add(person, format_args!("{},{channel}", day(sent)));
        if is_patient && random.below(100) < if channel == "app" { 60 } else { 35 } {
            checkups.add(person, format_args!("{}", day(sent + 1 + random.below(40))));
        }
    }
    [patients, stays, checkups, claims, reminders]
}

fn empty_tables() -> [SampleTable; 5] {
    let text = |choices: &[&str]| json!({"type": "text", "choices": choices});
    let date = || json!({"type": "date", "least": FIRST_DAY.to_string(), "most": LAST_DAY.to_string()});
    let by = |column: &str| json!({"several": column});
    let wards: Vec<&str> = WARDS.iter().map(|(name, ..)| *name).filter(|name| !name.is_empty()).collect();
    let age = json!({"type": "integer", "least": 18, "most": 99});
    let amount = json!({"type": "integer", "least": 0, "most": 2000, "decimals": 2});
    let patients = [("ward", text(&wards)), ("age", age), ("region", text(&REGIONS))];
    let stays = [("admitted", date()), ("discharged", date()), ("kind", text(&STAY_KINDS))];
    let claims = [("day", date()), ("kind", text(&CLAIM_KINDS)), ("amount", amount)];
    let reminders = [("day", date()), ("channel", text(&CHANNELS))];
    [
        SampleTable::new("patients", Owner::Hospital, json!("one"), &patients),
        SampleTable::new("stays", Owner::Hospital, by("admitted"), &stays),
        SampleTable::new("checkups", Owner::Hospital, by("day"), &[("day", date())]),
        SampleTable::new("claims", Owner::Insurer, by("day"), &claims),
        SampleTable::new("reminders", Owner::Insurer, by("day"), &reminders),
    ]
}

fn day(number: u32) -> Date {
    FIRST_DAY.saturating_add(Duration::days(number.into()))
}

/// A fixed pseudorandom sequence: a linear congruential generator, of which only the high bits are used.
struct Sequence(u64);

impl Sequence {
    fn below(&mut self, end: u32) -> u32 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (((self.0 >> 32) * u64::from(end)) >> 32) as u32
    }

    fn choose(&mut self, choices: &[&'static str]) -> &'static str {
        let index = self.below(choices.len() as u32);
        choices.get(index as usize).copied().unwrap_or_default()
    }

    /// Returns a ward and the largest claim of its patients.
    fn ward(&mut self) -> (&'static str, u32) {
        let mut rest = self.below(1000);
        for (name, share, largest_claim) in WARDS {
            if rest < share {
                return (name, largest_claim);
            }
            rest -= share;
        }
        ("", 0)
    }
}
