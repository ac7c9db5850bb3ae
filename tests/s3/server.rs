//! A real S3-compatible server, `rclone serve s3`, and a proxy that interrupts an upload.

use std::io::{self, Read as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::{fs, thread};

use evermind_harness::ports::Ports;
use evermind_harness::process::evermind;
use evermind_harness::until;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tempfile::TempDir;

use crate::STEP_TIMEOUT;

pub(crate) const SECRET: &str = "the-secret-access-key";

/// A server with the bucket `backups`. It is killed on drop.
pub(crate) struct S3 {
    dir: TempDir,
    ports: Ports,
    has_tls: bool,
    child: Option<Child>,
}

impl S3 {
    /// Starts a server. With `has_tls`, its certificate is from a private CA.
    pub(crate) fn start(has_tls: bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("data/backups")).unwrap();
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
        let key = KeyPair::generate().unwrap();
        let own = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        let own = own.signed_by(&key, &ca).unwrap();
        for (name, pem) in [
            ("ca", ca.pem()),
            ("crt", own.pem()),
            ("key", key.serialize_pem()),
        ] {
            fs::write(dir.path().join(name), pem).unwrap();
        }
        let mut s3 = Self {
            dir,
            ports: Ports::reserve(),
            has_tls,
            child: None,
        };
        s3.restart();
        s3
    }

    pub(crate) fn restart(&mut self) {
        self.kill();
        let mut rclone = Command::new("rclone");
        rclone.current_dir(self.dir.path()).stdin(Stdio::null());
        rclone.env_remove("AWS_CA_BUNDLE");
        rclone.args(["serve", "s3", "data", "--config", "", "--log-file", "log"]);
        rclone.args(["--auth-key", &format!("the-key-id,{SECRET}")]);
        rclone.args(["--addr", &self.address().to_string()]);
        if self.has_tls {
            rclone.args(["--cert", "crt", "--key", "key"]);
        }
        self.child = Some(rclone.spawn().expect("rclone is installed"));
        until("rclone listens", STEP_TIMEOUT, || {
            TcpStream::connect(self.address()).ok()
        });
    }

    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Restarts a server that has TLS with a self-signed certificate, which its commands trust.
    pub(crate) fn sign_itself(&mut self, is_ca: IsCa) {
        let key = KeyPair::generate().unwrap();
        let mut own = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        own.is_ca = is_ca;
        let own = own.self_signed(&key).unwrap().pem();
        for (name, pem) in [("ca", &own), ("crt", &own), ("key", &key.serialize_pem())] {
            fs::write(self.dir.path().join(name), pem).unwrap();
        }
        self.restart();
    }

    /// Returns the file in `AWS_CA_BUNDLE`.
    pub(crate) fn ca_file(&self) -> PathBuf {
        self.dir.path().join("ca")
    }

    pub(crate) fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.port(0)).into()
    }

    /// Returns the file in which the server keeps `s3://backups/KEY`.
    pub(crate) fn file(&self, key: &str) -> PathBuf {
        self.dir.path().join("data/backups").join(key)
    }

    /// Returns an `evermind` command with these space-separated arguments, that uses this server.
    pub(crate) fn command(&self, words: &str) -> Command {
        let mut command = evermind();
        for (name, _) in std::env::vars_os() {
            let upper = name.to_string_lossy().to_uppercase();
            if upper.starts_with("AWS_") || upper.ends_with("_PROXY") {
                command.env_remove(name);
            }
        }
        command.args(words.split_whitespace());
        command
            .env("AWS_ACCESS_KEY_ID", "the-key-id")
            .env("AWS_SECRET_ACCESS_KEY", SECRET);
        if self.has_tls {
            command.env("AWS_ENDPOINT_URL", format!("https://{}", self.address()));
            command.env("AWS_CA_BUNDLE", self.ca_file());
        } else {
            command.env("AWS_ENDPOINT_URL", format!("http://{}", self.address()));
            command.env("AWS_ALLOW_HTTP", "true");
        }
        command
    }

    /// Starts a proxy that passes only the first `bytes` of each connection to the server, and then
    /// sends a message. Returns its URL. A connection stays open until either side closes it.
    pub(crate) fn stalling_after(&self, bytes: u64) -> (String, mpsc::Receiver<()>) {
        let (listener, server) = (TcpListener::bind("127.0.0.1:0").unwrap(), self.address());
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (stalled, receiver) = mpsc::channel();
        thread::spawn(move || {
            for outer in listener.incoming().flatten() {
                let Ok(inner) = TcpStream::connect(server) else {
                    continue;
                };
                let (from, to) = (outer.try_clone().unwrap(), inner.try_clone().unwrap());
                let stalled = stalled.clone();
                thread::spawn(move || {
                    if io::copy(&mut from.take(bytes), &mut &to).ok() == Some(bytes) {
                        let _ = stalled.send(());
                    }
                });
                thread::spawn(move || {
                    let _ = io::copy(&mut &inner, &mut &outer);
                    let _ = outer.shutdown(Shutdown::Both);
                });
            }
        });
        (url, receiver)
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        self.kill();
    }
}
