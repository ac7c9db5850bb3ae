//! Reads the body of a response, and makes a reply of it.

use std::time::{Duration, SystemTime};

use http::header::{DATE, LOCATION, RETRY_AFTER};
use http::{HeaderMap, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body as _, Incoming};
use serde::de::IgnoredAny;

use super::secrets::Secrets;
use super::{CallSpec, Heartbeats, Reply, Transport, TransportError, accepted, reserved_names};
use crate::acceptance::Acceptance;
use crate::clock::Moment;
use crate::endpoint::Endpoint;

/// The maximum size of a reply. It fits a page of 1000 locks with escaped keys of 512 bytes.
const REPLY_BYTES_MAX: usize = 8 * 1024 * 1024;

/// A response whose body is not read yet.
pub(super) struct Head {
    pub(super) response: Response<Incoming>,
    pub(super) secrets: Secrets,
    pub(super) sent: Moment,
}

impl Transport {
    pub(super) async fn read(
        &self,
        head: Head,
        endpoint: &Endpoint,
        spec: &CallSpec,
    ) -> Result<Reply, TransportError> {
        let Head {
            response,
            secrets,
            sent,
        } = head;
        let is_acceptance = accepted::is_acceptance(&response);
        let (head, body) = response.into_parts();
        let has_length = body.size_hint().exact().is_some();
        let report_acceptance = || {
            if is_acceptance && !self.cluster.is_foreign(&head.headers) {
                spec.acceptances.iter().for_each(Acceptance::mark_accepted);
                spec.heartbeats.iter().for_each(Heartbeats::record);
            }
        };
        report_acceptance();
        let body = body.map_frame(|frame| {
            if frame
                .data_ref()
                .is_some_and(|data| data.trim_ascii().is_empty())
            {
                report_acceptance();
            }
            frame
        });
        let body = Limited::new(body, REPLY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| TransportError::broken(error.as_ref()))?;
        let mut body = body.to_bytes();
        if spec.heartbeats.is_some() {
            body = body.slice_ref(body.trim_ascii_start());
        }
        if !has_length && head.status.is_success() && is_cut_off(&body) {
            let why = "the response was cut off";
            return Err(TransportError::Broken(why.to_owned()));
        }
        reserved_names::check(&body).map_err(TransportError::Broken)?;
        // The request was sent before the client moved on. A grant would have a lower token.
        if self.cluster.is_foreign(&head.headers)
            && head.status != StatusCode::MISDIRECTED_REQUEST
            && !spec.is_for_any_cluster
        {
            let why = "the response is from another cluster";
            return Err(TransportError::Broken(why.to_owned()));
        }
        let status = match head.status {
            StatusCode::ACCEPTED if spec.prefers_async() => accepted::final_status(&body)?,
            status => status.as_u16(),
        };
        // The 401 of a waiter comes in the body, and its position is kept only briefly.
        if status == 401
            && let Some(authorization) = &self.authorization
        {
            authorization.reload(secrets.authorization.as_ref());
        }
        Ok(Reply {
            status,
            retry_after: retry_after(&head.headers),
            date: date(&head.headers),
            location: location(&head.headers).map(|target| secrets.redact(&target)),
            is_admin_route: spec.path.starts_with("/admin/"),
            body: secrets.redact_body(status, body),
            secrets,
            endpoint: endpoint.to_string(),
            sent,
            received: Moment::now(),
        })
    }
}

/// Returns `true` for the start of a JSON object. If only the end of the connection delimits a
/// body, nothing else shows that the connection broke.
fn is_cut_off(body: &[u8]) -> bool {
    body.starts_with(b"{")
        && serde_json::from_slice::<IgnoredAny>(body).is_err_and(|it| it.is_eof())
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds))
}

fn date(headers: &HeaderMap) -> Option<SystemTime> {
    httpdate::parse_http_date(headers.get(DATE)?.to_str().ok()?).ok()
}

fn location(headers: &HeaderMap) -> Option<String> {
    Some(headers.get(LOCATION)?.to_str().ok()?.to_owned())
}
