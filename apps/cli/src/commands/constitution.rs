//! `cgs constitution`, which shows and changes the consortium's rules.

use std::path::{Path, PathBuf};

use cgs_node::script_hosts;
use client::Action;
use itertools::Itertools;
use sandbox::{Budget, DEFAULT_CONSTITUTION_FILES, Pool, check_constitution};
use serde_json::json;
use tasks::{
    error::{Result, TaskError, bail, usage},
    files,
};

use crate::{
    context::{Context, Session},
    support::{gate::AcceptArgs, voting::ProposeOptions},
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ConstitutionCommand {
    Show(ShowArgs),
    Diff(DiffArgs),
    Propose(ProposeArgs),
}

/// Show the current constitution
///
///   cgs constitution show
///   cgs constitution show --to constitution.js    # save a copy to edit and propose
///   cgs constitution show --shipped --to shipped.js
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ShowArgs {
    /// Show the default constitution that ships with this cgs version, which may define more actions than the current
    /// one
    #[arg(long)]
    shipped: bool,
    /// Save the constitution to this file
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Overwrite the file even if it has different content
    #[arg(long, requires = "to")]
    force: bool,
}

/// Compare the current constitution with another constitution
///
/// By default, compares with the constitution that ships with this cgs version. If you pass several
/// files, they are concatenated in the order given. If you pass a directory, its files must have the
/// same names as the parts of the default constitution. They are concatenated in the standard order.
///
///   cgs constitution diff
///   cgs constitution diff constitution.js
///   cgs constitution diff constitution/
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct DiffArgs {
    /// One or more files, or a directory of constitution parts [default: the constitution that ships with this cgs
    /// version]
    #[arg(value_name = "PATH")]
    paths: Vec<PathBuf>,
}

/// Propose a new constitution
///
/// Checks that the constitution is a module that exports validate, resolve and apply, then shows the
/// diff and the digest. If you do not pass a path, the constitution that ships with this cgs version
/// is proposed. Accepting the proposal drops all other open proposals.
///
/// A vote for a constitution that cgs never released needs --accept custom-rules.
///
///   cgs constitution propose --vote
///   cgs constitution propose constitution.js --vote
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ProposeArgs {
    /// One or more files, or a directory of constitution parts [default: the constitution that ships with this cgs
    /// version]
    #[arg(value_name = "PATH")]
    paths: Vec<PathBuf>,
    #[command(flatten)]
    proposing: ProposeOptions,
    #[command(flatten)]
    accept: AcceptArgs,
}

pub(crate) async fn run(verb: &ConstitutionCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            ConstitutionCommand::Show(args) => show(args, session, context).await,
            ConstitutionCommand::Diff(args) => difference(args, session, context).await,
            ConstitutionCommand::Propose(args) => {
                args.accept.deposit(session, context, async |session| propose(args, session, context).await).await
            }
        })
        .await
}

async fn show(args: &ShowArgs, session: &Session, context: &Context) -> Result {
    let text = if args.shipped { sandbox::DEFAULT_CONSTITUTION.to_owned() } else { session.constitution().await? };
    let shipped = text == sandbox::DEFAULT_CONSTITUTION;
    let digest = crypto::sha256_hex(&text);
    let Some(file) = &args.to else {
        let value = json!({ "digest": digest, "shipped": shipped, "constitution": text });
        return context.show(&value, || text.clone());
    };
    if !args.force && has_other_content(file, &text) {
        files::refuse_key(file)?;
        bail!(
            "refusing to overwrite {}, because it has different content and may contain your edits. Use --force to \
             overwrite it, or choose another file name",
            file.display()
        );
    }
    files::save(file, &text)?;
    let value = json!({ "digest": digest, "shipped": shipped, "file": file });
    context.show(&value, || {
        let whose = if shipped { "matches the default constitution" } else { "DIFFERS from the default constitution" };
        format!("wrote the constitution to {}; it {whose}, {digest}", file.display())
    })
}

/// Returns `true` if writing `text` would overwrite different, non-empty content in the file.
fn has_other_content(file: &Path, text: &str) -> bool {
    let has_content = file.metadata().is_ok_and(|found| found.is_file() && found.len() > 0);
    has_content && !std::fs::read(file).is_ok_and(|content| content == text.as_bytes())
}

async fn difference(args: &DiffArgs, session: &Session, context: &Context) -> Result {
    let (new, name) = load_constitution(&args.paths)?;
    let digest = crypto::sha256_hex(&new);
    let current = session.constitution().await?;
    let difference = difference_between(&current, &new, &name);
    let value = json!({ "equal": current == new, "digest": digest, "diff": difference });
    context.show(&value, || match difference.as_str() {
        "" => format!("no differences: {digest}"),
        difference => format!("{difference}\ndigest: {digest}"),
    })
}

/// Returns a constitution and its display name, read from `paths`, or the default constitution if `paths` is empty.
fn load_constitution(paths: &[PathBuf]) -> Result<(String, String)> {
    Ok(match paths {
        [] => (sandbox::DEFAULT_CONSTITUTION.to_owned(), "shipped with cgs".to_owned()),
        paths => (read(paths)?, names(paths)),
    })
}

fn difference_between(current: &str, new: &str, name: &str) -> String {
    text_diff::texts("this service", name, current, new)
}

fn names(paths: &[PathBuf]) -> String {
    paths.iter().map(|path| path.display()).join(" ")
}

async fn propose(args: &ProposeArgs, session: &Session, context: &Context) -> Result {
    let (new, name) = load_constitution(&args.paths)?;
    let digest = crypto::sha256_hex(&new);
    check(&new)?;
    let current = session.constitution().await?;
    if current == new {
        bail!("nothing to propose: this is already the current constitution ({digest})");
    }
    let difference = difference_between(&current, &new, &name);
    if !context.output.is_json() {
        context.show(&(), || format!("{difference}\ndigest: {digest}\n"))?;
    }
    let actions = [Action::set_constitution(&new)];
    args.proposing.check_vote(&actions, session).await?;
    let made = session.propose(&actions).await?;
    let outcome = args.proposing.vote_if_asked(session, made, &actions).await?;
    outcome.show(json!({ "digest": digest, "diff": difference }), context)?;
    outcome.check()
}

/// Concatenates files as a node does when creating a service. A single directory is read as the parts of the default
/// constitution.
fn read(paths: &[PathBuf]) -> Result<String> {
    match paths {
        [directory] if directory.is_dir() => read_parts(directory),
        files => files.iter().map(|file| files::text(file)).collect(),
    }
}

/// Concatenates the constitution parts in a directory, in the order of the default constitution. Any other `.js` file
/// is an error, because its position is undefined.
fn read_parts(directory: &Path) -> Result<String> {
    let mut there = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(TaskError::file(directory))? {
        let name = entry.map_err(TaskError::file(directory))?.file_name().to_string_lossy().into_owned();
        if Path::new(&name).extension().is_some_and(|extension| extension == "js") {
            there.push(name);
        }
    }
    let known = |name: &String| DEFAULT_CONSTITUTION_FILES.iter().any(|(part, _)| part == name);
    if let Some(other) = there.iter().find(|name| !known(name)) {
        bail!(
            "{other} in {} is not part of the default constitution, so cgs cannot determine the order of the files. \
             Pass the files individually, in order",
            directory.display()
        );
    }
    if there.is_empty() {
        bail!("no .js files found in {}", directory.display());
    }
    let mut text = String::new();
    for (name, _) in DEFAULT_CONSTITUTION_FILES.iter().filter(|(name, _)| there.iter().any(|file| file == name)) {
        text += &files::text(&directory.join(name))?;
        text.push('\n');
    }
    Ok(text)
}

/// Validates the constitution by loading it in a sandboxed process, as the service would (D3).
fn check(text: &str) -> Result {
    let wrong = |why: String| usage!("the constitution is invalid and was not proposed: {why}");
    let pool = Pool::new(script_hosts()).map_err(|why| wrong(why.to_string()))?;
    check_constitution(&pool, "proposing", text, &mut Budget::default()).map_err(|why| wrong(why.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_of_default_parts_equals_default_constitution() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str| directory.path().join(name);
        let read = || read(&[directory.path().to_owned()]);
        assert!(read().unwrap_err().to_string().contains("no .js files"));
        for (name, text) in DEFAULT_CONSTITUTION_FILES {
            std::fs::write(file(name), text).unwrap();
        }
        std::fs::write(file("README.md"), "not a part").unwrap();
        assert_eq!(read().unwrap(), sandbox::DEFAULT_CONSTITUTION);
        std::fs::write(file("own.js"), "").unwrap();
        assert!(read().unwrap_err().to_string().contains("own.js"));
    }

    #[test]
    fn files_are_concatenated_in_given_order() {
        let directory = tempfile::tempdir().unwrap();
        let [one, two] = ["b.js", "a.js"].map(|name| directory.path().join(name));
        std::fs::write(&one, "1\n").unwrap();
        std::fs::write(&two, "2").unwrap();
        assert_eq!(read(&[one.clone(), two]).unwrap(), "1\n2");
        assert!(read(&[one, directory.path().join("gone.js")]).unwrap_err().to_string().contains("gone.js"));
    }
}
