//! Tests that a description tolerates outliers and rare values, but that a file which does not match it requires the
//! data owner's confirmation.

use tabular::{FileError, LeftOut, Table, TableWarning, convert, convert_leaving_out, guess};

use super::{
    disclosure::{file, proposed},
    misfits,
};

const HEADER: &str = "patient_id,day,amount,ward";
const USUAL: &str = "2025-03-01,900,heart";

/// Returns a file with three rows per person, in which the first `changed` people get their values from `values`.
fn claims(people: usize, changed: usize, values: impl Fn(usize) -> String) -> String {
    file(HEADER, 3 * people, |row| match row % people {
        person if person < changed => format!("{person},{}", values(person)),
        person => format!("{person},{USUAL}"),
    })
}

fn table() -> Table {
    proposed(&claims(100, 0, |_| String::new()))
}

fn excessive(table: &Table, file: &str) -> Vec<TableWarning> {
    match convert(table, file.as_bytes(), Vec::new()) {
        Ok(_) => Vec::new(),
        Err(FileError::Misfits(misfits)) if misfits.total == 0 => misfits.excessive,
        Err(why) => panic!("{why}"),
    }
}

#[test]
fn file_beyond_date_range_is_rejected_and_dates_are_not_clamped() {
    for people in [5, 1000] {
        let file = claims(people, people, |_| "2027-01-03,900,heart".into());
        let dropped = [TableWarning::DatesDropped {
            column: "day".into(),
            values: 3 * people as u64,
            range: "2025-01-01 to 2026-12-31".into(),
        }];
        assert_eq!(excessive(&table(), &file), dropped);
        let mut text = Vec::new();
        let confirmed = convert_leaving_out(&table(), file.as_bytes(), &mut text).unwrap();
        assert!(confirmed.warnings.starts_with(&dropped));
        assert!(text.starts_with(b"patient_id\tday\tamount\tward\n0\t\t900\theart\n"));
    }
}

#[test]
fn adjustment_affecting_over_fifty_people_is_rejected() {
    for values in ["2024-12-31,900,heart", "2027-01-01,900,heart", "2025-03-01,-1,heart", "2025-03-01,1001,heart"] {
        let refused = |changed| excessive(&table(), &claims(300, changed, |_| values.into())).len();
        assert_eq!((refused(50), refused(51)), (0, 1), "{values}");
    }
}

#[test]
fn next_months_file_with_new_category_is_accepted() {
    let december = proposed(&claims(100, 100, |_| "2025-12-31,900,heart".into()));
    let january = claims(300, 150, |_| "2026-01-31,900,lungs".into());
    let warnings = convert(&december, january.as_bytes(), Vec::new()).unwrap().warnings;
    assert!(
        matches!(
            warnings.as_slice(),
            [TableWarning::Folded { values: 450, .. }, TableWarning::NewValues { values: 1, .. }]
        ),
        "{warnings:?}"
    );
}

#[test]
fn large_file_can_have_more_outliers() {
    let file = |changed| claims(6000, changed, |_| "2025-03-01,1001,heart".into());
    assert_eq!([60, 61].map(|changed| excessive(&table(), &file(changed)).len()), [0, 1]);
}

#[test]
fn column_of_mostly_unlisted_values_is_rejected() {
    let refused = |changed| {
        let file = claims(400, changed, |person| format!("2025-03-01,900,ward {person}"));
        excessive(&table(), &file).len()
    };
    assert_eq!((refused(300), refused(301)), (0, 1));
}

#[test]
fn misfits_and_excessive_changes_are_reported_together() {
    let file = claims(100, 100, |_| "2027-01-03,900,heart".into()) + "7,soon,900,heart\n";
    let said = misfits(&table(), &file).to_string();
    assert!(said.contains("line 302") && said.contains("300 dates are outside"), "{said}");
}

#[test]
fn file_is_accepted_under_its_proposed_description() {
    // The proposed description ignores 20 people at each end of a range, and maps half of the ward values to `other`.
    // The long string can never be a choice.
    let file = claims(400, 200, |person| match person {
        0..20 => format!("1931-05-04,-70000,ward {}", person / 19),
        20..40 => format!("2044-01-01,2125000,ward {}", person / 19),
        40..100 => format!("2025-03-01,900,{}", "long ".repeat(50)),
        _ => format!("2025-03-01,900,ward {}", person / 19),
    });
    let converted = convert(&proposed(&file), file.as_bytes(), Vec::new()).unwrap();
    assert!(
        matches!(
            converted.warnings.as_slice(),
            [
                TableWarning::DatesDropped { values: 120, .. },
                TableWarning::Clamped { values: 120, .. },
                TableWarning::Folded { values: 600, .. }
            ]
        ),
        "{converted:?}"
    );
}

#[test]
fn range_containing_no_values_is_not_proposed() {
    let file = file("patient_id,change", 30, |row| format!("{row},{}", ["-5", "5"][row % 2]));
    let found = guess(file.as_bytes(), u64::MAX, None).unwrap();
    assert_eq!(found.columns[1].values, Err(LeftOut::FewPeople));
}

#[test]
fn few_people_with_most_rows_do_not_exclude_column() {
    let file = file("patient_id,drug", 2280, |row| match row {
        0..280 => format!("{row},aspirin"),
        _ => format!("{0},rare {0}", 280 + row % 20),
    });
    let table = proposed(&file);
    assert!(table.columns.contains_key("drug"));
    assert_eq!(excessive(&table, &file), []);
}
