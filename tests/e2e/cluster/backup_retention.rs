//! Retention that is turned off, temporary files, and buckets with objects that cannot be used.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, thread};

use crate::harness::command::run;
use crate::harness::process::evermind;
use crate::harness::{TestCluster, until};

const SOON: Duration = Duration::from_mins(1);
const BACKUP: &str = "saved";

fn cluster_with_backup() -> TestCluster {
    let cluster = TestCluster::start();
    let mut save = cluster.operator(&["backup", "save"]);
    save.arg(cluster.dir().join(BACKUP));
    let saved = run(save, SOON);
    assert!(saved.status.success(), "{saved:?}");
    cluster
}

#[test]
fn a_retention_of_0_deletes_nothing() {
    let cluster = cluster_with_backup();
    let dir = tempfile::tempdir().unwrap();
    for (day, keep, left) in [(1, "0", 1), (2, "0", 2), (3, "1", 1)] {
        let mut store = evermind();
        store.args(["backup", "store", keep]);
        store.arg(
            dir.path()
                .join(format!("evermind-2026010{day}T000000Z.backup")),
        );
        store.stdin(fs::File::open(cluster.dir().join(BACKUP)).unwrap());
        assert!(store.status().unwrap().success());
        assert_eq!(dir.path().read_dir().unwrap().count(), left);
    }
}

#[test]
fn a_save_deletes_the_temporary_file_of_a_killed_save_but_not_of_a_running_one() {
    let backup = fs::read(cluster_with_backup().dir().join(BACKUP)).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let sizes = || -> Vec<_> {
        let files = dir.path().read_dir().unwrap().flatten();
        let found = files.filter_map(|file| file.metadata().ok());
        found.map(|file| file.len()).collect()
    };
    // Each save gets another number of bytes at first, which identifies its file.
    let begin = |bytes: u8| {
        let mut store = evermind();
        store.args(["backup", "store", "0", "same"]);
        store.current_dir(dir.path()).stdin(Stdio::piped());
        let mut store = store.spawn().unwrap();
        let (start, rest) = backup.split_at(bytes.into());
        store.stdin.as_mut().unwrap().write_all(start).unwrap();
        until("the save has begun", SOON, || {
            sizes().contains(&bytes.into()).then_some(())
        });
        (store, rest)
    };
    let (mut killed, _) = begin(1);
    killed.kill().unwrap();
    killed.wait().unwrap();
    for (mut store, rest) in [begin(2), begin(3)] {
        store.stdin.take().unwrap().write_all(rest).unwrap();
        assert!(store.wait().unwrap().success());
    }
    assert_eq!(sizes(), [backup.len() as u64]);
    assert_eq!(fs::read(dir.path().join("same")).unwrap(), backup);
}

#[test]
fn retention_deletes_the_temporary_files_of_earlier_backups() {
    let cluster = cluster_with_backup();
    let id = cluster.status(1).unwrap()["clusterId"].take();
    let (id, dir) = (&id.as_str().unwrap()[..8], tempfile::tempdir().unwrap());
    let path = |day: u8, end: &str| {
        let name = format!("evermind-2026010{day}T000000Z-{id}.backup{end}");
        dir.path().join(name)
    };
    for end in [".unfinished", ".aB3xYz.unfinished"] {
        fs::write(path(1, end), "half").unwrap();
    }
    let mut store = evermind();
    store.args(["backup", "store", "9"]).arg(path(2, ""));
    store.stdin(fs::File::open(cluster.dir().join(BACKUP)).unwrap());
    assert!(store.status().unwrap().success());
    assert_eq!(dir.path().read_dir().unwrap().count(), 1);
}

#[test]
fn an_archived_object_or_a_strange_key_hides_no_backup() {
    let backup = fs::read(cluster_with_backup().dir().join(BACKUP)).unwrap();
    let bytes = backup.len();
    let objects = ["p/archived", "p/..", "p/Icon&#xD;", "p/sound"].map(|key| {
        format!("<Contents><Key>{key}</Key><Size>{bytes}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>")
    });
    let listing = format!(
        "<ListBucketResult>{}<CommonPrefixes><Prefix>p//</Prefix></CommonPrefixes></ListBucketResult>",
        objects.concat()
    );
    let range = format!(
        "206 Partial Content\r\ncontent-range: bytes 0-{}/{bytes}",
        bytes - 1
    );
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for (head, body) in [
            ("200 OK", listing.as_bytes()),
            (
                "403 Forbidden",
                b"<Error><Code>InvalidObjectState</Code></Error>",
            ),
            (&range, &backup),
        ] {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream)
                .lines()
                .find(|line| line.as_ref().unwrap().is_empty());
            let length = body.len();
            write!(
                stream,
                "HTTP/1.1 {head}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n"
            )
            .unwrap();
            stream.write_all(body).unwrap();
        }
    });
    let mut list = evermind();
    list.args(["backup", "list", "s3://b/p"]).envs([
        ("AWS_ENDPOINT_URL", endpoint.as_str()),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "id"),
        ("AWS_SECRET_ACCESS_KEY", "secret"),
    ]);
    let listed = run(list, SOON);
    assert!(listed.stdout.contains("s3://b/p/sound"), "{listed:?}");
    assert!(listed.stderr.contains("InvalidObjectState"), "{listed:?}");
}
