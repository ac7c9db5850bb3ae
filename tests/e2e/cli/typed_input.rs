//! Files, lists and variables as people and Windows write them mean the same as clean ones.

use std::fs;
use std::time::Duration;

use crate::harness::TestCluster;
use crate::harness::command::run;

const USAGE: i32 = 2;
const SOON: Duration = Duration::from_mins(1);

/// Returns `text` as Notepad saves it in UTF-8, and as Windows PowerShell saves it with `>`.
fn from_windows(text: &str) -> [Vec<u8>; 2] {
    let text = format!("\u{feff}{}\r\n", text.trim_end().replace('\n', "\r\n"));
    let utf16 = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    [text.into_bytes(), utf16]
}

#[test]
fn every_kind_of_file_may_come_from_windows_and_must_have_an_end() {
    let cluster = TestCluster::start_named();
    let (dir, file) = (cluster.dir(), cluster.dir().join("saved"));
    let contexts = fs::read_to_string(dir.join("contexts.toml")).unwrap();
    let saved = |key: &str| {
        let line = contexts.lines().find_map(|line| line.strip_prefix(key));
        line.unwrap().trim_matches([' ', '=', '"']).to_owned()
    };
    let indented = |pem: &str| format!("  {}", pem.replace('\n', "\n  "));
    let ca = indented(&cluster.succeeds("context ca").stdout);
    let settings = indented(&fs::read_to_string(cluster.node_file()).unwrap());
    let grant = cluster.succeeds("lock acquire k --lease 10m --json").stdout;
    let licences = "[[licences]]\nname = 'équipe'\ntenant = 'default'".to_owned();
    for (text, line, expected) in [
        (ca, "lock show k --json --ca-file", "fencingToken"),
        (
            saved("api-key"),
            "lock show k --json --api-key-file",
            "fencingToken",
        ),
        (
            saved("admin-token"),
            "licences list --admin-token-file",
            "built-in",
        ),
        (
            grant,
            "lock extend --by 1s --json --grant",
            "\"extended\":true",
        ),
        (licences, "keys apply --dry-run", "équipe"),
        (settings, "serve --check --data-dir new --config", "valid"),
    ] {
        let run_on = |path: &std::path::Path| {
            let mut command = cluster.operator(&Vec::from_iter(line.split(' ')));
            command.arg(path).current_dir(dir);
            run(command, SOON)
        };
        for bytes in from_windows(&text) {
            fs::write(&file, bytes).unwrap();
            let ended = run_on(&file);
            let has_result = ended.stdout.contains(expected) || ended.stderr.contains(expected);
            assert!(ended.status.success() && has_result, "{line}: {ended:?}");
        }
        let endless = run_on("/dev/zero".as_ref());
        assert!(
            endless.stderr.contains("larger than 32 MiB"),
            "{line}: {endless:?}"
        );
    }
    let export = cluster.succeeds("context export --admin").stdout;
    for bytes in from_windows(&contexts) {
        fs::write(dir.join("contexts.toml"), bytes).unwrap();
        assert_eq!(cluster.succeeds("context export --admin").stdout, export);
    }
}

#[test]
fn a_mixed_up_value_is_refused_and_not_shown() {
    let dir = tempfile::tempdir().unwrap();
    let token = dir.path().join("evermind-admin-token-2027");
    fs::write(&token, "a-token-with-many-different-characters").unwrap();
    let (token, key) = (token.to_str().unwrap(), "evk_7391046285739104628573910462");
    let serve = "serve --check --name 127.0.0.1 --seeds 127.0.0.1 --data-dir";
    let show = "lock show k --url http://127.0.0.1:1";
    for (line, expected) in [
        (
            format!("{serve} new --admin-token {token}"),
            "use admin-token-file",
        ),
        (format!("{serve} new\r"), "carriage return"),
        (format!("{show} --api-key-command {key}"), "not a command"),
        (format!("lock show k --context {key}"), "no context"),
        (format!("{show}/?key={key} --api-key k"), "query"),
    ] {
        let mut command = crate::harness::process::evermind();
        command.args(line.split(' ')).current_dir(dir.path());
        let ended = run(command, SOON);
        let is_refused = !ended.status.success() && ended.stderr.contains(expected);
        assert!(
            is_refused && !ended.stderr.contains(key),
            "{line}: {ended:?}"
        );
    }
}

#[test]
fn empty_variables_loose_lists_and_capitals_do_no_harm() {
    let cluster = TestCluster::start_alone();
    let succeeds = |arguments: &[&str], empty: &str| {
        let mut command = cluster.operator(arguments);
        command.env(empty, "").current_dir(cluster.dir());
        let ended = run(command, SOON);
        assert!(ended.status.success(), "{ended:?}");
    };
    let url = format!("HTTP://{}", cluster.addresses()[0]);
    succeeds(
        &["lock", "acquire", "k", "--lease", "1m", "--url", &url],
        "EVERMIND_SESSION",
    );
    let lists = [
        "--seeds",
        "127.0.0.1,",
        "--cors-origin=https://a, https://b,",
    ];
    let check = [
        "serve",
        "--check",
        "--name",
        "127.0.0.1",
        "--data-dir",
        "new",
    ];
    let mut serve = crate::harness::process::evermind();
    serve
        .args(check)
        .args(lists)
        .env("EVERMIND_CONFIG", "")
        .current_dir(cluster.dir());
    let checked = run(serve, SOON);
    assert!(checked.status.success(), "{checked:?}");

    cluster.succeeds("licences create --name a --tenant team");
    for tenant in ["Default", "Team"] {
        let refused = cluster.operate(&format!("licences create --name b --tenant {tenant}"));
        refused.failed(USAGE, "differs only in case");
    }
    succeeds(
        &["licences", "create", "--name", "b", "--tenant", "team"],
        "EVERMIND_CONTEXT",
    );
}
