//! The resources that programs use on their host and in Consul, as the kernel and Consul report
//! them.

mod connections;
mod processes;
mod requests;
mod steal;

pub use connections::connections;
pub use processes::{Usage, usage};
pub use requests::{COUNTERS, all_requests, requests};
pub use steal::ProcessorTime;
