//! `evermind context`: saved clusters and their credentials.

mod edit;

use std::process::ExitCode;

use clap::Subcommand;
use evermind_process::exit::Failure;
use evermind_process::say;
use serde_json::{Value, json};

use crate::cli::connection::API_KEY;
use crate::cli::contexts::{Context, Contexts};
use crate::cli::target::{CONTEXT_VARIABLE, URL_VARIABLE};
use crate::cli::{output, shell, table};

/// Save the addresses and credentials of clusters
///
/// `evermind init` creates a context. Without a subcommand, lists the contexts.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "\
A command takes its URLs from the first of: --url, --context, EVERMIND_BASE_URL, EVERMIND_CONTEXT, \
the current context, a running `evermind dev`. It takes each credential and the CA from the first \
of: a flag, a variable, the context. A context's credentials are sent only to its own URLs. If \
--context overrides EVERMIND_BASE_URL, the credentials and the CA in variables are ignored too.

The file is ~/.config/evermind/contexts.toml; XDG_CONFIG_HOME and EVERMIND_CONTEXTS_FILE move it.")]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the contexts
    List {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Show a context, without its secrets
    Show {
        #[command(flatten)]
        name: Name,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Make a context the current one
    Use {
        /// Name of the context
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no context: commands then find a running `evermind dev`
        #[arg(long, conflicts_with = "name")]
        #[arg(help = "Use no context", long_help)]
        none: bool,
    },
    /// Save a new context, and make it the current one
    Add(edit::Add),
    /// Change the URLs, the CA or the credentials of a context
    Set {
        #[command(flatten)]
        name: Name,
        #[command(flatten)]
        change: edit::Change,
    },
    /// Delete a context
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the context
        name: String,
        /// Delete it even if it holds an admin token
        #[arg(long)]
        force: bool,
    },
    /// Print a context with its API key, for a teammate
    ///
    /// The teammate saves the context with `evermind context add NAME --from FILE`.
    Export {
        #[command(flatten)]
        name: Name,
        /// Include the admin token
        #[arg(long)]
        admin: bool,
    },
    /// Print the URLs and the API key as NAME=VALUE lines
    Env(Name),
    /// Print the CA certificates (PEM), for an application
    Ca(Name),
}

#[derive(Debug, clap::Args)]
struct Name {
    /// Name of the context [default: the current context]
    #[arg(env = CONTEXT_VARIABLE, hide_env_values = true)]
    #[arg(help = "Name of the context", long_help)]
    name: Option<String>,
}

impl Name {
    fn or_current(&self, contexts: &Contexts) -> Result<String, Failure> {
        let name = self.name.clone().filter(|name| !name.is_empty());
        name.or_else(|| contexts.current.clone()).ok_or_else(|| {
            Failure::usage("there is no current context")
                .hint("name a context; `evermind context list` shows them")
        })
    }

    fn load(&self) -> Result<(String, Context), Failure> {
        let contexts = Contexts::load()?;
        let name = self.or_current(&contexts)?;
        let context = contexts.get(&name)?.clone();
        Ok((name, context))
    }
}

pub(crate) fn run(args: &Args) -> Result<ExitCode, Failure> {
    let default = Command::List { json: false };
    match args.command.as_ref().unwrap_or(&default) {
        Command::List { json } => list(*json),
        Command::Show { name, json } => show(name, *json),
        Command::Use { name, .. } => edit::select(name.as_deref()),
        Command::Add(args) => edit::add(args),
        Command::Set { name, change } => edit::set(&name.load()?.0, change),
        Command::Remove { name, force } => edit::remove(name, *force),
        Command::Export { name, admin } => export(name.load()?.1, *admin),
        Command::Env(name) => env(name),
        Command::Ca(name) => ca(name),
    }?;
    Ok(ExitCode::SUCCESS)
}

fn list(json: bool) -> Result<(), Failure> {
    let contexts = Contexts::load()?;
    let all = contexts.by_name.iter();
    if json {
        let all = all.map(|(name, context)| as_json(&contexts, name, context));
        return output::line(&all.collect::<Value>().to_string());
    }
    if contexts.by_name.is_empty() {
        say!("hint: `evermind init` and `evermind context add` create a context");
    }
    let row = |(name, context): (&String, &Context)| {
        let is_current = contexts.current.as_ref() == Some(name);
        let mark = if is_current { "*" } else { "" };
        let urls = context.urls.join(",");
        vec![mark.to_owned(), name.clone(), credentials(context), urls]
    };
    let rows: Vec<_> = all.map(row).collect();
    let header = ["CURRENT", "NAME", "CREDENTIALS", "URLS"];
    output::write(&table::render(&header, &rows))
}

fn show(name: &Name, json: bool) -> Result<(), Failure> {
    let contexts = Contexts::load()?;
    let name = name.or_current(&contexts)?;
    let context = contexts.get(&name)?;
    if json {
        return output::line(&as_json(&contexts, &name, context).to_string());
    }
    let ca = match certificates(context) {
        0 => "the system trust store".to_owned(),
        1 => "1 certificate".to_owned(),
        count => format!("{count} certificates"),
    };
    output::write(&format!(
        "name         {name}\nurls         {}\ncluster      {}\nca           {ca}\ncredentials  {}\n",
        context.urls.join(","),
        cluster_id(context).unwrap_or("-"),
        credentials(context),
    ))
}

fn as_json(contexts: &Contexts, name: &str, context: &Context) -> Value {
    json!({
        "name": name,
        "current": contexts.current.as_deref() == Some(name),
        "urls": context.urls,
        "nodes": context.nodes,
        "clusterId": cluster_id(context),
        "caCertificates": certificates(context),
        "hasAdminToken": context.admin_token.is_some(),
        "hasApiKey": context.api_key.is_some(),
    })
}

fn cluster_id(context: &Context) -> Option<&str> {
    context.cluster.as_ref()?.split('/').next()
}

fn certificates(context: &Context) -> usize {
    let pem = context.ca.as_deref().unwrap_or_default();
    pem.matches("-----BEGIN CERTIFICATE-----").count()
}

fn credentials(context: &Context) -> String {
    match (&context.admin_token, &context.api_key) {
        (Some(_), Some(_)) => "admin token, API key",
        (Some(_), None) => "admin token",
        (None, Some(_)) => "API key",
        (None, None) => "-",
    }
    .to_owned()
}

fn public_urls(context: &Context) -> Vec<String> {
    let urls = context.urls.iter();
    urls.map(|url| context.public_url(url)).collect()
}

fn export(mut context: Context, with_admin_token: bool) -> Result<(), Failure> {
    if !with_admin_token && context.admin_token.take().is_some() {
        say!("hint: the admin token is left out; --admin includes it");
    }
    context.urls = public_urls(&context);
    context.public_urls.clear();
    let text = toml::to_string(&context).map_err(|error| Failure::new(error.to_string()))?;
    output::write(&text)
}

fn env(name: &Name) -> Result<(), Failure> {
    let (name, context) = name.load()?;
    let Some(key) = &context.api_key else {
        return Err(
            Failure::new(format!("the context `{name}` has no API key")).hint(format!(
                "`evermind cluster bootstrap` saves the first key, and `evermind context set {name} --api-key-file FILE` any other"
            )),
        );
    };
    if context.ca.is_some() {
        say!(
            "hint: the application also needs the CA: run `evermind context ca {name} > ca.crt`, and set EVERMIND_CA_FILE to that file"
        );
    }
    let urls = public_urls(&context).join(",");
    output::line(&format!("{URL_VARIABLE}={}", shell::quote(&urls)))?;
    output::line(&format!("{API_KEY}={}", shell::quote(key)))
}

fn ca(name: &Name) -> Result<(), Failure> {
    let (name, context) = name.load()?;
    let pem = context.ca.ok_or_else(|| {
        Failure::new(format!("the context `{name}` has no CA certificate"))
            .hint("its https:// URLs are verified with the system trust store")
    })?;
    output::write(&pem)
}
