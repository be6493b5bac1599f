//! Chooses a new job's language and environment, from what the service and the contract's runners support.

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
use crate::purpose::Purpose;

/// The note for a script that stays in `job_1` because it [opens archives](Script::opens_archives).
pub const PACKED_NOTE: &str = "The script opens archives itself, so it gets tar files, and its libraries are not locked. \
     To get directories and locked libraries, choose an environment.";

const UNLOCKED_NOTE: &str = "No runner has announced its libraries, so the job uses whichever libraries the runner has. \
     To lock them, choose an environment.";

/// Tells an author that an input in this format is unpacked, because scripts for `job_1` open the archive themselves.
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
    support: Support,
    allows_spark: bool,
    is_strict: bool,
    purpose: Option<Purpose>,
    /// Oldest first.
    runners: Vec<Announcement>,
}

/// The newest kind of job that a service accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Support {
    Scripts,
    Projects,
    /// This format level also introduces [`JobInput::unpack`].
    Spark,
}

/// The parts of a proposal that determine its language.
pub(super) struct Requirements<'a> {
    pub(super) script: &'a Script,
    pub(super) inputs: &'a BTreeMap<String, JobInput>,
    pub(super) engine: Engine,
    pub(super) environment: &'a EnvironmentChoice,
    pub(super) has_private_outputs: bool,
}

/// How a job is to be executed.
#[derive(Default)]
pub(super) struct Choice {
    /// `None` for `job_1`.
    pub(super) environment: Option<JobEnvironment>,
    /// Whether a job without an environment asks for its tar archives to be unpacked.
    pub(super) unpacks: bool,
    /// The top-level modules against which imports can be checked.
    pub(super) modules: Option<Vec<String>>,
    /// Sentences that explain the choice.
    pub(super) notes: Vec<String>,
}

impl Target {
    pub(super) async fn read(service: &Service, contract: &str, allows_spark: bool) -> client::Result<Self> {
        let support = if service.supports_spark().await? {
            Support::Spark
        } else if service.supports_job_projects().await? {
            Support::Projects
        } else {
            Support::Scripts
        };
        Ok(Self {
            support,
            allows_spark,
            is_strict: service.is_strict()?,
            purpose: Purpose::read(service, contract).await?,
            runners: announcements(service, contract).await,
        })
    }

    /// Chooses `job_1` only for a plain script, and only where a locked environment could keep it from running (D101).
    pub(super) fn choose(&self, job: &Requirements<'_>) -> client::Result<Choice> {
        if job.engine.is_spark() {
            self.require_spark()?;
            return self.locked(job);
        }
        if job.script.main.is_some() || job.has_private_outputs || *job.environment != EnvironmentChoice::Announced {
            return self.locked(job);
        }
        let has_archives = job.archives().next().is_some();
        if self.has_fixed_defaults() && !(has_archives && job.script.opens_archives()) {
            return self.locked(job);
        }
        let runner = self.runner_for(job.engine);
        let can_unpack = self.support == Support::Spark && runner.is_none_or(|runner| runner.unpacks);
        let unpacks = has_archives && can_unpack && !job.reads_archive_files();
        let lacks_locks = match self.support {
            Support::Scripts => Some("service"),
            _ => runner.filter(|runner| runner.environment.is_none()).map(|_| "contract's runner"),
        };
        if let Some(older) = lacks_locks {
            if job.queries_directory() && !unpacks {
                // This runner would count the run, and then fail for lack of the view.
                return self.locked(job);
            }
            let note = format!(
                "The {older} does not support locked environments, so the job uses whichever libraries the runner \
                 has. Its imports were not checked."
            );
            return Ok(Choice { unpacks, notes: job.notes(note, unpacks), ..Choice::default() });
        }
        if has_archives && job.script.opens_archives() {
            return Ok(Choice { notes: vec![PACKED_NOTE.into()], ..Choice::default() });
        }
        let locked = self.locked(job)?;
        // A runner that starts later may have no lock, and would never be offered a locked job.
        if runner.is_none() && !self.is_strict && !job.has_parts() && (unpacks || !has_archives) {
            return Ok(Choice {
                environment: None,
                unpacks,
                notes: job.notes(UNLOCKED_NOTE.into(), unpacks),
                ..locked
            });
        }
        Ok(locked)
    }

    /// Returns whether the default libraries are those of `cgs job try`, whichever runners have announced themselves.
    fn has_fixed_defaults(&self) -> bool {
        self.purpose == Some(Purpose::Jobs) && self.support != Support::Scripts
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

    fn require_spark(&self) -> client::Result<()> {
        if self.support != Support::Spark {
            let why = "the service does not support Spark jobs until all of its nodes are upgraded";
            return Err(refusal(400, codes::UPGRADE_INCOMPLETE, why));
        }
        if !self.allows_spark {
            let why = "the contract's terms do not allow Spark jobs. The parties must accept a contract that was \
                       drafted with --allow-spark";
            return Err(refusal(403, codes::SPARK_NOT_ALLOWED, why));
        }
        Ok(())
    }

    fn locked(&self, job: &Requirements<'_>) -> client::Result<Choice> {
        if self.support == Support::Scripts {
            let why = "the service does not support several files, environments, private outputs or SQL on a directory \
                       until all of its nodes are upgraded. Propose a single script without these features";
            return Err(refusal(400, codes::UPGRADE_INCOMPLETE, why));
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
        Ok(Choice {
            modules: shipped_modules(&environment).or_else(|| listing?.modules.clone()),
            environment: Some(environment),
            unpacks: false,
            notes: job.notes(note, true),
        })
    }
}

impl Requirements<'_> {
    /// Returns the identifiers of the inputs that are tar archives.
    fn archives(&self) -> impl Iterator<Item = &str> {
        let archives = self.inputs.iter().filter(|(_, input)| input.format == "tar");
        archives.map(|(identifier, _)| identifier.as_str())
    }

    fn has_parts(&self) -> bool {
        self.inputs.values().any(|input| input.format.rsplit('.').next() == Some("parts"))
    }

    fn reads_archive_files(&self) -> bool {
        let is_named = |identifier: &str| self.script.text.contains(&format!("inputs/{identifier}.tar"));
        self.script.opens_archives() || self.archives().any(is_named)
    }

    /// Returns whether the script is SQL that uses an archive as a view or as a directory.
    fn queries_directory(&self) -> bool {
        let mut words = self.script.text.split(|c: char| !c.is_alphanumeric() && c != '_');
        self.script.kind.is_sql()
            && !self.reads_archive_files()
            && words.any(|word| self.archives().any(|identifier| identifier.eq_ignore_ascii_case(word)))
    }

    /// Returns `first`, followed by a sentence about each archive.
    fn notes(&self, first: String, is_unpacked: bool) -> Vec<String> {
        let about = |identifier: &str| match is_unpacked {
            true => unpacking_note(identifier, "tar"),
            false => Some(format!("The input {identifier} arrives as the file inputs/{identifier}.tar.")),
        };
        [first].into_iter().chain(self.archives().filter_map(about)).collect()
    }
}

#[cfg(test)]
mod tests {
    use protocol::jobs::ScriptKind;
    use serde_json::{from_value, json};

    use super::{Support::*, *};
    use crate::jobs::Lock;

    fn announcement(name: &str) -> Announcement {
        let languages = match name {
            "spark" => json!(["job_3"]),
            "ml" => json!(["job_1", "job_2"]),
            _ => json!(["job_1"]),
        };
        let environment = Lock::named(name).map(|lock| lock.environment().clone());
        from_value(json!({"languages": languages, "environment": environment, "unpacks": name != "old"})).unwrap()
    }

    /// Returns the environment, language or refusal for a proposal whose `traits` are also the text of its script.
    fn choose(support: Support, runners: &str, traits: &str) -> String {
        let has = |word: &str| traits.split(' ').any(|found| found == word);
        let target = Target {
            support,
            allows_spark: !has("forbidden"),
            is_strict: has("strict"),
            purpose: has("for-jobs").then_some(Purpose::Jobs),
            runners: runners.split_whitespace().map(announcement).collect(),
        };
        let format = ["tar", "parts"].into_iter().find(|format| has(format)).unwrap_or("csv");
        let input = json!({"owner": "a", "data": "claims", "format": format, "version": ""});
        let kind = if has("sql") { ScriptKind::Sql } else { ScriptKind::Python };
        let lock = traits.split(' ').filter(|word| *word != "sql").find_map(Lock::named);
        let choice = target.choose(&Requirements {
            script: &Script::new(kind, &format!("claims {traits}")).unwrap(),
            inputs: &from_value(json!({ "claims": input })).unwrap(),
            engine: Engine::parse(has("on-spark").then_some("spark"), None).unwrap(),
            environment: &lock.map(EnvironmentChoice::Lock).unwrap_or_default(),
            has_private_outputs: has("private"),
        });
        match choice {
            Ok(choice) if choice.unpacks => "job_1 unpacked".into(),
            Ok(choice) => choice.environment.as_ref().map_or("job_1".into(), environment_label),
            Err(why) => why.code().unwrap().to_owned(),
        }
    }

    fn assert_choices(cases: &[(Support, &str, &str, &str)]) {
        for &(support, runners, traits, expected) in cases {
            assert_eq!(choose(support, runners, traits), expected, "{support:?}, {runners}, {traits}");
        }
    }

    #[test]
    fn environment_follows_the_author_then_the_runner_and_older_versions_get_job_1() {
        assert_choices(&[
            (Projects, "", "", "job_1"),
            (Projects, "", "strict", "standard"),
            (Projects, "old ml", "", "ml"),
            (Projects, "ml", "standard", "standard"),
            (Projects, "ml old", "", "job_1"),
            (Projects, "old", "private", "standard"),
            (Projects, "old", "ml", "ml"),
            (Scripts, "ml", "", "job_1"),
            (Scripts, "ml", "private", codes::UPGRADE_INCOMPLETE),
            (Scripts, "ml", "ml", codes::UPGRADE_INCOMPLETE),
        ]);
    }

    #[test]
    fn contract_for_jobs_has_the_defaults_of_try_whichever_runner_announced_last() {
        for runners in ["", "old", "ml", "ml spark", "spark ml"] {
            assert_choices(&[
                (Spark, runners, "for-jobs", "standard"),
                (Spark, runners, "for-jobs sql", "sql"),
                (Spark, runners, "for-jobs sql tar", "sql"),
                (Spark, runners, "for-jobs sql on-spark", "spark"),
                (Spark, runners, "for-jobs sql ml", "ml"),
                (Spark, runners, "for-jobs tar tarfile", "job_1"),
                (Scripts, runners, "for-jobs sql", "job_1"),
            ]);
        }
    }

    #[test]
    fn each_engine_follows_its_own_runners() {
        assert_choices(&[
            (Spark, "ml spark", "", "ml"),
            (Spark, "spark", "", "job_1"),
            (Spark, "spark", "private", "standard"),
            (Spark, "spark ml", "on-spark", "spark"),
            (Spark, "old", "on-spark", "spark"),
            (Spark, "", "on-spark ml", "InvalidJob"),
            (Spark, "", "on-spark forbidden", codes::SPARK_NOT_ALLOWED),
            (Projects, "", "on-spark forbidden", codes::UPGRADE_INCOMPLETE),
        ]);
    }

    #[test]
    fn sql_on_a_directory_never_gets_a_tar_file() {
        assert_choices(&[
            (Spark, "", "sql tar", "job_1 unpacked"),
            (Spark, "unlocked", "sql tar", "job_1 unpacked"),
            (Spark, "old", "sql tar", "standard"),
            (Spark, "ml", "sql tar", "ml"),
            (Spark, "", "sql parts", "standard"),
            (Projects, "", "sql tar", "standard"),
            (Projects, "unlocked", "sql tar", "standard"),
            (Scripts, "", "sql tar", codes::UPGRADE_INCOMPLETE),
            (Spark, "unlocked", "sql tar 'inputs/claims.tar'", "job_1"),
            (Spark, "old", "tar", "job_1"),
            (Spark, "unlocked", "tar tarfile", "job_1"),
            (Spark, "ml", "tar tarfile", "job_1"),
        ]);
    }
}
