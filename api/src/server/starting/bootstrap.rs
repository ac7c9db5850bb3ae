//! `POST /admin/cluster/bootstrap` at an empty node.

use std::net::IpAddr;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use evermind_protocol::{BOOTSTRAP_BACKUP_BYTES_MAX, Code};
use evermind_raft::node::{BackupFile, BootstrapError, BootstrapRequest, Waiting};
use http::header::CONTENT_TYPE;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::contract::cluster::{BootstrapQuery, bootstrapped};
use crate::contract::decode;
use crate::contract::encode::json;
use crate::contract::problem::Problem;

/// The maximum pause within an upload, so that a lost client does not block the next one.
const SILENCE_MAX: Duration = Duration::from_secs(30);

pub(super) struct Bootstrap {
    waiting: Waiting,
    /// Allows one backup in memory at a time.
    uploads: Semaphore,
}

impl Bootstrap {
    pub(super) fn new(waiting: Waiting) -> Self {
        Self {
            waiting,
            uploads: Semaphore::new(1),
        }
    }

    /// Serves an authorised request. The tuple has the name of its admin token, the address of its
    /// client, and its id.
    pub(super) async fn serve(
        &self,
        request: Request<Incoming>,
        (by, client, request_id): (&str, IpAddr, &str),
    ) -> Result<Response<Body>, Problem> {
        let (head, body) = request.into_parts();
        let query: BootstrapQuery = decode::query(head.uri.query())?;
        let media_type = head.headers.get(CONTENT_TYPE);
        let (backup, _permit) = if media_type.is_some_and(|it| it == "application/octet-stream") {
            let busy = |_| Problem::new(Code::NotReady, "this node is receiving another backup");
            let permit = self.uploads.try_acquire().map_err(busy)?;
            (Some(receive(body).await?), Some(permit))
        } else if body.is_end_stream() {
            (None, None)
        } else {
            return Err(Problem::new(
                Code::UnsupportedMediaType,
                "the body must be empty, or a backup with the type application/octet-stream",
            ));
        };
        let members = query.members.join(",");
        let has_backup = backup.is_some();
        let request = BootstrapRequest {
            members: query.members,
            hold_off_ms: query.hold_off_ms,
            ancestors: [query.ancestors, query.supersede].concat(),
            backup,
        };
        let cluster = self.waiting.bootstrap(request).await.map_err(refused)?;
        let created = bootstrapped(cluster);
        // There is no audit log before the bootstrap.
        tracing::info!(
            target: "evermind::audit",
            action = "bootstrap",
            outcome = "done",
            created = created.cluster_id,
            by,
            details = format!("members={members} backup={has_backup}"),
            %client,
            request_id,
            "administrative change"
        );
        Ok(json(&created))
    }
}

/// Reads a backup into memory. The node verifies it before it records anything.
async fn receive(mut body: Incoming) -> Result<BackupFile, Problem> {
    let mut bytes = Vec::new();
    loop {
        if bytes.len() as u64 + body.size_hint().lower().min(u64::from(u32::MAX))
            > BOOTSTRAP_BACKUP_BYTES_MAX as u64
        {
            let detail = "the backup must be at most 1 GiB: use `evermind backup restore` instead";
            return Err(Problem::new(Code::BodyTooLarge, detail));
        }
        let frame = timeout(SILENCE_MAX, body.frame()).await;
        let frame = frame.map_err(|_| Problem::new(Code::RequestTimeout, "the upload stalled"))?;
        match frame {
            Some(Ok(frame)) => bytes.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Some(Err(error)) => {
                return Err(Problem::invalid(format!(
                    "the body could not be read: {error}"
                )));
            }
            None => break,
        }
    }
    BackupFile::from_bytes(bytes).map_err(|error| {
        Problem::invalid(format!("the backup cannot be used: {}", error.with_hint()))
    })
}

#[expect(clippy::needless_pass_by_value, reason = "passed to `map_err`")]
fn refused(error: BootstrapError) -> Problem {
    let code = match error {
        BootstrapError::Seed(_) if error.is_retryable() => Code::NotReady,
        _ if error.is_retryable() => return Problem::new(Code::NotReady, error.to_string()),
        BootstrapError::HasCluster { .. } | BootstrapError::Seed(_) => Code::ClusterConflict,
        _ => Code::InvalidRequest,
    };
    Problem::new(code, format!("{error}; {}", error.hint()))
}
