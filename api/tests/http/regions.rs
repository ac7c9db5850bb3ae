use std::net::Ipv4Addr;

use axum::body::Body;
use evermind_api::{Access, App, Limits};
use http::{Request, Response};

use crate::support::fake::{Answer, Fake};
use crate::support::script::API_KEY;
use crate::support::server::BODY;

/// Sends an acquire that prefers another region to a node with this label.
async fn acquire(label: &str, preference: &str) -> Response<Body> {
    let fake = Fake::new(Answer::Grant);
    let app = App::new(fake, Limits::default(), Access::default()).in_region(label);
    let request = Request::post("/lock/acquire")
        .header("host", "t")
        .header("authorization", format!("Bearer {API_KEY}"))
        .header("content-type", "application/json")
        .header(preference, "syd");
    let request = request.body(Body::from(BODY)).unwrap();
    app.call(request, Ipv4Addr::LOCALHOST.into()).await
}

#[tokio::test]
async fn a_request_that_prefers_another_region_is_served_where_it_arrived() {
    for preference in ["evermind-prefer-region", "fly-prefer-region"] {
        let reply = acquire("yyz", preference).await;
        assert_eq!(reply.status(), 200, "{preference}");
        assert_eq!(reply.headers()["evermind-region"], "yyz");
    }
}

#[tokio::test]
async fn a_node_without_a_label_names_no_region() {
    let reply = acquire("", "evermind-prefer-region").await;
    assert_eq!(reply.status(), 200);
    assert!(!reply.headers().contains_key("evermind-region"));
}
