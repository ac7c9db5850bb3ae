//! A client whose addresses lead to both the old cluster and the restored one.

use evermind_client::{AcquireRequest, Client, Code, EventType, Wait, Watch};

use super::*;

const LONG: Duration = Duration::from_mins(10);

fn request(key: &str) -> AcquireRequest {
    AcquireRequest::new(key, LONG).with_wait(Wait::lasting(Duration::ZERO))
}

#[test]
fn slow_a_client_moves_on_to_the_restored_cluster_and_never_back() {
    let old = TestCluster::start();
    let data_dir = old.dir().join("restored");
    let new = node(&old, 4, &data_dir, 0);
    let (old_urls, new_url) = (old.urls(), format!("http://{}", new.http));
    let urls = old_urls.split(',').chain([new_url.as_str()]);
    let client = Client::new(urls, &old.api_key)
        .unwrap()
        .patient()
        .in_order();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let acquire = |key| runtime.block_on(client.acquire(&request(key)));

    let kept = acquire("kept").unwrap().value;
    let session = runtime.block_on(client.open_session(Duration::from_mins(5), None));
    let backup = save(&old);
    let later = acquire("later").unwrap().value;
    let before = client.cluster_identity().unwrap();
    let mut events = client.watch(Watch::default());
    let mut next_event = || {
        let next = async { tokio::time::timeout(EXIT_TIMEOUT, events.next()).await };
        runtime.block_on(next).unwrap().unwrap().value.kind
    };
    assert_eq!(next_event(), EventType::Progress);

    old.kill_all();
    restore(&backup, &data_dir, "--hold-off 0s");
    start(&old, &new);
    let extend = |key, uuid| runtime.block_on(client.extend(key, uuid, 1_000));
    let extended = extend("kept", &kept.config.uuid).unwrap().value;
    assert_eq!(extended.fencing_token, kept.fencing_token);
    let after = client.cluster_identity().unwrap();
    assert!(after.id != before.id && after.first_token > later.fencing_token);
    let lost = extend("later", &later.config.uuid).unwrap_err();
    assert_eq!(lost.code(), Some(&Code::LockNotFound));
    let lost = runtime.block_on(client.keep_session(&session.unwrap().value.id));
    assert_eq!(lost.unwrap_err().code(), Some(&Code::SessionNotFound));
    assert_eq!(next_event(), EventType::Lagged);

    // The old nodes come back, and the client asks them first.
    old.start_all();
    let grant = runtime.block_on(client.clone().in_order().acquire(&request("next")));
    assert!(grant.unwrap().value.fencing_token >= after.first_token);
    assert_eq!(client.cluster_identity(), Some(after));

    // A command that reaches only the old nodes says so, although they do not know its API key.
    let stranded = Client::new(old_urls.split(','), "evk_of_the_new_cluster")
        .unwrap()
        .patient();
    let stranded = stranded.with_cluster(after).fail_fast();
    let refused = runtime.block_on(stranded.acquire(&request("next")));
    assert_eq!(refused.unwrap_err().code(), Some(&Code::WrongCluster));
    // The old cluster would have granted the lock, and has not.
    let stale = try_once(&old.client(1), "next", "other");
    assert!(stale.number("fencingToken") < after.first_token, "{stale}");
}
