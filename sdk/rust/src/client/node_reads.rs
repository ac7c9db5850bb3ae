//! Reads that ask one node, without retries or failover. The node may belong to any cluster.

use std::time::SystemTime;

use evermind_protocol::{Arrivals, ClusterInfo, LockStatistics, RetryCosts};

use super::{Client, encode, parse};
use crate::clock::Moment;
use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::response::Response;
use crate::retry_decision::{RetryDecision, classify};
use crate::transport::{CallSpec, Reply};

impl Client {
    /// Returns the cluster's members and leader as one node sees them. Fails without retrying if
    /// the node is unreachable or rejects the API key.
    pub async fn cluster(&self, endpoint: &Endpoint) -> Result<Response<ClusterInfo>, Error> {
        parse(self.get_once(endpoint, "/v1/cluster").await?)
    }

    /// Returns one node's report on how much quota was used by acquires that had to wait for a
    /// lock. The report covers the keys that start with `prefix`, and suggests cheaper retry
    /// settings. Fails without retrying if the node is unreachable or rejects the API key.
    pub async fn retry_costs(
        &self,
        endpoint: &Endpoint,
        prefix: &str,
    ) -> Result<Response<RetryCosts>, Error> {
        let path = format!(
            "/v1/optimize?goal=cost&prefix={}",
            encode(&self.prefix.join(prefix))
        );
        parse(self.get_once(endpoint, &path).await?)
    }

    /// Like [`Client::retry_costs`], for the acquires that any node has served, and with the usual
    /// retries. [`RetryCosts::complete`] is false if a node is missing from the report.
    pub async fn cluster_retry_costs(&self, prefix: &str) -> Result<Response<RetryCosts>, Error> {
        let prefix = self.prefix.join(prefix);
        let path = "/v1/optimize?goal=cost&allNodes=true";
        self.read(format!("{path}&prefix={}", encode(&prefix)))
            .await
    }

    /// Returns one node's usage statistics for the 1,000 busiest locks whose keys start with
    /// `prefix`. Fails without retrying if the node is unreachable or rejects the API key.
    pub async fn lock_statistics(
        &self,
        endpoint: &Endpoint,
        prefix: &str,
    ) -> Result<Response<LockStatistics>, Error> {
        let path = format!(
            "/v1/stats/keys?limit=1000&prefix={}",
            encode(&self.prefix.join(prefix))
        );
        parse(self.get_once(endpoint, &path).await?)
    }

    /// Returns one node's trace of a lock's recent acquires, for simulating other retry settings.
    /// Fails without retrying if the node is unreachable or refuses the request.
    pub async fn arrivals(
        &self,
        endpoint: &Endpoint,
        key: &str,
    ) -> Result<Response<Arrivals>, Error> {
        let path = format!("/v1/stats/arrivals?key={}", encode(&self.prefix.key(key)));
        parse(self.get_once(endpoint, &path).await?)
    }

    /// Returns `true` if the node is ready: it has a leader and has applied all committed entries.
    /// Fails without retrying if the node is unreachable.
    pub async fn is_ready(&self, endpoint: &Endpoint) -> Result<bool, Error> {
        match self.get_once(endpoint, "/readyz").await {
            Ok(reply) => Ok(reply.status == 200),
            Err(Error::Refused(_) | Error::Unavailable { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns one node's wall-clock time from its `Date` header (resolution 1 s), or `None` if the
    /// header is missing. Fails without retrying if the node is unreachable.
    pub async fn clock(&self, endpoint: &Endpoint) -> Result<Option<SystemTime>, Error> {
        Ok(self.get_once(endpoint, "/livez").await?.date)
    }

    pub(super) async fn get_once(&self, endpoint: &Endpoint, path: &str) -> Result<Reply, Error> {
        self.send_once(endpoint, CallSpec::get(path.to_owned()))
            .await
    }

    pub(super) async fn send_once(
        &self,
        endpoint: &Endpoint,
        mut spec: CallSpec,
    ) -> Result<Reply, Error> {
        spec.is_for_any_cluster = true;
        let timeout = self.nodes.response_timeout();
        let limit = Moment::now().plus(timeout);
        self.nodes.await_token(&spec, None, limit).await?;
        let outcome = self.nodes.transport.send_direct(endpoint, &spec, timeout);
        match classify(outcome.await, endpoint) {
            RetryDecision::Answered(reply) => Ok(Reply {
                body: self.prefix.strip(reply.body),
                ..reply
            }),
            RetryDecision::Forgotten(problem) => Err(Error::Refused(problem)),
            RetryDecision::Fatal(error) => Err(error),
            RetryDecision::Failed(failure) => Err(failure.error),
        }
    }
}
