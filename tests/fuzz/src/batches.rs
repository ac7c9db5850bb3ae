//! Checks `POST /v1/batch` with any body. The HTTP tests share this file.

use axum::body::Body;
use evermind_api::App;
use http::Request;
use http_body_util::BodyExt as _;
use serde_json::Value;
use serde_json::value::RawValue;

const BODY_BYTES_MAX: usize = 64 * 1024;

/// Sends `body` as a batch, and as the body of each type of operation in a batch. The first must
/// succeed exactly if it is an array of 1 to 256 values. The others must have the results of their
/// single requests, so the node behind `app` must answer equal commands equally.
pub(crate) async fn check(app: &App, api_key: &str, body: &[u8]) {
    let post = async |path: &str, body: &[u8]| {
        let request = Request::post(path)
            .header("host", "a")
            .header("authorization", format!("Bearer {api_key}"))
            .header("content-type", "application/json")
            .header("x-request-id", "r")
            .body(Body::from(body.to_vec()));
        let response = app.call(request.expect("valid"), [127, 0, 0, 1].into());
        let (head, body) = response.await.into_parts();
        let bytes = body.collect().await.expect("no errors").to_bytes();
        let answer: Value = serde_json::from_slice(&bytes).expect("JSON");
        (head.status.as_u16(), answer)
    };
    let shown = String::from_utf8_lossy(body);

    let (status, results) = post("/v1/batch", body).await;
    let count = serde_json::from_slice::<Vec<&RawValue>>(body).map_or(0, |array| array.len());
    let expected = match count {
        _ if body.len() > BODY_BYTES_MAX => (413, None),
        1..=256 => (200, Some(count)),
        _ => (400, None),
    };
    let answered = results.as_array().map(Vec::len);
    assert_eq!((status, answered), expected, "{shown}");

    // In a batch, a null body counts as absent.
    let value = serde_json::from_slice::<&RawValue>(body).map(RawValue::get);
    let Some(value) = value.ok().filter(|value| *value != "null") else {
        return;
    };
    for (op, path) in [
        ("acquire", "/lock/acquire"),
        ("extend", "/lock/extend"),
        ("release", "/lock/release"),
        ("keepAlive", "/v1/sessions/keepalive"),
    ] {
        let batch = format!(r#"[0,{{"op":"{op}","body":{value}}}]"#);
        if batch.len() > BODY_BYTES_MAX {
            continue;
        }
        let (_, mut results) = post("/v1/batch", batch.as_bytes()).await;
        let (status, mut single) = post(path, value.as_bytes()).await;
        // The server generates a uuid if the request has none.
        for answer in [&mut results[1]["body"], &mut single] {
            answer.pointer_mut("/config/uuid").map(Value::take);
        }
        assert_eq!(results[1]["status"], status, "{op} {shown}");
        assert_eq!(results[1]["body"], single, "{op} {shown}");
    }
}
