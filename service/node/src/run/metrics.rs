//! Metrics of a node, in the text format of Prometheus.
//!
//! No metric is secret: they are numbers, dates, and values that the public API returns too.

mod scrape;

use std::{fmt, fs, sync::Arc, time::Instant};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, MetricEncoder, prometheus_text},
    metrics::{MetricType, exemplar::Exemplar},
    registry::Registry,
};
pub(crate) use prometheus_text::CONTENT_TYPE;
use sandbox::{Budget, Call, Engine, ScriptError, ScriptOutcome, Tables};

use crate::{
    NodeService,
    execute::counters::{Ending, RequestCounters},
    server::http::HttpInterface,
};

/// No metric here has exemplars.
const NONE: Option<&Exemplar<[(&str, &str); 0], f64>> = None;

/// Clock ticks per second in `/proc/self/stat`: 100 on all architectures of Linux.
const TICKS: f64 = 100.0;

/// All metrics of a node.
pub(crate) struct Metrics {
    registry: Registry,
}

impl Metrics {
    /// Creates the metrics of a node that starts, or waits until it may join: those of its process.
    pub(crate) fn of_start() -> Self {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(Process { serves: false }));
        Self { registry }
    }

    /// Creates the metrics of a service and its interfaces. `now` returns the seconds since 1970.
    pub(crate) fn new(
        service: NodeService,
        counters: &RequestCounters,
        interfaces: Vec<Arc<HttpInterface>>,
        now: fn() -> i64,
    ) -> Self {
        let mut registry = Registry::default();
        counters.register(registry.sub_registry_with_prefix("cgs"));
        registry.register_collector(Box::new(scrape::Scrape {
            service,
            interfaces,
            now,
        }));
        registry.register_collector(Box::new(Process { serves: true }));
        Self { registry }
    }

    /// Returns the page. It reads files of the operating system, so it must not run on the threads of the runtime.
    pub(crate) fn page(&self) -> Result<String, fmt::Error> {
        let mut page = String::new();
        prometheus_text::encode(&mut page, &self.registry)?;
        Ok(page)
    }
}

/// Runs scripts, and counts their outcomes.
pub(crate) struct CountedEngine {
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) counters: Arc<RequestCounters>,
}

impl Engine for CountedEngine {
    fn run(
        &self,
        who: &str,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError> {
        let started = Instant::now();
        let outcome = self.engine.run(who, call, tables, budget);
        let ending = match &outcome {
            Ok(_) => Ending::Returned,
            Err(ScriptError::TimeLimit) => Ending::TimeLimit,
            Err(ScriptError::MemoryLimit | ScriptError::Crashed { .. }) => Ending::MemoryLimit,
            Err(ScriptError::Busy { .. } | ScriptError::Starved) => Ending::Busy,
            Err(ScriptError::Host { .. }) => Ending::NotRun,
            Err(_) => Ending::Failed,
        };
        self.counters.script(ending, started.elapsed());
        outcome
    }
}

// Encoding.

/// Names and values of labels; empty for a metric with a single series.
type Labels<'a, const N: usize> = [(&'a str, &'a str); N];

/// Writes metrics whose values are read on request.
struct Page<'a>(DescriptorEncoder<'a>);

impl Page<'_> {
    /// Writes a gauge.
    fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.gauges(name, help, [([], value)])
    }

    /// Writes the series of a gauge.
    fn gauges<'l, const N: usize, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (Labels<'l, N>, V)>,
    ) -> fmt::Result {
        self.series(name, help, MetricType::Gauge, series, |encoder, value| {
            encoder.encode_gauge(value)
        })
    }

    /// Writes a counter; `_total` is appended to its name.
    fn counter(&mut self, name: &str, help: &str, value: impl EncodeCounterValue) -> fmt::Result {
        self.counters(name, help, [([], value)])
    }

    /// Writes the series of a counter.
    fn counters<'l, const N: usize, V: EncodeCounterValue>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (Labels<'l, N>, V)>,
    ) -> fmt::Result {
        self.series(name, help, MetricType::Counter, series, |encoder, value| {
            encoder.encode_counter(value, NONE)
        })
    }

    /// Writes a histogram of integers. Buckets are pairs of upper bound and count.
    fn histogram(&mut self, name: &str, help: &str, sum: u64, buckets: &[(u64, u64)]) -> fmt::Result {
        let mut encoder = self
            .0
            .encode_descriptor(name, &format!("{help}."), None, MetricType::Histogram)?;
        let count = buckets.iter().map(|(_, count)| count).sum();
        let buckets: Vec<(f64, u64)> = buckets
            .iter()
            .map(|(bound, count)| (as_float(*bound), *count))
            .collect();
        encoder.encode_histogram::<[(&str, &str); 0]>(as_float(sum), count, &buckets, None)
    }

    fn series<'l, const N: usize, V>(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        series: impl IntoIterator<Item = (Labels<'l, N>, V)>,
        write: impl Fn(&mut MetricEncoder<'_>, &V) -> fmt::Result,
    ) -> fmt::Result {
        // The registry ends its own help texts with a full stop too.
        let mut encoder = self.0.encode_descriptor(name, &format!("{help}."), None, kind)?;
        for (labels, value) in series {
            if N == 0 {
                write(&mut encoder, &value)?;
            } else {
                write(&mut encoder.encode_family(&labels)?, &value)?;
            }
        }
        Ok(())
    }
}

/// Converts to the nearest float.
#[expect(
    clippy::cast_precision_loss,
    reason = "the lost precision does not matter in metrics"
)]
fn as_float(number: u64) -> f64 {
    number as f64
}

// Metrics of the process.

/// Name and help of the metric that an alarm for a total outage looks at. A node that waits has it, too.
const HAS_PRIMARY: (&str, &str) = (
    "cgs_node_has_primary",
    "1 if this node is the primary and has a quorum, or is in contact with the primary",
);

/// Metrics of the process, under the standard names of Prometheus clients. Unreadable values are omitted.
#[derive(Debug)]
struct Process {
    /// Whether the node serves requests.
    serves: bool,
}

impl Collector for Process {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut page = Page(encoder);
        let help = "1 if this node is serving requests, 0 while it is starting or waiting to join";
        page.gauge("cgs_node_serving", help, u64::from(self.serves))?;
        if !self.serves {
            page.gauge(HAS_PRIMARY.0, HAS_PRIMARY.1, 0_u64)?;
        }
        let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
        if let Some(bytes) = kilobytes(&read("/proc/self/status"), "VmRSS:") {
            page.gauge("process_resident_memory_bytes", "Resident memory size in bytes", bytes)?;
        }
        if let Ok(files) = fs::read_dir("/proc/self/fd") {
            let open = u64::try_from(files.count()).unwrap_or(u64::MAX);
            page.gauge("process_open_fds", "Number of open file descriptors", open)?;
        }
        if let Some(most) = descriptors(&read("/proc/self/limits")) {
            page.gauge("process_max_fds", "Maximum number of open file descriptors", most)?;
        }
        let stat = read("/proc/self/stat");
        if let (Some(user), Some(system), Some(threads)) = (field(&stat, 14), field(&stat, 15), field(&stat, 20)) {
            page.counter(
                "process_cpu_seconds",
                "Total user and system CPU time in seconds",
                (user + system) / TICKS,
            )?;
            page.gauge("process_threads", "Threads", threads)?;
        }
        let booted = read("/proc/stat")
            .lines()
            .find_map(|line| line.strip_prefix("btime ")?.trim().parse::<f64>().ok());
        if let (Some(booted), Some(started)) = (booted, field(&stat, 22)) {
            let help = "Process start time in Unix seconds";
            page.gauge("process_start_time_seconds", help, booted + started / TICKS)?;
        }
        Ok(())
    }
}

/// Reads a line like `VmRSS:  12 kB`, in bytes.
fn kilobytes(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

/// Reads the soft limit in a line like `Max open files   1024   4096   files`.
fn descriptors(text: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix("Max open files"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Reads a numbered field of `/proc/self/stat` (proc_pid_stat(5)). The second field is a name that may contain any
/// character.
fn field(text: &str, number: usize) -> Option<f64> {
    let (_, rest) = text.rsplit_once(')')?;
    rest.split_whitespace().nth(number.checked_sub(3)?)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_the_system_are_read() {
        assert_eq!(kilobytes("Name:\tx\nVmRSS:\t  12 kB\n", "VmRSS:"), Some(12 * 1024));
        assert_eq!(
            descriptors("Limit  Soft\nMax open files            1024   4096  files\n"),
            Some(1024)
        );
        let stat = "17 (a) b) S 1 17 17 0 -1 4194304 100 0 0 0 250 50 0 0 20 0 9 0 12345 1000 77";
        assert_eq!((field(stat, 14), field(stat, 15)), (Some(250.0), Some(50.0)));
        assert_eq!(
            (field(stat, 20), field(stat, 22), field(stat, 99)),
            (Some(9.0), Some(12345.0), None)
        );
    }
}
