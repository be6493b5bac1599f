//! Creates a new service: its keys and its first transaction, the genesis.

use std::{fs::File, io::Read, path::Path};

use crypto::{
    Certificate, ExposedKey, KeyFile, KeyFileError, SigningKey, Zeroizing,
    issue::{self, Validity},
    shell_path,
};
use governance::genesis::{self, Application, GenesisInput, GenesisMember, GenesisNode};
use kv::{State, Tx, TxId};
use replication::PendingTransaction;
use serde_json::Value;

use super::{
    attestation::JoinPolicy,
    files::{absolute, check_public, file_error, lossless_json, text},
    new_key::NewKey,
    node_record,
    plan::{Plan, PreparedStartup},
};
use crate::{
    Result,
    config::{Config, Member, Start},
    info::{APPLICATION_NAME, NodeInfo},
    keys::{certificates, keystore::Identity},
    server::tls,
};

/// Maximum size in bytes of a file that contains certificates or keys.
const MAX_KEY_FILE_BYTES: u64 = 1 << 20;

/// Prepares a new service. `genesis` is `None` if the stored keys were left by an interrupted start.
pub(crate) fn prepare(
    plan: &Plan<'_>,
    command: &Start,
    stored: Identity,
    genesis: Option<Genesis>,
    build_digest: String,
) -> Result<PreparedStartup> {
    let is_stored = genesis.is_some();
    let (identity, genesis) = match genesis {
        Some(genesis) => (stored, genesis),
        // Generate new keys, because the interrupted start may have created a service with the stored keys on a disk
        // that the host has since replaced. Keep only the Raft log's MAC key, because that start may have begun writing
        // the log.
        None => {
            let (identity, genesis) = new_service(plan, command)?;
            (Identity { mac_key: stored.mac_key, ..identity }, genesis)
        }
    };
    let node = plan.describe(&identity, command.resume.unwrap_or_default(), build_digest.clone(), TxId::default());
    let ledger = absolute(&plan.config.ledger.directory);
    let transaction = move |view| {
        tracing::info!(ledger = %ledger.display(), "creating a new service");
        Ok(PendingTransaction::new(genesis.transaction(TxId::new(view, 1), &build_digest)?, [0; 32]))
    };
    Ok(PreparedStartup {
        identity,
        is_stored,
        node,
        claims: command.cose_signatures.clone(),
        transaction: Box::new(transaction),
    })
}

/// Generates the keys for a new service, and checks that the service can be created.
pub(crate) fn new_service(plan: &Plan<'_>, command: &Start) -> Result<(Identity, Genesis)> {
    let key = plan.founding_key.as_ref().map_or_else(NewKey::generate, NewKey::try_clone)?;
    let baseline = key.baseline.clone();
    let identity = identity(plan.config, command, key, plan.node_key()?, &plan.names, plan.now)?;
    let node = plan.describe(&identity, command.resume.unwrap_or_default(), String::new(), TxId::default());
    let genesis =
        Genesis::read(plan.config, command, &identity, &node, &plan.names, plan.join_policy(&identity), baseline)?;
    (plan.check_constitution)(genesis.constitution())?;
    Ok((identity, genesis))
}

/// Issues the certificates of a new service and of its first node, which uses `node_key`.
/// `names` lists the node's subject alternative names.
pub(crate) fn identity(
    config: &Config,
    command: &Start,
    service_key: NewKey,
    node_key: SigningKey,
    names: &[String],
    now: i64,
) -> Result<Identity> {
    let validity =
        Validity { from: certificates::valid_from(now), days: command.initial_service_certificate_validity_days };
    let service_certificate = issue::service_certificate(service_key.key(), &command.service_subject_name, validity)?;
    certify_node(config, (service_key, service_certificate), node_key, names, now)
}

/// Issues the certificates for a service's first node, using the given service key and certificate.
pub(crate) fn certify_node(
    config: &Config,
    (service_key, service_certificate): (NewKey, Certificate),
    node_key: SigningKey,
    names: &[String],
    now: i64,
) -> Result<Identity> {
    let validity =
        Validity { from: certificates::valid_from(now), days: config.node_certificate.initial_validity_days };
    let (service_key, origin) = service_key.into_parts();
    let subject = &config.node_certificate.subject_name;
    let node_certificate =
        issue::node_certificate(node_key.public(), subject, names, validity, &service_key, &service_certificate)?;
    let self_signed = issue::self_signed(&node_key, subject, names, validity)?;
    Ok(Identity {
        service_key,
        service_certificate,
        node_key,
        node_certificate,
        self_signed,
        mac_key: crypto::random_bytes()?,
        origin,
    })
}

/// The content of a new service's first transaction. The configured files are read only once, so the service is created
/// from the content that was checked even if a file changes in the meantime.
pub(crate) struct Genesis(Box<GenesisInput>);

impl Genesis {
    /// Reads the configured files and checks that a service can be created from them. `names` lists the node's subject
    /// alternative names.
    pub(crate) fn read(
        config: &Config,
        command: &Start,
        identity: &Identity,
        node: &NodeInfo,
        names: &[String],
        join_policy: JoinPolicy,
        baseline: Option<protocol::custody::AttestedBaseline>,
    ) -> Result<Self> {
        let info = node_record::node(config, identity, node, names)?;
        node_record::check_data(config, &info)?;
        let input = GenesisInput {
            constitution: constitution(command)?,
            members: command.members.iter().enumerate().map(read_member).collect::<Result<_, _>>()?,
            node: GenesisNode {
                id: node.node_id.clone(),
                info,
                endorsed_certificate: identity.node_certificate.to_pem(),
                join_policy,
                baseline,
            },
            configuration: command.service_configuration.clone(),
            service_certificate: identity.service_certificate.to_pem(),
            tx_id: TxId::default(),
            service_data: service_data(config)?,
            resume: node.resume,
            is_for_members_only: command.members_only_governance,
            is_strict: command.strict,
            origin: identity.origin.clone(),
            application: Application {
                name: APPLICATION_NAME.into(),
                version: env!("CARGO_PKG_VERSION").into(),
                build_digest: String::new(),
                node_measurement: node.quote.measurement.clone(),
            },
        };
        genesis::genesis(&input)?;
        Ok(Self(Box::new(input)))
    }

    pub(crate) fn constitution(&self) -> &str {
        &self.0.constitution
    }

    /// Builds the genesis transaction. `build_digest` is the SHA-256 hash of the running binary.
    pub(crate) fn transaction(mut self, tx_id: TxId, build_digest: &str) -> Result<Tx> {
        self.0.tx_id = tx_id;
        build_digest.clone_into(&mut self.0.application.build_digest);
        let writes = genesis::genesis(&self.0)?;
        let mut tx = Tx::new(State::default());
        for (map, writes) in writes.maps() {
            for (key, value) in writes.iter().filter_map(|(key, value)| Some((key, value.as_ref()?))) {
                tx.put(map, key.clone(), value.clone());
            }
        }
        Ok(tx)
    }
}

pub(crate) fn service_data(config: &Config) -> Result<Option<Value>> {
    let file = config.service_data_json_file.as_deref();
    file.map(|file| public_json("service_data_json_file", file)).transpose()
}

/// Reads the configured constitution files, or returns the built-in constitution if there are none.
fn constitution(command: &Start) -> Result<String> {
    if command.constitution_files.is_empty() {
        return Ok(sandbox::DEFAULT_CONSTITUTION.to_owned());
    }
    let setting = |index| format!("command.start.constitution_files[{index}]");
    let files = command.constitution_files.iter().enumerate();
    files.map(|(index, file)| public_text(&setting(index), file)).collect()
}

// Reading of the initial members' files. Their content is stored in the ledger, so only the public parts are used.
// Members who could never authenticate are rejected.

/// Reads an initial member's files. `index` is the member's position in `command.start.members`.
fn read_member((index, member): (usize, &Member)) -> Result<GenesisMember> {
    let setting = |name| format!("command.start.members[{index}].{name}");
    let key = |file| from_file(&setting("encryption_public_key_file"), file, KeyFile::encryption_key);
    let data = |file| public_json(&setting("data_json_file"), file);
    let name = setting("certificate_file");
    let file = &member.certificate_file;
    let certificate = from_file(&name, file, |keys| keys.member_certificate().cloned())?;
    tls::check_client_certificate(&certificate).map_err(|why| file_error(&name, file, why))?;
    Ok(GenesisMember {
        certificate: certificate.to_pem(),
        encryption_public_key: member.encryption_public_key_file.as_deref().map(key).transpose()?,
        data: member.data_json_file.as_deref().map(data).transpose()?,
        recovery_role: member.recovery_role,
    })
}

/// Reads a JSON file that will be stored publicly in the ledger, rejecting it if it contains a private key.
fn public_json(setting: &str, file: &Path) -> Result<Value> {
    let value = lossless_json(setting, file)?;
    check_public(setting, file, ExposedKey::find_in_json(&value)).map(|()| value)
}

/// Reads a text file that will be stored publicly in the ledger, rejecting it if it contains a private key.
fn public_text(setting: &str, file: &Path) -> Result<String> {
    let text = text(setting, file)?;
    check_public(setting, file, ExposedKey::find(text.as_bytes())).map(|()| text)
}

fn from_file<T>(setting: &str, file: &Path, take: impl FnOnce(&KeyFile) -> Result<T, KeyFileError>) -> Result<T> {
    let mut bytes = Zeroizing::new(Vec::new());
    let read = File::open(file).and_then(|file| file.take(MAX_KEY_FILE_BYTES + 1).read_to_end(&mut bytes));
    read.map_err(|why| file_error(setting, file, why))?;
    if bytes.len() as u64 > MAX_KEY_FILE_BYTES {
        return Err(file_error(setting, file, format!("the file exceeds the limit of {MAX_KEY_FILE_BYTES} bytes")));
    }
    let passphrase = || {
        let [from, to] = [file.to_path_buf(), file.with_extension("new.pem")].map(|path| shell_path(&path));
        Err(format!(
            "a node cannot prompt for a passphrase. To extract only the certificate, run: openssl pkcs12 -in {from} \
             -clcerts -nokeys -out {to}"
        ))
    };
    KeyFile::read(file, &bytes, &passphrase).and_then(|keys| take(&keys)).map_err(|why| file_error(setting, file, why))
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
        wrap::generate_rsa_pair,
    };
    use serde_json::json;

    use super::*;

    #[test]
    fn private_keys_in_member_files_do_not_reach_ledger() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, content: &str| {
            let file = directory.path().join(name);
            std::fs::write(&file, content).unwrap();
            file
        };
        let key = SigningKey::generate(Curve::P256).unwrap();
        let private = key.to_pem().unwrap();
        let certificate = self_signed(&key, "x", &[], Validity { from: 0, days: 1 }).unwrap().to_pem();
        let (public, secret) = generate_rsa_pair().unwrap();
        let member = |certificate: &str, data: &Value| {
            let member = Member {
                certificate_file: file("both.pem", certificate),
                encryption_public_key_file: Some(file("enc.pem", &format!("{}{public}", &*secret))),
                data_json_file: Some(file("data.json", &data.to_string())),
                recovery_role: None,
            };
            read_member((3, &member)).map_err(|why| why.to_string())
        };
        let found = member(&format!("{}{certificate}", &*private).replace('\n', "\r\n"), &json!({})).unwrap();
        assert_eq!((found.certificate, found.encryption_public_key), (certificate.clone(), Some(public.clone())));
        let refused = member(&certificate, &json!({"key": *private})).unwrap_err();
        assert!(refused.contains("members[3].data_json_file") && refused.contains("(PEM) in key"), "{refused}");
        let refused = member(&private, &json!({})).unwrap_err();
        assert!(
            refused.contains("members[3].certificate_file") && refused.contains("contains a private key"),
            "{refused}"
        );
    }
}
