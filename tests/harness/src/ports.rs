//! Reserves ports that stay free while a test runs.
//!
//! A port found by binding port 0 is in the ephemeral range. While a node restarts, the kernel may
//! use its port for an outgoing connection. These ports are below that range, in blocks that a file
//! lock reserves for one test process.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::process;

/// Below 32768, the start of Linux's ephemeral range.
const FIRST_PORT: u16 = 20_000;
const BLOCKS: u16 = 500;
/// `evermind dev` uses a range of 14 ports.
const BLOCK_PORTS: u16 = 20;
/// Each block also reserves the ports this far below it, for Redis listeners. Sentinel replies need
/// the same distance from the HTTP port on every node.
const REDIS_PORTS_BELOW: u16 = BLOCKS * BLOCK_PORTS;
/// The distance from the HTTP ports of `evermind dev` to its Redis ports: a whole number of blocks.
pub const DEV_REDIS_OFFSET: u16 = 200;

/// A block of ports that is reserved until dropped.
#[derive(Debug)]
pub struct Ports {
    base: u16,
    _locks: Vec<File>,
}

impl Ports {
    /// Reserves a block in which every port is free.
    pub fn reserve() -> Self {
        Self::reserve_at(&[0])
    }

    /// Reserves a block for `evermind dev --port`, and the block with its Redis ports.
    pub fn reserve_for_dev() -> Self {
        Self::reserve_at(&[0, DEV_REDIS_OFFSET])
    }

    /// Reserves the blocks at these distances from a base port.
    fn reserve_at(offsets: &[u16]) -> Self {
        // Processes with adjacent ids start at different blocks, so that they rarely compete for
        // one.
        let start = u16::try_from(process::id() % u32::from(BLOCKS)).expect("below BLOCKS");
        for step in 0..BLOCKS {
            let block = (start + step * 7) % BLOCKS;
            let base = FIRST_PORT + block * BLOCK_PORTS;
            let locks = offsets.iter().map(|offset| lock_block(base + offset));
            if let Some(locks) = locks.collect() {
                return Self {
                    base,
                    _locks: locks,
                };
            }
        }
        panic!("no block of {BLOCK_PORTS} free ports from {FIRST_PORT} on");
    }

    /// The number of the block, below 500. No other test process has the same one.
    pub fn block(&self) -> u16 {
        (self.base - FIRST_PORT) / BLOCK_PORTS
    }

    /// The port at this offset in the block.
    pub fn port(&self, offset: u16) -> u16 {
        assert!(offset < BLOCK_PORTS, "a block has {BLOCK_PORTS} ports");
        self.base + offset
    }
}

/// The Redis address of a node whose HTTP port is in a reserved block.
pub fn redis_address(http: SocketAddr) -> SocketAddr {
    SocketAddr::new(http.ip(), http.port() - REDIS_PORTS_BELOW)
}

/// Locks the block at `base`, unless another test has it or one of its ports is in use.
fn lock_block(base: u16) -> Option<File> {
    // One user could not write the reservations that another has left behind.
    let user = rustix::process::getuid().as_raw();
    let dir = std::env::temp_dir().join(format!("evermind-test-ports-{user}"));
    fs::create_dir_all(&dir).expect("a directory for port reservations");
    let lock = File::create(dir.join(base.to_string())).expect("a reservation file");
    let mut ports = (base..base + BLOCK_PORTS).flat_map(|port| [port, port - REDIS_PORTS_BELOW]);
    let is_ours = base < FIRST_PORT + BLOCKS * BLOCK_PORTS && lock.try_lock().is_ok();
    (is_ours && ports.all(is_free)).then_some(lock)
}

fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}
