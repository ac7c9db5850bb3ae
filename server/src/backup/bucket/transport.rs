//! HTTP for `object_store`, which adapts the responses of servers that differ from Amazon S3.

use std::time::Duration;

use evermind_api::outbound::{self, Client, Proxy};
use evermind_process::duration::parse_duration;
use evermind_process::exit::Failure;
use http::header::{CONTENT_RANGE, RANGE};
use http::{Request, StatusCode};
use http_body_util::BodyExt as _;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::path::Path as Key;
use object_store::{ClientConfigKey, ClientOptions};
use rustls::ClientConfig;

use super::error::RequestError;

/// The largest response body. A part of a backup has 8 MiB, and a page of a listing under 2 MiB.
const BODY_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(super) struct Connector(ClientConfig);

impl Connector {
    /// Trusts the CAs in the file `AWS_CA_BUNDLE`, or else the system's trust store.
    pub(super) fn from_env() -> Result<Self, Failure> {
        let file = std::env::var_os("AWS_CA_BUNDLE").filter(|file| !file.is_empty());
        let read = |file| outbound::roots(evermind_text::read(file)?.as_bytes());
        let roots = file.map(read).transpose().map_err(|error| {
            Failure::usage(format!("cannot read the file in AWS_CA_BUNDLE: {error}"))
                .hint("set it to the path of a PEM file with CA certificates")
        })?;
        Ok(Self(outbound::tls(roots)))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let value = |key| options.get_config_value(&key).unwrap_or_default();
        let failed = |why: String| object_store::Error::Generic {
            store: "S3",
            source: why.into(),
        };
        let duration = |key: ClientConfigKey| {
            parse_duration(&value(key))
                .map_err(|error| failed(format!("AWS_{}: {error}", key.as_ref().to_uppercase())))
        };
        let connect_timeout = duration(ClientConfigKey::ConnectTimeout)?;
        let client = Client::new(&self.0, Proxy::FromEnv, connect_timeout, BODY_BYTES_MAX);
        Ok(HttpClient::new(Service {
            client: client.map_err(failed)?,
            timeout: duration(ClientConfigKey::Timeout)?,
            allows_http: value(ClientConfigKey::AllowHttp).eq_ignore_ascii_case("true"),
        }))
    }
}

#[derive(Debug)]
struct Service {
    client: Client,
    /// Covers a whole request, from the name lookup to the last byte of the response.
    timeout: Duration,
    allows_http: bool,
}

impl Service {
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, RequestError> {
        let query = request.uri().query().unwrap_or_default();
        let is_listing = query.split('&').any(|pair| pair == "list-type=2");
        let is_read = request.headers().contains_key(RANGE);
        let (head, body) = request.into_parts();
        let body = body.collect().await;
        let body = body.map_err(|error| RequestError::Broken(error.to_string()))?;
        let request = Request::from_parts(head, body.to_bytes());
        let response = self.client.send(request).await;
        let (mut head, mut body) = response.map_err(RequestError::Broken)?.into_parts();
        // `rclone serve s3` sends a range with status 200, which `object_store` would refuse.
        if head.status == StatusCode::OK && head.headers.contains_key(CONTENT_RANGE) {
            head.status = StatusCode::PARTIAL_CONTENT;
        }
        // Errors quote the body, and the page of a gateway may quote the request's headers.
        let text = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
        if !head.status.is_success() && !text.trim_ascii_start().starts_with(b"<") {
            body.clear();
        }
        // `object_store` has no public type for this status.
        if is_read && head.status == StatusCode::BAD_REQUEST {
            let body = String::from_utf8_lossy(&body).into_owned();
            return Err(RequestError::Unreadable { body });
        }
        if is_listing {
            body = without_unusable_keys(&String::from_utf8_lossy(&body)).into();
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

#[async_trait::async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let response = if request.uri().scheme_str() == Some("https") || self.allows_http {
            let response = tokio::time::timeout(self.timeout, self.exchange(request)).await;
            response.unwrap_or(Err(RequestError::Timeout(self.timeout)))
        } else {
            Err(RequestError::NoTls)
        };
        response.map_err(|error| {
            let kind = match error {
                // Every request that this module sends may be repeated, which `Request` allows.
                RequestError::Broken(_) | RequestError::Timeout(_) => HttpErrorKind::Request,
                RequestError::NoTls | RequestError::Unreadable { .. } => HttpErrorKind::Unknown,
            };
            HttpError::new(kind, error)
        })
    }
}

/// Removes the keys that `object_store` cannot represent, such as `a//b`, from a listing. One of
/// them would fail the whole listing, and no backup has such a key.
fn without_unusable_keys(xml: &str) -> String {
    retain(&retain(xml, "Contents", "Key"), "CommonPrefixes", "Prefix")
}

/// Keeps each `element` whose `child` is a usable key. XML escapes every `<` in a text.
fn retain(xml: &str, element: &str, child: &str) -> String {
    let open = format!("<{element}>");
    let close = format!("</{element}>");
    let child = format!("<{child}>");
    let parts = xml.split_inclusive(&close).map(|part| {
        let Some((before, entry)) = part.split_once(&open) else {
            return part;
        };
        let key = entry
            .split_once(&child)
            .and_then(|(_, rest)| rest.split('<').next());
        if key.is_none_or(is_usable) {
            part
        } else {
            before
        }
    });
    parts.collect()
}

fn is_usable(escaped: &str) -> bool {
    let mut characters = escaped.split("&#").skip(1).filter_map(|rest| {
        let (number, _) = rest.split_once(';')?;
        match number.strip_prefix('x') {
            Some(hex) => u8::from_str_radix(hex, 16).ok(),
            None => number.parse().ok(),
        }
    });
    Key::parse(escaped).is_ok() && !characters.any(|byte| byte.is_ascii_control())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;
    use std::path::Path;

    use object_store::ObjectStoreExt as _;
    use object_store::aws::AmazonS3Builder;

    use super::super::error::{concerns_one_object, failed};
    use super::*;

    #[tokio::test]
    async fn errors_keep_their_type_inside_object_store() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut head = BufReader::new(&stream).lines();
            while !head.next().unwrap().unwrap().is_empty() {}
            stream.write_all(b"HTTP/1.1 400 \r\ncontent-length: 0\r\n\r\n")
        });
        for allows_http in [false, true] {
            let s3 = AmazonS3Builder::new()
                .with_bucket_name("b")
                .with_endpoint(&endpoint)
                .with_allow_http(allows_http)
                .with_skip_signature(true)
                .with_http_connector(Connector::from_env().unwrap());
            let s3 = s3.build().unwrap();
            let error = s3.get_range(&"k".into(), 0..1).await.unwrap_err();
            assert_eq!(concerns_one_object(&error), allows_http, "{error}");
            let hint = failed("read", Path::new("s3://b/k"), &error).hint.unwrap();
            assert_eq!(hint.contains("AWS_ALLOW_HTTP"), !allows_http, "{error}");
        }
    }
}
