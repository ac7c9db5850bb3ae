//! Reports the state of the node to systemd, as described in `sd_notify(3)`.
//!
//! "Ready" means started, and is weaker than `/readyz`. A node that waits for its bootstrap or for
//! a majority must not time out, or block the script that starts the next node.

use std::convert::Infallible;
use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use evermind_process::escape;
use evermind_raft::node::Waiting;

/// The first report waits as long, so that an unusable port or directory fails `systemctl start`.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Reports a node that has not started yet as ready, with the reason for which it waits.
pub(super) async fn report_waiting(waiting: &Waiting) -> Infallible {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        ready(&waiting.reason());
    }
}

pub(super) fn ready(status: &str) {
    notify(&format!("READY=1\nSTATUS={}", escape::line(status)));
}

pub(super) fn stopping() {
    notify("STOPPING=1\nSTATUS=stopping");
}

fn notify(message: &str) {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    let sent = UnixDatagram::unbound().and_then(|socket| {
        // The queue of systemd may be full for a moment while the machine boots.
        socket.set_write_timeout(Some(REPORT_INTERVAL))?;
        socket.send_to_addr(message.as_bytes(), &address(&name)?)
    });
    if let Err(error) = sent {
        tracing::debug!(%error, "cannot notify systemd");
    }
}

fn address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}
