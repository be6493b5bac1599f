//! `cgs data store`, which selects the profile's store.

use std::path::{Path, PathBuf};

use owner_services::{Store, StoreOptions};
use serde_json::{Value, json};
use tasks::{
    data::owner_store::ProfileStore,
    error::{Result, TaskError, argument},
};

use super::{kek_options::read_ca, setup::minio_role};
use crate::context::Context;

/// Arguments of `cgs data store`.
#[derive(Debug, clap::Args)]
pub(crate) struct StoreArgs {
    /// `s3://BUCKET/PREFIX`, the URL of an Azure Blob container, or a directory [default: show the current store]
    #[arg(value_name = "LOCATION")]
    location: Option<String>,
    /// Remove the store from the profile. Uploaded files and existing grants are not affected
    #[arg(long, conflicts_with = "location")]
    remove: bool,
    #[command(flatten)]
    server: ServerOptions,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
#[group(requires = "location")]
struct ServerOptions {
    /// S3: the bucket's region. With --minio, pass it only if the server is configured with a region
    #[arg(long, value_name = "REGION")]
    region: Option<String>,
    /// S3: the role that clean rooms assume. It does not have to exist yet
    #[arg(long, value_name = "ARN")]
    role: Option<String>,
    /// S3: the server is MinIO, which determines the role
    #[arg(long, requires = "endpoint", conflicts_with = "role")]
    minio: bool,
    /// S3: the address of a server other than AWS
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// S3: the address at which clean rooms sign in [default: --endpoint, or the region's AWS STS]
    #[arg(long, value_name = "URL")]
    sts_endpoint: Option<String>,
    /// Azure: your Microsoft Entra tenant
    #[arg(long, value_name = "ID")]
    tenant: Option<String>,
    /// Azure: the application that clean rooms sign in as
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Azure: the address of Microsoft Entra, if you do not use the public cloud
    #[arg(long, value_name = "URL")]
    authority: Option<String>,
    /// The CA certificate of a server whose certificate is not publicly trusted
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
}

pub(super) fn run(args: &StoreArgs, context: &Context) -> Result {
    let (profiles, profile) = (context.profiles()?, context.profile()?);
    profiles.load(&profile)?;
    if args.remove {
        ProfileStore::remove(profiles, &profile)?;
        return context.show(&describe(None), || {
            format!("the profile {profile} no longer has a store. Uploaded files and existing grants are not affected")
        });
    }
    let Some(location) = &args.location else {
        let store = ProfileStore::load(profiles, &profile)?;
        return context.show(&describe(store.as_ref()), || match &store {
            Some(store) => format!("the profile {profile} uploads to {store}{}", sign_in(store)),
            None => context
                .complete(&format!("the profile {profile} has no store. To set one, run: cgs data store LOCATION")),
        });
    };
    let store = args.server.store_at(location)?;
    store.save(profiles, &profile)?;
    let next = match store {
        ProfileStore::Remote(_) => "next, to let a contract's clean rooms read it: cgs data setup CONTRACT",
        ProfileStore::Folder(_) => {
            "Grants do not name a directory, so the clean room's host must pass it with --data-dir\n\
             next: cgs data provide CONTRACT PATH"
        }
    };
    context.show(&describe(Some(&store)), || {
        let (sign_in, next) = (sign_in(&store), context.complete(next));
        format!("the profile {profile} now uploads to {store}{sign_in}\n{next}")
    })
}

fn describe(store: Option<&ProfileStore>) -> Value {
    json!({ "location": store.map(ToString::to_string), "store": store })
}

/// Returns a line that says how clean rooms sign in to the store, or an empty string if they do not.
fn sign_in(store: &ProfileStore) -> String {
    match store {
        ProfileStore::Remote(Store::S3(s3)) => {
            let server = s3.endpoint.as_ref().map(|endpoint| format!(" at {endpoint}"));
            format!("{}\nclean rooms assume the role {}", server.unwrap_or_default(), s3.role)
        }
        ProfileStore::Remote(Store::AzureBlob(blob)) => format!(
            "\nclean rooms sign in as the application {} in the tenant {}",
            blob.application.client_id, blob.application.tenant
        ),
        _ => String::new(),
    }
}

impl ServerOptions {
    fn store_at(&self, location: &str) -> Result<ProfileStore> {
        if !location.contains("://") {
            return self.folder(Path::new(location));
        }
        let mut options = StoreOptions {
            region: self.region.clone(),
            role: self.role.clone(),
            endpoint: self.endpoint.clone(),
            sts_endpoint: self.sts_endpoint.clone(),
            tenant: self.tenant.clone(),
            client_id: self.client_id.clone(),
            authority: self.authority.clone(),
            ca: read_ca(self.ca.as_deref())?,
        };
        if self.minio {
            options.role = Some(minio_role(self.region.as_deref().unwrap_or_default()));
            // A MinIO server without a region accepts signatures for any region.
            options.region.get_or_insert_with(|| "us-east-1".into());
        }
        let store = Store::from_url(location, &options).map_err(|why| argument!("{why}"))?;
        if !store.can_upload() {
            return Err(argument!(
                "cgs cannot upload to {store}. For Azure Blob Storage, add --tenant and --client-id. For a file that \
                 you publish yourself, pass its address to `cgs data grant --url` instead"
            ));
        }
        Ok(ProfileStore::Remote(store))
    }

    fn folder(&self, path: &Path) -> Result<ProfileStore> {
        let shown = path.display();
        if *self != Self::default() {
            return Err(argument!(
                "{shown} is a directory name, so it takes no other options. A bucket's address starts with s3://"
            ));
        }
        if !path.is_dir() {
            return Err(argument!(
                "{shown} is not a directory. Create it, or give an address that starts with s3:// or https://"
            ));
        }
        Ok(ProfileStore::Folder(path.canonicalize().map_err(TaskError::file(path))?))
    }
}
