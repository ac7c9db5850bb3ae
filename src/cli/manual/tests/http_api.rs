//! The HTTP API reference: the routes by topic, and then the objects that they share.

use std::collections::{BTreeMap, BTreeSet};

use evermind_client::Code;
use serde_json::Value;

use super::markdown::{code, link, sentence, table};
use super::schemas::{Document, description, field_type, items, name_of, type_of};

/// The tag of each topic, and its title.
const TOPICS: [(&str, &str); 9] = [
    ("locks", "Locks"),
    ("sessions", "Sessions"),
    ("reads", "Reads and events"),
    ("lock-admin", "Waiters, forced releases and limits"),
    ("keys", "API keys"),
    ("admin-licences", "Administration of licences"),
    ("admin-cluster", "Administration of the cluster"),
    ("admin", "Administration of locks and sessions"),
    ("health", "Health checks"),
];

/// Errors that most routes can return. The page lists them once.
const COMMON_ERRORS: [Code; 18] = [
    Code::InvalidRequest,
    Code::Unauthorized,
    Code::Forbidden,
    Code::WrongTenant,
    Code::LicenceInactive,
    Code::NotFound,
    Code::MethodNotAllowed,
    Code::RequestTimeout,
    Code::BodyTooLarge,
    Code::UnsupportedMediaType,
    Code::WrongCluster,
    Code::RateLimited,
    Code::LimitReached,
    Code::NoLeader,
    Code::NoCluster,
    Code::NotReady,
    Code::Stopping,
    Code::OutcomeUnknown,
];

const TWINS: &str =
    "These routes take the admin token instead of an API key. `{identity}` is the tenant.";

struct Page<'a> {
    document: &'a Document,
    blocks: Vec<String>,
    /// The heading of the current route.
    heading: String,
    /// The schemas that are written out in the section of their only route.
    inlined: BTreeSet<&'a str>,
    /// The routes that are written out so far, by their operation id.
    routes: BTreeMap<&'a str, (String, &'a Value)>,
}

pub(super) fn page(document: &Document) -> Vec<String> {
    let mut page = Page {
        document,
        blocks: conventions(document),
        heading: String::new(),
        inlined: BTreeSet::new(),
        routes: BTreeMap::new(),
    };
    let mut topics = TOPICS.map(|_| Vec::new());
    for (path, _) in document.members(&["paths"]) {
        for (method, route) in document.members(&["paths", path.as_str()]) {
            let name = code(&format!("{} {path}", method.to_uppercase()));
            topics[topic(path, route)].push((name, route));
        }
    }
    for ((_, title), routes) in TOPICS.into_iter().zip(topics) {
        let (twins, routes): (Vec<_>, Vec<_>) = routes
            .into_iter()
            .partition(|(_, route)| page.twin(route).is_some());
        let rows = routes.iter().map(|(name, route)| {
            let summary = route["summary"].as_str().unwrap();
            [link(name, "", name), summary.to_owned()]
        });
        page.blocks.push(format!("## {title}"));
        if !twins.is_empty() {
            let rows = twins.iter().map(|(name, route)| {
                let twin = page.twin(route).unwrap();
                [name.clone(), link(twin, "", twin)]
            });
            let twins = table(["route", "works like"], rows);
            page.blocks.extend([TWINS.to_owned(), twins]);
        }
        page.blocks.push(table(["route", "purpose"], rows));
        for (name, route) in routes {
            page.request(&name, route);
            page.responses(route);
            let id = route["operationId"].as_str().unwrap();
            page.routes.insert(id, (name, route));
        }
    }
    page.blocks.push("## Objects".to_owned());
    for (name, _) in document.members(&["components", "schemas"]) {
        if !page.inlined.contains(name.as_str()) {
            page.blocks.push(format!("### {name}"));
            page.blocks.extend(document.schema(name, name));
        }
    }
    page.blocks.retain(|block| !block.is_empty());
    page.blocks
}

/// Returns the index in [`TOPICS`]. The tag `admin` has too many routes for one topic.
fn topic(path: &str, route: &Value) -> usize {
    let tag = match path
        .strip_prefix("/admin/")
        .map(|rest| rest.split('/').next())
    {
        Some(Some("licences" | "keys")) => "admin-licences",
        Some(Some("cluster" | "backup" | "audit")) => "admin-cluster",
        _ => route["tags"][0].as_str().unwrap(),
    };
    let index = TOPICS.iter().position(|(other, _)| *other == tag);
    index.unwrap_or_else(|| panic!("add a topic for the tag {tag}"))
}

fn conventions(document: &Document) -> Vec<String> {
    let requests = document.members(&["components", "parameters"]).into_iter();
    let requests = requests.map(|(_, header)| [parameter_name(header), description(header)]);
    // Only the responses have the names of their headers.
    let routes = document.members(&["paths"]).into_iter();
    let responses: BTreeSet<_> = (routes.flat_map(|(_, path)| members(path)))
        .flat_map(|(_, route)| members(&route["responses"]))
        .flat_map(|(_, response)| members(&document.resolve(response)["headers"]))
        .map(|(name, header)| [code(name), description(document.resolve(header))])
        .collect();
    vec![
        "## Conventions".to_owned(),
        description(&document.json["info"]),
        "### Common errors".to_owned(),
        "Each route lists only its specific errors. Most routes can also return these:".to_owned(),
        sentence(&COMMON_ERRORS.map(error).join(", ")),
        "### Request headers".to_owned(),
        table(["header", "meaning"], requests),
        "### Response headers".to_owned(),
        table(["header", "meaning"], responses),
    ]
}

impl<'a> Page<'a> {
    /// Returns the name of the route for API keys that has the same parameters and responses as
    /// `route`, apart from the tenant in its path.
    fn twin(&self, route: &Value) -> Option<&String> {
        let id = route["operationId"].as_str()?.strip_suffix("AsOperator")?;
        let (name, twin) = self.routes.get(id)?;
        let parameters = |route| {
            let all = items(route).map(|item| self.document.resolve(item));
            let own = all.filter(|it| it["name"] != "identity" || it["in"] != "path");
            own.collect::<Vec<_>>()
        };
        (parameters(&route["parameters"]) == parameters(&twin["parameters"])).then_some(name)
    }

    fn request(&mut self, name: &str, route: &'a Value) {
        name.clone_into(&mut self.heading);
        let scheme = members(&route["security"][0]).next();
        let credential = match scheme.map(|(scheme, _)| scheme.as_str()) {
            Some("apiKey") => "API key",
            Some("licenceKey") => "licence key",
            Some("adminToken") => "admin token",
            Some(other) => panic!("name the credential {other}"),
            None if route["requestBody"].is_object() => "in the request body",
            None => "none",
        };
        self.blocks.extend([
            format!("### {name}"),
            sentence(route["summary"].as_str().unwrap()),
            description(route),
            format!("**Authentication:** {credential}."),
        ]);

        let parameters = items(&route["parameters"]).map(|item| self.document.resolve(item));
        let (headers, others): (Vec<_>, Vec<_>) = parameters.partition(|it| it["in"] == "header");
        let mut headers: Vec<_> = headers.into_iter().map(parameter_name).collect();
        headers.retain(|name| {
            !matches!(
                name.as_str(),
                "`X-Request-Id`" | "`Evermind-Cluster`" | "`Evermind-Tenant`"
            )
        });
        if !headers.is_empty() {
            let title = link("Optional headers", "", "Request headers");
            (self.blocks).push(format!("**{title}:** {}.", headers.join(", ")));
        }
        if !others.is_empty() {
            let rows = others.into_iter().map(|parameter| {
                let meaning = self.document.once(description(parameter), name);
                let place = parameter["in"].as_str().unwrap().to_owned();
                let kind = field_type(&parameter["schema"], true, parameter["required"] == true);
                [parameter_name(parameter), place, kind, meaning]
            });
            (self.blocks).push(table(["parameter", "in", "type", "meaning"], rows));
        }

        let body = &route["requestBody"];
        if body["required"] == true {
            self.body("**Request body.**", body);
        } else if body.is_object() {
            self.body("**Request body** (optional).", body);
        }
    }

    fn responses(&mut self, route: &'a Value) {
        let mut errors = Vec::new();
        for (status, response) in members(&route["responses"]) {
            let text = description(self.document.resolve(response));
            if !status.starts_with('2') {
                let codes = text.split('`').map(Code::from);
                let own = codes.filter(|it| *it != Code::Other && !COMMON_ERRORS.contains(it));
                errors.extend(own.map(error));
            } else if name_of(response).is_none() {
                // The only shared 200 response is the error of a request with `softFail`.
                let text = text.trim_end_matches("; or a failure, if `softFail` is set");
                self.body(&format!("**Response {status}.** {text}."), response);
            }
        }
        if !errors.is_empty() {
            (self.blocks).push(format!("**Errors:** {}.", errors.join(", ")));
        }
    }

    fn body(&mut self, title: &str, body: &'a Value) {
        let (mut line, mut fields) = (vec![title.to_owned()], Vec::new());
        for (media, content) in members(&body["content"]) {
            // The second alternative is the error of a request with `softFail`.
            let schema = &content["schema"];
            let schema = items(&schema["oneOf"]).next().unwrap_or(schema);
            let name = name_of(schema).unwrap();
            if members(&body["content"]).count() > 1 || media != "application/json" {
                line.push(format!("As `{media}`: {}.", type_of(schema)));
            } else if self.document.is_used_once(name) {
                self.inlined.insert(name);
                fields = self.document.schema(name, &self.heading);
                line.push(fields.remove(0));
            } else {
                line.push(format!("See {}.", type_of(schema)));
            }
        }
        self.blocks.push(line.join(" "));
        self.blocks.extend(fields);
    }
}

/// Returns the members of an object by name, or nothing if `value` is absent.
fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn parameter_name(parameter: &Value) -> String {
    code(parameter["name"].as_str().unwrap())
}

fn error(error: Code) -> String {
    let (status, name) = (error.row().status, code(error.row().code));
    format!("{status} {}", link(&name, "errors", &name))
}
