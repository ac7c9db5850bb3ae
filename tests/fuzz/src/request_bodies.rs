//! Fuzzes the input from a client: bodies, queries, path segments and headers.
//!
//! Each request passes through the whole HTTP layer to a fake node that records what reaches it. A
//! second implementation of the contract, written from the specification, predicts the response.
//! Every response must have the documented form, and every command must be within its limits.

mod calls;
mod contract;
#[allow(dead_code, reason = "the HTTP tests use the rest")]
#[path = "../../../api/tests/http/support/fake.rs"]
mod fake;
#[allow(dead_code, reason = "the HTTP tests use the rest")]
#[path = "../../../api/tests/http/support/fixtures.rs"]
mod fixtures;
mod freezes;

use std::net::IpAddr;

use arbitrary::{Arbitrary, Unstructured};
use axum::body::Body;
use evermind_api::{Access, AdminTokens, App, Limits, MetricsAccess};
use evermind_lock::command::Action;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use http_body_util::BodyExt;
use serde_json::Value;

use self::contract::{Expected, key_text};
use self::fake::{Answer, Fake};
use crate::memory::Memory;
use crate::{batches, nested_json, runtime};

const API_KEY: &str = "evk_the-right-one";
const LICENCE_KEY: &str = "evl_the-right-one";
const ADMIN_TOKEN: &str = "0123456789abcdef0123456789abcdef";
/// Boundary values of the numeric fields.
const BOUNDS: [u64; 8] = [
    0,
    1,
    1_000,
    60_000,
    600_000,
    contract::LEASE_MS_MAX,
    1 << 53,
    u64::MAX,
];
/// Allowed memory for one request, in addition to four times its length.
const ANSWERING_BYTES: usize = 1 << 20;

#[derive(Debug, Arbitrary)]
struct Input<'a> {
    route: Route<'a>,
    auth: Auth<'a>,
    content_type: ContentType<'a>,
    idempotency: Option<&'a [u8]>,
    body: Json<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Arbitrary)]
enum Route<'a> {
    Acquire,
    Extend,
    Release,
    CreateKey,
    DeleteKey,
    CreateLicence,
    /// A key, correctly encoded.
    Lock(&'a str),
    /// A raw path segment and a raw query.
    LockRaw(&'a [u8], &'a [u8]),
    Locks(&'a [u8]),
    Licences(&'a [u8]),
    Licence(&'a [u8]),
    /// Any path.
    Path(&'a [u8]),
    UpdateLicence,
    /// Only for [`run_nested`]: another variant would change the meaning of the corpus.
    #[arbitrary(skip)]
    OpenSession,
    #[arbitrary(skip)]
    FirstKey,
    #[arbitrary(skip)]
    AdmitName,
    /// Only for [`freezes`], for the same reason.
    #[arbitrary(skip)]
    AddFreeze,
    #[arbitrary(skip)]
    Freezes(&'a [u8]),
    #[arbitrary(skip)]
    RemoveFreeze(&'a [u8]),
}

#[derive(Debug, Clone, Copy, Arbitrary)]
enum Auth<'a> {
    Right,
    None,
    Raw(&'a [u8]),
    Twice,
}

#[derive(Debug, Clone, Copy, Arbitrary)]
enum ContentType<'a> {
    Json,
    JsonUtf8,
    None,
    Raw(&'a [u8]),
}

#[derive(Debug, Clone, Arbitrary)]
enum Json<'a> {
    Raw(&'a [u8]),
    Object(Vec<(Property<'a>, Is<'a>)>),
    /// An object after this many blanks.
    Long(u32),
}

#[derive(Debug, Clone, Copy, Arbitrary)]
enum Property<'a> {
    Key,
    Lease,
    RetryAttempts,
    RetryDelay,
    RetryJitter,
    Uuid,
    SoftFail,
    Fifo,
    ExtendBy,
    LicenceKey,
    ApiKey,
    LicenceName,
    Identity,
    Limit,
    Period,
    Expires,
    Owner,
    Metadata,
    Other(&'a str),
}

#[derive(Debug, Clone, Copy, Arbitrary)]
enum Is<'a> {
    Text(&'a str),
    Number(u64),
    Small(u16),
    /// A number near one of the [`BOUNDS`].
    Near(u8, i8),
    Negative(i32),
    True,
    False,
    Null,
    Month,
    Date(u16, u8, u8),
    RightKey,
    RightLicence,
    /// Inserted as it is, including quotes.
    Raw(&'a str),
}

impl Property<'_> {
    fn text(&self) -> &str {
        match self {
            Property::Key => "key",
            Property::Lease => "lease",
            Property::RetryAttempts => "retryAttempts",
            Property::RetryDelay => "retryDelay",
            Property::RetryJitter => "retryJitter",
            Property::Uuid => "uuid",
            Property::SoftFail => "softFail",
            Property::Fifo => "fifo",
            Property::ExtendBy => "extendBy",
            Property::LicenceKey => "licenceKey",
            Property::ApiKey => "apiKey",
            Property::LicenceName => "name",
            Property::Identity => "identity",
            Property::Limit => "limit",
            Property::Period => "period",
            Property::Expires => "expires",
            Property::Owner => "owner",
            Property::Metadata => "metadata",
            Property::Other(name) => name,
        }
    }
}

impl Is<'_> {
    fn text(&self) -> String {
        let quoted = |text: &str| serde_json::to_string(text).expect("a string");
        match self {
            Is::Text(text) => quoted(text),
            Is::Number(number) => number.to_string(),
            Is::Small(number) => number.to_string(),
            Is::Near(which, off) => {
                let bound = BOUNDS[usize::from(*which) % BOUNDS.len()];
                (i128::from(bound) + i128::from(off / 16)).to_string()
            }
            Is::Negative(number) => number.to_string(),
            Is::True => "true".into(),
            Is::False => "false".into(),
            Is::Null => "null".into(),
            Is::Month => quoted("month"),
            Is::Date(year, month, day) => quoted(&format!(
                "{:04}-{:02}-{:02}",
                year % 10_000,
                month % 14,
                day % 33
            )),
            Is::RightKey => quoted(API_KEY),
            Is::RightLicence => quoted(LICENCE_KEY),
            Is::Raw(text) => (*text).into(),
        }
    }
}

impl Json<'_> {
    fn bytes(&self) -> Vec<u8> {
        match self {
            Json::Raw(bytes) => bytes.to_vec(),
            Json::Object(fields) => {
                let field = |(name, is): &(Property<'_>, Is<'_>)| {
                    let name = serde_json::to_string(name.text()).expect("a string");
                    format!("{name}:{}", is.text())
                };
                let fields: Vec<String> = fields.iter().map(field).collect();
                format!("{{{}}}", fields.join(",")).into_bytes()
            }
            Json::Long(blanks) => {
                let blanks = usize::try_from(blanks % 80_000).expect("64 bits");
                let mut bytes = vec![b' '; blanks];
                bytes.extend_from_slice(br#"{"key":"k"}"#);
                bytes
            }
        }
    }
}

impl Route<'_> {
    fn method(self) -> Method {
        match self {
            Route::DeleteKey | Route::RemoveFreeze(_) => Method::DELETE,
            Route::UpdateLicence => Method::PATCH,
            Route::AdmitName => Method::PUT,
            Route::Acquire
            | Route::Extend
            | Route::Release
            | Route::OpenSession
            | Route::AddFreeze
            | Route::FirstKey
            | Route::CreateKey
            | Route::CreateLicence => Method::POST,
            _ => Method::GET,
        }
    }

    fn uri(self) -> Vec<u8> {
        let with = |path: &str, query: &[u8]| [path.as_bytes(), b"?", query].concat();
        match self {
            Route::Acquire => b"/lock/acquire".to_vec(),
            Route::Extend => b"/lock/extend".to_vec(),
            Route::Release => b"/lock/release".to_vec(),
            Route::CreateKey | Route::DeleteKey => b"/api-key".to_vec(),
            Route::OpenSession => b"/v1/sessions".to_vec(),
            Route::AddFreeze => b"/v1/freezes".to_vec(),
            Route::RemoveFreeze(id) => [b"/v1/freezes/", id].concat(),
            Route::Freezes(query) => with("/v1/freezes", query),
            Route::FirstKey => b"/admin/cluster/first-key".to_vec(),
            Route::AdmitName => b"/admin/cluster/names/d.example".to_vec(),
            Route::CreateLicence => b"/admin/licences".to_vec(),
            Route::UpdateLicence => b"/admin/licences/lic_3".to_vec(),
            Route::Lock(key) => {
                let encoded = key.bytes().map(|byte| format!("%{byte:02X}"));
                format!("/v1/locks/{}", encoded.collect::<String>()).into_bytes()
            }
            Route::LockRaw(segment, query) => [b"/v1/locks/", segment, b"?", query].concat(),
            Route::Locks(query) => with("/v1/locks", query),
            Route::Licences(query) => with("/admin/licences", query),
            Route::Licence(id) => [b"/admin/licences/", id].concat(),
            Route::Path(path) => [b"/", path].concat(),
        }
    }

    fn is_admin(self) -> bool {
        matches!(
            self,
            Route::CreateLicence
                | Route::UpdateLicence
                | Route::Licences(_)
                | Route::Licence(_)
                | Route::FirstKey
                | Route::AdmitName
        )
    }

    /// Returns the fields of the body for the three routes whose responses are completely
    /// predictable.
    fn fields(self) -> Option<&'static [contract::Field]> {
        match self {
            Route::Acquire => Some(contract::ACQUIRE),
            Route::Extend => Some(contract::EXTEND),
            Route::Release => Some(contract::RELEASE),
            _ => None,
        }
    }
}

/// Runs one input.
pub fn run(input: &[u8]) {
    let length = input.len();
    let Ok(input) = Input::arbitrary_take_rest(Unstructured::new(input)) else {
        return;
    };
    check(&input, length);
}

/// Runs one input of the target `nested_bodies`: a valid request with generated JSON in one field.
/// The first byte selects the field; see [`nested_json::generate`] for the others.
pub fn run_nested(input: &[u8]) {
    // `@` marks the position of the generated JSON.
    const BODIES: [(Route<'_>, &str); 13] = [
        (Route::Acquire, r#"{"key":"k","metadata":{"a":@}}"#),
        (Route::OpenSession, r#"{"ttl":1000,"metadata":{"a":@}}"#),
        (Route::Acquire, r#"{"key":"k","metadata":@}"#),
        (Route::Acquire, r#"{"keys":@}"#),
        (Route::Acquire, r#"{"key":"k","unknown":@}"#),
        (Route::Extend, r#"{"key":"k","uuid":"u","extendBy":@}"#),
        (Route::Release, "@"),
        (
            Route::CreateKey,
            r#"{"licenceKey":"evl_the-right-one","permissions":@}"#,
        ),
        (Route::CreateLicence, r#"{"name":"n","expires":@}"#),
        // Invalid as single requests, and then sent as batches.
        (Route::Release, r#"[{"op":"acquire","body":{"key":"k"}},@]"#),
        (
            Route::Release,
            r#"[{"op":"acquire","body":{"key":"k"},"client":@}]"#,
        ),
        (Route::FirstKey, r#"{"apiKey":@}"#),
        (Route::AdmitName, r#"{"role":"voter","force":@}"#),
    ];
    let [field, leaf, rounds, layers @ ..] = input else {
        return;
    };
    let (route, body) = BODIES[usize::from(*field) % BODIES.len()];
    let body = body.replace('@', &nested_json::generate(*leaf, *rounds, layers));
    let input = Input {
        route,
        auth: Auth::Right,
        content_type: ContentType::Json,
        idempotency: None,
        body: Json::Raw(body.as_bytes()),
    };
    runtime::on_worker_stack(|| check(&input, body.len()));
}

/// Sends the request and checks the response. `length` is the size of the fuzzer's input.
fn check(input: &Input<'_>, length: usize) {
    let body = input.body.bytes();
    let Some(request) = request(input, &body) else {
        return;
    };
    let is_right = is_authorised(input, request.headers());
    let is_json = matches!(
        input.content_type,
        ContentType::Json | ContentType::JsonUtf8
    );
    let idempotency = request.headers().get("idempotency-key").cloned();
    let uri = request.uri().clone();
    let sent = [body.as_slice(), uri.to_string().as_bytes()].concat();
    let may_repeat = String::from_utf8_lossy(&sent).into_owned();

    let backend = Fake::empty(Answer::Grant);
    backend.add_accounts(API_KEY, LICENCE_KEY);
    if let Route::Lock(key) = input.route
        && key_text(key)
    {
        backend.claim(fixtures::TESTS, key, "u");
    }
    let memory = Memory::watch();
    let app = runtime::block_on(async { new_app(&backend) });
    let (status, headers, answer) = runtime::block_on(ask(&app, request));
    memory.at_most(ANSWERING_BYTES + 8 * (length + body.len()));
    let state = backend.state.borrow();
    let seen = &state.proposed;

    check_form(status, &headers, &answer);
    check_secrets(input.route, &may_repeat, &answer);
    seen.iter().for_each(calls::check_limits);
    state.listings.iter().for_each(calls::check_listing);
    if matches!(input.route, Route::Licences(_)) && status == StatusCode::OK {
        check_licences_page(uri.query().unwrap_or_default(), &answer);
    }
    if !is_right && needs_key(input.route) {
        assert_eq!(status, StatusCode::UNAUTHORIZED, "{input:?}");
    }
    if status.is_client_error() {
        assert!(
            seen.is_empty() && state.listings.is_empty(),
            "{status} although the request was executed: {input:?}"
        );
    }
    if let Route::Lock(key) = input.route
        && is_right
    {
        if key_text(key) {
            let lock: Value = serde_json::from_slice(&answer).expect("JSON");
            assert_eq!(lock["key"], key);
        } else {
            // An empty segment is another path.
            assert!(status.is_client_error() && state.linearizable_reads == 0);
        }
    }
    if let Some(fields) = input.route.fields()
        && is_right
        && is_json
    {
        check_prediction(fields, &body, idempotency.as_ref(), status, &answer, seen);
        drop(state);
        runtime::block_on(batches::check(&app, API_KEY, &body));
        backend
            .state
            .borrow()
            .proposed
            .iter()
            .for_each(calls::check_limits);
        freezes::check_body(&app, &backend, &input.body);
    } else if let Route::Locks(query) = input.route {
        drop(state);
        freezes::check_query(&app, &backend, query);
    }
}

fn needs_key(route: Route<'_>) -> bool {
    let lock = matches!(route, Route::Acquire | Route::Extend | Route::Release);
    lock || matches!(
        route,
        Route::Locks(_) | Route::CreateLicence | Route::UpdateLicence | Route::Licences(_)
    )
}

fn request(input: &Input<'_>, body: &[u8]) -> Option<Request<Body>> {
    let uri = input.route.uri();
    let mut request = Request::builder()
        .method(input.route.method())
        .uri(uri.as_slice())
        .header("host", "a");
    let secret = if input.route.is_admin() {
        ADMIN_TOKEN
    } else {
        API_KEY
    };
    let bearer = format!("Bearer {secret}");
    request = match input.auth {
        Auth::Right => request.header("authorization", bearer),
        Auth::None => request,
        Auth::Raw(value) => request.header("authorization", value),
        Auth::Twice => request
            .header("authorization", bearer.clone())
            .header("authorization", bearer),
    };
    request = match input.content_type {
        ContentType::Json => request.header("content-type", "application/json"),
        ContentType::JsonUtf8 => request.header("content-type", "Application/JSON; charset=UTF-8"),
        ContentType::None => request,
        ContentType::Raw(value) => request.header("content-type", value),
    };
    if let Some(key) = input.idempotency {
        request = request.header("idempotency-key", key);
    }
    request.body(Body::from(body.to_vec())).ok()
}

/// Returns `true` if there is exactly one valid `Authorization: Bearer <key>`.
fn is_authorised(input: &Input<'_>, headers: &HeaderMap) -> bool {
    let secret = if input.route.is_admin() {
        ADMIN_TOKEN
    } else {
        API_KEY
    };
    let values: Vec<&HeaderValue> = headers.get_all("authorization").iter().collect();
    let [value] = values[..] else {
        return false;
    };
    let value = value.as_bytes();
    value.len() > 7
        && value[..7].eq_ignore_ascii_case(b"bearer ")
        && &value[7..] == secret.as_bytes()
}

/// Building the router costs more than a request, so all requests of an input share the result.
/// Inputs do not share it: its caches and rate limits would make a failure depend on earlier inputs.
fn new_app(backend: &Fake) -> App {
    let app = App::new(backend.clone(), Limits::default(), Access::default());
    app.reload(
        AdminTokens::parse(ADMIN_TOKEN).ok(),
        MetricsAccess::Off,
        None,
    );
    app
}

async fn ask(app: &App, request: Request<Body>) -> (StatusCode, HeaderMap, Vec<u8>) {
    let (head, mut body) = app
        .call(request, IpAddr::from([127, 0, 0, 1]))
        .await
        .into_parts();
    // Only the first frame: an event stream has no end, and other responses have no second frame.
    let frame = body
        .frame()
        .await
        .transpose()
        .expect("a body has no errors");
    let bytes = frame.and_then(|frame| frame.into_data().ok());
    (
        head.status,
        head.headers,
        bytes.unwrap_or_default().to_vec(),
    )
}

/// Checks the form of a response. Failures report their status and their code consistently.
fn check_form(status: StatusCode, headers: &HeaderMap, answer: &[u8]) {
    assert!(!status.is_server_error(), "{status}");
    assert!(headers.contains_key("x-request-id"));
    if status.is_client_error() {
        assert_eq!(headers["content-type"], "application/problem+json");
        let problem: Value = serde_json::from_slice(answer).expect("a problem is JSON");
        assert_eq!(problem["status"], status.as_u16());
        for field in ["type", "title", "detail", "code", "requestId"] {
            let text = problem[field].as_str();
            assert!(
                text.is_some_and(|text| !text.is_empty()),
                "{field}: {problem}"
            );
        }
        // RFC 9110, section 15.5.2.
        let is_challenged = headers.contains_key("www-authenticate");
        assert_eq!(is_challenged, status == StatusCode::UNAUTHORIZED);
        assert!(answer.len() < 4 << 10, "a message is short");
    }
}

/// Checks that an accepted `limit` is within the contract, and that the page is no longer. The
/// node has five licences, so a smaller limit must shorten the page.
fn check_licences_page(query: &str, answer: &[u8]) {
    let mut pairs = query.split('&');
    // A missing or percent-encoded limit counts as the maximum.
    let limit = pairs.find_map(|pair| pair.strip_prefix("limit=")?.parse().ok());
    let limit: usize = limit.unwrap_or(1000);
    assert!((1..=1000).contains(&limit), "{query}");
    let page: Value = serde_json::from_slice(answer).expect("JSON");
    let licences = page["licences"].as_array().expect("an array");
    assert!(licences.len() <= limit, "{query}");
}

/// Checks that no response contains a secret from its request. The exception is a client that puts
/// a secret into a key or another field: an error about that field quotes it. Bodies that carry
/// secrets are never quoted.
fn check_secrets(route: Route<'_>, sent: &str, answer: &[u8]) {
    let is_strict = matches!(route, Route::CreateKey | Route::DeleteKey);
    let text = String::from_utf8_lossy(answer);
    for secret in [API_KEY, LICENCE_KEY, ADMIN_TOKEN] {
        let may_be_there = !is_strict && sent.contains(secret);
        assert!(may_be_there || !text.contains(secret), "a secret in {text}");
    }
}

/// Checks a lock request with a valid API key and content type against the prediction.
fn check_prediction(
    fields: &[contract::Field],
    body: &[u8],
    idempotency: Option<&HeaderValue>,
    status: StatusCode,
    answer: &[u8],
    seen: &[Action],
) {
    let expected = contract::expected(fields, body, idempotency);
    match expected {
        Expected::Unknown => assert!(
            matches!(status.as_u16(), 200 | 400),
            "{}",
            shown(body, answer)
        ),
        Expected::TooLarge => assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE),
        Expected::Invalid { is_soft: false } => {
            assert_eq!(status, StatusCode::BAD_REQUEST, "{}", shown(body, answer));
        }
        Expected::Invalid { is_soft: true } => {
            assert_eq!(status, StatusCode::OK, "{}", shown(body, answer));
            let answer: Value = serde_json::from_slice(answer).expect("JSON");
            assert_eq!(answer["status"], 400);
            assert!(seen.is_empty());
        }
        Expected::Valid(values) => {
            assert_eq!(status, StatusCode::OK, "{}", shown(body, answer));
            let [seen] = seen else {
                panic!("{seen:?} of one request");
            };
            calls::check_against(seen, &values);
        }
    }
}

fn shown(body: &[u8], answer: &[u8]) -> String {
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    format!("{} -> {}", text(body), text(answer))
}
