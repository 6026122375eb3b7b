//! Fuzzes the HTTP client's handling of raw bytes from Consul, including headers and chunked
//! bodies.
//!
//! The input is the response to a read of one key, after which the connection is closed.

use vip_store::consul::kv::Consistency;

use crate::consul::agent::{Agent, TIMEOUT};
use crate::text::assert_line;

pub(crate) fn take(input: &[u8]) {
    Agent::with(|agent| {
        agent.set_responses(input);
        let client = agent.client();
        let (read, took) = agent.run(client.read("k", Consistency::Consistent, TIMEOUT));
        assert!(took <= TIMEOUT * 2, "it took {took:?}");
        match read {
            Ok(read) => assert!(read.index > 0),
            Err(failure) => assert_line(&failure.message, 1100),
        }
    });
}
