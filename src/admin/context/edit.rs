//! The subcommands of `evermind context` that change the file.

use std::path::{Path, PathBuf};

use evermind_client::{Client, Trust, tls_config};
use evermind_process::exit::Failure;
use evermind_process::{file, say, secret};

use crate::cli::admin_connection::single_token;
use crate::cli::client_error::to_failure;
use crate::cli::connection::read_ca;
use crate::cli::contexts::{self, Context, Contexts};
use crate::cli::known_cluster;
use crate::cli::target::{CONTEXT_VARIABLE, URL_VARIABLE};

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    evermind context add prod --url https://a.example:7600 --ca-file ca.crt \\\n    \
    --api-key-file key\n  \
    ssh ann@ops evermind context export prod | evermind context add prod --from -")]
pub(super) struct Add {
    /// Name of the new context
    name: String,
    /// Start from the output of `evermind context export`; - reads stdin
    #[arg(long, value_name = "FILE", required_unless_present = "url")]
    #[arg(help = "Start from the output of `context export`", long_help)]
    from: Option<PathBuf>,
    #[command(flatten)]
    fields: Fields,
}

#[derive(Debug, clap::Args)]
pub(super) struct Change {
    #[command(flatten)]
    fields: Fields,
    /// Accept the next cluster that responds, even if it is no successor of the recorded one
    #[arg(long)]
    #[arg(help = "Accept the next cluster that responds", long_help)]
    forget_cluster: bool,
}

#[derive(Debug, clap::Args)]
struct Fields {
    /// Comma-separated addresses of all nodes, or of their load balancer
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    #[arg(help = "Addresses of the nodes, or of a load balancer", long_help)]
    url: Vec<String>,
    /// CA certificates (PEM) for verifying https:// nodes
    #[arg(long, value_name = "FILE")]
    #[arg(help = "CA certificates (PEM) of the nodes", long_help)]
    ca_file: Option<PathBuf>,
    /// File that contains the API key
    #[arg(long, value_name = "FILE")]
    api_key_file: Option<PathBuf>,
    /// File that contains the admin token
    #[arg(long, value_name = "FILE")]
    admin_token_file: Option<PathBuf>,
}

impl Fields {
    /// Reads the files. Call this before the contexts file is locked: a file may be a pipe.
    fn read(&self) -> Result<Context, Failure> {
        let ca = self.ca_file.as_deref().map(read_ca).transpose()?;
        let token = secret::read("--admin-token-file", None, self.admin_token_file.as_deref())?;
        Ok(Context {
            urls: self.url.clone(),
            ca: ca.map(|pem| String::from_utf8_lossy(&pem).into_owned()),
            api_key: secret::read("--api-key-file", None, self.api_key_file.as_deref())?,
            admin_token: token.as_deref().map(single_token).transpose()?,
            ..Context::default()
        })
    }
}

/// Replaces the fields of `context` that `given` has, and checks the result.
fn merge(context: &mut Context, given: Context) -> Result<(), Failure> {
    if !given.urls.is_empty() {
        context.urls = given.urls;
    }
    context.ca = given.ca.or(context.ca.take());
    context.api_key = given.api_key.or(context.api_key.take());
    context.admin_token = given.admin_token.or(context.admin_token.take());
    if let Some(pem) = &context.ca {
        tls_config(Trust::Pem(pem.as_bytes())).map_err(to_failure)?;
        // `context ca` and `context export` hand this text to others.
        if pem.contains("PRIVATE KEY-----") {
            return Err(Failure::usage("the CA file contains a private key")
                .hint("use a file that has only the CA certificates"));
        }
    }
    known_cluster::recorded(context)?;
    match &context.api_key {
        Some(key) => Client::new(&context.urls, key),
        None => Client::without_key(&context.urls),
    }
    .map(drop)
    .map_err(to_failure)
}

pub(super) fn add(args: &Add) -> Result<(), Failure> {
    let exported = args.from.as_deref().map(read_export).transpose()?;
    let mut context = exported.unwrap_or_default();
    merge(&mut context, args.fields.read()?)?;
    Contexts::update(|contexts| contexts.add(&args.name, context))?;
    report_current(Some(&args.name));
    Ok(())
}

fn read_export(path: &Path) -> Result<Context, Failure> {
    let text = file::read_or_stdin("--from", path)?;
    contexts::from_toml(&text, &path.to_string_lossy())
        .map_err(|failure| failure.hint("--from expects the output of `evermind context export`"))
}

pub(super) fn set(name: &str, change: &Change) -> Result<(), Failure> {
    let given = change.fields.read()?;
    if given == Context::default() && !change.forget_cluster {
        return Err(Failure::usage("nothing to change")
            .hint("`evermind context set --help` lists the flags"));
    }
    Contexts::update(|contexts| {
        let context = contexts.get_mut(name)?;
        if change.forget_cluster {
            context.cluster = None;
        }
        merge(context, given)
    })?;
    say!("changed the context `{name}`");
    Ok(())
}

pub(super) fn select(name: Option<&str>) -> Result<(), Failure> {
    Contexts::update(|contexts| {
        name.map(|name| contexts.get(name)).transpose()?;
        contexts.current = name.map(str::to_owned);
        Ok(())
    })?;
    report_current(name);
    Ok(())
}

pub(super) fn remove(name: &str, force: bool) -> Result<(), Failure> {
    let mut was_current = false;
    Contexts::update(|contexts| {
        if contexts.get(name)?.admin_token.is_some() && !force {
            return Err(Failure::new(format!(
                "the context `{name}` holds an admin token, which may be the only copy"
            ))
            .hint(format!(
                "save it with `evermind context export {name} --admin` if you need it, then add --force"
            )));
        }
        contexts.by_name.remove(name);
        was_current = contexts
            .current
            .take_if(|current| current == name)
            .is_some();
        Ok(())
    })?;
    say!("removed the context `{name}`");
    if was_current {
        report_current(None);
    }
    Ok(())
}

fn report_current(name: Option<&str>) {
    match name {
        Some(name) => say!("the current context is `{name}`"),
        None => say!("there is no current context: commands use a running `evermind dev`"),
    }
    for variable in [URL_VARIABLE, CONTEXT_VARIABLE] {
        if std::env::var_os(variable)
            .is_some_and(|value| variable == URL_VARIABLE || !value.is_empty())
        {
            say!("warning: {variable} is set, and overrides the current context");
        }
    }
}
