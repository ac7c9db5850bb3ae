//! The record of a cluster's id in Kubernetes, for `cluster bootstrap --configmap`.

use std::path::Path;
use std::time::Duration;

use evermind_client::{Trust, tls_config};
use evermind_process::exit::{Failure, UNAVAILABLE};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};

/// Where the kubelet mounts the credentials of a pod's service account.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const KEY: &str = "cluster-id";
/// Bounds a request to the Kubernetes API server, because the HTTP client has no timeout.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Kubernetes limits the data of a `ConfigMap` to 1 MiB.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// A `ConfigMap` in the namespace of this pod, accessed with the pod's service account.
pub(super) struct ConfigMap {
    name: String,
    url: String,
    client: Client<HttpsConnector<HttpConnector>, String>,
}

impl ConfigMap {
    /// Locates the `ConfigMap` called `name`, which need not exist. Fails outside a pod.
    pub(super) fn in_cluster(name: &str) -> Result<Self, Failure> {
        let is_legal = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.');
        if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_legal) {
            return Err(Failure::usage(format!("{name:?} is not a ConfigMap name"))
                .hint("use lower-case letters, digits, `-` and `.`"));
        }
        let variable = |name| std::env::var(name).map_err(|error| not_in_pod(name, &error));
        let mut host = variable("KUBERNETES_SERVICE_HOST")?;
        if host.contains(':') {
            host = format!("[{host}]");
        }
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let namespace = service_account("namespace")?;
        let tls = tls_config(Trust::Pem(service_account("ca.crt")?.as_bytes()))
            .map_err(|error| not_in_pod("the API server's CA certificate", &error))?;
        let connector = HttpsConnectorBuilder::new().with_tls_config(tls);
        Ok(Self {
            name: name.to_owned(),
            url: format!("https://{host}:{port}/api/v1/namespaces/{namespace}/configmaps/{name}"),
            client: Client::builder(TokioExecutor::new())
                .build(connector.https_only().enable_http1().build()),
        })
    }

    /// Returns the recorded cluster id, or `None` if the `ConfigMap` does not exist.
    pub(super) async fn get(&self) -> Result<Option<String>, Failure> {
        let (status, body) = self.call(Method::GET, "", String::new()).await?;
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
        let query = "?fieldManager=evermind&force=true";
        let (status, body) = self.call(Method::PATCH, query, object.to_string()).await?;
        self.check(status, &body)
    }

    async fn call(
        &self,
        method: Method,
        query: &str,
        body: String,
    ) -> Result<(StatusCode, Value), Failure> {
        // The kubelet rotates the token, so it is read for each request.
        let token = service_account("token")?;
        let exchange = async {
            let request = Request::builder()
                .method(method)
                .uri(format!("{}{query}", self.url))
                .header(AUTHORIZATION, format!("Bearer {token}"))
                .header(CONTENT_TYPE, "application/apply-patch+yaml")
                .body(body)?;
            let (head, body) = self.client.request(request).await?.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
            let body = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>((head.status, body))
        };
        let response = tokio::time::timeout(TIMEOUT, exchange).await;
        response.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
            Failure::caused_by("cannot reach the Kubernetes API server", &*error)
                .hint("check that a NetworkPolicy lets this pod reach it, and run the command again")
                .code(UNAVAILABLE)
        })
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

fn service_account(file: &str) -> Result<String, Failure> {
    let path = Path::new(SERVICE_ACCOUNT).join(file);
    let text = std::fs::read_to_string(&path);
    let text = text.map_err(|error| not_in_pod(&path.display().to_string(), &error))?;
    Ok(text.trim().to_owned())
}

fn not_in_pod(what: &str, error: &dyn std::error::Error) -> Failure {
    Failure::usage(format!("--configmap cannot read {what}: {error}"))
        .hint("use this flag only in a Kubernetes pod that mounts a service account token")
}
