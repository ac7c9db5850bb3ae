//! The simulated network without a peer: a closed port, a killed process, or a power cut.

use std::future::pending;
use std::io;
use std::time::Duration;

use evermind_sim::clock::HostClock;
use evermind_sim::host::Host;
use evermind_sim::rng::Rng;

use crate::wire::{A, B, End, LATENCY_US, PORT, Received, Wire, received};

/// The shortest time before a TCP retransmission.
const RESEND_US: u64 = 200_000;

fn dialed(wire: &Wire) -> io::Result<End> {
    let (_, dialed) = wire.dial(Duration::from_secs(10), async {});
    dialed.expect("nothing is cut")
}

#[test]
fn connecting_takes_a_round_trip() {
    let wire = Wire::new();
    let _listener = wire.listen();
    let (took, dialed) = wire.dial(Duration::from_secs(10), async {});
    assert!(dialed.unwrap().is_ok());
    assert_eq!(took, Duration::from_micros(2 * LATENCY_US));
}

#[test]
fn connecting_to_a_closed_port_is_refused() {
    let wire = Wire::new();
    let refused = dialed(&wire).map(drop).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    let listener = wire.listen();
    assert!(dialed(&wire).is_ok());
    drop(listener);
    let refused = dialed(&wire).map(drop).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
}

#[test]
fn a_port_has_one_listener() {
    let wire = Wire::new();
    let listener = wire.listen();
    let taken = wire.net.listen(B, PORT).map(drop).unwrap_err();
    assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
    assert!(wire.net.listen(A, PORT).is_ok());
    drop(listener);
    assert!(wire.net.listen(B, PORT).is_ok());
}

#[test]
fn connecting_over_a_cut_waits_for_the_heal() {
    // Either the SYN is lost or its answer: the client cannot tell which.
    for (from, to) in [(A, B), (B, A)] {
        let wire = Wire::new();
        let _listener = wire.listen();
        wire.cut(from, to);
        let net = wire.net.clone();
        let (took, dialed) = wire.dial(Duration::from_mins(1), async move {
            tokio::time::sleep(Duration::from_millis(2_500)).await;
            net.change(from, to, |link| link.cut = false);
        });
        assert!(dialed.unwrap().is_ok());
        let third_try = Duration::from_secs(3) + Duration::from_micros(2 * LATENCY_US);
        assert_eq!(took, third_try);
    }
}

#[test]
fn connecting_to_a_machine_without_power_waits_until_it_is_back() {
    let wire = Wire::new();
    wire.net.power_off(B);
    let (_, dialed) = wire.dial(Duration::from_mins(1), async {});
    assert!(dialed.is_none(), "a machine without power refuses nothing");
    let net = wire.net.clone();
    let (_, dialed) = wire.dial(Duration::from_mins(1), async move {
        tokio::time::sleep(Duration::from_millis(2_500)).await;
        net.power_on(B);
    });
    let refused = dialed.unwrap().map(drop).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
}

/// A connection to a process on B.
fn held_by_a_process(wire: &Wire) -> (End, Host) {
    let (a, b) = wire.connected();
    let mut host = Host::new(Rng::new(1), HostClock::default());
    host.start(async move {
        let _held = b;
        pending::<()>().await;
    });
    host.tick(1_000);
    (a, host)
}

#[test]
fn the_peer_of_a_killed_process_reads_the_end_of_the_stream() {
    let mut wire = Wire::new();
    let (mut a, mut host) = held_by_a_process(&wire);
    assert_eq!(a.receive(), Received::Silence);
    host.kill();
    wire.pass_us(LATENCY_US - 1);
    assert_eq!(a.receive(), Received::Silence);
    wire.pass_us(1);
    assert!(a.was_woken());
    assert_eq!(a.receive(), Received::End);
}

#[test]
fn the_peer_gets_a_reset_if_the_killed_process_had_unread_bytes() {
    let mut wire = Wire::new();
    let (mut a, mut host) = held_by_a_process(&wire);
    a.send("never read");
    wire.pass_us(LATENCY_US);
    host.kill();
    wire.pass_us(LATENCY_US);
    assert_eq!(a.receive(), Received::Reset);
    assert!(a.is_write_refused());
}

#[test]
fn bytes_for_a_killed_process_are_answered_with_a_reset() {
    let mut wire = Wire::new();
    let (mut a, mut host) = held_by_a_process(&wire);
    host.kill();
    wire.pass_us(LATENCY_US);
    assert_eq!(a.receive(), Received::End);
    a.send("is anybody there?");
    wire.pass_us(LATENCY_US);
    assert_eq!(a.receive(), Received::Reset);
}

#[test]
fn bytes_written_before_a_kill_still_arrive() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    b.send("last words");
    drop(b);
    wire.pass_us(LATENCY_US);
    assert_eq!(a.receive(), received("last words"));
    assert_eq!(a.receive(), Received::End);
}

#[test]
fn a_kill_during_a_cut_is_noticed_after_the_heal() {
    let mut wire = Wire::new();
    let (mut a, mut host) = held_by_a_process(&wire);
    wire.cut_both();
    host.kill();
    wire.pass_us(60_000_000);
    assert_eq!(a.receive(), Received::Silence);
    wire.heal_both();
    wire.pass_us(2 * RESEND_US);
    assert_eq!(a.receive(), Received::End);
}

#[test]
fn a_half_closed_connection_can_still_receive() {
    let mut wire = Wire::new();
    let (mut a, mut b) = wire.connected();
    a.send("that is all");
    a.shut_down();
    wire.pass_us(LATENCY_US);
    assert_eq!(b.receive(), received("that is all"));
    assert_eq!(b.receive(), Received::End);
    b.send("then listen");
    wire.pass_us(LATENCY_US);
    assert_eq!(a.receive(), received("then listen"));
    assert!(a.is_write_refused());
}

#[test]
fn a_rebooted_machine_resets_connections_from_before() {
    let mut wire = Wire::new();
    let (mut a, mut host) = held_by_a_process(&wire);
    wire.net.power_off(B);
    host.kill();
    a.send("are you there?");
    wire.pass_us(60_000_000);
    assert_eq!(a.receive(), Received::Silence);
    assert_eq!(wire.net.effects().resets, 0);
    wire.net.power_on(B);
    wire.pass_us(RESEND_US);
    assert!(a.was_woken());
    assert_eq!(a.receive(), Received::Reset);
    assert!(a.is_write_refused());
    assert_eq!(wire.net.effects().resets, 1);
}

#[test]
fn an_idle_peer_does_not_notice_a_reboot() {
    let mut wire = Wire::new();
    let (mut a, mut host) = held_by_a_process(&wire);
    wire.net.power_off(B);
    host.kill();
    wire.pass_us(1_000_000);
    wire.net.power_on(B);
    wire.pass_us(600_000_000);
    assert_eq!(a.receive(), Received::Silence);
    a.send("still there?");
    wire.pass_us(LATENCY_US);
    assert_eq!(a.receive(), Received::Reset);
}
