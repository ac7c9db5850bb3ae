//! Credentials that expire: token providers, and JWTs in files.

use std::future::{pending, ready};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::UNIX_EPOCH;

use data_encoding::BASE64URL_NOPAD;

use super::batch_node::{succeed, until};
use super::*;

const UNAUTHORIZED: &str = r#"{"code":"unauthorized"}"#;

fn jwt(lifetime_s: u64) -> String {
    let expiry = UNIX_EPOCH.elapsed().unwrap().as_secs() + lifetime_s;
    let payload = BASE64URL_NOPAD.encode(format!(r#"{{"exp":{expiry}}}"#).as_bytes());
    format!("eyJhbGciOiJFUzI1NiJ9.{payload}.c2ln-mF0_XJl")
}

/// Starts a node that refuses the tokens that start with `old`.
async fn node() -> Node {
    Node::computing(async |seen| {
        if seen.header("authorization").starts_with("Bearer old") {
            (401, UNAUTHORIZED.to_owned())
        } else if seen.line.starts_with("GET /v1/events") {
            (200, "{\"type\":\"progress\"}\n".to_owned())
        } else {
            seen.answer(succeed)
        }
    })
    .await
}

/// Returns a client, and the number of calls of `provider`, which gets the index of its call.
fn provided<F>(
    url: &str,
    provider: impl Fn(usize) -> F + Send + Sync + 'static,
) -> (Client, impl Fn() -> usize)
where
    F: Future<Output = Result<String, String>> + Send + 'static,
{
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&calls);
    let recording = move || provider(counter.fetch_add(1, Ordering::SeqCst));
    let client = Client::from_token_provider([url], recording).unwrap();
    (client.patient(), move || calls.load(Ordering::SeqCst))
}

fn last_token(node: &Node) -> String {
    let last = node.seen().pop().unwrap();
    last.header("authorization").replace("Bearer ", "")
}

/// Fails on its second call, which is the first after a 401.
fn recovering(call: usize) -> impl Future<Output = Result<String, String>> {
    ready(match call {
        0 => Ok("old".to_owned()),
        1 => Err("down".to_owned()),
        _ => Ok("new".to_owned()),
    })
}

#[tokio::test]
async fn calls_share_a_token_until_a_401_and_keep_their_numbers() {
    let node = node().await;
    let (client, calls) = provided(&node.url, |call| {
        ready(Ok(if call == 0 { "old" } else { " new\n" }.to_owned()))
    });
    let waiting = request().with_wait(Wait::lasting(Duration::from_mins(1)));
    let start = Moment::now();
    tokio::try_join!(client.acquire(&waiting), client.acquire(&waiting)).unwrap();
    assert!(Moment::now().since(start) >= Duration::from_secs(1));
    let operations = node.operations();
    let numbers: HashSet<_> = operations.iter().map(batch_node::number).collect();
    assert!(
        numbers.len() == 2 && operations.len() >= 4,
        "{operations:?}"
    );
    client.release("k", "u").await.unwrap();
    assert_eq!((calls(), last_token(&node).as_str()), (2, "new"));
}

#[tokio::test]
async fn a_jwt_is_refreshed_in_the_background_and_kept_if_that_fails() {
    let node = node().await;
    let (client, calls) = provided(&node.url, async |call| match call {
        0 => Ok(jwt(4)),
        1 => Err("down".to_owned()),
        2 => Ok(jwt(0)),
        _ => pending().await,
    });
    let start = Moment::now();
    while calls() < 4 {
        assert!(Moment::now().since(start) < Duration::from_mins(1));
        client.release("k", "u").await.unwrap();
        assert!(calls() == 1 || Moment::now().since(start) >= Duration::from_millis(1_500));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // Only a node decides that a token has expired.
    client.release("k", "u").await.unwrap();
    assert_eq!(calls(), 4);
    assert_eq!(
        crate::jwt::time_left(&last_token(&node)),
        Some(Duration::ZERO)
    );
}

/// Nothing is sent, so the paused clock skips only the time limits.
#[tokio::test(start_paused = true)]
async fn a_provider_that_hangs_panics_or_fails_is_called_until_the_time_limit() {
    for (fault, timeout_s, expected, counts) in [
        ("hang", 29, "no token in time", 1..2),
        ("hang", 45, "no token in time", 2..3),
        ("panic", 5, "its task has stopped", 2..7),
        ("blank", 5, "the API key is empty", 2..7),
        ("error", 5, "refused [redacted]", 2..7),
    ] {
        let (client, calls) = provided("http://127.0.0.1:1", move |_| async move {
            match fault {
                "hang" => pending().await,
                "panic" => panic!("a fault of the application"),
                "blank" => Ok(" ".to_owned()),
                _ => Err(format!("refused {}", jwt(60))),
            }
        });
        let client = client.with_timeout(Duration::from_secs(timeout_s));
        let error = client.show("k", false).await.unwrap_err();
        assert!(
            matches!(&error, Error::TokenProvider(why) if why.starts_with(expected)),
            "{error}"
        );
        assert!(counts.contains(&calls()), "{fault}: {}", calls());
    }
}

#[tokio::test]
async fn a_wait_outlasts_a_provider_that_fails_at_first_and_after_a_401() {
    let node = node().await;
    let (client, calls) = provided(&node.url, async |call| match call {
        0 => Err("down".to_owned()),
        _ => recovering(call - 1).await,
    });
    let waiting = request().with_wait(Wait::lasting(Duration::from_mins(1)));
    client.acquire(&waiting).await.unwrap();
    assert_eq!((calls(), client.last_error()), (4, None));
}

#[tokio::test]
async fn an_earlier_request_gets_its_response_while_the_provider_fails() {
    static REQUESTS: AtomicUsize = AtomicUsize::new(0);
    static HAS_FAILED: AtomicBool = AtomicBool::new(false);
    let node = Node::computing(async |seen| {
        if REQUESTS.fetch_add(1, Ordering::SeqCst) > 0 {
            return (401, UNAUTHORIZED.to_owned());
        }
        until(|| HAS_FAILED.load(Ordering::SeqCst)).await;
        seen.answer(succeed)
    })
    .await;
    let (client, _) = provided(&node.url, async |call| {
        HAS_FAILED.store(call > 0, Ordering::SeqCst);
        recovering(call.min(1)).await
    });
    client.release("k", "u").await.unwrap();
}

#[tokio::test]
async fn a_call_ends_if_its_fresh_token_is_rejected_too() {
    let node = node().await;
    let (client, _) = provided(&node.url, |call| ready(Ok(format!("old{call}"))));
    let request = request();
    let mut events = client.watch(Watch::default());
    let both = async { tokio::join!(client.campaign(&request), events.next()) };
    let (campaign, watch) = tokio::time::timeout(Duration::from_mins(1), both)
        .await
        .unwrap();
    assert_eq!(campaign.err().unwrap().code(), Some(&Code::Unauthorized));
    assert_eq!(watch.unwrap_err().code(), Some(&Code::Unauthorized));
    client.close().await;
    assert!(!node.seen().iter().any(|seen| seen.line.contains("release")));
}

#[tokio::test]
async fn a_watcher_outlasts_a_provider_that_fails() {
    let node = node().await;
    let (client, calls) = provided(&node.url, recovering);
    client.watch(Watch::default()).next().await.unwrap();
    assert_eq!(calls(), 3);
}

#[tokio::test]
async fn a_renewal_outlasts_a_provider_that_fails() {
    let node = Node::computing(async |seen| {
        let is_expired = seen.header("authorization") == "Bearer old";
        if is_expired && !seen.line.contains("acquire") {
            return (401, UNAUTHORIZED.to_owned());
        }
        // The first renewal is due after 1 s.
        let (status, body) = seen.answer(succeed);
        (status, body.replace(":5000,\"waited", ":61000,\"waited"))
    })
    .await;
    let (client, calls) = provided(&node.url, recovering);
    let request = AcquireRequest::new("k", Duration::from_secs(90));
    let lock = client.lock(&request).await.unwrap();
    until(|| last_token(&node) == "new").await;
    assert_eq!(calls(), 3);
    lock.release().await.unwrap();
}

#[tokio::test]
async fn a_half_written_jwt_does_no_lasting_harm() {
    let node = Node::computing(async |_| (401, UNAUTHORIZED.to_owned())).await;
    let old = jwt(60);
    let new = jwt(600);
    // Kubernetes replaces a symbolic link.
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("token");
    let replace = |contents: &str| {
        let target = directory.path().join(contents.len().to_string());
        std::fs::write(&target, contents).unwrap();
        let _ = std::fs::remove_file(&path);
        std::os::unix::fs::symlink(target, &path).unwrap();
    };
    replace(&old);
    let client = Client::from_key_file([&node.url], &path).unwrap().patient();
    let signature = new.rfind('.').unwrap() + 1;
    for length in [2, 30, signature, signature + 1, new.len()] {
        replace(&new[..length]);
        client.show("k", false).await.unwrap_err();
        let expected = if length > signature {
            &new[..length]
        } else {
            &old
        };
        assert_eq!(last_token(&node), expected);
    }
}

#[tokio::test]
async fn any_jwt_in_a_response_is_redacted() {
    let node = Node::computing(async |_| (400, format!("ü={0},{0} eyJob.1.2", jwt(60)))).await;
    let error = client(&[&node]).show("k", false).await.unwrap_err();
    let expected = "HTTP status 400: ü=[redacted],[redacted] eyJob.1.2";
    assert_eq!(error.to_string(), expected);
}
