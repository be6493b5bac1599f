//! Tests that suggested commands work when copied, including with a custom profile directory or profile.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use crate::support::{TestUser, login, open_service};
use serde_json::json;

/// Returns the command that follows `label` in `output`.
#[track_caller]
fn command<'a>(output: &'a str, label: &str) -> &'a str {
    let found = output.lines().find_map(|line| line.split_once(label));
    found.unwrap_or_else(|| unreachable!("{label} is not in: {output}")).1
}

/// Drafts a contract and runs each suggested command in turn until the receipt is verified. `options` selects the
/// profile.
fn follow(person: &TestUser, options: &str, name: &str) {
    person.write("trial.json", &json!({"purpose": "trial"}));
    let create = format!("cgs {options} contract create {name} --file trial.json --allow-unreviewed");
    let created = person.paste(&create).expect_exit(0);
    let proposed = person.paste(command(&created, "next: ")).expect_exit(0);
    let reviewed = person.paste(command(&proposed, "they can vote with: ")).expect_exit(0);
    let voted = person.paste(command(&reviewed, "to approve: ")).expect_exit(0);
    assert!(voted.contains("is Accepted"), "{voted}");
    let shown = person.paste(&format!("cgs {options} contract show {name}")).expect_exit(0);
    let proven = person.paste(command(&shown, "proof: ")).expect_exit(0);
    person.paste(command(&proven, "to verify it again: ")).expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn follow_up_commands_use_callers_profile_directory() {
    let (_scratch, node, founder) = open_service();
    let stranger = TestUser::new(&founder.directory, "no profiles here");
    let options = "--profile-dir 'my profiles'";
    let stored = stranger.paste(&format!("cgs {options} {}", login("ada", &node))).expect_exit(0);
    stranger.paste(command(&stored, "next: ")).expect_exit(12);
    follow(&stranger, options, "first");
    follow(&stranger, &format!("{options} --profile ada"), "second");

    let listed = stranger.paste("CGS_PROFILE_DIR='my profiles' CGS_PROFILE=ada cgs ca-bundle list").expect_exit(0);
    assert!(listed.contains("cgs --profile-dir 'my profiles' --profile ada ca-bundle set"), "{listed}");
    let refused = stranger.paste(&format!("cgs {options} member remove nobody")).expect_exit(1);
    stranger.paste(refused.split('`').nth(1).unwrap()).expect_exit(0);
    drop(node);
}
