//! The record of a cluster's id in Kubernetes, for `cluster bootstrap --configmap`.

use evermind_process::exit::Failure;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::kubernetes::{Kubernetes, check_name};

const KEY: &str = "cluster-id";

/// A `ConfigMap` in the namespace of this pod, accessed with the pod's service account.
pub(super) struct ConfigMap {
    name: String,
    api: Kubernetes,
}

impl ConfigMap {
    /// Locates the `ConfigMap` called `name`, which need not exist. Fails outside a pod.
    pub(super) fn in_cluster(name: &str) -> Result<Self, Failure> {
        check_name("ConfigMap", name)?;
        Ok(Self {
            name: name.to_owned(),
            api: Kubernetes::in_cluster("--configmap")?,
        })
    }

    /// Returns the recorded cluster id, or `None` if the `ConfigMap` does not exist.
    pub(super) async fn get(&self) -> Result<Option<String>, Failure> {
        let path = format!("configmaps/{}", self.name);
        let (status, body) = self.api.call(Method::GET, "api", &path, None).await?;
        // A 404 from a proxy must not pass for "no cluster has existed", which permits a bootstrap.
        if status == StatusCode::NOT_FOUND && body["details"]["name"] == self.name {
            return Ok(None);
        }
        self.check(status, &body)?;
        let id = body["data"][KEY].as_str().ok_or_else(|| {
            Failure::new(format!("the ConfigMap {} has no key {KEY}", self.name))
                .hint("it belongs to something else: choose another name")
        })?;
        Ok(Some(id.to_owned()))
    }

    /// Records a cluster id, and creates the `ConfigMap` if necessary.
    pub(super) async fn set(&self, cluster_id: &str) -> Result<(), Failure> {
        let object = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": { "name": self.name },
            "data": { KEY: cluster_id },
        });
        // Server-side apply creates or updates, and RBAC can restrict it to this one name.
        let path = format!("configmaps/{}?fieldManager=evermind&force=true", self.name);
        let (status, body) = self
            .api
            .call(Method::PATCH, "api", &path, Some(object))
            .await?;
        self.check(status, &body)
    }

    fn check(&self, status: StatusCode, body: &Value) -> Result<(), Failure> {
        if status.is_success() {
            return Ok(());
        }
        let (name, why) = (&self.name, body["message"].as_str().unwrap_or_default());
        Err(
            Failure::new(format!("cannot use the ConfigMap {name}: {status}: {why}"))
                .hint("the pod's service account needs the verbs get, create and patch for it"),
        )
    }
}
