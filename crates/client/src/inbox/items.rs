//! Fetches and assembles the inbox.

use std::collections::{BTreeMap, BTreeSet};

use connection::names::abbreviate_id;
use crypto::{Certificate, certificates_from_pem};
use protocol::api::{InboxEntry, InvitationState};

use super::{
    Inbox, InboxItem, InboxKind, MEMBERSHIP_SUMMARY, RESUME_SUMMARY, join_all, spare_key, summarize_first_actions,
};
use crate::{
    Action, ChangeKind, ClientError, Member, Names, Range, Result, ResultStep, Service, TokenIssuers,
    assessment::expiry, now,
};

impl Service {
    /// Returns the items that await the caller: membership activation, a restart to [confirm](crate::resume), proposals
    /// that need its vote under the bundled constitution, documents to approve, and clean room results. For a token
    /// holder that is not yet a user, returns the invitations that the token can accept.
    pub async fn inbox(&self) -> Result<Inbox> {
        self.read_inbox("/app/inbox").await
    }

    /// Like [`Self::inbox`], but lists an unopened result only if it is among its contract's 50 most recently approved
    /// results. The cost therefore does not grow with the number of results.
    pub async fn recent_inbox(&self) -> Result<Inbox> {
        self.read_inbox("/app/inbox?recent=true").await
    }

    async fn read_inbox(&self, path: &str) -> Result<Inbox> {
        let (answer, members, issuers, custody) = tokio::join!(
            self.connection().get(path),
            self.members(),
            self.token_issuers(),
            Box::pin(self.custody_facts())
        );
        let mut ending = members.as_ref().map_or_else(|_| Vec::new(), |members| self.expiring_certificates(members));
        let is_member = members.as_ref().is_ok_and(|members| members.iter().any(|member| self.is_caller(&member.id)));
        ending.extend(issuers.ok().filter(|_| is_member).iter().flat_map(expiring_bundles));
        if ending.iter().any(|item| item.kind == InboxKind::ServiceCertificate) && self.is_renewal_proposed().await? {
            ending.retain(|item| item.kind != InboxKind::ServiceCertificate);
        }
        let mut items = match answer {
            Ok(answer) => {
                let members = members?;
                let entries = self.describe_entries(answer.list("the inbox")?, &members);
                ending.extend(self.custody_items(custody, &members));
                entries.await?
            }
            // Build the inbox on the client if the service is not open yet.
            Err(ClientError::Refused { status: 404 | 405, .. }) => self.fallback_inbox_items(&members?).await?,
            Err(ClientError::Refused { status: 403, .. }) if self.connection().identity().is_err() => {
                self.open_invitations().await?
            }
            Err(other) => return Err(other),
        };
        self.add_timestamps(&mut items).await?;
        // List the caller's own removal first. A restart comes next, because clean rooms receive nothing until it is
        // confirmed.
        let rank =
            |kind| [InboxKind::OwnRemoval, InboxKind::Resume].iter().position(|first| *first == kind).unwrap_or(2);
        items.sort_by_key(|item| (rank(item.kind), std::cmp::Reverse(item.since)));
        items.extend(ending);
        items.extend(self.profile().filter(|_| is_member).iter().flat_map(|(profiles, _)| spare_key::items(profiles)));
        Ok(Inbox { items })
    }

    /// Returns whether there is an open proposal to renew the service certificate. Such a proposal appears as a
    /// separate inbox item.
    async fn is_renewal_proposed(&self) -> Result<bool> {
        let open = self.open_proposals().await?;
        let actions = join_all(open.iter().map(|proposal| self.proposal_actions(&proposal.id)).collect()).await;
        let mut actions = actions.into_iter().filter_map(Result::ok).flatten();
        Ok(actions.any(|action| action.name == "set_service_certificate_validity"))
    }

    /// Returns an item for each expiring certificate that the caller needs to renew.
    fn expiring_certificates(&self, members: &[Member]) -> Vec<InboxItem> {
        let Some(me) = members.iter().find(|member| self.is_caller(&member.id)) else {
            return Vec::new();
        };
        let mine = Certificate::from_pem(&me.certificate).ok();
        let mine = mine.and_then(|mine| expiry_item(InboxKind::Certificate, "your certificate", &mine));
        let service = self.connection().service();
        let service = expiry_item(InboxKind::ServiceCertificate, "the service certificate", service);
        mine.into_iter().chain(service.filter(|_| me.is_active())).collect()
    }

    async fn open_invitations(&self) -> Result<Vec<InboxItem>> {
        let open =
            self.user_invitations().await?.into_iter().filter(|invitation| invitation.status == InvitationState::Open);
        let item = |id: String| InboxItem::new(InboxKind::Invitation, id, "invitation to become a user".into());
        Ok(open.map(|invitation| item(invitation.id)).collect())
    }

    async fn describe_entries(&self, entries: Vec<InboxEntry>, members: &[Member]) -> Result<Vec<InboxItem>> {
        let names = Names::new(members);
        let mut items = Vec::new();
        let mut opposed = Vec::new();
        // For each contract with results, the sequence number from which their steps must be read.
        let mut starts: BTreeMap<String, Option<u64>> = BTreeMap::new();
        for entry in entries {
            let (from, is_opposed) = (entry.openable_from, entry.opposed == Some(true));
            let Some(item) = describe_entry(entry, &names) else { continue };
            if is_opposed {
                opposed.push(Box::pin(self.settle_opposed(item, members, &names)));
                continue;
            }
            if let (InboxKind::Result, Some(contract)) = (item.kind, &item.contract) {
                let start = starts.entry(contract.clone()).or_insert(from);
                *start = from.min(*start);
            }
            items.push(item);
        }
        let opened = starts.iter().map(|(contract, from)| self.opened_results(contract, *from)).collect();
        let (opened, settled) = tokio::join!(join_all(opened), join_all(opposed));
        items.extend(settled.into_iter().flatten());
        let opened: BTreeMap<String, BTreeSet<String>> = opened.into_iter().collect::<Result<_>>()?;
        let is_opened = |item: &InboxItem| {
            let opened = item.contract.as_ref().and_then(|contract| opened.get(contract));
            item.kind == InboxKind::Result && opened.is_some_and(|opened| opened.contains(&item.id))
        };
        Ok(items.iter().filter(|item| !is_opened(item)).cloned().collect())
    }

    /// Returns the IDs of the contract's results that the caller has opened, or has read and approved, at or after the
    /// sequence number `from`. The set is empty while the service is rebuilding its index.
    async fn opened_results(&self, contract: &str, from: Option<u64>) -> Result<(String, BTreeSet<String>)> {
        let steps = match self.result_steps(contract, Range { from, to: None })?.all().await {
            Err(ClientError::NotYet { .. }) => Vec::new(),
            steps => steps?,
        };
        let is_mine = |step: &ResultStep| step.by.as_ref().is_some_and(|by| self.is_caller(&by.id));
        let opened = steps.into_iter().filter(|step| matches!(&*step.step, "opened" | "approved") && is_mine(step));
        Ok((contract.to_owned(), opened.map(|step| step.result_id).collect()))
    }

    /// Sets each item's timestamp to the time of its last change, using one request per kind of item.
    async fn add_timestamps(&self, items: &mut [InboxItem]) -> Result<()> {
        let mut kinds: Vec<ChangeKind> = Vec::new();
        for kind in items.iter().filter_map(change_kind) {
            if !kinds.contains(&kind) {
                kinds.push(kind);
            }
        }
        let ids_of = |kind: &ChangeKind| {
            let of_kind = items.iter().filter(|item| change_kind(item).as_ref() == Some(kind));
            of_kind.map(|item| item.id.as_str()).collect()
        };
        let ids: Vec<Vec<&str>> = kinds.iter().map(ids_of).collect();
        let changes = kinds.iter().zip(&ids).map(|(kind, ids)| self.changes_to(kind, ids));
        let changes = join_all(changes.collect::<Vec<_>>()).await;
        for (kind, changes) in kinds.iter().zip(changes) {
            let times: BTreeMap<String, Option<i64>> =
                changes?.into_iter().map(|change| (change.id, change.time)).collect();
            for item in items.iter_mut().filter(|item| change_kind(item).as_ref() == Some(kind)) {
                item.since = times.get(&item.id).copied().flatten();
            }
        }
        Ok(())
    }

    pub(super) fn is_caller(&self, id: &str) -> bool {
        self.connection().identity().is_ok_and(|identity| identity.id() == id)
    }
}

/// Returns an item for each CA bundle that a token issuer uses and whose certificates have all expired or will expire
/// soon.
fn expiring_bundles(issuers: &TokenIssuers) -> Vec<InboxItem> {
    let used = |name: &String| issuers.issuers.values().any(|issuer| issuer.ca_cert_bundle_name.as_ref() == Some(name));
    let bundles = issuers.ca_cert_bundles.iter().filter(|(name, _)| used(name));
    let last = |pem: &String| certificates_from_pem(pem).ok()?.into_iter().max_by_key(Certificate::not_after);
    let item = |(name, pem): (&String, &String)| {
        let item = expiry_item(InboxKind::CaBundle, &format!("the CA bundle {name}"), &last(pem)?)?;
        Some(InboxItem { id: name.clone(), ..item })
    };
    bundles.filter_map(item).collect()
}

/// Returns an item if the certificate has expired or will expire soon.
fn expiry_item(kind: InboxKind, what: &str, certificate: &Certificate) -> Option<InboxItem> {
    let ends = expiry(certificate, now())?;
    let since = Some(certificate.expiry_warning_from());
    Some(InboxItem { since, ..InboxItem::new(kind, certificate.id(), format!("{what}, which {ends}")) })
}

/// Returns the kind of change record that provides an item's timestamp.
fn change_kind(item: &InboxItem) -> Option<ChangeKind> {
    match item.kind {
        InboxKind::Membership => Some(ChangeKind::Members),
        InboxKind::Invitation
        | InboxKind::Resume
        | InboxKind::Recovery
        | InboxKind::SpareKey
        | InboxKind::Budget
        | InboxKind::Limit
        | InboxKind::Software
        | InboxKind::Withdrawal
        | InboxKind::Blocked
        | InboxKind::TokenIssuer
        | InboxKind::Date
        | InboxKind::Rules
        | InboxKind::Rehearsal
        | InboxKind::JobRejection
        | InboxKind::ProposalRejection
        | InboxKind::ResultRejection
        | InboxKind::MissingKey
        | InboxKind::Pause
        | InboxKind::Rollback
        | InboxKind::Certificate
        | InboxKind::ServiceCertificate
        | InboxKind::CaBundle
        | InboxKind::ExposedDeposit
        | InboxKind::WithheldDeposit
        | InboxKind::StaleKey
        | InboxKind::TokenKeys
        | InboxKind::RecoveryKey
        | InboxKind::Upgrade
        | InboxKind::SpareKeyInProfile
        | InboxKind::Custody => None,
        InboxKind::Proposal | InboxKind::Removal | InboxKind::OwnRemoval => Some(ChangeKind::Proposals),
        InboxKind::UserDocument => Some(ChangeKind::UserDocuments),
        InboxKind::Review | InboxKind::Result => item.contract.clone().map(ChangeKind::Results),
    }
}

/// Returns `None` for an entry that this version cannot describe.
fn describe_entry(entry: InboxEntry, names: &Names) -> Option<InboxItem> {
    let kind = entry.kind.known()?;
    let summary = match kind {
        InboxKind::Membership => MEMBERSHIP_SUMMARY.to_owned(),
        InboxKind::Resume => RESUME_SUMMARY.to_owned(),
        InboxKind::Proposal | InboxKind::ProposalRejection => {
            let actions = entry.actions.iter().flatten();
            let actions: Vec<_> = actions.map(|action| Action::new(&action.name, action.args.clone().into())).collect();
            summarize_first_actions(&actions, entry.action_count.unwrap_or_default())
        }
        InboxKind::UserDocument | InboxKind::JobRejection => {
            let contract = entry.contract_id.as_deref().unwrap_or_default();
            match protocol::jobs::parse_document_id(contract, &entry.id) {
                Some((name, version)) => format!("version {version} of the job {name}"),
                None => format!("user document {}", entry.id),
            }
        }
        InboxKind::Review | InboxKind::Result | InboxKind::ResultRejection => {
            format!("result {}", entry.name.as_ref().unwrap_or(&entry.id))
        }
        InboxKind::MissingKey => match (entry.id.as_str(), &entry.contract_id) {
            ("oidc", None) => "the approved token signing key".to_owned(),
            ("signing", None) => "the approved payload signing key".to_owned(),
            ("ca", Some(contract)) => format!("the approved CA key of {contract}"),
            _ => return None,
        },
        InboxKind::Removal | InboxKind::OwnRemoval => {
            let member = entry.member_id.as_deref().map(|id| names.of(id)).unwrap_or_default();
            let until = entry.until.unwrap_or_default();
            // Never describe the caller's own removal as due, because the next request that the caller signs
            // cancels the removal.
            describe_removal(member, until, kind == InboxKind::Removal && until <= now())
        }
        InboxKind::SpareKey => {
            format!("replacement of your spare key on {}", format_date(entry.until.unwrap_or_default()))
        }
        InboxKind::Budget => format!("budget {} is at least {}% spent", entry.id, entry.share.unwrap_or_default()),
        InboxKind::Limit => describe_limit(&entry, names),
        InboxKind::Software => {
            // Include the digest, because a publisher can sign two builds with the same version number.
            let digest = entry.digest.as_deref().map(|digest| format!(" ({})", abbreviate_id(digest)));
            let version = entry.version.unwrap_or_default();
            format!("version {version} of {}{}", entry.id, digest.unwrap_or_default())
        }
        InboxKind::Recovery if entry.contract_id.is_none() => {
            "the service was recovered without you, so nothing you own is being released".to_owned()
        }
        InboxKind::Recovery => {
            format!("contract {}, which has been on hold since the service was recovered", entry.id)
        }
        InboxKind::Withdrawal => {
            let version = entry.version.map(|version| format!("version {version} of "));
            format!("withdrawal of {}{}", version.unwrap_or_default(), entry.id)
        }
        InboxKind::Blocked => describe_block(&entry),
        InboxKind::Pause => format!("your paused data {}", entry.id),
        InboxKind::TokenIssuer => {
            let since = format_date(entry.since.unwrap_or_default());
            format!("token issuer {}, whose keys have been unavailable since {since}", entry.id)
        }
        InboxKind::Date => {
            let date = format_date(entry.until.unwrap_or_default());
            format!("date of your last signature ({date}), which makes your contracts expire too early")
        }
        InboxKind::Rules => {
            "rules from this cgs version (under the current rules, every member must vote to reopen a recovered \
             service)"
                .to_owned()
        }
        InboxKind::Rehearsal => "annual check that you can decrypt your recovery share".to_owned(),
        InboxKind::Rollback => {
            "your consents after the rollback that you accepted (none of your data is released until you confirm \
             them)"
                .to_owned()
        }
        // Ignore these kinds in the service's response. Only the client generates them.
        InboxKind::Invitation
        | InboxKind::Certificate
        | InboxKind::ServiceCertificate
        | InboxKind::CaBundle
        | InboxKind::ExposedDeposit
        | InboxKind::WithheldDeposit
        | InboxKind::StaleKey
        | InboxKind::TokenKeys
        | InboxKind::RecoveryKey
        | InboxKind::Upgrade
        | InboxKind::SpareKeyInProfile
        | InboxKind::Custody => {
            return None;
        }
    };
    let by_name = entry.by.as_ref().map(|by| names.of(by).to_owned());
    Some(InboxItem {
        // The service withholds a result's name until it is the caller's turn.
        awaits_others: kind == InboxKind::Review && entry.name.is_none(),
        name: if kind == InboxKind::Blocked { secret_name(&entry).map(str::to_owned) } else { entry.name },
        until: entry.until,
        contract: entry.contract_id,
        by: entry.by,
        by_name,
        since: entry.since.filter(|_| matches!(kind, InboxKind::JobRejection | InboxKind::ResultRejection)),
        ..InboxItem::new(kind, entry.id, summary)
    })
}

/// Returns the deleted secret's ID without its owner.
fn secret_name(entry: &InboxEntry) -> Option<&str> {
    entry.name.as_deref().map(|id| id.split_once('_').map_or(id, |(_, name)| name))
}

/// Describes why a contract's clean rooms are blocked, from the error code that they receive.
fn describe_block(entry: &InboxEntry) -> String {
    match entry.id.as_str() {
        "ContractDisabled" => "withdrawal of consent".to_owned(),
        "SecretNotFound" => format!("deletion of secret {}", secret_name(entry).unwrap_or_default()),
        "PartyMissing" => "loss of a party's voting membership".to_owned(),
        "ContractEnded" => "signature that a party dated after the contract's expiry".to_owned(),
        "RecoveryNotConfirmed" => "recovery that another party has not confirmed".to_owned(),
        "ServiceResuming" => "restart that another party has not confirmed".to_owned(),
        code => format!("error {code}"),
    }
}

/// Describes a key release limit, such as `limit of secret key of ada, 2 of 10 releases left`.
fn describe_limit(entry: &InboxEntry, names: &Names) -> String {
    let released = entry.released.as_deref().unwrap_or("release");
    let counted = match entry.id.split_once('_') {
        // A secret ID consists of the owner's ID, an underscore and the secret's name.
        Some((owner, name)) if entry.id != released => format!("{released} {name} of {}", names.of(owner)),
        _ => format!("{released}s"),
    };
    let window = if entry.per_seconds.is_some() { " in the current period" } else { "" };
    let left = entry.left.unwrap_or_default();
    let most = entry.most.unwrap_or_default();
    format!("release limit for {counted}: {left} of {most} remaining{window}")
}

/// Describes the removal of a member without its vote. The waiting period is measured against the latest date that a
/// member has signed, so a removal can remain overdue for a long time.
fn describe_removal(member: &str, until: i64, is_due: bool) -> String {
    let date = format_date(until);
    if is_due {
        format!(
            "removal of {member}, due since {date} (takes effect as soon as any member signs a request, such as a \
             vote)"
        )
    } else {
        format!("removal of {member} on {date}")
    }
}

/// Formats a Unix timestamp as a UTC date.
fn format_date(seconds: i64) -> String {
    let time = time::OffsetDateTime::from_unix_timestamp(seconds);
    time.map_or_else(|_| seconds.to_string(), |time| time.date().to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::types;

    #[test]
    fn issuer_bundle_is_reported_before_last_certificate_expires() {
        let made = |days: u32| {
            let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
            let validity = crypto::issue::Validity { from: now(), days };
            crypto::issue::self_signed(&key, "CN=root", &[], validity).unwrap().to_pem()
        };
        let items = |bundle: &str, used: &str| {
            let issuers = json!({
                "issuers": {"https://login.example": {"autoRefresh": true, "caCertBundleName": used}},
                "caCertBundles": {"roots": bundle},
            });
            let items = expiring_bundles(&serde_json::from_value(issuers).unwrap());
            items.iter().map(InboxItem::command).collect::<Vec<_>>()
        };
        let ended = made(0);
        assert_eq!(items(&ended, "roots"), ["ca-bundle set roots --file FILE --vote"]);
        assert_eq!(items(&ended, "others"), [""; 0]);
        assert_eq!(items(&(ended + &made(400)), "roots"), [""; 0]);
    }

    #[test]
    fn overdue_removal_explains_it_needs_signed_request() {
        let due = describe_removal("ada", 1_800_000_000, true);
        assert!(due.contains("due since 2027-01-15") && due.contains("signs a request"), "{due}");
    }

    #[test]
    fn review_awaits_others_only_while_the_name_is_withheld() {
        for (name, awaits_others) in [(Some("totals"), false), (Some("february"), false), (None, true)] {
            let entry = json!({"kind": "review", "id": "february", "contractId": "study", "name": name});
            let item = describe_entry(serde_json::from_value(entry).unwrap(), &Names::default()).unwrap();
            assert_eq!(item.awaits_others(), awaits_others, "{name:?}");
            assert_eq!(json!(item).get("awaitsOthers").is_some(), awaits_others);
        }
    }

    #[test]
    fn entries_are_described_and_unknown_kinds_skipped() {
        let entries = json!([
            {"kind": "proposal", "id": "ab", "by": "m", "contractId": "trial", "actionCount": 5,
             "actions": [{"name": "set_contract", "args": {"contractId": "trial"}}]},
            {"kind": "review", "id": "r", "contractId": "trial", "name": "weights.bin"},
            {"kind": "resume", "id": "3"},
            {"kind": "ownRemoval", "id": "ab", "memberId": "m", "until": 1_800_000_000},
            {"kind": "spareKey", "id": "m", "until": 1_800_000_000},
            {"kind": "limit", "id": "m_key", "released": "secret", "most": 10, "left": 2, "contractId": "trial"},
            {"kind": "limit", "id": "token", "released": "token", "most": 9, "left": 0, "perSeconds": 60, "contractId": "trial"},
            {"kind": "blocked", "id": "SecretNotFound", "name": "m_data_key", "by": "m", "contractId": "trial"},
            {"kind": "of tomorrow", "id": "x"},
        ]);
        let names = Names::new(&[types::member("m", "Active", json!({"identifier": "ada"}))]);
        let entries: Vec<InboxEntry> = serde_json::from_value(entries).unwrap();
        let items: Vec<InboxItem> = entries.into_iter().filter_map(|entry| describe_entry(entry, &names)).collect();
        let shown: Vec<_> = items.iter().map(|item| (item.summary.as_str(), item.by_name.as_deref())).collect();
        assert_eq!(
            shown,
            [
                ("set_contract trial and 4 more", Some("ada")),
                ("result weights.bin", None),
                ("service restart", None),
                ("removal of ada on 2027-01-15", None),
                ("replacement of your spare key on 2027-01-15", None),
                ("release limit for secret key of ada: 2 of 10 remaining", None),
                ("release limit for tokens: 0 of 9 remaining in the current period", None),
                ("deletion of secret data_key", Some("ada"))
            ]
        );
    }
}
