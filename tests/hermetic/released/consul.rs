//! A Consul that contains what the released version wrote, and records what it receives.

use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use vip_store::access::{Access, Endpoint};
use vip_store::consul::Client;

use super::KEY;
use crate::http::{Answer, Request, Server, response};

/// The server. Its threads end with the process.
pub(super) struct Consul {
    pub(super) client: Client,
    pub(super) url: String,
    told: Arc<Mutex<Vec<Value>>>,
}

impl Consul {
    /// Starts a server with the data in `sample`, where values are plain text instead of base64.
    pub(super) fn start(sample: &str) -> Self {
        let mut sample: Value = serde_json::from_str(sample).unwrap();
        for list in ["key", "below", "host_drains"] {
            for entry in sample[list].as_array_mut().into_iter().flatten() {
                let text = BASE64_STANDARD.encode(entry["Value"].as_str().unwrap());
                entry["Value"] = text.into();
            }
        }
        let told = Arc::<Mutex<Vec<Value>>>::default();
        let telling = Arc::clone(&told);
        let url = Server::start(move |request| respond(&request, &sample, &telling)).url();
        let access = Access::plain(vec![Endpoint::Http(url.parse().unwrap())]);
        Self {
            client: Client::new(&access).unwrap(),
            url,
            told,
        }
    }

    /// Returns the last operation of a transaction on a key.
    pub(super) fn operation(&self, key: &str) -> Value {
        let told = self.told.lock().unwrap();
        let operations = told.iter().filter_map(Value::as_array).flatten();
        let mut of_key = operations.filter(|operation| operation["KV"]["Key"] == key);
        of_key.next_back().unwrap()["KV"].clone()
    }

    /// Returns the value that a transaction last wrote to a key.
    pub(super) fn written(&self, key: &str) -> String {
        let operation = self.operation(key);
        let value = operation["Value"].as_str();
        String::from_utf8(BASE64_STANDARD.decode(value.unwrap_or_default()).unwrap()).unwrap()
    }

    /// Returns the service that was registered last.
    pub(super) fn service(&self) -> Value {
        self.last_with("Check")
    }

    /// Returns the session that was asked for last.
    pub(super) fn session(&self) -> Value {
        self.last_with("Behavior")
    }

    fn last_with(&self, field: &str) -> Value {
        let told = self.told.lock().unwrap();
        told.iter()
            .rfind(|body| body.get(field).is_some())
            .unwrap()
            .clone()
    }
}

fn respond(request: &Request, sample: &Value, told: &Mutex<Vec<Value>>) -> Answer {
    if let Ok(body) = serde_json::from_slice(&request.body) {
        told.lock().unwrap().push(body);
    }
    let nothing = json!({ "Results": [], "Errors": null });
    let answer = match request.path() {
        path if path == format!("/v1/kv/{KEY}") => &sample["key"],
        path if path == format!("/v1/kv/{KEY}/") => &sample["below"],
        "/v1/kv/vip-elector/drain/" => &sample["host_drains"],
        "/v1/session/list" => &sample["sessions"],
        "/v1/health/service/vip-elector" => &sample["services"],
        _ => &nothing,
    };
    Answer::Text(response(200, &["X-Consul-Index: 27"], &answer.to_string()))
}
