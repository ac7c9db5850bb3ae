//! The HTTP client for requests to other services: token issuers, S3 and Kubernetes.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::uri::Scheme;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Limited};
use hyper_rustls::ConfigBuilderExt as _;
use reqwest::redirect::Policy;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

/// The text in the error for a server whose own certificate is a CA certificate.
pub const MARKED_AS_CA: &str = "the server's certificate is marked as a CA, and needs CA:FALSE";

/// Parses CA certificates in PEM format. Fails if there is none, or if one is invalid.
pub fn roots(pem: &[u8]) -> Result<RootCertStore, Box<dyn Error + Send + Sync>> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(&evermind_text::pem::unindent(pem)) {
        roots.add(certificate?)?;
    }
    if roots.is_empty() {
        return Err("it contains no certificate".into());
    }
    Ok(roots)
}

/// Returns a configuration that trusts only `roots`. With `None` it reads the system's trust store,
/// which blocks.
pub fn tls(roots: Option<RootCertStore>) -> ClientConfig {
    let tls = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("aws-lc-rs supports TLS 1.2 and TLS 1.3");
    let tls = match roots {
        Some(roots) => tls.with_root_certificates(roots),
        // With an empty trust store, a TLS connection reports an unknown issuer.
        None => tls
            .clone()
            .with_native_roots()
            .unwrap_or_else(|_| tls.with_root_certificates(RootCertStore::empty())),
    };
    tls.with_no_client_auth()
}

/// An HTTP/1.1 client that follows no redirect.
#[derive(Debug)]
pub struct Client {
    direct: reqwest::Client,
    /// The client for `https://` URLs, if they may use a proxy.
    proxied: Option<reqwest::Client>,
    body_bytes_max: usize,
}

/// The route of a request to an `https://` URL. Plain HTTP never uses a proxy, which could read
/// the request, and cannot reach this machine's loopback address or instance metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proxy {
    /// Connects directly.
    Never,
    /// Follows `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`.
    FromEnv,
}

impl Client {
    /// Returns a client that accepts response bodies of up to `body_bytes_max`. Opening a
    /// connection, with its tunnel and its TLS handshake, may take `connect_timeout`.
    pub fn new(
        tls: &ClientConfig,
        proxy: Proxy,
        connect_timeout: Duration,
        body_bytes_max: usize,
    ) -> Result<Self, String> {
        let builder = || {
            reqwest::Client::builder()
                .tls_backend_preconfigured(tls.clone())
                .redirect(Policy::none())
                .connect_timeout(connect_timeout)
                .user_agent("evermind")
        };
        let proxied = (proxy == Proxy::FromEnv).then(|| builder().build());
        Ok(Self {
            direct: builder().no_proxy().build().map_err(failed)?,
            proxied: proxied.transpose().map_err(failed)?,
            body_bytes_max,
        })
    }

    /// Returns the whole response, whatever its status. The caller must limit the time. The error
    /// has no URL, because a query may contain a credential.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, String> {
        let client = match &self.proxied {
            Some(proxied) if request.uri().scheme() == Some(&Scheme::HTTPS) => proxied,
            _ => &self.direct,
        };
        let response = client.execute(request.try_into().map_err(failed)?).await;
        let (head, body) = Response::from(response.map_err(failed)?).into_parts();
        match Limited::new(body, self.body_bytes_max).collect().await {
            Ok(body) => Ok(Response::from_parts(head, body.to_bytes())),
            Err(error) => Err(format!("{}: {}", head.status, causes(&*error))),
        }
    }
}

fn failed(error: reqwest::Error) -> String {
    // rustls has no message for this error. OpenSSL accepts such a certificate, so it is common.
    causes(&error.without_url()).replace("Other(OtherError(CaUsedAsEndEntity))", MARKED_AS_CA)
}

fn causes(error: &(dyn Error + 'static)) -> String {
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    let texts: Vec<_> = chain.map(ToString::to_string).collect();
    texts.join(": ")
}
