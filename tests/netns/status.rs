//! Tests of what the daemons report: the HTTP endpoints and the failover-readiness verdict.

pub(crate) mod haproxy;
pub(crate) mod hidden_defects;
pub(crate) mod http_endpoints;
pub(crate) mod verdict_predictions;
