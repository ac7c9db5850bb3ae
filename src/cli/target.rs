//! Selects the cluster of a command, and the saved credentials that may be sent to it.
//!
//! The URLs come from the first of: `--url`, `--context`, `EVERMIND_BASE_URL`, `EVERMIND_CONTEXT`,
//! the current context, and a running `evermind dev`. Saved credentials are used only if every URL
//! is one that they were saved with.

use std::fmt;

use evermind_client::Endpoint;
use evermind_process::exit::Failure;
use evermind_process::list;

use super::contexts::{Context, Contexts};
use super::running_dev::RunningDev;

pub(crate) const URL_VARIABLE: &str = "EVERMIND_BASE_URL";
pub(crate) const CONTEXT_VARIABLE: &str = "EVERMIND_CONTEXT";

/// The nodes of `evermind dev` on its default ports.
pub(super) const DEFAULT_URLS: [&str; 3] = [
    "http://127.0.0.1:7601",
    "http://127.0.0.1:7602",
    "http://127.0.0.1:7603",
];

/// The flags and variables that select a cluster. URLs are comma-separated.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) url_flag: Option<String>,
    pub(super) context_flag: Option<String>,
    pub(super) url_variable: Option<String>,
    pub(super) context_variable: Option<String>,
}

/// The selected cluster.
#[derive(Clone, Default)]
pub(super) struct Target {
    pub(super) urls: Vec<String>,
    /// The settings that were saved for `urls`; empty if there are none.
    pub(super) saved: Context,
    /// The name of `saved` in the contexts file.
    pub(super) context: Option<String>,
    /// The licence key of a running `evermind dev`.
    pub(super) licence_key: Option<String>,
    /// The name of a selected context that is not used, because it lacks one of `urls`.
    pub(super) unused_context: Option<String>,
    /// True if `--context` overrides `EVERMIND_BASE_URL`. The credentials and the CA in variables
    /// then belong to another cluster.
    pub(super) ignores_variables: bool,
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Target");
        fields.field("urls", &self.urls).finish_non_exhaustive()
    }
}

impl Selection {
    /// Fails if the context does not exist, the two variables share no URL, or it is unclear which
    /// of several development clusters is meant.
    pub(super) fn target(
        &self,
        contexts: &Contexts,
        running_devs: impl FnOnce() -> Vec<RunningDev>,
    ) -> Result<Target, Failure> {
        let name = [
            &self.context_flag,
            &self.context_variable,
            &contexts.current,
        ];
        let name = name.into_iter().flatten().next();
        let variable_urls = self.url_variable.as_deref().map(split);
        let mut urls = self.url_flag.as_deref().map(split);
        if urls.is_none() && self.context_flag.is_none() {
            urls.clone_from(&variable_urls);
        }
        if let Some(name) = name {
            let context = contexts.get(name)?;
            // `session run` sets both variables, and a node may leave the context during its job.
            let has_both = self.url_flag.is_none() && self.context_variable.is_some();
            let is_own = |url: &String| owns(context, std::slice::from_ref(url));
            if has_both
                && let Some(urls) = &mut urls
                && urls.iter().any(is_own)
            {
                urls.retain(is_own);
            }
            let is_foreign =
                |urls: &Option<Vec<String>>| urls.as_ref().is_some_and(|urls| !owns(context, urls));
            if !is_foreign(&urls) {
                return Ok(Target {
                    urls: urls.unwrap_or_else(|| context.urls.clone()),
                    saved: context.clone(),
                    context: Some(name.clone()),
                    ignores_variables: self.context_flag.is_some() && is_foreign(&variable_urls),
                    ..Target::default()
                });
            }
            if has_both {
                return Err(Failure::usage(format!(
                    "{URL_VARIABLE} does not match the context `{name}` in {CONTEXT_VARIABLE}"
                ))
                .hint("unset one of the two variables, or choose with --url or --context"));
            }
        }
        let mut devs = running_devs();
        let urls = match urls {
            Some(urls) => urls.into_iter().map(|url| as_dev_url(url, &devs)).collect(),
            None => urls_of_dev(&devs)?,
        };
        devs.retain(|dev| owns(&dev.context, &urls));
        Ok(match devs.pop() {
            Some(dev) => Target {
                urls,
                saved: dev.context,
                licence_key: Some(dev.licence_key),
                ..Target::default()
            },
            None => Target {
                urls,
                unused_context: name.cloned(),
                ..Target::default()
            },
        })
    }
}

/// Replaces `localhost:PORT`, with or without a scheme, by the URL of a development node on that
/// port. The name could resolve to `::1`, where another program would get the credentials.
fn as_dev_url(url: String, devs: &[RunningDev]) -> String {
    let numeric = url
        .trim_end_matches('/')
        .replacen("localhost:", "127.0.0.1:", 1);
    let is_meant = |own: &&String| {
        **own == numeric
            || own
                .split_once("://")
                .is_some_and(|(_, rest)| rest == numeric)
    };
    let mut own = devs.iter().flat_map(|dev| &dev.context.urls);
    own.find(is_meant).cloned().unwrap_or(url)
}

/// Returns the URLs of the only development cluster, or else the default URLs.
fn urls_of_dev(devs: &[RunningDev]) -> Result<Vec<String>, Failure> {
    let is_default = |dev: &&RunningDev| {
        let first = dev.context.urls.first();
        first.is_some_and(|url| url.ends_with(":7601"))
    };
    match (devs, devs.iter().find(is_default)) {
        ([], _) => Ok(DEFAULT_URLS.map(str::to_owned).into()),
        ([dev], _) | (_, Some(dev)) => Ok(dev.context.urls.clone()),
        _ => {
            let first = devs.iter().filter_map(|dev| dev.context.urls.first());
            let flags: Vec<_> = first.map(|url| format!("--url {url}")).collect();
            Err(
                Failure::usage("several `evermind dev` clusters are running")
                    .hint(format!("choose one with {}", flags.join(" or "))),
            )
        }
    }
}

fn split(urls: &str) -> Vec<String> {
    list::items(urls).into_iter().map(str::to_owned).collect()
}

/// Returns `true` if each of `urls` has the scheme, host, port and path of a URL of the context.
fn owns(context: &Context, urls: &[String]) -> bool {
    let origin = |url: &String| {
        let endpoint: Endpoint = url.parse().ok()?;
        let address = endpoint.host_and_port().to_ascii_lowercase();
        Some((endpoint.is_https(), address, endpoint.path().to_owned()))
    };
    let own: Vec<_> = context.urls.iter().filter_map(origin).collect();
    let is_own = |url| origin(url).is_some_and(|origin| own.contains(&origin));
    urls.iter().all(is_own)
}

#[cfg(test)]
mod tests;
