//! The web pages that every node serves: the console, and the API reference.
//!
//! All files are embedded in the binary, and the pages load nothing from other servers. This crate
//! has no HTTP code: `evermind-api` serves the files.

#![cfg_attr(
    not(test),
    deny(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

use std::borrow::Cow;
use std::sync::OnceLock;

const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

/// Embeds a file. Its URL is its name: the path without the `directory` argument and `.gz`.
macro_rules! embed {
    ($name:literal, $media_type:expr) => {
        embed!("", $name, $media_type)
    };
    ($directory:literal, $name:literal, $media_type:expr) => {
        (
            $name,
            $media_type,
            Content::Text(include_str!(concat!("../", $directory, $name))),
        )
    };
    (gzip $directory:literal, $name:literal, $media_type:expr) => {
        (
            $name,
            $media_type,
            Content::Gzip(include_bytes!(concat!("../", $directory, $name, ".gz"))),
        )
    };
}

/// The console, which shows the cluster and its locks. It only uses the documented HTTP API.
pub static CONSOLE: Site = Site {
    page: include_str!("../app/index.html"),
    policy: "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; \
        connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    files: &[
        embed!("app/data/activity.js", SCRIPT),
        embed!("app/data/api.js", SCRIPT),
        embed!("app/data/follow.js", SCRIPT),
        embed!("app/data/freezes.js", SCRIPT),
        embed!("app/data/live.js", SCRIPT),
        embed!("app/data/locks.js", SCRIPT),
        embed!("app/data/read.js", SCRIPT),
        embed!("app/data/requests.js", SCRIPT),
        embed!("app/main.js", SCRIPT),
        embed!("app/shell/app.js", SCRIPT),
        embed!("app/shell/frame.js", SCRIPT),
        embed!("app/shell/login.js", SCRIPT),
        embed!("app/shell/routes.js", SCRIPT),
        embed!("app/styles/base.css", STYLE),
        embed!("app/styles/locks.css", STYLE),
        embed!("app/styles/pages.css", STYLE),
        embed!("app/styles/parts.css", STYLE),
        embed!("app/styles/shell.css", STYLE),
        embed!("app/ui/dialog.js", SCRIPT),
        embed!("app/ui/format.js", SCRIPT),
        embed!("app/ui/freeze.js", SCRIPT),
        embed!("app/ui/html.js", SCRIPT),
        embed!("app/ui/icon.js", SCRIPT),
        embed!("app/ui/lock.js", SCRIPT),
        embed!("app/ui/outcome.js", SCRIPT),
        embed!("app/ui/parts.js", SCRIPT),
        embed!("app/ui/prefix.js", SCRIPT),
        embed!("app/ui/range.js", SCRIPT),
        embed!("app/ui/reading.js", SCRIPT),
        embed!("app/ui/table.js", SCRIPT),
        embed!("app/views/advice.js", SCRIPT),
        embed!("app/views/audit.js", SCRIPT),
        embed!("app/views/events.js", SCRIPT),
        embed!("app/views/events/feed.js", SCRIPT),
        embed!("app/views/freezes/dialogs.js", SCRIPT),
        embed!("app/views/freezes/index.js", SCRIPT),
        embed!("app/views/help.js", SCRIPT),
        embed!("app/views/licences/costs.js", SCRIPT),
        embed!("app/views/licences/delete-key.js", SCRIPT),
        embed!("app/views/licences/dialogs.js", SCRIPT),
        embed!("app/views/licences/index.js", SCRIPT),
        embed!("app/views/licences/licence.js", SCRIPT),
        embed!("app/views/licences/list.js", SCRIPT),
        embed!("app/views/licences/parts.js", SCRIPT),
        embed!("app/views/licences/team.js", SCRIPT),
        embed!("app/views/licences/terms.js", SCRIPT),
        embed!("app/views/licences/trust-rule.js", SCRIPT),
        embed!("app/views/lock/actions.js", SCRIPT),
        embed!("app/views/lock/index.js", SCRIPT),
        embed!("app/views/lock/lanes.js", SCRIPT),
        embed!("app/views/lock/notice.js", SCRIPT),
        embed!("app/views/lock/pool.js", SCRIPT),
        embed!("app/views/lock/runs.js", SCRIPT),
        embed!("app/views/lock/tables.js", SCRIPT),
        embed!("app/views/lock/timeline.js", SCRIPT),
        embed!("app/views/lock/why.js", SCRIPT),
        embed!("app/views/locks/finished.js", SCRIPT),
        embed!("app/views/locks/index.js", SCRIPT),
        embed!("app/views/locks/rows.js", SCRIPT),
        embed!("app/views/overview/chart.js", SCRIPT),
        embed!("app/views/overview/charts.js", SCRIPT),
        embed!("app/views/overview/cluster.js", SCRIPT),
        embed!("app/views/overview/index.js", SCRIPT),
        embed!("app/views/sessions.js", SCRIPT),
        embed!("vendor/hooks.js", SCRIPT),
        embed!("vendor/htm.js", SCRIPT),
        embed!("vendor/preact.js", SCRIPT),
        embed!("vendor/uplot.css", STYLE),
        embed!(gzip "", "vendor/uplot.js", SCRIPT),
    ],
    version: OnceLock::new(),
};

/// The API reference: Swagger UI, showing `/openapi.json`.
pub static DOCS: Site = Site {
    page: include_str!("../docs/page.html"),
    // Swagger UI embeds its icons as `data:` URLs.
    policy: "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
        connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    files: &[
        embed!("docs/", "start.js", SCRIPT),
        embed!(gzip "vendor/swagger-ui/", "favicon-32x32.png", "image/png"),
        embed!(gzip "vendor/swagger-ui/", "swagger-ui-bundle.js", "text/javascript"),
        embed!(gzip "vendor/swagger-ui/", "swagger-ui.css", "text/css"),
    ],
    version: OnceLock::new(),
};

enum Content {
    Text(&'static str),
    Gzip(&'static [u8]),
}

/// An HTML page and the files that it loads.
pub struct Site {
    page: &'static str,
    /// The value of the page's `Content-Security-Policy` header.
    pub policy: &'static str,
    files: &'static [(&'static str, &'static str, Content)],
    version: OnceLock<String>,
}

/// A file of a [`Site`], ready to be sent.
pub struct Asset {
    /// The response body.
    pub bytes: Cow<'static, [u8]>,
    /// The value of the `Content-Type` header.
    pub media_type: &'static str,
    /// True if `bytes` is compressed with gzip.
    pub is_gzipped: bool,
}

impl Site {
    /// Returns the CRC-32 of the site's files as 8 hex digits. Each file URL has this value as its
    /// query string, so a browser can cache the files forever and never mixes two versions.
    pub fn version(&self) -> &str {
        self.version.get_or_init(|| {
            let mut crc = crc32fast::Hasher::new();
            for (_, _, content) in self.files {
                crc.update(match content {
                    Content::Text(text) => text.as_bytes(),
                    Content::Gzip(bytes) => bytes,
                });
            }
            format!("{:08x}", crc.finalize())
        })
    }

    /// Returns the HTML page.
    pub fn page(&self) -> Asset {
        let text = self.page.replace("{version}", self.version());
        Asset {
            bytes: text.into_bytes().into(),
            media_type: "text/html; charset=utf-8",
            is_gzipped: false,
        }
    }

    /// Returns the file with this name, or `None` if the site has no such file.
    pub fn file(&self, name: &str) -> Option<Asset> {
        let (_, media_type, content) = self.files.iter().find(|(known, ..)| *known == name)?;
        let bytes = match content {
            // Scripts import each other, so those links need the version too.
            Content::Text(text) => {
                let lines = text.split_inclusive('\n');
                let text: String = lines.filter(|line| !is_doc_comment(line)).collect();
                let text = text.replace(".js'", &format!(".js?{}'", self.version()));
                text.into_bytes().into()
            }
            Content::Gzip(bytes) => (*bytes).into(),
        };
        Some(Asset {
            bytes,
            media_type,
            is_gzipped: matches!(content, Content::Gzip(_)),
        })
    }
}

/// Returns whether the line consists of one `/** … */` comment. These type annotations are not
/// sent, which keeps the first load small without a build step.
fn is_doc_comment(line: &str) -> bool {
    let comment = line.trim().strip_prefix("/** ");
    comment
        .and_then(|text| text.split_once("*/"))
        .is_some_and(|(_, rest)| rest.is_empty())
}
