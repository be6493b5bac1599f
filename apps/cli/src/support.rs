//! Code that several commands share.

pub(crate) mod anchor;
pub(crate) mod contract_name;
pub(crate) mod countersigning;
pub(crate) mod dates;
pub(crate) mod deployment_check;
pub(crate) mod draft;
pub(crate) mod expected_programs;
pub(crate) mod gate;
pub(crate) mod guarantee;
pub(crate) mod history;
pub(crate) mod hosted_rooms;
pub(crate) mod inbox;
pub(crate) mod job_metrics;
pub(crate) mod known_names;
pub(crate) mod next_steps;
pub(crate) mod operator_key;
pub(crate) mod outage;
pub(crate) mod personal_data;
pub(crate) mod records;
pub(crate) mod removal;
pub(crate) mod restart;
pub(crate) mod results;
pub(crate) mod review;
pub(crate) mod service_key;
pub(crate) mod terms;
pub(crate) mod voting;
