//! The routes for the bootstrap, the first API key and the admitted names.

use evermind_api::{AdminTokens, serve_starting};
use evermind_lock::command::{Action, InitialMember, Initialize};
use evermind_raft::node::Waiting;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};

use crate::support::fake::Answer;
use crate::support::script::API_KEY;
use crate::support::server::{ADMIN_TOKEN, Reply, Server, read_to_close};

const FIRST_KEY: &str = "/admin/cluster/first-key";

#[tokio::test]
async fn a_member_answers_a_bootstrap_and_changes_nothing() {
    let server = Server::start(Answer::Apply).await;
    let path = |query| format!("/admin/cluster/bootstrap?{query}");
    let reply = server.admin("POST", &path("members=a:1,b:1"), None).await;
    assert_eq!(reply.json(), json!({ "clusterId": "c1c1c1c1" }));
    let too_many = format!("members={}", ["a:1"; 65].join(","));
    for query in [
        "members=",
        "members=a:1,",
        "members=a:1&holdOff=86400001",
        &too_many,
    ] {
        let reply = server.admin("POST", &path(query), None).await;
        assert_eq!(reply.status, 400, "{query}");
    }
    let reply = server
        .call("POST", &path("members=a:1"), API_KEY, None)
        .await;
    assert_eq!(reply.status, 401);
    assert!(server.fake.commands().is_empty());
}

#[tokio::test]
async fn the_first_key_is_added_once_and_stays_deleted() {
    const KEY: &str = "a-key-of-the-operator";
    let body = json!({ "apiKey": KEY }).to_string();
    let server = Server::start(Answer::Apply).await;
    let add = async || server.admin("POST", FIRST_KEY, Some(&body)).await.status;
    let read = async || server.call("GET", "/v1/locks", KEY, None).await.status;
    assert_eq!([add().await, add().await, read().await], [204, 204, 200]);
    let deleted = server.admin("DELETE", "/admin/licences/lic_6/keys/key_3", None);
    assert_eq!(deleted.await.status, 204);
    assert_eq!([add().await, read().await], [204, 401]);
    let audited = server.fake.audited();
    let actions: Vec<_> = audited.iter().map(|e| e.entry.action.as_str()).collect();
    assert_eq!(actions, ["add-api-key", "delete-api-key"]);

    for body in [r#"{"apiKey":"SECRET"}"#, r#"{"SECRET":1}"#] {
        let reply = server.admin("POST", FIRST_KEY, Some(body)).await;
        assert!(
            reply.status == 400 && !reply.body.contains("SECRET"),
            "{reply:?}"
        );
    }
}

#[tokio::test]
async fn a_name_is_validated_admitted_and_audited() {
    let server = Server::start(Answer::Apply).await;
    server.fake.apply(Action::Initialize(Initialize {
        cluster_version: 2,
        global_prefix: "Evermind".into(),
        members: [(
            1,
            InitialMember {
                name: None,
                peer: String::new(),
            },
        )]
        .into(),
        first_token: 1,
        hold_off_ms: 0,
    }));
    let change = async |name: &str, role: &str| {
        let (path, body) = (
            format!("/admin/cluster/names/{name}"),
            json!({ "role": role }),
        );
        let reply = server.admin("PUT", &path, Some(&body.to_string())).await;
        (
            reply.status,
            server.fake.state.borrow().table.admitted_names().len(),
        )
    };
    assert_eq!(change("d.example:7610", "voter").await, (400, 0));
    assert_eq!(change("d.example", "chief").await, (400, 0));
    assert_eq!(change("D.example", "learner").await, (204, 1));
    assert_eq!(change("d.example", "leaving").await, (204, 0));
    let details = &server.fake.audited()[0].entry.details;
    assert_eq!(details.as_str(), "name=d.example role=learner");
}

#[tokio::test]
async fn a_starting_node_checks_the_token_and_the_backup_before_it_bootstraps() {
    let mut listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, waiting) = (listener.local_addr().unwrap(), Waiting::default());
    waiting.set_reason("waiting for DNS".to_owned());
    let tokens = AdminTokens::parse(ADMIN_TOKEN).ok();
    tokio::spawn(async move { serve_starting(&mut listener, waiting, tokens).await });
    let send = async |line: &str, token: &str, rest: &str| {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request =
            format!("{line} HTTP/1.1\r\nhost: t\r\nauthorization: Bearer {token}\r\n{rest}");
        stream.write_all(request.as_bytes()).await.unwrap();
        Reply::parse(&read_to_close(&mut stream).await)
    };
    assert_eq!(send("GET /livez", "x", "\r\n").await.status, 200);
    // Its data directory may have data.
    let reply = send("GET /admin/cluster", ADMIN_TOKEN, "\r\n").await;
    assert_eq!(reply.error(), (503, "not_ready"));
    assert!(reply.message().contains("waiting for DNS"), "{reply:?}");

    let bootstrap = "POST /admin/cluster/bootstrap?members=a:1";
    let backup = |rest: &str| format!("content-type: application/octet-stream\r\n{rest}");
    for (rest, status) in [
        (backup("content-length: 1073741825\r\n\r\n"), 413),
        (backup("content-length: 4\r\n\r\njunk"), 400),
        (backup("content-length: 0\r\n\r\n"), 400),
        ("content-length: 4\r\n\r\njunk".to_owned(), 415),
    ] {
        assert_eq!(
            send(bootstrap, ADMIN_TOKEN, &rest).await.status,
            status,
            "{rest}"
        );
    }
    assert_eq!(send(bootstrap, "wrong", "\r\n").await.status, 401);
    let mut is_limited = false;
    for _ in 0..10_000 {
        is_limited = send(bootstrap, "wrong", "\r\n").await.status == 429;
        if is_limited {
            break;
        }
    }
    assert!(is_limited);
}
