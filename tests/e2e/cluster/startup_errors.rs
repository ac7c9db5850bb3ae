//! A node that cannot run safely does not start. It reports the reason and a hint.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::command::run;
use crate::harness::process::evermind;

const REFUSAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The command line of a node, with some values replaced and some flags (`None`) omitted.
fn serve_with(cluster: &TestCluster, id: u64, changes: &[(&str, Option<String>)]) -> Command {
    let mut command = evermind();
    let arguments = &cluster.node(id).arguments;
    command.arg(&arguments[0]);
    for pair in arguments[1..].chunks(2) {
        match changes.iter().find(|(flag, _)| pair[0] == **flag) {
            Some((_, Some(value))) => command.arg(&pair[0]).arg(value),
            Some((_, None)) => &mut command,
            None => command.args(pair),
        };
    }
    command
}

#[test]
fn a_public_address_requires_a_cluster_secret() {
    let cluster = TestCluster::prepare();
    for (flag, port) in [("--listen", 0), ("--peer-listen", 1)] {
        let open = format!("0.0.0.0:{}", cluster.spare_port(port));
        let changes = [(flag, Some(open)), ("--cluster-secret-file", None)];
        let ended = run(serve_with(&cluster, 1, &changes), REFUSAL_TIMEOUT);
        assert!(!ended.status.success(), "{flag}: {ended:?}");
        assert!(
            ended.stderr.contains("--cluster-secret"),
            "it names the flag: {ended:?}"
        );
    }
}

#[test]
fn a_mistyped_variable_is_rejected() {
    let cluster = TestCluster::prepare();
    let mut command = serve_with(&cluster, 1, &[]);
    command.env("EVERMIND_RATELIMIT", "5/s");
    run(command, REFUSAL_TIMEOUT).failed(2, "did you mean EVERMIND_RATE_LIMIT?");
}

/// systemd does not restart a node after exit code 2 or 78.
#[test]
fn a_failure_that_can_pass_by_itself_exits_with_1() {
    let cluster = TestCluster::prepare();
    let missing = cluster.dir().join("not-mounted/file").display().to_string();
    for (flag, value, reason) in [
        // An empty label fails without a query to a name server.
        ("--listen", "n1..invalid:7600", "DNS"),
        ("--peer-listen", "n1..invalid:7610", "DNS"),
        ("--cluster-secret-file", &missing, "cannot read"),
    ] {
        let command = serve_with(&cluster, 2, &[(flag, Some(value.to_owned()))]);
        run(command, REFUSAL_TIMEOUT).failed(1, reason);
    }
    for (flags, reason) in [
        (&["--config"][..], "cannot read"),
        (&["--audit-log"], "cannot open"),
        (&["--tls-cert", "--tls-key", "--tls-ca"], "TLS"),
    ] {
        let mut command = serve_with(&cluster, 2, &[]);
        command.args(flags.iter().flat_map(|flag| [flag, missing.as_str()]));
        run(command, REFUSAL_TIMEOUT).failed(1, reason);
    }
}

#[test]
fn a_data_directory_is_used_by_one_process_only() {
    let cluster = TestCluster::start();
    let changes = [
        (
            "--listen",
            Some(format!("127.0.0.1:{}", cluster.spare_port(0))),
        ),
        (
            "--peer-listen",
            Some(format!("127.0.0.1:{}", cluster.spare_port(1))),
        ),
    ];
    let ended = run(serve_with(&cluster, 1, &changes), REFUSAL_TIMEOUT);
    assert!(!ended.status.success(), "{ended:?}");
    let data_dir = cluster.node(1).data_dir.display().to_string();
    assert!(
        ended.stderr.contains(&data_dir),
        "it names the directory: {ended:?}"
    );
    assert_eq!(
        cluster.client(1).take("k", "u", 1000).status,
        200,
        "the first process continues"
    );
}

#[test]
fn a_port_in_use_is_reported() {
    let cluster = TestCluster::start();
    let fresh = cluster.dir().join("fresh").display().to_string();
    let peer = format!("127.0.0.1:{}", cluster.spare_port(1));
    let changes = [("--data-dir", Some(fresh)), ("--peer-listen", Some(peer))];
    let ended = run(serve_with(&cluster, 1, &changes), REFUSAL_TIMEOUT);
    assert!(!ended.status.success(), "{ended:?}");
    let taken = cluster.node(1).http.to_string();
    assert!(ended.stderr.contains(&taken), "{ended:?}");
}

/// Finds sled's directory, which has a `conf` and a `db` file.
fn sled_dir(under: &Path) -> PathBuf {
    let mut directories = vec![under.to_owned()];
    while let Some(directory) = directories.pop() {
        if directory.join("conf").is_file() && directory.join("db").is_file() {
            return directory;
        }
        let entries = fs::read_dir(&directory).unwrap().map(Result::unwrap);
        directories.extend(
            entries
                .map(|entry| entry.path())
                .filter(|path| path.is_dir()),
        );
    }
    panic!("no sled directory under {}", under.display());
}

type Damage = fn(&Path);

/// The checkpoint is redundant: the snapshot and the log contain the same state.
#[test]
fn a_damaged_or_missing_checkpoint_is_rebuilt() {
    let cluster = TestCluster::start();
    let mut tokens = Vec::new();
    for n in 0..20 {
        tokens.push(
            cluster
                .client(1)
                .take(&format!("k-{n}"), "u", 600_000)
                .token(),
        );
    }
    let damages: [(&str, Damage); 3] = [
        ("damaged", |dir| {
            fs::write(dir.join("db"), vec![0xA5; 65_536]).unwrap();
        }),
        ("all files damaged", |dir| {
            for name in ["conf", "db"] {
                fs::write(dir.join(name), b"garbage").unwrap();
            }
        }),
        ("missing", |dir| fs::remove_dir_all(dir).unwrap()),
    ];
    for (id, (what, damage)) in (1..).zip(damages) {
        // A node writes a checkpoint when it stops on SIGTERM.
        let status = cluster
            .terminate(id, Duration::from_secs(10))
            .expect("it stops");
        assert!(status.success());
        damage(&sled_dir(&cluster.node(id).data_dir));
        cluster.restart(id);
        for (n, token) in tokens.iter().enumerate() {
            let path = format!("/v1/locks/k-{n}?consistency=stale");
            let seen = cluster.client(id).get(&path);
            assert_eq!((seen.status, seen.token()), (200, *token), "{what}: {seen}");
        }
    }
    let again = cluster
        .client(2)
        .acquire(&json!({"key": "k-0", "uuid": "u", "lease": 600_000}));
    assert_eq!(again.token(), tokens[0]);
}
