use std::{fmt, fs, sync::Arc};

use application::terms::BlockedContracts;
use governance::{
    recovery::shares_rehearsed_since,
    resume::{self, RESUMES},
    service,
};
use kv::Tx;
use ledger::chunk::ChunkName;
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};
use protocol::{api::ServiceStatus, handover::has_handed_over};
use replication::BATCH_SIZE_BUCKETS;

use super::{HAS_PRIMARY, Page, Process, Throttle};
use crate::{
    NodeService, clock,
    cluster::primary,
    keys::certificates::needs_renewal,
    server::http::{Counts, HttpInterface},
};

/// Collects the service metrics that are read at scrape time.
#[derive(derive_more::Debug)]
#[debug("Scrape")]
pub(super) struct Scrape {
    pub(super) service: NodeService,
    pub(super) interfaces: Vec<Arc<HttpInterface>>,
    pub(super) now: fn() -> i64,
    pub(super) blocked: Throttle,
}

impl Collector for Scrape {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = Page(encoder);
        self.build(&mut page)?;
        // A retired node's state is out of date, and would hide or raise alerts about the nodes that replaced it.
        if has_handed_over(&self.service.state()) {
            return Process::Retired.encode(page.0);
        }
        self.service(&mut page)?;
        self.contracts(&mut page)?;
        self.group(&mut page)?;
        self.commits(&mut page)?;
        self.ledger(&mut page)?;
        self.disks(&mut page)?;
        self.index(&mut page)?;
        self.snapshots(&mut page)?;
        self.certificates(&mut page)?;
        self.jwt_refresh(&mut page)?;
        self.sessions(&mut page)?;
        Process::Serving.encode(page.0)
    }
}

impl Scrape {
    fn build(&self, page: &mut Page<'_>) -> fmt::Result {
        let digest = self.service.node().build_digest.as_str();
        let labels = [("version", env!("CARGO_PKG_VERSION")), ("digest", digest)];
        page.gauges("cgs_build_info", "Always 1; digest is the SHA-256 hash of the running binary", [(labels, 1_u64)])
    }

    fn service(&self, page: &mut Page<'_>) -> fmt::Result {
        let state = self.service.state();
        let last = state.tx_id();
        let resumes = state.len(RESUMES);
        let now = service::status(&mut Tx::new(state)).ok();
        let is = |status, name: &'static str| ([("status", name)], u64::from(now == Some(status)));
        let all = [
            is(ServiceStatus::Opening, "Opening"),
            is(ServiceStatus::Open, "Open"),
            is(ServiceStatus::Recovering, "Recovering"),
            is(ServiceStatus::WaitingForRecoveryShares, "WaitingForRecoveryShares"),
        ];
        page.gauges("cgs_service_status", "1 for the current service status", all)?;
        self.recovery(page)?;
        page.gauge("cgs_view", "Consensus view, the first part of a transaction ID", self.service.view())?;
        page.gauge("cgs_committed_seqno", "The last committed seqno, including signatures", last.seqno)?;
        page.counter("cgs_resumes", "Number of service restarts recorded in the ledger", resumes)?;
        let awaited = resume::expected(&mut Tx::new(self.service.state())).unwrap_or_default();
        let help = "Members who have not yet confirmed the last restart, whether or not any contract needs them";
        page.gauge("cgs_resume_awaited", help, awaited.len())
    }

    fn recovery(&self, page: &mut Page<'_>) -> fmt::Result {
        let since = shares_rehearsed_since(&mut Tx::new(self.service.state()));
        page.gauge(
            "cgs_share_rehearsal_timestamp_seconds",
            "Unix time since which enough members to recover the service have tested their shares, or 0",
            since.ok().flatten().unwrap_or(0),
        )?;
        let progress = self.service.private_tables_progress();
        let (done, total) = progress.map_or((0, 0), |progress| (progress.done, progress.total));
        let help = "Progress in reading private tables during a recovery, in transactions; 0 at other times";
        page.gauges("cgs_recovery_transactions", help, [([("state", "read")], done), ([("state", "all")], total)])
    }

    fn contracts(&self, page: &mut Page<'_>) -> fmt::Result {
        let now = u64::try_from((self.now)()).unwrap_or(0).saturating_mul(1000);
        let mut tx = Tx::new(self.service.state());
        let has_resumed = resume::check(&mut tx).is_ok();
        let blocked = self.blocked.run(|| BlockedContracts::count(tx.base(), now, has_resumed));
        let series = [([("reason", "restart")], blocked.restart), ([("reason", "recovery")], blocked.recovery)];
        page.gauges("cgs_contracts_blocked", "Contracts that are not served until members confirm", series)?;
        page.gauge(
            "cgs_oldest_waiting_run_seconds",
            "Age of the oldest run or query that is waiting for a clean room, or 0 if there is none",
            application::runs::longest_wait(&mut tx, now),
        )
    }

    fn group(&self, page: &mut Page<'_>) -> fmt::Result {
        let group = self.service.replica().group();
        let is_leader = primary::is_this_node(&self.service);
        page.gauge("cgs_node_primary", "1 if this node is the primary", u64::from(is_leader))?;
        let has_primary = u64::from(primary::is_available(&self.service));
        page.gauge(HAS_PRIMARY.0, HAS_PRIMARY.1, has_primary)?;
        let (voters, learners) = group.members.values().partition::<Vec<_>, _>(|member| member.is_voter);
        let series = [([("role", "voter")], voters.len()), ([("role", "learner")], learners.len())];
        page.gauges("cgs_group_members", "Cluster nodes, reachable or not", series)?;
        let others = group.members.iter().filter(|(id, _)| is_leader && **id != group.node_id);
        let others: Vec<_> = others.map(|(id, member)| ([("node", id.as_str())], member)).collect();
        let lag = others.iter().filter_map(|(labels, member)| Some((*labels, member.lag?)));
        page.gauges("cgs_group_lag_entries", "Log entries not yet replicated, by node; reported by the primary", lag)?;
        let silence = others.iter().filter_map(|(labels, member)| Some((*labels, member.silence?.as_secs_f64())));
        let help = "Seconds without a response, by node; reported by the primary";
        page.gauges("cgs_group_silence_seconds", help, silence)
    }

    fn commits(&self, page: &mut Page<'_>) -> fmt::Result {
        let work = self.service.replica().stats();
        let help = "Committed transactions, excluding signatures";
        page.counter("cgs_transactions", help, work.transactions)?;
        let help = "Transactions retried after a conflict";
        page.counter("cgs_transaction_conflicts", help, work.conflicts)?;
        let sizes: Vec<(u64, u64)> = BATCH_SIZE_BUCKETS.into_iter().zip(work.batches).collect();
        let help = "Transactions per batch, which share one signature and disk sync";
        page.histogram("cgs_batch_transactions", help, work.transactions, &sizes)
    }

    fn jwt_refresh(&self, page: &mut Page<'_>) -> fmt::Result {
        let counts = self.service.jwt_refresh().read();
        let help = "Token issuer key refreshes, by outcome";
        let failed = ([("outcome", "failure")], counts.failures);
        let succeeded = ([("outcome", "success")], counts.successes);
        page.counters("cgs_jwt_key_refreshes", help, [failed, succeeded])
    }

    fn ledger(&self, page: &mut Page<'_>) -> fmt::Result {
        let Ok(files) = fs::read_dir(&self.service.node().config.ledger.directory) else {
            return Ok(());
        };
        let is_chunk =
            |file: &fs::DirEntry| file.file_name().to_str().is_some_and(|name| name.parse::<ChunkName>().is_ok());
        let chunks = files.filter_map(Result::ok).filter(is_chunk);
        let sizes: Vec<u64> = chunks.filter_map(|file| Some(file.metadata().ok()?.len())).collect();
        page.gauge("cgs_ledger_bytes", "Total size of all chunk files", sizes.iter().sum::<u64>())?;
        page.gauge("cgs_ledger_chunks", "Number of chunk files", sizes.len())
    }

    fn disks(&self, page: &mut Page<'_>) -> fmt::Result {
        let config = &self.service.node().config;
        let (mut free, mut size) = (Vec::new(), Vec::new());
        for (name, directory) in [
            ("ledger", &config.ledger.directory),
            ("state", &config.state_directory),
            ("snapshots", &config.snapshots.directory),
        ] {
            if let Ok(disk) = rustix::fs::statvfs(directory) {
                free.push(([("directory", name)], disk.f_bavail.saturating_mul(disk.f_frsize)));
                size.push(([("directory", name)], disk.f_blocks.saturating_mul(disk.f_frsize)));
            }
        }
        page.gauges("cgs_disk_free_bytes", "Space that the node can still use on a directory's file system", free)?;
        page.gauges("cgs_disk_size_bytes", "Size of a directory's file system", size)
    }

    fn index(&self, page: &mut Page<'_>) -> fmt::Result {
        let known = self.service.replica().index_status();
        let indexed = ([("state", "indexed")], known.indexed);
        let missing = ([("state", "missing")], known.missing);
        let help = "Transactions that can be queried, or that precede the last snapshot and are not indexed yet";
        page.gauges("cgs_index_transactions", help, [indexed, missing])?;
        let help = "1 if a ledger file is damaged; the log identifies the file";
        page.gauge("cgs_index_unreadable", help, u64::from(known.unreadable))
    }

    fn snapshots(&self, page: &mut Page<'_>) -> fmt::Result {
        let status = self.service.replica().snapshot_status();
        let last = status.last.map_or(0, |name| name.seqno);
        page.gauge("cgs_snapshot_last_seqno", "The seqno of the last complete snapshot, or 0 if there is none", last)?;
        page.gauge("cgs_snapshot_bytes", "Size of the last complete snapshot", status.bytes)?;
        let seconds = status.took.map_or(0.0, |took| took.as_secs_f64());
        page.gauge(
            "cgs_snapshot_seconds",
            "Time taken to write this process's last snapshot, or 0 if there is none",
            seconds,
        )?;
        page.counter("cgs_snapshots", "Snapshots written since startup", status.taken)?;
        let help = "Failed snapshots since startup; see the log for the cause";
        page.counter("cgs_snapshot_failures", help, status.failures)
    }

    fn certificates(&self, page: &mut Page<'_>) -> fmt::Result {
        let help = "Correction in seconds applied to this machine's clock to match most other nodes";
        page.gauge("cgs_clock_correction_seconds", help, clock::current_correction())?;
        let shown = self.service.node().certificates.current();
        let key = shown.service.public_key().map(|key| key.id()).unwrap_or_default();
        let help = "Always 1; service_key is the SHA-256 hash of the service's public key";
        page.gauges("cgs_service_info", help, [([("service_key", key.as_str())], 1_u64)])?;
        let now = (self.now)();
        let both = [([("certificate", "service")], &shown.service), ([("certificate", "node")], &shown.endorsed)];
        let ends = both.map(|(labels, certificate)| (labels, certificate.not_after()));
        let help = "Certificate expiry time in Unix seconds";
        page.gauges("cgs_certificate_expiry_timestamp_seconds", help, ends)?;
        let soon = both.map(|(labels, certificate)| (labels, u64::from(needs_renewal(certificate, now))));
        page.gauges(
            "cgs_certificate_ends_soon",
            "1 if a certificate needs manual renewal, because it expires soon or is not yet valid",
            soon,
        )
    }

    fn sessions(&self, page: &mut Page<'_>) -> fmt::Result {
        let each = |count: fn(&Counts) -> usize| {
            let interfaces = self.interfaces.iter();
            interfaces.map(move |interface| ([("interface", interface.name.as_str())], count(&interface.counts())))
        };
        page.gauges("cgs_sessions", "Number of open sessions", each(|counts| counts.active))?;
        page.gauges("cgs_sessions_peak", "Peak number of concurrent sessions", each(|counts| counts.peak))?;
        page.counters("cgs_sessions_opened", "Total number of sessions opened", each(|counts| counts.opened))?;
        page.counters(
            "cgs_session_errors",
            "Connections and requests rejected before routing",
            self.interfaces.iter().flat_map(|interface| errors(interface)),
        )
    }
}

fn errors(interface: &HttpInterface) -> [([(&str, &str); 2], usize); 8] {
    let counts = interface.counts();
    [
        ("parsing", counts.parsing),
        ("request_header_too_large", counts.header_too_large),
        ("request_payload_too_large", counts.body_too_large),
        ("tls_handshake", counts.handshake),
        ("no_room", counts.no_room),
        ("too_many_requests", counts.busy),
        ("session_cap_soft", counts.surplus),
        ("session_cap_hard", counts.dropped),
    ]
    .map(|(kind, count)| ([("interface", interface.name.as_str()), ("kind", kind)], count))
}
