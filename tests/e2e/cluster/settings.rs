//! `serve --check`, the reload on SIGHUP, and the reports to systemd.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use nix::sys::signal::Signal;
use rcgen::{CertificateParams, KeyPair};
use serde_json::json;
use tempfile::TempDir;

use super::certificates::own_ca;
use crate::harness::command::{Ended, run};
use crate::harness::http::{Answer, Connection, Request};
use crate::harness::ports::Ports;
use crate::harness::process::{NodeProcess, evermind};
use crate::harness::until;
use crate::harness::worker_threads;

const SOON: Duration = Duration::from_mins(1);
const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "fedcba9876543210fedcba9876543210";
const API_KEY: &str = "the-api-key-of-0123456789-this-test";

/// A single node whose settings are all in one file.
struct Machine {
    node: NodeProcess,
    dir: TempDir,
    ports: Ports,
}

impl Machine {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let ports = Ports::reserve();
        let file = |name| dir.path().join(name);
        let http = ([127, 0, 0, 1], ports.port(0)).into();
        let arguments = vec!["serve".into(), "--config".into(), file("node.toml").into()];
        let node = NodeProcess::new(1, http, file("data"), file("log"), arguments);
        Self { node, dir, ports }
    }

    fn configure(&self, token: &str, more: &str) {
        let mut workers = format!("worker-threads = {}", worker_threads::of_node(1));
        if more.contains("worker-threads") {
            workers.clear();
        }
        let text = format!(
            "seeds = ['127.0.0.1:{}']\nlisten = '{}'\ndata-dir = '{}'\n\
             bootstrap-api-key = '{API_KEY}'\nadmin-token = '{token}'\n{workers}\n{more}",
            self.ports.port(1),
            self.node.http,
            self.node.data_dir.display()
        );
        fs::write(self.dir.path().join("node.toml"), text).unwrap();
    }

    fn reload(&self, token: &str, more: &str, logged: &str) {
        let count = || self.node.log_text().matches(logged).count();
        let before = count();
        self.configure(token, more);
        self.node.signal(Signal::SIGHUP);
        until(logged, SOON, || (count() > before).then_some(()));
    }

    fn run(&self, words: &str) -> Ended {
        let mut command = evermind();
        command.args(words.split(' ')).arg("--config");
        command.arg(self.dir.path().join("node.toml"));
        run(command, SOON)
    }

    #[track_caller]
    fn answers(&self, request: &Request, status: u16) -> Answer {
        until(&format!("the status is {status}"), SOON, || {
            let answer = Connection::open(self.node.http).ok()?.call(request, SOON);
            answer.ok().filter(|answer| answer.status == status)
        })
    }

    fn bootstrap(&self, token: &str) {
        let port = self.ports.port(1);
        let path = format!("/admin/cluster/bootstrap?members=127.0.0.1:{port}");
        self.answers(&Request::new("POST", path).bearer(token), 200);
        self.answers(&Request::get("/readyz"), 200);
    }
}

#[test]
fn the_check_and_doctor_refuse_the_settings_that_a_start_refuses() {
    let machine = Machine::new();
    for (line, code, named) in [
        ("backup-every = '5m'", 2, "--backup-dir"),
        ("metrics-token = 'short'", 2, "--metrics-token"),
        ("log-level = 'loud'", 2, "--log-level"),
        ("advertise-http = 'ftp://a'", 2, "--advertise-http"),
        (
            "tls-cert = '/no'\ntls-key = '/no'\ntls-ca = '/no'",
            1,
            "TLS certificate",
        ),
        ("audit-log = '/no/such/file'", 1, "--audit-log"),
    ] {
        machine.configure(OLD, line);
        machine.run("serve").failed(code, named);
        machine.run("serve --check").failed(code, named);
        let report = machine.run("doctor").stdout;
        let first = report.lines().next().unwrap_or_default();
        assert!(
            first.starts_with("error") && first.contains(named),
            "{report}"
        );
    }
    let audit_log = machine.dir.path().join("audit");
    machine.configure(OLD, &format!("audit-log = '{}'", audit_log.display()));
    assert!(machine.run("serve --check").status.success());
    assert!(!audit_log.exists() && !machine.node.data_dir.exists());
}

#[test]
fn the_check_refuses_a_certificate_that_does_not_cover_a_member() {
    let machine = Machine::new();
    let check_with = |host: &str| {
        let (ca, key) = (own_ca("ca"), KeyPair::generate().unwrap());
        let params = CertificateParams::new([host.to_owned()]).unwrap();
        let certificate = params.signed_by(&key, &ca).unwrap();
        let files = [
            ("tls-cert", certificate.pem()),
            ("tls-key", key.serialize_pem()),
            ("tls-ca", ca.pem()),
        ];
        let lines = files.map(|(name, pem)| {
            let path = machine.dir.path().join(name);
            fs::write(&path, pem).unwrap();
            format!("{name} = '{}'\n", path.display())
        });
        machine.configure(OLD, &lines.concat());
        machine.run("serve --check")
    };
    assert!(check_with("other.example").status.success());
    machine.configure(OLD, "");
    machine.node.start();
    machine.bootstrap(OLD);
    check_with("other.example").failed(78, "does not cover 127.0.0.1");
    // A restored directory has no name yet.
    fs::remove_file(machine.node.data_dir.join("member")).unwrap();
    check_with("other.example").failed(78, "does not cover 127.0.0.1");
    assert!(check_with("127.0.0.1").status.success());
}

#[test]
fn a_reload_applies_a_valid_file_and_ends_the_access_of_the_old_token() {
    let machine = Machine::new();
    machine.configure(NEW, "log-level = 'warn'");
    machine.node.start();
    machine.answers(&Request::get("/livez"), 200);
    // The line is logged only at the new level, and the bootstrap needs the reloaded token.
    machine.reload(OLD, "", "reloaded the settings");
    machine.bootstrap(OLD);
    assert!(machine.run("serve --check").status.success());
    machine.run("serve --check --name other").failed(1, "other");

    let status = || Request::get("/admin/cluster");
    let login = Request::json("/console/session", &json!({ "secret": OLD }));
    let login = machine.answers(&login.with("x-evermind-console", "1"), 200);
    let cookie = login.header("set-cookie").unwrap().split(';').next();
    let browser = status()
        .with("x-evermind-console", "1")
        .with("cookie", cookie.unwrap());
    let watch = Request::get("/admin/events").with("connection", "close");
    let mut stream = TcpStream::connect(machine.node.http).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    stream.write_all(&watch.bearer(OLD).bytes()).unwrap();
    stream.read_exact(&mut [0]).unwrap();

    machine.reload(NEW, "worker-threads = 0", "cannot reload");
    machine.answers(&status().bearer(NEW), 401);
    machine.answers(&browser, 200);

    machine.reload(NEW, "rate-limit = '1/s'\nregion = 'x'", "need a restart");
    machine.answers(&status().bearer(NEW), 200);
    machine.answers(&status().bearer(OLD), 401);
    machine.answers(&browser, 401);
    machine.answers(&Request::get("/v1/locks").bearer(API_KEY), 429);
    let mut events = String::new();
    stream.read_to_string(&mut events).unwrap();
    assert!(events.contains(r#""error","status":401"#), "{events}");

    machine.reload(NEW, "monitor-jobs = ['a:cron/']", "reloaded the settings");
    until("the prefix is monitored", SOON, || {
        let page = machine.answers(&Request::get("/metrics"), 200).body;
        let line = r#"evermind_jobs_omitted{tenant="a",prefix="cron/"} 0"#;
        String::from_utf8_lossy(&page).contains(line).then_some(())
    });
}

#[test]
fn systemd_hears_of_a_node_that_waits_serves_and_stops() {
    let machine = Machine::new();
    let path = machine.dir.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(SOON)).unwrap();
    let hears = |start: &str| {
        until(start, SOON, || {
            let mut message = [0; 1024];
            systemd.recv(&mut message).unwrap();
            message.starts_with(start.as_bytes()).then_some(())
        });
    };
    let mut command = evermind();
    command.env("NOTIFY_SOCKET", path);
    machine.configure(OLD, "");
    machine.node.start_as(command);
    hears("READY=1\n");
    machine.bootstrap(OLD);
    hears("READY=1\nSTATUS=serving");
    machine.node.signal(Signal::SIGTERM);
    hears("STOPPING=1");
}
