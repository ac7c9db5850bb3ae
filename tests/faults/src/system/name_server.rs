//! A DNS server that can be slow, stale or down. The nodes use it through a mount namespace of
//! their own, in which other files are mounted over the ones in `/etc`.

use std::ffi::OsStr;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

/// The address of every node in stale answers. Nodes listen on 127.0.0.1.
pub(crate) const STALE_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// Longer than a node's connect timeout, and shorter than glibc's DNS timeout.
const SLOW_ANSWER: Duration = Duration::from_secs(4);
/// RFC 1035, section 4.1.1.
const HEADER_BYTES: usize = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dns {
    Healthy,
    Slow,
    Stale,
    Down,
}

/// Answers every query for an IPv4 address, until it is dropped.
#[derive(Debug)]
pub(crate) struct NameServer {
    state: Arc<Mutex<Dns>>,
    dir: PathBuf,
}

impl NameServer {
    /// `block` is reserved by this process, and becomes part of the server's address.
    pub(crate) fn start(block: u16, dir: &Path) -> Self {
        let [high, low] = block.to_be_bytes();
        let address = Ipv4Addr::new(127, 53 + high, low, 1);
        let socket = UdpSocket::bind((address, 53)).expect("port 53 is free");
        let timeout = socket.set_read_timeout(Some(Duration::from_millis(100)));
        timeout.expect("a valid timeout");
        for (name, text) in [
            ("resolv.conf", format!("nameserver {address}\n")),
            ("nsswitch.conf", "hosts: dns\n".to_owned()),
        ] {
            std::fs::write(dir.join(name), text).expect("a file for the resolver");
        }
        let state = Arc::new(Mutex::new(Dns::Healthy));
        let shared = Arc::downgrade(&state);
        thread::spawn(move || serve(&Arc::new(socket), &shared));
        Self {
            state,
            dir: dir.to_owned(),
        }
    }

    pub(crate) fn set(&self, dns: Dns) {
        *self.state.lock().expect("no holder panics") = dns;
    }

    /// Returns a command that runs `program` with this name server.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        const SCRIPT: &str = r#"for f in resolv.conf nsswitch.conf; do mount --bind "$0/$f" "/etc/$f" || exit; done; exec "$@""#;
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", SCRIPT]);
        command.arg(&self.dir).arg(program);
        command
    }
}

fn serve(socket: &Arc<UdpSocket>, state: &Weak<Mutex<Dns>>) {
    let mut query = [0; 512];
    while let Some(state) = state.upgrade() {
        let Ok((length, from)) = socket.recv_from(&mut query) else {
            continue;
        };
        let (address, delay) = match *state.lock().expect("no holder panics") {
            Dns::Healthy => (Ipv4Addr::LOCALHOST, Duration::ZERO),
            Dns::Slow => (Ipv4Addr::LOCALHOST, SLOW_ANSWER),
            Dns::Stale => (STALE_ADDRESS, Duration::ZERO),
            Dns::Down => continue,
        };
        if let Some(answer) = answer(&query[..length], address) {
            let socket = Arc::clone(socket);
            thread::spawn(move || {
                thread::sleep(delay);
                let _ = socket.send_to(&answer, from);
            });
        }
    }
}

/// One A record, or none for another type of query (RFC 1035, section 4.1).
fn answer(query: &[u8], address: Ipv4Addr) -> Option<Vec<u8>> {
    let name_bytes = query
        .get(HEADER_BYTES..)?
        .iter()
        .position(|byte| *byte == 0)?
        + 1;
    let question = query.get(HEADER_BYTES..HEADER_BYTES + name_bytes + 4)?;
    let is_a = question[name_bytes..].starts_with(&[0, 1]);
    let flags_and_counts = [0x81, 0x80, 0, 1, 0, u8::from(is_a), 0, 0, 0, 0];
    let mut answer = [&query[..2], &flags_and_counts, question].concat();
    if is_a {
        // The name of the question, type A, class IN, a TTL of 0, and 4 bytes of data.
        answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        answer.extend(address.octets());
    }
    Some(answer)
}
