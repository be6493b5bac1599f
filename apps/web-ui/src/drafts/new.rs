//! Creates a new contract or document draft.

use askama::Template;
use axum::{extract::Query, response::Response};
use client::{Service, sealed_commitment};
use itertools::Itertools;
use protocol::{codes, terms::Terms};
use serde::{Deserialize, de::value::MapDeserializer};
use serde_json::Value;
use tasks::{
    DraftDetails, TextKind,
    agreement::{
        amendment::Amendable,
        drafting::{DraftAnswers, DraftPlan, DraftQuestion, DraftRequest, Origin},
        terms::is_sealed,
    },
    title,
};

use super::{
    effect::UploadPreview,
    fields::TermFields,
    form_page::form_page,
    merge::parse,
    naming::{is_valid_name, suggest_name},
    readers::{self, Disclosure, DisclosureRequest, has_sealed_text},
    removed,
    terms::{self, Voters, voters},
};
use crate::{
    context::PageContext,
    error_page::Result,
    page::{PageLayout, Section, redirect_to},
    text_pages::TextPages as _,
};

/// The codes with which the service refuses a draft whose name belongs to an accepted contract or document.
const ACCEPTED_CODES: [&str; 3] =
    [codes::CONTRACT_ALREADY_ACCEPTED, codes::DOCUMENT_ALREADY_ACCEPTED, codes::USER_DOCUMENT_ALREADY_ACCEPTED];

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct NewDraftForm {
    /// `document` or `user-document`. Any other value means a contract.
    kind: String,
    /// The contract to which a new document belongs.
    contract: String,
    pub(super) id: String,
    pub(super) text: String,
    /// The accepted contract that this draft will replace.
    after: String,
    /// The removed draft that is being recreated.
    again: String,
    /// Set to `text` for content that looks like JSON but is meant as plain text.
    #[serde(rename = "as")]
    form: String,
    /// Name of an existing sealed contract that the new draft accompanies. The draft gets the same parties as that
    /// contract.
    beside: String,
    /// Set to `yes` to confirm that all members may read an annex to a sealed contract.
    open: String,
    /// Set to `yes` to allow a contract without reviewers.
    unreviewed: String,
    /// Whether the contract to which the document belongs is sealed.
    #[serde(skip)]
    has_sealed_contract: bool,
    /// Notes for the user about the uploaded file.
    #[serde(skip)]
    pub(super) remarks: Vec<String>,
    /// A preview of how the uploaded file changes the text that was in the editor.
    #[serde(skip)]
    pub(super) effect: Option<UploadPreview>,
}

#[derive(Template)]
#[template(path = "drafts/new.html")]
struct DraftsNewPage<'a> {
    frame: PageLayout,
    kind: TextKind,
    new: &'a NewDraftForm,
    /// The terms fields, used when the draft is a contract.
    fields: &'a TermFields,
    members: Voters<'a>,
    has_parties: bool,
    problem: Option<&'a str>,
}

impl NewDraftForm {
    pub(super) fn from_form(form: &[(String, String)]) -> Self {
        let fields = form.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        Self::deserialize(MapDeserializer::<_, serde::de::value::Error>::new(fields)).unwrap_or_default()
    }

    /// Looks up whether the document's contract is sealed, and sets `has_sealed_contract`.
    pub(super) async fn load_contract_seal(&mut self, service: &Service) -> client::Result<()> {
        let contract = self.contract.trim();
        if self.kind() != TextKind::Contract && !contract.is_empty() {
            self.has_sealed_contract = has_sealed_text(contract, service).await?;
        }
        Ok(())
    }

    pub(super) fn kind(&self) -> TextKind {
        match self.kind.as_str() {
            "document" => TextKind::Document,
            "user-document" => TextKind::UserDocument,
            _ => TextKind::Contract,
        }
    }

    /// Returns whether the text looks like JSON but does not parse, in which case the page asks which format is
    /// intended.
    fn is_format_ambiguous(&self) -> bool {
        looks_like_json(&self.text) && parse(&self.text, true).is_err()
    }

    /// Returns the name with spaces replaced by hyphens, as the service requires.
    fn name(&self) -> String {
        self.id.split_whitespace().join("-")
    }

    /// Replaces an invalid name with a name derived from it or from the text's title. Returns a message for the user.
    async fn replace_invalid_name(
        &mut self,
        data: &Value,
        is_sealed: bool,
        service: &Service,
    ) -> client::Result<String> {
        let typed = std::mem::take(&mut self.id);
        let typed = typed.trim();
        // Names are public, so never derive one from the title of sealed text.
        let title = title(data).filter(|_| !is_sealed).unwrap_or_default();
        let source = if typed.is_empty() { title } else { typed };
        self.id = suggest_name(self.kind(), "", source, &self.text, service).await?;
        let why = if typed.is_empty() {
            "The draft needs a name.".to_owned()
        } else {
            format!(
                "“{typed}” is not a valid name. Names can contain only the letters A to Z, digits, dots and hyphens."
            )
        };
        let title = if typed.is_empty() || !title.is_empty() {
            ""
        } else {
            " You can put a title in any language on the first line of the text."
        };
        let name = &self.id;
        Ok(format!("{why} Save it as {name}, or choose another name.{title}"))
    }
}

pub(super) async fn form(visit: PageContext, Query(mut new): Query<NewDraftForm>) -> Result {
    if !new.beside.is_empty() {
        let sealed = terms::read_with_current_terms(visit.service(), &new.beside).await?;
        return Ok(render_form(&visit, &new, &TermFields::sealed_for_parties_of(&sealed), None));
    }
    if !new.again.is_empty()
        && let Some((last, purpose)) = removed::last_version(new.kind(), &new.again, visit.service()).await?
    {
        new.id.clone_from(&new.again);
        new.contract = last.contract_id.unwrap_or_default();
        if sealed_commitment(&last.data).is_none() {
            (new.text, _) = text_diff::editable(&last.data);
        }
        new.load_contract_seal(visit.service()).await?;
        return Ok(render_form(&visit, &new, &TermFields::from_draft("", last.terms.as_ref(), purpose), None));
    }
    new.load_contract_seal(visit.service()).await?;
    if new.after.is_empty() {
        return Ok(render_form(&visit, &new, &TermFields::default(), None));
    }
    let old = Amendable::read(&new.after, visit.service()).await??;
    let terms = old.next_terms(Terms::default())?.to_json().into();
    let fields = TermFields::from_draft("", Some(&terms), old.contract.purpose);
    let (text, _) = text_diff::editable(old.text()?);
    let unreviewed = if old.is_unreviewed() { "yes".into() } else { String::new() };
    Ok(render_form(&visit, &NewDraftForm { id: old.next_id(), text, unreviewed, ..new }, &fields, None))
}

pub(super) async fn save(visit: PageContext, form: Vec<(String, String)>, disclosure: Disclosure) -> Result {
    let mut new = NewDraftForm::from_form(&form);
    let fields = TermFields::from_form(&form);
    new.load_contract_seal(visit.service()).await?;
    if form.iter().any(|(name, value)| name == "file" && !value.is_empty()) {
        let why = "You chose a file but have not imported it. Choose the file again and select “Import”.";
        return Ok(render_form(&visit, &new, &fields, Some(why)));
    }
    if new.has_sealed_contract && new.open != "yes" {
        let why = "This contract is sealed, but all members can read an annex. Tick the box to allow this, or create a \
             sealed contract instead.";
        return Ok(render_form(&visit, &new, &fields, Some(why)));
    }
    let is_json = new.form != "text" && looks_like_json(&new.text);
    let old = match new.after.as_str() {
        "" => None,
        after => match Amendable::read(after, visit.service()).await? {
            Ok(old) => Some(old),
            Err(why) => return Ok(render_form(&visit, &new, &fields, Some(&format!("{why}.")))),
        },
    };
    // The terms without a form field come from the amended contract, or from the removed draft.
    let earlier = match (&old, new.again.as_str()) {
        (Some(old), _) => Some(old.next_terms(Terms::default())?.to_json().into()),
        (None, "") => None,
        (None, again) => {
            let last = removed::last_version(new.kind(), again, visit.service()).await?;
            last.and_then(|(last, _)| last.terms)
        }
    };
    let (mut data, terms) = match parse(&new.text, is_json).and_then(|data| Ok((data, fields.apply(earlier.as_ref())?)))
    {
        Ok(read) => read,
        Err(why) => return Ok(render_form(&visit, &new, &fields, Some(&why))),
    };
    // The download of a signed text includes its purpose, but the form chooses that of the draft.
    new.kind().take_purpose(&mut data);
    let kind = new.kind();
    let name = new.name();
    let is_sealed = is_sealed(Some(&terms));
    let details = DraftDetails {
        contract: Some(new.contract.trim().to_owned()),
        terms: Some(terms),
        purpose: fields.purpose.filter(|_| kind == TextKind::Contract),
        ..DraftDetails::default()
    };
    let origin = old.as_ref().map_or(Origin::None, |old| Origin::Amended(&old.contract));
    let request = DraftRequest { kind, id: &name, data: &data, details, is_purpose_chosen: true, origin };
    let plan = &match DraftPlan::read(request, visit.service()).await {
        Ok(plan) => plan,
        Err(why) => return Ok(render_form(&visit, &new, &fields, Some(&text_diff::sentence(&why.to_string())))),
    };
    let answers = DraftAnswers {
        allows_unreviewed: new.unreviewed == "yes",
        allows_disclosure: disclosure == Disclosure::Allowed,
    };
    match plan.question(answers) {
        Some(DraftQuestion::Unreviewed) => return Ok(render_form(&visit, &new, &fields, Some(terms::NO_REVIEWERS))),
        _ if !is_valid_name(kind, &name, visit.service()) => {
            let why = new.replace_invalid_name(&data, is_sealed, visit.service()).await?;
            return Ok(render_form(&visit, &new, &fields, Some(&why)));
        }
        Some(DraftQuestion::Disclosure { readers, sealed }) => {
            let request =
                DisclosureRequest { sealed, form: &form, disclose: "/ui/drafts/disclose", keep: "/ui/drafts/new" };
            return Ok(readers::confirm_disclosure(&visit, &readers, request));
        }
        None => {}
    }
    let is_saved = async || kind.read(visit.service(), &name).await.is_ok_and(|found| plan.is_saved_as(&found));
    match visit.session.signed(|service| async move { plan.apply(answers, &service).await }).await {
        Ok(_) => Ok(redirect_to(&kind.address(&name))),
        // The form was submitted twice, and the first submission saved the draft.
        Err(why) if why.status() == 409 && is_saved().await => Ok(redirect_to(&kind.address(&name))),
        Err(why) if why.status() == 409 || why.code().is_some_and(|code| ACCEPTED_CODES.contains(&code.as_str())) => {
            let why = format!("A {} with this name already exists. Choose another name.", new.kind().noun());
            Ok(render_form(&visit, &new, &fields, Some(&why)))
        }
        Err(why) => {
            crate::error_page::stop_if_blocked(&why, &new.name())?;
            let why = crate::error_page::user_message(&why);
            Ok(render_form(&visit, &new, &fields, Some(&why)))
        }
    }
}

/// Returns whether the input appears to be intended as JSON. Plain text can also start with a bracket, as in
/// `{Company A} and …`.
fn looks_like_json(text: &str) -> bool {
    let text = text.trim_start();
    let is_object = text
        .strip_prefix('{')
        .is_some_and(|rest| rest.trim_start().is_empty() || rest.trim_start().starts_with(['"', '}']));
    is_object || (text.starts_with('[') && parse(text, true).is_ok())
}

/// Renders the new-draft form, preserving the user's input if there is an error.
pub(super) fn render_form(
    visit: &PageContext,
    new: &NewDraftForm,
    fields: &TermFields,
    problem: Option<&str>,
) -> Response {
    let writing = DraftsNewPage {
        frame: visit.frame(Section::Contracts),
        kind: new.kind(),
        new,
        fields,
        members: voters(visit),
        has_parties: true,
        problem,
    };
    form_page(&writing, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_in_name_become_hyphens() {
        let new = NewDraftForm { id: " readmissions by  district ".into(), ..NewDraftForm::default() };
        assert_eq!(new.name(), "readmissions-by-district");
    }

    #[test]
    fn json_is_recognised_by_opening_characters() {
        for (text, expected) in [
            ("{\"a\": 1", true),
            (" [1]", true),
            ("[Draft] We agree", false),
            ("{Company A} and {Company B} agree", false),
            ("1. Purpose", false),
        ] {
            assert_eq!(looks_like_json(text), expected, "{text}");
        }
    }
}
