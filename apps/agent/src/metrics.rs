use prometheus_client::{
    encoding::prometheus_text,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::{Metric, Registry},
};

pub(crate) const CONTENT_TYPE: &str = prometheus_text::CONTENT_TYPE;

/// Label names and values of a metric, such as a request's route and status.
type Labels = Vec<(&'static str, String)>;

/// Outcome of the agent's attempt to confirm a service restart on the member's behalf.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Confirmation {
    /// The agent signed the confirmation.
    Signed,
    /// The agent refused to confirm the restart, because the restarted service's ledger lacks a transaction or the
    /// agent cannot rule that out.
    Refused,
    /// The signing key or the service did not respond.
    Failed,
}

/// The agent's Prometheus metrics. None of them contains IDs, names or addresses.
#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    requests: Family<Labels, Counter>,
    webhook: Family<Labels, Counter>,
    mail: Family<Labels, Counter>,
    confirmations: Family<Labels, Counter>,
    service_up: Gauge,
    inbox: Gauge,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        Self {
            requests: register_metric(&mut registry, "cgs_agent_requests", "API requests, by route and status"),
            webhook: register_metric(&mut registry, "cgs_agent_webhook_messages", "Webhook messages, by outcome"),
            mail: register_metric(&mut registry, "cgs_agent_mails", "Notification emails, by outcome"),
            confirmations: register_metric(
                &mut registry,
                "cgs_agent_confirmations",
                "Attempts to confirm a service restart, by outcome",
            ),
            service_up: register_metric(
                &mut registry,
                "cgs_agent_service_up",
                "Whether the service responded to the last check and its ledger still contains the pinned receipt",
            ),
            inbox: register_metric(
                &mut registry,
                "cgs_agent_inbox_items",
                "Inbox items awaiting the caller's decision",
            ),
            registry,
        }
    }
}

fn register_metric<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

impl Metrics {
    pub(crate) fn count_request(&self, route: &str, status: u16) {
        let labels = vec![("route", route.to_owned()), ("status", status.to_string())];
        self.requests.get_or_create(&labels).inc();
    }

    pub(crate) fn count_message(&self, is_delivered: bool) {
        self.webhook.get_or_create(&delivery(is_delivered)).inc();
    }

    pub(crate) fn count_mail(&self, is_delivered: bool) {
        self.mail.get_or_create(&delivery(is_delivered)).inc();
    }

    pub(crate) fn count_confirmation(&self, outcome: Confirmation) {
        let outcome = match outcome {
            Confirmation::Signed => "signed",
            Confirmation::Refused => "refused",
            Confirmation::Failed => "failed",
        };
        self.confirmations.get_or_create(&vec![("outcome", outcome.to_owned())]).inc();
    }

    pub(crate) fn set_service_up(&self, is_up: bool) {
        self.service_up.set(is_up.into());
    }

    pub(crate) fn set_inbox(&self, items: usize) {
        self.inbox.set(i64::try_from(items).unwrap_or(i64::MAX));
    }

    /// Encodes the metrics in the Prometheus text format.
    pub(crate) fn page(&self) -> String {
        let mut page = String::new();
        // Writing to a String cannot fail.
        let _ = prometheus_text::encode(&mut page, &self.registry);
        page
    }
}

fn delivery(is_delivered: bool) -> Labels {
    let outcome = if is_delivered { "delivered" } else { "failed" };
    vec![("outcome", outcome.to_owned())]
}
