//! Metrics of a node, in the text format of Prometheus.
//!
//! No metric is secret: they are numbers, dates, and values that the public API returns too.

mod process;
mod scrape;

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
    execute::counters::{Ending, RequestCounters},
    server::http::HttpInterface,
};
use process::Process;

/// No metric here has exemplars.
const NONE: Option<&Exemplar<[(&str, &str); 0], f64>> = None;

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

/// Name and help of the metric that an alarm for a total outage looks at. A node that waits has it, too.
const HAS_PRIMARY: (&str, &str) = (
    "cgs_node_has_primary",
    "1 if this node is the primary and has a quorum, or is in contact with the primary",
);
