//! The responses to requests that match no route.

use evermind_protocol::Code;

use crate::contract::problem::Problem;

/// Responds with 404.
pub(crate) async fn not_found() -> Problem {
    unknown_path()
}

pub(super) fn unknown_path() -> Problem {
    Problem::new(
        Code::NotFound,
        "this path does not exist; GET /docs lists all paths",
    )
}

/// Responds with 405. The router adds the `Allow` header.
pub(crate) async fn method_not_allowed() -> Problem {
    Problem::new(
        Code::MethodNotAllowed,
        "this path does not support the method; the Allow header lists the supported methods",
    )
}
