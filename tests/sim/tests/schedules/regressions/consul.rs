//! Tests of the schedules that have found a fault on Consul.
