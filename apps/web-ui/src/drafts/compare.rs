//! Compares any two versions of a contract or document side by side.

use askama::{Template, filters::Safe};
use client::{ClientError, ContractState};
use serde::Deserialize;
use serde_json::Value;
use tasks::{
    CurrentText, Seal, TextKind,
    agreement::purpose::Purpose,
    voting::{check::unless_refused, decisions::SignedFile},
};

use super::removed;
use crate::{
    authors::TransactionAuthors,
    context::PageContext,
    document_view::{self, TimeLimit},
    error_page::{Refusal, Result},
    page::{PageLayout, Section, page},
    text::{escape, plain},
    text_pages::TextPage as _,
};

/// Maximum number of versions listed. The most recent are shown.
const MAX_VERSIONS: usize = 100;

#[derive(Template)]
#[template(path = "drafts/compare.html")]
struct DraftsComparePage<'a> {
    frame: PageLayout,
    now: &'a CurrentText,
    /// The listed versions, newest first.
    versions: &'a [ListedVersion],
    /// Total number of versions, including those not listed.
    total: usize,
    left: &'a str,
    right: &'a str,
    sides: Safe<String>,
    are_equal: bool,
    /// The purposes of the two versions, if they differ.
    purposes: Option<[&'static str; 2]>,
    is_sealed: bool,
}

struct ListedVersion {
    id: String,
    time: Option<i64>,
    author: Option<String>,
    is_agreed: bool,
    /// The ID of the replaced contract, if this is its agreed text.
    replaced: Option<String>,
}

impl ListedVersion {
    fn name(&self) -> &str {
        self.replaced.as_ref().unwrap_or(&self.id)
    }

    /// Returns a plain-text label for this version in a drop-down list.
    fn label(&self) -> String {
        let author = self.author.as_ref().map(|author| format!(", {author}")).unwrap_or_default();
        let time = self.time.map(|time| format!(", {}", plain(time))).unwrap_or_default();
        format!("{}{}{author}{time}", self.name(), if self.is_agreed { ", agreed" } else { "" })
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct CompareQuery {
    left: String,
    right: String,
}

pub(super) async fn show(kind: TextKind, visit: PageContext, id: String, wanted: CompareQuery) -> Result {
    let service = visit.service();
    let now = match kind.read(service, &id).await {
        Err(why) => return removed::show(kind, &visit, &id, why).await,
        Ok(now) => now,
    };
    let drafts = service.draft_versions(now.draft())?.all().await?;
    let made = drafts
        .iter()
        .rev()
        .take(MAX_VERSIONS)
        .filter_map(|draft| Some((draft.by.as_ref()?.id.as_str(), draft.version.as_str())));
    let authors = TransactionAuthors::look_up(&visit, made).await;
    let mut versions: Vec<ListedVersion> = drafts
        .iter()
        .rev()
        .map(|draft| ListedVersion {
            id: draft.version.clone(),
            time: draft.time,
            author: draft.by.as_ref().map(|by| authors.get(&by.id, &draft.version).to_owned()),
            is_agreed: false,
            replaced: None,
        })
        .collect();
    let agreed = |text: &CurrentText, replaced| ListedVersion {
        id: text.version.clone(),
        time: None,
        author: None,
        is_agreed: true,
        replaced,
    };
    if now.state == ContractState::Accepted {
        versions.insert(0, agreed(&now, None));
    }
    let replaced = read_replaced(&now, &visit).await?;
    let total = versions.len() + usize::from(replaced.is_some());
    versions.truncate(MAX_VERSIONS);
    versions.extend(replaced.as_ref().map(|replaced| agreed(replaced, Some(replaced.id.clone()))));
    let known = |id: &str| versions.iter().position(|version| version.id == id);
    // The accepted text is identical to the last draft, so start the default comparison one version earlier.
    let latest = usize::from(now.state == ContractState::Accepted && total > 2);
    let right = known(&wanted.right).unwrap_or(latest);
    let left = known(&wanted.left).unwrap_or((right + 1).min(versions.len().saturating_sub(1)));
    let (Some(left), Some(right)) = (versions.get(left), versions.get(right)) else {
        return Err(Refusal::not_found(
            "There are no versions yet.",
            "The service may still be indexing its ledger. Try again shortly.",
        ));
    };
    let source = |version: &ListedVersion| replaced.as_ref().filter(|_| version.replaced.is_some()).unwrap_or(&now);
    let (one, other) =
        tokio::join!(version_text(source(left), &left.id, &visit), version_text(source(right), &right.id, &visit));
    let (one, left_purpose) = one?;
    let (other, right_purpose) = other?;
    // The service keeps only the latest version of sealed text, so show that version alone instead of a comparison.
    let is_sealed = now.seal != Seal::None;
    let sides = if is_sealed {
        document_view::document(&now.data)
    } else if [&one, &other].into_iter().any(|data| SignedFile::from_data(data).is_some()) {
        // A file has only a name and a digest to compare.
        let whole = |version: &ListedVersion, data| {
            format!("<h2>{}</h2>{}", escape(&version.label()), document_view::document(data).0)
        };
        Safe(whole(left, &one) + &whole(right, &other))
    } else {
        document_view::sides((&left.label(), &one), (&right.label(), &other), TimeLimit::start())
    };
    Ok(page(&DraftsComparePage {
        frame: visit.frame(Section::Contracts),
        now: &now,
        versions: &versions,
        total,
        left: &left.id,
        right: &right.id,
        sides,
        are_equal: one == other && left_purpose == right_purpose,
        purposes: (!is_sealed && left_purpose != right_purpose)
            .then(|| [left_purpose, right_purpose].map(|purpose| purpose.map_or("none", Purpose::name))),
        is_sealed,
    }))
}

/// Returns the accepted contract that `now` replaces, if the two texts can be compared.
async fn read_replaced(now: &CurrentText, visit: &PageContext) -> client::Result<Option<CurrentText>> {
    let Some(id) = now.known_terms().replaces.filter(|_| now.seal == Seal::None) else { return Ok(None) };
    let replaced = unless_refused(TextKind::Contract.read(visit.service(), &id).await)?;
    Ok(replaced.filter(|replaced| replaced.state == ContractState::Accepted && replaced.seal != Seal::Closed))
}

async fn version_text(now: &CurrentText, version: &str, visit: &PageContext) -> Result<(Value, Option<Purpose>)> {
    if now.version == version {
        return Ok((now.data.clone(), now.purpose));
    }
    match now.earlier_with_purpose(visit.service(), version).await {
        Ok((earlier, purpose)) => Ok((earlier.data, purpose)),
        Err(ClientError::Refused { status: 404, .. }) => Ok(("This version is no longer available.".into(), None)),
        Err(other) => Err(other.into()),
    }
}
