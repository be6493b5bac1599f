//! Asks at a terminal what a vote for a replacement carries over, and keeps the answer in the profile (D189).

use client::Action;
use tasks::{
    error::Result,
    voting::decisions::{CARRY_OVER_NOTE, CarryOffer},
};

use crate::{
    context::{Context, Session},
    output::{confirmation, one_line},
};

/// Prints and returns what the caller can carry over.
pub(crate) async fn offer(
    proposal: &str,
    actions: &[Action],
    session: &Session,
    context: &Context,
) -> Result<Option<CarryOffer>> {
    let offer = CarryOffer::read(proposal, actions, session).await?;
    if let Some(offer) = &offer {
        context.note(format!("\nYour approval carries over to {}:", one_line(&offer.contract)));
        for (number, item) in (1..).zip(&offer.items) {
            context.note(one_line(&format!("  {number}. {} ({})", item.label, item.original)));
        }
        context.note(format!("{CARRY_OVER_NOTE}\nTo decline items, type their numbers, as in: approve except 1"));
    }
    Ok(offer)
}

/// Like [`confirmation::ask_decision`], but an approval can decline some of the items.
pub(crate) fn ask(subject: &str, offer: &mut CarryOffer, context: &Context) -> Result<Option<bool>> {
    let answer = confirmation::ask_line(&format!("{subject} [approve/reject/LATER]:"))?.unwrap_or_default();
    let answer = answer.to_lowercase().replace(',', " ");
    let words: Vec<&str> = answer.split_whitespace().collect();
    let mut decline = |number: &&str| {
        let item = number.parse::<usize>().ok().and_then(|number| offer.items.get_mut(number.checked_sub(1)?));
        item.map(|item| item.is_approved = false).is_some()
    };
    Ok(match words.as_slice() {
        ["approve"] => Some(true),
        ["approve", "except", numbers @ ..] if !numbers.is_empty() && numbers.iter().all(&mut decline) => Some(true),
        ["reject"] => Some(false),
        [] | ["later"] => None,
        _ => {
            context.note("your answer is not approve, reject, or approve except followed by the numbers of items");
            None
        }
    })
}

/// Asks a proposer that has voted with `--vote`. A rejection declines every item.
pub(super) async fn ask_proposer(proposal: &str, actions: &[Action], session: &Session, context: &Context) -> Result {
    if let Some(mut offer) = offer(proposal, actions, session, context).await?
        && let Some(is_approved) = ask("Carry them over", &mut offer, context)?
    {
        offer.items.iter_mut().for_each(|item| item.is_approved &= is_approved);
        keep(&offer, session, context).await?;
    }
    Ok(())
}

/// Stores the choices of a member that has voted for the proposal, and signs them if it is already accepted.
pub(crate) async fn keep(offer: &CarryOffer, session: &Session, context: &Context) -> Result {
    CarryOffer::keep(&offer.proposal, offer.choices(), session)?;
    sign_due(session, context).await;
    if session.carry_choices()?.contains_key(&offer.proposal) {
        let contract = one_line(&offer.contract);
        context.remark(&format!("once {contract} is accepted, `cgs review` signs these items without asking again"));
    }
    Ok(())
}

/// Signs the stored choices for the accepted replacements, and returns whether there were any. After a failure, each
/// item is still a decision of its own.
pub(crate) async fn sign_due(session: &Session, context: &Context) -> bool {
    let signed = Box::pin(CarryOffer::sign_due(None, session)).await.unwrap_or_else(|why| {
        context.note(format!("warning: could not carry over what you chose: {why}"));
        Vec::new()
    });
    for offer in &signed {
        for item in &offer.items {
            let verb = if item.is_approved { "carried over to" } else { "declined in" };
            context.note(one_line(&format!("{verb} {}: {}", offer.contract, item.label)));
        }
    }
    !signed.is_empty()
}

/// Reminds the caller of the stored choices that can now be signed, in every contract or `only` in one.
pub(crate) async fn describe_due(only: Option<&str>, session: &Session, context: &Context) -> String {
    let due = CarryOffer::due(session).await.unwrap_or_default();
    let describe = |offer: &CarryOffer| {
        let contract = one_line(&offer.contract);
        let review = context.command("review");
        format!("your turn in {contract}: sign what you have already chosen to carry over\n  {review}\n")
    };
    due.iter().filter(|offer| only.is_none_or(|only| only == offer.contract)).map(describe).collect()
}
