//! The remark on a vote for a new pod CA, which otherwise looks like a vote for a token issuer's CA bundle.

use client::Write;
use protocol::stale_keys::POD_AUTHORITY_BUNDLE;

const CONSEQUENCE: &str = "this replaces the CA that pods trust, if the service has prepared this certificate. Pods \
     can then connect only if their init data contains it, and their contracts need a policy with the new digest";

pub(super) fn remark(write: &Write) -> Option<&'static str> {
    let is_rotation = write.table == "public:ccf.gov.tls.ca_cert_bundles"
        && write.key.as_ref().is_some_and(|name| name == POD_AUTHORITY_BUNDLE)
        && write.after.is_some();
    is_rotation.then_some(CONSEQUENCE)
}
