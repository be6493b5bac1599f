//! Approves what `cgs review` has shown.

/// Returns the arguments that approve the only item in the output of a `cgs review` without a terminal.
#[track_caller]
pub fn approval(shown: &str) -> Vec<&str> {
    let commands: Vec<&str> = shown.lines().filter_map(|line| line.strip_prefix("to approve: ")).collect();
    let [command] = commands[..] else { panic!("expected one item that can be approved:\n{shown}") };
    command.split(' ').skip_while(|word| *word != "review").collect()
}
