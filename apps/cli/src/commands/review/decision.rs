//! One decision of any kind: how it is loaded, shown, asked for and signed.

use client::{Ballot, ReviewNotes, UserBallot};
use tasks::{
    error::{Result, bail},
    results::MESSAGE_READERS,
    voting::decisions::{CarryOffer, OwnFiles, Subject},
};

use super::{
    Item, Review, carry_over::CarriedItem, document::ProposedDocument, proposal, result::PendingResult,
    upgrade::WaitingUpgrade,
};
use crate::{
    context::{Context, Session},
    output::confirmation,
    support::voting::{self, LoadedProposal},
};

/// A decision with an optional reason.
#[derive(Debug, Clone)]
pub(super) enum Verdict {
    Approve(Option<String>),
    /// Only the rejection of a result can have a message, which is for its requester.
    Reject {
        reason: Option<String>,
        message: Option<String>,
    },
}

/// What waits for a decision, as it was when it was loaded. Exactly this is shown and signed.
pub(super) enum Decision {
    /// With its headline.
    Proposal(Box<LoadedProposal>, String),
    Document(Box<ProposedDocument>),
    Result(Box<PendingResult>),
    CarryOver(Box<CarriedItem>),
    Upgrade(Box<WaitingUpgrade>),
}

impl Verdict {
    pub(super) fn participle(&self) -> &'static str {
        match self {
            Self::Approve(_) => "approved",
            Self::Reject { .. } => "rejected",
        }
    }

    pub(super) fn is_approval(&self) -> bool {
        matches!(self, Self::Approve(_))
    }

    fn ballot(&self) -> UserBallot {
        match self {
            Self::Approve(_) => UserBallot::Accepted,
            Self::Reject { .. } => UserBallot::Rejected,
        }
    }

    fn notes(&self) -> ReviewNotes<'_> {
        match self {
            Self::Approve(reason) => ReviewNotes { reason: reason.as_deref(), message: None },
            Self::Reject { reason, message } => ReviewNotes { reason: reason.as_deref(), message: message.as_deref() },
        }
    }
}

impl Decision {
    pub(super) async fn load((contract, subject): &Item, review: &Review<'_>) -> Result<Self> {
        let args = review.args;
        let session = &review.session.sharing_reads();
        let contract = contract.as_deref().unwrap_or_default();
        Ok(match subject {
            Subject::Proposal(id) => {
                let own = OwnFiles { images: &review.guests, copy: review.copy.as_ref() };
                let loaded = LoadedProposal::load(id, own, session).await?;
                let proposer = loaded.people.name(&loaded.decision.details.proposal.proposer_id);
                let headline = format!("{proposer} proposes to {}.", loaded.decision.request);
                Self::Proposal(loaded.into(), headline)
            }
            Subject::Document(id) => Self::Document(Box::pin(ProposedDocument::load(id, session)).await?.into()),
            Subject::Upgrade(id) => {
                Self::Upgrade(Box::pin(WaitingUpgrade::load(id, &args.upgrade, session)).await?.into())
            }
            Subject::Result(id) => {
                Self::Result(Box::pin(PendingResult::load(contract, id, args, session)).await?.into())
            }
            Subject::CarryOver(kind, name) => {
                Self::CarryOver(Box::pin(CarriedItem::load(contract, *kind, name, session)).await?.into())
            }
        })
    }

    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Proposal(..) => "proposal",
            Self::Document(document) => document.kind(),
            Self::Result(_) => "result",
            Self::CarryOver(_) => "carryOver",
            Self::Upgrade(_) => "upgrade",
        }
    }

    /// Says in one sentence what the decision is about. The text can contain names that members chose.
    pub(super) fn headline(&self) -> &str {
        match self {
            Self::Proposal(_, headline) => headline,
            Self::Document(document) => &document.headline,
            Self::Result(result) => &result.headline,
            Self::CarryOver(item) => &item.headline,
            Self::Upgrade(upgrade) => &upgrade.headline,
        }
    }

    pub(super) fn digest(&self) -> &str {
        match self {
            Self::Proposal(proposal, _) => &proposal.decision.digest,
            Self::Document(document) => document.digest(),
            Self::Result(result) => result.digest(),
            Self::CarryOver(item) => &item.digest,
            Self::Upgrade(upgrade) => &upgrade.digest,
        }
    }

    pub(super) fn is_copy_compared(&self) -> bool {
        matches!(self, Self::Proposal(proposal, _) if proposal.decision.is_copy_compared)
    }

    pub(super) fn has_digest(&self, digest: &str) -> bool {
        self.digest().eq_ignore_ascii_case(digest)
    }

    /// Prints everything that an approval would sign, and returns whether that has been possible.
    pub(super) async fn show(&self, session: &Session, context: &Context) -> Result<bool> {
        context.show(&(), || crate::output::one_line(self.headline()).into_owned())?;
        match self {
            Self::Proposal(loaded, _) => return Box::pin(proposal::show(loaded, session, context)).await,
            Self::Document(document) => return Box::pin(document.show(session, context)).await,
            Self::Result(result) => return result.show(session, context).await,
            Self::CarryOver(item) => Box::pin(item.show(context)).await?,
            Self::Upgrade(upgrade) => return upgrade.show(session, context).await,
        }
        Ok(true)
    }

    /// Prints the warnings for a script's approval. A result's digest is known without reading the result, so the profile
    /// must have been shown it before.
    pub(super) fn prepare_approval(&self, session: &Session, context: &Context) -> Result {
        match self {
            Self::Proposal(proposal, _) => proposal.warn(context),
            Self::Result(result) if !result.is_reviewed(session)? => {
                bail!(
                    "nothing was signed, because you have not been shown the whole result. Run this command without --approve and --digest first"
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Asks for the decision on the terminal. Returns `None` if the member decides later.
    pub(super) async fn ask(
        &self,
        can_approve: bool,
        offer: Option<&mut CarryOffer>,
        session: &Session,
        context: &Context,
    ) -> Result<Option<Verdict>> {
        let answer = match offer {
            Some(offer) => voting::carry_over::ask("Your decision", offer, context)?,
            None if can_approve => confirmation::ask_decision("Your decision", "approve", "reject")?,
            None if !self.can_be_rejected() => None,
            None => {
                let answer = confirmation::ask_line("Your decision [reject/LATER]:")?;
                if answer.as_ref().is_some_and(|answer| answer.eq_ignore_ascii_case("approve")) {
                    context.remark("nothing was signed, because you cannot approve this yet");
                }
                answer.filter(|answer| answer.eq_ignore_ascii_case("reject")).map(|_| false)
            }
        };
        if answer != Some(false) {
            return Ok(answer.map(|_| Verdict::Approve(None)));
        }
        let (reason, message) = match self {
            Self::Result(result) => {
                context.note(result.reason_note(session).await?);
                let reason = ask_optional("Reason (optional):")?;
                context.note(format!("note: {MESSAGE_READERS}"));
                (reason, ask_optional("Message for the requester (optional):")?)
            }
            _ if self.takes_reason() => (ask_optional("Reason (optional, public in the ledger):")?, None),
            _ => (None, None),
        };
        Ok(Some(Verdict::Reject { reason, message }))
    }

    /// Returns whether the service records a rejection.
    pub(super) fn can_be_rejected(&self) -> bool {
        !matches!(self, Self::Upgrade(_))
    }

    fn takes_reason(&self) -> bool {
        match self {
            Self::Proposal(proposal, _) => proposal.decision.sealed_contract.is_none(),
            Self::Result(_) => true,
            Self::Document(document) => document.takes_reason(),
            Self::CarryOver(_) | Self::Upgrade(_) => false,
        }
    }

    /// Signs the verdict, and prints what follows.
    pub(super) async fn sign(&self, verdict: &Verdict, session: &Session, context: &Context) -> Result {
        let notes = verdict.notes();
        let reason = notes.reason;
        if notes.message.is_some() && !matches!(self, Self::Result(_)) {
            bail!("nothing was signed, because only the rejection of a result has a message. Use --reason");
        }
        let is_recorded = match self {
            Self::Proposal(..) | Self::Result(_) => true,
            Self::Document(_) => !verdict.is_approval(),
            Self::CarryOver(_) | Self::Upgrade(_) => false,
        };
        if reason.is_some() && !is_recorded {
            bail!("nothing was signed, because the service records no reason for this decision. Omit --reason");
        }
        let next = match self {
            Self::Proposal(proposal, _) => {
                let ballot = if verdict.is_approval() { Ballot::Accept } else { Ballot::Reject };
                return Box::pin(proposal.vote(ballot, reason, session, context)).await;
            }
            Self::Upgrade(upgrade) if verdict.is_approval() => {
                return Box::pin(upgrade.approve(session, context)).await;
            }
            Self::Upgrade(_) => bail!(
                "nothing was signed. The upgrade cannot happen without you, so ask the operator to stop its nodes"
            ),
            Self::Document(document) => Box::pin(document.sign(verdict.ballot(), reason, session, context)).await?,
            Self::Result(result) => Box::pin(result.sign(verdict.ballot(), notes, session, context)).await?,
            Self::CarryOver(item) => Box::pin(item.sign(verdict.ballot(), session, context)).await?,
        };
        context.show(&(), || format!("you {} it. {next}", verdict.participle()))
    }
}

fn ask_optional(question: &str) -> Result<Option<String>> {
    Ok(confirmation::ask_line(question)?.filter(|answer| !answer.is_empty()))
}
