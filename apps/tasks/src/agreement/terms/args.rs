//! The options that set a contract's terms, which are also the keys of a contract in `consortium.yaml`.

use std::path::PathBuf;

use client::{Identity, Names, Service};
use protocol::{
    Principal, PrincipalKind, ResultTerms,
    terms::{Terms, member_list_pointers},
    without_nulls,
};
use serde_json::{Value, json};

use super::parse;
use crate::{
    agreement::{
        amendment,
        terms::{budget_option, document_in_force, limit_option},
    },
    error::{Result, argument},
    files,
    members::directory::MemberDirectory,
};

/// Terms of a draft.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Terms (enforced by the service)")]
#[command(group(clap::ArgGroup::new("with_parties").args(["parties", "replaces"]).multiple(true)))]
#[command(group(clap::ArgGroup::new("with_reviewers").args(["reviewers", "replaces"]).multiple(true)))]
pub struct TermsArgs {
    /// Make this member a party; can be repeated. Only the parties vote on the contract and on anything associated with
    /// it
    #[arg(long = "party", value_name = "MEMBER")]
    parties: Vec<String>,
    #[command(flatten)]
    ends: ExpiryAndLimitArgs,
    /// Replace this accepted contract, which ends when the new one is accepted. The new contract inherits the old
    /// contract's secrets, consent and keys, and every term that you do not specify
    #[arg(long, value_name = "CONTRACT")]
    replaces: Option<String>,
    /// Seal the text, so that only the parties and their clean rooms can read it
    #[arg(long, requires = "with_parties")]
    sealed: bool,
    #[command(flatten)]
    results: ResultArgs,
    /// Allow jobs to give one party a file, such as a trained model, that the other reviewers cannot read. The owner of
    /// every input must still sign each job
    #[arg(long, requires = "with_reviewers")]
    allow_private_outputs: bool,
    /// Allow jobs on Apache Spark. Hosts and storage providers can observe such a job's reads and traffic, through which
    /// a malicious script can signal rows. The owner of every input must still sign each job
    #[arg(long, requires = "with_reviewers")]
    allow_spark: bool,
    /// Allow a draft without reviewers, under which the workload alone decides what leaves the clean room
    #[arg(long)]
    pub allow_unreviewed: bool,
    /// Read all terms from this JSON file instead of the options above; `{}` removes all terms
    #[arg(long, value_name = "FILE", conflicts_with_all = ["parties", "until", "limits", "budgets", "replaces", "sealed", "reviewers", "allow_private_outputs", "allow_spark"])]
    terms: Option<PathBuf>,
}

/// Approval of results.
#[derive(Debug, clap::Args)]
struct ResultArgs {
    /// Make this party a reviewer, so that results require approval before they leave the clean room; can be repeated.
    /// With --replaces, no recipient, first reviewer or number of approvals is then copied
    #[arg(long = "reviewer", value_name = "MEMBER", requires_all = ["parties", "recipients"])]
    reviewers: Vec<String>,
    /// Allow this member or `user:ID` to open approved results; can be repeated
    #[arg(long = "recipient", value_name = "WHO", requires = "reviewers")]
    recipients: Vec<String>,
    /// Allow this member, who is both a reviewer and a recipient, to see results before the other reviewers approve
    /// them; can be repeated
    #[arg(long = "first-reviewer", value_name = "MEMBER", requires = "reviewers")]
    first: Vec<String>,
    /// Number of reviewers who must approve a result [default: all]
    #[arg(long, value_name = "NUMBER", requires = "reviewers")]
    approvals: Option<usize>,
}

impl ResultArgs {
    /// Returns the `results` term, or `None` if no reviewers were given.
    fn read(&self, people: &MemberDirectory) -> Result<Option<ResultTerms>> {
        if self.reviewers.is_empty() {
            return Ok(None);
        }
        let reviewers = people.ids(&self.reviewers)?;
        let recipient = |who: &String| match who.strip_prefix("user:") {
            Some(user) => Ok(Principal { id: user.to_owned(), kind: PrincipalKind::User }),
            None => people.id(who).map(Principal::member),
        };
        let recipients = self.recipients.iter().map(recipient).collect::<Result<Vec<_>>>()?;
        let first = people.ids(&self.first)?;
        let terms = ResultTerms {
            needs: self.approvals.unwrap_or(reviewers.len()) as u64,
            reviewers,
            recipients,
            first_reviewers: Some(first).filter(|first| !first.is_empty()),
        };
        if terms.is_reviewable() {
            return Ok(Some(terms));
        }
        let candidate = self.reviewers.first().map(String::as_str).unwrap_or_default();
        Err(argument!(
            "no result could ever be approved, because every reviewer is also a recipient and can see a result only \
             after all the others have approved it. Either choose a first reviewer (--first-reviewer {candidate}), \
             or add a reviewer that is not a --recipient"
        ))
    }
}

/// An end, limits and budgets, which parties can extend.
#[derive(Debug, clap::Args)]
pub struct ExpiryAndLimitArgs {
    /// Expiry date, such as 2027-06-30. Key releases stop at 00:00 UTC on that date
    #[arg(long, value_name = "DATE")]
    until: Option<String>,
    /// Limit the number of key releases, such as "secret data-key: 20" or "tokens: 1 an hour"; can be repeated
    #[arg(long = "limit", value_name = "LIMIT")]
    limits: Vec<String>,
    /// Budget that workloads can spend, such as "privacy of people: rho 1; warning at 80%"; can be repeated. Queries
    /// need the unit rho, and other workloads can omit it
    #[arg(long = "budget", value_name = "BUDGET")]
    budgets: Vec<String>,
}

impl ExpiryAndLimitArgs {
    /// Adds the expiry date, limits and budgets to `terms`. Secrets without an explicit owner belong to the member
    /// `me`.
    pub fn add_to(&self, terms: &mut Terms, people: &MemberDirectory, me: Option<&str>) -> Result {
        terms.valid_until = self.until.as_deref().map(parse::parse_moment).transpose()?;
        let limits = self.limits.iter().map(|limit| parse::parse_limit(limit, me, people));
        terms.limits = limits.collect::<Result<_, _>>()?;
        let budgets = self.budgets.iter().map(|budget| parse::parse_budget(budget, people));
        terms.budgets = budgets.collect::<Result<_, _>>()?;
        Ok(())
    }

    pub fn check_not_expired(&self) -> Result {
        self.until.as_deref().map_or(Ok(()), parse::check_expiry)
    }

    /// Returns an error for a periodic limit without an expiry date, which the service would reject.
    pub fn check_windows(&self, people: &MemberDirectory, me: Option<&str>) -> Result {
        if self.until.is_some() {
            return Ok(());
        }
        for limit in &self.limits {
            if parse::parse_limit(limit, me, people)?.requires_expiry() {
                return Err(argument!(
                    "the limit {limit:?} renews periodically, so the contract needs an expiry date. Add --until DATE"
                ));
            }
        }
        Ok(())
    }

    /// If the expiry is a date without a time, returns a note that the contract expires at the start of that day. Many
    /// users expect that day to be included.
    pub fn remark(&self) -> Option<String> {
        let until = self.until.as_deref().filter(|until| until.len() == "2027-06-30".len())?;
        let last = parse::day_before(until)?;
        Some(format!("note: the contract expires at 00:00 UTC on {until}, so its last day is {last}"))
    }

    pub fn is_empty(&self) -> bool {
        self.until.is_none() && self.limits.is_empty() && self.budgets.is_empty()
    }
}

impl TermsArgs {
    pub fn remark(&self) -> Option<String> {
        self.ends.remark()
    }

    /// Returns whether [`Self::read`] returns all terms. Otherwise, it returns the changes to a draft's terms.
    pub fn is_whole(&self) -> bool {
        self.terms.is_some() || self.replaces.is_some()
    }

    /// Builds the terms from the options, or returns `None` if none were given. With `--replaces`, the options change
    /// the terms in force. Fails if the expiry date is in the past. An update can rely on the expiry date of its draft.
    pub async fn read(&self, is_update: bool, service: &Service) -> Result<Option<Value>> {
        if self.is_empty() {
            return Ok(None);
        }
        self.ends.check_not_expired()?;
        let people = MemberDirectory::new(service.members().await?);
        let me = service.connection().identity().ok().map(Identity::id);
        let Some(replaced) = &self.replaces else {
            if !is_update {
                self.ends.check_windows(&people, me)?;
            }
            return self.terms(&people, me);
        };
        let in_force = document_in_force(&service.contract_terms(replaced).await?);
        Ok(Some(amendment::replacing_document(replaced, in_force, self.options(&people, me)?)?.to_json().into()))
    }

    fn is_empty(&self) -> bool {
        self.terms.is_none() && self.parties.is_empty() && self.ends.is_empty() && self.replaces.is_none()
    }

    /// Like [`Self::read`], but resolves names against `people`, copies no terms and allows any expiry date. Secrets without an explicit
    /// owner belong to the member `me`.
    pub fn terms(&self, people: &MemberDirectory, me: Option<&str>) -> Result<Option<Value>> {
        if self.is_empty() {
            return Ok(None);
        }
        if let Some(file) = &self.terms {
            return with_ids(files::object(file)?.into(), people).map(Some);
        }
        Ok(Some(self.options(people, me)?.to_json().into()))
    }

    fn options(&self, people: &MemberDirectory, me: Option<&str>) -> Result<Terms> {
        let mut ends = Terms::default();
        self.ends.add_to(&mut ends, people, me)?;
        Ok(Terms {
            parties: Some(people.ids(&self.parties)?).filter(|parties| !parties.is_empty()),
            sealed: self.sealed,
            valid_until: ends.valid_until,
            limits: ends.limits,
            budgets: ends.budgets,
            results: self.results.read(people)?,
            replaces: self.replaces.clone(),
            private_outputs: self.allow_private_outputs,
            spark: self.allow_spark,
        })
    }
}

/// Replaces the names of parties, budget owners, reviewers and recipients in the terms with member IDs. Values that are
/// neither names nor IDs are left for the service to validate.
fn with_ids(mut terms: Value, people: &MemberDirectory) -> Result<Value> {
    for place in member_list_pointers(&terms) {
        let members = terms.pointer_mut(&place).and_then(Value::as_array_mut);
        for member in members.into_iter().flatten() {
            let is_user = member.get("idType").is_some_and(|kind| kind != "member");
            let id = if member.is_object() { member.get_mut("id") } else { Some(member) };
            if let Some(Value::String(id)) = id.filter(|_| !is_user)
                && !crypto::is_sha256(id)
            {
                id.clone_from(&people.find(id)?.id);
            }
        }
    }
    Ok(terms)
}

/// Converts terms to YAML keys, whose values use the same syntax as the options of `contract create`.
pub fn keys(terms: &Terms, names: &Names) -> Value {
    let Terms {
        parties,
        // Omit `sealed`, because `consortium.yaml` cannot contain a sealed contract.
        sealed: _,
        valid_until,
        limits,
        budgets,
        results,
        replaces,
        private_outputs,
        spark,
    } = terms;
    let all = |ids: &[String]| ids.iter().map(|id| names.of(id).to_owned()).collect::<Vec<_>>();
    let some = |texts: Vec<String>| Some(texts).filter(|texts| !texts.is_empty());
    let limits = limits.iter().map(|limit| limit_option(limit, names));
    let budgets = budgets.iter().map(|term| budget_option(term, names));
    let until = valid_until.map(|end| end.to_string());
    let mut entry = json!({
        "party": parties.as_deref().map(all),
        "until": until.as_deref().map(|until| until.strip_suffix("T00:00:00Z").unwrap_or(until)),
        "limit": some(limits.collect()),
        "budget": some(budgets.collect()),
        "replaces": replaces,
        "allow-private-outputs": private_outputs.then_some("true"),
        "allow-spark": spark.then_some("true"),
    });
    if let Some(results) = results {
        let needed = Some(results.needed()).filter(|needed| *needed != results.reviewers.len());
        let ResultTerms { reviewers, recipients, first_reviewers, needs: _ } = results;
        let recipient = |principal: &Principal| {
            if *principal == Principal::member(&principal.id) {
                names.of(&principal.id).to_owned()
            } else {
                format!("user:{}", principal.id)
            }
        };
        let results = json!({
            "reviewer": all(reviewers),
            "recipient": recipients.iter().map(recipient).collect::<Vec<_>>(),
            "first-reviewer": first_reviewers.as_deref().map(all),
            "approvals": needed.map(|needed| needed.to_string()),
        });
        files::extend(&mut entry, "", results);
    }
    without_nulls(entry)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::people;

    #[test]
    fn member_names_in_terms_file_resolve_to_ids() {
        let terms = json!({
            "parties": ["ada", "ab".repeat(32)],
            "budgets": [{"name": "time", "most": 5}, {"name": "privacy", "most": 5, "owners": ["ada"]}],
            "results": {"reviewers": ["ada"], "firstReviewers": ["ada"], "recipients": [
                {"id": "ada", "idType": "member"}, {"id": "ada", "idType": "user"},
            ]},
        });
        let found = with_ids(terms, &people()).unwrap();
        assert_eq!(found["parties"], json!(["aaaa1111", "ab".repeat(32)]));
        assert_eq!(found["budgets"][1]["owners"], json!(["aaaa1111"]));
        for reviewers in ["reviewers", "firstReviewers"] {
            assert_eq!(found["results"][reviewers], json!(["aaaa1111"]));
        }
        assert_eq!(
            (&found["results"]["recipients"][0]["id"], &found["results"]["recipients"][1]["id"]),
            (&json!("aaaa1111"), &json!("ada"))
        );
        assert!(
            with_ids(json!({"parties": ["adda"]}), &people()).unwrap_err().to_string().ends_with("Did you mean ada?")
        );
    }
}
