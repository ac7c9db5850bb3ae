//! The commands that read and write a bucket, including the one that a leader runs.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::{fs, thread};

use evermind_harness::TestCluster;
use evermind_harness::command::{Running, run};

use crate::server::{S3, SECRET};
use crate::{STEP_TIMEOUT, at, backup_of, listed, scheduled_url, store, succeeds};

const PART_BYTES: u64 = 8 << 20;

#[test]
fn a_cluster_is_restored_from_a_bucket_with_a_private_ca() {
    let (s3, cluster) = (S3::start(true), TestCluster::start());
    cluster.client(1).take("k", "holder", 600_000);
    let url = "s3://backups/p/manual";
    let saved = succeeds(at(
        &cluster,
        s3.command(&format!("backup save --json {url}")),
    ))
    .json();
    cluster.kill_all();
    assert_eq!(
        saved["bytes"],
        s3.file("p/manual").metadata().unwrap().len()
    );
    assert_eq!(listed(&s3), [url]);
    let table = succeeds(s3.command("backup list s3://backups/p/")).stdout;
    assert!(
        table.starts_with("CREATED") && table.contains(url),
        "{table}"
    );
    succeeds(s3.command(&format!("backup verify {url}")));
    let inspected = succeeds(s3.command(&format!("backup inspect --json {url}"))).json();
    assert_eq!(inspected["locks"], 1);
    let mut restore = s3.command(&format!("backup restore --json --from {url} --data-dir"));
    restore.arg(cluster.dir().join("restored"));
    assert_eq!(succeeds(restore).json()["locks"], 1);

    let mut bytes = fs::read(s3.file("p/manual")).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(s3.file("p/manual"), bytes).unwrap();
    run(s3.command(&format!("backup verify {url}")), STEP_TIMEOUT).failed(1, "damaged at byte");
}

#[test]
fn a_wrong_setting_is_named() {
    let (s3, cluster) = (S3::start(true), TestCluster::start());
    let saves = |url: &str| at(&cluster, s3.command(&format!("backup save {url}")));
    for (name, value, code, said) in [
        (
            "AWS_SECRET_ACCESS_KEY",
            "wrong",
            1,
            "hint: check AWS_ACCESS_KEY_ID",
        ),
        (
            "AWS_ACCESS_KEY_ID",
            "wrong",
            1,
            "hint: check AWS_ACCESS_KEY_ID",
        ),
        ("AWS_ACCESS_KEY_ID", "id\n", 2, "line break"),
        ("AWS_CA_BUNDLE", "", 1, "set AWS_CA_BUNDLE"),
        ("AWS_CA_BUNDLE", "/dev/null", 2, "no certificate"),
        ("AWS_CA_BUNDLE", "/dev/zero", 2, "larger than"),
        ("AWS_CA_BUNDLE", SECRET, 2, "AWS_CA_BUNDLE"),
        (
            "AWS_ENDPOINT_URL",
            "http://127.0.0.1:1",
            1,
            "AWS_ALLOW_HTTP",
        ),
        (
            "AWS_ENDPOINT_URL",
            "https://127.0.0.1:1",
            1,
            "Connection refused",
        ),
        ("AWS_TIMEOUT", "soon", 1, "AWS_TIMEOUT"),
    ] {
        for mut command in [
            saves("s3://backups/p/b"),
            s3.command("backup list s3://backups"),
        ] {
            command.env(name, value);
            let ended = run(command, STEP_TIMEOUT);
            ended.failed(code, said);
            assert!(!ended.stderr.contains(SECRET), "{ended:?}");
        }
    }
    run(saves("s3://missing/b"), STEP_TIMEOUT).failed(1, "create the bucket");
    run(s3.command("backup list s3://missing"), STEP_TIMEOUT).failed(1, "create the bucket");
    run(saves("s3://backups/p/"), STEP_TIMEOUT).failed(2, "does not name a file");
    run(s3.command("backup verify s3://backups/b"), STEP_TIMEOUT).failed(1, "evermind backup list");
    assert!(listed(&s3).is_empty());
}

#[test]
fn retention_deletes_only_the_oldest_scheduled_backups_of_its_cluster() {
    let (s3, cluster) = (S3::start(false), TestCluster::start());
    let other = TestCluster::start();
    let (foreign, older, newer) = (
        backup_of(&other, 0),
        backup_of(&cluster, 0),
        backup_of(&cluster, 1),
    );
    let url = |day| scheduled_url(&older, day);
    // Another cluster's backups, one under this cluster's name, and a manual backup.
    let mut kept = vec![
        scheduled_url(&foreign, 1),
        url(1),
        "s3://backups/p/manual".to_owned(),
    ];
    for (file, url) in [&foreign, &foreign, &older].into_iter().zip(&kept) {
        succeeds(store(&s3, file, url, 9));
    }
    // The older backup has the later name, from a clock that was ahead.
    for (file, day) in [(&older, 9), (&newer, 2), (&newer, 3)] {
        succeeds(store(&s3, file, &url(day), 2));
    }
    kept.extend([url(2), url(3)]);
    kept.sort();
    assert_eq!(listed(&s3), kept);
}

/// A follower may list the backups just before the leader deletes one. That is not a failure.
#[test]
fn an_object_that_is_deleted_after_the_listing_is_skipped() {
    const LISTING: &str = "<ListBucketResult><Contents><Key>gone</Key><Size>9</Size>\
        <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>";
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut list = S3::start(false).command("backup list s3://backups");
    list.env(
        "AWS_ENDPOINT_URL",
        format!("http://{}", listener.local_addr().unwrap()),
    );
    thread::spawn(move || {
        for (status, body) in [("200 OK", LISTING), ("404 Not Found", "")] {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream)
                .lines()
                .find(|line| line.as_ref().unwrap().is_empty());
            write!(
                stream,
                "HTTP/1.1 {status}\r\nconnection: close\r\n\r\n{body}"
            )
            .unwrap();
        }
    });
    let said = succeeds(list).stderr;
    assert!(said.contains("skipped s3://backups/gone"), "{said}");
}

#[test]
fn an_interrupted_upload_fails_and_deletes_nothing() {
    let (mut s3, cluster) = (S3::start(false), TestCluster::start());
    let (small, large) = (backup_of(&cluster, 1), backup_of(&cluster, 40));
    cluster.kill_all();
    assert!(
        large.metadata().unwrap().len() > PART_BYTES,
        "it takes two parts"
    );
    let (old, new) = (scheduled_url(&small, 1), scheduled_url(&small, 2));
    succeeds(store(&s3, &small, &old, 1));

    // The server dies in a single upload and in the second part of one, or stops responding.
    for (file, after_bytes, dies) in [
        (&small, 50_000, true),
        (&large, PART_BYTES + 50_000, true),
        (&small, 50_000, false),
    ] {
        let (proxy, stalled) = s3.stalling_after(after_bytes);
        let mut upload = store(&s3, file, &new, 1);
        upload.env("AWS_ENDPOINT_URL", proxy);
        if !dies {
            upload.env("AWS_TIMEOUT", "1s");
        }
        let upload = Running::start(upload);
        stalled.recv_timeout(STEP_TIMEOUT).unwrap();
        if dies {
            s3.kill();
        }
        let said = if dies {
            "cannot upload"
        } else {
            "no response within 1s"
        };
        upload.end(STEP_TIMEOUT).failed(1, said);
        s3.restart();
        assert_eq!(listed(&s3), [&*old]);
    }
    let cut = cluster.dir().join("cut");
    fs::write(&cut, &fs::read(&small).unwrap()[..50_000]).unwrap();
    run(store(&s3, &cut, &new, 1), STEP_TIMEOUT).failed(1, "incomplete");
    succeeds(s3.command(&format!("backup verify {old}")));

    succeeds(store(&s3, &large, &new, 1));
    assert_eq!(listed(&s3), [&*new]);
    let name = Path::new(&new).file_name().unwrap();
    assert!(fs::read(s3.file("p").join(name)).unwrap() == fs::read(large).unwrap());
    succeeds(s3.command(&format!("backup verify {new}")));
}
