//! `evermind dev`, the first command of the README.

use std::net::SocketAddr;
use std::path::Path;

use serde_json::json;

use crate::harness::dev::{Dev, READY_TIMEOUT};
use crate::harness::http::Request;
use crate::harness::ports::{DEV_REDIS_OFFSET, Ports};
use crate::harness::process::build_warning;
use crate::harness::redis::{Connection, Reply};
use crate::harness::worker_threads;
use crate::permit::Permit;

#[test]
fn the_json_output_has_everything_to_use_the_cluster() {
    let _permit = Permit::acquire();
    let ports = Ports::reserve_for_dev();
    let dev = Dev::start(&ports, None);
    let port = |offset| ports.port(offset);
    let endpoints: Vec<String> = (1..=3)
        .map(|n| format!("http://127.0.0.1:{}", port(n)))
        .collect();
    assert_eq!(dev.output["endpoints"], json!(endpoints));
    assert!(dev.api_key().starts_with("evk_"));
    let nodes = dev.output["nodes"].as_array().expect("nodes").clone();
    assert_eq!(nodes.len(), 3);
    for (n, node) in (1_u16..).zip(&nodes) {
        assert_eq!(node["id"], n);
        assert_eq!(node["http"], endpoints[usize::from(n) - 1]);
        assert_eq!(node["peer"], format!("127.0.0.1:{}", port(10 + n)));
        assert!(
            Path::new(node["dataDir"].as_str().unwrap()).is_dir(),
            "{node}"
        );
        assert!(
            node["command"]
                .as_array()
                .is_some_and(|words| words.len() > 1),
            "{node}"
        );
        let log = std::fs::read_to_string(format!("{}.log", node["dataDir"].as_str().unwrap()));
        worker_threads::assert_started_with(n.into(), &log.unwrap());
        let mut fields: Vec<&String> = node.as_object().unwrap().keys().collect();
        fields.sort();
        assert_eq!(
            fields,
            ["command", "dataDir", "http", "id", "peer", "pid", "redis"]
        );
    }
    let redis = SocketAddr::from(([127, 0, 0, 1], port(1) + DEV_REDIS_OFFSET));
    let url = format!("redis://default:{}@{redis}", dev.api_key());
    assert_eq!(dev.output["redisUrl"], url);
    let mut redis = Connection::log_in(redis, &dev.api_key(), READY_TIMEOUT).unwrap();
    assert_eq!(redis.call("SET r v NX PX 10000"), Reply::ok());
    // The cluster is ready when the line is printed, so there are no retries here.
    assert_eq!(dev.create_key(&dev.secret("licenceKey")), 200);
    let listing = Request::get("/admin/licences").bearer(&dev.secret("adminToken"));
    let listed = dev.client(1).send(&listing).json();
    assert!(
        listed["licences"]
            .as_array()
            .is_some_and(|all| all.iter().any(|licence| licence["name"] == "dev")),
        "{listed}"
    );
    let mut tokens = Vec::new();
    for index in 0..3 {
        let client = dev.client(index);
        tokens.push(client.take(&format!("k-{index}"), "u", 10_000).token());
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    let data_dir = nodes[0]["dataDir"].as_str().unwrap().to_owned();
    let stderr = dev.stop();
    assert!(stderr.contains(build_warning()), "{stderr}");
    assert!(
        !Path::new(&data_dir).exists(),
        "a temporary directory is deleted"
    );
}
