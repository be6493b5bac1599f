//! Per-request context for page handlers: the service, the members' names and the data for the shared page layout.

use std::ops::Deref;

use agent::Session;
use askama::filters::Safe;
use axum::extract::FromRequestParts;
use client::{DraftId, Inbox, InboxItem, Member, Names, Service};
use http::request::Parts;
use tasks::voting::decisions::Viewer;

use crate::{
    error_page::{Refusal, Result},
    page::{PageFooter, PageLayout, Section},
    read_marks::DraftReadState,
    simulation::Guidance,
    state::Site,
    text::{first_names, segment},
};

/// Maximum number of contracts or documents whose details are fetched concurrently.
pub(crate) const MAX_CONCURRENT_FETCHES: usize = 64;

/// Request context for a page fragment: the service session and the members' names.
#[derive(Debug)]
pub(crate) struct PartContext {
    pub(crate) site: Site,
    pub(crate) session: Session,
    pub(crate) members: Vec<Member>,
    pub(crate) names: Names,
}

impl PartContext {
    /// Returns the display name of each member.
    pub(crate) fn names_of(&self, ids: impl IntoIterator<Item = impl AsRef<str>>) -> Vec<String> {
        ids.into_iter().map(|id| self.names.of(id.as_ref()).to_owned()).collect()
    }

    /// Lists members by name, as HTML.
    pub(crate) fn list_members(&self, ids: impl IntoIterator<Item = impl AsRef<str>>) -> Safe<String> {
        first_names(&self.names_of(ids), "/ui/members")
    }

    /// Returns the service client, for requests that need no signature.
    pub(crate) fn service(&self) -> &Service {
        self.session.service()
    }

    /// Returns the viewer's read history for a contract or document.
    pub(crate) fn read_state<'a>(&'a self, draft: DraftId<'a>) -> DraftReadState<'a> {
        self.site.readings.for_draft(draft, self.service())
    }

    /// Returns the viewer, for a page that has no [`PageContext`].
    pub(crate) async fn fetch_viewer(&self) -> client::Result<Viewer<'_>> {
        Ok(self.viewer_under(self.site.has_default_constitution(self.service()).await?))
    }

    fn viewer_under(&self, has_shipped_rules: bool) -> Viewer<'_> {
        Viewer {
            service: self.service(),
            me: self.session.member_id(),
            members: &self.members,
            names: &self.names,
            has_shipped_rules,
        }
    }

    /// Looks up a member by ID.
    ///
    /// # Errors
    /// Returns a 404 refusal for an unknown ID.
    pub(crate) fn member(&self, id: &str) -> Result<&Member> {
        self.members.iter().find(|member| member.id == id).ok_or_else(|| {
            let detail = "The member may have been removed, or the URL may be incomplete.";
            Refusal::not_found("Member not found.", detail)
        })
    }

    /// Returns the viewer's own member record, or `None` if the viewer is a user rather than a member.
    pub(crate) fn my_record(&self) -> Option<&Member> {
        self.members.iter().find(|member| self.is_me(&member.id))
    }

    /// Returns whether `id` is the viewer's member ID.
    pub(crate) fn is_me(&self, id: &str) -> bool {
        self.session.member_id() == Some(id)
    }

    /// Returns whether the viewer is a member that has joined, and so can make proposals.
    pub(crate) fn has_joined(&self) -> bool {
        self.my_record().is_some_and(Member::is_active)
    }

    /// Returns the viewing member's name, or "User" for a non-member.
    pub(crate) fn me(&self) -> &str {
        self.session.member_id().map_or("User", |id| self.names.of(id))
    }
}

impl FromRequestParts<Site> for PartContext {
    type Rejection = Refusal;

    async fn from_request_parts(_: &mut Parts, site: &Site) -> Result<Self> {
        let session = site.session().await?;
        let members = session.service().members().await?;
        Ok(Self { site: site.clone(), names: crate::names::display_names(&members), session, members })
    }
}

/// Request context for a full page, which adds the data shown in the shared page layout.
#[derive(Debug)]
pub(crate) struct PageContext {
    context: PartContext,
    pub(crate) inbox: Inbox,
    pub(crate) has_shipped_rules: bool,
    guidance: Option<Guidance>,
}

impl Deref for PageContext {
    type Target = PartContext;

    fn deref(&self) -> &PartContext {
        &self.context
    }
}

impl PageContext {
    /// Lets the sections of a page share their reads. The page must not poll for a change.
    pub(crate) fn sharing_reads(mut self) -> Self {
        self.context.session.share_reads();
        self
    }

    pub(crate) fn viewer(&self) -> Viewer<'_> {
        self.viewer_under(self.has_shipped_rules)
    }

    /// Builds the shared layout for a page in `section`.
    pub(crate) fn frame(&self, section: Section) -> PageLayout {
        PageLayout {
            me: self.me().to_owned(),
            section: Some(section),
            inbox: Some(self.inbox.items.len() + crate::user::approvals_needing_attention()),
            foot: Some(PageFooter {
                checked: self.session.pinned().map(|pinned| (pinned.at, pinned.transaction)),
                has_shipped_rules: self.has_shipped_rules,
                member: self.session.member_id().map(str::to_owned),
            }),
            guidance: self.guidance.clone(),
            notices: self.site.notices.take(),
            form_token: self.site.form_token().to_owned(),
        }
    }
}

impl FromRequestParts<Site> for PageContext {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, site: &Site) -> Result<Self> {
        let session = site.session().await?;
        let service = session.service();
        let (members, inbox, rules) =
            tokio::join!(service.members(), actionable_inbox(service), site.has_default_constitution(service));
        let members = members?;
        let mut visit = Self {
            guidance: None,
            inbox: inbox?,
            has_shipped_rules: rules?,
            context: PartContext { site: site.clone(), names: crate::names::display_names(&members), session, members },
        };
        site.set_member_name(visit.me());
        if let Some(simulation) = &site.tools.simulation {
            visit.guidance = simulation.guidance(visit.me(), parts.uri.path(), visit.service()).await;
        }
        Ok(visit)
    }
}

/// Returns the caller's inbox, excluding items that the caller cannot act on yet and items that are waiting for a
/// second approver. Every page loads the inbox, so it includes only the recently approved results.
pub(crate) async fn actionable_inbox(service: &Service) -> client::Result<Inbox> {
    service.recent_inbox().await.map(keep_actionable)
}

/// Removes the items that [`actionable_inbox`] excludes.
pub(crate) fn keep_actionable(mut inbox: Inbox) -> Inbox {
    let awaits =
        |item: &InboxItem| !item.awaits_others() && !crate::user::is_awaiting_approval(&agent::item_page(item));
    inbox.items.retain(awaits);
    inbox
}

/// Request context for a page fragment about one contract.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContractContext<'a> {
    pub(crate) context: &'a PartContext,
    pub(crate) contract: &'a str,
}

impl Deref for ContractContext<'_> {
    type Target = PartContext;

    fn deref(&self) -> &PartContext {
        self.context
    }
}

impl<'a> ContractContext<'a> {
    pub(crate) fn new(context: &'a PartContext, contract: &'a str) -> Self {
        Self { context, contract }
    }

    /// Returns the URL of a fragment of the contract's page.
    pub(crate) fn part_url(&self, part: &str) -> String {
        format!("/ui/contracts/{}/{part}", segment(self.contract))
    }
}
