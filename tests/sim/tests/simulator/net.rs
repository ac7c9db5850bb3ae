//! The simulated network between two running machines: latency, cuts, windows, loss.

use std::task::Poll;
use std::time::Duration;

use evermind_sim::net::Link;

use crate::wire::{A, B, LATENCY_US, RESENT_US, Received, Wire, received};

/// The maximum number of bytes in flight, and of unread bytes at the receiver.
const WINDOW_BYTES: usize = 256 << 10;

#[test]
fn bytes_arrive_in_order_after_the_latency_and_not_before() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    a.send("one ");
    wire.pass_us(500);
    a.send("two");
    wire.pass_us(LATENCY_US - 501);
    assert_eq!(b.receive(), Received::Silence);
    wire.pass_us(1);
    assert_eq!(b.receive(), received("one "));
    wire.pass_us(499);
    assert_eq!(b.receive(), Received::Silence);
    wire.pass_us(1);
    assert_eq!(b.receive(), received("two"));
    assert_eq!(a.receive(), Received::Silence);
}

#[test]
fn a_reader_is_woken_when_bytes_arrive() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    assert_eq!(b.receive(), Received::Silence);
    a.send("now");
    wire.pass_us(LATENCY_US - 1);
    assert!(!b.was_woken());
    wire.pass_us(1);
    assert!(b.was_woken());
    assert_eq!(b.receive(), received("now"));
}

#[test]
fn a_latency_that_varies_keeps_the_order() {
    let mut wire = Wire::of(&Link {
        cut: false,
        latency_us: (100, 20_000),
        loss_per_mille: 0,
        ..Link::default()
    });
    let (mut a, mut b) = wire.connected();
    let mut said = Vec::new();
    let mut got = Vec::new();
    for number in 0..200 {
        let word = format!("{number} ");
        a.send(&word);
        said.extend(word.into_bytes());
        wire.pass_us(100);
        if let Received::Bytes(bytes) = b.receive() {
            got.extend(bytes);
            assert!(said.starts_with(&got));
        }
    }
    assert!(got.len() < said.len(), "nothing was in flight any more");
    wire.pass_us(20_000);
    if let Received::Bytes(bytes) = b.receive() {
        got.extend(bytes);
    }
    assert_eq!(got, said);
}

#[test]
fn bytes_sent_during_a_cut_arrive_in_order_after_the_heal() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    a.send("under way, ");
    wire.pass_us(LATENCY_US / 2);
    wire.cut_both();
    for word in ["during ", "the ", "cut, "] {
        a.send(word);
        wire.pass_us(20_000_000);
        assert_eq!(b.receive(), Received::Silence);
        assert_eq!(a.receive(), Received::Silence);
    }
    wire.heal_both();
    a.send("after");
    assert_eq!(b.receive(), Received::Silence);
    wire.pass_us(RESENT_US + LATENCY_US);
    assert_eq!(b.receive(), received("under way, during the cut, after"));
    b.send("all of it");
    wire.pass_us(LATENCY_US);
    assert_eq!(a.receive(), received("all of it"));
}

#[test]
fn a_second_cut_before_the_retransmission_delays_all_bytes_again() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    wire.cut(A, B);
    a.send("one ");
    wire.heal(A, B);
    a.send("two ");
    wire.cut(A, B);
    a.send("three");
    wire.pass_us(10_000_000);
    assert_eq!(b.receive(), Received::Silence);
    wire.heal(A, B);
    wire.pass_us(RESENT_US);
    assert_eq!(b.receive(), received("one two three"));
}

#[test]
fn a_one_way_cut_does_not_affect_the_other_direction() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    wire.cut(A, B);
    a.send("lost in silence");
    b.send("heard");
    wire.pass_us(5_000_000);
    assert_eq!(b.receive(), Received::Silence);
    assert_eq!(a.receive(), received("heard"));
    wire.heal(A, B);
    wire.pass_us(RESENT_US);
    assert_eq!(b.receive(), received("lost in silence"));
}

#[test]
fn a_full_window_makes_the_writer_wait_for_the_reader() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    assert_eq!(a.fill(), WINDOW_BYTES);
    wire.pass_us(LATENCY_US);
    assert!(a.was_woken(), "everything arrived, and the sender knows");
    // Everything arrived, and B has not read it: its receive window is full.
    assert_eq!(a.fill(), 0);
    wire.pass_us(60_000_000);
    assert!(!a.was_woken());
    assert_eq!(b.receive(), Received::Bytes(vec![7; WINDOW_BYTES]));
    wire.pass_us(LATENCY_US);
    assert!(
        a.was_woken(),
        "the window is open, but the writer was not woken"
    );
    assert_eq!(a.fill(), WINDOW_BYTES);
}

#[test]
fn a_cut_of_the_acknowledgements_fills_the_window() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    wire.cut(B, A);
    let mut got = 0;
    for _ in 0..WINDOW_BYTES / 1_024 {
        assert!(matches!(a.write(&[1; 1_024]), Poll::Ready(Ok(1_024))));
        wire.pass_us(LATENCY_US);
        // B reads all of it, but its acknowledgements are lost.
        if let Received::Bytes(bytes) = b.receive() {
            got += bytes.len();
        }
    }
    assert_eq!(got, WINDOW_BYTES);
    assert!(a.write(b"x").is_pending());
    wire.pass_us(60_000_000);
    assert!(a.write(b"x").is_pending() && !a.was_woken());
    wire.heal(B, A);
    wire.pass_us(LATENCY_US);
    assert!(a.was_woken());
    a.send("room again");
    wire.pass_us(LATENCY_US);
    assert_eq!(b.receive(), received("room again"));
}

#[test]
fn lost_packets_are_retransmitted() {
    let mut wire = Wire::of(&Link {
        cut: false,
        latency_us: (LATENCY_US, LATENCY_US),
        loss_per_mille: 300,
        loss_until_us: u64::MAX,
        ..Link::default()
    });
    let (mut a, mut b) = wire.connected();
    let mut got = Vec::new();
    let mut late = 0;
    for number in 0..100_u8 {
        let written = a.write(&[number]);
        assert!(matches!(written, Poll::Ready(Ok(1))), "{written:?}");
        wire.pass_us(LATENCY_US);
        match b.receive() {
            Received::Bytes(bytes) => got.extend(bytes),
            other => {
                assert_eq!(other, Received::Silence);
                late += 1;
            }
        }
    }
    // The delay doubles with each retransmission: ten losses in a row take less than four minutes.
    wire.pass_us(240_000_000);
    if let Received::Bytes(bytes) = b.receive() {
        got.extend(bytes);
    }
    assert_eq!(got, (0..100).collect::<Vec<u8>>());
    let effects = wire.net.effects();
    assert!(late > 0 && effects.lost > 0, "{late} late, {effects:?}");
    assert_eq!(effects.delivered, 100);
}

#[test]
fn a_healthy_network_counts_no_faults() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    a.send("plain");
    wire.pass_us(LATENCY_US);
    b.send("answer");
    wire.pass_us(LATENCY_US);
    let effects = wire.net.effects();
    let harm = (effects.swallowed, effects.lost, effects.resets);
    assert_eq!((effects.delivered, harm), (2, (0, 0, 0)));
}

#[test]
fn packets_lost_to_a_cut_are_counted() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    a.send("under way");
    wire.cut(A, B);
    assert_eq!(wire.net.effects().swallowed, 1);
    a.send("into it");
    b.send("past it");
    wire.pass_us(LATENCY_US);
    let effects = wire.net.effects();
    assert_eq!((effects.swallowed, effects.delivered), (2, 1));
    // The first SYN and one each second.
    let (_, dialed) = wire.dial(Duration::from_millis(2_500), async {});
    assert!(dialed.is_none());
    assert_eq!(wire.net.effects().swallowed, 5);
}
