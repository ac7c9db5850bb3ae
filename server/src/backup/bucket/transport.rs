//! HTTP for `object_store`, on the hyper and rustls that the binary already contains.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use evermind_process::exit::Failure;
use http::StatusCode;
use http::header::CONTENT_RANGE;
use http_body_util::{BodyExt as _, Limited};
use hyper_rustls::{ConfigBuilderExt as _, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::TokioExecutor;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use super::listing;

/// The largest response body. A part of a backup has 8 MiB, and a page of a listing under 2 MiB.
const BODY_BYTES_MAX: usize = 16 << 20;

type AnyError = Box<dyn Error + Send + Sync>;

#[derive(Debug)]
pub(super) struct Connector(ClientConfig);

impl Connector {
    /// Trusts the CAs in the file `AWS_CA_BUNDLE`, or else the system's trust store.
    pub(super) fn from_env() -> Result<Self, Failure> {
        let tls = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("aws-lc-rs supports TLS 1.2 and TLS 1.3");
        let tls = match std::env::var_os("AWS_CA_BUNDLE").filter(|file| !file.is_empty()) {
            Some(file) => tls.with_root_certificates(roots(file.as_ref()).map_err(|error| {
                Failure::usage(format!("cannot read {}: {error}", file.display()))
                    .hint("AWS_CA_BUNDLE must name a PEM file with CA certificates")
            })?),
            // With an empty trust store, the first TLS connection reports an unknown issuer.
            None => (tls.clone().with_native_roots())
                .unwrap_or_else(|_| tls.with_root_certificates(RootCertStore::empty())),
        };
        Ok(Self(tls.with_no_client_auth()))
    }
}

fn roots(file: &Path) -> Result<RootCertStore, AnyError> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(file)? {
        roots.add(certificate?)?;
    }
    if roots.is_empty() {
        return Err("it contains no certificate".into());
    }
    Ok(roots)
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let value = |key| options.get_config_value(&key).unwrap_or_default();
        let duration = |key: ClientConfigKey| {
            humantime::parse_duration(&value(key)).map_err(|error| object_store::Error::Generic {
                store: "S3",
                source: format!("AWS_{}: {error}", key.as_ref().to_uppercase()).into(),
            })
        };
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(duration(ClientConfigKey::ConnectTimeout)?));
        let tls = HttpsConnectorBuilder::new().with_tls_config(self.0.clone());
        let connector = tls.https_or_http().enable_http1().wrap_connector(tcp);
        Ok(HttpClient::new(Service {
            client: Client::builder(TokioExecutor::new()).build(connector),
            timeout: duration(ClientConfigKey::Timeout)?,
            allows_http: value(ClientConfigKey::AllowHttp).eq_ignore_ascii_case("true"),
        }))
    }
}

#[derive(Debug)]
struct Service {
    client: Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>,
    /// Covers a whole request, from the name lookup to the last byte of the response.
    timeout: Duration,
    allows_http: bool,
}

impl Service {
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, AnyError> {
        let query = request.uri().query().unwrap_or_default();
        let is_listing = query.split('&').any(|pair| pair == "list-type=2");
        let (mut head, body) = self.client.request(request).await?.into_parts();
        // `rclone serve s3` sends a range with status 200, which `object_store` would refuse.
        if head.status == StatusCode::OK && head.headers.contains_key(CONTENT_RANGE) {
            head.status = StatusCode::PARTIAL_CONTENT;
        }
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await?;
        let mut body = body.to_bytes();
        if is_listing {
            body = listing::without_unusable_keys(&String::from_utf8_lossy(&body)).into();
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (kind, why) = if request.uri().scheme_str() == Some("https") || self.allows_http {
            // Every request that this module sends may be repeated, which `Request` allows.
            match tokio::time::timeout(self.timeout, self.exchange(request)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => (
                    HttpErrorKind::Request,
                    Failure::caused_by("the request failed", &*error).message,
                ),
                Err(_) => (
                    HttpErrorKind::Request,
                    format!("no response within {:?}", self.timeout),
                ),
            }
        } else {
            (
                HttpErrorKind::Unknown,
                "the endpoint does not use TLS".to_owned(),
            )
        };
        Err(HttpError::new_boxed(kind, why.into()))
    }
}
