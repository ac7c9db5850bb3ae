//! The ways in which a client can disconnect.

use std::io;
use std::time::Duration;

use socket2::{SockFilter, SockRef};

use super::http::Connection;

/// `BPF_RET | BPF_K`: accepts this many bytes of each packet and drops the rest.
const RETURN: u16 = 0x06;

/// A client whose machine has lost power or its network.
#[derive(Debug)]
pub struct Vanished(Connection);

impl Connection {
    /// Closes the connection with a FIN, after all sent data.
    pub fn close(mut self) {
        // Unread data, such as a TLS session ticket, would turn the FIN into an RST.
        self.stream.set_nonblocking(true).expect("a socket");
        let _ = io::copy(&mut self.stream, &mut io::sink());
    }

    /// Closes the connection with a TCP RST.
    pub fn reset(self) {
        self.resets_when_dropped();
    }

    /// Disconnects without a packet: this end neither receives nor sends anything from now on, not
    /// even acknowledgements. Needs no privileges and affects no other connection.
    pub fn vanish(self) -> Vanished {
        let nothing = [SockFilter::new(RETURN, 0, 0, 0)];
        SockRef::from(&self.stream)
            .attach_filter(&nothing)
            .expect("a filter of one instruction");
        Vanished(self)
    }

    fn resets_when_dropped(&self) {
        let at_once = Some(Duration::ZERO);
        SockRef::from(&self.stream)
            .set_linger(at_once)
            .expect("a socket");
    }
}

impl Drop for Vanished {
    fn drop(&mut self) {
        // The kernel would retransmit a FIN for minutes, because its acknowledgement is dropped.
        self.0.resets_when_dropped();
    }
}
