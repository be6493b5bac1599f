//! `cgs export`, which generates `consortium.yaml` from a running service.

use std::path::PathBuf;

use serde_json::json;
use tasks::{
    consortium::{CurrentState, agreed::Agreements, export::Export, text::NAME},
    error::Result,
};

use crate::context::Context;

/// Export the consortium's agreements to consortium.yaml
///
/// Writes DIR/consortium.yaml and the files it references, so that you can keep them in version
/// control. The export includes members, token issuers, accepted documents, and accepted contracts
/// with their terms, policies, scheduled policy replacements and options. Drafts, sealed contracts,
/// users and private keys are not exported. Use `cgs plan` to compare the files with the service.
///
///   cgs export agreements
///   cgs export agreements --replace          # update the files after a vote
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ExportArgs {
    /// Output directory, which is created if it does not exist
    #[arg(value_name = "DIR")]
    folder: PathBuf,
    /// Overwrite existing files that have different content
    #[arg(long)]
    replace: bool,
}

pub(crate) async fn run(args: &ExportArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let present = CurrentState::read(None, session).await?;
            let agreed = Agreements::new(&present, CurrentState::is_threshold_voted(session).await?)?;
            let export = Export::new(&agreed.consortium)?;
            let written = export.write(&args.folder, args.replace)?;
            if !agreed.left_out.is_empty() {
                let left_out = agreed.left_out.join(", ");
                context.note(format!("not exported: {left_out}"));
            }
            let file = args.folder.join(NAME);
            let value = json!({ "file": file, "written": written, "leftOut": agreed.left_out });
            context.show(&value, || {
                let file = file.display();
                match written.len() {
                    0 => format!("{file} is already up to date"),
                    1 => format!("exported the consortium to {file}"),
                    count => format!("exported the consortium to {file} ({count} files written)"),
                }
            })
        })
        .await
}
