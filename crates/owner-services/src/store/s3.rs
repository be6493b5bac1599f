//! The settings and addresses of a bucket in Amazon S3 or a compatible server.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Endpoint, OwnerError, Result};

/// A bucket that a clean room reads by assuming a role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct S3Store {
    /// The bucket's name.
    pub bucket: String,
    /// The folder within the bucket, without a slash at either end. It can be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// The bucket's region, such as `eu-west-1`.
    pub region: String,
    /// The ARN of the role that trusts the service's ID tokens.
    pub role: String,
    /// The S3 server, or `None` for the region's server at AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<Endpoint>,
    /// The STS server. By default, it is the region's server if the bucket is at AWS, and otherwise the S3 server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sts_endpoint: Option<Endpoint>,
    /// The server-side encryption that uploads request: `AES256`, `aws:kms` or the ARN of a KMS key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<String>,
}

impl S3Store {
    /// Returns the key of the file `name`.
    pub fn key(&self, name: &str) -> String {
        match self.prefix.as_str() {
            "" => name.to_owned(),
            prefix => format!("{prefix}/{name}"),
        }
    }

    /// Returns the ARN of the KMS key with which the server encrypts the objects, if the owner has specified one.
    pub fn kms_key(&self) -> Option<&str> {
        self.encryption.as_deref().filter(|value| value.starts_with("arn:") && value.split(':').nth(2) == Some("kms"))
    }

    /// Returns whether the server is MinIO.
    pub fn is_minio(&self) -> bool {
        self.role.starts_with("arn:minio:")
    }

    /// Returns whether clean rooms sign in at AWS, and not at a compatible server.
    pub fn uses_aws_sts(&self) -> bool {
        self.sts_server().is_ok_and(|server| self.is_aws(&server))
    }

    /// Checks the settings, and returns the URL to which a key is appended.
    pub(super) fn bucket_endpoint(&self) -> Result<Endpoint> {
        self.check()?;
        let Self { bucket, region, .. } = self;
        let domain = self.aws_domain();
        match &self.endpoint {
            Some(server) => Endpoint::new(&format!("{}/{bucket}", server.base()), server.ca()),
            // AWS's wildcard certificate covers only a single label in front of the region's host name.
            None if bucket.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-')) => {
                Endpoint::new(&format!("https://{bucket}.s3.{region}.{domain}"), None)
            }
            None => Endpoint::new(&format!("https://s3.{region}.{domain}/{bucket}"), None),
        }
    }

    /// Returns the server at which the role is assumed.
    pub(super) fn sts_server(&self) -> Result<Endpoint> {
        let domain = self.aws_domain();
        let compatible = self.endpoint.as_ref().filter(|server| !self.is_aws(server));
        match self.sts_endpoint.as_ref().or(compatible) {
            Some(server) => Ok(server.clone()),
            None => Endpoint::new(&format!("https://sts.{}.{domain}", self.region), None),
        }
    }

    fn is_aws(&self, server: &Endpoint) -> bool {
        let host = server.url().host_str().unwrap_or_default();
        host.strip_suffix(self.aws_domain()).is_some_and(|rest| rest.ends_with('.'))
    }

    fn aws_domain(&self) -> &'static str {
        if self.region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" }
    }

    /// Checks the values that become part of a host name or a header.
    fn check(&self) -> Result<()> {
        let is_name = |name: &str, punctuation: &str| {
            name.starts_with(|c: char| c.is_ascii_alphanumeric())
                && name.len() <= 255
                && name.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
        };
        let invalid = |value: &str, what: &str, example: &str| {
            let fix = format!("Use a value such as {example}.");
            Err(OwnerError::invalid(format!("{value:?} is not {what}"), fix))
        };
        if !is_name(&self.bucket, "-._") {
            return invalid(&self.bucket, "a bucket name", "s3://ada-data/tables");
        }
        if !is_name(&self.region, "-_") {
            return invalid(&self.region, "a region", "eu-west-1");
        }
        if !self.role.starts_with("arn:") || !self.role.chars().all(|c| c.is_ascii_graphic()) {
            return invalid(&self.role, "a role's ARN", "arn:aws:iam::123456789012:role/clean-room");
        }
        // An IAM policy cannot refer to a key by its alias.
        let has_key = self.kms_key().is_some_and(|key| is_name(key, "-_:/") && !key.contains(":alias/"));
        if let Some(value) = self.encryption.as_deref()
            && !has_key
            && !["AES256", "aws:kms"].contains(&value)
        {
            let examples = "?sse=AES256, ?sse=aws:kms or ?sse=arn:aws:kms:REGION:ACCOUNT:key/ID";
            return invalid(value, "a kind of server-side encryption or a KMS key's ARN", examples);
        }
        let mut servers = self.endpoint.iter().chain(&self.sts_endpoint);
        match servers.find(|server| server.url().query().or(server.url().fragment()).is_some()) {
            Some(server) => Err(OwnerError::invalid(
                format!("the address of {server} has a query string or a fragment"),
                "Use an address such as https://storage.example:9000.",
            )),
            None => Ok(()),
        }
    }
}

impl fmt::Display for S3Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.prefix.is_empty() { "" } else { "/" };
        write!(f, "s3://{}{slash}{}", self.bucket, self.prefix)
    }
}
