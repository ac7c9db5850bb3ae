//! Downloads a backup and ends the hold-off after a restore, for the operator.

use std::time::Duration;

use bytes::Bytes;
use http::Method;
use http_body_util::BodyExt as _;

use super::Client;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::retry_decision::{RetryDecision, classify};
use crate::transport::{CallSpec, Download, TransportError};

/// A backup download in progress. Read it with [`Backup::next`].
pub struct Backup {
    download: Download,
    timeout: Duration,
}

impl Client {
    /// Starts downloading a backup of the cluster. Tries each endpoint once, until one succeeds.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if the admin token is rejected. If all endpoints fail, the last error.
    pub async fn backup(&self) -> Result<Backup, Error> {
        let mut last = Error::NoEndpoint;
        for endpoint in self.endpoints() {
            last = match self.download(endpoint, "/admin/backup").await {
                Ok(backup) => return Ok(backup),
                Err(decision @ (RetryDecision::Forgotten(_) | RetryDecision::Failed(_))) => {
                    error_of(decision)
                }
                Err(decision) => match error_of(decision) {
                    error if error.is_foreign() => error,
                    error => return Err(error),
                },
            };
        }
        Err(last)
    }

    /// Starts downloading the state in the memory of a node that has lost its files. That state may
    /// lack acknowledged changes.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] with `cluster_conflict` if the node at `endpoint` has not lost its files.
    pub async fn stale_backup(&self, endpoint: &Endpoint) -> Result<Backup, Error> {
        let begun = self
            .download(endpoint, "/admin/backup?consistency=stale")
            .await;
        begun.map_err(error_of)
    }

    #[expect(clippy::result_large_err, reason = "one call for each backup")]
    async fn download(
        &self,
        endpoint: &Endpoint,
        path: &'static str,
    ) -> Result<Backup, RetryDecision> {
        let timeout = self.nodes.response_timeout();
        let spec = CallSpec::get(path);
        let host = self.nodes.transport.host(endpoint);
        match self
            .nodes
            .transport
            .download(&host, 0, &spec, timeout)
            .await
        {
            Ok(Ok(download)) => Ok(Backup { download, timeout }),
            Ok(Err(reply)) => Err(classify(Ok(reply), endpoint)),
            Err(error) => Err(classify(Err(error), endpoint)),
        }
    }

    /// Ends the hold-off after a restore, so that the cluster grants locks again. Unsafe while
    /// clients of the old cluster may still use their locks. Succeeds if there is no hold-off.
    ///
    /// # Errors
    ///
    /// [`Error::Refused`] if the admin token is rejected.
    pub async fn end_hold_off(&self) -> Result<(), Error> {
        let spec = CallSpec::new(Method::DELETE, "/admin/cluster/hold-off");
        self.execute(spec).await
    }
}

fn error_of(decision: RetryDecision) -> Error {
    match decision {
        RetryDecision::Answered(reply) => super::refused(&reply),
        RetryDecision::Forgotten(problem) => Error::Refused(problem),
        RetryDecision::Fatal(error) => error,
        RetryDecision::Failed(failure) => failure.error,
    }
}

impl Backup {
    /// Returns the next chunk of the backup file, or `None` at the end of the response. The caller
    /// must verify that the file is complete.
    ///
    /// # Errors
    ///
    /// [`Error::Unreachable`] if the connection broke or timed out.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            let frame = tokio::time::timeout(self.timeout, self.download.body.frame()).await;
            let frame = frame.unwrap_or(Some(Err(TransportError::TimedOut)));
            let Some(frame) = frame else {
                return Ok(None);
            };
            let frame = frame.map_err(|error| error.at(&self.download.endpoint))?;
            // Trailers have no data.
            if let Ok(bytes) = frame.into_data() {
                return Ok(Some(bytes));
            }
        }
    }
}
