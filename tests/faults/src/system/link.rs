//! One direction between two nodes: drops, delays, resets or passes its packets.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use fastrand::Rng;

use crate::system::reset;

/// Packets that a link can delay at once. More are lost, as in a real network.
const HELD_MAX: usize = 4096;

#[derive(Debug)]
pub(crate) enum Delivery {
    Pass,
    /// The sender receives this reset instead.
    Reset(Vec<u8>),
}

/// A link passes every packet unless a fault is set.
#[derive(Debug)]
pub(crate) struct Link {
    cut: AtomicBool,
    resets: AtomicBool,
    loss_percent: AtomicU64,
    delay_ms: AtomicU64,
    held: Mutex<VecDeque<(Instant, Vec<u8>)>>,
    rng: Mutex<Rng>,
}

impl Default for Link {
    fn default() -> Self {
        Self {
            cut: AtomicBool::default(),
            resets: AtomicBool::default(),
            loss_percent: AtomicU64::default(),
            delay_ms: AtomicU64::default(),
            held: Mutex::default(),
            rng: Mutex::new(Rng::with_seed(7)),
        }
    }
}

impl Link {
    pub(crate) fn cut(&self) {
        self.cut.store(true, Ordering::Relaxed);
    }

    pub(crate) fn lose(&self, percent: u64) {
        self.loss_percent.store(percent, Ordering::Relaxed);
    }

    pub(crate) fn delay(&self, delay: Duration) {
        let ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        self.delay_ms.store(ms, Ordering::Relaxed);
    }

    /// Answers every packet with a reset of its connection.
    pub(crate) fn reset(&self) {
        self.resets.store(true, Ordering::Relaxed);
    }

    pub(crate) fn heal(&self) {
        self.cut.store(false, Ordering::Relaxed);
        self.resets.store(false, Ordering::Relaxed);
        self.lose(0);
        self.delay(Duration::ZERO);
    }

    /// Handles a packet. Returns `None` if it is lost, or delayed until [`Link::due`] returns it.
    pub(crate) fn handle(&self, packet: &[u8]) -> Option<Delivery> {
        if self.resets.load(Ordering::Relaxed)
            && let Some(reset) = reset::of(packet)
        {
            return Some(Delivery::Reset(reset));
        }
        let percent = self.loss_percent.load(Ordering::Relaxed);
        let lost = percent > 0 && guard(&self.rng).u64(..100) < percent;
        if lost || self.cut.load(Ordering::Relaxed) {
            return None;
        }
        let delay = self.delay_ms.load(Ordering::Relaxed);
        let mut held = guard(&self.held);
        // Queue the packet after delayed ones, so that the order is kept when the fault ends.
        if delay > 0 || !held.is_empty() {
            if held.len() < HELD_MAX {
                held.push_back((
                    Instant::now() + Duration::from_millis(delay),
                    packet.to_vec(),
                ));
            }
            return None;
        }
        Some(Delivery::Pass)
    }

    /// Removes and returns the packets whose delay has elapsed.
    pub(crate) fn due(&self) -> Vec<Vec<u8>> {
        let now = Instant::now();
        let mut held = guard(&self.held);
        let mut due = Vec::new();
        while held.front().is_some_and(|(at, _)| *at <= now) {
            due.extend(held.pop_front().map(|(_, packet)| packet));
        }
        due
    }
}

fn guard<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_passes_packets_except_while_it_is_cut() {
        let link = Link::default();
        assert!(matches!(link.handle(b"one"), Some(Delivery::Pass)));
        link.cut();
        assert!(link.handle(b"two").is_none());
        link.heal();
        assert!(matches!(link.handle(b"three"), Some(Delivery::Pass)));
    }

    #[test]
    fn a_packet_never_overtakes_a_delayed_one() {
        let link = Link::default();
        link.delay(Duration::from_hours(1));
        assert!(link.handle(b"first").is_none());
        assert!(link.due().is_empty());
        link.heal();
        assert!(link.handle(b"second").is_none(), "held behind the first");
        assert_eq!(guard(&link.held).len(), 2);
    }

    #[test]
    fn a_percentage_of_packets_is_lost() {
        let link = Link::default();
        link.lose(20);
        let lost = (0..1000).filter(|_| link.handle(b"x").is_none()).count();
        assert!((100..300).contains(&lost), "{lost} of 1000");
    }
}
