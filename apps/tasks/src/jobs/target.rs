//! Chooses a new job's environment, from the contract's purpose and what its runners have announced.

use std::collections::BTreeMap;

use client::Service;
use protocol::{
    codes,
    jobs::{JobEnvironment, JobInput, SPARK_LANGUAGE},
};

use super::{
    engine::Engine,
    environment::{EnvironmentChoice, environment_label, shipped_modules},
    refusal::{invalid_job, refusal},
    runner_events::{Announcement, announcements},
    script::Script,
};
use crate::agreement::purpose::Purpose;

/// Tells an author that an input in this format is unpacked.
pub fn unpacking_note(identifier: &str, format: &str) -> Option<String> {
    (format == "tar").then(|| {
        format!(
            "The input {identifier} arrives unpacked, as the directory inputs/{identifier}. Do not open it as a tar \
             file."
        )
    })
}

/// What can run a contract's jobs.
pub(super) struct Target {
    allows_spark: bool,
    purpose: Option<Purpose>,
    /// Oldest first.
    runners: Vec<Announcement>,
}

/// The parts of a proposal that determine its environment.
pub(super) struct Requirements<'a> {
    pub(super) script: &'a Script,
    pub(super) inputs: &'a BTreeMap<String, JobInput>,
    pub(super) engine: Engine,
    pub(super) environment: &'a EnvironmentChoice,
}

/// How a job is to be executed.
pub(super) struct Choice {
    pub(super) environment: JobEnvironment,
    /// The top-level modules against which imports can be checked.
    pub(super) modules: Option<Vec<String>>,
    /// Sentences that explain the choice.
    pub(super) notes: Vec<String>,
}

impl Target {
    pub(super) async fn read(service: &Service, contract: &str, allows_spark: bool) -> client::Result<Self> {
        Ok(Self {
            allows_spark,
            purpose: Purpose::read(service, contract).await?,
            runners: announcements(service, contract).await,
        })
    }

    /// Returns whether the default libraries are those of `cgs job try`, whichever runners have announced themselves.
    fn has_fixed_defaults(&self) -> bool {
        self.purpose == Some(Purpose::Jobs)
    }

    /// Returns the latest announcement for an engine, which reflects an upgrade or a downgrade of its runners.
    fn runner_for(&self, engine: Engine) -> Option<&Announcement> {
        self.runners_for(engine).next_back()
    }

    fn runners_for(&self, engine: Engine) -> impl DoubleEndedIterator<Item = &Announcement> {
        self.runners.iter().filter(move |runner| match engine {
            Engine::Spark { .. } => runner.serves(SPARK_LANGUAGE),
            Engine::DuckDb => runner.languages != [SPARK_LANGUAGE],
        })
    }

    pub(super) fn choose(&self, job: &Requirements<'_>) -> client::Result<Choice> {
        if job.engine.is_spark() && !self.allows_spark {
            let why = "the contract's terms do not allow Spark jobs. The parties must accept a contract that allows \
                       them";
            return Err(refusal(403, codes::SPARK_NOT_ALLOWED, why));
        }
        let runner = self.runner_for(job.engine);
        let announced = runner.map(|runner| runner.environment.as_ref());
        let environment = match (job.environment, announced.flatten().filter(|_| !self.has_fixed_defaults())) {
            (EnvironmentChoice::Lock(lock), _) => lock.environment().clone(),
            (EnvironmentChoice::Same(environment), _) | (_, Some(environment)) => environment.clone(),
            (_, None) => {
                let lock = job.engine.select_lock_for(None, job.script.kind, self.purpose);
                lock.map_err(|why| invalid_job(&why))?.environment().clone()
            }
        };
        job.engine.check_environment(&environment).map_err(|why| invalid_job(&why))?;
        let noun = if job.engine.is_spark() { "Spark runner" } else { "runner" };
        let matching = match self.has_fixed_defaults() {
            true => self.runners_for(job.engine).rfind(|runner| runner.has(&environment)),
            false => runner.filter(|runner| runner.has(&environment)),
        };
        let remark = match announced {
            None => format!(". No announcement from a {noun} was found, so ask the operator to start one with it"),
            Some(_) if matching.is_some() => format!(", like the {noun}'s"),
            Some(other) => format!(
                ", but the contract's latest {noun} announced {}. Runs will wait for a runner with the job's \
                 environment",
                other.map_or_else(|| "no environment".to_owned(), environment_label)
            ),
        };
        let note = format!("Environment: {}{remark}.", environment_label(&environment));
        // A runner lists only the modules of its main environment.
        let listing = matching.filter(|runner| runner.environment.as_ref() == Some(&environment));
        let unpacked = job.inputs.iter().filter_map(|(identifier, input)| unpacking_note(identifier, &input.format));
        Ok(Choice {
            modules: shipped_modules(&environment).or_else(|| listing?.modules.clone()),
            environment,
            notes: [note].into_iter().chain(unpacked).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use protocol::jobs::ScriptKind;
    use serde_json::{from_value, json};

    use super::*;
    use crate::jobs::Lock;

    fn announcement(name: &str) -> Announcement {
        let languages = if name == "spark" { json!(["job_3"]) } else { json!(["job_1", "job_2"]) };
        let environment = Lock::named(name).map(|lock| lock.environment().clone());
        from_value(json!({"languages": languages, "environment": environment})).unwrap()
    }

    /// Returns the environment or the refusal for a proposal whose `traits` are also the text of its script.
    fn choose(runners: &str, traits: &str) -> String {
        let has = |word: &str| traits.split(' ').any(|found| found == word);
        let target = Target {
            allows_spark: !has("forbidden"),
            purpose: has("for-jobs").then_some(Purpose::Jobs),
            runners: runners.split_whitespace().map(announcement).collect(),
        };
        let format = if has("tar") { "tar" } else { "csv" };
        let input = json!({"owner": "a", "data": "claims", "format": format, "version": ""});
        let kind = if has("sql") { ScriptKind::Sql } else { ScriptKind::Python };
        let lock = traits.split(' ').filter(|word| *word != "sql").find_map(Lock::named);
        let choice = target.choose(&Requirements {
            script: &Script::new(kind, &format!("claims {traits}")).unwrap(),
            inputs: &from_value(json!({ "claims": input })).unwrap(),
            engine: Engine::parse(has("on-spark").then_some("spark"), None).unwrap(),
            environment: &lock.map(EnvironmentChoice::Lock).unwrap_or_default(),
        });
        match choice {
            Ok(choice) => environment_label(&choice.environment),
            Err(why) => why.code().unwrap().to_owned(),
        }
    }

    fn assert_choices(cases: &[(&str, &str, &str)]) {
        for &(runners, traits, expected) in cases {
            assert_eq!(choose(runners, traits), expected, "{runners}, {traits}");
        }
    }

    #[test]
    fn environment_follows_the_author_then_the_runner_and_is_always_locked() {
        assert_choices(&[
            ("", "", "standard"),
            ("", "tar tarfile", "standard"),
            ("unlocked ml", "", "ml"),
            ("ml", "standard", "standard"),
            ("ml unlocked", "", "standard"),
            ("unlocked", "ml", "ml"),
        ]);
    }

    #[test]
    fn contract_for_jobs_has_the_defaults_of_try_whichever_runner_announced_last() {
        for runners in ["", "unlocked", "ml", "ml spark", "spark ml"] {
            assert_choices(&[
                (runners, "for-jobs", "standard"),
                (runners, "for-jobs sql", "sql"),
                (runners, "for-jobs sql tar", "sql"),
                (runners, "for-jobs sql on-spark", "spark"),
                (runners, "for-jobs sql ml", "ml"),
            ]);
        }
    }

    #[test]
    fn each_engine_follows_its_own_runners() {
        assert_choices(&[
            ("ml spark", "", "ml"),
            ("spark", "", "standard"),
            ("spark ml", "on-spark", "spark"),
            ("unlocked", "on-spark", "spark"),
            ("", "on-spark ml", "InvalidJob"),
            ("", "on-spark forbidden", codes::SPARK_NOT_ALLOWED),
        ]);
    }
}
