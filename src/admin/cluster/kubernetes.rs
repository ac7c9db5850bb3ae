//! Calls the Kubernetes API server from a pod.

use std::path::Path;
use std::time::Duration;

use evermind_api::outbound::{self, Client, Proxy};
use evermind_process::exit::{Failure, UNAVAILABLE};
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, Request, StatusCode};
use serde_json::Value;

/// Where the kubelet mounts the credentials of a pod's service account.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Bounds a request to the Kubernetes API server.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Kubernetes limits the data of a `ConfigMap` to 1 MiB.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// The API server, accessed with the service account of this pod and within its namespace.
pub(super) struct Kubernetes {
    feature: &'static str,
    origin: String,
    namespace: String,
    client: Client,
}

impl Kubernetes {
    /// Fails outside a pod. Errors name `feature`, the flag or command that needs Kubernetes.
    pub(super) fn in_cluster(feature: &'static str) -> Result<Self, Failure> {
        let variable =
            |name| std::env::var(name).map_err(|error| not_in_pod(feature, name, &error));
        let mut host = variable("KUBERNETES_SERVICE_HOST")?;
        if host.contains(':') {
            host = format!("[{host}]");
        }
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        let namespace = service_account(feature, "namespace")?;
        let roots = outbound::roots(service_account(feature, "ca.crt")?.as_bytes())
            .map_err(|error| not_in_pod(feature, "the API server's CA certificate", &*error))?;
        let tls = outbound::tls(Some(roots));
        Ok(Self {
            feature,
            origin: format!("https://{host}:{port}"),
            namespace,
            client: Client::new(&tls, Proxy::Never, TIMEOUT, RESPONSE_BYTES_MAX)
                .map_err(Failure::new)?,
        })
    }

    /// Sends a request for `path`, such as `pods/a`, in version 1 of `group`, such as `api` or
    /// `apis/apps`. A PATCH is a server-side apply. The body of a response is `null` unless it is JSON.
    pub(super) async fn call(
        &self,
        method: Method,
        group: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<(StatusCode, Value), Failure> {
        let content_type = if method == Method::PATCH {
            "application/apply-patch+yaml"
        } else {
            "application/json"
        };
        let body = body.map_or_default(|body| body.to_string());
        // The kubelet rotates the token, so it is read for each request.
        let token = service_account(self.feature, "token")?;
        let exchange = async {
            let request = Request::builder()
                .method(method)
                .uri(format!(
                    "{}/{group}/v1/namespaces/{}/{path}",
                    self.origin, self.namespace
                ))
                .header(AUTHORIZATION, format!("Bearer {token}"))
                .header(CONTENT_TYPE, content_type)
                .body(body.into())?;
            let (head, body) = self.client.send(request).await?.into_parts();
            let body = serde_json::from_slice(&body).unwrap_or_default();
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>((head.status, body))
        };
        let response = tokio::time::timeout(TIMEOUT, exchange).await;
        response.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
            Failure::caused_by("cannot reach the Kubernetes API server", &*error)
                .hint("check that a NetworkPolicy lets this pod reach it, and run the command again")
                .code(UNAVAILABLE)
        })
    }
}

/// Checks that `name` can be the name of an object, and so a segment of a path.
pub(super) fn check_name(kind: &str, name: &str) -> Result<(), Failure> {
    let is_legal = |c: char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.');
    if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_legal) {
        return Err(Failure::usage(format!("{name:?} is not a {kind} name"))
            .hint("use lower-case letters, digits, `-` and `.`"));
    }
    Ok(())
}

fn service_account(feature: &str, file: &str) -> Result<String, Failure> {
    let path = Path::new(SERVICE_ACCOUNT).join(file);
    let text = evermind_text::read(&path);
    let text = text.map_err(|error| not_in_pod(feature, &path.display().to_string(), &error))?;
    Ok(text.trim().to_owned())
}

fn not_in_pod(feature: &str, what: &str, error: &dyn std::error::Error) -> Failure {
    Failure::usage(format!("{feature} cannot read {what}: {error}"))
        .hint("use it only in a Kubernetes pod that mounts a service account token")
}
