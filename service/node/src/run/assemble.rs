//! Assembles the service: starts the node and the script engine, and connects them.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use attestation::snp::ACCEPTS_SIMULATED_PROCESSOR;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use crypto::cose;
use disk::{Disk, RealDisk};
use kv::Tx;
use replication::{Replica, SigningCertificate};
use sandbox::{Budget, Engine, Pool, PoolOptions};
use serde_json::json;

use crate::{
    NodeService, Result,
    clock::now,
    cluster::links::Links,
    config::{CommandKind, Config},
    execute::{
        attested::AttestedExecutor,
        counters::RequestCounters,
        executor::Executor,
        signed::{Decider, Governance},
    },
    keys::keystore::Identity,
    run::metrics::CountedEngine,
    startup::{
        self, StartedNode,
        check::{self, StartEffect},
        directories,
        plan::Machine,
    },
};

/// Total time budget for all of a request's scripts (D41).
const SCRIPT_BUDGET: Duration = Duration::from_secs(1);

/// A service that is ready to handle requests, together with the keys for its interfaces.
pub(crate) struct ReadyService {
    pub(crate) service: NodeService,
    pub(crate) identity: Arc<Identity>,
    /// The node's subject alternative names.
    pub(crate) names: Vec<String>,
    /// The node certificate that is embedded in ledger signatures.
    pub(crate) signing_certificate: SigningCertificate,
    /// Held while the node runs, so that only one process uses the state directory at a time.
    _lock: disk::Lock,
}

/// Starts the node and the script engine according to the configuration.
pub(crate) async fn prepare(config: Arc<Config>, program: PathBuf, links: Links) -> Result<ReadyService> {
    let scripts = tokio::task::spawn_blocking(move || Pool::new(PoolOptions::new(program, ["script-host".into()])));
    let digest = tokio::task::spawn_blocking(build_digest);
    let now = now();
    if matches!(config.command.kind, CommandKind::Join(_)) {
        // Only a joining node checks access to its directories here. Other nodes do so later, after checking the
        // working directory.
        directories::check(&RealDisk, &config)?;
    }
    let engine = Arc::new(scripts.await??);
    let check = |constitution: &str| check::check_new_constitution(&*engine, constitution, Budget::new(SCRIPT_BUDGET));
    match startup::start(Machine::real(&config)?, &config, &check, digest, links, now).await {
        Ok(mut started) => {
            let inherited = started.inherited_secret.take();
            let ready = connect(started, engine, &config, now)?;
            if let Some(secret) = inherited {
                ready.service.open_with(secret).await;
            }
            Ok(ready)
        }
        Err(why) => Err(startup::recover::suggest_rejoin_on_loss(why, &config).await),
    }
}

/// Checks a configuration without starting the node.
pub(crate) fn check(config: &Arc<Config>, program: PathBuf) -> Result<StartEffect> {
    let engine = Pool::new(PoolOptions::new(program, ["script-host".into()]))?;
    let check = |constitution: &str| check::check_new_constitution(&engine, constitution, Budget::new(SCRIPT_BUDGET));
    startup::check::check(&(Arc::new(RealDisk) as Arc<dyn Disk>), config, &check, now())
}

/// Connects a started node to the script engine, producing a service that is ready for requests.
fn connect(started: StartedNode, engine: Arc<dyn Engine>, config: &Config, now: i64) -> Result<ReadyService> {
    let StartedNode { replica, identity, node, names, signing_certificate, secrets, lock, inherited_secret: _ } =
        started;
    let identity_endorsement = endorsement(&replica, &identity, now)?;
    let counters = Arc::new(RequestCounters::default());
    let engine = Arc::new(CountedEngine { engine, counters: counters.clone() });
    let decider = Decider { engine, budget: SCRIPT_BUDGET, secrets, issuer: identity.clone(), identity_endorsement };
    let executor = Executor::new(replica, counters);
    let governance = Governance::new(executor.clone(), decider);
    let mut attested =
        AttestedExecutor::new(executor.clone(), config.releases_per_second)?.with_service_key(&identity.service_key)?;
    if !config.attestation.snp_endorsements_servers.is_empty() {
        attested = attested.with_certificates(startup::attestation::certificates(&config.attestation)?);
    }
    if let Some(service) = startup::attestation::collateral(&config.attestation)? {
        attested = attested.with_collateral(service);
    }
    Ok(ReadyService {
        service: NodeService::new(executor, node, governance, attested),
        identity,
        names,
        signing_certificate,
        _lock: lock,
    })
}

/// Returns the hex-encoded SHA-256 hash of the running binary, or an empty string if the binary cannot be read.
fn build_digest() -> String {
    let digest = if ACCEPTS_SIMULATED_PROCESSOR {
        std::env::current_exe().and_then(|program| cached_digest(&program))
    } else {
        // Use `/proc/self/exe`, because the binary's path may point to a newer version by now.
        digest_of(Path::new("/proc/self/exe"))
    };
    digest.unwrap_or_default()
}

fn digest_of(program: &Path) -> io::Result<String> {
    File::open(program).and_then(crypto::sha256_of).map(hex::encode)
}

/// Returns the binary's digest, caching it in a sibling file that is named after the build time. Used only in test
/// builds, because they are about 100 MB and the tests start hundreds of nodes.
fn cached_digest(program: &Path) -> io::Result<String> {
    let built = program.metadata()?.modified()?.duration_since(UNIX_EPOCH);
    let built = built.unwrap_or_default().as_nanos();
    let kept = program.with_extension(format!("{built}.sha256"));
    // Ignore a partial file, which another node may still be writing.
    let whole = fs::read_to_string(&kept).ok().filter(|digest| digest.len() == 64);
    if let Some(digest) = whole {
        return Ok(digest);
    }
    let digest = digest_of(program)?;
    // Failing to write the cache only makes the next startup slower.
    let _ = fs::write(&kept, &digest);
    Ok(digest)
}

/// Returns the service's endorsement of its own identity, which is recorded when the service opens. In CCF, this is the
/// first link in the chain of service identities.
fn endorsement(replica: &Replica, identity: &Identity, now: i64) -> Result<Vec<u8>> {
    let created = governance::service::record(&mut Tx::new(replica.state()))?;
    let begin = created.current_service_create_txid.unwrap_or_default();
    let key = identity.service_key.public();
    let message = cose::endorse_identity(&identity.service_key, key, now, &begin, None)?;
    let record = json!({
        "endorsement": BASE64_STANDARD.encode(message),
        "endorsement_epoch_begin": begin,
        "endorsing_key": BASE64_STANDARD.encode(key.spki_der()),
    });
    Ok(record.to_string().into_bytes())
}

#[cfg(test)]
mod tests;
