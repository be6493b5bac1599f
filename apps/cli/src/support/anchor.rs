//! Creates the anchor that a clean room's configuration contains.

use client::{Names, recovery::Anchor};
use itertools::Itertools;
use tasks::{
    agreement::parties::contract_parties,
    error::{Result, usage},
};

use crate::{
    context::{Context, Session},
    output::{confirmation, one_line},
};

/// Asks at a terminal whether to anchor a clean room, if the service supports that.
pub(crate) async fn offer(session: &Session, context: &Context) -> Result<bool> {
    let question = "anchor the clean room, so that it follows upgrades and recoveries? It then receives only the \
                    parties' data, and has no delegates";
    Ok(context.is_interactive() && session.anchor(None).await?.is_ok() && confirmation::ask(question)? == Some(true))
}

/// Creates an anchor whose signers are the contract's parties, or else all voting members, and says who they are.
pub(crate) async fn create(contract: Option<&str>, session: &Session, context: &Context) -> Result<Anchor> {
    let parties = match contract {
        Some(id) => Some(contract_parties(session, id).await?),
        None => None,
    };
    let anchor = session.anchor(parties.as_deref()).await?;
    let anchor = anchor.map_err(|why| usage!("cannot create an anchor, because {}", one_line(&why)))?;
    let names = Names::new(&session.members().await?);
    let signers = anchor.signers().keys().map(|id| names.of(id)).join(", ");
    context.note(one_line(&format!(
        "the anchor's signers are {signers}. Its clean rooms follow each service key that all of them approve, and receive \
         only their data")));
    Ok(anchor)
}
