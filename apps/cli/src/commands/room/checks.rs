//! Checks that a clean room has everything it needs, and reports who can provide what is missing.

use std::{
    fmt::Write as _,
    time::{Duration, Instant},
};

use ::attestation::{Claims, EvidenceKind};
use client::{ClientError, Judgement, Reason, RefusalCause, Switch};
use futures_util::{StreamExt as _, stream};
use owner_services::Cause;
use sidecar::{CleanRoom, DataPlace, OpenData, SidecarError};
use tasks::{
    error::{Result, TaskError, argument, did_you_mean},
    members::directory::MemberDirectory,
    status::{Checklist, TaskAction},
};

use crate::{
    commands::attestation,
    context::{Context, Session},
    hints,
    output::{indent_continuation_lines, one_line, visible},
};

/// Maximum number of data sets that are opened at the same time, so that one slow service does not delay the others.
const CONCURRENT_CHECKS: usize = 4;

/// Delay between attempts to open a data set. Each attempt adds a ledger record.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// How the report refers to the person who runs the command.
const OPERATOR: &str = "you";

/// The checks that precede a workload's start.
pub(super) struct Checks<'a> {
    pub(super) contract: &'a str,
    /// Data sets that the operator has chosen not to check.
    pub(super) skipped: &'a [String],
    /// Whether to open the data sets, which counts as a key release. A workload that the contract implies does not need
    /// them until a run arrives.
    pub(super) opens_data: bool,
    /// Total time to wait for owners' services that are unavailable.
    pub(super) wait: Duration,
    pub(super) places: &'a [DataPlace],
    pub(super) room: &'a CleanRoom,
    pub(super) session: &'a Session,
}

/// Something that keeps the clean room from running.
#[derive(Debug)]
struct Obstacle {
    /// The check that failed.
    subject: String,
    why: String,
    /// Who can remove the obstacle, and how, unless `why` says how.
    fix: String,
}

/// A secret that may be a data grant.
struct StoredSecret {
    id: String,
    owner: String,
    /// The name by which a workload opens the data.
    name: String,
}

impl Checks<'_> {
    /// Runs all checks, and prints those that pass.
    ///
    /// # Errors
    /// Returns [`TaskError::NotAsExpected`] with a list of all obstacles, or another error if the service is unusable.
    pub(super) async fn run(&self, context: &Context) -> Result {
        let is_signed_in = self.session.me().is_some() || self.session.connection().has_token();
        let mut secrets = Vec::new();
        let mut people = MemberDirectory::new(Vec::new());
        if is_signed_in {
            self.session.require_accepted(self.contract).await?;
            people = self.session.people().await?;
            secrets = self.secrets(&people, context).await?;
            secrets.retain(|_| self.opens_data);
            self.warn_of_missing_data(&people, context).await;
        } else if self.opens_data {
            context.note(
                "warning: the data sets are not checked, because only members and users can list them, and the \
                 profile has no key or token",
            );
        }
        let mut obstacles = Vec::new();
        // The service reports consent only to a clean room that meets the policy, so one request checks both.
        let consent = match self.room.consent("execution").await {
            Ok(consent) => {
                context.note("✓ policy: admits this machine");
                Some((consent.value.status, consent.value.reason))
            }
            Err(why) => {
                obstacles.push(self.evidence_obstacle(why).await?);
                match is_signed_in {
                    true => Some(self.session.contract_option(self.contract, "execution").await?),
                    false => None,
                }
                .map(|consent| (consent.status, consent.reason))
            }
        };
        match consent {
            Some((Switch::Enabled, _)) => context.note("✓ consent: all parties consent"),
            Some((Switch::Disabled, reason)) => obstacles.push(self.consent_obstacle(reason, &people)),
            None => {}
        }
        let mut next = String::new();
        if obstacles.is_empty() {
            for (secret, obstacle) in self.check_data(&secrets, &people, context).await? {
                let _ = write!(next, " --skip-check {}", crypto::shell_word(&one_line(&secret.name)));
                obstacles.push(obstacle);
            }
            next.insert_str(0, "To start without the data that is unavailable, add:");
        } else if !secrets.is_empty() {
            next += "The data sets were not checked, because the service releases no key until this is fixed.";
        }
        if obstacles.is_empty() {
            return Ok(());
        }
        Err(TaskError::NotAsExpected(report(self.contract, &obstacles, &next)))
    }

    /// The terms list no data owners, so the checklist's view is only a warning, and a failure to read it is ignored.
    async fn warn_of_missing_data(&self, people: &MemberDirectory, context: &Context) {
        if let Ok(checklist) = Checklist::read(self.session, self.contract, people.members(), people.names()).await
            && let Some(task) =
                checklist.tasks.iter().find(|task| matches!(task.action, TaskAction::ProvideData { .. }))
        {
            context.note(format!("warning: no data has been provided by {}", one_line(&task.who)));
        }
    }

    /// Returns the secrets to check. The service does not tell members which of them are data grants.
    async fn secrets(&self, people: &MemberDirectory, context: &Context) -> Result<Vec<StoredSecret>> {
        let mut ids = self.session.secrets(self.contract).await?;
        // A key that a clean room stored for itself is no owner's grant.
        ids.retain(|id| !id.starts_with("cleanroom_"));
        let mut secrets: Vec<StoredSecret> = ids.into_iter().map(|id| StoredSecret::new(id, people)).collect();
        if let Some(unknown) = self.skipped.iter().find(|name| !secrets.iter().any(|one| one.is(name))) {
            return Err(argument!(
                "--skip-check: {} has no data set {unknown:?}. Run `cgs secret list {}` to see its grants{}",
                self.contract,
                self.contract,
                did_you_mean(unknown, secrets.iter().map(|secret| secret.name.as_str()))
            ));
        }
        for skipped in secrets.extract_if(.., |secret| self.skipped.iter().any(|name| secret.is(name))) {
            context.note(format!("· data {}: not checked", one_line(&skipped.name)));
        }
        Ok(secrets)
    }

    /// Opens each data set as the workload would, and returns those that cannot be opened.
    async fn check_data<'s>(
        &self,
        secrets: &'s [StoredSecret],
        people: &MemberDirectory,
        context: &Context,
    ) -> Result<Vec<(&'s StoredSecret, Obstacle)>> {
        let deadline = Instant::now() + self.wait;
        let open = async |secret: &'s StoredSecret| (secret, self.open(secret, deadline, context).await);
        let mut opened = stream::iter(secrets).map(open).buffered(CONCURRENT_CHECKS);
        let mut obstacles = Vec::new();
        while let Some((secret, outcome)) = opened.next().await {
            let subject = format!("data {}", one_line(&secret.name));
            let owner = one_line(&secret.owner);
            let why = match outcome {
                Ok(Some(_)) => {
                    context.note(format!("✓ {subject}: its key works"));
                    continue;
                }
                Ok(None) => continue,
                Err(why) => why,
            };
            let fix = match &why {
                SidecarError::Service(refusal @ ClientError::Refused { .. }) => match refusal.code() {
                    // Any member can store a secret under a contract, but only the parties' secrets belong to it.
                    Some("NotParty") => continue,
                    Some("LimitReached") => format!("the parties, with `cgs contract amend {}`", self.contract),
                    Some("PolicyNotApproved") => format!(
                        "{owner}, by reading `cgs policy show {}` and then granting the data again",
                        self.contract
                    ),
                    Some("OwnerLeft") => format!(
                        "{owner}, by granting the data again, if it is still a member. Otherwise the parties, with a \
                         replacement contract that does not need this data"
                    ),
                    // The service does not tell a trusted host whether such a secret is a data grant.
                    Some("TrustedHostNotAllowed") => format!(
                        "{OPERATOR}, with --skip-check, if the workload does not need this secret. Otherwise {owner}, \
                         if it accepts that you can read the secret"
                    ),
                    _ => "the members of the service".to_owned(),
                },
                SidecarError::Service(_) => return Err(why.into()),
                SidecarError::Owner { source, .. } if source.is_at_proxy() => {
                    format!("{OPERATOR}, by checking this machine's proxy. If the proxy works, {owner}")
                }
                SidecarError::Owner { .. } => owner.into_owned(),
                SidecarError::Storage { .. } => OPERATOR.to_owned(),
                _ => format!("{owner}, or {OPERATOR} if the encrypted file belongs in --data-dir or --data-url"),
            };
            let why = people.replace_ids_with_names(&one_line(&hints::message(&why.into())));
            obstacles.push((secret, Obstacle { subject, why, fix }));
        }
        Ok(obstacles)
    }

    /// Opens a data set, and waits for its owner's services until `deadline`. Unlike a new run, another attempt by this
    /// clean room does not count as another key release.
    async fn open(
        &self,
        secret: &StoredSecret,
        deadline: Instant,
        context: &Context,
    ) -> sidecar::Result<Option<OpenData>> {
        let mut has_explained = false;
        loop {
            let outcome = self.room.open_grant(&secret.id, self.places).await;
            let left = deadline.saturating_duration_since(Instant::now());
            let why = match outcome {
                Err(SidecarError::Owner { source, .. }) if source.cause == Cause::Unavailable && !left.is_zero() => {
                    source
                }
                outcome => return outcome,
            };
            if !std::mem::replace(&mut has_explained, true) {
                let name = one_line(&secret.name);
                context.note(format!("· data {name}: retrying for {} seconds, because {why}", left.as_secs()));
            }
            tokio::time::sleep(RETRY_DELAY.min(left)).await;
        }
    }

    /// Explains why the clean room could not attest, or returns the error if the evidence is not its cause.
    async fn evidence_obstacle(&self, why: SidecarError) -> Result<Obstacle> {
        let contract = self.contract;
        let refusal = match &why {
            SidecarError::Evidence(_) => {
                return Ok(Obstacle {
                    subject: "evidence".to_owned(),
                    why: why.to_string(),
                    fix: format!(
                        "{OPERATOR}. Use a machine with a TEE, or ask the parties to trust this machine: create a key \
                         with `cgs room keygen FILE`, and pass it as --trusted-host-key"
                    ),
                });
            }
            SidecarError::Service(refusal @ ClientError::Refused { status: 400 | 403, .. }) => refusal,
            _ => return Err(why.into()),
        };
        let propose =
            format!("the parties, by voting for a policy that admits this machine (`cgs policy propose {contract}`)");
        let (why, fix) = if refusal.cause() == Some(RefusalCause::PolicyMissing) {
            (format!("{contract} has no attestation policy"), propose)
        } else {
            let why = self.compare_claims().await.unwrap_or_else(|| why.to_string());
            (why, format!("{OPERATOR}, by running what the policy admits, or {propose}"))
        };
        let subject = "policy".to_owned();
        Ok(Obstacle { subject, why, fix })
    }

    /// Lists the claims that do not meet the contract's policy, or returns `None` if the service reports none.
    async fn compare_claims(&self) -> Option<String> {
        let evidence = self.room.evidence().await.ok()?;
        let Judgement { policy, platform, .. } = self.session.explain_policy(self.contract, evidence).await.ok()?;
        let policy = policy?.alternatives.into_iter().find(|one| one.name == "contract")?;
        let platform = platform?;
        if policy.claims.is_empty() {
            return Some(format!("the attestation policy admits no evidence of the kind {platform}"));
        }
        // This evidence binds no nonce, but the sidecar's requests do if the policy requires one.
        let fresh = EvidenceKind::named(&platform)?.with_nonce(&Claims::new());
        let unmet = policy.claims.iter().filter(|one| !one.met && !fresh.contains_key(&one.claim));
        let lines: Vec<String> = unmet.map(attestation::format_claim).collect();
        let lines = Some(lines.join("\n")).filter(|lines| !lines.is_empty())?;
        Some(format!("this machine's evidence does not meet the attestation policy\n{lines}"))
    }

    fn consent_obstacle(&self, reason: Option<Reason>, people: &MemberDirectory) -> Obstacle {
        let contract = self.contract;
        let Reason { code, message } =
            reason.unwrap_or_else(|| Reason { code: String::new(), message: "execution is disabled".to_owned() });
        let fix = match code.as_str() {
            "ContractDisabled" => format!("each party that withdrew its consent, with `cgs consent give {contract}`"),
            _ => "the parties".to_owned(),
        };
        Obstacle { subject: "consent".to_owned(), why: people.replace_ids_with_names(&one_line(&message)), fix }
    }
}

impl StoredSecret {
    fn new(id: String, people: &MemberDirectory) -> Self {
        let (owner, name) = id.split_once('_').unwrap_or((&id, ""));
        let owner = people.name(owner).to_owned();
        Self { name: format!("{owner}/{name}"), owner, id }
    }

    /// Returns whether `name` refers to this secret, as `OWNER/NAME` or by its ID.
    fn is(&self, name: &str) -> bool {
        name == self.name || name.replacen('/', "_", 1) == self.id || name == self.id
    }
}

fn report(contract: &str, obstacles: &[Obstacle], next: &str) -> String {
    let mut text = format!("the clean room for {contract} cannot start");
    for Obstacle { subject, why, fix } in obstacles {
        let why = indent_continuation_lines(why, 4);
        // Writing to a String cannot fail.
        let _ = write!(text, "\n✗ {subject}: {why}\n  who can fix it: {fix}");
    }
    visible(format!("{text}\n{next}").trim_end()).into_owned()
}
