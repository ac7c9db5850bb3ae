//! Open connections whose certificates are no longer accepted.

use std::io::ErrorKind;
use std::time::Duration;

use evermind_raft::peer::PeerStream;
use futures_util::FutureExt as _;
use rustls::pki_types::UnixTime;

use super::*;

/// Opens an inbound and an outbound connection. Returns the ends of `node`, then of `peer`.
async fn both_ways(node: &PeerTls, peer: &PeerTls) -> ([PeerStream; 2], [Option<Wrapped>; 2]) {
    let (outbound, accepted) = connect(node, peer, (2, "")).await;
    let (dialed, inbound) = connect(peer, node, (1, "")).await;
    (
        [inbound, outbound].map(|own| own.unwrap().0),
        [accepted, dialed],
    )
}

fn are_closed(streams: &mut [PeerStream; 2]) -> [bool; 2] {
    streams.each_mut().map(|stream| {
        let read = stream.read_u8().now_or_never();
        matches!(read, Some(Err(error)) if error.kind() == ErrorKind::ConnectionAborted)
    })
}

#[tokio::test]
async fn a_reload_closes_the_connections_of_a_removed_ca_and_no_others() {
    let (new, old) = (Certified::new(), Certified::new());
    let [new_ca, old_ca] = [&new, &old].map(|dir| std::fs::read(dir.path("ca.crt")).unwrap());
    let trusted = new.path("trusted.crt");
    std::fs::write(&trusted, [&old_ca[..], &new_ca].concat()).unwrap();
    let credentials = new.credentials(1, &trusted);
    let node = PeerTls::new(Arc::clone(&credentials), false);
    let leaked = PeerTls::new(old.credentials(2, &trusted), false);
    let (mut refused, _open) = both_ways(&node, &leaked).await;
    let (mut kept, _open) = both_ways(&node, &new.node(2)).await;
    assert_eq!(are_closed(&mut refused), [false; 2]);

    std::fs::write(&trusted, new_ca).unwrap();
    credentials.reload();
    credentials.close_refused(UnixTime::now());
    assert_eq!(are_closed(&mut refused), [true; 2]);
    assert_eq!(are_closed(&mut kept), [false; 2]);
}

#[tokio::test]
async fn a_connection_does_not_outlive_the_certificate_of_its_peer() {
    let nodes = Certified::new();
    let credentials = nodes.credentials(1, &nodes.path("ca.crt"));
    let node = PeerTls::new(Arc::clone(&credentials), false);
    let (mut streams, _open) = both_ways(&node, &nodes.node(2)).await;
    for (days, is_closed) in [(364, false), (366, true)] {
        let at = Duration::from_secs(UnixTime::now().as_secs() + days * 86_400);
        credentials.close_refused(UnixTime::since_unix_epoch(at));
        assert_eq!(are_closed(&mut streams), [is_closed; 2]);
    }
}
