//! Shows how a job differs from one of its previous versions.

use askama::{Template, filters::Safe};
use tasks::jobs::{Fact, FileChange, FileChangeKind, JobDefinition, JobVersion, changed_facts, changed_files};

use super::{listing, urls};
use crate::{context::PartContext, error_page::Result, page::render_part};

#[derive(Template)]
#[template(path = "jobs/changes.html")]
struct ChangesSection<'a> {
    previous: &'a JobVersion,
    has_signed: Option<bool>,
    files: Vec<FileChange>,
    removed: Vec<Fact>,
    added: Vec<Fact>,
}

/// Renders the changes. `has_signed` says whether the viewer signed `previous`, and is `None` in an author's preview.
pub(super) fn section(
    context: &PartContext,
    previous: &JobVersion,
    has_signed: Option<bool>,
    new: &JobDefinition,
) -> Result<Safe<String>> {
    let (removed, added) = changed_facts(&previous.definition, new, &context.names);
    render_part(&ChangesSection {
        previous,
        has_signed,
        files: changed_files(&previous.definition, new),
        removed,
        added,
    })
}
