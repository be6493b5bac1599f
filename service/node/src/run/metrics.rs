//! Node metrics in the Prometheus text format.
//!
//! No metric is secret. The metrics are numbers, dates and values that the host or the public API also provides.

mod process;
mod scrape;
mod throttle;

pub(crate) use prometheus_text::CONTENT_TYPE;

use std::{fmt, sync::Arc, time::Instant};

use prometheus_client::{
    encoding::{DescriptorEncoder, EncodeCounterValue, EncodeGaugeValue, MetricEncoder, prometheus_text},
    metrics::{MetricType, exemplar::Exemplar},
    registry::Registry,
};
use sandbox::{Budget, Call, Engine, ScriptError, ScriptOutcome, Tables};

use crate::{
    NodeService,
    execute::counters::{RequestCounters, ScriptRunStatus},
    server::http::HttpInterface,
};
use process::Process;
use throttle::Throttle;

/// The exemplar argument for all metrics, none of which has an exemplar.
const NO_EXEMPLAR: Option<&Exemplar<[(&str, &str); 0], f64>> = None;

pub(crate) struct Metrics {
    registry: Registry,
}

impl Metrics {
    /// Creates the metrics for a node that is starting up or waiting to join. Only process metrics are included.
    pub(crate) fn for_startup() -> Self {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(Process::Starting));
        Self { registry }
    }

    /// Creates the metrics for a running service and its interfaces. `now` must return Unix time in seconds.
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
            blocked: Throttle::default(),
        }));
        Self { registry }
    }

    /// Renders all metrics in the Prometheus text format. This reads operating system files, so it must not run on an
    /// async runtime thread.
    pub(crate) fn page(&self) -> Result<String, fmt::Error> {
        let mut page = String::new();
        prometheus_text::encode(&mut page, &self.registry)?;
        Ok(page)
    }
}

/// A script engine wrapper that records each script's outcome in the metrics.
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
            Ok(_) => ScriptRunStatus::Returned,
            Err(ScriptError::TimeLimit) => ScriptRunStatus::TimeLimit,
            Err(error) if error.is_limit() => ScriptRunStatus::MemoryLimit,
            Err(ScriptError::Busy { .. } | ScriptError::Starved) => ScriptRunStatus::Busy,
            Err(ScriptError::Host { .. }) => ScriptRunStatus::NotRun,
            Err(_) => ScriptRunStatus::Failed,
        };
        self.counters.record_script(ending, started.elapsed());
        outcome
    }
}

/// Label names and values. Empty for a metric with a single series.
type Labels<'a, const N: usize> = [(&'a str, &'a str); N];

/// Encodes metrics whose values are read at scrape time.
struct Page<'a>(DescriptorEncoder<'a>);

impl Page<'_> {
    fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.gauges(name, help, [([], value)])
    }

    /// Writes a gauge with one series per label set.
    fn gauges<'l, const N: usize, V: EncodeGaugeValue>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (Labels<'l, N>, V)>,
    ) -> fmt::Result {
        self.series(name, help, MetricType::Gauge, series, |encoder, value| encoder.encode_gauge(value))
    }

    /// Writes a counter. The encoder appends `_total` to its name.
    fn counter(&mut self, name: &str, help: &str, value: impl EncodeCounterValue) -> fmt::Result {
        self.counters(name, help, [([], value)])
    }

    /// Writes a counter with one series per label set.
    fn counters<'l, const N: usize, V: EncodeCounterValue>(
        &mut self,
        name: &str,
        help: &str,
        series: impl IntoIterator<Item = (Labels<'l, N>, V)>,
    ) -> fmt::Result {
        self.series(name, help, MetricType::Counter, series, |encoder, value| {
            encoder.encode_counter(value, NO_EXEMPLAR)
        })
    }

    /// Writes a histogram of integers. Each bucket is a pair of upper bound and count.
    fn histogram(&mut self, name: &str, help: &str, sum: u64, buckets: &[(u64, u64)]) -> fmt::Result {
        let mut encoder = self.0.encode_descriptor(name, &format!("{help}."), None, MetricType::Histogram)?;
        let count = buckets.iter().map(|(_, count)| count).sum();
        let buckets: Vec<(f64, u64)> = buckets.iter().map(|(bound, count)| (as_float(*bound), *count)).collect();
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
        // Append a full stop, as the registry does for its own help strings.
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

#[expect(clippy::cast_precision_loss, reason = "the lost precision does not matter in metrics")]
fn as_float(number: u64) -> f64 {
    number as f64
}

/// Name and help string of the metric that reports whether this node has a primary. Alerts for a total outage watch
/// this metric, so a node that is still starting up exports it too.
const HAS_PRIMARY: (&str, &str) =
    ("cgs_node_has_primary", "1 if this node is a primary with a quorum, or heard from the primary in the last 3 s");
