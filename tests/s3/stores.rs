//! Stand-ins for stores that differ from rclone. Each holds the one object `s3://backups/p/b`.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::{fs, thread};

use evermind_harness::TestCluster;
use evermind_harness::command::run;

use crate::server::S3;
use crate::{STEP_TIMEOUT, backup_of, store, succeeds};

const URL: &str = "s3://backups/p/b";

#[derive(Clone, Copy)]
enum Store {
    /// Refuses an upload without a checksum, as Amazon S3 does for a bucket with Object Lock.
    ObjectLock,
    /// Refuses an upload with a checksum.
    NoChecksums,
    /// Ignores a range that ends after the object, as Alibaba's OSS does.
    StrictRanges,
}

impl Store {
    /// Starts the store with `object`, and returns its URL.
    fn start(self, object: Vec<u8>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let (head, body) = self.respond(&stream, &object);
                let length = body.len();
                let head = format!(
                    "HTTP/1.1 {head}\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {length}\r\n\r\n"
                );
                let _ = stream.write_all(&[head.as_bytes(), &body].concat());
            }
        });
        url
    }

    fn respond(self, stream: &TcpStream, object: &[u8]) -> (String, Vec<u8>) {
        let mut reader = BufReader::new(stream);
        let mut lines = reader.by_ref().lines().map(Result::unwrap);
        let request = lines.next().unwrap();
        let header = |line: String| {
            let (name, value) = line.split_once(": ")?;
            Some((name.to_owned(), value.to_owned()))
        };
        let headers: BTreeMap<_, _> = lines.map_while(header).collect();
        let (ok, size) = ("200 OK".to_owned(), object.len());
        if request.starts_with("PUT") {
            let mut body = vec![0; headers["content-length"].parse().unwrap()];
            reader.read_exact(&mut body).unwrap();
            let why = match (self, headers.contains_key("x-amz-checksum-sha256")) {
                (Self::ObjectLock, false) => "an x-amz-checksum- header is required",
                (Self::NoChecksums, true) => "unsupported header x-amz-checksum-sha256",
                _ => return (ok, Vec::new()),
            };
            let error = format!("<Error><Message>{why}</Message></Error>");
            return ("400 Bad Request".to_owned(), error.into());
        }
        let Some(range) = headers.get("range") else {
            let listing = format!(
                "<ListBucketResult><Contents><Key>p/b</Key><Size>{size}</Size>\
                 <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>"
            );
            return (ok, listing.into());
        };
        let (first, last) = range["bytes=".len()..].split_once('-').unwrap();
        let partial = format!("206 Partial Content\r\ncontent-range: bytes {first}-{last}/{size}");
        match object.get(first.parse::<usize>().unwrap()..=last.parse().unwrap()) {
            Some(part) => (partial, part.to_vec()),
            None => (ok, object.to_vec()),
        }
    }
}

fn against(endpoint: &str, mut command: Command) -> Command {
    command.env("AWS_ENDPOINT_URL", endpoint);
    command
}

#[test]
fn an_upload_has_a_checksum_unless_that_is_turned_off() {
    const VARIABLE: &str = "AWS_REQUEST_CHECKSUM_CALCULATION";
    let (s3, cluster) = (S3::start(false), TestCluster::start());
    let backup = backup_of(&cluster, 0);
    let upload = |to: Store| against(&to.start(Vec::new()), store(&s3, &backup, URL, 0));
    succeeds(upload(Store::ObjectLock));
    run(upload(Store::NoChecksums), STEP_TIMEOUT).failed(1, VARIABLE);
    let mut without = upload(Store::NoChecksums);
    without.env(VARIABLE, "WHEN_REQUIRED");
    succeeds(without);
}

#[test]
fn no_range_ends_after_the_object() {
    let (s3, cluster) = (S3::start(false), TestCluster::start());
    let endpoint = Store::StrictRanges.start(fs::read(backup_of(&cluster, 0)).unwrap());
    let command = |words: &str| against(&endpoint, s3.command(words));
    let listed = succeeds(command("backup list s3://backups/p"));
    assert!(listed.stdout.contains(URL), "{listed:?}");
    succeeds(command(&format!("backup verify {URL}")));
}
