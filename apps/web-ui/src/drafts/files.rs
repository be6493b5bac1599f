//! Downloads and uploads drafts as files. A downloaded text has its version in its name, so that edits made by others in
//! the meantime can be merged. A contract can also be any other file, of which only the name and the digest are kept.

use client::{ContractState, Service, TxId, sealed_commitment};
use crypto::ExposedKey;
use futures_util::future::join_all;
use http::StatusCode;
use serde_json::Value;
use tasks::{CurrentText, Seal, TextKind, voting::decisions::SignedFile};
use text_diff::sentence;

use super::{
    edit,
    effect::UploadPreview,
    fields::TermFields,
    lines,
    merge::{EditedText, locked_reason, merge, merge_base},
    new::{NewDraftForm, render_form},
};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    form::{MultipartForm, UploadedFile},
    page,
};

/// Maximum size of a form with a contract's file.
pub(crate) const MAX_UPLOAD_BYTES: usize = SignedFile::MAX_BYTES + (4 << 20);

/// Maximum size of a file that is read as a text.
const MAX_TEXT_BYTES: usize = 16 << 20;

/// Maximum number of recent versions with which an uploaded file is compared.
const MAX_COMPARED: usize = 20;

/// Serves a contract or document as a file download.
pub(super) async fn download(kind: TextKind, visit: PageContext, id: String) -> Result {
    let now = kind.read(visit.service(), &id).await?;
    if now.seal == Seal::Closed && sealed_commitment(&now.data).is_some() {
        let why = "Only the parties can read it, and you are not a party.";
        return Err(Refusal::new(StatusCode::FORBIDDEN, "The text is sealed.", why));
    }
    // An accepted text is downloaded as it was signed, so that its digest is the one in the audit report.
    let is_signed = now.state == ContractState::Accepted && now.seal == Seal::None;
    let text = if is_signed { now.recorded_text() } else { text_diff::editable(&now.data).0 };
    let disposition = format!("attachment; filename=\"{}-{}.txt\"", file_stem(&id), now.version);
    Ok(page::download("text/plain; charset=utf-8", disposition, text.into_bytes()))
}

/// What an uploaded file gives to a draft.
enum Upload {
    Text(String),
    File(SignedFile),
}

impl Upload {
    /// Reads the form's file, or says why it cannot be used.
    fn read(form: &MultipartForm, kind: TextKind) -> Result<(Self, &str), String> {
        let UploadedFile { name, content, .. } = form.file("file").ok_or("Choose a file first.")?;
        let is_small = content.len() <= MAX_TEXT_BYTES;
        if is_small && ExposedKey::find(content).is_some() {
            return Err("This file contains a private key, which must stay secret, so it was not imported.".into());
        }
        let read = match kind == TextKind::Contract && !SignedFile::is_text(name) {
            true => SignedFile::new(name, content).map(Self::File).map_err(|why| why.to_string()),
            false if is_small => {
                strict_input::text::decode(content.to_vec()).map(Self::Text).map_err(|why| why.to_string())
            }
            false => Err(format!("the text is larger than {} MiB", MAX_TEXT_BYTES >> 20)),
        };
        Ok((read.map_err(|why| sentence(&why))?, name))
    }
}

/// Returns the file that an editor's content stands for.
pub(super) fn file_in(text: &str) -> Option<SignedFile> {
    SignedFile::from_data(&serde_json::from_str(text).ok()?)
}

/// Returns the base file name for a draft, without the version.
fn file_stem(id: &str) -> String {
    id.chars().filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c)).collect()
}

/// Returns the version from which a file was created, using its name, such as `trial-2.31 (1).txt`.
fn source_version(id: &str, name: &str) -> Option<TxId> {
    let (_, rest) = name.split_once(&format!("{}-", file_stem(id)))?;
    let version = rest.split(|c: char| !c.is_ascii_digit() && c != '.').next()?;
    version.trim_end_matches('.').parse().ok()
}

/// Returns the version whose lines best match `text`. Users can rename the file that they have downloaded.
async fn find_nearest_version(now: &CurrentText, service: &Service, text: &str) -> client::Result<TxId> {
    let versions = service.draft_versions(now.draft())?.all().await?;
    let versions = versions.iter().rev().filter(|version| version.version != now.version);
    let earlier = versions.take(MAX_COMPARED).map(|version| now.earlier(service, &version.version));
    let earlier = join_all(earlier.collect::<Vec<_>>()).await;
    let earlier = earlier.into_iter().flatten().map(|draft| (draft.version, draft.data));
    let mut versions = vec![(now.version.clone(), now.data.clone())];
    versions.extend(earlier);
    let version = most_similar_version(text, &versions).unwrap_or(&now.version);
    version.parse().map_err(|_| client::ClientError::Malformed {
        what: "the version",
        why: "expected a transaction ID, such as 2.31".into(),
    })
}

/// Returns the version most similar to `text`. `versions` must be newest first. Ties go to the oldest version, so that
/// a clause changed in both the file and a later version becomes a conflict instead of being silently overwritten.
fn most_similar_version<'a>(text: &str, versions: &'a [(String, Value)]) -> Option<&'a str> {
    let of_file = lines::normalized_lines(text);
    let difference = |data: &Value| {
        let of_version = lines::normalized_lines(&text_diff::editable(data).0);
        of_file.symmetric_difference(&of_version).count()
    };
    let (_, oldest) = versions.iter().rev().min_by_key(|(_, data)| difference(data))?;
    // Among versions with identical text, choose the newest, since nothing changed between them.
    let (version, _) = versions.iter().find(|(_, data)| data == oldest)?;
    Some(version)
}

/// Loads an uploaded file into the draft editor, as an edit of the version from which the file was created.
pub(super) async fn upload(kind: TextKind, visit: PageContext, id: String, form: MultipartForm) -> Result {
    let now = kind.read(visit.service(), &id).await?;
    if now.state != ContractState::Draft {
        return Err(Refusal::conflict("This text cannot be edited.", locked_reason(&now).unwrap_or_default()));
    }
    let present = EditedText::from_current(&now);
    let (text, name) = match Upload::read(&form, kind) {
        Ok((Upload::Text(text), name)) => (text, name),
        Ok((Upload::File(file), _)) => {
            let remarks = vec![sentence(&file.advice())];
            let changed = EditedText { text: file.to_data().to_string(), json: true, remarks, ..present };
            return Ok(edit::render_editor(&visit, kind, &id, &changed, None));
        }
        Err(why) => return Ok(edit::render_editor(&visit, kind, &id, &present, Some(&why))),
    };
    let mut remarks = Vec::new();
    let mut version = source_version(&id, name);
    if version.is_none() && now.seal == Seal::None {
        let found = find_nearest_version(&now, visit.service(), &text).await?;
        if found.to_string() != now.version {
            remarks.push(format!(
                "The file does not record which version it is based on. It most closely matches version {found}, so \
                 changes that others made after that version have been kept."
            ));
        }
        version = Some(found);
    } else if version.is_none() {
        remarks.push(
            "The file does not record which version it is based on. If anyone has saved a version since you \
             downloaded the file, their changes will be lost. Compare the texts before you save."
                .into(),
        );
    }
    // The service keeps only the latest version of sealed text, so concurrent edits cannot be merged.
    if now.seal != Seal::None && version.is_some_and(|version| version.to_string() != now.version) {
        let why = "Someone has saved a newer version since you downloaded this file, and changes to a sealed text \
             cannot be merged. Download the latest version and make your changes again.";
        return Ok(edit::render_editor(&visit, kind, &id, &present, Some(why)));
    }
    let version = version.map_or(now.version.clone(), |version| version.to_string());
    let mut effect = None;
    if now.data.is_string() {
        // For the preview, first merge in any edits that others have saved since the file's version.
        let mine = Value::from(text.as_str());
        let after = match version == now.version {
            true => mine,
            false => merge(&merge_base(visit.service(), &now, &version).await?, &mine, &now.data).0,
        };
        effect = Some(UploadPreview::new(&now.data, &after));
    }
    let changed = EditedText {
        text,
        version,
        before: present.before,
        is_from_file: true,
        remarks,
        effect,
        ..EditedText::default()
    };
    Ok(edit::render_editor(&visit, kind, &id, &changed, None))
}

/// Loads an uploaded file into the form for a new draft.
pub(super) async fn upload_new(visit: PageContext, form: MultipartForm) -> Result {
    let mut new = NewDraftForm::from_form(form.texts());
    new.load_contract_seal(visit.service()).await?;
    let fields = TermFields::from_form(form.texts());
    let (upload, name) = match Upload::read(&form, new.kind()) {
        Ok(read) => read,
        Err(why) => return Ok(render_form(&visit, &new, &fields, Some(&why))),
    };
    if new.id.is_empty() {
        let name = name.rsplit_once('.').map_or(name, |(name, _)| name);
        let is_plain = |c: &char| c.is_ascii_alphanumeric() || " ._-".contains(*c);
        new.id = name.chars().filter(is_plain).collect::<String>().trim_start_matches('.').to_owned();
    }
    let has_text = !new.text.trim().is_empty() && file_in(&new.text).is_none();
    new.text = match upload {
        Upload::File(file) => {
            new.remarks.push(sentence(&file.advice()));
            new.remarks.extend(has_text.then(|| "The file has replaced the text that you had entered.".to_owned()));
            file.to_data().to_string()
        }
        Upload::Text(text) => {
            if has_text && new.text != text {
                new.remarks.push("The imported text has replaced the text that you had entered.".into());
                new.effect = Some(UploadPreview::new(&Value::from(new.text.as_str()), &Value::from(text.as_str())));
            }
            text
        }
    };
    Ok(render_form(&visit, &new, &fields, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn source_version_is_read_from_file_name() {
        let version = |name: &str| source_version("trial 7", name).map(|version| version.to_string());
        for name in ["Copy of trial7-2.31 (1).txt", "trial7-2.31.txt", "trial7-2.31, Lea.txt"] {
            assert_eq!(version(name).as_deref(), Some("2.31"), "{name}");
        }
        assert_eq!(version("contract-2026.txt"), None);
    }

    #[test]
    fn unversioned_file_does_not_overwrite_later_edits() {
        let text = |clause: &str| format!("Purpose.\n\n{clause}\n\nSupervision.");
        let versions = [("2.40", "Data go after 14 days."), ("2.31", "Data stay."), ("2.30", "Data stay.")];
        let versions = versions.map(|(version, clause)| (version.to_owned(), Value::from(text(clause))));
        let found = |clause: &str| most_similar_version(&text(clause), &versions);
        assert_eq!(found("Nobody keeps them."), Some("2.31"));
        assert_eq!(found("Data go after 14 days.\n\nCosts."), Some("2.40"));
    }
}
