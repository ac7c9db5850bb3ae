//! The process of one client library. `tests/conformance/README.md` defines its protocol.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use evermind_harness::process::stripped;
use serde_json::{Value, json};

use super::POLL;
use crate::cluster::Cluster;
use crate::load::Load;

/// Longer than any call. A campaign has no time limit, and lasts through a whole fault.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);

/// The receivers of the outstanding results, by command id. `None` once the driver has exited.
type Pending = Mutex<Option<HashMap<String, Sender<Value>>>>;

/// A running driver, which threads can share. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct Driver<'a> {
    pub(crate) language: String,
    pub(super) load: &'a Load,
    child: Child,
    stdin: Mutex<ChildStdin>,
    pending: Arc<Pending>,
    calls: AtomicU64,
    has_failed: AtomicBool,
}

/// A command that was sent.
pub(super) struct Call {
    op: Value,
    result: Receiver<Value>,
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
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log.expect("a file for the driver's log"))
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {}: {error}", words[0]));
        let stdout = BufReader::new(child.stdout.take().expect("piped"));
        let pending = Arc::new(Mutex::new(Some(HashMap::new())));
        let shared = Arc::clone(&pending);
        thread::spawn(move || deliver(stdout, &shared));
        let driver = Self {
            language: language.to_owned(),
            load,
            stdin: Mutex::new(child.stdin.take().expect("piped")),
            child,
            pending,
            calls: AtomicU64::new(0),
            has_failed: AtomicBool::new(false),
        };
        let endpoints = cluster.deployment.urls();
        let connect = json!({ "op": "connect", "endpoints": endpoints, "apiKey": cluster.api_key });
        let connected = driver.call(connect);
        assert!(connected.is_some(), "{language} did not connect");
        driver
    }

    pub(super) fn is_running(&self) -> bool {
        !self.has_failed.load(Ordering::Relaxed) && !self.load.is_over()
    }

    /// Sends a command, and waits for its [result](Self::result).
    pub(crate) fn call(&self, command: Value) -> Option<Value> {
        self.try_call(command).ok()
    }

    /// Like [`Self::call`], but fails with the library's message.
    pub(crate) fn try_call(&self, command: Value) -> Result<Value, String> {
        self.try_result(&self.send([command])[0])
    }

    /// Makes the driver start all these commands at once.
    pub(super) fn send(&self, commands: impl IntoIterator<Item = Value>) -> Vec<Call> {
        let mut commands: Vec<Value> = commands.into_iter().collect();
        let mut calls = Vec::new();
        for command in &mut commands {
            let id = self.calls.fetch_add(1, Ordering::Relaxed).to_string();
            command["id"] = json!(id);
            let (sender, result) = channel();
            if let Some(pending) = guard(&self.pending).as_mut() {
                pending.insert(id, sender);
            }
            let op = command["op"].clone();
            calls.push(Call { op, result });
        }
        let line = match &commands[..] {
            [] => return calls,
            [only] => format!("{only}\n"),
            all => format!("{}\n", json!(all)),
        };
        // A driver that has exited has also closed its output.
        let _ = guard(&self.stdin).write_all(line.as_bytes());
        calls
    }

    /// Waits for the result of a call. Returns `None` after an error or the load's end.
    pub(super) fn result(&self, call: &Call) -> Option<Value> {
        self.try_result(call).ok()
    }

    fn try_result(&self, call: &Call) -> Result<Value, String> {
        let start = Instant::now();
        while self.is_running() {
            match call.result.recv_timeout(POLL) {
                Ok(line) if line["type"] == "ok" => return Ok(line),
                Ok(line) => {
                    self.count_error(&line);
                    return Err(line["message"].as_str().unwrap_or_default().to_owned());
                }
                Err(RecvTimeoutError::Timeout) if start.elapsed() < RESPONSE_TIMEOUT => {}
                Err(error) => {
                    self.has_failed.store(true, Ordering::Relaxed);
                    let failure = format!("{} did not answer {}: {error}", self.language, call.op);
                    self.load.libraries.judge().failures.push(failure);
                }
            }
        }
        Err("the driver has stopped".to_owned())
    }

    fn count_error(&self, line: &Value) {
        let class = line["class"].as_str().unwrap_or_default();
        let mut name = format!("{} {class}", self.language);
        // Otherwise the report would not tell which error the library did not classify.
        if class == "other" {
            name = format!("{name} ({})", line["code"].as_str().unwrap_or("no code"));
        }
        *self.load.libraries.judge().errors.entry(name).or_default() += 1;
    }
}

/// Passes each result to its caller, until the driver exits.
fn deliver(stdout: impl BufRead, pending: &Pending) {
    for line in stdout.lines().map_while(Result::ok) {
        let line: Value = serde_json::from_str(&line).unwrap_or_default();
        if matches!(line["type"].as_str(), Some("ok" | "error"))
            && let Some(pending) = guard(pending).as_mut()
            && let Some(caller) = line["id"].as_str().and_then(|id| pending.remove(id))
        {
            let _ = caller.send(line);
        }
    }
    *guard(pending) = None;
}

fn guard<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for Driver<'_> {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
