//! A mock Consul that serves a sample, and records the requests that it receives.

use std::fs;
use std::process::Command;
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use vip_lab::http::{Answer, Request, Server, response};
use vip_store::access::{Access, Endpoint};
use vip_store::consul::Client;

use super::KEY;

/// The mock server. Its threads end with the process.
pub(super) struct Consul {
    pub(super) client: Client,
    url: String,
    bodies: Arc<Mutex<Vec<Value>>>,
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
        let bodies = Arc::<Mutex<Vec<Value>>>::default();
        let recorder = Arc::clone(&bodies);
        let url = Server::start(move |request| respond(&request, &sample, &recorder)).url();
        let access = Access::plain(vec![Endpoint::Http(url.parse().unwrap())]);
        Self {
            client: Client::new(&access).unwrap(),
            url,
            bodies,
        }
    }

    /// Runs a command of the program for the sample's group, and returns its output.
    pub(super) fn run(&self, command: &str) -> String {
        let directory = tempfile::tempdir().unwrap();
        let config = format!(
            "dcs-type: consul\ndcs-endpoints: [{}]\ntrigger-key: {KEY}\n\
             trigger-value: elsewhere\nip: 10.77.0.100\nnetmask: 24\ninterface: eth0\n",
            self.url
        );
        fs::write(directory.path().join("db.yml"), config).unwrap();
        // Keep the command away from any real Consul or daemon on the machine that runs the test.
        let output = Command::new(env!("CARGO_BIN_EXE_vip-elector"))
            .env_clear()
            .env("RUNTIME_DIRECTORY", directory.path())
            .current_dir(directory.path())
            .args(command.split(' '))
            .arg("--config=db.yml")
            .output()
            .unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns the last operation of a transaction on a key.
    pub(super) fn operation(&self, key: &str) -> Value {
        let bodies = self.bodies.lock().unwrap();
        let operations = bodies.iter().filter_map(Value::as_array).flatten();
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

    /// Returns the body of the last request to create a session.
    pub(super) fn session(&self) -> Value {
        self.last_with("Behavior")
    }

    fn last_with(&self, field: &str) -> Value {
        let bodies = self.bodies.lock().unwrap();
        bodies
            .iter()
            .rfind(|body| body.get(field).is_some())
            .unwrap()
            .clone()
    }
}

fn respond(request: &Request, sample: &Value, bodies: &Mutex<Vec<Value>>) -> Answer {
    if let Ok(body) = serde_json::from_slice(&request.body) {
        bodies.lock().unwrap().push(body);
    }
    let nothing = json!({ "Results": [], "Errors": null });
    let mut below = sample["below"].as_array().into_iter().flatten();
    let history = json!([below.find(|entry| entry["Key"] == format!("{KEY}/history"))]);
    let answer = match request.path() {
        path if path == format!("/v1/kv/{KEY}") => &sample["key"],
        path if path == format!("/v1/kv/{KEY}/") => &sample["below"],
        path if path == format!("/v1/kv/{KEY}/history") => &history,
        "/v1/kv/vip-elector/drain/" => &sample["host_drains"],
        "/v1/session/list" => &sample["sessions"],
        "/v1/health/service/vip-elector" => &sample["services"],
        _ => &nothing,
    };
    Answer::Text(response(200, &["X-Consul-Index: 27"], &answer.to_string()))
}
