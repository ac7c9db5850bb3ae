//! A TCP relay that can be cut, to simulate a one-way partition, or delayed and throttled, to
//! simulate a WAN link.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// A running relay. It keeps listening until the process exits, so that no other process can take
/// the port.
#[derive(Debug)]
pub struct Relay(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    cut: bool,
    streams: Vec<TcpStream>,
    /// The time that each byte takes on a connection.
    per_byte: Duration,
    /// All forwarded bytes in order of arrival, if recording is on.
    recorded: Option<Vec<u8>>,
}

impl Relay {
    /// Starts to forward connections from one address to another.
    pub fn start(from: SocketAddr, to: SocketAddr) -> Self {
        Self::slow(from, to, Duration::ZERO)
    }

    /// Starts a relay that records all forwarded bytes.
    pub fn recording(from: SocketAddr, to: SocketAddr) -> Self {
        let relay = Self::start(from, to);
        relay.0.lock().unwrap().recorded = Some(Vec::new());
        relay
    }

    /// The bytes forwarded so far; empty unless the relay is recording.
    pub fn recorded(&self) -> Vec<u8> {
        self.0.lock().unwrap().recorded.clone().unwrap_or_default()
    }

    /// Starts a relay that adds `delay` in each direction.
    pub fn slow(from: SocketAddr, to: SocketAddr, delay: Duration) -> Self {
        let listener = TcpListener::bind(from).expect("the port was reserved");
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for stream in listener.incoming() {
                let Ok(outer) = stream else { continue };
                let mut state = shared.lock().unwrap();
                if state.cut {
                    continue;
                }
                let Ok(inner) = TcpStream::connect(to) else {
                    continue;
                };
                for (read, write) in [(&outer, &inner), (&inner, &outer)] {
                    let (read, write) = (read.try_clone().unwrap(), write.try_clone().unwrap());
                    let shared = Arc::clone(&shared);
                    thread::spawn(move || {
                        let on_read = |bytes: &[u8]| {
                            let mut state = shared.lock().unwrap();
                            if let Some(recorded) = &mut state.recorded {
                                recorded.extend_from_slice(bytes);
                            }
                            let pause = state.per_byte * u32::try_from(bytes.len()).unwrap();
                            drop(state);
                            thread::sleep(pause);
                        };
                        let _ = forward(read, &write, delay, on_read);
                        let _ = write.shutdown(Shutdown::Both);
                    });
                }
                state.streams.extend([outer, inner]);
            }
        });
        Self(state)
    }

    /// Limits the bandwidth of each connection of a relay without a delay; `None` lifts the limit.
    pub fn throttle(&self, bytes_per_second: Option<u32>) {
        let per_byte = bytes_per_second.map(|bytes| Duration::from_secs(1) / bytes);
        self.0.lock().unwrap().per_byte = per_byte.unwrap_or_default();
    }

    /// Closes all connections and refuses new ones.
    pub fn cut(&self) {
        let mut state = self.0.lock().unwrap();
        state.cut = true;
        for stream in state.streams.drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Accepts new connections again.
    pub fn heal(&self) {
        self.0.lock().unwrap().cut = false;
    }
}

fn forward(
    mut read: TcpStream,
    mut write: &TcpStream,
    delay: Duration,
    on_read: impl Fn(&[u8]),
) -> io::Result<()> {
    if delay.is_zero() {
        let mut buffer = vec![0; 1 << 16];
        while let count @ 1.. = read.read(&mut buffer)? {
            on_read(&buffer[..count]);
            write.write_all(&buffer[..count])?;
        }
        return Ok(());
    }
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = read.read(&mut buffer) {
            let due = Instant::now() + delay;
            if sender.send((due, buffer[..count].to_vec())).is_err() {
                return;
            }
        }
    });
    write.set_nodelay(true)?;
    for (due, bytes) in receiver {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        write.write_all(&bytes)?;
    }
    Ok(())
}
