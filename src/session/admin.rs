//! `evermind session list` and `break`: session administration.

use std::process::ExitCode;

use evermind_client::{Client, Error, SessionInfo, SessionsOf};
use evermind_process::exit::{Failure, NO_SUCH};
use evermind_process::runtime::single_threaded;
use evermind_process::say;
use serde_json::json;

use crate::cli::admin_connection::AdminToken;
use crate::cli::client_error::{to_failure, to_failure_of_force};
use crate::cli::connection::Connection;
use crate::cli::output::Output;
use crate::cli::progress::{self, NO_RESPONSE_YET};
use crate::cli::tenant::{Found, Search};
use crate::cli::{duration, shell, table};
use crate::lock::session_id::NAME_PREFIX;

/// The sessions to administer, and the credentials to use.
#[derive(Debug, clap::Args)]
struct Scope {
    /// Select the sessions that this API key opened, even if it was deleted; for example key_7
    #[arg(long, value_name = "ID", value_parser = parse_key_id)]
    #[allow(clippy::doc_markdown, reason = "the text is shown by --help")]
    #[arg(help = "Select the sessions of this API key", long_help)]
    api_key_id: Option<String>,
    /// Tenant (namespace) of the sessions, as printed by `licences list`; authenticates with the
    /// admin token instead of an API key
    #[arg(long)]
    #[arg(help = "Tenant of the sessions; uses the admin token", long_help)]
    tenant: Option<String>,
    #[command(flatten)]
    connection: Connection,
    #[command(flatten)]
    admin: AdminToken,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

fn parse_key_id(text: &str) -> Result<String, &'static str> {
    let number = text.strip_prefix("key_").map(str::parse::<u64>);
    match number {
        Some(Ok(number)) => Ok(format!("key_{number}")),
        _ => Err("expected an id such as key_7, as printed by `session list`"),
    }
}

impl Scope {
    fn client(&self) -> Result<Client, Failure> {
        match self.tenant {
            Some(_) => self.admin.client(&self.connection.nodes),
            None => self.connection.client(),
        }
    }

    /// Returns the flag that selects the same tenant in a hint, with a leading space, or "".
    fn tenant_flag(&self) -> String {
        let flag = |id: &String| format!(" --tenant {}", shell::quote(id));
        self.tenant.as_ref().map_or_default(flag)
    }

    fn search(&self) -> Search<'_> {
        Search {
            tenant: self.tenant.as_deref(),
            connection: &self.connection,
            admin: &self.admin,
        }
    }

    fn of(&self) -> SessionsOf<'_> {
        let tenant = self.tenant.as_deref();
        tenant.map_or(SessionsOf::OwnIdentity, SessionsOf::Identity)
    }

    /// Reads all pages of the listing, and returns the sessions that `--api-key-id` selects.
    async fn read(&self, client: &Client, of: SessionsOf<'_>) -> Result<Vec<SessionInfo>, Error> {
        let key_id = self.api_key_id.as_ref();
        let is_selected = |session: &SessionInfo| key_id.is_none_or(|id| *id == session.api_key);
        let mut sessions = Vec::new();
        let mut cursor = None;
        loop {
            let page = client.sessions(of, cursor.as_deref());
            let page = progress::wait_for(client, NO_RESPONSE_YET, page).await?;
            sessions.extend(page.value.sessions.into_iter().filter(is_selected));
            cursor = page.value.cursor;
            if cursor.is_none() {
                return Ok(sessions);
            }
        }
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// List the sessions of all tenants; authenticates with the admin token instead of an API
    /// key
    #[arg(long, conflicts_with = "tenant")]
    #[arg(help = "List all tenants; uses the admin token", long_help)]
    all_tenants: bool,
    #[command(flatten)]
    scope: Scope,
}

impl List {
    fn client(&self) -> Result<Client, Failure> {
        if self.all_tenants {
            return self.scope.admin.client(&self.scope.connection.nodes);
        }
        self.scope.client()
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Break {
    /// Name of the session, as printed by `session list`
    #[arg(required_unless_present = "api_key_id", conflicts_with = "api_key_id")]
    name: Option<String>,
    /// Free the locks at once, although their holder may still be working; for a holder that you have
    /// stopped
    #[arg(long)]
    #[arg(help = "Free the locks at once", long_help)]
    now: bool,
    #[command(flatten)]
    scope: Scope,
}

pub(crate) fn list(args: &List) -> Result<ExitCode, Failure> {
    let client = args.client()?.fail_fast();
    let runtime = single_threaded()?;
    let outcome = runtime.block_on(read_table(&client, args));
    runtime.block_on(
        args.scope
            .search()
            .print(args.scope.json, outcome, to_failure),
    )
}

async fn read_table(client: &Client, args: &List) -> Result<Found, Error> {
    let of = if args.all_tenants {
        SessionsOf::AllIdentities
    } else {
        args.scope.of()
    };
    let sessions = args.scope.read(client, of).await?;
    let shown = |text: &Option<String>| text.as_deref().unwrap_or("-").to_owned();
    let row = |session: &SessionInfo| {
        let mark = if session.forced { " (broken)" } else { "" };
        let mut row = vec![format!("{}{mark}", session.name)];
        row.extend(args.all_tenants.then(|| shown(&session.identity)));
        row.extend([
            duration::show(session.ttl_ms),
            duration::show(session.expires_in_ms),
            duration::show(session.open_for_ms),
            session.locks.to_string(),
            session.api_key.clone(),
            shown(&session.owner),
        ]);
        row
    };
    let rows: Vec<_> = sessions.iter().map(row).collect();
    let mut header = vec!["NAME"];
    header.extend(args.all_tenants.then_some("TENANT"));
    header.extend(["TTL", "LEFT", "OPEN", "LOCKS", "API KEY", "OWNER"]);
    let nothing = (sessions.is_empty() && !args.all_tenants).then_some("no sessions");
    let output = Output {
        json: json!({ "sessions": sessions }).to_string(),
        text: table::render(&header, &rows),
    };
    Ok(Found {
        output,
        nothing,
        cursor: None,
    })
}

pub(crate) fn break_sessions(args: &Break) -> Result<ExitCode, Failure> {
    // Not checked by clap, which would print the value: it may be a secret session id.
    if args
        .name
        .as_ref()
        .is_some_and(|name| !name.starts_with(NAME_PREFIX))
    {
        return Err(
            Failure::usage("expected a session name such as ses_7").hint(
                "`evermind session list` prints the names; `evermind session close` takes an id",
            ),
        );
    }
    let client = args.scope.client()?.fail_fast();
    let runtime = single_threaded()?;
    let search = args.scope.search();
    let closed = runtime.block_on(force_close(&client, args));
    if let (Some(name), Ok([])) = (&args.name, closed.as_deref()) {
        let flag = args.scope.tenant_flag();
        let failure = Failure::new(format!("no open session is named {name}"))
            .hint(format!(
                "`evermind session list{flag}` shows the open sessions"
            ))
            .code(NO_SUCH);
        return Err(runtime.block_on(search.explain(failure)));
    }
    let found = closed.map(|closed| {
        let (names, times_ms): (Vec<_>, Vec<_>) = closed.into_iter().unzip();
        let closed_ms = times_ms.into_iter().max().unwrap_or(0);
        let in_tenant = runtime.block_on(search.in_tenant(&client));
        let line = |name: &String| format!("closed {name} {in_tenant}\n");
        let text = if names.is_empty() {
            format!("closed 0 sessions {in_tenant}\n")
        } else {
            names.iter().map(line).collect()
        };
        if closed_ms > 0 {
            let time = duration::show(closed_ms);
            // A repetition with --api-key-id would also hit the sessions of restarted clients.
            let name = match names.as_slice() {
                [name] => name,
                _ => "NAME",
            };
            let flag = args.scope.tenant_flag();
            say!(
                "hint: the former holders may still be working, so their locks stay closed for up to {time}, and then for any lock delay; if you have stopped a holder, run `evermind session break {name}{flag} --now`"
            );
        }
        let json = json!({ "closed": names, "closedFor": closed_ms }).to_string();
        let nothing = names.is_empty().then_some("no such sessions");
        let output = Output { json, text };
        Found {
            output,
            nothing,
            cursor: None,
        }
    });
    runtime.block_on(search.print(args.scope.json, found, to_failure_of_force))
}

/// Force-closes the selected sessions. Returns the name of each that had not ended, and the time in ms
/// for which its locks stay held.
async fn force_close(
    client: &Client,
    Break { name, now, scope }: &Break,
) -> Result<Vec<(String, u64)>, Error> {
    let names = if let Some(name) = name {
        vec![name.clone()]
    } else {
        let sessions = scope.read(client, scope.of()).await?;
        sessions.into_iter().map(|session| session.name).collect()
    };
    let mut closed = Vec::new();
    for name in names {
        let closing = client.force_close_session(scope.tenant.as_deref(), &name, *now);
        match progress::wait_for(client, NO_RESPONSE_YET, closing).await {
            Ok(session) => closed.extend(session.map(|session| (name, session.closed_for_ms))),
            Err(error) => {
                for (name, _) in &closed {
                    say!("evermind: closed {name} before the error");
                }
                return Err(error);
            }
        }
    }
    Ok(closed)
}
