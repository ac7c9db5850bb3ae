//! The responses to requests that match no route.

use evermind_protocol::Code;
use http::{Method, Uri};

use crate::contract::problem::Problem;

/// Responds with 404, or with 400 if the path is a removed route. A client of such a route would
/// take 404 to mean that its lock is free, or that its session has expired.
pub(crate) async fn not_found(uri: Uri) -> Problem {
    if uri.path() == "/admin/cluster/tokens" {
        return Problem::invalid(
            "join tokens were removed; start the node with --seeds, and run `evermind cluster add NAME`",
        );
    }
    match replacement(uri.path()) {
        Some(url) => Problem::invalid(removed(url)),
        None => unknown_path(),
    }
}

pub(super) fn unknown_path() -> Problem {
    Problem::new(
        Code::NotFound,
        "this path does not exist; GET /docs lists all paths",
    )
}

/// Responds with 405. The router adds the `Allow` header.
pub(crate) async fn method_not_allowed(method: Method, uri: Uri) -> Problem {
    if matches!(method, Method::DELETE | Method::PATCH) && uri.path().starts_with("/v1/locks/") {
        return Problem::new(Code::MethodNotAllowed, removed("/v1/locks?key=KEY"));
    }
    Problem::new(
        Code::MethodNotAllowed,
        "this path does not support the method; the Allow header lists the supported methods",
    )
}

/// Returns the URL that replaces a path of 0.2.0. It is a template, because `path` may contain a
/// secret.
fn replacement(path: &str) -> Option<&'static str> {
    // One segment more than the longest pattern, so that a longer path matches none.
    let segments: Vec<_> = path.split('/').skip(1).take(7).collect();
    Some(match segments[..] {
        ["v1", "locks", _, "waiters"] => "/v1/waiters?key=KEY",
        ["v1", "locks", _, "waiters", _] => "/v1/waiters/{ticket}?key=KEY",
        ["v1", "sessions", _, "keepalive"] => {
            "/v1/sessions/keepalive, with the id in the field `session` of the body"
        }
        ["admin", "locks", _, _] => "/admin/locks/{identity}?key=KEY",
        ["admin", "locks", _, _, "waiters"] => "/admin/waiters/{identity}?key=KEY",
        ["admin", "locks", _, _, "waiters", _] => "/admin/waiters/{identity}/{ticket}?key=KEY",
        _ => return None,
    })
}

fn removed(replacement: &str) -> String {
    format!("this form of the request was removed; send it to {replacement}")
}
