//! The decision on the nodes that wait to take over the service.

use client::{ClientError, Witnesses, protection::TrustedPrograms, recovery::Upgrade};
use crypto::shell_word;
use deployment::MeasuredGuest;
use hosting::nodes::handover;
use protocol::{anchor::retirement, handover::Offer};
use serde_json::json;
use tasks::{
    error::{Result, bail, usage},
    voting::decisions::digest,
};

use crate::{
    commands::member::rehearse,
    context::{Context, Session},
    hints::with_advice,
    output::{one_line, pluralise, short},
    support::expected_programs::ProgramArgs,
};

#[derive(Debug, Default, clap::Args)]
pub(super) struct UpgradeArgs {
    #[command(flatten)]
    programs: ProgramArgs,
    /// Only include the waiting node with this ID or address (can be repeated) [default: all with the new program]
    #[arg(long, value_name = "ID")]
    node: Vec<String>,
    /// The upgrade fixes a vulnerability, so clean rooms with an earlier anchor must receive nothing
    #[arg(long)]
    retire_anchors: bool,
}

impl UpgradeArgs {
    /// Returns the options as they would be typed, each after a space.
    pub(super) fn words(&self) -> String {
        let mut words = self.programs.words();
        words.extend(self.node.iter().map(|node| format!("--node {}", shell_word(node))));
        words.extend(self.retire_anchors.then(|| "--retire-anchors".into()));
        words.iter().flat_map(|option| [" ", option]).collect()
    }

    /// Measures the images if the options identify clean rooms instead of an upgrade. Otherwise, the result is empty.
    pub(super) fn clean_rooms(&self) -> Result<Vec<MeasuredGuest>> {
        if self.node.is_empty() && !self.retire_anchors { self.programs.clean_rooms() } else { Ok(Vec::new()) }
    }

    /// Returns the IDs of the upgrades that the options select, or `None` if there are no options.
    pub(super) async fn select(&self, session: &Session) -> Result<Option<Vec<String>>> {
        if self.words().is_empty() {
            return Ok(None);
        }
        let given = self.programs.load()?.trusted;
        let mut upgrades = self.upgrades(session).await?;
        upgrades.retain(|upgrade| given.is_empty() || upgrade.runs(&given));
        if upgrades.is_empty() {
            bail!(
                "no waiting node matches these options. `cgs node list` shows the service's nodes, and any that wait"
            );
        }
        let me = session.me().unwrap_or_default();
        upgrades.retain(|upgrade| upgrade.awaits(me) || (self.retire_anchors && !upgrade.retires_anchors()));
        Ok(Some(upgrades.iter().map(|upgrade| upgrade.id().to_owned()).collect()))
    }

    async fn upgrades(&self, session: &Session) -> Result<Vec<Upgrade>> {
        let is_wanted =
            |offer: &Offer| self.node.is_empty() || self.node.iter().any(|who| handover::is_meant(offer, who));
        Ok(session.upgrades(is_wanted).await?)
    }
}

pub(super) struct WaitingUpgrade {
    pub(super) headline: String,
    pub(super) digest: String,
    upgrade: Upgrade,
    given: TrustedPrograms,
    retires_anchors: bool,
}

impl WaitingUpgrade {
    pub(super) async fn load(id: &str, args: &UpgradeArgs, session: &Session) -> Result<Self> {
        let upgrade = args.upgrades(session).await?.into_iter().find(|upgrade| upgrade.id() == id);
        let upgrade = upgrade.ok_or_else(|| usage!("the waiting nodes have changed. Run this command again"))?;
        if args.retire_anchors && !upgrade.takes_terms() {
            bail!("this service cannot have anchors yet. Omit --retire-anchors");
        }
        let retires_anchors = args.retire_anchors || upgrade.retires_anchors();
        let offers = std::iter::once(&upgrade.successor.offer).chain(&upgrade.joining);
        let nodes: Vec<_> = offers.map(|offer| json!([offer.key.origin, offer.url])).collect();
        Ok(Self {
            headline: format!("Upgrade the service to {}", pluralise(nodes.len() as u64, "new node")),
            digest: digest(&json!([nodes, retires_anchors])),
            given: args.programs.load()?.trusted,
            upgrade,
            retires_anchors,
        })
    }

    /// Prints what an approval decides, and returns whether the profile accepts the new nodes.
    pub(super) async fn show(&self, session: &Session, context: &Context) -> Result<bool> {
        let Upgrade { successor, joining, excluded, .. } = &self.upgrade;
        let node = |offer: &Offer| format!("node {} at {}", short(&offer.key.origin.node), one_line(&offer.url));
        let mut lines = vec![handover::consequences(session, &successor.offer).await?];
        lines.extend(joining.iter().map(|offer| format!("{} will join it without a vote", node(offer))));
        lines.extend(
            excluded.iter().map(|offer| format!("{} is not covered, and must be added afterwards", node(offer))),
        );
        if self.upgrade.takes_terms() {
            lines.push("the new program will replace the old one in the join policy".into());
            lines.push(self.effect_on_anchors(session).await?);
        }
        if let Some(why) = &successor.obstacle {
            let why =
                session.people().await?.replace_ids_in_refusal(&with_advice(protocol::codes::HANDOVER_REFUSED, why));
            lines.push(format!("the upgrade cannot be approved yet, because {}", one_line(&why)));
        }
        let checked = session.check_upgrade(&self.upgrade, &self.given).await;
        let can_approve = checked.is_ok() && successor.obstacle.is_none();
        lines.push(match checked {
            Ok(()) if self.upgrade.program().is_none() => "no hardware protects the new node".into(),
            Ok(()) => "the evidence is valid, and shows a program that you trust".into(),
            Err(ClientError::NotProven { why, .. }) => format!(
                "you cannot approve the successor, because {why}. To trust a new program, obtain or build it yourself, \
                 and add --image MANIFEST or --expect-host-data HEX"
            ),
            Err(why) => return Err(why.into()),
        });
        context.show(&(), || lines.join("\n"))?;
        Ok(can_approve)
    }

    async fn effect_on_anchors(&self, session: &Session) -> Result<String> {
        let current = Witnesses::of(session).await?.binding;
        let why = current.and_then(|current| retirement(&current, &self.upgrade.successor.offer.key.origin));
        Ok(match why.or(self.retires_anchors.then_some("the upgrade fixes a vulnerability")) {
            Some(why) => format!(
                "all anchors will be retired, because {why}. Their clean rooms will need new anchors and policies, \
                     and so may clean rooms with Azure's sidecar"
            ),
            None => "clean rooms with an anchor will continue, and still trust the old key. If the upgrade fixes a \
                     vulnerability, add --retire-anchors"
                .into(),
        })
    }

    /// Signs the approval. The last member also waits until the successor has opened.
    pub(super) async fn approve(&self, session: &Session, context: &Context) -> Result {
        session.check_upgrade(&self.upgrade, &self.given).await?;
        if let Err(why) = rehearse::if_due(session, context).await {
            context
                .note(format!("warning: your recovery drill failed, and the upgrade needs a quorum's drills: {why}"));
        }
        let people = session.people().await?;
        session.approve_upgrade(&self.upgrade, &self.given, self.retires_anchors).await?;
        let successor = &self.upgrade.successor;
        let others = successor.awaited.iter().filter(|member| Some(member.as_str()) != session.me());
        let others: Vec<&str> = others.map(|member| people.name(member)).collect();
        if !others.is_empty() {
            return context.show(&(), || {
                format!("you approved it. The upgrade still waits for {}", one_line(&others.join(", ")))
            });
        }
        context.note("you approved it, as has every other voting member");
        handover::wait_and_follow(session, &successor.offer, &people, &context.active_profile()?).await?;
        context.show(&(), || handover::completion(self.upgrade.id(), &context.command("service backup DIRECTORY")))
    }
}
