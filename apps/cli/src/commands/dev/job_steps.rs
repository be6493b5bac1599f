//! The commands that lead to a first job under `cgs dev --jobs`.

use std::path::{Path, PathBuf};

use crypto::shell_path;
use hosting::dev::OwnedArgument;
use itertools::Itertools;

/// Returns the commands that lead to a first result for a script that reads all of `data`.
pub(super) fn first_steps(contract: &str, data: &[OwnedArgument<PathBuf>], profiles: &Path) -> String {
    let Some(author) = data.first().map(|input| &input.owner) else {
        return "The job runner has no data to read. Restart with --data OWNER/NAME=FILE.\n".to_owned();
    };
    let owners: Vec<&String> = data.iter().map(|input| &input.owner).sorted().dedup().collect();
    let inputs = data.iter().map(|input| format!(" --input {}/{}", input.owner, input.name));
    let mut steps = vec![
        format!("export CGS_PROFILE_DIR={}", shell_path(profiles)),
        format!("cgs --profile {author} job propose {contract} script.py{}", inputs.collect::<String>()),
    ];
    steps.extend(owners.iter().map(|owner| format!("cgs --profile {owner} review {contract} script")));
    steps.push(format!("cgs --profile {author} job run {contract} script --wait"));
    format!(
        "The job runner serves the contract {contract}. To run a file script.py as a job, enter these commands in \
         another terminal:\n\n    {}\n\nEvery party must then review the output.\n",
        steps.join("\n    ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_steps_have_each_owner_approve_once() {
        let data = ["birch/claims=c.csv", "ada/patients=p.csv", "birch/costs=d.csv"].map(|text| text.parse().unwrap());
        let steps = first_steps("trial", &data, Path::new("/tmp/profiles"));
        let commands: Vec<&str> = steps.lines().filter_map(|line| line.strip_prefix("    cgs --profile ")).collect();
        assert_eq!(
            commands,
            [
                "birch job propose trial script.py --input birch/claims --input ada/patients --input birch/costs",
                "ada review trial script",
                "birch review trial script",
                "birch job run trial script --wait",
            ]
        );
    }
}
