//! Outbound proxies, and the certificates of a server.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::{fs, thread};

use evermind_harness::command::run;
use rcgen::{BasicConstraints, IsCa};

use crate::server::S3;
use crate::{STEP_TIMEOUT, succeeds};

const LIST: &str = "backup list s3://backups";

/// Starts a proxy that tunnels each connection to `s3`. Returns its URL, and each request line.
fn proxy_to(s3: &S3) -> (String, mpsc::Receiver<String>) {
    let (listener, server) = (TcpListener::bind("127.0.0.1:0").unwrap(), s3.address());
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, requests) = mpsc::channel();
    thread::spawn(move || {
        for mut outer in listener.incoming().flatten() {
            let mut head = BufReader::new(&outer).lines().map(Result::unwrap);
            sender.send(head.next().unwrap()).unwrap();
            head.find(String::is_empty);
            outer.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
            let inner = TcpStream::connect(server).unwrap();
            let (from, to) = (outer.try_clone().unwrap(), inner.try_clone().unwrap());
            thread::spawn(move || io::copy(&mut &from, &mut &to));
            thread::spawn(move || {
                let _ = io::copy(&mut &inner, &mut &outer);
                let _ = outer.shutdown(Shutdown::Both);
            });
        }
    });
    (url, requests)
}

#[test]
fn https_follows_the_proxy_variables() {
    let s3 = S3::start(true);
    let (proxy, requests) = proxy_to(&s3);
    let tunnel = format!("CONNECT {} HTTP/1.1", s3.address());
    for (no_proxy, request) in [("", Some(tunnel)), ("127.0.0.1", None)] {
        let mut list = s3.command(LIST);
        list.env("HTTPS_PROXY", &proxy).env("NO_PROXY", no_proxy);
        succeeds(list);
        assert_eq!(requests.try_iter().last(), request);
    }
}

#[test]
fn a_failure_of_the_proxy_is_named_without_its_password() {
    let s3 = S3::start(true);
    let closing = TcpListener::bind("127.0.0.1:0").unwrap();
    let proxy = format!("http://me:hunter2@{}", closing.local_addr().unwrap());
    thread::spawn(move || closing.incoming().for_each(drop));
    let mut list = s3.command(LIST);
    list.env("HTTPS_PROXY", proxy);
    let ended = run(list, STEP_TIMEOUT);
    ended.failed(1, "hint: HTTPS_PROXY or ALL_PROXY");
    assert!(!ended.stderr.contains("hunter2"), "{ended:?}");
}

/// The credentials of an instance, a task or a pod come over plain HTTP too.
#[test]
fn plain_http_uses_no_proxy() {
    let s3 = S3::start(false);
    let (proxy, requests) = proxy_to(&s3);
    let mut list = s3.command(LIST);
    list.envs(["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"].map(|name| (name, &proxy)));
    succeeds(list);
    assert_eq!(requests.try_iter().next(), None);
}

#[test]
fn a_self_signed_certificate_works_unless_it_is_marked_as_a_ca() {
    let mut s3 = S3::start(true);
    s3.sign_itself(IsCa::ExplicitNoCa);
    succeeds(s3.command(LIST));
    s3.sign_itself(IsCa::Ca(BasicConstraints::Unconstrained));
    let ended = run(s3.command(LIST), STEP_TIMEOUT);
    ended.failed(1, "is marked as a CA");
    ended.failed(1, "basicConstraints=CA:FALSE");
}

#[test]
fn a_bundle_may_be_indented_and_in_utf16() {
    let s3 = S3::start(true);
    let pem = fs::read_to_string(s3.ca_file()).unwrap();
    let pem = format!("\u{feff}  {}", pem.replace('\n', "\r\n  "));
    let bytes: Vec<_> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(s3.ca_file(), bytes).unwrap();
    succeeds(s3.command(LIST));
}
