//! Builds a job from a script and its options, and proposes it to the owners of its inputs.

use std::collections::{BTreeMap, BTreeSet};

use client::{Member, ResultTerms, Service, UserDraft};
use protocol::{
    codes,
    imported_tables::SharedColumn,
    jobs::{
        BUDGET_BYPASSED, ErrorOutput, GrantedInput, Job, JobEnvironment, JobInput, JobLimits, OutputStore,
        PrivateOutput, document_id, is_job_name,
    },
};

use super::{
    catalogue::Catalogue,
    contract_inputs::ContractInputs,
    definition::{JobDefinition, reads_imported_table},
    engine::Engine,
    environment::EnvironmentChoice,
    inputs::{Grants, InputName, StoreChoice, identifiers},
    private_outputs::{self, PrivateOutputOption},
    refusal::{JobRefusal, JobRemedy, invalid_job, refusal},
    script::Script,
    target::{Requirements, Target},
    version::{JobVersion, VersionState},
};
use crate::{
    agreement::{purpose::Purpose, terms::in_force},
    data::tables::write_and_propose,
    parameters::Parameter,
    status::caller,
};

/// The shared columns of each input, by identifier. They are `None` if they are not known.
pub type InputColumns = BTreeMap<String, Option<Vec<SharedColumn>>>;

/// What an author chooses besides the script.
#[derive(Debug, Clone, Default)]
pub struct JobOptions {
    /// The job's name. The default comes from the script's file name.
    pub name: Option<String>,
    pub title: Option<String>,
    /// If there are none, the inputs are [inferred](ContractInputs::infer) from the script.
    pub inputs: Vec<InputName>,
    /// Inputs that are code or a model. They need not be repeated in `inputs`.
    pub code_inputs: Vec<InputName>,
    /// Inputs of which the job can also read later versions. They need not be repeated in `inputs`.
    pub later_versions: Vec<InputName>,
    pub parameters: BTreeMap<String, Parameter>,
    /// The number of runs. The default is one.
    pub runs: Option<u64>,
    /// The names or IDs of the members that can request runs. The default is the author, and the recipient of any
    /// private output.
    pub askers: Vec<String>,
    pub engine: Engine,
    /// The limits of each runner. Front ends start from [`Engine::default_limits`].
    pub limits: JobLimits,
    pub store: StoreChoice,
    pub environment: EnvironmentChoice,
    pub private_outputs: Vec<PrivateOutputOption>,
    /// Whether a failed run shows the error's message, which can quote rows.
    pub error_details: bool,
}

/// A checked job that has not been written to the service.
#[derive(Debug, Clone)]
pub struct NewJob {
    pub contract: String,
    pub name: String,
    pub definition: JobDefinition,
}

/// A new job, with what its author must be told.
#[derive(Debug, Clone)]
pub struct PreparedJob {
    pub job: NewJob,
    /// Sentences about the choices that were made for the author.
    pub notes: Vec<String>,
    /// The top-level modules of the job's environment, if it is shipped or announced.
    pub modules: Option<Vec<String>>,
    /// What the script must bind to, if it is SQL that reads an imported table or is under a contract for jobs.
    pub columns: Option<InputColumns>,
}

/// The outcome of proposing a job.
#[derive(Debug, Clone)]
pub struct ProposedJob {
    pub version: JobVersion,
    /// False if the newest version was already identical, and still awaits approval or has runs left.
    pub is_new: bool,
}

impl PreparedJob {
    /// Pins the inputs to their granted versions and checks the job, without writing anything. Front ends call
    /// `crate::jobs::check::prepare`, which also checks the code with Python.
    ///
    /// # Errors
    /// 400 `InvalidJob`, 403 `JobsNotAllowed`, `PrivateOutputsNotAllowed` or `SparkNotAllowed`, 404
    /// `UnknownInput`, 409 `InputNotVersioned` or `OutputKeyMismatch`.
    pub async fn without_code_check(
        service: &Service,
        contract: &str,
        script: Script,
        options: &JobOptions,
    ) -> Result<Self, JobRefusal> {
        let terms = in_force(&service.contract_terms(contract).await?);
        if !terms.budgets.is_empty() {
            return Err(refusal(403, codes::JOBS_NOT_ALLOWED, BUDGET_BYPASSED).into());
        }
        let results = terms.results.clone().ok_or_else(|| {
            invalid_job(&format!(
                "the terms of the contract {contract} do not list reviewers and recipients. Jobs need a contract in \
                 which the owner of every input reviews the results"
            ))
        })?;
        let granted = ContractInputs::read(service, contract).await?;
        let grants = granted.grants();
        let inferred = options.with_inferred_inputs(&script, &granted);
        let (options, mut notes) = inferred.map_err(|why| JobRemedy::ChooseInputs.of(why))?;
        let options = &options;
        let private =
            private_outputs::resolve(service, contract, &terms, grants.members, &options.private_outputs).await?;
        let target = Target::read(service, contract, terms.spark).await?;
        let choice = target.choose(&Requirements {
            script: &script,
            inputs: &pin_inputs(options, &grants)?,
            engine: options.engine,
            environment: &options.environment,
        })?;
        notes.extend(script.left_out_note());
        let mut job = NewJob::build(script, options, &grants, results, choice.environment, private)?;
        job.definition.askers = options.askers(caller(service), &job.definition.job, grants.members)?;
        let signed = &job.definition.job;
        let must_bind =
            signed.kind.is_sql() && (granted.purpose == Some(Purpose::Jobs) || reads_imported_table(signed));
        let columns_of = |(identifier, input): (&String, &JobInput)| {
            let columns = granted.columns(&input.owner, &input.data);
            (identifier.clone(), columns.map(<[_]>::to_vec))
        };
        let columns = must_bind.then(|| signed.inputs.iter().map(columns_of).collect());
        notes.extend(choice.notes);
        if terms.spark {
            notes.extend(Box::pin(job.engine_change_note(service)).await?);
        }
        Ok(Self { job, notes, modules: choice.modules, columns })
    }
}

impl JobOptions {
    /// Adds the inputs that the script refers to, unless the author has listed some. Also returns the notes about this.
    pub(super) fn with_inferred_inputs(
        &self,
        script: &Script,
        granted: &ContractInputs,
    ) -> client::Result<(Self, Vec<String>)> {
        let mut options = self.clone();
        if !self.inputs.is_empty() {
            return Ok((options, Vec::new()));
        }
        let given = [self.code_inputs.as_slice(), &self.later_versions].concat();
        let inferred = granted.infer(script, &given)?;
        if given.is_empty() && inferred.inputs.is_empty() && granted.purpose == Some(Purpose::Jobs) {
            return Err(granted.no_input_found());
        }
        options.inputs = inferred.inputs;
        Ok((options, inferred.notes))
    }

    /// Returns who can request runs. If any party could, an owner could read an output first by having another party
    /// request the run (D202). A private output's recipient reads last anyway, so no other reviewer could request one.
    pub(super) fn askers(
        &self,
        author: Option<&str>,
        job: &Job,
        members: &[Member],
    ) -> client::Result<Option<Vec<String>>> {
        let named = self.askers.iter().map(|who| private_outputs::member_id(members, who));
        let mut askers = named.collect::<client::Result<BTreeSet<&str>>>()?;
        if askers.is_empty() {
            askers.extend(job.private_outputs.values().map(|output| output.recipient.as_str()).chain(author));
        }
        Ok((!askers.is_empty()).then(|| askers.into_iter().map(str::to_owned).collect()))
    }
}

impl NewJob {
    pub(super) fn build(
        script: Script,
        options: &JobOptions,
        grants: &Grants<'_>,
        results: ResultTerms,
        environment: JobEnvironment,
        private: BTreeMap<String, PrivateOutput>,
    ) -> Result<Self, JobRefusal> {
        let script = script.on(options.engine);
        script.check_spark_parameters(options.parameters.keys()).map_err(|why| invalid_job(&why))?;
        let name = options.name.as_ref().unwrap_or(&script.default_name).clone();
        if !is_job_name(&name) {
            return Err(invalid_job(&format!(
                "the job cannot be named {name:?}. Choose a name of 1 to 40 letters, digits, '_' and '-' that does not \
                 start with '-'"
            ))
            .into());
        }
        let inputs = pin_inputs(options, grants)?;
        let views = script.check_views(&inputs, |id| grants.owner_name(id));
        views.map_err(|why| JobRemedy::ImportTable.of(invalid_job(&why)))?;
        let mut job = Job {
            environment: Some(environment),
            workers: options.engine.workers(),
            errors: Some(if options.error_details { ErrorOutput::Details } else { ErrorOutput::Summary }),
            main: script.main,
            files: script.files,
            private_outputs: [].into(),
            kind: script.kind,
            store: choose_store(&options.store, &inputs, grants)?,
            inputs,
            limits: options.limits,
            runs: options.runs.unwrap_or(1),
            results,
        };
        private_outputs::add_to(&mut job, private)?;
        job.check(&script.text).map_err(|why| invalid_job(&why))?;
        Ok(Self {
            contract: grants.contract.to_owned(),
            name,
            definition: JobDefinition {
                title: options.title.clone(),
                script: script.text,
                parameters: options.parameters.clone(),
                askers: None,
                until: None,
                job,
            },
        })
    }

    /// The same SQL can be valid in both engines, so an author could otherwise overlook a forgotten option.
    async fn engine_change_note(&self, service: &Service) -> client::Result<Option<String>> {
        let catalogue = Catalogue::read(service, &self.contract).await?;
        let previous = catalogue.newest_where(&self.name, u32::MAX, |_| true).await?;
        Ok(previous.and_then(|previous| {
            let [old, new] = [&previous.definition, &self.definition].map(|version| Engine::of(&version.job).name());
            let number = previous.number;
            (old != new).then(|| format!("This version uses the engine {new}, but version {number} uses {old}."))
        }))
    }

    /// Proposes the job as its next version, without approving it. It is safe to retry after an error.
    ///
    /// # Errors
    /// Fails if a request to the service fails, with 409 or 412 if another party takes the version number first.
    pub async fn propose(&self, service: &Service) -> client::Result<ProposedJob> {
        let catalogue = Catalogue::read(service, &self.contract).await?;
        let is_same = |version: &JobVersion| version.definition == self.definition;
        // Other drafts are skipped, because their authors can give them any number without asking anyone.
        let is_relevant = |version: &JobVersion| version.state != VersionState::Draft || is_same(version);
        let (number, replaced_draft) = match catalogue.newest_where(&self.name, u32::MAX, is_relevant).await? {
            Some(draft) if draft.state == VersionState::Draft => (draft.number, Some(draft.document.version)),
            Some(version) if is_same(&version) && version.runs_left() > 0 => {
                return Ok(ProposedJob { version, is_new: false });
            }
            newest => {
                let after = newest.map_or(0, |version| version.number);
                (catalogue.free_number(&self.name, after)?, None)
            }
        };
        let id = document_id(&self.contract, &self.name, number);
        let draft = UserDraft {
            contract: &self.contract,
            data: self.definition.to_document(),
            approvers: Some(self.definition.approvers()),
            version: replaced_draft.as_deref(),
            ..UserDraft::default()
        };
        write_and_propose(&id, &draft, service).await?;
        let version = JobVersion::read(service, &self.contract, &id).await?.filter(is_same);
        let version = version.ok_or_else(|| {
            let why =
                format!("the document {id} was replaced immediately after it was proposed. Propose the job again");
            refusal(409, "JobChanged", &why)
        })?;
        Ok(ProposedJob { version, is_new: true })
    }
}

fn pin_inputs(options: &JobOptions, grants: &Grants<'_>) -> client::Result<BTreeMap<String, JobInput>> {
    let find_all = |names: &[InputName]| -> client::Result<Vec<&GrantedInput>> {
        names.iter().map(|name| grants.find(name)).collect()
    };
    let code = find_all(&options.code_inputs)?;
    let later = find_all(&options.later_versions)?;
    let mut chosen: Vec<&GrantedInput> = Vec::new();
    for grant in find_all(&options.inputs)?.iter().chain(&code).chain(&later) {
        if !chosen.contains(grant) {
            chosen.push(grant);
        }
    }
    let names: Vec<InputName> = chosen.iter().map(|grant| grants.name_of(grant)).collect();
    let identifiers = identifiers(&names).map_err(|why| invalid_job(&why))?;
    let mut inputs = BTreeMap::new();
    for ((grant, name), identifier) in chosen.into_iter().zip(names).zip(identifiers) {
        let version = grant.version.clone().ok_or_else(|| {
            let why = format!(
                "the grant of {name} does not identify a file, so a job cannot pin its version. Its owner must grant \
                 the data again for exactly that encrypted file"
            );
            refusal(409, "InputNotVersioned", &why)
        })?;
        let input = JobInput {
            owner: grant.owner.clone(),
            data: grant.data.clone(),
            format: grant.format.clone(),
            version,
            later_versions: later.contains(&grant),
            is_code: code.contains(&grant),
            unpack: false,
        };
        inputs.insert(identifier, input);
    }
    Ok(inputs)
}

fn choose_store(
    choice: &StoreChoice,
    inputs: &BTreeMap<String, JobInput>,
    grants: &Grants<'_>,
) -> client::Result<OutputStore> {
    let name = match choice {
        StoreChoice::Service => return Ok(OutputStore::Service {}),
        StoreChoice::Host => return Ok(OutputStore::Host {}),
        StoreChoice::Owner(name) => name,
    };
    let grant = grants.find(name)?;
    let mut inputs = inputs.iter();
    let input = inputs.find(|(_, input)| input.owner == grant.owner && input.data == grant.data);
    let (identifier, _) = input.ok_or_else(|| {
        invalid_job(&format!(
            "the output can be stored only beside one of the job's inputs, and {name} is not one of them"
        ))
    })?;
    let location = grant.store.clone().ok_or_else(|| {
        invalid_job(&format!(
            "the owner of {name} does not allow jobs to write to its storage. Ask the owner to allow it, or choose the \
             service or the host as the store"
        ))
    })?;
    Ok(OutputStore::Owner { input: identifier.clone(), location })
}
