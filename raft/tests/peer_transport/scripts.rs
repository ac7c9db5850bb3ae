//! The exchange of Lua scripts on the control connection.

use std::sync::atomic::Ordering;

use evermind_lock::command::LicenceId;
use evermind_raft::peer::{CALLS_IN_FLIGHT_MAX, SCRIPT_BYTES_MAX, Script};
use futures_util::FutureExt as _;
use futures_util::future::join_all;

use crate::support::{TestNode, pair, until};

fn script(source: &[u8]) -> Script {
    Script {
        source: source.to_vec(),
        is_loaded: true,
    }
}

/// Returns two connected nodes. The second answers every lookup with `answer`.
async fn connected(answer: &Script) -> (TestNode, TestNode) {
    let (one, two) = pair().await;
    *two.node.script.lock().unwrap() = Some(answer.clone());
    one.client.read_index(2).await.unwrap();
    (one, two)
}

#[tokio::test]
async fn a_script_from_a_peer_is_checked_for_its_hash_and_its_size() {
    let known = script(b"return 1");
    let sha1 = known.sha1().unwrap();
    // `printf 'return 1' | sha1sum`
    assert_eq!(sha1[..4], [0xe0, 0xe1, 0xf9, 0xfa]);
    let (one, two) = connected(&known).await;
    let (client, licence) = (&one.client, LicenceId(1));
    assert_eq!(
        client.find_script(licence, sha1, || true).await,
        Some(known)
    );
    assert_eq!(client.find_script(licence, [0; 20], || true).await, None);
    assert_eq!(client.find_script(licence, sha1, || false).await, None);

    let longest = vec![b' '; SCRIPT_BYTES_MAX];
    client.share_script(licence, &longest).await;
    let kept = || two.node.script.lock().unwrap().clone();
    until("kept", || kept() == Some(script(&longest))).await;
    let too_long = vec![b' '; SCRIPT_BYTES_MAX + 1];
    client.share_script(licence, &too_long).await;
    client.read_index(2).await.unwrap();
    assert_eq!(kept(), Some(script(&longest)));
}

#[tokio::test]
async fn a_flood_of_lookups_does_not_delay_another_licence() {
    let known = script(b"return 1");
    let (one, two) = connected(&known).await;
    let (noisy, quiet) = (LicenceId(1), LicenceId(2));
    let lookups = (0..200).map(|_| one.client.find_script(noisy, [0; 20], || true));
    let other = async {
        let sha1 = known.sha1().unwrap();
        let found = one.client.find_script(quiet, sha1, || true).await;
        (found, two.node.script_lookups.load(Ordering::Relaxed))
    };
    let (_, (found, lookups_before)) = tokio::join!(biased; join_all(lookups), other);
    assert_eq!(found, Some(known));
    assert!(lookups_before < 10, "{lookups_before}");
}

#[tokio::test]
async fn abandoned_calls_do_not_fill_the_connection() {
    let (one, two) = connected(&script(b"return 1")).await;
    // The runtime has one thread, so no call is answered during this loop.
    for number in 0..2 * CALLS_IN_FLIGHT_MAX {
        let licence = LicenceId(number as u64 % 100);
        let lookup = one.client.find_script(licence, [0; 20], || true);
        assert!(tokio::task::unconstrained(lookup).now_or_never().is_none());
    }
    one.client.read_index(2).await.unwrap();
    assert!(two.node.script_lookups.load(Ordering::Relaxed) <= 4);
}
