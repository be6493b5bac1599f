//! Provides a file, a folder or a table to one contract in a single step, and removes it again (D93, D134).
//!
//! Each version has a new key, which this machine does not keep, and new object names. Storing the grant is the only step
//! that clean rooms notice, so a failure before it leaves the previous version in use.

mod agent_notes;
mod checks;
mod content;
mod current;
mod dated;
mod delivery;
mod destination;
mod exclusions;
mod journal;
mod lineage;
mod parts;
pub mod read_ahead;
mod removal;
mod source;
mod upload;
mod version;

use std::collections::{BTreeMap, BTreeSet};

use client::{ClientError, Precondition};
use crypto::{
    age::{Identity, Recipient},
    dataset::{DataLabel, GrantedFiles, InputVersion},
};
use futures_util::future::BoxFuture;
use tabular::typed::Exclusions;

use super::{
    guarantee,
    owner::Owner,
    secret::last_change,
    services::{ChosenServices, GrantedData, KeyChoices, LocationChoices, Placement, ServiceChoices},
    setups,
    table::Publication,
};
use crate::{
    data::owner_store::ProfileStore,
    error::{Result, TaskError},
    hint::{Hint, Note},
    note,
};
use checks::ReplacedSecret;
pub use checks::{HOST_NOT_ALLOWED, NAME_TAKEN};
pub use content::Content;
pub(crate) use current::or_default;
pub use current::{CurrentData, Handling, Wish, pinned_jobs};
pub use dated::table_to_refresh;
use delivery::Route;
pub use delivery::{Delivery, PendingFiles, is_outbox};
pub use destination::{Destination, Relocation};
pub use exclusions::KnownExclusions;
use journal::Journal;
pub use journal::destroy_salts;
use lineage::Lineage;
pub use lineage::refuse_replaced;
pub use parts::PartCounts;
pub use removal::{Deleted, Removal, delete_withdrawn, destroy_keys};
pub use source::{Source, check_content, data_name};
use upload::Upload;
pub use version::{ImportRecord, ProvidedData, RecordedData, TableFile};

/// Maximum number of characters of a contract's ID in an object's name.
const MAX_CONTRACT_CHARS: usize = 40;

/// The owner's choices for [`provide`].
#[derive(Debug)]
pub struct Request<'a> {
    pub contract: &'a str,
    /// The result of [`data_name`].
    pub name: &'a str,
    /// Whether the owner has typed the name, and so means that data set even if its file had another name.
    pub is_named: bool,
    pub store: ProfileStore,
    /// The owner's new answer to the offer of [`Delivery`]. It is saved only once the data is granted.
    pub delivers: Option<bool>,
    pub key: KeyChoices,
    pub job_outputs: Option<bool>,
    /// Whether to replace a secret of this name whatever it is, and to upload every part again.
    pub is_replacing: bool,
    /// The ledger position at which the owner saw the grant and the consent. A later withdrawal makes the service refuse
    /// this version, however long the import and the upload take.
    pub read_at: Precondition,
}

/// A data set that has been granted.
pub struct Provided {
    pub secret_id: String,
    /// The encrypted file or index in the store.
    pub object: String,
    /// The version by which jobs identify the data, unless the file is too large to have one.
    pub input: Option<InputVersion>,
    pub parts: Option<PartCounts>,
    pub services: ChosenServices,
    /// What must still happen before a clean room can read the data.
    pub missing: Vec<Note>,
    /// The ID of the signed description, if the data is a table for queries.
    pub document: Option<String>,
}

/// Returns the data sets that the profile has provided to a contract or to the contracts that it replaced, sorted by name.
pub async fn provided(contract: &str, owner: &Owner<'_>) -> Result<Vec<ProvidedData>> {
    let mut found = BTreeMap::new();
    for holder in Lineage::read(contract, owner.service).await?.contracts() {
        for data in journal::granted(holder, owner)? {
            found.entry(data.name.clone()).or_insert(data);
        }
    }
    Ok(found.into_values().collect())
}

/// Encrypts, uploads and grants `content`, and signs the description of a new or wider table. Repeating the call refreshes
/// the data, or continues after a failure.
pub fn provide<'a>(
    mut request: Request<'a>,
    content: Content,
    owner: &'a Owner<'a>,
) -> BoxFuture<'a, Result<Provided>> {
    Box::pin(async move {
        let service = owner.service;
        let Request { contract, name, .. } = request;
        let reading = Box::pin(KnownExclusions::read(contract, name, owner));
        let evidence = Box::pin(async { Ok(owner.service.quote().await) });
        let (lineage, known, quote) =
            tokio::try_join!(Lineage::read_current(contract, owner.service), reading, evidence)?;
        let is_virtual = quote.is_ok_and(|quote| quote.is_virtual());
        if let Content::Table(table) = &content {
            Box::pin(known.check_new_table(table, contract, name, owner)).await?;
        }
        let exclusions = content.exclusions(&known.all);
        let update = known.update_to(&exclusions)?;
        Box::pin(current::confirm_grant(contract, name, &lineage, owner)).await?;
        let holder = lineage.holders(name, owner)?.first().copied().unwrap_or(contract);
        let mut journal = Journal::open(holder, name, owner)?;
        let (replaced, publication) = checks::check_name(&request, &content, &lineage, &journal, owner).await?;
        let key = checks::with_key_service(std::mem::take(&mut request.key), &lineage, owner)?;
        // A table's description is useful without its rows, and a new file is how its owner takes the permission back.
        let may_exclude_hosts = publication.is_some() && key.trusted_host == Some(false);
        let is_custody_chosen = key.in_service || replaced == Some(ReplacedSecret::PreviousVersion);
        let mut next = NextVersion::new(&request, key, replaced, &content, &journal, owner).await?;
        checks::check_choices(&next.services, is_custody_chosen, may_exclude_hosts, contract, owner).await?;
        // Clean rooms then refuse the file until its description is signed.
        next.label.awaits = publication.as_ref().and_then(Publication::pending_digest);
        if let (Content::Table(table), Some(publication)) = (&content, &publication)
            && table.keeps_key
            && table.keeps_shape
            && update.is_none()
            // The old key may not be locked, and a removal must not leave a key that opens later versions.
            && is_virtual
            && !countersigns(&lineage, owner.service)?
            && !publication.is_pending()
        {
            next.kept_key = next.reusable_key(&journal).await?;
        }
        let missing = next.services.missing_steps(contract, owner.service).await?;
        checks::prepare_store(&request.store, &content, owner)?;

        let gives_consent = matches!(&content, Content::Table(table) if table.gives_consent);
        let granted = next.grant(content, publication.as_ref(), (exclusions, update.as_deref()), &mut journal).await?;
        if let Err(why) = next.finish(journal).await {
            owner
                .reporter
                .note(format!("warning: the data is granted, but its earlier versions were not cleaned up: {why}"));
        }
        if let Some(publication) = &publication {
            publication.accept(granted.proposal.as_deref(), owner.service).await?;
        }
        if gives_consent && next.kept_key.is_none() {
            crate::data::tables::allow(contract, name, &service.unchanged_since(request.read_at)).await?;
        }
        if let Some(Err(why)) = request.delivers.map(|agrees| Delivery::choose(contract, agrees, owner)) {
            owner.reporter.note(format!("warning: your answer about delivery was not saved: {why}"));
        }
        if let Some(route) = &granted.route {
            route.follow(contract, owner).await?;
        }
        warn_of_missing_setup(&request.store, contract, owner).await;
        // Without a TEE, the report is empty and would only cost a round trip.
        if !is_virtual {
            guarantee::report_deposit(contract, owner.service, owner.reporter).await;
        }
        Ok(Provided {
            secret_id: next.secret_id,
            object: next.object,
            input: granted.input,
            parts: granted.parts,
            services: next.services,
            missing,
            document: publication.map(|publication| publication.document().to_owned()),
        })
    })
}

async fn warn_of_missing_setup(store: &ProfileStore, contract: &str, owner: &Owner<'_>) {
    if let ProfileStore::Remote(store) = store
        && matches!(setups::includes(store, contract, owner).await, Ok(false))
    {
        let warning = note!(
            "warning: this profile has not set up {store} for {contract}, so clean rooms may be unable to sign in there"
        );
        owner.reporter.advise(&warning.then(Hint::SetUpStore { contract: contract.to_owned() }));
    }
}

/// A version whose key service and store have been chosen, and of which nothing has been written yet.
struct NextVersion<'a> {
    request: &'a Request<'a>,
    owner: &'a Owner<'a>,
    secret_id: String,
    key: Identity,
    key_file: crypto::Zeroizing<String>,
    /// The key that clean rooms already receive, if that is to open this version instead of `key`.
    kept_key: Option<Recipient>,
    label: DataLabel,
    /// The start of the names of the data set's objects.
    stem: String,
    object: String,
    replaced: Option<ReplacedSecret>,
    services: ChosenServices,
}

/// What [`NextVersion::grant`] has stored.
struct GrantedVersion {
    input: Option<InputVersion>,
    parts: Option<PartCounts>,
    /// The proposal of a table's description, which the owner has yet to accept.
    proposal: Option<String>,
    route: Option<Route>,
}

impl<'a> NextVersion<'a> {
    async fn new(
        request: &'a Request<'a>,
        key_choices: KeyChoices,
        replaced: Option<ReplacedSecret>,
        content: &Content,
        journal: &Journal,
        owner: &'a Owner<'a>,
    ) -> Result<Self> {
        let Request { contract, name, .. } = *request;
        let key = Identity::generate()?;
        let key_file = key.to_key_file()?;
        let mut label = DataLabel::new(name, journal.next_number());
        label.extension = Some(content.extension());
        let stem = format!("{name}.{}", contract_in_name(contract));
        let suffix = hex::encode(crypto::random_bytes::<4>()?);
        let object = format!("{stem}.{}-{suffix}.age", label.number);
        let files = since(&label);
        let data = GrantedData {
            is_replacing: replaced.is_some(),
            ..GrantedData::with_new_key(contract, name, &key, &key_file, &files)
        };
        let choices = ServiceChoices {
            key: key_choices,
            location: LocationChoices {
                placement: Placement::Upload(request.store.stored_file(&object)),
                job_outputs: request.job_outputs,
            },
        };
        let services = choices.choose(&data, owner).await?;
        Ok(Self {
            request,
            owner,
            secret_id: owner.secret_id(name).ok_or(ClientError::NoIdentity)?,
            key,
            key_file,
            kept_key: None,
            label,
            stem,
            object,
            replaced,
            services,
        })
    }

    /// Returns the key of the table's current grant, if a new grant would differ from it only in its key.
    async fn reusable_key(&self, journal: &Journal) -> Result<Option<Recipient>> {
        let grant = &self.services.grant;
        let is_own = self.replaced == Some(ReplacedSecret::PreviousVersion);
        let key = journal.granted().and_then(|granted| granted.reusable_key_of(self.owner));
        if !is_own || key.is_none() || grant.key.is_some() || grant.stored.is_some() {
            return Ok(None);
        }
        let allowed = self.owner.service.trusted_host_secrets(self.request.contract).await?;
        Ok(key.filter(|_| allowed.contains(&self.secret_id) == self.services.allows_trusted_host))
    }

    /// Uploads the content, and then stores its key. The object is deleted again if the service refuses.
    async fn grant(
        &self,
        content: Content,
        publication: Option<&Publication>,
        (exclusions, update): (Exclusions, Option<&str>),
        journal: &mut Journal,
    ) -> Result<GrantedVersion> {
        let Request { contract, name, .. } = *self.request;
        let service = self.owner.service;
        let readers = checks::readers(&self.services, contract, service).await?;
        journal.begin(self.record(&content), &readers, !self.request.is_replacing)?;
        let columns = content.shared_columns();
        let shapes = content.shared_shapes();
        let complete = content.import_record().map(|import| import.complete).unwrap_or_default();
        let upload = Upload {
            store: &self.request.store,
            object: &self.object,
            key: self.key.clone(),
            other_key: self.kept_key,
            label: Some(self.label.clone()),
            shows_progress: true,
        };
        let sent = content.send(upload, &format!("{}.parts", self.stem), journal).await?;
        journal.prepare_grant(sent.file_id, sent.input.as_ref().map(InputVersion::root), exclusions)?;
        let files = match &sent.input {
            Some(index) if sent.parts.is_some() => GrantedFiles::Parts(index.version.clone()),
            _ => since(&self.label),
        };
        let data = GrantedData {
            is_replacing: self.replaced.is_some(),
            input: sent.input.as_ref(),
            columns: columns.as_deref(),
            complete: &complete,
            shapes: &shapes,
            exclusions: update,
            ..GrantedData::with_new_key(contract, name, &self.key, &self.key_file, &files)
        };
        let storing = async {
            let route =
                Route::plan(contract, &self.secret_id, (&self.request.store, self.object.as_str()), self.owner).await?;
            let route_line = route.as_ref().map(Route::grant_line).unwrap_or_default();
            let data = GrantedData { route_line: &route_line, ..data };
            let proposal = match publication {
                Some(publication) => publication.propose(service).await?,
                None => None,
            };
            if self.kept_key.is_none() {
                let service = &service.unchanged_since(self.request.read_at);
                self.services.store(data, &Owner { service, ..*self.owner }).await?;
            }
            Ok((proposal, route))
        };
        match storing.await {
            Ok((proposal, route)) => Ok(GrantedVersion { input: sent.input, parts: sent.parts, proposal, route }),
            Err(TaskError::Client(why)) if why.is_outcome_unknown() => {
                journal.assume_granted();
                Err(why.into())
            }
            Err(why) => {
                journal.abandon().await;
                Err(why)
            }
        }
    }

    fn record(&self, content: &Content) -> ProvidedData {
        let table = matches!(content, Content::Table(_)).then(|| TableFile {
            id: None,
            public_key: Some(self.kept_key.unwrap_or_else(|| self.key.recipient()).to_string()),
            shares_key: self.kept_key.is_some(),
            has_key_service: self.services.grant.key.is_some(),
        });
        let encoding = match content {
            Content::Table(table) => table.original().encoding.clone(),
            Content::Imported(table) => table.original.encoding.clone(),
            Content::Raw(_) => super::TableEncoding::Utf8,
        };
        ProvidedData {
            name: self.request.name.to_owned(),
            store: self.request.store.clone(),
            object: self.object.clone(),
            parts: BTreeSet::new(),
            number: self.label.number,
            table,
            import: content.import_record(),
            encoding,
            source: content.file_name(),
            transaction: None,
            root: None,
        }
    }

    async fn finish(&self, journal: Journal) -> Result {
        let transaction = match self.kept_key {
            Some(_) => journal.granted().and_then(|granted| granted.transaction.clone()),
            // Without the transaction, the next refresh asks before it replaces the grant.
            None => last_change(self.request.contract, &self.secret_id, self.owner.service).await.unwrap_or_default(),
        };
        journal.commit(transaction).await
    }
}

/// Returns the grant of the file with this label, and of later files for the same key.
fn since(label: &DataLabel) -> GrantedFiles {
    GrantedFiles::Since { first: DataLabel::new(&label.name, label.number), is_asked: true }
}

fn contract_in_name(contract: &str) -> String {
    let plain = contract.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' });
    plain.take(MAX_CONTRACT_CHARS).collect()
}

fn countersigns(lineage: &Lineage, service: &client::Service) -> Result<bool> {
    for contract in lineage.contracts() {
        if service.countersigns(contract)? {
            return Ok(true);
        }
    }
    Ok(false)
}
