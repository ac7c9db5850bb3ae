//! The process of one client library. `tests/conformance/README.md` defines its protocol.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use evermind_harness::process::stripped;
use serde_json::{Value, json};

use super::POLL;
use crate::cluster::Cluster;
use crate::load::Load;

/// Longer than any call: a library retries for 30 s, and an acquire also waits.
const ANSWERS_WITHIN: Duration = Duration::from_secs(90);

/// A running driver. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Driver<'a> {
    pub(super) language: String,
    load: &'a Load,
    child: Child,
    lines: Receiver<String>,
    calls: u64,
    has_failed: bool,
}

impl<'a> Driver<'a> {
    pub(super) fn start(
        language: &str,
        words: &[String],
        cluster: &Cluster,
        load: &'a Load,
    ) -> Self {
        let log = File::create(cluster.dir().join(format!("{language}.stderr")));
        let ca_file = cluster.deployment.ca_file();
        let mut child = stripped(Command::new(&words[0]))
            .args(&words[1..])
            // The nodes of some rows are not on loopback.
            .envs(["NO_PROXY", "no_proxy"].map(|name| (name, "*")))
            .envs(ca_file.map(|file| ("EVERMIND_CA_FILE", file)))
            .envs(ca_file.map(|file| ("NODE_EXTRA_CA_CERTS", file)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log.expect("a file for the driver's log"))
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {}: {error}", words[0]));
        let stdout = BufReader::new(child.stdout.take().expect("piped"));
        let (sender, lines) = channel();
        thread::spawn(move || {
            let mut lines = stdout.lines().map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });
        let mut driver = Self {
            language: language.to_owned(),
            load,
            child,
            lines,
            calls: 0,
            has_failed: false,
        };
        let endpoints = cluster.deployment.urls();
        let connect = json!({ "op": "connect", "endpoints": endpoints, "apiKey": cluster.api_key });
        let connected = driver.call(connect);
        assert!(connected.is_some(), "{language} did not connect");
        driver
    }

    pub(super) fn is_running(&self) -> bool {
        !self.has_failed && !self.load.is_over()
    }

    /// Sends a command, and returns its result. Returns `None` after an error or the load's end.
    pub(super) fn call(&mut self, mut command: Value) -> Option<Value> {
        self.calls += 1;
        command["id"] = json!(self.calls.to_string());
        let stdin = self.child.stdin.as_mut().expect("piped");
        // A driver that has exited has also closed its output.
        let _ = stdin.write_all(format!("{command}\n").as_bytes());
        let sent = Instant::now();
        while self.is_running() {
            let line = match self.lines.recv_timeout(POLL) {
                Ok(line) => serde_json::from_str::<Value>(&line).unwrap_or_default(),
                Err(RecvTimeoutError::Timeout) if sent.elapsed() < ANSWERS_WITHIN => continue,
                Err(error) => {
                    self.has_failed = true;
                    let (language, op) = (&self.language, &command["op"]);
                    let failure = format!("{language} did not answer {op}: {error}");
                    self.load.libraries.judge().failures.push(failure);
                    break;
                }
            };
            if line["id"] == command["id"] && line["type"] == "ok" {
                return Some(line);
            }
            if line["id"] == command["id"] && line["type"] == "error" {
                let class = line["class"].as_str().unwrap_or_default();
                let mut name = format!("{} {class}", self.language);
                // Otherwise the report would not tell which error the library did not classify.
                if class == "other" {
                    name = format!("{name} ({})", line["code"].as_str().unwrap_or("no code"));
                }
                *self.load.libraries.judge().errors.entry(name).or_default() += 1;
                break;
            }
        }
        None
    }
}

impl Drop for Driver<'_> {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
