//! `evermind bench`: the results of every workload, and errors with hints.

use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::harness::TestCluster;
use crate::harness::command::{Ended, run};
use crate::harness::ports::Ports;
use crate::harness::process::{build_warning, evermind};

const EXIT_TIMEOUT: Duration = Duration::from_mins(1);
/// A dozen cycles on a busy machine.
const SHORT: &str = "500ms";
/// The documented exit codes.
const USAGE: i32 = 2;
const UNAVAILABLE: i32 = 69;
const NOT_ACQUIRED: i32 = 75;
const REFUSED: i32 = 77;

fn bench(urls: &str, api_key: &str, arguments: &[&str]) -> Ended {
    let mut command: Command = evermind();
    command
        .args(["bench", "--clients", "4"])
        .args(arguments)
        .env("EVERMIND_BASE_URL", urls)
        .env("EVERMIND_API_KEY", api_key);
    run(command, EXIT_TIMEOUT)
}

#[track_caller]
fn results(ended: &Ended) -> Value {
    assert!(ended.status.success(), "{ended:?}");
    assert_eq!(ended.stderr, build_warning(), "no progress bar with --json");
    ended.json()
}

#[test]
fn every_workload_prints_its_results() {
    let cluster = TestCluster::start();
    let urls = cluster.urls();
    for (workload, keys, rows) in [
        ("cycle", "40", &["cycle", "acquire", "release"][..]),
        (
            "contended",
            "1",
            &["cycle", "acquire", "release", "handOff"],
        ),
        ("fifo", "2", &["cycle", "acquire", "release", "handOff"]),
        ("hold", "41", &["cycle", "acquire"]),
        ("extend", "40", &["cycle", "extend"]),
        ("sessions", "40", &["cycle"]),
    ] {
        // `hold` ends when it holds all locks.
        let duration = if workload == "hold" { "30s" } else { SHORT };
        let arguments = ["--json", "--workload", workload, "--keys", keys];
        let arguments = [&arguments[..], &["--duration", duration]].concat();
        let results = results(&bench(&urls, &cluster.api_key, &arguments));
        assert_eq!(results["workload"], workload);
        assert!(results["cycles"].as_u64() > Some(0), "{results}");
        assert!(results["cpuPerCycle"].as_f64() > Some(0.0), "{results}");
        for row in ["cycle", "acquire", "extend", "release", "handOff"] {
            let has = rows.contains(&row);
            assert_eq!(results[row].is_object(), has, "{row}: {results}");
            for figure in ["count", "p50", "p90", "p99", "p99.9", "max"] {
                assert_eq!(results[row][figure].is_u64(), has, "{row}: {results}");
            }
        }
        if workload == "hold" {
            assert_eq!(results["cycles"], 41, "every lock once: {results}");
        }
    }

    let text = bench(
        &urls,
        &cluster.api_key,
        &["--workload", "fifo", "--duration", SHORT],
    );
    assert!(text.status.success(), "{text:?}");
    assert_eq!(text.stderr, build_warning());
    for what in ["cycles/s", "CPU", "P99.9", "acquire", "hand-off"] {
        assert!(text.stdout.contains(what), "{what}: {text:?}");
    }
}

#[test]
fn errors_have_hints() {
    let cluster = TestCluster::start();
    let (urls, key) = (cluster.urls(), cluster.api_key.as_str());
    let unknown = format!("evk_{}", "0".repeat(43));
    bench(&urls, &unknown, &[]).failed(REFUSED, "the API key is unknown");
    bench(&urls, "", &[]).failed(USAGE, "no API key");
    bench(&urls, key, &["--keys", "3"]).failed(USAGE, "--keys");
    bench("http://", key, &[]).failed(USAGE, "http://");

    let ports = Ports::reserve();
    let closed_port = format!("http://127.0.0.1:{}", ports.port(0));
    bench(&closed_port, key, &[]).failed(UNAVAILABLE, &closed_port);

    for arguments in [
        &["--any-mode"][..],
        &["--duration", "1ms"],
        &["--workload", "all"],
        &["--keys", "some"],
    ] {
        let ended = bench(&urls, key, arguments);
        assert_eq!(ended.status.code(), Some(USAGE), "{ended:?}");
        assert!(ended.stderr.contains(arguments[0]), "{ended:?}");
    }
}

#[test]
fn failed_requests_are_reported_with_the_results() {
    let cluster = TestCluster::start_with(&["--rate-limit", "2/s"]);
    let mut ended = bench(&cluster.urls(), &cluster.api_key, &["--duration", "1s"]);
    // The failure needs a hint of its own.
    ended.stderr = ended.stderr.strip_prefix(build_warning()).unwrap().into();
    ended.failed(
        NOT_ACQUIRED,
        "requests failed; most frequent error: rate_limited",
    );
    assert!(ended.stdout.contains("cycles/s"), "{ended:?}");
}
