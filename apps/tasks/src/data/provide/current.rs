//! What a contract and the owner's machine already have under a data set's name. This decides how a new file is read.

use client::{ClientError, Precondition, Service};
use protocol::imported_tables::{DescribedInput, is_imported};
use tabular::typed::{ColumnReport, Exclusions, ImportError, KnownShapes, Options, Schema};

use super::{
    Content,
    checks::with_key_service,
    exclusions::KnownExclusions,
    journal::{self, Journal},
    lineage::Lineage,
    version::{ImportRecord, ProvidedData, RecordedData},
};
use crate::{
    agreement::purpose::Purpose,
    data::{
        Original, TableEncoding,
        import::{ImportedTable, schema_of},
        key_shapes::SharedShapes,
        owner::Owner,
        services::KeyChoices,
        table::{described_headers, latest_description, own_table},
        tables::PublishedTable,
    },
    error::{Result, argument},
    hint::Hint,
    jobs::{AffectedJob, NextColumns, NextGrant, affected_by},
    queries::outdated::stopped_by,
    reporter::Reporter,
};

impl RecordedData {
    /// Reads the record under the contract, or under the latest contract that it has replaced.
    pub async fn read(contract: &str, name: &str, owner: &Owner<'_>) -> Result<Self> {
        Self::in_lineage(&Lineage::read(contract, owner.service).await?, name, owner)
    }

    /// Returns whether a table's next file can be encrypted for the key that clean rooms already receive.
    pub async fn has_reusable_key(&self, contract: &str, owner: &Owner<'_>) -> Result<bool> {
        let Some(granted) = self.granted.as_ref().filter(|granted| granted.reusable_key_of(owner).is_some()) else {
            return Ok(false);
        };
        let lineage = Lineage::read(contract, owner.service).await?;
        // A key service that the owner has set up since gets a new key.
        let has_key_service = with_key_service(KeyChoices::default(), &lineage, owner)?.kek.is_some();
        Ok(!has_key_service && is_current(granted, &lineage, owner).await?)
    }

    fn in_lineage(lineage: &Lineage, name: &str, owner: &Owner<'_>) -> Result<Self> {
        let holders = lineage.holders(name, owner)?;
        let recorded = holders.first().map(|holder| journal::recorded(holder, name, owner));
        Ok(recorded.transpose()?.unwrap_or_default())
    }
}

/// Returns whether the service still has the grant of this version.
async fn is_current(granted: &ProvidedData, lineage: &Lineage, owner: &Owner<'_>) -> Result<bool> {
    let id = owner.secret_id(&granted.name).ok_or(ClientError::NoIdentity)?;
    Ok(granted.is_stored_by(lineage.last_change(&id, owner.service).await?.as_deref()))
}

/// Adopts the version that the service's grant states, if this machine sent that grant but never learnt the outcome.
pub(super) async fn confirm_grant(contract: &str, name: &str, lineage: &Lineage, owner: &Owner<'_>) -> Result {
    let holder = lineage.holders(name, owner)?.first().copied().unwrap_or(contract);
    if !journal::has_unconfirmed(holder, name, owner)? {
        return Ok(());
    }
    let mut journal = Journal::open(holder, name, owner)?;
    let id = owner.secret_id(name).ok_or(ClientError::NoIdentity)?;
    let transaction = lineage.last_change(&id, owner.service).await?;
    let granted = own_input(contract, name, owner.service).await?.and_then(|granted| granted.input.version);
    granted.map_or(Ok(()), |root| journal.confirm(&root, transaction))
}

/// Returns whether a version's types still apply to a grant that another machine stored.
fn could_describe(data: &ProvidedData, granted: &DescribedInput) -> bool {
    let shared = granted.columns.as_deref().map(schema_of);
    let is_same = |import: &ImportRecord| match &shared {
        Some(shared) => shared.as_ref().is_ok_and(|shared| shared.columns().eq(import.schema.columns())),
        None => true,
    };
    is_imported(&granted.input.format) && data.import.as_ref().is_some_and(is_same)
}

/// How the owner wants a file to be read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Wish {
    /// As the previous version or the contract's purpose suggests.
    #[default]
    Default,
    Raw,
    /// As a table, for whatever the contract suits.
    Table,
    /// As a table, with options that apply only to this purpose.
    TableFor(Purpose),
}

/// How a file is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handling {
    Raw,
    Table(Purpose),
}

/// The state of one data set, before the owner provides a new version.
#[derive(Debug)]
pub struct CurrentData {
    pub contract: String,
    pub name: String,
    pub purpose: Option<Purpose>,
    /// Whether the contract has a privacy budget, which queries need.
    pub has_budget: bool,
    /// The ledger position from just before this state was read.
    pub read_at: Precondition,
    /// The owner's table for queries with this name.
    pub table: Option<PublishedTable>,
    /// Its description under a replaced contract, if the table has not been carried over.
    pub earlier_table: Option<tabular::Table>,
    /// The columns that the owner shares as complete.
    pub complete: Vec<String>,
    /// What the owner has left out of earlier versions, even if they have been removed.
    pub exclusions: Exclusions,
    /// The shapes of the join keys in the contract's tables.
    shapes: SharedShapes,
    /// The owner's member ID.
    owner: String,
    /// The grant, as the parties see it.
    granted: Option<DescribedInput>,
    /// This machine's record of that grant, or of an earlier version with the same columns.
    recorded: Option<ProvidedData>,
    /// Whether this machine last provided raw data under the name, even if its grant is gone.
    was_raw: bool,
}

impl CurrentData {
    pub async fn read(contract: &str, name: &str, owner: &Owner<'_>) -> Result<Self> {
        let service = owner.service;
        let reading = async { Ok(service.precondition(contract).await?) };
        let (lineage, read_at) = tokio::try_join!(Lineage::read_current(contract, service), reading)?;
        // Everything that a withdrawal can change is read after that position.
        let (_, shapes, purpose, budgets, table, exclusions) = tokio::join!(
            // The check of the name shares this response.
            service.secrets(contract),
            SharedShapes::read(service, contract),
            Purpose::read(service, contract),
            service.budgets(contract),
            own_table(contract, name, service),
            Box::pin(KnownExclusions::read(contract, name, owner))
        );
        Box::pin(confirm_grant(contract, name, &lineage, owner)).await?;
        let shapes = shapes?;
        let me = service.connection().identity()?.id();
        let granted = shapes.0.iter().find(|grant| grant.input.owner == me && grant.input.data == name).cloned();
        let table = table?;
        let exclusions = exclusions?;
        let earlier_table = match table {
            Some(_) => None,
            None => {
                Box::pin(latest_description(exclusions.amended.as_deref().unwrap_or(contract), name, service)).await?
            }
        };
        let mut recorded = RecordedData::in_lineage(&lineage, name, owner)?.granted;
        let mut complete = granted.as_ref().map(|granted| granted.complete.clone()).unwrap_or_default();
        if let Some(data) = &recorded {
            if is_current(data, &lineage, owner).await? {
                complete = data.import.as_ref().map(|import| import.complete.clone()).unwrap_or_default();
            } else if earlier_table.is_some() || !granted.as_ref().is_some_and(|granted| could_describe(data, granted))
            {
                // An old schema can also have a column that a later description has left out.
                recorded = None;
            }
        }
        let mut was_raw = false;
        for contract in lineage.contracts() {
            was_raw |= journal::was_raw(contract, name, owner)?;
        }
        Ok(Self {
            contract: contract.to_owned(),
            name: name.to_owned(),
            purpose: purpose?,
            has_budget: !or_default(budgets)?.is_empty(),
            read_at,
            table,
            earlier_table,
            complete,
            exclusions: exclusions.all,
            shapes,
            owner: me.to_owned(),
            granted,
            recorded,
            was_raw,
        })
    }

    /// Decides how a file is read. `is_table` says whether its format is that of a table.
    pub fn handling(&self, wish: Wish, is_table: bool) -> Result<Handling> {
        let previous = match &self.table {
            Some(_) => Some(Purpose::Queries),
            None => self.is_imported().then_some(Purpose::Jobs),
        };
        let settled = previous.or(self.purpose);
        let is_raw = self.recorded.as_ref().is_some_and(|data| data.table.is_none() && data.import.is_none());
        let purpose = match (wish, settled) {
            (Wish::Raw, _) => None,
            // Raw bytes would contain the columns that the earlier description left out.
            (Wish::Default, _) if self.earlier_table.is_some() && previous.is_none() && !is_raw => {
                return self.handling(Wish::Table, is_table);
            }
            // Raw data stays raw, so that repeating a command never publishes anything new.
            (Wish::Default, _) if self.granted.is_some() || self.recorded.is_some() => previous,
            // Raw bytes would contain whatever the owner has left out.
            (Wish::Default, _) if !self.exclusions.is_empty() => settled.or(Some(Purpose::Jobs)),
            (Wish::Default, Some(Purpose::Queries)) if self.was_raw => previous,
            (Wish::Default, _) => previous.or(self.purpose.filter(|_| is_table)),
            (Wish::TableFor(wanted), Some(settled)) if wanted != settled => {
                let subject = if previous.is_some() { &self.name } else { &self.contract };
                let is_stale = previous == Some(Purpose::Jobs) && self.purpose == Some(wanted);
                let error = argument!(
                    "these options apply to tables for {}, but {subject} is for {}",
                    wanted.name(),
                    settled.name()
                );
                return Err(if is_stale { error.then(Hint::RemoveFirst) } else { error });
            }
            (Wish::TableFor(wanted), _) => Some(wanted),
            (Wish::Table, None) if self.has_budget => Some(Purpose::Queries),
            (Wish::Table, _) => settled.or(Some(Purpose::Jobs)),
        };
        Ok(purpose.map_or(Handling::Raw, Handling::Table))
    }

    /// Reads a table for jobs with the types of the current version, without storing anything. The inner error is a problem
    /// that the owner can settle.
    pub async fn inspect(
        &self,
        mut original: Original,
        options: Options,
    ) -> Result<Result<ImportedTable, ImportError>> {
        // The importer trusts agreed names, but the previous import may only have assumed them.
        let is_doubtful = options.header.is_none() && self.import().is_some_and(|import| import.is_header_doubtful);
        let described = self.earlier_table.as_ref().map(|table| described_headers(table).map(str::to_owned).collect());
        let keys = self.shapes.0.iter().flat_map(|grant| grant.columns.iter().flatten());
        let keys = keys.filter(|column| column.shape.is_some()).map(|column| column.name.to_lowercase());
        let shapes = keys.map(|key| (key.clone(), self.shapes.for_column(&self.owner, &self.name, &key))).collect();
        let mut options =
            Options { agreed: self.agreed_schema(), excluded: self.exclusions.clone(), described, shapes, ..options };
        if options.encoding.is_none() && self.import().is_some_and(|import| import.schema.encoding().is_none()) {
            original.encoding = self.encoding_of(&original).await?;
            options.encoding = original.encoding.name();
        }
        let mut inspected = ImportedTable::inspect(original, options).await?;
        if let Ok(table) = &mut inspected {
            table.is_header_doubtful |= is_doubtful;
        }
        Ok(inspected)
    }

    /// Returns what the IDs in a table for queries are compared with.
    pub fn known_shapes(&self) -> KnownShapes {
        self.shapes.for_people(&self.owner, &self.name)
    }

    /// Returns the encoding that this machine remembers for `next`, the table's next file.
    pub async fn encoding_of(&self, next: &Original) -> Result<TableEncoding> {
        match &self.recorded {
            Some(recorded) => recorded.encoding_of(next).await,
            None => Ok(TableEncoding::Utf8),
        }
    }

    fn import(&self) -> Option<&ImportRecord> {
        self.recorded.as_ref()?.import.as_ref()
    }

    /// Returns the names and types of the current version, as far as this machine or the service knows them.
    fn agreed_schema(&self) -> Option<Schema> {
        let shared = || schema_of(self.granted.as_ref()?.columns.as_ref()?).ok();
        self.import().map(|import| import.schema.clone()).or_else(shared)
    }

    /// Returns whether the owner shares the columns of the current version, or `None` unless that is an imported table.
    pub fn shares_columns(&self) -> Option<bool> {
        let granted = self.granted.as_ref().filter(|_| self.is_imported());
        let shown = granted.map(|granted| granted.columns.is_some());
        shown.or(self.import().map(|import| import.shares_columns))
    }

    /// Returns whether `table` shares its columns unless the owner says otherwise, or `None` if the owner must decide. An
    /// earlier agreement covers only the names that the owner saw then.
    pub fn default_sharing(&self, table: &ImportedTable) -> Option<bool> {
        self.shares_columns().filter(|shares| !shares || !self.lacks_names_of(table))
    }

    /// Returns whether `table` has a column whose name the current version lacks, or may lack.
    fn lacks_names_of(&self, table: &ImportedTable) -> bool {
        let agreed = self.agreed_schema().unwrap_or_default();
        let mut columns = table.plan.schema().columns();
        columns.any(|(name, _)| agreed.columns().all(|(known, _)| known != name))
    }

    /// Returns the jobs that `content` would stop, or make runnable again.
    pub async fn affected_jobs(
        &self,
        content: &Content,
        service: &Service,
        reporter: &Reporter,
    ) -> Result<Vec<AffectedJob>> {
        let changed = match content {
            Content::Imported(table) => self.changed_columns(table, reporter),
            _ => None,
        };
        let format = &content.format()?;
        let next = NextGrant { owner: &self.owner, data: &self.name, format, version: None, columns: changed.as_ref() };
        Ok(or_default(affected_by(service, &self.contract, next).await)?)
    }

    /// Returns the columns of `table`, unless they have the current names and types, and keys of the same shapes.
    fn changed_columns<'a>(&self, table: &ImportedTable, reporter: &'a Reporter) -> Option<NextColumns<'a>> {
        let agreed = self.agreed_schema();
        let is_altered = |column: &&ColumnReport| {
            let mut before = agreed.iter().flat_map(Schema::columns);
            let previous = self.shapes.for_column(&self.owner, &self.name, &column.name.to_lowercase()).previous;
            before.any(|(name, kind)| name == column.name && kind != column.kind)
                || previous.is_some_and(|previous| !column.shape.as_ref().is_some_and(|shape| shape.agrees(&previous)))
        };
        let altered = table.plan.report().columns.iter().filter(is_altered);
        let altered: Vec<String> = altered.map(|column| column.name.to_lowercase()).collect();
        let only_adds = altered.is_empty() && agreed.as_ref().is_some_and(|agreed| table.keeps(agreed));
        (!only_adds || self.lacks_names_of(table)).then(|| NextColumns {
            all: table.columns(),
            altered,
            only_adds,
            is_shared: table.shares_columns,
            reporter,
        })
    }

    /// Returns a sentence for each query that `content` would stop.
    pub async fn stopped_queries(&self, content: &Content, service: &Service) -> Result<Vec<String>> {
        match (content, &self.table) {
            (Content::Table(next), Some(table)) if *next.description() != table.newest().table => {
                Ok(stopped_by(service, &self.contract, &self.name, next.description()).await?)
            }
            _ => Ok(Vec::new()),
        }
    }

    fn is_imported(&self) -> bool {
        self.import().is_some() || self.granted.as_ref().is_some_and(|granted| is_imported(&granted.input.format))
    }
}

/// Returns the jobs that any refresh of the caller's data set `name` would stop.
pub async fn pinned_jobs(contract: &str, name: &str, service: &Service) -> client::Result<Vec<AffectedJob>> {
    match own_input(contract, name, service).await? {
        Some(DescribedInput { input, .. }) => {
            let next =
                NextGrant { owner: &input.owner, data: name, format: &input.format, version: None, columns: None };
            affected_by(service, contract, next).await
        }
        None => Ok(Vec::new()),
    }
}

async fn own_input(contract: &str, name: &str, service: &Service) -> client::Result<Option<DescribedInput>> {
    let me = service.connection().identity()?.id();
    let mut inputs = or_default(service.described_inputs(contract).await)?.into_iter();
    Ok(inputs.find(|described| described.input.owner == me && described.input.data == name))
}

/// The service has no list until the contract is accepted, and shows none to a member that is not a party.
pub(crate) fn or_default<T: Default>(listed: client::Result<T>) -> client::Result<T> {
    match listed {
        Err(ClientError::Refused { status: 403..=405, .. }) => Ok(T::default()),
        listed => listed,
    }
}
