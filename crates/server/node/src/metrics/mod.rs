//! Serves `/metrics` and the health probes. [`ottla_data_plane::metrics`] has the counters and the
//! naming rules; [`scrape`] computes all other metrics on request.

pub(crate) mod endpoint;
mod readiness;
mod scrape;
