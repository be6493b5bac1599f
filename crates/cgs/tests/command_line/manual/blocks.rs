//! Extracts the code blocks from a page of the manual and turns them into a shell script.

use std::fmt::Write as _;

/// The annotations that follow the language in a code block's info string.
struct BlockAnnotations<'a> {
    /// The user who runs the block, and the machine if it is not their own workstation, such as `ada` or `ada@node-2`.
    who: &'a str,
    /// Setup functions from `world.sh` to run before the block.
    setups: Vec<&'a str>,
    /// The exit code that the page says the block ends with.
    exit: u8,
    /// Whether the block's last command keeps running in the background.
    stays: bool,
    /// If set, the block is not a script but content that the reader saves to this file.
    file: Option<&'a str>,
}

impl<'a> BlockAnnotations<'a> {
    /// Parses a code block's info string. Returns `None` for blocks that are not meant to be run.
    fn parse(info: &'a str) -> Option<Self> {
        let mut words = info.split_whitespace();
        let language = words.next()?;
        let who = words.next().filter(|who| *who != "untyped")?;
        let mut block = Self { who, setups: Vec::new(), exit: 0, stays: false, file: None };
        for word in words {
            match word.split_once('=') {
                Some(("with", functions)) => block.setups = functions.split(',').collect(),
                Some(("exit", code)) => block.exit = code.parse().unwrap(),
                Some(("file", name)) => block.file = Some(name),
                None if word == "stays" => block.stays = true,
                _ => panic!("unknown word in ```{info}: {word}"),
            }
        }
        assert!(language == "sh" || block.file.is_some(), "```{info}: which file has this text?");
        Some(block)
    }

    /// Appends the shell code that runs this block to `script`.
    fn write(&self, place: &str, text: &str, script: &mut String) {
        let Self { who, exit, .. } = self;
        let mut line = |words: std::fmt::Arguments<'_>| writeln!(script, "{words}").unwrap();
        line(format_args!("echo '=== {place}: {who}'"));
        for setup in &self.setups {
            line(format_args!("{setup}"));
        }
        line(format_args!("as {}", who.replace('@', " ")));
        match self.file {
            Some(file) => line(format_args!("cat > {file} <<'END OF BLOCK'\n{text}END OF BLOCK")),
            None if self.stays => {
                line(format_args!("(\n{text}) > \"$world/stays-$((++started))\" 2>&1 &\nstays {place}"))
            }
            None if *exit == 0 => line(format_args!("{text}")),
            // Use a subshell, because the shell ignores `set -e` in a command whose status is tested.
            None => line(format_args!("set +e\n(\nset -e\n{text})\nended $? {exit}\nset -e")),
        }
    }
}

/// Returns a script that runs all of a page's code blocks, using the functions from `world.sh`.
pub(super) fn script(page: &str, text: &str) -> String {
    let mut script = String::new();
    let mut prose = String::new();
    let mut exits = Vec::new();
    let mut lines = text.lines().enumerate();
    while let Some((number, line)) = lines.next() {
        let Some((indent, info)) = line.split_once("```").filter(|(indent, _)| indent.trim().is_empty()) else {
            writeln!(prose, "{line}").unwrap();
            continue;
        };
        let content = lines.by_ref().map(|(_, line)| line.strip_prefix(indent).unwrap_or(line));
        let content = content.take_while(|line| *line != "```").fold(String::new(), |text, line| text + line + "\n");
        let place = format!("{page}:{}", number + 1);
        match BlockAnnotations::parse(info) {
            Some(block) => {
                block.write(&place, &content, &mut script);
                exits.push((place, block.exit));
            }
            None => writeln!(script, "echo '=== {place}: {info}'").unwrap(),
        }
    }
    for (place, exit) in exits.into_iter().filter(|(_, exit)| *exit != 0) {
        let is_announced = [format!("exit code {exit}"), format!("| {exit} |")].iter().any(|text| prose.contains(text));
        assert!(is_announced, "{place}: the page does not tell its readers of exit code {exit}");
    }
    script
}

#[test]
fn block_annotations_select_user_setup_and_exit_code() {
    let page = "1.  Do it:\n\n    ```sh ada@node-2 with=service,trial exit=11\n    cgs status\n    ```\n\nIt ends with exit code 11.\n";
    let script = script("a.md", page);
    assert!(
        script.contains("service\ntrial\nas ada node-2\nset +e\n(\nset -e\ncgs status\n)\nended $? 11\n"),
        "{script}"
    );
    let untyped = "```sh untyped needs systemd\nsystemctl start cgs\n```\n";
    assert!(!self::script("a.md", untyped).contains("systemctl"));
}
