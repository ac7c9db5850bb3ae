//! SIGSTOP: leases expire while a node or a client is stopped.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use evermind_checker::history::{Op, Record, Reply};
use evermind_harness::cluster::NODES;
use evermind_harness::until;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::cluster::others;
use crate::context::Context;
use crate::load::Load;
use crate::load::caller::Caller;
use crate::load::operation::Operation;

/// Printed by the holding client for each write, followed by the token.
const WRITES: &str = "write ";
/// Longer than the load's short leases and than an election.
const PAUSE_MS: u64 = 3_000;
const LEASE_MS: u64 = 1_000;
/// Numbers of this row's own clients.
const HOLDER: u64 = 1_100;
const RIVAL: u64 = 1_101;

/// The leader is stopped until leases that it granted have expired.
pub(crate) fn leader(context: &Context<'_>) {
    while context.has_time() {
        context.await_progress();
        let leader = context.cluster.leader();
        let term = context.cluster.term();
        pause(context, leader);
        context.await_term_above(term, &others(leader));
        context.sleep_ms(PAUSE_MS);
        context.cluster.resume(leader);
        context.sleep_ms(1_000);
    }
}

pub(crate) fn each(context: &Context<'_>) {
    while context.has_time() {
        for id in NODES {
            context.await_progress();
            pause(context, id);
            context.sleep_ms(1_500);
            context.cluster.resume(id);
        }
    }
}

fn pause(context: &Context<'_>, id: u64) {
    context.cluster.pause(id);
    context.record_fault();
    let stopped = context.cluster.node(id).is_stopped();
    context.record_effect("processes stopped", u64::from(stopped));
}

/// A client that holds a lock is stopped until its lease has expired and another client has
/// acquired the lock. When it continues, its writes must be rejected.
pub(crate) fn holder(context: &Context<'_>) {
    while context.has_time() {
        context.await_progress();
        let round = context.injected();
        let key = format!("held-{round}");
        let node = context.random_node();
        let holder = Holder::start(context, node, &key);
        let uuid = holder_of(&key);
        let first = holder.token();
        let accepted = context.load.write(&key, &uuid, first);
        context.require(accepted, || {
            format!("the first write to {key} was rejected")
        });
        holder.signal(Signal::SIGSTOP);
        context.record_fault();
        let stopped = until_stopped(holder.child.id());
        context.record_effect("clients stopped", u64::from(stopped));
        // Discards the writes from before the stop.
        thread::sleep(Duration::from_millis(50));
        while holder.lines.try_recv().is_ok() {}

        let rival = format!("rival-{key}");
        let mut caller = context.caller(RIVAL, context.random_node());
        let granted = caller.call_until_answered(&Operation::acquire(&key, &rival, 10_000, 5_000));
        let Some(Reply::Granted { token: second, .. }) = granted else {
            context.require(false, || {
                format!("{key} was not granted to the next client: {granted:?}")
            });
            continue;
        };
        context.require(second > first, || {
            format!("{key}: token {second} after {first}")
        });
        let accepted = context.load.write(&key, &rival, second);
        context.require(accepted, || {
            format!("the new holder's write to {key} was refused")
        });

        holder.signal(Signal::SIGCONT);
        let late = holder.token();
        let accepted = context.load.write(&key, &uuid, late);
        context.require(!accepted, || {
            format!("{key}: a write with token {late} was accepted after one with {second}")
        });
        context.record_effect("stale writes rejected", u64::from(!accepted));
        let released = caller.call_until_answered(&Operation::of(&key, &rival, Op::Release));
        context.require(released == Some(Reply::Released), || {
            format!("{key}: {released:?}")
        });
    }
}

fn holder_of(key: &str) -> String {
    format!("holder-{key}")
}

/// A client in its own process, which acquires a lock and then writes every 10 ms.
struct Holder {
    child: Child,
    lines: Receiver<u64>,
}

impl Holder {
    fn start(context: &Context<'_>, node: u64, key: &str) -> Self {
        let client = context.cluster.client(node);
        let this = std::env::current_exe().expect("the current executable has a path");
        let invoked = context.load.timeline.now();
        let mut child = Command::new(this)
            .args(["--hold", key, "--at", &client.address.to_string()])
            .env("EVERMIND_FAULTS_API_KEY", &client.api_key)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("this binary can be started");
        let mut stdout = BufReader::new(child.stdout.take().expect("piped"));
        // Its first line is the record of its acquire. The times are replaced by bounds on this
        // process's clock: the start of the process, and the arrival of the line.
        let mut line = String::new();
        stdout
            .read_line(&mut line)
            .expect("the client prints its record");
        let mut record: Record = serde_json::from_str(&line).expect("a record");
        record.node = node;
        record.invoked = invoked;
        record.returned = context.load.timeline.now();
        context.load.recorder.record(record);
        let (sender, lines) = channel();
        thread::spawn(move || {
            for line in stdout.lines().map_while(std::result::Result::ok) {
                let token = line.strip_prefix(WRITES).and_then(|t| t.parse().ok());
                if token.is_none_or(|token| sender.send(token).is_err()) {
                    break;
                }
            }
        });
        Self { child, lines }
    }

    /// Waits for the next write, and returns its token.
    fn token(&self) -> u64 {
        let token = self.lines.recv_timeout(Duration::from_secs(15));
        token.expect("the holding client writes")
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.child.id().cast_signed());
        kill(pid, signal).expect("its own child");
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn until_stopped(pid: u32) -> bool {
    until("the client is stopped", Duration::from_secs(2), || {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        let state = stat.rsplit_once(") ")?.1.chars().next()?;
        (state == 'T').then_some(true)
    })
}

/// The holding client: acquires `key` for one second and then writes forever, like a client that
/// ignores its lease. Exits when its standard input closes, which happens when its parent exits.
pub(crate) fn hold(key: &str, at: &str) {
    thread::spawn(|| {
        let mut nothing = [0; 1];
        let _ = std::io::stdin().read(&mut nothing);
        std::process::exit(0);
    });
    let load = Load::new();
    let api_key = std::env::var("EVERMIND_FAULTS_API_KEY").expect("a key");
    let mut caller = Caller::at(at.parse().expect("an address"), api_key, &load, HOLDER);
    let reply = caller.call_once(&Operation::acquire(key, &holder_of(key), LEASE_MS, 0));
    let Reply::Granted { token, .. } = reply else {
        panic!("{key} was not granted: {reply:?}");
    };
    let record = load
        .recorder
        .with(|history| serde_json::to_string(&history.records[0]));
    println!("{}", record.expect("a record is plain values"));
    loop {
        println!("{WRITES}{token}");
        thread::sleep(Duration::from_millis(10));
    }
}
