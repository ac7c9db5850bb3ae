//! A backup and its restore.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::symlink;
use std::process::Stdio;
use std::time::Duration;

use serde_json::json;

use crate::harness::TestCluster;
use crate::harness::command::run;
use crate::harness::restore::{admin, assert_owner, command, give_away, last_event, node, start};
use crate::permit::Permit;

const EXIT_TIMEOUT: Duration = Duration::from_mins(1);

#[test]
fn a_backup_goes_through_pipes_and_its_restore_is_reported() {
    let _permit = Permit::acquire();
    let cluster = TestCluster::start();
    // Creating a licence adds an audit event.
    cluster.licence("team", &json!({}));
    let link = cluster.dir().join("stdout");
    symlink("/dev/stdout", &link).unwrap();
    let mut to_link = admin(&cluster, "backup save", &cluster.urls());
    to_link.arg(&link);
    run(to_link, EXIT_TIMEOUT).failed(2, "not a regular file");
    assert!(link.is_symlink());
    run(command("backup verify /no/such.backup"), EXIT_TIMEOUT).failed(1, "check the path");
    run(command("backup verify /bin/sh"), EXIT_TIMEOUT).failed(1, "not compressed");

    let mut to_stdout = admin(&cluster, "backup save -", &cluster.urls());
    let saved = to_stdout.current_dir(cluster.dir()).output().unwrap();
    assert!(
        saved.status.success() && !cluster.dir().join("-").exists(),
        "{saved:?}"
    );
    let data_dir = cluster.dir().join("restored");
    fs::create_dir(&data_dir).unwrap();
    let owner = give_away(&data_dir);
    for words in [
        "backup restore --from /dev/stdin --preview",
        "backup restore --from -",
    ] {
        let mut restore = command(words);
        restore.arg("--data-dir").arg(&data_dir);
        restore
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut restore = restore.spawn().unwrap();
        restore
            .stdin
            .take()
            .unwrap()
            .write_all(&saved.stdout)
            .unwrap();
        let ended = restore.wait_with_output().unwrap();
        let said = String::from_utf8_lossy(&ended.stderr);
        assert!(
            ended.status.success() && said.contains("are valid again"),
            "{said}"
        );
    }
    assert_owner(&data_dir, owner);
    let new = node(&cluster, 4, &data_dir, 0);
    let client = start(&cluster, &new);
    assert_eq!(last_event(&cluster, &client)["action"], "restore-backup");

    // The old cluster still runs.
    let urls = format!("{},http://{}", cluster.urls(), new.http);
    for (words, code) in [("cluster", 69), ("cluster remove 1", 69), ("doctor", 2)] {
        let mut command = command(words);
        command
            .env("EVERMIND_BASE_URL", &urls)
            .env("EVERMIND_API_KEY", &cluster.api_key)
            .env("EVERMIND_ADMIN_TOKEN", &cluster.admin_token);
        let ended = run(command, EXIT_TIMEOUT);
        assert_eq!(ended.status.code(), Some(code), "{ended:?}");
        assert!(
            (ended.stdout + &ended.stderr).contains("different clusters"),
            "{words}"
        );
    }
    let alone = admin(
        &cluster,
        "cluster transfer-leader",
        &format!("http://{}", new.http),
    );
    run(alone, EXIT_TIMEOUT).failed(1, "there is no other voter");
}
