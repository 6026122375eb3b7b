//! A headless Chromium, controlled over a pipe with the Chrome DevTools Protocol
//! (<https://chromedevtools.github.io/devtools-protocol/>).

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use base64::Engine;
use serde_json::{Value, json};
use vip_lab::parts;

/// The name of the file in the profile directory that receives the browser's stderr.
const COMPLAINTS: &str = "stderr";

const LIMIT: Duration = Duration::from_secs(30);

/// A headless browser with one page. The process is killed when this value is dropped.
pub(crate) struct Browser {
    process: Child,
    commands: ChildStdin,
    answers: Receiver<Value>,
    page: Option<String>,
    number: u64,
    /// The URLs that the page has requested.
    pub(crate) requests: Vec<String>,
    /// The uncaught JavaScript exceptions and security log entries of the page.
    pub(crate) errors: Vec<String>,
    profile: tempfile::TempDir,
}

impl Browser {
    pub(crate) fn start() -> Self {
        let program = parts::chromium().unwrap_or_else(|error| panic!("{error}"));
        let profile = tempfile::tempdir().unwrap();
        // With `--remote-debugging-pipe`, the browser reads commands from file descriptor 3 and
        // writes responses to 4.
        let mut command = Command::new("sh");
        command
            .args(["-c", r#"exec "$@" 3<&0 4>&1 </dev/null >/dev/null"#, "sh"])
            .arg(program)
            .args([
                "--headless",
                "--remote-debugging-pipe",
                "--disable-gpu",
                "--disable-quic",
            ])
            .args(["--no-first-run", "--disable-background-networking"])
            .args([
                "--disable-component-update",
                "--disable-sync",
                "--no-proxy-server",
            ])
            .arg(format!("--user-data-dir={}", profile.path().display()));
        if nix::unistd::geteuid().is_root() {
            command.arg("--no-sandbox");
        }
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let complaints = File::create(profile.path().join(COMPLAINTS)).unwrap();
        let mut process = command.stderr(complaints).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let (received, answers) = channel();
        std::thread::spawn(move || {
            for message in output.split(0).map_while(Result::ok) {
                let _ = received.send(serde_json::from_slice(&message).unwrap());
            }
        });
        let mut browser = Self {
            commands: process.stdin.take().unwrap(),
            process,
            answers,
            page: None,
            number: 0,
            requests: Vec::new(),
            errors: Vec::new(),
            profile,
        };
        let page = browser.call("Target.createTarget", json!({"url": "about:blank"}));
        let which = json!({"targetId": page["targetId"], "flatten": true});
        let session = browser.call("Target.attachToTarget", which);
        browser.page = session["sessionId"].as_str().map(str::to_owned);
        for domain in ["Page", "Network", "Runtime", "Log"] {
            browser.call(&format!("{domain}.enable"), json!({}));
        }
        browser
    }

    /// Calls a DevTools Protocol method, and returns its result. Events that arrive in the meantime
    /// are recorded.
    pub(crate) fn call(&mut self, method: &str, params: Value) -> Value {
        self.number += 1;
        let mut request = json!({"id": self.number, "method": method, "params": params});
        if let Some(page) = &self.page {
            request["sessionId"] = json!(page);
        }
        let mut request = request.to_string().into_bytes();
        request.push(0);
        // Ignore write errors. If the browser has exited, the loop below reports that with its
        // stderr.
        let _ = self.commands.write_all(&request);
        let until = Instant::now() + LIMIT;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let answer = match self.answers.recv_timeout(left) {
                Ok(answer) => answer,
                Err(RecvTimeoutError::Timeout) => panic!("the browser did not answer {method}"),
                Err(RecvTimeoutError::Disconnected) => {
                    let output = std::fs::read_to_string(self.profile.path().join(COMPLAINTS));
                    panic!("the browser ended, and said: {}", output.unwrap());
                }
            };
            if answer["id"] == self.number {
                assert!(answer["error"].is_null(), "{method}: {}", answer["error"]);
                return answer["result"].clone();
            }
            self.record_event(&answer);
        }
    }

    fn record_event(&mut self, event: &Value) {
        let params = &event["params"];
        match event["method"].as_str() {
            Some("Network.requestWillBeSent") => {
                let address = params["request"]["url"].as_str().unwrap_or_default();
                self.requests.push(address.to_owned());
            }
            Some("Runtime.exceptionThrown") => self.errors.push(params.to_string()),
            Some("Log.entryAdded") if params["entry"]["source"] == "security" => {
                self.errors.push(params.to_string());
            }
            _ => {}
        }
    }

    /// Navigates to the URL `address`, and waits until the JavaScript expression `sign` is truthy.
    pub(crate) fn open(&mut self, address: &str, sign: &str) {
        self.call("Page.navigate", json!({"url": address}));
        self.wait(sign);
    }

    /// Evaluates a JavaScript expression in the page, and returns its value.
    pub(crate) fn value(&mut self, expression: &str) -> Value {
        let how = json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        let result = self.call("Runtime.evaluate", how);
        assert!(
            result["exceptionDetails"].is_null(),
            "{expression}: {result}"
        );
        result["result"]["value"].clone()
    }

    /// Returns the rendered text (`innerText`) of the first element that matches `selector`.
    pub(crate) fn text(&mut self, selector: &str) -> String {
        let text = self.value(&format!("document.querySelector({selector:?})?.innerText"));
        text.as_str().unwrap_or_default().trim().to_owned()
    }

    /// Waits until the JavaScript `expression` is truthy.
    pub(crate) fn wait(&mut self, expression: &str) {
        let until = Instant::now() + LIMIT;
        while self.value(&format!("Boolean({expression})")) != true {
            if Instant::now() > until {
                let shown = self.text("body");
                panic!(
                    "not true after {LIMIT:?}: {expression}\n{shown}\n{:?}",
                    self.errors
                );
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Types into the element that has the focus.
    pub(crate) fn write(&mut self, text: &str) {
        self.call("Input.insertText", json!({"text": text}));
    }

    /// Presses and releases a key.
    pub(crate) fn press(&mut self, key: &str, code: u32) {
        for kind in ["keyDown", "keyUp"] {
            let text = if key == "Enter" && kind == "keyDown" {
                "\r"
            } else {
                ""
            };
            let stroke =
                json!({"type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text});
            self.call("Input.dispatchKeyEvent", stroke);
        }
    }

    /// Returns a PNG screenshot of the page, at the given viewport size and colour `scheme`.
    pub(crate) fn picture(&mut self, width: u32, height: u32, scheme: &str) -> Vec<u8> {
        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600});
        self.call("Emulation.setDeviceMetricsOverride", size);
        let scheme = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.call("Emulation.setEmulatedMedia", scheme);
        let picture = self.call("Page.captureScreenshot", json!({"format": "png"}));
        let data = picture["data"].as_str().unwrap();
        base64::engine::general_purpose::STANDARD
            .decode(data)
            .unwrap()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
