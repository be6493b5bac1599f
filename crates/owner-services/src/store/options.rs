//! Builds a store from an address and the options of `cgs data store`.

use super::{BlobStore, S3Store, Store};
use crate::{Endpoint, EntraApplication, OwnerError, Result};

/// The settings that complete a store's address. Each field has the name of its command-line option.
#[derive(Debug, Clone, Default)]
pub struct StoreOptions {
    /// The S3 bucket's region.
    pub region: Option<String>,
    /// The ARN of the role that clean rooms assume.
    pub role: Option<String>,
    /// The URL of an S3-compatible server.
    pub endpoint: Option<String>,
    /// The URL of the STS server.
    pub sts_endpoint: Option<String>,
    /// The Microsoft Entra tenant.
    pub tenant: Option<String>,
    /// The client ID of the application that clean rooms sign in as.
    pub client_id: Option<String>,
    /// The URL of the Microsoft Entra sign-in server.
    pub authority: Option<String>,
    /// The certificate authority, in PEM, of every server whose URL is given explicitly.
    pub ca: Option<String>,
}

impl Store {
    /// Creates a store from `s3://BUCKET/PREFIX` or an HTTPS URL. An HTTPS URL is an Azure container if `options` has a
    /// Microsoft Entra setting, and otherwise a folder that needs no sign-in. An S3 address can end with `?sse=` and a
    /// value for [`S3Store::encryption`].
    ///
    /// # Errors
    /// Fails if a value is malformed, or if an option is missing or does not apply to this kind of storage.
    pub fn from_url(url: &str, options: &StoreOptions) -> Result<Self> {
        let for_s3 = [
            ("--region", &options.region),
            ("--role", &options.role),
            ("--endpoint", &options.endpoint),
            ("--sts-endpoint", &options.sts_endpoint),
        ];
        let for_azure =
            [("--tenant", &options.tenant), ("--client-id", &options.client_id), ("--authority", &options.authority)];
        let store = if let Some(location) = url.strip_prefix("s3://") {
            reject(&for_azure, "Azure Blob Storage")?;
            Self::S3(s3_store(location, options)?)
        } else {
            let url = Endpoint::new(url, options.ca.as_deref())?;
            reject(&for_s3, "an s3:// address")?;
            if for_azure.iter().any(|(_, value)| value.is_some()) {
                Self::AzureBlob(blob_store(url, options)?)
            } else {
                Self::Https { url }
            }
        };
        store.url_of(&store.endpoint()?, "NAME.age")?;
        Ok(store)
    }
}

fn s3_store(location: &str, options: &StoreOptions) -> Result<S3Store> {
    let (location, encryption) = match location.split_once("?sse=") {
        Some((location, encryption)) => (location, Some(encryption.to_owned())),
        None => (location, None),
    };
    let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
    if options.endpoint.is_none() && options.sts_endpoint.is_none() {
        reject(&[("--ca", &options.ca)], "a server given by --endpoint or --sts-endpoint")?;
    }
    let server = |url: &Option<String>| {
        let server = url.as_deref().map(|url| Endpoint::new(url, options.ca.as_deref()));
        server.transpose()
    };
    let endpoint = server(&options.endpoint)?;
    // The server would accept uploads, but store them below a prefix that the clean room's role cannot read.
    if let Some(endpoint) = &endpoint
        && !bucket.is_empty()
        && endpoint.url().path().trim_matches('/') == bucket
    {
        return Err(OwnerError::invalid(
            format!("--endpoint {endpoint} includes the bucket's name"),
            format!("Remove /{bucket} from the address."),
        ));
    }
    Ok(S3Store {
        bucket: bucket.to_owned(),
        prefix: prefix.trim_end_matches('/').to_owned(),
        region: require(options.region.as_deref(), "--region", "the bucket's region")?.to_owned(),
        role: require(options.role.as_deref(), "--role", "the ARN of the role that clean rooms assume")?.to_owned(),
        endpoint,
        sts_endpoint: server(&options.sts_endpoint)?,
        encryption,
    })
}

fn blob_store(url: Endpoint, options: &StoreOptions) -> Result<BlobStore> {
    let tenant = require(options.tenant.as_deref(), "--tenant", "the Microsoft Entra tenant's ID")?;
    let meaning = "the client ID of the application that clean rooms sign in as";
    let client_id = require(options.client_id.as_deref(), "--client-id", meaning)?;
    let application = EntraApplication::new(tenant, client_id, options.authority.as_deref(), options.ca.as_deref())?;
    Ok(BlobStore { url, application })
}

fn require<'a>(value: Option<&'a str>, option: &str, meaning: &str) -> Result<&'a str> {
    value.ok_or_else(|| OwnerError::invalid(format!("{option} is missing"), format!("Set it to {meaning}.")))
}

fn reject(options: &[(&str, &Option<String>)], purpose: &str) -> Result<()> {
    match options.iter().find(|(_, value)| value.is_some()) {
        Some((option, _)) => {
            Err(OwnerError::invalid(format!("{option} applies only to {purpose}"), "Remove the option."))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn s3(region: &str, endpoint: Option<&str>) -> StoreOptions {
        StoreOptions {
            region: Some(region.into()),
            role: Some("arn:aws:iam::1:role/room".into()),
            endpoint: endpoint.map(Into::into),
            ..StoreOptions::default()
        }
    }

    fn azure() -> StoreOptions {
        StoreOptions { tenant: Some("ada.example".into()), client_id: Some("c1".into()), ..StoreOptions::default() }
    }

    fn url_of(store: &Store, name: &str) -> Result<String> {
        store.url_of(&store.endpoint()?, name).map(Into::into)
    }

    #[test]
    fn s3_addresses_follow_region_and_endpoint() {
        for (location, options, object, sts) in [
            (
                "s3://ada/in/",
                s3("eu-west-1", None),
                "https://ada.s3.eu-west-1.amazonaws.com/in/a%2Bb.age",
                "https://sts.eu-west-1.amazonaws.com",
            ),
            (
                "s3://ada.data",
                s3("cn-north-1", None),
                "https://s3.cn-north-1.amazonaws.com.cn/ada.data/a%2Bb.age",
                "https://sts.cn-north-1.amazonaws.com.cn",
            ),
            (
                "s3://ada",
                s3("us-east-1", Some("https://s3-fips.us-east-1.amazonaws.com")),
                "https://s3-fips.us-east-1.amazonaws.com/ada/a%2Bb.age",
                "https://sts.us-east-1.amazonaws.com",
            ),
            (
                "s3://ada/a b",
                s3("home", Some("https://minio.example:9000/")),
                "https://minio.example:9000/ada/a%20b/a%2Bb.age",
                "https://minio.example:9000",
            ),
        ] {
            let store = Store::from_url(location, &options).unwrap();
            assert_eq!(store.to_string(), location.trim_end_matches('/'));
            assert_eq!(url_of(&store, "a+b.age").unwrap(), object);
            let stored = serde_json::to_string(&store).unwrap();
            let Ok(Store::S3(s3)) = serde_json::from_str(&stored) else { panic!("{stored}") };
            assert_eq!(s3.sts_server().unwrap().base(), sts);
        }
    }

    #[test]
    fn blob_address_is_split_into_account_container_and_prefix() {
        for url in ["https://ada.blob.example/tables/a%20b/c/", "https://127.0.0.1:10000/ada/tables/a b/c"] {
            let Ok(Store::AzureBlob(blob)) = Store::from_url(url, &azure()) else { panic!("{url}") };
            assert_eq!((blob.account(), blob.container()), ("ada", "tables"));
            assert_eq!(blob.prefix(), "a b/c");
        }
    }

    #[test]
    fn file_path_is_inserted_into_folder_url() {
        for (url, expected) in [
            ("https://s.example/in", "https://s.example/in/a%20b/c.age"),
            ("https://s.example/in/", "https://s.example/in/a%20b/c.age"),
            ("https://s.example/in?s=%2F", "https://s.example/in/a%20b/c.age?s=%2F"),
            ("https://s.example/?k={file}&t", "https://s.example/?k=a%20b/c.age&t"),
            ("https://s.example/{file}/raw", "https://s.example/a%20b/c.age/raw"),
        ] {
            let store = Store::from_url(url, &StoreOptions::default()).unwrap();
            assert_eq!(url_of(&store, "a b/c.age").unwrap(), expected);
            for outside in ["", "/a", "../a", "a//b", "a/./b", "a\nb"] {
                assert_eq!(url_of(&store, outside).unwrap_err().cause, crate::Cause::Invalid);
            }
        }
    }

    #[test]
    fn invalid_settings_are_named() {
        let none = StoreOptions::default;
        for (url, options, expected) in [
            ("s3://ada", none(), "--region is missing"),
            ("s3://ada", azure(), "--tenant applies only"),
            ("s3://", s3("home", None), "not a bucket name"),
            ("s3://ada/a/../b", s3("home", None), "not a valid path"),
            ("s3://ada", s3("evil.example/", None), "not a region"),
            ("s3://ada", s3("home", Some("http://s.example")), "not an HTTPS URL"),
            ("s3://ada/in", s3("home", Some("https://s.example/ada/")), "Remove /ada"),
            ("https://s.example", s3("home", None), "--region applies only"),
            ("https://ada.blob.example", azure(), "specifies no container"),
            ("https://ada.blob.example/c?sig=hunter2", azure(), "query string"),
            ("https://{file}/", none(), "{file}"),
        ] {
            let why = Store::from_url(url, &options).unwrap_err().to_string();
            assert!(why.contains(expected) && !why.contains("hunter2"), "{why}");
        }
    }
}
