//! TLS for clients and peers, and rotation of certificates, CA and cluster secret under load.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use evermind_client::{AcquireRequest, Client};
use nix::sys::signal::Signal;

use crate::cluster::certificates::{issue, own_ca};
use crate::harness::cluster::{NODES, SPARES};
use crate::harness::command::run;
use crate::harness::history::History;
use crate::harness::http::Connection;
use crate::harness::load::{Load, under_load};
use crate::harness::process::evermind;
use crate::harness::relay::Relay;
use crate::harness::{TestCluster, tls, until};

const SOON: Duration = Duration::from_secs(20);
/// The first bytes of each greeting between nodes.
const MAGIC: &[u8] = b"evermind";

/// Writes a new CA, and a certificate for the name of each node, to a directory of the cluster.
fn make_certificates(cluster: &TestCluster, name: &str) -> PathBuf {
    let dir = cluster.dir().join(name);
    fs::create_dir(&dir).unwrap();
    let ca = own_ca(name);
    fs::write(dir.join("ca.crt"), ca.pem()).unwrap();
    for id in NODES.into_iter().chain(SPARES) {
        issue(
            cluster,
            &ca,
            &format!("{name}/node-{id}"),
            &cluster.name(id),
        );
    }
    dir
}

/// `evermind`, to which the arguments of a node are added. Its certificates are in `dir/live`.
fn with_tls(cluster: &TestCluster, id: u64, allows_plain_peers: bool) -> Command {
    let live = cluster.dir().join("live");
    let mut command = evermind();
    command
        .env("EVERMIND_TLS_CERT", live.join(format!("node-{id}.crt")))
        .env("EVERMIND_TLS_KEY", live.join(format!("node-{id}.key")))
        .env("EVERMIND_TLS_CA", live.join("ca.crt"))
        .env("EVERMIND_INSECURE_PEERS", allows_plain_peers.to_string())
        // The clients of the test harness use plain HTTP here.
        .env("EVERMIND_INSECURE_HTTP", "true");
    command
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// Captures the traffic between the nodes while locks are used.
fn overheard(is_secure: bool) -> (Vec<u8>, TestCluster) {
    let cluster = TestCluster::prepare();
    make_certificates(&cluster, "live");
    let mut relays = Vec::new();
    for (id, spare) in NODES.into_iter().zip(0..) {
        let inner = format!("127.0.0.1:{}", cluster.spare_port(spare));
        let relay = Relay::recording(cluster.peer_address(id), inner.parse().unwrap());
        relays.push(relay);
        let mut command = if is_secure {
            with_tls(&cluster, id, false)
        } else {
            evermind()
        };
        command.env("EVERMIND_PEER_LISTEN", &inner);
        // The flag would override the variable.
        cluster.node(id).start_without("--peer-listen", command);
    }
    cluster.bootstrap();
    for id in NODES {
        cluster
            .client(id)
            .take(&format!("payroll-{id}"), "clerk-7", 60_000);
    }
    let heard = relays.iter().flat_map(Relay::recorded).collect();
    (heard, cluster)
}

#[test]
fn the_network_between_nodes_sees_neither_locks_nor_frames() {
    let (plain, _cluster) = overheard(false);
    let words = [MAGIC, b"payroll-", b"clerk-7"];
    for word in words {
        assert!(contains(&plain, word), "the search itself must work");
    }
    let (secure, cluster) = overheard(true);
    assert!(secure.len() > 10_000, "{}", secure.len());
    for word in words {
        assert!(
            !contains(&secure, word),
            "{}",
            String::from_utf8_lossy(word)
        );
    }
    assert!(!contains(&secure, cluster.api_key.as_bytes()));
}

#[test]
fn clients_fail_over_with_tls_and_refuse_another_ca() {
    let cluster = TestCluster::start_named();
    let other = tls::trust(cluster.addresses(), &own_ca("other").pem());
    let refused = Connection::open(cluster.node(1).http).unwrap_err();
    assert!(refused.to_string().contains("UnknownIssuer"), "{refused}");
    drop(other);

    let _trust = tls::trust(cluster.addresses(), &cluster.succeeds("context ca").stdout);
    let history = History::default();
    let ((), report) = under_load(&cluster, 3, &history, |load| {
        load.await_cycles(20);
        cluster.kill(cluster.leader());
        load.await_cycles(20);
    });
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    history.assert_safe();
}

#[test]
fn slow_clients_use_tls_and_a_new_node_joins_with_its_certificate() {
    let cluster = TestCluster::prepare();
    let tls = make_certificates(&cluster, "live");
    for id in NODES {
        cluster.node(id).start_as(with_tls(&cluster, id, false));
    }
    cluster.bootstrap();
    let ca = fs::read(tls.join("ca.crt")).unwrap();
    let urls = cluster.urls().replace("http://", "https://");
    let client = Client::new(urls.split(','), &cluster.api_key)
        .unwrap()
        .patient();
    // The CA file changes while the client exists, as in a rotation.
    let ca_file = cluster.dir().join("client-ca.crt");
    fs::write(&ca_file, own_ca("former").pem()).unwrap();
    let client = client.with_ca_file(&ca_file).unwrap();
    fs::write(&ca_file, ca).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let request = AcquireRequest::new("k", Duration::from_mins(1));
    let grant = runtime.block_on(client.acquire(&request)).unwrap();
    assert!(grant.value.fencing_token > 0);

    cluster.admit("voter", 4, 1);
    cluster.node(4).start_as(with_tls(&cluster, 4, false));
    cluster.await_voters(1, 4);
    assert_eq!(cluster.status(4).unwrap()["id"], 4);
}

#[test]
fn the_health_check_of_the_image_passes_at_a_node_with_tls() {
    let cluster = TestCluster::prepare();
    let tls = make_certificates(&cluster, "live");
    let other = make_certificates(&cluster, "other");
    for id in NODES {
        let mut command = with_tls(&cluster, id, false);
        if id == 3 {
            // An address that is not in its certificate, and no plain HTTP.
            let port = cluster.node(id).http.port();
            command.env("EVERMIND_LISTEN", format!("127.0.0.2:{port}"));
            command.env("EVERMIND_INSECURE_HTTP", "false");
            cluster.node(id).start_without("--listen", command);
        } else {
            cluster.node(id).start_as(command);
        }
    }
    cluster.bootstrap_as(evermind(), &NODES);
    let check = |ca: Option<&PathBuf>| {
        let port = cluster.node(3).http.port();
        let mut command = evermind();
        command.arg("healthcheck");
        command.env("EVERMIND_LISTEN", format!("127.0.0.2:{port}"));
        command.envs(ca.map(|dir| ("EVERMIND_TLS_CA", dir.join("ca.crt"))));
        run(command, SOON)
    };
    until("the check passes", SOON, || {
        check(Some(&tls)).status.success().then_some(())
    });
    until("it passes without the CA", SOON, || {
        check(None).status.success().then_some(())
    });
    check(Some(&other)).failed(69, "certificate");
    let compose = include_str!("../../../docker-compose.yml");
    assert!(compose.contains("\"healthcheck\"]"), "it has no --url");
}

/// Waits until every node has read its files again.
fn reload(cluster: &TestCluster, times: usize) {
    for id in NODES {
        cluster.node(id).signal(Signal::SIGHUP);
    }
    let has_read = |id| {
        cluster
            .node(id)
            .log_text()
            .matches("read a new TLS certificate")
            .count()
    };
    until("every node reads its certificate", SOON, || {
        NODES
            .into_iter()
            .all(|id| has_read(id) >= times)
            .then_some(())
    });
}

fn restart_each(cluster: &TestCluster, load: &Load, command: impl Fn(u64) -> Command) {
    for id in NODES {
        load.await_cycles(50);
        assert!(cluster.terminate(id, SOON).is_some());
        cluster.node(id).start_as(command(id));
        cluster.await_ready();
    }
}

#[test]
fn slow_a_running_cluster_changes_to_tls_then_its_ca_and_its_secret() {
    let cluster = TestCluster::start();
    let old = make_certificates(&cluster, "live");
    let new = make_certificates(&cluster, "next");
    let secret = cluster.dir().join("cluster-secret");
    let history = History::default();
    let ((), report) = under_load(&cluster, 8, &history, |load| {
        for allows_plain in [true, false] {
            restart_each(&cluster, load, |id| with_tls(&cluster, id, allows_plain));
        }

        // Trust both CAs, then switch to the new CA's certificates, then trust only the new CA.
        let [first, second] = [&old, &new].map(|dir| fs::read(dir.join("ca.crt")).unwrap());
        fs::write(old.join("ca.crt"), [&first[..], &second].concat()).unwrap();
        reload(&cluster, 1);
        for id in NODES {
            for end in ["crt", "key"] {
                let name = format!("node-{id}.{end}");
                fs::copy(new.join(&name), old.join(&name)).unwrap();
            }
        }
        reload(&cluster, 2);
        fs::write(old.join("ca.crt"), &second).unwrap();
        reload(&cluster, 3);
        // The connections were opened with the old CA's certificates. Either end can close one, so
        // the last node to reload may have none left.
        until("one node of each pair closes its connections", SOON, || {
            let logs = NODES.map(|id| cluster.node(id).log_text());
            let silent = logs
                .iter()
                .filter(|log| !log.contains("closing a peer connection"));
            (silent.count() <= 1).then_some(())
        });

        let before = fs::read_to_string(&secret).unwrap();
        let after = "another secret of this test cluster\n";
        for text in [
            format!("{before}{after}"),
            format!("{after}{before}"),
            after.to_owned(),
        ] {
            fs::write(&secret, text).unwrap();
            restart_each(&cluster, load, |id| with_tls(&cluster, id, false));
        }
    });
    println!("{} cycles, {} failovers", report.cycles, report.moves);
    assert!(report.failures.is_empty(), "{:#?}", report.failures);
    history.assert_safe();
}
