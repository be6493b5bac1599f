//! The part of the report that states who could decrypt the ledger, and which constitutions were in force.

use application::countersigning::audit::Coverage;
use client::custody::{KeyCustody, KeyHistory};
use itertools::Itertools;
use serde::Serialize;

/// The custody chain and the constitutions of the audited ledger.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CustodySummary {
    /// Whether the service is strict.
    pub strict: bool,
    /// Whether the custody chain starts with the service. Otherwise, the epochs do not show who can decrypt the
    /// transactions up to the first epoch.
    pub complete: bool,
    /// Whether the service was open at format level 3, but had yet to replace its ledger secret, when the ledger ends.
    pub rekey_due: bool,
    /// Which programs can have received the least protected of the service's keys.
    pub service_key: KeyCustody,
    /// Every key that the service has had.
    pub keys: KeyHistory,
    /// The epochs, oldest first.
    pub epochs: Vec<EpochSummary>,
    /// Every constitution that has been in force, oldest first, including those before the custody chain.
    pub constitutions: Vec<ConstitutionSummary>,
    /// The owners without whose signature no copy of the service discloses anything under a contract.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub countersigners: Vec<CountersignerSummary>,
}

/// A member that countersigns a contract and its replacements.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CountersignerSummary {
    #[serde(flatten)]
    pub coverage: Coverage,
    /// The member's display name.
    #[serde(skip)]
    pub name: String,
}

impl CountersignerSummary {
    /// States how much the member's checkpoints cover.
    pub fn describe(&self) -> String {
        let Coverage { contract, signed, links, .. } = &self.coverage;
        format!(
            "{} countersigns contract {contract:?} and its replacements. Its checkpoints cover {signed} of the {links} \
             recorded events",
            self.name
        )
    }
}

/// The holders of the recovery shares for one period.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct EpochSummary {
    /// The transaction that started the epoch.
    pub transaction: String,
    /// The number of participants' shares that decrypt the ledger.
    pub threshold: u64,
    pub holders: Vec<ShareHolder>,
    /// The IDs of the voting members, who can together choose other holders, also on a copy of a disk from this epoch.
    /// Empty if an operator can replace the constitution without their votes.
    pub voters: Vec<String>,
    /// The voters' display names at the time.
    #[serde(skip)]
    pub voter_names: Vec<String>,
}

/// A member that held a recovery share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ShareHolder {
    /// The member ID.
    pub member: String,
    /// The member's display name at the time.
    pub name: String,
    /// Hex SHA-256 digest of the recovery key.
    pub key: String,
    /// Whether the member is a recovery owner, whose share is the whole secret.
    pub owner: bool,
    /// Whether the member's recovery key decrypts the ledger without any other key.
    pub alone: bool,
}

/// A constitution that was in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ConstitutionSummary {
    /// The transaction in which the constitution took effect.
    pub transaction: String,
    /// Hex SHA-256 digest of its source code.
    pub digest: String,
    /// Whether a cgs version shipped this constitution.
    pub released: bool,
    #[serde(skip)]
    pub source: String,
}

impl CustodySummary {
    /// Returns the limit of the audit, which each form of the report states.
    pub fn scope(&self) -> &'static str {
        let is_bound = self.service_key == KeyCustody::Bound;
        if is_bound && self.keys.has_admitted_milan() {
            "This audit covers only this copy of the ledger. The service's keys are bound to programs that you trust, \
             but it has admitted AMD Milan processors, whose evidence can be forged. A host can also run a copy of the \
             service that ignores withdrawals and exceeds budgets, unless their owner countersigns. This ledger would \
             not show that."
        } else if is_bound && self.keys.missing_fixes().is_some() {
            "This audit covers only this copy of the ledger. The service's keys are bound to programs that you trust, \
             but it has admitted machines below the firmware baseline, whose evidence can be forged. A host can also \
             run a copy of the service that ignores withdrawals and exceeds budgets, unless their owner countersigns. \
             This ledger would not show that."
        } else if is_bound {
            "This audit covers only this copy of the ledger. However, the service's keys have never left the programs \
             that you trust, in any copy. A host can still run a copy of the service that ignores withdrawals and exceeds \
             budgets, unless their owner countersigns. This ledger would not show that."
        } else {
            "This audit covers only this copy of the ledger. It cannot show what a founder or host did with another \
             copy, such as an old disk, on which it may have decided alone and obtained the service key."
        }
    }

    /// Describes each key, unless none was ever bound, which the [scope](Self::scope) explains.
    pub fn describe_keys(&self) -> Vec<&str> {
        match self.keys.keys() {
            [only] if only.custody == KeyCustody::Transferable => Vec::new(),
            keys => keys.iter().map(|key| key.text.as_str()).collect(),
        }
    }

    /// Returns a sentence for each reason why the epochs or the constitutions need the reader's attention.
    pub fn warnings(&self) -> Vec<String> {
        let unreleased = self.constitutions.iter().filter(|constitution| !constitution.released);
        let mut warnings: Vec<String> = unreleased.map(ConstitutionSummary::warning).collect();
        if self.rekey_due {
            warnings.push(
                "The ledger ends before a rekey that was due, so previous share holders or recovery keys may decrypt \
                 its last transactions."
                    .into(),
            );
        }
        warnings
    }

    /// Lists the quorum of each epoch, oldest first.
    pub(crate) fn describe_epochs(&self) -> String {
        if self.complete && self.epochs.is_empty() {
            return "no recovery shares have been issued, because the service has not opened".into();
        }
        let epochs = self.epochs.iter().map(|epoch| format!("from {}: {}", epoch.transaction, epoch.describe()));
        self.unrecorded().into_iter().chain(epochs).join("\n")
    }

    /// Describes the transactions whose readers the epochs do not show, if there are any.
    pub fn unrecorded(&self) -> Option<String> {
        let period = match self.epochs.first() {
            _ if self.complete => return None,
            Some(first) => format!("the transactions up to {}", first.transaction),
            None => "its transactions".into(),
        };
        Some(format!("the ledger does not record who can decrypt {period}, and this may include the founder alone"))
    }
}

impl EpochSummary {
    /// States which members could decrypt the ledger, and which members could choose other holders.
    pub fn describe(&self) -> String {
        let names = |is_listed: fn(&ShareHolder) -> bool| {
            let listed = self.holders.iter().filter(|holder| is_listed(holder));
            listed.map(|holder| holder.name.as_str()).join(", ")
        };
        let mut groups = Vec::new();
        if self.holders.iter().any(|holder| !holder.alone) {
            groups.push(format!("{} of {}", self.threshold, names(|holder| !holder.owner)));
        }
        let sole_readers = self.holders.iter().filter(|holder| holder.alone);
        groups.extend(sole_readers.map(|holder| format!("{} alone", holder.name)));
        let voters = match &self.voter_names[..] {
            [] => "none needed".into(),
            names => names.join(", "),
        };
        format!("{} (voters: {voters})", groups.join("; or "))
    }
}

impl ConstitutionSummary {
    fn warning(&self) -> String {
        format!(
            "The constitution {} took effect in transaction {}, and is not one that this or an earlier cgs version \
             shipped. Review it, because its effects can outlast it.",
            self.digest, self.transaction
        )
    }
}
