//! Fetches the keys of an issuer, by `OpenID` Connect Discovery 1.0.

use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use http::header::ACCEPT;
use http::{Request, StatusCode};
use rustls::ClientConfig;
use serde::Deserialize;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::contract::key_set::KeySet;
use crate::contract::trust_rules::{is_loopback, secure_url};
use crate::outbound::{self, Client, Proxy};

/// The interval between fetches, and so the time for which a withdrawn key may still be accepted.
pub(super) const FETCH_INTERVAL: Duration = Duration::from_mins(5);

/// The largest discovery document or key set.
const DOCUMENT_BYTES_MAX: usize = 256 << 10;

#[derive(Deserialize)]
struct Document {
    issuer: String,
    jwks_uri: String,
}

/// Returns the issuer's current keys, or a message for its operator. Follows no redirect.
pub(crate) async fn fetch(
    issuer: &str,
    ca: Option<&str>,
    limit: Duration,
) -> Result<KeySet, String> {
    let fetching = async {
        let client = Client::new(&tls(ca).await?, Proxy::FromEnv, limit, DOCUMENT_BYTES_MAX)?;
        let base = issuer.trim_end_matches('/');
        let url = format!("{base}/.well-known/openid-configuration");
        let document: Document = serde_json::from_slice(&get(&url, &client).await?)
            .map_err(|_| format!("{url} is not an OpenID discovery document"))?;
        if document.issuer != issuer {
            let other = document.issuer;
            return Err(format!(
                "{url} names the issuer `{other:.256}`, not `{issuer}`"
            ));
        }
        let url = document.jwks_uri;
        // A remote issuer must not send the node to a service on its own machine.
        let is_local = |url: &str| url.parse().is_ok_and(|url| is_loopback(&url));
        if is_local(&url) && !is_local(issuer) {
            return Err(format!("the `jwks_uri` {url:.256} is a loopback address"));
        }
        KeySet::parse(&get(&url, &client).await?).map_err(|fault| format!("{url:.256} {fault}"))
    };
    let late = |_| format!("{issuer} did not respond within {} s", limit.as_secs());
    timeout(limit, fetching).await.map_err(late)?
}

/// The trust store is read only once, because it has hundreds of files, and a forged token can
/// cause a fetch. Another thread reads it.
async fn tls(ca: Option<&str>) -> Result<ClientConfig, String> {
    static SYSTEM: OnceLock<ClientConfig> = OnceLock::new();
    if let Some(ca) = ca {
        let roots = outbound::roots(ca.as_bytes()).map_err(|_| "the CA is invalid")?;
        return Ok(outbound::tls(Some(roots)));
    }
    let read = spawn_blocking(|| SYSTEM.get_or_init(|| outbound::tls(None)).clone());
    read.await.map_err(|error| error.to_string())
}

async fn get(url: &str, client: &Client) -> Result<Bytes, String> {
    let body = exchange(url, client).await;
    body.map_err(|error| format!("cannot read {url:.256}: {error}"))
}

async fn exchange(url: &str, client: &Client) -> Result<Bytes, String> {
    let request = Request::get(secure_url(url).ok_or("it is not an https URL")?)
        .header(ACCEPT, "application/json, application/jwk-set+json")
        .body(Bytes::new())
        .map_err(|error| error.to_string())?;
    let response = client.send(request).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("the status is {}", response.status()));
    }
    Ok(response.into_body())
}
