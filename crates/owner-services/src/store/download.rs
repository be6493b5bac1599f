//! Downloads a job's output with a member's own credentials.
//!
//! **Invariant:** another party chooses the output's address, so the credentials go only to the server of the member's
//! own store, or to Amazon S3.

use std::io::Write;

use reqwest::{Method, Url, header::HeaderMap};

use super::{
    Store,
    access::StoreAccess,
    credential::Credential,
    output,
    refusal::{Caller, READER_FIX},
    upload::{own_aws_credential, own_credential},
};
use crate::{Cause, Endpoint, Network, OwnerError, Result, Step};

/// Copies the file `name` in the output folder `location` to `to`, and returns its size. `own_store` is the store in the
/// member's profile.
///
/// # Errors
/// Fails if the member has no credentials for the server, the server refuses the request, the file is larger than
/// `max_bytes`, or `to` fails. Part of the file may have been written by then.
pub async fn download_output(
    own_store: Option<&Store>,
    location: &str,
    name: &str,
    max_bytes: u64,
    to: &mut (impl Write + Send),
) -> Result<u64> {
    output::check_name(name)?;
    let folder = Endpoint::new(location, None)?;
    let own_server = own_store.map(Store::endpoint).transpose()?;
    let shared = own_store.zip(own_server).filter(|(_, server)| server.url().origin() == folder.url().origin());
    let (folder, credential) = match (shared, aws_region(folder.url())) {
        (Some((store, server)), _) => (Endpoint::new(location, server.ca())?, own_credential(store).await?),
        (None, Some(region)) => (folder.clone(), own_aws_credential(region)?),
        (None, None) => {
            let detail = format!("{name} is in {folder}, and your profile has no store on that server");
            let fix = "Ask the store's owner for a copy of the encrypted file.";
            return Err(OwnerError::new(Step::StoreSignIn, Cause::Refused, detail, fix));
        }
    };
    download(folder, &credential, name, max_bytes, to).await
}

async fn download(
    folder: Endpoint,
    credential: &Credential,
    name: &str,
    max_bytes: u64,
    to: &mut (impl Write + Send),
) -> Result<u64> {
    let store = Store::Https { url: folder };
    let access = StoreAccess::new(&store, &Network::for_owner())?;
    let sent = access.send(Step::Read, credential, Method::GET, name, HeaderMap::new()).await?;
    let mut response = sent.map_err(|refusal| refusal.explain(Step::Read, Caller::Reader, &store, name))?;
    let interrupted = |why: reqwest::Error| {
        let detail = format!("the response from {store} ended early: {}", why.without_url());
        OwnerError::new(Step::Read, Cause::Unavailable, detail, "Try again.")
    };
    let mut size = 0;
    while let Some(chunk) = response.chunk().await.map_err(interrupted)? {
        size += chunk.len() as u64;
        if size > max_bytes {
            let detail = format!("{name} in {store} is larger than the expected {max_bytes} bytes");
            return Err(OwnerError::new(Step::Read, Cause::Refused, detail, READER_FIX));
        }
        to.write_all(&chunk).map_err(|why| {
            let detail = format!("{name} cannot be saved: {why}");
            OwnerError::new(Step::Read, Cause::Invalid, detail, "Check the free disk space.")
        })?;
    }
    Ok(size)
}

/// Returns the region if `url` has one of the two forms in which a store addresses a bucket in Amazon S3.
fn aws_region(url: &Url) -> Option<&str> {
    let host = url.domain().filter(|_| url.port().is_none())?;
    let host = host.strip_suffix(".amazonaws.com").or_else(|| host.strip_suffix(".amazonaws.com.cn"))?;
    let region = match host.split('.').collect::<Vec<_>>().as_slice() {
        ["s3", region] | [_, "s3", region] => *region,
        _ => return None,
    };
    // Other services have domains such as `compute-1.amazonaws.com`, whose hosts belong to AWS's customers.
    let is_region = region.split('-').count() >= 3 && region.ends_with(|last: char| last.is_ascii_digit());
    is_region.then_some(region)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StoreOptions;

    #[test]
    fn only_hosts_of_amazon_s3_have_a_region() {
        for (url, region) in [
            ("https://ada.s3.eu-west-1.amazonaws.com/in", Some("eu-west-1")),
            ("https://s3.cn-north-1.amazonaws.com.cn/a.b/in", Some("cn-north-1")),
            ("https://ada.s3.eu-west-1.amazonaws.com:8443/in", None),
            ("https://ada.s3.eu-west-1.amazonaws.com.example/in", None),
            ("https://s3.compute-1.amazonaws.com/in", None),
            ("https://a.execute-api.eu-west-1.amazonaws.com/in", None),
        ] {
            assert_eq!(aws_region(&url.parse().unwrap()), region, "{url}");
        }
    }

    #[tokio::test]
    async fn another_server_than_the_own_store_gets_no_request() {
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        server.set_nonblocking(true).unwrap();
        let options = StoreOptions {
            region: Some("home".into()),
            role: Some("arn:aws:iam::1:role/room".into()),
            endpoint: Some("https://store.example".into()),
            ..StoreOptions::default()
        };
        let own = Store::from_url("s3://birch/in", &options).unwrap();
        assert_eq!(own.output_location().unwrap(), "https://store.example/birch/in/job-outputs");
        let location = format!("https://{}/ada/job-outputs", server.local_addr().unwrap());
        for (name, step) in [("run.enc", Step::StoreSignIn), ("../patients.age", Step::Settings)] {
            let refused = download_output(Some(&own), &location, name, 1, &mut Vec::new()).await;
            assert_eq!(refused.unwrap_err().step, step);
        }
        assert!(server.accept().is_err());
    }
}
