use std::collections::{BTreeMap, BTreeSet};

use client::Release;
use deployment::Level;
use itertools::Itertools;
use serde_json::{Value, json};
use tasks::error::Result;

use crate::{
    context::{Context, Session},
    output::{Table, one_line, short},
    support::{deployment_check::CheckedDeployment, history::RangeArgs},
};

/// Maximum number of clean rooms to list. The clean rooms with the most recent key releases are shown.
const MAX_ROOMS: usize = 100;

/// Show a contract's deployment and what its clean rooms have received
///
/// Shows the accepted template, attestation policy and deployment information (`cgs deployment info`),
/// followed by each piece of evidence that led to a key release. Clean rooms renew their evidence, so
/// the same clean room can appear more than once. Clean rooms that were denied access are not listed.
///
///   cgs deployment status trial
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct StatusArgs {
    /// Contract ID
    contract: String,
    #[command(flatten)]
    range: RangeArgs,
}

/// Summary of the key releases to one clean room, identified by its evidence.
#[derive(Debug, Default)]
struct RoomActivity {
    releases: u64,
    /// Sequence number of the most recent key release.
    seqno: u64,
    transaction: String,
    kinds: BTreeSet<String>,
}

/// Key release summaries, keyed by the digest of each clean room's evidence.
#[derive(Debug, Default)]
struct RecentRooms {
    rooms: BTreeMap<String, RoomActivity>,
    /// Number of older clean rooms that were dropped from the list.
    others: u64,
}

impl RecentRooms {
    fn add(&mut self, release: Release) {
        let room = self.rooms.entry(release.evidence_digest).or_default();
        room.releases += 1;
        room.seqno = release.seqno;
        room.transaction = release.transaction_id;
        room.kinds.insert(release.kind);
        if self.rooms.len() > MAX_ROOMS {
            let oldest = self.rooms.iter().min_by_key(|(_, room)| room.seqno).map(|(digest, _)| digest.clone());
            self.others += u64::from(oldest.and_then(|digest| self.rooms.remove(&digest)).is_some());
        }
    }

    /// Returns the clean rooms, most recently active first.
    fn sorted(&self) -> Vec<(&String, &RoomActivity)> {
        self.rooms.iter().sorted_by_key(|(_, room)| std::cmp::Reverse(room.seqno)).collect()
    }

    fn value(&self) -> Value {
        let value = |(digest, room): (&String, &RoomActivity)| {
            json!({
                "evidenceDigest": digest,
                "releases": room.releases,
                "lastTransactionId": room.transaction,
                "kinds": room.kinds,
            })
        };
        self.sorted().into_iter().map(value).collect()
    }

    fn text(&self) -> String {
        if self.rooms.is_empty() {
            return "no clean room has received anything yet\n".into();
        }
        let mut table = Table::new(["EVIDENCE", "RELEASES", "LAST", "GRANTED"]);
        for (digest, room) in self.sorted() {
            let kinds = room.kinds.iter().join(", ");
            let digest = short(digest).to_owned();
            table.row([digest, room.releases.to_string(), room.transaction.clone(), kinds]);
        }
        let others = if self.others > 0 { format!("and {} older entries\n", self.others) } else { String::new() };
        format!("{table}{others}")
    }
}

pub(super) async fn run(args: &StatusArgs, session: &Session, context: &Context) -> Result {
    let id = &args.contract;
    let contract = session.contract(id).await?;
    let plans = deployment::plans(session, id).await?;
    let accepted = plans.into_iter().find(|plan| plan.proposals.is_empty() && !plan.is_empty());
    let accepted = accepted.map(|plan| CheckedDeployment::new(plan, None));
    let info = session.deployment_info(id).await?.data;
    let mut rooms = RecentRooms::default();
    let mut pages = session.releases(id, args.range.range())?;
    while let Some(page) = pages.next().await? {
        page.into_iter().for_each(|release| rooms.add(release));
    }
    let host_data = accepted.as_ref().and_then(|judged| judged.plan.policy.get("x-ms-sevsnpvm-hostdata").cloned());
    let value = json!({
        "contractId": id,
        "state": contract.state,
        "hasTemplate": accepted.as_ref().is_some_and(|judged| judged.plan.has_template()),
        "hostData": host_data,
        "info": info,
        "cleanRooms": rooms.value(),
        "otherCleanRooms": rooms.others,
    });
    context.show(&value, || {
        let mut head = Table::pairs();
        head.pair("contract", format!("{id}, {}", contract.state));
        head.pair("deployment", template_status(accepted.as_ref(), id, context));
        head.pair("host data", host_data.as_ref().map_or_else(|| "none allowed".into(), Value::to_string));
        if info.as_object().is_some_and(|info| !info.is_empty()) {
            head.pair("info", text_diff::lines(&info));
        }
        format!("{head}\n{}", rooms.text())
    })
}

/// Summarises whether a deployment template has been accepted and whether the check found problems in it.
fn template_status(accepted: Option<&CheckedDeployment>, contract: &str, context: &Context) -> String {
    let Some(judged) = accepted.filter(|judged| judged.plan.has_template()) else {
        return "no template has been accepted".into();
    };
    let wrong = judged.findings.iter().filter(|finding| finding.level == Level::Wrong).count();
    let check = context.command(&format!("deployment check {contract}"));
    match wrong {
        0 => format!("a template has been accepted. To see what it leaves to the operator, run: {check}"),
        _ => one_line(&format!(
            "a template has been accepted, but it is WRONG in {wrong} place(s). For details, run: {check}"
        ))
        .into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_lists_most_recent_clean_rooms() {
        let mut rooms = RecentRooms::default();
        for seqno in 1..=MAX_ROOMS as u64 + 2 {
            for kind in ["token", "secret"] {
                let release = json!({
                    "seqno": seqno, "transactionId": format!("2.{seqno}"), "kind": kind, "item": "x", "policy": "contract",
                    "evidenceDigest": format!("{seqno:064x}"), "policyVersion": "",
                });
                rooms.add(serde_json::from_value(release).unwrap());
            }
        }
        let text = rooms.text();
        assert!(text.lines().nth(1).unwrap().contains("2.102  secret, token"), "{text}");
        assert!(text.ends_with("and 2 older entries\n") && !text.contains("2.2 "), "{text}");
        assert_eq!(rooms.value()[0]["releases"], 2);
        assert!(RecentRooms::default().text().contains("no clean room"));
    }
}
